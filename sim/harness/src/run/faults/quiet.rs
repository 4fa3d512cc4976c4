//! Quiet periods: a program under test asks for some time without faults, to check a recovery.

use std::collections::BTreeSet;
use std::time::Duration;

use starling_world::system;

use super::Faults;
use crate::sync::lock;

#[derive(Default)]
pub(super) struct Quiet {
    until_ns: u64,
    /// The places of the faults that were due within one.
    left_out: BTreeSet<usize>,
    /// The places of the faults that were under way when one began.
    cut_short: BTreeSet<usize>,
}

impl Quiet {
    /// True if the fault at `place`, which is due now, falls into a quiet period.
    pub(super) fn leaves_out(&mut self, place: usize) -> bool {
        let is_quiet = starling_world::now() < self.until_ns;
        if is_quiet {
            self.left_out.insert(place);
        }
        is_quiet
    }

    pub(super) fn has_left_out(&self, place: usize) -> bool {
        self.left_out.contains(&place)
    }
}

impl Faults {
    /// Ends the faults under way, and leaves out those that are due within `length`. Periods that
    /// overlap are merged.
    pub(in crate::run) fn pause(&self, length: Duration) {
        let length_ns = u64::try_from(length.as_nanos()).unwrap_or(u64::MAX);
        let state = &mut *lock(&self.state);
        let until_ns = starling_world::now().saturating_add(length_ns);
        state.quiet.until_ns = state.quiet.until_ns.max(until_ns);
        state.quiet.cut_short.extend(state.active.keys());
        system::count("quiet_period");
        self.quiet_begins.notify_waiters();
    }

    /// True during a quiet period, up to the end of the time for faults.
    pub(crate) fn is_quiet(&self) -> bool {
        let state = lock(&self.state);
        starling_world::now() < state.quiet.until_ns && !state.over
    }

    /// Waits until a quiet period ends the fault at `place`.
    pub(super) async fn until_quiet(&self, place: usize) {
        while !lock(&self.state).quiet.cut_short.contains(&place) {
            self.quiet_begins.notified().await;
        }
    }
}
