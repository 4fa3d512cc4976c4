//! Checks that a tombstone is collected only after each home replica has confirmed it.
//!
//! A replica without the tombstone may hold the deleted value, and would bring it back.

use std::collections::{BTreeMap, BTreeSet};

use super::placement::Placement;
use super::{name, report};
use crate::observed::Observed;
use crate::observed::protocol::Noted;
use crate::oracle::{Check, Ledger};

/// A tombstone is collected only after each home replica has confirmed it.
const CONFIRMED: Check = Check::safety(4, "confirm-before-collect");

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    let mut confirmed = BTreeSet::new();
    let mut first_ns = BTreeMap::new();
    for note in &evidence.protocol.notes {
        if let Noted::TombstoneConfirmed { key, digest } = note.what {
            confirmed.insert((key, digest, note.node));
            first_ns.entry((key, digest)).or_insert(note.at_ns);
        } else if let Noted::TombstoneCollected { key, digest } = note.what {
            let from_ns = first_ns.get(&(key, digest)).copied().unwrap_or(note.at_ns);
            let placement = Placement::of(evidence, key, note.node, (from_ns, note.at_ns));
            let lacks = |home: &&_| !confirmed.contains(&(key, digest, **home));
            let missing = placement.fixed.iter().find(lacks);
            found.count_many(CONFIRMED, Some("replica-moves"), placement.moving);
            found.count_many(CONFIRMED, None, placement.fixed.len() as u64);
            if let Some(home) = missing {
                let key = name(evidence, key);
                let words =
                    format!("collected key {key}, and {home} never confirmed its tombstone");
                report(found, CONFIRMED, note, &words);
            }
        }
    }
}
