//! Records removals from the decided rings.
//!
//! Each ring lists the nodes that were removed. The harness reads that list from a node's disk
//! whenever the node takes a ring.
//!
//! A removal is pending while some node's ring lists it, and the ring of the removed node does not.
//! That ends when the node hears of it, or when all others have lost the ring.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use starling::domain::ring::RingRecord;
use starling::storage::ring_file;
use starling_world::process::MachineId;
use starling_world::{disk, trace};

use crate::events::node::RingAdopted;
use crate::evidence::Evidence;
use crate::evidence::removals::RemovalList;
use crate::evidence::{Disturbance, Effect, Removed};
use crate::machine::NodeNo;
use crate::run::cluster::process::node_no;
use crate::run::lock;

const RING_FILE: &str = "/data/ring";

/// Collects the record of each ring, by its digest.
#[derive(Clone, Default)]
pub(crate) struct RingFiles(Arc<Mutex<BTreeMap<u64, RingRecord>>>);

impl RingFiles {
    /// Reads the ring of the node on `machine`, and each later one. The run does not notice that.
    pub(crate) fn watch(self, machine: MachineId) {
        self.read(machine);
        trace::on(machine, RingAdopted::NAME, 1, move || self.watch(machine));
    }

    fn read(&self, machine: MachineId) {
        // A fault that is tied to the same event may have destroyed the file already.
        let Some(file) = disk::dump(machine, RING_FILE).pop() else { return };
        let Some(record) = ring_file::parse_record(&file.content) else { return };
        lock(&self.0).insert(record.digest(), record);
    }

    /// Adds what the checks need of each ring to `observed`.
    pub(crate) fn add_to(&self, observed: &mut Evidence) {
        for (digest, record) in lock(&self.0).iter() {
            let list = observed.removals.lists.entry(*digest).or_default();
            for removal in &record.removed {
                let member = &record.members[usize::from(removal.node.0)];
                list.insert(node_no(&member.name), removal.ring);
            }
            observed.registers.acceptors.insert(*digest, acceptors(record));
        }
    }
}

/// The ids of the replicas, for each replication factor that `record` has.
fn acceptors(record: &RingRecord) -> Vec<Vec<u32>> {
    let mut factors = vec![record.replicas.clone()];
    if let Some(resize) = record.resize {
        // The lower factor lacks the last replicas of that datacenter.
        let (mut inside, mut lower): (Vec<_>, Vec<_>) =
            record.replicas.iter().partition(|replica| replica.datacenter == resize.datacenter);
        inside.truncate(resize.from.min(resize.to).into());
        lower.append(&mut inside);
        factors.push(lower);
    }
    factors.iter().map(|all| all.iter().map(|replica| replica.id.0.into()).collect()).collect()
}

/// When nodes gave their data up because of a removal, just before they stored that ring.
pub(crate) type Discards = BTreeSet<(NodeNo, u64)>;

/// Adds to `observed` when each removal in its rings began, and how it ended.
pub(crate) fn record(observed: &mut Evidence, discards: &Discards) {
    let lists = observed.removals.lists.values();
    let removed: BTreeSet<NodeNo> = lists.flat_map(RemovalList::keys).copied().collect();
    for node in removed {
        record_node(observed, node, discards);
    }
    let evidence = observed;
    evidence.rings.removed.sort_by_key(|removed| removed.heard_ns);
    // To be removed is like getting an empty disk, at the latest when the node hears of it.
    for removed in &evidence.rings.removed {
        let fault = Effect::RolledBack.on(removed.node);
        evidence.disturbances.push(Disturbance { fault, start_ns: 0, end_ns: removed.heard_ns });
    }
    evidence.disturbances.sort_by_key(|d| (d.start_ns, d.end_ns));
}

fn record_node(observed: &mut Evidence, node: NodeNo, discards: &Discards) {
    let times = pending_times(observed, node);
    let discards_in = |from_ns, until_ns| discards.range((node, from_ns)..=(node, until_ns));
    // A node hears of the same removal again if it has lost that ring, or failed to store it.
    for &(_, heard_ns) in discards_in(0, u64::MAX) {
        let pending = times.iter().find(|time| (time.from_ns..=time.until_ns).contains(&heard_ns));
        let from_ns = pending.map_or(heard_ns, |time| time.from_ns);
        observed.rings.removed.push(Removed { node, from_ns, heard_ns });
    }

    let mut known = BTreeSet::new();
    for Pending { from_ns, until_ns, ring } in times {
        let is_heard = observed.known_removal(node, node, until_ns) >= Some(ring);
        let is_new = is_heard && known.insert(ring);
        let was_empty = observed.stored_ring(node, from_ns).is_none();
        if discards_in(from_ns, until_ns).next().is_some() {
            continue;
        }
        if !is_heard {
            let first_ns = observed.removals.forgotten_ns.get_or_insert(from_ns);
            *first_ns = from_ns.min(*first_ns);
        } else if is_new && !was_empty {
            // It has started on another directory, and taken that ring at once.
            observed.rings.removed.push(Removed { node, from_ns, heard_ns: until_ns });
        }
    }
}

/// A time in which a removal is pending.
struct Pending {
    from_ns: u64,
    until_ns: u64,
    /// The number of the ring that removed the node.
    ring: u32,
}

fn pending_times(observed: &Evidence, node: NodeNo) -> Vec<Pending> {
    let taken = &observed.rings.taken;
    let nodes: BTreeSet<NodeNo> = taken.iter().map(|ring| ring.node).collect();
    // A node's ring changes only when it takes one, or gets another directory.
    let mut changes: BTreeSet<u64> = taken.iter().map(|ring| ring.at_ns).collect();
    for other in &nodes {
        changes.extend(observed.replacements(*other).map(|d| d.end_ns));
    }

    let mut times = Vec::new();
    let mut open: Option<Pending> = None;
    for at_ns in changes {
        let known = |observer: &NodeNo| observed.known_removal(*observer, node, at_ns);
        let newest = nodes.iter().filter_map(known).max();
        if let Some(ring) = newest.filter(|_| newest > known(&node)) {
            open.get_or_insert(Pending { from_ns: at_ns, until_ns: u64::MAX, ring }).ring = ring;
        } else if let Some(pending) = open.take() {
            times.push(Pending { until_ns: at_ns, ..pending });
        }
    }
    times.extend(open);
    times
}

#[cfg(test)]
mod tests;
