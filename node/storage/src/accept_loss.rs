//! Makes a folder with a damaged log or identity usable again, without what is lost.
//!
//! ```text
//! segments to the quarantine ──► marker of a snapshot ──► one new segment ──► manifest names it
//! ```
//!
//! The new segment has every batch whose checksum is right, also those behind the damage. Each
//! record holds a whole object, so it needs none of the lost ones. The folder is then an older copy
//! of itself, and starts like a restored snapshot: with a new node id, and unverified.
//!
//! After a crash between the steps, it can be run again. It does not rebuild a manifest.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::BytesMut;

use super::engine::lock;
use super::error::OpenError;
use super::log::append::{Disk, Log, Start};
use super::log::format::{Batch, Place};
use super::log::segment_path;
use super::log::walk::valid_batches;
use super::manifest::edit::Change;
use super::manifest::{Manifest, manifest_path, read};
use super::opening::Files;
use super::quarantine::Quarantine;
use super::{fsck, identity, last_batch};
use starling_domain::causality::NodeId;

/// What [`accept_loss`] has found in the log, beyond what is in tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Salvaged {
    /// The records that it has kept.
    pub records: u64,
    /// The batches of writes that are known to be lost.
    pub lost_batches: u64,
}

/// Keeps what is left in the folder `dir`, which belongs to `cluster`.
///
/// # Errors
/// [`OpenError::Damaged`]: the manifest is damaged, or nothing has the folder's id. Nothing has
/// changed then.
pub async fn accept_loss(dir: &Path, cluster: &str) -> Result<Salvaged, OpenError> {
    let _lock = lock(dir).await?;
    let files = Files::list(dir).await?;
    let id = folder_id(dir, &files).await?;
    let found = read::find(dir, id, &files.manifests).await?;
    if found.state.is_none() && !files.tables.is_empty() {
        return Err(OpenError::damaged(&manifest_path(dir, 1), 0, "no manifest is whole"));
    }
    let state = found.state.clone().unwrap_or_default();

    // A batch that was written again is in several segments, and the last one counts.
    let quarantine = Quarantine::open(dir).await.map_err(OpenError::disk("list", dir))?;
    let mut left = BTreeMap::new();
    for number in files.segments.iter().filter(|number| **number >= state.log_start) {
        let path = segment_path(dir, *number);
        for batch in valid_batches(&path).await? {
            left.insert(batch.number, batch);
        }
        quarantine.add_table(&path).await.map_err(OpenError::disk("quarantine", &path))?;
    }

    // Batches are numbered without gaps, so an empty one stands for each that is lost. Those that
    // are in tables are kept for their hints.
    let unflushed = state.flushed_through + 1;
    let first = left.keys().next().map_or(unflushed, |oldest| unflushed.min(*oldest));
    let newest = left.keys().next_back().copied().unwrap_or(0);
    let acked_through = match last_batch::read(dir, id).await {
        Err(OpenError::Damaged { .. }) => 0,
        read => read?,
    };
    let last = newest.max(state.flushed_through).max(acked_through);
    let mut salvaged = Salvaged::default();
    let mut batches = Vec::new();
    for number in first..=last {
        let batch = left.remove(&number);
        if number >= unflushed {
            match &batch {
                Some(batch) => salvaged.records += u64::from(batch.records),
                None => salvaged.lost_batches += 1,
            }
        }
        batches.push(batch.unwrap_or_else(|| Batch::new(number, BytesMut::new())));
    }

    identity::mark_as_older(dir, id, cluster).await?;
    let segment = files.segments.last().copied().unwrap_or(0).max(state.log_start) + 1;
    let start = Start {
        folder: dir.to_path_buf(),
        id,
        segment_bytes: u64::MAX,
        prefill_bytes: 0,
        end: Place::START,
        durable_through: first - 1,
        next_segment: segment,
    };
    let written = Log::new(Disk, start).begin(&mut batches).await;
    written.map_err(OpenError::disk("write", &segment_path(dir, segment)))?;

    // The next start removes the earlier segments.
    let path = manifest_path(dir, found.next_number);
    let change = Change::Log { start: segment, flushed_through: state.flushed_through };
    let committed = Manifest::new(Disk, dir, id, found).commit(&[change]).await;
    committed.map_err(OpenError::disk("write", &path))?;
    Ok(salvaged)
}

/// The id that the folder's files name: from its identity, or else from its log.
async fn folder_id(dir: &Path, files: &Files) -> Result<NodeId, OpenError> {
    for seen in [identity::look(dir).await, identity::look_at_marker(dir).await] {
        match seen {
            Ok(Some(seen)) => return Ok(seen.folder),
            Ok(None) | Err(OpenError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    let what = "neither it nor the log has the folder's id";
    let of_log = fsck::log::folder_id(dir, files).await;
    of_log.ok_or_else(|| OpenError::damaged(&dir.join(identity::FILE), 0, what))
}
