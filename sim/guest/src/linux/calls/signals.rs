//! Signals. The harness sends SIGTERM, and a guest may send any to itself.
//!
//! A handler runs when a system call returns. Faults such as SIGSEGV end the run instead, and
//! SIGPIPE is never sent.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use libc::{EINVAL, SIG_BLOCK, SIG_SETMASK, SIG_UNBLOCK};

use super::super::cpu::Context;
use super::super::process::{End, Process};
use super::super::thread::Thread;
use super::super::{Error, Result, errno, require};
use super::clocks;

const IGNORED_BY_DEFAULT: [i32; 4] = [libc::SIGCHLD, libc::SIGCONT, libc::SIGURG, libc::SIGWINCH];
const NESTED_MAX: usize = 64;

#[derive(Default)]
pub(super) struct State {
    /// Handler, flags, restorer and mask.
    actions: RefCell<BTreeMap<i32, [u64; 4]>>,
    pending: Cell<u64>,
}

#[derive(Default)]
pub(in super::super) struct OfThread {
    pub(super) mask: Cell<u64>,
    pending: Cell<u64>,
    /// What running handlers have interrupted, with the masks from before.
    interrupted: RefCell<Vec<(Box<Context>, u64)>>,
}

const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

pub(in super::super) fn name(signal: i32) -> String {
    let names = [
        (libc::SIGILL, "SIGILL"),
        (libc::SIGTRAP, "SIGTRAP"),
        (libc::SIGABRT, "SIGABRT"),
        (libc::SIGBUS, "SIGBUS"),
        (libc::SIGFPE, "SIGFPE"),
        (libc::SIGKILL, "SIGKILL"),
        (libc::SIGSEGV, "SIGSEGV"),
        (libc::SIGTERM, "SIGTERM"),
    ];
    let known = names.iter().find(|known| known.0 == signal);
    known.map_or_else(|| format!("signal {signal}"), |known| known.1.to_owned())
}

fn action_of(process: &Process, signal: i32) -> [u64; 4] {
    process.calls.signals.actions.borrow().get(&signal).copied().unwrap_or_default()
}

pub(super) fn has_handler(process: &Process, signal: i32) -> bool {
    action_of(process, signal)[0] > libc::SIG_IGN as u64
}

pub(super) fn action(t: &Thread, signal: i32, new: u64, old: u64) -> Result {
    let is_fixed = new != 0 && [libc::SIGKILL, libc::SIGSTOP].contains(&signal);
    require((1..=64).contains(&signal) && !is_fixed, EINVAL)?;
    let new = t.process.memory.read_optional(new)?;
    t.process.memory.write_optional(old, &action_of(&t.process, signal))?;
    t.process.calls.signals.actions.borrow_mut().extend(new.map(|new| (signal, new)));
    Ok(0)
}

pub(super) fn mask(t: &Thread, how: i32, new: u64, old: u64) -> Result {
    let before = t.signals.mask.get();
    let after = match (t.process.memory.read_optional::<u64>(new)?, how) {
        (None, _) => before,
        (Some(set), SIG_BLOCK) => before | set,
        (Some(set), SIG_UNBLOCK) => before & !set,
        (Some(set), SIG_SETMASK) => set,
        (Some(_), _) => return errno(EINVAL),
    };
    t.signals.mask.set(after & !bit(libc::SIGKILL));
    t.process.memory.write_optional(old, &before).map(|()| 0)
}

pub(super) fn kill(t: &Thread, process: i32, thread: Option<i32>, signal: i32) -> Result {
    require((0..=64).contains(&signal), EINVAL)?;
    require(process == 0 || t.process.machine.process(process).is_some(), libc::ESRCH)?;
    let find = |id| t.process.threads().into_iter().find(|thread| thread.id == id);
    match thread.map(|id| find(id).ok_or(Error::Errno(libc::ESRCH))).transpose()? {
        _ if signal == 0 => {}
        None => send(&t.process, signal),
        Some(thread) => {
            thread.signals.pending.set(thread.signals.pending.get() | bit(signal));
            thread.wake();
        }
    }
    Ok(0)
}

/// Sends `signal` to the process. Any thread that does not block it may take it.
pub(in super::super) fn send(process: &Process, signal: i32) {
    let pending = &process.calls.signals.pending;
    pending.set(pending.get() | bit(signal));
    process.threads().iter().for_each(|thread| thread.wake());
}

fn pending(t: &Thread) -> u64 {
    t.signals.pending.get() | t.process.calls.signals.pending.get()
}

/// Takes the lowest pending signal of `set`.
fn take(t: &Thread, set: u64) -> Option<i32> {
    let signal = Some(pending(t) & set).filter(|found| *found != 0)?.trailing_zeros() as i32 + 1;
    for pending in [&t.signals.pending, &t.process.calls.signals.pending] {
        pending.set(pending.get() & !bit(signal));
    }
    Some(signal)
}

/// True if a signal interrupts the thread. Drops those that it ignores.
pub(in super::super) fn is_pending(t: &Thread) -> bool {
    let is_ignored = |signal: &i32| match action_of(&t.process, *signal)[0] as usize {
        libc::SIG_DFL => IGNORED_BY_DEFAULT.contains(signal),
        handler => handler == libc::SIG_IGN,
    };
    let unblocked = pending(t) & !t.signals.mask.get();
    if unblocked == 0 {
        return false;
    }
    for signal in (1..=64).filter(|signal| unblocked & bit(*signal) != 0).filter(is_ignored) {
        take(t, bit(signal));
    }
    pending(t) & !t.signals.mask.get() != 0
}

/// `rt_sigtimedwait`.
pub(super) async fn wait(t: &Thread, set: u64, info: u64, limit: u64) -> Result {
    let set = t.process.memory.read(set)?;
    let signal = t.wait(clocks::limit(t, limit)?, |_| take(t, set)).await?;
    let signal = signal.ok_or(Error::Errno(libc::EAGAIN))? as u64;
    t.process.memory.write_optional(
        info,
        &std::array::from_fn::<u64, 16, _>(|at| if at == 0 { signal } else { 0 }),
    )?;
    Ok(signal)
}

/// Lets a pending signal act, after the call `number` has ended with `result`.
pub(in super::super) fn deliver(t: &Thread, (number, arguments): (u64, [u64; 6]), result: u64) {
    if t.has_ended.get() || !is_pending(t) {
        return;
    }
    let Some(signal) = take(t, !t.signals.mask.get()) else { return };
    let [handler, flags, restorer, mask] = action_of(&t.process, signal);
    if handler == libc::SIG_DFL as u64 {
        return t.process.end(End::Signal(signal), || t.place());
    }
    let has = |flag: i32| flags as i32 & flag != 0;
    let mut context = t.context.borrow_mut();
    if has(libc::SA_RESTART)
        && result as i64 == -i64::from(libc::EINTR)
        && restarts(number, arguments)
    {
        context.repeat(number);
    }
    let mut interrupted = t.signals.interrupted.borrow_mut();
    // A handler that leaves by `longjmp` never returns.
    if interrupted.len() == NESTED_MAX {
        interrupted.remove(0);
    }
    interrupted.push((context.clone(), t.signals.mask.get()));
    t.signals
        .mask
        .set(t.signals.mask.get() | mask | if has(libc::SA_NODEFER) { 0 } else { bit(signal) });
    if has(libc::SA_RESETHAND) {
        t.process.calls.signals.actions.borrow_mut().remove(&signal);
    }
    if context.enter_handler(&t.process.memory, signal, (handler, restorer)).is_err() {
        drop(context);
        t.fail(&format!("has no room on its stack for the handler of {}.", name(signal)));
    }
}

/// False for the calls that signal(7) says are never restarted.
fn restarts(number: u64, arguments: [u64; 6]) -> bool {
    use libc::{SYS_clock_nanosleep, SYS_nanosleep, SYS_pause, SYS_rt_sigtimedwait};
    use libc::{SYS_epoll_pwait, SYS_epoll_wait, SYS_poll, SYS_ppoll};
    let waits =
        [SYS_epoll_pwait, SYS_epoll_wait, SYS_poll, SYS_ppoll, SYS_pause, SYS_rt_sigtimedwait];
    let number = number as i64;
    let has_limit = number == libc::SYS_futex && arguments[3] != 0;
    !(has_limit
        || waits.contains(&number)
        || [SYS_clock_nanosleep, SYS_nanosleep].contains(&number))
}

/// Returns what the interrupted call has returned.
pub(super) fn return_from_handler(t: &Thread) -> Result {
    let (context, mask) = t.signals.interrupted.borrow_mut().pop().ok_or(Error::Errno(EINVAL))?;
    t.signals.mask.set(mask);
    let result = context.call().0;
    t.context.replace(context);
    Ok(result)
}
