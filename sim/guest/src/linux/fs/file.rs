//! Open files, and the operations that each kind of them has.

use std::any::Any;
use std::cell::Cell;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

use libc::{EAGAIN, EINVAL, EPOLLIN, EPOLLOUT, O_ACCMODE, O_CLOEXEC, O_RDONLY, O_WRONLY};

use super::bell::{Bell, events};
use super::inotify;
use super::locks::{self, Locks};
use super::paths::Node;
use super::pipes::Queue;
use crate::linux::memory::shared::{HostFile, Pages};
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, Waiting, done, errno, require};

/// The operations of an open file. The defaults are those of a stream that can do nothing.
pub(crate) trait FileOps: Any {
    /// The type in `st_mode`.
    fn mode(&self) -> u32;

    /// What it is in a file system, and its path when it was opened.
    fn node(&self) -> Option<(Node, &Path)> {
        None
    }

    /// `None`: it is always ready, and epoll refuses it.
    fn bell(&self) -> Option<&Bell> {
        None
    }

    /// The `EPOLL` events that hold now. Its bell rings when more may hold.
    fn events(&self) -> i32 {
        libc::EPOLLIN | libc::EPOLLOUT
    }

    /// The bytes that a read would get.
    fn unread(&self) -> usize {
        let left = |at: &Cell<u64>| self.len().unwrap_or(0).saturating_sub(at.get());
        self.position().map_or(0, left) as usize
    }

    /// The bytes that it holds in the memory of the machine.
    fn buffered(&self) -> usize {
        self.pipe().map_or(0, Queue::len)
    }

    /// Reads up to `limit` bytes of a stream, or one whole message, or fails with EAGAIN. With
    /// `peek` they stay unread.
    fn receive(&self, _limit: usize, _peek: bool) -> Result<Vec<u8>> {
        errno(EINVAL)
    }

    /// Writes a part of `bytes`, or one whole message, or fails with EAGAIN.
    fn send(&self, _bytes: &[u8]) -> Result<usize> {
        errno(EINVAL)
    }

    /// Reads up to `limit` bytes, and waits for the first.
    fn read<'a>(&'a self, io: Io<'a>, limit: usize) -> Waiting<'a, Vec<u8>> {
        let attempt = move || if limit == 0 { Ok(Vec::new()) } else { self.receive(limit, false) };
        Box::pin(io.blocking(Direction::In, attempt))
    }

    /// Writes a part of `bytes`, and waits until one fits.
    fn write<'a>(&'a self, io: Io<'a>, bytes: &'a [u8]) -> Waiting<'a, usize> {
        Box::pin(io.blocking(Direction::Out, || self.send(bytes)))
    }

    /// The longest that a read or a write waits.
    fn time_limit(&self, _direction: Direction) -> Option<Duration> {
        None
    }

    /// What addresses, lengths and offsets must be multiples of with `O_DIRECT`.
    fn direct_alignment(&self) -> u64 {
        1
    }

    /// `None`: it is a stream.
    fn position(&self) -> Option<&Cell<u64>> {
        None
    }

    fn len(&self) -> Result {
        Ok(0)
    }

    /// `SEEK_HOLE` finds no holes, which is allowed.
    fn seek(&self, distance: i64, from: i32) -> Result {
        let (position, len) = (self.position().ok_or(Error::Errno(libc::ESPIPE))?, self.len()?);
        let target = match from {
            libc::SEEK_DATA | libc::SEEK_HOLE if distance as u64 >= len => {
                return errno(libc::ENXIO);
            }
            libc::SEEK_SET | libc::SEEK_DATA => Some(distance),
            libc::SEEK_CUR => distance.checked_add(position.get() as i64),
            libc::SEEK_END => distance.checked_add(len as i64),
            libc::SEEK_HOLE => Some(len as i64),
            _ => None,
        };
        position
            .set(target.and_then(|target| u64::try_from(target).ok()).ok_or(Error::Errno(EINVAL))?);
        Ok(position.get())
    }

    fn set_len(&self, _len: u64) -> Waiting<'_> {
        done(errno(EINVAL))
    }

    fn allocate(&self, _bytes: Range<u64>) -> Waiting<'_> {
        done(errno(libc::ENODEV))
    }

    /// Makes these `bytes` durable, or all.
    fn sync(&self, _bytes: Option<Range<u64>>) -> Waiting<'_> {
        done(errno(EINVAL))
    }

    /// What a mapping of `open`, which has this file, shows.
    fn map(&self, _open: &Rc<Open>) -> Result<Backing<'_>> {
        errno(libc::ENODEV)
    }

    /// `None`: it cannot be changed, so locks on it never conflict.
    fn locks(&self) -> Option<&Locks> {
        None
    }

    /// Its bytes, if it is an end of a pipe.
    fn pipe(&self) -> Option<&Queue> {
        None
    }

    fn is_listening(&self) -> bool {
        false
    }

    /// The requests of `ioctl` that only some files have.
    fn control(&self, _t: &Thread, _request: u64, _argument: u64) -> Result {
        errno(libc::ENOTTY)
    }
}

/// What a mapping of a file shows.
pub(crate) enum Backing<'a> {
    Zeros,
    /// A real file, with its path in the guest.
    Real(&'a HostFile, &'a Path),
    Pages(Pages),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    In,
    Out,
}

/// One read or write.
#[derive(Clone, Copy)]
pub(crate) struct Io<'a> {
    pub(crate) t: &'a Thread,
    pub(crate) open: &'a Open,
    /// `None`: at the position of the file, which then moves.
    pub(crate) offset: Option<u64>,
    /// Those of `open`, and what the call adds.
    flags: i32,
}

impl<'a> Io<'a> {
    pub(crate) fn new(t: &'a Thread, open: &'a Open) -> Self {
        Self { t, open, offset: None, flags: open.flags.get() }
    }

    pub(crate) const fn at(self, offset: Option<u64>) -> Self {
        Self { offset, ..self }
    }

    /// Adds a `flag` of `open` for this call, if it `is_set`.
    pub(crate) const fn with(self, flag: i32, is_set: bool) -> Self {
        Self { flags: self.flags | if is_set { flag } else { 0 }, ..self }
    }

    pub(crate) const fn has(self, flag: i32) -> bool {
        self.flags & flag != 0
    }

    /// Tries until `attempt` on a stream no longer fails with EAGAIN, if the file blocks.
    pub(crate) async fn blocking<T>(
        self,
        direction: Direction,
        mut attempt: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        require(self.offset.is_none(), libc::ESPIPE)?;
        if self.has(libc::O_NONBLOCK) {
            return attempt();
        }
        let ready = |waker: &_| match attempt() {
            Err(Error::Errno(EAGAIN)) => {
                self.open.poll(waker);
                None
            }
            result => Some(result),
        };
        self.t.wait(self.open.file.time_limit(direction), ready).await?.unwrap_or(errno(EAGAIN))
    }
}

/// An open file description. Descriptors that are duplicates share one.
pub(crate) struct Open {
    pub(crate) file: Box<dyn FileOps>,
    /// As `F_GETFL` returns them.
    pub(crate) flags: Cell<i32>,
    /// Who gets SIGIO: a process or, if it is negative, a group.
    pub(crate) owner: Cell<Option<i32>>,
    /// The inode number of a file that is in no file system.
    pub(crate) number: u64,
}

impl Open {
    pub(crate) fn new(file: impl FileOps, flags: i32) -> Rc<Self> {
        let flags = flags & !(O_CLOEXEC | libc::O_CREAT | libc::O_EXCL | libc::O_TRUNC);
        let number = file.pipe().map_or_else(next_number, |pipe| pipe.number);
        inotify::accessed(&file, flags, libc::IN_OPEN);
        Rc::new(Self { file: Box::new(file), flags: flags.into(), owner: Cell::new(None), number })
    }

    /// Its file, or the error `number` if that is no `T`. For the calls that only a `T` has.
    pub(crate) fn expect<T: FileOps>(&self, number: i32) -> Result<&T> {
        (&*self.file as &dyn Any).downcast_ref().ok_or(Error::Errno(number))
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

    pub(crate) fn events(&self) -> i32 {
        let own = self.file.events();
        own | events([
            (own & EPOLLIN != 0, libc::EPOLLRDNORM),
            (own & EPOLLOUT != 0, libc::EPOLLWRNORM),
        ])
    }

    /// The events of its file. `waker` is woken when there may be more.
    pub(crate) fn poll(&self, waker: &Waker) -> i32 {
        self.file.bell().inspect(|bell| bell.listen(waker));
        self.events()
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        locks::release_for_description(self);
        let event = if self.is_writable() { libc::IN_CLOSE_WRITE } else { libc::IN_CLOSE_NOWRITE };
        inotify::accessed(&*self.file, self.flags.get(), event);
    }
}

/// An inode number that no other pipe or socket of the run has.
pub(super) fn next_number() -> u64 {
    thread_local!(static LAST: Cell<u64> = const { Cell::new(10_000) });
    LAST.replace(LAST.get() + 1)
}
