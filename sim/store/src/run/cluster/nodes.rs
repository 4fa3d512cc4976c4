//! What runs on the machines of nodes: Starling's node, or a simple store in tests.

use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use crate::evidence::operator::Placement;
use crate::evidence::{Ring, View};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

/// Makes nodes.
pub(crate) trait Nodes: Send + Sync + 'static {
    /// Runs one process of one node until it ends or is killed. Returns why it ended.
    fn boot(&self, site: Site) -> Pin<Box<dyn Future<Output = String> + Send>>;

    /// What its nodes can do beyond storing and answering.
    fn abilities(&self) -> Abilities {
        Abilities::default()
    }

    /// The nodes that must be restarted when the faults end, since they are of another version.
    fn to_be_upgraded(&self) -> Vec<NodeNo> {
        Vec::new()
    }

    /// True if the last release has run on the directory of `node`, or is the next to open it.
    fn meets_last_release(&self, _node: NodeNo) -> bool {
        false
    }
}

/// What nodes can do beyond storing and answering.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Abilities {
    /// Nodes gossip, and agree in the end which members are up.
    pub(crate) gossips: bool,
    /// Nodes take writes for each other, and keep hints.
    pub(crate) hints: bool,
    /// Nodes make their replicas equal without any client.
    pub(crate) heals: bool,
    /// Nodes join and leave the ring.
    pub(crate) changes_ring: bool,
    /// All nodes note their steps, as the oracle wants them.
    pub(crate) tells_steps: bool,
}

/// What a node's process gets.
pub(crate) struct Site {
    /// True for the first process of its node.
    pub(crate) is_first: bool,
    /// The plan.
    pub(crate) plan: Arc<ClusterPlan>,
    /// The node.
    pub(crate) node: NodeNo,
    /// The address, if it is not the one that the others know.
    pub(crate) elsewhere: Option<IpAddr>,
    /// Questions of the harness. The node's machine answers them.
    pub(crate) questions: mpsc::UnboundedReceiver<Question>,
}

/// A question of the harness to a node, past its services.
#[derive(Debug)]
pub enum Question {
    /// The home replicas of each of these keys, primary first.
    Homes(Vec<String>, oneshot::Sender<Vec<Vec<NodeNo>>>),
    /// What the node holds for each of these keys, encoded.
    Copies(Vec<String>, oneshot::Sender<Vec<Option<Vec<u8>>>>),
    /// Does all that it holds become durable within this time?
    Synced(Duration, oneshot::Sender<bool>),
    /// Stores a write of this key on this node alone, as if its copies were lost on the way. With
    /// an owner, it is a hint for that one. The answer comes once it is stored or refused.
    Plant(String, Option<NodeNo>, oneshot::Sender<()>),
    /// Lets this process keep any amount of hints.
    LiftHintLimit,
    /// The id of the node.
    Id(oneshot::Sender<u64>),
    /// Is some of what it holds unverified? Only for nodes that heal.
    UnverifiedRanges(oneshot::Sender<bool>),
    /// How do its trees compare with its data? Only for nodes that heal.
    Trees(oneshot::Sender<Trees>),
    /// What does it list of the cluster? Only for nodes that gossip.
    View(oneshot::Sender<View>),
    /// For which owners does it hold hints, and how many? Only for nodes that keep any.
    HintsLeft(oneshot::Sender<Vec<(NodeNo, Vec<u64>)>>),
    /// What is its ring, if the number is higher than `known`? Only for nodes whose ring changes.
    Ring {
        /// The number of a ring that the harness knows.
        known: u64,
        /// The keys whose homes are to be told.
        keys: Arc<[String]>,
        /// Takes the answer.
        answer: oneshot::Sender<Option<Ring>>,
    },
    /// The storage nodes and the voters of its ring. Only for nodes whose ring changes.
    Owners(oneshot::Sender<Owners>),
    /// Each count of work in flight, with its name.
    InFlight(oneshot::Sender<Vec<(&'static str, usize)>>),
    /// The readings of all gauges.
    Gauges(oneshot::Sender<Vec<Gauge>>),
}

/// How the trees of a node compare with its data.
#[derive(Clone, Debug, Default)]
pub struct Trees {
    /// The number of trees that are not built yet.
    pub unready: u64,
    /// The partitions whose trees differ from those of a scan.
    pub wrong: Vec<u32>,
}

/// One reading of a gauge.
#[derive(Debug)]
pub struct Gauge {
    /// The name of the gauge, with its unit.
    pub name: &'static str,
    /// The reading.
    pub value: u64,
    /// The bound.
    pub bound: u64,
}

/// The storage nodes of a ring, and its voters.
pub type Owners = (Vec<(NodeNo, Placement)>, Vec<NodeNo>);
