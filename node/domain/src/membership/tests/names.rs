//! Several processes of one name: copied data folders, new disks, clocks that were set back.

use super::net::{Net, WALL_MS, address, info};
use crate::causality::NodeId;
use crate::membership::{Event, Health, JoinState, MemberInfo};

/// Processes that the nodes in `slots` take for the member `of`.
fn processes(net: &Net, slots: &[usize], of: usize) -> Vec<u64> {
    let name = format!("node-{of:04}");
    let view = |slot: &usize| net.nodes[*slot].machine.view(&name, net.now());
    slots.iter().filter_map(|slot| view(slot).map(|view| view.info.process)).collect()
}

#[test]
fn rolled_back_folder_is_outdated_until_it_gets_a_new_id() {
    for generation in [5, 4, 1] {
        let mut net = Net::settled(4, generation);
        net.crash(3);
        let fresh = net.start(MemberInfo { generation: 5, ..info(3, 3, 50) });
        net.run_ms(3_000);
        net.crash(fresh);
        net.run_ms(10_000);
        let old = net.start(MemberInfo { generation, ..info(3, 3, 60) });
        net.run_ms(1_000);
        assert_eq!(net.join_state(old), JoinState::Outdated { generation: 5 });
        let outdated = Event::JoinState(JoinState::Outdated { generation: 5 });
        assert_eq!(
            net.events.iter().filter(|(_, slot, e)| *slot == old && *e == outdated).count(),
            1
        );
        net.run_ms(10_000);
        assert_eq!(processes(&net, &[0, 1, 2], 3), [50, 50, 50], "it announced itself");
        net.call(old, |machine, _, _| machine.renew(NodeId(9_999), 1));
        net.run_ms(8_000);
        assert_eq!(net.join_state(old), JoinState::Member);
        assert_eq!(processes(&net, &[0, 1, 2], 3), [60, 60, 60]);
        let view = net.nodes[0].machine.view("node-0003", net.now()).unwrap();
        assert_eq!((view.info.node, view.health), (NodeId(9_999), Health::Up));
    }
}

#[test]
fn copy_of_a_live_members_folder_is_refused() {
    // The start of a copy raises its generation by one. The original may have raised its own too.
    for (seed, generation) in [(1, 2), (2, 2), (3, 9)] {
        let mut net = Net::settled(4, seed);
        let copy = net.start(MemberInfo { gossip: address(77), generation, ..info(3, 3, 70) });
        net.run_ms(7_000);
        assert_eq!(net.join_state(copy), JoinState::NameTaken { gossip: address(3) });
        assert_eq!(net.join_state(3), JoinState::Member);
        assert_eq!(net.nodes[3].machine.rival_generation(), None, "the copy never was a member");
        assert_eq!(processes(&net, &[0, 1, 2], 3), [3, 3, 3]);
        assert_eq!(net.all_downs(), 0);
        let wanted = Event::NameWanted(address(77));
        let reports = net.events.iter().filter(|(_, slot, event)| *slot == 3 && *event == wanted);
        assert_eq!(reports.count(), 1, "the original reports the copy once");
    }
}

#[test]
fn of_two_members_on_copies_of_one_folder_the_later_one_stops() {
    for (seed, generation) in [(1, 1), (2, 2), (3, 50)] {
        let mut net = Net::settled(5, seed);
        let copy = 5;
        (0..5).for_each(|slot| {
            net.cut_off(slot, copy);
            net.cut_off(copy, slot);
        });
        let own = MemberInfo { gossip: address(77), generation, ..info(3, 3, 70) };
        assert_eq!(net.start(own), copy);
        net.run_ms(10_000);
        assert_eq!(net.join_state(copy), JoinState::Member, "it hears no other node");
        net.cuts.clear();
        let mut taken_for_the_copy = 0;
        let mut highest = 0;
        for _ in 0..100 {
            net.run_ms(100);
            // Each raises its generation above the other's, as nodes do, until one gives way.
            for slot in [3, copy] {
                let machine = &mut net.nodes[slot].machine;
                if let Some(other) = machine.rival_generation() {
                    machine.raise_generation(other + 1);
                    highest = highest.max(other + 1);
                }
            }
            let seen = processes(&net, &[0, 1, 2, 4], 3);
            taken_for_the_copy += seen.iter().filter(|process| **process == 70).count();
        }
        assert_eq!(taken_for_the_copy, 0, "others replaced a live member by the copy");
        assert_eq!(net.join_state(copy), JoinState::NameTaken { gossip: address(3) });
        assert_eq!(net.join_state(3), JoinState::Member);
        assert!(highest > generation, "neither raised its generation");
        let outdated = |(_, slot, event): &(u64, usize, Event)| {
            *slot == copy && matches!(event, Event::JoinState(JoinState::Outdated { .. }))
        };
        assert!(!net.events.iter().any(outdated), "a process that gave way must stop");
        net.run_ms(5_000);
        assert!([0, 1, 2, 3, 4].iter().all(|slot| net.count(*slot, Health::Up) == 5));
        assert_eq!(net.nodes[3].machine.rival_generation(), None);
        assert_eq!(net.all_downs(), 0);
    }
}

#[test]
fn restart_at_another_address_gets_the_name_of_a_crashed_process() {
    let mut net = Net::settled(5, 4);
    net.crash(3);
    let moved = MemberInfo { gossip: address(77), generation: 2, ..info(3, 3, 70) };
    let slot = net.start(moved);
    net.run_ms(12_000);
    assert_eq!(net.join_state(slot), JoinState::Member);
    assert_eq!(processes(&net, &[0, 1, 2, 4], 3), [70; 4]);
    assert!([0, 1, 2, 4, slot].iter().all(|slot| net.count(*slot, Health::Up) == 5));
}

#[test]
fn second_live_process_of_a_name_is_refused() {
    for seed in 0..5 {
        let mut net = Net::settled(4, seed);
        let other = MemberInfo { node: NodeId(7), gossip: address(77), ..info(3, 3, 70) };
        let second = net.start(other);
        net.run_ms(7_000);
        let taken = JoinState::NameTaken { gossip: address(3) };
        assert_eq!(net.join_state(second), taken, "seed {seed}");
        let is_report = |(_, slot, event): &(u64, usize, Event)| {
            *slot == second && *event == Event::JoinState(taken)
        };
        assert_eq!(net.events.iter().filter(|event| is_report(event)).count(), 1);
        net.run_ms(60_000);
        assert_eq!(net.join_state(second), taken);
        assert_eq!(net.join_state(3), JoinState::Member);
        assert_eq!(processes(&net, &[0, 1, 2], 3), [3, 3, 3], "the first process stays the member");
        assert_eq!(net.all_downs(), 0);
        // The name is free once the first process is gone.
        net.crash(3);
        net.run_ms(25_000);
        assert_eq!(net.join_state(second), JoinState::Member);
        assert_eq!(processes(&net, &[0, 1, 2], 3), [70, 70, 70]);
    }
}

#[test]
fn node_with_a_new_disk_gets_its_name_after_four_intervals() {
    let mut net = Net::settled(5, 6);
    net.crash(2);
    net.run_ms(8_000);
    let slot = net.start(MemberInfo { node: NodeId(5_555), ..info(2, 2, 20) });
    net.run_ms(3_500);
    assert_eq!(net.join_state(slot), JoinState::Joining);
    net.run_ms(4_000);
    assert_eq!(net.join_state(slot), JoinState::Member);
    assert_eq!(processes(&net, &[0, 1, 3, 4], 2), [20, 20, 20, 20]);
    assert!((0..5).filter(|s| *s != 2).all(|s| net.count(s, Health::Up) == 5));
}

#[test]
fn clock_set_back_does_no_harm() {
    let mut net = Net::settled(4, 7);
    net.crash(1);
    net.run_ms(8_000);
    let own = MemberInfo { generation: 2, ..info(1, 1, 10) };
    let slot = net.start_with(own, 12_345, vec![address(0)], Vec::new());
    net.run_ms(4_000);
    assert_eq!(processes(&net, &[0, 2, 3], 1), [10, 10, 10]);
    let view = net.nodes[slot].machine.view("node-0001", net.now()).unwrap();
    assert!(view.incarnation > WALL_MS);
    assert_eq!(
        net.nodes[slot].machine.counters().raises,
        0,
        "its first incarnation was high enough"
    );
    // A process that was alone at its start hears of its former process only later.
    net.crash(slot);
    net.run_ms(8_000);
    (0..4).for_each(|other| net.cut_off(other, 5));
    let own = MemberInfo { generation: 3, ..info(1, 1, 11) };
    let slot = net.start_with(own, 12_345, vec![address(0)], Vec::new());
    assert_eq!(slot, 5);
    net.run_ms(5_000);
    assert_eq!(net.join_state(slot), JoinState::Member);
    assert_eq!(processes(&net, &[0, 2, 3], 1), [10, 10, 10]);
    net.cuts.clear();
    net.run_ms(6_000);
    assert_eq!(processes(&net, &[0, 2, 3], 1), [11, 11, 11]);
    assert!(net.nodes[slot].machine.counters().raises >= 1);
    assert!([0, 2, 3].iter().all(|slot| net.count(*slot, Health::Up) == 4));
}

#[test]
fn of_two_members_of_one_name_the_later_one_gives_way() {
    let mut net = Net::settled(6, 8);
    let halves = || (0..3).flat_map(|a| (3..7).map(move |b| (a, b)));
    for (a, b) in halves() {
        net.cut_off(a, b);
        net.cut_off(b, a);
    }
    net.run_ms(20_000);
    // In the other half, a process starts under the name of a member of the first half.
    let other = MemberInfo { node: NodeId(7), gossip: address(77), ..info(2, 2, 70) };
    let second = net.start_with(other, WALL_MS + net.now_ms(), vec![address(4)], Vec::new());
    net.run_ms(10_000);
    assert_eq!(net.join_state(second), JoinState::Member);
    net.cuts.clear();
    net.run_ms(30_000);
    assert_eq!(net.join_state(second), JoinState::NameTaken { gossip: address(2) });
    assert_eq!(net.join_state(2), JoinState::Member);
    assert_eq!(processes(&net, &[0, 1, 3, 4, 5], 2), [2; 5]);
    assert!([0, 1, 3, 4, 5].iter().all(|slot| net.count(*slot, Health::Up) == 6));
}

#[test]
fn old_heartbeats_of_a_dead_process_do_not_take_its_name_back() {
    let restarted = MemberInfo { generation: 2, ..info(3, 3, 50) };
    let wiped = MemberInfo { node: NodeId(9_999), ..info(3, 3, 50) };
    for (successor, pause_ms) in [(restarted, 1_000), (wiped, 0)] {
        let mut net = Net::settled(4, 1);
        let mut heartbeats = Vec::new();
        for _ in 0..5 {
            net.run_ms(1_000);
            heartbeats.push(net.nodes[3].machine.own.clone());
        }
        net.crash(3);
        let new = net.start(successor);
        net.run_ms(20_000);
        for old in &heartbeats {
            net.call(new, |machine, now, out| {
                machine.receive_own_version(old.version, Some(old), now, out);
            });
            net.run_ms(pause_ms);
        }
        assert_eq!(net.join_state(new), JoinState::Member);
    }
}

/// Both tick with jitter, so a round may bring no new heartbeat and the next one may be late.
#[test]
fn a_second_process_never_gets_the_name_of_a_live_member() {
    let mut net = Net::settled(2, 1);
    let second = net.start(info(2, 1, 50));
    net.run_ms(3_600_000);
    let took_it = |(_, slot, event): &(u64, usize, Event)| {
        *slot == second && *event == Event::JoinState(JoinState::Member)
    };
    assert!(!net.events.iter().any(took_it));
}

#[test]
fn members_get_the_record_of_a_process_with_the_incarnation_of_its_predecessor() {
    let mut net = Net::settled(3, 1);
    net.nodes[2].machine.own.info = MemberInfo { generation: 2, ..info(2, 2, 50) };
    net.run_ms(5_000);
    assert_eq!(processes(&net, &[0, 1], 2), [50, 50]);
}

#[test]
fn a_start_is_refused_only_for_heartbeats_that_rise_over_two_intervals() {
    let taken = JoinState::NameTaken { gossip: address(3) };
    for (pause_ms, expected) in [(600, JoinState::Joining), (700, taken)] {
        let mut net = Net::settled(4, 1);
        let mut heartbeats = Vec::new();
        for _ in 0..4 {
            net.run_ms(1_100);
            heartbeats.push(net.nodes[3].machine.own.clone());
        }
        (0..4).for_each(|slot| net.crash(slot));
        let new = net.start(MemberInfo { node: NodeId(9_999), ..info(3, 3, 50) });
        for old in &heartbeats {
            net.call(new, |machine, now, out| {
                machine.receive_own_version(old.version, Some(old), now, out);
            });
            net.run_ms(pause_ms);
        }
        assert_eq!(net.join_state(new), expected);
    }
}
