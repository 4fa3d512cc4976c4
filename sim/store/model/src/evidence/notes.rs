//! What nodes noted of their own work: the steps that lead to an answer.
//!
//! A client seldom sees that a step was left out. An ack that comes before its sync costs a write
//! only if the power fails at that moment. So the oracle looks at the steps themselves, in every
//! run.

use super::registers::RegisterStep;
use super::witness::Fact;
use super::{HintChange, KeyIndex, ValueId};
use crate::machine::NodeNo;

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
    /// It began to write the batch of this number to its log.
    BatchBegun(u64),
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
    /// It has evidence that its directory is old. None of its data counts from now on.
    FoundOld,
    /// It has let its peers say whether its directory is old, and begins to answer for keys.
    WitnessesAsked,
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
    /// It decided to hand a replica of this partition over. Its copy has the hash `root`.
    HandOverBegun { partition: u64, root: u64 },
    /// It tells the receiver so.
    HandedOver(u64),
    /// It took replicas that no node holds, such as those of a removed node.
    OrphansTaken,
    /// It stored a higher generation of its directory.
    GenerationRaised,
    /// It found that its old directory has data of this partition, whose replica is elsewhere.
    Outdated(u64),
    /// It offered that data to the present replicas, or quarantined it.
    HandedOff(u64),
    /// It removed the data of this partition.
    Removed(u64),
    /// It stopped serving its replicas until a ring admits its directory.
    AdmissionAwaited,
    /// Its repair of a key was refused, since `home` does not hold the replica now.
    RepairNotHeld { key: KeyIndex, home: NodeNo },
    /// A read of a key with this token got its replies after its deadline.
    ReadOverdue(u64),
    /// A request heard that a replica of the partition is elsewhere, from the node with the index
    /// `at` in the ring.
    Missed { question: u64, partition: u64, at: u64 },
    /// It synced a file.
    FileSynced,
    /// It acked a write that is in that batch. `is_handed_over`: the node that sent it
    /// drops its own copy then.
    Acked { batch: u64, is_handed_over: bool },
    /// It was asked to vote on the ring that follows.
    VoteBegun,
    /// It voted on the ring that follows the ring `after`.
    Voted { after: u64, vote: Vote },
    /// It found that so many voters were asked, and that they decided what follows `after`.
    Decided { after: u64, voters: u64 },
    /// Its hint of the key for `owner` grew.
    LocalHintGrown { key: KeyIndex, owner: NodeNo },
    /// It sent that hint.
    LocalHintSent { key: KeyIndex, owner: NodeNo },
    /// It dropped that hint.
    LocalHintEnded { key: KeyIndex, owner: NodeNo, how: HintChange },
    /// It has a key that another node, or itself, kept as a hint.
    HintTaken(KeyIndex),
    /// It asks for a replica of the partition, and its copy has this hash.
    ReplicaWanted { partition: u64, root: u64 },
    /// A read found that the copy of `home` lacks a write of the key, and is about to repair it.
    FoundBehind { key: KeyIndex, home: NodeNo },
    /// It compared its unverified copy of the key with that of another node.
    KeyCompared { key: KeyIndex, with: NodeNo },
    /// It decides that its copy of the key counts again.
    KeyVerified(KeyIndex),
    /// From now on nothing in its folder counts.
    FolderDistrusted,
    /// It took a new id, since its folder is an older copy.
    IdRenewed,
    /// It noticed that its process had stood still.
    PauseNoticed,
    /// It took a member for down that it had not heard for so long, by its own clock.
    TakenForDown { member: NodeNo, silent_ns: u64 },
    /// It looked at its own work again, and found what must never be. The name is that of the
    /// event.
    FoundWrong(&'static str),
    /// It took part in the protocol of linearizable buckets.
    Register(RegisterStep),
    /// It stored or sent something.
    Fact(Fact),
}

/// The vote of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Vote {
    /// It accepted the record.
    Accepted,
    /// It cannot vote: it has lost its promises.
    Lost,
    /// It promised, or refused.
    Other,
}

/// The way of one write through the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Written {
    /// The key.
    pub key: KeyIndex,
    /// The node that coordinated it.
    pub node: NodeNo,
    /// When that node stored it.
    pub at_ns: u64,
    /// Its value; `None`: a delete.
    pub value: Option<ValueId>,
    /// The actor of its dot.
    pub actor: u64,
    /// True if the node was a fallback, and keeps the write as a hint.
    pub is_hint: bool,
    /// When a node first kept it as a hint for a home replica that had not acked it.
    pub hinted_ns: Option<u64>,
}
