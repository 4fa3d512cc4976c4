//! The faults that can hit a step.

use std::collections::BTreeSet;

use crate::machine::{Machine, NodeNo};
use crate::plan::fault::{SIGNALS, signal_name};
use crate::plan::rows::Fault;
use crate::plan::step::{Keeps, Step, Surroundings, status_name};
use crate::plan::{self, At, FaultKind, Plan};
use crate::report::steps::{Call, Effect, FEW, Medium, Position, Repeat, Taken};
use crate::subject::Exploring;

/// How long a node stays down, or its disk stays full.
const DOWN_MS: u64 = 1_000;
/// The longest that a step is held up. It is above the common timeout of 30 s.
const HELD_MS: u64 = 35_000;
/// The longest wait for the response to a copy, which may in turn wait for a lock of the original.
const COPY_MS: u64 = 1_000;
/// The time for another client to finish a request, once it has come as far as the first.
pub(super) const PASS_MS: u64 = 500;
/// The time for a message without a response to take effect.
const EFFECT_MS: u64 = 100;

/// One fault at one step.
#[derive(Clone, Debug)]
pub(crate) struct Choice {
    pub(crate) fault: plan::Fault,
    pub(crate) step: Step,
    /// As in [`Taken`].
    pub(crate) fork_ns: u64,
    /// The place of its step among all.
    pub(crate) place: usize,
    /// The fault in a word or two, and in a sentence.
    pub(crate) label: String,
    pub(crate) sentence: String,
    pub(crate) priority: Priority,
}

/// The faults that come first in this order are the most likely to show a mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// One effect may happen without the next.
    BetweenEffects,
    /// A service changes something, as with a commit or a call of a third party.
    AtEffect,
    /// At a read, within a transaction, or at a request of a client.
    Elsewhere,
    /// Another fault nearby most often has the same outcome.
    BesideAnother,
    AtPollOrCache,
}

impl Choice {
    /// True if a probe can find out which state it leaves. After an error or a signal, a service
    /// goes on with what it has in memory.
    pub(crate) fn has_state(&self) -> bool {
        let is_death = [Fault::Crash, Fault::PowerLoss].contains(&self.fault.what.kind());
        self.step.to.is_none() && (is_death || self.step.task.is_some())
    }

    /// Of faults that leave the same state, the one with the least rank stands for all. That is the
    /// one that people can repeat most easily.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other kind has a state")]
    pub(crate) const fn rank(&self) -> u8 {
        match self.fault.what {
            FaultKind::Crash { .. } => 0,
            FaultKind::DiskFull { room_bytes: 0, .. } => 1,
            FaultKind::FailingWrites { .. } | FaultKind::Signal { .. } => 2,
            FaultKind::PowerLoss { .. } if self.step.keeps.is_some() => 3,
            _ => 4,
        }
    }
}

impl Priority {
    fn of(what: &FaultKind, step: &Step, taken: &Taken) -> Self {
        let Position { effect, is_between_effects, .. } = taken.position;
        let is_of_client =
            [step.machine].iter().chain(&step.to).any(|end| matches!(end, Machine::Client(_)));
        if effect == Effect::Expiring || taken.times > FEW {
            Self::AtPollOrCache
        } else if has_neighbour(what, step) {
            Self::BesideAnother
        } else if is_between_effects {
            Self::BetweenEffects
        } else if effect.is_change() && !is_of_client {
            Self::AtEffect
        } else {
            Self::Elsewhere
        }
    }
}

/// A kill after a message is much like one before the next, for one.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others depend only on their step")]
const fn has_neighbour(what: &FaultKind, step: &Step) -> bool {
    let is_to_node = matches!(step.to, Some(Machine::Node(_)));
    match what {
        FaultKind::PowerLoss { .. } | FaultKind::ConnectionReset { .. } => false,
        FaultKind::HttpError { status, .. } => *status == 429,
        _ => step.after_writes > 0 || step.response && is_to_node,
    }
}

/// The faults at some steps, in the order of their times.
#[derive(Default)]
pub(crate) struct Choices {
    pub(crate) all: Vec<Choice>,
    /// The kinds that would fit a step, but that no node may have.
    pub(crate) forbidden: BTreeSet<&'static str>,
}

/// The faults that `subject` allows at the `steps` of a run of `plan`.
pub(crate) fn of<P: Plan>(subject: &dyn Exploring<P>, plan: &P, steps: &[Taken]) -> Choices {
    let mut choices = Choices::default();
    for (place, taken) in steps.iter().enumerate() {
        let mut chooser = Chooser { subject, plan, place, taken, choices: &mut choices };
        chooser.deaths();
        match taken.medium {
            // `first_start` stands for kills and power losses.
            _ if taken.is_in_start => {}
            Medium::Datagram => chooser.loss(),
            Medium::Disk => {
                chooser.disk_errors();
                chooser.signals();
                if taken.call.is_some_and(Call::can_wait) && !subject.is_task() {
                    chooser.races();
                }
            }
            Medium::Http | Medium::Http2 | Medium::Grpc | Medium::Stream => {
                chooser.connection();
                chooser.cuts();
                chooser.http_errors();
                chooser.races();
            }
        }
    }
    choices
}

struct Chooser<'a, P> {
    subject: &'a dyn Exploring<P>,
    plan: &'a P,
    place: usize,
    taken: &'a Taken,
    choices: &'a mut Choices,
}

impl<P: Plan> Chooser<'_, P> {
    fn deaths(&mut self) {
        let Taken { step, medium, has_unsynced_names, has_unsynced_data, .. } = self.taken;
        let (sender, is_message) = ([Some(step.machine)], *medium != Medium::Disk);
        let killed = self.allowed(Fault::Crash, &sender);
        if let Some(node) = killed {
            self.add("kill", FaultKind::Crash { node }, step.clone(), DOWN_MS);
            if is_message {
                self.add("kill after", FaultKind::Crash { node }, self.after(), DOWN_MS);
            }
        }
        let Some(node) = self.allowed(Fault::PowerLoss, &sender) else { return };
        let power_loss = || FaultKind::PowerLoss { nodes: vec![node] };
        // With nothing to lose, a power loss is like a kill and silence, which are tried anyway.
        if killed.is_none() || !is_message && *has_unsynced_data {
            self.add("power loss", power_loss(), step.clone(), DOWN_MS);
        }
        let moment = if is_message { self.after() } else { step.clone() };
        if *has_unsynced_names || *has_unsynced_data || killed.is_none() && is_message {
            let step = Step { keeps: Some(Keeps::Nothing), ..moment.clone() };
            self.add("power loss of all", power_loss(), step, DOWN_MS);
        }
        if *has_unsynced_names && *has_unsynced_data {
            let step = Step { keeps: Some(Keeps::Names), ..moment };
            self.add("power loss of data", power_loss(), step, DOWN_MS);
        }
    }

    fn disk_errors(&mut self) {
        let (Taken { step, call, .. }, own) = (self.taken, [Some(self.taken.step.machine)]);
        let Some(call) = call.filter(|call| *call != Call::Result) else { return };
        if call == Call::Sync {
            if let Some(node) = self.allowed(Fault::FailingFsync, &own) {
                self.add("I/O error", FaultKind::FailingFsync { node, count: 1 }, step.clone(), 1);
            }
            return;
        }
        if matches!(call, Call::Create | Call::Resize(1..) | Call::Write(1..))
            && let Some(node) = self.allowed(Fault::DiskFull, &own)
        {
            let full = |room_bytes| FaultKind::DiskFull { node, room_bytes };
            self.add("full disk", full(0), step.clone(), DOWN_MS);
            if let Call::Write(new_bytes @ 2..) = call {
                self.add("short write", full(new_bytes / 2), step.clone(), DOWN_MS);
            }
        }
        if let Some(node) = self.allowed(Fault::FailingWrites, &own) {
            let step = Step { fails: true, ..step.clone() };
            self.add("I/O error", FaultKind::FailingWrites { node, count: 1 }, step, 1);
        }
    }

    fn signals(&mut self) {
        let step = &self.taken.step;
        if self.taken.call != Some(Call::Result)
            && let Some(node) = self.allowed(Fault::Signal, &[Some(step.machine)])
        {
            for number in SIGNALS {
                let what = FaultKind::Signal { node, number };
                self.add(signal_name(number), what, step.clone(), HELD_MS);
            }
        }
    }

    fn loss(&mut self) {
        if self.allowed(Fault::LossyDatagrams, &self.ends()).is_some() {
            let what = FaultKind::LossyDatagrams { loss_ppm: 1_000_000, duplicate_ppm: 0 };
            self.add("loss", what, self.taken.step.clone(), 1);
        }
    }

    /// A reset before a response is the reset after the effect of its request.
    fn connection(&mut self) {
        let (step, ends) = (&self.taken.step, self.ends());
        let clients = ends.iter().any(|end| matches!(end, Some(Machine::Client(_))));
        if let Some(node) = self.allowed(Fault::ConnectionReset, &ends) {
            let what = FaultKind::ConnectionReset { node, clients, share_ppm: 0 };
            self.add("reset", what.clone(), step.clone(), 1);
            if !step.response && !self.taken.has_response {
                self.add("reset after", what, self.after(), EFFECT_MS);
            }
        }
        if let Some(node) = self.allowed(Fault::IdleDrop, &ends) {
            let what = FaultKind::IdleDrop { node, clients, idle_ms: 0 };
            self.add("silence", what, step.clone(), HELD_MS);
        }
        if let Some(node) = self.allowed(Fault::StalledConnection, &ends) {
            let inbound = step.machine != node.into();
            let what = FaultKind::StalledConnection { node, clients, inbound };
            self.add("late", what, step.clone(), HELD_MS);
        }
    }

    /// Cuts a message of several writes behind its first write, and before its last.
    fn cuts(&mut self) {
        let (Taken { step, writes, .. }, ends) = (self.taken, self.ends());
        if *writes < 2 {
            return;
        }
        let clients = ends.iter().any(|end| matches!(end, Some(Machine::Client(_))));
        for after_writes in BTreeSet::from([1, writes - 1]) {
            let step = Step { after_writes, cuts: true, ..step.clone() };
            if let Some(node) = self.allowed(Fault::Crash, &[Some(step.machine)]) {
                self.add("kill within", FaultKind::Crash { node }, step.clone(), DOWN_MS);
            }
            if let Some(node) = self.allowed(Fault::ConnectionReset, &ends) {
                let what = FaultKind::ConnectionReset { node, clients, share_ppm: 0 };
                self.add("reset within", what, step, EFFECT_MS);
            }
        }
    }

    fn http_errors(&mut self) {
        let step = &self.taken.step;
        let (server, statuses): (_, &[u32]) =
            if step.response { (Some(step.machine), &[504]) } else { (step.to, &[503, 429]) };
        if self.taken.medium.is_http()
            && let Some(node) = self.allowed(Fault::HttpError, &[server])
        {
            for status in statuses {
                let what = FaultKind::HttpError { node, status: *status };
                let label = status_name(*status, self.taken.medium == Medium::Grpc);
                self.add(&label, what, step.clone(), 1);
            }
        }
    }

    /// The faults that hold the step up while something else runs.
    fn races(&mut self) {
        let step = &self.taken.step;
        if let Some(Repeat { node, is_own, .. }) = self.taken.repeat
            && self.allowed(Fault::DuplicateRequest, &[Some(node.into())]).is_some()
        {
            let what = FaultKind::DuplicateRequest { node, at_once: !(is_own && step.response) };
            self.add("duplicate", what, step.clone(), COPY_MS);
        }
        // A trial has one other client, which runs once.
        let is_used =
            self.plan.faults().iter().any(|one| one.what.name() == Fault::Overtaking.name());
        if !is_used && let Some(node) = self.allowed(Fault::Overtaking, &self.ends()) {
            // A timeout may end a long wait, and with it the race. So a response waits only until
            // the other client should have passed this step. The next request waits for all of it.
            let passed_ms = self.taken.plan_ms + PASS_MS;
            let for_ms = if step.response { passed_ms } else { passed_ms + HELD_MS };
            self.add(
                "overtaking",
                FaultKind::Overtaking { node, skipped: 0 },
                step.clone(),
                for_ms,
            );
        }
    }

    const fn ends(&self) -> [Option<Machine>; 2] {
        [Some(self.taken.step.machine), self.taken.step.to]
    }

    /// The moment when the whole message is sent.
    fn after(&self) -> Step {
        Step { after_writes: self.taken.writes, ..self.taken.step.clone() }
    }

    /// The first node among `machines` that may have `kind`.
    fn allowed(&mut self, kind: Fault, machines: &[Option<Machine>]) -> Option<NodeNo> {
        let allowed = self.subject.nodes_with(self.plan, kind);
        if allowed.is_empty() {
            self.choices.forbidden.insert(kind.name());
        }
        machines
            .iter()
            .flatten()
            .find_map(|machine| allowed.iter().copied().find(|node| *machine == (*node).into()))
    }

    fn add(&mut self, label: &str, what: FaultKind, step: Step, for_ms: u64) {
        let around = Surroundings {
            previous: self.taken.previous.as_ref(),
            repeatable: self.taken.repeat.as_ref().map(|repeat| repeat.name.as_str()),
            is_grpc: self.taken.medium == Medium::Grpc,
        };
        let others = self.plan.faults().into_iter().chain(self.plan.outages());
        let id = others.map(|fault| fault.id + 1).max().unwrap_or(0);
        self.choices.all.push(Choice {
            priority: Priority::of(&what, &step, self.taken),
            sentence: step.words(&what, &self.plan.stage(), around),
            fault: plan::Fault::new(id, At::Ms(0), for_ms, what),
            step,
            fork_ns: self.taken.fork_ns,
            place: self.place,
            label: label.to_owned(),
        });
    }
}
