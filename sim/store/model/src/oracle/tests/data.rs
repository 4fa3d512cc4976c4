//! Both sides of each exemption that rests on clocks, fallbacks or lost data.

use super::notation::{MS, during, node, parse};
use crate::evidence::Evidence;
use crate::evidence::data::{Clock, Notes, Spread};
use crate::evidence::{Effect, Held, Kept, KeyIndex, Removed, Ring, RingTaken, ValueId, Written};
use crate::machine::NodeNo;
use crate::oracle::judge;

/// A history of five nodes with correct clocks, in which no fallback replied.
fn observed(text: &str) -> Evidence {
    let mut observed = parse(text);
    observed.data.clocks = vec![Clock::default(); 5];
    observed.data.fallback_replies = Some(Notes::default());
    observed
}

/// "violation", or the exemption of a case of the check `name`, or "ok", or "no case".
pub(super) fn verdict(observed: &Evidence, name: &str) -> &'static str {
    let (ledger, _) = judge(observed).unwrap();
    if ledger.violations.iter().any(|found| found.check.name == name) {
        return "violation";
    }
    let case = ledger.cases.keys().rfind(|(check, _)| check.name == name);
    case.map_or("no case", |(_, exemption)| exemption.unwrap_or("ok"))
}

/// Value `value` of key 0 was minted at this node and time.
fn minted(value: u64, node: u32, at_ms: u64) -> Written {
    let (key, node, value) = (KeyIndex(0), NodeNo(node), Some(ValueId(value)));
    Written { key, node, at_ns: at_ms * MS, value, actor: 0, is_hint: false, hinted_ns: None }
}

/// n1 and n2 ack a write at 110 ms. A read at 600 ms misses it, and so does the final read.
fn missed(faults: &[(u64, Effect, u32)]) -> Evidence {
    let mut run = observed(
        "a: put 1 @100-110 => acked \n b: get @600-610 => none \n z: final @900-910 => none",
    );
    let kept = |at| Kept { key: KeyIndex(0), node: NodeNo(at), at_ns: 105 * MS, hinted: false };
    run.kept = Some(vec![kept(1), kept(2)]);
    run.disturbances =
        faults.iter().map(|&(ms, what, at)| during(ms, ms + 20, what.on(node(at)))).collect();
    run
}

#[test]
fn an_earlier_write_wins_only_within_the_skew_of_the_coordinators() {
    for (stepped, by_ms, expected) in [
        (1, 0, "violation"),
        (1, 990, "violation"),
        (1, 1_010, "clock-skew"),
        (2, -1_010, "clock-skew"),
        (2, 5_000, "violation"),
        (3, 5_000, "violation"),
    ] {
        let mut run = observed(
            "a: put 1 @0-5 => acked \n b: put 2 @1000-1005 => acked \n c: get @1100-1105 => 1 \n \
             z: final => 1",
        );
        run.history.keys[0].last_write = true;
        run.writes = vec![minted(1, 1, 2), minted(2, 2, 1_002)];
        run.data.clocks[stepped - 1].step(0, by_ms);
        for check in ["stale-read", "lost-write"] {
            assert_eq!(verdict(&run, check), expected, "{check}: n{stepped} by {by_ms} ms");
        }
    }
}

#[test]
fn a_timestamp_inherits_the_skew_of_earlier_writes() {
    let mut run = observed(
        "a: put 1 @0-5 => acked \n b: put 2 from a @100-105 => acked \n \
         c: put 3 @1000-1005 => acked \n z: final => 2",
    );
    run.history.keys[0].last_write = true;
    run.writes = vec![minted(1, 1, 2), minted(2, 2, 102), minted(3, 3, 1_002)];
    assert_eq!(verdict(&run, "lost-write"), "violation");
    run.data.clocks[0].step(0, 5_000);
    assert_eq!(verdict(&run, "lost-write"), "clock-skew");
    // The last coordinator knew the others. A timestamp below its clock is not believed.
    for (stamps_ms, skew_ms) in [([5_002, 5_003, 5_004], 5_000), ([2, 102, 50], 0)] {
        let report = |ms: i128| Spread {
            minted_ns: 0,
            stamp_ns: Some(ms * i128::from(MS)),
            stored: Vec::new(),
        };
        run.data.spread.insert(KeyIndex(0), stamps_ms.map(report).to_vec());
        run.data.clocks[0] = Clock::default();
        run.data.clocks[0].step(0, skew_ms);
        assert_eq!(verdict(&run, "lost-write"), "violation", "{stamps_ms:?}");
    }
}

#[test]
fn a_timestamp_from_the_future_beats_no_later_quorum_write_that_can_read_it() {
    for (lead_ms, later, paused, expected) in [
        (60_000, "9000-9005", None, "violation"),
        (11_100, "9000-9005", None, "violation"),
        (10_900, "9000-9005", None, "no case"),
        (60_000, "9000-9149", Some(2), "violation"),
        (60_000, "9000-9150", None, "replicas-unread"),
        (60_000, "9000-9005", Some(3), "replicas-unread"),
    ] {
        let mut run = observed(&format!("a: put 1 @1-5 => acked \n b: put 2 @{later} => acked"));
        run.history.keys[0].last_write = true;
        run.writes = vec![minted(1, 1, 2), minted(2, 2, 9_002)];
        run.data.clocks[0].step(0, lead_ms);
        run.data.corrections = Some(Notes::default());
        run.disturbances = vec![during(0, 10_000, Effect::ClockWrong.on(node(1)))];
        run.disturbances.extend(paused.map(|at| during(8_000, 8_900, Effect::Paused.on(node(at)))));
        let report = |ms: i64| {
            let stamp_ns = Some(i128::from(ms) * i128::from(MS));
            Spread { minted_ns: 0, stamp_ns, stored: Vec::new() }
        };
        run.data.spread.insert(KeyIndex(0), [lead_ms + 2, 9_002].map(report).to_vec());
        assert_eq!(verdict(&run, "future-timestamp"), expected, "{lead_ms} {later} {paused:?}");
        run.history.keys[0].fallbacks = vec![NodeNo(4)];
        let expected = if paused.is_some() { "replicas-unread" } else { expected };
        assert_eq!(verdict(&run, "future-timestamp"), expected, "{later} with a fallback");
    }
}

#[test]
fn a_watch_is_not_told_that_an_expired_value_is_unchanged() {
    for (watch, expected) in [
        ("from a ~100 @700-805 => refused 304", "violation"),
        ("from b ~100 @700-805 => refused 304", "violation"),
        ("from b ~100 @700-705 => gone", "ok"),
        ("from b ~100 @300-405 => refused 304", "no case"),
        ("@600-605 => gone \n d: get from c ~100 @700-805 => refused 304", "no case"),
    ] {
        let run = observed(&format!(
            "a: put 1 t500 @0-5 => acked \n b: get @10-15 => 1 \n c: get {watch}"
        ));
        assert_eq!(verdict(&run, "watched-expiry"), expected, "{watch}");
    }
}

#[test]
fn a_wrong_clock_shifts_an_expiry_by_its_skew() {
    for (read, stepped, by_ms, check, expected) in [
        ("@700-705 => 1", 2, -150, "expiry", "violation"),
        ("@700-705 => 1", 2, -250, "expiry", "clock-skew"),
        ("@700-705 => 1", 1, 250, "expiry", "clock-skew"),
        ("@700-705 => 1", 3, -9_000, "expiry", "violation"),
        ("@300-305 => 1", 2, 250, "expiry", "violation"),
        ("@300-305 => gone", 2, 150, "stale-read", "violation"),
        ("@300-305 => gone", 2, 250, "stale-read", "ok"),
    ] {
        let mut run = observed(&format!("a: put 1 t500 @0-5 => acked \n b: get n2 {read}"));
        run.data.clocks[stepped - 1].step(0, by_ms);
        assert_eq!(verdict(&run, check), expected, "{read}: n{stepped} by {by_ms} ms");
    }
    for (ppm, expected) in [(-10_000, "violation"), (-100_000, "clock-skew")] {
        let mut run = observed("a: put 1 t500 @0-5 => acked \n b: get n2 @540-545 => 1");
        run.data.clocks[1].drift(0, ppm);
        assert_eq!(verdict(&run, "expiry"), expected, "{ppm} ppm");
    }
}

#[test]
fn a_write_without_a_response_expires_from_when_it_was_minted() {
    for (at_ms, expected) in [(150, "violation"), (250, "no-response")] {
        let mut run = observed("a: put 1 t500 @0-5 => unknown \n b: get @700-705 => 1");
        run.writes = vec![minted(1, 1, at_ms)];
        assert_eq!(verdict(&run, "expiry"), expected);
    }
}

#[test]
fn a_renewal_is_checked_under_skew_and_after_a_second_write() {
    for (value, ahead_ms, expected) in [
        (Some(2), 4_000, "violation"),
        (Some(2), 4_200, "unknown-expiry"),
        (Some(1), 0, "no case"),
        (None, 0, "unknown-value"),
    ] {
        let mut run = observed(
            "a: put 1 => acked \n b: put 2 from a t500 => acked \n c: patch t5000 => acked \n \
             d: get @900-905 => gone",
        );
        run.data.renewals.get_or_insert_default().add(
            KeyIndex(0),
            NodeNo(1),
            22 * MS,
            value.map(ValueId),
        );
        run.data.clocks[2].step(0, ahead_ms);
        assert_eq!(verdict(&run, "renewal"), expected);
    }
}

#[test]
fn a_sloppy_read_is_fresh_unless_a_fallback_took_part() {
    for (acks, at, at_ms, expected) in [
        ("2", 1, 602, "fallback"),
        ("2", 1, 590, "violation"),
        ("2", 2, 602, "violation"),
        ("2h1", 2, 602, "fallback"),
        ("3h1", 2, 602, "violation"),
    ] {
        let mut run = observed(&format!(
            "a: put 1 => acked \n b: put 2 from a sloppy => acked {acks} \n \
             c: get sloppy @600-610 => 1"
        ));
        run.data.fallback_replies.as_mut().unwrap().add(KeyIndex(0), NodeNo(at), at_ms * MS, ());
        for check in ["stale-read", "resurrection"] {
            assert_eq!(verdict(&run, check), expected, "{check}: {acks}, n{at} at {at_ms} ms");
        }
    }
}

#[test]
fn a_sloppy_delete_removes_a_hinted_value_unless_the_hint_may_be_lost() {
    for (delete, damaged, is_violation) in [
        ("sloppy", None, true),
        ("sloppy", Some(5), true),
        ("sloppy", Some(4), false),
        ("", None, false),
    ] {
        let mut run = observed(&format!(
            "a: put 1 sloppy @100-110 => acked 2h1 \n b: del * {delete} @600-610 => acked \n \
             z: final => 1"
        ));
        let kept =
            |at, hinted| Kept { key: KeyIndex(0), node: NodeNo(at), at_ns: 105 * MS, hinted };
        run.kept = Some(vec![kept(1, false), kept(4, true)]);
        run.disturbances.extend(damaged.map(|at| during(200, 220, Effect::Damaged.on(node(at)))));
        let found = verdict(&run, "resurrection");
        assert_eq!(found == "violation", is_violation, "{delete}, {damaged:?}: {found}");
    }
}

#[test]
fn a_sloppy_delete_may_miss_a_value_only_at_an_old_node_that_counted_a_fallback() {
    for (old, until_ms, has_counted_a_fallback, is_violation) in
        [(1, 700, true, false), (1, 700, false, true), (1, 590, true, true), (2, 700, true, true)]
    {
        let mut run = observed(
            "a: put 1 @100-110 => acked \n b: del * sloppy @600-610 => acked \n z: final => 1",
        );
        run.data.last_release.entry(NodeNo(old)).or_default().push(0..until_ms * MS);
        if has_counted_a_fallback {
            let notes = run.data.fallback_replies.as_mut().unwrap();
            notes.add(KeyIndex(0), NodeNo(1), 602 * MS, ());
        }
        let found = verdict(&run, "resurrection");
        let case = (old, until_ms, has_counted_a_fallback);
        assert_eq!(found == "violation", is_violation, "{case:?}: {found}");
    }
}

#[test]
fn damage_of_the_only_copy_exempts_no_read_before_the_loss_is_accepted() {
    for (what, accepted_ms, old, expected) in [
        (Effect::Damaged, 5_000, None, "violation"),
        (Effect::Damaged, 5_000, Some((1, 300)), "data-lost"),
        (Effect::Damaged, 5_000, Some((1, 90)), "violation"),
        (Effect::Damaged, 5_000, Some((2, 700)), "violation"),
        (Effect::Damaged, 605, None, "data-lost"),
        (Effect::SilentLoss, 5_000, None, "data-lost"),
    ] {
        let mut run = observed("a: put 1 w1 @100-110 => acked \n b: get r1 @600-610 => none");
        run.history.keys[0].homes.truncate(1);
        for op in &mut run.history.ops {
            op.asked.n = 1;
        }
        run.disturbances.push(during(100, 220, what.on(node(1))));
        run.data.losses_accepted_ns = Some(accepted_ms * MS);
        if let Some((old, until_ms)) = old {
            run.data.last_release.entry(NodeNo(old)).or_default().push(0..until_ms * MS);
        }
        assert_eq!(verdict(&run, "stale-read"), expected, "{what:?}, accepted at {accepted_ms} ms");
    }
}

#[test]
fn a_hinted_ack_exempts_no_read_once_enough_replicas_have_the_write() {
    for (delivered_ms, damaged, expected) in
        [(599, 3, "violation"), (600, 3, "fallback"), (599, 2, "fallback")]
    {
        let mut run = observed(
            "a: put 1 => acked \n b: put 2 from a sloppy @100-110 => acked 2h1 \n \
             c: get @600-610 => 1",
        );
        run.disturbances.push(during(700, 800, Effect::Damaged.on(node(damaged))));
        let stored = vec![(NodeNo(1), 102 * MS), (NodeNo(2), delivered_ms * MS)];
        let write = Spread { minted_ns: 102 * MS, stamp_ns: None, stored };
        run.data.spread.insert(KeyIndex(0), vec![write]);
        for check in ["stale-read", "resurrection"] {
            assert_eq!(verdict(&run, check), expected, "{check}: {delivered_ms} ms, n{damaged}");
        }
    }
}

/// A `read` that misses an acked write. It took the reply of `replica` alone at `reply_ms`. The
/// node n3 is removed, and learns of that at 700 ms.
fn read_beside_a_removed_node(read: &str, replica: u32, reply_ms: u64) -> Evidence {
    let mut run =
        observed(&format!("a: put 1 w3 @100-110 => acked \n b: get {read} @600-610 => none"));
    let owners = [1, 2, 4].map(NodeNo).to_vec();
    let holders = vec![owners.iter().map(|owner| vec![*owner]).collect(); 2];
    run.rings.seen = vec![Ring { number: 2, is_closed: true, owners, holders }];
    run.rings.removed = vec![Removed { node: NodeNo(3), from_ns: 90 * MS, heard_ns: 700 * MS }];
    let contacted = run.history.ops[1].node;
    run.data.lone_replies.add(KeyIndex(0), contacted, reply_ms * MS, NodeNo(replica));
    run
}

#[test]
fn a_removed_node_may_answer_only_sloppy_reads_of_one_replica() {
    for (read, heard_ms, expected) in [
        ("n3 r1 sloppy", 700, "sloppy-at-removed-node"),
        ("n5 r1 sloppy", 700, "sloppy-at-removed-node"),
        ("n3 r1 sloppy", 599, "violation"),
        ("n1 r1 sloppy", 700, "violation"),
        ("n3 r2 sloppy", 700, "violation"),
        ("n3 r1", 700, "violation"),
    ] {
        let mut run = read_beside_a_removed_node(read, 3, 605);
        run.rings.removed[0].heard_ns = heard_ms * MS;
        assert_eq!(verdict(&run, "stale-read"), expected, "{read}");
    }
}

#[test]
fn only_a_read_that_took_the_reply_of_the_removed_node_alone_is_exempt() {
    for (read, n_changes) in [("n3 r1 sloppy", false), ("n3 r2 sloppy", true)] {
        for (replica, reply_ms, expected) in
            [(3, 605, "sloppy-at-removed-node"), (1, 605, "violation"), (3, 599, "violation")]
        {
            let mut run = read_beside_a_removed_node(read, replica, reply_ms);
            run.rules.n_changes = n_changes;
            assert_eq!(verdict(&run, "stale-read"), expected, "{read}: n{replica}, {reply_ms} ms");
        }
    }
}

#[test]
fn damage_undoes_only_the_ack_of_its_node_and_only_from_then_on() {
    for (second, lost, stale) in [
        ((300, Effect::Damaged, 2), "data-lost", "data-lost"),
        ((700, Effect::Damaged, 2), "data-lost", "violation"),
        ((300, Effect::Damaged, 1), "violation", "violation"),
        ((300, Effect::Damaged, 3), "violation", "violation"),
        ((300, Effect::Damaged, 4), "violation", "violation"),
        ((300, Effect::Isolated, 2), "violation", "source-unreachable"),
    ] {
        let run = missed(&[(200, Effect::Damaged, 1), second]);
        assert_eq!(
            [verdict(&run, "lost-write"), verdict(&run, "stale-read")],
            [lost, stale],
            "{second:?}"
        );
    }
}

#[test]
fn a_note_of_the_node_alone_undoes_no_ack() {
    for (damaged, has_room, expected) in
        [(2, false, "no-room-to-salvage"), (3, false, "violation"), (2, true, "violation")]
    {
        let mut run = missed(&[(50, Effect::Damaged, damaged), (200, Effect::Damaged, 1)]);
        run.unsalvaged = vec![(KeyIndex(0), NodeNo(2), 300 * MS)];
        run.data.has_room_to_salvage = has_room;
        assert_eq!(verdict(&run, "lost-write"), expected);
    }
}

#[test]
fn a_crash_before_the_sync_undoes_the_ack_of_its_node() {
    for (others, expected) in [
        (&[(119, Effect::Down, 2)][..], "not-synced"),
        (&[(121, Effect::Down, 2)], "violation"),
        (&[(119, Effect::Down, 3)], "violation"),
        (&[(119, Effect::DiskTrouble, 2)], "violation"),
        (&[(119, Effect::DiskTrouble, 2), (130, Effect::Down, 2)], "not-synced"),
        (&[(119, Effect::Paused, 2), (130, Effect::Down, 2)], "not-synced"),
        (&[(121, Effect::Paused, 2), (130, Effect::Down, 2)], "violation"),
    ] {
        let mut run = missed(&[&[(115, Effect::Down, 1)], others].concat());
        assert_eq!(verdict(&run, "lost-write"), "violation", "acks wait for fsync");
        run.rules.sync_always = false;
        assert_eq!(verdict(&run, "lost-write"), expected, "{others:?}");
    }
}

#[test]
fn a_read_after_an_unacked_write_shows_it_unless_a_node_crashed() {
    for (at_ms, expected) in [(300, "never-acked"), (700, "violation")] {
        let mut run =
            observed("a: put 1 => unknown \n b: get => 1 \n c: get from b @600-610 => none");
        run.disturbances = vec![during(at_ms, 800, Effect::Down.on(node(2)))];
        assert_eq!(verdict(&run, "read-after"), expected);
    }
}

#[test]
fn a_write_survives_on_an_intact_replica_that_did_not_ack_it() {
    for (third, fault, expected) in [
        (3, (1_200, Effect::Down, 3), "violation"),
        (3, (1_100, Effect::Down, 3), "data-lost"),
        (3, (800, Effect::Damaged, 3), "data-lost"),
        (4, (1_200, Effect::Down, 3), "data-lost"),
    ] {
        let mut run = missed(&[(200, Effect::Damaged, 1), (300, Effect::Damaged, 2), fault]);
        let write =
            Spread { minted_ns: 102 * MS, stamp_ns: None, stored: vec![(NodeNo(third), 150 * MS)] };
        run.data.spread.insert(KeyIndex(0), vec![write]);
        assert_eq!(verdict(&run, "lost-write"), expected, "n{third}, {fault:?}");
    }
}

#[test]
fn the_ack_of_a_removed_node_is_lost_only_until_the_others_refuse_it() {
    for (taken_ms, expected) in [(90, "violation"), (120, "source-unreachable")] {
        let mut run = missed(&[(300, Effect::Isolated, 2)]);
        run.disturbances.push(during(0, 800, Effect::RolledBack.on(node(1))));
        let owners = [2, 3, 4].map(NodeNo).to_vec();
        let holders = vec![owners.iter().map(|owner| vec![*owner]).collect(); 2];
        run.rings.seen = vec![Ring { number: 2, is_closed: true, owners, holders }];
        run.rings.taken =
            vec![RingTaken { node: NodeNo(2), number: 2, digest: 0, at_ns: taken_ms * MS }];
        run.rings.removed = vec![Removed { node: NodeNo(1), from_ns: 50 * MS, heard_ns: 800 * MS }];
        assert_eq!(verdict(&run, "stale-read"), expected);
    }
}

#[test]
fn a_disaster_exempts_only_the_reads_that_span_it_and_never_the_final_one() {
    for (from_ms, to_ms, expected) in [
        (610, 800, "disaster"),
        (611, 800, "violation"),
        (0, 100, "disaster"),
        (0, 99, "violation"),
    ] {
        let mut run = missed(&[]);
        run.disaster = Some(from_ms * MS..to_ms * MS);
        assert_eq!(verdict(&run, "stale-read"), expected, "{from_ms} to {to_ms}");
        assert_eq!(verdict(&run, "lost-write"), "violation");
    }
}

#[test]
fn a_replica_stays_intact_unless_it_takes_the_ring_that_moves_it_before_a_loss() {
    for (taker, at_ms, expected) in
        [(4, 250, "violation"), (3, 250, "data-lost"), (3, 700, "violation")]
    {
        let mut run = missed(&[(200, Effect::Damaged, 1), (300, Effect::Damaged, 2)]);
        let stored = vec![(NodeNo(3), 150 * MS)];
        let write = Spread { minted_ns: 102 * MS, stamp_ns: None, stored };
        run.data.spread.insert(KeyIndex(0), vec![write]);
        for (number, third) in [(1, 3), (2, 4)] {
            let owners = [1, 2, third].map(NodeNo).to_vec();
            let holders = vec![owners.iter().map(|owner| vec![*owner]).collect(); 2];
            run.rings.seen.push(Ring { number, is_closed: true, owners, holders });
        }
        run.rings.taken =
            vec![RingTaken { node: NodeNo(taker), number: 2, digest: 0, at_ns: at_ms * MS }];
        assert_eq!(verdict(&run, "lost-write"), expected, "n{taker}");
    }
}

#[test]
fn a_removed_node_inherits_an_ack_only_under_an_open_ring() {
    for (number, taken_ms, expected) in
        [(1, 50, "violation"), (2, 50, "data-lost"), (1, 150, "data-lost")]
    {
        let mut run = missed(&[(200, Effect::Damaged, 1)]);
        let [n1, n2, n3, n4] = [1, 2, 3, 4].map(NodeNo);
        for (number, second) in [(1, vec![n2]), (2, vec![n2, n4]), (3, vec![n2])] {
            let holders = vec![vec![vec![n1], second, vec![n3]]; 2];
            let owners = vec![n1, n2, n3];
            run.rings.seen.push(Ring { number, is_closed: number != 2, owners, holders });
        }
        run.rings.taken = vec![
            RingTaken { node: n2, number: 2, digest: 0, at_ns: 40 * MS },
            RingTaken { node: n4, number, digest: 0, at_ns: taken_ms * MS },
        ];
        run.rings.removed = vec![Removed { node: n4, from_ns: 300 * MS, heard_ns: 800 * MS }];
        run.disturbances.push(during(0, 800, Effect::RolledBack.on(node(4))));
        assert_eq!(verdict(&run, "lost-write"), expected, "ring {number} at {taken_ms}");
    }
}

#[test]
fn a_lower_replication_factor_leaves_fewer_copies_to_lose() {
    for (homes, expected) in [(&[1][..], "data-lost"), (&[1, 3], "violation")] {
        let mut run = missed(&[(300, Effect::Damaged, 1)]);
        run.rules.n_changes = true;
        let ring = |number, homes: &[u32]| Ring {
            number,
            is_closed: true,
            owners: [1, 2, 3].map(NodeNo).to_vec(),
            holders: vec![homes.iter().map(|home| vec![NodeNo(*home)]).collect(); 2],
        };
        run.rings.seen = vec![ring(1, &[1, 2, 3]), ring(2, homes)];
        run.rings.taken =
            vec![RingTaken { node: NodeNo(1), number: 2, digest: 0, at_ns: 200 * MS }];
        assert_eq!(verdict(&run, "lost-write"), expected, "{homes:?}");
        run.find_disaster();
        assert_eq!(verdict(&run, "stale-read"), expected.replace("data-lost", "disaster"));
    }
}

#[test]
fn a_lower_replication_factor_may_keep_only_a_copy_that_an_image_lacks() {
    for (homes, stored_ms, lowered_ms, expected) in [
        (&[3][..], Some(1_600), 2_000, "data-lost"),
        (&[3], None, 2_000, "data-lost"),
        (&[3], Some(400), 2_000, "violation"),
        (&[3], None, 1_400, "violation"),
        (&[3, 1], Some(1_600), 2_000, "violation"),
        (&[3, 1, 2], Some(1_600), 2_000, "violation"),
    ] {
        let mut run = observed("a: put 1 @100-110 => acked \n z: final @9000-9010 => none");
        run.kept = missed(&[]).kept.clone();
        run.disturbances = vec![during(1_500, 3_000, Effect::RolledBack.on(node(3)))];
        run.rules.n_changes = true;
        for (number, homes) in [(1, &[3, 1, 2][..]), (2, homes)] {
            let holders = vec![homes.iter().map(|home| vec![NodeNo(*home)]).collect(); 2];
            let owners = [1, 2, 3].map(NodeNo).to_vec();
            run.rings.seen.push(Ring { number, is_closed: true, owners, holders });
        }
        run.rings.taken =
            vec![RingTaken { node: NodeNo(1), number: 2, digest: 0, at_ns: lowered_ms * MS }];
        let stored = Vec::from_iter(stored_ms.map(|ms| (NodeNo(3), ms * MS)));
        let write = Spread { minted_ns: 102 * MS, stamp_ns: None, stored };
        run.data.spread.insert(KeyIndex(0), vec![write]);
        assert_eq!(verdict(&run, "lost-write"), expected, "{homes:?} {stored_ms:?} {lowered_ms}");
    }
}

#[test]
fn a_disk_image_holds_a_replica_again_only_if_it_predates_the_hand_over() {
    for (image_ms, expected) in [(90, "older-image"), (110, "violation")] {
        let mut run = observed("");
        let held = |at, from_ms: u64, to_ms: Option<u64>| Held {
            partition: 0,
            replica: 0,
            node: NodeNo(at),
            from_ns: from_ms * MS,
            to_ns: to_ms.map(|ms| ms * MS),
            is_given: to_ms.is_some(),
        };
        run.rings.held = vec![held(1, 0, Some(100)), held(2, 101, None), held(1, 300, Some(400))];
        run.disturbances = vec![during(image_ms, 200, Effect::SilentLoss.on(node(1)))];
        assert_eq!(verdict(&run, "one-holder"), expected);
    }
}

#[test]
fn a_node_on_an_older_image_may_take_its_replica_back() {
    for (back_ms, expected) in [(301, "ok"), (250, "violation"), (360, "violation")] {
        let mut run = observed("");
        let held = |at, from_ms: u64, to_ms: u64| Held {
            partition: 0,
            replica: 0,
            node: NodeNo(at),
            from_ns: from_ms * MS,
            to_ns: Some(to_ms * MS),
            is_given: true,
        };
        run.rings.held = vec![held(1, 0, 100), held(2, 101, 300), held(1, back_ms, 400)];
        run.rings.cleared =
            vec![crate::evidence::Cleared { partition: 0, node: NodeNo(2), at_ns: 350 * MS }];
        run.disturbances = vec![during(90, 200, Effect::SilentLoss.on(node(1)))];
        assert_eq!(verdict(&run, "hand-over-before-delete"), expected);
    }
}

#[test]
fn a_late_ack_may_count_the_writes_that_have_replaced_its_own() {
    for (second_ms, is_right) in [(40, true), (110, false)] {
        let run = observed(&format!(
            "a: put 1 @0-100 => acked 2/2 \n b: get c2 @10-15 => 1 \n \
             c: put 2 from b c2 @20-25 => acked \n \
             d: put 3 from b c3 @{second_ms}-120 => acked 2/2"
        ));
        assert_eq!(verdict(&run, "sibling-count") != "violation", is_right, "{second_ms}");
    }
}
