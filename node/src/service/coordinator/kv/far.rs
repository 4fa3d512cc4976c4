//! Copies for other datacenters: each write crosses a wide link once.
//!
//! ```text
//! coordinator ── object ──▶ one node of west ──▶ all home replicas there, or fallbacks for them
//!      │                          └──────────── who has it ────────▶ coordinator
//!      └─ no node of west takes it: keep one hint for all of west
//! ```
//!
//! The node over there sends the copies as a coordinator does, and keeps hints for replicas that
//! are away. So what it has answered for needs no more care here.
//!
//! A request says how many acks to wait for, but not whose. That is ambiguous at level `global`,
//! and while N changes there. So the first request waits for a number that is enough whichever
//! replicas ack. If it is slow, hedged requests wait for each smaller number that may be enough.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use super::copies::{Copies, CopyOutcome, NOWHERE};
use super::sending::Rare;
use crate::config::REPLICAS_MAX;
use crate::domain::event;
use crate::domain::quorum::{Need, Slots};
use crate::domain::refusal::Refusal;
use crate::domain::ring::{DatacenterId, Ring};
use crate::rpc::CallError;
use crate::rpc::message::{KeepHint, RequestHead, StoreFar, Stored};
use crate::runtime::{mutant, time};
use crate::service::cluster::View;
use crate::service::cluster::calls;
use crate::service::coordinator::Coordinator;
use crate::service::coordinator::few::Few;
use crate::service::repair::hints;

/// The copies of one write that are on their way to other datacenters.
#[derive(Default)]
pub(super) struct FarSending {
    requests: Few<Rare<FarReply>>,
    hedges: Few<Rare<FarReply>>,
    /// The datacenters of `requests`.
    pending: Vec<DatacenterId>,
}

/// The replicas of one datacenter that have a write.
pub(super) struct FarReply {
    pub(super) datacenter: DatacenterId,
    pub(super) stored: Vec<Stored>,
    /// False for a hedged request: the other replicas may still ack.
    pub(super) is_final: bool,
}

impl FarSending {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// The datacenters whose copies have not ended.
    pub(super) fn pending(&self) -> impl Iterator<Item = DatacenterId> {
        self.pending.iter().copied()
    }

    /// Cancels the hedged requests, which only serve the response to the client.
    pub(super) fn drop_hedges(&mut self) {
        self.hedges = Few::default();
    }

    /// Waits for the next reply. `None`: all copies have ended.
    pub(super) async fn next(&mut self) -> Option<FarReply> {
        let reply = tokio::select! {
            biased;
            reply = self.requests.next() => reply?,
            Some(reply) = self.hedges.next() => return Some(reply),
        };
        self.pending.retain(|at| *at != reply.datacenter);
        Some(reply)
    }
}

/// Number of acks for which a write waits in another datacenter. One at least: then the write is
/// safe there, and needs no hint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FarAcks {
    /// Fewer are never enough.
    least: u8,
    /// More never help, whichever replicas these are.
    most: u8,
}

impl FarAcks {
    /// What `needs` ask of the datacenter whose replicas are `inside`.
    fn of(inside: Slots, needs: &[Need]) -> Self {
        let mut acks = Self { least: 1, most: 1 };
        for need in needs.iter().filter(|need| !need.of.and(inside).is_empty()) {
            let counted = need.of.and(inside).len();
            let elsewhere = need.of.len() - counted;
            // Replicas that do not count for this need may be the first to ack.
            let uncounted =
                if mutant("remote-acks-ignore-the-resize") { 0 } else { inside.len() - counted };
            acks.least = acks.least.max(need.required.saturating_sub(elsewhere));
            acks.most = acks.most.max(need.required.min(counted) + uncounted);
        }
        acks
    }

    /// True if `stored` is short of acks because it counts replicas that `ring` has dropped. The
    /// remote node has not heard yet that a change of N has ended.
    fn are_displaced(self, ring: &Ring, stored: &[Stored]) -> bool {
        let known = stored.iter().filter(|stored| ring.slot(stored.replica).is_some()).count();
        known < stored.len().min(usize::from(self.most))
            && !mutant("dropped-replicas-displace-acks")
    }
}

impl Coordinator {
    /// Stores an object of another datacenter in all replicas here. Answers when enough have it, or
    /// when no more can.
    ///
    /// # Errors
    /// [`Refusal::NotHolder`]: there is no replica here.
    pub(crate) async fn store_from_far(
        self: &Arc<Self>,
        head: RequestHead,
        request: StoreFar,
    ) -> Result<Vec<Stored>, Refusal> {
        let StoreFar { key, object, forwarded, sloppy, acks } = request;
        let view = self.cluster.view();
        let inside = view.datacenter().map_or(Slots::default(), |at| view.ring().slots_in(at));
        if inside.is_empty() {
            return Err(self.replica.partitions().not_holder());
        }
        let token = key.token();
        let sender = Copies::new(self.clone(), head, key, object, forwarded, sloppy);
        let replicas = &view.ring().record().replicas;
        let homes = view.homes(view.partition_of(&sender.key));
        let home = |slot: usize| homes.iter().find(|home| home.replica == replicas[slot].id);
        let mut copies =
            sender.begin(inside.iter().filter_map(|slot| Some((Some(slot), *home(slot)?))));
        let me = view.me().unwrap_or(NOWHERE);
        let mut stored: Vec<Stored> = Vec::new();
        let nodes = |stored: &[Stored]| {
            let acks = stored.iter().filter(|stored| sloppy || !stored.is_hint);
            acks.map(|stored| stored.node).collect::<BTreeSet<_>>().len()
        };
        while nodes(&stored) < usize::from(acks)
            && let Some((slot, outcome)) = copies.next().await
        {
            let (node, is_hint) = match outcome {
                CopyOutcome::Home(node) => (node, false),
                CopyOutcome::Fallback(node) => (node, true),
                CopyOutcome::KeptWithoutAck => {
                    event::HintKept { key: token, batch: 0 }.note();
                    (me, true)
                }
                CopyOutcome::Failed => continue,
            };
            stored.extend(slot.map(|slot| Stored { replica: replicas[slot].id, node, is_hint }));
        }
        sender.finish(copies, FarSending::default(), head.deadline).await;
        Ok(stored)
    }
}

impl Copies {
    /// Begins to send the copies for all other datacenters.
    pub(super) fn begin_far(self: &Arc<Self>, view: &View, needs: &[Need]) -> FarSending {
        let mut far = FarSending::default();
        for at in view.ring().record().datacenter_ids().filter(|at| Some(*at) != view.datacenter())
        {
            let inside = view.ring().slots_in(at);
            if inside.is_empty() {
                continue;
            }
            let acks = FarAcks::of(inside, needs);
            far.pending.push(at);
            far.requests.push(Box::pin(self.clone().send_far(at, acks)));
            for most in (acks.least..acks.most).filter(|_| !mutant("remote-acks-are-not-hedged")) {
                far.hedges.push(Box::pin(self.clone().hedge(at, FarAcks { most, ..acks })));
            }
        }
        far
    }

    /// Sends the copy again once the first request is slow, and waits for fewer acks.
    async fn hedge(self: Arc<Self>, datacenter: DatacenterId, acks: FarAcks) -> FarReply {
        let Coordinator { cluster, timeouts, .. } = &*self.coordinator;
        let view = cluster.view();
        let asked =
            view.nodes_of(&self.key, datacenter).into_iter().find(|node| view.is_live(*node));
        time::sleep_until(calls::deadline(&view, asked, timeouts.slow_ack)).await;
        let stored = self.store_far(datacenter, acks).await.unwrap_or_default();
        FarReply { datacenter, stored, is_final: false }
    }

    /// Sends the copy to `datacenter`, and waits for `acks` there. Returns the replicas that have
    /// it. If no node there takes it in time, this node keeps a hint for the datacenter.
    async fn send_far(self: Arc<Self>, datacenter: DatacenterId, acks: FarAcks) -> FarReply {
        let mut far = pin!(self.store_far(datacenter, acks));
        let stored = tokio::select! {
            biased;
            stored = &mut far => Some(stored),
            () = time::sleep(self.coordinator.timeouts.slow_far_ack) => None,
        };
        let stored = match stored {
            Some(Some(stored)) => stored,
            Some(None) => {
                self.keep_for(datacenter).await;
                Vec::new()
            }
            None => {
                self.keep_for(datacenter).await;
                far.await.unwrap_or_default()
            }
        };
        FarReply { datacenter, stored, is_final: true }
    }

    /// Asks one node of `datacenter` after the other, until one takes the copy. `None`: none did.
    async fn store_far(&self, datacenter: DatacenterId, acks: FarAcks) -> Option<Vec<Stored>> {
        let Self { coordinator, head, key, object, forwarded, .. } = self;
        let (key, object, forwarded) = (key.clone(), object.clone(), *forwarded);
        let mut request = StoreFar { key, object, forwarded, sloppy: self.sloppy, acks: acks.most };
        let bytes = request.key.name().len() + request.object.size_bytes();
        let sent = coordinator.metrics.far.to(datacenter);
        let give_up_at = coordinator.timeouts.retry().give_up_at.min(head.deadline);
        loop {
            let view = coordinator.cluster.view();
            let nodes = view.nodes_of(&request.key, datacenter);
            let is_gone = view.ring().homes_part(datacenter).is_empty();
            if is_gone || nodes.iter().all(|node| view.is_down(*node)) {
                return None;
            }
            let is_resizing =
                view.ring().record().resize.is_some_and(|resize| resize.datacenter == datacenter);
            for node in nodes.into_iter().filter(|node| view.is_live(*node)) {
                let Some(peer) = view.peer(node) else { continue };
                calls::connect(peer, give_up_at).await;
                event::SentFar { key: request.key.token(), to: node }.note();
                sent.sent_bytes.add(bytes as u64);
                let asked_at = time::now();
                match peer.call(*head, &request).await {
                    Ok(stored)
                        if is_resizing
                            && stored.len() < usize::from(acks.least)
                            && !mutant("remote-ring-is-taken-for-the-same") =>
                    {
                        // Its ring may have fewer replicas. The side that is behind is about to get
                        // the other's ring.
                        break;
                    }
                    Ok(stored)
                        if request.acks < REPLICAS_MAX
                            && acks.are_displaced(view.ring(), &stored) =>
                    {
                        request.acks = REPLICAS_MAX;
                        break;
                    }
                    Err(CallError::Refused(Refusal::NotHolder { ring }))
                        if ring > view.ring().number() =>
                    {
                        break;
                    }
                    Ok(stored) if !stored.is_empty() => {
                        sent.ack_seconds.record(time::now().since(asked_at));
                        sent.acks
                            .add(stored.iter().filter(|stored| !stored.is_hint).count() as u64);
                        return Some(stored);
                    }
                    Ok(_) | Err(CallError::Deadline) => return None,
                    Err(error) => {
                        let (request_id, key) = (head.request_id, &request.key);
                        tracing::debug!(request_id, %key, node = node.0, %error, "not stored far");
                    }
                }
            }
            let pause = coordinator.timeouts.retry_pause;
            if time::now() + pause >= give_up_at {
                return None;
            }
            time::sleep(pause).await;
        }
    }

    /// Keeps one hint for all of `datacenter`: here, or at an owner if this node keeps none.
    async fn keep_for(&self, datacenter: DatacenterId) {
        let Coordinator { cluster, replica, metrics, .. } = &*self.coordinator;
        let view = cluster.view();
        if view.ring().homes_part(datacenter).is_empty() {
            // Its replicas have gone meanwhile.
            event::DatacenterGone { key: self.key.token() }.note();
            return;
        }
        let owner = view.hint_owner(datacenter);
        let (key, object) = (self.key.clone(), self.object.clone());
        if view.is_owner() {
            if let Ok(ticket) = hints::keep(replica, metrics, &owner, &key, object) {
                // An error says that the engine was closed first.
                ticket.ackable().await.ok();
            }
            return;
        }
        let mut owners = vec![owner];
        if datacenter == view.read_in() && !mutant("datacenter-keeps-a-hint-for-itself") {
            // There, a hint for the whole datacenter would wait until all its replicas are up.
            owners = view.homes_here(&key).iter().map(|home| view.name(home.node).into()).collect();
        }
        for owner in owners {
            self.pass_on(&view, &KeepHint { owner, key: key.clone(), object: object.clone() })
                .await;
        }
    }

    /// Gives `hint` to the first storage node that takes it, where this node reads.
    async fn pass_on(&self, view: &View, hint: &KeepHint) {
        for node in view.nodes_of(&self.key, view.read_in()) {
            if let Some(peer) = view.peer(node).filter(|_| view.is_live(node))
                && calls::try_call(peer, self.head, hint).await.is_ok()
            {
                return;
            }
        }
    }
}

/// What `stored` says of each replica of `datacenter`, by slot. Home replicas come first: a node
/// that has a copy and a hint counts for its copy.
pub(super) fn outcomes(
    ring: &Ring,
    datacenter: DatacenterId,
    stored: &[Stored],
) -> Vec<(usize, CopyOutcome)> {
    let of = |slot: usize| {
        let id = ring.record().replicas[slot].id;
        match stored.iter().find(|stored| stored.replica == id) {
            Some(Stored { node, is_hint: false, .. }) => CopyOutcome::Home(*node),
            Some(Stored { node, is_hint: true, .. }) => CopyOutcome::Fallback(*node),
            None => CopyOutcome::Failed,
        }
    };
    let mut outcomes: Vec<_> =
        ring.slots_in(datacenter).iter().map(|slot| (slot, of(slot))).collect();
    outcomes.sort_by_key(|(_, outcome)| !matches!(outcome, CopyOutcome::Home(_)));
    outcomes
}

/// Names the datacenters of the replicas that acked, if they are in several, and counts the acks of
/// each.
pub(super) fn counted(ring: &Ring, acked: Slots) -> Vec<(String, u8)> {
    let record = ring.record();
    if record.datacenters.len() < 2 {
        return Vec::new();
    }
    let acks = |at: DatacenterId| ring.slots_in(at).and(acked).len();
    let counted = record.datacenter_ids().zip(&record.datacenters);
    let mut counted: Vec<(String, u8)> =
        counted.map(|(at, name)| (name.clone(), acks(at))).filter(|(_, acks)| *acks > 0).collect();
    if counted.len() < 2 {
        counted.clear();
    }
    counted
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    #[test]
    fn remote_acks_are_enough_whichever_replicas_send_them() {
        let need = |required, of: Range<usize>| Need { of: of.collect(), required };
        // The slots 0 to 2 are local.
        let cases = [
            ("quorum", 3..6, vec![need(2, 0..3)], (1, 1)),
            ("each", 3..6, vec![need(2, 0..3), need(2, 3..6)], (2, 2)),
            ("each, N 2 and 3", 3..6, vec![need(2, 3..5), need(2, 3..6)], (2, 3)),
            ("each, N 3 and 5", 3..8, vec![need(2, 3..6), need(3, 3..8)], (3, 4)),
            ("global", 3..6, vec![need(4, 0..6)], (1, 3)),
            ("one, served remotely, N 1 and 3", 3..6, vec![need(1, 3..4), need(1, 3..6)], (1, 3)),
        ];
        for (case, inside, needs, (least, most)) in cases {
            assert_eq!(FarAcks::of(inside.collect(), &needs), FarAcks { least, most }, "{case}");
        }
    }
}
