//! The wall clocks of other nodes, as pings and votes have told them.
//!
//! A register's value expires as soon as any clock is past its time, so one slow clock keeps no
//! lease alive. A TTL counts from the median clock at the earliest, so one slow clock shortens
//! none.
//!
//! A reading is a lower bound: it is not corrected for its time on the link. Only expiry depends on
//! these clocks. Linearizability does not, since an expiry is a write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// The time for which a reading counts. A connected peer sends one each second.
const FRESH_FOR: Duration = Duration::from_secs(3);
/// The lead over the own clock, in milliseconds, from which on a clock is reported.
const SKEW_MS: u64 = 2_000;

/// The last reading of each peer, by its name.
#[derive(Debug, Default)]
pub struct Clocks(BTreeMap<Arc<str>, Reading>);

/// Both clocks of this node.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The monotonic clock.
    pub at: Instant,
    /// The wall clock, in Unix milliseconds.
    pub wall_ms: u64,
}

#[derive(Debug)]
struct Reading {
    wall_ms: u64,
    heard: Instant,
    is_reported: bool,
}

impl Reading {
    /// What the clock shows at `now`; `None`: the reading is too old to tell.
    fn at(&self, now: Now) -> Option<u64> {
        let age = now.at.since(self.heard);
        (age <= FRESH_FOR).then(|| self.wall_ms.saturating_add(age.as_millis() as u64))
    }
}

impl Clocks {
    /// Notes that the clock of `peer` has shown `wall_ms`. Returns by how many milliseconds it is
    /// ahead, once, if that is worth a warning.
    pub fn note(&mut self, peer: &str, wall_ms: u64, now: Now) -> Option<u64> {
        let ahead_ms = wall_ms.saturating_sub(now.wall_ms);
        let was_reported = self.0.get(peer).is_some_and(|known| known.is_reported);
        // The gap keeps a skew near the limit from being reported again and again.
        let is_reported = ahead_ms >= if was_reported { SKEW_MS / 4 } else { SKEW_MS };
        let reading = Reading { wall_ms, heard: now.at, is_reported };
        if let Some(known) = self.0.get_mut(peer) {
            *known = reading;
        } else {
            self.0.retain(|_, known| known.at(now).is_some());
            self.0.insert(peer.into(), reading);
        }
        (is_reported && !was_reported).then_some(ahead_ms)
    }

    /// True if the clock of `peer` counts.
    pub fn knows(&self, peer: &str, now: Now) -> bool {
        self.0.get(peer).and_then(|known| known.at(now)).is_some()
    }

    /// The time that values expire by: the latest of all clocks.
    pub fn latest_ms(&self, now: Now) -> u64 {
        if mutant("expiry-goes-by-the-own-clock") || mutant("expiry-of-a-register-is-not-written") {
            return now.wall_ms;
        }
        self.all(now).max().unwrap_or(now.wall_ms)
    }

    /// The median of all clocks; of two in the middle, the later one.
    pub fn median_ms(&self, now: Now) -> u64 {
        let mut all: Vec<u64> = self.all(now).collect();
        let middle = all.len() / 2;
        *all.select_nth_unstable(middle).1
    }

    fn all(&self, now: Now) -> impl Iterator<Item = u64> {
        self.0.values().filter_map(move |known| known.at(now)).chain([now.wall_ms])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn now(after_ms: u64, wall_ms: u64) -> Now {
        Now { at: Instant::from_nanos(after_ms * 1_000_000), wall_ms: wall_ms + after_ms }
    }

    #[test]
    fn one_wrong_clock_does_not_move_the_median() {
        for (own, others, latest) in [(1, [2, 2], 2), (2, [1, 2], 2), (2, [3, 2], 3)] {
            let mut clocks = Clocks::default();
            clocks.note("a", others[0] * HOUR, now(0, own * HOUR));
            clocks.note("b", others[1] * HOUR, now(0, own * HOUR));
            let later = now(700, own * HOUR);
            assert_eq!(clocks.latest_ms(later), latest * HOUR + 700);
            assert_eq!(clocks.median_ms(later), 2 * HOUR + 700);
        }
    }

    #[test]
    fn a_fast_clock_counts_until_it_is_corrected_or_gone() {
        let mut clocks = Clocks::default();
        assert_eq!(clocks.note("a", 2 * HOUR, now(0, HOUR)), Some(HOUR));
        assert_eq!(clocks.note("a", 2 * HOUR, now(0, HOUR)), None, "it is reported once");
        assert_eq!(clocks.latest_ms(now(3_000, HOUR)), 2 * HOUR + 3_000);
        assert_eq!(clocks.latest_ms(now(3_001, HOUR)), HOUR + 3_001);
        assert!(clocks.knows("a", now(3_000, HOUR)) && !clocks.knows("a", now(3_001, HOUR)));
        clocks.note("a", HOUR, now(1, HOUR));
        assert_eq!(clocks.latest_ms(now(1, HOUR)), HOUR + 1);
    }
}
