//! The mappings of one process, and how processes take turns on the same addresses.
//!
//! A program and its forks are a family. The mappings of one member, the *holder*, are in place,
//! and all others are parked. A switch moves only those that the two do not have in common.
//! Families keep apart, unless they ask for the same addresses. Then only what overlaps is parked.
//!
//! A child that has not forked puts its new mappings in a *zone* of the family's range. Those
//! *linger* after a switch: they stay in place until another process needs their addresses.

use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::{Rc, Weak};

use starling_world::system;

use super::addresses;
use super::frozen::Frozen;
use super::mapping::{Kind, Mapping, PARKINGS, Source};

/// Mappings by their start.
type Table = BTreeMap<u64, Rc<Mapping>>;

/// The zones follow the first quarter of a range.
const ZONES: Range<u64> = 64..128;
const ZONE_BYTES: u64 = 256 << 20;

pub(super) struct Family {
    /// Where its mappings go, unless it names addresses.
    pub(super) range: Range<u64>,
    /// It has had a mapping outside of that.
    pub(super) roams: Cell<bool>,
    /// The table of a dead holder stays until the next switch, which needs it.
    holder: RefCell<Rc<RefCell<Table>>>,
    /// [`PARKINGS`] when all mappings of the holder were last in place. `u64::MAX`: even some
    /// within its range may be parked.
    whole_at: Cell<u64>,
    /// The table whose mappings linger in each zone, by the start of that.
    lingering: RefCell<BTreeMap<u64, Weak<RefCell<Table>>>>,
}

thread_local!(static FAMILIES: RefCell<Vec<Weak<Family>>> = const { RefCell::new(Vec::new()) });

impl Drop for Family {
    fn drop(&mut self) {
        addresses::free_range(self.range.start);
    }
}

/// The mappings of one process. Using them puts them in place.
pub(super) struct View {
    table: Rc<RefCell<Table>>,
    pub(super) family: Rc<Family>,
    /// The start of its zone.
    pub(super) zone: Cell<Option<u64>>,
    /// The start and the end of a mapping that was really writable, and [`PARKINGS`] then.
    pub(super) recent: Cell<[u64; 3]>,
}

/// The mappings that have a part of `start..end`, in their order.
pub(super) fn overlapping(
    table: &Table,
    start: u64,
    end: u64,
) -> impl Iterator<Item = &Rc<Mapping>> {
    let before = table.range(..start).next_back().filter(|(_, one)| one.end > start);
    before.into_iter().chain(table.range(start..end)).map(|(_, one)| one)
}

impl View {
    /// The first member of a family.
    pub(super) fn new(range: Range<u64>) -> Self {
        let (table, roams, whole_at): (Rc<RefCell<Table>>, _, _) = Default::default();
        let family = Rc::new(Family {
            range,
            roams,
            holder: Rc::clone(&table).into(),
            whole_at,
            lingering: RefCell::default(),
        });
        FAMILIES.with_borrow_mut(|all| {
            all.retain(|known| known.strong_count() > 0);
            all.push(Rc::downgrade(&family));
        });
        Self { table, family, zone: Cell::new(None), recent: Cell::default() }
    }

    #[inline]
    pub(super) fn enter(&self) {
        if !Rc::ptr_eq(&self.family.holder.borrow(), &self.table) {
            self.take_turn();
        }
        if self.family.whole_at.get() != PARKINGS.get() {
            self.unpark();
        }
    }

    /// Becomes the holder, and parks what only the last one has.
    fn take_turn(&self) {
        system::count("memory_switch");
        // The last holder must enter again before its next access, even if nothing moves now.
        PARKINGS.set(PARKINGS.get() + 1);
        let (own, before) =
            (self.table.borrow(), self.family.holder.replace(Rc::clone(&self.table)));
        let (is_dead, mut own) = (Rc::strong_count(&before) == 1, own.values().peekable());
        let lingering = self.family.lingering.borrow();
        let zone = lingering.iter().find(|(_, table)| table.as_ptr() == Rc::as_ptr(&before));
        let zone = zone.map_or(0..0, |(start, _)| *start..start + ZONE_BYTES);
        for mapping in before.borrow().values() {
            while own.next_if(|own| own.start < mapping.start).is_some() {}
            let lingers = zone.start <= mapping.start && mapping.end <= zone.end;
            let stays = own.peek().is_some_and(|own| Rc::ptr_eq(own, mapping))
                || Rc::strong_count(mapping) == 1 && (is_dead || lingers);
            if !stays && !own.peek().is_some_and(|own| mapping.trade_places(own)) {
                mapping.set_parked(true);
            }
        }
        self.family.whole_at.set(u64::MAX);
    }

    fn unpark(&self) {
        let (own, Family { range, whole_at, .. }) = (self.table.borrow(), &*self.family);
        let whole = if whole_at.get() == u64::MAX { 0..0 } else { range.clone() };
        let suspects =
            overlapping(&own, 0, whole.start).chain(overlapping(&own, whole.end, u64::MAX));
        for mapping in suspects.filter(|mapping| mapping.is_parked.get()) {
            self.of_others(mapping.start..mapping.end, |other| {
                if !std::ptr::eq(other, &**mapping) && !other.trade_places(mapping) {
                    other.set_parked(true);
                }
            });
            mapping.set_parked(false);
        }
        whole_at.set(PARKINGS.get());
    }

    /// Visits what other processes may have in place in `wanted`.
    pub(super) fn of_others(&self, wanted: Range<u64>, mut visit: impl FnMut(&Mapping)) {
        let mut look = |table: &Rc<RefCell<Table>>| {
            if !Rc::ptr_eq(table, &self.table) {
                overlapping(&table.borrow(), wanted.start, wanted.end).for_each(|one| visit(one));
            }
        };
        FAMILIES.with_borrow(|all| {
            for family in all.iter().filter_map(Weak::upgrade) {
                let is_in_range = addresses::overlap(&family.range, &wanted);
                if is_in_range {
                    let zones = wanted.start.saturating_sub(ZONE_BYTES - 1)..wanted.end;
                    family
                        .lingering
                        .borrow()
                        .range(zones)
                        .filter_map(|(_, table)| table.upgrade())
                        .for_each(|table| look(&table));
                }
                if (is_in_range || family.roams.get()) && !Rc::ptr_eq(&family, &self.family) {
                    look(&family.holder.borrow());
                    family.whole_at.set(if is_in_range { u64::MAX } else { family.whole_at.get() });
                }
            }
        });
    }

    /// Gives up its own zone, and returns one for the `child` unless all are taken.
    fn zone_for(&self, child: &Rc<RefCell<Table>>) -> Option<u64> {
        let (lingering, own) = (&mut *self.family.lingering.borrow_mut(), self.zone.take());
        lingering.retain(|start, table| table.strong_count() > 0 && Some(*start) != own);
        let mut starts = ZONES.map(|number| self.family.range.start + number * ZONE_BYTES);
        let is_free = |start: &u64| {
            !lingering.contains_key(start)
                && overlapping(&child.borrow(), *start, start + ZONE_BYTES).next().is_none()
        };
        starts.find(is_free).inspect(|start| drop(lingering.insert(*start, Rc::downgrade(child))))
    }

    /// The view of a child, with the same mappings.
    pub(super) fn fork(&self) -> Self {
        self.within(0, u64::MAX).into_iter().for_each(|start| self.freeze(start));
        let mut table = self.table().clone();
        table.retain(|_, mapping| !mapping.kind.is_omitted);
        for mapping in table.values_mut() {
            if mapping.kind.is_wiped {
                let kind = Kind { source: Source::Reserved, ..mapping.kind };
                *mapping = Rc::new(Mapping::of_pages((mapping.start, mapping.end), kind));
                mapping.set_parked(true);
            }
            mapping.guard();
        }
        self.recent.take();
        let table = Rc::new(table.into());
        Self {
            zone: self.zone_for(&table).into(),
            table,
            family: Rc::clone(&self.family),
            recent: Cell::default(),
        }
    }

    fn freeze(&self, start: u64) {
        // One that is guarded has not changed since the last fork.
        let is_copied = |one: &Ref<'_, Rc<Mapping>>| {
            one.kind.is_anonymous()
                && one.is_writable()
                && !one.is_guarded()
                && !one.kind.is_omitted
        };
        if let Some(frozen) = self.at(start).filter(is_copied).and_then(|one| Frozen::of(&one)) {
            let (source, shift) = (Source::Frozen(frozen.into()), start.wrapping_neg());
            self.insert(self.take(start).replaced(|kind, _| Kind { source, shift, ..*kind }));
        }
    }

    /// Takes in those of `mappings` that cannot change, in place of its own.
    pub(super) fn adopt(&self, mappings: Vec<Rc<Mapping>>) {
        for one in mappings.into_iter().filter(|one| !one.is_writable()) {
            self.remove(one.start, one.end);
            self.table.borrow_mut().insert(one.start, one);
            self.family.roams.set(true);
            self.family.whole_at.set(u64::MAX);
        }
    }

    pub(super) fn table(&self) -> Ref<'_, Table> {
        self.enter();
        self.table.borrow()
    }

    /// Its mappings, wherever they are now.
    pub(super) fn mappings(&self) -> Vec<Rc<Mapping>> {
        self.table.borrow().values().cloned().collect()
    }

    pub(super) fn at(&self, at: u64) -> Option<Ref<'_, Rc<Mapping>>> {
        Ref::filter_map(self.table(), |table| {
            let before = table.range(..=at).next_back();
            before.map(|(_, mapping)| mapping).filter(|mapping| at < mapping.end)
        })
        .ok()
    }

    /// The starts of the mappings that have a part of `start..end`.
    pub(super) fn within(&self, start: u64, end: u64) -> Vec<u64> {
        overlapping(&self.table(), start, end).map(|one| one.start).collect()
    }

    /// Takes the mapping that begins at `start` out, as one that no other process has.
    pub(super) fn take(&self, start: u64) -> Mapping {
        self.enter();
        self.recent.take();
        let mapping = self.table.borrow_mut().remove(&start).expect("callers have just found it");
        Rc::try_unwrap(mapping).unwrap_or_else(|common| common.replace_with_copy())
    }

    /// Adds a mapping. Anonymous neighbours with the same protection become one with it.
    pub(super) fn put(&self, mapping: Mapping) {
        let is_like =
            |other: &Rc<Mapping>| mapping.kind.joins(&other.kind) && Rc::strong_count(other) == 1;
        let (before, after) = {
            let table = self.table();
            let before = table.range(..mapping.start).next_back().map(|(_, other)| other);
            let before = before.filter(|other| other.end == mapping.start);
            [before, table.get(&mapping.end)]
                .map(|other| other.filter(|other| is_like(other)).map(|other| other.start))
                .into()
        };
        let ((start, end), kind) = mapping.into_pages();
        let start = before.map_or(start, |before| self.take(before).into_pages().0.0);
        let end = after.map_or(end, |after| self.take(after).into_pages().0.1);
        self.insert(Mapping::of_pages((start, end), kind));
    }

    fn insert(&self, mapping: Mapping) {
        self.table.borrow_mut().insert(mapping.start, Rc::new(mapping));
    }

    /// Makes `at` a border between mappings.
    pub(super) fn split(&self, at: u64) {
        let Some(start) = self.at(at).map(|found| found.start).filter(|start| *start < at) else {
            return;
        };
        let ((start, end), kind) = self.take(start).into_pages();
        self.insert(Mapping::of_pages((start, at), kind.clone()));
        self.insert(Mapping::of_pages((at, end), kind));
    }

    /// Takes all of `start..end` out, as mappings that no other process has.
    pub(super) fn take_all(&self, start: u64, end: u64) -> Vec<Mapping> {
        self.split(start);
        self.split(end);
        self.within(start, end).into_iter().map(|start| self.take(start)).collect()
    }

    /// Frees `start..end` for a new mapping.
    pub(super) fn clear(&self, start: u64, end: u64) {
        self.remove(start, end);
        self.of_others(start..end, |other| other.set_parked(true));
        let Family { range, roams, .. } = &*self.family;
        roams.set(roams.get() || start < range.start || end > range.end);
    }

    pub(super) fn remove(&self, start: u64, end: u64) {
        self.split(start);
        self.split(end);
        for start in self.within(start, end) {
            self.recent.take();
            let removed = self.table.borrow_mut().remove(&start);
            removed.filter(|one| Rc::strong_count(one) > 1).inspect(|one| one.set_parked(true));
        }
    }
}

impl Drop for View {
    /// Frees what no other process has at once, though the family may keep the table.
    fn drop(&mut self) {
        self.table.borrow_mut().retain(|_, mapping| Rc::strong_count(mapping) > 1);
    }
}
