//! Tells a run of Starling as a [`Story`], from which the harness makes a page.
//!
//! ```text
//! run ──> Record ──names, focus──> life, beliefs, words of events ──> Story ──> page
//! ```
//!
//! Nothing here changes a run: a page is made from what a finished run left.

mod beliefs;
mod cluster;
mod copies;
mod focus;
mod life;
mod names;
mod needed;
mod record;
#[cfg(test)]
mod tests;
mod words;

use serde_json::json;
use starling_harness::page::{Event, Request, Story, Told, step};
use starling_harness::report::Report;

use crate::events::{self, node};
use crate::oracle::{Invariant, answer, request};
use crate::plan::ClusterPlan;

pub use record::Record;

use focus::Focus;
use names::Names;

/// Events that say what the event next to them says too.
const DOUBLE: [&str; 4] = [
    node::CopyChanged::NAME,
    node::DotMinted::NAME,
    node::MintedUnder::NAME,
    node::ValueMinted::NAME,
];

/// The run of `plan` that left `report` and `record`, in words.
pub fn story(plan: &ClusterPlan, report: Report, record: &Record) -> Story {
    let mut with_outages = plan.clone();
    with_outages.faults.extend(plan.outage_faults());
    let names = &Names::new(&with_outages, record);
    let findings = report.findings().to_vec();
    let focus = &Focus::new(names, findings.first());
    // There are several for each read, which would leave little room for other events.
    let is_shown = |event: &&Event| node::witness::ALL.iter().all(|kind| kind.name != event.kind);
    let events = record.events.iter().filter(is_shown).map(|event| told(names, event)).collect();
    let mut story = Story::new(plan, report, events);
    let history = &record.evidence.history;
    if let Some(lead) = findings.first() {
        (story.sentence, story.details) = focus::headline(names, lead);
        let invariant = lead.invariant.as_deref().and_then(Invariant::called);
        story.invariant = invariant.map(|one| format!("{}: {}", one.name(), one.statement()));
        story.proof.clone_from(&lead.proof);
    }
    if focus.key.and_then(|key| history.keys.get(key.0 as usize)).is_some_and(|key| key.last_write)
    {
        story
            .details
            .push("In this bucket the last write wins, by the clocks of nodes.".to_owned());
    }
    for other in findings.iter().skip(1) {
        let label = other.label().map(|label| format!("[{label}] ")).unwrap_or_default();
        story.findings.push(label + &other.text);
    }
    story.requests = needed::requests(names, focus.key);
    story.settings = needed::settings(plan);
    story.key = focus.key.map(|key| names.key(key).to_owned());
    story.about_steps = about_life(names, focus);
    story.steps = life::life(names, focus);
    story.beliefs = Some(json!(beliefs::beliefs(names)));
    story.player.clone_from(&record.player);
    let timeline = &mut story.timeline;
    timeline.keys = history.keys.iter().map(|info| info.name.clone()).collect();
    timeline.groups = words::GROUPS.map(str::to_owned).into();
    timeline.marks = focus.token.into_iter().chain(focus.word).collect();
    timeline.disturbances.clone_from(&record.evidence.disturbances);
    timeline.requests.extend(history.ops.iter().map(|op| Request {
        at_ns: (op.start_ns, op.end_ns),
        client: op.client,
        node: Some(op.node),
        key: Some(op.key.0),
        is_proof: focus.ops.contains(&op.id),
        text: format!("{} {} => {}", op.id, request(op), answer(&op.outcome)),
    }));
    story
}

fn told(names: &Names<'_>, event: &Event) -> Told {
    let kind = event.kind.as_str();
    let is_typed = events::NODE.binary_search(&kind).is_ok() && !DOUBLE.contains(&kind);
    Told {
        event: event.clone(),
        words: words::words(names, event),
        group: words::group(kind),
        key: names.words.key(event.a).map(|key| key.0),
        is_compared: is_typed && names.is_node(event.machine),
    }
}

/// What the list of steps is about.
fn about_life(names: &Names<'_>, focus: &Focus) -> String {
    match focus.key.map(|key| names.key(key)) {
        Some(key) if focus.dots.is_empty() => format!("What happened to key {key}."),
        Some(key) => {
            let writes = names.list(focus.dots.iter().copied());
            format!("Which nodes held {writes} of key {key}, and how they lost it.")
        }
        None => "No single key failed, so these are the changes of nodes and rings.".to_owned(),
    }
}
