//! Timers: `alarm` and `setitimer`, POSIX timers, and timerfd.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use libc::{CLOCK_MONOTONIC, EINVAL, SIGALRM};
use starling_world::system;

use super::process::Process;
use super::signals::{self, Info};
use super::thread::Thread;
use crate::linux::fs::descriptor::{Bell, Device, Received};
use crate::linux::time::clocks::{self, Alarm, Deadline};
use crate::linux::{Error, Result, errno, require};

/// The signals of `ITIMER_REAL`, `ITIMER_VIRTUAL` and `ITIMER_PROF`.
const INTERVAL_SIGNALS: [i32; 3] = [SIGALRM, libc::SIGVTALRM, libc::SIGPROF];
const POSIX_TIMERS_MAX: usize = 1_024;

/// A periodic timer acts at most this often, so that it cannot stop simulated time. It still counts
/// each expiry.
const PERIOD_MIN: Duration = Duration::from_micros(100);

#[derive(Default)]
pub(crate) struct State {
    intervals: RefCell<BTreeMap<i32, Rc<Timer>>>,
    posix: RefCell<BTreeMap<i32, Rc<Timer>>>,
    next_id: Cell<i32>,
}

/// The interval and the time until the next expiry. Zero: there is none.
type Setting = [Duration; 2];

struct Timer {
    clock: i32,
    next: Cell<Option<Deadline>>,
    interval: Cell<Duration>,
    /// The overruns of a POSIX timer's last signal.
    overruns: Cell<u64>,
    /// Of the task that waits for `next`.
    waker: RefCell<Waker>,
}

impl Timer {
    /// A timer that is off. `act` is called whenever it is due, and may [`take`](Self::take).
    fn new(clock: i32, act: impl Fn(&Self) + 'static) -> Rc<Self> {
        let (next, interval, overruns) = Default::default();
        let waker = Waker::noop().clone().into();
        let timer = Rc::new(Self { clock, next, interval, overruns, waker });
        let (weak, mut alarm) = (Rc::downgrade(&timer), Alarm::default());
        system::spawn_local(poll_fn(move |cx| {
            let Some(timer) = weak.upgrade() else { return Poll::Ready(()) };
            timer.waker.borrow_mut().clone_from(cx.waker());
            let mut next = timer.next.get();
            if next.is_some_and(|next| alarm.poll(next, cx).is_ready()) {
                act(&timer);
                next = timer.next.get().filter(|later| Some(*later) != next);
                next.map(|next| alarm.poll(Deadline::after(next.left().max(PERIOD_MIN)), cx));
            }
            Poll::Pending
        }));
        timer
    }

    fn get(&self) -> Setting {
        let left = self.next.get().map(|next| next.left().max(Duration::from_micros(1)));
        [self.interval.get(), left.unwrap_or_default()]
    }

    /// Returns the setting from before.
    fn set(&self, [interval, first]: Setting, is_absolute: bool) -> Setting {
        let before = self.get();
        let next =
            if is_absolute { Deadline::at(self.clock, first) } else { Deadline::after(first) };
        self.next.set((!first.is_zero()).then_some(next));
        self.interval.set(interval);
        self.waker.borrow().wake_by_ref();
        before
    }

    /// Takes the expiries so far, and returns their number.
    fn take(&self) -> u64 {
        let Some(next) = self.next.get().filter(|next| next.left().is_zero()) else { return 0 };
        let interval = self.interval.get().as_nanos() as u64;
        let count = (next.overdue().as_nanos() as u64).checked_div(interval).unwrap_or(0) + 1;
        let later = next.plus(Duration::from_nanos(count.saturating_mul(interval)));
        self.next.set((interval > 0).then_some(later));
        count
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.waker.borrow().wake_by_ref();
    }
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
        weak.upgrade().inspect(|process| signals::send(process, signal));
    };
    let mut timers = process.state.timers.intervals.borrow_mut();
    Rc::clone(timers.entry(signal).or_insert_with(|| Timer::new(CLOCK_MONOTONIC, act)))
}

pub(crate) fn alarm(t: &Thread, seconds: u32) -> Result {
    let setting = [Duration::ZERO, Duration::from_secs(seconds.into())];
    let [_, left] = interval_timer(&t.process, SIGALRM).set(setting, false);
    Ok((left + Duration::from_millis(500)).as_secs().max((!left.is_zero()).into()))
}

/// `setitimer`, and `getitimer` if there is no `new`.
pub(crate) fn interval(t: &Thread, which: u64, new: Option<u64>, old: u64) -> Result {
    let signal = INTERVAL_SIGNALS.get(which as u32 as usize).ok_or(Error::Errno(EINVAL))?;
    let timer = interval_timer(&t.process, *signal);
    let read = |at| clocks::microseconds(t, at).map(Option::unwrap_or_default);
    let before = match new {
        None => timer.get(),
        Some(0) => timer.set(Setting::default(), false),
        Some(at) => {
            let [interval, first] = [read(at)?, read(at.wrapping_add(16))?];
            timer.set([if first.is_zero() { first } else { interval }, first], false)
        }
    };
    t.process.memory.write_optional(old, &before.map(clocks::timeval)).map(|()| 0)
}

/// `timer_create`.
pub(crate) fn create(t: &Thread, clock: i32, event: u64, to: u64) -> Result {
    let State { posix, next_id, .. } = &t.process.state.timers;
    clocks::check(clock)?;
    require(posix.borrow().len() < POSIX_TIMERS_MAX, libc::EAGAIN)?;
    let id = next_id.get();
    let event = t.process.memory.read_optional::<[u64; 3]>(event)?;
    let [value, how, thread] = event.unwrap_or([id as u64, SIGALRM as u64, 0]);
    let is_own = || t.process.threads().iter().any(|own| own.id == thread as i32);
    let (signal, thread) = match (how as i32, (how >> 32) as i32) {
        (_, libc::SIGEV_NONE) => (0, None),
        (signal @ 1..=64, libc::SIGEV_SIGNAL | libc::SIGEV_THREAD) => (signal, None),
        (signal @ 1..=64, libc::SIGEV_THREAD_ID) if is_own() => (signal, Some(thread as i32)),
        _ => return errno(EINVAL),
    };
    let (weak, info) =
        (Rc::downgrade(&t.process), Info::new(signal, libc::SI_TIMER, [id as u64, value]));
    let act = move |timer: &Timer| {
        if let (Some(process), expiries @ 1..) = (weak.upgrade(), timer.take()) {
            timer.overruns.set(info.expire(&process, thread, expiries));
        }
    };
    t.process.memory.write(to, &id)?;
    next_id.set(id.wrapping_add(1) & i32::MAX);
    posix.borrow_mut().insert(id, Timer::new(clock, act));
    Ok(0)
}

fn posix_timer(t: &Thread, id: u64) -> Result<Rc<Timer>> {
    t.process.state.timers.posix.borrow().get(&(id as i32)).cloned().ok_or(Error::Errno(EINVAL))
}

/// `timer_settime`, and `timer_gettime` if there is no `new`.
pub(crate) fn posix(t: &Thread, id: u64, new: Option<[u64; 2]>, old: u64) -> Result {
    exchange(t, &*posix_timer(t, id)?, new, old)
}

pub(crate) fn overruns(t: &Thread, id: u64) -> Result {
    Ok(posix_timer(t, id)?.overruns.get())
}

pub(crate) fn delete(t: &Thread, id: u64) -> Result {
    let timer = t.process.state.timers.posix.borrow_mut().remove(&(id as i32));
    timer.map_or(errno(EINVAL), |_| Ok(0))
}

/// Writes the `itimerspec` of `timer` to `old`, and sets `new`: flags and an address.
fn exchange(t: &Thread, timer: &Timer, new: Option<[u64; 2]>, old: u64) -> Result {
    let read = |at| clocks::limit(t, at)?.ok_or(Error::Errno(libc::EFAULT));
    let before = match new {
        None => timer.get(),
        Some([flags, at]) => {
            let is_absolute = flags as i32 & libc::TIMER_ABSTIME != 0;
            timer.set([read(at)?, read(at.wrapping_add(16))?], is_absolute)
        }
    };
    t.process.memory.write_optional(old, &before.map(clocks::timespec)).map(|()| 0)
}

/// A timerfd.
struct Descriptor {
    timer: Rc<Timer>,
    bell: Bell,
}

impl Device for Descriptor {
    fn mode(&self) -> u32 {
        0
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        let is_due = self.timer.next.get().is_some_and(|next| next.left().is_zero());
        if is_due { libc::EPOLLIN } else { 0 }
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Received> {
        require(limit >= 8, EINVAL)?;
        let count = self.timer.take();
        require(count > 0, libc::EAGAIN)?;
        self.timer.waker.borrow().wake_by_ref();
        Ok((count.to_ne_bytes().to_vec(), None))
    }
}

pub(crate) fn create_descriptor(t: &Thread, clock: i32, flags: i32) -> Result {
    clocks::check(clock)?;
    let bell = Bell::default();
    let rung = bell.clone();
    let timer = Timer::new(clock, move |_| rung.ring());
    t.process.descriptors.open(Descriptor { timer, bell }, flags)
}

/// `timerfd_settime`, and `timerfd_gettime` if there is no `new`.
pub(crate) fn descriptor(t: &Thread, number: u64, new: Option<[u64; 2]>, old: u64) -> Result {
    exchange(t, &t.process.descriptors.get(number)?.expect::<Descriptor>(EINVAL)?.timer, new, old)
}
