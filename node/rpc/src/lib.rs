//! Calls between nodes: typed requests with deadlines over one connection to each peer.
//!
//! ```text
//!   n1                                       n2
//!   Peers ── Peer "n2" ── connection ──────► serve ── Handler        n1 asks n2
//!   Handler ── serve ◄────── connection ──── Peer "n1" ── Peers      n2 asks n1
//! ```
//!
//! - [`message`]: the requests and their replies; [`frame`]: the bytes on a connection;
//!   [`introduction`]: which nodes may connect; [`identity`]: which process a peer is;
//!   [`notice`]: how far its log has come, and which ring it has.
//! - `peers`, `peer`, `link`: the calling side. A task for each peer keeps one connection up.
//!   [`Peer::call`] encodes the request at the end of the peer's outbox and returns a future of the
//!   reply.
//! - `server`, `connection`: the answering side. A handler answers at once where it can. So one
//!   task handles a batch of requests with one read and one write.
//!
//! Each connection is one task, which reads, writes and keeps time. All requests that have gathered
//! are written with one system call. A lone request is written at once.
//!
//! Invariants:
//!
//! - A call ends at its deadline, or when its connection is lost, whatever the peer does.
//!   [`CallError`] says whether the peer may have done what it was asked.
//! - Requests leave in the order of the calls. Replies come in any order, each to its own call.
//! - Calls, queued bytes, running requests, connections and frames are bounded. At a limit the next
//!   one is refused and counted.
//! - Invalid bytes never panic: their connection is closed, and the reason is logged.
//! - Deadlines travel as the time that remains. A request that comes too late is not handled, and a
//!   reply that is ready too late is not sent. A running handler must check the deadline itself.
//!
//! What it does not do: choose peers, repeat a request unless [asked to](Peer::call_with_retry), or
//! encrypt: [`tls`] does.
#![forbid(unsafe_code)]

pub mod frame;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod identity;
pub mod introduction;
pub mod message;
pub mod notice;
pub mod probe;
pub mod terms;
pub mod tls;

mod addresses;
mod changes;
mod clock;
mod connection;
mod error;
mod options;
mod outbox;
mod peer;
mod peers;
mod pending;
mod reconnect;
mod server;
mod status;
mod strangers;

pub use clock::local_time;
pub use error::{CallError, NotSent};
pub use options::Options;
pub use peer::{Peer, PendingReply, Retry};
pub use peers::Peers;
pub use server::{Caller, Handled, Handler, Promise, Server, ServerCounters};
pub use status::{PeerCounters, PeerState, PeerStatus};

use starling_runtime::sync::lock;

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
