//! Point 7: a request fails only if too few of the nodes that it needs can be reached.
//!
//! **Accuses** a request that failed without an excuse. A failure is a 5xx, a 408, a 429, a broken
//! or refused connection, or a client's timeout. ([`refusals`](super::refusals) judges every other
//! 4xx.)
//!
//! **Excuses** a failure if one of these holds. A fault excuses from its start until
//! [`Rules::recovery_ns`] after its end.
//!
//! 1. The client, the asked node, or the link between them had a fault.
//! 2. The asked node is a home replica, so it coordinates, and fewer than R or W replicas were
//!    *well*. A replica is well if neither it nor its link with the asked node had a fault.
//! 3. The asked node is no home replica, so it forwards the request to one. It must not forward a
//!    write twice. So the failure is excused if a home replica may have been chosen that was not
//!    well, or that reached too few others. Only one that was *absent* is never chosen: silent
//!    since before the request for longer than other nodes need to notice.
//! 4. The deadline was shorter than [`Rules::service_ns`], plus [`Rules::failover_ns`] for each
//!    replica that was not well.
//! 5. The asked node was full and said so at once: it had as many requests as it answers at one
//!    time. Requests whose clients gave up count until their deadlines have passed.
//! 6. The request is a write that replaces all that is there, and the read with which it begins is
//!    excused. Each of the two has half of the deadline.
//! 7. The plan's limits are so tight that nodes may refuse each other at any time.
//!
//! For a sloppy write, 2 to 4 count the fallbacks as well: any W well nodes of the preference list
//! are enough. If every home replica is absent, the asked node coordinates itself if it is a
//! fallback. If it is a proxy, the failure is excused. Fallbacks never count for a read, since
//! their "not found" is no answer. Wrong clocks excuse nothing.
//!
//! Only the replicas in the datacenter of the asked node count, so the loss of another one excuses
//! nothing. A request to all datacenters is excused by any fault, and so is each request while
//! datacenters get or lose data.
//!
//! If a node loses its disk while its datacenter is cut off, it cannot know what only the others
//! still have. So it counts as not well until it can reach them. The same holds while a node there
//! is dead and not known to be.
//!
//! A read with `after` may need a write that one node alone has, and the listing of a bucket needs
//! replicas of every partition. So any fault excuses these too. The same holds for a PATCH with a
//! context, which reads with `after`, and for one that is refused before it changes anything: its
//! node must have heard of every owner.
//!
//! A ring that changes excuses nothing either. While a replica moves it may be at its old node or
//! at its new one, and the failure must be excused for one of the places where the replicas may be.

use super::Violation;
use super::story::{Story, answer, request, seconds};
use crate::history::{Disturbance, Effect, Homes, Kind, Operation, Outcome, Rules, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;
use crate::oracle::Ledger;

pub(super) fn check(evidence: &Observed, story: &Story<'_>, found: &mut Ledger) {
    for op in evidence.history.ops.iter().filter(|op| failed(op)) {
        let from_ns = op.start_ns.saturating_sub(evidence.rules.recovery_ns);
        // While replicas move, the request must work wherever they are.
        let met = evidence.homes_met(op.key, op.node, from_ns, op.end_ns);
        let requests = met.iter().map(|homes| Request::new(evidence, op, homes));
        let excused = |request: &Request<'_>| {
            request.excused() || request.reads().is_some_and(|read| read.excused())
        };
        let mut requests = requests.peekable();
        let Some(first) = requests.peek().cloned() else { continue };
        if evidence.rules.tight || requests.any(|request| excused(&request)) || shed(evidence, op) {
            continue;
        }
        found.push(accuse(&first, story));
    }
}

fn failed(op: &Operation) -> bool {
    match op.outcome {
        Outcome::Got(_) | Outcome::Acked { .. } | Outcome::NextPage => false,
        Outcome::Refused { status } => status.is_none_or(|code| matches!(code, 408 | 429 | 500..)),
        Outcome::Unknown { .. } => true,
    }
}

/// True if the asked node was full and said so.
fn shed(evidence: &Observed, op: &Operation) -> bool {
    if !matches!(op.outcome, Outcome::Refused { status: Some(429 | 503) }) {
        return false;
    }
    let there = evidence.history.ops.iter().filter(|other| {
        let gone_ns = other.end_ns.saturating_add(other.asked.timeout_ns);
        other.id != op.id
            && other.node == op.node
            && other.start_ns <= op.end_ns
            && gone_ns >= op.start_ns
    });
    there.count() as u64 >= evidence.rules.in_flight_max
}

/// A failed request, and the faults that may excuse it.
#[derive(Clone)]
struct Request<'a> {
    evidence: &'a Observed,
    op: &'a Operation,
    rules: Rules,
    /// R or W.
    need: u8,
    /// True for a read, and for the read with which a write begins.
    is_read: bool,
    timeout_ns: u64,
    homes: &'a [NodeNo],
    /// The nodes that may answer in place of a home replica.
    standins: &'a [NodeNo],
    /// The faults that lasted during the request or shortly before it.
    near: Vec<&'a Disturbance>,
}

impl<'a> Request<'a> {
    fn new(evidence: &'a Observed, op: &'a Operation, at: &'a Homes) -> Self {
        let rules = evidence.rules;
        let from_ns = op.start_ns.saturating_sub(rules.recovery_ns);
        let near = evidence.disturbances.iter().filter(|d| d.overlaps(from_ns, op.end_ns));
        let standins: &[NodeNo] =
            if op.asked.sloppy && !op.is_read() { &at.fallbacks } else { &[] };
        let parts = if op.asked.reads.is_some() { 2 } else { 1 };
        Request {
            evidence,
            op,
            rules,
            // Where N changes, it may be 1 already, and any of the replicas the only one.
            need: if rules.n_changes { op.asked.n } else { op.asked.need },
            is_read: op.is_read(),
            timeout_ns: op.asked.timeout_ns / parts,
            homes: &at.homes,
            standins,
            near: near.collect(),
        }
    }

    /// The read with which a write begins that replaces all that is there.
    fn reads(&self) -> Option<Self> {
        let need = self.op.asked.reads?;
        Some(Self { need, is_read: true, standins: &[], near: self.near.clone(), ..*self })
    }

    fn excused(&self) -> bool {
        let is_far = self.op.asked.each.is_some() || self.evidence.data_moves_far();
        let is_after = self.op.kind == Kind::Get && self.op.context_from.is_some();
        let is_refused = self.op.outcome == Outcome::Refused { status: Some(503) };
        let needs_many = (self.op.is_renewal() && is_refused)
            || is_far
            || is_after
            || self.op.asked.lists_bucket();
        if needs_many && !self.near.is_empty() {
            return true;
        }
        let client = Machine::Client(self.op.client);
        let asked = Machine::Node(self.op.node);
        if self.has_fault(client) || self.has_fault(asked) || self.link_has_fault(client, asked) {
            return true;
        }
        let well: Vec<NodeNo> = self.well().collect();
        let asked_of = self.homes.len() + self.standins.len();
        let patience = self
            .rules
            .service_ns
            .saturating_add(self.rules.failover_ns.saturating_mul((asked_of - well.len()) as u64));
        let need = usize::from(self.need);
        if self.timeout_ns < patience || well.len() < need {
            return true;
        }
        if self.homes.contains(&self.op.node) {
            return false;
        }
        let mut chosen = self.homes.iter().filter(|home| !self.absent(**home)).peekable();
        if chosen.peek().is_none() {
            // The asked node coordinates, and the test above showed that it reaches enough nodes.
            return !self.standins.contains(&self.op.node);
        }
        chosen.any(|home| !well.contains(home) || self.reach(*home, &well) < need)
    }

    /// The number of nodes among `well` that the home replica reaches, itself included.
    fn reach(&self, home: NodeNo, well: &[NodeNo]) -> usize {
        let at = Machine::Node;
        well.iter()
            .filter(|other| **other == home || !self.link_has_fault(at(**other), at(home)))
            .count()
    }

    /// The replicas without a fault, on themselves or on their link with the asked node.
    fn well(&self) -> impl Iterator<Item = NodeNo> + '_ {
        let asked = Machine::Node(self.op.node);
        self.homes.iter().chain(self.standins).copied().filter(move |&replica| {
            let node = Machine::Node(replica);
            !self.has_fault(node)
                && !self.unverified(node)
                && (node == asked || !self.link_has_fault(node, asked))
        })
    }

    /// True if the replica's answer to a read may not count.
    fn unverified(&self, replica: Machine) -> bool {
        self.is_read && self.near.iter().any(|d| d.fault == Effect::Damaged.on(replica))
    }

    /// True if the machine itself had a fault, or still cannot get back what it lost.
    fn has_fault(&self, machine: Machine) -> bool {
        self.near.iter().any(|d| d.fault.hits(machine)) || self.is_alone(machine)
    }

    /// True if the node lost data before, and could not ask a node of another datacenter since.
    fn is_alone(&self, node: Machine) -> bool {
        let has_lost = |d: &Disturbance| {
            let losses = [Effect::Damaged, Effect::RolledBack];
            losses.into_iter().any(|loss| d.fault == loss.on(node)) && d.start_ns <= self.op.end_ns
        };
        let is_far = |other: NodeNo| {
            let Machine::Node(node) = node else { return false };
            !self.evidence.are_near(node, other)
        };
        let is_apart = |d: &&Disturbance| match (d.fault.broken_link(), d.fault.at) {
            (Some((Machine::Node(from), Machine::Node(to))), _) => {
                let ends = [from, to];
                ends.map(Machine::Node).contains(&node) && ends.into_iter().any(is_far)
            }
            (None, Target::Machine(at @ Machine::Node(other))) => {
                d.fault.silences(at) && is_far(other)
            }
            _ => false,
        };
        self.evidence.disturbances.iter().any(has_lost) && self.near.iter().any(is_apart)
    }

    /// True if the link between the two had a fault, in either direction.
    fn link_has_fault(&self, one: Machine, other: Machine) -> bool {
        self.near.iter().any(|d| d.fault.hits_link(one, other))
    }

    /// True if the home replica was silent for so long before the request, and until its end, that
    /// no node takes it for up.
    fn absent(&self, home: NodeNo) -> bool {
        let since = self.op.start_ns.checked_sub(self.rules.detection_ns);
        self.near.iter().any(|d| {
            d.fault.silences(Machine::Node(home))
                && since.is_some_and(|since_ns| d.start_ns <= since_ns)
                && d.end_ns >= self.op.end_ns
        })
    }
}

fn accuse(request_: &Request<'_>, story: &Story<'_>) -> Violation {
    let op = request_.op;
    let well: Vec<String> = request_.well().map(|n| n.to_string()).collect();
    let homes = request_.homes.iter().chain(request_.standins);
    let homes: Vec<String> = homes.map(NodeNo::to_string).collect();
    let role = if request_.homes.contains(&op.node) { "home replica" } else { "node (no home)" };
    let explanation = format!(
        "{} ({}) failed without an excuse: {}. From {} to {} nothing was wrong with {}, the {role} \
         {} or their link; of the replicas {} these were well: {}; {} were needed, and the \
         deadline was {}.",
        op.id,
        request(op),
        answer(&op.outcome),
        seconds(op.start_ns.saturating_sub(request_.rules.recovery_ns)),
        seconds(op.end_ns),
        op.client,
        op.node,
        homes.join(", "),
        well.join(", "),
        op.asked.need,
        seconds(op.asked.timeout_ns),
    );
    story.violation(7, op.key, vec![op.id], explanation)
}
