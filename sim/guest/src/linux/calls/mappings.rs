//! `mmap` and its relatives. A mapping of a file on the disk shows its
//! [page cache](super::page_cache).

use std::ops::Range;
use std::rc::Rc;

use libc::{EACCES, EINVAL, ENOMEM, MAP_FIXED, MAP_FIXED_NOREPLACE, MAP_SHARED, PROT_WRITE};

use crate::linux::fs::descriptor::Open;
use crate::linux::fs::files::DiskFile;
use crate::linux::fs::host::{Contents, ReadOnly, Special};
use crate::linux::fs::page_cache::PageCache;
use crate::linux::memory::shared::{HostFile, Pages};
use crate::linux::memory::{PAGE, Region, pages};
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

/// What a mapping of a file on the disk keeps alive.
struct MappedFile {
    cache: Rc<PageCache>,
    open: Rc<Open>,
}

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

pub(crate) fn map(t: &Thread, [at, len, protection, flags, number, offset]: [u64; 6]) -> Result {
    let (memory, protection, flags) = (&t.process.memory, protection as i32, flags as i32);
    require(len > 0 && offset.is_multiple_of(PAGE) && flags & libc::MAP_TYPE != 0, EINVAL)?;
    require(flags & (libc::MAP_HUGETLB | libc::MAP_32BIT) == 0, ENOMEM)?;
    require(flags & MAP_FIXED_NOREPLACE == 0 || memory.is_free(at, len), libc::EEXIST)?;
    let at = (flags & (MAP_FIXED | MAP_FIXED_NOREPLACE) != 0).then_some(at);
    let is_shared = flags & MAP_SHARED != 0;
    let zeros = || match is_shared {
        true => {
            let zeros = Pages::new(pages(len)).map_err(|_| Error::Errno(ENOMEM))?;
            memory.map_pages(at, len, protection, &zeros, 0, true)
        }
        false => memory.map(at, len, protection, None),
    };
    if flags & libc::MAP_ANONYMOUS != 0 {
        return zeros();
    }
    let open = t.process.descriptors.get(number)?;
    let stores = is_shared && protection & PROT_WRITE != 0;
    require(open.is_readable() && (open.is_writable() || !stores), EACCES)?;
    require(offset.checked_add(pages(len)).is_some_and(|end| end as i64 >= 0), libc::EOVERFLOW)?;
    match (open.get::<DiskFile>(), open.get::<ReadOnly>()) {
        (Some(file), _) => {
            let cache = PageCache::of(&file.inode)?;
            if stores {
                cache.allow_stores(offset..offset + pages(len))?;
            }
            let host = cache.host.clone();
            let pages = Pages { host, owner: Box::new(MappedFile { cache, open }) };
            memory.map_pages(at, len, protection, &Rc::new(pages), offset, is_shared)
        }
        (_, Some(ReadOnly { contents: Contents::Real(file), path, .. })) => {
            let start = memory.map(at, len, protection, Some((&file.file(), offset)))?;
            if offset == 0 && memory.read(start) == Ok(*b"\x7fELF") {
                t.process.note_image(start, len, path);
            }
            Ok(start)
        }
        (_, Some(ReadOnly { contents: Contents::Text(bytes), .. })) => {
            let pages = Pages { host: HostFile::holding(bytes)?, owner: Box::new(()) };
            memory.map_pages(at, len, protection, &Rc::new(pages), offset, false)
        }
        _ if matches!(open.get(), Some(Special::Zero)) => zeros(),
        _ => errno(libc::ENODEV),
    }
}

pub(crate) fn unmap(t: &Thread, at: u64, len: u64) -> Result {
    t.process.memory.unmap(at, len).map(|()| 0)
}

pub(crate) fn protect(t: &Thread, at: u64, len: u64, protection: i32) -> Result {
    if len == 0 {
        return require(at.is_multiple_of(PAGE), EINVAL).map(|()| 0);
    }
    if protection & PROT_WRITE != 0 {
        for (file, bytes) in regions(t, at, len)?.iter().filter_map(shared_file) {
            require(file.open.is_writable(), EACCES)?;
            file.cache.allow_stores(bytes)?;
        }
    }
    t.process.memory.protect(at, len, protection).map(|()| 0)
}

/// `mremap`. It cannot keep the old addresses mapped.
pub(crate) fn remap(t: &Thread, [from, len, new_len, flags, to, _]: [u64; 6]) -> Result {
    const MOVES_TO: i32 = libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED;
    let remap = |to| t.process.memory.remap(from, len, to, new_len);
    let start = match flags as i32 {
        0 => remap(Some(from)),
        libc::MREMAP_MAYMOVE => remap(Some(from)).or_else(|_| remap(None)),
        MOVES_TO if to != from => remap(Some(to)),
        _ => errno(EINVAL),
    }?;
    for region in regions(t, start, new_len)?.iter().filter(|one| one.protection & PROT_WRITE != 0)
    {
        shared_file(region).map(|(file, bytes)| file.cache.allow_stores(bytes)).transpose()?;
    }
    Ok(start)
}

/// `msync`. It makes only these pages durable.
pub(crate) async fn sync(t: &Thread, at: u64, len: u64, flags: i32) -> Result {
    let kind = flags & !libc::MS_INVALIDATE;
    require([0, libc::MS_ASYNC, libc::MS_SYNC].contains(&kind), EINVAL)?;
    let regions = regions(t, at, len)?;
    for (mapped, bytes) in regions.iter().filter_map(shared_file) {
        mapped.cache.collect_stores(bytes.clone())?;
        if kind == libc::MS_SYNC && mapped.open.is_writable() {
            mapped.open.expect::<DiskFile>(EINVAL)?.sync(Some(bytes)).await?;
        }
    }
    require(mapped_bytes(&regions) == pages(len), ENOMEM).map(|()| 0)
}

fn mapped_bytes(regions: &[Region]) -> u64 {
    regions.iter().map(|region| region.addresses.end - region.addresses.start).sum()
}

/// Only the advice that frees pages has an effect.
pub(crate) fn advise(t: &Thread, at: u64, len: u64, advice: i32) -> Result {
    require(at.is_multiple_of(PAGE) && advice >= 0, EINVAL)?;
    // Callers rely on these if they succeed. An older kernel does not know them.
    require(![libc::MADV_WIPEONFORK, libc::MADV_REMOVE].contains(&advice), EINVAL)?;
    if [libc::MADV_DONTNEED, libc::MADV_FREE].contains(&advice) && len > 0 {
        t.process.memory.discard(at, len)?;
    }
    Ok(0)
}

/// `mincore`. Every page that is mapped is in memory.
pub(crate) fn residency(t: &Thread, at: u64, len: u64, to: u64) -> Result {
    require(mapped_bytes(&regions(t, at, len)?) == pages(len), ENOMEM)?;
    t.process.memory.write_bytes(to, &vec![1; (pages(len) / PAGE) as usize]).map(|()| 0)
}
