//! A ready-made workload and model: registers with read, write and compare-and-set.

use serde::{Deserialize, Serialize};

use super::Model;
use crate::dice::Die;

/// The keys that [`Op::draw`] uses. They are few, so that operations meet.
pub const KEYS: [&str; 3] = ["a", "b", "c"];

/// An operation on the register of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Op {
    /// Responds with [`Response::Value`].
    Read {
        /// The key.
        key: String,
    },
    /// Responds with [`Response::Written`].
    Write {
        /// The key.
        key: String,
        /// The new value.
        value: u64,
    },
    /// Writes if the register has the expected value. Else responds with [`Response::Value`].
    CompareAndSet {
        /// The key.
        key: String,
        /// The value that it must have; `None`: it was never written.
        expected: Option<u64>,
        /// The new value.
        value: u64,
    },
}

/// The response to an [`Op`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// Nothing was written, and the register has this value.
    Value(Option<u64>),
    /// The value was written.
    Written,
}

impl Op {
    /// Draws a read or a write. Values are large random numbers, so a read shows their write.
    pub fn draw(rng: &mut Die) -> Self {
        let key = rng.pick(&KEYS).to_owned();
        if rng.chance(50) {
            Self::Read { key }
        } else {
            Self::Write { key, value: rng.within(1, 999_999) }
        }
    }

    /// Draws any operation. Values are 0 to 4, so that many comparisons succeed.
    pub fn draw_with_compare(rng: &mut Die) -> Self {
        let (key, value) = (rng.pick(&KEYS).to_owned(), rng.within(0, 4));
        match rng.within(0, 2) {
            0 => Self::Read { key },
            1 => Self::Write { key, value },
            _ => Self::CompareAndSet { key, expected: rng.within(0, 5).checked_sub(1), value },
        }
    }

    /// The key, for [`by_key`](super::Linearizable::by_key).
    pub fn key(&self) -> String {
        let (Self::Read { key } | Self::Write { key, .. } | Self::CompareAndSet { key, .. }) = self;
        key.clone()
    }
}

/// The value of one key. The default was never written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Register(pub Option<u64>);

impl Model for Register {
    type Op = Op;
    type Response = Response;

    fn apply(&mut self, op: &Op) -> Response {
        match op {
            Op::Read { .. } => Response::Value(self.0),
            Op::CompareAndSet { expected, .. } if *expected != self.0 => Response::Value(self.0),
            Op::Write { value, .. } | Op::CompareAndSet { value, .. } => {
                self.0 = Some(*value);
                Response::Written
            }
        }
    }
}
