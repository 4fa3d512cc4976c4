//! An ordered map of keys that finds one with few cache misses.
//!
//! Keys are ordered by token, and tokens are hashes. So the first bits of a token choose one of
//! many small B-trees, and those follow each other in key order. Keys that share a token share a
//! tree, which is no slower than one tree for all.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use starling_domain::key::Key;

/// Shards are split when they have this many entries on average.
const SHARD_ENTRIES: usize = 16;
/// Each shard is then split into so many.
const GROWTH: usize = 8;
/// A split moves all entries while writers wait. The last one takes less than a millisecond.
const SHARDS_MAX: usize = 4096;

/// Encoded objects in key order.
#[derive(Debug)]
pub(super) struct ShardedMap {
    /// Never empty. Each has an equal range of tokens.
    shards: Vec<BTreeMap<Key, Bytes>>,
    len: usize,
}

impl Default for ShardedMap {
    fn default() -> Self {
        Self { shards: vec![BTreeMap::new()], len: 0 }
    }
}

impl ShardedMap {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &Key) -> Option<&Bytes> {
        self.shards[self.shard_of(key)].get(key)
    }

    pub(super) fn get_mut(&mut self, key: &Key) -> Option<&mut Bytes> {
        let shard = self.shard_of(key);
        self.shards[shard].get_mut(key)
    }

    pub(super) fn insert(&mut self, key: Key, object: Bytes) {
        let count = self.shards.len();
        if self.len >= count * SHARD_ENTRIES && count < SHARDS_MAX {
            let larger = Self { shards: vec![BTreeMap::new(); count * GROWTH], len: 0 };
            for (key, object) in std::mem::replace(self, larger).shards.into_iter().flatten() {
                self.insert(key, object);
            }
        }
        let shard = self.shard_of(&key);
        self.len += usize::from(self.shards[shard].insert(key, object).is_none());
    }

    /// Removes the first `count` entries, or all if there are fewer. Returns their number.
    pub(super) fn drop_first(&mut self, count: usize) -> usize {
        let shards = self.shards.iter_mut().filter(|shard| !shard.is_empty());
        let entries = shards.flat_map(|shard| std::iter::from_fn(|| shard.pop_first()));
        let dropped = entries.take(count).count();
        self.len -= dropped;
        dropped
    }

    /// The entries between the bounds. Like [`BTreeMap::range`], it panics on reversed ones.
    pub(super) fn range(
        &self,
        (from, to): (Bound<&Key>, Bound<&Key>),
    ) -> impl DoubleEndedIterator<Item = (&Key, &Bytes)> {
        let shard_or = |bound, unbounded| match bound {
            Bound::Included(key) | Bound::Excluded(key) => self.shard_of(key),
            Bound::Unbounded => unbounded,
        };
        let shards = &self.shards[shard_or(from, 0)..=shard_or(to, self.shards.len() - 1)];
        shards.iter().flat_map(move |shard| shard.range::<Key, _>((from, to)))
    }

    fn shard_of(&self, key: &Key) -> usize {
        ((u128::from(key.token().0) * self.shards.len() as u128) >> 64) as usize
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn it_agrees_with_one_tree_through_all_splits() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut key = || {
            let tag = if rng.random_ratio(1, 5) { "{tag}" } else { "" };
            Key::new("b", &format!("{tag}{}", rng.random_range(0..20_000))).unwrap()
        };
        let (mut map, mut model) = (ShardedMap::default(), BTreeMap::new());
        for step in 0..15_000_u32 {
            let (new, other, object) = (key(), key(), Bytes::from(step.to_string()));
            map.insert(new.clone(), object.clone());
            model.insert(new.clone(), object);
            assert_eq!((map.len(), map.get(&other)), (model.len(), model.get(&other)));
            if step < 200 || step.is_multiple_of(200) {
                let (low, high) = ((&new).min(&other), (&new).max(&other));
                let range = (Bound::Excluded(low), Bound::Included(high));
                assert!(map.range(range).rev().eq(model.range::<Key, _>(range).rev()));
            }
        }
        assert_eq!((map.shards.len(), map.drop_first(100)), (SHARDS_MAX, 100));
        assert!(map.range((Bound::Unbounded, Bound::Unbounded)).eq(model.iter().skip(100)));
    }
}
