//! Tells the results of a command for kills, errors and power losses apart. Many programs promise
//! nothing about one of those.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::explore::coverage::{Coverage, counted};
use crate::page::sequence::Outcome;
use crate::plan::step::Class;

/// What has come of the faults of one class.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Count {
    tried: usize,
    failed: usize,
}

/// The counts of the classes of which `coverage` has tried a fault.
pub(super) fn counts(coverage: &Coverage) -> BTreeMap<Class, Count> {
    let mut counts = BTreeMap::<Class, Count>::new();
    for (choice, outcome) in coverage.choices.iter().zip(&coverage.outcomes) {
        if outcome.gap().is_none() {
            let count = counts.entry(Class::of(&choice.fault.what)).or_default();
            count.tried += 1;
            count.failed += usize::from(*outcome == Outcome::Failed);
        }
    }
    counts
}

/// Such as "power loss 2 of 9 faults fail".
pub(super) fn heading(class: Class, Count { tried, failed }: Count) -> String {
    let name = match class {
        Class::Kill => "kill",
        Class::Error => "error",
        Class::PowerLoss => "power loss",
    };
    let tried = counted(tried, "fault");
    match failed {
        0 => format!("{name:<10} none of {tried} fails"),
        1 => format!("{name:<10} 1 of {tried} fails"),
        _ => format!("{name:<10} {failed} of {tried} fail"),
    }
}
