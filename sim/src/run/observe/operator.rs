//! Reads the evidence about operators' commands and access.

use std::collections::BTreeMap;

use starling_world::trace::Trace;

use crate::history::OpId;
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::operator::{MayStop, Placement, Probe, Purpose, Token};
use crate::plan::Scenario;
use crate::plan::extras::Adjustment;

/// The kinds of events that [`read`] needs.
pub(super) const KINDS: &[&str] = &[
    "access_probe",
    "access_response",
    "client_global",
    "final_owner",
    "final_voter",
    "log_recovered",
    "log_stalled",
    "loss_claimed",
    "may_stop_no",
    "may_stop_request",
    "may_stop_yes",
];

pub(super) fn read(plan: &Scenario, trace: &Trace, observed: &mut Observed) {
    let (operator, settings) = (&mut observed.operator, &plan.settings);
    operator.access = plan.extras.access;
    operator.replicas = settings.replicas as u8;
    operator.default_need =
        settings.count(settings.read_quorum).max(settings.count(settings.write_quorum)) as u8;
    operator.wanted_ring = wanted_ring(plan);
    if let [only] = &plan.changes[..] {
        operator.lost.clone_from(&only.lost);
    }
    // Probes go one after the other, and so do `may-stop` requests.
    let (mut probe, mut may_stop) = (None, None);
    for event in trace.events() {
        let (node, end_ns) = (NodeNo(event.a as u32), event.at_ns);
        match event.kind {
            "access_probe" => probe = Some(event),
            "access_response" => operator.probes.extend(probe.map(|sent| Probe {
                node,
                token: Token::ALL[sent.a as usize],
                purpose: Purpose::ALL[sent.b as usize],
                start_ns: sent.at_ns,
                end_ns,
                status: event.b as u16,
            })),
            "client_global" => operator.global.extend([OpId(event.a as u32)]),
            "final_owner" => {
                let placement = Placement { zone: (event.b >> 32) as u32, vnodes: event.b as u32 };
                operator.final_ring.insert(node, placement);
            }
            "final_voter" => operator.final_voters.extend([node]),
            "log_stalled" | "log_recovered" => {
                let node = NodeNo(event.process.machine.number());
                operator.stalls.push((node, end_ns, event.kind == "log_stalled"));
            }
            "loss_claimed" => operator.loss_claimed = Some(event.a),
            "may_stop_request" => may_stop = Some(event),
            "may_stop_no" | "may_stop_yes" => {
                operator.may_stops.extend(may_stop.map(|sent| MayStop {
                    node,
                    asked: NodeNo(sent.b as u32),
                    start_ns: sent.at_ns,
                    end_ns,
                    back_ns: (event.kind == "may_stop_yes").then_some(event.b),
                }))
            }
            _ => {}
        }
    }
}

/// The storage nodes after all changes. A node joins with the weight and zone of its own file.
fn wanted_ring(plan: &Scenario) -> BTreeMap<NodeNo, Placement> {
    let configured = |node: &NodeNo| {
        (*node, Placement { vnodes: plan.settings.vnodes, zone: plan.nodes[node.index()].zone })
    };
    let mut ring: BTreeMap<_, _> = plan.owners().iter().map(configured).collect();
    for change in &plan.changes {
        ring.retain(|node, _| !change.leaving().any(|leaving| leaving == node));
        ring.extend(change.join.iter().map(configured));
        for option in plan.extras.options_of(change) {
            ring.entry(option.node).and_modify(|placement| match option.what {
                Adjustment::Weight(vnodes) => placement.vnodes = vnodes,
                Adjustment::Zone(zone) => placement.zone = zone,
                Adjustment::Replace(_) => {}
            });
        }
    }
    ring
}
