//! Picks the messages that the page of a run shows.

use std::collections::BTreeSet;
use std::ops::Range;

use starling_events::world;

use super::messages::{Message, forms};
use super::story::words;
use crate::page::sequence::{Row, Sequence};
use crate::page::{Tone, seconds};
use crate::system::describe::recovery::FIRST_PROBE;
use crate::system::draw::script::Script;
use crate::system::run::verdict::Checked;

/// The most messages of all requests together, and of a failure that names none.
const MESSAGES_MAX: usize = 240;
const LAST_MAX: usize = 24;
/// The most messages that are shown only because they have a value of one request.
const MENTIONS_MAX: usize = 12;
/// A number with so many digits is hardly in a message by chance.
const DIGITS_MIN: usize = 6;
const LATE_NS: u64 = 150_000_000;
const FAULTS_MAX: usize = 40;

/// The diagram of a run of `plan`.
pub(super) fn of(checked: &Checked, all: &[Message], plan: &Script) -> Sequence {
    let nodes = plan.nodes.len() as u32;
    let mut named = Vec::from_iter(
        (0..).zip(&checked.calls).filter(|(at, _)| checked.is_involved(*at)).map(|(_, call)| call),
    );
    // A probe before the faults only tells the first state.
    let (start_ns, shown_ns) = (checked.run.report.start_ns.unwrap_or(0), checked.shown_ns());
    named.retain(|call| {
        call.id < FIRST_PROBE || call.to_ns > start_ns || Some(call.to_ns) == shown_ns
    });
    let place = |at_ns: u64| all.partition_point(|one| one.sent_ns < at_ns);
    let (mut chosen, mut wrong) = (BTreeSet::new(), None);
    for call in named.iter().take(MESSAGES_MAX / 4) {
        let during = place(call.from_ns)..place(call.to_ns + 1);
        let most = (MESSAGES_MAX / named.len() / 2).max(2);
        chosen.extend(during.clone().take(most).chain(during.clone().rev().take(most)));
        let values = Vec::from_iter(
            call.op
                .split(|c: char| !c.is_ascii_digit())
                .filter(|word| word.len() >= DIGITS_MIN)
                .flat_map(forms),
        );
        let later = during.end..shown_ns.map_or(all.len(), place);
        chosen.extend(
            later.filter(|at| !values.is_empty() && all[*at].has(&values)).take(MENTIONS_MAX),
        );
        if Some(call.to_ns) == shown_ns {
            wrong = during.rev().find(|at| all[*at].machines[1] == nodes + call.client.0);
        }
    }
    let mut about = "The messages around the requests that the check names.";
    if plan.faults.iter().any(|fault| fault.step.is_some()) {
        about = "The messages around the faults, and around the requests that the check names.";
        for event in checked.run.trace.events() {
            if [world::FaultBegins::NAME, world::FaultEnds::NAME].contains(&event.kind) {
                let at = place(event.at_ns);
                chosen.extend(at.saturating_sub(LAST_MAX / 2)..all.len().min(at + LAST_MAX));
            }
        }
    } else if named.is_empty() {
        about = "The last messages before the failure.";
        chosen.extend((0..shown_ns.map_or(all.len(), place)).rev().take(LAST_MAX));
    }
    // Clients come first, and the others in the order in which they take part.
    let mut machines = Vec::new();
    for machine in chosen.iter().flat_map(|at| all[*at].machines) {
        machines.extend((!machines.contains(&machine)).then_some(machine));
    }
    machines.sort_by_key(|machine| *machine <= nodes);
    let note = |at_ns, text, tone| Row {
        at_ns,
        lanes: None,
        flow: (0, false),
        text,
        fate: String::new(),
        tone,
        marks: Vec::new(),
    };
    let (mut rows, mut next) = (Vec::new(), chosen.first().copied().unwrap_or(0));
    for at in chosen {
        let Message { sent_ns, arrived_ns, machines: ends, text, flow, .. } = &all[at];
        rows.extend((next < at).then(|| {
            note(all[next].sent_ns, format!("other messages: {}", at - next), Tone::Plain)
        }));
        let fate = match arrived_ns {
            None => "(does not arrive)".to_owned(),
            Some(ns) if ns - sent_ns > LATE_NS => format!("(arrives at {})", seconds(*ns)),
            Some(_) => String::new(),
        };
        let lanes =
            Some(ends.map(|end| machines.iter().take_while(|machine| **machine != end).count()));
        rows.push(Row {
            lanes,
            fate,
            flow: *flow,
            ..note(
                *sent_ns,
                text.clone(),
                if wrong == Some(at) { Tone::Wrong } else { Tone::Plain },
            )
        });
        next = at + 1;
    }
    let span = rows.first().zip(rows.last()).map_or(0..0, |(first, last)| first.at_ns..last.at_ns);
    let faults = faults(checked, &span).map(|(at_ns, text)| note(at_ns, text, Tone::Less));
    rows.extend(faults.take(FAULTS_MAX));
    rows.sort_by_key(|row| row.at_ns);
    let name = |machine| {
        if machine == 0 { "outside".to_owned() } else { checked.run.machine_name(machine) }
    };
    Sequence { about: about.to_owned(), lanes: machines.into_iter().map(name).collect(), rows }
}

/// The beginnings and ends of the faults that last during a part of `span`.
fn faults(checked: &Checked, span: &Range<u64>) -> impl Iterator<Item = (u64, String)> {
    let mut shown = Vec::new();
    for event in checked.run.trace.events().take_while(|event| event.at_ns < span.end) {
        if event.kind == world::FaultBegins::NAME {
            shown.push(("fault", event));
        } else if event.kind == world::FaultEnds::NAME {
            shown.push(("over", event));
            shown.retain(|(_, other)| other.a != event.a || span.start <= event.at_ns);
        }
    }
    shown
        .into_iter()
        .map(|(title, event)| (event.at_ns, format!("{title}: {}", words(checked, event))))
}
