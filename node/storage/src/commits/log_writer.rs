//! Writes the log: one task, or, while that task has nothing to do, a caller that waits for a
//! batch.
//!
//! ```text
//! take what is pending ──► write and sync ──► wake the callers that wait ──► again
//!                               │ failed
//!                               ▼
//!          stalled: writes are refused; same batch to a new segment, 100 ms, 200 ms, … 2 s later
//! ```
//!
//! When the engine closes, the task writes what is pending, and gives up if that fails.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::FutureExt;
use tokio::sync::Mutex;

use super::Commits;
use super::group_commit::{Next, Written};
use crate::disk_watch::presence::Guard;
use crate::last_batch::LastBatch;
use crate::log::append::{Device, Log};
use crate::log::format::{Batch, Place};
use starling_domain::event;
use starling_runtime::{task, time};

/// The pauses between tries while the disk fails.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// Writes a batch in the task that waits for it, see
/// [`Ticket::ackable_here`](super::Ticket::ackable_here).
pub(crate) trait InlineWriter: fmt::Debug + Send + Sync {
    /// Writes `batch` if it is the next one and the log is free. If not, the log writer's task
    /// does.
    fn write_inline(&self, commits: &Arc<Commits>, batch: u64);
}

/// The log. Clones share it, and one of them writes at a time.
#[derive(Debug)]
pub(crate) struct LogWriter<D> {
    log: Arc<Mutex<CheckedLog<D>>>,
}

/// The log, and what keeps a loss of its files from going unnoticed.
#[derive(Debug)]
struct CheckedLog<D> {
    log: Log<D>,
    guard: Guard,
    /// `None` once the log is closed.
    last_batch: Option<LastBatch>,
}

impl<D> Clone for LogWriter<D> {
    fn clone(&self) -> Self {
        Self { log: self.log.clone() }
    }
}

impl<D: Device> InlineWriter for LogWriter<D> {
    fn write_inline(&self, commits: &Arc<Commits>, batch: u64) {
        let Ok(mut log) = self.log.clone().try_lock_owned() else { return };
        let Some(batch) = commits.take_alone(batch) else {
            drop(log);
            // The log writer's task may have found the log held just now.
            return commits.log_is_free();
        };
        let commits = commits.clone();
        let mut writing = Box::pin(async move {
            if let Err(batch) = write(&commits, &mut log, batch).await {
                commits.give_back(batch);
            }
            drop(log);
            commits.log_is_free();
        });
        // If the write has to wait, it goes on in a task of its own: the caller may be dropped.
        if (&mut writing).now_or_never().is_none() {
            drop(task::spawn(writing));
        }
    }
}

impl<D: Device> LogWriter<D> {
    pub(crate) fn new(log: Log<D>, guard: Guard, last_batch: LastBatch) -> Self {
        let log = CheckedLog { log, guard, last_batch: Some(last_batch) };
        Self { log: Arc::new(Mutex::new(log)) }
    }

    /// Writes batches until the engine closes. No file of the log is open afterwards, even if a
    /// ticket still holds this writer.
    pub(crate) async fn run(&self, commits: &Commits) {
        self.write_all(commits).await;
        let mut checked = self.log.lock().await;
        checked.log.close();
        if let Some(last_batch) = checked.last_batch.take()
            && let Err(error) = last_batch.close(&checked.guard).await
        {
            tracing::debug!(%error, "closed without a durable note of the last batch");
        }
    }

    async fn write_all(&self, commits: &Commits) {
        let mut gather_until = None;
        loop {
            let mut until = None;
            // If a caller holds the log, it wakes this task when it is done.
            if let Ok(mut log) = self.log.try_lock() {
                match commits.next(&mut gather_until) {
                    Next::Write(batch) => {
                        gather_until = None;
                        if write(commits, &mut log, batch).await.is_err() {
                            return;
                        }
                        continue;
                    }
                    Next::End => return declare_last(&mut log).await,
                    Next::WaitUntil(deadline) => until = Some(deadline),
                    Next::Wait => {}
                }
            }
            commits.work(until).await;
        }
    }
}

/// Declares the last batch durable, so that damage to it is not taken for a torn write.
async fn declare_last<D: Device>(CheckedLog { log, guard, .. }: &mut CheckedLog<D>) {
    if log.last_is_undeclared() && guard.objection().is_none() {
        let mut mark = Batch::new(log.durable_through() + 1, BytesMut::new());
        if let Err(error) = log.write(&mut mark).await {
            tracing::debug!(%error, "closed without the last mark");
        }
    }
}

/// Makes `batch` durable, however long that takes, and wakes the callers that wait for it.
///
/// # Errors
/// The batch, if it failed and the engine closes.
async fn write<D: Device>(
    commits: &Commits,
    checked: &mut CheckedLog<D>,
    mut batch: Batch,
) -> Result<(), Batch> {
    event::BatchBegun { batch: batch.number }.note();
    let CheckedLog { log, guard, last_batch } = checked;
    match persist(commits, log, guard, &mut batch).await {
        Some(written) => {
            if let Some(last_batch) = last_batch
                && batch.records > 0
            {
                last_batch.note(batch.number, guard).await;
            }
            if event::ARE_READ {
                crate::witness::trust(event::Promise::BATCH, &log.path());
            }
            event::BatchWritten { batch: batch.number }.note();
            commits.batch_durable(batch, &written);
            Ok(())
        }
        None => Err(batch),
    }
}

/// Makes `batch` durable, however long that takes. `None`: it failed and the engine closes.
async fn persist<D: Device>(
    commits: &Commits,
    log: &mut Log<D>,
    guard: &Guard,
    batch: &mut Batch,
) -> Option<Written> {
    if commits.wants_segment.swap(false, Ordering::AcqRel) {
        log.close();
    }
    let before = log.end();
    let mut pause = RETRY_MIN;
    let mut has_stalled = false;
    loop {
        let path = log.path();
        let started = time::now();
        commits.lock().is_syncing = true;
        let outcome = match guard.objection() {
            Some(objection) => Err(objection),
            None => log.write(batch).await.map_err(|error| format!("{}: {error}", path.display())),
        };
        let Err(error) = outcome else {
            if has_stalled {
                event::LogRecovered { batch: batch.number }.note();
                tracing::info!(path = %log.path().display(), "the log is written again");
            }
            return Some(written(before, log.end(), time::now().since(started)));
        };
        if commits.stall(error.clone()) {
            has_stalled = true;
            event::LogStalled { batch: batch.number }.note();
            tracing::warn!(%error, "the log cannot be written; retrying");
        }
        if commits.is_closing() {
            return None;
        }
        commits.pause_writer(pause).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
}

fn written(before: Place, after: Place, took: Duration) -> Written {
    let segment = after.segment;
    if before.segment == segment {
        return Written { took, segment, bytes: after.offset - before.offset };
    }
    event::SegmentRolled { segment }.note();
    Written { took, segment, bytes: after.offset }
}
