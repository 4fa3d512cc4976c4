//! What a handshake does about bucket policies.
//!
//! Nodes of earlier releases refuse a peer with other policies. Nodes that know the
//! [catalog](starling_domain::catalog) connect all the same, since they have to vote on a common
//! one. The called side notes such a caller as a *dissenter*, and serves it no data until then.
//! Its welcome has the digest of the pruning rules alone, which must still be equal.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use super::identity::Sighting;
use super::lock;
use starling_domain::formats::FormatLevel;

/// The terms on which this node talks to peers, and the peers whose policies differ.
#[derive(Debug, Default)]
pub struct PolicyTerms {
    /// The digest of this node's pruning rules, without any bucket.
    pruning: u64,
    has_catalog: AtomicBool,
    /// Only members are noted, which bounds it.
    dissenters: Mutex<BTreeSet<String>>,
}

impl PolicyTerms {
    /// The terms of a node whose pruning rules alone have this digest.
    pub fn new(pruning: u64) -> Self {
        Self { pruning, ..Self::default() }
    }

    /// Refuses earlier releases from now on: they cannot learn the catalog.
    pub fn require_catalog(&self) {
        self.has_catalog.store(true, Ordering::Release);
    }

    /// True if the member `name` had other policies when it called last.
    pub fn dissents(&self, name: &str) -> bool {
        lock(&self.dissenters).contains(name)
    }

    /// True if any member had.
    pub fn has_dissenters(&self) -> bool {
        !lock(&self.dissenters).is_empty()
    }

    /// The digest with which this node, whose own is `own`, welcomes a `caller` that sent `theirs`.
    /// `None`: it refuses.
    pub(super) fn welcome(&self, own: u64, caller: &Sighting, theirs: u64) -> Option<u64> {
        match knows_catalog(caller) {
            true => Some(if theirs == own { own } else { self.pruning }),
            false => (theirs == own && !self.has_catalog.load(Ordering::Acquire)).then_some(own),
        }
    }

    /// True if this node accepts the welcome of `called`, which has the digest `theirs`.
    pub(super) fn accepts(&self, own: u64, called: &Sighting, theirs: u64) -> bool {
        self.welcome(own, called, theirs) == Some(theirs)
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

fn knows_catalog(peer: &Sighting) -> bool {
    FormatLevel::of_nonce(peer.process) >= FormatLevel::CATALOG
}

#[cfg(test)]
mod tests {
    use starling_domain::causality::NodeId;

    use super::*;

    #[test]
    fn only_pruning_and_earlier_releases_keep_nodes_apart() {
        let at = |level: FormatLevel| Sighting {
            node: NodeId(1),
            generation: 1,
            process: level.nonce(0),
        };
        let (old, new) = (at(FormatLevel::EXTENSIONS), at(FormatLevel::CATALOG));
        let terms = PolicyTerms::new(5);
        assert_eq!([1, 2].map(|theirs| terms.welcome(1, &old, theirs)), [Some(1), None]);
        assert_eq!([1, 2].map(|theirs| terms.welcome(1, &new, theirs)), [Some(1), Some(5)]);
        assert_eq!([1, 5, 6].map(|theirs| terms.accepts(1, &new, theirs)), [true, true, false]);
        assert_eq!([1, 5].map(|theirs| terms.accepts(1, &old, theirs)), [true, false]);
        terms.require_catalog();
        assert_eq!((terms.welcome(1, &old, 1), terms.accepts(1, &old, 1)), (None, false));
    }
}
