//! Damaged, forged and oversized datagrams.

use proptest::prelude::*;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::net::{Net, WALL_MS, address, info};
use crate::causality::NodeId;
use crate::membership::seal::Seal;
use crate::membership::wire::{
    self, Beat, DATAGRAM_BYTES_MAX, Header, Message, News, Record, Summary, Suspicion, Version,
};
use crate::membership::{
    AHEAD_MS_MAX, DropReason, Effects, Health, JoinState, MEMBERS_MAX, Machine, MemberInfo,
    Options, TEXT_BYTES_MAX, hash_of,
};
use starling_runtime::time::Instant;

fn version(incarnation: u64, heartbeat: u64) -> Version {
    let mut beat = Beat::default();
    (0..heartbeat).for_each(|_| beat = beat.next());
    Version { incarnation, beat }
}

fn sender(name: &str, process: u64, version: Version) -> Header {
    Header {
        cluster_id: None,
        sender: hash_of(name),
        process,
        announced: true,
        version,
        load: 3,
        ring: 0,
    }
}

/// One message of each kind.
fn messages() -> Vec<Message> {
    let suspicions =
        vec![Suspicion { target: 5, version: version(7, 8), reporters: vec![(1, 2), (3, 4)] }];
    let versions = vec![
        (9, version(WALL_MS, 5)),
        (1, Version { beat: version(0, 1).beat.stop(), ..version(3, 0) }),
    ];
    let six = MemberInfo { gossip: "[2001:db8::7]:7000".parse().unwrap(), ..info(3, 3, 3) };
    let records =
        [info(2, 2, 2), six].map(|info| Record { info, version: version(4, 4), started_ms: 9 });
    vec![
        Message::Summary(Summary {
            first: 3,
            last: 1,
            versions: versions.clone(),
            suspicions: suspicions.clone(),
        }),
        Message::News(News {
            is_answer: true,
            versions,
            wanted: vec![7, 8],
            suspicions,
            records: records.into(),
        }),
        Message::Ping { origin: 1 },
        Message::Pong { origin: 1, target: 2, version: version(1, 2) },
        Message::PingRequest { target: 3 },
    ]
}

#[test]
fn decoded_messages_equal_encoded_ones() {
    for seal in [Seal::default(), Seal::new(&[[7; 32]])] {
        for message in messages() {
            let header = sender("a", 5, version(WALL_MS, 100));
            let bytes = wire::encode(77, &header, &message, &seal);
            assert_eq!(wire::decode(77, &bytes, &seal), Ok((header, message)));
            assert_eq!(wire::decode(78, &bytes, &seal), Err(DropReason::OtherCluster));
        }
    }
}

#[test]
fn computed_sizes_equal_encoded_sizes() {
    let header = sender("a", 5, version(WALL_MS, 100));
    let size = |message: &Message| wire::encode(77, &header, message, &Seal::default()).len();
    let news = |versions: &[(u64, Version)], suspicions: &[Suspicion], records: &[Record]| {
        size(&Message::News(News {
            is_answer: true,
            versions: versions.to_vec(),
            wanted: vec![],
            suspicions: suspicions.to_vec(),
            records: records.to_vec(),
        }))
    };
    for message in messages() {
        let Message::News(News { versions, suspicions, records, .. }) = message else { continue };
        let empty = news(&[], &[], &[]);
        for record in records {
            assert_eq!(
                news(&[], &[], std::slice::from_ref(&record)) - empty,
                wire::record_bytes(&record)
            );
        }
        let claims_bytes: usize = suspicions.iter().map(wire::suspicion_bytes).sum();
        assert!(news(&[], &suspicions, &[]) - empty <= claims_bytes);
        let base = versions.iter().map(|(_, s)| s.incarnation).min().unwrap();
        let bytes: usize = versions.iter().map(|(_, s)| wire::version_bytes(*s, base)).sum();
        assert!(news(&versions, &[], &[]) - empty <= bytes + 9);
    }
}

#[test]
fn longest_record_fits_one_datagram() {
    let long = || "x".repeat(TEXT_BYTES_MAX).into();
    let six = "[2001:db8:1111:2222:3333:4444:5555:7777]:65535".parse().unwrap();
    let info = MemberInfo {
        name: long(),
        rpc: long(),
        http: long(),
        zone: long(),
        datacenter: long(),
        gossip: six,
        generation: 1 << 62,
        vnodes: u32::MAX,
        load: u32::MAX,
        ..info(0, 0, u64::MAX)
    };
    assert_eq!(info.check(), Ok(()));
    let too_long = "x".repeat(TEXT_BYTES_MAX + 1).into();
    assert!(MemberInfo { zone: too_long, ..info.clone() }.check().is_err());
    assert!(MemberInfo { name: "".into(), ..info.clone() }.check().is_err());
    // Two members with such records find each other.
    let mut net = Net::empty(1);
    net.options.keys = vec![[1; 32]];
    net.start(MemberInfo { gossip: address(0), ..info.clone() });
    let name: String = "y".repeat(TEXT_BYTES_MAX);
    net.start(MemberInfo { gossip: address(1), name: name.as_str().into(), ..info });
    net.run_ms(5_000);
    assert_eq!((net.known(0), net.known(1)), (2, 2));
    assert!(net.longest <= DATAGRAM_BYTES_MAX);
}

#[test]
fn datagrams_of_other_clusters_and_secrets_are_dropped() {
    let mut net = Net::empty(1);
    net.options.keys = vec![[1; 32]];
    net.start(info(0, 0, 1));
    let right = net.options.clone();
    net.options.keys = vec![[2; 32]];
    net.start(info(1, 1, 2));
    net.options = Options { cluster: "other".into(), ..right.clone() };
    net.start(info(2, 2, 3));
    net.options = Options { keys: Vec::new(), ..right };
    net.start(info(3, 3, 4));
    net.run_ms(10_000);
    let counters = net.nodes[0].machine.counters();
    assert!(counters.unauthenticated >= 10 && counters.foreign >= 5, "{counters:?}");
    assert_eq!(counters.sent, 0, "a dropped datagram was answered");
    assert!((0..4).all(|slot| net.known(slot) == 1));
}

#[test]
fn member_in_transition_hears_those_with_and_without_the_secret() {
    let mut net = Net::empty(1);
    net.start(info(0, 0, 1));
    net.options.keys = vec![[1; 32]];
    net.start(info(1, 1, 2));
    net.run_ms(10_000);
    assert_eq!((net.known(0), net.known(1)), (1, 1));
    let seeds = vec![address(0), address(1)];
    net.start_with(info(2, 2, 3), WALL_MS + net.now_ms(), seeds, Vec::new());
    net.nodes[2].machine.let_in_members_without_secret();
    net.run_ms(30_000);
    let up: Vec<usize> = (0..3).map(|slot| net.count(slot, Health::Up)).collect();
    assert_eq!(up, [3, 3, 3]);
}

#[test]
fn members_beyond_the_limit_are_refused() {
    let mut machine = Machine::new(info(0, 0, 1), WALL_MS, Options::default(), Instant::default());
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let seal = Seal::default();
    let cluster = hash_of("starling");
    for at in 0..MEMBERS_MAX + 100 {
        let info = MemberInfo { name: format!("m{at}").into(), ..info(1, 1, 1) };
        if at % 2 == 0 {
            machine.remember(info);
            continue;
        }
        let header = sender(&info.name, 1, version(1, 1));
        let records = vec![Record { info, version: version(1, 1), started_ms: 1 }];
        let news = Message::News(News { records, ..News::default() });
        let bytes = wire::encode(cluster, &header, &news, &seal);
        machine.receive(Instant::default(), address(1), &bytes, &mut rng, &mut Effects::default());
    }
    assert_eq!(machine.members(Instant::default()).len(), MEMBERS_MAX + 1);
    assert_eq!(machine.counters().refused, 100);
}

#[test]
fn answers_to_one_datagram_are_bounded() {
    let mut net = Net::empty(2);
    for slot in 0..600 {
        net.start(info(slot, slot, slot as u64));
    }
    net.run_ms(8_000);
    assert_eq!(net.known(0), 600);
    let header = Header { announced: false, ..sender("newcomer", 5, Version::default()) };
    let empty = Message::Summary(Summary {
        first: 0,
        last: u64::MAX,
        versions: vec![],
        suspicions: vec![],
    });
    let bytes = wire::encode(hash_of("starling"), &header, &empty, &Seal::default());
    let before = net.nodes[0].machine.counters();
    net.deliver(0, address(999), &bytes);
    assert_eq!(net.nodes[0].machine.counters().sent - before.sent, 16);
    assert!(net.longest <= DATAGRAM_BYTES_MAX);
}

/// A machine that knows three other members.
fn victim() -> (Machine, ChaCha8Rng) {
    let mut machine = Machine::new(info(0, 0, 1), WALL_MS, Options::default(), Instant::default());
    (1..4).for_each(|slot| machine.remember(info(slot, slot, 1)));
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    machine.tick(Instant::default(), &mut rng, &mut Effects::default());
    (machine, rng)
}

#[test]
fn damaged_datagrams_change_nothing() {
    let (mut machine, mut rng) = victim();
    let seal = Seal::default();
    let cluster = hash_of("starling");
    let now = Instant::default();
    let before = format!("{:?}", machine.members(now));
    let mut out = Effects::default();
    let mut sent = 0;
    for message in messages() {
        let bytes = wire::encode(cluster, &sender("node-0001", 5, version(9, 9)), &message, &seal);
        for bit in 0..bytes.len() * 8 {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            machine.receive(now, address(1), &bytes, &mut rng, &mut out);
            machine.receive(now, address(1), &bytes[..bit / 8], &mut rng, &mut out);
            sent += 2;
        }
    }
    assert_eq!(machine.counters().malformed, sent);
    assert_eq!(format!("{:?}", machine.members(now)), before);
    assert!(out.datagrams.is_empty() && out.events.is_empty());
}

proptest! {
    #[test]
    fn random_content_with_right_checksum_never_panics(seed: u64) {
        // Bytes change before the checksum is added, so the decoder and the machine see them.
        let (mut machine, mut rng) = victim();
        let mut dice = ChaCha8Rng::seed_from_u64(seed);
        let seal = Seal::default();
    let cluster = hash_of("starling");
        let mut now = Instant::default();
        for round in 0..60 {
            let names = ["node-0000", "node-0001", "node-0009"];
            let header = sender(names[round % 3], dice.next_u64(), version(WALL_MS + 1, 3));
            let all = messages();
            let message = &all[dice.random_range(0..all.len())];
            let mut bytes = wire::encode(cluster, &header, message, &seal);
            bytes.truncate(bytes.len() - 4);
            for _ in 0..dice.random_range(0..4) {
                let at = dice.random_range(11..bytes.len());
                bytes[at] = dice.random();
            }
            seal.close(&mut bytes);
            let mut out = Effects::default();
            now += std::time::Duration::from_millis(dice.random_range(0..700));
            machine.receive(now, address(1), &bytes, &mut rng, &mut out);
            machine.tick(now, &mut rng, &mut out);
            for (_, bytes) in out.datagrams {
                prop_assert!(bytes.len() <= DATAGRAM_BYTES_MAX);
                prop_assert!(wire::decode(cluster, &bytes, &seal).is_ok());
            }
            machine.members(now);
        }
    }

    #[test]
    fn random_bytes_are_dropped(bytes in proptest::collection::vec(any::<u8>(), 0..1_500)) {
        let (mut machine, mut rng) = victim();
        let mut out = Effects::default();
        machine.receive(Instant::default(), address(1), &bytes, &mut rng, &mut out);
        prop_assert_eq!(machine.counters().malformed, 1);
        prop_assert!(out.datagrams.is_empty() && out.events.is_empty());
    }
}

/// Forged messages about a member whose true record is `own`, each with a version for the header.
/// Every field takes its extreme values. `limit` is the highest incarnation that members accept.
fn forgeries(own: &Record, limit: u64) -> Vec<(Version, Message)> {
    let most = 1 << 62;
    let Version { incarnation, beat } = own.version;
    let info = &own.info;
    let hash = hash_of(&info.name);
    let news = |versions, suspicions, records| {
        Message::News(News { is_answer: true, versions, wanted: vec![hash], suspicions, records })
    };
    let mut all = Vec::new();
    for incarnation in [0, incarnation, incarnation + 1, limit, limit + 1, most] {
        for beat in [Beat(0), beat.next(), beat.stop(), Beat(most - 1), Beat(most)] {
            let version = Version { incarnation, beat };
            let versions = vec![(hash, version)];
            let reporters = [0, 1, 2, 4].map(|n| (hash_of(&format!("node-{n:04}")), most));
            let suspicions =
                vec![Suspicion { target: hash, version, reporters: reporters.to_vec() }];
            let records = [0, most].map(|started_ms| Record { version, started_ms, ..own.clone() });
            let summary = Summary {
                first: 0,
                last: u64::MAX,
                versions: versions.clone(),
                suspicions: suspicions.clone(),
            };
            all.push((version, Message::Summary(summary)));
            all.push((version, Message::Pong { origin: hash, target: hash, version }));
            all.push((version, news(versions, suspicions, records.to_vec())));
        }
    }
    let elsewhere = address(66);
    let process = info.process ^ 1;
    let infos = [
        info.clone(),
        MemberInfo { gossip: elsewhere, rpc: "66:1".into(), http: "66:2".into(), ..info.clone() },
        MemberInfo { gossip: elsewhere, process, ..info.clone() },
        MemberInfo { process, ..info.clone() },
        MemberInfo { process, generation: info.generation + 1, ..info.clone() },
        MemberInfo { process, generation: most, ..info.clone() },
        MemberInfo { process: 0, generation: 0, node: NodeId(0), ..info.clone() },
        MemberInfo { process: u64::MAX, node: NodeId(u64::MAX), ..info.clone() },
        MemberInfo { vnodes: 0, zone: "".into(), datacenter: "x".into(), ..info.clone() },
        MemberInfo { vnodes: u32::MAX, load: u32::MAX, ..info.clone() },
    ];
    let version = Version { incarnation: incarnation + 1, beat };
    all.extend(infos.map(|info| {
        (version, news(vec![], vec![], vec![Record { info, version, started_ms: 0 }]))
    }));
    all
}

#[test]
fn cluster_recovers_from_any_forged_datagram_within_ten_intervals() {
    let mut net = Net::settled(5, 9);
    let members = |net: &Net, slot: usize| -> Vec<(MemberInfo, Health)> {
        let views = net.nodes[slot].machine.members(net.now()).into_iter();
        views.map(|view| (MemberInfo { generation: 0, ..view.info }, view.health)).collect()
    };
    let expected = members(&net, 0);
    assert_eq!(expected.len(), 5);
    for at in 0..forgeries(&net.nodes[3].machine.own, 0).len() {
        // Each forgery goes to two members, and in the name of two.
        for (victim, name) in
            [(0, "node-0001"), (0, "node-0003"), (3, "node-0001"), (3, "node-0003")]
        {
            let limit = WALL_MS + net.now_ms() + AHEAD_MS_MAX;
            let (version, message) = forgeries(&net.nodes[3].machine.own, limit).swap_remove(at);
            let version = if name == "node-0003" { version } else { Version::default() };
            let header = sender(name, 99, version);
            let bytes = wire::encode(hash_of("starling"), &header, &message, &Seal::default());
            net.deliver(victim, address(66), &bytes);
            for _ in 0..10 {
                net.run_ms(1_000);
                // The node raises its generation above that of a rival, so do the same here.
                let machine = &mut net.nodes[3].machine;
                if let Some(other) = machine.rival_generation() {
                    machine.raise_generation(other + 1);
                }
            }
            for slot in 0..5 {
                assert_eq!(
                    members(&net, slot),
                    expected,
                    "at {slot}: {name} told {victim}: {message:?}"
                );
                assert_eq!(net.join_state(slot), JoinState::Member, "{message:?}");
            }
        }
    }
}
