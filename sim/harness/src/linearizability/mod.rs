//! Checks that a history is linearizable: that each operation took effect at one moment between its
//! start and its end, in an order that a sequential [`Model`] allows (Herlihy and Wing, 1990).
//!
//! An operation that failed is left out. One with an unknown outcome may take effect at any time
//! after its start, or never.

pub mod register;
mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::Debug;

use crate::page::Interval;
use crate::system::describe::check::{Call, Check, Checked, Outcome, Violation};

use search::{Stuck, Verdict};

/// The calls before a counterexample that are shown with it.
const EARLIER_MAX: usize = 4;

/// The calls with an unknown outcome that are shown with a counterexample.
const UNKNOWN_MAX: usize = 4;

/// The state of a service that performs one operation at a time.
pub trait Model: Clone + Ord + Debug + Send + Sync + 'static {
    /// An operation.
    type Op: PartialEq + Debug + 'static;
    /// Its response.
    type Response: PartialEq + Debug + 'static;

    /// Performs `op`, and returns the response that a correct service gives.
    fn apply(&mut self, op: &Self::Op) -> Self::Response;
}

/// The check that a history is linearizable, from the state `initial`.
pub fn linearizable<M: Model>(initial: M) -> Linearizable<M> {
    Linearizable { initial, split: Box::new(|history| vec![(0..history.len()).collect()]) }
}

/// The calls of a model's clients.
type History<M> = [Call<<M as Model>::Op, <M as Model>::Response>];

/// Splits a history into independent parts, as places in it.
type Split<M> = Box<dyn Fn(&History<M>) -> Vec<Vec<usize>> + Send + Sync>;

/// See [`linearizable`].
pub struct Linearizable<M: Model> {
    initial: M,
    split: Split<M>,
}

impl<M: Model> Linearizable<M> {
    /// Gives each key a model of its own. That is much faster than one model for all keys.
    #[must_use]
    pub fn by_key<K: Ord>(self, key: impl Fn(&M::Op) -> K + Send + Sync + 'static) -> Self {
        let split = move |history: &History<M>| {
            let mut parts: BTreeMap<K, Vec<usize>> = BTreeMap::new();
            for (place, call) in history.iter().enumerate() {
                parts.entry(key(&call.op)).or_default().push(place);
            }
            parts.into_values().collect()
        };
        Self { split: Box::new(split), ..self }
    }
}

impl<M: Model> Check<M::Op, M::Response> for Linearizable<M> {
    fn name(&self) -> &str {
        "linearizable"
    }

    /// A case is a call that succeeded.
    fn check(&self, history: &History<M>) -> Checked {
        let mut checked = Checked::default();
        for part in (self.split)(history) {
            let (explained, verdict) = search::search(&self.initial, history, &part);
            checked.cases += explained;
            match verdict {
                Verdict::Linearizable => {}
                Verdict::TooManyOrders => {
                    let is_ok = |place: &&usize| matches!(history[**place].outcome, Outcome::Ok(_));
                    let all = part.iter().filter(is_ok).count() as u64;
                    *checked.exempt.entry("too-many-orders").or_default() += all - explained;
                }
                Verdict::Stuck(stuck) => {
                    checked.violation.get_or_insert_with(|| self.violation(history, &stuck));
                }
            }
        }
        checked
    }
}

impl<M: Model> Linearizable<M> {
    /// The call that fits nowhere, the last ones of an order up to it, and those that overlap it.
    fn violation(&self, history: &History<M>, stuck: &Stuck) -> Violation {
        let mut state = self.initial.clone();
        let mut notes: Vec<(usize, String)> = Vec::new();
        let mut writes = Vec::new();
        for (number, place) in (1..).zip(&stuck.order) {
            let before = state.clone();
            state.apply(&history[*place].op);
            writes.extend((state != before).then_some(*place));
            notes.push((*place, format!("number {number} in the order, leaves {state:?}")));
        }
        // The last write stays, however many reads follow it.
        let earlier = ..notes.len().saturating_sub(EARLIER_MAX);
        notes.extract_if(earlier, |(place, _)| Some(&*place) != writes.last()).for_each(drop);
        let is_open = |place: &&usize| !stuck.order.contains(place) && **place != stuck.call;
        let (unknown, concurrent): (Vec<usize>, Vec<usize>) = stuck
            .pending
            .iter()
            .filter(is_open)
            .partition(|at| history[**at].outcome == Outcome::Unknown);
        let unknown = &unknown[unknown.len().saturating_sub(UNKNOWN_MAX)..];
        notes.extend(unknown.iter().chain(&concurrent).map(|at| (*at, "does not help".to_owned())));
        let call = &history[stuck.call];
        notes.push((stuck.call, format!("would get {:?}", state.apply(&call.op))));
        notes.sort_by_key(|(place, _)| history[*place].from_ns);
        let interval = |(place, note): &(usize, String)| {
            let call = &history[*place];
            Interval {
                who: call.client.to_string(),
                from_ns: call.from_ns,
                to_ns: (call.outcome != Outcome::Unknown).then_some(call.to_ns),
                text: words(call),
                note: note.clone(),
                is_wrong: *place == stuck.call,
            }
        };
        Violation {
            text: format!("no order of the operations explains {}", words(call)),
            calls: vec![stuck.call],
            reads: notes
                .iter()
                .map(|(place, _)| *place)
                .filter(|place| !writes.contains(place))
                .collect(),
            counterexample: notes.iter().map(interval).collect(),
        }
    }
}

fn words<Op: Debug, R: Debug>(Call { id, op, outcome, .. }: &Call<Op, R>) -> String {
    match outcome {
        Outcome::Ok(response) => format!("#{id} {op:?} => {response:?}"),
        Outcome::Failed | Outcome::Unknown => format!("#{id} {op:?} => unknown"),
    }
}
