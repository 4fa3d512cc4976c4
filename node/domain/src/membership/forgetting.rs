//! Forgets proxies that have been down or stopped for a while.
//!
//! A proxy holds no data, and orchestrators give each one a new name. Each member forgets by
//! itself, and keeps the last version as a tombstone. So members that still know the proxy do not
//! bring it back, while any sign of life does.
//!
//! A member that was cut off meanwhile has missed the reports, and its own is not enough. So those
//! that have forgotten the proxy report it again while another member still lists it.

use std::collections::{BTreeMap, VecDeque};

use super::Machine;
use super::members::Entry;
use super::types::{Health, MEMBERS_MAX};
use super::wire::{Suspicion, Version};
use crate::event;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Intervals for which a proxy stays listed as down or stopped. All members learn of it meanwhile.
const FORGET_INTERVALS: u32 = 60;

/// Intervals for which a forgotten proxy is reported after another member has listed it.
const REPORT_INTERVALS: u32 = 2;

/// The last versions of the proxies that were forgotten last, [`MEMBERS_MAX`] at most.
#[derive(Default)]
pub(super) struct Forgotten {
    versions: BTreeMap<u64, Version>,
    /// Their hashes, oldest first.
    order: VecDeque<u64>,
    /// Those that another member has listed lately, and when.
    listed: BTreeMap<u64, Instant>,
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

    /// Notes that another member lists a version that this one [covers](Self::covers).
    pub(super) fn note_listed(&mut self, hash: u64, now: Instant) {
        self.listed.insert(hash, now);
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
    /// Lets `is_early` decide in each round whether a proxy is forgotten early. For simulations.
    pub fn forget_early_if(&mut self, is_early: fn() -> bool) {
        self.forgotten.is_early = Some(is_early);
    }

    /// This member's reports about forgotten proxies that others still list.
    pub(super) fn forgotten_suspicions(&self) -> impl Iterator<Item = Suspicion> {
        let is_due = |hash: &&u64| {
            self.is_member()
                && self.members.get(**hash).is_none()
                && !mutant("forgotten-proxy-is-not-reported")
        };
        self.forgotten.listed.keys().filter(is_due).filter_map(|&target| {
            let reporters = vec![(self.own_hash, self.own.version.beat.heartbeat())];
            Some(Suspicion { target, version: *self.forgotten.versions.get(&target)?, reporters })
        })
    }

    pub(super) fn forget_proxies(&mut self, now: Instant) {
        let lifetime = self.options.interval * REPORT_INTERVALS;
        self.forgotten.listed.retain(|_, at| now.since(*at) <= lifetime);
        let after = self.options.interval * FORGET_INTERVALS;
        let is_gone = |(_, entry): &(u64, &Entry)| {
            entry.record.info.vnodes == 0
                && matches!(entry.health, Health::Down | Health::Stopped)
                && (now.since(entry.health_since) >= after
                    // Not in the round that marks it: its event needs the entry.
|| entry.health_since < now && self.forgotten.is_early.is_some_and(|ask| ask()))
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
