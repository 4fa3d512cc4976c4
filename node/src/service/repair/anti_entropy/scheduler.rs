//! The background task of anti-entropy. It begins sessions, builds trees, and marks a copy as
//! verified. The [schedule](crate::domain::anti_entropy::schedule) decides what is due.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{self, BoxFuture};
use futures_util::stream::FuturesUnordered;

use super::{Shared, lock, session};
use crate::domain::anti_entropy::partition_tree::{PartitionTree, Progress};
use crate::domain::anti_entropy::schedule::Place;
use crate::domain::event;
use crate::domain::knob;
use crate::domain::ring::NodeIndex;
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, task};
use crate::service::replica::Replica;
use crate::storage::watermarks::ByPartition;
use crate::storage::{Engine, TokenRange};

/// Longest time between two looks at the schedule.
const LOOK_MAX: Duration = Duration::from_secs(1);
/// Shortest time between two looks, unless something happens.
const LOOK_MIN: Duration = Duration::from_millis(10);
/// Bytes that one step of a scan reads.
const PAGE_BYTES: usize = 256 << 10;
/// For this long after the start, members that were not heard of yet are expected to come.
const START_TIME: Duration = Duration::from_secs(10);
/// Pause after a scan that failed.
const SCAN_RETRY: Duration = Duration::from_millis(500);
/// Time between two searches for writes that are kept apart although their range is verified. A
/// write can be kept at the moment at which its range becomes verified.
const CLEAN_EVERY: Duration = Duration::from_secs(5);

/// State of the task.
pub(super) struct Scheduler {
    shared: Arc<Shared>,
    sessions: FuturesUnordered<BoxFuture<'static, NodeIndex>>,
    /// The replicas that the sessions are with.
    partners: BTreeSet<NodeIndex>,
    /// The scan that builds trees.
    scan: Option<BoxFuture<'static, ()>>,
    /// Marks ranges as verified.
    verification: Option<BoxFuture<'static, ()>>,
    /// Removes writes that were kept apart while their range was unverified.
    cleaning: Option<BoxFuture<'static, ()>>,
    clean_at: Instant,
    /// The count of damages that the schedule knows of.
    damages: u64,
    /// What the schedule knows of the ring: its version, and the partitions that are held.
    known: (Option<u64>, Vec<u32>),
    /// The version of the holdings from which those partitions come.
    holdings_version: u64,
    /// The partners that it was told last.
    pairs: Vec<(u32, Vec<(NodeIndex, Place)>)>,
    /// When it was told.
    pairs_at: Instant,
}

impl Scheduler {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let damages = shared.replica.engine().damages();
        Self {
            shared,
            sessions: FuturesUnordered::new(),
            partners: BTreeSet::new(),
            scan: None,
            verification: None,
            cleaning: None,
            clean_at: time::now(),
            damages,
            known: (None, Vec::new()),
            holdings_version: 0,
            pairs: Vec::new(),
            pairs_at: time::now(),
        }
    }

    /// Compares partitions until the task is aborted.
    pub(super) async fn run(mut self) {
        let shared = self.shared.clone();
        let cluster = shared.cluster.clone();
        loop {
            let now = time::now();
            self.clean(now);
            self.follow_ring(now);
            self.verify(now);
            self.begin(now);
            let wake_at = self.wake_at(now);
            let changed = cluster.changed();
            tokio::select! {
                biased;
                Some(partner) = self.sessions.next() => {
                    self.partners.remove(&partner);
                }
                () = done(&mut self.scan) => self.scan = None,
                () = done(&mut self.verification) => {
                    self.verification = None;
                    self.clean_at = time::now();
                }
                () = done(&mut self.cleaning) => self.cleaning = None,
                () = shared.asked.notified() => {}
                () = changed => {}
                () = time::sleep_until(wake_at) => {}
            }
        }
    }

    fn wake_at(&self, now: Instant) -> Instant {
        let due = self.shared.schedule().due_at().unwrap_or(now + LOOK_MAX);
        // A comparison that is overdue waits for a member that is away, or for a session to end.
        if due <= now { now + LOOK_MAX / 4 } else { due.clamp(now + LOOK_MIN, now + LOOK_MAX) }
    }

    fn clean(&mut self, now: Instant) {
        if self.cleaning.is_none() && self.clean_at <= now {
            self.clean_at = now + CLEAN_EVERY;
            self.cleaning = Some(Box::pin(clean(self.shared.replica.clone())));
        }
    }

    /// Tells the schedule which partitions this node holds, and where the other replicas are.
    fn follow_ring(&mut self, now: Instant) {
        let shared = &self.shared;
        let version = Some(shared.cluster.version());
        let holdings = shared.replica.partitions().holdings_version();
        let is_same = (version, holdings) == (self.known.0, self.holdings_version);
        self.holdings_version = holdings;
        let held = (!is_same).then(|| shared.homes()).filter(|held| *held != self.known.1);
        // One replica is compared for its whole datacenter: the first that is up.
        // An unverified copy needs the present one. If it waited for one that has just gone down,
        // it would count as verified without any exchange with that datacenter.
        let is_verifying = || {
            !unverified(&shared.replica).is_empty()
                && !mutant("dead-replica-stands-for-its-datacenter")
        };
        let is_far_due = shared.cluster.view().has_far_replicas()
            && (self.pairs_at + LOOK_MAX <= now || is_verifying());
        if version == self.known.0 && held.is_none() && !is_far_due {
            return;
        }
        self.known = (version, held.unwrap_or_else(|| std::mem::take(&mut self.known.1)));
        self.pairs_at = now;
        let view = shared.cluster.view();
        if let Some(me) = view.me() {
            let ring = view.ring();
            let partitions = shared.partitions();
            let mut schedule = shared.schedule();
            if partitions != self.pairs {
                self.pairs.clone_from(&partitions);
                schedule.set_partitions(now, me, partitions);
            }
            schedule.fill(now, ring.record().is_filling().then(|| ring.number()));
        }
    }

    /// Tells the schedule which partitions are unverified, and begins to mark those as verified
    /// that were compared with every replica that is expected.
    fn verify(&mut self, now: Instant) {
        let shared = &self.shared;
        let replica = &shared.replica;
        let engine = replica.engine();
        replica.partitions().check_damage(engine);
        let damages = engine.damages();
        let has_claims = replica.partitions().all_claimed().next().is_some();
        // A partition without comparisons would count as verified, so the schedule must know it.
        let mut unverified = unverified(replica);
        let is_scheduled = |partition: &u32| self.known.1.binary_search(partition).is_ok();
        if event::ARE_READ
            && let Some(&partition) = unverified.iter().find(|partition| !is_scheduled(partition))
        {
            event::RetiredCopyStaysUnverified { partition }.note();
        }
        unverified.retain(is_scheduled);
        let again = std::mem::replace(&mut self.damages, damages) != damages;
        shared.schedule().mark_unverified(now, &unverified, again);
        lock(&shared.inherited).retain(|partition, _| unverified.contains(partition));
        if unverified.is_empty() {
            shared.is_ready.fetch_or(!has_claims, Ordering::AcqRel);
            return;
        }
        if self.verification.is_some() {
            return;
        }
        let mut verifiable = shared.schedule().verifiable(|node| is_expected(shared, node, now));
        // Nothing brings back what a sole copy has lost. If it counted as verified, its lost keys
        // would look as if they had never been written.
        if engine.has_unacknowledged_damage() && !mutant("sole-copy-hides-its-loss") {
            let schedule = shared.schedule();
            verifiable.retain(|partition| !schedule.is_sole_copy(*partition));
            // The other keys can be served meanwhile.
            if unverified.iter().all(|partition| schedule.is_sole_copy(*partition)) {
                shared.is_ready.store(true, Ordering::Release);
            }
        }
        if !verifiable.is_empty() {
            let ranges = ranges(replica, &verifiable);
            for range in &ranges {
                event::RangeCompared { first: range.first, last: range.last }.note();
            }
            let marks = inherited(shared, &verifiable);
            let marking = mark_verified(engine.clone(), ranges, marks, damages);
            let with_all: BTreeSet<u32> =
                shared.schedule().verifiable(|_| true).into_iter().collect();
            let incomplete = verifiable.iter().map(|at| (*at, !with_all.contains(at))).collect();
            let replica = replica.clone();
            self.verification = Some(Box::pin(async move {
                let without_votes = verifiable.iter().map(|partition| (*partition, false));
                let reset = replica.reset_votes(without_votes.collect(), 0).await;
                match reset.and(replica.engine().set_incomplete(incomplete).await) {
                    Ok(()) => marking.await,
                    Err(error) => {
                        tracing::warn!(%error, "cannot note what the copy may lack: trying again");
                        time::sleep(LOOK_MAX).await;
                    }
                }
            }));
        }
    }

    /// Begins the sessions and the scan that are due.
    fn begin(&mut self, now: Instant) {
        let shared = &self.shared;
        while self.sessions.len() < shared.options.sessions_max {
            let view = shared.cluster.view();
            let is_free = |node| !self.partners.contains(&node) && view.is_live(node);
            let Some(batch) = shared.schedule().next(now, is_free) else { break };
            self.partners.insert(batch.with);
            self.sessions.push(Box::pin(session::run(shared.clone(), batch)));
        }
        if self.scan.is_none() {
            let wanting = shared.replica.partitions().take_wanting();
            if !wanting.is_empty() {
                self.scan = Some(Box::pin(build_trees(shared.clone(), wanting)));
            }
        }
    }
}

/// True for a member that may be up, whether or not it can be reached: it may hold writes that no
/// other member has. Right after the start these are all members that are not known to be down. If
/// all disks of a datacenter were lost, only another datacenter has its data. So the members there
/// are expected for as long as they are unreachable.
pub(super) fn is_expected(shared: &Shared, node: NodeIndex, now: Instant) -> bool {
    let view = shared.cluster.view();
    if view.is_far(node) {
        let is_waited_for = !mutant("burnt-datacenter-answers");
        return is_waited_for && (view.is_unreachable(node) || !view.is_down(node));
    }
    let is_starting = now.since(shared.started_at) < START_TIME;
    let believed = view.is_up_or_suspect(node) || (is_starting && !view.is_down(node));
    believed || view.is_live(node)
}

/// Completes when `work` is done; never, if there is none.
async fn done(work: &mut Option<BoxFuture<'static, ()>>) {
    match work {
        Some(work) => work.await,
        None => future::pending().await,
    }
}

/// The home partitions of `replica` that are unverified.
pub(super) fn unverified(replica: &Replica) -> BTreeSet<u32> {
    let unverified_ranges = replica.engine().unverified_ranges();
    if unverified_ranges.is_empty() {
        return BTreeSet::new();
    }
    let overlaps = |partition: &u32| {
        let range = range(replica, *partition);
        // The ranges are in order, so only the first that ends in or behind this one can overlap.
        let at = unverified_ranges.partition_point(|unverified| unverified.last < range.first);
        unverified_ranges.get(at).is_some_and(|unverified| unverified.overlaps(&range))
    };
    replica.partitions().all_held().filter(overlaps).collect()
}

fn range(replica: &Replica, partition: u32) -> TokenRange {
    let tokens = replica.partitions().with_tree(partition, |holding| holding.range().tokens());
    let (first, last) = tokens.unwrap_or((TokenRange::ALL.first, TokenRange::ALL.last));
    TokenRange { first, last }
}

/// The tokens of `partitions`, which are in order. Neighbours share one range.
fn ranges(replica: &Replica, partitions: &[u32]) -> Vec<TokenRange> {
    let mut ranges: Vec<TokenRange> = Vec::new();
    for partition in partitions {
        let next = range(replica, *partition);
        match ranges.last_mut() {
            Some(range) if range.last.0 + 1 == next.first.0 => range.last = next.last,
            Some(_) | None => ranges.push(next),
        }
    }
    ranges
}

/// The watermarks that `partitions` have from now on. A copy that was rebuilt without an intact one
/// gets an empty watermark: what it lacks may have been lost.
fn inherited(shared: &Shared, partitions: &[u32]) -> ByPartition {
    let resets = shared.schedule().resets();
    let inherited = lock(&shared.inherited);
    let mark = |partition: &u32| {
        let current = inherited.get(partition).filter(|(at, _)| *at == resets);
        (*partition, current.map(|(_, mark)| mark.clone()).unwrap_or_default())
    };
    partitions.iter().map(mark).collect()
}

/// Marks `ranges` as verified, once all that exchanges brought is durable. Damage that is not among
/// the first `damages` keeps its range unverified.
async fn mark_verified(engine: Engine, ranges: Vec<TokenRange>, marks: ByPartition, damages: u64) {
    let trust = engine.promise(event::Promise::VERIFIED);
    if !mutant("copy-is-verified-before-its-sync") && engine.synced().await.is_err() {
        return;
    }
    if let Err(error) = engine.change_watermarks(|all| all.extend(marks)).await {
        tracing::warn!(%error, "cannot write the watermarks: trying again");
        return time::sleep(LOOK_MAX).await;
    }
    trust();
    let marked =
        future::join_all(ranges.iter().map(|range| engine.mark_verified(*range, damages))).await;
    for (range, marked) in ranges.iter().zip(marked) {
        if matches!(marked, Ok(true)) {
            event::RangeVerified { first: range.first, last: range.last }.note();
        }
    }
}

/// Removes writes that were kept apart, and whose keys are verified or removed now.
async fn clean(replica: Arc<Replica>) {
    let is_removed = |token| replica.partitions().is_free(token);
    if !replica.engine().drop_written_since_or(is_removed).await {
        tracing::debug!("the log takes no writes now: writes are kept apart for longer");
    }
}

/// Builds the trees that are `wanted`, one after the other. They are one piece of work, since each
/// look of the scheduler may go through all partitions.
async fn build_trees(shared: Arc<Shared>, wanted: Vec<u32>) {
    let partitions = shared.replica.partitions();
    for partition in wanted {
        // It may have been built since it was queued.
        if partitions.with_tree(partition, PartitionTree::needs_build) == Some(true) {
            build_tree(&shared, partition).await;
            // A small tree is built without any wait.
            task::yield_now().await;
        }
    }
}

/// Builds the tree of `partition` by a scan of its data, as fast as the governor allows.
async fn build_tree(shared: &Shared, partition: u32) {
    let engine = shared.replica.engine();
    let partitions = shared.replica.partitions();
    partitions.begin_build(partition);
    loop {
        let turn = shared.governor.turn().await;
        let note = |key: &_, object: &_| shared.replica.note_stamp(key, object);
        match partitions.build_page(engine, partition, knob::PAGE_BYTES.or(PAGE_BYTES), note).await
        {
            Ok((Progress::Reading, bytes)) => shared.spent(turn, bytes, false),
            Ok((Progress::Ready, bytes)) => {
                if !mutant("small-tree-costs-a-whole-turn") {
                    shared.spent(turn, bytes, false);
                }
                shared.metrics.trees_built.increment();
                event::TreeBuilt { partition }.note();
                return;
            }
            Ok((Progress::Abandoned, _)) => break,
            Err(error) => {
                tracing::debug!(partition, %error, "a tree cannot be built now");
                break;
            }
        }
        task::yield_now().await;
    }
    // Every scan meets a damaged table until compaction has rewritten it.
    time::sleep(SCAN_RETRY).await;
    partitions.scan_again(partition);
}
