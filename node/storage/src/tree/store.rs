//! The tables of an open folder and the manifest that names them: what flushes and compactions
//! share.
//!
//! An edit is made in this order: the new tables' files and names are durable; the manifest says
//! so; reads see them; and only then an obsolete file is removed, after its last reader.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};

use super::version::{Live, ObsoleteFiles, Sealed, TableFile, Version};
use crate::log::append::Device;
use crate::manifest::Manifest;
use crate::manifest::edit::{Change, TableMeta};
use crate::quarantine::Quarantine;
use crate::recent_writes::RecentWrites;
use crate::shared::Shared;
use crate::table::{BlockCache, Origin, Properties, Table, TableError, TableId, table_path};
use crate::verified::ranges::UnverifiedRanges;
use starling_domain::causality::NodeId;
use starling_domain::event;
use starling_runtime::{fs, mutant, rare};

/// The pauses between tries while the disk fails.
pub(crate) const RETRY_MIN: Duration = Duration::from_millis(100);
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(5);

/// The engine closes, so the work was not finished.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Closing;

/// A change of the set of tables.
#[derive(Debug, Default)]
pub(crate) struct Edit<'a> {
    pub(crate) added: Vec<Live>,
    pub(crate) removed: Vec<u64>,
    /// Written to the manifest before the rest.
    pub(crate) changes: Vec<Change>,
    /// The memtable that is in the added tables.
    pub(crate) flushed: Option<&'a Arc<Sealed>>,
}

/// The tables and the manifest.
#[derive(Debug)]
pub(crate) struct Store<D> {
    pub(crate) shared: Arc<Shared>,
    pub(crate) quarantine: Arc<Quarantine>,
    pub(crate) manifest_writes: Arc<RecentWrites>,
    place: Place,
    manifest: Mutex<Manifest<D>>,
}

/// The folder and the shared parts that each open table needs.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub(crate) folder: PathBuf,
    pub(crate) id: NodeId,
    pub(crate) cache: Arc<BlockCache>,
    pub(crate) obsolete: Arc<ObsoleteFiles>,
}

impl Place {
    fn origin(&self, id: u64) -> Origin {
        Origin { folder: self.id, table: TableId(id) }
    }

    /// Opens the table that the manifest describes.
    ///
    /// # Errors
    /// [`TableError`]. It is [`TableError::Damaged`] if the file is another table.
    pub(crate) async fn open(&self, meta: &TableMeta) -> Result<Live, TableError> {
        let path = table_path(&self.folder, TableId(meta.id));
        let table = Table::open(&path, self.origin(meta.id), self.cache.clone()).await?;
        let found = table.properties();
        let tokens = table.tokens();
        let same = found.first == meta.first
            && found.last == meta.last
            && found.entries == meta.entries
            && found.file_bytes == meta.bytes;
        if !same {
            let what = "it is not the table that the manifest names";
            return Err(TableError::Damaged { path, offset: 0, what, tokens });
        }
        let file = Arc::new(TableFile::new(table, path, self.obsolete.clone()));
        Ok(Live { meta: meta.clone(), file })
    }

    /// Opens what is left of a table that does not [open](Self::open); `None`: nothing is.
    pub(crate) async fn salvage(&self, meta: &TableMeta) -> io::Result<Option<Live>> {
        let path = table_path(&self.folder, TableId(meta.id));
        let expected = Properties {
            entries: meta.entries,
            blocks: 0,
            raw_bytes: 0,
            file_bytes: meta.bytes,
            batches: meta.batches.0..=meta.batches.1,
            first: meta.first.clone(),
            last: meta.last.clone(),
        };
        let table = Table::salvage(&path, self.origin(meta.id), expected, self.cache.clone());
        let Some(table) = table.await? else { return Ok(None) };
        let file = Arc::new(TableFile::new(table, path, self.obsolete.clone()));
        file.mark_damaged();
        Ok(Some(Live { meta: meta.clone(), file }))
    }
}

impl<D: Device> Store<D> {
    pub(crate) fn new(
        shared: Arc<Shared>,
        quarantine: Quarantine,
        place: Place,
        manifest: Manifest<D>,
    ) -> Self {
        Self {
            shared,
            quarantine: Arc::new(quarantine),
            manifest_writes: manifest.recent_writes.clone(),
            place,
            manifest: Mutex::new(manifest),
        }
    }

    /// The data folder.
    pub(super) fn folder(&self) -> &Path {
        &self.place.folder
    }

    /// Takes the number of the next table.
    pub(crate) async fn next_table(&self) -> Origin {
        let id = self.manifest.lock().await.take_table_number();
        self.place.origin(id)
    }

    pub(crate) fn path(&self, origin: Origin) -> PathBuf {
        table_path(&self.place.folder, origin.table)
    }

    /// Makes the name of a finished table durable and opens it for `level`.
    ///
    /// # Errors
    /// [`TableError`]: the table cannot be used.
    pub(crate) async fn adopt(
        &self,
        origin: Origin,
        level: usize,
        properties: Properties,
    ) -> Result<Live, TableError> {
        let is_skipped = level > 0 && mutant("name-of-merged-table-is-not-synced");
        let synced = if is_skipped { Ok(()) } else { fs::sync_dir(&self.place.folder).await };
        synced.map_err(|source| TableError::Write {
            doing: "sync the folder of",
            path: self.path(origin),
            source,
        })?;
        let meta = TableMeta {
            id: origin.table.0,
            level: level as u8,
            first: properties.first,
            last: properties.last,
            bytes: properties.file_bytes,
            entries: properties.entries,
            batches: (*properties.batches.start(), *properties.batches.end()),
        };
        self.place.open(&meta).await
    }

    /// Removes the file of a table that was not finished or did not open.
    pub(crate) async fn discard(&self, origin: Origin) {
        remove(&self.path(origin)).await;
    }

    /// Quarantines those of `tables` that are damaged. Call it before an edit removes them.
    pub(crate) async fn keep_damaged(&self, tables: &[u64]) -> Result<(), TableError> {
        let version = self.shared.tree.view().version.clone();
        for live in version.tables() {
            if live.is_damaged() && tables.contains(&live.meta.id) {
                let path = live.file.table.path().to_path_buf();
                let kept = self.quarantine.add_table(&path).await;
                kept.map_err(|source| TableError::Write { doing: "quarantine", path, source })?;
            }
        }
        Ok(())
    }

    /// Makes the edit, however long that takes, and shows it to reads.
    ///
    /// # Errors
    /// [`Closing`]: reads do not see it. The next start may.
    pub(crate) async fn install(&self, edit: Edit<'_>) -> Result<(), Closing> {
        rare::pause(event::RareLateInstall::NAME).await;
        let mut manifest = self.manifest.lock().await;
        for live in &edit.added {
            crate::witness::trust(event::Promise::TABLE, live.file.table.path());
        }
        let mut changes = edit.changes;
        changes.extend(edit.removed.iter().map(|id| Change::Remove(*id)));
        changes.extend(edit.added.iter().map(|live| Change::Add(live.meta.clone())));
        self.commit(&mut manifest, &changes).await?;
        let mut version = Version::clone(&self.shared.tree.view().version);
        let removed: Vec<Live> = edit.removed.iter().filter_map(|id| version.remove(*id)).collect();
        assert_eq!(removed.len(), edit.removed.len(), "the manifest knows other tables than reads");
        for live in edit.added {
            version.add(live);
        }
        self.shared.tree.install(version, edit.flushed);
        drop(manifest);
        removed.iter().for_each(|live| live.file.mark_obsolete());
        Ok(())
    }

    /// Writes `changes` that concern no table. Returns the ranges that are unverified after them.
    ///
    /// # Errors
    /// [`Closing`]: the next start may find them or not.
    pub(super) async fn note(&self, changes: &[Change]) -> Result<UnverifiedRanges, Closing> {
        let mut manifest = self.manifest.lock().await;
        self.commit(&mut manifest, changes).await?;
        Ok(manifest.state().unverified_ranges.clone())
    }

    /// The first segment of the log, and the batch through which all puts are in tables.
    pub(super) async fn log_start(&self) -> (u64, u64) {
        let manifest = self.manifest.lock().await;
        (manifest.state().log_start, manifest.state().flushed_through)
    }

    /// Commits until it works or the engine closes.
    async fn commit(
        &self,
        manifest: &mut MutexGuard<'_, Manifest<D>>,
        changes: &[Change],
    ) -> Result<(), Closing> {
        manifest.set_loss(self.shared.loss.is_set());
        let mut pause = RETRY_MIN;
        while let Err(error) = manifest.commit(changes).await {
            let folder = self.place.folder.display();
            tracing::warn!(%folder, %error, "cannot write the manifest; retrying");
            self.shared.tree.count_failure(format!("manifest: {error}"));
            if self.shared.commits.is_closing() {
                return Err(Closing);
            }
            self.shared.commits.pause(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
        Ok(())
    }

    /// Ends the manifest in order, so that damage of its last edit is not taken for a torn write.
    /// Nothing is committed after it.
    pub(crate) async fn close(&self) {
        self.remove_obsolete().await;
        if let Err(error) = self.manifest.lock().await.close().await {
            tracing::debug!(%error, "closed without the manifest's last mark");
        }
    }

    /// Removes files as they become obsolete, until the engine closes.
    ///
    /// This waits for no other work: a flush, the log and the manifest may all wait for the space.
    pub(crate) async fn run_removals(self: Arc<Self>) {
        while !self.shared.commits.is_closing() {
            while self.shared.tree.next_to_flush().is_some()
                && mutant("obsolete-tables-wait-for-flushes")
                && !self.shared.commits.is_closing()
            {
                self.shared.commits.pause(RETRY_MIN).await;
            }
            self.remove_obsolete().await;
            self.place.obsolete.removal_task.notified().await;
        }
    }

    /// Removes the obsolete files. A file that stays is removed by the next start.
    async fn remove_obsolete(&self) {
        for path in self.place.obsolete.take() {
            remove(&path).await;
        }
    }
}

/// Removes a file that does not count. A reader may still have it open.
pub(crate) async fn remove(path: &Path) {
    warn_if_left(path, &fs::remove_file(path).await);
}

/// Removes a segment of the log that does not count. Segments are large, and no reader has one
/// open.
pub(super) async fn remove_segment(path: &Path) {
    warn_if_left(path, &fs::remove_unused_file(path).await);
}

fn warn_if_left(path: &Path, removed: &io::Result<()>) {
    if let Err(error) = removed
        && error.kind() != io::ErrorKind::NotFound
    {
        let path = path.display();
        tracing::warn!(%path, %error, "cannot remove a file that no longer counts");
    }
}
