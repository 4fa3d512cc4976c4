//! Clocks and timers of the machine that the calling process runs on. A pending sleep is one entry
//! in the world's queue, which is removed when the sleep is dropped.

use std::future::Future;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::process::ProcessId;
use crate::slab::Id;
use crate::world::{self, Place, Scheduled, World};

/// A time of the monotonic clock. It never goes back, and only this process can use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// Reads the monotonic clock.
    pub fn now() -> Self {
        now()
    }

    /// Returns the time from `self` until now; zero if `self` is later.
    pub fn elapsed(&self) -> Duration {
        now().since(*self)
    }

    /// The same as [`since`](Self::since).
    pub const fn duration_since(&self, earlier: Instant) -> Duration {
        self.since(earlier)
    }

    /// The same as [`since`](Self::since).
    pub const fn saturating_duration_since(&self, earlier: Instant) -> Duration {
        self.since(earlier)
    }

    /// Returns the time from `earlier` to `self`; `None` if `earlier` is later.
    pub fn checked_duration_since(&self, earlier: Instant) -> Option<Duration> {
        self.0.checked_sub(earlier.0).map(Duration::from_nanos)
    }

    /// Returns a later time; `None` beyond the clock's range.
    pub fn checked_add(&self, duration: Duration) -> Option<Instant> {
        self.0.checked_add(duration.as_nanos().try_into().ok()?).map(Self)
    }

    /// Returns an earlier time; `None` before the clock's origin, which may be only a second ago.
    pub fn checked_sub(&self, duration: Duration) -> Option<Instant> {
        self.0.checked_sub(duration.as_nanos().try_into().ok()?).map(Self)
    }

    /// Returns the time `ns` nanoseconds after the clock's origin. For tests, and for code that
    /// gets the time as data.
    pub const fn from_nanos(ns: u64) -> Self {
        Self(ns)
    }

    /// Returns the nanoseconds since the clock's origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the time from `earlier` to `self`; zero if `earlier` is later.
    pub const fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl std::ops::Add<Duration> for Instant {
    type Output = Instant;
    fn add(self, rhs: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl std::ops::AddAssign<Duration> for Instant {
    fn add_assign(&mut self, rhs: Duration) {
        *self = *self + rhs;
    }
}

impl std::ops::Sub for Instant {
    type Output = Duration;
    fn sub(self, rhs: Instant) -> Duration {
        self.since(rhs)
    }
}

/// Panics where [`Instant::checked_sub`] returns `None`.
impl std::ops::Sub<Duration> for Instant {
    type Output = Instant;
    #[track_caller]
    fn sub(self, rhs: Duration) -> Instant {
        self.checked_sub(rhs).expect("this is before the start of the process: use `checked_sub`")
    }
}

/// The time limit of [`timeout`] or [`timeout_at`] has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("deadline passed")]
pub struct Elapsed;

impl From<Elapsed> for std::io::Error {
    fn from(_: Elapsed) -> Self {
        std::io::ErrorKind::TimedOut.into()
    }
}

/// Reads the monotonic clock.
pub fn now() -> Instant {
    world::with(|w| {
        let process = w.current();
        w.instant(process)
    })
}

/// Returns the wall clock in milliseconds since the Unix epoch. It may jump either way.
pub fn wall_clock_ms() -> u64 {
    world::with(|w| {
        let machine = w.current().machine;
        w.machines[machine.0 as usize].clock.wall_ms(w.now(), w.wall_start_ms)
    })
}

/// Waits for `duration`. Always yields at least once, as tokio's `sleep` does.
pub async fn sleep(duration: Duration) {
    Sleep::until(now() + duration).await;
}

/// Waits until the monotonic clock reads `deadline`. Always yields at least once.
pub async fn sleep_until(deadline: Instant) {
    Sleep::until(deadline).await;
}

/// Runs `future` for at most `duration`, and drops it then.
///
/// # Errors
/// [`Elapsed`] if the time passed first.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Result<F::Output, Elapsed> {
    timeout_at(now() + duration, future).await
}

/// Runs `future` until `deadline` at most, and drops it then.
///
/// # Errors
/// [`Elapsed`] if the time passed first.
pub async fn timeout_at<F: Future>(deadline: Instant, future: F) -> Result<F::Output, Elapsed> {
    let mut future = pin!(future);
    let mut limit = pin!(Sleep::until(deadline));
    std::future::poll_fn(|cx| {
        if let Poll::Ready(output) = future.as_mut().poll(cx) {
            return Poll::Ready(Ok(output));
        }
        limit.as_mut().poll(cx).map(|()| Err(Elapsed))
    })
    .await
}

pub(crate) struct Timer {
    waker: Waker,
    /// `None` once it has fired.
    place: Option<Place>,
    is_of_harness: bool,
}

/// A sleep. The first poll registers its timer; dropping the sleep removes it.
struct Sleep {
    deadline: Instant,
    timer: Option<Id<Timer>>,
}

impl Sleep {
    const fn until(deadline: Instant) -> Self {
        Self { deadline, timer: None }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        world::with(|w| {
            let process = w.current();
            if let Some(id) = self.timer {
                let timer = w.timers.get_mut(id).expect("a timer exists as long as its sleep");
                if timer.place.is_some() {
                    if !timer.waker.will_wake(cx.waker()) {
                        timer.waker = cx.waker().clone();
                    }
                    return Poll::Pending;
                }
                w.timers.remove(id);
                self.timer = None;
                if w.instant(process) >= self.deadline {
                    return Poll::Ready(());
                }
                // The clock was slowed down since, so the deadline is not reached yet.
            }
            self.timer = Some(w.start_timer(process, self.deadline, cx));
            Poll::Pending
        })
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(id) = self.timer {
            world::try_with(|w| {
                if let Some(timer) = w.timers.remove(id)
                    && let Some(place) = timer.place
                {
                    w.cancel(place);
                }
            });
        }
    }
}

/// First reading of a process's monotonic clock, so that zero is before every reading.
const HEAD_START_NS: u64 = 1_000_000_000;

impl World {
    /// Returns the monotonic clock of `process`.
    pub(crate) fn instant(&self, process: ProcessId) -> Instant {
        let machine = &self.machines[process.machine.0 as usize];
        let reading = machine.clock.monotonic(self.now());
        Instant(HEAD_START_NS + reading.saturating_sub(machine.started_reading))
    }

    fn start_timer(
        &mut self,
        process: ProcessId,
        deadline: Instant,
        cx: &Context<'_>,
    ) -> Id<Timer> {
        self.count_step();
        let machine = &self.machines[process.machine.0 as usize];
        let reading = deadline.0.saturating_sub(HEAD_START_NS);
        let at_ns = machine.clock.when(reading.saturating_add(machine.started_reading));
        let at_ns = at_ns.max(self.now() + 1);
        let waker = cx.waker().clone();
        let id = self.timers.insert(Timer {
            waker,
            place: None,
            is_of_harness: process == ProcessId::HARNESS,
        });
        let place = self.schedule(at_ns, Scheduled::Timer(id));
        self.timers.get_mut(id).expect("just inserted").place = Some(place);
        id
    }

    pub(crate) fn timer_fired(&mut self, id: Id<Timer>) {
        if let Some(timer) = self.timers.get_mut(id)
            && !(self.stop.has_come && timer.is_of_harness)
        {
            timer.place = None;
            self.wake.push(timer.waker.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Keep;
    use crate::world::{Config, run};

    #[test]
    fn sleep_has_one_queue_entry_until_it_is_dropped() {
        let config = Config { seed: 1, wall_start_ms: 0, keep_trace: Keep::Nothing };
        run(config, async {
            let waiting = || world::with(|w| w.waiting());
            let before = waiting();
            let mut sleep = Box::pin(sleep(Duration::from_secs(3_600)));
            for _ in 0..100 {
                let polled = std::future::poll_fn(|cx| Poll::Ready(sleep.as_mut().poll(cx)));
                assert!(polled.await.is_pending());
                assert_eq!(waiting(), before + 1);
            }
            drop(sleep);
            assert_eq!(waiting(), before);
        });
    }
}
