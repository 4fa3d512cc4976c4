//! Open folders, their listings, and the working folder.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use libc::{EINVAL, ENOTDIR, S_IFDIR};
use starling_events::world as events;
use starling_world::disk::Work;

use super::file::{FileOps, Io, Open};
use super::locks::Locks;
use super::paths::{self, At, Location, Node};
use super::status::{self, Status};
use super::volume::{self, Handle, Inode, Stored, Volume};
use super::{builtin, host, root};
use crate::linux::task::process::Process;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, Waiting, done, errno, require, withheld};

/// An open folder.
pub(crate) struct Folder {
    pub(crate) location: Location,
    node: Node,
    /// Of a stored folder.
    pub(super) held: Option<(Handle, Rc<Inode>)>,
    /// The entries when it was first read, and how many of them were returned.
    entries: RefCell<Vec<(OsString, Status)>>,
    pub(crate) position: Cell<u64>,
}

impl FileOps for Folder {
    fn mode(&self) -> u32 {
        S_IFDIR
    }

    fn node(&self) -> Option<(Node, &Path)> {
        let now = self.location.stored.clone().and_then(paths::stored);
        Some((now.unwrap_or_else(|| self.node.clone()), &self.location.path))
    }

    fn read<'a>(&'a self, _: Io<'a>, _: usize) -> Waiting<'a, Vec<u8>> {
        done(errno(libc::EISDIR))
    }

    fn position(&self) -> Option<&Cell<u64>> {
        Some(&self.position)
    }

    fn sync(&self, _: Option<Range<u64>>) -> Waiting<'_> {
        let (Some((handle, _)), Some(stored)) = (&self.held, &self.location.stored) else {
            return done(Ok(0));
        };
        let event = |changes| events::DiskSyncDir { changes }.pack();
        Box::pin(stored.volume.sync(Some(handle.id), event, |disk| disk.sync_some(handle.id, None)))
    }

    fn locks(&self) -> Option<&Locks> {
        self.held.as_ref().map(|(_, inode)| &inode.locks)
    }
}

impl Folder {
    pub(crate) fn new(node: Node, path: PathBuf) -> Result<Self> {
        let stored = node.stored().cloned();
        let held = stored.as_ref().map(|own| own.open().map(|handle| (handle, own.inode())));
        let (location, held) = (Location { path, stored }, held.transpose()?);
        Ok(Self { location, node, held, entries: RefCell::default(), position: Cell::new(0) })
    }

    /// Its entries in the order of a hash, as on ext4. The seed and the machine choose the hash.
    fn list(&self, process: &Process) -> Result<Vec<(OsString, Status)>> {
        let path = self.location.current_path()?;
        paths::note_search(&path, true);
        let files = process.program.files.keys().map(PathBuf::as_path);
        let mut names: BTreeSet<OsString> = paths::next_names(&path, files).collect();
        names.extend(builtin::names(process, &path));
        names.extend(paths::next_names(&path, process.state.files.mounts.targets()));
        let is_shared = self.location.stored.as_ref().is_some_and(Stored::is_shared);
        names.extend(match is_shared || process.program.extras.root.is_some() {
            true => root::names(process, &self.node),
            false => host::names(process, &path),
        });
        if let Some(Stored { volume, number }) = &self.location.stored {
            let children = volume.with(|disk| disk.children(*number))?;
            names.extend(children.iter().map(|(name, _)| volume::decode(name)));
        }
        let entry = |name: OsString| {
            let path = path.join(&name);
            Some((name, Status::of_node(&paths::child(process, &self.node, &path)?, &path).ok()?))
        };
        let mut entries: Vec<_> = names.into_iter().filter_map(entry).collect();
        let salt = Volume::disk().with(|disk| disk.salt())?;
        entries.sort_by_cached_key(|(name, _)| paths::hash(salt, name));
        let above = paths::resolve(process, &At::here(path.join("..").as_os_str().as_bytes()));
        let own = Status::of_node(&self.node, &path)?;
        let above = above.and_then(|above| Status::of_node(above.existing()?, &above.path));
        entries.splice(0..0, [(".".into(), own), ("..".into(), above.unwrap_or(own))]);
        Ok(entries)
    }
}

/// `getdents64`. Each record has an inode, the next position, its length, a type and the name.
pub(crate) async fn entries(t: &Thread, folder: &Folder, room: usize) -> Result<Vec<u8>> {
    if folder.position.get() == 0 || folder.entries.borrow().is_empty() {
        if let Some(stored) = &folder.location.stored {
            stored.volume.wait(Work::Name).await;
        }
        folder.entries.replace(folder.list(&t.process)?);
    }
    let mut records = Vec::new();
    for (name, status) in folder.entries.borrow().iter().skip(folder.position.get() as usize) {
        let (len, next) = ((20 + name.len()).next_multiple_of(8), folder.position.get() + 1);
        let end = records.len() + len;
        if end > room {
            require(!records.is_empty(), EINVAL)?;
            break;
        }
        records.extend([status.inode, next].iter().flat_map(|word| word.to_ne_bytes()));
        records.extend((len as u16).to_ne_bytes().into_iter().chain([status::entry_type(status)]));
        records.extend(name.as_bytes());
        records.resize(end, 0);
        folder.position.set(next);
    }
    Ok(records)
}

/// `chdir`.
pub(crate) async fn change(t: &Thread, at: &At) -> Result {
    let found = paths::look(t, at).await?;
    enter(t, found.existing()?, found.path.clone())
}

/// `chroot`, to the same root alone. Entrypoints use that to drop their rights.
pub(crate) fn change_root(t: &Thread, at: &At) -> Result {
    let found = paths::resolve(&t.process, at)?;
    require(found.existing()?.kind() == S_IFDIR, ENOTDIR)?;
    require(t.process.credentials().can(linux_raw_sys::general::CAP_SYS_CHROOT), libc::EPERM)?;
    if found.path == Path::new("/") { Ok(0) } else { withheld(libc::EPERM, "chroot") }
}

/// `fchdir`.
pub(crate) fn change_to_open(t: &Thread, open: &Open) -> Result {
    open.file.node().map_or(errno(ENOTDIR), |(node, path)| enter(t, &node, path.into()))
}

fn enter(t: &Thread, node: &Node, path: PathBuf) -> Result {
    require(node.kind() == S_IFDIR, ENOTDIR)?;
    node.allow(&t.process.credentials(), libc::X_OK)?;
    t.process.state.files.working.replace(Location { path, stored: node.stored().cloned() });
    Ok(0)
}
