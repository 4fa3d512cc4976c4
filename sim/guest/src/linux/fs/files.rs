//! Opening files by their paths.

use std::cell::{Cell, OnceCell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use libc::{
    EINVAL, EISDIR, O_ACCMODE, O_CREAT, O_EXCL, O_PATH, O_RDONLY, O_TRUNC, O_WRONLY, S_IFDIR,
    S_IFLNK, S_IFREG,
};
use starling_events::world as events;
use starling_world::disk::{Disk, Synced};
use starling_world::{process, volume};

use super::access::Access;
use super::disk_file::DiskFile;
use super::file::{FileOps, Open};
use super::folders::Folder;
use super::host::Roots;
use super::paths::{self, At, Found, Location, Node};
use super::read_only::ReadOnly;
use super::volume::{Handle, Stored, Volume};
use super::{fifos, mounts, names, root};
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

/// What a process hands down to its children.
#[derive(Clone)]
pub(crate) struct State {
    pub(crate) working: RefCell<Location>,
    /// The umask.
    pub(crate) mask: Cell<u32>,
    pub(super) roots: OnceCell<Rc<Roots>>,
    pub(crate) mounts: Rc<mounts::Table>,
}

impl Default for State {
    fn default() -> Self {
        let working = RefCell::new(Location { path: "/data".into(), stored: None });
        Self { working, mask: Cell::new(0o022), roots: OnceCell::new(), mounts: Rc::default() }
    }
}

/// What `O_PATH` opens, unless it is a folder.
pub(crate) struct Name {
    pub(crate) node: Node,
    pub(crate) path: PathBuf,
    _handle: Option<Handle>,
}

impl FileOps for Name {
    fn mode(&self) -> u32 {
        self.node.kind()
    }

    fn node(&self) -> Option<(Node, &Path)> {
        Some((self.node.clone(), &self.path))
    }

    fn receive(&self, _: usize, _: bool) -> Result<Vec<u8>> {
        errno(libc::EBADF)
    }
}

pub(crate) async fn open(t: &Thread, at: At, mut flags: i32, mode: u32) -> Result {
    if flags & O_PATH != 0 {
        flags &= O_PATH | libc::O_CLOEXEC | libc::O_DIRECTORY | libc::O_NOFOLLOW;
    }

    let is_exclusive = flags & (O_CREAT | O_EXCL) == O_CREAT | O_EXCL;
    let follows = flags & libc::O_NOFOLLOW == 0 && !is_exclusive;
    let at = At { follows, ..at };
    let found = match flags & O_CREAT {
        0 => paths::look(t, &at).await?,
        _ if flags & O_ACCMODE == O_WRONLY && !is_exclusive => paths::look_to_write(t, &at).await?,
        _ => paths::look_to_change(t, &at).await?,
    };
    if flags & O_CREAT != 0 && (found.node.is_none() || is_exclusive) {
        require(!at.text.ends_with(b"/"), EISDIR)?;
        let stored = names::create(t, &found, S_IFREG | mode & 0o7777, &[])?;
        return t.process.descriptors.open(DiskFile::new(&stored, found.path)?.tapped(t), flags);
    }
    let node = found.existing()?;
    match node.descriptor().filter(|_| follows) {
        Some(open) => open_again(t, open, flags).await,
        None => open_node(t, node, found.path.clone(), flags).await,
    }
}

/// Opens a link in `/proc/self/fd`. A pipe or a socket keeps its open file description.
async fn open_again(t: &Thread, open: &Rc<Open>, flags: i32) -> Result {
    match open.file.node() {
        Some((node, path)) => open_node(t, &node, path.into(), flags).await,
        None => t.process.descriptors.add(Rc::clone(open), 0, flags & libc::O_CLOEXEC != 0),
    }
}

async fn open_node(t: &Thread, node: &Node, path: PathBuf, flags: i32) -> Result {
    let (table, kind) = (&t.process.descriptors, node.kind());
    let reads = flags & O_ACCMODE != O_WRONLY && flags & O_PATH == 0;
    let writes = flags & O_ACCMODE != O_RDONLY || flags & O_TRUNC != 0;
    require(kind == S_IFDIR || flags & libc::O_DIRECTORY == 0, libc::ENOTDIR)?;
    require(kind != S_IFDIR || !writes && flags & O_CREAT == 0, EISDIR)?;
    node.allow(
        &t.process.credentials(),
        if reads { libc::R_OK } else { 0 } | if writes { libc::W_OK } else { 0 },
    )?;
    match (kind, node) {
        (S_IFDIR, _) => table.open(Folder::new(node.clone(), path)?, flags),
        _ if flags & O_PATH != 0 => {
            let _handle = node.stored().map(Stored::open).transpose()?;
            table.open(Name { node: node.clone(), path, _handle }, flags)
        }
        (S_IFLNK, _) => errno(libc::ELOOP),
        (_, Node::Device(device)) => table.open(*device, flags),
        (S_IFREG, Node::Stored(stored, _)) => {
            if writes {
                root::copy_up(stored)?;
            }
            let file = DiskFile::new(stored, path)?.tapped(t);
            if flags & O_TRUNC != 0 && file.len()? > 0 {
                file.set_len(0).await?;
            }
            table.open(file, flags)
        }
        (libc::S_IFIFO, Node::Stored(stored, _)) => fifos::open(t, stored, flags).await,
        (S_IFREG, _) => table.open(ReadOnly::new(t, node, path)?, flags),
        _ => errno(libc::ENXIO),
    }
}

/// `memfd_create`. Seals are not offered.
pub(crate) fn open_unnamed(t: &Thread, name: &[u8], flags: u32) -> Result {
    require(name.len() < 250, EINVAL)?;
    // No path of a guest leads into the root of this volume.
    let (volume, path) = (Volume::memory(), Path::new("/unnamed"));
    let parent =
        Node::Stored(volume.at(starling_world::disk::ROOT_INODE), Access::plain(S_IFDIR | 0o777));
    let stored =
        names::create(t, &Found { path: path.into(), node: None, parent }, S_IFREG | 0o777, &[])?;
    let file = DiskFile::new(&stored, format!("/memfd:{}", String::from_utf8_lossy(name)).into())?;
    volume.change(None, &[], |disk| disk.remove_file(path))?;
    let closes = if flags & libc::MFD_CLOEXEC == 0 { 0 } else { libc::O_CLOEXEC };
    t.process.descriptors.open(file, libc::O_RDWR | closes)
}

pub(crate) fn set_mask(t: &Thread, mask: u32) -> Result {
    Ok(t.process.state.files.mask.replace(mask & 0o777).into())
}

/// `sync` and `syncfs`. No fault makes them fail.
pub(crate) async fn sync_all() -> Result {
    let sync = |disk: &mut Disk| {
        disk.sync_everything();
        Ok(Synced::Done(0))
    };
    Volume::disk().sync(None, |changes| events::DiskSync { changes }.pack(), sync).await?;
    volume::edit_all(process::current().machine, Disk::sync_everything);
    Ok(0)
}

pub(crate) async fn truncate_path(t: &Thread, at: &At, len: u64) -> Result {
    let found = paths::look(t, at).await?;
    let node = found.existing()?;
    require(node.kind() != S_IFDIR, EISDIR)?;
    node.allow(&t.process.credentials(), libc::W_OK)?;
    let stored = node.stored().filter(|_| node.kind() == S_IFREG).ok_or(Error::Errno(EINVAL))?;
    root::copy_up(stored)?;
    DiskFile::new(stored, found.path.clone())?.set_len(len).await
}
