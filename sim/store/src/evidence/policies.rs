//! Evidence about the buckets that were created during a run.

use std::collections::{BTreeMap, BTreeSet};

use crate::machine::NodeNo;
use crate::plan::extras::Conflicts;

/// What their operators and clients saw. Empty: the plan creates no bucket.
#[derive(Clone, Debug, Default)]
pub(crate) struct Policies {
    /// In the order of their ends.
    pub(crate) requests: Vec<Request>,
    /// What all nodes said of each bucket after healing. Empty: the run was cut short.
    pub(crate) finals: Vec<(u32, Result<Conflicts, String>)>,
    /// The buckets whose write after healing had less time than the WAN takes.
    pub(crate) hurried: BTreeSet<u32>,
    /// For each bucket and key with a plain write in a linearizable bucket: true if it has a value
    /// after healing, or a quarantine has values.
    pub(crate) kept: BTreeMap<(u32, u32), bool>,
    /// False if a crash may take acked writes.
    pub(crate) acks_after_sync: bool,
    /// True if the plan gives up nodes with their data.
    pub(crate) removes_nodes: bool,
}

/// One request about a bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) bucket: u32,
    pub(crate) node: NodeNo,
    pub(crate) what: What,
    pub(crate) start_ns: u64,
    pub(crate) end_ns: u64,
}

/// What a request wanted, and got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum What {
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
