//! Futexes, and the deadlock in which all threads wait on them.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use libc::{FUTEX_WAIT, FUTEX_WAIT_BITSET, FUTEX_WAKE, FUTEX_WAKE_BITSET};
use linux_raw_sys::general::timespec;

use crate::linux::memory::Memory;
use crate::linux::memory::pointer::Ptr;
use crate::linux::memory::shared::HostFile;
use crate::linux::task::process::Process;
use crate::linux::task::thread::Thread;
use crate::linux::task::{signals, timers};
use crate::linux::time::clocks::Deadline;
use crate::linux::time::formats::Time;
use crate::linux::{Result, errno, require};

/// The threads whose backtraces a deadlock shows.
const SHOWN_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct State {
    tickets: Cell<u64>,
}

/// What a thread waits on.
#[derive(Clone, Copy)]
pub(crate) struct Wait {
    key: Key,
    bits: u32,
    /// The lowest is woken first.
    ticket: u64,
    has_limit: bool,
}

/// Which word a futex is. Only the same key wakes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Key {
    /// An address in the memory of a process.
    Private(*const Memory, u64),
    /// An offset in shared memory.
    Shared(*const HostFile, u64),
}

impl Key {
    fn of(process: &Process, address: u64, is_private: bool) -> Self {
        let find = || process.memory.regions(address..address.saturating_add(1)).pop();
        match (!is_private)
            .then(find)
            .flatten()
            .filter(|found| found.is_shared)
            .and_then(|found| found.pages)
        {
            Some((pages, offset)) => Self::Shared(Arc::as_ptr(&pages.host), offset),
            None => Self::Private(Rc::as_ptr(&process.memory), address),
        }
    }
}

/// For the operations on two words, `limit` is a second count.
pub(crate) async fn futex(
    t: &Thread,
    operation: i32,
    [address, second]: [u64; 2],
    value: u32,
    limit: Ptr<'_, timespec>,
    bits: u32,
) -> Result {
    let time = || limit.read_optional()?.map(Time::duration).transpose();
    let key_of = |at| Key::of(&t.process, at, operation & libc::FUTEX_PRIVATE_FLAG != 0);
    let (key, counts) = (key_of(address), [value as usize, limit.address as u32 as usize]);
    require(address.is_multiple_of(4), libc::EINVAL)?;
    let is_wall = operation & libc::FUTEX_CLOCK_REALTIME != 0;
    let clock = if is_wall { libc::CLOCK_REALTIME } else { libc::CLOCK_MONOTONIC };
    let (limit, bits) = match operation & libc::FUTEX_CMD_MASK {
        FUTEX_WAIT => (time()?.map(Deadline::after), u32::MAX),
        FUTEX_WAIT_BITSET => (time()?.map(|at| Deadline::at(clock, at)), bits),
        operation @ (FUTEX_WAKE | FUTEX_WAKE_BITSET) => {
            let bits = if operation == FUTEX_WAKE { u32::MAX } else { bits };
            let woken = wake_key(&t.process, key, value as usize, bits);
            if woken > 0 {
                starling_world::task::yield_now().await;
            }
            return Ok(woken as u64);
        }
        operation @ (libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE) => {
            let is_same = t.process.memory.read::<u32>(address)? == bits;
            require(is_same || operation == libc::FUTEX_REQUEUE, libc::EAGAIN)?;
            let woken = wake_key(&t.process, key, counts[0], u32::MAX);
            let moved = waiting(&t.process, key, counts[1], u32::MAX);
            for thread in &moved {
                thread
                    .futex
                    .set(thread.futex.get().map(|wait| Wait { key: key_of(second), ..wait }));
            }
            return Ok((woken + moved.len()) as u64);
        }
        libc::FUTEX_WAKE_OP => {
            let most = if operate(t, second, bits)? { counts[1] } else { 0 };
            let woken = wake_key(&t.process, key, counts[0], u32::MAX);
            return Ok((woken + wake_key(&t.process, key_of(second), most, u32::MAX)) as u64);
        }
        _ => return errno(libc::ENOSYS),
    };
    require(t.process.memory.read::<u32>(address)? == value, libc::EAGAIN)?;
    let tickets = &t.process.machine.state.futexes.tickets;
    let ticket = tickets.replace(tickets.get() + 1);
    t.futex.set(Some(Wait { key, bits, ticket, has_limit: limit.is_some() }));
    check_deadlock(&t.process);
    let woken = t.wait_until(limit, |_| t.futex.get().is_none().then_some(0)).await;
    t.futex.set(None);
    woken?.map_or(errno(libc::ETIMEDOUT), Ok)
}

/// Changes the word at `address` as `code` of `FUTEX_WAKE_OP` says. True if its comparison holds.
fn operate(t: &Thread, address: u64, code: u32) -> Result<bool> {
    let (old, signed) =
        (t.process.memory.read::<i32>(address)?, |bits: u32| (bits << 20) as i32 >> 20);
    let (operand, other) = (signed(code >> 12), signed(code));
    let operand = if code >> 31 == 0 { operand } else { 1 << (operand & 31) };
    let new = [operand, old.wrapping_add(operand), old | operand, old & !operand, old ^ operand];
    let holds = [old == other, old != other, old < other, old <= other, old > other, old >= other];
    let chosen = new.get((code >> 28 & 7) as usize).zip(holds.get((code >> 24 & 15) as usize));
    let Some((new, holds)) = chosen else { return errno(libc::ENOSYS) };
    t.process.memory.write(address, new).map(|()| *holds)
}

/// Wakes up to `most` threads. Returns their number.
pub(crate) fn wake(process: &Process, address: u64, most: usize, bits: u32) -> usize {
    wake_key(process, Key::of(process, address, false), most, bits)
}

/// The threads that wait for `key`, longest first.
fn waiting(process: &Process, key: Key, most: usize, bits: u32) -> Vec<Rc<Thread>> {
    let mut threads: Vec<_> = match key {
        Key::Private(..) if Rc::strong_count(&process.memory) == 1 => process.threads(),
        Key::Private(..) | Key::Shared(..) => {
            process.machine.processes().iter().flat_map(|one| one.threads()).collect()
        }
    };
    threads.retain(|t| t.futex.get().is_some_and(|wait| wait.key == key && wait.bits & bits != 0));
    threads.sort_by_key(|thread| thread.futex.get().map(|wait| wait.ticket));
    threads.truncate(most);
    threads
}

fn wake_key(process: &Process, key: Key, most: usize, bits: u32) -> usize {
    let threads = waiting(process, key, most, bits);
    for thread in &threads {
        thread.futex.set(None);
        thread.wake();
    }
    threads.len()
}

/// Ends the run if nothing can wake any thread. A handler of SIGTERM, a timer or another process
/// could.
pub(crate) fn check_deadlock(process: &Process) {
    let is_stuck = |thread: &std::rc::Weak<Thread>| {
        thread
            .upgrade()
            .is_some_and(|thread| thread.futex.get().is_some_and(|wait| !wait.has_limit))
    };
    if process.threads.borrow().values().all(is_stuck)
        && !signals::has_handler(process, libc::SIGTERM)
        && !timers::is_any_set(process)
        && process.machine.entries().len() == 1
    {
        let places: Vec<String> =
            process.threads().iter().take(SHOWN_MAX).map(|thread| thread.place()).collect();
        process.fail(
            "is in a deadlock: each of its threads waits for another one.",
            &places.join("\n\n"),
        );
    }
}
