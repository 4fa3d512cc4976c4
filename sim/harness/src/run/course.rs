//! What the driver needs of a plan, beside its machines.
//!
//! A plan file says in several fields when a fault begins: `at`, `aim` and `step`, or the list of
//! outages. Here they become one [`Onset`].

use crate::machine::{Machine, NodeNo};
use crate::plan::aim::{Aim, Start};
use crate::plan::step::Step;
use crate::plan::{At, Cause, Fault, FaultKind, Length, Plan, Reseed, Stage, Trigger};

/// The faults and the times of a plan.
#[derive(Clone, Debug)]
pub(crate) struct Course {
    pub(super) length: Length,
    pub(super) faults: Vec<Entry>,
    pub(super) is_trial: bool,
    pub(super) has_steps_in_start: bool,
    pub(super) reseeds: Vec<Reseed>,
}

/// One fault of a run: of its plan, of a branch, or of a script.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(super) id: u32,
    pub(super) onset: Onset,
    pub(super) for_ms: u64,
    pub(super) what: Harm,
    /// The place of the fault for which it is the [substitute](Fault::instead_of).
    pub(super) instead_of: Option<usize>,
}

/// What begins a fault.
#[derive(Clone, Debug)]
pub(crate) enum Onset {
    /// This many milliseconds of the plan have passed.
    Time(u64),
    /// A machine has noted an event.
    Event(Trigger),
    /// A node takes a step of some kind, from this millisecond of the plan on.
    Aim(u64, Aim),
    /// The same in its first start.
    FirstStart(Aim),
    /// A machine comes to exactly this step.
    Step(Step),
    /// The time for faults is over. It stays when the others end.
    Outage,
    /// A script has asked for it.
    Call,
}

/// What a fault does.
#[derive(Clone, Debug)]
pub(crate) enum Harm {
    /// What a plan can say.
    Cause(Cause),
    /// It breaks the link from the first machine to the second.
    Link(Machine, Machine, LinkFault),
    /// It keeps a node down.
    Down(NodeNo, super::Death),
}

/// What a script can do to one direction of one link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LinkFault {
    Cut,
    Delay(std::time::Duration),
    /// Its packets wait until the fault ends.
    Hold,
    /// The messages with this name are lost. With `true`, the responses to those are.
    Drop(String, bool),
}

impl Course {
    pub(crate) fn of(plan: &impl Plan) -> Self {
        let (planned, mut faults) = (plan.faults(), Vec::new());
        for fault in &planned {
            let place_of = |id| planned.iter().position(|other| other.id == id);
            let instead_of = fault.instead_of.and_then(place_of);
            faults.push(Entry { instead_of, ..Entry::new(fault.clone(), Onset::of(fault)) });
        }
        faults.extend(plan.outages().into_iter().map(|fault| Entry::new(fault, Onset::Outage)));
        Self {
            length: plan.stage().length,
            faults,
            is_trial: plan.is_trial(),
            has_steps_in_start: plan.has_steps_in_start(),
            reseeds: plan.reseeds().unwrap_or_default().to_vec(),
        }
    }

    /// True if steps need their names. Connections must then be decoded from their first bytes.
    pub(crate) fn names_steps(&self) -> bool {
        self.is_trial || self.faults.iter().any(|fault| fault.step().is_some())
    }
}

impl Entry {
    pub(super) fn new(Fault { id, for_ms, what, .. }: Fault<Cause>, onset: Onset) -> Self {
        Self { id, onset, for_ms, what: Harm::Cause(what), instead_of: None }
    }

    pub(super) const fn step(&self) -> Option<&Step> {
        if let Onset::Step(step) = &self.onset { Some(step) } else { None }
    }

    pub(super) const fn is_outage(&self) -> bool {
        matches!(self.onset, Onset::Outage)
    }

    /// What it does, if any system can have that in its plans.
    pub(super) const fn common(&self) -> Option<&FaultKind> {
        if let Harm::Cause(Cause::Common(kind)) = &self.what { Some(kind) } else { None }
    }

    /// The name of its kind in reports.
    pub(super) const fn name(&self) -> &'static str {
        if let Harm::Cause(cause) = &self.what { cause.name() } else { "script" }
    }

    /// What it does, in words. Those of a script are in its transcript.
    pub(super) fn words(&self, stage: &Stage) -> Option<String> {
        let Harm::Cause(cause) = &self.what else { return None };
        Some(cause.words_at(self.step(), stage))
    }
}

impl Onset {
    fn of(fault: &Fault<Cause>) -> Self {
        match (fault.step.clone(), fault.aim, &fault.at) {
            (Some(step), _, _) => Self::Step(step),
            (None, Some(aim), _) if aim.from == Some(Start::FirstStart) => Self::FirstStart(aim),
            (None, _, At::On(trigger)) => Self::Event(trigger.clone()),
            (None, Some(aim), At::Ms(ms)) => Self::Aim(*ms, aim),
            (None, None, At::Ms(ms)) => Self::Time(*ms),
        }
    }
}
