//! The memory of one guest: a fixed range of addresses, and what is mapped in it.
//!
//! Each access of the simulator is checked against the mappings, so a bad pointer of a guest is
//! EFAULT. References into the range live only within one call of this module, and no guest runs
//! meanwhile.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;

use libc::{EFAULT, EINVAL, ENOMEM, MAP_ANONYMOUS, MAP_NORESERVE, MAP_PRIVATE};
use libc::{PROT_NONE, PROT_READ, PROT_WRITE};

use super::{Error, Result, errno, require};

pub(super) const PAGE: u64 = 4_096;

/// Between the addresses that allocators ask for and those where Linux loads programs.
const FIRST_RANGE: u64 = 0x3000_0000_0000;
const RANGE_BYTES: u64 = 64 << 30;
const RANGES: u64 = 512;
/// The end of the range is for `brk`.
const HEAP_BYTES: u64 = 4 << 30;

/// A type of which every bit pattern is a value.
///
/// # Safety
/// It must be so. It must also have no padding, unless it is only read.
pub(super) unsafe trait Plain: Copy {
    fn zeroed() -> Self {
        // SAFETY: by the contract of the trait.
        unsafe { std::mem::zeroed() }
    }
}

macro_rules! plain {
    ($($type:ty),*) => {$(
        // SAFETY: integers and raw pointers, and C structures of them.
        unsafe impl Plain for $type {}
    )*};
}
plain!(u8, i16, u16, i32, u32, i64, u64);
plain!(libc::Elf64_Ehdr, libc::Elf64_Phdr, libc::epoll_event, libc::flock, libc::pollfd);
plain!(libc::msghdr, libc::stat, libc::statfs, libc::timespec);
// SAFETY: an array adds no padding.
unsafe impl<T: Plain, const N: usize> Plain for [T; N] {}

pub(super) struct Memory {
    start: u64,
    /// The end and the protection of each mapping, by its start.
    mappings: RefCell<BTreeMap<u64, (u64, i32)>>,
    heap_end: Cell<u64>,
}

/// Rounds up to whole pages.
pub(super) const fn pages(bytes: u64) -> u64 {
    bytes.saturating_add(PAGE - 1) & !(PAGE - 1)
}

fn mmap(
    at: u64,
    len: u64,
    protection: i32,
    flags: i32,
    file: Option<(&File, u64)>,
) -> io::Result<()> {
    let (flags, descriptor, offset) = match file {
        Some((file, offset)) => (flags, file.as_raw_fd(), offset as i64),
        None => (flags | MAP_ANONYMOUS, -1, 0),
    };
    let flags = flags | MAP_PRIVATE | MAP_NORESERVE;
    // SAFETY: callers replace only addresses of their own range, to which no reference exists.
    let mapped =
        unsafe { libc::mmap(at as _, len as usize, protection, flags, descriptor, offset) };
    if mapped == libc::MAP_FAILED { Err(io::Error::last_os_error()) } else { Ok(()) }
}

impl Memory {
    /// Takes the first free range.
    pub(super) fn new() -> io::Result<Self> {
        for start in (0..RANGES).map(|index| FIRST_RANGE + index * RANGE_BYTES) {
            match mmap(start, RANGE_BYTES, PROT_NONE, libc::MAP_FIXED_NOREPLACE, None) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
                reserved => reserved?,
            }
            RESERVED.with_borrow_mut(|all| all.push(Reservation(start)));
            let heap_end = Cell::new(start + RANGE_BYTES - HEAP_BYTES);
            return Ok(Self { start, mappings: RefCell::default(), heap_end });
        }
        Err(io::Error::other(format!("at most {RANGES} guests can run at once")))
    }

    /// Maps zeros, or a private copy of a real file. It goes to `at`, or to the first gap.
    pub(super) fn map(
        &self,
        at: Option<u64>,
        len: u64,
        protection: i32,
        file: Option<(&File, u64)>,
    ) -> Result {
        let at = at.map_or_else(|| self.gap(pages(len)), Ok)?;
        let end = self.end_of(at, len)?;
        mmap(at, end - at, protection, libc::MAP_FIXED, file)?;
        self.note(at, end, Some(protection));
        Ok(at)
    }

    pub(super) fn unmap(&self, at: u64, len: u64) -> Result<()> {
        let end = self.end_of(at, len)?;
        mmap(at, end - at, PROT_NONE, libc::MAP_FIXED, None)?;
        self.note(at, end, None);
        Ok(())
    }

    pub(super) fn protect(&self, at: u64, len: u64, protection: i32) -> Result<()> {
        let end = self.end_of(at, len)?;
        require(self.extent(at, end, PROT_NONE) >= end, ENOMEM)?;
        // SAFETY: the pages are the guest's.
        if unsafe { libc::mprotect(at as _, (end - at) as usize, protection) } != 0 {
            return Err(io::Error::last_os_error().into());
        }
        self.note(at, end, Some(protection));
        Ok(())
    }

    /// Frees the pages. They read as zeros or as their file again.
    pub(super) fn discard(&self, at: u64, len: u64) -> Result<()> {
        let end = self.end_of(at, len)?;
        // SAFETY: the pages are the guest's.
        unsafe { libc::madvise(at as _, (end - at) as usize, libc::MADV_DONTNEED) };
        Ok(())
    }

    /// Moves the end of the heap if it can, and returns that end.
    pub(super) fn set_heap_end(&self, wanted: u64) -> u64 {
        let top = self.start + RANGE_BYTES;
        let (old, new) = (pages(self.heap_end.get()), pages(wanted));
        let is_moved = (top - HEAP_BYTES..top).contains(&wanted)
            && (new <= old || self.map(Some(old), new - old, PROT_READ | PROT_WRITE, None).is_ok())
            && (new >= old || self.unmap(new, old - new).is_ok());
        if is_moved {
            self.heap_end.set(wanted);
        }
        self.heap_end.get()
    }

    /// Reads the `len` bytes at `at`.
    pub(super) fn with<T>(&self, at: u64, len: usize, read: impl FnOnce(&[u8]) -> T) -> Result<T> {
        if len == 0 {
            return Ok(read(&[]));
        }
        self.check(at, len, PROT_READ)?;
        // SAFETY: the bytes are mapped and readable.
        Ok(read(unsafe { std::slice::from_raw_parts(at as *const u8, len) }))
    }

    pub(super) fn bytes(&self, at: u64, len: usize) -> Result<Vec<u8>> {
        self.with(at, len, <[u8]>::to_vec)
    }

    /// The number of readable bytes from `at` on, up to `limit`.
    pub(super) fn readable(&self, at: u64, limit: u64) -> usize {
        (self.extent(at, at.saturating_add(limit), PROT_READ) - at).min(limit) as usize
    }

    pub(super) fn read<T: Plain>(&self, at: u64) -> Result<T> {
        self.check(at, size_of::<T>(), PROT_READ)?;
        // SAFETY: the bytes are readable, and any bytes are a `T`.
        Ok(unsafe { (at as *const T).read_unaligned() })
    }

    /// Like [`read`](Self::read), for a pointer that may be null.
    pub(super) fn read_optional<T: Plain>(&self, at: u64) -> Result<Option<T>> {
        (at != 0).then(|| self.read(at)).transpose()
    }

    pub(super) fn write<T: Plain>(&self, at: u64, value: &T) -> Result<()> {
        self.check(at, size_of::<T>(), PROT_WRITE)?;
        // SAFETY: the bytes are writable.
        unsafe { (at as *mut T).write_unaligned(*value) };
        Ok(())
    }

    /// Like [`write`](Self::write), for a pointer that may be null.
    pub(super) fn write_optional<T: Plain>(&self, at: u64, value: &T) -> Result<()> {
        if at == 0 { Ok(()) } else { self.write(at, value) }
    }

    pub(super) fn write_bytes(&self, at: u64, bytes: &[u8]) -> Result<()> {
        if !bytes.is_empty() {
            self.check(at, bytes.len(), PROT_WRITE)?;
            // SAFETY: the target is writable.
            unsafe { std::ptr::copy(bytes.as_ptr(), at as *mut u8, bytes.len()) };
        }
        Ok(())
    }

    /// Writes also where the guest may not.
    pub(super) fn force(&self, mut at: u64, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let (end, protection) = self.mapping_of(at).ok_or(Error::Errno(EFAULT))?;
            let (part, rest) = bytes.split_at(bytes.len().min((end - at) as usize));
            let (page, len) = (at & !(PAGE - 1), at % PAGE + part.len() as u64);
            self.protect(page, len, PROT_READ | PROT_WRITE)?;
            self.write_bytes(at, part)?;
            self.protect(page, len, protection)?;
            (at, bytes) = (at + part.len() as u64, rest);
        }
        Ok(())
    }

    /// Reads a C string of at most the length of a path.
    pub(super) fn text(&self, at: u64) -> Result<Vec<u8>> {
        let len = self.readable(at, libc::PATH_MAX as u64);
        let text = self.with(at, len, |bytes| {
            std::ffi::CStr::from_bytes_until_nul(bytes).map(ToOwned::to_owned)
        })?;
        let number = if len == libc::PATH_MAX as usize { libc::ENAMETOOLONG } else { EFAULT };
        text.map_or(errno(number), |text| Ok(text.into_bytes()))
    }

    fn check(&self, at: u64, len: usize, protection: i32) -> Result<()> {
        let end = at.saturating_add(len as u64);
        require(at < end && self.extent(at, end, protection) >= end, EFAULT)
    }

    /// How far the mappings from `at` on have `protection`. It stops looking at `end`.
    fn extent(&self, mut at: u64, end: u64, protection: i32) -> u64 {
        while at < end {
            match self.mapping_of(at) {
                Some((next, has)) if has & protection == protection => at = next,
                Some(_) | None => break,
            }
        }
        at
    }

    fn mapping_of(&self, at: u64) -> Option<(u64, i32)> {
        let mappings = self.mappings.borrow();
        mappings.range(..=at).next_back().map(|(_, mapping)| *mapping).filter(|(end, _)| at < *end)
    }

    /// The end of the pages with `len` bytes at `at`, which must be in the range.
    fn end_of(&self, at: u64, len: u64) -> Result {
        require(at.is_multiple_of(PAGE) && len > 0, EINVAL)?;
        let end = at.saturating_add(pages(len));
        require(at >= self.start && end <= self.start + RANGE_BYTES, ENOMEM)?;
        Ok(end)
    }

    fn gap(&self, len: u64) -> Result {
        let mut at = self.start;
        for (start, (end, _)) in &*self.mappings.borrow() {
            if start - at >= len {
                break;
            }
            at = *end;
        }
        require(at.saturating_add(len) <= self.start + RANGE_BYTES - HEAP_BYTES, ENOMEM)?;
        Ok(at)
    }

    /// Records what is at `start..end` from now on. Equal neighbours become one mapping.
    fn note(&self, mut start: u64, mut end: u64, protection: Option<i32>) {
        let mappings = &mut *self.mappings.borrow_mut();
        let touched = mappings.range(..=end).rev().take_while(|(_, mapping)| mapping.0 >= start);
        let touched: Vec<_> = touched.map(|(from, mapping)| (*from, *mapping)).collect();
        for (from, (to, had)) in touched {
            mappings.remove(&from);
            if Some(had) == protection {
                (start, end) = (start.min(from), end.max(to));
                continue;
            }
            mappings.extend((from < start).then_some((from, (start, had))));
            mappings.extend((to > end).then_some((end, (to, had))));
        }
        mappings.extend(protection.map(|protection| (start, (end, protection))));
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        let _is_freed = RESERVED.try_with(|all| all.borrow_mut().retain(|one| one.0 != self.start));
    }
}

/// The range that begins here.
struct Reservation(u64);

thread_local! {
    /// The end of a run leaks tasks that wait. The end of its thread frees their ranges.
    static RESERVED: RefCell<Vec<Reservation>> = const { RefCell::new(Vec::new()) };
}

impl Drop for Reservation {
    fn drop(&mut self) {
        // SAFETY: its `Memory` is gone, or the one thread that can use it ends.
        unsafe { libc::munmap(self.0 as _, RANGE_BYTES as usize) };
    }
}

#[cfg(test)]
mod tests {
    use rand::Rng as _;
    use starling_world::rng;

    use super::*;

    #[test]
    fn access_follows_any_sequence_of_changes() {
        let config = starling_world::Config {
            seed: 1,
            wall_start_ms: 0,
            keep_trace: starling_world::trace::Keep::Nothing,
        };
        let mut rng = starling_world::run(config, async { rng::fork("test") }).output;
        let (memory, mut model) = (Memory::new().unwrap(), [None; 24]);
        for _ in 0..2_000 {
            let (first, count) = (rng.random_range(0..16), rng.random_range(1..8));
            let (at, len) = (memory.start + first as u64 * PAGE, count as u64 * PAGE);
            let protection = [PROT_NONE, PROT_READ, PROT_READ | PROT_WRITE][rng.random_range(0..3)];
            let changed = &mut model[first..first + count];
            match rng.random_range(0..3) {
                0 => memory.unmap(at, len).map(|()| changed.fill(None)).unwrap(),
                1 => memory
                    .map(Some(at), len, protection, None)
                    .map(|_| changed.fill(Some(protection)))
                    .unwrap(),
                _ if changed.contains(&None) => {
                    assert_eq!(memory.protect(at, len, protection), errno(ENOMEM))
                }
                _ => memory
                    .protect(at, len, protection)
                    .map(|()| changed.fill(Some(protection)))
                    .unwrap(),
            }
            for (page, pair) in model.windows(2).enumerate() {
                let border = memory.start + (page as u64 + 1) * PAGE - 4;
                let allows =
                    |wanted| pair.iter().all(|has| has.is_some_and(|has| has & wanted != 0));
                assert_eq!(memory.read::<u64>(border).is_ok(), allows(PROT_READ));
                assert_eq!(memory.write(border, &1u64).is_ok(), allows(PROT_WRITE));
            }
        }
    }
}
