//! Crashed members are found soon, and live ones are never taken for down.

use rand::RngExt as _;

use super::net::{Net, address, info};
use crate::membership::{Event, Health, Rule};
use crate::ring::Member;

/// Crashes a node at a random time. Returns the ms until the last of the others knew.
fn crash_found_after_ms(net: &mut Net, victim: usize, within_ms: u64) -> u64 {
    let moment = net.dice.random_range(0..1_000);
    net.run_ms(moment);
    let crashed = net.now_ms();
    net.crash(victim);
    net.run_ms(within_ms);
    let downs = net.downs(victim);
    let n = net.nodes.len();
    assert_eq!(downs.len(), n - 1, "{n} nodes: found by {downs:?}, crashed at {crashed}");
    assert_eq!(net.all_downs(), n - 1, "a live node was taken for down");
    downs.iter().map(|(ms, _)| ms - crashed).max().unwrap()
}

fn detection_times(n: usize, seeds: u64, within_ms: u64, loss: f64, rule: Rule) -> Vec<u64> {
    let mut times: Vec<u64> = (0..seeds)
        .map(|seed| {
            let mut net = Net::empty(seed);
            net.options.rule = rule;
            net = net.grown(n);
            net.loss = loss;
            let victim = net.dice.random_range(0..n);
            crash_found_after_ms(&mut net, victim, within_ms)
        })
        .collect();
    times.sort_unstable();
    println!("{n} nodes, {rule:?}: {times:?}");
    times
}

const PHI: Rule = Rule::Phi { threshold: 8.0 };

#[test]
fn small_clusters_find_a_crash_within_five_seconds() {
    for (n, seeds) in [(2, 20), (3, 40), (5, 30), (10, 20)] {
        let times = detection_times(n, seeds, 7_000, 0.01, PHI);
        assert!(times[times.len() - 1] <= 5_000, "{n} nodes: {times:?}");
        assert!(
            times[0] >= 3_000,
            "{n} nodes: found before a pause of 3 s would have ended: {times:?}"
        );
    }
}

#[test]
fn a_hundred_nodes_find_a_crash_within_eight_seconds() {
    let times = detection_times(100, 3, 9_000, 0.0, PHI);
    assert!(times[times.len() - 1] <= 8_000, "{times:?}");
}

#[test]
fn count_rule_finds_a_crash_within_five_seconds() {
    for n in [3, 10] {
        let times = detection_times(n, 10, 7_000, 0.0, Rule::Count { missed: 3 });
        assert!(times[times.len() - 1] <= 5_000, "{n} nodes: {times:?}");
    }
}

#[test]
fn lost_datagrams_take_no_member_down() {
    let mut net = Net::settled(10, 7);
    net.loss = 0.01;
    net.run_ms(3_600_000);
    assert_eq!(net.all_downs(), 0, "{:?}", net.events);
}

#[test]
fn pauses_of_three_seconds_take_no_member_down() {
    for (n, minutes, seed) in [(10, 30, 1), (3, 60, 2), (2, 60, 3)] {
        let mut net = Net::settled(n, seed);
        net.loss = 0.01;
        // In a very small cluster, one or two members get the last heartbeat before a pause. If it
        // is lost, a pause of 3 s is a silence of 5 s and looks like a crash.
        if n < 10 {
            net.loss = 0.0;
        }
        for _ in 0..minutes * 4 {
            let slot = net.dice.random_range(0..n);
            net.pause(slot, 3_000);
            let rest = net.dice.random_range(13_000..17_000);
            net.run_ms(rest);
        }
        assert_eq!(net.all_downs(), 0, "{n} nodes: {:?}", net.events);
        let pauses: u64 = net.nodes.iter().map(|node| node.machine.counters().pauses).sum();
        assert!(pauses >= minutes * 3, "{pauses} pauses were noticed");
    }
}

#[test]
fn one_bad_link_takes_no_member_down() {
    for n in [3, 4, 10] {
        for both_ways in [false, true] {
            let mut net = Net::settled(n, 11);
            net.cut_off(0, 1);
            if both_ways {
                net.cut_off(1, 0);
            }
            net.run_ms(300_000);
            assert_eq!(net.all_downs(), 0, "{n} nodes: {:?}", net.events);
            assert!(net.events.is_empty(), "{n} nodes: {:?}", net.events);
        }
    }
}

#[test]
fn paused_node_suspects_no_member_when_it_resumes() {
    for seed in 0..5 {
        let mut net = Net::settled(5, seed);
        let before = net.nodes[2].machine.counters().suspicions;
        net.pause(2, 60_000);
        net.run_ms(120_000);
        let suspected = net.events.iter().filter(|(_, slot, event)| {
            *slot == 2 && matches!(event, Event::Suspected(_) | Event::Down(_))
        });
        assert_eq!(suspected.count(), 0, "{:?}", net.events);
        assert_eq!(net.nodes[2].machine.counters().suspicions, before);
        assert!(net.nodes[2].machine.counters().pauses >= 1);
        // The others took it for down, and for up again afterwards.
        assert_eq!(net.downs(2).len(), 4);
        assert!((0..5).all(|slot| net.count(slot, Health::Up) == 5));
    }
}

#[test]
fn node_marks_no_member_down_while_its_datagrams_are_over_an_interval_old() {
    for (waited_ms, marks_down) in [(1_000, true), (1_001, false)] {
        let mut net = Net::settled(4, 1);
        let waited = std::time::Duration::from_millis(waited_ms);
        net.crash(3);
        for _ in 0..20 {
            net.call(0, |machine, now, _| machine.notice_backlog(now, waited));
            net.run_ms(500);
        }
        assert_eq!(net.health(0, 3) == Health::Down, marks_down, "{waited:?}");
        net.run_ms(4_000);
        assert_eq!(net.health(0, 3), Health::Down, "it has caught up");
    }
}

#[test]
fn two_survivors_of_six_mark_the_others_down_within_8_intervals() {
    for seed in 0..200 {
        let mut net = Net::settled(6, seed);
        for slot in 2..6 {
            net.crash(slot);
        }
        net.run_ms(8_000);
        assert_eq!([0, 1].map(|slot| net.count(slot, Health::Down)), [4; 2], "seed {seed}");
    }
}

#[test]
fn isolated_node_suspects_all_others_and_takes_none_for_down() {
    let mut net = Net::settled(5, 3);
    for other in [0, 1, 3, 4] {
        net.cut_off(2, other);
        net.cut_off(other, 2);
    }
    net.run_ms(60_000);
    assert_eq!(net.count(2, Health::Suspect), 4);
    assert_eq!(net.downs(2).len(), 4);
    assert_eq!(net.all_downs(), 4);
    net.cuts.clear();
    net.run_ms(15_000);
    assert!((0..5).all(|slot| net.count(slot, Health::Up) == 5));
}

#[test]
fn last_of_three_nodes_only_suspects_the_second_crash() {
    let mut net = Net::settled(3, 4);
    net.crash(1);
    net.run_ms(20_000);
    assert_eq!(net.health(0, 1), Health::Down);
    net.crash(2);
    net.run_ms(20_000);
    assert_eq!(net.health(0, 2), Health::Suspect);
    let view = net.nodes[0].machine.view("node-0002", net.now()).unwrap();
    assert_eq!(view.suspected_by.len(), 1);
    assert!(view.phi > 8.0);
    assert!(view.reasons.contains("down when 2 live members suspect it"), "{}", view.reasons);
}

#[test]
fn a_storage_node_that_only_the_ring_knows_is_found_down() {
    let mut net = Net::settled(2, 1);
    let late = info(2, 2, 1);
    let owner = Member {
        name: late.name.to_string(),
        zone: late.zone.to_string(),
        datacenter: late.datacenter.to_string(),
        vnodes: 8,
    };
    let gone = Member { name: "gone".to_owned(), ..owner.clone() };
    let now = net.now();
    net.nodes
        .iter_mut()
        .for_each(|node| node.machine.expect_members([&owner, &gone].into_iter(), now));
    net.run_ms(9_000);
    let now = net.now();
    for node in &mut net.nodes {
        assert_eq!(node.machine.health("gone"), Health::Down);
        node.machine.expect_members([&owner].into_iter(), now);
        assert_eq!(node.machine.health("gone"), Health::Unknown);
        assert_eq!(node.machine.health(&owner.name), Health::Down);
        assert!(node.machine.view(&owner.name, now).is_none(), "it has no address to call");
    }
    net.call(0, |machine, now, out| {
        let target = crate::membership::hash_of(&owner.name);
        let own = machine.own_hash;
        machine.receive_pong(address(1), own, target, Default::default(), now, out);
    });
    assert_eq!(net.health(0, 2), Health::Unknown);
    net.run_ms(9_000);
    assert_eq!(net.health(0, 2), Health::Down, "one pong came, and no record");
    net.start(late);
    net.run_ms(5_000);
    assert_eq!([net.health(0, 2), net.health(1, 2)], [Health::Up; 2]);
}

#[test]
fn many_own_pauses_mark_no_member_down_and_leave_detection_within_its_bound() {
    let mut net = Net::settled(3, 1);
    for _ in 0..12 {
        net.pause(0, 2_500);
        net.run_ms(3_000);
    }
    assert_eq!(net.all_downs(), 0);
    net.crash(2);
    net.run_ms(15_000);
    assert_eq!(net.downs(2).len(), 2);
}
