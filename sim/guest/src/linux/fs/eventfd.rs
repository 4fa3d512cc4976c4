//! A counter of events as a file.

use std::cell::Cell;

use libc::{EAGAIN, EINVAL, EPOLLIN, EPOLLOUT};

use super::bell::{Bell, events};
use super::file::FileOps;
use crate::linux::{Result, require};

pub(crate) struct Counter {
    count: Cell<u64>,
    is_semaphore: bool,
    bell: Bell,
}

impl Counter {
    pub(crate) fn new(count: u32, is_semaphore: bool) -> Self {
        Self { count: u64::from(count).into(), is_semaphore, bell: Bell::default() }
    }
}

impl FileOps for Counter {
    fn mode(&self) -> u32 {
        0
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        events([(self.count.get() > 0, EPOLLIN), (self.count.get() < u64::MAX - 1, EPOLLOUT)])
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Vec<u8>> {
        require(limit >= 8, EINVAL)?;
        require(self.count.get() > 0, EAGAIN)?;
        let taken = if self.is_semaphore { 1 } else { self.count.get() };
        self.count.set(self.count.get() - taken);
        self.bell.ring();
        Ok(taken.to_ne_bytes().to_vec())
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        let added = bytes.try_into().map_or(u64::MAX, u64::from_ne_bytes);
        require(added < u64::MAX, EINVAL)?;
        require(added < u64::MAX - self.count.get(), EAGAIN)?;
        self.count.set(self.count.get() + added);
        self.bell.ring();
        Ok(bytes.len())
    }
}
