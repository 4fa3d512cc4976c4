//! Slices: equal ranges of tokens at whose ends new tables are cut.
//!
//! They let [compaction](crate::compaction) merge one part of level 0 and leave the rest. They are
//! not stored, and no read relies on them: a table may span several.

use std::ops::Bound;

use starling_domain::key::{Key, Token};

/// With n slices, compaction writes (n + 1) / 2n of what it would with one. More than 8 would add
/// many files and save little.
const SLICES_MAX: u64 = 8;
/// A slice has at least this many memtables of data.
const SLICE_MEMTABLES_MIN: u64 = 2;

/// A number of slices. It is a power of two, so their ends stay ends when the data grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slices(usize);

impl Slices {
    /// The slices of a tree that has `bytes` below level 0.
    pub(crate) fn new(bytes: u64, memtable_bytes: u64) -> Self {
        let most = bytes / memtable_bytes / SLICE_MEMTABLES_MIN;
        Self(1 << most.clamp(1, SLICES_MAX).ilog2())
    }

    /// The number of the slice that has `key`.
    pub(crate) fn of(self, key: &Key) -> usize {
        ((u128::from(key.token().0) * self.0 as u128) >> 64) as usize
    }

    /// The bounds of each slice, in key order.
    pub(super) fn ranges(self) -> impl Iterator<Item = (Bound<Key>, Bound<Key>)> {
        let cut = move |at: usize| {
            let token = Token((((at as u128) << 64) / self.0 as u128) as u64);
            (0 < at && at < self.0).then(|| Key::lowest(token))
        };
        (0..self.0).map(move |at| {
            let from = cut(at).map_or(Bound::Unbounded, Bound::Included);
            (from, cut(at + 1).map_or(Bound::Unbounded, Bound::Excluded))
        })
    }

    /// The depth of a level 0 with so many `tables` from so many `flushes`: the mean number of
    /// tables in a slice. If writes are uneven, it is at least half of the highest number.
    pub(crate) fn depth(self, tables: usize, flushes: usize) -> usize {
        (tables / self.0).max(flushes / 2)
    }
}
