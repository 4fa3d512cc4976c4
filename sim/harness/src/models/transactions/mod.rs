//! Transactions that read lists and append to them, checked against an [`Isolation`] level.
//!
//! A list shows the order of all appends to it. So the reads tell which transaction came before
//! which, and an anomaly is a cycle in that order. The method is from "Elle: Inferring Isolation
//! Anomalies from Experimental Observations" (Kingsbury and Alvaro, 2020). The names G0, G1 and G2
//! are from Adya's thesis (1999).
//!
//! ```no_run
//! use starling_harness::transactions::{self, Isolation, Op, Response, Transactions};
//! # async fn call(_: Op) -> starling_harness::Outcome<Response> { todo!() }
//! # let mut sim = starling_harness::Sim::default();
//! transactions::set_up(sim.clients(4, Op::draw, call));
//! sim.check(Transactions::new(Isolation::Serializable));
//! ```
//!
//! A transaction that was aborted has [failed](crate::Outcome::Failed).

mod cycles;
mod graph;
mod lists;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::unique;
use crate::dice::Die as Rng;
use crate::system::describe::check::{Call, Check, Checked, Outcome};
use crate::system::describe::clients::Clients;
use crate::system::describe::recovery::Latest;

/// The keys that are in use at one time.
const KEYS: u64 = 4;
/// After so many appends, another key takes the place of one. Each seed draws one of these. Long
/// lists show more of the order, and short ones have more races for the first append.
const APPENDS_MAX: [u64; 4] = [4, 4, 8, 16];
const KEYS_OF_A_LAST_READ: usize = 16;
/// No plan has so many appends.
const FIRST_LAST_VALUE: u64 = 100_000_000;

/// A transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Op {
    /// Takes these steps in their order.
    Transaction(Vec<Step>),
    /// Reads these keys after the faults. They must have each acked append, at any level.
    LastRead(Vec<u64>),
}

/// A step of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Step {
    /// Reads the list of a key. It is empty at first.
    Read(u64),
    /// Adds a value at the end of a list.
    Append {
        /// The key of the list.
        key: u64,
        /// A value that no other append to it has.
        value: u64,
    },
}

/// The response to an [`Op`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// It has committed. This has one list for each of its reads.
    Committed(Vec<Vec<u64>>),
}

/// What transactions may see of each other. Each level forbids all that the one before it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Isolation {
    /// No transaction sees or overwrites what another one has not committed.
    ReadCommitted,
    /// Each reads one snapshot, and no two that overlap write the same key.
    Snapshot,
    /// They seem to run one after the other.
    Serializable,
    /// In that order, one that has ended comes before one that begins later.
    StrictSerializable,
}

impl Op {
    /// Draws up to five steps on a few keys.
    pub fn draw(rng: &mut Rng) -> Self {
        let step = |rng: &mut Rng| {
            let key = rng.within(1, KEYS);
            if rng.chance(55) { Step::Read(key) } else { Step::Append { key, value: unique(rng) } }
        };
        Self::Transaction((0..rng.within(1, 5)).map(|_| step(rng)).collect())
    }

    /// What the client must do, in one transaction.
    pub fn steps(&self) -> Vec<Step> {
        match self {
            Self::Transaction(steps) => steps.clone(),
            Self::LastRead(keys) => keys.iter().copied().map(Step::Read).collect(),
        }
    }
}

/// Lets `clients` move on to new keys as lists grow, and read all keys after the faults. Those
/// reads come before any [last](Clients::last) operations.
///
/// # Panics
/// If their types are not [`Op`] and [`Response`].
pub fn set_up(clients: &mut Clients) -> &mut Clients {
    clients.arrange::<Op, Response>(spread)
}

/// Like [`set_up`]. After the last reads, each key must also take an append.
#[doc(hidden)]
pub fn set_up_with_last_appends(clients: &mut Clients) -> &mut Clients {
    clients.arrange::<Op, Response>(spread_and_append).amend(with_new_values)
}

fn spread_and_append(operations: &mut [Op], rng: &mut Rng) -> Vec<Op> {
    let mut last = spread(operations, rng);
    for place in 0..last.len() {
        let append = |(Step::Read(key) | Step::Append { key, .. })| Step::Append { key, value: 0 };
        last.push(Op::Transaction(last[place].steps().into_iter().map(append).collect()));
    }
    last
}

/// Gives each attempt of a last append its own value. A repeated one would exempt its key.
fn with_new_values(mut op: Op, earlier: Latest<'_, '_, Op, Response>) -> Op {
    let is_last = |step: &Step| matches!(step, Step::Append { value: 0, .. });
    if let Op::Transaction(steps) = &mut op
        && steps.iter().all(is_last)
    {
        let new = FIRST_LAST_VALUE + earlier.count() as u64;
        for step in steps {
            if let Step::Append { value, .. } = step {
                *value = new;
            }
        }
    }
    op
}

/// Gives the operations of a plan their keys and values, from 1. Returns the last reads.
fn spread(operations: &mut [Op], rng: &mut Rng) -> Vec<Op> {
    let appends_max = rng.pick(&APPENDS_MAX);
    let (mut appends, mut keys, mut values) = (BTreeMap::new(), BTreeMap::new(), 0);
    let mut written = BTreeSet::new();
    for op in operations {
        let Op::Transaction(steps) = op else { continue };
        for step in steps {
            let (Step::Read(key) | Step::Append { key, .. }) = step;
            let (count, new) = (appends.entry(*key).or_insert(0), keys.len() as u64 + 1);
            *key = *keys.entry((*key, *count / appends_max)).or_insert(new);
            if let Step::Append { key, value } = step {
                (*count, values) = (*count + 1, values + 1);
                *value = values;
                written.insert(*key);
            }
        }
    }
    Vec::from_iter(written)
        .chunks(KEYS_OF_A_LAST_READ)
        .map(|keys| Op::LastRead(keys.into()))
        .collect()
}

/// The check `transactions`. A case is a committed transaction.
///
/// If two transactions may have appended the same value, nobody can tell whose a read shows. That
/// key is left out, and counts as the exemption `repeated-value`.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Transactions {
    isolation: Isolation,
}

impl Transactions {
    /// Demands this level.
    pub const fn new(isolation: Isolation) -> Self {
        Self { isolation }
    }
}

type History = [Call<Op, Response>];

impl Check<Op, Response> for Transactions {
    fn may_write(&self, op: &Op) -> bool {
        let appends = |step: &Step| matches!(step, Step::Append { .. });
        matches!(op, Op::Transaction(steps) if steps.iter().any(appends))
    }

    fn name(&self) -> &str {
        "transactions"
    }

    fn check(&self, history: &History) -> Checked {
        let cases =
            history.iter().filter(|call| matches!(call.outcome, Outcome::Ok(_))).count() as u64;
        let mut exempt = BTreeMap::new();
        let violation = match lists::dependencies(history, self.isolation, &mut exempt) {
            Ok(dependencies) => cycles::find(history, dependencies, self.isolation),
            Err(violation) => Some(violation),
        };
        Checked { cases, exempt, violation }
    }
}
