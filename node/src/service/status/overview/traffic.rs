//! How many requests a node answers now, and how fast, from two of its reports.

use std::time::Duration;

use crate::domain::histogram::BOUNDS_US;

/// Requests of one kind between two reports.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Traffic {
    /// Requests answered in a second.
    pub per_s: f64,
    /// 99 of 100 were answered within this time. `None`: there were none, or they took longer than
    /// the node measures.
    pub p99: Option<Duration>,
}

impl Traffic {
    /// Compares two counts of requests by the time that they took, with `time` between them.
    /// `None`: the node has restarted meanwhile.
    pub(super) fn between(before: &[u64], after: &[u64], time: Duration) -> Option<Self> {
        if before.len() != after.len() || time.is_zero() {
            return None;
        }
        let counts = before.iter().zip(after).map(|(before, after)| after.checked_sub(*before));
        let counts: Vec<u64> = counts.collect::<Option<_>>()?;
        let all: u64 = counts.iter().sum();
        let mut slower = all;
        let bucket = counts.iter().position(|count| {
            slower -= count;
            slower * 100 <= all
        });
        let p99 = bucket.filter(|_| all > 0).and_then(|at| BOUNDS_US.get(at));
        Some(Self {
            per_s: all as f64 / time.as_secs_f64(),
            p99: p99.map(|us| Duration::from_micros(*us)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts with so many requests in some buckets.
    fn counts(buckets: &[(usize, u64)]) -> Vec<u64> {
        let mut counts = vec![7; BOUNDS_US.len() + 1];
        buckets.iter().for_each(|(at, count)| counts[*at] += count);
        counts
    }

    #[test]
    fn one_slow_request_of_a_hundred_does_not_count() {
        let between = |buckets: &[(usize, u64)]| {
            let traffic = Traffic::between(&counts(&[]), &counts(buckets), Duration::from_secs(2));
            traffic.map(|traffic| (traffic.per_s, traffic.p99.map(|p99| p99.as_micros())))
        };
        assert_eq!(between(&[]), Some((0.0, None)));
        assert_eq!(between(&[(3, 99), (9, 1)]), Some((50.0, Some(1_000))));
        assert_eq!(between(&[(3, 98), (9, 2)]), Some((50.0, Some(100_000))));
        assert_eq!(between(&[(BOUNDS_US.len(), 1)]), Some((0.5, None)));
        let restarted = Traffic::between(&counts(&[(0, 1)]), &counts(&[]), Duration::from_secs(2));
        assert_eq!(restarted, None);
    }
}
