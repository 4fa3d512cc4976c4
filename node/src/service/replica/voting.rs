//! This node as an acceptor of [registers](crate::domain::register), and whether its votes count.
//!
//! A partition stops voting when its copy has lost data, and votes again after a recovery. A copy
//! that does not vote still stores what it is offered, as it would in a merge.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use rand::Rng as _;
use tokio::sync::Notify;

use super::commit::{Change, Origin};
use super::partitions::Access;
use super::requests::{AnsweredHere, in_time};
use super::{KEY_LOCKS, Replica, lock};
use crate::domain::catalog::BucketPolicy;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::recovery::Duty;
use crate::domain::refusal::Refusal;
use crate::domain::register::{self, Proposal, Register};
use crate::domain::ring::handover::Role;
use crate::domain::ring::{ReplicaId, Ring};
use crate::rpc::message::RequestHead;
use crate::rpc::message::register::{GetStanding, Moment, Standing, Standings, Vote, Voted};
use crate::runtime::{mutant, rare, rng, time};
use crate::storage::Ticket;
use crate::storage::registers::Registers;

/// The most expired registers that wait for their tombstones. Further ones are found again later.
const EXPIRED_MAX: usize = 65_536;

/// What this process knows beside the [file](Registers).
pub(super) struct Voting {
    process: u64,
    marks: Mutex<Marks>,
    /// For each lock of keys: the log's batch with the last change of a register.
    batches: Vec<AtomicU64>,
    expired: Mutex<BTreeSet<Key>>,
    changed: Notify,
    /// The highest floor that an import has asked for, whether the file has it or not.
    pub(super) unsaved_floor: AtomicU64,
}

/// Counts of [moments](Moment), by partition.
#[derive(Default)]
struct Marks {
    count: u64,
    /// Rounds that began before do not count.
    fenced: BTreeMap<u32, u64>,
    /// The copy was replaced or rebuilt.
    reset: BTreeMap<u32, u64>,
}

impl Voting {
    pub(super) fn new() -> Self {
        Self {
            process: rng::fork("acceptor").next_u64(),
            marks: Mutex::default(),
            batches: (0..KEY_LOCKS).map(|_| AtomicU64::new(0)).collect(),
            expired: Mutex::default(),
            changed: Notify::new(),
            unsaved_floor: AtomicU64::new(0),
        }
    }

    fn batch_of(&self, key: &Key) -> &AtomicU64 {
        &self.batches[key.token().0 as usize % KEY_LOCKS]
    }

    /// Notes a change of a register. No proposer hears of it before it is durable.
    pub(super) fn note_change(&self, key: &Key, after: &Register, ticket: &Ticket) {
        if event::ARE_READ && after.promised == after.accepted.ballot {
            event::ProposalHeld { key: key.token(), proposal: event::Hash(after.accepted.word()) }
                .note();
        }
        self.batch_of(key).fetch_max(ticket.batch(), Ordering::AcqRel);
    }

    fn fence(&self, partitions: impl IntoIterator<Item = u32>, is_reset: bool) {
        let marks = &mut *lock(&self.marks);
        marks.count += 1;
        for partition in partitions {
            marks.fenced.insert(partition, marks.count);
            marks.reset.extend(is_reset.then_some((partition, marks.count)));
        }
    }

    fn reset_at(&self, partition: u32) -> u64 {
        lock(&self.marks).reset.get(&partition).copied().unwrap_or(0)
    }
}

impl Replica {
    /// True if the keys of `bucket` are registers.
    pub(crate) fn is_linearizable(&self, bucket: &str) -> bool {
        self.policies.of(bucket) == BucketPolicy::Linearizable
    }

    /// True if the cluster has a linearizable bucket.
    pub(crate) fn has_registers(&self) -> bool {
        self.policies.has_registers()
    }

    /// Refuses an ordinary write of a register.
    pub(super) fn check_not_register(&self, key: &Key) -> Result<(), Refusal> {
        let reason = || format!("{key} is in a linearizable bucket: it takes no ordinary writes");
        match self.is_linearizable(key.bucket()) {
            true => Err(Refusal::Storage { reason: reason() }),
            false => Ok(()),
        }
    }

    /// The present moment of this process.
    pub(in crate::service) fn moment(&self) -> Moment {
        Moment { process: self.voting.process, count: lock(&self.voting.marks).count }
    }

    /// The highest round that was collected here.
    pub(in crate::service) fn floor(&self) -> u64 {
        if mutant("collected-ballots-are-forgotten") {
            return 0;
        }
        self.engine.registers().floor.max(self.voting.unsaved_floor.load(Ordering::Acquire))
    }

    /// True if `partition` has to recover its votes.
    pub(in crate::service) fn lacks_votes(&self, partition: u32) -> bool {
        self.has_registers() && !self.engine.registers().voting.contains(&partition)
    }

    /// Responds to a recovery or a handover.
    pub(in crate::service) fn standings(&self, request: &GetStanding) -> Standings {
        let is_known = |partition: &u32| *partition < self.partitions.count();
        let partitions = request.replicas.iter().map(|(partition, _)| *partition);
        for partition in partitions.clone().filter(|_| event::ARE_READ) {
            event::StandingGiven { partition }.note();
        }
        if !mutant("recovery-ends-no-round") {
            self.voting.fence(partitions.filter(is_known), false);
        }
        let standing = |(partition, replica): &(u32, ReplicaId)| {
            let holding = self.partitions.holding(*Some(partition).filter(|at| is_known(at))?);
            let is_here = matches!(holding.role, Role::Serving { .. } | Role::HandingOver(_));
            let since =
                Moment { process: self.voting.process, count: self.voting.reset_at(*partition) };
            let is_voter = self.has_registers() && self.state_of(*partition).may(Duty::Vote);
            (is_here && holding.replica == *replica).then_some(Standing { is_voter, since })
        };
        let replicas = request.replicas.iter().map(standing).collect();
        let incomplete = self.engine.incomplete().iter().copied().collect();
        Standings { floor: self.engine.registers().floor, replicas, incomplete }
    }

    /// Notes durably that the copies of these partitions were replaced or rebuilt, and whether each
    /// votes now. `floor`: that of the node which they came from.
    pub(in crate::service) async fn reset_votes(
        &self,
        partitions: Vec<(u32, bool)>,
        floor: u64,
    ) -> io::Result<()> {
        if !self.has_registers() {
            return Ok(());
        }
        self.voting.fence(partitions.iter().map(|(partition, _)| *partition), true);
        if partitions.iter().any(|(_, votes)| *votes) {
            event::VotingBegins.note();
        }
        let reset = move |saved: &mut Registers| {
            saved.floor = saved.floor.max(floor);
            for (partition, votes) in partitions {
                match votes {
                    true => saved.voting.insert(partition),
                    false => saved.voting.remove(&partition),
                };
            }
        };
        self.engine.change_registers(reset).await?;
        self.voting.changed.notify_one();
        Ok(())
    }

    /// Lets `partitions` vote, unless they were reset after the recovery `began`.
    pub(in crate::service) async fn start_voting(
        self: &Arc<Self>,
        mut partitions: Vec<u32>,
        began: Moment,
        floor: u64,
    ) -> io::Result<()> {
        let trust = self.engine.promise(event::Promise::VOTING);
        self.engine.barrier().durable().await.map_err(io::Error::other)?;
        trust();
        // A vote under way may have read the copy before the recovery ended.
        self.voting.fence(partitions.iter().copied(), false);
        event::VotingBegins.note();
        let replica = self.clone();
        let start = move |saved: &mut Registers| {
            partitions.retain(|partition| replica.voting.reset_at(*partition) <= began.count);
            saved.floor = saved.floor.max(floor);
            saved.voting.extend(partitions);
        };
        self.engine.change_registers(start).await
    }

    /// Notes on disk which buckets are linearizable under `ring`, before that is in force. A full
    /// disk must not keep the ring out: without the note, the next start recovers all votes.
    pub(in crate::service) async fn prepare_policies(&self, ring: &Ring) {
        let buckets = self.policies.under(ring).linearizable();
        if let Err(error) = self.engine.set_register_buckets(buckets).await {
            tracing::warn!(%error, "cannot write the file registers");
        }
    }

    /// Puts the policies of `ring` in force. With the first linearizable bucket, all partitions
    /// begin to recover their votes.
    pub(in crate::service) fn adopt_policies(&self, ring: &Ring) {
        let had_registers = self.has_registers();
        self.policies.adopt(ring);
        if self.has_registers() && !had_registers {
            self.voting.changed.notify_one();
        }
    }

    /// Completes when a partition may have stopped voting.
    pub(in crate::service) async fn votes_changed(&self) {
        self.voting.changed.notified().await;
    }

    /// Notes a register whose value has expired. It is collected once it has a tombstone.
    pub(in crate::service) fn note_expired(&self, key: Key) {
        let mut expired = lock(&self.voting.expired);
        if expired.len() < EXPIRED_MAX {
            expired.insert(key);
        }
    }

    /// Takes the registers that were noted as expired.
    pub(in crate::service) fn take_expired(&self) -> BTreeSet<Key> {
        std::mem::take(&mut lock(&self.voting.expired))
    }

    /// Takes `vote` as [`Self::vote_once`] does, once this replica can. It waits for no sync.
    pub(in crate::service) async fn vote_unsynced(
        &self,
        vote: &Vote,
    ) -> Result<(Result<Arc<Object>, u64>, bool), Refusal> {
        let (key, offer) = (&vote.key, vote.offer.as_ref());
        if !self.is_linearizable(key.bucket()) {
            // The proposer has a newer ring, or the wrong policy.
            return Err(self.partitions.not_holder());
        }
        self.partitions.check_access(key.token(), Access::Replica(vote.replica))?;
        if offer.is_none() {
            return self.vote_once(key, None).await;
        }
        self.partitions.writable(key.token()).await;
        self.when_there_is_room(|| self.vote_once(key, offer)).await
    }

    /// Reads the register, or votes on `offer`. Also says whether the copy is verified.
    async fn vote_once(
        &self,
        key: &Key,
        offer: Option<&Arc<Object>>,
    ) -> Result<(Result<Arc<Object>, u64>, bool), Refusal> {
        let _locked = self.lock(key).await;
        let copy = self.engine.local_copy(key).await?;
        let is_verified = copy.is_verified();
        let before = copy.into_unchecked();
        let held = before
            .as_ref()
            .filter(|held| held.is_register() || !mutant("register-ignores-plain-values"));
        let state =
            held.map(|held| BucketPolicy::Linearizable.fitted(held.clone())).unwrap_or_default();
        if event::ARE_READ && state.is_adopted() {
            event::ValueAdopted { key: key.token() }.note();
        }
        let after = match offer.map(|offer| register::vote(&state, self.floor(), offer)) {
            None | Some(Ok(None)) => return Ok((Ok(state), is_verified)),
            Some(Err(round)) => return Ok((Err(round), is_verified)),
            Some(Ok(Some(after))) => Arc::new(after),
        };
        self.keep_displaced(key, held, &after).await?;
        let change = Change {
            before: before.as_deref(),
            after: &after,
            origin: Origin::Write(time::now()),
            written_since: offer.filter(|_| !is_verified).cloned(),
        };
        drop(self.commit(key, change)?);
        Ok((Ok(after), is_verified))
    }
}

impl AnsweredHere for Vote {
    fn replica(&self) -> ReplicaId {
        self.replica
    }

    async fn answer(&self, replica: Arc<Replica>, head: RequestHead) -> Result<Voted, Refusal> {
        let Replica { engine, partitions, voting, .. } = &*replica;
        let (key, offer, access) = (&self.key, self.offer.as_ref(), Access::Replica(self.replica));
        rare::pause(event::RareLateVote::NAME).await;
        let (mut state, is_verified) = replica.vote_unsynced(self).await?;
        if let Ok(state) = &mut state {
            let batch = voting.batch_of(key).load(Ordering::Acquire);
            if !mutant("vote-is-not-synced") {
                in_time(head, engine.batch_synced(batch)).await?;
            }
            if event::ARE_READ {
                let (word, register) = (event::Word(key.word()), state.register());
                event::StateVoted { key: word, digest: event::Hash(state.digest()) }.note();
                let vote =
                    (self.replica.0.into(), (register.promised == register.accepted.ballot).into());
                event::VoteSent { round: event::Hash(key.token().0 ^ head.request_id), vote }
                    .note();
            }
            if offer.is_some_and(|offer| offer.register().accepted != Proposal::default()) {
                *state = Arc::default();
            }
        }
        // All of this is checked last: what came after the vote must not miss it.
        partitions.check_access(key.token(), access)?;
        let partition = partitions.partition_of(key.token());
        let is_voter =
            replica.may(Duty::Vote, key.token(), is_verified) || mutant("amnesiac-replica-votes");
        let marks = lock(&voting.marks);
        let fenced = marks.fenced.get(&partition).copied().unwrap_or(0);
        let is_current = |known: &Moment| known.process == voting.process && known.count >= fenced;
        let is_current = self.known.iter().any(is_current);
        if event::ARE_READ && is_voter && is_current {
            event::RegisterVoted { partition, request: head.request_id }.note();
        }
        Ok(Voted {
            moment: Moment { process: voting.process, count: marks.count },
            fence: partitions.fence(),
            is_voter,
            is_current,
            state,
            clock: None,
        })
    }
}
