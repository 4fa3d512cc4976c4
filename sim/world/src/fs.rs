//! Files of the machine that the calling process runs on.
//!
//! A call first waits for its latency. Then it takes effect in a single moment, and returns. So:
//!
//! - If the process ends during the call, the call has no effect. (Calls that took effect but were
//!   not synced may be lost in a power failure; that is up to [`Disk`].)
//! - If the power fails during a sync, the sync has made nothing durable. The changes are still
//!   pending, and any part of them may survive.
//! - If a living process drops the future of a call, the call takes effect at that moment or never,
//!   at random. In the real world it would continue without the caller.
//! - [`File::write_all_at_and_sync`] is two such calls, and a crash can happen between them.
//!
//! A call of a dead process never changes the disk.

mod whole;

use std::io;
use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use starling_events::{Packed, world as events};

use crate::aim::{self, Step};
pub use crate::disk::{DirEntry, OpenMode, Space};
use crate::disk::{Disk, HandleId, Synced, Work};
use crate::process::ProcessId;
use crate::tap::Change;
use crate::time;
use crate::volume::VolumeId;
use crate::world::{self, World};

pub use whole::{read, read_to_string, try_exists, write};

/// An open file with positioned reads and writes. Clones share it, and the last one closes it.
#[derive(Clone, Debug)]
pub struct File {
    pub(crate) inner: Arc<Open>,
}

/// A lock on a file. It ends when this is dropped or the process ends.
#[derive(Debug)]
pub struct FileLock {
    _file: Open,
}

/// A handle of one process. Dropping it after the process ended does nothing.
#[derive(Debug)]
pub(crate) struct Open {
    process: ProcessId,
    pub(crate) handle: HandleId,
}

impl File {
    /// Opens the file at `path`.
    ///
    /// # Errors
    /// `NotFound`, `AlreadyExists` ([`OpenMode::CreateNew`]), `PermissionDenied`, `StorageFull`.
    pub async fn open(path: &Path, mode: OpenMode) -> io::Result<File> {
        let step = (mode == OpenMode::CreateNew).then(|| Step::Name("creates", path).into());
        call_at(step, Work::Name, |at| {
            let handle = at.disk().open(path, mode);
            if mode == OpenMode::CreateNew && handle.is_ok() {
                at.emit(events::DiskCreate.pack());
            }
            Ok(File { inner: Arc::new(at.own(handle)?) })
        })
        .await
    }

    /// Reads `len` bytes at `offset`, or fewer at the end of the file.
    ///
    /// # Errors
    /// Returns the disk's error; never `UnexpectedEof`.
    pub async fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let handle = self.inner.handle;
        let in_memory = at_once(|at| at.disk().is_in_memory(handle, offset, len));
        // What lies beyond the end of the file takes no time.
        let left = at_once(|at| at.disk().len(handle)).unwrap_or(0).saturating_sub(offset);
        let bytes = usize::try_from(left).map_or(len, |left| left.min(len));
        let work = if in_memory { Work::CachedRead(bytes) } else { Work::DeviceRead(bytes) };
        self.call(Some(Step::Read(handle).into()), work, |at| at.disk().read(handle, offset, len))
            .await
    }

    /// Writes all of `data` at `offset`, growing the file as needed. Not durable until synced.
    ///
    /// # Errors
    /// `StorageFull` and others; part of `data` may have been written.
    pub async fn write_all_at(&self, offset: u64, data: Bytes) -> io::Result<()> {
        let handle = self.inner.handle;
        let len = data.len();
        let change = self.growing(Step::Write(handle), offset.saturating_add(len as u64));
        self.call(Some(change), Work::Write(len), |at| {
            at.emit(events::DiskWrite { offset, bytes: len }.pack());
            at.world.trace.payload(&data);
            at.disk().write(handle, offset, data)
        })
        .await
    }

    /// Writes like [`write_all_at`](File::write_all_at), and makes these bytes durable. Other
    /// writes keep waiting for a sync.
    ///
    /// # Errors
    /// Like both calls. After an error, nothing written since the last good sync can be trusted.
    pub async fn write_all_at_and_sync(&self, offset: u64, data: Bytes) -> io::Result<()> {
        let handle = self.inner.handle;
        let len = data.len();
        self.write_all_at(offset, data).await?;
        self.call(Some(Step::Sync(handle).into()), Work::Sync, |at| {
            let synced = at.disk().sync_range(handle, offset, len);
            at.synced(|changes| events::DiskSync { changes }.pack(), synced)
        })
        .await
    }

    /// Overwrites a few bytes that this process has written lately. Such bytes are in the page
    /// cache, so that takes no time. Not durable until synced.
    ///
    /// # Errors
    /// Returns the disk's error; part of `data` may have been written.
    pub fn overwrite_cached(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let data = Bytes::copy_from_slice(data);
        apply(self.inner.process, |at| at.disk().overwrite_cached(self.inner.handle, offset, data))
    }

    /// Makes the file's bytes and length durable (`fdatasync`). For its name, use [`sync_dir`].
    ///
    /// # Errors
    /// After an error, nothing written since the last good sync can be trusted, ever.
    pub async fn sync_data(&self) -> io::Result<()> {
        let handle = self.inner.handle;
        self.call(Some(Step::Sync(handle).into()), Work::Sync, |at| {
            let synced = at.disk().sync(handle);
            at.synced(|changes| events::DiskSync { changes }.pack(), synced)
        })
        .await
    }

    /// Cuts the file to `len` bytes, or extends it with zeros. Durable after a sync.
    ///
    /// # Errors
    /// `StorageFull` and others.
    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        let handle = self.inner.handle;
        self.call(Some(self.growing(Step::Resize(handle), len)), Work::Name, |at| {
            at.emit(events::DiskSetLen { bytes: len }.pack());
            at.disk().set_len(handle, len)
        })
        .await
    }

    /// Returns true if only the file's owner may read or change it. A simulated machine has one
    /// user, so this is always so.
    ///
    /// # Errors
    /// None.
    pub async fn is_private(&self) -> io::Result<bool> {
        Ok(true)
    }

    /// Returns the file's length in bytes.
    ///
    /// # Errors
    /// Returns the disk's error.
    pub async fn len(&self) -> io::Result<u64> {
        let handle = self.inner.handle;
        self.call(None, Work::CachedRead(0), |at| at.disk().len(handle)).await
    }

    /// Makes a call on this file. Only the process that opened it may do that.
    async fn call<T>(
        &self,
        change: Option<Change<'_>>,
        work: Work,
        effect: impl FnOnce(&mut At<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let owner = self.inner.process;
        call_at(change, work, |at| {
            assert!(at.process == owner, "a file belongs to the process that opened it");
            effect(at)
        })
        .await
    }

    /// A `step` after which the file has at least `len` bytes, or exactly so many.
    fn growing<'a>(&self, step: Step<'a>, len: u64) -> Change<'a> {
        let old = at_once(|at| at.disk().len(self.inner.handle)).unwrap_or(len);
        Change { new_bytes: len.saturating_sub(old), ..step.into() }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        world::try_with(|w| {
            if w.is_alive(self.process) {
                w.machines[self.process.machine.number() as usize].disk.close(self.handle);
            }
        });
    }
}

/// Creates the folder at `path` and its missing parents.
///
/// # Errors
/// `NotADirectory`, `PermissionDenied`, `StorageFull`.
pub async fn create_dir_all(path: &Path) -> io::Result<()> {
    call(Work::Name, |at| at.disk().create_dir_all(path)).await
}

/// Returns the entries of a folder, sorted by name.
///
/// # Errors
/// `NotFound`, `NotADirectory`; `InvalidData` for a name that is not UTF-8.
pub async fn read_dir(path: &Path) -> io::Result<Vec<DirEntry>> {
    call(Work::Name, |at| at.disk().read_dir(path)).await
}

/// Returns the room on the machine's disk. One without a limit has the size of
/// [`UNLIMITED_BYTES`](crate::disk::UNLIMITED_BYTES).
///
/// # Errors
/// Returns `NotFound`, or the disk's error.
pub async fn space(path: &Path) -> io::Result<Space> {
    call(Work::Name, |at| at.disk().space(path)).await
}

/// Takes all access to a file or folder from other users. A simulated machine has one user, so this
/// does nothing.
///
/// # Errors
/// None.
pub async fn make_private(_path: &Path) -> io::Result<()> {
    Ok(())
}

/// Tells apart files that exist at the same time. A rename keeps it, and a copy gets another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileId {
    inode: u64,
}

/// What [`sample`] has found.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Sample {
    /// Some file systems keep it only while the file is open.
    pub id: FileId,
    /// The length of a file, in bytes.
    pub len: u64,
    /// The bytes at each offset. There are fewer at the end of the file.
    pub excerpts: Vec<Vec<u8>>,
}

/// Identifies the file or folder at `path`, and reads `len` bytes at each of `offsets`.
///
/// The bytes count as cached, so injected read errors spare them. Else a periodic watcher would use
/// up the errors that are meant for the reads of requests.
///
/// # Errors
/// `NotFound`, `NotADirectory`, `IsADirectory` if a folder is to be read, or the disk's error.
pub async fn sample(path: &Path, offsets: &[u64], len: usize) -> io::Result<Sample> {
    call(Work::Name, |at| sample_of(at.disk(), path, offsets, len)).await
}

/// [`sample`] for bytes that are in the page cache. It takes no time.
///
/// # Errors
/// Like [`sample`].
pub fn sample_cached(path: &Path, offsets: &[u64], len: usize) -> io::Result<Sample> {
    at_once(|at| sample_of(at.disk(), path, offsets, len))
}

fn sample_of(disk: &mut Disk, path: &Path, offsets: &[u64], len: usize) -> io::Result<Sample> {
    let found = disk.metadata(path)?;
    let mut excerpts = Vec::new();
    for offset in offsets {
        excerpts.push(disk.read_cached(path, *offset, len)?.to_vec());
    }
    Ok(Sample { id: FileId { inode: found.inode }, len: found.len, excerpts })
}

/// Renames the file at `from` to `to` in one step, replacing a file that was there. Durable after
/// [`sync_dir`]. Starling never renames an open file.
///
/// # Errors
/// `NotFound`, `PermissionDenied`.
pub async fn rename(from: &Path, to: &Path) -> io::Result<()> {
    call_at(
        Some(Change { other: Some(to), ..Step::Name("renames", from).into() }),
        Work::Name,
        |at| {
            at.emit(events::DiskRename.pack());
            at.disk().rename(from, to)
        },
    )
    .await
}

/// Gives the file at `from` a second name, `to`. That name must be free and on the same file
/// system. The bytes are removed with the last name. Durable after [`sync_dir`] of the folder of
/// `to`.
///
/// # Errors
/// `NotFound`, `NotADirectory`, `AlreadyExists`, `PermissionDenied` for a folder, `CrossesDevices`.
pub async fn hard_link(from: &Path, to: &Path) -> io::Result<()> {
    call_at(
        Some(Change { other: Some(from), ..Step::Name("links", to).into() }),
        Work::Name,
        |at| {
            at.emit(events::DiskLink.pack());
            at.disk().hard_link(from, to)
        },
    )
    .await
}

/// Removes the file's name. Its bytes go with the last open handle. Durable after [`sync_dir`].
///
/// # Errors
/// `NotFound`, `IsADirectory`, `PermissionDenied`.
pub async fn remove_file(path: &Path) -> io::Result<()> {
    call_at(Some(Step::Name("removes", path).into()), Work::Name, |at| {
        at.emit(events::DiskRemove.pack());
        at.disk().remove_file(path)
    })
    .await
}

/// Removes a file that is not open.
///
/// # Errors
/// Like [`remove_file`].
///
/// # Panics
/// If it is open: in the real world its readers would find a part of it missing.
pub async fn remove_unused_file(path: &Path) -> io::Result<()> {
    call_at(Some(Step::Name("removes", path).into()), Work::Name, |at| {
        assert!(!at.disk().is_open(path), "{} is removed while it is open", path.display());
        at.emit(events::DiskRemove.pack());
        at.disk().remove_file(path)
    })
    .await
}

/// Makes the names in the folder at `path` durable.
///
/// # Errors
/// Returns `NotFound`, or the disk's error.
pub async fn sync_dir(path: &Path) -> io::Result<()> {
    call_at(Some(Step::SyncFolder(path).into()), Work::Sync, |at| {
        let synced = at.disk().sync_dir(path);
        at.synced(|changes| events::DiskSyncDir { changes }.pack(), synced)
    })
    .await
}

/// For assertions: true unless a power loss now could change `path`, or anything below it. It takes
/// no time. Only the simulator knows that, so in production it is always true. Data that a failed
/// sync has dropped is not noticed.
pub fn is_durable(path: &Path) -> bool {
    at_once(|at| at.disk().is_durable(path))
}

/// Takes the exclusive lock of the file at `path`, and creates the file if it is missing.
///
/// # Errors
/// `WouldBlock` if another process or this one holds the lock.
pub async fn lock_exclusive(path: &Path) -> io::Result<FileLock> {
    call(Work::Name, |at| {
        let handle = at.disk().lock(path);
        Ok(FileLock { _file: at.own(handle)? })
    })
    .await
}

/// A process at the moment when its call takes effect.
pub(crate) struct At<'a> {
    world: &'a mut World,
    process: ProcessId,
}

impl At<'_> {
    pub(crate) fn disk(&mut self) -> &mut Disk {
        &mut self.world.machines[self.process.machine.number() as usize].disk
    }

    pub(crate) fn on_volume<T>(
        &mut self,
        volume: VolumeId,
        call: impl FnOnce(&mut Disk) -> T,
    ) -> T {
        self.world.on_volume(self.process.machine, volume, call)
    }

    pub(crate) fn emit(&mut self, event: Packed<'static>) {
        self.world.emit(self.process, event);
    }

    pub(crate) fn payload(&mut self, bytes: &[u8]) {
        self.world.trace.payload(bytes);
    }

    fn own(&self, handle: io::Result<HandleId>) -> io::Result<Open> {
        Ok(Open { process: self.process, handle: handle? })
    }

    /// Calls the disk's watcher if the disk has changed since it counted `changes`.
    fn show_watcher(&mut self, changes: u64) {
        let machine = &mut self.world.machines[self.process.machine.number() as usize];
        if let Some(watcher) = &mut machine.watcher
            && machine.disk.changes() != changes
        {
            watcher(&machine.disk);
        }
    }

    pub(crate) fn synced(
        &mut self,
        done: fn(u64) -> Packed<'static>,
        synced: io::Result<Synced>,
    ) -> io::Result<()> {
        match synced? {
            Synced::Done(changes) => {
                self.emit(done(changes));
                Ok(())
            }
            Synced::Failed(error, fate) => {
                self.emit(events::DiskSyncFailed { kept: fate.kept, lost: fate.lost }.pack());
                Err(error)
            }
        }
    }
}

/// Waits for the latency of `work`, then applies `effect`. The top of this file has the rules.
pub(crate) async fn call<T>(
    work: Work,
    effect: impl FnOnce(&mut At<'_>) -> io::Result<T>,
) -> io::Result<T> {
    call_at(None, work, effect).await
}

/// The same for a call at which faults may aim.
async fn call_at<T>(
    change: Option<Change<'_>>,
    work: Work,
    effect: impl FnOnce(&mut At<'_>) -> io::Result<T>,
) -> io::Result<T> {
    let (process, latency) = at_once(|at| {
        let now = at.world.now();
        (at.process, at.disk().latency(now, work))
    });
    let mut call = Call { process, effect: Some(effect), gives: PhantomData };
    time::sleep(latency).await;
    if let Some(change) = change {
        let (was_alive, step) = (crate::system::is_alive(), change.step);
        let mut fate = crate::tap::show(process, None, change);
        fate.wait().await;
        aim::step(process, step);
        if was_alive && !crate::system::is_alive() {
            // A process that is killed sees no error.
            std::future::pending::<()>().await;
        }
        if let Err(error) = fate.result() {
            call.effect = None;
            return apply(process, |_| Err(error));
        }
    }
    call.take_effect(|_| true).unwrap_or_else(|| Err(process_is_ending()))
}

/// Applies `effect` for `process`, which has waited for the latency already.
pub(crate) fn apply<T>(
    process: ProcessId,
    effect: impl FnOnce(&mut At<'_>) -> io::Result<T>,
) -> io::Result<T> {
    let mut call = Call { process, effect: Some(effect), gives: PhantomData };
    call.take_effect(|_| true).unwrap_or_else(|| Err(process_is_ending()))
}

fn process_is_ending() -> io::Error {
    io::Error::new(io::ErrorKind::Interrupted, "process is ending")
}

/// Accesses the disk of the calling process without latency.
pub(crate) fn at_once<T>(look: impl FnOnce(&mut At<'_>) -> T) -> T {
    world::with(|world| {
        let process = world.current();
        assert!(process != ProcessId::HARNESS, "the harness has no disk: use the module `disk`");
        look(&mut At { world, process })
    })
}

struct Call<F, T>
where
    F: FnOnce(&mut At<'_>) -> io::Result<T>,
{
    process: ProcessId,
    effect: Option<F>,
    gives: PhantomData<fn() -> T>,
}

impl<F, T> Call<F, T>
where
    F: FnOnce(&mut At<'_>) -> io::Result<T>,
{
    /// Applies the effect, once, if the process is alive and `wanted` allows it. The result is
    /// returned before it can be dropped, because dropping a file needs the world, which is
    /// borrowed here.
    fn take_effect(&mut self, wanted: impl FnOnce(&mut Disk) -> bool) -> Option<io::Result<T>> {
        let effect = self.effect.take()?;
        let process = self.process;
        world::try_with(|world| {
            if !world.is_alive(process) {
                return None;
            }
            let now = world.now();
            world.check_stop(now);
            let mut at = At { world, process };
            at.disk().advance(now);
            if !wanted(at.disk()) {
                return None;
            }
            let changes = at.disk().changes();
            let result = effect(&mut at);
            at.show_watcher(changes);
            if let Err(error) = &result {
                at.emit(event_of(error));
            }
            Some(result)
        })
        .flatten()
    }
}

impl<F, T> Drop for Call<F, T>
where
    F: FnOnce(&mut At<'_>) -> io::Result<T>,
{
    fn drop(&mut self) {
        if self.effect.is_some() {
            let unused = self.take_effect(Disk::finishes_when_dropped);
            drop(unused);
        }
    }
}

fn event_of(error: &io::Error) -> Packed<'static> {
    let errno = error.raw_os_error().unwrap_or(0).unsigned_abs();
    if error.kind() == io::ErrorKind::StorageFull {
        events::DiskFull { errno }.pack()
    } else if error.raw_os_error() == Some(5) {
        events::DiskIoError { errno }.pack()
    } else {
        events::DiskRefused { errno }.pack()
    }
}

#[cfg(test)]
mod tests;
