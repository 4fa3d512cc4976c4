//! A plan: all that one run will do, as plain data.
//!
//! ```text
//! seed ──draw──> Plan ──run──> Report          cargo sim sweep, cargo sim replay 17
//!                 │  ▲
//!               JSON file                      cargo sim plan 17 > x.json, cargo sim replay x.json
//! ```
//!
//! A plan holds every machine, setting, link, operation and fault. So it can be read, cut down by
//! hand or by `minimize`, and kept in `seeds/` when later builds draw other plans. Times count from
//! the moment when every node was ready for the first time. Unknown fields are refused, so that no
//! plan means less than it says.
//!
//! Not in the plan: packet delays, and which unsynced writes survive a power loss. They follow from
//! `seed` and from the name of what they concern.

pub mod access;
pub mod any;
mod batches;
mod cluster;
mod common;
pub(crate) mod contract;
pub(crate) mod deadlines;
mod draw;
pub mod extras;
pub mod fault;
mod grace;
pub(crate) mod incidents;
mod json;
pub mod load;
mod operation;
pub mod outage;
pub(crate) mod phases;
pub mod protocol;
pub mod restore;
mod ring;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use starling_harness::plan::is_default;

use crate::machine::NodeNo;

pub use cluster::ClusterPlan;
pub use draw::SMALLEST;
pub use draw::small::SMALL_SEEDS;
pub use fault::{Damage, Kept, Moment};
pub use fault::{PlannedFault, StoreFault};
pub use operation::{Action, Context, Level, Operation};
pub use restore::{Comeback, Directory, TableDamage};
pub use ring::RingChange;
pub use starling_harness::plan::{At, Expect, Length, Link, Links, PlanError, Trigger};

/// The version of the format that this build writes.
pub const VERSION: u32 = starling_harness::plan::VERSION;

/// The longest period of anti-entropy that a node accepts, a day: no exchange is due within a run.
pub(crate) const NEVER_MS: u64 = 86_400_000;

/// One node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodePlan {
    /// The zone, from 1.
    pub zone: u32,
    /// The datacenter, from 1. Each has replicas of its own.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub datacenter: u32,
    /// The error of its clock, in millionths.
    #[serde(default, skip_serializing_if = "is_default")]
    pub drift_ppm: i64,
    /// True: it owns no data and only coordinates.
    #[serde(default, skip_serializing_if = "is_default")]
    pub proxy: bool,
    /// True: it starts outside the ring, and may join.
    #[serde(default, skip_serializing_if = "is_default")]
    pub spare: bool,
}

/// The settings that all nodes share. All others keep the node's defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// N, the number of replicas of a key.
    pub replicas: u32,
    /// R, for requests that name none.
    pub read_quorum: Level,
    /// W, for requests that name none.
    pub write_quorum: Level,
    /// Q, the number of partitions; a power of two.
    pub partitions: u32,
    /// The number of points that a node has on the ring.
    pub vnodes: u32,
    /// True: a write is acked after its fsync. False: before it (`sync: interval`), so a power loss
    /// may take what was acked in the last moments.
    pub sync_always: bool,
    /// A request's default deadline.
    pub request_timeout_ms: u64,
    /// All connections are encrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// The size of a segment of the commit log.
    pub segment_bytes: u64,
    /// The sizes of the storage engine; `None`: the node's defaults, with which no run writes a
    /// table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<EngineSettings>,
    /// The largest key and value together.
    pub pair_bytes_max: u64,
    /// The most bytes that the values of a key may have together before writes are refused; `None`:
    /// the node's default, which no run reaches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object_bytes_max: Option<u64>,
    /// The most siblings that a key may have before writes are refused.
    pub siblings_max: u32,
    /// Actors that a context keeps beside those of live siblings, and the seconds after which old
    /// ones are dropped; `None`: the node's defaults, which no run reaches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pruning: Option<(usize, u64)>,
    /// The buckets where the last write wins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_write: Vec<String>,
    /// The most client requests that a node answers at one time; it refuses more. `None`: the
    /// node's default, which no plan's clients can reach.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_in_flight_max: Option<u32>,
    /// How often a node raises its heartbeat and gossips; `None`: the node's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gossip_interval_ms: Option<u64>,
    /// The rule by which a silent node is suspected; `None`: the node's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detector: Option<Detector>,
    /// The age in seconds from which on a hint may be dropped; `None`: the node's default, which no
    /// run reaches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint_age_s: Option<u64>,
    /// The period in which each pair of replicas compares each partition; `None`: the node's
    /// default. `NEVER_MS`: never in this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anti_entropy_ms: Option<u64>,
    /// The most bytes of hints that a node keeps; `None`: the node's default, which no plan's
    /// clients can reach.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint_bytes_max: Option<u64>,
    /// The most requests of other nodes that a node works on at one time. It refuses more. `None`:
    /// the node's default, which no plan's clients can reach.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_requests_max: Option<u32>,
    /// The most bytes that wait to be sent to one other node; `None`: the node's default, which no
    /// plan's clients can reach.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_queue_bytes: Option<u64>,
    /// How long a client's connection may be idle; `None`: the node's default, which no run
    /// reaches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_idle_ms: Option<u64>,
}

/// The storage engine's sizes, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EngineSettings {
    /// The size at which a memtable becomes a table.
    pub memtable_bytes: u64,
    /// The size of a table that compaction writes.
    pub table_bytes: u64,
    /// The size of a block in a table.
    pub block_bytes: u64,
    /// The size of the cache of unpacked blocks.
    pub cache_bytes: u64,
}

/// A cluster whose owners find each other by gossip, and make the ring once all are known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Founding {
    /// The nodes whose addresses every node gets.
    pub seeds: Vec<NodeNo>,
    /// The nodes that lose their power meanwhile.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub power_losses: Vec<FoundingLoss>,
}

/// A node that loses its power right after its `count`th `event`, unless every node was ready
/// before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FoundingLoss {
    /// The node.
    pub node: NodeNo,
    /// The event.
    pub event: Moment,
    /// The number of that event since the start, from 1.
    pub count: u64,
    /// How long the node has no power.
    pub for_ms: u64,
}

/// The rule by which a silent node is suspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Detector {
    /// Phi accrual: the silence is compared with the heartbeats before.
    Phi,
    /// Missed heartbeats are counted.
    Count,
}

/// One client. It does its operations one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientPlan {
    /// How often it repeats a request whose outcome is open, with the same value.
    pub retries: u32,
    /// How long it waits before a repetition.
    pub retry_pause_ms: u64,
    /// True: the repetition goes to the next node. False: it goes to the same one.
    pub retry_elsewhere: bool,
    /// How long it waits for an answer before it gives up.
    pub patience_ms: u64,
    /// The most operations in a batch: reads and writes that are due within a second. `None`: it
    /// sends no batches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_max: Option<u32>,
    /// The most requests that it sends at once over one connection; `None`: it waits for each
    /// answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pipeline_max: Option<u32>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            replicas: 3,
            read_quorum: Level::Quorum,
            write_quorum: Level::Quorum,
            partitions: 64,
            vnodes: 256,
            sync_always: true,
            request_timeout_ms: 2_000,
            tls: false,
            segment_bytes: 64 << 20,
            engine: None,
            pair_bytes_max: 10 << 10,
            object_bytes_max: None,
            siblings_max: 100,
            pruning: None,
            last_write: Vec::new(),
            requests_in_flight_max: None,
            gossip_interval_ms: None,
            detector: None,
            hint_age_s: None,
            anti_entropy_ms: None,
            hint_bytes_max: None,
            peer_requests_max: None,
            peer_queue_bytes: None,
            http_idle_ms: None,
        }
    }
}

impl Settings {
    /// True if a limit is so small that nodes may refuse requests for that reason alone.
    pub fn is_tight(&self) -> bool {
        self.peer_queue_bytes.is_some()
            || self.http_idle_ms.is_some()
            || self.hint_bytes_max.is_some()
            || self.peer_requests_max.is_some()
    }

    /// False if replicas are compared only where something is unverified. Then hints and read
    /// repair alone make them equal.
    pub fn has_anti_entropy(&self) -> bool {
        self.anti_entropy_ms != Some(NEVER_MS)
    }

    /// The number of replicas that `level` asks for, in one datacenter.
    pub fn count(&self, level: Level) -> u32 {
        level.count(self.replicas)
    }
}

const fn one() -> u32 {
    1
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes fields by reference")]
const fn is_one(n: &u32) -> bool {
    *n == 1
}
