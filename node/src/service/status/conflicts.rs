//! Lists the keys with siblings. Operators use it to find clients that write without a context.
//!
//! Each node reads the partitions of which it is the first live home replica. So the nodes together
//! list each key once, also while some are down. A key may be listed twice or not at all while
//! nodes disagree on which members are live, or while its replicas differ.
//!
//! One answer reads about [`READ_BYTES`] and says where it stopped, so it returns soon and keeps no
//! state.

use std::ops::Bound;

use crate::domain::key::Key;
use crate::domain::ring::PartitionId;
use crate::service::cluster::Cluster;
use crate::service::replica::partitions::up_to;
use crate::storage::{Engine, ReadError};

/// Bytes that one answer reads, about.
pub const READ_BYTES: usize = 4 << 20;
/// Bytes read at a time.
const STEP_BYTES: usize = 64 << 10;

/// A key with more than one value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The key.
    pub key: Key,
    /// Number of values that a read returns.
    pub siblings: usize,
    /// Size of the whole object.
    pub bytes: usize,
    /// When the latest value was written, in Unix milliseconds.
    pub written_at_ms: u64,
}

/// One answer.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Sorted by partition.
    pub conflicts: Vec<Conflict>,
    /// The last key that was read; `None` at the end.
    pub next: Option<Key>,
}

/// Lists up to `limit` keys with siblings after the key `after`, or from the start, in one bucket
/// or in all. May return fewer although there are more: see [`Page::next`].
///
/// # Errors
/// [`ReadError`].
pub async fn page(
    engine: &Engine,
    cluster: &Cluster,
    bucket: Option<&str>,
    after: Option<Key>,
    limit: usize,
    now_ms: u64,
) -> Result<Page, ReadError> {
    let view = cluster.view();
    let ring = view.ring();
    let first = after.as_ref().map_or(0, |key| ring.partition_of(key.token()).0);
    let mut page = Page::default();
    let mut left = READ_BYTES;
    for partition in (first..ring.partitions()).map(PartitionId) {
        let homes = view.homes(partition);
        let first_live = homes.iter().map(|home| home.node).find(|&node| view.is_live(node));
        if view.me().is_none() || first_live != view.me() {
            continue;
        }
        let (first, last) = ring.token_range(partition);
        let lowest = Key::lowest(first);
        let mut from = match &after {
            Some(after) if *after > lowest => Bound::Excluded(after.clone()),
            Some(_) | None => Bound::Included(lowest),
        };
        loop {
            let entries = engine.scan(from, up_to(last), STEP_BYTES).await?;
            let Some((end, _)) = entries.last() else { break };
            from = Bound::Excluded(end.clone());
            for (key, object) in entries {
                left = left.saturating_sub(key.size_bytes() + object.size_bytes());
                let siblings = object.shown(now_ms).len();
                if siblings > 1 && bucket.is_none_or(|bucket| bucket == key.bucket()) {
                    let written = object.siblings().iter().map(|sibling| sibling.written_at_ms);
                    page.conflicts.push(Conflict {
                        key: key.clone(),
                        siblings,
                        bytes: object.size_bytes(),
                        written_at_ms: written.max().unwrap_or_default(),
                    });
                }
                if page.conflicts.len() == limit || left == 0 {
                    page.next = Some(key);
                    return Ok(page);
                }
            }
        }
    }
    Ok(page)
}
