//! Draws changes of the ring, and the faults that call for them.

use super::FAULTS_MS;
use super::cluster::{self, OWNER};
use crate::dice::Die;
use crate::machine::NodeNo;
use crate::plan::extras::{Adjustment, ChangeOption};
use crate::plan::{At, ClusterPlan, Level, NEVER_MS, NodePlan, RingChange, StoreFault};

/// An empty change between these times, and the storage nodes before it.
fn begin(plan: &ClusterPlan, rng: &mut Die, from_ms: u64, to_ms: u64) -> (RingChange, Vec<NodeNo>) {
    let mut at_ms = rng.within(from_ms, to_ms);
    // Options name their change by its time.
    while plan.changes.iter().any(|change| change.at_ms == at_ms) {
        at_ms += 1;
    }
    let owners = plan.owners_after(plan.changes.partition_point(|change| change.at_ms < at_ms));
    (RingChange { at_ms, asked: rng.sample(&plan.node_numbers(), 1), ..Default::default() }, owners)
}

fn add(plan: &mut ClusterPlan, change: RingChange) {
    plan.changes.push(change);
    plan.changes.sort_by_key(|change| change.at_ms);
}

/// Adds a spare in the datacenter of `node`. Now and then it brings a new zone.
pub(super) fn spare_beside(plan: &mut ClusterPlan, rng: &mut Die, node: NodeNo) -> NodeNo {
    let zones = plan.zones() + u32::from(rng.chance(20));
    let (zone, datacenter) =
        (rng.within(1, zones.into()) as u32, plan.nodes[node.index()].datacenter);
    plan.add_node(NodePlan { zone, datacenter, spare: true, ..OWNER })
}

/// Adds `change`, with new nodes where too few of `owners` would be left, and sometimes more.
pub(super) fn add_with_successors(
    plan: &mut ClusterPlan,
    rng: &mut Die,
    mut change: RingChange,
    owners: &[NodeNo],
) {
    let going: Vec<NodeNo> = change.leaving().copied().collect();
    let mut left = [owners, &change.join].concat();
    left.retain(|node| !going.contains(node));
    for node in going {
        let there = plan.split(&left, plan.nodes[node.index()].datacenter).0.len() as u32;
        if there < plan.copies_max() || rng.chance(20) {
            left.push(spare_beside(plan, rng, node));
            change.join.extend(left.last());
        }
    }
    add(plan, change);
}

pub(super) fn joins_and_leaves(plan: &mut ClusterPlan, rng: &mut Die) {
    for _ in 0..rng.magnitude(1, 3) {
        let (mut change, owners) = begin(plan, rng, 500, FAULTS_MS * 7 / 8);
        if rng.chance(25) {
            change.asked = rng.sample(&plan.node_numbers(), 2);
        }
        let mut outside = plan.node_numbers();
        outside.retain(|node| !owners.contains(node) && !plan.nodes[node.index()].proxy);
        change.join = rng.subset(&outside);
        let leaving = rng.pick(&[0, 0, 0, 1, 1, 1, 2]).min(owners.len() - 1);
        change.leave = rng.sample(&owners, leaving);
        plan.attempt(|plan| {
            if leaving == 0 && change.join.is_empty() {
                let beside = rng.pick(&owners);
                change.join.push(spare_beside(plan, rng, beside));
            }
            add_with_successors(plan, rng, change, &owners);
        });
    }
}

/// The checks of a changing N need every read to meet every write.
pub(super) fn make_quorums_meet(plan: &mut ClusterPlan) {
    let (is_single, settings) = (plan.datacenters() == 1, &mut plan.settings);
    settings.read_quorum = if is_single { settings.read_quorum } else { Level::Quorum };
    settings.write_quorum = match settings.read_quorum {
        Level::One => Level::All,
        Level::All => Level::One,
        Level::Quorum | Level::Each | Level::Count(_) => Level::Quorum,
    };
    settings.sync_always = true;
    settings.anti_entropy_ms.take_if(|ms| *ms == NEVER_MS);
}

/// N changes, in one datacenter. A single node may begin alone.
pub(super) fn resize(plan: &mut ClusterPlan, rng: &mut Die) {
    let datacenter = (plan.datacenters() > 1).then(|| rng.within(1, 2) as u32);
    let (owners, mut join) = (plan.owners(), Vec::new());
    if datacenter.is_none() && rng.chance(15) {
        (plan.settings.replicas, join) = (1, owners[1..].to_vec());
        join.iter().for_each(|node| plan.nodes[node.index()].spare = true);
    }
    let (mut copies, mut from_ms) = (plan.settings.replicas, 500);
    let most = if datacenter.is_some() { copies } else { owners.len().min(7) as u32 };
    for _ in 0..if most > 1 { rng.within(1, 3) } else { 0 } {
        let (change, _) = begin(plan, rng, from_ms, from_ms.midpoint(FAULTS_MS - 5_000));
        copies = rng.pick(&(1..=most).filter(|other| *other != copies).collect::<Vec<_>>());
        from_ms = change.at_ms;
        let join = std::mem::take(&mut join);
        add(plan, RingChange { join, copies: Some(copies), datacenter, ..change });
        make_quorums_meet(plan);
    }
}

/// A new datacenter gets replicas. Mostly the first one loses its own then, and its nodes leave.
pub(super) fn relocation(plan: &mut ClusterPlan, rng: &mut Die) {
    let (from_ms, copies) =
        (plan.changes.last().map_or(500, |last| last.at_ms), plan.settings.replicas);
    if plan.datacenters() > 1 || from_ms > FAULTS_MS / 2 || copies > 3 {
        return;
    }
    cluster::wan(plan, rng);
    make_quorums_meet(plan);
    let new =
        |at| plan.add_node(NodePlan { zone: 1 + at % 2, datacenter: 2, spare: true, ..OWNER });
    let join = (0..copies).map(new).collect();
    let (first, old) = begin(plan, rng, from_ms, from_ms + 9_000);
    let (second, _) = begin(plan, rng, first.at_ms + 1, first.at_ms + 10_000);
    add(plan, RingChange { join, copies: Some(copies), datacenter: Some(2), ..first });
    if rng.chance(70) {
        add(plan, RingChange { copies: Some(0), datacenter: Some(1), ..second.clone() });
        add(plan, RingChange { leave: old, at_ms: second.at_ms + 1, ..second });
    }
}

/// An owner is gone for so long that an operator removes it. Then it is back.
pub(super) fn removal(plan: &mut ClusterPlan, rng: &mut Die) {
    let (change, owners) = begin(plan, rng, 3_000, FAULTS_MS / 3);
    let (node, at_ms) = (rng.pick(&owners), change.at_ms - rng.within(100, 2_500));
    if owners.len() > 2 && plan.copies_max() > 1 {
        add_with_successors(plan, rng, RingChange { remove: vec![node], ..change }, &owners);
        // If clients still reach it, it must not serve them stale data.
        let cut_off = StoreFault::Isolate { node, clients: rng.chance(30) };
        let what = rng.weighted(&[
            (1, StoreFault::Away { node }),
            (1, StoreFault::LongPause { node }),
            (2, cut_off),
        ]);
        if plan.datacenters() == 1 && rng.chance(40) {
            cluster::read_one_write_all(plan, rng);
        }
        plan.add_fault(At::Ms(at_ms), rng.within(14_000, 24_000), what);
    }
}

/// Most owners lose their disks at one moment. They are back when there was time to give them up.
pub(super) fn lost_majority(plan: &mut ClusterPlan, rng: &mut Die) {
    let (change, owners) = begin(plan, rng, 2_000, 8_000);
    if owners.len() > 2 {
        let count = rng.within(owners.len() as u64 / 2 + 1, owners.len() as u64 - 1) as usize;
        let (lost, at_ms) = (rng.sample(&owners, count), change.at_ms - rng.within(0, 1_500));
        add_with_successors(plan, rng, RingChange { lost: lost.clone(), ..change }, &owners);
        for node in lost {
            plan.add_fault(
                At::Ms(at_ms),
                rng.within(24_000, FAULTS_MS),
                StoreFault::WipedDisk { node },
            );
        }
    }
}

/// A storage node gets another weight or zone.
pub(super) fn adjustment(plan: &mut ClusterPlan, rng: &mut Die) {
    let (change, owners) = begin(plan, rng, 500, FAULTS_MS * 3 / 4);
    let (node, vnodes) = (rng.pick(&owners), plan.settings.vnodes);
    // A config allows no other weights.
    let weight = rng.pick(&[1, vnodes / 2, 2 * vnodes, 4 * vnodes]).clamp(1, 4_096);
    let weight = Adjustment::Weight(weight);
    let zone = Adjustment::Zone(1 + (plan.nodes[node.index()].zone + rng.index(3) as u32) % 4);
    let option = ChangeOption { at_ms: change.at_ms, node, what: rng.pick(&[weight, zone]) };
    plan.change_options.push(option);
    add(plan, change);
}

/// True if the time of a change can be checked while one fault lasts.
fn allows_dead_end(plan: &ClusterPlan) -> bool {
    plan.faults.is_empty() && plan.datacenters() == 1 && !plan.changes_copies()
}

/// Up to three nodes join. One of them or an owner dies for good meanwhile, and is removed.
pub(super) fn dead_node_in_open_change(plan: &mut ClusterPlan, rng: &mut Die) {
    if !allows_dead_end(plan) || plan.settings.replicas < 2 {
        return;
    }
    plan.changes.clear();
    let (removal, owners) = begin(plan, rng, 3_000, FAULTS_MS / 3);
    let (dead_ms, mut node) = (removal.earliest_ms(), rng.pick(&owners));
    let from_ms = removal.at_ms - rng.within(200, 1_500);
    for at_ms in from_ms..from_ms + rng.within(1, 3) {
        let join = vec![spare_beside(plan, rng, node)];
        add(plan, RingChange { at_ms, join, ..removal.clone() });
    }
    if rng.chance(60) {
        node = plan.changes[0].join[0];
    }
    // The operator lets it join if a refusal advises that.
    spare_beside(plan, rng, node);
    add_with_successors(plan, rng, RingChange { remove: vec![node], ..removal }, &owners);
    plan.add_fault(At::Ms(dead_ms), FAULTS_MS, StoreFault::Away { node });
}

/// An owner leaves while its disk stays full.
pub(super) fn full_node_leaves(plan: &mut ClusterPlan, rng: &mut Die) {
    if !allows_dead_end(plan) {
        return;
    }
    plan.changes.retain(|change| change.join.is_empty() && change.leave.is_empty());
    let (change, owners) = begin(plan, rng, 2_000, 12_000);
    let (node, at_ms) = (rng.pick(&owners), rng.within(500, change.at_ms));
    // The operator lets it join if a refusal advises that.
    spare_beside(plan, rng, node);
    add_with_successors(plan, rng, RingChange { leave: vec![node], ..change }, &owners);
    // The log notices a full disk when it needs another segment.
    plan.settings.segment_bytes = rng.pick(&[4 << 10, plan.settings.segment_bytes]);
    plan.add_fault(At::Ms(at_ms), FAULTS_MS, StoreFault::DiskFull { node, room_bytes: 0 });
}
