//! Whether a damaged table has lost entries, and no operator has accepted that.
//!
//! Each edit of the [manifest](super::manifest) stores the mark. So it is durable when the manifest
//! forgets the table, and cannot be lost without the list of tables. A snapshot gets it too.

use std::sync::atomic::{AtomicBool, Ordering};

/// Whether one directory has such a loss.
#[derive(Debug, Default)]
pub(super) struct LossMark(AtomicBool);

impl LossMark {
    pub(super) fn new(is_set: bool) -> Self {
        Self(AtomicBool::new(is_set))
    }

    pub(super) fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Sets it in memory. That is enough while the damaged table is in use: a later process meets
    /// the damage again.
    pub(super) fn set(&self) {
        self.0.store(true, Ordering::Release);
    }

    /// Clears it in memory. A later process has it again, unless the manifest gets an edit first.
    pub(super) fn clear(&self) {
        self.0.store(false, Ordering::Release);
    }
}
