//! The timers of a process: that of `alarm` and `setitimer`, and POSIX timers.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use libc::{CLOCK_MONOTONIC, EINVAL, SIGALRM};

use super::process::Process;
use super::refusals;
use super::signals::{self, Info};
use super::thread::Thread;
use crate::linux::memory::layouts::SignalEvent;
use crate::linux::memory::pointer::Ptr;
use crate::linux::time::timer::Timer;
use crate::linux::{Error, Result, errno, require};

/// The signals of `ITIMER_REAL`, `ITIMER_VIRTUAL` and `ITIMER_PROF`.
const INTERVAL_SIGNALS: [i32; 3] = [SIGALRM, libc::SIGVTALRM, libc::SIGPROF];
const POSIX_TIMERS_MAX: usize = 1_024;

/// Such a timer follows the monotonic clock, so it expires earlier than on Linux.
const PROCESSOR_TIME: &str = "timers_on_processor_time";

#[derive(Default)]
pub(crate) struct State {
    intervals: RefCell<BTreeMap<i32, Rc<Timer>>>,
    posix: RefCell<BTreeMap<i32, Rc<Timer>>>,
    next_id: Cell<i32>,
}

/// True if a timer will send a signal.
pub(crate) fn is_any_set(process: &Process) -> bool {
    let State { intervals, posix, .. } = &process.state.timers;
    let is_set = |timer: &Rc<Timer>| timer.next.get().is_some();
    intervals.borrow().values().any(is_set) || posix.borrow().values().any(is_set)
}

/// A new program keeps the interval timers, and loses the POSIX timers.
pub(crate) fn after_exec(old: &Process, new: &Rc<Process>) {
    old.state.timers.posix.take();
    for (signal, timer) in old.state.timers.intervals.take() {
        interval_timer(new, signal).set(timer.get(), false);
    }
}

fn interval_timer(process: &Rc<Process>, signal: i32) -> Rc<Timer> {
    let weak = Rc::downgrade(process);
    let act = move |timer: &Timer| {
        timer.take();
        if let Some(process) = weak.upgrade() {
            if signal != SIGALRM {
                refusals::note(&process, PROCESSOR_TIME);
            }
            signals::send(&process, signal);
        }
    };
    let mut timers = process.state.timers.intervals.borrow_mut();
    Rc::clone(timers.entry(signal).or_insert_with(|| Timer::new(CLOCK_MONOTONIC, act)))
}

pub(crate) fn alarm(t: &Thread, seconds: u32) -> Result {
    let setting = [Duration::ZERO, Duration::from_secs(seconds.into())];
    let [_, left] = interval_timer(&t.process, SIGALRM).set(setting, false);
    Ok((left + Duration::from_millis(500)).as_secs().max((!left.is_zero()).into()))
}

/// The timer of `setitimer` and `getitimer`.
pub(crate) fn interval(t: &Thread, which: i32) -> Rc<Timer> {
    interval_timer(&t.process, INTERVAL_SIGNALS[which as usize])
}

/// `timer_create`.
pub(crate) fn create(
    t: &Thread,
    clock: i32,
    event: Option<SignalEvent>,
    to: Ptr<'_, i32>,
) -> Result {
    let State { posix, next_id, .. } = &t.process.state.timers;

    require(posix.borrow().len() < POSIX_TIMERS_MAX, libc::EAGAIN)?;
    let id = next_id.get();
    let usual = SignalEvent { value: id as u64, signal: SIGALRM, ..SignalEvent::default() };
    let SignalEvent { value, signal, how, thread, .. } = event.unwrap_or(usual);
    let is_own = || t.process.threads().iter().any(|own| own.id == thread);
    let (signal, thread) = match (signal, how) {
        (_, libc::SIGEV_NONE) => (0, None),
        (signal @ 1..=64, libc::SIGEV_SIGNAL | libc::SIGEV_THREAD) => (signal, None),
        (signal @ 1..=64, libc::SIGEV_THREAD_ID) if is_own() => (signal, Some(thread)),
        _ => return errno(EINVAL),
    };
    let (weak, info) =
        (Rc::downgrade(&t.process), Info::new(signal, libc::SI_TIMER, [id as u64, value]));
    let act = move |timer: &Timer| {
        if let (Some(process), expiries @ 1..) = (weak.upgrade(), timer.take()) {
            if [libc::CLOCK_PROCESS_CPUTIME_ID, libc::CLOCK_THREAD_CPUTIME_ID].contains(&clock) {
                refusals::note(&process, PROCESSOR_TIME);
            }
            timer.overruns.set(info.expire(&process, thread, expiries));
        }
    };
    to.write(&id)?;
    next_id.set(id.wrapping_add(1) & i32::MAX);
    posix.borrow_mut().insert(id, Timer::new(clock, act));
    Ok(0)
}

pub(crate) fn posix(t: &Thread, id: i32) -> Result<Rc<Timer>> {
    t.process.state.timers.posix.borrow().get(&id).cloned().ok_or(Error::Errno(EINVAL))
}

pub(crate) fn delete(t: &Thread, id: i32) -> Result {
    let timer = t.process.state.timers.posix.borrow_mut().remove(&id);
    timer.map_or(errno(EINVAL), |_| Ok(0))
}
