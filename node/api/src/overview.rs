//! `GET /v1/cluster/overview`. With a hundred nodes it has some 20 KB, so zeros and empty lists are
//! left out.

use std::collections::BTreeMap;

bodies! {
    /// What all nodes tell about themselves, and what is wrong.
    pub struct Overview {
        /// The name of the cluster.
        pub cluster: String,
        /// The node that responds.
        pub node: String,
        /// Its version.
        pub version: String,
        /// The time since the nodes were asked.
        pub age_ms: u64,
        /// What is wrong, the worst first.
        pub findings: Vec<Finding>,
        /// The ring.
        pub ring: Ring,
        /// The members.
        pub nodes: Vec<Node>,
    }

    /// Something that is wrong.
    pub struct Finding {
        /// What.
        pub what: String,
        /// For how long.
        pub since_ms: Option<u64>,
        /// What to do.
        pub todo: String,
    }

    /// The state of the ring.
    pub struct Ring {
        /// It rises with each change.
        pub number: u64,
        /// The replication factor.
        pub copies: u64,
        /// The number of partitions.
        pub partitions: u64,
        /// True while data moves.
        pub open: bool,
        /// For how long no data has moved.
        pub still_ms: u64,
    }

    /// One member.
    pub struct Node {
        /// Its name.
        pub name: String,
        /// Its datacenter.
        pub datacenter: String,
        /// Its address for clients.
        pub http: String,
        /// False for a proxy.
        pub holds_data: bool,
        /// Its status.
        pub health: String,
        /// How long it has had that status.
        pub since_ms: Option<u64>,
        /// report, or none.
        pub answers: String,
        /// The reads of its clients.
        pub reads: Option<Traffic>,
        /// Their writes.
        pub writes: Option<Traffic>,
        /// The partitions that it holds.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub held: u64,
        /// Those whose copy may lack writes.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub unverified: u64,
        /// The partitions that it has yet to get.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub to_receive: u64,
        /// Those that it has yet to give away.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub to_give: u64,
        /// The size of its data.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub data_bytes: u64,
        /// The status of each member that it does not take for up.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub doubts: BTreeMap<String, String>,
        /// The number of hints that it keeps for each owner.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub hints: BTreeMap<String, u64>,
    }

    /// Requests of one kind.
    pub struct Traffic {
        /// Their number in a second.
        pub per_s: f64,
        /// The p99 of their latency.
        pub p99_ms: Option<f64>,
    }
}
