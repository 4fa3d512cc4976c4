//! A descriptor whose lines go to the harness.

use std::cell::RefCell;

use starling_world::process::{self, ProcessId};
use starling_world::system;

use super::bell::Bell;
use super::file::FileOps;
use crate::internal::Tap;
use crate::linux::Result;
use crate::linux::task::thread::Thread;

/// The rest of a longer line is dropped.
const LINE_BYTES_MAX: usize = 256 << 20;

pub(crate) struct Lines {
    partial: RefCell<Vec<u8>>,
    deliver: Box<dyn Fn(Vec<u8>)>,
    bell: Bell,
}

impl Lines {
    /// `deliver` gets each line, without its line break.
    pub(crate) fn new(deliver: impl Fn(Vec<u8>) + 'static) -> Self {
        Self { partial: RefCell::default(), deliver: Box::new(deliver), bell: Bell::default() }
    }
}

/// A file whose records go to a [`Tap`], also those without a line break.
pub(super) struct Tapped {
    lines: Lines,
    tap: Tap,
    machine: ProcessId,
}

impl Tapped {
    pub(super) fn new(tap: Tap) -> Self {
        Self { lines: Lines::new(tap.deliver), tap, machine: process::current() }
    }

    pub(super) fn send(&self, bytes: &[u8]) -> Result<usize> {
        let len = self.lines.send(bytes)?;
        if (self.tap.is_whole)(&self.lines.partial.borrow()) {
            (self.tap.deliver)(self.lines.partial.take());
        }
        Ok(len)
    }
}

impl Drop for Tapped {
    /// Half a record is the writer's mistake, unless a kill has cut it short.
    fn drop(&mut self) {
        let rest = self.lines.partial.take();
        let is_alive = || system::with_disk(self.machine, |_| ()).is_some();
        let is_willing = || Thread::current().is_some_and(|t| !t.process.is_cut_short());
        if !rest.is_empty() && !std::thread::panicking() && is_alive() && is_willing() {
            (self.tap.deliver)(rest);
        }
    }
}

impl FileOps for Lines {
    fn mode(&self) -> u32 {
        libc::S_IFIFO
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        libc::EPOLLOUT
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        for (at, part) in bytes.split(|byte| *byte == b'\n').enumerate() {
            if at > 0 {
                (self.deliver)(self.partial.take());
            }
            let mut partial = self.partial.borrow_mut();
            let room = LINE_BYTES_MAX - partial.len();
            partial.extend(&part[..part.len().min(room)]);
        }
        Ok(bytes.len())
    }
}
