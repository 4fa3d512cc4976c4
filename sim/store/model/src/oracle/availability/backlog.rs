//! Checks that the status and `may-stop` go by the writes that have arrived.
//!
//! A case is a response during which a hint had waited for long. The ring must never change, so
//! that the homes of keys are known.
//!
//! Exemption `suspended`: The hint has waited for less than 8 s by the clock of its holder, or of
//! the asked node, since that machine was suspended. A pause does not stop the clock.

use crate::evidence::Evidence;
use crate::evidence::KeyInfo;
use crate::evidence::operator::{HintWait, Inspection};
use crate::machine::NodeNo;
use crate::oracle::story::seconds;
use crate::oracle::{Check, Invariant, Ledger};

/// The status does not say that all is well while a hint has waited for 8 s.
const STATUS: Check = Check::safety(Invariant::Availability, "status-backlog");
/// `may-stop` does not count a replica for which the asked node has kept a hint for 8 s.
const MAY_STOP: Check = Check::safety(Invariant::Availability, "may-stop-backlog");

/// The documented 5 s by a slow clock, and the 2 s for which a node keeps a status.
const WAITED_NS: u64 = 8_000_000_000;

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    if !evidence.rings.seen.is_empty() {
        return;
    }
    for inspection in &evidence.operator.inspections {
        let Inspection { asked, stopping, end_ns, is_yes, .. } = *inspection;
        let waits = evidence.operator.waits.iter();
        let overdue = waits.filter(|wait| forbids_yes(evidence, inspection, wait));
        let Some(wait) = overdue.max_by_key(|wait| noticed_ns(evidence, inspection, wait)) else {
            continue;
        };
        let (check, claim) = match stopping {
            None => (STATUS, "all is well".to_owned()),
            Some(node) => (MAY_STOP, format!("{node} may stop")),
        };
        let exemption = (noticed_ns(evidence, inspection, wait) < WAITED_NS).then_some("suspended");
        if found.count(check, exemption) && is_yes {
            let [at, from, to] = [end_ns, wait.from_ns, wait.to_ns].map(seconds);
            let explanation = format!(
                "at {at}, {asked} said that {claim}, although a write for {} waited on {} from \
                 {from} to {to}.",
                wait.owner, wait.holder
            );
            found.report_words(check, explanation);
        }
    }
}

fn forbids_yes(evidence: &Evidence, inspection: &Inspection, wait: &HintWait) -> bool {
    let Inspection { asked, stopping, start_ns, end_ns, .. } = *inspection;
    wait.from_ns + WAITED_NS <= start_ns
        && end_ns < wait.to_ns
        && stopping.is_none_or(|node| wait.holder == asked && is_needed(evidence, wait.owner, node))
}

/// The wait before the request, less the suspends of the two nodes.
fn noticed_ns(evidence: &Evidence, inspection: &Inspection, wait: &HintWait) -> u64 {
    let mut noticed_ns = inspection.start_ns - wait.from_ns;
    for suspend in &evidence.operator.suspends {
        if suspend.node == wait.holder || suspend.node == inspection.asked {
            let from_ns = suspend.from_ns.max(wait.from_ns);
            let to_ns = suspend.to_ns.min(inspection.start_ns);
            noticed_ns = noticed_ns.saturating_sub(to_ns.saturating_sub(from_ns));
        }
    }
    noticed_ns
}

/// True if a key of `stopping` would have too few replicas without `lagging`.
fn is_needed(evidence: &Evidence, lagging: NodeNo, stopping: NodeNo) -> bool {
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
    use crate::evidence::operator::Suspend;

    #[test]
    fn a_suspend_of_the_holder_or_the_asked_node_adds_only_its_own_time() {
        let (holder, owner, asked) = (NodeNo(1), NodeNo(2), NodeNo(3));
        // The wait is 100 ns longer than it must be.
        let (stored_ns, start_ns) = (1_000, 1_100 + WAITED_NS);
        for (node, from_ns, to_ns, is_exempt) in [
            (holder, 2_000, 2_100, false),
            (holder, 2_000, 2_101, true),
            (asked, 2_000, 2_101, true),
            (owner, 2_000, start_ns, false),
            (asked, 0, stored_ns + 100, false),
            (holder, start_ns - 100, 2 * WAITED_NS, false),
        ] {
            let (mut evidence, mut found) = (Evidence::default(), Ledger::default());
            let seen = &mut evidence.operator;
            seen.waits.push(HintWait { holder, owner, from_ns: stored_ns, to_ns: u64::MAX });
            seen.suspends.push(Suspend { node, from_ns, to_ns });
            let (stopping, end_ns) = (None, start_ns);
            seen.inspections.push(Inspection { asked, stopping, start_ns, end_ns, is_yes: true });
            check(&evidence, &mut found);
            assert_eq!(found.violations.is_empty(), is_exempt, "{node}, {from_ns} to {to_ns}");
            assert_eq!(found.cases_of("status-backlog", Some("suspended")), u64::from(is_exempt));
        }
    }

    #[test]
    fn a_hint_counts_once_it_has_waited_and_until_it_is_delivered() {
        let (holder, owner, to_ns) = (NodeNo(1), NodeNo(2), 2 * WAITED_NS);
        for (at_ns, violations) in [(WAITED_NS - 1, 0), (WAITED_NS, 1), (to_ns - 1, 1), (to_ns, 0)]
        {
            let (mut evidence, mut found) = (Evidence::default(), Ledger::default());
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
