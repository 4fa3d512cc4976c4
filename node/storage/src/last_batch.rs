//! The file `last-batch`: the number of a batch that the log must reach.
//!
//! A log that has lost its end looks like a shorter log, so the evidence must be in another file.
//! That file is overwritten after each batch is durable, and before the batch is acked. A start
//! also notes the batches that it replays: they count as stored from then on, acked or not.
//!
//! ```text
//! the folder's id (8) ─ the batch's number (8)
//! ```
//!
//! The number is a lower bound, so every earlier content of the file is true too. That is why it is
//! synced only when the log closes. After a power loss it may lack the last seconds, but it is not
//! torn: it lies in one sector. Empty batches are left out, since a replay reuses their numbers.
//!
//! The file can be lost together with the log. So the manifest says that it exists, and from then
//! on a missing or invalid file is damage. Before that, it counts as 0.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::disk_watch::presence::Guard;
use super::error::OpenError;
use super::identity::Past;
use super::log::format::u64_at;
use super::log::replay::Replayed;
use super::log::segment_path;
use super::manifest::edit::State;
use super::manifest::manifest_path;
use super::small::{HEADER_BYTES, Kind};
use starling_domain::causality::NodeId;
use starling_runtime::fs::{self, File, OpenMode};
use starling_runtime::mutant;

pub(super) const FILE: &str = "last-batch";
const FIELDS_BYTES: usize = 16;
const KIND: Kind = Kind {
    magic: b"\xffSTARLBA",
    version: 1,
    bytes_max: HEADER_BYTES + FIELDS_BYTES,
    foreign: "it is not the number of a batch",
};

/// The open file.
#[derive(Debug)]
pub(super) struct LastBatch {
    file: File,
    dir: PathBuf,
    folder_id: NodeId,
    batch: u64,
}

impl LastBatch {
    /// Opens the file in `dir` or creates it, and writes `batch` to it. The caller syncs `dir`.
    pub(super) async fn open(dir: &Path, folder_id: NodeId, batch: u64) -> io::Result<Self> {
        let path = dir.join(FILE);
        let file = match File::open(&path, OpenMode::ReadWrite).await {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                File::open(&path, OpenMode::CreateNew).await?
            }
            opened => opened?,
        };
        // This takes the file's space, so later writes need none.
        file.write_all_at_and_sync(0, encode(folder_id, batch)).await?;
        Ok(Self { file, dir: dir.to_owned(), folder_id, batch })
    }

    /// Notes that `batch` is durable. After a failure the file has a lower bound.
    pub(super) async fn note(&mut self, batch: u64, guard: &Guard) {
        self.batch = batch;
        if let Err(error) = self.write(guard).await {
            tracing::debug!(%error, "cannot note the last batch");
        }
    }

    /// Notes that a start has replayed `batch`, and made it durable.
    pub(super) async fn note_replayed(&mut self, batch: u64) -> io::Result<()> {
        if batch <= self.batch || mutant("replayed-batch-is-not-noted") {
            return Ok(());
        }
        self.batch = batch;
        // `open` has just written these bytes. An ordinary write may fail halfway, and tear them.
        self.file.overwrite_cached(0, &encode(self.folder_id, batch))?;
        self.file.sync_data().await
    }

    /// Makes the last note durable.
    pub(super) async fn close(mut self, guard: &Guard) -> io::Result<()> {
        self.write(guard).await?;
        self.file.sync_data().await
    }

    async fn write(&mut self, guard: &Guard) -> io::Result<()> {
        let bytes = encode(self.folder_id, self.batch);
        self.file.overwrite_cached(0, &bytes)?;
        match fs::sample_cached(&self.dir.join(FILE), &[0], bytes.len()) {
            Ok(found) if found.excerpts[0] == bytes => return Ok(()),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(_) | Err(_) => {}
        }
        // If other files have changed too, the folder may no longer be ours.
        if guard.objection().is_some() {
            return Ok(());
        }
        // Another program has removed or replaced the file, and the next start needs it.
        *self = Self::open(&self.dir, self.folder_id, self.batch).await?;
        fs::sync_dir(&self.dir).await
    }
}

/// Checks that the log in `dir` has each batch that was acked, and returns the last of them.
///
/// # Errors
/// [`OpenError::Damaged`]: it has not, or that is unknown.
pub(super) async fn check(
    dir: &Path,
    folder_id: NodeId,
    past: Past,
    manifest: Option<&State>,
    log: &Replayed,
) -> Result<u64, OpenError> {
    // Only the manifest says which tables there were, and whether one has lost entries. So it may
    // be missing only if nothing shows that a first start has finished.
    let has_started = past != Past::Unknown || log.first_batch() > 1;
    if manifest.is_none() && has_started {
        let what = "it is missing, so tables may be lost too";
        return Err(OpenError::damaged(&manifest_path(dir, 1), 0, what));
    }
    if past == Past::Restored {
        // A snapshot has no `last-batch`, but may have been copied into the folder that it is of.
        return Ok(0);
    }
    let must_exist = manifest.is_some_and(|state| state.has_last_batch);
    let is_needed = must_exist && !mutant("lost-last-batch-is-not-noticed");
    let acked_through = match read(dir, folder_id).await {
        Err(OpenError::Damaged { .. }) if !is_needed => 0,
        read => read?,
    };
    log.check_reaches(dir, acked_through)?;
    // Each start creates a segment before it writes the manifest.
    if manifest.is_some() && !log.has_files() {
        return Err(OpenError::damaged(&segment_path(dir, 1), 0, "all segments are missing"));
    }
    Ok(acked_through)
}

/// The batch that the file in `dir` names.
///
/// # Errors
/// [`OpenError::Damaged`]: it is missing, invalid, or of another folder.
pub(super) async fn read(dir: &Path, folder_id: NodeId) -> Result<u64, OpenError> {
    let path = dir.join(FILE);
    let Some((_, fields)) = KIND.read(&path).await? else {
        let what = "it is missing, so the log may have lost its end too";
        return Err(OpenError::damaged(&path, 0, what));
    };
    if fields.len() != FIELDS_BYTES || u64_at(&fields, 0) != folder_id.0 {
        return Err(OpenError::damaged(&path, 0, "it belongs to another folder"));
    }
    Ok(u64_at(&fields, 8))
}

/// The bytes of the file.
pub(super) fn encode(folder_id: NodeId, batch: u64) -> Bytes {
    KIND.whole([folder_id.0.to_be_bytes(), batch.to_be_bytes()].as_flattened())
}
