//! File descriptors, what they refer to, and how a change of readiness gets around.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Wake, Waker};

use libc::{EBADF, EINVAL, O_ACCMODE, O_CLOEXEC, O_RDONLY, O_RDWR, O_WRONLY};

use super::host::Special;
use super::locks;
use super::pipes::Queue;
use crate::linux::net::address::Address;
use crate::linux::net::channel::Channel;
use crate::linux::task::output::Output;
use crate::linux::{Error, Result, errno, require};

pub(crate) const DESCRIPTORS_MAX: usize = 65_536;

/// What can be opened. Its methods never wait: they fail with EAGAIN.
pub(crate) trait Device: Any {
    /// The type in `st_mode`.
    fn mode(&self) -> u32;

    /// `None`: it is always ready, and epoll refuses it.
    fn bell(&self) -> Option<&Bell> {
        None
    }

    /// The `EPOLL` events that hold now. Its bell rings when more may hold.
    fn events(&self) -> i32 {
        libc::EPOLLIN | libc::EPOLLOUT
    }

    /// Its bytes, if it is an end of a pipe.
    fn pipe(&self) -> Option<&Queue> {
        None
    }

    /// The bytes that a read would get.
    fn unread(&self) -> usize {
        0
    }

    /// Reads up to `limit` bytes of a stream, or one whole message. With `peek` they stay unread.
    fn receive(&self, _limit: usize, _peek: bool) -> Result<Received> {
        errno(EINVAL)
    }

    /// Writes a part of `bytes`, or one whole message.
    fn send(&self, _bytes: &[u8], _to: Option<&Address>) -> Result<usize> {
        errno(EINVAL)
    }
}

/// Bytes, with their sender if it has an address.
pub(crate) type Received = (Vec<u8>, Option<Address>);

/// An open file description. Descriptors that are duplicates share one.
pub(crate) struct Open {
    pub(crate) device: Box<dyn Device>,
    /// As `F_GETFL` returns them.
    pub(crate) flags: Cell<i32>,
    /// The socket options that were set, by level and name.
    pub(crate) options: RefCell<BTreeMap<(i32, i32), Vec<u8>>>,
}

impl Open {
    pub(crate) fn new(device: impl Device, flags: i32) -> Rc<Self> {
        let flags = flags & !(O_CLOEXEC | libc::O_CREAT | libc::O_EXCL | libc::O_TRUNC);
        Rc::new(Self { device: Box::new(device), flags: flags.into(), options: RefCell::default() })
    }

    pub(crate) fn get<T: Device>(&self) -> Option<&T> {
        (&*self.device as &dyn Any).downcast_ref()
    }

    /// Its device, or the error `number` if that is no `T`.
    pub(crate) fn expect<T: Device>(&self, number: i32) -> Result<&T> {
        self.get().ok_or(Error::Errno(number))
    }

    pub(crate) fn has(&self, flag: i32) -> bool {
        self.flags.get() & flag != 0
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.flags.get() & O_ACCMODE != O_WRONLY
    }

    pub(crate) fn is_writable(&self) -> bool {
        self.flags.get() & O_ACCMODE != O_RDONLY
    }

    /// The events of its device. `waker` is woken when there may be more.
    pub(crate) fn poll(&self, waker: &Waker) -> i32 {
        self.device.bell().inspect(|bell| bell.listen(waker));
        self.device.events()
    }
}

/// A descriptor, with its flag `FD_CLOEXEC`.
type Entry = (Rc<Open>, bool);

/// The descriptors of a process.
pub(crate) struct Table {
    entries: RefCell<Vec<Option<Entry>>>,
    /// The id of the process. Its locks on a file end when it closes any descriptor of the file.
    owner: i32,
    /// `RLIMIT_NOFILE`, soft and hard.
    pub(crate) limit: Cell<[u64; 2]>,
}

impl Table {
    /// An empty stdin, stdout and stderr, then `channel`.
    pub(crate) fn standard(owner: i32, limit: u32, channel: Option<Channel>) -> Self {
        let output = |kind| Open::new(Output::new(kind), O_WRONLY);
        let all = [Open::new(Special::Null, O_RDONLY), output("stdout"), output("stderr")];
        let channel = channel.map(|channel| Open::new(channel, O_RDWR | libc::O_NONBLOCK));
        let entries = all.into_iter().chain(channel).map(|open| Some((open, false))).collect();
        let limit = Cell::new([u64::from(limit).min(DESCRIPTORS_MAX as u64); 2]);
        Self { entries: RefCell::new(entries), owner, limit }
    }

    /// A table with the same limit and no descriptors.
    pub(crate) fn empty(&self, owner: i32) -> Self {
        Self { entries: RefCell::default(), owner, limit: self.limit.clone() }
    }

    /// For `fork`: gets duplicates of all descriptors of `parent`.
    pub(crate) fn copy_from(&self, parent: &Self) {
        self.entries.replace(parent.entries.borrow().clone());
    }

    /// For `execve`: takes the descriptors of `old`, and closes those with `FD_CLOEXEC`.
    pub(crate) fn take_over(&self, old: &Self) {
        self.entries.swap(&old.entries);
        for number in self.numbers() {
            if self.entry(number).is_ok_and(|(_, closes_on_exec)| closes_on_exec) {
                self.replace(number as usize, None);
            }
        }
    }

    /// The descriptors that are open.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        let entries = self.entries.borrow();
        (0..)
            .zip(&*entries)
            .filter(|(_, entry)| entry.is_some())
            .map(|(number, _)| number)
            .collect()
    }

    /// The lowest number that a new descriptor cannot have.
    pub(crate) fn end(&self) -> usize {
        self.limit.get()[0] as usize
    }

    /// Opens `device` under the lowest free number.
    pub(crate) fn open(&self, device: impl Device, flags: i32) -> Result {
        self.add(Open::new(device, flags), 0, flags & O_CLOEXEC != 0)
    }

    /// Gives `open` the lowest free number from `least` on.
    pub(crate) fn add(&self, open: Rc<Open>, least: usize, closes_on_exec: bool) -> Result {
        let is_free = |at: &usize| self.entries.borrow().get(*at).is_none_or(Option::is_none);
        let number = (least..self.end()).find(is_free).ok_or(Error::Errno(libc::EMFILE))?;
        self.put(number as u64, open, closes_on_exec)
    }

    /// Gives `open` this number, and closes what had it.
    pub(crate) fn put(&self, number: u64, open: Rc<Open>, closes_on_exec: bool) -> Result {
        let index = number as u32 as usize;
        require(index < self.end(), EBADF)?;
        let len = self.entries.borrow().len().max(index + 1);
        self.entries.borrow_mut().resize(len, None);
        self.replace(index, Some((open, closes_on_exec)));
        Ok(index as u64)
    }

    pub(crate) fn set_closes_on_exec(&self, number: u64, closes_on_exec: bool) -> Result {
        let mut entries = self.entries.borrow_mut();
        let entry = entries.get_mut(number as u32 as usize).and_then(Option::as_mut);
        entry.ok_or(Error::Errno(EBADF))?.1 = closes_on_exec;
        Ok(0)
    }

    pub(crate) fn entry(&self, number: u64) -> Result<Entry> {
        let entry = self.entries.borrow().get(number as u32 as usize).cloned();
        entry.flatten().ok_or(Error::Errno(EBADF))
    }

    pub(crate) fn get(&self, number: u64) -> Result<Rc<Open>> {
        Ok(self.entry(number)?.0)
    }

    pub(crate) fn close(&self, number: u64) -> Result {
        self.entry(number)?;
        self.replace(number as u32 as usize, None);
        Ok(0)
    }

    pub(crate) fn close_all(&self) {
        self.numbers().into_iter().for_each(|number| self.replace(number as usize, None));
    }

    fn replace(&self, index: usize, new: Option<Entry>) {
        let old = std::mem::replace(&mut self.entries.borrow_mut()[index], new);
        old.inspect(|(open, _)| locks::release_for_process(open, self.owner));
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.close_all();
    }
}

/// Rings when a device may have become ready. It wakes threads, and rings the bells of the epoll
/// instances that watch the device. The world rings it as a [`Waker`].
#[derive(Clone)]
pub(crate) struct Bell {
    listeners: Arc<Listeners>,
    waker: Waker,
}

/// The lock is here because a waker must be `Sync`.
#[derive(Default)]
struct Listeners(Mutex<Lists>);

#[derive(Default)]
struct Lists {
    threads: Vec<Waker>,
    /// Each epoll instance, with the descriptor under which it watches.
    epolls: Vec<(Weak<Listeners>, i32)>,
    /// Of an epoll instance: the descriptors whose bells have rung, oldest first.
    rung: VecDeque<i32>,
}

impl Default for Bell {
    fn default() -> Self {
        let listeners = Arc::<Listeners>::default();
        Self { waker: Arc::clone(&listeners).into(), listeners }
    }
}

impl Bell {
    pub(crate) fn ring(&self) {
        self.waker.wake_by_ref();
    }

    /// For the world, which then rings it.
    pub(crate) fn context(&self) -> std::task::Context<'_> {
        std::task::Context::from_waker(&self.waker)
    }

    /// Wakes `waker` at the next ring.
    pub(crate) fn listen(&self, waker: &Waker) {
        let threads = &mut self.listeners.lock().threads;
        if !threads.iter().any(|known| known.will_wake(waker)) {
            threads.push(waker.clone());
        }
    }

    /// Tells `epoll` of each ring under this `number`, or stops that.
    pub(crate) fn set_watched(&self, epoll: &Bell, number: i32, is_watched: bool) {
        let (epolls, epoll) = (&mut self.listeners.lock().epolls, Arc::downgrade(&epoll.listeners));
        epolls.retain(|known| {
            known.0.strong_count() > 0 && !(known.0.ptr_eq(&epoll) && known.1 == number)
        });
        epolls.extend(is_watched.then_some((epoll, number)));
    }

    /// Of an epoll instance: notes that `number` may be ready, and rings.
    pub(crate) fn ring_for(&self, number: i32) {
        self.listeners.ring_for(number);
    }

    /// Of an epoll instance: the descriptors that may be ready.
    pub(crate) fn rung<T>(&self, change: impl FnOnce(&mut VecDeque<i32>) -> T) -> T {
        change(&mut self.listeners.lock().rung)
    }
}

impl Listeners {
    fn lock(&self) -> MutexGuard<'_, Lists> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ring(&self) {
        let mut lists = self.lock();
        lists.threads.drain(..).for_each(Waker::wake);
        // No epoll instance watches itself, not through another one either.
        for (epoll, number) in &lists.epolls {
            epoll.upgrade().inspect(|epoll| epoll.ring_for(*number));
        }
    }

    fn ring_for(&self, number: i32) {
        let mut lists = self.lock();
        if !lists.rung.contains(&number) {
            lists.rung.push_back(number);
        }
        drop(lists);
        self.ring();
    }
}

impl Wake for Listeners {
    fn wake(self: Arc<Self>) {
        self.ring();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ring();
    }
}
