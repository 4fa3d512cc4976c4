//! `mmap` and its relatives. A mapping of a file on the disk shows its
//! [page cache](crate::linux::fs::page_cache).

use std::ops::Range;
use std::rc::Rc;

use libc::{EACCES, EINVAL, ENOMEM, MAP_FIXED, MAP_FIXED_NOREPLACE, MAP_SHARED, PROT_WRITE};

use crate::linux::fs::file::Backing;
use crate::linux::fs::page_cache::MappedFile;
use crate::linux::memory::placement::Wish;
use crate::linux::memory::pointer::Ptr;
use crate::linux::memory::shared::Pages;
use crate::linux::memory::{PAGE, Region, pages};
use crate::linux::task::limits;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, cpu, errno, require};

/// The file that `region` shares, and the bytes of it.
fn shared_file(region: &Region) -> Option<(&MappedFile, Range<u64>)> {
    let (pages, offset) = region.pages.as_ref().filter(|_| region.is_shared)?;
    let len = region.addresses.end - region.addresses.start;
    Some((pages.owner.downcast_ref()?, *offset..offset + len))
}

/// What is mapped in the pages with these bytes.
fn regions(t: &Thread, at: u64, len: u64) -> Result<Vec<Region>> {
    require(at.is_multiple_of(PAGE), EINVAL)?;
    Ok(t.process.memory.regions(at..at.saturating_add(pages(len))))
}

pub(super) fn map(
    t: &Thread,
    (at, len): (u64, u64),
    protection: i32,
    flags: i32,
    (number, offset): (u64, u64),
) -> Result {
    let memory = &t.process.memory;
    require(len > 0 && offset.is_multiple_of(PAGE) && flags & libc::MAP_TYPE != 0, EINVAL)?;

    require(flags & MAP_FIXED_NOREPLACE == 0 || memory.is_free(at, len), libc::EEXIST)?;
    let at = match at & !(PAGE - 1) {
        _ if flags & (MAP_FIXED | MAP_FIXED_NOREPLACE) != 0 => Wish::Fixed(at),
        at if flags & libc::MAP_32BIT != 0
            && (at == 0 || at.saturating_add(len) > 2 << 30 || !memory.is_free(at, len)) =>
        {
            Wish::Low
        }
        0 => Wish::Anywhere,
        at => Wish::Hint(at),
    };
    limits::allow_memory(&t.process, if flags & MAP_FIXED == 0 { len } else { 0 }, protection)?;

    let is_shared = flags & MAP_SHARED != 0;
    let zeros = || {
        let start = match is_shared {
            true => {
                let zeros = Pages::new(pages(len)).map_err(|_| Error::Errno(ENOMEM))?;
                memory.map_pages(at, len, protection, &zeros, 0, true)
            }
            false => memory.map(at, len, protection, None),
        }?;
        note_generated_code(t, (start, len), protection);
        Ok(start)
    };
    if flags & libc::MAP_ANONYMOUS != 0 {
        return zeros();
    }
    let open = t.process.descriptors.get(number)?;
    let stores = is_shared && protection & PROT_WRITE != 0;
    require(open.is_readable() && (open.is_writable() || !stores), EACCES)?;
    require(offset.checked_add(pages(len)).is_some_and(|end| end as i64 >= 0), libc::EOVERFLOW)?;
    match open.file.map(&open)? {
        Backing::Zeros => zeros(),
        Backing::Pages(shown) => {
            let shown = Rc::new(shown);
            let start = memory.map_pages(at, len, protection, &shown, offset, is_shared)?;
            if is_shared {
                note_generated_code(t, (start, len), protection);
            } else if protection & libc::PROT_EXEC != 0 {
                cpu::disarm(memory, &shown.file(), offset, start..start + len);
            }
            Ok(start)
        }
        Backing::Real(file, path) => {
            let start = memory.map(at, len, protection, Some((&file.file(), offset)))?;
            if offset == 0 && memory.read(start) == Ok(*b"\x7fELF") {
                t.process.note_image(start, len, path);
            }
            if protection & libc::PROT_EXEC != 0 {
                cpu::disarm(memory, &file.file(), offset, start..start + len);
            }
            Ok(start)
        }
    }
}

/// Code that a guest makes may have instructions that show the host.
fn note_generated_code(t: &Thread, (at, len): (u64, u64), protection: i32) {
    if protection & libc::PROT_EXEC != 0 {
        cpu::note_generated_code(&t.process.memory, at, len);
    }
}

/// `mlock` and `munlock`. No page is ever swapped out.
pub(super) fn lock(t: &Thread, at: u64, len: u64) -> Result {
    advise(t, at & !(PAGE - 1), len.saturating_add(at % PAGE), libc::MADV_NORMAL)
}

/// `brk`.
pub(super) fn set_heap_end(t: &Thread, wanted: u64) -> u64 {
    let (memory, before) = (&t.process.memory, t.process.memory.heap_end());
    let allowed = limits::allow_memory(&t.process, wanted.saturating_sub(before), PROT_WRITE);
    allowed.map_or(before, |()| memory.set_heap_end(wanted))
}

pub(super) fn unmap(t: &Thread, at: u64, len: u64) -> Result {
    t.process.memory.unmap(at, len).map(|()| 0)
}

pub(super) fn protect(t: &Thread, at: u64, len: u64, protection: i32) -> Result {
    if len == 0 {
        return require(at.is_multiple_of(PAGE), EINVAL).map(|()| 0);
    }
    if protection & PROT_WRITE != 0 {
        for (file, _) in regions(t, at, len)?.iter().filter_map(shared_file) {
            require(file.open.is_writable(), EACCES)?;
        }
    }
    t.process.memory.protect(at, len, protection)?;
    note_generated_code(t, (at, len), protection);
    Ok(0)
}

/// `mremap`. It cannot keep the old addresses mapped.
pub(super) fn remap(
    t: &Thread,
    (from, len): (u64, u64),
    (to, new_len): (u64, u64),
    flags: i32,
) -> Result {
    const MOVES_TO: i32 = libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED;
    let remap = |to| t.process.memory.remap(from, len, to, new_len);
    limits::allow_memory(&t.process, new_len.saturating_sub(len), PROT_WRITE)?;
    match flags {
        0 => remap(Wish::Fixed(from)),
        libc::MREMAP_MAYMOVE => remap(Wish::Fixed(from)).or_else(|_| remap(Wish::Anywhere)),
        MOVES_TO if to != from => remap(Wish::Fixed(to)),
        _ => errno(EINVAL),
    }
}

/// `msync`. It makes only these pages durable.
pub(super) async fn sync(t: &Thread, at: u64, len: u64, flags: i32) -> Result {
    let kind = flags & !libc::MS_INVALIDATE;
    require([0, libc::MS_ASYNC, libc::MS_SYNC].contains(&kind), EINVAL)?;
    let regions = regions(t, at, len)?;
    for (mapped, bytes) in regions.iter().filter_map(shared_file) {
        mapped.cache.collect_stores(bytes.clone())?;
        if kind == libc::MS_SYNC && mapped.open.is_writable() {
            mapped.open.file.sync(Some(bytes)).await?;
        }
    }
    require(mapped_bytes(&regions) == pages(len), ENOMEM).map(|()| 0)
}

fn mapped_bytes(regions: &[Region]) -> u64 {
    regions.iter().map(|region| region.addresses.end - region.addresses.start).sum()
}

pub(super) fn advise(t: &Thread, at: u64, len: u64, advice: i32) -> Result {
    let memory = &t.process.memory;
    match advice {
        _ if len == 0 => return require(at.is_multiple_of(PAGE), EINVAL).map(|()| 0),
        libc::MADV_DONTNEED | libc::MADV_DONTNEED_LOCKED | libc::MADV_FREE => {
            memory.discard(at, len)?
        }
        libc::MADV_DONTFORK | libc::MADV_DOFORK | libc::MADV_WIPEONFORK | libc::MADV_KEEPONFORK => {
            memory.set_inheritance(at, len, advice)?
        }
        _ => {}
    }
    memory.mapped_end(at, len).map(|_| 0)
}

/// `mincore`. Every page that is mapped is in memory.
pub(super) fn residency(t: &Thread, at: u64, len: u64, to: Ptr<'_, u8>) -> Result {
    require(mapped_bytes(&regions(t, at, len)?) == pages(len), ENOMEM)?;
    to.write_array(&vec![1; (pages(len) / PAGE) as usize])
}
