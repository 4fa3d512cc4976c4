//! Slow links between datacenters make no member down, and a dead link makes it unreachable.

use super::net::{Net, WALL_MS, address, info};
use crate::membership::wire::Message;
use crate::membership::{Health, JoinState, MemberInfo};

/// Starts `near` nodes in datacenter "here" and then `far` nodes in "there", with slow links
/// between them that lose one datagram of fifty. Returns when all know each other.
fn two_datacenters(near: usize, far: usize, seed: u64) -> Net {
    let mut net = Net::empty(seed);
    net.far_from = Some(near);
    for slot in 0..near + far {
        let mut own = info(slot, slot, slot as u64);
        if slot >= near {
            own.datacenter = "there".into();
        }
        net.start(own);
    }
    net.run_ms(60_000);
    for slot in 0..near + far {
        assert_eq!(net.count(slot, Health::Up), near + far, "node {slot}");
    }
    net.events.clear();
    net
}

/// Cuts all links between the datacenters, or heals them.
fn set_cut(net: &mut Net, near: usize, is_cut: bool) {
    net.cuts.clear();
    let all = net.nodes.len();
    if is_cut {
        let pairs = (0..near).flat_map(|here| (near..all).map(move |there| (here, there)));
        net.cuts.extend(pairs.flat_map(|(here, there)| [(here, there), (there, here)]));
    }
}

#[test]
fn slow_links_make_no_member_down() {
    for (near, far) in [(1, 1), (2, 1), (3, 3)] {
        let mut net = two_datacenters(near, far, 7);
        net.run_ms(3_600_000);
        assert_eq!(net.all_downs(), 0, "{near} and {far} nodes");
        for slot in 0..near + far {
            assert_eq!(net.count(slot, Health::Unreachable), 0, "node {slot} of {near} and {far}");
        }
    }
}

#[test]
fn lost_datacenter_is_unreachable_and_up_as_soon_as_one_of_its_members_is_heard() {
    for (near, far) in [(1, 1), (2, 1), (3, 3)] {
        let mut net = two_datacenters(near, far, 1);
        set_cut(&mut net, near, true);
        net.run_ms(40_000);
        for slot in 0..near + far {
            let away = if slot < near { far } else { near };
            assert_eq!(net.count(slot, Health::Unreachable), away, "node {slot}: {near} and {far}");
        }
        net.run_ms(600_000);
        assert_eq!(net.all_downs(), 0, "{near} and {far} nodes");

        set_cut(&mut net, near, false);
        net.run_ms(10_000);
        for slot in 0..near + far {
            assert_eq!(net.count(slot, Health::Up), near + far, "node {slot}: {near} and {far}");
        }
    }
}

#[test]
fn dead_member_is_down_everywhere_if_another_one_lives_in_its_datacenter() {
    // (nodes here, nodes there, ms until all know): with two there, one from here has to agree.
    for (near, far, within_ms) in [(3, 3, 15_000), (2, 2, 40_000), (1, 2, 40_000)] {
        let mut net = two_datacenters(near, far, 3);
        let dead = near + far - 1;
        net.crash(dead);
        net.run_ms(within_ms);
        let mut found: Vec<usize> = net.downs(dead).into_iter().map(|(_, slot)| slot).collect();
        found.sort_unstable();
        assert_eq!(found, (0..dead).collect::<Vec<usize>>(), "{near} and {far} nodes");
        assert_eq!(net.all_downs(), dead, "no other member is down");
    }
}

/// True if the node in `slot` has a record of another member that `fits`.
fn knows(net: &Net, slot: usize, fits: fn(&MemberInfo) -> bool) -> bool {
    net.nodes[slot].machine.members.values().any(|entry| fits(&entry.record.info))
}

#[test]
fn neighbors_get_the_new_record_of_a_deaf_member_with_its_next_round() {
    for seed in 0..10 {
        let mut net = two_datacenters(3, 3, seed);
        net.cuts.extend([(1, 0), (2, 0)]);
        net.run_ms(30_000);
        net.call(0, |machine, _, _| machine.raise_generation(77));
        net.run_ms(1_200);
        for neighbor in [1, 2] {
            let has_it = knows(&net, neighbor, |info| info.generation == 77);
            assert!(has_it, "node {neighbor}, seed {seed}");
        }
    }
}

#[test]
fn neighbors_get_the_record_of_a_deaf_member_that_has_restarted() {
    for seed in 0..10 {
        let mut net = two_datacenters(3, 3, seed);
        let known = net.nodes[5].machine.members.values();
        let remembered = known.map(|entry| entry.record.info.clone()).collect();
        let own = MemberInfo { datacenter: "there".into(), generation: 2, ..info(5, 5, 99) };
        let slot = net.start_with(own, WALL_MS + net.now_ms(), vec![address(0)], remembered);
        net.cuts.extend([(3, slot), (4, slot)]);
        for _ in 0..100 {
            if net.join_state(slot) != JoinState::Member {
                net.run_ms(100);
            }
        }
        net.run_ms(1_200);
        for neighbor in [3, 4] {
            let has_it = knows(&net, neighbor, |info| info.process == 99);
            assert!(has_it, "node {neighbor}, seed {seed}");
        }
    }
}

#[test]
fn the_pong_of_a_new_incarnation_brings_its_record() {
    let mut net = two_datacenters(3, 3, 0);
    net.call(3, |machine, _, _| machine.raise_generation(77));
    // No other member can pass the record on.
    net.cuts.extend([(4, 0), (5, 0), (1, 0), (2, 0)]);
    net.call(0, |machine, _, out| {
        machine.send(address(3), &Message::Ping { origin: machine.own_hash }, out);
    });
    net.run_ms(1_100);
    assert!(knows(&net, 0, |info| info.generation == 77));
}

#[test]
fn more_dead_members_than_a_datagram_can_report_are_down_within_45_intervals() {
    for seed in 0..10 {
        let mut net = two_datacenters(14, 22, seed);
        let survivors = [0, 1, 14, 15];
        for slot in (0..36).filter(|slot| !survivors.contains(slot)) {
            net.crash(slot);
        }
        net.run_ms(45_000);
        assert_eq!(survivors.map(|slot| net.count(slot, Health::Down)), [32; 4], "seed {seed}");
    }
}

#[test]
fn member_that_died_in_an_unreachable_datacenter_is_down_after_its_return() {
    let mut net = two_datacenters(3, 3, 5);
    set_cut(&mut net, 3, true);
    net.run_ms(60_000);
    net.crash(5);
    net.run_ms(60_000);
    assert_eq!(net.health(0, 5), Health::Unreachable);
    set_cut(&mut net, 3, false);
    net.run_ms(40_000);
    assert_eq!([3, 4, 5].map(|of| net.health(0, of)), [Health::Up, Health::Up, Health::Down]);
}

#[test]
fn gossip_stays_mostly_inside_the_datacenter() {
    let mut net = two_datacenters(5, 5, 2);
    net.far_datagrams = 0;
    net.run_ms(100_000);
    // Ten nodes send a summary to the other datacenter every fifth second, and get an answer.
    assert!((300..500).contains(&net.far_datagrams), "{}", net.far_datagrams);
}

#[test]
fn a_member_that_only_one_remembers_is_found_wherever_it_was() {
    for (datacenter, expected) in
        [("here", Health::Down), ("there", Health::Down), ("elsewhere", Health::Unreachable)]
    {
        let (mut net, mut gone) = (two_datacenters(2, 2, 3), info(9, 9, 9));
        gone.datacenter = datacenter.into();
        net.nodes[0].machine.remember(gone.clone());
        net.run_ms(45_000);
        assert_eq!(net.nodes[0].machine.health(&gone.name), expected, "{datacenter}");
    }
}

#[test]
fn a_remembered_member_is_down_once_no_summary_lists_it_any_more() {
    let (mut net, mut gone) = (two_datacenters(2, 2, 3), info(4, 4, 9));
    gone.datacenter = "here".into();
    net.nodes[0].machine.remember(gone.clone());
    for _ in 0..20 {
        let now = net.now();
        let entry = net.nodes[0].machine.members.get_mut(crate::membership::hash_of(&gone.name));
        entry.unwrap().listed_at = Some(now);
        net.run_ms(1_000);
    }
    assert_eq!(net.nodes[0].machine.health(&gone.name), Health::Suspect);
    net.run_ms(10_000);
    assert_eq!(net.nodes[0].machine.health(&gone.name), Health::Down);
}

#[test]
fn last_heartbeat_that_returns_from_another_datacenter_revives_no_member() {
    for seed in 0..10 {
        let mut net = two_datacenters(3, 3, seed);
        net.cuts.extend([0, 1].into_iter().flat_map(|to| (3..6).map(move |from| (from, to))));
        // Only node 3 gets the heartbeat in this pong.
        net.call(2, |machine, _, out| machine.receive_ping(0, address(3), out));
        net.crash(2);
        net.run_ms(8_000);
        assert_eq!([0, 1].map(|slot| net.health(slot, 2)), [Health::Down; 2], "seed {seed}");

        net.cuts.clear();
        net.run_ms(40_000);
        let near_downs = net.downs(2).iter().filter(|(_, slot)| *slot < 2).count();
        assert_eq!(near_downs, 2, "seed {seed}: it was up in between");
        assert_eq!([3, 4, 5].map(|slot| net.health(slot, 2)), [Health::Down; 3], "seed {seed}");
    }
}

#[test]
fn paused_member_is_up_again_even_where_only_others_hear_it() {
    let mut net = two_datacenters(3, 3, 1);
    net.pause(2, 10_000);
    net.run_ms(9_900);
    assert_eq!([0, 1].map(|slot| net.health(slot, 2)), [Health::Down; 2]);
    net.cuts.insert((2, 0));
    net.run_ms(1_100);
    assert_eq!(net.health(1, 2), Health::Up);
    net.run_ms(4_000);
    assert_eq!(net.health(0, 2), Health::Up);
}

/// Only two of eleven remote members can report the proxy, and they have forgotten it.
#[test]
fn member_that_missed_the_end_of_a_remote_proxy_asks_its_datacenter() {
    for seed in 1..=8 {
        let mut net = two_datacenters(2, 9, seed);
        let third = |slot| MemberInfo { datacenter: "third".into(), ..info(slot, slot, 1) };
        net.start(third(11));
        let proxy = net.start(MemberInfo { vnodes: 0, ..third(12) });
        net.start(third(13));
        net.run_ms(60_000);
        set_cut(&mut net, 1, true);
        net.crash(proxy);
        net.run_ms(150_000);
        assert_eq!([0, 11].map(|at| net.health(at, proxy)), [Health::Unreachable, Health::Unknown]);
        set_cut(&mut net, 1, false);
        net.run_ms(25_000);
        assert_eq!(net.health(0, proxy), Health::Down, "seed {seed}");
    }
}

#[test]
fn missed_ends_in_two_datacenters_are_both_settled() {
    for seed in 1..=8 {
        let mut net = two_datacenters(2, 9, seed);
        let member =
            |slot, name: &str| MemberInfo { datacenter: name.into(), ..info(slot, slot, 1) };
        net.start(member(11, "third"));
        let crashed = net.start(MemberInfo { vnodes: 0, ..member(12, "third") });
        let stopped = net.start(MemberInfo { vnodes: 0, ..member(13, "there") });
        net.run_ms(60_000);
        set_cut(&mut net, 1, true);
        net.call(stopped, |machine, _, out| machine.goodbye(out));
        net.crash(stopped);
        net.crash(crashed);
        net.run_ms(150_000);
        set_cut(&mut net, 1, false);
        net.run_ms(45_000);
        assert_eq!(
            [crashed, stopped].map(|of| net.health(0, of)),
            [Health::Down; 2],
            "seed {seed}"
        );
    }
}

#[test]
fn last_member_of_a_datacenter_gets_the_second_report_within_a_few_rounds() {
    for seed in 0..20 {
        let mut net = two_datacenters(2, 6, seed);
        (3..8).for_each(|slot| net.crash(slot));
        net.run_ms(45_000);
        for dead in 3..8 {
            let downs = net.downs(dead);
            let (own_ms, _) = downs.iter().find(|(_, slot)| *slot == 2).unwrap();
            assert!(own_ms - downs[0].0 < 3_000, "seed {seed}: {downs:?}");
        }
    }
}

#[test]
fn last_record_of_a_dead_member_is_no_sign_of_life_when_it_comes_back_late() {
    let mut net = two_datacenters(3, 2, 1);
    net.cuts.extend([(0, 1), (0, 2), (3, 1), (3, 2), (4, 1), (4, 2)]);
    net.call(0, |machine, _, out| {
        machine.raise_generation(2);
        machine.announce(out);
    });
    net.crash(0);
    net.run_ms(8_000);
    assert_eq!(net.health(1, 0), Health::Down);
    net.cuts.clear();
    net.run_ms(20_000);
    assert_eq!(net.nodes[1].machine.info("node-0000").unwrap().generation, 2);
    assert_eq!(net.downs(0).iter().filter(|(_, slot)| *slot == 1).count(), 1);
}

#[test]
fn last_heartbeat_of_a_lost_datacenter_is_no_sign_of_life_when_it_comes_late() {
    let mut net = two_datacenters(2, 1, 1);
    // Only node 1 hears the last heartbeats of node 2.
    net.cuts.extend([(1, 0), (2, 0)]);
    net.run_ms(4_000);
    net.crash(2);
    net.run_ms(40_000);
    assert_eq!(net.health(0, 2), Health::Unreachable);
    let known = |net: &Net, slot: usize| {
        net.nodes[slot].machine.view("node-0002", net.now()).unwrap().heartbeat
    };
    assert!(known(&net, 0) < known(&net, 1));
    net.cuts.clear();
    net.run_ms(5_000);
    assert_eq!(known(&net, 0), known(&net, 1));
    assert_eq!(net.health(0, 2), Health::Unreachable);
}
