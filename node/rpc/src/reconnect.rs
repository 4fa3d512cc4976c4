//! The task that keeps one peer connected: it connects, shakes hands, runs the connection to its
//! end and starts again after a pause.
//!
//! The pause doubles with each failure. It ends early when the peer connects to this node, since
//! the peer is then up. So after a restart both directions are up as soon as one is.
//!
//! One task [runs a connection](super::peer::run_connection). It reads replies, writes queued
//! requests and keeps time. The first of the three that fails ends the connection, and every call
//! on it.
//!
//! Signs of life: the peer gets a ping every second, so a live peer is heard every second. A peer
//! that is not heard becomes *silent* (not usable), and later its connection is closed. Both limits
//! count from the last byte that came, and no ping is judged before its own time is over. If this
//! process itself was paused, the ping starts anew: silence from the pause says nothing about the
//! peer.
//!
//! A late reply shows nothing about the way to the peer. So bytes that overtake a ping put off
//! silence only while they keep coming, and only the pong ends it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use rand::RngExt as _;

use super::addresses::{Addresses, told};
use super::clock::local_time;
use super::frame::{FrameError, FrameReader, Kind};
use super::identity::PeerInfo;
use super::introduction::{self, HANDSHAKE_BYTES_MAX, HandshakeError, HandshakeRefusal};
use super::lock;
use super::message::{self, NodeStatus, Ping};
use super::notice::Notifier;
use super::options::Options;
use super::peer::{Channel, Shared, run_connection};
use super::status::PeerState;
use crate::tls::{Stream, Tls};
use starling_domain::clocks::LocalTime;
use starling_domain::codec::DecodeError;
use starling_domain::event;
use starling_runtime::net::TcpStream;
use starling_runtime::time::{self, Instant};
use starling_runtime::{mutant, rng};

/// The number of the connection's own ping. Calls have higher numbers.
pub(super) const PING: u64 = 0;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("cannot resolve the address: {0}")]
    Resolve(io::Error),
    #[error("the address resolves to nothing")]
    NoAddress,
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("cannot connect within {} ms", .0.as_millis())]
    ConnectTimeout(Duration),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error("no end of the handshake within {} ms", .0.as_millis())]
    HandshakeTimeout(Duration),
    #[error("connection failed: {0}")]
    Io(io::Error),
    #[error("connection was closed by the peer")]
    Closed,
    #[error("connection was closed: {0}")]
    Frame(#[from] FrameError),
    #[error("connection was closed over a malformed reply: {0}")]
    Decode(#[from] DecodeError),
    #[error("connection was closed over an unexpected {0:?} frame")]
    Unexpected(Kind),
    #[error("nothing was heard for {} ms", .0.as_millis())]
    Silent(Duration),
    #[error("there were no calls for {} ms", .0.as_millis())]
    Idle(Duration),
    #[error("the peer is stopping")]
    Leaving,
    #[error("this node is stopping")]
    Stopped,
}

/// When a connected peer was last heard, and when it is asked again.
pub(super) struct SignsOfLife {
    last_heard: Instant,
    /// The same when the last ping was sent.
    heard_before_ping: Instant,
    next_ping: Instant,
    /// When the last ping was sent; `None`: it is answered.
    ping_sent: Option<Instant>,
    /// The same, but a pause of this process does not move it.
    clock_asked: LocalTime,
    /// True if such a pause came since that ping.
    was_paused: bool,
}

/// Keeps the peer connected until it is stopped.
pub(super) async fn run(shared: Arc<Shared>) {
    tokio::select! {
        biased;
        () = shared.stop.notified() => {}
        () = keep_connected(&shared) => {}
    }
    shared.disconnected(&LinkError::Stopped, PeerState::Stopped, time::now());
}

async fn keep_connected(shared: &Shared) {
    let Options { backoff_min, backoff_max, .. } = *shared.options;
    let mut dice = rng::fork(&format!("rpc backoff of {}", shared.name));
    let (mut backoff, mut slowed) = (backoff_min, Duration::ZERO);
    let tls = shared.local.tls();
    let is_transition = tls.is_some_and(Tls::is_transition);
    let mut addresses = Addresses::default();
    let mut encrypts = tls.is_some();
    loop {
        if shared.options.idle_after.is_some() {
            shared.enter(&mut lock(&shared.channel), PeerState::Idle, time::now());
            shared.wanted.notified().await;
        }
        let arrivals = shared.local.arrivals(&shared.name);
        shared.enter(&mut lock(&shared.channel), PeerState::Connecting, time::now());
        let error = match connect(shared, &mut addresses, tls.filter(|_| encrypts)).await {
            Err(error) => {
                // The peer may not encrypt yet, or no longer take plain connections.
                encrypts ^= is_transition;
                error
            }
            Ok((stream, frames, info)) => {
                let since = time::now();
                shared.connected(info, since);
                let error = run_connection(shared, stream, frames).await;
                if time::now().since(since) >= backoff_max {
                    backoff = backoff_min;
                }
                error
            }
        };
        // Callers that wanted this connection have had it, or its error.
        let _served = shared.wanted.notified().now_or_never();
        if let LinkError::Idle(_) = error {
            shared.disconnected(&error, PeerState::Idle, time::now());
            continue;
        }
        shared.disconnected(&error, PeerState::Down, time::now());
        if needs_configuration(&error) {
            backoff = backoff_max;
        }
        if backoff == backoff_max && mutant("backoff-outlasts-the-outage") {
            slowed += backoff_max / 2;
        }
        if !slowed.is_zero() {
            time::sleep(slowed).await;
        }
        let whole = u64::try_from(backoff.as_nanos()).unwrap_or(u64::MAX);
        let pause = Duration::from_nanos(dice.random_range(whole / 2..=whole));
        if mutant("reconnects-after-a-minute") {
            time::sleep(Duration::from_secs(60)).await;
        }
        let arrival = shared.local.arrival(&shared.name, arrivals);
        let news = async {
            tokio::select! {
                biased;
                () = arrival => {}
                () = shared.connect_now.notified() => {}
            }
        };
        backoff = match time::timeout(pause, news).await {
            // The peer has connected to this node, or other members have heard of it.
            Ok(()) => backoff_min,
            Err(_) => (backoff * 2).min(backoff_max),
        };
    }
}

/// True if the error lasts until an operator changes a configuration.
fn needs_configuration(error: &LinkError) -> bool {
    if let LinkError::Handshake(HandshakeError::OldRelease { .. }) = error {
        return true;
    }
    let LinkError::Handshake(HandshakeError::Refused(refusal)) = error else { return false };
    if matches!(refusal, HandshakeRefusal::UnknownMember) {
        // Gossip is about to tell the peer of a new node.
        return mutant("new-node-backs-off-at-once");
    }
    !matches!(refusal, HandshakeRefusal::Stopping | HandshakeRefusal::TooManyConnections)
}

/// Tries each address until a handshake succeeds: another node may have one of them by now. Returns
/// the error of the likeliest. `tls` encrypts the connection; `None`: it is plain.
async fn connect(
    shared: &Shared,
    addresses: &mut Addresses,
    tls: Option<&Tls>,
) -> Result<(Stream, FrameReader, PeerInfo), LinkError> {
    'anew: loop {
        let all = addresses.next(shared).await?;
        let (known, mut first) = (told(shared), None);
        for addr in all {
            match unless_moved(shared, [known, Some(addr)], connect_to(shared, addr, tls)).await {
                Some(Ok(connected)) => return Ok(connected),
                Some(Err(error)) => first = first.or(Some(error)),
                None => continue 'anew,
            }
        }
        return Err(first.unwrap_or(LinkError::NoAddress));
    }
}

/// Runs `attempt`, unless the peer turns up at another address than the `known` ones. An address
/// that drops packets would hold the right one up until the timeout.
async fn unless_moved<T>(
    shared: &Shared,
    known: [Option<SocketAddr>; 2],
    attempt: impl Future<Output = T>,
) -> Option<T> {
    let mut attempt = std::pin::pin!(attempt);
    let mut was_woken = false;
    let result = loop {
        tokio::select! {
            biased;
            result = &mut attempt => break Some(result),
            () = shared.connect_now.notified() => was_woken = true,
        }
        if !known.contains(&told(shared)) && !mutant("new-address-waits-for-the-old-one") {
            break None;
        }
    };
    if was_woken {
        // It also ends the pause after a failure.
        shared.connect_now.notify_one();
    }
    result
}

/// Connects and shakes hands.
async fn connect_to(
    shared: &Shared,
    addr: SocketAddr,
    tls: Option<&Tls>,
) -> Result<(Stream, FrameReader, PeerInfo), LinkError> {
    let Options { connect_timeout, handshake_timeout, payload_bytes_max, .. } = *shared.options;
    let connected = time::timeout(connect_timeout, TcpStream::connect(addr)).await;
    let connected = connected.map_err(|_| LinkError::ConnectTimeout(connect_timeout))?;
    let stream = connected.map_err(LinkError::Connect)?;
    stream.set_nodelay(true).map_err(LinkError::Io)?;
    let mut frames = FrameReader::new(HANDSHAKE_BYTES_MAX);
    let called = async {
        let mut stream = match tls {
            Some(tls) => tls.connect(stream, Some(&shared.name)).await?,
            None => Stream::plain(stream),
        };
        let called =
            introduction::call(&mut stream, &mut frames, &shared.local, &shared.name, addr);
        Ok::<_, HandshakeError>((called.await?, stream))
    };
    let called = time::timeout(handshake_timeout, called).await;
    let (info, stream) = called.map_err(|_| LinkError::HandshakeTimeout(handshake_timeout))??;
    frames.set_payload_bytes_max(payload_bytes_max);
    Ok((stream, frames, info))
}

/// Ends calls at their deadlines, sends pings, and ends the connection of a silent peer.
pub(super) async fn keep_time(shared: &Shared) -> LinkError {
    loop {
        let next = match shared.tick(time::now()) {
            Ok(next) => next,
            Err(error) => return error,
        };
        tokio::select! {
            biased;
            () = shared.earlier_deadline.notified() => {}
            () = time::sleep_until(next) => {}
        }
    }
}

impl Shared {
    /// Begins with a connection whose handshake has succeeded.
    fn connected(&self, info: PeerInfo, now: Instant) {
        tracing::info!(peer = %self.name, node = %info.sighting.node,
            generation = info.sighting.generation, addr = %info.addr, "connected to peer");
        event::RpcConnected { peer: self.member(), generation: info.sighting.generation }.note();
        let mut channel = lock(&self.channel);
        let signs_of_life = SignsOfLife {
            last_heard: now,
            heard_before_ping: now,
            next_ping: now,
            ping_sent: None,
            clock_asked: local_time(),
            was_paused: false,
        };
        channel.signs_of_life = Some(signs_of_life);
        channel.notifier = Notifier::new(&info);
        channel.info = Some(info);
        self.disk.store(0, Ordering::Relaxed);
        self.onward_lag_us.store(0, Ordering::Relaxed);
        channel.last_used = now;
        channel.counters.connects += 1;
        self.enter(&mut channel, PeerState::Usable, now);
    }

    /// Notes that bytes came from the peer.
    pub(super) fn heard(&self, now: Instant) {
        let mut channel = lock(&self.channel);
        if let Some(signs) = &mut channel.signs_of_life {
            signs.last_heard = now;
        }
        if channel.state == PeerState::Silent && mutant("late-reply-ends-silence") {
            self.enter(&mut channel, PeerState::Usable, now);
        }
    }

    /// Notes what has come with a pong.
    pub(super) fn on_status(&self, status: NodeStatus) {
        let channel = &mut *lock(&self.channel);
        let Some(signs) = &channel.signs_of_life else { return };
        channel.clock.note(&self.name, status.wall_ms, signs.clock_asked);
        self.disk.store(status.disk, Ordering::Relaxed);
        self.onward_lag_us.store(status.onward_lag_us, Ordering::Relaxed);
        channel.clock.highest_stamp_ms = status.highest_stamp_ms;
        channel.clock.floor = Some((status.floor, signs.clock_asked));
    }

    /// Sends the next ping at once, unless one is under way.
    pub(super) fn ping_now(&self) {
        let mut channel = lock(&self.channel);
        if let Some(signs) = channel.signs_of_life.as_mut().filter(|s| s.ping_sent.is_none()) {
            signs.next_ping = time::now();
            self.earlier_deadline.notify_one();
        }
    }

    pub(super) fn on_pong(&self, now: Instant) {
        let mut guard = lock(&self.channel);
        let channel = &mut *guard;
        let Some(signs) = &mut channel.signs_of_life else { return };
        let Some(sent) = signs.ping_sent.take() else { return };
        signs.next_ping = (sent + self.options.ping_interval).max(now);
        // Across a pause or a suspend, a ping seems quicker than its link can be. All later ones
        // would lag behind that.
        let is_timed = !signs.was_paused && !local_time().has_parted_since(signs.clock_asked);
        if is_timed || mutant("ping-is-timed-across-a-pause") {
            let sample = now.since(sent);
            channel.rtt = Some(channel.rtt.map_or(sample, |rtt| (rtt * 7 + sample) / 8));
            channel.round_trips.record(sample);
            self.lag_us.store(channel.round_trips.lag().as_micros() as u64, Ordering::Relaxed);
            let most = channel.steady_rtt.map_or(sample, |rtt| 2 * rtt + Duration::from_millis(1));
            channel.steady_rtt = Some(sample.min(most));
        }
        if channel.state == PeerState::Silent {
            self.enter(channel, PeerState::Usable, now);
        }
    }

    pub(super) fn on_goodbye(&self) {
        tracing::info!(peer = %self.name, "peer is stopping");
        self.enter(&mut lock(&self.channel), PeerState::Leaving, time::now());
    }

    /// True if the peer is about to stop and has answered every call.
    pub(super) fn has_left(&self) -> bool {
        let channel = lock(&self.channel);
        channel.state == PeerState::Leaving && channel.pending.waiting() == 0
    }

    /// Does what is due at `now`. Returns when the next tick is due, or why the connection has
    /// ended.
    fn tick(&self, now: Instant) -> Result<Instant, LinkError> {
        let mut wakers = Vec::new();
        let mut guard = lock(&self.channel);
        let channel = &mut *guard;
        let waiting = channel.pending.waiting();
        let deadline = channel.pending.expire(now, &mut wakers);
        let expired = waiting - channel.pending.waiting();
        channel.counters.deadlines += expired as u64;
        let next = self.check_signs_of_life(channel, now);
        if let Ok(next) = &next {
            channel.next_tick = deadline.map_or(*next, |deadline| deadline.min(*next));
        }
        let next_tick = channel.next_tick;
        let has_left = channel.state == PeerState::Leaving && channel.pending.waiting() == 0;
        drop(guard);
        if expired > 0 {
            event::RpcDeadline { peer: self.member(), calls: expired }.note();
        }
        wakers.into_iter().for_each(std::task::Waker::wake);
        if has_left { Err(LinkError::Leaving) } else { next.map(|_| next_tick) }
    }

    /// Sends a ping when one is due, and judges how long the peer has been silent. Returns when to
    /// check again, or why the connection has ended.
    fn check_signs_of_life(
        &self,
        channel: &mut Channel,
        now: Instant,
    ) -> Result<Instant, LinkError> {
        let Options { ping_interval, silent_after, dead_after, idle_after, .. } = *self.options;
        if let Some(limit) = idle_after
            && channel.pending.waiting() == 0
            && now.since(channel.last_used) >= limit
        {
            return Err(LinkError::Idle(limit));
        }
        let Some(signs) = &mut channel.signs_of_life else { return Err(LinkError::Closed) };
        if now.since(channel.next_tick) > ping_interval / 2 {
            // This process was paused, so the ping gets its whole time again.
            signs.ping_sent = signs.ping_sent.map(|_| now);
            signs.was_paused = true;
        }
        let Some(sent) = signs.ping_sent else {
            if now < signs.next_ping {
                return Ok(signs.next_ping);
            }
            (signs.ping_sent, signs.heard_before_ping) = (Some(now), signs.last_heard);
            let frames = &mut channel.outbox.frames;
            channel.notifier.append_news(&self.local, frames);
            let max = self.options.payload_bytes_max;
            signs.clock_asked = local_time();
            signs.was_paused = false;
            message::encode_request(PING, (0, 0), dead_after, &Ping, max, frames)?;
            self.has_frames.notify_one();
            return Ok(now + (silent_after - ping_interval));
        };
        let due = |after: Duration| (signs.last_heard + after).max(sent + (after - ping_interval));
        let dead_after = dead_after * if mutant("silent-connection-is-kept") { 20 } else { 1 };
        if now >= due(dead_after) {
            return Err(LinkError::Silent(now.since(signs.last_heard)));
        }
        let gap_ends = signs.last_heard.max(sent) + (silent_after - ping_interval);
        let silent_at = gap_ends.max(signs.heard_before_ping + silent_after);
        let silent_at =
            if mutant("late-reply-ends-silence") { due(silent_after) } else { silent_at };
        if now < silent_at {
            return Ok(silent_at);
        }
        let next = due(dead_after);
        if channel.state == PeerState::Usable {
            tracing::warn!(peer = %self.name, "peer is silent");
            event::RpcSilent { peer: self.member() }.note();
            self.enter(channel, PeerState::Silent, now);
        }
        Ok(next)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::changes::Changes;
    use crate::identity::{LocalInfo, Sighting};
    use starling_domain::causality::NodeId;
    use starling_runtime::task;

    fn second(s: f64) -> Instant {
        Instant::from_nanos((s * 1e9) as u64)
    }

    /// A peer that connected at 10 s.
    fn connected() -> Shared {
        let local = LocalInfo::new("c", "n1", NodeId(1), 1);
        let options = Arc::new(Options::default());
        let changes = Arc::new(Changes::default());
        let shared = Shared::new("n2", "127.0.0.1:1", local, options, changes);
        let sighting = Sighting { node: NodeId(2), generation: 1, process: 1 };
        let addr = "127.0.0.1:1".parse().unwrap();
        let info = PeerInfo { name: "n2".into(), sighting, addr, saw_us: None };
        shared.connected(info, second(10.0));
        shared
    }

    #[test]
    fn a_late_reply_neither_delays_nor_ends_silence_as_a_pong_does() {
        task::block_on(1, async {
            let shared = connected();
            let state = || lock(&shared.channel).state;
            for now in [10.0, 10.5, 11.5, 11.9] {
                shared.heard(second(now - 0.1).max(second(10.0)));
                shared.tick(second(now)).unwrap();
                assert_eq!(state(), PeerState::Usable, "bytes keep coming at {now} s");
            }
            shared.tick(second(12.4)).unwrap();
            shared.heard(second(12.5));
            assert_eq!(state(), PeerState::Silent);
            shared.on_pong(second(12.6));
            assert_eq!(state(), PeerState::Usable);
        })
        .unwrap();
    }

    #[test]
    fn a_ping_across_a_pause_is_not_timed() {
        task::block_on(1, async {
            let shared = connected();
            shared.tick(second(10.0)).unwrap();
            shared.on_pong(second(10.25));
            for now in [11.0, 14.0] {
                shared.tick(second(now)).unwrap();
            }
            shared.on_pong(second(14.001));
            assert_eq!(lock(&shared.channel).round_trips.least(), Duration::from_millis(250));
        })
        .unwrap();
    }

    #[test]
    fn a_pause_of_this_process_makes_no_peer_silent() {
        // No time passes here, but waking a task needs a runtime.
        let judged = task::block_on(1, async {
            let shared = connected();
            let mut lines = Vec::new();
            // The process is paused from 10 s to 14 s, with a ping under way.
            for now in [10.0, 14.0, 14.5, 16.0] {
                let next = shared.tick(second(now));
                let state = lock(&shared.channel).state;
                let next = next.map(|next| next.as_nanos() as f64 / 1e9);
                lines.push(format!("{now} s: {state:?}, {next:?}"));
            }
            lines.join("\n")
        });
        insta::assert_snapshot!(judged.unwrap(), @r#"
        10 s: Usable, Ok(10.5)
        14 s: Usable, Ok(14.5)
        14.5 s: Silent, Ok(16.0)
        16 s: Silent, Err(Silent(6s))
        "#);
    }
}
