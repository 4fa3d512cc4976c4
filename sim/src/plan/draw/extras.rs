//! Draws what a scenario has beyond [`draw`](super::draw): large clusters, slow WANs, more levels,
//! access tokens and operators' commands. Nodes of the last release need not pass these.

use super::super::access::Access;
use super::super::extras::{Adjustment, ChangeOption, Crowd, Extras, Registers, Stop};
use super::super::{At, Fault, FaultKind, Level, NodePlan, Plan, RingChange};
use super::size::Size;
use super::{FAULTS_MS, Shape, creations, dead_ends, draw_shape, draw_sized, outages, recovery};
use crate::dice::Dice;
use crate::machine::{ClientNo, NodeNo};

/// Draws the extras of `plan`, and fits the plan to them.
pub(in crate::plan) fn draw(plan: &mut Plan) -> Extras {
    let dice = Dice::new(plan.seed);
    let shape = draw_shape(dice);
    let size = Size::draw(dice, shape);
    if size != Size::Usual {
        *plan = draw_sized(plan.seed, size);
    }
    slow_down_wan(dice, plan, size);
    if shape == Shape::Datacenters {
        change_one_datacenter(dice, plan, size);
    } else if shape.changes_copies() {
        vary_requests(dice, plan);
    } else if shape == Shape::Removed && dice.stream("reachable removed", 0, 0).chance(60) {
        // Clients still reach the node that is removed, and it must not serve them stale data.
        for fault in &mut plan.faults {
            if let FaultKind::Isolate { clients, .. } = &mut fault.what {
                *clients = false;
            }
        }
    }
    dead_ends::draw(dice, plan);
    recovery::interrupt(dice, plan);
    let mut change_options = draw_replacements(dice, plan);
    if matches!(shape, Shape::Mixed | Shape::OwnerAway | Shape::Torn) {
        change_options.extend(add_adjustment(dice, plan));
        dead_ends::add_successor(plan);
    }
    let mut die = dice.stream("autojoin", 0, 0);
    // A node that has left would join again after a restart.
    let stay = |first: &RingChange| {
        !plan.changes.iter().flat_map(|change| &change.leave).any(|node| first.join.contains(node))
    };
    let only_joins = plan.changes.first().is_some_and(|first| first.only_joins() && stay(first));
    let autojoins = only_joins && die.chance(30);
    if autojoins && plan.datacenters() == 1 && dice.stream("rejoin", 0, 0).chance(60) {
        add_rejoin(dice, plan);
    }
    let access = draw_access(dice, plan);
    let stops = draw_stops(dice, plan, access);
    Extras {
        access,
        autojoin_s: autojoins.then(|| die.within(2, 6)),
        change_options,
        creation_clients: draw_creation_clients(dice, plan),
        creations: creations::draw(dice, plan, &stops),
        crowd: draw_crowd(dice, plan),
        formed_batches: plan.clients.iter().any(|client| client.together_max() > 1),
        global_clients: draw_global_clients(dice, plan),
        outages: outages::draw(dice, plan),
        prefix_listings: dice.stream("prefix listings", 0, 0).chance(50),
        registers: draw_registers(dice, plan),
        stops,
    }
}

fn draw_crowd(dice: Dice, plan: &Plan) -> Option<Crowd> {
    let mut die = dice.stream("crowd", 0, 0);
    Crowd::fits(plan)
        .then(|| Crowd { watchers: die.within(2, 8) as u32, writers: die.pick(&[8, 32, 128]) })
}

fn draw_registers(dice: Dice, plan: &Plan) -> Option<Registers> {
    use super::super::extras::Bulk::{Ahead, Past};
    let mut die = dice.stream("registers", 0, 0);
    (die.chance(60) && plan.settings.requests_in_flight_max.is_none()).then(|| Registers {
        clients: die.within(2, 4) as u32,
        keys: die.pick(&[1, 2, 4, 12]),
        every_ms: die.within(150, 450),
        bulk: dice.stream("bulk", 0, 0).pick(&[None, None, None, Some(Past), Some(Ahead)]),
    })
}

/// Lets the nodes of the only change leave, and then join again by themselves.
fn add_rejoin(dice: Dice, plan: &mut Plan) {
    let [first] = &plan.changes[..] else { return };
    let (first, mut die) = (first.clone(), dice.stream("rejoin", 1, 0));
    let at_ms = first.at_ms + die.within(1, 5_000);
    if at_ms + 1 < FAULTS_MS {
        let leave = first.join.clone();
        plan.changes.push(RingChange { at_ms, join: Vec::new(), leave, ..first.clone() });
        plan.changes.push(RingChange { at_ms: at_ms + 1, ..first });
    }
}

fn draw_creation_clients(dice: Dice, plan: &Plan) -> Vec<ClientNo> {
    let waiting = plan.operations.iter().find(|operation| operation.after_ms > Some(0));
    let is_drawn = dice.stream("creation", 0, 0).chance(20);
    waiting.filter(|_| is_drawn).map(|operation| operation.client).into_iter().collect()
}

/// Gives some WANs a round-trip time of 250 to 340 ms.
fn slow_down_wan(dice: Dice, plan: &mut Plan, size: Size) {
    let mut die = dice.stream("slow wan", 1, 0);
    let is_slow = size.has_slow_wan(dice);
    let Some(wan) = plan.links.across_datacenters.as_mut().filter(|_| is_slow) else { return };
    wan.delay_min_us = die.within(125_000, 169_000);
    wan.delay_max_us = wan.delay_min_us + 1_000;
    // A request may need several round trips.
    let factor = 2_000 / plan.settings.request_timeout_ms;
    plan.settings.request_timeout_ms *= factor;
    plan.clients.iter_mut().for_each(|client| client.patience_ms *= factor);
}

/// Lets a node join one of several datacenters, or lowers its replication factor and raises it.
fn change_one_datacenter(dice: Dice, plan: &mut Plan, size: Size) {
    if plan.faults.iter().any(|fault| matches!(fault.what, FaultKind::WipedDisk { .. })) {
        return;
    }
    let mut die = dice.stream("change of a datacenter", 0, 0);
    let datacenter = die.within(1, u64::from(plan.datacenters())) as u32;
    let (at_ms, asked) = (die.within(500, 12_000), die.sample(&plan.node_numbers(), 1));
    let change = RingChange { at_ms, asked, ..RingChange::default() };
    let replicas = plan.settings.replicas;
    if size == Size::LargeDatacenters && die.chance(60) {
        plan.nodes.push(NodePlan { zone: 1, datacenter, drift_ppm: 0, proxy: false, spare: true });
        plan.changes.push(RingChange { join: vec![NodeNo(plan.nodes.len() as u32)], ..change });
    } else if replicas > 1 && die.chance(60) {
        let change = RingChange { datacenter: Some(datacenter), ..change };
        let later_ms = at_ms + die.within(2_000, 15_000);
        plan.changes.push(RingChange { copies: Some(replicas - 1), ..change.clone() });
        plan.changes.push(RingChange { copies: Some(replicas), at_ms: later_ms, ..change });
        // The change needs all nodes, and should happen while clients run.
        plan.faults.truncate(die.index(3));
        plan.settings.sync_always = true;
        (plan.settings.read_quorum, plan.settings.write_quorum) = (Level::Quorum, Level::Quorum);
        for op in &mut plan.operations {
            op.level = dice.stream("each", 0, op.id.into()).chance(40).then_some(Level::Each);
        }
    }
}

/// Makes some requests sloppy, and some `each`, where the replication factor changes.
fn vary_requests(dice: Dice, plan: &mut Plan) {
    if !dice.stream("varied requests", 0, 0).chance(50) {
        return;
    }
    let has_each = plan.links.across_datacenters.is_some() && plan.has_quorums();
    for op in &mut plan.operations {
        let mut die = dice.stream("varied requests", 1, op.id.into());
        op.sloppy = die.pick(&[None, Some(false)]);
        op.level = (has_each && die.chance(30)).then_some(Level::Each);
    }
}

fn draw_global_clients(dice: Dice, plan: &mut Plan) -> Vec<ClientNo> {
    let mut die = dice.stream("global", 0, 0);
    if plan.datacenters() < 2 || plan.changes_copies() || !die.chance(60) {
        return Vec::new();
    }
    let mut clients = plan.client_numbers();
    clients.retain(|client| client.0 == 1 || die.chance(60));
    for op in plan.operations.iter_mut().filter(|op| clients.contains(&op.client)) {
        if !op.action.is_listing() && dice.stream("global", 1, op.id.into()).chance(50) {
            op.level = Some(Level::Each);
        }
    }
    clients
}

/// Asks for some changes in which one node goes and another joins with `--replace`.
fn draw_replacements(dice: Dice, plan: &Plan) -> Vec<ChangeOption> {
    let replacement = |change: &RingChange| {
        // `--replace` removes a node that is down, and with it the writes that it alone has.
        let stays_up = |node: &&NodeNo| !plan.faults.iter().any(|fault| may_hide(fault, **node));
        let node = *change.remove.first().or_else(|| change.leave.iter().find(stays_up))?;
        let (at_ms, what) = (change.at_ms, Adjustment::Replace(*change.join.first()?));
        let is_alone = plan.changes.iter().filter(|other| other.at_ms == at_ms).count() == 1;
        let percent = if change.remove.is_empty() { 80 } else { 30 };
        let is_drawn = is_alone && dice.stream("replace", 0, at_ms).chance(percent);
        is_drawn.then_some(ChangeOption { at_ms, node, what })
    };
    plan.changes.iter().filter_map(replacement).collect()
}

/// True if `fault` may make others take `node` for down.
fn may_hide(fault: &Fault, node: NodeNo) -> bool {
    let named = fault.what.nodes();
    named.is_empty() || named.contains(&node) || matches!(fault.what, FaultKind::Partition { .. })
}

/// Adds a ring change that gives a storage node another weight or zone.
fn add_adjustment(dice: Dice, plan: &mut Plan) -> Option<ChangeOption> {
    let mut die = dice.stream("adjustment", 0, 0);
    let at_ms = die.within(500, FAULTS_MS * 3 / 4);
    if !die.chance(12) || plan.changes.iter().any(|change| change.at_ms == at_ms) {
        return None;
    }
    let place = plan.changes.partition_point(|change| change.at_ms < at_ms);
    let node = die.pick(&plan.owners_after(place));
    let vnodes = plan.settings.vnodes;
    let weight = Adjustment::Weight(die.pick(&[1, vnodes / 2, 2 * vnodes, 4 * vnodes]));
    let zone = Adjustment::Zone(1 + (plan.nodes[node.index()].zone + die.index(3) as u32) % 4);
    let asked = die.sample(&plan.node_numbers(), 1);
    plan.changes.insert(place, RingChange { at_ms, asked, ..RingChange::default() });
    Some(ChangeOption { at_ms, node, what: die.pick(&[weight, zone]) })
}

fn draw_access(dice: Dice, plan: &mut Plan) -> Option<Access> {
    let mut die = dice.stream("access", 0, 0);
    // Probes would take the few places for requests from the clients.
    if !plan.settings.tls || plan.settings.requests_in_flight_max.is_some() || !die.chance(60) {
        return None;
    }
    let access = Access {
        expire_s: die.within(5, 35) as u32,
        revoke_ms: die.chance(70).then(|| die.within(1_000, 28_000) as u32),
        rotate_ms: die.chance(70).then(|| die.within(500, 5_000) as u32),
    };
    if access.check(plan).is_err() {
        return Some(Access { revoke_ms: None, rotate_ms: None, ..access });
    }
    if access.rotate_ms.is_some() {
        // The last request of a pipeline may wait until its token's secret is removed.
        plan.clients.iter_mut().for_each(|client| client.pipeline_max = None);
    }
    Some(access)
}

/// Draws stops in plans with few faults, where a failed request can be blamed on a stop.
fn draw_stops(dice: Dice, plan: &mut Plan, access: Option<Access>) -> Vec<Stop> {
    let mut die = dice.stream("stops", 0, 0);
    let simple = ["crash", "away", "power_loss", "partition", "disk_full"];
    let is_simple = |fault: &Fault| simple.contains(&fault.what.name());
    let keeps_replicas = |change: &RingChange| {
        change.copies.is_none() && change.remove.is_empty() && change.lost.is_empty()
    };
    let fits = plan.faults.len() <= 1
        && plan.faults.iter().all(is_simple)
        && plan.changes.iter().all(keeps_replicas)
        && plan.lasting_faults().is_none()
        && draw_replacements(dice, plan).is_empty();
    if !fits || !die.chance(50) {
        return Vec::new();
    }
    let (nodes, owners) = (plan.node_numbers(), plan.owners());
    // The secret file is on the same disk.
    let may_fill = plan.changes.is_empty() && !access.is_some_and(Access::has_edits);
    if may_fill && dice.stream("stops", 1, 0).chance(40) {
        let what =
            FaultKind::DiskFull { node: dice.stream("stops", 2, 0).pick(&owners), room_bytes: 0 };
        // The log notices a full disk when it needs another segment.
        plan.settings.segment_bytes = 4 << 10;
        plan.faults = vec![Fault { id: 0, at: At::Ms(5_000), for_ms: 18_000, what }];
    }
    // No client uses this proxy, so it is idle.
    let proxy = die.chance(60).then(|| {
        plan.nodes.push(NodePlan {
            zone: 1,
            datacenter: 1,
            drift_ppm: 0,
            proxy: true,
            spare: false,
        });
        NodeNo(plan.nodes.len() as u32)
    });
    let (mut at_ms, mut stops) = (die.within(11_000, 20_000), Vec::new());
    while at_ms < FAULTS_MS - 5_000 {
        let node = die.clone().pick(if die.chance(80) { &owners } else { &nodes });
        let asked = proxy.filter(|_| stops.is_empty()).unwrap_or_else(|| die.pick(&nodes));
        let for_ms = die.magnitude(500, 8_000);
        stops.push(Stop { at_ms, node, asked, for_ms });
        // The next request comes while this node is down, or soon after it is back.
        at_ms += die.pick(&[for_ms / 2, for_ms]) + die.magnitude(200, 6_000);
    }
    stops
}
