//! A fault with an aim does not begin at its time. From then on, it waits for a step of a node.

use serde::{Deserialize, Serialize};

use super::is_default;
use crate::dice::Die;
use crate::machine::NodeNo;

/// The step at which a fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Aim {
    pub(crate) node: NodeNo,
    pub(crate) step: Step,
    /// Any number. It chooses one of the recent kinds of step, and only that one counts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) pick: Option<u64>,
    /// From 1. Steps count by their kinds.
    pub(crate) count: u64,
    /// Only steps count at which changes wait for a sync.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) unsynced: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) from: Option<Start>,
}

impl Aim {
    /// One of the next messages, responses or changes to the disk of `node`.
    pub fn at_any_step(node: NodeNo, die: &mut Die) -> Self {
        let (step, most) = die.weighted(&[
            (4, (Step::Message, 40)),
            (4, (Step::Change, 60)),
            (1, (Step::Response, 4)),
        ]);
        Self { node, step, pick: None, count: die.magnitude(1, most), unsynced: false, from: None }
    }

    /// Says what is impossible with it, as the aim of the fault `id` among so many `nodes`.
    ///
    /// # Errors
    /// A sentence that says what to correct.
    pub fn check(&self, id: u32, at: &super::At, nodes: usize) -> Result<(), String> {
        if self.node.index() >= nodes {
            Err(format!("there is no node {}", self.node))
        } else if self.count == 0 {
            Err(format!("fault {id} aims at the step 0: the first is 1"))
        } else if matches!(at, super::At::On(_)) {
            Err(format!("fault {id} has both `on` and an `aim`: give it `ms`"))
        } else {
            Ok(())
        }
    }
}

/// The steps that count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    /// Right after it has sent something to a client.
    Response,
    /// Right after it has sent something to another node.
    Message,
    /// Just before any call that changes or syncs its disk.
    Change,
    Sync,
    Write,
    Read,
}

/// The start of a process from which steps count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Start {
    /// The first one, whatever the fault's time is.
    FirstStart,
    /// The next one after the fault's time.
    Restart,
}
