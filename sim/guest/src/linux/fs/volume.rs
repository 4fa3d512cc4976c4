//! The file systems of a machine: its disk, the one in memory at `/dev/shm`, and those that it
//! [shares](super::mounts) with other machines.
//!
//! All are the world's model of a disk. The one in memory has no latency, faults or events. It
//! outlasts processes, and is empty after a power loss.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};

use starling_world::aim::{self, Step};
use starling_world::disk::{Attributes, Disk, HandleId, Synced, Work};
use starling_world::process::{self, MachineId, ProcessId};
use starling_world::system;
use starling_world::tap::{self, Change, Fate};

use super::fifos::Fifo;
use super::inotify::{self, Watchers};
use super::mounts::Mount;
use super::page_cache::PageCache;
use super::{locks, status};
use crate::linux::task::thread::Thread;
use crate::linux::task::{signals, tally};
use crate::linux::{Error, Result};

/// Where the file system in memory is mounted. Its files have their whole paths in its model.
pub(crate) const MEMORY_FOLDER: &str = "/dev/shm";

/// The most bytes that the files of one volume hold, without holes. They are all in real memory.
pub(crate) const BYTES_MAX: u64 = 4 << 30;

/// An event of the trace.
pub(crate) type Event = starling_events::Packed<'static>;

#[derive(Clone)]
pub(crate) struct Volume {
    mounts: Rc<Mounts>,
    kind: Kind,
}

#[derive(Clone)]
enum Kind {
    Disk,
    Memory,
    Shared(Rc<Mount>),
}

/// The file systems of a machine during one start of its program.
struct Mounts {
    process: ProcessId,
    power_losses: u64,
    memory: Rc<RefCell<Disk>>,
    open_files: OpenFiles,
}

/// What the kernel keeps for the files that are in use.
#[derive(Default)]
pub(super) struct OpenFiles {
    /// By `st_dev` and `st_ino`.
    inodes: RefCell<BTreeMap<[u64; 2], Weak<Inode>>>,
    watchers: Watchers,
}

thread_local! {
    /// Each run has its own thread.
    static MOUNTS: RefCell<BTreeMap<MachineId, Rc<Mounts>>> = RefCell::default();
}

/// What all descriptions and mappings of one file share, in all processes.
pub(crate) struct Inode {
    /// As its first user has found it. That may be a process of another machine.
    pub(super) stored: Stored,
    /// Held during a write, and during a read that moves the position.
    pub(super) turn: tokio::sync::Mutex<()>,
    pub(crate) locks: locks::Locks,
    pub(crate) page_cache: RefCell<Weak<PageCache>>,
    pub(super) fifo: RefCell<Weak<Fifo>>,
}

/// An inode of a volume.
#[derive(Clone, PartialEq)]
pub(crate) struct Stored {
    pub(crate) volume: Volume,
    pub(crate) number: u64,
}

/// Keeps an inode alive.
pub(crate) struct Handle {
    volume: Volume,
    pub(crate) id: HandleId,
}

impl Mounts {
    fn new(process: ProcessId, before: Option<&Self>) -> Self {
        let power_losses = system::with_disk(process, |disk| disk.counters().power_losses);
        let power_losses = power_losses.unwrap_or_default();
        let kept = before.filter(|before| before.power_losses == power_losses);
        let memory = kept.map_or_else(empty_memory, |before| Rc::clone(&before.memory));
        memory.borrow_mut().process_died();
        Self { process, power_losses, memory, open_files: OpenFiles::default() }
    }
}

fn empty_memory() -> Rc<RefCell<Disk>> {
    let mut disk = Disk::new(0);
    let folder = Path::new(MEMORY_FOLDER);
    let created = disk.create_dir_all(folder).and_then(|()| disk.metadata(folder));
    let attributes = created.ok().and_then(|folder| disk.attributes_mut(folder.inode));
    *attributes.expect("a new disk has room") = attributes_now(libc::S_IFDIR | 0o1777);
    Rc::new(disk.into())
}

/// The attributes of an inode that is created now.
pub(super) fn attributes_now(mode: u32) -> Attributes {
    let mut attributes = Attributes::default();
    (attributes.mode, attributes.times_ns) = (mode, [now_ns(); 3]);
    attributes
}

pub(super) fn now_ns() -> i128 {
    system::wall_clock_ns().into()
}

impl PartialEq for Volume {
    fn eq(&self, other: &Self) -> bool {
        let target = |own: &Self| own.mount().map(|mount| mount.target.clone());
        self.device() == other.device() && target(self) == target(other)
    }
}

impl Volume {
    /// The disk of the current machine.
    pub(crate) fn disk() -> Self {
        let process = process::current();
        let mounts = MOUNTS.with_borrow_mut(|all| match all.get(&process.machine) {
            Some(known) if known.process.epoch >= process.epoch => Rc::clone(known),
            before => {
                let new = Rc::new(Mounts::new(process, before.map(Rc::as_ref)));
                all.insert(process.machine, Rc::clone(&new));
                new
            }
        });
        Self { mounts, kind: Kind::Disk }
    }

    pub(crate) fn memory() -> Self {
        Self { kind: Kind::Memory, ..Self::disk() }
    }

    pub(super) fn shared(mount: &Rc<Mount>) -> Self {
        Self { kind: Kind::Shared(Rc::clone(mount)), ..Self::disk() }
    }

    /// `None`: it belongs to the machine.
    pub(super) fn mount(&self) -> Option<&Mount> {
        if let Kind::Shared(mount) = &self.kind { Some(mount) } else { None }
    }

    /// Its `st_dev`. A shared volume has the same on all machines.
    pub(super) fn device(&self) -> u64 {
        match &self.kind {
            Kind::Disk => status::DISK,
            Kind::Memory => status::MEMORY,
            Kind::Shared(mount) => status::FIRST_SHARED + mount.id.number() as u64,
        }
    }

    fn open_files(&self) -> &OpenFiles {
        self.mount().map_or(&self.mounts.open_files, |mount| &mount.open_files)
    }

    pub(super) fn watchers(&self) -> &Watchers {
        &self.open_files().watchers
    }

    pub(super) const fn is_memory(&self) -> bool {
        matches!(self.kind, Kind::Memory)
    }

    /// What its disk calls the guest's `path`.
    pub(super) fn path_on_disk(&self, path: &Path) -> Result<PathBuf> {
        let Some(mount) = self.mount() else { return Ok(encode_path(path)) };
        let rest = path.strip_prefix(&mount.target).map_err(|_| Error::Errno(libc::ENOENT))?;
        Ok(encode_path(&mount.source.join(rest)))
    }

    /// The opposite. `None`: the guest does not see that part of the volume.
    fn path_in_guest(&self, path: &Path) -> Option<PathBuf> {
        let path: PathBuf = path.iter().flat_map(OsStr::to_str).map(decode).collect();
        let Some(mount) = self.mount() else { return Some(path) };
        Some(mount.target.iter().chain(path.strip_prefix(&mount.source).ok()?).collect())
    }

    /// Waits for the latency of `work`.
    pub(crate) async fn wait(&self, work: Work) {
        if !self.is_memory() {
            system::wait_for_disk(work).await;
        }
    }

    /// Accesses it without an event. `access` must not call the world. On the machine's disk it
    /// fails if a fault has just killed the process.
    pub(crate) fn with<T>(&self, access: impl FnOnce(&mut Disk) -> T) -> Result<T> {
        let result = match &self.kind {
            Kind::Disk => system::with_disk(self.mounts.process, access),
            Kind::Memory => Some(access(&mut self.mounts.memory.borrow_mut())),
            Kind::Shared(mount) => mount.id.with(access),
        };
        result.ok_or(Error::Errno(libc::EIO))
    }

    /// Lets faults aim at the call that comes next.
    pub(crate) fn before(&self, step: Step<'_>) -> &Self {
        match &self.kind {
            Kind::Disk => drop(aim::step(self.mounts.process, step)),
            Kind::Memory => {}
            Kind::Shared(mount) => mount.id.step(self.mounts.process, step),
        }
        self
    }

    /// Shows the tap the call that comes next.
    pub(crate) fn show(&self, mut change: Change<'_>) -> Fate {
        let Some(t) = Thread::current().filter(|_| !self.is_memory() && self.is_tapped()) else {
            return Fate::default();
        };
        change.task.clone_from(&t.process.program.extras.task);
        let fate = tap::show(self.mounts.process, self.mount().map(|mount| mount.id), change);
        if fate.has_fault {
            tally::note_fault(&t);
        }
        if let Some(signal) = fate.signal {
            // As Ctrl-C does in a terminal.
            let all = t.process.machine.processes();
            for process in all.iter().filter(|one| one.program.extras.task.is_some()) {
                signals::send(process, signal);
            }
        }
        fate
    }

    pub(super) fn is_tapped(&self) -> bool {
        tap::is_on(self.mounts.process)
    }

    /// Lets all faults act before a call that cannot wait. An error is the result of that call.
    pub(super) fn announce(&self, change: Change<'_>) -> Result<&Self> {
        let step = change.step;
        self.admit(&self.show(change))?;
        Ok(self.before(step))
    }

    /// Fails if the call that has this `fate` does.
    pub(super) fn admit(&self, fate: &Fate) -> Result<()> {
        if fate.fails { self.change(None, &[], |_| fate.result()) } else { Ok(()) }
    }

    /// Like [`with`](Self::with). The trace gets the `event` and the `payload`, or the error.
    pub(crate) fn change<T>(
        &self,
        event: Option<Event>,
        payload: &[u8],
        change: impl FnOnce(&mut Disk) -> io::Result<T>,
    ) -> Result<T> {
        Ok(match &self.kind {
            Kind::Disk => system::change_disk(self.mounts.process, event, payload, change)?,
            Kind::Memory => self.with(change)??,
            Kind::Shared(mount) => mount.id.change(self.mounts.process, event, payload, change)?,
        })
    }

    /// Waits for a sync. `done` makes its event from the number of changes.
    pub(crate) async fn sync(
        &self,
        handle: Option<HandleId>,
        done: fn(u64) -> Event,
        sync: impl FnOnce(&mut Disk) -> io::Result<Synced>,
    ) -> Result {
        if !self.is_memory() {
            self.wait(Work::Sync).await;
            if let Some(handle) = handle {
                self.show(Step::Sync(handle).into()).wait().await;
                self.before(Step::Sync(handle));
            }
            match self.mount() {
                Some(mount) => mount.id.sync(self.mounts.process, done, sync)?,
                None => system::sync_disk(self.mounts.process, done, sync)?,
            }
        }
        Ok(0)
    }

    pub(crate) fn at(&self, number: u64) -> Stored {
        Stored { volume: self.clone(), number }
    }
}

impl Stored {
    pub(crate) fn open(&self) -> Result<Handle> {
        let id = self.volume.with(|disk| disk.open_node(self.number))??;
        Ok(Handle { volume: self.volume.clone(), id })
    }

    /// Its `st_dev` and `st_ino`.
    pub(crate) fn key(&self) -> [u64; 2] {
        [self.volume.device(), self.number]
    }

    /// True if it is on a volume that is mounted below the root. Other machines may have it too.
    pub(crate) fn is_shared(&self) -> bool {
        self.volume.mount().is_some_and(|mount| mount.target != Path::new("/"))
    }

    pub(crate) fn is_open(&self) -> bool {
        self.volume.open_files().inodes.borrow().contains_key(&self.key())
    }

    pub(crate) fn inode(&self) -> Rc<Inode> {
        let key = self.key();
        let inodes = &mut *self.volume.open_files().inodes.borrow_mut();
        inodes.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let inode = Rc::new(Inode {
                stored: self.clone(),
                turn: tokio::sync::Mutex::default(),
                locks: locks::Locks::default(),
                page_cache: RefCell::default(),
                fifo: RefCell::default(),
            });
            inodes.insert(key, Rc::downgrade(&inode));
            inode
        })
    }

    /// Changes its attributes.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Attributes) -> T) -> Result<T> {
        let changed = self.volume.with(|disk| {
            if let Cow::Owned(made) = attributes(disk, self.number)? {
                *disk.attributes_mut(self.number)? = made;
            }
            disk.attributes_mut(self.number).map(change)
        });
        changed?.ok_or(Error::Errno(libc::ENOENT))
    }

    /// Notes that its bytes or its names have changed.
    pub(super) fn touch(&self) {
        let now = now_ns();
        // It may be gone.
        self.update(|attributes| attributes.times_ns[1..].fill(now)).ok();
    }

    /// True if `path` leads to it, without symbolic links.
    pub(crate) fn is_at(&self, path: &Path) -> bool {
        let Ok(path) = self.volume.path_on_disk(path) else { return false };
        let is_own = |disk: &mut Disk| disk.metadata(&path).is_ok_and(|it| it.inode == self.number);
        self.volume.with(is_own).unwrap_or(false)
    }

    /// Its path, which was `before`. `None`: it has been removed.
    pub(crate) fn path(&self, before: &Path) -> Option<PathBuf> {
        let known = self.volume.path_on_disk(before).ok();
        let find = |disk: &mut Disk| match known.and_then(|path| disk.metadata(&path).ok()) {
            Some(found) if found.inode == self.number => Some(before.to_owned()),
            Some(_) | None => self.volume.path_in_guest(&disk.path_of(self.number)?),
        };
        self.volume.with(find).ok().flatten()
    }
}

impl Drop for Inode {
    fn drop(&mut self) {
        self.stored.volume.open_files().inodes.borrow_mut().remove(&self.stored.key());
        inotify::released(&self.stored);
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // The end of the process has closed it otherwise.
        self.volume.with(|disk| disk.close(self.id)).ok();
    }
}

/// The attributes of an inode. What the harness has made is private, and as old as the run.
pub(crate) fn attributes(disk: &Disk, number: u64) -> Option<Cow<'_, Attributes>> {
    disk.attributes(number).map(Cow::Borrowed).or_else(|| {
        let mut made = Attributes::default();
        let is_folder = disk.node(number)?.0.is_dir;
        made.mode = if is_folder { libc::S_IFDIR | 0o700 } else { libc::S_IFREG | 0o600 };
        made.times_ns = [status::start_ns(); 3];
        Some(Cow::Owned(made))
    })
}

/// A name as the disk keeps it. One that is not UTF-8 is a zero and a character for each byte.
pub(crate) fn encode(name: &OsStr) -> Cow<'_, str> {
    let escaped = || [0].iter().chain(name.as_bytes()).map(|byte| char::from(*byte)).collect();
    name.to_str().map_or_else(|| Cow::Owned(escaped()), Cow::Borrowed)
}

pub(super) fn encode_path(path: &Path) -> PathBuf {
    path.iter().map(|name| encode(name).into_owned()).collect()
}

pub(crate) fn decode(name: &str) -> OsString {
    match name.strip_prefix('\0') {
        Some(escaped) => OsString::from_vec(escaped.chars().map(|byte| byte as u8).collect()),
        None => name.into(),
    }
}
