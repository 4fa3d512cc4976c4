//! The delivery of hints: which hint goes where and when, and when it may be dropped.
//!
//! ```text
//! Machine::tick ──▶ Holder::send ──▶ acks, or a failure ──▶ Machine::answered ──▶ Holder::remove
//! ```
//!
//! The machine does no I/O. The node is its holder, and so is the simulator's model of one. Owners
//! take turns (`machine.rs`). Each has a session, which walks its hints in key order
//! (`session.rs`), along a route (`route.rs`), as fast as a [pacer](crate::hint_pace) allows.

mod holder;
mod machine;
mod route;
mod session;

use std::time::Duration;

pub use self::{
    holder::{Backlog, Delivery, Hint, Holder, Removal},
    machine::{Machine, Progress},
    route::Route,
};
use crate::hint_pace::Limits;

/// Limits of hand-off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Owners that get hints at the same time. The others wait for their turn.
    pub owners_max: usize,
    /// Bytes of objects in flight to all owners. One hint may always be in flight.
    pub in_flight_bytes_max: usize,
    /// A hint that did not grow for this long is old.
    pub max_age: Duration,
    /// Time for an owner's ack.
    pub ack_timeout: Duration,
    /// Time between two checks of all owners, if no change is known.
    pub check_interval: Duration,
    /// Time after which a member that is not in the ring counts as gone.
    pub absent_for: Duration,
    /// Limits for each owner.
    pub pace: Limits,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            owners_max: 2,
            in_flight_bytes_max: 1 << 20,
            max_age: Duration::from_secs(3 * 3600),
            ack_timeout: Duration::from_secs(5),
            check_interval: Duration::from_secs(1),
            absent_for: Duration::from_secs(5),
            pace: Limits::default(),
        }
    }
}

/// What becomes of an owner's hints now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Their owner is away.
    Waiting,
    /// Other owners get theirs first.
    Queued,
    /// They go to their owner.
    Delivering,
    /// They go to the home replicas that their keys have now.
    Redirecting,
    /// They are old, and go to the other home replicas.
    Expiring,
    /// The owner refused one or did not answer. Hand-off tries again soon.
    Paused,
}

impl State {
    /// Its name in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Queued => "queued",
            Self::Delivering => "delivering",
            Self::Redirecting => "redirecting",
            Self::Expiring => "expiring",
            Self::Paused => "paused",
        }
    }
}
