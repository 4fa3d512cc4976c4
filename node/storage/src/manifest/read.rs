//! Finds the manifest that counts and reads it. The rules are in the [parent](super).

use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::edit::State;
use super::format::{EDIT_MAGIC, Edit, HEADER_BYTES, Header, MANIFEST_VERSION};
use super::manifest_path;
use crate::error::OpenError;
use crate::log::format::NoHeader;
use starling_domain::causality::NodeId;
use starling_domain::event;
use starling_runtime::fs::{File, OpenMode};

/// The state of a folder's manifests, and how to go on.
#[derive(Debug)]
pub(crate) struct Found {
    /// `None` if the folder has no complete manifest.
    pub(crate) state: Option<State>,
    /// Files that no longer count once a new manifest was created.
    pub(crate) void: Vec<PathBuf>,
    /// Higher than the number of any file in the folder.
    pub(crate) next_number: u64,
}

/// Reads the newest complete manifest among `numbers` (sorted). Changes nothing.
///
/// # Errors
/// [`OpenError::Damaged`], [`OpenError::Version`], [`OpenError::Disk`].
pub(crate) async fn find(folder: &Path, id: NodeId, numbers: &[u64]) -> Result<Found, OpenError> {
    let mut found = Found {
        state: None,
        void: numbers.iter().map(|number| manifest_path(folder, *number)).collect(),
        next_number: numbers.last().map_or(1, |last| last + 1),
    };
    for number in numbers.iter().rev() {
        let path = manifest_path(folder, *number);
        let bytes = read_whole(&path).await?;
        found.state = read(&path, &bytes, *number, id)?;
        if found.state.is_some() {
            break;
        }
        event::IncompleteManifestDropped { manifest: *number }.note();
    }
    Ok(found)
}

async fn read_whole(path: &Path) -> Result<Bytes, OpenError> {
    let file = File::open(path, OpenMode::Read).await.map_err(OpenError::disk("open", path))?;
    let len = file.len().await.map_err(OpenError::disk("read", path))?;
    // A manifest is rewritten when it grows, so one that does not fit into memory is damaged.
    let len = usize::try_from(len).map_err(|_| OpenError::damaged(path, 0, "it is too large"))?;
    file.read_at(0, len).await.map_err(OpenError::disk("read", path))
}

/// Reads the state of the manifest in `bytes`; `None` if it is incomplete.
///
/// # Errors
/// [`OpenError::Damaged`], [`OpenError::Version`].
pub(crate) fn read(
    path: &Path,
    bytes: &[u8],
    number: u64,
    id: NodeId,
) -> Result<Option<State>, OpenError> {
    let damaged = |offset: usize, what| Err(OpenError::damaged(path, offset as u64, what));
    let header = match Header::decode(bytes) {
        Ok(header) if header.number != number => {
            return damaged(0, "its name and its header differ");
        }
        Ok(header) if header.folder != id => return damaged(0, "it belongs to another folder"),
        Ok(header) => header,
        Err(NoHeader::Unreadable) if highest_edit(bytes, None) > 1 => {
            return damaged(0, "the manifest's header is not valid");
        }
        Err(NoHeader::Unreadable) => return Ok(None),
        Err(NoHeader::Version(found)) => {
            let file = path.to_path_buf();
            return Err(OpenError::Version { file, found, known: MANIFEST_VERSION });
        }
    };
    let mut state = State::default();
    let mut at = HEADER_BYTES;
    let mut last = 0;
    for edit in edits(bytes, header.nonce) {
        if edit.changes(|change| state.apply(change)).is_err() {
            return damaged(at, "an edit holds changes that this release does not know");
        }
        at += edit.total_bytes();
        last = edit.number;
    }
    // Each edit is written after the one before was synced. So a later valid edit proves that this
    // one was durable.
    if highest_edit(&bytes[at..], Some(header.nonce)) > last + 1 {
        return damaged(at, "an edit that was durable is not valid");
    }
    if last == 0 {
        return Ok(None);
    }
    if bytes[at..].iter().any(|byte| *byte != 0) {
        event::TornEditCut { bytes: bytes.len() - at }.note();
        tracing::info!(file = %path.display(), offset = at, "cut an edit that a crash had torn");
    }
    if state.levels().is_err() {
        return damaged(at, "its edits contradict each other");
    }
    Ok(Some(state))
}

/// Iterates over the edits that count, in order: those of this file up to the first invalid one.
fn edits(bytes: &[u8], nonce: u64) -> impl Iterator<Item = Edit<'_>> {
    let mut rest = &bytes[HEADER_BYTES..];
    (1..).map_while(move |number| {
        let edit = Edit::at_front(rest)?;
        rest = &rest[edit.total_bytes()..];
        (edit.number == number && edit.nonce == nonce).then_some(edit)
    })
}

/// Returns the highest number of a valid edit with this `nonce` (`None`: with any); 0 for none.
fn highest_edit(bytes: &[u8], nonce: Option<u64>) -> u64 {
    let mut at = 0;
    let mut highest = 0;
    while let Some(found) =
        bytes[at..].windows(EDIT_MAGIC.len()).position(|window| window == EDIT_MAGIC)
    {
        at += found;
        match Edit::at_front(&bytes[at..]) {
            Some(edit) if nonce.is_none_or(|nonce| edit.nonce == nonce) => {
                highest = highest.max(edit.number);
                at += edit.total_bytes();
            }
            Some(_) | None => at += 1,
        }
    }
    highest
}

/// Finds bytes behind the last valid edit of the manifest that counts: its path, their offset,
/// their number. `None` if there are only zeros.
///
/// They are a torn write, or an edit that rotted after a crash; nothing can tell. After an orderly
/// close that edit is a mark, and nothing is lost.
///
/// # Errors
/// [`OpenError::Disk`].
pub(crate) async fn torn_tail(
    folder: &Path,
    numbers: &[u64],
) -> Result<Option<(PathBuf, u64, u64)>, OpenError> {
    for number in numbers.iter().rev() {
        let path = manifest_path(folder, *number);
        let bytes = read_whole(&path).await?;
        let Ok(header) = Header::decode(&bytes) else { continue };
        let valid_bytes: usize = edits(&bytes, header.nonce).map(|edit| edit.total_bytes()).sum();
        if valid_bytes > 0 {
            let at = HEADER_BYTES + valid_bytes;
            let torn = bytes[at..].iter().any(|byte| *byte != 0);
            return Ok(torn.then(|| (path, at as u64, (bytes.len() - at) as u64)));
        }
    }
    Ok(None)
}
