//! Checks that a tombstone is collected only after each home replica has confirmed it.
//!
//! A replica without the tombstone may hold the deleted value, and would bring it back. So may a
//! hint, or a request that was under way when the replicas first confirmed the tombstone.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Evidence;
use crate::evidence::Noted;
use crate::evidence::engines::Step;
use crate::machine::NodeNo;
use crate::oracle::steps::placement::Placement;
use crate::oracle::steps::{Moment, report, require};
use crate::oracle::{Check, Invariant, Ledger};

/// A tombstone is collected only after each home replica has confirmed it.
const CONFIRMED: Check = Check::safety(Invariant::Resurrection, "confirm-before-collect");
/// A tombstone is collected no sooner than the longest request and 10 s after its first survey.
const QUIET: Check = Check::safety(Invariant::Resurrection, "quiet-before-collect");
/// A node confirms no tombstone while it keeps a hint for that key.
const UNHINTED: Check = Check::safety(Invariant::Resurrection, "hints-block-confirmation");
/// No key is collected while a storage node has had a hint for it in its log since before the
/// first survey. A driver also reports if it has ignored the hints that a survey named.
pub(crate) const BLOCKED: Check = Check::safety(Invariant::Resurrection, "hints-block-collection");
/// A collection removes no object from an engine that has a value without a TTL.
const LIVE: Check = Check::safety(Invariant::LostWrite, "live-value-collected");

/// The speed of the fastest clock that a plan can have.
const CLOCK_PERCENT_MAX: u64 = 110;

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    check_hints(evidence, found);
    let quiet_ns = evidence.protocol.quiet_ns * 100 / CLOCK_PERCENT_MAX;
    let mut confirmed = BTreeSet::new();
    let mut first_ns = BTreeMap::new();
    for note in &evidence.notes {
        if let Noted::TombstoneConfirmed { key, digest } = note.what {
            confirmed.insert((key, digest, note.node));
            first_ns.entry((key, digest)).or_insert(note.at_ns);
        } else if let Noted::TombstoneCollected { key, digest } = note.what {
            let from_ns = first_ns.get(&(key, digest)).copied().unwrap_or(note.at_ns);
            let placement = Placement::of(evidence, key, note.node, (from_ns, note.at_ns));
            let lacks = |home: &&_| !confirmed.contains(&(key, digest, **home));
            let missing = placement.fixed.iter().find(lacks);
            found.count_many(CONFIRMED, Some(placement.reason), placement.moving);
            found.count_many(CONFIRMED, None, placement.fixed.len() as u64);
            if let Some(home) = missing {
                let name = evidence.history.key_name(key);
                let words =
                    format!("collected key {name}, and {home} never confirmed its tombstone");
                report(found, CONFIRMED, note, &words).about(key);
            }
            let words = "collected a tombstone while older requests could still be under way";
            require(found, QUIET, note.at_ns - from_ns >= quiet_ns, note, words);
        }
    }
}

fn check_hints(evidence: &Evidence, found: &mut Ledger) {
    let mut token_of_hint: BTreeMap<u64, u64> = BTreeMap::new();
    // Since when each hint has been in the log.
    let mut hints_of_node: BTreeMap<NodeNo, BTreeMap<u64, u64>> = BTreeMap::new();
    let mut surveyed_ns = BTreeMap::new();
    let stays = |node: &NodeNo| evidence.rings.seen.iter().all(|ring| ring.owners.contains(node));
    let founders = evidence.network.layout.iter().flat_map(|layout| layout.founders());
    let owners: Vec<NodeNo> = founders.filter(stays).collect();
    for note in &evidence.notes {
        let hints = hints_of_node.entry(note.node).or_default();
        if note.what == Noted::Started {
            hints.clear();
        } else if let Noted::HintGrown { hint, token } = note.what {
            token_of_hint.insert(hint, token);
            hints.entry(hint).or_insert(note.at_ns);
        } else if let Noted::HintRecovered { hint, .. } = note.what {
            hints.insert(hint, note.at_ns);
        } else if let Noted::HintUnlogged { hint, .. } = note.what {
            hints.remove(&hint);
        } else if let Noted::TombstoneConfirmed { key, digest } = note.what {
            surveyed_ns.entry((key, digest)).or_insert(note.at_ns);
            let token = evidence.protocol.token(key);
            let has_hint = hints.keys().any(|hint| token_of_hint.get(hint) == Some(&token));
            let words = "confirmed a tombstone, though it keeps a hint for that key";
            require(found, UNHINTED, !has_hint, note, words);
        } else if let Noted::TombstoneCollected { key, digest } = note.what {
            let blocks = |(hint, since_ns): (&u64, &u64)| {
                token_of_hint.get(hint) == Some(&evidence.protocol.token(key))
                    && Some(since_ns) < surveyed_ns.get(&(key, digest))
            };
            let is_blocked =
                owners.iter().filter_map(|at| hints_of_node.get(at)).flatten().any(blocks);
            let words = "collected a deleted key, for which a node still keeps an older hint";
            require(found, BLOCKED, !is_blocked, note, words);
        }
    }
}

/// Checks what the collections of one node have removed from its engine.
pub(crate) fn check_removed(node: NodeNo, steps: &[(u64, Step)], found: &mut Ledger) {
    let (mut lasting, mut digests, mut replaced) = (BTreeSet::new(), BTreeMap::new(), None);
    for &(at_ns, step) in steps {
        if let Step::Lasts(digest) = step {
            lasting.insert(digest);
        } else if let Step::Read { entry, is_verified: true, .. } = step {
            digests.insert(entry.word, entry.digest);
        } else if let Step::Written { entry, .. } = step {
            replaced = digests.insert(entry.word, entry.digest);
        } else if let Step::Collected = step {
            let is_dead = replaced.is_none_or(|digest| !lasting.contains(&digest));
            let words = "collected a key with a value that nobody had deleted";
            require(found, LIVE, is_dead, Moment(node, at_ns), words);
        }
    }
}
