//! Frees the disk space of keys that were removed in great number.

use std::sync::atomic::Ordering;

use super::Engine;
use super::shared::Shared;

impl Engine {
    /// Frees the space of removed keys if they take a quarter of the tables: merges all tables into
    /// one level, in the background. `removed_bytes` were removed since the last time. Without
    /// this, their space is free only when later writes have replaced the tables.
    pub async fn reclaim(&self, removed_bytes: u64) -> bool {
        let stats = self.stats();
        if removed_bytes.saturating_mul(4) < stats.table_bytes + stats.memtable_bytes {
            return false;
        }
        self.begin_compaction().await
    }

    /// The same if the keys removed since the last time are one of `share` entries, or more.
    pub async fn reclaim_removed(&self, share: u64) -> bool {
        let (stats, removals) = (self.stats(), self.shared.tree.removals());
        let is_small = stats.table_bytes + stats.log_bytes < self.shared.options.memtable_bytes / 8;
        let is_due = removals > 0 && removals.saturating_mul(share) >= stats.keys && !is_small;
        is_due && self.begin_compaction().await
    }

    /// Has all that is stored now merged into one level, and the log cut. False: the engine closes.
    pub async fn begin_compaction(&self) -> bool {
        while !self.shared.try_begin_compaction() {
            if self.shared.commits.is_closing() {
                return false;
            }
            self.shared.tree.flushed().await;
        }
        true
    }

    /// True until what [`begin_compaction`](Self::begin_compaction) asked for is done.
    pub fn is_compaction_due(&self) -> bool {
        self.shared.tree.is_reclaiming()
    }
}

impl Shared {
    /// [`Engine::begin_compaction`]. False: too many memtables wait to become tables.
    pub(super) fn try_begin_compaction(&self) -> bool {
        // The open segment is never removed, and holds the values that were written last.
        self.commits.wants_segment.store(true, Ordering::Release);
        self.try_compact_memtable()
    }

    /// The same without a new segment of the log, which takes space at first.
    pub(super) fn try_compact_memtable(&self) -> bool {
        // The markers of the removed keys have to be in tables too.
        let is_sealed = self.tree.seal_now().is_some();
        if is_sealed {
            self.tree.begin_reclaiming();
        }
        is_sealed
    }
}
