//! Members of other datacenters: less gossip, more time, and a state of their own when the link
//! fails.
//!
//! ```text
//!   east: A, B, C ── each round ── among themselves
//!         A ── every fifth round ──▶ X       brings the news of east, and gets those of west
//!   west: X, Y, Z ── each round ── among themselves
//! ```
//!
//! News of a member elsewhere come more rarely and late, so all times for it are
//! `gossip.wide_factor` times as long.
//!
//! Silence cannot tell a dead datacenter from a dead link. So a member is down only if one of its
//! own datacenter suspects it too. If a probe fails and no member is heard there, the whole
//! datacenter is *unreachable*: its members get no requests, and nothing is decided about them. All
//! are up again as soon as one of them is heard. If some have died meanwhile, the usual probes find
//! out.

use std::collections::BTreeSet;

use super::Machine;
use super::members::{Entry, Slot};
use super::probing::Probe;
use super::types::{Effects, Health};
use super::wire::Suspicion;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// A member tells one of another datacenter what it knows each time that this many rounds passed.
const FAR_ROUNDS: u64 = 5;

/// The most heartbeats that a member sends only to other datacenters before it dies. Each pong has
/// a new one. A member that runs has soon sent more. Of a remote member, `gossip.wide_factor` times
/// as many may be missing here.
const LATE_BEATS_MAX: u64 = 3;

impl Machine {
    /// True if the newest heartbeat of a member may be from before its death, and have come by way
    /// of another datacenter. A member that runs raises its heartbeat in each interval, so its
    /// silence here is too long for so few of them.
    pub(super) fn is_late(&self, hash: u64, now: Instant) -> bool {
        let Some(entry) = self.members.get(hash) else { return false };
        if !entry.arrivals.heard || entry.record.version.beat.stopped() {
            return false;
        }
        if entry.is_far && mutant("late-heartbeat-revives-a-datacenter") {
            return false;
        }
        let factor = entry.arrivals.factor;
        let silence = now.since(entry.arrivals.last);
        (1..=LATE_BEATS_MAX * u64::from(factor)).contains(&entry.late_beats)
            && silence > self.options.interval * (entry.late_beats as u32 + factor)
            && self.members.values().any(|other| other.is_far)
            && !mutant("late-heartbeat-is-a-sign-of-life")
    }

    /// True if a member of another datacenter gets a summary in this round. Each member has other
    /// rounds for it. A process that joins asks in each round.
    pub(super) fn is_far_round(&self) -> bool {
        let turn = self.own.version.beat.heartbeat().wrapping_add(self.own_hash);
        turn.is_multiple_of(FAR_ROUNDS) || !self.is_member()
    }

    /// The live members of other datacenters whose report could settle a suspect in this round.
    ///
    /// Only members of its own datacenter report a remote suspect. One that has forgotten it does
    /// so only after a summary that lists it. Any may report a near suspect, if no near member can.
    pub(super) fn witnesses(&self) -> Vec<Slot> {
        let mut datacenters: BTreeSet<&str> = BTreeSet::new();
        let mut needs_any = false;
        let suspects = self.suspects.iter().filter_map(|hash| self.members.get(*hash));
        for entry in suspects.filter(|entry| entry.health == Health::Suspect) {
            if !entry.is_far {
                needs_any = !mutant("last-member-waits-for-chance");
            } else if self.is_far_round() && !mutant("remote-suspect-waits-for-chance") {
                datacenters.insert(&entry.record.info.datacenter);
            }
        }
        if datacenters.is_empty() && !needs_any {
            return Vec::new();
        }
        let (mut theirs, mut all) = (Vec::new(), Vec::new());
        for (slot, entry) in self.members.slots().filter(|(_, entry)| entry.health == Health::Up) {
            needs_any &= entry.is_far;
            all.push(slot);
            if datacenters.contains(&*entry.record.info.datacenter) {
                theirs.push(slot);
            }
        }
        if theirs.is_empty() && needs_any { all } else { theirs }
    }

    /// The remote suspects, if this round asks one of their [witnesses](Self::witnesses).
    pub(super) fn awaiting_witness(&self) -> BTreeSet<u64> {
        if !self.is_far_round() {
            return BTreeSet::new();
        }
        let awaits = |entry: &Entry| entry.is_far && entry.health == Health::Suspect;
        let suspects = self.suspects.iter().copied();
        suspects.filter(|hash| self.members.get(*hash).is_some_and(awaits)).collect()
    }

    /// The members of the own datacenter that only remote ones report in `suspicions`.
    pub(super) fn lacking_witness(&self, suspicions: &[Suspicion]) -> BTreeSet<u64> {
        let is_far = |hash: u64| self.members.get(hash).is_some_and(|entry| entry.is_far);
        let mut lacking = BTreeSet::new();
        for Suspicion { target, reporters, .. } in suspicions {
            if !is_far(*target) && reporters.iter().all(|(reporter, _)| is_far(*reporter)) {
                lacking.insert(*target);
            }
        }
        lacking
    }

    /// True if all members in the datacenter of `entry` have been silent for unusually long.
    pub(super) fn is_away(&self, entry: &Entry, now: Instant) -> bool {
        let is_silent = |other: &Entry| {
            let limit = self.detector.silence_limit(&other.arrivals);
            !other.arrivals.heard || now.since(other.arrivals.last) >= limit
        };
        self.members.values().filter(|other| other.is_near(entry)).all(is_silent)
    }

    /// Takes the members of `datacenter` for unreachable. Those that are down or stopped stay so.
    pub(super) fn note_unreachable(&mut self, datacenter: &str, now: Instant, out: &mut Effects) {
        for hash in self.members_in(datacenter, &[Health::Up, Health::Suspect]) {
            if let Some(entry) = self.members.get_mut(hash) {
                entry.probe = Probe::Idle;
                entry.reports.clear();
            }
            self.suspects.remove(&hash);
            self.set_health(hash, Health::Unreachable, now, out);
        }
    }

    /// A member of `datacenter` was heard: takes those that were unreachable for up, if they ever
    /// were.
    pub(super) fn note_reachable(&mut self, datacenter: &str, now: Instant, out: &mut Effects) {
        for hash in self.members_in(datacenter, &[Health::Unreachable]) {
            let was_heard = self.members.get(hash).is_some_and(|entry| entry.arrivals.heard);
            self.set_health(hash, if was_heard { Health::Up } else { Health::Unknown }, now, out);
        }
    }

    /// The members of `datacenter` with one of these healths.
    fn members_in(&self, datacenter: &str, healths: &[Health]) -> Vec<u64> {
        let is_there = |entry: &Entry| {
            *entry.record.info.datacenter == *datacenter && healths.contains(&entry.health)
        };
        let there = self.members.range(..).filter(|(_, entry)| is_there(entry));
        there.map(|(hash, _)| hash).collect()
    }
}
