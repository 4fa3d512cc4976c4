//! The bytes of a file, twice: as readers see them and as they are on the device.
//!
//! `cached` is the page cache, which every read and write uses. `durable` is what a power failure
//! leaves. `pending` lists the changes that were not synced, in order. A sync applies the list to
//! `durable`. A power failure applies some of it, as a real disk may have done. A read never looks
//! at the list, and an append costs only its own bytes.
//!
//! After a power failure, each of these parts of a change may have survived:
//! - The *length*. A filesystem journals changes of length in order. So if one survives, all
//!   earlier ones do.
//! - Each *sector* of the data. The device writes a whole sector from the page cache, with all
//!   earlier writes in it. So a later write of a sector survives only if the earlier ones did. Data
//!   behind a cut, or in the sector that was cut, survives only if the cut did.
//!
//! If the length survived but the data did not, the file holds zeros or its older bytes, never
//! those of another file.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use super::linux::Extras;
use super::losses::{Ledger, Unsynced};
use super::sparse::Sparse;
use super::{Part, SECTOR_BYTES};

/// Size of a page of the page cache: the least that a read from the device loads.
const PAGE_BYTES: u64 = 16 * 1024;

#[derive(Clone, Debug, Default)]
pub(super) struct FileBody {
    pub(super) cached: Sparse,
    pub(super) durable: Sparse,
    pending: Vec<Op>,
    /// Bytes of data in `pending`.
    dirty_bytes: usize,
    /// One bit for each page: set if the page is in memory.
    pages_in_memory: Vec<u64>,
    pub(super) extras: Extras,
    pub(super) ledger: Ledger,
}

#[derive(Clone, Debug)]
struct Op {
    seq: u64,
    at_ns: u64,
    change: Change,
}

#[derive(Clone, Debug)]
enum Change {
    /// Writes `data` at `offset`. `grows` if that moved the end of the file.
    Write { offset: usize, data: Bytes, grows: bool },
    /// Cuts the file to this length.
    Cut(usize),
    /// Extends the file to this length, with zeros.
    Grow(usize),
}

/// Numbers of pending units that a power failure or a failed sync kept and lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fate {
    /// Units that are durable now.
    pub kept: u64,
    /// Units that are lost.
    pub lost: u64,
}

impl Fate {
    pub(super) fn count(&mut self, kept: bool) {
        if kept {
            self.kept += 1;
        } else {
            self.lost += 1;
        }
    }

    pub(super) fn add(&mut self, other: Fate) {
        self.kept += other.kept;
        self.lost += other.lost;
    }
}

impl FileBody {
    /// A file whose `bytes` are durable.
    pub(super) fn holding(bytes: &[u8]) -> Self {
        let mut cached = Sparse::default();
        cached.write(0, bytes);
        Self { durable: cached.clone(), cached, ..Self::default() }
    }

    /// Returns the bytes of the disk that it takes.
    pub(super) fn space(&self) -> u64 {
        (self.cached.len() - self.extras.hole_bytes()) as u64
    }

    /// Returns the bytes of each unsynced write that made the file longer.
    pub(super) fn appends(&self) -> Vec<Range<usize>> {
        let append = |op: &Op| match &op.change {
            Change::Write { offset, data, grows: true } => Some(*offset..offset + data.len()),
            Change::Write { .. } | Change::Cut(_) | Change::Grow(_) => None,
        };
        self.pending.iter().filter_map(append).collect()
    }

    pub(super) fn read(&mut self, offset: u64, len: usize) -> Bytes {
        let range = clip(offset, len, self.cached.len());
        self.load_pages(&range);
        self.cached.read(range).into()
    }

    /// Writes into the page cache. The caller has checked the limits. `durable_later` is false for
    /// a write that the device confirms but loses.
    pub(super) fn write(&mut self, seq: u64, offset: usize, data: Bytes, durable_later: bool) {
        if data.is_empty() {
            return;
        }
        let end = offset + data.len();
        let grows = end > self.cached.len();
        if grows {
            self.extras.resized(self.cached.len(), end);
        }
        self.cached.write(offset, &data);
        self.extras.written(offset, &data);
        self.load_pages(&(offset..end));
        if durable_later {
            self.dirty_bytes += data.len();
            self.pending.push(Op {
                seq,
                at_ns: self.ledger.changed_ns,
                change: Change::Write { offset, data, grows },
            });
        } else if grows {
            self.pending.push(Op { seq, at_ns: self.ledger.changed_ns, change: Change::Grow(end) });
        }
    }

    pub(super) fn set_len(&mut self, seq: u64, len: usize) {
        let before = self.cached.len();
        if len == before {
            return;
        }
        self.cached.resize(len);
        self.extras.resized(before, len);
        let change = if len < before { Change::Cut(len) } else { Change::Grow(len) };
        self.pending.push(Op { seq, at_ns: self.ledger.changed_ns, change });
    }

    /// Returns how many bytes and how many changes wait for a sync.
    pub(super) fn dirty(&self) -> (usize, usize) {
        (self.dirty_bytes, self.pending.len())
    }

    /// Makes everything durable. Returns the number of changes.
    pub(super) fn sync(&mut self) -> usize {
        self.sync_while(|_, _| true)
    }

    /// Makes the first changes durable, while `is_due` accepts their numbers and times.
    pub(super) fn sync_while(&mut self, is_due: impl Fn(u64, u64) -> bool) -> usize {
        let count = self.pending.partition_point(|op| is_due(op.seq, op.at_ns));
        for op in self.pending.drain(..count) {
            match op.change {
                Change::Write { offset, data, .. } => {
                    self.durable.write(offset, &data);
                    self.dirty_bytes -= data.len();
                }
                Change::Cut(len) => self.durable.truncate(len),
                Change::Grow(len) => self.durable.grow(len),
            }
        }
        count
    }

    /// Makes the new length of the call `seq` durable, without the data before it.
    pub(super) fn commit_length(&mut self, seq: u64) {
        let Ok(place) = self.pending.binary_search_by_key(&seq, |op| op.seq) else { return };
        let len = match self.pending.remove(place).change {
            Change::Grow(len) => return self.durable.grow(len),
            Change::Cut(len) => len,
            Change::Write { .. } => unreachable!("the call has set a length"),
        };
        self.durable.truncate(len);
        self.pending.retain_mut(|op| match &mut op.change {
            _ if op.seq > seq => true,
            Change::Write { offset, data, .. } => {
                let cut = data.split_off(data.len().min(len.saturating_sub(*offset)));
                self.dirty_bytes -= cut.len();
                !data.is_empty()
            }
            Change::Cut(own) | Change::Grow(own) => *own < len,
        });
    }

    /// Makes the length durable, and the sectors that `offset..offset + len` touches. Other writes
    /// keep waiting. But if the file was cut since the last sync, everything is made durable, which
    /// is allowed and simple. Returns the number of changes that no longer wait.
    pub(super) fn sync_range(&mut self, offset: usize, len: usize) -> usize {
        if self.pending.iter().any(|op| matches!(op.change, Change::Cut(_))) {
            return self.sync();
        }
        let from = offset / SECTOR_BYTES * SECTOR_BYTES;
        let to = (offset + len).div_ceil(SECTOR_BYTES) * SECTOR_BYTES;
        let before = self.pending.len();
        let mut waiting = Vec::new();
        for op in std::mem::take(&mut self.pending) {
            match op.change {
                Change::Cut(_) => unreachable!("excluded above"),
                Change::Grow(len) => self.durable.grow(len),
                Change::Write { offset, data, .. } => {
                    let end = offset + data.len();
                    self.durable.grow(end);
                    let (first, last) = (from.clamp(offset, end), to.clamp(offset, end));
                    self.durable.write(first, &data[first - offset..last - offset]);
                    self.dirty_bytes -= last - first;
                    for part in [offset..first, last..end].into_iter().filter(|p| !p.is_empty()) {
                        let data = data.slice(part.start - offset..part.end - offset);
                        let change = Change::Write { offset: part.start, data, grows: false };
                        waiting.push(Op { seq: op.seq, at_ns: op.at_ns, change });
                    }
                }
            }
        }
        self.pending = waiting;
        before.saturating_sub(self.pending.len())
    }

    /// Lists every unit that waits for a sync.
    pub(super) fn units(&self, mut each: impl FnMut(u64, Part)) {
        for op in &self.pending {
            if changes_length(&op.change) {
                each(op.seq, Part::Length);
            }
            if let Change::Write { offset, data, .. } = &op.change {
                for sector in sectors(*offset, data.len()) {
                    each(op.seq, Part::Sector(sector as u64));
                }
            }
        }
    }

    /// Applies to the durable bytes the pending units that `keep` chooses, without those that
    /// depend on a lost unit. Drops the others. The page cache stays as it is.
    pub(super) fn resolve(&mut self, keep: impl FnMut(u64, Part) -> bool) -> Fate {
        self.resolve_appends(false, keep)
    }

    /// Like [`Self::resolve`]. If appends `are_ordered`, the file ends at their first lost byte.
    pub(super) fn resolve_appends(
        &mut self,
        are_ordered: bool,
        mut keep: impl FnMut(u64, Part) -> bool,
    ) -> Fate {
        let mut fate = Fate::default();
        let mut lengths_survive = true;
        let mut lost_cut = usize::MAX;
        let mut lost_sectors = BTreeSet::new();
        self.dirty_bytes = 0;
        for op in std::mem::take(&mut self.pending) {
            if changes_length(&op.change) {
                lengths_survive = keep(op.seq, Part::Length) && lengths_survive;
                fate.count(lengths_survive);
            }
            if let (Change::Cut(len) | Change::Grow(len), false) = (&op.change, lengths_survive) {
                self.ledger.add(op.at_ns, Unsynced::Length(*len));
            }
            match op.change {
                Change::Cut(len) if lengths_survive => self.durable.truncate(len),
                Change::Cut(len) => lost_cut = lost_cut.min(len),
                Change::Grow(len) if lengths_survive => {
                    self.durable.grow(len);
                }
                Change::Grow(_) => {}
                Change::Write { offset, data, grows } => {
                    let (end, len_before) = (offset + data.len(), self.durable.len());
                    if grows && lengths_survive {
                        self.durable.grow(end);
                    }
                    for sector in sectors(offset, data.len()) {
                        let from = offset.max(sector * SECTOR_BYTES);
                        let to = end.min((sector + 1) * SECTOR_BYTES);
                        let kept = keep(op.seq, Part::Sector(sector as u64))
                            && (sector + 1) * SECTOR_BYTES <= lost_cut
                            && !lost_sectors.contains(&sector);
                        fate.count(kept);
                        let is_there = kept && to <= self.durable.len();
                        let became = if is_there { Unsynced::Kept } else { Unsynced::Lost };
                        self.ledger.add(op.at_ns, became(from..to));
                        if kept {
                            let to = to.min(self.durable.len()).max(from);
                            self.durable.write(from, &data[from - offset..to - offset]);
                        } else {
                            lost_sectors.insert(sector);
                            if are_ordered && grows && to > len_before {
                                self.durable.truncate(from.max(len_before));
                                lengths_survive = false;
                            }
                        }
                    }
                }
            }
        }
        fate
    }

    /// Simulates a failed sync. The dirty pages that `keep` chooses were written before the error.
    /// The others count as clean, so they are never written. The length stays dirty. With `forget`
    /// readers see the bytes on the device, otherwise they still see the lost ones.
    pub(super) fn fail_sync(
        &mut self,
        seq: u64,
        forget: bool,
        keep: impl FnMut(u64, Part) -> bool,
    ) -> Fate {
        let fate = self.resolve(keep);
        let len = self.cached.len();
        let durable = self.durable.len();
        if forget {
            self.cached.clone_from(&self.durable);
            self.cached.resize(len);
            self.extras.mirror.iter().for_each(|mirror| self.copy_to(&**mirror));
        }
        if len != durable {
            let change = if len < durable { Change::Cut(len) } else { Change::Grow(len) };
            self.pending.push(Op { seq, at_ns: self.ledger.changed_ns, change });
        }
        fate
    }

    /// Empties the page cache after a power failure, so readers see what is durable.
    pub(super) fn forget_cache(&mut self) {
        assert!(self.pending.is_empty(), "a crash resolves every pending change");
        self.cached.clone_from(&self.durable);
        self.pages_in_memory.clear();
        self.extras.restart(self.cached.len());
    }

    /// Flips one durable bit. Readers see it too, unless a newer write hides it.
    pub(super) fn flip(&mut self, offset: usize, bit: u8) {
        let mask = 1 << bit;
        let hidden = self.pending.iter().any(|op| match &op.change {
            Change::Write { offset: at, data, .. } => (*at..at + data.len()).contains(&offset),
            Change::Cut(_) | Change::Grow(_) => false,
        });
        let byte = self.durable.read(offset..offset + 1)[0];
        let seen = self.cached.read(offset..offset + 1) == [byte];
        self.durable.write(offset, &[byte ^ mask]);
        if seen && !hidden {
            self.cached.write(offset, &[byte ^ mask]);
            if let Some(mirror) = &self.extras.mirror {
                let mut byte = [0];
                mirror.read(offset, &mut byte);
                mirror.write(offset, &[byte[0] ^ mask]);
            }
        }
    }

    /// True if a read of this range needs no access to the device.
    pub(super) fn is_in_memory(&self, offset: u64, len: usize) -> bool {
        pages(&clip(offset, len, self.cached.len())).all(|page| {
            let bits = self.pages_in_memory.get(page / 64);
            bits.is_some_and(|bits| bits >> (page % 64) & 1 == 1)
        })
    }

    fn load_pages(&mut self, range: &Range<usize>) {
        for page in pages(range) {
            if self.pages_in_memory.len() <= page / 64 {
                self.pages_in_memory.resize(page / 64 + 1, 0);
            }
            self.pages_in_memory[page / 64] |= 1 << (page % 64);
        }
    }
}

/// Returns the part of `offset..offset + len` that lies within a file of `end` bytes.
fn clip(offset: u64, len: usize, end: usize) -> Range<usize> {
    let from = usize::try_from(offset).unwrap_or(usize::MAX).min(end);
    from..from.saturating_add(len).min(end)
}

fn changes_length(change: &Change) -> bool {
    match change {
        Change::Write { grows, .. } => *grows,
        Change::Cut(_) | Change::Grow(_) => true,
    }
}

fn sectors(offset: usize, len: usize) -> Range<usize> {
    offset / SECTOR_BYTES..(offset + len).div_ceil(SECTOR_BYTES)
}

fn pages(range: &Range<usize>) -> Range<usize> {
    if range.is_empty() {
        return 0..0;
    }
    let page = PAGE_BYTES as usize;
    range.start / page..range.end.div_ceil(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordered_appends_leave_a_prefix_with_all_that_was_synced() {
        let mut lengths = BTreeSet::new();
        for kept in 0..1u32 << 6 {
            let (mut file, mut units) = (FileBody::holding(&[1; 100]), 0..6);
            file.write(1, 100, vec![2; 500].into(), true);
            file.write(2, 600, vec![3; 500].into(), true);
            file.resolve_appends(true, |_, _| kept >> units.next().unwrap() & 1 == 1);
            assert!(file.cached.to_vec().starts_with(&file.durable.to_vec()), "{kept:b}");
            lengths.insert(file.durable.len());
        }
        assert_eq!(Vec::from_iter(lengths), [100, 512, 600, 1_024, 1_100]);
    }
}
