//! Path resolution. It takes no simulated time, so a search for a library costs the same on every
//! host, however many places it tries.
//!
//! A name is looked up in these layers, and the first that has it wins:
//!
//! 1. the files of [`Program::file`](crate::Program::file);
//! 2. the machine's disk, and `/dev/shm`;
//! 3. what the kernel and the distribution provide: [`builtin`];
//! 4. the real files that the guest may read: [`host`];
//! 5. the folders above any of these. They go to the disk when something is created in them.
//!
//! On a machine with a [`root`] of its own, that has the place of `/etc` and of the last two. A
//! [shared volume](super::mounts) covers all of them.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use libc::{AT_FDCWD, ENOENT, ENOTDIR, S_IFDIR, S_IFLNK, S_IFMT};
use starling_world::disk::{ROOT_INODE, Work};

use super::access::Access;
use super::devices::Special;
use super::file::Open;
use super::folders::Folder;
use super::host::{self, Real};
use super::volume::{self, MEMORY_FOLDER, Stored, Volume};
use super::{builtin, proc, root};
use crate::linux::task::credentials::Credentials;
use crate::linux::task::process::Process;
use crate::linux::task::refusals;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require, withheld};

const LINKS_MAX: u32 = 40;
const NAME_BYTES_MAX: usize = 255;

/// What a name refers to.
#[derive(Clone)]
pub(crate) enum Node {
    Stored(Stored, Access),
    Real(Real),
    Text(Rc<[u8]>),
    Device(Special),
    /// A symbolic link that is not stored.
    Link(PathBuf),
    /// A link in `/proc/self/fd`.
    Descriptor(Rc<Open>),
    /// A folder that exists only as the parent of something.
    Implied,
}

impl Node {
    /// The type in `st_mode`.
    pub(crate) fn kind(&self) -> u32 {
        match self {
            Self::Stored(_, access) => access.mode & S_IFMT,
            Self::Real(real) => real.mode & S_IFMT,
            Self::Text(_) => libc::S_IFREG,
            Self::Device(_) => libc::S_IFCHR,
            Self::Link(_) | Self::Descriptor(_) => S_IFLNK,
            Self::Implied => S_IFDIR,
        }
    }

    pub(super) const fn stored(&self) -> Option<&Stored> {
        if let Self::Stored(stored, _) = self { Some(stored) } else { None }
    }

    pub(super) fn access(&self) -> Access {
        if let Self::Stored(_, access) = self { *access } else { Access::plain(self.kind()) }
    }

    pub(crate) const fn descriptor(&self) -> Option<&Rc<Open>> {
        if let Self::Descriptor(open) = self { Some(open) } else { None }
    }

    /// Fails unless the user has the `rights`, a sum of `R_OK`, `W_OK` and `X_OK`.
    pub(crate) fn allow(&self, who: &Credentials, rights: i32) -> Result<()> {
        let mode = match self {
            Self::Stored(_, access) => return access.allow(who, rights),
            Self::Real(_) | Self::Text(_) if rights & libc::W_OK != 0 => return errno(libc::EROFS),
            Self::Real(real) => real.mode,
            Self::Text(_) | Self::Device(_) => 0o600,
            Self::Link(_) | Self::Descriptor(_) | Self::Implied => 0o700,
        };
        require((mode >> 6) as i32 & rights == rights, libc::EACCES)
    }

    /// Where it leads, if it is a symbolic link.
    pub(crate) fn target(&self) -> Result<PathBuf> {
        require(self.kind() == S_IFLNK, libc::EINVAL)?;
        Ok(match self {
            Self::Stored(stored, _) => {
                stored.update(|attributes| OsStr::from_bytes(&attributes.target).into())?
            }
            Self::Link(target) => target.clone(),
            Self::Descriptor(open) => proc::describe(open),
            Self::Real(_) | Self::Text(_) | Self::Device(_) | Self::Implied => PathBuf::new(),
        })
    }
}

/// A path as a call names it.
pub(crate) struct At {
    /// The descriptor to which it is relative, or `AT_FDCWD`.
    pub(crate) folder: u64,
    pub(crate) text: Vec<u8>,
    /// A symbolic link at its end is followed.
    pub(crate) follows: bool,
}

impl At {
    /// The name itself, even if it is a symbolic link.
    pub(crate) fn itself(self) -> Self {
        Self { follows: false, ..self }
    }

    pub(crate) fn here(text: &[u8]) -> Self {
        Self { folder: HERE, text: text.to_vec(), follows: true }
    }

    /// Its last component, which may be `.` or `..`.
    pub(crate) fn last(&self) -> &[u8] {
        self.text.rsplit(|byte| *byte == b'/').find(|name| !name.is_empty()).unwrap_or_default()
    }
}

/// Where a path leads. Its folder exists.
pub(crate) struct Found {
    /// Absolute, and without symbolic links above it.
    pub(crate) path: PathBuf,
    pub(crate) node: Option<Node>,
    pub(crate) parent: Node,
}

impl Found {
    fn note_search(&self) {
        note_search(&self.path, self.node.is_none());
    }

    pub(crate) fn existing(&self) -> Result<&Node> {
        self.node.as_ref().ok_or(Error::Errno(ENOENT))
    }
}

/// A folder that a process holds on to. It follows renames.
#[derive(Clone)]
pub(crate) struct Location {
    pub(crate) path: PathBuf,
    pub(super) stored: Option<Stored>,
}

impl Location {
    pub(crate) fn current_path(&self) -> Result<PathBuf> {
        match &self.stored {
            Some(stored) => stored.path(&self.path).ok_or(Error::Errno(ENOENT)),
            None => Ok(self.path.clone()),
        }
    }
}

/// Like [`resolve`], with the latency of the disk if something is found there.
pub(crate) async fn look(t: &Thread, at: &At) -> Result<Found> {
    let found = resolve(&t.process, at)?;
    match found.node.as_ref().filter(|node| !node.access().is_adopted).and_then(Node::stored) {
        Some(stored) => stored.volume.wait(Work::Name).await,
        None => return Ok(found),
    }
    resolve(&t.process, at)
}

/// Like [`resolve`], with the latency of the disk if the folder is or will be there.
pub(super) async fn look_to_change(t: &Thread, at: &At) -> Result<Found> {
    look_to_write(t, at).await.inspect(Found::note_search)
}

/// The same for a call whose result does not tell what was there.
pub(super) async fn look_to_write(t: &Thread, at: &At) -> Result<Found> {
    let found = walk(&t.process, at)?;
    found
        .parent
        .stored()
        .map_or_else(Volume::disk, |own| own.volume.clone())
        .wait(Work::Name)
        .await;
    walk(&t.process, at)
}

pub(crate) fn resolve(process: &Process, at: &At) -> Result<Found> {
    walk(process, at).inspect(Found::note_search)
}

/// Reports blame only such losses as a program has looked for.
pub(super) fn note_search(path: &Path, sees_below: bool) {
    let encoded = path.to_str().is_none().then(|| volume::encode_path(path));
    let _is_up = Volume::disk()
        .with(|disk| disk.note_search(encoded.as_deref().unwrap_or(path), sees_below));
}

fn walk(process: &Process, at: &At) -> Result<Found> {
    require(!at.text.is_empty(), ENOENT)?;
    let start = match at.folder as i32 {
        _ if at.text[0] == b'/' => PathBuf::new(),
        libc::AT_FDCWD => process.state.files.working.borrow().current_path()?,
        _ => process
            .descriptors
            .get(at.folder)?
            .expect::<Folder>(ENOTDIR)?
            .location
            .current_path()?,
    };
    let mut left: Vec<OsString> =
        names(&at.text).chain(names(start.as_os_str().as_bytes())).collect();
    let root = root_folder(process).ok_or(Error::Errno(libc::EIO))?;
    let (mut path, mut trail, mut links) = (PathBuf::from("/"), vec![root], 0);
    let wants_folder = at.text.ends_with(b"/");
    while let Some(name) = left.pop() {
        let folder = &trail[trail.len() - 1];
        require(folder.kind() == S_IFDIR, ENOTDIR)?;
        folder.allow(&process.credentials(), libc::X_OK)?;
        require(name.len() <= NAME_BYTES_MAX, libc::ENAMETOOLONG)?;
        if name == "." || name == ".." {
            trail.truncate(trail.len() - usize::from(name == ".." && path.pop()));
            continue;
        }
        path.push(&name);
        let Some(node) = child(process, folder, &path) else {
            if path.as_os_str() == "/dev/ptmx" {
                return withheld(ENOENT, "terminals");
            } else if matches!(folder, Node::Implied) && builtin::is_of_the_kernel(&path) {
                refusals::note_missing_file(process);
            }
            require(left.is_empty(), ENOENT).inspect_err(|_| note_search(&path, true))?;
            return Ok(Found { path, node: None, parent: folder.clone() });
        };
        // The link of a descriptor leads to the open file itself, which may have no name.
        let is_last = left.is_empty() && !wants_folder;
        let stays = is_last && (!at.follows || matches!(node, Node::Descriptor(_)));
        if node.kind() != S_IFLNK || stays {
            trail.push(node);
            continue;
        }
        links += 1;
        require(links <= LINKS_MAX, libc::ELOOP)?;
        let target = node.target()?;
        path.pop();
        if target.is_absolute() {
            path = "/".into();
            trail.truncate(1);
        }
        left.extend(names(target.as_os_str().as_bytes()));
    }
    let node = trail[trail.len() - 1].clone();
    require(!wants_folder || node.kind() == S_IFDIR, ENOTDIR)?;
    Ok(Found { path, node: Some(node), parent: trail.swap_remove(trail.len().saturating_sub(2)) })
}

/// The components of a path, the last one first.
fn names(text: &[u8]) -> impl Iterator<Item = OsString> {
    let names = text.rsplit(|byte| *byte == b'/').filter(|name| !name.is_empty());
    names.map(|name| OsStr::from_bytes(name).to_owned())
}

/// What is at `path`, whose parent is `folder`.
pub(crate) fn child(process: &Process, folder: &Node, path: &Path) -> Option<Node> {
    let mounts = &process.state.files.mounts;
    if let Some(top) = mounts.top(process, path) {
        return Some(top);
    }
    let Some(mount) =
        folder.stored().filter(|own| own.is_shared()).and_then(|own| own.volume.mount())
    else {
        return own_child(process, folder, path);
    };
    if mounts.is_unshared(path) {
        return covered(process, path);
    }
    let name = path.file_name()?;
    let found = on_disk(folder, name).or_else(|| root::adopt(process, &*mount.tree, folder, name));
    // The volume may lack a folder on the way to another mount.
    let leads_to_mount = || mounts.targets().any(|target| target.starts_with(path));
    found.or_else(|| leads_to_mount().then(|| covered(process, path))?)
}

fn root_folder(process: &Process) -> Option<Node> {
    stored(process.state.files.mounts.root().at(ROOT_INODE))
}

/// What would be at `path` without shared volumes.
fn covered(process: &Process, path: &Path) -> Option<Node> {
    let Some(parent) = path.parent() else { return root_folder(process) };
    own_child(process, &covered(process, parent)?, path)
}

/// Like [`child`], in a folder of the machine itself.
fn own_child(process: &Process, folder: &Node, path: &Path) -> Option<Node> {
    let files = &process.program.files;
    if let Some(contents) = files.get(path) {
        return Some(Node::Text(contents.as_slice().into()));
    }
    if path.as_os_str() == MEMORY_FOLDER {
        let volume = Volume::memory();
        return stored(volume.at(volume.with(|disk| disk.metadata(path)).ok()?.ok()?.inode));
    }
    let on_disk = on_disk(folder, path.file_name()?);
    if let Some(own) = &process.program.extras.root {
        return on_disk.or_else(|| root::child(process, &*own.tree, folder, path));
    }
    let is_implied = || {
        files.keys().any(|file| file.starts_with(path))
            || builtin::is_folder(process, path)
            || host::is_above(process, path)
    };
    on_disk
        .or_else(|| builtin::find(process, path))
        .or_else(|| host::find(process, path))
        .or_else(|| is_implied().then_some(Node::Implied))
}

/// What the disk of `folder` has there under `name`.
pub(super) fn on_disk(folder: &Node, name: &OsStr) -> Option<Node> {
    let Stored { volume, number } = folder.stored()?;
    let name = volume::encode(name);
    stored(volume.at(volume.with(|disk| disk.child(*number, &name)).ok()??))
}

pub(super) fn stored(stored: Stored) -> Option<Node> {
    let access =
        stored.volume.with(|disk| Some(Access::of(&*volume::attributes(disk, stored.number)?)));
    let mut access = access.ok()??;
    access.is_read_only |= stored.volume.mount().is_some_and(|mount| mount.is_read_only);
    Some(Node::Stored(stored, access))
}

/// The names right below `folder` on the ways to `paths`.
pub(super) fn next_names<'a>(
    folder: &'a Path,
    paths: impl IntoIterator<Item = &'a Path>,
) -> impl Iterator<Item = OsString> {
    let next = move |path: &Path| Some(path.strip_prefix(folder).ok()?.iter().next()?.to_owned());
    paths.into_iter().filter_map(next)
}

/// A hash of a name that is the same on every host: FNV-1a, with the finalizer of SplitMix64.
pub(crate) fn hash(salt: u64, name: &OsStr) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    let hash = name.as_bytes().iter().fold(0xcbf2_9ce4_8422_2325 ^ salt, step);
    let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

/// The directory descriptor for a path that is relative to the working directory.
pub(crate) const HERE: u64 = AT_FDCWD as u64;
