//! What a layer of system calls needs beyond the facade. `starling-guest` is such a layer.

mod files;
pub(crate) mod kills;
mod sockets;

use std::future::Future;

pub use files::{change_disk, sync_disk, wait_for_disk, with_disk};
pub use files::{create_dir, file_metadata, metadata, remove_dir, sync_new_paths};
pub use kills::{defer_kills, intercept_kills, is_dying, stop_intercepting_kills};
pub use sockets::{
    StreamState, begin_connect, begin_tuned, has_waiting, hosts, peek, peek_datagram, reset,
    source_ip, stream_state, take_error, tune_listener, tune_stream,
};
pub use sockets::{bind_listener, bind_socket, refusal, set_peer};

use starling_events::{Packed, world as events};

pub use crate::net::address::Reuse;
pub use crate::net::tuning::Tuning;
use crate::trace::Keep;
use crate::world::{self, Failure};

/// Starts a detached task that need not be `Send`.
pub fn spawn_local(future: impl Future<Output = ()> + 'static) {
    madsim::task::spawn_local(future);
}

/// False if the calling process is dead. A fault that is tied to an event kills it in the middle of
/// a call, and its task goes on up to the next wait.
pub fn is_alive() -> bool {
    world::with(|w| w.current_alive().is_some())
}

/// Returns the wall clock in nanoseconds since the Unix epoch.
pub fn wall_clock_ns() -> u64 {
    world::with(|w| {
        let clock = &w.machines[w.current().machine.0 as usize].clock;
        let ms = clock.wall_ms(w.now(), w.wall_start_ms);
        ms.saturating_mul(1_000_000).saturating_add(clock.ticks(w.now()) % 1_000_000)
    })
}

thread_local! {
    pub(crate) static START_MS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Returns the wall clock at the start of the run. It does not borrow the world.
pub fn start_ns() -> i128 {
    i128::from(START_MS.get()) * 1_000_000
}

/// Puts the wall clocks of all machines ahead of [`start_ns`], also those that are added later.
pub fn begin_later(ms: u64) {
    world::with(|w| w.wall_start_ms += ms);
}

/// The time that a machine takes to boot.
const BOOT_NS: u64 = 10_000_000_000;

/// Returns the monotonic clock of the machine in nanoseconds. It starts when the power comes on.
pub fn uptime_ns() -> u64 {
    world::with(|w| {
        let machine = &w.machines[w.current().machine.0 as usize];
        BOOT_NS + machine.clock.monotonic(w.now()) - machine.clock.booted_reading
    })
}

/// Returns [`uptime_ns`] plus the time for which the machine was suspended, as `CLOCK_BOOTTIME`
/// does.
pub fn boot_time_ns() -> u64 {
    world::with(|w| {
        let clock = &w.machines[w.current().machine.0 as usize].clock;
        BOOT_NS + clock.ticks(w.now()) - clock.booted_ticks
    })
}

/// Wakes `cx` at the next step of the machine's wall clock, or after its next suspend.
pub fn wake_at_clock_step(cx: &std::task::Context<'_>) {
    world::with(|w| {
        let machine = w.current().machine;
        w.machines[machine.0 as usize].clock.step_waiters.add(cx);
    });
}

/// Adds a line of output as an event of `kind`. Its text is not part of the digest.
pub fn print(kind: &'static str, line: impl FnOnce() -> String) {
    world::with(|w| {
        let Some(process) = w.current_alive() else { return };
        let index = w.trace.count(events::Stdout::NAME) + w.trace.count(events::Stderr::NAME);
        let (keep, line) = (w.trace.keep, line());
        if keep == Keep::All && !w.trace.add_line(|| line.clone()) {
            w.trace.keep = Keep::Nothing;
        }
        w.emit(process, Packed { name: kind, numbers: [index, 0] });
        w.trace.keep = keep;
        w.machines[process.machine.0 as usize].remains.print(line);
    });
}

/// Counts `kind` like an event, but leaves it out of the trace and its digest.
pub fn count(kind: &'static str) {
    world::with(|w| w.trace.count_only(kind));
}

/// Ends the run with the verdict `crash`. The first sentence of `explanation` says why.
pub fn fail(explanation: String) -> ! {
    fail_with(explanation)
}

/// The same with a typed reason, which [`failure_as`](crate::failure_as) gives back.
pub fn fail_with(reason: impl std::fmt::Display + Send + 'static) -> ! {
    std::panic::panic_any(Failure { words: reason.to_string(), reason: Box::new(reason) })
}
