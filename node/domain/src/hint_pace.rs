//! How fast hints are delivered to their owner: fast, but without slowing clients down.
//!
//! A node that was down for an hour may have missed millions of writes. Sent all at once, they
//! would make its clients wait. So each sender keeps a *window*: the number of hints that may be in
//! flight to the owner. [`Pacer`] grows the window while the owner answers quickly, and halves it
//! when answers get slow:
//!
//! ```text
//! window  ▲        ╱│      ╱│        grows by 1 for each full window that was answered quickly
//!         │   ╱│  ╱ │  ╱│ ╱ │  ╱     halves when answers take twice the best time
//!         │  ╱ │ ╱  │ ╱ │╱  │ ╱
//!         └──────────────────────▶   after a failure also: a pause of 100 ms, 200 ms, … 5 s
//! ```
//!
//! The best time is forgotten after 10 to 20 s, since an owner may get slower for good. A queue
//! that never drains would then pass for the best time, and grow again and again. So the window
//! also halves when no answer was quick for 5 s.
//!
//! The window also halves when this node's own clients wait longer than usual
//! ([`client_latency`](super::client_latency)).
//!
//! Beside the window there is a pace ([`Pacer::spread`]): an owner that was away for ten minutes
//! gets its hints spread over about three. A window alone would use all that the owner has to
//! spare. Then clients wait for its disk long before the average latency shows it.
//!
//! Invariants: the window lies between 1 and its limit. No more hints are in flight than the window
//! allowed when they were sent. Slow answers of one window halve it once. No more hints are sent
//! than the pace allows, except for a few that were held up.
//!
//! Sources: Chiu and Jain, "Analysis of the Increase and Decrease Algorithms for Congestion
//! Avoidance in Computer Networks" (1989): with additive increase and multiplicative decrease,
//! several senders converge to fair shares of one owner. Brakmo and Peterson, "TCP Vegas" (1995):
//! delay is a signal, not only loss.

use std::time::Duration;

use super::client_latency::Shortest;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// The best answer time of an owner is that of the last one to two of these spans.
const BEST_SPAN: Duration = Duration::from_secs(10);
/// Weight of a new answer in the smoothed answer time.
const GAIN: f64 = 0.25;
/// Time over which the delivery rate is averaged, in seconds.
const RATE_SPAN_S: f64 = 5.0;

/// Hints are spread over this share of their owner's absence.
const SPREAD: f64 = 0.3;
/// Slowest pace, in hints a second, so that few hints are delivered soon.
const PACE_MIN_PER_S: f64 = 200.0;
/// Number of hints that may be sent at once after the pace was held up.
const BURST: u32 = 4;

/// Limits of a [`Pacer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Largest window; at least 1.
    pub window_max: u32,
    /// Slow clients alone do not shrink the window below this: the owner has to catch up some day.
    pub slow_clients_window: u32,
    /// Pause after a first failure. It doubles with each further one.
    pub pause_min: Duration,
    /// Longest pause.
    pub pause_max: Duration,
    /// Differences up to this do not count: a sync, a timer or the scheduler may cause them.
    pub noise: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            window_max: 64,
            slow_clients_window: 4,
            pause_min: Duration::from_millis(100),
            pause_max: Duration::from_secs(5),
            noise: Duration::from_millis(4),
        }
    }
}

/// A hint that is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    number: u64,
    at: Instant,
}

/// Decides when the next hint may be sent to one owner.
#[derive(Clone, Debug)]
pub struct Pacer {
    limits: Limits,
    window: f64,
    in_flight: u32,
    /// Number of the next hint.
    next: u64,
    /// Hints with lower numbers were sent while the window was full. Only their answers grow the
    /// window: a window that is not used says nothing about a larger one.
    full_before: u64,
    /// Hints with lower numbers were sent before the window was last halved. Their answers do not
    /// halve it again.
    halved_at: u64,
    best: Shortest,
    /// Since when answers are not quick, although the window has not halved.
    queued_since: Option<Instant>,
    /// Smoothed answer time in seconds; `None`: no answer since the window was halved.
    smoothed: Option<f64>,
    /// Failures in a row, at most one for each window.
    failures: u32,
    resume_at: Option<Instant>,
    /// Time from one hint to the next by the pace; zero: there is no pace.
    gap: Duration,
    /// The pace allows the next hint at this time.
    next_at: Instant,
    rate: Rate,
}

impl Pacer {
    /// Creates a pacer with a window of one hint.
    ///
    /// # Panics
    /// If `limits` allow nothing in flight, or the longest pause is shorter than the first.
    pub fn new(limits: Limits) -> Self {
        assert!(limits.window_max > 0, "a window of 0 sends nothing");
        assert!(limits.pause_min <= limits.pause_max, "the first pause is the shortest");
        Self {
            limits,
            window: 1.0,
            in_flight: 0,
            next: 0,
            full_before: 0,
            halved_at: 0,
            best: Shortest::new(BEST_SPAN),
            queued_since: None,
            smoothed: None,
            failures: 0,
            resume_at: None,
            gap: Duration::ZERO,
            next_at: Instant::default(),
            rate: Rate::default(),
        }
    }

    /// Sets the pace: spreads `count` hints over a part of the time that their owner was `away`.
    pub fn spread(&mut self, count: u64, away: Duration) {
        let seconds = (away.as_secs_f64() * SPREAD).max(f64::MIN_POSITIVE);
        let per_s = (count as f64 / seconds).max(PACE_MIN_PER_S);
        self.gap = Duration::from_secs_f64(1.0 / per_s);
    }

    /// True if another hint may be sent now.
    pub(crate) fn may_send(&self, now: Instant) -> bool {
        self.in_flight < self.window()
            && self.paused_until(now).is_none()
            && self.paced_until(now).is_none()
    }

    /// Time until which only the pace holds the next hint back. `None`: it does not, or the window
    /// is full.
    pub(crate) fn paced_until(&self, now: Instant) -> Option<Instant> {
        (self.in_flight < self.window() && now < self.next_at).then_some(self.next_at)
    }

    /// End of the pause after a failure; `None`: there is no pause.
    pub(crate) fn paused_until(&self, now: Instant) -> Option<Instant> {
        self.resume_at.filter(|&at| now < at)
    }

    /// Number of hints that may be in flight.
    pub fn window(&self) -> u32 {
        self.window as u32
    }

    /// Number of hints that are in flight.
    pub fn in_flight(&self) -> u32 {
        self.in_flight
    }

    /// Records that a hint is sent. The caller gives the result back to
    /// [`delivered`](Self::delivered) or [`failed`](Self::failed).
    ///
    /// # Panics
    /// If no hint may be sent.
    pub fn sent(&mut self, now: Instant) -> Sent {
        assert!(self.may_send(now), "{} in flight, window {}", self.in_flight, self.window);
        self.in_flight += 1;
        self.next += 1;
        let held_up_ns = (self.gap * BURST).as_nanos() as u64;
        let earliest = Instant::from_nanos(now.as_nanos().saturating_sub(held_up_ns));
        self.next_at = self.next_at.max(earliest) + self.gap;
        if self.in_flight == self.window() {
            self.full_before = self.next;
        }
        Sent { number: self.next - 1, at: now }
    }

    /// Records that the owner has the hint. `clients_slow`: this node's clients wait longer than
    /// usual.
    pub fn delivered(&mut self, now: Instant, sent: Sent, clients_slow: bool) {
        self.answered();
        self.rate.count(now);
        let took = now.since(sent.at);
        self.best.observe(now, took);
        if sent.number < self.halved_at {
            return;
        }
        self.failures = 0;
        self.resume_at = None;
        let took = took.as_secs_f64();
        let smoothed = self.smoothed.map_or(took, |before| before + GAIN * (took - before));
        self.smoothed = Some(smoothed);

        let best = self.best.get().map_or(took, |best| best.as_secs_f64());
        let noise = self.limits.noise.as_secs_f64();
        let is_slow = smoothed > (2.0 * best).max(best + noise);
        let is_quick = smoothed <= (1.5 * best).max(best + noise / 2.0);
        self.queued_since = if is_quick { None } else { self.queued_since.or(Some(now)) };
        let has_standing_queue = self.queued_since.is_some_and(|at| now.since(at) >= BEST_SPAN / 2)
            && !mutant("standing-queue-passes-for-quick");
        if is_slow || has_standing_queue {
            self.halve(1.0);
        } else if clients_slow {
            self.halve(f64::from(self.limits.slow_clients_window).min(self.window));
        } else if is_quick && sent.number < self.full_before {
            self.window = (self.window + 1.0 / self.window).min(f64::from(self.limits.window_max));
        }
    }

    /// Records that the owner refused the hint, did not answer in time, or cannot be reached.
    pub fn failed(&mut self, now: Instant, sent: Sent) {
        self.answered();
        if sent.number < self.halved_at {
            return;
        }
        self.halve(1.0);
        // After a long break, such as a pause of this process, the connection may just be dead.
        let had_break = self.resume_at.is_some_and(|at| sent.at >= at + self.limits.pause_max);
        if had_break {
            self.failures = 0;
        }
        let doublings = self.failures.min(16);
        let pause = self.limits.pause_min.saturating_mul(2u32.saturating_pow(doublings));
        self.resume_at = Some(now + pause.min(self.limits.pause_max));
        self.failures = self.failures.saturating_add(1);
    }

    /// Ends a pause, since its cause may be gone. The next one is the shortest again.
    pub(crate) fn forget_failures(&mut self) {
        self.failures = 0;
        self.resume_at = None;
    }

    /// Current delivery rate, in hints a second.
    pub fn rate_per_s(&self, now: Instant) -> f64 {
        self.rate.per_s(now)
    }

    /// Time that `left` hints take at the current rate; `None`: nothing was delivered lately.
    pub fn drain(&self, now: Instant, left: u64) -> Option<Duration> {
        let rate = self.rate_per_s(now);
        // Below one hint in 1,000 s the result would mean nothing.
        (rate > 0.001).then(|| Duration::from_secs_f64(left as f64 / rate))
    }

    fn answered(&mut self) {
        assert!(self.in_flight > 0, "an answer, but no hint is in flight");
        self.in_flight -= 1;
    }

    /// Halves the window, but not below `least`.
    fn halve(&mut self, least: f64) {
        self.window = (self.window / 2.0).max(least);
        self.halved_at = self.next;
        self.smoothed = None;
        self.queued_since = None;
    }
}

/// Number of events in a second. Recent events weigh most.
#[derive(Clone, Debug, Default)]
struct Rate {
    /// Time of the first event; `None`: there was none.
    since: Option<Instant>,
    /// Time of the last event.
    at: Instant,
    /// Sum over all events. Each weighs 1 at first, and e times less after each span.
    weight: f64,
}

impl Rate {
    fn count(&mut self, now: Instant) {
        self.since.get_or_insert(now);
        self.weight = self.weight_at(now) + 1.0;
        self.at = now;
    }

    fn weight_at(&self, now: Instant) -> f64 {
        self.weight * libm::exp(-now.since(self.at).as_secs_f64() / RATE_SPAN_S)
    }

    fn per_s(&self, now: Instant) -> f64 {
        let Some(since) = self.since else { return 0.0 };
        // The weight that one event a second would have by now. It counts at least a tenth of a
        // second, so that the first few events do not give a huge rate.
        let age = now.since(since).as_secs_f64().max(0.1);
        let weight_of_one = RATE_SPAN_S * (1.0 - libm::exp(-age / RATE_SPAN_S));
        self.weight_at(now) / weight_of_one
    }
}

#[cfg(test)]
mod tests;
