//! The checker on small histories, against a search of all orders, and on long ones.

use super::register::{Op, Register, Response};
use super::*;
use crate::dice::{Dice, Die};
use crate::machine::ClientNo;

type Calls = Vec<Call<Op, Response>>;

fn call<Op, R>(at: (u64, u64), op: Op, outcome: Outcome<R>) -> Call<Op, R> {
    Call { id: at.0 as u32, client: ClientNo(1), op, outcome, from_ns: at.0, to_ns: at.1 }
}

fn write(at: (u64, u64), value: u64, outcome: Outcome<Response>) -> Call<Op, Response> {
    call(at, Op::Write { key: "a".to_owned(), value }, outcome)
}

fn read(at: (u64, u64), value: u64) -> Call<Op, Response> {
    call(at, Op::Read { key: "a".to_owned() }, Outcome::Ok(Response::Value(Some(value))))
}

fn check(history: &Calls) -> Checked {
    linearizable(Register::default()).by_key(Op::key).check(history)
}

const WRITTEN: Outcome<Response> = Outcome::Ok(Response::Written);

#[test]
fn a_stale_read_is_the_counterexample() {
    let history = vec![
        write((0, 1), 1, WRITTEN),
        write((2, 9), 2, WRITTEN),
        read((3, 4), 2),
        read((5, 6), 1),
    ];
    let violation = check(&history).violation.unwrap();
    assert_eq!(violation.calls, [3]);
    let notes: Vec<&str> = violation.counterexample.iter().map(|row| &*row.note).collect();
    assert_eq!(notes[1], "number 2 in the order, leaves Register(Some(2))");
    assert_eq!(notes[3], "would get Value(Some(2))");
    assert_eq!(check(&history[..3].to_vec()), Checked { cases: 3, ..Checked::default() });
}

#[test]
fn an_unknown_write_takes_effect_once_and_a_failed_one_never() {
    let with = |outcome, reads: &[u64]| {
        let mut history = vec![write((0, 1), 1, outcome), write((2, 3), 2, WRITTEN)];
        history.extend((4..).step_by(2).zip(reads).map(|(at, value)| read((at, at + 1), *value)));
        check(&history).violation.is_none()
    };
    assert!(with(Outcome::Unknown, &[2, 2]) && with(Outcome::Unknown, &[2, 1, 1]));
    assert!(!with(Outcome::Unknown, &[1, 2]) && !with(Outcome::Failed, &[1]));
}

/// True if some order of the calls that are `left` explains them.
fn has_order(state: Register, left: &[&Call<Op, Response>]) -> bool {
    let known = || left.iter().filter(|call| matches!(call.outcome, Outcome::Ok(_)));
    let Some(first_end) = known().map(|call| call.to_ns).min() else { return true };
    left.iter().enumerate().any(|(at, call)| {
        let mut state = state;
        let fits = [Outcome::Ok(state.apply(&call.op)), Outcome::Unknown].contains(&call.outcome);
        fits && call.from_ns <= first_end
            && has_order(state, &[&left[..at], &left[at + 1..]].concat())
    })
}

/// A correct history of one key, in which each call takes `longest` at most.
fn correct(rng: &mut Die, calls: u64, longest: u64, draw: fn(&mut Die) -> Op) -> Calls {
    let mut state = Register::default();
    let mut history: Calls = (0..calls)
        .map(|at| {
            let op = std::iter::repeat_with(|| draw(rng)).find(|op| op.key() == "a").unwrap();
            let at = (longest + at - rng.within(0, longest), longest + at + rng.within(0, longest));
            let outcome = match rng.within(0, 9) {
                0 => Outcome::Failed,
                1 => Outcome::Unknown,
                2 => (state.apply(&op), Outcome::Unknown).1,
                _ => Outcome::Ok(state.apply(&op)),
            };
            call(at, op, outcome)
        })
        .collect();
    history.sort_by_key(|call| call.from_ns);
    history
}

#[test]
fn verdicts_are_those_of_a_search_of_all_orders() {
    let mut violations = 0;
    for seed in 0..3_000 {
        let mut rng = Dice::new(seed).stream("history", 0, 0);
        let mut history = correct(&mut rng, 8, 3, Op::draw_with_compare);
        let changed = rng.index(history.len());
        history[changed].outcome = Outcome::Ok(Response::Value(Some(rng.within(0, 4))));
        let is_linearizable = has_order(Register::default(), &history.iter().collect::<Vec<_>>());
        assert_eq!(check(&history).violation.is_none(), is_linearizable, "seed {seed}");
        violations += u32::from(!is_linearizable);
    }
    assert!((500..2_800).contains(&violations), "{violations}");
}

#[test]
fn a_long_history_with_many_unknown_outcomes_is_checked_whole() {
    let history = correct(&mut Dice::new(1).stream("history", 0, 0), 600, 2, Op::draw);
    let checked = check(&history);
    assert_eq!((checked.violation, checked.exempt.len()), (None, 0));
    assert!(checked.cases > 350, "{}", checked.cases);
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Log(Vec<u64>);

impl Model for Log {
    type Op = u64;
    type Response = usize;

    fn apply(&mut self, op: &u64) -> usize {
        self.0.push(*op);
        self.0.len()
    }
}

#[test]
fn a_search_that_is_too_long_is_counted_as_exempt() {
    let history = |op: fn(u64) -> u64| {
        let unknown = (0..40).map(|at| call((at, at), op(at), Outcome::Unknown));
        let history: Vec<_> = unknown.chain([call((50, 51), 99, Outcome::Ok(99))]).collect();
        linearizable(Log::default()).check(&history)
    };
    let different = history(|at| at);
    assert_eq!((different.violation, different.exempt["too-many-orders"]), (None, 1));
    assert!(history(|_| 7).violation.is_some(), "equal calls have one order");
}
