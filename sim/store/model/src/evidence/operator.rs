//! Evidence about operators' commands and access.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Evidence;
use crate::evidence::{OpId, Operation};
use crate::machine::NodeNo;
use crate::plan::access::Access;

/// What is known of operators' commands and access.
#[derive(Clone, Debug, Default)]
pub struct Operator {
    /// The requests at level `global`.
    pub global: BTreeSet<OpId>,
    /// What happened to access tokens; `None`: nodes required none.
    pub access: Option<Access>,
    /// The access probes that got a response.
    pub probes: Vec<Probe>,
    /// The `may-stop` requests that got a response.
    pub may_stops: Vec<MayStop>,
    /// The requests for the status and for `may-stop` after which no node was stopped.
    pub inspections: Vec<Inspection>,
    /// The hints that one process stored and delivered. Empty without inspections.
    pub waits: Vec<HintWait>,
    /// The times in which monotonic clocks stood still. Empty without inspections.
    pub suspends: Vec<Suspend>,
    /// The node whose address a second cluster took.
    pub displaced: Option<NodeNo>,
    /// When that cluster was affected, and how.
    pub contacts: Vec<(u64, String)>,
    /// The larger one of the default R and W.
    pub default_need: u8,
    /// N, in one datacenter.
    pub replicas: u8,
    /// The storage nodes that the ring must have after all changes.
    pub wanted_ring: BTreeMap<NodeNo, Placement>,
    /// The storage nodes that it had then. Empty: unknown.
    pub final_ring: BTreeMap<NodeNo, Placement>,
    /// The nodes that would have voted on the next ring.
    pub final_voters: BTreeSet<NodeNo>,
    /// When each node's log stalled (true) and recovered (false), in order.
    pub stalls: Vec<(NodeNo, u64, bool)>,
    /// The nodes that the only ring change gives up.
    pub lost: Vec<NodeNo>,
    /// The lost partitions that its plan named; `None`: it was not made.
    pub loss_claimed: Option<u64>,
    /// What a node said about the buckets after healing.
    pub buckets: Option<BucketProbe>,
}

/// Listings and a count of all buckets, which one node gave one after the other.
#[derive(Clone, Debug, Default)]
pub struct BucketProbe {
    /// False: a request failed, and the rest is empty.
    pub is_complete: bool,
    /// True if the plan has a linearizable bucket, and that was left out.
    pub lacks_registers: bool,
    /// The size of each key, by `bucket/name`, in a listing before the count.
    pub before: BTreeMap<String, u64>,
    /// The keys and bytes of each bucket that was counted, and whether that is exact.
    pub counted: BTreeMap<String, (u64, u64, bool)>,
    /// A prefix as `bucket/prefix`, and the keys that a listing of keys only had for it.
    pub prefixed: (String, Vec<String>),
    /// As `before`, after both.
    pub after: BTreeMap<String, u64>,
}

/// A request that tests access control. It changes no data.
#[derive(Clone, Copy, Debug)]
pub struct Probe {
    pub node: NodeNo,
    pub token: Token,
    pub purpose: Purpose,
    pub start_ns: u64,
    pub end_ns: u64,
    /// The HTTP status. For a batch that was accepted, that of its only operation.
    pub status: u16,
}

/// The access token of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Token {
    Missing,
    /// All rights, signed with the secret of another cluster.
    Foreign,
    /// May read one prefix.
    Reader,
    /// May write the bucket of that prefix.
    Writer,
    Metrics,
    Admin,
    /// All rights. Clients and operators use it.
    Full,
    /// All rights, until it expires.
    Expiring,
    /// All rights, until it is revoked.
    Revocable,
    /// All rights, until the first secret is removed.
    OfFirstSecret,
}

/// What a probe tries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    ReadInPrefix,
    ReadOutsidePrefix,
    ListInPrefix,
    ListOutsidePrefix,
    BatchInPrefix,
    BatchOutsidePrefix,
    PutInPrefix,
    DeleteInPrefix,
    PutInOtherBucket,
    Status,
    Settings,
}

/// A `may-stop` request.
#[derive(Clone, Copy, Debug)]
pub struct MayStop {
    /// The node that is to stop.
    pub node: NodeNo,
    /// The node that got the request.
    pub asked: NodeNo,
    pub start_ns: u64,
    /// When the response came. After a yes, the stop began then.
    pub end_ns: u64,
    /// When the node was started again; `None`: the response was no.
    pub back_ns: Option<u64>,
}

/// A request for the status or for `may-stop`, and its response.
#[derive(Clone, Copy, Debug)]
pub struct Inspection {
    pub asked: NodeNo,
    /// The node that is to stop; `None`: it is about the status.
    pub stopping: Option<NodeNo>,
    pub start_ns: u64,
    pub end_ns: u64,
    /// All is well, or the node may stop.
    pub is_yes: bool,
}

/// The time from the last write to a hint until its delivery.
#[derive(Clone, Copy, Debug)]
pub struct HintWait {
    pub holder: NodeNo,
    pub owner: NodeNo,
    pub from_ns: u64,
    pub to_ns: u64,
}

/// A time in which the machine of a node was suspended.
#[derive(Clone, Copy, Debug)]
pub struct Suspend {
    pub node: NodeNo,
    pub from_ns: u64,
    pub to_ns: u64,
}

/// The weight and zone of a storage node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// Its weight.
    pub vnodes: u32,
    /// The number of its zone.
    pub zone: u32,
}

impl Token {
    /// All tokens, in the order of their numbers in events.
    pub const ALL: [Self; 10] = [
        Self::Missing,
        Self::Foreign,
        Self::Reader,
        Self::Writer,
        Self::Metrics,
        Self::Admin,
        Self::Full,
        Self::Expiring,
        Self::Revocable,
        Self::OfFirstSecret,
    ];
}

impl Purpose {
    /// All purposes, in the order of their numbers in events.
    pub const ALL: [Self; 11] = [
        Self::ReadInPrefix,
        Self::ReadOutsidePrefix,
        Self::ListInPrefix,
        Self::ListOutsidePrefix,
        Self::BatchInPrefix,
        Self::BatchOutsidePrefix,
        Self::PutInPrefix,
        Self::DeleteInPrefix,
        Self::PutInOtherBucket,
        Self::Status,
        Self::Settings,
    ];
}

impl Evidence {
    /// True if `op` has level `global`. Then its `need` and `n` count the replicas of all
    /// datacenters.
    pub(crate) fn is_global(&self, op: &Operation) -> bool {
        self.operator.global.contains(&op.id)
    }
}
