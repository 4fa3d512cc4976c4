//! Finds out whether this node holds anything of a bucket, before that gets a policy.

use std::ops::Bound;

use super::Replica;
use super::partitions::up_to;
use crate::domain::key::{Key, Token};
use crate::domain::knob;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{self, PartitionId};
use crate::runtime::{mutant, task};

/// Bytes that are read at a time.
const PAGE_BYTES: usize = 256 << 10;

impl Replica {
    /// True if this node has a value, a tombstone or a hint of `bucket`. Unverified copies count,
    /// and so do partitions that it receives or gave away. A "no" is durable.
    pub(in crate::service) async fn holds_any_of(&self, bucket: &str) -> Result<bool, Refusal> {
        // A register that has only promised was read, never written.
        let counts =
            |key: &Key, object: &Object| key.bucket() == bucket && !object.context().is_empty();
        for kept in self.engine.hint_owners().iter().filter(|_| !mutant("creation-ignores-hints")) {
            let mut after = None;
            loop {
                let page = self.engine.hints_of(
                    &kept.owner,
                    after.as_ref(),
                    knob::PAGE_BYTES.or(PAGE_BYTES),
                );
                if page.iter().any(|hint| counts(&hint.key, &hint.object)) {
                    return Ok(true);
                }
                let Some(last) = page.last() else { break };
                after = Some(last.key.clone());
                task::yield_now().await;
            }
        }
        self.engine.salvaged().await;
        for (first, last) in self.ranges_with(bucket) {
            let mut from = Bound::Included(Key::lowest(first));
            loop {
                let page =
                    self.engine.scan(from, up_to(last), knob::PAGE_BYTES.or(PAGE_BYTES)).await?;
                if page.iter().any(|(key, object)| counts(key, object)) {
                    return Ok(true);
                }
                let Some((end, _)) = page.last() else { break };
                from = Bound::Excluded(end.clone());
                task::yield_now().await;
            }
        }
        // A crash must not bring back what was collected or delivered.
        self.engine.synced().await?;
        Ok(false)
    }

    /// The token ranges that may have keys of `bucket`. A partition without a census is read whole.
    fn ranges_with(&self, bucket: &str) -> Vec<(Token, Token)> {
        let count = self.partitions.count().max(1);
        let of_partition = |partition| {
            let (first, last) = ring::token_range(PartitionId(partition), count);
            let known =
                self.partitions.with_tree_of(&self.engine, last, |tree| tree.ranges_of(bucket));
            known.unwrap_or_else(|| vec![(first, last)])
        };
        let mut ranges: Vec<(Token, Token)> = Vec::new();
        for (first, last) in (0..count).flat_map(of_partition) {
            match ranges.last_mut() {
                Some((_, end)) if end.0.checked_add(1) == Some(first.0) => *end = last,
                Some(_) | None => ranges.push((first, last)),
            }
        }
        ranges
    }
}
