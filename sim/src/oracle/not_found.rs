//! Point 6 for reads that find nothing: R home replicas say "not found", never a fallback.
//!
//! **Accuses** a 404 without a token when the asked node could reach fewer than R home replicas. A
//! fallback that holds nothing knows nothing, so its answer must not count.
//!
//! **Counts as unreachable** a home replica that did not run during the whole request, or to which
//! no path led from the asked node. A path is a chain of nodes whose links were not cut in either
//! direction. A fault counts only if it lasted from before the request until after the answer. So
//! each node that did answer counts as reachable, as does one on a slow, lossy or flapping link.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::knowledge::{KeyView, Reading};
use super::story::Story;
use crate::history::{Disturbance, Effect, Operation, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;
use crate::oracle::Ledger;

pub(super) fn check(
    evidence: &Observed,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    if evidence.hints.is_none() {
        // Without hints there are no fallbacks. Stores in the harness's own tests keep none.
        return;
    }
    for reading in &view.readings {
        let nothing = reading.items.is_empty() && reading.got.strange.is_empty();
        if !nothing || reading.got.context {
            continue;
        }
        let reached = reached(evidence, reading);
        let from_ns = reading.op.start_ns.saturating_sub(evidence.rules.recovery_ns);
        // A replica that moves is reached if one of the nodes is that may hold it.
        let holders = evidence.holders(view.key, reading.op.node, from_ns, reading.op.end_ns);
        let is_near =
            |node: &NodeNo| evidence.data_moves_far() || evidence.are_near(reading.op.node, *node);
        let is_reached =
            |nodes: &&Vec<NodeNo>| nodes.iter().any(|node| reached.contains(node) && is_near(node));
        let homes = holders.iter().filter(is_reached).count();
        let need = if evidence.rules.n_changes { 1 } else { reading.op.asked.need };
        if homes >= usize::from(need) {
            continue;
        }
        let explanation = format!(
            "{} says that there is nothing, which takes {} home replicas to know, and no more than \
             {homes} of them could be asked: the others did not run, or no way led to them from \
             {}, from before the request until after its answer.",
            reading.op.id, reading.op.asked.need, reading.op.node,
        );
        found.push(story.violation(6, view.key, vec![reading.op.id], explanation));
    }
}

/// True if a process of `node` ran at any time of the request.
fn ran(evidence: &Observed, node: NodeNo, op: &Operation) -> bool {
    let processes = evidence.membership.iter().flat_map(|membership| &membership.processes);
    processes.into_iter().any(|process| {
        let until_ns = process.end.map_or(u64::MAX, |(at_ns, _)| at_ns);
        process.node == node && process.start_ns <= op.end_ns && until_ns >= op.start_ns
    })
}

/// True if a process of `node` was started in this time.
fn started(evidence: &Observed, node: NodeNo, when: RangeInclusive<u64>) -> bool {
    let processes = evidence.membership.iter().flat_map(|membership| &membership.processes);
    processes.into_iter().any(|process| process.node == node && when.contains(&process.start_ns))
}

/// The nodes that the asked node could hear from, itself among them.
fn reached(evidence: &Observed, reading: &Reading<'_>) -> BTreeSet<NodeNo> {
    let op = reading.op;
    let throughout = |d: &&Disturbance| d.start_ns <= op.start_ns && d.end_ns >= op.end_ns;
    let mut gone = BTreeSet::new();
    let mut cut = BTreeSet::new();
    let keys = evidence.history.keys.iter();
    let mut nodes: BTreeSet<NodeNo> =
        keys.flat_map(|key| key.homes.iter().chain(&key.fallbacks)).copied().collect();
    nodes.extend(evidence.rings.seen.iter().flat_map(|ring| &ring.owners));
    for Disturbance { fault, start_ns, .. } in evidence.disturbances.iter().filter(throughout) {
        match fault.at {
            Target::Machine(Machine::Node(node)) => {
                let is_gone = if matches!(fault.what, Effect::Down | Effect::PowerLoss) {
                    // A node that was asked to stop counts as down from then on, and may still
                    // answer.
                    !ran(evidence, node, op)
                } else if fault.what == Effect::Paused {
                    // A process that was started since does not stand still.
                    !started(evidence, node, *start_ns..=op.end_ns)
                } else {
                    fault.what == Effect::Isolated
                };
                if is_gone {
                    gone.insert(node);
                }
            }
            Target::Link { from: Machine::Node(from), to: Machine::Node(to) }
                if fault.what == Effect::LinkCut =>
            {
                cut.extend([(from, to), (to, from)]);
            }
            Target::Machine(_) | Target::Link { .. } => {}
        }
    }
    let mut reached = BTreeSet::from([op.node]);
    let mut open = vec![op.node];
    while let Some(from) = open.pop() {
        for to in nodes.iter().filter(|to| !gone.contains(to) && !cut.contains(&(from, **to))) {
            if reached.insert(*to) {
                open.push(*to);
            }
        }
    }
    reached
}
