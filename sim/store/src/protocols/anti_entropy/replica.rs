//! One replica of one partition, in memory, with the node's Merkle tree.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use starling::domain::anti_entropy::answering::{self, LocalEntry};
use starling::domain::anti_entropy::message::{Answer, KEYS_MAX, OBJECTS_BYTES, Region};
use starling::domain::anti_entropy::partition_tree::PartitionTree;
use starling::domain::anti_entropy::{PartitionRange, digest};
use starling::domain::key::Key;
use starling::domain::knob;
use starling::domain::object::Object;
use starling::runtime::time::Instant;

use super::history::{Cause, Change};

/// The contents of a partition. A clone is a cheap snapshot.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Data(Arc<BTreeMap<Key, Arc<Object>>>);

impl Data {
    pub(super) fn get(&self, key: &Key) -> Option<&Arc<Object>> {
        self.0.get(key)
    }

    pub(super) fn keys(&self) -> impl ExactSizeIterator<Item = &Key> {
        self.0.keys()
    }

    /// Replaces the object of `key`, and returns the old one.
    pub(super) fn set(&mut self, key: &Key, object: Option<Arc<Object>>) -> Option<Arc<Object>> {
        let objects = Arc::make_mut(&mut self.0);
        match object {
            Some(object) => objects.insert(key.clone(), object),
            None => objects.remove(key),
        }
    }

    /// Its object of `key`, merged with `other`; `None`: that changes nothing.
    fn merged(&self, key: &Key, other: &Arc<Object>) -> Option<Arc<Object>> {
        let Some(own) = self.get(key) else { return Some(other.clone()) };
        if own == other {
            return None;
        }
        let mut merged = Object::clone(own);
        merged.merge(other).then(|| Arc::new(merged))
    }

    pub(super) fn merge(&mut self, key: &Key, object: &Arc<Object>) {
        if let Some(merged) = self.merged(key, object) {
            self.set(key, Some(merged));
        }
    }

    pub(super) fn merge_all(&mut self, other: &Self) {
        other.0.iter().for_each(|(key, object)| self.merge(key, object));
    }

    /// The keys whose objects differ from those of `other`.
    pub(super) fn differences(&self, other: &Self) -> Vec<Key> {
        let keys = self.keys().chain(other.keys().filter(|key| self.get(key).is_none()));
        keys.filter(|key| self.get(key) != other.get(key)).cloned().collect()
    }

    /// The keys of which `other` has a write that this lacks.
    pub(super) fn lacks<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Key> {
        let newer = other.0.iter().filter(|(key, object)| self.merged(key, object).is_some());
        newer.map(|(key, _)| key)
    }
}

pub(super) struct Replica {
    pub(super) data: Data,
    pub(super) tree: PartitionTree,
    /// While it is unverified: what it must have before that ends.
    pub(super) owed: Option<Data>,
    pub(super) changes: Vec<Change>,
    /// The page that a scan has read, and the tree has not got yet.
    page: Option<Vec<(Key, u64)>>,
}

impl Replica {
    pub(super) fn new(range: PartitionRange) -> Self {
        let tree = PartitionTree::empty(range);
        Self { data: Data::default(), tree, owed: None, changes: Vec::new(), page: None }
    }

    pub(super) const fn is_unverified(&self) -> bool {
        self.owed.is_some()
    }

    /// Stores `object` in place of what it has.
    pub(super) fn set(&mut self, key: &Key, object: Option<Arc<Object>>) {
        self.store(key, object.clone(), None);
        self.changes.push(Change { key: key.clone(), cause: Cause::Replacement, after: object });
    }

    /// `recent_at` is the time of a client's write.
    fn store(&mut self, key: &Key, object: Option<Arc<Object>>, recent_at: Option<Instant>) {
        let new = object.as_ref().map(|object| object.digest());
        let old = self.data.set(key, object).map(|object| object.digest());
        self.tree.change(key, (old, new), recent_at);
    }

    /// Merges `object`. Returns the result if that is more, and may be sent.
    pub(super) fn merge(
        &mut self,
        key: &Key,
        object: &Arc<Object>,
        recent_at: Option<Instant>,
    ) -> Option<(Key, Arc<Object>)> {
        let differs = self.data.get(key) != Some(object);
        if let Some(merged) = self.data.merged(key, object) {
            self.store(key, Some(merged), recent_at);
        }
        // A merge that changes nothing may be the mistake.
        if differs {
            let cause = match recent_at {
                Some(_) => Cause::Write(object.clone()),
                None => Cause::Exchange(object.clone()),
            };
            let after = self.data.get(key).cloned();
            self.changes.push(Change { key: key.clone(), cause, after });
        }
        let own = self.data.get(key).filter(|own| *own != object && !self.is_unverified())?;
        Some((key.clone(), own.clone()))
    }

    /// Takes a scan one page further, if the tree needs one. Returns false if it does not.
    pub(super) fn scan(&mut self, page_len: usize) -> bool {
        match self.page.take() {
            Some(page) => _ = self.tree.end_page(&page),
            None if self.tree.needs_build() => self.tree.begin(0),
            None => return false,
        }
        self.page = self.tree.begin_page().map(|from| {
            let entries = self.data.0.range((from, Bound::Unbounded)).take(page_len);
            entries.map(|(key, object)| (key.clone(), object.digest())).collect()
        });
        true
    }

    /// True if it has a tree, with the leaves that its data gives.
    pub(super) fn has_right_tree(&self) -> bool {
        let Some(tree) = self.tree.tree() else { return false };
        let mut leaves = vec![0; 1 << tree.bits()];
        for (key, object) in self.data.0.iter() {
            leaves[self.tree.range().node_of(key.token(), tree.bits()) as usize] ^=
                digest(key, object);
        }
        tree.keys() == self.data.0.len() as u64
            && tree.root() == leaves.iter().fold(0, |root, leaf| root ^ leaf)
            && (0..).zip(leaves).all(|(at, leaf)| tree.leaf(at) == leaf)
    }

    /// The first entries of `region`, and whether it has more.
    pub(super) fn list(&self, region: &Region, now: Instant) -> (Vec<LocalEntry>, bool) {
        let (mut held, most) = (Vec::new(), knob::EXCHANGE_KEYS.or(KEYS_MAX));
        for range in region.key_ranges(self.tree.range()) {
            for (key, object) in self.data.0.range(range) {
                if held.len() == most {
                    return (held, true);
                }
                let (recent, unverified) = (self.tree.is_recent(now, key), self.is_unverified());
                held.push(LocalEntry {
                    key: key.clone(),
                    object: object.clone(),
                    recent,
                    unverified,
                });
            }
        }
        (held, false)
    }

    pub(super) fn compare_keys(
        &self,
        region: &Region,
        entries: &[(Key, u64)],
        thorough: bool,
        now: Instant,
    ) -> Answer {
        let (held, has_more) = self.list(region, now);
        let cut = held.last().filter(|_| has_more).map(|last| last.key.clone());
        Answer::Keys(answering::keys(entries, &held, cut, thorough))
    }

    /// Merges `put`, and returns what has become more and what `get` asks for, as far as it fits.
    pub(super) fn trade(&mut self, put: &[(Key, Arc<Object>)], get: &[Key]) -> Answer {
        let (mut objects, mut room) = (Vec::new(), knob::EXCHANGE_BYTES.or(OBJECTS_BYTES));
        for (key, object) in put {
            if let Some((key, merged)) = self.merge(key, object, None).filter(|_| room > 0) {
                room = room.saturating_sub(merged.size_bytes());
                objects.push((key, merged));
            }
        }
        let mut looked_at = 0;
        for key in get {
            if room == 0 {
                break;
            }
            if let Some(object) = self.data.get(key).filter(|_| !self.is_unverified()) {
                room = room.saturating_sub(object.size_bytes());
                objects.push((key.clone(), object.clone()));
            }
            looked_at += 1;
        }
        Answer::Objects { objects, looked_at, unverified: self.is_unverified() }
    }
}
