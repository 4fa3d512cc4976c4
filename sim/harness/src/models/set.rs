//! A set that only grows. In the end it has each acked element, and it never has an invented one.
//!
//! Give the clients [`Op::LastRead`] as a [last](crate::Clients::last) operation.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Insertions, SHOWN_MAX, unique, violate};
use crate::{Call, Check, Checked, Outcome, Rng};

/// An operation on the set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Op {
    /// Adds an element. Responds with [`Response::Added`].
    Add(u64),
    /// Responds with [`Response::Elements`], which may be stale.
    Read,
    /// A read after the faults. It must have all acked elements.
    LastRead,
}

/// The response to an [`Op`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// The element is in the set.
    Added,
    /// All elements.
    Elements(BTreeSet<u64>),
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Added => f.write_str("Added"),
            Self::Elements(all) if all.len() > SHOWN_MAX => write!(f, "{} elements", all.len()),
            Self::Elements(all) => all.fmt(f),
        }
    }
}

impl Op {
    /// Draws an addition, or now and then a read.
    pub fn draw(rng: &mut Rng) -> Self {
        if rng.chance(5) { Self::Read } else { Self::Add(unique(rng)) }
    }
}

/// The check `set`. A case is an acked element that a last read must have.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Set;

impl Check<Op, Response> for Set {
    fn name(&self) -> &str {
        "set"
    }

    fn check(&self, history: &[Call<Op, Response>]) -> Checked {
        let mut checked = Checked::default();
        let added =
            Insertions::new(
                history,
                |op| if let Op::Add(value) = op { Some(*value) } else { None },
            );
        for (place, call) in history.iter().enumerate() {
            let Outcome::Ok(Response::Elements(all)) = &call.outcome else { continue };
            all.iter().for_each(|value| added.check_origin(&mut checked, *value, place));
            if call.op != Op::LastRead {
                continue;
            }
            let (kept, lost): (Vec<_>, Vec<_>) =
                added.acked(call.from_ns).partition(|(value, _)| all.contains(value));
            let acked = kept.len() + lost.len();
            checked.cases += acked as u64;
            if !lost.is_empty() {
                let text = format!("the set has lost {} of {acked} acked elements", lost.len());
                let shown: BTreeSet<usize> = lost.iter().map(|(_, at)| *at).collect();
                violate(&mut checked, text, shown.into_iter().take(SHOWN_MAX).chain([place]));
            }
        }
        checked
    }
}
