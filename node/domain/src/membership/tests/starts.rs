//! A process starts with outdated addresses, after a slow lookup, or without a ring.

use super::net::{Net, WALL_MS, address, info};
use crate::membership::{Event, Health, MemberInfo};
use crate::ring::RingNumber;

#[test]
fn members_that_have_all_moved_meet_at_their_seed() {
    for seed in 0..10 {
        let mut net = Net::empty(seed);
        let last: Vec<MemberInfo> = (0..8).map(|named| info(100 + named, named, 0)).collect();
        for slot in 0..8 {
            net.start_with(info(slot, slot, 1), WALL_MS, vec![address(0)], last.clone());
        }
        net.run_ms(5_000);
        assert!((0..8).all(|slot| net.count(slot, Health::Up) == 8), "seed {seed}");
    }
}

#[test]
fn a_dead_seed_gets_little_gossip_while_all_members_are_up() {
    let sent = |seeds: &[usize]| {
        let mut net = Net::settled(10, 1);
        net.nodes[1].machine.set_seeds(seeds.iter().copied().map(address).collect());
        net.run_ms(100_000);
        net.nodes[1].machine.counters().sent
    };
    assert!(sent(&[99]) < sent(&[]) + 50);
}

#[test]
fn only_a_pause_after_the_first_round_slows_probes() {
    for (after_ms, pauses) in [(None, 0), (Some(100), 1)] {
        let mut net = Net::empty(1);
        let slot = net.start(info(0, 0, 1));
        if let Some(ms) = after_ms {
            net.run_ms(ms);
        }
        net.pause(slot, 5_000);
        net.run_ms(5_100);
        let machine = &net.nodes[slot].machine;
        assert_eq!(machine.recent_pauses, pauses);
    }
}

#[test]
fn the_first_record_of_a_member_brings_its_ring() {
    let mut net = Net::settled(1, 1);
    net.call(0, |machine, now, _| machine.set_ring(RingNumber::FIRST, now));
    let new = net.start(info(1, 1, 1));
    net.run_ms(2_000);
    let first =
        |wanted: Event| net.events.iter().find(|e| (e.1, &e.2) == (new, &wanted)).unwrap().0;
    let name = info(0, 0, 0).name;
    assert_eq!(first(Event::NewerRing(name.clone())), first(Event::Learned(name)));
}

#[test]
fn a_ring_is_awaited_until_the_member_that_has_it_is_down() {
    let mut net = Net::settled(3, 1);
    net.call(0, |machine, now, _| machine.set_ring(RingNumber::FIRST, now));
    net.run_ms(100);
    net.crash(0);
    net.run_ms(3_500);
    assert_eq!(net.nodes[1].machine.reachable_ring(net.now()), RingNumber::FIRST);
    net.run_ms(5_000);
    assert_eq!(net.nodes[1].machine.reachable_ring(net.now()), RingNumber::default());
}

#[test]
fn the_only_member_that_reaches_a_restarted_one_finds_it_within_a_few_rounds() {
    for seed in 0..30 {
        let mut net = Net::settled(5, seed);
        net.crash(0);
        net.run_ms(10_000);
        (1..5).for_each(|slot| net.nodes[slot].machine.set_seeds(Vec::new()));
        let back = net.start(MemberInfo { generation: 2, ..info(0, 0, 9) });
        net.cuts.extend((1..4).map(|slot| (back, slot)));
        net.run_ms(4_500);
        assert_eq!(net.health(4, 0), Health::Up, "seed {seed}");
    }
}
