//! Finds the keys for new rounds: in the list of candidates, and by scans of the
//! partitions whose keys did not fit into it.
//!
//! Invariant: a key that is taken from the list is in a round, is put back, or needs no collection.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use super::STEP_KEYS;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::knob;
use crate::domain::object::Object;
use crate::domain::tombstones::Candidate;
use crate::domain::tombstones::candidates::Overflow;
use crate::domain::tombstones::waiting::WaitingRounds;
use crate::runtime::{mutant, task, time};
use crate::service::replica::Replica;
use crate::service::replica::partitions::up_to;
use crate::storage::{LocalCopy, TokenRange};

/// Bytes that a scan reads before other tasks get a turn.
const PAGE_BYTES: usize = 128 << 10;

/// The keys for one batch of rounds, with the digests of their objects.
pub(super) type Found = BTreeMap<Key, u64>;

/// Searches in passes. A pass looks once at all that was due when it began.
pub(super) struct Finder {
    replica: Arc<Replica>,
    /// The keys that this pass has taken from the list, and not read yet.
    listed: VecDeque<(u32, Key)>,
    /// The partitions that it has yet to scan.
    scans: VecDeque<Scan>,
}

struct Scan {
    partition: u32,
    /// The last key that was read. `None`: the scan has not begun.
    after: Option<Key>,
}

impl Finder {
    pub(super) fn new(replica: Arc<Replica>) -> Self {
        replica.partitions().candidates().set_time(time::wall_clock_ms());
        Self { replica, listed: VecDeque::new(), scans: VecDeque::new() }
    }

    /// True if the pass has ended.
    pub(super) fn is_done(&self) -> bool {
        self.listed.is_empty() && self.scans.is_empty()
    }

    pub(super) fn begin_pass(&mut self) {
        if !mutant("overflowed-partitions-take-turns") {
            for Overflow { partition, .. } in self.worth_a_scan() {
                self.scans.push_back(Scan { partition, after: None });
            }
        }
        let mut candidates = self.replica.partitions().candidates();
        self.listed = candidates.due(time::wall_clock_ms(), None, usize::MAX).into();
        for (partition, key) in &self.listed {
            candidates.remove(*partition, key);
        }
    }

    /// The number of dead keys that are in no round. It leaves out those that are too few for a
    /// scan of their partition.
    pub(super) fn waiting_keys(&self) -> u64 {
        let unlisted: u64 = self.worth_a_scan().iter().map(|overflow| overflow.due).sum();
        unlisted + (self.listed.len() + self.replica.partitions().candidates().count_due()) as u64
    }

    fn worth_a_scan(&self) -> Vec<Overflow> {
        let partitions = self.replica.partitions();
        // The candidates must not be locked when a partition is: a write locks them the other way.
        let all = partitions.candidates().overflows();
        let mut worthwhile = Vec::new();
        for mut overflow in all {
            let keys = partitions.with_tree(overflow.partition, |tree| Some(tree.tree()?.keys()));
            if let Some(keys) = keys.flatten()
                && overflow.is_worth_a_scan(keys)
            {
                overflow.due = overflow.due.min(keys);
                worthwhile.push(overflow);
            }
        }
        worthwhile
    }

    /// Goes on with the pass until it has about `wanted` keys that are in none of the `rounds`.
    pub(super) async fn find(&mut self, wanted: usize, rounds: &WaitingRounds) -> Found {
        let mut found = Found::new();
        while found.len() < wanted {
            if let Some((partition, key)) = self.listed.pop_front() {
                self.read_listed(partition, key, rounds, &mut found).await;
                if self.listed.len().is_multiple_of(STEP_KEYS) {
                    task::yield_now().await;
                }
            } else if let Some(scan) = self.scans.pop_front() {
                if let Some(rest) = self.read_page(scan, rounds, &mut found).await {
                    self.scans.push_front(rest);
                }
                task::yield_now().await;
            } else {
                break;
            }
        }
        found
    }

    /// Returns the keys of a round that has failed. A later pass finds them again.
    pub(super) fn put_back(&self, keys: &[Candidate]) {
        let mut candidates = self.replica.partitions().candidates();
        for Candidate { partition, key, .. } in keys {
            candidates.put_back(*partition, key.clone(), 0);
        }
    }

    async fn read_listed(
        &self,
        partition: u32,
        key: Key,
        rounds: &WaitingRounds,
        found: &mut Found,
    ) {
        let partitions = self.replica.partitions();
        let is_dead = match self.replica.engine().local_copy(&key).await {
            Ok(LocalCopy::Verified(Some(object))) => {
                self.examine(partition, key, &object, rounds, found)
            }
            Ok(LocalCopy::Verified(None) | LocalCopy::Unverified(None)) => false,
            Ok(LocalCopy::Unverified(Some(_))) | Err(_) => {
                partitions.candidates().put_back(partition, key, 0);
                true
            }
        };
        if !is_dead {
            partitions.backlog().settle(1);
        }
    }

    /// Reads the next page of `scan`. Returns what is left of it.
    async fn read_page(
        &self,
        scan: Scan,
        rounds: &WaitingRounds,
        found: &mut Found,
    ) -> Option<Scan> {
        let Scan { partition, after } = scan;
        let (engine, partitions) = (self.replica.engine(), self.replica.partitions());
        let (first, last) = partitions.with_tree(partition, |tree| tree.range().tokens())?;
        let from = match after {
            Some(key) => Bound::Excluded(key),
            None if engine.is_verified(TokenRange { first, last }) => {
                event::OverflowScanned { partition }.note();
                partitions.candidates().begin_scan(partition);
                Bound::Included(Key::lowest(first))
            }
            None => return None,
        };
        let Ok(page) = engine.scan(from, up_to(last), knob::PAGE_BYTES.or(PAGE_BYTES)).await else {
            partitions.scan_again(partition);
            return None;
        };
        let after = Some(page.last()?.0.clone());
        for (key, object) in page {
            self.examine(partition, key, &object, rounds, found);
        }
        Some(Scan { partition, after })
    }

    /// Adds `key` to `found` if it needs a round now, or to the list if it will.
    /// Returns whether it is dead.
    fn examine(
        &self,
        partition: u32,
        key: Key,
        object: &Object,
        rounds: &WaitingRounds,
        found: &mut Found,
    ) -> bool {
        let Some(at_ms) = object.collectable_at_ms() else { return false };
        let candidates = || self.replica.partitions().candidates();
        if at_ms > time::wall_clock_ms() {
            candidates().put_back(partition, key, at_ms);
            return false;
        }
        let digest = object.digest();
        if object.is_register() && object.register_value().is_some() {
            // A node with a slower clock would show a copy that missed its collection.
            self.replica.note_expired(key.clone());
            candidates().put_back(partition, key, at_ms);
        } else if !rounds.contains(&key, digest) {
            found.insert(key, digest);
        }
        true
    }
}
