//! The declared events: their groups, their fields, and which of them only a close look needs.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use starling_events::{Kind, Meaning};

use super::Event;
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

/// The declaration of `event`.
pub(super) fn kind(event: &Event) -> Option<&'static Kind> {
    KINDS.get(&*event.kind).map(|(kind, _)| *kind)
}

/// True if `event` is one of `kinds`.
pub(super) fn is_among(event: &Event, kinds: &[Kind]) -> bool {
    kinds.iter().any(|kind| kind.name == event.kind)
}

/// The last field of `event` that has this `meaning`.
pub(super) fn field(event: &Event, meaning: Meaning) -> Option<u64> {
    let mut fields = kind(event)?.fields.into_iter().zip([event.a, event.b]);
    fields
        .rfind(|(field, _)| field.is_some_and(|(_, own)| own == meaning))
        .map(|(_, number)| number)
}

/// The partition that `event` is about.
pub(super) fn partition(event: &Event) -> Option<u32> {
    let (name, _) = kind(event)?.fields[0]?;
    if name == "partition" { u32::try_from(event.a).ok() } else { None }
}

/// The events that repeat the one next to them, or count what a node does all the time.
const BOOKKEEPING: [&str; 31] = [
    node::BatchBegun::NAME,
    node::BatchHurried::NAME,
    node::BatchWritten::NAME,
    node::CollectionBegun::NAME,
    node::CopyChanged::NAME,
    node::CopyDigested::NAME,
    node::DotMinted::NAME,
    node::EditBegun::NAME,
    node::EpochsReserved::NAME,
    node::HintKey::NAME,
    node::HintLogged::NAME,
    node::HintUnlogged::NAME,
    node::MintedForHint::NAME,
    node::MintedUnder::NAME,
    node::PartitionCompared::NAME,
    node::ProcessKnown::NAME,
    node::ProcessNamed::NAME,
    node::RegisterVoted::NAME,
    node::ReplicaHeld::NAME,
    node::RoundBegun::NAME,
    node::SilentBeforeDown::NAME,
    node::StampedBy::NAME,
    node::StampedWith::NAME,
    node::StandingGiven::NAME,
    node::TreeBuilt::NAME,
    node::ValueMinted::NAME,
    operator::FinalCopy::NAME,
    world::DiskRefused::NAME,
    world::MutantReached::NAME,
    world::TcpRefused::NAME,
    world::TcpReset::NAME,
];

/// True if a story would not tell `event`. The harness knows its own packets and disk calls.
pub(super) fn is_bookkeeping(event: &Event) -> bool {
    BOOKKEEPING.contains(&&*event.kind) || is_among(event, node::witness::ALL)
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_event_is_in_a_group() {
        crate::events::all()
            .for_each(|kind| assert!(super::KINDS.contains_key(kind.name), "{kind:?}"));
    }
}
