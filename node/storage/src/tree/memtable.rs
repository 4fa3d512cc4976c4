//! The newest objects, encoded, in key order.
//!
//! Entries lie behind each other in chunks of memory, and the tree says where. So a memtable takes
//! as much memory as it weighs, and frees it chunk by chunk. Objects as reads return them would
//! each need five allocations of different sizes, freed in another order: that took twice the
//! weight, and half as much again stayed with the allocator. An overwritten entry keeps its place
//! and its weight until the memtable goes. Then the next one uses its chunks again.

use std::ops::Bound;

use bytes::{Bytes, BytesMut};

use super::sharded::ShardedMap;
use starling_domain::key::Key;
use starling_domain::object::Object;

/// Bytes that an entry takes beside its own: the slot in a tree whose nodes are two thirds full.
const ENTRY_OVERHEAD_BYTES: usize = 144;
/// Bytes of the first chunk. Each next one is an eighth of all before it, up to the largest.
const CHUNK_BYTES_MIN: usize = 1 << 10;
const CHUNK_BYTES_MAX: usize = 256 << 10;
/// An entry that is larger than this part of the largest chunk gets memory of its own. So little is
/// lost at the end of a chunk.
const ENTRY_SHARE: usize = 4;

/// An ordered map with a running weight, which never falls while entries are put.
#[derive(Debug, Default)]
pub(crate) struct Memtable {
    map: ShardedMap,
    bytes: u64,
    chunks: Chunks,
}

/// Memory for entries.
#[derive(Debug, Default)]
struct Chunks {
    /// The free part of the last chunk.
    rest: BytesMut,
    /// Bytes of all chunks.
    bytes: usize,
    /// What was left of the largest chunks. Each keeps its chunk alive.
    ends: Vec<BytesMut>,
    /// Free chunks of the largest size.
    spare: Vec<BytesMut>,
}

impl Chunks {
    /// Keeps the bytes that `write` appends, `bytes_max` at most.
    fn keep(&mut self, bytes_max: usize, write: impl FnOnce(&mut BytesMut)) -> Bytes {
        if self.rest.capacity() < bytes_max {
            if bytes_max > CHUNK_BYTES_MAX / ENTRY_SHARE {
                let mut own = BytesMut::with_capacity(bytes_max);
                write(&mut own);
                return own.freeze();
            }
            let bytes = (self.bytes / 8).clamp(CHUNK_BYTES_MIN.max(bytes_max), CHUNK_BYTES_MAX);
            self.bytes += bytes;
            let next = if bytes == CHUNK_BYTES_MAX { self.spare.pop() } else { None };
            let next = next.unwrap_or_else(|| BytesMut::with_capacity(bytes));
            let end = std::mem::replace(&mut self.rest, next);
            if bytes == CHUNK_BYTES_MAX {
                self.ends.push(end);
            }
        }
        write(&mut self.rest);
        self.rest.split().freeze()
    }
}

impl Memtable {
    pub(crate) fn len(&self) -> usize {
        self.map.len()
    }

    /// Its weight in memory, in bytes, with overwritten entries.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The object under `key`, encoded.
    pub(crate) fn get(&self, key: &Key) -> Option<Bytes> {
        self.map.get(key).cloned()
    }

    /// The most that it would weigh with `object` under `key`, in bytes.
    pub(crate) fn bytes_with(&self, key: &Key, object: &Object) -> u64 {
        self.bytes + (ENTRY_OVERHEAD_BYTES + key.raw().len() + object.size_bytes()) as u64
    }

    /// Puts `object` under `key`, and returns its encoding.
    pub(crate) fn insert(&mut self, key: &Key, object: &Object) -> Bytes {
        let raw = key.raw();
        let bytes_max = object.size_bytes();
        let encoded = match self.map.get_mut(key) {
            Some(old) => {
                *old = self.chunks.keep(bytes_max, |out| object.encode(out));
                old.clone()
            }
            None => {
                let mut entry = self.chunks.keep(raw.len() + bytes_max, |out| {
                    out.extend_from_slice(raw);
                    object.encode(out);
                });
                let raw = entry.split_to(raw.len());
                self.bytes += (raw.len() + ENTRY_OVERHEAD_BYTES) as u64;
                self.map.insert(key.with_raw(raw), entry.clone());
                entry
            }
        };
        self.bytes += encoded.len() as u64;
        encoded
    }

    /// Ends an empty memtable. Returns its largest chunks, unless a reader still has a part.
    pub(crate) fn into_chunks(self) -> Vec<BytesMut> {
        let Chunks { rest, mut ends, spare, .. } = self.chunks;
        ends.push(rest);
        ends.retain_mut(|end| end.try_reclaim(CHUNK_BYTES_MAX));
        ends.extend(spare);
        ends
    }

    /// Takes chunks to use again, as many as it may need until it weighs `bytes_max`. To get memory
    /// from the system costs more than to fill it.
    pub(crate) fn use_again(&mut self, chunks: Vec<BytesMut>, bytes_max: u64) {
        let room = bytes_max.saturating_sub(self.bytes) as usize / CHUNK_BYTES_MAX;
        self.chunks.spare.extend(chunks);
        self.chunks.spare.truncate(room);
    }

    /// Takes the free chunks out.
    pub(crate) fn take_spare(&mut self) -> Vec<BytesMut> {
        std::mem::take(&mut self.chunks.spare)
    }

    /// Drops the first entries, `count` at most. False: there was none left.
    pub(crate) fn drop_first(&mut self, count: usize) -> bool {
        self.map.drop_first(count) > 0
    }

    /// The number of entries between the bounds.
    pub(crate) fn count(&self, (from, to): (Bound<&Key>, Bound<&Key>)) -> usize {
        match (from, to) {
            (Bound::Unbounded, Bound::Unbounded) => self.len(),
            _ if is_empty_range(from, to) => 0,
            _ => self.map.range((from, to)).count(),
        }
    }

    /// The first key of the last `count` entries between the bounds; `None`: there are fewer.
    pub(crate) fn begin_of_last(
        &self,
        (from, to): (Bound<&Key>, Bound<&Key>),
        count: usize,
    ) -> Option<Key> {
        if is_empty_range(from, to) {
            return None;
        }
        let mut last = self.map.range((from, to)).rev();
        last.nth(count.checked_sub(1)?).map(|(key, _)| key.detached())
    }

    /// Appends entries between the bounds to `page`, encoded and in order, until it has taken
    /// `budget` bytes or `count` entries. The entry that crosses the budget is still taken. Returns
    /// what is left of the budget.
    pub(crate) fn page(
        &self,
        (from, to): (Bound<&Key>, Bound<&Key>),
        count: usize,
        mut budget: u64,
        page: &mut Vec<(Key, Bytes)>,
    ) -> u64 {
        if is_empty_range(from, to) {
            return budget;
        }
        for (key, object) in self.map.range((from, to)).take(count) {
            // Detached: a key that is kept must not keep the whole chunk.
            page.push((key.detached(), object.clone()));
            budget = budget.saturating_sub((key.raw().len() + object.len()) as u64);
            if budget == 0 {
                break;
            }
        }
        budget
    }
}

/// True for bounds between which no key can lie; `BTreeMap::range` would panic on some of them.
fn is_empty_range(from: Bound<&Key>, to: Bound<&Key>) -> bool {
    match (from, to) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(from), Bound::Included(to)) => from > to,
        (
            Bound::Included(from) | Bound::Excluded(from),
            Bound::Included(to) | Bound::Excluded(to),
        ) => from >= to,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use starling_domain::causality::{Actor, CausalContext, Dot, NodeId};
    use starling_domain::object::{Content, Sibling};

    fn key(n: u32) -> Key {
        Key::new("b", &format!("key-{n}")).unwrap()
    }

    fn object(counter: u64, bytes: usize) -> Object {
        let dot = Dot { actor: Actor { node: NodeId(7), epoch: 1 }, counter };
        let content = Content::Value(vec![counter as u8; bytes].into());
        let mut object = Object::new();
        let new = Sibling { dot, content, written_at_ms: 5, expires_at_ms: None };
        object.write(&CausalContext::new(), new);
        object
    }

    /// Values have from no bytes to more than a chunk. Every third put overwrites an older one.
    #[test]
    fn last_put_is_found_and_memory_matches_weight() {
        let mut dice = ChaCha8Rng::seed_from_u64(1);
        let mut table = Memtable::default();
        let mut model = BTreeMap::new();
        let mut own = 0;
        for counter in 1..=3000 {
            let key = key(dice.random_range(0..2000));
            let large = dice.random_ratio(1, 200);
            let bytes =
                if large { dice.random_range(0..300_000) } else { 1 << dice.random_range(0..14) };
            let object = object(counter, bytes);
            let at_most = table.bytes_with(&key, &object);
            let chunks = table.chunks.bytes;
            assert_eq!(table.insert(&key, &object), object.to_bytes());
            if bytes > CHUNK_BYTES_MAX / ENTRY_SHARE && table.chunks.bytes == chunks {
                own += bytes;
            }
            assert!(table.bytes() <= at_most, "{} > {at_most}", table.bytes());
            model.insert(key, object);
        }
        let memory = table.chunks.bytes + own;
        let weight = table.bytes() as usize;
        assert!(memory <= weight * 4 / 3 + CHUNK_BYTES_MIN, "{memory} for {weight}");
        assert!(weight <= memory * 4 / 3, "{memory} for {weight}");
        for (key, object) in &model {
            assert_eq!(table.get(key), Some(object.to_bytes().into()));
        }
        let mut page = Vec::new();
        table.page((Bound::Unbounded, Bound::Unbounded), usize::MAX, u64::MAX, &mut page);
        assert!(page.iter().map(|(key, _)| key).eq(model.keys()));
        assert_eq!(
            table.begin_of_last((Bound::Unbounded, Bound::Unbounded), 1).as_ref(),
            model.keys().last()
        );
        assert_eq!(
            table.begin_of_last((Bound::Unbounded, Bound::Unbounded), model.len() + 1),
            None
        );
        while table.drop_first(64) {}
        assert_eq!(table.len(), 0);
    }

    #[test]
    fn next_memtable_uses_the_chunks_that_no_reader_has() {
        let fill = |table: &mut Memtable| {
            (0..8_000).map(|n| table.insert(&key(n), &object(1, 1_000))).last()
        };
        let mut first = Memtable::default();
        let read = fill(&mut first);
        // The chunk before the first one of the largest size is counted, the last one is not.
        let largest = first.chunks.ends.len();
        while first.drop_first(64) {}
        let free = first.into_chunks();
        assert_eq!(free.len(), largest - 1, "one has an object that is still read");
        drop(read);
        let mut next = Memtable::default();
        next.use_again(free, 2 << 20);
        assert_eq!(next.chunks.spare.len(), 8, "as many as it may fill");
        fill(&mut next);
        assert!(next.chunks.spare.is_empty());
        assert_eq!(next.get(&key(7_999)), Some(object(1, 1_000).to_bytes().into()));
    }
}
