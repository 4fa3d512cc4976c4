//! Draws faults that begin right after an event. A fault whose event never comes tests nothing, so
//! most wait for one that the plan causes.

use starling_harness::internal::aimed_faults;
use starling_harness::plan::Plan as _;

use super::SMALLEST;
use super::fault::of_kind;
use crate::dice::{Dice, Die};
use crate::machine::{Machine, NodeNo};
use crate::plan::contract::REPLACING;
use crate::plan::{At, ClusterPlan, Directory, Moment, PlannedFault, StoreFault, Trigger};

/// The kinds of second strikes.
pub(super) const STRIKES: [&str; 8] = [
    "crash",
    "crash",
    "power_loss",
    "power_loss",
    "isolate",
    "pause",
    "failing_fsync",
    "failing_writes",
];

/// One of the first events of this kind, or the milliseconds after it, in which it becomes durable.
pub(super) fn after(rng: &mut Die, event: Moment, machine: impl Into<Machine>) -> At {
    let most = match event {
        Moment::DISK_WRITE | Moment::DISK_SYNC => 200,
        Moment::DOT_MINTED | Moment::CLIENT_ACKED | Moment::DISK_CREATE | Moment::EDIT_BEGUN => {
            rng.pick(&[3, 7, 15])
        }
        _ => rng.pick(&[1, 1, 1, 7]),
    };
    let is_later = !Moment::OF_DISKS.contains(&event) && rng.chance(70);
    let after_us = if is_later { rng.magnitude(1, 4_000) } else { 0 };
    At::On(Trigger {
        event: event.name().to_owned(),
        machine: machine.into(),
        count: rng.magnitude(1, most),
        after_us,
    })
}

/// An event of the storage node `node`, or an ack to a client.
pub(super) fn any(plan: &ClusterPlan, rng: &mut Die, node: NodeNo) -> At {
    let event = match rng.index(20) {
        0..7 => {
            let client = Machine::Client(rng.pick(&plan.operations).client);
            return after(rng, Moment::CLIENT_ACKED, client);
        }
        7..13 => rng.pick(&[Moment::DOT_MINTED, Moment::EDIT_BEGUN]),
        13..18 => rng.pick(&Moment::OF_NODES),
        _ => rng.pick(&Moment::drawn()),
    };
    after(rng, event, node)
}

/// Power is lost again and again during writes.
pub(super) fn torn_writes(plan: &mut ClusterPlan, rng: &mut Die) {
    plan.settings.engine = Some(SMALLEST);
    for _ in 0..rng.within(4, 15) {
        let node = rng.pick(&plan.owners());
        let what = of_kind(rng, plan, "power_loss", node);
        plan.add_fault(any(plan, rng, node), rng.magnitude(100, 5_000), what);
    }
}

/// Nodes die in the middle of what they do for others: a forwarded write, or a collection.
pub(super) fn interruptions(plan: &mut ClusterPlan, rng: &mut Die) {
    // A collection needs all nodes.
    let may_collect = plan.faults.is_empty();
    let (event, count) = rng.weighted(&[
        (4, (Moment::DOT_MINTED, 8)),
        (may_collect.into(), (Moment::TOMBSTONE_COLLECTED, 2)),
    ]);
    for _ in 0..count {
        let node = rng.pick(&plan.owners());
        plan.add_fault(
            after(rng, event, node),
            rng.magnitude(100, 3_000),
            StoreFault::Crash { node },
        );
    }
}

/// Short faults right after steps of recoveries and ring changes. They hit the node that takes the
/// step, or any other, which may be helping it.
pub(super) fn second_strikes(plan: &mut ClusterPlan, rng: &mut Die) {
    for steps in [recovery_steps(plan), ring_steps(plan)].iter().filter(|steps| !steps.is_empty()) {
        for _ in 0..rng.within(1, 3) {
            let ((events, at), kind) = (rng.pick(steps), rng.pick(&STRIKES));
            let node = if rng.chance(75) { at } else { rng.pick(&plan.node_numbers()) };
            let (event, what) = (rng.pick(events), of_kind(rng, plan, kind, node));
            plan.add_fault(after(rng, event, at), rng.magnitude(10, 4_000), what);
        }
    }
}

/// Faults that wait for any response, message or call to the disk, as those of other servers do.
pub(super) fn aims(plan: &mut ClusterPlan, _: &mut Die) {
    for fault in aimed_faults(Dice::new(plan.seed), &plan.stage(), &plan.owners()) {
        let id = plan.next_fault_id();
        let planned = PlannedFault { id, ..fault.map(Into::into) };
        plan.attempt(|plan| plan.faults.push(planned));
    }
}

/// Events, and a node that has them.
type Steps = Vec<(&'static [Moment], NodeNo)>;

fn recovery_steps(plan: &ClusterPlan) -> Steps {
    let mut steps = Steps::new();
    for fault in &plan.faults {
        let mut nodes = fault.what.nodes();
        if let StoreFault::ClusterRestore { nodes: all } = &fault.what {
            nodes = all
                .iter()
                .filter(|one| one.directory != Directory::Own)
                .map(|one| one.node)
                .collect();
        }
        let events: Vec<&'static [Moment]> = match fault.what.name() {
            _ if matches!(fault.at, At::Ms(ms) if ms + fault.for_ms >= plan.length.faults_ms) => {
                Vec::new()
            }
            "crash" | "power_loss" | "away" | "crash_minority" | "full_restart" => {
                vec![&[Moment::REPLAYED]]
            }
            "damaged_table" => vec![&[Moment::SALVAGED, Moment::VERIFIED]],
            kind if kind == "cluster_restore" || REPLACING.contains(&kind) => {
                // The last two need a replica that has moved.
                let own: &'static [Moment] = &Moment::OF_RECOVERIES;
                vec![&own[..if plan.changes.is_empty() { 2 } else { 4 }], &[Moment::VERIFIED]]
            }
            _ => Vec::new(),
        };
        nodes.retain(|node| plan.owners().contains(node));
        steps.extend(nodes.iter().flat_map(|node| events.iter().map(|events| (*events, *node))));
    }
    steps
}

fn ring_steps(plan: &ClusterPlan) -> Steps {
    let (mut steps, all): (_, &'static [Moment]) = (Steps::new(), &Moment::OF_RINGS);
    let [given, taken, removed, voted] = [0, 1, 2, 3].map(|at| &all[at..=at]);
    // Faults often hold later changes up until the end.
    if let Some(change) = plan.changes.first() {
        steps.extend(change.join.iter().flat_map(|node| [(taken, *node); 3]));
        for node in plan.owners() {
            steps.push((voted, node));
            if change.leave.contains(&node) || change.only_joins() {
                steps.extend([(given, node), (removed, node)]);
            } else if !change.leave.is_empty() && change.join.is_empty() {
                steps.push((taken, node));
            }
        }
    }
    steps
}
