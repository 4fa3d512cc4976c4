//! Systematic search: each fault at each step.
//!
//! ```text
//! trial without faults ──> steps ──choices──> a branch for each fault at each step ──> coverage
//! ```
//!
//! A *trial* is a short plan: clients do their work once, and the time for faults ends as soon as
//! the system is quiet. The driver notes its steps. Each branch is the trial with one more fault,
//! so it is an ordinary plan.
//!
//! The idea is that of Rainmaker (Chen et al., NSDI 2023), Sieve (Sun et al., OSDI 2022) and
//! ACIDRain (Warszawski and Bailis, SIGMOD 2017).

pub(crate) mod choices;
pub(crate) mod coverage;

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

/// Of the `later` steps after a fault at `hit`, those that the fault has caused: new ones, retries,
/// and those that come more often than in the `calm` trial.
pub(crate) fn caused(mut later: Vec<Taken>, hit: &Step, calm: &[Taken]) -> Vec<Taken> {
    later.retain(|taken| {
        let is_usual =
            |known: &Taken| known.shape == taken.shape && known.shape_times >= taken.shape_times;
        taken.step.name == hit.name || !calm.iter().any(is_usual)
    });
    later
}
