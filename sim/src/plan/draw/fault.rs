//! Draws the faults of a plan: their kinds, when they begin, and how long they last.

use starling_harness::plan::draw::{self, shuffled};

use crate::dice::{Dice, Die};
use crate::machine::{ClientNo, Machine, NodeNo};

use super::super::{At, Damage, Fault, FaultKind, Kept, Moment, Plan, Trigger};
use super::{Shape, Swarm, signed};

/// The shortest time for which nodes are away that are given up.
const LOST_MS: u64 = 24_000;

pub(super) fn draw_fault(dice: Dice, plan: &Plan, swarm: &Swarm, id: u64) -> Fault {
    match swarm.shape {
        Shape::OwnerAway => return owner_away(dice, plan, id),
        Shape::HandedOver if id == 0 => return owner_away(dice, plan, id),
        Shape::HandedOver => return all_dark(dice, plan, id),
        Shape::HomesAway => return homes_away(dice, plan, id),
        Shape::RolledBack => return rolled_back(dice, plan, swarm, id),
        Shape::Wiped => return wiped(dice, plan, id),
        Shape::Removed => return removed(dice, plan, id),
        Shape::GivenUp => return lost(dice, plan, id),
        Shape::Mixed
        | Shape::Damaged
        | Shape::Torn
        | Shape::Calm
        | Shape::Resized
        | Shape::Datacenters
        | Shape::Relocated => {}
    }
    let mut die = dice.stream("fault", 0, id);
    let kind = die.pick(&swarm.kinds);
    let (at_ms, for_ms) = draw_times(&mut die, plan, kind);
    let any = die.pick(&plan.node_numbers());
    let node = swarm.victim.filter(|_| id % 4 != 3).unwrap_or(any);
    let what = draw_fault_kind(&mut die, plan, kind, node);
    let tied = die.chance(swarm.tied_percent);
    let node = *what.nodes().first().unwrap_or(&NodeNo(1));
    let mut trigger = draw_trigger(&mut die, plan, node);
    if dice.stream("any event", 0, 0).chance(20) {
        trigger = draw_any_trigger(dice, node, id);
    }
    let deadly = matches!(
        what,
        FaultKind::Crash { .. }
            | FaultKind::PowerLoss { .. }
            | FaultKind::FullRestart { .. }
            | FaultKind::LongPause { .. }
    );
    let at = if tied && deadly { At::On(trigger) } else { At::Ms(at_ms) };
    Fault { id: id as u32, at, for_ms, what }
}

/// Draws the one fault of [`Shape::OwnerAway`], which is also the first of [`Shape::HandedOver`].
fn owner_away(dice: Dice, plan: &Plan, id: u64) -> Fault {
    let mut die = dice.stream("fault", 0, id);
    let end = plan.length.faults_ms;
    let at = At::Ms(die.within(1_000, end / 4));
    let node = die.pick(&plan.owners());
    Fault {
        id: id as u32,
        at,
        for_ms: die.within(end / 4, end * 3 / 4 - 1_000),
        what: FaultKind::Away { node },
    }
}

/// Draws the second fault of [`Shape::HandedOver`]: all nodes lose their power right after one of
/// them delivered a hint.
fn all_dark(dice: Dice, plan: &Plan, id: u64) -> Fault {
    let mut die = dice.stream("fault", 0, id);
    let trigger = Trigger {
        event: Moment::HINT_DELIVERED,
        machine: Machine::Node(die.pick(&plan.owners())),
        count: die.magnitude(1, 40),
        after_us: die.magnitude(1, 12_000),
    };
    let what = FaultKind::PowerLoss { nodes: plan.node_numbers() };
    Fault { id: id as u32, at: At::On(trigger), for_ms: die.magnitude(100, 5_000), what }
}

/// Draws the faults of [`Shape::HomesAway`]: as many nodes as a key has home replicas go down at
/// about the same time, and the clocks of two others jump.
fn homes_away(dice: Dice, plan: &Plan, id: u64) -> Fault {
    let (mut all, mut die) = (dice.stream("homes away", 0, 1), dice.stream("fault", 0, id));
    let (end, replicas) = (plan.length.faults_ms, u64::from(plan.settings.replicas));
    let node = shuffled(&mut all, &plan.owners())[id as usize];
    let at_ms = all.within(1_000, end / 4) + die.within(0, 1_000);
    let (at_ms, for_ms, what) = if id < replicas {
        (at_ms, die.within(end / 3, end * 5 / 8), FaultKind::Away { node })
    } else {
        let step = FaultKind::ClockStep { node, ms: signed(&mut die, 10_000, 100_000_000) };
        (at_ms + die.within(2_000, end / 4), die.within(1_000, end / 4), step)
    };
    Fault { id: id as u32, at: At::Ms(at_ms), for_ms, what }
}

/// Draws the one fault of [`Shape::RolledBack`], which changes what a node holds.
fn rolled_back(dice: Dice, plan: &Plan, swarm: &Swarm, id: u64) -> Fault {
    let mut die = dice.stream("fault", 0, id);
    let end = plan.length.faults_ms;
    let at = At::Ms(die.within(1_000, end / 3));
    let (node, restarted) = (die.pick(&plan.owners()), die.chance(70));
    let file = die.pick(&[Kept::Log, Kept::Log, Kept::Manifest, Kept::Identity]);
    let how = die.pick(&[Damage::Rot, Damage::Rot, Damage::Worn, Damage::Cut, Damage::Gone]);
    let what = die.weighted(&[
        (3, FaultKind::RolledBackDisk { node, restarted }),
        (3, FaultKind::RestoredSnapshot { node }),
        (4, FaultKind::DamagedFile { node, file, how }),
    ]);
    let for_ms = die.within(end / 5, end / 2);
    let mut die = dice.stream("copied folder", 0, id);
    if die.chance(20) {
        // Long enough for both to serve apart and to meet, and for the copy to stop.
        let what = FaultKind::CopiedFolder { node, apart: die.chance(60) };
        return Fault { id: id as u32, at, for_ms: for_ms.max(end * 11 / 20), what };
    }
    // Long enough to collect what is deleted meanwhile.
    let for_ms = if swarm.passing { for_ms.max(end * 9 / 20) + end / 10 } else { for_ms };
    Fault { id: id as u32, at, for_ms, what }
}

/// Draws the one fault of [`Shape::Wiped`].
fn wiped(dice: Dice, plan: &Plan, id: u64) -> Fault {
    let mut die = dice.stream("fault", 0, id);
    let end = plan.length.faults_ms;
    let at = At::Ms(die.within(1_000, end * 2 / 3));
    let what = FaultKind::WipedDisk { node: die.pick(&plan.owners()) };
    Fault { id: id as u32, at, for_ms: die.magnitude(100, end / 3), what }
}

/// Draws the one fault of [`Shape::Removed`]: it begins shortly before the operator removes the
/// node, and lasts until all others take it for down, and longer.
fn removed(dice: Dice, plan: &Plan, id: u64) -> Fault {
    let mut die = dice.stream("fault", 0, id);
    let change = &plan.changes[0];
    let node = change.remove[0];
    let what = die.pick(&[
        FaultKind::Away { node },
        FaultKind::Isolate { node, clients: true },
        FaultKind::LongPause { node },
    ]);
    let at = At::Ms(change.at_ms - die.within(100, 2_500));
    Fault { id: id as u32, at, for_ms: die.within(14_000, 24_000), what }
}

/// Draws a fault of [`Shape::GivenUp`]. All its nodes lose their disks at one moment. They are back
/// as new machines when the others had time to give them up.
fn lost(dice: Dice, plan: &Plan, id: u64) -> Fault {
    let (mut all, mut die) = (dice.stream("lost", 0, 1), dice.stream("fault", 0, id));
    let change = &plan.changes[0];
    let at_ms = change.at_ms - all.within(0, 1_500);
    let what = FaultKind::WipedDisk { node: change.lost[id as usize] };
    let for_ms = die.within(LOST_MS, plan.length.faults_ms - at_ms);
    Fault { id: id as u32, at: At::Ms(at_ms), for_ms, what }
}

/// Draws crashes of nodes in the middle of what they do for others. A node has stored a write that
/// another one has forwarded, and has not answered yet; or, if `collects`, it has removed some of
/// the deleted keys that it was told to remove.
pub(super) fn draw_interruptions(dice: Dice, plan: &Plan, collects: bool) -> Vec<Fault> {
    let mut die = dice.stream("interrupted", 1, 0);
    let first = plan.faults.len() as u32;
    let crash = |id| {
        let node = die.pick(&plan.owners());
        let (event, most, after_us) = match collects {
            true => (Moment::TOMBSTONE_COLLECTED, 12, 0),
            false => (Moment::DOT_MINTED, 80, die.magnitude(1, 4_000)),
        };
        let machine = Machine::Node(node);
        let trigger = Trigger { event, machine, count: die.magnitude(1, most), after_us };
        let for_ms = die.magnitude(100, 3_000);
        Fault { id, at: At::On(trigger), for_ms, what: FaultKind::Crash { node } }
    };
    (first..first + 8).map(crash).collect()
}

fn draw_trigger(die: &mut Die, plan: &Plan, node: NodeNo) -> Trigger {
    let client = ClientNo(die.within(1, plan.clients.len() as u64) as u32);
    let weight =
        |moment| if [Moment::DOT_MINTED, Moment::EDIT_BEGUN].contains(&moment) { 4 } else { 1 };
    let own = die.weighted(&Moment::OF_NODES.map(|moment| (weight(moment), moment)));
    let (event, machine) = if die.chance(40) {
        (Moment::CLIENT_ACKED, Machine::Client(client))
    } else {
        (own, Machine::Node(node))
    };
    // Segments are rare events; batches and acks are frequent.
    let frequent =
        [Moment::DISK_WRITE, Moment::DISK_SYNC, Moment::DOT_MINTED, Moment::CLIENT_ACKED];
    let count = die.magnitude(1, if frequent.contains(&event) { 200 } else { 20 });
    // A write leaves for the other replicas some microseconds after its dot is minted, and is
    // durable a millisecond or so later. So is an edit. Under an interval, hints are durable later
    // still.
    let named = [Moment::DOT_MINTED, Moment::EDIT_BEGUN, Moment::HINT_DELIVERED].contains(&event);
    let after_us = if named { die.magnitude(1, 4_000) } else { 0 };
    Trigger { event, machine, count, after_us }
}

/// Draws any event of a node, or the moment shortly after it.
fn draw_any_trigger(dice: Dice, node: NodeNo, id: u64) -> Trigger {
    let mut die = dice.stream("any event", 1, id);
    let event = die.pick(&Moment::drawn());
    let after_us = if die.chance(50) { die.magnitude(1, 4_000) } else { 0 };
    Trigger { event, machine: Machine::Node(node), count: die.magnitude(1, 8), after_us }
}

/// Draws when a fault of this kind begins, and how long it lasts.
pub(super) fn draw_times(die: &mut Die, plan: &Plan, kind: &str) -> (u64, u64) {
    let end = plan.length.faults_ms;
    match kind {
        // By then there are tables.
        "damaged_table" => (die.within(end / 8, end - 3_000), die.within(100, 3_000)),
        _ => draw::times(die, end, plan.nodes.len(), kind),
    }
}

pub(super) fn draw_fault_kind(die: &mut Die, plan: &Plan, kind: &str, node: NodeNo) -> FaultKind {
    match kind {
        "damaged_table" => {
            let how = die.weighted(&[
                (3, Damage::Rot),
                (5, Damage::Worn),
                (1, Damage::Cut),
                (1, Damage::Gone),
            ]);
            FaultKind::DamagedTable { node, how }
        }
        "snapshot" => {
            let power_after_us = die.chance(60).then(|| die.magnitude(10, 60_000));
            FaultKind::Snapshot { node, power_after_us }
        }
        _ => {
            let zones = plan.nodes.iter().map(|n| n.zone).max().unwrap_or(1);
            draw::kind(die, &plan.node_numbers(), zones, kind, node).into()
        }
    }
}
