//! Draws the parts of a plan that any system has: links and faults.

use starling_events::world;

use super::{At, Fault, FaultKind, Link, Links, Stage, Trigger};
use crate::dice::{Dice, Die};
use crate::machine::{Machine, NodeNo};

/// The kinds of fault that need two nodes.
const OF_LINKS: [&str; 8] = [
    "partition",
    "one_way",
    "isolate",
    "zone_split",
    "slow_link",
    "lossy_link",
    "flapping_link",
    "lossy_datagrams",
];

/// The events of disks, after which a crash has the most to lose.
const OF_DISKS: [&str; 4] = [
    world::DiskWrite::NAME,
    world::DiskSync::NAME,
    world::DiskCreate::NAME,
    world::DiskSyncDir::NAME,
];

/// Draws the faults of a run. Each of `kinds` has the nodes that it may hit.
///
/// A run uses only some of the kinds, so that those meet often (swarm testing). Some crashes come
/// right after a disk operation.
pub fn faults(dice: Dice, stage: &Stage, kinds: &[(&str, Vec<NodeNo>)]) -> Vec<Fault> {
    let all = stage.node_numbers();
    let zones = stage.nodes.iter().map(|node| node.zone).max().unwrap_or(1);
    let is_possible = |(name, nodes): &&(&str, Vec<NodeNo>)| match *name {
        _ if nodes.is_empty() => false,
        "zone_split" => zones > 1,
        _ => all.len() > 1 || !OF_LINKS.contains(name),
    };
    let mut die = dice.stream("swarm", 0, 0);
    let possible: Vec<_> = kinds.iter().filter(is_possible).collect();
    if possible.is_empty() || die.chance(5) {
        return Vec::new();
    }
    let mut chosen = die.subset(&possible);
    if chosen.is_empty() {
        chosen.push(die.pick(&possible));
    }
    let tied_percent = die.pick(&[0, 50, 90]);
    let fault = |id: u64| {
        let mut die = dice.stream("fault", 0, id);
        let (name, nodes) = die.pick(&chosen);
        let (at_ms, for_ms) = times(&mut die, stage.length.faults_ms, nodes.len(), name);
        let node = die.pick(nodes);
        let among = if OF_LINKS.contains(name) { &all } else { nodes };
        let what = kind(&mut die, among, zones, name, node);
        let at = if matches!(*name, "crash" | "power_loss") && die.chance(tied_percent) {
            let (event, count) = (die.pick(&OF_DISKS).to_owned(), die.magnitude(1, 100));
            At::On(Trigger { event, machine: Machine::Node(node), count, after_us: 0 })
        } else {
            At::Ms(at_ms)
        };
        Fault { id: id as u32, at, for_ms, what }
    };
    (0..die.magnitude(1, 15)).map(fault).collect()
}

/// Draws the links. Unless `clean`, some lose, repeat or reorder a few packets, or are narrow.
pub fn links(dice: Dice, clean: bool) -> Links {
    let mut die = dice.stream("links", 0, 0);
    let rough = die.chance(30) && !clean;
    let mut link = |fastest_us: u64, slowest_us: u64| {
        let delay_min_us = die.magnitude(fastest_us, slowest_us);
        let mut ppm = |most| if rough { die.within(0, most) as u32 } else { 0 };
        let (loss_ppm, duplicate_ppm, reorder_ppm) = (ppm(5_000), ppm(2_000), ppm(20_000));
        Link {
            delay_min_us,
            delay_max_us: delay_min_us * die.within(1, 4),
            loss_ppm,
            duplicate_ppm,
            reorder_ppm,
            bandwidth_bytes_per_s: die
                .chance(20)
                .then(|| die.magnitude(1 << 20, 100 << 20))
                .filter(|_| !clean),
        }
    };
    Links {
        within_zone: link(50, 1_000),
        across_zones: link(300, 20_000),
        across_datacenters: None,
        clients: link(50, 5_000),
    }
}

/// Draws when a fault of this kind begins, and how long it lasts. Faults end at `end` ms.
pub fn times(die: &mut Die, end: u64, nodes: usize, kind: &str) -> (u64, u64) {
    let nodes = nodes as u64;
    match kind {
        // Long enough for the others to find the nodes down, and for their return under load.
        "away" | "crash_minority" => {
            (die.within(500, end / 3), die.within(10_000, 25_000.min(end / 2)))
        }
        // Long enough for most of the nodes to have their turn.
        "rolling_restart" => {
            (die.within(500, end / 2), (nodes * die.magnitude(500, 4_000)).min(end / 2))
        }
        "full_restart" => (die.within(500, end * 2 / 3), die.within(1_000, 12_000)),
        "flapping_link" | "lossy_datagrams" | "pause_many" => {
            (die.within(500, end / 2), die.magnitude(1_000, 20_000))
        }
        "long_pause" => (die.within(500, end / 3), die.within(13_000, 25_000)),
        "hours_pass" => (die.within(500, end - 500), 1),
        _ => {
            let at_ms = die.within(500, end - 500);
            let for_ms = if die.chance(15) {
                die.within(10_000, 25_000)
            } else {
                die.magnitude(100, 15_000)
            };
            (at_ms, for_ms.min(end - at_ms))
        }
    }
}

/// Draws a fault of the kind called `kind` that concerns `node`, and perhaps others of `nodes`.
///
/// # Panics
/// If there is no such kind, or a fault of links has only one node.
pub fn kind(die: &mut Die, nodes: &[NodeNo], zones: u32, kind: &str, node: NodeNo) -> FaultKind {
    let others: Vec<NodeNo> = nodes.iter().copied().filter(|n| *n != node).collect();
    match kind {
        _ if OF_LINKS.contains(&kind) => bad_links(die, nodes, zones, kind, node),
        "crash" => FaultKind::Crash { node },
        "power_loss" => {
            let size =
                die.weighted(&[(5, 1), (2, 1 + die.clone().index(nodes.len())), (3, nodes.len())]);
            let nodes = if size == 1 { vec![node] } else { die.sample(nodes, size) };
            FaultKind::PowerLoss { nodes }
        }
        "away" => FaultKind::Away { node },
        "crash_minority" => FaultKind::CrashMinority {
            nodes: some_with(die, &others, node, nodes.len().div_ceil(2) - 1),
        },
        "rolling_restart" => {
            FaultKind::RollingRestart { nodes: nodes.to_vec(), pause_ms: die.magnitude(100, 2_000) }
        }
        "full_restart" => FaultKind::FullRestart {
            order: shuffled(die, nodes),
            pause_ms: die.magnitude(10, 3_000),
        },
        "pause_many" => FaultKind::PauseMany { nodes: some_with(die, &others, node, nodes.len()) },
        "pause" => FaultKind::Pause { node },
        "long_pause" => FaultKind::LongPause { node },
        "hours_pass" => FaultKind::HoursPass { hours: die.pick(&[1, 4, 30, 100]) },
        "clock_drift" => FaultKind::ClockDrift { node, ppm: signed(die, 100, 100_000) },
        "clock_step" => FaultKind::ClockStep { node, ms: signed(die, 10, 100_000_000) },
        "wiped_disk" => FaultKind::WipedDisk { node },
        "rolled_back_disk" => FaultKind::RolledBackDisk { node, restarted: die.chance(70) },
        "failing_reads" => FaultKind::FailingReads { node, count: die.magnitude(1, 10) as u32 },
        "failing_writes" => FaultKind::FailingWrites { node, count: die.magnitude(1, 10) as u32 },
        "slow_disk" => FaultKind::SlowDisk { node, factor: die.magnitude(2, 1_000) as u32 },
        "failing_fsync" => FaultKind::FailingFsync { node, count: die.magnitude(1, 10) as u32 },
        "disk_full" => FaultKind::DiskFull { node, room_bytes: die.magnitude(1, 64 << 10) },
        other => unreachable!("no fault called {other} is drawn so"),
    }
}

/// Draws a fault of links.
fn bad_links(die: &mut Die, nodes: &[NodeNo], zones: u32, kind: &str, node: NodeNo) -> FaultKind {
    let others: Vec<NodeNo> = nodes.iter().copied().filter(|n| *n != node).collect();
    let other = die.pick(&others);
    match kind {
        "partition" => {
            let size = 1 + die.index(nodes.len() - 1);
            FaultKind::Partition { side: die.sample(nodes, size) }
        }
        "one_way" => {
            let size = 1 + die.index(others.len());
            let to = die.sample(&others, size);
            if die.chance(50) {
                FaultKind::OneWay { from: vec![node], to }
            } else {
                FaultKind::OneWay { from: to, to: vec![node] }
            }
        }
        "isolate" => FaultKind::Isolate { node, clients: die.chance(30) },
        "zone_split" => FaultKind::ZoneSplit { zone: die.within(1, u64::from(zones)) as u32 },
        "slow_link" => {
            FaultKind::SlowLink { from: node, to: other, extra_ms: die.magnitude(5, 3_000) }
        }
        "lossy_link" => FaultKind::LossyLink {
            from: node,
            to: other,
            loss_ppm: die.magnitude(10_000, 800_000) as u32,
        },
        "flapping_link" => {
            FaultKind::FlappingLink { from: node, to: other, period_ms: die.magnitude(100, 8_000) }
        }
        "lossy_datagrams" => FaultKind::LossyDatagrams {
            // Half of the time so little that no node may be taken for down.
            loss_ppm: if die.chance(50) { 10_000 } else { die.magnitude(20_000, 600_000) as u32 },
            duplicate_ppm: die.within(0, 100_000) as u32,
        },
        other => unreachable!("no bad link is called {other}"),
    }
}

/// `node` and some of `others`, at most `most` together and at least two if possible.
fn some_with(die: &mut Die, others: &[NodeNo], node: NodeNo, most: usize) -> Vec<NodeNo> {
    let most = most.clamp(1, others.len() + 1) as u64;
    let size = die.within(2.min(most), most) as usize;
    let mut some = die.sample(others, size - 1);
    some.insert(0, node);
    some
}

/// `nodes` in a random order.
pub fn shuffled(die: &mut Die, nodes: &[NodeNo]) -> Vec<NodeNo> {
    let mut left = nodes.to_vec();
    let mut order = Vec::with_capacity(left.len());
    while !left.is_empty() {
        order.push(left.swap_remove(die.index(left.len())));
    }
    order
}

/// A number whose size is in `least..=most`, with either sign.
pub fn signed(die: &mut Die, least: u64, most: u64) -> i64 {
    let size = die.magnitude(least, most) as i64;
    if die.chance(50) { size } else { -size }
}
