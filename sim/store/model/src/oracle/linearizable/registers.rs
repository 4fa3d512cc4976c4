//! The rules of registers whose breach a client sees only if several faults meet.
//!
//! There are no exemptions.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Evidence;
use crate::evidence::Noted;
use crate::evidence::registers::RegisterStep;
use crate::machine::NodeNo;
use crate::oracle::steps::require;
use crate::oracle::{Check, Invariant, Ledger};

/// A majority has accepted each value of a register that is read or acked.
const CHOSEN: Check = Check::safety(Invariant::Linearizability, "majority-holds");
/// A node on a replaced directory recovers its votes before it votes on a register.
const RECOVERS: Check = Check::safety(Invariant::Linearizability, "recover-before-vote");
/// A recovery of votes copies from a replica of each majority.
const HELPERS: Check = Check::safety(Invariant::Linearizability, "enough-helpers");
/// A node that has helped a recovery votes in no round that began before.
const ENDS_ROUNDS: Check = Check::safety(Invariant::Linearizability, "help-ends-rounds");

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let (replicas, majority) = (evidence.registers.replicas, evidence.registers.majority());
    let mut holders: BTreeMap<u64, BTreeSet<NodeNo>> = BTreeMap::new();
    let mut without_votes = BTreeSet::new();
    // Places in the order of the notes.
    let (mut begun, mut helped) = (BTreeMap::new(), BTreeMap::new());
    for (place, note) in evidence.notes.iter().enumerate() {
        if note.what == Noted::Started {
            without_votes.remove(&note.node);
        }
        let Noted::Register(step) = note.what else { continue };
        match step {
            RegisterStep::VotesLost => _ = without_votes.insert(note.node),
            RegisterStep::VotingBegins => _ = without_votes.remove(&note.node),
            RegisterStep::Helped { partition } => _ = helped.insert((note.node, partition), place),
            RegisterStep::RoundBegun { request } => _ = begun.insert(request, place),
            RegisterStep::Held { proposal } => {
                holders.entry(proposal).or_default().insert(note.node);
            }
            RegisterStep::Chosen { proposal } => {
                let holds = holders.get(&proposal).is_some_and(|nodes| nodes.len() >= majority);
                require(found, CHOSEN, holds, note, "chose a value that no majority has accepted");
            }
            RegisterStep::Recovered { helpers } => {
                let needed = replicas.div_ceil(2).min(replicas.saturating_sub(1));
                let words = "votes again, and may have copied no replica of some majority";
                require(found, HELPERS, helpers >= needed as u64, note, words);
            }
            RegisterStep::Voted { partition, request } => {
                let is_recovered = !without_votes.contains(&note.node);
                require(found, RECOVERS, is_recovered, note, "voted before it had recovered");
                if let Some(begun) = begun.get(&request) {
                    let is_later = helped.get(&(note.node, partition)) < Some(begun);
                    let words = "voted in a round that began before it helped a recovery";
                    require(found, ENDS_ROUNDS, is_later, note, words);
                }
            }
            RegisterStep::VotesStored { .. } | RegisterStep::Rival => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RegisterStep::*;
    use super::*;
    use crate::evidence::Note;

    #[test]
    fn each_rule_has_its_edge() {
        let (held, chosen) = (Held { proposal: 7 }, Chosen { proposal: 7 });
        let (begun, voted) = (RoundBegun { request: 5 }, Voted { partition: 1, request: 5 });
        for (steps, passes) in [
            (&[(1, held), (2, held), (3, chosen)][..], true),
            (&[(1, held), (1, held), (3, chosen), (2, held)], false),
            (&[(1, Recovered { helpers: 2 })], true),
            (&[(1, Recovered { helpers: 1 })], false),
            (&[(1, VotesLost), (1, VotingBegins), (1, voted)], true),
            (&[(1, VotesLost), (2, VotingBegins), (1, voted)], false),
            (&[(1, Helped { partition: 1 }), (2, begun), (1, voted)], true),
            (&[(2, begun), (1, Helped { partition: 2 }), (1, voted)], true),
            (&[(2, begun), (1, Helped { partition: 1 }), (1, voted)], false),
        ] {
            let (mut evidence, mut found) = (Evidence::default(), Ledger::default());
            let note =
                |&(node, step)| Note { at_ns: 0, node: NodeNo(node), what: Noted::Register(step) };
            evidence.notes = steps.iter().map(note).collect();
            evidence.registers.replicas = 3;
            check(&evidence, &mut found);
            assert_eq!(found.violations.is_empty(), passes, "{steps:?}");
        }
    }
}
