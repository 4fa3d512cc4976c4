//! Keys that this node may have to collect: those that are, or will be, collectable, in the
//! partitions of which it is the first home replica.
//!
//! Writes report them, and so do the scans that build trees. So no search is needed, and a
//! partition without such keys costs nothing. At most [`KEYS_MAX`] keys are remembered. Keys that
//! expire later leave a quarter of the room to those that are due, so that many long TTLs hold up
//! no collection. A key leaves the list when a round takes it, and returns if that round fails.
//!
//! The rest are only counted, by partition and by the time at which they are due. A partition is
//! scanned at once when an eighth of its keys are due, so a scan reads about eight keys for each
//! one that it finds, at any rate of writes. Partitions with fewer take turns in the background.
//!
//! This list only tells where to look. Whether a key is collectable is checked in the data.

use std::collections::BTreeMap;

use super::unlisted::Unlisted;
use crate::event;
use crate::key::Key;
use crate::knob;
use crate::object::Object;
use starling_runtime::mutant;

/// Most keys that are remembered. Each takes about 100 bytes and its name.
pub const KEYS_MAX: usize = 32_768;

/// A partition is worth a scan if one of so many of its keys is due.
const SCAN_SHARE: u64 = 8;

/// Keys that are, or will be, collectable.
#[derive(Clone, Debug, Default)]
pub struct Candidates {
    /// For each partition and key: time from which on it is collectable, in Unix milliseconds.
    collectable_at_ms: BTreeMap<(u32, Key), u64>,
    /// Partitions with keys that did not fit.
    more: BTreeMap<u32, Unlisted>,
    /// The time of the last search; `None`: there was none, and all keys count as due.
    now_ms: Option<u64>,
    /// The partition that was scanned again last. They take turns.
    scanned: Option<u32>,
}

/// The keys of one partition that are due, and not in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Overflow {
    /// The partition.
    pub partition: u32,
    /// An estimate of their number.
    pub due: u64,
}

impl Overflow {
    /// True if they are worth a scan of the partition, which has so many `keys`.
    pub const fn is_worth_a_scan(self, keys: u64) -> bool {
        self.due.saturating_mul(SCAN_SHARE) >= keys
    }
}

impl Candidates {
    /// Records the current object of a key.
    pub fn note(&mut self, partition: u32, key: &Key, object: &Object) {
        let Some(at) = object.collectable_at_ms() else { return self.remove(partition, key) };
        let place = (partition, key.clone());
        if self.collectable_at_ms.len() < room(self.is_due(at)) {
            self.collectable_at_ms.insert(place, at);
        } else if let Some(known) = self.collectable_at_ms.get_mut(&place) {
            *known = at;
        } else {
            self.note_more(partition, at);
        }
    }

    /// Records that a write has replaced `old`. Call it before the new object is noted.
    pub fn note_replaced(&mut self, partition: u32, key: &Key, old: &Object) {
        if let Some(at_ms) = old.collectable_at_ms()
            && !self.is_due(at_ms)
            && let Some(unlisted) = self.more.get_mut(&partition)
            && !self.collectable_at_ms.contains_key(&(partition, key.clone()))
        {
            unlisted.subtract(at_ms);
        }
    }

    /// Adds a key that was read some time ago. If a write has noted it since, the earlier of the
    /// two times counts.
    pub fn put_back(&mut self, partition: u32, key: Key, at_ms: u64) {
        let place = (partition, key);
        if let Some(known) = self.collectable_at_ms.get_mut(&place) {
            *known = at_ms.min(*known);
        } else if self.len() < room(self.is_due(at_ms)) {
            self.collectable_at_ms.insert(place, at_ms);
        } else {
            self.note_more(partition, at_ms);
        }
    }

    /// The number of keys in the list that are due.
    pub fn count_due(&self) -> usize {
        self.collectable_at_ms.values().filter(|at_ms| self.is_due(**at_ms)).count()
    }

    /// The partitions with keys that did not fit and are due, ascending.
    pub fn overflows(&self) -> Vec<Overflow> {
        let Some(now_ms) = self.now_ms else { return Vec::new() };
        let all = self.more.iter().map(|(partition, unlisted)| Overflow {
            partition: *partition,
            due: unlisted.due(now_ms),
        });
        all.filter(|overflow| overflow.due > 0).collect()
    }

    /// Forgets the keys of `partition` that did not fit. A scan is about to report them again.
    pub fn begin_scan(&mut self, partition: u32) {
        self.more.remove(&partition);
    }

    /// Sets the time by which keys are due. Those that are not give up the room of those that are.
    pub fn set_time(&mut self, now_ms: u64) {
        if mutant("long-ttls-hold-up-the-collection") {
            return;
        }
        self.now_ms = Some(now_ms);
        if self.len() <= room(false) {
            return;
        }
        let later = self.collectable_at_ms.iter().filter(|(_, at)| **at > now_ms);
        let surplus: Vec<_> =
            later.skip(room(false)).map(|(place, at)| (place.clone(), *at)).collect();
        for (place, at) in surplus {
            self.collectable_at_ms.remove(&place);
            self.note_more(place.0, at);
        }
    }

    fn is_due(&self, at_ms: u64) -> bool {
        self.now_ms.is_none_or(|now_ms| at_ms <= now_ms)
    }

    fn note_more(&mut self, partition: u32, at_ms: u64) {
        if !self.more.contains_key(&partition) {
            event::CandidatesFull { partition }.note();
        }
        self.more.entry(partition).or_default().add(at_ms, self.now_ms.unwrap_or(0));
    }

    /// Removes a key that is no longer collectable, or was collected.
    pub fn remove(&mut self, partition: u32, key: &Key) {
        if !self.collectable_at_ms.is_empty() {
            self.collectable_at_ms.remove(&(partition, key.clone()));
        }
    }

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.collectable_at_ms.len()
    }

    /// True if there are no keys.
    pub fn is_empty(&self) -> bool {
        self.collectable_at_ms.is_empty()
    }

    /// Returns up to `count` keys that are collectable at `now_ms`. Starts behind `after`, and goes
    /// on from the first key at the end.
    pub fn due(&self, now_ms: u64, after: Option<&(u32, Key)>, count: usize) -> Vec<(u32, Key)> {
        let from = after.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
        let behind =
            self.collectable_at_ms.range::<(u32, Key), _>((from, std::ops::Bound::Unbounded));
        let before = self
            .collectable_at_ms
            .iter()
            .take_while(|(place, _)| after.is_some_and(|after| *place <= after));
        let collectable = behind.chain(before).filter(|(_, at)| **at <= now_ms);
        collectable.take(count).map(|(place, _)| place.clone()).collect()
    }

    /// Takes a partition that has to be scanned again: a key that did not fit is due, and no
    /// other one is.
    pub fn take_more(&mut self) -> Option<u32> {
        let is_done = |partition: &u32| {
            let key = Key::lowest(crate::key::Token(0));
            let behind = self.collectable_at_ms.range((*partition, key)..);
            behind.take_while(|((own, _), _)| own == partition).all(|(_, at)| !self.is_due(*at))
        };
        let mut due = self
            .more
            .iter()
            .filter(|(partition, unlisted)| self.is_due(unlisted.first_ms()) && is_done(partition));
        let partition = *due.clone().find(|(own, _)| Some(**own) > self.scanned).or(due.next())?.0;
        self.scanned = Some(partition);
        self.more.remove(&partition);
        Some(partition)
    }
}

/// The number of keys up to which one more is remembered.
fn room(is_due: bool) -> usize {
    let all = knob::CANDIDATES.or(KEYS_MAX);
    if is_due { all } else { all * 3 / 4 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Actor, CausalContext, Dot, NodeId};
    use crate::object::{Content, Sibling};

    fn object(siblings: &[(bool, Option<u64>)]) -> Object {
        let mut object = Object::new();
        for (counter, &(value, expires_at_ms)) in siblings.iter().enumerate() {
            let dot =
                Dot { actor: Actor { node: NodeId(1), epoch: 1 }, counter: counter as u64 + 1 };
            let content =
                if value { Content::Value(b"1".as_slice().into()) } else { Content::Tombstone };
            let new = Sibling { dot, content, written_at_ms: 0, expires_at_ms };
            object.write(&CausalContext::new(), new);
        }
        object
    }

    fn key(n: usize) -> Key {
        Key::new("b", &format!("k{n}")).unwrap()
    }

    #[test]
    fn object_is_collectable_once_clients_see_nothing_of_it() {
        for (siblings, collectable_at_ms) in [
            (vec![(false, None)], Some(0)),
            (vec![(true, None)], None),
            (vec![(true, Some(9))], Some(9)),
            (vec![(true, Some(9)), (false, None), (true, Some(12))], Some(12)),
            (vec![(false, None), (true, None)], None),
        ] {
            let found = object(&siblings).collectable_at_ms();
            assert_eq!(found, collectable_at_ms, "{siblings:?}");
        }
    }

    #[test]
    fn collectable_keys_take_turns() {
        let mut candidates = Candidates::default();
        candidates.note(1, &key(1), &object(&[(false, None)]));
        candidates.note(2, &key(2), &object(&[(true, Some(50))]));
        candidates.note(2, &key(3), &object(&[(false, None)]));
        candidates.note(2, &key(4), &object(&[(true, None)]));
        assert_eq!((candidates.len(), candidates.due(49, None, 9).len()), (3, 2));
        let due = candidates.due(50, None, 9);
        assert_eq!(due.len(), 3);
        let turned = candidates.due(50, Some(&due[0]), 9);
        assert_eq!(turned, [&due[1..], &due[..1]].concat(), "starts behind the given key");
        // Written again, and removed.
        candidates.note(1, &key(1), &object(&[(true, None)]));
        candidates.remove(2, &key(3));
        assert_eq!(candidates.due(50, None, 9), [(2, key(2))]);
    }

    #[test]
    fn keys_that_expire_later_hold_up_no_deleted_one() {
        let mut candidates = Candidates::default();
        let (expiring, deleted) = (object(&[(true, Some(900))]), object(&[(false, None)]));
        let scan = |candidates: &mut Candidates| {
            (0..KEYS_MAX).for_each(|n| candidates.note(1, &key(n), &expiring));
            candidates.note(1, &key(KEYS_MAX), &deleted);
        };
        scan(&mut candidates);
        candidates.set_time(100);
        assert_eq!(candidates.take_more(), Some(1));
        scan(&mut candidates);
        assert_eq!(candidates.due(100, None, 9), [(1, key(KEYS_MAX))]);

        (0..=KEYS_MAX).for_each(|n| candidates.remove(1, &key(n)));
        assert_eq!(candidates.take_more(), None, "a scan would find nothing that is due");
        candidates.set_time(900);
        assert_eq!(candidates.take_more(), Some(1));
    }

    #[test]
    fn keys_that_do_not_fit_are_counted_once_they_are_due() {
        let mut candidates = Candidates::default();
        candidates.set_time(0);
        let (soon, later) = (object(&[(true, Some(5_000))]), object(&[(true, Some(90_000))]));
        for n in 0..room(false) + 10 {
            candidates.note(1, &key(n), &soon);
        }
        // One key of the list and one other are renewed.
        for n in [0, room(false)] {
            candidates.note_replaced(1, &key(n), &soon);
            candidates.note(1, &key(n), &later);
        }
        assert_eq!(candidates.overflows(), []);
        candidates.set_time(6_000);
        let expected = Overflow { partition: 1, due: 9 };
        assert_eq!(candidates.overflows(), [expected]);
        assert!(expected.is_worth_a_scan(72) && !expected.is_worth_a_scan(73));
    }

    #[test]
    fn key_that_is_put_back_does_not_hide_a_later_delete() {
        let mut candidates = Candidates::default();
        candidates.note(1, &key(1), &object(&[(false, None)]));
        candidates.put_back(1, key(1), 9_000);
        assert_eq!(candidates.due(0, None, 9), [(1, key(1))]);
    }

    #[test]
    fn partition_with_keys_that_did_not_fit_is_scanned_again() {
        let mut candidates = Candidates::default();
        let deleted = object(&[(false, None)]);
        for n in 0..KEYS_MAX {
            candidates.note(1, &key(n), &deleted);
        }
        candidates.note(1, &key(KEYS_MAX), &deleted);
        candidates.note(7, &key(KEYS_MAX + 1), &deleted);
        assert_eq!(candidates.len(), KEYS_MAX);
        assert_eq!((candidates.take_more(), candidates.take_more()), (Some(7), None));
        for n in 0..KEYS_MAX {
            candidates.remove(1, &key(n));
        }
        assert_eq!((candidates.take_more(), candidates.take_more()), (Some(1), None));
    }
}
