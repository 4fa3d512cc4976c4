//! Copy-on-write by the page, for the heap of a process that forks.
//!
//! The pages go into a file without a name, which never changes again. Parent and children map it
//! privately, so the real kernel copies only the pages that one of them stores to.

use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use super::mapping::Mapping;
use super::shared::HostFile;
use super::{PAGE, real};

/// Fewer changed pages than this are copied for each child.
const PAGES_MIN: usize = 64;

pub(super) struct Frozen {
    pub(super) host: Arc<HostFile>,
    /// The offsets of the pages that were written, ascending. All others are zeros.
    offsets: Vec<u64>,
}

impl Frozen {
    /// Freezes `mapping`, which is in place and readable, if enough of it has changed.
    pub(super) fn of(mapping: &Mapping) -> Option<Self> {
        if mapping.len() < PAGES_MIN as u64 * PAGE {
            return None;
        }
        let (mut offsets, before) = (mapping.touched(), mapping.frozen());
        let (before, first) =
            before.map_or((&[][..], 0), |(file, first)| (file.within(first, mapping.len()), first));
        if offsets.len() < PAGES_MIN.max(before.len() / 8) {
            return None;
        }
        offsets.extend(before.iter().map(|offset| offset - first));
        offsets.sort();
        offsets.dedup();
        let host = real::must(HostFile::for_one_write(mapping.len()));
        for run in offsets.chunk_by(|one, next| one + PAGE == *next) {
            let (at, len) = ((mapping.start + run[0]) as *const u8, run.len() * PAGE as usize);
            // SAFETY: the pages are readable, and no guest runs meanwhile.
            real::must(
                host.file().write_all_at(unsafe { std::slice::from_raw_parts(at, len) }, run[0]),
            );
        }
        Some(Self { host, offsets })
    }

    /// The offsets of its pages in the `len` bytes from `first` on.
    pub(super) fn within(&self, first: u64, len: u64) -> &[u64] {
        let [start, end] =
            [first, first + len].map(|at| self.offsets.partition_point(|own| *own < at));
        &self.offsets[start..end]
    }
}
