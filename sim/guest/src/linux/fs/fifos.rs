//! Named pipes. Their bytes are in memory, and are gone when the last end is closed.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;

use libc::{EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, O_ACCMODE, O_NONBLOCK, O_RDONLY, O_WRONLY};

use super::bell::{Bell, events};
use super::file::FileOps;
use super::paths::{self, Node};
use super::pipes::Queue;
use super::volume::{Handle, Inode, Stored};
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

pub(crate) struct Fifo {
    queue: Rc<Queue>,
    bell: Bell,
    readers: Side,
    writers: Side,
}

#[derive(Default)]
struct Side {
    open: Cell<u32>,
    /// How many were ever opened.
    opened: Cell<u64>,
}

/// An open named pipe.
pub(crate) struct End {
    fifo: Rc<Fifo>,
    stored: Stored,
    _inode: Rc<Inode>,
    _handle: Handle,
    reads: bool,
    writes: bool,
    /// It hangs up only after more writers than this have come and gone.
    earlier_writers: u64,
}

/// An end that blocks waits until the other side is opened.
pub(crate) async fn open(t: &Thread, stored: &Stored, flags: i32) -> Result {
    let (inode, _handle, bell) = (stored.inode(), stored.open()?, Bell::default());
    let known = inode.fifo.borrow().upgrade();
    let fifo = known.unwrap_or_else(|| {
        let (queue, (readers, writers)) = (Queue::new(&bell, &bell), Default::default());
        Rc::new(Fifo { queue, bell, readers, writers })
    });
    inode.fifo.replace(Rc::downgrade(&fifo));
    let (reads, writes) = (flags & O_ACCMODE != O_WRONLY, flags & O_ACCMODE != O_RDONLY);
    require(reads || flags & O_NONBLOCK == 0 || fifo.readers.open.get() > 0, libc::ENXIO)?;
    let earlier_writers = fifo.writers.opened.get() - u64::from(fifo.writers.open.get());
    let end = End {
        fifo: Rc::clone(&fifo),
        stored: stored.clone(),
        _inode: inode,
        _handle,
        reads,
        writes,
        earlier_writers,
    };
    for side in end.sides() {
        side.open.set(side.open.get() + 1);
        side.opened.set(side.opened.get() + 1);
    }
    fifo.bell.ring();
    let other = if reads { &fifo.writers } else { &fifo.readers };
    if flags & O_NONBLOCK == 0 && other.open.get() == 0 {
        let before = other.opened.get();
        let has_come = |waker: &_| {
            fifo.bell.listen(waker);
            (other.opened.get() > before).then_some(())
        };
        t.wait(None, has_come).await?;
    }
    t.process.descriptors.open(end, flags)
}

impl End {
    fn sides(&self) -> impl Iterator<Item = &Side> {
        let Fifo { readers, writers, .. } = &*self.fifo;
        self.reads.then_some(readers).into_iter().chain(self.writes.then_some(writers))
    }
}

impl FileOps for End {
    fn mode(&self) -> u32 {
        libc::S_IFIFO
    }

    fn node(&self) -> Option<(Node, &Path)> {
        Some((paths::stored(self.stored.clone())?, Path::new("")))
    }

    fn pipe(&self) -> Option<&Queue> {
        Some(&self.fifo.queue)
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.fifo.bell)
    }

    fn events(&self) -> i32 {
        let Fifo { queue, readers, writers, .. } = &*self.fifo;
        let has_hung_up = writers.open.get() == 0 && writers.opened.get() > self.earlier_writers;
        events([
            (self.reads && queue.has_data(), EPOLLIN),
            (self.reads && has_hung_up, EPOLLHUP),
            (self.writes && queue.has_room(), EPOLLOUT),
            (self.writes && readers.open.get() == 0, EPOLLERR),
        ])
    }

    fn unread(&self) -> usize {
        self.fifo.queue.len()
    }

    fn receive(&self, limit: usize, peek: bool) -> Result<Vec<u8>> {
        let is_over = self.fifo.writers.open.get() == 0 && !self.fifo.queue.has_data();
        if is_over { Ok(Vec::new()) } else { self.fifo.queue.read(limit, peek) }
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        require(self.fifo.readers.open.get() > 0, libc::EPIPE)?;
        self.fifo.queue.write(bytes)
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.sides().for_each(|side| side.open.set(side.open.get() - 1));
        self.fifo.bell.ring();
    }
}
