//! Finds the parts of a mapped file that guests store to, so that a sync need not compare the rest.
//!
//! A shared mapping is really writable only in the chunks that are noted here. A store to another
//! chunk faults, and adds it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Weak;
use std::sync::{Arc, Mutex, MutexGuard};

use starling_world::sync::lock;

use super::mapping::Mapping;

/// Each chunk may become a mapping of the real kernel, which allows some 65,000.
pub(super) const CHUNK_BYTES: u64 = 128 << 10;

#[derive(Default)]
pub(crate) struct Stores {
    pub(crate) dirty: Arc<Dirty>,
    /// The mappings that have writable chunks.
    pub(super) open: RefCell<Vec<Weak<Mapping>>>,
}

/// The offsets of the chunks. The lock is here because the world's disk must be `Sync`.
#[derive(Debug, Default)]
pub(crate) struct Dirty(Mutex<BTreeSet<u64>>);

impl Stores {
    /// Starts again, once all stores so far are collected.
    pub(crate) fn clear(&self) {
        self.open.take().iter().filter_map(Weak::upgrade).for_each(|one| one.restore_protection());
        self.dirty.chunks().clear();
    }
}

impl Dirty {
    pub(super) fn chunks(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        lock(&self.0)
    }

    /// The parts of `bytes` that may have changed.
    pub(crate) fn within(&self, Range { start, end }: Range<usize>) -> Vec<Range<usize>> {
        let part =
            |chunk: &u64| start.max(*chunk as usize)..end.min((chunk + CHUNK_BYTES) as usize);
        self.chunks()
            .range(start as u64 & !(CHUNK_BYTES - 1)..)
            .map(part)
            .take_while(|part| !part.is_empty())
            .collect()
    }
}
