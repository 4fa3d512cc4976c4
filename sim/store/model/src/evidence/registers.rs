//! Evidence about the linearizable bucket.

use crate::machine::{ClientNo, NodeNo};

/// What its clients saw. Without requests, the plan has no such bucket.
#[derive(Clone, Debug, Default)]
pub struct Registers {
    /// The ids of the replicas of each replication factor, by the digest of their ring.
    pub acceptors: std::collections::BTreeMap<u64, Vec<Vec<u32>>>,
    /// In the order of their ends. A listing has one for each key.
    pub requests: Vec<Request>,
    /// The home replicas of each key. Empty: the ring changes.
    pub homes: Vec<Vec<NodeNo>>,
    /// The fewest replicas that a key has in the run.
    pub replicas: usize,
    /// The nodes that an operator removes or gives up, and from when on.
    pub removed: Vec<(NodeNo, u64)>,
    /// The timeout of each request.
    pub timeout_ns: u64,
    /// After healing: a key that took no write in time. The outer `None`: the run was cut short.
    pub unhealed: Option<Option<String>>,
    /// After all keys were deleted: one that left state. The outer `None`: no run waited for that.
    pub uncollected: Option<Option<String>>,
    /// What exports and imports said about ETags.
    pub floors: Vec<Floor>,
    /// True if imports put ETags ahead of the clocks.
    pub has_etags_ahead: bool,
}

/// What one export or import said about ETags.
#[derive(Clone, Copy, Debug)]
pub enum Floor {
    /// No ETag that `key` had before `start_ns` is higher.
    Exported { key: usize, etag: u64, start_ns: u64, end_ns: u64 },
    /// All writes that begin from `end_ns` on get higher ETags, and so did the import's own write.
    Imported { key: usize, etag: u64, written: Option<u64>, end_ns: u64 },
}

impl Registers {
    /// The smallest majority that a key has in the run.
    pub(crate) const fn majority(&self) -> usize {
        self.replicas / 2 + 1
    }
}

/// What a node did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegisterStep {
    /// It started on a directory that is new or older.
    VotesLost,
    /// Some of its partitions vote from now on.
    VotingBegins,
    /// It ended a recovery. Each partition has copied so many replicas at least.
    Recovered { helpers: u64 },
    /// It has stored the end of a recovery. So many of its partitions still do not vote.
    VotesStored { missing: u64 },
    /// It responded to a replica that recovers.
    Helped { partition: u64 },
    /// It began a round, as a proposer or a reader.
    RoundBegun { request: u64 },
    /// It gave a vote that counts.
    Voted { partition: u64, request: u64 },
    /// It stored a proposal, and had no higher promise.
    Held { proposal: u64 },
    /// It took a proposal for chosen.
    Chosen { proposal: u64 },
    /// A buggify point made it propose in place of the key's proposer.
    Rival,
}

/// A value with its ETag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// No two PUTs send the same one.
    pub value: u64,
    pub etag: u64,
}

/// When a write applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum If {
    Always,
    Absent,
    /// The key has this ETag.
    Is(u64),
}

/// What a client wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    Read,
    Put(If, u64),
    Delete(If),
    /// PATCH, if the key still has this version.
    Renew(Version),
}

/// What it got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Got {
    Value(Option<Version>),
    /// With the new ETag, unless it was a delete.
    Written(Option<u64>),
    /// 412, or 404 for a PATCH.
    Unmet,
    /// An error that says that nothing was written. 0: there was no connection.
    Failed(u16),
    /// Any other error. 0: there was no response.
    Unknown(u16),
}

/// One request for one key.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub client: ClientNo,
    pub node: NodeNo,
    pub key: usize,
    pub asked: Asked,
    /// The lifetime of what it writes; `None`: for ever.
    pub ttl_ns: Option<u64>,
    /// True for a listing or a read that waits: they need more time than other requests.
    pub is_long: bool,
    pub got: Got,
    pub start_ns: u64,
    pub end_ns: u64,
}
