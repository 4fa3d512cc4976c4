//! The story of a failure, step by step: the life of its writes, what nodes did around it, the
//! faults of that time, and the moment at which it has shown.

use std::collections::BTreeSet;

use starling_harness::report::Finding;

use super::Event;
use super::focus::Focus;
use super::names::Names;
use super::step::{Step, Tone, shorten};
use super::words::words;
use super::{cluster, life};
use crate::events::world;
use crate::evidence::Concern;

/// What several nodes do within this time is one step.
const TOGETHER_NS: u64 = 1_000_000_000;

/// The most faults of a story. A plan that was not shrunk may have dozens.
const FAULTS_MAX: usize = 6;

/// The steps that lead to the finding `lead`.
pub(super) fn steps(names: &Names<'_>, focus: &Focus, lead: Option<&Finding>) -> Vec<Step> {
    let life = life::life(names, focus);
    let life_ns = life.first().map_or(0, |step| step.at_ns);
    let mut around = Vec::new();
    for event in cluster::events(names, focus, life_ns) {
        let step = step(names, event);
        // The life has better words for the end and the start of a node that holds its writes.
        let is_double = |told: &Step| (told.at_ns, &told.who) == (step.at_ns, &step.who);
        if !super::kinds::is_among(event, world::process::ALL) || !life.iter().any(is_double) {
            around.push(step);
        }
    }
    let mut actors = BTreeSet::from_iter(life.iter().chain(&around).map(|step| step.who.clone()));
    if let Concern::Hints { owner: other, .. } | Concern::Member { member: other, .. } =
        focus.concern
    {
        actors.insert(other.to_string());
    }
    let homes = focus.key.map(|key| &names.keys[key.0 as usize].homes);
    actors.extend(homes.into_iter().flatten().map(ToString::to_string));
    let mut steps = [life, together(around)].concat();
    let from_ns = steps.iter().map(|step| step.at_ns).min().unwrap_or(0);
    let end_ns = names.record.events.last().map_or(0, |event| event.at_ns);
    let at_ns = focus.at_ns.unwrap_or(end_ns);
    // A fault comes before what it does at the same moment.
    steps.splice(..0, faults(names, &actors, from_ns, at_ns));
    if let Some(check) = lead.and_then(Finding::label) {
        let text = format!("the check {check} fails");
        steps.push(Step { at_ns, who: String::new(), text, tone: Tone::Wrong });
    }
    steps.sort_by_key(|step| step.at_ns);
    shorten(steps)
}

/// What the steps are about.
pub(super) fn about(names: &Names<'_>, focus: &Focus) -> String {
    let subject = match focus.concern {
        Concern::General if focus.key.is_some() => None,
        Concern::General => Some("The changes of nodes and rings.".to_owned()),
        Concern::Node(node) => Some(format!("The last steps of {node}.")),
        Concern::Hints { owner, .. } => Some(format!("What became of a hint for {owner}.")),
        Concern::Member { observer, member } => {
            Some(format!("What {observer} knew of {member}, and what other nodes reported."))
        }
        Concern::Tree { node, partition } => {
            Some(format!("What has changed the tree of partition {partition} on {node}."))
        }
        Concern::Ring { .. } => Some("The rings that nodes took.".to_owned()),
    };
    let of_key = focus.key.map(|key| {
        let key = names.key(key);
        if focus.dots.is_empty() {
            return format!("What happened to key {key}.");
        }
        let writes = names.list(focus.dots.iter().copied());
        format!("Which nodes held {writes} of key {key}, and how they got or lost it.")
    });
    Vec::from_iter(subject.into_iter().chain(of_key)).join(" ")
}

fn step(names: &Names<'_>, event: &Event) -> Step {
    let who = names.machine(event.machine);
    Step { at_ns: event.at_ns, who, text: words(names, event), tone: Tone::Plain }
}

/// Joins the steps in which nodes notice the same thing one after the other.
fn together(all: Vec<Step>) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for step in all {
        match steps.last_mut() {
            Some(last) if last.text == step.text && step.at_ns - last.at_ns < TOGETHER_NS => {
                if last.who.split(' ').all(|who| who != step.who) {
                    last.who = format!("{} {}", last.who, step.who);
                }
            }
            _ => steps.push(step),
        }
    }
    steps
}

/// The beginnings and ends of the last faults that may have hit the `actors` in this time.
fn faults(names: &Names<'_>, actors: &BTreeSet<String>, from_ns: u64, to_ns: u64) -> Vec<Step> {
    let events = &names.record.events;
    let ends = Vec::from_iter(events.iter().filter(|event| event.kind == world::FaultEnds::NAME));
    let may_hit = |begin: &Event| {
        let fault = names.plan.faults.iter().find(|fault| u64::from(fault.id) == begin.a);
        let nodes = fault.map(|fault| fault.what.nodes()).unwrap_or_default();
        // A fault of a zone or of all links names no node.
        nodes.is_empty() || nodes.iter().any(|node| actors.contains(&node.to_string()))
    };
    let mut faults = Vec::new();
    for begin in events.iter().filter(|event| event.kind == world::FaultBegins::NAME) {
        let end = ends.iter().find(|end| end.a == begin.a);
        if begin.at_ns <= to_ns && end.is_none_or(|end| end.at_ns >= from_ns) && may_hit(begin) {
            faults.push((begin, end));
        }
    }
    let note = |at_ns, text, tone| Step { at_ns, who: String::new(), text, tone };
    let (earlier, told) = faults.split_at(faults.len().saturating_sub(FAULTS_MAX));
    let mut steps = Vec::new();
    if let Some((first, _)) = earlier.first() {
        let text = format!("… earlier faults are left out: {}", earlier.len());
        steps.push(note(first.at_ns, text, Tone::Plain));
    }
    for (begin, end) in told {
        steps.push(note(begin.at_ns, format!("fault: {}", words(names, begin)), Tone::Less));
        if let Some(end) = end.filter(|end| end.at_ns <= to_ns) {
            steps.push(note(end.at_ns, words(names, end), Tone::Plain));
        }
    }
    steps
}
