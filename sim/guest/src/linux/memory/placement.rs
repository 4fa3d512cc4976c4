//! Where a new mapping goes.

use std::ops::Range;

use libc::ENOMEM;

use super::addresses::{self, RANGES, WIDE};
use super::{Memory, pages};
use crate::linux::{Error, Result, require, withheld};

/// The addresses of `MAP_32BIT`.
const SECOND_GIB: Range<u64> = 1 << 30..2 << 30;

/// No gap on Linux is larger.
const GAP_BYTES_MAX: u64 = 85 << 40;

/// What a guest says of the address of a mapping.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wish {
    Anywhere,
    /// There, if that is free.
    Hint(u64),
    Fixed(u64),
    Low,
}

impl Memory {
    /// The start and the end for `len` bytes.
    pub(super) fn place(&self, wish: Wish, len: u64) -> Result<(u64, u64)> {
        let len = pages(len);
        let start = match wish {
            Wish::Fixed(at) => at,
            Wish::Hint(at) if self.is_free(at, len) && addresses::admit(&(at..at + len)) => at,
            Wish::Low => self.gap(SECOND_GIB, len).ok_or(Error::Errno(ENOMEM))?,
            Wish::Hint(_) | Wish::Anywhere => {
                require(len <= GAP_BYTES_MAX, ENOMEM)?;
                let Range { start, end } = self.view.family.range;
                let from = |start| self.gap(start..end - super::HEAP_BYTES, len);
                let found = self
                    .view
                    .zone
                    .get()
                    .and_then(from)
                    .or_else(|| from(start))
                    .or_else(|| self.large_gap(len));
                found.ok_or(Error::Withheld(ENOMEM, "a_mapping_of_this_size"))?
            }
        };
        let end = super::end_of(start, len)?;
        match addresses::admit(&(start..end)) {
            true => Ok((start, end)),
            false => withheld(ENOMEM, "a_mapping_at_this_address"),
        }
    }

    /// The first gap `within` these addresses.
    fn gap(&self, within: Range<u64>, len: u64) -> Option<u64> {
        let mut at = within.start;
        for one in super::view::overlapping(&self.view.table(), within.start, within.end) {
            if one.start >= at + len {
                break;
            }
            at = at.max(one.end);
        }
        (at + len <= within.end).then_some(at)
    }

    /// A gap outside of the family's range. One that no other family uses needs no turns.
    fn large_gap(&self, len: u64) -> Option<u64> {
        let own = self.view.mappings().into_iter().map(|one| one.start..one.end);
        let own: Vec<_> = own.chain([self.view.family.range.clone()]).collect();
        let mut all = own.clone();
        self.view.of_others(RANGES, |one| all.push(one.start..one.end));
        let last_gap = |mut taken: Vec<Range<u64>>| {
            taken.sort_by_key(|one| std::cmp::Reverse(one.end));
            let lower = |end: u64, one: &Range<u64>| {
                if one.end + len > end { end.min(one.start) } else { end }
            };
            taken.iter().fold(RANGES.end, lower).checked_sub(len).filter(|at| *at >= RANGES.start)
        };
        last_gap(all).or_else(|| last_gap(own)).or_else(|| self.gap(WIDE, len))
    }
}
