//! The parts from which the [table](super::kinds) makes the words of a fault.

use crate::machine::NodeNo;
use crate::text::list;

/// Gives the name of a node.
pub(super) struct Names<'a>(pub(super) &'a dyn Fn(NodeNo) -> String);

impl Names<'_> {
    /// "n1".
    pub(super) fn one(&self, node: &NodeNo) -> String {
        self.0(*node)
    }

    /// "n1, n2 and n3".
    pub(super) fn all(&self, nodes: &[NodeNo]) -> String {
        list(&nodes.iter().copied().map(self.0).collect::<Vec<_>>())
    }

    /// "the connections of n1", with or without those of `clients`.
    pub(super) fn connections(&self, node: &NodeNo, clients: bool) -> String {
        let others = if clients { "" } else { " with other nodes" };
        format!("the connections of {}{others}", self.one(node))
    }

    /// "n1 is", or "n1 and n2 are".
    pub(super) fn are(&self, nodes: &[NodeNo]) -> String {
        format!("{} {}", self.all(nodes), if nodes.len() == 1 { "is" } else { "are" })
    }
}

pub(super) fn percent(ppm: u32) -> String {
    format!("{:.1} %", f64::from(ppm) / 10_000.0)
}
