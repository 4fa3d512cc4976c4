//! What a failure is about, beside its key. Its story follows that.

use crate::machine::NodeNo;

/// The subject of a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Concern {
    /// Only its key, or else the cluster as a whole.
    #[default]
    General,
    /// A step of this node.
    Node(NodeNo),
    /// The hints for `owner`. Without a `holder`, those of any node.
    Hints { holder: Option<NodeNo>, owner: NodeNo },
    /// What `observer` believes of `member`.
    Member { observer: NodeNo, member: NodeNo },
    /// The Merkle tree of a partition on one node.
    Tree { node: NodeNo, partition: u32 },
    /// The rings of the cluster, and the replicas of one partition if it names one.
    Ring { partition: Option<u32> },
}
