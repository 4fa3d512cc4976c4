//! `stat` and its relatives.

use std::path::Path;
use std::rc::Rc;

use libc::{S_IFDIR, S_IFLNK, S_IFMT, S_IFREG};
use linux_raw_sys::general::{stat, statfs, statx};
use starling_world::disk::UNLIMITED_BYTES;
pub(super) use starling_world::system::start_ns;

use super::devices::Special;
use super::file::Open;
use super::paths::{self, At, Node};
use super::volume::{self, Stored, Volume};
use crate::linux::memory::layouts::Plain as _;
use crate::linux::memory::pointer::Ptr;

use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result};

const BLOCK_BYTES: u64 = 4_096;

/// The values of `st_dev`.
const NO_DEVICE: u64 = 0;
pub(super) const DISK: u64 = 1;
const READ_ONLY: u64 = 2;
pub(super) const MEMORY: u64 = 3;
pub(super) const FIRST_SHARED: u64 = 4;

/// What `stat` says.
#[derive(Clone, Copy)]
pub(crate) struct Status {
    pub(crate) mode: u32,
    pub(crate) device: u64,
    pub(crate) inode: u64,
    pub(crate) len: u64,
    space: u64,
    links: u32,
    /// `None`: it belongs to whoever asks.
    owner: Option<[u32; 2]>,
    times_ns: [i128; 3],
    /// `st_rdev`.
    special: u64,
}

impl Status {
    fn plain(mode: u32) -> Self {
        let times_ns = [start_ns(); 3];
        Self {
            mode,
            device: NO_DEVICE,
            inode: 1,
            len: 0,
            space: 0,
            links: 1,
            owner: None,
            times_ns,
            special: 0,
        }
    }

    fn of_device(device: Special) -> Self {
        let minor = match device {
            Special::Null => 3,
            Special::Zero => 5,
            Special::Full => 7,
            Special::Random => 9,
        };
        let special = libc::makedev(1, minor);
        Self { inode: special, special, ..Self::plain(libc::S_IFCHR | 0o666) }
    }

    pub(super) fn of_stored(stored: &Stored) -> Result<Self> {
        let device = stored.volume.device();
        let status = stored.volume.with(|disk| {
            let ((found, space), own) =
                (disk.node(stored.number)?, volume::attributes(disk, stored.number)?);
            let len = if found.is_dir { BLOCK_BYTES } else { found.len + own.target.len() as u64 };
            let (inode, links, times_ns) = (found.inode, found.links, own.times_ns);
            let borrowed = own.origin.as_ref().and_then(|origin| origin.bytes.as_ref());
            let (len, space) = borrowed.map_or((len, space), |(_, len)| (*len, *len));
            Some(Self {
                device,
                inode,
                len,
                owner: own.owner,
                space,
                links,
                times_ns,
                ..Self::plain(own.mode)
            })
        });
        status?.ok_or(Error::Errno(libc::ENOENT))
    }

    /// What is not stored has an inode number that follows from its `path`.
    pub(super) fn of_node(node: &Node, path: &Path) -> Result<Self> {
        let inode = paths::hash(0, path.as_os_str()) >> 16 | 1;
        let of =
            |mode, len| Self { device: READ_ONLY, inode, len, space: len, ..Self::plain(mode) };
        Ok(match node {
            Node::Stored(stored, _) => Self::of_stored(stored)?,
            Node::Real(real) => Self { times_ns: [real.modified_ns; 3], ..of(real.mode, real.len) },
            Node::Text(bytes) => of(S_IFREG | 0o600, bytes.len() as u64),
            Node::Device(device) => Self::of_device(*device),
            Node::Link(_) | Node::Descriptor(_) => {
                of(S_IFLNK | 0o777, node.target()?.as_os_str().len() as u64)
            }
            Node::Implied => of(S_IFDIR | 0o755, BLOCK_BYTES),
        })
    }

    pub(crate) fn of_open(open: &Open) -> Result<Self> {
        match open.file.node() {
            Some((node, path)) => Self::of_node(&node, path),
            None => Ok(Self { inode: open.number, ..Self::plain(open.file.mode() | 0o600) }),
        }
    }
}

/// What a call is about.
pub(crate) enum Subject {
    Open(Rc<Open>),
    /// With `AT_` flags.
    Path(At, i32),
}

impl Subject {
    /// Its status, and its node unless it is a descriptor that has none.
    pub(crate) async fn find(self, t: &Thread) -> Result<(Status, Option<Node>)> {
        let of_open = |open: &Open| Ok((Status::of_open(open)?, open.file.node().map(|own| own.0)));
        let (mut at, flags) = match self {
            Self::Open(open) => return of_open(&open),
            Self::Path(at, flags) => (at, flags),
        };
        at.follows = flags & libc::AT_SYMLINK_NOFOLLOW == 0;
        if at.text.is_empty() && flags & libc::AT_EMPTY_PATH != 0 {
            if at.folder as i32 != libc::AT_FDCWD {
                return of_open(&*t.process.descriptors.get(at.folder)?);
            }
            at.text.push(b'.');
        }
        let found = paths::look(t, &at).await?;
        let node = found.existing()?;
        match node.descriptor().filter(|_| at.follows) {
            Some(open) => of_open(open),
            None => Ok((Status::of_node(node, &found.path)?, Some(node.clone()))),
        }
    }
}

pub(crate) async fn status(t: &Thread, subject: Subject, to: Ptr<'_, stat>) -> Result {
    let (found, _) = subject.find(t).await?;
    let [user, group] = found.owner.unwrap_or(t.process.credentials().owner());
    let mut status = stat::zeroed();
    (status.st_mode, status.st_dev, status.st_ino) = (found.mode, found.device, found.inode);
    (status.st_size, status.st_nlink) = (found.len as i64, found.links.into());
    status.st_blksize = BLOCK_BYTES as i64;
    status.st_blocks = (found.space.next_multiple_of(BLOCK_BYTES) / 512) as i64;
    (status.st_uid, status.st_gid, status.st_rdev) = (user, group, found.special);
    let split =
        |ns: i128| (ns.div_euclid(1_000_000_000) as u64, ns.rem_euclid(1_000_000_000) as u64);
    (status.st_atime, status.st_atime_nsec) = split(found.times_ns[0]);
    (status.st_mtime, status.st_mtime_nsec) = split(found.times_ns[1]);
    (status.st_ctime, status.st_ctime_nsec) = split(found.times_ns[2]);
    to.write(&status)
}

/// `statx`. It gives what `stat` does, whatever is asked for.
pub(crate) async fn extended(t: &Thread, subject: Subject, to: Ptr<'_, statx>) -> Result {
    let (found, _) = subject.find(t).await?;
    let [user, group] = found.owner.unwrap_or(t.process.credentials().owner());
    let [stx_atime, stx_mtime, stx_ctime] =
        found.times_ns.map(|ns| linux_raw_sys::general::statx_timestamp {
            tv_sec: ns.div_euclid(1_000_000_000) as i64,
            tv_nsec: ns.rem_euclid(1_000_000_000) as u32,
            __reserved: 0,
        });
    to.write(&statx {
        stx_mask: libc::STATX_BASIC_STATS,
        stx_blksize: BLOCK_BYTES as u32,
        stx_nlink: found.links,
        stx_uid: user,
        stx_gid: group,
        stx_mode: found.mode as u16,
        stx_ino: found.inode,
        stx_size: found.len,
        stx_blocks: found.space.next_multiple_of(BLOCK_BYTES) / 512,
        stx_atime,
        stx_mtime,
        stx_ctime,
        stx_rdev_major: libc::major(found.special),
        stx_rdev_minor: libc::minor(found.special),
        stx_dev_major: libc::major(found.device),
        stx_dev_minor: libc::minor(found.device),
        ..statx::zeroed()
    })
}

pub(crate) async fn access(t: &Thread, subject: Subject, rights: i32) -> Result {
    let who = match subject {
        Subject::Path(_, flags) if flags & libc::AT_EACCESS == 0 => {
            t.process.credentials().as_real()
        }
        Subject::Path(..) | Subject::Open(_) => t.process.credentials().clone(),
    };
    subject.find(t).await?.1.map_or(Ok(()), |node| node.allow(&who, rights)).map(|()| 0)
}

/// `statfs`. What is not stored counts as a part of the disk.
pub(crate) async fn space(t: &Thread, subject: Subject, to: Ptr<'_, statfs>) -> Result {
    let is_memory = subject.find(t).await?.0.device == MEMORY;
    let mut space = Volume::disk().with(|disk| disk.space(Path::new("/")))??;
    let mut status = statfs::zeroed();
    (status.f_type, status.f_namelen) = (libc::EXT4_SUPER_MAGIC, 255);
    if is_memory {
        (status.f_type, space.size) = (libc::TMPFS_MAGIC, volume::BYTES_MAX);
        space.free = space.size.saturating_sub(Volume::memory().with(|disk| disk.used())?);
    }
    (status.f_bsize, status.f_frsize) = (BLOCK_BYTES as i64, BLOCK_BYTES as i64);
    // The root folder takes a block too.
    let blocks = |bytes| (bytes / BLOCK_BYTES) as i64;
    status.f_blocks = blocks(space.size) + 1;
    (status.f_bfree, status.f_bavail) = (blocks(space.free), blocks(space.free));
    (status.f_files, status.f_ffree) = (blocks(UNLIMITED_BYTES) / 4, blocks(UNLIMITED_BYTES) / 8);
    to.write(&status)
}

/// The type in a record of `getdents64`.
pub(super) const fn entry_type(status: &Status) -> u8 {
    ((status.mode & S_IFMT) >> 12) as u8
}
