//! `agreement/ring-change`: the final ring is the one that the operators asked for.
//!
//! A case is a run with ring changes. Its storage nodes, with their weights and zones, must follow
//! from the changes in their order, and from the spare nodes that operators added on advice. They
//! are also its voters: a node that has left may be switched off.
//!
//! `agreement/claimed-loss`: the plan of `--lost` counts each partition that loses all replicas.
//! The oracle knows those that have a key of the run.

use std::collections::BTreeSet;

use crate::evidence::Evidence;
use crate::evidence::operator::{Operator, Placement};
use crate::oracle::{Check, Invariant, Ledger};

/// The final ring has the storage nodes, weights and zones that operators asked for.
const RING_CHANGE: Check = Check::safety(Invariant::Agreement, "ring-change");
/// The plan of `--lost` counts each partition that loses all its replicas.
const CLAIMED_LOSS: Check = Check::safety(Invariant::Agreement, "claimed-loss");

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let Operator { wanted_ring, final_ring, final_voters, .. } = &evidence.operator;
    if final_ring.is_empty() {
        return;
    }
    found.count(RING_CHANGE, None);
    let mut nodes = wanted_ring.keys().chain(final_ring.keys());
    let explanation = match nodes.find(|node| wanted_ring.get(node) != final_ring.get(node)) {
        Some(node) => format!(
            "after all ring changes {node} should have {}, but the ring gives it {}.",
            describe(wanted_ring.get(node)),
            describe(final_ring.get(node)),
        ),
        None if !final_ring.keys().eq(final_voters) => {
            let voters: Vec<String> = final_voters.iter().map(ToString::to_string).collect();
            format!(
                "the voters of the final ring are not its storage nodes: {}.",
                voters.join(", ")
            )
        }
        None => return,
    };
    found.report_words(RING_CHANGE, explanation);
}

pub(crate) fn check_loss(evidence: &Evidence, found: &mut Ledger) {
    let Operator { lost, loss_claimed, .. } = &evidence.operator;
    let first = evidence
        .rings
        .seen
        .first()
        .filter(|ring| ring.is_closed && ring.owners.iter().any(|n| lost.contains(n)));
    let (Some(claimed), Some(first)) = (*loss_claimed, first) else { return };
    found.count(CLAIMED_LOSS, None);
    // Keys with different homes are in different partitions.
    let gone: BTreeSet<_> = first
        .holders
        .iter()
        .filter(|homes| homes.iter().flatten().all(|node| lost.contains(node)))
        .collect();
    if claimed < gone.len() as u64 {
        let explanation = format!(
            "the plan of --lost said that {claimed} partitions are lost, but at least {} had all \
             their replicas on those nodes.",
            gone.len()
        );
        found.report_words(CLAIMED_LOSS, explanation);
    }
}

fn describe(placement: Option<&Placement>) -> String {
    match placement {
        Some(Placement { vnodes, zone }) => format!("{vnodes} vnodes in zone {zone}"),
        None => "no data".to_owned(),
    }
}
