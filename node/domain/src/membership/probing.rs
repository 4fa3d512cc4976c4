//! Probes of silent members: a direct ping, then pings through two helpers, then a suspicion.
//!
//! ```text
//!   A -> X         ping                         X raises its heartbeat and answers
//!   A -> X         ping again                   after DIRECT_WAIT without an answer
//!   A -> B, C      ask them to ping X
//!   B -> X -> B    ping, pong
//!   B -> A         X's pong, passed on
//!   A              suspects X                   after INDIRECT_WAIT without an answer
//! ```
//!
//! Answers need no bookkeeping. Each pong carries a newer version of X, and any newer version ends
//! the probe, also one that comes late. Ping and pong name the member that asked, so helpers keep
//! no state.

use std::net::SocketAddr;

use rand::Rng;

use super::members::Slot;
use super::round::{Compared, Source};
use super::types::{Effects, Health};
use super::wire::{Message, News, Version};
use super::{Machine, SPREAD_MAX, sample};
use crate::event::{self, Member};
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// How long to wait for the answer to a direct ping, in intervals.
const DIRECT_WAIT: f64 = 0.5;
/// How long to wait for an answer through helpers, in intervals.
const INDIRECT_WAIT: f64 = 0.8;
/// Number of members that are asked to ping a silent one.
const HELPERS: usize = 2;
/// Probes under way at most. Further silent members wait.
const PROBES_MAX: usize = 16;
/// Each member is checked again after this many intervals at the latest.
const CHECK_INTERVALS_MAX: u32 = 4;
/// Shortest time between two calls of [`Machine::check_silence`], in intervals.
const CHECK_GAP: f64 = 0.1;

/// Progress of the probe of one member. Any news from the member ends it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Probe {
    /// No probe: the member was heard lately.
    Idle,
    /// A direct ping was sent.
    Direct { until: Instant },
    /// Helpers were asked to ping.
    Indirect { until: Instant },
    /// No ping was answered: this member suspects the other one and reports it.
    Failed,
}

impl Machine {
    /// Checks the members whose check is due, and takes probes that had no answer a step further.
    ///
    /// A member's next check is set to the time when its silence will reach its limit, as known
    /// now. Heartbeats that arrive meanwhile move that time back, and the check then finds nothing
    /// to do. So each call looks at few members, however many there are.
    pub(super) fn check_silence(&mut self, now: Instant, rng: &mut impl Rng, out: &mut Effects) {
        let interval = self.options.interval;
        if !self.is_member() {
            // An unannounced process can report no suspicion, so it needs none.
            self.check_due = now + interval;
            return;
        }
        let mut silent = self.silent_members(now);
        silent.sort_unstable();
        let mut probes = self.count_probes();
        let mut new_suspicion = false;
        for hash in silent {
            new_suspicion |= self.advance_probe(hash, &mut probes, now, rng, out);
            self.schedule_check(hash, now + interval.mul_f64(DIRECT_WAIT));
        }
        if new_suspicion {
            self.spread_suspicions(now, rng, out);
        }
        let next = self.checks.first().map_or(now + interval, |(at, _)| *at);
        self.check_due = next.min(now + interval).max(now + interval.mul_f64(CHECK_GAP));
    }

    /// Members whose probe has to begin or go on now. Schedules the next check of all that were
    /// due.
    fn silent_members(&mut self, now: Instant) -> Vec<u64> {
        let interval = self.options.interval;
        let latest = now + interval * CHECK_INTERVALS_MAX;
        let mut silent = Vec::new();
        while self.checks.first().is_some_and(|(at, _)| *at <= now) {
            let Some((_, hash)) = self.checks.pop_first() else { break };
            let step = self.next_probe_step(hash);
            if step.is_some_and(|at| at <= now) {
                silent.push(hash);
            }
            let next = step.filter(|at| *at > now).map_or(now + interval, |at| at.min(latest));
            self.schedule_check(hash, next);
        }
        silent
    }

    /// When the probe of a member begins or goes on, unless it is heard before. `None`: never. The
    /// members of an unreachable datacenter are not probed: gossip asks them.
    fn next_probe_step(&mut self, hash: u64) -> Option<Instant> {
        let entry = self.members.get_mut(hash)?;
        match entry.probe {
            Probe::Idle if matches!(entry.health, Health::Stopped | Health::Unreachable) => None,
            Probe::Idle => {
                let mut limit = entry.silence_limit(&self.detector);
                if mutant("silence-limit-is-tripled") {
                    limit *= 3;
                } else if mutant("each-suspicion-slows-detection") {
                    limit *= 1 + self.counters.suspicions.min(2) as u32;
                }
                if entry.awaits_second_reporter() {
                    limit = limit.min(self.options.interval);
                }
                Some((entry.arrivals.last + limit).max(self.recovering_until))
            }
            Probe::Direct { until } | Probe::Indirect { until } => Some(until),
            Probe::Failed => None,
        }
    }

    /// Sets when a member is checked next. Each member has one such time.
    pub(super) fn schedule_check(&mut self, hash: u64, at: Instant) {
        if let Some(entry) = self.members.get_mut(hash) {
            self.checks.remove(&(entry.next_check, hash));
            self.checks.insert((at, hash));
            entry.next_check = at;
        }
    }

    /// Number of probes under way.
    fn count_probes(&mut self) -> usize {
        let members = &self.members;
        self.probing.retain(|hash| {
            let probe = members.get(*hash).map_or(Probe::Idle, |entry| entry.probe);
            matches!(probe, Probe::Direct { .. } | Probe::Indirect { .. })
        });
        self.probing.len()
    }

    /// Takes the probe of a member one step further. True if this member now suspects it.
    fn advance_probe(
        &mut self,
        hash: u64,
        probes: &mut usize,
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) -> bool {
        // A process that was paused lately gives others more time: the delay may be its own.
        let interval = self.options.interval * (1 + self.recent_pauses);
        let Some(entry) = self.members.get_mut(hash) else { return false };
        let interval = interval * entry.arrivals.factor;
        let to = entry.record.info.gossip;
        match entry.probe {
            Probe::Idle => {
                if *probes < PROBES_MAX {
                    *probes += 1;
                    self.probing.insert(hash);
                    let until = now + interval.mul_f64(DIRECT_WAIT);
                    entry.probe = Probe::Direct { until };
                    out.probed.push(entry.record.info.name.clone());
                    self.counters.probes += 1;
                    event::MemberProbed { member: Member(hash) }.note();
                    self.send(to, &Message::Ping { origin: self.own_hash }, out);
                }
                false
            }
            Probe::Direct { .. } => {
                let until = now + interval.mul_f64(INDIRECT_WAIT);
                entry.probe = Probe::Indirect { until };
                self.send(to, &Message::Ping { origin: self.own_hash }, out);
                let helpers = HELPERS * usize::from(!mutant("no-member-helps-to-ping"));
                for helper in self.random_live(hash, helpers, rng) {
                    self.counters.indirect_probes += 1;
                    self.ask_to_ping(helper, hash, out);
                }
                false
            }
            Probe::Indirect { .. } => {
                entry.probe = Probe::Failed;
                self.counters.suspicions += 1;
                self.suspects.insert(hash);
                self.update_health(hash, now, out);
                true
            }
            Probe::Failed => false,
        }
    }

    /// Lets `is_due` decide in each round whether a helper pings some member. For simulations:
    /// gossip alone rarely leaves a helper anything to do.
    pub fn ping_needlessly_if(&mut self, is_due: fn() -> bool) {
        self.pings_needlessly = Some(is_due);
    }

    pub(super) fn ping_needlessly(&mut self, rng: &mut impl Rng, out: &mut Effects) {
        if !self.is_member() || !self.pings_needlessly.is_some_and(|ask| ask()) {
            return;
        }
        let mut all: Vec<u64> = self.members.range(..).map(|(hash, _)| hash).collect();
        for target in sample(&mut all, 1, rng) {
            for helper in self.random_live(target, 1, rng) {
                self.ask_to_ping(helper, target, out);
            }
        }
    }

    fn ask_to_ping(&mut self, helper: SocketAddr, target: u64, out: &mut Effects) {
        if event::ARE_READ
            && let Some((hash, _)) =
                self.members.range(..).find(|(_, entry)| entry.record.info.gossip == helper)
        {
            event::HelperAsked { helper: Member(hash), member: Member(target) }.note();
        }
        self.send(helper, &Message::PingRequest { target }, out);
    }

    /// Sends a summary with the suspicions to some members now, before the next round.
    fn spread_suspicions(&mut self, now: Instant, rng: &mut impl Rng, out: &mut Effects) {
        let summary = Message::Summary(self.summary(now, rng));
        for to in self.random_live(self.own_hash, SPREAD_MAX, rng) {
            self.send(to, &summary, out);
        }
    }

    /// Addresses of up to `count` random members that are up, without the member `except`: those of
    /// the own datacenter, if there are any.
    fn random_live(&self, except: u64, count: usize, rng: &mut impl Rng) -> Vec<SocketAddr> {
        let except = self.members.slot(except);
        let others = self.members.slots().filter(|(slot, _)| Some(*slot) != except);
        let up = others.filter(|(_, entry)| entry.health == Health::Up);
        let (far, near): (Vec<_>, Vec<_>) = up.partition(|(_, entry)| entry.is_far);
        let nearest = if near.is_empty() { far } else { near };
        let mut pool: Vec<Slot> = nearest.into_iter().map(|(slot, _)| slot).collect();
        self.addresses(sample(&mut pool, count, rng)).collect()
    }

    /// Answers a ping. Only the member of the name answers: another process of that name proves
    /// nothing.
    pub(super) fn receive_ping(&mut self, origin: u64, from: SocketAddr, out: &mut Effects) {
        if self.is_member() {
            self.own.version.beat = self.own.version.beat.next();
            let version = self.own.version;
            self.send(from, &Message::Pong { origin, target: self.own_hash, version }, out);
        }
    }

    /// Pings `target` for the member `origin`.
    pub(super) fn receive_ping_request(&mut self, origin: u64, target: u64, out: &mut Effects) {
        if let Some(entry) = self.members.get(target)
            && target != origin
        {
            let to = entry.record.info.gossip;
            self.send(to, &Message::Ping { origin }, out);
        }
    }

    /// Takes the answer of `target` that has come `from` it or from a helper, and passes it on to
    /// `origin` if that is another member.
    pub(super) fn receive_pong(
        &mut self,
        from: SocketAddr,
        origin: u64,
        target: u64,
        version: Version,
        now: Instant,
        out: &mut Effects,
    ) {
        self.postpone_placeholder(target, now);
        let is_down = || self.members.get(target).is_some_and(|entry| entry.health == Health::Down);
        if !(mutant("hearsay-revives-no-member") && is_down()) {
            let compared = self.receive_version(target, version, Source::Itself, now, out);
            // A new incarnation counts only with its record, and gossip may bring that too late.
            if matches!(compared, Compared::RecordMissing) && !mutant("pong-waits-for-its-record") {
                let question = News { wanted: vec![target], ..News::default() };
                self.send(from, &Message::News(question), out);
            }
        }
        if event::ARE_READ
            && origin == self.own_hash
            && self.members.get(target).is_some_and(|entry| {
                entry.record.version >= version
                    || entry.record.version.incarnation < version.incarnation
            })
        {
            event::PongTaken { member: Member(target) }.note();
        }
        let to = self.members.get(origin).map(|entry| entry.record.info.gossip);
        if let Some(to) = to.filter(|_| origin != target && !mutant("helper-keeps-the-pong")) {
            self.send(to, &Message::Pong { origin, target, version }, out);
        }
    }
}
