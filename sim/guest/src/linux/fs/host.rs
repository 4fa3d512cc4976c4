//! The real files that a guest may read.
//!
//! A guest learns their names, bytes and types, and whether they are executable. It does not learn
//! their inode numbers, owners or order. Installed files show when they were modified, since caches
//! of compiled code depend on that. Those of [`Program::host_path`](crate::Program::host_path) do
//! not, since a checkout sets their times.
//!
//! Nobody has chosen the installed files for the guest, and keys lie among them. So it sees only
//! those that every user of the host may read, unless its own program is private too.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::hash::DefaultHasher;
use std::os::unix::fs::FileExt as _;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use libc::{S_IFDIR, S_IFREG};
use starling_harness::inputs;
use starling_world::fence;

use super::access::Access;
use super::paths::{self, At, Found, Node};
use super::volume::Stored;
use super::{proc, root, status};
use crate::host_files;
use crate::internal::{Amend, Mount, Rewrite};
use crate::linux::memory::shared::{self, HostFile};
use crate::linux::task::process::Process;
use crate::linux::{Result, give_up, require};
use crate::program::{Code, Program};

pub(super) const LINKER_CACHE: &str = "/etc/ld.so.cache";

/// What every guest can read.
const SYSTEM: [&str; 7] = ["/bin", "/sbin", "/lib", "/lib64", "/usr", LINKER_CACHE, "/etc/ssl"];

/// What a program in `PREFIX/bin` can read in `PREFIX`, besides `lib`.
const INSTALLED: [&str; 7] = ["bin", "sbin", "lib64", "libexec", "share", "conf", "pyvenv.cfg"];

/// The most real paths of which a run remembers what they are.
const KNOWN_MAX: usize = 1 << 18;

/// The real paths at and below which a process can read.
pub(crate) struct Roots {
    installed: Vec<PathBuf>,
    /// The installations of programs that other users cannot read, as a umask of 077 makes them.
    private: Vec<PathBuf>,
    given: Vec<PathBuf>,
    mounts: Vec<Mount>,
    rewrite: Option<Rewrite>,
    amend: Option<Amend>,
    nodes: Cache<Option<Node>>,
}

/// A real file or folder.
#[derive(Clone, Copy)]
pub(crate) struct Real {
    pub(crate) mode: u32,
    pub(crate) len: u64,
    pub(super) modified_ns: i128,
}

/// What the real kernel says of a path.
#[derive(Clone)]
struct Facts {
    /// After symbolic links. `None`: nothing is there, or neither a file nor a folder.
    real: Option<Real>,
    /// True if other users may not read that file, or enter that folder.
    is_private: bool,
    /// Of a symbolic link: its text, and where it leads in the end.
    link: Option<(PathBuf, Option<PathBuf>)>,
}

thread_local! {
    static KNOWN: Cache<Facts> = Cache::default();
}

/// Values by path. It is never iterated.
type Cache<T> =
    RefCell<std::collections::HashMap<OsString, T, std::hash::BuildHasherDefault<DefaultHasher>>>;

fn cached<T: Clone>(cache: &Cache<T>, path: &Path, find: impl FnOnce() -> T) -> T {
    let known = cache.borrow().get(path.as_os_str()).cloned();
    known.unwrap_or_else(|| {
        let (found, known) = (find(), &mut *cache.borrow_mut());
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.entry(path.into()).or_insert(found).clone()
    })
}

impl Roots {
    pub(crate) fn of(program: &Program) -> Self {
        let own = match &program.code {
            Code::Executable(path) => Some(path.clone()),
            Code::Function(_) => std::env::current_exe().ok(),
        };
        // Each link or script on the way may be in an installation of its own, as in a virtual
        // environment.
        let next = |path: &PathBuf| match facts(path).link {
            Some((text, _)) => Some(path.parent()?.join(text)),
            None => fence::lifted(|| interpreter(path)),
        };
        let extras = &program.extras;
        let firsts = own.into_iter().chain(extras.installed.iter().cloned());
        let firsts =
            firsts.map(|path| mounted(&extras.mounts, &path).map_or(path, |(_, real)| real));
        let steps = firsts.flat_map(|first| std::iter::successors(Some(first), next).take(8));
        let steps = steps.filter(|path| path.is_absolute());
        let programs = steps.flat_map(|path| {
            [Some(normal(&path)), fence::lifted(|| host_files::canonical(&path).ok())]
        });
        let mut installed: Vec<PathBuf> = SYSTEM.map(PathBuf::from).into();
        let mut private = Vec::new();
        for program in programs.flatten() {
            let packages = packages_of(&program, &extras.mounts);
            let is_private = facts(&program).is_private;
            for path in packages.into_iter().chain(installation_of(&program)) {
                if is_private {
                    private.push(path.clone());
                }
                let is_new = !installed.iter().any(|root| path.starts_with(root));
                installed.extend((is_new && facts(&path).real.is_some()).then_some(path));
            }
        }
        Self {
            installed,
            private,
            given: program.host_paths.iter().map(|path| normal(path)).collect(),
            mounts: extras.mounts.clone(),
            rewrite: extras.rewrite,
            amend: extras.amend,
            nodes: Cache::default(),
        }
    }

    /// Where the host has all of it. Installations link to their settings in `/etc`.
    pub(crate) fn sources(self) -> Vec<PathBuf> {
        let mounted = self.mounts.into_iter().map(|mount| mount.source);
        mounted.chain(self.installed).chain(self.given).chain(["/etc".into()]).collect()
    }

    fn all(&self) -> impl Iterator<Item = &Path> {
        let targets = self.mounts.iter().map(|mount| &mount.target);
        self.installed.iter().chain(&self.given).chain(targets).map(PathBuf::as_path)
    }

    /// What a guest reads at `path`, if that differs from the bytes of the `real` file.
    fn relocated(&self, path: &Path, real: &Path) -> Option<Vec<u8>> {
        let read = || fence::lifted(|| host_files::read(real).ok());
        let amended = self.amend.and_then(|amend| amend(path, facts(real).real?.len, &read));
        let rewrite = self.rewrite.filter(|_| path != real);
        amended.or_else(|| fence::lifted(|| rewrite?(&self.mounts, real)))
    }

    /// True if a guest may see the private file at this real path, which is among installed ones.
    fn shows_private(&self, real: &Path) -> bool {
        let is_chosen = |mount: &Mount| is_within(real, &mount.source);
        self.private.iter().chain(&self.given).any(|root| is_within(real, root))
            || self.mounts.iter().any(is_chosen)
    }

    /// The real path of a guest's `path`, if it may read that.
    fn real<'a>(&self, path: &'a Path) -> Option<Cow<'a, Path>> {
        let is_plain =
            || self.installed.iter().chain(&self.given).any(|root| is_within(path, root));
        let mounted = mounted(&self.mounts, path).map(|(_, real)| real.into());
        mounted.or_else(|| is_plain().then_some(path.into()))
    }
}

/// The real paths that belong to the real `program`.
fn installation_of(program: &Path) -> Vec<PathBuf> {
    let folder = program.parent().unwrap_or(program);
    let mut paths = vec![folder.with_file_name("lib")];
    if folder.ends_with("bin") || folder.ends_with("sbin") {
        for name in INSTALLED {
            let mut path = folder.with_file_name(name);
            // That has the data of all the user's applications, such as keyrings and mail.
            if path.ends_with(".local/share") {
                path.push(program.file_name().unwrap_or_default());
            }
            paths.push(path);
        }
    }
    paths.push(program.to_owned());
    paths
}

/// The outermost `node_modules` above a real `program`, in which Node.js finds its dependencies.
/// `None`: there is none, or a mount shows it already.
fn packages_of(program: &Path, mounts: &[Mount]) -> Option<PathBuf> {
    let packages = program.ancestors().filter(|above| above.ends_with("node_modules")).last()?;
    let is_mounted = mounts.iter().any(|mount| packages.starts_with(&mount.source));
    (!is_mounted).then(|| packages.to_owned())
}

/// The mount that has something at a guest's `path`, and the real path of that.
fn mounted<'a>(mounts: &'a [Mount], path: &Path) -> Option<(&'a Mount, PathBuf)> {
    mounts.iter().find(|mount| is_within(path, &mount.target))?;
    Mount::resolve(mounts, path)
        .filter(|(mount, real)| mount.is_volume || facts(real).real.is_some())
}

/// Where the host has the real file that a guest has at `path`.
pub(crate) fn real_path<'a>(process: &Process, path: &'a Path) -> Cow<'a, Path> {
    roots(process).real(path).unwrap_or(path.into())
}

/// Opens that file, and notes it for the plan of a failure.
pub(crate) fn open(process: &Process, path: &Path) -> std::io::Result<File> {
    let real = real_path(process, path);
    let file = open_as(path, &real)?;
    roots(process).relocated(path, &real).map_or(Ok(file), |bytes| shared::unnamed(&bytes))
}

/// The same for the `real` file that a guest calls `path`.
pub(super) fn open_as(path: &Path, real: &Path) -> std::io::Result<File> {
    let location = host_files::location(real).inspect_err(|error| {
        if error.kind() == std::io::ErrorKind::Unsupported {
            give_up(format!("a guest opens {path:?}: {error}."));
        }
    })?;
    inputs::note_file(path, &location);
    fence::lifted(|| File::open(location))
}

/// Notes that a guest opens `file`, if that is a copy of a real file. A bundle has only those.
pub(super) fn note_use_of_copy(file: &Stored) {
    let original = file.volume.with(|disk| disk.attributes(file.number)?.copy_of.clone());
    if let Ok(Some(real)) = original
        && let Err(error) = host_files::open_copy(&real)
    {
        give_up(format!("a guest opens its copy of {real:?}: {error}."));
    }
}

/// The list of the host's libraries, padded. The dynamic linker maps it before them, so its real
/// size would move them all.
pub(super) fn linker_cache(process: &Process) -> Result<Arc<HostFile>> {
    const BYTES: u64 = 4 << 20;
    thread_local!(static KNOWN: RefCell<BTreeMap<PathBuf, Arc<HostFile>>> = RefCell::default());
    let real = real_path(process, Path::new(LINKER_CACHE));
    KNOWN.with_borrow_mut(|known| {
        if !known.contains_key(&*real) {
            let padded = HostFile::holding(&fence::lifted(|| host_files::read(&real))?)?;
            padded.set_len(padded.len().next_multiple_of(BYTES))?;
            known.insert(real.to_path_buf(), padded);
        }
        Ok(Arc::clone(&known[&*real]))
    })
}

/// The interpreter of the real script at `path`.
fn interpreter(path: &Path) -> Option<PathBuf> {
    let mut head = [0; 256];
    let len = host_files::open(path).ok()?.read_at(&mut head, 0).ok()?;
    let line = String::from_utf8_lossy(head[..len].strip_prefix(b"#!")?);
    line.split_ascii_whitespace().next().map(PathBuf::from)
}

/// A quick [`Path::starts_with`] for normal paths.
fn is_within(path: &Path, root: &Path) -> bool {
    let [path, root] = [path, root].map(|path| path.as_os_str().as_encoded_bytes());
    path.strip_prefix(root).is_some_and(|rest| matches!(rest, [] | [b'/', ..]) || root == b"/")
}

fn roots(process: &Process) -> &Roots {
    process.state.files.roots.get_or_init(|| Rc::new(Roots::of(&process.program)))
}

/// `path` without `.` and `..`.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            normal.pop();
        } else {
            normal.push(part);
        }
    }
    normal
}

fn facts(path: &Path) -> Facts {
    let ask = || {
        let own = host_files::own_status(path).ok();
        let link = own
            .as_ref()
            .filter(|own| own.is_symlink())
            .and_then(|_| host_files::read_link(path).ok());
        let link = link.map(|text| (text, host_files::canonical(path).ok()));
        let found = if link.is_some() { host_files::status(path).ok() } else { own };
        let found = found.filter(|found| found.is_dir() || found.is_file());
        let is_private =
            found.is_some_and(|found| found.mode & if found.is_dir() { 0o001 } else { 0o004 } == 0);
        let real = found.map(|found| match found.is_dir() {
            true => Real { mode: S_IFDIR | 0o755, len: 4_096, modified_ns: status::start_ns() },
            false => Real {
                mode: S_IFREG | if found.mode & 0o111 == 0 { 0o644 } else { 0o755 },
                len: found.len,
                modified_ns: i128::from(found.modified_s) * 1_000_000_000,
            },
        });
        Facts { real, is_private, link }
    };
    KNOWN.with(|known| cached(known, path, || fence::lifted(ask)))
}

/// What is at `path`. Outside of volumes, a symbolic link that leads out of sight looks like what
/// it leads to.
pub(crate) fn find(process: &Process, path: &Path) -> Option<Node> {
    cached(&roots(process).nodes, path, || look_up(process, path))
}

fn look_up(process: &Process, path: &Path) -> Option<Node> {
    let roots = roots(process);
    let (on_host, mount) = (roots.real(path)?, mounted(&roots.mounts, path));
    let Facts { real, is_private, link } = facts(&on_host);
    if let Some((text, end)) = link {
        if mount.as_ref().is_some_and(|(mount, _)| mount.is_volume) {
            return Some(Node::Link(text));
        }
        let next = normal(&path.parent()?.join(&text));
        let is_same = |next: &Path| fence::lifted(|| host_files::canonical(next).ok()) == end;
        let is_plain = mount.is_none() && !text.starts_with("..");
        if roots.real(&next).is_some_and(|next| is_plain || is_same(&next)) {
            return Some(Node::Link(text));
        } else if let Some(end) = end.filter(|end| roots.real(end).as_deref() == Some(end)) {
            return Some(Node::Link(end));
        }
    }
    let is_installed = roots.installed.iter().any(|root| is_within(&on_host, root));
    if is_installed && is_private && !roots.shows_private(&on_host) {
        return None;
    }
    let is_hidden = process.program.extras.hidden.iter().any(|name| path.ends_with(name));
    let mut real = real.filter(|_| is_installed || !is_hidden)?;
    if let Some(bytes) = roots.relocated(path, &on_host) {
        real.len = bytes.len() as u64;
    }
    if real.mode & S_IFDIR != 0 && mount.is_some_and(|(mount, _)| mount.is_overlay) {
        return Some(Node::Implied);
    }
    Some(Node::Real(if is_installed {
        real
    } else {
        Real { modified_ns: status::start_ns(), ..real }
    }))
}

/// True for a folder above something that the process can read.
pub(super) fn is_above(process: &Process, path: &Path) -> bool {
    let roots = roots(process);
    let is_below = |root: &Path| is_within(root, path) && root != path;
    roots.all().any(is_below)
        && (mounted(&roots.mounts, path).is_none()
            || roots.mounts.iter().any(|one| is_below(&one.target)))
}

/// The names that `folder` may have, in any order.
pub(crate) fn names(process: &Process, folder: &Path) -> Vec<OsString> {
    let roots = roots(process);
    let mut names: Vec<OsString> = paths::next_names(folder, roots.all()).collect();
    let shown = folder;
    if let Some(folder) = roots.real(folder) {
        names.extend(fence::lifted(|| host_files::names(&folder)).unwrap_or_default());
        if let Some((_, is_unlisted)) =
            process.program.extras.unlisted.as_ref().filter(|(own, _)| *own == folder)
        {
            names.retain(|name| !is_unlisted(&name.to_string_lossy()));
        }
        let is_listed = |name: &&OsString| find(process, &shown.join(name)).is_some();
        inputs::note_folder(shown, names.iter().filter(is_listed).collect());
    }
    names
}

/// An executable as a file of the real kernel.
pub(crate) struct Executable {
    pub(crate) file: File,
    /// Its canonical path in the guest.
    pub(crate) path: PathBuf,
    pub(crate) access: Access,
}

/// The executable at the guest's path `text`.
/// What the test itself names as a program or as a text needs no permission.
pub(crate) fn executable(process: &Process, text: &[u8]) -> Result<Executable> {
    let mut found = paths::resolve(process, &At::here(text))?;
    if let Some(open) = found.existing()?.descriptor().cloned() {
        found =
            Found { path: proc::describe(&open), node: open.file.node().map(|own| own.0), ..found };
    }
    let node = found.existing()?;
    require(node.kind() == S_IFREG, libc::EACCES)?;
    let is_own = match &process.program.code {
        Code::Executable(own) => own.as_os_str().as_encoded_bytes() == text,
        Code::Function(_) => false,
    };
    if (!is_own || process.program.extras.root.is_some()) && !matches!(node, Node::Text(_)) {
        node.allow(&process.credentials(), libc::X_OK)?;
    }
    let file = if let Node::Text(bytes) = node {
        shared::unnamed(bytes)?
    } else if let Some(stored) = node.stored().filter(|one| root::borrowed_len(one).is_some()) {
        root::open(stored)?
    } else if let Some(stored) = node.stored() {
        note_use_of_copy(stored);
        let handle = stored.open()?;
        stored.volume.with(|disk| shared::unnamed(disk.contents(handle.id)?))??
    } else {
        open(process, &found.path)?
    };
    Ok(Executable { file, access: node.access(), path: found.path })
}
