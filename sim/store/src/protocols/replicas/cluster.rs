//! The nodes, their faults, and the messages between them.

use std::ops::Range;

use starling::domain::causality::NodeId;
use starling::domain::codec::Decoder;
use starling::domain::mint::Minter;
use starling::domain::object::Object;
use starling::domain::policy::Policy;
use starling::domain::tombstones::{Round, RunningTime, TICK};
use starling::runtime::time::Instant;

use super::super::journal::{Journal, Topic};
use super::super::name;
use super::super::timeline::Timeline;
use super::clients::Token;
use super::clocks::{FORGOTTEN_MS, Pong, Skew};
use super::promises::{Known, Promises};
use crate::dice::{Dice, Die};
use crate::oracle::{Check, Invariant};
use crate::plan::protocol::ProtocolPlan;
use crate::run::WALL_START_MS;

/// Replicas that have exchanged their copies hold equal bytes. Only equal copies have one digest.
const CONVERGES: Check = Check::safety(Invariant::Convergence, "equal-copies");

/// The topic of all lines about the key.
pub(super) const KEY: Topic = Topic::Partition(0);

const TICK_MS: u64 = TICK.as_millis() as u64;

/// Clocks are read once in so many ticks.
const TICKS_PER_PING: u64 = 5;

/// A copy arrives within this time, counted while its receiver runs.
pub(super) const IN_FLIGHT_MS: u64 = 3_000;

/// An object, and what it must have seen.
#[derive(Clone, Default)]
pub(super) struct Version {
    pub(super) object: Object,
    pub(super) known: Known,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stall {
    /// The monotonic clock goes on.
    Pause,
    Suspend,
}

pub(super) enum Event {
    Pong {
        from: usize,
        pong: Pong,
    },
    Copy(Version),
    /// The node's stall, which began at this true time, is over.
    Wake {
        since_ms: u64,
    },
}

pub(super) struct Node {
    pub(super) copy: Version,
    /// What a power loss would leave of it.
    pub(super) synced: Version,
    pub(super) minter: Minter,
    /// The first epoch whose actors may be used again for the key.
    pub(super) reusable_from: u64,
    pub(super) generation: u64,
    pub(super) running: RunningTime,
    ticked: Instant,
    pub(super) stalled: Option<Stall>,
    /// What has arrived during the stall.
    waiting: Vec<Event>,
    /// The time that its monotonic clock has missed.
    pub(super) suspended_ms: u64,
    /// The error of its wall clock, and when that changed last.
    pub(super) offset_ms: i64,
    pub(super) corrected_ms: u64,
    /// It need not count pings from before this time: it was suspended, or its clock has stepped.
    pub(super) doubts_before_ms: u64,
    /// The last response of each replica.
    pub(super) pongs: Vec<Option<Pong>>,
    /// Nodes reach each other if they are on one side.
    side: bool,
}

pub(super) struct Cluster {
    pub(super) journal: Journal,
    timeline: Timeline<Due>,
    /// The replicas, and then the proxy.
    pub(super) nodes: Vec<Node>,
    pub(super) policy: Policy,
    pub(super) promises: Promises,
    /// All that clients have received.
    pub(super) tokens: Vec<Token>,
    pub(super) skew: Skew,
    /// A collection that waits for its second survey.
    pub(super) round: Option<Round>,
    pub(super) delay_max_ms: u64,
    /// The share of the writes that have a TTL.
    pub(super) ttl_percent: u64,
    /// The RNG of the links.
    pub(super) die: Die,
    ticks: u64,
}

enum Due {
    Tick,
    At(usize, Box<Event>),
}

impl AsMut<Journal> for Cluster {
    fn as_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }
}

pub(super) const fn instant(ms: u64) -> Instant {
    Instant::from_nanos(ms * 1_000_000)
}

/// The minter of a new process.
fn minter(die: &mut Die) -> Minter {
    Minter::new(NodeId(die.within(1, u64::MAX - 1)), 1, u64::MAX - 1)
}

impl Cluster {
    pub(super) fn new(plan: &ProtocolPlan) -> Self {
        let mut die = Dice::new(plan.seed).stream("replicas", 1, 0);
        let node = |_| Node {
            copy: Version::default(),
            synced: Version::default(),
            minter: minter(&mut die),
            reusable_from: 0,
            generation: 1,
            running: RunningTime::default(),
            ticked: instant(0),
            stalled: None,
            waiting: Vec::new(),
            suspended_ms: 0,
            offset_ms: 0,
            corrected_ms: 0,
            doubts_before_ms: 0,
            pongs: vec![None; plan.members],
            side: false,
        };
        let mut cluster = Self {
            journal: Journal::default(),
            timeline: Timeline::new(),
            nodes: (0..=plan.members).map(node).collect(),
            policy: Policy::Siblings,
            promises: Promises::default(),
            tokens: Vec::new(),
            skew: Skew::default(),
            round: None,
            delay_max_ms: 0,
            ttl_percent: 0,
            die,
            ticks: 0,
        };
        cluster.journal.say(format!(
            "{} replicas, and the proxy {}",
            plan.members,
            name(plan.members)
        ));
        cluster.timeline.add(instant(0), Due::Tick);
        cluster
    }

    pub(super) fn begin_episode(&mut self, policy: Policy, die: &mut Die) {
        self.policy = policy;
        self.promises = Promises::default();
        self.tokens.clear();
        self.skew = Skew::default();
        self.round = None;
        self.delay_max_ms = die.pick(&[0, 2, 20, 170]);
        self.ttl_percent = die.pick(&[0, 40, 100]);
        self.die = Dice::new(die.within(0, u64::MAX - 1)).stream("links", 0, 0);
        for node in &mut self.nodes {
            node.copy = Version::default();
            node.synced = Version::default();
        }
        self.run_for(1_500);
    }

    pub(super) const fn proxy(&self) -> usize {
        self.nodes.len() - 1
    }

    pub(super) const fn replicas(&self) -> Range<usize> {
        0..self.proxy()
    }

    pub(super) const fn majority(&self) -> usize {
        self.proxy() / 2 + 1
    }

    pub(super) const fn elapsed_ms(&self) -> u64 {
        self.journal.now().as_nanos() / 1_000_000
    }

    /// The true time, in Unix milliseconds.
    pub(super) const fn now_ms(&self) -> u64 {
        WALL_START_MS + self.elapsed_ms()
    }

    /// True if `to` responds to `from` now.
    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        self.nodes[from].side == self.nodes[to].side && self.nodes[to].stalled.is_none()
    }

    pub(super) fn send(&mut self, to: usize, after_ms: u64, event: Event) {
        self.timeline.add(instant(self.elapsed_ms() + after_ms), Due::At(to, Box::new(event)));
    }

    pub(super) fn run_for(&mut self, ms: u64) {
        let end = instant(self.elapsed_ms() + ms);
        while let Some(due) = self.timeline.next(&mut self.journal, end) {
            match due {
                Due::Tick => self.tick(),
                Due::At(node, event) => self.handle(node, *event),
            }
        }
    }

    fn tick(&mut self) {
        self.ticks += 1;
        self.timeline.add(instant(self.elapsed_ms() + TICK_MS), Due::Tick);
        for number in 0..self.nodes.len() {
            let now = self.local_time(number).monotonic;
            let node = &mut self.nodes[number];
            if node.stalled.is_some() {
                continue;
            }
            node.running.tick(now.since(node.ticked));
            node.ticked = now;
            if node.synced.object != node.copy.object || node.synced.known != node.copy.known {
                node.synced = node.copy.clone();
            }
            if self.ticks.is_multiple_of(TICKS_PER_PING) {
                self.ping_all(number);
            }
        }
        self.go_on_with_round();
    }

    fn handle(&mut self, node: usize, event: Event) {
        match event {
            Event::Wake { since_ms } => self.wake(node, since_ms),
            _ if self.nodes[node].stalled.is_some() => self.nodes[node].waiting.push(event),
            Event::Pong { from, pong } => self.take_pong(node, from, pong),
            Event::Copy(version) => self.store(node, &version),
        }
    }

    pub(super) fn stall(&mut self, node: usize, how: Stall, die: &mut Die) {
        let for_ms = die.magnitude(10, 40_000);
        self.nodes[node].stalled = Some(how);
        self.send(node, for_ms, Event::Wake { since_ms: self.now_ms() });
        let verb = if how == Stall::Pause { "paused" } else { "suspended" };
        self.journal.say(format!("{} is {verb} for {for_ms} ms", name(node)));
    }

    fn wake(&mut self, number: usize, since_ms: u64) {
        let now_ms = self.now_ms();
        let node = &mut self.nodes[number];
        if node.stalled.take() == Some(Stall::Suspend) {
            node.suspended_ms += now_ms - since_ms;
            node.doubts_before_ms = now_ms;
        }
        for event in std::mem::take(&mut node.waiting) {
            // It may respond to a survey before it has read all of its sockets.
            let is_copy = matches!(event, Event::Copy(_));
            let after_ms = if is_copy { self.die.within(0, IN_FLIGHT_MS) } else { 0 };
            self.send(number, after_ms, event);
        }
    }

    /// The power fails, and a new process starts at once.
    pub(super) fn restart(&mut self, number: usize, die: &mut Die) {
        let now_ms = self.now_ms();
        let node = &mut self.nodes[number];
        let bytes = encoded(&node.synced.object);
        let object = Object::decode(&mut Decoder::new(&bytes)).expect("an encoded object decodes");
        node.copy = Version { object, known: node.synced.known.clone() };
        node.minter = minter(die);
        node.reusable_from = 0;
        node.running = RunningTime::default();
        node.pongs.fill(None);
        node.doubts_before_ms = now_ms;
        self.journal.say(format!("{} restarts", name(number)));
        self.check_version(&self.nodes[number].copy.clone(), number);
    }

    /// Moves `node` to the other side of a split, or ends the split.
    pub(super) fn cut_links(&mut self, node: usize, die: &mut Die) {
        if die.chance(30) {
            self.nodes.iter_mut().for_each(|node| node.side = false);
        } else {
            self.nodes[node].side = !self.nodes[node].side;
        }
        let apart = (0..self.nodes.len()).filter(|node| self.nodes[*node].side);
        self.journal.say(format!("cut off: [{}]", Vec::from_iter(apart.map(name)).join(", ")));
    }

    /// Sends the copy of `node` to some replicas.
    pub(super) fn send_copy(&mut self, node: usize, die: &mut Die) {
        self.replicate(node, &self.nodes[node].copy.clone(), die);
    }

    pub(super) fn replicate(&mut self, from: usize, version: &Version, die: &mut Die) {
        if version.object.is_empty() {
            return;
        }
        for to in self.replicas() {
            if to != from && self.nodes[to].side == self.nodes[from].side && die.chance(60) {
                self.send(to, die.magnitude(1, IN_FLIGHT_MS), Event::Copy(version.clone()));
            }
        }
    }

    /// Merges `version` into the copy of a replica.
    pub(super) fn store(&mut self, number: usize, version: &Version) {
        let node = &mut self.nodes[number];
        let before = node.copy.object.clone();
        let has_changed = node.copy.object.merge_under(self.policy, &version.object);
        node.copy.known.join(&version.known);
        if node.minter.has_learned_own_dots(Some(&before), &node.copy.object) {
            node.reusable_from = node.minter.next_epoch();
        }
        let after = node.copy.clone();
        // A replica stores the result only if the merge says that it differs.
        let is_same = after.object == before;
        let is_told =
            has_changed != is_same && (after.object.digest() == before.digest()) == is_same;
        self.journal.check(CONVERGES, KEY, is_told, || {
            format!("a merge at {} or its digest is wrong about a change of its copy", name(number))
        });
        if has_changed {
            let words = self.describe(&after);
            self.journal.note(KEY, format!("{} merges a copy, and has {words}", name(number)));
        }
        self.check_version(&after, number);
    }

    /// Lets all replicas that reach each other compare their copies.
    pub(super) fn exchange(&mut self) {
        for from in self.replicas() {
            let version = self.nodes[from].copy.clone();
            for to in self.replicas() {
                if from != to && self.reaches(from, to) && self.reaches(to, from) {
                    self.store(to, &version);
                }
            }
        }
    }

    /// Ends all faults, and waits until no node remembers them.
    pub(super) fn heal(&mut self) {
        for node in 0..self.nodes.len() {
            self.nodes[node].side = false;
            self.step_clock(node, 0);
        }
        while !self.journal.has_failed() && self.nodes.iter().any(|node| node.stalled.is_some()) {
            self.run_for(1_000);
        }
        self.run_for(FORGOTTEN_MS.max(IN_FLIGHT_MS) + 500);
    }

    pub(super) fn check_convergence(&mut self) {
        self.exchange();
        let first = encoded(&self.nodes[0].copy.object);
        for node in self.replicas() {
            let is_equal = encoded(&self.nodes[node].copy.object) == first;
            self.journal.check(CONVERGES, KEY, is_equal, || {
                format!("n1 and {} have exchanged their copies, which still differ", name(node))
            });
        }
    }
}

fn encoded(object: &Object) -> Vec<u8> {
    let mut bytes = Vec::new();
    object.encode(&mut bytes);
    bytes
}
