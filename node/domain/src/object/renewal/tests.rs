//! Renewals against writes, against each other, and under the laws of merge.

use proptest::prelude::*;

use super::super::pruning::Pruning;
use super::super::{Content, Sibling, lww};
use super::{CLOCK, Object, Renewal};
use crate::causality::{Actor, CausalContext, Dot, NodeId};
use crate::policy::Policy;

const POLICIES: [Policy; 2] = [Policy::Siblings, Policy::LastWrite];

/// Returns `object` after write number `id`, which replaces all of it and expires at 100.
fn written(policy: Policy, object: &Object, id: u64, content: Content) -> Object {
    let dot = Dot { actor: Actor { node: NodeId(id), epoch: 1 }, counter: 1 };
    let seen = lww::Seen { context: object.context(), newest_ms: object.newest_ms() };
    let written_at_ms = lww::stamp(Some(object), seen, 1, dot);
    let expires_at_ms = (content != Content::Tombstone).then_some(100);
    let mut after = object.clone();
    after.write_under(policy, seen.context, Sibling { dot, content, written_at_ms, expires_at_ms });
    after
}

fn value() -> Content {
    Content::Value("1".into())
}

fn session() -> Object {
    written(Policy::Siblings, &Object::new(), 1, value())
}

fn renewed(object: &Object, now_ms: u64, expires_at_ms: u64) -> Object {
    let mut after = object.clone();
    after.renew(Renewal { expires_at_ms, now_ms, tiebreak: 0 });
    after
}

/// Merges in both orders, which must agree.
fn merged(policy: Policy, a: &Object, b: &Object) -> Object {
    let (mut ab, mut ba) = (a.clone(), b.clone());
    assert_eq!(ab.merge_under(policy, b), ab != *a);
    assert_eq!(ba.merge_under(policy, a), ba != *b);
    assert_eq!(ab, ba);
    ab
}

#[test]
fn write_replaces_a_chain_of_renewals_that_it_has_not_seen() {
    let chain = renewed(&renewed(&session(), 50, 600), 500, 900);
    for policy in POLICIES {
        for content in [Content::Tombstone, value()] {
            let replaced = written(policy, &session(), 2, content);
            let both = merged(policy, &chain, &replaced);
            assert_eq!(both.siblings(), replaced.siblings());
            assert!(!both.is_renewed());
        }
    }
}

#[test]
fn later_renewal_decides_when_the_value_is_collected() {
    let first = renewed(&session(), 50, 600);
    for (case, other, expiry) in [
        ("a replica that missed it", session(), 600),
        ("a later one that shortens", renewed(&session(), 51, 70), 70),
        ("an earlier, longer one", renewed(&session(), 49, 900), 600),
        ("an equal stamp", renewed(&session(), 50, 900), 900),
        ("a successor whose clock is behind", renewed(&first, 10, 70), 70),
    ] {
        assert_ne!(first.digest(), other.digest(), "{case}");
        for policy in POLICIES {
            assert_eq!(merged(policy, &first, &other).collectable_at_ms(), Some(expiry), "{case}");
        }
    }
}

#[test]
fn expired_value_is_not_renewed() {
    assert_eq!(renewed(&session(), 100, 600), session());
}

#[test]
fn each_renewal_advances_one_entry_of_the_context_that_is_never_pruned() {
    let mut object = session();
    for _ in 0..5 {
        let mut next = renewed(&object, 50, 600);
        next.prune(Pruning { actors_max: 0, age_s: 0 });
        assert!(!object.context().covers(next.context()));
        assert_eq!(next.context().len(), 2);
        object = next;
    }
}

#[test]
fn forged_stamp_does_not_freeze_the_lifetime() {
    let mut forged = CausalContext::new();
    forged.add_through(Dot { actor: CLOCK, counter: u64::MAX });
    let mut object = Object::new();
    object.write(&forged, session().siblings()[0].clone());
    let long = renewed(&object, 50, 600);
    let short = renewed(&long, 50, 70);
    assert_eq!(merged(Policy::Siblings, &long, &short), short);
}

proptest! {
    #[test]
    fn merge_obeys_its_laws_and_renewals_change_no_dots(
        steps in prop::collection::vec((0..3_usize, 0..7_usize, 0..4_u64, 2..9_u64), 1..40),
        policy in prop::sample::select(&POLICIES[..]),
    ) {
        let run = |renews: bool| {
            let mut replicas = [session(), session(), Object::new()];
            for (id, &(at, what, now_ms, expiry)) in (2..).zip(&steps) {
                replicas[at] = match what {
                    0..3 => merged(policy, &replicas[at], &replicas[what]),
                    3 => written(policy, &replicas[at], id, value()),
                    4 => written(policy, &replicas[at], id, Content::Tombstone),
                    _ if renews => renewed(&replicas[at], now_ms, expiry),
                    _ => continue,
                };
            }
            replicas
        };
        let merge = |a: &Object, b: &Object| merged(policy, a, b);
        let [a, b, c] = run(true);
        let all = merge(&merge(&a, &b), &c);
        prop_assert_eq!(&all, &merge(&a, &merge(&b, &c)));
        prop_assert_eq!(&all, &merge(&all, &a));
        prop_assert_eq!(a == b, a.digest() == b.digest());
        prop_assert_eq!(&all, &Object::from_bytes(&all.to_bytes()).unwrap());
        prop_assert!(all.to_bytes().len() <= all.size_bytes());
        // Hints are merged without the policy.
        prop_assert_eq!(&all, &merge(&merged(Policy::Siblings, &a, &b), &c));
        let [a, b, c] = run(false);
        let dots = |object: &Object| object.siblings().iter().map(|s| s.dot).collect::<Vec<_>>();
        prop_assert_eq!(dots(&all), dots(&merge(&merge(&a, &b), &c)));
    }
}
