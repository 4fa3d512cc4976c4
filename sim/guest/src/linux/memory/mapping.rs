//! One mapping of a guest. It owns its pages, which are at its addresses or parked elsewhere.
//!
//! After a fork, parent and child have the same mappings. A private one is then *guarded*: it is
//! not writable, and the process that wants to change it gets a copy of its own.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs::File;
use std::rc::Rc;

use libc::{PROT_EXEC, PROT_READ, PROT_WRITE};

use super::addresses::{self, Spot};
use super::frozen::Frozen;
use super::shared::Pages;
use super::stores::{self, Stores};
use super::{PAGE, pages, real};
use crate::linux::give_up;

pub(super) struct Mapping {
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) kind: Kind,
    is_guarded: Cell<bool>,
    /// The chunks of a file that are really writable: see [`stores`].
    open_chunks: RefCell<BTreeSet<u64>>,
    /// The pages that are really executable: see [`code`](super::code).
    open_code: RefCell<BTreeSet<u64>>,
    pub(super) is_parked: Cell<bool>,
    spot: RefCell<Option<Spot>>,
}

/// What the parts of a mapping keep when it is split.
#[derive(Clone)]
pub(super) struct Kind {
    /// As the guest has asked for it.
    pub(super) protection: i32,
    pub(super) source: Source,
    /// What is added to an address for the offset in the source.
    pub(super) shift: u64,
    /// A forked child does not have it, or has zeros in its place.
    pub(super) is_omitted: bool,
    pub(super) is_wiped: bool,
    /// It is [watched](super::code) while it is executable.
    pub(super) watches_code: bool,
}

/// What the pages hold before the guest stores to them.
#[derive(Clone)]
pub(super) enum Source {
    /// Zeros of which the real kernel knows nothing yet.
    Reserved,
    Zeros,
    Frozen(Rc<Frozen>),
    /// A real file of this length.
    File(u64),
    Pages {
        pages: Rc<Pages>,
        is_shared: bool,
    },
}

thread_local! {
    /// How often a mapping was parked.
    pub(super) static PARKINGS: Cell<u64> = const { Cell::new(0) };
}

impl Kind {
    pub(super) const fn new(protection: i32, source: Source, shift: u64) -> Self {
        Self { protection, source, shift, is_omitted: false, is_wiped: false, watches_code: false }
    }

    pub(super) const fn is_anonymous(&self) -> bool {
        matches!(self.source, Source::Reserved | Source::Zeros | Source::Frozen(_))
    }

    /// The same for `len` bytes of new zeros.
    pub(super) const fn zeros(&self, len: u64) -> Self {
        let is_lazy = self.protection == libc::PROT_NONE || len > super::COMMIT_BYTES;
        Self { source: if is_lazy { Source::Reserved } else { Source::Zeros }, ..*self }
    }

    /// True if neighbours of these kinds can be one mapping.
    pub(super) fn joins(&self, other: &Self) -> bool {
        let rest = |one: &Self| (one.protection, one.is_omitted, one.is_wiped, one.watches_code);
        rest(self) == rest(other)
            && match (&self.source, &other.source) {
                (Source::Reserved, Source::Reserved) | (Source::Zeros, Source::Zeros) => true,
                (Source::Frozen(a), Source::Frozen(b)) => {
                    Rc::ptr_eq(a, b) && self.shift == other.shift
                }
                _ => false,
            }
    }
}

impl Mapping {
    /// Maps the free addresses `start..end`. A [`Source::File`] needs its `file`.
    pub(super) fn new((start, end): (u64, u64), kind: Kind, file: Option<&File>) -> Self {
        let new = Self::of_pages((start, end), kind);
        let own = match &new.kind.source {
            Source::Reserved => return new,
            Source::Zeros | Source::File(_) => None,
            Source::Frozen(frozen) => Some(frozen.host.file()),
            Source::Pages { pages, .. } => Some(pages.file()),
        };
        let flags = if new.is_shared() { libc::MAP_SHARED } else { libc::MAP_PRIVATE };
        let file = own.as_deref().or(file).map(|file| (file, new.offset(start)));
        real::map(start, new.len(), new.real_protection(), flags, file);
        new
    }

    /// Takes over pages that are in place.
    pub(super) fn of_pages((start, end): (u64, u64), kind: Kind) -> Self {
        let (is_guarded, open_chunks, open_code, is_parked, spot) = Default::default();
        Self { start, end, kind, is_guarded, open_chunks, open_code, is_parked, spot }
    }

    /// Ends this mapping, and leaves its pages in place for [`of_pages`](Self::of_pages).
    pub(super) fn into_pages(mut self) -> ((u64, u64), Kind) {
        if self.is_guarded.replace(false)
            || !self.open_chunks.borrow().is_empty()
            || !self.open_code.borrow().is_empty()
        {
            self.restore_protection();
        }
        let end = std::mem::replace(&mut self.end, self.start);
        ((self.start, end), self.kind.clone())
    }

    /// Moves the pages by `distance`, to free addresses.
    pub(super) fn moved_by(self, distance: u64) -> Self {
        let ((start, end), kind) = self.into_pages();
        let kind = Kind { shift: kind.shift.wrapping_sub(distance), ..kind };
        let moved =
            Self::of_pages((start.wrapping_add(distance), end.wrapping_add(distance)), kind);
        if !moved.is_reserved() {
            real::must(real::relocate(start, end - start, moved.start));
        }
        moved
    }

    /// Replaces the pages by new ones of this `kind`.
    pub(super) fn replaced(self, kind: impl FnOnce(&Kind, u64) -> Kind) -> Self {
        let (addresses, kind) = ((self.start, self.end), kind(&self.kind, self.len()));
        drop(self);
        Self::new(addresses, kind, None)
    }

    pub(super) fn with_protection(mut self, protection: i32) -> Self {
        (self.kind.protection, self.is_guarded) = (protection, false.into());
        self.restore_protection();
        if self.is_reserved() { self.replaced(Kind::zeros) } else { self }
    }

    pub(super) const fn len(&self) -> u64 {
        self.end - self.start
    }

    pub(super) const fn offset(&self, at: u64) -> u64 {
        at.wrapping_add(self.kind.shift)
    }

    /// The end of the pages that can be touched without SIGBUS.
    pub(super) fn backed_end(&self) -> u64 {
        let len = match &self.kind.source {
            Source::Reserved | Source::Zeros | Source::Frozen(_) => return self.end,
            Source::File(len) => *len,
            Source::Pages { pages, .. } => pages.len(),
        };
        self.start + pages(len).saturating_sub(self.offset(self.start)).min(self.len())
    }

    pub(super) const fn is_shared(&self) -> bool {
        matches!(self.kind.source, Source::Pages { is_shared: true, .. })
    }

    pub(super) const fn is_reserved(&self) -> bool {
        matches!(self.kind.source, Source::Reserved)
    }

    pub(super) const fn is_writable(&self) -> bool {
        self.kind.protection & PROT_WRITE != 0
    }

    pub(super) fn is_guarded(&self) -> bool {
        self.is_guarded.get()
    }

    /// The file that it shows since a fork, and its offset in that.
    pub(super) fn frozen(&self) -> Option<(&Frozen, u64)> {
        let Source::Frozen(frozen) = &self.kind.source else { return None };
        Some((frozen, self.offset(self.start)))
    }

    fn stores(&self) -> Option<&Stores> {
        let Source::Pages { pages, is_shared: true } = &self.kind.source else { return None };
        pages.stores.as_deref().filter(|_| self.is_writable())
    }

    /// Makes a store fault, if it is private and writable.
    pub(super) fn guard(&self) {
        if !self.is_shared() && self.is_writable() && !self.is_guarded.replace(true) {
            self.restore_protection();
        }
    }

    /// Makes `at..end` of a mapped file writable. False: there was nothing to do.
    pub(super) fn open_chunks(self: &Rc<Self>, at: u64, end: u64) -> bool {
        let Some(stores) = self.stores() else { return false };
        let (open, first) = (&mut *self.open_chunks.borrow_mut(), self.offset(self.start));
        let before = open.len();
        if before == 0 {
            let known = &mut *stores.open.borrow_mut();
            known.retain(|one| one.strong_count() > 0 && one.as_ptr() != Rc::as_ptr(self));
            known.push(Rc::downgrade(self));
        }
        let chunks = self.offset(at) & !(stores::CHUNK_BYTES - 1)..self.offset(end);
        for chunk in
            chunks.step_by(stores::CHUNK_BYTES as usize).filter(|chunk| open.insert(*chunk))
        {
            stores.dirty.chunks().insert(chunk);
            let [from, to] = [chunk, chunk + stores::CHUNK_BYTES]
                .map(|at| at.saturating_sub(first).min(self.len()));
            real::protect(self.start + from, to - from, self.kind.protection);
        }
        open.len() > before
    }

    pub(super) const fn watches_code(&self) -> bool {
        self.kind.watches_code && self.kind.protection & PROT_EXEC != 0
    }

    pub(super) fn has_closed_code(&self, page: u64) -> bool {
        self.watches_code() && !self.open_code.borrow().contains(&page)
    }

    pub(super) fn open_code(&self, page: u64) {
        self.open_code.borrow_mut().insert(page);
        real::protect(page, PAGE, PROT_READ | PROT_EXEC);
    }

    /// Closes the pages of `at..end`, for a store. False: none was open.
    pub(super) fn close_code(&self, at: u64, end: u64) -> bool {
        let open = &mut *self.open_code.borrow_mut();
        let pages = Vec::from_iter(open.range(at & !(PAGE - 1)..end).copied());
        for page in &pages {
            open.remove(page);
            real::protect(*page, PAGE, self.real_protection());
        }
        !pages.is_empty()
    }

    fn real_protection(&self) -> i32 {
        let mut protection = self.kind.protection;
        if self.is_guarded() || self.stores().is_some() {
            protection = protection & !PROT_WRITE | PROT_READ;
        }
        if self.watches_code() {
            protection = protection & !PROT_EXEC | PROT_READ;
        }
        protection
    }

    pub(super) fn restore_protection(&self) {
        self.open_chunks.take();
        self.open_code.take();
        if !self.is_reserved() {
            real::protect(self.now_at(), self.len(), self.real_protection());
        }
    }

    fn now_at(&self) -> u64 {
        self.spot
            .borrow()
            .as_ref()
            .filter(|_| self.is_parked.get())
            .map_or(self.start, |spot| spot.at)
    }

    /// The pages that the guest may have stored to, by their distances from the start.
    pub(super) fn touched(&self) -> Vec<u64> {
        let len = if self.is_reserved() { 0 } else { self.backed_end() - self.start };
        real::touched(self.now_at(), len, self.is_shared())
    }

    /// Moves the pages away from their addresses, or back.
    pub(super) fn set_parked(&self, is_parked: bool) {
        if self.is_parked.get() == is_parked {
            return;
        }
        if !self.is_reserved() {
            let (from, spot) = (self.now_at(), &mut *self.spot.borrow_mut());
            let spot = spot.get_or_insert_with(|| {
                Spot::new(self.start, self.len()).unwrap_or_else(|| {
                    give_up("processes that take turns on addresses map more than 4 TiB.".into())
                })
            });
            real::must(real::relocate(
                from,
                self.len(),
                if is_parked { spot.at } else { self.start },
            ));
        }
        self.is_parked.set(is_parked);
        PARKINGS.set(PARKINGS.get() + u64::from(is_parked));
    }

    /// Parks this mapping and puts `other` in its place by an exchange of their bytes, if they are
    /// alike and so small that this is quicker than a move. False if not.
    pub(super) fn trade_places(&self, other: &Self) -> bool {
        const BYTES_MAX: u64 = 64 << 10;
        let is_plain = |one: &Self| {
            matches!(one.kind.source, Source::Zeros)
                && !one.watches_code()
                && one.real_protection() == PROT_READ | PROT_WRITE
        };
        let fits = (self.start, self.end) == (other.start, other.end)
            && self.len() <= BYTES_MAX
            && !self.is_parked.get()
            && other.is_parked.get()
            && is_plain(self)
            && is_plain(other);
        if fits {
            for offset in (0..self.len()).step_by(PAGE as usize) {
                let [one, two] = [self.start, other.now_at()]
                    .map(|at| (at + offset) as *mut [u8; PAGE as usize]);
                // SAFETY: both pages are writable, and no reference to them exists.
                let (one, two) = unsafe { (&mut *one, &mut *two) };
                // Most are equal, and many were never touched.
                if one != two {
                    (*one, *two) = (*two, *one);
                }
            }
            self.spot.swap(&other.spot);
            self.is_parked.swap(&other.is_parked);
            PARKINGS.set(PARKINGS.get() + 1);
        }
        fits
    }

    /// Parks this mapping, and puts a copy in its place.
    pub(super) fn replace_with_copy(&self) -> Self {
        self.set_parked(true);
        let (addresses, from) = ((self.start, self.end), self.now_at());
        if self.is_shared() || self.is_reserved() {
            return Self::new(addresses, self.kind.clone(), None);
        }
        let (source, filled) = match self.kind.source {
            // The file is closed by now.
            Source::File(_) => (
                Source::Zeros,
                (0..self.backed_end() - self.start).step_by(PAGE as usize).collect(),
            ),
            Source::Reserved | Source::Zeros | Source::Frozen(_) | Source::Pages { .. } => {
                (self.kind.source.clone(), self.touched())
            }
        };
        let protection = PROT_READ | PROT_WRITE;
        let copy = Self::new(addresses, Kind { protection, source, ..self.kind }, None);
        let is_hidden = self.kind.protection & protection == 0;
        if is_hidden {
            real::protect(from, self.len(), PROT_READ);
        }
        for offset in filled {
            let (from, to) = ((from + offset) as *const u8, (self.start + offset) as *mut u8);
            // SAFETY: one page is readable and the other is writable, in two mappings.
            unsafe { std::ptr::copy_nonoverlapping(from, to, PAGE as usize) };
        }
        if is_hidden {
            self.restore_protection();
        }
        if protection == self.kind.protection {
            copy
        } else {
            copy.with_protection(self.kind.protection)
        }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        if self.len() > 0 && !self.is_reserved() && addresses::are_ours() {
            // SAFETY: it owns the pages, and no reference to them exists.
            unsafe { libc::munmap(self.now_at() as _, self.len() as usize) };
        }
    }
}
