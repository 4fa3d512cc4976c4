//! The keys that a region of a Merkle tree stands for.

use std::ops::Bound;

use super::PartitionRange;
use super::message::Region;
use crate::key::{Key, Token};

impl Region {
    /// The ranges of its keys in `partition`, in order.
    pub fn key_ranges(&self, partition: &PartitionRange) -> Vec<(Bound<Key>, Bound<Key>)> {
        let mut ranges = Vec::new();
        for (first, last) in &self.spans {
            let (first, last) = partition.tokens_of(self.level, *first, *last);
            let end = match last.0.checked_add(1) {
                Some(next) => Bound::Excluded(Key::lowest(Token(next))),
                None => Bound::Unbounded,
            };
            ranges.extend(bounds(self, Key::lowest(first), end));
        }
        ranges
    }
}

/// The part of the span from `first` to `end` that lies in the region; `None`: no part does.
fn bounds(region: &Region, first: Key, end: Bound<Key>) -> Option<(Bound<Key>, Bound<Key>)> {
    let is_before_end = |key: &Key| match &end {
        Bound::Excluded(end) => key < end,
        Bound::Included(end) => key <= end,
        Bound::Unbounded => true,
    };
    let from = match &region.after {
        Some(after) if !is_before_end(after) => return None,
        Some(after) if *after >= first => Bound::Excluded(after.clone()),
        Some(_) | None => Bound::Included(first.clone()),
    };
    match &region.through {
        Some(through) if *through < first || region.after.as_ref() >= Some(through) => None,
        Some(through) if is_before_end(through) => Some((from, Bound::Included(through.clone()))),
        Some(_) | None => Some((from, end)),
    }
}
