//! Checks that a disk image of a running node is recognized before it serves, if a peer can tell.
//!
//! A *witness* is a storage node that was connected to the node when that wrote to its log after
//! the image, that has kept what it heard, and that the node can reach at its start. An image
//! without a witness is no case.

use crate::evidence::network::Incident;
use crate::evidence::{Disturbance, Effect, Evidence, Note, Noted, Target};
use crate::machine::NodeNo;
use crate::oracle::availability::health::Faults;
use crate::oracle::steps::{Moment, SECOND, require};
use crate::oracle::{Check, Invariant, Ledger};

/// A disk image that has a witness is recognized before it answers for any key.
const RECOGNIZED: Check = Check::safety(Invariant::Agreement, "image-recognized");

/// A ping tells a peer of a batch within a second. This is for the slowest clock and link.
const TOLD_NS: u64 = 3 * SECOND / 2;
/// A peer saves that within 4 s, by the slowest clock.
const SAVED_NS: u64 = 5 * SECOND;
/// For so long after a fault, gossip may still say that a witness is down.
const CALM_NS: u64 = 10 * SECOND;
/// A start waits a second for a connection and a pong, which cross a link up to ten times.
const LINK_MAX_NS: u64 = SECOND / 12;

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    for node in NodeNo::first(evidence.datacenters.len()) {
        for image in evidence.replacements(node) {
            let Some(opened_ns) = witnessed_start(evidence, node, image) else { continue };
            let mut notes = notes_between(evidence, node, image.end_ns, opened_ns);
            let is_recognized = notes.any(|note| note.what == Noted::FoundOld);
            let words = "serves from a disk image, though a live peer knows a longer log of it";
            require(found, RECOGNIZED, is_recognized, Moment(node, opened_ns), words);
        }
    }
}

/// When the first process of `node` on this `image` began to serve, if it has a witness.
pub(crate) fn witnessed_start(
    evidence: &Evidence,
    node: NodeNo,
    image: &Disturbance,
) -> Option<u64> {
    let layout = evidence.network.layout.as_ref()?;
    // An emptied or damaged directory counts as an image from time 0.
    if image.fault.what != Effect::SilentLoss || image.start_ns == 0 {
        return None;
    }
    let written_ns = first_write(evidence, node, image)?;
    let (back_ns, opened_ns) = first_start(evidence, node, image.end_ns)?;
    let is_replaced_again = evidence
        .replacements(node)
        .any(|other| other != image && other.overlaps(image.start_ns, opened_ns));
    if written_ns + TOLD_NS > image.end_ns || is_replaced_again {
        return None;
    }
    let is_current = |at: NodeNo| !evidence.data.ran_last_release(at, written_ns, opened_ns);
    let stays = |at: NodeNo| evidence.rings.seen.iter().all(|ring| ring.owners.contains(&at));
    if !is_current(node) || !stays(node) || layout.founders().all(|founder| founder != node) {
        return None;
    }
    let faults = Faults::new(evidence);
    for witness in layout.founders().filter(|other| *other != node) {
        let was_told = faults.between(written_ns, written_ns + TOLD_NS).can_call(node, witness);
        if was_told
            && is_current(witness)
            && stays(witness)
            && remembers(evidence, witness, written_ns, opened_ns)
            && layout.delay_ns(node.into(), witness.into()) <= LINK_MAX_NS
            && is_in_reach(evidence, node, witness, back_ns, opened_ns)
        {
            return Some(opened_ns);
        }
    }
    None
}

fn notes_between(
    evidence: &Evidence,
    node: NodeNo,
    from_ns: u64,
    to_ns: u64,
) -> impl Iterator<Item = &Note> + Clone {
    let later = &evidence.notes[evidence.notes.partition_point(|note| note.at_ns < from_ns)..];
    later.iter().take_while(move |note| note.at_ns <= to_ns).filter(move |note| note.node == node)
}

/// When the first batch was durable that `node` began after the `image`, and that has an ack.
fn first_write(evidence: &Evidence, node: NodeNo, image: &Disturbance) -> Option<u64> {
    let mut notes = notes_between(evidence, node, image.start_ns + 1, image.end_ns);
    while let Some(note) = notes.next() {
        let Noted::BatchBegun(batch) = note.what else { continue };
        let mut process = notes.clone().take_while(|later| later.what != Noted::Started);
        let is_acked = process
            .clone()
            .any(|later| matches!(later.what, Noted::Acked { batch: acked, .. } if acked == batch));
        if is_acked {
            return Some(process.find(|later| later.what == Noted::BatchWritten(batch))?.at_ns);
        }
    }
    None
}

/// When the first process of `node` from `from_ns` on began, and when it began to serve.
fn first_start(evidence: &Evidence, node: NodeNo, from_ns: u64) -> Option<(u64, u64)> {
    let mut notes = notes_between(evidence, node, from_ns, u64::MAX);
    let back_ns = notes.find(|note| note.what == Noted::Started)?.at_ns;
    let mut process = notes.take_while(|note| note.what != Noted::Started);
    Some((back_ns, process.find(|note| note.what == Noted::WitnessesAsked)?.at_ns))
}

/// True if `witness` still knows at `at_ns` of a batch from `written_ns`.
fn remembers(evidence: &Evidence, witness: NodeNo, written_ns: u64, at_ns: u64) -> bool {
    let saved_ns = written_ns + TOLD_NS + SAVED_NS;
    let mut has_restarted = false;
    let mut may_not_have_saved = false;
    for fault in
        evidence.disturbances.iter().filter(|d| d.fault.at == Target::Machine(witness.into()))
    {
        if matches!(fault.fault.what, Effect::RolledBack | Effect::SilentLoss)
            && (written_ns..=at_ns).contains(&fault.end_ns)
        {
            return false;
        }
        has_restarted |= matches!(fault.fault.what, Effect::Down | Effect::PowerLoss)
            && fault.overlaps(written_ns, at_ns);
        may_not_have_saved |= fault.overlaps(written_ns, saved_ns);
    }
    !(has_restarted && may_not_have_saved)
}

/// True if nothing has kept the process of `node` that began at `back_ns` from `witness`.
fn is_in_reach(
    evidence: &Evidence,
    node: NodeNo,
    witness: NodeNo,
    back_ns: u64,
    opened_ns: u64,
) -> bool {
    let calm_ns = back_ns.saturating_sub(CALM_NS);
    let is_in_the_way = |d: &Disturbance| {
        // A broken link between others can make gossip say that the witness is down.
        let hides_witness = d.fault.hits(witness.into())
            || d.fault.broken_link().is_some()
            || d.fault.isolated().is_some();
        let is_paused = d.fault == Effect::Paused.on(node);
        (hides_witness || is_paused) && d.overlaps(calm_ns, opened_ns)
    };
    let has_moved = |at: NodeNo| evidence.network.has(Incident::Moved(at), 0, opened_ns);
    !evidence.disturbances.iter().any(is_in_the_way)
        && !evidence.link_disturbed(node, witness, back_ns, opened_ns)
        && !has_moved(node)
        && !has_moved(witness)
}
