//! Reads the ways of writes through the cluster out of the trace.

use std::collections::BTreeMap;

use starling_world::trace::Event;

use crate::events::{match_event, node};
use crate::evidence::{ValueId, Words, Written};
use crate::machine::NodeNo;

/// Follows each write from the node that minted its dot.
pub(super) struct Ways {
    values: BTreeMap<u64, ValueId>,
    pub(super) writes: Vec<Written>,
    /// The place of each write, by the words of its key and of its dot.
    places: BTreeMap<(u64, u64), usize>,
}

impl Ways {
    /// `values` are the values that clients sent, by their words.
    pub(super) fn new(values: &[(u64, ValueId)]) -> Self {
        let values = values.iter().copied().collect();
        Self { values, writes: Vec::new(), places: BTreeMap::new() }
    }

    pub(super) fn take(&mut self, words: &Words, node: NodeNo, event: &Event) {
        let at_ns = event.at_ns;
        let last = self.writes.last_mut().filter(|last| last.at_ns == at_ns).into_iter();
        match_event!(event.packed(), {
            node::WriteMinted { key: word, write } => {
                let Some(key) = words.own.get(&word.0).copied() else { return };
                self.places.insert((word.0, write.0), self.writes.len());
                let (value, actor, is_hint, hinted_ns) = (None, 0, false, None);
                self.writes.push(Written { key, node, at_ns, value, actor, is_hint, hinted_ns });
            },
            // These three follow at once, and tell more of the same write.
            node::ValueMinted { content } => {
                last.for_each(|last| last.value = self.values.get(&content.0).copied());
            },
            node::MintedUnder { actor } => last.for_each(|last| last.actor = actor.0),
            node::MintedForHint => last.for_each(|last| last.is_hint = true),
            node::SiblingHinted { key, write } => {
                if let Some(at) = self.places.get(&(key.0, write.0)) {
                    self.writes[*at].hinted_ns.get_or_insert(at_ns);
                }
            },
            _ => {},
        });
    }
}
