//! Reads the evidence about packets and limits.

use std::collections::{BTreeMap, BTreeSet};

use starling_world::trace::{Event, Trace};

use crate::events::world::{self, Label};
use crate::events::{match_event, node};
use crate::evidence::Evidence;
use crate::evidence::network::{Incident, Layout, Network};
use crate::evidence::{Disturbance, Effect, History, Words};
use crate::machine::{ClientNo, Machine, NodeNo};
use crate::plan::ClusterPlan;

/// TCP's first retransmission timeout. It doubles with each further loss.
const RETRANSMIT_NS: u64 = 200_000_000;

/// A packet that takes longer is as good as lost: a ping or a connection attempt may time out.
const PING_NS: u64 = 500_000_000;

/// The longest effect of a loss: a connection attempt of 1 s fails, and the next follows in 2 s.
const RECONNECT_NS: u64 = 3_500_000_000;

/// The time until a silent connection is given up: a handshake has 5 s, and a ping less.
const NOTICED_NS: u64 = 5_000_000_000;

pub(super) fn read(plan: &ClusterPlan, trace: &Trace, observed: &mut Evidence) {
    let words = Words::of(plan, &observed.history.keys);
    let layout = layout(plan, &observed.history);
    let network = &mut observed.network;
    let mut starting = BTreeMap::new();
    // The starts that have reserved their epochs, and when.
    let mut reserved = BTreeMap::new();
    let mut lost_gossip = Vec::new();
    for event in trace.events() {
        let Some(at) = machine(plan, event.process.machine.number()) else { continue };
        let at_ns = event.at_ns;
        match_event!(event.packed(), {
            world::PacketDelayed { route: (to, _), transit_ns } => {
                let Some(to) = machine(plan, to) else { continue };
                if transit_ns > PING_NS {
                    network.add(Incident::Loss(at, to), at_ns, at_ns + transit_ns + RECONNECT_NS);
                }
                network.add(Incident::Delay(at, to), at_ns, at_ns + transit_ns);
            },
            world::PacketLost { route: (to, _), label } => {
                let Some(to) = machine(plan, to) else { continue };
                add_loss(network, &layout, (at, to), at_ns, label);
            },
            world::PacketOverMtu { route: (to, _), label } => {
                let Some(to) = machine(plan, to) else { continue };
                if label.sort == Label::DATAGRAM {
                    let fault = Effect::LinkBad.on_link(at, to);
                    lost_gossip.push(Disturbance { fault, start_ns: at_ns, end_ns: at_ns });
                } else {
                    // No retransmission passes either, so the connection is silent from now on.
                    network.add(Incident::Loss(at, to), at_ns, at_ns + NOTICED_NS + RECONNECT_NS);
                }
            },
            world::MiddleboxReset { peer } => add_break(network, plan, at, peer, at_ns, 0),
            world::MiddleboxClosed { peer } => add_break(network, plan, at, peer, at_ns, 0),
            world::MiddleboxDropped { peer } => {
                add_break(network, plan, at, peer, at_ns, NOTICED_NS);
            },
            world::MiddleboxStalled { peer } => {
                add_break(network, plan, at, peer, at_ns, NOTICED_NS);
            },
            world::AddressChanged => {
                let Machine::Node(node) = at else { continue };
                network.add(Incident::Moved(node), at_ns, at_ns);
            },
            // Until it misses the old process, it ignores the gossip of the new one.
            node::NewAddressRefused { member } => {
                if let Some(&member) = words.nodes.get(&member.0)
                    && network.has(Incident::Moved(member), 0, at_ns)
                {
                    let fault = Effect::LinkBad.on_link(member, at);
                    lost_gossip.push(Disturbance { fault, start_ns: at_ns, end_ns: at_ns });
                }
            },
            world::ProcessStart => {
                let Machine::Node(node) = at else { continue };
                if let Some((from_ns, to_ns)) = reserved.remove(&node) {
                    network.add(Incident::Starting(node), from_ns, to_ns);
                }
                starting.entry(node).or_insert(at_ns);
            },
            // This is the last step of a start of the last release.
            node::EpochsReserved => {
                let Machine::Node(node) = at else { continue };
                let Some(from_ns) = starting.remove(&node) else { continue };
                reserved.insert(node, (from_ns, at_ns));
            },
            node::WitnessesAsked => {
                let Machine::Node(node) = at else { continue };
                let Some((from_ns, _)) = reserved.remove(&node) else { continue };
                network.add(Incident::Starting(node), from_ns, at_ns);
            },
            _ => {
                let Machine::Node(node) = at else { continue };
                for incident in incidents(plan, &words, node, event) {
                    network.add(incident, at_ns, at_ns);
                }
            },
        });
    }
    let end_ns = trace.events().last().map_or(0, |event| event.at_ns);
    for (node, (from_ns, to_ns)) in reserved {
        network.add(Incident::Starting(node), from_ns, to_ns);
    }
    for (node, from_ns) in starting {
        network.add(Incident::Starting(node), from_ns, end_ns);
    }
    network.layout = Some(layout);
    observed.disturbances.extend(lost_gossip);
    observed.disturbances.sort_by_key(|d| (d.start_ns, d.end_ns));
}

/// A middlebox has broken a connection of `at` with the machine number `peer`. Its ends know that
/// within `silent_ns`, and then connect again.
fn add_break(
    network: &mut Network,
    plan: &ClusterPlan,
    at: Machine,
    peer: u32,
    at_ns: u64,
    silent_ns: u64,
) {
    if let Some(peer) = machine(plan, peer) {
        network.add(Incident::Loss(peer, at), at_ns, at_ns + silent_ns + RECONNECT_NS);
    }
}

fn add_loss(
    network: &mut Network,
    layout: &Layout,
    link: (Machine, Machine),
    at_ns: u64,
    label: Label,
) {
    let (from, to) = link;
    let loss = Incident::Loss(from, to);
    let stall_ns = match label.sort {
        Label::DATAGRAM => return,
        Label::SYN | Label::SYN_ACK => RECONNECT_NS,
        _ => {
            let before_ns = network.longest(loss, at_ns, at_ns);
            before_ns.map_or(RETRANSMIT_NS, |before_ns| RECONNECT_NS.min(2 * before_ns))
        }
    };
    network.add(loss, at_ns, at_ns + stall_ns + 2 * layout.delay_ns(from, to));
}

/// What an event of `node` reports. No run reaches a default limit, so only lowered limits count.
fn incidents(plan: &ClusterPlan, words: &Words, node: NodeNo, event: &Event) -> Vec<Incident> {
    let limits = &plan.settings;
    match_event!(event.packed(), {
        node::RpcOverloaded if limits.peer_requests_max.is_some() => {
            vec![Incident::PeerRequests(node)]
        },
        node::RpcQueueFull { peer } if limits.peer_queue_bytes.is_some() => {
            Vec::from_iter(words.nodes.get(&peer.0).map(|peer| Incident::PeerQueue(node, *peer)))
        },
        node::HintRefused if limits.hint_bytes_max.is_some() => vec![Incident::HintBytes(node)],
        node::KeptWriteRefused if limits.hint_bytes_max.is_some() => {
            vec![Incident::UnverifiedBytes(node)]
        },
        node::PlaceholderSilent { member } => {
            Vec::from_iter(words.nodes.get(&member.0).map(|other| Incident::Unheard(node, *other)))
        },
        node::RareBackgroundFull => vec![Incident::Background(node)],
        _ => Vec::new(),
    })
}

/// The node or client with this number in the world. The observer is the last client.
fn machine(plan: &ClusterPlan, number: u32) -> Option<Machine> {
    let nodes = plan.nodes.len() as u32;
    if number <= nodes {
        return (number > 0).then_some(Machine::Node(NodeNo(number)));
    }
    let client = ClientNo(number - nodes);
    (client <= plan.observer()).then_some(Machine::Client(client))
}

fn layout(plan: &ClusterPlan, history: &History) -> Layout {
    // The times of a plan count from the moment when all nodes were ready.
    let first_ms = plan.operations.iter().map(|op| op.at_ms).min().unwrap_or(0);
    let first_ns = history.ops.first().map_or(0, |op| op.start_ns);
    let with_data: BTreeSet<u32> =
        plan.owners().iter().map(|owner| plan.nodes[owner.index()].datacenter).collect();
    let mut factors: BTreeMap<u32, BTreeSet<u32>> = BTreeMap::new();
    for at in plan.nodes.iter().map(|node| node.datacenter) {
        let first = if with_data.contains(&at) { plan.settings.replicas } else { 0 };
        factors.entry(at).or_default().insert(first);
    }
    for change in &plan.changes {
        let at = change.datacenter.or(with_data.first().copied()).unwrap_or(1);
        factors.entry(at).or_default().extend(change.copies);
    }
    Layout {
        nodes: plan.nodes.clone(),
        links: plan.links,
        read_level: plan.settings.read_quorum,
        write_level: plan.settings.write_quorum,
        factors,
        ready_ns: first_ns.saturating_sub(first_ms * 1_000_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::StoreFault;
    use crate::run::{Keeping, run_version};

    #[test]
    fn a_move_excuses_only_a_node_that_had_not_missed_the_old_process() {
        let file = include_str!("../../../../../../seeds/node-moves-while-its-peer-is-paused.json");
        let mut plan = ClusterPlan::from_json(file).unwrap();
        let bad_links = |plan: &ClusterPlan| -> BTreeSet<(Machine, Machine)> {
            let evidence = run_version(plan, Keeping::Nothing, None).remains.driven.evidence;
            evidence.disturbances.iter().filter_map(|d| d.fault.broken_link()).collect()
        };
        assert_eq!(bad_links(&plan), [(NodeNo(1).into(), NodeNo(2).into())].into());
        plan.faults.retain(|fault| fault.what.name() == "new_address");
        plan.faults[0].for_ms = 15_000;
        assert_eq!(bad_links(&plan), [].into());
    }

    #[test]
    fn a_wrong_mtu_excuses_only_the_traffic_that_it_has_dropped() {
        let file = include_str!("../../../../../../seeds/may-stop-behind-a-wrong-mtu.json");
        let mut plan = ClusterPlan::from_json(file).unwrap();
        let first = plan.faults.iter().position(|one| one.what.name() == "mtu_black_hole").unwrap();
        for (bytes, drops_values, drops_gossip) in
            [(100_000, false, false), (1_400, true, false), (10, true, true)]
        {
            plan.faults[first].what = StoreFault::MtuBlackHole { node: NodeNo(1), bytes };
            let run = run_version(&plan, Keeping::Nothing, None);
            let evidence = &run.remains.driven.evidence;
            let is_excused =
                |from, to| evidence.link_disturbed(NodeNo(from), NodeNo(to), 0, u64::MAX);
            assert_eq!(is_excused(2, 1), drops_values, "{bytes} bytes");
            assert!(!is_excused(2, 3), "{bytes} bytes");
            let may_seem_down =
                evidence.disturbances.iter().any(|d| d.fault.broken_link().is_some());
            assert_eq!(may_seem_down, drops_gossip, "{bytes} bytes");
        }
    }

    #[test]
    fn a_broken_connection_excuses_its_own_link_until_the_reconnect() {
        let file = include_str!("../../../../../../seeds/connection-is-dropped-in-silence.json");
        let mut plan = ClusterPlan::from_json(file).unwrap();
        let reset = r#"{"connection_reset":{"node":"n1","clients":false,"share_ppm":0}}"#;
        let reset: StoreFault = serde_json::from_str(reset).unwrap();
        let first = plan.faults.iter().position(|one| one.what.name() == "idle_drop").unwrap();
        for (what, expected_ms) in [(plan.faults[first].what.clone(), 8_500), (reset, 3_500)] {
            plan.faults[first].what = what;
            let run = run_version(&plan, Keeping::Nothing, None);
            let network = &run.remains.driven.evidence.network;
            let excused_ms = |from: u32, to: u32| {
                let loss = Incident::Loss(NodeNo(from).into(), NodeNo(to).into());
                let spans = network.overlapping(loss, 0, u64::MAX);
                spans.map(|(from_ns, to_ns)| (to_ns - from_ns) / 1_000_000).max()
            };
            assert_eq!(excused_ms(1, 2).max(excused_ms(2, 1)), Some(expected_ms));
            assert_eq!(excused_ms(2, 3).max(excused_ms(3, 2)), None);
        }
    }
}
