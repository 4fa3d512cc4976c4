//! Lets a script begin and end faults, and wait for steps.
//!
//! Its faults stand beside those of the plan, so the end of one never repairs what another still
//! breaks. No limit leaves them out, and the report does not count them: the transcript has them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use starling_world::system;

use super::{FIRST_SCRIPTED, Faults, Injection};
use crate::machine::Machine;
use crate::plan::step::Step;
use crate::run::course::{Entry, Harm, LinkFault, Onset};
use crate::run::decode::names::name_of;
use crate::run::steps::Seen;
use crate::sync::lock;

/// The steps that a script means.
pub(crate) struct Pattern {
    pub(crate) machines: Vec<Machine>,
    /// The receivers. Empty: it is a call on a disk.
    pub(crate) to: Vec<Machine>,
    /// The first words of the name.
    pub(crate) name: String,
    pub(crate) response: bool,
}

/// What a script does at a step. It gets the step, and what that says with all its values.
type Action = Box<dyn Fn(&Step, &str) -> Reaction + Send>;

/// What an [`Action`] has done.
#[derive(PartialEq, Eq)]
pub(crate) enum Reaction {
    Done,
    /// It has begun a fault.
    Fault,
    /// It wants the next such step too.
    Again,
}

#[derive(Default)]
pub(super) struct State {
    watches: Vec<(Pattern, Action)>,
    /// The messages whose first writes were dropped.
    dropped: BTreeSet<(Machine, Option<Machine>, String, bool, u64)>,
}

impl Faults {
    /// Begins a fault now, and returns its place. With a `step`, that one is under way.
    pub(crate) fn begin_scripted(
        self: &Arc<Self>,
        what: Harm,
        for_ms: u64,
        step: Option<Step>,
    ) -> usize {
        let onset = step.map_or(Onset::Call, Onset::Step);
        let entry = Entry { id: u32::MAX, onset, for_ms, what, instead_of: None };
        let place = FIRST_SCRIPTED + self.scripted.push(entry);
        self.injection().begin(place);
        place
    }

    /// Plays the fault at `place`, and ends it when its time is over.
    pub(crate) fn finish_scripted(
        self: &Arc<Self>,
        place: usize,
    ) -> impl Future<Output = ()> + use<> {
        self.injection().finish(place)
    }

    /// Ends the script's faults that `is_over` picks by their places and by what they do.
    pub(crate) fn end_scripted(self: &Arc<Self>, is_over: impl Fn(usize, &Harm) -> bool) {
        for place in self.active_scripted() {
            if is_over(place, &self.entry(place).what) {
                self.injection().end(place);
            }
        }
    }

    /// Calls `action` at the next step that fits `pattern`.
    pub(crate) fn at_step(&self, pattern: Pattern, action: Action) {
        lock(&self.state).script.watches.push((pattern, action));
    }

    /// True if no fault of the plan has been active within the last `time`.
    pub(crate) fn is_calm_for(&self, time: Duration) -> bool {
        let (state, now_ns) = (lock(&self.state), starling_world::now());
        let mut ends_ns = state.record.ended.iter().map(|(_, _, end_ns)| end_ns);
        state.active.range(..FIRST_SCRIPTED).next().is_none()
            && ends_ns.all(|end_ns| Duration::from_nanos(now_ns - end_ns) >= time)
    }

    /// The places of the script's faults that are active.
    pub(super) fn active_scripted(&self) -> Vec<usize> {
        lock(&self.state).active.range(FIRST_SCRIPTED..).map(|(place, _)| *place).collect()
    }

    /// Does what a script has left for `step`. True if a fault has begun.
    pub(super) fn tell_script(&self, Seen { step, text, .. }: &Seen) -> bool {
        if step.after_writes > 0 {
            return false;
        }
        let is_due = |(pattern, _): &mut (Pattern, Action)| {
            let is_to = step.to.map_or(pattern.to.is_empty(), |to| pattern.to.contains(&to));
            is_to
                && pattern.machines.contains(&step.machine)
                && is_called(step, &pattern.name, pattern.response)
        };
        let due = Vec::from_iter(lock(&self.state).script.watches.extract_if(.., is_due));
        let mut has_fault = false;
        for (pattern, action) in due {
            match action(step, text) {
                Reaction::Done => {}
                Reaction::Fault => has_fault = true,
                Reaction::Again => self.at_step(pattern, action),
            }
        }
        has_fault
    }

    /// True while a script drops messages like `step`.
    pub(crate) fn is_dropping(&self, step: &Step) -> bool {
        self.link_faults().into_iter().any(|(from, to, fault)| {
            (from, Some(to)) == (step.machine, step.to)
                && matches!(fault, LinkFault::Drop(name, response) if is_called(step, name, *response))
        })
    }

    /// True if this write of the message `step` is lost. Either all its writes are, or none.
    pub(super) fn drops(&self, step: &Step) -> bool {
        let is_dropped = self.is_dropping(step);
        let message = || (step.machine, step.to, step.name.clone(), step.response, step.count);
        let dropped = &mut lock(&self.state).script.dropped;
        if is_dropped && step.after_writes == 0 {
            system::count("message_dropped");
            dropped.insert(message());
        }
        !dropped.is_empty() && dropped.contains(&message())
    }

    fn injection(self: &Arc<Self>) -> Injection {
        Injection { faults: Arc::clone(self), own: None }
    }
}

/// True if one of the messages of `step` has a name that begins with these whole `words`.
fn is_called(step: &Step, words: &str, response: bool) -> bool {
    let words = name_of(words);
    let fits = |name: &str| {
        name.strip_prefix(&words)
            .is_some_and(|rest| words.is_empty() || !rest.starts_with(char::is_alphanumeric))
    };
    step.response == response && step.name.split(" | ").any(fits)
}
