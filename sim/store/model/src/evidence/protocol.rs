//! Evidence about the steps of nodes, beyond those in [`Step`](crate::evidence::Step).

use super::registers::RegisterStep;
use super::witness::Fact;
use crate::evidence::KeyIndex;
use crate::machine::NodeNo;

/// What is known of the steps of nodes.
#[derive(Clone, Debug, Default)]
pub struct Protocol {
    /// The token of each key. Empty: unknown.
    pub tokens: Vec<u64>,
    /// Events of nodes, in order.
    pub notes: Vec<Note>,
    /// Which processes nodes had the records of, in order.
    pub records: Vec<Record>,
    /// What the harness found after healing.
    pub probes: Vec<Probe>,
    /// True if the plan removes a node or changes N. Then nodes refuse peers with an older ring.
    pub has_fences: bool,
    /// The least time between the two surveys of a tombstone, by the clock of a node.
    pub quiet_ns: u64,
}

impl Protocol {
    /// A number that keys share only if they share their token.
    pub(crate) fn token(&self, key: KeyIndex) -> u64 {
        self.tokens.get(key.0 as usize).copied().unwrap_or(key.0.into())
    }
}

/// `observer` has the record of a process of `subject`.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    pub at_ns: u64,
    pub observer: NodeNo,
    pub subject: NodeNo,
    /// When that process started; `None`: it is a copy on another machine, or a placeholder.
    pub start_ns: Option<u64>,
}

/// One event of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Note {
    pub at_ns: u64,
    pub node: NodeNo,
    pub what: Noted,
}

/// What a node did. A `hint` is a hash of its key and owner. `first` and `last` are tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Noted {
    /// Its process started.
    Started,
    /// It got a datagram that names a ring, from the process of `from` that began at `start_ns`.
    RingHeard { ring: u64, from: NodeNo, start_ns: u64 },
    /// It built the first ring from its configuration.
    FirstRingBuilt,
    /// It synced a directory.
    DirectorySynced,
    /// It began to write a batch to its log.
    BatchBegun,
    /// That batch went into a new segment.
    SegmentRolled,
    /// This batch is durable.
    BatchWritten(u64),
    /// A write to its log failed.
    LogStalled,
    /// It removed all batches before this one from its log.
    LogCut(u64),
    /// It stored a hint; `owner` is `None` if that is a datacenter.
    HintStored { token: u64, owner: Option<NodeNo> },
    /// It dropped a hint of a key with this token for its age.
    HintExpired(u64),
    /// It found its directory old, and quarantined the hints of its earlier processes.
    HintsRetired,
    /// It pinged a member that is silent.
    Probed(NodeNo),
    /// It asked a helper to ping a member.
    HelperAsked { helper: NodeNo, member: NodeNo },
    /// It got the response of a member to a ping.
    Pong(NodeNo),
    /// It put a hint into a batch.
    HintLogged { hint: u64, batch: u64 },
    /// That hint is for a key with this token.
    HintGrown { hint: u64, token: u64 },
    /// It put the removal of a hint into a batch.
    HintUnlogged { hint: u64, batch: u64 },
    /// It found a hint in its log at its start.
    HintRecovered { hint: u64, batch: u64 },
    /// It has read all hints from its log.
    HintsOpened,
    /// It sent its hint of a key to the datacenter with this hash.
    RemoteHintSent { key: KeyIndex, owner: u64 },
    /// It dropped that hint as delivered.
    RemoteHintDelivered { key: KeyIndex, owner: u64 },
    /// It found damage in a range.
    Damaged { first: u64, last: u64 },
    /// It has compared a range with other replicas, to verify it or to take it over.
    Compared { first: u64, last: u64 },
    /// It dropped the separate record of writes to an unverified key with this token.
    KeptWriteDropped(u64),
    /// It refused a write to an unverified key with this token, at `hints.bytes_max`.
    KeptWriteRefused(u64),
    /// It minted a dot. `is_stored`: the object that it stored has that sibling.
    Minted { key: KeyIndex, dot: u64, is_stored: bool },
    /// The dot that it has just minted has this actor.
    ActorUsed(u64),
    /// It stored an object with this digest, and this hash of its causal context.
    Digested { digest: u64, context: u64 },
    /// It told a collection that it holds exactly this object.
    TombstoneConfirmed { key: KeyIndex, digest: u64 },
    /// It collected that object.
    TombstoneCollected { key: KeyIndex, digest: u64 },
    /// It decided to hand a replica of this partition over.
    HandOverBegun(u64),
    /// It tells the receiver so.
    HandedOver(u64),
    /// It found that its old directory has data of this partition, whose replica is elsewhere.
    Outdated(u64),
    /// It offered that data to the present replicas, or quarantined it.
    HandedOff(u64),
    /// It removed the data of this partition.
    Removed(u64),
    /// A read of a key with this token got its replies after its deadline.
    ReadOverdue(u64),
    /// A request heard that a replica of the partition is elsewhere.
    Missed { question: u64, partition: u64 },
    /// It took part in the protocol of linearizable buckets.
    Register(RegisterStep),
    /// It stored or sent something.
    Fact(Fact),
}

/// One finding of the harness after healing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// It waited for equal and verified replicas without hints, at most for `bound_ms`.
    Converged { in_time: bool, bound_ms: u64 },
    /// It compared the hash trees of a node with its data. `wrong`: a partition that differs.
    Trees { node: NodeNo, wrong: Option<u32> },
    /// It waited for the collection of all tombstones, at most for `bound_ms`.
    Collected { left: Option<KeyIndex>, bound_ms: u64 },
}
