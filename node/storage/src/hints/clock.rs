//! The clock by which hints age.

use super::Hints;
use starling_runtime::time::{self, Instant};

/// Counts the time for which the engine is open, in milliseconds: a wall clock that jumps makes no
/// hint old.
///
/// The next start goes on from the youngest hint, the latest time that the log knows. What passed
/// after it is not counted, so hints live longer, never shorter.
#[derive(Clone, Copy, Debug)]
pub(super) struct HintClock {
    start_ms: u64,
    opened_at: Instant,
}

impl HintClock {
    /// The clock of an engine that starts with `hints`. Without any it starts at the wall clock's
    /// time.
    pub(super) fn after(hints: &Hints) -> Self {
        let start_ms = hints.youngest_ms().unwrap_or_else(time::wall_clock_ms);
        Self { start_ms, opened_at: time::now() }
    }

    pub(super) fn now_ms(&self) -> u64 {
        let open_ms = time::now().since(self.opened_at).as_millis();
        self.start_ms.saturating_add(u64::try_from(open_ms).unwrap_or(u64::MAX))
    }
}
