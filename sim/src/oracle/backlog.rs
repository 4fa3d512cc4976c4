//! Checks that the status and `may-stop` go by the writes that have arrived.
//!
//! A case is a response during which a hint had waited for long. The ring must never change, so
//! that the homes of keys are known.

use super::story::seconds;
use super::{Check, Ledger, Violation};
use crate::history::{Effect, KeyInfo};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::operator::{HintWait, Inspection};

/// The status does not say that all is well while a hint has waited for 8 s.
const STATUS: Check = Check::safety(7, "status-backlog");
/// `may-stop` does not count a replica for which the asked node has kept a hint for 8 s.
const MAY_STOP: Check = Check::safety(7, "may-stop-backlog");

/// The documented 5 s by a slow clock, and the 2 s for which a node keeps a status.
const WAITED_NS: u64 = 8_000_000_000;

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    if !evidence.rings.seen.is_empty() {
        return;
    }
    for inspection in &evidence.operator.inspections {
        let Inspection { asked, stopping, end_ns, is_yes, .. } = *inspection;
        let mut waits = evidence.operator.waits.iter();
        let Some(wait) = waits.find(|wait| forbids_yes(evidence, inspection, wait)) else {
            continue;
        };
        let (check, claim) = match stopping {
            None => (STATUS, "all is well".to_owned()),
            Some(node) => (MAY_STOP, format!("{node} may stop")),
        };
        found.count(check, None);
        if is_yes {
            let [at, from, to] = [end_ns, wait.from_ns, wait.to_ns].map(seconds);
            let explanation = format!(
                "at {at}, {asked} said that {claim}, although a write for {} waited on {} from \
                 {from} to {to}.",
                wait.owner, wait.holder
            );
            let (ops, story) = Default::default();
            found.report(check, Violation { point: 7, key: None, ops, explanation, story });
        }
    }
}

fn forbids_yes(evidence: &Observed, inspection: &Inspection, wait: &HintWait) -> bool {
    let Inspection { asked, stopping, start_ns, end_ns, .. } = *inspection;
    // The clock of a suspended machine stands still, so it does not see the wait.
    let was_paused = |node: NodeNo| {
        let mut all = evidence.disturbances.iter();
        all.any(|d| d.fault == Effect::Paused.on(node) && d.overlaps(start_ns - WAITED_NS, end_ns))
    };
    wait.from_ns + WAITED_NS <= start_ns
        && end_ns < wait.to_ns
        && !was_paused(wait.holder)
        && !was_paused(asked)
        && stopping.is_none_or(|node| wait.holder == asked && is_needed(evidence, wait.owner, node))
}

/// True if a key of `stopping` would have too few replicas without `lagging`.
fn is_needed(evidence: &Observed, lagging: NodeNo, stopping: NodeNo) -> bool {
    let is_short = |key: &KeyInfo| {
        let near: Vec<NodeNo> =
            key.homes.iter().copied().filter(|home| evidence.are_near(*home, stopping)).collect();
        near.contains(&stopping)
            && near.contains(&lagging)
            && near.len() < usize::from(evidence.operator.default_need) + 2
    };
    lagging != stopping && evidence.history.keys.iter().any(is_short)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_counts_once_it_has_waited_and_until_it_is_delivered() {
        let (holder, owner, to_ns) = (NodeNo(1), NodeNo(2), 2 * WAITED_NS);
        for (at_ns, violations) in [(WAITED_NS - 1, 0), (WAITED_NS, 1), (to_ns - 1, 1), (to_ns, 0)]
        {
            let (mut evidence, mut found) = (Observed::default(), Ledger::default());
            evidence.operator.waits.push(HintWait { holder, owner, from_ns: 0, to_ns });
            for is_yes in [true, false] {
                let (asked, start_ns, end_ns) = (holder, at_ns, at_ns);
                let inspection = Inspection { asked, stopping: None, start_ns, end_ns, is_yes };
                evidence.operator.inspections.push(inspection);
            }
            check(&evidence, &mut found);
            assert_eq!(found.violations.len(), violations, "at {at_ns} ns");
        }
    }
}
