//! What is known without being shown: values that expired, and keys that were deleted and
//! collected.

use starling_domain::causality::{Actor, CausalContext, Dot, NodeId};
use starling_domain::object::{Content, Object, Sibling};

use super::notation::{client, during, node, parse};
use super::points;
use crate::evidence::{Effect, KeyIndex};

const NONE: [u8; 0] = [];

#[test]
fn a_value_with_a_time_to_live_is_shown_until_then_and_not_after() {
    // Clocks may differ by 100 ms.
    for (name, expected, text) in [
        (
            "in time",
            &[][..],
            "a: put 1 t500 @0-5 => acked \n b: get @400-410 => 1 \n z: final => gone",
        ),
        (
            "at once",
            &[6],
            "a: put 1 t500 @0-5 => acked \n b: get @300-310 => none \n z: final @900-910 => gone",
        ),
        ("lost before its time", &[1], "a: put 1 t9000 @0-5 => acked \n z: final => none"),
        (
            "shown late, within what clocks may differ",
            &[],
            "a: put 1 t500 @0-5 => acked \n b: get @590-600 => 1 \n z: final @900-910 => gone",
        ),
        (
            "shown too late",
            &[4],
            "a: put 1 t500 @0-5 => acked \n b: get @610-620 => 1 \n z: final @900-910 => gone",
        ),
        (
            "written again without one",
            &[],
            "a: put 1 t500 @0-5 => acked \n b: put 1 retry a @10-15 => acked \n c: get @700-710 => \
             1 \n z: final @900-910 => 1",
        ),
        (
            "nobody knows whether it was taken, and when",
            &[],
            "a: put 1 t500 @0-5 => unknown \n b: get @610-620 => 1 \n z: final @900-910 => gone",
        ),
        (
            "deleted by nobody",
            &[2, 6],
            "a: put 1 @0-5 => acked \n b: get @610-620 => gone \n z: final @900-910 => 1",
        ),
        (
            "what it replaced stays replaced",
            &[4],
            "a: put 1 => acked \n b: put 2 from a t100 @10-15 => acked \n c: get @300-310 => 1 \n \
             z: final @900-910 => gone",
        ),
    ] {
        let mut text = parse(text);
        // Not about availability: a bad client excuses each failure.
        text.disturbances = vec![during(0, 10_000, Effect::Paused.on(client(1)))];
        let found = points(&text);
        assert_eq!(
            found.iter().filter(|p| expected.contains(p)).count(),
            expected.len(),
            "{name}: {found:?}"
        );
        assert!(found.iter().all(|p| expected.contains(p)), "{name}: {found:?}");
    }
    let mut odd =
        parse("a: put 1 t500 @0-5 => acked \n b: get @610-620 => 1 \n z: final @900-910 => gone");
    odd.disturbances = vec![during(0, 9, Effect::ClockWrong.on(node(1)))];
    assert_eq!(points(&odd), NONE, "by whose clock?");
}

/// A replica that held one write of the key.
fn copy(content: Content, expires_at_ms: Option<u64>) -> Option<Vec<u8>> {
    let dot = Dot { actor: Actor { node: NodeId(1), epoch: 1 }, counter: 1 };
    let mut object = Object::new();
    let written = Sibling { dot, content, written_at_ms: 1, expires_at_ms };
    object.write(&CausalContext::new(), written);
    let mut bytes = Vec::new();
    object.encode(&mut bytes);
    Some(bytes)
}

#[test]
fn tombstone_may_be_left_only_where_nobody_compares() {
    let judge = |content, no_exchanges| {
        let text = "a: del @0-5 => acked \n z: final @200-210 => gone";
        let mut evidence = parse(text);
        evidence.collected = vec![(KeyIndex(0), 50 * 1_000_000)];
        evidence.rules.no_exchanges = no_exchanges;
        evidence.finals[0].copies.iter_mut().for_each(|copy| copy.bytes = None);
        evidence.finals[0].copies[1].bytes = copy(content, None);
        points(&evidence)
    };
    assert_eq!(judge(Content::Tombstone, true), NONE);
    assert_eq!(judge(Content::Tombstone, false), [3]);
    assert_eq!(judge(Content::Value("1".into()), true), [3]);
}

#[test]
fn a_write_that_replaces_all_may_miss_only_a_tombstone_that_was_collected_before() {
    for (collected_ms, shown, is_right) in
        [(50, "2,del", true), (150, "2,del", false), (50, "1,2", false), (50, "2", true)]
    {
        let mut evidence = parse(&format!(
            "a: put 1 @0-5 => acked \n b: del from a @10-15 => acked \n \
             c: put 2 * @100-105 => acked \n z: final @200-210 => {shown}"
        ));
        evidence.collected = vec![(KeyIndex(0), collected_ms * 1_000_000)];
        assert_eq!(points(&evidence).is_empty(), is_right, "{shown}, collected at {collected_ms}");
    }
}

#[test]
fn value_with_an_expiry_may_be_left_only_if_the_final_read_hides_it() {
    let differs = |shown: &str, no_exchanges, collected: &[(KeyIndex, u64)]| {
        let mut evidence =
            parse(&format!("a: put 1 @0-5 => acked \n z: final @200-210 => {shown}"));
        evidence.collected = collected.to_vec();
        evidence.rules.no_exchanges = no_exchanges;
        evidence.finals[0].copies.iter_mut().for_each(|copy| copy.bytes = None);
        evidence.finals[0].copies[1].bytes = copy(Content::Value("1".into()), Some(9));
        points(&evidence).contains(&3)
    };
    let collected = [(KeyIndex(0), 50 * 1_000_000)];
    assert!(!differs("gone", true, &collected));
    assert!(differs("1", true, &collected));
    assert!(differs("gone", false, &collected));
    assert!(differs("gone", true, &[]));
}

#[test]
fn collected_keys_are_not_shown_and_do_not_return() {
    let text = "a: put 1 @0-5 => acked \n b: del from a @10-15 => acked \n c: get @100-110 => none \n z: final @200-210 => none";
    let mut evidence = parse(text);
    for state in &mut evidence.finals {
        state.copies.iter_mut().for_each(|copy| copy.bytes = None);
    }
    assert_eq!(points(&evidence), [1, 6], "no node noted that it was collected");
    evidence.collected = vec![(KeyIndex(0), 150 * 1_000_000)];
    assert_eq!(points(&evidence), [6], "nor before the first read");
    evidence.collected = vec![(KeyIndex(0), 50 * 1_000_000)];
    assert_eq!(points(&evidence), NONE);
    evidence.collected = vec![(KeyIndex(1), 50 * 1_000_000)];
    assert_eq!(points(&evidence), [1, 6], "another key");
    // What no delete had seen is not collected with it.
    let mut beside =
        parse("a: put 1 @0-5 => acked \n b: del @10-15 => acked \n z: final @200-210 => none");
    beside.collected = vec![(KeyIndex(0), 50 * 1_000_000)];
    assert_eq!(points(&beside), [1]);
    let mut back =
        parse("a: put 1 @0-5 => acked \n b: del from a @10-15 => acked \n z: final @200-210 => 1");
    back.collected = vec![(KeyIndex(0), 50 * 1_000_000)];
    assert_eq!(points(&back), [4]);
}
