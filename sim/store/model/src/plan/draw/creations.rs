//! Draws buckets that operators create while the faults go on, and writes that race them.

use super::super::extras::{Conflicts, Creation};
use super::super::{At, ClusterPlan};
use crate::dice::Die;

/// No creation begins later than this before the faults end.
const MARGIN_MS: u64 = 2_000;

/// Draws the creations of `plan`, in the order of their times.
pub(super) fn creations(plan: &mut ClusterPlan, die: &mut Die) {
    // The check of a stop knows nothing of these requests.
    if !plan.stops.is_empty() {
        return;
    }
    let (nodes, last_ms) = (plan.node_numbers(), plan.length.faults_ms.saturating_sub(MARGIN_MS));
    let faults = plan.faults.iter().filter_map(|fault| match fault.at {
        At::Ms(at_ms) => Some((at_ms, fault.what.nodes().first().copied())),
        At::On(_) => None,
    });
    let changes = plan.changes.iter().map(|change| (change.at_ms, None));
    let moments: Vec<_> = faults.chain(changes).filter(|(at_ms, _)| *at_ms < last_ms).collect();
    // A creation takes some round trips and syncs.
    let takes_ms = if plan.links.across_datacenters.is_some() { 2_000 } else { 100 };
    let mut creations = Vec::new();
    for bucket in 1..=die.within(1, 4) as u32 {
        let (mut at_ms, mut node) = (die.within(0, last_ms), die.pick(&nodes));
        if !moments.is_empty() && die.chance(50) {
            // A fault or a ring change begins in the middle, and may hit the creator.
            let (moment_ms, hit) = die.pick(&moments);
            at_ms = moment_ms.saturating_sub(die.magnitude(1, takes_ms));
            node = hit.filter(|_| die.chance(60)).unwrap_or(node);
        }
        let conflicts = die.weighted(&[(3, Conflicts::Linearizable), (1, Conflicts::Lww)]);
        let write_ms = match die.chance(15) {
            true => at_ms.saturating_sub(die.magnitude(1, 3_000)),
            false => at_ms + die.magnitude(1, 2 * takes_ms),
        };
        let count = die.within(1, 3) as usize;
        let writers = die.sample(&nodes, count.min(nodes.len()));
        creations.push(Creation { at_ms, bucket, node, conflicts, write_ms, writers });
        if die.chance(25) {
            let conflicts =
                die.pick(&[Conflicts::Siblings, Conflicts::Lww, Conflicts::Linearizable]);
            let (at_ms, node) = (at_ms + die.magnitude(1, takes_ms) - 1, die.pick(&nodes));
            creations.push(Creation {
                at_ms,
                bucket,
                node,
                conflicts,
                write_ms,
                writers: Vec::new(),
            });
        }
    }
    creations.sort_by_key(|creation| creation.at_ms);
    plan.creations = creations;
}
