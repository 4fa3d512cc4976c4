//! The memory of one guest process: a fixed range of addresses, and what is mapped in it.
//!
//! A forked child needs the addresses of its parent, and all executables that are linked for fixed
//! addresses need the same ones. Such processes take turns: see [`view`].
//!
//! Each access of the simulator is checked against the mappings, so a bad pointer of a guest is
//! EFAULT. References into the range live only within one call of this module. Meanwhile no guest
//! runs, and the memory of no other process is touched.

mod addresses;
pub(crate) mod layouts;
mod mapping;
pub(crate) mod pointer;
pub(crate) mod shared;
mod view;

use std::cell::{Cell, OnceCell, Ref};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::rc::Rc;

use libc::{EFAULT, EINVAL, ENOMEM, PROT_NONE, PROT_READ, PROT_WRITE};
use starling_world::fence;

use crate::linux::{Error, Result, errno, require, unsupported};
use addresses::{LOW, RANGE_BYTES};
use layouts::Plain;
use mapping::{Mapping, Source};
use shared::Pages;
use view::{Area, View};

pub(crate) const PAGE: u64 = 4_096;

/// The end of the range is for `brk`.
const HEAP_BYTES: u64 = 4 << 30;

pub(crate) struct Memory {
    own: View,
    /// An executable that is linked for fixed addresses.
    low: OnceCell<View>,
    heap_end: Cell<u64>,
    /// An address in the stack of the first thread.
    pub(crate) stack: Cell<u64>,
}

/// A mapping, or a part of one.
pub(crate) struct Region {
    pub(crate) addresses: Range<u64>,
    pub(crate) protection: i32,
    /// What it shows, and from which offset on.
    pub(crate) pages: Option<(Rc<Pages>, u64)>,
    pub(crate) is_shared: bool,
}

/// The bytes of real memory that these processes have together, without those of real files.
pub(crate) fn used_bytes<'a>(all: impl Iterator<Item = &'a Memory>) -> u64 {
    let views = all.flat_map(|memory| memory.low.get().into_iter().chain([&memory.own]));
    let mappings: BTreeMap<_, _> =
        views.flat_map(View::mappings).map(|one| (Rc::as_ptr(&one), one)).collect();
    mappings.values().map(|one| one.used_bytes()).sum()
}

/// Rounds up to whole pages.
pub(crate) const fn pages(bytes: u64) -> u64 {
    bytes.saturating_add(PAGE - 1) & !(PAGE - 1)
}

impl Memory {
    /// Takes the first free range.
    pub(crate) fn new() -> io::Result<Self> {
        let start = addresses::take_range()?;
        let own = View::new(Area::new(start..start + RANGE_BYTES));
        let heap_end = Cell::new(start + RANGE_BYTES - HEAP_BYTES);
        Ok(Self { own, low: OnceCell::new(), heap_end, stack: Cell::new(0) })
    }

    /// The memory of a forked child. Private mappings are copied when one of the two changes them.
    pub(crate) fn fork(&self) -> Self {
        let low = self.low.get().map_or_else(OnceCell::new, |low| low.fork().into());
        Self {
            own: self.own.fork(),
            low,
            heap_end: self.heap_end.clone(),
            stack: self.stack.clone(),
        }
    }

    /// Lets the process have these `addresses` of an executable, which are outside of its range.
    pub(crate) fn allow_fixed(&self, addresses: &Range<u64>) -> Result<()> {
        thread_local!(static AREA: Rc<Area> = Area::new(LOW));
        if addresses.start < LOW.start || addresses.end > LOW.end {
            return unsupported(format!("it is linked for addresses outside of {LOW:#x?}"));
        }
        if !addresses::has_low() {
            return unsupported("the test uses its addresses: link one of the two with -pie");
        }
        self.low.get_or_init(|| View::new(AREA.with(Rc::clone)));
        Ok(())
    }

    /// Puts the mappings in place, so that the guest can run.
    pub(crate) fn enter(&self) {
        self.own.enter();
        self.low.get().inspect(|low| low.enter());
    }

    /// Makes the mapping at `at` writable if it is so for the guest, but guarded since a fork.
    /// True if it was: the guest can then repeat the instruction that has faulted.
    pub(crate) fn resolve_write(&self, at: u64) -> bool {
        let guarded = self.mapping_of(at).filter(|one| one.is_guarded()).map(|one| one.start);
        guarded.inspect(|start| self.view(at).put(self.view(at).take(*start))).is_some()
    }

    /// Maps zeros, or a private copy of a real file. It goes to `at`, or to the first gap.
    pub(crate) fn map(
        &self,
        at: Option<u64>,
        len: u64,
        protection: i32,
        file: Option<(&File, u64)>,
    ) -> Result {
        let at = at.map_or_else(|| self.gap(pages(len)), Ok)?;
        let source = match file {
            Some((file, offset)) => {
                let left = pages(fence::lifted(|| file.metadata())?.len()).saturating_sub(offset);
                Source::File(at.saturating_add(left))
            }
            None => Source::Zeros,
        };
        self.replace(at, len, |addresses| Mapping::new(addresses, protection, source, file))
    }

    /// Maps `pages` from `offset` on. If it `is_shared`, stores go to them, also after a fork.
    pub(crate) fn map_pages(
        &self,
        at: Option<u64>,
        len: u64,
        protection: i32,
        pages: &Rc<Pages>,
        offset: u64,
        is_shared: bool,
    ) -> Result {
        let at = at.map_or_else(|| self.gap(self::pages(len)), Ok)?;
        let (pages, shift) = (Rc::clone(pages), offset.wrapping_sub(at));
        let source = Source::Pages { pages, shift, is_shared };
        self.replace(at, len, |addresses| Mapping::new(addresses, protection, source, None))
    }

    fn replace(
        &self,
        at: u64,
        len: u64,
        new: impl FnOnce((u64, u64)) -> io::Result<Mapping>,
    ) -> Result {
        let end = self.end_of(at, len)?;
        self.view(at).remove(at, end);
        self.view(at).put(new((at, end))?);
        Ok(at)
    }

    pub(crate) fn unmap(&self, at: u64, len: u64) -> Result<()> {
        self.end_of(at, len).map(|end| self.view(at).remove(at, end))
    }

    pub(crate) fn protect(&self, at: u64, len: u64, protection: i32) -> Result<()> {
        let end = self.end_of(at, len)?;
        require(self.extent(at, end, PROT_NONE) >= end, ENOMEM)?;
        let mappings = self.view(at).take_all(at, end);
        let result = mapping::protect(at, end - at, protection);
        for mut one in mappings {
            one.protection = if result.is_ok() { protection } else { one.protection };
            self.view(at).put(one);
        }
        Ok(result?)
    }

    /// Frees the pages. They read as zeros, as their file or as their shared pages again.
    pub(crate) fn discard(&self, at: u64, len: u64) -> Result<()> {
        let (end, view) = (self.end_of(at, len)?, self.view(at));
        let own: Vec<Mapping> = view.within(at, end).into_iter().map(|at| view.take(at)).collect();
        // SAFETY: the pages are the guest's alone.
        unsafe { libc::madvise(at as _, (end - at) as usize, libc::MADV_DONTNEED) };
        own.into_iter().for_each(|one| view.put(one));
        Ok(())
    }

    /// Moves the `len` bytes at `from` to `to`, or to the first gap, and makes them `new_len` long.
    /// With `to == Some(from)` they stay, and grow only into free addresses.
    pub(crate) fn remap(&self, from: u64, len: u64, to: Option<u64>, new_len: u64) -> Result {
        let (end, new_len) = (self.end_of(from, len)?, pages(new_len));
        require(self.extent(from, end, PROT_NONE) >= end, EFAULT)?;
        let (to, kept) = (to.map_or_else(|| self.gap(new_len), Ok)?, new_len.min(end - from));
        let new_end = self.end_of(to, new_len)?;
        let is_private_file = |one: Ref<'_, Mapping>| matches!(one.source, Source::File(_));
        require(kept == new_len || !self.mapping_of(end - 1).is_some_and(is_private_file), ENOMEM)?;
        if to == from {
            require(new_end <= end || self.is_free(end, new_end - end), ENOMEM)?;
        } else {
            require(new_end <= from || end <= to, EINVAL)?;
            self.view(to).remove(to, new_end);
            for one in self.view(from).take_all(from, from + kept) {
                self.view(to).put(one.moved_by(to.wrapping_sub(from)));
            }
        }
        self.view(from).remove(from + kept, end);
        let last = self.mapping_of(to + kept - 1).map(|one| (one.protection, one.source.clone()));
        if let Some((protection, source)) = last.filter(|_| kept < new_len) {
            self.view(to).put(Mapping::new((to + kept, new_end), protection, source, None)?);
        }
        Ok(to)
    }

    /// True if the process may map these bytes, and has not.
    pub(crate) fn is_free(&self, at: u64, len: u64) -> bool {
        self.end_of(at, len).is_ok_and(|end| self.view(at).within(at, end).is_empty())
    }

    /// What is mapped at these addresses, in their order.
    pub(crate) fn regions(&self, Range { start, end }: Range<u64>) -> Vec<Region> {
        let region = |first: u64| {
            let (one, start) = (self.mapping_of(first)?, start.max(first));
            let pages = match &one.source {
                Source::Pages { pages, shift, .. } => {
                    Some((Rc::clone(pages), start.wrapping_add(*shift)))
                }
                Source::Zeros | Source::File(_) => None,
            };
            let (addresses, is_shared) = (start..end.min(one.end), one.is_shared());
            Some(Region { addresses, protection: one.protection, pages, is_shared })
        };
        let views = self.low.get().into_iter().chain([&self.own]).filter(|_| start < end);
        let views = views.filter(|view| start < view.area.addresses.end);
        views.flat_map(|view| view.within(start, end)).filter_map(region).collect()
    }

    /// Moves the end of the heap if it can, and returns that end.
    pub(crate) fn set_heap_end(&self, wanted: u64) -> u64 {
        let top = self.own.area.addresses.end;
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
    pub(crate) fn with<T>(&self, at: u64, len: usize, read: impl FnOnce(&[u8]) -> T) -> Result<T> {
        if len == 0 {
            return Ok(read(&[]));
        }
        self.check(at, len, PROT_READ)?;
        // SAFETY: the bytes are mapped and readable.
        Ok(read(unsafe { std::slice::from_raw_parts(at as *const u8, len) }))
    }

    pub(crate) fn bytes(&self, at: u64, len: usize) -> Result<Vec<u8>> {
        self.with(at, len, <[u8]>::to_vec)
    }

    /// The number of readable bytes from `at` on, up to `limit`.
    pub(crate) fn readable(&self, at: u64, limit: u64) -> usize {
        (self.extent(at, at.saturating_add(limit), PROT_READ) - at).min(limit) as usize
    }

    pub(crate) fn read<T: Plain>(&self, at: u64) -> Result<T> {
        self.check(at, size_of::<T>(), PROT_READ)?;
        // SAFETY: the bytes are readable, and any bytes are a `T`.
        Ok(unsafe { (at as *const T).read_unaligned() })
    }

    /// Like [`read`](Self::read), for a pointer that may be null.
    pub(crate) fn read_optional<T: Plain>(&self, at: u64) -> Result<Option<T>> {
        (at != 0).then(|| self.read(at)).transpose()
    }

    pub(crate) fn write<T: Plain>(&self, at: u64, value: &T) -> Result<()> {
        self.check(at, size_of::<T>(), PROT_WRITE)?;
        // SAFETY: the bytes are writable.
        unsafe { (at as *mut T).write_unaligned(*value) };
        Ok(())
    }

    /// Like [`write`](Self::write), for a pointer that may be null.
    pub(crate) fn write_optional<T: Plain>(&self, at: u64, value: &T) -> Result<()> {
        if at == 0 { Ok(()) } else { self.write(at, value) }
    }

    pub(crate) fn write_bytes(&self, at: u64, bytes: &[u8]) -> Result<()> {
        if !bytes.is_empty() {
            self.check(at, bytes.len(), PROT_WRITE)?;
            // SAFETY: the target is writable.
            unsafe { std::ptr::copy(bytes.as_ptr(), at as *mut u8, bytes.len()) };
        }
        Ok(())
    }

    /// Writes also where the guest may not.
    pub(crate) fn force(&self, mut at: u64, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let (end, protection) = self
                .mapping_of(at)
                .map(|one| (one.end, one.protection))
                .ok_or(Error::Errno(EFAULT))?;
            let (part, rest) = bytes.split_at(bytes.len().min((end - at) as usize));
            let (page, len) = (at & !(PAGE - 1), at % PAGE + part.len() as u64);
            self.protect(page, len, PROT_READ | PROT_WRITE)?;
            self.write_bytes(at, part)?;
            self.protect(page, len, protection)?;
            (at, bytes) = (at + part.len() as u64, rest);
        }
        Ok(())
    }

    /// Replaces code with code that does the same. Processes that have the mapping in common keep
    /// it in common, so all of them get the change.
    pub(crate) fn patch(&self, at: u64, bytes: &[u8]) -> Result<()> {
        let found = self.mapping_of(at).filter(|one| at + bytes.len() as u64 <= one.backed_end());
        let found = found.filter(|one| !one.is_shared());
        let found = found.ok_or(Error::Errno(EFAULT))?;
        mapping::protect(at & !(PAGE - 1), at % PAGE + bytes.len() as u64, PROT_READ | PROT_WRITE)?;
        // SAFETY: the target is writable.
        unsafe { std::ptr::copy(bytes.as_ptr(), at as *mut u8, bytes.len()) };
        found.restore_protection();
        Ok(())
    }

    /// Reads a C string of at most the length of a path.
    pub(crate) fn text(&self, at: u64) -> Result<Vec<u8>> {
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

    /// How far the mappings from `at` on have `protection`. It stops looking at `end`. For
    /// `PROT_WRITE` it makes them really writable.
    fn extent(&self, mut at: u64, end: u64, protection: i32) -> u64 {
        while at < end {
            let Some(one) = self.mapping_of(at) else { break };
            let next = if protection == PROT_NONE { one.end } else { one.backed_end() };
            if one.protection & protection != protection || next <= at {
                break;
            }
            if protection == PROT_WRITE && one.is_guarded() {
                drop(one);
                self.resolve_write(at);
            }
            at = next;
        }
        at
    }

    fn view(&self, at: u64) -> &View {
        self.low.get().filter(|_| at < LOW.end).unwrap_or(&self.own)
    }

    fn mapping_of(&self, at: u64) -> Option<Ref<'_, Mapping>> {
        self.view(at).at(at)
    }

    /// The end of the pages with `len` bytes at `at`, which must be the process's to map.
    fn end_of(&self, at: u64, len: u64) -> Result {
        require(at.is_multiple_of(PAGE) && len > 0, EINVAL)?;
        let (end, allowed) = (at.saturating_add(pages(len)), &self.view(at).area.addresses);
        require(at >= allowed.start && end <= allowed.end, ENOMEM)?;
        Ok(end)
    }

    fn gap(&self, len: u64) -> Result {
        let Range { start: mut at, end } = self.own.area.addresses;
        for one in self.own.table().values() {
            if one.start - at >= len {
                break;
            }
            at = one.end;
        }
        require(at.saturating_add(len) <= end - HEAP_BYTES, ENOMEM)?;
        Ok(at)
    }
}

#[cfg(test)]
mod tests {
    use rand::Rng as _;
    use starling_world::rng;

    use super::*;

    /// The protection of a page and its first word, if it is mapped.
    type Model = [Option<(i32, u64)>; 24];

    /// Changes one process, which may be a new fork, and compares another one with its model.
    fn step(all: &mut Vec<(Memory, Model)>, rng: &mut rng::Rng, start: u64) {
        let index = rng.random_range(0..all.len());
        match rng.random_range(0..12) {
            0 if all.len() < 4 => all.push((all[index].0.fork(), all[index].1)),
            1 if all.len() > 1 => return drop(all.remove(index)),
            _ => {}
        }
        let (memory, model) = &mut all[index];
        let (first, count) = (rng.random_range(0..16), rng.random_range(1..8));
        let (at, len) = (start + first as u64 * PAGE, count as u64 * PAGE);
        let protection = [PROT_NONE, PROT_READ, PROT_READ | PROT_WRITE][rng.random_range(0..3)];
        let changed = &mut model[first..first + count];
        match rng.random_range(0..6) {
            0 => memory.unmap(at, len).map(|()| changed.fill(None)).unwrap(),
            1 => {
                memory.map(Some(at), len, protection, None).unwrap();
                changed.fill(Some((protection, 0)));
            }
            2 => {
                memory.discard(at, len).unwrap();
                changed.iter_mut().flatten().for_each(|page| page.1 = 0);
            }
            _ if changed.contains(&None) => {
                assert_eq!(memory.protect(at, len, protection), errno(ENOMEM));
            }
            3 if first + count <= 16 => {
                memory.remap(at, len, Some(start + 16 * PAGE), len + PAGE).unwrap();
                model.copy_within(first..first + count, 16);
                model[16 + count] = model[15 + count].map(|page| (page.0, 0));
                model[first..first + count].fill(None);
            }
            _ => {
                memory.protect(at, len, protection).unwrap();
                changed.iter_mut().flatten().for_each(|page| page.0 = protection);
            }
        }
        let index = rng.random_range(0..all.len());
        let (memory, model) = &mut all[index];
        for (at, page) in (start..).step_by(PAGE as usize).zip(model) {
            let allowed = |wanted| page.filter(|page| page.0 & wanted != 0).map(|page| page.1);
            assert_eq!(memory.read::<u64>(at).ok(), allowed(PROT_READ));
            if rng.random_ratio(1, 8) {
                let word = rng.random();
                assert_eq!(memory.write(at, &word).is_ok(), allowed(PROT_WRITE).is_some());
                *page = page.map(|old| if old.0 & PROT_WRITE == 0 { old } else { (old.0, word) });
            }
        }
    }

    #[test]
    fn each_process_sees_its_own_memory_after_any_sequence_of_changes() {
        let keep_trace = starling_world::trace::Keep::Nothing;
        starling_world::run(
            starling_world::Config { seed: 1, wall_start_ms: 0, keep_trace },
            async {
                let mut rng = rng::fork("test");
                for is_fixed in [false, true] {
                    let memory = Memory::new().unwrap();
                    memory.allow_fixed(&LOW).unwrap();
                    let start = if is_fixed { LOW.start } else { memory.own.area.addresses.start };
                    let mut all = vec![(memory, [None; 24])];
                    (0..3_000).for_each(|_| step(&mut all, &mut rng, start));
                }
            },
        );
    }
}
