//! The page cache of a mapped file.
//!
//! While a file has mappings, its bytes are also in a file of the real kernel, which all of them
//! show. The disk keeps that equal to what `read` and `write` see, and finds stores by comparing.
//! So a store needs no call, outlasts its process, and is unsynced like a `write`.

use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::rc::Rc;
use std::sync::Arc;

use starling_world::disk::Mirror;

use super::file::Open;
use super::volume::{Handle, Inode, Volume};
use crate::linux::Result;
use crate::linux::memory::shared::HostFile;
use crate::linux::memory::stores::{Dirty, Stores};

pub(crate) struct PageCache {
    pub(crate) host: Arc<HostFile>,
    pub(crate) inode: Rc<Inode>,
    pub(crate) stores: Rc<Stores>,
    handle: Handle,
}

/// What a mapping of a file on the disk keeps alive.
pub(crate) struct MappedFile {
    pub(crate) cache: Rc<PageCache>,
    pub(crate) open: Rc<Open>,
}

impl PageCache {
    pub(crate) fn of(inode: &Rc<Inode>) -> Result<Rc<Self>> {
        if let Some(known) = inode.page_cache.borrow().upgrade() {
            return Ok(known);
        }
        let (host, handle) = (HostFile::zeros(0)?, inode.stored.open()?);
        let stores = Rc::<Stores>::default();
        let mirror = Arc::new(Shown { host: host.clone(), dirty: stores.dirty.clone() });
        inode.stored.volume.with(|disk| {
            disk.set_mirror(handle.id, Some(mirror))?;
            disk.allow_stores(handle.id, 0..u64::MAX)
        })??;
        let cache = Rc::new(Self { host, inode: Rc::clone(inode), stores, handle });
        inode.page_cache.replace(Rc::downgrade(&cache));
        Ok(cache)
    }

    pub(crate) fn volume(&self) -> &Volume {
        &self.inode.stored.volume
    }

    /// Counts the stores to these `bytes` as written now, so that they can reach the disk as they
    /// are.
    pub(crate) fn collect_stores(&self, bytes: Range<u64>) -> Result<()> {
        Ok(self.volume().with(|disk| disk.collect_stores(self.handle.id, bytes))??)
    }
}

impl Drop for PageCache {
    fn drop(&mut self) {
        // The end of the process has done this otherwise.
        let _is_ended = self.volume().with(|disk| disk.set_mirror(self.handle.id, None));
    }
}

#[derive(Debug)]
struct Shown {
    host: Arc<HostFile>,
    dirty: Arc<Dirty>,
}

fn must(result: std::io::Result<()>) {
    result.expect("the real machine has memory for a mapped file");
}

impl Mirror for Shown {
    fn read(&self, offset: usize, bytes: &mut [u8]) {
        must(self.host.read(offset as u64, bytes));
    }

    fn write(&self, offset: usize, bytes: &[u8]) {
        must(self.host.file().write_all_at(bytes, offset as u64));
    }

    fn resize(&self, len: usize) {
        must(self.host.set_len(len as u64));
    }

    fn changed(&self, bytes: Range<usize>) -> Vec<Range<usize>> {
        self.dirty.within(bytes)
    }
}
