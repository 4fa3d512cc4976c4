//! What each node holds of a key, as the nodes note it.
//!
//! With each change of its copy, a node notes `copy_changed`. A `sibling_held` follows for each
//! sibling that is there now, and then a `sibling_dropped` for each one that the change dropped.

use std::collections::{BTreeMap, BTreeSet};

use super::Event;
use crate::events::node::{CopyChanged, SiblingDropped, SiblingHeld, SiblingHinted};

/// One change of a node's copy: the words of dots.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) now: BTreeSet<u64>,
    pub(super) dropped: BTreeSet<u64>,
}

impl Change {
    /// Reads the change that begins with the first of `events`.
    pub(super) fn read(events: &[Event]) -> Self {
        let count = CopyChanged::unpack(events[0].packed()).map_or(0, |change| change.siblings);
        let rest = || events[1..].iter().map(Event::packed);
        let held = rest().take(count).map_while(SiblingHeld::unpack);
        let now: BTreeSet<u64> = held.map(|held| held.write.0).collect();
        let dropped = rest().skip(now.len()).map_while(SiblingDropped::unpack);
        let dropped = dropped.map(|dropped| dropped.write.0).collect();
        Self { now, dropped }
    }
}

/// What each node held of the key with `word` when it last changed its copy, by machine.
pub(super) fn last_held(events: &[Event], word: u64) -> BTreeMap<u32, BTreeSet<u64>> {
    let is_of_key =
        |event: &Event| CopyChanged::unpack(event.packed()).is_some_and(|e| e.key.0 == word);
    let changes = events.iter().enumerate().filter(|(_, event)| is_of_key(event));
    changes.map(|(at, event)| (event.machine, Change::read(&events[at..]).now)).collect()
}

/// The words of the dots in the hint that has grown in the first of `events`. A `sibling_hinted`
/// follows that event for each of them.
pub(super) fn hinted(events: &[Event]) -> Vec<u64> {
    let siblings = events[1..].iter().map(Event::packed).map_while(SiblingHinted::unpack);
    siblings.map(|sibling| sibling.write.0).collect()
}
