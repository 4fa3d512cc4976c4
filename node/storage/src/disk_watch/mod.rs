//! Watches the disk for trouble that no failing call reports.
//!
//! | file | trouble | effect |
//! |---|---|---|
//! | `hang` | a sync or a flush does not end | no write waits for room in memory |
//! | `headroom` | little space is left | new values are refused |
//! | `presence` | the files were removed, replaced or overwritten | all writes are refused |
//!
//! Each ends by itself when its cause does.

mod hang;
mod headroom;
pub(crate) mod presence;

use std::time::Duration;

pub(crate) use self::headroom::Headroom;
use crate::Engine;
use starling_domain::slowness::DiskState;
use starling_runtime::task;

/// The time between two looks at the progress of the log, and at a disk with little space.
const TICK: Duration = Duration::from_millis(250);

/// The time between two looks that take a system call.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Engine {
    /// Watches the disk until the engine closes.
    pub fn watch_disk(&self) {
        // A task each: the calls of one may hang with the disk.
        task::spawn(hang::watch(self.shared.clone()));
        task::spawn(presence::Watch::new(self).run());
        if self.shared.options.reserve_bytes > 0 {
            task::spawn(headroom::watch(self.shared.clone(), self.folder.clone()));
        }
    }

    /// What other nodes should know of the disk.
    pub fn disk_state(&self) -> DiskState {
        let mut state = DiskState::default();
        self.shared.commits.with(|pending| {
            state.is_stalled = pending.trouble().is_some();
            state.sync = pending.smoothed_sync;
        });
        state.is_low = self.why_no_new_values().is_some();
        state
    }
}
