//! A budget of bytes a second, for links that carry more than background work.
//!
//! The bytes of an answer are known when it is there. So the balance may fall below zero, and
//! nothing more is moved until that debt is paid.

use std::time::Duration;

use starling_runtime::time::Instant;

/// The unused balance is at most what this time brings.
const BURST: Duration = Duration::from_millis(100);

/// The rate and the balance. See the module.
#[derive(Clone, Debug)]
pub struct Budget {
    bytes_per_s: f64,
    /// Bytes that may be moved now; below zero: a debt.
    balance: f64,
    filled_at: Instant,
}

impl Budget {
    /// A budget of `bytes_per_s`, with nothing saved.
    ///
    /// # Panics
    /// If it is 0.
    pub fn new(bytes_per_s: u64, now: Instant) -> Self {
        assert!(bytes_per_s > 0, "nothing would ever be moved");
        Self { bytes_per_s: bytes_per_s as f64, balance: 0.0, filled_at: now }
    }

    /// The time from which on more may be moved: now, or when the debt is paid.
    pub fn free_at(&mut self, now: Instant) -> Instant {
        self.fill(now);
        now + Duration::from_secs_f64((-self.balance).max(0.0) / self.bytes_per_s)
    }

    /// Takes note of bytes that were moved.
    pub fn spent(&mut self, now: Instant, bytes: usize) {
        self.fill(now);
        self.balance -= bytes as f64;
    }

    fn fill(&mut self, now: Instant) {
        let earned = self.bytes_per_s * now.since(self.filled_at).as_secs_f64();
        self.balance = (self.balance + earned).min(self.bytes_per_s * BURST.as_secs_f64());
        self.filled_at = self.filled_at.max(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_is_kept_over_time_and_never_saved_up() {
        let mut now = Instant::from_nanos(0);
        let mut budget = Budget::new(1_000, now);
        let mut moved = 0;
        while now < Instant::from_nanos(10_000_000_000) {
            now = budget.free_at(now);
            budget.spent(now, 700);
            moved += 700;
        }
        assert!((10_000..=11_500).contains(&moved), "{moved} bytes in 10 s");

        let later = now + Duration::from_secs(3_600);
        budget.spent(later, 100);
        assert_eq!(budget.free_at(later), later, "a tenth of a second was saved");
        budget.spent(later, 1_000);
        assert_eq!(budget.free_at(later), later + Duration::from_secs(1));
    }
}
