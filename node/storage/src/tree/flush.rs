//! The flush task: makes tables of sealed memtables, shortens the log, and writes down which ranges
//! are unverified.
//!
//! ```text
//! memtable sealed ──► table written, synced ──► log proves its batches ──┐
//!                                                                        ▼
//!                               manifest: table added, all puts through batch b are in tables
//!                                                                        │
//! segments removed ◄── manifest: log starts at segment s ◄── hints logged again
//! ```
//!
//! Only what the log proves to be durable counts as flushed: replay leaves out the puts of such
//! batches, and their numbers must never come again. A batch is proven when a later one is durable.
//!
//! The nodes of a partition have the same writes, so their memtables are full at the same time. To
//! make a table takes some 100 ms of a processor. Done at once, it would hold up the clients of all
//! these nodes. So the flush task works in short steps and pauses between them, unless the next
//! memtable fills faster.
//!
//! A step that fails is tried again, with longer and longer pauses. Nothing is lost meanwhile: the
//! memtable stays in memory and its batches in the log. Writers wait once memory is full.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use super::store::{Closing, Edit, RETRY_MAX, RETRY_MIN, Store, remove_segment};
use super::version::{Live, Sealed};
use crate::log::append::Device;
use crate::log::replay::Segment;
use crate::log::segment_path;
use crate::manifest::edit::Change;
use crate::shared::Shared;
use crate::table::{Origin, Properties, Spec, TableError, TableWriter};
use crate::verified::RangeChange;
use starling_domain::event;
use starling_domain::key::Key;
use starling_domain::knob;
use starling_runtime::{mutant, rare, task, time};

/// Entries that are written before other tasks get a turn.
const STEP: usize = 64;

/// While there is time, a pause lasts this many times as long as the step before it.
const PAUSE_SHARE: u32 = 7;

/// The longest such pause. A step is as long as a stall of the process or the disk, and writes
/// stop when no memtable is flushed.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The pause while the log cannot take hints again.
const LOG_BUSY_PAUSE: Duration = Duration::from_millis(20);

/// The next step of the flush task.
#[derive(Debug)]
enum Job {
    /// Write these to the manifest.
    WriteRanges(Vec<RangeChange>),
    /// Make a table of this memtable, the oldest.
    Flush(Arc<Sealed>),
    End,
}

/// The part of a memtable that becomes one table.
struct Slice<'a> {
    sealed: &'a Sealed,
    from: Bound<Key>,
    to: Bound<Key>,
    entries: u64,
    /// Entries of the memtable before this part.
    before: u64,
}

/// Waits for the next job.
async fn next_job(shared: &Shared) -> Job {
    loop {
        // Looked at first: no change of a range is accepted once the engine closes.
        let is_closing = shared.commits.is_closing();
        let changes = shared.verification.take_changes();
        if !changes.is_empty() {
            return Job::WriteRanges(changes);
        }
        if is_closing {
            return Job::End;
        }
        if shared.commits.holds_reserve()
            && let Some(oldest) = shared.tree.next_to_flush()
        {
            return Job::Flush(oldest);
        }
        shared.tree.flush_task.notified().await;
    }
}

/// Does the jobs until the engine closes.
pub(crate) async fn run<D: Device>(store: &Store<D>) {
    loop {
        let done = match next_job(&store.shared).await {
            Job::End => break,
            Job::WriteRanges(changes) => write_ranges(store, changes).await,
            Job::Flush(sealed) => {
                let done = match flush(store, &sealed).await {
                    Ok(()) => release(store).await,
                    Err(Closing) => Err(Closing),
                };
                free(store, sealed).await;
                done
            }
        };
        if done.is_err() {
            break;
        }
    }
}

async fn write_ranges<D: Device>(
    store: &Store<D>,
    changes: Vec<RangeChange>,
) -> Result<(), Closing> {
    let edit: Vec<Change> = changes.iter().filter_map(|change| change.change.clone()).collect();
    let unverified_ranges = store.note(&edit).await?;
    let verified = edit.iter().filter(|change| matches!(change, Change::Verified(_))).count();
    store.shared.verification.changes_durable(unverified_ranges, verified);
    for change in changes {
        if let Some(done) = change.done {
            // The caller may have given up.
            let _gone = done.send(());
        }
    }
    Ok(())
}

/// Makes a table of each [slice](super::slices) of `sealed`, however long that takes. An empty
/// memtable only says that the log may lose its front.
async fn flush<D: Device>(store: &Store<D>, sealed: &Arc<Sealed>) -> Result<(), Closing> {
    let mut added = Vec::new();
    let slices = store.shared.tree.view().version.slices(store.shared.options.memtable_bytes);
    let mut before = 0;
    for (from, to) in slices.ranges() {
        let entries = sealed.memtable.count((from.as_ref(), to.as_ref())) as u64;
        if entries > 0 {
            added.push(make_table(store, &Slice { sealed, from, to, entries, before }).await?);
        }
        before += entries;
    }
    let through = sealed.batches.1;
    store.shared.commits.proven(through).await.map_err(|_closed| Closing)?;
    let (start, _) = store.log_start().await;
    let tables = added.len();
    let bytes = added.iter().map(|live| live.meta.bytes).sum();
    event::MemtableFlushed { keys: sealed.memtable.len(), bytes }.note();
    let skipped = u64::from(mutant("flush-skips-a-batch"));
    let changes = vec![Change::Log { start, flushed_through: through + skipped }];
    store.install(Edit { added, changes, flushed: Some(sealed), ..Edit::default() }).await?;
    if tables > 0 {
        store.shared.tree.count_flush(bytes);
    }
    Ok(())
}

/// Frees a memtable in steps, unless a reader still has it. To free a full one at once would hold
/// up its thread for milliseconds.
async fn free<D: Device>(store: &Store<D>, sealed: Arc<Sealed>) {
    let Some(Sealed { mut memtable, .. }) = Arc::into_inner(sealed) else { return };
    while memtable.drop_first(knob::STEP_ENTRIES.or(STEP)) {
        task::yield_now().await;
    }
    store.shared.tree.use_again(memtable.into_chunks());
}

async fn make_table<D: Device>(store: &Store<D>, slice: &Slice<'_>) -> Result<Live, Closing> {
    let mut pause = RETRY_MIN;
    loop {
        let origin = store.next_table().await;
        let error = match write(store, origin, slice).await {
            Ok(Some(live)) => return Ok(live),
            Ok(None) => {
                store.discard(origin).await;
                return Err(Closing);
            }
            Err(error) => error,
        };
        store.discard(origin).await;
        tracing::warn!(%error, "a memtable cannot be written to a table; retrying");
        event::FlushFailed { table: origin.table.0 }.note();
        store.shared.tree.count_failure(error.to_string());
        if store.shared.commits.is_closing() {
            return Err(Closing);
        }
        store.shared.commits.pause(pause).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
}

/// Writes `slice` to a table of level 0 and opens it. `None`: the engine closes.
async fn write<D: Device>(
    store: &Store<D>,
    origin: Origin,
    slice: &Slice<'_>,
) -> Result<Option<Live>, TableError> {
    let sealed = slice.sealed;
    let spec = Spec {
        origin,
        entries_max: slice.entries,
        batches: sealed.batches.0..=sealed.batches.1,
        block_bytes: store.shared.options.block_bytes,
    };
    let entries = sealed.memtable.len() as u64;
    let mut writer = TableWriter::create(&store.path(origin), spec).await?;
    let mut from = slice.from.clone();
    loop {
        let began = time::now();
        let mut page = Vec::with_capacity(STEP);
        sealed.memtable.page(
            (from.as_ref(), slice.to.as_ref()),
            knob::STEP_ENTRIES.or(STEP),
            u64::MAX,
            &mut page,
        );
        let Some((last, _)) = page.last() else { break };
        from = Bound::Excluded(last.clone());
        for (key, object) in &page {
            writer.add_encoded(key, object).await?;
        }
        if store.shared.commits.is_closing() {
            return Ok(None);
        }
        rare::pause(event::RareSlowFlush::NAME).await;
        let pause = time::now().since(began) * PAUSE_SHARE;
        let pause = if mutant("flush-pause-is-unbounded") { pause } else { pause.min(PAUSE_MAX) };
        let done = slice.before + writer.entries();
        if pause.is_zero() || !store.shared.tree.has_time_to_flush(done, entries) {
            task::yield_now().await;
        } else {
            store.shared.commits.pause(pause).await;
        }
    }
    let properties: Properties = writer.finish().await?;
    store.adopt(origin, 0, properties).await.map(Some)
}

/// Removes the segments at the log's front that nothing needs any more.
async fn release<D: Device>(store: &Store<D>) -> Result<(), Closing> {
    let commits = &store.shared.commits;
    let (_, through) = store.log_start().await;
    let Some((mut released, mut first)) = commits.releasable(through) else { return Ok(()) };
    let (mut oldest, newest) = batches_with_hints(&store.shared).await;
    if oldest < u64::MAX && mutant("log-is-released-with-hints") {
        oldest = u64::MAX;
    }
    if oldest < first.first_batch && is_log_long(&store.shared, &released) {
        carry_hints(&store.shared, first.first_batch).await?;
    } else {
        // The segment with the oldest hint stays, and so do those behind it.
        while let Some(segment) = released.pop_if(|_| oldest < first.first_batch) {
            first = segment;
        }
        if !released.is_empty() && newest > 0 {
            // The last durable version of a hint that was put again may be in what is removed now.
            commits.end_open_batch();
            commits.proven(newest).await.map_err(|_closed| Closing)?;
        }
    }
    if released.is_empty() {
        return Ok(());
    }
    store.note(&[Change::Log { start: first.number, flushed_through: through }]).await?;
    commits.released(first.number);
    if event::ARE_READ {
        event::LogCut { first_batch: first.first_batch }.note();
    }
    event::LogReleased { segments: released.len(), first: first.number }.note();
    for segment in released {
        remove_segment(&segment_path(store.folder(), segment.number)).await;
    }
    Ok(())
}

/// The lowest and the highest batch that has a hint as it is now. Without hints: (`u64::MAX`, 0).
async fn batches_with_hints(shared: &Shared) -> (u64, u64) {
    let mut oldest = u64::MAX;
    let mut newest = 0;
    let mut after = None;
    loop {
        let (some, next) = shared.hints.batches(after.as_ref());
        oldest = oldest.min(some.0);
        newest = newest.max(some.1);
        if next.is_none() {
            return (oldest, newest);
        }
        after = next;
        task::yield_now().await;
    }
}

/// True if the log's front is worth logging its hints again: if it is twice as long as all hints
/// together. Then at least half of it is freed, and the hints cost no more than was written.
fn is_log_long(shared: &Shared, front: &[Segment]) -> bool {
    let front: u64 = front.iter().map(|segment| segment.bytes).sum();
    front >= 2 * shared.hints.bytes()
}

/// Logs the hints again that only batches below `below` have, and waits until that is proven.
async fn carry_hints(shared: &Shared, below: u64) -> Result<(), Closing> {
    let commits = &shared.commits;
    let mut after = None;
    loop {
        while commits.is_busy() {
            if commits.is_closing() {
                return Err(Closing);
            }
            commits.pause(LOG_BUSY_PAUSE).await;
        }
        match shared.hints.carry(after.as_ref(), below) {
            Ok(None) => break,
            Ok(next) => after = next,
            // Refused in the middle of a step: the hints before that are logged, the others come
            // again.
            Err(_) if commits.is_closing() => return Err(Closing),
            Err(_) => commits.pause(LOG_BUSY_PAUSE).await,
        }
        task::yield_now().await;
    }
    event::HintsCarried { below }.note();
    commits.proven(commits.end_open_batch()).await.map_err(|_closed| Closing)
}
