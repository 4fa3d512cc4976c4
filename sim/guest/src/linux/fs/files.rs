//! Open files of the machine's disk, with its latency, its faults, and its losses at a power
//! failure.

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use libc::{
    EINVAL, EISDIR, O_ACCMODE, O_CREAT, O_EXCL, O_PATH, O_RDONLY, O_TRUNC, O_WRONLY, S_IFDIR,
    S_IFLNK, S_IFREG,
};
use starling_events::world as events;
use starling_world::disk::{Disk, SECTOR_BYTES, Synced, Work};

use super::descriptor::{Device, Open, Received};
use super::folders::Folder;
use super::host::{ReadOnly, Roots, Special};
use super::lines::Lines;
use super::paths::{self, At, Found, HERE, Location, Node};
use super::volume::{self, Handle, Inode, Stored, Volume};
use super::{fifos, names};
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

/// What a process hands down to its children.
#[derive(Clone)]
pub(crate) struct State {
    pub(crate) working: RefCell<Location>,
    /// The umask.
    pub(crate) mask: Cell<u32>,
    pub(crate) roots: OnceCell<Rc<Roots>>,
}

impl Default for State {
    fn default() -> Self {
        let working = RefCell::new(Location { path: "/data".into(), stored: None });
        Self { working, mask: Cell::new(0o022), roots: OnceCell::new() }
    }
}

pub(crate) struct DiskFile {
    pub(crate) handle: Handle,
    pub(crate) inode: Rc<Inode>,
    /// Its path when it was opened.
    pub(crate) path: PathBuf,
    pub(crate) position: Cell<u64>,
    /// What gets all that is written, in place of the disk.
    tap: Option<Lines>,
}

impl Device for DiskFile {
    fn mode(&self) -> u32 {
        S_IFREG
    }
}

/// What `O_PATH` opens, unless it is a folder.
pub(crate) struct Name {
    pub(crate) node: Node,
    pub(crate) path: PathBuf,
    _handle: Option<Handle>,
}

impl Device for Name {
    fn mode(&self) -> u32 {
        self.node.kind()
    }

    fn receive(&self, _: usize, _: bool) -> Result<Received> {
        errno(libc::EBADF)
    }
}

impl DiskFile {
    fn new(stored: &Stored, path: PathBuf) -> Result<Self> {
        let (handle, inode) = (stored.open()?, stored.inode());
        Ok(Self { handle, inode, path, position: Cell::new(0), tap: None })
    }

    /// Adds the tap that the program of `t` has for this path, if any.
    fn tapped(self, t: &Thread) -> Self {
        let tap = t.process.program.extras.tap.as_ref().filter(|(path, _)| *path == self.path);
        Self { tap: tap.map(|(_, deliver)| Lines::new(*deliver)), ..self }
    }

    pub(crate) fn volume(&self) -> &Volume {
        &self.inode.stored.volume
    }

    pub(crate) fn len(&self) -> Result {
        Ok(self.volume().with(|disk| disk.len(self.handle.id))??)
    }

    pub(crate) async fn read(&self, offset: Option<u64>, len: usize) -> Result<Vec<u8>> {
        let _turn = if offset.is_none() { Some(self.inode.turn.lock().await) } else { None };
        let (id, at) = (self.handle.id, offset.unwrap_or(self.position.get()));
        // What lies beyond the end of the file takes no time.
        let there = len.min(self.len()?.saturating_sub(at) as usize);
        let is_cached = self.volume().with(|disk| disk.is_in_memory(id, at, len))?;
        let work = if is_cached { Work::CachedRead(there) } else { Work::DeviceRead(there) };
        self.volume().wait(work).await;
        let bytes = self.volume().change(None, &[], |disk| disk.read_some(id, at, len))?;
        if offset.is_none() {
            self.position.set(at + bytes.len() as u64);
        }
        Ok(bytes.into())
    }

    /// As on Linux, a write that meets an error after some bytes is short, and does not fail.
    pub(crate) async fn write(
        &self,
        offset: Option<u64>,
        bytes: &[u8],
        (appends, syncs): (bool, bool),
    ) -> Result {
        if bytes.is_empty() {
            return Ok(0);
        } else if let Some(tap) = &self.tap {
            return tap.send(bytes, None).map(|len| len as u64);
        }
        let _turn = self.inode.turn.lock().await;
        self.volume().wait(Work::Write(bytes.len())).await;
        let at = if appends { self.len()? } else { offset.unwrap_or(self.position.get()) };
        self.make_room(at..at.saturating_add(bytes.len() as u64))?;
        let event = Some(events::DiskWrite { offset: at, bytes: bytes.len() }.pack());
        let len = self
            .volume()
            .change(event, bytes, |disk| disk.write_some(self.handle.id, at, bytes))?;
        self.inode.stored.touch();
        if syncs {
            self.sync(Some(at..at + len as u64)).await?;
        }
        if offset.is_none() {
            self.position.set(at + len as u64);
        }
        Ok(len as u64)
    }

    pub(crate) async fn sync(&self, bytes: Option<Range<u64>>) -> Result {
        self.volume()
            .sync(
                |changes| events::DiskSync { changes }.pack(),
                |disk| disk.sync_some(self.handle.id, bytes),
            )
            .await
    }

    async fn set_len(&self, len: u64) -> Result {
        let _turn = self.inode.turn.lock().await;
        self.volume().wait(Work::Name).await;
        self.make_room(len..len)?;
        let event = Some(events::DiskSetLen { bytes: len }.pack());
        self.volume().change(event, &[], |disk| disk.resize(self.handle.id, len))?;
        self.inode.stored.touch();
        Ok(0)
    }

    /// Fails if the simulator has no memory for the file to have these `bytes`, and a hole before.
    fn make_room(&self, bytes: Range<u64>) -> Result<()> {
        let len = self.len()?;
        let more = bytes.end.min(starling_world::disk::FILE_BYTES_MAX).saturating_sub(len);
        // Adding up all lengths is slow, so only a new hole does it.
        let held = |disk: &mut Disk| if bytes.start > len { disk.lengths() } else { disk.used() };
        require(more == 0 || self.volume().with(held)? + more <= volume::BYTES_MAX, libc::ENOSPC)
    }

    /// With `O_DIRECT`, the place in the file and each of the `buffers` must be whole sectors.
    pub(crate) fn check_alignment(
        &self,
        open: &Open,
        offset: Option<u64>,
        buffers: &[[u64; 2]],
    ) -> Result<()> {
        let at = offset.unwrap_or(self.position.get());
        let is_aligned = |value: &u64| value.is_multiple_of(SECTOR_BYTES as u64);
        let is_direct = open.has(libc::O_DIRECT) && !self.volume().is_memory();
        let parts =
            buffers.iter().filter(|[_, len]| *len > 0).flat_map(|[start, len]| [start, len, &at]);
        require(!is_direct || parts.into_iter().all(is_aligned), EINVAL)
    }
}

pub(crate) async fn open(t: &Thread, folder: u64, path: u64, mut flags: i32, mode: u64) -> Result {
    if flags & O_PATH != 0 {
        flags &= O_PATH | libc::O_CLOEXEC | libc::O_DIRECTORY | libc::O_NOFOLLOW;
    }
    require(flags & libc::O_TMPFILE != libc::O_TMPFILE, libc::EOPNOTSUPP)?;
    let is_exclusive = flags & (O_CREAT | O_EXCL) == O_CREAT | O_EXCL;
    let follows = flags & libc::O_NOFOLLOW == 0 && !is_exclusive;
    let at = At { follows, ..At::read(t, folder, path, 0)? };
    let found = match flags & O_CREAT {
        0 => paths::look(t, &at).await?,
        _ => paths::look_to_change(t, &at).await?,
    };
    if flags & O_CREAT != 0 && (found.node.is_none() || is_exclusive) {
        require(!at.text.ends_with(b"/"), EISDIR)?;
        let stored = names::create(t, &found, S_IFREG | mode as u32 & 0o7777, &[])?;
        return t.process.descriptors.open(DiskFile::new(&stored, found.path)?.tapped(t), flags);
    }
    let node = found.existing()?;
    match node.descriptor().filter(|_| follows) {
        Some(open) => open_again(t, open, flags).await,
        None => open_node(t, node, found.path.clone(), flags).await,
    }
}

/// Opens a link in `/proc/self/fd`. Only a file on the disk gets a position of its own.
async fn open_again(t: &Thread, open: &Rc<Open>, flags: i32) -> Result {
    let file = open.get::<DiskFile>();
    match file.and_then(|file| Some((paths::stored(file.inode.stored.clone())?, &file.path))) {
        Some((node, path)) => open_node(t, &node, path.clone(), flags).await,
        None => t.process.descriptors.add(Rc::clone(open), 0, flags & libc::O_CLOEXEC != 0),
    }
}

async fn open_node(t: &Thread, node: &Node, path: PathBuf, flags: i32) -> Result {
    let (table, kind) = (&t.process.descriptors, node.kind());
    let reads = flags & O_ACCMODE != O_WRONLY && flags & O_PATH == 0;
    let writes = flags & O_ACCMODE != O_RDONLY || flags & O_TRUNC != 0;
    require(kind == S_IFDIR || flags & libc::O_DIRECTORY == 0, libc::ENOTDIR)?;
    require(kind != S_IFDIR || !writes && flags & O_CREAT == 0, EISDIR)?;
    node.allow(if reads { libc::R_OK } else { 0 } | if writes { libc::W_OK } else { 0 })?;
    match (kind, node) {
        (S_IFDIR, _) => table.open(Folder::new(node.clone(), path)?, flags),
        _ if flags & O_PATH != 0 => {
            let _handle = node.stored().map(Stored::open).transpose()?;
            table.open(Name { node: node.clone(), path, _handle }, flags)
        }
        (S_IFLNK, _) => errno(libc::ELOOP),
        (_, Node::Device(device)) => table.open(*device, flags),
        (S_IFREG, Node::Stored(stored, _)) => {
            let file = DiskFile::new(stored, path)?.tapped(t);
            if flags & O_TRUNC != 0 && file.len()? > 0 {
                file.set_len(0).await?;
            }
            table.open(file, flags)
        }
        (libc::S_IFIFO, Node::Stored(stored, _)) => fifos::open(t, stored, flags).await,
        (S_IFREG, _) => table.open(ReadOnly::new(&t.process, node, path)?, flags),
        _ => errno(libc::ENXIO),
    }
}

/// `memfd_create`. Seals are not offered.
pub(crate) fn open_unnamed(t: &Thread, name: u64, flags: u32) -> Result {
    let name = t.process.memory.text(name)?;
    require(
        flags & !(libc::MFD_CLOEXEC | libc::MFD_ALLOW_SEALING) == 0 && name.len() < 250,
        EINVAL,
    )?;
    // No path of a guest leads into the root of this volume.
    let (volume, path) = (Volume::memory(), Path::new("/unnamed"));
    let parent = Node::Stored(volume.at(starling_world::disk::ROOT_INODE), S_IFDIR | 0o700);
    let stored =
        names::create(t, &Found { path: path.into(), node: None, parent }, S_IFREG | 0o777, &[])?;
    let file = DiskFile::new(&stored, format!("/memfd:{}", String::from_utf8_lossy(&name)).into())?;
    volume.change(None, &[], |disk| disk.remove_file(path))?;
    let closes = if flags & libc::MFD_CLOEXEC == 0 { 0 } else { libc::O_CLOEXEC };
    t.process.descriptors.open(file, libc::O_RDWR | closes)
}

pub(crate) fn set_mask(t: &Thread, mask: u64) -> Result {
    Ok(t.process.state.files.mask.replace(mask as u32 & 0o777).into())
}

/// `SEEK_HOLE` finds no holes, which is allowed.
pub(crate) fn seek(t: &Thread, number: u64, distance: i64, from: i32) -> Result {
    let open = t.process.descriptors.get(number)?;
    let (position, len) =
        match (open.get::<DiskFile>(), open.get::<ReadOnly>(), open.get::<Folder>()) {
            (Some(file), ..) => (&file.position, file.len()?),
            (_, Some(file), _) => (&file.position, file.status.len),
            (.., Some(folder)) => (&folder.position, 0),
            (None, None, None) => return open.expect::<Special>(libc::ESPIPE).map(|_| 0),
        };
    let target = match from {
        libc::SEEK_DATA | libc::SEEK_HOLE if distance as u64 >= len => return errno(libc::ENXIO),
        libc::SEEK_SET | libc::SEEK_DATA => Some(distance),
        libc::SEEK_CUR => distance.checked_add(position.get() as i64),
        libc::SEEK_END => distance.checked_add(len as i64),
        libc::SEEK_HOLE => Some(len as i64),
        _ => None,
    };
    position.set(target.and_then(|target| u64::try_from(target).ok()).ok_or(Error::Errno(EINVAL))?);
    Ok(position.get())
}

/// Of a file or a folder.
pub(crate) async fn sync(t: &Thread, number: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    match (open.get::<DiskFile>(), open.get::<Folder>()) {
        (Some(file), _) => file.sync(None).await,
        (_, Some(folder)) => folder.sync().await,
        (None, None) => open.expect::<ReadOnly>(EINVAL).map(|_| 0),
    }
}

/// `sync`, and `syncfs` with its descriptor. No fault makes them fail.
pub(crate) async fn sync_all(t: &Thread, number: Option<u64>) -> Result {
    number.map(|number| t.process.descriptors.get(number)).transpose()?;
    let sync = |disk: &mut Disk| {
        disk.sync_everything();
        Ok(Synced::Done(0))
    };
    Volume::disk().sync(|changes| events::DiskSync { changes }.pack(), sync).await
}

/// `posix_fadvise`, `readahead` and `sync_file_range`, which promise nothing.
pub(crate) fn advise(t: &Thread, number: u64) -> Result {
    require(t.process.descriptors.get(number)?.device.mode() != libc::S_IFIFO, libc::ESPIPE)?;
    Ok(0)
}

pub(crate) async fn truncate(t: &Thread, number: u64, len: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    require(open.is_writable() && len as i64 >= 0, EINVAL)?;
    open.expect::<DiskFile>(EINVAL)?.set_len(len).await
}

pub(crate) async fn truncate_path(t: &Thread, path: u64, len: u64) -> Result {
    require(len as i64 >= 0, EINVAL)?;
    let found = paths::look(t, &At::read(t, HERE, path, 0)?).await?;
    let node = found.existing()?;
    require(node.kind() != S_IFDIR, EISDIR)?;
    node.allow(libc::W_OK)?;
    let stored = node.stored().filter(|_| node.kind() == S_IFREG).ok_or(Error::Errno(EINVAL))?;
    DiskFile::new(stored, found.path.clone())?.set_len(len).await
}

/// Only the mode that makes a file longer, as on some real file systems.
pub(crate) async fn allocate(t: &Thread, number: u64, mode: i32, at: i64, len: i64) -> Result {
    let open = t.process.descriptors.get(number)?;
    require(at >= 0 && len > 0, EINVAL)?;
    require(open.is_writable(), libc::EBADF)?;
    let file: &DiskFile = open.expect(libc::ENODEV)?;
    require(mode == 0, libc::EOPNOTSUPP)?;
    let (_turn, end) = (file.inode.turn.lock().await, at as u64 + len as u64);
    file.volume().wait(Work::Name).await;
    file.make_room(at as u64..end)?;
    let event = Some(events::DiskSetLen { bytes: end.max(file.len()?) }.pack());
    file.volume().change(event, &[], |disk| disk.allocate(file.handle.id, at as u64..end))?;
    file.inode.stored.touch();
    Ok(0)
}
