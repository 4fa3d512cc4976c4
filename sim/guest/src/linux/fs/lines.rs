//! A descriptor whose lines go to the harness.

use std::cell::RefCell;

use super::bell::Bell;
use super::file::FileOps;
use crate::linux::Result;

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
