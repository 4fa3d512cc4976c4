//! Membership: which nodes belong to the cluster, and which of them are up.
//!
//! [`Machine`] is a pure state machine. It takes datagrams and returns datagrams and [`Event`]s.
//! The gossip service sends them and decides nothing.
//!
//! ```text
//!   each interval:  A raises its heartbeat
//!   A -> B, C, D    summary   the version of each member that A knows, and suspicions
//!   B -> A          news     newer versions, records that A lacks, and "send me records x and y"
//!   A -> B          news     the records of x and y
//! ```
//!
//! To follow one round, read [`Machine::tick`] and [`Machine::receive`] here, then `round.rs`.
//!
//! **Gossip** is push-pull anti-entropy (Demers et al., "Epidemic algorithms", 1987; van Renesse et
//! al., "Efficient reconciliation and flow control for anti-entropy protocols", 2008). One datagram
//! lists about 85 members. In a larger cluster each summary covers a random part of them.
//!
//! **Versions** are (incarnation, heartbeat, stopped) and order the news about a member. Only the
//! member itself gives versions to its name, and they only rise, so the higher one is newer. An
//! incarnation starts at the wall clock in ms, or above every version heard of the own name, so a
//! clock that was set back does no harm. A member raises its incarnation when its address changes,
//! and when it hears of a higher version than its own: that one is forged or from another process.
//! Incarnations far ahead of the clock are refused.
//!
//! **Failure detection.** A member that is silent for unusually long (`phi.rs`) is probed: first by
//! a ping, then through two other members (`probing.rs`; Das et al., "SWIM", 2002). If it does not
//! answer, the prober suspects it and says so in summaries. A member is down when two live members
//! suspect it at once (`suspicion.rs`), and up again as soon as its heartbeat rises. No member
//! sends "X is down": each decides from the suspicions that it knows. A process that notices a
//! pause of its own suspects no member for a while (Dadgar et al., "Lifeguard", 2018).
//!
//! **Other datacenters** (`datacenters.rs`) get less gossip and more time. If none of their members
//! is heard, they are unreachable, not down.
//!
//! Time from the last heartbeat of a crashed member, in intervals, with default settings: 3.1 until
//! it is probed, 0.5 for the ping, 0.8 for pings through others. So a small cluster knows after
//! 4.4, and a pause of 3 s does no harm. Measured by the tests from the crash to the last member
//! that knows, slowest run: 4.4 s with 2 nodes, 4.7 s with 3, 4.4 s with 5 and 10, 5.5 s with 100.
//! 1,000 nodes that start at once with one seed all know each other after 7 s.
//!
//! **Names** (`own_name.rs`): a new process listens before it announces itself, and is refused
//! while another live process has its name.
//!
//! **Other clusters** (`cluster_id.rs`, `admission.rs`, `joining.rs`) are refused, even with the
//! same name.
//!
//! Invariants: versions never go back; at most [`MEMBERS_MAX`] members; datagrams of at most 1,400
//! bytes, and at most `ANSWER_DATAGRAMS_MAX` of them in answer to one; all state is bounded;
//! equal inputs give equal outputs; a datagram changes nothing unless all of it could be read.
//!
//! Only proxies are ever removed (`forgetting.rs`): a node that is down for a year keeps its
//! partitions. Gossip is not encrypted. Members that lie are believed.

mod addresses;
mod admission;
mod cluster_id;
mod datacenters;
mod forgetting;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod joining;
mod members;
mod notice;
mod own_name;
mod phi;
mod probing;
mod round;
mod seal;
mod suspicion;
mod types;
mod unheard;
mod view;
mod wire;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::{Rng, RngExt as _};

pub use admission::Stranger;
pub use cluster_id::{ClusterId, StoredIds};
pub use types::{
    Counters, DropReason, Effects, Event, Health, JoinState, MEMBERS_MAX, MemberInfo, Options,
    Rule, TEXT_BYTES_MAX, TextLength,
};
pub use view::View;

use self::addresses::SeedNodes;
use self::admission::Admission;
use self::cluster_id::Belonging;
use self::forgetting::Forgotten;
use self::members::{Entry, Members};
use self::own_name::OwnName;
use self::phi::Detector;
use self::probing::Probe;
use self::round::Sender;
use self::seal::Seal;
use self::wire::{Header, Message, News, Record, Version};
use super::causality::NodeId;
use super::key::murmur3;
use super::ring::RingNumber;
use crate::event;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Datagrams sent in answer to one at most.
const ANSWER_DATAGRAMS_MAX: usize = 16;
/// Members that are told at once of a new suspicion.
const SPREAD_MAX: usize = 8;
/// Members that a stopping member says goodbye to.
const GOODBYES_MAX: usize = 16;
/// In each round, a cluster asks its silent seeds and some of its members that are down. So many
/// rounds allow for lost datagrams.
const LISTENING_ROUNDS: u64 = 3;
/// Seeds kept at most.
const SEEDS_MAX: usize = 256;
/// Highest incarnation that a member gives itself.
const INCARNATION_MAX: u64 = 1 << 62;
/// How far ahead of the own clock an incarnation may be: 100 years. Clocks can be wrong by decades.
/// A forged incarnation within this limit does no harm: its member raises its own above it.
const AHEAD_MS_MAX: u64 = 100 * 365 * 86_400_000;
/// Intervals for which the ring of a process counts that is not known as a member. A process that
/// is starting sends once an interval.
const RECENT_RING_INTERVALS: u32 = 3;

/// Number of own pauses that are remembered at most. With more, a probe would end too late to
/// mark a dead member down within 15 intervals.
const RECENT_PAUSES_MAX: u32 = 3;

/// One member's knowledge of all others, and the protocol that keeps it current.
pub struct Machine {
    /// What this member tells others about itself.
    own: Record,
    own_hash: u64,
    own_name: OwnName,
    /// Number of the ring that this node has.
    ring: RingNumber,
    /// The newest ring that the sender of a recent datagram has, member or not, and when it came.
    recent_ring: Option<(RingNumber, Instant)>,
    /// Hash of the cluster's name.
    cluster: u64,
    belonging: Belonging,
    admission: Admission,
    seal: Seal,
    /// Seal of members without a secret, while the cluster changes over to one.
    other_seal: Option<Seal>,
    options: Options,
    detector: Detector,
    /// The addresses to ask: those of the seeds, and where the names of silent members lead.
    seeds: Vec<SocketAddr>,
    seed_nodes: SeedNodes,
    /// All other members, by the hashes of their names.
    members: Members,
    forgotten: Forgotten,
    /// Members that this one or another one suspects.
    suspects: BTreeSet<u64>,
    /// When the silence of each member is checked next.
    checks: BTreeSet<(Instant, u64)>,
    /// Members that are being probed, and some whose probe has ended since the last check.
    probing: BTreeSet<u64>,
    created: Instant,
    /// The wall clock at `created`, in ms since 1970.
    created_wall_ms: u64,
    round_due: Instant,
    check_due: Instant,
    /// New members were learned lately: until then, summaries list all members.
    learning_until: Instant,
    /// This process was paused lately: until then, it starts no probe, takes no suspicion and
    /// declares no member down.
    recovering_until: Instant,
    /// When it noticed its last pause. What others told before says nothing about now.
    resumed_at: Instant,
    /// Number of own pauses lately. Each gives probed members one more interval to answer.
    recent_pauses: u32,
    /// Rounds so far. Pings raise the heartbeat too, so that would skip some numbers.
    rounds: u64,
    /// The own incarnation in the last round as a member.
    gossiped_incarnation: u64,
    /// The last one of those for which a member of this datacenter has answered.
    answered_incarnation: u64,
    /// The storage nodes that had no record when the ring last changed, and since when.
    unheard: BTreeMap<u64, (MemberInfo, Instant)>,
    /// Says whether a helper pings a member that is not silent.
    pings_needlessly: Option<fn() -> bool>,
    counters: Counters,
}

/// Hash of a member's name, which stands for the member in datagrams.
fn hash_of(name: &str) -> u64 {
    murmur3(name.as_bytes()).0
}

impl Machine {
    /// Makes the machine of a process that knows no other member. `wall_ms` is the wall clock, in
    /// ms since 1970. `own` must pass [`MemberInfo::check`], else others refuse it.
    ///
    /// Call [`set_seeds`](Self::set_seeds) and [`remember`](Self::remember) before the first
    /// [`tick`](Self::tick): without any address to ask, the machine believes it is the first
    /// member.
    pub fn new(own: MemberInfo, wall_ms: u64, options: Options, now: Instant) -> Self {
        let options =
            Options { interval: options.interval.max(Duration::from_millis(1)), ..options };
        let incarnation = wall_ms.clamp(1, INCARNATION_MAX);
        let version = Version { incarnation, ..Version::default() };
        Self {
            own_hash: hash_of(&own.name),
            own: Record { info: own, version, started_ms: incarnation },
            own_name: OwnName::default(),
            ring: RingNumber::default(),
            recent_ring: None,
            cluster: hash_of(&options.cluster),
            belonging: Belonging::default(),
            admission: Admission::default(),
            seal: Seal::new(&options.keys),
            other_seal: None,
            detector: Detector::new(options.rule, options.interval),
            options,
            seeds: Vec::new(),
            seed_nodes: SeedNodes::default(),
            members: Members::default(),
            forgotten: Forgotten::default(),
            suspects: BTreeSet::new(),
            checks: BTreeSet::new(),
            probing: BTreeSet::new(),
            created: now,
            created_wall_ms: wall_ms,
            round_due: now,
            check_due: now,
            learning_until: now,
            recovering_until: now,
            resumed_at: now,
            recent_pauses: 0,
            rounds: 0,
            gossiped_incarnation: 0,
            answered_incarnation: 0,
            unheard: BTreeMap::new(),
            pings_needlessly: None,
            counters: Counters::default(),
        }
    }

    /// Replaces the keys that encrypt datagrams. See [`Options::keys`].
    pub fn set_keys(&mut self, keys: &[[u8; 32]]) {
        self.seal = Seal::new(keys);
    }

    /// Lets in members that have no secret yet. Each datagram leaves twice: with a MAC and with a
    /// checksum. Such members drop the first one, and members that need a secret the second one.
    pub fn let_in_members_without_secret(&mut self) {
        self.other_seal = Some(Seal::default());
    }

    /// Replaces the seeds: addresses to ask while no member is known, and now and then later.
    pub fn set_seeds(&mut self, seeds: Vec<SocketAddr>) {
        self.set_addresses(seeds, 0, Vec::new());
    }

    /// Adds a member from disk or from a configuration, as an address to try. It may be long gone,
    /// so it is [`Health::Unknown`], and others are not told of it until it was heard of. Members
    /// that are known already do not change.
    pub fn remember(&mut self, member: MemberInfo) {
        let hash = hash_of(&member.name);
        if hash == self.own_hash || self.members.get(hash).is_some() {
            return;
        }
        if member.check().is_err() || self.members.len() >= MEMBERS_MAX {
            self.counters.refused += 1;
            return;
        }
        let record = Record { info: member, version: Version::default(), started_ms: 0 };
        let first_check = self.round_due;
        let mut entry = Entry::new(record, first_check);
        entry.note_datacenter(&self.own.info, self.options.wide_factor);
        self.members.insert(hash, entry);
        self.checks.insert((first_check, hash));
    }

    /// Changes what this member tells others about itself. Name, folder id, generation and process
    /// stay as they are. All but the load needs a new incarnation, so that others fetch it.
    pub fn update_own(&mut self, change: impl FnOnce(&mut MemberInfo)) {
        let mut info = self.own.info.clone();
        change(&mut info);
        let old = &self.own.info;
        info.name = Arc::clone(&old.name);
        info.node = old.node;
        info.generation = old.generation;
        info.process = old.process;
        let only_load_changed = MemberInfo { load: old.load, ..info.clone() } == *old;
        self.own.info = info;
        if !only_load_changed {
            self.raise_incarnation_above(self.own.version.incarnation);
        }
    }

    /// Takes the new id of the data folder, after [`JoinState::Outdated`], and listens once more
    /// before it announces itself.
    pub fn renew(&mut self, node: NodeId, generation: u64) {
        self.own.info.node = node;
        self.raise_generation(generation);
        self.own_name.note_new_folder_id();
    }

    /// Tells others a higher generation of the data folder. It must be durable already.
    pub fn raise_generation(&mut self, generation: u64) {
        self.own.info.generation = generation;
        self.raise_incarnation_above(self.own.version.incarnation);
    }

    /// Tells others that this node has the ring `number`, from now on and with a round at once.
    pub fn set_ring(&mut self, number: RingNumber, now: Instant) {
        self.ring = number;
        self.round_due = self.round_due.min(now);
    }

    /// The newest ring that another member was heard to have, and that member. `None`: no member
    /// was heard that has one.
    pub fn newest_ring(&self) -> Option<(RingNumber, Arc<str>)> {
        let known = |entry: &Entry| {
            let ring = RingNumber::of_word(entry.ring?);
            (ring > RingNumber::default()).then(|| (ring, entry.record.info.name.clone()))
        };
        self.members.values().filter_map(known).max()
    }

    /// The members that were heard to have the ring `number`.
    pub fn having_ring(&self, number: RingNumber) -> Vec<Arc<str>> {
        let having = self.members.values().filter(|entry| entry.ring == Some(number.word()));
        having.map(|entry| entry.record.info.name.clone()).collect()
    }

    /// The newest ring that this node can still get: from a member that is not down, or from a
    /// process that was heard lately.
    pub fn reachable_ring(&self, now: Instant) -> RingNumber {
        let may_respond =
            |entry: &&Entry| entry.health != Health::Down || mutant("start-waits-for-a-dead-node");
        let rings = self.members.values().filter(may_respond).filter_map(|entry| entry.ring);
        rings.map(RingNumber::of_word).fold(self.recent_ring(now), RingNumber::max)
    }

    /// The newest ring of any process that was heard lately. One that is starting counts too.
    pub(crate) fn recent_ring(&self, now: Instant) -> RingNumber {
        let is_recent = |at: Instant| now <= at + self.options.interval * RECENT_RING_INTERVALS;
        self.recent_ring.filter(|(_, at)| is_recent(*at)).map(|(ring, _)| ring).unwrap_or_default()
    }

    /// True if the member called `name` itself told this one that it has no ring yet.
    pub fn has_no_ring(&self, name: &str) -> bool {
        self.members.get(hash_of(name)).is_some_and(|entry| entry.ring == Some(0))
    }

    /// True once it has run so long that members which remember it, and which it does not know,
    /// have had time to reach it.
    pub fn has_listened(&self) -> bool {
        self.rounds > LISTENING_ROUNDS
    }

    /// Asks the members in `names` that have not told it yet whether they have a ring.
    pub fn ask_for_ring(&mut self, names: &[&str], out: &mut Effects) {
        for name in names {
            let entry = self.members.get(hash_of(name)).filter(|entry| entry.ring.is_none());
            if let Some(to) = entry.map(|entry| entry.record.info.gossip) {
                self.send(to, &Message::Ping { origin: self.own_hash }, out);
            }
        }
    }

    /// When [`tick`](Self::tick) is due. May change with every call.
    pub fn next_tick(&self) -> Instant {
        self.round_due.min(self.check_due)
    }

    /// Starts a round of gossip and checks silent members, if it is time. An early call does no
    /// harm. A late one is taken as a pause of this process.
    pub fn tick(&mut self, now: Instant, rng: &mut impl Rng, out: &mut Effects) {
        if self.own.version.beat.stopped() {
            self.round_due = now + self.options.interval;
            self.check_due = self.round_due;
            return;
        }
        self.notice_pause(now);
        self.settle_offer(now, rng, out);
        self.try_to_join(now, out);
        if now >= self.round_due {
            self.start_round(now, rng, out);
        }
        if now >= self.check_due {
            self.check_silence(now, rng, out);
        }
    }

    /// Takes a datagram. Drops and counts it if it is damaged or from elsewhere.
    pub fn receive(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
        rng: &mut impl Rng,
        out: &mut Effects,
    ) {
        self.counters.received += 1;
        self.counters.received_bytes += datagram.len() as u64;
        let read = wire::decode(self.cluster, datagram, &self.seal).or_else(|reason| {
            let open = mutant("gossip-without-secret-is-read").then(Seal::default);
            let other_seal = self.other_seal.as_ref().or(open.as_ref()).ok_or(reason)?;
            wire::decode(self.cluster, datagram, other_seal).map_err(|_| reason)
        });
        let (header, message) = match read {
            Ok(read) => read,
            Err(reason) => return self.note_dropped(reason, out),
        };
        let is_echo = header.sender == self.own_hash && header.process == self.own.info.process;
        if is_echo || self.own.version.beat.stopped() {
            return;
        }
        self.notice_pause(now);
        let incoming = admission::Incoming { from, header: &header, message: &message };
        if !self.admit(incoming, now, rng, out) {
            return;
        }
        if header.sender == self.own_hash && !header.announced {
            self.note_name_wanted(header.process, from, out);
        }
        let is_unknown = self.receive_header(&header, now, out);
        let sender = Sender { header, address: from, is_unknown };
        match message {
            Message::Summary(summary) => self.receive_summary(&sender, summary, now, rng, out),
            Message::News(news) => self.receive_news(&sender, news, now, rng, out),
            Message::Notice(notice) => self.note_configured(&header, notice.configured()),
            Message::Ping { origin } => self.receive_ping(origin, from, out),
            Message::Pong { origin, target, version } => {
                self.receive_pong(from, origin, target, version, now, out);
            }
            Message::PingRequest { target } => {
                self.receive_ping_request(header.sender, target, out);
            }
        }
    }

    fn note_dropped(&mut self, reason: DropReason, out: &mut Effects) {
        match reason {
            DropReason::Unreadable => self.counters.malformed += 1,
            DropReason::OtherCluster => self.counters.foreign += 1,
            DropReason::OtherSecret => self.counters.unauthenticated += 1,
        }
        out.dropped = Some(reason);
    }

    /// Says goodbye to some members, which pass it on: all take this one as stopped at once. The
    /// machine is silent from then on.
    pub fn goodbye(&mut self, out: &mut Effects) {
        self.own.version.beat = self.own.version.beat.next().stop();
        if !self.is_member() {
            return;
        }
        let absent = self.members.values().filter(|entry| entry.health != Health::Up).count();
        if event::ARE_READ && absent > 0 {
            event::GoodbyeToAbsent { members: absent }.note();
        }
        self.announce(out);
    }

    /// Sends the own record to some members at once, which pass it on.
    pub fn announce(&mut self, out: &mut Effects) {
        if !self.is_member() {
            return;
        }
        // Begin after the own hash, so that members that stop together tell different ones.
        let after = self.members.range(self.own_hash..);
        let all = after.chain(self.members.range(..self.own_hash)).map(|(_, entry)| entry);
        let (up, others): (Vec<_>, Vec<_>) = all.partition(|entry| entry.health == Health::Up);
        // After a pause, members that this one takes for stopped may be back.
        let told = up.into_iter().chain(others).take(GOODBYES_MAX);
        let addresses: Vec<SocketAddr> = told.map(|entry| entry.record.info.gossip).collect();
        // With the own record: members that have not heard of its last change could not ask for it.
        let news = News { records: vec![self.own.clone()], ..News::default() };
        for to in addresses {
            self.send(to, &Message::News(news.clone()), out);
        }
    }

    /// Whether this process is the member of its name.
    pub fn join_state(&self) -> JoinState {
        self.own_name.state()
    }

    /// Counts since the start.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    fn is_member(&self) -> bool {
        self.join_state() == JoinState::Member
    }

    /// False for a version that no process can have given itself by now.
    fn is_possible(&self, version: Version, now: Instant) -> bool {
        let passed_ms = now.since(self.created).as_millis() as u64;
        let wall_ms = self.created_wall_ms.saturating_add(passed_ms);
        version.incarnation <= wall_ms.saturating_add(AHEAD_MS_MAX)
    }

    /// Raises the own incarnation above `other` and above its present value.
    fn raise_incarnation_above(&mut self, other: u64) {
        let incarnation = self.own.version.incarnation.max(other).saturating_add(1);
        self.own.version.incarnation = incarnation.min(INCARNATION_MAX);
    }

    /// Notes a pause that `now` has not counted. The others get a heartbeat at once, and suspicions
    /// that have waited in the socket are not taken. That is brief, since a step of the wall clock
    /// looks the same.
    pub fn notice_suspend(&mut self, now: Instant) {
        self.counters.pauses += 1;
        self.round_due = self.round_due.min(now);
        self.resumed_at = now;
        self.recovering_until = self.recovering_until.max(now + self.options.interval / 10);
    }

    /// Notes that the next datagram may have `waited` in the socket, because receiving has failed.
    /// After more than an interval, its suspicions are as outdated as those after a pause.
    pub fn notice_backlog(&mut self, now: Instant, waited: Duration) {
        if waited > self.options.interval && !mutant("gossip-backlog-is-taken-for-news") {
            self.recovering_until = self.recovering_until.max(now + self.options.interval);
        }
    }

    /// Detects a pause of this process: a round is more than an interval late. Nothing could be
    /// heard meanwhile, so the silence of other members in that time does not count.
    fn notice_pause(&mut self, now: Instant) {
        let late = now.since(self.round_due);
        if late <= self.options.interval || mutant("own-pause-is-not-noticed") {
            return;
        }
        self.counters.pauses += 1;
        // The first round waits for DNS. That does not show a slow machine.
        if self.rounds > 0 || mutant("wait-for-dns-slows-probes") {
            let most = if mutant("each-pause-slows-probes") { u32::MAX } else { RECENT_PAUSES_MAX };
            self.recent_pauses = (self.recent_pauses + 1).min(most);
        }
        self.round_due = now;
        self.resumed_at = now;
        self.recovering_until = now + self.options.interval * (1 + self.recent_pauses);
        for entry in self.members.values_mut() {
            entry.arrivals.excuse(late);
            entry.probe = Probe::Idle;
        }
    }

    fn send(&mut self, to: SocketAddr, message: &Message, out: &mut Effects) {
        if to == unheard::NOWHERE {
            return;
        }
        let announced = self.is_member();
        let header = Header {
            cluster_id: self.cluster_id(),
            sender: self.own_hash,
            process: self.own.info.process,
            announced,
            version: if announced { self.own.version } else { self.own_name.rival_version() },
            load: self.own.info.load,
            ring: self.ring.word(),
        };
        self.send_as(&header, to, message, out);
    }

    fn send_as(&mut self, header: &Header, to: SocketAddr, message: &Message, out: &mut Effects) {
        for seal in std::iter::once(&self.seal).chain(&self.other_seal) {
            let datagram = wire::encode(self.cluster, header, message, seal);
            self.counters.sent += 1;
            self.counters.sent_bytes += datagram.len() as u64;
            out.datagrams.push((to, datagram));
        }
    }
}

/// Picks up to `count` random items of `pool`, each once. Changes the order of `pool`.
fn sample<T: Copy>(pool: &mut [T], count: usize, rng: &mut impl Rng) -> Vec<T> {
    let count = count.min(pool.len());
    for at in 0..count {
        pool.swap(at, rng.random_range(at..pool.len()));
    }
    pool[..count].to_vec()
}
