//! One peer, as its callers see it, and the way of a call to it and back.
//!
//! The state of a peer is one [`Channel`] behind one lock. Callers and the peer's connection task
//! share it. A call takes a slot, encodes its request at the end of the outbox and wakes the
//! writer, all under one short lock and without an allocation. The channel outlives connections:
//! [`reconnect`](super::reconnect) connects again and uses the same one.

use std::fmt;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::ReadHalf;
use tokio::sync::Notify;

use super::changes::Changes;
use super::clock::{self, PeerClock};
use super::error::{CallError, NotSent};
use super::frame::{FrameReader, Kind};
use super::identity::{LocalInfo, PeerInfo};
use super::lock;
use super::message::{self, Call, NodeStatus, Ping, Received, RequestHead};
use super::notice::Notifier;
use super::options::Options;
use super::outbox::{self, Outbox};
use super::pending::Pending;
use super::reconnect::{self, LinkError, PING, SignsOfLife};
use super::status::{PeerCounters, PeerState, PeerStatus};
use crate::tls::Stream;
use starling_domain::clocks::{LocalTime, Reading};
use starling_domain::codec::Decoder;
use starling_domain::event;
use starling_domain::formats::FormatLevel;
use starling_domain::refusal::Refusal;
use starling_domain::slowness::{DiskState, RoundTrips};
use starling_runtime::time::{self, Instant};

/// How long a call is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retry {
    /// No new attempt begins after this time.
    pub give_up_at: Instant,
    /// Time between two attempts.
    pub pause: Duration,
}

/// A member of the cluster that requests can be sent to. Clones are the same peer.
#[derive(Clone)]
pub struct Peer {
    pub(super) shared: Arc<Shared>,
}

impl fmt::Debug for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "peer {} at {}", self.shared.name, self.shared.addr())
    }
}

impl Peer {
    /// The configured member name.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// True if the peer is connected and answers. Costs one load.
    pub fn is_usable(&self) -> bool {
        self.shared.usable.load(Ordering::Acquire)
    }

    /// True if the peer is not connected only because there were no calls. Costs one load.
    pub fn is_idle(&self) -> bool {
        self.shared.idle.load(Ordering::Acquire)
    }

    /// True if a call should wait for a connection: the peer is idle, or is being connected on
    /// demand or for the first time.
    pub fn is_pending(&self) -> bool {
        let channel = lock(&self.shared.channel);
        let is_awaited = self.shared.options.idle_after.is_some() || channel.last_error.is_none();
        channel.state == PeerState::Idle || channel.state == PeerState::Connecting && is_awaited
    }

    /// True if the peer was idle a moment ago, and nothing says that connecting will fail.
    pub fn is_waking(&self) -> bool {
        lock(&self.shared.channel).waking_until.is_some_and(|until| time::now() < until)
    }

    /// The smoothed round-trip time. `None`: no ping was answered yet.
    pub fn rtt(&self) -> Option<Duration> {
        lock(&self.shared.channel).rtt
    }

    /// The last round-trip time, which at most doubles from ping to ping. So a pause of either
    /// process hardly changes it. `None`: no ping was answered yet.
    pub fn steady_rtt(&self) -> Option<Duration> {
        lock(&self.shared.channel).steady_rtt
    }

    /// By how much its last pings were slower than usual. Costs one load.
    pub fn lag(&self) -> Duration {
        Duration::from_micros(self.shared.lag_us.load(Ordering::Relaxed))
    }

    /// By how much most of its own links lag, as its last pong told. Costs one load.
    pub fn onward_lag(&self) -> Duration {
        Duration::from_micros(self.shared.onward_lag_us.load(Ordering::Relaxed))
    }

    /// The shortest round-trip time so far; zero before the first pong.
    pub fn least_rtt(&self) -> Duration {
        lock(&self.shared.channel).round_trips.least()
    }

    /// What its last pong told about its disk. Costs one load.
    pub fn disk(&self) -> DiskState {
        DiskState::of_word(self.shared.disk.load(Ordering::Relaxed))
    }

    /// The last reading of the peer's wall clock.
    pub fn clock(&self) -> Option<Reading> {
        lock(&self.shared.channel).clock.reading
    }

    /// Pings the peer, or connects it, if its clock is unknown. True if a pong is to be expected.
    pub fn ask_for_clock(&self) -> bool {
        let is_known = self.clock().and_then(|reading| reading.at(clock::local_time())).is_some();
        if is_known {
            return false;
        }
        if self.is_idle() {
            self.shared.wanted.notify_one()
        } else {
            self.shared.ping_now()
        }
        self.is_usable()
    }

    /// The highest timestamp that the peer had in a last-write-wins bucket at its last pong.
    pub fn highest_stamp_ms(&self) -> u64 {
        lock(&self.shared.channel).clock.highest_stamp_ms
    }

    /// The floor of the peer's registers, if a ping from `within` this time has brought it.
    pub fn recent_floor(&self, within: Duration) -> Option<u64> {
        let now = clock::local_time();
        let told = &lock(&self.shared.channel).clock;
        let is_recent = |(_, sent): &(u64, LocalTime)| {
            now.monotonic.since(sent.monotonic) < within && !now.has_parted_since(*sent)
        };
        told.floor.filter(is_recent).map(|(floor, _)| floor)
    }

    /// Notes the wall clock that has just come with the response to a request from `sent`.
    pub fn note_clock(&self, wall_ms: u64, sent: LocalTime) {
        lock(&self.shared.channel).clock.note(&self.shared.name, wall_ms, sent);
    }

    /// The number of replies so far, also to calls that no longer wait.
    pub fn replies(&self) -> u64 {
        lock(&self.shared.channel).counters.replies
    }

    /// Sets the address, `host:port`. Without a connection the next attempt goes there at once. A
    /// connection that is up stays up.
    pub fn set_address(&self, addr: &str) {
        let mut known = lock(&self.shared.addr);
        if **known != *addr {
            *known = addr.into();
            drop(known);
            self.connect_now();
        }
    }

    /// Ends the wait for the next attempt to connect, since there is news of the peer.
    pub fn connect_now(&self) {
        self.shared.connect_now.notify_one();
    }

    /// Sends the [notice](crate::notice) now that would go with the next call, if there is news.
    pub fn send_notice(&self) {
        let Channel { outbox, notifier, .. } = &mut *lock(&self.shared.channel);
        let was_empty = outbox.frames.is_empty();
        notifier.append_news(&self.shared.local, &mut outbox.frames);
        if was_empty && !outbox.frames.is_empty() {
            self.shared.has_frames.notify_one();
        }
    }

    /// Number of calls without an answer.
    pub fn in_flight(&self) -> usize {
        lock(&self.shared.channel).pending.waiting()
    }

    /// Number of calls that hold a slot, although they have ended or are past their deadlines.
    pub fn overdue_calls(&self) -> usize {
        lock(&self.shared.channel).pending.overdue(time::now())
    }

    /// Sends `request`. It is encoded and queued before this returns, so requests leave in the
    /// order of the calls; the future waits for the reply. Dropping the future does not cancel the
    /// request.
    ///
    /// # Errors
    /// [`CallError`], at `head.deadline` at the latest.
    pub fn call<C: Call>(&self, head: RequestHead, request: &C) -> PendingReply<C> {
        let state = match self.shared.begin_call(time::now(), head, request) {
            Ok(number) => CallState::Waiting(number),
            Err(error) => CallState::Failed(error),
        };
        PendingReply { shared: Arc::clone(&self.shared), state, request: PhantomData }
    }

    /// Sends `request` again and again while the peer cannot be reached, or refuses for a
    /// [temporary](starling_domain::refusal::Refusal::is_temporary) reason. Only for requests that
    /// may be done twice.
    ///
    /// # Errors
    /// [`CallError`] of the last attempt.
    pub async fn call_with_retry<C: Call>(
        &self,
        head: RequestHead,
        request: &C,
        retry: Retry,
    ) -> Result<C::Reply, CallError> {
        let give_up_at = retry.give_up_at.min(head.deadline);
        let began = clock::local_time();
        self.wait_attempt(give_up_at).await;
        loop {
            let result = self.call(head, request).await;
            let again = match &result {
                Ok(_) | Err(CallError::Deadline | CallError::WrongReply) => false,
                // Another node holds the replica now.
                Err(CallError::Refused(Refusal::NotHolder { .. })) => false,
                Err(CallError::Refused(refusal)) => refusal.is_temporary(),
                Err(CallError::NotSent(_) | CallError::Lost(_)) => true,
            };
            if !again || time::now() + retry.pause >= give_up_at {
                return result;
            }
            time::sleep(retry.pause).await;
            self.wait_usable(give_up_at).await;
            if clock::local_time().may_have_slept_since(began) {
                return result;
            }
        }
    }

    /// The state at this moment.
    pub fn status(&self) -> PeerStatus {
        let channel = lock(&self.shared.channel);
        PeerStatus {
            name: Arc::clone(&self.shared.name),
            addr: self.shared.addr(),
            state: channel.state,
            since: channel.since,
            last_error: channel.last_error.clone(),
            rtt: channel.rtt,
            info: channel.info.clone(),
            in_flight: channel.pending.waiting(),
            queued_bytes: channel.outbox.queued_bytes(),
            counters: channel.counters,
        }
    }

    /// Waits until the peer is usable, or `deadline`; true if it is usable. Connects an idle peer.
    pub async fn wait_usable(&self, deadline: Instant) -> bool {
        self.wait_while(deadline, || !self.is_usable()).await
    }

    /// Connects an idle peer, and waits until that has succeeded or failed, or until `deadline`.
    pub async fn wait_attempt(&self, deadline: Instant) {
        if !self.is_usable() {
            self.wait_while(deadline, || self.is_pending()).await;
        }
    }

    /// Waits while `condition` holds, and connects whenever the peer is idle. False: it still holds
    /// at `deadline`.
    async fn wait_while(&self, deadline: Instant, condition: impl Fn() -> bool) -> bool {
        let ended = async move {
            let mut seen = self.shared.changes.count();
            while condition() {
                if self.is_idle() {
                    self.shared.wanted.notify_one();
                }
                seen = self.shared.changes.after(seen).await;
            }
        };
        time::timeout_at(deadline, ended).await.is_ok()
    }
}

/// State that callers and the connection task share.
pub(super) struct Shared {
    pub(super) name: Arc<str>,
    addr: Mutex<Arc<str>>,
    pub(super) local: LocalInfo,
    pub(super) options: Arc<Options>,
    pub(super) usable: AtomicBool,
    pub(super) idle: AtomicBool,
    /// See [`Peer::lag`].
    pub(super) lag_us: AtomicU64,
    /// See [`Peer::onward_lag`].
    pub(super) onward_lag_us: AtomicU64,
    /// See [`Peer::disk`].
    pub(super) disk: AtomicU64,
    pub(super) channel: Mutex<Channel>,
    /// Wakes the writer: there are frames to write.
    pub(super) has_frames: Notify,
    /// Wakes the timekeeper: a new deadline is earlier than [`Channel::next_tick`].
    pub(super) earlier_deadline: Notify,
    /// Connects an idle peer: there is a call for it.
    pub(super) wanted: Notify,
    /// Ends the wait for the next attempt to connect.
    pub(super) connect_now: Notify,
    /// Ends the connection task.
    pub(super) stop: Notify,
    /// Counts changes of the state, of all peers together.
    pub(super) changes: Arc<Changes>,
}

/// A peer's state, behind its lock.
pub(super) struct Channel {
    pub(super) state: PeerState,
    pub(super) since: Instant,
    /// Until when a connection on demand is expected to open. `None`: none is being opened.
    waking_until: Option<Instant>,
    /// True if the last connection or attempt ended with an error.
    has_failed: bool,
    /// `None`: not connected.
    pub(super) signs_of_life: Option<SignsOfLife>,
    pub(super) outbox: Outbox,
    pub(super) notifier: Notifier,
    pub(super) pending: Pending,
    /// When the last call began, or the connection did.
    pub(super) last_used: Instant,
    /// When the timekeeper wakes next.
    pub(super) next_tick: Instant,
    pub(super) last_error: Option<Arc<str>>,
    pub(super) rtt: Option<Duration>,
    pub(super) steady_rtt: Option<Duration>,
    pub(super) round_trips: RoundTrips,
    pub(super) clock: PeerClock,
    pub(super) info: Option<PeerInfo>,
    pub(super) counters: PeerCounters,
}

impl Shared {
    /// Stands for the peer in events, as for a member.
    pub(super) fn member(&self) -> event::Member {
        event::Member::named(&self.name)
    }

    pub(super) fn new(
        name: &str,
        addr: &str,
        local: LocalInfo,
        options: Arc<Options>,
        changes: Arc<Changes>,
    ) -> Self {
        let since = time::now();
        let idle = options.idle_after.is_some();
        let channel = Channel {
            state: if idle { PeerState::Idle } else { PeerState::Connecting },
            since,
            waking_until: None,
            has_failed: false,
            signs_of_life: None,
            outbox: Outbox::default(),
            notifier: Notifier::default(),
            pending: Pending::default(),
            last_used: since,
            next_tick: since,
            last_error: None,
            rtt: None,
            steady_rtt: None,
            round_trips: RoundTrips::default(),
            clock: PeerClock::default(),
            info: None,
            counters: PeerCounters::default(),
        };
        Self {
            name: name.into(),
            addr: Mutex::new(addr.into()),
            local,
            options,
            usable: AtomicBool::new(false),
            idle: AtomicBool::new(idle),
            lag_us: AtomicU64::new(0),
            onward_lag_us: AtomicU64::new(0),
            disk: AtomicU64::new(0),
            channel: Mutex::new(channel),
            has_frames: Notify::new(),
            earlier_deadline: Notify::new(),
            wanted: Notify::new(),
            connect_now: Notify::new(),
            stop: Notify::new(),
            changes,
        }
    }

    /// The address at present.
    pub(super) fn addr(&self) -> Arc<str> {
        Arc::clone(&lock(&self.addr))
    }

    /// Takes a slot for the call and queues the request. Returns the number of the call.
    fn begin_call(
        &self,
        now: Instant,
        head: RequestHead,
        request: &impl Call,
    ) -> Result<u64, CallError> {
        if head.deadline <= now {
            return Err(NotSent::DeadlinePassed.into());
        }
        let options = &self.options;
        let mut guard = lock(&self.channel);
        let channel = &mut *guard;
        if !matches!(channel.state, PeerState::Usable | PeerState::Silent) {
            channel.counters.not_connected += 1;
            if channel.state == PeerState::Idle {
                self.wanted.notify_one();
            }
            return Err(NotSent::NotConnected.into());
        }
        if channel.pending.len() >= options.in_flight_max
            || channel.outbox.queued_bytes() >= options.queue_bytes_max
        {
            channel.counters.queue_full += 1;
            event::RpcQueueFull { peer: self.member() }.note();
            return Err(NotSent::QueueFull.into());
        }
        let was_empty = channel.outbox.frames.is_empty();
        channel.notifier.append_news(&self.local, &mut channel.outbox.frames);
        let number = channel.pending.insert(head.deadline, channel.outbox.position());
        let fence = self.local.fence().load(Ordering::Acquire);
        let remaining = head.deadline.since(now);
        let mut bytes_max = options.payload_bytes_max;
        if bytes_max > 1 << 20 && starling_runtime::mutant("messages-end-at-a-megabyte") {
            bytes_max = 1 << 20;
        }
        let ping_id =
            request.ping_id().filter(|_| channel.level() < Some(FormatLevel::REPORT_TAGS));
        let out = &mut channel.outbox.frames;
        let encoded = if let Some(ping_id) = ping_id {
            message::encode_request(number, (ping_id, fence), remaining, &Ping, bytes_max, out)
        } else {
            message::encode_request(
                number,
                (head.request_id, fence),
                remaining,
                request,
                bytes_max,
                out,
            )
        };
        if encoded.is_err() {
            channel.pending.forget(number);
            // A notice may be queued, and the next call would not wake the writer for it.
            self.has_frames.notify_one();
            return Err(NotSent::TooLarge { max: options.payload_bytes_max }.into());
        }
        channel.counters.calls += 1;
        channel.last_used = now;
        let is_earliest = head.deadline < channel.next_tick;
        if is_earliest {
            channel.next_tick = head.deadline;
        }
        drop(guard);
        if was_empty {
            self.has_frames.notify_one();
        }
        if is_earliest {
            self.earlier_deadline.notify_one();
        }
        Ok(number)
    }

    /// Hands a reply to its call.
    fn on_reply(&self, payload: &[u8]) -> Result<(), LinkError> {
        let (number, reply) = message::decode_reply(payload)?;
        if number == PING {
            if let Ok(Received::Block(status)) = reply {
                self.on_status(NodeStatus::decode(&mut Decoder::new(&status))?);
            }
            self.on_pong(time::now());
            return Ok(());
        }
        if let Err(Refusal::NotHolder { ring }) = reply {
            self.local.note_ring(&self.name, ring, None);
        }
        let mut channel = lock(&self.channel);
        channel.counters.replies += 1;
        let waker = channel.pending.complete(number, reply.map_err(CallError::Refused));
        drop(channel);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    fn on_notice(&self, payload: &[u8]) -> Result<(), LinkError> {
        let mut channel = lock(&self.channel);
        let Channel { notifier, info: Some(peer), .. } = &mut *channel else { return Ok(()) };
        let ring = notifier.take(&self.local, peer, payload)?;
        drop(channel);
        if let Some(ring) = ring {
            self.local.note_ring(&self.name, ring.number, Some(ring.digest));
        }
        Ok(())
    }

    /// Sets the state, and wakes the tasks that wait for a change of it.
    pub(super) fn enter(&self, channel: &mut Channel, state: PeerState, now: Instant) {
        let is_unconnected =
            |state| matches!(state, PeerState::Connecting | PeerState::Down | PeerState::Idle);
        if !(is_unconnected(channel.state) && is_unconnected(state)) {
            channel.since = now;
        }
        let before = std::mem::replace(&mut channel.state, state);
        let wakes = (before, state) == (PeerState::Idle, PeerState::Connecting);
        channel.waking_until =
            (wakes && !channel.has_failed).then(|| now + self.options.silent_after);
        self.usable.store(state == PeerState::Usable, Ordering::Release);
        self.idle.store(state == PeerState::Idle, Ordering::Release);
        // An idle peer gets no pings. If it still counted as slow, no call would wake it either.
        if state == PeerState::Idle && !starling_runtime::mutant("idle-peer-stays-slow") {
            self.lag_us.store(0, Ordering::Relaxed);
            self.onward_lag_us.store(0, Ordering::Relaxed);
            self.disk.store(0, Ordering::Relaxed);
        }
        if before != state {
            self.changes.add();
        }
    }

    /// Ends every open call, since the connection has ended, or the attempt to make one.
    pub(super) fn disconnected(&self, error: &LinkError, state: PeerState, now: Instant) {
        let reason: Arc<str> = Arc::from(format!("peer {}: {error}", self.name));
        let mut wakers = Vec::new();
        let mut channel = lock(&self.channel);
        let taken = channel.outbox.taken();
        let lost = channel.pending.waiting();
        let fail = |position| {
            if position < taken {
                CallError::Lost(Arc::clone(&reason))
            } else {
                NotSent::ConnectionLost(Arc::clone(&reason)).into()
            }
        };
        channel.pending.fail_all(fail, &mut wakers);
        channel.outbox.clear();
        channel.notifier = Notifier::default();
        channel.counters.lost += lost as u64;
        let was_connected = channel.signs_of_life.take().is_some();
        channel.counters.disconnects += u64::from(was_connected && state == PeerState::Down);
        let is_news = was_connected || channel.last_error.as_deref() != Some(&*reason);
        channel.last_error = Some(Arc::clone(&reason));
        channel.has_failed = state != PeerState::Idle;
        self.enter(&mut channel, state, now);
        drop(channel);
        wakers.into_iter().for_each(std::task::Waker::wake);
        if was_connected {
            event::RpcLost { peer: self.member(), calls: lost }.note();
        }
        if is_news && state == PeerState::Down {
            tracing::warn!(peer = %self.name, addr = %self.addr(), lost, "{reason}");
        } else {
            tracing::debug!(peer = %self.name, addr = %self.addr(), "{reason}");
        }
    }
}

/// Runs a connection until it ends. Returns why it ended.
pub(super) async fn run_connection(
    shared: &Shared,
    stream: Stream,
    mut frames: FrameReader,
) -> LinkError {
    let (mut read, mut write) = tokio::io::split(stream);
    let take = |batch: &mut Vec<u8>| lock(&shared.channel).outbox.take(batch);
    tokio::select! {
        biased;
        error = read_replies(shared, &mut read, &mut frames) => error,
        error = outbox::write_batches(&mut write, &shared.has_frames, take) => LinkError::Io(error),
        error = reconnect::keep_time(shared) => error,
    }
}

async fn read_replies(
    shared: &Shared,
    read: &mut ReadHalf<Stream>,
    frames: &mut FrameReader,
) -> LinkError {
    loop {
        match read_batch(shared, frames) {
            Ok(()) => {}
            Err(error) => return error,
        }
        match frames.fill(read).await {
            Ok(0) => return LinkError::Closed,
            Ok(_) => shared.heard(time::now()),
            Err(error) => return LinkError::Io(error),
        }
    }
}

/// Handles every complete frame that has come.
fn read_batch(shared: &Shared, frames: &mut FrameReader) -> Result<(), LinkError> {
    while let Some(frame) = frames.next_frame()? {
        match frame.kind {
            Kind::Reply => shared.on_reply(frame.payload)?,
            Kind::Goodbye => shared.on_goodbye(),
            Kind::Notice => shared.on_notice(frame.payload)?,
            kind @ (Kind::Hello | Kind::Welcome | Kind::Refused | Kind::Request) => {
                return Err(LinkError::Unexpected(kind));
            }
        }
    }
    if shared.has_left() { Err(LinkError::Leaving) } else { Ok(()) }
}

/// Waits for the reply to one request. Dropping it ends the wait, not the request.
#[must_use = "the request is queued already, but only this future has its reply"]
pub struct PendingReply<C> {
    shared: Arc<Shared>,
    state: CallState,
    request: PhantomData<fn() -> C>,
}

enum CallState {
    Failed(CallError),
    Waiting(u64),
    Ended,
}

impl<C> fmt::Debug for PendingReply<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "call of peer {}", self.shared.name)
    }
}

impl<C: Call> Future for PendingReply<C> {
    type Output = Result<C::Reply, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = match &self.state {
            CallState::Waiting(number) => {
                let mut channel = lock(&self.shared.channel);
                std::task::ready!(channel.pending.poll(*number, cx))
            }
            CallState::Failed(error) => Err(error.clone()),
            CallState::Ended => return Poll::Pending,
        };
        self.state = CallState::Ended;
        Poll::Ready(outcome.and_then(|reply| reply.reply_to::<C>().ok_or(CallError::WrongReply)))
    }
}

impl<C> Drop for PendingReply<C> {
    fn drop(&mut self) {
        if let CallState::Waiting(number) = self.state {
            lock(&self.shared.channel).pending.forget(number);
        }
    }
}

impl Channel {
    fn level(&self) -> Option<FormatLevel> {
        self.info.as_ref().map(|info| FormatLevel::of_nonce(info.sighting.process))
    }
}
