//! PUT and DELETE at their coordinator.
//!
//! ```text
//! home replica   mint on the key's state ─ log ─┬─ own fsync ───────────────┐
//!                                              ├─ copy to home 2 ──────────┼─ W acks: answer
//!                                              └─ copy to home 3 ──────────┘   (others go on)
//! fallback       (no home replica can be reached) mint on nothing, always with a new actor ─ keep
//!                the write as a hint for the first home replica; copies for the others as above
//! ```
//!
//! A fallback must not mint on what it holds of the key: that may be handed over and dropped at any
//! time. So each write that it coordinates takes a new actor (`riak_kv` issue 679).
//!
//! A sloppy write counts the first ack, from the home replica or from the fallback. A strict write
//! counts home replicas only: it goes on waiting for the home, and the hint is a precaution. Each
//! node counts once: a fallback may have become a home replica meanwhile.
//!
//! What one PUT costs, over three nodes together, with W=2, values of 1,000 bytes and 64 busy
//! connections (`perf stat -e 'syscalls:sys_enter_*'`, and a look at the code):
//!
//! | what | a PUT | why |
//! |---|---|---|
//! | `recvfrom` | 1.3 | one from the client; copies and acks of several writes come together |
//! | `sendto` | 1.3 | the response; copies and acks of several writes leave together |
//! | `epoll_wait`, `write`, `futex` | 0.8 | sleeping, and waking the threads of the disk |
//! | `preadv2` | 0.3 | old values that are in tables |
//! | `pwritev2` | 0.07 | one sync has the writes of some 40 requests |
//! | messages between nodes | 4 | two copies, two acks |
//! | copies of the value | 12 | hyper's buffer; memory, memtable and log of each node; peers |
//! | allocations of the value | 6 | the new one and the old one at each node |
//!
//! The kernel takes a third of the time, nearly all of it for the two messages with the client. The
//! rest is spread over the code, and no function has more than 2 %.

use std::pin::pin;
use std::sync::Arc;

use super::background::Pending;
use super::copies::{Copies, CopyOutcome, NOWHERE};
use super::far;
use super::far::{FarReply, FarSending};
use super::sending::Sending;
use crate::domain::causality::CausalContext;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::policy::Policy;
use crate::domain::quorum::{
    AfterAttempt, Level, Need, RingDrift, Slots, TallyState, WriteAttempt, WriteTally,
};
use crate::domain::refusal::Refusal;
use crate::domain::ring::{DatacenterId, Home, NodeIndex, ReplicaId, Ring};
use crate::rpc::message::{Forwarded, RequestHead, WriteReply};
use crate::runtime::{mutant, time};
use crate::service::cluster::View;
use crate::service::coordinator::Coordinator;
use crate::service::coordinator::timeline::{Answer, Timeline};
use crate::service::repair::hints;
use crate::service::replica::{Intent, Minted};
use crate::storage::Ticket;

/// The replies that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// R or W.
    pub level: Level,
    /// True if fallbacks count.
    pub sloppy: bool,
    /// The datacenter of the node that the client asked; `None`: that of this node.
    pub datacenter: Option<DatacenterId>,
}

/// A write that has its dot, and needs copies and acks.
pub(in crate::service::coordinator) struct Written {
    /// The key's object with the write in it: what replicas merge.
    pub(in crate::service::coordinator) object: Arc<Object>,
    /// The context for the client.
    pub(in crate::service::coordinator) context: CausalContext,
    /// The part that this node keeps itself.
    pub(in crate::service::coordinator) own: OwnCopy,
    /// `None`: no other node forwarded it.
    pub(in crate::service::coordinator) forwarded: Option<Forwarded>,
}

/// The part of a write that its coordinator keeps itself.
pub(in crate::service::coordinator) enum OwnCopy {
    /// Its copy of this replica.
    Home(ReplicaId, Ticket),
    /// A hint for this replica, as a fallback.
    Hint(ReplicaId, Ticket),
    /// Nothing.
    Nothing,
}

impl OwnCopy {
    /// The replica that has the write with it.
    fn replica(&self) -> Option<ReplicaId> {
        match self {
            Self::Home(replica, _) | Self::Hint(replica, _) => Some(*replica),
            Self::Nothing => None,
        }
    }
}

impl Coordinator {
    /// Writes `intent` under `key`. Coordinates here if this node is a home replica, else forwards.
    ///
    /// # Errors
    /// [`Refusal`]; after `QuorumUnmet`, `DeadlineExceeded` and `CoordinatorLost` the outcome is
    /// unknown.
    pub async fn write(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        intent: Intent,
        wanted: Wanted,
    ) -> Result<WriteReply, Refusal> {
        self.hot_keys.note(key, false);
        self.replica.policies().enter_plain(key.bucket())?;
        let mut times = Timeline::begin();
        let written = self.write_timed(head, key, intent, wanted, &mut times).await;
        self.note_end("write", head, key, &times);
        written
    }

    async fn write_timed(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        intent: Intent,
        wanted: Wanted,
        times: &mut Timeline,
    ) -> Result<WriteReply, Refusal> {
        if self.own_replica(key.token()).is_none() {
            return Box::pin(self.forward(head, key, intent, wanted, None, times)).await;
        }
        match self.write_home(head, key, &intent, wanted, None, times).await {
            Err(
                refusal @ (Refusal::Storage { .. }
                | Refusal::NoRoom { .. }
                | Refusal::NotHolder { .. }),
            ) => {
                // Nothing was minted here, so another home replica may coordinate.
                let request_id = head.request_id;
                tracing::debug!(request_id, %key, %refusal, "not written here: forwarding");
                Box::pin(self.forward(head, key, intent, wanted, Some(refusal), times)).await
            }
            outcome => outcome,
        }
    }

    /// Coordinates a write that another node has forwarded, as a home replica: mints and logs here,
    /// sends copies, and answers after W durable acks. `id` is its
    /// [id](crate::rpc::message::WriteRequest::id).
    ///
    /// # Errors
    /// As [`write`](Self::write). After `Storage`, `NoRoom` and `NotHolder` nothing was written.
    pub async fn coordinate(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        intent: &Intent,
        wanted: Wanted,
        id: u64,
    ) -> Result<WriteReply, Refusal> {
        let mut times = Timeline::begin();
        let written = self.write_home(head, key, intent, wanted, Some(id), &mut times).await;
        self.note_end("write for another node", head, key, &times);
        written
    }

    /// Coordinates a write as a home replica. `id`: the one under which it was forwarded.
    pub(super) async fn write_home(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        intent: &Intent,
        wanted: Wanted,
        id: Option<u64>,
        times: &mut Timeline,
    ) -> Result<WriteReply, Refusal> {
        self.metrics.writes.increment();
        let stamping = self.stamping(head, key, intent, wanted).await?;
        let held =
            self.own_replica(key.token()).ok_or_else(|| self.replica.partitions().not_holder())?;
        let since = time::now();
        let minting = self.replica.write_at(key, intent, &stamping);
        let late = |_| Err(self.unmet(head.deadline, self.acks_needed(wanted.level), 0, 0));
        let minted = time::timeout_at(head.deadline, minting).await.unwrap_or_else(late);
        let queue =
            minted.as_ref().map_or_else(|_| time::now().since(since), |minted| minted.queue);
        times.has_read(since, queue);
        let minted = minted.inspect_err(|refusal| self.count_refusal(refusal))?;
        let Minted { dot, object, context, ticket, .. } = minted;
        let forwarded = id.map(|id| Forwarded { id, dot });
        let written = Written { object, context, own: OwnCopy::Home(held, ticket), forwarded };
        self.replicate(head, key, written, wanted, times).await
    }

    /// Coordinates a forwarded write as a fallback, when no home replica can be reached: like
    /// [`coordinate`](Self::coordinate), with a hint in place of the home replica's own copy.
    ///
    /// # Errors
    /// As [`coordinate`](Self::coordinate).
    pub(crate) async fn coordinate_as_fallback(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        intent: &Intent,
        wanted: Wanted,
        id: u64,
    ) -> Result<WriteReply, Refusal> {
        let mut times = Timeline::begin();
        let written = self.write_hint(head, key, intent, wanted, Some(id), &mut times).await;
        self.note_end("write for another node", head, key, &times);
        written
    }

    /// Coordinates a write as a fallback. `id`: the one under which it was forwarded.
    pub(super) async fn write_hint(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        intent: &Intent,
        wanted: Wanted,
        id: Option<u64>,
        times: &mut Timeline,
    ) -> Result<WriteReply, Refusal> {
        self.metrics.fallback_writes.increment();
        let stamping = self.stamping(head, key, intent, wanted).await?;
        let view = self.cluster.view();
        let owner = view.homes_here(key)[0];
        event::FallbackCoordinates { key: key.token(), owner: owner.node }.note();
        let name = view.name(owner.node);
        let minted = self.replica.write_hinted_at(key, intent, name, &stamping).await;
        hints::count(&self.metrics, name, key, minted.as_ref());
        let minted = minted.inspect_err(|refusal| self.count_refusal(refusal))?;
        let Minted { dot, object, context, ticket, .. } = minted;
        let forwarded = id.map(|id| Forwarded { id, dot });
        let own = OwnCopy::Hint(owner.replica, ticket);
        let written = Written { object, context, own, forwarded };
        self.replicate(head, key, written, wanted, times).await
    }

    fn count_refusal(&self, refusal: &Refusal) {
        if matches!(refusal, Refusal::TooManySiblings { .. } | Refusal::SiblingsTooLarge { .. }) {
            self.metrics.too_many_siblings.increment();
        }
    }

    /// Sends the copies of a write, and answers after W acks. The other copies go on being sent.
    pub(in crate::service::coordinator) async fn replicate(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        written: Written,
        wanted: Wanted,
        times: &mut Timeline,
    ) -> Result<WriteReply, Refusal> {
        let Written { object, context, own, forwarded } = written;
        if let Some(forwarded) = forwarded {
            self.note_forwarded(forwarded);
        }
        let policy = self.replica.policies().of(key.bucket());
        self.note_siblings(key, object.siblings().len());

        // Collect acks under the present ring.
        let view = self.cluster.view();
        let attempt = Attempt { view: &view, head, key, wanted };
        let served = own.replica();
        let sender =
            Copies::new(self.clone(), head, key.clone(), object.clone(), forwarded, wanted.sloppy);
        let acks = self.collect_acks(&attempt, sender, own, times).await;
        let required = acks.tally.required();
        let received = acks.tally.received();
        let hinted = acks.tally.hinted();

        if !policy.fits(&object) || self.replica.policies().confirm(key.bucket(), policy).is_err() {
            // The object was made before this node knew the bucket's policy.
            return Err(self.unmet(head.deadline, required, 0, 0));
        }
        let after = attempt.ended(&acks, self.cluster.view().ring()).decide();
        match after {
            AfterAttempt::Retry { sloppy } => {
                let own = self.own_copy_again(key, served);
                let again = Written { object, context, own, forwarded: None };
                Box::pin(self.replicate(head, key, again, Wanted { sloppy, ..wanted }, times)).await
            }
            AfterAttempt::Fail => {
                let useful = useful_acks(&attempt.needs(view.ring()), required, received);
                Err(self.unmet(head.deadline, required, useful, hinted.min(useful)))
            }
            AfterAttempt::Ack => Ok(WriteReply {
                context,
                newest_ms: match policy.merge_rule() {
                    Policy::Siblings => 0,
                    Policy::LastWrite => object.newest_ms(),
                },
                siblings: object.siblings().len() as u32,
                required,
                received: received.len(),
                hinted,
                datacenters: far::counted(view.ring(), received),
            }),
        }
    }

    /// Sends the copies, and waits until there are enough acks, or until they cannot come.
    async fn collect_acks(
        &self,
        attempt: &Attempt<'_>,
        sender: Arc<Copies>,
        own: OwnCopy,
        times: &mut Timeline,
    ) -> Acks {
        let &Attempt { view, head, key, wanted } = attempt;
        let ring = view.ring();
        let needs = attempt.needs(ring);
        let served = own.replica();
        let homes = view.homes(view.partition_of(key));

        // Send to the other home replicas: one by one here, and once to each other datacenter.
        let slot = |replica| ring.slot(replica);
        for home in homes.iter().filter(|home| Some(home.replica) != served) {
            times.ask(slot(home.replica), home.node);
        }
        let is_near = |home: &&Home| ring.datacenter_of(home.replica) == view.datacenter();
        let others = homes.iter().filter(|home| Some(home.replica) != served).filter(is_near);
        sender.expect_acks(view, &needs);
        let near = sender.begin(others.map(|home| (slot(home.replica), *home)));
        let far = sender.begin_far(view, &needs);
        let mut pending = Pending { sender, near, far };
        let Pending { near, far, .. } = &mut pending;

        // Count their acks, and that of this node's own copy.
        let mut acks = Acks::new(needs, homes.len(), wanted.sloppy);
        let me = view.me().unwrap_or(NOWHERE);
        let own = pin!(own_copy(me, key, own));
        let own = (served.and_then(slot), own);
        let crosses_wan = !far.is_empty();
        let stop = async {
            tokio::select! {
                biased;
                () = time::sleep_until(head.deadline) => {}
                // Acks that will not count are not worth a round trip over the WAN.
                () = self.await_ring(|now| attempt.is_outdated_by(now)), if crosses_wan => {}
            }
        };
        acks.is_met = acks.gather(ring, pin!(stop), own, near, far, times).await;
        pending.finish(head.deadline).await;
        acks
    }

    /// This node's part in a further attempt: it acks again if it still holds the replica `served`.
    fn own_copy_again(&self, key: &Key, served: Option<ReplicaId>) -> OwnCopy {
        match served {
            Some(replica) if self.replica.partitions().held(key.token()) == served => {
                OwnCopy::Home(replica, self.replica.engine().barrier())
            }
            Some(_) | None => OwnCopy::Nothing,
        }
    }
}

/// One attempt to collect the acks of a write, under the ring of `view`.
struct Attempt<'a> {
    view: &'a View,
    head: RequestHead,
    key: &'a Key,
    wanted: Wanted,
}

impl Attempt<'_> {
    /// The acks that the write needs under `ring`.
    fn needs(&self, ring: &Ring) -> Vec<Need> {
        let datacenter = self.wanted.datacenter.or(self.view.datacenter());
        ring.record().write_needs(self.wanted.level, datacenter)
    }

    fn drift(&self, now: &Ring) -> RingDrift {
        let ring = self.view.ring();
        let is_same = now.number() == ring.number();
        if now.record().resized != ring.record().resized {
            RingDrift::Resized
        } else if !is_same && self.needs(now) != self.needs(ring) {
            RingDrift::OtherNeeds
        } else if is_same && ring.record().is_closed() {
            RingDrift::Still
        } else {
            RingDrift::Moving
        }
    }

    /// True if the ring `now` asks for other acks.
    fn is_outdated_by(&self, now: &Ring) -> bool {
        now.number() != self.view.ring().number() && self.drift(now) != RingDrift::Moving
    }

    /// The facts from which the next step follows, if the attempt ends under the ring `now`.
    fn ended(&self, acks: &Acks, now: &Ring) -> WriteAttempt {
        let mut removed = now.record().removed_after(self.view.ring().number());
        WriteAttempt {
            is_met: acks.is_met,
            is_sloppy: self.wanted.sloppy,
            has_duplicate: acks.has_duplicate,
            has_removed_node: removed.any(|node| acks.nodes.contains(&node)),
            has_time: time::now() < self.head.deadline,
            ring: self.drift(now),
        }
    }
}

/// The acks of one write.
struct Acks {
    tally: WriteTally,
    /// True if they were enough when the wait ended.
    is_met: bool,
    /// The nodes that acked. Each counts once.
    nodes: Vec<NodeIndex>,
    /// The replicas whose outcome is counted. Several remote replies may name one, and so may the
    /// hint of a fallback whose ring differs from that of the node that asked it.
    settled: Slots,
    /// True if a node acked for two replicas.
    has_duplicate: bool,
    /// True if fallbacks count.
    sloppy: bool,
}

impl Acks {
    fn new(needs: Vec<Need>, homes: usize, sloppy: bool) -> Self {
        let tally = WriteTally::new(needs, (0..homes).collect());
        Self {
            tally,
            is_met: false,
            nodes: Vec::with_capacity(homes),
            settled: Slots::default(),
            has_duplicate: false,
            sloppy,
        }
    }

    /// Counts outcomes until there are enough acks, or too few can still come. Returns true if
    /// there are enough. `own`: this node's copy, with its slot. `stop` ends the wait.
    async fn gather(
        &mut self,
        ring: &Ring,
        mut stop: impl Future<Output = ()> + Unpin,
        (own_slot, mut own): (Option<usize>, impl Future<Output = CopyOutcome> + Unpin),
        near: &mut Sending,
        far: &mut FarSending,
        times: &mut Timeline,
    ) -> bool {
        let since = time::now();
        // A copy that is no replica of this ring counts for nothing.
        let mut is_logged = own_slot.is_none();
        loop {
            match self.tally.state() {
                TallyState::Met => return true,
                // The own copy is waited for, since the answer says how many nodes have the write.
                TallyState::Failed if is_logged => return false,
                TallyState::Failed | TallyState::Waiting => {}
            }
            let (slot, outcome) = tokio::select! {
                biased;
                Some((slot, outcome)) = near.next(), if !near.is_empty() => {
                    note_answer(times, slot, outcome);
                    (slot, outcome)
                }
                outcome = &mut own, if !is_logged => {
                    is_logged = true;
                    times.has_synced(since);
                    (own_slot, outcome)
                }
                Some(reply) = far.next(), if !far.is_empty() => {
                    self.count_far(ring, &reply, times);
                    continue;
                }
                () = &mut stop => return false,
            };
            if let Some(slot) = slot {
                self.count(slot, outcome);
            }
        }
    }

    fn count_far(&mut self, ring: &Ring, reply: &FarReply, times: &mut Timeline) {
        for (slot, outcome) in far::outcomes(ring, reply.datacenter, &reply.stored) {
            let is_ack = match outcome {
                CopyOutcome::Home(node) => !self.nodes.contains(&node),
                CopyOutcome::Fallback(node) => self.sloppy && !self.nodes.contains(&node),
                CopyOutcome::KeptWithoutAck | CopyOutcome::Failed => false,
            };
            if (is_ack || reply.is_final) && !self.settled.contains(slot) {
                note_answer(times, Some(slot), outcome);
                self.count(slot, outcome);
            }
        }
    }

    fn count(&mut self, slot: usize, outcome: CopyOutcome) {
        if self.settled.contains(slot) {
            return;
        }
        self.settled.insert(slot);
        let (node, is_hint) = match outcome {
            CopyOutcome::Home(node) => (node, false),
            CopyOutcome::Fallback(node)
                if self.sloppy || mutant("strict-write-counts-fallbacks") =>
            {
                (node, true)
            }
            CopyOutcome::Fallback(_) | CopyOutcome::KeptWithoutAck | CopyOutcome::Failed => {
                return self.tally.fail(slot);
            }
        };
        // Nodes that have not yet heard of their own joining cannot be told apart, and count once.
        if self.nodes.contains(&node) && !mutant("one-node-acks-twice") {
            self.has_duplicate = true;
            return self.tally.fail(slot);
        }
        self.nodes.push(node);
        match is_hint {
            true => self.tally.ack_hinted(slot),
            false => self.tally.ack(slot),
        }
    }
}

/// Number of acks that a failed write reports. Spare acks of one datacenter do not make up for
/// those that another one lacks.
fn useful_acks(needs: &[Need], required: u8, acked: Slots) -> u8 {
    let missing = needs.iter().map(|need| need.required.saturating_sub(need.of.and(acked).len()));
    match missing.max() {
        Some(missing @ 1..) if acked.len() >= required => required.saturating_sub(missing),
        Some(_) | None => acked.len(),
    }
}

fn note_answer(times: &mut Timeline, slot: Option<usize>, outcome: CopyOutcome) {
    match outcome {
        CopyOutcome::Home(node) => times.answered(slot, Some(node), Answer::Done),
        CopyOutcome::Fallback(node) => times.answered(slot, Some(node), Answer::Hint),
        CopyOutcome::KeptWithoutAck | CopyOutcome::Failed => {
            times.answered(slot, None, Answer::Failed);
        }
    }
}

/// Waits until this node's own copy is durable.
async fn own_copy(me: NodeIndex, key: &Key, own: OwnCopy) -> CopyOutcome {
    let (ticket, outcome) = match own {
        OwnCopy::Home(_, ticket) => (ticket, CopyOutcome::Home(me)),
        OwnCopy::Hint(_, ticket) => (ticket, CopyOutcome::Fallback(me)),
        OwnCopy::Nothing => return CopyOutcome::Failed,
    };
    let batch = ticket.batch();
    if ticket.ackable().await.is_err() {
        // The engine was closed first.
        return CopyOutcome::Failed;
    }
    match outcome == CopyOutcome::Home(me) {
        true => event::CopyKept { key: key.token(), batch }.note(),
        false => event::HintKept { key: key.token(), batch }.note(),
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_counts_once_whether_or_not_it_knows_its_place_in_the_ring() {
        for node in [NodeIndex(7), NOWHERE] {
            let need = Need { of: (0..2).collect(), required: 2 };
            let mut acks = Acks::new(vec![need], 2, true);
            acks.count(0, CopyOutcome::Fallback(node));
            acks.count(1, CopyOutcome::Fallback(node));
            assert_eq!(acks.tally.state(), TallyState::Failed);
        }
    }
}
