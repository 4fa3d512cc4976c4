//! Clocks, sleeps and timer descriptors. They follow the machine's clock, with its faults.

use std::cell::{Cell, RefCell};
use std::task::Poll;
use std::time::Duration;

use libc::{CLOCK_REALTIME, CLOCK_REALTIME_COARSE, CLOCK_TAI, EINVAL};
use starling_world::{system, task, time};

use super::super::descriptor::{Bell, Device, Received};
use super::super::process::Process;
use super::super::thread::Thread;
use super::super::{Result, require};

#[derive(Default)]
pub(super) struct State {
    last_ns: Cell<u64>,
}

/// No two readings are equal, although no simulated time passes while a thread runs.
pub(in super::super) fn monotonic_ns(process: &Process) -> u64 {
    let last = &process.calls.clocks.last_ns;
    last.set(time::now().as_nanos().max(last.get() + 1));
    last.get()
}

/// The clocks of processor time run like the monotonic one.
fn now(t: &Thread, clock: i32) -> Duration {
    let monotonic = monotonic_ns(&t.process);
    Duration::from_nanos(match clock {
        CLOCK_REALTIME | CLOCK_REALTIME_COARSE | CLOCK_TAI => {
            system::wall_clock_ns() + (monotonic - time::now().as_nanos())
        }
        _ => monotonic,
    })
}

/// The time until `clock` reads `at`. A later step of the wall clock does not change it.
pub(super) fn until(t: &Thread, clock: i32, at: Duration) -> Duration {
    at.saturating_sub(now(t, clock))
}

/// Reads a `timespec`. `None`: the pointer is null.
pub(super) fn limit(t: &Thread, address: u64) -> Result<Option<Duration>> {
    let Some(time) = t.process.memory.read_optional::<libc::timespec>(address)? else {
        return Ok(None);
    };
    require(time.tv_sec >= 0 && (0..1_000_000_000).contains(&time.tv_nsec), EINVAL)?;
    // Longer times would overflow the clock of the world.
    Ok(Some(Duration::new(time.tv_sec.min(1 << 33) as u64, time.tv_nsec as u32)))
}

/// A limit as `poll` takes it. `None`: it is negative.
pub(super) fn milliseconds(limit: u64) -> Option<Duration> {
    u64::try_from(limit as i32).ok().map(Duration::from_millis)
}

fn timespec(time: Duration) -> [u64; 2] {
    [time.as_secs(), time.subsec_nanos().into()]
}

pub(super) fn get(t: &Thread, clock: i32, to: u64) -> Result {
    require(clock <= CLOCK_TAI, EINVAL)?;
    t.process.memory.write(to, &timespec(now(t, clock))).map(|()| 0)
}

pub(super) fn time_of_day(t: &Thread, to: u64) -> Result {
    let now = now(t, CLOCK_REALTIME);
    t.process.memory.write_optional(to, &[now.as_secs(), now.subsec_micros().into()]).map(|()| 0)
}

pub(super) fn seconds(t: &Thread, to: u64) -> Result {
    let seconds = now(t, CLOCK_REALTIME).as_secs();
    t.process.memory.write_optional(to, &seconds).map(|()| seconds)
}

pub(super) async fn sleep(t: &Thread, clock: i32, flags: i32, wanted: u64, left: u64) -> Result {
    let is_absolute = flags & libc::TIMER_ABSTIME != 0;
    require(wanted != 0, libc::EFAULT)?;
    let wanted = limit(t, wanted)?.unwrap_or_default();
    let length = if is_absolute { until(t, clock, wanted) } else { wanted };
    // The guest's clock may be ahead of the world's by some readings.
    let end = time::Instant::from_nanos(monotonic_ns(&t.process)) + length;
    let slept = t.wait(Some(end.since(time::now())), |_| None::<()>).await;
    if slept.is_err() && !is_absolute {
        t.process.memory.write_optional(left, &timespec(end.since(time::now())))?;
    }
    slept.map(|_| 0)
}

/// `setitimer`, to switch off a timer that is never on.
pub(super) fn disarm(t: &Thread, new: u64, old: u64) -> Result {
    match t.process.memory.read_optional::<[u64; 4]>(new)? {
        None | Some([.., 0, 0]) => t.process.memory.write_optional(old, &[0u64; 4]).map(|()| 0),
        Some(_) => super::unsupported(" with a time"),
    }
}

/// A timerfd.
#[derive(Default)]
struct Timer {
    clock: i32,
    bell: Bell,
    /// Its next expiry and its interval.
    next: Cell<Option<(time::Instant, Duration)>>,
    /// The task that rings the bell then.
    alarm: RefCell<Option<task::JoinHandle<()>>>,
}

impl Timer {
    fn set(&self, next: Option<(time::Instant, Duration)>) {
        self.next.set(next);
        let alarm = next.map(|(at, _)| {
            let waker = self.bell.context().waker().clone();
            task::spawn(async move {
                time::sleep_until(at).await;
                waker.wake();
            })
        });
        self.alarm.replace(alarm).inspect(task::JoinHandle::abort);
    }

    fn due(&self) -> Poll<(time::Instant, Duration)> {
        self.next.get().filter(|(at, _)| *at <= time::now()).map_or(Poll::Pending, Poll::Ready)
    }
}

impl Device for Timer {
    fn mode(&self) -> u32 {
        0
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        if self.due().is_ready() { libc::EPOLLIN } else { 0 }
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Received> {
        require(limit >= 8, EINVAL)?;
        let Poll::Ready((at, interval)) = self.due() else { return super::errno(libc::EAGAIN) };
        let count = time::now().since(at).as_nanos().checked_div(interval.as_nanos()).unwrap_or(0)
            as u64
            + 1;
        let later = Duration::from_nanos(count.saturating_mul(interval.as_nanos() as u64));
        self.set((!interval.is_zero()).then(|| (at + later, interval)));
        Ok((count.to_ne_bytes().to_vec(), None))
    }
}

pub(super) fn create_timer(t: &Thread, clock: i32, flags: i32) -> Result {
    t.process.descriptors.open(Timer { clock, ..Timer::default() }, flags)
}

pub(super) fn set_timer(t: &Thread, number: u64, flags: i32, new: u64, old: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    let timer: &Timer = open.expect(EINVAL)?;
    require(new != 0, libc::EFAULT)?;
    let (interval, first) =
        (limit(t, new)?.unwrap_or_default(), limit(t, new + 16)?.unwrap_or_default());
    let before = timer.next.get().map(|(at, interval)| [interval, at.since(time::now())]);
    t.process.memory.write_optional(old, &before.unwrap_or_default().map(timespec))?;
    let length =
        if flags & libc::TFD_TIMER_ABSTIME == 0 { first } else { until(t, timer.clock, first) };
    timer.set((!first.is_zero()).then(|| (time::now() + length, interval)));
    Ok(0)
}
