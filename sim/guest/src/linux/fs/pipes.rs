//! Pipes.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use libc::{EAGAIN, EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT};

use super::bell::{Bell, events};
use super::file::{self, FileOps};
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

/// The bytes that a new pipe holds, and the most that a user can ask for.
const CAPACITY: usize = 64 << 10;
pub(super) const CAPACITY_MAX: usize = 1 << 20;

/// The bytes in a pipe.
pub(crate) struct Queue {
    bytes: RefCell<VecDeque<u8>>,
    capacity: Cell<usize>,
    /// The inode number of both ends.
    pub(crate) number: u64,
    pub(crate) is_read_shut: Cell<bool>,
    pub(crate) is_write_shut: Cell<bool>,
    reader: Bell,
    writer: Bell,
}

impl Queue {
    pub(crate) fn new(reader: &Bell, writer: &Bell) -> Rc<Self> {
        let (is_read_shut, is_write_shut, bytes) = Default::default();
        let (reader, writer, capacity) = (reader.clone(), writer.clone(), CAPACITY.into());
        let number = file::next_number();
        Rc::new(Self { bytes, number, capacity, is_read_shut, is_write_shut, reader, writer })
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.borrow().len()
    }

    pub(super) fn has_data(&self) -> bool {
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

    fn is_shut(&self) -> bool {
        self.is_read_shut.get() || self.is_write_shut.get()
    }

    /// Shuts one end: pass `is_read_shut` or `is_write_shut`.
    fn shut(&self, end: &Cell<bool>) {
        end.set(true);
        self.reader.ring();
        self.writer.ring();
    }

    pub(crate) fn read(&self, limit: usize, peek: bool) -> Result<Vec<u8>> {
        require(self.has_data() || self.is_shut(), EAGAIN)?;
        let (len, was_full) = (limit.min(self.len()), !self.has_room());
        let bytes = self.bytes.borrow().range(..len).copied().collect();
        if !peek {
            self.bytes.borrow_mut().drain(..len);
        }
        if was_full {
            self.writer.ring();
        }
        Ok(bytes)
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

impl FileOps for End {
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

    fn receive(&self, limit: usize, peek: bool) -> Result<Vec<u8>> {
        self.queue.read(limit, peek)
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        self.queue.write(bytes)
    }
}

impl Drop for End {
    fn drop(&mut self) {
        let queue = &self.queue;
        queue.shut(if self.is_reader { &queue.is_read_shut } else { &queue.is_write_shut });
    }
}

/// Opens the two ends of a new pipe.
pub(crate) fn open(t: &Thread, flags: i32) -> Result<[i32; 2]> {
    let queue = Queue::new(&Bell::default(), &Bell::default());
    let end = |is_reader| End { queue: Rc::clone(&queue), is_reader };
    t.process.descriptors.open_pair([(end(true), flags), (end(false), flags | libc::O_WRONLY)])
}
