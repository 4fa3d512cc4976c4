//! The clocks of a machine. Drift changes both clocks; a step changes only the wall clock.
//!
//! The monotonic clock never goes back. A process reads it from its own start. The wall clock is
//! the run's start, plus the monotonic clock, plus all steps and suspends so far.

use starling_events::world as events;

use crate::process::MachineId;
use crate::world::{self, Waiters};

/// Changes a machine's wall clock by `delta_ms`, as an administrator or NTP would.
pub fn step(machine: MachineId, delta_ms: i64) {
    world::with(|w| {
        let clock = &mut w.machines[machine.0 as usize].clock;
        clock.offset_ms += delta_ms;
        clock.step_waiters.wake(&mut w.wake);
        w.emit_of_machine(machine, events::ClockStep { ms: delta_ms }.pack());
    });
}

/// Makes the clocks of a machine run fast by `ppm` millionths, or slow if `ppm` is negative.
///
/// # Panics
/// If `ppm` is outside ±100,000: a clock that is off by a tenth is broken, not drifting.
pub fn drift(machine: MachineId, ppm: i32) {
    assert!(ppm.abs() <= 100_000, "drift of {ppm} ppm: at most 100,000 either way");
    world::with(|w| {
        let now = w.now();
        w.machines[machine.0 as usize].clock.set_drift(now, ppm);
        w.emit_of_machine(machine, events::ClockDrift { ppm: ppm.into() }.pack());
    });
}

/// The clocks of a machine, as a piecewise linear function of simulated time.
#[derive(Debug)]
pub(crate) struct Clock {
    ppm: i64,
    /// Simulated time of the last change of drift, and the [ticks](Self::ticks) until then.
    since: (u64, u64),
    /// The ticks of all suspends that are over.
    slept: u64,
    /// The ticks at the start of the present suspend.
    suspended_at: Option<u64>,
    offset_ms: i64,
    /// The monotonic clock when the power last came on.
    pub(crate) booted_reading: u64,
    /// The ticks at that time.
    pub(crate) booted_ticks: u64,
    pub(crate) step_waiters: Waiters,
}

impl Clock {
    pub(crate) fn new() -> Self {
        Self {
            ppm: 0,
            since: (0, 0),
            slept: 0,
            suspended_at: None,
            offset_ms: 0,
            booted_reading: 0,
            booted_ticks: 0,
            step_waiters: Waiters::default(),
        }
    }

    /// Returns the monotonic clock at simulated time `now`, in nanoseconds.
    pub(crate) fn monotonic(&self, now: u64) -> u64 {
        self.suspended_at.unwrap_or_else(|| self.ticks(now)) - self.slept
    }

    /// Stops the monotonic clock, or lets it go on. True if that is a change.
    pub(crate) fn set_suspended(&mut self, now: u64, is_suspended: bool) -> bool {
        let ticks = self.ticks(now);
        let began = std::mem::replace(&mut self.suspended_at, is_suspended.then_some(ticks));
        self.slept += began.map_or(0, |began| ticks - began);
        began.is_some() != is_suspended
    }

    /// Returns the nanoseconds that the machine's oscillator has counted, also in suspends.
    pub(crate) fn ticks(&self, now: u64) -> u64 {
        // In two parts, since a division of 128 bits is slow.
        let (passed, rate) = (now - self.since.0, (1_000_000 + self.ppm).cast_unsigned());
        self.since.1 + passed / 1_000_000 * rate + passed % 1_000_000 * rate / 1_000_000
    }

    /// Returns the first simulated time at which the monotonic clock reads at least `reading`.
    pub(crate) fn when(&self, reading: u64) -> u64 {
        let reading = reading.saturating_add(self.slept);
        if self.ppm == 0 {
            return self.since.0.saturating_add(reading.saturating_sub(self.since.1));
        }
        let ticks = i128::from(reading.saturating_sub(self.since.1));
        let passed = (ticks * 1_000_000) / i128::from(1_000_000 + self.ppm);
        self.since.0.saturating_add(u64::try_from(passed + 1).unwrap_or(u64::MAX))
    }

    /// Returns the wall clock in milliseconds since the Unix epoch.
    pub(crate) fn wall_ms(&self, now: u64, start_ms: u64) -> u64 {
        (start_ms + self.ticks(now) / 1_000_000).saturating_add_signed(self.offset_ms)
    }

    fn set_drift(&mut self, now: u64, ppm: i32) {
        self.since = (now, self.ticks(now));
        self.ppm = i64::from(ppm);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monotonic_clock_never_goes_back_under_drift() {
        let mut clock = Clock::new();
        clock.set_drift(1_000_000_000, 500);
        assert_eq!(clock.monotonic(1_000_000_000), 1_000_000_000);
        assert_eq!(clock.monotonic(2_000_000_000), 2_000_500_000);
        clock.set_drift(2_000_000_000, -500);
        assert_eq!(clock.monotonic(2_000_000_000), 2_000_500_000);
        assert_eq!(clock.monotonic(3_000_000_000), 3_000_000_000);
        for reading in [2_000_500_001, 2_700_000_003, 9_999_999_999] {
            let when = clock.when(reading);
            assert!(clock.monotonic(when) >= reading, "{reading} not reached at {when}");
            assert!(clock.monotonic(when - 2) < reading, "{when} is late for {reading}");
        }
    }

    #[test]
    fn step_changes_only_the_wall_clock() {
        let mut clock = Clock::new();
        clock.offset_ms = -2_000;
        assert_eq!(clock.wall_ms(5_000_000_000, 1_000_000), 1_003_000);
        assert_eq!(clock.monotonic(5_000_000_000), 5_000_000_000);
    }
}
