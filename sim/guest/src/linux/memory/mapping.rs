//! One mapping of a guest. It owns its pages, which are at its addresses or parked elsewhere.
//!
//! After a fork, parent and child have the same mappings. A private one is then *guarded*: it is
//! not writable, and the process that wants to change it gets a copy of its own.

use std::cell::{Cell, OnceCell};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::rc::Rc;

use libc::{MAP_ANONYMOUS, MAP_NORESERVE, MAP_PRIVATE, PROT_READ, PROT_WRITE};
use starling_world::{fence, system};

use super::addresses::{self, Spot};
use super::shared::Pages;
use super::{PAGE, pages};

pub(super) struct Mapping {
    pub(super) start: u64,
    pub(super) end: u64,
    /// As the guest has asked for it.
    pub(super) protection: i32,
    pub(super) source: Source,
    is_guarded: Cell<bool>,
    is_parked: Cell<bool>,
    spot: OnceCell<Spot>,
}

/// What the pages hold before the guest stores to them.
#[derive(Clone)]
pub(super) enum Source {
    Zeros,
    /// A real file, whose pages end at this address.
    File(u64),
    /// These pages, at the offset that is the address plus `shift`.
    Pages {
        pages: Rc<Pages>,
        shift: u64,
        is_shared: bool,
    },
}

fn checked(has_failed: bool) -> io::Result<()> {
    if has_failed { Err(io::Error::last_os_error()) } else { Ok(()) }
}

impl Mapping {
    /// Maps the free addresses `start..end`. A [`Source::File`] needs `file` and its offset.
    pub(super) fn new(
        (start, end): (u64, u64),
        protection: i32,
        source: Source,
        file: Option<(&File, u64)>,
    ) -> io::Result<Self> {
        let (flags, descriptor, offset) = match (&source, file) {
            (Source::Pages { pages, shift, is_shared }, _) => {
                let flags = if *is_shared { libc::MAP_SHARED } else { MAP_PRIVATE };
                (flags, pages.file().as_raw_fd(), start.wrapping_add(*shift))
            }
            (_, Some((file, offset))) => (MAP_PRIVATE, file.as_raw_fd(), offset),
            (_, None) => (MAP_PRIVATE | MAP_ANONYMOUS, -1, 0),
        };
        let (flags, len) = (flags | MAP_NORESERVE | libc::MAP_FIXED, (end - start) as usize);
        // SAFETY: the addresses are for guests, and no mapping has them.
        let at = unsafe { libc::mmap(start as _, len, protection, flags, descriptor, offset as _) };
        checked(at == libc::MAP_FAILED)?;
        Ok(Self::of_pages((start, end), protection, source))
    }

    /// Takes over pages that are in place.
    pub(super) fn of_pages((start, end): (u64, u64), protection: i32, source: Source) -> Self {
        let (is_guarded, is_parked, spot) = Default::default();
        Self { start, end, protection, source, is_guarded, is_parked, spot }
    }

    /// Ends this mapping, and leaves its pages in place for [`of_pages`](Self::of_pages).
    pub(super) fn into_pages(mut self) -> ((u64, u64), i32, Source) {
        self.unguard();
        let end = std::mem::replace(&mut self.end, self.start);
        ((self.start, end), self.protection, self.source.clone())
    }

    /// Moves the pages by `distance`, to free addresses.
    pub(super) fn moved_by(self, distance: u64) -> Self {
        let ((start, end), protection, source) = self.into_pages();
        let moved = |at: u64| at.wrapping_add(distance);
        must(relocate(start, end - start, moved(start)));
        let source = match source {
            Source::Zeros => Source::Zeros,
            Source::File(end) => Source::File(moved(end)),
            Source::Pages { pages, shift, is_shared } => {
                Source::Pages { pages, shift: shift.wrapping_sub(distance), is_shared }
            }
        };
        Self::of_pages((moved(start), moved(end)), protection, source)
    }

    const fn len(&self) -> u64 {
        self.end - self.start
    }

    /// The end of the pages that can be touched without SIGBUS.
    pub(super) fn backed_end(&self) -> u64 {
        match &self.source {
            Source::Zeros => self.end,
            Source::File(end) => (*end).clamp(self.start, self.end),
            Source::Pages { pages: shared, shift, .. } => {
                let left = pages(shared.len()).saturating_sub(self.start.wrapping_add(*shift));
                self.start + left.min(self.len())
            }
        }
    }

    pub(super) const fn is_shared(&self) -> bool {
        matches!(self.source, Source::Pages { is_shared: true, .. })
    }

    pub(super) fn is_guarded(&self) -> bool {
        self.is_guarded.get()
    }

    /// Makes a store fault, if it is private and writable.
    pub(super) fn guard(&self) {
        if !self.is_shared() && self.protection & PROT_WRITE != 0 && !self.is_guarded.replace(true)
        {
            self.restore_protection();
        }
    }

    pub(super) fn unguard(&self) {
        if self.is_guarded.replace(false) {
            self.restore_protection();
        }
    }

    pub(super) fn restore_protection(&self) {
        let denied = if self.is_guarded() { PROT_WRITE } else { 0 };
        let readable = if self.is_guarded() { PROT_READ } else { 0 };
        must(protect(self.now_at(), self.len(), self.protection & !denied | readable));
    }

    fn now_at(&self) -> u64 {
        self.spot.get().filter(|_| self.is_parked.get()).map_or(self.start, |spot| spot.at)
    }

    pub(super) fn used_bytes(&self) -> u64 {
        touched(self.now_at(), self.len(), self.is_shared()).len() as u64 * PAGE
    }

    /// Moves the pages away from their addresses, or back.
    pub(super) fn set_parked(&self, is_parked: bool) {
        if self.is_parked.get() != is_parked {
            let spot = self.spot.get_or_init(|| {
                must(Spot::new(self.start, self.len()).ok_or(io::ErrorKind::OutOfMemory.into()))
            });
            must(relocate(self.now_at(), self.len(), if is_parked { spot.at } else { self.start }));
            self.is_parked.set(is_parked);
        }
    }

    /// Parks this mapping, and puts a copy in its place.
    pub(super) fn replace_with_copy(&self) -> Self {
        self.set_parked(true);
        let (addresses, from) = ((self.start, self.end), self.now_at());
        let (source, filled) = match self.source {
            _ if self.is_shared() => {
                return must(Self::new(addresses, self.protection, self.source.clone(), None));
            }
            Source::Zeros | Source::Pages { .. } => {
                (self.source.clone(), touched(from, self.len(), false))
            }
            // The file is closed by now.
            Source::File(_) => (
                Source::Zeros,
                (0..self.backed_end() - self.start).step_by(PAGE as usize).collect(),
            ),
        };
        let mut copy = must(Self::new(addresses, PROT_READ | PROT_WRITE, source, None));
        let is_hidden = self.protection & (PROT_READ | PROT_WRITE) == 0;
        if is_hidden {
            must(protect(from, self.len(), PROT_READ));
        }
        for offset in filled {
            let (from, to) = ((from + offset) as *const u8, (self.start + offset) as *mut u8);
            // SAFETY: one page is readable and the other is writable, in two mappings.
            unsafe { std::ptr::copy_nonoverlapping(from, to, PAGE as usize) };
        }
        if is_hidden {
            self.restore_protection();
        }
        if std::mem::replace(&mut copy.protection, self.protection) != self.protection {
            copy.restore_protection();
        }
        copy
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        if self.len() > 0 && addresses::are_ours() {
            // SAFETY: it owns the pages, and no reference to them exists.
            unsafe { libc::munmap(self.now_at() as _, self.len() as usize) };
        }
    }
}

/// Ends the run if the real machine refuses a step that a guest cannot be told of.
fn must<T>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| {
        system::fail(format!(
            "the real machine has no room for the memory of the guests: {error}. It may help to \
             raise `vm.max_map_count`."
        ))
    })
}

pub(super) fn protect(at: u64, len: u64, protection: i32) -> io::Result<()> {
    // SAFETY: callers pass pages of a guest, to which no reference exists.
    checked(unsafe { libc::mprotect(at as _, len as usize, protection) } != 0)
}

/// Moves pages to free addresses.
fn relocate(from: u64, len: u64, to: u64) -> io::Result<()> {
    in_parts(0, len, &mut |skipped, len| {
        let (flags, len) = (libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED, len as usize);
        // SAFETY: both ends are for guests, and no reference to them exists.
        let moved = unsafe { libc::mremap((from + skipped) as _, len, len, flags, to + skipped) };
        checked(moved == libc::MAP_FAILED)
    })
}

/// The kernel may keep one mapping as several, and most kernels refuse to move more than one in a
/// call. So what fails is tried in halves.
fn in_parts(
    skipped: u64,
    len: u64,
    step: &mut impl FnMut(u64, u64) -> io::Result<()>,
) -> io::Result<()> {
    match step(skipped, len) {
        Err(error) if error.raw_os_error() == Some(libc::EFAULT) && len > PAGE => {
            let half = pages(len / 2);
            in_parts(skipped, half, step).and_then(|()| in_parts(skipped + half, len - half, step))
        }
        result => result,
    }
}

/// The offsets of the pages that the guest may have stored to.
fn touched(at: u64, len: u64, is_shared: bool) -> Vec<u64> {
    /// The bits of a page that is in memory or in swap space, as proc_pid_pagemap(5) has them.
    const IS_THERE: u64 = 3 << 62;
    const IS_OF_FILE: u64 = 1 << 61;
    const STEP_BYTES: u64 = 32 << 20;
    thread_local! {
        static PAGEMAP: Option<File> = fence::lifted(|| File::open("/proc/self/pagemap").ok());
    }
    let mut offsets = Vec::new();
    for first in (0..len).step_by(STEP_BYTES as usize) {
        let mut entries = vec![0; (STEP_BYTES.min(len - first) / PAGE * 8) as usize];
        let read = |file: &File| file.read_exact_at(&mut entries, (at + first) / PAGE * 8).ok();
        if PAGEMAP.with(|file| file.as_ref().and_then(read)).is_none() {
            system::fail("guests need /proc/self/pagemap on the real machine.".into());
        }
        let entries = entries.as_chunks().0.iter().map(|entry| u64::from_ne_bytes(*entry));
        let all = (first..).step_by(PAGE as usize).zip(entries);
        let own = all
            .filter(|(_, entry)| entry & IS_THERE != 0 && (is_shared || entry & IS_OF_FILE == 0));
        offsets.extend(own.map(|(offset, _)| offset));
    }
    offsets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_that_moves_one_mapping_a_call_moves_each_page_once() {
        let (seams, mut moved) = ([3 * PAGE, 4 * PAGE, 700 * PAGE], 0);
        let mut step = |skipped, len| {
            if seams.iter().any(|seam| skipped < *seam && *seam < skipped + len) {
                return Err(io::Error::from_raw_os_error(libc::EFAULT));
            }
            assert_eq!(skipped, moved);
            moved += len;
            Ok(())
        };
        in_parts(0, 1_001 * PAGE, &mut step).unwrap();
        assert_eq!(moved, 1_001 * PAGE);
    }
}
