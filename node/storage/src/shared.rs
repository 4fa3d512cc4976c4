//! The state of an open engine, which its callers and its background tasks share.
//!
//! Each part has one owner with a lock of its own. A write that changes several parts locks them in
//! this order: [`Commits`], [`HintStore`], [`Tree`]. [`Verification`] comes before them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

use super::Options;
use super::commits::group_commit::{Urgency, record_bytes_max};
use super::commits::{Commits, Ticket};
use super::disk_watch::Headroom;
use super::error::WriteError;
use super::hints::{HintStore, Hints, Update};
use super::log::replay::Segment;
use super::loss_mark::LossMark;
use super::stats::Stats;
use super::tree::Tree;
use super::tree::memtable::Memtable;
use super::tree::version::{ObsoleteFiles, View};
use super::verified::Verification;
use super::verified::written_since::THIS_COPY;
use super::witness::Witness;
use starling_domain::event;
use starling_domain::key::Key;
use starling_domain::object::Object;

/// A write to this node's copy of a key.
#[derive(Clone, Debug)]
pub struct Write<'a> {
    /// The key.
    pub key: &'a Key,
    /// The object that takes the place of the present one. An empty object removes the key.
    pub object: &'a Object,
    /// Whether a caller waits until the write is durable.
    pub urgency: Urgency,
    /// For an unverified copy: the write alone, with all that its writer had seen. It is
    /// [kept apart](super::Engine::written_since) as well, merged with earlier ones.
    pub written_since: Option<Arc<Object>>,
}

impl<'a> Write<'a> {
    /// A write to a verified copy.
    pub fn new(key: &'a Key, object: &'a Object, urgency: Urgency) -> Self {
        Self { key, object, urgency, written_since: None }
    }
}

/// The contents of a folder, for an engine that starts.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) memtable: Memtable,
    /// Number of the first batch whose puts may be in the memtable.
    pub(super) first_batch: u64,
    pub(super) hints: Hints,
    pub(super) view: View,
    pub(super) segments: Vec<Segment>,
    pub(super) obsolete: Arc<ObsoleteFiles>,
    pub(super) loss: LossMark,
}

/// The parts of the state, by owner.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: Options,
    pub(super) commits: Arc<Commits>,
    pub(super) tree: Arc<Tree>,
    pub(super) hints: HintStore,
    pub(super) verification: Verification,
    pub(super) loss: LossMark,
    pub(super) headroom: Headroom,
    pub(super) witness: Witness,
    written_since_refused: AtomicU64,
    /// True once the folder is free: another process may have it.
    has_ended: AtomicBool,
    end: Notify,
}

impl Shared {
    /// Starts behind batch `durable`, with what was found in the folder.
    pub(super) fn new(options: Options, durable: u64, contents: Contents) -> Self {
        let Contents { memtable, first_batch, hints, view, segments, obsolete, loss } = contents;
        let commits = Arc::new(Commits::new(options, durable, segments.into()));
        let memtable = (memtable, first_batch);
        let tree = Arc::new(Tree::new(&options, commits.clone(), memtable, view, obsolete));
        Self {
            options,
            loss,
            hints: HintStore::new(options, commits.clone(), tree.clone(), hints),
            verification: Verification::new(commits.clone(), tree.clone()),
            commits,
            tree,
            headroom: Headroom::default(),
            witness: Witness::default(),
            written_since_refused: AtomicU64::new(0),
            has_ended: AtomicBool::new(false),
            end: Notify::new(),
        }
    }

    /// Accepts a write, or changes nothing. It is in the memtable and in the open batch when this
    /// returns.
    pub(super) fn write(&self, write: Write<'_>) -> Result<Ticket, WriteError> {
        let Write { key, object, urgency, written_since } = write;
        self.commits.append(|pending| {
            let apart = written_since
                .and_then(|alone| self.hints.update(THIS_COPY, key, alone, self.hints.now_ms()));
            let apart_bytes = apart.as_ref().map_or(0, Update::bytes_max);
            pending.admit(&[apart_bytes, record_bytes_max(key, object)])?;
            if let Some(apart) = &apart
                && let Err(full) = apart.check_room()
            {
                self.written_since_refused.fetch_add(1, Ordering::Relaxed);
                return Err(full);
            }
            let mut memory = self.tree.lock();
            memory.make_room(pending, key, object).inspect_err(|_| {
                if apart.is_some() {
                    event::UnverifiedWriteRefused { key: key.token() }.note();
                }
            })?;
            // First in the log, and never without the copy: a dot that the copy lacks would be
            // minted again.
            if let Some(apart) = apart {
                apart.apply(pending);
            }
            memory.put(pending, key, object, urgency);
            self.witness.written(key, object, pending.open_batch());
            Ok(pending.open_batch())
        })
    }

    pub(super) fn stats(&self) -> Stats {
        let mut stats = Stats::default();
        self.commits.add_stats(&mut stats);
        self.tree.add_stats(&mut stats);
        self.hints.add_stats(&mut stats);
        self.verification.add_stats(&mut stats);
        stats.written_since_refused = self.written_since_refused.load(Ordering::Relaxed);
        stats
    }

    /// Notes that the disk has room for the [next start](super::reserve): tables may be written.
    /// True if it had none before.
    pub(super) fn reserve_held(&self) -> bool {
        let was_missing = self.commits.reserve_held();
        self.tree.flush_task.notify_one();
        self.tree.wake_compaction();
        was_missing
    }

    /// Refuses reads and writes from here on, and asks all tasks to finish.
    pub(super) fn close(&self) {
        self.commits.close();
        self.tree.close();
        self.commits.room.notify_waiters();
    }

    /// Notes that all tasks have ended and the folder is free.
    pub(super) fn ended(&self) {
        self.has_ended.store(true, Ordering::Release);
        self.end.notify_waiters();
    }

    /// Waits until the folder is free.
    ///
    /// # Errors
    /// [`WriteError::Stalled`]: not all that was accepted is durable.
    pub(super) async fn closed(&self) -> Result<(), WriteError> {
        loop {
            let notified = self.end.notified();
            if self.has_ended.load(Ordering::Acquire) {
                break;
            }
            notified.await;
        }
        self.commits.check_stalled()
    }
}
