//! The parts of the [`Evidence`](crate::history::Evidence) that the world has recorded.
//!
//! The default of each part means "unknown", and leads to no violation. So a test of one check
//! fills only what that check reads.

pub(crate) mod calm;
pub(crate) mod contract;
pub(crate) mod core;
pub(crate) mod crowd;
pub(crate) mod data;
pub(crate) mod disaster;
pub(crate) mod engines;
pub(crate) mod network;
pub(crate) mod operator;
pub(crate) mod policies;
pub(crate) mod protocol;
pub(crate) mod registers;
pub(crate) mod removals;
pub(crate) mod witness;

use crate::machine::NodeNo;

/// The lowest value that a count of work in flight had at the end of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Leftover {
    pub(crate) node: NodeNo,
    pub(crate) what: &'static str,
    pub(crate) count: usize,
}
