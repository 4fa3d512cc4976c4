//! The calls on files and folders that the facade does not have.

use std::io;
use std::path::Path;

use starling_events::world as events;

use crate::disk::{Metadata, Work};
use crate::fs::{File, at_once, call};

/// What `stat` says of `path`.
///
/// # Errors
/// `NotFound`, `NotADirectory`.
pub async fn metadata(path: &Path) -> io::Result<Metadata> {
    call(Work::Name, |at| Ok(at.disk().metadata(path))).await?
}

/// What `fstat` says of `file`. It takes no time.
///
/// # Errors
/// EBADF if the process has ended.
pub fn file_metadata(file: &File) -> io::Result<Metadata> {
    at_once(|at| at.disk().handle_metadata(file.inner.handle))
}

/// Creates one folder.
///
/// # Errors
/// `AlreadyExists`, `NotFound`, `NotADirectory`, `StorageFull`.
pub async fn create_dir(path: &Path) -> io::Result<()> {
    call(Work::Name, |at| at.disk().create_dir(path)).await
}

/// Removes an empty folder. Durable after a sync of its parent.
///
/// # Errors
/// `NotFound`, `NotADirectory`, `DirectoryNotEmpty`.
pub async fn remove_dir(path: &Path) -> io::Result<()> {
    call(Work::Name, |at| {
        at.emit(events::DiskRemove.pack());
        at.disk().remove_dir(path)
    })
    .await
}

/// Sets whether, on this machine, a sync of a new file or folder makes its path durable too. The
/// file systems of Linux do that, and POSIX does not promise it.
pub fn sync_new_paths(is_on: bool) {
    at_once(|at| at.disk().syncs_new_paths = is_on);
}
