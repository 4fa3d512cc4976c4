//! Calls to peers: connecting on demand, deadlines that fit the link, and bounded fan-out.
//!
//! A service says how long a peer may work on a request. This module adds the time on the link:
//!
//! | connection | added to the timeout |
//! |---|---|
//! | open | 2 round trips |
//! | idle or being opened | 6 round trips |
//! | failed or silent | nothing |
//!
//! Each call of a [`fan_out`] takes its deadline when it starts, so slow peers do not use up the
//! time of others. Calls that carry objects keep the fixed deadlines on which
//! [tombstone collection](crate::domain::tombstones) relies: they use [`call`] alone.
//!
//! Nothing here sends a request twice, or counts quorums.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};

use super::View;
use crate::domain::ring::NodeIndex;
use crate::rpc::message::{Call, RequestHead};
use crate::rpc::{CallError, NotSent, Peer, local_time};
use crate::runtime::mutant;
use crate::runtime::time::{self, Instant};

/// Calls of one fan-out that run at once. A thousand members take four round trips.
const CONCURRENT_MAX: usize = 256;
/// Round trips for a call: its own, and one for jitter or a retransmission.
const CALL_TRIPS: u32 = 2;
/// Round trips for a new connection: TCP, TLS and the handshake.
const CONNECT_TRIPS: u32 = 4;
/// The round-trip time of a WAN until a ping has measured it: enough for any two continents.
const WAN_RTT: Duration = Duration::from_millis(400);
/// A longer round-trip time comes from a paused process, not from the link.
const RTT_MAX: Duration = Duration::from_secs(1);
/// The time between two looks for room in the queue to a peer.
const ROOM_PAUSE: Duration = Duration::from_millis(20);

/// Where a peer is. This matters only until its round-trip time is measured.
#[derive(Clone, Copy, Debug)]
pub(in crate::service) enum Distance {
    /// In this datacenter.
    Local,
    /// In another datacenter, or in an unknown one.
    Remote,
}

/// Runs `calls` concurrently, and yields their results as they come.
pub(in crate::service) fn fan_out<F: Future>(
    calls: Vec<F>,
) -> impl Stream<Item = F::Output> + Unpin {
    stream::iter(calls).buffer_unordered(CONCURRENT_MAX)
}

/// Runs `calls` concurrently, and returns all results in the order of the calls.
pub(in crate::service) async fn all<F: Future>(calls: Vec<F>) -> Vec<F::Output> {
    let mut numbered = Vec::with_capacity(calls.len());
    for (at, call) in calls.into_iter().enumerate() {
        numbered.push(async move { (at, call.await) });
    }
    let mut results: Vec<_> = fan_out(numbered).collect().await;
    results.sort_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Sends `request`, after connecting if `peer` is idle, and waiting for room if its queue is full.
/// All of that ends by the deadline of `head`.
pub(in crate::service) async fn call<C: Call>(
    peer: &Peer,
    head: RequestHead,
    request: &C,
) -> Result<C::Reply, CallError> {
    let began = local_time();
    loop {
        let reply = try_call(peer, head, request).await;
        let is_full = matches!(reply, Err(CallError::NotSent(NotSent::QueueFull)));
        let has_time = time::now() + ROOM_PAUSE < head.deadline;
        if !is_full || !has_time || mutant("full-queue-fails-a-scan") {
            return reply;
        }
        time::sleep(ROOM_PAUSE).await;
        // After a suspend, an object in the request may be deleted and collected.
        if local_time().may_have_slept_since(began) {
            return reply;
        }
    }
}

/// [`call`] for a request that another peer can take: it fails at once if the queue is full.
pub(in crate::service) async fn try_call<C: Call>(
    peer: &Peer,
    head: RequestHead,
    request: &C,
) -> Result<C::Reply, CallError> {
    connect(peer, head.deadline).await;
    peer.call(head, request).await
}

/// Sends `request` to another member, which may take `work` for it. Fails at once if the member is
/// down or its connection has failed.
pub(in crate::service) async fn call_member<C: Call>(
    view: &View,
    node: NodeIndex,
    request_id: u64,
    work: Duration,
    request: &C,
) -> Result<C::Reply, CallError> {
    let may_respond = |peer: &&Peer| !view.is_down(node) && (peer.is_pending() || peer.is_usable());
    let peer = view.peer(node).filter(may_respond).ok_or(NotSent::NotConnected)?;
    call(peer, RequestHead { request_id, deadline: deadline(view, [node], work) }, request).await
}

/// Connects `peer` if it is idle. Returns when the attempt has ended, or at `deadline`.
pub(in crate::service) async fn connect(peer: &Peer, deadline: Instant) {
    if !mutant("idle-peer-is-not-connected") {
        peer.wait_attempt(deadline).await;
    }
}

/// The deadline of calls to `nodes` that start now, if each may take `work`.
pub(crate) fn deadline(
    view: &View,
    nodes: impl IntoIterator<Item = NodeIndex>,
    work: Duration,
) -> Instant {
    let deadlines = nodes.into_iter().filter(|node| !view.is_down(*node)).filter_map(|node| {
        let distance = if view.is_far(node) { Distance::Remote } else { Distance::Local };
        Some(peer_deadline(view.peer(node)?, distance, work))
    });
    deadlines.max().unwrap_or_else(|| time::now() + work)
}

/// [`deadline`] for a peer that may be outside the ring.
pub(in crate::service) fn peer_deadline(
    peer: &Peer,
    distance: Distance,
    work: Duration,
) -> Instant {
    let trips = if mutant("timeouts-ignore-the-link") {
        0
    } else if peer.is_pending() {
        CONNECT_TRIPS + CALL_TRIPS
    } else if peer.is_usable() {
        CALL_TRIPS
    } else {
        0
    };
    let rtt = peer.rtt().unwrap_or(match distance {
        Distance::Local => Duration::ZERO,
        Distance::Remote => WAN_RTT,
    });
    time::now() + work + trips * rtt.min(RTT_MAX)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn fan_out_is_bounded_and_a_slow_call_holds_up_no_other() {
        let count = CONCURRENT_MAX + 10;
        let started = &Cell::new(0);
        let (mut senders, receivers): (Vec<_>, Vec<_>) =
            (0..count).map(|_| oneshot::channel()).unzip();
        let calls = receivers.into_iter().map(|reply| async move {
            started.set(started.get() + 1);
            reply.await.unwrap()
        });
        let mut results = pin!(all(calls.collect()));
        assert_eq!((results.as_mut().now_or_never(), started.get()), (None, CONCURRENT_MAX));

        let slow = senders.remove(0);
        senders.into_iter().zip(1..).for_each(|(sender, at)| sender.send(at).unwrap());
        assert_eq!((results.as_mut().now_or_never(), started.get()), (None, count));

        slow.send(0).unwrap();
        assert_eq!(results.now_or_never(), Some((0..count).collect()));
    }
}
