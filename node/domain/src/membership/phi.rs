//! Arrival times of a member's heartbeats, and how long a silence is still normal.
//!
//! Phi accrual (Hayashibara et al., "The φ accrual failure detector", 2004) looks at the gaps
//! between the latest heartbeats. Phi says how unlikely a silence is: 3 means that one gap in 1,000
//! is at least as long. A member whose phi passes the threshold is probed.
//!
//! Gaps are treated as normally distributed, as in the paper. Cassandra uses an exponential
//! distribution, which knows the mean only. Heartbeats come at a steady pace, so their gaps lie
//! close to the mean. With a threshold of 8, the exponential waits 18 times the mean, and the
//! normal the mean and 5.2 deviations. Its tail is computed by the usual logistic approximation (as
//! in Akka). The inverse is computed once, so that a check only compares a silence with a limit.
//!
//! Bounds:
//!
//! - The mean counts as one interval at least, the deviation as [`DEVIATION_MIN`] intervals at
//!   least, or [`DEVIATION_MIN_EARLY`] while few gaps are known. Else a very regular member would
//!   be probed for one lost datagram.
//! - A gap counts as three intervals or twice the mean at most, whichever is more. So one pause
//!   does not slow detection down for the next half minute, and a slower pace is still learned.
//!
//! News of members in other datacenters come more rarely. For them, each interval counts as
//! `gossip.wide_factor` intervals. Their few gaps say little, so they never get more time than with
//! no gaps at all.

use std::time::Duration;

use super::types::Rule;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Gaps kept of each member.
const GAPS_MAX: usize = 32;
/// Least deviation, in intervals. With a threshold of 8, a regular member is probed after a silence
/// of 3.1 intervals. That is just longer than a pause of 3 s with two lost heartbeats.
const DEVIATION_MIN: f64 = 0.4;
/// Least deviation, in intervals, until `GAPS_EARLY` gaps are known.
const DEVIATION_MIN_EARLY: f64 = 0.8;
const GAPS_EARLY: usize = 8;
/// Longest gap that counts in full, in intervals; twice the mean if that is longer.
const GAP_INTERVALS_MAX: u32 = 3;
/// Longest gap that counts, in µs: about a minute. Keeps sums of squares far from overflow.
const GAP_US_MAX: u32 = 1 << 26;
/// Silence limit of a member that was never heard, in intervals. It may just be starting.
const UNHEARD_INTERVALS: u32 = 6;

/// Arrival times of one member's heartbeats.
#[derive(Clone, Debug)]
pub(super) struct Arrivals {
    /// The latest gaps in µs. A ring buffer.
    gaps: Vec<u32>,
    oldest: usize,
    sum: u64,
    sum_of_squares: u64,
    /// Last heartbeat; until the first one, the time when the member was learned.
    pub(super) last: Instant,
    /// True after the first heartbeat.
    pub(super) heard: bool,
    /// All times of this member are this many times as long: 1 in the own datacenter.
    pub(super) factor: u32,
}

impl Arrivals {
    /// No arrivals yet, of a member that was learned `now`.
    pub(super) fn new(now: Instant) -> Self {
        Self {
            gaps: Vec::new(),
            oldest: 0,
            sum: 0,
            sum_of_squares: 0,
            last: now,
            heard: false,
            factor: 1,
        }
    }

    /// Adds a heartbeat.
    pub(super) fn add(&mut self, now: Instant, detector: &Detector) {
        if self.heard {
            let mean = self.sum / (self.gaps.len().max(1) as u64);
            let intervals = u64::from(GAP_INTERVALS_MAX) * u64::from(self.factor);
            let longest = u64::from(detector.interval_us) * intervals;
            let longest = longest.max(mean * 2).min(u64::from(GAP_US_MAX));
            let gap = u64::try_from(now.since(self.last).as_micros()).unwrap_or(u64::MAX);
            let longest = if gap > longest && mutant("long-silence-slows-detection") {
                GAP_US_MAX.into()
            } else {
                longest
            };
            self.push(u32::try_from(gap.min(longest)).unwrap_or(GAP_US_MAX));
        }
        self.note_restart(now);
    }

    /// Notes a sign of life after a restart. The gap before it says nothing about the pace.
    pub(super) fn note_restart(&mut self, now: Instant) {
        self.last = self.last.max(now);
        self.heard = true;
    }

    /// Moves the last arrival forward by a pause of this process, in which it could hear nothing.
    pub(super) fn excuse(&mut self, pause: Duration) {
        self.last += pause;
    }

    fn push(&mut self, gap: u32) {
        let square = |gap: u32| u64::from(gap) * u64::from(gap);
        if self.gaps.len() < GAPS_MAX {
            self.gaps.push(gap);
        } else {
            let old = std::mem::replace(&mut self.gaps[self.oldest], gap);
            self.oldest = (self.oldest + 1) % GAPS_MAX;
            self.sum -= u64::from(old);
            self.sum_of_squares -= square(old);
        }
        self.sum += u64::from(gap);
        self.sum_of_squares += square(gap);
    }

    /// Mean and deviation of the gaps in µs, not below their least values.
    fn mean_and_deviation(&self, interval_us: u32) -> (f64, f64) {
        let interval = f64::from(interval_us) * f64::from(self.factor);
        let is_early = self.gaps.len() < GAPS_EARLY;
        let deviation_min = if is_early { DEVIATION_MIN_EARLY } else { DEVIATION_MIN } * interval;
        if self.gaps.is_empty() {
            return (interval, deviation_min);
        }
        let n = self.gaps.len() as f64;
        let mean = self.sum as f64 / n;
        let variance = (self.sum_of_squares as f64 / n - mean * mean).max(0.0);
        (mean.max(interval), variance.sqrt().max(deviation_min))
    }
}

/// A [`Rule`], prepared for quick checks.
#[derive(Clone, Debug)]
pub(super) struct Detector {
    rule: Rule,
    interval: Duration,
    interval_us: u32,
    /// Number of deviations above the mean at which phi reaches the threshold.
    deviations: f64,
}

impl Detector {
    /// Applies `rule` to heartbeats that come every `interval`.
    pub(super) fn new(rule: Rule, interval: Duration) -> Self {
        let interval_us = u32::try_from(interval.as_micros()).unwrap_or(GAP_US_MAX);
        let interval_us = interval_us.clamp(1, GAP_US_MAX);
        let deviations = match rule {
            Rule::Phi { threshold } => deviations_of(threshold),
            Rule::Count { .. } => 0.0,
        };
        Self { rule, interval, interval_us, deviations }
    }

    /// Longest silence of a member that is still normal.
    pub(super) fn silence_limit(&self, arrivals: &Arrivals) -> Duration {
        if !arrivals.heard {
            return self.interval * UNHEARD_INTERVALS * arrivals.factor;
        }
        match self.rule {
            Rule::Phi { .. } => {
                let (mean, deviation) = arrivals.mean_and_deviation(self.interval_us);
                let mut limit = mean + self.deviations * deviation;
                if arrivals.factor > 1 && !mutant("outages-delay-remote-detection") {
                    let interval = f64::from(self.interval_us) * f64::from(arrivals.factor);
                    limit =
                        limit.min(interval + self.deviations * (DEVIATION_MIN_EARLY * interval));
                }
                Duration::from_micros(limit as u64)
            }
            Rule::Count { missed } => self.interval * missed.max(1) * arrivals.factor,
        }
    }

    /// Phi of the silence since the last heartbeat; 0 for a member that was never heard.
    pub(super) fn phi(&self, arrivals: &Arrivals, now: Instant) -> f64 {
        if !arrivals.heard {
            return 0.0;
        }
        let (mean, deviation) = arrivals.mean_and_deviation(self.interval_us);
        phi_of((now.since(arrivals.last).as_micros() as f64 - mean) / deviation)
    }
}

/// Phi of a silence that is this many deviations longer than the mean.
fn phi_of(deviations: f64) -> f64 {
    // ln(e^-x / (1 + e^-x)) with x below, written so that it neither overflows nor rounds to 0.
    let x = deviations * (1.5976 + 0.070566 * deviations * deviations);
    let ln_tail = -x.max(0.0) - libm::log1p(libm::exp(-x.abs()));
    -ln_tail / std::f64::consts::LN_10
}

/// Inverse of [`phi_of`], by bisection.
fn deviations_of(threshold: f64) -> f64 {
    let (mut low, mut high) = (-10.0, 40.0);
    for _ in 0..60 {
        let middle = (low + high) / 2.0;
        if phi_of(middle) < threshold { low = middle } else { high = middle }
    }
    high
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    fn heard_every(gaps_ms: &[u64]) -> (Arrivals, u64) {
        let detector = Detector::new(Rule::Phi { threshold: 8.0 }, Duration::from_secs(1));
        let mut arrivals = Arrivals::new(at(0));
        let mut now = 0;
        for gap in [0].iter().chain(gaps_ms) {
            now += gap;
            arrivals.add(at(now), &detector);
        }
        (arrivals, now)
    }

    #[test]
    fn phi_grows_with_silence() {
        let mut last = 0.0;
        for step in -30..300 {
            let phi = phi_of(f64::from(step) / 10.0);
            assert!(phi > last, "{step}: {phi} after {last}");
            last = phi;
        }
        for threshold in [0.5, 1.0, 3.0, 8.0, 12.0, 100.0] {
            assert!((phi_of(deviations_of(threshold)) - threshold).abs() < 1e-6, "{threshold}");
        }
        // Normal distribution: 1 in 741 lies more than three deviations above the mean.
        assert!((phi_of(3.0) - 741f64.log10()).abs() < 0.05, "{}", phi_of(3.0));
    }

    #[test]
    fn silence_limit_follows_the_pace_within_bounds() {
        let phi = Detector::new(Rule::Phi { threshold: 8.0 }, Duration::from_secs(1));
        let count = Detector::new(Rule::Count { missed: 3 }, Duration::from_secs(1));
        // (gaps in ms, least and greatest limit in ms)
        let uneven: Vec<u64> = (0..40).map(|i| if i % 2 == 0 { 400 } else { 1_800 }).collect();
        let one_pause: Vec<u64> = (0..40).map(|i| if i == 30 { 60_000 } else { 1_000 }).collect();
        let table = [
            (vec![1_000; 40], 2_950, 3_300),
            (vec![100; 40], 2_950, 3_300),
            (vec![1_000; 4], 4_900, 5_400),
            (vec![3_000; 60], 4_950, 5_300),
            (uneven, 4_400, 5_000),
            (one_pause, 2_950, 3_500),
        ];
        for (gaps, least, most) in table {
            let (arrivals, now) = heard_every(&gaps);
            let limit = phi.silence_limit(&arrivals).as_millis();
            assert!((least..=most).contains(&limit), "{gaps:?}: {limit}");
            assert_eq!(count.silence_limit(&arrivals), Duration::from_secs(3));
            // At the silence limit, phi equals the threshold.
            let edge = at(now) + phi.silence_limit(&arrivals);
            assert!((phi.phi(&arrivals, edge) - 8.0).abs() < 0.01, "{gaps:?}");
        }
    }

    #[test]
    fn outages_do_not_raise_the_limit_of_a_remote_member_above_its_first() {
        let detector = Detector::new(Rule::Phi { threshold: 8.0 }, Duration::from_secs(1));
        let mut arrivals = Arrivals { factor: 5, ..Arrivals::new(at(0)) };
        arrivals.add(at(0), &detector);
        let first = detector.silence_limit(&arrivals);
        for ms in [90_000, 91_000, 200_000] {
            arrivals.add(at(ms), &detector);
            assert_eq!(detector.silence_limit(&arrivals), first);
        }
        (1..40).for_each(|turn| arrivals.add(at(200_000 + 5_000 * turn), &detector));
        assert!(detector.silence_limit(&arrivals) < first * 2 / 3);
    }

    #[test]
    fn only_the_latest_gaps_count() {
        let slow: Vec<u64> = [vec![2_500; 100], vec![1_000; GAPS_MAX]].concat();
        let (arrivals, _) = heard_every(&slow);
        assert_eq!(arrivals.gaps.len(), GAPS_MAX);
        assert_eq!(arrivals.sum, 1_000_000 * GAPS_MAX as u64);
        assert_eq!(arrivals.sum_of_squares, 1_000_000_000_000 * GAPS_MAX as u64);
    }

    #[test]
    fn extreme_times_and_rules_do_not_panic() {
        for rule in [
            Rule::Phi { threshold: f64::NAN },
            Rule::Phi { threshold: -1.0 },
            Rule::Phi { threshold: f64::INFINITY },
            Rule::Count { missed: u32::MAX },
            Rule::Count { missed: 0 },
        ] {
            for interval in [Duration::ZERO, Duration::from_millis(1), Duration::from_secs(86_400)]
            {
                let detector = Detector::new(rule, interval);
                let mut arrivals = Arrivals::new(at(5));
                for ms in [5, 1, u64::MAX / 1_000_000, 7] {
                    arrivals.add(at(ms), &detector);
                    assert!(detector.phi(&arrivals, at(9)) >= 0.0);
                    arrivals.excuse(detector.silence_limit(&arrivals));
                }
            }
        }
    }
}
