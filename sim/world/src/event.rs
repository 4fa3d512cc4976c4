//! Events that the node adds to the run's trace.

use std::fmt::Debug;
use std::time::Duration;

use starling_events::{Packed, world as events};

use crate::time::Instant;
use crate::trace::Observation;
use crate::world;

/// True if the simulator reads events. Only then is it worth the work to gather what they say.
pub const ARE_READ: bool = true;

/// An event that the flight recorder of production has kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Noted {
    /// When it was noted.
    pub at: Instant,
    /// Its name.
    pub kind: &'static str,
    /// Token of the key, or another number whose meaning depends on the kind.
    pub token: u64,
    /// A number whose meaning depends on the kind.
    pub detail: u64,
    /// Events of this kind that were not kept, since the last one that was.
    pub skipped: u16,
}

/// Returns no events: they are in the run's trace.
pub fn noted(_last: Duration) -> Vec<Noted> {
    Vec::new()
}

/// Reports an event to the simulator, which adds it to the run's trace, digest and counters. `kind`
/// is a snake_case name from a fixed set, `token` that of the key (0: none), `detail` a number
/// whose meaning depends on the kind. Events of a dead process are ignored.
pub fn note(kind: &'static str, token: u64, detail: u64) {
    world::try_with(|w| {
        if let Some(process) = w.current_alive().filter(|one| !w.machine(one.machine).is_muted) {
            w.emit(process, Packed { name: kind, numbers: [token, detail] });
        }
    });
}

/// The most observations of a run. Assertions read all of them after each one.
const OBSERVATIONS_MAX: usize = 100_000;

/// Shows a value to the `always` and `sometimes` assertions of a simulation, which see the values
/// of all nodes. In production `make` is not called.
///
/// # Panics
/// After 100,000 observations in one run.
pub fn observe<T: Debug + Send + Sync + 'static>(make: impl FnOnce() -> T) {
    let value = make();
    let (text, value) = (format!("{value:?}"), Box::new(value));
    let count = world::try_with(|w| {
        let index = w.trace.observations.len();
        if let Some(process) = w.current_alive() {
            w.trace.observations.push(Observation { at_ns: w.now(), process, value, text });
            w.emit(process, events::Observed { index }.pack());
        }
        index
    });
    assert!(count < Some(OBSERVATIONS_MAX), "more than {OBSERVATIONS_MAX} observations in a run");
}
