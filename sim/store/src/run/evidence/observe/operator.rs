//! Reads the evidence about operators' commands and access.

use std::collections::{BTreeMap, BTreeSet};

use starling_world::trace::Trace;

use crate::events::{match_event, node, operator};
use crate::evidence::Evidence;
use crate::evidence::operator::{MayStop, Placement, Probe, Purpose, Token};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::plan::extras::Adjustment;

pub(super) fn read(plan: &ClusterPlan, trace: &Trace, observed: &mut Evidence) {
    let (operator, settings) = (&mut observed.operator, &plan.settings);
    operator.access = plan.access;
    operator.replicas = settings.replicas as u8;
    operator.default_need =
        settings.count(settings.read_quorum).max(settings.count(settings.write_quorum)) as u8;
    operator.wanted_ring = wanted_ring(plan);
    if let [only] = &plan.changes[..] {
        operator.lost.clone_from(&only.lost);
    }
    // Probes go one after the other, and so do `may-stop` requests.
    let (mut probe, mut may_stop) = (None, None);
    // A commit that fails may still take effect, so these spare nodes may be in the ring.
    let mut asked_spares = BTreeSet::new();
    for event in trace.events() {
        let end_ns = event.at_ns;
        let response = |node, back_ns| {
            may_stop.map(|(asked, start_ns)| MayStop { node, asked, start_ns, end_ns, back_ns })
        };
        match_event!(event.packed(), {
            operator::AccessProbe { token, purpose } => {
                probe = Some((Token::ALL[token], Purpose::ALL[purpose], event.at_ns));
            },
            operator::AccessResponse { node, status } => {
                let Some((token, purpose, start_ns)) = probe else { continue };
                let status = status as u16;
                operator.probes.extend([Probe { node, token, purpose, start_ns, end_ns, status }]);
            },
            operator::ClientGlobal { op } => operator.global.extend([op]),
            operator::FinalOwner { node, placement: (zone, vnodes) } => {
                operator.final_ring.insert(node, Placement { zone, vnodes });
                if asked_spares.contains(&node) {
                    operator.wanted_ring.insert(node, configured(plan, node));
                }
            },
            operator::RingSpareAsked { node } => asked_spares.extend([node]),
            operator::RingSpareAdded { node } => {
                operator.wanted_ring.insert(node, configured(plan, node));
            },
            // The recovery ends with the ring of the plan.
            operator::DisasterRecovered => {
                asked_spares.clear();
                operator.wanted_ring = wanted_ring(plan);
            },
            operator::FinalVoter { node } => operator.final_voters.extend([node]),
            node::LogStalled | node::LogRecovered => {
                let node = NodeNo(event.process.machine.number());
                operator.stalls.push((node, end_ns, event.kind == node::LogStalled::NAME));
            },
            operator::NeighborArrived { node } => operator.displaced = Some(node),
            operator::NeighborStopped => operator.contacts.push((end_ns, "stopped".to_owned())),
            operator::NeighborMixed { members, keys } => {
                let what = format!("knew {members} members and {keys} keys of this one");
                operator.contacts.push((end_ns, what));
            },
            operator::LossClaimed { partitions } => operator.loss_claimed = Some(partitions),
            operator::MayStopRequest { asked } => may_stop = Some((asked, event.at_ns)),
            operator::MayStopNo { node } => operator.may_stops.extend(response(node, None)),
            operator::MayStopYes { node, back_ns } => {
                operator.may_stops.extend(response(node, Some(back_ns)));
            },
            _ => {},
        });
    }
}

/// A node joins with the weight and zone of its own file.
fn configured(plan: &ClusterPlan, node: NodeNo) -> Placement {
    Placement { vnodes: plan.settings.vnodes, zone: plan.nodes[node.index()].zone }
}

/// The storage nodes after all changes of the plan.
pub(crate) fn wanted_ring(plan: &ClusterPlan) -> BTreeMap<NodeNo, Placement> {
    let placed = |node: &NodeNo| (*node, configured(plan, *node));
    let mut ring: BTreeMap<_, _> = plan.owners().iter().map(placed).collect();
    for change in &plan.changes {
        ring.retain(|node, _| !change.leaving().any(|leaving| leaving == node));
        ring.extend(change.join.iter().map(placed));
        for option in plan.options_of(change) {
            ring.entry(option.node).and_modify(|placement| match option.what {
                Adjustment::Weight(vnodes) => placement.vnodes = vnodes,
                Adjustment::Zone(zone) => placement.zone = zone,
                Adjustment::Replace(_) => {}
            });
        }
    }
    ring
}

#[cfg(test)]
mod tests {
    use starling_world::{Config, trace};

    use super::*;

    #[test]
    fn the_final_ring_has_an_idle_spare_only_as_its_commit_allows() {
        let spare = NodeNo(6);
        let asked = operator::RingSpareAsked { node: spare }.pack();
        let added = operator::RingSpareAdded { node: spare }.pack();
        let recovered = operator::DisasterRecovered { ring: 1, digest: 1 }.pack();
        let in_ring = operator::FinalOwner { node: spare, placement: (1, 8) }.pack();
        for (story, events, is_right) in [
            ("it joins unasked", vec![in_ring], false),
            ("a failed commit has no effect", vec![asked], true),
            ("a failed commit takes effect", vec![asked, in_ring], true),
            ("an acked commit has no effect", vec![asked, added], false),
            ("an acked commit takes effect", vec![asked, added, in_ring], true),
            ("a recovery takes it out", vec![asked, added, recovered], true),
            ("a recovery leaves it in", vec![asked, added, recovered, in_ring], false),
        ] {
            let file = include_str!("../../../../../../seeds/operator-lets-a-spare-node-join.json");
            let plan = ClusterPlan::from_json(file).unwrap();
            let config = Config { seed: 1, wall_start_ms: 0, keep_trace: trace::Keep::All };
            let run =
                starling_world::run(config, async { events.into_iter().for_each(trace::add) });
            let mut observed = Evidence::default();
            read(&plan, &run.trace, &mut observed);
            let (wanted, found) = (&observed.operator.wanted_ring, &observed.operator.final_ring);
            assert_eq!(wanted.get(&spare) == found.get(&spare), is_right, "{story}");
        }
    }
}
