//! Futexes, and the deadlock in which all threads wait on them.

use std::cell::Cell;

use libc::{FUTEX_WAIT, FUTEX_WAIT_BITSET, FUTEX_WAKE, FUTEX_WAKE_BITSET};

use super::super::process::Process;
use super::super::thread::Thread;
use super::super::{Result, errno, require, unsupported};
use super::clocks::{self, Deadline};
use super::{signals, timers};

/// The threads whose backtraces a deadlock shows.
const SHOWN_MAX: usize = 8;

#[derive(Default)]
pub(super) struct State {
    tickets: Cell<u64>,
}

/// What a thread waits on.
#[derive(Clone, Copy)]
pub(in super::super) struct Wait {
    address: u64,
    bits: u32,
    /// The lowest is woken first.
    ticket: u64,
    has_limit: bool,
}

pub(super) async fn futex(
    t: &Thread,
    [address, operation, value, limit, _, bits]: [u64; 6],
) -> Result {
    let is_wall = operation as i32 & libc::FUTEX_CLOCK_REALTIME != 0;
    let clock = if is_wall { libc::CLOCK_REALTIME } else { libc::CLOCK_MONOTONIC };
    let (limit, bits) = match operation as i32 & libc::FUTEX_CMD_MASK {
        FUTEX_WAIT => (clocks::limit(t, limit)?.map(Deadline::after), u32::MAX),
        FUTEX_WAIT_BITSET => {
            (clocks::limit(t, limit)?.map(|at| Deadline::at(clock, at)), bits as u32)
        }
        operation @ (FUTEX_WAKE | FUTEX_WAKE_BITSET) => {
            let bits = if operation == FUTEX_WAKE { u32::MAX } else { bits as u32 };
            let woken = wake(&t.process, address, value as u32 as usize, bits);
            if woken > 0 {
                starling_world::task::yield_now().await;
            }
            return Ok(woken as u64);
        }
        operation => return unsupported(format!(" with the operation {operation}")),
    };
    require(t.process.memory.read::<u32>(address)? == value as u32, libc::EAGAIN)?;
    let tickets = &t.process.calls.futexes.tickets;
    let ticket = tickets.replace(tickets.get() + 1);
    t.futex.set(Some(Wait { address, bits, ticket, has_limit: limit.is_some() }));
    check_deadlock(&t.process);
    let woken = t.wait_until(limit, |_| t.futex.get().is_none().then_some(0)).await;
    t.futex.set(None);
    woken?.map_or(errno(libc::ETIMEDOUT), Ok)
}

/// Wakes up to `most` threads. Returns their number.
pub(super) fn wake(process: &Process, address: u64, most: usize, bits: u32) -> usize {
    let mut threads = process.threads();
    threads.retain(|t| {
        t.futex.get().is_some_and(|wait| wait.address == address && wait.bits & bits != 0)
    });
    threads.sort_by_key(|thread| thread.futex.get().map(|wait| wait.ticket));
    threads.truncate(most);
    for thread in &threads {
        thread.futex.set(None);
        thread.wake();
    }
    threads.len()
}

/// Ends the run if nothing can wake any thread. A handler of SIGTERM or a timer could.
pub(super) fn check_deadlock(process: &Process) {
    let is_stuck = |thread: &std::rc::Weak<Thread>| {
        thread
            .upgrade()
            .is_some_and(|thread| thread.futex.get().is_some_and(|wait| !wait.has_limit))
    };
    if process.threads.borrow().values().all(is_stuck)
        && !signals::has_handler(process, libc::SIGTERM)
        && !timers::is_any_set(process)
    {
        let places: Vec<String> =
            process.threads().iter().take(SHOWN_MAX).map(|thread| thread.place()).collect();
        process.fail(
            "is in a deadlock: each of its threads waits for another one.",
            &places.join("\n\n"),
        );
    }
}
