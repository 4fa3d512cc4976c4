//! Draws the parts that a `Plan` has no place for: access tokens, commands and further clients.

use starling_harness::plan as common;

use super::FAULTS_MS;
use super::cluster::OWNER;
use crate::dice::Die;
use crate::machine::NodeNo;
use crate::plan::access::Access;
use crate::plan::extras::{Adjustment, Bulk, ChangeOption, Crowd, Registers, Stop};
use crate::plan::fault::SHORT_IO;
use crate::plan::{At, ClusterPlan, Level, NodePlan, PlannedFault, RingChange, StoreFault};

pub(super) fn crowd(plan: &mut ClusterPlan, rng: &mut Die) {
    plan.crowd = Crowd::fits(plan)
        .then(|| Crowd { watchers: rng.within(2, 8) as u32, writers: rng.pick(&[8, 32, 128]) });
}

/// After a ring change it compares little. Other plans must meet a new cluster with their faults.
pub(super) fn checkup(plan: &mut ClusterPlan, rng: &mut Die) {
    plan.checkup = rng.chance(if plan.changes.is_empty() { 85 } else { 30 });
}

pub(super) fn registers(plan: &mut ClusterPlan, rng: &mut Die) {
    plan.registers = Some(Registers {
        clients: rng.within(2, 4) as u32,
        keys: rng.pick(&[1, 2, 4, 4, 8, 12]),
        every_ms: rng.within(150, 450),
        bulk: rng.pick(&[None, None, None, Some(Bulk::Past), Some(Bulk::Ahead)]),
        ttl_percent: None,
        during_ms: None,
    });
}

/// Nodes restart with smaller memtables, so that their logs fill several.
pub(super) fn long_log(plan: &mut ClusterPlan, rng: &mut Die) {
    let engine = plan.settings.engine;
    plan.first_memtable_bytes = engine.map(|engine| engine.memtable_bytes * rng.within(6, 24));
}

pub(super) fn client_options(plan: &mut ClusterPlan, rng: &mut Die) {
    let waiting = plan.operations.iter().find(|op| op.after_ms > Some(0)).map(|op| op.client);
    plan.creation_clients.extend(waiting.filter(|_| rng.chance(20)));
    plan.prefix_listings = rng.chance(50);
    plan.formed_batches = plan.clients.iter().any(|client| client.together_max() > 1);
}

/// Short reads and writes exempt nothing, so a run with them still counts as calm.
pub(super) fn short_io(plan: &mut ClusterPlan, rng: &mut Die) {
    let what = common::draw::kind(rng, &plan.node_numbers(), 1, SHORT_IO, NodeNo(1));
    let (id, for_ms) = (plan.next_fault_id(), plan.length.faults_ms);
    plan.faults.push(PlannedFault::new(id, At::Ms(0), for_ms, what.into()));
}

/// Nodes keep their default, so the sloppy requests must say that they are. Only batches change
/// their kind.
pub(super) fn strict_by_default(plan: &mut ClusterPlan, _: &mut Die) {
    plan.strict_by_default = true;
    for operation in &mut plan.operations {
        operation.sloppy = if operation.sloppy == Some(false) { None } else { Some(true) };
    }
}

/// The nodes of the first change join by themselves. They may leave, and then do so again.
pub(super) fn autojoin(plan: &mut ClusterPlan, rng: &mut Die) {
    let Some(first) = plan.changes.first().cloned() else { return };
    // A node that has left would join again after a restart.
    if plan.changes.iter().flat_map(RingChange::leaving).any(|node| first.join.contains(node)) {
        return;
    }
    plan.autojoin_s = Some(rng.within(2, 6));
    if plan.changes.len() == 1 && plan.datacenters() == 1 && rng.chance(60) {
        let (at_ms, leave) = (first.at_ms + rng.within(1, 4_000), first.join.clone());
        plan.changes.push(RingChange { at_ms, join: Vec::new(), leave, ..first.clone() });
        plan.changes.push(RingChange { at_ms: at_ms + 1, ..first });
    }
}

pub(super) fn global_level(plan: &mut ClusterPlan, rng: &mut Die) {
    if plan.datacenters() > 1 {
        let mut clients = plan.client_numbers();
        clients.retain(|client| client.0 == 1 || rng.chance(60));
        for op in plan.operations.iter_mut().filter(|op| clients.contains(&op.client)) {
            if !op.action.is_listing() && rng.chance(50) {
                op.level = Some(Level::Each);
            }
        }
        plan.global_clients = clients;
    }
}

/// Asks for some changes in which one node goes and another joins with `--replace`.
pub(super) fn replacements(plan: &mut ClusterPlan, rng: &mut Die) {
    let replacement = |change: &RingChange| {
        // `--replace` removes a node that is down, and with it the writes that it alone has.
        let stays_up = |node: &&NodeNo| {
            plan.core().contains(node)
                && plan.stops.iter().all(|stop| stop.node != **node)
                && !plan.faults.iter().any(|fault| may_hide(fault, **node))
        };
        let node = *change.remove.first().or_else(|| change.leave.iter().find(stays_up))?;
        let new = *plan.split(&change.join, plan.nodes[node.index()].datacenter).0.first()?;
        let option = ChangeOption { at_ms: change.at_ms, node, what: Adjustment::Replace(new) };
        (change.remove.is_empty() || rng.chance(40)).then_some(option)
    };
    let options: Vec<_> = plan.changes.iter().filter_map(replacement).collect();
    plan.change_options.extend(options);
}

/// True if `fault` may make others take `node` for down.
fn may_hide(fault: &PlannedFault, node: NodeNo) -> bool {
    let named = fault.what.nodes();
    named.is_empty() || named.contains(&node) || matches!(fault.what, StoreFault::Partition { .. })
}

pub(super) fn access(plan: &mut ClusterPlan, rng: &mut Die) {
    // Probes would take the few places for requests from the clients.
    if plan.settings.requests_in_flight_max.is_some() {
        return;
    }
    let access = Access { expire_s: rng.within(5, 35) as u32, revoke_ms: None, rotate_ms: None };
    (plan.settings.tls, plan.access) = (true, Some(access));
    let revoke_ms = rng.chance(70).then(|| rng.within(1_000, 28_000) as u32);
    let rotate_ms = rng.chance(70).then(|| rng.within(500, 5_000) as u32);
    plan.attempt(|plan| plan.access = Some(Access { revoke_ms, rotate_ms, ..access }));
    if rotate_ms.is_some() {
        // The last request of a pipeline may wait until its token's secret is removed.
        plan.clients.iter_mut().for_each(|client| client.pipeline_max = None);
    }
}

/// Draws a series of stops, in a plan without other incidents.
pub(super) fn stops(plan: &mut ClusterPlan, rng: &mut Die) {
    let is_replacing = |one: &ChangeOption| matches!(one.what, Adjustment::Replace(_));
    if !plan.faults.is_empty()
        || !plan.stops.is_empty()
        || plan.change_options.iter().any(is_replacing)
    {
        return;
    }
    let (nodes, owners) = (plan.node_numbers(), plan.owners());
    // No client uses this proxy, so it is idle.
    let mut proxy = rng.chance(60).then(|| plan.add_node(NodePlan { proxy: true, ..OWNER }));
    let mut at_ms = rng.within(11_000, 20_000);
    while at_ms < FAULTS_MS - 5_000 {
        let among = if rng.chance(80) { &owners } else { &nodes };
        let (node, for_ms) = (rng.pick(among), rng.magnitude(500, 8_000));
        let asked = proxy.take().unwrap_or_else(|| rng.pick(&nodes));
        plan.stops.push(Stop { at_ms, node, asked, for_ms });
        // The next request comes while this node is down, or soon after it is back.
        at_ms += rng.pick(&[for_ms / 2, for_ms]) + rng.magnitude(200, 6_000);
    }
}
