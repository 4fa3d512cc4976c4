//! Picks the events of a run that its story tells step by step.

use std::collections::BTreeMap;

use starling_events::world;
use starling_world::trace::Event;

use super::story::{STEPS, is_node, words};
use crate::page::{Step, Tone, step};
use crate::plan::Plan as _;
use crate::program_output::{pattern, severity};
use crate::system::draw::script::Script;
use crate::system::run::verdict::{Checked, outcome};
use crate::text::{list, shorten};

/// Up to so many calls, and lines of output, all are told.
const CALLS_MAX: usize = 16;
const LINES_MAX: usize = 8;

/// Calls, observations and the changes of processes, in the order of their times. `proofs` are the
/// places of the calls that prove the failure, and `wrong` is that of the observation.
pub(super) fn steps(
    plan: &Script,
    checked: &Checked,
    proofs: &[usize],
    wrong: Option<usize>,
) -> Vec<Step> {
    let (stage, lines) = (plan.stage(), notable_lines(plan, checked));
    let is_planned =
        |place: &usize| checked.calls[*place].id < crate::system::describe::recovery::FIRST_PROBE;
    let are_few = (0..checked.calls.len()).filter(is_planned).count() <= CALLS_MAX;
    let is_told = |place: usize| {
        let calls = checked.calls.len();
        are_few && is_planned(&place)
            || checked.is_involved(place)
            || proofs.is_empty() && place + 4 >= calls
    };
    let step = |event: &Event| {
        let (machine, place) = (event.process.machine.number(), event.a as usize);
        let call = checked.calls.get(place).filter(|_| is_told(place));
        let is_first_start = event.kind == world::ProcessStart::NAME && event.process.epoch == 1;
        let (text, is_wrong) = match event.kind {
            world::ClientCalled::NAME => {
                (call.map(|call| format!("#{} {}", call.id, call.op))?, false)
            }
            world::ClientReturned::NAME => (
                call.map(|call| format!("#{} => {}", call.id, outcome(call)))?,
                proofs.contains(&place),
            ),
            world::Observed::NAME => (words(checked, event), wrong == Some(place)),
            world::Stdout::NAME | world::Stderr::NAME if lines.contains(&event.a) => {
                (format!("prints: {}", shorten(&words(checked, event), 300)), false)
            }
            world::Panic::NAME | world::Failure::NAME | world::Escape::NAME => {
                (words(checked, event), true)
            }
            world::DiskLostPending::NAME => (loss(checked, event)?, false),
            world::DiskSyncFailed::NAME => {
                let lost = loss(checked, event).map(|lost| format!(", and it {lost}"));
                (format!("a sync fails{}", lost.unwrap_or_default()), false)
            }
            world::FaultBegins::NAME => (format!("fault: {}", words(checked, event)), false),
            world::FaultEnds::NAME => (format!("over: {}", words(checked, event)), false),
            kind if STEPS.iter().any(|step| step.0 == kind) => (is_node(plan, machine)
                && !is_first_start)
                .then(|| (words(checked, event), false))?,
            _ => return None,
        };
        let is_fault = event.kind.starts_with("fault_");
        let who = if is_fault { String::new() } else { stage.machine_name(machine) };
        let usual = if event.kind.starts_with("disk_") { Tone::Less } else { Tone::Plain };
        Some(Step {
            at_ns: event.at_ns,
            who,
            text,
            tone: if is_wrong { Tone::Wrong } else { usual },
        })
    };
    step::shorten(checked.run.trace.events().filter_map(step).collect())
}

/// The files that have lost something at `event`, in words.
fn loss(checked: &Checked, event: &Event) -> Option<String> {
    let losses = &checked.run.trace.remains().get(event.process.machine.number() as usize)?.losses;
    let files = &losses.iter().find(|loss| loss.at_ns == event.at_ns)?.files;
    let mut paths: Vec<_> =
        files.iter().take(2).map(|file| file.path.escape_debug().to_string()).collect();
    paths.extend((files.len() > 2).then(|| format!("{} more", files.len() - 2)));
    Some(format!("loses unsynced changes of {}", list(&paths)))
}

/// The numbers of the lines of output that are told. Of many, those are the ones that name trouble
/// and were not printed before the first fault, each kind once. The gravest and latest go first.
fn notable_lines(plan: &Script, checked: &Checked) -> Vec<u64> {
    let (trace, mut has_fault) = (&checked.run.trace, plan.faults.is_empty());
    if trace.lines().len() <= LINES_MAX {
        return (0..LINES_MAX as u64).collect();
    }
    let mut kinds = BTreeMap::new();
    for event in trace.events() {
        has_fault |= event.kind == world::FaultBegins::NAME;
        if [world::Stdout::NAME, world::Stderr::NAME].contains(&event.kind)
            && let Some(line) = trace.lines().get(event.a as usize)
            && let Some(severity) = severity(line)
        {
            kinds.entry(pattern(line)).or_insert(has_fault.then_some((severity, event.a)));
        }
    }
    let mut lines: Vec<_> = kinds.into_values().flatten().collect();
    lines.sort_by_key(|(severity, number)| (*severity, u64::MAX - number));
    lines.into_iter().take(LINES_MAX).map(|(_, number)| number).collect()
}
