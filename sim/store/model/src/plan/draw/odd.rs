//! Draws what clients seldom do: writes at the size limit and just over it, contexts that are old
//! or of another key, and many writes without a context.

use crate::dice::Die;

use super::super::{Action, ClusterPlan, Context, Operation, Settings};

/// The fewest and the most writes of a pile.
const PILE: (u64, u64) = (10, 70);
/// The largest value of a pile, about. A key with many siblings is written whole each time.
const PILE_BYTES_MAX: u64 = 64;

/// Changes some operations on single keys.
pub(super) fn odd_writes(plan: &mut ClusterPlan, die: &mut Die) {
    let percent = die.pick(&[2, 2, 2, 15]);
    for operation in &mut plan.operations {
        let is_single = !operation.action.is_listing();
        if is_single && die.chance(percent) {
            operation.action = odd_action(die, &plan.settings);
        }
    }
}

fn odd_action(die: &mut Die, settings: &Settings) -> Action {
    let bytes = die.magnitude(1, settings.pair_bytes_max / 4);
    die.weighted(&[
        (2, Action::Brim { over: 0 }),
        (1, Action::Brim { over: 1 }),
        (2, Action::Put { bytes, context: Context::OtherKey }),
        (1, Action::Delete { context: Context::OtherKey }),
        (3, Action::Put { bytes, context: Context::First }),
        (1, Action::Delete { context: Context::First }),
    ])
}

/// Adds writes to one key without a context.
pub(super) fn piles(plan: &mut ClusterPlan, die: &mut Die) {
    let (nodes, operations) = (plan.node_numbers(), &mut plan.operations);
    for _ in 0..die.within(1, 3) {
        let (first, node) = (die.pick(operations), die.pick(&nodes));
        for _ in 0..die.within(PILE.0, PILE.1) {
            let bytes = die.magnitude(1, PILE_BYTES_MAX);
            operations.push(Operation {
                id: operations.len() as u32,
                node,
                action: Action::Put { bytes, context: Context::None },
                ttl_s: None,
                ..first.clone()
            });
        }
    }
}
