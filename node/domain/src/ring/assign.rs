//! Chooses the home replicas of every partition: the nearest pairs of partition and node first,
//! within the limits.
//!
//! ```text
//! all pairs, nearest first:  (p3, a) (p7, b) (p3, c) (p1, a) …
//! take a pair if the partition needs a replica and the node has room
//! ```
//!
//! The distance of a pair is that from the partition's start, clockwise, to the node's nearest
//! point. A first pass spreads each partition over as many zones as it can have, a second one adds
//! the rest. The result is a stable matching (Gale and Shapley): no partition and node would both
//! prefer each other to what they got. So there is one result, and a node that joins moves other
//! replicas only where a node was full.
//!
//! Near the limit, all nodes that a partition could choose may be full. Then a full node hands one
//! of its partitions over to a node with room, through as few other nodes as possible.

use std::collections::VecDeque;

use super::shares::Shares;
use super::{Member, partition_start, points};

/// Chooses the `n` home replicas of each partition, the nearest first, as indexes into `nodes`.
pub(super) fn home_replicas(
    nodes: &[&Member],
    shares: &Shares,
    partitions: u32,
    n: usize,
) -> Vec<Vec<u16>> {
    let mut pairs = distances(nodes, partitions);
    pairs.sort_unstable();
    let mut table = Table {
        shares,
        home: vec![Vec::with_capacity(n); partitions as usize],
        load: vec![0; nodes.len()],
        walks: walks(&pairs, partitions as usize),
    };
    table.fill(&pairs, shares.spread);
    table.fill(&pairs, n);
    table.into_homes()
}

/// Distance of a partition and a node, the partition, and the node.
type Pair = (u64, u32, u16);

fn distances(nodes: &[&Member], partitions: u32) -> Vec<Pair> {
    let mut pairs = Vec::with_capacity(nodes.len() * partitions as usize);
    for (node, member) in nodes.iter().enumerate() {
        let points = points::of_member(&member.name, member.vnodes);
        for partition in 0..partitions {
            let start = partition_start(partition, partitions);
            pairs.push((points::distance(&points, start), partition, node as u16));
        }
    }
    pairs
}

/// Lists the nodes of each partition, nearest first.
fn walks(sorted: &[Pair], partitions: usize) -> Vec<Vec<u16>> {
    let mut walks = vec![Vec::with_capacity(sorted.len() / partitions); partitions];
    for &(_, partition, node) in sorted {
        walks[partition as usize].push(node);
    }
    walks
}

struct Table<'a> {
    shares: &'a Shares,
    /// For each partition: its home replicas so far.
    home: Vec<Vec<u16>>,
    /// For each node: number of partitions that it holds so far.
    load: Vec<u32>,
    /// For each partition: all nodes, nearest first.
    walks: Vec<Vec<u16>>,
}

impl Table<'_> {
    /// Adds home replicas until every partition has `wanted`.
    fn fill(&mut self, sorted: &[Pair], wanted: usize) {
        for &(_, partition, node) in sorted {
            let at = partition as usize;
            if self.home[at].len() < wanted && self.has_room(node) && self.fits(at, None, node) {
                self.home[at].push(node);
                self.load[usize::from(node)] += 1;
            }
        }
        for at in 0..self.home.len() {
            while self.home[at].len() < wanted {
                self.make_room(at);
            }
        }
    }

    fn has_room(&self, node: u16) -> bool {
        self.load[usize::from(node)] < self.shares.capacity[usize::from(node)]
    }

    /// True if `node` may become a home replica of `partition`, in place of `replaced` if that is
    /// given. False if it is one already, or if the partition would lie in fewer zones than it can.
    fn fits(&self, partition: usize, replaced: Option<u16>, node: u16) -> bool {
        let home = &self.home[partition];
        if home.contains(&node) {
            return false;
        }
        let zone_of = |node: u16| self.shares.zone[usize::from(node)];
        let mut zones: Vec<usize> = home
            .iter()
            .filter(|&&other| Some(other) != replaced)
            .map(|&other| zone_of(other))
            .collect();
        zones.push(zone_of(node));
        let replicas = zones.len();
        zones.sort_unstable();
        zones.dedup();
        zones.len() >= replicas.min(self.shares.spread)
    }

    /// Adds a home replica to `partition` although all nodes that fit are full. Searches breadth
    /// first for the shortest chain of nodes where each takes a partition over from the one before,
    /// and the last has room.
    fn make_room(&mut self, partition: usize) {
        // For each node that the search has reached: the partition that it would take over.
        let mut reached: Vec<Option<Transfer>> = vec![None; self.load.len()];
        let mut queue = VecDeque::new();
        for &node in &self.walks[partition] {
            if self.fits(partition, None, node) {
                reached[usize::from(node)] = Some(Transfer { partition, from: None });
                queue.push_back(node);
            }
        }
        let nearest = queue.front().copied();
        while let Some(node) = queue.pop_front() {
            if self.has_room(node) {
                return self.apply_chain(&reached, node);
            }
            for at in 0..self.home.len() {
                if !self.home[at].contains(&node) || on_chain(&reached, node, at) {
                    continue;
                }
                for &next in &self.walks[at] {
                    let new = reached[usize::from(next)].is_none();
                    if new && self.fits(at, Some(node), next) {
                        reached[usize::from(next)] =
                            Some(Transfer { partition: at, from: Some(node) });
                        queue.push_back(next);
                    }
                }
            }
        }
        // No chain ends at a node with room. Zones and copies win over balance.
        let node = nearest.expect("n is at most the nodes, and spread at most their zones");
        self.home[partition].push(node);
        self.load[usize::from(node)] += 1;
    }

    /// Applies the transfers of the chain that ends at `last`, which has room.
    fn apply_chain(&mut self, reached: &[Option<Transfer>], last: u16) {
        self.load[usize::from(last)] += 1;
        let mut node = last;
        while let Some(Transfer { partition, from }) = reached[usize::from(node)] {
            let home = &mut self.home[partition];
            let Some(from) = from else {
                home.push(node);
                return;
            };
            for holder in home.iter_mut().filter(|holder| **holder == from) {
                *holder = node;
            }
            node = from;
        }
    }

    /// Returns the home replicas of each partition, the nearest first.
    fn into_homes(self) -> Vec<Vec<u16>> {
        let both = self.home.into_iter().zip(self.walks);
        let sorted =
            both.map(|(home, walk)| walk.into_iter().filter(|n| home.contains(n)).collect());
        sorted.collect()
    }
}

/// A partition that a node takes over.
#[derive(Clone, Copy)]
struct Transfer {
    partition: usize,
    /// The node that gives it away; `None`: the partition lacks a replica.
    from: Option<u16>,
}

/// True if the chain that leads to `node` already changes `partition`. A second change could break
/// the rule on zones, since `fits` sees only the replicas from before the chain.
fn on_chain(reached: &[Option<Transfer>], node: u16, partition: usize) -> bool {
    let mut node = Some(node);
    while let Some(transfer) = node.and_then(|node| reached[usize::from(node)]) {
        if transfer.partition == partition {
            return true;
        }
        node = transfer.from;
    }
    false
}
