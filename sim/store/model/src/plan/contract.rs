//! What the store must do in a plan, and the budget for lost data on which that depends.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{ClusterPlan, Directory, Founding, NodeNo, StoreFault, TableDamage};

/// The kinds that give a node another directory.
pub(super) const REPLACING: [&str; 5] =
    ["wiped_disk", "rolled_back_disk", "restored_snapshot", "damaged_file", "copied_folder"];

/// What is checked in a run, beside safety and the recovery after all faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Contract {
    /// Nothing: it has any faults, within the budget.
    Safety,
    /// The [deadlines](super::deadlines) of its [incidents](super::incidents).
    Availability,
    /// Less, from the fault that exceeds the budget until an operator has recovered the cluster.
    Disaster,
}

impl ClusterPlan {
    /// Names the contract of a drawn plan, once it has all faults. A node on a replaced directory
    /// finds the others only through a seed node, so then the core gets one.
    pub(super) fn settle_contract(&mut self) {
        self.contract = self.contract();
        let (core, owners, needs_seed) = (self.core(), self.owners(), !self.losses().0.is_empty());
        if let Some(Founding { seeds, .. }) = &mut self.founding
            && needs_seed
            && !seeds.iter().any(|seed| core.contains(seed))
        {
            seeds.extend(core.iter().find(|node| owners.contains(node)));
        }
    }

    /// The time after which no fault destroys data.
    pub fn last_loss_ms(&self) -> u64 {
        let mut last_ms = 0;
        for fault in &self.faults {
            let name = fault.what.name();
            if REPLACING.contains(&name) || matches!(name, "cluster_restore" | "damaged_table") {
                last_ms = last_ms.max(match fault.at {
                    super::At::Ms(at_ms) if fault.aim.is_none() => {
                        at_ms.saturating_add(fault.for_ms)
                    }
                    super::At::Ms(_) | super::At::On(_) => u64::MAX,
                });
            }
        }
        last_ms.min(self.length.faults_ms)
    }

    /// True if nodes may lose each other's addresses, and no node of the core can tell them.
    pub fn core_lacks_a_seed(&self) -> bool {
        self.lacks_a_seed(&self.core())
    }

    /// The same for any `core`.
    pub(super) fn lacks_a_seed(&self, core: &[NodeNo]) -> bool {
        let has_seed = |node: &NodeNo| self.seeds_of(*node).iter().any(|seed| core.contains(seed));
        let keeps_addresses = self.movers().is_empty() && self.losses().0.is_empty();
        !keeps_addresses && !core.iter().all(has_seed)
    }

    /// The nodes whose addresses are in the configuration of `node`.
    pub fn seeds_of(&self, node: NodeNo) -> Vec<NodeNo> {
        let is_spare = |node: &NodeNo| self.nodes[node.index()].spare;
        match &self.founding {
            _ if is_spare(&node) => self.owners(),
            Some(founding) => founding.seeds.clone(),
            None => self.node_numbers().into_iter().filter(|other| !is_spare(other)).collect(),
        }
    }

    /// The contract by which it is judged; `None`: it names none, and is within the budget.
    pub fn contract(&self) -> Option<Contract> {
        if self.is_within_budget() { self.contract } else { Some(Contract::Disaster) }
    }

    /// True if, in each ring of the plan, each partition has a replica that never loses data, and
    /// most storage nodes never lose their directories.
    pub fn is_within_budget(&self) -> bool {
        let (replaced, harmed) = self.losses();
        let datacenter = |node: &NodeNo| self.nodes[node.index()].datacenter;
        (0..=self.changes.len()).all(|made| {
            let keeps_a_copy = |(at, n): (&u32, &u32)| {
                harmed.iter().filter(|node| datacenter(node) == *at).count() < *n as usize
            };
            let voters = self.owners_after(made);
            let forgetful = voters.iter().filter(|node| replaced.contains(node)).count();
            self.copies_after(made).iter().any(keeps_a_copy) && 2 * forgetful < voters.len()
        })
    }

    /// The replication factor of each datacenter after the first `count` changes.
    pub fn copies_after(&self, count: usize) -> BTreeMap<u32, u32> {
        let datacenter = |node: &NodeNo| self.nodes[node.index()].datacenter;
        let mut copies: BTreeMap<u32, u32> =
            self.owners().iter().map(|node| (datacenter(node), self.settings.replicas)).collect();
        let first = copies.keys().next().copied().unwrap_or(1);
        for change in &self.changes[..count] {
            copies.extend(change.copies.map(|n| (change.datacenter.unwrap_or(first), n)));
        }
        copies
    }

    /// True if the ring may have to go on without a majority of its voters' promises.
    pub fn may_lose_voters(&self) -> bool {
        // An operator goes on without the nodes of an outage, if another one waits to be admitted.
        let may_go_on_without = !self.outages.is_empty() && !self.losses().0.is_empty();
        !self.is_within_budget()
            || may_go_on_without
            || self.changes.iter().any(|change| !change.lost.is_empty())
    }

    /// The nodes that may lose their directories, and those that may lose any data.
    pub(super) fn losses(&self) -> (BTreeSet<NodeNo>, BTreeSet<NodeNo>) {
        let mut replaced: BTreeSet<_> =
            self.changes.iter().flat_map(|change| change.lost.clone()).collect();
        let mut harmed: BTreeSet<_> =
            self.changes.iter().flat_map(|change| change.remove.clone()).collect();
        for what in self.faults.iter().map(|fault| &fault.what) {
            if let StoreFault::ClusterRestore { nodes } = what {
                for one in nodes {
                    replaced.extend((one.directory != Directory::Own).then_some(one.node));
                    harmed.extend((one.damage == Some(TableDamage::Blocks)).then_some(one.node));
                }
            } else if let StoreFault::DamagedTable { node, .. } = what {
                harmed.insert(*node);
            } else if REPLACING.contains(&what.name()) {
                replaced.extend(what.nodes());
            }
        }
        harmed.extend(&replaced);
        let joins = |node: &NodeNo| self.changes.iter().any(|change| change.join.contains(node));
        harmed.retain(|node| self.owners().contains(node) || joins(node));
        (replaced, harmed)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{At, Damage, PlannedFault, RingChange};
    use super::*;

    #[test]
    fn a_plan_beyond_the_budget_is_a_disaster_whatever_it_says() {
        let wiped = |node| StoreFault::WipedDisk { node: NodeNo(node) };
        let damaged = |node| StoreFault::DamagedTable { node: NodeNo(node), how: Damage::Rot };
        for (kinds, copies, expected) in [
            (vec![wiped(1), wiped(1), damaged(2)], None, Contract::Safety),
            (vec![wiped(1), wiped(2)], None, Contract::Disaster),
            (vec![wiped(1), damaged(2), damaged(3)], None, Contract::Disaster),
            (vec![damaged(1)], Some(2), Contract::Safety),
            (vec![damaged(1)], Some(1), Contract::Disaster),
        ] {
            let mut plan = ClusterPlan::from_json(include_str!("canonical.json")).unwrap();
            let fault = |what: &StoreFault| PlannedFault::new(0, At::Ms(0), 1, what.clone());
            plan.faults = kinds.iter().map(fault).collect();
            plan.changes = vec![RingChange { copies, ..RingChange::default() }];
            plan.contract = Some(Contract::Safety);
            assert_eq!(plan.contract(), Some(expected), "{kinds:?} {copies:?}");
        }
    }
}
