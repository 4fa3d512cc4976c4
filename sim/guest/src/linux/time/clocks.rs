//! Clocks, deadlines and sleeps. They follow the machine's clock, with its faults.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use libc::{CLOCK_REALTIME, CLOCK_REALTIME_ALARM, CLOCK_REALTIME_COARSE, CLOCK_TAI, EINVAL};
use starling_world::process::{self, ProcessId};
use starling_world::{system, time};

use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

/// Longer times would overflow the clock of the world.
const SECONDS_MAX: i64 = 1 << 32;

/// The processor time that each call counts as. Computing takes no time of the world.
const CALL_COST: Duration = Duration::from_micros(1);

#[derive(Default)]
pub(crate) struct State {
    computed: Cell<Duration>,
}

/// Advances the clocks of processor time by one call.
pub(crate) fn charge(t: &Thread) {
    for computed in [&t.computed, &t.process.state.clocks.computed] {
        computed.set(computed.get() + CALL_COST);
    }
}

thread_local! {
    /// The last [`reading`] on each machine.
    static LAST_NS: RefCell<BTreeMap<ProcessId, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// The nanoseconds by which a new reading is ahead of the world's clock. No two readings are equal,
/// although no simulated time passes while a thread runs.
fn lead() -> u64 {
    let now = time::now().as_nanos();
    LAST_NS.with_borrow_mut(|all| {
        let last = all.entry(process::current()).or_default();
        *last = now.max(*last + 1);
        *last - now
    })
}

/// What a clock follows. Timers on processor time follow the monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Base {
    Wall,
    Machine,
}

impl Base {
    const fn of(clock: i32) -> Self {
        match clock {
            CLOCK_REALTIME | CLOCK_REALTIME_COARSE | CLOCK_REALTIME_ALARM | CLOCK_TAI => Self::Wall,
            _ => Self::Machine,
        }
    }

    fn now(self) -> Duration {
        Duration::from_nanos(match self {
            Self::Wall => system::wall_clock_ns(),
            Self::Machine => system::uptime_ns(),
        })
    }
}

/// Reads `clock` for a guest.
pub(crate) fn reading(clock: i32) -> Duration {
    Base::of(clock).now() + Duration::from_nanos(lead())
}

/// A reading that a clock will have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Deadline {
    base: Base,
    at: Duration,
}

impl Deadline {
    pub(crate) const PAST: Self = Self::at(libc::CLOCK_MONOTONIC, Duration::ZERO);

    pub(crate) fn after(length: Duration) -> Self {
        Self::at(libc::CLOCK_MONOTONIC, reading(libc::CLOCK_MONOTONIC) + length)
    }

    pub(crate) const fn at(clock: i32, at: Duration) -> Self {
        Self { base: Base::of(clock), at }
    }

    pub(crate) fn plus(self, length: Duration) -> Self {
        Self { at: self.at + length, ..self }
    }

    pub(crate) fn left(self) -> Duration {
        self.at.saturating_sub(self.base.now())
    }

    pub(crate) fn overdue(self) -> Duration {
        self.base.now().saturating_sub(self.at)
    }
}

/// Wakes a task at a deadline, also if a step of the wall clock moves it.
#[derive(Default)]
pub(crate) struct Alarm {
    sleep: Option<Pin<Box<dyn Future<Output = ()>>>>,
    end: time::Instant,
}

impl Alarm {
    pub(crate) fn poll(&mut self, deadline: Deadline, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            let left = deadline.left();
            if left.is_zero() {
                return Poll::Ready(());
            }
            if deadline.base == Base::Wall {
                system::wake_at_clock_step(cx);
            }
            let end = time::now() + left;
            if std::mem::replace(&mut self.end, end) != end {
                self.sleep = None;
            }
            let sleep = self.sleep.get_or_insert_with(|| Box::pin(time::sleep_until(end)));
            std::task::ready!(sleep.as_mut().poll(cx));
            self.sleep = None;
        }
    }
}

pub(crate) const fn check(clock: i32) -> Result<()> {
    require(clock <= CLOCK_TAI, EINVAL)
}

/// Reads a `timespec`. `None`: the pointer is null.
pub(crate) fn limit(t: &Thread, address: u64) -> Result<Option<Duration>> {
    length(t, address, 1)
}

/// Reads a `timeval`. `None`: the pointer is null.
pub(crate) fn microseconds(t: &Thread, address: u64) -> Result<Option<Duration>> {
    length(t, address, 1_000)
}

fn length(t: &Thread, address: u64, unit_ns: i64) -> Result<Option<Duration>> {
    let Some([seconds, part]) = t.process.memory.read_optional::<[i64; 2]>(address)? else {
        return Ok(None);
    };
    require(seconds >= 0 && (0..1_000_000_000 / unit_ns).contains(&part), EINVAL)?;
    Ok(Some(Duration::new(seconds.min(SECONDS_MAX) as u64, (part * unit_ns) as u32)))
}

/// A limit as `poll` takes it. `None`: it is negative.
pub(crate) fn milliseconds(limit: u64) -> Option<Duration> {
    u64::try_from(limit as i32).ok().map(Duration::from_millis)
}

pub(crate) fn timespec(time: Duration) -> [u64; 2] {
    [time.as_secs(), time.subsec_nanos().into()]
}

pub(crate) fn timeval(time: Duration) -> [u64; 2] {
    [time.as_secs(), time.subsec_micros().into()]
}

pub(crate) fn get(t: &Thread, clock: i32, to: u64) -> Result {
    check(clock)?;
    let now = match clock {
        libc::CLOCK_THREAD_CPUTIME_ID => t.computed.get(),
        ..0 | libc::CLOCK_PROCESS_CPUTIME_ID => t.process.state.clocks.computed.get(),
        _ => reading(clock),
    };
    t.process.memory.write(to, &timespec(now)).map(|()| 0)
}

pub(crate) fn resolution(t: &Thread, clock: i32, to: u64) -> Result {
    check(clock)?;
    t.process.memory.write_optional(to, &[0u64, 1]).map(|()| 0)
}

pub(crate) fn time_of_day(t: &Thread, to: u64) -> Result {
    t.process.memory.write_optional(to, &timeval(reading(CLOCK_REALTIME))).map(|()| 0)
}

pub(crate) fn seconds(t: &Thread, to: u64) -> Result {
    let seconds = reading(CLOCK_REALTIME).as_secs();
    t.process.memory.write_optional(to, &seconds).map(|()| seconds)
}

pub(crate) async fn sleep(t: &Thread, clock: i32, flags: i32, wanted: u64, left: u64) -> Result {
    let is_absolute = flags & libc::TIMER_ABSTIME != 0;
    check(clock)?;
    require(wanted != 0, libc::EFAULT)?;
    let wanted = limit(t, wanted)?.unwrap_or_default();
    let end = if is_absolute { Deadline::at(clock, wanted) } else { Deadline::after(wanted) };
    let slept = t.wait_until(Some(end), |_| None::<()>).await;
    if slept.is_err() && !is_absolute {
        t.process.memory.write_optional(left, &timespec(end.left()))?;
    }
    slept.map(|_| 0)
}
