//! The plan of a run with a whole cluster.

use serde::{Deserialize, Serialize};
use starling_harness::plan::{Guards, RemovedSwitch, Reseed};

use super::access::Access;
use super::contract::Contract;
use super::deadlines::Deadline;
use super::extras::{ChangeOption, Creation, Crowd, Names, Neighbor, Registers, Stop};
use super::outage::Outage;
use super::{
    ClientPlan, Expect, Founding, Length, Links, NodePlan, Operation, PlannedFault, RingChange,
    Settings, StoreFault,
};
use crate::machine::{ClientNo, NodeNo};

/// All that one run will do. Each field is a field of the plan file. Those after `operations` are
/// options, whose default means "not used".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
pub struct ClusterPlan {
    /// The format's version: [`VERSION`](super::VERSION).
    pub version: u32,
    /// The seed of this plan, and of all random draws while it runs.
    pub seed: u64,
    /// Why the plan is kept, for files in `seeds/`.
    #[serde(default)]
    pub about: String,
    /// What a regression plan must reach.
    #[serde(default)]
    pub guards: Guards,
    /// What was found when this plan was run. A replay compares.
    #[serde(default)]
    pub expect: Option<Expect>,
    /// The mutant that is switched on; `None`: the nodes run as they are.
    #[serde(default)]
    pub mutant: Option<String>,
    /// The [rare paths](crate::events::RARE) of the node that are switched on.
    #[serde(default)]
    pub rare: Vec<String>,
    /// How long it runs.
    pub length: Length,
    /// The nodes, in the order of their numbers: the first is n1.
    pub nodes: Vec<NodePlan>,
    /// The settings that all nodes share.
    #[serde(default)]
    pub settings: Settings,
    /// How the cluster starts; `None`: every node gets the list of all nodes.
    #[serde(default)]
    pub founding: Option<Founding>,
    /// What links are like when no fault is on them.
    pub links: Links,
    /// The clients, in the order of their numbers: the first is c1.
    pub clients: Vec<ClientPlan>,
    /// The changes of the ring, in their order. Each begins when the one before is made.
    #[serde(default)]
    pub changes: Vec<RingChange>,
    /// What goes wrong. The order decides which of two faults at one time begins first.
    pub faults: Vec<PlannedFault>,
    /// What clients do, in the order of their moments.
    pub operations: Vec<Operation>,
    /// Nodes require access tokens.
    #[serde(default)]
    pub access: Option<Access>,
    /// The spares that join in the first ring change do so by themselves, with this `autojoin_s`.
    /// If a later change has the same nodes join, they are restarted and do so again.
    #[serde(default)]
    pub autojoin_s: Option<u64>,
    /// Further options of ring changes.
    #[serde(default)]
    pub change_options: Vec<ChangeOption>,
    /// One short load runs before the faults and after healing, and must do equally well.
    #[serde(default)]
    pub checkup: bool,
    /// What the store must do during the faults.
    #[serde(default)]
    pub contract: Option<Contract>,
    /// The clients whose reads send no token when they wait, and so wait for a value.
    #[serde(default)]
    pub creation_clients: Vec<ClientNo>,
    /// The buckets that operators create, in the order of their times.
    #[serde(default)]
    pub creations: Vec<Creation>,
    /// After healing, many clients use one key of each policy.
    #[serde(default)]
    pub crowd: Option<Crowd>,
    /// Requests that must succeed, beside those that the contract marks.
    #[serde(default)]
    pub deadlines: Vec<Deadline>,
    /// The size of memtables until a node's first restart. A larger one leaves it a long log.
    #[serde(default)]
    pub first_memtable_bytes: Option<u64>,
    /// The operations of each batch have one time. Otherwise a batch also takes those of the next
    /// second, and the run begins by moving them.
    #[serde(default)]
    pub formed_batches: bool,
    /// The clients that send level `global` in place of `each`, for plain reads and writes.
    #[serde(default)]
    pub global_clients: Vec<ClientNo>,
    /// An operator asks for the status and `may-stop` with this pause, and stops no node.
    #[serde(default)]
    pub inspect_every_ms: Option<u64>,
    #[serde(default, skip_serializing)]
    pub linux_tcp: RemovedSwitch,
    /// Configs have names in place of addresses.
    #[serde(default)]
    pub names: Option<Names>,
    /// A second cluster takes an address that a node has left.
    #[serde(default)]
    pub neighbor: Option<Neighbor>,
    /// The faults that stay for a last phase, when all others end.
    #[serde(default)]
    pub outages: Vec<Outage>,
    /// Listings of a bucket whose `limit` is a multiple of 3 ask for the prefix `k1`.
    #[serde(default)]
    pub prefix_listings: bool,
    /// Further clients use the keys of a linearizable bucket.
    #[serde(default)]
    pub registers: Option<Registers>,
    /// The moments from which on the run has another future.
    #[serde(default)]
    pub reseed: Vec<Reseed>,
    /// The nodes that an operator stops if `may-stop` allows it, in the order of their times.
    #[serde(default)]
    pub stops: Vec<Stop>,
    /// A request without `sloppy` is strict. Otherwise the nodes have `replication.sloppy`.
    #[serde(default)]
    pub strict_by_default: bool,
}

impl ClusterPlan {
    /// The numbers of all nodes, ascending.
    pub fn node_numbers(&self) -> Vec<NodeNo> {
        NodeNo::first(self.nodes.len()).collect()
    }

    /// The numbers of all clients, ascending.
    pub fn client_numbers(&self) -> Vec<ClientNo> {
        (1..).map(ClientNo).take(self.clients.len()).collect()
    }

    /// The number of the observer, the client that reads every key at the end. It comes after all
    /// others.
    pub fn observer(&self) -> ClientNo {
        ClientNo(self.clients.len() as u32 + 1)
    }

    /// The numbers of the nodes that keep data when the cluster begins, ascending.
    pub fn owners(&self) -> Vec<NodeNo> {
        let numbered = self.node_numbers().into_iter().zip(&self.nodes);
        let owning = numbered.filter(|(_, node)| !node.proxy && !node.spare);
        owning.map(|(number, _)| number).collect()
    }

    /// The number of datacenters that keep data.
    pub fn datacenters(&self) -> u32 {
        let inside =
            |at: &u32| self.owners().iter().any(|n| self.nodes[n.index()].datacenter == *at);
        (1..=self.nodes.len() as u32 + 1).filter(inside).count() as u32
    }

    /// All keys that operations touch, sorted, each once.
    pub fn keys(&self) -> Vec<String> {
        let mut keys: Vec<String> = self.operations.iter().map(|op| op.key.clone()).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// The faults that can make a request fail. Short reads and writes cannot.
    pub(crate) fn disturbances(&self) -> impl Iterator<Item = &PlannedFault> {
        self.faults.iter().filter(|fault| !matches!(fault.what, StoreFault::ShortIo { .. }))
    }

    /// True if it has such a fault.
    pub(crate) fn has_disturbances(&self) -> bool {
        self.disturbances().next().is_some()
    }

    /// The node of each fault `new_address`.
    pub(crate) fn movers(&self) -> Vec<NodeNo> {
        let kinds = self.faults.iter().map(|fault| &fault.what);
        let moves = kinds.filter(|what| matches!(what, StoreFault::NewAddress { .. }));
        moves.flat_map(StoreFault::nodes).collect()
    }

    /// The name of the machine with this number. Numbers follow the order in which a run adds
    /// machines: nodes, clients, the observer, operators. The harness is number 0.
    pub fn machine_name(&self, number: u32) -> String {
        let number = number as usize;
        let (nodes, clients) = (self.nodes.len(), self.clients.len());
        match number {
            0 => "harness".to_owned(),
            n if n <= nodes => format!("n{n}"),
            n if n <= nodes + clients => format!("c{}", n - nodes),
            _ => "observer".to_owned(),
        }
    }
}
