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

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use super::Coordinator;
use super::copies::{Copies, CopyOutcome, NOWHERE};
use crate::domain::quorum::{Need, Slots};
use crate::domain::refusal::Refusal;
use crate::domain::ring::{DatacenterId, Ring};
use crate::rpc::CallError;
use crate::rpc::message::{KeepHint, RequestHead, StoreFar, Stored};
use crate::runtime::{event, task, time};
use crate::service::hints;

/// Number of acks for which a write waits in another datacenter. One at least: then the write is
/// safe there, and needs no hint.
pub(super) fn acks_of(ring: &Ring, datacenter: DatacenterId, needs: &[Need]) -> u8 {
    let inside = ring.slots_in(datacenter);
    let acks = |need: &Need| match need.of.and(inside) {
        part if part == need.of => need.required,
        // Any of them may count.
        part => part.len(),
    };
    needs.iter().map(acks).max().unwrap_or(0).max(1)
}

impl Coordinator {
    /// Stores an object of another datacenter in all replicas here. Answers when enough have it, or
    /// when no more can.
    ///
    /// # Errors
    /// [`Refusal::NotHolder`]: there is no replica here.
    pub async fn store_from_far(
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
                    event::note("hint_kept", token.0, 0);
                    (me, true)
                }
                CopyOutcome::Failed => continue,
            };
            stored.extend(slot.map(|slot| Stored { replica: replicas[slot].id, node, is_hint }));
        }
        if !copies.is_empty()
            && let Some(permit) = self.background_permit()
        {
            task::spawn(async move {
                while copies.next().await.is_some() {}
                drop(permit);
            });
        }
        Ok(stored)
    }
}

impl Copies {
    /// Sends the copy to `datacenter`, and waits for `acks` there. Returns the replicas that have
    /// it. If no node there takes it in time, this node keeps a hint for the datacenter.
    pub(super) async fn send_far(
        self: Arc<Self>,
        datacenter: DatacenterId,
        acks: u8,
    ) -> (DatacenterId, Vec<Stored>) {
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
        (datacenter, stored)
    }

    /// Asks one node of `datacenter` after the other, until one takes the copy. `None`: none did.
    async fn store_far(&self, datacenter: DatacenterId, acks: u8) -> Option<Vec<Stored>> {
        let Self { coordinator, head, key, object, forwarded, .. } = self;
        let (key, object, forwarded) = (key.clone(), object.clone(), *forwarded);
        let request = StoreFar { key, object, forwarded, sloppy: self.sloppy, acks };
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
            for node in nodes.into_iter().filter(|node| view.is_live(*node)) {
                let Some(peer) = view.peer(node) else { continue };
                if peer.is_idle() {
                    peer.wait_usable(give_up_at).await;
                }
                event::note("sent_far", request.key.token().0, u64::from(node.0));
                sent.sent_bytes.add(bytes as u64);
                let asked_at = time::now();
                match peer.call(*head, &request).await {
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
            event::note("datacenter_gone", self.key.token().0, 0);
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
        let hint = KeepHint { owner, key, object };
        for node in view.nodes_of(&self.key, view.read_in()) {
            if let Some(peer) = view.peer(node).filter(|_| view.is_live(node))
                && peer.call(self.head, &hint).await.is_ok()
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
