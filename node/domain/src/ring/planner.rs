//! Plans the next ring: who holds which partition after nodes have joined, left or changed.
//!
//! A plan is a pure function of the present record and the changes. So an operator can look at it
//! first, and every node would plan the same.
//!
//! ```text
//! owners after the change ──assign──▶ home replicas of each partition ──place──▶ new table
//! ```
//!
//! 1. The rules of the [ring](super) choose the home replicas, as if the cluster was founded with
//!    these owners. So a change moves little data, and the order of changes does not matter.
//! 2. A node that keeps a partition keeps its replica. New nodes take the replicas of the nodes
//!    that give the partition up.
//! 3. While replicas still move, a node may hold a replica that an older table gave it. It keeps
//!    that place or gets none, since a node must never hold two replicas of one partition.
//!
//! Another number of copies takes [steps](super::record#another-number-of-copies). First new
//! replicas are added, and none moves or goes. Replicas move to their best places in the last step.
//! If a machine dies for good meanwhile, another node takes its replicas.

use std::collections::BTreeSet;

use super::places::{Group, drop_slots, groups, owners, place, replace_gone};
use super::record::{DatacenterId, Removal, Replica, Resize, RingNumber, TABLES_MAX, Table, Voter};
use super::{Member, NodeIndex, REPLICAS_MAX, ReplicaId, RingError, RingRecord, VNODES_MAX, check};
use crate::catalog::Catalog;
use crate::quorum::{Level, Slots};
use crate::ring::PartitionId;
use starling_runtime::mutant;

/// Changes of the ring that an operator asks for together.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Changes {
    /// Nodes that are to hold data.
    pub join: Vec<Member>,
    /// Names of nodes that are to give their data away.
    pub leave: Vec<String>,
    /// Names of nodes that are gone for good. The others rebuild their replicas.
    pub remove: Vec<String>,
    /// The same where no majority of the voters is left, and where nodes had the only copies.
    pub lost: Vec<String>,
    /// New vnodes of nodes that hold data.
    pub weight: Vec<(String, u32)>,
    /// New zones of nodes that hold data.
    pub zone: Vec<(String, String)>,
    /// The new N.
    pub copies: Option<Copies>,
    /// Replicas may lie in fewer zones than now.
    pub fewer_zones: bool,
}

/// Another number of replicas in one datacenter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Copies {
    /// The datacenter. `None`: there is only one.
    pub datacenter: Option<String>,
    /// The number. 0 removes the datacenter.
    pub count: u8,
}

impl Changes {
    /// The nodes that are gone for good.
    fn gone(&self) -> impl Iterator<Item = &String> {
        self.remove.iter().chain(&self.lost)
    }

    /// True if other nodes take the place of dead ones, and nothing else moves. That is possible
    /// while N changes too.
    fn replaces_gone(&self) -> bool {
        let moves_others =
            !(self.leave.is_empty() && self.weight.is_empty() && self.zone.is_empty());
        self.gone().next().is_some() && !moves_others
    }
}

/// Why a change is refused. The operator has to ask for something else.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Reason {
    /// Nothing was asked for.
    #[error(
        "there is nothing to change: say --join, --leave, --remove, --weight, --zone or --copies"
    )]
    Nothing,
    /// N is asked for that is there already.
    #[error("there are {0} copies already: leave out --copies")]
    Copies(u8),
    /// N is out of range.
    #[error("{0} copies: use 1 to {REPLICAS_MAX}, all datacenters together")]
    CopiesRange(u8),
    /// There are several datacenters, and the operator names none.
    #[error("there are several datacenters: say which one, such as --copies {0}=3")]
    WhichDatacenter(String),
    /// Nodes join where there are no replicas.
    #[error("{datacenter}, where {node} is, has no copies yet: add --copies {datacenter}=3")]
    NoCopies {
        /// The node.
        node: String,
        /// Its datacenter.
        datacenter: String,
    },
    /// All nodes of a datacenter are to leave.
    #[error("no node of {0} would be left: first ask for --copies {0}=0, then let them leave")]
    NodesOfDatacenter(String),
    /// N and another change were asked for together.
    #[error("--copies goes with --join alone: commit the other changes before or after it")]
    CopiesAlone,
    /// The node holds data already.
    #[error("{0} holds data already: leave it out of --join")]
    Joined(String),
    /// The node is to join without vnodes.
    #[error("{0} has 0 vnodes, so it is a proxy: give its file vnodes above 0, and restart it")]
    Proxy(String),
    /// No node of this name holds data.
    #[error("no node called {0} holds data: `starling status` shows the names")]
    Unknown(String),
    /// Two changes for one node.
    #[error("{0} is named twice: ask for one change at a time")]
    Twice(String),
    /// The data of the node would be lost.
    #[error(
        "{0} has the only copies of its keys: start it, or a new machine with its data folder. If \
         its disk is gone too, say --lost in place of --remove"
    )]
    OnlyCopies(String),
    /// No node is left that may decide.
    #[error(
        "all nodes that vote would be given up: one of them must be there. Start a node with its \
         name, on an empty data folder if need be"
    )]
    NoVoter,
    /// The vnodes are out of range.
    #[error("{0} vnodes for {1}: use 1 to {VNODES_MAX}")]
    Vnodes(u32, String),
    /// Too few nodes would be left.
    #[error(
        "{owners} nodes would be left for {copies} copies: add --join, or first ask for fewer --copies"
    )]
    TooFewOwners {
        /// Nodes that would hold data.
        owners: usize,
        /// N.
        copies: usize,
    },
    /// Copies would lie in fewer zones.
    #[error(
        "copies would lie in fewer zones, {then} in place of {now}: say --fewer-zones if that is right"
    )]
    FewerZones {
        /// Zones of the copies of a partition now.
        now: usize,
        /// The same after the change.
        then: usize,
    },
    /// Earlier changes still move data.
    #[error("data of earlier changes still moves: wait until `starling cluster watch` ends")]
    Moving,
    /// No ring can be built.
    #[error(transparent)]
    Ring(#[from] RingError),
}

/// What a node holds before and after a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Share {
    /// The node.
    pub node: NodeIndex,
    /// Partitions that it holds now, as far as all has moved.
    pub now: u32,
    /// Partitions that it holds after the change.
    pub then: u32,
    /// Partitions that it has to receive.
    pub receives: u32,
}

/// The first record of a cluster, with `n` replicas of each partition.
pub(super) fn found(
    members: &[Member],
    partitions: u32,
    n: usize,
) -> Result<RingRecord, RingError> {
    check(members, partitions, n)?;
    let mut members = members.to_vec();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    if let Some(pair) = members.windows(2).find(|pair| pair[0].name == pair[1].name) {
        return Err(RingError::DuplicateName(pair[0].name.clone()));
    }
    let owners = owners(&members);
    let of = |owner: &NodeIndex| &members[usize::from(owner.0)];
    let datacenters: BTreeSet<&String> = owners.iter().map(|owner| &of(owner).datacenter).collect();
    let datacenters: Vec<String> = datacenters.into_iter().cloned().collect();
    let mut places = Vec::new();
    for (at, name) in datacenters.iter().enumerate() {
        let inside = owners.iter().filter(|owner| of(owner).datacenter == *name).count();
        places.extend(std::iter::repeat_n(DatacenterId(at as u8), n.min(inside)));
    }
    if places.len() > usize::from(REPLICAS_MAX) {
        return Err(RingError::AllReplicas { all: places.len(), datacenters: datacenters.len() });
    }
    let replica = |(id, datacenter)| Replica { id: ReplicaId(id), datacenter };
    let mut record = RingRecord {
        number: RingNumber::FIRST,
        partitions,
        founders: owners.iter().map(|owner| of(owner).name.clone()).collect(),
        voters: owners.iter().map(|owner| Voter { node: *owner, folder: None }).collect(),
        datacenters,
        next_replica: places.len() as u16,
        replicas: (0..).zip(places).map(replica).collect(),
        resize: None,
        resized: 0,
        removed: Vec::new(),
        tables: Vec::new(),
        catalog: Catalog::default(),
        members,
    };
    let mut table = vec![NodeIndex(0); partitions as usize * record.replicas.len()];
    for group in groups(&record, &record.members) {
        for (row, homes) in table.chunks_mut(record.replicas.len()).zip(group.homes(partitions)) {
            group.slots.iter().zip(homes).for_each(|(slot, node)| row[*slot] = node);
        }
    }
    record.tables.push(table);
    Ok(record)
}

/// The record after `changes` of `record`.
///
/// # Errors
/// All [reasons](Reason) against it, together.
pub fn plan(record: &RingRecord, changes: &Changes) -> Result<RingRecord, Vec<Reason>> {
    let mut reasons = named_twice(changes);
    let members = changed_members(record, changes, &mut reasons);
    if *changes == (Changes { fewer_zones: changes.fewer_zones, ..Changes::default() }) {
        reasons.push(Reason::Nothing);
    }
    if let Some(copies) = &changes.copies {
        return plan_copies(record, changes, (copies, members), reasons);
    }
    let record = &without_lost_datacenters(record, &members, changes);
    let is_resizing = record.resize.is_some();
    let is_full = record.tables.len() == TABLES_MAX;
    if (is_full || is_resizing) && !changes.replaces_gone() {
        reasons.push(Reason::Moving);
    }
    let n = record.replicas.len();
    if n == 1 || record.resize.is_some() && record.read_slots().len() == 1 {
        reasons.extend(changes.remove.iter().cloned().map(Reason::OnlyCopies));
    }
    reasons.extend(without_copies(record, changes));
    for (before, group) in groups(record, &record.members).iter().zip(groups(record, &members)) {
        let (owners, copies) = (group.owners.len(), group.slots.len());
        let (now, then) = (before.zones().min(copies), group.zones().min(copies));
        if owners == 0 && n > copies && !changes.leave.is_empty() {
            let name = &record.datacenters[usize::from(group.datacenter.0)];
            reasons.push(Reason::NodesOfDatacenter(name.clone()));
        } else if owners < copies {
            reasons.push(Reason::TooFewOwners { owners, copies });
        } else if then < now && !changes.fewer_zones {
            reasons.push(Reason::FewerZones { now, then });
        }
    }
    if let Err(error) = check(&members, record.partitions, n)
        && !owners(&members).is_empty()
    {
        reasons.push(error.into());
    }
    if !reasons.is_empty() {
        return Err(reasons);
    }
    let table = if is_resizing { replace_gone(record, &members) } else { place(record, &members) };
    let mut table = table.ok_or_else(|| vec![Reason::Moving])?;
    let index = |name: &String| members.iter().position(|member| member.name == *name);
    let indexes = |names: &[String]| -> Vec<NodeIndex> {
        names.iter().filter_map(index).map(|at| NodeIndex(at as u16)).collect()
    };
    let lost = indexes(&changes.lost);
    let gone = [indexes(&changes.remove), lost.clone()].concat();
    if is_full {
        // There is no room for another table, so only the replicas of the dead get new places.
        let places = table.iter_mut().zip(&record.tables[0]);
        places.filter(|(_, old)| !gone.contains(old)).for_each(|(new, old)| *new = *old);
    }
    let mut number = record.number.next();
    let mut voters = record.voters.clone();
    if !lost.is_empty() {
        // It counts more than what the lost nodes may still decide.
        number.era += 1;
        voters.retain(|voter| !lost.contains(&voter.node));
        if voters.is_empty() {
            return Err(vec![Reason::NoVoter]);
        }
    }
    let mut tables = vec![table.clone()];
    for before in &record.tables {
        // A removed node holds nothing that counts, so the new node is the only one to ask.
        let pairs = before.iter().zip(&table);
        let left: Table =
            pairs.map(|(old, new)| *if gone.contains(old) { new } else { old }).collect();
        if left != table {
            tables.push(left);
        }
    }
    if tables.len() == 1 && !gone.is_empty() {
        // The ring is open until the new nodes have their data.
        tables.push(table);
    }
    let mut removed = record.removed.clone();
    removed.retain(|removal| !gone.contains(&removal.node));
    removed.extend(gone.into_iter().map(|node| Removal { node, ring: number.number }));
    Ok(open_for_new_voters(RingRecord {
        number,
        members,
        voters,
        removed,
        tables,
        ..record.clone()
    }))
}

/// Keeps a ring open whose owners are not its voters, although no replica moves. Only the step that
/// closes a ring changes the voters, and a node that has left may be switched off after that.
fn open_for_new_voters(mut record: RingRecord) -> RingRecord {
    let owners = owners(&record.members);
    let votes = |voter: &Voter| owners.contains(&voter.node);
    let is_current = record.voters.len() == owners.len() && record.voters.iter().all(votes);
    if record.is_closed() && !is_current && !mutant("nodes-that-left-keep-voting") {
        record.tables.push(record.tables[0].clone());
    }
    record
}

/// The first step to another N.
fn plan_copies(
    record: &RingRecord,
    changes: &Changes,
    (asked, members): (&Copies, Vec<Member>),
    mut reasons: Vec<Reason>,
) -> Result<RingRecord, Vec<Reason>> {
    let mut next = record.clone();
    let mut in_use = record.datacenter_ids().filter(|at| record.slots_in(*at).next().is_some());
    let datacenter = match (&asked.datacenter, in_use.next(), in_use.next()) {
        (Some(name), ..) => record.datacenter(name).unwrap_or_else(|| {
            next.datacenters.push(name.clone());
            DatacenterId(record.datacenters.len() as u8)
        }),
        (None, Some(only), None) => only,
        (None, first, _) => {
            let first = &record.datacenters[usize::from(first.unwrap_or_default().0)];
            reasons.push(Reason::WhichDatacenter(first.clone()));
            return Err(reasons);
        }
    };
    let (copies, from) = (asked.count, record.slots_in(datacenter).count() as u8);
    let others = record.replicas.len() as u8 - from;
    let group = Group::new(&next, datacenter, &members);
    let owners = group.owners.clone();
    let joins = Changes { join: changes.join.clone(), ..Changes::default() };
    if (Changes { copies: None, fewer_zones: false, ..changes.clone() }) != joins {
        reasons.push(Reason::CopiesAlone);
    }
    if let Some(Resize { datacenter: changing, from, is_filled: false, .. }) = record.resize
        && (datacenter, copies) == (changing, from)
        && changes.join.is_empty()
        && reasons.is_empty()
    {
        // Reads still ask the old replicas alone, so the change can be given up.
        return Ok(open_for_new_voters(end_resize(record, datacenter, usize::from(from))));
    }
    if !record.is_closed() {
        reasons.push(Reason::Moving);
    } else if copies == from {
        reasons.push(Reason::Copies(copies));
    } else if !(1..=REPLICAS_MAX).contains(&others.saturating_add(copies)) {
        reasons.push(Reason::CopiesRange(copies));
    } else if owners.len() < usize::from(copies) {
        let (owners, copies) = (owners.len(), usize::from(copies));
        reasons.push(Reason::TooFewOwners { owners, copies });
    }
    if let Some(joining) = changes.join.iter().find(|joining| {
        let is_there = record.datacenter(&joining.datacenter);
        is_there.is_none_or(|at| record.slots_in(at).next().is_none())
            && next.datacenter(&joining.datacenter) != Some(datacenter)
    }) {
        reasons.push(no_copies(joining));
    }
    if !reasons.is_empty() {
        return Err(reasons);
    }
    next.number = record.number.next();
    next.resized = next.number.number;
    next.resize = Some(Resize { datacenter, from, to: copies, is_filled: false });
    let new = copies.saturating_sub(from);
    if new > 0 {
        let ids = record.next_replica..record.next_replica + u16::from(new);
        next.next_replica = ids.end;
        next.replicas.extend(ids.map(|id| Replica { id: ReplicaId(id), datacenter }));
        let wanted = group.homes_of(usize::from(copies), record.partitions);
        let rows = record.tables[0].chunks(record.replicas.len()).zip(wanted);
        let row = |(held, wanted): (&[NodeIndex], Vec<NodeIndex>)| {
            let mut row = held.to_vec();
            for node in wanted.iter().chain(&owners) {
                if row.len() < next.replicas.len() && !row.contains(node) {
                    row.push(*node);
                }
            }
            row
        };
        next.tables = vec![rows.flat_map(row).collect()];
    }
    next.members = members;
    Ok(next)
}

/// The record in which `datacenter` has its first `copies` replicas left. They move to their best
/// places.
fn end_resize(record: &RingRecord, datacenter: DatacenterId, copies: usize) -> RingRecord {
    let gone: Vec<usize> = record.slots_in(datacenter).skip(copies).collect();
    let mut next = RingRecord { number: record.number.next(), resize: None, ..record.clone() };
    next.tables.truncate(1);
    drop_slots(&mut next, &gone);
    let table = next.tables[0].clone();
    let has_fewer = !gone.is_empty();
    if let Some(best) = place(&next, &next.members)
        && best != table
    {
        next.tables = vec![best, table];
    } else if has_fewer {
        // The ring is open until the data of the other replicas is removed.
        next.tables.push(table);
    }
    next
}

/// The next record when `record` is open and all that it asks for is done. `voters` vote on the one
/// after a closed ring.
#[must_use]
pub fn next_step(record: &RingRecord, voters: Vec<Voter>) -> RingRecord {
    let number = record.number.next();
    let next = match record.resize {
        Some(resize @ Resize { is_filled: false, .. }) => {
            let resize = Some(Resize { is_filled: true, ..resize });
            let tables = record.tables[..1].to_vec();
            RingRecord { number, resize, resized: number.number, tables, ..record.clone() }
        }
        Some(Resize { datacenter, to, .. }) => end_resize(record, datacenter, usize::from(to)),
        None => RingRecord { number, tables: record.tables[..1].to_vec(), ..record.clone() },
    };
    if next.is_closed() { RingRecord { voters, ..next } } else { next }
}

/// The closed ring to which `record` leads.
#[must_use]
pub fn outcome(record: &RingRecord) -> RingRecord {
    let mut next = record.clone();
    while !next.is_closed() {
        next = next_step(&next, next.voters.clone());
    }
    next
}

/// Counts the partitions that no other node than `nodes` has a complete copy of.
pub fn only_at(record: &RingRecord, nodes: &[&str]) -> u32 {
    let (complete, oldest) = (record.read_slots(), record.tables.last());
    let is_there = |(slot, node): (usize, &NodeIndex)| {
        !complete.contains(slot) || nodes.contains(&&*record.members[usize::from(node.0)].name)
    };
    let rows = oldest.map(|table| table.chunks(record.replicas.len()));
    rows.into_iter().flatten().filter(|row| row.iter().enumerate().all(is_there)).count() as u32
}

/// Counts the partitions in which `nodes` alone may have acked a write of level `w`. This includes
/// those that are [only there](only_at).
pub fn acked_only_at(record: &RingRecord, nodes: &[&str], w: Level) -> u32 {
    let is_there = |node: NodeIndex| nodes.contains(&&*record.members[usize::from(node.0)].name);
    // While N changes, writes from before have the acks of the old N only.
    let of_each = record.datacenter_ids().filter(|at| record.slots_in(*at).next().is_some());
    let needs: Vec<_> = of_each.flat_map(|at| record.write_needs(w, Some(at))).collect();
    let is_at_risk = |partition: &u32| {
        let mut there = Slots::default();
        let held = |slot: &usize| record.candidates(PartitionId(*partition), *slot).any(is_there);
        (0..record.replicas.len()).filter(held).for_each(|slot| there.insert(slot));
        needs.iter().any(|need| need.required > 0 && need.of.and(there).len() >= need.required)
    };
    (0..record.partitions).filter(is_at_risk).count() as u32
}

/// What each node holds before and after the change from `now` to `then`, in the order of names.
/// Nodes that hold nothing in both are left out.
pub fn shares(now: &RingRecord, then: &RingRecord) -> Vec<Share> {
    let count =
        |table: &Table, node: NodeIndex| table.iter().filter(|n| **n == node).count() as u32;
    let nodes = (0..then.members.len() as u16).map(NodeIndex);
    let mut receives = vec![0; then.members.len()];
    let rows = |record: &RingRecord| record.replicas.len();
    let rows = now.tables[0].chunks(rows(now)).zip(then.tables[0].chunks(rows(then)));
    for (old, new) in rows {
        for node in new.iter().filter(|node| !old.contains(node)) {
            receives[usize::from(node.0)] += 1;
        }
    }
    let share = |node: NodeIndex| Share {
        node,
        now: count(&now.tables[0], node),
        then: count(&then.tables[0], node),
        receives: receives[usize::from(node.0)],
    };
    let mut shares: Vec<Share> =
        nodes.map(share).filter(|share| share.now + share.then > 0).collect();
    let name = |share: &Share| &then.members[usize::from(share.node.0)].name;
    shares.sort_by(|a, b| name(a).cmp(name(b)));
    shares
}

fn named_twice(changes: &Changes) -> Vec<Reason> {
    let join = changes.join.iter().map(|member| &member.name);
    let weight = changes.weight.iter().map(|(name, _)| name);
    let moved = changes.zone.iter().map(|(name, _)| name);
    let mut seen = BTreeSet::new();
    // One node may change its weight and its zone together.
    let all = join.chain(&changes.leave).chain(changes.gone()).chain(weight);
    let twice = all.filter(|name| !seen.insert(*name));
    let mut reasons: Vec<Reason> = twice.map(|name| Reason::Twice(name.clone())).collect();
    let gone = moved.filter(|name| changes.leave.contains(name));
    reasons.extend(gone.map(|name| Reason::Twice(name.clone())));
    reasons
}

/// The members after the change. Those that have left keep their place.
fn changed_members(
    record: &RingRecord,
    changes: &Changes,
    reasons: &mut Vec<Reason>,
) -> Vec<Member> {
    let mut members = record.members.clone();
    for joining in &changes.join {
        if joining.vnodes == 0 {
            reasons.push(Reason::Proxy(joining.name.clone()));
            continue;
        }
        match members.iter_mut().find(|member| member.name == joining.name) {
            Some(member) if member.vnodes > 0 => reasons.push(Reason::Joined(joining.name.clone())),
            // It may still hold replicas of the other datacenter.
            Some(member) if member.datacenter != joining.datacenter && !record.is_closed() => {
                reasons.push(Reason::Moving);
            }
            Some(member) => *member = joining.clone(),
            None => members.push(joining.clone()),
        }
    }
    let mut change = |name: &String, change: &dyn Fn(&mut Member)| match members
        .iter_mut()
        .find(|member| member.name == *name && member.vnodes > 0)
    {
        Some(member) => change(member),
        None => reasons.push(Reason::Unknown(name.clone())),
    };
    let mut wrong = Vec::new();
    for (name, zone) in changes.zone.iter().filter(|_| !mutant("zone-is-ignored")) {
        change(name, &|member| zone.clone_into(&mut member.zone));
    }
    for (name, vnodes) in changes.weight.iter().filter(|_| !mutant("weight-is-ignored")) {
        if (1..=VNODES_MAX).contains(vnodes) {
            change(name, &|member| member.vnodes = *vnodes);
        } else {
            wrong.push(Reason::Vnodes(*vnodes, name.clone()));
        }
    }
    for name in &changes.leave {
        change(name, &|member| member.vnodes = 0);
    }
    reasons.extend(wrong);
    let holders = record.holders();
    for name in changes.gone() {
        // It may have been about to leave, or be too small to have got a partition.
        let holds = |at: &usize| {
            let node = NodeIndex(*at as u16);
            let is_owner = record.members.get(*at).is_some_and(|member| member.vnodes > 0);
            let votes = record.voters.iter().any(|voter| voter.node == node);
            let is_removed = record.removed.iter().any(|removal| removal.node == node);
            holders.contains(&node)
                || (is_owner || votes && !is_removed) && !mutant("empty-node-cannot-be-removed")
        };
        match members.iter().position(|member| member.name == *name).filter(holds) {
            Some(at) => members[at].vnodes = 0,
            None => reasons.push(Reason::Unknown(name.clone())),
        }
    }
    members
}

fn no_copies(joining: &Member) -> Reason {
    Reason::NoCopies { node: joining.name.clone(), datacenter: joining.datacenter.clone() }
}

/// Nodes that are to join a datacenter without replicas.
fn without_copies<'a>(
    record: &'a RingRecord,
    changes: &'a Changes,
) -> impl Iterator<Item = Reason> + 'a {
    let has_copies = |joining: &&Member| {
        let at = record.datacenter(&joining.datacenter);
        at.is_some_and(|at| record.slots_in(at).next().is_some())
    };
    changes.join.iter().filter(move |joining| !has_copies(joining)).map(no_copies)
}

/// The record without the replicas of datacenters of which every node is gone for good.
fn without_lost_datacenters(
    record: &RingRecord,
    members: &[Member],
    changes: &Changes,
) -> RingRecord {
    let mut next = record.clone();
    let is_gone = |owner: &Member| changes.gone().any(|gone| *gone == owner.name);
    for (before, after) in groups(record, &record.members).iter().zip(groups(record, members)) {
        let all_gone = before.members.iter().all(|owner| is_gone(owner));
        if after.owners.is_empty() && all_gone && next.replicas.len() > after.slots.len() {
            let slots: Vec<usize> = next.slots_in(after.datacenter).collect();
            drop_slots(&mut next, &slots);
            next.resize = next.resize.filter(|resize| resize.datacenter != after.datacenter);
            // Quorums are others now.
            next.resized = record.number.next().number;
        }
    }
    next
}

#[cfg(test)]
#[path = "planner/tests.rs"]
mod tests;
