//! Clocks, deadlines and sleeps. They follow the machine's clock, with its faults.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use libc::{CLOCK_REALTIME, CLOCK_REALTIME_ALARM, CLOCK_REALTIME_COARSE, CLOCK_TAI};
use rand::Rng as _;
use starling_world::process::{self, ProcessId};
use starling_world::{rng, system, time};

/// A reading takes this long, and up to the jitter more, as on real machines. Erlang's own clock
/// goes back between closer readings, and generators of entropy refuse even steps.
const READING_NS: u64 = 32;
const JITTER_NS: u32 = 64;

thread_local! {
    /// The last [`reading`] on each machine, and the source of its jitter.
    static LAST_NS: RefCell<BTreeMap<ProcessId, (u64, rng::Rng)>> = RefCell::default();
}

/// The nanoseconds by which a new reading is ahead of the world's clock. No two readings are equal,
/// although no simulated time passes while a thread runs.
fn lead() -> u64 {
    let now = time::now().as_nanos();
    LAST_NS.with_borrow_mut(|all| {
        let (last, rng) = all.entry(process::current()).or_insert_with(|| (0, rng::fork("jitter")));
        *last = now.max(*last) + READING_NS + u64::from(rng.next_u32() % JITTER_NS);
        *last - now
    })
}

/// Makes the next reading later by `length`. Returns how far it is ahead of the world's clock.
pub(crate) fn skip(length: Duration) -> Duration {
    let now = time::now().as_nanos();
    LAST_NS.with_borrow_mut(|all| {
        let Some((last, _)) = all.get_mut(&process::current()) else { return Duration::ZERO };
        *last = now.max(*last) + length.as_nanos() as u64;
        Duration::from_nanos(*last - now)
    })
}

/// What a clock follows. Timers on processor time follow the monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Base {
    Wall,
    Machine,
    /// Like `Machine`, but it counts a suspend.
    Boot,
}

impl Base {
    const fn of(clock: i32) -> Self {
        match clock {
            CLOCK_REALTIME | CLOCK_REALTIME_COARSE | CLOCK_REALTIME_ALARM | CLOCK_TAI => Self::Wall,
            libc::CLOCK_BOOTTIME | libc::CLOCK_BOOTTIME_ALARM => Self::Boot,
            _ => Self::Machine,
        }
    }

    fn now(self) -> Duration {
        Duration::from_nanos(match self {
            Self::Wall => system::wall_clock_ns(),
            Self::Machine => system::uptime_ns(),
            Self::Boot => system::boot_time_ns(),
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
        Self::after_on(libc::CLOCK_MONOTONIC, length)
    }

    /// A relative time on `clock`. On the wall clock that counts neither steps nor suspends.
    pub(crate) fn after_on(clock: i32, length: Duration) -> Self {
        let clock = if Base::of(clock) == Base::Boot { clock } else { libc::CLOCK_MONOTONIC };
        Self::at(clock, reading(clock) + length)
    }

    pub(crate) const fn at(clock: i32, at: Duration) -> Self {
        Self { base: Base::of(clock), at }
    }

    pub(super) fn plus(self, length: Duration) -> Self {
        Self { at: self.at + length, ..self }
    }

    /// Moves its nanoseconds, unless it has passed.
    pub(crate) fn put_off(self, later: impl FnOnce(u64) -> u64) -> Self {
        let late = u64::try_from(self.at.as_nanos()).ok().map(later);
        Self {
            at: late.filter(|_| !self.left().is_zero()).map_or(self.at, Duration::from_nanos),
            ..self
        }
    }

    pub(crate) fn left(self) -> Duration {
        self.at.saturating_sub(self.base.now())
    }

    pub(super) fn overdue(self) -> Duration {
        self.base.now().saturating_sub(self.at)
    }
}

/// Wakes a task at a deadline, also if a step of the wall clock or a suspend moves it.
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
            if deadline.base != Base::Machine {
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
