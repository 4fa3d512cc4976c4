//! Suspicions: what members report about silent ones, and when a member counts as down.
//!
//! A *report* says that one member (the reporter) got no answer from another one (the target).
//! Reports travel in summaries and answers, from member to member. A report counts while
//!
//! - the reporter is up, as this member sees it;
//! - its version of the target is no older than the one known here; else the reporter only lacks
//!   news;
//! - it is recent: the reporter repeats it with each heartbeat, and it ends [`REPORT_BEATS`]
//!   heartbeats or intervals after the last time. It carries the reporter's heartbeat, so passing
//!   it on does not renew it;
//! - it came after the last pause of this process. The clock may not have counted that pause.
//!
//! A member is down when two live members suspect it at once, one of them in its datacenter. It
//! stays down until its version rises, also when the reports have ended.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use rand::{Rng, RngExt as _};

use super::Machine;
use super::members::Entry;
use super::probing::Probe;
use super::types::{Effects, Event, Health};
use super::wire::{Beat, Suspicion, Version, suspicion_bytes};
use crate::event;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// How long a report counts, in heartbeats of the reporter and in intervals.
const REPORT_BEATS: u32 = 8;
/// Reports kept about one member at most.
const REPORTS_MAX: usize = 16;
/// Reports of others that are passed on about one member at most.
const REPORTS_SENT_MAX: usize = 3;
/// Bytes that suspicions may take in one datagram.
const SUSPICIONS_BYTES_MAX: usize = 400;
/// A member that was heard within this many intervals is not down, whatever others report.
const SILENCE_MIN: u32 = 2;

/// Another member's suspicion.
#[derive(Clone, Copy, Debug)]
pub(super) struct Report {
    /// The target's version, as the reporter knew it.
    version: Version,
    /// Heartbeat of the reporter when it said so.
    heartbeat: u64,
    /// When this member first heard it.
    received: Instant,
}

impl Entry {
    /// True if another member suspects this one, and this node has not begun to probe it.
    ///
    /// The reporter has waited out a whole silence since the last heartbeat. That heartbeat may
    /// have been relayed here much later, above all if most gossip goes to silent members. So this
    /// node does not wait for its own limit.
    pub(super) fn awaits_second_reporter(&self) -> bool {
        self.probe == Probe::Idle
            && self.health == Health::Up
            && !self.is_far
            && !self.reports.is_empty()
            && !mutant("report-prompts-no-probe")
    }
}

impl Machine {
    /// Sets the health of a member, and reports a change.
    pub(super) fn set_health(
        &mut self,
        hash: u64,
        health: Health,
        now: Instant,
        out: &mut Effects,
    ) {
        let Some(entry) = self.members.get_mut(hash) else { return };
        if entry.health == health {
            return;
        }
        entry.health = health;
        entry.health_since = now;
        let name = entry.record.info.name.clone();
        match health {
            Health::Unknown => {}
            Health::Up => out.events.push(Event::Up(name)),
            Health::Suspect => out.events.push(Event::Suspected(name)),
            Health::Unreachable => out.events.push(Event::Unreachable(name)),
            Health::Down => {
                self.counters.downs += 1;
                out.events.push(Event::Down(name));
            }
            Health::Stopped => out.events.push(Event::Stopped(name)),
        }
    }

    /// Notes that the version of a member rose: it is up, or it has stopped. Ends all suspicions.
    pub(super) fn note_alive(&mut self, hash: u64, beat: Beat, now: Instant, out: &mut Effects) {
        let Some(entry) = self.members.get_mut(hash) else { return };
        entry.probe = Probe::Idle;
        entry.late_beats = 0;
        entry.reports.clear();
        self.suspects.remove(&hash);
        if beat.stopped() && !mutant("goodbye-is-ignored") {
            self.set_health(hash, Health::Stopped, now, out);
        } else {
            entry.arrivals.add(now, &self.detector);
            // Saves a second lookup, for every member in each interval.
            let stays = entry.health == Health::Down && mutant("down-members-stay-down");
            if entry.health != Health::Up && !stays {
                let far = entry.is_far.then(|| entry.record.info.datacenter.clone());
                self.set_health(hash, Health::Up, now, out);
                if let Some(datacenter) = far {
                    self.note_reachable(&datacenter, now, out);
                }
            }
        }
    }

    /// Takes suspicions that another member sent.
    ///
    /// After a pause of this process it takes none for a while. They waited in the socket and may
    /// be as old as the pause, so their targets may be back. Those that still hold are sent again.
    pub(super) fn receive_suspicions(
        &mut self,
        suspicions: Vec<Suspicion>,
        now: Instant,
        out: &mut Effects,
    ) {
        if now < self.recovering_until {
            if event::ARE_READ && !suspicions.is_empty() {
                event::OldSuspicionsIgnored { suspicions: suspicions.len() }.note();
            }
            return;
        }
        for Suspicion { target, version, mut reporters } in suspicions {
            reporters.retain(|&(reporter, heartbeat)| self.is_recent(reporter, heartbeat));
            let Some(entry) = self.members.get_mut(target) else { continue };
            if version < entry.record.version || entry.health == Health::Stopped {
                continue;
            }
            for (reporter, heartbeat) in reporters {
                let news = match entry.reports.get(&reporter) {
                    Some(known) => heartbeat > known.heartbeat,
                    None => entry.reports.len() < REPORTS_MAX,
                };
                if news && reporter != target {
                    entry.reports.insert(reporter, Report { version, heartbeat, received: now });
                }
            }
            if !entry.reports.is_empty() {
                self.suspects.insert(target);
            }
            self.update_health(target, now, out);
            if self.members.get(target).is_some_and(Entry::awaits_second_reporter) {
                self.schedule_check(target, now);
                self.check_due = self.check_due.min(now);
            }
        }
    }

    /// True if `reporter` is known, and its heartbeat rose by [`REPORT_BEATS`] at most since
    /// `heartbeat`.
    fn is_recent(&self, reporter: u64, heartbeat: u64) -> bool {
        let latest = heartbeat.saturating_add(u64::from(REPORT_BEATS));
        let reporter = self.members.get(reporter);
        reporter.is_some_and(|reporter| reporter.record.version.beat.heartbeat() <= latest)
    }

    /// Other members whose reports about `entry` count now.
    pub(super) fn reporters(&self, entry: &Entry, now: Instant) -> Vec<u64> {
        let counts = |&(reporter, report): &(&u64, &Report)| {
            let reporter_is_up =
                self.members.get(*reporter).is_some_and(|reporter| reporter.health == Health::Up);
            reporter_is_up
                && self.is_recent(*reporter, report.heartbeat)
                && report.version >= entry.record.version
                && (report.received >= self.resumed_at || mutant("report-outlasts-a-suspend"))
                && now.since(report.received) <= self.options.interval * REPORT_BEATS
        };
        entry.reports.iter().filter(counts).map(|(&reporter, _)| reporter).collect()
    }

    /// Number of members that must suspect another one at once: two, or one if there are only two
    /// members. Members that are down, stopped or never heard count too: they may come back, and
    /// until then one bad link looks like a dead member.
    pub(super) fn reporters_needed(&self) -> usize {
        let others = self.members.len().max(self.options.members_min.saturating_sub(1));
        if others < 2 || mutant("one-report-means-down") { 1 } else { 2 }
    }

    /// Decides from probes and reports whether a member is up, suspect, unreachable or down.
    pub(super) fn update_health(&mut self, hash: u64, now: Instant, out: &mut Effects) {
        let Some(entry) = self.members.get(hash) else { return };
        if matches!(entry.health, Health::Unreachable | Health::Down | Health::Stopped) {
            return;
        }
        let suspected_here = entry.probe == Probe::Failed;
        let mut reporters = self.reporters(entry, now);
        let is_near = |reporter: &u64| {
            let reporter = self.members.get(*reporter);
            reporter.is_some_and(|reporter| reporter.is_near(entry))
        };
        let lacks_reporter = reporters.is_empty()
            || entry.is_far
                && !reporters.iter().any(is_near)
                && !mutant("remote-reports-hide-a-witness");
        if suspected_here && lacks_reporter {
            reporters.extend(self.stranger_to(entry, now));
        }
        let suspected_near = suspected_here && !entry.is_far || reporters.iter().any(is_near);
        let suspecting = reporters.len() + usize::from(suspected_here);
        let is_silent = now.since(entry.arrivals.last) >= self.options.interval * SILENCE_MIN
            || mutant("reports-outweigh-heartbeats");
        // After a pause of this process the newest heartbeats may still wait in the socket.
        let recovered = now >= self.recovering_until;
        let is_agreed = suspecting >= self.reporters_needed() && suspected_near;
        let health = if is_agreed && is_silent && recovered {
            Health::Down
        } else if suspected_here && entry.is_far && recovered && self.is_away(entry, now) {
            let datacenter = entry.record.info.datacenter.clone();
            if !entry.arrivals.heard && !mutant("unheard-remote-member-stays-unknown") {
                self.set_health(hash, Health::Suspect, now, out);
            }
            return self.note_unreachable(&datacenter, now, out);
        } else if suspected_here {
            Health::Suspect
        } else if entry.arrivals.heard {
            Health::Up
        } else {
            Health::Unknown
        };
        self.set_health(hash, health, now, out);
    }

    /// Drops reports that have ended, and decides anew about the members that they were about.
    pub(super) fn expire_reports(&mut self, now: Instant, out: &mut Effects) {
        let lifetime = self.options.interval * REPORT_BEATS;
        for hash in self.suspects.clone() {
            let Some(entry) = self.members.get_mut(hash) else { continue };
            entry.reports.retain(|_, report| now.since(report.received) <= lifetime);
            if entry.reports.is_empty() && entry.probe != Probe::Failed {
                self.suspects.remove(&hash);
            }
            self.update_health(hash, now, out);
        }
    }

    /// Suspicions to send: the own ones and those of others. Not all may fit, so those about
    /// `urgent` members come first, and then the others from a random member on.
    pub(super) fn suspicions(
        &self,
        urgent: &BTreeSet<u64>,
        now: Instant,
        rng: &mut impl Rng,
    ) -> Vec<Suspicion> {
        let mut suspicions = Vec::new();
        let first: u64 = if self.suspects.is_empty() { 0 } else { rng.random() };
        let all = self.suspects.range(first..).chain(self.suspects.range(..first));
        let is_urgent =
            |target: &&u64| urgent.contains(target) && !mutant("reports-are-picked-by-chance");
        let targets = all.clone().filter(is_urgent).chain(all.filter(|target| !is_urgent(target)));
        let mut bytes = 0;
        let known = targets.filter_map(|&target| self.suspicion(target, now));
        for suspicion in known.chain(self.forgotten_suspicions()) {
            bytes += suspicion_bytes(&suspicion);
            if bytes > SUSPICIONS_BYTES_MAX {
                break;
            }
            suspicions.push(suspicion);
        }
        suspicions
    }

    /// All that can be reported about `target`; `None`: no member suspects it now.
    fn suspicion(&self, target: u64, now: Instant) -> Option<Suspicion> {
        let entry = self.members.get(target)?;
        let mut reporters = Vec::new();
        if entry.probe == Probe::Failed && self.is_member() {
            reporters.push((self.own_hash, self.own.version.beat.heartbeat()));
        }
        // The latest reports first: those count longest.
        let counting = self.reporters(entry, now);
        let mut others: Vec<(u64, &Report)> = counting
            .iter()
            .filter_map(|reporter| entry.reports.get(reporter).map(|report| (*reporter, report)))
            .collect();
        others.sort_by_key(|(_, report)| Reverse(report.received));
        let others = others.iter().take(REPORTS_SENT_MAX);
        reporters.extend(others.map(|(reporter, report)| (*reporter, report.heartbeat)));
        let version = entry.record.version;
        (!reporters.is_empty()).then_some(Suspicion { target, version, reporters })
    }
}
