//! Files on the machine's disk, with its latency, its faults, and its losses at a power failure.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};

use libc::{EINVAL, EISDIR, O_ACCMODE, O_CREAT, O_EXCL, O_RDONLY, O_TRUNC};
use starling_world::fs::{File, OpenMode};
use starling_world::system;

use super::super::descriptor::Device;
use super::super::thread::Thread;
use super::super::{Error, Result, errno, require};
use super::folders::{self, Folder};
use super::host::{self, Place, ReadOnly};
use super::{locks, mappings};

pub(super) struct State {
    pub(super) working: RefCell<PathBuf>,
    inodes: RefCell<BTreeMap<u64, Weak<Inode>>>,
}

impl Default for State {
    fn default() -> Self {
        Self { working: RefCell::new("/data".into()), inodes: RefCell::default() }
    }
}

/// What all descriptions and mappings of one file share.
#[derive(Default)]
pub(super) struct Inode {
    /// Held during a write, and during a read that moves the position.
    turn: tokio::sync::Mutex<()>,
    pub(super) locks: locks::Locks,
}

pub(super) struct DiskFile {
    pub(super) file: File,
    pub(super) inode: Rc<Inode>,
    pub(super) position: Cell<u64>,
    /// Its locks end with it.
    pub(super) owner: Rc<()>,
}

impl Device for DiskFile {
    fn mode(&self) -> u32 {
        libc::S_IFREG
    }
}

impl Drop for DiskFile {
    fn drop(&mut self) {
        self.inode.locks.release(&self.owner);
    }
}

impl DiskFile {
    pub(super) fn len(&self) -> Result {
        Ok(system::file_metadata(&self.file)?.len)
    }

    pub(super) async fn read(
        &self,
        t: &Thread,
        offset: Option<u64>,
        len: usize,
    ) -> Result<Vec<u8>> {
        mappings::write_back(t, &self.inode).await?;
        let _turn = if offset.is_none() { Some(self.inode.turn.lock().await) } else { None };
        let bytes = self.file.read_at(offset.unwrap_or(self.position.get()), len).await?;
        if offset.is_none() {
            self.position.set(self.position.get() + bytes.len() as u64);
        }
        Ok(bytes.into())
    }

    pub(super) async fn write(
        &self,
        t: &Thread,
        offset: Option<u64>,
        bytes: Vec<u8>,
        (appends, syncs): (bool, bool),
    ) -> Result {
        if bytes.is_empty() {
            return Ok(0);
        }
        let _turn = self.inode.turn.lock().await;
        let (before, mut len) = (self.len()?, bytes.len() as u64);
        let at = if appends { before } else { offset.unwrap_or(self.position.get()) };
        mappings::show(t, &self.inode, at, &bytes);
        let written = match syncs {
            true => self.file.write_all_at_and_sync(at, bytes.into()).await,
            false => self.file.write_all_at(at, bytes.into()).await,
        };
        match written {
            // As on Linux, a write that fills the disk is short, and the next one fails.
            Err(error) if error.kind() == ErrorKind::StorageFull && !syncs && self.len()? > at => {
                len = self.len()? - at;
            }
            written => written?,
        }
        if offset.is_none() {
            self.position.set(at + len);
        }
        Ok(len)
    }

    async fn set_len(&self, t: &Thread, len: u64) -> Result {
        let _turn = self.inode.turn.lock().await;
        self.file.set_len(len).await?;
        mappings::cut(t, &self.inode, len);
        Ok(0)
    }
}

pub(super) async fn open(t: &Thread, folder: u64, path: u64, flags: i32) -> Result {
    let (table, path) = (&t.process.descriptors, folders::path(t, folder, path)?);
    let writes = flags & O_ACCMODE != O_RDONLY;
    require(flags & libc::O_TMPFILE != libc::O_TMPFILE, libc::EOPNOTSUPP)?;
    let file = match host::place(&t.process, &path) {
        Place::Device(device) => return table.open(device, flags),
        Place::Descriptor(number) => return table.add(table.get(number)?, 0, false),
        Place::Disk => open_on_disk(&path, flags).await?,
        _ if writes || flags & O_CREAT != 0 => return errno(libc::EROFS),
        Place::Real => return table.open(ReadOnly::real(path)?, flags),
        Place::Text(bytes) => return table.open(ReadOnly::text(bytes), flags),
        Place::Folder | Place::Missing => return errno(libc::ENOENT),
    };
    let found = system::file_metadata(&file)?;
    if found.is_dir {
        require(flags & O_CREAT == 0, EISDIR)?;
        return table.open(Folder::new(file, path), flags);
    }
    require(flags & libc::O_DIRECTORY == 0, libc::ENOTDIR)?;
    let file =
        DiskFile { file, inode: inode(t, found.inode), position: Cell::new(0), owner: Rc::new(()) };
    if flags & O_TRUNC != 0 && writes && found.len > 0 {
        file.set_len(t, 0).await?;
    }
    table.open(file, flags)
}

async fn open_on_disk(path: &Path, flags: i32) -> Result<File> {
    let mode = if flags & O_ACCMODE == O_RDONLY { OpenMode::Read } else { OpenMode::ReadWrite };
    if flags & O_CREAT != 0 && flags & O_EXCL != 0 {
        return Ok(File::open(path, OpenMode::CreateNew).await?);
    }
    loop {
        match File::open(path, mode).await {
            Err(error) if error.kind() == ErrorKind::NotFound && flags & O_CREAT != 0 => {}
            opened => return Ok(opened?),
        }
        // Another thread may create it meanwhile.
        match File::open(path, OpenMode::CreateNew).await {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => return Ok(created?),
        }
    }
}

fn inode(t: &Thread, number: u64) -> Rc<Inode> {
    let inodes = &mut *t.process.calls.files.inodes.borrow_mut();
    inodes.get(&number).and_then(Weak::upgrade).unwrap_or_else(|| {
        let inode = Rc::<Inode>::default();
        inodes.retain(|_, known| known.strong_count() > 0);
        inodes.insert(number, Rc::downgrade(&inode));
        inode
    })
}

/// A file has no holes.
pub(super) fn seek(t: &Thread, number: u64, distance: i64, from: i32) -> Result {
    let open = t.process.descriptors.get(number)?;
    let (position, len) =
        match (open.get::<DiskFile>(), open.get::<ReadOnly>(), open.get::<Folder>()) {
            (Some(file), ..) => (&file.position, file.len()?),
            (_, Some(file), _) => (&file.position, file.status.len),
            (.., Some(folder)) => (&folder.position, 0),
            (None, None, None) => return errno(libc::ESPIPE),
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
pub(super) async fn sync(t: &Thread, number: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    match open.get::<DiskFile>() {
        Some(file) => {
            mappings::write_back(t, &file.inode).await?;
            file.file.sync_data().await?;
        }
        None => open.expect::<Folder>(EINVAL)?.file.sync_data().await?,
    }
    Ok(0)
}

pub(super) async fn truncate(t: &Thread, number: u64, len: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    require(open.is_writable() && len as i64 >= 0, EINVAL)?;
    open.expect::<DiskFile>(EINVAL)?.set_len(t, len).await
}

/// Only the mode that makes a file longer, as on some real file systems.
pub(super) async fn allocate(t: &Thread, number: u64, mode: i32, end: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    let file: &DiskFile = open.expect(libc::ENODEV)?;
    require(open.is_writable(), libc::EBADF)?;
    require(mode == 0, libc::EOPNOTSUPP)?;
    if end > file.len()? { file.set_len(t, end).await } else { Ok(0) }
}
