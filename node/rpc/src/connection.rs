//! One incoming connection: reads requests and writes their replies.
//!
//! The connection's task reads what has come and hands each request to the handler. Replies that
//! are ready at once leave together. Later replies are queued by tasks of their own. If the caller
//! reads slowly and replies pile up, no more of its requests are read until there is room. So a
//! slow caller delays only itself.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::ReadHalf;
use tokio::sync::Notify;

use super::frame::{self, FrameError, FrameReader, Kind};
use super::identity::{PeerInfo, Sighting};
use super::introduction::{self, HANDSHAKE_BYTES_MAX, HandshakeError, HandshakeRefusal};
use super::lock;
use super::message::{self, Reply, Request};
use super::notice::Notifier;
use super::outbox::{self, Outbox};
use super::reconnect::PING;
use super::server::{Handled, Inner, count};
use crate::tls::{Accepted, Stream, Tls};
use starling_domain::codec::DecodeError;
use starling_domain::event;
use starling_domain::refusal::Refusal;
use starling_runtime::net::TcpStream;
use starling_runtime::time::{self, Instant};
use starling_runtime::{mutant, task};

/// Places for anti-entropy beyond the limit of requests. Writes that wait for an unverified replica
/// can take all the others, and only an exchange ends that wait.
const REPAIR_HEADROOM: usize = 32;

/// The same for reports. A disk that hangs can take all other places, and only a report tells that.
const REPORT_HEADROOM: usize = REPAIR_HEADROOM + 8;

/// Why a connection has ended.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("the caller closed it")]
    Closed,
    #[error("it failed: {0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("a request was malformed: {0}")]
    Decode(#[from] DecodeError),
    #[error("an unexpected {0:?} frame came")]
    Unexpected(Kind),
    #[error("no bytes came or left for {} ms", .0.as_millis())]
    Idle(Duration),
}

/// Serves one connection to its end.
pub(super) async fn run(server: Arc<Inner>, stream: TcpStream, addr: SocketAddr) {
    let mut frames = FrameReader::new(HANDSHAKE_BYTES_MAX);
    let Some((peer, stream)) = welcome(&server, stream, &mut frames, addr).await else { return };
    frames.set_payload_bytes_max(server.options.payload_bytes_max);
    let (mut read, mut write) = tokio::io::split(stream);
    let notifier = Notifier::new(&peer);
    let connection = Arc::new(Connection {
        server,
        peer,
        outgoing: Mutex::new(Outgoing {
            outbox: Outbox::default(),
            notifier,
            is_awaited: false,
            closed: false,
            last_moved: time::now(),
        }),
        has_replies: Notify::new(),
        room_freed: Notify::new(),
        waiting: AtomicUsize::new(0),
    });
    let end = tokio::select! {
        biased;
        end = connection.read_requests(&mut read, &mut frames) => end,
        error = outbox::write_batches(&mut write, &connection.has_replies, |batch| {
            connection.take(batch)
        }) => End::Io(error),
        end = connection.end_when_idle() => end,
        end = connection.say_goodbye() => end,
    };
    connection.close();
    let peer = &connection.peer.name;
    match end {
        End::Closed => tracing::debug!(%peer, %addr, "connection ended: {end}"),
        End::Io(_) | End::Idle(_) => tracing::info!(%peer, %addr, "connection ended: {end}"),
        End::Frame(_) | End::Decode(_) | End::Unexpected(_) => {
            count(&connection.server.counters.malformed);
            tracing::warn!(%peer, %addr, "closed a connection: {end}");
        }
    }
}

/// Shakes hands with the caller. `None`: it is refused, or takes too long.
async fn welcome(
    server: &Inner,
    stream: TcpStream,
    frames: &mut FrameReader,
    addr: SocketAddr,
) -> Option<(PeerInfo, Stream)> {
    let limit = server.options.handshake_timeout;
    let shaken = async {
        stream.set_nodelay(true)?;
        let mut stream = decrypt(server.local.tls(), stream).await?;
        let certificate = stream.certificate();
        let is_proven = |name: &str| match (server.local.tls(), &certificate) {
            (Some(tls), Some(shown)) => {
                mutant("any-certificate-will-do") || tls.is_of_member(shown, name)
            }
            // Some members may not encrypt yet.
            (Some(tls), None) => tls.is_transition() || mutant("plain-callers-are-let-in"),
            (None, _) => true,
        };
        let admit = |name: &str, seen: &Sighting| match is_proven(name) {
            true => server.admit(name, seen),
            false => Err(HandshakeRefusal::OtherCertificate),
        };
        let peer = introduction::answer(&mut stream, frames, &server.local, addr, admit).await?;
        Ok::<_, HandshakeError>((peer, stream))
    };
    let stranger = server.strangers.enter();
    let shaken = tokio::select! {
        biased;
        shaken = time::timeout(limit, shaken) => shaken,
        () = stranger.replaced() => {
            Ok(Err(io::Error::other("too many callers are silent: closed the oldest one").into()))
        }
    };
    let why = match shaken {
        Ok(Ok((peer, stream))) => {
            count(&server.counters.accepted);
            server.local.note_arrival(&peer.name);
            let node = peer.sighting.node;
            tracing::debug!(peer = %peer.name, %node, %addr, "peer has connected");
            return Some((peer, stream));
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("caller sent no hello within {} ms", limit.as_millis()),
    };
    count(&server.counters.refused);
    server.log_refused(addr, why);
    None
}

/// Begins to decrypt what the caller sends, if connections are encrypted. Some callers may not
/// encrypt yet.
async fn decrypt(tls: Option<&Tls>, stream: TcpStream) -> Result<Stream, HandshakeError> {
    let Some(tls) = tls else { return Ok(Stream::plain(stream)) };
    match tls.accept_peer(stream).await? {
        Accepted::Encrypted(stream) => Ok(stream),
        Accepted::Plain(stream) if tls.is_transition() || mutant("plain-callers-are-let-in") => {
            Ok(stream)
        }
        Accepted::Plain(_) => Err(HandshakeError::NotEncrypted),
    }
}

struct Connection {
    server: Arc<Inner>,
    peer: PeerInfo,
    outgoing: Mutex<Outgoing>,
    /// Wakes the writer: there are replies to write.
    has_replies: Notify,
    /// Wakes the tasks that wait for room for their replies.
    room_freed: Notify,
    /// Number of requests that the handler works on.
    waiting: AtomicUsize,
}

struct Outgoing {
    outbox: Outbox,
    notifier: Notifier,
    /// True if a task waits for room.
    is_awaited: bool,
    /// True if nothing is written any more.
    closed: bool,
    /// When bytes last came or left.
    last_moved: Instant,
}

impl Connection {
    async fn read_requests(
        self: &Arc<Self>,
        read: &mut ReadHalf<Stream>,
        frames: &mut FrameReader,
    ) -> End {
        loop {
            if let Err(end) = self.read_batch(frames).await {
                return end;
            }
            match frames.fill(read).await {
                Ok(0) => return End::Closed,
                Ok(_) => {}
                Err(error) => return error.into(),
            }
        }
    }

    /// Handles every complete request that has come, while there is room for replies.
    async fn read_batch(self: &Arc<Self>, frames: &mut FrameReader) -> Result<(), End> {
        let arrived = time::now();
        let mut now = arrived;
        lock(&self.outgoing).last_moved = now;
        while let Some(frame) = frames.next_frame()? {
            match frame.kind {
                Kind::Request => {}
                Kind::Notice => {
                    self.take_notice(frame.payload)?;
                    continue;
                }
                kind @ (Kind::Hello
                | Kind::Welcome
                | Kind::Refused
                | Kind::Reply
                | Kind::Goodbye) => return Err(End::Unexpected(kind)),
            }
            if !self.dispatch(frame.payload, arrived, now)? {
                self.wait_for_room().await;
                now = time::now();
            }
        }
        Ok(())
    }

    fn take_notice(&self, payload: &[u8]) -> Result<(), DecodeError> {
        let local = &self.server.local;
        let ring = lock(&self.outgoing).notifier.take(local, &self.peer, payload)?;
        if let Some(ring) = ring {
            local.note_ring(&self.peer.name, ring.number, Some(ring.digest));
        }
        Ok(())
    }

    /// Handles one request. Its time counts from when it `arrived`, also if it had to wait until
    /// `now`. Returns false if no more should be read for now.
    fn dispatch(
        self: &Arc<Self>,
        payload: &[u8],
        arrived: Instant,
        now: Instant,
    ) -> Result<bool, DecodeError> {
        let counters = &self.server.counters;
        let ((number, fence), head, request) = message::decode_request(payload, arrived)?;
        if let Request::Ping(_) = request {
            let pong = if number == PING {
                Reply::Status(self.server.handler.status())
            } else {
                Reply::Pong
            };
            return Ok(self.reply(number, &Ok(pong)));
        }
        count(&counters.requests);
        if head.deadline <= now {
            count(&counters.late);
            return Ok(true);
        }
        let is_repair =
            matches!(request, Request::Exchange(_)) && !mutant("writes-crowd-out-repair");
        let is_report = matches!(request, Request::GetReport(_) | Request::GetWatermarks(_));
        let headroom = if is_report {
            REPORT_HEADROOM
        } else if is_repair {
            REPAIR_HEADROOM
        } else {
            0
        };
        let caller = Caller { connection: self, number, deadline: head.deadline, headroom };
        let handler = &self.server.handler;
        let handled = match handler.admit(fence, &self.peer, &request) {
            Ok(()) => handler.handle(head, &caller, request),
            Err(refusal) => Handled::Now(Err(refusal)),
        };
        let work = match handled {
            Handled::Now(reply) => return Ok(self.reply(number, &reply)),
            Handled::Later(work) => work,
            Handled::Promised => return Ok(true),
        };
        match caller.promise() {
            Ok(promise) => drop(task::spawn(async move {
                let reply = work.await;
                promise.waiting.0.reply_later(number, head.deadline, &reply).await;
            })),
            Err(refusal) => return Ok(self.reply(number, &Err(refusal))),
        }
        Ok(true)
    }

    /// Queues a reply, even if there is no room. Returns false if there is none left.
    fn reply(&self, number: u64, reply: &Result<Reply, Refusal>) -> bool {
        let options = &self.server.options;
        let mut outgoing = lock(&self.outgoing);
        if outgoing.closed {
            return true;
        }
        let Outgoing { outbox, notifier, .. } = &mut *outgoing;
        let frames = &mut outbox.frames;
        let was_empty = frames.is_empty();
        notifier.append_news(&self.server.local, frames);
        message::encode_reply(number, reply, options.payload_bytes_max, frames);
        let has_room = outgoing.outbox.queued_bytes() < options.reply_bytes_max;
        drop(outgoing);
        if was_empty {
            self.has_replies.notify_one();
        }
        has_room
    }

    /// Queues a reply once there is room. Drops it at the deadline.
    async fn reply_later(&self, number: u64, deadline: Instant, reply: &Result<Reply, Refusal>) {
        loop {
            if time::now() >= deadline {
                count(&self.server.counters.late);
                return;
            }
            if self.has_room() {
                // Nothing is awaited in between, so each thread exceeds the limit by one reply.
                self.reply(number, reply);
                return;
            }
            self.wait_for_room().await;
        }
    }

    /// True if a reply may be queued, or the connection has ended and it no longer matters.
    fn has_room(&self) -> bool {
        let mut outgoing = lock(&self.outgoing);
        let bytes_max = self.server.options.reply_bytes_max;
        let has_room = outgoing.closed || outgoing.outbox.queued_bytes() < bytes_max;
        outgoing.is_awaited |= !has_room;
        has_room
    }

    async fn wait_for_room(&self) {
        loop {
            let room = self.room_freed.notified();
            tokio::pin!(room);
            room.as_mut().enable();
            if self.has_room() {
                return;
            }
            room.await;
        }
    }

    /// Gives all replies to the writer, and wakes the tasks that wait for room.
    fn take(&self, batch: &mut Vec<u8>) -> bool {
        let mut outgoing = lock(&self.outgoing);
        let has_taken = outgoing.outbox.take(batch);
        // The writer comes back only when its last batch has left.
        outgoing.last_moved = time::now();
        let bytes_max = self.server.options.reply_bytes_max;
        let wakes = outgoing.is_awaited && outgoing.outbox.queued_bytes() < bytes_max;
        outgoing.is_awaited &= !wakes;
        drop(outgoing);
        if wakes {
            self.room_freed.notify_waiters();
        }
        has_taken
    }

    /// Ends the connection when no bytes came or left for too long.
    async fn end_when_idle(&self) -> End {
        let limit = self.server.options.idle_timeout;
        loop {
            let last = lock(&self.outgoing).last_moved;
            if time::now().since(last) >= limit {
                return End::Idle(limit);
            }
            time::sleep_until(last + limit).await;
        }
    }

    /// Tells the caller when the server drains; the caller then closes the connection.
    async fn say_goodbye(&self) -> End {
        self.server.draining().await;
        let said = frame::encode(Kind::Goodbye, 0, &mut lock(&self.outgoing).outbox.frames, |_| {});
        if let Err(error) = said {
            return error.into();
        }
        self.has_replies.notify_one();
        std::future::pending().await
    }

    fn close(&self) {
        let mut outgoing = lock(&self.outgoing);
        outgoing.closed = true;
        outgoing.outbox.clear();
        drop(outgoing);
        self.room_freed.notify_waiters();
    }
}

/// The sender of one request.
pub struct Caller<'a> {
    connection: &'a Arc<Connection>,
    number: u64,
    deadline: Instant,
    /// Places beyond the limits that this request may take.
    headroom: usize,
}

impl Caller<'_> {
    /// The member that sent the request.
    pub fn peer(&self) -> &PeerInfo {
        &self.connection.peer
    }

    /// Promises an answer, for a handler that gives many answers at once.
    ///
    /// # Errors
    /// [`Refusal::Overloaded`], which is the answer: too many requests are being handled.
    pub fn promise(&self) -> Result<Promise, Refusal> {
        let Self { connection, number, deadline, headroom } = *self;
        let Some(waiting) = Waiting::enter(connection, headroom) else {
            count(&connection.server.counters.overloaded);
            event::RpcOverloaded.note();
            let retry = connection.server.options.overload_retry.as_millis();
            let retry_after_ms = u32::try_from(retry).unwrap_or(u32::MAX);
            return Err(Refusal::Overloaded { retry_after_ms });
        };
        Ok(Promise { waiting, number, deadline })
    }
}

/// An answer that a caller waits for. If this is dropped, the caller waits until its deadline.
pub struct Promise {
    waiting: Waiting,
    number: u64,
    deadline: Instant,
}

impl Promise {
    /// True once the caller no longer waits.
    pub fn is_late(&self, now: Instant) -> bool {
        self.deadline <= now
    }

    /// Answers with what `reply` returns, unless the caller no longer waits. It must be small, as
    /// it is queued even if there is no room.
    pub fn keep(self, now: Instant, reply: impl FnOnce() -> Result<Reply, Refusal>) {
        let connection = &self.waiting.0;
        if self.is_late(now) {
            count(&connection.server.counters.late);
        } else {
            connection.reply(self.number, &reply());
        }
    }
}

/// Counts a request while the handler works on it.
struct Waiting(Arc<Connection>);

impl Waiting {
    /// Counts one more request. `None`: the connection or the server has too many.
    fn enter(connection: &Arc<Connection>, headroom: usize) -> Option<Self> {
        let options = &connection.server.options;
        let entered = Self(Arc::clone(connection));
        let of_connection = connection.waiting.fetch_add(1, Ordering::AcqRel);
        let total = connection.server.waiting.fetch_add(1, Ordering::AcqRel);
        let fits = of_connection < options.waiting_per_connection_max + headroom
            && total < options.waiting_total_max + headroom;
        fits.then_some(entered)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::AcqRel);
        self.0.server.waiting.fetch_sub(1, Ordering::AcqRel);
        self.0.server.note_end();
    }
}
