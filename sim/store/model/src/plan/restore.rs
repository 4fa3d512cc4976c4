//! How the nodes come back in a [`ClusterRestore`](super::StoreFault::ClusterRestore).

use serde::{Deserialize, Serialize};

use crate::machine::NodeNo;

/// The rounds of writes before the cluster stops.
pub const ROUNDS: u8 = 4;

/// The start of one node after the whole cluster was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Comeback {
    /// The node.
    pub node: NodeNo,
    /// The data directory that it starts on.
    pub directory: Directory,
    /// Damage of the tables in that directory; `None`: they are whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damage: Option<TableDamage>,
    /// The time since the node before it was started.
    pub after_ms: u64,
}

/// A data directory. Rounds of writes count from 0 to 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Directory {
    /// The node's own, as it was when the cluster stopped.
    Own,
    /// A snapshot from after this round.
    Snapshot(u8),
    /// A disk image from after this round. Nothing in it says that it is a copy.
    Image(u8),
    /// An empty one.
    Empty,
}

/// What is damaged in the tables of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableDamage {
    /// Every footer. No entry is lost.
    Footers,
    /// Most blocks of a few tables.
    Blocks,
}

/// Says what is wrong with `nodes`.
pub(super) fn check(nodes: &[Comeback]) -> Result<(), String> {
    for (at, Comeback { node, directory, .. }) in nodes.iter().enumerate() {
        if let Directory::Snapshot(round @ ROUNDS..) | Directory::Image(round @ ROUNDS..) =
            directory
        {
            return Err(format!("there is no round {round}: the last is {}", ROUNDS - 1));
        }
        if nodes[..at].iter().any(|earlier| earlier.node == *node) {
            return Err(format!("{node} starts twice"));
        }
    }
    Ok(())
}
