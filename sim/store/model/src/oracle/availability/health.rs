//! Which nodes surely heard each other during a request, and which surely did not. Safety checks
//! ask this: whose clocks a node had to know, and whose replies it cannot have had.
//!
//! A fault counts from its start until a fixed time after its end. Baseline loss and lowered limits
//! count only where and while they struck. Wrong clocks and up to 1 % of lost datagrams do not.

use std::collections::BTreeMap;

use crate::evidence::Evidence;
use crate::evidence::network::Incident;
use crate::evidence::{Disturbance, Effect, Operation, Target};
use crate::machine::{Machine, NodeNo};

const SECOND: u64 = 1_000_000_000;

/// The time in which a new cluster opens its last connections, after all nodes are ready.
const START_NS: u64 = SECOND / 4;

/// Recovery from a crash or a stop, from the start of the new process: it replays its log, listens
/// to gossip for one interval, and connects. After a pause, peers connect again within 2 s.
const RESTART_NS: u64 = 3 * SECOND;

/// Recovery from a fault that drops connections silently. A handshake that it hit fails within 2 s,
/// and the next attempt follows within 2 s. A client keeps a dead connection for up to 4 s.
const RECONNECT_NS: u64 = 5 * SECOND;

/// Recovery from a disk fault. A flush that failed is retried within 5 s.
const DISK_NS: u64 = 6 * SECOND;

/// Recovery that waits for several rounds of gossip: a node with a replaced data directory claims
/// its name, or a proxy, which keeps no connections, learns that a node is up again.
const GOSSIP_NS: u64 = 10 * SECOND;

/// The first pause before a node connects again: 50 ms, with a margin for its clock.
const BACKOFF_MIN_NS: u64 = SECOND / 10;

/// Link crossings until two nodes are connected both ways: one connects when the other has.
const RECONNECT: u64 = 12;

/// The faults of a run, by where they were.
pub(in crate::oracle) struct Faults<'a> {
    evidence: &'a Evidence,
    /// Those of a link are under its two ends, the lesser first. Those of a machine are under that
    /// machine twice.
    by_place: BTreeMap<(Machine, Machine), Vec<&'a Disturbance>>,
}

/// The state of the cluster in one window of time.
#[derive(Clone, Copy)]
pub(in crate::oracle) struct Health<'a> {
    faults: &'a Faults<'a>,
    pub(in crate::oracle) evidence: &'a Evidence,
    from_ns: u64,
    to_ns: u64,
}

impl<'a> Faults<'a> {
    pub(in crate::oracle) fn new(evidence: &'a Evidence) -> Self {
        let mut by_place: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for disturbance in &evidence.disturbances {
            let place = match disturbance.fault.at {
                Target::Machine(machine) => (machine, machine),
                Target::Link { from, to } => (from.min(to), from.max(to)),
            };
            by_place.entry(place).or_default().push(disturbance);
        }
        Self { evidence, by_place }
    }

    pub(in crate::oracle) fn during(&self, op: &Operation) -> Health<'_> {
        self.between(op.start_ns, op.end_ns)
    }

    pub(in crate::oracle) fn between(&self, from_ns: u64, to_ns: u64) -> Health<'_> {
        Health { faults: self, evidence: self.evidence, from_ns, to_ns }
    }

    fn of_link(&self, one: Machine, other: Machine) -> impl Iterator<Item = &'a Disturbance> {
        self.by_place.get(&(one.min(other), one.max(other))).into_iter().flatten().copied()
    }

    fn of_node(&self, node: NodeNo) -> impl Iterator<Item = &'a Disturbance> {
        self.of_link(node.into(), node.into())
    }

    /// How long `fault` counts after its end; `None`: it never counts.
    fn recovery_ns(&self, fault: &Disturbance) -> Option<u64> {
        let is_traced = self.evidence.network.layout.is_some();
        let bound_ns = match fault.fault.what {
            Effect::Down if fault.end_ns > 0 && self.replaces_directory(fault) => GOSSIP_NS,
            Effect::Down if fault.end_ns == 0 => self.ready_ns() + START_NS,
            Effect::Down | Effect::Paused => RESTART_NS,
            Effect::PowerLoss | Effect::Isolated | Effect::LinkCut | Effect::LinkBad => {
                RECONNECT_NS
            }
            Effect::DiskTrouble => DISK_NS,
            Effect::LinkRough if !is_traced => 0,
            Effect::LinkRough
            | Effect::DatagramsRough
            | Effect::ClockWrong
            | Effect::RolledBack
            | Effect::SilentLoss
            | Effect::Damaged => return None,
        };
        let is_restart =
            fault.end_ns > 0 && matches!(fault.fault.what, Effect::Down | Effect::PowerLoss);
        let bound_ns = if is_restart { self.with_gossip(bound_ns) } else { bound_ns };
        Some(if is_traced { bound_ns } else { self.evidence.rules.recovery_ns })
    }

    /// A bound that includes rounds of gossip, for plans with an interval of more than a second.
    fn with_gossip(&self, bound_ns: u64) -> u64 {
        let interval_ns = self.evidence.membership.as_ref().map_or(0, |all| all.interval_ns);
        bound_ns.saturating_mul(interval_ns.div_ceil(SECOND).max(1))
    }

    fn ready_ns(&self) -> u64 {
        self.evidence.network.layout.as_ref().map_or(0, |layout| layout.ready_ns)
    }

    /// True if the node got another data directory during this downtime, or just before it.
    fn replaces_directory(&self, down: &Disturbance) -> bool {
        let Target::Machine(Machine::Node(node)) = down.fault.at else { return false };
        self.of_node(node).any(|loss| {
            matches!(loss.fault.what, Effect::RolledBack | Effect::SilentLoss)
                && down.overlaps(loss.end_ns, loss.end_ns.saturating_add(GOSSIP_NS))
        })
    }
}

impl Health<'_> {
    /// True if `to` works, and `from` can call it.
    pub(in crate::oracle) fn can_call(self, from: NodeNo, to: NodeNo) -> bool {
        let network = &self.evidence.network;
        let is_starting = network.has(
            Incident::Starting(to),
            self.from_ns.saturating_sub(RESTART_NS),
            self.to_ns,
        );
        let incidents = [
            Incident::Loss(from.into(), to.into()),
            Incident::Loss(to.into(), from.into()),
            Incident::PeerRequests(to),
            Incident::PeerQueue(from, to),
        ];
        let has_lost_data = || {
            self.faults
                .of_node(to)
                .any(|d| matches!(d.fault.what, Effect::RolledBack | Effect::SilentLoss))
        };
        self.is_faultless(from, to)
            && !(is_starting && has_lost_data())
            && (from == to
                || self.is_admitted(from, to)
                    && !incidents.iter().any(|one| network.has(*one, self.from_ns, self.to_ns)))
    }

    /// The longest time of a message between the two; 0 if links are unknown. A large one may have
    /// waited for each packet that was late.
    pub(in crate::oracle) fn delay_ns(self, one: Machine, other: Machine) -> u64 {
        let network = &self.evidence.network;
        let usual_ns = network.layout.as_ref().map_or(0, |layout| layout.delay_ns(one, other));
        let late = [Incident::Delay(one, other), Incident::Delay(other, one)].into_iter();
        late.map(|late| network.covered_ns(late, self.from_ns, self.to_ns)).fold(usual_ns, u64::max)
    }

    /// When gossip first told the process of `node` about `other`, before this window.
    fn heard_ns(self, node: NodeNo, other: NodeNo) -> Option<u64> {
        let since = self.started_ns(node)..self.from_ns;
        let beliefs = self.evidence.membership.iter().flat_map(|members| &members.beliefs);
        let of_both = beliefs.filter(|belief| (belief.observer, belief.subject) == (node, other));
        let has_record =
            |at_ns| !self.evidence.network.has(Incident::Unheard(node, other), at_ns, at_ns);
        of_both.map(|belief| belief.at_ns).find(|at_ns| since.contains(at_ns) && has_record(*at_ns))
    }

    /// When the last process of `node` started, up to the end of this window.
    fn started_ns(self, node: NodeNo) -> u64 {
        let processes = self.evidence.membership.iter().flat_map(|members| &members.processes);
        let starts = processes.filter(|process| process.node == node).map(|own| own.start_ns);
        starts.filter(|at_ns| *at_ns <= self.to_ns).max().unwrap_or(0)
    }

    /// True if the world has damaged data of `node`. It may find that at any later time.
    pub(in crate::oracle) fn is_damaged(self, node: NodeNo) -> bool {
        let from_ns = self.from_ns.saturating_sub(self.evidence.rules.recovery_ns);
        let mut faults = self.faults.of_node(node);
        faults.any(|d| d.fault.what == Effect::Damaged && d.overlaps(from_ns, self.to_ns))
    }

    /// True if `to` surely responded to no call of `from` in the whole window.
    pub(in crate::oracle) fn is_cut_off(self, from: NodeNo, to: NodeNo) -> bool {
        let processes = || {
            let all = self.evidence.membership.iter().flat_map(|members| &members.processes);
            all.filter(|process| process.node == to && process.start_ns <= self.to_ns)
        };
        let silences = |d: &Disturbance| {
            if matches!(d.fault.what, Effect::Down | Effect::PowerLoss) {
                // A node that was asked to stop counts as down from then on, and may still respond.
                processes().all(|process| process.end.is_some_and(|end| end.0 < self.from_ns))
            } else if d.fault.what == Effect::Paused {
                // A process that was started since is not paused.
                processes().all(|process| process.start_ns < d.start_ns)
            } else {
                matches!(d.fault.what, Effect::Isolated | Effect::LinkCut)
            }
        };
        let mut faults = self.faults.of_node(to).chain(self.faults.of_link(from.into(), to.into()));
        from != to
            && faults.any(|d| d.start_ns <= self.from_ns && d.end_ns >= self.to_ns && silences(d))
    }

    /// True if the two nodes and their link have recovered from all faults, and are connected.
    fn is_faultless(self, from: NodeNo, to: NodeNo) -> bool {
        let (faults, layout) = (self.faults, self.evidence.network.layout.as_ref());
        let connect_ns = RECONNECT * layout.map_or(0, |all| all.delay_ns(from.into(), to.into()));
        let is_proxy = layout.is_some_and(|all| all.nodes[from.index()].proxy);
        let mut all = faults
            .of_node(from)
            .chain(faults.of_node(to))
            .chain(faults.of_link(from.into(), to.into()));
        !all.any(|fault| {
            faults.recovery_ns(fault).is_some_and(|ns| {
                let ns =
                    if is_proxy && fault.end_ns > 0 { faults.with_gossip(GOSSIP_NS) } else { ns };
                fault.overlaps(self.from_ns.saturating_sub(ns + connect_ns), self.to_ns)
            })
        })
    }

    /// A node that started outside the ring is refused until gossip has told its peer of it. Gossip
    /// has its own bound for that. The node backs off meanwhile: for at most twice as long as it
    /// has run, and no longer than after a restart.
    fn is_admitted(self, from: NodeNo, to: NodeNo) -> bool {
        let Some(layout) = &self.evidence.network.layout else { return true };
        let caller = &layout.nodes[from.index()];
        let is_recent = |d: &Disturbance| {
            matches!(d.fault.what, Effect::Down | Effect::PowerLoss)
                && d.start_ns <= self.to_ns
                && d.end_ns.max(layout.ready_ns).saturating_add(self.faults.with_gossip(GOSSIP_NS))
                    >= self.from_ns
        };
        let has_retried = |heard_ns: u64| {
            let backoff_ns = 2 * heard_ns.saturating_sub(self.started_ns(from)) + BACKOFF_MIN_NS;
            let links_ns = RECONNECT * layout.delay_ns(from.into(), to.into());
            heard_ns + RESTART_NS.min(backoff_ns + links_ns) < self.from_ns
        };
        let is_unknown = (caller.spare || caller.proxy)
            && self.faults.of_node(to).any(is_recent)
            && !self.heard_ns(to, from).is_some_and(has_retried);
        !is_unknown
    }
}
