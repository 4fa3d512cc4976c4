//! The ring of this node: keeps it on disk, votes on the next one, and moves replicas.
//!
//! ```text
//! operator ──▶ commit ── vote ──▶ voters          decides one record of each number
//!                           │
//! gossip: "n2 has ring 8" ──┴──▶ RingKeeper::adopt ──▶ ring file ──▶ trees, cluster, gossip
//!                                                                      │
//!                          transfer: copies what is to come here, takes it over, removes what went
//! ```
//!
//! | file | what |
//! |---|---|
//! | `mod` | the ring file, and the answers to other nodes |
//! | `following` | gets newer rings from the members that have them |
//! | `admission` | proposes the ring that lets a new or old directory serve |
//! | `autojoin` | a new node that asks for data by itself |
//! | `condition` | what nodes tell of their disks, and whether they are about to stop |
//! | `outdated` | what an older copy of the folder must stop serving |
//! | [`commit`] | plans and commits changes, and closes the ring when all has moved |
//! | `objection` | why a change is refused, with a code for scripts |
//! | `buckets` | gives a bucket its policy, which is decided with the ring |
//! | `policy_worker` | asks for the policies of the config, and ends orphaned creations |
//! | [`founding`] | finds the ring with which a node starts |
//! | `recovery` | acts on the evidence that the data directory is old |
//! | [`transfer`] | the worker that moves replicas |
//! | `fencing` | the part of it that waits until all nodes know of a removal |
//! | `removing` | the part of it that removes the data of those that went |
//! | `unwanted` | the part of it that gives up replicas which no ring wants any more |
//!
//! [`domain::ring`](crate::domain::ring) decides who holds what, and why no write is missed. All
//! changes of the file go through one lock, and each is durable before the node acts on it.

mod admission;
mod autojoin;
pub(crate) mod buckets;
pub mod commit;
pub(crate) mod condition;
mod fencing;
pub(super) mod following;
pub mod founding;
mod may_stop;
pub(crate) mod objection;
pub(super) mod outdated;
pub(crate) mod policy_worker;
pub(crate) mod recovery;
mod removing;
pub mod transfer;
mod unwanted;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Mutex;

use self::outdated::Outdated;
use super::cluster::{Cluster, View};
use super::gossip::Gossip;
use super::gossip::generation::Generation;
use super::repair::anti_entropy::AntiEntropy;
use super::replica::Replica;
use crate::domain::event;
use crate::domain::recovery::{Duty, Placement};
use crate::domain::refusal::Refusal;
use crate::domain::ring::admission::{Admission, Seat};
use crate::domain::ring::handover::{Holding, Receiver, Role, Verdict};
use crate::domain::ring::vote::{self, Acceptor};
use crate::domain::ring::{NodeIndex, PartitionId, ReplicaId, Ring, RingRecord};
use crate::rpc::message::ring::{
    Moves, RingReply, RingRequest, TakeOver, Taken, TakenBy, WasTaken,
};
use crate::runtime::{mutant, rare};
use crate::storage::ring_file::{self, RingState};
use crate::storage::{Engine, ReadError, TokenRange};

/// Time for an answer about the ring, without the time on the link.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Keeps the ring file, and answers other nodes about the ring.
pub struct RingKeeper {
    folder: PathBuf,
    cluster: Arc<Cluster>,
    replica: Arc<Replica>,
    gossip: Gossip,
    anti_entropy: Arc<AntiEntropy>,
    /// The vote on the next ring. Held while the file changes.
    acceptor: Mutex<Acceptor>,
    /// Bytes that moved here since nothing was left to receive.
    received_bytes: AtomicU64,
    /// Woken when an operator has given this node up.
    given_up: tokio::sync::Notify,
    /// False once this process must not join by itself. Held while it asks to join.
    may_join: Mutex<bool>,
    is_stopping: AtomicBool,
    generation: OnceLock<Arc<Generation>>,
}

impl RingKeeper {
    /// Keeps the ring of `cluster` in the data folder `folder`, from the state that is there.
    pub fn new(
        folder: PathBuf,
        cluster: Arc<Cluster>,
        replica: Arc<Replica>,
        gossip: Gossip,
        anti_entropy: Arc<AntiEntropy>,
        acceptor: Acceptor,
    ) -> Self {
        Self {
            folder,
            cluster,
            replica,
            gossip,
            anti_entropy,
            acceptor: Mutex::new(acceptor),
            received_bytes: AtomicU64::new(0),
            given_up: tokio::sync::Notify::new(),
            may_join: Mutex::new(true),
            is_stopping: AtomicBool::new(false),
            generation: OnceLock::new(),
        }
    }

    /// Has `generation` rise after each hand-over, so that a disk image from before is recognized.
    pub(crate) fn raise_on_hand_over(&self, generation: Arc<Generation>) {
        self.generation.get_or_init(|| generation);
    }

    /// Has disk images from before now recognized as older copies.
    async fn outdate_images(&self) -> Result<(), Refusal> {
        if let Some(generation) = self.generation.get()
            && !mutant("hand-over-keeps-the-generation")
        {
            let raised = generation.clone().raise_at_once().await;
            raised.map_err(|error| Refusal::Storage { reason: error.to_string() })?;
        }
        Ok(())
    }

    /// Takes a newer ring. Does nothing if this node has it, or a later one.
    ///
    /// # Errors
    /// The disk's error. The node goes on with the ring that it has. If the new one has removed it,
    /// it serves no replica.
    pub async fn adopt(&self, record: RingRecord) -> io::Result<()> {
        self.adopt_as(record, false).await
    }

    /// [`adopt`](Self::adopt). `is_own`: this process has proposed the ring.
    async fn adopt_as(&self, record: RingRecord, is_own: bool) -> io::Result<()> {
        let mut acceptor = self.acceptor.lock().await;
        if record.number <= self.cluster.view().ring().number() {
            // It may have come from a voter before its last accept did.
            return if is_own { self.admit().await } else { Ok(()) };
        }
        let known = self.cluster.view().ring().number();
        let ring = Ring::new(record);
        let me = ring.index_of(self.cluster.name());
        let gone: Vec<NodeIndex> = ring.record().removed_after(known).collect();
        let is_gone = me.is_some_and(|me| gone.contains(&me));
        let engine = self.replica.engine();
        let has_data = engine.stats().keys > 0 || !engine.hint_owners().is_empty();
        if is_gone && has_data && ring.number().era > known.era {
            // This folder may have the only copies of some keys. It stays as it is.
            event::GivenUp { ring: ring.number() }.note();
            self.given_up.notify_one();
            return Ok(());
        }
        // A hand-over names the other node by its index, so it cannot outlast that.
        let view = self.cluster.view();
        let is_lost = |node: NodeIndex| gone.contains(&node) || !view.keeps_index(node, &ring);
        let learn = |partition: u32, holding: &mut Holding| {
            if is_gone && !mutant("removed-node-keeps-its-data") {
                holding.void();
            }
            let is_doubtful = holding.forget(is_lost);
            holding.learn(wanted(&ring, me, partition));
            is_doubtful
        };
        let partitions = self.replica.partitions();
        if is_gone {
            // Its copies are stale, so reads must not see them while it waits for the disk.
            if !mutant("removed-node-keeps-its-data") && !mutant("removal-waits-for-the-disk") {
                for partition in 0..ring.partitions() {
                    partitions.change_holding(partition, |holding, _| holding.void());
                }
            }
            // Old hints could bring deleted keys back. Other nodes refuse them until this node has
            // the ring.
            let dropped = engine.drop_hints().await.map_err(io::Error::other)?;
            event::RemovedFromRing { ring: known, hints: dropped }.note();
            tracing::warn!(
                "the ring has removed this node while it was away: it holds no data any more. To \
                 give it data again, use `starling cluster commit --join`"
            );
        }
        let mut holdings = partitions.holdings();
        for (partition, holding) in (0..).zip(&mut holdings) {
            if learn(partition, holding) {
                let range = range_of(&ring, partition);
                engine.unverify(range, true).await.map_err(io::Error::other)?;
            }
        }
        let claimed = (0..).zip(holdings.clone());
        let has_lost_a_vote =
            acceptor.rules_out(ring.number(), view.ring().record(), self.seat(&view));
        let outdated = Outdated::find(engine, (&ring, me), claimed, has_lost_a_vote).await?;
        let seat = Seat { node: me, ..self.seat(&view) };
        let is_admitted = seat.is_admitted_by(ring.record(), known, &acceptor, is_own);
        for (partition, holding) in (0..).zip(&mut holdings) {
            outdated.apply(partition, holding);
        }
        self.replica.prepare_policies(&ring).await;
        self.write(&ring, &Acceptor::default(), holdings).await?;
        self.replica.adopt_policies(&ring);
        *acceptor = Acceptor::default();
        for partition in 0..ring.partitions() {
            partitions.change_holding(partition, |holding, _| {
                learn(partition, holding);
                outdated.apply(partition, holding);
            });
        }
        outdated.note_released();
        partitions.set_ring(&ring);
        let (number, is_closed) = (ring.number(), ring.record().is_closed());
        event::RingAdopted { ring: number, digest: event::Hash(ring.digest()) }.note();
        let state = if is_closed { "closed" } else { "data moves" };
        tracing::info!(%number, state, "took a new ring");
        self.cluster.set_ring(ring);
        self.gossip.tell_health();
        self.gossip.set_ring(number);
        if is_admitted { self.admit().await } else { Ok(()) }
    }

    /// Notes that the present ring has admitted this directory. The caller holds the lock.
    async fn admit(&self) -> io::Result<()> {
        let engine = self.replica.engine();
        if engine.admission() == Admission::Granted {
            return Ok(());
        }
        engine.set_admission(Admission::Granted).await?;
        let number = self.view().ring().number();
        event::Admitted { ring: number }.note();
        tracing::info!(%number, "the ring has admitted the data directory");
        self.cluster.note_change();
        Ok(())
    }

    /// Waits until this node hears that an operator has given it up with `--lost`.
    pub async fn given_up(&self) {
        self.given_up.notified().await;
    }

    /// Writes the file. The caller holds the lock.
    async fn write(
        &self,
        ring: &Ring,
        acceptor: &Acceptor,
        holdings: Vec<Holding>,
    ) -> io::Result<()> {
        let folder = self.replica.engine().identity().node;
        let (record, acceptor) = (ring.record().clone(), acceptor.clone());
        let state = RingState { folder, record, acceptor, holdings };
        let saved = ring_file::save(&self.folder, &state).await;
        let is_full = saved.as_ref().is_err_and(|error| {
            matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        });
        let is_needed = self.view().is_owner() || self.is_leaving();
        if is_full && is_needed && self.lend_reserve().await {
            return ring_file::save(&self.folder, &state).await;
        }
        saved
    }

    /// Writes what this node holds, with `changed` in the place of what it holds in memory.
    async fn save(&self, acceptor: &Acceptor, changed: &BTreeMap<u32, Holding>) -> io::Result<()> {
        let mut holdings = self.replica.partitions().holdings();
        for (partition, holding) in changed {
            holdings[*partition as usize] = *holding;
        }
        self.write(self.cluster.view().ring(), acceptor, holdings).await
    }

    /// Changes what this node holds of `partitions`, first on disk and then in memory.
    ///
    /// # Errors
    /// The disk's error; nothing changed in memory.
    async fn change(
        &self,
        partitions: &[u32],
        change: impl Fn(u32, &mut Holding),
    ) -> io::Result<()> {
        self.change_locked(&*self.acceptor.lock().await, partitions, change).await
    }

    /// [`change`](Self::change) for a caller that holds the lock.
    async fn change_locked(
        &self,
        acceptor: &Acceptor,
        partitions: &[u32],
        change: impl Fn(u32, &mut Holding),
    ) -> io::Result<()> {
        let own = self.replica.partitions();
        let mut changed = BTreeMap::new();
        for partition in partitions {
            let before = own.holding(*partition);
            let mut after = before;
            change(*partition, &mut after);
            if after != before {
                changed.insert(*partition, after);
            }
        }
        if changed.is_empty() {
            return Ok(());
        }
        self.save(acceptor, &changed).await?;
        for partition in changed.keys() {
            own.change_holding(*partition, |holding, _| change(*partition, holding));
        }
        Ok(())
    }

    /// Answers the member called `from`.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn answer(
        self: Arc<Self>,
        from: Arc<str>,
        request: RingRequest,
    ) -> Result<RingReply, Refusal> {
        Ok(match request {
            RingRequest::TakeOver(request) => RingReply::Verdicts(self.give(&from, request).await?),
            RingRequest::Taken(Taken { token, partitions }) => {
                self.release(&partitions, token).await?;
                RingReply::Noted
            }
            RingRequest::WasTaken(WasTaken { token, partition }) => {
                let _unchanged = self.acceptor.lock().await;
                let outcome = self.replica.partitions().holding(partition).outcome(token);
                let engine = self.replica.engine();
                let folder = engine.id_for_givers();
                RingReply::Outcome(TakenBy { folder, outcome })
            }
            RingRequest::GetMoves(_) => RingReply::Moves(self.moves()),
        })
    }

    /// Votes on the next ring. The vote is durable when this returns.
    pub(super) async fn vote(&self, question: vote::Question) -> Result<vote::Answer, Refusal> {
        let mut acceptor = self.acceptor.lock().await;
        event::VoteAsked.note();
        let after_ring = question.after.word();
        let view = self.cluster.view();
        let mut after = acceptor.clone();
        let answer = after.answer(question, view.ring().record(), self.seat(&view));
        if after != *acceptor && !mutant("voter-forgets-its-vote") {
            self.save(&after, &BTreeMap::new()).await.map_err(cannot_write)?;
            *acceptor = after;
        }
        event::RingVoted { accepted: matches!(answer, vote::Answer::Accepted) }.note();
        event::VoteGiven { answer: answer.number(), after: after_ring }.note();
        Ok(answer)
    }

    /// The record that this node has accepted, if it may not be decided yet.
    async fn accepted(&self) -> Option<RingRecord> {
        self.acceptor.lock().await.accepted().cloned()
    }

    /// Gives replicas to the member called `by`, if it has all that is here.
    async fn give(&self, by: &str, request: TakeOver) -> Result<Vec<Verdict>, Refusal> {
        let acceptor = self.acceptor.lock().await;
        let view = self.cluster.view();
        let ring = view.ring();
        let partitions = self.replica.partitions();
        if request.ring > ring.number() {
            return Ok(vec![Verdict::Busy; request.wants.len()]);
        }
        let Some(node) = ring.index_of(by).filter(|_| request.ring == ring.number()) else {
            return Err(partitions.not_holder());
        };
        if self.seat(&view).is_in_doubt() {
            return Ok(vec![Verdict::Busy; request.wants.len()]);
        }
        let TakeOver { folder, token, pause_writes, wants, .. } = request;
        let by = Receiver { node, folder, token };
        partitions.check_damage(self.replica.engine());
        let mut verdicts = Vec::with_capacity(wants.len());
        for want in &wants {
            let candidates = match want.partition < ring.partitions() {
                true => ring.candidates(PartitionId(want.partition), want.replica),
                false => Vec::new(),
            };
            if token == 0 {
                let place = |node| candidates.iter().position(|candidate| Some(*candidate) == node);
                let is_first = place(Some(node)) < place(view.me());
                let holding = partitions.holdings().get(want.partition as usize).copied();
                let verdict =
                    holding.map_or(Verdict::NotHolder, |h| h.tell(want.replica, is_first));
                verdicts.push(verdict);
                continue;
            }
            if candidates.first() != Some(&node) {
                verdicts.push(Verdict::NotHolder);
                continue;
            }
            let may_go = self.replica.state_of(want.partition).may(Duty::HandOver);
            let verdict = partitions.change_holding(want.partition, |holding, tree| {
                let root = tree.map(crate::domain::anti_entropy::tree::Tree::root);
                let is_same = root
                    .filter(|_| may_go)
                    .map(|root| root == want.root || mutant("replica-is-given-uncopied"));
                let verdict = holding.give(want.replica, by, is_same);
                if let (Verdict::Given, Some(root)) = (verdict, root) {
                    event::RootGiven { partition: want.partition, root: event::Hash(root) }.note();
                }
                verdict
            });
            if verdict == Verdict::Differs && pause_writes {
                partitions.pause_writes(want.partition);
            }
            verdicts.push(verdict);
        }
        rare::pause(event::RareSlowHandOver::NAME).await;
        if verdicts.contains(&Verdict::Given)
            && !mutant("hand-over-is-not-saved")
            && let Err(error) = self.save(&acceptor, &BTreeMap::new()).await
        {
            // No other node knows of it yet.
            for want in &wants {
                partitions.change_holding(want.partition, |holding, _| holding.resume(token));
            }
            return Err(cannot_write(error));
        }
        if verdicts.contains(&Verdict::Given) {
            // After a failure the hand-over stays open, as it does if this reply is lost.
            self.outdate_images().await?;
        }
        for (want, verdict) in wants.iter().zip(&verdicts) {
            if *verdict == Verdict::Given {
                event::ReplicaGiven { partition: want.partition, replica: want.replica }.note();
                self.cluster.note_holder(PartitionId(want.partition), want.replica, node);
            }
        }
        Ok(verdicts)
    }

    /// Notes that the attempt `token` took `partitions` over.
    async fn release(&self, partitions: &[u32], token: u64) -> Result<(), Refusal> {
        let count = self.replica.partitions().count();
        if partitions.iter().any(|partition| *partition >= count) {
            return Err(self.replica.partitions().not_holder());
        }
        self.end_hand_over(partitions, token).await.map_err(cannot_write)
    }

    /// [`release`](Self::release) of partitions that exist.
    async fn end_hand_over(&self, partitions: &[u32], token: u64) -> io::Result<()> {
        let own = self.replica.partitions();
        // A receiver that cannot write its ring file tells it again and again.
        let is_news =
            partitions.iter().any(|p| matches!(own.holding(*p).role, Role::HandingOver(_)));
        self.change(partitions, |_, holding| holding.release(token)).await?;
        if is_news && !mutant("older-image-resumes-a-hand-over") {
            // The replica has moved, whether this works or not.
            self.outdate_images().await.ok();
        }
        Ok(())
    }

    /// What moves at this node.
    pub fn moves(&self) -> Moves {
        let engine = self.replica.engine();
        let stats = engine.stats();
        let mut moves = Moves {
            ring: self.cluster.view().ring().number(),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
            data_bytes: stats.table_bytes + stats.memtable_bytes,
            hints: engine.hint_owners().iter().map(|owner| owner.count).sum(),
            ..Moves::default()
        };
        let view = self.cluster.view();
        let ring = view.ring();
        let is_leaving = self.is_leaving();
        let is_stalled = stats.stalled.is_some() || stats.tables_stalled.is_some();
        let must_fill = ring.record().is_filling() && !self.anti_entropy.is_filled(ring.number());
        let is_unverified =
            |partition: u32| must_fill || !self.replica.state_of(partition).may(Duty::Vote);
        for (partition, holding) in (0..).zip(self.replica.partitions().holdings()) {
            match holding.role {
                Role::Free => {}
                // Others have its data. With a full disk this node cannot remove it.
                Role::Released if is_stalled && is_leaving => {}
                Role::Receiving { .. } | Role::Recovering => moves.to_receive += 1,
                Role::Released | Role::HandingOver(_) => moves.to_give += 1,
                Role::Serving { .. } if ring.slot(holding.replica).is_none() => moves.to_give += 1,
                Role::Serving { from } => {
                    moves.held += 1;
                    moves.unverified += u32::from(is_unverified(partition));
                    moves.to_receive += u32::from(from.is_some());
                }
            }
        }
        moves
    }

    /// This node's data.
    pub fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    /// The ring, and the members as this node sees them.
    pub fn view(&self) -> Arc<View> {
        self.cluster.view()
    }
}

fn cannot_write(error: io::Error) -> Refusal {
    Refusal::Storage { reason: format!("cannot write the ring file: {error}") }
}

/// The replica of `partition` that the ring wants `me` to hold.
pub fn wanted(ring: &Ring, me: Option<NodeIndex>, partition: u32) -> Option<ReplicaId> {
    let homes = ring.homes(PartitionId(partition));
    homes.iter().find(|home| Some(home.node) == me).map(|home| home.replica)
}

/// The same, if no other node may hold that replica.
pub fn wanted_only_here(ring: &Ring, me: Option<NodeIndex>, partition: u32) -> Option<ReplicaId> {
    let replica = wanted(ring, me, partition)?;
    let placement = Placement::among(&ring.candidates(PartitionId(partition), replica), me);
    (placement == Placement::Here && !mutant("old-data-waits-for-its-own-node")).then_some(replica)
}

/// What the node `me` holds of each partition when its folder does not say so. `before`: what it
/// held when the folder was copied; `None`: the folder has no data.
///
/// A node is the holder if no other one can be. If another one may be, it is asked first.
pub fn first_holdings(
    ring: &Ring,
    me: Option<NodeIndex>,
    before: Option<&[Holding]>,
) -> Vec<Holding> {
    let holding = |partition: u32| {
        let held = before.and_then(|before| before.get(partition as usize)).copied();
        let placement =
            |replica| Placement::among(&ring.candidates(PartitionId(partition), replica), me);
        Holding::restored(held, before.is_some(), wanted(ring, me, partition), placement)
    };
    (0..ring.partitions()).map(holding).collect()
}

/// Makes all data unverified that this node does not hold. It is, unless the node went down while
/// it took a partition over.
///
/// # Errors
/// [`ReadError`] if the engine cannot note it.
pub(crate) async fn unverify_foreign(
    engine: &Engine,
    ring: &Ring,
    holdings: &[Holding],
) -> Result<(), ReadError> {
    let unverified = engine.unverified_ranges();
    for (partition, holding) in (0..).zip(holdings) {
        let range = range_of(ring, partition);
        let is_foreign =
            holding.served().is_none() && !matches!(holding.role, Role::HandingOver(_));
        let is_covered = || {
            unverified.iter().any(|held| held.contains(range.first) && held.contains(range.last))
        };
        if is_foreign && !is_covered() {
            engine.unverify(range, false).await?;
        }
    }
    Ok(())
}

/// The tokens of `partition`.
pub(crate) fn range_of(ring: &Ring, partition: u32) -> TokenRange {
    let (first, last) = ring.token_range(PartitionId(partition));
    TokenRange { first, last }
}
