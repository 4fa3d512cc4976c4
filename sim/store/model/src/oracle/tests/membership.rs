//! Points 8, 9 and 10: what nodes say of each other and of hints, against what was done to them.

use super::notation::{MS, during, node, parse};
use super::points;
use crate::evidence::protocol::Record;
use crate::evidence::{
    Belief, Disturbance, Effect, Ending, Evidence, Health, HintChange, HintNote, Hints, HintsLeft,
    KeyIndex, Listed, Membership, Process, View,
};
use crate::machine::NodeNo;

const NONE: [u8; 0] = [];

/// What nodes believe, in a short notation, a belief a word: `1>2:down@500` says that from 500 ms
/// on n1 takes n2 for down. At the start every node takes every other for alive.
pub(super) fn cluster(nodes: u32, processes: &[(u32, u64, Option<u64>)], notes: &str) -> Evidence {
    let mut beliefs = Vec::new();
    for observer in NodeNo::first(nodes as usize) {
        for subject in NodeNo::first(nodes as usize).filter(|subject| *subject != observer) {
            beliefs.push(Belief { observer, subject, at_ns: 0, state: Health::Up });
        }
    }
    beliefs.extend(notes.split_whitespace().map(belief));
    beliefs.sort_by_key(|belief| belief.at_ns);
    let mut all: Vec<Process> = Vec::new();
    for &(of, from_ms, to_ms) in processes {
        let end = to_ms.map(|ms| (ms * MS, Ending::Killed));
        all.push(Process { node: NodeNo(of), start_ns: from_ms * MS, end });
    }
    for other in (1..=nodes).filter(|n| processes.iter().all(|(of, ..)| of != n)) {
        all.push(Process { node: NodeNo(other), start_ns: 0, end: None });
    }
    let membership = Membership {
        processes: all,
        beliefs,
        members: nodes,
        end_ns: 10_000 * MS,
        down_within_ns: 1_000 * MS,
        ..Membership::default()
    };
    Evidence { membership: Some(membership), ..parse("") }
}

fn belief(word: &str) -> Belief {
    let (who, rest) = word.split_once(':').unwrap();
    let (state, at) = rest.split_once('@').unwrap();
    let (observer, subject) = who.split_once('>').unwrap();
    let number = |text: &str| NodeNo(text.parse().unwrap());
    let state = match state {
        "up" => Health::Up,
        "suspect" => Health::Suspect,
        "down" => Health::Down,
        "stopped" => Health::Stopped,
        other => panic!("what is {other}?"),
    };
    let at_ns = at.parse::<u64>().unwrap() * MS;
    Belief { observer: number(observer), subject: number(subject), at_ns, state }
}

fn under(mut evidence: Evidence, faults: &[Disturbance]) -> Vec<u8> {
    evidence.disturbances = faults.to_vec();
    points(&evidence)
}

/// n3 of three dies at 2,000 ms and is back at 5,000; the bound is 1,000.
fn death(notes: &str, faults: &[Disturbance]) -> Vec<u8> {
    let back = "1>3:up@5100 2>3:up@5100 3>1:up@5100 3>2:up@5100";
    let processes = [(3, 0, Some(2_000)), (3, 5_000, None)];
    let mut all = vec![during(2_000, 5_000, Effect::Down.on(node(3)))];
    all.extend(faults);
    under(cluster(3, &processes, &format!("{notes} {back}")), &all)
}

#[test]
fn dead_nodes_are_found_by_all_that_are_well() {
    assert_eq!(death("1>3:down@2900 2>3:down@2900", &[]), NONE);
    assert_eq!(death("1>3:stopped@2001 2>3:down@2900", &[]), NONE, "a goodbye will do");
    assert_eq!(death("1>3:down@2900", &[]), [8], "n2 is blind");
    assert_eq!(death("1>3:down@2900 2>3:suspect@2900", &[]), [8], "a suspicion is not enough");
    assert_eq!(death("1>3:down@2900 2>3:down@3100", &[]), [8], "too late");
    assert_eq!(death("1>3:down@2900 2>3:down@2500 2>3:up@2600", &[]), [8], "taken back");
    let stood_still = during(1_900, 2_300, Effect::Paused.on(node(2)));
    assert_eq!(death("1>3:down@2900 2>3:down@3200", &[stood_still]), NONE, "n2 stood still");
    assert_eq!(death("1>3:down@2900 2>3:down@3400", &[stood_still]), [8], "not for so long");
    let for_long = during(1_900, 4_100, Effect::Paused.on(node(2)));
    assert_eq!(death("", &[for_long]), NONE, "and n1 is alone");
    let apart = during(0, 6_000, Effect::LinkCut.on_link(node(1), node(2)));
    assert_eq!(death("", &[apart]), NONE, "neither hears the other");
    let slow = during(0, 2_500, Effect::LinkBad.on_link(node(3), node(1)));
    assert_eq!(death("1>3:down@3400 2>3:down@3400", &[slow]), NONE, "its last words came late");
    let leaving = during(1_500, 4_500, Effect::Down.on(node(2)));
    assert_eq!(death("", &[leaving]), NONE, "n2 was asked to stop, and still runs");
    let rough = during(0, 10_000, Effect::LinkRough.on_link(node(1), node(2)));
    assert_eq!(death("1>3:down@2900", &[rough]), [8], "a little loss is no excuse");
    let clock = during(0, 10_000, Effect::ClockWrong.on(node(2)));
    assert_eq!(death("1>3:down@2900", &[clock]), [8], "nor is a clock");
}

#[test]
fn a_node_that_never_knew_a_dead_one_need_not_find_it() {
    // n2 starts after the death of n3.
    let processes = [(3, 0, Some(2_000)), (3, 8_000, None), (2, 3_000, None)];
    let mut evidence = cluster(
        3,
        &processes,
        "1>3:down@2900 1>3:up@8100 2>1:up@3100 2>3:up@8100 3>1:up@8100 3>2:up@8100",
    );
    evidence.membership.as_mut().unwrap().end_ns = 10_000 * MS;
    assert_eq!(under(evidence, &[during(0, 8_000, Effect::Down.on(node(3)))]), NONE);
}

#[test]
fn two_nodes_need_one_reporter() {
    let processes = [(2, 0, Some(2_000)), (2, 5_000, None)];
    let back = "1>2:up@5100 2>1:up@5100";
    let faults = [during(2_000, 5_000, Effect::Down.on(node(2)))];
    assert_eq!(under(cluster(2, &processes, back), &faults), [8]);
    assert_eq!(under(cluster(2, &processes, &format!("1>2:down@2500 {back}")), &faults), NONE);
    let bad = [during(1_000, 2_000, Effect::LinkBad.on_link(node(1), node(2)))];
    assert_eq!(under(cluster(2, &[], "1>2:down@1500 1>2:up@2100"), &bad), NONE);
}

#[test]
fn an_empty_node_needs_two_reporters_once_it_has_heard_of_a_third_member() {
    let faults = [
        during(0, 100, Effect::RolledBack.on(node(1))),
        during(1_000, 2_000, Effect::LinkBad.on_link(node(1), node(2))),
    ];
    assert_eq!(under(cluster(3, &[], "1>2:down@1500 1>2:up@2100"), &faults), NONE);
    assert_eq!(under(cluster(3, &[], "1>3:up@200 1>2:down@1500 1>2:up@2100"), &faults), [8]);
}

/// n1 takes n3 of four for down at 3,000 ms, and back at 3,500.
fn mistake(faults: &[Disturbance]) -> Vec<u8> {
    under(cluster(4, &[], "1>3:down@3000 1>3:up@3500"), faults)
}

#[test]
fn running_nodes_are_not_taken_for_down() {
    let cut = |from, to| Effect::LinkCut.on_link(node(from), node(to));
    assert_eq!(mistake(&[]), [8], "in peace");
    assert_eq!(mistake(&[during(0, 1_900, Effect::Paused.on(node(3)))]), [8], "long over");
    assert_eq!(mistake(&[during(0, 2_100, Effect::Paused.on(node(3)))]), NONE);
    assert_eq!(mistake(&[during(2_000, 2_900, Effect::Paused.on(node(1)))]), [8], "its own pause");
    assert_eq!(mistake(&[during(0, 9_000, cut(3, 1))]), [8], "one bad link");
    assert_eq!(mistake(&[during(0, 8_000, cut(3, 1)), during(0, 8_000, cut(1, 3))]), [8]);
    assert_eq!(mistake(&[during(0, 8_000, cut(3, 1)), during(0, 8_000, cut(2, 3))]), NONE, "two");
    assert_eq!(
        mistake(&[during(0, 8_000, cut(1, 2)), during(0, 8_000, cut(1, 4))]),
        [8],
        "not its"
    );
    assert_eq!(
        mistake(&[during(0, 8_000, Effect::Isolated.on(node(1)))]),
        [8],
        "alone, nobody agrees"
    );
    assert_eq!(mistake(&[during(0, 8_000, Effect::Isolated.on(node(3)))]), NONE);
    let clock = during(0, 8_000, Effect::ClockWrong.on(node(3)));
    let rough = during(0, 10_000, Effect::LinkRough.on_link(node(3), node(1)));
    let few = during(0, 10_000, Effect::DatagramsRough.on_link(node(3), node(2)));
    assert_eq!(mistake(&[clock, rough, few]), [8]);
    let restarted =
        cluster(4, &[(3, 0, Some(1_000)), (3, 2_500, None)], "1>3:down@3000 1>3:up@3500");
    assert!(!points(&restarted).contains(&0), "it has just been started");
    let stopped = under(cluster(4, &[], "1>3:stopped@3000 1>3:up@3500"), &[]);
    assert_eq!(stopped, [8], "it never said goodbye");
    let mut left = cluster(4, &[(3, 0, Some(50)), (3, 100, None)], "1>3:stopped@3000 1>3:up@3500");
    let membership = left.membership.as_mut().unwrap();
    membership.beliefs.push(belief("3>1:up@4000"));
    membership.beliefs.push(belief("3>2:up@4000"));
    membership.beliefs.push(belief("3>4:up@4000"));
    assert_eq!(points(&left), [8], "it was killed");
    left.membership.as_mut().unwrap().processes[0].end = Some((50 * MS, Ending::Exit));
    assert_eq!(points(&left), [8], "nothing held the goodbye up");
    let paused = during(40, 2_990, Effect::Paused.on(node(1)));
    assert_eq!(under(left, &[paused]), NONE, "an old goodbye");
}

#[test]
fn a_process_that_is_killed_as_it_stops_has_said_goodbye() {
    let paused = during(40, 2_990, Effect::Paused.on(node(1)));
    let late = |asked_ms, faults: &[Disturbance]| {
        let notes = "2>3:up@200 1>3:stopped@3000 1>3:up@3500 3>1:up@4000 3>2:up@4000 3>4:up@4000";
        let stopping = during(asked_ms, 100, Effect::Down.on(node(3)));
        under(
            cluster(4, &[(3, 0, Some(50)), (3, 100, None)], notes),
            &[faults, &[stopping]].concat(),
        )
    };
    assert_eq!(late(44, &[paused]), NONE);
    assert_eq!(late(44, &[]), [8], "nothing held the goodbye up");
    assert_eq!(late(50, &[paused]), [8], "it was not asked to stop");
}

#[test]
fn in_the_end_every_node_is_up() {
    assert_eq!(points(&cluster(3, &[], "")), NONE);
    assert_eq!(points(&cluster(3, &[], "1>2:suspect@5000")), [8]);
    let late = during(0, 9_100, Effect::LinkCut.on_link(node(1), node(3)));
    assert_eq!(under(cluster(3, &[], "1>2:suspect@5000"), &[late]), NONE, "it had no time");
    let mut silent = cluster(3, &[], "");
    silent.membership.as_mut().unwrap().beliefs.retain(|b| b.subject != NodeNo(2));
    assert_eq!(points(&silent), [8], "never heard of");
    silent.membership = None;
    assert_eq!(points(&silent), NONE, "nodes that do not gossip");
}

fn views(change: impl FnOnce(&mut Vec<View>)) -> Vec<u8> {
    let listed = |name: &str| Listed { name: name.into(), health: Health::Up, incarnation: 7 };
    let members = vec![listed("n1"), listed("n2"), listed("n3")];
    let view = |n| View { node: NodeNo(n), members: members.clone(), ring: 9 };
    let mut views = (1..=3).map(view).collect();
    change(&mut views);
    let mut evidence = cluster(3, &[], "");
    evidence.membership.as_mut().unwrap().views = views;
    points(&evidence)
}

#[test]
fn nodes_agree_after_healing() {
    assert_eq!(views(|_| {}), NONE);
    assert_eq!(views(Vec::clear), NONE, "cut short");
    assert_eq!(views(|v| v[1].members[2].health = Health::Down), [10]);
    assert_eq!(views(|v| v[0].members[2].health = Health::Suspect), [10]);
    assert_eq!(views(|v| v[2].members[0].incarnation = 8), [10]);
    assert_eq!(views(|v| v[2].ring = 8), [10]);
    assert_eq!(views(|v| v[2].members[0].name = "n0".into()), [10]);
    assert_eq!(views(|v| drop(v[1].members.pop())), [10]);
    assert_eq!(views(|v| v.iter_mut().for_each(|v| drop(v.members.pop()))), [10], "all miss it");
}

/// Hints of n4 for n1 may become 1,000 ms old, and are in the log within 20.
fn hints(steps: &[(u64, HintChange)], left: u64, faults: &[Disturbance]) -> Vec<u8> {
    let mut evidence = parse("a: put 1 => acked \n z: final => 1");
    let step = |&(at_ms, what): &(u64, HintChange)| HintNote {
        at_ns: at_ms * MS,
        holder: NodeNo(4),
        owner: NodeNo(1),
        key: KeyIndex(0),
        what,
    };
    evidence.hints = Some(Hints {
        steps: steps.iter().map(step).collect(),
        left: Some(vec![HintsLeft { holder: NodeNo(4), owner: NodeNo(1), count: left }]),
        age_ns: 1_000 * MS,
        durable_ns: 20 * MS,
    });
    if left == 0 {
        evidence.hints.as_mut().unwrap().left = Some(Vec::new());
    }
    under(evidence, faults)
}

#[test]
fn hints_reach_their_owners() {
    use HintChange::{Delivered, Expired, Reresolved, Stored};
    assert_eq!(hints(&[], 0, &[]), NONE);
    assert_eq!(hints(&[(10, Stored), (500, Delivered)], 0, &[]), NONE);
    assert_eq!(hints(&[(10, Stored), (500, Reresolved)], 0, &[]), NONE);
    assert_eq!(hints(&[(10, Stored)], 1, &[]), [9], "left behind");
    assert_eq!(hints(&[(10, Stored)], 0, &[]), [9], "lost");
    assert_eq!(hints(&[(10, Stored), (500, Delivered), (600, Stored)], 0, &[]), [9], "the second");
    assert_eq!(hints(&[(10, Stored), (20, Stored), (500, Delivered)], 0, &[]), NONE, "merged");
    assert_eq!(hints(&[(10, Stored), (1_200, Expired)], 0, &[]), NONE);
    assert_eq!(hints(&[(10, Stored), (900, Expired)], 0, &[]), [9], "too young");
    assert_eq!(hints(&[(10, Stored), (800, Stored), (1_200, Expired)], 0, &[]), NONE, "grown");
    let young = [(10, Stored), (800, Delivered), (900, Stored), (1_200, Expired)];
    assert_eq!(hints(&young, 0, &[]), [9], "the old one was delivered");
}

#[test]
fn hints_of_keys_with_one_tag_count_as_one() {
    use HintChange::{Delivered, Expired, Stored};
    let tagged = |name: &str| {
        let mut evidence = parse("a: put 1 => acked \n z: final => 1");
        evidence.history.keys[0].name = name.into();
        let told = [(10, Stored), (800, Delivered), (900, Stored), (1_200, Expired)];
        let step = |(at_ms, what)| HintNote {
            at_ns: at_ms * MS,
            holder: NodeNo(4),
            owner: NodeNo(1),
            key: KeyIndex(0),
            what,
        };
        let steps = told.into_iter().map(step).collect();
        evidence.hints = Some(Hints { steps, age_ns: 1_000 * MS, ..Hints::default() });
        points(&evidence)
    };
    assert_eq!(tagged("b/k0"), [9]);
    assert_eq!(tagged("b/{tag}/k0"), NONE, "the one that expired may be the first");
}

#[test]
fn a_lost_hint_needs_an_excuse() {
    let lost = |faults: &[Disturbance]| hints(&[(100, HintChange::Stored)], 0, faults);
    assert_eq!(
        lost(&[during(110, 300, Effect::Down.on(node(4)))]),
        NONE,
        "before it was in the log"
    );
    assert_eq!(lost(&[during(200, 300, Effect::Down.on(node(4)))]), [9], "it was in the log");
    let paused = |down_ms| {
        let pause = during(110, 190, Effect::Paused.on(node(4)));
        lost(&[pause, during(down_ms, 300, Effect::Down.on(node(4)))])
    };
    assert_eq!(paused(195), NONE, "the machine stood still meanwhile");
    assert_eq!(paused(205), [9], "then it had time");
    assert_eq!(lost(&[during(110, 300, Effect::Down.on(node(1)))]), [9], "not the holder");
    assert_eq!(lost(&[during(200, 300, Effect::PowerLoss.on(node(4)))]), [9], "synced");
    let crash = during(400, 500, Effect::Down.on(node(4)));
    let disk = |from_ms| during(from_ms, 300, Effect::DiskTrouble.on(node(4)));
    assert_eq!(lost(&[disk(110), crash]), NONE);
    assert_eq!(lost(&[disk(200), crash]), [9], "synced before the disk failed");
    assert_eq!(lost(&[disk(110)]), [9], "it is still in memory");
    let early = |faults: &[Disturbance]| {
        hints(&[(100, HintChange::Stored), (300, HintChange::Expired)], 0, faults)
    };
    assert_eq!(early(&[during(200, 250, Effect::ClockWrong.on(node(4)))]), [9], "clocks may jump");
    assert_eq!(early(&[during(200, 250, Effect::RolledBack.on(node(4)))]), NONE, "an older copy");
    let nearly = |faults: &[Disturbance]| {
        hints(&[(100, HintChange::Stored), (1_010, HintChange::Expired)], 0, faults)
    };
    assert_eq!(nearly(&[]), [9]);
    assert_eq!(nearly(&[during(200, 250, Effect::ClockWrong.on(node(4)))]), NONE, "it runs fast");
}

#[test]
fn old_hints_excuse_no_lost_write() {
    let told = |ack: &str, expired_ms: Option<u64>| {
        let mut evidence = parse(&format!("a: put 1 sloppy => acked {ack} \n z: final => none"));
        let step = |at_ms| HintNote {
            at_ns: at_ms * MS,
            holder: NodeNo(4),
            owner: NodeNo(1),
            key: KeyIndex(0),
            what: HintChange::Expired,
        };
        let steps = expired_ms.into_iter().map(step).collect();
        evidence.hints = Some(Hints { steps, ..Hints::default() });
        points(&evidence).contains(&1)
    };
    assert!(told("2h2", None));
    assert!(told("2h2", Some(500)));
    assert!(told("1h1", Some(500)), "another home replica must have it by then");
    assert!(told("2h1", Some(500)), "a home replica had it");
}

#[test]
fn an_old_goodbye_counts_only_until_the_observer_has_the_new_record() {
    for (observer, known_ms, is_wrong) in [(1, 299, true), (1, 300, false), (2, 290, false)] {
        let processes = [(3, 0, Some(50)), (3, 100, None)];
        let mut run = cluster(3, &processes, "1>3:stopped@300");
        run.membership.as_mut().unwrap().processes[0].end = Some((50 * MS, Ending::Exit));
        run.disturbances = vec![during(40, 100, Effect::Down.on(node(3)))];
        let (observer, subject, start_ns) = (NodeNo(observer), NodeNo(3), Some(100 * MS));
        run.protocol.records = vec![Record { at_ns: known_ms * MS, observer, subject, start_ns }];
        assert_eq!(super::data::verdict(&run, "false-positive") == "violation", is_wrong);
    }
}
