//! Lists the content of a disk, copies it, and restores a copy.

use std::io;
use std::path::{Path, PathBuf};

use super::Disk;
use super::names::{Body, InodeId};

/// Size that a disk without a limit claims to have, in bytes.
pub const UNLIMITED_BYTES: u64 = 1 << 40;

/// Room on a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// What processes may still write.
    pub free: u64,
    /// Size of the disk.
    pub size: u64,
}

/// A file or folder on a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DumpEntry {
    /// Path.
    pub path: PathBuf,
    /// True for a folder.
    pub is_dir: bool,
    /// Bytes that processes read; empty for a folder.
    pub content: Vec<u8>,
    /// Bytes that a power failure would leave if no unsynced change survived.
    pub durable: Vec<u8>,
}

/// A copy of what processes saw on a disk at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot(pub(super) Disk);

impl Disk {
    /// Returns everything at or below `path`, each folder before its content, sorted by name. Empty
    /// if there is no such path.
    pub fn dump(&self, path: &Path) -> Vec<DumpEntry> {
        self.dump_where(path, &|_| true)
    }

    /// The same for the entries whose paths `is_wanted` accepts. No other file is copied.
    pub(crate) fn dump_where(
        &self,
        path: &Path,
        is_wanted: &dyn Fn(&Path) -> bool,
    ) -> Vec<DumpEntry> {
        let mut entries = Vec::new();
        if let Ok(id) = self.walk(path) {
            self.visit(path, id, &mut |path, id| {
                if !is_wanted(path) {
                    return;
                }
                let (content, durable) = match &self.inode(id).body {
                    Body::File(file) => (file.cached.to_vec(), file.durable.to_vec()),
                    Body::Dir(_) => Default::default(),
                };
                let is_dir = self.inode(id).is_dir();
                entries.push(DumpEntry { path: path.to_owned(), is_dir, content, durable });
            });
        }
        entries
    }

    /// Returns the bytes in use: the lengths of all files that have a name or an open handle.
    pub fn used(&self) -> u64 {
        self.used
    }

    /// Returns the room on the disk. There must be something at `path`.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`.
    pub fn space(&self, path: &Path) -> io::Result<Space> {
        self.walk(path)?;
        let size = self.faults.capacity.unwrap_or(UNLIMITED_BYTES);
        Ok(Space { free: size.saturating_sub(self.used), size })
    }

    /// Copies what processes see now, as a backup tool would. All of the copy is durable.
    pub fn snapshot(&self) -> Snapshot {
        let mut copy = self.clone();
        copy.process_died();
        copy.sync_all();
        for inode in copy.inodes.values_mut() {
            if let Body::File(file) = &mut inode.body {
                file.durable.clone_from(&file.cached);
            }
        }
        copy.reload();
        Snapshot(copy)
    }

    /// Restores a copy of any disk. Handles become invalid. Faults and counters stay.
    pub fn restore(&mut self, snapshot: &Snapshot) {
        self.inodes.clone_from(&snapshot.0.inodes);
        self.journal.clear();
        self.skip_ids_of(&snapshot.0);
        self.reload();
    }

    /// Returns the files at or below `path` with their durable lengths in bytes, sorted by path.
    pub(super) fn files_below(&self, path: &Path) -> Vec<(PathBuf, InodeId, u64)> {
        let mut files = Vec::new();
        if let Ok(id) = self.walk(path) {
            self.visit(path, id, &mut |path, id| {
                if let Body::File(file) = &self.inode(id).body {
                    files.push((path.to_owned(), id, file.durable.len() as u64));
                }
            });
        }
        files
    }

    fn visit(&self, path: &Path, id: InodeId, each: &mut impl FnMut(&Path, InodeId)) {
        each(path, id);
        if let Body::Dir(dir) = &self.inode(id).body {
            for (name, child) in &dir.live {
                self.visit(&path.join(name), *child, each);
            }
        }
    }
}
