//! The description of a machine with a root of its own, as a container has, and of its volumes.

use std::ffi::OsString;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use starling_harness::internal::FileSystem;

/// What a machine has in place of the host's files and the one user.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Root {
    /// All files that it sees, but for `/dev`, `/proc` and `/sys`.
    pub tree: Arc<dyn Tree>,
    /// The user and the group of the first process.
    pub user: [u32; 2],
    /// Its supplementary groups.
    pub groups: Vec<u32>,
    /// Process 1 is an init that reaps orphans, and not the program.
    pub has_init: bool,
    /// Folders that are emptied at each start, without symbolic links.
    pub volatile: Vec<PathBuf>,
    /// A start with another number is that of a new container, which keeps only its volumes.
    pub version: u32,
    /// The paths of those, without symbolic links.
    pub volumes: Vec<PathBuf>,
    /// For a job: it is a container of its own, whose files are on a lossless volume with this
    /// name. So jobs with different roots can run on one machine.
    pub container: Option<String>,
}

impl Root {
    /// A machine with these files, whose program starts as root and as process 1.
    pub fn new(tree: Arc<dyn Tree>) -> Self {
        Self {
            tree,
            user: [0; 2],
            groups: Vec::new(),
            has_init: false,
            volatile: Vec::new(),
            version: 0,
            volumes: Vec::new(),
            container: None,
        }
    }
}

/// A file system that several machines mount.
#[derive(Debug)]
#[non_exhaustive]
pub struct SharedVolume {
    /// No other volume of the run has it.
    pub name: String,
    /// Its rules for a power loss.
    pub file_system: FileSystem,
    /// What it has at first.
    pub tree: Arc<dyn Tree>,
}

impl SharedVolume {
    /// A volume that starts with the files of `tree`.
    pub const fn new(name: String, file_system: FileSystem, tree: Arc<dyn Tree>) -> Self {
        Self { name, file_system, tree }
    }
}

/// A file or a folder of a [`SharedVolume`], at a path of a guest.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SharedMount {
    /// The volume.
    pub volume: Arc<SharedVolume>,
    /// The absolute path in the volume.
    pub source: PathBuf,
    /// The absolute path in the guest, without symbolic links.
    pub target: PathBuf,
    /// This guest cannot change it.
    pub is_read_only: bool,
}

impl SharedMount {
    /// Shows `source` of `volume` at `target`, for reading and writing.
    pub const fn new(volume: Arc<SharedVolume>, source: PathBuf, target: PathBuf) -> Self {
        Self { volume, source, target, is_read_only: false }
    }
}

/// Files that never change. Paths are absolute, and have no symbolic link before their last name.
pub trait Tree: Debug + Send + Sync {
    /// What is at `path`.
    fn entry(&self, path: &Path) -> Option<TreeEntry>;

    /// The names in `folder`, in any order, and perhaps more than once.
    fn names(&self, folder: &Path) -> Vec<OsString>;

    /// The real files and folders in which its bytes are.
    fn sources(&self) -> Vec<PathBuf>;
}

/// A file, a folder or a link of a [`Tree`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TreeEntry {
    /// Its type and its contents.
    pub body: Body,
    /// The lower 12 bits of its mode.
    pub permissions: u32,
    /// Its user and its group.
    pub owner: [u32; 2],
    /// Seconds since the Unix epoch. `None`: it is as old as the run.
    pub modified_s: Option<u64>,
    /// No program can change it.
    pub is_read_only: bool,
}

impl TreeEntry {
    /// An entry that programs may change.
    pub const fn new(body: Body, permissions: u32, owner: [u32; 2]) -> Self {
        Self { body, permissions, owner, modified_s: None, is_read_only: false }
    }
}

/// The type and the contents of a [`TreeEntry`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Body {
    /// A folder.
    Folder,
    /// A symbolic link with its text.
    Link(PathBuf),
    /// A file with the bytes of this real one, which has this length.
    Real(PathBuf, u64),
    /// A file with these bytes.
    Bytes(Arc<[u8]>),
    /// A named pipe.
    Fifo,
}
