//! Periodic timers. They are built on the facade's own clock, so both worlds run this code.

use crate::time::{Duration, Instant, now, sleep_until};

/// A tick that is later than this counts as missed. No timer is exact.
const TOLERANCE: Duration = Duration::from_millis(5);

/// When an [`Interval`] ticks next, after a tick that was late.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum MissedTickBehavior {
    /// At once, until it has caught up.
    #[default]
    Burst,
    /// A whole period after the late tick.
    Delay,
    /// At the next time of the first schedule.
    Skip,
}

/// A timer that ticks once in each period.
#[derive(Debug)]
pub struct Interval {
    next: Instant,
    period: Duration,
    missed: MissedTickBehavior,
}

/// Returns a timer that ticks now, and then once in each `period`.
///
/// # Panics
/// If `period` is zero.
#[track_caller]
pub fn interval(period: Duration) -> Interval {
    interval_at(now(), period)
}

/// Returns a timer that ticks at `start`, and then once in each `period`.
///
/// # Panics
/// If `period` is zero.
#[track_caller]
pub fn interval_at(start: Instant, period: Duration) -> Interval {
    assert!(!period.is_zero(), "the period of an interval must not be zero");
    Interval { next: start, period, missed: MissedTickBehavior::default() }
}

impl Interval {
    /// Waits for the next tick, and returns when it was due. A dropped call loses no tick.
    pub async fn tick(&mut self) -> Instant {
        let due = self.next;
        sleep_until(due).await;
        self.next = self.tick_after(due, now());
        due
    }

    fn tick_after(&self, due: Instant, now: Instant) -> Instant {
        let late = now.since(due);
        if late <= TOLERANCE {
            return due + self.period;
        }
        match self.missed {
            MissedTickBehavior::Burst => due + self.period,
            MissedTickBehavior::Delay => now + self.period,
            MissedTickBehavior::Skip => {
                let into_period = (late.as_nanos() % self.period.as_nanos()) as u64;
                now + (self.period - Duration::from_nanos(into_period))
            }
        }
    }

    /// Moves the next tick to a period from now.
    pub fn reset(&mut self) {
        self.reset_after(self.period);
    }

    /// Makes the next tick due now.
    pub fn reset_immediately(&mut self) {
        self.reset_at(now());
    }

    /// Moves the next tick to `delay` from now.
    pub fn reset_after(&mut self, delay: Duration) {
        self.reset_at(now() + delay);
    }

    /// Moves the next tick to `deadline`.
    pub const fn reset_at(&mut self, deadline: Instant) {
        self.next = deadline;
    }

    /// Returns the time between two ticks.
    pub const fn period(&self) -> Duration {
        self.period
    }

    /// Returns what follows a late tick.
    pub const fn missed_tick_behavior(&self) -> MissedTickBehavior {
        self.missed
    }

    /// Sets what follows a late tick.
    pub const fn set_missed_tick_behavior(&mut self, behavior: MissedTickBehavior) {
        self.missed = behavior;
    }
}
