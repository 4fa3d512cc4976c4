//! Counters and latencies of this node since its start. `http::metrics` shows them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::domain::histogram::{self, BOUNDS_US, bucket_of};
use crate::domain::ring::DatacenterId;
use crate::runtime::time::Instant;

/// A number that only goes up.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds one.
    pub(crate) fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds `count`.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the count.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Durations, counted in buckets while requests run.
#[derive(Debug, Default)]
pub struct Durations {
    counts: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

impl Durations {
    /// Adds one duration.
    pub fn record(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.counts[bucket_of(us)].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
    }

    /// The durations so far.
    pub fn get(&self) -> histogram::Histogram {
        histogram::Histogram {
            counts: self.counts.each_ref().map(|count| count.load(Ordering::Relaxed)),
            sum_us: self.sum_us.load(Ordering::Relaxed),
        }
    }
}

/// Methods that have a label of their own. All others share the last one.
const METHODS: [&str; 6] = ["GET", "HEAD", "PUT", "DELETE", "POST", "other"];

/// Number of status codes, from 100 to 599.
const STATUSES: usize = 500;

/// Answers to HTTP requests, by method and status code.
#[derive(Debug)]
pub struct Answers([[AtomicU64; STATUSES]; METHODS.len()]);

impl Default for Answers {
    fn default() -> Self {
        Self(std::array::from_fn(|_| std::array::from_fn(|_| AtomicU64::new(0))))
    }
}

impl Answers {
    /// Returns the place of a method, for [`count`](Self::count).
    pub fn place_of(method: &str) -> usize {
        METHODS.iter().position(|known| *known == method).unwrap_or(METHODS.len() - 1)
    }

    /// Counts an answer with this status to a request whose method has this place.
    pub fn count(&self, method: usize, status: u16) {
        let at = usize::from(status).saturating_sub(100).min(STATUSES - 1);
        self.0[method][at].fetch_add(1, Ordering::Relaxed);
    }

    /// Method, status and number of all answers so far.
    pub fn get(&self) -> impl Iterator<Item = (&'static str, u16, u64)> + '_ {
        METHODS.into_iter().zip(&self.0).flat_map(|(method, statuses)| {
            let counts =
                (100..).zip(statuses).map(|(at, count)| (at, count.load(Ordering::Relaxed)));
            counts.filter(|(_, count)| *count > 0).map(move |(at, count)| (method, at, count))
        })
    }
}

/// Kinds of client requests: writes and reads. A write waits for disks, so one average over both
/// would depend on their shares.
pub const KINDS: usize = 2;

/// The present latency of client requests, for each of the [`KINDS`]. Background work slows down
/// when it rises.
///
/// It is a moving average, to which each request adds 1/64 of its time. One request counts four
/// times the average at most. So a single slow sync of a disk hardly shows, and the average still
/// doubles within 20 requests when all of them are slow.
#[derive(Debug, Default)]
pub struct Foreground {
    kinds: [Smoothed; KINDS],
}

#[derive(Debug, Default)]
struct Smoothed {
    /// The average in 1/64 of a microsecond, so that small differences add up.
    sum: AtomicU64,
    /// Time of the last request.
    last_ns: AtomicU64,
}

impl Foreground {
    /// After this time without a request there is no latency.
    const RECENT: Duration = Duration::from_secs(1);

    /// Shorter times count in full, in microseconds. Else an average near 0 could not rise.
    const CLIPPED_US_MIN: u64 = 1_000;

    /// Adds a request that was answered at `now` after `took`. Two at the same time may count as
    /// one.
    pub fn note(&self, now: Instant, is_read: bool, took: Duration) {
        let kind = &self.kinds[usize::from(is_read)];
        let took = took.as_micros() as u64;
        let before = kind.sum.load(Ordering::Relaxed);
        let after = match before {
            0 => took * 64,
            _ => before - before / 64 + took.min((before / 16).max(Self::CLIPPED_US_MIN)),
        };
        kind.sum.store(after, Ordering::Relaxed);
        kind.last_ns.store(now.as_nanos(), Ordering::Relaxed);
    }

    /// The averages at `now`; `None` for a kind without recent requests.
    pub fn smoothed(&self, now: Instant) -> [Option<Duration>; KINDS] {
        self.kinds.each_ref().map(|kind| {
            let last = kind.last_ns.load(Ordering::Relaxed);
            let recent = last > 0 && now.since(Instant::from_nanos(last)) < Self::RECENT;
            recent.then(|| Duration::from_micros(kind.sum.load(Ordering::Relaxed) / 64))
        })
    }
}

/// What this node has sent to another datacenter.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Acks of replicas there.
    pub acks: Counter,
    /// Time until a write was acked there.
    pub ack_seconds: Durations,
    /// Bytes of keys and objects that writes sent.
    pub sent_bytes: Counter,
    /// Bytes of keys and objects that hints sent.
    pub hinted_bytes: Counter,
    /// Bytes that were sent and received in exchanges which this node began.
    pub exchanged_bytes: Counter,
}

/// The [`Traffic`] to each datacenter.
#[derive(Debug)]
pub struct Far([Traffic; 1 + u8::MAX as usize]);

impl Default for Far {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Traffic::default()))
    }
}

impl Far {
    /// The traffic to `datacenter`.
    pub fn to(&self, datacenter: DatacenterId) -> &Traffic {
        &self.0[usize::from(datacenter.0)]
    }
}

/// Declares the counters, each with its help text. The metric of the field `x` is `starling_x`.
macro_rules! counters {
    ($($name:ident: $help:literal),* $(,)?) => {
        /// All counters and latencies of a node.
        #[derive(Debug, Default)]
        pub struct Metrics {
            $(#[doc = $help] pub $name: Counter,)*
            /// HTTP requests answered.
            pub answers: Answers,
            /// Present latency of client requests.
            pub foreground: Foreground,
            /// Time from the head of a GET or HEAD request to its answer.
            pub get_seconds: Durations,
            /// Time from the head of a PUT or DELETE request to its answer.
            pub put_seconds: Durations,
            /// Traffic to other datacenters.
            pub far: Far,
        }

        impl Metrics {
            /// All counters: their names, help texts and values.
            pub fn counters(&self) -> Vec<(&'static str, &'static str, u64)> {
                vec![$((concat!("starling_", stringify!($name)), $help, self.$name.get()),)*]
            }
        }
    };
}

counters! {
    reads: "Reads coordinated by this node.",
    writes: "Writes coordinated by this node.",
    forwarded: "Writes forwarded to a home replica.",
    slow_coordinators_avoided: "Writes forwarded past a node that has been slow.",
    read_repairs: "Outdated replicas updated after a read.",
    background_skipped: "Read repairs skipped, and writes whose pending copies became hints, because too many were running.",
    fallback_writes: "Writes coordinated by this node as a fallback.",
    lww_reads: "Writes in last-write-wins buckets that first read their key, because a replica has a timestamp from the future.",
    hedged_reads: "Reads that asked one more replica because the first ones were slow.",
    quorum_unmet: "Requests that failed because too few replicas answered.",
    deadline_exceeded: "Requests that failed at their deadline.",
    ballots_refused: "Proposals in linearizable buckets that met a higher ballot, and were tried again.",
    conflicts: "Reads answered with siblings.",
    many_siblings: "Writes that left a key with limits.siblings_warn siblings or more.",
    too_many_siblings: "Writes refused because the key has too many or too large siblings.",
    slow_requests: "Reads and writes of a key that took longer than log.slow_ms.",
    listings: "Pages of listings coordinated by this node.",
    batches: "Batches answered.",
    batch_operations: "Operations in batches.",
    replicated: "Objects merged for other coordinators.",
    fetched: "Objects read for other coordinators.",
    hints_stored: "Hints stored for home replicas that missed a write.",
    hints_refused: "Hints not stored because too many were stored already.",
    hints_delivered: "Hints delivered to their owners or to all home replicas.",
    hints_reresolved: "Hints sent to all home replicas because their owner is none, or N changes.",
    hints_expired: "Hints dropped at hints.age_s, after all other home replicas had the write.",
    repair_roots: "Exchanges begun with other home replicas.",
    repair_differing: "Exchanges that found a difference.",
    repair_failed: "Exchanges that did not finish.",
    repair_sent: "Objects sent in exchanges.",
    repair_received: "Objects received in exchanges.",
    repair_bytes: "Bytes of objects moved in exchanges that this node began.",
    repair_answers: "Requests answered in exchanges that other nodes began.",
    tombstones_collected: "Keys removed after all home replicas had their tombstones.",
    trees_built: "Anti-entropy trees built by reading a partition.",
    http_access_refused: "HTTP requests refused for want of an access token or of its right.",
    http_transition_unready: "HTTP requests that will be refused after security.transition.",
    http_overloaded: "HTTP requests refused at the limit of requests in flight.",
    http_connections: "HTTP connections accepted.",
    http_connections_displaced: "HTTP connections closed to make room for new ones.",
    http_connection_timeouts: "HTTP connections closed because the client was too slow.",
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn average_ignores_one_slow_request_and_follows_twenty() {
        let foreground = Foreground::default();
        let now = Instant::from_nanos(1);
        let note = |us, times| {
            (0..times).for_each(|_| foreground.note(now, true, Duration::from_micros(us)));
            foreground.smoothed(now)[1].expect("there was a request").as_micros()
        };
        assert_eq!(note(2_000, 200), 2_000);
        let with_one = note(100_000, 1);
        assert!((2_000..2_200).contains(&with_one), "{with_one}");
        let with_twenty = note(100_000, 19);
        assert!(with_twenty > 4_000, "{with_twenty}");
        assert!(note(2_000, 500) < 2_050);
        assert_eq!(foreground.smoothed(now)[0], None, "no write");
    }

    #[test]
    fn answers_are_counted_by_method_and_status() {
        let answers = Answers::default();
        let count = |method, status| answers.count(Answers::place_of(method), status);
        for (method, status) in [("PUT", 503), ("GET", 200), ("GET", 200), ("PATCH", 405)] {
            count(method, status);
        }
        let counted: Vec<_> = answers.get().collect();
        assert_eq!(counted, [("GET", 200, 2), ("PUT", 503, 1), ("other", 405, 1)]);
    }
}
