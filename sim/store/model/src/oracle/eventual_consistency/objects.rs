//! Checks the names and the digests of stored objects. There are no exemptions.
//!
//! Replicas take two writes with one dot for the same write, and two objects with one digest for
//! the same object. Either mistake loses data only if the two meet, which is rare.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Evidence;
use crate::evidence::{Note, Noted};
use crate::oracle::steps::require;
use crate::oracle::{Check, Invariant, Ledger};

/// Each write gets a new dot.
const UNIQUE_DOT: Check = Check::safety(Invariant::LostWrite, "unique-dot");
/// The coordinator of a write stores it.
const STORED: Check = Check::safety(Invariant::LostWrite, "new-write-wins");
/// A node writes as a new actor after a restart, a log failure or damage.
const ACTOR_RETIRED: Check = Check::safety(Invariant::LostWrite, "new-actor-after-loss");
/// Objects with different causal contexts have different digests.
const DIGEST: Check = Check::safety(Invariant::Convergence, "distinct-digests");

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let mut dots = BTreeSet::new();
    let mut contexts = BTreeMap::new();
    for note in &evidence.notes {
        if let Noted::Minted { key, dot, is_stored } = note.what {
            let words = "minted a dot that an earlier write of the key has";
            require(found, UNIQUE_DOT, dots.insert((key, dot)), note, words);
            let words = "minted a write, and dropped it in favor of a value that it already held";
            require(found, STORED, is_stored, note, words);
        } else if let Noted::Digested { digest, context } = note.what {
            let is_same = *contexts.entry(digest).or_insert(context) == context;
            let words = "stored an object with the digest of one that has another causal context";
            require(found, DIGEST, is_same, note, words);
        }
    }
}

/// Checks that one node uses no actor again after it may have lost some of its dots.
pub(crate) fn check_actors(notes: &[&Note], found: &mut Ledger) {
    let mut losses = 0;
    let mut losses_at_first_use = BTreeMap::new();
    for note in notes.iter().copied() {
        if matches!(note.what, Noted::Started | Noted::LogStalled | Noted::Damaged { .. }) {
            losses += 1;
        } else if let Noted::ActorUsed(actor) = note.what {
            let is_new = *losses_at_first_use.entry(actor).or_insert(losses) == losses;
            let words = "used an actor again after a restart, a failed write to its log, or damage";
            require(found, ACTOR_RETIRED, is_new, note, words);
        }
    }
}
