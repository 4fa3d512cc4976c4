//! Passes [collection watermarks](Watermark) between the replicas of a partition.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::scan;
use super::session::SessionError;
use crate::domain::tombstones::watermark::Watermark;
use crate::rpc::Peer;
use crate::rpc::message::RequestHead;
use crate::rpc::message::report::{GetWatermarks, PARTITIONS_MAX, PartitionMark};
use crate::runtime::time;
use crate::service::cluster::calls;
use crate::service::replica::Replica;
use crate::storage::TokenRange;

/// What another replica says about its copy of a partition.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerMark {
    pub(super) watermark: Watermark,
    unverified: Vec<TokenRange>,
}

impl PeerMark {
    /// True if the other copy is intact wherever `replica` may have lost data of `partition`.
    pub(super) fn completes(&self, replica: &Replica, partition: u32) -> bool {
        let lost = unverified_in(replica, partition);
        !self.unverified.iter().any(|theirs| lost.iter().any(|own| own.overlaps(theirs)))
    }
}

/// The marks of those `partitions` that `replica` holds.
pub(in crate::service) fn own(replica: &Replica, partitions: Range<u32>) -> Vec<PartitionMark> {
    let mut marks = Vec::new();
    for partition in partitions.filter(|partition| replica.partitions().is_held(*partition)) {
        // Read first: a copy gets its watermark before it counts as verified.
        let ranges = unverified_in(replica, partition);
        let unverified = ranges.iter().map(|range| range.first..=range.last).collect();
        let watermark = replica.engine().watermark(partition);
        marks.push(PartitionMark { partition, watermark, unverified });
    }
    marks
}

/// Requests the watermarks of `partitions`. Those that `peer` does not hold are missing.
pub(super) async fn fetch(
    peer: &Peer,
    partitions: &[u32],
    timeout: Duration,
) -> Result<BTreeMap<u32, PeerMark>, SessionError> {
    let mut sorted = partitions.to_vec();
    sorted.sort_unstable();
    let page_of = |partition: &u32| partition / PARTITIONS_MAX;
    let pages: Vec<&[u32]> = sorted.chunk_by(|a, b| page_of(a) == page_of(b)).collect();
    let mut marks = BTreeMap::new();
    for page in pages {
        let head = RequestHead { request_id: 0, deadline: time::now() + timeout };
        let request = GetWatermarks { partitions: page[0]..page[page.len() - 1] + 1 };
        for mark in calls::call(peer, head, &request).await? {
            let mut unverified = Vec::new();
            for range in mark.unverified {
                unverified.push(TokenRange { first: *range.start(), last: *range.end() });
            }
            marks.insert(mark.partition, PeerMark { watermark: mark.watermark, unverified });
        }
    }
    marks.retain(|partition, _| sorted.binary_search(partition).is_ok());
    Ok(marks)
}

/// The unverified ranges that overlap `partition`.
fn unverified_in(replica: &Replica, partition: u32) -> Vec<TokenRange> {
    let tokens = replica.partitions().with_tree(partition, |tree| tree.range().tokens());
    tokens.map_or_else(|| vec![TokenRange::ALL], |all| scan::unverified_in(replica.engine(), all))
}
