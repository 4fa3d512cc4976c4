//! Pipes and event counters.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use libc::{EAGAIN, EINVAL, EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT};

use super::descriptor::{Bell, Device, Received};
use crate::linux::net::address::Address;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

/// The bytes that a new pipe holds, and the most that a user can ask for.
const CAPACITY: usize = 64 << 10;
const CAPACITY_MAX: usize = 1 << 20;

/// The bytes in a pipe.
pub(crate) struct Queue {
    bytes: RefCell<VecDeque<u8>>,
    capacity: Cell<usize>,
    pub(crate) is_read_shut: Cell<bool>,
    pub(crate) is_write_shut: Cell<bool>,
    reader: Bell,
    writer: Bell,
}

impl Queue {
    pub(crate) fn new(reader: &Bell, writer: &Bell) -> Rc<Self> {
        let (is_read_shut, is_write_shut, bytes) = Default::default();
        let (reader, writer, capacity) = (reader.clone(), writer.clone(), CAPACITY.into());
        Rc::new(Self { bytes, capacity, is_read_shut, is_write_shut, reader, writer })
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.borrow().len()
    }

    pub(crate) fn has_data(&self) -> bool {
        self.len() > 0
    }

    fn room(&self) -> usize {
        self.capacity.get() - self.len()
    }

    /// True if a write of up to `PIPE_BUF` would not wait.
    pub(crate) fn has_room(&self) -> bool {
        self.room() >= libc::PIPE_BUF
    }

    /// `F_GETPIPE_SZ`, or with the `wanted` size `F_SETPIPE_SZ`.
    pub(crate) fn size(&self, wanted: Option<u32>) -> Result {
        if let Some(wanted) = wanted {
            let capacity = (wanted as usize).max(libc::PIPE_BUF).next_power_of_two();
            require(capacity <= CAPACITY_MAX, libc::EPERM)?;
            require(capacity >= self.len(), libc::EBUSY)?;
            self.capacity.set(capacity);
            self.writer.ring();
        }
        Ok(self.capacity.get() as u64)
    }

    pub(crate) fn is_shut(&self) -> bool {
        self.is_read_shut.get() || self.is_write_shut.get()
    }

    /// Shuts one end: pass `is_read_shut` or `is_write_shut`.
    pub(crate) fn shut(&self, end: &Cell<bool>) {
        end.set(true);
        self.reader.ring();
        self.writer.ring();
    }

    pub(crate) fn read(&self, limit: usize, peek: bool) -> Result<Received> {
        require(self.has_data() || self.is_shut(), EAGAIN)?;
        let (len, was_full) = (limit.min(self.len()), !self.has_room());
        let bytes = self.bytes.borrow().range(..len).copied().collect();
        if !peek {
            self.bytes.borrow_mut().drain(..len);
        }
        if was_full {
            self.writer.ring();
        }
        Ok((bytes, None))
    }

    /// Up to `PIPE_BUF` bytes are written whole, so that writers do not mix.
    pub(crate) fn write(&self, bytes: &[u8]) -> Result<usize> {
        require(!self.is_shut(), libc::EPIPE)?;
        require(self.room() >= bytes.len().min(libc::PIPE_BUF), EAGAIN)?;
        let len = bytes.len().min(self.room());
        self.bytes.borrow_mut().extend(&bytes[..len]);
        self.reader.ring();
        Ok(len)
    }
}

/// One end of a pipe.
struct End {
    queue: Rc<Queue>,
    is_reader: bool,
}

impl Device for End {
    fn mode(&self) -> u32 {
        libc::S_IFIFO
    }

    fn pipe(&self) -> Option<&Queue> {
        Some(&self.queue)
    }

    fn bell(&self) -> Option<&Bell> {
        Some(if self.is_reader { &self.queue.reader } else { &self.queue.writer })
    }

    fn events(&self) -> i32 {
        let queue = &self.queue;
        match self.is_reader {
            true => events([(queue.has_data(), EPOLLIN), (queue.is_shut(), EPOLLHUP)]),
            false => events([(queue.has_room(), EPOLLOUT), (queue.is_shut(), EPOLLERR)]),
        }
    }

    fn unread(&self) -> usize {
        self.queue.len()
    }

    fn receive(&self, limit: usize, peek: bool) -> Result<Received> {
        self.queue.read(limit, peek)
    }

    fn send(&self, bytes: &[u8], _: Option<&Address>) -> Result<usize> {
        self.queue.write(bytes)
    }
}

impl Drop for End {
    fn drop(&mut self) {
        let queue = &self.queue;
        queue.shut(if self.is_reader { &queue.is_read_shut } else { &queue.is_write_shut });
    }
}

/// The events whose conditions hold.
pub(crate) fn events<const N: usize>(all: [(bool, i32); N]) -> i32 {
    all.into_iter().filter(|(holds, _)| *holds).fold(0, |sum, (_, event)| sum | event)
}

pub(crate) fn pipe(t: &Thread, to: u64, flags: i32) -> Result {
    let (table, queue) = (&t.process.descriptors, Queue::new(&Bell::default(), &Bell::default()));
    let reader = table.open(End { queue: Rc::clone(&queue), is_reader: true }, flags)?;
    let writer = table.open(End { queue, is_reader: false }, flags | libc::O_WRONLY)?;
    t.process.memory.write(to, &[reader as i32, writer as i32]).map(|()| 0)
}

/// An eventfd.
struct Counter {
    count: Cell<u64>,
    is_semaphore: bool,
    bell: Bell,
}

impl Device for Counter {
    fn mode(&self) -> u32 {
        0
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        events([(self.count.get() > 0, EPOLLIN), (self.count.get() < u64::MAX - 1, EPOLLOUT)])
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Received> {
        require(limit >= 8, EINVAL)?;
        require(self.count.get() > 0, EAGAIN)?;
        let taken = if self.is_semaphore { 1 } else { self.count.get() };
        self.count.set(self.count.get() - taken);
        self.bell.ring();
        Ok((taken.to_ne_bytes().to_vec(), None))
    }

    fn send(&self, bytes: &[u8], _: Option<&Address>) -> Result<usize> {
        let added = bytes.try_into().map_or(u64::MAX, u64::from_ne_bytes);
        require(added < u64::MAX, EINVAL)?;
        require(added < u64::MAX - self.count.get(), EAGAIN)?;
        self.count.set(self.count.get() + added);
        self.bell.ring();
        Ok(bytes.len())
    }
}

pub(crate) fn counter(t: &Thread, count: u32, flags: i32) -> Result {
    let is_semaphore = flags & libc::EFD_SEMAPHORE != 0;
    let counter = Counter { count: u64::from(count).into(), is_semaphore, bell: Bell::default() };
    t.process.descriptors.open(counter, flags & !libc::EFD_SEMAPHORE | libc::O_RDWR)
}
