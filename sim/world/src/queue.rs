//! What happens later, ordered by time and then by the order of scheduling.
//!
//! Most timers are timeouts that are cancelled long before they are due. Cancelling only removes
//! the value, and its key leaves the heap when it comes to the top, or when many have piled up.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::slab::{Id, Slab};

/// So many keys of cancelled entries may always stay. More would make the heap deeper.
const CANCELLED_KEYS_MIN: usize = 64;

/// A priority queue whose entries can be cancelled.
pub(crate) struct Queue<T> {
    keys: BinaryHeap<Reverse<Key<T>>>,
    values: Slab<T>,
    len: usize,
    added: u64,
}

/// The time of an entry in the high half, and its serial number in the low one. So one comparison
/// orders two keys.
type Key<T> = (u128, Id<T>);

impl<T> Queue<T> {
    pub(crate) const fn new() -> Self {
        Self { keys: BinaryHeap::new(), values: Slab::new(), len: 0, added: 0 }
    }

    #[cfg(test)]
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Adds `value` behind all others of the same time.
    pub(crate) fn add(&mut self, at_ns: u64, value: T) -> Id<T> {
        self.added += 1;
        self.len += 1;
        let id = self.values.insert(value);
        self.keys.push(Reverse((u128::from(at_ns) << 64 | u128::from(self.added), id)));
        id
    }

    /// Removes an entry, unless it is gone already.
    pub(crate) fn cancel(&mut self, id: Id<T>) {
        if self.values.remove(id).is_none() {
            return;
        }
        self.len -= 1;
        if self.keys.len() > 2 * self.len + CANCELLED_KEYS_MIN {
            self.keys.retain(|Reverse((_, id))| self.values.get(*id).is_some());
        }
    }

    /// The time of the first entry.
    pub(crate) fn first_ns(&mut self) -> Option<u64> {
        loop {
            let Reverse((order, id)) = *self.keys.peek()?;
            if self.values.get(id).is_some() {
                return Some((order >> 64) as u64);
            }
            self.keys.pop();
        }
    }

    /// Takes the first entry, if its time is `now_ns` or earlier.
    pub(crate) fn take_due(&mut self, now_ns: u64) -> Option<T> {
        if self.first_ns()? > now_ns {
            return None;
        }
        let Reverse((_, id)) = self.keys.pop()?;
        self.len -= 1;
        self.values.remove(id)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::RngExt as _;

    use super::*;

    #[test]
    fn it_yields_what_a_sorted_map_does_and_keeps_few_cancelled_keys() {
        let mut rng = crate::rng::stream(1, "queue", &[]);
        let mut queue = Queue::new();
        let mut model = BTreeMap::new();
        let mut added = Vec::new();
        for turn in 0..20_000_u64 {
            let now_ns = turn / 10;
            let at_ns = now_ns + rng.random_range(0..200);
            added.push(((at_ns, turn), queue.add(at_ns, turn)));
            model.insert((at_ns, turn), turn);
            if rng.random_range(0..10) > 0 {
                // It may have been taken since.
                let (key, id) =
                    added.swap_remove(rng.random_range(added.len() * 9 / 10..added.len()));
                queue.cancel(id);
                model.remove(&key);
            }
            while let Some(due) = model.first_entry().filter(|first| first.key().0 <= now_ns) {
                assert_eq!(queue.take_due(now_ns), Some(due.remove()));
            }
            assert_eq!(queue.take_due(now_ns), None);
            assert_eq!(queue.first_ns(), model.keys().next().map(|(at_ns, _)| *at_ns));
            assert_eq!(queue.len(), model.len());
            assert!(queue.keys.len() <= 3 * model.len() + 2 * CANCELLED_KEYS_MIN);
        }
    }
}
