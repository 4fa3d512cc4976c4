//! What members believe of each other, and what they must believe.

use std::time::Duration;

use starling::domain::membership::{Event, Health, Machine};

use super::super::journal::{Journal, Topic};
use super::super::name;
use super::net::Net;
use crate::oracle::{Check, Invariant};

/// Each change of a member's health has its event. The node learns of it in no other way.
const HEALTH_EVENT: Check = Check::safety(Invariant::FailureDetection, "health-event");

/// A member is marked down only after 2 intervals of silence.
const SILENT_BEFORE_DOWN: Check = Check::safety(Invariant::FailureDetection, "silent-before-down");

/// The states in which one member may have another. Empty: any.
pub(super) type Allowed = &'static [Health];

pub(super) struct Beliefs {
    names: Vec<String>,
    interval: Duration,
    /// The last event of each observer about each member.
    told: Vec<Vec<Health>>,
    demands: Vec<Demand>,
}

/// What must hold until the faults change.
struct Demand {
    check: Check,
    /// By observer and member.
    allowed: Vec<Vec<Allowed>>,
}

impl Beliefs {
    pub(super) fn new(members: usize, interval: Duration) -> Self {
        Self {
            names: (0..members).map(name).collect(),
            interval,
            told: vec![vec![Health::Unknown; members]; members],
            demands: Vec::new(),
        }
    }

    /// Notes that `observer` has a new process.
    pub(super) fn forget(&mut self, observer: usize) {
        if let Some(told) = self.told.get_mut(observer) {
            told.fill(Health::Unknown);
        }
    }

    /// Notes that `observer` has begun to probe `member`.
    pub(super) fn note_probe(&self, journal: &mut Journal, observer: usize, member: &str) {
        let Some(own) = self.names.get(observer) else { return };
        let Some(target) = self.names.iter().position(|name| name == member) else { return };
        let topic = Topic::Belief(observer, target);
        journal.note(topic, format!("{own} pings {member}, which is silent"));
    }

    /// Judges an event of the `machine` of `observer`.
    pub(super) fn note(
        &mut self,
        journal: &mut Journal,
        observer: usize,
        machine: &Machine,
        event: &Event,
    ) {
        let (member, health) = match event {
            Event::Up(member) => (member, Health::Up),
            Event::Suspected(member) => (member, Health::Suspect),
            Event::Unreachable(member) => (member, Health::Unreachable),
            Event::Down(member) => (member, Health::Down),
            Event::Stopped(member) => (member, Health::Stopped),
            Event::Learned(_)
            | Event::Changed(_)
            | Event::Restarted(_)
            | Event::JoinState(_)
            | Event::NewerRing(_)
            | Event::NameWanted(_)
            | Event::NameShared(_) => return,
        };
        let Some(own) = self.names.get(observer) else { return };
        let Some(target) = self.names.iter().position(|name| **name == **member) else { return };
        let topic = Topic::Belief(observer, target);
        journal.note(topic, format!("{own} marks {member} {}", health.word()));
        self.told[observer][target] = health;
        if health == Health::Down
            && let Some(view) = machine.view(member, journal.now())
        {
            let silence = view.heartbeat_age;
            journal.check(SILENT_BEFORE_DOWN, topic, silence >= 2 * self.interval, || {
                format!("{own} marks {member} down, whom it has heard {silence:.1?} ago")
            });
        }
        self.judge(journal, machine, (observer, target), health);
    }

    fn judge(
        &self,
        journal: &mut Journal,
        machine: &Machine,
        (observer, target): (usize, usize),
        health: Health,
    ) {
        let (topic, now) = (Topic::Belief(observer, target), journal.now());
        let (own, member) = (&self.names[observer], &self.names[target]);
        for demand in &self.demands {
            let allowed = demand.allowed[observer][target];
            let Some(expected) = allowed.first() else { continue };
            journal.check(demand.check, topic, allowed.contains(&health), || {
                let view = machine.view_or_placeholder(member, now);
                let reasons = view.map_or("it has no record".to_owned(), |view| view.reasons);
                format!(
                    "{own} has {member} as {}, not {}: {reasons}",
                    health.word(),
                    expected.word()
                )
            });
        }
    }
}

impl Net {
    /// From now on, each running observer must have each member in a state that is `allowed`.
    pub(super) fn demand(
        &mut self,
        check: Check,
        allowed: impl Fn(&Self, usize, usize) -> Allowed,
    ) {
        let members = self.members();
        let row = |observer: &usize| {
            members.iter().map(|target| allowed(self, *observer, *target)).collect()
        };
        let allowed = members.iter().map(row).collect();
        self.beliefs.demands.push(Demand { check, allowed });
        self.judge_all();
    }

    /// Ends all demands.
    pub(super) fn release(&mut self) {
        self.judge_all();
        self.beliefs.demands.clear();
    }

    fn judge_all(&mut self) {
        let mut journal = std::mem::take(&mut self.journal);
        for observer in self.members() {
            let Some(machine) = self.running(observer) else { continue };
            for target in self.members().into_iter().filter(|target| *target != observer) {
                let health = machine.health(&self.beliefs.names[target]);
                let is_told =
                    [Health::Unknown, self.beliefs.told[observer][target]].contains(&health);
                journal.check(HEALTH_EVENT, Topic::Belief(observer, target), is_told, || {
                    let (own, member) = (name(observer), name(target));
                    format!("{own} has {member} as {} without an event", health.word())
                });
                self.beliefs.judge(&mut journal, machine, (observer, target), health);
            }
        }
        self.journal = journal;
    }
}
