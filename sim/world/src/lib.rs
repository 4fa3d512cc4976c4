//! Simulated machines: network, clocks, processes and disks from one seed, on madsim's executor.
//!
//! Under `cfg(madsim)` this crate implements the node's runtime facade. Otherwise it is empty, so
//! no simulation code can get into a production build.
//!
//! Three kinds of code call it:
//!
//! - The **node** uses `time`, `task`, `net`, `fs`, `rng`, `signal`, `event`, `rare` and `mutant`.
//!   Their signatures are exactly those of the node's real world.
//! - The **harness** uses `run`, `machine`, `link`, `clock`, `tcp`, `disk` and `trace`, and may
//!   switch on a `mutant` and `rare` paths. With `fence` it keeps code from real sockets and files.
//! - The layer for **guests** answers system calls with all of these, and with `system`.
//!
//! # How it works
//!
//! A run is one thread, one call of `run`, and one `World` in a thread-local. Everything that
//! happens later is in one queue, ordered by simulated time and then by order of scheduling:
//! packets, timers, retransmissions. One driver task sleeps on madsim's clock until the earliest
//! entry is due, handles it, and wakes the tasks that wait for it. Streams, sleeps and files are
//! only ids in the world. So a future that outlives its process finds nothing behind its ids.
//!
//! # Invariants
//!
//! - Equal seeds and equal programs give equal `trace` digests in any environment. No address, hash
//!   order, task id or host clock affects the world.
//! - The **crash fence**: a dead process (killed, exited, without power) loses its disk and network
//!   before its futures are dropped. So late destructors change nothing.
//! - The world is never borrowed while a waker is called.
//!
//! # What it does not do
//!
//! It runs no second thread, and it has no congestion control and no routing. It is a test bed, not
//! a sandbox: the code that it runs is trusted.

#[cfg(madsim)]
pub mod aim;
#[cfg(madsim)]
pub mod allocator;
#[cfg(madsim)]
pub mod branch;
#[cfg(madsim)]
pub mod capture;
#[cfg(madsim)]
pub mod clock;
#[cfg(madsim)]
pub mod debugger;
#[cfg(madsim)]
pub mod disk;
#[cfg(madsim)]
pub mod event;
#[cfg(madsim)]
pub mod fence;
#[cfg(madsim)]
pub mod fs;
#[cfg(madsim)]
pub mod link;
#[cfg(madsim)]
pub mod machine;
#[cfg(madsim)]
pub mod mutant;
#[cfg(madsim)]
pub mod net;
#[cfg(madsim)]
pub mod post_mortem;
#[cfg(madsim)]
pub mod process;
#[cfg(madsim)]
pub mod pulse;
#[cfg(madsim)]
mod queue;
#[cfg(madsim)]
pub mod rare;
#[cfg(madsim)]
pub mod reseed;
#[cfg(madsim)]
pub mod rng;
#[cfg(madsim)]
pub mod signal;
#[cfg(madsim)]
mod slab;
#[cfg(madsim)]
pub mod spin;
#[cfg(madsim)]
pub mod sync;
#[cfg(madsim)]
pub mod system;
#[cfg(madsim)]
pub mod tap;
#[cfg(madsim)]
pub mod task;
#[cfg(madsim)]
pub mod tcp;
#[cfg(madsim)]
pub mod time;
#[cfg(madsim)]
pub mod trace;
#[cfg(madsim)]
pub mod volume;
#[cfg(madsim)]
pub mod world;

#[cfg(madsim)]
pub use world::{Config, Finished, failure, failure_as, note_panic, now, run, try_run};
