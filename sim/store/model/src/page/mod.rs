//! Tells a run of Starling as a [`Story`], from which the harness makes a page.
//!
//! ```text
//! run ──> Record ──names, focus──> steps, beliefs, words of events ──> Story ──> page
//! ```
//!
//! Nothing here changes a run: a page is made from what a finished run left.

mod beliefs;
mod cluster;
mod copies;
mod focus;
mod kinds;
mod life;
mod messages;
mod names;
mod needed;
mod record;
mod steps;
#[cfg(test)]
mod tests;
mod words;

use serde_json::json;
use starling_events::Meaning;
use starling_harness::page::{Event, Request, Step, Story, Told, TraceLine, step};
use starling_harness::report::{Finding, Report};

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
    let with_outages = with_outages(plan);
    let names = &Names::new(&with_outages, record);
    let findings = report.findings().to_vec();
    let focus = &Focus::new(names, findings.first());
    // There are several for each read, which would leave little room for other events.
    let is_shown = |event: &&Event| !kinds::is_among(event, node::witness::ALL);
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
    story.requests = needed::requests(names, focus);
    story.settings = needed::settings(plan);
    story.key = focus.key.map(|key| names.key(key).to_owned());
    story.about_steps = steps::about(names, focus);
    story.steps = steps::steps(names, focus, findings.first());
    story.beliefs = Some(json!(beliefs::beliefs(names)));
    story.player.clone_from(&record.player);
    let timeline = &mut story.timeline;
    timeline.keys = names.keys.iter().map(|info| info.name.clone()).collect();
    timeline.groups = kinds::GROUPS.map(str::to_owned).into();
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

/// The steps that lead to `lead`, which is the first finding of the run that left `record`.
pub fn steps(plan: &ClusterPlan, lead: Option<&Finding>, record: &Record) -> Vec<Step> {
    let with_outages = with_outages(plan);
    let names = &Names::new(&with_outages, record);
    steps::steps(names, &Focus::new(names, lead), lead)
}

/// Gives words and keys to the `lines` of the trace that `record` has.
pub fn explain(plan: &ClusterPlan, record: &Record, lines: &mut [TraceLine]) {
    let with_outages = with_outages(plan);
    let names = &Names::new(&with_outages, record);
    let causes = messages::causes(&record.events);
    for line in lines {
        let Some(place) = line.place else { continue };
        let event = &record.events[place];
        // The values of registers have no writes of their own, and their proposals say the same.
        let is_unnamed =
            kinds::field(event, Meaning::Write).is_some_and(|dot| names.written(dot).is_none());
        line.is_detail |= kinds::is_bookkeeping(event) || is_unnamed;
        line.keys = names.keys_of(event).into_iter().map(|key| names.key(key).to_owned()).collect();
        // The line has the text of an observation, which says more.
        if event.kind != events::world::Observed::NAME {
            let mut words = words::words(names, event);
            if let Some(source) = causes.get(&place).and_then(|cause| cause.source(names)) {
                words += &format!(" when it has merged {source}");
            }
            line.words = Some(words);
        }
    }
}

/// `plan` with its outages among its faults, since events name both by their ids.
fn with_outages(plan: &ClusterPlan) -> ClusterPlan {
    let mut with_outages = plan.clone();
    with_outages.faults.extend(plan.outage_faults());
    with_outages
}

fn told(names: &Names<'_>, event: &Event) -> Told {
    let kind = event.kind.as_str();
    let is_typed = events::NODE.binary_search(&kind).is_ok() && !DOUBLE.contains(&kind);
    Told {
        event: event.clone(),
        words: words::words(names, event),
        group: kinds::group(kind),
        key: names.keys_of(event).first().map(|key| key.0),
        is_compared: is_typed && names.is_node(event.machine),
    }
}
