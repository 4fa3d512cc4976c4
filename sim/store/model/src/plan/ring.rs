//! Changes of the ring that operators ask for.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::machine::NodeNo;

use super::{At, ClusterPlan, Level, Operation, PlannedFault};

/// One change of the ring. The operator repeats it until it is made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RingChange {
    /// It is asked for a second before this time, at the earliest.
    pub at_ms: u64,
    /// The nodes that are asked. Each of them is asked by an operator of its own at the same time.
    pub asked: Vec<NodeNo>,
    /// The nodes that are to hold data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub join: Vec<NodeNo>,
    /// The nodes that are to give their data away.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leave: Vec<NodeNo>,
    /// The nodes that are gone for good, as far as the operator knows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<NodeNo>,
    /// The nodes that are given up. They died with their disks, and are too many for a majority of
    /// the voters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<NodeNo>,
    /// The new number of replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<u32>,
    /// The datacenter where there are so many; `None`: there is only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub datacenter: Option<u32>,
}

impl RingChange {
    /// The nodes that hold no data afterwards.
    pub fn leaving(&self) -> impl Iterator<Item = &NodeNo> {
        self.leave.iter().chain(&self.remove).chain(&self.lost)
    }

    /// When operators may begin it. Their clock is a second ahead of the plan.
    pub(super) const fn earliest_ms(&self) -> u64 {
        self.at_ms.saturating_sub(1_000)
    }

    /// True if nodes join, and nothing else changes.
    pub(super) fn only_joins(&self) -> bool {
        !self.join.is_empty() && self.leaving().next().is_none() && self.copies.is_none()
    }
}

impl ClusterPlan {
    /// True if the number of replicas changes.
    pub fn changes_copies(&self) -> bool {
        self.changes.iter().any(|change| change.copies.is_some())
    }

    /// The highest number of replicas that a key has in a datacenter.
    pub fn copies_max(&self) -> u32 {
        let later = self.changes.iter().filter_map(|change| change.copies);
        later.max().unwrap_or(0).max(self.settings.replicas)
    }

    /// The nodes that the last change takes out while they are dead or their disks are full, if
    /// the plan has no other fault, and those last from before the change until healing.
    pub fn lasting_faults(&self) -> Option<Vec<NodeNo>> {
        let last = self.changes.last().filter(|_| self.has_disturbances())?;
        let node_of = |fault: &PlannedFault| {
            let At::Ms(at_ms) = fault.at else { return None };
            let node = *fault.what.nodes().first()?;
            let goes = match fault.what.name() {
                "away" => last.remove.contains(&node),
                "disk_full" => last.leave.contains(&node),
                _ => false,
            };
            let lasts = at_ms <= last.at_ms && at_ms + fault.for_ms >= self.length.faults_ms;
            (goes && lasts).then_some(node)
        };
        self.disturbances().map(node_of).collect()
    }

    /// The spare nodes that no change and no fault names. They may join without a change to what
    /// the plan can lose.
    pub fn idle_spares(&self) -> Vec<NodeNo> {
        let mut idle = self.node_numbers();
        idle.retain(|node| self.nodes[node.index()].spare && !self.nodes[node.index()].proxy);
        idle.retain(|node| !self.changes.iter().any(|change| change.join.contains(node)));
        idle.retain(|node| !self.faults.iter().any(|fault| fault.what.nodes().contains(node)));
        idle
    }

    /// True if the default R and W are both `quorum`.
    pub(super) fn has_quorums(&self) -> bool {
        [self.settings.read_quorum, self.settings.write_quorum] == [Level::Quorum; 2]
    }

    /// The storage nodes after the first `count` changes.
    pub(crate) fn owners_after(&self, count: usize) -> Vec<NodeNo> {
        let mut owners = self.owners();
        for change in &self.changes[..count] {
            owners.retain(|node| !change.leaving().any(|leaving| leaving == node));
            owners.extend(&change.join);
        }
        owners
    }

    /// Says which change of the ring is impossible.
    pub(super) fn check_changes(&self) -> Result<(), String> {
        let mut owners = self.owners();
        let datacenter_of = |node: &NodeNo| self.nodes[node.index()].datacenter;
        let mut copies: BTreeMap<u32, u32> =
            owners.iter().map(|node| (datacenter_of(node), self.settings.replicas)).collect();
        for (place, change) in (1..).zip(&self.changes) {
            let RingChange { asked, join, .. } = change;
            for node in asked.iter().chain(join).chain(change.leaving()) {
                self.check_node(*node)?;
            }
            if asked.is_empty() {
                return Err(format!("change {place} of the ring is asked of no node"));
            }
            if let Some(node) = change.leaving().find(|node| !owners.contains(node)) {
                return Err(format!(
                    "in change {place} of the ring, {node} leaves and is not in it"
                ));
            }
            let is_proxy = |node: &&NodeNo| self.nodes[node.index()].proxy;
            if let Some(node) = join.iter().find(|node| owners.contains(node) || is_proxy(node)) {
                return Err(format!("in change {place} of the ring, {node} cannot join"));
            }
            owners.retain(|node| !change.leaving().any(|leaving| leaving == node));
            if owners.is_empty() && !change.lost.is_empty() {
                return Err(format!("change {place} of the ring gives up all nodes that vote"));
            }
            owners.extend(join);
            if let Some(count) = change.copies {
                let only = copies.keys().next().copied().unwrap_or(1);
                copies.insert(change.datacenter.unwrap_or(only), count);
            }
            let inside = |at: &u32| owners.iter().filter(|node| datacenter_of(node) == *at).count();
            if copies.iter().any(|(at, count)| inside(at) < *count as usize) {
                return Err(format!("change {place} leaves too few nodes for the replicas"));
            }
            if copies.values().all(|count| *count == 0) {
                return Err(format!("change {place} leaves no replicas"));
            }
        }
        // Else a read need not meet a write, and the oracles would accuse a node that is right.
        let meets =
            |op: &Operation| op.level.is_none_or(|l| l == Level::Each && self.has_quorums());
        if self.changes_copies()
            && let Some(op) = self.operations.iter().find(|op| !meets(op))
        {
            return Err(format!(
                "the number of replicas changes, so operation {} may have no \"level\", other \
                 than \"each\" where R and W are \"quorum\"",
                op.id
            ));
        }
        Ok(())
    }
}
