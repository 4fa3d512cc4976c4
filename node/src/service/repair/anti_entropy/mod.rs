//! Anti-entropy: home replicas compare what they hold and merge what differs, without any client.
//!
//! ```text
//! writes ──▶ trees ◀── scans         scheduler: which partitions are due?
//!              ▲                        │
//!              │                        ▼
//!  answering ──┘ ◀─── questions ─── session with one other replica ──▶ replica
//! ```
//!
//! [`domain::anti_entropy`](crate::domain::anti_entropy) decides what is compared when, what is
//! asked, and when a copy is verified. This module does it: `scheduler` is the task that begins
//! sessions and scans, `session` talks to one replica, [`answering`] answers. The trees belong to
//! the [replica](crate::service::replica::partitions).
//!
//! What it costs: the [`governor`](crate::service::base::governor) limits the bytes of objects that
//! are moved. Equal partitions cost one small message for up to 256 of them.
//!
//! A node whose data folder is new, restored or damaged holds an unverified copy, which does not
//! count in reads. It reports that it is not ready until it has compared that copy with all
//! replicas that are up. It still coordinates requests and takes writes, so after [`PATIENCE`]
//! without any comparison it reports that it is ready.

pub mod answering;
mod completion;
mod scan;
mod scheduler;
mod session;
pub(in crate::service) mod watermarks;

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::BoxFuture;
use rand::Rng as _;
use tokio::sync::Notify;

use self::answering::Answering;
use self::scheduler::Scheduler;
use crate::domain::anti_entropy::exchange::Summary;
use crate::domain::anti_entropy::partners::{Candidate, OwnCopy};
use crate::domain::anti_entropy::schedule::{Place, Schedule};
use crate::domain::ring::{Home, NodeIndex, PartitionId, RingNumber};
use crate::domain::throttle::Turn;
use crate::domain::tombstones::watermark::Watermark;
use crate::rpc::Peer;
use crate::runtime::rng;
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};
use crate::service::base::governor::Governor;
use crate::service::base::metrics::Metrics;
use crate::service::base::worker::{Progress, Status, Tasks, Worker};
use crate::service::cluster::Cluster;
use crate::service::replica::Replica;
use crate::storage::quarantine::Entries;

/// Limits of anti-entropy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Every two home replicas compare each partition at least this often.
    pub period: Duration,
    /// Sessions with other replicas at the same time.
    pub sessions_max: usize,
    /// Exchanges of one session at the same time.
    pub exchanges_max: usize,
    /// Time for an answer.
    pub ask_timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            period: Duration::from_secs(60),
            sessions_max: 4,
            exchanges_max: 4,
            ask_timeout: Duration::from_secs(5),
        }
    }
}

/// Time without any comparison after which a node reports that it is ready although its copy is
/// unverified.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// Pause after a hand-off that failed.
const HAND_OFF_RETRY: Duration = Duration::from_millis(100);

/// One home partition, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionStats {
    /// Its number.
    pub partition: u32,
    /// Root of its tree; `None`: the tree is being built.
    pub root: Option<u64>,
    /// Keys in the tree.
    pub keys: u64,
    /// This copy may lack acked writes.
    pub unverified: bool,
    /// Objects that exchanges begun here sent and received since the start.
    pub shipped: (u64, u64),
    /// The other home replicas, and how long ago this node compared the partition with each.
    /// `None`: it did not since the start.
    pub compared: Vec<(String, Option<Duration>)>,
}

/// The worker that compares replicas and merges what differs.
pub struct AntiEntropy {
    shared: Arc<Shared>,
    tasks: Tasks,
}

/// State that the task shares with its sessions and [`AntiEntropy`].
struct Shared {
    replica: Arc<Replica>,
    cluster: Arc<Cluster>,
    metrics: Arc<Metrics>,
    governor: Arc<Governor>,
    options: Options,
    answering: Arc<Answering>,
    schedule: Arc<Mutex<Schedule>>,
    shipped: Mutex<BTreeMap<u32, (u64, u64)>>,
    /// For unverified partitions: the watermarks of the intact copies that they were rebuilt from,
    /// with the schedule's resets at that time.
    inherited: Mutex<BTreeMap<u32, (u64, Watermark)>>,
    /// Held while values are dropped, so that two sessions do not quarantine the same ones.
    reconciling: tokio::sync::Mutex<()>,
    request_ids: AtomicU64,
    started_at: Instant,
    /// When data was last compared or scanned; at first, the start.
    compared_at: Mutex<Instant>,
    /// This copy was verified at some time, or the node no longer waits for that.
    is_ready: AtomicBool,
    /// Wakes the task when an operator asks for a comparison.
    asked: Notify,
}

impl Shared {
    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        lock(&self.schedule)
    }

    /// Takes note of the bytes that were read or moved in `turn`. `others_wait`: clients of the
    /// other side wait.
    fn spent(&self, turn: Turn, bytes: usize, others_wait: bool) {
        self.governor.spent(turn, bytes, others_wait);
        *lock(&self.compared_at) = time::now();
    }

    /// The other home replicas of `partition` that are live.
    fn other_homes(&self, partition: u32) -> Vec<(NodeIndex, Peer)> {
        let view = self.cluster.view();
        let homes = view.homes(PartitionId(partition));
        let live = homes.iter().map(|home| home.node).filter(|node| view.is_live(*node));
        live.filter_map(|node| Some((node, view.peer(node)?.clone()))).collect()
    }

    /// The partitions that this node holds, each with the nodes that it is compared with.
    fn partitions(&self) -> Vec<(u32, Vec<(NodeIndex, Place)>)> {
        let view = self.cluster.view();
        let ring = view.ring();
        let partitions = self.replica.partitions();
        let record = ring.record();
        let unverified = scheduler::unverified(&self.replica);
        let others = |partition: u32| {
            let held = partitions.holding(partition).replica;
            let candidate = |home: &Home| Candidate {
                node: home.node,
                datacenter: ring.datacenter_of(home.replica),
                is_own: home.replica == held,
                is_down: view.is_down(home.node),
                is_new: record.is_new(home.replica),
            };
            let homes: Vec<_> = view.homes(PartitionId(partition)).iter().map(candidate).collect();
            let own = OwnCopy {
                datacenter: ring.datacenter_of(held),
                is_unverified: unverified.contains(&partition),
                is_resizing: record.resize.is_some(),
                has_far: view.has_far_replicas(),
            };
            (partition, own.partners(&homes))
        };
        self.homes().into_iter().map(others).collect()
    }

    /// The partitions of which this node holds a replica of the ring, ascending. A retired replica
    /// is compared with none: it gets no writes, and tombstones are collected without it.
    fn homes(&self) -> Vec<u32> {
        let (view, partitions) = (self.cluster.view(), self.replica.partitions());
        let is_in_ring = |replica| view.ring().slot(replica).is_some();
        partitions.having(|holding| holding.served().is_some_and(is_in_ring)).collect()
    }

    fn shipped(&self, partition: u32, summary: Summary) {
        let (sent, received) = (summary.sent, summary.received);
        self.metrics.repair_sent.add(sent);
        self.metrics.repair_received.add(received);
        let mut shipped = lock(&self.shipped);
        let counts = shipped.entry(partition).or_default();
        *counts = (counts.0 + sent, counts.1 + received);
    }
}

impl AntiEntropy {
    /// Starts to compare what `replica` holds with the other home replicas in `cluster`. A node
    /// that holds no partitions has nothing to do.
    pub fn start(
        replica: Arc<Replica>,
        cluster: Arc<Cluster>,
        metrics: Arc<Metrics>,
        governor: Arc<Governor>,
        options: Options,
    ) -> Self {
        let now = time::now();
        let partitions = replica.partitions();
        let holds_data = partitions.all_claimed().chain(partitions.all_held()).next().is_some();
        let schedule = Arc::new(Mutex::new(Schedule::new(options.period)));
        let answering =
            Answering::new(replica.clone(), metrics.clone(), governor.clone(), schedule.clone());
        let shared = Arc::new(Shared {
            replica,
            cluster,
            metrics,
            governor,
            options,
            answering: Arc::new(answering),
            schedule,
            shipped: Mutex::default(),
            inherited: Mutex::default(),
            reconciling: tokio::sync::Mutex::default(),
            request_ids: AtomicU64::new(rng::fork("exchange-request-id").next_u64()),
            started_at: now,
            compared_at: Mutex::new(now),
            is_ready: AtomicBool::new(!holds_data),
            asked: Notify::new(),
        });
        let tasks = Tasks::default();
        tasks.spawn(Scheduler::new(shared.clone()).run());
        tasks.spawn(completion::run(shared.clone()));
        Self { shared, tasks }
    }

    /// The answering side.
    pub fn answering(&self) -> &Arc<Answering> {
        &self.shared.answering
    }

    /// True once this node has verified its copy, or has waited for that long enough. Later damage
    /// changes nothing.
    pub fn is_ready(&self) -> bool {
        let shared = &self.shared;
        if shared.is_ready.load(Ordering::Acquire) {
            return true;
        }
        let gives_up = time::now().since(*lock(&shared.compared_at)) >= PATIENCE;
        if gives_up {
            shared.is_ready.store(true, Ordering::Release);
        }
        gives_up
    }

    /// Withdraws that, for a directory that turns out to be old before the node serves.
    pub(crate) fn await_verification(&self) {
        *lock(&self.shared.compared_at) = time::now();
        self.shared.is_ready.store(false, Ordering::Release);
    }

    /// Compares a partition, or all, with every other home replica now. Returns false if it is no
    /// home partition of this node.
    pub(crate) fn compare_now(&self, partition: Option<u32>) -> bool {
        let partitions = self.shared.replica.partitions();
        if partition.is_some_and(|partition| !partitions.all_held().any(|held| held == partition)) {
            return false;
        }
        self.shared.schedule().request(time::now(), partition);
        self.shared.asked.notify_one();
        true
    }

    /// True if all copies were filled in `ring`.
    pub fn is_filled(&self, ring: RingNumber) -> bool {
        let homes = self.shared.partitions();
        let me = self.shared.cluster.view().me();
        me.is_none_or(|me| self.shared.schedule().is_filled(ring, me, &homes))
    }

    /// True while a comparison that an operator asked for is not done, or a copy may be incomplete.
    pub fn is_busy(&self) -> bool {
        let now = time::now();
        self.shared.replica.old_partitions() > 0
            || self
                .shared
                .schedule()
                .is_busy(|node| scheduler::is_expected(&self.shared, node, now))
    }

    /// The nodes with which an exchange broke and has not succeeded since, and the earliest time.
    pub(in crate::service) fn broken(&self) -> BTreeMap<NodeIndex, Instant> {
        let mut earliest = BTreeMap::new();
        for (with, at) in self.shared.schedule().broken() {
            let known = earliest.entry(with).or_insert(at);
            *known = at.min(*known);
        }
        earliest
    }

    /// The home partitions that are unverified.
    pub fn unverified(&self) -> Vec<u32> {
        scheduler::unverified(&self.shared.replica).into_iter().collect()
    }

    /// Number of unverified home partitions, and of all home partitions. Both include those that
    /// the node does not serve yet.
    pub fn progress(&self) -> (usize, usize) {
        let replica = &self.shared.replica;
        let claimed = replica.partitions().all_claimed().count();
        let held = replica.partitions().all_held().count();
        (claimed + scheduler::unverified(replica).len(), claimed + held)
    }

    /// Every home partition.
    pub fn stats(&self) -> Vec<PartitionStats> {
        let shared = &self.shared;
        let now = time::now();
        let unverified = scheduler::unverified(&shared.replica);
        let shipped = lock(&shared.shipped).clone();
        let schedule = shared.schedule();
        let partitions = shared.replica.partitions();
        let view = shared.cluster.view();
        let stats = |partition: u32| {
            let tree = partitions
                .with_tree(partition, |h| h.tree().map(|tree| (tree.root(), tree.keys())));
            let tree = tree.flatten();
            let ago = |at: Option<Instant>| at.map(|at| now.since(at));
            let compared = schedule.done_at(partition);
            PartitionStats {
                partition,
                root: tree.map(|(root, _)| root),
                keys: tree.map_or(0, |(_, keys)| keys),
                unverified: unverified.contains(&partition),
                shipped: shipped.get(&partition).copied().unwrap_or_default(),
                compared: compared
                    .map(|(with, at)| (view.name(with).to_owned(), ago(at)))
                    .collect(),
            }
        };
        partitions.all_held().map(stats).collect()
    }

    /// Copies the differences of `partitions` from their holder, since they move here. Returns the
    /// bytes that came. `is_urgent`: clients wait for it.
    pub async fn copy(&self, holder: NodeIndex, partitions: &[u32], is_urgent: bool) -> u64 {
        session::copy(self.shared.clone(), holder, partitions, is_urgent).await
    }

    /// Compares `partitions` with the home replicas on `node` now. Returns those of which this copy
    /// then has all that the other had.
    pub(in crate::service) async fn exchange_with(
        &self,
        node: NodeIndex,
        partitions: &[u32],
    ) -> BTreeSet<u32> {
        session::exchange_with(self.shared.clone(), node, partitions).await
    }

    /// Takes the watermarks of `partitions` from their holder, durably, after they were copied.
    /// False: that failed.
    pub(in crate::service) async fn copy_watermarks(
        &self,
        holder: &Peer,
        partitions: &[u32],
    ) -> bool {
        let fetched = watermarks::fetch(holder, partitions, self.shared.options.ask_timeout);
        let Ok(fetched) = fetched.await else { return false };
        let theirs = fetched.into_iter().map(|(partition, mark)| (partition, mark.watermark));
        self.shared.replica.engine().change_watermarks(|marks| marks.extend(theirs)).await.is_ok()
    }

    /// Offers `entries` of an older copy to the home replicas of `partition`, before this node
    /// removes them. False if that still fails at `deadline`.
    pub(in crate::service) async fn hand_off(
        &self,
        partition: u32,
        entries: &Entries,
        deadline: Instant,
    ) -> bool {
        while let Err(error) =
            session::reconciliation::hand_off(&self.shared, partition, entries).await
        {
            tracing::debug!(partition, %error, "cannot hand data of an older copy off");
            if time::now() >= deadline {
                return false;
            }
            time::sleep(HAND_OFF_RETRY).await;
        }
        true
    }

    /// How fast objects may be moved.
    pub fn pace(&self) -> crate::service::base::governor::Pace {
        self.shared.governor.pace()
    }
}

impl Worker for AntiEntropy {
    fn name(&self) -> &'static str {
        "anti-entropy"
    }

    fn status(&self) -> Status {
        let (unverified, partitions) = self.progress();
        let (doing, done, all, of) = if unverified > 0 {
            ("verifies this node's copy", partitions - unverified, partitions, "partitions")
        } else {
            let (done, all) = self.shared.schedule().progress(time::now());
            ("compares partitions with other replicas", done, all, "comparisons")
        };
        let progress = Progress { done: done as u64, all: all as u64, of };
        let pace = self.pace();
        let slowed = (pace.clients_wait && done < all).then(|| {
            let megabytes = |bytes: u64| bytes as f64 / 1e6;
            format!(
                "clients: while they wait it moves {:.1} MB/s at most, not {:.1}",
                megabytes(pace.bytes_per_s),
                megabytes(pace.bytes_per_s_max),
            )
        });
        let absent = self.shared.cluster.absent_members().filter(|_| done < all);
        Status {
            doing: doing.to_owned(),
            progress: (all > 0).then_some(progress),
            waits_for: absent.or(slowed),
        }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.tasks.stop())
    }
}
