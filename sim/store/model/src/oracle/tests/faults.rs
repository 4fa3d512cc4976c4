//! Points 3, 7 and 12: the harness's own knowledge against what clients heard.

use super::notation::{client, during, node, parse};
use super::points;
use crate::evidence::{Disturbance, Effect, Evidence, Fault, Sample};
use crate::machine::{Machine, NodeNo};

#[test]
fn home_replicas_are_byte_equal_after_healing() {
    let text = "a: put 1 => acked \n z: final => 1";
    assert_eq!(points(&parse(text)), [0; 0]);
    let broken = |change: fn(&mut Evidence)| {
        let mut evidence = parse(text);
        change(&mut evidence);
        points(&evidence)
    };
    assert_eq!(broken(|e| e.finals[0].copies[2].bytes = Some(vec![8])), [3]);
    assert_eq!(broken(|e| e.finals[0].copies[1].bytes = None), [3]);
    let nobody = |e: &mut Evidence| e.finals[0].copies.iter_mut().for_each(|c| c.bytes = None);
    assert_eq!(broken(nobody), [3], "shown, and held by nobody");
    assert_eq!(points(&parse("a: put 1 => acked \n z: final => unknown 503")), [3, 7]);
    let mut never_written = parse("a: get => none \n z: final => none");
    nobody(&mut never_written);
    assert_eq!(points(&never_written), [0; 0]);
}

/// One failed request at 1,000..1,050 ms under some faults.
fn fails(request: &str, faults: &[Disturbance]) -> Vec<u8> {
    let mut evidence = parse(&format!("a: {request} @1000-1050 => unknown 503"));
    evidence.disturbances = faults.to_vec();
    points(&evidence)
}

fn cut(from: Machine, to: Machine) -> Fault {
    Effect::LinkCut.on_link(from, to)
}

/// Recovery takes 100 ms.
#[test]
fn without_a_plan_a_request_succeeds_if_nothing_is_wrong() {
    for (fault, expected) in [
        (during(600, 899, Effect::Down.on(node(1))), &[7][..]),
        (during(600, 900, Effect::Down.on(node(1))), &[]),
        (during(1_050, 1_060, cut(client(1), node(1))), &[]),
        (during(1_051, 1_060, Effect::Down.on(node(1))), &[7]),
        (during(0, 2_000, Effect::ClockWrong.on(node(1))), &[7]),
    ] {
        assert_eq!([fails("get", &[fault]), fails("put 1", &[fault])], [expected; 2], "{fault:?}");
    }
    let mut tight = parse("a: put 1 @1000-1050 => unknown");
    tight.rules.tight = true;
    assert_eq!(points(&tight), [0; 0], "limits may strike at any time");
}

/// The datacenter of n1 and n2 loses all disks while it is cut off from that of n3.
#[test]
fn datacenter_without_its_disks_answers_no_read_before_it_has_asked_another_one() {
    let text = "a: put 1 @0-10 => acked 3/1 \n b: get @1000-1010 => none";
    let mut evidence = parse(text);
    evidence.datacenters = vec![1, 1, 2];
    assert_eq!(points(&evidence), [6]);
    let lost = [1, 2].map(|home| during(500, 900, Effect::Damaged.on(node(home))));
    let is_accused = |cut_until_ms: u64, other: Option<Disturbance>| {
        let links = [1, 2].map(|home| during(400, cut_until_ms, cut(node(home), node(3))));
        let evidence = Evidence {
            disturbances: [&lost[..], &links].concat().into_iter().chain(other).collect(),
            ..evidence.clone()
        };
        !points(&evidence).is_empty()
    };
    assert!(is_accused(1_010, None), "it had to wait for n3");
    assert!(!is_accused(1_009, None), "n3 may have been asked, and never had the write");
    let down = during(0, 2_000, Effect::Down.on(node(3)));
    assert!(!is_accused(1_010, Some(down)), "there is no other to wait for");
}

#[test]
fn only_invalid_requests_are_refused() {
    const NONE: [u8; 0] = [];
    let rows: [(&str, &[u8]); 12] = [
        ("get => refused 400", &[7]),
        ("put 1 => refused 400", &[7]),
        ("put 1 => refused 404", &[7]),
        ("del => refused 413", &[7]),
        ("put 1 => refused 408", &[7]),
        ("put 1 large => refused 413", &NONE),
        ("put 1 large => refused 400", &[7]),
        ("put 1 large => acked", &[12]),
        ("put 1 wrong => refused 400", &NONE),
        ("del wrong => refused 400", &NONE),
        ("del wrong => refused 413", &[7]),
        ("put 1 wrong => acked", &[12]),
    ];
    for (text, expected) in rows {
        let mut evidence = parse(&format!("a: {text}"));
        assert_eq!(points(&evidence), *expected, "{text}");
        // Whatever goes wrong elsewhere, a request is as valid as before; but a body may be slow.
        evidence.disturbances = vec![during(0, 10, Effect::Paused.on(client(1)))];
        let expected = if text.ends_with("408") { &NONE } else { expected };
        assert_eq!(points(&evidence), *expected, "{text}, by a client that stood still");
    }
}

#[test]
fn kinds_of_failure() {
    let heard = |outcome: &str| points(&parse(&format!("a: put 1 @1000-1050 => {outcome}")));
    assert_eq!(heard("refused 429"), [7]);
    assert_eq!(heard("refused 503"), [7]);
    assert_eq!(heard("refused"), [7]);
    assert_eq!(heard("unknown"), [7]);
    assert_eq!(heard("unknown 504"), [7]);
    assert_eq!(heard("refused 409"), [0; 0]);
    let mut hasty = parse("a: put 1 @1000-1050 => unknown");
    hasty.history.ops[0].asked.timeout_ns = 50_000_000;
    assert_eq!(points(&hasty), [0; 0], "no time to answer even when all is well");
    let mut busy = parse("a: put 1 @1000-1130 => unknown");
    busy.history.ops[0].asked.timeout_ns = 130_000_000;
    assert_eq!(points(&busy), [7], "time enough when all is well");
    busy.disturbances = vec![during(0, 2000, Effect::Paused.on(node(3)))];
    assert_eq!(points(&busy), [0; 0], "but not for a failover");
}

#[test]
fn an_answer_comes_soon_where_nothing_is_wrong() {
    const NONE: [u8; 0] = [];
    let judged = |text: &str, faults: &[Disturbance]| {
        let mut evidence = parse(text);
        evidence.rules.answer_ns = 40_000_000;
        evidence.disturbances = faults.to_vec();
        points(&evidence)
    };
    let late = "a: put 1 @1000-1050 => acked";
    assert_eq!(judged("a: put 1 @1000-1040 => acked", &[]), NONE);
    assert_eq!(judged(late, &[]), [7]);
    assert_eq!(judged("a: get @1000-1050 => none", &[]), [7]);
    assert_eq!(judged(late, &[during(850, 899, Effect::Down.on(node(3)))]), [7], "long over");
    assert_eq!(judged(late, &[during(850, 901, Effect::Down.on(node(3)))]), NONE, "still felt");
    assert_eq!(judged(late, &[during(0, 2000, Effect::ClockWrong.on(node(1)))]), [7], "no excuse");
    let with = |times: &str| format!("{late} \n b: get c2 k1 {times} => none");
    assert_eq!(judged(&with("@1010-1020"), &[]), NONE, "it may have waited for the other");
    assert_eq!(judged(&with("@1050-1060"), &[]), [7], "which came later");
}

#[test]
fn gauges_stay_within_bounds() {
    let sample = |at_ns, value| Sample {
        at_ns,
        node: NodeNo(2),
        gauge: "rpc_in_flight".into(),
        value,
        bound: 64,
    };
    let mut evidence = parse("");
    evidence.samples = vec![sample(1, 63), sample(2, 64)];
    assert_eq!(points(&evidence), [0; 0]);
    evidence.samples.extend([sample(3, 65), sample(4, 90), sample(5, 70)]);
    assert_eq!(points(&evidence), [12]);
    let found = super::violations(&evidence);
    assert_eq!(found.len(), 1, "once for each gauge of each node");
    insta::assert_snapshot!(found[0].explanation, @"rpc_in_flight of n2 was over its bound in 3 samples: first 65 at 0.000000s (bound 64), at worst 90 at 0.000000s (bound 64).");
}
