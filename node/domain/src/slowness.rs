//! Tells a slow node from the others, so that requests can go around it.
//!
//! There are four kinds of evidence:
//!
//! | evidence | shows | costs |
//! |---|---|---|
//! | [`DiskState`], in each pong | a disk that hangs, is slow or is nearly full | nothing |
//! | [`RoundTrips`] of pings | a slow link or processor | nothing |
//! | [`lag_of_most`] links, in each pong | slow links to other nodes | nothing |
//! | [`Latency`] of calls | all else, even if only load shows it | a slow request now and then |
//!
//! As with Cassandra's dynamic snitch, the usual order of nodes holds until one is worse than the
//! best by a clear factor, and a measurement expires, so that a node can recover. Slowness only
//! changes the order in which nodes are asked. If all are slow, none is.

use std::time::Duration;

use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// A new sample has this part in the average.
const GAIN: u32 = 8;
/// A measurement lasts so many times as long as its call. So a client spends a twentieth of its
/// time on finding out that a node is still slow.
const VALID_FACTOR: u32 = 20;
const VALID_MIN: Duration = Duration::from_secs(1);
const VALID_MAX: Duration = Duration::from_secs(60);
/// What is expected of a node that was not called lately, unless it was faster than this.
const EXPECTED: Duration = Duration::from_millis(10);
/// Pings and syncs that differ by less than this are alike.
const LAG_NOISE: Duration = Duration::from_millis(5);
/// Queues on a healthy link make a ping take up to so many times its best time.
const JITTER: u32 = 4;
/// So many quick pings in a row end a lag. Until then nodes may disagree about a peer that was
/// paused, and send one register's commands to rival proposers. It fits the recovery time of 3 s.
const QUICK_PINGS: usize = 3;

/// What a node tells about its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskState {
    /// It hangs or fails, so no write will be acked soon.
    pub is_stalled: bool,
    /// It is nearly full, so new values are refused.
    pub is_low: bool,
    /// The usual time of a sync.
    pub sync: Duration,
}

impl DiskState {
    /// Two flags in the low byte, and microseconds above it. A healthy disk of unknown speed is 0.
    pub fn word(self) -> u64 {
        (self.sync.as_micros() as u64) << 8
            | u64::from(self.is_low) << 1
            | u64::from(self.is_stalled)
    }

    /// The opposite of [`word`](Self::word).
    pub const fn of_word(word: u64) -> Self {
        Self {
            is_stalled: word & 1 != 0,
            is_low: word & 2 != 0,
            sync: Duration::from_micros(word >> 8),
        }
    }
}

/// The times of the last pings of one peer.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundTrips {
    last: [Duration; 6],
    least: Option<Duration>,
}

impl RoundTrips {
    /// Adds the time of a ping.
    pub fn record(&mut self, took: Duration) {
        if mutant("lagging-peer-stays-slow") && self.lag() > 10 * EXPECTED {
            return;
        }
        self.last.rotate_right(1);
        self.last[0] = took;
        self.least = Some(self.least.map_or(took, |least| least.min(took)));
    }

    /// By how much pings are slower than this link has been at its best. So a node is not slow for
    /// being in another zone. A single slow ping does not count.
    pub fn lag(&self) -> Duration {
        let mut sorted = self.last;
        sorted.sort_unstable();
        let mut slow = sorted[sorted.len() - 2];
        if !mutant("lag-outlasts-its-cause") {
            slow = slow.min(self.last[..QUICK_PINGS].iter().copied().max().unwrap_or_default());
        }
        slow.saturating_sub(JITTER * self.least())
    }

    /// The shortest time so far.
    pub fn least(&self) -> Duration {
        self.least.unwrap_or_default()
    }
}

/// True if the `lag` of a node's pings or syncs stands out from the `best` of other nodes.
pub fn stands_out(lag: Duration, best: impl FnOnce() -> Option<Duration>) -> bool {
    lag > LAG_NOISE && best().is_some_and(|best| lag > 3 * best + LAG_NOISE)
}

/// The lag that more than half of a node's links have. Zero if that is only noise, or if it has
/// a single link, whose lag may as well come from the other end.
pub fn lag_of_most(mut lags: Vec<Duration>) -> Duration {
    if lags.len() == 1 && !mutant("lag-outlasts-its-cause") {
        return Duration::ZERO;
    }
    lags.sort_unstable();
    let median = lags.get(lags.len().saturating_sub(1) / 2).copied();
    median.filter(|lag| *lag > LAG_NOISE).unwrap_or_default()
}

/// How long one peer takes for one kind of call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Latency {
    average: Option<Duration>,
    valid_until: Instant,
    /// True if the average had expired when the open calls began.
    is_retried: bool,
    open_calls: u32,
    /// Since when calls are open and none has ended.
    waiting_since: Instant,
    succeeded_at: Option<Instant>,
}

impl Latency {
    /// Notes that a call begins.
    pub fn begin(&mut self, now: Instant) {
        if self.open_calls == 0 {
            self.waiting_since = now;
            self.is_retried = now >= self.valid_until;
        }
        self.open_calls += 1;
    }

    /// Notes the end of a call. One that failed or was dropped shows only a lower bound.
    pub fn end(&mut self, now: Instant, took: Duration, has_succeeded: bool) {
        self.open_calls -= 1;
        self.waiting_since = now;
        self.succeeded_at = has_succeeded.then_some(now);
        let before = self.average.unwrap_or(took.min(EXPECTED));
        let is_retried = std::mem::take(&mut self.is_retried);
        let average = if took < before && !has_succeeded {
            before
        } else if took < before && is_retried {
            took
        } else {
            (before * (GAIN - 1) + took) / GAIN
        };
        self.average = Some(average);
        // A quick call must not prolong what a slow one has left in the average, nor must a hedged
        // one that was dropped. Only a failed retry does, or each call would be the next retry.
        let is_failed_retry = is_retried && !has_succeeded;
        let is_prolonged = is_failed_retry || mutant("quick-call-prolongs-slowness");
        let evidence = if is_prolonged { took.max(average) } else { took };
        let lifetime = (evidence * VALID_FACTOR).clamp(VALID_MIN, VALID_MAX);
        self.valid_until = self.valid_until.max(now + lifetime);
    }

    /// The calls that have begun and not ended.
    pub const fn open_calls(&self) -> u32 {
        self.open_calls
    }

    /// `None`: the measurement has expired, so the next call should try this peer.
    fn current(&self, now: Instant) -> Option<Duration> {
        if self.open_calls == 0 {
            return self.average.filter(|_| now < self.valid_until);
        }
        Some(self.average.unwrap_or(EXPECTED).max(now.since(self.waiting_since) / GAIN))
    }

    /// True if the last call has succeeded, and so lately that a ping would tell no more.
    pub fn has_just_succeeded(&self, now: Instant) -> bool {
        self.succeeded_at.is_some_and(|at| now.since(at) <= LAG_NOISE)
    }

    /// What a call would probably take.
    pub fn expected(&self, now: Instant) -> Duration {
        self.current(now).unwrap_or_else(|| self.average.unwrap_or(EXPECTED).min(EXPECTED))
    }

    /// True if calls take over twice as long as at the `best` node, plus `noise`.
    pub fn is_slow(&self, now: Instant, best: Duration, noise: Duration) -> bool {
        self.average.is_some() && self.current(now).is_some_and(|own| own > 2 * best + noise)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn at(ms: u32) -> Instant {
        Instant::default() + ms * MS
    }

    fn call(latency: &mut Latency, from_ms: u32, took_ms: u32, has_succeeded: bool) {
        latency.begin(at(from_ms));
        latency.end(at(from_ms + took_ms), took_ms * MS, has_succeeded);
    }

    #[test]
    fn a_slow_peer_is_tried_again_by_one_call_and_can_recover() {
        let is_slow = |latency: &Latency, ms| latency.is_slow(at(ms), 2 * MS, MS);
        let mut latency = Latency::default();
        call(&mut latency, 0, 2, true);
        call(&mut latency, 10, 20, true);
        assert!(!is_slow(&latency, 30), "one slow sync changes nothing");
        call(&mut latency, 100, 400, true);
        assert!(is_slow(&latency, 8_499) && !is_slow(&latency, 8_500));
        call(&mut latency, 9_000, 1, false);
        assert!(is_slow(&latency, 9_001), "a quick refusal is no recovery");
        latency.begin(at(20_000));
        assert!(is_slow(&latency, 20_001), "others wait for the result");
        latency.end(at(20_002), 2 * MS, true);
        assert!(!is_slow(&latency, 20_002));
        latency.begin(at(20_010));
        assert!(is_slow(&latency, 20_100), "a call that hangs counts before it ends");
    }

    #[test]
    fn quick_calls_do_not_prolong_the_minute_after_a_slow_one() {
        let mut latency = Latency::default();
        call(&mut latency, 0, 80_000, false);
        call(&mut latency, 100_000, 1, true);
        call(&mut latency, 120_000, 1, false);
        assert!(latency.is_slow(at(139_999), MS, MS));
        assert!(!latency.is_slow(at(140_000), MS, MS));
    }

    #[test]
    fn a_link_lags_if_it_has_become_slower_than_the_others() {
        let lags = |pings_ms: &[u32], best_ms: u32| {
            let mut trips = RoundTrips::default();
            for ms in pings_ms {
                trips.record(*ms * MS);
            }
            stands_out(trips.lag(), || Some(best_ms * MS))
        };
        assert!(lags(&[1, 50, 50], 0));
        assert!(!lags(&[1, 50, 50], 20), "all are slow");
        assert!(!lags(&[50, 50, 50], 0), "it is far away");
        assert!(!lags(&[40, 160, 150], 0), "a long link has more jitter");
        assert!(lags(&[40, 170, 170], 0));
        assert!(!lags(&[1, 900, 1], 0));
        assert!(lags(&[1, 50, 50, 1, 1], 0));
        assert!(!lags(&[1, 50, 50, 1, 1, 1], 0));
        assert!(lags(&[50, 1, 1, 1, 1, 50], 0), "it is slow now and then");
    }

    #[test]
    fn slow_peers_do_not_make_a_node_lag_while_it_has_a_quick_majority() {
        let lag = |lags_ms: &[u32]| lag_of_most(lags_ms.iter().map(|ms| *ms * MS).collect());
        assert_eq!([lag(&[]), lag(&[90, 0]), lag(&[90, 4, 80, 5])], [Duration::ZERO; 3]);
        assert_eq!([lag(&[90, 70]), lag(&[90, 0, 80, 70])], [70 * MS; 2]);
        assert_eq!(lag(&[90]), Duration::ZERO, "its only peer may be the slow one");
    }

    #[test]
    fn a_disk_state_survives_the_wire() {
        let state = DiskState { is_stalled: false, is_low: true, sync: 3 * MS };
        assert_eq!(DiskState::of_word(state.word()), state);
        assert_eq!(DiskState::of_word(0), DiskState::default());
    }
}
