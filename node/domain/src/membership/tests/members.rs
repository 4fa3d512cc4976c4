//! [`Members`] behaves like a `BTreeMap`.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use proptest::prelude::*;
use proptest::test_runner::TestCaseError;

use super::net::info;
use crate::membership::members::{Entry, Members};
use crate::membership::wire::{Record, Version};
use starling_runtime::time::Instant;

fn entry(started_ms: u64) -> Entry {
    Entry::new(
        Record { info: info(1, 1, 1), version: Version::default(), started_ms },
        Instant::default(),
    )
}

/// Hashes that are spread evenly, that crowd at either end, or that lie close together.
fn hash() -> impl Strategy<Value = u64> {
    prop_oneof![
        any::<u64>(),
        0..300_u64,
        (u64::MAX - 300)..=u64::MAX,
        (1 << 40)..(1 << 40) + 300_u64
    ]
}

fn same_range(
    members: &Members,
    tree: &BTreeMap<u64, u64>,
    range: impl RangeBounds<u64> + Clone,
) -> Result<(), TestCaseError> {
    let found: Vec<(u64, u64)> =
        members.range(range.clone()).map(|(hash, entry)| (hash, entry.record.started_ms)).collect();
    let expected: Vec<(u64, u64)> =
        tree.range(range).map(|(hash, started_ms)| (*hash, *started_ms)).collect();
    prop_assert_eq!(found, expected);
    Ok(())
}

proptest! {
    #[test]
    fn members_equal_a_btree_map(
        inserted in prop::collection::vec(hash(), 0..400),
        asked in prop::collection::vec((hash(), hash()), 1..20),
    ) {
        let mut members = Members::default();
        let mut tree = BTreeMap::new();
        for (started_ms, hash) in inserted.iter().enumerate() {
            members.insert(*hash, entry(started_ms as u64));
            tree.insert(*hash, started_ms as u64);
        }
        prop_assert_eq!(members.len(), tree.len());
        prop_assert_eq!(members.is_empty(), tree.is_empty());
        for hash in tree.keys().copied().chain(asked.iter().map(|(from, _)| *from)) {
            let found = members.get(hash).map(|entry| entry.record.started_ms);
            prop_assert_eq!(found, tree.get(&hash).copied());
        }
        for (from, until) in asked {
            let (from, until) = (from.min(until), from.max(until));
            same_range(&members, &tree, from..until)?;
            same_range(&members, &tree, from..=until)?;
            same_range(&members, &tree, ..=until)?;
            same_range(&members, &tree, from..)?;
        }
        prop_assert_eq!(members.slots().count(), tree.len());
        for (slot, entry) in members.slots() {
            prop_assert_eq!(members.at(slot).record.started_ms, entry.record.started_ms);
        }
        same_range(&members, &tree, ..)?;
    }
}
