//! Reading clocks, sleeping, and setting timers.

use std::time::Duration;

use libc::CLOCK_REALTIME;
use linux_raw_sys::general::{rusage, timespec, timeval};

use crate::linux::Result;
use crate::linux::memory::layouts::Plain;
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::thread::Thread;
use crate::linux::time::clocks::{self, Deadline};
use crate::linux::time::formats::Time;
use crate::linux::time::timer::Timer;

pub(super) fn now(t: &Thread, clock: i32) -> Duration {
    match clock {
        libc::CLOCK_THREAD_CPUTIME_ID => t.computed.get(),
        libc::CLOCK_PROCESS_CPUTIME_ID => t.process.state.computed.get(),
        _ => clocks::reading(clock),
    }
}

/// `getrusage`. It knows only the caller's own processor time.
pub(super) fn usage(t: &Thread, kind: i32, to: Ptr<'_, rusage>) -> Result {
    let time = match kind {
        libc::RUSAGE_SELF => t.process.state.computed.get(),
        libc::RUSAGE_THREAD => t.computed.get(),
        _ => Duration::ZERO,
    };
    let (mut usage, timeval { tv_sec, tv_usec }) = (rusage::zeroed(), Time::of(time));
    (usage.ru_utime.tv_sec, usage.ru_utime.tv_usec) = (tv_sec, tv_usec);
    to.write(&usage)
}

pub(super) fn time_of_day(to: Ptr<'_, timeval>, zone: Ptr<'_, [i32; 2]>) -> Result {
    zone.write_optional(&[0; 2])?;
    to.write_optional(&Time::of(clocks::reading(CLOCK_REALTIME)))
}

pub(super) fn seconds(to: Ptr<'_, u64>) -> Result {
    let seconds = clocks::reading(CLOCK_REALTIME).as_secs();
    to.write_optional(&seconds).map(|_| seconds)
}

pub(super) async fn sleep(
    t: &Thread,
    clock: i32,
    flags: i32,
    wanted: Duration,
    left: Ptr<'_, timespec>,
) -> Result {
    let is_absolute = flags & libc::TIMER_ABSTIME != 0;
    let end =
        if is_absolute { Deadline::at(clock, wanted) } else { Deadline::after_on(clock, wanted) };
    let slept = t.wait_until(Some(end), |_| None::<()>).await;
    if slept.is_err() && !is_absolute {
        left.write_optional(&Time::of(end.left()))?;
    }
    slept.map(|_| 0)
}

pub(super) fn get<T: Time>(timer: &Timer, to: Ptr<'_, [T; 2]>) -> Result {
    to.write(&timer.get().map(T::of))
}

pub(super) fn set<T: Time>(
    timer: &Timer,
    flags: i32,
    [interval, first]: [T; 2],
    old: Ptr<'_, [T; 2]>,
) -> Result {
    let before =
        timer.set([interval.duration()?, first.duration()?], flags & libc::TIMER_ABSTIME != 0);
    old.write_optional(&before.map(T::of))
}

/// `setitimer`. A timer that is off has no interval.
pub(super) fn set_interval(
    timer: &Timer,
    new: Option<[timeval; 2]>,
    old: Ptr<'_, [timeval; 2]>,
) -> Result {
    let new = new.filter(|[_, first]| first.duration() != Ok(Duration::ZERO));
    set(timer, 0, new.unwrap_or_else(Plain::zeroed), old)
}
