//! Two clusters with the same names: slots 0 to 2, and slots 3 to 5.

use super::net::{Net, WALL_MS, address, info};
use crate::formats::FormatLevel;
use crate::membership::{ClusterId, Health, JoinState, MemberInfo};

const LIVE: Option<ClusterId> = Some(ClusterId(1));
const TEST: Option<ClusterId> = Some(ClusterId(2));

/// A new process, with the name and the directory of the node in `slot`, at the address `at`.
fn process(net: &Net, slot: usize, at: usize, level: FormatLevel) -> MemberInfo {
    let number = net.nodes.len() as u64 + 1;
    let own = info(slot, slot % 3, level.nonce(number << 32));
    MemberInfo { gossip: address(at), generation: number, ..own }
}

fn start(net: &mut Net, own: MemberInfo, seeds: &[usize], id: Option<ClusterId>) -> usize {
    let seeds = seeds.iter().copied().map(address).collect();
    let slot = net.start_with(own, WALL_MS + net.now_ms(), seeds, Vec::new());
    id.inspect(|id| net.nodes[slot].machine.set_cluster_id(*id));
    slot
}

/// Without an id, the first cluster runs an earlier release.
fn two_clusters(live: Option<ClusterId>) -> Net {
    let mut net = Net::empty(1);
    for slot in 0..6 {
        let (seeds, id) = if slot < 3 { ([0, 1, 2], live) } else { ([3, 4, 5], TEST) };
        let level = if id.is_some() { FormatLevel::CURRENT } else { FormatLevel::CATALOG };
        let own = process(&net, slot, slot, level);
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
        let own = process(&net, 5, 2, FormatLevel::CURRENT);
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
        let own = process(&net, 8, 2, FormatLevel::CURRENT);
        let empty = start(&mut net, own, seeds, None);
        net.run_ms(15_000);
        assert_eq!(net.nodes[empty].machine.cluster_id(), LIVE, "{seeds:?}");
        assert_eq!(net.count(empty, Health::Up), 3);
    }
}

#[test]
fn an_earlier_release_is_taken_with_a_members_directory_only() {
    for (directory, expected) in [(2, Health::Up), (8, Health::Down)] {
        let mut net = two_clusters(LIVE);
        net.crash(2);
        let own = process(&net, directory, 9, FormatLevel::CATALOG);
        // It has announced itself when it first calls.
        let earlier = start(&mut net, own, &[], None);
        net.run_ms(2_000);
        net.nodes[earlier].machine.set_seeds(vec![address(0), address(1)]);
        net.run_ms(15_000);
        assert_eq!(net.health(0, 2), expected);
        assert_eq!(net.nodes[earlier].machine.cluster_id(), None, "it cannot read one");
    }
}

#[test]
fn the_first_node_creates_the_id_once_all_are_upgraded() {
    let mut net = two_clusters(None);
    let owners = ["node-0000", "node-0001", "node-0002"];
    for upgraded in 0..3 {
        let own = process(&net, upgraded, upgraded, FormatLevel::CURRENT);
        let last = start(&mut net, own, &[0, 1, 2], None);
        net.run_ms(5_000);
        for slot in 6..=last {
            net.call(slot, |machine, now, out| {
                let is_due = machine.should_create_id(&owners, true, now, out);
                assert_eq!(is_due, (slot, upgraded) == (6, 2));
            });
        }
    }
    net.nodes[6].machine.set_cluster_id(ClusterId(1));
    net.run_ms(10_000);
    assert!(net.nodes[6..].iter().all(|node| node.machine.cluster_id() == LIVE));
    assert_eq!(net.all_downs(), 0);
}

#[test]
fn a_node_follows_only_if_all_founders_were_replaced_by_fresh_ones() {
    for (replaced, is_fresh, expected) in [(2, true, TEST), (2, false, LIVE), (1, true, LIVE)] {
        let mut net = two_clusters(LIVE);
        for at in 0..replaced {
            let own = process(&net, 6 + at, at, FormatLevel::CURRENT);
            let slot = start(&mut net, own, &[], TEST);
            net.nodes[slot].machine.belonging.is_fresh = is_fresh;
        }
        net.run_ms(15_000);
        let founders = ["node-0000", "node-0001"].map(str::to_owned);
        net.call(2, |machine, now, _| machine.follow_founders(&founders, now));
        assert_eq!(net.nodes[2].machine.cluster_id(), expected);
    }
}

#[test]
fn a_node_without_addresses_follows_new_founders_if_all_its_seeds_do() {
    for (seeds, own_name, expected) in
        [(&[3, 4][..], "proxy", TEST), (&[3, 4, 20], "proxy", LIVE), (&[3, 4], "node-0002", LIVE)]
    {
        let mut net = two_clusters(LIVE);
        for slot in 3..6 {
            net.nodes[slot].machine.belonging.is_fresh = true;
        }
        let own = MemberInfo { name: own_name.into(), ..process(&net, 8, 8, FormatLevel::CURRENT) };
        let restored = start(&mut net, own, seeds, LIVE);
        net.run_ms(15_000);
        let founders = ["node-0000", "node-0001", "node-0002"].map(str::to_owned);
        net.call(restored, |machine, now, _| machine.follow_founders(&founders, now));
        assert_eq!(net.nodes[restored].machine.cluster_id(), expected, "{seeds:?}, {own_name}");
    }
}

#[test]
fn the_only_seed_takes_no_id_from_a_cluster_that_is_merely_at_a_remembered_address() {
    for (is_its_seed, expected) in [(false, None), (true, TEST)] {
        let mut net = two_clusters(LIVE);
        if is_its_seed {
            net.nodes[4].machine.set_seeds(vec![address(9)]);
        }
        let own = process(&net, 9, 9, FormatLevel::CURRENT);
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
