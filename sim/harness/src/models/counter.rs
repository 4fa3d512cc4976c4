//! A counter that starts at 0. Each acked addition counts once, and an unknown one once at most.
//!
//! Give the clients [`Op::LastRead`] as a [last](crate::Clients::last) operation.

use serde::{Deserialize, Serialize};

use super::{SHOWN_MAX, violate};
use crate::dice::Die as Rng;
use crate::system::describe::check::{Call, Check, Checked, Outcome};

/// An operation on the counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Op {
    /// Adds this amount. Responds with [`Response::Added`].
    Add(u32),
    /// Responds with [`Response::Value`].
    Read,
    /// A read after the faults.
    LastRead,
}

/// The response to an [`Op`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// The amount was added.
    Added,
    /// The sum so far.
    Value(u64),
}

impl Op {
    /// Draws a read, or an addition of 1 to 9.
    pub fn draw(rng: &mut Rng) -> Self {
        if rng.chance(30) { Self::Read } else { Self::Add(rng.within(1, 9) as u32) }
    }
}

/// The check `counter`. A case is a read after an acked addition.
///
/// Additions with unknown outcomes widen the range that a read may have, until a read shows that
/// they have counted. If any one acked addition could be lost or doubled within that range, the
/// read counts as the exemption `unknown-additions`. It must still be in the range.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Counter {
    is_eventual: bool,
}

impl Counter {
    /// Lets all reads but the last ones be stale.
    #[must_use]
    pub const fn eventual(mut self) -> Self {
        self.is_eventual = true;
        self
    }
}

/// The least that the counter can be.
#[derive(Clone, Copy, Default)]
struct Floor {
    value: u64,
    /// The place of the read that it counts from.
    read: Option<usize>,
}

impl Check<Op, Response> for Counter {
    fn may_write(&self, op: &Op) -> bool {
        matches!(op, Op::Add(_))
    }

    fn name(&self) -> &str {
        "counter"
    }

    fn check(&self, history: &[Call<Op, Response>]) -> Checked {
        // At one moment, starts come first: such calls count as concurrent.
        let mut moments: Vec<(u64, bool, usize)> = Vec::new();
        for (place, call) in history.iter().enumerate() {
            moments.extend((call.outcome != Outcome::Failed).then_some((
                call.from_ns,
                false,
                place,
            )));
            moments.extend(
                matches!(call.outcome, Outcome::Ok(_)).then_some((call.to_ns, true, place)),
            );
        }
        moments.sort_unstable();
        let mut checked = Checked::default();
        let (mut acked, mut begun, mut unknown, mut largest) = (0, 0, 0, 0);
        // A read shows which unknown additions have counted. Else they would hide later losses.
        let mut seen = Floor::default();
        let mut floors = vec![(Floor::default(), 0); history.len()];
        for (_, is_end, place) in moments {
            let call = &history[place];
            match (call.op, is_end) {
                (Op::Add(amount), false) => {
                    begun += u64::from(amount);
                    unknown += if call.outcome == Outcome::Unknown { amount.into() } else { 0u64 };
                }
                (Op::Add(amount), true) => {
                    acked += u64::from(amount);
                    largest = u64::from(amount).max(largest);
                    if seen.read.is_some_and(|read| history[read].to_ns < call.from_ns) {
                        seen.value += u64::from(amount);
                    }
                }
                (Op::Read, false) if self.is_eventual => {}
                (Op::Read | Op::LastRead, false) => {
                    let floor =
                        if seen.value >= acked { seen } else { Floor { value: acked, read: None } };
                    floors[place] = (floor, floor.value - acked);
                }
                (Op::Read | Op::LastRead, true) => {
                    let Outcome::Ok(Response::Value(value)) = call.outcome else { continue };
                    let (floor, counted) = floors[place];
                    let fits = (floor.value..=begun).contains(&value);
                    if fits && acked > 0 && unknown.saturating_sub(counted) >= largest {
                        *checked.exempt.entry("unknown-additions").or_default() += 1;
                    } else {
                        checked.cases += u64::from(acked > 0);
                    }
                    if !fits {
                        let text = match value < floor.value {
                            true => format!(
                                "an update is lost: the counter is {value}, and must be at least {}",
                                floor.value
                            ),
                            false => format!(
                                "the counter is {value}, but only {begun} can have been added"
                            ),
                        };
                        violate(&mut checked, text, proof(history, floor, place));
                        break;
                    } else if !self.is_eventual && value >= seen.value {
                        seen = Floor { value, read: Some(place) };
                    }
                }
            }
        }
        checked
    }
}

/// The read that gave the floor, the last additions after it, and the wrong read at `place`.
fn proof(history: &[Call<Op, Response>], floor: Floor, place: usize) -> Vec<usize> {
    let is_addition = |at: &usize| {
        matches!(history[*at].op, Op::Add(_)) && history[*at].outcome != Outcome::Failed
    };
    let additions = (floor.read.unwrap_or(0)..place).rev().filter(is_addition).take(SHOWN_MAX);
    let mut places: Vec<usize> = additions.chain(floor.read).chain([place]).collect();
    places.sort_unstable();
    places
}
