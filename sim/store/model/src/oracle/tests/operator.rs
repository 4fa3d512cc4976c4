//! Access tokens, `may-stop`, and the result of ring changes.

use super::notation::{MS, during, node, parse};
use crate::evidence::Evidence;
use crate::evidence::operator::{BucketProbe, MayStop, Placement, Probe, Purpose, Token};
use crate::evidence::{Effect, Ring, RingTaken};
use crate::machine::NodeNo;
use crate::oracle::{Check, judge};
use crate::plan::access::Access;

/// What the check `name` makes of its only case: "ok", "violation", or the exemption.
fn verdict(evidence: &Evidence, name: &str) -> &'static str {
    let (found, _) = judge(evidence).unwrap();
    let cases: Vec<_> = found.cases.iter().filter(|((check, _), _)| check.name == name).collect();
    let [((_, exemption), 1)] = cases[..] else {
        assert_eq!(cases, []);
        return "no case";
    };
    let is_violated = found.violations.iter().any(|found| found.check.name == name);
    if is_violated { "violation" } else { exemption.unwrap_or("ok") }
}

fn probed(token: Token, purpose: Purpose, at_ms: u64, status: u16) -> Evidence {
    let mut evidence = Evidence::default();
    let (start_ns, end_ns) = (at_ms * MS, (at_ms + 1) * MS);
    evidence.operator.access =
        Some(Access { expire_s: 9, revoke_ms: Some(2_000), rotate_ms: Some(0) });
    evidence.operator.probes =
        vec![Probe { node: NodeNo(1), token, purpose, start_ns, end_ns, status }];
    evidence
}

#[test]
fn a_token_has_its_rights_while_it_is_valid() {
    use Purpose::{PutInPrefix, ReadInPrefix, ReadOutsidePrefix, Settings, Status};
    for (token, purpose, at_ms, status, expected) in [
        (Token::Missing, Status, 0, 401, "ok"),
        (Token::Foreign, Status, 0, 200, "violation"),
        (Token::Reader, ReadInPrefix, 0, 404, "ok"),
        (Token::Reader, ReadInPrefix, 0, 403, "violation"),
        (Token::Reader, ReadOutsidePrefix, 0, 404, "violation"),
        (Token::Reader, PutInPrefix, 0, 400, "violation"),
        (Token::Metrics, Settings, 0, 403, "ok"),
        (Token::Revocable, Status, 1_990, 401, "violation"),
        (Token::Revocable, Status, 7_800, 200, "secret-file-reload"),
        (Token::Revocable, Status, 7_801, 200, "violation"),
        (Token::OfFirstSecret, Status, 22_990, 401, "violation"),
        (Token::OfFirstSecret, Status, 28_801, 200, "violation"),
        (Token::Expiring, Status, 8_940, 401, "violation"),
        (Token::Expiring, Status, 9_050, 200, "clock-skew"),
        (Token::Expiring, Status, 9_051, 200, "violation"),
    ] {
        let found = verdict(&probed(token, purpose, at_ms, status), "access-control");
        assert_eq!(found, expected, "{token:?} {purpose:?} at {at_ms} ms");
    }
    for (paused, at_ms, expected) in
        [(1, 8_800, "secret-file-reload"), (1, 8_801, "violation"), (2, 7_801, "violation")]
    {
        let mut evidence = probed(Token::Revocable, Status, at_ms, 200);
        evidence.disturbances = vec![during(1_000, 3_000, Effect::Paused.on(node(paused)))];
        assert_eq!(verdict(&evidence, "access-control"), expected, "n{paused} at {at_ms} ms");
    }
    for (wrong, expected) in [(1, "clock-skew"), (2, "violation")] {
        let mut evidence = probed(Token::Expiring, Status, 20_000, 200);
        evidence.disturbances = vec![during(5, 9, Effect::ClockWrong.on(node(wrong)))];
        assert_eq!(verdict(&evidence, "access-control"), expected);
    }
}

/// The verdict on a run that asks at 20 s whether n3 may stop.
fn stopped(is_yes: bool, change: impl FnOnce(&mut Evidence)) -> &'static str {
    let mut evidence = parse("");
    evidence.datacenters = vec![1; 3];

    let (start_ns, end_ns, back_ns) = (20_000 * MS, 20_001 * MS, is_yes.then_some(25_000 * MS));
    evidence.disturbances.extend(is_yes.then(|| during(20_001, 25_000, Effect::Down.on(node(3)))));
    let operator = &mut evidence.operator;
    (operator.default_need, operator.replicas) = (2, 3);
    operator.may_stops =
        vec![MayStop { node: NodeNo(3), asked: NodeNo(1), start_ns, end_ns, back_ns }];
    change(&mut evidence);
    verdict(&evidence, if is_yes { "may-stop" } else { "may-stop-refusal" })
}

fn down(number: u32, from_ms: u64, to_ms: u64) -> impl FnOnce(&mut Evidence) {
    move |run| run.disturbances.push(during(from_ms, to_ms, Effect::Down.on(node(number))))
}

fn ring_at(at_ms: u64) -> impl FnOnce(&mut Evidence) {
    move |run| {
        let owners: Vec<NodeNo> = NodeNo::first(3).collect();
        let holders = vec![owners.iter().map(|owner| vec![*owner]).collect(); 2];
        run.rings.seen = vec![Ring { number: 2, is_closed: true, owners, holders }];
        run.rings.taken =
            vec![RingTaken { node: NodeNo(1), number: 2, digest: 0, at_ns: at_ms * MS }];
    }
}

#[test]
fn an_approved_stop_leaves_each_key_its_quorum() {
    assert_eq!(stopped(true, down(2, 20_000, 30_000)), "violation");
    assert_eq!(stopped(true, down(2, 20_001, 30_000)), "no case");
    assert_eq!(stopped(true, down(4, 20_000, 30_000)), "no case");
    let one_is_enough = |run: &mut Evidence| {
        run.operator.default_need = 1;
        down(2, 20_000, 30_000)(run);
    };
    assert_eq!(stopped(true, one_is_enough), "no case");
}

#[test]
fn may_stop_says_yes_while_all_is_well() {
    assert_eq!(stopped(false, down(2, 0, 9_999)), "violation");
    assert_eq!(stopped(false, down(2, 0, 10_000)), "no case");
    assert_eq!(stopped(false, ring_at(9_999)), "violation");
    assert_eq!(stopped(false, ring_at(10_000)), "no case");
    assert_eq!(stopped(false, |run| run.operator.default_need = 3), "no case");
    assert_eq!(stopped(false, |run| run.registers.replicas = 2), "no case");
    assert_eq!(stopped(false, |run| run.registers.replicas = 3), "violation");
}

#[test]
fn the_final_ring_is_what_operators_asked_for() {
    let ring = |node, vnodes, zone| [(NodeNo(node), Placement { vnodes, zone })].into();
    let mut evidence = Evidence::default();
    evidence.operator.wanted_ring = ring(1, 8, 1);
    evidence.operator.final_ring = ring(1, 8, 1);
    evidence.operator.final_voters = [NodeNo(1), NodeNo(2)].into();
    assert_eq!(verdict(&evidence, "ring-change"), "violation");
    evidence.operator.final_voters = [NodeNo(1)].into();
    assert_eq!(verdict(&evidence, "ring-change"), "ok");
    for wrong in [ring(2, 8, 1), ring(1, 9, 1), ring(1, 8, 2)] {
        evidence.operator.final_ring = wrong;
        assert_eq!(verdict(&evidence, "ring-change"), "violation");
    }
}

#[test]
fn a_ring_is_forgotten_only_beyond_the_budget_and_with_half_of_its_voters() {
    for (wiped, at_ms, has_budget, expected) in [
        (2, 200, false, "disaster"),
        (2, 201, false, "violation"),
        (1, 100, false, "violation"),
        (2, 100, true, "violation"),
    ] {
        let mut run = parse("");
        ring_at(100)(&mut run);
        run.rings.taken.push(RingTaken { node: NodeNo(2), number: 2, digest: 1, at_ns: 200 * MS });
        run.disturbances =
            (1..=wiped).map(|at| during(0, at_ms, Effect::RolledBack.on(node(at)))).collect();
        run.terms.has_budget = has_budget;
        run.find_disaster();
        let verdict = |run: &Evidence| super::data::verdict(run, "one-ring-per-number");
        assert_eq!(verdict(&run), expected, "{wiped} at {at_ms}");
        run.datacenters = vec![1; 2];
        run.rings.taken.push(RingTaken { node: NodeNo(3), number: 2, digest: 1, at_ns: 400 * MS });
        let mut split = run.clone();
        run.recover(300 * MS, 2, 1);
        assert_eq!(verdict(&run), expected, "the recovered ring may have an old number");
        split.recover(300 * MS, 2, 0);
        assert_eq!(verdict(&split), "violation", "a rival after the recovery");
    }
}

#[test]
fn a_linearizable_bucket_that_was_not_counted_is_an_exempt_case() {
    for lacks_registers in [false, true] {
        let mut evidence = Evidence::default();
        evidence.operator.buckets = Some(BucketProbe { lacks_registers, ..Default::default() });
        let (found, _) = judge(&evidence).unwrap();
        let is_exempt = |(check, reason): &(Check, _)| {
            check.name == "bucket-count" && *reason == Some("short-timeout")
        };
        assert_eq!(found.cases.keys().any(is_exempt), lacks_registers);
        assert!(found.violations.iter().any(|found| found.check.name == "bucket-count"));
    }
}
