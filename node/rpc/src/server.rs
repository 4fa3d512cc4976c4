//! The answering side of a node: accepts connections, and drains them when the node stops.
//!
//! To drain means: accept nothing more, send a goodbye to every caller, and finish the requests
//! that have come. A caller that gets the goodbye sends no new requests and closes the connection
//! after its last reply, so no request is lost. A caller that cannot be reached never closes. Its
//! connection is cut off [soon](Options::goodbye_timeout) after the last request has ended.
//! Requests that do not end are cut off after [`Options::drain_timeout`].

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::connection;
pub use super::connection::{Caller, Promise};
use super::identity::{LocalInfo, PeerInfo, Sighting};
use super::introduction::HandshakeRefusal;
use super::lock;
use super::message::{NodeStatus, Reply, Request, RequestHead};
use super::options::Options;
use super::strangers::Strangers;
use starling_domain::refusal::Refusal;
use starling_runtime::net::{TcpListener, TcpStream};
use starling_runtime::task::{self, JoinHandle};
use starling_runtime::time::{self, Instant};

/// Pause after a failed accept, for example when no file handles are left.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Time between two warnings about the same refused caller, which tries again every second or two.
const REFUSED_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Answers requests.
pub trait Handler: Send + Sync + 'static {
    /// Answers a request of `from`, at once or [later](Handled). Runs on the connection's task, so
    /// it must not take long. [`Request::Ping`] never comes here.
    fn handle(&self, head: RequestHead, from: &Caller<'_>, request: Request) -> Handled;

    /// Refuses `request` if the sender's ring is too old or too new for it. `fence`: the
    /// [fence](starling_domain::ring::RingRecord::fence) of that ring.
    ///
    /// # Errors
    /// [`Refusal`], which is the answer.
    fn admit(&self, _fence: u32, _from: &PeerInfo, _request: &Request) -> Result<(), Refusal> {
        Ok(())
    }

    /// What each pong tells of this node.
    fn status(&self) -> NodeStatus {
        NodeStatus { wall_ms: time::wall_clock_ms(), ..NodeStatus::default() }
    }

    /// True if the cluster has a member of this name. Other callers are refused.
    fn is_member(&self, name: &str) -> bool {
        !name.is_empty()
    }

    /// True if another live process of this name runs on a copy of the caller's data folder that is
    /// as new as the caller's, or newer. The caller is refused.
    fn is_older_copy(&self, _name: &str, _caller: &Sighting) -> bool {
        false
    }
}

/// How a request was handled.
pub enum Handled {
    /// The answer is ready. It leaves together with other answers.
    Now(Result<Reply, Refusal>),
    /// The answer takes time. The future runs to its end as a task of its own, past the deadline
    /// too unless it checks. If too many requests are being handled, it is dropped unpolled and the
    /// caller is refused, so it must not have begun anything.
    Later(Pin<Box<dyn Future<Output = Result<Reply, Refusal>> + Send>>),
    /// The handler has taken a [`Promise`], and answers with it.
    Promised,
}

/// Events of a node's answering side since it was made.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ServerCounters {
    /// Handshakes that succeeded.
    pub accepted: u64,
    /// Connections that were refused, or did not finish their handshake.
    pub refused: u64,
    /// Requests that came, pings not counted.
    pub requests: u64,
    /// Requests refused because too many were being handled.
    pub overloaded: u64,
    /// Requests that came past their deadline, and replies that were ready past it. Both are
    /// dropped.
    pub late: u64,
    /// Connections closed because of invalid bytes.
    pub malformed: u64,
    /// Connections that are open now.
    pub connections: usize,
    /// Requests that are being handled now.
    pub waiting: usize,
}

/// The answering side of a node. Clones are the same server.
#[derive(Clone)]
pub struct Server {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) local: LocalInfo,
    pub(super) handler: Arc<dyn Handler>,
    pub(super) options: Options,
    pub(super) counters: Counters,
    pub(super) connections: AtomicUsize,
    /// Those of them that have not introduced themselves.
    pub(super) strangers: Strangers,
    pub(super) waiting: AtomicUsize,
    draining: AtomicBool,
    /// Tells all connections that draining begins.
    drain: Notify,
    /// Wakes [`Server::drain`]: a connection or a request has ended.
    ended: Notify,
    /// The last warning about a refused caller, and when it was logged.
    last_refused: Mutex<Option<(String, Instant)>>,
}

#[derive(Default)]
pub(super) struct Counters {
    pub(super) accepted: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) requests: AtomicU64,
    pub(super) overloaded: AtomicU64,
    pub(super) late: AtomicU64,
    pub(super) malformed: AtomicU64,
}

/// Adds one to a counter.
pub(super) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Server {
    /// Makes a server that introduces itself as `local` and whose requests `handler` answers.
    ///
    /// # Panics
    /// If `options` contradict each other.
    pub fn new(local: &LocalInfo, handler: Arc<dyn Handler>, options: Options) -> Self {
        options.check();
        let inner = Inner {
            local: local.clone(),
            handler,
            options,
            counters: Counters::default(),
            connections: AtomicUsize::new(0),
            strangers: Strangers::default(),
            waiting: AtomicUsize::new(0),
            draining: AtomicBool::new(false),
            drain: Notify::new(),
            ended: Notify::new(),
            last_refused: Mutex::new(None),
        };
        Self { inner: Arc::new(inner) }
    }

    /// The event counts so far.
    pub fn counters(&self) -> ServerCounters {
        let Inner { counters, connections, waiting, .. } = &*self.inner;
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ServerCounters {
            accepted: read(&counters.accepted),
            refused: read(&counters.refused),
            requests: read(&counters.requests),
            overloaded: read(&counters.overloaded),
            late: read(&counters.late),
            malformed: read(&counters.malformed),
            connections: connections.load(Ordering::Relaxed),
            waiting: waiting.load(Ordering::Relaxed),
        }
    }

    /// Serves calls that come to `listener` until `shutdown` completes, then drains. Every
    /// connection is closed when it returns. Dropping the future stops accepting and leaves
    /// connections open.
    pub async fn serve(&self, listener: TcpListener, shutdown: impl Future<Output = ()>) {
        let mut tasks: Vec<JoinHandle<()>> = Vec::new();
        tokio::pin!(shutdown);
        loop {
            let accepted = tokio::select! {
                biased;
                () = &mut shutdown => break,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, addr)) => tasks.extend(self.start(stream, addr)),
                Err(_) if starling_runtime::mutant("accept-error-ends-the-listener") => break,
                Err(error) => {
                    tracing::warn!("cannot accept a connection, trying again: {error}");
                    time::sleep(ACCEPT_RETRY).await;
                }
            }
            tasks.retain(|task| !task.is_finished());
        }
        drop(listener);
        self.drain().await;
        tasks.iter().for_each(JoinHandle::abort);
    }

    /// Starts the task of one connection. `None`: there are far too many. Connections a little over
    /// the limit are accepted, so that the handshake can refuse them with a reason.
    fn start(&self, stream: TcpStream, addr: SocketAddr) -> Option<JoinHandle<()>> {
        let inner = &self.inner;
        let open = Open::new(inner);
        if inner.connections.load(Ordering::Relaxed) > 2 * inner.options.connections_max {
            tracing::warn!(%addr, "dropped a connection: far too many are open");
            count(&inner.counters.refused);
            return None;
        }
        let inner = Arc::clone(inner);
        Some(task::spawn(async move {
            connection::run(inner, stream, addr).await;
            drop(open);
        }))
    }

    /// Sends a goodbye on all connections. Then waits for running requests, and for callers to
    /// close, each within its limit.
    async fn drain(&self) {
        let inner = &self.inner;
        inner.draining.store(true, Ordering::Release);
        inner.drain.notify_waiters();
        let give_up = time::now() + inner.options.drain_timeout;
        // When the last request ended.
        let mut quiet_since: Option<Instant> = None;
        loop {
            let ended = inner.ended.notified();
            let connections = inner.connections.load(Ordering::Acquire);
            let waiting = inner.waiting.load(Ordering::Acquire);
            if connections == 0 && waiting == 0 {
                return;
            }
            let until = if waiting > 0 {
                quiet_since = None;
                give_up
            } else {
                let quiet_since = *quiet_since.get_or_insert_with(time::now);
                (quiet_since + inner.options.goodbye_timeout).min(give_up)
            };
            if time::timeout_at(until, ended).await.is_err() {
                tracing::warn!(connections, waiting, "cut off callers that did not finish in time");
                return;
            }
        }
    }
}

impl Inner {
    /// Completes when the server begins to drain.
    pub(super) async fn draining(&self) {
        let drain = self.drain.notified();
        tokio::pin!(drain);
        drain.as_mut().enable();
        if !self.draining.load(Ordering::Acquire) {
            drain.await;
        }
    }

    /// Accepts a caller, or says why not.
    pub(super) fn admit(&self, name: &str, caller: &Sighting) -> Result<(), HandshakeRefusal> {
        if self.draining.load(Ordering::Acquire) {
            return Err(HandshakeRefusal::Stopping);
        }
        if !self.handler.is_member(name) {
            return Err(HandshakeRefusal::UnknownMember);
        }
        if self.handler.is_older_copy(name, caller) {
            return Err(HandshakeRefusal::OlderCopy);
        }
        let connections = self.connections.load(Ordering::Relaxed);
        if connections.saturating_sub(self.strangers.count()) >= self.options.connections_max {
            return Err(HandshakeRefusal::TooManyConnections);
        }
        Ok(())
    }

    /// Logs a failed handshake as a warning, or as debug output if the same warning was just
    /// logged.
    pub(super) fn log_refused(&self, addr: SocketAddr, why: String) {
        let now = time::now();
        let mut last = lock(&self.last_refused);
        let known = last
            .as_ref()
            .is_some_and(|(said, at)| *said == why && now.since(*at) < REFUSED_LOG_INTERVAL);
        if known {
            tracing::debug!(%addr, "{why}");
        } else {
            tracing::warn!(%addr, "{why}");
            *last = Some((why, now));
        }
    }

    /// Wakes [`Server::drain`] after a connection or a request has ended.
    pub(super) fn note_end(&self) {
        if self.draining.load(Ordering::Acquire) {
            self.ended.notify_one();
        }
    }
}

/// Counts a connection while it is open.
struct Open(Arc<Inner>);

impl Open {
    fn new(inner: &Arc<Inner>) -> Self {
        inner.connections.fetch_add(1, Ordering::AcqRel);
        Self(Arc::clone(inner))
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::AcqRel);
        self.0.note_end();
    }
}
