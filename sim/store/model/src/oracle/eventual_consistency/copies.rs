//! Checks that a copy which may lack acked writes does not count too early.
//!
//! - Before a node verifies its copy of a key, it has compared it with each local home replica that
//!   it sees as up, and with one of each remote datacenter that is not down. Comparisons from
//!   before it last found damage do not count. This is checked when the node decides, not when the
//!   decision is durable: a full disk may take its time.
//! - Writes since damage stay in their separate record until their range was compared.
//! - A node that takes a new id, since its directory is an older copy, distrusts that directory.
//!
//! Exemption `earlier-process`: The range was verified before this process started.

use std::collections::BTreeMap;

use crate::evidence::Evidence;
use crate::evidence::{Health, KeyIndex, Note, Noted};
use crate::machine::NodeNo;
use crate::oracle::steps::placement::{Peers, Placement};
use crate::oracle::steps::{Process, Times, report, require};
use crate::oracle::{Check, Invariant, Ledger};

/// A copy counts as verified only after it was compared with each live replica.
const COMPARED: Check = Check::safety(Invariant::StaleRead, "compare-before-verify");
/// A node that finds its directory outdated distrusts all its data.
const DISTRUSTED: Check = Check::safety(Invariant::StaleRead, "older-directory");
/// The record of writes to an unverified copy stays until its range was compared.
const WRITES_KEPT: Check = Check::safety(Invariant::LostWrite, "writes-since-damage");

pub(crate) fn check(evidence: &Evidence, processes: &[Process<'_>], found: &mut Ledger) {
    let notes = evidence.notes.iter();
    let damages = notes.filter(|note| matches!(note.what, Noted::Damaged { .. }));
    let damages = Times::new(damages.map(|note| (note.node, note.at_ns)));
    for process in processes {
        let started_ns = process.steps.first().map_or(0, |step| step.at_ns);
        let mut compared: BTreeMap<(KeyIndex, NodeNo), u64> = BTreeMap::new();
        let mut distrusts = false;
        for step in process.steps.iter().copied() {
            if let Noted::KeyCompared { key, with } = step.what {
                compared.insert((key, with), step.at_ns);
            } else if step.what == Noted::FolderDistrusted {
                distrusts = true;
            } else if step.what == Noted::IdRenewed {
                let words = "trusts its folder, though that is an older copy";
                require(found, DISTRUSTED, distrusts, step, words);
            } else if let Noted::KeyVerified(key) = step.what {
                let is_compared = |home: &NodeNo| {
                    compared.get(&(key, *home)).is_some_and(|at_ns| {
                        !damages.has(process.node, (at_ns + 1, step.at_ns.saturating_sub(1)))
                    })
                };
                verified(evidence, (step, key), started_ns, is_compared, found);
            }
        }
    }
}

fn verified(
    evidence: &Evidence,
    (step, key): (&Note, KeyIndex),
    started_ns: u64,
    is_compared: impl Fn(&NodeNo) -> bool,
    found: &mut Ledger,
) {
    let is = |home: &NodeNo, state| belief(evidence, step, *home, started_ns) == Some(state);
    let placement = Placement::of(evidence, key, step.node, (step.at_ns, step.at_ns));
    let is_arriving = !placement.fixed.contains(&step.node);
    let moving = placement.moving.saturating_sub(is_arriving.into());
    found.count_many(COMPARED, Some(placement.reason), moving);
    for peers in placement.peers(evidence, step.node) {
        let (homes, moves, whom) = match peers {
            Peers::Local(home) => (vec![home], false, ""),
            Peers::Remote(homes) => (homes, placement.moving > 0, "the datacenter of "),
        };
        if found.count(COMPARED, moves.then_some(placement.reason))
            && !homes.iter().any(&is_compared)
            && (homes.iter().any(|home| is(home, Health::Up))
                || homes.iter().all(|home| is(home, Health::Unreachable)))
        {
            let words = format!(
                "counts its copy of key {} again, and has not compared it with {whom}{}, which is \
                 not down",
                evidence.history.key_name(key),
                homes[0]
            );
            report(found, COMPARED, step, &words).about(key);
        }
    }
}

/// What the process takes `member` for.
fn belief(evidence: &Evidence, at: &Note, member: NodeNo, started_ns: u64) -> Option<Health> {
    let beliefs = evidence.membership.iter().flat_map(|membership| &membership.beliefs);
    let mut of_both = beliefs.filter(|b| (b.observer, b.subject) == (at.node, member));
    of_both.rfind(|b| (started_ns..=at.at_ns).contains(&b.at_ns)).map(|b| b.state)
}

/// Checks the writes since damage of one process.
pub(crate) fn check_kept_writes(process: &[&Note], found: &mut Ledger) {
    let mut ranges = Vec::new();
    for note in process.iter().copied() {
        if let Noted::Damaged { first, last } | Noted::Compared { first, last } = note.what {
            ranges.push((first..=last, matches!(note.what, Noted::Compared { .. })));
        } else if let Noted::KeptWriteDropped(token) = note.what {
            let Some((_, is_compared)) = ranges.iter().rfind(|(range, _)| range.contains(&token))
            else {
                found.count(WRITES_KEPT, Some("earlier-process"));
                continue;
            };
            let words = "dropped its record of new writes to a damaged copy before it compared it";
            require(found, WRITES_KEPT, *is_compared, note, words);
        }
    }
}
