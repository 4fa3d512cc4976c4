//! Draws changes of the ring that must complete while a node stays dead or its disk stays full.

use super::super::{At, Fault, FaultKind, NodePlan, Plan, RingChange};
use super::FAULTS_MS;
use crate::dice::Dice;
use crate::machine::NodeNo;

const SPARE: NodePlan =
    NodePlan { zone: 1, datacenter: 1, drift_ppm: 0, proxy: false, spare: true };

/// Replaces the faults of some plans by one that lasts.
pub(super) fn draw(dice: Dice, plan: &mut Plan) {
    let mut die = dice.stream("dead end", 0, 0);
    let Some(first) = plan.changes.first().cloned() else { return };
    if plan.datacenters() > 1 || plan.changes_copies() || !first.lost.is_empty() {
        return;
    }
    let (at_ms, what) = if !first.remove.is_empty() && die.chance(30) {
        (first.at_ms, FaultKind::Away { node: open_joins(dice, plan, first) })
    } else if let Some(&node) = first.leave.first().filter(|_| die.chance(20)) {
        let at_ms = die.within(2_000, 12_000);
        plan.changes = vec![RingChange { at_ms, ..first }];
        // The log notices a full disk when it needs another segment.
        plan.settings.segment_bytes = die.pick(&[4 << 10, plan.settings.segment_bytes]);
        (die.within(500, at_ms), FaultKind::DiskFull { node, room_bytes: 0 })
    } else {
        return;
    };
    plan.faults = vec![Fault { id: 0, at: At::Ms(at_ms), for_ms: FAULTS_MS - at_ms, what }];
}

/// Lets up to three nodes join just before `removal`. Returns the node that dies: one of them, or
/// the one that the removal names.
fn open_joins(dice: Dice, plan: &mut Plan, mut removal: RingChange) -> NodeNo {
    let mut die = dice.stream("dead end", 1, 0);
    let at_ms = removal.at_ms.saturating_sub(die.within(200, 1_500));
    plan.changes.clear();
    for later_ms in 0..die.within(1, 3) {
        plan.nodes.push(SPARE);
        let (join, asked) = (vec![NodeNo(plan.nodes.len() as u32)], removal.asked.clone());
        plan.changes.push(RingChange {
            at_ms: at_ms + later_ms,
            asked,
            join,
            ..RingChange::default()
        });
    }
    if die.chance(60) {
        removal.remove.clone_from(&plan.changes[0].join);
    } else if plan.changes.len() == 3 && removal.join.is_empty() {
        // Each other node may hold a replica of some partition already. The refusal then advises
        // to start a new node and add `--join`.
        plan.nodes.push(SPARE);
        removal.join.push(NodeNo(plan.nodes.len() as u32));
    }
    let node = removal.remove[0];
    plan.changes.push(removal);
    node
}

/// Adds a node for one with a full disk that leaves while an earlier change is open. In a small
/// cluster, each other node may hold a replica of some partition already. The refusal then advises
/// to start a new node and add `--join`.
pub(super) fn add_successor(plan: &mut Plan) {
    let is_small = plan.owners().len() as u32 <= 2 * plan.settings.replicas;
    let is_stuck = is_small && plan.lasting_faults().is_some();
    if let [_, .., last] = &mut plan.changes[..]
        && is_stuck
        && !last.leave.is_empty()
        && last.join.is_empty()
    {
        plan.nodes.push(SPARE);
        last.join.push(NodeNo(plan.nodes.len() as u32));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_of_at_most_twice_the_replicas_gets_a_successor() {
        for (owners, expected) in [(4, vec![NodeNo(5)]), (5, Vec::new())] {
            let mut plan = crate::plan::draw(0);
            plan.nodes = vec![NodePlan { spare: false, ..SPARE }; owners];
            plan.settings.replicas = 2;
            let leave = RingChange { leave: vec![NodeNo(1)], ..RingChange::default() };
            plan.changes = vec![RingChange::default(), leave];
            let what = FaultKind::DiskFull { node: NodeNo(1), room_bytes: 0 };
            plan.faults = vec![Fault { id: 0, at: At::Ms(0), for_ms: FAULTS_MS, what }];
            add_successor(&mut plan);
            assert_eq!(plan.changes[1].join, expected);
        }
    }
}
