//! The character devices in `/dev`.

use std::path::Path;
use std::rc::Rc;

use rand::Rng as _;

use super::file::{Backing, FileOps, Io, Open};
use super::paths::Node;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, Waiting, done, require};

#[derive(Clone, Copy)]
pub(crate) enum Special {
    Null,
    Zero,
    Full,
    Random,
}

impl FileOps for Special {
    fn mode(&self) -> u32 {
        libc::S_IFCHR
    }

    fn node(&self) -> Option<(Node, &Path)> {
        let path = match self {
            Self::Null => "/dev/null",
            Self::Zero => "/dev/zero",
            Self::Full => "/dev/full",
            Self::Random => "/dev/urandom",
        };
        Some((Node::Device(*self), Path::new(path)))
    }

    fn read<'a>(&'a self, io: Io<'a>, limit: usize) -> Waiting<'a, Vec<u8>> {
        done(Ok(match self {
            Self::Null => Vec::new(),
            Self::Zero | Self::Full => vec![0; limit],
            Self::Random => random_bytes(io.t, limit),
        }))
    }

    fn write<'a>(&'a self, _: Io<'a>, bytes: &'a [u8]) -> Waiting<'a, usize> {
        done(require(!matches!(self, Self::Full), libc::ENOSPC).map(|()| bytes.len()))
    }

    fn seek(&self, _: i64, _: i32) -> Result {
        Ok(0)
    }

    fn map(&self, _: &Rc<Open>) -> Result<Backing<'_>> {
        require(matches!(self, Self::Zero), libc::ENODEV).map(|()| Backing::Zeros)
    }
}

/// Up to `limit` bytes that follow from the seed.
pub(crate) fn random_bytes(t: &Thread, limit: usize) -> Vec<u8> {
    const BYTES_MAX: usize = 1 << 20;
    let mut bytes = vec![0; limit.min(BYTES_MAX)];
    t.process.rng.borrow_mut().fill_bytes(&mut bytes);
    bytes
}
