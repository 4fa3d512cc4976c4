//! Coordinates one request: chooses replicas, waits for enough replies, and answers.
//!
//! ```text
//! GET   any node coordinates: own copy first, then R-1 other home replicas, and one more each
//!       time they are slow; merge the replies; answer; repair stale replicas.              read
//!       With the context of a client: ask more of them until the answer covers it.      after
//!       Or wait for a write that is not in it.                                          watch
//! PUT   a home replica coordinates: mint and log here, send a copy to every other home replica,
//!       or to a fallback if that one is away; answer after W durable acks.
//!                                                                       write, sending, copies
//!       It takes its time first.                                                       stamping
//!       Any other node forwards to the first home replica that takes the write. If that one is
//!       lost before it answers, the sender gathers the acks itself.                     forward
//!       One node of each other datacenter gets the copy for all replicas there.            far
//!       A write that replaces all values first looks for them.                         replaced
//! PATCH any node coordinates: read, then send the renewed object like a write.            renew
//!       In a linearizable bucket, each of these runs by Paxos.                        register
//! list  a page of keys from each of R home replicas; merge; answer; repair.                list
//! ```
//!
//! In a strict request (the default) only home replicas count. In a sloppy one fallbacks count too:
//! in a write if they hold it durably with a hint, in a read if they hold the key for a home
//! replica that is away. A fallback that holds nothing never counts.
//!
//! A replica that cannot be reached is asked again until the request's deadline, but no longer than
//! [`Timeouts::unreachable`]. So a request that cannot meet its quorum fails soon and frees its
//! memory. Work that goes on after an answer is bounded too (`BACKGROUND_MAX`).
//!
//! Requests ask for replicas, not for nodes. If a replica has just moved, the node that held it
//! says so, and `ask_holder` asks the next one that may hold it.
//!
//! Sources: `DeCandia` et al., "Dynamo" (2007), sections 4.5 and 4.6.

mod bulk;
mod few;
pub mod hot_keys;
mod kv;
mod listing;
pub(crate) mod registers;
mod timeline;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::Rng as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::hot_keys::HotKeys;
use self::kv::forward;
use self::kv::forward::RecentWrites;
use self::listing::census;
use self::registers::register;
use self::timeline::SlowLog;
use super::base::metrics::Metrics;
use super::base::turns::Turns;
use super::cluster::Cluster;
use super::cluster::bulk::PeerRequest;
use super::replica::Replica;
use super::replica::requests::AnsweredHere;
use crate::domain::event;
use crate::domain::key::{Key, Token};
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{NodeIndex, PartitionId, ReplicaId, Ring};
use crate::rpc::message::{FetchHinted, RequestHead};
use crate::rpc::{CallError, NotSent, Peer, Retry, local_time};
use crate::runtime::mutant;
use crate::runtime::rng;
use crate::runtime::time::{self, Instant};

pub use self::kv::after::After;
pub(crate) use self::kv::before_write::Basis;
pub use self::kv::inspect::Copy;
pub use self::kv::write::Wanted;
pub(crate) use self::listing::census::{Scope, Totals};
pub(crate) use self::listing::complete::Counted;
pub(crate) use self::listing::list::{Registers, Scanned};

/// How long a coordinator waits.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// Time for which an unreachable replica is tried again within one request.
    pub unreachable: Duration,
    /// Time without enough replies after which a read asks one more replica.
    pub slow_read: Duration,
    /// Time without an ack of a home replica after which a write asks a fallback as well.
    pub slow_ack: Duration,
    /// Time without an answer of another datacenter after which a hint for it is kept.
    pub slow_far_ack: Duration,
    /// Least time for which the copies of a write are sent, even if its client has gone.
    pub copies: Duration,
    /// Pause between two tries.
    pub retry_pause: Duration,
    /// Time from which on a request is logged as slow. Zero: never.
    pub slow_request: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            unreachable: Duration::from_millis(1500),
            slow_read: Duration::from_millis(50),
            slow_ack: Duration::from_millis(300),
            slow_far_ack: Duration::from_secs(1),
            copies: Duration::from_secs(3),
            retry_pause: Duration::from_millis(25),
            slow_request: Duration::from_millis(500),
        }
    }
}

impl Timeouts {
    /// How often a replica is called again, from now on.
    fn retry(&self) -> Retry {
        Retry { give_up_at: time::now() + self.unreachable, pause: self.retry_pause }
    }
}

/// Limit of the read repairs, and of the writes with unsent copies, that go on after their clients
/// were answered. Further ones are counted. Such copies become hints. Such repairs are dropped: the
/// next read repairs too.
pub(crate) const BACKGROUND_MAX: usize = 4096;

/// Pause between two warnings about keys with many siblings.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

/// Time for which reads ask a node last after it has answered that its copy is unverified. Asking
/// it first would cost a further call for each read.
const UNVERIFIED_FOR: Duration = Duration::from_secs(1);

/// Places in which nodes are noted that answered so.
const UNVERIFIED_PLACES: usize = 256;

/// Coordinates requests for any key.
pub struct Coordinator {
    cluster: Arc<Cluster>,
    replica: Arc<Replica>,
    metrics: Arc<Metrics>,
    timeouts: Timeouts,
    background: Arc<Semaphore>,
    census_calls: Semaphore,
    /// When a key with many siblings was last logged, in nanoseconds of the monotonic clock; 0:
    /// never.
    warned_ns: AtomicU64,
    slow_log: SlowLog,
    hot_keys: HotKeys,
    /// The id of the next write that is forwarded, or of the next search for a holder.
    write_ids: AtomicU64,
    recent: Mutex<RecentWrites>,
    proposing: register::Proposing,
    restoring: Turns<()>,
    /// When each node last answered that its copy is unverified, in nanoseconds of the monotonic
    /// clock; 0: never. A node's place is the low bits of its index, so two may share one.
    unverified_ns: [AtomicU64; UNVERIFIED_PLACES],
}

impl Coordinator {
    /// Makes the coordinator of the requests that come to this node.
    pub fn new(
        cluster: Arc<Cluster>,
        replica: Arc<Replica>,
        metrics: Arc<Metrics>,
        timeouts: Timeouts,
    ) -> Self {
        Self {
            cluster,
            replica,
            metrics,
            timeouts,
            background: Arc::new(Semaphore::new(BACKGROUND_MAX)),
            census_calls: Semaphore::new(census::CENSUS_CALLS_MAX),
            warned_ns: AtomicU64::new(0),
            slow_log: SlowLog::default(),
            hot_keys: HotKeys::default(),
            write_ids: AtomicU64::new(rng::fork("write ids").next_u64()),
            recent: Mutex::default(),
            proposing: register::Proposing::default(),
            restoring: Turns::default(),
            unverified_ns: std::array::from_fn(|_| AtomicU64::new(0)),
        }
    }

    /// The members that requests go to.
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// This node's data.
    pub fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    /// The keys that clients of this node use most.
    pub(crate) fn hot_keys(&self) -> &HotKeys {
        &self.hot_keys
    }

    /// The home replica of `token` that this node holds. A replica that a change of N has retired
    /// is none: its data stays for a while, but gets no more writes.
    pub(super) fn own_replica(&self, token: Token) -> Option<ReplicaId> {
        let held = self.replica.partitions().held(token)?;
        let is_retired = self.cluster.view().ring().slot(held).is_none();
        if is_retired && event::ARE_READ {
            event::RetiredReplicaPassedOver { key: token }.note();
        }
        (!is_retired).then_some(held)
    }

    /// Notes that `node` has answered that its copy is unverified.
    fn note_unverified(&self, node: NodeIndex) {
        let at = &self.unverified_ns[usize::from(node.0) % UNVERIFIED_PLACES];
        at.store(time::now().as_nanos().max(1), Ordering::Relaxed);
    }

    /// True if `node` has lately answered that its copy is unverified.
    fn was_unverified(&self, node: NodeIndex, now: Instant) -> bool {
        let at =
            self.unverified_ns[usize::from(node.0) % UNVERIFIED_PLACES].load(Ordering::Relaxed);
        if mutant("unverified-peer-stays-last") {
            return at > 0;
        }
        at > 0 && now.since(Instant::from_nanos(at)) < UNVERIFIED_FOR
    }

    /// Sends `request` to the node that holds its replica of `partition`, wherever that is. Repeats
    /// it while that node cannot be reached or refuses for a temporary reason. Returns the node
    /// that was asked last.
    async fn ask_holder<C: PeerRequest + AnsweredHere>(
        &self,
        head: RequestHead,
        partition: PartitionId,
        request: &C,
    ) -> (Option<NodeIndex>, Result<C::Reply, CallError>) {
        let retry = self.timeouts.retry();
        let give_up_at = retry.give_up_at.min(head.deadline);
        let mut question = None;
        loop {
            // Taken anew each time: the ring may have changed.
            let view = self.cluster.view();
            let Some(node) = view.holder(partition, request.replica()) else {
                return (None, Err(NotSent::NotConnected.into()));
            };
            let answer = match view.peer(node) {
                Some(peer) => view.key_windows(node).call(peer, head, request, retry).await,
                None => request.answer(self.replica.clone(), head).await.map_err(Into::into),
            };
            let Err(CallError::Refused(Refusal::NotHolder { ring })) = answer else {
                return (Some(node), answer);
            };
            event::ReplicaMoved { partition: partition.0, from: node }.note();
            // The operations of a batch share their request id, so each search gets its own.
            let question = *question.get_or_insert_with(|| {
                self.write_ids.fetch_add(forward::ID_STEP, Ordering::Relaxed)
            });
            // A replica that is new in the ring has no earlier holder to ask.
            if view.ring().candidates(partition, request.replica()).len() > 1 {
                event::AskedInVain { question, at: node }.note();
            } else {
                event::OnlyCandidateRefused { question, at: node }.note();
            }
            self.cluster.note_not_holder(partition, request.replica(), node, ring);
            // A replica has no holder for some milliseconds while it is handed over.
            if time::now() + retry.pause >= give_up_at {
                return (Some(node), answer);
            }
            if self.cluster.view().holder(partition, request.replica()) == Some(node) {
                time::sleep(retry.pause).await;
            } else {
                time::sleep(retry.pause / 8).await;
            }
        }
    }

    /// Calls `ask`, which asks replicas, until the [fence](crate::domain::ring::RingRecord::fence)
    /// stays the same meanwhile. A node that was removed may have answered, or nodes under the next
    /// step to another N. Replies from before a suspend do not count either: their values may be
    /// deleted and collected by now.
    async fn fenced<T, F: Future<Output = Result<T, Refusal>>>(
        &self,
        ask: impl Fn() -> F,
    ) -> Result<T, Refusal> {
        loop {
            let (view, began) = (self.cluster.view(), local_time());
            let has_new_fence = |ring: &Ring| {
                if mutant("removed-node-counts-in-reads") {
                    return ring.record().resized != view.ring().record().resized;
                }
                ring.record().fence() != view.ring().record().fence()
            };
            tokio::select! {
                biased;
                answer = ask() => {
                    let has_slept = local_time().may_have_slept_since(began);
                    if !has_new_fence(self.cluster.view().ring()) && !has_slept {
                        return answer;
                    }
                }
                // Replies that will not count are not worth a round trip over the WAN.
                () = self.await_ring(has_new_fence), if view.has_far_replicas() => {}
            }
        }
    }

    /// Asks `peer` for its hints of `key`. If it refuses an older ring, this node gets the newer
    /// one and asks again.
    async fn fetch_hinted(
        &self,
        peer: &Peer,
        head: RequestHead,
        key: &Key,
    ) -> Result<Option<Arc<Object>>, CallError> {
        let request = FetchHinted { key: key.clone() };
        let retry = self.timeouts.retry();
        loop {
            let known = self.cluster.view().ring().number();
            let reply = peer.call_with_retry(head, &request, retry).await;
            let Err(CallError::Refused(Refusal::NotHolder { ring: newer })) = reply else {
                return reply;
            };
            if newer <= known || mutant("newer-ring-silences-a-fallback") {
                return reply;
            }
            let adopted = self.await_ring(|ring| ring.number() >= newer);
            if time::timeout_at(retry.give_up_at.min(head.deadline), adopted).await.is_err() {
                return reply;
            }
        }
    }

    /// Waits until this node has a ring that meets `condition`.
    async fn await_ring(&self, condition: impl Fn(&Ring) -> bool) {
        while !condition(self.cluster.view().ring()) {
            self.cluster.changed().await;
        }
    }

    /// Counts a key that has many siblings after a write, and sometimes logs one.
    fn note_siblings(&self, key: &Key, siblings: usize) {
        if siblings < self.replica.rules().siblings_warn {
            return;
        }
        self.metrics.many_siblings.increment();
        event::ManySiblings { key: key.token(), siblings }.note();
        let now = time::now();
        let last_ns = self.warned_ns.load(Ordering::Relaxed);
        if last_ns > 0 && now.since(Instant::from_nanos(last_ns)) < WARNING_PAUSE {
            return;
        }
        self.warned_ns.store(now.as_nanos().max(1), Ordering::Relaxed);
        tracing::warn!(
            %key, siblings, limit = self.replica.rules().siblings_max,
            "the key has many siblings: its writers should send the context of their last read; \
             see starling conflicts"
        );
    }

    pub(crate) fn work_in_flight(&self) -> [(&'static str, usize); 4] {
        [
            ("background tasks", BACKGROUND_MAX - self.background.available_permits()),
            ("census calls", census::CENSUS_CALLS_MAX - self.census_calls.available_permits()),
            ("queues of proposals", self.proposing.queued_keys()),
            ("queues of imports", self.restoring.keys()),
        ]
    }

    /// Permits one piece of work to go on after its client was answered. `None`: there is too much.
    fn background_permit(&self) -> Option<OwnedSemaphorePermit> {
        let permit = self.background.clone().try_acquire_owned().ok();
        if permit.is_none() {
            self.metrics.background_skipped.increment();
        }
        permit
    }

    /// Counts a request that did not get enough replies, and returns its refusal.
    fn unmet(&self, deadline: Instant, required: u8, received: u8, hinted: u8) -> Refusal {
        if time::now() >= deadline {
            self.metrics.deadline_exceeded.increment();
            Refusal::DeadlineExceeded { required, received, hinted }
        } else {
            self.metrics.quorum_unmet.increment();
            Refusal::QuorumUnmet { required, received, hinted }
        }
    }
}
