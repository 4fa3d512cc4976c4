//! Two clusters with the same names: slots 0 to 2, and slots 3 to 5.

use super::net::{Net, WALL_MS, address, info};
use crate::formats::FormatLevel;
use crate::membership::wire::{Message, decode};
use crate::membership::{
    ClusterId, Effects, Health, JoinState, MemberInfo, StoredIds, TEXT_BYTES_MAX, hash_of,
};
use crate::ring::RingNumber;

const LIVE: Option<ClusterId> = Some(ClusterId(1));
const TEST: Option<ClusterId> = Some(ClusterId(2));

/// A new process, with the name and the directory of the node in `slot`, at the address `at`.
fn process(net: &Net, slot: usize, at: usize) -> MemberInfo {
    let number = net.nodes.len() as u64 + 1;
    let own = info(slot, slot % 3, FormatLevel::CURRENT.nonce(number << 32));
    MemberInfo { gossip: address(at), generation: number, ..own }
}

fn start(net: &mut Net, own: MemberInfo, seeds: &[usize], id: Option<ClusterId>) -> usize {
    let seeds = seeds.iter().copied().map(address).collect();
    let slot = net.start_with(own, WALL_MS + net.now_ms(), seeds, Vec::new());
    id.inspect(|id| net.nodes[slot].machine.set_cluster_id(*id));
    slot
}

/// The first cluster has the id `live`, if any.
fn two_clusters(live: Option<ClusterId>) -> Net {
    let mut net = Net::empty(1);
    for slot in 0..6 {
        let (seeds, id) = if slot < 3 { ([0, 1, 2], live) } else { ([3, 4, 5], TEST) };
        let own = process(&net, slot, slot);
        start(&mut net, own, &seeds, id);
    }
    net.run_ms(10_000);
    net
}

#[test]
fn a_node_at_a_reused_address_stays_with_its_own_cluster() {
    // With its directory, empty, and empty with a stale seed.
    for (id, seeds) in [(TEST, &[3, 4][..]), (None, &[3, 4]), (None, &[0, 3, 4])] {
        let mut net = two_clusters(LIVE);
        net.crash(5);
        let own = process(&net, 5, 2);
        let moved = start(&mut net, own, seeds, id);
        if !seeds.contains(&0) {
            // At first only the wrong cluster is heard.
            net.cuts.extend([(3, moved), (4, moved)]);
        }
        net.run_ms(10_000);
        net.cuts.clear();
        net.run_ms(15_000);
        assert_eq!(net.nodes[moved].machine.cluster_id(), TEST);
        assert_eq!((net.count(3, Health::Up), net.health(0, 2)), (3, Health::Down));
        let stranger = net.nodes[0].machine.strangers(net.now()).next().unwrap();
        assert_eq!((stranger.address, &*stranger.name), (address(2), "node-0002"));
        assert!((0..=moved).all(|slot| net.join_state(slot) == JoinState::Member));
    }
}

#[test]
fn an_empty_node_gets_the_id_from_a_seed_or_as_the_only_one() {
    for seeds in [&[0, 1][..], &[0, 20, 21, 22], &[]] {
        let mut net = two_clusters(LIVE);
        let own = process(&net, 8, 2);
        let empty = start(&mut net, own, seeds, None);
        net.run_ms(15_000);
        assert_eq!(net.nodes[empty].machine.cluster_id(), LIVE, "{seeds:?}");
        assert_eq!(net.count(empty, Health::Up), 3);
    }
}

/// Starts `count` empty nodes, named from `first_name` on. Their seeds are they themselves and the
/// first node of the live cluster, which they do not reach until they have met.
fn start_empty_group(net: &mut Net, count: usize, first_name: usize) -> Vec<usize> {
    let places: Vec<usize> = (10..10 + count).collect();
    let seeds = [&[0], &places[..]].concat();
    let mut slots = Vec::new();
    for (index, at) in places.into_iter().enumerate() {
        let name = format!("node-{:04}", first_name + index).into();
        let own = MemberInfo { name, ..process(net, at, at) };
        slots.push(start(net, own, &seeds, None));
    }
    net.cuts.extend(slots.iter().map(|slot| (*slot, 0)));
    net.run_ms(5_000);
    net.cuts.clear();
    slots
}

#[test]
fn empty_nodes_that_meet_each_other_first_join_their_seed() {
    for count in [2, 3, 6] {
        let mut net = two_clusters(LIVE);
        let group = start_empty_group(&mut net, count, 3);
        net.run_ms(15_000);
        for slot in group {
            assert_eq!(net.nodes[slot].machine.cluster_id(), LIVE, "{count}");
            assert_eq!(net.count(slot, Health::Up), 3 + count);
        }
    }
}

#[test]
fn empty_nodes_that_have_met_have_8_intervals_to_found_a_ring() {
    let mut net = two_clusters(LIVE);
    let group = start_empty_group(&mut net, 3, 3);
    net.run_ms(2_900);
    for slot in group {
        assert_eq!(net.nodes[slot].machine.cluster_id(), None);
    }
}

#[test]
fn empty_nodes_with_a_ring_or_with_live_namesakes_ignore_a_stale_seed() {
    for (first_name, founds_ring) in [(0, false), (3, true)] {
        let mut net = two_clusters(LIVE);
        let group = start_empty_group(&mut net, 3, first_name);
        if founds_ring {
            net.call(group[0], |machine, now, _| machine.set_ring(RingNumber::of_word(1), now));
        }
        net.run_ms(30_000);
        for slot in group {
            assert_eq!(net.nodes[slot].machine.cluster_id(), None, "{first_name}");
        }
    }
}

#[test]
fn the_first_node_creates_the_id_of_a_cluster_that_has_none() {
    let mut net = two_clusters(None);
    for slot in 0..3 {
        net.call(slot, |machine, now, out| {
            assert_eq!(machine.should_create_id(&OWNERS, true, now, out), slot == 0);
        });
    }
    net.nodes[0].machine.set_cluster_id(ClusterId(1));
    net.run_ms(10_000);
    assert!(net.nodes[..3].iter().all(|node| node.machine.cluster_id() == LIVE));
    assert_eq!(net.all_downs(), 0);
}

const OWNERS: [&str; 3] = ["node-0000", "node-0001", "node-0002"];

/// Restarts the node in `slot` on its directory, with this variable and these seeds in its file.
fn restart(net: &mut Net, slot: usize, configured: Option<ClusterId>, written: &[String]) -> usize {
    let before = &net.nodes[slot].machine;
    let (ids, at) = (before.stored_ids().clone(), before.own().gossip);
    let at = (0..3).find(|slot| address(*slot) == at).unwrap();
    let own = process(net, at, at);
    let next = start(net, own, &[0, 1, 2], None);
    net.nodes[next].machine.start_with_ids(ids, configured, written);
    for _ in 0..8 {
        net.run_ms(1_000);
        for slot in 6..=next {
            net.call(slot, |machine, _, out| machine.settle_configuration(&OWNERS, out));
        }
    }
    next
}

#[test]
fn the_id_of_most_seeds_wins_and_the_other_is_kept() {
    for new in [ClusterId(0), ClusterId(9)] {
        for (replaced, expected) in [(1, LIVE), (2, Some(new))] {
            let mut net = two_clusters(LIVE);
            for at in 0..replaced {
                let own = process(&net, 6 + at, at);
                let slot = start(&mut net, own, &[0, 1, 2], Some(new));
                net.cuts.extend([(2, slot), (slot, 2)]);
            }
            net.run_ms(if replaced == 2 { 10_000 } else { 0 });
            net.cuts.clear();
            net.run_ms(20_000);
            let ids = net.nodes[2].machine.stored_ids();
            assert_eq!((ids.current, net.count(2, Health::Up)), (expected, 3), "{new} {replaced}");
            assert_eq!(ids.former.first().copied(), LIVE.filter(|_| replaced == 2));
        }
    }
}

#[test]
fn two_nodes_that_list_only_each_other_agree() {
    let mut net = Net::empty(1);
    for (slot, id) in [(0, TEST), (1, LIVE)] {
        let own = process(&net, slot, slot);
        start(&mut net, own, &[1 - slot], id);
    }
    net.run_ms(10_000);
    assert!(net.nodes.iter().all(|node| node.machine.cluster_id() == LIVE));
}

#[test]
fn seeds_that_lead_to_another_running_cluster_are_not_followed() {
    for seeds in [&[3][..], &[3, 4, 5]] {
        let mut net = two_clusters(LIVE);
        net.crash(5);
        net.nodes[2].machine.set_seeds(seeds.iter().copied().map(address).collect());
        net.run_ms(30_000);
        let machine = &net.nodes[2].machine;
        assert!(machine.strangers(net.now()).next().is_some());
        assert!(machine.cluster_id() == LIVE && machine.doubt(&OWNERS, net.now()).is_none());
    }
}

#[test]
fn a_node_that_merely_has_the_address_of_the_only_seed_is_not_followed() {
    let mut net = Net::empty(1);
    for (slot, seed, id) in [(0, 20, LIVE), (1, 0, TEST)] {
        let own = process(&net, slot, slot);
        start(&mut net, own, &[seed], id);
    }
    net.run_ms(15_000);
    assert_eq!(net.nodes[1].machine.doubt(&OWNERS, net.now()).map(|one| one.id), LIVE);
}

#[test]
fn an_empty_node_does_not_join_a_copy_that_remembers_its_seeds() {
    let mut net = Net::empty(1);
    let own = process(&net, 2, 2);
    let empty = start(&mut net, own, &[0, 1, 2], None);
    let own = MemberInfo { name: "proxy".into(), ..process(&net, 9, 9) };
    let remembered = (0..3).map(|at| process(&net, 6 + at, at)).collect();
    let copy = net.start_with(own, WALL_MS, vec![address(10)], remembered);
    net.nodes[copy].machine.set_cluster_id(ClusterId(2));
    net.run_ms(15_000);
    assert_eq!(net.nodes[empty].machine.cluster_id(), None);
    assert!(net.nodes[empty].machine.strangers(net.now()).next().is_some());
}

#[test]
fn a_configured_id_waits_for_all_nodes_and_then_refuses_another() {
    let (mut net, shop) = (two_clusters(LIVE), Some(ClusterId(7)));
    for (slot, expected) in [(0, LIVE), (1, LIVE), (2, shop)] {
        let next = restart(&mut net, slot, shop, &[]);
        assert_eq!(
            (net.nodes[next].machine.cluster_id(), net.count(next, Health::Up)),
            (expected, 3)
        );
    }
    assert_eq!(net.all_downs(), 0);
    let wrong = restart(&mut net, 8, Some(ClusterId(8)), &[]);
    assert_eq!(net.nodes[wrong].machine.doubt(&OWNERS, net.now()).unwrap().configured, shop);
    let mended = restart(&mut net, wrong, None, &["other:7001".to_owned()]);
    assert_eq!(net.nodes[mended].machine.cluster_id(), shop);
}

#[test]
fn seeds_without_data_follow_the_configured_id_of_all_storage_nodes() {
    for id in [Some(ClusterId(0)), Some(ClusterId(7))] {
        let mut net = two_clusters(LIVE);
        let owner = restart(&mut net, 0, id, &[]);
        assert_eq!(net.nodes[owner].machine.cluster_id(), LIVE);
        net.call(owner, |machine, _, out| machine.settle_configuration(&OWNERS[..1], out));
        net.run_ms(30_000);
        assert_eq!([owner, 1, 2].map(|slot| net.nodes[slot].machine.cluster_id()), [id; 3]);
        assert_eq!(net.all_downs(), 0);
    }
}

#[test]
fn a_node_that_moves_returns_to_its_former_id_and_a_copy_does_not() {
    for (both_run_ms, expected) in [(0, LIVE), (15_000, Some(ClusterId(7)))] {
        let mut net = two_clusters(LIVE);
        let (own, ids) = (process(&net, 2, 9), net.nodes[2].machine.stored_ids().clone());
        let second = start(&mut net, own, &[0, 1, 2], None);
        net.nodes[second].machine.start_with_ids(ids, Some(ClusterId(7)), &[]);
        net.run_ms(both_run_ms);
        net.crash(2);
        net.run_ms(20_000);
        assert_eq!(net.nodes[second].machine.cluster_id(), expected);
    }
}

#[test]
fn the_longest_notice_fits_a_datagram() {
    let mut net = Net::settled(20, 1);
    let machine = &mut net.nodes[0].machine;
    machine.start_with_ids(StoredIds::default(), LIVE, &[]);
    machine.set_seeds((0..100).map(address).collect());
    machine.set_keys(&[[7; 32]]);
    let mut notice = machine.notice_for(hash_of(OWNERS[1]), address(99));
    notice.name = "n".repeat(TEXT_BYTES_MAX).into();
    let (message, mut out) = (Message::Notice(notice), Effects::default());
    machine.send(address(99), &message, &mut out);
    assert_eq!(decode(machine.cluster, &out.datagrams[0].1, &machine.seal).unwrap().1, message);
}

#[test]
fn the_only_seed_takes_no_id_from_a_cluster_that_is_merely_at_a_remembered_address() {
    for (is_its_seed, expected) in [(false, None), (true, TEST)] {
        let mut net = two_clusters(LIVE);
        if is_its_seed {
            net.nodes[4].machine.set_seeds(vec![address(9)]);
        }
        let own = process(&net, 9, 9);
        let remembered = vec![info(4, 1, 1), info(20, 2, 1)];
        let seed = net.start_with(own, WALL_MS + net.now_ms(), Vec::new(), remembered);
        net.run_ms(15_000);
        assert_eq!(net.nodes[seed].machine.cluster_id(), expected);
    }
}

#[test]
fn an_id_is_read_as_printed_and_any_name_is_one() {
    let id = ClusterId(0x0123_4567_89ab_cdef);
    assert_eq!(id.to_string(), "01234567-89ab-cdef");
    assert_eq!(ClusterId::of_text("01234567-89AB-cdef"), id);
    assert_ne!(ClusterId::of_text("a-b"), ClusterId::of_text("ab"));
}
