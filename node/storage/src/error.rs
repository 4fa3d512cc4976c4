//! Errors of the storage engine. Each variant says whether state changed and what to do.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::table::TableError;

/// Why a folder could not be opened. Nothing that was durable in it has changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The options contradict each other: fix the configuration.
    #[error("storage options are not valid: {0}")]
    Options(&'static str),
    /// Another process, or another engine of this one, has the folder open: stop it first.
    #[error(
        "data folder {} is in use by another process: stop it, or choose another folder",
        .0.display()
    )]
    Locked(PathBuf),
    /// The folder belongs to a node of another cluster: fix the configuration.
    #[error(
        "data folder {} belongs to cluster {found:?}, not {expected:?}: choose another folder, or \
         correct the cluster's name", folder.display()
    )]
    ForeignCluster {
        /// The data folder.
        folder: PathBuf,
        /// The name stored in it.
        found: String,
        /// The name that was asked for.
        expected: String,
    },
    /// Durable bytes are not what was written. To serve without them would be silent loss.
    #[error(
        "{} is damaged at byte {offset}: {what}; restore the folder from a copy of it, or move it \
         away and start empty, and the node gets its data from its replicas. `starling fsck` says \
         what can be saved", file.display()
    )]
    Damaged {
        /// The damaged file.
        file: PathBuf,
        /// The first damaged byte.
        offset: u64,
        /// The damage, in words.
        what: &'static str,
    },
    /// The file was written by a newer release: use that one.
    #[error("{} has format version {found}, this release reads version {known}", file.display())]
    Version {
        /// The file.
        file: PathBuf,
        /// Its version.
        found: u32,
        /// The version that this release writes.
        known: u32,
    },
    /// The disk refused: look at `source`, then open again.
    #[error("cannot {doing} {}: {source}", path.display())]
    Disk {
        /// The step that failed.
        doing: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl OpenError {
    pub(super) fn disk(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| Self::Disk { doing, path, source }
    }

    pub(super) fn damaged(file: &Path, offset: u64, what: &'static str) -> Self {
        Self::Damaged { file: file.to_path_buf(), offset, what }
    }
}

/// Why a write was refused, or cannot be confirmed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// From `write`: nothing changed. From `close`: not all that was accepted is durable. The disk
    /// fails, and the engine tries again by itself. Count this replica as absent and try later.
    #[error("the log cannot be written, retrying: {reason}")]
    Stalled {
        /// The failed step and its file.
        reason: Arc<str>,
    },
    /// Nothing changed. The disk is slower than the writers: try later.
    #[error("{pending} bytes wait for the disk, the limit is {limit}: try later")]
    PendingFull {
        /// Bytes accepted and not yet durable.
        pending: usize,
        /// The most that may be.
        limit: usize,
    },
    /// Nothing changed. Tables are written more slowly than memory fills: await
    /// [`Engine::room`](super::Engine::room), or try later.
    #[error("{bytes} bytes wait in memory to be written to tables: try later")]
    Overloaded {
        /// The weight of all memtables now.
        bytes: u64,
    },
    /// Nothing changed. Hints have no room: members that they are for must come back first.
    #[error(
        "hints are full at {bytes} bytes, the limit is {limit}: raise it, or bring their owners \
         back"
    )]
    HintsFull {
        /// The weight of all hints now.
        bytes: u64,
        /// The most that they may.
        limit: u64,
    },
    /// Nothing changed. The key is unverified, and there is no room to
    /// [keep the write apart](super::Engine::written_since): first the key must be verified.
    #[error(
        "writes that are kept apart while this copy is unverified take {bytes} bytes, the limit is \
         {limit} (hints.bytes_max): raise it, or bring the other home replicas back, which verify \
         the copy"
    )]
    WrittenSinceFull {
        /// The weight of these writes now.
        bytes: u64,
        /// The most that they may.
        limit: u64,
    },
    /// Nothing changed, and never will: the record is larger than a batch may be.
    #[error("the object takes {bytes} bytes, the limit is {limit}")]
    TooLarge {
        /// The most that the record might take.
        bytes: usize,
        /// The largest record.
        limit: usize,
    },
    /// The engine was closed. From `write`: nothing changed. From a ticket: it is unknown whether
    /// the write is durable.
    #[error("the storage engine is closed")]
    Closed,
}

/// Why a read has no answer. Reads change nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The engine was closed.
    #[error("the storage engine is closed")]
    Closed,
    /// The key is unverified: a file was damaged, and acked writes may be lost. Ask other replicas.
    /// See [`Engine::local_copy`](super::Engine::local_copy).
    #[error("the key lies in a range that was damaged and is not verified yet")]
    Unverified,
    /// The disk refused: try again later.
    #[error("{reason}")]
    Disk {
        /// The failed step and its file.
        reason: Arc<str>,
    },
}

impl ReadError {
    pub(super) fn disk(error: &TableError) -> Self {
        Self::Disk { reason: error.to_string().into() }
    }
}

/// Why no epochs were reserved. None was handed out, and a later call never repeats one.
#[derive(Debug, thiserror::Error)]
pub enum ReserveError {
    /// The engine was closed.
    #[error("the storage engine is closed")]
    Closed,
    /// The disk refused: mint nothing, try again later.
    #[error("cannot reserve epochs in {}: {source}", path.display())]
    Disk {
        /// The identity file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl From<ReserveError> for RenewError {
    fn from(error: ReserveError) -> Self {
        match error {
            ReserveError::Closed => Self::Closed,
            ReserveError::Disk { path, source } => Self::Disk { path, source },
        }
    }
}

/// Why a folder does not belong to this member. Nothing in it has changed.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    /// The data is another member's. Under this name it would be in the wrong place on the ring,
    /// and if that member lives, dots would be used twice. Fix the configuration.
    #[error(
        "data folder {} belongs to the node {found:?}, not {expected:?}: choose another folder, or \
         correct the node's name", folder.display()
    )]
    Foreign {
        /// The data folder.
        folder: PathBuf,
        /// The name stored in it.
        found: String,
        /// The name that was asked for.
        expected: String,
    },
    /// The name is empty or too long. Fix the configuration.
    #[error("a node's name has 1 to 1024 bytes")]
    Name,
    /// The engine was closed.
    #[error("the storage engine is closed")]
    Closed,
    /// The disk refused: try again later.
    #[error("cannot write the node's name to {}: {source}", path.display())]
    Disk {
        /// The identity file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// Why the folder has no new node id. Stop this process, or go on with the old id. The next start
/// may find either one. Nothing was ever minted under the new one.
#[derive(Debug, thiserror::Error)]
pub enum RenewError {
    /// The engine was closed.
    #[error("the storage engine is closed")]
    Closed,
    /// The disk refused: mint nothing, try again later.
    #[error("cannot write a new node id to {}: {source}", path.display())]
    Disk {
        /// The identity file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}
