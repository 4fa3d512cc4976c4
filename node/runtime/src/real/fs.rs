//! Files of the operating system.
//!
//! Most calls run on tokio's blocking pool. Two do not, because switching threads costs more than
//! they do: [`File::read_at`] if the page cache has the bytes, and [`File::write_all_at_and_sync`].

use std::fs::{File as StdFile, OpenOptions as StdOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};

#[cfg(target_os = "linux")]
mod linux;
mod portable;
mod whole;

pub use whole::{read, read_to_string, try_exists, write};

#[cfg(target_os = "linux")]
use linux::{id_and_len, read_at_once, write_through};
#[cfg(not(target_os = "linux"))]
use portable::{id_and_len, read_at_once, write_through};

/// Largest read that is tried on the calling thread. Copying more would delay the thread's other
/// tasks for longer than a switch to the blocking pool takes.
const READ_AT_ONCE_BYTES_MAX: usize = 64 << 10;

/// How often a read that misses the page cache is tried again before the blocking pool gets it.
const READ_RETRIES: usize = 2;

/// The modes of new files and folders: other users of the machine get no access.
const FILE_MODE: u32 = 0o600;
const FOLDER_MODE: u32 = 0o700;

/// Bytes that are freed at once.
const FREE_BYTES: u64 = 1 << 20;

/// How [`File::open`] opens a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Read only; the file must exist.
    Read,
    /// Read and write; the file must exist.
    ReadWrite,
    /// Read and write; the file must not exist. Only this user may read it. Its name is durable
    /// after [`sync_dir`].
    CreateNew,
}

/// An entry of a folder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// Last component of the path.
    pub name: String,
    /// True for a folder.
    pub is_dir: bool,
    /// Size in bytes; 0 for a folder.
    pub len: u64,
}

/// Room on a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// What this process may still write.
    pub free: u64,
    /// Size of the disk.
    pub size: u64,
}

/// An open file with positioned reads and writes. Clones share it, and the last one closes it.
#[derive(Clone, Debug)]
pub struct File {
    inner: Arc<StdFile>,
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    super::task::run_blocking(work).await.unwrap_or_else(|_| Err(ending()))
}

fn ending() -> io::Error {
    io::Error::new(io::ErrorKind::Interrupted, "process is ending")
}

async fn on_path<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(PathBuf) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let path = path.to_path_buf();
    blocking(move || work(path)).await
}

impl File {
    /// Opens the file at `path`.
    ///
    /// # Errors
    /// `NotFound`, `AlreadyExists` ([`OpenMode::CreateNew`]), `PermissionDenied`, `StorageFull`.
    pub async fn open(path: &Path, mode: OpenMode) -> io::Result<File> {
        on_path(path, move |path| {
            let mut options = StdOptions::new();
            match mode {
                OpenMode::Read => options.read(true),
                OpenMode::ReadWrite => options.read(true).write(true),
                OpenMode::CreateNew => {
                    options.read(true).write(true).create_new(true).mode(FILE_MODE)
                }
            };
            Ok(File { inner: Arc::new(options.open(path)?) })
        })
        .await
    }

    /// Reads `len` bytes at `offset`, or fewer at the end of the file.
    ///
    /// Bytes in the page cache are copied on the calling thread. A switch to the blocking pool
    /// would cost ten times the copy, so only the rest is read there.
    ///
    /// # Errors
    /// Returns the disk's error; never `UnexpectedEof`.
    pub async fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.read_after(read_at_once, offset, len).await
    }

    /// Reads what `at_once` leaves. Only a blocking read can tell that the file ends: on Linux 5.9
    /// and 5.10, `RWF_NOWAIT` may return 0 before the end (readv(2), "Bugs").
    async fn read_after(
        &self,
        at_once: impl Fn(&StdFile, &mut [u8], u64) -> usize,
        offset: u64,
        len: usize,
    ) -> io::Result<Bytes> {
        let mut buf = BytesMut::zeroed(len);
        let is_small = len <= READ_AT_ONCE_BYTES_MAX;
        let mut filled = if is_small { at_once(&self.inner, &mut buf, offset) } else { 0 };
        // On Linux, a miss has started the read. An SSD is done before a busy thread has run its
        // other tasks, and an idle thread loses only microseconds.
        for _ in 0..READ_RETRIES {
            if filled == len || !is_small {
                break;
            }
            super::task::yield_now().await;
            filled += at_once(&self.inner, &mut buf[filled..], offset + filled as u64);
        }
        if filled == len {
            return Ok(buf.freeze());
        }
        let file = self.inner.clone();
        blocking(move || {
            while filled < len {
                match file.read_at(&mut buf[filled..], offset + filled as u64) {
                    Ok(0) => break,
                    Ok(n) => filled += n,
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                    Err(e) => return Err(e),
                }
            }
            buf.truncate(filled);
            Ok(buf.freeze())
        })
        .await
    }

    /// Writes all of `data` at `offset`, growing the file as needed. Not durable until synced.
    ///
    /// # Errors
    /// `StorageFull` and others; part of `data` may have been written.
    pub async fn write_all_at(&self, offset: u64, data: Bytes) -> io::Result<()> {
        let file = self.inner.clone();
        blocking(move || file.write_all_at(&data, offset)).await
    }

    /// Writes like [`write_all_at`](File::write_all_at), and makes these bytes durable. Takes one
    /// system call if the file system supports `RWF_DSYNC`. Blocks the calling thread.
    ///
    /// # Errors
    /// Like both calls. After an error, nothing written since the last good sync can be trusted.
    pub async fn write_all_at_and_sync(&self, offset: u64, data: Bytes) -> io::Result<()> {
        let file = self.inner.clone();
        // Clients wait for the log's syncs, so this saves them the switch to the blocking pool.
        super::task::run_in_place(move || write_through(&file, offset, &data))
            .await
            .unwrap_or_else(|_| Err(ending()))
    }

    /// Overwrites a few bytes that this process has written lately, on the calling thread. Such
    /// bytes are in the page cache, so that takes no wait for the disk. Not durable until synced.
    ///
    /// # Errors
    /// Returns the disk's error; part of `data` may have been written.
    pub fn overwrite_cached(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.inner.write_all_at(data, offset)
    }

    /// Makes the file's bytes and length durable (`fdatasync`). For its name, use [`sync_dir`].
    ///
    /// # Errors
    /// After an error, nothing written since the last good sync can be trusted, ever.
    pub async fn sync_data(&self) -> io::Result<()> {
        let file = self.inner.clone();
        blocking(move || file.sync_data()).await
    }

    /// Cuts the file to `len` bytes, or extends it with zeros. Durable after a sync.
    ///
    /// # Errors
    /// `StorageFull` and others.
    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        let file = self.inner.clone();
        blocking(move || file.set_len(len)).await
    }

    /// Returns true if other users may not read or change the file. If it belongs to another user,
    /// such as root, this process reads it as a member of the file's group.
    ///
    /// # Errors
    /// Returns the disk's error.
    pub async fn is_private(&self) -> io::Result<bool> {
        let file = self.inner.clone();
        let is_private = move || {
            let found = file.metadata()?;
            let is_own = found.uid() == rustix::process::geteuid().as_raw();
            let allowed = if is_own { 0o700 } else { 0o740 };
            Ok(found.mode() & 0o777 & !allowed == 0)
        };
        blocking(is_private).await
    }

    /// Returns the file's length in bytes.
    ///
    /// # Errors
    /// Returns the disk's error.
    pub async fn len(&self) -> io::Result<u64> {
        let file = self.inner.clone();
        blocking(move || Ok(file.metadata()?.len())).await
    }
}

/// Creates the folder at `path` and its missing parents. Only this user may enter them.
///
/// # Errors
/// `NotADirectory`, `PermissionDenied`, `StorageFull`.
pub async fn create_dir_all(path: &Path) -> io::Result<()> {
    on_path(path, |path| std::fs::DirBuilder::new().recursive(true).mode(FOLDER_MODE).create(path))
        .await
}

/// Takes all access to a file or folder from its group and from other users, if other users have
/// any. So a mode that an operator has chosen for a group stays.
///
/// # Errors
/// `NotFound`; `PermissionDenied` if it belongs to another user.
pub async fn make_private(path: &Path) -> io::Result<()> {
    on_path(path, |path| {
        let mode = path.metadata()?.mode();
        if mode & 0o007 == 0 {
            return Ok(());
        }
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode & !0o077))
    })
    .await
}

/// Returns the entries of a folder, sorted by name.
///
/// # Errors
/// `NotFound`, `NotADirectory`; `InvalidData` for a name that is not UTF-8.
pub async fn read_dir(path: &Path) -> io::Result<Vec<DirEntry>> {
    on_path(path, |path| {
        let mut entries = Vec::new();
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            let meta = entry.metadata()?;
            let name = entry.file_name().into_string().map_err(|name| {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("file name {name:?} is not UTF-8"),
                )
            })?;
            let len = if meta.is_dir() { 0 } else { meta.len() };
            entries.push(DirEntry { name, is_dir: meta.is_dir(), len });
        }
        entries.sort();
        Ok(entries)
    })
    .await
}

/// Returns the room on the disk of the folder at `path`.
///
/// # Errors
/// Returns `NotFound`, or the disk's error.
pub async fn space(path: &Path) -> io::Result<Space> {
    on_path(path, |path| {
        let disk = rustix::fs::statvfs(&path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Ok(Space { free: bytes(disk.f_bavail), size: bytes(disk.f_blocks) })
    })
    .await
}

/// Tells apart files that exist at the same time. A rename keeps it, and a copy gets another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileId {
    device: u64,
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
/// # Errors
/// `NotFound`, `NotADirectory`, `IsADirectory` if a folder is to be read, or the disk's error.
pub async fn sample(path: &Path, offsets: &[u64], len: usize) -> io::Result<Sample> {
    let offsets = offsets.to_vec();
    on_path(path, move |path| sample_cached(&path, &offsets, len)).await
}

/// [`sample`] on the calling thread, for bytes that are in the page cache.
///
/// # Errors
/// Like [`sample`].
pub fn sample_cached(path: &Path, offsets: &[u64], len: usize) -> io::Result<Sample> {
    let file = StdFile::open(path)?;
    let (id, file_len) = id_and_len(&file)?;
    let mut excerpts = Vec::new();
    for offset in offsets {
        let left = file_len.saturating_sub(*offset);
        let mut excerpt = vec![0; len.min(usize::try_from(left).unwrap_or(len))];
        file.read_exact_at(&mut excerpt, *offset)?;
        excerpts.push(excerpt);
    }
    Ok(Sample { id, len: file_len, excerpts })
}

/// Renames the file at `from` to `to` in one step, replacing a file that was there. Durable after
/// [`sync_dir`]. Starling never renames an open file.
///
/// # Errors
/// `NotFound`, `PermissionDenied`.
pub async fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let to = to.to_path_buf();
    on_path(from, |from| std::fs::rename(from, to)).await
}

/// Gives the file at `from` a second name, `to`. That name must be free and on the same file
/// system. The bytes are removed with the last name. Durable after [`sync_dir`] of the folder of
/// `to`.
///
/// # Errors
/// `NotFound`, `NotADirectory`, `AlreadyExists`, `PermissionDenied` for a folder, `CrossesDevices`.
pub async fn hard_link(from: &Path, to: &Path) -> io::Result<()> {
    let to = to.to_path_buf();
    on_path(from, |from| std::fs::hard_link(from, to)).await
}

/// Removes the file's name. Its bytes go with the last open handle. Durable after [`sync_dir`].
///
/// # Errors
/// `NotFound`, `IsADirectory`, `PermissionDenied`.
pub async fn remove_file(path: &Path) -> io::Result<()> {
    on_path(path, std::fs::remove_file).await
}

/// Removes a file that is not open, like [`remove_file`]. Frees its bytes in small steps.
///
/// Freeing 64 MiB at once takes 40 ms on a disk that is told of free blocks (`mount -o discard`),
/// and every sync of the disk waits for that.
///
/// # Errors
/// Like [`remove_file`].
pub async fn remove_unused_file(path: &Path) -> io::Result<()> {
    on_path(path, |path| {
        let file = StdOptions::new().write(true).open(&path);
        // The name goes first. So no crash leaves a part of the file under it.
        std::fs::remove_file(path)?;
        // The file is gone. If the rest fails, its bytes go with this handle.
        if let Ok(file) = file {
            let _freed_later = free_in_steps(&file);
        }
        Ok(())
    })
    .await
}

fn free_in_steps(file: &StdFile) -> io::Result<()> {
    let found = file.metadata()?;
    // A snapshot may have given it another name.
    let mut left = if found.nlink() == 0 { found.len() } else { 0 };
    while left > FREE_BYTES {
        left -= FREE_BYTES;
        let began = Instant::now();
        file.set_len(left)?;
        // Others get the disk half of the time.
        std::thread::sleep(began.elapsed());
    }
    Ok(())
}

/// Makes the names in the folder at `path` durable.
///
/// # Errors
/// Returns `NotFound`, or the disk's error.
pub async fn sync_dir(path: &Path) -> io::Result<()> {
    on_path(path, |path| StdFile::open(path)?.sync_all()).await
}

/// For assertions: true unless a power loss now could change `path`, or anything below it. It takes
/// no time. Only the simulator knows that, so in production it is always true. Data that a failed
/// sync has dropped is not noticed.
pub fn is_durable(_path: &Path) -> bool {
    true
}

/// A lock on a file. It ends when this is dropped or the process ends.
#[derive(Debug)]
pub struct FileLock {
    file: StdFile,
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing is not enough. A child process that another thread is starting has a copy of the
        // descriptor, and would hold the lock until it runs its program.
        let _ends_with_the_last_copy = self.file.unlock();
    }
}

/// Takes the exclusive lock of the file at `path`, and creates the file if it is missing.
///
/// # Errors
/// `WouldBlock` if another process or this one holds the lock.
pub async fn lock_exclusive(path: &Path) -> io::Result<FileLock> {
    on_path(path, |path| {
        let file = StdOptions::new().create(true).truncate(false).write(true).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(FileLock { file }),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(e)) => Err(e),
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_lock_is_free_although_a_child_has_its_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let test = async {
            let lock = lock_exclusive(&path).await.unwrap();
            let _as_after_a_fork = lock.file.try_clone().unwrap();
            assert_eq!(lock_exclusive(&path).await.unwrap_err().kind(), io::ErrorKind::WouldBlock);
            drop(lock);
            lock_exclusive(&path).await.unwrap();
        };
        crate::task::block_on(1, test).unwrap();
    }

    #[test]
    fn read_that_arrives_in_parts_needs_no_blocking_read() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
        let one_byte = |_: &StdFile, buf: &mut [u8], offset| {
            buf[0] = offset as u8;
            1
        };
        let read = crate::task::block_on(1, async {
            File::open(&path, OpenMode::Read).await?.read_after(one_byte, 5, 3).await
        });
        assert_eq!(read.unwrap().unwrap()[..], [5, 6, 7]);
    }

    #[test]
    fn empty_read_without_waiting_is_not_the_end_of_the_file() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
        let read = crate::task::block_on(1, async {
            File::open(&path, OpenMode::Read).await?.read_after(|_, _, _| 0, 0, 32 << 10).await
        });
        assert_eq!(read.unwrap().unwrap(), std::fs::read(path).unwrap());
    }
}
