//! What the checks of [notes](crate::evidence::Note) need beside them.

use crate::evidence::KeyIndex;
use crate::machine::NodeNo;

/// What is known of the steps of nodes.
#[derive(Clone, Debug, Default)]
pub struct Protocol {
    /// The token of each key. Empty: unknown.
    pub tokens: Vec<u64>,
    /// Which processes nodes had the records of, in order.
    pub records: Vec<Record>,
    /// What the harness found after healing.
    pub probes: Vec<Probe>,
    /// True if the plan removes a node or changes N. Then nodes refuse peers with an older ring.
    pub has_fences: bool,
    /// The least time between the two surveys of a tombstone, by the clock of a node.
    pub quiet_ns: u64,
}

impl Protocol {
    /// A number that keys share only if they share their token.
    pub(crate) fn token(&self, key: KeyIndex) -> u64 {
        self.tokens.get(key.0 as usize).copied().unwrap_or(key.0.into())
    }
}

/// `observer` has the record of a process of `subject`.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    pub at_ns: u64,
    pub observer: NodeNo,
    pub subject: NodeNo,
    /// When that process started; `None`: it is a copy on another machine, or a placeholder.
    pub start_ns: Option<u64>,
}

/// One finding of the harness after healing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// It waited for equal and verified replicas without hints, at most for `bound_ms`.
    Converged { in_time: bool, bound_ms: u64 },
    /// It compared the hash trees of a node with its data. `wrong`: a partition that differs.
    Trees { node: NodeNo, wrong: Option<u32> },
    /// It waited for the collection of all tombstones, at most for `bound_ms`.
    Collected { left: Option<KeyIndex>, bound_ms: u64 },
}
