//! The storage engine of one node: a durable, ordered map from key to object.
//!
//! ```text
//! write ──► memtable (visible at once) + open batch ──► log writer ──► log segment, synced
//!              │ full                                                       │
//!              ▼                             ticket.durable() ◄─────────────┘
//!           sealed ──► flush task ──► table of level 0 ──► compaction ──► tables of levels 1 to 6
//!                          └──► manifest: which tables count, where the log starts
//!
//! read ──► memtable ──► sealed memtables ──► level 0, newest first ──► one table of each level
//! ```
//!
//! | where | what |
//! |---|---|
//! | `engine` | opening, reading, writing, closing: the interface |
//! | `commits` | pending batches, tickets, the log writer |
//! | `tree` | memtables, tables, flushes, room in memory |
//! | `disk_watch` | a disk that hangs, is nearly full, or has lost the files |
//! | `verified` | unverified ranges, damage, what is kept of it |
//! | `quarantine` | damaged tables and discarded values, kept for an operator |
//! | `watermarks` | which tombstones were collected |
//! | `incomplete` | which partitions may lack writes although they are verified |
//! | `registers` | which partitions vote in linearizable buckets |
//! | `hints` | objects that are kept for other members |
//! | [`log`], `manifest`, [`table`] | the files, and the rules of recovery |
//! | `loss_mark` | that a table has lost entries, until an operator accepts it |
//! | `last_batch` | how far the log must reach |
//! | [`identity`], [`ring_file`] | the node of the folder, and what it holds of the ring |
//!
//! A write goes into the memtable and into the open batch in one step, so the log has the order
//! that reads saw. A removed key leaves an empty object behind. That is a version like any other,
//! until compaction finds nothing older beneath it.
//!
//! Invariants:
//! - What [`Ticket::durable`] confirmed is there after any crash, or [`Engine::open`] fails with a
//!   typed error. It is never silently gone, and never another value.
//! - A failed write or sync loses nothing that was accepted. The file is not trusted beyond what
//!   was durable before, and the batch is written to another file until that works.
//! - Everything is bounded: memtables, hints, pending bytes, batch, segment, cache ([`Options`]).
//!   If memory fills faster than tables are written, writers wait ([`Engine::room`]), then are
//!   refused.
//! - On a full disk the engine opens and answers reads (`reserve`).
//! - A file is removed only after the manifest that no longer names it is durable, and after its
//!   last reader.
//!
//! What this module does not do:
//! - It does not merge objects of this node's own copy. The caller holds the key's lock and has
//!   merged. (Hints are merged here: no other code changes them.)
//! - It does not repair what is unverified. An exchange reads which ranges that are
//!   ([`Engine::unverified_ranges`]), and marks them as verified afterwards
//!   ([`Engine::mark_verified`]).
//! - It does not repair a damaged log or manifest: it refuses to open. An operator can
//!   [keep what is left](accept_loss()) of a log.
#![forbid(unsafe_code)]

mod accept_loss;
mod admission;
mod backward;
pub mod checkpoint;
mod cluster_file;
mod commits;
mod compaction;
mod disk_watch;
mod engine;
mod error;
pub mod fsck;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod hints;
pub mod identity;
mod incomplete;
mod last_batch;
mod local_copy;
pub mod log;
mod loss_mark;
mod manifest;
mod opening;
mod policies_file;
pub mod quarantine;
mod recent_writes;
mod reclaim;
mod recovery;
mod refusals;
pub mod registers;
mod reserve;
pub mod ring_file;
mod shared;
mod small;
mod snapshot;
mod stats;
pub mod table;
mod tree;
mod verified;
pub mod watermarks;
pub mod witness;

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;

use std::time::Duration;

use starling_domain::object::pruning::Pruning;

pub use accept_loss::{Salvaged, accept_loss};
pub use checkpoint::{Checkpoint, CheckpointError};
pub use commits::Ticket;
pub use commits::group_commit::Urgency;
pub use engine::Engine;
pub use error::{ClaimError, OpenError, ReadError, RenewError, ReserveError, WriteError};
pub use hints::{Hint, HintStats};
pub use identity::{EpochBlock, Identity};
pub use local_copy::LocalCopy;
pub use shared::Write;
pub use snapshot::Snapshot;
pub use stats::Stats;
pub use verified::ranges::TokenRange;

/// The longest that acks may be ahead of the disk with [`SyncPolicy::Interval`].
pub const SYNC_LAG_MAX: Duration = Duration::from_millis(10);

/// When a write counts as done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncPolicy {
    /// After its batch was synced.
    Always,
    /// At once, before its batch is synced; a crash in between loses it.
    Interval {
        /// How much earlier than its sync a write may be acked, at most [`SYNC_LAG_MAX`]. A batch
        /// takes records for half of it. A disk that takes longer than the other half for a write
        /// and its sync adds that.
        lag: Duration,
    },
}

/// The longest record of the log, in bytes. The largest object fits, with its key and names
/// (`starling::largest_object`).
pub const RECORD_BYTES_MAX: usize = 40 << 20;

/// The default of [`Options::pending_bytes_max`].
pub const PENDING_BYTES_MAX: usize = 64 << 20;

/// The limits of an engine, and its policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// When a write counts as done.
    pub sync: SyncPolicy,
    /// A log segment is closed before it grows past this, unless a single batch is larger.
    pub segment_bytes: u64,
    /// A memtable that would grow past this is sealed, to become a table. Two of them may wait for
    /// that; then writes do.
    pub memtable_bytes: u64,
    /// Compaction finishes a table once it has this many bytes.
    pub table_bytes: u64,
    /// A table's block is closed once it has this many bytes. A read of one key unpacks one block.
    pub block_bytes: usize,
    /// Unpacked blocks of tables are kept in memory up to this many bytes in all.
    pub cache_bytes: u64,
    /// Hints that would grow all of them together past this are refused. What was
    /// [written since](Engine::written_since) this copy became unverified has as much for itself.
    /// Hints that the log brings back at the start are kept in any case.
    pub hint_bytes_max: u64,
    /// A batch is closed before it grows past this, unless a single record is larger.
    pub batch_bytes_max: usize,
    /// A larger record is refused.
    pub record_bytes_max: usize,
    /// Writes are refused while this many bytes are accepted and not yet durable.
    pub pending_bytes_max: usize,
    /// How long a batch waits for more writes, if the one before had many. A writer that is alone
    /// never waits. Zero: never wait.
    pub gather: Duration,
    /// True: a folder that is new, or restored from a snapshot, is unverified as a whole, since the
    /// cluster may know more. False: for an engine without a cluster.
    pub unverified_at_birth: bool,
    /// Room on the disk that is kept for the next start, which would else fail on a full disk: see
    /// [`Engine::hold_reserve`]. Zero: none.
    pub reserve_bytes: u64,
    /// Zeros that are written ahead of the log's end, in bytes, whenever a batch of at most a
    /// quarter of that reaches the end of the file. A sync within them changes no metadata of the
    /// file, which halves its time on ext4. Zero: off.
    pub prefill_bytes: usize,
    /// How the contexts of hints are kept short.
    pub pruning: Pruning,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            sync: SyncPolicy::Always,
            segment_bytes: 64 << 20,
            memtable_bytes: 40 << 20,
            table_bytes: 32 << 20,
            block_bytes: table::BLOCK_BYTES,
            cache_bytes: 64 << 20,
            hint_bytes_max: 256 << 20,
            batch_bytes_max: 8 << 20,
            record_bytes_max: RECORD_BYTES_MAX,
            pending_bytes_max: PENDING_BYTES_MAX,
            gather: Duration::from_millis(2),
            unverified_at_birth: false,
            reserve_bytes: 0,
            prefill_bytes: 256 << 10,
            pruning: Pruning::default(),
        }
    }
}

impl Options {
    fn check(&self) -> Result<(), OpenError> {
        if let SyncPolicy::Interval { lag } = self.sync
            && lag > SYNC_LAG_MAX
        {
            return Err(OpenError::Options("syncs may lag behind acks by more than 10 ms"));
        }
        if self.batch_bytes_max < 4096 || self.batch_bytes_max > 1 << 30 {
            return Err(OpenError::Options("the largest batch must have 4 KiB to 1 GiB"));
        }
        if self.pending_bytes_max < self.batch_bytes_max.max(self.record_bytes_max) {
            return Err(OpenError::Options("less may be pending than one batch may hold"));
        }
        if self.segment_bytes < 4096 || self.segment_bytes > 1 << 40 {
            return Err(OpenError::Options("a segment must have 4 KiB to 1 TiB"));
        }
        if self.memtable_bytes < 1024 || self.table_bytes < 1024 {
            return Err(OpenError::Options("a memtable and a table must have 1 KiB at least"));
        }
        if self.block_bytes < 64 || self.block_bytes > 1 << 20 {
            return Err(OpenError::Options("a block must have 64 bytes to 1 MiB"));
        }
        if self.reserve_bytes > 1 << 30 {
            return Err(OpenError::Options("at most 1 GiB may be kept for the next start"));
        }
        if self.prefill_bytes > 16 << 20 {
            return Err(OpenError::Options("at most 16 MiB may be filled ahead"));
        }
        Ok(())
    }
}
