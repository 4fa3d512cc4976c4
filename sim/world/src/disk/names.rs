//! Folders, and the journal of changes to them.
//!
//! A folder has two lists of names. Paths use the *live* list; a power failure leaves the *durable*
//! one. The whole disk has one journal of changes, so a rename between two folders is one entry.
//!
//! Syncing a folder applies to the durable lists every entry about that folder, with all entries
//! that they depend on. A power failure applies a random set of entries, but never one without
//! those that it depends on:
//!
//! - An entry depends on each earlier entry about the same name of the same folder.
//! - A rename of a folder depends on all earlier entries: otherwise a folder could end up inside
//!   itself.
//!
//! This is stricter than ext4: syncing a file does not make its name durable, and syncing a new
//! folder does not make the folder's name durable. For [guests](crate::system::sync_new_paths)
//! it does both.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path};

use super::faults::{errno, os_error};
use super::file::FileBody;
use super::{Attributes, DirEntry, Disk, Fate, Metadata};

/// Longest name that the filesystems of Linux allow, in bytes.
const NAME_BYTES_MAX: usize = 255;

/// The root folder of a machine.
pub(super) const ROOT: InodeId = InodeId(0);

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub(super) struct InodeId(pub(super) u64);

#[derive(Clone, Debug)]
pub(super) struct Inode {
    pub(super) body: Body,
    /// Number of live names.
    pub(super) links: u32,
    /// Number of open handles.
    pub(super) opens: u32,
    /// Number of durable names and journal entries that refer to it. They keep it from removal.
    pub(super) pins: u32,
    /// True if its space was released, since it has neither name nor handle.
    pub(super) freed: bool,
    /// True if an open handle holds its lock.
    pub(super) locked: bool,
    pub(super) attributes: Option<Box<Attributes>>,
    /// The name that it got last.
    pub(super) name: Option<Name>,
    /// The time of its last sync that succeeded.
    pub(super) synced_ns: Option<u64>,
    /// The last call that has changed its names, its length or its blocks.
    pub(super) sequenced: u64,
    /// It was cut to no bytes, and not closed since.
    pub(super) was_emptied: bool,
}

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "most inodes are files")]
pub(super) enum Body {
    File(FileBody),
    Dir(DirBody),
}

#[derive(Clone, Debug, Default)]
pub(super) struct DirBody {
    pub(super) live: BTreeMap<String, InodeId>,
    pub(super) durable: BTreeMap<String, InodeId>,
}

/// A name in a folder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(super) struct Name {
    pub(super) dir: InodeId,
    pub(super) name: String,
}

/// A change of names that is not durable yet.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) seq: u64,
    pub(super) at_ns: u64,
    pub(super) inode: InodeId,
    pub(super) change: NameChange,
    /// True if a folder was renamed or removed.
    moves_dir: bool,
}

#[derive(Clone, Debug)]
pub(super) enum NameChange {
    Create(Name),
    Remove(Name),
    Rename(Name, Name),
}

impl NameChange {
    fn names(&self) -> (&Name, Option<&Name>) {
        match self {
            NameChange::Create(at) | NameChange::Remove(at) => (at, None),
            NameChange::Rename(from, to) => (from, Some(to)),
        }
    }

    fn any(&self, mut test: impl FnMut(&Name) -> bool) -> bool {
        let (first, second) = self.names();
        test(first) || second.is_some_and(test)
    }
}

impl Inode {
    pub(super) fn new(body: Body) -> Self {
        Inode {
            body,
            links: 1,
            opens: 0,
            pins: 0,
            freed: false,
            locked: false,
            attributes: None,
            name: None,
            synced_ns: None,
            sequenced: 0,
            was_emptied: false,
        }
    }

    pub(super) fn is_dir(&self) -> bool {
        matches!(self.body, Body::Dir(_))
    }

    /// Returns the length that readers see; 0 for a folder.
    pub(super) fn len(&self) -> u64 {
        match &self.body {
            Body::File(file) => file.cached.len() as u64,
            Body::Dir(_) => 0,
        }
    }

    /// Returns the bytes of the disk that it takes: its length without its holes.
    pub(super) fn space(&self) -> u64 {
        match &self.body {
            Body::File(file) => file.space(),
            Body::Dir(_) => 0,
        }
    }
}

impl Disk {
    /// Creates the folder at `path` and its missing parents.
    ///
    /// # Errors
    /// `AlreadyExists` if `path` is a file, `NotADirectory` if a parent is a file, `StorageFull`.
    pub fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let error = match self.walk(path) {
            Ok(id) if self.inode(id).is_dir() => return Ok(()),
            Ok(_) => return Err(os_error(errno::EEXIST)),
            Err(error) => error,
        };
        if error.kind() != io::ErrorKind::NotFound {
            return Err(error);
        }
        let Some(parent) = path.parent() else { return Err(error) };
        self.create_dir_all(parent)?;
        let at = self.name_of(path)?;
        self.create(at, Body::Dir(DirBody::default()))?;
        Ok(())
    }

    /// Creates the folder at `path`.
    ///
    /// # Errors
    /// `AlreadyExists`, `NotFound`, `NotADirectory`, `StorageFull`.
    pub fn create_dir(&mut self, path: &Path) -> io::Result<()> {
        if self.walk(path).is_ok() {
            return Err(os_error(errno::EEXIST));
        }
        let at = self.name_of(path)?;
        self.create(at, Body::Dir(DirBody::default())).map(drop)
    }

    /// Removes the empty folder at `path`. A power failure that keeps this keeps all earlier
    /// changes of names.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`, `DirectoryNotEmpty`.
    pub fn remove_dir(&mut self, path: &Path) -> io::Result<()> {
        let at = self.name_of(path)?;
        let id = self.find(&at).ok_or_else(|| os_error(errno::ENOENT))?;
        if !self.dir(id)?.live.is_empty() {
            return Err(os_error(errno::ENOTEMPTY));
        }
        self.log(id, NameChange::Remove(at.clone()), true);
        self.unlink(&at, id);
        Ok(())
    }

    /// Returns what `stat` says of `path`.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`.
    pub fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        Ok(self.inode_metadata(self.walk(path)?))
    }

    pub(super) fn inode_metadata(&self, id: InodeId) -> Metadata {
        let inode = self.inode(id);
        Metadata { inode: id.0 + 1, is_dir: inode.is_dir(), len: inode.len(), links: inode.links }
    }

    /// Returns the entries of the folder at `path`, sorted by name.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`.
    pub fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let dir = self.dir(self.walk(path)?)?;
        let entry = |(name, id): (&String, &InodeId)| {
            let inode = self.inode(*id);
            DirEntry { name: name.clone(), is_dir: inode.is_dir(), len: inode.len() }
        };
        Ok(dir.live.iter().map(entry).collect())
    }

    /// Renames the file or folder at `from` to `to` in one step, replacing what was there.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`, `IsADirectory`, `DirectoryNotEmpty`, `InvalidInput` if a folder
    /// is moved into itself.
    pub fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let from = self.name_of(from)?;
        let to = self.name_of(to)?;
        let id = self.find(&from).ok_or_else(|| os_error(errno::ENOENT))?;
        let moves_dir = self.inode(id).is_dir();
        if moves_dir && self.is_within(to.dir, id) {
            return Err(os_error(errno::EINVAL));
        }
        if let Some(old) = self.find(&to) {
            if old == id {
                return Ok(());
            }
            match (&self.inode(old).body, moves_dir) {
                (Body::Dir(_), false) => return Err(os_error(errno::EISDIR)),
                (Body::File(_), true) => return Err(os_error(errno::ENOTDIR)),
                (Body::Dir(dir), true) if !dir.live.is_empty() => {
                    return Err(os_error(errno::ENOTEMPTY));
                }
                (Body::Dir(_), true) | (Body::File(_), false) => {}
            }
            self.unlink(&to, old);
            self.note_replacement(id);
        }
        self.live_names(from.dir).remove(&from.name);
        self.live_names(to.dir).insert(to.name.clone(), id);
        self.log(id, NameChange::Rename(from, to), moves_dir);
        Ok(())
    }

    /// Gives the file at `from` a second name, `to`. Both names have the same bytes.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`, `AlreadyExists`, `PermissionDenied` for a folder.
    pub fn hard_link(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let from = self.name_of(from)?;
        let id = self.find(&from).ok_or_else(|| os_error(errno::ENOENT))?;
        let to = self.name_of(to)?;
        if self.find(&to).is_some() {
            return Err(os_error(errno::EEXIST));
        }
        if self.inode(id).is_dir() {
            return Err(os_error(errno::EPERM));
        }
        self.live_names(to.dir).insert(to.name.clone(), id);
        self.inode_mut(id).links += 1;
        self.log(id, NameChange::Create(to), false);
        Ok(())
    }

    /// Removes the file's name. Its bytes are removed when the last handle is closed.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`, `IsADirectory`.
    pub fn remove_file(&mut self, path: &Path) -> io::Result<()> {
        let at = self.name_of(path)?;
        let id = self.find(&at).ok_or_else(|| os_error(errno::ENOENT))?;
        if self.inode(id).is_dir() {
            return Err(os_error(errno::EISDIR));
        }
        self.log(id, NameChange::Remove(at.clone()), false);
        self.unlink(&at, id);
        Ok(())
    }

    /// Makes the names in the folder durable. Returns the number of changes.
    pub(super) fn sync_names(&mut self, dir: InodeId) -> usize {
        self.sync_entries(|entry| entry.change.any(|at| at.dir == dir))
    }

    /// Makes the creation of `id` durable, and that of each folder above it.
    pub(super) fn sync_new_path(&mut self, id: InodeId) {
        let mut path = BTreeSet::from([id]);
        self.sync_entries(|entry| match &entry.change {
            NameChange::Create(at) if path.contains(&entry.inode) => {
                path.insert(at.dir);
                true
            }
            NameChange::Create(_) | NameChange::Remove(_) | NameChange::Rename(..) => false,
        });
    }

    /// Applies the entries that `is_due` chooses, and those that they depend on. It sees the latest
    /// entry first.
    fn sync_entries(&mut self, mut is_due: impl FnMut(&Entry) -> bool) -> usize {
        let mut wanted = BTreeSet::new();
        let mut all_before = false;
        let mut chosen = vec![false; self.journal.len()];
        for (entry, chosen) in self.journal.iter().zip(&mut chosen).rev() {
            *chosen = all_before || is_due(entry) || entry.change.any(|at| wanted.contains(at));
            if *chosen {
                all_before |= entry.moves_dir;
                let (first, second) = entry.change.names();
                wanted.insert(first.clone());
                wanted.extend(second.cloned());
            }
        }
        let mut chosen = chosen.into_iter();
        self.play_journal(|_| chosen.next().unwrap_or(false))
    }

    /// Applies to the durable names the journal entries that `keep` chooses, without those that
    /// depend on a lost entry. Drops the others.
    pub(super) fn resolve_names(&mut self, mut keep: impl FnMut(u64) -> bool) -> Fate {
        let mut fate = Fate::default();
        let mut lost: BTreeSet<Name> = BTreeSet::new();
        self.play_journal(|entry| {
            let can_survive = if entry.moves_dir {
                lost.is_empty()
            } else {
                !entry.change.any(|at| lost.contains(at))
            };
            let kept = keep(entry.seq) && can_survive;
            if !kept {
                let (first, second) = entry.change.names();
                lost.insert(first.clone());
                lost.extend(second.cloned());
            }
            fate.count(kept);
            kept
        });
        let undone = std::mem::take(&mut self.journal);
        self.note_loss(true, &undone);
        for entry in undone.iter().rev() {
            if let NameChange::Rename(from, _) = &entry.change {
                self.inode_mut(entry.inode).name = Some(from.clone());
            }
        }
        for entry in undone {
            self.unpin_entry(entry.inode, &entry.change);
        }
        fate
    }

    pub(super) fn commit_journal(&mut self) {
        self.play_journal(|_| true);
    }

    pub(super) fn play_journal(&mut self, mut take: impl FnMut(&Entry) -> bool) -> usize {
        let before = self.journal.len();
        for entry in std::mem::take(&mut self.journal) {
            if !take(&entry) {
                self.journal.push(entry);
                continue;
            }
            match &entry.change {
                NameChange::Create(at) => self.make_durable(at, entry.inode),
                NameChange::Remove(at) => self.drop_durable(at),
                NameChange::Rename(from, to) => {
                    self.drop_durable(from);
                    self.make_durable(to, entry.inode);
                }
            }
            self.unpin_entry(entry.inode, &entry.change);
        }
        before - self.journal.len()
    }

    fn make_durable(&mut self, at: &Name, id: InodeId) {
        self.pin(id);
        if let Some(replaced) = self.durable_names(at.dir).insert(at.name.clone(), id) {
            self.unpin(replaced);
        }
    }

    fn drop_durable(&mut self, at: &Name) {
        if let Some(removed) = self.durable_names(at.dir).remove(&at.name) {
            self.unpin(removed);
        }
    }

    pub(super) fn create(&mut self, at: Name, body: Body) -> io::Result<InodeId> {
        if self.faults.capacity.is_some_and(|capacity| self.used >= capacity) {
            self.counters.full += 1;
            return Err(os_error(errno::ENOSPC));
        }
        let id = InodeId(self.next());
        self.inodes.insert(id, Inode::new(body));
        self.live_names(at.dir).insert(at.name.clone(), id);
        self.log(id, NameChange::Create(at), false);
        Ok(id)
    }

    fn log(&mut self, inode: InodeId, change: NameChange, moves_dir: bool) {
        let seq = self.next();
        self.pin(inode);
        let (first, second) = change.names();
        self.pin(first.dir);
        if let Some(second) = second {
            self.pin(second.dir);
        }
        for id in [inode, first.dir].into_iter().chain(second.map(|at| at.dir)) {
            self.inode_mut(id).sequenced = seq;
        }
        if let NameChange::Create(at) | NameChange::Rename(_, at) = &change {
            self.inode_mut(inode).name = Some(at.clone());
        }
        self.journal.push(Entry { seq, at_ns: self.now_ns, inode, change, moves_dir });
        self.changed();
        self.bound_journal();
    }

    /// Removes a name from its live folder, and the inode if nothing else refers to it.
    fn unlink(&mut self, at: &Name, id: InodeId) {
        self.live_names(at.dir).remove(&at.name);
        self.inode_mut(id).links -= 1;
        self.release(id);
    }

    pub(super) fn find(&self, at: &Name) -> Option<InodeId> {
        self.dir(at.dir).ok()?.live.get(&at.name).copied()
    }

    /// Returns the inode that a path leads to.
    pub(super) fn walk(&self, path: &Path) -> io::Result<InodeId> {
        let mut trail = vec![ROOT];
        for part in path.components() {
            let here = trail.last().copied().unwrap_or(ROOT);
            match part {
                Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
                Component::ParentDir => {
                    self.dir(here)?;
                    trail.pop();
                }
                Component::Normal(name) => {
                    let name = name.to_str().ok_or_else(|| os_error(errno::EINVAL))?;
                    let found = self.dir(here)?.live.get(name).copied();
                    trail.push(found.ok_or_else(|| os_error(errno::ENOENT))?);
                }
            }
        }
        Ok(trail.last().copied().unwrap_or(ROOT))
    }

    /// Returns the folder of `path`, which must exist, and the last component, which may be free.
    pub(super) fn name_of(&self, path: &Path) -> io::Result<Name> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(os_error(errno::EISDIR));
        };
        let dir = self.walk(parent)?;
        self.dir(dir)?;
        let name = name.to_str().ok_or_else(|| os_error(errno::EINVAL))?;
        if name.len() > NAME_BYTES_MAX {
            return Err(os_error(errno::ENAMETOOLONG));
        }
        Ok(Name { dir, name: name.to_owned() })
    }

    /// True if folder `inner` is `outer` or is below it.
    fn is_within(&self, inner: InodeId, outer: InodeId) -> bool {
        inner == outer
            || self
                .dir(outer)
                .is_ok_and(|dir| dir.live.values().any(|child| self.is_within(inner, *child)))
    }

    pub(super) fn dir(&self, id: InodeId) -> io::Result<&DirBody> {
        match &self.inode(id).body {
            Body::Dir(dir) => Ok(dir),
            Body::File(_) => Err(os_error(errno::ENOTDIR)),
        }
    }

    fn live_names(&mut self, dir: InodeId) -> &mut BTreeMap<String, InodeId> {
        &mut self.dir_mut(dir).live
    }

    fn durable_names(&mut self, dir: InodeId) -> &mut BTreeMap<String, InodeId> {
        &mut self.dir_mut(dir).durable
    }

    fn dir_mut(&mut self, id: InodeId) -> &mut DirBody {
        match &mut self.inode_mut(id).body {
            Body::Dir(dir) => dir,
            Body::File(_) => unreachable!("only folders contain names"),
        }
    }

    pub(super) fn pin(&mut self, id: InodeId) {
        self.inode_mut(id).pins += 1;
    }

    fn unpin_entry(&mut self, id: InodeId, change: &NameChange) {
        let (first, second) = change.names();
        self.unpin(id);
        self.unpin(first.dir);
        if let Some(second) = second {
            self.unpin(second.dir);
        }
    }

    fn unpin(&mut self, id: InodeId) {
        self.inode_mut(id).pins -= 1;
        self.release(id);
    }
}
