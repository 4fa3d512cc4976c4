//! Evidence about the phase with a healthy core, and about the end of its outages.

use crate::machine::NodeNo;

/// The phase in which outages are the only faults.
#[derive(Clone, Debug, Default)]
pub(crate) struct Core {
    /// The nodes without an outage.
    pub(crate) nodes: Vec<NodeNo>,
    /// The others.
    pub(crate) outside: Vec<NodeNo>,
    pub(crate) from_ns: u64,
    pub(crate) until_ns: u64,
    pub(crate) waits: Vec<Wait>,
    pub(crate) missed: Vec<Missed>,
}

/// A write that the core acked while a home replica was outside.
#[derive(Clone, Debug)]
pub(crate) struct Missed {
    pub(crate) key: String,
    pub(crate) token: u64,
    /// That replica.
    pub(crate) owner: NodeNo,
    /// When the write began.
    pub(crate) from_ns: u64,
}

/// Something for which the harness waited.
#[derive(Clone, Debug)]
pub(crate) struct Wait {
    pub(crate) what: Awaited,
    /// The nodes that take part.
    pub(crate) nodes: Vec<NodeNo>,
    pub(crate) from_ns: u64,
    /// The time that the manual gives it.
    pub(crate) bound_ns: u64,
    /// When it was last seen undone, and what was missing then.
    pub(crate) undone: Option<(u64, starling_harness::report::Finding)>,
    /// What the harness saw that rules it out, as the name of an exemption.
    pub(crate) obstacle: Option<&'static str>,
}

/// What must happen in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(madsim), expect(dead_code, reason = "only a run waits"))]
pub(crate) enum Awaited {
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
