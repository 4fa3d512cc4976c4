//! The routes of operators: repair, snapshots, the quarantine, debugging, and the index.

use std::collections::BTreeMap;

bodies! {
    /// When each home partition was compared with which replicas, and which may lack writes.
    pub struct Repair {
        /// The node.
        pub node: String,
        /// The period of anti-entropy.
        pub period_ms: u64,
        /// True while a comparison that was asked for goes on.
        pub busy: bool,
        /// What exchanges may move in a second now.
        pub bytes_per_s: u64,
        /// The same while no client waits.
        pub bytes_per_s_max: u64,
        /// True if exchanges are slowed for the sake of clients.
        pub clients_wait: bool,
        /// Deleted and expired keys that wait for their collection.
        pub collectable_keys: u64,
        /// Those that were collected.
        pub forgotten: u64,
        /// The partitions whose copy may lack writes.
        pub unverified: u64,
        /// The home partitions.
        pub partitions: Vec<Partition>,
        /// The partitions that were rebuilt while another replica was away.
        pub incomplete: Vec<u32>,
        /// The nodes that are away while this node's directory waits for its admission.
        pub awaited: Vec<String>,
    }

    /// The state of one home partition.
    pub struct Partition {
        /// Its number.
        pub partition: u32,
        /// The root of its hash tree; null while that is built.
        pub root: Option<String>,
        /// Its keys.
        pub keys: u64,
        /// True if the copy may lack writes.
        pub unverified: bool,
        /// The keys that exchanges have sent.
        pub keys_sent: u64,
        /// Those that they have received.
        pub keys_received: u64,
        /// The last comparison with each replica.
        pub exchanges: Vec<Exchange>,
    }

    /// The last comparison with one replica.
    pub struct Exchange {
        /// Its node.
        pub with: String,
        /// The time since then; null if this node has made none.
        pub ago_ms: Option<u64>,
    }

    /// A comparison that has begun.
    pub struct RepairBegun {
        /// Its partition; null for all.
        pub partition: Option<u32>,
    }

    /// A snapshot that was made.
    pub struct Snapshot {
        /// Its directory on the node's machine.
        pub folder: String,
        /// Its tables.
        pub tables: u64,
        /// Their size.
        pub bytes: u64,
        /// Their entries.
        pub entries: u64,
        /// Its hints.
        pub hints: u64,
    }

    /// The size of a node's tables and log around a compaction.
    pub struct Compacted {
        /// Before it.
        pub bytes_before: u64,
        /// After it.
        pub bytes_after: u64,
    }

    /// What a node has quarantined.
    pub struct Quarantine {
        /// Its directory on the node's machine.
        pub folder: String,
        /// Damaged tables.
        pub tables: u64,
        /// Values.
        pub values: u64,
        /// Values that were discarded while it was full.
        pub overflow: u64,
    }

    /// A summary of routes and limits.
    pub struct Index {
        /// The version of the node.
        pub version: String,
        /// The path of the OpenAPI description.
        pub description: String,
        /// What each route does.
        pub routes: BTreeMap<String, String>,
        /// The limits of requests.
        pub limits: BTreeMap<String, u64>,
    }

    /// One event of the flight recorder. Further fields depend on its kind.
    pub struct Event {
        /// When it happened.
        pub time: String,
        /// The node.
        pub node: String,
        /// Its kind.
        pub event: String,
    }

    /// The gauges at one time. Each is a further field.
    pub struct Gauges {
        /// That time.
        pub time: String,
        /// The node.
        pub node: String,
    }

    /// The configuration of a node. Further fields are as in its file.
    pub struct Settings {
        /// The name of the cluster.
        pub cluster: String,
        /// The name of the node.
        pub node: String,
    }

    /// An OpenAPI document.
    pub struct Description {
        /// The version of OpenAPI.
        pub openapi: String,
        /// The routes.
        pub paths: BTreeMap<String, serde_json::Value>,
    }
}
