//! The facade between a server and the operating system: sockets, timers, tasks, files, clocks,
//! signals and random numbers. Starling's node uses nothing else of these, and another server can
//! do the same to run in the simulator (`sim/docs/runtime.md`).
//!
//! Two implementations have the same signatures, but for the calls that its guide lists:
//!
//! | world | chosen by | made of |
//! |---|---|---|
//! | real | `cfg(not(madsim))` | tokio, `std::fs`, clocks and entropy of the operating system |
//! | simulated | `cfg(madsim)` | `starling-world`: network, disks, clocks, processes from a seed |
//!
//! Both keep the same contract, which is documented at each item. The conformance tests
//! (`tests/conformance`) run every row of their table in both worlds. In short:
//!
//! - [`time`]: [`Instant`](time::Instant) never goes back; [`wall_clock_ms`](time::wall_clock_ms)
//!   may jump.
//! - [`task`]: a spawned task runs until it is done or aborted, or its process ends. Dropping its
//!   handle detaches it. A panic in any task ends the process.
//! - [`net`]: tokio's types and signatures. A dropped stream sends FIN, or RST if unread data was
//!   left. Writes to a `TcpStream` may be short. Data is sent on write; `flush` does nothing.
//! - [`fs`]: a power failure loses what was not synced. A new or renamed name is durable after
//!   [`sync_dir`](fs::sync_dir) of its folder. An operation whose future was dropped may or may not
//!   take effect. After a failed sync, nothing written since the last good sync can be trusted,
//!   even if a later sync succeeds.
//! - [`rng`]: one generator for each purpose, so that a new random number in one place does not
//!   change those in another.
//! - [`sync`]: a lock without poisoning.
//! - [`signal`]: the request to stop.
//! - [`event`]: what happens in the server, in a few words. The simulator has it in its trace. In
//!   production a flight recorder keeps the last 65,536 events in 2 MiB of memory.
//! - [`rare`]: false. The simulator takes rare paths more often with it.
//! - [`mutant`]: false. The simulator plants bugs with it, to see whether its runs find them.
//!
//! What this module does not do: decide anything. It has no policy, no retries and no defaults.

mod interval;
mod join_set;
#[cfg(not(madsim))]
mod real;
pub mod sync;

#[cfg(not(madsim))]
pub use real::mutant::mutant;
#[cfg(not(madsim))]
pub use real::{event, fs, net, rare, rng, signal};
#[cfg(madsim)]
pub use starling_world::mutant::mutant;
#[cfg(madsim)]
pub use starling_world::{event, fs, net, rare, rng, signal};

/// Tasks.
pub mod task {
    pub use crate::join_set::JoinSet;
    #[cfg(not(madsim))]
    pub use crate::real::task::*;
    #[cfg(madsim)]
    pub use starling_world::task::*;
}

/// Clocks and timers.
pub mod time {
    pub use std::time::Duration;

    pub use crate::interval::{Interval, MissedTickBehavior, interval, interval_at};
    #[cfg(not(madsim))]
    pub use crate::real::time::*;
    #[cfg(madsim)]
    pub use starling_world::time::*;
}
