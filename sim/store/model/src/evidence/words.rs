//! What the numbers in events stand for.

use std::collections::BTreeMap;

use starling_domain::key::Key;

use super::{KeyIndex, KeyInfo};
use crate::events::node;
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

/// The nodes and keys that words in events stand for. An event names a member by the first word of
/// its name's murmur3, and a key by its token or, if it must be told from others with the same
/// token, by its own [word](Key::word).
#[derive(Debug)]
pub struct Words {
    /// The node with each word.
    pub nodes: BTreeMap<u64, NodeNo>,
    /// The first key with each token.
    pub keys: BTreeMap<u64, KeyIndex>,
    /// All keys with each token.
    pub sharing: BTreeMap<u64, Vec<KeyIndex>>,
    /// The key with each word of its own.
    pub own: BTreeMap<u64, KeyIndex>,
}

impl Words {
    /// The words of the nodes of `plan` and of `keys`.
    pub fn of(plan: &ClusterPlan, keys: &[KeyInfo]) -> Self {
        let word = |node: NodeNo| node::Member::named(&node.to_string()).0;
        let nodes = plan.node_numbers().into_iter().map(|n| (word(n), n)).collect();
        let (mut tokens, mut own) = (BTreeMap::new(), BTreeMap::new());
        let mut sharing: BTreeMap<u64, Vec<KeyIndex>> = BTreeMap::new();
        for (place, info) in keys.iter().enumerate() {
            let (bucket, name) = info.name.split_once('/').unwrap_or_default();
            if let Ok(key) = Key::new(bucket, name) {
                own.insert(key.word(), KeyIndex(place as u32));
                tokens.entry(key.token().0).or_insert(KeyIndex(place as u32));
                sharing.entry(key.token().0).or_default().push(KeyIndex(place as u32));
            }
        }
        Self { nodes, keys: tokens, sharing, own }
    }

    /// The key that a number stands for, be it a token or a word.
    pub fn key(&self, number: u64) -> Option<KeyIndex> {
        self.own.get(&number).or(self.keys.get(&number)).copied()
    }
}
