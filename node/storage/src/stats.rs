//! Counters and sizes of an engine.

use std::sync::Arc;
use std::time::Duration;

use starling_domain::histogram::Histogram;

/// Counters since the start, and sizes at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    /// Keys held. A key that is in several tables, or in one and in memory, counts in each.
    pub keys: u64,
    /// Weight of the memtables in memory, the sealed ones too, in bytes.
    pub memtable_bytes: u64,
    /// Memtables that wait to become tables.
    pub sealed: u64,
    /// Hints, with what was [written since](super::Engine::written_since) the copy became
    /// unverified.
    pub hints: u64,
    /// Their weight in memory, in bytes.
    pub hint_bytes: u64,
    /// The part of these bytes that was [written since](super::Engine::written_since).
    pub written_since_bytes: u64,
    /// Bytes of the log that a start would read.
    pub log_bytes: u64,
    /// Segments of the log.
    pub segments: u64,
    /// Batches made durable since the start.
    pub batches: u64,
    /// Records made durable since the start.
    pub records: u64,
    /// Writes with sync that were tried since the start.
    pub syncs: u64,
    /// Writes with sync that failed since the start.
    pub failures: u64,
    /// How long the last successful write with sync took.
    pub last_sync: Duration,
    /// How long the successful writes with sync took, since the start.
    pub sync_times: Histogram,
    /// Why writes are refused at the moment; `None`: they are not.
    pub stalled: Option<Arc<str>>,
    /// Bytes accepted and not yet durable.
    pub pending_bytes: u64,
    /// Tables.
    pub tables: u64,
    /// Tables of level 0, which compaction has not taken up yet.
    pub tables_level0: u64,
    /// Bytes of the tables' files.
    pub table_bytes: u64,
    /// Memtables written to tables since the start.
    pub flushes: u64,
    /// Bytes of the tables that flushes wrote since the start.
    pub flushed_bytes: u64,
    /// True while tables are merged.
    pub compacting: bool,
    /// Compactions finished since the start.
    pub compactions: u64,
    /// Bytes of the tables that compactions wrote since the start.
    pub compacted_bytes: u64,
    /// Why no table can be written at the moment; `None`: it can. Nothing is lost; writes wait once
    /// memory is full.
    pub tables_stalled: Option<Arc<str>>,
    /// Flushes, compactions and edits of the manifest that failed and were tried again since the
    /// start.
    pub table_failures: u64,
    /// Blocks found in the cache since the start.
    pub cache_hits: u64,
    /// Blocks not found in the cache since the start.
    pub cache_misses: u64,
    /// Bytes of the blocks in the cache.
    pub cache_bytes: u64,
    /// Unverified ranges of tokens.
    pub unverified_ranges: u64,
    /// Writes to unverified keys that were refused since the start, for want of room to
    /// [keep them apart](super::Engine::written_since).
    pub written_since_refused: u64,
    /// Objects, newer than a damaged table, that found no room to be kept apart, since the start.
    /// An exchange drops those that no other replica has.
    pub unsalvaged: u64,
}
