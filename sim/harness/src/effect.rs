//! The effects of injected faults: what went wrong, where, and from when until when.
//!
//! A plan names a cause, such as "rolling restart" ([`FaultKind`](crate::plan::FaultKind)). The run
//! writes down its effects, such as "n2 was down from 3 s to 5 s". Oracles know only effects, and
//! each asks whether one of them explains what it sees.

use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// One fault, from its start until its effect is over.
///
/// The start of the cluster is one as well: each node is `Down` from 0 until it serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Disturbance {
    /// What went wrong.
    pub fault: Fault,
    /// When it began.
    pub start_ns: u64,
    /// When it was over. For a machine that must restart: when its process was started again.
    pub end_ns: u64,
}

/// An effect, and the machine or link that has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fault {
    /// What went wrong.
    pub what: Effect,
    /// Where.
    pub at: Target,
}

/// Where a fault is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Target {
    /// On one machine.
    Machine(Machine),
    /// On one direction of the link between two machines.
    Link {
        /// The sender.
        from: Machine,
        /// The receiver.
        to: Machine,
    },
}

/// What went wrong. The first nine happen to machines, the others to links.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Effect {
    /// The process is gone: crashed, or not started yet. What it handed to the system stays.
    Down,
    /// The machine lost its power. What was not synced may be gone.
    PowerLoss,
    /// The disk became a copy of itself as it was at the start of this, and the node knows that.
    /// The copy was put in place at the end of this.
    RolledBack,
    /// Some of what was stored during this is gone, and the node may not know. Its answers may
    /// count.
    SilentLoss,
    /// Some of what was stored was damaged at the start of this. At the end, the node had exchanged
    /// all of it with the other replicas.
    Damaged,
    /// The machine stands still.
    Paused,
    /// All links of the machine are cut, both ways.
    Isolated,
    /// The disk is slow or full, or reads, writes or syncs fail.
    DiskTrouble,
    /// The wall clock is wrong. It excuses no failure: no answer may depend on it.
    ClockWrong,
    /// Nothing passes.
    LinkCut,
    /// The link is slow, lossy, duplicating, reordering or narrow.
    LinkBad,
    /// The link loses or reorders a little, or is narrow, during the whole run. Or a middlebox on
    /// it breaks connections, or drops large packets. A request may fail because of it. No node may
    /// be taken for down because of it.
    LinkRough,
    /// A few datagrams are lost or doubled. It excuses nothing.
    DatagramsRough,
}

impl Effect {
    /// This effect on `machine`.
    pub fn on(self, machine: impl Into<Machine>) -> Fault {
        Fault { what: self, at: Target::Machine(machine.into()) }
    }

    /// This effect on what `from` sends to `to`.
    pub fn on_link(self, from: impl Into<Machine>, to: impl Into<Machine>) -> Fault {
        Fault { what: self, at: Target::Link { from: from.into(), to: to.into() } }
    }
}

impl Fault {
    /// True if `machine` cannot answer at all: it is off, stands still, or is cut off.
    pub fn silences(self, machine: Machine) -> bool {
        self.at == Target::Machine(machine)
            && matches!(
                self.what,
                Effect::Down | Effect::PowerLoss | Effect::Paused | Effect::Isolated
            )
    }

    /// True if `machine` may answer late or not at all: it is silent, or its disk is in trouble.
    pub fn hits(self, machine: Machine) -> bool {
        self.silences(machine) || self == Effect::DiskTrouble.on(machine)
    }

    /// The machine, if all its links are cut.
    pub fn isolated(self) -> Option<Machine> {
        match self.at {
            Target::Machine(machine) if self.what == Effect::Isolated => Some(machine),
            Target::Machine(_) | Target::Link { .. } => None,
        }
    }

    /// The two ends of the link, sender first, if it is cut or bad.
    pub fn broken_link(self) -> Option<(Machine, Machine)> {
        match self.at {
            Target::Link { from, to } if matches!(self.what, Effect::LinkCut | Effect::LinkBad) => {
                Some((from, to))
            }
            Target::Link { .. } | Target::Machine(_) => None,
        }
    }

    /// True if packets between these two may be late or lost, in either direction.
    pub fn hits_link(self, one: Machine, other: Machine) -> bool {
        let is_between = self.at == Target::Link { from: one, to: other }
            || self.at == Target::Link { from: other, to: one };
        is_between && matches!(self.what, Effect::LinkCut | Effect::LinkBad | Effect::LinkRough)
    }
}

impl Disturbance {
    /// True if it lasts at some moment from `from_ns` to `to_ns`, both included.
    pub const fn overlaps(&self, from_ns: u64, to_ns: u64) -> bool {
        self.start_ns <= to_ns && self.end_ns >= from_ns
    }
}
