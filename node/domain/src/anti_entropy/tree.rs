//! The hash tree of one partition, stored as an array of leaves.
//!
//! Each inner node is the XOR of the leaves below it, so only leaves are stored. Any level can be
//! computed from them. So replicas whose trees differ in depth compare at the depth of the smaller
//! one.
//!
//! The depth follows the number of keys (`bits_for`): a leaf holds at most 64 keys, until the
//! tree is 14 levels deep (a million keys). A leaf takes 8 bytes. Every tree has 128 leaves from
//! the start (`BITS_MIN`), since a deeper tree takes a scan of all keys to build.
//!
//! | keys of a partition | up to 64 | 1,024 | 8,192 | 131,072 | 1,048,576 and more |
//! |---|---|---|---|---|---|
//! | depth | 0 | 4 | 7 | 11 | 14 |
//! | bytes of its tree | 1,024 | 1,024 | 1,024 | 16 Ki | 128 Ki |
//!
//! With Q=1024, N=3 and three nodes, each node holds all 1,024 partitions. Its trees take 1 MiB for
//! up to 8 million keys, 16 MiB for 134 million, and never more than 128 MiB. That is at most 2
//! bytes a key, once there are a million keys. The list of recent writes in a
//! [`PartitionTree`](super::partition_tree::PartitionTree) takes 1 KiB more, while there are
//! writes.

use crate::knob;
use starling_runtime::mutant;

/// Depth of the deepest tree.
pub(crate) const LEVEL_MAX: u8 = 14;

/// Levels that an exchange goes down at once: 128 hashes, 1 KiB, for each node that differs.
pub(crate) const LEVEL_STEP: u8 = 7;

/// Number of keys that a leaf should hold at most.
pub(crate) const LEAF_KEYS: u64 = 64;

/// Every tree has at least 2^7 leaves. Trees that grew from depth 0 to 4 to 7 took two scans of all
/// data while a cluster was filled, and a fifth of the CPU. 1 KiB for each partition is cheaper.
pub(crate) const BITS_MIN: u8 = LEVEL_STEP;

/// All depths that a tree can have.
const DEPTHS: [u8; 5] = [0, 4, 7, 11, LEVEL_MAX];

/// Depth of the tree of `keys` keys.
pub(crate) fn bits_for(keys: u64) -> u8 {
    let leaf_keys = knob::LEAF_KEYS.or(LEAF_KEYS as usize) as u64;
    DEPTHS.into_iter().find(|bits| keys <= leaf_keys << bits).unwrap_or(LEVEL_MAX)
}

/// Hash tree of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tree {
    bits: u8,
    keys: u64,
    root: u64,
    leaves: Box<[u64]>,
}

impl Tree {
    /// Creates an empty tree of depth `bits`.
    ///
    /// # Panics
    /// If it is deeper than `LEVEL_MAX`.
    pub fn new(bits: u8) -> Self {
        assert!(bits <= LEVEL_MAX, "no tree is {bits} deep");
        Self { bits, keys: 0, root: 0, leaves: vec![0; 1 << bits].into() }
    }

    /// Creates an empty tree that has room for about `keys` keys.
    pub(crate) fn for_keys(keys: u64) -> Self {
        Self::new(bits_for(keys).max(BITS_MIN))
    }

    /// Depth of the leaves: there are 2^`bits` of them.
    pub fn bits(&self) -> u8 {
        self.bits
    }

    /// Depth down to which comparing pays off. Below it, it is cheaper to list the keys.
    pub fn depth(&self) -> u8 {
        bits_for(self.keys).min(self.bits)
    }

    /// True if the tree has too few leaves for its keys.
    pub(crate) fn is_too_small(&self) -> bool {
        self.bits < bits_for(self.keys)
    }

    /// Number of keys.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// XOR of all digests; 0 for an empty tree.
    pub fn root(&self) -> u64 {
        self.root
    }

    /// XOR of the digests in a leaf.
    pub fn leaf(&self, leaf: u32) -> u64 {
        self.leaves[leaf as usize]
    }

    /// Replaces the digest `old` of a key by `new`. `None`: the key did not exist before, or does
    /// not exist now.
    pub fn change(&mut self, leaf: u32, old: Option<u64>, new: Option<u64>) {
        let removed = old.filter(|_| !mutant("tree-keeps-old-hashes")).unwrap_or(0);
        let delta = removed ^ new.unwrap_or(0);
        self.leaves[leaf as usize] ^= delta;
        self.root ^= delta;
        self.keys = (self.keys + u64::from(new.is_some())).saturating_sub(u64::from(old.is_some()));
    }

    /// Hashes of all nodes of level `to` below the node `parent` of `level`. `None`: the tree is
    /// not so deep, or has no such node.
    pub fn children(&self, level: u8, parent: u32, to: u8) -> Option<Vec<u64>> {
        if level > to || to > self.bits || u64::from(parent) >= 1 << level {
            return None;
        }
        let width = 1usize << (self.bits - to);
        let count = 1usize << (to - level);
        let from = parent as usize * count * width;
        let leaves = &self.leaves[from..from + count * width];
        Some(
            leaves
                .chunks(width)
                .map(|under| under.iter().fold(0, |xor, leaf| xor ^ leaf))
                .collect(),
        )
    }
}
