//! The copies of one write: for each home replica here, or for the fallback in its place.
//!
//! Each copy goes to its home replica, and if that one is away to the next fallback, which keeps it
//! as a hint:
//!
//! ```text
//! home is live      ask it; no ack within `slow_ack`: ask a fallback as well
//! home is not live  ask a fallback at once; ask the home too unless gossip says that it is down
//! home is slow      ask it; ask a fallback at once if the write needs that ack
//! its disk is stuck ask a fallback at once; ask the home only if the write still lacks acks
//! no fallback       this node keeps the hint, which is no further ack: it holds a copy already
//! ```
//!
//! A replica may move to a node that keeps a hint of the same write. That node counts once, so a
//! further fallback takes the copy as well.
//!
//! A home replica that is only slow may take the last fallback from one that is down. Once the slow
//! one has acked, its fallback is free again and stands in for the other.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::StreamExt;

use super::sending::Asked;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::quorum::Need;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{Home, NodeIndex, ReplicaId};
use crate::rpc::message::{Forwarded, KeepHint, Replicate, RequestHead};
use crate::rpc::{CallError, NotSent, Peer};
use crate::runtime::sync::lock;
use crate::runtime::{mutant, time};
use crate::service::cluster::View;
use crate::service::cluster::bulk::LARGE_BYTES;
use crate::service::cluster::calls;
use crate::service::coordinator::Coordinator;
use crate::service::repair::hints;

/// The index of a node that is in no ring.
pub(super) const NOWHERE: NodeIndex = NodeIndex(u16::MAX);

/// The outcome of one copy of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyOutcome {
    /// The home replica has it durably, at this node.
    Home(NodeIndex),
    /// A fallback has it durably, as a hint.
    Fallback(NodeIndex),
    /// The coordinator itself keeps the hint. That is no ack, since it holds the write already.
    KeptWithoutAck,
    /// No node took it in time.
    Failed,
}

impl CopyOutcome {
    /// True if it counts for a sloppy write.
    const fn is_ack(self) -> bool {
        matches!(self, Self::Home(_) | Self::Fallback(_))
    }
}

/// Sends one write to the other home replicas, and to fallbacks in place of those that are away.
pub(super) struct Copies {
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) head: RequestHead,
    pub(super) key: Key,
    pub(super) object: Arc<Object>,
    pub(super) forwarded: Option<Forwarded>,
    /// True if acks of fallbacks count.
    pub(super) sloppy: bool,
    /// The fallbacks that were asked so far.
    asked: Mutex<Vec<Standin>>,
    /// True if the write needs an ack for every home replica, and fallbacks can give one.
    needs_every_ack: AtomicBool,
    /// True once no client waits for these copies.
    is_answered: AtomicBool,
}

/// A fallback that was asked to keep a hint.
#[derive(Clone, Copy)]
struct Standin {
    node: NodeIndex,
    /// The node that the hint is for.
    owner: NodeIndex,
    /// The owner's replica, if the owner is live and so may still ack. `None` also once the
    /// fallback has failed, or stands in for a second replica.
    hedges: Option<ReplicaId>,
    /// The outcome of the owner's copy; `None`: it is under way.
    outcome: Option<CopyOutcome>,
}

impl Copies {
    /// Sends last for [`copies`](crate::service::coordinator::Timeouts::copies) at least, whatever
    /// the client's deadline.
    pub(super) fn new(
        coordinator: Arc<Coordinator>,
        head: RequestHead,
        key: Key,
        object: Arc<Object>,
        forwarded: Option<Forwarded>,
        sloppy: bool,
    ) -> Arc<Self> {
        let deadline = head.deadline.max(time::now() + coordinator.timeouts.copies);
        Arc::new(Self {
            coordinator,
            head: RequestHead { deadline, ..head },
            key,
            object,
            forwarded,
            sloppy,
            asked: Mutex::default(),
            needs_every_ack: AtomicBool::new(false),
            is_answered: AtomicBool::new(false),
        })
    }

    /// Notes the acks that the write needs.
    pub(super) fn expect_acks(&self, view: &View, needs: &[Need]) {
        let needs_every_ack = self.sloppy
            && needs.iter().any(|need| need.required == need.of.len())
            && !view.fallbacks(view.partition_of(&self.key), view.read_in()).is_empty();
        self.needs_every_ack.store(needs_every_ack, Ordering::Relaxed);
    }

    pub(super) fn note_answered(&self) {
        self.is_answered.store(true, Ordering::Relaxed);
    }

    /// True if the write would have to wait for `node`, which is known to be slow.
    pub(super) fn is_too_slow(&self, node: NodeIndex) -> bool {
        self.needs_every_ack.load(Ordering::Relaxed)
            && self.coordinator.cluster.view().acks_slowly(node)
    }

    /// True if `node` has said that its disk will not take this copy.
    fn is_unwelcome(&self, view: &View, node: NodeIndex) -> bool {
        let Some(disk) = view.peer(node).map(Peer::disk) else { return false };
        disk.is_stalled || (disk.is_low && self.object.collectable_at_ms() != Some(0))
    }

    /// Asks the node that holds `home` to store the copy. `None`: that takes more than one call.
    pub(super) fn ask(&self, home: Home) -> Option<Asked> {
        let view = self.coordinator.cluster.view();
        let peer =
            view.peer(home.node).filter(|peer| peer.is_usable() && view.is_live(home.node))?;
        if self.is_unwelcome(&view, home.node) || self.object.size_bytes() >= LARGE_BYTES {
            return None;
        }
        Some((home.node, peer.call(self.head, &self.request(home.replica))))
    }

    fn request(&self, replica: ReplicaId) -> Replicate {
        let (key, object) = (self.key.clone(), self.object.clone());
        Replicate { replica, key, object, forwarded: self.forwarded }
    }

    /// Sends the copy of the home replica `home`. `asked`: its node was asked and is slow.
    pub(super) async fn send(
        self: Arc<Self>,
        home: ReplicaId,
        asked: Option<Asked>,
    ) -> CopyOutcome {
        let view = self.coordinator.cluster.view();
        let Some(holder) = view.holder(view.partition_of(&self.key), home) else {
            return CopyOutcome::Failed;
        };
        let is_unwelcome = asked.is_none() && self.is_unwelcome(&view, holder);
        let is_slow = asked.is_some() || is_unwelcome || self.is_too_slow(holder);
        let mut at_home = pin!(async {
            if is_unwelcome {
                // Calls in vain would cost more than a node that is down does.
                time::sleep(self.coordinator.timeouts.slow_read).await;
                if self.is_answered.load(Ordering::Relaxed) {
                    return None;
                }
            }
            self.store_at(home, asked).await
        });
        let waits = mutant("slow-replica-holds-up-a-write");
        if view.is_live(holder) && !is_slow {
            tokio::select! {
                biased;
                stored = &mut at_home => {
                    return match stored {
                        Some(node) => self.stored(node).await,
                        None => self.stand_in(holder, None).await,
                    };
                }
                () = time::sleep(self.coordinator.timeouts.slow_ack), if !waits => {}
            }
        }
        if view.is_down(holder) {
            return self.stand_in(holder, None).await;
        }
        let mut hint = pin!(self.stand_in(holder, view.is_live(holder).then_some(home)));
        let outcome = tokio::select! {
            biased;
            stored = &mut at_home => match stored {
                Some(node) => self.stored(node).await,
                None => hint.await,
            },
            outcome = &mut hint => {
                // A strict write needs the ack of the home replica.
                let is_ack = outcome.is_ack() && self.sloppy;
                let at_home = if is_ack { None } else { at_home.await };
                at_home.map_or(outcome, CopyOutcome::Home)
            }
        };
        for standin in self.asked().iter_mut().filter(|standin| standin.owner == holder) {
            standin.outcome = Some(outcome);
        }
        outcome
    }

    /// Gets an ack in place of `owner`: from the next fallback, or from one that becomes free.
    async fn stand_in(&self, owner: NodeIndex, hedges: Option<ReplicaId>) -> CopyOutcome {
        let outcome = self.keep_hint(owner, hedges).await;
        if outcome.is_ack() || !self.sloppy || mutant("slow-replica-keeps-the-last-fallback") {
            return outcome;
        }
        let asked = self.asked().len();
        let mut freed =
            calls::fan_out((0..asked).map(|at| self.reuse(at, owner, hedges)).collect());
        while let Some(ack) = freed.next().await {
            if let Some(ack) = ack {
                return ack;
            }
        }
        outcome
    }

    /// Waits until the fallback `asked[at]` is free, and gives it the hint for `owner`. Then it and
    /// the slow home replica both have the write. Returns the ack that is not counted yet.
    ///
    /// If `owner` is only slow too (`next`), the fallback is free again when that one responds.
    async fn reuse(
        &self,
        at: usize,
        owner: NodeIndex,
        next: Option<ReplicaId>,
    ) -> Option<CopyOutcome> {
        let Coordinator { cluster, timeouts, .. } = &*self.coordinator;
        loop {
            let Standin { node, hedges, .. } = self.asked()[at];
            let home = self.store_at(hedges?, None).await.filter(|home| *home != node)?;
            let view = cluster.view();
            let (key, object) = (self.key.clone(), self.object.clone());
            let hint = KeepHint { owner: view.name(owner).into(), key, object };
            self.send_hint(node, &hint).await.ok()?;
            let is_open = |standin: Standin| standin.hedges.is_some() && standin.outcome.is_none();
            while is_open(self.asked()[at]) && time::now() < self.head.deadline {
                time::sleep(timeouts.retry_pause).await;
            }
            let standin = &mut self.asked()[at];
            if standin.hedges != hedges {
                event::FreedFallbackTaken { key: self.key.token(), at: node }.note();
                continue;
            }
            let ack = match standin.outcome? {
                CopyOutcome::Home(_) => CopyOutcome::Fallback(node),
                CopyOutcome::Fallback(_) => CopyOutcome::Home(home),
                CopyOutcome::KeptWithoutAck | CopyOutcome::Failed => return None,
            };
            (standin.hedges, standin.outcome) = (next, Some(CopyOutcome::Fallback(node)));
            return Some(ack);
        }
    }

    /// The outcome when the home replica at `node` has the copy.
    async fn stored(&self, node: NodeIndex) -> CopyOutcome {
        if event::ARE_READ && self.keeps_hint(node) {
            event::CopyMetHint { key: self.key.token(), at: node }.note();
        }
        if self.keeps_hint(node)
            && let further @ CopyOutcome::Fallback(_) = self.keep_hint(node, None).await
        {
            return further;
        }
        CopyOutcome::Home(node)
    }

    /// True if `node` may keep a hint of this write, so that its copy is no further one.
    pub(super) fn keeps_hint(&self, node: NodeIndex) -> bool {
        self.sloppy && self.asked().iter().any(|standin| standin.node == node)
    }

    /// Has the home replica store the copy. Returns the node that did.
    async fn store_at(&self, home: ReplicaId, asked: Option<Asked>) -> Option<NodeIndex> {
        if let Some((node, reply)) = asked
            && reply.await.is_ok()
        {
            return Some(node);
        }
        let Self { coordinator, head, key, .. } = self;
        let partition = coordinator.cluster.view().partition_of(key);
        let request = self.request(home);
        match coordinator.ask_holder(*head, partition, &request).await {
            (node, Ok(())) => node,
            (node, Err(error)) => {
                let (request_id, key) = (head.request_id, &request.key);
                tracing::debug!(request_id, %key, ?node, %error, "copy was not stored");
                None
            }
        }
    }

    /// Has the next fallback that takes it keep the copy of `holder`; without one this node does.
    async fn keep_hint(&self, holder: NodeIndex, hedges: Option<ReplicaId>) -> CopyOutcome {
        let Coordinator { cluster, replica, metrics, .. } = &*self.coordinator;
        let Self { key, object, .. } = self;
        let request_id = self.head.request_id;
        let mut view = cluster.view();
        let owner: Arc<str> = view.name(holder).into();
        let hint = KeepHint { owner: owner.clone(), key: key.clone(), object: object.clone() };
        while let Some(fallback) = self.next_fallback(&view, holder, hedges) {
            let is_resizing = view.ring().record().resize.is_some();
            if is_resizing && self.sloppy && mutant("resize-acks-unsent-hints") {
                return CopyOutcome::Fallback(fallback);
            }
            match self.send_hint(fallback, &hint).await {
                Ok(()) => return CopyOutcome::Fallback(fallback),
                Err(error) => {
                    let node = fallback.0;
                    tracing::debug!(request_id, %key, node, %error, "hint was not stored");
                }
            }
            for standin in self.asked().iter_mut().filter(|standin| standin.node == fallback) {
                standin.hedges = None;
            }
            view = cluster.view();
        }
        if !view.is_owner() {
            // Only nodes that hold data keep hints, so a home replica must, or else a node of
            // another datacenter. That is no further ack.
            let mut keepers: Vec<NodeIndex> =
                view.homes_here(key).iter().map(|home| home.node).collect();
            if !mutant("leaving-node-asks-no-other-datacenter") {
                keepers.extend(view.owners().into_iter().filter(|node| view.is_far(*node)));
            }
            let keeps = |node: &NodeIndex| {
                *node != holder
                    && view.is_live(*node)
                    && view.ring().member(*node).vnodes > 0
                    && !mutant("leaving-node-drops-hints")
            };
            if let Some(home) = keepers.into_iter().find(keeps)
                && let Err(error) = self.send_hint(home, &hint).await
            {
                tracing::debug!(request_id, %key, node = home.0, %error, "hint was not stored");
            }
            return CopyOutcome::Failed;
        }
        match hints::keep(replica, metrics, &owner, key, object.clone()) {
            Ok(ticket) => match ticket.ackable().await {
                Ok(()) => CopyOutcome::KeptWithoutAck,
                Err(_closed) => CopyOutcome::Failed,
            },
            Err(refusal) => {
                tracing::debug!(request_id, %key, %refusal, "hint was not kept here");
                CopyOutcome::Failed
            }
        }
    }

    /// Sends `hint` to `fallback`. If that one refuses an older ring, this node gets the newer one
    /// and sends the hint again.
    async fn send_hint(&self, fallback: NodeIndex, hint: &KeepHint) -> Result<(), CallError> {
        let Coordinator { cluster, timeouts, .. } = &*self.coordinator;
        let deadline = (time::now() + timeouts.unreachable).min(self.head.deadline);
        loop {
            let view = cluster.view();
            let peer = view.peer(fallback).ok_or(NotSent::NotConnected)?;
            let reply = calls::try_call(peer, RequestHead { deadline, ..self.head }, hint).await;
            let Err(CallError::Refused(Refusal::NotHolder { ring: newer })) = reply else {
                return reply;
            };
            if newer <= view.ring().number() {
                return reply;
            }
            event::HintMetNewerRing { key: self.key.token(), at: fallback }.note();
            let adopted = self.coordinator.await_ring(|ring| ring.number() >= newer);
            if time::timeout_at(deadline, adopted).await.is_err() {
                return reply;
            }
        }
    }

    /// The next live fallback, other than this node, that was not asked yet.
    fn next_fallback(
        &self,
        view: &View,
        owner: NodeIndex,
        hedges: Option<ReplicaId>,
    ) -> Option<NodeIndex> {
        let partition = view.partition_of(&self.key);
        let datacenter = view.datacenter().unwrap_or_else(|| view.read_in());
        let mut asked = self.asked();
        let mut fallbacks = view.fallbacks(partition, datacenter);
        fallbacks.sort_by_cached_key(|node| view.acks_slowly(*node));
        let fallback = fallbacks.into_iter().find(|node| {
            Some(*node) != view.me()
                && asked.iter().all(|standin| standin.node != *node)
                && view.is_live(*node)
        })?;
        if event::ARE_READ && view.ring().homes(partition).iter().any(|home| home.node == fallback)
        {
            event::NextHolderIsFallback { key: self.key.token(), at: fallback }.note();
        }
        asked.push(Standin { node: fallback, owner, hedges, outcome: None });
        Some(fallback)
    }

    fn asked(&self) -> MutexGuard<'_, Vec<Standin>> {
        lock(&self.asked)
    }
}
