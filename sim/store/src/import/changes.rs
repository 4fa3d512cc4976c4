//! Changes of the ring, from the partitions that each node held over time.

use super::Window;
use super::bundle::Bundle;
use super::cluster::Cluster;
use crate::machine::NodeNo;
use crate::plan::RingChange;

/// Nodes whose data moves within this time belong to one change.
const TOGETHER_MS: u64 = 15_000;

/// Returns the changes, in their order.
pub(super) fn changes(bundle: &Bundle, cluster: &Cluster, window: Window) -> Vec<RingChange> {
    let mut steps = Vec::new();
    for (name, recorded) in &bundle.nodes {
        let Some(node) = cluster.number(name) else { continue };
        let seen: Vec<_> = recorded.gauges.iter().filter(|at| window.has(at.time)).collect();
        for pair in seen.windows(2) {
            let (before, after) = (pair[0], pair[1]);
            let mut step = RingChange { at_ms: window.ms(before.time), ..RingChange::default() };
            match (before.partitions, after.partitions) {
                (0, 1..) => step.join.push(node),
                (1.., 0) => step.leave.push(node),
                _ => {}
            }
            if before.copies != after.copies {
                step.copies = Some(after.copies);
            }
            if step.copies.is_some() || !step.join.is_empty() || !step.leave.is_empty() {
                steps.push(step);
            }
        }
    }
    steps.sort_by_key(|step| step.at_ms);
    let mut changes: Vec<RingChange> = Vec::new();
    for step in steps {
        match changes.last_mut().filter(|last| step.at_ms - last.at_ms < TOGETHER_MS) {
            Some(last) => {
                last.join.extend(step.join);
                last.leave.extend(step.leave);
                last.copies = last.copies.or(step.copies);
            }
            None => changes.push(step),
        }
    }
    for change in &mut changes {
        let stays =
            |node: &NodeNo| !cluster.nodes[node.index()].spare && !change.leave.contains(node);
        change.asked = NodeNo::first(cluster.nodes.len()).find(stays).into_iter().collect();
    }
    changes
}
