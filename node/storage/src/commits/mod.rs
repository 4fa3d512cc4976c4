//! Commits: writes on their way from memory to the disk.
//!
//! ```text
//! write ──► open batch ──► full batches ──► log writer ──► log segment, synced ──► tickets
//! ```
//!
//! All writes of the engine go into the open batch. The [log writer](log_writer) takes what is
//! pending as one batch, writes and syncs it in one call, and wakes the callers that wait for it
//! (group commit). [`group_commit`] says which batch is next, and when.
//!
//! One lock covers the pending batches. [`Commits::append`] holds it while a write changes memory
//! and the open batch, so the log has the order that reads saw. The lock is never held across an
//! await, nor while a checksum is computed.
//!
//! Invariants: batches are numbered without gaps and become durable in that order. The log writer
//! has one batch at most.
//!
//! What this module does not do: it does not know what the records mean.

pub(super) mod group_commit;
pub(super) mod log_writer;
mod ticket;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use tokio::sync::Notify;

use self::group_commit::{Next, Pending, Written};
use self::log_writer::InlineWriter;
pub use self::ticket::Ticket;
use super::Options;
use super::error::WriteError;
use super::log::format::Batch;
use super::log::replay::Segment;
use super::stats::Stats;
use starling_runtime::mutant;
use starling_runtime::sync::lock;
use starling_runtime::time::{self, Instant};

/// Callers that wait for batch n wait on element n modulo this: so the end of a batch does not wake
/// the callers of its neighbours.
const WAITER_GROUPS: usize = 8;

/// The pending batches, the progress of the log, and the callers that wait for it.
#[derive(Debug)]
pub(super) struct Commits {
    options: Options,
    pending: Mutex<Pending>,
    /// Number of the last durable batch.
    durable: AtomicU64,
    /// Number of the last batch that the log had when it was opened.
    pub(super) opened_at: u64,
    /// Number of the last durable batch with records that this process has written; 0: none.
    pub(super) reached: Arc<AtomicU64>,
    /// Number of writes to the log that failed.
    failures: AtomicU64,
    /// True once the log writer has ended: nothing more becomes durable.
    writer_ended: AtomicBool,
    waiters: [Notify; WAITER_GROUPS],
    /// Wakes the log writer.
    work: Notify,
    /// Number of the last batch for which a waiting caller woke the log writer.
    notified_for: AtomicU64,
    inline_writer: OnceLock<Box<dyn InlineWriter>>,
    /// Wakes writers that wait for room in memory or in the log, and tasks that
    /// [pause](Self::pause).
    pub(super) room: Notify,
    /// The next batch begins a segment.
    pub(super) wants_segment: AtomicBool,
}

impl Commits {
    /// Goes on behind batch `durable`, which is the last one in `segments`.
    pub(super) fn new(options: Options, durable: u64, segments: VecDeque<Segment>) -> Self {
        Self {
            options,
            pending: Mutex::new(Pending::new(options, durable, segments)),
            durable: AtomicU64::new(durable),
            opened_at: durable,
            reached: Arc::default(),
            failures: AtomicU64::new(0),
            writer_ended: AtomicBool::new(false),
            waiters: Default::default(),
            work: Notify::new(),
            notified_for: AtomicU64::new(durable),
            inline_writer: OnceLock::new(),
            room: Notify::new(),
            wants_segment: AtomicBool::new(false),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Pending> {
        lock(&self.pending)
    }

    /// Runs `change` under the lock, then wakes the log writer if the change asks for that.
    pub(super) fn with<T>(&self, change: impl FnOnce(&mut Pending) -> T) -> T {
        let mut pending = self.lock();
        let result = change(&mut pending);
        let wakes_writer = pending.take_wake();
        drop(pending);
        if wakes_writer {
            self.work.notify_one();
        }
        result
    }

    /// Runs `write` under the lock. It returns the number of the batch that holds what it wrote,
    /// and the ticket is for that batch.
    ///
    /// # Errors
    /// The errors of `write`.
    pub(super) fn append(
        self: &Arc<Self>,
        write: impl FnOnce(&mut Pending) -> Result<u64, WriteError>,
    ) -> Result<Ticket, WriteError> {
        self.with(write).map(|batch| Ticket::new(self.clone(), batch))
    }

    /// Returns a ticket for all puts that were accepted so far.
    pub(super) fn barrier(self: &Arc<Self>) -> Ticket {
        Ticket::new(self.clone(), self.with(Pending::barrier))
    }

    /// Waits until all that was accepted so far is synced, under either policy.
    ///
    /// # Errors
    /// [`WriteError::Closed`].
    pub(super) async fn all_synced(&self) -> Result<(), WriteError> {
        let last = self.lock().last_with_records();
        self.synced(last).await
    }

    /// True once `batch` is durable.
    pub(super) fn is_durable(&self, batch: u64) -> bool {
        self.durable.load(Ordering::Acquire) >= batch
    }

    /// Waits until `batch` is durable.
    ///
    /// # Errors
    /// [`WriteError::Closed`]: it never will be.
    pub(super) async fn synced(&self, batch: u64) -> Result<(), WriteError> {
        let waiters = &self.waiters[batch as usize % WAITER_GROUPS];
        loop {
            // Made before the check, so that no notification is missed between check and await.
            let notified = waiters.notified();
            let writer_ended = self.writer_ended.load(Ordering::Acquire);
            if self.durable.load(Ordering::Acquire) >= batch {
                return Ok(());
            }
            if writer_ended {
                return Err(WriteError::Closed);
            }
            self.hurry(batch);
            notified.await;
        }
    }

    /// Waits until the log proves that batch `through` was durable.
    ///
    /// # Errors
    /// [`WriteError::Closed`].
    pub(super) async fn proven(&self, through: u64) -> Result<(), WriteError> {
        self.with(|pending| pending.follow(through));
        // A batch declares the one before it durable.
        self.synced(through + 1).await
    }

    /// Takes no more into the open batch. Returns the number of the last batch with records.
    pub(super) fn end_open_batch(&self) -> u64 {
        let last = self.lock().end_open_batch();
        self.work.notify_one();
        last
    }

    /// Wakes the log writer for a caller that waits for `batch`, once for each batch.
    fn hurry(&self, batch: u64) {
        if !self.is_durable(batch)
            && self.notified_for.fetch_max(batch, Ordering::AcqRel) < batch
            && !mutant("awaited-write-does-not-wake-the-log")
        {
            self.work.notify_one();
        }
    }

    /// Bytes that were accepted and are not durable yet.
    pub(super) fn pending_bytes(&self) -> usize {
        self.lock().bytes()
    }

    /// True while the log takes no writes, or much waits for it.
    pub(super) fn is_busy(&self) -> bool {
        self.lock().is_busy()
    }

    /// Number of writes to the log that failed.
    pub(super) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Acquire)
    }

    /// Checks that the log can be written.
    ///
    /// # Errors
    /// [`WriteError::Stalled`]: what is pending is not durable.
    pub(super) fn check_stalled(&self) -> Result<(), WriteError> {
        match self.lock().stalled() {
            Some(reason) => Err(WriteError::Stalled { reason }),
            None => Ok(()),
        }
    }

    /// How long the last sync took, and the number of syncs.
    pub(super) fn syncs(&self) -> (Duration, u64) {
        self.lock().syncs()
    }

    pub(super) fn add_stats(&self, stats: &mut Stats) {
        self.lock().add_stats(stats);
        stats.failures = self.failures();
    }

    /// Refuses writes from here on, and asks the log writer to finish.
    pub(super) fn close(&self) {
        self.lock().close();
        self.work.notify_one();
    }

    pub(super) fn is_closing(&self) -> bool {
        self.lock().is_closing()
    }

    /// Waits for `pause`, or until the engine closes.
    pub(super) async fn pause(&self, pause: Duration) {
        let deadline = time::now() + pause;
        loop {
            let notified = self.room.notified();
            if self.is_closing() || time::timeout_at(deadline, notified).await.is_err() {
                return;
            }
        }
    }
}

/// The log's segments.
impl Commits {
    /// Returns the segments that hold nothing behind batch `through`, and the first one that does.
    pub(super) fn releasable(&self, through: u64) -> Option<(Vec<Segment>, Segment)> {
        self.lock().releasable(through)
    }

    /// Forgets the segments before `number`: the log starts there now.
    pub(super) fn released(&self, number: u64) {
        self.lock().released(number);
    }
}

/// The side of the log writer.
impl Commits {
    /// Returns the next batch to write, when it is time to. The caller holds the log.
    pub(super) fn next(&self, gather_until: &mut Option<Instant>) -> Next {
        self.lock().next(gather_until)
    }

    /// Waits until the answer of [`next`](Self::next) may have changed.
    pub(super) async fn work(&self, until: Option<Instant>) {
        match until {
            None => self.work.notified().await,
            // Whichever comes first, the next round finds out.
            Some(deadline) => tokio::select! {
                biased;
                () = self.work.notified() => {}
                () = time::sleep_until(deadline) => {}
            },
        }
    }

    /// Sets the writer that writes a batch in the task of a caller that waits for it.
    pub(super) fn set_inline_writer(&self, writer: Box<dyn InlineWriter>) {
        assert!(self.inline_writer.set(writer).is_ok(), "an engine has one log");
    }

    /// Writes `batch` in this task if it is the next one and the log is free.
    fn write_inline(self: &Arc<Self>, batch: u64) {
        if self.durable.load(Ordering::Acquire) < batch
            && let Some(writer) = self.inline_writer.get()
        {
            writer.write_inline(self, batch);
        }
    }

    /// Takes the open batch if it is `batch`, the next one, and waits for no other writes. The
    /// caller holds the log.
    fn take_alone(&self, batch: u64) -> Option<Batch> {
        self.lock().take_alone(batch)
    }

    /// Puts back a batch that could not be written before the engine closed: the log writer gives
    /// up with it.
    fn give_back(&self, batch: Batch) {
        self.lock().give_back(batch);
    }

    /// Wakes the log writer for what came while a caller held the log.
    fn log_is_free(&self) {
        if self.lock().has_work() {
            self.work.notify_one();
        }
    }

    /// Notes that `batch` is durable, and wakes the callers that wait for it.
    fn batch_durable(&self, batch: Batch, written: &Written) {
        let number = batch.number;
        // A replay uses the numbers of empty batches again.
        if batch.records > 0 {
            self.reached.store(number, Ordering::Release);
        }
        let caught_up = self.lock().batch_durable(batch, written);
        if caught_up {
            self.room.notify_waiters();
        }
        let before = self.durable.swap(number, Ordering::AcqRel);
        assert_eq!(before + 1, number, "batches become durable in order");
        self.waiters[number as usize % WAITER_GROUPS].notify_waiters();
    }

    /// Notes that the log cannot be written. Writes are refused until a batch is durable again.
    /// True if the log was writable before.
    fn stall(&self, reason: String) -> bool {
        self.failures.fetch_add(1, Ordering::AcqRel);
        let first = self.lock().stall(reason);
        // Writers that wait for room are refused now.
        self.room.notify_waiters();
        first
    }

    /// [`pause`](Self::pause), for the log writer.
    async fn pause_writer(&self, pause: Duration) {
        let deadline = time::now() + pause;
        while !self.is_closing() {
            if time::timeout_at(deadline, self.work.notified()).await.is_err() {
                return;
            }
        }
    }

    /// Wakes all waiting callers: the log writer has ended.
    pub(super) fn writer_ended(&self) {
        self.writer_ended.store(true, Ordering::Release);
        for waiters in &self.waiters {
            waiters.notify_waiters();
        }
    }
}

/// The disk's room for the [next start](super::reserve).
impl Commits {
    /// Notes that the room is kept. True if it was missing.
    pub(super) fn reserve_held(&self) -> bool {
        self.lock().reserve_held()
    }

    /// Notes that the disk has no such room: writes are refused until it has. True if that is news.
    pub(super) fn reserve_missing(&self, reason: &str) -> bool {
        let first = self.lock().reserve_missing(reason);
        // Writers that wait for room are refused now, with the reason.
        self.room.notify_waiters();
        first
    }

    /// True if tables may be written.
    pub(super) fn holds_reserve(&self) -> bool {
        self.lock().holds_reserve()
    }
}
