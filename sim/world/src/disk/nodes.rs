//! Inodes by their numbers, and their attributes. A layer of system calls walks paths with these.
//!
//! The disk keeps attributes and does not interpret them. A change of them is durable at once. A
//! symbolic link or a socket is an empty file whose attributes say what it is.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use super::faults::{errno, os_error};
use super::names::{Body, Inode, InodeId, Name, ROOT};
use super::{Disk, HandleId, Metadata};

/// What an inode has besides its bytes or names.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Attributes {
    /// The type and the permissions, as in `st_mode`. 0: they were never set.
    pub mode: u32,
    /// The last access, modification and change of status, in nanoseconds since the Unix epoch.
    pub times_ns: [i128; 3],
    /// Where a symbolic link leads.
    pub target: Vec<u8>,
    /// The extended attributes, by name.
    pub extended: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Its user and its group. `None`: they were never set.
    pub owner: Option<[u32; 2]>,
    /// `None`: it was made on this disk.
    pub origin: Option<Box<Origin>>,
    /// The real file whose bytes it got when the disk was new.
    pub copy_of: Option<PathBuf>,
}

/// The entry of an image from which an inode was [adopted](Disk::adopt).
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Origin {
    /// Its path in the image.
    pub path: PathBuf,
    /// The real file that has its bytes, and their number. `None`: they are on the disk.
    pub bytes: Option<(PathBuf, u64)>,
    /// The names of a folder that were adopted. The image no longer counts for them.
    pub adopted: BTreeSet<String>,
    /// It cannot be changed.
    pub is_read_only: bool,
    /// Of the root folder: which version of its program the files are from.
    pub version: u32,
}

/// The inode number of the root folder.
pub const ROOT_INODE: u64 = ROOT.0 + 1;

const fn id(number: u64) -> InodeId {
    InodeId(number.wrapping_sub(1))
}

impl Disk {
    /// Returns the inode that has this name in the folder with the inode `folder`.
    pub fn child(&self, folder: u64, name: &str) -> Option<u64> {
        let Body::Dir(dir) = &self.inodes.get(&id(folder))?.body else { return None };
        dir.live.get(name).map(|child| child.0 + 1)
    }

    /// Returns the names in a folder, with their inodes.
    pub fn children(&self, folder: u64) -> Vec<(String, u64)> {
        let dir = self.inodes.get(&id(folder)).and_then(|_| self.dir(id(folder)).ok());
        let names = dir.into_iter().flat_map(|dir| &dir.live);
        names.map(|(name, child)| (name.clone(), child.0 + 1)).collect()
    }

    /// Returns the metadata of an inode, and the bytes of the disk that it takes.
    pub fn node(&self, number: u64) -> Option<(Metadata, u64)> {
        let space = self.inodes.get(&id(number))?.space();
        Some((self.inode_metadata(id(number)), space))
    }

    /// Returns the attributes of an inode. `None`: it has none, or does not exist.
    pub fn attributes(&self, number: u64) -> Option<&Attributes> {
        self.inodes.get(&id(number))?.attributes.as_deref()
    }

    /// Returns the attributes of an inode for a change. `None`: it does not exist.
    pub fn attributes_mut(&mut self, number: u64) -> Option<&mut Attributes> {
        Some(self.inodes.get_mut(&id(number))?.attributes.get_or_insert_default())
    }

    /// Returns a path of an inode. It searches the whole disk.
    pub fn path_of(&self, number: u64) -> Option<PathBuf> {
        let mut waiting = vec![(PathBuf::from("/"), ROOT)];
        while let Some((path, at)) = waiting.pop() {
            if at == id(number) {
                return Some(path);
            }
            for (name, child) in self.dir(at).into_iter().flat_map(|dir| &dir.live) {
                if *child == id(number) || self.inode(*child).is_dir() {
                    waiting.push((path.join(name), *child));
                }
            }
        }
        None
    }

    /// Opens an inode, also one that has no name any more. The handle is writable.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn open_node(&mut self, number: u64) -> io::Result<HandleId> {
        match self.inodes.get(&id(number)) {
            Some(inode) if !inode.freed => Ok(self.writable_handle(id(number))),
            Some(_) | None => Err(os_error(errno::ENOENT)),
        }
    }

    /// Creates a durable folder, or a durable file with `contents`, whatever faults are active.
    /// Returns its inode.
    ///
    /// # Errors
    /// `AlreadyExists`, `NotFound`, `NotADirectory`.
    pub fn install(&mut self, path: &Path, contents: Option<&[u8]>) -> io::Result<u64> {
        let at = self.name_of(path)?;
        if self.find(&at).is_some() {
            return Err(os_error(errno::EEXIST));
        }
        let body = match contents {
            Some(bytes) => Body::File(super::file::FileBody::holding(bytes)),
            None => Body::Dir(super::names::DirBody::default()),
        };
        let capacity = self.faults.capacity.take();
        let created = self.create(at, body);
        self.faults.capacity = capacity;
        let created = created?;
        self.used += self.inode(created).space();
        self.sync_new_path(created);
        Ok(created.0 + 1)
    }

    /// Adds an empty file or folder as if `folder` had always had it, and returns its inode. Unlike
    /// [`install`](Self::install), it makes no other change durable. The name must be unused.
    pub fn adopt(&mut self, folder: u64, name: &str, is_folder: bool) -> Option<u64> {
        let (dir, new) = (id(folder), InodeId(self.next()));
        let Body::Dir(names) = &mut self.inodes.get_mut(&dir)?.body else { return None };
        names.live.insert(name.to_owned(), new);
        names.durable.insert(name.to_owned(), new);
        let body =
            if is_folder { Body::Dir(Default::default()) } else { Body::File(Default::default()) };
        let name = Some(Name { dir, name: name.to_owned() });
        self.inodes.insert(new, Inode { name, pins: 1, ..Inode::new(body) });
        Some(new.0 + 1)
    }

    /// Gives an adopted file that is still empty its durable `bytes`, whatever faults are active.
    pub fn fill(&mut self, number: u64, bytes: &[u8]) {
        if let Some(inode) = self.inodes.get_mut(&id(number)) {
            inode.body = Body::File(super::file::FileBody::holding(bytes));
            self.used += inode.space();
        }
    }

    /// Returns the sum of the lengths of all files that have a name or a handle, holes included.
    pub fn lengths(&self) -> u64 {
        self.inodes.values().filter(|inode| !inode.freed).map(|inode| inode.len()).sum()
    }

    /// Returns about the space that a file needs to have these `bytes`, beyond what it has.
    ///
    /// # Errors
    /// EBADF, `IsADirectory`.
    pub fn space_for(&mut self, handle: HandleId, bytes: std::ops::Range<u64>) -> io::Result<u64> {
        let file = self.file_mut(self.inode_of(handle)?)?;
        let (start, end) = (bytes.start as usize, bytes.end as usize);
        Ok((file.extras.hole_bytes_in(start..end) + (start.max(file.cached.len())..end).len())
            as u64)
    }

    /// Returns a number that depends on the seed and the machine, and never changes.
    pub fn salt(&self) -> u64 {
        self.faults.seed
    }
}
