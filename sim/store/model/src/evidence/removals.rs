//! Which nodes the decided rings have removed, by `--remove` or by `--lost`.

use std::collections::BTreeMap;

use crate::evidence::Evidence;
use crate::machine::NodeNo;

/// The removed nodes that one ring lists, each with the number of the ring that removed it.
pub type RemovalList = BTreeMap<NodeNo, u32>;

/// The removals of a run. Those that reached their nodes are in [`Rings`](crate::evidence::Rings).
#[derive(Clone, Debug, Default)]
pub struct Removals {
    /// The list of each ring, by its digest. After a disaster, two rings may have the same number.
    pub lists: BTreeMap<u64, RemovalList>,
    /// When the first removal was decided that never reached its node, which keeps its data.
    pub forgotten_ns: Option<u64>,
}

impl Evidence {
    /// The nodes that were removed and did not know it, at some time from `from_ns` to `to_ns`.
    pub(crate) fn removed_unawares(&self, from_ns: u64, to_ns: u64) -> Vec<NodeNo> {
        let mut nodes = Vec::new();
        for removal in &self.rings.removed {
            if removal.from_ns <= to_ns && from_ns <= removal.heard_ns {
                nodes.push(removal.node);
            }
        }
        nodes
    }

    /// The number of the ring that removed `node`, according to the ring of `observer` at `at_ns`.
    pub fn known_removal(&self, observer: NodeNo, node: NodeNo, at_ns: u64) -> Option<u32> {
        let ring = self.stored_ring(observer, at_ns)?;
        self.removals.lists.get(&ring.digest)?.get(&node).copied()
    }
}
