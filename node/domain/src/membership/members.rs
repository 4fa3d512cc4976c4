//! The other members, in a sorted array.
//!
//! Each datagram looks up about a hundred members, each round walks over all of them, and members
//! are rarely added or removed. A sorted array does this faster than a tree: 1,000 simulated
//! nodes spent a third of their time on cache misses of a tree. Names are hashed, so hashes lie
//! evenly and the position of one follows from its value, give or take a few places (interpolation
//! search; Perl, Itai and Avni, CACM 21(7), 1978).
//!
//! Invariants: `hashes` ascends without duplicates; `slots[i]` is the entry of `hashes[i]`; entries
//! stay in the order in which they were added.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::slice;
use std::time::Duration;

use super::phi::{Arrivals, Detector};
use super::probing::Probe;
use super::suspicion::Report;
use super::types::{Health, MemberInfo};
use super::wire::Record;
use starling_runtime::time::Instant;

/// Places searched on each side of the expected one: four times the usual distance among 1,000.
const NEAR: usize = 64;

/// All that this member knows about another one.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) record: Record,
    /// True if it is in another datacenter than this member.
    pub(super) is_far: bool,
    /// Number of its ring, if this member heard it directly.
    pub(super) ring: Option<u64>,
    /// When another member last listed a newer incarnation of it than that of its record.
    pub(super) listed_at: Option<Instant>,
    pub(super) health: Health,
    pub(super) health_since: Instant,
    /// When its heartbeats arrived.
    pub(super) arrivals: Arrivals,
    /// The heartbeats by which its version has risen since the last arrival. They came
    /// [late](super::Machine::is_late), and are no sign of life.
    pub(super) late_beats: u64,
    /// The silence limit and the last arrival that it was computed from. Each member is checked
    /// about ten times between two arrivals.
    silence_limit: Option<((Instant, bool), Duration)>,
    pub(super) probe: Probe,
    /// When its silence is checked next.
    pub(super) next_check: Instant,
    /// Other members that suspect it, by the hash of their names.
    pub(super) reports: BTreeMap<u64, Report>,
}

impl Entry {
    /// A member that was just learned.
    pub(super) fn new(record: Record, now: Instant) -> Self {
        let health = if record.version.beat.stopped() { Health::Stopped } else { Health::Unknown };
        Self {
            record,
            is_far: false,
            ring: None,
            listed_at: None,
            health,
            health_since: now,
            arrivals: Arrivals::new(now),
            late_beats: 0,
            silence_limit: None,
            probe: Probe::Idle,
            next_check: now,
            reports: BTreeMap::new(),
        }
    }

    /// True if both members are in one datacenter.
    pub(super) fn is_near(&self, other: &Self) -> bool {
        self.record.info.datacenter == other.record.info.datacenter
    }

    /// Notes whether the member is in another datacenter than `own`. Then all its times are
    /// `wide_factor` times as long.
    pub(super) fn note_datacenter(&mut self, own: &MemberInfo, wide_factor: u32) {
        self.is_far = self.record.info.datacenter != own.datacenter;
        self.arrivals.factor = if self.is_far { wide_factor.max(1) } else { 1 };
        self.silence_limit = None;
    }

    /// How long this member may be silent before it is probed.
    pub(super) fn silence_limit(&mut self, detector: &Detector) -> Duration {
        let arrival = (self.arrivals.last, self.arrivals.heard);
        match self.silence_limit {
            Some((known, limit)) if known == arrival => limit,
            Some(_) | None => {
                let limit = detector.silence_limit(&self.arrivals);
                self.silence_limit = Some((arrival, limit));
                limit
            }
        }
    }
}

/// Position of an entry. It changes only when a member is removed.
pub(super) type Slot = u32;

/// All other members.
#[derive(Default)]
pub(super) struct Members {
    hashes: Vec<u64>,
    slots: Vec<Slot>,
    entries: Vec<Entry>,
}

impl Members {
    pub(super) fn len(&self) -> usize {
        self.hashes.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.hashes.is_empty()
    }

    pub(super) fn get(&self, hash: u64) -> Option<&Entry> {
        self.find(hash).ok().map(|at| &self.entries[self.slots[at] as usize])
    }

    pub(super) fn get_mut(&mut self, hash: u64) -> Option<&mut Entry> {
        let slot = self.slot(hash)?;
        self.entries.get_mut(slot as usize)
    }

    /// Adds a member, or replaces its entry.
    pub(super) fn insert(&mut self, hash: u64, entry: Entry) {
        match self.find(hash) {
            Ok(at) => self.entries[self.slots[at] as usize] = entry,
            Err(at) => {
                self.hashes.insert(at, hash);
                self.slots.insert(at, self.entries.len() as Slot);
                self.entries.push(entry);
            }
        }
    }

    /// Removes a member, and returns its entry.
    pub(super) fn remove(&mut self, hash: u64) -> Option<Entry> {
        let at = self.find(hash).ok()?;
        self.hashes.remove(at);
        let removed = self.slots.remove(at);
        self.slots.iter_mut().filter(|slot| **slot > removed).for_each(|slot| *slot -= 1);
        Some(self.entries.remove(removed as usize))
    }

    /// All entries, first added first.
    pub(super) fn values(&self) -> slice::Iter<'_, Entry> {
        self.entries.iter()
    }

    /// All entries to change, first added first.
    pub(super) fn values_mut(&mut self) -> slice::IterMut<'_, Entry> {
        self.entries.iter_mut()
    }

    /// All entries with their slots, first added first.
    pub(super) fn slots(&self) -> impl Iterator<Item = (Slot, &Entry)> {
        (0..).zip(&self.entries)
    }

    /// Slot of the member with this hash.
    pub(super) fn slot(&self, hash: u64) -> Option<Slot> {
        self.find(hash).ok().map(|at| self.slots[at])
    }

    /// Entry in `slot`.
    pub(super) fn at(&self, slot: Slot) -> &Entry {
        &self.entries[slot as usize]
    }

    /// Members whose hashes lie in `range`, ascending.
    pub(super) fn range(&self, range: impl RangeBounds<u64>) -> Range<'_> {
        let from = match range.start_bound() {
            Bound::Unbounded => 0,
            Bound::Included(&hash) => self.find(hash).unwrap_or_else(|at| at),
            Bound::Excluded(&hash) => self.find(hash).map_or_else(|at| at, |at| at + 1),
        };
        let until = match range.end_bound() {
            Bound::Unbounded => self.len(),
            Bound::Included(&hash) => self.find(hash).map_or_else(|at| at, |at| at + 1),
            Bound::Excluded(&hash) => self.find(hash).unwrap_or_else(|at| at),
        };
        let until = until.max(from);
        Range {
            hashes: self.hashes[from..until].iter(),
            slots: self.slots[from..until].iter(),
            entries: &self.entries,
        }
    }

    /// Position of `hash`, or the position where it would be inserted.
    fn find(&self, hash: u64) -> Result<usize, usize> {
        let all = self.hashes.len();
        let expected = ((u128::from(hash) * all as u128) >> 64) as usize;
        let from = expected.saturating_sub(NEAR);
        let until = (expected + NEAR).min(all);
        let near = &self.hashes[from..until];
        // A result at the edge of `near` could be wrong, unless the array ends there.
        let starts_before = from == 0 || near.first().is_some_and(|first| *first <= hash);
        let ends_after = until == all || near.last().is_some_and(|last| *last >= hash);
        if starts_before && ends_after {
            return near.binary_search(&hash).map(|at| from + at).map_err(|at| from + at);
        }
        self.hashes.binary_search(&hash)
    }
}

/// Members with their hashes, ascending.
pub(super) struct Range<'a> {
    hashes: slice::Iter<'a, u64>,
    slots: slice::Iter<'a, Slot>,
    entries: &'a [Entry],
}

impl<'a> Iterator for Range<'a> {
    type Item = (u64, &'a Entry);

    fn next(&mut self) -> Option<Self::Item> {
        Some((*self.hashes.next()?, &self.entries[*self.slots.next()? as usize]))
    }
}
