//! Paths, folders and names. The disk has no symbolic links.

use std::cell::{Cell, RefCell};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use libc::{EINVAL, ENOENT, ENOTDIR, S_IFDIR, S_IFREG};
use starling_world::disk::Metadata;
use starling_world::fs::{self, DirEntry, File};
use starling_world::system;

use super::super::descriptor::{Device, Open};
use super::super::memory::Plain as _;
use super::super::thread::Thread;
use super::super::{Result, errno, require};
use super::HERE;
use super::files::DiskFile;
use super::host::{self, Place, ReadOnly};
use super::system::USER;

const BLOCK_BYTES: u64 = 4_096;

/// An open folder.
pub(super) struct Folder {
    pub(super) file: File,
    path: PathBuf,
    /// The entries when it was first read, and how many of them were returned.
    entries: RefCell<Vec<DirEntry>>,
    pub(super) position: Cell<u64>,
}

impl Folder {
    pub(super) fn new(file: File, path: PathBuf) -> Self {
        Self { file, path, entries: RefCell::default(), position: Cell::new(0) }
    }
}

impl Device for Folder {
    fn mode(&self) -> u32 {
        S_IFDIR
    }
}

/// What `stat` says. All times are the start of the run.
#[derive(Clone, Copy)]
pub(super) struct Status {
    pub(super) mode: u32,
    pub(super) device: u64,
    pub(super) inode: u64,
    pub(super) len: u64,
    pub(super) links: u32,
}

impl Status {
    /// Of something that is not on the disk.
    pub(super) const fn of(kind: u32) -> Self {
        Self { mode: kind | 0o600, device: 0, inode: 1, len: 0, links: 1 }
    }
}

impl From<Metadata> for Status {
    fn from(found: Metadata) -> Self {
        let mode = if found.is_dir { S_IFDIR | 0o700 } else { S_IFREG | 0o600 };
        Self { mode, device: 1, inode: found.inode, len: found.len, links: found.links }
    }
}

/// The absolute path for the text at `address`, which is relative to the descriptor `folder`.
pub(super) fn path(t: &Thread, folder: u64, address: u64) -> Result<PathBuf> {
    absolute(t, folder, &t.process.memory.text(address)?)
}

pub(super) fn absolute(t: &Thread, folder: u64, text: &[u8]) -> Result<PathBuf> {
    require(!text.is_empty(), ENOENT)?;
    let mut path = match folder as i32 {
        _ if text[0] == b'/' => PathBuf::from("/"),
        libc::AT_FDCWD => t.process.calls.files.working.borrow().clone(),
        _ => t.process.descriptors.get(folder)?.expect::<Folder>(ENOTDIR)?.path.clone(),
    };
    for part in Path::new(OsStr::from_bytes(text)).components() {
        match part {
            Component::Normal(name) => path.push(name),
            Component::ParentDir => drop(path.pop()),
            Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
        }
    }
    Ok(path)
}

/// Like [`path`], for a call that changes what is there.
fn changeable(t: &Thread, folder: u64, address: u64) -> Result<PathBuf> {
    let path = path(t, folder, address)?;
    require(matches!(host::place(&t.process, &path), Place::Disk), libc::EROFS).map(|()| path)
}

pub(super) async fn find(t: &Thread, path: &Path) -> Result<Status> {
    Ok(match host::place(&t.process, path) {
        Place::Disk => system::metadata(path).await?.into(),
        Place::Real => host::real_status(path)?,
        Place::Text(bytes) => ReadOnly::text(bytes).status,
        Place::Device(_) | Place::Descriptor(_) => Status::of(libc::S_IFCHR),
        Place::Folder => Status::of(S_IFDIR),
        Place::Missing => return errno(ENOENT),
    })
}

fn status_of(open: &Open) -> Result<Status> {
    let file = open
        .get::<DiskFile>()
        .map(|file| &file.file)
        .or(open.get::<Folder>().map(|folder| &folder.file));
    Ok(match file {
        Some(file) => system::file_metadata(file)?.into(),
        None => open.get::<ReadOnly>().map_or(Status::of(open.device.mode()), |file| file.status),
    })
}

/// The status of the path at `address`, or of the descriptor `folder` if that is null.
async fn find_at(t: &Thread, folder: u64, address: u64) -> Result<Status> {
    match address {
        0 => status_of(&*t.process.descriptors.get(folder)?),
        _ => find(t, &path(t, folder, address)?).await,
    }
}

pub(super) async fn exists(t: &Thread, folder: u64, address: u64) -> Result {
    find_at(t, folder, address).await.map(|_| 0)
}

pub(super) async fn status(t: &Thread, folder: u64, address: u64, to: u64, flags: i32) -> Result {
    let is_own =
        flags & libc::AT_EMPTY_PATH != 0 && t.process.memory.read::<u8>(address).unwrap_or(0) == 0;
    require(is_own || address != 0, libc::EFAULT)?;
    let found = find_at(t, folder, if is_own { 0 } else { address }).await?;
    let mut status = libc::stat::zeroed();
    (status.st_mode, status.st_dev, status.st_ino) = (found.mode, found.device, found.inode);
    (status.st_size, status.st_nlink) = (found.len as i64, found.links.into());
    (status.st_blksize, status.st_blocks) = (BLOCK_BYTES as i64, found.len.div_ceil(512) as i64);
    (status.st_uid, status.st_gid) = (USER as u32, USER as u32);
    let start_s = (starling_harness::run::WALL_START_MS / 1_000) as i64;
    (status.st_atime, status.st_mtime, status.st_ctime) = (start_s, start_s, start_s);
    t.process.memory.write(to, &status).map(|()| 0)
}

pub(super) async fn space(t: &Thread, folder: u64, address: u64, to: u64) -> Result {
    find_at(t, folder, address).await?;
    let space = fs::space(Path::new("/")).await?;
    let mut status = libc::statfs::zeroed();
    (status.f_type, status.f_namelen) = (libc::EXT4_SUPER_MAGIC, 255);
    (status.f_bsize, status.f_frsize) = (BLOCK_BYTES as i64, BLOCK_BYTES as i64);
    status.f_blocks = space.size / BLOCK_BYTES;
    (status.f_bfree, status.f_bavail) = (space.free / BLOCK_BYTES, space.free / BLOCK_BYTES);
    t.process.memory.write(to, &status).map(|()| 0)
}

/// `getdents64`. Each record has an inode, the next position, its length, a type and the name.
pub(super) async fn entries(t: &Thread, number: u64, to: u64, room: usize) -> Result {
    let open = t.process.descriptors.get(number)?;
    let folder: &Folder = open.expect(ENOTDIR)?;
    if folder.position.get() == 0 {
        let dots = [".", ".."].map(|name| DirEntry { name: name.to_owned(), is_dir: true, len: 0 });
        let entries = fs::read_dir(&folder.path).await?;
        folder.entries.replace(dots.into_iter().chain(entries).collect());
    }
    let mut records = Vec::new();
    for entry in folder.entries.borrow().iter().skip(folder.position.get() as usize) {
        let (len, next) = ((20 + entry.name.len()).next_multiple_of(8), folder.position.get() + 1);
        if records.len() + len > room {
            require(!records.is_empty(), EINVAL)?;
            break;
        }
        let (end, kind) =
            (records.len() + len, if entry.is_dir { libc::DT_DIR } else { libc::DT_REG });
        records.extend([next, next].iter().flat_map(|word| word.to_ne_bytes()));
        records
            .extend((len as u16).to_ne_bytes().into_iter().chain([kind]).chain(entry.name.bytes()));
        records.resize(end, 0);
        folder.position.set(next);
    }
    t.process.memory.write_bytes(to, &records).map(|()| records.len() as u64)
}

pub(super) fn working(t: &Thread, to: u64, room: u64) -> Result {
    let text = [t.process.calls.files.working.borrow().as_os_str().as_bytes(), &[0]].concat();
    require(text.len() as u64 <= room, libc::ERANGE)?;
    t.process.memory.write_bytes(to, &text).map(|()| text.len() as u64)
}

pub(super) async fn change(t: &Thread, address: u64) -> Result {
    let path = path(t, HERE, address)?;
    require(find(t, &path).await?.mode & libc::S_IFMT == S_IFDIR, ENOTDIR)?;
    t.process.calls.files.working.replace(path);
    Ok(0)
}

pub(super) async fn create(t: &Thread, folder: u64, address: u64) -> Result {
    system::create_dir(&changeable(t, folder, address)?).await?;
    Ok(0)
}

pub(super) async fn remove(t: &Thread, folder: u64, address: u64, flags: i32) -> Result {
    let path = changeable(t, folder, address)?;
    match flags & libc::AT_REMOVEDIR {
        0 => fs::remove_file(&path).await?,
        _ => system::remove_dir(&path).await?,
    }
    Ok(0)
}

/// Flags fail, as on some real file systems.
pub(super) async fn rename(
    t: &Thread,
    [from_folder, from, to_folder, to]: [u64; 4],
    flags: u32,
) -> Result {
    require(flags == 0, EINVAL)?;
    fs::rename(&changeable(t, from_folder, from)?, &changeable(t, to_folder, to)?).await?;
    Ok(0)
}

pub(super) async fn link(t: &Thread, [from_folder, from, to_folder, to]: [u64; 4]) -> Result {
    fs::hard_link(&changeable(t, from_folder, from)?, &changeable(t, to_folder, to)?).await?;
    Ok(0)
}

pub(super) async fn read_link(t: &Thread, folder: u64, address: u64, to: u64, room: u64) -> Result {
    let path = path(t, folder, address)?;
    if path != Path::new("/proc/self/exe") {
        return find(t, &path).await.and(errno(EINVAL));
    }
    let target = t.process.executable.as_os_str().as_bytes();
    let len = target.len().min(room as usize);
    t.process.memory.write_bytes(to, &target[..len]).map(|()| len as u64)
}
