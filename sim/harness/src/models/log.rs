//! A log. An offset has one value, no reader skips a record or goes back, and no acked one is lost.
//!
//! Offsets grow, and may have gaps. A read may be stale, and may end at any record.
//!
//! ```no_run
//! use starling_harness::log::{self, Log, Op, Response};
//! # async fn call(_: Op) -> starling_harness::Outcome<Response> { todo!() }
//! # let mut sim = starling_harness::Sim::default();
//! log::set_up(sim.clients(4, Op::draw, call));
//! sim.check(Log::default());
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Insertions, SHOWN_MAX, unique, violate};
use crate::dice::Die as Rng;
use crate::system::describe::check::{Call, Check, Checked, Outcome};
use crate::system::describe::clients::Clients;

/// An operation on the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Op {
    /// Adds a value. Responds with [`Response::Offset`].
    Append(u64),
    /// Responds with the next [`Response::Records`].
    Read {
        /// The lowest offset that it wants.
        from: u64,
    },
    /// A read after the faults. It may be empty only at the end of the log.
    LastRead {
        /// The lowest offset that it wants.
        from: u64,
    },
}

/// The response to an [`Op`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// Where the value is.
    Offset(u64),
    /// Offsets with their values.
    Records(Vec<(u64, u64)>),
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offset(offset) => write!(f, "offset {offset}"),
            Self::Records(all) if all.len() > SHOWN_MAX => {
                write!(f, "{} records, at {} to {}", all.len(), all[0].0, all[all.len() - 1].0)
            }
            Self::Records(all) => all.fmt(f),
        }
    }
}

impl Op {
    /// The first operation of a read of the whole log.
    pub const READ_ALL: Self = Self::LastRead { from: 0 };

    /// Draws an append or a read.
    pub fn draw(rng: &mut Rng) -> Self {
        if rng.chance(60) { Self::Append(unique(rng)) } else { Self::Read { from: 0 } }
    }
}

/// Lets each of `clients` read on from where it was, and adds [`Op::READ_ALL`] as the
/// [last](Clients::last) operation.
///
/// # Panics
/// If their types are not [`Op`] and [`Response`].
pub fn set_up(clients: &mut Clients) -> &mut Clients {
    clients.follow(next_read);
    clients.last([Op::READ_ALL]).amend(move |op: Op, mut earlier| {
        let Op::Read { .. } = op else { return op };
        let position = |(op, outcome)| {
            if let Op::Read { from } = op { after(outcome).or(Some(from)) } else { None }
        };
        Iterator::find_map(&mut earlier, position).map_or(op, |from| Op::Read { from })
    })
}

/// A last read is repeated from where it ended, until it gets no new record.
#[doc(hidden)]
pub fn next_read(op: &Op, outcome: Outcome<&Response>) -> Option<(Duration, Op)> {
    let Op::LastRead { from } = op else { return None };
    Some((Duration::ZERO, Op::LastRead { from: after(outcome).filter(|next| next > from)? }))
}

/// The offset after the last record that a read has got.
fn after(outcome: Outcome<&Response>) -> Option<u64> {
    let Outcome::Ok(Response::Records(all)) = outcome else { return None };
    Some(all.last()?.0.saturating_add(1))
}

/// The check `log`. A case is a record that was read.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Log {
    refuses_duplicates: bool,
}

impl Log {
    /// No value may be at more offsets than it was appended.
    #[must_use]
    pub const fn without_duplicates(mut self) -> Self {
        self.refuses_duplicates = true;
        self
    }

    /// The value at each offset, with the place of the first call that has shown it.
    fn records(
        self,
        history: &[Call<Op, Response>],
        checked: &mut Checked,
    ) -> BTreeMap<u64, (u64, usize)> {
        let appended =
            Insertions::new(
                history,
                |op| if let Op::Append(value) = op { Some(*value) } else { None },
            );
        let (mut all, mut copies) = (BTreeMap::new(), BTreeMap::<u64, Vec<usize>>::new());
        for (place, call) in history.iter().enumerate() {
            let shown = match (call.op, &call.outcome) {
                (Op::Append(value), Outcome::Ok(Response::Offset(offset))) => {
                    &[(*offset, value)][..]
                }
                (_, Outcome::Ok(Response::Records(records))) => records,
                _ => continue,
            };
            for &(offset, value) in shown {
                appended.check_origin(checked, value, place);
                let own = copies.entry(value).or_default();
                own.extend((!all.contains_key(&offset)).then_some(place));
                let (known, first) = *all.entry(offset).or_insert((value, place));
                if known != value {
                    violate(
                        checked,
                        format!("offset {offset} has two values: {known} and {value}"),
                        [first, place],
                    );
                } else if self.refuses_duplicates && own.len() > appended.attempts(value).count() {
                    violate(
                        checked,
                        format!("{value} is duplicated, at offset {offset}"),
                        own.iter().copied().take(SHOWN_MAX),
                    );
                }
            }
        }
        all
    }
}

impl Check<Op, Response> for Log {
    fn may_write(&self, op: &Op) -> bool {
        matches!(op, Op::Append(_))
    }

    fn name(&self) -> &str {
        "log"
    }

    fn check(&self, history: &[Call<Op, Response>]) -> Checked {
        let mut checked = Checked::default();
        let known = self.records(history, &mut checked);
        for (place, call) in history.iter().enumerate() {
            let (
                Op::Read { from } | Op::LastRead { from },
                Outcome::Ok(Response::Records(records)),
            ) = (call.op, &call.outcome)
            else {
                continue;
            };
            checked.cases += records.len() as u64;
            let mut next = from;
            for (offset, _) in records {
                if *offset < next {
                    violate(
                        &mut checked,
                        format!("a reader goes back from offset {next} to {offset}"),
                        [place],
                    );
                }
                next = offset.saturating_add(1);
            }
            if let Some(((offset, (value, first)), _)) =
                known.range(from..).zip(records).find(|(due, got)| *due.0 < got.0)
            {
                violate(
                    &mut checked,
                    format!("a reader skips {value}, at offset {offset}"),
                    [*first, place],
                );
            } else if records.is_empty()
                && matches!(call.op, Op::LastRead { .. })
                && let Some((offset, (value, first))) =
                    known.range(from..).find(|(_, one)| history[one.1].to_ns < call.from_ns)
            {
                violate(
                    &mut checked,
                    format!("the log has lost {value}, at offset {offset}"),
                    [*first, place],
                );
            }
        }
        checked
    }
}
