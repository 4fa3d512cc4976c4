//! PUT and DELETE at a node that is no home replica of the key: another node has to coordinate.
//!
//! The write is sent to one node at a time, and to a second one only if the first has certainly not
//! taken it. Two coordinators would mint two dots for one write, and the later one could bring the
//! value back after it was replaced. Home replicas come first, in the order of the preference list:
//! if the same node usually coordinates a key, the key's causal context stays short. But one that
//! has been [slow](crate::domain::slowness) comes after the others. If none can be reached a
//! fallback coordinates: this node first if it is one, then any that takes the write.
//!
//! While no node takes it, all are asked again for
//! [`Timeouts::unreachable`](crate::service::coordinator::Timeouts::unreachable), since a node that
//! has just started has no connections yet.
//!
//! If the connection is lost after the write was sent, the coordinator may have minted a dot for
//! it. The node then looks for the write at the other home replicas:
//!
//! ```text
//! proxy ── write, id ──▶ coordinator ── copies, id and dot ──▶ other home replicas
//!   │                        ✗ connection lost
//!   └── do you hold the write with this id? ──────────────────▶ one of them: its dot, the object
//!       sends that object to every home replica, and answers after W acks
//! ```
//!
//! If no other replica knows the write, it is lost or only on the coordinator's disk. The client
//! then gets [`Refusal::CoordinatorLost`].

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};

use futures_util::StreamExt;

use super::write::{OwnCopy, Wanted, Written};
use crate::domain::causality::Dot;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::policy::Policy;
use crate::domain::quorum::{self, Level};
use crate::domain::refusal::Refusal;
use crate::domain::ring::NodeIndex;
use crate::rpc::CallError;
use crate::rpc::message::{
    FindWrite, Forwarded, FoundWrite, Ping, RequestHead, WriteReply, WriteRequest,
};
use crate::runtime::sync::lock;
use crate::runtime::{mutant, time};
use crate::service::cluster::calls;
use crate::service::cluster::{CallKind, View};
use crate::service::coordinator::Coordinator;
use crate::service::coordinator::timeline::{Answer, Timeline};
use crate::service::replica::Intent;

/// Difference between the ids of two writes. It is odd and about 2^64 divided by the golden ratio,
/// so the ids of different nodes do not meet.
pub(in crate::service::coordinator) const ID_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// Enough for a second and a half of 20,000 forwarded writes a second. They take about 2 MB.
const WRITES_MAX: usize = 32_768;

/// The outcome of one attempt to forward a write.
enum Attempt {
    /// The node that coordinated it has answered.
    Answered(Result<WriteReply, Refusal>),
    /// The node that took it was lost before it answered.
    Lost,
    /// No node has taken it. This has the words of each one whose disk has refused it.
    NotTaken(Vec<String>),
}

impl Coordinator {
    /// Sends the write to the first other home replica that takes it, or to a fallback.
    /// `refused_here` says why this node did not take it as a home replica.
    pub(in crate::service::coordinator) async fn forward(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        intent: Intent,
        wanted: Wanted,
        refused_here: Option<Refusal>,
        times: &mut Timeline,
    ) -> Result<WriteReply, Refusal> {
        self.metrics.forwarded.increment();
        let to_home = WriteRequest {
            id: self.write_ids.fetch_add(ID_STEP, Ordering::Relaxed),
            key: key.clone(),
            seen: intent.seen.clone(),
            newest_ms: intent.newest_ms,
            content: intent.content.clone(),
            expires_at_ms: intent
                .expires_at_ms
                .filter(|_| !mutant("forwarded-write-never-expires")),
            w: wanted.level,
            sloppy: wanted.sloppy,
            fallback: false,
            datacenter: self.cluster.view().datacenter(),
        };
        let to_fallback = WriteRequest { fallback: true, ..to_home.clone() };
        let began = time::now();
        let give_up_at = (began + self.timeouts.unreachable).min(head.deadline);
        let held_before = self.own_replica(key.token());
        loop {
            if held_before.is_none() && self.own_replica(key.token()).is_some() {
                // The replica has moved here.
                match self.write_home(head, key, &intent, wanted, None, times).await {
                    Err(
                        Refusal::Storage { .. }
                        | Refusal::NoRoom { .. }
                        | Refusal::NotHolder { .. },
                    ) => {}
                    outcome => return outcome,
                }
            }
            // Taken anew each time: replicas may move.
            let view = self.cluster.view();
            let homes: Vec<NodeIndex> = view.homes_here(key).iter().map(|home| home.node).collect();
            let fallbacks = match wanted.sloppy {
                true => view.fallbacks(view.partition_of(key), view.read_in()),
                false => Vec::new(),
            };
            let mut disk_refusals = match self.attempt(head, &homes, &to_home, times).await {
                Attempt::Answered(outcome) => return outcome,
                Attempt::Lost => {
                    return self.finish_lost_write(head, &to_home, wanted, times).await;
                }
                Attempt::NotTaken(disk_refusals) => disk_refusals,
            };
            let all_down = homes.iter().all(|&node| view.is_down(node));
            let is_slow = all_down || time::now() >= began + self.timeouts.slow_ack;
            if is_slow && !fallbacks.is_empty() {
                // A home replica forwards too if its log takes no writes or it is not admitted, but
                // is no fallback. Nor is a node whose requests go to another datacenter.
                let is_home = self.own_replica(key.token()).is_some()
                    || view.me().is_some_and(|me| homes.contains(&me))
                        && !mutant("unadmitted-home-is-a-fallback");
                let is_local = view.datacenter() == Some(view.read_in());
                if event::ARE_READ && view.is_owner() && !is_local {
                    event::RemoteFallbackAsked { key: key.token() }.note();
                }
                let mut own_refusal = None;
                if view.is_owner() && is_local && !is_home {
                    match self.write_hint(head, key, &intent, wanted, None, times).await {
                        Err(refusal @ (Refusal::Storage { .. } | Refusal::NoRoom { .. }))
                            if !mutant("full-fallback-asks-no-other") =>
                        {
                            own_refusal = Some(refusal);
                        }
                        outcome => return outcome,
                    }
                }
                match self.attempt(head, &fallbacks, &to_fallback, times).await {
                    Attempt::Answered(outcome) => return outcome,
                    Attempt::Lost => {
                        return self.finish_lost_write(head, &to_home, wanted, times).await;
                    }
                    Attempt::NotTaken(_) => own_refusal.map_or(Ok(()), Err)?,
                }
            }
            let pause = self.timeouts.retry_pause;
            if time::now() + pause >= give_up_at || (all_down && wanted.sloppy) {
                let unmet = self.unmet(head.deadline, self.acks_needed(wanted.level), 0, 0);
                if let Some(Refusal::Storage { reason }) = refused_here {
                    disk_refusals.push(reason);
                }
                let have_all_refused = disk_refusals.len() >= homes.len();
                let disk_refusal = disk_refusals.pop().filter(|_| have_all_refused);
                return Err(disk_refusal.map_or(unmet, |reason| Refusal::Storage { reason }));
            }
            time::sleep(pause).await;
        }
    }

    /// Number of acks that a write with this level needs, for people.
    pub(super) fn acks_needed(&self, level: Level) -> u8 {
        let view = self.cluster.view();
        quorum::required(&view.ring().record().write_needs(level, view.datacenter()))
    }

    /// Asks `nodes`, one after the other, until one takes the write.
    async fn attempt(
        &self,
        head: RequestHead,
        nodes: &[NodeIndex],
        write: &WriteRequest,
        times: &mut Timeline,
    ) -> Attempt {
        let key = &write.key;
        let view = self.cluster.view();
        let note_not_holder = |node, ring| {
            let partition = view.partition_of(key);
            if let Some(home) = view.homes(partition).of_node(Some(node)) {
                self.cluster.note_not_holder(partition, home.replica, node, ring);
            }
        };
        let nodes = self.order_by_speed(&view, head, nodes).await;
        // A wait for the WAN or for the slowest replica says nothing about the coordinator. It
        // would drive the next writes to the very replica that the others wait for.
        let needs_all = usize::from(self.acks_needed(write.w)) >= view.homes_here(key).len()
            && !mutant("coordinator-is-blamed-for-a-replica");
        let is_timed = !needs_all && !matches!(write.w, Level::Each | Level::Global);
        let mut disk_refusals = Vec::new();
        for &node in &nodes {
            if view.me() == Some(node) && !write.fallback && self.own_replica(key.token()).is_none()
            {
                // The search for a moving replica has come round to this node.
                event::SearchPassedOwnNode { key: key.token() }.note();
                note_not_holder(node, view.ring().number());
            }
            let Some(peer) = view.peer(node).filter(|_| view.is_live(node)) else { continue };
            if !peer.is_usable() {
                let deadline = calls::deadline(&view, [node], self.timeouts.slow_ack);
                calls::connect(peer, deadline.min(head.deadline)).await;
            }
            event::WriteForwarded { key: key.token(), to: node }.note();
            times.ask(None, node);
            let timer = is_timed.then(|| view.time_call(node, CallKind::Write));
            let reply = peer.call(head, write).await;
            if let Some(timer) = timer {
                timer.stop(reply.is_ok());
            }
            let answer = if reply.is_ok() { Answer::Done } else { Answer::Failed };
            times.answered(None, Some(node), answer);
            match reply {
                Ok(reply) => return Attempt::Answered(Ok(reply)),
                Err(CallError::Refused(Refusal::NotHolder { ring })) => note_not_holder(node, ring),
                Err(CallError::Refused(refusal)) if refusal.is_temporary() => {
                    let request_id = head.request_id;
                    tracing::debug!(request_id, %key, node = node.0, %refusal, "write refused");
                    if let Refusal::Storage { reason } = refusal {
                        disk_refusals
                            .push(format!("{} refuses the write: {reason}", view.name(node)));
                    }
                }
                Err(CallError::Refused(refusal)) => return Attempt::Answered(Err(refusal)),
                Err(CallError::NotSent(_)) => {}
                Err(CallError::Lost(_)) if mutant("lost-write-is-forwarded-again") => {}
                Err(CallError::Lost(_) | CallError::WrongReply) => return Attempt::Lost,
                Err(CallError::Deadline) => {
                    let required = self.acks_needed(write.w);
                    return Attempt::Answered(Err(self.unmet(time::now(), required, 0, 0)));
                }
            }
        }
        Attempt::NotTaken(disk_refusals)
    }

    /// Puts another of `nodes` first if the usual coordinator is slow.
    ///
    /// A node that has just begun to hang still looks fast, and makes the others slow. A write
    /// cannot be taken back from it, so the other node must show that it runs.
    async fn order_by_speed(
        &self,
        view: &View,
        head: RequestHead,
        nodes: &[NodeIndex],
    ) -> Vec<NodeIndex> {
        let slow = view.slow_among(nodes.iter().copied(), CallKind::Write);
        let mut order = nodes.to_vec();
        let mut live = nodes
            .iter()
            .filter(|node| view.is_live(**node))
            .filter_map(|node| Some((*node, view.peer(*node)?)));
        if live.next().is_none_or(|(usual, _)| !slow.contains(&usual)) {
            return order;
        }
        for (node, peer) in live.filter(|(node, _)| !slow.contains(node)) {
            let deadline =
                calls::deadline(view, [node], self.timeouts.slow_read).min(head.deadline);
            // Some ids would make the ping a request for a report.
            let ping = RequestHead { request_id: 0, deadline };
            if view.has_just_responded(node) || calls::try_call(peer, ping, &Ping).await.is_ok() {
                self.metrics.slow_coordinators_avoided.increment();
                order.sort_by_key(|other| (*other != node, slow.contains(other)));
                return order;
            }
        }
        // A busy node is still a better choice than one that is known to take no writes.
        order.sort_by_key(|node| view.has_stalled_disk(*node));
        order
    }

    /// Notes a forwarded write of which this node holds a copy.
    pub(crate) fn note_forwarded(&self, forwarded: Forwarded) {
        self.recent().add(forwarded);
    }

    /// Returns the dot of the write that was forwarded as `id`, if a copy of it came here lately.
    pub(crate) fn dot_of_forwarded(&self, id: u64) -> Option<Dot> {
        self.recent().dot(id)
    }

    fn recent(&self) -> MutexGuard<'_, RecentWrites> {
        lock(&self.recent)
    }

    /// Finds a write whose coordinator was lost at the other home replicas, and gathers its acks.
    async fn finish_lost_write(
        self: &Arc<Self>,
        head: RequestHead,
        write: &WriteRequest,
        wanted: Wanted,
        times: &mut Timeline,
    ) -> Result<WriteReply, Refusal> {
        let key = &write.key;
        let Some(FoundWrite { dot, object }) = self.find_write(head, key, write.id).await else {
            self.metrics.quorum_unmet.increment();
            return Err(Refusal::CoordinatorLost { required: self.acks_needed(wanted.level) });
        };
        event::LostWriteFound { key: key.token() }.note();
        let context = match self.replica.policy(key.bucket()) {
            Policy::LastWrite => object.context().clone(),
            Policy::Siblings => {
                let mut context = write.seen.clone();
                context.add(dot);
                context
            }
        };
        let written = Written { object, context, own: OwnCopy::Nothing, forwarded: None };
        self.replicate(head, key, written, wanted, times).await
    }

    /// Asks the home replicas for the write that was forwarded as `id`. Repeats that for a while,
    /// since copies may still be on their way.
    async fn find_write(&self, head: RequestHead, key: &Key, id: u64) -> Option<FoundWrite> {
        let view = self.cluster.view();
        let homes = view.homes_here(key);
        let nodes = homes.iter().map(|home| home.node);
        let deadline = calls::deadline(&view, nodes, self.timeouts.slow_ack).min(head.deadline);
        let head = RequestHead { deadline, ..head };
        let request = FindWrite { key: key.clone(), id };
        loop {
            let view = self.cluster.view();
            let homes = view.homes_here(key);
            let live = homes.iter().filter(|home| view.is_live(home.node));
            let peers = live.filter_map(|home| view.peer(home.node));
            let mut replies =
                calls::fan_out(peers.map(|peer| calls::call(peer, head, &request)).collect());
            while let Some(reply) = replies.next().await {
                if let Ok(Some(found)) = reply {
                    return Some(found);
                }
            }
            if time::now() + self.timeouts.retry_pause >= deadline {
                return None;
            }
            time::sleep(self.timeouts.retry_pause).await;
        }
    }
}

/// The dots of the newest forwarded writes, by the ids under which they were forwarded. Each
/// replica that takes a copy of one notes it, and so does its coordinator. A node that lost the
/// coordinator asks for it at once, so [`WRITES_MAX`] are enough.
#[derive(Debug, Default)]
pub(in crate::service::coordinator) struct RecentWrites {
    dots: BTreeMap<u64, Dot>,
    /// The ids, the oldest first.
    order: VecDeque<u64>,
}

impl RecentWrites {
    /// Notes a write, and drops the oldest if there are too many.
    pub(in crate::service::coordinator) fn add(&mut self, Forwarded { id, dot }: Forwarded) {
        if self.dots.insert(id, dot).is_some() {
            return;
        }
        self.order.push_back(id);
        if self.order.len() > WRITES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.dots.remove(&oldest);
        }
    }

    /// Returns the dot of the write that was forwarded as `id`.
    pub(super) fn dot(&self, id: u64) -> Option<Dot> {
        self.dots.get(&id).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::causality::{Actor, NodeId};

    #[test]
    fn oldest_writes_are_dropped() {
        let forwarded = |id: u64| {
            let actor = Actor { node: NodeId(1), epoch: 1 };
            Forwarded { id, dot: Dot { actor, counter: id } }
        };
        let mut recent = RecentWrites::default();
        let last = WRITES_MAX as u64 + 1;
        (1..=last).for_each(|id| recent.add(forwarded(id)));
        recent.add(forwarded(last));
        assert_eq!(recent.dot(1), None);
        assert_eq!(recent.dot(2), Some(forwarded(2).dot));
        assert_eq!(recent.dot(last), Some(forwarded(last).dot));
        assert_eq!((recent.dots.len(), recent.order.len()), (WRITES_MAX, WRITES_MAX));
    }
}
