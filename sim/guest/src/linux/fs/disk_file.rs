//! Open files of the machine's disk, with its latency, its faults, and its losses at a power
//! failure.

use std::cell::Cell;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use libc::S_IFREG;
use starling_events::world as events;
use starling_world::aim::Step;
use starling_world::disk::{Disk, SECTOR_BYTES, SPARSE_BYTES_MAX, Work};
use starling_world::tap::Change;

use super::file::{Backing, FileOps, Io, Open};
use super::lines::Tapped;
use super::locks::Locks;
use super::page_cache::{MappedFile, PageCache};
use super::paths::{self, Node};
use super::volume::{self, Handle, Inode, Stored, Volume};
use super::{inotify, root};
use crate::linux::memory::shared::{HostFile, Pages};
use crate::linux::task::limits;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, Waiting, withheld};

pub(crate) struct DiskFile {
    pub(super) handle: Handle,
    stored: Stored,
    pub(crate) inode: Rc<Inode>,
    /// Its path when it was opened.
    pub(crate) path: PathBuf,
    pub(crate) position: Cell<u64>,
    /// What gets all that is written, in place of the disk.
    tap: Option<Tapped>,
    /// The real file whose bytes it borrowed when it was opened.
    lender: Option<Arc<HostFile>>,
}

impl DiskFile {
    pub(crate) fn new(stored: &Stored, path: PathBuf) -> Result<Self> {
        super::host::note_use_of_copy(stored);
        let (handle, inode) = (stored.open()?, stored.inode());
        let lender = root::borrowed_len(stored)
            .map(|len| HostFile::open(len, || root::open(stored)))
            .transpose()?;
        Ok(Self {
            handle,
            stored: stored.clone(),
            inode,
            path,
            position: Cell::new(0),
            tap: None,
            lender,
        })
    }

    /// `None`: its bytes are on the disk.
    fn lender(&self) -> Option<&HostFile> {
        self.lender.as_deref().filter(|_| root::borrowed_len(&self.stored).is_some())
    }

    /// Adds the tap that the program of `t` has for this path, if any.
    pub(super) fn tapped(self, t: &Thread) -> Self {
        let tap = t.process.program.extras.tap.as_ref().filter(|(path, _)| *path == self.path);
        Self { tap: tap.map(|(_, tap)| Tapped::new(*tap)), ..self }
    }

    pub(crate) fn volume(&self) -> &Volume {
        &self.stored.volume
    }

    fn touch(&self) {
        self.stored.touch();
        inotify::accessed(self, 0, libc::IN_MODIFY);
    }

    /// Lets faults act before a `step` that needs the space of these `bytes`.
    fn announce(&self, step: Step<'_>, bytes: Range<u64>) -> Result<&Volume> {
        let mut change = Change::from(step);
        if self.volume().is_tapped() {
            change.new_bytes =
                self.volume().with(|disk| disk.space_for(self.handle.id, bytes))??;
        }
        self.volume().announce(change)
    }

    /// Fails if the simulator has no memory for the file to have these `bytes`.
    fn make_room(&self, bytes: Range<u64>) -> Result<()> {
        let len = self.len()?;
        let more = bytes.end.min(SPARSE_BYTES_MAX).saturating_sub(len);

        if let Some(t) = Thread::current().filter(|_| more > 0) {
            limits::allow_file(&t, bytes.end)?;
        }
        let is_full = |disk: &mut Disk| {
            let needed = disk.space_for(self.handle.id, bytes.clone());
            needed.is_ok_and(|needed| needed > 0 && disk.used() + needed > volume::BYTES_MAX)
        };
        if bytes.start >= SPARSE_BYTES_MAX && bytes.end > SPARSE_BYTES_MAX {
            withheld(libc::EFBIG, "a_file_above_1_TiB")
        } else if self.volume().with(is_full)? {
            withheld(libc::ENOSPC, "a_disk_above_4_GiB")
        } else {
            Ok(())
        }
    }
}

impl FileOps for DiskFile {
    fn mode(&self) -> u32 {
        S_IFREG
    }

    fn node(&self) -> Option<(Node, &Path)> {
        Some((paths::stored(self.stored.clone())?, &self.path))
    }

    fn direct_alignment(&self) -> u64 {
        if self.volume().is_memory() { 1 } else { SECTOR_BYTES as u64 }
    }

    fn position(&self) -> Option<&Cell<u64>> {
        Some(&self.position)
    }

    fn len(&self) -> Result {
        if let Some(real) = self.lender() {
            return Ok(real.len());
        }
        Ok(self.volume().with(|disk| disk.len(self.handle.id))??)
    }

    fn read<'a>(&'a self, Io { offset, .. }: Io<'a>, len: usize) -> Waiting<'a, Vec<u8>> {
        Box::pin(async move {
            let _turn = if offset.is_none() { Some(self.inode.turn.lock().await) } else { None };
            let (id, at) = (self.handle.id, offset.unwrap_or(self.position.get()));
            // What lies beyond the end of the file takes no time.
            let there = len.min(self.len()?.saturating_sub(at) as usize);
            let bytes = if let Some(real) = self.lender() {
                let mut bytes = vec![0; there];
                real.read(at, &mut bytes).map(|()| bytes)?
            } else {
                let is_cached = self.volume().with(|disk| disk.is_in_memory(id, at, len))?;
                let work =
                    if is_cached { Work::CachedRead(there) } else { Work::DeviceRead(there) };
                self.volume().wait(work).await;
                self.volume().before(Step::Read(id));
                self.volume().change(None, &[], |disk| disk.read_some(id, at, len))?.into()
            };
            if offset.is_none() {
                self.position.set(at + bytes.len() as u64);
            }
            if !bytes.is_empty() {
                inotify::accessed(self, 0, libc::IN_ACCESS);
            }
            Ok(bytes)
        })
    }

    /// As on Linux, a write that meets an error after some bytes is short, and does not fail.
    fn write<'a>(&'a self, io: Io<'a>, bytes: &'a [u8]) -> Waiting<'a, usize> {
        Box::pin(async move {
            if bytes.is_empty() {
                return Ok(0);
            } else if let Some(tap) = &self.tap {
                return tap.send(bytes);
            }
            let _turn = self.inode.turn.lock().await;
            self.volume().wait(Work::Write(bytes.len())).await;
            let at = if io.has(libc::O_APPEND) {
                self.len()?
            } else {
                io.offset.unwrap_or(self.position.get())
            };
            let bytes =
                &bytes[..bytes.len().min((limits::allow_file(io.t, at + 1)? - at) as usize)];
            self.make_room(at..at.saturating_add(bytes.len() as u64))?;
            let event = Some(events::DiskWrite { offset: at, bytes: bytes.len() }.pack());
            let len = self
                .announce(Step::Write(self.handle.id), at..at.saturating_add(bytes.len() as u64))?
                .change(event, bytes, |disk| disk.write_some(self.handle.id, at, bytes))?;
            self.touch();
            if io.has(libc::O_DSYNC) {
                self.sync(Some(at..at + len as u64)).await?;
            }
            if io.offset.is_none() {
                self.position.set(at + len as u64);
            }
            Ok(len)
        })
    }

    fn set_len(&self, len: u64) -> Waiting<'_> {
        Box::pin(async move {
            let _turn = self.inode.turn.lock().await;
            self.volume().wait(Work::Name).await;
            self.make_room(len..len)?;
            let event = Some(events::DiskSetLen { bytes: len }.pack());
            self.announce(Step::Resize(self.handle.id), len..len)?;
            self.volume().change(event, &[], |disk| disk.resize(self.handle.id, len))?;
            self.touch();
            Ok(0)
        })
    }

    fn allocate(&self, bytes: Range<u64>) -> Waiting<'_> {
        Box::pin(async move {
            let _turn = self.inode.turn.lock().await;
            self.volume().wait(Work::Name).await;
            self.make_room(bytes.clone())?;
            let event = Some(events::DiskSetLen { bytes: bytes.end.max(self.len()?) }.pack());
            self.announce(Step::Resize(self.handle.id), bytes.clone())?;
            self.volume().change(event, &[], |disk| disk.allocate(self.handle.id, bytes))?;
            self.touch();
            Ok(0)
        })
    }

    fn sync(&self, bytes: Option<Range<u64>>) -> Waiting<'_> {
        let done = |changes| events::DiskSync { changes }.pack();
        Box::pin(async move {
            self.volume()
                .sync(Some(self.handle.id), done, |disk| disk.sync_some(self.handle.id, bytes))
                .await?;
            let cache =
                self.inode.page_cache.borrow().upgrade().filter(|_| !self.volume().is_memory());
            // The sync has collected all stores.
            cache.inspect(|cache| cache.stores.clear());
            Ok(0)
        })
    }

    fn map(&self, open: &Rc<Open>) -> Result<Backing<'_>> {
        if let Some(real) = self.lender() {
            return Ok(Backing::Real(real, &self.path));
        }
        let (cache, open) = (PageCache::of(&self.inode)?, Rc::clone(open));
        Ok(Backing::Pages(Pages {
            host: cache.host.clone(),
            stores: Some(Rc::clone(&cache.stores)),
            owner: Box::new(MappedFile { cache, open }),
        }))
    }

    fn locks(&self) -> Option<&Locks> {
        Some(&self.inode.locks)
    }
}
