//! The events of a model that are still to come.

use std::collections::BTreeMap;

use starling::runtime::time::Instant;

use super::journal::Journal;

/// Events in the order of their times. Those of one time keep the order in which they were added.
pub(super) struct Timeline<E> {
    events: BTreeMap<(Instant, u64), E>,
    added: u64,
}

impl<E> Timeline<E> {
    pub(super) const fn new() -> Self {
        Self { events: BTreeMap::new(), added: 0 }
    }

    pub(super) fn add(&mut self, at: Instant, event: E) {
        self.added += 1;
        self.events.insert((at, self.added), event);
    }

    /// Takes the next event up to `end`, and moves the clock to it. Without one, the clock moves
    /// to `end`. Nothing happens after a check has failed.
    pub(super) fn next(&mut self, journal: &mut Journal, end: Instant) -> Option<E> {
        if journal.has_failed() {
            return None;
        }
        let first = self.events.first_entry().filter(|first| first.key().0 <= end);
        journal.advance(first.as_ref().map_or(end, |first| first.key().0));
        first.map(|first| first.remove())
    }
}
