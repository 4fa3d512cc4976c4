//! What a handshake does about bucket policies.
//!
//! Nodes with different policies connect, since they have to vote on a common
//! [catalog](starling_domain::catalog). The called side notes such a caller as a *dissenter*, and
//! serves it no data until then.
//! Its welcome has the digest of the pruning rules alone, which must still be equal.

use std::collections::BTreeSet;
use std::sync::Mutex;

use super::lock;

/// The terms on which this node talks to peers, and the peers whose policies differ.
#[derive(Debug, Default)]
pub struct PolicyTerms {
    /// The digest of this node's pruning rules, without any bucket.
    pruning: u64,
    /// Only members are noted, which bounds it.
    dissenters: Mutex<BTreeSet<String>>,
}

impl PolicyTerms {
    /// The terms of a node whose pruning rules alone have this digest.
    pub fn new(pruning: u64) -> Self {
        Self { pruning, ..Self::default() }
    }

    /// True if the member `name` had other policies when it called last.
    pub fn dissents(&self, name: &str) -> bool {
        lock(&self.dissenters).contains(name)
    }

    /// True if any member had.
    pub fn has_dissenters(&self) -> bool {
        !lock(&self.dissenters).is_empty()
    }

    /// The digest with which this node, whose own is `own`, welcomes a caller that sent `theirs`.
    pub(super) fn welcome(&self, own: u64, theirs: u64) -> u64 {
        if theirs == own { own } else { self.pruning }
    }

    /// True if this node accepts a welcome with the digest `theirs`.
    pub(super) fn accepts(&self, own: u64, theirs: u64) -> bool {
        self.welcome(own, theirs) == theirs
    }

    /// Notes whether the member `name`, which was welcomed, has other policies.
    pub(super) fn note(&self, name: &str, dissents: bool) {
        let mut dissenters = lock(&self.dissenters);
        match dissents {
            true => dissenters.insert(name.to_owned()),
            false => dissenters.remove(name),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pruning_keeps_nodes_apart() {
        let terms = PolicyTerms::new(5);
        assert_eq!([1, 2].map(|theirs| terms.welcome(1, theirs)), [1, 5]);
        assert_eq!([1, 5, 6].map(|theirs| terms.accepts(1, theirs)), [true, true, false]);
    }
}
