//! The lists of typed events, so that a sweep shows which never happened. The lists follow from the
//! declarations of the events.

pub mod clients;
pub mod operator;

use starling_events::{Names, Role};

pub use starling_domain::event as node;
pub use starling_events::{match_event, world};
#[expect(ambiguous_glob_reexports, reason = "each module has its own list `ALL`")]
pub use {clients::*, operator::*};

/// Every event of the node that a sweep counts, sorted.
pub const NODE: &[&str] =
    Names::of(&node::ALL, &[Role::Trigger, Role::Counted]).sorted().as_slice();

/// The events of the node to which seeds tie faults, sorted.
pub(crate) const TRIGGERS: &[&str] = Names::of(&node::ALL, &[Role::Trigger]).sorted().as_slice();

/// The steps of a node that only the oracle reads: no fault is tied to them, and no sweep counts
/// them. Sorted.
pub const STEPS: &[&str] = Names::of(&node::ALL, &[Role::Step]).sorted().as_slice();

/// What a node notes only if it looks at its work again and finds it wrong. Sorted.
pub const SECOND_LOOKS: &[&str] = Names::of(&node::ALL, &[Role::SelfCheck]).sorted().as_slice();

/// The rare paths of the node, which a plan can switch on: each is an event too. New ones are last.
pub const RARE: &[&str] = Names::of(&node::ALL, &[Role::Rare]).as_slice();

/// Events of clients that do what clients seldom do.
pub const CLIENTS: &[&str] = Names::of(&[clients::ALL], &[Role::Counted]).as_slice();

/// Events that show what only some plans have: access tokens, commands and large clusters.
pub const EXTRAS: &[&str] = Names::of(&[operator::ALL], &[Role::Counted]).as_slice();

/// What the oracle counts and does not accuse.
pub const ORACLE: &[&str] = &["false_sibling", "timed_answer"];

/// The event that marks the situation for which a plan of an earlier release guards `event`.
pub(crate) fn present_name(event: String) -> String {
    match event.as_str() {
        operator::SkippedRingChange::NAME | operator::SkippedFinalRingCheck::NAME => {
            operator::DisasterRecovered::NAME.to_owned()
        }
        operator::SkippedMisledStart::NAME => operator::NeighborArrived::NAME.to_owned(),
        _ => event,
    }
}

/// All events of a run: those of nodes, of the world, of clients and of the operator.
pub fn all() -> impl Iterator<Item = &'static starling_events::Kind> {
    node::ALL.into_iter().chain(world::ALL).chain([clients::ALL, operator::ALL]).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dice::fnv1a_bytes;

    #[test]
    fn no_two_events_have_one_name() {
        let mut names = std::collections::BTreeSet::new();
        all().for_each(|kind| assert!(names.insert(kind.name), "{}", kind.name));
        assert!([NODE, STEPS, SECOND_LOOKS].iter().all(|list| list.is_sorted()));
    }

    #[test]
    fn lists_from_which_seeds_draw_stay_as_they_are() {
        let hashes = [TRIGGERS, &RARE[..19]].map(|list| fnv1a_bytes(list.join(" ").as_bytes()));
        let advice = "plans change: declare a new event as `Counted`, and a new rare path last";
        assert_eq!(hashes, [0xa765_72d1_0e26_9628, 0x5879_fa96_dd5a_992f], "{advice}");
    }
}
