//! One round of gossip: each interval a member sends summaries, and the receivers answer with news.
//!
//! A summary (a *digest* in the literature) lists the versions of all members whose hashes lie
//! between `first` and `last`. For each one the receiver compares the version with its own:
//!
//! | the receiver has | it |
//! |---|---|
//! | an older heartbeat | takes the newer one: the member is alive |
//! | a newer heartbeat | sends its version |
//! | a newer incarnation | sends the whole record |
//! | an older incarnation, or no record | asks for the record |
//! | a member between `first` and `last` that the summary lacks | sends the whole record |
//!
//! The first summary of a new member is empty and covers all hashes. Each answer brings it as many
//! records as [`ANSWER_DATAGRAMS_MAX`] datagrams hold, from a random member on, so it knows all
//! members after a few rounds.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::SocketAddr;

use rand::{Rng, RngExt as _};

use super::members::{Entry, Slot};
use super::probing::Probe;
use super::types::{Effects, Event, Health, MEMBERS_MAX, MemberInfo};
use super::wire::{
    Header, MESSAGE_BYTES_MAX, Message, News, Record, Summary, Suspicion, Version, Versions,
    record_bytes, suspicion_bytes, version_bytes,
};
use super::{ANSWER_DATAGRAMS_MAX, Machine, hash_of, sample};
use crate::event;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Bytes of a message besides the entries of its lists.
const FRAME_BYTES: usize = 40;
/// For this many intervals after a new member was learned, one partner gets summaries of all
/// members each round. Else 1,000 nodes that start at once need 20 s to know each other, since the
/// last gaps are found by luck alone.
const LEARNING_INTERVALS: u32 = 4;
/// Seeds that a node asks at once while it joins.
const SEEDS_ASKED: usize = 16;
/// One of the members that are down or stopped gets a summary at least once in so many rounds.
const GONE_ROUNDS_MAX: usize = 8;
/// So many members of a cluster ask the seeds that are no members, in each round.
const SEED_CALLERS_MAX: usize = 16;
/// Records asked for in one message at most.
const WANTED_MAX: usize = 80;

/// The member or process that a message came from.
pub(super) struct Sender {
    pub(super) header: Header,
    pub(super) address: SocketAddr,
    /// True if this member has no record of the sender's incarnation.
    pub(super) is_unknown: bool,
}

/// Result of comparing the version that a sender has of a member with the one known here.
pub(super) enum Compared {
    /// Both know the same now. A newer heartbeat was taken.
    Same,
    /// The sender's heartbeat is older than `known`, by `beats`.
    SenderIsBehind { beats: u64, known: Version },
    /// The sender's incarnation is older: it needs the record.
    SenderLacksRecord,
    /// The sender's incarnation is newer, or the member is new: this member needs the record.
    RecordMissing,
}

/// How the version of a member has come here.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// In a datagram or a pong of that member, so it is fresh.
    Itself,
    /// From what another member knows, so it may be old.
    Hearsay,
}

/// Content of an answer, most important first. It may take several datagrams.
#[derive(Default)]
struct Reply {
    is_answer: bool,
    /// The record that has the receiver's name. Repeated in each datagram, since any may be lost.
    receivers_name: Option<Record>,
    versions: Versions,
    wanted: Vec<u64>,
    /// Members whose records to send.
    records: Vec<u64>,
    /// Suspects for which the receiver needs a report from this datacenter.
    urgent: BTreeSet<u64>,
}

impl Machine {
    /// Begins a round: raises the own heartbeat and sends summaries to some members.
    pub(super) fn start_round(&mut self, now: Instant, rng: &mut impl Rng, out: &mut Effects) {
        if self.is_member() {
            self.own.version.beat = self.own.version.beat.next();
        }
        self.rounds += 1;
        if self.recent_pauses > 0
            && self.rounds.is_multiple_of(8)
            && !mutant("own-pauses-are-never-forgotten")
        {
            self.recent_pauses -= 1;
        }
        self.expire_reports(now, out);
        self.forget_proxies(now);
        self.add_placeholders(now);
        self.ping_needlessly(rng, out);
        let mut partners = self.partners(rng);
        let mut summaries = vec![self.summary(now, rng)];
        if now < self.learning_until && summaries[0].is_partial() {
            // All members to one partner, not a part of them to each.
            partners.truncate(1);
            summaries.extend(self.summaries_of_all(rng));
        }
        partners.extend(self.rival_to_ask(now));
        self.offer_record(&partners, out);
        let messages: Vec<Message> = summaries.into_iter().map(Message::Summary).collect();
        for to in partners {
            messages.iter().for_each(|message| self.send(to, message, out));
        }
        // Without jitter, members that started at once would send at once for ever.
        self.round_due = now + self.options.interval.mul_f64(rng.random_range(0.95..1.05));
    }

    /// Sends the own record to the `partners` in this datacenter, until one of them has answered.
    ///
    /// Heartbeats of a new incarnation count once its record has come. A member that does not hear
    /// its neighbors cannot be asked for it. It would reach them late, perhaps after its death.
    fn offer_record(&mut self, partners: &[SocketAddr], out: &mut Effects) {
        if !self.is_member() || mutant("record-waits-to-be-asked") {
            return;
        }
        self.gossiped_incarnation = self.own.version.incarnation;
        if self.answered_incarnation == self.gossiped_incarnation {
            return;
        }
        let news = Message::News(News { records: vec![self.own.clone()], ..News::default() });
        let neighbors = self.members.values().filter(|entry| !entry.is_far);
        let addresses = neighbors.map(|entry| entry.record.info.gossip);
        let receivers: Vec<SocketAddr> = addresses.filter(|to| partners.contains(to)).collect();
        for to in receivers {
            self.send(to, &news, out);
        }
    }

    /// Chooses who gets a summary: `fanout` members of the own datacenter that may be alive, in
    /// some rounds one of another datacenter, sometimes one that is down or stopped, and sometimes
    /// a seed. A member that is alone in its datacenter chooses from all. While a member is
    /// suspect, one of the [`witnesses`](Self::witnesses) is added.
    fn partners(&self, rng: &mut impl Rng) -> Vec<SocketAddr> {
        let mut gone: Vec<Slot> = Vec::new();
        let mut alive: Vec<Slot> = Vec::new();
        let mut far: Vec<Slot> = Vec::new();
        for (slot, entry) in self.members.slots() {
            match entry.health {
                _ if entry.record.info.is_placeholder() => {}
                Health::Down | Health::Stopped => gone.push(slot),
                Health::Unknown | Health::Up | Health::Suspect | Health::Unreachable => {
                    if entry.is_far { far.push(slot) } else { alive.push(slot) }
                }
            }
        }
        if alive.is_empty() {
            alive = std::mem::take(&mut far);
        }
        let mut chosen = sample(&mut alive, self.options.fanout, rng);
        // The rate grows with the share of members that are gone, as in Cassandra's gossiper. It is
        // not left to chance, since this may be the only member that reaches one which is back.
        let every = ((alive.len() + 1) / gone.len().max(1)).clamp(1, GONE_ROUNDS_MAX);
        if !gone.is_empty()
            && self.rounds.wrapping_add(self.own_hash).is_multiple_of(every as u64)
            && !mutant("only-seeds-mend-a-split")
        {
            chosen.extend(sample(&mut gone, 1, rng));
        }
        let mut seeds = self.seeds.clone();
        if !far.is_empty() {
            let known: BTreeSet<SocketAddr> = self.addresses(far.clone()).collect();
            seeds.retain(|seed| !known.contains(seed));
            if self.is_far_round() {
                chosen.extend(sample(&mut far, 1, rng));
            }
        }
        chosen.extend(sample(&mut self.witnesses(), 1, rng));
        let mut partners: Vec<SocketAddr> = self.addresses(chosen).collect();
        if alive.is_empty() {
            // Most of them may be dead. A node that joins must not miss those that have a ring.
            let asked = if self.is_member() { self.options.fanout } else { SEEDS_ASKED };
            partners.extend(sample(&mut seeds, asked, rng));
            return partners;
        }
        if rng.random_range(0..=self.members.len()) < seeds.len() {
            partners.extend(sample(&mut seeds, 1, rng));
        }
        partners.extend(self.unknown_seeds(seeds, rng));
        partners
    }

    /// Some of the `seeds` at which no member is known, while a member is silent. It may have moved
    /// there, and its last address would never tell.
    fn unknown_seeds(&self, mut seeds: Vec<SocketAddr>, rng: &mut impl Rng) -> Vec<SocketAddr> {
        let up = self.members.values().filter(|entry| entry.health == Health::Up).count();
        if up == self.members.len()
            || up > SEED_CALLERS_MAX && rng.random_range(0..up) >= SEED_CALLERS_MAX
            || mutant("moved-seed-is-asked-by-chance")
        {
            return Vec::new();
        }
        let known: BTreeSet<SocketAddr> =
            self.members.values().map(|entry| entry.record.info.gossip).collect();
        seeds.retain(|seed| !known.contains(seed));
        sample(&mut seeds, self.options.fanout, rng)
    }

    /// Gossip addresses of the members in `slots`.
    pub(super) fn addresses(&self, slots: Vec<Slot>) -> impl Iterator<Item = SocketAddr> {
        slots.into_iter().map(|slot| self.members.at(slot).record.info.gossip)
    }

    /// A summary with suspicions and as many members as fit, from a random one on.
    pub(super) fn summary(&self, now: Instant, rng: &mut impl Rng) -> Summary {
        let first = rng.random();
        let suspicions = self.suspicions(&self.awaiting_witness(), now, rng);
        self.summary_between(first, first, self.lowest_incarnation(), suspicions).0
    }

    /// Summaries that list all members, or as many as one answer may bring.
    fn summaries_of_all(&self, rng: &mut impl Rng) -> Vec<Summary> {
        let start = rng.random();
        let base = self.lowest_incarnation();
        let mut summaries = Vec::new();
        let mut next = Some(start);
        while let Some(first) = next
            && summaries.len() < ANSWER_DATAGRAMS_MAX
        {
            let (summary, rest) = self.summary_between(first, start, base, Vec::new());
            summaries.push(summary);
            next = rest;
        }
        summaries
    }

    /// The lowest incarnation of a member that summaries list.
    fn lowest_incarnation(&self) -> u64 {
        let all = self.members.values().map(|entry| entry.record.version.incarnation);
        all.filter(|incarnation| *incarnation > 0).min().unwrap_or(0)
    }

    /// A summary of the members from hash `first` on and before `until`, around the circle of
    /// hashes, as many as fit. Also returns the first one that did not fit. `base` is the lowest
    /// incarnation.
    fn summary_between(
        &self,
        first: u64,
        until: u64,
        base: u64,
        suspicions: Vec<Suspicion>,
    ) -> (Summary, Option<u64>) {
        let (high, low) = if first < until {
            (self.members.range(first..until), self.members.range(..0))
        } else {
            (self.members.range(first..), self.members.range(..until))
        };
        let known = high.chain(low).map(|(hash, entry)| (hash, entry.record.version));
        let heard = known.filter(|(_, version)| version.incarnation > 0);
        let mut room = MESSAGE_BYTES_MAX - FRAME_BYTES;
        room -= suspicions.iter().map(suspicion_bytes).sum::<usize>();
        let mut versions = Versions::new();
        let mut rest = None;
        for (hash, version) in heard {
            let bytes = version_bytes(version, base);
            if bytes > room {
                rest = Some(hash);
                break;
            }
            room -= bytes;
            versions.push((hash, version));
        }
        let last = rest.unwrap_or(until).wrapping_sub(1);
        (Summary { first, last, versions, suspicions }, rest)
    }

    /// Takes what the header says about the sender. True if the sender's record is missing here.
    pub(super) fn receive_header(
        &mut self,
        header: &Header,
        now: Instant,
        out: &mut Effects,
    ) -> bool {
        if header.sender == self.own_hash {
            return header.announced && self.receive_own_version(header.version, None, now, out);
        }
        let ring = crate::ring::RingNumber::of_word(header.ring);
        if event::ARE_READ && (ring > self.ring || self.ring.word() == 0) {
            event::RingHeard { process: event::Hash(header.process), ring }.note();
        }
        if ring >= self.recent_ring(now) {
            self.recent_ring = Some((ring, now));
        }
        if !header.announced {
            return false;
        }
        let compared =
            self.receive_version(header.sender, header.version, Source::Itself, now, out);
        if matches!(compared, Compared::RecordMissing) {
            return true;
        }
        if let Some(entry) = self.members.get_mut(header.sender)
            && header.version >= entry.record.version
        {
            entry.record.info.load = header.load;
            entry.ring = Some(header.ring);
            if header.ring > self.ring.word() {
                out.events.push(Event::NewerRing(entry.record.info.name.clone()));
            }
            // First datagram of a member that was known only from others.
            if !entry.arrivals.heard && !header.version.beat.stopped() {
                self.note_alive(header.sender, header.version.beat, now, out);
            }
        }
        false
    }

    /// Answers a summary with all that the sender lacks, and asks for what is missing here.
    pub(super) fn receive_summary(
        &mut self,
        sender: &Sender,
        summary: Summary,
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) {
        let Summary { first, last, mut versions, suspicions } = summary;
        versions.sort_unstable();
        let lacking = self.lacking(sender.header.sender, first, last, &versions);
        let mut newer: Vec<(u64, u64, Version)> = Vec::new();
        let mut records: Vec<u64> = Vec::new();
        let mut wanted: Vec<u64> = Vec::new();
        if sender.is_unknown {
            wanted.push(sender.header.sender);
        }
        for (hash, version) in versions {
            if hash == self.own_hash {
                if self.receive_own_version(version, None, now, out) {
                    wanted.push(hash);
                }
                continue;
            }
            if self.ignores_hearsay(hash, version) {
                continue;
            }
            match self.receive_version(hash, version, Source::Hearsay, now, out) {
                Compared::Same => {}
                Compared::SenderIsBehind { beats, known } => newer.push((beats, hash, known)),
                Compared::SenderLacksRecord => records.push(hash),
                Compared::RecordMissing => wanted.push(hash),
            }
        }
        // Not everything may fit. First what the sender knows worst: records of newer incarnations,
        // then members that it lacks, from a random one on; and heartbeats by how old they are.
        newer.sort_unstable_by_key(|&(beats, hash, _)| (Reverse(beats), hash));
        let start = if lacking.is_empty() { 0 } else { rng.random_range(0..lacking.len()) };
        records.extend(lacking[start..].iter().chain(&lacking[..start]));
        let (receivers_name, receivers_version) = self.news_of_sender(&sender.header);
        let mut versions: Versions = receivers_version.into_iter().collect();
        versions.extend(newer.into_iter().map(|(_, hash, version)| (hash, version)));
        let urgent = self.lacking_witness(&suspicions);
        let reply = Reply { is_answer: true, receivers_name, versions, wanted, records, urgent };
        self.send_reply(sender.address, reply, now, rng, out);
        self.receive_suspicions(suspicions, now, out);
    }

    /// Compares the version that a sender has of another member, and takes a newer heartbeat.
    pub(super) fn receive_version(
        &mut self,
        hash: u64,
        version: Version,
        source: Source,
        now: Instant,
        out: &mut Effects,
    ) -> Compared {
        let Some(entry) = self.members.get_mut(hash) else {
            let is_old = self.forgotten.covers(hash, version);
            if is_old {
                self.forgotten.note_listed(hash, now);
            }
            return if is_old { Compared::Same } else { Compared::RecordMissing };
        };
        let known = entry.record.version;
        if version.incarnation > known.incarnation {
            entry.listed_at = Some(now);
            if self.is_possible(version, now) {
                return Compared::RecordMissing;
            }
            self.counters.refused += 1;
            return Compared::Same;
        }
        if version.incarnation < known.incarnation {
            if version.beat.stopped() && mutant("old-goodbye-stops-the-new-process") {
                self.note_alive(hash, version.beat, now, out);
            }
            return Compared::SenderLacksRecord;
        }
        if version.beat < known.beat {
            let beats = known.beat.heartbeat() - version.beat.heartbeat();
            return Compared::SenderIsBehind { beats, known };
        }
        let is_confirmed = source == Source::Itself && entry.late_beats > 0;
        if version.beat > known.beat || is_confirmed || mutant("old-heartbeat-is-a-sign-of-life") {
            entry.record.version = version;
            let beats = version.beat.heartbeat() - known.beat.heartbeat();
            entry.late_beats = entry.late_beats.saturating_add(beats);
            let stays_down = entry.health == Health::Down && mutant("hearsay-revives-no-member");
            if source == Source::Itself || !self.is_late(hash, now) && !stays_down {
                self.note_alive(hash, version.beat, now, out);
            }
        }
        Compared::Same
    }

    /// True only for a planted bug.
    fn ignores_hearsay(&self, hash: u64, version: Version) -> bool {
        mutant("heartbeats-are-not-passed-on")
            && self.members.get(hash).is_some_and(|entry| {
                !entry.is_far && entry.record.version.incarnation == version.incarnation
            })
    }

    /// Members from `first` to `last` that `versions` lacks, without the sender. `versions` is
    /// sorted.
    fn lacking(&self, sender: u64, first: u64, last: u64, versions: &[(u64, Version)]) -> Vec<u64> {
        let (low, high) = if first <= last {
            (self.members.range(first..=last), self.members.range(..0))
        } else {
            (self.members.range(..=last), self.members.range(first..))
        };
        let mut listed = versions.iter().map(|(hash, _)| *hash).peekable();
        let is_lacking = |&(hash, entry): &(u64, &Entry)| {
            while listed.next_if(|listed| *listed < hash).is_some() {}
            let is_listed = listed.peek() == Some(&hash);
            !is_listed && hash != sender && entry.record.version.incarnation > 0
        };
        low.chain(high).filter(is_lacking).map(|(hash, _)| hash).collect()
    }

    /// News for the sender about its own name: the record of a newer or another live process, or a
    /// newer version. Without them a process could not know that its name is taken.
    fn news_of_sender(&self, header: &Header) -> (Option<Record>, Option<(u64, Version)>) {
        let Some(known) = self.record_to_send(header.sender) else { return (None, None) };
        let is_live = header.sender == self.own_hash
            || self.members.get(header.sender).is_some_and(|entry| entry.health == Health::Up);
        let is_rival = header.announced && is_live && known.info.process != header.process;
        if is_rival || known.version.incarnation > header.version.incarnation {
            (Some(known.clone()), None)
        } else if known.version > header.version {
            (None, Some((header.sender, known.version)))
        } else {
            (None, None)
        }
    }

    /// The record of a member, if others may have it: remembered members are sent once they were
    /// heard of, and this one once it has announced itself.
    fn record_to_send(&self, hash: u64) -> Option<&Record> {
        if hash == self.own_hash {
            return self.is_member().then_some(&self.own);
        }
        let record = &self.members.get(hash)?.record;
        (record.version.incarnation > 0).then_some(record)
    }

    /// Takes news. Sends the records that the sender asked for, and asks for those still missing.
    pub(super) fn receive_news(
        &mut self,
        sender: &Sender,
        news: News,
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) {
        let mut wanted: BTreeSet<u64> = BTreeSet::new();
        if sender.is_unknown {
            wanted.insert(sender.header.sender);
        }
        for (hash, version) in news.versions {
            let is_missing = if hash == self.own_hash {
                self.receive_own_version(version, None, now, out)
            } else {
                let compared = self.receive_version(hash, version, Source::Hearsay, now, out);
                matches!(compared, Compared::RecordMissing)
            };
            if is_missing {
                wanted.insert(hash);
            }
        }
        for record in news.records {
            wanted.remove(&hash_of(&record.info.name));
            self.receive_record(record, &sender.header, now, out);
        }
        if sender.is_unknown && sender.header.sender != self.own_hash {
            // With the record, the header counts too. It may name a newer ring.
            self.receive_header(&sender.header, now, out);
        }
        if !wanted.is_empty() || !news.wanted.is_empty() {
            let wanted = wanted.into_iter().collect();
            let reply = Reply { wanted, records: news.wanted, ..Reply::default() };
            self.send_reply(sender.address, reply, now, rng, out);
        }
        self.receive_suspicions(news.suspicions, now, out);
        if news.is_answer && sender.header.announced {
            if self.members.get(sender.header.sender).is_some_and(|entry| !entry.is_far) {
                self.answered_incarnation = self.gossiped_incarnation;
            }
            self.own_name.note_answer();
            self.try_to_join(now, out);
        }
    }

    /// Takes the record of a member.
    fn receive_record(&mut self, record: Record, header: &Header, now: Instant, out: &mut Effects) {
        let hash = hash_of(&record.info.name);
        if hash == self.own_hash {
            if record.info.name == self.own.info.name {
                self.receive_own_version(record.version, Some(&record), now, out);
            } else {
                self.counters.refused += 1;
            }
            return;
        }
        if !self.is_possible(record.version, now) {
            self.counters.refused += 1;
            return;
        }
        match self.members.get(hash).map(|entry| &entry.record) {
            None if self.forgotten.covers(hash, record.version) => {}
            None => self.add_member(hash, record, header, now, out),
            Some(known) if known.info.name != record.info.name => self.counters.refused += 1,
            Some(known) if known.version.incarnation >= record.version.incarnation => {
                self.receive_version(hash, record.version, Source::Hearsay, now, out);
            }
            Some(_) => self.replace_record(hash, record, header, now, out),
        }
    }

    fn add_member(
        &mut self,
        hash: u64,
        record: Record,
        header: &Header,
        now: Instant,
        out: &mut Effects,
    ) {
        if self.members.len() >= MEMBERS_MAX {
            self.counters.refused += 1;
            return;
        }
        let name = record.info.name.clone();
        let beat = record.version.beat;
        let mut entry = Entry::new(record, now);
        entry.note_datacenter(&self.own.info, self.options.wide_factor);
        self.members.insert(hash, entry);
        self.checks.insert((now, hash));
        self.learning_until = now + self.options.interval * LEARNING_INTERVALS;
        out.events.push(Event::Learned(name.clone()));
        out.events.extend(beat.stopped().then_some(Event::Stopped(name)));
        if header.is_from(hash) && !beat.stopped() {
            self.note_alive(hash, beat, now, out);
        }
    }

    /// Replaces the record of a member by that of a newer incarnation.
    fn replace_record(
        &mut self,
        hash: u64,
        record: Record,
        header: &Header,
        now: Instant,
        out: &mut Effects,
    ) {
        let Some(entry) = self.members.get_mut(hash) else { return };
        if !header.is_from(hash) && !entry.is_far && mutant("restart-is-not-passed-on") {
            return;
        }
        let known = &entry.record.info;
        // A member that was only remembered may have run all the time.
        let was_remembered = entry.record.version.incarnation == 0;
        let restarted = !was_remembered && record.info.process != known.process;
        if restarted && entry.health == Health::Up && record.info.gossip != known.gossip {
            // A live member keeps its name. If it is dead, this member will notice soon and take
            // the new process when it hears of it again.
            event::NewAddressRefused { member: event::Member(hash) }.note();
            self.counters.refused += 1;
            return;
        }
        // Generations rise while a process runs. That alone is no event.
        let generation = record.info.generation;
        let changed = record.info != MemberInfo { generation, ..known.clone() };
        if record.info.process != known.process && !mutant("old-pings-count-for-the-new-process") {
            // The pings so far may be from before its start.
            entry.probe = Probe::Idle;
        }
        let name = record.info.name.clone();
        let beat = record.version.beat;
        let beats = beat.heartbeat().saturating_sub(entry.record.version.beat.heartbeat());
        entry.late_beats = entry.late_beats.saturating_add(beats.max(1));
        entry.record = record;
        entry.note_datacenter(&self.own.info, self.options.wide_factor);
        if restarted {
            out.events.push(Event::Restarted(name));
            entry.arrivals.note_restart(now);
        } else if changed {
            out.events.push(Event::Changed(name));
        }
        // A process also raises its incarnation while it runs, and that can come as late.
        let is_late = !restarted && self.is_late(hash, now);
        if beat.stopped() || header.is_from(hash) || !was_remembered && !is_late {
            self.note_alive(hash, beat, now, out);
        }
    }

    /// Sends a reply in as few datagrams as it takes, [`ANSWER_DATAGRAMS_MAX`] at most.
    fn send_reply(
        &mut self,
        to: SocketAddr,
        reply: Reply,
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) {
        let Reply { is_answer, receivers_name, mut versions, mut wanted, records, urgent } = reply;
        let suspicions = if is_answer { self.suspicions(&urgent, now, rng) } else { Vec::new() };
        let name_bytes = receivers_name.as_ref().map_or(0, record_bytes);
        let room_max = MESSAGE_BYTES_MAX - FRAME_BYTES - name_bytes;

        // Suspicions, wanted records and versions go into the first datagram.
        let mut room = room_max.saturating_sub(suspicions.iter().map(suspicion_bytes).sum());
        wanted.truncate(WANTED_MAX.min(room / 8));
        room -= 8 * wanted.len();
        let base = versions.iter().map(|(_, version)| version.incarnation).min().unwrap_or(0);
        let mut fitting = 0;
        for &(_, version) in &versions {
            let bytes = version_bytes(version, base);
            if bytes > room {
                break;
            }
            room -= bytes;
            fitting += 1;
        }
        versions.truncate(fitting);

        // Records fill the rest of it, and further datagrams.
        let name_only =
            News { is_answer, records: receivers_name.into_iter().collect(), ..News::default() };
        let mut news = News { versions, wanted, suspicions, ..name_only.clone() };
        let mut sent = 0;
        for hash in records {
            let Some(record) = self.record_to_send(hash).cloned() else { continue };
            let bytes = record_bytes(&record);
            if bytes > room_max {
                continue;
            }
            if bytes > room {
                self.send(to, &Message::News(news), out);
                sent += 1;
                if sent == ANSWER_DATAGRAMS_MAX {
                    return;
                }
                news = name_only.clone();
                room = room_max;
            }
            room -= bytes;
            news.records.push(record);
        }
        self.send(to, &Message::News(news), out);
    }
}
