//! Histories that each check must accept, and those that it must reject.

use std::ops::Range;
use std::time::Duration;

use crate::machine::ClientNo;
use crate::system::describe::check::Outcome::{self, Failed, Ok, Unknown};
use crate::system::describe::check::{Call, Check};

/// The violation in calls with these times, or the numbers of checked and exempt cases.
fn verdict<Op, R>(
    check: impl Check<Op, R>,
    calls: impl IntoIterator<Item = (Range<u64>, Op, Outcome<R>)>,
) -> String {
    let call = |(id, (time, op, outcome)): (u32, (Range<u64>, _, _))| Call {
        id,
        client: ClientNo(1),
        op,
        outcome,
        from_ns: time.start,
        to_ns: time.end,
    };
    let checked = check.check(&(0..).zip(calls).map(call).collect::<Vec<_>>());
    let counts = format!("{} and {}", checked.cases, checked.exempt.values().sum::<u64>());
    checked.violation.map_or(counts, |violation| violation.text)
}

#[test]
fn a_set_keeps_what_was_acked_and_has_nothing_else() {
    use crate::set::{Op::*, Response::*, Set};
    let reading = |op, all: &[u64]| {
        let adds = [(0..1, Add(1), Ok(Added)), (0..1, Add(2), Unknown), (0..1, Add(3), Failed)];
        let read = (2..3, op, Ok(Elements(all.iter().copied().collect())));
        verdict(Set::default(), adds.into_iter().chain([read, (4..5, Add(4), Ok(Added))]))
    };
    assert_eq!(reading(LastRead, &[1]), "1 and 0");
    assert_eq!(reading(LastRead, &[1, 2]), "1 and 0");
    assert_eq!(reading(Read, &[]), "0 and 0");
    assert_eq!(reading(LastRead, &[2]), "the set has lost 1 of 1 acked elements");
    for invented in [3, 4, 5] {
        assert!(reading(Read, &[1, invented]).starts_with(&format!("{invented} is invented")));
    }
}

#[test]
fn a_counter_stays_between_what_was_acked_and_what_was_tried() {
    use crate::counter::{Counter, Op::*, Response::*};
    let accepted = |check, op| {
        let adds = [(0..1, Add(2), Ok(Added)), (0..1, Add(1), Unknown), (0..1, Add(4), Failed)];
        let calls = |value| {
            adds.iter().cloned().chain([(2..4, op, Ok(Value(value))), (3..5, Add(1), Ok(Added))])
        };
        Vec::from_iter((0..9).filter(|value| verdict(check, calls(*value)) == "1 and 0"))
    };
    assert_eq!(accepted(Counter::default(), Read), [2, 3, 4]);
    assert_eq!(accepted(Counter::default().eventual(), Read), [0, 1, 2, 3, 4]);
    assert_eq!(accepted(Counter::default().eventual(), LastRead), [2, 3, 4]);
}

#[test]
fn an_unknown_addition_that_was_read_hides_no_lost_update() {
    use crate::counter::{Counter, Op::*, Response::*};
    let adding = |time| {
        let calls = [
            (0..1, Add(5), Unknown),
            (2..4, Read, Ok(Value(5))),
            (time, Add(5), Ok(Added)),
            (7..8, Read, Ok(Value(5))),
        ];
        verdict(Counter::default(), calls)
    };
    assert_eq!(adding(5..6), "an update is lost: the counter is 5, and must be at least 10");
    assert_eq!(adding(3..6), "0 and 1", "the first read may have seen this one");
}

#[test]
fn a_lock_has_one_owner_until_its_release_or_its_lease_ends() {
    use crate::lock::{Lock, Op::*, Response::*};
    const TWO: &str = "two owners hold the lock at once";
    let grant = |time, owner| (time, Acquire { owner, hold_ms: 1 }, Ok(Granted(None)));
    let releasing = |time, owner, outcome| {
        verdict(
            Lock::default(),
            [grant(0..1, 1), grant(2..5, 2), (time, Release { owner }, outcome)],
        )
    };
    assert_eq!(releasing(4..9, 1, Ok(Released)), "1 and 0");
    assert_eq!(releasing(3..4, 1, Unknown), "1 and 0");
    assert_eq!(releasing(3..4, 1, Failed), TWO);
    assert_eq!(releasing(3..4, 3, Ok(Released)), TWO);
    assert_eq!(releasing(6..7, 1, Ok(Released)), TWO);

    let leased = Lock::default().with_lease(Duration::from_nanos(100));
    assert_eq!(verdict(leased, [grant(0..1, 1), grant(80..90, 2)]), "1 and 0");
    assert_eq!(verdict(leased, [grant(0..1, 1), grant(80..89, 2)]), TWO);
    assert_eq!(verdict(leased, [grant(0..91, 1), grant(80..81, 2)]), "0 and 1");
    assert_eq!(verdict(leased, [grant(0..90, 1), grant(80..81, 2)]), TWO);
}

#[test]
fn a_renewed_lock_is_held_until_its_owner_is_told_of_the_loss() {
    use crate::lock::{Lock, Op::*, Response::*};
    const TWO: &str = "two owners hold the lock at once";
    let at = |ms: u64| ms * 1_000_000..ms * 1_000_000;
    let grant = |ms, owner| (at(ms), Acquire { owner, hold_ms: 1 }, Ok(Granted(None)));
    let release = |owner, outcome| (at(90), Release { owner }, outcome);
    let lock = Lock::default().with_lease(Duration::from_millis(5)).renewed();
    let ending = |first, second| {
        verdict(lock, [grant(10, 1), grant(50, 2), release(1, first), release(2, second)])
    };
    assert_eq!(ending(Ok(Released), Ok(Released)), TWO);
    assert_eq!(ending(Ok(Lost { after_ms: 41 }), Ok(Released)), TWO);
    assert_eq!(ending(Ok(Lost { after_ms: 40 }), Ok(Released)), "1 and 0");
    assert_eq!(ending(Ok(Released), Ok(Lost { after_ms: 1 })), TWO);
    assert_eq!(ending(Ok(Released), Ok(Lost { after_ms: 0 })), "0 and 1");
    assert_eq!(ending(Unknown, Ok(Released)), "0 and 1");
}

#[test]
fn fencing_tokens_grow() {
    use crate::lock::{Lock, Op::*, Response::*};
    let is_wrong = |time, token| {
        let grant =
            |time, owner, token| (time, Acquire { owner, hold_ms: 1 }, Ok(Granted(Some(token))));
        let calls = [grant(0..2, 1, 7), grant(time, 2, token)];
        verdict(Lock::default().with_lease(Duration::ZERO), calls).starts_with("the fencing token")
    };
    assert!(is_wrong(3..4, 6) && is_wrong(3..4, 7) && is_wrong(1..4, 7));
    assert!(!is_wrong(3..4, 8) && !is_wrong(1..4, 6));
}

#[test]
fn a_queue_delivers_each_acked_message() {
    use crate::queue::{Op::*, Queue, Response::*};
    const LOST: &str = "the queue has lost 1 of 2 acked messages";
    let getting = |check, outcomes: &[Outcome<_>], was_empty| {
        let first = [(1, Ok(Done)), (2, Ok(Done)), (3, Failed), (4, Unknown)];
        let first = first.map(|(value, outcome)| (0..1, Enqueue(value), outcome));
        let then = outcomes.iter().map(|outcome| (2..3, Dequeue, outcome.clone()));
        verdict(
            check,
            first.into_iter().chain(then).chain([(4..5, Drain { was_empty }, Ok(Message(None)))]),
        )
    };
    let (plain, got) = (Queue::default(), |value| Ok(Message(Some(value))));
    assert_eq!(getting(plain, &[2, 1, 1, 4].map(got), true), "2 and 0");
    assert_eq!(getting(plain, &[got(1), Failed], true), LOST);
    assert_eq!(getting(plain, &[got(1), Unknown], true), "1 and 1");
    assert_eq!(getting(plain, &[Unknown], true), LOST, "one dequeue takes one message");
    assert_eq!(getting(plain.with_acks(Duration::ZERO), &[got(1), Unknown], true), LOST);
    assert_eq!(getting(plain, &[], false), "0 and 0", "a message may still come back");
    assert!(getting(plain, &[1, 2, 3].map(got), true).starts_with("3 is invented"));
}

#[test]
fn a_set_may_demand_single_and_lasting_elements() {
    use crate::set::{Op::*, Response::*, Set};
    let reading = |check, first: &[u64], last: &[u64]| {
        let adds = [(0..1, Add(1), Unknown), (0..1, Add(2), Unknown), (0..1, Add(2), Unknown)];
        verdict(
            check,
            adds.into_iter().chain([
                (2..3, Read, Ok(Listed(first.into()))),
                (4..5, Read, Ok(Listed(vec![]))),
                (6..7, LastRead, Ok(Listed(last.into()))),
            ]),
        )
    };
    let (usual, durable) = (Set::default(), Set::default().with_durable_reads());
    assert_eq!(reading(usual, &[1], &[]), "0 and 0");
    assert_eq!(reading(durable, &[1], &[1, 2, 2]), "0 and 0");
    assert_eq!(reading(durable, &[1], &[2]), "1 was read, and is then lost");
    assert_eq!(reading(usual, &[1, 2, 1], &[]), "1 is duplicated: the set has it 2 times");
}

#[test]
fn a_read_is_exempt_while_unknown_additions_could_hide_any_other() {
    use crate::counter::{Counter, Op::*, Response::*};
    let reading = |unknown, value| {
        verdict(
            Counter::default(),
            [
                (0..1, Add(5), Ok(Added)),
                (0..1, Add(unknown), Unknown),
                (2..3, Read, Ok(Value(value))),
                (4..5, Read, Ok(Value(value))),
            ],
        )
    };
    assert_eq!([reading(4, 5), reading(5, 5), reading(5, 10)], ["2 and 0", "0 and 2", "1 and 1"]);
    assert!(reading(5, 4).starts_with("an update is lost"));
}

#[test]
fn a_log_has_one_value_at_each_offset_and_readers_miss_none() {
    use crate::log::{Log, Op::*, Response::*};
    let reading = |check, op, records: &[(u64, u64)]| {
        verdict(
            check,
            [
                (0..1, Append(7), Ok(Offset(2))),
                (0..1, Append(8), Unknown),
                (0..1, Append(9), Failed),
                (2..3, op, Ok(Records(records.into()))),
                (2..5, Append(6), Ok(Offset(6))),
            ],
        )
    };
    for (op, records, expected) in [
        (Read { from: 0 }, &[(2, 7), (4, 8), (5, 8)][..], "3 and 0"),
        (Read { from: 0 }, &[], "0 and 0"),
        (Read { from: 3 }, &[(6, 6)], "1 and 0"),
        (Read { from: 2 }, &[(6, 6)], "a reader skips 7, at offset 2"),
        (Read { from: 0 }, &[(2, 7), (7, 8)], "a reader skips 6, at offset 6"),
        (Read { from: 0 }, &[(2, 8)], "offset 2 has two values: 7 and 8"),
        (Read { from: 3 }, &[(2, 7)], "a reader goes back from offset 3 to 2"),
        (Read { from: 0 }, &[(4, 8), (2, 7)], "a reader goes back from offset 5 to 2"),
        (Read { from: 3 }, &[(3, 9)], "9 is invented: no operation can have put it there"),
        (LastRead { from: 2 }, &[], "the log has lost 7, at offset 2"),
        (LastRead { from: 3 }, &[], "0 and 0"),
    ] {
        assert_eq!(reading(Log::default(), op, records), expected);
    }
    let once = |records| reading(Log::default().without_duplicates(), Read { from: 0 }, records);
    assert_eq!(
        [once(&[(2, 7)]), once(&[(2, 7), (3, 7)])],
        ["1 and 0", "7 is duplicated, at offset 3"]
    );
}

#[test]
fn a_queue_may_promise_that_a_message_is_consumed_once() {
    use crate::queue::{Op::*, Queue, Response::*};
    const TWICE: &str = "1 is consumed twice";
    let (got, ack) =
        (|time| (time, Dequeue, Ok(Message(Some(1)))), Ack { value: 1, drains: false });
    let (once, first) = (Queue::default().exactly_once(), (0..1, Enqueue(1), Unknown));
    assert_eq!(verdict(once, [first.clone(), got(2..3), got(2..3)]), TWICE);
    let acking = |one, time, other| {
        verdict(
            once.with_acks(Duration::ZERO),
            [first.clone(), got(2..3), (4..5, ack, one), got(time), (8..9, ack, other)],
        )
    };
    assert_eq!(acking(Ok(Done), 6..7, Unknown), TWICE);
    assert_eq!(acking(Ok(Done), 5..7, Ok(Done)), TWICE);
    assert_eq!(acking(Ok(Done), 5..7, Ok(Rejected)), "0 and 0");
    assert_eq!(acking(Ok(Rejected), 6..7, Ok(Done)), "0 and 0");
    assert_eq!(acking(Unknown, 6..7, Ok(Done)), "0 and 0");
}

#[test]
fn a_queue_may_promise_the_order_of_first_deliveries() {
    use crate::queue::{Op::*, Queue, Response::*};
    const OVERTAKEN: &str = "1 is overtaken by a later message";
    let (plain, got) =
        (Queue::default().ordered(), |time, value| (time, Dequeue, Ok(Message(Some(value)))));
    let getting = |check, first_ns, then: &[_]| {
        let first = [
            (0..first_ns, Enqueue(1), Ok(Done)),
            (0..1, Enqueue(2), Ok(Done)),
            (2..3, Enqueue(3), Ok(Done)),
            got(4..5, 3),
        ];
        verdict(check, first.iter().chain(then).cloned())
    };
    assert_eq!(getting(plain, 1, &[got(6..7, 1)]), OVERTAKEN);
    assert_eq!(getting(plain, 2, &[got(6..7, 1)]), "0 and 0");
    assert_eq!(getting(plain, 1, &[got(5..7, 1), got(8..9, 1)]), "0 and 0");
    let (acked, lost) = (plain.with_acks(Duration::ZERO), |time| (time, Dequeue, Unknown));
    assert_eq!(getting(acked, 1, &[lost(5..6), got(7..8, 1)]), "0 and 1");
    assert_eq!(getting(acked, 1, &[lost(6..7), got(7..8, 1)]), OVERTAKEN);
    assert_eq!(getting(plain, 1, &[lost(5..6), got(7..8, 1)]), OVERTAKEN);
    assert!(
        getting(acked, 1, &[lost(5..6), got(7..8, 1), got(7..8, 2)]).starts_with("2 is overtaken")
    );
}

#[test]
fn a_queue_may_promise_one_consumer_until_its_ack_or_its_lease_ends() {
    use crate::queue::{Op::*, Queue, Response::*};
    const TWO: &str = "two consumers hold 1 at once";
    let check = Queue::default().with_acks(Duration::ZERO).exclusive(Duration::from_nanos(100));
    let got = |time| (time, Dequeue, Ok(Message(Some(1))));
    let holding = |ack_ns, second| {
        verdict(
            check,
            [
                (0..1, Enqueue(1), Ok(Done)),
                got(10..11),
                (ack_ns..ack_ns, Ack { value: 1, drains: false }, Unknown),
                got(second),
            ],
        )
    };
    assert_eq!([holding(50, 20..49), holding(50, 20..50)], [TWO, "0 and 0"]);
    assert_eq!([holding(200, 20..99), holding(200, 20..100)], [TWO, "0 and 0"]);
    assert_eq!([holding(200, 0..90), holding(200, 0..91)], [TWO, "0 and 1"]);
}
