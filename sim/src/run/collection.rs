//! How long a run waits until deleted keys are collected.
//!
//! All of them must go in one round. But a node remembers only so many keys, and further ones take
//! more rounds. Only a plan with the knob `rare_few_candidates` reaches that limit. It gets another
//! round whenever the last one has collected any key, since those of other clients take the same
//! room. The event `collection_extended` counts such rounds.

use std::time::Duration;

use starling_world::time::Instant;
use starling_world::{time, trace};

use super::budget;
use crate::events;
use crate::events::node::{RareFewCandidates, TombstoneCollected};
use crate::plan::Plan;

/// The most rounds, so that keys which keep coming back end a run too.
const ROUNDS_MAX: u64 = 100;

/// The time by which no copy of a deleted key may be left.
pub(super) struct Deadline {
    start: Instant,
    /// All rounds so far together.
    pub(super) within_ms: u64,
    /// The length of a further round; `None`: there is none.
    round_ms: Option<u64>,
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
    pub(super) fn new(plan: &Plan, after_ms: u64) -> Self {
        let round_ms = budget::collect_ms(plan);
        let remembers_few = plan.rare.iter().any(|name| name == RareFewCandidates::NAME);
        Self {
            start: time::now(),
            within_ms: after_ms + round_ms,
            round_ms: remembers_few.then_some(round_ms),
            collected_before: None,
        }
    }

    /// True if the copies that are `left` now are late.
    pub(super) fn has_passed(&mut self, left: usize) -> bool {
        let status = self.update(time::now(), trace::count(TombstoneCollected::NAME));
        if status == Status::Extended {
            trace::add(events::CollectionExtended { left }.pack());
        }
        status == Status::Passed
    }

    fn update(&mut self, now: Instant, collected: u64) -> Status {
        let has_progress = collected > *self.collected_before.get_or_insert(collected);
        if now < self.start + Duration::from_millis(self.within_ms) {
            return Status::Open;
        }
        let Some(round_ms) =
            self.round_ms.filter(|ms| has_progress && self.within_ms < ROUNDS_MAX * ms)
        else {
            return Status::Passed;
        };
        self.within_ms += round_ms;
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

    fn deadline(round_ms: Option<u64>) -> Deadline {
        Deadline { start: at(0), within_ms: 100, round_ms, collected_before: None }
    }

    #[test]
    fn a_round_without_progress_is_the_last() {
        let mut deadline = deadline(Some(100));
        assert_eq!(deadline.update(at(0), 72), Status::Open);
        assert_eq!(deadline.update(at(100), 73), Status::Extended);
        assert_eq!(deadline.update(at(199), 73), Status::Open);
        assert_eq!(deadline.update(at(200), 73), Status::Passed);
    }

    #[test]
    fn endless_progress_ends_too() {
        let mut deadline = deadline(Some(100));
        let last =
            (0..1_000).find(|round| deadline.update(at(100 * round), *round) == Status::Passed);
        assert_eq!(last, Some(ROUNDS_MAX));
    }

    #[test]
    fn a_node_that_remembers_all_keys_gets_one_round() {
        let mut deadline = deadline(None);
        assert_eq!(deadline.update(at(0), 72), Status::Open);
        assert_eq!(deadline.update(at(100), 99), Status::Passed);
    }
}
