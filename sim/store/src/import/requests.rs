//! What clients do in the plan: a part of the requests that the nodes counted, at the same times,
//! on the keys that were written most.

use std::collections::BTreeMap;

use super::Window;
use super::bundle::Bundle;
use super::cluster::Cluster;
use crate::dice::Dice;
use crate::events::node;
use crate::machine::ClientNo;
use crate::plan::{Action, Context, Operation};

/// The most operations in a plan. A simulated cluster does some thousands a second, and the oracle
/// compares each with all others of its key.
const OPERATIONS_MAX: u64 = 2_000;
/// The most keys.
const KEYS_MAX: usize = 200;
/// A node whose first sample comes later was not running before.
const UNKNOWN_MS: u64 = 10_000;
/// The size of each value. Nodes do not record it.
const VALUE_BYTES: u64 = 100;

/// Returns the operations, in the order of their moments.
pub(super) fn operations(
    bundle: &Bundle,
    cluster: &Cluster,
    window: Window,
    notes: &mut Vec<String>,
) -> Vec<Operation> {
    let gauges = bundle.nodes.values().flat_map(|node| &node.gauges);
    let inside = gauges.filter(|gauges| window.has(gauges.time));
    let counted: u64 = inside.map(|gauges| gauges.reads + gauges.writes).sum();
    if counted == 0 {
        notes.push("no requests were counted".to_owned());
        return Vec::new();
    }
    let every = counted.div_ceil(OPERATIONS_MAX);
    let keys = keys(bundle, window);
    let mut die = Dice::new(1).stream("imported keys", 0, 0);
    let mut operations = Vec::new();
    for (name, recorded) in &bundle.nodes {
        let Some(node) = cluster.number(name) else { continue };
        let mut left = [0; 2];
        let mut before_us = window.from_us;
        let first = recorded.gauges.first().map_or(window.to_us, |gauges| gauges.time);
        if window.ms(first) > UNKNOWN_MS {
            notes.push(format!(
                "not taken over: requests to {node} in the first {} s, since its process began then",
                window.ms(first) / 1_000
            ));
        }
        for gauges in recorded.gauges.iter().filter(|gauges| window.has(gauges.time)) {
            for (kind, count) in [gauges.reads, gauges.writes].into_iter().enumerate() {
                let due = left[kind] + count;
                left[kind] = due % every;
                let due = due / every;
                let step_us = (gauges.time - before_us) / (due + 1);
                operations.extend((1..=due).map(|at| Operation {
                    id: 0,
                    at_ms: window.ms(before_us + at * step_us),
                    client: ClientNo(node.0),
                    node,
                    key: die.weighted(&keys),
                    action: match kind {
                        0 => Action::Get,
                        _ => Action::Put { bytes: VALUE_BYTES, context: Context::Last },
                    },
                    ttl_s: None,
                    level: None,
                    sloppy: None,
                    after_ms: None,
                }));
            }
            before_us = gauges.time;
        }
    }
    operations.sort_by_key(|operation| (operation.at_ms, operation.client));
    (0..).zip(&mut operations).for_each(|(id, operation)| operation.id = id);
    notes.push(format!("{} of {counted} requests, on {} keys", operations.len(), keys.len()));
    notes.push(format!(
        "not taken over: deletes, which are writes here, listings, and the sizes of values, which are \
         {VALUE_BYTES} bytes"
    ));
    operations
}

/// The keys that were written most, each with its weight.
fn keys(bundle: &Bundle, window: Window) -> Vec<(u64, String)> {
    let mut writes: BTreeMap<&str, u64> = BTreeMap::new();
    let events = bundle.nodes.values().flat_map(|node| &node.events);
    for event in
        events.filter(|event| event.event == node::CopyKept::NAME && window.has(event.time))
    {
        if let Some(key) = &event.key {
            *writes.entry(key).or_default() += 1;
        }
    }
    let mut weights: Vec<u64> = writes.into_values().collect();
    weights.sort_unstable_by(|a, b| b.cmp(a));
    if weights.is_empty() {
        // There were only reads.
        weights = vec![1; 10];
    }
    weights.truncate(KEYS_MAX);
    let numbered = (1..).zip(weights);
    numbered.map(|(at, weight): (u32, u64)| (weight, format!("b/k{at}"))).collect()
}
