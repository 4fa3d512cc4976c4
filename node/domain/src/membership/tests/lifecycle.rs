//! Members join, stop, move and restart.

use super::net::{Net, WALL_MS, address, info};
use crate::membership::{Event, Health, JoinState, MemberInfo, Options, Rule};

fn events_of(net: &Net, slot: usize) -> Vec<Event> {
    net.events.iter().filter(|(_, whose, _)| *whose == slot).map(|(_, _, e)| e.clone()).collect()
}

#[test]
fn first_member_starts_alone_and_second_finds_it() {
    let mut net = Net::empty(1);
    net.start(info(0, 0, 1));
    net.run_ms(1);
    assert_eq!(events_of(&net, 0), [Event::JoinState(JoinState::Member)]);
    net.start(info(1, 1, 2));
    net.run_ms(1_500);
    let name = |slot: usize| info(slot, slot, 0).name;
    let found = [Event::JoinState(JoinState::Member), Event::Learned(name(0)), Event::Up(name(0))];
    assert!(found.iter().all(|event| events_of(&net, 1).contains(event)), "{:?}", net.events);
    assert_eq!(net.health(0, 1), Health::Up);
}

#[test]
fn members_start_without_a_live_seed() {
    let mut net = Net::empty(1);
    net.nodes.clear();
    let seeds = vec![address(1), address(9)];
    net.start_with(info(1, 1, 1), WALL_MS, vec![address(9)], Vec::new());
    net.start_with(info(2, 2, 2), WALL_MS, seeds, Vec::new());
    net.run_ms(900);
    assert_eq!(net.join_state(0), JoinState::Joining);
    net.run_ms(4_000);
    assert_eq!(net.join_state(0), JoinState::Member);
    assert_eq!((net.count(0, Health::Up), net.count(1, Health::Up)), (2, 2));
}

#[test]
fn joining_member_finds_the_one_seed_that_is_left() {
    for seed in 0..10 {
        let mut net = Net::empty(seed);
        net.start(info(0, 0, 1));
        net.run_ms(1);
        // All but the first are dead.
        let seeds = (0..10).map(address).collect();
        net.start_with(info(10, 10, 2), WALL_MS, seeds, Vec::new());
        net.run_ms(900);
        let learned = Event::Learned(info(0, 0, 0).name);
        assert!(events_of(&net, 1).contains(&learned), "{seed}: {:?}", net.events);
    }
}

#[test]
fn restarted_member_is_up_at_once() {
    let mut net = Net::settled(5, 2);
    net.crash(3);
    net.run_ms(10_000);
    assert_eq!(net.downs(3).len(), 4);
    net.events.clear();
    let again = MemberInfo { generation: 2, ..info(3, 3, 77) };
    let slot = net.start(again);
    net.run_ms(3_000);
    assert_eq!(net.join_state(slot), JoinState::Member);
    for other in [0, 1, 2, 4] {
        assert_eq!(net.health(other, 3), Health::Up, "at {other}");
        let name = info(3, 3, 0).name;
        assert!(events_of(&net, other).contains(&Event::Restarted(name)), "{:?}", net.events);
        assert_eq!(net.count(other, Health::Up), 5);
    }
}

#[test]
fn quick_restarts_take_no_member_down() {
    let mut net = Net::settled(5, 3);
    for slot in 0..5 {
        net.crash(slot);
        net.start(MemberInfo { generation: 2, ..info(slot, slot, 100 + slot as u64) });
        net.run_ms(6_000);
    }
    assert_eq!(net.all_downs(), 0, "{:?}", net.events);
    assert!((5..10).all(|slot| net.count(slot, Health::Up) == 5));
}

#[test]
fn goodbye_reaches_all_members() {
    let mut net = Net::settled(30, 4);
    net.call(7, |machine, _, out| machine.goodbye(out));
    net.run_ms(20);
    let informed = (0..30).filter(|&slot| net.health(slot, 7) == Health::Stopped).count();
    assert!(informed >= 17, "{informed} know at once");
    net.run_ms(4_000);
    assert_eq!((0..30).filter(|&slot| net.health(slot, 7) == Health::Stopped).count(), 30);
    net.run_ms(30_000);
    assert_eq!(net.all_downs(), 0);
    // A later process of the same name is up again.
    net.start(MemberInfo { generation: 2, ..info(7, 7, 99) });
    net.run_ms(5_000);
    assert!((0..30).filter(|slot| *slot != 7).all(|slot| net.count(slot, Health::Up) == 30));
}

#[test]
fn goodbye_right_after_a_change_is_understood() {
    let mut net = Net::settled(3, 4);
    net.call(1, |machine, _, out| {
        machine.raise_generation(2);
        machine.goodbye(out);
    });
    // No member can ask it for what changed.
    net.crash(1);
    net.run_ms(20);
    assert_eq!((net.health(0, 1), net.health(2, 1)), (Health::Stopped, Health::Stopped));
}

#[test]
fn an_announced_generation_outlives_a_crash_before_the_next_round() {
    let mut net = Net::settled(3, 4);
    net.call(1, |machine, _, out| {
        machine.raise_generation(9);
        machine.announce(out);
    });
    net.crash(1);
    net.run_ms(20);
    for slot in [0, 2] {
        let view = net.nodes[slot].machine.view("node-0001", net.now()).unwrap();
        assert_eq!((view.info.generation, view.health), (9, Health::Up));
    }
}

#[test]
fn new_address_reaches_all_members() {
    let mut net = Net::settled(10, 5);
    net.move_to(4, address(400));
    net.call(4, |machine, _, _| {
        machine.update_own(|own| {
            own.gossip = address(400);
            own.http = "elsewhere:8080".into();
            own.name = "another".into();
        });
    });
    net.run_ms(6_000);
    for slot in (0..10).filter(|slot| *slot != 4) {
        let view = net.nodes[slot].machine.view("node-0004", net.now()).unwrap();
        assert_eq!((view.info.gossip, &*view.info.http), (address(400), "elsewhere:8080"));
        assert_eq!(view.health, Health::Up);
        assert!(events_of(&net, slot).contains(&Event::Changed("node-0004".into())));
    }
    net.run_ms(30_000);
    assert_eq!(net.all_downs(), 0);
    assert!((0..10).all(|slot| net.count(slot, Health::Up) == 10));
}

#[test]
fn new_load_needs_no_new_incarnation() {
    let mut net = Net::settled(3, 6);
    let before = net.nodes[0].machine.view("node-0001", net.now()).unwrap();
    net.call(1, |machine, _, _| machine.update_own(|own| own.load = 42));
    net.run_ms(3_000);
    let after = net.nodes[0].machine.view("node-0001", net.now()).unwrap();
    assert_eq!((after.info.load, after.incarnation), (42, before.incarnation));
}

#[test]
fn new_member_learns_the_load_of_each_member() {
    let mut net = Net::settled(3, 6);
    net.call(0, |machine, _, _| machine.update_own(|own| own.load = 7));
    net.call(1, |machine, _, _| machine.update_own(|own| own.load = 42));
    net.run_ms(3_000);
    // The new node hears of node 1 through others only.
    net.cut_off(1, 3);
    assert_eq!(net.start(info(3, 3, 44)), 3);
    net.run_ms(3_000);
    let view = net.nodes[3].machine.view("node-0001", net.now()).unwrap();
    assert_eq!(view.info.load, 42);
}

#[test]
fn cluster_restarts_in_any_order_from_remembered_members() {
    for seed in 0..4 {
        let mut net = Net::settled(6, seed);
        (0..6).for_each(|slot| net.crash(slot));
        net.run_ms(3_600_000);
        net.events.clear();
        // Every second node has a new address. There are no seeds.
        for at in 0..6 {
            let node = (at + seed as usize) % 6;
            let all = (0..6).filter(|other| *other != node).map(|other| info(other, other, 9));
            let moved = if node.is_multiple_of(2) { address(200 + node) } else { address(node) };
            let own =
                MemberInfo { gossip: moved, generation: 2, ..info(node, node, 50 + at as u64) };
            let wall = WALL_MS + net.now_ms();
            net.start_with(own, wall, Vec::new(), all.collect());
            net.run_ms(700);
        }
        net.run_ms(12_000);
        for slot in 6..12 {
            assert_eq!(net.join_state(slot), JoinState::Member);
            assert_eq!(net.count(slot, Health::Up), 6, "seed {seed}: {:?}", net.events);
        }
        assert_eq!(net.all_downs(), 0);
    }
}

#[test]
fn remembered_member_is_unknown_until_two_probes_fail() {
    let mut net = Net::empty(1);
    let gone = || vec![info(5, 5, 5)];
    net.start_with(info(0, 0, 1), WALL_MS, Vec::new(), gone());
    net.run_ms(3_000);
    assert_eq!(net.health(0, 5), Health::Unknown);
    net.run_ms(20_000);
    assert_eq!(net.health(0, 5), Health::Down, "one member is enough where there are only two");
    net.start(info(1, 1, 2));
    net.start_with(info(2, 2, 3), WALL_MS, vec![address(0)], gone());
    net.run_ms(20_000);
    assert_eq!(net.health(2, 5), Health::Down);
    // No member ever heard it, so others are not told of it.
    assert!(net.nodes[1].machine.view("node-0005", net.now()).is_none());
}

#[test]
fn new_member_learns_which_member_is_down() {
    let mut net = Net::settled(4, 8);
    net.crash(3);
    net.run_ms(20_000);
    let slot = net.start(info(4, 4, 44));
    net.run_ms(5_000);
    assert_eq!(net.health(slot, 3), Health::Down);
    assert_eq!(net.count(slot, Health::Up), 4);
    let view = net.nodes[slot].machine.view("node-0003", net.now()).unwrap();
    assert!(view.suspected_by.len() >= 2, "{view:?}");
    // All find it when it comes back after an hour.
    net.run_ms(3_600_000);
    net.start(MemberInfo { generation: 2, ..info(3, 3, 33) });
    net.run_ms(10_000);
    assert!([0, 1, 2, slot].iter().all(|slot| net.count(*slot, Health::Up) == 5));
}

#[test]
fn healed_partition_joins_both_halves() {
    let mut net = Net::settled(8, 9);
    for (a, b) in (0..4).flat_map(|a| (4..8).map(move |b| (a, b))) {
        net.cut_off(a, b);
        net.cut_off(b, a);
    }
    net.run_ms(60_000);
    assert!((0..8).all(|slot| net.count(slot, Health::Down) == 4));
    net.cuts.clear();
    net.run_ms(8_000);
    assert!((0..8).all(|slot| net.count(slot, Health::Up) == 8));
}

#[test]
fn same_seed_gives_same_events() {
    let events = || {
        let mut net = Net::empty(12);
        net.options = Options { rule: Rule::Count { missed: 3 }, ..Options::default() };
        net = net.grown(7);
        net.loss = 0.2;
        net.crash(2);
        net.run_ms(30_000);
        let counters: Vec<_> = net.nodes.iter().map(|node| node.machine.counters()).collect();
        (net.events, counters)
    };
    assert_eq!(events(), events());
}

#[test]
fn proxy_that_is_gone_is_forgotten_until_it_comes_back() {
    let proxy = |slot, named, process| MemberInfo { vnodes: 0, ..info(slot, named, process) };
    let mut net = Net::settled(4, 1);
    let [stopped, crashed, paused] =
        [4, 5, 6].map(|slot| net.start(proxy(slot, slot, slot as u64)));
    net.run_ms(10_000);
    net.call(stopped, |machine, _, out| machine.goodbye(out));
    [stopped, crashed, 3].into_iter().for_each(|slot| net.crash(slot));
    net.pause(paused, 200_000);
    net.run_ms(50_000);
    assert_eq!([net.health(0, stopped), net.health(0, crashed)], [Health::Stopped, Health::Down]);

    // This one learns of them late, and tells the others for another minute.
    let late = net.start(info(7, 7, 7));
    net.run_ms(30_000);
    assert_eq!([stopped, crashed, paused].map(|of| net.health(0, of)), [Health::Unknown; 3]);
    net.run_ms(90_000);
    assert_eq!([net.known(0), net.known(late)], [net.known(1); 2]);
    assert_eq!([net.health(late, crashed), net.health(0, 3)], [Health::Unknown, Health::Down]);

    net.start_with(proxy(8, crashed, 8), WALL_MS - 1_000_000, vec![address(0)], Vec::new());
    net.run_ms(45_000);
    for slot in [0, 1, 2, late] {
        assert_eq!([net.health(slot, crashed), net.health(slot, paused)], [Health::Up; 2]);
    }
}

#[test]
fn member_that_missed_the_end_of_a_proxy_forgets_it_too() {
    for says_goodbye in [false, true] {
        let mut net = Net::settled(4, 1);
        let proxy = net.start(MemberInfo { vnodes: 0, ..info(4, 4, 4) });
        net.run_ms(10_000);
        net.cuts.extend([0, 1, 2, proxy].into_iter().flat_map(|at| [(3, at), (at, 3)]));
        if says_goodbye {
            net.call(proxy, |machine, _, out| machine.goodbye(out));
        }
        net.crash(proxy);
        net.run_ms(100_000);
        assert_eq!([0, 3].map(|at| net.health(at, proxy)), [Health::Unknown, Health::Suspect]);
        net.cuts.clear();
        net.run_ms(15_000);
        assert_eq!(net.health(3, proxy), Health::Down);
        net.run_ms(70_000);
        assert_eq!([0, 3].map(|at| net.health(at, proxy)), [Health::Unknown; 2]);
    }
}
