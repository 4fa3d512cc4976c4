//! The files of a machine with a root of its own.
//!
//! The disk *adopts* an entry of the [`Tree`] at its first lookup, as an inode that has always been
//! there. So renames, removals and power losses need no rules of their own. A folder remembers the
//! names that it has adopted, so a removed one does not come back. A file borrows the bytes of a
//! real one until it is opened for writing. Then they are copied, durably, as overlayfs does.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use libc::{S_IFDIR, S_IFIFO, S_IFLNK, S_IFREG};
use starling_world::disk::{Attributes, Disk, Origin, ROOT_INODE};
use starling_world::fence;

use super::names::{SET_UP_BEGUN, SET_UP_DONE};
use super::paths::{self, At, Node};
use super::volume::{self, Stored, Volume};
use super::{builtin, host, status};
use crate::linux::task::process::Process;
use crate::linux::{Error, Result, withheld};
use crate::root::{Body, Root, Tree, TreeEntry};

/// The files that a container engine puts over those of an image.
const OF_THE_ENGINE: [&str; 4] = ["/etc/hostname", "/etc/hosts", "/etc/mtab", "/etc/resolv.conf"];

/// Makes `root` that of a new disk, or of one with another version.
pub(super) fn mount(root: &Root) {
    adopt_root(&*root.tree, &Volume::disk());
    let renew = |disk: &mut Disk| {
        let known = &mut disk.attributes_mut(ROOT_INODE)?.origin.as_mut()?.version;
        (std::mem::replace(known, root.version) != root.version)
            .then(|| keep_only(disk, &root.volumes))
    };
    Volume::disk().with(renew).ok();
}

/// Makes the root folder of `tree` that of a new `volume`.
pub(super) fn adopt_root(tree: &dyn Tree, volume: &Volume) {
    let Some(entry) = fence::lifted(|| tree.entry(Path::new("/"))) else { return };
    let new = attributes("/".into(), &entry);
    let adopt = |own: &mut Attributes| {
        if own.origin.is_none() {
            *own = new;
        }
    };
    // A fault may have just killed the process.
    volume.at(ROOT_INODE).update(adopt).ok();
}

/// Removes all but the `volumes`, so that the rest is adopted anew. Like the unmount of an overlay,
/// this syncs the disk.
fn keep_only(disk: &mut Disk, volumes: &[PathBuf]) {
    let marks = [SET_UP_BEGUN, SET_UP_DONE].map(PathBuf::from);
    let (mut waiting, mut gone) = (vec![(PathBuf::from("/"), ROOT_INODE)], Vec::new());
    let leads_to_kept = |path: &Path| volumes.iter().any(|kept| kept.starts_with(path));
    while let Some((path, number)) = waiting.pop() {
        if volumes.contains(&path) || marks.contains(&path) {
            continue;
        }
        waiting.extend(
            disk.children(number).into_iter().map(|(name, child)| (path.join(name), child)),
        );
        if let Some(origin) = disk.attributes_mut(number).and_then(|own| own.origin.as_mut()) {
            origin.adopted.retain(|name| leads_to_kept(&path.join(name)));
        }
        gone.extend((number != ROOT_INODE && !leads_to_kept(&path)).then_some(path));
    }
    for path in gone.iter().rev() {
        disk.remove_file(path).or_else(|_| disk.remove_dir(path)).expect("no fault hits a removal");
    }
    disk.sync_everything();
}

/// What is at `path`, for which the disk has no name in `folder`.
pub(super) fn child(
    process: &Process,
    tree: &dyn Tree,
    folder: &Node,
    path: &Path,
) -> Option<Node> {
    if builtin::is_of_the_kernel(path) {
        return builtin::find(process, path)
            .or_else(|| builtin::is_folder(process, path).then_some(Node::Implied));
    }
    adopt(process, tree, folder, path.file_name()?)
}

/// Puts what `tree` has under `name` into `folder`, unless that was done before.
pub(super) fn adopt(
    process: &Process,
    tree: &dyn Tree,
    folder: &Node,
    name: &OsStr,
) -> Option<Node> {
    let (folder, key) = (folder.stored()?, volume::encode(name));
    let path = origin(folder, |own| (!own.adopted.contains(&*key)).then(|| own.path.join(name)))?;
    let is_replaced =
        !folder.is_shared() && OF_THE_ENGINE.iter().any(|known| path.as_os_str() == *known);
    let mut entry = match is_replaced.then(|| builtin::find(process, &path)).flatten() {
        Some(Node::Text(bytes)) => TreeEntry::new(Body::Bytes((*bytes).into()), 0o644, [0; 2]),
        Some(Node::Link(text)) => TreeEntry::new(Body::Link(text), 0o777, [0; 2]),
        _ => fence::lifted(|| tree.entry(&path))?,
    };
    if let (Some(amend), Body::Real(real, len)) = (process.program.extras.amend, &entry.body) {
        let read = || {
            let mut bytes = vec![0; *len as usize];
            host::open_as(&path, real).ok()?.read_exact(&mut bytes).ok()?;
            Some(bytes)
        };
        if let Some(bytes) = amend(&path, *len, &read) {
            entry.body = Body::Bytes(bytes.into());
        }
    }
    let new = attributes(path, &entry);
    let adopt = |disk: &mut Disk| {
        let number = disk.adopt(folder.number, &key, entry.body == Body::Folder)?;
        disk.attributes_mut(folder.number)?.origin.as_mut()?.adopted.insert(key.into_owned());
        *disk.attributes_mut(number)? = new;
        if let Body::Bytes(bytes) = &entry.body {
            disk.fill(number, bytes);
        }
        Some(number)
    };
    paths::stored(folder.volume.at(folder.volume.with(adopt).ok()??))
}

/// The names that `folder` may have beside those on the disk.
pub(super) fn names(process: &Process, folder: &Node) -> Vec<OsString> {
    let names = || {
        let tree = match folder.stored()?.volume.mount() {
            Some(mount) => &mount.tree,
            None => &process.program.extras.root.as_ref()?.tree,
        };
        let path = origin(folder.stored()?, |own| Some(own.path.clone()))?;
        Some(fence::lifted(|| tree.names(&path)))
    };
    names().unwrap_or_default()
}

/// Lets the disk tell whether `node` at `path` is an empty folder.
pub(super) fn adopt_children(process: &Process, node: &Node, path: &Path) {
    if node.kind() == S_IFDIR {
        for name in names(process, node) {
            paths::child(process, node, &path.join(name));
        }
    }
}

/// The length of a file that still borrows its bytes.
pub(super) fn borrowed_len(file: &Stored) -> Option<u64> {
    origin(file, |own| Some(own.bytes.as_ref()?.1))
}

/// Opens the real file that has those bytes, and notes it for the plan of a failure.
pub(super) fn open(file: &Stored) -> io::Result<File> {
    let paths = origin(file, |own| Some((own.path.clone(), own.bytes.clone()?.0)));
    let (path, real) = paths.ok_or(io::ErrorKind::NotFound)?;
    host::open_as(&path, &real)
}

/// Where the host has the bytes of the guest's `path`.
pub(crate) fn real_path(process: &Process, path: &Path) -> Option<PathBuf> {
    let found = paths::resolve(process, &At::here(path.as_os_str().as_bytes())).ok()?;
    origin(found.node?.stored()?, |own| Some(own.bytes.clone()?.0))
}

/// Gives a file its own bytes, so that it can be changed.
pub(super) fn copy_up(file: &Stored) -> Result<()> {
    let Some(len) = borrowed_len(file) else { return Ok(()) };
    if file.volume.with(|disk| disk.used())? + len > volume::BYTES_MAX {
        return withheld(libc::ENOSPC, "a_disk_above_4_GiB");
    }
    let mut bytes = vec![0; len as usize];
    open(file)?.read_exact(&mut bytes)?;
    file.volume.with(|disk| disk.fill(file.number, &bytes))?;
    file.update(|own| own.origin.as_mut().map(|own| own.bytes = None))?
        .ok_or(Error::Errno(libc::EIO))
}

/// Removes all that is in the folders that stand for a tmpfs.
pub(crate) fn empty_volatile(process: &Process) {
    fn empty(disk: &mut Disk, folder: &Path) -> io::Result<()> {
        for entry in disk.read_dir(folder)? {
            let path = folder.join(entry.name);
            // What is adopted here is a volume of its own.
            if disk.attributes(disk.metadata(&path)?.inode).is_some_and(|own| own.origin.is_some())
            {
                continue;
            }
            match entry.is_dir {
                true => empty(disk, &path).and_then(|()| disk.remove_dir(&path))?,
                false => disk.remove_file(&path)?,
            }
        }
        Ok(())
    }
    for folder in process.program.extras.root.iter().flat_map(|root| &root.volatile) {
        // It is not on the disk before its first lookup.
        process.state.files.mounts.root().with(|disk| empty(disk, folder).ok()).ok();
    }
}

fn origin<T>(stored: &Stored, read: impl FnOnce(&Origin) -> Option<T>) -> Option<T> {
    stored.volume.with(|disk| read(disk.attributes(stored.number)?.origin.as_ref()?)).ok()?
}

fn attributes(path: PathBuf, entry: &TreeEntry) -> Attributes {
    let (mut new, mut origin) = (Attributes::default(), Origin::default());
    let kind = match &entry.body {
        Body::Folder => S_IFDIR,
        Body::Fifo => S_IFIFO,
        Body::Bytes(_) | Body::Real(_, 0) => S_IFREG,
        Body::Real(real, len) => {
            origin.bytes = Some((real.clone(), *len));
            S_IFREG
        }
        Body::Link(text) => {
            new.target = text.as_os_str().as_bytes().into();
            S_IFLNK
        }
    };
    (origin.path, origin.is_read_only) = (path, entry.is_read_only);
    new.times_ns =
        [entry.modified_s.map_or_else(status::start_ns, |at| i128::from(at) * 1_000_000_000); 3];
    (new.mode, new.owner, new.origin) =
        (kind | entry.permissions, Some(entry.owner), Some(origin.into()));
    new
}
