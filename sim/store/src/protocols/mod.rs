//! Runs one protocol alone: the node's own state machines, with models of all else.
//!
//! There are no tasks, sockets or disks, so a run can have 50 members or last for hours. It is a
//! series of *episodes*. Each begins and ends with a healthy cluster, and has its own random
//! stream, so shrinking can leave any of them out.
//!
//! In each folder, `mod.rs` has the episodes and what they demand. The bounds are those of
//! `node/docs/operations-reference.md#recovery-times`, and none is read from the node's code.

mod anti_entropy;
mod gossip;
mod handoff;
mod journal;
mod replicas;
mod ring;
#[cfg(test)]
mod tests;
mod timeline;

use starling_harness::page::{Step, Story, Tone, TraceLine, split};
use starling_harness::report::Report;
use starling_harness::subject::Keeping;
use starling_world::{mutant, rare};

use self::journal::Journal;
use crate::dice::{Dice, Die};
use crate::events;
use crate::plan::protocol::{Protocol, ProtocolPlan};

/// Runs `plan`. Also returns the trace, if `keeping` asks for it.
pub(crate) fn run(plan: &ProtocolPlan, keeping: Keeping) -> (Report, Vec<TraceLine>) {
    let (report, journal) = execute(plan, keeping);
    let has_lines = matches!(keeping, Keeping::Trace | Keeping::TraceAndLogs);
    (report, if has_lines { journal.lines() } else { Vec::new() })
}

/// Runs `plan` for a page.
pub(crate) fn story(plan: &ProtocolPlan) -> Story {
    let (report, journal) =
        starling_harness::sweep::guarded_with(|| execute(plan, Keeping::Nothing));
    let mut story = Story::new(plan, report, Vec::new());
    // The steps are the proof of a finding, so its details need not repeat them.
    if let Some(lead) = story.report.findings().first().filter(|lead| lead.invariant.is_some()) {
        (story.sentence, story.details) = split(&lead.text);
        story.invariant = lead.label();
    }
    story.about_steps = format!("The last steps of {} alone.", plan.protocol.name());
    for line in journal.iter().flat_map(Journal::last_lines) {
        let (at_ns, text) = (line.at.as_nanos(), line.text.clone());
        story.steps.push(Step { at_ns, who: String::new(), text, tone: Tone::Plain });
    }
    let at_ns = story.report.findings().first().and_then(|lead| lead.at_ns).unwrap_or_default();
    for text in journal.iter().flat_map(Journal::proof).cloned() {
        story.steps.push(Step { at_ns, who: String::new(), text, tone: Tone::Plain });
    }
    story
}

/// Runs `plan` on a new thread, since mutants and knobs stay on until their thread ends.
fn execute(plan: &ProtocolPlan, keeping: Keeping) -> (Report, Journal) {
    let run = || {
        match &plan.mutant {
            Some(name) => mutant::switch_on_without_world(name.clone().leak()),
            None if keeping == Keeping::Mutants => mutant::note_all(),
            None => {}
        }
        for name in events::RARE.iter().filter(|name| plan.rare.iter().any(|on| on == **name)) {
            rare::switch_on_without_world(name, plan.seed);
        }
        let journal = match plan.protocol {
            Protocol::Gossip => gossip::run(plan),
            Protocol::Handoff => handoff::run(plan),
            Protocol::AntiEntropy => anti_entropy::run(plan),
            Protocol::Ring => ring::run(plan),
            Protocol::Replicas => replicas::run(plan),
        };
        let mut report = journal.report();
        if plan.mutant.is_none() {
            report.mutants = mutant::noted().into_iter().map(str::to_owned).collect();
        } else if !mutant::noted().is_empty() {
            report.events.insert(mutant::REACHED.to_owned(), 1);
        }
        (report, journal)
    };
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// A kind of episode in the model `M`: its weight, its name in reports, and its steps.
type Episode<M> = (u64, (&'static str, fn(&mut M, &mut Die)));

/// Runs the episodes of `plan` in `model`, until a check fails.
fn play<M: AsMut<Journal>>(plan: &ProtocolPlan, model: &mut M, kinds: &[Episode<M>]) {
    for number in &plan.episodes {
        if model.as_mut().has_failed() {
            return;
        }
        let mut die = Dice::new(plan.seed).stream("episode", *number, 0);
        let (name, episode) = die.weighted(kinds);
        model.as_mut().begin(*number, name);
        episode(model, &mut die);
    }
}

/// The name of the member at `index`.
fn name(index: usize) -> String {
    format!("n{}", index + 1)
}
