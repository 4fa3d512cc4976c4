//! Signals: actions, masks, and the signals that are pending.
//!
//! A handler runs when a system call returns, when a thread is preempted, or at once for a fault.
//! A signal for the process goes to the oldest thread that does not block it.

mod delivery;
mod sending;
mod waiting;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use libc::{EINVAL, SIG_BLOCK, SIG_SETMASK, SIG_UNBLOCK, SIGCHLD, SIGKILL, SIGSTOP};

use super::process::Process;
use super::thread::Thread;
use super::{children, timers};
use crate::linux::fs::bell::Bell;
use crate::linux::memory::layouts::Action;
use crate::linux::memory::pointer::Ptr;
use crate::linux::{Result, errno, require};

pub(crate) use delivery::{after_call, deliver, fault};
pub(crate) use delivery::{alternate_stack, return_from_handler};
pub(crate) use sending::{Info, send, send_info, send_to_thread};
pub(crate) use sending::{kill, kill_thread, queue};
pub(crate) use waiting::{descriptor, mask_during_call, suspend, wait};

const IGNORED_BY_DEFAULT: [i32; 4] = [SIGCHLD, libc::SIGCONT, libc::SIGURG, libc::SIGWINCH];
const STOPPING: [i32; 4] = [SIGSTOP, libc::SIGTSTP, libc::SIGTTIN, libc::SIGTTOU];
const UNBLOCKABLE: u64 = bit(SIGKILL) | bit(SIGSTOP);

/// Signals from this one on are queued. One below it is pending once at most.
const FIRST_REAL_TIME: i32 = 32;

#[derive(Default)]
pub(crate) struct State {
    actions: RefCell<BTreeMap<i32, Action>>,
    pending: Pending,
    /// Rings for each signal that the process or one of its threads gets.
    bell: Bell,
    stopped_by: Cell<Option<i32>>,
}

#[derive(Default)]
pub(crate) struct OfThread {
    pub(crate) mask: Cell<u64>,
    /// The mask to go back to after a call that waits with another one.
    saved_mask: Cell<Option<u64>>,
    pending: Pending,
    stack: Cell<delivery::Stack>,
    /// The last fault that went to a handler: its signal and its address.
    last_fault: Cell<Option<(i32, u64)>>,
}

impl Action {
    const fn has(self, flag: i32) -> bool {
        self.flags as i32 & flag != 0
    }

    const fn is_default(self) -> bool {
        self.handler == libc::SIG_DFL as u64
    }

    const fn is_handler(self) -> bool {
        self.handler > libc::SIG_IGN as u64
    }

    fn ignores(self, signal: i32) -> bool {
        if self.is_default() { IGNORED_BY_DEFAULT.contains(&signal) } else { !self.is_handler() }
    }
}

/// Signals in the order in which they were sent.
#[derive(Default)]
struct Pending(RefCell<Vec<Info>>);

impl Pending {
    fn set(&self) -> u64 {
        self.0.borrow().iter().fold(0, |set, info| set | bit(info.signal))
    }

    /// Takes the oldest instance of the lowest signal of `set`.
    fn take(&self, set: u64) -> Option<Info> {
        let lowest = (self.set() & set).trailing_zeros() as i32 + 1;
        let all = &mut *self.0.borrow_mut();
        all.iter().position(|info| info.signal == lowest).map(|at| all.remove(at))
    }
}

const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

pub(crate) fn name(signal: i32) -> String {
    let known = crate::internal::SIGNALS.split(' ').zip(1..).find(|known| known.1 == signal);
    known.map_or_else(|| format!("signal {signal}"), |known| format!("SIG{}", known.0))
}

fn action_of(process: &Process, signal: i32) -> Action {
    process.state.signals.actions.borrow().get(&signal).copied().unwrap_or_default()
}

/// Process 1 gets only the signals that it handles. `abort` would end it by a fault then, so
/// SIGABRT passes, and names the cause.
fn ignores(process: &Process, signal: i32) -> bool {
    let action = action_of(process, signal);
    action.ignores(signal) || process.id == 1 && action.is_default() && signal != libc::SIGABRT
}

pub(crate) fn has_handler(process: &Process, signal: i32) -> bool {
    action_of(process, signal).is_handler()
}

/// True if children that end leave no zombie.
pub(crate) fn discards_children(process: &Process) -> bool {
    let action = action_of(process, SIGCHLD);
    action.handler == libc::SIG_IGN as u64 || action.has(libc::SA_NOCLDWAIT)
}

/// True if a child that stops or goes on sends SIGCHLD.
pub(crate) fn hears_of_stops(process: &Process) -> bool {
    !action_of(process, SIGCHLD).has(libc::SA_NOCLDSTOP)
}

/// The signal that has stopped the process, until it gets SIGCONT.
pub(crate) fn stopped_by(process: &Process) -> Option<i32> {
    process.state.signals.stopped_by.get()
}

/// Gives the first thread of a new process what `fork` copies.
pub(crate) fn after_fork(parent: &Thread, child: &Thread) {
    let actions = parent.process.state.signals.actions.borrow().clone();
    child.process.state.signals.actions.replace(actions);
    child.signals.mask.set(parent.signals.mask.get());
    child.signals.stack.set(parent.signals.stack.get());
}

/// Gives the first thread of a new program what `execve` keeps. Both may be of one process.
pub(crate) fn after_exec(old: &Thread, new: &Thread) {
    let (from, to) = (&old.process.state.signals, &new.process.state.signals);
    let mut actions = from.actions.borrow().clone();
    actions.retain(|_, action| action.handler == libc::SIG_IGN as u64);
    to.actions.replace(actions);
    to.pending.0.replace(from.pending.0.take());
    new.signals.pending.0.replace(old.signals.pending.0.take());
    new.signals.mask.set(old.signals.mask.get());
    new.signals.stack.take();
    timers::after_exec(&old.process, &new.process);
}

/// `rt_sigaction`. Returns the action from before.
pub(crate) fn action(t: &Thread, signal: i32, new: Option<Action>) -> Result<Action> {
    require(
        (1..=64).contains(&signal) && (new.is_none() || bit(signal) & UNBLOCKABLE == 0),
        EINVAL,
    )?;
    let before = action_of(&t.process, signal);
    if let Some(new) = new {
        let action = Action { mask: new.mask & !UNBLOCKABLE, ..new };
        t.process.state.signals.actions.borrow_mut().insert(signal, action);
        if action.ignores(signal) {
            discard(&t.process, bit(signal));
        }
    }
    Ok(before)
}

/// Drops the pending signals of `set`, of all threads.
fn discard(process: &Process, set: u64) {
    let threads = process.threads();
    let of_threads = threads.iter().map(|thread| &thread.signals.pending);
    for pending in of_threads.chain([&process.state.signals.pending]) {
        pending.0.borrow_mut().retain(|info| bit(info.signal) & set == 0);
    }
}

pub(crate) fn mask(t: &Thread, how: i32, new: Option<u64>, old: Ptr<'_, u64>) -> Result {
    let before = t.signals.mask.get();
    let after = match (new, how) {
        (None, _) => before,
        (Some(set), SIG_BLOCK) => before | set,
        (Some(set), SIG_UNBLOCK) => before & !set,
        (Some(set), SIG_SETMASK) => set,
        (Some(_), _) => return errno(EINVAL),
    };
    set_mask(t, after);
    old.write_optional(&before)
}

fn set_mask(t: &Thread, mask: u64) {
    t.signals.mask.set(mask & !UNBLOCKABLE);
    pass_on(&t.process);
}

/// Lets other threads take the signals of the process, after one has blocked them or has ended.
pub(crate) fn pass_on(process: &Process) {
    if process.state.signals.pending.set() != 0 {
        process.threads().iter().for_each(|thread| thread.wake());
    }
}

/// `rt_sigpending`.
pub(crate) fn blocked(t: &Thread, to: Ptr<'_, u64>) -> Result {
    to.write(&(pending(t) & t.signals.mask.get()))
}

fn pending(t: &Thread) -> u64 {
    t.signals.pending.set() | t.process.state.signals.pending.set()
}

/// Takes a pending signal of `set`, also one that is blocked.
fn take(t: &Thread, set: u64) -> Option<Info> {
    t.signals.pending.take(set).or_else(|| t.process.state.signals.pending.take(set))
}

/// The pending signals that this thread is to act on.
fn due(t: &Thread) -> u64 {
    let mut shared = t.process.state.signals.pending.set();
    if shared != 0 {
        let older = t.process.threads().into_iter().take_while(|other| other.id != t.id);
        shared = older.fold(shared, |set, other| set & other.signals.mask.get());
    }
    (shared | t.signals.pending.set()) & !t.signals.mask.get()
}

/// True if a signal interrupts the thread. One that is ignored or stops the process does not, and
/// is taken here.
pub(crate) fn is_pending(t: &Thread) -> bool {
    loop {
        let due = due(t);
        if due == 0 {
            return false;
        }
        let signal = due.trailing_zeros() as i32 + 1;
        let action = action_of(&t.process, signal);
        if action.is_default() && STOPPING.contains(&signal) && t.process.id != 1 {
            t.process.state.signals.stopped_by.set(Some(signal));
            children::tell_of_change(&t.process, libc::CLD_STOPPED, signal);
        } else if !ignores(&t.process, signal) {
            return true;
        }
        take(t, bit(signal));
    }
}
