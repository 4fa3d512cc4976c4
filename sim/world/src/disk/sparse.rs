//! The bytes and the holes of a file. Memory and time depend on what was written, not on its
//! length.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

const CHUNK_BYTES: usize = 64 << 10;

static ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];

/// Bytes that are zero unless they were written. Clones share their chunks until one changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Sparse {
    len: usize,
    /// By their offsets. Each may lack zeros at its end.
    chunks: BTreeMap<usize, Arc<Vec<u8>>>,
}

impl Sparse {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// The part of `range` that is before the end.
    pub(super) fn read(&self, range: Range<usize>) -> Vec<u8> {
        let (start, end) = (range.start.min(self.len), range.end.min(self.len));
        let mut bytes = Vec::with_capacity(end - start);
        for (at, chunk) in self.chunks.range(start - start % CHUNK_BYTES..end) {
            bytes.resize(at.saturating_sub(start), 0);
            let part = start.saturating_sub(*at)..chunk.len().min(end - at);
            bytes.extend_from_slice(chunk.get(part).unwrap_or_default());
        }
        bytes.resize(end - start, 0);
        bytes
    }

    pub(super) fn to_vec(&self) -> Vec<u8> {
        self.read(0..self.len)
    }

    /// The parts that may have other bytes than zeros, with their offsets.
    pub(super) fn parts(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.chunks.iter().map(|(at, chunk)| (*at, chunk.as_slice()))
    }

    /// The first offset from `from` on at which both have a byte, and another one.
    pub(super) fn first_difference(&self, other: &Self, from: usize) -> Option<usize> {
        let end = self.len.min(other.len);
        let starts =
            std::collections::BTreeSet::from_iter(self.chunks.keys().chain(other.chunks.keys()));
        for start in starts {
            let both = self.chunks.get(start).zip(other.chunks.get(start));
            let range = from.max(*start)..end.min(start + CHUNK_BYTES);
            if range.is_empty() || both.is_some_and(|(own, its)| Arc::ptr_eq(own, its)) {
                continue;
            }
            let (own, its) = (self.read(range.clone()), other.read(range.clone()));
            if let Some(at) = own.iter().zip(&its).position(|(own, its)| own != its) {
                return Some(range.start + at);
            }
        }
        None
    }

    /// Puts `bytes` at `offset`, and grows as far as they need.
    pub(super) fn write(&mut self, mut offset: usize, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let within = offset % CHUNK_BYTES;
            let (part, rest) = bytes.split_at(bytes.len().min(CHUNK_BYTES - within));
            let chunk = Arc::make_mut(self.chunks.entry(offset - within).or_default());
            // A log fills its files with zeros in advance. Those need no memory.
            if chunk.len() > within || part != &ZEROS[..part.len()] {
                chunk.resize(chunk.len().max(within), 0);
                let (over, behind) = part.split_at(part.len().min(chunk.len() - within));
                chunk[within..][..over.len()].copy_from_slice(over);
                chunk.extend_from_slice(behind);
            }
            (offset, bytes) = (offset + part.len(), rest);
            self.grow(offset);
        }
    }

    /// Makes it at least so long.
    pub(super) fn grow(&mut self, len: usize) {
        self.len = self.len.max(len);
    }

    /// Makes it at most so long.
    pub(super) fn truncate(&mut self, len: usize) {
        if len < self.len {
            self.len = len;
            self.chunks.split_off(&len);
            if let Some((at, last)) = self.chunks.iter_mut().next_back() {
                Arc::make_mut(last).truncate(len - at);
            }
        }
    }

    pub(super) fn resize(&mut self, len: usize) {
        self.truncate(len);
        self.grow(len);
    }
}

/// A set of blocks, as ranges.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Holes {
    /// The start of each range, by its end.
    ranges: BTreeMap<usize, usize>,
    count: usize,
}

impl Holes {
    pub(super) const fn count(&self) -> usize {
        self.count
    }

    /// Adds `blocks`, of which it has none.
    pub(super) fn add(&mut self, blocks: Range<usize>) {
        if !blocks.is_empty() {
            self.count += blocks.len();
            self.ranges.insert(blocks.end, blocks.start);
        }
    }

    pub(super) fn remove(&mut self, blocks: Range<usize>) {
        while let Some((&end, &start)) = self.ranges.range(blocks.start + 1..).next()
            && start.max(blocks.start) < blocks.end
        {
            self.ranges.remove(&end);
            self.count -= end - start;
            self.add(start..blocks.start);
            self.add(blocks.end..end);
        }
    }

    /// Those of `blocks` that it has, in order.
    pub(super) fn among(&self, blocks: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        let later = self.ranges.range(blocks.start + 1..);
        later
            .map(move |(end, start)| blocks.start.max(*start)..blocks.end.min(*end))
            .take_while(|part| !part.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::{CHUNK_BYTES, Holes, Sparse};

    #[test]
    fn bytes_are_those_of_a_vector() {
        let (mut rng, mut sparse, mut plain) =
            (ChaCha8Rng::seed_from_u64(1), Sparse::default(), vec![]);
        let mut place = || rng.random_range(1..9) * CHUNK_BYTES / 2 - rng.random_range(0..3);
        for byte in 1..=255 {
            let (at, len) = (place(), place() / 4);
            if byte % 3 == 0 {
                sparse.resize(at);
                plain.resize(at, 0);
            } else {
                sparse.write(at, &vec![byte; len]);
                plain.resize(plain.len().max(at + len), 0);
                plain[at..at + len].fill(byte);
            }
            let from = place().min(plain.len());
            assert!(sparse.read(from..from + len) == plain[from..plain.len().min(from + len)]);
            assert!(sparse.to_vec() == plain);
        }
    }

    #[test]
    fn holes_are_those_of_a_set() {
        let (mut rng, mut holes, mut plain) =
            (ChaCha8Rng::seed_from_u64(1), Holes::default(), BTreeSet::new());
        for round in 0..500 {
            let start = rng.random_range(0..30);
            let blocks = start..start + rng.random_range(0..9);
            assert!(holes.among(blocks.clone()).flatten().eq(plain.range(blocks.clone()).copied()));
            holes.remove(blocks.clone());
            plain.retain(|block| !blocks.contains(block));
            if round % 2 == 0 {
                holes.add(blocks.clone());
                plain.extend(blocks);
            }
            assert_eq!(holes.count(), plain.len());
        }
    }
}
