//! Tests of the acceptor, of batches and of the tallies.

use proptest::prelude::*;

use super::command::{Action, Command, Condition, Fate, Outcome, Tags, apply, fate};
use super::tally::{Progress, Response, Tally, is_recovered};
use super::*;
use crate::anti_entropy::verification::{PeerCopy, reconcile_under};
use crate::object::pruning::Pruning;
use crate::policy::Policy;
use crate::quorum::{Need, Slots};
use crate::tombstones::watermark::Watermark;

fn ballot(round: u64) -> Ballot {
    Ballot { round, id: round }
}

fn put(condition: Condition, expires_at_ms: Option<u64>) -> Command {
    Command { condition, action: Action::Put("1".into(), expires_at_ms) }
}

fn run(base: &Object, round: u64, commands: &[Command]) -> (Object, command::Attempt) {
    apply(base, Proposal { ballot: ballot(round), number: 0 }, commands.iter().map(Some), 1_000)
}

fn written(base: &Object, round: u64) -> Object {
    run(base, round, &[put(Condition::default(), None)]).0
}

#[test]
fn acceptor_refuses_ballots_below_its_promise_or_floor() {
    let (promised, nothing) = (Object::promise(ballot(20)), Object::new());
    assert_eq!(vote(&nothing, 19, &promised), Ok(Some(promised.clone())));
    assert_eq!(vote(&nothing, 20, &promised), Err(20));
    assert_eq!(vote(&promised, 0, &promised), Ok(None));
    assert_eq!(vote(&promised, 0, &written(&nothing, 19)), Err(20));
    assert_eq!(vote(&promised, 0, &written(&nothing, 20)), Ok(Some(written(&nothing, 20))));
}

#[test]
fn a_merged_proposal_below_the_promise_is_no_vote() {
    let mut copy = Object::promise(ballot(20));
    assert!(copy.merge(&written(&Object::new(), 10)));
    assert_eq!((copy.version(), copy.register().is_settled()), (10, false));
}

#[test]
fn commands_of_a_batch_see_each_other() {
    let any = Condition { matches: Some(Tags::Any), none_match: None };
    let commands = [
        Command { condition: Condition::default(), action: Action::Renew(5_000) },
        put(any, None),
        put(Condition::is(None), None),
        put(Condition::is(None), None),
        put(Condition::is(Some(10)), None),
        put(Condition::is(Some(10)), None),
        Command { condition: Condition::is(Some(11)), action: Action::Delete },
        put(Condition::is(Some(12)), None),
        put(Condition::is(None), Some(1_000)),
        put(Condition::is(Some(13)), None),
    ];
    let (unmet, done) = (Outcome::Unmet, Outcome::Written);
    let expected = [
        unmet(None),
        unmet(None),
        done(Some(10)),
        unmet(Some(10)),
        done(Some(11)),
        unmet(Some(11)),
        done(None),
        unmet(None),
        done(Some(13)),
        unmet(None),
    ];
    let (object, attempt) = run(&Object::new(), 10, &commands);
    assert_eq!(attempt.outcomes, expected.map(Some));
    assert_eq!((object.version(), object.collectable_at_ms()), (14, Some(0)), "expiry is a write");
}

#[test]
fn a_retry_knows_its_write_until_four_other_ballots_have_written() {
    let (mut object, attempt) = run(&Object::new(), 10, &[put(Condition::default(), None)]);
    let attempts = [attempt];
    assert!(matches!(fate(&written(&Object::new(), 11), &attempts), Fate::Lost));
    for round in 11..15 {
        assert!(matches!(fate(&object, &attempts), Fate::Applied(_)), "before round {round}");
        object = written(&object, round);
    }
    assert!(matches!(fate(&object, &attempts), Fate::Forgotten));
    let later = [run(&object, 20, &[put(Condition::default(), None)]).1];
    assert!(matches!(fate(&object, &later), Fate::Lost));
}

#[test]
fn a_restored_register_is_dropped_only_on_evidence_of_its_delete() {
    let own = written(&Object::new(), 10);
    let others = [PeerCopy { unverified: false, object: None }];
    let kept = |mark: &Watermark| reconcile_under(mark, Policy::Siblings, &own, &others, None).keep;
    let mut mark = Watermark::default();
    mark.add(&Object::promise(ballot(9)), Pruning::default());
    assert_eq!(kept(&mark), own);
    mark.add(&Object::promise(ballot(11)), Pruning::default());
    assert_eq!(kept(&mark), Object::new());
}

#[test]
fn a_round_needs_each_majority() {
    let needs =
        [Need { of: (0..5).collect(), required: 3 }, Need { of: (0..3).collect(), required: 2 }];
    let last = |responses: &[(usize, Response)]| {
        let mut tally = Tally::new(&needs);
        responses.iter().fold(Progress::Waiting, |_, (slot, one)| tally.count(*slot, *one))
    };
    let (vote, stale, absent) = (Response::Vote, Response::Stale, Response::Absent);
    assert_eq!(last(&[(2, vote), (3, vote), (4, vote)]), Progress::Waiting);
    assert_eq!(last(&[(1, vote), (2, vote), (4, vote)]), Progress::Won);
    assert_eq!(last(&[(1, stale), (2, vote), (4, vote)]), Progress::Repeat);
    assert_eq!(last(&[(0, absent), (1, absent)]), Progress::Failed);
}

#[test]
fn a_round_may_be_won_until_too_many_replicas_are_stale_or_absent() {
    let needs = [Need { of: (0..6).collect(), required: 4 }];
    let mut tally = Tally::new(&needs);
    for slot in 0..3 {
        tally.count(slot, Response::Vote);
    }
    assert_eq!(tally.count(3, Response::Stale), Progress::Repeat);
    tally.count(4, Response::Absent);
    assert!(tally.may_win((3..6).collect()));
    assert!(!tally.may_win((0..5).collect()));
    tally.count(5, Response::Stale);
    assert!(!tally.may_win((0..6).collect()));
}

#[test]
fn recovery_needs_a_voter_of_every_majority_or_all_others() {
    let needs = [Need { of: (0..5).collect(), required: 3 }];
    let upto = |last: usize| (1..=last).collect::<Slots>();
    for (copied, voters, expected) in [(2, 2, false), (3, 2, false), (3, 3, true), (4, 0, true)] {
        assert_eq!(is_recovered(&needs, upto(4), upto(copied), upto(voters)), expected);
    }
}

fn registers() -> impl Strategy<Value = Object> {
    (0..4_u64, 0..4_u64).prop_map(|(accepted, promised)| {
        let mut object = (1..=accepted).fold(Object::new(), |base, round| written(&base, round));
        if promised > 0 {
            object.merge(&Object::promise(ballot(promised)));
        }
        object
    })
}

proptest! {
    #[test]
    fn merge_is_a_join(a in registers(), b in registers(), c in registers()) {
        let join = |one: &Object, other: &Object| {
            let mut joined = one.clone();
            assert_eq!(joined.merge(other), joined != *one);
            joined
        };
        prop_assert_eq!(join(&a, &b), join(&b, &a));
        prop_assert_eq!(join(&join(&a, &b), &c), join(&a, &join(&b, &c)));
        prop_assert_eq!(a == b, a.digest() == b.digest());
        prop_assert!(a.to_bytes().len() <= a.size_bytes());
        prop_assert_eq!(Object::from_bytes(&a.to_bytes()), Ok(a));
    }
}
