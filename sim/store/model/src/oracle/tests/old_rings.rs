//! Both sides of what a node on a replaced directory may not know.

use super::data::verdict;
use super::notation::{MS, during, node};
use super::{availability, membership};
use crate::evidence::Evidence;
use crate::evidence::{
    Cleared, Effect, Held, Hints, KeyIndex, Note, Noted, Removed, Ring, RingTaken,
};
use crate::machine::NodeNo;

/// At 50 ms, the nodes `informed` take a ring in which n4 and n5 replace n1 and n3. All run the
/// last release, which acts on any ring that it finds.
fn changed(requests: &str, informed: &[u32]) -> Evidence {
    let mut run = availability::run(requests).0;
    let ring = |number, homes: [u32; 3]| Ring {
        number,
        is_closed: true,
        owners: homes.map(NodeNo).to_vec(),
        holders: vec![homes.map(|at| vec![NodeNo(at)]).to_vec(); 2],
    };
    run.rings.seen = vec![ring(1, [1, 2, 3]), ring(2, [4, 2, 5])];
    let taken = |at: &u32| RingTaken { node: NodeNo(*at), number: 2, digest: 0, at_ns: 50 * MS };
    run.rings.taken = informed.iter().map(taken).collect();
    run.data.last_release =
        NodeNo::first(6).map(|at| (at, Vec::from_iter(Some(0..u64::MAX)))).collect();
    run
}

fn held(at: u32, from_ms: u64, to_ms: Option<u64>) -> Held {
    let (node, from_ns, to_ns) = (NodeNo(at), from_ms * MS, to_ms.map(|ms| ms * MS));
    Held { partition: 0, replica: 0, node, from_ns, to_ns, is_given: false }
}

/// The node `at` gets a datagram from the process of `from` that started at 100 ms.
fn heard(at: u32, from: u32, ring: u64, at_ms: u64) -> Note {
    let what = Noted::RingHeard { ring, from: NodeNo(from), start_ns: 100 * MS };
    Note { at_ns: at_ms * MS, node: NodeNo(at), what }
}

#[test]
fn an_image_may_hold_what_another_node_took_later_but_not_to_the_end() {
    for (image_ms, to_ms, expected) in
        [(100, Some(400), "older-image"), (102, Some(400), "violation"), (100, None, "violation")]
    {
        let mut run = changed("", &[]);
        run.rings.held = vec![held(4, 101, None), held(1, 300, to_ms)];
        run.disturbances = vec![during(image_ms, 200, Effect::SilentLoss.on(node(1)))];
        assert_eq!(verdict(&run, "one-holder"), expected);
    }
}

#[test]
fn an_empty_node_must_fetch_a_ring_that_it_has_heard_of() {
    for (note, to_ms, expected) in [
        (heard(1, 2, 2, 2_000), Some(5_400), "violation"),
        (heard(1, 2, 2, 2_001), Some(5_400), "ring-unheard"),
        (heard(1, 2, 2, 2_001), None, "violation"),
        (heard(1, 2, 2, 199), Some(5_400), "ring-unheard"),
        (heard(1, 3, 1, 2_000), Some(5_400), "ring-unheard"),
        (heard(3, 2, 2, 2_000), Some(5_400), "ring-unheard"),
    ] {
        let mut run = changed("", &[2]);
        run.rings.held = vec![held(4, 101, None), held(1, 5_000, to_ms)];
        run.disturbances = vec![during(0, 200, Effect::RolledBack.on(node(1)))];
        run.notes = vec![note];
        assert_eq!(verdict(&run, "one-holder"), expected, "{note:?}");
        let taken = |at, number| RingTaken { node: NodeNo(at), number, digest: 0, at_ns: 300 * MS };
        run.rings.taken.extend([taken(1, 2), taken(2, 3)]);
        assert_eq!(verdict(&run, "one-holder"), "violation", "it had caught up");
    }
}

#[test]
fn only_a_node_that_cannot_tell_may_act_on_an_old_ring() {
    let noted = |at, what| Note { at_ns: 300 * MS, node: NodeNo(at), what };
    for (image_ms, notes, expected) in [
        (0, vec![], "violation"),
        (0, vec![noted(3, Noted::FirstRingBuilt)], "ring-unheard"),
        (150, vec![], "ring-unheard"),
        (150, vec![noted(1, Noted::FoundOld)], "violation"),
        (150, vec![noted(3, Noted::FoundOld)], "ring-unheard"),
    ] {
        let mut run = changed("", &[2]);
        run.data.last_release.clear();
        run.rings.held = vec![held(4, 101, None), held(1, 5_000, Some(5_400))];
        run.disturbances = vec![during(image_ms, 200, Effect::RolledBack.on(node(1)))];
        run.notes = notes;
        assert_eq!(verdict(&run, "one-holder"), expected, "{image_ms} {:?}", run.notes);
    }
}

#[test]
fn a_hand_over_binds_only_the_directory_that_began_it() {
    for (wiped_ms, expected) in [(40, "violation"), (200, "no case"), (301, "violation")] {
        let mut run = changed("", &[]);
        run.rings.held = vec![Held { is_given: true, ..held(1, 60, Some(100)) }];
        run.rings.cleared = vec![Cleared { partition: 0, node: NodeNo(1), at_ns: 300 * MS }];
        run.disturbances = vec![during(0, wiped_ms, Effect::RolledBack.on(node(1)))];
        assert_eq!(verdict(&run, "hand-over-before-delete"), expected);
    }
}

#[test]
fn a_replica_is_not_given_away_if_its_holder_finds_that_it_runs_on_an_image() {
    for (restored, finder, at_ms, expected) in [
        (1, 1, 60, "older-image"),
        (1, 1, 100, "older-image"),
        (1, 1, 59, "violation"),
        (1, 1, 101, "violation"),
        (1, 2, 80, "violation"),
        (2, 1, 80, "violation"),
    ] {
        let mut run = changed("", &[]);
        run.rings.held = vec![Held { is_given: true, ..held(1, 60, Some(100)) }];
        run.rings.cleared = vec![Cleared { partition: 0, node: NodeNo(1), at_ns: 300 * MS }];
        run.notes = vec![Note { at_ns: at_ms * MS, node: NodeNo(finder), what: Noted::FoundOld }];
        run.disturbances = vec![during(10, 20, Effect::RolledBack.on(node(restored)))];
        assert_eq!(verdict(&run, "hand-over-before-delete"), expected, "n{finder} at {at_ms}");
    }
}

#[test]
fn a_node_may_take_a_replica_until_it_hears_of_its_removal() {
    for (taken_ms, expected) in [(101, "ok"), (301, "violation")] {
        let mut run = changed("", &[]);
        let given = Held { is_given: true, ..held(1, 60, Some(100)) };
        run.rings.held = vec![given, held(3, taken_ms, Some(400))];
        run.rings.cleared = vec![Cleared { partition: 0, node: NodeNo(1), at_ns: 300 * MS }];
        run.rings.removed = vec![Removed { node: NodeNo(3), from_ns: 50 * MS, heard_ns: 400 * MS }];
        assert_eq!(verdict(&run, "hand-over-before-delete"), expected);
    }
}

#[test]
fn quorums_of_two_rings_may_miss_each_other_only_while_the_newer_one_is_hidden() {
    for (writer, reader) in [(2, 1), (1, 2)] {
        for (wiped, cut_until_ms, expected) in
            [(3, 9_000, "ring-unheard"), (3, 5_000, "violation"), (6, 9_000, "violation")]
        {
            let requests = format!(
                "a: put 1 n{writer} @9000-9005 => acked \n b: get from a n{reader} @9010-9015 => none"
            );
            let mut run = changed(&requests, &[2, 3]);
            run.disturbances = vec![
                during(0, 200, Effect::RolledBack.on(node(wiped))),
                during(100, cut_until_ms, Effect::LinkCut.on_link(node(2), node(wiped))),
            ];
            run.notes = vec![heard(wiped, 2, 2, 300)];
            for check in ["stale-read", "read-after"] {
                assert_eq!(
                    verdict(&run, check),
                    expected,
                    "{check}: n{wiped} until {cut_until_ms}"
                );
            }
        }
    }
}

#[test]
fn a_node_listens_before_it_builds_the_first_ring() {
    let own = |at_ms, what| Note { at_ns: at_ms * MS, node: NodeNo(1), what };
    let all_respond = (2..=6).map(|from| heard(1, from, 0, 10)).collect();
    for (gossip, built_ms, expected) in [
        (vec![], 900, "ok"),
        (vec![heard(1, 3, 0, 10)], 899, "violation"),
        (all_respond, 11, "ok"),
        (vec![heard(1, 2, 2, 10)], 2_009, "violation"),
        (vec![heard(1, 2, 2, 10)], 2_010, "ok"),
    ] {
        let (start, end) = (own(0, Noted::Started), own(built_ms, Noted::FirstRingBuilt));
        let run = gossiping([vec![start], gossip, vec![end]].concat());
        assert_eq!(verdict(&run, "listen-before-founding"), expected, "{built_ms}");
    }
    let mut run = gossiping(vec![own(0, Noted::Started), own(9_000, Noted::FirstRingBuilt)]);
    run.data.last_release.clear();
    assert_eq!(verdict(&run, "listen-before-founding"), "violation");
}

fn gossiping(notes: Vec<Note>) -> Evidence {
    let mut run = changed("", &[2]);
    run.membership = membership::cluster(3, &[], "").membership;
    run.membership.as_mut().unwrap().interval_ns = 1_000 * MS;
    run.notes = notes;
    run
}

#[test]
fn a_process_tells_the_ring_of_its_directory() {
    for (from, ring, expected) in [(2, 2, "ok"), (2, 0, "violation"), (3, 0, "ok")] {
        assert_eq!(verdict(&gossiping(vec![heard(1, from, ring, 200)]), "ring-told"), expected);
    }
}

#[test]
fn a_node_asks_the_replicas_of_the_ring_in_its_directory() {
    for (image_ms, expected) in [(50, "ok"), (51, "violation")] {
        let mut run = changed("a: get n3 @9000-9005 => none", &[2, 3]);
        run.hints = Some(Hints::default());
        run.disturbances = vec![during(image_ms, 200, Effect::SilentLoss.on(node(3)))];
        run.disturbances.extend([2, 4, 5].map(|at| during(100, 20_000, Effect::Down.on(node(at)))));
        assert_eq!(verdict(&run, "not-found"), expected);
    }
}

#[test]
fn a_replaced_directory_gives_a_moved_replica_up_after_15_s_without_faults() {
    for (image_ms, exemption) in [(100, "older-image"), (0, "ring-unheard")] {
        for (to_ms, expected) in [(16_999, exemption), (17_000, "violation")] {
            let mut run = changed("", &[4]);
            run.rings.held = vec![held(4, 101, None), held(1, 300, Some(to_ms))];
            run.disturbances = vec![
                during(image_ms, 200, Effect::SilentLoss.on(node(1))),
                during(1_000, 2_000, Effect::Isolated.on(node(1))),
                during(3_000, 9_000, Effect::Down.on(node(2))),
                during(3_000, 9_000, Effect::LinkCut.on_link(node(1), node(3))),
            ];
            assert_eq!(verdict(&run, "one-holder"), expected);
        }
    }
}

#[test]
fn a_write_under_a_hidden_ring_is_read_after_15_s_without_faults() {
    for (read_ms, expected) in [(24_999, "ring-unheard"), (25_000, "violation")] {
        let requests =
            format!("a: put 1 n1 @9000-9005 => acked \n b: get from a n2 @{read_ms}-25005 => none");
        let mut run = changed(&requests, &[2, 3]);
        run.disturbances = vec![
            during(0, 200, Effect::RolledBack.on(node(3))),
            during(100, 10_000, Effect::LinkCut.on_link(node(2), node(3))),
        ];
        assert_eq!(verdict(&run, "stale-read"), expected);
    }
}

#[test]
fn a_request_meets_old_holders_only_through_a_directory_from_before_the_change() {
    for (image_ms, holders) in [(50, &[NodeNo(1), NodeNo(4)][..]), (51, &[NodeNo(4)])] {
        let mut run = changed("", &[2]);
        run.disturbances = vec![during(image_ms, 200, Effect::RolledBack.on(node(2)))];
        assert_eq!(run.holders(KeyIndex(0), NodeNo(2), 300 * MS, 400 * MS)[0], holders);
    }
}

#[test]
fn an_empty_node_must_hear_of_the_ring_within_15_s_without_faults() {
    for (taken_ms, expected) in [(15_199, "ring-unheard"), (15_200, "violation")] {
        let mut run = changed("", &[2]);
        run.rings.held = vec![held(4, 101, None), held(1, taken_ms, Some(15_400))];
        run.disturbances = vec![during(0, 200, Effect::RolledBack.on(node(1)))];
        assert_eq!(verdict(&run, "one-holder"), expected);
    }
}

#[test]
fn an_image_must_be_recognized_only_if_a_live_peer_has_heard_of_a_later_write() {
    let own = |at_ms, what| Note { at_ns: at_ms * MS, node: NodeNo(1), what };
    for (written_ms, down, is_found, expected) in [
        (18_500, &[3, 4, 5][..], false, "violation"),
        (18_500, &[3, 4, 5], true, "ok"),
        (18_501, &[3, 4, 5], false, "no case"),
        (18_500, &[2, 3, 4, 5], false, "no case"),
    ] {
        let mut run = availability::run("").0;
        run.disturbances = vec![during(1_000, 20_000, Effect::SilentLoss.on(node(1)))];
        for at in down {
            run.disturbances.push(during(500, 30_000, Effect::Down.on(node(*at))));
        }
        run.notes = vec![
            own(written_ms - 1, Noted::BatchBegun(5)),
            own(written_ms, Noted::BatchWritten(5)),
            own(written_ms + 1, Noted::Acked { batch: 5, is_handed_over: false }),
            own(20_000, Noted::Started),
        ];
        if is_found {
            run.notes.push(own(20_005, Noted::FoundOld));
        }
        run.notes.push(own(20_010, Noted::WitnessesAsked));
        assert_eq!(verdict(&run, "image-recognized"), expected, "{written_ms} {down:?}");
    }
}
