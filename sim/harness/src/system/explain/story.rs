//! Tells the run of a [`Sim`] in words.

use starling_events::world;
use starling_world::{capture, trace};

use super::steps::steps;
use crate::page::{Request, Story, Told, split};
use crate::report::{Finding, Location, Verdict};
use crate::subject::Keeping;
use crate::sweep::guarded_with;
use crate::system::describe::Sim;
use crate::system::draw::script::Script;
use crate::system::run::verdict::{Checked, Found, outcome};
use crate::text::shorten;

/// The groups of events that a reader can hide.
const GROUPS: [&str; 5] = ["notes", "processes", "disk calls", "connections", "output"];
const NOTES: usize = 0;
const PROCESSES: usize = 1;

/// The beginnings of the kinds of the world's events, with their groups.
const WORLD: [(&str, usize); 17] = [
    (world::Stdout::NAME, 4),
    (world::Stderr::NAME, 4),
    (world::Failure::NAME, PROCESSES),
    (world::Escape::NAME, PROCESSES),
    ("process_", PROCESSES),
    ("power_", PROCESSES),
    (world::Panic::NAME, PROCESSES),
    ("node_", PROCESSES),
    ("clock_", PROCESSES),
    ("fault_", PROCESSES),
    ("disk_", 2),
    ("tcp_", 3),
    ("middlebox_", 3),
    ("lookup_", 3),
    (world::AddressChanged::NAME, PROCESSES),
    ("datagram_", 3),
    ("packet_", 3),
];

/// The events of processes that are steps of the story.
pub(super) const STEPS: [(&str, &str); 10] = [
    (world::Escape::NAME, "tries to leave the simulation"),
    (world::Failure::NAME, "fails"),
    (world::Panic::NAME, "panics"),
    (world::PowerLoss::NAME, "loses its power"),
    (world::ProcessExit::NAME, "its process ends"),
    (world::ProcessKill::NAME, "its process is killed"),
    (world::ProcessKillChild::NAME, "one of its child processes is killed"),
    (world::ProcessPause::NAME, "is paused"),
    (world::ProcessResume::NAME, "is resumed"),
    (world::ProcessStart::NAME, "its process starts"),
];

/// The most operations of a plan that are listed one by one.
const OPERATIONS_MAX: usize = 12;

const TITLE_ERROR_CHARS_MAX: usize = 200;

/// Runs `plan`, and tells the run.
pub(crate) fn story(sim: &Sim, plan: &Script) -> Story {
    let ((report, checked), capture) = capture::during(|| {
        guarded_with(|| {
            let checked = super::run(sim, plan, Keeping::Trace, None);
            (checked.run.report.clone(), checked)
        })
    });
    let Some(checked) = checked else { return Story::new(plan, report, Vec::new()) };
    let events = checked.run.trace.events().zip(crate::run::events(&checked.run.trace));
    let events = events.map(|(traced, event)| {
        let group = WORLD.iter().find(|(prefix, _)| traced.kind.starts_with(prefix));
        let group = group.map_or(NOTES, |(_, group)| *group);
        let is_compared = group <= PROCESSES && is_node(plan, event.machine);
        // The number of an observation says nothing of its value.
        let a = if traced.kind == world::Observed::NAME { 0 } else { event.a };
        let event = crate::page::Event { a, ..event };
        Told { event, words: words(&checked, traced), group, key: None, is_compared }
    });
    let has_panicked = report.verdict == Verdict::Crash;
    let mut story = Story::new(plan, report, events.collect());
    for (fault, (_, begins, seconds)) in plan.faults.iter().zip(&mut story.faults) {
        let at_ns = |kind| {
            Some(
                checked
                    .run
                    .trace
                    .events()
                    .find(|one| one.kind == kind && one.a == u64::from(fault.id))?
                    .at_ns,
            )
        };
        // A deploy takes as long as its nodes do, and a step is held up as long as needed.
        if (fault.what.turns().is_some() || fault.step.is_some())
            && let Some((from_ns, to_ns)) =
                at_ns(world::FaultBegins::NAME).zip(at_ns(world::FaultEnds::NAME))
        {
            *seconds = ((to_ns - from_ns) / 1_000_000) as f64 / 1e3;
        }
        begins.extend(checked.run.hits.get(&fault.id).map(|hit| format!(", {hit}")));
    }
    // The crate and its version say enough of a dependency's path.
    let location = story.report.findings().first().and_then(|lead| lead.location.as_ref());
    if let Some(Location { file, .. }) = location
        && let Some((_, in_registry)) = file.split_once("/registry/src/")
        && let Some((_, short)) = in_registry.split_once('/')
    {
        story.sentence = story.sentence.replace(file, short);
    }
    let mut found = checked.found.iter();
    let lead = if has_panicked { None } else { found.next() };
    let without_proof = |one: &Found| Finding { proof: Vec::new(), ..one.finding.clone() };
    story.findings = found.map(|one| without_proof(one).to_string()).collect();
    if let Some(lead) = lead {
        (story.sentence, story.details) = match &story.report.damage {
            Some(damage) => (damage.after(&plan.about), Vec::new()),
            None => headline(lead),
        };
        story.invariant = Some(lead.invariant.1.clone());
        story.proof.clone_from(&lead.finding.proof);
        story.counterexample.clone_from(&lead.violation.counterexample);
    }
    let proofs = lead.map_or(&[][..], |lead| &lead.violation.calls);
    story.requests = requests(sim, plan);
    story.requests.extend(plan.scripts.iter().take(OPERATIONS_MAX).map(|run| match run.at_ms {
        Some(at_ms) => format!("at {at_ms} ms: the script {}", run.name),
        None => format!("after the faults: the script {}", run.name),
    }));
    let roles = sim.roles.iter().map(|role| format!("{} × {}", plan.count(&role.name), role.name));
    story.settings.extend(roles.chain(plan.mutant.iter().map(|name| format!("mutant {name}"))));
    story.about_steps = "What nodes and clients did.".to_owned();
    story.steps = steps(plan, &checked, proofs, lead.and_then(|lead| lead.observation));
    if story.report.verdict != Verdict::Ok {
        let messages = super::messages::of(&capture.packets, sim.detector);
        story.sequence = super::sequence::of(&checked, &messages, plan);
        story
            .sequence
            .about
            .extend(capture.is_cut.then_some(" The run sends too much, so its end is missing."));
    }
    story.timeline.groups = GROUPS.map(str::to_owned).into();
    story.timeline.requests.extend(checked.calls.iter().enumerate().map(|(place, call)| Request {
        at_ns: (call.from_ns, call.to_ns),
        client: call.client,
        node: None,
        key: None,
        is_proof: proofs.contains(&place),
        text: format!("#{} {} => {}", call.id, call.op, outcome(call)),
    }));
    story.timeline.disturbances = checked.run.disturbances;
    story
}

/// The title of a page about `lead`, and the rest of its words. A program's own error says most.
fn headline(lead: &Found) -> (String, Vec<String>) {
    let (finding, name) = (&lead.finding, &lead.invariant.1);
    let words = Finding { invariant: None, proof: Vec::new(), ..finding.clone() }.to_string();
    let (sentence, details) = split(&words);
    let error = finding.error.as_ref().map(|error| shorten(error, TITLE_ERROR_CHARS_MAX));
    match (lead.observation, error) {
        (Some(_), Some(error)) => (format!("\"{name}\" fails: {error}"), vec![sentence]),
        (Some(_), None) => (format!("\"{name}\" is violated."), vec![sentence]),
        (None, _) => (sentence, details),
    }
}

pub(super) fn is_node(plan: &Script, machine: u32) -> bool {
    (1..=plan.nodes.len()).contains(&(machine as usize))
}

pub(super) fn words(checked: &Checked, event: &trace::Event) -> String {
    let step = STEPS.iter().find(|(kind, _)| *kind == event.kind).map(|(_, words)| *words);
    let known = checked.run.describe(event).or(step.map(str::to_owned));
    known.unwrap_or_else(|| event.kind.replace('_', " "))
}

/// The operations of the plan: all if they are few, else their number.
fn requests(sim: &Sim, plan: &Script) -> Vec<String> {
    let Some(clients) = &sim.clients else { return Vec::new() };
    let (count, last) = (plan.operations.len(), plan.last_operations.len());
    if count + last > OPERATIONS_MAX {
        return vec![format!(
            "{count} requests of {} clients, and {last} last ones",
            plan.clients.len()
        )];
    }
    let text = |op| clients.operations.describe(op).unwrap_or_default();
    let last =
        plan.last_operations.iter().map(|last| format!("after the faults: {}", text(&last.op)));
    let all = plan.operations.iter().map(|one| format!("{}: {}", one.client, text(&one.op)));
    all.chain(last).collect()
}
