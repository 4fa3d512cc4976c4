//! The calls on files and folders that the facade does not have.

use std::io;
use std::path::Path;

use starling_events::{Packed, world as events};

use crate::disk::{Disk, Metadata, Synced, Work};
use crate::fs::{File, apply, at_once, call};
use crate::process::ProcessId;
use crate::{time, world};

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

/// Waits as long as the disk of the calling process needs for `work`.
pub async fn wait_for_disk(work: Work) {
    let now = world::now();
    time::sleep(at_once(|at| at.disk().latency(now, work))).await;
}

/// Accesses the disk of `process` without latency or event. `None`: the process has ended.
pub fn with_disk<T>(process: ProcessId, access: impl FnOnce(&mut Disk) -> T) -> Option<T> {
    let access = |w: &mut world::World| {
        let now = w.is_alive(process).then(|| w.now())?;
        let disk = &mut w.machines[process.machine.number() as usize].disk;
        disk.advance(now);
        Some(access(disk))
    };
    world::try_with(access).flatten()
}

/// Changes the disk of `process` without latency. If that works, the trace gets the `event` and
/// the `payload`. Otherwise it gets the error.
///
/// # Errors
/// That of `change`; `Interrupted` if the process has ended.
pub fn change_disk<T>(
    process: ProcessId,
    event: Option<Packed<'static>>,
    payload: &[u8],
    change: impl FnOnce(&mut Disk) -> io::Result<T>,
) -> io::Result<T> {
    apply(process, |at| {
        let result = change(at.disk())?;
        if let Some(event) = event {
            at.emit(event);
            at.payload(payload);
        }
        Ok(result)
    })
}

/// Like [`change_disk`], for a sync.
///
/// # Errors
/// Also that of a sync that has failed.
pub fn sync_disk(
    process: ProcessId,
    done: fn(u64) -> Packed<'static>,
    sync: impl FnOnce(&mut Disk) -> io::Result<Synced>,
) -> io::Result<()> {
    apply(process, |at| {
        let synced = sync(at.disk());
        at.synced(done, synced)
    })
}
