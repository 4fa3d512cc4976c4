//! What nodes noted of their own work: the steps that lead to an answer.
//!
//! A client seldom sees that a step was left out. An ack that comes before its sync costs a write
//! only if the power fails at that moment. So the oracle looks at the steps themselves, in every
//! run.

use super::{HintChange, KeyIndex, ValueId};
use crate::machine::NodeNo;

/// One step of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Step {
    /// When, in simulated nanoseconds.
    pub at_ns: u64,
    /// The node.
    pub node: NodeNo,
    /// What it did.
    pub what: Did,
}

/// What a node did.
#[expect(missing_docs, reason = "each step says what its fields are")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Did {
    /// Its process started.
    Start,
    /// It synced a file.
    Sync,
    /// It began to write the batch of this number to its log.
    BeginBatch(u64),
    /// It wrote that batch.
    WriteBatch(u64),
    /// It acked a write that is in that batch. `is_handed_over`: the node that sent it
    /// drops its own copy then.
    Ack { batch: u64, is_handed_over: bool },
    /// It was asked to vote on the ring that follows.
    BeginVote,
    /// It voted on the ring that follows the ring `after`.
    Vote { after: u64, vote: Vote },
    /// It found that so many voters were asked, and that they decided what follows `after`.
    Decide { after: u64, voters: u64 },
    /// Its hint of the key for `owner` grew.
    GrowHint { key: KeyIndex, owner: NodeNo },
    /// It sent that hint.
    SendHint { key: KeyIndex, owner: NodeNo },
    /// It dropped that hint.
    EndHint { key: KeyIndex, owner: NodeNo, how: HintChange },
    /// It has a key that another node, or itself, kept as a hint.
    TakeHint(KeyIndex),
    /// It asks for a replica of the partition, and its copy has this hash.
    WantReplica { partition: u64, root: u64 },
    /// It gives a replica of the partition away, and its copy has this hash.
    GiveReplica { partition: u64, root: u64 },
    /// For this question of a request, it heard from the node with this index in the ring that the
    /// replica is not there.
    MissReplica { question: u64, at: u64 },
    /// A read found that the copy of `home` lacks a write of the key, and is about to repair it.
    FindBehind { key: KeyIndex, home: NodeNo },
    /// It compared its unverified copy of the key with that of another node.
    Compare { key: KeyIndex, with: NodeNo },
    /// It decides that its copy of the key counts again.
    Verify(KeyIndex),
    /// From now on nothing in its folder counts.
    DistrustFolder,
    /// It took a new id, since its folder is an older copy.
    RenewId,
    /// It noticed that its process had stood still.
    NoticePause,
    /// It took a member for down that it had not heard for so long, by its own clock.
    TakeForDown { member: NodeNo, silent_ns: u64 },
    /// It looked at its own work again, and found what must never be. The name is that of the
    /// event.
    FindWrong(&'static str),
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
