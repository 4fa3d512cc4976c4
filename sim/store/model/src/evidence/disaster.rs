//! The time in which a cluster is beyond its budget for lost data, and has not been recovered.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::evidence::Evidence;
use crate::evidence::{Effect, Noted, RingTaken, Target};
use crate::machine::{Machine, NodeNo};

/// Is added to the number of each ring from the recovery on. A cluster that has forgotten a ring
/// gives its number to another one, and the checks must tell the two apart.
pub const RECOVERED: u64 = 1 << 48;

impl Evidence {
    /// True if a disaster lasts at some moment of this time.
    pub(crate) fn in_disaster(&self, from_ns: u64, to_ns: u64) -> bool {
        self.disaster.as_ref().is_some_and(|span| span.start <= to_ns && from_ns <= span.end)
    }

    /// Finds the disaster, if there is one. It lasts until [`recover`](Self::recover) is called.
    pub fn find_disaster(&mut self) {
        let exceeded_ns = self.budget_exceeded_ns().filter(|_| !self.terms.has_budget);
        let from_ns = exceeded_ns.into_iter().chain(self.removals.forgotten_ns).min();
        self.disaster = from_ns.map(|start| Range { start, end: u64::MAX });
    }

    fn end_disaster(&mut self, at_ns: u64) {
        if let Some(span) = self.disaster.as_mut().filter(|span| span.start <= at_ns) {
            span.end = at_ns;
        }
    }

    /// Notes that the cluster was whole at `at_ns`, and that all its nodes had this ring.
    pub fn recover(&mut self, at_ns: u64, number: u64, digest: u64) {
        self.end_disaster(at_ns);
        let nodes = NodeNo::first(self.datacenters.len());
        let taken = &mut self.rings.taken;
        let place = taken.partition_point(|ring| ring.at_ns < at_ns);
        taken.splice(place..place, nodes.map(|node| RingTaken { node, number, digest, at_ns }));
        for ring in &mut taken[place..] {
            ring.number += RECOVERED;
        }
        for note in self.notes.iter_mut().filter(|note| note.at_ns >= at_ns) {
            if let Noted::RingHeard { ring, .. } = &mut note.what {
                *ring += RECOVERED;
            }
        }
    }

    /// The first moment at which half of a ring's storage nodes had lost their directories, or all
    /// replicas of a key had lost data.
    fn budget_exceeded_ns(&self) -> Option<u64> {
        let mut voters: Vec<Vec<NodeNo>> =
            self.rings.seen.iter().map(|r| r.owners.clone()).collect();
        let mut keys: Vec<_> = self.rings.seen.iter().flat_map(|r| r.holders.clone()).collect();
        if let Some(layout) = &self.network.layout {
            voters.push(layout.founders().collect());
            for key in &self.history.keys {
                keys.push(key.homes.iter().map(|home| vec![*home]).collect());
            }
        }
        let (mut harmed, mut replaced) = (BTreeSet::new(), BTreeSet::new());
        for Loss { at_ns, node, is_replaced } in self.losses() {
            harmed.insert(node);
            replaced.extend(is_replaced.then_some(node));
            let has_lost_half = |nodes: &Vec<NodeNo>| {
                2 * nodes.iter().filter(|node| replaced.contains(*node)).count() >= nodes.len()
            };
            let is_harmed = |replica: &Vec<NodeNo>| replica.iter().any(|at| harmed.contains(at));
            if voters.iter().any(has_lost_half) || keys.iter().any(|key| key.iter().all(is_harmed))
            {
                return Some(at_ns);
            }
        }
        None
    }

    /// All losses of data, in order.
    fn losses(&self) -> Vec<Loss> {
        let mut losses = Vec::new();
        for removal in &self.rings.removed {
            losses.push(Loss { at_ns: removal.from_ns, node: removal.node, is_replaced: false });
        }
        for d in &self.disturbances {
            let Target::Machine(Machine::Node(node)) = d.fault.at else { continue };
            if d.fault.what == Effect::Damaged {
                losses.push(Loss { at_ns: d.start_ns, node, is_replaced: false });
            } else if matches!(d.fault.what, Effect::RolledBack | Effect::SilentLoss) {
                let is_replaced = !self.is_removal(node, d.end_ns);
                losses.push(Loss { at_ns: d.end_ns, node, is_replaced });
            }
        }
        losses.sort_by_key(|loss| loss.at_ns);
        losses
    }
}

struct Loss {
    at_ns: u64,
    node: NodeNo,
    /// True if its ring and its votes are gone too.
    is_replaced: bool,
}
