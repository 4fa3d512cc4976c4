//! The largest object that can exist, and checks that messages and files have room for it.
//!
//! A coordinator refuses a write that would leave a key with more than [`OBJECT_BYTES_MAX`] of
//! values, unless the write replaces all of them. It answers 409 with the context that resolves
//! them. But coordinators that are cut off from each other each accept that much, and the siblings
//! meet later. Replicas must take the merged object: otherwise they would never become equal.
//!
//! ```text
//! n1 ── 2 MiB ──┐
//! n2 ── 2 MiB ──┼── connected again: 6 MiB on each. The next write without a context is refused.
//! n3 ── 2 MiB ──┘
//! ```
//!
//! So a frame and a record of the log have room for one full object from each home replica, and for
//! one more from a group of fallbacks that is cut off from all of them.
//!
//! What this does not cover: more than sixteen coordinators, all cut off from each other, that fill
//! the same key. That object is not replicated until a client resolves it with the context of a
//! refused write. Exchanges of its partition stop at this key. Later keys of the partition then get
//! missing writes only by hints and read repair.

use crate::config::{OBJECT_BYTES_MAX, PAIR_BYTES_MAX, REPLICAS_MAX};
use crate::domain::context_token::TOKEN_BYTES_MAX;
use crate::domain::object::pruning::{ACTORS_MAX, YOUNG_MAX};
use crate::http::list::PAGE_BYTES;
use crate::rpc::frame::PAYLOAD_BYTES_MAX;
use crate::storage::{self, RECORD_BYTES_MAX};

/// Size of the largest object that replication must carry, in bytes.
pub(crate) const MERGED_BYTES_MAX: usize = (REPLICAS_MAX as usize + 1) * OBJECT_BYTES_MAX;

/// Room for names, keys and contexts beside the values of an object.
const BESIDE_BYTES: usize = 1 << 20;

/// Characters of an actor in a token: a node's id, an epoch of 7 bytes, a counter of 5, in base64.
const ACTOR_CHARACTERS: usize = 20 * 4 / 3 + 1;

/// Default limit of siblings a key. Each may come from another actor.
const SIBLINGS: usize = 100;

const _: () = {
    let actors = ACTORS_MAX + YOUNG_MAX + SIBLINGS;
    assert!(TOKEN_BYTES_MAX >= actors * ACTOR_CHARACTERS, "a token fits any replica's context");
    assert!(OBJECT_BYTES_MAX > 2 * PAIR_BYTES_MAX, "two values of any size may be concurrent");
    assert!(PAYLOAD_BYTES_MAX >= MERGED_BYTES_MAX + BESIDE_BYTES + PAGE_BYTES, "a frame fits it");
    assert!(RECORD_BYTES_MAX >= MERGED_BYTES_MAX + BESIDE_BYTES, "a record of the log fits it");
    assert!(storage::PENDING_BYTES_MAX >= RECORD_BYTES_MAX, "the log accepts one record");
};
