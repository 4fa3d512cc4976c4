//! `agreement/ring-change`: the final ring is the one that the operators asked for.
//!
//! A case is a run with ring changes. Its storage nodes, with their weights and zones, must follow
//! from the changes in their order. There is no exemption.

use super::{Check, Ledger, Violation};
use crate::observed::Observed;
use crate::observed::operator::{Operator, Placement};

const RING_CHANGE: Check = Check::safety(10, "ring-change");

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    let Operator { wanted_ring, final_ring, .. } = &evidence.operator;
    if final_ring.is_empty() {
        return;
    }
    found.count(RING_CHANGE, None);
    let mut nodes = wanted_ring.keys().chain(final_ring.keys());
    if let Some(node) = nodes.find(|node| wanted_ring.get(node) != final_ring.get(node)) {
        let explanation = format!(
            "after all ring changes {node} should have {}, but the ring gives it {}.",
            describe(wanted_ring.get(node)),
            describe(final_ring.get(node)),
        );
        let (ops, story) = Default::default();
        found.report(RING_CHANGE, Violation { point: 10, key: None, ops, explanation, story });
    }
}

fn describe(placement: Option<&Placement>) -> String {
    match placement {
        Some(Placement { vnodes, zone }) => format!("{vnodes} vnodes in zone {zone}"),
        None => "no data".to_owned(),
    }
}
