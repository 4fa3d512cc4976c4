//! Evidence about the phase with a healthy core, and about the end of its outages.

use super::Concern;
use crate::machine::NodeNo;

/// The phase in which outages are the only faults.
#[derive(Clone, Debug, Default)]
pub struct Core {
    /// The nodes without an outage.
    pub nodes: Vec<NodeNo>,
    /// The others.
    pub outside: Vec<NodeNo>,
    pub from_ns: u64,
    pub until_ns: u64,
    pub waits: Vec<Wait>,
    pub missed: Vec<Missed>,
}

/// A write that the core acked while a home replica was outside.
#[derive(Clone, Debug)]
pub struct Missed {
    pub key: String,
    pub token: u64,
    /// That replica.
    pub owner: NodeNo,
    /// When the write began.
    pub from_ns: u64,
}

/// Something for which the harness waited.
#[derive(Clone, Debug)]
pub struct Wait {
    pub what: Awaited,
    /// The nodes that take part.
    pub nodes: Vec<NodeNo>,
    pub from_ns: u64,
    /// The time that the manual gives it.
    pub bound_ns: u64,
    /// When it was last seen undone, and what was missing then.
    pub undone: Option<(u64, Missing)>,
    /// What the harness saw that rules it out, as the name of an exemption.
    pub obstacle: Option<&'static str>,
}

/// What has not happened yet.
#[derive(Clone, Debug, Default)]
pub struct Missing {
    /// The same as a part of a sentence.
    pub text: String,
    /// The key that it is about. The history may lack it, since the harness has keys of its own.
    pub key: Option<String>,
    pub concern: Concern,
}

impl From<String> for Missing {
    fn from(text: String) -> Self {
        Self { text, ..Self::default() }
    }
}

/// What must happen in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// A request succeeds whose quorum is in the core.
    Response,
    /// The same for a register with a majority of its replicas in the core.
    Vote,
    /// Hints reach owners that are up.
    Hints,
    /// The [`Missed`] write at this place reaches its owner.
    Handoff(usize),
    /// Replicas that are up become equal.
    Repair,
    /// After the outages, all nodes see each other as up.
    Reunion,
}
