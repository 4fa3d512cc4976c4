//! Answers the questions of the driver: what this node holds and hints, and what it removes.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};

use super::{STEP_KEYS, lock};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{PartitionId, RingNumber};
use crate::domain::tombstones::message::{Answer, HINTS_ONLY, Process, Question, Survey};
use crate::domain::tombstones::{RunningTime, TICK};
use crate::rpc::message::RequestHead;
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, task};
use crate::service::base::metrics::Metrics;
use crate::service::cluster::Cluster;
use crate::service::gossip::generation::Generation;
use crate::service::replica::Replica;
use crate::storage::watermarks::ByPartition;
use crate::storage::{LocalCopy, TokenRange};

/// Answers the questions of other members.
pub struct Answering {
    pub(super) replica: Arc<Replica>,
    pub(super) cluster: Arc<Cluster>,
    metrics: Arc<Metrics>,
    running: Mutex<RunningTime>,
    generation: Arc<Generation>,
    /// This process.
    process: Process,
    /// The watermarks that collections wait to have saved. One write of the file serves all.
    unsaved: Arc<Mutex<Vec<Weak<ByPartition>>>>,
}

impl Answering {
    pub(super) fn new(
        replica: Arc<Replica>,
        cluster: Arc<Cluster>,
        metrics: Arc<Metrics>,
        generation: Arc<Generation>,
    ) -> Self {
        let identity = replica.engine().identity();
        let process = Process { node: identity.node, generation: identity.generation };
        Self {
            replica,
            cluster,
            metrics,
            running: Mutex::default(),
            generation,
            process,
            unsaved: Arc::default(),
        }
    }

    /// Counts for how long this process runs. Never returns.
    pub(super) async fn count_running_time(self: Arc<Self>) {
        let mut last = time::now();
        loop {
            time::sleep(TICK).await;
            let now = time::now();
            lock(&self.running).tick(now.since(last));
            last = now;
        }
    }

    /// Answers one question of a member that has the ring `ring`.
    pub async fn answer(
        self: Arc<Self>,
        head: RequestHead,
        ring: RingNumber,
        question: Question,
    ) -> Result<Answer, Refusal> {
        let view = self.cluster.view();
        if ring != view.ring().number() || view.me().is_none() {
            return Err(self.replica.partitions().not_holder());
        }
        let answer = match question {
            Question::Survey { partitions, entries } => {
                self.survey(head.deadline, &partitions, &entries).await
            }
            Question::Collect { entries } => self.collect(&entries).await,
        };
        answer.ok_or_else(|| Refusal::Storage { reason: "no answer now".into() })
    }

    fn ran_ms(&self) -> u64 {
        u64::try_from(lock(&self.running).ran().as_millis()).unwrap_or(u64::MAX)
    }

    /// Says which `entries` this node holds exactly, and for which `partitions` it keeps hints.
    /// `None`: it cannot say now.
    async fn survey(
        &self,
        deadline: Instant,
        partitions: &[u32],
        entries: &[(Key, u64)],
    ) -> Option<Answer> {
        let began_ms = self.ran_ms();
        let view = self.cluster.view();
        let ring = view.ring();
        let engine = self.replica.engine();
        if partitions.iter().any(|partition| *partition >= ring.partitions()) {
            return None;
        }
        let range = |partition: &u32| {
            let (first, last) = ring.token_range(PartitionId(*partition));
            TokenRange { first, last }
        };
        let ranges: Vec<TokenRange> = partitions.iter().map(range).collect();
        let both = partitions.iter().zip(engine.hinted_ranges(&ranges));
        let mut hinted: BTreeSet<u32> =
            both.filter(|(_, hinted)| *hinted).map(|(partition, _)| *partition).collect();
        // In a closed ring, an owner that is told any key of a partition is told all of the round.
        // So a hint that cannot be delivered need not hold up the other keys.
        if ring.record().is_closed() {
            for (key, _) in entries {
                hinted.remove(&view.partition_of(key).0);
            }
        }
        if !hinted.is_empty() && mutant("survey-hides-hints") {
            hinted.clear();
        }
        // A write that waits for room in memory may carry an old object. It can wait longer than
        // any request lasts, so it must end before this node answers.
        time::timeout_at(deadline, engine.room()).await.ok()?;
        let mut held = Vec::new();
        for (place, (key, digest)) in entries.iter().enumerate() {
            yield_after_step(place).await;
            if self.agrees(key, *digest).await?
                && (!self.has_hint(key) || mutant("hinted-key-is-confirmed"))
            {
                held.push(place as u32);
                if event::ARE_READ {
                    event::TombstoneConfirmed { key: key.token(), digest: event::Hash(*digest) }
                        .note();
                }
            }
        }
        // The answer must still be true after a loss of power.
        let trust = engine.promise(event::Promise::SURVEY);
        time::timeout_at(deadline, engine.synced()).await.ok()?.ok()?;
        trust();
        let generation = self.generation.now();
        self.generation.request_raise();
        let process = self.process;
        let hinted = hinted.into_iter().collect();
        let ended_ms = self.ran_ms();
        Some(Answer::Survey(Survey { process, generation, began_ms, ended_ms, hinted, held }))
    }

    /// True if this node holds `key` as the driver expects. `None`: it cannot read the key.
    async fn agrees(&self, key: &Key, digest: u64) -> Option<bool> {
        let is_held = || self.replica.partitions().held(key.token()).is_some();
        if digest == HINTS_ONLY && !is_held() {
            return Some(true);
        }
        let copy = self.replica.engine().local_copy(key).await.ok()?;
        let LocalCopy::Verified(Some(object)) = copy else { return Some(false) };
        let is_dead = object.collectable_at_ms().is_some_and(|at| at <= time::wall_clock_ms());
        Some(is_held() && object.digest() == digest && is_dead)
    }

    fn has_hint(&self, key: &Key) -> bool {
        let token = TokenRange { first: key.token(), last: key.token() };
        self.replica.engine().hinted_ranges(&[token]).contains(&true)
    }

    /// Lets the watermarks cover the entries that this node holds exactly, and returns those.
    async fn raise_watermarks<'a>(&self, entries: &'a [(Key, u64)]) -> Option<Vec<&'a (Key, u64)>> {
        let engine = self.replica.engine();
        let pruning = self.replica.rules().policies.pruning();
        let view = self.cluster.view();
        let mut raised = ByPartition::new();
        let (mut held, mut floor) = (Vec::new(), 0);
        for (place, entry @ (key, digest)) in entries.iter().enumerate() {
            yield_after_step(place).await;
            if let LocalCopy::Verified(Some(object)) = engine.local_copy(key).await.ok()?
                && (object.digest() == *digest || mutant("collection-removes-newer-writes"))
            {
                raised.entry(view.partition_of(key).0).or_default().add(&object, pruning);
                floor = floor.max(if object.is_register() { object.floor() } else { 0 });
                held.push(entry);
            }
        }
        if floor > 0 {
            engine
                .change_registers(move |saved| saved.floor = saved.floor.max(floor))
                .await
                .ok()?;
            event::FloorRaised { floor }.note();
        }
        let (raised, unsaved) = (Arc::new(raised), self.unsaved.clone());
        lock(&unsaved).push(Arc::downgrade(&raised));
        let raise = move |marks: &mut ByPartition| {
            let others = std::mem::take(&mut *lock(&unsaved));
            // Its own are joined in any case: an earlier write that had them may have failed.
            for raised in others.iter().filter_map(Weak::upgrade).chain([raised]) {
                for (partition, mark) in raised.iter() {
                    marks.entry(*partition).or_default().join(mark);
                }
            }
        };
        engine.change_watermarks(raise).await.ok().map(|()| held)
    }

    /// Removes each entry that this node still holds exactly.
    async fn collect(&self, entries: &[(Key, u64)]) -> Option<Answer> {
        let mut count = 0;
        for (place, (key, digest)) in self.raise_watermarks(entries).await?.into_iter().enumerate()
        {
            yield_after_step(place).await;
            if self.replica.collect(key, *digest).await.ok()? {
                event::TombstoneCollected { key: key.token(), digest: event::Hash(*digest) }.note();
                count += 1;
            }
        }
        self.metrics.tombstones_collected.add(u64::from(count));
        Some(Answer::Collected(count))
    }
}

/// Keys in memory are read without waiting, which would hold up every request of this thread.
async fn yield_after_step(place: usize) {
    if (place + 1).is_multiple_of(STEP_KEYS) {
        task::yield_now().await;
    }
}
