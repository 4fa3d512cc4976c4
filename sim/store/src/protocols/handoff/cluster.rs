//! A model of all that surrounds the delivery of hints: their store, the ring, and the owners.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starling::domain::budget::Budget;
use starling::domain::causality::{Actor, CausalContext, Dot, NodeId};
use starling::domain::handoff::{Backlog, Delivery, Hint, Holder, Options, Removal};
use starling::domain::key::Key;
use starling::domain::object::{Content, Object, Sibling};
use starling::domain::ring::DatacenterId;
use starling::runtime::time::Instant;

use super::super::journal::{Journal, Topic};
use super::super::name;
use super::super::timeline::Timeline;
use crate::dice::Dice;
use crate::oracle::{Check, Invariant};
use crate::plan::protocol::ProtocolPlan;

/// A hint is dropped only when one of these has acked all of it: its owner, which keeps its copy;
/// all home replicas; or, if it is old and N is constant, the other home replicas themselves.
const DELIVER_BEFORE_DROP: Check = Check::safety(Invariant::HintedHandoff, "deliver-before-drop");

/// Only stored hints are sent, each once at a time, within the window, the bytes in flight and the
/// budget of the WAN.
const IN_FLIGHT: Check = Check::safety(Invariant::Bounds, "hints-in-flight");

/// The member that holds the hints.
pub(super) const HOLDER: usize = 0;

pub(super) const WAN_BYTES_PER_S: u64 = 100_000;

static VALUE: [u8; 4_096] = [0; 4_096];

pub(super) struct Cluster {
    pub(super) journal: Journal,
    /// The deliveries in flight, by the times at which they end.
    pub(super) answers: Timeline<Answer>,
    /// The delivery that the machine is told of just now.
    pub(super) ending: Option<Receipt>,
    pub(super) options: Options,
    pub(super) members: Vec<Member>,
    /// N, in the holder's datacenter.
    pub(super) replicas: usize,
    pub(super) is_resizing: bool,
    pub(super) clients_wait: bool,
    pub(super) is_disk_full: bool,
    pub(super) in_flight_bytes: usize,
    by_name: BTreeMap<Arc<str>, usize>,
    page_len: usize,
    value_bytes: usize,
    wan: Budget,
    writes: u64,
}

pub(super) struct Member {
    pub(super) name: Arc<str>,
    /// It stands for another datacenter, which has replicas of all keys.
    pub(super) is_far: bool,
    pub(super) is_in_ring: bool,
    pub(super) state: State,
    pub(super) round_trip: Duration,
    /// The time that it works on each hint, one after the other.
    pub(super) work: Duration,
    busy_until: Instant,
    /// The hints for it.
    pub(super) hints: BTreeMap<Key, Stored>,
    /// The same by age.
    by_age: BTreeSet<(Instant, Key)>,
    pub(super) in_flight: BTreeSet<Key>,
    /// The number of its hints that were sent, and the most that were in flight.
    pub(super) sent: u64,
    pub(super) widest: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Up,
    /// The holder knows that it is away.
    Down,
    /// It seems to be up, and does not respond.
    Hung,
    Refusing,
}

pub(super) struct Stored {
    pub(super) object: Arc<Object>,
    since: Instant,
}

pub(super) struct Answer {
    pub(super) delivery: Delivery,
    pub(super) receipt: Receipt,
}

/// What a delivery has achieved.
pub(super) struct Receipt {
    pub(super) owner: usize,
    pub(super) is_acked: bool,
    object: Arc<Object>,
    /// It went to the owner, as a home replica.
    has_owner: bool,
    /// It went to enough replicas, whatever becomes of the owner's copy.
    has_enough: bool,
}

impl Cluster {
    pub(super) fn new(plan: &ProtocolPlan) -> Self {
        let mut die = Dice::new(plan.seed).stream("handoff cluster", 0, 0);
        let mut options = Options::default();
        if die.chance(90) {
            options.max_age = Duration::from_secs(die.magnitude(4, 600));
        }
        if die.chance(50) {
            options.owners_max = 1 + die.index(3);
            options.in_flight_bytes_max = die.magnitude(1, 1 << 20) as usize;
            options.pace.window_max = die.magnitude(1, 64) as u32;
        }
        let near = plan.members - die.pick(&[0, 0, 1, 2]).min(plan.members - 2);
        let member = |index: usize| Member {
            name: if index < near { name(index) } else { format!("@d{}", index + 2 - near) }.into(),
            is_far: index >= near,
            is_in_ring: true,
            state: State::Up,
            round_trip: Duration::from_micros(die.magnitude(200, 300_000)),
            work: Duration::ZERO,
            busy_until: Instant::default(),
            hints: BTreeMap::new(),
            by_age: BTreeSet::new(),
            in_flight: BTreeSet::new(),
            sent: 0,
            widest: 0,
        };
        let members: Vec<Member> = (0..plan.members).map(member).collect();
        let replicas = die.pick(&[1, 2, 3, 3]).min(near);
        let mut journal = Journal::default();
        journal.say(format!(
            "n1 holds the hints; nodes: {near}, other datacenters: {}, N: {replicas}, age: {:?}",
            plan.members - near,
            options.max_age
        ));
        Self {
            journal,
            answers: Timeline::new(),
            ending: None,
            options,
            by_name: members.iter().map(|member| member.name.clone()).zip(0..).collect(),
            members,
            replicas,
            is_resizing: false,
            clients_wait: false,
            is_disk_full: false,
            in_flight_bytes: 0,
            page_len: die.magnitude(1, 256) as usize,
            value_bytes: die.magnitude(1, VALUE.len() as u64) as usize,
            wan: Budget::new(WAN_BYTES_PER_S, Instant::default()),
            writes: 0,
        }
    }

    /// Stores a hint, or lets one grow.
    pub(super) fn store(&mut self, owner: usize, key: Key) {
        self.writes += 1;
        let dot = Dot { actor: Actor { node: NodeId(1), epoch: self.writes }, counter: 1 };
        let content = Content::Value(Bytes::from_static(&VALUE[..self.value_bytes]));
        let mut object = Object::new();
        let sibling = Sibling { dot, content, written_at_ms: 0, expires_at_ms: None };
        object.write(&CausalContext::new(), sibling);
        self.discard(owner, &key);
        let (member, since) = (&mut self.members[owner], self.journal.now());
        member.by_age.insert((since, key.clone()));
        member.hints.insert(key, Stored { object: Arc::new(object), since });
    }

    /// Takes a hint out of the store.
    pub(super) fn discard(&mut self, owner: usize, key: &Key) {
        let member = &mut self.members[owner];
        if let Some(stored) = member.hints.remove(key) {
            member.by_age.remove(&(stored.since, key.clone()));
        }
    }

    /// No hint is larger.
    pub(super) const fn hint_bytes(&self) -> usize {
        self.value_bytes + 256
    }

    fn member(&self, name: &str) -> &Member {
        &self.members[self.by_name[name]]
    }

    /// When all `recipients` have acked or one has failed, and whether they have acked.
    fn call(&mut self, recipients: &[usize], deadline: Instant) -> (Instant, bool) {
        let now = self.journal.now();
        let (mut end, mut is_acked) = (now, !recipients.is_empty());
        for recipient in recipients {
            let member = &mut self.members[*recipient];
            member.busy_until = member.busy_until.max(now) + member.work;
            is_acked &= member.state == State::Up;
            end = end.max(match member.state {
                State::Up | State::Refusing => member.busy_until + member.round_trip,
                State::Down => now,
                State::Hung => deadline,
            });
        }
        (end.min(deadline), is_acked && end <= deadline)
    }

    /// Counts `delivery` as in flight, and checks the limits.
    fn take_off(&mut self, delivery: &Delivery) {
        let (owner, now) = (self.by_name[&delivery.owner], self.journal.now());
        let member = &mut self.members[owner];
        let problem = if !member.hints.contains_key(&delivery.key) {
            Some("after it was removed")
        } else if !member.in_flight.insert(delivery.key.clone()) {
            Some("while it is in flight")
        } else if member.in_flight.len() > self.options.pace.window_max as usize {
            Some("beyond the largest window")
        } else if self.in_flight_bytes >= self.options.in_flight_bytes_max {
            Some("beyond the limit of bytes in flight")
        } else if member.is_far && self.wan.free_at(now) > now {
            Some("beyond the budget of the WAN")
        } else {
            None
        };
        self.journal.check(IN_FLIGHT, Topic::Owner(owner), problem.is_none(), || {
            format!("the hint of {} is sent {}", delivery.key, problem.unwrap_or_default())
        });
        member.sent += 1;
        member.widest = member.widest.max(member.in_flight.len());
        self.in_flight_bytes += delivery.bytes;
        if delivery.datacenter.is_some() {
            self.wan.spent(now, delivery.bytes);
        }
    }
}

impl Holder for Cluster {
    type Home = usize;

    fn backlogs(&self) -> Vec<Backlog> {
        let backlog = |member: &Member| {
            let age = self.journal.now().since(member.by_age.first()?.0);
            Some(Backlog { owner: member.name.clone(), count: member.hints.len() as u64, age })
        };
        self.members.iter().filter_map(backlog).collect()
    }

    fn page(&self, owner: &str, after: Option<&Key>) -> Vec<Key> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let behind = self.member(owner).hints.range::<Key, _>((from, Bound::Unbounded));
        behind.take(self.page_len).map(|(key, _)| key.clone()).collect()
    }

    fn hint(&self, owner: &str, key: &Key) -> Option<Hint> {
        let stored = self.member(owner).hints.get(key)?;
        Some(Hint { object: stored.object.clone(), age: self.journal.now().since(stored.since) })
    }

    fn remove(&mut self, owner: &str, key: &Key, digest: u64) -> Removal {
        if self.is_disk_full {
            return Removal::Failed;
        }
        let Some(hint) = self.hint(owner, key).filter(|hint| hint.object.digest() == digest) else {
            return Removal::Grown;
        };
        let is_safe = self.ending.take().is_some_and(|receipt| {
            let is_kept = receipt.has_owner && !self.is_provisional(owner, key);
            receipt.is_acked && receipt.object == hint.object && (is_kept || receipt.has_enough)
        });
        let index = self.by_name[owner];
        self.journal.check(DELIVER_BEFORE_DROP, Topic::Owner(index), is_safe, || {
            format!("the hint of {key} for {owner} is dropped, and too few replicas have it")
        });
        self.discard(index, key);
        Removal::Removed
    }

    fn is_member(&self, owner: &str) -> bool {
        self.member(owner).is_in_ring && !self.is_own(owner)
    }

    fn is_own(&self, owner: &str) -> bool {
        self.by_name[owner] == HOLDER
    }

    fn is_live(&self, owner: &str) -> bool {
        self.member(owner).state != State::Down
    }

    fn datacenter(&self, owner: &str) -> Option<DatacenterId> {
        self.member(owner).is_far.then_some(DatacenterId(1))
    }

    fn homes(&self, key: &Key) -> Vec<usize> {
        let count = self.members.len();
        let first = (key.token().0 % count as u64) as usize;
        let walk = (first..count).chain(0..first).filter(|at| self.members[*at].is_in_ring);
        let near = walk.clone().filter(|at| !self.members[*at].is_far).take(self.replicas);
        near.chain(walk.filter(|at| self.members[*at].is_far)).collect()
    }

    fn name_of<'a>(&'a self, home: &'a usize) -> Option<&'a str> {
        (*home != HOLDER).then_some(&self.members[*home].name)
    }

    fn reaches(&self, home: &usize) -> bool {
        self.members[*home].state != State::Down
    }

    fn is_resizing(&self) -> bool {
        self.is_resizing
    }

    fn is_provisional(&self, owner: &str, key: &Key) -> bool {
        self.is_resizing && self.homes(key).first() == Some(&self.by_name[owner])
    }

    fn wide_free_at(&mut self, now: Instant) -> Instant {
        self.wan.free_at(now)
    }

    fn clients_wait(&self) -> bool {
        self.clients_wait
    }

    fn send(&mut self, delivery: Delivery, object: Arc<Object>, recipients: Vec<usize>) {
        let (owner, key) = (self.by_name[&delivery.owner], &delivery.key);
        let names: Vec<&str> = recipients.iter().map(|at| &*self.members[*at].name).collect();
        let line = format!("the hint of {key} for {} goes to {}", delivery.owner, names.join(", "));
        self.journal.note(Topic::Owner(owner), line);
        self.take_off(&delivery);

        let homes = self.homes(key);
        let mut missing = homes.clone();
        missing.retain(|home| !recipients.contains(home));
        let is_old =
            self.hint(&delivery.owner, key).is_some_and(|hint| hint.age >= self.options.max_age);
        let may_stay_a_hint =
            delivery.is_sloppy && recipients.iter().any(|at| self.members[*at].is_far);
        let may_skip_owner = is_old && !self.is_resizing && !may_stay_a_hint;
        let (end, is_acked) = self.call(&recipients, delivery.deadline);
        let receipt = Receipt {
            owner,
            is_acked,
            object,
            has_owner: homes.contains(&owner) && recipients.contains(&owner),
            has_enough: missing.is_empty() || missing == [owner] && may_skip_owner,
        };
        self.answers.add(end, Answer { delivery, receipt });
    }

    fn note_expired(&mut self, owner: &str, count: u64) {
        let topic = Topic::Owner(self.by_name[owner]);
        self.journal.note(topic, format!("{count} hints for {owner} have expired"));
    }
}
