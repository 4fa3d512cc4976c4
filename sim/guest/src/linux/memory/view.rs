//! Addresses that several processes use in turn, and what each of them has there.
//!
//! The mappings of one process, the *holder*, are in place, and all others are parked. A switch
//! moves only those that the two processes do not have in common.

use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use starling_world::system;

use super::addresses;
use super::mapping::{Mapping, Source};

/// Mappings by their start.
type Table = BTreeMap<u64, Rc<Mapping>>;

pub(super) struct Area {
    pub(super) addresses: Range<u64>,
    /// The table of a dead holder stays until the next switch, which needs it.
    holder: RefCell<Rc<RefCell<Table>>>,
}

impl Area {
    pub(super) fn new(addresses: Range<u64>) -> Rc<Self> {
        Rc::new(Self { addresses, holder: RefCell::default() })
    }
}

impl Drop for Area {
    fn drop(&mut self) {
        addresses::free_range(self.addresses.start);
    }
}

/// The mappings of one process in one area. Using them puts them in place.
pub(super) struct View {
    table: Rc<RefCell<Table>>,
    pub(super) area: Rc<Area>,
}

impl View {
    pub(super) fn new(area: Rc<Area>) -> Self {
        Self { table: Rc::default(), area }
    }

    pub(super) fn enter(&self) {
        if Rc::ptr_eq(&self.area.holder.borrow(), &self.table) {
            return;
        }
        system::count("memory_switch");
        let (before, own) = (self.area.holder.replace(Rc::clone(&self.table)), self.table.borrow());
        let is_dead = Rc::strong_count(&before) == 1;
        for (start, mapping) in &*before.borrow() {
            let stays = own.get(start).is_some_and(|own| Rc::ptr_eq(own, mapping));
            let ends = is_dead && Rc::strong_count(mapping) == 1;
            if !stays && !ends {
                mapping.set_parked(true);
            }
        }
        drop(before);
        own.values().for_each(|mapping| mapping.set_parked(false));
    }

    /// The view of a child, with the same mappings.
    pub(super) fn fork(&self) -> Self {
        let table = self.table().clone();
        table.values().for_each(|mapping| mapping.guard());
        Self { table: Rc::new(table.into()), area: Rc::clone(&self.area) }
    }

    pub(super) fn table(&self) -> Ref<'_, Table> {
        self.enter();
        self.table.borrow()
    }

    /// Its mappings, wherever they are now.
    pub(super) fn mappings(&self) -> Vec<Rc<Mapping>> {
        self.table.borrow().values().cloned().collect()
    }

    pub(super) fn at(&self, at: u64) -> Option<Ref<'_, Mapping>> {
        Ref::filter_map(self.table(), |table| {
            let before = table.range(..=at).next_back();
            before.map(|(_, mapping)| &**mapping).filter(|mapping| at < mapping.end)
        })
        .ok()
    }

    /// The starts of the mappings that have a part of `start..end`.
    pub(super) fn within(&self, start: u64, end: u64) -> Vec<u64> {
        let first = self.at(start).map_or(start, |mapping| mapping.start);
        self.table().range(first..end).map(|(start, _)| *start).collect()
    }

    /// Takes the mapping that begins at `start` out, as one that no other process has.
    pub(super) fn take(&self, start: u64) -> Mapping {
        self.enter();
        let mapping = self.table.borrow_mut().remove(&start).expect("callers have just found it");
        let own = Rc::try_unwrap(mapping).unwrap_or_else(|common| common.replace_with_copy());
        own.unguard();
        own
    }

    /// Adds a mapping. Anonymous neighbours with the same protection become one with it.
    pub(super) fn put(&self, mapping: Mapping) {
        let is_like = |other: &Rc<Mapping>| {
            matches!((&mapping.source, &other.source), (Source::Zeros, Source::Zeros))
                && other.protection == mapping.protection
                && Rc::strong_count(other) == 1
        };
        let (before, after) = {
            let table = self.table();
            let before = table.range(..mapping.start).next_back().map(|(_, other)| other);
            let before = before.filter(|other| other.end == mapping.start);
            [before, table.get(&mapping.end)]
                .map(|other| other.filter(|other| is_like(other)).map(|other| other.start))
                .into()
        };
        let ((start, end), protection, source) = mapping.into_pages();
        let start = before.map_or(start, |before| self.take(before).into_pages().0.0);
        let end = after.map_or(end, |after| self.take(after).into_pages().0.1);
        self.insert(Mapping::of_pages((start, end), protection, source));
    }

    fn insert(&self, mapping: Mapping) {
        self.table.borrow_mut().insert(mapping.start, Rc::new(mapping));
    }

    /// Makes `at` a border between mappings.
    pub(super) fn split(&self, at: u64) {
        let Some(start) = self.at(at).map(|found| found.start).filter(|start| *start < at) else {
            return;
        };
        let ((start, end), protection, source) = self.take(start).into_pages();
        self.insert(Mapping::of_pages((start, at), protection, source.clone()));
        self.insert(Mapping::of_pages((at, end), protection, source));
    }

    /// Takes all of `start..end` out, as mappings that no other process has.
    pub(super) fn take_all(&self, start: u64, end: u64) -> Vec<Mapping> {
        self.split(start);
        self.split(end);
        self.within(start, end).into_iter().map(|start| self.take(start)).collect()
    }

    pub(super) fn remove(&self, start: u64, end: u64) {
        self.split(start);
        self.split(end);
        for start in self.within(start, end) {
            let removed = self.table.borrow_mut().remove(&start);
            removed.filter(|one| Rc::strong_count(one) > 1).inspect(|one| one.set_parked(true));
        }
    }
}

impl Drop for View {
    /// Frees what no other process has at once, though the area may keep the table.
    fn drop(&mut self) {
        self.table.borrow_mut().retain(|_, mapping| Rc::strong_count(mapping) > 1);
    }
}
