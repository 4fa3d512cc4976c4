//! When a node cannot know that the ring has changed: it is on a replaced directory, and hears no
//! node that has a newer ring. It then acts on the ring that it knows, or on the first one.

use std::ops::RangeInclusive;

use crate::history::{Disturbance, Effect, Held, Operation, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;

/// The number of the ring with which a cluster is founded.
const FIRST_RING: u64 = 1;

/// A link that works again, or a node that resumes, is heard within this time.
const GOSSIP_NS: u64 = 3_000_000_000;
/// A seed that starts tells its ring at once, so within this time.
const START_NS: u64 = 200_000_000;
/// Without faults, a node finds the others, takes their ring and hands its data off in this time.
const LEARNED_NS: u64 = 15_000_000_000;

/// True if no fault hit `nodes` or their links for [`LEARNED_NS`] in a row, between these times.
pub(super) fn had_time_to_learn(
    evidence: &Observed,
    nodes: &[NodeNo],
    from_ns: u64,
    to_ns: u64,
) -> bool {
    let is_one = |machine: Machine| nodes.iter().any(|node| Machine::Node(*node) == machine);
    let faults = evidence.disturbances.iter().filter(|d| match d.fault.at {
        Target::Machine(machine) => is_one(machine),
        Target::Link { from, to } => is_one(from) && is_one(to),
    });
    let ends = faults.clone().map(|d| d.end_ns).filter(|ns| *ns > from_ns);
    ends.chain([from_ns]).any(|calm_ns| {
        let until_ns = calm_ns.saturating_add(LEARNED_NS);
        until_ns <= to_ns && faults.clone().all(|d| d.end_ns <= calm_ns || d.start_ns >= until_ns)
    })
}

/// True if the node took this replica on a replaced directory and by an outdated ring, and could
/// hear no node with a newer one.
pub(super) fn is_unaware(evidence: &Observed, held: &Held) -> bool {
    let Held { node, from_ns, to_ns, .. } = *held;
    // A replica of the first ring counts from the start of the process, which first listens.
    let first = evidence.rings.taken.iter().filter(|t| t.node == node && t.number == FIRST_RING);
    let at_ns = first.map(|t| t.at_ns).find(|ns| (from_ns..to_ns.unwrap_or(0)).contains(ns));
    let at_ns = at_ns.unwrap_or(from_ns);
    let Some(replaced_ns) = replaced_ns(evidence, node, at_ns) else { return false };
    // When it took its ring, if it had none in the directory.
    let taken = evidence.rings.taken.iter().filter(|taken| taken.node == node);
    let chosen_ns = taken.map(|taken| taken.at_ns).rfind(|ns| (replaced_ns..=at_ns).contains(ns));
    are_newer_rings_hidden(evidence, node, chosen_ns.unwrap_or(at_ns)..=at_ns, START_NS)
}

/// True if `read` or `write` may have counted a node that could not know of the other's ring.
pub(super) fn have_other_rings(evidence: &Observed, read: &Operation, write: &Operation) -> bool {
    !evidence.rings.seen.is_empty()
        && (has_unaware_replica(evidence, read, write)
            || has_unaware_replica(evidence, write, read)
                && !had_time_to_hand_off(evidence, write, read))
}

/// True if the old replicas of the key had the time to bring `write` to the new ones before `read`.
fn had_time_to_hand_off(evidence: &Observed, write: &Operation, read: &Operation) -> bool {
    let replicas = evidence.holders(read.key, read.node, 0, read.start_ns).concat();
    had_time_to_learn(evidence, &replicas, write.end_ns, read.start_ns)
}

/// True if `op` was made under an older ring than `other`, in which a node in that state has a
/// replica of their key. Their quorums need not overlap then.
fn has_unaware_replica(evidence: &Observed, op: &Operation, other: &Operation) -> bool {
    let at_ns = op.start_ns;
    let ring = evidence.ring_of(op.node, at_ns);
    let is_unaware = |node: NodeNo| {
        replaced_ns(evidence, node, op.end_ns).is_some_and(|ns| !evidence.is_removal(node, ns))
            // A node that serves has to fetch the ring, which a starting one does not give out yet.
            && are_newer_rings_hidden(evidence, node, at_ns..=at_ns, GOSSIP_NS)
    };
    ring < evidence.ring_of(other.node, other.end_ns)
        && evidence.holders(op.key, op.node, 0, at_ns).into_iter().flatten().any(is_unaware)
}

/// True if there was a newer ring than that of `node`, and it could hear none of the nodes that had
/// one in this time. One that starts is heard within `start_ns`.
fn are_newer_rings_hidden(
    evidence: &Observed,
    node: NodeNo,
    span: RangeInclusive<u64>,
    start_ns: u64,
) -> bool {
    let (from_ns, at_ns) = span.into_inner();
    let own = evidence.ring_of(node, at_ns);
    let is_hidden = |other: NodeNo| {
        let has_fault = evidence.disturbances.iter().filter(|d| hides(d, other, node)).any(|d| {
            let is_down = matches!(d.fault.what, Effect::Down | Effect::PowerLoss);
            d.overlaps(from_ns.saturating_sub(if is_down { start_ns } else { GOSSIP_NS }), at_ns)
        });
        has_fault
            || !can_ask(evidence, node, other, from_ns)
            || has_just_relearned(evidence, other, own, from_ns)
    };
    let mut earlier = evidence.rings.taken.iter().filter(|taken| taken.at_ns <= at_ns);
    let others = NodeNo::first(evidence.datacenters.len());
    earlier.any(|taken| taken.number > own)
        && others.filter(|other| evidence.ring_of(*other, at_ns) > own).all(is_hidden)
}

/// True if `other` had lost the rings after `old` with its directory, and has regained one within
/// [`GOSSIP_NS`] before `at_ns`. A node that asked it earlier got none.
fn has_just_relearned(evidence: &Observed, other: NodeNo, old: u64, at_ns: u64) -> bool {
    let Some(replaced_ns) = replaced_ns(evidence, other, at_ns) else { return false };
    let asked_ns = replaced_ns.max(at_ns.saturating_sub(GOSSIP_NS));
    let mut earlier = evidence.rings.taken.iter().filter(|taken| taken.at_ns < replaced_ns);
    earlier.any(|taken| taken.number > old) && evidence.ring_of(other, asked_ns) <= old
}

/// True if `d` keeps `node` from hearing `other`.
pub(super) fn hides(d: &Disturbance, other: NodeNo, node: NodeNo) -> bool {
    let ends = (Machine::Node(other), Machine::Node(node));
    d.fault.silences(ends.0)
        || d.fault.isolated() == Some(ends.1)
        || d.fault.broken_link().is_some_and(|link| link == ends || link == (ends.1, ends.0))
}

/// True if `other` is a seed of `node`, or `node` has heard of it on its present directory.
fn can_ask(evidence: &Observed, node: NodeNo, other: NodeNo, at_ns: u64) -> bool {
    let since = replaced_ns(evidence, node, at_ns).unwrap_or(0)..at_ns.saturating_sub(START_NS);
    let mut beliefs = evidence.membership.iter().flat_map(|all| &all.beliefs);
    evidence.network.layout.as_ref().is_none_or(|layout| layout.seeds.contains(&other))
        || beliefs.any(|b| (b.observer, b.subject) == (node, other) && since.contains(&b.at_ns))
}

/// When `node` last got another directory, up to `at_ns`.
fn replaced_ns(evidence: &Observed, node: NodeNo, at_ns: u64) -> Option<u64> {
    evidence.replacements(node).map(|d| d.end_ns).filter(|end_ns| *end_ns <= at_ns).max()
}
