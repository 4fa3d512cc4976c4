//! Registers whose compare-and-set says only whether it has written, as most services do.

use std::time::Duration;

use starling_harness::register::{self, Op};
use starling_harness::{Model, Outcome, Rng};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Response {
    Value(Option<u64>),
    Written,
    Rejected,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Register(Option<u64>);

impl Model for Register {
    type Op = Op;
    type Response = Response;

    fn apply(&mut self, op: &Op) -> Response {
        let mut inner = register::Register(self.0);
        let response = inner.apply(op);
        self.0 = inner.0;
        match (op, response) {
            (_, register::Response::Written) => Response::Written,
            (Op::CompareAndSet { .. }, _) => Response::Rejected,
            (_, register::Response::Value(value)) => Response::Value(value),
        }
    }
}

/// After half of the reads, a compare-and-set of the value that was read. Values are nearly unique,
/// so one that was drawn beforehand would never succeed. Some wait, so that the value is outdated.
pub(super) fn next(op: &Op, outcome: Outcome<&Response>, rng: &mut Rng) -> Option<(Duration, Op)> {
    let Outcome::Ok(Response::Value(expected @ Some(_))) = outcome else { return None };
    let next =
        Op::CompareAndSet { key: op.key(), expected: *expected, value: rng.within(1, 999_999) };
    rng.chance(50).then(|| (Duration::from_millis(rng.pick(&[0, 0, 5, 200])), next))
}
