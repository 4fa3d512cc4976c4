//! Counts the keys of one partition for which the list of candidates had no room.
//!
//! It is a histogram of the times at which they are due. Bins are wider the further they lie in
//! the future, so there are few. The counts are estimates that each scan corrects. Only the time of
//! the first key is relied on.

use std::collections::BTreeMap;

/// A bin covers at most this part of the time until it is due.
const WIDTH_SHARE: u64 = 8;
const WIDTH_MS_MIN: u64 = 1_024;

#[derive(Clone, Debug, Default)]
pub(super) struct Unlisted {
    first_ms: Option<u64>,
    /// The keys of bins that have ended.
    past: u64,
    /// The number of keys, by the end of their bin in Unix milliseconds.
    bins: BTreeMap<u64, u64>,
}

impl Unlisted {
    /// No key is due before this time.
    pub(super) fn first_ms(&self) -> u64 {
        self.first_ms.unwrap_or(u64::MAX)
    }

    pub(super) fn add(&mut self, at_ms: u64, now_ms: u64) {
        self.first_ms = Some(at_ms.min(self.first_ms()));
        while let Some(bin) = self.bins.first_entry().filter(|bin| *bin.key() <= now_ms) {
            self.past += bin.remove();
        }
        if at_ms <= now_ms {
            self.past += 1;
            return;
        }
        let width_ms = 1 << ((at_ms - now_ms) / WIDTH_SHARE).max(WIDTH_MS_MIN).ilog2();
        let end_ms = at_ms.checked_next_multiple_of(width_ms).unwrap_or(u64::MAX);
        *self.bins.entry(end_ms).or_default() += 1;
    }

    /// Takes back a key that is not due yet.
    pub(super) fn subtract(&mut self, at_ms: u64) {
        if let Some((_, count)) = self.bins.range_mut(at_ms..).find(|(_, count)| **count > 0) {
            *count -= 1;
        }
    }

    pub(super) fn due(&self, now_ms: u64) -> u64 {
        self.past + self.bins.range(..=now_ms).map(|(_, count)| count).sum::<u64>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_writes_takes_few_bins_and_no_key_is_counted_early() {
        const HOUR_MS: u64 = 3_600_000;
        let mut unlisted = Unlisted::default();
        unlisted.add(u64::MAX, 0);
        for now_ms in (1_000..=24 * HOUR_MS).step_by(1_000) {
            unlisted.add(now_ms + HOUR_MS, now_ms);
            assert!(unlisted.bins.len() <= 18);
        }
        let expired = 23 * 3_600;
        assert!((expired - 3_600 / 8..=expired).contains(&unlisted.due(24 * HOUR_MS)));
        assert_eq!(unlisted.first_ms(), HOUR_MS + 1_000);
    }
}
