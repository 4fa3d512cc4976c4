//! Tells whether the collection falls behind.
//!
//! Many dead keys are no sign of that: each must wait for the quiet time. The backlog *grows* if
//! keys have waited for clearly longer than that, and there are more dead keys than back then.

use std::collections::VecDeque;
use std::time::Duration;

use starling_runtime::time::Instant;

/// Fewer overdue keys than this need no operator.
const OVERDUE_KEYS_MIN: u64 = 1_000;

/// The dead keys that one node is to collect, over the last minutes.
#[derive(Debug, Default)]
pub struct Backlog {
    samples: VecDeque<Sample>,
    /// Keys that were collected, or found alive again.
    settled: u64,
    grows_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    dead: u64,
    settled: u64,
}

impl Backlog {
    /// Notes keys that were collected, or found alive again.
    pub fn settle(&mut self, keys: u64) {
        self.settled += keys;
    }

    /// Notes that so many keys are `dead` now. Each must wait for `quiet`.
    pub fn record(&mut self, now: Instant, dead: u64, quiet: Duration) {
        let is_old = |sample: &Sample| now.since(sample.at) >= quiet * 3 / 2;
        self.samples.push_back(Sample { at: now, dead, settled: self.settled });
        while self.samples.get(1).is_some_and(is_old) {
            self.samples.pop_front();
        }
        let then = self.samples[0];
        let overdue = then.dead.saturating_sub(self.settled - then.settled);
        if is_old(&then) && overdue >= OVERDUE_KEYS_MIN && dead > then.dead {
            self.grows_since.get_or_insert(then.at);
        } else {
            self.grows_since = None;
        }
    }

    /// The number of dead keys.
    pub fn dead(&self) -> u64 {
        self.samples.back().map_or(0, |sample| sample.dead)
    }

    /// `None`: it does not grow.
    pub const fn grows_since(&self) -> Option<Instant> {
        self.grows_since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds in which the backlog grows, if 1,000 keys die in each. `capacity` gives the
    /// number that can be collected in a second.
    fn growing(capacity: fn(u64) -> u64) -> Vec<u64> {
        let (mut backlog, mut seconds) = (Backlog::default(), Vec::new());
        for second in 0..600_u64 {
            let ready = 1_000 * second.saturating_sub(80) - backlog.settled;
            backlog.settle(ready.min(capacity(second)));
            let now = Instant::from_nanos(second * 1_000_000_000);
            backlog.record(now, 1_000 * second - backlog.settled, Duration::from_secs(70));
            seconds.extend(backlog.grows_since().map(|_| second));
        }
        seconds
    }

    #[test]
    fn it_grows_only_while_the_collection_is_slower_than_the_writes() {
        assert_eq!(growing(|_| 1_000), [0; 0]);
        assert_eq!(growing(|_| 500), Vec::from_iter(132..600));
        let outage = growing(|second| if (200..400).contains(&second) { 0 } else { u64::MAX });
        assert_eq!(outage, Vec::from_iter(225..400));
    }
}
