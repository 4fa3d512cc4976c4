//! Which machines and links worked during a request.
//!
//! A fault counts from its start until a fixed time after its end. Baseline loss and lowered limits
//! count only where and while they struck. Wrong clocks and up to 1 % of lost datagrams do not.

use std::collections::BTreeMap;

use super::Exemption;
use crate::history::{Disturbance, Effect, Operation, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;
use crate::observed::network::Incident;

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

/// The longest time for which a node sends requests to a peer that is silent.
const SILENT_NS: u64 = 2 * SECOND;

/// The faults of a run, by where they were.
pub(in crate::oracle) struct Faults<'a> {
    evidence: &'a Observed,
    /// Those of a link are under its two ends, the lesser first. Those of a machine are under that
    /// machine twice.
    by_place: BTreeMap<(Machine, Machine), Vec<&'a Disturbance>>,
}

/// The state of the cluster in one window of time. Each error is the reason of an exemption.
#[derive(Clone, Copy)]
pub(in crate::oracle) struct Health<'a> {
    faults: &'a Faults<'a>,
    pub(in crate::oracle) evidence: &'a Observed,
    from_ns: u64,
    to_ns: u64,
}

impl<'a> Faults<'a> {
    pub(in crate::oracle) fn new(evidence: &'a Observed) -> Self {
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
    /// Checks the client of `op`, the node that it contacted, and their link.
    pub(in crate::oracle) fn contact(self, op: &Operation) -> Result<(), Exemption> {
        let (client, node) = (Machine::Client(op.client), Machine::Node(op.node));
        self.faultless((node, node), None, "contacted-node-fault")?;
        self.faultless((client, client), None, "client-fault")?;
        self.faultless((client, node), None, "client-fault")?;
        self.has_rejoined(op.node)?;
        self.lossless(client, node)
    }

    /// Checks that `to` works, and that `from` can call it.
    pub(in crate::oracle) fn call(self, from: NodeNo, to: NodeNo) -> Result<(), Exemption> {
        let caller = Some((from, to));
        self.faultless((to.into(), to.into()), caller, "replica-fault")?;
        self.has_rejoined(to)?;
        if from == to {
            return Ok(());
        }
        self.faultless((from.into(), to.into()), caller, "link-fault")?;
        self.faultless((from.into(), from.into()), caller, "replica-fault")?;
        self.is_admitted(from, to)?;
        self.lossless(from.into(), to.into())?;
        let limits = [Incident::PeerRequests(to), Incident::PeerQueue(from, to)];
        if limits.into_iter().any(|limit| self.has(limit)) { Err("limit-reached") } else { Ok(()) }
    }

    pub(in crate::oracle) fn has(self, incident: Incident) -> bool {
        self.evidence.network.has(incident, self.from_ns, self.to_ns)
    }

    /// True if the incident happened, or if incidents are unknown.
    pub(super) fn may_have(self, incident: Incident) -> bool {
        self.evidence.network.layout.is_none() || self.has(incident)
    }

    /// The longest time of a message between the two; 0 if links are unknown. A large one may have
    /// waited for each packet that was late.
    pub(in crate::oracle) fn delay_ns(self, one: Machine, other: Machine) -> u64 {
        let network = &self.evidence.network;
        let usual_ns = network.layout.as_ref().map_or(0, |layout| layout.delay_ns(one, other));
        let late = [Incident::Delay(one, other), Incident::Delay(other, one)].into_iter();
        late.map(|late| network.covered_ns(late, self.from_ns, self.to_ns)).fold(usual_ns, u64::max)
    }

    /// True if `node` connects to its peers on demand.
    pub(super) fn is_proxy(self, node: NodeNo) -> bool {
        self.evidence.network.layout.as_ref().is_some_and(|all| all.nodes[node.index()].proxy)
    }

    /// True if gossip had told the process of `node` about `other` before this window.
    pub(super) fn has_heard(self, node: NodeNo, other: NodeNo) -> bool {
        self.heard_ns(node, other).is_some()
    }

    /// When it first did so.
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

    /// True if `node` has lost its data, and faults have not left it the time to recover since: its
    /// own, those of its links, and those of the nodes that it `needs`.
    pub(super) fn is_recovering(self, node: NodeNo, needs: impl Fn(NodeNo) -> bool) -> bool {
        let bound_ns = self.evidence.rules.recovery_ns;
        let interrupts = |d: &&Disturbance| match d.fault.at {
            Target::Machine(at @ Machine::Node(other)) => {
                d.fault.hits(at) && (other == node || needs(other))
            }
            Target::Link { from: Machine::Node(from), to: Machine::Node(to) } => {
                d.fault.broken_link().is_some() && [from, to].contains(&node)
            }
            Target::Machine(_) | Target::Link { .. } => false,
        };
        let is_loss = |d: &&Disturbance| {
            matches!(d.fault.what, Effect::RolledBack | Effect::SilentLoss)
                && d.end_ns <= self.to_ns
        };
        self.faults.of_node(node).filter(is_loss).any(|loss| {
            // The outage in which the data was lost interrupts nothing.
            let (mut back_ns, mut since_ns) = (loss.end_ns, loss.end_ns);
            for fault in self.evidence.disturbances.iter().filter(interrupts) {
                if fault.start_ns <= since_ns.saturating_add(bound_ns).min(self.to_ns) {
                    since_ns = since_ns.max(fault.end_ns);
                }
                if fault.start_ns <= loss.end_ns && fault.fault == Effect::Down.on(node) {
                    back_ns = back_ns.max(fault.end_ns);
                }
            }
            since_ns > back_ns && since_ns.saturating_add(bound_ns) >= self.from_ns
        })
    }

    /// True if `to` has been silent for so long that `from` sends it no request.
    pub(in crate::oracle) fn is_absent(self, from: NodeNo, to: NodeNo) -> bool {
        let silent_ns = match self.evidence.network.layout {
            Some(_) => SILENT_NS + self.delay_ns(from.into(), to.into()),
            None => self.evidence.rules.detection_ns,
        };
        // Packets that were on a slow link still arrive after their sender is gone.
        let late_ns = self.evidence.membership.as_ref().map_or(0, |members| members.late_ns);
        let since_ns = self.from_ns.saturating_sub(silent_ns + late_ns);
        let was_slow = self
            .faults
            .of_link(from.into(), to.into())
            .any(|d| d.fault.what == Effect::LinkBad && d.overlaps(since_ns, self.to_ns));
        self.earlier(silent_ns + if was_slow { late_ns } else { 0 }).is_cut_off(from, to)
    }

    /// This window, extended by `ns` into the past.
    pub(super) fn earlier(self, ns: u64) -> Self {
        Self { from_ns: self.from_ns.saturating_sub(ns), ..self }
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

    /// The fault anywhere that ended last among those that had begun.
    pub(in crate::oracle) fn last_fault(&self) -> Option<&Disturbance> {
        let begun = self.evidence.disturbances.iter().filter(|d| d.start_ns <= self.to_ns);
        let is_traced = self.evidence.network.layout.is_some();
        let is_harmless = |what| {
            matches!(what, Effect::ClockWrong | Effect::DatagramsRough)
                || (is_traced && what == Effect::LinkRough)
        };
        begun.filter(|d| !is_harmless(d.fault.what)).max_by_key(|d| d.end_ns)
    }

    /// Fails with `active` if the place has a fault, or with `recovery` if it had one just before.
    /// For a `call` between two nodes, recovery includes the time of a new connection.
    fn faultless(
        self,
        (one, other): (Machine, Machine),
        call: Option<(NodeNo, NodeNo)>,
        active: Exemption,
    ) -> Result<(), Exemption> {
        let layout = self.evidence.network.layout.as_ref();
        let delay_ns = layout.zip(call).map_or(0, |(all, (a, b))| all.delay_ns(a.into(), b.into()));
        let needs_gossip = call.is_some_and(|(from, _)| self.is_proxy(from));
        let mut verdict = Ok(());
        for fault in self.faults.of_link(one, other).filter(|d| d.start_ns <= self.to_ns) {
            let Some(recovery_ns) = self.faults.recovery_ns(fault) else { continue };
            if fault.end_ns >= self.from_ns {
                return Err(active);
            }
            let recovery_ns = if needs_gossip && fault.end_ns > 0 {
                self.faults.with_gossip(GOSSIP_NS)
            } else {
                recovery_ns
            };
            if fault.end_ns.saturating_add(recovery_ns).saturating_add(RECONNECT * delay_ns)
                >= self.from_ns
            {
                verdict = Err("recovery");
            }
        }
        verdict
    }

    /// A node that started outside the ring is refused until gossip has told its peer of it. Gossip
    /// has its own bound for that. The node backs off meanwhile: for at most twice as long as it
    /// has run, and no longer than after a restart.
    fn is_admitted(self, from: NodeNo, to: NodeNo) -> Result<(), Exemption> {
        let Some(layout) = &self.evidence.network.layout else { return Ok(()) };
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
        if is_unknown { Err("recovery") } else { Ok(()) }
    }

    fn lossless(self, one: Machine, other: Machine) -> Result<(), Exemption> {
        let has_loss = self.has(Incident::Loss(one, other)) || self.has(Incident::Loss(other, one));
        if has_loss { Err("packet-loss") } else { Ok(()) }
    }

    /// Fails for a node that was just removed from the ring, and for one that has lost data and
    /// could not claim its name and get the ring yet.
    fn has_rejoined(self, node: NodeNo) -> Result<(), Exemption> {
        let evidence = self.evidence;
        let mut removals = evidence.rings.removed.iter().filter(|removed| removed.node == node);
        if removals.any(|r| r.from_ns <= self.to_ns && r.heard_ns + GOSSIP_NS >= self.from_ns) {
            return Err("removed-node");
        }
        let is_starting = self.earlier(RESTART_NS).may_have(Incident::Starting(node));
        if is_starting && self.is_recovering(node, |_| true) { Err("recovery") } else { Ok(()) }
    }
}
