//! The ring: which members keep which partition.
//!
//! All nodes have the same [record] of it, so no node has to ask another where a key lives.
//! The first record is a pure function of the founders. Later ones follow from [changes](planner)
//! that operators ask for. When a member joins or leaves, few replicas move.
//!
//! The space of tokens is cut into Q equal partitions. Each member puts `vnodes` points on the ring
//! (child module `points`). To find the nodes of a partition, walk clockwise from its start and
//! take each member at its nearest point:
//!
//! ```text
//!   partition 5           partition 6
//!   |---a--b---a----------|--c--b-------      N = 2, all in one zone
//!   preference list of 5: a b | c             home replicas | fallbacks
//! ```
//!
//! The first N members that the rules allow are the partition's home replicas, the nearest first.
//! All others follow as fallbacks in walking order. The rules, strongest first:
//!
//! 1. **Zones.** The home replicas of a partition lie in as many zones as there are, up to N. Zones
//!    win over balance: a small zone takes a replica of every partition if N needs it.
//! 2. **Bounded load.** No member holds more than 5 % above its fair share of replicas (rounded
//!    down, but at least its fair share rounded up). The fair share follows `vnodes`, as far as
//!    rule 1 leaves a choice (child module `shares`). So unequal vnodes weigh the nodes within a
//!    zone, and the zones too if there are more than N.
//! 3. **Nearest first.** The closest pairs (partition, member) of the whole ring are taken first
//!    (child module `assign`). So the order of partitions does not matter, and a member that is
//!    full gives away the partitions that are farthest from it.
//!
//! # Figures
//!
//! With Q = 1024, N = 3, 256 vnodes and equal members. `tests/ring.rs` prints them, except for the
//! second line, which was measured once. "Moved" is the number of replicas that are copied when a
//! member joins, over the ideal, Q·N / (members afterwards). A leave moves as many as a join.
//!
//! | members | most loaded over mean | moved by a join: mean | most |
//! |---|---|---|---|
//! | 3 to 20, six usual ways to name them | 1.05 | 1.01 to 1.03 | 1.06 to 1.09 |
//! | 3 to 20, 300 families of names | 1.05 | 1.01 | 1.13 (0.8 % of joins above 1.10) |
//! | 20, any one leaves | 1.05 | 1.02 | 1.06 |
//! | 47 to 50 | 1.05 | 1.25 | 1.34 |
//! | 47 to 50, Q = 4096 | 1.05 | 1.10 | 1.12 |
//!
//! So choose Q as about 64 partitions for each member that the cluster may grow to.
//!
//! Points are spread evenly, not at random: with random points the same rules moved up to 1.20 of
//! the ideal, and 3.3 % of joins were above 1.10. Other rules for which member gives way were tried
//! (in passes, by hash of the partition, by rank in the walk). None moved less.
//!
//! # Invariants
//!
//! Equal sets of founders give equal first rings, in whatever order they come. Every member with
//! vnodes is in every preference list exactly once. A proxy (no vnodes) is in none.
//!
//! The ring does not know which members are up. Coordinators ask
//! [`membership`](super::membership) while they walk the list.
//!
//! Sources: `DeCandia` et al., "Dynamo" (2007), section 6.2, strategy 3; Mirrokni et al.,
//! "Consistent Hashing with Bounded Loads" (2018).

pub mod admission;
mod assign;
pub mod founding;
pub mod handover;
mod places;
pub mod planner;
mod points;
pub mod proposal;
pub mod record;
mod shares;
pub mod vote;

use std::ops::Range;

pub use record::{DatacenterId, ReplicaId, RingName, RingNumber, RingRecord};

use super::catalog::Catalog;
use super::key::Token;
use super::quorum::Slots;

/// Highest number of partitions of a ring.
pub const PARTITIONS_MAX: u32 = 1 << 16;
/// Highest number of points of one member.
pub(crate) const VNODES_MAX: u32 = 4096;
/// Highest number of replicas of a partition.
pub const REPLICAS_MAX: u8 = 15;
/// Highest number of members of a ring.
pub const MEMBERS_MAX: usize = 4096;

/// A member's settings that decide where keys live.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Configured name. The member's points on the ring follow from the name and `vnodes` alone.
    pub name: String,
    /// Members that may fail together, such as those of one rack, share a zone. "": no zone given.
    pub zone: String,
    /// Members that are near to each other share a datacenter, which has replicas of its own.
    pub datacenter: String,
    /// Number of points on the ring, in proportion to the member's capacity; 0 for a proxy.
    pub vnodes: u32,
}

/// Index of a member in [`Ring::members`]. It stays the same in all rings of a cluster, unless
/// a disaster has made the cluster forget that the member joined.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeIndex(pub u16);

/// Number of a partition, counted from token 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PartitionId(pub u32);

/// Why no ring can be built. An operator has to change the configuration.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RingError {
    /// The number of partitions is not a power of two, or out of range.
    #[error("{0} partitions: use a power of two from 1 to {PARTITIONS_MAX}")]
    Partitions(u32),
    /// N is zero.
    #[error("0 replicas of each partition: use 1 or more (3 is usual)")]
    Replicas,
    /// No member has vnodes.
    #[error("no member owns data: give at least one member a vnodes above 0")]
    NoOwner,
    /// Too many replicas, all datacenters together.
    #[error(
        "{all} replicas in {datacenters} datacenters: use at most {REPLICAS_MAX}, all together"
    )]
    AllReplicas {
        /// Their number.
        all: usize,
        /// Datacenters that have some.
        datacenters: usize,
    },
    /// Too many members.
    #[error("{0} members: use at most {MEMBERS_MAX}")]
    Members(usize),
    /// A member without a name.
    #[error("a member has an empty name: give every member a name of its own")]
    EmptyName,
    /// Two members with the same name.
    #[error("two members are named \"{0}\": give every member a name of its own")]
    DuplicateName(String),
    /// A member with too many points.
    #[error("member \"{name}\" has {vnodes} vnodes: use at most {VNODES_MAX}")]
    Vnodes {
        /// Name of the member.
        name: String,
        /// The configured number.
        vnodes: u32,
    },
}

/// A home replica of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Home {
    /// The node that should hold it.
    pub node: NodeIndex,
    /// Its id.
    pub replica: ReplicaId,
}

/// Place of a node in the preference list of a partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Order {
    /// Holds a replica that reads ask.
    Read,
    /// Holds another replica, since N changes.
    Home,
    Fallback,
}

/// The part of a datacenter in the rows of [`Ring`].
#[derive(Clone, PartialEq, Debug)]
struct Part {
    owners: Range<usize>,
    homes: Range<usize>,
}

/// A ring, with what requests look up in it.
#[derive(Clone, PartialEq, Debug)]
pub struct Ring {
    record: RingRecord,
    /// The bucket policies that were decided with the record.
    /// Indexes of the members, sorted by name.
    by_name: Vec<NodeIndex>,
    /// For each partition, one after the other: the preference lists of all datacenters.
    lists: Vec<NodeIndex>,
    /// For each partition, one after the other: its replicas, in the order of those lists.
    homes: Vec<Home>,
    /// For each datacenter: where its part of each row in `lists` and in `homes` is.
    parts: Vec<Part>,
    /// Number of members with vnodes.
    owners: usize,
    /// For each member: number of partitions of which it is a home replica.
    held: Vec<u32>,
    /// For each member: number of partitions of which it should be a home replica.
    fair: Vec<f64>,
    digest: u64,
    name: RingName,
}

impl Ring {
    /// Builds the first ring of a cluster, with `n` home replicas for each partition. With fewer
    /// than `n` members with vnodes, all of them are home replicas.
    ///
    /// # Errors
    /// [`RingError`] if the configuration allows no ring.
    pub fn build(members: &[Member], partitions: u32, n: usize) -> Result<Self, RingError> {
        Ok(Self::new(planner::found(members, partitions, n)?))
    }

    /// The ring of `record`.
    ///
    /// # Panics
    /// If no member of the record has vnodes. No such record is made.
    pub fn new(record: RingRecord) -> Self {
        let members = &record.members;
        let nodes = (0..members.len() as u16).map(NodeIndex);
        let mut by_name: Vec<NodeIndex> = nodes.clone().collect();
        by_name.sort_by(|a, b| members[usize::from(a.0)].name.cmp(&members[usize::from(b.0)].name));
        let mut owners: Vec<NodeIndex> = Vec::new();
        let mut parts: Vec<Part> = Vec::new();
        let mut fair = vec![0.0; members.len()];
        for (datacenter, name) in record.datacenter_ids().zip(&record.datacenters) {
            let of = |node: &NodeIndex| &members[usize::from(node.0)];
            let inside: Vec<NodeIndex> = nodes
                .clone()
                .filter(|at| of(at).vnodes > 0 && of(at).datacenter == *name)
                .collect();
            let owning: Vec<&Member> = inside.iter().map(of).collect();
            let n = record.slots_in(datacenter).count().min(inside.len());
            if n > 0 {
                let shares = shares::fair(&owning, record.partitions, n);
                for (node, share) in inside.iter().zip(shares.fair) {
                    fair[usize::from(node.0)] = share;
                }
            }
            let (first, home) = parts.last().map_or((0, 0), |p| (p.owners.end, p.homes.end));
            let homes = home..home + record.slots_in(datacenter).count();
            parts.push(Part { owners: first..first + inside.len(), homes });
            owners.extend(inside);
        }
        assert!(!owners.is_empty(), "a ring has members that own data");
        let mut held = vec![0; members.len()];
        record.tables[0].iter().for_each(|node| held[usize::from(node.0)] += 1);

        let points = owners.iter().map(|at| &members[usize::from(at.0)]);
        let points: Vec<Vec<u64>> =
            points.map(|member| points::of_member(&member.name, member.vnodes)).collect();
        let mut lists = Vec::with_capacity(owners.len() * record.partitions as usize);
        let mut homes = Vec::with_capacity(record.tables[0].len());
        let mut walk: Vec<(Order, u64, NodeIndex)> = Vec::with_capacity(owners.len());
        let read = record.read_slots();
        for (partition, row) in record.tables[0].chunks(record.replicas.len()).enumerate() {
            let start = partition_start(partition as u32, record.partitions);
            let order = |node: &NodeIndex| match row.iter().position(|home| home == node) {
                Some(slot) if read.contains(slot) => Order::Read,
                Some(_) => Order::Home,
                None => Order::Fallback,
            };
            for part in &parts {
                walk.clear();
                let distances =
                    points[part.owners.clone()].iter().map(|at| points::distance(at, start));
                let inside = owners[part.owners.clone()].iter().zip(distances);
                walk.extend(inside.map(|(node, far)| (order(node), far, *node)));
                // Home replicas first, then fallbacks, both nearest first.
                walk.sort_unstable();
                lists.extend(walk.iter().map(|(_, _, node)| *node));
                let is_home = |(order, ..): &&(Order, u64, NodeIndex)| *order != Order::Fallback;
                for (_, _, node) in walk.iter().take_while(is_home) {
                    let slot = row.iter().position(|home| home == node).unwrap_or_default();
                    homes.push(Home { node: *node, replica: record.replicas[slot].id });
                }
            }
        }
        let digest = record.digest();
        let name = record.name();
        let owners = owners.len();
        Self { by_name, lists, homes, parts, owners, held, fair, digest, name, record }
    }

    /// The bucket policies that were decided with the record.
    pub fn catalog(&self) -> &Catalog {
        &self.record.catalog
    }

    /// The number that each request tells: the [fence](RingRecord::fence) of the record, or the
    /// last change of the catalog if that is later.
    pub fn request_fence(&self) -> u32 {
        self.record.fence().max(self.record.catalog.changed())
    }

    /// The [name](RingRecord::name) of the record.
    pub fn name(&self) -> RingName {
        self.name
    }

    /// What nodes agreed on.
    pub fn record(&self) -> &RingRecord {
        &self.record
    }

    /// Its number.
    pub fn number(&self) -> RingNumber {
        self.record.number
    }

    /// All members that ever held data, in the order of their indexes.
    pub fn members(&self) -> &[Member] {
        &self.record.members
    }

    /// The member with this index.
    pub fn member(&self, node: NodeIndex) -> &Member {
        &self.record.members[usize::from(node.0)]
    }

    /// Index of the member called `name`; `None` if there is none.
    pub fn index_of(&self, name: &str) -> Option<NodeIndex> {
        let order = |node: &NodeIndex| self.member(*node).name.as_str().cmp(name);
        self.by_name.binary_search_by(order).ok().map(|at| self.by_name[at])
    }

    /// True if the member should hold data.
    pub fn is_owner(&self, node: NodeIndex) -> bool {
        self.member(node).vnodes > 0
    }

    /// Q: the number of partitions.
    pub fn partitions(&self) -> u32 {
        self.record.partitions
    }

    /// Number of home replicas of each partition, all datacenters together. While N changes: those
    /// of before and afterwards.
    pub fn n(&self) -> usize {
        self.record.replicas.len()
    }

    /// Place of `replica` among the home replicas of the [record](RingRecord::replicas).
    pub fn slot(&self, replica: ReplicaId) -> Option<usize> {
        self.record.replicas.iter().position(|known| known.id == replica)
    }

    /// The datacenter of `replica`.
    pub fn datacenter_of(&self, replica: ReplicaId) -> Option<DatacenterId> {
        self.slot(replica).map(|slot| self.record.replicas[slot].datacenter)
    }

    /// The home replicas in `datacenter`.
    pub fn slots_in(&self, datacenter: DatacenterId) -> Slots {
        self.record.slots_in(datacenter).collect()
    }

    /// Partition in which `token` lies.
    pub fn partition_of(&self, token: Token) -> PartitionId {
        partition_of(token, self.record.partitions)
    }

    /// First and last token of `partition`.
    pub fn token_range(&self, partition: PartitionId) -> (Token, Token) {
        token_range(partition, self.record.partitions)
    }

    /// The home replicas of `partition`: one datacenter after the other, the nearest first.
    pub fn homes(&self, partition: PartitionId) -> &[Home] {
        &self.homes[partition.0 as usize * self.n()..][..self.n()]
    }

    /// The part of `datacenter` in [`homes`](Self::homes).
    pub fn homes_part(&self, datacenter: DatacenterId) -> Range<usize> {
        self.parts[usize::from(datacenter.0)].homes.clone()
    }

    /// Fallbacks of `partition` in `datacenter`, in the order in which to ask them.
    pub fn fallbacks(&self, partition: PartitionId, datacenter: DatacenterId) -> &[NodeIndex] {
        let homes = self.homes_part(datacenter).len();
        &self.preference_list(partition, datacenter)[homes..]
    }

    /// Home replicas, then fallbacks: every member of `datacenter` with vnodes.
    ///
    /// # Panics
    /// If this ring has no such partition.
    pub fn preference_list(
        &self,
        partition: PartitionId,
        datacenter: DatacenterId,
    ) -> &[NodeIndex] {
        assert!(partition.0 < self.partitions(), "{partition:?} of {}", self.partitions());
        let row = &self.lists[partition.0 as usize * self.owners..][..self.owners];
        &row[self.parts[usize::from(datacenter.0)].owners.clone()]
    }

    /// The nodes that may hold `replica` of `partition`, the one that should first. Empty if the
    /// ring has no such replica.
    pub fn candidates(&self, partition: PartitionId, replica: ReplicaId) -> Vec<NodeIndex> {
        let slot = self.slot(replica);
        slot.map_or(Vec::new(), |slot| self.record.candidates(partition, slot).collect())
    }

    /// Number of partitions of which `node` is a home replica.
    pub fn replicas_held(&self, node: NodeIndex) -> u32 {
        self.held[usize::from(node.0)]
    }

    /// Load of `node`: the partitions that it holds over its fair share. 0 for a proxy.
    pub fn share(&self, node: NodeIndex) -> f64 {
        let fair = self.fair[usize::from(node.0)];
        if fair > 0.0 { f64::from(self.replicas_held(node)) / fair } else { 0.0 }
    }

    /// Hash of the record. Nodes compare it to check that they have the same ring.
    pub fn digest(&self) -> u64 {
        self.digest
    }
}

/// Partition in which `token` lies, if there are so many partitions.
pub fn partition_of(token: Token, partitions: u32) -> PartitionId {
    // With a single partition the shift is by 64 bits, which gives `None`: partition 0.
    let shift = 64 - partitions.ilog2();
    PartitionId(token.0.checked_shr(shift).unwrap_or(0) as u32)
}

/// First and last token of `partition`, if there are so many partitions.
pub fn token_range(partition: PartitionId, partitions: u32) -> (Token, Token) {
    let width_minus_one = u64::MAX >> partitions.ilog2();
    let start = partition_start(partition.0, partitions);
    (Token(start), Token(start | width_minus_one))
}

fn check(members: &[Member], partitions: u32, n: usize) -> Result<(), RingError> {
    if !partitions.is_power_of_two() || partitions > PARTITIONS_MAX {
        return Err(RingError::Partitions(partitions));
    }
    if n == 0 {
        return Err(RingError::Replicas);
    }
    if members.len() > MEMBERS_MAX {
        return Err(RingError::Members(members.len()));
    }
    if members.iter().any(|m| m.name.is_empty()) {
        return Err(RingError::EmptyName);
    }
    if let Some(Member { name, vnodes, .. }) = members.iter().find(|m| m.vnodes > VNODES_MAX) {
        return Err(RingError::Vnodes { name: name.clone(), vnodes: *vnodes });
    }
    if members.iter().all(|m| m.vnodes == 0) {
        return Err(RingError::NoOwner);
    }
    Ok(())
}

/// First token of partition `at` of `partitions`.
fn partition_start(at: u32, partitions: u32) -> u64 {
    u64::from(at).checked_shl(64 - partitions.ilog2()).unwrap_or(0)
}

#[cfg(test)]
mod tests;
