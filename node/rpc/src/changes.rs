//! A counter that tasks can wait for. Tokio's `watch` does the same with a value, but draws random
//! numbers, which would make simulated runs differ.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// Counts changes and wakes the tasks that wait for the next one.
#[derive(Debug, Default)]
pub(super) struct Changes {
    count: AtomicU64,
    changed: Notify,
}

impl Changes {
    /// Number of changes so far.
    pub(super) fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// Counts one more change.
    pub(super) fn add(&self) {
        self.count.fetch_add(1, Ordering::AcqRel);
        self.changed.notify_waiters();
    }

    /// Waits until the count is no longer `seen`, and returns it.
    pub(super) async fn after(&self, seen: u64) -> u64 {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            // Registered before the count is read, so that no change is missed in between.
            changed.as_mut().enable();
            let count = self.count();
            if count != seen {
                return count;
            }
            changed.await;
        }
    }
}
