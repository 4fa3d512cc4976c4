//! Frees the disk space of keys that were removed in great number.

use super::Engine;

impl Engine {
    /// Frees the space of removed keys if they take a quarter of the tables: merges all tables into
    /// one level, in the background. `removed_bytes` were removed since the last time. Without
    /// this, their space is free only when later writes have replaced the tables.
    pub async fn reclaim(&self, removed_bytes: u64) -> bool {
        let stats = self.stats();
        if removed_bytes.saturating_mul(4) < stats.table_bytes + stats.memtable_bytes {
            return false;
        }
        // The markers of the removed keys have to be in tables too.
        while self.shared.tree.seal_now().is_none() {
            if self.shared.commits.is_closing() {
                return false;
            }
            self.shared.tree.flushed().await;
        }
        self.shared.tree.set_reclaiming(true);
        true
    }
}
