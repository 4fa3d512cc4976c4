//! Checks that an old directory offers its data to the present replicas before it removes it.
//!
//! That data may be the last copy. The duty lasts through restarts, and ends only if a fault
//! replaces the directory again.

use std::collections::BTreeMap;

use crate::evidence::Effect;
use crate::evidence::Evidence;
use crate::evidence::{Note, Noted};
use crate::oracle::steps::require;
use crate::oracle::{Check, Invariant, Ledger};

/// An old directory offers a partition to its present replicas before it removes it.
const HANDED_OFF: Check = Check::safety(Invariant::LostWrite, "hand-off-before-delete");

/// Checks the `notes` of one node, from all its processes.
pub(crate) fn check(evidence: &Evidence, notes: &[&Note], found: &mut Ledger) {
    // When each partition was found outdated, and whether it was handed off since.
    let mut outdated: BTreeMap<u64, (u64, bool)> = BTreeMap::new();
    for note in notes.iter().copied() {
        if let Noted::Outdated(partition) = note.what {
            outdated.insert(partition, (note.at_ns, false));
        } else if let Noted::HandedOff(partition) = note.what {
            outdated.entry(partition).and_modify(|(_, is_handed_off)| *is_handed_off = true);
        } else if let Noted::Removed(partition) = note.what
            && let Some((since_ns, is_handed_off)) = outdated.remove(&partition)
        {
            let replacements = [Effect::RolledBack.on(note.node), Effect::SilentLoss.on(note.node)];
            let is_other_directory = evidence.disturbances.iter().any(|disturbance| {
                replacements.contains(&disturbance.fault)
                    && (since_ns..note.at_ns).contains(&disturbance.end_ns)
            });
            if !is_other_directory {
                let words = format!(
                    "removed partition {partition} of an old directory, and has not offered its \
                     data to the present replicas"
                );
                require(found, HANDED_OFF, is_handed_off, note, &words);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::Disturbance;
    use crate::machine::NodeNo;
    use Noted::{HandedOff, Outdated, Removed, Started};

    #[test]
    fn duty_lasts_through_restarts_until_the_directory_is_replaced() {
        for (steps, replaced_ns, violations) in [
            (&[Outdated(1), HandedOff(1), Started, Removed(1)][..], 0, 0),
            (&[Outdated(1), HandedOff(2), Started, Removed(1)], 0, 1),
            (&[Outdated(1), Started, Removed(1)], 2, 0),
            (&[Outdated(1), Started, Removed(1)], 3, 1),
            (&[Removed(1)], 0, 0),
        ] {
            let node = NodeNo(1);
            let note = |(at_ns, what): (u64, &Noted)| Note { at_ns, node, what: *what };
            let notes: Vec<Note> = (1..).zip(steps).map(note).collect();
            let mut evidence = Evidence::default();
            let fault = Effect::RolledBack.on(node);
            evidence.disturbances.push(Disturbance { fault, start_ns: 0, end_ns: replaced_ns });
            let mut found = Ledger::default();
            check(&evidence, &notes.iter().collect::<Vec<_>>(), &mut found);
            assert_eq!(found.violations.len(), violations, "{steps:?} {replaced_ns}");
        }
    }
}
