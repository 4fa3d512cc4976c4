//! Checks that a slow replica does not hold a write up.
//!
//! Soon after a write is minted, each other home replica has stored the key, or some node has
//! stored a hint for it. A remote datacenter counts as one replica. No fault of that replica is an
//! exemption: those are what hints are for.
//!
//! Exemption `fallback-fault`: A possible fallback or the link to it was disturbed within 4 s.
//! Fallbacks are tried in turn.

use super::super::story::{Story, seconds};
use crate::evidence::Evidence;
use crate::evidence::Noted;
use crate::evidence::Written;
use crate::machine::NodeNo;
use crate::oracle::eventual_consistency::writes::ops;
use crate::oracle::steps::placement::{Peers, Placement, datacenter};
use crate::oracle::steps::{SECOND, Times, delay_ns, ends_before, first_of, is_impaired};
use crate::oracle::{Check, Invariant, Ledger, Violation};

/// Soon after a write, each other home replica has a copy, or some node has a hint for it.
///
/// The bound is 1 s plus 20 link delays. A remote datacenter gets 2 s.
const COPY_OR_HINT: Check = Check::liveness(Invariant::Availability, "copy-or-hint");

/// The bound for a local replica, without link delays.
const LOCAL_NS: u64 = SECOND;
/// The bound for a remote datacenter, without link delays.
const REMOTE_NS: u64 = 2 * SECOND;
/// The link delays that a bound allows: a coordinator may connect to several fallbacks in turn.
const CROSSINGS: u64 = 20;
/// For this long after a fault, a coordinator may still use a dead connection to a fallback.
const DEAD_CONNECTION_NS: u64 = 4 * SECOND;

pub(crate) fn check(evidence: &Evidence, story: &Story<'_>, found: &mut Ledger) {
    let stored = Stored::new(evidence);
    for write in &evidence.writes {
        let of = |node| datacenter(evidence, node);
        let nodes = NodeNo::first(evidence.datacenters.len());
        let local: Vec<NodeNo> = nodes.filter(|node| of(*node) == of(write.node)).collect();
        let delay = |node: &NodeNo| CROSSINGS * delay_ns(evidence, write.node, *node);
        let local_ns = write.at_ns + LOCAL_NS + local.iter().map(delay).max().unwrap_or(0);
        let placement = Placement::of(evidence, write.key, write.node, (write.at_ns, local_ns));
        found.count_many(COPY_OR_HINT, Some(placement.reason), placement.moving);
        for peers in placement.peers(evidence, write.node) {
            let (until_ns, asked) = match &peers {
                Peers::Local(_) => (local_ns, &local[..]),
                Peers::Remote(homes) => (write.at_ns + REMOTE_NS + delay(&homes[0]), &[][..]),
            };
            let why = exemption(evidence, write, &placement, asked, until_ns);
            if !found.count(COPY_OR_HINT, why) || stored.has(write, &peers, until_ns) {
                continue;
            }
            let whom = match peers {
                Peers::Local(home) => home.to_string(),
                Peers::Remote(homes) => format!("the datacenter of {}", homes[0]),
            };
            let explanation = format!(
                "{} stored a write at {}. By {}, {whom} had not stored it, and no node had stored \
                 a hint in its place.",
                write.node,
                seconds(write.at_ns),
                seconds(until_ns)
            );
            let violation =
                story.violation(COPY_OR_HINT, write.key, ops(evidence, write), explanation);
            found.report(Violation { at_ns: Some(until_ns), ..violation });
        }
    }
}

/// `asked`: the nodes that may be asked as fallbacks, unless they are home replicas.
fn exemption(
    evidence: &Evidence,
    write: &Written,
    placement: &Placement,
    asked: &[NodeNo],
    until_ns: u64,
) -> Option<&'static str> {
    let Written { node, at_ns, .. } = *write;
    let from_ns = at_ns.saturating_sub(DEAD_CONNECTION_NS);
    let is_slow = |other: &NodeNo| {
        *other != node
            && !placement.fixed.contains(other)
            && (is_impaired(evidence, *other, from_ns, until_ns)
                || evidence.link_disturbed(node, *other, from_ns, until_ns))
    };
    // A node that leaves the ring keeps no hints.
    let leaves = placement.moving > 0 && !placement.fixed.contains(&node);
    first_of([
        (ends_before(evidence, until_ns), "run-ended"),
        (placement.is_resizing || leaves, placement.reason),
        // A pause that ended with this write does not count.
        (is_impaired(evidence, node, at_ns + 1, until_ns), "node-fault"),
        (evidence.limit_reached(node, at_ns, until_ns), "limit-reached"),
    ])
    .or_else(|| asked.iter().any(is_slow).then_some("fallback-fault"))
}

/// When nodes stored copies and hints, by token.
struct Stored<'a> {
    evidence: &'a Evidence,
    copies: Times<(u64, NodeNo)>,
    in_datacenter: Times<(u64, Option<u32>)>,
    hints: Times<(u64, Option<NodeNo>)>,
}

impl<'a> Stored<'a> {
    fn new(evidence: &'a Evidence) -> Self {
        let protocol = &evidence.protocol;
        let kept = evidence.kept.iter().flatten();
        let in_datacenter =
            kept.map(|k| ((protocol.token(k.key), datacenter(evidence, k.node)), k.at_ns));
        let hints = evidence.notes.iter().filter_map(|note| {
            let Noted::HintStored { token, owner } = note.what else { return None };
            Some(((token, owner), note.at_ns))
        });
        Self {
            evidence,
            copies: Times::of_copies(evidence),
            in_datacenter: Times::new(in_datacenter),
            hints: Times::new(hints),
        }
    }

    fn has(&self, write: &Written, peers: &Peers, until_ns: u64) -> bool {
        let protocol = &self.evidence.protocol;
        let (token, time) = (protocol.token(write.key), (write.at_ns, until_ns));
        let (is_copied, owner) = match peers {
            Peers::Local(home) => (self.copies.has((token, *home), time), Some(*home)),
            Peers::Remote(homes) => {
                (self.in_datacenter.has((token, datacenter(self.evidence, homes[0])), time), None)
            }
        };
        let is_hinted = write.is_hint || write.hinted_ns.is_some_and(|at_ns| at_ns <= until_ns);
        is_copied
            || is_hinted && (self.evidence.notes.is_empty() || self.hints.has((token, owner), time))
    }
}
