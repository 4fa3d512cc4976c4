//! Draws the parts of a plan that any system has: links and faults.

use starling_events::world;

use super::{At, Fault, FaultKind, Link, Links, Stage, Trigger};
use crate::dice::{Dice, Die};
use crate::machine::{Machine, NodeNo};
use crate::sim::faults::Row;

/// What a run must have for a kind of fault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Only a node.
    Node,
    /// Two nodes.
    Link,
    /// Nodes in two zones.
    Zones,
}

/// What the fields of one fault are drawn from.
pub(crate) struct Draw<'a> {
    pub(crate) die: &'a mut Die,
    /// The node that it concerns.
    pub(crate) node: NodeNo,
    /// The other end of a link. For a kind that needs none: `node`.
    pub(crate) other: NodeNo,
    /// All nodes that it may hit.
    pub(crate) nodes: &'a [NodeNo],
    /// The number of zones.
    pub(crate) zones: u32,
}

impl Draw<'_> {
    /// The nodes without `node`.
    pub(crate) fn others(&self) -> Vec<NodeNo> {
        self.nodes.iter().copied().filter(|node| *node != self.node).collect()
    }

    /// `node` and some others, at most `most` together and at least two if possible.
    pub(crate) fn some(&mut self, most: usize) -> Vec<NodeNo> {
        let others = self.others();
        let most = most.clamp(1, others.len() + 1) as u64;
        let size = self.die.within(2.min(most), most) as usize;
        let mut some = self.die.sample(&others, size - 1);
        some.insert(0, self.node);
        some
    }
}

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
    let is_possible = |(name, nodes): &&(&str, Vec<NodeNo>)| match row(name).needs {
        _ if nodes.is_empty() => false,
        Needs::Node => true,
        Needs::Link => all.len() > 1,
        Needs::Zones => all.len() > 1 && zones > 1,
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
        let among = if row(name).needs == Needs::Node { nodes } else { &all };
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
    let (row, mut draw) = (row(kind), Draw { die, node, other: node, nodes, zones });
    if matches!(row.needs, Needs::Link | Needs::Zones) {
        let others = draw.others();
        draw.other = draw.die.pick(&others);
    }
    (row.draw)(&mut draw)
}

fn row(kind: &str) -> &'static Row {
    crate::Fault::called(kind).unwrap_or_else(|| panic!("no fault is called {kind}")).row()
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
