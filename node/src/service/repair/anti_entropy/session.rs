//! A session with one other node. It compares the roots of many partitions at once, then exchanges
//! those that differ, a few at the same time.
//!
//! Two kinds of session use this. One compares home replicas, as the schedule wants it. The other
//! [copies](copy) a replica that moves here: then this node mirrors its holder, and drops what the
//! holder does not have.

pub(super) mod reconciliation;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::StreamExt;
use futures_util::stream;

use super::scan::{self, Steps};
use super::watermarks;
use super::{PATIENCE, Shared, lock};
use crate::domain::anti_entropy::exchange::{Exchange, ExchangeError, Step, Summary};
use crate::domain::anti_entropy::message::{Answer, Ask, Root, Verdict};
use crate::domain::anti_entropy::schedule::{Batch, Ended, Outcome};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{NodeIndex, PartitionId, RingNumber};
use crate::rpc::message::{self, Exchanged, RequestHead};
use crate::rpc::{CallError, Peer};
use crate::runtime::{mutant, rare, time};
use crate::service::cluster::calls;
use crate::service::replica::object_word;
use crate::storage::watermarks::ByPartition;
use crate::storage::{LocalCopy, ReadError};

/// Why an exchange ended early. Objects that were merged stay. The schedule begins it again.
#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Exchange(#[from] ExchangeError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Replica(#[from] Refusal),
    #[error("a key was written while it was reconciled")]
    Written,
    #[error("cannot write to the quarantine: {0}")]
    Quarantine(#[source] std::io::Error),
}

/// Comparisons with one replica.
struct Session {
    shared: Arc<Shared>,
    with: NodeIndex,
    peer: Peer,
    /// A copy may be incomplete, so recent writes are exchanged too.
    thorough: bool,
    /// The schedule's [resets](crate::domain::anti_entropy::schedule::Schedule::resets) when the
    /// session began. `None`: this node copies replicas that move here.
    resets: Option<u64>,
    /// Clients wait until this ends.
    is_urgent: bool,
    /// Bytes of objects that were moved.
    moved_bytes: AtomicU64,
    /// The other side's watermarks, where its copy had all that this one may have lost when the
    /// session began.
    intact: ByPartition,
    /// The partitions that ended as equal, if the caller wants them in place of the schedule.
    equal: Option<Mutex<BTreeSet<u32>>>,
}

/// Compares the partitions of `batch`, and tells the schedule how each ended. Returns the replica
/// that they were compared with.
pub(super) async fn run(shared: Arc<Shared>, batch: Batch) -> NodeIndex {
    let Batch { with, thorough, partitions } = batch;
    let resets = Some(shared.schedule().resets());
    // Only this node itself has no peer, and the schedule compares no node with itself.
    let Some(peer) = shared.cluster.view().peer(with).cloned() else { return with };
    let mut session = Session::new(shared, (with, peer), resets, thorough);
    match session.find_intact(&partitions).await {
        Ok(()) => session.compare(&partitions).await,
        Err(error) => session.fail(&partitions, &error),
    }
    with
}

/// Copies the differences of `partitions`, which `with` holds and which move here. Returns the
/// bytes that were moved.
pub(super) async fn copy(
    shared: Arc<Shared>,
    with: NodeIndex,
    partitions: &[u32],
    is_urgent: bool,
) -> u64 {
    let Some(peer) = shared.cluster.view().peer(with).cloned() else { return 0 };
    let session = Session { is_urgent, ..Session::new(shared, (with, peer), None, true) };
    session.compare(partitions).await;
    session.moved_bytes.into_inner()
}

/// Compares `partitions` beside the schedule. Returns those of which this copy now has all that
/// `with` had at the beginning.
pub(super) async fn exchange_with(
    shared: Arc<Shared>,
    with: NodeIndex,
    partitions: &[u32],
) -> BTreeSet<u32> {
    let Some(peer) = shared.cluster.view().peer(with).cloned() else { return BTreeSet::new() };
    let resets = Some(shared.schedule().resets());
    let session = Session::new(shared, (with, peer), resets, true);
    let session = Session { equal: Some(Mutex::default()), ..session };
    session.compare(partitions).await;
    session.equal.as_ref().map(|equal| lock(equal).clone()).unwrap_or_default()
}

impl Session {
    fn new(
        shared: Arc<Shared>,
        (with, peer): (NodeIndex, Peer),
        resets: Option<u64>,
        thorough: bool,
    ) -> Self {
        let moved_bytes = AtomicU64::new(0);
        Self {
            shared,
            with,
            peer,
            thorough,
            resets,
            is_urgent: false,
            moved_bytes,
            intact: ByPartition::new(),
            equal: None,
        }
    }

    async fn find_intact(&mut self, partitions: &[u32]) -> Result<(), SessionError> {
        if self.thorough {
            let marks = watermarks::fetch(&self.peer, partitions, self.shared.options.ask_timeout);
            for (partition, mark) in marks.await? {
                if mark.completes(&self.shared.replica, partition) {
                    self.intact.insert(partition, mark.watermark);
                }
            }
        }
        Ok(())
    }

    fn fail(&self, partitions: &[u32], error: &SessionError) {
        tracing::debug!(with = self.with.0, %error, "roots were not compared");
        for partition in partitions {
            self.note_if_broken(*partition, error);
            self.end(*partition, Outcome::Failed);
        }
    }

    /// Tells the schedule if one of its exchanges has failed on the network.
    fn note_if_broken(&self, partition: u32, error: &SessionError) {
        let is_scheduled = self.resets.is_some() && self.equal.is_none();
        if is_scheduled
            && matches!(error, SessionError::Call(CallError::Deadline | CallError::Lost(_)))
        {
            self.shared.schedule().note_broken(time::now(), partition, self.with);
        }
    }

    /// True if this copy must wait for keys that an unverified one has held back. That one sends
    /// them in its own exchange. The wait ends when nothing comes, so it cannot deadlock.
    fn waits_for_withheld(&self, partition: u32) -> bool {
        let is_coming = time::now().since(*lock(&self.shared.answering.filled_at)) < PATIENCE;
        self.thorough && is_coming && self.equal.is_none() && !self.intact.contains_key(&partition)
    }

    async fn compare(&self, partitions: &[u32]) {
        let verdicts = match self.roots(partitions).await {
            Ok(verdicts) => verdicts,
            Err(error) => return self.fail(partitions, &error),
        };
        let mut differing = Vec::new();
        for (partition, verdict) in partitions.iter().zip(verdicts) {
            match verdict {
                Some(Verdict::Equal) => self.end(*partition, Outcome::Equal),
                Some(Verdict::NotHolder) => {
                    self.note_not_holder(self.with, *partition, RingNumber::default());
                    self.end(*partition, Outcome::Failed);
                }
                Some(Verdict::NotReady) | None => self.end(*partition, Outcome::Failed),
                Some(verdict @ Verdict::Differs { .. }) => differing.push((*partition, verdict)),
            }
        }
        let exchanges =
            differing.into_iter().map(|(partition, verdict)| self.exchange(partition, verdict));
        let mut exchanges =
            stream::iter(exchanges).buffer_unordered(self.shared.options.exchanges_max);
        while exchanges.next().await.is_some() {}
    }

    /// Compares the roots of `partitions`; `None` for those without a tree on this side.
    async fn roots(&self, partitions: &[u32]) -> Result<Vec<Option<Verdict>>, SessionError> {
        let own = self.shared.replica.partitions();
        let compares = self.resets.is_some();
        let root = |partition: &u32| {
            let waits = compares && self.shared.schedule().waits_for(*partition, self.with);
            let root = |tree: &crate::domain::anti_entropy::tree::Tree| Root {
                partition: *partition,
                bits: tree.depth(),
                root: tree.root(),
                waits,
            };
            own.with_tree(*partition, |tree| tree.tree().map(root)).flatten()
        };
        let roots: Vec<Option<Root>> = partitions.iter().map(root).collect();
        let asked: Vec<Root> = roots.iter().flatten().copied().collect();
        if asked.is_empty() {
            return Ok(roots.iter().map(|_| None).collect());
        }
        let count = asked.len();
        self.shared.metrics.repair_roots.add(count as u64);
        let answer = self.ask(Ask::Roots { roots: asked }).await?;
        let Answer::Roots(verdicts) = answer else {
            return Err(ExchangeError::UnexpectedAnswer.into());
        };
        if verdicts.len() != count {
            return Err(ExchangeError::UnexpectedAnswer.into());
        }
        let mut verdicts = verdicts.into_iter();
        Ok(roots.iter().map(|root| root.and_then(|_| verdicts.next())).collect())
    }

    /// Exchanges a partition whose roots differ, and tells the schedule how that ended.
    async fn exchange(&self, partition: u32, verdict: Verdict) {
        self.shared.metrics.repair_differing.increment();
        let outcome = match self.try_exchange(partition, verdict).await {
            Ok(summary) => {
                event::ExchangeDone { partition, objects: summary.sent + summary.received }.note();
                match summary.skipped {
                    0 => Outcome::Equal,
                    _ if self.thorough && mutant("withheld-keys-count-as-equal") => Outcome::Equal,
                    _ if self.waits_for_withheld(partition) => {
                        self.shared.schedule().note_withheld(partition, self.with);
                        Outcome::Failed
                    }
                    _ => Outcome::Partial,
                }
            }
            Err(error) => {
                tracing::debug!(partition, with = self.with.0, %error, "an exchange ended early");
                event::ExchangeFailed { partition, with: self.with }.note();
                self.note_if_broken(partition, &error);
                Outcome::Failed
            }
        };
        self.end(partition, outcome);
    }

    async fn try_exchange(
        &self,
        partition: u32,
        verdict: Verdict,
    ) -> Result<Summary, SessionError> {
        let Some(mut exchange) = self.begin(partition, verdict).await? else {
            return Ok(Summary::default());
        };
        let ended = self.perform(partition, &mut exchange).await;
        if event::ARE_READ && !exchange.is_thorough() {
            let with = event::Member::named(self.shared.cluster.view().name(self.with));
            event::ExchangeShallow { partition, with }.note();
        }
        let summary = exchange.summary();
        self.shared.shipped(partition, summary);
        ended.map(|()| summary)
    }

    /// Begins an exchange; `None`: both sides are equal by now.
    async fn begin(
        &self,
        partition: u32,
        verdict: Verdict,
    ) -> Result<Option<Exchange>, SessionError> {
        let partitions = self.shared.replica.partitions();
        let begin = |verdict: &Verdict| {
            let exchange = partitions.with_tree(partition, |tree| {
                let thorough = self.thorough && !mutant("no-exchange-is-thorough");
                Exchange::begin(partition, tree.tree(), verdict, thorough)
            });
            exchange.unwrap_or(Err(ExchangeError::NotReady))
        };
        if let Some(exchange) = begin(&verdict)? {
            return Ok(Some(exchange));
        }
        // The answer about many roots had no room for the hashes of this one.
        let verdict = self.roots(&[partition]).await?.pop().flatten();
        match verdict.ok_or(ExchangeError::NotReady)? {
            Verdict::Equal => Ok(None),
            Verdict::NotReady | Verdict::NotHolder => Err(ExchangeError::NotReady.into()),
            verdict @ Verdict::Differs { .. } => {
                Ok(Some(begin(&verdict)?.ok_or(ExchangeError::UnexpectedAnswer)?))
            }
        }
    }

    /// Performs the steps of `exchange` until it is done.
    async fn perform(&self, partition: u32, exchange: &mut Exchange) -> Result<(), SessionError> {
        let engine = self.shared.replica.engine();
        let partitions = self.shared.replica.partitions();
        loop {
            rare::pause(event::RareSlowExchange::NAME).await;
            match exchange.step() {
                Step::Ask(ask) => {
                    let answer = self.ask(ask).await?;
                    let answered = partitions.with_tree(partition, |tree| {
                        exchange.answered(tree.range(), tree.tree(), answer)
                    });
                    answered.unwrap_or(Err(ExchangeError::NotReady))?;
                }
                Step::List(region) => {
                    let (held, has_more) =
                        scan::held(engine, partitions, partition, &region).await?;
                    exchange.listed(held, has_more);
                }
                Step::Merge(objects) => exchange.merged(self.merge(objects).await?),
                Step::Reconcile(keys) => self.reconcile(partition, &keys).await?,
                Step::Done => return Ok(()),
            }
        }
    }

    /// Merges objects of the other side into this replica. Returns those that are not what came.
    /// Their contexts may tell no difference: the other side may only lack that an actor is
    /// protected (`seeds/one-side-protects-an-actor.json`).
    async fn merge(
        &self,
        objects: Vec<(Key, Arc<Object>)>,
    ) -> Result<Vec<(Key, Arc<Object>)>, SessionError> {
        let replica = &self.shared.replica;
        replica.engine().caught_up().await.map_err(Refusal::from)?;
        replica.prepare_merges(&objects).await?;
        let mut steps = Steps::default();
        let mut others = Vec::new();
        for (key, object) in objects {
            steps.add(key.size_bytes() + object.size_bytes()).await;
            if event::ARE_READ {
                let from = event::Member::named(self.peer.name());
                event::ExchangeReceived { object: object_word(&key, &object), from }.note();
            }
            if mutant("pulled-objects-are-not-merged") {
                continue;
            }
            let merged = replica.merge_exchanged(&key, object.clone()).await?;
            event::ObjectHealed { key: key.token(), with: self.with }.note();
            // A copy that moves, or is unverified, may hold what was collected elsewhere.
            if merged != object && self.resets.is_some() && !replica.is_unverified(key.token()) {
                if event::ARE_READ
                    && merged.siblings() == object.siblings()
                    && merged.context() == object.context()
                {
                    event::ProtectionSentBack { key: key.token() }.note();
                }
                others.push((key, merged));
            }
        }
        Ok(others)
    }

    async fn ask(&self, ask: Ask) -> Result<Answer, SessionError> {
        self.ask_node((self.with, &self.peer), ask).await
    }

    /// Waits for a turn, asks a node, and tells the governor what that moved.
    async fn ask_node(
        &self,
        (node, peer): (NodeIndex, &Peer),
        ask: Ask,
    ) -> Result<Answer, SessionError> {
        let governor = &self.shared.governor;
        let far = self.shared.cluster.view().far_datacenter(node);
        if far.is_some() {
            time::sleep_until(governor.wide_free_at(time::now())).await;
        }
        let turn = if self.is_urgent { governor.turn_now() } else { governor.turn().await };
        let ask = self.refresh(ask).await?;
        let head = RequestHead {
            request_id: self.shared.request_ids.fetch_add(1, Ordering::Relaxed),
            deadline: time::now() + self.shared.options.ask_timeout,
        };
        let sent = bytes_of(&ask);
        let (partition, request) = (ask.partition(), message::Exchange(ask));
        let reply = calls::call(peer, head, &request).await;
        if let (Some(partition), Err(CallError::Refused(Refusal::NotHolder { ring }))) =
            (partition, &reply)
        {
            let node = if node != self.with && mutant("moved-witness-is-asked-for-ever") {
                self.with
            } else {
                node
            };
            self.note_not_holder(node, partition, *ring);
        }
        let Exchanged { clients_wait, answer } = reply?;
        let moved_bytes = sent + bytes_of_answer(&answer);
        self.moved_bytes.fetch_add(moved_bytes as u64, Ordering::Relaxed);
        self.shared.metrics.repair_bytes.add(moved_bytes as u64);
        if let Some(datacenter) = far {
            governor.wide_spent(moved_bytes);
            self.shared.metrics.far.to(datacenter).exchanged_bytes.add(moved_bytes as u64);
        }
        self.shared.spent(turn, moved_bytes, clients_wait);
        Ok(answer)
    }

    /// Replaces the objects that `ask` sends by what this replica holds now. They were read a while
    /// ago, and a tombstone may have been [collected](crate::domain::tombstones) since.
    async fn refresh(&self, ask: Ask) -> Result<Ask, SessionError> {
        let Ask::Objects { partition, put, get } = ask else { return Ok(ask) };
        let engine = self.shared.replica.engine();
        let mut now = Vec::with_capacity(put.len());
        let mut steps = Steps::default();
        for (key, object) in put {
            steps.add(key.size_bytes() + object.size_bytes()).await;
            match engine.local_copy(&key).await? {
                LocalCopy::Verified(Some(held)) => now.push((key, held)),
                LocalCopy::Verified(None) => {}
                // Only the part that `reconcile` chose may be sent of an unverified copy.
                LocalCopy::Unverified(_) => now.push((key, object)),
            }
        }
        Ok(Ask::Objects { partition, put: now, get })
    }

    /// Notes that `node` does not hold `partition`.
    fn note_not_holder(&self, node: NodeIndex, partition: u32, ring: RingNumber) {
        let cluster = &self.shared.cluster;
        let partition = PartitionId(partition);
        if let Some(home) = cluster.view().homes(partition).of_node(Some(node)) {
            cluster.note_not_holder(partition, home.replica, node, ring);
        }
    }

    fn end(&self, partition: u32, outcome: Outcome) {
        if outcome == Outcome::Failed {
            self.shared.metrics.repair_failed.increment();
        }
        if let Some(equal) = &self.equal {
            return lock(equal).extend((outcome == Outcome::Equal).then_some(partition));
        }
        let Self { with, resets, thorough, .. } = *self;
        let Some(resets) = resets else { return };
        if event::ARE_READ && thorough && outcome != Outcome::Failed {
            let with = event::Member::named(self.shared.cluster.view().name(with));
            event::PartitionCompared { partition, with }.note();
        }
        if let Some(mark) = self.intact.get(&partition).filter(|_| outcome != Outcome::Failed) {
            let mut inherited = lock(&self.shared.inherited);
            let (at, known) = inherited.entry(partition).or_default();
            if *at < resets {
                (*at, *known) = (resets, mark.clone());
            } else if *at == resets {
                known.join(mark);
            }
        }
        let ended = Ended { partition, with, resets, thorough, outcome };
        self.shared.schedule().finished(time::now(), ended);
    }
}

fn bytes_of(ask: &Ask) -> usize {
    match ask {
        Ask::Objects { put, .. } => objects_bytes(put),
        Ask::Keys { entries, .. } => entries.iter().map(|(key, _)| key.size_bytes() + 8).sum(),
        Ask::Roots { .. } | Ask::Nodes { .. } => 0,
    }
}

fn bytes_of_answer(answer: &Answer) -> usize {
    match answer {
        Answer::Objects { objects, .. } => objects_bytes(objects),
        Answer::Keys(keys) => objects_bytes(&keys.unlisted),
        Answer::Nodes(hashes) => 8 * hashes.len(),
        Answer::Roots(_) | Answer::NotReady => 0,
    }
}

fn objects_bytes(objects: &[(Key, Arc<Object>)]) -> usize {
    objects.iter().map(|(key, object)| key.size_bytes() + object.size_bytes()).sum()
}
