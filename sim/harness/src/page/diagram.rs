//! The data of the space-time diagram: lanes for machines, and what happened on and between them.
//!
//! The page gets numbers, not objects: each list is flat, and each time counts in microseconds from
//! the one before. Texts are stored once. So 50,000 events take about one megabyte.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::Serialize;
use starling_events::match_event;
use starling_events::world::{self, Label};

use super::story::{Event, Timeline, Told};
use super::words::effect_in_words;
use crate::effect::Target;
use crate::machine::Machine;

/// Everything that the diagram draws.
#[derive(Debug, Serialize)]
pub(super) struct Diagram {
    /// The names of the lanes: the faults, the nodes, the clients, the observer.
    lanes: Vec<String>,
    /// The number of nodes, whose lanes come right after the first one.
    nodes: usize,
    /// The names of the keys.
    keys: Vec<String>,
    /// The groups of events.
    groups: Vec<String>,
    /// For each text: its group, its key (-1: none), its kind and its words.
    texts: Vec<(usize, i64, String, String)>,
    /// Three numbers for each event: time since the one before, lane, text.
    events: Vec<u64>,
    /// Six numbers for each message: time since the one before, sender, receiver, how long it took
    /// (-1: it was lost), bytes, sort.
    messages: Vec<i64>,
    /// The requests of clients.
    requests: Vec<Request>,
    /// What was wrong with a machine: lane, from, to, words.
    bands: Vec<(usize, u64, u64, String)>,
    /// The length of the run.
    end: u64,
    /// Events and messages that were left out.
    left_out: usize,
}

/// One request of a client.
#[derive(Debug, Serialize)]
struct Request {
    /// When it began, and when it was over.
    at: (u64, u64),
    /// The lanes of the client and the node.
    between: (usize, usize),
    /// -1: none.
    key: i64,
    /// True if it proves the failure.
    told: bool,
    text: String,
}

/// A message between two machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Message {
    sent_ns: u64,
    from: u32,
    to: u32,
    /// When it arrived; `None`: never.
    arrived_ns: Option<u64>,
    bytes: u64,
    /// 1 opens a connection, 3 is data, 5 refuses a connection, 6 is a datagram.
    sort: u64,
}

impl Diagram {
    /// The diagram of a run with at most `most` events and messages. If there are more, it keeps
    /// those next to an event of the failing key.
    pub(super) fn new(timeline: &Timeline, most: usize) -> Self {
        let trace = || timeline.events.iter().map(|told| &told.event);
        let marked = trace().filter(|event| timeline.marks.contains(&event.a));
        let key_ns: Vec<u64> = marked.map(|event| event.at_ns).collect();
        // Messages, requests and faults are drawn in other ways.
        let others = ["packet_", "client_", "fault_"];
        let lanes = Lanes::new(timeline);
        let shown = |Told { event, .. }: &&Told| {
            let is_other = others.iter().any(|other| event.kind.starts_with(other));
            !is_other && lanes.of(event.machine).is_some()
        };
        let events: Vec<&Told> = timeline.events.iter().filter(shown).collect();
        let mut messages = messages(trace());
        messages
            .retain(|message| lanes.of(message.from).is_some() && lanes.of(message.to).is_some());
        let all = events.len() + messages.len();
        // A distance that leaves no more than `most`.
        let mut distances: Vec<u64> = events.iter().map(|told| told.event.at_ns).collect();
        distances.extend(messages.iter().map(|message| message.sent_ns));
        distances.iter_mut().for_each(|at_ns| *at_ns = distance(&key_ns, *at_ns));
        distances.sort_unstable();
        let limit = distances.get(most).copied().unwrap_or(u64::MAX);
        let is_near = |at_ns: u64| distance(&key_ns, at_ns) < limit || all <= most;

        let mut diagram = Self {
            lanes: lanes.names.clone(),
            nodes: timeline.nodes,
            keys: timeline.keys.clone(),
            groups: timeline.groups.clone(),
            texts: Vec::new(),
            events: Vec::new(),
            messages: Vec::new(),
            requests: requests(timeline, &lanes),
            bands: bands(timeline, &lanes),
            end: trace().next_back().map_or(1, |event| event.at_ns / 1_000),
            left_out: 0,
        };
        let near = events.into_iter().filter(|told| is_near(told.event.at_ns));
        diagram.add_events(&lanes, near);
        let mut before = 0;
        for message in messages.iter().filter(|message| is_near(message.sent_ns)) {
            let at = message.sent_ns / 1_000;
            let took = message.arrived_ns.map_or(-1, |ns| (ns / 1_000 - at) as i64);
            let lane = |machine| lanes.of(machine).unwrap_or_default() as i64;
            let (from, to) = (lane(message.from), lane(message.to));
            let (bytes, sort) = (message.bytes as i64, message.sort as i64);
            diagram.messages.extend([(at - before) as i64, from, to, took, bytes, sort]);
            before = at;
        }
        diagram.left_out = all - diagram.events.len() / 3 - diagram.messages.len() / 6;
        diagram
    }

    fn add_events<'e>(&mut self, lanes: &Lanes, events: impl Iterator<Item = &'e Told>) {
        let mut known: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        let mut before = 0;
        for Told { event, words, group, key, .. } in events {
            let text = *known.entry((&event.kind, words)).or_insert_with(|| {
                let key = key.map_or(-1, i64::from);
                self.texts.push((*group, key, event.kind.clone(), words.clone()));
                self.texts.len() - 1
            });
            let at = event.at_ns / 1_000;
            let lane = lanes.of(event.machine).unwrap_or_default();
            self.events.extend([at - before, lane as u64, text as u64]);
            before = at;
        }
    }
}

/// The time from `at_ns` to the nearest of `times`, which are sorted.
fn distance(times: &[u64], at_ns: u64) -> u64 {
    let next = times.partition_point(|time| *time < at_ns);
    let near = [next.checked_sub(1), Some(next)].into_iter().flatten();
    let near = near.filter_map(|place| times.get(place)).map(|time| time.abs_diff(at_ns));
    // Without a key, the end of the run matters most.
    near.min().unwrap_or(u64::MAX - 1 - at_ns)
}

/// The packets that carry something, each with its arrival.
fn messages<'e>(events: impl IntoIterator<Item = &'e Event>) -> Vec<Message> {
    let mut messages: Vec<Message> = Vec::new();
    let mut open: BTreeMap<(u32, u32, Label), VecDeque<usize>> = BTreeMap::new();
    for event in events {
        let (at_ns, here) = (event.at_ns, event.machine);
        let is_drawn = |label: Label| {
            matches!(label.sort, Label::SYN | Label::DATA | Label::RESET | Label::DATAGRAM)
        };
        match_event!(event.packed(), {
            world::PacketSent { route: (to, bytes), label }
            | world::PacketLost { route: (to, bytes), label }
            | world::PacketBlocked { route: (to, bytes), label }
            | world::PacketOverMtu { route: (to, bytes), label }
            | world::PacketHeld { route: (to, bytes), label } if is_drawn(label) => {
                if event.kind == world::PacketSent::NAME {
                    open.entry((here, to, label)).or_default().push_back(messages.len());
                }
                let (sent_ns, bytes, sort) = (at_ns, bytes.into(), label.sort.into());
                messages.push(Message { sent_ns, from: here, to, arrived_ns: None, bytes, sort });
            },
            world::PacketDelivered { route: (from, _), label }
            | world::PacketToDeadMachine { route: (from, _), label } => {
                let is_heard = event.kind == world::PacketDelivered::NAME;
                let sent = open.get_mut(&(from, here, label));
                if let Some(place) = sent.and_then(VecDeque::pop_front) {
                    messages[place].arrived_ns = is_heard.then_some(at_ns);
                }
            },
            _ => {},
        });
    }
    messages
}

/// Which machine has which lane.
struct Lanes {
    /// Those of faults, nodes, clients that asked something, and the observer.
    names: Vec<String>,
    /// The machine in each lane, ascending. The harness has the first one.
    machines: Vec<u32>,
}

impl Lanes {
    fn new(timeline: &Timeline) -> Self {
        let (nodes, observer) = (timeline.nodes as u32, timeline.machines.len().max(1) as u32 - 1);
        let asked = timeline.requests.iter().map(|request| nodes + request.client.0);
        let machines: BTreeSet<u32> = (0..=nodes).chain(asked).chain([observer]).collect();
        let mut lanes: Vec<String> = machines.iter().map(|at| timeline.machine(*at)).collect();
        "faults".clone_into(&mut lanes[0]);
        Self { names: lanes, machines: machines.into_iter().collect() }
    }

    /// The lane of a machine; `None`: it is a client that asked nothing. Machines of the harness
    /// that come after the observer share its lane.
    fn of(&self, machine: u32) -> Option<usize> {
        let last = self.machines.last().copied().unwrap_or_default();
        self.machines.binary_search(&machine.min(last)).ok()
    }
}

fn requests(timeline: &Timeline, lanes: &Lanes) -> Vec<Request> {
    let lane = |machine| lanes.of(machine).unwrap_or_default();
    let requests = timeline.requests.iter().map(|request| {
        let client = lane(timeline.nodes as u32 + request.client.0);
        Request {
            at: (request.at_ns.0 / 1_000, request.at_ns.1 / 1_000),
            between: (client, request.node.map_or(client, |node| lane(node.0))),
            key: request.key.map_or(-1, i64::from),
            told: request.is_proof,
            text: request.text.clone(),
        }
    });
    requests.collect()
}

/// The faults of the plan, and what each machine suffered.
fn bands(timeline: &Timeline, lanes: &Lanes) -> Vec<(usize, u64, u64, String)> {
    let mut bands = Vec::new();
    let of_kind = |kind| timeline.events.iter().filter(move |told| told.event.kind == kind);
    for Told { event, words, .. } in of_kind(world::FaultBegins::NAME) {
        // A panic may have ended the run first.
        let end = of_kind(world::FaultEnds::NAME).find(|end| end.event.a == event.a);
        let end_ns = end.or(timeline.events.last()).map_or(0, |end| end.event.at_ns);
        bands.push((0, event.at_ns / 1_000, end_ns / 1_000, words.clone()));
    }
    for disturbance in &timeline.disturbances {
        let Target::Machine(machine) = disturbance.fault.at else { continue };
        let number = match machine {
            Machine::Node(node) => node.0,
            Machine::Client(client) => timeline.nodes as u32 + client.0,
        };
        let Some(lane) = lanes.of(number) else { continue };
        let what = effect_in_words(disturbance.fault.what).to_owned();
        bands.push((lane, disturbance.start_ns / 1_000, disturbance.end_ns / 1_000, what));
    }
    bands
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(at_ns: u64, machine: u32, kind: &str, other: u64, label: u64) -> Event {
        Event { at_ns, machine, kind: kind.to_owned(), a: other << 32 | 10, b: label }
    }

    #[test]
    fn a_packet_finds_its_arrival() {
        let (data, ack) = (3 << 56, 4 << 56);
        let found = messages(&[
            packet(1, 1, "packet_sent", 2, data),
            packet(2, 1, "packet_sent", 2, ack),
            packet(3, 1, "packet_lost", 2, data),
            packet(4, 2, "packet_sent", 1, data),
            packet(5, 2, "packet_delivered", 1, data),
            packet(6, 1, "packet_to_dead_machine", 2, data),
            packet(7, 2, "packet_sent", 1, data),
            packet(8, 1, "packet_delivered", 2, data),
        ]);
        let arrivals: Vec<_> = found.iter().map(|m| (m.sent_ns, m.to, m.arrived_ns)).collect();
        assert_eq!(arrivals, [(1, 2, Some(5)), (3, 2, None), (4, 1, None), (7, 1, Some(8))]);
    }

    #[test]
    fn what_is_near_the_key_counts_most() {
        assert_eq!(distance(&[10, 50], 12), 2);
        assert_eq!(distance(&[10, 50], 49), 1);
        assert_eq!(distance(&[10, 50], 70), 20);
        assert!(distance(&[], 70) < distance(&[], 12), "without a key, the end");
    }
}
