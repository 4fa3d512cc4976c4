//! Adds the bad links that follow from a lost address.
//!
//! A node that has moved or got another directory needs DNS until it has settled, so a fault that
//! hits one of its lookups hits all its links. Two nodes that have lost each other's addresses need
//! a seed node.
//!
//! These links extend no bound of the healthy core, which checks that all find each other again.

use std::collections::BTreeMap;
use std::ops::Range;

use starling_world::trace::Trace;

use crate::events::{match_event, world};
use crate::evidence::Evidence;
use crate::evidence::calm::has_calm;
use crate::evidence::network::Incident;
use crate::evidence::{Disturbance, Effect, Health, Process};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

/// From the end of a lookup to the next one: a pause and a tick of 1 s each, by a slow clock.
const RETRY_NS: u64 = 2_300_000_000;
/// A node that has served for so long with good DNS has found its peers, and saved their addresses.
const SETTLED_NS: u64 = 5_000_000_000;

pub(super) fn read(plan: &ClusterPlan, trace: &Trace, observed: &mut Evidence) {
    for (node, waits) in dns_waits(trace, observed) {
        for wait in waits {
            for peer in plan.node_numbers().into_iter().filter(|peer| *peer != node) {
                add_bad_link(observed, [node, peer], wait.start, wait.end);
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

/// The end of the last time for which a lookup has held a node up, in a run that still goes on and
/// has had these `effects`.
pub(crate) fn dns_awaited_until(
    plan: &ClusterPlan,
    trace: &Trace,
    effects: Vec<Disturbance>,
) -> Option<u64> {
    let mut observed = Evidence { disturbances: effects, ..Evidence::default() };
    super::network::read(plan, trace, &mut observed);
    dns_waits(trace, &observed).into_values().flatten().map(|wait| wait.end).max()
}

/// The times for which a faulty lookup has held up each node that needed it.
fn dns_waits(trace: &Trace, observed: &Evidence) -> BTreeMap<NodeNo, Vec<Range<u64>>> {
    let mut waits: BTreeMap<NodeNo, Vec<Range<u64>>> = BTreeMap::new();
    for event in trace.events() {
        let lookup_ms = match_event!(event.packed(), {
            world::LookupFailed | world::LookupStale => 0,
            world::LookupDelayed { ms } => ms,
            _ => continue,
        });
        let (node, at_ns) = (NodeNo(event.process.machine.number()), event.at_ns);
        let own = waits.entry(node).or_default();
        if needs_dns(observed, node, own, at_ns) {
            own.push(at_ns..at_ns + lookup_ms * 1_000_000 + RETRY_NS);
        }
    }
    waits
}

/// True if `node` has not settled since its last move or new directory. `waits` are the times for
/// which its earlier lookups held it up.
fn needs_dns(observed: &Evidence, node: NodeNo, waits: &[Range<u64>], at_ns: u64) -> bool {
    let own = |incident| observed.network.overlapping(incident, 0, at_ns);
    let moves = own(Incident::Moved(node)).map(|(moved_ns, _)| moved_ns);
    let Some(lost_ns) = moves.chain(replaced_ns(observed, node, at_ns)).max() else { return false };
    let mut faults = waits.to_vec();
    faults.extend(own(Incident::Starting(node)).map(|(from_ns, to_ns)| from_ns..to_ns));
    for d in observed.disturbances.iter().filter(|d| d.fault.hits(node.into())) {
        faults.push(d.start_ns..d.end_ns);
    }
    !has_calm(faults, SETTLED_NS, lost_ns..at_ns)
}

/// When the two first saw each other after `start_ns`, if only seed nodes with faults could help.
fn apart_until(
    plan: &ClusterPlan,
    observed: &Evidence,
    pair: [NodeNo; 2],
    start_ns: u64,
) -> Option<u64> {
    let has_no_names = plan.names.is_some_and(|names| names.advertise_address);
    let may_lack = |node: NodeNo, peer: NodeNo| {
        // The address of a proxy is never saved.
        let is_lost = replaced_ns(observed, node, start_ns).is_some()
            || has_no_names && observed.network.has(Incident::Moved(peer), 0, start_ns)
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

/// When `node` last got another directory, up to `at_ns`.
fn replaced_ns(observed: &Evidence, node: NodeNo, at_ns: u64) -> Option<u64> {
    let ends = observed.replacements(node).map(|d| d.end_ns);
    ends.filter(|ns| *ns <= at_ns && !observed.is_removal(node, *ns)).max()
}

/// Adds both directions, or extends them if they are bad already.
fn add_bad_link(observed: &mut Evidence, [one, other]: [NodeNo; 2], start_ns: u64, end_ns: u64) {
    for fault in [Effect::LinkBad.on_link(one, other), Effect::LinkBad.on_link(other, one)] {
        let mut known = observed.disturbances.iter_mut();
        match known.rfind(|d| d.fault == fault && d.overlaps(start_ns, start_ns)) {
            Some(earlier) => earlier.end_ns = earlier.end_ns.max(end_ns),
            None => observed.disturbances.push(Disturbance { fault, start_ns, end_ns }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use starling_world::{Config, machine, time, trace};

    use super::*;
    use crate::events::node;

    const S: u64 = 1_000_000_000;

    fn during(what: Effect, node: u32, from_s: u64, to_s: u64) -> Disturbance {
        Disturbance { fault: what.on(NodeNo(node)), start_ns: from_s * S, end_ns: to_s * S }
    }

    #[test]
    fn a_node_needs_dns_from_a_move_or_a_new_directory_until_it_has_served_for_5_s() {
        let (mut run, node) = (Evidence::default(), NodeNo(1));
        run.network.add(Incident::Moved(node), 10 * S, 10 * S);
        run.network.add(Incident::Starting(node), 10 * S, 11 * S);
        run.disturbances =
            vec![during(Effect::RolledBack, 1, 0, 30), during(Effect::Paused, 1, 34, 35)];
        let waits = [15 * S..17 * S, 50 * S..51 * S];
        let needy = (0..60).filter(|s| needs_dns(&run, node, &waits, s * S));
        assert_eq!(Vec::from_iter(needy), Vec::from_iter((10..22).chain(30..40)));
    }

    #[test]
    fn an_operator_waits_only_for_a_lookup_that_a_node_needs() {
        for (is_wiped, lookup_s, waits) in [(true, 4, true), (true, 6, false), (false, 4, false)] {
            let plan =
                ClusterPlan::from_json(include_str!("../../../../model/src/plan/canonical.json"))
                    .unwrap();
            let config = Config { seed: 1, wall_start_ms: 0, keep_trace: trace::Keep::All };
            starling_world::run(config, async move {
                machine::start(machine::add("n1", [10, 0, 0, 1]), move || async move {
                    trace::emit(node::EpochsReserved::NAME, 0, 0);
                    time::sleep(Duration::from_secs(lookup_s)).await;
                    trace::emit(world::LookupFailed::NAME, 0, 0);
                });
                time::sleep(Duration::from_secs(10)).await;
                let effects = Vec::from_iter(is_wiped.then(|| during(Effect::RolledBack, 1, 0, 0)));
                let until_ns = trace::so_far(|trace| dns_awaited_until(&plan, trace, effects));
                assert_eq!(until_ns.map(|ns| ns / S), waits.then_some(6), "{is_wiped} {lookup_s}");
            });
        }
    }

    #[test]
    fn two_empty_nodes_are_apart_only_while_their_seed_has_a_fault() {
        let mut plan =
            ClusterPlan::from_json(include_str!("../../../../model/src/plan/canonical.json"))
                .unwrap();
        plan.founding = serde_json::from_str(r#"{"seeds":["n3"]}"#).unwrap();
        for (wiped, seed_back_s, is_apart) in [(2, 11, true), (2, 9, false), (1, 11, false)] {
            let mut run = Evidence::default();
            run.membership.get_or_insert_default().end_ns = 20 * S;
            run.disturbances = vec![during(Effect::Down, 3, 0, seed_back_s)];
            run.disturbances.extend((1..=wiped).map(|at| during(Effect::RolledBack, at, 0, 10)));
            let until_ns = apart_until(&plan, &run, [NodeNo(1), NodeNo(2)], 10 * S);
            assert_eq!(until_ns.is_some(), is_apart, "{wiped} {seed_back_s}");
        }
    }
}
