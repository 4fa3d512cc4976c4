//! Runs compaction jobs, one at a time, in parts and steps. The rules are in the [parent](super).

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;

use super::pace::Pace;
use super::picker::{Job, Level0, TableSummary, fit, pick, pick_highest};
use crate::log::append::Device;
use crate::manifest::edit::{Change, LEVELS};
use crate::table::{Origin, Spec, TableError, TableWriter};
use crate::tree::merge::Merge;
use crate::tree::slices::Slices;
use crate::tree::store::{Closing, Edit, RETRY_MAX, RETRY_MIN, Store};
use crate::tree::version::{Live, Version, flushes};
use starling_domain::event;
use starling_domain::key::Key;
use starling_domain::object::Object;
use starling_runtime::time::{self, Instant};
use starling_runtime::{mutant, rare, task};

/// Number of entries between two checks of the clock.
const STEP_ENTRIES: u32 = 32;
/// Time of work between two pauses.
const STEP: Duration = Duration::from_millis(4);

/// Why a job was not finished.
enum Stop {
    Closing,
    Failed(TableError),
}

impl From<Closing> for Stop {
    fn from(Closing: Closing) -> Self {
        Self::Closing
    }
}

impl From<TableError> for Stop {
    fn from(error: TableError) -> Self {
        Self::Failed(error)
    }
}

/// Compacts tables until the engine closes.
pub(crate) async fn run<D: Device>(store: &Store<D>) {
    let shared = &store.shared;
    let mut last_merged: Vec<Option<Key>> = vec![None; LEVELS];
    let mut pace = Pace::new();
    let mut pause = RETRY_MIN;
    while !shared.commits.is_closing() {
        if !shared.commits.holds_reserve() {
            shared.tree.compaction_wake().await;
            continue;
        }
        // Asked first: if all memtables are tables now, the version has them.
        let reclaim = shared.tree.reclaim_through();
        let version = shared.tree.view().version.clone();
        let tables = summaries(&version);
        let is_deep = rare::path(event::RareDeepLevels::NAME);
        let bytes = shared.options.memtable_bytes;
        let level0 = Level0 { slices: version.slices(bytes), depth: version.level0_depth(bytes) };
        let usual = pick(&tables, level0, if is_deep { 1 } else { bytes }, &last_merged);
        let highest = || {
            let job = pick_oldest(&version, tables.clone(), reclaim?)?;
            Some(fit(job, &tables, |bytes| shared.headroom.has_room_for(bytes)))
        };
        let Some(job) = usual.or_else(highest) else {
            drop(version);
            if let Some(through) = reclaim {
                shared.tree.end_reclaiming(through);
            }
            shared.tree.set_compacting(false);
            shared.tree.compaction_wake().await;
            continue;
        };
        shared.tree.set_compacting(true);
        let mut work = Work::new(store, &version, &job, &mut pace);
        drop(version);
        match work.run().await {
            Ok(()) => {
                pause = RETRY_MIN;
                last_merged[job.from] = work.upper_last.take();
                event::CompactionDone { from_level: job.from, bytes: work.written }.note();
            }
            Err(Stop::Closing) => {
                work.discard().await;
                return;
            }
            Err(Stop::Failed(error)) => {
                work.discard().await;
                tracing::warn!(%error, "tables cannot be merged; retrying");
                event::CompactionFailed { from_level: job.from, to_level: job.to }.note();
                shared.tree.count_failure(error.to_string());
                shared.commits.pause(pause).await;
                pause = (pause * 2).min(RETRY_MAX);
            }
        }
    }
}

/// Picks the next job that brings the puts `through` that batch into one level. Levels with only
/// later puts are left alone: else a node that takes writes would never be done.
fn pick_oldest(version: &Version, mut tables: Vec<Vec<TableSummary>>, through: u64) -> Option<Job> {
    let is_later = |level: &&Vec<Live>| level.iter().all(|live| live.meta.batches.0 > through);
    let later = version.levels.iter().take_while(is_later).count();
    tables[..later].iter_mut().for_each(Vec::clear);
    pick_highest(&tables)
}

fn summaries(version: &Version) -> Vec<Vec<TableSummary>> {
    let summary = |live: &Live| TableSummary {
        id: live.meta.id,
        first: live.meta.first.clone(),
        last: live.meta.last.clone(),
        bytes: live.meta.bytes,
        damaged: live.is_damaged(),
    };
    version.levels.iter().map(|level| level.iter().map(summary).collect()).collect()
}

/// Tables of the lower level that one edit replaces.
#[derive(Debug)]
struct Part {
    /// Last key of these tables.
    last: Key,
    tables: Vec<u64>,
}

/// A running job.
struct Work<'a, D> {
    store: &'a Store<D>,
    pace: &'a mut Pace,
    level: usize,
    merge: Merge,
    parts: VecDeque<Part>,
    /// Upper tables. The last edit of the job removes them.
    upper: Vec<u64>,
    upper_last: Option<Key>,
    batches: (u64, u64),
    /// Most entries of a new table.
    entries_max: u64,
    writing: Option<(Origin, TableWriter)>,
    slices: Slices,
    /// The slice of the last key that was added.
    slice: usize,
    /// The encoded marker of a removed key.
    removed_marker: BytesMut,
    /// First and last key of each table in deeper levels.
    deeper: Vec<(Key, Key)>,
    /// New tables of this part.
    finished: Vec<Live>,
    /// Damaged ranges of this part's inputs.
    unverified_ranges: Vec<Change>,
    /// Bytes of all new tables.
    written: u64,
    step_from: Instant,
}

impl<'a, D: Device> Work<'a, D> {
    fn new(store: &'a Store<D>, version: &Version, job: &Job, pace: &'a mut Pace) -> Self {
        let find = |ids: &[u64], level: usize| -> Vec<Live> {
            let in_job = |live: &&Live| ids.contains(&live.meta.id);
            version.levels[level].iter().filter(in_job).cloned().collect()
        };
        let upper = find(&job.upper, job.from);
        let lower = find(&job.lower, job.to);
        let all = || upper.iter().chain(&lower).map(|live| &live.meta);
        let bytes: u64 = all().map(|meta| meta.bytes).sum();
        let entries: u64 = all().map(|meta| meta.entries).sum();
        let target = store.shared.options.table_bytes;
        // Twice the expected number, so that tables rarely end early for their number of entries.
        let expected = 2 * u128::from(entries) * u128::from(target) / u128::from(bytes.max(1));
        let batches = all().map(|meta| meta.batches).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        let upper_last = upper.iter().map(|live| live.meta.last.clone()).max();
        let parts = parts(&lower, target);
        let mut groups: Vec<Vec<Live>> = match job.from {
            // Flushes overlap, so each is a source of its own.
            0 => flushes(&upper).map(|flush| flush.iter().rev().cloned().collect()).collect(),
            _ => vec![upper],
        };
        groups.push(lower);
        // Only this task changes levels below 0, so the deeper levels stay as they are.
        let deeper = version.levels.iter().skip(job.to + 1).flatten();
        let mut removed_marker = BytesMut::new();
        Object::new().encode(&mut removed_marker);
        Self {
            store,
            pace,
            level: job.to,
            merge: Merge::of_tables(&groups),
            parts,
            upper: job.upper.clone(),
            upper_last,
            batches: batches.unwrap_or_default(),
            entries_max: u64::try_from(expected).unwrap_or(u64::MAX).clamp(64, entries.max(64)),
            writing: None,
            slices: version.slices(store.shared.options.memtable_bytes),
            slice: 0,
            removed_marker,
            deeper: deeper.map(|live| (live.meta.first.clone(), live.meta.last.clone())).collect(),
            finished: Vec::new(),
            unverified_ranges: Vec::new(),
            written: 0,
            step_from: time::now(),
        }
    }

    async fn run(&mut self) -> Result<(), Stop> {
        let mut entries = 0;
        while let Some((key, object)) = self.merge.next().await? {
            self.record_damage();
            while self.parts.front().is_some_and(|part| key > part.last) {
                self.end_part().await?;
            }
            if object != self.removed_marker || self.may_be_deeper(&key) {
                self.add(&key, &object).await?;
            }
            entries += 1;
            if entries == STEP_ENTRIES {
                entries = 0;
                self.pause_if_due().await?;
            }
        }
        self.record_damage();
        while self.parts.len() > 1 {
            self.end_part().await?;
        }
        self.end().await?;
        Ok(())
    }

    /// True if a deeper level may hold a version of `key`. Then its removal still needs the marker.
    fn may_be_deeper(&self, key: &Key) -> bool {
        self.deeper.iter().any(|(first, last)| first <= key && key <= last)
            && !mutant("compaction-drops-removals-early")
    }

    /// Marks damaged ranges as unverified: for reads at once, in the manifest with the next edit.
    fn record_damage(&mut self) {
        if !self.merge.damage.is_empty() {
            self.store.shared.note_damage(&self.merge.damage);
            let damage = self.merge.damage.drain(..);
            self.unverified_ranges.extend(damage.map(|damage| Change::Unverified(damage.range)));
        }
    }

    async fn add(&mut self, key: &Key, object: &[u8]) -> Result<(), Stop> {
        if self.slices.of(key) != self.slice {
            // A table across two slices would be rewritten with each of them.
            self.finish_table().await?;
            self.slice = self.slices.of(key);
        }
        if self.writing.is_none() {
            let origin = self.store.next_table().await;
            let spec = Spec {
                origin,
                entries_max: self.entries_max,
                batches: self.batches.0..=self.batches.1,
                block_bytes: self.store.shared.options.block_bytes,
            };
            let created = TableWriter::create(&self.store.path(origin), spec).await;
            match created {
                Ok(writer) => self.writing = Some((origin, writer)),
                Err(error) => {
                    self.store.discard(origin).await;
                    return Err(error.into());
                }
            }
        }
        let Some((_, writer)) = &mut self.writing else { return Ok(()) };
        writer.add_encoded(key, object).await?;
        let full = writer.bytes() >= self.store.shared.options.table_bytes;
        if full || writer.entries() >= self.entries_max {
            self.finish_table().await?;
        }
        Ok(())
    }

    async fn finish_table(&mut self) -> Result<(), Stop> {
        let Some((origin, writer)) = self.writing.take() else { return Ok(()) };
        let adopted = match writer.finish().await {
            Ok(properties) => self.store.adopt(origin, self.level, properties).await,
            Err(error) => Err(error),
        };
        match adopted {
            Ok(live) => {
                self.written += live.meta.bytes;
                self.store.shared.tree.count_compaction(live.meta.bytes, false);
                self.finished.push(live);
                Ok(())
            }
            Err(error) => {
                self.store.discard(origin).await;
                Err(error.into())
            }
        }
    }

    /// Replaces the inputs of the first part by its new tables.
    async fn end_part(&mut self) -> Result<(), Stop> {
        let removed = self.parts.pop_front().map_or(Vec::new(), |part| part.tables);
        self.replace(removed).await
    }

    /// Ends the last part, and with it the job.
    async fn end(&mut self) -> Result<(), Stop> {
        let mut removed = self.parts.pop_front().map_or(Vec::new(), |part| part.tables);
        removed.append(&mut self.upper);
        self.replace(removed).await?;
        self.store.shared.tree.count_compaction(0, true);
        Ok(())
    }

    async fn replace(&mut self, removed: Vec<u64>) -> Result<(), Stop> {
        self.finish_table().await?;
        self.store.keep_damaged(&removed).await?;
        let added = std::mem::take(&mut self.finished);
        let changes = std::mem::take(&mut self.unverified_ranges);
        if !changes.is_empty() {
            self.store.shared.verification.salvaged().await;
        }
        self.store.install(Edit { added, removed, changes, flushed: None }).await?;
        Ok(())
    }

    /// Pauses if the step took long enough, so that clients get the disk and the processor.
    async fn pause_if_due(&mut self) -> Result<(), Stop> {
        let shared = &self.store.shared;
        if shared.commits.is_closing() {
            return Err(Stop::Closing);
        }
        let now = time::now();
        let worked = now.since(self.step_from);
        if worked < STEP {
            task::yield_now().await;
            return Ok(());
        }
        let level0 = shared.tree.view().version.level0_depth(shared.options.memtable_bytes);
        self.pace.record(now, shared.commits.syncs(), shared.tree.reads());
        let pause = self.pace.pause(worked, level0);
        if pause.is_zero() {
            task::yield_now().await;
        } else {
            shared.commits.pause(pause).await;
        }
        self.step_from = time::now();
        Ok(())
    }

    /// Removes the new tables that no edit names.
    async fn discard(&mut self) {
        if let Some((origin, writer)) = self.writing.take() {
            drop(writer);
            self.store.discard(origin).await;
        }
        for live in self.finished.drain(..) {
            live.file.mark_obsolete();
        }
    }
}

/// Splits the lower tables into parts of about the size of one new table.
fn parts(lower: &[Live], target: u64) -> VecDeque<Part> {
    let mut parts: VecDeque<Part> = VecDeque::new();
    let mut bytes = target;
    for live in lower {
        let last = live.meta.last.clone();
        match parts.back_mut() {
            Some(part) if bytes + live.meta.bytes <= target => {
                part.tables.push(live.meta.id);
                part.last = last;
                bytes += live.meta.bytes;
            }
            Some(_) | None => {
                parts.push_back(Part { last, tables: vec![live.meta.id] });
                bytes = live.meta.bytes;
            }
        }
    }
    parts
}
