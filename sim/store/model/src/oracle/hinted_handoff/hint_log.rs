//! Checks that the commit log has exactly the hints that a node holds.
//!
//! Hints are in no table. If the log loses one, a crash loses its write. If a restart brings a
//! delivered one back, a value may return whose tombstone was collected since.
//!
//! Exemption `not-synced`: The removal of the hint was not durable yet.

use std::collections::BTreeMap;

use crate::evidence::Effect;
use crate::evidence::Evidence;
use crate::evidence::{Note, Noted};
use crate::oracle::steps::{faults, report, require};
use crate::oracle::{Check, Invariant, Ledger};

/// When a node releases log segments, each of its hints is still in the log.
const IN_LOG: Check = Check::safety(Invariant::HintedHandoff, "hint-in-log");
/// A restart brings no dropped hint back.
const STAYS_DROPPED: Check = Check::safety(Invariant::Resurrection, "hint-stays-dropped");

/// Checks the notes of one node.
pub(crate) fn check(evidence: &Evidence, notes: &[&Note], found: &mut Ledger) {
    // The batch of each hint, and the batch and time of each removal.
    let mut held: BTreeMap<u64, u64> = BTreeMap::new();
    let mut dropped: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
    let mut durable = 0;
    for note in notes.iter().copied() {
        if note.what == Noted::Started {
            held.clear();
        } else if let Noted::BatchWritten(batch) = note.what {
            durable = batch;
        } else if let Noted::HintLogged { hint, batch } = note.what {
            held.insert(hint, batch);
            dropped.remove(&hint);
        } else if let Noted::HintUnlogged { hint, batch } = note.what {
            held.remove(&hint);
            dropped.insert(hint, (batch, note.at_ns));
        } else if let Noted::HintRecovered { hint, batch } = note.what {
            held.insert(hint, batch);
        } else if let Noted::LogCut(first) = note.what {
            let words = "released a part of its log that has the only record of a hint";
            require(found, IN_LOG, held.values().all(|batch| *batch >= first), note, words);
        } else if note.what == Noted::HintsOpened {
            for (hint, (batch, at_ns)) in std::mem::take(&mut dropped) {
                let why = match batch > durable {
                    true => Some("not-synced"),
                    false => lost_data(evidence, note, at_ns).then_some("disk-lost-data"),
                };
                if found.count(STAYS_DROPPED, why) && held.contains_key(&hint) {
                    report(found, STAYS_DROPPED, note, "started with a hint that it had dropped");
                }
            }
            durable = 0;
        }
    }
}

/// True if the node's disk lost data between `from_ns` and `note`.
fn lost_data(evidence: &Evidence, note: &Note, from_ns: u64) -> bool {
    let losses = [Effect::RolledBack, Effect::SilentLoss].map(|what| what.on(note.node));
    faults(evidence, from_ns, note.at_ns).any(|d| losses.contains(&d.fault))
}
