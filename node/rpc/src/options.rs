//! Limits and times of the connections between nodes, with their defaults.

use std::time::Duration;

use super::frame::PAYLOAD_BYTES_MAX;
use super::pending::SLOTS_MAX;
use starling_domain::tombstones::IDLE_MAX;

/// Limits and times of both sides of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// How long one address may take to accept a connection.
    pub connect_timeout: Duration,
    /// How long a handshake may take, on either side, before the connection is dropped.
    pub handshake_timeout: Duration,
    /// Pause before the second attempt to connect. It doubles with each further attempt. The actual
    /// pause is random, between half of it and the whole.
    pub backoff_min: Duration,
    /// The longest pause between attempts to connect.
    pub backoff_max: Duration,
    /// Time without calls after which a connection is closed; the next call connects again. For
    /// clusters where each member calls few others. `None`: all peers stay connected.
    pub idle_after: Option<Duration>,
    /// Time between two pings.
    pub ping_interval: Duration,
    /// Time without a sign of life after which a peer is not usable.
    pub silent_after: Duration,
    /// Time without a sign of life after which the connection is closed and made anew.
    pub dead_after: Duration,
    /// Calls of one peer that may be open; the next is refused.
    pub in_flight_max: usize,
    /// Bytes queued for one peer from which on calls are refused.
    pub queue_bytes_max: usize,
    /// The longest request or reply, in bytes; 40 MiB at most.
    pub payload_bytes_max: usize,

    /// Incoming connections that may be open; the next is refused.
    pub connections_max: usize,
    /// Time without a byte after which an incoming connection is closed. A live caller sends a ping
    /// every second. The collection of tombstones relies on this limit: see [`IDLE_MAX`].
    pub idle_timeout: Duration,
    /// Bytes of unread replies from which on no more requests of a slow caller are read.
    pub reply_bytes_max: usize,
    /// Requests of one connection that are handled at one time; the next is refused.
    pub waiting_per_connection_max: usize,
    /// Requests of all connections that are handled at one time; the next is refused.
    pub waiting_total_max: usize,
    /// Time after which a refused caller should try again.
    pub overload_retry: Duration,
    /// Time that running requests have to finish when the server stops.
    pub drain_timeout: Duration,
    /// Time that callers then have to close their connections. A live one does so at once.
    pub goodbye_timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(1),
            handshake_timeout: Duration::from_secs(5),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
            idle_after: None,
            ping_interval: Duration::from_secs(1),
            silent_after: Duration::from_millis(1500),
            dead_after: Duration::from_secs(3),
            in_flight_max: 4096,
            queue_bytes_max: 8 << 20,
            payload_bytes_max: PAYLOAD_BYTES_MAX,
            connections_max: 512,
            idle_timeout: IDLE_MAX,
            reply_bytes_max: 8 << 20,
            waiting_per_connection_max: 2048,
            waiting_total_max: 8192,
            overload_retry: Duration::from_millis(100),
            drain_timeout: Duration::from_secs(5),
            goodbye_timeout: Duration::from_secs(1),
        }
    }
}

impl Options {
    /// Checks that the values fit together.
    ///
    /// # Panics
    /// If they do not: configuration files are checked before they become options.
    pub(super) fn check(&self) {
        assert!(self.ping_interval < self.silent_after, "silent before it was asked: {self:?}");
        assert!(self.silent_after <= self.dead_after, "dead before silent: {self:?}");
        assert!(self.idle_timeout > self.ping_interval, "idle between two pings: {self:?}");
        assert!(self.backoff_min <= self.backoff_max, "backoff shrinks: {self:?}");
        assert!((1..=SLOTS_MAX).contains(&self.in_flight_max), "in_flight_max: {self:?}");
        assert!((64..=PAYLOAD_BYTES_MAX).contains(&self.payload_bytes_max), "payload: {self:?}");
    }
}
