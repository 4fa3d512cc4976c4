//! The steps that a [trial](crate::explore) has taken.

use serde::{Deserialize, Serialize};

use crate::machine::NodeNo;
use crate::plan::step::Step;

/// A step that a trial has taken. It stands for others of its shape.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Taken {
    pub(crate) step: Step,
    /// The step that its machine took before.
    pub(crate) previous: Option<Step>,
    pub(crate) medium: Medium,
    /// With its values.
    pub(crate) text: String,
    /// The number of its connection.
    pub(crate) connection: usize,
    pub(crate) at_ns: u64,
    /// The same in the times of the plan.
    pub(crate) plan_ms: u64,
    /// The last moment before it at which the run can fork.
    pub(crate) fork_ns: u64,
    /// The writes that the message took.
    pub(crate) writes: u32,
    pub(crate) has_response: bool,
    /// What a power loss of its machine could take.
    pub(crate) has_unsynced_names: bool,
    pub(crate) has_unsynced_data: bool,
    pub(crate) repeat: Option<Repeat>,
    /// The hash of its shape, and how many steps of the run have that.
    pub(crate) shape: u64,
    pub(crate) shape_times: u64,
    /// The steps that it stands for.
    pub(crate) times: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Medium {
    Http,
    /// Any other protocol over TCP.
    Stream,
    Datagram,
    Disk,
}

/// The repeatable request under way at a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Repeat {
    /// Its receiver.
    pub(crate) node: NodeNo,
    pub(crate) name: String,
    /// The step is that request, or its response.
    pub(crate) is_own: bool,
}
