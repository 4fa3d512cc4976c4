//! What a cluster may forget in a plan beyond the budget. Each takes evidence of that very loss.
//!
//! All other checks hold in a disaster too. So a write with a surviving copy is there in the end.
//!
//! Exemption `disaster`: The plan is beyond the budget for lost data. `one-ring-per-number` is
//! exempt once half of a ring's storage nodes have lost their directories. So is `ring-change`, if
//! no node has kept that ring, or another ring got its number. A read other than the final one is
//! exempt if N changes, and the key has lost all copies of the old or the new N.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::history::{Effect, Operation, Ring, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;

/// The name of the exemption.
pub(super) const DISASTER: &str = "disaster";

/// The effects by which a node gets another directory.
const REPLACED: [Effect; 2] = [Effect::RolledBack, Effect::SilentLoss];

/// True if the nodes that lost their directories in this time may have forgotten a decided ring.
pub(super) fn has_lost_voters(evidence: &Observed, span: RangeInclusive<u64>) -> bool {
    let lost = losers(evidence, &REPLACED, span);
    let are_half = |voters: &[NodeNo]| {
        !voters.is_empty()
            && 2 * voters.iter().filter(|node| lost.contains(node)).count() >= voters.len()
    };
    let plans = evidence.network.layout.iter().flat_map(|layout| &layout.nodes).enumerate();
    let first: Vec<_> = plans
        .filter(|(_, node)| !node.proxy && !node.spare)
        .map(|(at, _)| NodeNo::at_index(at))
        .collect();
    are_half(&first) || evidence.rings.seen.iter().any(|ring| are_half(&ring.owners))
}

/// True if, after such a loss, a ring has got a rival of its number, or no node has kept it.
pub(super) fn has_lost_a_ring(evidence: &Observed) -> bool {
    let taken = &evidence.rings.taken;
    taken.iter().filter(|ring| ring.number > 1).any(|ring| {
        let lost = losers(evidence, &REPLACED, ring.at_ns..=u64::MAX);
        let alike = || taken.iter().filter(|other| other.number == ring.number);
        has_lost_voters(evidence, ring.at_ns..=u64::MAX)
            && (alike().any(|other| other.digest != ring.digest)
                || alike().all(|other| lost.contains(&other.node)))
    })
}

/// True if, from the start of `write` until `to_ns`, its key lost all copies of one N. The copies
/// that another N adds or gives up may have acked it, and serve no read until they are compared.
pub(super) fn has_lost_copies(evidence: &Observed, write: &Operation, to_ns: u64) -> bool {
    if !evidence.rules.n_changes {
        return false;
    }
    let lost = losers(
        evidence,
        &[Effect::RolledBack, Effect::SilentLoss, Effect::Damaged],
        write.start_ns..=to_ns,
    );
    let is_lost = |ring: &Ring| {
        let mut replicas = ring.holders[write.key.0 as usize].iter();
        replicas.all(|nodes| nodes.iter().any(|node| lost.contains(node)))
    };
    !lost.is_empty() && evidence.rings_met(write.node, write.start_ns, to_ns).any(is_lost)
}

/// The nodes that lost data by these `effects` in this time. None within the budget.
fn losers(evidence: &Observed, effects: &[Effect], span: RangeInclusive<u64>) -> BTreeSet<NodeNo> {
    let all = evidence.disturbances.iter().filter(|_| !evidence.terms.has_budget);
    let losses = all.filter(|d| effects.contains(&d.fault.what)).filter_map(|d| {
        let Target::Machine(Machine::Node(node)) = d.fault.at else { return None };
        let removal =
            evidence.rings.removed.iter().find(|one| (one.node, one.heard_ns) == (node, d.end_ns));
        let at_ns = if d.fault.what == Effect::Damaged { d.start_ns } else { d.end_ns };
        (removal.map_or(at_ns, |one| one.from_ns) <= *span.end() && *span.start() <= at_ns)
            .then_some(node)
    });
    losses.collect()
}
