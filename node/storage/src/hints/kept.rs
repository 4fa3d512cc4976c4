//! Hints in memory, by owner and key.
//!
//! Invariants: the weight is the sum over all hints; the index by age names each hint exactly once;
//! an owner without hints has no entry.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use crate::verified::written_since::THIS_COPY;
use starling_domain::key::{Key, Token};
use starling_domain::object::Object;
use starling_runtime::mutant;

/// Bytes of a hint beside its names, key and object: two tree slots, allocation headers, and the
/// vectors' and strings' own words. Measured roughly, as for the memtable.
const HINT_OVERHEAD_BYTES: usize = 288;

/// An object that is kept for an owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hint {
    /// The key.
    pub key: Key,
    /// Everything that the owner is to merge.
    pub object: Arc<Object>,
    /// When it last grew, by the [clock of hints](crate::Engine::hint_now_ms). Its age
    /// counts from here, so an acked write stays for the whole age that is allowed.
    pub since_ms: u64,
}

/// The hints for one owner, in numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HintStats {
    /// The member's name. Empty: see [`is_for_member`](Self::is_for_member).
    pub owner: Arc<str>,
    /// Number of hints.
    pub count: u64,
    /// Their weight in memory, in bytes.
    pub bytes: u64,
    /// When the oldest one was stored or last grew, by the
    /// [clock of hints](crate::Engine::hint_now_ms).
    pub oldest_ms: u64,
}

impl HintStats {
    /// False for what this node keeps for itself: what was
    /// [written since](crate::Engine::written_since) its copy became unverified.
    pub fn is_for_member(&self) -> bool {
        &*self.owner != THIS_COPY
    }
}

/// All hints, with a running weight.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    owners: BTreeMap<Arc<str>, OfOwner>,
    count: u64,
    bytes: u64,
}

/// The hints of one owner.
#[derive(Debug, Default)]
struct OfOwner {
    by_key: BTreeMap<Key, Kept>,
    by_age: BTreeSet<(u64, Key)>,
    bytes: u64,
}

#[derive(Debug)]
struct Kept {
    object: Arc<Object>,
    since_ms: u64,
    /// The batch of the log that has the hint.
    batch: u64,
}

/// The owner and key of a hint: how far a walk over all hints has come.
pub(crate) type Position = (Arc<str>, Key);

impl Hints {
    /// Number of hints.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// The weight of all hints, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// When the youngest hint was stored or last grew.
    pub(super) fn youngest_ms(&self) -> Option<u64> {
        let youngest = self.owners.values().filter_map(|owner| owner.by_age.last());
        youngest.map(|(since_ms, _)| *since_ms).max()
    }

    /// The hint for `owner` under `key`.
    pub(super) fn get(&self, owner: &str, key: &Key) -> Option<Hint> {
        let kept = self.owners.get(owner)?.by_key.get(key)?;
        Some(Hint { key: key.clone(), object: kept.object.clone(), since_ms: kept.since_ms })
    }

    /// True if there is a hint for a key with a token from `first` to `last`.
    pub(super) fn holds(&self, first: Token, last: Token) -> bool {
        let from = Key::lowest(first);
        self.owners.values().any(|owner| {
            let next = owner.by_key.range(&from..).next();
            next.is_some_and(|(key, _)| key.token() <= last)
        })
    }

    /// The weight that counts towards the limit of hints for `owner`: all hints for members, or all
    /// that is kept for [this copy](THIS_COPY).
    pub(super) fn bytes_beside(&self, owner: &str) -> u64 {
        let of_this_copy = self.owners.get(THIS_COPY).map_or(0, |kept| kept.bytes);
        if owner == THIS_COPY { of_this_copy } else { self.bytes - of_this_copy }
    }

    /// [`bytes_beside`](Self::bytes_beside), with `object` for `owner` under `key`.
    pub(super) fn bytes_with(&self, owner: &str, key: &Key, object: &Object) -> u64 {
        let kept = self.owners.get(owner).and_then(|hints| hints.by_key.get(key));
        let replaced = kept.map_or(0, |kept| weight(owner, key, &kept.object));
        self.bytes_beside(owner) - replaced + weight(owner, key, object)
    }

    /// Puts `object` in the place of the hint for `owner` under `key`. Batch `batch` of the log has
    /// it.
    pub(crate) fn insert(
        &mut self,
        owner: &str,
        key: &Key,
        object: Arc<Object>,
        since_ms: u64,
        batch: u64,
    ) {
        let added = weight(owner, key, &object);
        let hints = match self.owners.get_mut(owner) {
            Some(hints) => hints,
            None => self.owners.entry(owner.into()).or_default(),
        };
        let replaced = match hints.by_key.insert(key.clone(), Kept { object, since_ms, batch }) {
            Some(old) => {
                hints.by_age.remove(&(old.since_ms, key.clone()));
                weight(owner, key, &old.object)
            }
            None => {
                self.count += 1;
                0
            }
        };
        hints.by_age.insert((since_ms, key.clone()));
        hints.bytes = hints.bytes + added - replaced;
        self.bytes = self.bytes + added - replaced;
    }

    /// Removes the hint if it still has `digest`. True if it had.
    pub(crate) fn remove(&mut self, owner: &str, key: &Key, digest: u64) -> bool {
        let Some(hints) = self.owners.get_mut(owner) else { return false };
        let is_same =
            |kept: &&Kept| kept.object.digest() == digest || mutant("grown-hint-is-dropped");
        let Some(kept) = hints.by_key.get(key).filter(is_same) else { return false };
        let weight = weight(owner, key, &kept.object);
        let was_indexed = hints.by_age.remove(&(kept.since_ms, key.clone()));
        assert!(was_indexed, "the hint of {key} for {owner} was not in the index");
        hints.by_key.remove(key);
        hints.bytes -= weight;
        self.bytes -= weight;
        self.count -= 1;
        if hints.by_key.is_empty() {
            assert_eq!(hints.bytes, 0, "{owner} has no hints, but they weigh something");
            self.owners.remove(owner);
        }
        true
    }

    /// Hints for `owner` behind `after` in key order, until they weigh `limit_bytes`; one at least,
    /// if there is one, and `count_max` at most.
    pub(super) fn page(
        &self,
        owner: &str,
        after: Option<&Key>,
        limit_bytes: u64,
        count_max: usize,
    ) -> Vec<Hint> {
        let Some(hints) = self.owners.get(owner) else { return Vec::new() };
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut page = Vec::new();
        let mut bytes = 0;
        for (key, kept) in hints.by_key.range::<Key, _>((from, Bound::Unbounded)).take(count_max) {
            let Kept { object, since_ms, .. } = kept;
            bytes += weight(owner, key, object);
            page.push(Hint { key: key.clone(), object: object.clone(), since_ms: *since_ms });
            if bytes >= limit_bytes {
                break;
            }
        }
        page
    }

    /// The hints under `key` for all owners, merged.
    pub(super) fn merged(&self, key: &Key) -> Option<Arc<Object>> {
        let mut found = self.owners.values().filter_map(|hints| hints.by_key.get(key));
        let mut merged = found.next()?.object.clone();
        for kept in found {
            if kept.object != merged {
                Arc::make_mut(&mut merged).merge(&kept.object);
            }
        }
        Some(merged)
    }

    /// Some of the hints behind `after`, in the order of owners and keys, `count_max` at most, each
    /// with the batch of the log that has it.
    pub(super) fn walk(&self, after: Option<&Position>, count_max: usize) -> Vec<(Position, u64)> {
        let from = after.map_or(Bound::Unbounded, |(owner, _)| Bound::Included(owner.clone()));
        let behind = |owner: &Arc<str>| match after {
            Some((last, key)) if last == owner => Bound::Excluded(key),
            Some(_) | None => Bound::Unbounded,
        };
        let owners = self.owners.range((from, Bound::Unbounded));
        let all = owners.flat_map(|(owner, hints)| {
            let kept = hints.by_key.range::<Key, _>((behind(owner), Bound::Unbounded));
            kept.map(|(key, kept)| ((owner.clone(), key.clone()), kept.batch))
        });
        all.take(count_max).collect()
    }

    /// Notes that batch `batch` of the log has the hint too.
    pub(super) fn carried(&mut self, (owner, key): &Position, batch: u64) {
        let kept = self.owners.get_mut(owner).and_then(|hints| hints.by_key.get_mut(key));
        if let Some(kept) = kept {
            kept.batch = batch;
        }
    }

    /// The numbers of each owner, by name.
    pub(crate) fn stats(&self) -> Vec<HintStats> {
        let of = |(owner, hints): (&Arc<str>, &OfOwner)| HintStats {
            owner: owner.clone(),
            count: hints.by_key.len() as u64,
            bytes: hints.bytes,
            oldest_ms: hints.by_age.first().map_or(0, |(since, _)| *since),
        };
        self.owners.iter().map(of).collect()
    }
}

fn weight(owner: &str, key: &Key, object: &Object) -> u64 {
    (owner.len() + key.size_bytes() + object.size_bytes() + HINT_OVERHEAD_BYTES) as u64
}
