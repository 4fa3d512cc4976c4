//! The file `last-batch`: the number of a batch that the log must reach.
//!
//! A log that has lost its end looks like a shorter log, so the evidence must be in another file.
//! That file is overwritten after each batch is durable, and before the batch is acked.
//!
//! ```text
//! the folder's id (8) ─ the batch's number (8)
//! ```
//!
//! The number is a lower bound, so every earlier content of the file is true too. That is why it is
//! synced only when the log closes, and why a missing or torn file counts as 0. After a power loss
//! it may lack the last seconds. Empty batches are left out, since a replay reuses their numbers.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::error::OpenError;
use super::log::format::u64_at;
use super::small::Kind;
use starling_domain::causality::NodeId;
use starling_runtime::fs::{File, OpenMode};

const FILE: &str = "last-batch";
const FIELDS_BYTES: usize = 16;
const KIND: Kind = Kind {
    magic: b"\xffSTARLBA",
    version: 1,
    bytes_max: 64,
    foreign: "it is not the number of a batch",
};

/// The open file.
#[derive(Debug)]
pub(super) struct LastBatch {
    file: File,
    folder_id: NodeId,
}

impl LastBatch {
    /// Opens the file in `dir`, or creates it. `known` is what [`read`] has found.
    pub(super) async fn open(dir: &Path, folder_id: NodeId, known: u64) -> Result<Self, OpenError> {
        let path = dir.join(FILE);
        let opened = match File::open(&path, OpenMode::ReadWrite).await {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                File::open(&path, OpenMode::CreateNew).await
            }
            opened => opened,
        };
        let file = opened.map_err(OpenError::disk("open", &path))?;
        let last_batch = Self { file, folder_id };
        // This takes the file's space, so later writes need none.
        let written = last_batch.file.write_all_at_and_sync(0, last_batch.encode(known)).await;
        written.map_err(OpenError::disk("write", &path))?;
        Ok(last_batch)
    }

    /// Notes that `batch` is durable. After a failure the file has a lower bound, or none.
    pub(super) fn note(&self, batch: u64) {
        if let Err(error) = self.file.overwrite_cached(0, &self.encode(batch)) {
            tracing::debug!(%error, "cannot note the last batch");
        }
    }

    /// Makes the last note durable.
    pub(super) async fn close(self) -> io::Result<()> {
        self.file.sync_data().await
    }

    fn encode(&self, batch: u64) -> bytes::Bytes {
        KIND.whole([self.folder_id.0.to_be_bytes(), batch.to_be_bytes()].as_flattened())
    }
}

/// The batch that the log in `dir` must reach; 0 if the file says nothing about this folder.
pub(super) async fn read(dir: &Path, folder_id: NodeId) -> Result<u64, OpenError> {
    let fields = match KIND.read(&dir.join(FILE)).await {
        Ok(Some((_, fields))) => fields,
        Ok(None) | Err(OpenError::Damaged { .. }) => return Ok(0),
        Err(error) => return Err(error),
    };
    if fields.len() != FIELDS_BYTES || u64_at(&fields, 0) != folder_id.0 {
        return Ok(0);
    }
    Ok(u64_at(&fields, 8))
}
