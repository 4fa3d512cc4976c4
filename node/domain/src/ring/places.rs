//! Gives the replicas of each datacenter to its nodes.
//!
//! The [rules of the ring](super) choose the home replicas of each partition, for one datacenter
//! after the other. Here each of them gets its slot in the new table. A node that keeps a partition
//! keeps its replica, so that little data moves.

use std::collections::{BTreeSet, VecDeque};

use super::record::{DatacenterId, Table};
use super::{Member, NodeIndex, PartitionId, RingRecord, assign, shares};

pub(super) fn owners(members: &[Member]) -> Vec<NodeIndex> {
    let nodes = (0..members.len() as u16).map(NodeIndex);
    nodes.filter(|node| members[usize::from(node.0)].vnodes > 0).collect()
}

/// The replicas of one datacenter, and the nodes that may hold them.
pub(super) struct Group<'a> {
    pub(super) datacenter: DatacenterId,
    pub(super) slots: Vec<usize>,
    pub(super) owners: Vec<NodeIndex>,
    pub(super) members: Vec<&'a Member>,
}

impl<'a> Group<'a> {
    pub(super) fn new(
        record: &RingRecord,
        datacenter: DatacenterId,
        members: &'a [Member],
    ) -> Self {
        let name = &record.datacenters[usize::from(datacenter.0)];
        let mut owners = owners(members);
        owners.retain(|owner| members[usize::from(owner.0)].datacenter == *name);
        let slots = record.slots_in(datacenter).collect();
        let members = owners.iter().map(|owner| &members[usize::from(owner.0)]).collect();
        Self { datacenter, slots, owners, members }
    }

    pub(super) fn zones(&self) -> usize {
        self.members.iter().map(|member| &member.zone).collect::<BTreeSet<_>>().len()
    }

    /// The home replicas of each partition here, the nearest first.
    pub(super) fn homes(&self, partitions: u32) -> Vec<Vec<NodeIndex>> {
        self.homes_of(self.slots.len(), partitions)
    }

    /// The same for `n` replicas.
    pub(super) fn homes_of(&self, n: usize, partitions: u32) -> Vec<Vec<NodeIndex>> {
        let shares = shares::fair(&self.members, partitions, n);
        let homes = assign::home_replicas(&self.members, &shares, partitions, n);
        let nodes = |homes: Vec<u16>| homes.into_iter().map(|at| self.owners[usize::from(at)]);
        homes.into_iter().map(|homes| nodes(homes).collect()).collect()
    }
}

/// All datacenters that have replicas.
pub(super) fn groups<'a>(record: &RingRecord, members: &'a [Member]) -> Vec<Group<'a>> {
    let groups = record.datacenter_ids().map(|at| Group::new(record, at, members));
    groups.filter(|group| !group.slots.is_empty()).collect()
}

/// Removes replicas from a record and its tables.
pub(super) fn drop_slots(record: &mut RingRecord, gone: &[usize]) {
    let width = record.replicas.len();
    let stays = |at: &usize| !gone.contains(&(at % width));
    for table in &mut record.tables {
        let kept = table.iter().enumerate().filter(|(at, _)| stays(at)).map(|(_, node)| *node);
        *table = kept.collect();
    }
    let kept = record.replicas.iter().enumerate().filter(|(at, _)| stays(at));
    record.replicas = kept.map(|(_, replica)| *replica).collect();
}

/// The table of `record` in which other nodes have the replicas of those that are gone. `None`: too
/// few are left.
pub(super) fn replace_gone(record: &RingRecord, members: &[Member]) -> Option<Table> {
    let mut table = record.tables[0].clone();
    for group in groups(record, members) {
        let rows = table.chunks_mut(record.replicas.len());
        for (row, wanted) in rows.zip(group.homes(record.partitions)) {
            for slot in &group.slots {
                if !group.owners.contains(&row[*slot]) {
                    let mut others = wanted.iter().chain(&group.owners);
                    row[*slot] = *others.find(|node| !row.contains(node))?;
                }
            }
        }
    }
    Some(table)
}

/// Gives each home replica its place in the new table. `None`: replicas that still move leave no
/// place for a node that has to take one.
pub(super) fn place(record: &RingRecord, members: &[Member]) -> Option<Table> {
    let width = record.replicas.len();
    let mut table = vec![NodeIndex(0); record.partitions as usize * width];
    for group in groups(record, members) {
        let owners = &group.owners;
        let rows = table.chunks_mut(width).zip(group.homes(record.partitions));
        for (partition, (row, wanted)) in (0..).map(PartitionId).zip(rows) {
            let candidates = |slot: &usize| record.candidates(partition, *slot).collect();
            let candidates: Vec<Vec<NodeIndex>> = group.slots.iter().map(candidates).collect();
            let may_hold = |node: &NodeIndex| candidates.iter().flatten().any(|held| held == node);
            let keep = |candidates: &Vec<NodeIndex>| {
                candidates.iter().copied().find(|node| wanted.contains(node))
            };
            let kept: Vec<Option<NodeIndex>> = candidates.iter().map(keep).collect();
            // New nodes take the other places. Two nodes may hold one replica, and only one of them
            // can keep it. The place that this leaves goes to a node that may hold that replica, or
            // to one that holds none.
            let new = wanted.iter().chain(owners.iter().filter(|node| !wanted.contains(node)));
            let mut free: VecDeque<_> = new.filter(|node| !may_hold(node)).copied().collect();
            let old = |held: &[NodeIndex]| held.iter().find(|node| owners.contains(node)).copied();
            // A replica that can stay leaves the last free nodes to those that cannot.
            let mut homeless = candidates.iter().filter(|held| old(held).is_none()).count();
            for ((slot, held), kept) in group.slots.iter().zip(&candidates).zip(kept) {
                let old = old(held);
                homeless -= usize::from(old.is_none());
                let next = || (free.len() > homeless).then(|| free.pop_front()).flatten();
                row[*slot] = kept.or_else(next).or(old)?;
            }
        }
    }
    Some(table)
}
