//! Reads what this replica holds, in steps, so that other tasks of the thread run in between.

use std::ops::Bound;

use crate::domain::anti_entropy::answering::LocalEntry;
use crate::domain::anti_entropy::message::{KEYS_MAX, OBJECTS_BYTES, Region};
use crate::domain::key::Token;
use crate::domain::knob;
use crate::runtime::{task, time};
use crate::service::replica::partitions::Partitions;
use crate::storage::{Engine, ReadError, TokenRange};

/// Bytes that one scan reads.
const PAGE_BYTES: usize = 32 << 10;

/// Bytes of one step: some tenths of a millisecond of merging, reading and encoding.
const STEP_BYTES: usize = 16 << 10;

/// Counts the work since the task last yielded. Data in memory is read without waiting, so without
/// steps a page of objects would hold up every request of its thread.
#[derive(Debug, Default)]
pub(super) struct Steps {
    bytes: usize,
}

impl Steps {
    /// Adds work on `bytes`, and yields if that ends a step.
    pub(super) async fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes >= STEP_BYTES {
            self.bytes = 0;
            task::yield_now().await;
        }
    }
}

/// Reads the entries of `region` in order, up to [`KEYS_MAX`] or about [`OBJECTS_BYTES`]. The flag
/// says that the region has more. A partition that is not kept here has no entries.
///
/// # Errors
/// [`ReadError`].
pub(super) async fn held(
    engine: &Engine,
    partitions: &Partitions,
    partition: u32,
    region: &Region,
) -> Result<(Vec<LocalEntry>, bool), ReadError> {
    let Some(range) = partitions.with_tree(partition, |tree| *tree.range()) else {
        return Ok((Vec::new(), false));
    };
    let unverified_ranges = unverified_in(engine, range.tokens());
    let mut held: Vec<LocalEntry> = Vec::new();
    let mut bytes = 0;
    let mut has_more = false;
    let mut steps = Steps::default();
    'spans: for (mut from, to) in region.key_ranges(&range) {
        loop {
            let page = engine.scan(from, to.clone(), knob::PAGE_BYTES.or(PAGE_BYTES)).await?;
            steps.add(PAGE_BYTES).await;
            let Some((end, _)) = page.last() else { break };
            from = Bound::Excluded(end.clone());
            for (key, object) in page {
                if held.len() == knob::EXCHANGE_KEYS.or(KEYS_MAX)
                    || bytes >= knob::EXCHANGE_BYTES.or(OBJECTS_BYTES)
                {
                    has_more = true;
                    break 'spans;
                }
                bytes += key.size_bytes() + object.size_bytes();
                let unverified = is_unverified(&unverified_ranges, key.token());
                held.push(LocalEntry { key, object, recent: false, unverified });
            }
        }
    }
    let now = time::now();
    partitions.with_tree(partition, |tree| {
        for entry in &mut held {
            entry.recent = tree.is_recent(now, &entry.key);
        }
    });
    Ok((held, has_more))
}

/// The unverified ranges that overlap the tokens from `first` to `last`.
pub(super) fn unverified_in(engine: &Engine, (first, last): (Token, Token)) -> Vec<TokenRange> {
    let mut unverified_ranges = engine.unverified_ranges();
    unverified_ranges.retain(|range| range.overlaps(&TokenRange { first, last }));
    unverified_ranges
}

/// True if one of the ranges contains `token`.
pub(super) fn is_unverified(unverified_ranges: &[TokenRange], token: Token) -> bool {
    unverified_ranges.iter().any(|range| range.contains(token))
}
