//! Points 1 to 11, judged by what nodes did, step by step.
//!
//! A step that is left out seldom costs a client anything. An ack that comes before its sync loses
//! a write only if the power fails at that moment. These rules see it in every run.
//!
//! | file | a node … |
//! |---|---|
//! | `log` | syncs before it acks, hands over or votes, and in time under an interval |
//! | `writes` | makes one write of each request, with a name of its own, and asks fallbacks |
//! | `hints` | drops a hint only if all of it is where it should be |
//! | `copies` | counts a copy only after it was compared, and no older folder |
//! | `repairs` | repairs the copies that a read finds behind |
//! | `ring` | gives away only what was copied, decides by a majority, finds what moves |
//! | `members` | notices its own pauses, hears goodbyes, and does not take a live member for down |
//!
//! **Accuses** also what a node finds wrong itself when it looks at its work again
//! ([`SECOND_LOOKS`]).
//!
//! **Excuses** only what each file says. Runs with nodes of an older version have no steps.

mod copies;
mod hints;
mod log;
mod members;
mod repairs;
mod ring;
mod writes;

use std::collections::BTreeMap;

use super::Violation;
use super::story::{Story, seconds};
use crate::events::SECOND_LOOKS;
use crate::history::{Did, Disturbance, Effect, Fault, KeyIndex, Step, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;
use crate::oracle::Ledger;

/// The points and the words for [`SECOND_LOOKS`], in the same order.
const FOUND_WRONG: [(u8, &str); SECOND_LOOKS.len()] = [
    (10, "answered for a replica that it does not hold"),
    (4, "collected a deleted key, though a member kept a hint for its partition"),
    (1, "collected a key with a value that nobody had deleted"),
    (4, "sent a value of an unverified copy that another copy lacks, and may have deleted"),
    (8, "suspects a member, and has never asked another one to ping any"),
    (6, "answered a read with a copy that may lack acked writes"),
];

pub(super) fn check(evidence: &Observed, story: &Story<'_>, found: &mut Ledger) {
    for process in processes(evidence) {
        log::check(evidence, &process, found);
        copies::check(evidence, &process, found);
    }
    writes::check(evidence, story, found);
    hints::check(evidence, found);
    ring::check(evidence, found);
    members::check(evidence, found);
    repairs::check(evidence, found);
    for step in &evidence.steps {
        let Did::FindWrong(name) = step.what else { continue };
        let place = SECOND_LOOKS.iter().position(|known| *known == name);
        let (point, words) = place.map_or((10, name), |place| FOUND_WRONG[place]);
        found.push(accuse(point, step, words));
    }
}

/// The steps of one process.
struct Process<'a> {
    node: NodeNo,
    steps: Vec<&'a Step>,
}

/// The steps of each process, in the order of the nodes.
fn processes(evidence: &Observed) -> Vec<Process<'_>> {
    let mut of_nodes: BTreeMap<NodeNo, Vec<&Step>> = BTreeMap::new();
    for step in &evidence.steps {
        of_nodes.entry(step.node).or_default().push(step);
    }
    let mut processes = Vec::new();
    for (node, steps) in of_nodes {
        let starts = steps.chunk_by(|_, next| next.what != Did::Start);
        processes.extend(starts.map(|steps| Process { node, steps: steps.to_vec() }));
    }
    processes
}

fn accuse(point: u8, step: &Step, words: &str) -> Violation {
    let explanation = format!("{} {words}, at {}.", step.node, seconds(step.at_ns));
    Violation { point, key: None, ops: Vec::new(), explanation, story: Vec::new() }
}

fn name(evidence: &Observed, key: KeyIndex) -> &str {
    evidence.history.keys.get(key.0 as usize).map_or("?", |info| &info.name)
}

/// The faults at some moment of this time, without those that excuse nothing.
fn faults(evidence: &Observed, from_ns: u64, to_ns: u64) -> impl Iterator<Item = &Disturbance> {
    let during = evidence.disturbances.iter().filter(move |d| d.overlaps(from_ns, to_ns));
    during.filter(|d| !matches!(d.fault.what, Effect::ClockWrong | Effect::DatagramsRough))
}

/// True if replicas may be elsewhere than in the end, or in several datacenters.
fn moves_or_is_far(evidence: &Observed) -> bool {
    let several = evidence.datacenters.windows(2).any(|pair| pair[0] != pair[1]);
    several || !evidence.rings.seen.is_empty() || evidence.rules.n_changes
}

/// True if the fault is one of `node` or of a link to or from it.
fn concerns(fault: Fault, node: NodeNo) -> bool {
    let node = Machine::Node(node);
    match fault.at {
        Target::Machine(machine) => machine == node,
        Target::Link { from, to } => from == node || to == node,
    }
}
