//! This node's copy of its keys: lock the key, read, mint or merge, commit.
//!
//! ```text
//! write:  lock key ─ read ─ mint dot ─ commit ─ unlock        ─ (durable)
//! store:  lock key ─ read ─ merge    ─ commit ─ unlock        ─ (durable)
//! ```
//!
//! Between the mint and the commit there is no await. A request that is dropped half-way has either
//! minted and committed, or neither, so no dot is ever used for two values. The lock is released
//! before the fsync: reads may see a write that is not durable yet, but no client is told that it
//! is. For the same reason, a merge that changes nothing is acked only once all earlier writes are
//! durable.
//!
//! | file | what |
//! |---|---|
//! | [`partitions`] | what this node holds of each partition, and who may use it |
//! | [`requests`] | answers for one replica |
//! | `policies` | the bucket policies in force |
//! | `acks` | copies that are merged and not acked yet |
//! | `minting` | clients' writes: each gets a new dot |
//! | `stamps` | the timestamps of writes, and the highest one here |
//! | `listing` | pages of listings |
//! | `contents` | whether this node holds anything of a bucket |
//! | `merging` | what other nodes send |
//! | `replacing` | what is collected or removed |
//! | `voting` | the acceptor of registers |
//! | [`watches`] | requests that wait for a write |
//! | `commit` | the step that changes data and hash tree together; all changes use it |

use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use rand::Rng as _;

use self::collected::Collected;
pub(in crate::service) use self::merging::object_word;
use self::partitions::Partitions;
use self::policies::BucketPolicies;
pub(in crate::service) use self::stamps::Stamping;
use self::voting::Voting;
use crate::config;
use crate::domain::catalog::Catalog;
use crate::domain::causality::{Actor, CausalContext, Dot, NodeId};
use crate::domain::event;
use crate::domain::key::{Key, Token};
use crate::domain::knob;
use crate::domain::mint::Minter;
use crate::domain::object::{Content, Object};
use crate::domain::policy::{Policies, Policy};
use crate::domain::refusal::Refusal;
use crate::runtime::sync::lock;
use crate::runtime::{rng, time};
use crate::storage::{Engine, LocalCopy, ReserveError, Ticket};

pub(super) mod acks;
mod collected;
mod commit;
mod contents;
mod displaced;
mod duties;
mod floor;
mod listing;
mod merging;
mod minting;
pub mod partitions;
pub(crate) mod policies;
mod replacing;
pub mod requests;
mod stamps;
mod voting;
pub mod watches;

/// Number of locks for keys. Two keys may share one, which costs a wait now and then. A lock is
/// held for a read and a commit to memory, never for a message, and for an fsync only when a value
/// is [displaced].
const KEY_LOCKS: usize = 1024;

/// How often a write that finds no room in memory waits for it and tries again.
const ROOM_TRIES: usize = 16;

/// A write as a client asks for it.
#[derive(Debug, Clone)]
pub struct Intent {
    /// The writes that the client has seen. This write replaces them, and no others.
    pub seen: CausalContext,
    /// The highest stamp of a write that the client has seen, in Unix milliseconds; 0 where
    /// siblings are kept.
    pub newest_ms: u64,
    /// The new value, or the tombstone.
    pub content: Content,
    /// When reads begin to hide it, in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

/// Limits and policies for writes. The limits hold for clients' writes alone: a replica takes all
/// that another one has minted.
#[derive(Debug, Clone)]
pub struct WriteRules {
    /// The most siblings that a write may leave under a key.
    pub siblings_max: usize,
    /// The most bytes that a write may leave under a key; one value may always be there. For why
    /// replication copes with what several coordinators add at the same time, see
    /// [`largest_object`](crate::largest_object).
    pub object_bytes_max: usize,
    /// Number of siblings from which on the operator is warned.
    pub siblings_warn: usize,
    /// Milliseconds that a context may be ahead of this node's clock where the last write wins.
    pub skew_max_ms: u64,
    /// The rules for concurrent values. They hold for replication too. These are the policies with
    /// which the replica starts: [`Replica::policy`] also knows buckets that are created later.
    pub policies: Policies,
}

impl Default for WriteRules {
    fn default() -> Self {
        Self {
            siblings_max: 100,
            object_bytes_max: config::OBJECT_BYTES_MAX,
            siblings_warn: 25,
            skew_max_ms: 86_400_000,
            policies: Policies::default(),
        }
    }
}

/// A write that the local log has accepted.
#[derive(Debug)]
pub struct Minted {
    /// The write's name.
    pub dot: Dot,
    /// The key's object with the write in it: what the other replicas are to merge.
    pub object: Arc<Object>,
    /// The context for the client.
    pub context: CausalContext,
    /// Resolves when the write is durable here.
    pub ticket: Ticket,
    /// Time that the write waited for room in memory, and for other writes of its key.
    pub queue: Duration,
}

/// This node's copy of the keys it holds.
pub struct Replica {
    engine: Engine,
    partitions: Arc<Partitions>,
    /// Each has the first epoch whose actors may be used again for its keys.
    locks: Vec<tokio::sync::Mutex<u64>>,
    minter: Mutex<Minter>,
    reserving: tokio::sync::Mutex<()>,
    /// Losses of local state that the minter knows of.
    losses_seen: Mutex<u64>,
    rules: WriteRules,
    policies: BucketPolicies,
    pruned: AtomicU64,
    highest_stamp_ms: AtomicU64,
    collected: Mutex<Collected>,
    /// What was displaced and quarantined a moment ago.
    displaced: Mutex<Collected>,
    voting: Voting,
}

impl Replica {
    /// Starts minting on `engine`, with a first block of epochs reserved durably, and without a
    /// ring.
    ///
    /// # Errors
    /// [`ReserveError`]: the reservation can't be made durable.
    pub async fn start(engine: Engine, rules: WriteRules) -> Result<Self, ReserveError> {
        Self::start_with(engine, rules, Arc::new(Partitions::none())).await
    }

    /// [`start`](Self::start), with the partitions of a ring.
    ///
    /// # Errors
    /// As of [`start`](Self::start).
    pub async fn start_with(
        engine: Engine,
        rules: WriteRules,
        partitions: Arc<Partitions>,
    ) -> Result<Self, ReserveError> {
        let block = engine.reserve_epochs(Actor::epoch_at(now_s())).await?;
        // The id belongs to this process, not to the folder. Two processes on copies of one folder
        // own the same epochs, so with one id two writes would share a dot. It costs no room, since
        // a process never uses the actors of an earlier one.
        let writer = NodeId(rng::fork("writer-id").next_u64());
        let minter = Minter::new(writer, block.first, block.through)
            .with_pruning(rules.policies.pruning())
            .told_of_pruning();
        Ok(Self {
            losses_seen: Mutex::new(losses(&engine)),
            engine,
            partitions,
            locks: (0..KEY_LOCKS).map(|_| tokio::sync::Mutex::new(0)).collect(),
            minter: Mutex::new(minter),
            reserving: tokio::sync::Mutex::new(()),
            policies: BucketPolicies::new(Catalog::of_config(&rules.policies)),
            rules,
            pruned: AtomicU64::new(0),
            highest_stamp_ms: AtomicU64::new(0),
            collected: Mutex::default(),
            displaced: Mutex::default(),
            voting: Voting::new(),
        })
    }

    /// The storage engine beneath.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Limits and policies for writes.
    pub fn rules(&self) -> &WriteRules {
        &self.rules
    }

    /// How `bucket` merges concurrent values now.
    pub fn policy(&self, bucket: &str) -> Policy {
        self.policies.of(bucket).merge_rule()
    }

    /// The bucket policies in force.
    pub(crate) fn policies(&self) -> &BucketPolicies {
        &self.policies
    }

    /// The partitions of the ring, and what this node holds of each.
    pub fn partitions(&self) -> &Arc<Partitions> {
        &self.partitions
    }

    /// This node's copy of the key, and whether it counts.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn read(&self, key: &Key) -> Result<LocalCopy, Refusal> {
        Ok(self.engine.local_copy(key).await?)
    }

    /// True if this node's copy of the keys with this token may lack acked writes.
    pub(in crate::service) fn is_unverified(&self, token: Token) -> bool {
        self.engine.unverified_ranges().iter().any(|range| range.contains(token))
    }

    /// Does `write` once memory has room for it, and again if other writers took the room. They
    /// wait for a flush, which takes milliseconds. A refusal would send the client to a node that
    /// may be away. While the disk fails, this waits as long as the caller does.
    async fn when_there_is_room<T, F: Future<Output = Result<T, Refusal>>>(
        &self,
        write: impl Fn() -> F,
    ) -> Result<T, Refusal> {
        for _ in 0..ROOM_TRIES {
            self.engine.room().await;
            match write().await {
                Err(Refusal::NoRoom { .. }) => event::RoomAwaitedAgain.note(),
                outcome => return outcome,
            }
        }
        self.engine.room().await;
        write().await
    }

    /// All hints that this node has for `key`, merged.
    pub fn hinted(&self, key: &Key) -> Option<Arc<Object>> {
        self.engine.hinted(key)
    }

    /// Merges `object` into the hint for the member `owner`. The ticket resolves once that is
    /// durable.
    ///
    /// # Errors
    /// [`Refusal::Storage`]; nothing changed.
    pub(crate) fn store_hint(
        &self,
        owner: &str,
        key: &Key,
        object: Arc<Object>,
    ) -> Result<Ticket, Refusal> {
        self.note_stamp(key, &object);
        let _allowed = self.policies.allow_store(key.bucket())?;
        self.engine.claim_space(key, None, &object)?;
        let ticket = self.engine.put_hint(owner, key, object.clone(), self.engine.hint_now_ms())?;
        if event::ARE_READ {
            for sibling in object.siblings() {
                event::SiblingHinted {
                    key: event::Word(key.word()),
                    write: event::Write(sibling.dot.word()),
                }
                .note();
            }
        }
        Ok(ticket)
    }

    async fn lock(&self, key: &Key) -> tokio::sync::MutexGuard<'_, u64> {
        // The low bits of the token: the high bits choose the partition, so neighbours differ here.
        let at = key.token().0 as usize % knob::KEY_LOCKS.or(KEY_LOCKS);
        self.locks[at].lock().await
    }

    /// Drops the oldest actors from the context of `object`. True if there were any to drop.
    fn prune(&self, key: &Key, object: &mut Arc<Object>) -> bool {
        let pruning = self.rules.policies.pruning();
        // Saves a copy of the object in most cases.
        if !object.may_be_pruned(pruning) {
            return false;
        }
        let dropped = Arc::make_mut(object).prune(pruning);
        if !dropped.is_empty() {
            lock(&self.minter).note_pruned(&dropped);
        }
        self.pruned.fetch_add(dropped.len() as u64, Ordering::Relaxed);
        for actor in &dropped {
            event::VectorPruned { key: key.token(), actor: event::Hash(actor.word()) }.note();
        }
        !dropped.is_empty()
    }

    /// Number of actors that were dropped from contexts since the start.
    pub fn pruned(&self) -> u64 {
        self.pruned.load(Ordering::Relaxed)
    }
}

/// Number of failed writes to the log and of damages so far. After each, dots that other nodes have
/// seen may be missing here.
fn losses(engine: &Engine) -> u64 {
    engine.failures() + engine.damages()
}

/// The wall clock in Unix seconds.
fn now_s() -> u64 {
    time::wall_clock_ms() / 1000
}

/// The bytes of key and value together: what `limits.pair_bytes` bounds.
pub fn pair_bytes(key: &Key, value: &Bytes) -> usize {
    key.size_bytes() + value.len()
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
