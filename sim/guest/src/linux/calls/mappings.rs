//! `mmap` and its relatives.
//!
//! A mapping of a file on the disk is a copy. A shared one sees each `write` at once. What the
//! guest stores in it reaches the file at the next read, sync or `munmap`, and is lost with the
//! process before that.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use libc::{EINVAL, MAP_FIXED, MAP_SHARED, PROT_READ, PROT_WRITE};
use starling_world::fs::File;
use starling_world::system;

use super::super::memory::{PAGE, pages};
use super::super::thread::Thread;
use super::super::{Result, errno, require};
use super::files::{DiskFile, Inode};
use super::host::{Contents, ReadOnly, Special};

#[derive(Default)]
pub(super) struct State {
    shared: RefCell<Vec<Rc<Shared>>>,
}

/// A shared mapping of a file on the disk.
struct Shared {
    addresses: Range<u64>,
    offset: u64,
    file: File,
    inode: Rc<Inode>,
    /// What the file has of the mapped bytes. Beyond its end that is zeros.
    stored: RefCell<Vec<u8>>,
}

impl Shared {
    fn len(&self) -> u64 {
        self.addresses.end - self.addresses.start
    }

    fn overlaps(&self, at: u64, len: u64) -> bool {
        self.addresses.start < at.saturating_add(pages(len)) && at < self.addresses.end
    }

    /// The part of it that is at these `addresses`.
    fn part(&self, addresses: Range<u64>) -> Option<Rc<Self>> {
        let addresses =
            addresses.start.max(self.addresses.start)..addresses.end.min(self.addresses.end);
        let skipped = addresses.start - self.addresses.start;
        let len = addresses.end.checked_sub(addresses.start).filter(|len| *len > 0)? as usize;
        let stored =
            self.stored.borrow().iter().skip(skipped as usize).take(len).copied().collect();
        let (file, inode) = (self.file.clone(), Rc::clone(&self.inode));
        Some(Rc::new(Self {
            addresses,
            offset: self.offset + skipped,
            file,
            inode,
            stored: RefCell::new(stored),
        }))
    }
}

fn shared(t: &Thread, is_wanted: impl Fn(&Shared) -> bool) -> Vec<Rc<Shared>> {
    t.process.calls.mappings.shared.borrow().iter().filter(|one| is_wanted(one)).cloned().collect()
}

pub(super) async fn map(
    t: &Thread,
    [at, len, protection, flags, number, offset]: [u64; 6],
) -> Result {
    let (memory, protection, flags) = (&t.process.memory, protection as i32, flags as i32);
    require(len > 0 && offset.is_multiple_of(PAGE), EINVAL)?;
    require(flags & (libc::MAP_HUGETLB | libc::MAP_32BIT) == 0, libc::ENOMEM)?;
    require(flags & libc::MAP_FIXED_NOREPLACE == 0, libc::EEXIST)?;
    let at = (flags & MAP_FIXED != 0).then_some(at);
    if let Some(at) = at {
        forget(t, at, len).await?;
    }
    if flags & libc::MAP_ANONYMOUS != 0 {
        return memory.map(at, len, protection, None);
    }
    let (open, is_shared) = (t.process.descriptors.get(number)?, flags & MAP_SHARED != 0);
    require(
        open.is_readable() && (open.is_writable() || !is_shared || protection & PROT_WRITE == 0),
        libc::EACCES,
    )?;
    let bytes = match (open.get::<DiskFile>(), open.get::<ReadOnly>()) {
        (Some(file), _) => file.read(t, Some(offset), pages(len) as usize).await?,
        (_, Some(ReadOnly { contents: Contents::Real(file, path), .. })) => {
            let start = memory.map(at, len, protection, Some((file, offset)))?;
            if offset == 0 && memory.read(start) == Ok(*b"\x7fELF") {
                t.process.note_image(start, len, path);
            }
            return Ok(start);
        }
        (_, Some(text)) => text.read(Some(offset), pages(len) as usize)?,
        _ if matches!(open.get(), Some(Special::Zero)) => Vec::new(),
        _ => return errno(libc::ENODEV),
    };
    let start = memory.map(at, len, PROT_READ | PROT_WRITE, None)?;
    memory.write_bytes(start, &bytes)?;
    memory.protect(start, len, protection)?;
    if let Some(DiskFile { file, inode, .. }) = open.get().filter(|_| is_shared) {
        let (addresses, file, inode) = (start..start + pages(len), file.clone(), Rc::clone(inode));
        let mapping = Shared { addresses, offset, file, inode, stored: bytes.into() };
        t.process.calls.mappings.shared.borrow_mut().push(Rc::new(mapping));
    }
    Ok(start)
}

pub(super) async fn unmap(t: &Thread, at: u64, len: u64) -> Result {
    forget(t, at, len).await?;
    t.process.memory.unmap(at, len).map(|()| 0)
}

/// Writes back the shared mappings at these addresses, and ends them there.
async fn forget(t: &Thread, at: u64, len: u64) -> Result<()> {
    require(at.is_multiple_of(PAGE), EINVAL)?;
    for mapping in shared(t, |one| one.overlaps(at, len)) {
        // `munmap` has no way to tell of an error of the disk.
        store(t, &mapping).await.ok();
        let all = &mut *t.process.calls.mappings.shared.borrow_mut();
        all.retain(|one| !Rc::ptr_eq(one, &mapping));
        all.extend(
            [0..at, at.saturating_add(pages(len))..u64::MAX]
                .into_iter()
                .filter_map(|rest| mapping.part(rest)),
        );
    }
    Ok(())
}

pub(super) async fn sync(t: &Thread, at: u64, len: u64, flags: i32) -> Result {
    require(at.is_multiple_of(PAGE), EINVAL)?;
    for mapping in shared(t, |one| one.overlaps(at, len)) {
        store(t, &mapping).await?;
        if flags & libc::MS_SYNC != 0 {
            mapping.file.sync_data().await?;
        }
    }
    Ok(0)
}

/// Only the advice that frees pages has an effect.
pub(super) fn advise(t: &Thread, at: u64, len: u64, advice: i32) -> Result {
    let frees = [libc::MADV_DONTNEED, libc::MADV_FREE].contains(&advice) && len > 0;
    if frees && shared(t, |one| one.overlaps(at, len)).is_empty() {
        t.process.memory.discard(at, len)?;
    }
    Ok(0)
}

/// Writes to the file what the guest has stored in its mappings.
pub(super) async fn write_back(t: &Thread, inode: &Rc<Inode>) -> Result<()> {
    for mapping in shared(t, |one| Rc::ptr_eq(&one.inode, inode)) {
        store(t, &mapping).await?;
    }
    Ok(())
}

async fn store(t: &Thread, mapping: &Shared) -> Result<()> {
    let len =
        system::file_metadata(&mapping.file)?.len.saturating_sub(mapping.offset).min(mapping.len())
            as usize;
    mapping.stored.borrow_mut().resize(len, 0);
    for start in (0..len).step_by(PAGE as usize) {
        let page = start..len.min(start + PAGE as usize);
        let changed = |now: &[u8]| {
            (mapping.stored.borrow().get(page.clone()) != Some(now)).then(|| now.to_vec())
        };
        if let Ok(Some(bytes)) =
            t.process.memory.with(mapping.addresses.start + start as u64, page.len(), changed)
        {
            show(t, &mapping.inode, mapping.offset + start as u64, &bytes);
            mapping.file.write_all_at(mapping.offset + start as u64, bytes.into()).await?;
        }
    }
    Ok(())
}

/// Shows in the mappings of a file that it has `bytes` at `offset`.
pub(super) fn show(t: &Thread, inode: &Rc<Inode>, offset: u64, bytes: &[u8]) {
    for mapping in shared(t, |one| Rc::ptr_eq(&one.inode, inode)) {
        let start = offset.max(mapping.offset);
        let end = (offset + bytes.len() as u64).min(mapping.offset + mapping.len());
        if start < end && end <= starling_world::disk::FILE_BYTES_MAX {
            let part = &bytes[(start - offset) as usize..(end - offset) as usize];
            let (within, mut stored) =
                ((start - mapping.offset) as usize, mapping.stored.borrow_mut());
            let len = stored.len().max(within + part.len());
            stored.resize(len, 0);
            stored[within..][..part.len()].copy_from_slice(part);
            t.process.memory.force(mapping.addresses.start + within as u64, part).ok();
        }
    }
}

/// Shows in the mappings of a file that it ends after `len` bytes.
pub(super) fn cut(t: &Thread, inode: &Rc<Inode>, len: u64) {
    for mapping in shared(t, |one| Rc::ptr_eq(&one.inode, inode)) {
        let (kept, mut stored) = (len.saturating_sub(mapping.offset), mapping.stored.borrow_mut());
        let zeros = vec![0; stored.len().saturating_sub(kept as usize)];
        t.process.memory.force(mapping.addresses.start + kept, &zeros).ok();
        stored.truncate(kept as usize);
    }
}
