//! A ring as nodes agree on it, keep it on disk and send it to each other.
//!
//! The record holds the whole table, so no node has to compute it. While replicas move, it also
//! holds the tables before: a node of an older table may still hold a replica.
//!
//! ```text
//! ring 7   table: 5 → n1 n2 n3                       closed: each replica is where it should be
//! ring 8   table: 5 → n1 n4 n3     before: n1 n2 n3  n4 takes the second replica from n2
//! ring 9   table: 5 → n1 n4 n3                       closed again
//! ```
//!
//! Nodes [vote](super::vote) on each number, so there is one record of a number. The one with the
//! highest number counts.
//!
//! # Another number of copies
//!
//! R and W are parts of N. So a write under the old N must be seen by a read under the new one, and
//! the other way round, while nodes learn of the change one after the other:
//!
//! ```text
//!              3 replicas       both are filled             5 replicas count
//! reads ask    3                3                           5              5
//! writes need  W of 3           W of 3 and W of 5           W of 3 and 5   W of 5
//! ```
//!
//! N changes in one datacenter at a time. Each step begins when every node that holds data knows
//! the one before and refuses requests of nodes that do not. The second step begins when each
//! replica was compared with all others, so it has every write that was acked under the old N.
//! Fewer copies take the same steps.

use std::fmt;

use super::{
    MEMBERS_MAX, Member, NodeIndex, PARTITIONS_MAX, PartitionId, REPLICAS_MAX, VNODES_MAX,
};
use crate::catalog::Catalog;
use crate::causality::NodeId;
use crate::codec::{DecodeError, Decoder, Encode};
use crate::key::murmur3;

/// Highest number of tables in a record. More changes have to wait until replicas have moved.
pub const TABLES_MAX: usize = 4;

/// Version of the encoding.
const FORMAT: u8 = 3;

/// Number of a ring. Each change of the ring takes the next one.
///
/// The era rises only when an operator has given up the majority of the voters, or most of them
/// have lost their promises. A ring of a later era counts more than any ring of an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct RingNumber {
    /// Era.
    pub era: u32,
    /// Number within all eras; 0: there is no ring yet.
    pub number: u32,
}

impl RingNumber {
    /// The first ring of a cluster.
    pub const FIRST: Self = Self { era: 0, number: 1 };

    /// The number of the next ring.
    #[must_use]
    pub fn next(self) -> Self {
        Self { number: self.number + 1, ..self }
    }

    /// Both parts as one number, in the same order.
    pub fn word(self) -> u64 {
        u64::from(self.era) << 32 | u64::from(self.number)
    }

    /// The number that has this [`word`](Self::word).
    pub fn of_word(word: u64) -> Self {
        Self { era: (word >> 32) as u32, number: word as u32 }
    }
}

impl fmt::Display for RingNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.era {
            0 => write!(f, "{}", self.number),
            era => write!(f, "{}, era {era}", self.number),
        }
    }
}

/// What tells a ring from all others, also from one that was given its number a second time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RingName {
    /// Its number.
    pub number: RingNumber,
    /// Hash of its record and its catalog.
    pub digest: u64,
}

/// Name of one of the N replicas that a partition has. A replica moves from node to node and keeps
/// its id. No id is used again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReplicaId(pub u16);

/// Index of a datacenter in [`RingRecord::datacenters`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct DatacenterId(pub u8);

/// One of the replicas that each partition has. It stays in its datacenter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replica {
    /// Its id.
    pub id: ReplicaId,
    /// Its datacenter.
    pub datacenter: DatacenterId,
}

/// A voter: a member and the data folder that it had when the record was made. A member with a new
/// folder has lost its promises, so it has no vote until it is [admitted](super::admission).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Voter {
    /// The member.
    pub node: NodeIndex,
    /// Its folder. `None`: the first ring of an earlier release names no folders.
    pub folder: Option<NodeId>,
}

/// A node that was gone for good: its replicas were given to others without its consent. What it
/// held before does not count any more, even if it comes back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Removal {
    /// The node.
    pub node: NodeIndex,
    /// Number of the ring that removed it.
    pub ring: u32,
}

/// A change of N that is under way. The replicas that count before and after it are the first ones
/// of the datacenter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Resize {
    /// The datacenter in which N changes.
    pub datacenter: DatacenterId,
    /// N before; 0: the datacenter is new.
    pub from: u8,
    /// N afterwards; 0: the datacenter will have no data.
    pub to: u8,
    /// Every replica has all acked writes, so reads ask those that count afterwards.
    pub is_filled: bool,
}

/// For each partition, one after the other, the node of each replica.
pub type Table = Vec<NodeIndex>;

/// Everything that a vote on a ring decides.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RingRecord {
    /// Its number.
    pub number: RingNumber,
    /// Q: the number of partitions. Never changes.
    pub partitions: u32,
    /// Names of the founders, sorted. A node whose file lists others belongs to another cluster.
    pub founders: Vec<String>,
    /// All members that ever held data. The index of a member never changes, so one that has left
    /// keeps its place, without vnodes.
    pub members: Vec<Member>,
    /// The nodes that vote on the next record.
    pub voters: Vec<Voter>,
    /// Names of all datacenters that ever had replicas. The index of one never changes.
    pub datacenters: Vec<String>,
    /// The replicas of each partition. While N changes: those before and after.
    pub replicas: Vec<Replica>,
    /// The id of the next new replica.
    pub next_replica: u16,
    /// The change of N that is under way.
    pub resize: Option<Resize>,
    /// Number of the last ring that was a step of a change of N; 0: N never changed.
    pub resized: u32,
    /// The last removal of each node that was ever removed.
    pub removed: Vec<Removal>,
    /// Where each replica should be, then where it may still be, newest first. One table: the ring
    /// is closed.
    pub tables: Vec<Table>,
    /// The bucket policies. Files and messages have them behind their other fields, so they are no
    /// part of [`to_bytes`](Self::to_bytes).
    pub catalog: Catalog,
}

impl RingRecord {
    /// True if every replica is where it should be.
    pub fn is_closed(&self) -> bool {
        self.tables.len() == 1 && self.resize.is_none()
    }

    /// The nodes that may hold the replica in `slot` of `partition`, each once. The first one
    /// should hold it.
    pub fn candidates(
        &self,
        partition: PartitionId,
        slot: usize,
    ) -> impl Iterator<Item = NodeIndex> + '_ {
        let at = partition.0 as usize * self.replicas.len() + slot;
        let entry = move |table: &Table| table[at];
        self.tables.iter().enumerate().filter_map(move |(age, table)| {
            let node = table[at];
            let is_new = !self.tables[..age].iter().map(entry).any(|newer| newer == node);
            is_new.then_some(node)
        })
    }

    /// Number of the last ring that changed what a quorum is: it removed a node, or was a step to
    /// another N; 0: there is none. A node with an older ring may count wrongly, so others refuse
    /// its requests until it has a newer one.
    pub fn fence(&self) -> u32 {
        self.removed.iter().map(|removal| removal.ring).max().unwrap_or(0).max(self.resized)
    }

    /// The nodes that were removed after the ring `known`.
    pub fn removed_after(&self, known: RingNumber) -> impl Iterator<Item = NodeIndex> + '_ {
        let later = self.removed.iter().filter(move |removal| removal.ring > known.number);
        later.map(|removal| removal.node)
    }

    /// Names of the members that should hold data.
    pub fn owners(&self) -> impl Iterator<Item = &str> {
        let owning = self.members.iter().filter(|member| member.vnodes > 0);
        owning.map(|member| member.name.as_str())
    }

    /// All members that hold data or may hold some, ascending.
    pub fn holders(&self) -> Vec<NodeIndex> {
        let mut holds = vec![false; self.members.len()];
        self.tables.iter().flatten().for_each(|node| holds[usize::from(node.0)] = true);
        let holds = holds.into_iter().enumerate().filter(|(_, holds)| *holds);
        holds.map(|(node, _)| NodeIndex(node as u16)).collect()
    }

    /// The members that may have data or hints, ascending: the holders, and the nodes that are too
    /// small for a partition. Those are fallbacks, and one that leaves votes until the ring closes.
    pub fn storage_nodes(&self) -> Vec<NodeIndex> {
        let mut stores: Vec<bool> = self.members.iter().map(|member| member.vnodes > 0).collect();
        let is_out = |node| self.is_closed() || self.removed.iter().any(|gone| gone.node == node);
        let voters = self.voters.iter().map(|voter| voter.node).filter(|node| !is_out(*node));
        for node in self.tables.iter().flatten().copied().chain(voters) {
            stores[usize::from(node.0)] = true;
        }
        (0..).zip(stores).filter(|(_, stores)| *stores).map(|(node, _)| NodeIndex(node)).collect()
    }

    /// Hash of the record without its catalog.
    pub fn digest(&self) -> u64 {
        murmur3(&self.to_bytes()).0
    }

    /// The name by which nodes compare their rings.
    pub fn name(&self) -> RingName {
        let mut bytes = self.to_bytes();
        self.catalog.encode(&mut bytes);
        RingName { number: self.number, digest: murmur3(&bytes).0 }
    }

    /// The encoding, without the catalog.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64 + self.tables.len() * self.tables[0].len() * 2);
        out.push(FORMAT);
        out.put_varint(self.number.word());
        out.put_varint(u64::from(self.partitions));
        out.put_varint(self.founders.len() as u64);
        self.founders.iter().for_each(|name| out.put_block(name.as_bytes()));
        out.put_varint(self.members.len() as u64);
        for Member { name, zone, datacenter, vnodes } in &self.members {
            out.put_block(name.as_bytes());
            out.put_block(zone.as_bytes());
            out.put_block(datacenter.as_bytes());
            out.put_varint(u64::from(*vnodes));
        }
        out.put_varint(self.voters.len() as u64);
        for Voter { node, folder } in &self.voters {
            out.put_varint(u64::from(node.0));
            // A folder's id is drawn at random and never 0.
            out.put_varint(folder.map_or(0, |folder| folder.0));
        }
        out.put_varint(self.datacenters.len() as u64);
        self.datacenters.iter().for_each(|name| out.put_block(name.as_bytes()));
        out.put_varint(self.replicas.len() as u64);
        for Replica { id, datacenter } in &self.replicas {
            out.put_varint(u64::from(id.0));
            out.push(datacenter.0);
        }
        out.put_varint(u64::from(self.next_replica));
        out.put_varint(u64::from(self.resized));
        match self.resize {
            None => out.push(0),
            Some(Resize { datacenter, from, to, is_filled }) => {
                out.extend([1 + u8::from(is_filled), datacenter.0, from, to]);
            }
        }
        out.put_varint(self.removed.len() as u64);
        for Removal { node, ring } in &self.removed {
            out.put_varint(u64::from(node.0));
            out.put_varint(u64::from(*ring));
        }
        out.put_varint(self.tables.len() as u64);
        self.tables.iter().flatten().for_each(|node| out.put_varint(u64::from(node.0)));
        out
    }

    /// Reads a record that [`to_bytes`](Self::to_bytes) wrote. Its catalog is empty.
    ///
    /// # Errors
    /// [`DecodeError`]: the bytes are damaged, or from a later release.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(bytes);
        if from.u8("format of the ring")? != FORMAT {
            return Err(DecodeError::Invalid("format of the ring"));
        }
        let number = RingNumber::of_word(from.varint("number")?);
        let partitions = from.varint_u32("partitions")?;
        let founders = (0..from.count(1, "founders")?)
            .map(|_| Ok(from.str("founder")?.to_owned()))
            .collect::<Result<_, _>>()?;
        let member = |from: &mut Decoder<'_>| {
            Ok(Member {
                name: from.str("name")?.to_owned(),
                zone: from.str("zone")?.to_owned(),
                datacenter: from.str("datacenter")?.to_owned(),
                vnodes: from.varint_u32("vnodes")?,
            })
        };
        let members: Vec<Member> =
            (0..from.count(4, "members")?).map(|_| member(&mut from)).collect::<Result<_, _>>()?;
        let node = |from: &mut Decoder<'_>| match u16::try_from(from.varint("node")?) {
            Ok(node) if usize::from(node) < members.len() => Ok(NodeIndex(node)),
            Ok(_) | Err(_) => Err(DecodeError::Invalid("node")),
        };
        let voter = |from: &mut Decoder<'_>| {
            let node = node(from)?;
            let folder = from.varint("folder")?;
            Ok(Voter { node, folder: (folder > 0).then_some(NodeId(folder)) })
        };
        let voters =
            (0..from.count(2, "voters")?).map(|_| voter(&mut from)).collect::<Result<_, _>>()?;
        let datacenters: Vec<String> = (0..from.count(1, "datacenters")?)
            .map(|_| Ok(from.str("datacenter")?.to_owned()))
            .collect::<Result<_, _>>()?;
        let datacenter = |from: &mut Decoder<'_>| match from.u8("datacenter")? {
            at if usize::from(at) < datacenters.len() => Ok(DatacenterId(at)),
            _ => Err(DecodeError::Invalid("datacenter")),
        };
        let replica = |from: &mut Decoder<'_>| {
            let id = u16::try_from(from.varint("replica")?);
            let id = id.map(ReplicaId).map_err(|_| DecodeError::Invalid("replica"))?;
            Ok(Replica { id, datacenter: datacenter(from)? })
        };
        let replicas: Vec<Replica> = (0..from.count(2, "replicas")?)
            .map(|_| replica(&mut from))
            .collect::<Result<_, _>>()?;
        let next_replica = u16::try_from(from.varint("next replica")?);
        let next_replica = next_replica.map_err(|_| DecodeError::Invalid("next replica"))?;
        let resized = from.varint_u32("last change of N")?;
        let resize = match from.u8("step of a change of N")? {
            0 => None,
            step => Some(Resize {
                is_filled: step > 1,
                datacenter: datacenter(&mut from)?,
                from: from.u8("N before")?,
                to: from.u8("N afterwards")?,
            }),
        };
        if let Some(Resize { datacenter, from, to, .. }) = resize {
            let inside = replicas.iter().filter(|replica| replica.datacenter == datacenter);
            if usize::from(from.max(to)) != inside.count() {
                return Err(DecodeError::Invalid("change of N"));
            }
        }
        let removal = |from: &mut Decoder<'_>| {
            Ok(Removal { node: node(from)?, ring: from.varint_u32("ring")? })
        };
        let removed = (0..from.count(2, "removals")?)
            .map(|_| removal(&mut from))
            .collect::<Result<_, _>>()?;
        let tables = from.count(1, "tables")?;
        let entries = partitions as usize * replicas.len();
        if !partitions.is_power_of_two()
            || partitions > PARTITIONS_MAX
            || !(1..=TABLES_MAX).contains(&tables)
            || replicas.is_empty()
            || replicas.len() > usize::from(REPLICAS_MAX)
            || members.len() > MEMBERS_MAX
            || members.iter().any(|member| member.vnodes > VNODES_MAX)
            || entries.saturating_mul(tables) > from.remaining()
        {
            return Err(DecodeError::Invalid("shape of the ring"));
        }
        let table = |from: &mut Decoder<'_>| (0..entries).map(|_| node(from)).collect();
        let tables = (0..tables).map(|_| table(&mut from)).collect::<Result<_, _>>()?;
        from.finish()?;
        Ok(Self {
            number,
            partitions,
            founders,
            members,
            voters,
            datacenters,
            replicas,
            next_replica,
            resize,
            resized,
            removed,
            tables,
            catalog: Catalog::default(),
        })
    }
}
