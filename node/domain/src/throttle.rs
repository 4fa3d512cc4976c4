//! Limits how many bytes a second background work moves.
//!
//! The rate rises by a fixed step while clients are served well. It halves, at most once a second,
//! while they wait (additive increase, multiplicative decrease, as for [hints](super::hint_pace)).
//! It stays between a floor and a ceiling.
//!
//! The cost of a question is known when it is answered. So the balance may fall below zero, and the
//! next question waits until that debt is paid. Until its cost is known, a question reserves the
//! bytes of a full message. Without that, all questions that wait for one debt would start
//! together, and clients would wait behind the answers.
//!
//! Hints do not wait here, since the answers of their owner limit them. Questions make way for
//! their bytes, but never fall below the floor.

use std::time::Duration;

use super::anti_entropy::message::OBJECTS_BYTES;
use starling_runtime::time::Instant;

/// Shortest time between two changes of the rate.
const STEP_EVERY: Duration = Duration::from_millis(250);
/// Shortest time between two halvings. Clients' latency is an average, which shows the effect of a
/// halving no sooner.
const HALVE_EVERY: Duration = Duration::from_secs(1);
/// The unused balance is at most what this time brings.
const BURST: Duration = Duration::from_millis(5);
/// A question reserves at most what this time brings: at low rates most messages are small.
const RESERVED_MAX: Duration = Duration::from_millis(10);
/// Questions make way for the hints of this time at most.
const HINTS_MAX: Duration = Duration::from_secs(1);

/// Bounds of the rate, in bytes a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The floor: background work never stands still.
    pub min: u64,
    /// The ceiling.
    pub max: u64,
}

/// Permission to ask one question.
#[derive(Clone, Copy, Debug)]
#[must_use = "`spent` gives back what it reserved"]
pub struct Turn {
    /// The question may be sent from then on.
    pub at: Instant,
    reserved: f64,
}

/// The rate and the balance. See the module.
#[derive(Clone, Debug)]
pub struct Throttle {
    limits: Limits,
    rate: f64,
    /// Bytes that may be moved now; below zero: a debt.
    balance: f64,
    /// Bytes of hints that questions have yet to make way for.
    hint_bytes: f64,
    filled_at: Instant,
    stepped_at: Instant,
    /// The rate is not halved again before this.
    halve_at: Instant,
    /// Clients waited at some time since the last step.
    clients_waited: bool,
    /// Clients waited before the last step.
    is_slowed: bool,
}

impl Throttle {
    /// Starts in the middle of `limits`.
    ///
    /// # Panics
    /// When the floor is 0 or above the ceiling.
    pub fn new(limits: Limits, now: Instant) -> Self {
        assert!(0 < limits.min && limits.min <= limits.max, "no rate lies in {limits:?}");
        Self {
            limits,
            rate: (limits.min as f64 * limits.max as f64).sqrt(),
            balance: 0.0,
            hint_bytes: 0.0,
            filled_at: now,
            stepped_at: now,
            halve_at: now,
            clients_waited: false,
            is_slowed: false,
        }
    }

    /// Gives the next question its turn: now, or once the debt is paid.
    pub fn turn(&mut self, now: Instant) -> Turn {
        self.fill(now);
        let debt = (-self.balance).max(0.0);
        // Hints are paid first, but the floor is always there for questions.
        let wait = ((debt + self.hint_bytes) / self.rate).min(debt / self.limits.min as f64);
        let reserved = (self.rate * RESERVED_MAX.as_secs_f64()).min(OBJECTS_BYTES as f64);
        self.balance -= reserved;
        Turn { at: now + Duration::from_secs_f64(wait), reserved }
    }

    /// Takes note of the bytes that a question and its answer moved, and of clients that waited
    /// meanwhile. A question that failed costs what its turn reserved: this is not called for it.
    pub fn spent(&mut self, now: Instant, turn: Turn, bytes: usize, clients_wait: bool) {
        self.fill(now);
        self.balance += turn.reserved - bytes as f64;
        self.clients_waited |= clients_wait;
        if now.since(self.stepped_at) >= STEP_EVERY {
            self.step(now);
        }
    }

    /// Takes note of the bytes of a hint that is sent.
    pub fn hint_sent(&mut self, now: Instant, bytes: usize) {
        self.fill(now);
        let most = self.rate * HINTS_MAX.as_secs_f64();
        self.hint_bytes = (self.hint_bytes + bytes as f64).min(most);
    }

    /// Bytes a second now.
    pub fn rate(&self) -> f64 {
        self.rate
    }

    /// True if clients waited when the rate was last looked at.
    pub fn is_slowed(&self) -> bool {
        self.is_slowed
    }

    fn step(&mut self, now: Instant) {
        let floor = self.limits.min as f64;
        let ceiling = self.limits.max as f64;
        self.is_slowed = std::mem::take(&mut self.clients_waited);
        self.stepped_at = now;
        if !self.is_slowed {
            self.rate = (self.rate + ceiling / 16.0).min(ceiling);
        } else if now >= self.halve_at {
            self.halve_at = now + HALVE_EVERY;
            self.rate = (self.rate / 2.0).max(floor);
        }
    }

    fn fill(&mut self, now: Instant) {
        let seconds = now.since(self.filled_at).as_secs_f64();
        let above_floor = (self.rate - self.limits.min as f64) * seconds;
        let for_hints = self.hint_bytes.min(above_floor);
        self.hint_bytes -= for_hints;
        let earned = self.rate * seconds - for_hints;
        self.balance = (self.balance + earned).min(self.rate * BURST.as_secs_f64());
        self.filled_at = self.filled_at.max(now);
    }
}

#[cfg(test)]
mod tests;
