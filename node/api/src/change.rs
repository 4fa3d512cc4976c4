//! Changes of the ring: plan, commit, progress, and whether a node may stop.

use std::collections::BTreeMap;

/// A change as an operator asks for it: nodes by their names.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, serde::Deserialize, serde::Serialize, schemars::JsonSchema,
)]
#[serde(default, deny_unknown_fields)]
pub struct Asked {
    /// Nodes that are to hold data; "all": every live one that holds none and is no proxy.
    pub join: Vec<String>,
    /// Nodes that are to give their data away.
    pub leave: Vec<String>,
    /// Nodes that are gone for good.
    pub remove: Vec<String>,
    /// Nodes that are gone with too many others for a majority, or with the only copies of keys.
    pub lost: Vec<String>,
    /// Nodes that are missing while others wait to be admitted. They stay members.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub without: Vec<String>,
    /// Nodes that others replace, each with the new one.
    pub replace: BTreeMap<String, String>,
    /// New vnodes of nodes.
    pub weight: BTreeMap<String, u32>,
    /// New zones of nodes.
    pub zone: BTreeMap<String, String>,
    /// The new number of copies of each key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<u8>,
    /// The datacenter in which it changes. It may be left out if there is only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datacenter: Option<String>,
    /// Replicas may lie in fewer zones than now.
    pub fewer_zones: bool,
}

/// A change, and the plan that the operator has seen.
#[derive(Clone, Debug, serde::Deserialize, serde::Serialize, schemars::JsonSchema)]
pub struct Commit<C = Asked> {
    /// The number of the ring that was planned on.
    pub after: u64,
    /// The digest that the plan had.
    pub digest: String,
    /// The change.
    #[serde(flatten)]
    pub change: C,
}

bodies! {
    /// A change that was made.
    pub struct Committed {
        /// The number of the new ring.
        pub ring: u64,
    }

    /// What a change would do.
    pub struct Plan {
        /// The number of the ring that it changes.
        pub after: u64,
        /// The number of the next ring.
        pub ring: u64,
        /// The digest of the next ring.
        pub digest: String,
        /// The replication factor in all datacenters together.
        pub copies: u64,
        /// The replication factor of each datacenter.
        pub datacenters: BTreeMap<String, u64>,
        /// The partitions of which all copies are given up.
        pub partitions_lost: u64,
        /// Further partitions in which only the nodes that are given up may have an acked write.
        pub partitions_at_risk: u64,
        /// The number of all partitions.
        pub partitions: u64,
        /// The replicas that move.
        pub moves: u64,
        /// Their estimated size.
        pub moves_bytes: u64,
        /// The most that a node moves in a second.
        pub bytes_per_s: u64,
        /// The nodes before and after it.
        pub nodes: Vec<Share>,
        /// True if data of the change before still moves.
        pub open: bool,
    }

    /// What a node holds now and after a change.
    pub struct Share {
        /// Its name.
        pub name: String,
        /// Its zone.
        pub zone: String,
        /// Its datacenter.
        pub datacenter: String,
        /// Its weight.
        pub vnodes: u64,
        /// The partitions that it holds now.
        pub now: u64,
        /// Those that it holds after the change.
        pub then: u64,
        /// Those that it receives.
        pub receives: u64,
        /// Their estimated size.
        pub receives_bytes: u64,
        /// The free space on its disk, if that is known.
        pub free_bytes: Option<u64>,
        /// True if it gives all its data away.
        pub leaves: bool,
    }

    /// What still moves.
    pub struct Change {
        /// The number of the ring.
        pub ring: u64,
        /// True while data moves.
        pub open: bool,
        /// The number of all partitions.
        pub partitions: u64,
        /// The replication factor in the end, in all datacenters together.
        pub copies: u64,
        /// The same for each datacenter.
        pub datacenters: BTreeMap<String, u64>,
        /// The replication factor that reads use now.
        pub copies_now: u64,
        /// The nodes.
        pub nodes: Vec<Moving>,
    }

    /// What one node still has to move. The counts are left out if it does not respond.
    pub struct Moving {
        /// Its name.
        pub name: String,
        /// Its datacenter.
        pub datacenter: Option<String>,
        /// True if it gives all its data away.
        pub leaves: bool,
        /// True if it responds.
        pub answers: bool,
        /// Why it takes no writes, such as a full disk.
        pub stalled: Option<String>,
        /// The partitions that it holds in the end.
        pub then: u64,
        /// Its counts.
        #[serde(flatten)]
        pub moves: Option<Moves>,
    }

    /// The counts of a node that responds.
    pub struct Moves {
        /// The number of its ring.
        pub ring: u64,
        /// The partitions that it holds.
        pub held: u64,
        /// Those that it has yet to get.
        pub to_receive: u64,
        /// Those that it has yet to give away or remove.
        pub to_give: u64,
        /// What it has received.
        pub received_bytes: u64,
        /// The size of its data.
        pub data_bytes: u64,
        /// The hints that it keeps.
        pub hints: u64,
        /// The partitions whose copy may lack writes.
        pub unverified: u64,
    }

    /// Whether every partition keeps its quorums without a node.
    pub struct MayStop {
        /// That node.
        pub node: String,
        /// True if it may stop.
        pub may_stop: bool,
        /// Why not.
        pub reasons: Vec<String>,
    }
}
