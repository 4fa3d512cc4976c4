//! Adds the bad links that follow from a lost address.
//!
//! A node that has moved or got another directory needs DNS, so a fault that hits one of its
//! lookups hits all its links. Two nodes that have lost each other's addresses need a seed node.
//! These links extend no bound of the healthy core, which checks that all find each other again.

use starling_world::trace::Trace;

use crate::events::{match_event, world};
use crate::history::{Disturbance, Effect, Health, Process};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::network::Incident;
use crate::plan::Scenario;

/// From the end of a lookup to the next one: a pause and a tick of 1 s each, by a slow clock.
const RETRY_NS: u64 = 2_300_000_000;

pub(super) fn read(plan: &Scenario, trace: &Trace, observed: &mut Observed) {
    for event in trace.events() {
        let lookup_ms = match_event!(event.packed(), {
            world::LookupFailed | world::LookupStale => 0,
            world::LookupDelayed { ms } => ms,
            _ => continue,
        });
        let (node, at_ns) = (NodeNo(event.process.machine.number()), event.at_ns);
        if has_moved(observed, node, at_ns) || is_replaced(observed, node, at_ns) {
            for peer in plan.node_numbers().into_iter().filter(|peer| *peer != node) {
                add_bad_link(
                    observed,
                    [node, peer],
                    at_ns,
                    at_ns + lookup_ms * 1_000_000 + RETRY_NS,
                );
            }
        }
    }
    let processes = observed.membership.as_ref().map(|all| all.processes.clone());
    for Process { node, start_ns, .. } in processes.unwrap_or_default() {
        for peer in plan.node_numbers().into_iter().filter(|peer| *peer != node) {
            if let Some(end_ns) = apart_until(plan, observed, [node, peer], start_ns) {
                add_bad_link(observed, [node, peer], start_ns, end_ns);
            }
        }
    }
    observed.disturbances.sort_by_key(|d| (d.start_ns, d.end_ns));
}

/// When the two first saw each other after `start_ns`, if only seed nodes with faults could help.
fn apart_until(
    plan: &Scenario,
    observed: &Observed,
    pair: [NodeNo; 2],
    start_ns: u64,
) -> Option<u64> {
    let has_no_names = plan.extras.names.is_some_and(|names| names.advertise_address);
    let may_lack = |node: NodeNo, peer: NodeNo| {
        // The address of a proxy is never saved.
        let is_lost = is_replaced(observed, node, start_ns)
            || has_no_names && has_moved(observed, peer, start_ns)
            || plan.nodes[peer.index()].proxy;
        is_lost && !plan.seeds_of(node).contains(&peer)
    };
    if !may_lack(pair[0], pair[1]) || !may_lack(pair[1], pair[0]) {
        return None;
    }
    let members = observed.membership.as_ref()?;
    let mut ups = members.beliefs.iter().filter(|b| b.state == Health::Up && b.at_ns > start_ns);
    let meeting = ups.find(|b| pair.contains(&b.observer) && pair.contains(&b.subject));
    let end_ns = meeting.map_or(members.end_ns, |belief| belief.at_ns);
    let is_hidden = |seed: NodeNo| {
        observed.disturbances.iter().filter(|d| d.overlaps(start_ns, end_ns)).any(|d| {
            let cuts = |node: &NodeNo| d.fault.hits_link((*node).into(), seed.into());
            d.fault.hits(seed.into()) || d.fault.broken_link().is_some() && pair.iter().any(cuts)
        })
    };
    pair.iter().any(|node| plan.seeds_of(*node).into_iter().all(is_hidden)).then_some(end_ns)
}

fn has_moved(observed: &Observed, node: NodeNo, at_ns: u64) -> bool {
    observed.network.has(Incident::Moved(node), 0, at_ns)
}

fn is_replaced(observed: &Observed, node: NodeNo, at_ns: u64) -> bool {
    observed.replacements(node).any(|d| d.end_ns <= at_ns && !observed.is_removal(node, d.end_ns))
}

/// Adds both directions, or extends them if they are bad already.
fn add_bad_link(observed: &mut Observed, [one, other]: [NodeNo; 2], start_ns: u64, end_ns: u64) {
    for fault in [Effect::LinkBad.on_link(one, other), Effect::LinkBad.on_link(other, one)] {
        let mut known = observed.disturbances.iter_mut();
        match known.rfind(|d| d.fault == fault && d.overlaps(start_ns, start_ns)) {
            Some(earlier) => earlier.end_ns = earlier.end_ns.max(end_ns),
            None => observed.disturbances.push(Disturbance { fault, start_ns, end_ns }),
        }
    }
}
