//! The request for the collection watermarks of some partitions.
//!
//! It is a [`GetReport`](super::GetReport) whose request id names the partitions. So a release that
//! does not know it answers with a pong. A lost one is repeated with its exchange.
//!
//! ```text
//! request id   "mark" (4) | first partition (2) | number of partitions (2)
//! ```

use std::ops::Range;

use super::RequestHead;
use starling_runtime::time::Instant;

/// The most partitions of one request. Its reply has less than 400 KiB.
#[doc(hidden)]
pub const PARTITIONS_MAX: u32 = 1024;

const PREFIX: u64 = u32::from_be_bytes(*b"mark") as u64;

/// The head of the request for `partitions`.
#[doc(hidden)]
pub fn head(partitions: Range<u32>, deadline: Instant) -> RequestHead {
    let request_id = PREFIX << 32 | u64::from(partitions.start) << 16 | partitions.len() as u64;
    RequestHead { request_id, deadline }
}

/// The partitions that a request id names; `None`: it is of another request.
#[doc(hidden)]
pub fn requested(request_id: u64) -> Option<Range<u32>> {
    let (first, count) = (u32::from((request_id >> 16) as u16), u32::from(request_id as u16));
    (request_id >> 32 == PREFIX).then(|| first..first + count.min(PARTITIONS_MAX))
}
