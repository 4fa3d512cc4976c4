//! When a node cannot know that the ring has changed: it is on a replaced directory that waits for
//! no admission, and has heard of no newer ring. It then acts on the ring that it knows.

use std::ops::Range;

use crate::evidence::Evidence;
use crate::evidence::calm::has_calm;
use crate::evidence::{Noted, Operation, RingTaken, Target};
use crate::machine::{Machine, NodeNo};

/// Without faults, a node connects to one that it has heard, and has its ring, in this time.
const FETCHED_NS: u64 = 3_000_000_000;
/// Without faults, a node finds the others, takes their ring and hands its data off in this time.
pub(crate) const LEARNED_NS: u64 = 15_000_000_000;

/// True if no fault hit `nodes` or their links for `for_ns` in a row, within `span`.
pub(crate) fn was_calm(
    evidence: &Evidence,
    nodes: &[NodeNo],
    for_ns: u64,
    span: Range<u64>,
) -> bool {
    let is_one = |machine: Machine| nodes.iter().any(|node| Machine::Node(*node) == machine);
    let faults = evidence.disturbances.iter().filter(|d| match d.fault.at {
        Target::Machine(machine) => is_one(machine),
        Target::Link { from, to } => is_one(from) && is_one(to),
    });
    has_calm(faults.map(|d| d.start_ns..d.end_ns).collect(), for_ns, span)
}

/// True if `node` has been behind the others ever since it got its directory, and has heard of no
/// newer ring that it could have fetched by `at_ns`. It must hear of one in [`LEARNED_NS`].
pub(crate) fn is_unaware(evidence: &Evidence, node: NodeNo, at_ns: u64) -> bool {
    let ends = evidence.replacements(node).map(|d| d.end_ns).filter(|end_ns| *end_ns <= at_ns);
    let Some(replaced_ns) = ends.max().filter(|ns| !evidence.is_removal(node, *ns)) else {
        return false;
    };
    if must_await_admission(evidence, node, replaced_ns, at_ns) {
        return false;
    }
    let (mut newest, own) = (0, evidence.ring_of(node, at_ns));
    for taken in evidence.rings.taken.iter().filter(|taken| taken.at_ns <= at_ns) {
        newest = taken.number.max(newest);
        if taken.node == node && taken.at_ns >= replaced_ns && taken.number == newest {
            return false;
        }
    }
    let must_have_told = |taken: &RingTaken| {
        let span = taken.at_ns.max(replaced_ns)..at_ns;
        taken.number > own && was_calm(evidence, &[node, taken.node], LEARNED_NS, span)
    };
    let nodes = NodeNo::first(evidence.datacenters.len());
    if own >= newest || nodes.filter_map(|at| evidence.stored_ring(at, at_ns)).any(must_have_told) {
        return false;
    }
    let notes = &evidence.notes;
    let since = &notes[notes.partition_point(|note| note.at_ns < replaced_ns)..];
    for note in since.iter().take_while(|note| note.at_ns < at_ns) {
        if let Noted::RingHeard { ring, from, .. } = note.what
            && note.node == node
            && ring > own
        {
            return !was_calm(evidence, &[node, from], FETCHED_NS, note.at_ns..at_ns);
        }
    }
    true
}

/// True if `node` can tell by `at_ns` that the directory which it got at `replaced_ns` is empty or
/// old. It cannot on an unrecognized disk image, or if the founders begin the cluster again. The
/// last release has no admissions.
fn must_await_admission(evidence: &Evidence, node: NodeNo, replaced_ns: u64, at_ns: u64) -> bool {
    if evidence.data.ran_last_release(node, replaced_ns, at_ns) {
        return false;
    }
    let notes = &evidence.notes;
    let since = &notes[notes.partition_point(|note| note.at_ns < replaced_ns)..];
    let mut is_old = false;
    for note in since.iter().take_while(|note| note.at_ns <= at_ns) {
        if note.what == Noted::FirstRingBuilt {
            return false;
        }
        is_old |= note.node == node && note.what == Noted::FoundOld;
    }
    is_old || evidence.replacements(node).any(|d| (d.start_ns, d.end_ns) == (0, replaced_ns))
}

/// True if `read` or `write` may have counted a node that could not know of the other's ring.
pub(crate) fn have_other_rings(evidence: &Evidence, read: &Operation, write: &Operation) -> bool {
    !evidence.rings.seen.is_empty()
        && (has_unaware_replica(evidence, read, write)
            || has_unaware_replica(evidence, write, read)
                && !had_time_to_hand_off(evidence, write, read))
}

/// True if the old replicas of the key had the time to bring `write` to the new ones before `read`.
fn had_time_to_hand_off(evidence: &Evidence, write: &Operation, read: &Operation) -> bool {
    let replicas = evidence.holders(read.key, read.node, 0, read.start_ns).concat();
    was_calm(evidence, &replicas, LEARNED_NS, write.end_ns..read.start_ns)
}

/// True if `op` was made under an older ring than `other`, in which an unaware node has a replica
/// of their key. Their quorums need not overlap then.
fn has_unaware_replica(evidence: &Evidence, op: &Operation, other: &Operation) -> bool {
    let was_unaware =
        |node| is_unaware(evidence, node, op.start_ns) || is_unaware(evidence, node, op.end_ns);
    evidence.ring_of(op.node, op.start_ns) < evidence.ring_of(other.node, other.end_ns)
        && evidence.holders(op.key, op.node, 0, op.start_ns).into_iter().flatten().any(was_unaware)
}
