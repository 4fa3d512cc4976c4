//! The operations of a small cluster that an operator asks for.

use super::super::{restore, ring};
use super::{Case, Row, requests};
use crate::machine::NodeNo;
use crate::plan::extras::{Adjustment, ChangeOption, Conflicts, Creation, Stop};
use crate::plan::{At, RingChange, StoreFault};

/// The last one takes as long as many others, so it has no company.
pub(super) const COMMANDS: &[Row] = &[
    ("create a bucket", create_bucket),
    ("create a bucket that is in use", create_used_bucket),
    ("join", join),
    ("leave", leave),
    ("leave and join again", leave_and_join),
    ("remove", remove),
    ("give up lost nodes", give_up),
    ("change N", resize),
    ("change a weight or zone", adjust),
    ("status and may-stop", maintain),
    ("restore the cluster", restore),
];

fn create_bucket(case: &mut Case) {
    for (bucket, at_ms) in (1..).zip([case.moments[0], case.from_ms + 300, case.command_ms]) {
        let racing_ms = at_ms + case.die.magnitude(1, 200);
        let write_ms = case.die.pick(&case.moments[1..]).max(racing_ms);
        create(case, bucket, at_ms, write_ms);
    }
}

fn create_used_bucket(case: &mut Case) {
    for bucket in 1..=3 {
        let write_ms = case.die.pick(&case.moments[1..4]);
        let at_ms = write_ms + case.die.magnitude(50, 3_000);
        create(case, bucket, at_ms, write_ms);
    }
}

fn create(case: &mut Case, bucket: u32, at_ms: u64, write_ms: u64) {
    let (nodes, die) = (case.plan.node_numbers(), &mut case.die);
    let writers = if die.chance(50) { vec![case.node] } else { die.sample(&nodes, 2) };
    let conflicts = die.weighted(&[(5, Conflicts::Linearizable), (1, Conflicts::Lww)]);
    let creations = &mut case.plan.creations;
    creations.push(Creation {
        at_ms,
        bucket,
        node: die.pick(&nodes),
        conflicts,
        write_ms,
        writers,
    });
    creations.sort_by_key(|creation| creation.at_ms);
}

/// An empty change behind all others, so long after the command's time, and the storage nodes
/// before it. Requests come while it is made.
fn begin(case: &mut Case, after_ms: u64) -> (RingChange, Vec<NodeNo>) {
    let earliest_ms = case.plan.changes.last().map_or(0, |last| last.at_ms + 1);
    // The clock of operators is a second ahead of the plan.
    let at_ms = earliest_ms.max(case.command_ms + after_ms + 1_000);
    let change =
        RingChange { at_ms, asked: case.die.sample(&case.others(), 1), ..Default::default() };
    case.moments.push(change.earliest_ms() + case.die.magnitude(1, 1_000));
    case.last_until(at_ms + 2_000);
    (change, case.plan.owners_after(case.plan.changes.len()))
}

/// The time from one change to the next. Often that comes just before the state ends.
fn pause_ms(case: &mut Case) -> u64 {
    let short_ms = case.die.magnitude(100, 4_000);
    let left_ms = case.until_ms.saturating_sub(case.command_ms + short_ms);
    if left_ms > 0 && case.die.chance(60) { left_ms } else { short_ms }
}

/// The node that a command names: mostly that of the state.
fn target(case: &mut Case, owners: &[NodeNo]) -> NodeNo {
    if case.die.chance(70) { case.one_of(owners) } else { case.die.pick(owners) }
}

/// Any command after which replicas move.
pub(super) fn move_replicas(case: &mut Case) {
    let commands: [fn(&mut Case); 3] = [join, leave, adjust];
    case.die.pick(&commands)(case);
}

fn join(case: &mut Case) {
    let (change, owners) = begin(case, 0);
    let beside = target(case, &owners);
    let join = vec![ring::spare_beside(&mut case.plan, &mut case.die, beside)];
    case.plan.changes.push(RingChange { join, ..change });
}

fn leave(case: &mut Case) {
    let (change, owners) = begin(case, 0);
    let change = RingChange { leave: vec![target(case, &owners)], ..change };
    ring::add_with_successors(&mut case.plan, &mut case.die, change, &owners);
}

fn leave_and_join(case: &mut Case) {
    leave(case);
    let join = case.plan.changes.last().map(|last| last.leave.clone()).unwrap_or_default();
    let after_ms = pause_ms(case);
    let (change, _) = begin(case, after_ms);
    case.plan.changes.push(RingChange { join, ..change });
}

/// A node is away for so long that it is removed. Then it is back.
pub(super) fn remove(case: &mut Case) {
    let (change, owners) = begin(case, 0);
    if owners.len() < 3 || case.plan.copies_max() < 2 {
        return;
    }
    let (node, at_ms) = (target(case, &owners), change.earliest_ms());
    let change = RingChange { remove: vec![node], ..change };
    ring::add_with_successors(&mut case.plan, &mut case.die, change, &owners);
    let cut_off = StoreFault::Isolate { node, clients: false };
    let what = case.die.weighted(&[(1, StoreFault::Away { node }), (3, cut_off)]);
    away(case, at_ms, 14_000, what);
    // Further states are placed around this one.
    case.until_ms = at_ms + 14_000;
}

/// Most storage nodes die with their disks.
pub(super) fn give_up(case: &mut Case) {
    let (change, owners) = begin(case, 0);
    if owners.len() < 3 {
        return;
    }
    let lost = case.die.sample(&owners, owners.len() / 2 + 1);
    for node in lost.iter().copied() {
        away(case, change.earliest_ms(), 24_000, StoreFault::WipedDisk { node });
    }
    ring::add_with_successors(
        &mut case.plan,
        &mut case.die,
        RingChange { lost, ..change },
        &owners,
    );
}

/// Adds the fault that calls for a command, with requests before its end and at its end.
fn away(case: &mut Case, at_ms: u64, for_ms: u64, what: StoreFault) {
    let back_ms = at_ms + for_ms;
    case.last_until(back_ms + 3_000);
    case.moments.extend([back_ms - 3_000, back_ms + case.die.magnitude(1, 1_500)]);
    case.plan.add_fault(At::Ms(at_ms), for_ms, what);
}

/// N changes, and may change again.
pub(super) fn resize(case: &mut Case) {
    let datacenter = (case.plan.datacenters() > 1).then_some(2);
    for turn in 0..case.die.within(1, 2) {
        let (change, owners) = begin(case, turn * 4_000);
        let first = case.plan.settings.replicas;
        let now = case.plan.changes.iter().rev().find_map(|one| one.copies).unwrap_or(first);
        let most = if datacenter.is_some() { first } else { owners.len() as u32 };
        let others: Vec<u32> = (1..=most).filter(|copies| *copies != now).collect();
        if others.is_empty() {
            return;
        }
        let copies = Some(case.die.pick(&others));
        case.plan.changes.push(RingChange { copies, datacenter, ..change });
        ring::make_quorums_meet(&mut case.plan);
    }
}

/// A node gets another weight or zone, and may get its first one back.
fn adjust(case: &mut Case) {
    let node = target(case, &case.plan.owners_after(case.plan.changes.len()));
    let (vnodes, zone) = (case.plan.settings.vnodes, case.plan.nodes[node.index()].zone);
    let steps = case.die.weighted(&[
        (2, [Adjustment::Weight(1), Adjustment::Weight(vnodes)]),
        (1, [Adjustment::Weight(8 * vnodes), Adjustment::Weight(vnodes)]),
        (1, [Adjustment::Zone(zone + 1), Adjustment::Zone(zone)]),
    ]);
    let times = [0, pause_ms(case)];
    for (what, after_ms) in steps.into_iter().zip(times).take(1 + case.die.index(2)) {
        let (change, _) = begin(case, after_ms);
        case.plan.change_options.push(ChangeOption { at_ms: change.at_ms, node, what });
        case.plan.changes.push(change);
    }
}

/// An operator watches the status, and stops a node if it may.
fn maintain(case: &mut Case) {
    let (node, asked) = (case.die.pick(&case.others()), case.die.pick(&case.others()));
    let stop = Stop { at_ms: case.moments[2], node, asked, for_ms: case.die.magnitude(100, 2_000) };
    case.plan.attempt(|plan| plan.stops.push(stop));
    case.plan.inspect_every_ms = Some(1_000);
    if case.die.chance(50) {
        requests::registers(case);
    }
}

fn restore(case: &mut Case) {
    requests::puts(case);
    restore::cluster_restore(&mut case.plan, &mut case.die);
}
