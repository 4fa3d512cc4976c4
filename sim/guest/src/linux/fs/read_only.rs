//! Open files that cannot be changed. Reading them takes no simulated time.

use std::cell::Cell;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use libc::S_IFREG;

use super::file::{Backing, FileOps, Io, Open};
use super::host;
use super::paths::Node;
use super::status::Status;
use crate::linux::memory::shared::{HostFile, Pages};
use crate::linux::task::thread::Thread;
use crate::linux::{Result, Waiting, done, errno};

/// An open real file, or a text.
pub(crate) struct ReadOnly {
    pub(crate) contents: Contents,
    node: Node,
    path: PathBuf,
    pub(crate) status: Status,
    pub(crate) position: Cell<u64>,
}

pub(crate) enum Contents {
    Real(Arc<HostFile>),
    Text(Rc<[u8]>),
}

impl ReadOnly {
    pub(crate) fn new(t: &Thread, node: &Node, path: PathBuf) -> Result<Self> {
        let mut node = node.clone();

        let contents = match &mut node {
            Node::Text(bytes) => Contents::Text(Rc::clone(bytes)),
            Node::Real(real) if path.as_os_str() == host::LINKER_CACHE && t.is_in_linker() => {
                let padded = host::linker_cache(&t.process)?;
                real.len = padded.len();
                Contents::Real(padded)
            }
            Node::Real(real) => {
                Contents::Real(HostFile::open(real.len, || host::open(&t.process, &path))?)
            }
            Node::Stored(..)
            | Node::Device(_)
            | Node::Link(_)
            | Node::Descriptor(_)
            | Node::Implied => {
                return errno(libc::EINVAL);
            }
        };
        let status = Status::of_node(&node, &path)?;
        Ok(Self { contents, node, path, status, position: Cell::new(0) })
    }

    fn read_now(&self, offset: Option<u64>, len: usize) -> Result<Vec<u8>> {
        let at = offset.unwrap_or(self.position.get()).min(self.status.len);
        let mut bytes = vec![0; len.min((self.status.len - at) as usize)];
        let len = bytes.len();
        match &self.contents {
            Contents::Real(file) => file.read(at, &mut bytes)?,
            Contents::Text(text) => bytes.copy_from_slice(&text[at as usize..][..len]),
        }
        self.position.set(self.position.get() + if offset.is_none() { len as u64 } else { 0 });
        Ok(bytes)
    }
}

impl FileOps for ReadOnly {
    fn mode(&self) -> u32 {
        S_IFREG
    }

    fn node(&self) -> Option<(Node, &Path)> {
        Some((self.node.clone(), &self.path))
    }

    fn read<'a>(&'a self, io: Io<'a>, limit: usize) -> Waiting<'a, Vec<u8>> {
        done(self.read_now(io.offset, limit))
    }

    fn position(&self) -> Option<&Cell<u64>> {
        Some(&self.position)
    }

    fn len(&self) -> Result {
        Ok(self.status.len)
    }

    fn sync(&self, _: Option<Range<u64>>) -> Waiting<'_> {
        done(Ok(0))
    }

    fn map(&self, _: &Rc<Open>) -> Result<Backing<'_>> {
        Ok(match &self.contents {
            Contents::Real(file) => Backing::Real(file, &self.path),
            Contents::Text(bytes) => Backing::Pages(Pages::of(HostFile::holding(bytes)?)),
        })
    }
}
