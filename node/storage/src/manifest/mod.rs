//! The manifest: says which tables there are, where the log starts, and which ranges are
//! unverified. It is an append-only file of edits.
//!
//! # Files
//!
//! A manifest is a file `manifest-<10 digits>.log`, numbered from 1. Integers are big-endian. It
//! starts with a header:
//!
//! | at | bytes | what |
//! |---|---|---|
//! | 0 | 8 | magic `ff` `STARMAN` |
//! | 8 | 4 | format version, 1 |
//! | 12 | 4 | CRC-32 of bytes 0 to 11 and 16 to 39 |
//! | 16 | 8 | the manifest's number, as in its name |
//! | 24 | 8 | the folder's id: that of the first node in it, see [`identity`](super::identity) |
//! | 32 | 8 | nonce: a random number that all edits of this file repeat |
//!
//! Magic, version and checksum are at the same place in every version.
//!
//! Edits follow without gaps, numbered 1, 2, 3, …. The first one holds the whole state at the time
//! when the file was created:
//!
//! | at | bytes | what |
//! |---|---|---|
//! | 0 | 4 | magic `ff ed 17 81`, which is in no UTF-8 text |
//! | 4 | 4 | CRC-32 of all that follows in this edit |
//! | 8 | 4 | length of the changes in bytes |
//! | 12 | 4 | number of changes |
//! | 16 | 8 | the edit's number |
//! | 24 | 8 | the manifest's nonce |
//! | 32 | … | changes |
//!
//! A change is a kind (1 byte) and its fields. Integers are varints, keys are encoded by `domain`,
//! a range is its first and last token (8 bytes each):
//!
//! | kind | fields | meaning |
//! |---|---|---|
//! | 1 add | see below | this table counts from here on |
//! | 2 remove | number | this table no longer counts |
//! | 3 next table | number | lower table numbers are never used again |
//! | 3 has last batch | 0 | the file [`last-batch`](super::last_batch) exists |
//! | 4 log | segment, batch | start of the log (0: any); last batch whose puts are in tables |
//! | 5 unverified | range | these tokens are unverified |
//! | 6 verified | range | these tokens are verified again |
//! | 6 has loss | 0, 0 | a table has [lost entries](super::loss_mark) |
//!
//! The fields of a table: number, level (1 byte), first key, last key, bytes, entries, first batch,
//! last batch.
//!
//! "Has last batch" and "has loss" share their kinds, so that a node can be rolled back. The last
//! release reads them as changes without effect, and leaves them out of its next manifest.
//!
//! # Rules
//!
//! **One edit at a time.** An edit is written and synced in one call, and the next one only after
//! that succeeded. So a valid edit proves that the one before it is durable.
//!
//! **A file is created whole.** Header and first edit are written and synced in one step. Until the
//! first edit is readable, the file is *incomplete* and does not count. The engine creates a new
//! file when the node starts, when the old file has grown, and when a write or sync failed. It
//! never appends after a failure or to the file of an earlier process, since those bytes may be in
//! the operating system's cache alone. It removes the old file, durably, before any file that the
//! new one no longer names.
//!
//! **The newest file counts:** the complete one with the highest number. No file is renamed, and no
//! other file points to it.
//!
//! **Reading.** Edits count up to the first invalid one. The bytes behind it are a torn write,
//! which is cut. But if a later edit is valid, it is damage, and the folder is not opened.
//!
//! **Unverified ranges are never lost.** Rot of the last edit looks like a torn write, and then
//! that edit is lost. For most edits this does no harm:
//! - a table that was added: replay finds its puts in the log, or refuses a log without its start;
//! - a table that was removed: its file is missing, so its range becomes unverified;
//! - a range that was verified: it is unverified again.
//!
//! But a lost "unverified" would let reads trust a copy that lacks writes. So these changes go into
//! the first edit of a new file, and an empty edit, the *mark*, follows with its own sync before
//! anything relies on them. With the mark there, rot of the first edit is found. An orderly close
//! writes a mark as well, so rot of any earlier edit is found then.
//!
//! **Files and edits have an order.** A table is added after its file and name are durable, and its
//! file is removed after the edit that removes it is durable. Segments of the log follow the same
//! rule. So every name in a manifest is a file. A file that is in no manifest is *unlisted*, and
//! the next start removes it. After a failed commit it is unknown whether a crash would find the
//! edit, so its files stay until a later commit succeeds.

pub(super) mod edit;
pub(super) mod format;
pub(super) mod read;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::BytesMut;
use rand::Rng as _;

use self::edit::{Change, State};
use self::format::{Header, encode_edit};
use super::log::append::Device;
use super::recent_writes::{Excerpt, RecentWrites};
use starling_domain::causality::NodeId;
use starling_domain::event;
use starling_runtime::fs::{self, File};
use starling_runtime::rare;
use starling_runtime::rng::{self, Rng};

/// A manifest below this size is not rewritten for having grown.
const REWRITE_BYTES_MIN: u64 = 256 << 10;

pub(super) fn manifest_path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("manifest-{number:010}.log"))
}

/// Number of the manifest in a file called `name`; `None` if it is no manifest.
pub(super) fn manifest_number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("manifest-")?.strip_suffix(".log")?;
    let plain = digits.len() >= 10 && digits.bytes().all(|b| b.is_ascii_digit());
    let number = if plain { digits.parse().ok()? } else { return None };
    (number > 0 && number < u64::MAX / 2).then_some(number)
}

/// Writes edits, and holds the state that they add up to.
#[derive(Debug)]
pub(super) struct Manifest<D> {
    device: D,
    folder: PathBuf,
    id: NodeId,
    nonces: Rng,
    state: State,
    next_number: u64,
    /// It knows of a new file before the older one is removed.
    pub(super) recent_writes: Arc<RecentWrites>,
    /// `None` before the first commit and after a failure: the next commit creates a file.
    open: Option<Open>,
    /// Files that no longer count once the next file was created.
    void: Vec<PathBuf>,
}

/// The file that takes the next edit.
#[derive(Debug)]
struct Open {
    path: PathBuf,
    file: File,
    nonce: u64,
    /// Number of the last edit.
    last: u64,
    bytes: u64,
    /// Size of the file when it was created.
    initial_bytes: u64,
    /// True if the last edit is a mark.
    marked: bool,
}

impl Open {
    fn has_grown(&self) -> bool {
        self.bytes >= REWRITE_BYTES_MIN.max(self.initial_bytes * 4)
            || rare::path(event::RareNewManifest::NAME)
    }
}

impl<D: Device> Manifest<D> {
    /// Continues from the manifests that were [found](read::find). The first commit creates a file.
    pub(super) fn new(device: D, folder: &Path, id: NodeId, found: read::Found) -> Self {
        Self {
            device,
            folder: folder.to_path_buf(),
            id,
            nonces: rng::fork("manifest-nonce"),
            state: found.state.unwrap_or_default(),
            next_number: found.next_number,
            recent_writes: Arc::default(),
            open: None,
            void: found.void,
        }
    }

    /// The sum of all edits.
    pub(super) fn state(&self) -> &State {
        &self.state
    }

    /// Returns an unused number for a new table. If the node stops before an edit names the table,
    /// its file is unlisted, and the next start skips the number.
    pub(super) fn take_table_number(&mut self) -> u64 {
        self.state.next_table = self.state.next_table.max(1);
        let number = self.state.next_table;
        self.state.next_table += 1;
        number
    }

    /// Skips all table numbers up to `taken`, since files with these names may be left.
    pub(super) fn skip_table_numbers(&mut self, taken: u64) {
        self.state.next_table = self.state.next_table.max(taken + 1);
    }

    /// Says whether a table has [lost entries](super::loss_mark). The next commit stores that.
    pub(super) fn set_loss(&mut self, has_loss: bool) {
        if self.state.has_loss != has_loss {
            self.state.has_loss = has_loss;
            // Only a first edit has it, so the next commit must create a file.
            if let Some(open) = self.open.take() {
                self.void.push(open.path);
            }
        }
    }

    /// Applies `changes` in one durable step.
    ///
    /// # Errors
    /// Returns the disk's error. The state is as before, but after a crash the changes may be
    /// there. So commit again, these changes or others, before you remove a file that either names.
    pub(super) async fn commit(&mut self, changes: &[Change]) -> io::Result<()> {
        let mut next = self.state.clone();
        for change in changes {
            next.apply(change).expect("only valid changes are committed");
        }
        let has_unverified = changes.iter().any(|change| matches!(change, Change::Unverified(_)));
        match self.open.take() {
            Some(open) if !has_unverified && !open.has_grown() => {
                self.append(open, changes).await?;
            }
            Some(open) => {
                self.void.push(open.path);
                self.create_file(&next).await?;
            }
            None => self.create_file(&next).await?,
        }
        if let Some(open) = &self.open {
            crate::witness::trust(event::Promise::MANIFEST, &open.path);
        }
        self.state = next;
        Ok(())
    }

    /// Writes a mark, unless the last edit is one. A commit after this creates a new file.
    ///
    /// # Errors
    /// Returns the disk's error. Nothing is lost, but rot of the last edit looks like a torn write.
    pub(super) async fn close(&mut self) -> io::Result<()> {
        match self.open.take() {
            Some(open) if !open.marked => {
                self.append(open, &[]).await?;
                self.void.extend(self.open.take().map(|open| open.path));
            }
            Some(open) => self.void.push(open.path),
            None => {}
        }
        Ok(())
    }

    async fn append(&mut self, mut open: Open, changes: &[Change]) -> io::Result<()> {
        let mut data = BytesMut::new();
        encode_edit(open.last + 1, open.nonce, changes, &mut data);
        let bytes = data.len() as u64;
        let excerpt = Excerpt::new(open.bytes, &data);
        event::EditBegun { bytes, edit: open.last + 1 }.note();
        if let Err(error) = self.device.append(&open.file, open.bytes, data.freeze()).await {
            self.void.push(open.path);
            return Err(error);
        }
        self.recent_writes.note(excerpt);
        open.last += 1;
        open.bytes += bytes;
        open.marked = changes.is_empty();
        self.open = Some(open);
        Ok(())
    }

    /// Creates the next file, with all of `state` in it.
    async fn create_file(&mut self, state: &State) -> io::Result<()> {
        let number = self.next_number;
        self.next_number += 1;
        let nonce = self.nonces.next_u64();
        let mut data = BytesMut::new();
        Header { number, folder: self.id, nonce }.encode(&mut data);
        encode_edit(1, nonce, &state.changes(), &mut data);
        let bytes = data.len() as u64;
        let path = manifest_path(&self.folder, number);
        let excerpt = Excerpt::new(0, &data);
        match self.device.create(&path, data.freeze()).await {
            Ok(file) => {
                self.recent_writes.note_new_file(number, &path, excerpt);
                let initial_bytes = bytes;
                let open = Open { path, file, nonce, last: 1, bytes, initial_bytes, marked: false };
                event::ManifestCreated { manifest: number }.note();
                if state.unverified_ranges.ranges().is_empty() {
                    self.open = Some(open);
                } else {
                    self.append(open, &[]).await?;
                }
                self.remove_void().await;
                Ok(())
            }
            Err(error) => {
                // The next file replaces this one, even if it is whole. A full disk needs its
                // space.
                remove(&path).await;
                self.void.push(path);
                Err(error)
            }
        }
    }

    /// Removes the files that the newest one has replaced. A file that stays does no harm.
    async fn remove_void(&mut self) {
        let void = std::mem::take(&mut self.void);
        for path in &void {
            remove(path).await;
        }
        if !void.is_empty()
            && let Err(error) = fs::sync_dir(&self.folder).await
        {
            tracing::debug!(%error, "old manifests may come back after a crash");
        }
    }
}

async fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(path).await
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot remove an old manifest");
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
