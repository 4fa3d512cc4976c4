//! Ready-made operations with their checks, for services that promise less than linearizability.
//!
//! In all of them, an operation that failed has no effect. One with an unknown outcome may take
//! effect at any time after its start, or never.

pub mod counter;
pub mod lock;
pub mod log;
pub mod queue;
pub mod set;
#[cfg(test)]
mod tests;
pub mod transactions;

use std::collections::BTreeMap;

use crate::dice::Die;
use crate::system::describe::check::{Call, Checked, Outcome, Violation};

/// The most calls that are shown as the proof of a violation.
const SHOWN_MAX: usize = 8;

/// A number that another operation hardly ever has. It fits a signed integer of 32 bits.
fn unique(rng: &mut Die) -> u64 {
    rng.within(1, 999_999_999)
}

/// Notes a violation, unless there is one.
fn violate(checked: &mut Checked, text: String, calls: impl IntoIterator<Item = usize>) {
    checked.violation.get_or_insert_with(|| Violation::new(text, calls));
}

/// The calls that put values into a set or a queue, by their values, as places in the history.
struct Insertions<'a, Op, R> {
    history: &'a [Call<Op, R>],
    places: BTreeMap<u64, Vec<usize>>,
}

impl<'a, Op, R> Insertions<'a, Op, R> {
    fn new(history: &'a [Call<Op, R>], value_of: impl Fn(&Op) -> Option<u64>) -> Self {
        let mut places: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
        for (place, call) in history.iter().enumerate() {
            value_of(&call.op).inspect(|value| places.entry(*value).or_default().push(place));
        }
        Self { history, places }
    }

    /// Checks that some insertion explains the `value` that the call at `place` has got.
    fn check_origin(&self, checked: &mut Checked, value: u64, place: usize) {
        let own = self.places.get(&value).map_or(&[][..], Vec::as_slice);
        let explains = |call: &Call<Op, R>| {
            !matches!(call.outcome, Outcome::Failed) && call.from_ns <= self.history[place].to_ns
        };
        if !own.iter().any(|at| explains(&self.history[*at])) {
            let text = format!("{value} is invented: no operation can have put it there");
            violate(checked, text, own.iter().copied().take(SHOWN_MAX).chain([place]));
        }
    }

    /// The places of the calls that may have inserted `value`.
    fn attempts(&self, value: u64) -> impl Iterator<Item = usize> {
        let own = self.places.get(&value).into_iter().flatten().copied();
        own.filter(|at| !matches!(self.history[*at].outcome, Outcome::Failed))
    }

    /// The values that were acked before `at_ns`, each with the place of its call.
    fn acked(&self, at_ns: u64) -> impl Iterator<Item = (u64, usize)> {
        let is_acked = move |at: &&usize| {
            matches!(self.history[**at].outcome, Outcome::Ok(_)) && self.history[**at].to_ns < at_ns
        };
        self.places
            .iter()
            .filter_map(move |(value, own)| Some((*value, *own.iter().find(is_acked)?)))
    }
}
