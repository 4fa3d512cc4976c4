//! Point 10: a replica moves when it is copied, a majority decides on a ring, and requests find
//! what has not moved yet.
//!
//! **Accuses**
//!
//! 1. a node that gives a replica away, and no other one asked for it with an equal copy;
//! 2. a ring that was decided by too few voters;
//! 3. a node that asks one node for a replica again and again, and never the one that still has it.
//!
//! Exemption `no-holder`: A replica of the partition was being handed over, or its holder was down,
//! or was removed and had not learned of that.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Evidence;
use crate::evidence::{Note, Noted, Vote};
use crate::machine::NodeNo;
use crate::oracle::knowledge::disaster;
use crate::oracle::steps::placement::{newest, ring_of};
use crate::oracle::steps::{SECOND, first_of, report, require};
use crate::oracle::{Check, Invariant, Ledger};

/// A replica is given away only to a node with an equal copy.
const COPIED: Check = Check::safety(Invariant::Agreement, "copy-before-hand-over");
/// A majority has voted for each ring that is decided, or half of the voters if the other half
/// have said that they lost their promises.
const MAJORITY: Check = Check::safety(Invariant::Agreement, "majority-decides");
/// A request that misses a replica does not ask the same node four times in a row.
const HOLDER_FOUND: Check = Check::liveness(Invariant::Availability, "holder-found");

/// So often in a row one request may hear from one node that it does not hold the replica.
const IN_VAIN_MAX: usize = 3;

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    moved_early(evidence, found);
    decided_early(evidence, found);
    not_found(evidence, found);
}

/// Applies rule 1.
fn moved_early(evidence: &Evidence, found: &mut Ledger) {
    let mut wanted: BTreeSet<(u64, u64)> = BTreeSet::new();
    for step in &evidence.notes {
        if let Noted::ReplicaWanted { partition, root } = step.what {
            wanted.insert((partition, root));
        } else if let Noted::HandOverBegun { partition, root } = step.what {
            let words = format!("gave a replica of partition {partition} away uncopied");
            require(found, COPIED, wanted.contains(&(partition, root)), step, &words);
        }
    }
}

/// Applies rule 2.
fn decided_early(evidence: &Evidence, found: &mut Ledger) {
    let mut accepted: BTreeMap<u64, BTreeSet<NodeNo>> = BTreeMap::new();
    let mut lost: BTreeMap<u64, BTreeSet<NodeNo>> = BTreeMap::new();
    for step in &evidence.notes {
        if let Noted::Voted { after, vote: Vote::Accepted } = step.what {
            accepted.entry(after).or_default().insert(step.node);
        } else if let Noted::Voted { after, vote: Vote::Lost } = step.what {
            lost.entry(after).or_default().insert(step.node);
        } else if let Noted::Decided { after, voters } = step.what {
            let [accepted, lost] =
                [&accepted, &lost].map(|all| all.get(&after).map_or(0, BTreeSet::len) as u64);
            let is_enough = 2 * accepted > voters || 2 * accepted.min(lost) == voters;
            let words = format!("counts a ring as decided by {accepted} of {voters} voters");
            require(found, MAJORITY, is_enough, step, &words);
        }
    }
}

/// Applies rule 3.
fn not_found(evidence: &Evidence, found: &mut Ledger) {
    let mut misses: BTreeMap<(NodeNo, u64, u64), Vec<&Note>> = BTreeMap::new();
    for step in &evidence.notes {
        if let Noted::Missed { question, partition, .. } = step.what {
            misses.entry((step.node, question, partition)).or_default().push(step);
        }
    }
    for ((node, _, partition), misses) in misses {
        let rows = misses.chunk_by(|one, next| one.what == next.what);
        let Some(row) = rows.max_by_key(|row| row.len()) else { continue };
        let last = row[IN_VAIN_MAX.min(row.len() - 1)];
        // The first response may be this old.
        let (from_ns, to_ns) = (row[0].at_ns.saturating_sub(SECOND), last.at_ns);
        let is_vacant = is_vacant(evidence, partition, (from_ns, to_ns));
        let is_behind = ring_of(evidence, node, row[0].at_ns) < newest(evidence, to_ns);
        let why = first_of([(is_behind, "older-ring"), (is_vacant, "no-holder")]);
        let why = why.or(disaster::exemption(evidence, from_ns, to_ns));
        if found.count(HOLDER_FOUND, why) && row.len() > IN_VAIN_MAX {
            let words = "asks only the node that a replica moves to, and not the one that has it";
            report(found, HOLDER_FOUND, last, words);
        }
    }
}

/// True if some replica of `partition` did not have one holder throughout this time.
fn is_vacant(evidence: &Evidence, partition: u64, (from_ns, to_ns): (u64, u64)) -> bool {
    let rings = &evidence.rings;
    let removed = evidence.removed_unawares(from_ns, to_ns);
    let mut replicas: BTreeMap<u64, bool> = BTreeMap::new();
    for held in rings.held.iter().filter(|held| held.partition == partition) {
        let is_removed = removed.contains(&held.node);
        let lasts = held.from_ns <= from_ns && held.to_ns.is_none_or(|end_ns| end_ns > to_ns);
        *replicas.entry(held.replica).or_default() |= lasts && !is_removed;
    }
    replicas.values().any(|is_held| !is_held)
}
