//! Properties of trees, whatever their keys are.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;

use super::replica::{key, rebuilt, whole_ring, write};
use crate::anti_entropy::tree::{BITS_MIN, LEAF_KEYS, LEVEL_MAX, Tree, bits_for};
use crate::anti_entropy::{PartitionRange, digest};
use crate::key::{Key, Token};
use crate::object::Object;

proptest! {
    #[test]
    fn order_of_changes_does_not_matter(
        writes in prop::collection::vec((0..40u32, 1..4u64), 1..60),
        order in any::<prop::sample::Index>(),
        bits in 0..=LEVEL_MAX,
    ) {
        // Each write replaces the object. Afterwards the same changes are applied in another order.
        let mut data: BTreeMap<Key, Arc<Object>> = BTreeMap::new();
        let mut changes = Vec::new();
        for (counter, (number, node)) in writes.into_iter().enumerate() {
            let key = key(number);
            let old = data.get(&key).cloned();
            let new = Arc::new(write(old.as_deref(), node, counter as u64 + 1, "v"));
            changes.push((
                whole_ring().node_of(key.token(), bits),
                old.map(|old| digest(&key, &old)),
                digest(&key, &new),
            ));
            data.insert(key, new);
        }
        let mut tree = Tree::new(bits);
        changes.iter().for_each(|(leaf, old, new)| tree.change(*leaf, *old, Some(*new)));
        prop_assert_eq!(&tree, &rebuilt(data.iter(), bits));
        let turn = order.index(changes.len());
        changes.rotate_left(turn);
        changes.reverse();
        let mut other = Tree::new(bits);
        changes.iter().for_each(|(leaf, old, new)| other.change(*leaf, *old, Some(*new)));
        prop_assert_eq!(other.children(0, 0, bits), tree.children(0, 0, bits));
        prop_assert_eq!(other.root(), tree.root());
    }

    #[test]
    fn upper_levels_of_a_deep_tree_equal_a_flat_tree(
        numbers in prop::collection::btree_set(0..500u32, 0..80),
    ) {
        let object = |n: &u32| Arc::new(write(None, 1, u64::from(*n) + 1, "v"));
        let entries = numbers.iter().map(|n| (key(*n), object(n)));
        let data: BTreeMap<Key, Arc<Object>> = entries.collect();
        let deep = rebuilt(data.iter(), LEVEL_MAX);
        let flat = rebuilt(data.iter(), 4);
        prop_assert_eq!(deep.children(0, 0, 4), flat.children(0, 0, 4));
        prop_assert_eq!(deep.children(2, 3, 4), flat.children(2, 3, 4));
        prop_assert_eq!(deep.root(), flat.root());
    }

    #[test]
    fn each_node_covers_its_own_arc_of_tokens(
        token: u64, level in 0..=LEVEL_MAX, partition in 0..64u64,
    ) {
        let width = u64::MAX >> 6;
        let part = PartitionRange::new(Token(partition << 58), Token(partition << 58 | width));
        for range in [whole_ring(), part] {
            let (first, last) = range.tokens();
            let token = Token(first.0 | (token & (last.0 - first.0)));
            let node = range.node_of(token, level);
            let (from, to) = range.tokens_of(level, node, node);
            prop_assert!(from <= token && token <= to && first <= from && to <= last);
            prop_assert_eq!(range.node_of(from, level), node);
            prop_assert_eq!(range.node_of(to, level), node);
            let whole = range.tokens_of(level, 0, (1 << level) - 1);
            prop_assert_eq!(whole, range.tokens());
        }
    }
}

#[test]
fn digest_depends_on_key_and_object() {
    let a = write(None, 1, 1, "v");
    let b = write(None, 1, 2, "v");
    assert_eq!(digest(&key(1), &a), digest(&key(1), &a.clone()));
    assert_ne!(digest(&key(1), &a), digest(&key(1), &b));
    assert_ne!(digest(&key(1), &a), digest(&key(2), &a));
    // Two keys that swap their objects do not cancel out.
    let swapped = digest(&key(1), &b) ^ digest(&key(2), &a);
    assert_ne!(digest(&key(1), &a) ^ digest(&key(2), &b), swapped);
}

#[test]
fn depth_follows_the_number_of_keys() {
    let table = [(0, 0), (64, 0), (65, 4), (1_024, 4), (1_025, 7), (8_193, 11), (131_073, 14)];
    for (keys, bits) in table {
        assert_eq!(bits_for(keys), bits, "{keys} keys");
    }
    assert_eq!(bits_for(u64::MAX), LEVEL_MAX);
    let mut tree = Tree::for_keys(0);
    assert_eq!((tree.bits(), tree.depth()), (BITS_MIN, 0));
    for n in 0..=LEAF_KEYS {
        assert_eq!((tree.depth(), tree.is_too_small()), (0, false));
        tree.change(0, None, Some(n + 1));
    }
    assert_eq!((tree.bits(), tree.depth()), (BITS_MIN, 4), "the tree is large enough");
    let mut tree = Tree::new(0);
    for n in 0..LEAF_KEYS {
        tree.change(0, None, Some(n + 1));
    }
    assert_eq!(tree.keys(), LEAF_KEYS);
    assert_eq!(tree.children(0, 0, 1), None, "the tree is not so deep");
    assert_eq!(tree.children(0, 1, 0), None, "there is no such node");
}
