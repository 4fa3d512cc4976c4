//! Events in words: what a click on one of them tells.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use starling_domain::ring::RingNumber;
use starling_events::{Kind, Meaning};

use super::Event;
use super::names::Names;
use crate::events::{clients, node, operator, world};

/// The groups of events that the page can hide, in the order of its switches.
pub(super) const GROUPS: [&str; 8] = [
    "copies",
    "hints and repair",
    "members",
    "ring",
    "processes",
    "storage",
    "disk calls",
    "connections",
];

/// The events of each of the [`GROUPS`].
const MODULES: [&[&[Kind]]; GROUPS.len()] = [
    &[node::copies::ALL, node::registers::ALL, clients::ALL],
    &[node::hints::ALL, node::repair::ALL],
    &[node::members::ALL],
    &[node::ring::ALL],
    &[world::process::ALL, operator::ALL, node::rare::ALL],
    &[node::storage::ALL, node::witness::ALL],
    &[world::disk::ALL],
    &[world::network::ALL, node::connections::ALL],
];

/// The group of an event that is not declared, such as one of another server.
const STORAGE: usize = 5;

/// Each declared event with its group, by its name.
static KINDS: LazyLock<BTreeMap<&str, (&Kind, usize)>> = LazyLock::new(|| {
    let mut kinds = BTreeMap::new();
    for (group, modules) in MODULES.into_iter().enumerate() {
        kinds.extend(modules.iter().copied().flatten().map(|kind| (kind.name, (kind, group))));
    }
    kinds
});

/// The group of a kind.
pub(super) fn group(kind: &str) -> usize {
    KINDS.get(kind).map_or(STORAGE, |(_, group)| *group)
}

/// The event in words, without its time and its machine.
pub(super) fn words(names: &Names<'_>, event: &Event) -> String {
    let Some((kind, _)) = KINDS.get(&*event.kind) else { return event.kind.replace('_', " ") };
    kind.tell([event.a, event.b], &|meaning, number| match meaning {
        Meaning::Key => names.words.key(number).map_or("a key", |key| names.key(key)).to_owned(),
        Meaning::Write => names.write(number),
        Meaning::Member => names.node(number),
        Meaning::Ring => RingNumber::of_word(number).to_string(),
        Meaning::Fault => {
            let fault = names.plan.faults.iter().find(|fault| u64::from(fault.id) == number);
            fault.map_or_else(|| "a fault".to_owned(), |fault| super::needed::words_of(&fault.what))
        }
        Meaning::Number | Meaning::Hash | Meaning::Index => number.to_string(),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_event_is_in_a_group() {
        crate::events::all()
            .for_each(|kind| assert!(super::KINDS.contains_key(kind.name), "{kind:?}"));
    }
}
