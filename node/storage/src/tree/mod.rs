//! The objects of this node, as a log-structured merge tree.
//!
//! ```text
//! write ──► memtable ──► sealed memtables ──► tables of level 0 ──► tables of levels 1 to 6
//!               full          flush task               compaction
//! ```
//!
//! A read looks from left to right and takes the first version that it finds. What lies beneath the
//! memtable is a [`View`], which never changes: a flush or a compaction puts another one in its
//! place.
//!
//! Invariants:
//! - Two sealed memtables wait at most, besides those of a start. Then writers
//!   [wait](self::backpressure), and are refused if there is no room.
//! - A memtable is sealed with a batch, so each batch is in one memtable as a whole.
//!
//! What this module does not do: it does not merge versions of a key, and does not know which of
//! them count. Source: O'Neil et al., "The Log-Structured Merge-Tree" (1996).

mod backpressure;
pub(super) mod flush;
pub(super) mod memtable;
pub(super) mod merge;
mod sharded;
pub(super) mod slices;
pub(super) mod store;
pub(super) mod version;

use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::{Bytes, BytesMut};
use tokio::sync::Notify;

use self::memtable::Memtable;
use self::version::{ObsoleteFiles, Sealed, Version, View};
use super::Options;
use super::commits::Commits;
use super::commits::group_commit::{Pending, Urgency, record_bytes_max};
use super::log::record::Record;
use super::stats::Stats;
use super::verified::ranges::UnverifiedRanges;
use starling_domain::event;
use starling_domain::key::Key;
use starling_domain::object::Object;
use starling_runtime::mutant;
use starling_runtime::sync::lock;

/// Memtables that wait to become tables, at most, besides those of a start.
const SEALED_MAX: usize = 2;

/// A memtable is sealed once this many times its largest size was logged since the last one was.
const LOG_SHARE: u64 = 2;

/// While level 0 is this deep, no table is added: compaction must catch up first.
const LEVEL0_MAX: usize = 24;

/// The result of a lookup in memory.
#[derive(Debug)]
pub(super) enum MemoryLookup {
    /// The object, encoded, and whether the key is unverified.
    Found(Bytes, bool),
    /// Nothing. The object may be in this view.
    Beneath(Arc<View>),
}

/// Entries of the memtable, in order and encoded, with the view beneath it at the same moment.
#[derive(Debug)]
pub(super) struct MemoryPage {
    pub(super) entries: Vec<(Key, Bytes)>,
    pub(super) view: Arc<View>,
    /// The memtable may have more behind the last entry.
    pub(super) more: bool,
}

/// The memtable and the view beneath it.
#[derive(Debug)]
pub(super) struct Tree {
    commits: Arc<Commits>,
    memory: Mutex<Memory>,
    pub(super) obsolete: Arc<ObsoleteFiles>,
    /// Wakes the flush task.
    pub(super) flush_task: Arc<Notify>,
    /// Wakes compaction.
    compaction: Notify,
}

/// The memtable and the view, under the lock of the tree.
#[derive(Debug)]
pub(super) struct Memory {
    memtable: Memtable,
    memtable_bytes_max: u64,
    /// Number of the first batch whose puts may be in the memtable.
    first_batch: u64,
    /// All that is beneath the memtable.
    view: Arc<View>,
    closed: bool,
    flush_task: Arc<Notify>,
    work: TableWork,
}

/// Counters of flushes and compactions since the start.
#[derive(Debug, Default)]
struct TableWork {
    /// Reads of single keys, beside which compaction works less.
    reads: u64,
    flushes: u64,
    flushed_bytes: u64,
    is_compacting: bool,
    /// All puts through this batch are to be in one level.
    reclaim_through: Option<u64>,
    /// Keys that were removed since that was last asked for.
    removals: u64,
    compactions: u64,
    compacted_bytes: u64,
    failures: u64,
    /// Why no table can be written now; `None`: it can.
    stalled: Option<Arc<str>>,
}

impl Memory {
    /// Seals the memtable, even an empty one, if it keeps a [long log](LOG_SHARE): a node that
    /// takes only hints writes no table, and its log would never lose its front.
    pub(super) fn shorten_log(&mut self, pending: &mut Pending) {
        let is_long = pending.bytes_since_cut() > self.memtable_bytes_max.saturating_mul(LOG_SHARE);
        if is_long && self.view.sealed.is_empty() {
            self.seal(pending);
        }
    }

    /// Puts an empty memtable in the place of this one, which waits to become a table. All puts of
    /// batches up to here are in it or in tables, and none of a later batch is.
    fn seal(&mut self, pending: &mut Pending) {
        let last_batch = pending.cut();
        let batches = (self.first_batch, last_batch);
        self.first_batch = last_batch + 1;
        let mut memtable = std::mem::take(&mut self.memtable);
        self.memtable.use_again(memtable.take_spare(), self.memtable_bytes_max);
        event::MemtableSealed { keys: memtable.len(), bytes: memtable.bytes() }.note();
        let mut view = View::clone(&self.view);
        view.sealed.insert(0, Arc::new(Sealed { memtable, batches }));
        self.view = Arc::new(view);
        self.flush_task.notify_one();
    }

    /// Puts `object` under `key`, in the memtable and in the open batch.
    pub(super) fn put(
        &mut self,
        pending: &mut Pending,
        key: &Key,
        object: &Object,
        urgency: Urgency,
    ) {
        self.work.removals += u64::from(object.is_empty());
        let encoded = self.memtable.insert(key, object);
        let encode = |out: &mut BytesMut| Record::encode_put(key, &encoded, out);
        pending.push_put(record_bytes_max(key, object), urgency, encode);
    }
}

impl Tree {
    /// A tree with these contents. `first_batch` is the first one whose puts may be in `memtable`.
    pub(super) fn new(
        options: &Options,
        commits: Arc<Commits>,
        (memtable, first_batch): (Memtable, u64),
        view: View,
        obsolete: Arc<ObsoleteFiles>,
    ) -> Self {
        // The count of the last process is gone. In a settled tree this is too low to matter.
        let upper = view.version.levels.iter().rev().skip(1).flatten();
        let upper = memtable.len() as u64 + upper.map(|live| live.meta.entries).sum::<u64>();
        let last = view.version.levels.last().into_iter().flatten();
        let removals = upper.saturating_sub(last.map(|live| live.meta.entries).sum::<u64>() / 2);
        let flush_task = Arc::new(Notify::new());
        let memory = Memory {
            memtable,
            memtable_bytes_max: options.memtable_bytes,
            first_batch,
            view: Arc::new(view),
            closed: false,
            flush_task: flush_task.clone(),
            work: TableWork { removals, ..TableWork::default() },
        };
        Self {
            commits,
            memory: Mutex::new(memory),
            obsolete,
            flush_task,
            compaction: Notify::new(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Memory> {
        lock(&self.memory)
    }

    /// Refuses reads from here on.
    pub(super) fn close(&self) {
        self.lock().closed = true;
        self.obsolete.removal_task.notify_one();
        self.flush_task.notify_one();
        self.compaction.notify_one();
    }
}

/// Reads of memory. `None`: the engine is closed.
impl Tree {
    pub(super) fn look_up(&self, key: &Key) -> Option<MemoryLookup> {
        let mut memory = self.lock();
        memory.work.reads += 1;
        if memory.closed {
            return None;
        }
        Some(match memory.memtable.get(key) {
            Some(object) => {
                let is_unverified = memory.view.unverified_ranges.contains(key.token());
                MemoryLookup::Found(object, is_unverified)
            }
            None => MemoryLookup::Beneath(memory.view.clone()),
        })
    }

    /// Up to `count` entries of the memtable between the bounds, of about `budget` bytes.
    pub(super) fn page(
        &self,
        range: (Bound<&Key>, Bound<&Key>),
        count: usize,
        budget: u64,
    ) -> Option<MemoryPage> {
        let memory = self.lock();
        if memory.closed {
            return None;
        }
        let mut entries = Vec::new();
        let left = memory.memtable.page(range, count, budget.max(1), &mut entries);
        let more = left == 0 || entries.len() == count;
        Some(MemoryPage { entries, view: memory.view.clone(), more })
    }

    /// The first key of the last `count` entries of the memtable between the bounds (`None`: it has
    /// fewer), and the view beneath it.
    pub(super) fn begin_of_last(
        &self,
        range: (Bound<&Key>, Bound<&Key>),
        count: usize,
    ) -> Option<(Option<Key>, Arc<View>)> {
        let memory = self.lock();
        let begin = || (memory.memtable.begin_of_last(range, count), memory.view.clone());
        (!memory.closed).then(begin)
    }

    /// The present view.
    pub(super) fn view(&self) -> Arc<View> {
        self.lock().view.clone()
    }
}

/// Sealing for others.
impl Tree {
    /// Seals the memtable unless it is empty, and returns the view: all objects as they are now.
    /// `None`: too many memtables are sealed, or the engine is closed.
    pub(super) fn seal_now(&self) -> Option<Arc<View>> {
        self.commits.with(|pending| {
            let mut memory = self.lock();
            if memory.closed {
                return None;
            }
            if memory.memtable.len() > 0 {
                if memory.view.sealed.len() >= SEALED_MAX {
                    return None;
                }
                memory.seal(pending);
                pending.wake_writer();
            }
            Some(memory.view.clone())
        })
    }

    /// Waits until [`seal_now`](Self::seal_now) may work.
    pub(super) async fn flushed(&self) {
        let notified = self.commits.room.notified();
        let is_full = {
            let memory = self.lock();
            !memory.closed && memory.view.sealed.len() >= SEALED_MAX
        };
        if is_full {
            notified.await;
        }
    }
}

/// The side of flushes and compactions.
impl Tree {
    /// The oldest sealed memtable, if level 0 has room for its table.
    pub(super) fn next_to_flush(&self) -> Option<Arc<Sealed>> {
        let memory = self.lock();
        let level0 = memory.view.version.level0_depth(memory.memtable_bytes_max);
        memory.view.sealed.last().filter(|_| level0 < LEVEL0_MAX).cloned()
    }

    /// True while a flush that has written `done` of `all` entries is ahead of the memtable: a
    /// smaller part of that one is full.
    pub(super) fn has_time_to_flush(&self, done: u64, all: u64) -> bool {
        let memory = self.lock();
        let (full, full_max) = (memory.memtable.bytes(), memory.memtable_bytes_max);
        let is_ahead = u128::from(full) * u128::from(all) < u128::from(done) * u128::from(full_max);
        is_ahead && memory.view.sealed.len() < SEALED_MAX
    }

    /// Puts `version` in the place of the present one. `flushed` is the memtable that is in one of
    /// its tables now.
    pub(super) fn install(&self, version: Version, flushed: Option<&Arc<Sealed>>) {
        let version = Arc::new(version);
        let mut memory = self.lock();
        let mut view = View::clone(&memory.view);
        view.version = version;
        if let Some(flushed) = flushed {
            let before = view.sealed.len();
            view.sealed.retain(|sealed| !Arc::ptr_eq(sealed, flushed));
            assert_eq!(view.sealed.len() + 1, before, "the flushed memtable was not there");
        }
        let old = std::mem::replace(&mut memory.view, Arc::new(view));
        drop(memory);
        // Outside of the lock: it may be the last holder of a memtable.
        drop(old);
        if !mutant("flush-wakes-no-writers") {
            self.commits.room.notify_waiters();
        }
        self.flush_task.notify_one();
        self.compaction.notify_one();
    }

    /// Replaces the unverified ranges by what `change` makes of them. Reads wait meanwhile, so a
    /// count that `change` raises is seen by all who see the new ranges.
    pub(super) fn change_unverified(
        &self,
        change: impl FnOnce(&UnverifiedRanges) -> UnverifiedRanges,
    ) {
        let mut memory = self.lock();
        let changed = change(&memory.view.unverified_ranges);
        if *memory.view.unverified_ranges != changed {
            let mut view = View::clone(&memory.view);
            view.unverified_ranges = Arc::new(changed);
            memory.view = Arc::new(view);
        }
    }

    pub(super) fn wake_compaction(&self) {
        self.compaction.notify_one();
    }

    /// Waits until there may be something to compact.
    pub(super) async fn compaction_wake(&self) {
        self.compaction.notified().await;
    }

    /// Gives the chunks of a memtable that is gone to the present one.
    pub(super) fn use_again(&self, chunks: Vec<BytesMut>) {
        let mut memory = self.lock();
        let bytes_max = memory.memtable_bytes_max;
        memory.memtable.use_again(chunks, bytes_max);
    }

    /// Counts a memtable that was written to a table.
    pub(super) fn count_flush(&self, bytes: u64) {
        let work = &mut self.lock().work;
        work.flushes += 1;
        work.flushed_bytes += bytes;
        work.stalled = None;
    }

    /// Counts bytes that a compaction wrote, and the compaction itself once it is finished.
    pub(super) fn count_compaction(&self, bytes: u64, finished: bool) {
        let work = &mut self.lock().work;
        work.compacted_bytes += bytes;
        work.compactions += u64::from(finished);
        work.stalled = None;
    }

    /// Says whether tables are being merged.
    pub(super) fn set_compacting(&self, is_compacting: bool) {
        self.lock().work.is_compacting = is_compacting;
    }

    /// Asks that all tables and sealed memtables become one level.
    pub(super) fn begin_reclaiming(&self) {
        let mut memory = self.lock();
        (memory.work.reclaim_through, memory.work.removals) = (Some(memory.first_batch - 1), 0);
        self.compaction.notify_one();
    }

    /// Notes that this is done for the puts `through` that batch.
    pub(super) fn end_reclaiming(&self, through: u64) {
        self.lock().work.reclaim_through.take_if(|asked| *asked == through);
    }

    pub(super) fn is_reclaiming(&self) -> bool {
        self.lock().work.reclaim_through.is_some()
    }

    /// The last batch whose puts are to be in one level, once they are all in tables.
    pub(super) fn reclaim_through(&self) -> Option<u64> {
        let memory = self.lock();
        let is_flushed = |through: &u64| memory.view.sealed.iter().all(|s| s.batches.0 > *through);
        memory.work.reclaim_through.filter(is_flushed)
    }

    pub(super) fn reads(&self) -> u64 {
        self.lock().work.reads
    }

    pub(super) fn removals(&self) -> u64 {
        self.lock().work.removals
    }

    /// Counts a flush, a compaction or an edit of the manifest that failed and is tried again.
    pub(super) fn count_failure(&self, reason: String) {
        let work = &mut self.lock().work;
        work.failures += 1;
        work.stalled = Some(reason.into());
    }

    pub(super) fn add_stats(&self, stats: &mut Stats) {
        let view = {
            let memory = self.lock();
            stats.keys = memory.memtable.len() as u64;
            stats.memtable_bytes = memory.memtable.bytes();
            stats.flushes = memory.work.flushes;
            stats.flushed_bytes = memory.work.flushed_bytes;
            stats.compacting = memory.work.is_compacting;
            stats.compactions = memory.work.compactions;
            stats.compacted_bytes = memory.work.compacted_bytes;
            stats.table_failures = memory.work.failures;
            stats.tables_stalled.clone_from(&memory.work.stalled);
            memory.view.clone()
        };
        stats.sealed = view.sealed.len() as u64;
        stats.memtable_bytes += view.sealed_bytes();
        stats.keys += view.sealed.iter().map(|sealed| sealed.memtable.len() as u64).sum::<u64>();
        stats.tables_level0 = view.version.levels.first().map_or(0, |level| level.len() as u64);
        for live in view.version.tables() {
            stats.tables += 1;
            stats.table_bytes += live.meta.bytes;
            stats.keys += live.meta.entries;
        }
        stats.unverified_ranges = view.unverified_ranges.ranges().len() as u64;
    }
}
