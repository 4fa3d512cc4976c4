//! The view of reads beneath the memtable: the sealed memtables, the tables by level, and the
//! unverified ranges.
//!
//! ```text
//! newest  memtable ─ sealed ─ sealed ─ level 0: table, table, … ─ levels 1 to 6  oldest
//! ```
//!
//! A [`View`] never changes. A flush or a compaction puts another one in its place. The holder of a
//! view can read all that it names, however long that takes: the file of a table is removed after
//! the last view with it is dropped.
//!
//! Invariants: every version of a key in one of these places is newer than all in the places behind
//! it; tables of one level other than 0 do not overlap.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use tokio::sync::Notify;

use super::memtable::Memtable;
use super::slices::Slices;
use crate::manifest::edit::{LEVELS, TableMeta};
use crate::table::{Table, TableError, Target};
use crate::verified::ranges::{TokenRange, UnverifiedRanges};
use crate::verified::salvage::Damage;
use starling_domain::key::Key;
use starling_domain::object::Object;
use starling_runtime::sync::lock;

/// A key is seldom in the range of more tables than this.
const CANDIDATES: usize = 24;

/// A memtable that takes no more writes and waits to become a table.
#[derive(Debug)]
pub(crate) struct Sealed {
    pub(crate) memtable: Memtable,
    /// The first and the last batch of the log whose puts it may have.
    pub(crate) batches: (u64, u64),
}

/// The paths of files that no reader needs any more.
#[derive(Debug, Default)]
pub(crate) struct ObsoleteFiles {
    paths: Mutex<Vec<PathBuf>>,
    /// Wakes the task that removes them.
    pub(super) removal_task: Notify,
}

impl ObsoleteFiles {
    fn paths(&self) -> MutexGuard<'_, Vec<PathBuf>> {
        lock(&self.paths)
    }

    fn push(&self, path: PathBuf) {
        self.paths().push(path);
        self.removal_task.notify_one();
    }

    /// Takes all paths.
    pub(super) fn take(&self) -> Vec<PathBuf> {
        std::mem::take(&mut self.paths())
    }
}

/// An open table. Once it is [obsolete](Self::mark_obsolete), its file is removed after the last
/// holder drops it.
#[derive(Debug)]
pub(crate) struct TableFile {
    pub(crate) table: Arc<Table>,
    path: PathBuf,
    obsolete_files: Arc<ObsoleteFiles>,
    is_obsolete: AtomicBool,
    /// True if a block is damaged: compaction rewrites the table without it.
    is_damaged: AtomicBool,
}

impl TableFile {
    pub(super) fn new(table: Table, path: PathBuf, obsolete_files: Arc<ObsoleteFiles>) -> Self {
        Self {
            table: Arc::new(table),
            path,
            obsolete_files,
            is_obsolete: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
        }
    }

    /// Has the table rewritten by compaction, and its file quarantined.
    pub(super) fn mark_damaged(&self) {
        self.is_damaged.store(true, Ordering::Release);
    }

    /// Has the file removed after its last reader. Call this once no manifest names the table, and
    /// no crash brings one back that does.
    pub(crate) fn mark_obsolete(&self) {
        self.is_obsolete.store(true, Ordering::Release);
    }
}

impl Drop for TableFile {
    fn drop(&mut self) {
        if self.is_obsolete.load(Ordering::Acquire) {
            self.obsolete_files.push(std::mem::take(&mut self.path));
        }
    }
}

/// A table in its level.
#[derive(Clone, Debug)]
pub(crate) struct Live {
    pub(crate) meta: TableMeta,
    pub(crate) file: Arc<TableFile>,
}

impl Live {
    pub(crate) fn is_damaged(&self) -> bool {
        self.file.is_damaged.load(Ordering::Acquire)
    }

    fn may_have(&self, key: &Key) -> bool {
        self.meta.first <= *key && *key <= self.meta.last
    }
}

/// The tables, by level: level 0 newest first, the others by key.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) levels: Vec<Vec<Live>>,
}

impl Default for Version {
    fn default() -> Self {
        Self { levels: vec![Vec::new(); LEVELS] }
    }
}

impl Version {
    /// Adds a table where it belongs.
    ///
    /// # Panics
    /// When it overlaps another one of a level other than 0.
    pub(crate) fn add(&mut self, live: Live) {
        let level = usize::from(live.meta.level);
        let tables = &mut self.levels[level];
        let at = match level {
            0 => tables.partition_point(|table| table.meta.id > live.meta.id),
            _ => tables.partition_point(|table| table.meta.first < live.meta.first),
        };
        tables.insert(at, live);
        let overlap = |pair: &[Live]| pair[0].meta.last >= pair[1].meta.first;
        let around = at.saturating_sub(1)..(at + 2).min(tables.len());
        assert!(level == 0 || !tables[around].windows(2).any(overlap), "level {level} overlaps");
    }

    /// Takes the table out and returns it.
    pub(crate) fn remove(&mut self, id: u64) -> Option<Live> {
        let find = |level: &mut Vec<Live>| {
            let at = level.iter().position(|table| table.meta.id == id)?;
            Some(level.remove(at))
        };
        self.levels.iter_mut().find_map(find)
    }

    /// All tables, newest data first.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Live> {
        self.levels.iter().flatten()
    }

    /// The slices into which new tables are cut.
    pub(crate) fn slices(&self, memtable_bytes: u64) -> Slices {
        let merged = self.levels.iter().skip(1).flatten();
        Slices::new(merged.map(|live| live.meta.bytes).sum(), memtable_bytes)
    }

    /// The [depth](Slices::depth) of level 0.
    pub(crate) fn level0_depth(&self, memtable_bytes: u64) -> usize {
        let tables = &self.levels[0];
        self.slices(memtable_bytes).depth(tables.len(), flushes(tables).count())
    }

    /// The tables that may have `key`, newest first: any number of level 0, one of each other
    /// level.
    fn candidates<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a Live> {
        let (first, rest) = self
            .levels
            .split_first()
            .map_or((&[][..], &[][..]), |(first, rest)| (first.as_slice(), rest));
        let deeper = rest.iter().filter_map(move |level| {
            let at = level.partition_point(|table| table.meta.last < *key);
            level.get(at)
        });
        first.iter().chain(deeper).filter(move |table| table.may_have(key))
    }
}

/// Groups tables of level 0 by the flush that wrote them, newest first. The tables of a group do
/// not overlap, and are in descending key order.
pub(crate) fn flushes(level0: &[Live]) -> impl Iterator<Item = &[Live]> {
    level0.chunk_by(|newer, older| {
        newer.meta.batches == older.meta.batches && older.meta.last < newer.meta.first
    })
}

/// All that reads see beneath the memtable, at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    /// Newest first.
    pub(crate) sealed: Vec<Arc<Sealed>>,
    pub(crate) version: Arc<Version>,
    pub(crate) unverified_ranges: Arc<UnverifiedRanges>,
}

/// The result of a lookup in tables.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) object: Option<Arc<Object>>,
    /// Damage that the lookup met.
    pub(crate) damage: Vec<Damage>,
}

impl View {
    /// The object under `key` in the sealed memtables, encoded.
    pub(crate) fn sealed(&self, key: &Key) -> Option<Bytes> {
        self.sealed.iter().find_map(|sealed| sealed.memtable.get(key))
    }

    /// The newest object under `key` in the tables. Damaged blocks are left out.
    ///
    /// # Errors
    /// [`TableError::Unreadable`]: a later try may work.
    pub(crate) async fn tables(&self, key: &Key) -> Result<Found, TableError> {
        let mut found = Found { object: None, damage: Vec::new() };
        let target = Target::new(key);
        let mut candidates = Vec::with_capacity(CANDIDATES);
        candidates.extend(self.version.candidates(key));
        candidates.iter().for_each(|live| live.file.table.prefetch(&target));
        for table in candidates {
            match table.file.table.object(&target).await {
                Ok(None) => {}
                Ok(Some(object)) => {
                    found.object = Some(object);
                    break;
                }
                Err(error) => found.damage.push(damage(table, error)?),
            }
        }
        Ok(found)
    }

    /// The weight of all sealed memtables, in bytes.
    pub(crate) fn sealed_bytes(&self) -> u64 {
        self.sealed.iter().map(|sealed| sealed.memtable.bytes()).sum()
    }
}

/// Turns an error of a table into the range that it makes unverified. Compaction rewrites the table
/// soon.
///
/// # Errors
/// The error itself if it says nothing about the table's bytes: a later try may work.
pub(super) fn damage(table: &Live, error: TableError) -> Result<Damage, TableError> {
    let tokens = match &error {
        TableError::Damaged { tokens, .. } => tokens.clone(),
        TableError::Missing(_) | TableError::Foreign { .. } => {
            table.meta.first.token()..=table.meta.last.token()
        }
        TableError::Unreadable { .. } | TableError::Version { .. } | TableError::Write { .. } => {
            return Err(error);
        }
    };
    if !table.file.is_damaged.swap(true, Ordering::AcqRel) {
        tracing::warn!(
            %error,
            "a table is damaged: its range is unverified until it was exchanged with the replicas"
        );
    }
    // What the table says of itself may be damaged too. The manifest knows closer bounds.
    let all = table.meta.tokens();
    let first = (*tokens.start()).clamp(all.first, all.last);
    let last = (*tokens.end()).clamp(all.first, all.last);
    let range = if first <= last { TokenRange { first, last } } else { all };
    Ok(Damage { range, level: table.meta.level, table: table.meta.id })
}
