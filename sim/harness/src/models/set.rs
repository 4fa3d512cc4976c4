//! A set that only grows. In the end it has each acked element, and it never has an invented one.
//!
//! Give the clients [`Op::LastRead`] as a [last](crate::Clients::last) operation.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Insertions, SHOWN_MAX, unique, violate};
use crate::dice::Die as Rng;
use crate::system::describe::check::{Call, Check, Checked, Outcome};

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
    /// All elements, each as often as the service has it. None may be there more often than it was
    /// added.
    Listed(Vec<u64>),
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Added => f.write_str("Added"),
            Self::Elements(all) if all.len() > SHOWN_MAX => write!(f, "{} elements", all.len()),
            Self::Elements(all) => all.fmt(f),
            Self::Listed(all) if all.len() > SHOWN_MAX => write!(f, "{} elements", all.len()),
            Self::Listed(all) => all.fmt(f),
        }
    }
}

impl Op {
    /// Draws an addition, or now and then a read.
    pub fn draw(rng: &mut Rng) -> Self {
        if rng.chance(5) { Self::Read } else { Self::Add(unique(rng)) }
    }
}

/// The check `set`. A case is an acked element that a read must have.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Set {
    has_durable_reads: bool,
    has_fresh_reads: bool,
}

impl Set {
    /// The last reads must also have each element that an earlier read had, even without an ack.
    #[must_use]
    pub const fn with_durable_reads(mut self) -> Self {
        self.has_durable_reads = true;
        self
    }

    /// Each read must have all elements that were acked before it began, and not only the last.
    #[must_use]
    pub const fn with_fresh_reads(mut self) -> Self {
        self.has_fresh_reads = true;
        self
    }
}

impl Check<Op, Response> for Set {
    fn may_write(&self, op: &Op) -> bool {
        matches!(op, Op::Add(_))
    }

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
        // The place of the first read that had each element.
        let mut seen = BTreeMap::new();
        // The first acked element that an earlier read lacks, with those two calls.
        let mut stale = None;
        for (place, call) in history.iter().enumerate() {
            let all = match &call.outcome {
                Outcome::Ok(Response::Elements(all)) => all,
                Outcome::Ok(Response::Listed(all)) => &distinct(all, &added, place, &mut checked),
                Outcome::Ok(Response::Added) | Outcome::Failed | Outcome::Unknown => continue,
            };
            all.iter().for_each(|value| added.check_origin(&mut checked, *value, place));
            if call.op != Op::LastRead {
                for value in all.iter().filter(|_| self.has_durable_reads) {
                    seen.entry(*value).or_insert(place);
                }
                if self.has_fresh_reads {
                    for (value, add) in added.acked(call.from_ns) {
                        checked.cases += 1;
                        if !all.contains(&value) {
                            stale.get_or_insert((value, [add, place]));
                        }
                    }
                }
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
            if let Some((value, read)) = seen
                .iter()
                .find(|(value, read)| !all.contains(value) && history[**read].to_ns < call.from_ns)
            {
                let calls = added.attempts(*value).take(SHOWN_MAX).chain([*read, place]);
                violate(&mut checked, format!("{value} was read, and is then lost"), calls);
            }
        }
        // A read also lacks an element that is lost for good, which is the better explanation.
        if let Some((value, calls)) = stale {
            let text = format!("stale read: it lacks {value}, which was acked before it began");
            violate(&mut checked, text, calls);
        }
        checked
    }
}

/// The elements that the read at `place` has listed. Checks how often each is there.
fn distinct(
    listed: &[u64],
    added: &Insertions<'_, Op, Response>,
    place: usize,
    checked: &mut Checked,
) -> BTreeSet<u64> {
    let mut counts = BTreeMap::new();
    listed.iter().for_each(|value| *counts.entry(*value).or_insert(0) += 1);
    if let Some((value, count)) = counts
        .iter()
        .find(|(value, count)| **count > 1 && **count > added.attempts(**value).count())
    {
        let calls = added.attempts(*value).take(SHOWN_MAX).chain([place]);
        violate(checked, format!("{value} is duplicated: the set has it {count} times"), calls);
    }
    counts.into_keys().collect()
}
