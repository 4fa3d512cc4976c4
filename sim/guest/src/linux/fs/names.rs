//! Creating, moving and removing names.

use std::io;
use std::path::Path;

use libc::{EEXIST, EINVAL, ENOENT, EROFS, S_IFDIR, S_IFLNK, S_IFMT, S_IFREG, S_IFSOCK};
use starling_events::world as events;
use starling_world::aim::Step;
use starling_world::disk::{Disk, OpenMode, ROOT_INODE};
use starling_world::tap::Change;

use super::access::Access;
use super::paths::{self, At, Found, Node};
use super::volume::{self, Stored, Volume, encode_path};
use super::{builtin, inotify, root, status};
use crate::Program;
use crate::linux::task::process::Process;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};
use crate::root::{Body, TreeEntry};

/// These files tell how far the set-up of a disk is. So they are wiped and rolled back with it.
pub(crate) const SET_UP_BEGUN: &str = "/.set-up-begun";
pub(crate) const SET_UP_DONE: &str = "/.set-up-done";

/// The folders of a new disk, with their permissions.
const FOLDERS: [(&str, u32); 5] = [
    ("/tmp", 0o1777),
    ("/run", 0o755),
    ("/var/log", 0o755),
    ("/var/run", 0o755),
    ("/var/tmp", 0o1777),
];

/// Sets the machine's disk up for `program`. A new disk gets its folders and the initial files.
pub(crate) fn prepare(program: &Program) -> std::result::Result<(), String> {
    if program.extras.has_container() {
        return Ok(());
    }
    let now = volume::attributes_now(0);
    let mut failed = Path::new("/");
    program.extras.root.as_ref().inspect(|own| root::mount(own));
    let install = |disk: &mut Disk| {
        disk.expose_garbage(program.has_garbage);
        disk.order_appends(program.extras.orders_appends);
        if disk.attributes(ROOT_INODE).is_some() {
            return Ok(());
        }
        let folders = [("/", 0o755)].iter().chain(&FOLDERS);
        let folders = folders.map(|(path, mode)| (Path::new(path), None, S_IFDIR | mode));
        let more = program.extras.initial_folders.iter();
        let folders = folders.chain(more.map(|path| (path.as_path(), None, S_IFDIR | 0o755)));
        let files = program.initial_files.iter().map(|(path, bytes)| {
            let is_program = bytes.starts_with(b"#!") || bytes.starts_with(b"\x7fELF");
            (
                path.as_path(),
                Some(bytes.as_slice()),
                S_IFREG | if is_program { 0o700 } else { 0o600 },
            )
        });
        let links = program.extras.initial_links.iter().map(|(path, text)| {
            (path.as_path(), Some(text.as_os_str().as_encoded_bytes()), S_IFLNK | 0o777)
        });
        for (path, mut contents, mode) in folders.chain(files).chain(links) {
            let target = if mode & S_IFMT == S_IFLNK { contents.replace(&[]) } else { None };
            failed = path;
            let path = encode_path(&Path::new("/data").join(path));
            if builtin::is_of_the_kernel(&path) {
                return Err(io::Error::other("/dev, /proc and /sys are not on the disk"));
            }
            let number = match contents {
                Some(_) => install_folder(disk, path.parent().unwrap_or(&path))
                    .and_then(|_| disk.install(&path, contents))?,
                None => install_folder(disk, &path)?,
            };
            if let Some(attributes) = disk.attributes_mut(number) {
                (attributes.mode, attributes.times_ns) = (mode, now.times_ns);
                attributes.target = target.unwrap_or_default().into();
            }
        }
        for (path, entry) in program.extras.initial_tree.iter() {
            failed = path;
            install_entry(disk, &encode_path(path), entry, now.times_ns[1])?;
        }
        for (path, real) in program.extras.originals.iter() {
            // A later volume may have covered it.
            let Ok(found) = disk.metadata(&encode_path(path)) else { continue };
            if let Some(attributes) = disk.attributes_mut(found.inode) {
                attributes.copy_of = Some(real.clone());
            }
        }
        // The machine of a client has no home directory yet.
        if program.extras.root.is_none() {
            install_folder(disk, Path::new("/data"))?;
        }
        io::Result::Ok(())
    };
    let installed = Volume::disk().with(install).unwrap_or(Ok(()));
    installed.map_err(|error| format!("its initial file {}: {error}", failed.display()))
}

/// Puts `entry` on a new disk. It is no younger than `now_ns`.
fn install_entry(disk: &mut Disk, path: &Path, entry: &TreeEntry, now_ns: i128) -> io::Result<()> {
    install_folder(disk, path.parent().unwrap_or(path))?;
    let (number, kind, target) = match &entry.body {
        Body::Folder => (install_folder(disk, path)?, S_IFDIR, Vec::new()),
        Body::Bytes(bytes) => (disk.install(path, Some(bytes))?, S_IFREG, Vec::new()),
        Body::Link(text) => {
            (disk.install(path, Some(&[]))?, S_IFLNK, text.as_os_str().as_encoded_bytes().to_vec())
        }
        Body::Real(..) | Body::Fifo => return Err(io::ErrorKind::Unsupported.into()),
    };
    let modified_ns = entry.modified_s.map_or(now_ns, |at| i128::from(at) * 1_000_000_000);
    if let Some(attributes) = disk.attributes_mut(number) {
        (attributes.mode, attributes.target) = (kind | entry.permissions, target);
        attributes.times_ns = [modified_ns.min(now_ns); 3];
    }
    Ok(())
}

/// Moves a new process to the working folder of its program, if that has one.
pub(crate) fn enter_working_folder(process: &Process) {
    if let Some(path) = process.program.extras.working_folder.clone() {
        process.state.files.working.replace(paths::Location { path, stored: None });
    }
}

/// Makes sure that the disk has this folder, whatever faults are active. Returns its inode.
fn install_folder(disk: &mut Disk, path: &Path) -> io::Result<u64> {
    if let Ok(found) = disk.metadata(path) {
        return Ok(found.inode);
    }
    install_folder(disk, path.parent().unwrap_or(Path::new("/")))?;
    let number = disk.install(path, None)?;
    if let Some(attributes) = disk.attributes_mut(number) {
        (attributes.mode, attributes.times_ns) = (S_IFDIR | 0o755, [status::start_ns(); 3]);
    }
    Ok(number)
}

/// The folder of `found`, if the user may change it.
fn changeable_folder(t: &Thread, found: &Found) -> Result<Stored> {
    // This bounds the depth of folders.
    require(found.path.as_os_str().len() < 2 * libc::PATH_MAX as usize, libc::ENAMETOOLONG)?;
    require(found.node.as_ref().is_none_or(|node| node.stored().is_some()), EROFS)?;
    found.parent.allow(&t.process.credentials(), libc::W_OK)?;
    if let Some(node) = &found.node {
        let both = [found.parent.access(), node.access()];
        let is_owner = both.iter().any(|one| t.process.credentials().owns(one.owner[0]));
        require(is_owner || both[0].mode & libc::S_ISVTX == 0, libc::EPERM)?;
        // In a folder that can be changed, it is a mount point.
        require(!both[1].is_read_only, libc::EBUSY)?;
        root::adopt_children(&t.process, node, &found.path);
    }
    if let Some(folder) = found.parent.stored() {
        return Ok(folder.clone());
    }
    require(!builtin::is_of_the_kernel(&found.path), EROFS)?;
    store_folder(found.path.parent().unwrap_or(&found.path))
}

/// Puts a folder on the disk that has existed only as the parent of something.
pub(super) fn store_folder(path: &Path) -> Result<Stored> {
    let (volume, path) = (Volume::disk(), encode_path(path));
    Ok(volume.at(volume.with(|disk| install_folder(disk, &path))??))
}

/// Creates an inode with `mode`, less the umask. Only a symbolic link has a `target`.
pub(crate) fn create(t: &Thread, found: &Found, mode: u32, target: &[u8]) -> Result<Stored> {
    require(found.node.is_none(), EEXIST)?;
    let folder = changeable_folder(t, found)?;
    let path = folder.volume.path_on_disk(&found.path)?;
    let mask = if mode & S_IFMT == S_IFLNK { 0 } else { t.process.state.files.mask.get() };
    let mut attributes = volume::attributes_now(mode & !mask);
    attributes.target = target.to_vec();
    let is_folder = mode & S_IFMT == S_IFDIR;
    let (mut owner, above) = (t.process.credentials().owner(), found.parent.access());
    if above.mode & libc::S_ISGID != 0 {
        owner[1] = above.owner[1];
        attributes.mode |= if is_folder { libc::S_ISGID } else { 0 };
    }
    attributes.owner = Some(owner);
    let event = (!is_folder).then_some(events::DiskCreate.pack());
    folder.volume.announce(Step::Name("creates", &path).into())?;
    let number = folder.volume.change(event, &[], |disk| {
        match is_folder {
            true => disk.create_dir(&path)?,
            false => disk.open(&path, OpenMode::CreateNew).map(|handle| disk.close(handle))?,
        }
        let number = disk.metadata(&path)?.inode;
        *disk.attributes_mut(number).ok_or(io::ErrorKind::NotFound)? = attributes;
        Ok(number)
    })?;
    folder.touch();
    inotify::named(
        &folder,
        &found.path,
        &Node::Stored(folder.volume.at(number), Access::plain(mode)),
        libc::IN_CREATE,
    );
    Ok(folder.volume.at(number))
}

pub(crate) async fn create_folder(t: &Thread, mut at: At, mode: u32) -> Result {
    while at.text.len() > 1 && at.text.pop_if(|last| *last == b'/').is_some() {}
    create(t, &paths::look_to_change(t, &at).await?, S_IFDIR | mode & 0o1777, &[]).map(|_| 0)
}

/// Where `at` leads, for a new name that is not a folder's.
async fn look_to_create(t: &Thread, at: &At) -> Result<Found> {
    let found = paths::look_to_change(t, at).await?;
    require(found.node.is_none(), EEXIST)?;
    require(!at.text.ends_with(b"/"), ENOENT).map(|()| found)
}

pub(crate) async fn create_link(t: &Thread, target: Vec<u8>, at: At) -> Result {
    require(!target.is_empty(), ENOENT)?;
    create(t, &look_to_create(t, &at).await?, S_IFLNK | 0o777, &target).map(|_| 0)
}

/// `mknod`.
pub(crate) async fn create_node(t: &Thread, at: At, mode: u32) -> Result {
    let kind = match mode & S_IFMT {
        0 => S_IFREG,
        kind @ (S_IFREG | S_IFSOCK | libc::S_IFIFO) => kind,
        libc::S_IFCHR | libc::S_IFBLK | S_IFDIR => return errno(libc::EPERM),
        _ => return errno(EINVAL),
    };
    create(t, &look_to_create(t, &at).await?, kind | mode & 0o7777, &[]).map(|_| 0)
}

/// Creates the file of a Unix socket.
pub(crate) async fn create_socket(t: &Thread, path: &[u8]) -> Result<Stored> {
    let found = look_to_create(t, &At { follows: false, ..At::here(path) }).await;
    match found.and_then(|found| create(t, &found, S_IFSOCK | 0o777, &[])) {
        Err(Error::Errno(EEXIST)) => errno(libc::EADDRINUSE),
        created => created,
    }
}

/// The file of the Unix socket at `path`.
pub(crate) async fn find_socket(t: &Thread, path: &[u8]) -> Result<Stored> {
    let found = paths::look(t, &At::here(path)).await?;
    let node = found.existing()?;
    let stored = node.stored().filter(|_| node.kind() == S_IFSOCK);
    let stored = stored.ok_or(Error::Errno(libc::ECONNREFUSED))?;
    node.allow(&t.process.credentials(), libc::W_OK).map(|()| stored.clone())
}

/// Finds the name that a call removes, or renames `to` another one. If the tap holds the call up,
/// it looks again.
async fn look_to_take(t: &Thread, at: &At, to: Option<&At>) -> Result<Found> {
    let found = paths::look_to_change(t, at).await?;
    let volume = found.node.as_ref().and_then(Node::stored).map(|stored| &stored.volume);
    let Some(volume) = volume.filter(|volume| volume.is_tapped()) else { return Ok(found) };
    let path = volume.path_on_disk(&found.path)?;
    let target = to.and_then(|to| paths::resolve(&t.process, to).ok());
    let target = target.and_then(|target| volume.path_on_disk(&target.path).ok());
    let verb = if to.is_some() { "renames" } else { "removes" };
    let mut change = Change::from(Step::Name(verb, &path));
    change.other = target.as_deref();
    let mut fate = volume.show(change);
    volume.admit(&fate)?;
    if fate.wait().await { paths::look_to_change(t, at).await } else { Ok(found) }
}

pub(crate) async fn remove(t: &Thread, at: At, flags: i32) -> Result {
    let found = look_to_take(t, &at, None).await?;
    let node = found.existing()?;
    if flags != 0 {
        require(at.last() != b".", EINVAL)?;
        require(at.last() != b"..", libc::ENOTEMPTY)?;
    }
    let folder = changeable_folder(t, &found)?;
    require(node.stored().is_some_and(|own| own.volume == folder.volume), libc::EBUSY)?;
    let path = folder.volume.path_on_disk(&found.path)?;
    folder.volume.before(Step::Name("removes", &path));
    folder.volume.change(Some(events::DiskRemove.pack()), &[], |disk| match flags {
        0 => disk.remove_file(&path),
        _ => disk.remove_dir(&path),
    })?;
    inotify::relinked(node);
    inotify::named(&folder, &found.path, node, libc::IN_DELETE);
    note_change(node, &[folder])
}

/// The one flag is `RENAME_NOREPLACE`.
pub(crate) async fn rename(t: &Thread, [from, to]: [At; 2], flags: i32) -> Result {
    let (source, target) =
        (look_to_take(t, &from, Some(&to)).await?, paths::resolve(&t.process, &to)?);
    let node = source.existing()?;
    require([&from, &to].iter().all(|at| !matches!(at.last(), b"" | b"." | b"..")), libc::EBUSY)?;
    require(flags == 0 || target.node.is_none(), EEXIST)?;
    require(node.kind() == S_IFDIR || !to.text.ends_with(b"/"), libc::ENOTDIR)?;
    let folders = [changeable_folder(t, &source)?, changeable_folder(t, &target)?];
    require(folders[0].volume == folders[1].volume, libc::EXDEV)?;
    let volume = &folders[0].volume;
    let is_mount_point = |node: &Node| node.stored().is_some_and(|own| own.volume != *volume);
    require(
        !is_mount_point(node) && !target.node.as_ref().is_some_and(is_mount_point),
        libc::EBUSY,
    )?;
    let (from, to) = (volume.path_on_disk(&source.path)?, volume.path_on_disk(&target.path)?);
    folders[0].volume.before(Step::Name("renames", &from)).change(
        Some(events::DiskRename.pack()),
        &[],
        |disk| disk.rename(&from, &to),
    )?;
    if target.node.as_ref().and_then(Node::stored) != node.stored() {
        inotify::named(&folders[0], &source.path, node, libc::IN_MOVED_FROM);
        inotify::named(&folders[1], &target.path, node, libc::IN_MOVED_TO);
        target.node.iter().for_each(inotify::relinked);
    }
    note_change(node, &folders)
}

pub(crate) async fn link(t: &Thread, [from, to]: [At; 2], flags: i32) -> Result {
    let target = look_to_create(t, &to).await?;
    let follows = flags & libc::AT_SYMLINK_FOLLOW != 0;
    let source = paths::resolve(&t.process, &At { follows, ..from })?;
    let (node, folder) = (source.existing()?, changeable_folder(t, &target)?);
    require(node.stored().is_some_and(|own| own.volume == folder.volume), libc::EXDEV)?;
    let (from, to) =
        (folder.volume.path_on_disk(&source.path)?, folder.volume.path_on_disk(&target.path)?);
    let mut change = Change::from(Step::Name("links", &to));
    change.other = Some(&from);
    folder.volume.announce(change)?;
    folder.volume.change(Some(events::DiskLink.pack()), &[], |disk| disk.hard_link(&from, &to))?;
    inotify::relinked(node);
    inotify::named(&folder, &target.path, node, libc::IN_CREATE);
    note_change(node, &[folder])
}

/// Sets the times after a change of the names of `node` in these `folders`.
fn note_change(node: &Node, folders: &[Stored]) -> Result {
    folders.iter().for_each(Stored::touch);
    let now = volume::now_ns();
    // It may be gone.
    node.stored().and_then(|own| own.update(|attributes| attributes.times_ns[2] = now).ok());
    Ok(0)
}
