//! Answers other home replicas, and nodes that copy a replica of this one. It performs what
//! [`domain::anti_entropy::answering`](crate::domain::anti_entropy::answering) decides. Only the
//! holder of a partition answers about it.
//!
//! Only a few questions that read data are answered at the same time. Others are refused, and asked
//! again later. Each answer says whether clients of this node wait, so that the asker slows down.

use std::sync::{Arc, Mutex};

use tokio::sync::Semaphore;

use super::lock;
use super::scan::{self, Steps};
use crate::domain::anti_entropy::answering;
use crate::domain::anti_entropy::message::{Answer, Ask, HASHES_MAX, OBJECTS_BYTES, Root, Verdict};
use crate::domain::anti_entropy::partition_tree::PartitionTree;
use crate::domain::anti_entropy::schedule::Schedule;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::knob;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::rpc::message::{Exchanged, RequestHead};
use crate::runtime::{mutant, time};
use crate::service::base::governor::Governor;
use crate::service::base::metrics::Metrics;
use crate::service::replica::Replica;
use crate::storage::LocalCopy;

/// Questions about keys and objects that are answered at the same time.
const READS_MAX: usize = 8;
/// Time after which a refused asker may try again.
const RETRY_MS: u32 = 100;

/// Answers questions about the partitions of one replica.
pub struct Answering {
    replica: Arc<Replica>,
    metrics: Arc<Metrics>,
    governor: Arc<Governor>,
    schedule: Arc<Mutex<Schedule>>,
    reads: Semaphore,
    /// When another replica last sent objects for an unverified copy; at first, the start.
    pub(super) filled_at: Mutex<time::Instant>,
}

impl Answering {
    /// Answers for `replica`. `schedule` knows what it still lacks.
    pub fn new(
        replica: Arc<Replica>,
        metrics: Arc<Metrics>,
        governor: Arc<Governor>,
        schedule: Arc<Mutex<Schedule>>,
    ) -> Self {
        let filled_at = Mutex::new(time::now());
        Self { replica, metrics, governor, schedule, filled_at, reads: Semaphore::new(READS_MAX) }
    }

    /// Answers one question.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn answer(&self, head: RequestHead, ask: Ask) -> Result<Exchanged, Refusal> {
        let partition = ask.partition();
        self.check_held(partition)?;
        self.metrics.repair_answers.increment();
        let engine = self.replica.engine();
        let partitions = self.replica.partitions();
        partitions.check_damage(engine);
        let reads_data = matches!(ask, Ask::Keys { .. } | Ask::Objects { .. });
        let permit = self.reads.try_acquire();
        if reads_data && permit.is_err() {
            return Err(Refusal::Overloaded { retry_after_ms: RETRY_MS });
        }
        let answer = match ask {
            Ask::Roots { roots } => Ok(Answer::Roots(self.compare(&roots))),
            Ask::Nodes { partition, level, to, parents } => {
                let nodes =
                    |tree: &PartitionTree| answering::nodes(tree.tree(), level, to, &parents);
                let hashes = partitions.with_tree(partition, nodes).flatten();
                Ok(hashes.map_or(Answer::NotReady, Answer::Nodes))
            }
            Ask::Keys { partition, thorough, region, entries } => {
                let held = scan::held(engine, partitions, partition, &region).await;
                held.map_err(Refusal::from).map(|(held, has_more)| {
                    let cut = held.last().filter(|_| has_more).map(|held| held.key.clone());
                    Answer::Keys(answering::keys(&entries, &held, cut, thorough))
                })
            }
            Ask::Objects { partition, put, get } => self.objects(head, partition, put, &get).await,
        };
        drop(permit);
        // The replica may have moved meanwhile, and its data may be gone.
        self.check_held(partition)?;
        answer.map(|answer| Exchanged { clients_wait: self.governor.clients_wait(), answer })
    }

    /// Checks that this node holds `partition`, if the question is about a single one.
    fn check_held(&self, partition: Option<u32>) -> Result<(), Refusal> {
        let partitions = self.replica.partitions();
        match partition {
            Some(partition) if !partitions.is_held(partition) => Err(partitions.not_holder()),
            Some(_) | None => Ok(()),
        }
    }

    /// Compares the asker's roots with the trees of this replica.
    fn compare(&self, roots: &[Root]) -> Vec<Verdict> {
        let partitions = self.replica.partitions();
        let mut room = knob::EXCHANGE_HASHES.or(HASHES_MAX / 4);
        let mut compare = |asked: &Root| {
            if asked.waits
                && lock(&self.schedule).gets_from_far(asked.partition)
                && (partitions.is_held(asked.partition) || mutant("former-holder-says-to-wait"))
            {
                return Verdict::NotReady;
            }
            let compare = |tree: &PartitionTree| answering::root(tree.tree(), *asked, &mut room);
            let verdict =
                partitions.with_tree(asked.partition, compare).unwrap_or(Verdict::NotHolder);
            if partitions.is_held(asked.partition) { verdict } else { Verdict::NotHolder }
        };
        roots.iter().map(&mut compare).collect()
    }

    /// Merges the objects in `put`, and reads the keys in `get`. The answer holds these, and every
    /// merged object that is more than what the asker sent. If `get` is just the first key of
    /// `put`, the asker is about to remove its copy, and the answer waits for a sync.
    async fn objects(
        &self,
        head: RequestHead,
        partition: u32,
        put: Vec<(Key, Arc<Object>)>,
        get: &[Key],
    ) -> Result<Answer, Refusal> {
        let engine = self.replica.engine();
        let tokens = self.replica.partitions().with_tree(partition, |tree| tree.range().tokens());
        let unverified_ranges =
            tokens.map_or_else(Vec::new, |tokens| scan::unverified_in(engine, tokens));
        let is_unverified = |key: &Key| scan::is_unverified(&unverified_ranges, key.token());
        let mut objects = Vec::new();
        let mut bytes = 0;
        let mut steps = Steps::default();
        engine.caught_up().await?;
        if put.iter().any(|(key, _)| is_unverified(key)) {
            *lock(&self.filled_at) = time::now();
        }
        let is_read_back = matches!((put.first(), get), (Some((key, _)), [only]) if key == only);
        self.replica.prepare_merges(&put).await?;
        let mut acks = Vec::new();
        for (key, object) in put {
            steps.add(key.size_bytes() + object.size_bytes()).await;
            let merged = self.replica.merge_exchanged(&key, object.clone()).await?;
            if event::ARE_READ && is_read_back {
                let (key, digest) = (event::Word(key.word()), event::Hash(merged.digest()));
                acks.push(event::HandOffAcked { key, digest });
            }
            if merged != object
                && bytes < knob::EXCHANGE_BYTES.or(OBJECTS_BYTES)
                && !is_unverified(&key)
            {
                bytes += key.size_bytes() + merged.size_bytes();
                objects.push((key, merged));
            }
        }
        if is_read_back {
            let written = engine.barrier();
            if !mutant("hand-off-is-not-synced") {
                engine.batch_synced(written.batch()).await?;
            }
            for ack in acks {
                ack.note();
            }
        }
        let mut looked_at = 0;
        let mut unverified = get.iter().any(is_unverified);
        for key in get {
            if time::now() >= head.deadline
                || (bytes >= knob::EXCHANGE_BYTES.or(OBJECTS_BYTES) && !objects.is_empty())
            {
                break;
            }
            let copy = engine.local_copy(key).await?;
            // This very read may have met damage.
            unverified |= !copy.is_verified();
            let object = match copy {
                LocalCopy::Verified(object) => object,
                LocalCopy::Unverified(_) => engine.written_since(key),
            };
            let object_bytes = object.as_ref().map_or(0, |object| object.size_bytes());
            steps.add(key.size_bytes() + object_bytes).await;
            if let Some(object) = object {
                bytes += key.size_bytes() + object_bytes;
                objects.push((key.clone(), object));
            }
            looked_at += 1;
        }
        Ok(Answer::Objects { objects, looked_at, unverified })
    }
}
