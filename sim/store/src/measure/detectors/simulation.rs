//! Runs a detector at each member of a cluster: a heap of events, handled one by one.
//!
//! A run is deterministic. Events of the same moment are handled in the order in which they were
//! added.
//!
//! Datagrams to a paused member wait in a socket buffer, and are lost when it is full. When the
//! process continues, it finds an overdue timer and the waiting datagrams at once. A random draw
//! decides which it handles first, since a real process may do either.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use starling::runtime::time::Instant;

use crate::dice::{Dice, Die};

use super::network::Links;
use super::schedule::{BEGIN, Incident, Schedule};
use super::{Belief, Datagram, Detector, Factory, MemberIndex, Outbox, StartInfo};

/// Size of the socket buffer of a member: the default of Linux.
const SOCKET_BUFFER_BYTES: usize = 212_992;

/// Shortest time between two ticks. Without it, a detector could stop the simulated time.
const TICK_MIN: Duration = Duration::from_micros(1);

/// A change of what one member believes of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The time of the change.
    pub at: Instant,
    /// The member whose belief changes.
    pub observer: MemberIndex,
    /// The member that the belief is about.
    pub subject: MemberIndex,
    /// The old belief.
    pub before: Belief,
    /// The new belief.
    pub after: Belief,
}

/// Traffic that a member sent after the warm-up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Size of all datagrams.
    pub bytes: u64,
    /// Number of datagrams.
    pub datagrams: u64,
    /// Bytes in the busiest second.
    pub busiest: u64,
    /// Size of the largest datagram, in bytes.
    pub largest: usize,
    second: u64,
    in_second: u64,
}

impl Traffic {
    fn add(&mut self, second: u64, bytes: usize) {
        if self.second != second {
            self.second = second;
            self.in_second = 0;
        }
        self.in_second += bytes as u64;
        self.busiest = self.busiest.max(self.in_second);
        self.bytes += bytes as u64;
        self.datagrams += 1;
        self.largest = self.largest.max(bytes);
    }
}

/// The record of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// All changes of beliefs, in order.
    pub changes: Vec<Change>,
    /// Traffic of each member.
    pub traffic: Vec<Traffic>,
    /// The first time at which every member had every other up; `None`: never.
    pub complete: Option<Instant>,
    /// Number of pairs in which the first member has the second up, at the end.
    pub up: usize,
    /// The end of the run.
    pub ended: Instant,
}

/// Runs the schedule with detectors from `factory`.
pub fn run(factory: &dyn Factory, schedule: &Schedule) -> Outcome {
    let mut simulation = Simulation::new(factory, schedule);
    while let Some(Reverse(next)) = simulation.heap.pop() {
        if next.at > schedule.end() {
            break;
        }
        assert!(next.at >= simulation.now, "time goes forward");
        simulation.now = next.at;
        simulation.handle(next.event);
    }
    simulation.finish()
}

enum Event {
    Start(MemberIndex),
    Incident(Incident),
    /// A timer of a member, with the number of its starts when the timer was set.
    Tick(MemberIndex, u64),
    Deliver(MemberIndex, Datagram),
}

/// An event in the heap. The sequence number orders events of the same moment.
struct QueuedEvent {
    at: Instant,
    sequence: u64,
    event: Event,
}

impl PartialEq for QueuedEvent {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.sequence) == (other.at, other.sequence)
    }
}

impl Eq for QueuedEvent {}

impl PartialOrd for QueuedEvent {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for QueuedEvent {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.sequence).cmp(&(other.at, other.sequence))
    }
}

struct Member {
    /// `None`: not started, or dead.
    detector: Option<Box<dyn Detector>>,
    starts: u64,
    rng: ChaCha8Rng,
    tick: Instant,
    paused: bool,
    socket_buffer: VecDeque<Datagram>,
    socket_buffer_bytes: usize,
}

struct Simulation<'a> {
    factory: &'a dyn Factory,
    schedule: &'a Schedule,
    now: Instant,
    sequence: u64,
    heap: BinaryHeap<Reverse<QueuedEvent>>,
    members: Vec<Member>,
    links: Links,
    coin: Die,
    /// Belief of `observer` about `subject`, at `observer * members + subject`.
    beliefs: Vec<Belief>,
    /// Number of beliefs that are up.
    up: usize,
    outcome: Outcome,
    out: Outbox,
}

impl<'a> Simulation<'a> {
    fn new(factory: &'a dyn Factory, schedule: &'a Schedule) -> Self {
        let dice = Dice::new(schedule.seed);
        let member = |index: MemberIndex| Member {
            detector: None,
            starts: 0,
            rng: dice.stream("lab machine", index as u64, 0).into_rng(),
            tick: BEGIN,
            paused: false,
            socket_buffer: VecDeque::new(),
            socket_buffer_bytes: 0,
        };
        let mut simulation = Self {
            factory,
            schedule,
            now: BEGIN,
            sequence: 0,
            heap: BinaryHeap::new(),
            members: (0..schedule.members).map(member).collect(),
            links: Links::new(schedule.network, dice.stream("lab network", 0, 0)),
            coin: dice.stream("lab coin", 0, 0),
            beliefs: vec![Belief::Unknown; schedule.members * schedule.members],
            up: 0,
            outcome: Outcome {
                traffic: vec![Traffic::default(); schedule.members],
                ..Outcome::default()
            },
            out: Outbox::default(),
        };
        let mut starts = dice.stream("lab starts", 0, 0);
        let spread_us = u64::try_from(schedule.spread.as_micros()).expect("a start is soon");
        for index in 0..schedule.members {
            let at = BEGIN + Duration::from_micros(starts.within(0, spread_us));
            simulation.add_event(at, Event::Start(index));
        }
        for (at, incident) in &schedule.incidents {
            simulation.add_event(*at, Event::Incident(*incident));
        }
        simulation
    }

    fn finish(mut self) -> Outcome {
        self.outcome.ended = self.schedule.end();
        self.outcome.up = self.up;
        self.outcome
    }

    fn add_event(&mut self, at: Instant, event: Event) {
        self.sequence += 1;
        self.heap.push(Reverse(QueuedEvent { at, sequence: self.sequence, event }));
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Start(index) => self.start(index),
            Event::Incident(incident) => self.apply(incident),
            Event::Tick(index, starts) => {
                let member = &self.members[index];
                // A stale timer was replaced by a later one, or belongs to an earlier start.
                let stale = member.starts != starts || member.tick != self.now;
                if !stale && !member.paused {
                    self.tick(index);
                }
            }
            Event::Deliver(index, datagram) => self.deliver(index, datagram),
        }
    }

    fn apply(&mut self, incident: Incident) {
        match incident {
            Incident::Crash(index) => {
                let member = &mut self.members[index];
                member.detector = None;
                member.paused = false;
                member.socket_buffer.clear();
                member.socket_buffer_bytes = 0;
                for other in 0..self.schedule.members {
                    self.believe(index, other, Belief::Unknown);
                }
            }
            Incident::Restart(index) => self.start(index),
            Incident::Pause(index) => self.members[index].paused = true,
            Incident::Resume(index) => self.resume(index),
            Incident::Cut(from, to) => self.links.set_cut(from, to, true),
            Incident::Heal(from, to) => self.links.set_cut(from, to, false),
        }
    }

    fn start(&mut self, index: MemberIndex) {
        let member = &mut self.members[index];
        assert!(member.detector.is_none(), "member {index} runs already");
        let die = Dice::new(self.schedule.seed).stream("lab seat", index as u64, member.starts);
        let info = StartInfo {
            index,
            datacenter: self.schedule.network.datacenter_of(index),
            members: self.schedule.members,
            seeds: (0..self.schedule.seeds).filter(|seed| *seed != index).collect(),
            starts: member.starts,
            now: self.now,
            rng: die.into_rng(),
        };
        member.starts += 1;
        member.tick = BEGIN;
        member.detector = Some(self.factory.start(info));
        self.set_timer(index);
    }

    fn resume(&mut self, index: MemberIndex) {
        let member = &mut self.members[index];
        member.paused = false;
        member.socket_buffer_bytes = 0;
        let waiting = std::mem::take(&mut member.socket_buffer);
        let overdue = member.detector.is_some() && member.tick <= self.now;
        let timer_first = self.coin.chance(50);
        if overdue && timer_first {
            self.tick(index);
        }
        for datagram in waiting {
            self.deliver(index, datagram);
        }
        if overdue && !timer_first {
            self.tick(index);
        }
    }

    fn tick(&mut self, index: MemberIndex) {
        let member = &mut self.members[index];
        let Some(detector) = member.detector.as_mut() else { return };
        detector.tick(self.now, &mut member.rng, &mut self.out);
        self.apply_outbox(index);
    }

    fn deliver(&mut self, index: MemberIndex, datagram: Datagram) {
        let member = &mut self.members[index];
        let Some(detector) = member.detector.as_mut() else { return };
        if member.paused {
            if member.socket_buffer_bytes + datagram.bytes <= SOCKET_BUFFER_BYTES {
                member.socket_buffer_bytes += datagram.bytes;
                member.socket_buffer.push_back(datagram);
            }
            return;
        }
        let Datagram { from, content, .. } = datagram;
        detector.receive(self.now, from, &content, &mut member.rng, &mut self.out);
        self.apply_outbox(index);
    }

    /// Applies the effects of the last step of the detector at `index`.
    fn apply_outbox(&mut self, index: MemberIndex) {
        for (other, belief) in std::mem::take(&mut self.out.beliefs) {
            self.believe(index, other, belief);
        }
        while let Some((to, content, bytes)) = self.out.datagrams.pop_front() {
            self.send(index, to, content, bytes);
        }
        self.set_timer(index);
    }

    fn believe(&mut self, observer: MemberIndex, subject: MemberIndex, after: Belief) {
        let n = self.schedule.members;
        assert!(
            subject < n,
            "member {observer} has a belief about {subject}, which does not exist"
        );
        let before = std::mem::replace(&mut self.beliefs[observer * n + subject], after);
        if before == after || observer == subject {
            return;
        }
        self.up = self.up + usize::from(after == Belief::Up) - usize::from(before == Belief::Up);
        if self.up == n * (n - 1) && self.outcome.complete.is_none() {
            self.outcome.complete = Some(self.now);
        }
        self.outcome.changes.push(Change { at: self.now, observer, subject, before, after });
    }

    fn send(&mut self, from: MemberIndex, to: MemberIndex, content: Vec<u8>, bytes: usize) {
        assert!(to < self.schedule.members, "member {from} sends to {to}, which does not exist");
        if self.now >= self.schedule.measured_from() {
            let second = self.now.since(BEGIN).as_secs();
            self.outcome.traffic[from].add(second, bytes);
        }
        let [first, second] = self.links.delivery(from, to);
        if let Some(delay) = second {
            let copy = Datagram { from, content: content.clone(), bytes };
            self.add_event(self.now + delay, Event::Deliver(to, copy));
        }
        if let Some(delay) = first {
            let datagram = Datagram { from, content, bytes };
            self.add_event(self.now + delay, Event::Deliver(to, datagram));
        }
    }

    fn set_timer(&mut self, index: MemberIndex) {
        let member = &mut self.members[index];
        let Some(detector) = member.detector.as_ref() else { return };
        let at = detector.next_tick().max(self.now + TICK_MIN);
        if at != member.tick {
            member.tick = at;
            let starts = member.starts;
            self.add_event(at, Event::Tick(index, starts));
        }
    }
}
