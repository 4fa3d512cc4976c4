//! Draws faults that begin at a time.

use starling_harness::plan::draw::{self, shuffled, signed};

use super::{FAULTS_MS, SMALLEST, triggers};
use crate::dice::Die;
use crate::machine::NodeNo;
use crate::plan::access::Edit;
use crate::plan::contract::REPLACING;
use crate::plan::fault::MIDDLEBOXES;
use crate::plan::{Action, At, ClusterPlan, Damage, Kept, Moment, StoreFault};

/// The faults of a burst begin within this time.
const BURST_MS: u64 = 1_000;

/// The kinds that would be other kinds, or would not apply, if they were short.
const LONG: [&str; 5] =
    ["away", "crash_minority", "long_pause", "rolling_restart", "copied_folder"];

fn possible_kinds(plan: &ClusterPlan) -> Vec<&'static str> {
    let mut kinds = StoreFault::NAMES.to_vec();
    kinds.retain(|kind| *kind != "cluster_restore" && (plan.zones() > 1 || *kind != "zone_split"));
    kinds
}

/// Faults of some kinds, at any times.
pub(super) fn mix(plan: &mut ClusterPlan, rng: &mut Die) {
    let mut kinds = possible_kinds(plan);
    kinds.retain(|kind| !REPLACING.contains(kind));
    kinds = rng.subset(&kinds);
    kinds.push(rng.pick(&["crash", "power_loss", "isolate", "pause"]));
    let count = rng.magnitude(1, 15);
    scatter(plan, rng, &kinds, count);
}

fn scatter(plan: &mut ClusterPlan, rng: &mut Die, kinds: &[&str], count: u64) {
    let (nodes, tied_percent) = (plan.node_numbers(), rng.pick(&[0, 50, 90]));
    // Two faults on one node, such as a slow disk and a crash, lose data that one does not.
    let (victim, victim_percent) = (rng.pick(&nodes), rng.pick(&[0, 75]));
    for _ in 0..count {
        let kind = rng.pick(kinds);
        let node = if rng.chance(victim_percent) { victim } else { rng.pick(&nodes) };
        let (at_ms, for_ms) = times(rng, plan, kind);
        let is_deadly = ["crash", "power_loss", "full_restart", "long_pause"].contains(&kind);
        let is_tied = is_deadly && plan.owners().contains(&node) && rng.chance(tied_percent);
        let at = if is_tied { triggers::any(plan, rng, node) } else { At::Ms(at_ms) };
        plan.add_fault(at, for_ms, of_kind(rng, plan, kind, node));
    }
}

pub(super) fn damaged_tables(plan: &mut ClusterPlan, rng: &mut Die) {
    // Large tables hold older versions, so half of the seeds keep their sizes.
    if rng.chance(50) {
        plan.settings.engine = Some(SMALLEST);
    }
    let count = rng.within(6, 16);
    scatter(
        plan,
        rng,
        &["damaged_table", "damaged_table", "damaged_table", "isolate", "crash"],
        count,
    );
}

/// Where timestamps decide.
pub(super) fn wrong_clocks(plan: &mut ClusterPlan, rng: &mut Die) {
    let count = if plan.settings.last_write.is_empty() { 0 } else { rng.within(2, 8) };
    scatter(plan, rng, &["clock_step"], count);
}

pub(super) fn suspends(plan: &mut ClusterPlan, rng: &mut Die) {
    for _ in 0..rng.within(1, 4) {
        let (at_ms, for_ms) = times(rng, plan, "suspend");
        plan.add_suspend(at_ms, for_ms, rng.pick(&plan.node_numbers()));
    }
}

/// Connections between nodes and with clients are reset, closed, dropped or stalled.
pub(super) fn middleboxes(plan: &mut ClusterPlan, rng: &mut Die) {
    let nodes = plan.node_numbers();
    for _ in 0..rng.within(1, 6) {
        let (kind, node) = (rng.pick(&MIDDLEBOXES).name(), rng.pick(&nodes));
        let (at_ms, for_ms) = times(rng, plan, kind);
        let what = draw::kind(rng, &nodes, plan.zones(), kind, node);
        plan.add_uncut(at_ms, for_ms, what);
    }
}

/// Socket calls of some nodes fail.
pub(super) fn socket_errors(plan: &mut ClusterPlan, rng: &mut Die) {
    let (nodes, kind) = (plan.node_numbers(), starling_harness::Fault::SocketErrors.name());
    for _ in 0..rng.within(1, 3) {
        let ((at_ms, for_ms), node) = (times(rng, plan, kind), rng.pick(&nodes));
        let what = draw::kind(rng, &nodes, plan.zones(), kind, node);
        plan.add_uncut(at_ms, for_ms, what);
    }
}

/// An owner is down for long. All nodes may lose their power as it gets its hints.
pub(super) fn owner_away(plan: &mut ClusterPlan, rng: &mut Die) {
    let owners = shuffled(rng, &plan.owners());
    let (at_ms, for_ms) = (rng.within(1_000, 10_000), rng.within(10_000, 27_000));
    plan.add_fault(At::Ms(at_ms), for_ms, StoreFault::Away { node: owners[0] });
    // Acks before the sync have the most to lose.
    if owners.len() > 1 && rng.chance(if plan.settings.sync_always { 20 } else { 80 }) {
        let (at, nodes) =
            (triggers::after(rng, Moment::HINT_DELIVERED, owners[1]), plan.node_numbers());
        plan.add_fault(at, rng.magnitude(100, 5_000), StoreFault::PowerLoss { nodes });
    }
}

/// All home replicas of some keys are down at once, and the clocks of two other nodes jump.
pub(super) fn homes_away(plan: &mut ClusterPlan, rng: &mut Die) {
    // Either hints grow old within the run, or only by a clock that jumps.
    plan.settings.hint_age_s = rng.pick(&[Some(2), Some(4), None]);
    let (owners, from_ms) = (shuffled(rng, &plan.owners()), rng.within(1_000, 10_000));
    let (homes, others) = owners.split_at((owners.len() - 1).min(plan.settings.replicas as usize));
    for &node in homes {
        let at = At::Ms(from_ms + rng.within(0, 1_000));
        plan.add_fault(at, rng.within(13_000, 25_000), StoreFault::Away { node });
    }
    for &node in others.iter().take(2) {
        let step = StoreFault::ClockStep { node, ms: signed(rng, 10_000, 100_000_000) };
        plan.add_fault(
            At::Ms(from_ms + rng.within(2_000, 10_000)),
            rng.within(1_000, 10_000),
            step,
        );
    }
}

pub(super) fn replaced_directory(plan: &mut ClusterPlan, rng: &mut Die) {
    let (kind, node) = (rng.pick(&REPLACING), rng.pick(&plan.owners()));
    let (at_ms, for_ms) = match kind {
        "wiped_disk" => (rng.within(1_000, 26_000), rng.magnitude(100, 13_000)),
        // Long enough for both to serve apart and to meet, and for the copy to stop.
        "copied_folder" => (rng.within(1_000, 13_000), 22_000),
        // Often long enough to collect what is deleted meanwhile.
        _ => (rng.within(1_000, 13_000), rng.within(8_000, 30_000).min(23_000)),
    };
    plan.add_fault(At::Ms(at_ms), for_ms, of_kind(rng, plan, kind, node));
}

/// The nodes of one datacenter, and all others; `None`: there are no others.
fn pick_datacenter(plan: &ClusterPlan, rng: &mut Die) -> Option<(Vec<NodeNo>, Vec<NodeNo>)> {
    let sides = plan.split(&plan.node_numbers(), rng.pick(&plan.nodes).datacenter);
    (!sides.1.is_empty()).then_some(sides)
}

/// Datacenters are cut off, in one direction or both, or have no power.
pub(super) fn lost_datacenters(plan: &mut ClusterPlan, rng: &mut Die) {
    for _ in 0..rng.within(1, 3) {
        let Some((inside, outside)) = pick_datacenter(plan, rng) else { return };
        let what = rng.weighted(&[
            (4, StoreFault::Partition { side: inside.clone() }),
            (1, StoreFault::OneWay { from: inside.clone(), to: outside.clone() }),
            (1, StoreFault::OneWay { from: outside, to: inside.clone() }),
            (3, StoreFault::PowerLoss { nodes: inside }),
        ]);
        plan.add_fault(At::Ms(rng.within(1_000, 30_000)), rng.magnitude(500, 20_000), what);
    }
}

/// A datacenter loses all disks. It may be cut off too, and must then refuse reads of old keys.
pub(super) fn burnt_datacenter(plan: &mut ClusterPlan, rng: &mut Die) {
    let Some((side, _)) = pick_datacenter(plan, rng).filter(|_| plan.datacenters() > 1) else {
        return;
    };
    let (at_ms, for_ms) = (rng.within(3_000, FAULTS_MS / 2), rng.within(1_000, 10_000));
    for node in plan.owners().into_iter().filter(|node| side.contains(node)) {
        plan.add_fault(At::Ms(at_ms), for_ms, StoreFault::WipedDisk { node });
    }
    if rng.chance(50) {
        let (cut_ms, keys) = (for_ms + rng.within(5_000, 15_000), plan.keys());
        for op in &mut plan.operations {
            if (at_ms + for_ms..at_ms + cut_ms).contains(&op.at_ms) && rng.chance(80) {
                (op.key, op.node) = (rng.pick(&keys), rng.pick(&side));
                (op.action, op.sloppy) = (Action::Get, Some(false));
            }
        }
        plan.add_fault(At::Ms(at_ms - 500), cut_ms, StoreFault::Partition { side });
    }
}

/// Draws faults of different kinds around a fault, a ring change or a step of a rotation.
/// They are short, so most requests of the run are still checked.
pub(super) fn burst(plan: &mut ClusterPlan, rng: &mut Die) {
    let end_ms = plan.length.faults_ms;
    let mut moments = vec![rng.within(0, end_ms)];
    for fault in &plan.faults {
        if let At::Ms(at_ms) = fault.at {
            // Recovery begins when a fault ends.
            moments.extend([rng.within(at_ms, at_ms + fault.for_ms), at_ms + fault.for_ms]);
        }
    }
    moments.extend(plan.changes.iter().map(|change| change.at_ms));
    let steps = [Edit::AddSecret, Edit::SwapSecrets, Edit::RemoveSecret];
    let edits = steps.map(|edit| plan.access?.edited_ns(NodeNo(1), edit));
    moments.extend(edits.into_iter().flatten().map(|at_ns| at_ns / 1_000_000));
    let from_ms = rng.pick(&moments).min(end_ms - 4 * BURST_MS).saturating_sub(BURST_MS / 2);

    let count = rng.within(4, 14) as usize;
    let victim = rng.pick(&plan.node_numbers());
    for kind in rng.sample(&possible_kinds(plan), count) {
        let node = if rng.chance(50) { victim } else { rng.pick(&plan.node_numbers()) };
        let at_ms = from_ms + rng.within(0, BURST_MS);
        let for_ms = match kind {
            "copied_folder" => rng.within(10_000, 20_000),
            _ if LONG.contains(&kind) => times(rng, plan, kind).1,
            _ => rng.within(BURST_MS / 2, 3 * BURST_MS),
        };
        plan.add_fault(At::Ms(at_ms), for_ms, of_kind(rng, plan, kind, node));
    }
}

/// Draws when a fault of this kind begins, and how long it lasts.
fn times(rng: &mut Die, plan: &ClusterPlan, kind: &str) -> (u64, u64) {
    let end = plan.length.faults_ms;
    match kind {
        // By then there are tables.
        "damaged_table" => (rng.within(end / 8, end - 3_000), rng.within(100, 3_000)),
        _ => draw::times(rng, end, plan.nodes.len(), kind),
    }
}

pub(super) fn of_kind(rng: &mut Die, plan: &ClusterPlan, kind: &str, node: NodeNo) -> StoreFault {
    match kind {
        "damaged_table" => {
            let how = rng.weighted(&[
                (3, Damage::Rot),
                (5, Damage::Worn),
                (1, Damage::Cut),
                (1, Damage::Gone),
            ]);
            StoreFault::DamagedTable { node, how }
        }
        "snapshot" => {
            let power_after_us = rng.chance(60).then(|| rng.magnitude(10, 60_000));
            StoreFault::Snapshot { node, power_after_us }
        }
        "restored_snapshot" => StoreFault::RestoredSnapshot { node },
        "copied_folder" => StoreFault::CopiedFolder { node, apart: rng.chance(60) },
        "damaged_file" => StoreFault::DamagedFile {
            node,
            file: rng.pick(&[Kept::Log, Kept::EndOfLog, Kept::Manifest, Kept::Identity]),
            how: rng.pick(&[Damage::Rot, Damage::Rot, Damage::Worn, Damage::Cut, Damage::Gone]),
        },
        _ => draw::kind(rng, &plan.node_numbers(), plan.zones(), kind, node).into(),
    }
}
