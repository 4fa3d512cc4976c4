//! Hinted handoff: keeps writes for members that are away, and delivers them later.
//!
//! ```text
//! a write's owner is away ──▶ keep() on a fallback ──▶ commit log         (acked: it is durable)
//! the owner is back       ──▶ Handoff ── DeliverHint ──▶ owner: merged, durable ──▶ hint removed
//! ```
//!
//! One task delivers hints, to few owners at once, in key order, as fast as a
//! [`Pacer`](crate::domain::hint_pace) allows. A hint is removed when its owner has acked it
//! durably and it has not grown since. A crash before that delivers it again, which changes nothing
//! there.
//!
//! [`domain::handoff`](crate::domain::handoff) makes all these decisions.
//!
//! A hint that a home replica keeps for itself goes to its own copy.
//!
//! Some hints do not go to their owner:
//!
//! - The owner left the ring, or is no longer a home replica of the key. The hint goes to every
//!   home replica that the key has now, and is removed when all of them have acked it.
//! - A change of N adds or removes the owner's copy, which may be dropped with all that it has. The
//!   hint goes to every home replica too.
//! - The hint is older than [`Options::max_age`] and its owner is still away. It goes to all other
//!   home replicas, and is removed when they have acked it: anti-entropy brings the write to the
//!   owner. While one of them is away too, the hint stays, since it may be the only copy of the
//!   write. Its age is the time that this node ran since the hint last grew, so changes of the wall
//!   clock do not matter.
//!
//! Source: DeCandia et al., "Dynamo" (2007), 4.6.

mod delivery;
mod owners;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::domain::event;
use crate::domain::handoff::Progress;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{DatacenterId, ReplicaId, RingNumber};
use crate::rpc::Peer;
use crate::runtime::sync::lock;
use crate::runtime::time;
use crate::service::base::governor::Governor;
use crate::service::base::metrics::Metrics;
use crate::service::base::worker::{self, Tasks, Worker, listed};
use crate::service::replica::Replica;
use crate::storage::Ticket;
use delivery::Task;

#[doc(inline)]
pub use crate::domain::handoff::{Options, State};

/// Membership as hand-off needs it.
pub trait Owners: Send + Sync + 'static {
    /// True while the member is in the ring, up or down. When it is not, its hints go to other
    /// members.
    fn is_member(&self, owner: &str) -> bool;

    /// True if `owner` is this node.
    fn is_own(&self, _owner: &str) -> bool {
        false
    }

    /// The connection to a member; `None`: it is down or cannot be reached.
    fn live_peer(&self, owner: &str) -> Option<Peer>;

    /// The home replicas that the key has now, up or down.
    fn homes(&self, key: &Key) -> Vec<Home>;

    /// The number of this node's ring.
    fn ring(&self) -> RingNumber {
        RingNumber::default()
    }

    /// True while N changes. The home replicas of a key may then be about to give their copies up.
    fn is_resizing(&self) -> bool {
        false
    }

    /// True if a change of N adds or removes the copy that `owner` has of the key.
    fn is_provisional(&self, _owner: &str, _key: &Key) -> bool {
        false
    }

    /// The replica of the key that the member `home` must show that it holds. With an older ring,
    /// it may hold another one, and not know that a lower N has retired that.
    fn replica_to_confirm(&self, _home: &str, _key: &Key) -> Option<ReplicaId> {
        None
    }

    /// Notes that the member `from`, or this node, does not hold the key, and that it has the ring
    /// `ring`.
    fn moved(&self, key: &Key, from: Option<&str>, ring: RingNumber);

    /// The datacenter for all of which this owner's hints are kept; `None`: the owner is a node.
    fn datacenter(&self, owner: &str) -> Option<DatacenterId>;

    /// Completes when an answer of the methods above may have changed since the call. A change that
    /// is missed delays hints by [`Options::check_interval`].
    fn changed(&self) -> BoxFuture<'_, ()>;
}

/// A home replica of a key.
#[derive(Clone, Debug)]
pub enum Home {
    /// This node.
    Here,
    /// Another node.
    Peer {
        /// Its member name.
        name: Arc<str>,
        /// The connection to it.
        peer: Peer,
    },
    /// All home replicas in another datacenter.
    Far {
        /// The owner's name under which their hints are kept.
        name: Arc<str>,
        /// A node there, which passes the object on. `None`: none can be reached.
        peer: Option<Peer>,
        /// Number of replicas there.
        replicas: u8,
    },
}

/// Hints for one member, or for all of a datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptHints {
    /// The name of the member, or `@` and that of the datacenter.
    pub owner: String,
    /// Their number.
    pub count: u64,
    /// Age of the oldest one.
    pub oldest_ms: u64,
}

/// The hints for one owner, for people.
#[derive(Clone, Debug, PartialEq)]
pub struct OwnerStats {
    /// The owner's member name.
    pub owner: Arc<str>,
    /// Number of hints.
    pub count: u64,
    /// Their size in memory, in bytes.
    pub bytes: u64,
    /// When the oldest hint was stored or last grew, in Unix milliseconds.
    pub oldest_ms: u64,
    /// Hints that were delivered since there were none for this owner.
    pub delivered: u64,
    /// Hints delivered in a second, lately.
    pub rate_per_s: f64,
    /// Seconds until all are delivered at that rate; `None`: nothing was delivered lately.
    pub drain_s: Option<f64>,
    /// What becomes of them now.
    pub state: State,
}

/// Keeps `object` for `owner`, and counts it. The ticket resolves once it is durable here.
///
/// # Errors
/// [`Refusal`]: nothing is kept, so nothing may be acked.
pub fn keep(
    replica: &Replica,
    metrics: &Metrics,
    owner: &str,
    key: &Key,
    object: Arc<Object>,
) -> Result<Ticket, Refusal> {
    let kept = replica.store_hint(owner, key, object);
    count(metrics, owner, key, kept.as_ref());
    kept
}

/// Counts a hint that was stored or refused.
pub fn count<T>(metrics: &Metrics, owner: &str, key: &Key, kept: Result<&T, &Refusal>) {
    match kept {
        Ok(_) => {
            metrics.hints_stored.increment();
            event::HintStored { key: key.token(), owner: event::Member::named(owner) }.note();
        }
        Err(Refusal::NoRoom { .. }) => {
            metrics.hints_refused.increment();
            event::HintRefused { key: key.token(), owner: event::Member::named(owner) }.note();
        }
        Err(_) => {}
    }
}

/// Tells the simulator the key of the next event about a hint. Keys may share their token.
pub(in crate::service) fn note_key(key: &Key) {
    if event::ARE_READ {
        event::HintKey { key: event::Word(key.word()) }.note();
    }
}

/// The worker that delivers hints.
pub struct Handoff {
    shared: Arc<Shared>,
    tasks: Tasks,
}

/// State that the task shares with [`Handoff`].
struct Shared {
    replica: Arc<Replica>,
    progress: Mutex<BTreeMap<Arc<str>, Progress>>,
}

impl Shared {
    fn progress(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, Progress>> {
        lock(&self.progress)
    }
}

impl Handoff {
    /// Starts to deliver the hints that `replica` keeps.
    ///
    /// # Panics
    /// When `options` allow no owner, or nothing in flight.
    pub fn start(
        replica: Arc<Replica>,
        owners: Arc<dyn Owners>,
        metrics: Arc<Metrics>,
        governor: Arc<Governor>,
        options: Options,
    ) -> Self {
        assert!(options.owners_max > 0, "without owners nothing is delivered");
        let shared = Arc::new(Shared { replica, progress: Mutex::default() });
        let tasks = Tasks::default();
        tasks.spawn(Task::new(shared.clone(), owners, metrics, governor, options).run());
        Self { shared, tasks }
    }

    /// The hints for each owner, by name.
    pub fn stats(&self) -> Vec<OwnerStats> {
        let engine = self.shared.replica.engine();
        let kept = engine.hint_owners();
        let hint_now_ms = engine.hint_now_ms();
        let wall_ms = time::wall_clock_ms();
        let now = time::now();
        let progress = self.shared.progress();
        let stats = kept.into_iter().map(|kept| {
            let progress = progress.get(&kept.owner);
            let drain = progress.and_then(|progress| progress.pacer.drain(now, kept.count));
            OwnerStats {
                delivered: progress.map_or(0, |progress| progress.delivered),
                rate_per_s: progress.map_or(0.0, |progress| progress.pacer.rate_per_s(now)),
                drain_s: drain.map(|drain| drain.as_secs_f64()),
                state: progress.map_or(State::Waiting, |progress| progress.state),
                owner: kept.owner,
                count: kept.count,
                bytes: kept.bytes,
                oldest_ms: wall_ms.saturating_sub(hint_now_ms.saturating_sub(kept.oldest_ms)),
            }
        });
        stats.collect()
    }
}

impl Worker for Handoff {
    fn name(&self) -> &'static str {
        "hand-off"
    }

    fn status(&self) -> worker::Status {
        let owners = self.stats();
        let names_of = |state: State| {
            let owners = owners.iter().filter(|stats| stats.state == state);
            owners.map(|stats| &*stats.owner).collect::<Vec<_>>()
        };
        let kept: u64 = owners.iter().map(|stats| stats.count).sum();
        let delivered: u64 = owners.iter().map(|stats| stats.delivered).sum();
        let away = names_of(State::Waiting);
        let paused = names_of(State::Paused);
        let is_active = owners.len() > away.len() + paused.len();
        let doing = match kept {
            0 => "has no hints to deliver",
            _ if is_active => "delivers hints",
            _ => "keeps hints",
        };
        let all = delivered + kept;
        let progress = worker::Progress { done: delivered, all, of: "hints" };
        let waits_for = if !away.is_empty() {
            let verb = if away.len() == 1 { "is" } else { "are" };
            Some(format!("{}, which {verb} unavailable", listed(&away)))
        } else if !paused.is_empty() {
            Some(format!("{} to accept hints: the last one failed", listed(&paused)))
        } else {
            None
        };
        worker::Status {
            doing: doing.to_owned(),
            progress: (kept > 0).then_some(progress),
            waits_for,
        }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.tasks.stop())
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
