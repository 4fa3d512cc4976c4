//! inotify. Only files on a volume change, so a watch on any other one never has an event.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsStr;
use std::path::Path;
use std::rc::{Rc, Weak};

use libc::{EINVAL, IN_ATTRIB, IN_IGNORED, IN_ISDIR};
use starling_world::disk::Disk;

use super::bell::Bell;
use super::file::FileOps;
use super::paths::{self, At, Node};
use super::status::Status;
use super::volume::{Stored, Volume};
use super::{builtin, names};
use crate::linux::memory::layouts::{FileEvent, Plain as _};
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, require};

/// The defaults of `max_queued_events` and, for a machine of this size, `max_user_watches`.
const EVENTS_MAX: usize = 16_384;
const WATCHES_MAX: usize = 32_768;

/// The instances of a machine, or those that watch a shared volume.
#[derive(Default)]
pub(crate) struct Watchers {
    all: RefCell<Vec<Weak<Instance>>>,
    last_cookie: Cell<u32>,
}

pub(crate) struct Inotify(Rc<Instance>);

#[derive(Default)]
struct Instance {
    /// The number and the mask of each watch, by `st_dev` and `st_ino`.
    watches: RefCell<BTreeMap<[u64; 2], (i32, u32)>>,
    last_number: Cell<i32>,
    events: RefCell<VecDeque<Vec<u8>>>,
    bell: Bell,
}

/// One change, as the watches on one inode see it.
#[derive(Clone, Copy, Default)]
struct Event<'a> {
    mask: u32,
    cookie: u32,
    /// The entry of a folder that it is about.
    name: Option<&'a OsStr>,
    /// That entry has been removed, but is still open.
    is_unlinked: bool,
}

thread_local! {
    /// Until a run has an instance, no call looks for watches.
    static IS_USED: Cell<bool> = const { Cell::new(false) };
}

impl Watchers {
    fn add(&self, instance: &Rc<Instance>) {
        let (all, new) = (&mut *self.all.borrow_mut(), Rc::downgrade(instance));
        all.retain(|known| known.strong_count() > 0 && !known.ptr_eq(&new));
        all.push(new);
    }
}

impl Inotify {
    pub(crate) fn new() -> Self {
        let own = Rc::default();
        Volume::disk().watchers().add(&own);
        IS_USED.set(true);
        Self(own)
    }

    pub(crate) async fn add_watch(&self, t: &Thread, at: At, mask: u32) -> Result {
        let has = |flag| mask & flag != 0;
        require(mask != 0 && !(has(libc::IN_MASK_ADD) && has(libc::IN_MASK_CREATE)), EINVAL)?;
        let found = paths::look(t, &At { follows: !has(libc::IN_DONT_FOLLOW), ..at }).await?;
        let node = found.existing()?;
        require(!has(libc::IN_ONLYDIR) || node.kind() == libc::S_IFDIR, libc::ENOTDIR)?;
        node.allow(&t.process.credentials(), libc::R_OK)?;
        let status = if matches!(node, Node::Implied) && !builtin::is_of_the_kernel(&found.path) {
            // Its first entry would give it another inode.
            Status::of_stored(&names::store_folder(&found.path)?)
        } else {
            node.descriptor()
                .map_or_else(|| Status::of_node(node, &found.path), |open| Status::of_open(open))
        }?;
        if let Some(stored) = node.stored() {
            stored.volume.watchers().add(&self.0);
        }
        let (watches, key) = (&mut *self.0.watches.borrow_mut(), [status.device, status.inode]);
        let is_known = watches.contains_key(&key);
        require(!is_known || !has(libc::IN_MASK_CREATE), libc::EEXIST)?;
        require(is_known || watches.len() < WATCHES_MAX, libc::ENOSPC)?;
        self.0.last_number.set(self.0.last_number.get() + i32::from(!is_known));
        let (number, own) = watches.entry(key).or_insert((self.0.last_number.get(), 0));
        *own = mask | if has(libc::IN_MASK_ADD) { *own } else { 0 };
        Ok(*number as u64)
    }

    pub(crate) fn remove_watch(&self, number: i32) -> Result {
        let key =
            self.0.watches.borrow().iter().find(|(_, own)| own.0 == number).map(|(key, _)| *key);
        self.0.end_watch(key.ok_or(Error::Errno(EINVAL))?);
        Ok(0)
    }
}

impl Instance {
    fn end_watch(&self, key: [u64; 2]) {
        if let Some((number, _)) = self.watches.borrow_mut().remove(&key) {
            self.push(number, Event { mask: IN_IGNORED, ..Event::default() });
        }
    }

    /// Equal events in a row are one.
    fn push(&self, watch: i32, event: Event<'_>) {
        let events = &mut *self.events.borrow_mut();
        let (watch, Event { mask, cookie, name, .. }) = match events.len() < EVENTS_MAX {
            true => (watch, event),
            false => (-1, Event { mask: libc::IN_Q_OVERFLOW, ..Event::default() }),
        };
        let mut name = name.map_or_else(Vec::new, |name| [name.as_encoded_bytes(), &[0]].concat());
        name.resize(name.len().next_multiple_of(size_of::<FileEvent>()), 0);
        let record =
            [FileEvent { watch, mask, cookie, name_len: name.len() as u32 }.bytes(), &name]
                .concat();
        if events.back() != Some(&record) {
            events.push_back(record);
            self.bell.ring();
        }
    }
}

impl FileOps for Inotify {
    fn mode(&self) -> u32 {
        0
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.0.bell)
    }

    fn events(&self) -> i32 {
        if self.0.events.borrow().is_empty() { 0 } else { libc::EPOLLIN }
    }

    fn unread(&self) -> usize {
        self.0.events.borrow().iter().map(Vec::len).sum()
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Vec<u8>> {
        let (events, mut bytes) = (&mut *self.0.events.borrow_mut(), Vec::new());
        require(!events.is_empty(), libc::EAGAIN)?;
        while events.front().is_some_and(|next| bytes.len() + next.len() <= limit) {
            bytes.extend(events.pop_front().unwrap_or_default());
        }
        require(!bytes.is_empty(), EINVAL).map(|()| bytes)
    }
}

fn tell(stored: &Stored, event: Event<'_>) {
    let key = stored.key();
    for instance in stored.volume.watchers().all.borrow().iter().filter_map(Weak::upgrade) {
        let Some((number, mask)) = instance.watches.borrow().get(&key).copied() else { continue };
        let is_wanted = mask & event.mask & !IN_ISDIR != 0
            && !(event.is_unlinked && mask & libc::IN_EXCL_UNLINK != 0);
        if is_wanted {
            instance.push(number, event);
        }
        if is_wanted && mask & libc::IN_ONESHOT != 0 || event.mask == libc::IN_DELETE_SELF {
            instance.end_watch(key);
        }
    }
}

fn of_kind(node: &Node, mask: u32) -> u32 {
    mask | if node.kind() == libc::S_IFDIR { IN_ISDIR } else { 0 }
}

/// Reports an event of a `file` that is open with these `flags`.
pub(super) fn accessed(file: &dyn FileOps, flags: i32, mask: u32) {
    if IS_USED.get()
        && flags & libc::O_PATH == 0
        && let Some((node, path)) = file.node()
    {
        changed(&node, path, mask);
    }
}

/// Reports an event of `node`, which was at `path`, to its folder and to itself.
pub(crate) fn changed(node: &Node, path: &Path, mask: u32) {
    let Some(stored) = node.stored().filter(|_| IS_USED.get()) else { return };
    let (now, event) = (stored.path(path), Event { mask: of_kind(node, mask), ..Event::default() });
    let path = now.as_deref().unwrap_or(path);
    let folder = |path| {
        let path = stored.volume.path_on_disk(path).ok()?;
        stored.volume.with(|disk| disk.metadata(&path)).ok()?.ok()
    };
    if let Some(folder) = path.parent().and_then(folder) {
        tell(
            &stored.volume.at(folder.inode),
            Event { name: path.file_name(), is_unlinked: now.is_none(), ..event },
        );
    }
    tell(stored, event);
}

/// Reports that `folder` has got or lost the name at the end of `path`.
pub(super) fn named(folder: &Stored, path: &Path, node: &Node, mask: u32) {
    let last = &folder.volume.watchers().last_cookie;
    last.set(last.get().wrapping_add((mask == libc::IN_MOVED_FROM).into()));
    let cookie = if mask & libc::IN_MOVE == 0 { 0 } else { last.get() };
    tell(
        folder,
        Event { mask: of_kind(node, mask), cookie, name: path.file_name(), is_unlinked: false },
    );
    if let Some(stored) = node.stored().filter(|_| mask == libc::IN_MOVED_TO) {
        tell(stored, Event { mask: libc::IN_MOVE_SELF, ..Event::default() });
    }
}

/// Reports that `node` has another number of names.
pub(super) fn relinked(node: &Node) {
    let Some(stored) = node.stored().filter(|_| IS_USED.get()) else { return };
    if node.kind() != libc::S_IFDIR {
        tell(stored, Event { mask: IN_ATTRIB, ..Event::default() });
    }
    if !stored.is_open() {
        released(stored);
    }
}

/// Reports the end of an inode that nobody has open, if it has no name either.
pub(super) fn released(stored: &Stored) {
    let is_gone = |disk: &mut Disk| disk.node(stored.number).is_none_or(|(own, _)| own.links == 0);
    if IS_USED.get() && stored.volume.with(is_gone) == Ok(true) {
        tell(stored, Event { mask: libc::IN_DELETE_SELF, ..Event::default() });
    }
}
