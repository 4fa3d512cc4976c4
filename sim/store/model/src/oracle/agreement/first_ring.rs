//! Checks that a node on an empty directory does not take its cluster for a new one.
//!
//! The evidence is the gossip that arrived. So no fault matters, and there are no exemptions.

use std::collections::BTreeSet;

use crate::evidence::Evidence;
use crate::evidence::{Note, Noted};
use crate::machine::NodeNo;
use crate::oracle::steps::require;
use crate::oracle::{Check, Invariant, Ledger};

/// From its first datagram on, a process tells others the ring in its directory.
const TOLD: Check = Check::safety(Invariant::Agreement, "ring-told");
/// A node builds the first ring only after all founders have responded, and not if it has just
/// heard of a later one. The last release waits only a second for them.
const LISTENS: Check = Check::safety(Invariant::Agreement, "listen-before-founding");

/// That second, by the fastest clock.
const LISTENS_NS: u64 = 900_000_000;
/// For so many gossip intervals, a node waits for a ring that it has heard of.
const AWAITED_INTERVALS: u64 = 2;

/// Checks the `notes` of one node.
pub(crate) fn check(evidence: &Evidence, notes: &[&Note], found: &mut Ledger) {
    let (Some(layout), Some(members)) = (&evidence.network.layout, &evidence.membership) else {
        return;
    };
    let (mut started_ns, mut awaits_until_ns, mut unheard) = (0, 0, BTreeSet::<NodeNo>::new());
    for note in notes.iter().copied() {
        if note.what == Noted::Started {
            (started_ns, awaits_until_ns) = (note.at_ns, 0);
            unheard = layout.founders().filter(|node| *node != note.node).collect();
        } else if let Noted::RingHeard { ring, from, start_ns } = note.what {
            unheard.remove(&from);
            if ring > 1 {
                awaits_until_ns = note.at_ns + AWAITED_INTERVALS * members.interval_ns;
            }
            let is_told = evidence.stored_ring(from, start_ns).is_none_or(|own| own.number <= ring);
            let words = format!("hears {from} name an older ring than its directory has");
            require(found, TOLD, is_told, note, &words);
        } else if note.what == Noted::FirstRingBuilt {
            let is_old = evidence.data.ran_last_release(note.node, note.at_ns, note.at_ns);
            let has_listened =
                unheard.is_empty() || is_old && note.at_ns >= started_ns + LISTENS_NS;
            let words = "built the first ring, and did not wait for that of the other nodes";
            require(found, LISTENS, has_listened && note.at_ns >= awaits_until_ns, note, words);
        }
    }
}
