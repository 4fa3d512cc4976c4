//! Reads, writes and syncs as the file systems of Linux do them. Guests use these calls, and the
//! facade does not. They add:
//!
//! - **Short writes.** A write that has stored some bytes returns their number, not an error.
//! - **Holes.** Whole blocks that were skipped take no space, so filling one can meet ENOSPC.
//! - **Failed syncs** are reported once to each handle that was open. The lost pages stay in the
//!   page cache for a while, and are then evicted: readers see the older bytes again.
//! - **Mappings.** The page cache of a mapped file has a [`Mirror`], which programs change without
//!   a call. A page that differs counts as written when a call looks at it, and at a crash.
//! - **Garbage** in the new blocks of a torn append, if [`Disk::expose_garbage`] asks for it.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use rand::{Rng, RngExt as _};

use super::faults::{Kind, errno, os_error};
use super::file::FileBody;
use super::names::{Body, InodeId};
use super::sparse::Holes;
use super::{Disk, Fate, HandleId, SECTOR_BYTES, SPARSE_BYTES_MAX, Synced};

/// The size of a block of the file system, and of a page of memory.
const BLOCK: usize = 4_096;

/// A mirror is compared in parts of this size.
const COMPARED_BYTES: usize = 16 * BLOCK;

/// A copy of a file's page cache that programs have mapped. It is as long as the file.
pub trait Mirror: Debug + Send + Sync {
    /// Fills `bytes` with what is at `offset`.
    fn read(&self, offset: usize, bytes: &mut [u8]);
    /// Puts `bytes` at `offset`.
    fn write(&self, offset: usize, bytes: &[u8]);
    /// Cuts it, or extends it with zeros.
    fn resize(&self, len: usize);
    /// The parts of `bytes` that programs may have changed, in order. Each begins with a page.
    fn changed(&self, bytes: Range<usize>) -> Vec<Range<usize>> {
        vec![bytes]
    }
}

/// What these calls keep for one file.
#[derive(Clone, Debug, Default)]
pub(super) struct Extras {
    /// The blocks that take no space. Each lies wholly within the file.
    pub(super) holes: Holes,
    /// The pages that a failed sync has lost, and that readers still see.
    pub(super) lost: BTreeSet<usize>,
    /// The reads after which those pages are evicted.
    reads_left: u32,
    pub(super) failed_syncs: u64,
    pub(super) mirror: Option<Arc<dyn Mirror>>,
    /// The bytes of the mirror that programs may have changed.
    writable: Range<usize>,
}

impl Extras {
    pub(super) fn hole_bytes(&self) -> usize {
        self.holes.count() * BLOCK
    }

    pub(super) fn hole_bytes_in(&self, bytes: Range<usize>) -> usize {
        self.holes.among(blocks(bytes)).map(|hole| hole.len() * BLOCK).sum()
    }

    /// Notes that the file has `len` bytes now, and had `before`.
    pub(super) fn resized(&mut self, before: usize, len: usize) {
        self.holes.remove(len / BLOCK..usize::MAX);
        self.lost.split_off(&len.div_ceil(BLOCK));
        if let Some(mirror) = &self.mirror {
            mirror.resize(len);
            // A store behind the end of the file, in its last page, is not kept.
            let tail = len.min(before.next_multiple_of(BLOCK)).saturating_sub(before);
            mirror.write(before, &[0; BLOCK][..tail]);
        }
    }

    /// Notes that the page cache has `bytes` at `offset` now.
    pub(super) fn written(&mut self, offset: usize, bytes: &[u8]) {
        if self.holes.count() > 0 {
            self.fill(offset..offset + bytes.len());
        }
        if let Some(mirror) = &self.mirror {
            mirror.write(offset, bytes);
        }
    }

    fn fill(&mut self, bytes: Range<usize>) {
        self.holes.remove(blocks(bytes));
    }

    /// Forgets what a power failure ends. The file has `len` bytes afterwards.
    pub(super) fn restart(&mut self, len: usize) {
        *self = Self { holes: std::mem::take(&mut self.holes), ..Self::default() };
        self.resized(len, len);
    }
}

impl Disk {
    /// Like [`Disk::read`].
    ///
    /// # Errors
    /// Like [`Disk::read`].
    pub fn read_some(&mut self, handle: HandleId, offset: u64, len: usize) -> io::Result<Bytes> {
        let id = self.inode_of(handle)?;
        self.collect(id, offset as usize..(offset as usize).saturating_add(len));
        let extras = &mut self.file_mut(id)?.extras;
        if !extras.lost.is_empty() {
            extras.reads_left = extras.reads_left.saturating_sub(1);
            if extras.reads_left == 0 {
                self.evict(id)?;
            }
        }
        self.read(handle, offset, len)
    }

    /// Writes as much of `data` as it can, and returns how much that is.
    ///
    /// # Errors
    /// `StorageFull`, EIO, `FileTooLarge`, EBADF. Nothing was written then.
    pub fn write_some(&mut self, handle: HandleId, offset: u64, data: &[u8]) -> io::Result<usize> {
        let id = self.writable(handle)?;
        if offset >= SPARSE_BYTES_MAX {
            return Err(os_error(errno::EFBIG));
        }
        let start = offset as usize;
        let wanted = start..(start + data.len()).min(SPARSE_BYTES_MAX as usize);
        self.collect(id, wanted.clone());
        let (mut len, mut error) = (self.room_end(id, wanted)? - start, errno::ENOSPC);
        self.counters.writes += 1;
        self.counters.full += u64::from(len == 0);
        if let Some(reached) = self.faults.write_fails(len) {
            (len, error) = (reached, errno::EIO);
            self.counters.write_errors += 1;
        }
        if len == 0 {
            return Err(os_error(error));
        }
        let (seq, is_lost) = (self.next(), self.faults.write_is_lost());
        self.counters.lost_writes += u64::from(is_lost);
        self.change(id, |file| {
            let skipped = file.cached.len().div_ceil(BLOCK)..start / BLOCK;
            file.write(seq, start, Bytes::copy_from_slice(&data[..len]), !is_lost);
            file.extras.holes.add(skipped);
        })?;
        // The kernel writes whole pages, so a lost page that is dirty again is written after all.
        let lost = &self.file_mut(id)?.extras.lost;
        let again: Vec<usize> = lost.range(blocks(start..start + len)).copied().collect();
        for page in again {
            let cached = &self.file_mut(id)?.cached;
            let bytes = cached.read(bytes_of(page, cached.len())).into();
            self.store(id, page, bytes);
        }
        Ok(len)
    }

    /// Cuts the file to `len` bytes, or extends it with a hole.
    ///
    /// # Errors
    /// `FileTooLarge`, EBADF.
    pub fn resize(&mut self, handle: HandleId, len: u64) -> io::Result<()> {
        let id = self.writable(handle)?;
        if len > SPARSE_BYTES_MAX {
            return Err(os_error(errno::EFBIG));
        }
        let seq = self.next();
        if len != self.inode(id).len() {
            self.note_truncation(id, seq, len);
        }
        self.change(id, |file| {
            let skipped = file.cached.len().div_ceil(BLOCK)..len as usize / BLOCK;
            file.set_len(seq, len as usize);
            file.extras.holes.add(skipped);
        })
    }

    /// Takes the space for these bytes, and extends the file if it ends before them.
    ///
    /// # Errors
    /// `StorageFull`, `FileTooLarge`, EBADF. Nothing changed then.
    pub fn allocate(&mut self, handle: HandleId, bytes: Range<u64>) -> io::Result<()> {
        let id = self.writable(handle)?;
        if bytes.end > SPARSE_BYTES_MAX {
            return Err(os_error(errno::EFBIG));
        }
        let wanted = bytes.start as usize..bytes.end as usize;
        if self.room_end(id, wanted.clone())? < wanted.end {
            self.counters.full += 1;
            return Err(os_error(errno::ENOSPC));
        }
        self.resize(handle, bytes.end.max(self.inode(id).len()))?;
        self.change(id, |file| file.extras.fill(wanted))
    }

    /// Syncs a folder, a file, or the `bytes` of a file. It also fails if another handle's sync has
    /// failed since this one was opened or last synced.
    ///
    /// # Errors
    /// EBADF. A failure of the device is [`Synced::Failed`].
    pub fn sync_some(&mut self, handle: HandleId, bytes: Option<Range<u64>>) -> io::Result<Synced> {
        let id = self.inode_of(handle)?;
        self.collect(id, 0..usize::MAX);
        let range = bytes.map(|bytes| (bytes.start as usize, (bytes.end - bytes.start) as usize));
        let synced = self.sync_inode(id, range);
        if self.inode(id).is_dir() {
            return Ok(synced);
        }
        if matches!(synced, Synced::Done(1..)) {
            self.note_synced_version(id);
        }
        if matches!(synced, Synced::Failed(..)) {
            let reads = 1 << self.faults.rng(Kind::Eviction).random_range(0..10);
            self.file_mut(id)?.note_failed_sync(reads);
        }
        let failures = self.file_mut(id)?.extras.failed_syncs;
        let is_news = self.report_failed_syncs(handle, failures);
        Ok(match synced {
            Synced::Done(_) if is_news => Synced::Failed(os_error(errno::EIO), Fate::default()),
            Synced::Done(_) | Synced::Failed(..) => synced,
        })
    }

    /// Makes everything on the disk durable.
    pub fn sync_everything(&mut self) {
        self.collect_all();
        self.changed();
        self.sync_all();
        self.inodes.values_mut().for_each(|inode| inode.synced_ns = Some(self.now_ns));
    }

    /// Fills `mirror`, which is empty, and keeps it equal to the file. `None` ends that.
    ///
    /// # Errors
    /// EBADF, `IsADirectory`.
    pub fn set_mirror(
        &mut self,
        handle: HandleId,
        mirror: Option<Arc<dyn Mirror>>,
    ) -> io::Result<()> {
        let id = self.inode_of(handle)?;
        self.collect(id, 0..usize::MAX);
        let file = self.file_mut(id)?;
        if let Some(mirror) = &mirror {
            file.copy_to(&**mirror);
        }
        (file.extras.mirror, file.extras.writable) = (mirror, 0..0);
        Ok(())
    }

    /// Notes that programs may change these `bytes` of the file's mirror from now on.
    ///
    /// # Errors
    /// EBADF, `IsADirectory`.
    pub fn allow_stores(&mut self, handle: HandleId, bytes: Range<u64>) -> io::Result<()> {
        let id = self.inode_of(handle)?;
        let known = &mut self.file_mut(id)?.extras.writable;
        let (start, end) = (bytes.start as usize, bytes.end as usize);
        *known =
            if known.end == 0 { start..end } else { known.start.min(start)..known.end.max(end) };
        Ok(())
    }

    /// Counts what programs have stored in these `bytes` of the file's mirror as written now.
    ///
    /// # Errors
    /// EBADF.
    pub fn collect_stores(&mut self, handle: HandleId, bytes: Range<u64>) -> io::Result<()> {
        let id = self.inode_of(handle)?;
        self.collect(id, bytes.start as usize..bytes.end as usize);
        Ok(())
    }

    /// Returns the bytes that readers of the file see, whatever faults are active.
    ///
    /// # Errors
    /// EBADF, `IsADirectory`.
    pub fn contents(&mut self, handle: HandleId) -> io::Result<&[u8]> {
        let id = self.inode_of(handle)?;
        self.collect(id, 0..usize::MAX);
        self.lent = self.file_mut(id)?.cached.to_vec();
        Ok(&self.lent)
    }

    /// Sets whether a torn append may hold garbage, as on ext4 with `data=writeback`.
    pub fn expose_garbage(&mut self, is_on: bool) {
        self.exposes_garbage = is_on;
    }

    /// Sets whether a torn append is cut short, so that the file has no zeros in place of its data.
    pub fn order_appends(&mut self, is_on: bool) {
        self.orders_appends = is_on;
    }
}

static ZEROS: [u8; COMPARED_BYTES] = [0; COMPARED_BYTES];

impl Disk {
    /// Counts the stores to all mirrors as written.
    pub(super) fn collect_all(&mut self) {
        for id in self.open_inodes() {
            self.collect(id, 0..usize::MAX);
        }
    }

    /// Ends all mirrors. What was stored in them stays in the page cache.
    pub(super) fn end_mirrors(&mut self) {
        for id in self.open_inodes() {
            self.collect(id, 0..usize::MAX);
            if let Ok(file) = self.file_mut(id) {
                file.extras.mirror = None;
            }
        }
    }

    /// Writes each page with these `bytes` that differs in the mirror.
    fn collect(&mut self, id: InodeId, bytes: Range<usize>) {
        let Body::File(file) = &self.inode(id).body else { return };
        let Some(mirror) = &file.extras.mirror else { return };
        let (len, writable) = (file.cached.len(), &file.extras.writable);
        let pages = blocks(bytes.start.max(writable.start)..bytes.end.min(writable.end).min(len));
        let (first, end) = (pages.start * BLOCK, len.min(pages.end * BLOCK));
        let (mut seen, mut changed, mut copies) = (Vec::new(), Vec::new(), Vec::new());
        let steps =
            |part: Range<usize>| part.clone().step_by(COMPARED_BYTES).map(move |at| (at, part.end));
        for (start, end) in mirror.changed(first..end).into_iter().flat_map(steps) {
            seen.resize(COMPARED_BYTES.min(end - start), 0);
            mirror.read(start, &mut seen);
            for (page, now) in (start / BLOCK..).zip(seen.chunks(BLOCK)) {
                if *now != file.cached.read(bytes_of(page, len)) {
                    changed.push((page, copies.len()..copies.len() + now.len()));
                    copies.extend_from_slice(now);
                }
            }
        }
        let copies = Bytes::from(copies);
        for (page, bytes) in changed {
            self.store(id, page, copies.slice(bytes));
        }
    }

    /// Makes a page dirty with these bytes. The mirror has them already, and it may belong to the
    /// disk of which this one is a copy.
    fn store(&mut self, id: InodeId, page: usize, bytes: Bytes) {
        let seq = self.next();
        let stored = self.change(id, |file| {
            let mirror = file.extras.mirror.take();
            file.extras.lost.remove(&page);
            file.write(seq, page * BLOCK, bytes, true);
            file.extras.mirror = mirror;
        });
        assert!(stored.is_ok(), "only a file has pages");
    }

    /// Replaces the pages that a failed sync has lost by what the device has.
    pub(super) fn evict(&mut self, id: InodeId) -> io::Result<()> {
        self.collect(id, 0..usize::MAX);
        let file = self.file_mut(id)?;
        for page in std::mem::take(&mut file.extras.lost) {
            let (bytes, old) = (bytes_of(page, file.cached.len()), file.durable_page(page));
            file.cached.write(bytes.start, &old[..bytes.len()]);
            file.extras.written(bytes.start, &old[..bytes.len()]);
        }
        Ok(())
    }

    /// Returns where the space on the disk ends for a write of the `wanted` bytes.
    fn room_end(&mut self, id: InodeId, wanted: Range<usize>) -> io::Result<usize> {
        let Some(capacity) = self.faults.capacity else { return Ok(wanted.end) };
        let mut free = capacity.saturating_sub(self.used).min(SPARSE_BYTES_MAX) as usize;
        let file = self.file_mut(id)?;
        for hole in file.extras.holes.among(blocks(wanted.clone())).flatten() {
            match free.checked_sub(BLOCK) {
                Some(left) => free = left,
                None => return Ok(wanted.start.max(hole * BLOCK)),
            }
        }
        let len = file.cached.len();
        let skipped = (wanted.start / BLOCK).saturating_sub(len.div_ceil(BLOCK)) * BLOCK;
        Ok((len + skipped + free).clamp(wanted.start, wanted.end))
    }
}

impl FileBody {
    /// Makes `mirror` equal to the page cache.
    pub(super) fn copy_to(&self, mirror: &dyn Mirror) {
        mirror.resize(0);
        mirror.resize(self.cached.len());
        for (at, part) in self.cached.parts().filter(|(_, part)| !ZEROS.starts_with(part)) {
            mirror.write(at, part);
        }
    }

    fn note_failed_sync(&mut self, reads_left: u32) {
        let len = self.cached.len();
        let is_lost = |page: &usize| {
            let bytes = bytes_of(*page, len);
            self.cached.read(bytes.clone()) != self.durable_page(*page)[..bytes.len()]
        };
        let parts = self.cached.parts().chain(self.durable.parts());
        self.extras.lost =
            parts.flat_map(|(at, part)| blocks(at..at + part.len())).filter(is_lost).collect();
        self.extras.reads_left = reads_left;
        self.extras.failed_syncs += 1;
    }

    fn durable_page(&self, page: usize) -> [u8; BLOCK] {
        let (mut bytes, known) =
            ([0; BLOCK], &self.durable.read(bytes_of(page, self.durable.len())));
        bytes[..known.len()].copy_from_slice(known);
        bytes
    }

    /// Like [`FileBody::resolve`]. A new block that an append has not reached holds garbage.
    pub(super) fn resolve_with_garbage(
        &mut self,
        rng: &mut impl Rng,
        keep: impl FnMut(u64, super::Part) -> bool,
    ) -> Fate {
        let (appends, allocated) = (self.appends(), self.durable.len().next_multiple_of(BLOCK));
        let fate = self.resolve(keep);
        for append in appends {
            let end = append.end.min(self.durable.len()).min(self.cached.len());
            let first = append.start.max(allocated) / SECTOR_BYTES * SECTOR_BYTES;
            for start in (first..end).step_by(SECTOR_BYTES) {
                let sector = start..end.min(start + SECTOR_BYTES);
                let zeros = &ZEROS[..sector.len()];
                if self.durable.read(sector.clone()) == zeros && self.cached.read(sector) != zeros {
                    let mut garbage = zeros.to_vec();
                    rng.fill(&mut garbage[..]);
                    self.durable.write(start, &garbage);
                }
            }
        }
        fate
    }
}

/// The blocks that these bytes touch.
fn blocks(bytes: Range<usize>) -> Range<usize> {
    if bytes.is_empty() { 0..0 } else { bytes.start / BLOCK..bytes.end.div_ceil(BLOCK) }
}

/// The bytes of a block in a file of `len` bytes.
fn bytes_of(block: usize, len: usize) -> Range<usize> {
    len.min(block * BLOCK)..len.min((block + 1) * BLOCK)
}
