//! The nodes of the model, their network and their clock.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use starling::domain::recovery::DirectoryState;
use starling::domain::ring::admission::Seat;
use starling::domain::ring::{NodeIndex, PartitionId, Ring};
use starling::runtime::time::Instant;

use super::super::journal::{Journal, Topic};
use super::super::name;
use super::super::timeline::Timeline;
use super::clients::Promises;
use super::directories::Directory;
use super::replicas::HandOver;
use super::votes::{Proposing, Voting};
use crate::dice::{Dice, Die};
use crate::plan::protocol::ProtocolPlan;

pub(super) const PARTITION: PartitionId = PartitionId(0);

/// The topic of all lines about rings, replicas and writes.
pub(super) const RING: Topic = Topic::Partition(0);

/// The time for which a caller waits.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The mean time between two steps of one node.
const STEP_MS: u64 = 100;

pub(super) struct Cluster {
    pub(super) journal: Journal,
    pub(super) nodes: Vec<Node>,
    /// The names of the first nodes.
    pub(super) founders: Vec<String>,
    /// N.
    pub(super) replicas: usize,
    pub(super) promises: Promises,
    /// Decides all that is no fault: delays, and the order of steps.
    pub(super) die: Die,
    /// The chance that a step of a node looks for a newer ring, in percent.
    pub(super) follows_percent: u64,
    /// The nodes that reach only each other.
    apart: Vec<usize>,
    /// False once the faults have ended: clients pause, and messages are quick.
    is_stormy: bool,
    /// The last of the ids, tokens and process numbers.
    serial: u64,
    events: Timeline<Event>,
}

pub(super) struct Node {
    pub(super) directory: Directory,
    /// A copy of an earlier directory, which may replace this one.
    pub(super) copy: Directory,
    /// How often its directory was replaced.
    pub(super) replacements: u32,
    /// `None`: it is down.
    pub(super) process: Option<Process>,
}

/// What a crash takes.
#[derive(Default)]
pub(super) struct Process {
    pub(super) number: u64,
    /// False until it has found its ring.
    pub(super) has_started: bool,
    pub(super) proposing: Option<Proposing>,
    /// The nodes that have said, under the present ring, that they do not hold its replica.
    pub(super) not_holders: BTreeSet<NodeIndex>,
    /// Until when it waits for the answer about a hand-over.
    pub(super) waits_until: Instant,
}

pub(super) enum Message {
    Vote(Box<Voting>),
    HandOver(HandOver),
}

enum Event {
    /// A random node takes a step.
    Step,
    Arrival {
        from: usize,
        to: usize,
        process: u64,
        message: Message,
    },
}

impl AsMut<Journal> for Cluster {
    fn as_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }
}

impl Cluster {
    pub(super) fn new(plan: &ProtocolPlan) -> Self {
        let mut die = Dice::new(plan.seed).stream("ring cluster", 0, 0);
        let founders = plan.members.saturating_sub(die.pick(&[0, 1, 1, 2])).max(1);
        let replicas = die.pick(&[1, 2, 3, 3, 3]).min(founders);
        let mut cluster = Self {
            journal: Journal::default(),
            nodes: Vec::new(),
            founders: (0..founders).map(name).collect(),
            replicas,
            promises: Promises::default(),
            die,
            follows_percent: 100,
            apart: Vec::new(),
            is_stormy: false,
            serial: 0,
            events: Timeline::new(),
        };
        cluster.founders.sort();
        cluster.journal.say(format!("{} nodes, {founders} founders, N={replicas}", plan.members));
        for _ in 0..plan.members {
            let directory = Directory::empty(cluster.next_serial());
            cluster.nodes.push(Node {
                copy: directory.clone(),
                directory,
                replacements: 0,
                process: None,
            });
        }
        cluster.events.add(Instant::default(), Event::Step);
        cluster
    }

    /// Begins an episode in a settled cluster.
    pub(super) fn begin_episode(&mut self, die: &mut Die) {
        self.die = Dice::new(die.within(0, u64::MAX)).stream("steps", 0, 0);
        self.follows_percent = die.pick(&[1, 5, 50]);
        self.is_stormy = true;
        self.promises.begin_episode();
        for node in &mut self.nodes {
            node.copy = node.directory.clone();
        }
    }

    pub(super) const fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Lets these nodes reach only each other.
    pub(super) fn split(&mut self, apart: &[usize]) {
        if apart != self.apart {
            let names: Vec<String> = apart.iter().copied().map(name).collect();
            self.journal.say(format!("cut off: [{}]", names.join(", ")));
            self.apart = apart.to_vec();
        }
    }

    pub(super) fn end_faults(&mut self) {
        self.split(&[]);
        self.start_all();
        self.follows_percent = 100;
        self.is_stormy = false;
    }

    /// True if `to` runs, perhaps without a ring, and `from` can reach it.
    pub(super) fn hears(&self, from: usize, to: usize) -> bool {
        self.nodes[to].process.is_some() && self.apart.contains(&from) == self.apart.contains(&to)
    }

    /// True if `to` answers the calls of `from`.
    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        self.hears(from, to) && self.ring(to).is_some()
    }

    /// The ring of `node`, if it has started.
    pub(super) fn ring(&self, node: usize) -> Option<Rc<Ring>> {
        let Node { directory, process, .. } = &self.nodes[node];
        if process.as_ref()?.has_started { directory.ring.clone() } else { None }
    }

    pub(super) fn seat(&self, node: usize, ring: &Ring) -> Seat {
        let directory = &self.nodes[node].directory;
        let admission = directory.admission;
        Seat { node: ring.index_of(&name(node)), directory: directory.id, admission }
    }

    /// The process of a node that runs.
    pub(super) fn process(&mut self, node: usize) -> &mut Process {
        self.nodes[node].process.as_mut().expect("only a process takes steps")
    }

    /// Sends `message` to the present process of `to`. It is lost if that cannot be reached.
    pub(super) fn send(&mut self, from: usize, to: usize, message: Message) {
        let Some(process) = self.nodes[to].process.as_ref().map(|process| process.number) else {
            return;
        };
        let longest_ms = if self.is_stormy && self.die.chance(10) { 2_500 } else { 20 };
        let at = self.journal.now() + Duration::from_millis(self.die.within(1, longest_ms));
        self.events.add(at, Event::Arrival { from, to, process, message });
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Runs until `is_done`, for the time `limit` at most. Returns whether it is done.
    pub(super) fn run_until(
        &mut self,
        limit: Duration,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> bool {
        let end = self.journal.now() + limit;
        while !is_done(self) {
            match self.events.next(&mut self.journal, end) {
                None => return false,
                Some(Event::Step) => self.step(),
                Some(Event::Arrival { from, to, process, message }) => {
                    if self.reaches(from, to) && self.process(to).number == process {
                        match message {
                            Message::Vote(voting) => self.take_voting(from, to, *voting),
                            Message::HandOver(hand_over) => {
                                self.take_hand_over(from, to, hand_over)
                            }
                        }
                    }
                }
            }
            self.check_holders();
        }
        true
    }

    fn step(&mut self) {
        let pause = Duration::from_millis(STEP_MS) / self.nodes.len() as u32;
        self.events.add(self.journal.now() + pause, Event::Step);
        let node = self.die.index(self.nodes.len());
        if self.nodes[node].process.is_none() {
            return;
        }
        if self.ring(node).is_none() {
            return self.find_ring(node);
        }
        let other = self.die.index(self.nodes.len());
        if self.die.chance(self.follows_percent) {
            self.follow(node, other);
        }
        self.vote_by_itself(node, other);
        self.move_replica(node);
        self.repair(node, other);
        if self.is_stormy && self.die.chance(20) {
            self.serve_client(node);
        }
    }

    /// A line for each node, with what its directory holds.
    pub(super) fn describe_nodes(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (at, Node { directory, .. }) in self.nodes.iter().enumerate() {
            let Directory { ring, holding, admission, state, is_verified, .. } = directory;
            let number = ring.as_ref().map(|ring| ring.number()).unwrap_or_default();
            let copy = if *is_verified { "verified" } else { "unverified" };
            lines.push(format!(
                "{}: ring {number}; {admission:?}; {state:?}; replica {}: {:?}, {copy}",
                name(at),
                holding.replica.0,
                holding.role
            ));
        }
        lines
    }

    /// What keeps the cluster from being whole; `None`: nothing does.
    pub(super) fn unsettled(&self) -> Option<String> {
        let Some(first) = self.ring(0) else { return Some("n1 has no ring".to_owned()) };
        for (at, node) in self.nodes.iter().enumerate() {
            let directory = &node.directory;
            let seat = self.seat(at, &first);
            let home = first.homes(PARTITION).iter().find(|home| Some(home.node) == seat.node);
            let what = if self.ring(at).is_none_or(|ring| ring.name() != first.name()) {
                "has another ring than n1"
            } else if !first.record().is_closed() || directory.acceptor.accepted().is_some() {
                "has an open change"
            } else if seat.is_voter(first.record()) && !seat.has_vote(first.record()) {
                "has no vote"
            } else if directory.holding.is_moving()
                || directory.holding.served() != home.map(|home| home.replica)
            {
                "does not hold what the ring says"
            } else if directory.state != DirectoryState::Current {
                "still recovers"
            } else if !directory.hints.is_empty() || self.is_behind(at) {
                "has not repaired its data"
            } else if node.process.as_ref().is_some_and(|process| process.proposing.is_some()) {
                "still proposes a ring"
            } else {
                continue;
            };
            return Some(format!("{} {what}", name(at)));
        }
        None
    }
}

/// The place among the model's nodes of the member that has this index in `ring`.
pub(super) fn place_of(ring: &Ring, node: NodeIndex) -> usize {
    let number = ring.member(node).name[1..].parse::<usize>();
    number.expect("the model names its nodes n1, n2 and so on") - 1
}
