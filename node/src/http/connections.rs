//! The open connections: what each is doing, since when, and which are closed when there are too
//! many.
//!
//! ```text
//! idle ──first byte──> head ──last byte──> handling ──answer──> idle
//!                                          │  ▲   └─client does not read─> writing ──> idle
//!                             body is late ▼  │
//!                                          body
//! closing: the request was refused early, and the client still sends
//! ```
//!
//! When [`Limits::connections`](super::server::Limits::connections) are open, the node closes slow
//! ones to accept new ones: idle ones first, then those that kept the node waiting for longest. A
//! client is slow if the node waits for it for [`SLOW_AFTER`]. If none is slow, the node accepts up
//! to [`EXTRA_CONNECTIONS`] more. These get health, metrics and `/debug`; others are refused with
//! 503.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use crate::domain::access::token::LastAccessToken;
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};

/// Connections beyond the limit, for health checks and metrics.
pub const EXTRA_CONNECTIONS: usize = 32;

/// Time that the node waits for a client before it may close the connection to accept another.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// What a connection is doing now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Waiting for a request.
    Idle = 0,
    /// A part of a request's headers has arrived.
    Head = 1,
    /// The headers have arrived, the body has not.
    Body = 2,
    /// The node is working on the answer.
    Handling = 3,
    /// The client does not read the answer.
    Writing = 4,
    /// The request was refused before all of it arrived, and the client still sends.
    Closing = 5,
}

/// Tells a connection to close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// Stay open.
    None = 0,
    /// Close after the request that is under way.
    Drain = 1,
    /// Close at once.
    Abort = 2,
}

/// State of one connection, shared by its task and [`Connections`].
#[derive(Debug)]
pub(super) struct Connection {
    /// When the phase began, in microseconds of the monotonic clock, shifted left by three. The
    /// lowest three bits hold the phase.
    phase: AtomicU64,
    order: AtomicU8,
    /// Wakes the connection's task after each new order.
    pub(super) ordered: Notify,
    /// The client may still send a body that the node does not read.
    unread: AtomicBool,
    /// Address of the client.
    pub(super) client: IpAddr,
    /// True once the client encrypts.
    is_encrypted: AtomicBool,
    /// What the client showed with its last request.
    pub(super) access_token: Mutex<LastAccessToken>,
    /// True if it was accepted beyond the limit.
    is_extra: bool,
}

impl Connection {
    fn new(client: IpAddr, is_extra: bool) -> Self {
        let this = Self {
            phase: AtomicU64::new(0),
            order: AtomicU8::new(0),
            ordered: Notify::new(),
            unread: AtomicBool::new(false),
            client: client.to_canonical(),
            is_encrypted: AtomicBool::new(false),
            access_token: Mutex::default(),
            is_extra,
        };
        this.enter(Phase::Idle);
        this
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.enter_at(phase, time::now());
    }

    fn enter_at(&self, phase: Phase, now: Instant) {
        let us = now.as_nanos() / 1000;
        self.phase.store(us << 3 | phase as u64, Ordering::Relaxed);
    }

    /// Returns what it is doing, and since when.
    pub(super) fn phase(&self) -> (Phase, Instant) {
        let bits = self.phase.load(Ordering::Relaxed);
        let phase = match bits & 7 {
            0 => Phase::Idle,
            1 => Phase::Head,
            2 => Phase::Body,
            3 => Phase::Handling,
            4 => Phase::Writing,
            _ => Phase::Closing,
        };
        (phase, Instant::from_nanos((bits >> 3) * 1000))
    }

    pub(super) fn order(&self) -> Order {
        match self.order.load(Ordering::Relaxed) {
            0 => Order::None,
            1 => Order::Drain,
            _ => Order::Abort,
        }
    }

    fn give(&self, order: Order) {
        self.order.fetch_max(order as u8, Ordering::Relaxed);
        self.ordered.notify_one();
    }

    /// Returns true if the client is on this machine.
    pub(super) fn is_local(&self) -> bool {
        self.client.is_loopback()
    }

    /// Returns true if the client encrypts.
    pub(super) fn is_encrypted(&self) -> bool {
        self.is_encrypted.load(Ordering::Relaxed)
    }

    /// Notes that the client encrypts.
    pub(super) fn set_encrypted(&self) {
        self.is_encrypted.store(true, Ordering::Relaxed);
    }

    /// Notes that the request's body, or a part of it, will not be read.
    pub(super) fn leave_unread(&self) {
        self.unread.store(true, Ordering::Relaxed);
    }

    /// Returns true if the client may still send something that the node does not read.
    pub(super) fn is_unread(&self) -> bool {
        self.unread.load(Ordering::Relaxed) || self.phase().0 == Phase::Head
    }
}

/// The connections that are open.
#[derive(Debug)]
pub(super) struct Connections {
    /// Connections beyond this number are extra ones, or replace slow ones.
    max: usize,
    open: Mutex<Open>,
    closed: Notify,
    /// False once each response is the last one of its connection.
    keeps_alive: AtomicBool,
}

#[derive(Debug, Default)]
struct Open {
    next: u64,
    stopping: bool,
    open: BTreeMap<u64, Arc<Connection>>,
    /// Number of them that have an order to close.
    leaving: usize,
}

impl Open {
    fn staying(&self) -> usize {
        self.open.len() - self.leaving
    }

    fn order(&mut self, id: u64, order: Order) {
        let Some(connection) = self.open.get(&id) else { return };
        self.leaving += usize::from(connection.order() == Order::None);
        connection.give(order);
    }
}

impl Connections {
    /// Creates an empty set with room for `max` connections.
    pub(super) fn new(max: usize) -> Self {
        Self {
            max,
            open: Mutex::default(),
            closed: Notify::new(),
            keeps_alive: AtomicBool::new(true),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        lock(&self.open)
    }

    /// Number of open connections.
    pub(super) fn count(&self) -> usize {
        self.lock().open.len()
    }

    /// Waits until one more may be accepted. Returns how many slow ones were told to close for it.
    pub(super) async fn room(&self) -> usize {
        let mut closing = 0;
        loop {
            let closed = self.closed.notified();
            closing += self.make_room(time::now(), self.max);
            if self.count() < self.max + EXTRA_CONNECTIONS {
                return closing;
            }
            // Look again soon: clients may have become slow.
            let _late = time::timeout(SLOW_AFTER / 10, closed).await;
        }
    }

    /// If `max` are open, tells the slowest to close: idle ones first, then those that kept the
    /// node waiting for longest. Returns how many.
    ///
    /// It closes several at a time. Otherwise a flood of new connections would make the node search
    /// all open ones for each.
    pub(super) fn make_room(&self, now: Instant, max: usize) -> usize {
        let mut open = self.lock();
        if open.staying() < max {
            return 0;
        }
        let waited_for = |(id, connection): (&u64, &Arc<Connection>)| {
            let (phase, since) = connection.phase();
            let is_slow = phase != Phase::Handling && now.since(since) >= SLOW_AFTER;
            let is_staying = connection.order() == Order::None;
            (is_slow && is_staying).then_some((phase != Phase::Idle, since, *id))
        };
        let mut slow: Vec<_> = open.open.iter().filter_map(waited_for).collect();
        slow.sort_unstable();
        slow.truncate(max / 64 + 1);
        for (is_busy, _, id) in &slow {
            open.order(*id, if *is_busy { Order::Abort } else { Order::Drain });
        }
        slow.len()
    }

    /// Adds a connection of the client at this address.
    pub(super) fn enter(self: &Arc<Self>, client: IpAddr) -> Entry {
        let mut open = self.lock();
        let connection = Arc::new(Connection::new(client, open.staying() >= self.max));
        let id = open.next;
        open.next += 1;
        open.open.insert(id, connection.clone());
        if open.stopping {
            // Accepted while the node stops: the order to close came before it.
            open.order(id, Order::Drain);
        }
        Entry { id, connection, all: self.clone() }
    }

    /// Gives each connection the order that `judge` returns for it. Returns how many have to close.
    pub(super) fn sweep(&self, judge: impl Fn(Phase, Instant) -> Order) -> usize {
        let mut open = self.lock();
        let slow = open.open.iter().filter_map(|(id, connection)| {
            let (phase, since) = connection.phase();
            let order = judge(phase, since);
            (order != Order::None).then_some((*id, order))
        });
        let slow: Vec<(u64, Order)> = slow.collect();
        slow.iter().for_each(|(id, order)| open.order(*id, *order));
        slow.len()
    }

    /// Makes the next response of each connection its last one.
    pub(super) fn end_keep_alive(&self) {
        self.keeps_alive.store(false, Ordering::Relaxed);
    }

    /// True if a request may be on its way on some connection.
    pub(super) fn await_requests(&self) -> bool {
        self.lock().open.values().any(|one| matches!(one.phase().0, Phase::Idle | Phase::Head))
    }

    /// Gives an order to close to all connections, and to those that are still accepted.
    pub(super) fn stop(&self, order: Order) {
        self.lock().stopping = true;
        self.sweep(|_, _| order);
    }

    /// Waits until none is open.
    pub(super) async fn all_closed(&self) {
        loop {
            let closed = self.closed.notified();
            if self.lock().open.is_empty() {
                return;
            }
            closed.await;
        }
    }
}

/// An open connection in [`Connections`]. Dropping it removes the connection.
pub(super) struct Entry {
    id: u64,
    pub(super) connection: Arc<Connection>,
    all: Arc<Connections>,
}

impl Entry {
    /// False if the connection is to close after its next response.
    pub(super) fn is_kept_alive(&self) -> bool {
        self.all.keeps_alive.load(Ordering::Relaxed)
    }

    /// Returns true while the connection is beyond the limit: it gets health, metrics and `/debug`.
    pub(super) fn is_extra(&self) -> bool {
        self.connection.is_extra && self.all.lock().staying() > self.all.max
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut open = self.all.lock();
        if open.open.remove(&self.id).is_some_and(|gone| gone.order() != Order::None) {
            open.leaving -= 1;
        }
        drop(open);
        self.all.closed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    fn open(all: &Arc<Connections>, phase: Phase, since_ms: u64) -> Entry {
        let entry = all.enter(CLIENT);
        entry.connection.enter_at(phase, at(since_ms));
        entry
    }

    #[test]
    fn longest_idle_connection_closes_first() {
        let all = Arc::new(Connections::new(4));
        let upload = open(&all, Phase::Body, 1_000);
        let idle = open(&all, Phase::Idle, 3_000);
        let longest_idle = open(&all, Phase::Idle, 2_000);
        assert_eq!(all.make_room(at(9_000), 4), 0, "there is room");
        let handled = open(&all, Phase::Handling, 0);
        let next = [&longest_idle, &idle, &upload];
        for (count, next) in next.into_iter().enumerate() {
            assert_eq!(next.connection.order(), Order::None);
            assert_eq!(all.make_room(at(9_000), 4 - count), 1);
            assert_ne!(next.connection.order(), Order::None, "{count}");
        }
        assert_eq!(all.make_room(at(9_000), 1), 0);
        assert_eq!(handled.connection.order(), Order::None);
    }

    #[test]
    fn connection_beyond_the_limit_is_extra_until_another_closes() {
        let all = Arc::new(Connections::new(2));
        let first = open(&all, Phase::Idle, 5_000);
        let _second = open(&all, Phase::Idle, 5_000);
        assert_eq!(all.make_room(at(5_500), 2), 0, "none is slow");
        let third = all.enter(CLIENT);
        assert!(!first.is_extra());
        assert!(third.is_extra());
        assert_eq!(all.make_room(at(6_000), 2), 1);
        assert!(!third.is_extra(), "another one was told to close");
        drop(first);
        assert_eq!((all.count(), third.is_extra()), (2, false));
    }
}
