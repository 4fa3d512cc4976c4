//! Draws the nodes that stay outside the core.

use starling_harness::plan::draw::shuffled;

use super::super::outage::{How, Outage};
use super::super::{At, ClusterPlan, Founding, PlannedFault, StoreFault};
use crate::dice::Die;
use crate::machine::NodeNo;

/// Draws the outages of `plan`. The first is of a storage node, which then misses writes. Faults
/// that last until the end come first too, and often the last one comes again.
pub(super) fn outages(plan: &mut ClusterPlan, die: &mut Die) {
    let nodes = plan.node_numbers();
    let most = if die.chance(80) { (nodes.len() - 1) / 2 } else { nodes.len() - 2 }.max(1);
    let count = die.within(1, most as u64) as usize;
    let kinds = [How::Crash, How::PowerLoss, How::Pause, How::Partition, How::OneWay];
    let kinds = if die.chance(20) { &[How::Partition][..] } else { &kinds };
    let staying = plan.faults.iter().flat_map(|fault| staying(plan, fault));
    let last = plan.faults.last().filter(|_| die.chance(50));
    let others = last.into_iter().flat_map(|fault| fault.what.nodes()).chain(shuffled(die, &nodes));
    let others = others.map(|node| Outage { node, how: die.pick(kinds) });
    let (mut outages, mut owners) = (Vec::<Outage>::new(), plan.owners_after(plan.changes.len()));
    let all: Vec<Outage> = staying.chain(others).collect();
    let is_in = |made, outage: &&Outage| plan.owners_after(made).contains(&outage.node);
    let stays = |outage: &&Outage| (0..=plan.changes.len()).all(|made| is_in(made, outage));
    let first = all.iter().find(stays).or(all.iter().find(|one| is_in(plan.changes.len(), one)));
    for &outage in first.into_iter().chain(&all) {
        // Without a storage node, the core could serve nothing.
        if outages.len() < count
            && owners != [outage.node]
            && outages.iter().all(|other| other.node != outage.node)
        {
            owners.retain(|owner| *owner != outage.node);
            outages.push(outage);
        }
    }
    plan.outages = outages;
}

/// Two sides mark each other down. When their links are back, the only seed node is out.
pub(super) fn split_without_seeds(plan: &mut ClusterPlan, die: &mut Die) {
    let seed = plan.outages.first().map(|outage| outage.node);
    let (Some(seed), core) = (seed, plan.core()) else { return };
    // A spare has all storage nodes as its seeds, and it takes two nodes to mark one down.
    if plan.nodes.iter().any(|node| node.spare) || core.len() < 3 {
        return;
    }
    let count = 1 + die.index(core.len() - 2);
    let side = [vec![seed], die.sample(&core, count)].concat();
    let for_ms = die.within(8, 16) * plan.interval_ms();
    plan.add_fault(At::Ms(plan.length.faults_ms - for_ms), for_ms, StoreFault::Partition { side });
    let power_losses = plan.founding.take().map(|old| old.power_losses).unwrap_or_default();
    plan.founding = Some(Founding { seeds: vec![seed], power_losses });
}

/// The outages as which `fault` can go on.
fn staying(plan: &ClusterPlan, fault: &PlannedFault) -> Vec<Outage> {
    let lasts = matches!(fault.at, At::Ms(at_ms) if at_ms + fault.for_ms >= plan.length.faults_ms);
    let how = match fault.what.name() {
        "crash" | "away" | "crash_minority" if lasts => How::Crash,
        "power_loss" if lasts => How::PowerLoss,
        "pause" | "long_pause" | "pause_many" if lasts => How::Pause,
        "partition" | "isolate" if lasts => How::Partition,
        _ => return Vec::new(),
    };
    fault.what.nodes().into_iter().map(|node: NodeNo| Outage { node, how }).collect()
}
