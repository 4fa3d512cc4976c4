//! Draws the nodes that stay outside the core.

use super::super::outage::{How, Outage};
use super::super::{At, Fault, Plan, Scenario};
use crate::dice::Die;
use crate::machine::NodeNo;

/// Draws the outages of `plan`. Faults that last until its end are the first to stay.
pub(super) fn outages(plan: &mut Scenario, die: &mut Die) {
    let nodes = plan.node_numbers();
    if nodes.len() < 3 {
        return;
    }
    let most = if die.chance(80) { (nodes.len() - 1) / 2 } else { nodes.len() - 2 };
    let count = die.within(1, most as u64) as usize;
    let kinds = [How::Crash, How::PowerLoss, How::Pause, How::Partition, How::OneWay];
    let kinds = if die.chance(20) { &[How::Partition][..] } else { &kinds };
    let staying = plan.faults.iter().flat_map(|fault| staying(plan, fault));
    let others = die.sample(&nodes, count).into_iter().chain(nodes.iter().copied());
    let others = others.map(|node| Outage { node, how: die.pick(kinds) });
    let (mut outages, mut owners) = (Vec::<Outage>::new(), plan.owners_after(plan.changes.len()));
    for outage in staying.chain(others) {
        // Without a storage node, the core could serve nothing.
        if outages.len() < count
            && owners != [outage.node]
            && outages.iter().all(|other| other.node != outage.node)
        {
            owners.retain(|owner| *owner != outage.node);
            outages.push(outage);
        }
    }
    plan.extras.outages = outages;
}

/// The outages as which `fault` can go on.
fn staying(plan: &Plan, fault: &Fault) -> Vec<Outage> {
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
