//! Point 10: a replica moves when it is copied, a majority decides on a ring, and requests find
//! what has not moved yet.
//!
//! **Accuses**
//!
//! 1. a node that gives a replica away, and no other one asked for it with an equal copy;
//! 2. a ring that was decided by half of the voters or fewer;
//! 3. a node that asks one node for a replica again and again, and never the one that still has it.
//!
//! **Excuses** for 2 a voter that has lost its promises, and for 3 any fault, or a newer ring that
//! the node takes meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use super::{accuse, faults};
use crate::history::{Did, Step, Vote};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::oracle::Ledger;

/// So often in a row one request may hear from one node that it does not hold the replica.
const IN_VAIN_MAX: u32 = 3;
/// A newer ring is on its way for so long.
const RING_NS: u64 = 2_000_000_000;

/// The answers of one node to one question, in a row.
struct Asked {
    at: u64,
    times: u32,
    first_ns: u64,
}

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    moved_early(evidence, found);
    decided_early(evidence, found);
    not_found(evidence, found);
}

/// Applies rule 1.
fn moved_early(evidence: &Observed, found: &mut Ledger) {
    let mut wanted: BTreeSet<(u64, u64)> = BTreeSet::new();
    for step in &evidence.steps {
        if let Did::WantReplica { partition, root } = step.what {
            wanted.insert((partition, root));
        } else if let Did::GiveReplica { partition, root } = step.what
            && !wanted.contains(&(partition, root))
        {
            let words = format!("gave a replica of partition {partition} away uncopied");
            found.push(accuse(10, step, &words));
        }
    }
}

/// Applies rule 2.
fn decided_early(evidence: &Observed, found: &mut Ledger) {
    let mut accepted: BTreeMap<u64, BTreeSet<NodeNo>> = BTreeMap::new();
    let mut lost: BTreeSet<u64> = BTreeSet::new();
    for step in &evidence.steps {
        if let Did::Vote { after, vote } = step.what {
            match vote {
                Vote::Accepted => {
                    accepted.entry(after).or_default().insert(step.node);
                }
                Vote::Lost => {
                    lost.insert(after);
                }
                Vote::Other => {}
            }
        } else if let Did::Decide { after, voters } = step.what {
            let accepted = accepted.get(&after).map_or(0, BTreeSet::len);
            if 2 * accepted as u64 <= voters && !lost.contains(&after) {
                let words = format!("counts a ring as decided by {accepted} of {voters} voters");
                found.push(accuse(10, step, &words));
            }
        }
    }
}

/// Applies rule 3.
fn not_found(evidence: &Observed, found: &mut Ledger) {
    let mut asked: BTreeMap<(NodeNo, u64), Asked> = BTreeMap::new();
    for step in &evidence.steps {
        let Did::MissReplica { question, at } = step.what else { continue };
        let first = Asked { at, times: 0, first_ns: step.at_ns };
        let asked = asked.entry((step.node, question)).or_insert(first);
        if asked.at != at {
            *asked = Asked { at, times: 0, first_ns: step.at_ns };
        }
        asked.times += 1;
        if asked.times == IN_VAIN_MAX + 1 && is_calm(evidence, step, asked.first_ns) {
            let words = "asks only the node that a replica moves to, and not the one that has it";
            found.push(accuse(7, step, words));
        }
    }
}

/// True if nothing excuses that the node asked in vain from `first_ns` until this step.
fn is_calm(evidence: &Observed, step: &Step, first_ns: u64) -> bool {
    let from_ns = first_ns.saturating_sub(evidence.rules.detection_ns);
    let until_ns = step.at_ns + RING_NS;
    let mut taken = evidence.rings.taken.iter().filter(|taken| taken.node == step.node);
    faults(evidence, from_ns, step.at_ns).next().is_none()
        && !taken.any(|taken| (first_ns..=until_ns).contains(&taken.at_ns))
}
