//! What nodes did, step by step: each rule with a short history that keeps it and one that breaks
//! it.

use super::notation::{MS, during, node, parse};
use super::points;
use crate::evidence::network::Incident;
use crate::evidence::{
    Belief, Disturbance, Effect, Ending, Evidence, Health, HintChange, Kept, KeyIndex, Membership,
    Note, Noted, Process, ValueId, Vote, Written,
};
use crate::machine::NodeNo;
use crate::oracle::judge;

const NONE: [u8; 0] = [];
const KEY: KeyIndex = KeyIndex(0);

/// Steps, one a millisecond, from 1 s on.
fn with(steps: &[(u32, Noted)]) -> Evidence {
    let step = |(at, (node, what)): (usize, &(u32, Noted))| Note {
        at_ns: (1_000 + at as u64) * MS,
        node: NodeNo(*node),
        what: *what,
    };
    Evidence { notes: steps.iter().enumerate().map(step).collect(), ..parse("") }
}

fn judged(steps: &[(u32, Noted)]) -> Vec<u8> {
    points(&with(steps))
}

#[test]
fn an_ack_comes_after_the_sync_of_its_batch() {
    let ack = |batch| (1, Noted::Acked { batch, is_handed_over: false });
    let (begin, end) = ((1, Noted::BatchBegun(7)), (1, Noted::BatchWritten(7)));
    let (start, sync) = ((1, Noted::Started), (1, Noted::FileSynced));
    assert_eq!(judged(&[start, begin, sync, end, ack(7)]), NONE);
    assert_eq!(judged(&[start, ack(3), begin, sync, end]), NONE, "it was there before the start");
    assert_eq!(judged(&[start, sync, begin, ack(7), sync, end]), [11]);
    assert_eq!(judged(&[start, ack(7), begin, sync, end]), [11]);
    assert_eq!(
        judged(&[start, begin, (2, Noted::FileSynced), ack(7)]),
        [11],
        "another node synced"
    );
}

#[test]
fn under_an_interval_an_ack_waits_for_no_sync_but_the_log_hurries() {
    let with_gap = |gap: u64, busy: bool, handed_over| {
        let mut steps = vec![
            (1, Noted::BatchBegun(6)),
            (1, Noted::BatchWritten(6)),
            (1, Noted::Acked { batch: 7, is_handed_over: handed_over }),
            (1, Noted::BatchBegun(7)),
        ];
        if busy {
            steps.swap(1, 2);
        }
        let mut evidence = with(&steps);
        evidence.rules.sync_always = false;
        evidence.notes[3].at_ns += gap * MS;
        if busy {
            evidence.notes[2].at_ns += gap * MS;
        }
        evidence
    };
    assert_eq!(points(&with_gap(5, false, false)), NONE);
    assert_eq!(points(&with_gap(30, true, false)), NONE, "the log wrote another batch");
    assert_eq!(points(&with_gap(30, false, false)), [11]);
    assert_eq!(points(&with_gap(5, false, true)), [11], "the only other copy is dropped");
    let mut paused = with_gap(30, false, false);
    paused.disturbances = vec![during(1_003, 1_020, Effect::Paused.on(node(1)))];
    assert_eq!(points(&paused), NONE);
}

#[test]
fn a_vote_is_synced_and_a_majority_decides() {
    let (ask, sync) = ((1, Noted::VoteBegun), (1, Noted::FileSynced));
    let accept = |node| (node, Noted::Voted { after: 4, vote: Vote::Accepted });
    assert_eq!(judged(&[ask, sync, accept(1)]), NONE);
    assert_eq!(judged(&[sync, ask, accept(1)]), [10]);
    let decided = |nodes: &[u32], voters| {
        let votes = nodes.iter().flat_map(|node| [(*node, Noted::FileSynced), accept(*node)]);
        judged(&votes.chain([(1, Noted::Decided { after: 4, voters })]).collect::<Vec<_>>())
    };
    assert_eq!(decided(&[1, 2], 3), NONE);
    assert_eq!(decided(&[1, 2], 4), [10]);
    assert_eq!(decided(&[1, 1], 2), [10], "one node votes twice");
    let lost = |node| (node, Noted::Voted { after: 4, vote: Vote::Lost });
    let beside_lost = |voters| {
        judged(&[sync, accept(1), lost(2), lost(3), (1, Noted::Decided { after: 4, voters })])
    };
    assert_eq!(beside_lost(2), NONE);
    assert_eq!(beside_lost(3), [10], "the lost voters may have been a majority");
}

#[test]
fn a_hint_ends_when_all_of_it_has_arrived() {
    let owner = NodeNo(2);
    let send = (4, Noted::LocalHintSent { key: KEY, owner });
    let grow = (4, Noted::LocalHintGrown { key: KEY, owner });
    let end = |how| (4, Noted::LocalHintEnded { key: KEY, owner, how });
    let took = |node| (node, Noted::HintTaken(KEY));
    let delivered = end(HintChange::Delivered);
    assert_eq!(judged(&[grow, send, took(2), delivered]), NONE);
    assert_eq!(judged(&[grow, send, grow, took(2), delivered]), [9]);
    assert_eq!(judged(&[grow, send, took(3), delivered]), [9], "another node took it");
    let expired = end(HintChange::Expired);
    assert_eq!(judged(&[grow, send, took(1), took(3), expired]), NONE);
    assert_eq!(judged(&[grow, send, took(1), expired, took(3)]), [9]);
}

#[test]
fn a_copy_counts_when_it_was_compared_with_all_that_are_up() {
    let verified = |with: &[u32], up_ms: u64| {
        let compare = |with: &u32| (1, Noted::KeyCompared { key: KEY, with: NodeNo(*with) });
        let steps = [(1, Noted::Started)].into_iter().chain(with.iter().map(compare));
        let mut evidence = with_steps_until_verified(steps.collect());
        let up = |subject| Belief {
            observer: NodeNo(1),
            subject: NodeNo(subject),
            at_ns: up_ms * MS,
            state: Health::Up,
        };
        let beliefs = vec![up(2), up(3)];
        evidence.membership = Some(Membership { beliefs, members: 3, ..Membership::default() });
        points(&evidence)
    };
    assert_eq!(verified(&[2, 3], 1_500), NONE);
    assert_eq!(verified(&[2], 1_500), [6]);
    assert_eq!(verified(&[2], 9_001), NONE, "n3 comes back after the decision");
    assert_eq!(
        judged(&[(1, Noted::Started), (1, Noted::FolderDistrusted), (1, Noted::IdRenewed)]),
        NONE
    );
    assert_eq!(
        judged(&[(1, Noted::FolderDistrusted), (1, Noted::Started), (1, Noted::IdRenewed)]),
        [6]
    );
}

/// n1 starts at 1 s, does these steps, and decides at 9 s that its copy counts.
fn with_steps_until_verified(mut steps: Vec<(u32, Noted)>) -> Evidence {
    steps.push((1, Noted::KeyVerified(KEY)));
    let mut evidence = with(&steps);
    evidence.notes.last_mut().unwrap().at_ns = 9_000 * MS;
    evidence
}

#[test]
fn a_replica_goes_to_a_node_with_an_equal_copy() {
    let want = (2, Noted::ReplicaWanted { partition: 5, root: 77 });
    let give = |root| (1, Noted::HandOverBegun { partition: 5, root });
    assert_eq!(judged(&[want, give(77)]), NONE);
    assert_eq!(judged(&[want, give(78)]), [10]);
}

#[test]
fn requests_find_a_replica_that_has_not_moved() {
    let asked = |nodes: [u64; 4]| {
        with(&nodes.map(|at| (1, Noted::Missed { question: 5, partition: 0, at })))
    };
    assert_eq!(points(&asked([3, 2, 3, 2])), NONE);
    assert_eq!(points(&asked([3, 3, 3, 3])), [7]);
}

#[test]
fn a_node_notices_its_pauses_and_what_it_has_just_heard() {
    let judge = |steps: &[(u32, Noted)]| {
        let mut evidence = with(steps);
        let process = |node| Process { node: NodeNo(node), start_ns: 0, end: None };
        evidence.membership = Some(Membership {
            processes: vec![process(1), process(2)],
            members: 2,
            end_ns: 9_000 * MS,
            down_within_ns: 20_000 * MS,
            interval_ns: 100 * MS,
            ..Membership::default()
        });
        evidence.disturbances = vec![during(400, 999, Effect::Paused.on(node(1)))];
        points(&evidence)
    };
    let notice = (1, Noted::PauseNoticed);
    let down = |silent_ms| Noted::TakenForDown { member: NodeNo(2), silent_ns: silent_ms * MS };
    assert_eq!(judge(&[notice, (1, down(200))]), NONE);
    assert_eq!(judge(&[(2, Noted::PauseNoticed)]), [8]);
    assert_eq!(judge(&[notice, (1, down(150))]), [8]);
}

#[test]
fn a_process_that_is_starting_need_not_notice_a_pause() {
    // Gossip must have run for two intervals when the pause begins.
    for (starting_ms, is_exempt) in [(200, true), (199, false)] {
        let mut evidence = with(&[(2, Noted::PauseNoticed)]);
        evidence.membership = Some(Membership {
            processes: [1, 2].map(|n| Process { node: NodeNo(n), start_ns: 0, end: None }).into(),
            members: 2,
            end_ns: 9_000 * MS,
            down_within_ns: 20_000 * MS,
            interval_ns: 100 * MS,
            ..Membership::default()
        });
        evidence.disturbances = vec![during(400, 999, Effect::Paused.on(node(1)))];
        evidence.network.add(Incident::Starting(NodeNo(1)), 0, starting_ms * MS);
        let (found, _) = judge(&evidence).unwrap();
        assert_eq!(found.violations.is_empty(), is_exempt);
        assert_eq!(found.cases_of("own-pause-noticed", Some("node-fault")), u64::from(is_exempt));
    }
}

#[test]
fn a_goodbye_is_heard() {
    let judge = |heard: bool, others: u32| {
        let mut evidence = with(&[(1, Noted::Started)]);
        let process = |number| Process { node: NodeNo(number), start_ns: 0, end: None };
        let mut processes: Vec<Process> = (1..=1 + others).map(process).collect();
        processes[0].end = Some((1_200 * MS, Ending::Exit));
        let belief = |observer, at_ms, state| Belief {
            observer: NodeNo(observer),
            subject: NodeNo(1),
            at_ns: at_ms * MS,
            state,
        };
        let mut beliefs: Vec<Belief> =
            (2..=1 + others).map(|at| belief(at, 100, Health::Up)).collect();
        for other in 2..=1 + others {
            beliefs.push(Belief { subject: NodeNo(other), ..belief(1, 100, Health::Up) });
        }
        if heard {
            beliefs.push(belief(2, 1_010, Health::Stopped));
        }
        evidence.membership = Some(Membership {
            processes,
            beliefs,
            members: 1 + others,
            end_ns: 4_000 * MS,
            down_within_ns: 20_000 * MS,
            interval_ns: 100 * MS,
            ..Membership::default()
        });
        evidence.disturbances = vec![during(1_000, 3_900, Effect::Down.on(node(1)))];
        points(&evidence)
    };
    assert_eq!(judge(true, 2), NONE);
    assert_eq!(judge(false, 2), [8]);
    assert_eq!(judge(false, 1), NONE, "one datagram may be lost");
}

#[test]
fn a_read_repairs_what_it_finds_behind() {
    let judge = |kept: Option<(u32, u64)>, faults: &[Disturbance]| {
        let mut evidence = with(&[(1, Noted::FoundBehind { key: KEY, home: NodeNo(2) })]);
        let copy = |(node, at_ms): (u32, u64)| Kept {
            key: KEY,
            node: NodeNo(node),
            at_ns: at_ms * MS,
            hinted: false,
        };
        evidence.kept = Some(kept.map(copy).into_iter().collect());
        evidence.membership = Some(Membership { end_ns: 9_000 * MS, ..Membership::default() });
        evidence.disturbances = faults.to_vec();
        points(&evidence)
    };
    assert_eq!(judge(Some((2, 1_010)), &[]), NONE);
    assert_eq!(judge(None, &[]), [3]);
    assert_eq!(judge(Some((3, 1_010)), &[]), [3], "another node has it");
    assert_eq!(judge(Some((2, 8_000)), &[]), [3], "too late");
    assert_eq!(judge(None, &[during(900, 1_100, Effect::Paused.on(node(1)))]), NONE);
}

#[test]
fn one_request_makes_one_write_that_a_fallback_keeps_in_time() {
    let write = |at_ms: u64, actor, is_hint| Written {
        key: KEY,
        node: NodeNo(1),
        at_ns: at_ms * MS,
        value: Some(ValueId(1)),
        actor,
        is_hint,
        hinted_ns: None,
    };
    let judge = |text, writes: &[Written], slow: bool| {
        let mut evidence = Evidence { writes: writes.to_vec(), ..parse(text) };
        // Then a request may fail.
        evidence.rules.tight = !slow;
        if slow {
            let membership = Membership { end_ns: 99_000 * MS, ..Membership::default() };
            evidence.membership = Some(membership);
            evidence.disturbances = vec![during(0, 30_000, Effect::Paused.on(node(3)))];
        }
        points(&evidence)
    };
    let once = "a: put 1 => acked \n z: final => 1";
    let twice = "a: put 1 => unknown \n b: put 1 retry a => acked \n z: final => 1";
    let (first, second) = (write(1, 8, false), write(2, 9, false));
    assert_eq!(judge(once, std::slice::from_ref(&first), false), NONE);
    assert_eq!(judge(once, &[first.clone(), second.clone()], false), [4]);
    assert_eq!(judge(twice, &[first.clone(), second], false), NONE);
    assert_eq!(judge(twice, &[first.clone(), write(2, 8, false)], false), NONE);
    assert_eq!(judge(twice, &[write(1, 8, true), write(2, 8, true)], false), [1]);
    // n3 stands still, so a fallback has to take its copy.
    let hinted = Written { hinted_ns: Some(500 * MS), ..first.clone() };
    assert_eq!(judge(once, &[hinted], true), NONE);
    assert_eq!(judge(once, &[first], true), [7]);
}

#[test]
fn what_a_node_finds_wrong_itself_is_a_violation() {
    assert_eq!(judged(&[(1, Noted::FoundWrong("old_value_sent"))]), [4]);
}
