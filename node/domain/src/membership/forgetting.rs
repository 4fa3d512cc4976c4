//! Forgets proxies that have been down or stopped for a while.
//!
//! A proxy holds no data, and orchestrators give each one a new name. Each member forgets by
//! itself, and keeps the last version as a tombstone. So members that still know the proxy do not
//! bring it back, while any sign of life does.

use std::collections::{BTreeMap, VecDeque};

use super::Machine;
use super::members::Entry;
use super::types::{Health, MEMBERS_MAX};
use super::wire::Version;
use crate::event;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Intervals for which a proxy stays listed as down or stopped. All members learn of it meanwhile.
const FORGET_INTERVALS: u32 = 60;

/// The last versions of the proxies that were forgotten last, [`MEMBERS_MAX`] at most.
#[derive(Default)]
pub(super) struct Forgotten {
    versions: BTreeMap<u64, Version>,
    /// Their hashes, oldest first.
    order: VecDeque<u64>,
    /// Says whether a proxy that is gone is forgotten before its time.
    is_early: Option<fn() -> bool>,
}

impl Forgotten {
    /// True if `version` is no news about the forgotten member with this hash.
    ///
    /// Any other incarnation is news: the clock of a new process may be behind.
    pub(super) fn covers(&self, hash: u64, version: Version) -> bool {
        self.versions.get(&hash).is_some_and(|last| {
            last.incarnation == version.incarnation && version.beat <= last.beat
                || mutant("forgotten-proxy-stays-out")
        })
    }

    fn insert(&mut self, hash: u64, version: Version) {
        if self.versions.insert(hash, version).is_none() {
            self.order.push_back(hash);
        }
        if self.order.len() > MEMBERS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.versions.remove(&oldest);
        }
    }
}

impl Machine {
    /// Lets `is_early` decide in each round whether a proxy is forgotten at once. For simulations.
    #[doc(hidden)]
    pub fn forget_early_if(&mut self, is_early: fn() -> bool) {
        self.forgotten.is_early = Some(is_early);
    }

    pub(super) fn forget_proxies(&mut self, now: Instant) {
        let after = self.options.interval * FORGET_INTERVALS;
        let is_gone = |(_, entry): &(u64, &Entry)| {
            entry.record.info.vnodes == 0
                && matches!(entry.health, Health::Down | Health::Stopped)
                && (now.since(entry.health_since) >= after
                    || self.forgotten.is_early.is_some_and(|ask| ask()))
        };
        let gone: Vec<u64> = self.members.range(..).filter(is_gone).map(|(hash, _)| hash).collect();
        for hash in gone {
            let Some(entry) = self.remove_member(hash) else { continue };
            self.forgotten.insert(hash, entry.record.version);
            event::MemberForgotten { member: event::Member(hash) }.note();
        }
    }

    /// Removes a member, and all that is under way about it.
    pub(super) fn remove_member(&mut self, hash: u64) -> Option<Entry> {
        let entry = self.members.remove(hash)?;
        self.checks.remove(&(entry.next_check, hash));
        self.suspects.remove(&hash);
        self.probing.remove(&hash);
        Some(entry)
    }
}
