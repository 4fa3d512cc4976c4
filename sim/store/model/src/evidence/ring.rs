//! Where keys live while the ring changes.
//!
//! A change moves some home replicas to other nodes, one after the other. Until the ring is closed,
//! a replica may be at its old node or at its new one. A request may meet any such state, and has
//! to work with each.

use super::{Disturbance, Effect, Evidence, KeyIndex};
use crate::machine::NodeNo;

/// What a run saw of its rings. Empty if the ring did not change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rings {
    /// The rings in the order of their numbers.
    pub seen: Vec<Ring>,
    /// When nodes took a ring, in the order of the times.
    pub taken: Vec<RingTaken>,
    /// When nodes held which replica, in the order of the first times.
    pub held: Vec<Held>,
    /// When nodes began to remove data that they did not hold any more.
    pub cleared: Vec<Cleared>,
    /// The nodes that were removed.
    pub removed: Vec<Removed>,
}

/// A node was removed from the ring. What it holds does not count any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Removed {
    /// The node.
    pub node: NodeNo,
    /// When another node took the ring without it.
    pub from_ns: u64,
    /// When it heard of that.
    pub heard_ns: u64,
}

/// A node answers for a replica of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Held {
    /// The partition's number.
    pub partition: u64,
    /// The replica's id.
    pub replica: u64,
    /// The node.
    pub node: NodeNo,
    /// From when.
    pub from_ns: u64,
    /// Until when: it gave the replica away, or its process ended. `None`: until the end.
    pub to_ns: Option<u64>,
    /// It ended while the process ran.
    pub is_given: bool,
}

/// A node begins to remove its data of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cleared {
    /// The partition's number.
    pub partition: u64,
    /// The node.
    pub node: NodeNo,
    /// The time.
    pub at_ns: u64,
}

/// One ring.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ring {
    /// Its number.
    pub number: u64,
    /// True if every replica is where it should be.
    pub is_closed: bool,
    /// The nodes that should hold data.
    pub owners: Vec<NodeNo>,
    /// For each key and each of its home replicas, the nodes that may hold it.
    pub holders: Vec<Vec<Vec<NodeNo>>>,
}

/// From `at_ns` on, `node` has the ring `number`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RingTaken {
    /// The node.
    pub node: NodeNo,
    /// The ring's number.
    pub number: u64,
    /// The hash of its whole record.
    pub digest: u64,
    /// The time.
    pub at_ns: u64,
}

/// The nodes of a key at one moment.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Homes {
    /// The nodes of its home replicas.
    pub homes: Vec<NodeNo>,
    /// The nodes that may take a sloppy write in place of a home replica.
    pub fallbacks: Vec<NodeNo>,
}

impl Evidence {
    /// True if the two nodes are in one datacenter, so that a read at one sees what was written at
    /// the other. A node in a datacenter without data counts to the first one.
    ///
    /// While datacenters get and lose data, clients of one still see what others wrote there.
    pub(crate) fn are_near(&self, one: NodeNo, other: NodeNo) -> bool {
        if self.rules.n_changes {
            return self.datacenters.get(one.index()) == self.datacenters.get(other.index());
        }
        let has_data = |at: u32| {
            let homes = self.history.keys.first().map(|key| &key.homes);
            homes.into_iter().flatten().any(|home| self.datacenters.get(home.index()) == Some(&at))
        };
        let of = |node: NodeNo| {
            self.datacenters.get(node.index()).copied().filter(|at| has_data(*at)).unwrap_or(1)
        };
        of(one) == of(other)
    }

    /// True if datacenters get or lose data.
    pub(crate) fn data_moves_far(&self) -> bool {
        self.rules.n_changes && self.datacenters.windows(2).any(|pair| pair[0] != pair[1])
    }

    /// The times at whose ends `node` got a directory from their starts. That of time 0 is empty.
    pub fn replacements(&self, node: NodeNo) -> impl Iterator<Item = &Disturbance> {
        // The kind comes first, since it is cheap to compare and rules nearly all out.
        self.disturbances.iter().filter(move |d| {
            matches!(d.fault.what, Effect::RolledBack | Effect::SilentLoss)
                && d.fault == d.fault.what.on(node)
        })
    }

    /// True if `node` heard of its removal at this time. That counts as an empty directory, but it
    /// keeps what it knows of the cluster.
    pub fn is_removal(&self, node: NodeNo, at_ns: u64) -> bool {
        self.rings.removed.iter().any(|one| (one.node, one.heard_ns) == (node, at_ns))
    }

    /// True if what `node` stored at `stored_ns` is not in the directory that it has at `at_ns`.
    pub(crate) fn has_forgotten(&self, node: NodeNo, stored_ns: u64, at_ns: u64) -> bool {
        let mut earlier = self.replacements(node).filter(|d| d.end_ns <= at_ns);
        earlier.any(|d| (d.start_ns..d.end_ns).contains(&stored_ns))
    }

    /// The ring in the directory that `node` has at `at_ns`, if there is one.
    pub fn stored_ring(&self, node: NodeNo, at_ns: u64) -> Option<&RingTaken> {
        let own = self.rings.taken.iter().filter(|ring| ring.node == node && ring.at_ns <= at_ns);
        let mut kept = own.filter(|ring| !self.has_forgotten(node, ring.at_ns, at_ns));
        kept.next_back()
    }

    /// The number of the ring in the directory that `node` has at `at_ns`, or else of the first.
    pub(crate) fn ring_of(&self, node: NodeNo, at_ns: u64) -> u64 {
        self.stored_ring(node, at_ns).map_or(1, |ring| ring.number)
    }

    /// The rings that a request may have met: the last closed one that the `asked` node had when it
    /// began, and all later ones that any node had by its end.
    pub(crate) fn rings_met(
        &self,
        asked: NodeNo,
        from_ns: u64,
        to_ns: u64,
    ) -> impl Iterator<Item = &Ring> {
        let taken = |ring: &Ring, by: Option<NodeNo>, until_ns: u64| {
            let is_it = |taken: &&RingTaken| {
                taken.number == ring.number
                    && by.is_none_or(|by| {
                        by == taken.node && !self.has_forgotten(by, taken.at_ns, until_ns)
                    })
            };
            self.rings.taken.iter().filter(is_it).any(|taken| taken.at_ns <= until_ns)
        };
        let seen = &self.rings.seen;
        let first =
            seen.iter().rposition(|ring| ring.is_closed && taken(ring, Some(asked), from_ns));
        let rest = seen.iter().enumerate().skip(first.unwrap_or(0));
        // The first ring was there before any node noted one.
        rest.filter(move |(at, ring)| *at == 0 || taken(ring, None, to_ns)).map(|(_, ring)| ring)
    }

    /// For each home replica of `key`, the nodes that a request may have found it at.
    pub fn holders(
        &self,
        key: KeyIndex,
        asked: NodeNo,
        from_ns: u64,
        to_ns: u64,
    ) -> Vec<Vec<NodeNo>> {
        let at = key.0 as usize;
        let mut holders: Vec<Vec<NodeNo>> = Vec::new();
        for ring in self.rings_met(asked, from_ns, to_ns) {
            holders.resize(holders.len().max(ring.holders[at].len()), Vec::new());
            for (all, of_ring) in holders.iter_mut().zip(&ring.holders[at]) {
                all.extend(of_ring);
            }
        }
        for nodes in &mut holders {
            nodes.sort_unstable();
            nodes.dedup();
        }
        if holders.is_empty() {
            let info = self.history.keys.get(at);
            holders = info.iter().flat_map(|info| &info.homes).map(|home| vec![*home]).collect();
        }
        holders
    }

    /// True if a home replica of `key` may have moved to `node` between these times.
    pub(crate) fn may_have_moved_to(
        &self,
        node: NodeNo,
        key: KeyIndex,
        from_ns: u64,
        to_ns: u64,
    ) -> bool {
        let is_receiver = |nodes: &Vec<NodeNo>| nodes.len() > 1 && nodes.contains(&node);
        let mut rings = self.rings_met(node, from_ns, to_ns);
        rings.any(|ring| ring.holders[key.0 as usize].iter().any(is_receiver))
    }

    /// All states of `key` that a request may have met, each once.
    pub(crate) fn homes_met(
        &self,
        key: KeyIndex,
        asked: NodeNo,
        from_ns: u64,
        to_ns: u64,
    ) -> Vec<Homes> {
        let Some(info) = self.history.keys.get(key.0 as usize) else { return Vec::new() };
        if self.rings.seen.is_empty() {
            let near = |nodes: &[NodeNo]| {
                nodes.iter().copied().filter(|node| self.are_near(asked, *node)).collect()
            };
            return vec![Homes { homes: near(&info.homes), fallbacks: near(&info.fallbacks) }];
        }
        let mut states: Vec<Vec<NodeNo>> = vec![Vec::new()];
        for nodes in self.holders(key, asked, from_ns, to_ns) {
            let with = |state: &Vec<NodeNo>, node: &NodeNo| [&state[..], &[*node]].concat();
            states = states.iter().flat_map(|s| nodes.iter().map(move |n| with(s, n))).collect();
        }
        let mut met = Vec::new();
        for ring in self.rings_met(asked, from_ns, to_ns) {
            for homes in &states {
                let others = ring.owners.iter().filter(|owner| !homes.contains(owner));
                let fallbacks =
                    if info.fallbacks.is_empty() { Vec::new() } else { others.copied().collect() };
                met.push(Homes { homes: homes.clone(), fallbacks });
            }
        }
        met.sort_unstable();
        met.dedup();
        met
    }
}
