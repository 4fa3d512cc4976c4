//! Passes [collection watermarks](Watermark) between the replicas of a partition.
//!
//! The reply has one entry for each requested partition that the node holds: its number, its
//! watermark, and the unverified ranges in it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::BufMut;

use super::scan;
use super::session::SessionError;
use crate::domain::anti_entropy::exchange::ExchangeError;
use crate::domain::codec::{DecodeError, Decoder, Encode};
use crate::domain::key::Token;
use crate::domain::tombstones::watermark::Watermark;
use crate::rpc::Peer;
use crate::rpc::message::{GetReport, watermarks};
use crate::runtime::time;
use crate::service::calls;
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

/// Encodes the reply about `partitions`.
pub(in crate::service) fn reply(replica: &Replica, partitions: Range<u32>) -> Vec<u8> {
    let mut out = Vec::new();
    for partition in partitions.filter(|partition| replica.partitions().is_held(*partition)) {
        // Read first: a copy gets its watermark before it counts as verified.
        let unverified = unverified_in(replica, partition);
        out.put_varint(u64::from(partition));
        replica.engine().watermark(partition).encode(&mut out);
        out.put_varint(unverified.len() as u64);
        for range in unverified {
            out.put_u64(range.first.0);
            out.put_u64(range.last.0);
        }
    }
    out
}

/// Requests the watermarks of `partitions`. Those that `peer` does not hold are missing.
pub(super) async fn fetch(
    peer: &Peer,
    partitions: &[u32],
    timeout: Duration,
) -> Result<BTreeMap<u32, PeerMark>, SessionError> {
    let mut sorted = partitions.to_vec();
    sorted.sort_unstable();
    let page_of = |partition: &u32| partition / watermarks::PARTITIONS_MAX;
    let pages: Vec<&[u32]> = sorted.chunk_by(|a, b| page_of(a) == page_of(b)).collect();
    let mut marks = BTreeMap::new();
    for page in pages {
        let head = watermarks::head(page[0]..page[page.len() - 1] + 1, time::now() + timeout);
        if let Some(reply) = calls::call(peer, head, &GetReport).await? {
            marks.extend(decode(&reply).map_err(|_| ExchangeError::UnexpectedAnswer)?);
        } else {
            // The peer is of a release that keeps no watermarks.
            let watermark = Watermark::unknown(time::wall_clock_ms());
            let mark = PeerMark { watermark, unverified: Vec::new() };
            marks.extend(page.iter().map(|partition| (*partition, mark.clone())));
        }
    }
    marks.retain(|partition, _| sorted.binary_search(partition).is_ok());
    Ok(marks)
}

fn decode(reply: &[u8]) -> Result<Vec<(u32, PeerMark)>, DecodeError> {
    let mut from = Decoder::new(reply);
    let mut marks = Vec::new();
    while from.remaining() > 0 {
        let partition = from.varint_u32("partition")?;
        let watermark = Watermark::decode(&mut from)?;
        let mut unverified = Vec::new();
        for _ in 0..from.count(16, "ranges")? {
            let (first, last) = (Token(from.u64("token")?), Token(from.u64("token")?));
            unverified.push(TokenRange { first, last });
        }
        marks.push((partition, PeerMark { watermark, unverified }));
    }
    Ok(marks)
}

/// The unverified ranges that overlap `partition`.
fn unverified_in(replica: &Replica, partition: u32) -> Vec<TokenRange> {
    let tokens = replica.partitions().with_tree(partition, |tree| tree.range().tokens());
    tokens.map_or_else(|| vec![TokenRange::ALL], |all| scan::unverified_in(replica.engine(), all))
}
