//! Opening a folder: the manifest says which tables count and where the log starts, the log brings
//! back what is in no table yet, and files that neither of them names are removed.
//!
//! A table that is missing or damaged does not keep the node from starting. Its file goes to the
//! [quarantine](super::quarantine), and its whole blocks stay in use. If any are lost, its range is
//! [unverified](super::verified) from then on. Damage of the log or of the manifest does stop the
//! start: what is lost there is not known.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Options;
use super::error::OpenError;
use super::hints::Hints;
use super::identity::Past;
use super::last_batch::{self, LastBatch};
use super::log::append::{Device, Log, Start};
use super::log::record::Record;
use super::log::replay::{Replayed, Segment, replay};
use super::log::{segment_number, segment_path};
use super::loss_mark::LossMark;
use super::manifest::edit::{Change, State};
use super::manifest::read::{Found, find};
use super::manifest::{Manifest, manifest_number, manifest_path};
use super::quarantine::Quarantine;
use super::shared::{Contents, Shared};
use super::table::files::FileCache;
use super::table::{BlockCache, TableError, TableId, table_number, table_path};
use super::tree::memtable::Memtable;
use super::tree::store::{Place, Store, remove};
use super::tree::version::{ObsoleteFiles, Sealed, Version, View};
use super::verified::ranges::{TokenRange, UnverifiedRanges};
use super::verified::salvage::Damage;
use starling_domain::causality::NodeId;
use starling_domain::event;
use starling_runtime::fs::DirEntry;
use starling_runtime::{fs, mutant};

const FOLDERS_WITH_DATA: [&str; 3] = ["crashes", "quarantine", "snapshots"];

/// The numbers of a folder's files, each kind sorted.
#[derive(Debug, Default)]
pub(super) struct Files {
    pub(super) segments: Vec<u64>,
    pub(super) manifests: Vec<u64>,
    pub(super) tables: Vec<u64>,
}

impl Files {
    pub(super) async fn list(dir: &Path) -> Result<Self, OpenError> {
        let entries = fs::read_dir(dir).await.map_err(OpenError::disk("list", dir))?;
        Ok(Self::of(&entries))
    }

    pub(super) fn of(entries: &[DirEntry]) -> Self {
        let mut files = Self::default();
        for entry in entries.iter().filter(|entry| !entry.is_dir) {
            files.segments.extend(segment_number(&entry.name));
            files.manifests.extend(manifest_number(&entry.name));
            files.tables.extend(table_number(&entry.name).map(|id| id.0));
        }
        // The order of names is not that of numbers beyond ten digits.
        files.segments.sort_unstable();
        files.manifests.sort_unstable();
        files.tables.sort_unstable();
        files
    }

    /// Keeps other users from all that has keys or values. Only a copy, or a folder of an earlier
    /// release, is open to them. The folder itself stays as it is: it may hold other things too.
    pub(super) async fn make_private(&self, dir: &Path) {
        let mut paths = Vec::from(FOLDERS_WITH_DATA.map(|name| dir.join(name)));
        paths.extend(self.segments.iter().map(|number| segment_path(dir, *number)));
        paths.extend(self.manifests.iter().map(|number| manifest_path(dir, *number)));
        paths.extend(self.tables.iter().map(|number| table_path(dir, TableId(*number))));
        for path in paths {
            if let Err(error) = fs::make_private(&path).await
                && error.kind() != std::io::ErrorKind::NotFound
            {
                tracing::warn!(path = %path.display(), %error, "other users can read this");
            }
        }
    }

    /// True if a node was here before.
    pub(super) fn any(&self) -> bool {
        !(self.segments.is_empty() && self.manifests.is_empty() && self.tables.is_empty())
    }
}

/// An open folder.
#[derive(Debug)]
pub(super) struct Opened<D> {
    pub(super) shared: Arc<Shared>,
    pub(super) log: Log<D>,
    pub(super) last_batch: LastBatch,
    pub(super) store: Store<D>,
    pub(super) cache: Arc<BlockCache>,
    /// Tables that were lost, and the ranges that were unverified before.
    pub(super) lost: Option<(UnverifiedRanges, Vec<Damage>)>,
}

/// Opens the folder `dir`, whose id is `id`. All that is found is durable when this returns.
///
/// # Errors
/// [`OpenError`]: nothing that was durable has changed.
pub(super) async fn open<D: Device + Clone>(
    device: D,
    dir: &Path,
    (id, past): (NodeId, Past),
    options: Options,
    files: &Files,
) -> Result<Opened<D>, OpenError> {
    let found = find(dir, id, &files.manifests).await?;
    if found.state.is_none() && !files.tables.is_empty() {
        let path = manifest_path(dir, files.manifests.last().copied().unwrap_or(1));
        return Err(OpenError::damaged(&path, 0, "no manifest is whole, and tables are there"));
    }
    let cache =
        Arc::new(BlockCache::with_files(options.cache_bytes, FileCache::within_the_limit()));
    let place = Place {
        folder: dir.to_path_buf(),
        id,
        cache: cache.clone(),
        obsolete: Arc::new(ObsoleteFiles::default()),
    };
    let known = found.state.clone().unwrap_or_default();
    let quarantine = Quarantine::open(dir).await;
    let quarantine = quarantine.map_err(OpenError::disk("list the quarantine of", dir))?;
    let Tables { version, mut unverified_ranges, mut changes, damage } =
        open_tables(&place, &known, &quarantine).await?;
    if known.tables.keys().any(|id| files.tables.binary_search(id).is_err()) {
        // The manifest may have lost the edit that replaced the missing table by these.
        for path in unlisted(dir, files, &known) {
            // A crash may have come before its sync.
            let sync =
                async { fs::File::open(&path, fs::OpenMode::ReadWrite).await?.sync_data().await };
            sync.await.map_err(OpenError::disk("sync", &path))?;
            quarantine.add_table(&path).await.map_err(OpenError::disk("quarantine", &path))?;
        }
    }
    if !damage.is_empty() {
        changes.push(Change::HasLoss);
    }
    let lost = (!damage.is_empty()).then(|| (known.unverified_ranges.clone(), damage));
    let is_restored = past == Past::Restored;
    if options.unverified_at_birth && (found.state.is_none() || is_restored) {
        event::FolderUnverified { is_restored }.note();
        unverified_ranges.add(TokenRange::ALL);
        changes.push(Change::Unverified(TokenRange::ALL));
    }
    for range in unverified_ranges.ranges().iter().filter(|_| event::ARE_READ) {
        event::UnverifiedStored { first: range.first, last: range.last }.note();
    }

    let mut replaying = Replaying::new(&known, options.memtable_bytes);
    let mut last_replayed = 0;
    let mut apply = |batch, record| {
        last_replayed = batch;
        replaying.apply(batch, record);
    };
    let from = (known.log_start, known.flushed_through);
    let replayed = replay(dir, id, &files.segments, from, &mut apply).await?;
    let acked_through = last_batch::check(dir, id, past, found.state.as_ref(), &replayed).await?;
    // The new segment makes its name durable, and then the manifest says that it exists.
    let last_batch = LastBatch::open(dir, id, acked_through).await;
    let last_batch_path = dir.join(last_batch::FILE);
    let mut last_batch = last_batch.map_err(OpenError::disk("write", &last_batch_path))?;
    changes.push(Change::HasLastBatch);
    let (log, segments, void) = continue_log(device.clone(), &place, &options, replayed).await?;
    let noted = last_batch.note_replayed(last_replayed).await;
    noted.map_err(OpenError::disk("write", &last_batch_path))?;
    let manifest = write_manifest(device, &place, found, files, &changes).await?;
    for path in void.iter().chain(&unlisted(dir, files, manifest.state())) {
        remove(path).await;
    }

    if replaying.sealed.len() > 1 {
        event::LongLogReplayed { memtables: replaying.sealed.len() + 1 }.note();
    }
    let view = View {
        sealed: replaying.sealed,
        version: version.into(),
        unverified_ranges: unverified_ranges.into(),
    };
    let contents = Contents {
        memtable: replaying.memtable,
        first_batch: replaying.first_batch,
        hints: replaying.hints,
        view,
        segments,
        obsolete: place.obsolete.clone(),
        loss: LossMark::new(manifest.state().has_loss),
    };
    let shared = Arc::new(Shared::new(options, log.durable_through(), contents));
    let store = Store::new(shared.clone(), quarantine, place, manifest);
    Ok(Opened { shared, log, last_batch, store, cache, lost })
}

/// The tables that could be opened, and what follows from those that could not.
struct Tables {
    version: Version,
    unverified_ranges: UnverifiedRanges,
    /// Changes that must be written to the manifest.
    changes: Vec<Change>,
    damage: Vec<Damage>,
}

/// Opens all tables. The range of a table that has lost entries is unverified.
async fn open_tables(
    place: &Place,
    known: &State,
    quarantine: &Quarantine,
) -> Result<Tables, OpenError> {
    let mut tables = Tables {
        version: Version::default(),
        unverified_ranges: known.unverified_ranges.clone(),
        changes: Vec::new(),
        damage: Vec::new(),
    };
    for meta in known.tables.values() {
        let error = match place.open(meta).await {
            Ok(live) => {
                tables.version.add(live);
                continue;
            }
            Err(error) => error,
        };
        let path = table_path(&place.folder, TableId(meta.id));
        let salvaged = match error {
            TableError::Version { path: file, found, known } => {
                return Err(OpenError::Version { file, found, known });
            }
            TableError::Unreadable { path, source, .. }
            | TableError::Write { path, source, .. } => {
                return Err(OpenError::Disk { doing: "read", path, source });
            }
            TableError::Missing(_) | TableError::Foreign { .. } => None,
            TableError::Damaged { .. } if mutant("damaged-table-is-dropped") => None,
            TableError::Damaged { .. } => {
                place.salvage(meta).await.map_err(OpenError::disk("read", &path))?
            }
        };
        quarantine.add_table(&path).await.map_err(OpenError::disk("quarantine", &path))?;
        let entries = salvaged.as_ref().map_or(0, |live| live.file.table.properties().entries);
        match salvaged {
            Some(live) => tables.version.add(live),
            None => tables.changes.push(Change::Remove(meta.id)),
        }
        if entries == meta.entries {
            tracing::warn!(%error, entries, "a table is damaged: all its entries were salvaged");
            continue;
        }
        let range: TokenRange = meta.tokens();
        event::TableLost { first: range.first, last: range.last }.note();
        tracing::warn!(
            %error,
            salvaged = entries,
            of = meta.entries,
            "a table has lost entries: its range is unverified until the replicas were compared"
        );
        tables.unverified_ranges.add(range);
        tables.changes.push(Change::Unverified(range));
        tables.damage.push(Damage { range, level: meta.level, table: meta.id });
    }
    Ok(tables)
}

/// Creates the manifest of this start.
async fn write_manifest<D: Device>(
    device: D,
    place: &Place,
    found: Found,
    files: &Files,
    changes: &[Change],
) -> Result<Manifest<D>, OpenError> {
    let path = manifest_path(&place.folder, found.next_number);
    let mut manifest = Manifest::new(device, &place.folder, place.id, found);
    manifest.skip_table_numbers(files.tables.last().copied().unwrap_or(0));
    manifest.commit(changes).await.map_err(OpenError::disk("write", &path))?;
    Ok(manifest)
}

/// The files of tables that are not in the manifest.
fn unlisted(dir: &Path, files: &Files, state: &State) -> Vec<PathBuf> {
    let unlisted = files.tables.iter().filter(|id| !state.tables.contains_key(id));
    unlisted.map(|id| table_path(dir, TableId(*id))).collect()
}

/// Creates the segment that follows what was replayed. Returns the log, its segments, and the files
/// that no longer count.
async fn continue_log<D: Device>(
    device: D,
    place: &Place,
    options: &Options,
    mut replayed: Replayed,
) -> Result<(Log<D>, Vec<Segment>, Vec<PathBuf>), OpenError> {
    let start = Start {
        folder: place.folder.clone(),
        id: place.id,
        segment_bytes: options.segment_bytes,
        prefill_bytes: options.prefill_bytes,
        end: replayed.end,
        durable_through: replayed.durable_through,
        next_segment: replayed.next_segment,
    };
    let mut log = Log::new(device, start);
    let path = log.path();
    log.begin(&mut replayed.unproven).await.map_err(OpenError::disk("write", &path))?;
    let mut segments = replayed.segments;
    segments.push(Segment {
        number: log.end().segment,
        first_batch: replayed.durable_through + 1,
        bytes: log.end().offset,
    });
    Ok((log, segments, replayed.void))
}

/// The state that the log brings back.
#[derive(Debug)]
struct Replaying {
    memtable: Memtable,
    /// Number of the first batch whose puts may be in the memtable.
    first_batch: u64,
    /// Newest first.
    sealed: Vec<Arc<Sealed>>,
    hints: Hints,
    flushed_through: u64,
    memtable_bytes_max: u64,
    batch: u64,
}

impl Replaying {
    fn new(known: &State, memtable_bytes_max: u64) -> Self {
        Self {
            memtable: Memtable::default(),
            first_batch: known.flushed_through + 1,
            sealed: Vec::new(),
            hints: Hints::default(),
            flushed_through: known.flushed_through,
            memtable_bytes_max,
            batch: 0,
        }
    }

    /// Applies a record. Each one has the whole object, merged before it was logged, so the later
    /// one wins.
    fn apply(&mut self, batch: u64, record: Record) {
        if batch != self.batch && self.memtable.bytes() >= self.memtable_bytes_max {
            self.seal();
        }
        self.batch = batch;
        match record {
            // This object is in a table, or a later one is.
            Record::Put { .. } if batch <= self.flushed_through => {}
            Record::Put { object, .. } if object.is_empty() && mutant("replay-skips-removals") => {}
            Record::Put { key, object } => {
                let _encoded = self.memtable.insert(&key, &object);
            }
            Record::Hint { .. } if mutant("restart-forgets-hints") => {}
            Record::Hint { owner, key, object, since_ms } => {
                self.hints.insert(&owner, &key, Arc::new(object), since_ms, batch);
            }
            // A hint with another digest came after the end of an older one, and stays.
            Record::HintDone { .. } if mutant("restart-brings-hints-back") => {}
            Record::HintDone { owner, key, digest } => {
                self.hints.remove(&owner, &key, digest);
            }
        }
    }

    fn seal(&mut self) {
        let batches = (self.first_batch, self.batch);
        let memtable = std::mem::take(&mut self.memtable);
        let at = if !self.sealed.is_empty() && mutant("replayed-memtables-swap") { 1 } else { 0 };
        self.sealed.insert(at, Arc::new(Sealed { memtable, batches }));
        self.first_batch = self.batch + 1;
    }
}
