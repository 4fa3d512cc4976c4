//! Draws second faults: a node dies again while it recovers from a replaced directory.

use super::super::{At, Directory, Fault, FaultKind, Moment, Plan, Trigger};
use crate::dice::Dice;
use crate::machine::{Machine, NodeNo};

/// Adds crashes and power losses at the steps of each recovery in `plan`.
pub(super) fn interrupt(dice: Dice, plan: &mut Plan) {
    let mut rng = dice.stream("interrupted recovery", 0, 0);
    let recovering: Vec<NodeNo> = plan.faults.iter().flat_map(|f| replaced(&f.what)).collect();
    if recovering.is_empty() || !rng.chance(60) {
        return;
    }
    let first = plan.faults.iter().map(|fault| fault.id + 1).max().unwrap_or(0);
    for id in first..first + rng.within(1, 4) as u32 {
        let node = rng.pick(&recovering);
        let trigger = Trigger {
            event: rng.pick(&Moment::OF_RECOVERIES),
            machine: Machine::Node(node),
            count: rng.magnitude(1, 6),
            after_us: if rng.chance(50) { rng.magnitude(1, 4_000) } else { 0 },
        };
        let what =
            rng.pick(&[FaultKind::Crash { node }, FaultKind::PowerLoss { nodes: vec![node] }]);
        plan.faults.push(Fault { id, at: At::On(trigger), for_ms: rng.magnitude(10, 2_000), what });
    }
}

/// The nodes that `fault` starts on another directory than they had.
fn replaced(fault: &FaultKind) -> Vec<NodeNo> {
    if let FaultKind::ClusterRestore { nodes } = fault {
        let others = nodes.iter().filter(|comeback| comeback.directory != Directory::Own);
        return others.map(|comeback| comeback.node).collect();
    }
    let kinds = ["rolled_back_disk", "restored_snapshot", "wiped_disk"];
    if kinds.contains(&fault.name()) { fault.nodes() } else { Vec::new() }
}
