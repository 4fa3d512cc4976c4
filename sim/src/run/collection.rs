//! How long a run waits until deleted keys are collected.
//!
//! All of them must go in one round. But a node remembers only so many keys, and further ones take
//! more rounds. Only a plan with the knob `rare_few_candidates` reaches that limit. It gets another
//! round whenever the last one has left fewer copies. The event `collection_extended` counts those.

use std::time::Duration;

use starling_world::time::Instant;
use starling_world::{time, trace};

use super::budget;
use crate::events;
use crate::events::node::RareFewCandidates;
use crate::plan::Plan;

/// The time by which no copy of a deleted key may be left.
pub(super) struct Deadline {
    start: Instant,
    /// All rounds so far together.
    pub(super) within_ms: u64,
    /// The length of a further round; `None`: there is none.
    round_ms: Option<u64>,
    /// The copies that were left when this round began.
    left_before: Option<usize>,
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
            left_before: None,
        }
    }

    /// True if the copies that are `left` now are late.
    pub(super) fn has_passed(&mut self, left: usize) -> bool {
        let status = self.update(time::now(), left);
        if status == Status::Extended {
            trace::add(events::CollectionExtended { left }.pack());
        }
        status == Status::Passed
    }

    fn update(&mut self, now: Instant, left: usize) -> Status {
        let left_before = *self.left_before.get_or_insert(left);
        if now < self.start + Duration::from_millis(self.within_ms) {
            return Status::Open;
        }
        let Some(round_ms) = self.round_ms.filter(|_| left < left_before) else {
            return Status::Passed;
        };
        self.within_ms += round_ms;
        self.left_before = Some(left);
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
        Deadline { start: at(0), within_ms: 100, round_ms, left_before: None }
    }

    #[test]
    fn a_round_without_progress_is_the_last() {
        let mut deadline = deadline(Some(100));
        assert_eq!(deadline.update(at(0), 72), Status::Open);
        assert_eq!(deadline.update(at(100), 71), Status::Extended);
        assert_eq!(deadline.update(at(199), 71), Status::Open);
        assert_eq!(deadline.update(at(200), 71), Status::Passed);
    }

    #[test]
    fn a_node_that_remembers_all_keys_gets_one_round() {
        let mut deadline = deadline(None);
        assert_eq!(deadline.update(at(0), 72), Status::Open);
        assert_eq!(deadline.update(at(100), 1), Status::Passed);
    }
}
