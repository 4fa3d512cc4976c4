//! The state of a peer at one moment, for status pages and metrics.

use std::sync::Arc;
use std::time::Duration;

use super::identity::PeerInfo;
use starling_runtime::time::Instant;

/// State of the connection to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerState {
    /// The connection is being made.
    Connecting,
    /// Connected, and the peer answers.
    Usable,
    /// Connected, but the peer has not answered for a while. Calls are still taken.
    Silent,
    /// The peer is about to stop: open calls end, new ones are refused.
    Leaving,
    /// Not connected. The node tries again by itself.
    Down,
    /// Not connected, since there are no calls. The next call connects
    /// ([`Options::idle_after`](super::Options::idle_after)).
    Idle,
    /// Closed for good, since this node stops.
    Stopped,
}

/// A peer's state at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerStatus {
    /// The configured member name.
    pub name: Arc<str>,
    /// The address at present, `host:port`.
    pub addr: Arc<str>,
    /// State of the connection.
    pub state: PeerState,
    /// When the state began; `Down` and `Connecting` count as one.
    pub since: Instant,
    /// Why the last connection or attempt failed; `None`: none has.
    pub last_error: Option<Arc<str>>,
    /// Round trip of pings, averaged over the last eight or so; `None`: not measured yet.
    pub rtt: Option<Duration>,
    /// The process that answered the last handshake; `None`: no handshake succeeded yet.
    pub info: Option<PeerInfo>,
    /// Calls without an answer.
    pub in_flight: usize,
    /// Bytes that wait for the operating system to take them.
    pub queued_bytes: usize,
    /// Event counts.
    pub counters: PeerCounters,
}

/// Events of one peer since this process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PeerCounters {
    /// Handshakes that succeeded.
    pub connects: u64,
    /// Requests that were queued.
    pub calls: u64,
    /// Replies that reached their call.
    pub replies: u64,
    /// Calls refused because there was no connection.
    pub not_connected: u64,
    /// Calls refused at the limit on calls or bytes.
    pub queue_full: u64,
    /// Calls that ended at their deadline.
    pub deadlines: u64,
    /// Calls that ended with their connection.
    pub lost: u64,
    /// Connections that broke. One that was closed for want of calls does not count.
    pub disconnects: u64,
}
