//! Accepts connections, and closes those that are too slow.
//!
//! Each connection is one task. hyper does HTTP/1.1 in it: keep-alive, pipelining, limits of
//! headers. Timeouts are done here, without a timer for each request: a connection notes when its
//! phase changes, and once a second the node closes those that stayed in a phase for too long.
//!
//! | phase | begins when | closed after |
//! |---|---|---|
//! | idle | the last answer was sent | `timeouts.idle_ms` |
//! | head | the first byte of a request arrives | `timeouts.header_read_ms` |
//! | body | the headers have arrived | `timeouts.body_read_ms`, by `upload` |
//! | handling | the request has arrived | never: requests have deadlines of their own |
//! | writing | the client's window is full | `timeouts.write_ms` |
//! | closing | a refusal was sent before the whole request arrived | 10 s |
//!
//! Why there is a closing phase: if the node closed the socket while the client still sends, the
//! client would get a reset, and could lose the answer. So the node first closes its sending side,
//! and throws away what arrives until the client closes too.
//!
//! When too many connections are open, slow ones are closed earlier (see `connections`).
//!
//! When the node stops, it accepts no new connections. Idle ones close, busy ones finish their
//! request first. After `timeouts.drain_ms` the rest is closed at once.

use std::convert::Infallible;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

pub use super::connections::EXTRA_CONNECTIONS;
use super::connections::{Connection, Connections, Entry, Order, Phase};
use super::dispatch::Dispatcher;
use super::io::HyperIo;
use super::starting::CurrentDispatcher;
use crate::config::Config;
use crate::domain::event;
use crate::runtime::net::{self, TcpListener, TcpStream};
use crate::runtime::{task, time};
use crate::service::base::metrics::Metrics;
use crate::tls::{Accepted, Stream, Tls};

/// Size of the buffer for bytes that are thrown away.
const UNREAD_BYTES: usize = 16 * 1024;
/// Up to this size, a copy and `send` cost less than `writev`.
const JOINED_BYTES_MAX: usize = 2048;
/// Pause after a failed accept. Without it the loop would spin while no descriptors are left.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);
/// Time between two searches for connections that are too slow.
const SWEEP_EVERY: Duration = Duration::from_secs(1);
/// Time that a client may go on sending a request that was refused early.
const CLOSING_MAX: Duration = Duration::from_secs(10);

/// Time for a last request on an open connection. A busy pool uses each of its connections sooner.
const LAST_REQUEST_WITHIN: Duration = Duration::from_secs(1);

/// The answer to a client that does not encrypt where it has to.
const NOT_ENCRYPTED: &str = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\
    content-type: application/problem+json\r\ncontent-length: 117\r\n\r\n\
    {\"type\":\"not-encrypted\",\"title\":\"this port speaks https\",\"status\":400,\
    \"detail\":\"write https:// in place of http://\"}\n";

/// Limits of connections.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Open connections. Beyond it the slowest are closed.
    pub connections: usize,
    /// Bytes of a request's line and headers. More is refused with 431.
    pub head_bytes: usize,
    /// Time without a request.
    pub idle: Duration,
    /// Time to receive a request's headers, from the first byte.
    pub head: Duration,
    /// Time that the client may leave an answer unread.
    pub write: Duration,
}

impl Limits {
    /// Reads the limits from `config`. Connections may use half of the system's descriptors; the
    /// rest is for files and other nodes.
    pub(crate) fn from_config(config: &Config) -> Self {
        let wanted = config.limits.connections;
        let connections = wanted.min(net::descriptors_max() / 2);
        if connections < wanted {
            tracing::warn!(
                wanted,
                connections,
                "the system allows fewer connections than limits.connections: raise ulimit -n"
            );
        }
        Self {
            connections,
            head_bytes: config.limits.header_bytes,
            idle: Duration::from_millis(config.timeouts.idle_ms),
            head: Duration::from_millis(config.timeouts.header_read_ms),
            write: Duration::from_millis(config.timeouts.write_ms),
        }
    }
}

/// TLS for clients. A node with a secret always offers it, so commands need no way back to
/// plaintext.
#[derive(Clone)]
pub(crate) struct ClientTls {
    pub(crate) tls: Tls,
    /// False: the same port takes plaintext too.
    pub(crate) is_required: bool,
}

/// Serves HTTP on one listener until [`Server::stop`].
pub struct Server {
    connections: Arc<Connections>,
    accepting: task::JoinHandle<()>,
    sweeping: task::JoinHandle<()>,
}

impl Server {
    /// Starts to accept connections and to answer their requests with the current dispatcher.
    pub fn start(
        listener: TcpListener,
        current: CurrentDispatcher,
        limits: Limits,
        metrics: Arc<Metrics>,
        tls: Option<Tls>,
    ) -> Self {
        let tls = tls.map(|tls| ClientTls { tls, is_required: true });
        Self::start_with(listener, current, limits, metrics, tls)
    }

    /// Like [`start`](Self::start), with TLS that may be optional.
    pub(crate) fn start_with(
        listener: TcpListener,
        current: CurrentDispatcher,
        limits: Limits,
        metrics: Arc<Metrics>,
        tls: Option<ClientTls>,
    ) -> Self {
        let connections = Arc::new(Connections::new(limits.connections));
        let accepting =
            accept(listener, (current, tls), limits, connections.clone(), metrics.clone());
        let accepting = task::spawn(accepting);
        let sweeping = task::spawn(sweep(connections.clone(), limits, metrics));
        Self { connections, accepting, sweeping }
    }

    /// Number of open connections.
    pub fn connections(&self) -> usize {
        self.connections.count()
    }

    /// Returns a function that tells the number of open connections.
    pub(crate) fn connection_counter(&self) -> impl Fn() -> usize + Send + 'static {
        let connections = self.connections.clone();
        move || connections.count()
    }

    /// Stops accepting connections, and ends each open one with its next response. Waits for those
    /// requests for a moment, and no longer than `drain`.
    ///
    /// Closing an idle connection can cross a request. Its client, such as a reverse proxy, then
    /// cannot know that a write had no effect.
    pub(crate) async fn dismiss_clients(&self, drain: Duration) {
        self.accepting.abort();
        self.connections.end_keep_alive();
        let deadline = time::now() + drain.min(LAST_REQUEST_WITHIN);
        while self.connections.await_requests() && time::now() < deadline {
            time::sleep(LAST_REQUEST_WITHIN / 100).await;
        }
    }

    /// Stops accepting connections. Requests under way may finish within `drain`; then their
    /// connections are closed.
    pub async fn stop(self, drain: Duration) {
        self.accepting.abort();
        self.connections.stop(Order::Drain);
        let closed = time::timeout(drain, self.connections.all_closed()).await;
        if closed.is_err() {
            tracing::warn!(left = self.connections(), "drain time is over: closing connections");
            self.connections.stop(Order::Abort);
        }
        self.sweeping.abort();
    }
}

async fn accept(
    listener: TcpListener,
    (current, tls): (CurrentDispatcher, Option<ClientTls>),
    limits: Limits,
    connections: Arc<Connections>,
    metrics: Arc<Metrics>,
) {
    loop {
        let closed = connections.room().await;
        metrics.http_connections_displaced.add(closed as u64);
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection: trying again");
                // Most likely no descriptors are left. The storage engine needs some too.
                connections.make_room(time::now(), 0);
                time::sleep(ACCEPT_RETRY).await;
                continue;
            }
        };
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "a client closed its connection at once");
            continue;
        }
        metrics.http_connections.increment();
        let dispatcher = current.get();
        let entry = connections.enter(client.ip());
        let tls = tls.clone();
        task::spawn(async move {
            if let Some(stream) = decrypt(tls, stream, &entry.connection).await {
                serve(stream, &dispatcher, limits.head_bytes, &entry).await;
            }
        });
    }
}

/// Begins to decrypt what the client sends, if connections are encrypted. `None`: the connection
/// has ended.
async fn decrypt(
    tls: Option<ClientTls>,
    stream: TcpStream,
    connection: &Connection,
) -> Option<Stream> {
    let Some(ClientTls { tls, is_required }) = tls else { return Some(Stream::plain(stream)) };
    let takes_plain = !is_required || tls.is_transition();
    // A client that takes too long is closed like one that sends its headers slowly.
    connection.enter(if is_required { Phase::Head } else { Phase::Idle });
    let accepted = tokio::select! {
        biased;
        accepted = tls.accept_client(stream) => accepted,
        () = connection.ordered.notified() => return None,
    };
    match accepted {
        Ok(Accepted::Encrypted(stream)) => {
            connection.set_encrypted();
            connection.enter(Phase::Idle);
            Some(stream)
        }
        Ok(Accepted::Plain(stream)) if takes_plain => {
            connection.enter(Phase::Idle);
            Some(stream)
        }
        Ok(Accepted::Plain(mut stream)) => {
            let said = async {
                stream.write_all(NOT_ENCRYPTED.as_bytes()).await?;
                stream.shutdown().await
            };
            // The client may be gone already.
            let _told = time::timeout(CLOSING_MAX, said).await;
            None
        }
        Err(error) => {
            tracing::debug!(%error, "a client's connection was not encrypted");
            None
        }
    }
}

/// Answers the requests of one connection until it closes, or gets an order to close.
async fn serve(stream: Stream, dispatcher: &Dispatcher, head_bytes: usize, entry: &Entry) {
    let connection = &entry.connection;
    let io = HyperIo::new(Watched { stream, connection: connection.clone() });
    let service = service_fn(|request: hyper::Request<Incoming>| {
        connection.enter(Phase::Handling);
        async move {
            let mut answer = dispatcher.answer(request, entry).await;
            // A send evicts the handlers from the processor's caches. So a busy thread first
            // handles all requests that it has, and then sends all responses.
            task::requeue_if_busy().await;
            connection.enter(Phase::Idle);
            if !entry.is_kept_alive() {
                answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(answer)
        }
    });
    let serving = http1::Builder::new()
        .header_read_timeout(None)
        .max_buf_size(head_bytes)
        .serve_connection(io, service);
    let mut serving = std::pin::pin!(serving);
    loop {
        tokio::select! {
            biased;
            outcome = serving.as_mut() => {
                if let Err(error) = outcome {
                    tracing::debug!(%error, "HTTP connection ended");
                }
                return;
            }
            () = connection.ordered.notified() => match connection.order() {
                // The answer was sent already.
                Order::Drain if connection.phase().0 == Phase::Closing => return,
                Order::Drain => serving.as_mut().graceful_shutdown(),
                Order::Abort => return,
                Order::None => {}
            }
        }
    }
}

/// Closes connections that stayed in a phase for too long.
async fn sweep(connections: Arc<Connections>, limits: Limits, metrics: Arc<Metrics>) {
    loop {
        time::sleep(SWEEP_EVERY).await;
        let now = time::now();
        let late = connections.sweep(|phase, since| {
            let (allowed, order) = match phase {
                Phase::Idle => (limits.idle, Order::Drain),
                Phase::Head => (limits.head, Order::Abort),
                Phase::Writing => (limits.write, Order::Abort),
                Phase::Closing => (CLOSING_MAX, Order::Abort),
                Phase::Body | Phase::Handling => return Order::None,
            };
            if now.since(since) <= allowed {
                return Order::None;
            }
            event::HttpConnectionTimedOut { phase: phase as u64 }.note();
            order
        });
        metrics.http_connection_timeouts.add(late as u64);
    }
}

/// A stream that notes two phases that only its bytes show: a request begins to arrive, and the
/// client does not read the answer.
struct Watched {
    stream: Stream,
    connection: Arc<Connection>,
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        if buf.filled().len() > before && self.connection.phase().0 == Phase::Idle {
            self.connection.enter(Phase::Head);
        }
        read
    }
}

impl Watched {
    fn wrote<T>(&self, outcome: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match (&outcome, self.connection.phase().0) {
            (Poll::Pending, Phase::Idle | Phase::Head) => self.connection.enter(Phase::Writing),
            (Poll::Ready(_), Phase::Writing) => self.connection.enter(Phase::Idle),
            (Poll::Pending, Phase::Body | Phase::Handling | Phase::Writing | Phase::Closing)
            | (
                Poll::Ready(_),
                Phase::Idle | Phase::Head | Phase::Body | Phase::Handling | Phase::Closing,
            ) => {}
        }
        outcome
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let wrote = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.wrote(wrote)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let [head, body] = bufs
            && head.len() + body.len() <= JOINED_BYTES_MAX
        {
            return self.poll_write(cx, &[&**head, &**body].concat());
        }
        let wrote = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.wrote(wrote)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.connection.phase().0 != Phase::Closing {
            let still_sends = self.connection.is_unread();
            ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
            if !still_sends {
                return Poll::Ready(Ok(()));
            }
            self.connection.enter(Phase::Closing);
        }
        let mut unread = [MaybeUninit::<u8>::uninit(); UNREAD_BYTES];
        loop {
            let mut unread = ReadBuf::uninit(&mut unread);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut unread))?;
            if unread.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use axum::Router;
    use tokio::io::AsyncReadExt;

    use super::*;

    #[test]
    fn an_idle_connection_takes_a_last_request_whose_response_closes_it() {
        task::block_on(1, async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let limits = Limits::from_config(&Config::new("c", "n1", Vec::new()));
            let routes = Router::new().fallback(async || "done");
            let server = Server::start(listener, routes.into(), limits, Arc::default(), None);
            let mut exchange = async || {
                client.write_all(b"POST / HTTP/1.1\r\nhost: n1\r\n\r\n").await.unwrap();
                let mut response = String::new();
                while !response.ends_with("done") {
                    response.push(client.read_u8().await.unwrap().into());
                }
                response
            };
            assert!(!exchange().await.contains("connection: close"));
            let (began, drain) = (time::now(), Duration::from_millis(50));
            server.dismiss_clients(drain).await;
            assert!(time::now().since(began) >= drain, "it waits for the request");
            assert!(exchange().await.contains("connection: close"));
            server.connections.all_closed().await;
        })
        .unwrap();
    }
}
