//! What nodes noted of each other and of hints, for the checks of gossip and hinted handoff.
//!
//! It comes from the nodes' typed events, and from what each node lists at the end. The oracle
//! compares it with what the harness did to machines and links, and trusts no node's reasons. Times
//! are nanoseconds of simulated true time.

use super::KeyIndex;
use crate::machine::NodeNo;

/// What nodes believed of each other. Only for runs whose nodes gossip.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Membership {
    /// Every process of every node, in the order of their starts.
    pub processes: Vec<Process>,
    /// Every change of a belief that a node noted, in the order of their times.
    pub beliefs: Vec<Belief>,
    /// What each node lists after healing, in the order of the nodes. Empty for a run that was cut
    /// short.
    pub views: Vec<View>,
    /// The number of members, proxies included.
    pub members: u32,
    /// When the run was over.
    pub end_ns: u64,
    /// The longest time until a node that is gone is down at every other that is well.
    pub down_within_ns: u64,
    /// The longest delay of a packet on a slow link.
    pub late_ns: u64,
    /// The interval of gossip.
    pub interval_ns: u64,
}

/// One process of one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Process {
    /// The node.
    pub node: NodeNo,
    /// When it was started.
    pub start_ns: u64,
    /// When it ended, and how; `None`: it ran until the end of the run.
    pub end: Option<(u64, Ending)>,
}

/// How a process ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// The process ended by itself or was asked to. It may have said goodbye.
    Exit,
    /// The process was killed, or its machine lost its power. It may have been stopping.
    Killed,
}

/// From `at_ns` on, `observer` takes `subject` for this.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Belief {
    /// The node that believes it. A belief ends with the observer's process.
    pub observer: NodeNo,
    /// The node that it is about.
    pub subject: NodeNo,
    /// The time from which on it does.
    pub at_ns: u64,
    /// What the subject is taken for.
    pub state: Health,
}

/// What one node may take another for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Health {
    /// Told of by others, never heard.
    Unknown,
    /// Alive.
    Up,
    /// Silent, as this observer alone sees it.
    Suspect,
    /// In another datacenter, of which this observer hears no node.
    Unreachable,
    /// Dead, as several nodes found.
    Down,
    /// Gone after a goodbye.
    Stopped,
}

impl Health {
    /// Its name in reports.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Unreachable => "unreachable",
            Self::Down => "down",
            Self::Stopped => "stopped",
        }
    }
}

/// What one node lists of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct View {
    /// The node that was asked.
    pub node: NodeNo,
    /// The members by name, itself among them.
    pub members: Vec<Listed>,
    /// The digest of its partition table.
    pub ring: u64,
}

/// One row of a [`View`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Listed {
    /// The member's name.
    pub name: String,
    /// What it is taken for.
    pub health: Health,
    /// The incarnation of the member's process.
    pub incarnation: u64,
}

/// What became of hints. Only for runs whose nodes keep any.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Hints {
    /// What nodes noted, in the order of their times.
    pub steps: Vec<HintNote>,
    /// What is still held after healing; `None`: the run was cut short.
    pub left: Option<Vec<HintsLeft>>,
    /// The age from which on a hint may be dropped.
    pub age_ns: u64,
    /// The longest time from a node's note until the hint is in its log, if its disk is well.
    pub durable_ns: u64,
}

/// One thing that a node noted about a hint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HintNote {
    /// When.
    pub at_ns: u64,
    /// The node that holds, or held, the hint.
    pub holder: NodeNo,
    /// The home replica that it is for.
    pub owner: NodeNo,
    /// The key. Of keys that share a token, the first one.
    pub key: KeyIndex,
    /// The change.
    pub what: HintChange,
}

/// What a node does with a hint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HintChange {
    /// The node took it, or merged it into one that it held.
    Stored,
    /// The node dropped it after its owner's durable ack.
    Delivered,
    /// The node dropped it for its age.
    Expired,
    /// The node dropped it after it gave the object to all present owners of the key.
    Reresolved,
}

/// Hints that a node holds for an owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HintsLeft {
    /// The node that holds them.
    pub holder: NodeNo,
    /// The home replica that they are for.
    pub owner: NodeNo,
    /// Their number.
    pub count: u64,
}
