//! Governs how much a node moves in the background: anti-entropy and hand-off ask here, so that
//! clients do not wait for them.
//!
//! ```text
//! latency of clients' requests ──▶ do clients wait? ──▶ rate of bytes ──▶ turns for exchanges
//!                                         │                  ▲
//!                                         └─▶ hand-off ──────┘ bytes of hints
//! ```
//!
//! - An exchange waits for its [turn](Governor::turn). The rate lies between
//!   `anti_entropy.bytes_per_s` and a sixteenth of it.
//! - A hint does not: the [window](crate::domain::hint_pace) of its owner says when it goes, and
//!   shrinks while clients wait. Its bytes are taken from what exchanges may move.
//! - What goes to other datacenters or comes from there has a [budget](crate::domain::budget)
//!   beside that, `anti_entropy.wide_bytes_per_s`. It is for exchanges and hints together. Clients'
//!   writes do not wait for it.
//!
//! Compaction has its own [pace](crate::storage). It measures syncs of the disk, not requests. It
//! gives up a share of its time, not bytes, and none at all when level 0 is full: writes would
//! stop.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::metrics::{KINDS, Metrics};
use crate::domain::budget::Budget;
use crate::domain::client_latency::{LatencyWatch, any_slow};
use crate::domain::throttle::{Limits, Throttle, Turn};
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};

/// Differences of clients' latencies up to this are noise.
const NOISE: Duration = Duration::from_micros(500);

/// Bytes that background work may move in a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rates {
    /// To and from all nodes.
    pub all: u64,
    /// To and from other datacenters.
    pub wide: u64,
}

/// The floor is this part of the ceiling.
const FLOOR: u64 = 16;

/// How fast exchanges may go, for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// Bytes that exchanges may move in a second now.
    pub bytes_per_s: u64,
    /// Bytes that they may move in a second while no client waits.
    pub bytes_per_s_max: u64,
    /// Clients of this node or of another home replica waited when something was last moved.
    pub clients_wait: bool,
}

/// Knows whether clients wait, and grants bytes to background work. One for each node.
pub struct Governor {
    metrics: Arc<Metrics>,
    bytes_per_s_max: u64,
    latencies: Mutex<[LatencyWatch; KINDS]>,
    throttle: Mutex<Throttle>,
    wide: Mutex<Budget>,
}

impl Governor {
    /// Grants up to `rates`, and less while the requests that `metrics` counts are slow.
    pub fn new(metrics: Arc<Metrics>, rates: Rates) -> Self {
        let limits = Limits { min: (rates.all / FLOOR).max(1), max: rates.all };
        Self {
            metrics,
            bytes_per_s_max: rates.all,
            latencies: Mutex::new(std::array::from_fn(|_| LatencyWatch::new(NOISE))),
            throttle: Mutex::new(Throttle::new(limits, time::now())),
            wide: Mutex::new(Budget::new(rates.wide, time::now())),
        }
    }

    /// True if this node's clients wait longer than they have to.
    pub fn clients_wait(&self) -> bool {
        let now = time::now();
        any_slow(&mut *lock(&self.latencies), now, self.metrics.foreground.smoothed(now))
    }

    /// Waits until the next question of an exchange may be sent.
    pub async fn turn(&self) -> Turn {
        let now = time::now();
        let turn = lock(&self.throttle).turn(now);
        if turn.at > now {
            time::sleep_until(turn.at).await;
        }
        turn
    }

    /// A turn without a wait, for the few bytes for which clients wait.
    pub(crate) fn turn_now(&self) -> Turn {
        lock(&self.throttle).turn(time::now())
    }

    /// Takes note of the bytes that were moved in `turn`. `others_wait`: clients of the other side
    /// wait.
    pub fn spent(&self, turn: Turn, bytes: usize, others_wait: bool) {
        let clients_wait = self.clients_wait() || others_wait;
        lock(&self.throttle).spent(time::now(), turn, bytes, clients_wait);
    }

    /// Takes note of a hint that is sent.
    pub fn hint_sent(&self, bytes: usize) {
        lock(&self.throttle).hint_sent(time::now(), bytes);
    }

    /// The time from which on more may be moved to or from other datacenters: `now`, or later.
    pub fn wide_free_at(&self, now: Instant) -> Instant {
        lock(&self.wide).free_at(now)
    }

    /// Takes note of bytes that were moved to or from another datacenter.
    pub(crate) fn wide_spent(&self, bytes: usize) {
        lock(&self.wide).spent(time::now(), bytes);
    }

    /// How fast exchanges may go.
    pub fn pace(&self) -> Pace {
        let throttle = lock(&self.throttle);
        Pace {
            bytes_per_s: throttle.rate().round() as u64,
            bytes_per_s_max: self.bytes_per_s_max,
            clients_wait: throttle.is_slowed(),
        }
    }
}
