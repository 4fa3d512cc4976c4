//! Tells if clients wait: if their requests take half as long again as at their best lately.
//!
//! Background work asks this, and makes way for clients.

use std::time::Duration;

use starling_runtime::time::Instant;

/// The best latency of clients is that of the last one to two of these spans. It is longer than
/// what one delivery of hints looks back on, so that a long delivery is not compared with its own
/// effect.
const BEST_SPAN: Duration = Duration::from_secs(60);

/// Tells if clients wait longer than usual: half as long again as at their best in the last
/// minutes.
#[derive(Clone, Debug)]
pub struct LatencyWatch {
    best: Shortest,
    noise: Duration,
}

impl LatencyWatch {
    /// Creates a watch that ignores differences up to `noise`.
    pub fn new(noise: Duration) -> Self {
        Self { best: Shortest::new(BEST_SPAN), noise }
    }

    /// True if clients wait longer than usual. `latency`: smoothed time of their requests; `None`:
    /// there are none.
    pub fn is_slow(&mut self, now: Instant, latency: Option<Duration>) -> bool {
        let Some(latency) = latency else { return false };
        self.best.observe(now, latency);
        let best = self.best.get().unwrap_or(latency);
        latency > (best * 3 / 2).max(best + self.noise)
    }
}

/// True if clients of any kind wait longer than usual. Takes one watch and one latency for each
/// kind.
pub fn any_slow(
    watches: &mut [LatencyWatch],
    now: Instant,
    latencies: impl IntoIterator<Item = Option<Duration>>,
) -> bool {
    let mut any = false;
    for (watch, latency) in watches.iter_mut().zip(latencies) {
        // Not `any()`, which stops early: each watch has to see its latency.
        any |= watch.is_slow(now, latency);
    }
    any
}

/// Shortest duration of the last one to two spans. Older ones no longer count.
#[derive(Clone, Debug)]
pub(super) struct Shortest {
    span: Duration,
    /// Start of the current span.
    since: Instant,
    current: Option<Duration>,
    /// Shortest duration of the span before.
    previous: Option<Duration>,
}

impl Shortest {
    pub(super) fn new(span: Duration) -> Self {
        Self { span, since: Instant::default(), current: None, previous: None }
    }

    pub(super) fn observe(&mut self, now: Instant, took: Duration) {
        let age = now.since(self.since);
        if self.current.is_none() || age >= self.span {
            self.previous = self.current.take().filter(|_| age < self.span * 2);
            self.since = now;
        }
        self.current = Some(self.current.map_or(took, |shortest| shortest.min(took)));
    }

    pub(super) fn get(&self) -> Option<Duration> {
        self.current.into_iter().chain(self.previous).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_slow_when_they_wait_half_as_long_again() {
        let mut watch = LatencyWatch::new(Duration::from_millis(1));
        let rows = [
            (0, None, false),
            (1, Some(10), false),
            (2, Some(15), false),
            (3, Some(16), true),
            (4, Some(10), false),
            (5, None, false),
            (100, Some(16), true),
            // The best latency from 200 s ago no longer counts.
            (300, Some(16), false),
            (301, Some(2), false),
            (302, Some(3), false),
            (303, Some(4), true),
        ];
        for (s, latency, expected) in rows {
            let found = watch.is_slow(
                Instant::from_nanos(s * 1_000_000_000),
                latency.map(Duration::from_millis),
            );
            assert_eq!(found, expected, "{latency:?} at {s} s");
        }
    }
}
