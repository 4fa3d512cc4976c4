//! Evidence about the buckets that were created during a run.

use std::collections::{BTreeMap, BTreeSet};

use crate::machine::NodeNo;
use crate::plan::extras::Conflicts;

/// What their operators and clients saw. Empty: the plan creates no bucket.
#[derive(Clone, Debug, Default)]
pub struct Policies {
    /// In the order of their ends.
    pub requests: Vec<Request>,
    /// What all nodes said of each bucket after healing. Empty: the run was cut short.
    pub finals: Vec<(u32, Result<Conflicts, String>)>,
    /// The buckets whose write after healing had less time than the WAN takes.
    pub hurried: BTreeSet<u32>,
    /// For each bucket and key with a plain write in a linearizable bucket: true if it has a value
    /// after healing, or a quarantine has values.
    pub kept: BTreeMap<(u32, u32), bool>,
    /// False if a crash may take acked writes.
    pub acks_after_sync: bool,
    /// True if the plan gives up nodes with their data.
    pub removes_nodes: bool,
}

/// One request about a bucket.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub bucket: u32,
    pub node: NodeNo,
    pub what: What,
    pub start_ns: u64,
    pub end_ns: u64,
}

/// What a request wanted, and got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What {
    /// A creation got 200.
    Created(Conflicts),
    /// A creation got 409, which says that the bucket has this policy.
    OtherPolicy(Conflicts),
    /// A creation got 409, which says that the bucket has keys.
    HasKeys,
    /// A creation got any other response, or none.
    Undecided(Conflicts),
    /// A PUT of this key got 200.
    Written { key: u32, has_etag: bool, acks: u64 },
    /// A PUT got any other response, or none.
    NotAcked,
    /// A GET of this key got a value or siblings.
    Found { key: u32, has_etag: bool },
    /// A GET of this key got 404.
    Absent { key: u32 },
}
