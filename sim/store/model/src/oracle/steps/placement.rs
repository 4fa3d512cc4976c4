//! Which home replicas of a key stay where they are during a step, and which ones move.

use crate::evidence::Evidence;
use crate::evidence::{KeyIndex, Ring};
use crate::machine::NodeNo;
use crate::oracle::knowledge::disaster;

/// The home replicas of a key, in all rings that a node may have used in some time.
#[derive(Default)]
pub(crate) struct Placement {
    /// The nodes that hold a replica in all of these rings.
    pub(crate) fixed: Vec<NodeNo>,
    /// The number of other replicas.
    pub(crate) moving: u64,
    /// Their exemption.
    pub(crate) reason: &'static str,
    /// The least number of replicas in the node's datacenter.
    pub(crate) local_min: usize,
    /// True if N may be changing, which concerns every partition.
    pub(crate) is_resizing: bool,
}

impl Placement {
    pub(crate) fn of(
        evidence: &Evidence,
        key: KeyIndex,
        node: NodeNo,
        (from_ns, to_ns): (u64, u64),
    ) -> Self {
        let (at, reason) = (key.0 as usize, "replica-moves");
        let is_local = |home: &NodeNo| datacenter(evidence, *home) == datacenter(evidence, node);
        let Some(info) = evidence.history.keys.get(at) else { return Self::default() };
        if evidence.rings.seen.is_empty() && !evidence.rules.n_changes {
            let local_min = info.homes.iter().filter(|home| is_local(home)).count();
            return Self { fixed: info.homes.clone(), local_min, reason, ..Self::default() };
        } else if let Some(reason) = disaster::exemption(evidence, from_ns, to_ns) {
            return Self { moving: info.homes.len() as u64, reason, ..Self::default() };
        }
        let rings = between(evidence, ring_of(evidence, node, from_ns), newest(evidence, to_ns));
        let tables = || rings.iter().map(|ring| &ring.holders[at]);
        let stays = |home: &NodeNo| tables().all(|table| table.iter().any(|n| n[..] == [*home]));
        let candidates = tables().take(1).flatten().filter(|nodes| nodes.len() == 1);
        let fixed: Vec<NodeNo> = candidates.flatten().copied().filter(stays).collect();
        let replicas = tables().map(Vec::len).max().unwrap_or(info.homes.len());
        let local = tables().map(|table| table.iter().filter(|n| n.iter().all(is_local)).count());
        Self {
            moving: (replicas - fixed.len()) as u64,
            fixed,
            reason,
            local_min: local.min().unwrap_or(0),
            is_resizing: evidence.rules.n_changes && !matches!(rings, [ring] if ring.is_closed),
        }
    }

    /// The fixed replicas, in the groups that `node` deals with: each one of its own datacenter
    /// alone, and those of each remote datacenter together.
    pub(crate) fn peers(&self, evidence: &Evidence, node: NodeNo) -> Vec<Peers> {
        let of = |node: &NodeNo| datacenter(evidence, *node);
        let others = self.fixed.iter().filter(|home| **home != node);
        let (local, mut remote): (Vec<NodeNo>, Vec<NodeNo>) =
            others.partition(|home| of(home) == of(&node));
        remote.sort_by_key(of);
        let remote = remote.chunk_by(|a, b| of(a) == of(b)).map(|all| Peers::Remote(all.to_vec()));
        local.into_iter().map(Peers::Local).chain(remote).collect()
    }
}

/// Other home replicas of a key.
pub(crate) enum Peers {
    /// One in the same datacenter.
    Local(NodeNo),
    /// All in one remote datacenter. Never empty.
    Remote(Vec<NodeNo>),
}

/// The datacenter of `node`; `None`: there is only one.
pub(crate) fn datacenter(evidence: &Evidence, node: NodeNo) -> Option<u32> {
    evidence.datacenters.get(node.index()).copied()
}

/// The number of the oldest ring that `node` may have at this time.
pub(crate) fn ring_of(evidence: &Evidence, node: NodeNo, at_ns: u64) -> u64 {
    let mut own = evidence.rings.taken.iter().filter(|t| t.node == node && t.at_ns < at_ns);
    own.rfind(|taken| !evidence.has_forgotten(node, taken.at_ns, at_ns))
        .map_or(0, |taken| taken.number)
}

/// The number of the newest ring of any node at this time.
pub(crate) fn newest(evidence: &Evidence, at_ns: u64) -> u64 {
    let taken = evidence.rings.taken.iter().filter(|taken| taken.at_ns <= at_ns);
    taken.map(|taken| taken.number).max().unwrap_or(0)
}

/// The rings from `oldest` to `newest`. The harness samples rings, so it may have missed these two:
/// then their neighbours are included. Empty: it saw no ring that is new enough, or none that is
/// old enough, as after an autojoin while the cluster started.
fn between(evidence: &Evidence, oldest: u64, newest: u64) -> &[Ring] {
    let seen = &evidence.rings.seen;
    let first = seen.iter().rposition(|ring| ring.number <= oldest.max(1));
    let last = seen.iter().position(|ring| ring.number >= newest);
    first.zip(last).and_then(|(first, last)| seen.get(first..=last)).unwrap_or_default()
}
