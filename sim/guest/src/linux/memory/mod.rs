//! The memory of one guest process: what it has mapped in the simulator's address space.
//!
//! A forked child needs the addresses of its parent, and all executables that are linked for fixed
//! addresses need the same ones. Such processes take turns: see [`view`].

mod access;
mod addresses;
pub(crate) mod branch;
pub(crate) mod code;
mod frozen;
pub(crate) mod layouts;
mod mapping;
pub(crate) mod placement;
pub(crate) mod pointer;
mod real;
pub(crate) mod shared;
pub(crate) mod stores;
mod view;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use libc::{EFAULT, EINVAL, ENOMEM, PROT_NONE, PROT_READ, PROT_WRITE};
use starling_world::fence;

use crate::linux::{Error, Result, errno, require, withheld};
use mapping::{Kind, Mapping, Source};
use placement::Wish;
use shared::Pages;
use view::View;

pub(crate) const PAGE: u64 = 4_096;

/// A larger mapping of zeros gets real pages in parts of this size, at the first access to each.
const COMMIT_BYTES: u64 = 16 << 20;

/// The end of the range is for `brk`.
const HEAP_BYTES: u64 = 4 << 30;

pub(crate) struct Memory {
    view: View,
    /// It has begun to use more of a large mapping.
    pub(crate) has_grown: Cell<bool>,
    heap_end: Cell<u64>,
    /// An address in the stack of the first thread.
    pub(crate) stack: Cell<u64>,
    /// How often a page of its [generated code](code) was searched.
    pub(crate) code_searches: Cell<u32>,
    /// The single steps in such pages.
    pub(crate) code_steps: Cell<u32>,
}

/// A mapping, or a part of one.
pub(crate) struct Region {
    pub(crate) addresses: Range<u64>,
    pub(crate) protection: i32,
    /// What it shows, and from which offset on.
    pub(crate) pages: Option<(Rc<Pages>, u64)>,
    pub(crate) is_shared: bool,
}

/// The bytes of real memory that these processes have together: private ones, and shared ones.
pub(crate) fn used_bytes<'a>(all: impl Iterator<Item = &'a Memory>) -> [u64; 2] {
    let mappings: BTreeMap<_, _> =
        all.flat_map(|memory| memory.view.mappings()).map(|one| (Rc::as_ptr(&one), one)).collect();
    let (mut private, mut frozen, mut shared) = (0, BTreeSet::new(), BTreeSet::new());
    for one in mappings.values() {
        let touched = one.touched();
        if let Source::Pages { pages, is_shared: true } = &one.kind.source {
            let page = |distance| (Arc::as_ptr(&pages.host), one.offset(one.start + distance));
            shared.extend(touched.iter().map(page));
            continue;
        } else if let Some((file, first)) = one.frozen() {
            let shown = file
                .within(first, one.len())
                .iter()
                .filter(|at| touched.binary_search(&(*at - first)).is_err());
            frozen.extend(shown.map(|at| (&raw const *file, *at)));
        }
        private += touched.len();
    }
    [private + frozen.len(), shared.len()].map(|count| count as u64 * PAGE)
}

/// Rounds up to whole pages.
pub(crate) const fn pages(bytes: u64) -> u64 {
    bytes.saturating_add(PAGE - 1) & !(PAGE - 1)
}

/// The end of the pages with `len` bytes at `at`.
fn end_of(at: u64, len: u64) -> Result {
    require(at.is_multiple_of(PAGE) && len > 0, EINVAL)?;
    at.checked_add(pages(len)).filter(|end| *end < 1 << 47).ok_or(Error::Errno(ENOMEM))
}

impl Memory {
    /// Takes the first free range.
    pub(crate) fn new() -> Result<Self> {
        let range = addresses::take_range()?;
        let (heap_end, (has_grown, stack)) =
            (Cell::new(range.end - HEAP_BYTES), Default::default());
        Ok(Self {
            view: View::new(range),
            has_grown,
            heap_end,
            stack,
            code_searches: Cell::new(0),
            code_steps: Cell::new(0),
        })
    }

    /// The memory of a forked child. Private pages are copied when one of the two changes them.
    pub(crate) fn fork(&self) -> Self {
        let (heap_end, stack) = (self.heap_end.clone(), self.stack.clone());
        let (code_searches, code_steps) = (self.code_searches.clone(), self.code_steps.clone());
        Self {
            view: self.view.fork(),
            has_grown: Cell::new(true),
            heap_end,
            stack,
            code_searches,
            code_steps,
        }
    }

    /// Shares what cannot change at these `addresses` with all who have loaded the same `file`
    /// there. They then take turns only on its data.
    pub(crate) fn share(&self, addresses: Range<u64>, file: [u64; 2]) {
        thread_local!(static FIRSTS: RefCell<BTreeMap<[u64; 2], View>> = RefCell::default());
        FIRSTS.with_borrow_mut(|firsts| match firsts.get(&file) {
            Some(first) => self.view.adopt(first.mappings()),
            None => {
                let own =
                    self.view.table().range(addresses).map(|(_, one)| Rc::clone(one)).collect();
                firsts.entry(file).or_insert(View::new(0..0)).adopt(own);
            }
        });
    }

    /// True if it has asked for addresses that other programs may need too.
    pub(crate) fn roams(&self) -> bool {
        self.view.family.roams.get()
    }

    /// Puts the mappings in place, so that the guest can run.
    pub(crate) fn enter(&self) {
        self.view.enter();
    }

    /// Removes the cause of a fault at `at`, if the simulator has arranged for that fault. True if
    /// so: the guest can then repeat its instruction.
    pub(crate) fn resolve(&self, at: u64) -> bool {
        let Some(one) = self.view.at(at) else { return false };
        let (start, end, part) = (one.start, one.end, at & !(COMMIT_BYTES - 1));
        if one.is_reserved() && one.kind.protection != PROT_NONE {
            drop(one);
            self.change(start.max(part), end.min(part + COMMIT_BYTES), |one| {
                one.replaced(Kind::zeros)
            });
            self.has_grown.set(true);
        } else if one.is_guarded() {
            drop(one);
            self.view.put(self.view.take(start));
        } else {
            return one.open_chunks(at, at + 1) || one.is_writable() && one.close_code(at, at + 1);
        }
        true
    }

    fn change(&self, start: u64, end: u64, change: impl Fn(Mapping) -> Mapping) {
        self.view.take_all(start, end).into_iter().for_each(|one| self.view.put(change(one)));
    }

    /// Maps zeros, or a private copy of a real file from an offset on.
    pub(crate) fn map(
        &self,
        wish: Wish,
        len: u64,
        protection: i32,
        file: Option<(&File, u64)>,
    ) -> Result {
        let (start, end) = self.place(wish, len)?;
        let kind = match file {
            Some((file, offset)) => {
                let source = Source::File(fence::lifted(|| file.metadata())?.len());
                Kind::new(protection, source, offset.wrapping_sub(start))
            }
            None => Kind::new(protection, Source::Zeros, 0).zeros(len),
        };
        self.replace((start, end), kind, file.map(|(file, _)| file));
        Ok(start)
    }

    /// Maps `pages` from `offset` on. If it `is_shared`, stores go to them, also after a fork.
    pub(crate) fn map_pages(
        &self,
        wish: Wish,
        len: u64,
        protection: i32,
        pages: &Rc<Pages>,
        offset: u64,
        is_shared: bool,
    ) -> Result {
        let (start, end) = self.place(wish, len)?;
        let source = Source::Pages { pages: Rc::clone(pages), is_shared };
        self.replace((start, end), Kind::new(protection, source, offset.wrapping_sub(start)), None);
        Ok(start)
    }

    fn replace(&self, (start, end): (u64, u64), kind: Kind, file: Option<&File>) {
        self.view.clear(start, end);
        self.view.put(Mapping::new((start, end), kind, file));
    }

    pub(crate) fn unmap(&self, at: u64, len: u64) -> Result<()> {
        end_of(at, len).or(errno(EINVAL)).map(|end| self.view.remove(at, end))
    }

    /// The end of the pages with `len` bytes at `at`, all of which must be mapped.
    pub(crate) fn mapped_end(&self, at: u64, len: u64) -> Result {
        let end = end_of(at, len)?;
        require(self.extent(at, end, PROT_NONE) >= end, ENOMEM).map(|()| end)
    }

    pub(crate) fn protect(&self, at: u64, len: u64, protection: i32) -> Result<()> {
        self.mapped_end(at, len)
            .map(|end| self.change(at, end, |one| one.with_protection(protection)))
    }

    /// Follows an `advice` on what a forked child gets.
    pub(crate) fn set_inheritance(&self, at: u64, len: u64, advice: i32) -> Result<()> {
        let end = self.mapped_end(at, len)?;
        let is_anonymous = |at| self.view.at(at).is_some_and(|one| one.kind.is_anonymous());
        require(
            advice != libc::MADV_WIPEONFORK
                || self.view.within(at, end).into_iter().all(is_anonymous),
            EINVAL,
        )?;
        self.change(at, end, |mut one| {
            match advice {
                libc::MADV_DONTFORK | libc::MADV_DOFORK => {
                    one.kind.is_omitted = advice == libc::MADV_DONTFORK
                }
                _ => one.kind.is_wiped = advice == libc::MADV_WIPEONFORK,
            }
            one
        });
        Ok(())
    }

    /// Frees the pages. They read as zeros, as their file or as their shared pages again.
    pub(crate) fn discard(&self, at: u64, len: u64) -> Result<()> {
        self.change(at, end_of(at, len)?, |one| {
            if one.frozen().is_some() {
                return one.replaced(Kind::zeros);
            } else if !one.is_reserved() {
                // SAFETY: the pages are the guest's alone.
                unsafe { libc::madvise(one.start as _, one.len() as usize, libc::MADV_DONTNEED) };
            }
            one
        });
        Ok(())
    }

    /// Moves the `len` bytes at `from`, and makes them `new_len` long. If they stay, they grow only
    /// into free addresses.
    pub(crate) fn remap(&self, from: u64, len: u64, wish: Wish, new_len: u64) -> Result {
        let end = end_of(from, len)?;
        require(self.extent(from, end, PROT_NONE) >= end, EFAULT)?;
        let ((to, new_end), kept) = (self.place(wish, new_len)?, pages(new_len.min(len)));
        let is_file =
            self.view.at(end - 1).is_some_and(|one| matches!(one.kind.source, Source::File(_)));
        if is_file && to + kept < new_end {
            return withheld(ENOMEM, "mremap_of_a_real_file");
        } else if to == from {
            require(new_end <= end || self.is_free(end, new_end - end), ENOMEM)?;
        } else {
            require(new_end <= from || end <= to, EINVAL)?;
            self.view.clear(to, new_end);
            self.change(from, from + kept, |one| one.moved_by(to.wrapping_sub(from)));
        }
        if from + kept < end {
            self.view.remove(from + kept, end);
        }
        let last = self.view.at(to + kept - 1).map(|one| one.kind.clone());
        if let Some(kind) = last.filter(|_| to + kept < new_end) {
            let kind = if kind.is_anonymous() { kind.zeros(new_len - kept) } else { kind };
            self.replace((to + kept, new_end), kind, None);
        }
        Ok(to)
    }

    /// True if the process has mapped none of these bytes.
    pub(crate) fn is_free(&self, at: u64, len: u64) -> bool {
        end_of(at, len).is_ok_and(|end| self.view.within(at, end).is_empty())
    }

    /// What is mapped at these addresses, in their order. Anonymous neighbours with the same
    /// protection are one, since their borders may depend on the host.
    pub(crate) fn regions(&self, Range { start, end }: Range<u64>) -> Vec<Region> {
        let (mut all, mut was_anonymous) = (Vec::<Region>::new(), false);
        for one in self
            .view
            .within(start, end)
            .into_iter()
            .filter_map(|first| self.view.at(first))
            .filter(|_| start < end)
        {
            let (start, protection) = (start.max(one.start), one.kind.protection);
            let pages = match &one.kind.source {
                Source::Pages { pages, .. } => Some((Rc::clone(pages), one.offset(start))),
                Source::Reserved | Source::Zeros | Source::Frozen(_) | Source::File(_) => None,
            };
            let (addresses, is_shared) = (start..end.min(one.end), one.is_shared());
            let may_join =
                std::mem::replace(&mut was_anonymous, one.kind.is_anonymous()) && was_anonymous;
            match all.last_mut().filter(|last| {
                may_join && (last.addresses.end, last.protection) == (start, protection)
            }) {
                Some(last) => last.addresses.end = addresses.end,
                None => all.push(Region { addresses, protection, pages, is_shared }),
            }
        }
        all
    }

    pub(crate) fn heap_end(&self) -> u64 {
        self.heap_end.get()
    }

    /// Moves the end of the heap if it can, and returns that end.
    pub(crate) fn set_heap_end(&self, wanted: u64) -> u64 {
        let top = self.view.family.range.end;
        let (old, new) = (pages(self.heap_end.get()), pages(wanted));
        let grows = || {
            self.is_free(old, new - old)
                && self.map(Wish::Fixed(old), new - old, PROT_READ | PROT_WRITE, None).is_ok()
        };
        let is_moved = (top - HEAP_BYTES..top).contains(&wanted)
            && (new <= old || grows())
            && (new >= old || self.unmap(new, old - new).is_ok());
        if is_moved {
            self.heap_end.set(wanted);
        }
        self.heap_end.get()
    }
}

#[cfg(test)]
mod tests {
    use rand::RngExt as _;
    use starling_world::rng;

    use super::*;

    /// The protection of a block and its last word, if it is mapped.
    type Model = [Option<(i32, u64)>; 24];

    /// Changes one process, which may be a new fork, and compares another one with its model.
    fn step(all: &mut Vec<(Memory, Model)>, rng: &mut rng::Rng, start: u64, block: u64) {
        let index = rng.random_range(0..all.len());
        match rng.random_range(0..12) {
            0 if all.len() < 4 => all.push((all[index].0.fork(), all[index].1)),
            2 if all.len() < 4 && rng.random_ratio(1, 4) => {
                all.push((Memory::new().unwrap(), [None; 24]))
            }
            1 if all.len() > 1 => return drop(all.remove(index)),
            _ => {}
        }
        let (memory, model) = &mut all[index];
        let (first, count) = (rng.random_range(0..16), rng.random_range(1..8));
        let (at, len) = (start + first as u64 * block, count as u64 * block);
        let protection = [PROT_NONE, PROT_READ, PROT_READ | PROT_WRITE][rng.random_range(0..3)];
        let changed = &mut model[first..first + count];
        match rng.random_range(0..6) {
            0 => memory.unmap(at, len).map(|()| changed.fill(None)).unwrap(),
            1 => {
                memory.map(Wish::Fixed(at), len, protection, None).unwrap();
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
                memory.remap(at, len, Wish::Fixed(start + 16 * block), len + block).unwrap();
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
        for (at, page) in (start + block - 8..).step_by(block as usize).zip(model) {
            let allowed = |wanted| page.filter(|page| page.0 & wanted != 0).map(|page| page.1);
            assert_eq!(memory.read::<u64>(at).ok(), allowed(PROT_READ));
            if rng.random_ratio(1, 8) {
                let word = rng.random();
                // With enough pages in use, a fork freezes them.
                for distance in (PAGE..block.min(40 * PAGE)).step_by(PAGE as usize) {
                    memory.write(at - distance, &word).ok();
                }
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
                // The second zone begins within the last one.
                let zones = addresses::RANGES.start + (65 << 28) - 8 * PAGE;
                for (fixed, block) in
                    [(None, PAGE), (Some(1 << 22), PAGE), (None, 6 << 20), (Some(zones), PAGE)]
                {
                    let memory = Memory::new().unwrap();
                    let start = fixed.unwrap_or(memory.view.family.range.start);
                    let mut all = vec![(memory, [None; 24])];
                    (0..3_000).for_each(|_| step(&mut all, &mut rng, start, block));
                }
            },
        );
    }
}
