//! Draws small clusters of which one copy survives.
//!
//! Many keys are written to all replicas first, so the last copy must bring each of them back. Most
//! lie in one partition, whose pages are small. Each key is read once from the end of the disaster
//! on, and anti-entropy is too slow to hide what the recovery has missed.

use starling_domain::knob;

use super::super::races::add_client;
use super::{Case, Row, commands, states};
use crate::plan::{Action, At, ClusterPlan, Context, Level, Operation, StoreFault};

const DISASTERS: &[Row] = &[
    ("most disks are empty", states::most_empty),
    ("most disks are old", most_old),
    ("the last copy is on an old disk", last_copy_is_old),
    ("the last copy returns late", last_copy_is_late),
    ("the last copy restarts in the recovery", last_copy_restarts),
    ("the cluster is founded again", states::founded_again),
    ("give up lost nodes", commands::give_up),
];

/// Each key has one of so many clients, so that all writes end before the disaster.
const CLIENTS: usize = 12;

/// The reads are spread over this time. A recovery ends early in it.
const READS_MS: u64 = 10_000;

/// After a change of the ring, the operator watches it for so much longer.
const WATCHED_MS: u64 = 8_000;

impl ClusterPlan {
    /// The plan of a small cluster with a disaster.
    pub fn draw_disaster(seed: u64) -> Self {
        let mut case = Case::new(seed);
        // The node of the state has the last copy.
        case.node = case.one_of(&case.plan.owners());
        case.command_ms = case.from_ms + 500;
        let smallest = case.plan.split(&case.plan.owners(), 1).0.len() as u32;
        case.plan.settings.replicas = smallest.min(3);
        case.plan.settings.anti_entropy_ms = None;
        case.plan.settings.sync_always = true;
        use_small_pages(&mut case);
        case.add(DISASTERS[(seed % DISASTERS.len() as u64) as usize]);
        if case.plan.changes.is_empty() && case.die.chance(30) {
            case.command_ms = case.from_ms - case.die.magnitude(1, 2_000);
            case.add(("replicas move", commands::move_replicas));
        }
        write_and_read(&mut case);
        case.finish()
    }
}

fn use_small_pages(case: &mut Case) {
    let knobs = [knob::PAGE_BYTES, knob::STEP_ENTRIES, knob::EXCHANGE_KEYS, knob::EXCHANGE_BYTES];
    for knob in knobs {
        if case.die.chance(70) && !case.plan.rare.iter().any(|name| name == knob.name) {
            case.plan.rare.push(knob.name.to_owned());
        }
    }
    super::cluster::fit_knobs(&mut case.plan, &mut case.die);
}

/// Their images or snapshots are from the time of the writes.
fn most_old(case: &mut Case) {
    for node in case.most_owners() {
        let taken_ms = case.die.within(case.plan.connected_ms(), case.from_ms);
        let what = case.die.pick(&[
            StoreFault::RolledBackDisk { node, restarted: true },
            StoreFault::RestoredSnapshot { node },
        ]);
        case.plan.add_fault(At::Ms(taken_ms), case.until_ms - taken_ms, what);
    }
}

fn last_copy_is_old(case: &mut Case) {
    states::most_empty(case);
    states::old_disk(case);
}

fn last_copy_is_late(case: &mut Case) {
    states::most_empty(case);
    let back_ms = case.until_ms + case.die.magnitude(500, 15_000);
    case.last_until(back_ms);
    let what = StoreFault::Crash { node: case.node };
    case.plan.add_fault(At::Ms(case.from_ms), back_ms - case.from_ms, what);
}

fn last_copy_restarts(case: &mut Case) {
    states::most_empty(case);
    let at_ms = case.until_ms + case.die.magnitude(100, 3_000);
    let what = StoreFault::PowerLoss { nodes: vec![case.node] };
    case.plan.add_fault(At::Ms(at_ms), case.die.magnitude(10, 2_000), what);
}

fn write_and_read(case: &mut Case) {
    let ends_ms = case.plan.faults.iter().filter_map(|fault| match fault.at {
        At::Ms(at_ms) => Some(at_ms + fault.for_ms),
        At::On(_) => None,
    });
    let watched_ms = if case.plan.changes.is_empty() { 0 } else { WATCHED_MS };
    let over_ms = ends_ms.max().unwrap_or(case.until_ms) + watched_ms;
    case.last_until(over_ms + READS_MS + 500);
    let Case { plan, die, from_ms, .. } = case;
    let clients = Vec::from_iter((0..CLIENTS).map(|_| add_client(plan)));
    let nodes = plan.node_numbers();
    let level = if plan.datacenters() > 1 { Level::Each } else { Level::All };
    for number in 0..die.within(20, 60) {
        let tag = if die.chance(70) { "{tag}/" } else { "" };
        let put = Operation {
            id: 0,
            at_ms: die.within(plan.connected_ms(), *from_ms - 2_000),
            client: die.pick(&clients),
            node: die.pick(&nodes),
            key: format!("b/{tag}k{number}"),
            action: Action::Put { bytes: die.magnitude(8, 400), context: Context::None },
            ttl_s: None,
            level: Some(level),
            sloppy: Some(false),
            after_ms: None,
        };
        let get = Operation {
            at_ms: over_ms + die.within(READS_MS / 5, READS_MS),
            node: die.pick(&nodes),
            action: Action::Get,
            level: Some(die.pick(&[Level::One, Level::Quorum, Level::All])),
            ..put.clone()
        };
        let mut history = vec![put.clone(), get];
        // An old copy may still have what this replaces.
        if die.chance(30) {
            let context = Context::Last;
            let action =
                die.pick(&[Action::Delete { context }, Action::Put { bytes: 16, context }]);
            let at_ms = die.within(put.at_ms + 1, *from_ms - 1_000);
            history.push(Operation { at_ms, action, ..put });
        }
        for operation in history {
            plan.operations.push(Operation { id: plan.operations.len() as u32, ..operation });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_plans_exceed_the_budget_and_all_are_read_as_written() {
        let plans = Vec::from_iter((0..70).map(ClusterPlan::draw_disaster));
        let disasters = plans.iter().filter(|plan| !plan.is_within_budget()).count();
        assert!(disasters >= 60, "{disasters} of 70");
        for plan in plans {
            assert_eq!(ClusterPlan::from_json(&plan.to_json()).unwrap(), plan);
        }
    }
}
