//! What nodes believed of each other, beside the truth.

use serde::Serialize;

use crate::evidence::{Belief, Disturbance, Effect, Target};
use crate::machine::{Machine, NodeNo};

use super::names::Names;
use starling_harness::page::effect_in_words as effect;

/// One node's beliefs about another.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Pair {
    observer: String,
    subject: String,
    /// From when on the observer took the subject for what.
    beliefs: Vec<(u64, &'static str)>,
    /// What was wrong between them: from, to, words.
    truth: Vec<(u64, u64, String)>,
}

/// The pairs of which one suspected the other after the start. All others believed "up" throughout.
pub(super) fn beliefs(names: &Names<'_>) -> Vec<Pair> {
    let evidence = &names.record.evidence;
    let Some(membership) = &evidence.membership else { return Vec::new() };
    let mut pairs = Vec::new();
    for observer in names.plan.node_numbers() {
        // A belief ends with the process of its observer.
        let own = membership.processes.iter().filter(|process| process.node == observer);
        let ends: Vec<u64> = own.filter_map(|process| process.end.map(|(at, _)| at)).collect();
        for subject in names.plan.node_numbers().into_iter().filter(|node| *node != observer) {
            let about = |belief: &&Belief| (belief.observer, belief.subject) == (observer, subject);
            let mut changes: Vec<(u64, &str)> = membership
                .beliefs
                .iter()
                .filter(about)
                .map(|b| (b.at_ns, b.state.word()))
                .collect();
            if changes.iter().all(|(_, state)| *state == "up") {
                continue;
            }
            changes.extend(ends.iter().map(|at_ns| (*at_ns, "none")));
            changes.sort_by_key(|(at_ns, _)| *at_ns);
            let beliefs = changes.iter().map(|(at_ns, state)| (at_ns / 1_000, *state)).collect();
            pairs.push(Pair {
                observer: observer.to_string(),
                subject: subject.to_string(),
                beliefs,
                truth: truth(&evidence.disturbances, observer, subject),
            });
        }
    }
    pairs
}

/// The faults that can keep the subject's signs of life from the observer.
fn truth(
    disturbances: &[Disturbance],
    observer: NodeNo,
    subject: NodeNo,
) -> Vec<(u64, u64, String)> {
    let silences = |machine: NodeNo, disturbance: &Disturbance| {
        disturbance.fault.silences(Machine::Node(machine))
    };
    let is_cut = |disturbance: &Disturbance| {
        matches!(disturbance.fault.what, Effect::LinkCut | Effect::LinkBad)
            && disturbance.fault.hits_link(observer.into(), subject.into())
    };
    let relevant = disturbances.iter().filter(|disturbance| {
        silences(subject, disturbance) || silences(observer, disturbance) || is_cut(disturbance)
    });
    let told = relevant.map(|disturbance| {
        let what = effect(disturbance.fault.what);
        let text = match disturbance.fault.at {
            Target::Machine(machine) => format!("{machine} {what}"),
            Target::Link { from, to } => format!("{from} to {to}: {what}"),
        };
        (disturbance.start_ns / 1_000, disturbance.end_ns / 1_000, text)
    });
    told.collect()
}
