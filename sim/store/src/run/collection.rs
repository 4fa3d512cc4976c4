//! How long a run waits until deleted keys are collected.
//!
//! All of them must go in one round. But a node remembers only so many keys, and further ones take
//! more rounds. A run in which a node has reached that limit gets another round whenever the last
//! one has collected any key, since those of other clients take the same room. The event
//! `collection_extended` counts such rounds.

use std::time::Duration;

use starling_world::time::Instant;
use starling_world::{time, trace};

use super::budget;
use crate::events;
use crate::events::node::{CandidatesFull, TombstoneCollected};
use crate::plan::ClusterPlan;

/// The most rounds, so that keys which keep coming back end a run too.
const ROUNDS_MAX: u64 = 100;

/// The time by which no copy of a deleted key may be left.
pub(super) struct Deadline {
    start: Instant,
    /// All rounds so far together.
    pub(super) within_ms: u64,
    /// The length of a further round.
    round_ms: u64,
    /// The copies that had been collected when this round began.
    collected_before: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
enum Status {
    Open,
    Extended,
    Passed,
}

impl Deadline {
    /// A deadline whose first round begins in `after_ms`.
    pub(super) fn new(plan: &ClusterPlan, after_ms: u64) -> Self {
        let round_ms = budget::collect_ms(plan);
        Self {
            start: time::now(),
            within_ms: after_ms + round_ms,
            round_ms,
            collected_before: None,
        }
    }

    /// True if the copies that are `left` now are late.
    pub(super) fn has_passed(&mut self, left: usize) -> bool {
        let was_full = trace::count(CandidatesFull::NAME) > 0;
        let status = self.update(time::now(), trace::count(TombstoneCollected::NAME), was_full);
        if status == Status::Extended {
            trace::add(events::CollectionExtended { left }.pack());
        }
        status == Status::Passed
    }

    fn update(&mut self, now: Instant, collected: u64, was_full: bool) -> Status {
        let has_progress = collected > *self.collected_before.get_or_insert(collected);
        if now < self.start + Duration::from_millis(self.within_ms) {
            return Status::Open;
        }
        if !was_full || !has_progress || self.within_ms >= ROUNDS_MAX * self.round_ms {
            return Status::Passed;
        }
        self.within_ms += self.round_ms;
        self.collected_before = Some(collected);
        Status::Extended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    fn deadline() -> Deadline {
        Deadline { start: at(0), within_ms: 100, round_ms: 100, collected_before: None }
    }

    #[test]
    fn a_round_without_progress_is_the_last() {
        let mut deadline = deadline();
        assert_eq!(deadline.update(at(0), 72, true), Status::Open);
        assert_eq!(deadline.update(at(100), 73, true), Status::Extended);
        assert_eq!(deadline.update(at(199), 73, true), Status::Open);
        assert_eq!(deadline.update(at(200), 73, true), Status::Passed);
    }

    #[test]
    fn endless_progress_ends_too() {
        let mut deadline = deadline();
        let last = (0..1_000)
            .find(|round| deadline.update(at(100 * round), *round, true) == Status::Passed);
        assert_eq!(last, Some(ROUNDS_MAX));
    }

    #[test]
    fn a_node_that_remembers_all_keys_gets_one_round() {
        let mut deadline = deadline();
        assert_eq!(deadline.update(at(0), 72, false), Status::Open);
        assert_eq!(deadline.update(at(100), 99, false), Status::Passed);
    }
}
