//! Nodes with their replicas and schedules.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starling::domain::anti_entropy::PartitionRange;
use starling::domain::anti_entropy::partners::{Candidate, OwnCopy};
use starling::domain::anti_entropy::schedule::{Place, Schedule};
use starling::domain::causality::{Actor, CausalContext, Dot, NodeId};
use starling::domain::key::{Key, Token};
use starling::domain::object::renewal::Renewal;
use starling::domain::object::{Content, Object, Sibling};
use starling::domain::ring::{DatacenterId, NodeIndex};
use starling::domain::tombstones::watermark::Watermark;
use starling::runtime::time::Instant;

use super::super::journal::{Journal, Topic};
use super::super::name;
use super::super::timeline::Timeline;
use super::replica::{Data, Replica};
use super::session::Message;
use crate::dice::{Dice, Die};
use crate::oracle::{Check, Invariant};
use crate::plan::protocol::ProtocolPlan;

/// A copy counts as verified only when it has all that the live replicas had at its loss.
const COMPARE_BEFORE_VERIFY: Check = Check::safety(Invariant::StaleRead, "compare-before-verify");

const SESSIONS_MAX: usize = 4;
const LOOK_MAX: Duration = Duration::from_secs(1);
/// The time in which a scan reads a page.
const PAGE_TIME: Duration = Duration::from_millis(1);

static VALUE: [u8; 2_048] = [0; 2_048];

pub(super) struct Cluster {
    pub(super) journal: Journal,
    pub(super) timeline: Timeline<Event>,
    pub(super) die: Die,
    pub(super) nodes: Vec<Node>,
    /// The nodes of each partition.
    pub(super) homes: Vec<Vec<usize>>,
    /// All writes of each partition, merged.
    pub(super) written: Vec<Data>,
    pub(super) collected: Watermark,
    /// The epoch of all actors. It rises with each collection.
    pub(super) epoch: u64,
    pub(super) datacenters: usize,
    pub(super) period: Duration,
    pub(super) near_delay: Duration,
    pub(super) far_delay: Duration,
    pub(super) loss_percent: u64,
    /// How often two nodes have compared the roots of a partition. The lower one comes first.
    pub(super) comparisons: BTreeMap<(u32, usize, usize), u32>,
    /// The time in which keys, objects or pages were under way, up to `busy_until`.
    pub(super) busy: Duration,
    busy_until: Instant,
    page_len: usize,
    value_bytes_max: u64,
}

pub(super) struct Node {
    pub(super) replicas: BTreeMap<u32, Replica>,
    pub(super) schedule: Schedule,
    pub(super) is_up: bool,
    /// Rises with each start and stop.
    pub(super) process: u64,
    /// The number of partitions that are left in the session with each node.
    pub(super) sessions: BTreeMap<usize, usize>,
    look_at: Option<Instant>,
}

pub(super) enum Event {
    /// A node looks at its schedule.
    Look(usize),
    Arrival(Box<Message>),
}

impl AsMut<Journal> for Cluster {
    fn as_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }
}

impl Cluster {
    /// The cluster of `plan`, without data. All nodes are down.
    pub(super) fn new(plan: &ProtocolPlan) -> Self {
        let mut die = Dice::new(plan.seed).stream("anti-entropy cluster", 0, 0);
        let datacenters = die.weighted(&[(6, 1), (3, 2), (1, 3)]).min(plan.members);
        let replicas = die.pick(&[2, 3, 3, 5]).min(plan.members / datacenters);
        let partitions = die.pick(&[1, 1, 4, 16]).max(plan.members.next_power_of_two() / 8);
        let period = Duration::from_secs(die.pick(&[2, 10, 60, 60, 600]));
        let node = |_| Node {
            replicas: BTreeMap::new(),
            schedule: Schedule::new(period),
            is_up: false,
            process: 0,
            sessions: BTreeMap::new(),
            look_at: None,
        };
        let mut nodes: Vec<Node> = (0..plan.members).map(node).collect();
        let mut homes = vec![Vec::new(); partitions];
        let last_of_first = u64::MAX / partitions as u64;
        for (partition, homes) in (0..).zip(&mut homes) {
            for datacenter in 0..datacenters {
                let inside = Vec::from_iter((datacenter..plan.members).step_by(datacenters));
                homes.extend(die.sample(&inside, replicas));
            }
            let first = u64::from(partition) * last_of_first.wrapping_add(1);
            let range = PartitionRange::new(Token(first), Token(first + last_of_first));
            for home in homes {
                nodes[*home].replicas.insert(partition, Replica::new(range));
            }
        }
        let mut journal = Journal::default();
        journal.say(format!(
            "nodes: {}, datacenters: {datacenters}, N: {replicas}, partitions: {partitions}, \
             period: {period:?}",
            plan.members
        ));
        let near_delay = Duration::from_micros(die.magnitude(100, 3_000));
        let far_delay = Duration::from_millis(die.magnitude(3, 100));
        Self {
            journal,
            timeline: Timeline::new(),
            nodes,
            homes,
            written: vec![Data::default(); partitions],
            collected: Watermark::default(),
            epoch: 1,
            datacenters,
            period,
            near_delay,
            far_delay: if datacenters > 1 { far_delay } else { near_delay },
            loss_percent: 0,
            comparisons: BTreeMap::new(),
            busy: Duration::ZERO,
            busy_until: Instant::default(),
            page_len: die.magnitude(1, 64) as usize,
            value_bytes_max: die.magnitude(1, VALUE.len() as u64),
            die,
        }
    }

    pub(super) const fn are_near(&self, one: usize, other: usize) -> bool {
        one % self.datacenters == other % self.datacenters
    }

    pub(super) fn partition_of(&self, key: &Key) -> u32 {
        ((u128::from(key.token().0) * self.homes.len() as u128) >> 64) as u32
    }

    pub(super) fn replica(&mut self, node: usize, partition: u32) -> &mut Replica {
        self.nodes[node].replicas.get_mut(&partition).expect("only home replicas are compared")
    }

    pub(super) fn live_homes(&self, partition: u32) -> Vec<usize> {
        let homes = self.homes[partition as usize].iter().copied();
        homes.filter(|home| self.nodes[*home].is_up).collect()
    }

    /// Starts or stops `node`. Only its data survives that.
    pub(super) fn set_up(&mut self, node: usize, is_up: bool) {
        let own = &mut self.nodes[node];
        if std::mem::replace(&mut own.is_up, is_up) == is_up {
            return;
        }
        self.journal.say(format!("{} {}", name(node), if is_up { "starts" } else { "stops" }));
        own.process += 1;
        own.sessions.clear();
        own.schedule = Schedule::new(self.period);
        own.replicas.values_mut().for_each(|replica| replica.tree.discard());
        for node in 0..self.nodes.len() {
            self.update_schedule(node, false);
        }
    }

    /// Tells the schedule of `node` its partners and its unverified copies.
    pub(super) fn update_schedule(&mut self, node: usize, lost_more: bool) {
        let (now, partners) = (self.journal.now(), self.partners(node));
        let Node { replicas, schedule, .. } = &mut self.nodes[node];
        let unverified = replicas.keys().copied().filter(|at| replicas[at].is_unverified());
        schedule.set_partitions(now, NodeIndex(node as u16), partners);
        schedule.mark_unverified(now, &unverified.collect(), lost_more);
        self.wake(node, now);
    }

    pub(super) fn partners(&self, node: usize) -> Vec<(u32, Vec<(NodeIndex, Place)>)> {
        let datacenter = |node: usize| Some(DatacenterId((node % self.datacenters) as u8));
        let candidate = |home: &usize| Candidate {
            node: NodeIndex(*home as u16),
            datacenter: datacenter(*home),
            is_own: *home == node,
            is_down: !self.nodes[*home].is_up,
            is_new: false,
        };
        let mut partners = Vec::new();
        for (partition, replica) in &self.nodes[node].replicas {
            let homes: Vec<_> = self.homes[*partition as usize].iter().map(candidate).collect();
            let own = OwnCopy {
                datacenter: datacenter(node),
                is_unverified: replica.is_unverified(),
                is_resizing: false,
                has_far: self.datacenters > 1,
            };
            partners.push((*partition, own.partners(&homes)));
        }
        partners
    }

    /// Writes, deletes or renews `key` at the first of `nodes`, which sends it to the others.
    pub(super) fn write(&mut self, key: &Key, nodes: &[usize], die: &mut Die) {
        let (partition, now) = (self.partition_of(key), self.journal.now());
        let Some(first) = nodes.first().copied() else { return };
        let held = self.replica(first, partition).data.get(key);
        let mut object = held.map(|held| Object::clone(held)).unwrap_or_default();
        let now_ms = now.as_nanos() / 1_000_000;
        if !object.is_empty() && die.chance(10) {
            object.renew(Renewal { expires_at_ms: now_ms + (1 << 32), now_ms, tiebreak: 0 });
        } else {
            let actor = Actor { node: NodeId(first as u64 + 1), epoch: self.epoch };
            let dot = Dot { actor, counter: object.context().highest(actor) + 1 };
            let value =
                Bytes::from_static(&VALUE[..die.magnitude(1, self.value_bytes_max) as usize]);
            let content = if die.chance(10) { Content::Tombstone } else { Content::Value(value) };
            let seen = if die.chance(80) { object.context().clone() } else { CausalContext::new() };
            object
                .write(&seen, Sibling { dot, content, written_at_ms: now_ms, expires_at_ms: None });
        }
        let object = Arc::new(object);
        self.written[partition as usize].merge(key, &object);
        for node in nodes {
            self.replica(*node, partition).merge(key, &object, Some(now));
        }
    }

    /// Notes that data is under way for this `time`. Bounds do not count that.
    pub(super) fn note_busy(&mut self, time: Duration) {
        let now = self.journal.now();
        self.busy += (now + time).since(self.busy_until.max(now));
        self.busy_until = self.busy_until.max(now + time);
    }

    /// True while keys, objects or pages are under way.
    pub(super) fn is_busy(&self) -> bool {
        self.busy_until > self.journal.now()
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        let end = self.journal.now() + time;
        while let Some(event) = self.timeline.next(&mut self.journal, end) {
            match event {
                Event::Look(node) => self.look(node),
                Event::Arrival(message) => self.receive(*message),
            }
        }
    }

    /// Lets `node` look at its schedule `at` this time at the latest.
    pub(super) fn wake(&mut self, node: usize, at: Instant) {
        if self.nodes[node].look_at.is_none_or(|planned| at < planned) {
            self.nodes[node].look_at = Some(at);
            self.timeline.add(at, Event::Look(node));
        }
    }

    fn look(&mut self, node: usize) {
        let now = self.journal.now();
        let own = &mut self.nodes[node];
        if own.look_at.take_if(|at| *at <= now).is_none() || !own.is_up {
            return;
        }
        if own.replicas.values_mut().any(|replica| replica.scan(self.page_len)) {
            self.note_busy(PAGE_TIME);
            self.wake(node, now + PAGE_TIME);
        }
        self.verify(node);
        while self.nodes[node].sessions.len() < SESSIONS_MAX {
            let are_up: Vec<bool> = self.nodes.iter().map(|other| other.is_up).collect();
            let Node { schedule, sessions, .. } = &mut self.nodes[node];
            let is_free = |other: usize| are_up[other] && !sessions.contains_key(&other);
            let Some(batch) = schedule.next(now, |other| is_free(other.0.into())) else { break };
            self.begin_session(node, batch);
        }
        let due = self.nodes[node].schedule.due_at().filter(|due| *due > now);
        self.wake(node, due.unwrap_or(now + LOOK_MAX));
    }

    fn verify(&mut self, node: usize) {
        // A silent datacenter may only be cut off, so it is awaited.
        let is_awaited = |other: usize| self.nodes[other].is_up || !self.are_near(node, other);
        let verified = self.nodes[node].schedule.verifiable(|other| is_awaited(other.0.into()));
        for partition in verified.iter().copied() {
            let (topic, replica) = (Topic::Partition(partition), self.replica(node, partition));
            let owed = replica.owed.take().unwrap_or_default();
            let lacking = Vec::from_iter(replica.data.lacks(&owed).cloned());
            self.journal.note(topic, format!("{} verifies partition {partition}", name(node)));
            self.check_keys(COMPARE_BEFORE_VERIFY, partition, &lacking, || {
                let count = lacking.len();
                format!("{} verifies partition {partition}, and lacks {count} keys", name(node))
            });
        }
        if !verified.is_empty() {
            self.update_schedule(node, false);
        }
    }
}
