//! The request to raise a node's floor: the round up to which it refuses the ballots of registers.
//!
//! It is a [`GetReport`](super::GetReport) whose request id holds the floor. So a release that does
//! not know it answers with a pong. The reply is empty, and says that the floor is durable. A lost
//! one is repeated with its import.
//!
//! ```text
//! request id   "f" (1) | floor (7)
//! ```

use super::RequestHead;
use starling_runtime::time::Instant;

const PREFIX: u64 = b'f' as u64;
const FLOOR_BITS: u32 = 56;
const FLOOR_MAX: u64 = (1 << FLOOR_BITS) - 1;

/// The head of the request for `floor`.
#[doc(hidden)]
pub fn head(floor: u64, deadline: Instant) -> RequestHead {
    RequestHead { request_id: PREFIX << FLOOR_BITS | floor.min(FLOOR_MAX), deadline }
}

/// The floor that a request id holds; `None`: it is of another request.
#[doc(hidden)]
pub fn requested(request_id: u64) -> Option<u64> {
    (request_id >> FLOOR_BITS == PREFIX).then_some(request_id & FLOOR_MAX)
}
