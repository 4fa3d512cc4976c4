//! Draws names, addresses that change or are reused, faults of DNS, and wrong MTUs.

use starling_harness::plan::{self as common, Plan as _, draw};

use super::FAULTS_MS;
use crate::dice::Die;
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::plan::extras::{Names, Neighbor};

pub(super) fn names(plan: &mut ClusterPlan, rng: &mut Die) {
    plan.names = Some(Names { advertise_address: rng.chance(30), dual_stack: rng.chance(40) });
}

/// Nodes return at other addresses, now and then all at once.
pub(super) fn moves(plan: &mut ClusterPlan, rng: &mut Die) {
    let nodes = plan.node_numbers();
    for _ in 0..rng.within(1, 3) {
        let times = draw::times(rng, FAULTS_MS, nodes.len(), "new_address");
        let count = if rng.chance(15) { nodes.len() } else { 1 };
        for node in rng.sample(&nodes, count) {
            add(plan, rng, "new_address", node, times);
        }
    }
}

/// Lookups matter when connections are made again, so most of these begin with another fault.
pub(super) fn dns(plan: &mut ClusterPlan, rng: &mut Die) {
    if plan.names.is_none() {
        return;
    }
    let nodes = plan.node_numbers();
    let mut others = Vec::new();
    for fault in plan.faults() {
        if let common::At::Ms(at_ms @ ..FAULTS_MS) = fault.at {
            others.push((at_ms, fault.for_ms));
        }
    }
    for _ in 0..rng.within(1, 3) {
        let kind = rng.pick(&["slow_dns", "dns_down", "stale_dns"]);
        let mut times = draw::times(rng, FAULTS_MS, nodes.len(), kind);
        if !others.is_empty() && rng.chance(70) {
            let (at_ms, for_ms) = rng.pick(&others);
            times = (at_ms, for_ms + rng.within(1_000, 25_000));
        }
        let count = 1 + rng.index(nodes.len());
        for node in rng.sample(&nodes, count) {
            add(plan, rng, kind, node, times);
        }
    }
}

pub(super) fn neighbor(plan: &mut ClusterPlan, rng: &mut Die) {
    let movers = plan.movers();
    if !movers.is_empty() {
        plan.neighbor = Some(Neighbor { node: rng.pick(&movers), wiped: rng.chance(40) });
    }
}

/// A storage node gets no large packets for long, and an operator looks.
pub(super) fn black_hole(plan: &mut ClusterPlan, rng: &mut Die) {
    if plan.nodes.len() < 2 {
        return;
    }
    let times = (rng.within(500, FAULTS_MS / 2), rng.within(10_000, FAULTS_MS));
    let node = rng.pick(&plan.owners());
    add(plan, rng, "mtu_black_hole", node, times);
    inspections(plan, rng);
}

pub(super) fn inspections(plan: &mut ClusterPlan, rng: &mut Die) {
    plan.inspect_every_ms = Some(rng.within(300, 2_000));
}

fn add(
    plan: &mut ClusterPlan,
    rng: &mut Die,
    kind: &str,
    node: NodeNo,
    (at_ms, for_ms): (u64, u64),
) {
    let what = draw::kind(rng, &plan.node_numbers(), plan.zones(), kind, node);
    plan.add_uncut(at_ms, for_ms.min(FAULTS_MS - at_ms), what);
}
