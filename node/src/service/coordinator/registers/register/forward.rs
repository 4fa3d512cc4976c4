//! Sends a command to another proposer, and notices soon if that one hangs or is cut off.
//!
//! ```text
//! ping ──── silent for 0.3 s ──▶ not sent: the next proposer gets the command
//!   │ pong
//! command ─ silent for 0.3 s ──▶ the outcome is unknown
//! ```
//!
//! A command that can take effect twice must not go to a second proposer once it was sent. The ping
//! keeps it from being sent to a node that hangs already. A command that may be repeated needs
//! none, and across datacenters the round trip would cost too much.
//!
//! A node is silent if it responds to nothing, not even to pings. So one that is only busy, or
//! whose disk is slow, keeps its commands. Giving up is always safe: it reports an unknown outcome.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::round::is_majority;
use super::{Coordinator, lock};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::register::command::Outcome;
use crate::domain::ring::NodeIndex;
use crate::rpc::message::register::Propose;
use crate::rpc::message::{Ping, RequestHead};
use crate::rpc::{CallError, Peer};
use crate::runtime::{mutant, time};
use crate::service::cluster::View;
use crate::service::cluster::calls;

/// The time between two looks at a node that is waited for. It gets at most one ping in each.
const TICK: Duration = Duration::from_millis(50);
/// Round trips of a command, with a margin: it may wait for one batch, and then need both phases.
const TRIPS: u32 = 6;
/// The same if its connections have to be opened first.
const TRIPS_UNCONNECTED: u32 = 3 * TRIPS;
/// What a prompt pong may take beyond two round trips.
const PONG_MARGIN: Duration = Duration::from_millis(10);

impl Coordinator {
    /// The time after which a proposer of `key` is slow.
    pub(super) fn proposer_timeout(&self, view: &View, key: &Key) -> Duration {
        let links = |node: NodeIndex| {
            let most = 3 * calls::deadline(view, [node], Duration::ZERO).since(time::now());
            let Some(peer) = view.peer(node) else { return most };
            if !peer.is_usable() && mutant("pauses-delay-an-idle-proposer") {
                return most;
            }
            // Earlier pauses of the peer have raised the average, on which `most` rests.
            let trips = if peer.is_usable() { TRIPS } else { TRIPS_UNCONNECTED };
            peer.steady_rtt().map_or(most, |rtt| most.min(trips * rtt))
        };
        let homes = view.homes(view.partition_of(key));
        self.timeouts.slow_ack + homes.iter().map(|home| links(home.node)).max().unwrap_or_default()
    }

    /// Runs `request` at `proposer`; `None` is this node. Another may be silent for `timeout`.
    pub(super) async fn propose_at(
        self: &Arc<Self>,
        proposer: Option<NodeIndex>,
        (head, timeout): (RequestHead, Duration),
        request: &Propose,
    ) -> Outcome {
        let view = self.cluster.view();
        let Some((node, peer)) = proposer.and_then(|node| Some((node, view.peer(node)?))) else {
            return self.propose(head, request.clone()).await;
        };
        let is_ready = async {
            if !peer.is_usable() {
                let deadline = calls::deadline(&view, [node], self.timeouts.slow_ack);
                calls::connect(peer, deadline.min(head.deadline)).await;
            }
            let needs_ping = !request.command.is_repeatable() && !view.is_far(node);
            // Some ids would make the ping a request for a report.
            !needs_ping || peer.call(RequestHead { request_id: 0, ..head }, &Ping).await.is_ok()
        };
        let mut silence = std::pin::pin!(self.silence(node, peer, timeout));
        let responds = tokio::select! {
            biased;
            is_ready = is_ready => is_ready,
            () = &mut silence => false,
        };
        if !responds {
            event::ProposerPassedOver { key: request.key.token() }.note();
            return Outcome::Unavailable;
        }
        let call = peer.call(head, request);
        tokio::select! {
            biased;
            reply = call => match reply {
                Ok(outcome) => outcome,
                Err(CallError::NotSent(_)) => Outcome::Unavailable,
                Err(CallError::Refused(refusal)) if refusal.is_temporary() => Outcome::Unavailable,
                Err(_) => Outcome::Unknown,
            },
            () = silence => {
                event::ProposerGivenUp { key: request.key.token() }.note();
                Outcome::Unknown
            }
        }
    }

    /// Runs the command of another node. That one may reach a majority although this one does not,
    /// so it is not kept waiting then.
    pub(in crate::service) async fn propose_for_peer(
        self: &Arc<Self>,
        head: RequestHead,
        request: Propose,
    ) -> Outcome {
        let key = request.key.clone();
        if !self.has_live_majority(&key) {
            return Outcome::Unavailable;
        }
        let run = async {
            if !self.has_earlier_proposer(&key, head).await {
                return self.propose(head, request).await;
            }
            event::ProposerPreferred { key: key.token() }.note();
            let give_up_at = time::now() + self.timeouts.unreachable;
            Box::pin(self.route(head, &request, give_up_at)).await
        };
        tokio::select! {
            biased;
            outcome = run => outcome,
            () = self.silence_of_majority(&key) => Outcome::Unknown,
        }
    }

    /// True if a proposer that comes before this node responds at once. Then only the sender of a
    /// command misses it, and proposing here would compete with it.
    async fn has_earlier_proposer(&self, key: &Key, head: RequestHead) -> bool {
        let view = self.cluster.view();
        let homes = view.homes(view.partition_of(key));
        // A command moves only towards the first home, so it does not go in a circle. While
        // replicas move, nodes differ on that order.
        let is_later = homes.iter().skip(1).any(|home| Some(home.node) == view.me());
        let is_settled = view.ring().record().resize.is_none();
        if !is_later || !is_settled || mutant("command-is-not-passed-on") {
            return false;
        }
        let (proposers, _) = self.proposers(key);
        let Some(peer) = proposers[0].and_then(|node| view.peer(node)) else { return false };
        let Some(rtt) = peer.steady_rtt() else { return false };
        // The sender may have waited for that proposer already, so this wait is short.
        let pong = peer.call(RequestHead { request_id: 0, ..head }, &Ping);
        matches!(time::timeout_at(time::now() + 2 * rtt + PONG_MARGIN, pong).await, Ok(Ok(_)))
    }

    /// Completes when so many replicas of `key` have been silent that the others are no majority.
    async fn silence_of_majority(&self, key: &Key) {
        // Nearly all commands end before this.
        time::sleep(TICK).await;
        let view = &self.cluster.view();
        let timeout = self.proposer_timeout(view, key);
        let homes = view.homes(view.partition_of(key));
        let peers = homes.iter().filter_map(|home| Some((home.node, view.peer(home.node)?)));
        let silence = |(node, peer)| async move {
            self.silence(node, peer, timeout).await;
            node
        };
        let mut waiting: FuturesUnordered<_> = peers.map(silence).collect();
        let mut silent = Vec::new();
        while let Some(node) = waiting.next().await {
            silent.push(node);
            if !is_majority(view, key, |node| !silent.contains(&node)) {
                return;
            }
        }
        std::future::pending().await
    }

    /// Completes when `node` has responded to nothing for `limit`. This counts ticks, so a pause of
    /// this process is not taken for silence.
    async fn silence(&self, node: NodeIndex, peer: &Peer, limit: Duration) {
        let (mut replies, mut quiet) = (peer.replies(), Duration::ZERO);
        while quiet < limit || mutant("hung-proposer-is-awaited") {
            time::sleep(TICK).await;
            let before = std::mem::replace(&mut replies, peer.replies());
            quiet = if before == replies { quiet + TICK } else { Duration::ZERO };
            let now = time::now();
            let mut pinged = lock(&self.proposing.pinged);
            if before == replies && pinged.get(&node).is_none_or(|at| *at + TICK <= now) {
                pinged.insert(node, now);
                // The pong counts as a reply although nothing waits for it.
                drop(peer.call(RequestHead { request_id: 0, deadline: now + limit }, &Ping));
            }
        }
    }
}
