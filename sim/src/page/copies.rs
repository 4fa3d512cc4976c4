//! What each node holds of a key, as the nodes note it.
//!
//! With each change of its copy, a node notes `copy_changed`. A `sibling_held` follows for each
//! sibling that is there now, and then a `sibling_dropped` for each one that the change dropped.

use std::collections::{BTreeMap, BTreeSet};

use super::Event;

/// One change of a node's copy: the words of dots.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) now: BTreeSet<u64>,
    pub(super) dropped: BTreeSet<u64>,
}

impl Change {
    /// Reads the change that begins with the first of `events`.
    pub(super) fn read(events: &[Event]) -> Self {
        let dots = |events: &[Event], kind: &str| -> BTreeSet<u64> {
            let alike = events.iter().take_while(|event| event.kind == kind);
            alike.map(|event| event.b).collect()
        };
        let count = events[0].b as usize;
        let rest = &events[1..];
        let now = dots(&rest[..count.min(rest.len())], "sibling_held");
        let dropped = dots(&rest[now.len()..], "sibling_dropped");
        Self { now, dropped }
    }
}

/// What each node held of the key with `word` when it last changed its copy, by machine.
pub(super) fn last_held(events: &[Event], word: u64) -> BTreeMap<u32, BTreeSet<u64>> {
    let changes = events
        .iter()
        .enumerate()
        .filter(|(_, event)| event.kind == "copy_changed" && event.a == word);
    changes.map(|(at, event)| (event.machine, Change::read(&events[at..]).now)).collect()
}
