//! Draws the parts of a plan that any system has: links and faults.

use starling_events::world;

use super::{At, Fault, FaultKind, Link, Links, Stage, Trigger};
use crate::dice::{Dice, Die};
use crate::machine::{Machine, NodeNo};

/// What a run must have for a kind of fault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Nothing: it hits all machines.
    Nothing,
    /// TCP connections, on any machine.
    Tcp,
    /// A node.
    Node,
    /// A client.
    Clients,
    /// A second node, or a client.
    Peer,
    /// Two nodes.
    Link,
    /// Nodes in two zones.
    Zones,
}

impl Needs {
    /// What a run with so many machines and zones lacks; `None`: it can have the fault.
    fn lack(self, Size { nodes, clients, zones }: Size) -> Option<&'static str> {
        match self {
            Self::Nothing | Self::Tcp | Self::Node => None,
            Self::Clients => (clients == 0).then_some("a client"),
            Self::Peer => (nodes + clients < 2).then_some("a second node or a client"),
            Self::Link => (nodes < 2).then_some("a second node"),
            Self::Zones => (nodes < 2 || zones < 2).then_some("nodes in two zones"),
        }
    }
}

/// The numbers of machines and zones in a run.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub(crate) nodes: usize,
    pub(crate) clients: usize,
    pub(crate) zones: u32,
}

impl Size {
    pub(crate) fn of(stage: &Stage) -> Self {
        let zones = stage.nodes.iter().map(|node| node.zone).max().unwrap_or(1);
        Self { nodes: stage.nodes.len(), clients: stage.clients, zones }
    }

    /// The kinds that are drawn if `kind` is asked for: itself and its counterpart between a node
    /// and the clients, as far as the run can have them. The error says what the run lacks.
    pub(crate) fn kinds_for(self, kind: &str) -> Result<Vec<&'static str>, &'static str> {
        let both = [Some(called(kind)), super::rows::Fault::called(&format!("client_{kind}"))];
        let lack = |fault: &super::rows::Fault| fault.row().needs.lack(self);
        let possible = both.into_iter().flatten().filter(|fault| lack(fault).is_none());
        let possible: Vec<_> = possible.map(super::rows::Fault::name).collect();
        lack(&called(kind)).filter(|_| possible.is_empty()).map_or(Ok(possible), Err)
    }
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

    /// True if a fault of connections also hits those with clients.
    pub(crate) fn includes_clients(&mut self) -> bool {
        self.die.chance(60) || self.nodes.len() == 1
    }

    /// The delay of a slow link.
    pub(crate) fn extra_ms(&mut self) -> u64 {
        self.die.magnitude(5, 3_000)
    }

    /// The loss of a lossy link.
    pub(crate) fn loss_ppm(&mut self) -> u32 {
        self.die.magnitude(10_000, 800_000) as u32
    }

    /// The period of a flapping link.
    pub(crate) fn period_ms(&mut self) -> u64 {
        self.die.magnitude(100, 8_000)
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
/// right after a disk operation. In half of the runs, a second swarm hits the links to the clients
/// and cuts reads and writes short. It is drawn apart, so that it does not thin out the first.
pub fn faults(dice: Dice, stage: &Stage, kinds: &[(&str, Vec<NodeNo>)]) -> Vec<Fault> {
    let size @ Size { zones, .. } = Size::of(stage);
    let hitting = kinds.iter().filter(|(_, nodes)| !nodes.is_empty());
    let possible = hitting.flat_map(|(name, nodes)| {
        size.kinds_for(name).into_iter().flatten().map(move |name| (name, &nodes[..]))
    });
    let (at_clients, at_nodes): (Vec<_>, Vec<_>) = possible.partition(|(name, _)| {
        let needs = called(name).row().needs;
        matches!(needs, Needs::Clients | Needs::Tcp) || (needs, size.nodes) == (Needs::Peer, 1)
    });
    let (mut first, mut second) = (dice.stream("swarm", 0, 0), dice.stream("swarm", 1, 0));
    if first.chance(5) {
        return Vec::new();
    }
    let swarm = Swarm { dice, stage, zones };
    let mut faults = swarm.draw(&mut first, &at_nodes, 0, 15);
    if second.chance(50) || at_nodes.is_empty() {
        faults.extend(swarm.draw(&mut second, &at_clients, faults.len() as u64, 7));
    }
    faults
}

/// What all faults of a run are drawn for.
#[derive(Clone, Copy)]
struct Swarm<'a> {
    dice: Dice,
    stage: &'a Stage,
    zones: u32,
}

impl Swarm<'_> {
    /// Draws up to `most` faults of some of the `possible` kinds, with ids from `first_id` on.
    fn draw(
        &self,
        die: &mut Die,
        possible: &[(&str, &[NodeNo])],
        first_id: u64,
        most: u64,
    ) -> Vec<Fault> {
        if possible.is_empty() {
            return Vec::new();
        }
        let (Self { dice, stage, zones }, all) = (*self, self.stage.node_numbers());
        let mut chosen = die.subset(possible);
        if chosen.is_empty() {
            chosen.push(die.pick(possible));
        }
        let tied_percent = die.pick(&[0, 50, 90]);
        let fault = |id: u64| {
            let mut die = dice.stream("fault", 0, id);
            let (name, nodes) = die.pick(&chosen);
            let (at_ms, for_ms) = times(&mut die, stage.length.faults_ms, nodes.len(), name);
            let node = die.pick(nodes);
            let among = if called(name).row().needs == Needs::Node { nodes } else { &all };
            let what = kind(&mut die, among, zones, name, node);
            let at = if matches!(name, "crash" | "power_loss") && die.chance(tied_percent) {
                let (event, count) = (die.pick(&OF_DISKS).to_owned(), die.magnitude(1, 100));
                At::On(Trigger { event, machine: Machine::Node(node), count, after_us: 0 })
            } else {
                At::Ms(at_ms)
            };
            Fault::new(id as u32, at, for_ms, what)
        };
        (first_id..first_id + die.magnitude(1, most)).map(fault).collect()
    }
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
    match kind.trim_start_matches("client_") {
        // Long enough for the others to find the nodes down, and for their return under load.
        "away" | "crash_minority" => {
            (die.within(500, end / 3), die.within(10_000, 25_000.min(end / 2)))
        }
        // Long enough for most of the nodes to have their turn.
        "rolling_restart" | "upgrade" | "rollback" => {
            (die.within(500, end / 2), (nodes * die.magnitude(500, 4_000)).min(end / 2))
        }
        "full_restart" => (die.within(500, end * 2 / 3), die.within(1_000, 12_000)),
        "flapping_link" | "lossy_datagrams" | "pause_many" | "short_io" => {
            (die.within(500, end / 2), die.magnitude(1_000, 20_000))
        }
        "long_pause" => (die.within(500, end / 3), die.within(13_000, 25_000)),
        "wrong_date" => (die.within(500, end / 2), die.within(10_000, (end / 2).max(10_000))),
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
    let (row, mut draw) = (called(kind).row(), Draw { die, node, other: node, nodes, zones });
    let others = draw.others();
    if matches!(row.needs, Needs::Link | Needs::Zones)
        || row.needs == Needs::Peer && !others.is_empty()
    {
        draw.other = draw.die.pick(&others);
    }
    (row.draw)(&mut draw)
}

fn called(kind: &str) -> super::rows::Fault {
    super::rows::Fault::called(kind).unwrap_or_else(|| panic!("no fault is called {kind}"))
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
