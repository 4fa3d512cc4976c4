//! Lets time pass for a thread that times its own work.
//!
//! Computing takes no simulated time, so a loop that does ever more work until the clock shows some
//! length would never end. Two rules end it:
//!
//! - Readings with no other call between them get further apart, up to 16 µs. This replays.
//! - Work between two readings at one place that has grown to half a real second takes whole
//!   simulated seconds. The round in which that happens depends on the host, which the summary
//!   says. The replay of a saved plan [follows](timed_work) the host that has recorded it.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use starling_harness::host::timed_work::{self, TimedWork};
use starling_world::{system, time};

use super::schedule;
use super::thread::Thread;
use crate::linux::time::clocks;

/// The readings of a series that take longer. A thread that makes more is polling.
const SLOW_READINGS: Range<u32> = 2..256;
const DOUBLINGS_MAX: u32 = 4;

/// A thread whose readings are so far ahead of the world waits for it.
const LEAD_MAX: Duration = Duration::from_millis(1);

const LONG_WORK: Duration = Duration::from_millis(500);

thread_local! {
    /// The readings of all guests so far.
    static READINGS: Cell<u64> = const { Cell::new(0) };
    static RECORDING: Option<Vec<TimedWork>> = timed_work::followed();
}

#[derive(Default)]
pub(crate) struct Stopwatch {
    /// The readings since the thread's last other call.
    readings: Cell<u32>,
    /// About the real time for which it has computed since the last of them.
    work: Cell<Duration>,
    /// The place and the length of the last work that it has timed, unless it has waited since.
    pub(super) last: Cell<Option<([u64; 2], Duration)>>,
}

impl Stopwatch {
    pub(super) fn add_work(&self, real: Duration) {
        self.work.set(self.work.get() + real);
    }
}

/// Notes that `t` makes the call `number`. True if that reads a clock.
pub(crate) fn is_reading(t: &Thread, number: u64) -> bool {
    use libc::{SYS_clock_gettime, SYS_getrusage, SYS_gettimeofday, SYS_time, SYS_times};
    let is_reading = [SYS_clock_gettime, SYS_gettimeofday, SYS_time, SYS_times, SYS_getrusage]
        .contains(&(number as i64));
    if !is_reading && !schedule::maps_memory(number) {
        t.stopwatch.readings.set(0);
    }
    is_reading
}

/// Lets the time pass that the next reading of `t` will show.
pub(crate) async fn before_reading(t: &Thread) {
    let Stopwatch { readings, work, .. } = &t.stopwatch;
    let (earlier, work) = (readings.replace(readings.get().saturating_add(1)), work.take());
    if SLOW_READINGS.contains(&earlier) {
        let length = Duration::from_micros(1 << (earlier - SLOW_READINGS.start).min(DOUBLINGS_MAX));
        let lead = clocks::skip(length);
        t.add_computed(length);
        if lead > LEAD_MAX {
            t.stand_aside(time::sleep(lead)).await;
        }
    }
    let reading = READINGS.replace(READINGS.get() + 1);
    let less = if earlier == 0 { None } else { grown_from(t, work) };
    let own = less.map(|_| work.as_secs() as u32 + 1);
    let seconds = RECORDING.with(|recording| match recording.as_deref() {
        None => own,
        // The program may have got such a loop since, which must end before the spin limit.
        Some([]) => {
            own.filter(|_| less >= Some(LONG_WORK) && work >= t.process.program.spin_limit / 4)
        }
        Some(all) => {
            let is_now =
                |one: &&TimedWork| one.reading == reading && one.at_ns == starling_world::now();
            all.iter().find(is_now).map(|one| one.seconds)
        }
    });
    if let Some(seconds) = seconds {
        let length = Duration::from_secs(seconds.into());
        system::count("leaked_timed_work");
        starling_harness::inputs::note_timed_work(reading, starling_world::now(), seconds);
        t.add_computed(length);
        t.stand_aside(time::sleep(length)).await;
    }
}

/// Notes the `work` that `t` has timed. If that is long and has grown, returns the work before it.
fn grown_from(t: &Thread, work: Duration) -> Option<Duration> {
    if work.is_zero() {
        return None;
    }
    let [at, stack, _] = t.context.borrow().pointers();
    let (place, less) = t.stopwatch.last.replace(Some(([at, stack], work)))?;
    (work >= LONG_WORK && place == [at, stack] && work > less * 3 / 2).then_some(less)
}
