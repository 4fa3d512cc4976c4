//! The only way to the real files that decide a run: its configuration, programs and images.
//!
//! A process can [`record`] which paths it uses. Another one can [`replace`] all files of its host
//! by a [`Snapshot`] of those. No path then leads to the host, whatever a configuration mounts.

mod snapshot;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};

use starling_harness::internal::lock;

use serde::{Deserialize, Serialize};

pub use snapshot::{Contents, Entry, Snapshot};

/// What a run can learn about a file without opening it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Its type and its permissions, as in `st_mode`.
    pub mode: u32,
    /// Its size in bytes.
    pub len: u64,
    /// Seconds since the Unix epoch.
    pub modified_s: i64,
}

impl Status {
    const TYPE_BITS: u32 = 0o170_000;

    fn of(found: &Metadata) -> Self {
        Self { mode: found.mode(), len: found.len(), modified_s: found.mtime() }
    }

    /// True for a regular file.
    pub const fn is_file(&self) -> bool {
        self.mode & Self::TYPE_BITS == 0o100_000
    }

    /// True for a folder.
    pub const fn is_dir(&self) -> bool {
        self.mode & Self::TYPE_BITS == 0o040_000
    }

    /// True for a symbolic link.
    pub const fn is_symlink(&self) -> bool {
        self.mode & Self::TYPE_BITS == 0o120_000
    }
}

/// What was done with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Use {
    /// Its status or its link was read.
    Look,
    /// Its names were read.
    List,
    /// It was opened.
    Read,
}

/// Paths as they were named, each with a use.
pub type Uses = BTreeSet<(OsString, Use)>;

static RECORDED: OnceLock<Mutex<Uses>> = OnceLock::new();
static REPLACEMENT: OnceLock<Snapshot> = OnceLock::new();

/// Notes all further uses in this process.
pub fn record() {
    RECORDED.get_or_init(Mutex::default);
}

/// Takes what was noted since the last call.
pub fn take_recorded() -> Uses {
    let Some(all) = RECORDED.get() else { return Uses::new() };
    std::mem::take(&mut lock(all))
}

/// Shows `snapshot` in place of the host's files, for the rest of this process.
pub fn replace(snapshot: Snapshot) {
    REPLACEMENT.get_or_init(|| snapshot);
}

/// What has [replaced](replace) the host's files.
pub fn replacement() -> Option<&'static Snapshot> {
    REPLACEMENT.get()
}

/// Notes a use of `path`. `None`: the host has to answer it.
fn source(path: &Path, how: Use) -> Option<&'static Snapshot> {
    if let Some(all) = RECORDED.get() {
        lock(all).insert((path.into(), how));
    }
    replacement()
}

/// Like [`std::fs::metadata`].
pub fn status(path: &Path) -> io::Result<Status> {
    match source(path, Use::Look) {
        Some(snapshot) => Ok(snapshot.follow(path)?.1.status),
        None => Ok(Status::of(&path.metadata()?)),
    }
}

/// Like [`std::fs::symlink_metadata`].
pub fn own_status(path: &Path) -> io::Result<Status> {
    match source(path, Use::Look) {
        Some(snapshot) => Ok(snapshot.entry(path)?.status),
        None => Ok(Status::of(&path.symlink_metadata()?)),
    }
}

/// Like [`Path::exists`].
pub fn exists(path: &Path) -> bool {
    status(path).is_ok()
}

/// Like [`Path::is_file`].
pub fn is_file(path: &Path) -> bool {
    status(path).is_ok_and(|found| found.is_file())
}

/// Like [`Path::is_dir`].
pub fn is_dir(path: &Path) -> bool {
    status(path).is_ok_and(|found| found.is_dir())
}

/// True for a file that someone may run.
pub fn is_executable(path: &Path) -> bool {
    status(path).is_ok_and(|found| found.is_file() && found.mode & 0o111 != 0)
}

/// Like [`std::fs::read_link`].
pub fn read_link(path: &Path) -> io::Result<PathBuf> {
    match source(path, Use::Look) {
        Some(snapshot) => snapshot.entry(path)?.link.ok_or(io::ErrorKind::InvalidInput.into()),
        None => path.read_link(),
    }
}

/// Like [`std::fs::canonicalize`].
pub fn canonical(path: &Path) -> io::Result<PathBuf> {
    match source(path, Use::Look) {
        Some(snapshot) => Ok(snapshot.follow(path)?.0),
        None => path.canonicalize(),
    }
}

/// The names in `folder`, in any order.
pub fn names(folder: &Path) -> io::Result<Vec<OsString>> {
    match source(folder, Use::List) {
        Some(snapshot) => snapshot.names(folder),
        None => folder.read_dir()?.map(|entry| Ok(entry?.file_name())).collect(),
    }
}

/// Where this host has the bytes of `path`. The error is `Unsupported` if a snapshot lacks them.
pub fn location(path: &Path) -> io::Result<PathBuf> {
    match source(path, Use::Read) {
        Some(snapshot) => snapshot.location(path),
        None => Ok(path.to_owned()),
    }
}

/// Opens the file at the [`location`] of `path`.
pub fn open(path: &Path) -> io::Result<File> {
    File::open(location(path)?)
}

/// [`open`] for a caller that decides by itself what a bundle gets of the file.
pub fn open_unrecorded(path: &Path) -> io::Result<File> {
    match source(path, Use::Look) {
        Some(snapshot) => File::open(snapshot.location(path)?),
        None => File::open(path),
    }
}

/// The bytes for a copy of `path` on a simulated disk. The file counts as read only once a guest
/// [opens the copy](open_copy). If a snapshot lacks the bytes, this is a filler of their length.
pub fn read_for_copy(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match open_unrecorded(path) {
        Ok(mut file) => drop(file.read_to_end(&mut bytes)?),
        Err(error) if error.kind() == io::ErrorKind::Unsupported && replacement().is_some() => {
            // The checks of a command tell files apart by their contents.
            let mark = BuildHasherDefault::<DefaultHasher>::new().hash_one(path).to_le_bytes();
            let len = usize::try_from(status(path)?.len).map_err(io::Error::other)?;
            bytes.extend(mark.into_iter().cycle().take(len));
        }
        Err(error) => return Err(error),
    }
    Ok(bytes)
}

/// Notes that a guest opens its copy of `path`. The error is `Unsupported` if that has a filler.
pub fn open_copy(path: &Path) -> io::Result<()> {
    location(path).map(drop)
}

/// Like [`std::fs::read`].
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}
