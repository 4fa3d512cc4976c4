//! The faults that stay when all others end. The nodes without one are the *core*.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{At, ClusterPlan, PlannedFault, StoreFault};
use crate::machine::NodeNo;

/// A node outside the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Outage {
    pub node: NodeNo,
    pub how: How,
}

/// Why the core does not hear a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum How {
    Crash,
    PowerLoss,
    Pause,
    /// It reaches only the other nodes with this outage.
    Partition,
    /// It still hears the core.
    OneWay,
}

/// Says what is impossible with the `outages` of `plan`.
pub(super) fn check(outages: &[Outage], plan: &ClusterPlan) -> Result<(), String> {
    let mut outside = BTreeSet::new();
    for Outage { node, .. } in outages {
        plan.check_node(*node)?;
        if !outside.insert(node) {
            return Err(format!("`outages` names {node} twice"));
        }
    }
    let reporters = if plan.nodes.len() > 2 { 2 } else { 1 };
    if plan.nodes.len() < outside.len() + reporters {
        return Err(format!(
            "`outages` must leave {reporters} of the nodes to mark the others down"
        ));
    }
    Ok(())
}

impl ClusterPlan {
    /// The nodes without an outage.
    pub fn core(&self) -> Vec<NodeNo> {
        let mut nodes = self.node_numbers();
        nodes.retain(|node| self.outages.iter().all(|outage| outage.node != *node));
        nodes
    }

    /// The outages as faults, with ids that no other fault has.
    pub(crate) fn outage_faults(&self) -> Vec<PlannedFault> {
        let (mut kinds, mut side) = (Vec::new(), Vec::new());
        for &Outage { node, how } in &self.outages {
            match how {
                How::Crash => kinds.push(StoreFault::Crash { node }),
                How::PowerLoss => kinds.push(StoreFault::PowerLoss { nodes: vec![node] }),
                How::Pause => kinds.push(StoreFault::Pause { node }),
                How::OneWay => kinds.push(StoreFault::OneWay { from: vec![node], to: self.core() }),
                How::Partition => side.push(node),
            }
        }
        kinds.extend((!side.is_empty()).then_some(StoreFault::Partition { side }));
        let taken: BTreeSet<u32> = self.faults.iter().map(|fault| fault.id).collect();
        let ids = (0..).filter(|id| !taken.contains(id));
        let fault = |(id, what)| PlannedFault::new(id, At::Ms(self.length.faults_ms), 0, what);
        ids.zip(kinds).map(fault).collect()
    }
}
