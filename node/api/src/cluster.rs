//! What a node knows of the cluster: `GET /v1/cluster` and the routes below it.

use std::collections::BTreeMap;

bodies! {
    /// The members as one node sees them, and the id of their cluster.
    pub struct FullCluster {
        /// The members, and the node itself.
        #[serde(flatten)]
        pub cluster: Cluster,
        /// The id that keeps clusters of one name apart; null until there is one.
        pub cluster_id: Option<String>,
        /// This node's configured id, until all storage nodes have it and the cluster takes it.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub pending_cluster_id: Option<String>,
    }

    /// The members and their health, and this node's storage.
    pub struct Cluster {
        /// The name of the cluster.
        pub cluster: String,
        /// The node that responds.
        pub node: String,
        /// The id of its data directory.
        pub id: String,
        /// The generation of that directory.
        pub generation: u64,
        /// Its version.
        pub version: String,
        /// True while it serves.
        pub ready: bool,
        /// Its ring.
        pub ring: RingSummary,
        /// All members that it knows, itself included.
        pub members: Vec<Member>,
        /// Its storage engine.
        pub storage: Storage,
        /// The client requests that it is working on.
        pub requests_in_flight: u64,
        /// The state of its transition to a secret, if it is in one.
        pub transition: Option<Transition>,
    }

    /// A ring without its partitions.
    pub struct RingSummary {
        /// It rises with each change.
        pub number: u64,
        /// True while data moves.
        pub open: bool,
        /// The number of partitions.
        pub partitions: u64,
        /// The replication factor in all datacenters together.
        pub n: u64,
        /// The replication factor of each datacenter.
        pub datacenters: BTreeMap<String, u64>,
        /// Equal on all nodes that have this ring.
        pub digest: String,
    }

    /// One member. Of one that was never heard of, only the configuration is known.
    pub struct Member {
        /// Its name.
        pub name: String,
        /// up, suspect, down, unreachable, stopped or unknown.
        pub status: String,
        /// Why it has that status.
        pub reasons: String,
        /// Its zone.
        pub zone: String,
        /// Its datacenter.
        pub datacenter: String,
        /// Its weight; 0 for a proxy.
        pub vnodes: u64,
        /// How long it has had that status.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub since_ms: Option<u64>,
        /// The members that suspect it.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub suspected_by: Option<Vec<String>>,
        /// Its last heartbeat.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub heartbeat: Option<u64>,
        /// The time since that came.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub heartbeat_age_ms: Option<u64>,
        /// The suspicion level of the failure detector.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub phi: Option<f64>,
        /// The id of its data directory.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub id: String,
        /// The generation of that directory.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub generation: Option<u64>,
        /// It rises when the member refutes a suspicion.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub incarnation: Option<u64>,
        /// Its client requests in flight.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub load: Option<u64>,
        /// Its address for other nodes.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub rpc: String,
        /// Its address for clients.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub http: String,
        /// Its share of all replicas, if it is in the ring.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub share: Option<f64>,
        /// The number of those replicas.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub replicas: Option<u64>,
        /// The connection to it, if it is another node of the ring.
        #[serde(flatten)]
        pub link: Option<Link>,
    }

    /// The storage engine of a node.
    pub struct Storage {
        /// Entries in memtables and tables. A key may have several.
        pub keys: u64,
        /// The size of the memtables.
        pub memtable_bytes: u64,
        /// The size of the commit log.
        pub log_bytes: u64,
        /// Its files.
        pub log_segments: u64,
        /// Why the log takes no writes.
        pub stalled: Option<String>,
        /// The number of tables.
        pub tables: u64,
        /// Their size.
        pub table_bytes: u64,
        /// Why no table can be written.
        pub tables_stalled: Option<String>,
        /// Token ranges whose copy may lack writes.
        pub unverified_ranges: u64,
        /// The partitions that the node holds.
        pub partitions: u64,
        /// Those whose copy may lack writes.
        pub unverified_partitions: u64,
    }

    /// Requests that will be refused after the transition to a secret.
    pub struct Transition {
        /// Their number since the start.
        pub unready_requests: u64,
        /// The address of the last one.
        pub last_client: Option<String>,
        /// The time since the last one, or since the start.
        pub quiet_ms: u64,
    }

    /// The hints that a node keeps.
    pub struct Hints {
        /// The node.
        pub node: String,
        /// Those for whom it keeps any.
        pub owners: Vec<OwnerHints>,
    }

    /// The hints for one owner.
    pub struct OwnerHints {
        /// A node, or `@` and a datacenter.
        pub owner: String,
        /// The number of hints.
        pub count: u64,
        /// Their size.
        pub bytes: u64,
        /// The age of the oldest.
        pub oldest_ms: u64,
        /// Hints that are delivered in a second.
        pub rate_per_s: f64,
        /// The time until all are delivered, at that rate.
        pub drain_s: Option<f64>,
        /// What the delivery is doing.
        pub state: String,
    }

    /// A page of keys with siblings.
    pub struct Conflicts {
        /// The node that lists them.
        pub node: String,
        /// The keys.
        pub conflicts: Vec<Conflict>,
        /// `after` for the next page; null on the last one.
        pub next: Option<String>,
    }

    /// A key with siblings.
    pub struct Conflict {
        /// Its bucket.
        #[schemars(schema_with = "crate::schema::bucket_schema")]
        pub bucket: String,
        /// The key.
        #[schemars(schema_with = "crate::schema::key_schema")]
        pub key: String,
        /// The number of its values.
        pub siblings: u64,
        /// Their size.
        pub bytes: u64,
        /// When the last one was written.
        #[schemars(extend("format" = "date-time"))]
        pub written_at: String,
    }

    /// The keys that clients of a node use most.
    pub struct HotKeys {
        /// The node.
        pub node: String,
        /// The time that the sample covers.
        pub period_ms: u64,
        /// The requests in the sample.
        pub sampled: u64,
        /// The keys, the hottest first.
        pub keys: Vec<HotKey>,
    }

    /// A key that is used much.
    pub struct HotKey {
        /// Its bucket.
        pub bucket: String,
        /// The key.
        pub key: String,
        /// Its share of the requests.
        pub share: f64,
        /// Its reads in a second.
        pub reads_per_s: f64,
        /// Its writes in a second.
        pub writes_per_s: f64,
    }

    /// The background work of a node.
    pub struct Work {
        /// The node.
        pub node: String,
        /// One entry for each kind of work.
        pub workers: Vec<Worker>,
    }

    /// One kind of background work.
    pub struct Worker {
        /// Its name.
        pub name: String,
        /// What it is doing.
        pub doing: String,
        /// How much of that is done.
        pub done: Option<u64>,
        /// How much there is.
        pub all: Option<u64>,
        /// What those numbers count.
        pub of: Option<String>,
        /// What holds it up.
        pub waits_for: Option<String>,
    }

    /// The preference list of each partition.
    pub struct Ring {
        /// Equal on all nodes that have this ring.
        pub digest: String,
        /// The replication factor in all datacenters together.
        pub n: u64,
        /// What each node holds.
        pub shares: BTreeMap<String, Share>,
        /// The partitions, in their order.
        pub partitions: Vec<Preference>,
    }

    /// What one node holds.
    pub struct Share {
        /// The number of its replicas.
        pub replicas: u64,
        /// Their share of all.
        pub share: f64,
    }

    /// The preference list of one partition.
    pub struct Preference {
        /// Its number.
        pub partition: u32,
        /// Its home replicas.
        pub home: Vec<String>,
        /// The nodes that stand in for them, in their order.
        pub fallbacks: Vec<String>,
    }

    /// Where a key lives.
    pub struct Place {
        /// Its bucket.
        #[schemars(schema_with = "crate::schema::bucket_schema")]
        pub bucket: String,
        /// The key.
        #[schemars(schema_with = "crate::schema::key_schema")]
        pub key: String,
        /// Its position on the ring.
        pub token: String,
        /// Its partition.
        pub partition: u32,
        /// Its home replicas.
        pub home: Vec<Replica>,
        /// The nodes that stand in for them, in their order.
        pub fallbacks: Vec<Replica>,
    }

    /// A node in a preference list.
    pub struct Replica {
        /// Its name.
        pub name: String,
        /// Its datacenter.
        pub datacenter: String,
        /// True if it can be reached.
        pub up: bool,
    }

    /// What each replica holds of a key, and what a client gets.
    pub struct Copies {
        /// Its bucket.
        #[schemars(schema_with = "crate::schema::bucket_schema")]
        pub bucket: String,
        /// The key.
        #[schemars(schema_with = "crate::schema::key_schema")]
        pub key: String,
        /// Its position on the ring.
        pub token: String,
        /// Its partition.
        pub partition: u32,
        /// The number of all partitions.
        pub partitions: u64,
        /// The copies of the home replicas.
        pub copies: Vec<NodeCopy>,
        /// The hints of the key.
        pub hints: Vec<NodeCopy>,
        /// The result of a read.
        pub answer: Read,
    }

    /// What one node holds of a key.
    pub struct NodeCopy {
        /// The node.
        pub node: String,
        /// Its datacenter.
        pub datacenter: String,
        /// object, nothing, unverified, away or hint.
        pub holds: String,
        /// The values, if it holds an object or a hint.
        pub values: Option<Vec<Text>>,
        /// True if a read returns just this.
        pub is_answer: bool,
    }

    /// The result of a read.
    pub struct Read {
        /// The values, unless the read failed.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub values: Option<Vec<Text>>,
        /// Their causal context.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub context: Option<String>,
        /// Why the read failed.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub problem: Option<String>,
    }

    /// One value as text, so that a browser can write it back unchanged.
    #[derive(PartialEq)]
    pub struct Text {
        /// Its JSON, unless it is a delete.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub text: Option<String>,
        /// True for a delete.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub deleted: bool,
        /// When it was written.
        #[schemars(extend("format" = "date-time"))]
        pub written_at: String,
        /// When a value expires; null if it does not.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub expires_at: Option<Option<String>>,
    }
}

/// The connection to a member.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct Link {
    /// True if requests go to it.
    #[serde(default)]
    pub live: bool,
    /// The round-trip time.
    pub rtt_ms: Option<f64>,
    /// Why there is no connection.
    pub error: Option<String>,
}
