//! Records what a run leaves for the oracle and for its page: the history of the clients, what the
//! nodes have noted in the trace, and readings of their state.

pub(super) mod activities;
pub(super) mod claims;
pub(super) mod exits;
pub(super) mod film;
pub(super) mod findings;
pub(super) mod notes;
pub(super) mod observe;
pub(super) mod recorder;
pub(super) mod removals;
pub(super) mod rest;
pub(super) mod samples;
mod writes;
