//! The states of a small cluster.

use starling_harness::Fault;
use starling_harness::plan::draw::signed;

use super::super::{SMALLEST, addresses};
use super::{Case, Row, commands};
use crate::machine::NodeNo;
use crate::plan::fault::{MIDDLEBOXES, SHORT_IO};
use crate::plan::{At, StoreFault};

pub(super) const STATES: &[Row] = &[
    ("all is well", |_| {}),
    ("a node is down", down),
    ("a node is paused", |case| case.fault_of_kind("pause")),
    ("a node is suspended", suspended),
    ("a node is cut off", |case| {
        case.fault(StoreFault::Isolate { node: case.node, clients: false })
    }),
    ("a link is cut", cut_link),
    ("a node returns behind a cut link", behind_cut_link),
    ("connections break", broken_connections),
    ("sockets fail", failing_sockets),
    ("a node restarts without DNS", without_dns),
    ("the cluster is split", |case| case.fault_of_kind("partition")),
    ("a node is mute or deaf", one_way),
    ("a node is behind slow links", slow_links),
    ("most nodes are away", most_away),
    ("all nodes restart", |case| {
        case.fault(StoreFault::PowerLoss { nodes: case.plan.node_numbers() })
    }),
    ("hints have no room", no_room_for_hints),
    ("hints grow old", old_hints),
    ("nodes are overloaded", overloaded),
    ("a ring is open", |case| during(case, commands::move_replicas)),
    ("N changes", |case| during(case, commands::resize)),
    ("a node is removed", |case| during(case, commands::remove)),
    ("a disk is full", |case| case.fault(StoreFault::DiskFull { node: case.node, room_bytes: 0 })),
    ("a disk is slow or fails", bad_disk),
    ("a disk is damaged", damaged),
    ("a disk is old", old_disk),
    ("a disk is empty", |case| case.fault_of_kind("wiped_disk")),
    ("most disks are empty", most_empty),
    ("the cluster is founded again", founded_again),
    ("a clock is wrong", |case| wrong_clocks(case, vec![case.node])),
    ("most clocks are wrong", |case| wrong_clocks(case, case.others())),
];

fn down(case: &mut Case) {
    let node = case.node;
    let what =
        case.die.pick(&[StoreFault::Crash { node }, StoreFault::PowerLoss { nodes: vec![node] }]);
    case.fault(what);
}

fn suspended(case: &mut Case) {
    case.plan.add_suspend(case.from_ms, case.until_ms - case.from_ms, case.node);
}

fn cut_link(case: &mut Case) {
    let to = case.die.sample(&case.others(), 1);
    case.fault(StoreFault::OneWay { from: vec![case.node], to });
}

/// It is away for the first half of the state.
fn behind_cut_link(case: &mut Case) {
    let one = vec![case.node];
    let other = case.die.sample(&case.others(), 1);
    case.fault(StoreFault::OneWay { from: one.clone(), to: other.clone() });
    case.fault(StoreFault::OneWay { from: other, to: one });
    let node = case.node;
    let what = case.die.pick(&[StoreFault::Crash { node }, StoreFault::Pause { node }]);
    case.plan.add_fault(At::Ms(case.from_ms), (case.until_ms - case.from_ms) / 2, what);
}

fn broken_connections(case: &mut Case) {
    let kind = case.die.pick(&MIDDLEBOXES).name();
    case.fault_of_kind(kind);
}

/// Reads and writes are short too, so that calls also fail in the middle of a message.
fn failing_sockets(case: &mut Case) {
    case.fault_of_kind(Fault::SocketErrors.name());
    case.fault_of_kind(SHORT_IO);
}

fn without_dns(case: &mut Case) {
    addresses::names(&mut case.plan, &mut case.die);
    let kind = case.die.pick(&[Fault::SlowDns, Fault::DnsDown]).name();
    case.fault_of_kind(kind);
    let down_ms = case.die.magnitude(10, case.until_ms - case.from_ms);
    case.plan.add_fault(At::Ms(case.from_ms), down_ms, StoreFault::Crash { node: case.node });
}

fn one_way(case: &mut Case) {
    let (one, others) = (vec![case.node], case.others());
    let (from, to) = if case.die.chance(50) { (one, others) } else { (others, one) };
    case.fault(StoreFault::OneWay { from, to });
}

fn slow_links(case: &mut Case) {
    let extra_ms = case.die.magnitude(60, 1_500);
    for from in case.others() {
        case.fault(StoreFault::SlowLink { from, to: case.node, extra_ms });
    }
}

fn most_away(case: &mut Case) {
    let nodes = case.most_owners();
    let what = case.die.pick(&[
        StoreFault::Partition { side: nodes.clone() },
        StoreFault::PauseMany { nodes: nodes.clone() },
        StoreFault::PowerLoss { nodes },
    ]);
    case.fault(what);
}

fn no_room_for_hints(case: &mut Case) {
    case.plan.settings.hint_bytes_max = Some(case.die.pick(&[1, 1, 1_000]));
    case.plan.settings.anti_entropy_ms = case.die.pick(&[Some(10_000), None]);
    down(case);
}

fn old_hints(case: &mut Case) {
    case.plan.settings.hint_age_s = Some(2);
    down(case);
}

fn overloaded(case: &mut Case) {
    case.plan.settings.peer_requests_max = Some(case.die.within(1, 2) as u32);
    case.fault_of_kind("slow_disk");
}

/// Gives `command` as the state begins. Often a slow disk draws it out.
fn during(case: &mut Case, command: fn(&mut Case)) {
    let later_ms = std::mem::replace(&mut case.command_ms, case.from_ms);
    command(case);
    case.command_ms = later_ms;
    if case.die.chance(50) {
        case.fault_of_kind("slow_disk");
    }
}

fn bad_disk(case: &mut Case) {
    let kind = case.die.pick(&["slow_disk", "slow_disk", "failing_fsync", "failing_writes"]);
    case.fault_of_kind(kind);
}

fn damaged(case: &mut Case) {
    case.plan.settings.engine = Some(SMALLEST);
    case.node = case.one_of(&case.plan.owners());
    let kind = case.die.pick(&["damaged_table", "damaged_table", "damaged_file"]);
    case.fault_of_kind(kind);
}

pub(super) fn old_disk(case: &mut Case) {
    let node = case.one_of(&case.plan.owners());
    let what = case.die.weighted(&[
        (4, StoreFault::RolledBackDisk { node, restarted: false }),
        (1, StoreFault::RolledBackDisk { node, restarted: true }),
        (1, StoreFault::RestoredSnapshot { node }),
    ]);
    case.fault(what);
}

pub(super) fn most_empty(case: &mut Case) {
    for node in case.most_owners() {
        let for_ms = case.until_ms - case.from_ms + case.die.magnitude(1, 500);
        case.plan.add_fault(At::Ms(case.from_ms), for_ms, StoreFault::WipedDisk { node });
    }
}

/// All founders start on empty directories. Then some or all get their disks back, as after a new
/// deployment or a late mount. Other nodes may be away meanwhile.
pub(super) fn founded_again(case: &mut Case) {
    let (owners, from_ms) = (case.plan.owners(), case.from_ms);
    let for_ms = (case.until_ms - from_ms).max(6_000);
    case.last_until(from_ms + for_ms + 3_000);
    let count = 1 + case.die.index(owners.len());
    for node in case.die.sample(&owners, count) {
        let what = StoreFault::RolledBackDisk { node, restarted: false };
        case.plan.add_fault(At::Ms(from_ms - 1), for_ms, what);
    }
    for node in case.plan.node_numbers() {
        if owners.contains(&node) {
            let down_ms = case.die.magnitude(1, 500);
            case.plan.add_fault(At::Ms(from_ms), down_ms, StoreFault::WipedDisk { node });
        } else if case.die.chance(70) {
            let down_ms = case.die.within(for_ms / 3, for_ms);
            case.plan.add_fault(At::Ms(from_ms), down_ms, StoreFault::Crash { node });
        }
    }
}

fn wrong_clocks(case: &mut Case, nodes: Vec<NodeNo>) {
    let ms = signed(&mut case.die, 10_000, 100_000_000);
    for node in nodes {
        case.fault(StoreFault::ClockStep { node, ms });
    }
}
