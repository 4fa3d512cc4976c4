//! Reads what the checks of notes need beside them.

use std::collections::{BTreeMap, BTreeSet};

use starling_world::trace::{Event, Trace};

use crate::events::{match_event, node, operator, world};
use crate::evidence::protocol::Probe;
use crate::evidence::{Evidence, Held, KeyIndex, Words};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::run::budget;

pub(super) fn read(plan: &ClusterPlan, trace: &Trace, observed: &mut Evidence) {
    let words = Words::of(plan, &observed.history.keys);
    let mut tokens = vec![0; observed.history.keys.len()];
    for (token, keys) in &words.sharing {
        keys.iter().for_each(|key| tokens[key.0 as usize] = *token);
    }
    let removes = plan.changes.iter().any(|c| !c.remove.is_empty() || !c.lost.is_empty());
    let protocol = &mut observed.protocol;
    protocol.tokens = tokens;
    protocol.has_fences = removes || plan.changes_copies();
    protocol.quiet_ns = budget::quiet_ms(plan) * 1_000_000;
    // The harness is machine number 0.
    let of_harness = trace.events().filter(|event| event.process.machine.number() == 0);
    protocol.probes.extend(of_harness.filter_map(probe));
    observed.rings.held.extend(first_holders(plan, trace));
    observed.rings.held.sort_by_key(|held| held.from_ns);
}

/// The replicas that nodes held from the first ring on, and gave away. A process that starts in
/// that ring emits no event for what it holds.
fn first_holders(plan: &ClusterPlan, trace: &Trace) -> Vec<Held> {
    let mut processes = BTreeMap::new();
    let mut first = Vec::new();
    for event in trace.events() {
        let (node, at_ns) = (NodeNo(event.process.machine.number()), event.at_ns);
        match_event!(event.packed(), {
            world::ProcessStart if node.0 as usize <= plan.nodes.len() => {
                processes.insert(node, (at_ns, BTreeSet::new()));
            },
            node::ReplicaHeld { partition, replica } | node::ReplicaLeft { partition, replica } => {
                let Some((from_ns, known)) = processes.get_mut(&node) else { continue };
                if known.insert(partition) && event.kind == node::ReplicaLeft::NAME {
                    let (partition, replica) = (partition.into(), replica.0.into());
                    let (from_ns, to_ns) = (*from_ns, Some(at_ns));
                    first.push(Held { partition, replica, node, from_ns, to_ns, is_given: true });
                }
            },
            _ => {},
        });
    }
    first
}

fn probe(event: &Event) -> Option<Probe> {
    Some(match_event!(event.packed(), {
        operator::ConvergenceProbed { in_time, bound_ms } => Probe::Converged { in_time, bound_ms },
        operator::TreesProbed { wrong, node } => Probe::Trees { node, wrong },
        operator::CollectionProbed { left, bound_ms } => {
            Probe::Collected { left: left.map(KeyIndex), bound_ms }
        },
        _ => return None,
    }))
}
