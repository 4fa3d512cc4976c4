//! Random changes of random rings.

use proptest::prelude::*;

use super::*;

fn member(name: &str) -> Member {
    Member { name: name.into(), zone: String::new(), datacenter: "d".into(), vnodes: 64 }
}

/// Another number of copies in the only datacenter.
fn to_copies(count: u8) -> Changes {
    Changes { copies: Some(Copies { datacenter: None, count }), ..Changes::default() }
}

/// Number of replicas that reads ask.
fn read_copies(record: &RingRecord) -> u8 {
    record.read_slots().len()
}

fn members(count: usize) -> Vec<Member> {
    (1..=count).map(|n| member(&format!("n{n}"))).collect()
}

fn refused(record: &RingRecord, changes: Changes) -> String {
    let reasons = plan(record, &changes).unwrap_err();
    reasons.iter().map(Reason::to_string).collect::<Vec<_>>().join("\n")
}

#[test]
fn loss_counts_complete_copies_and_acks() {
    let closed = found(&members(5), 64, 3).unwrap();
    let filling = plan(&closed, &to_copies(5)).unwrap();
    let three = ["n1", "n2", "n3"];
    assert!(only_at(&closed, &three) > 0);
    assert_eq!(only_at(&filling, &three), only_at(&closed, &three));
    let five = outcome(&filling);
    assert_eq!((only_at(&five, &three), acked_only_at(&five, &three, Level::Quorum)), (0, 64));
    assert_eq!(acked_only_at(&five, &three[..2], Level::Quorum), 0);
    assert_eq!(acked_only_at(&five, &three[..1], Level::One), 64);
}

#[test]
fn a_dead_node_is_removed_when_no_further_change_has_room() {
    let join = |record: RingRecord, name: &str| {
        plan(&record, &Changes { join: vec![member(name)], ..Changes::default() }).unwrap()
    };
    let full = ["n4", "n5", "n6"].into_iter().fold(found(&members(3), 64, 3).unwrap(), join);
    assert_eq!(full.tables.len(), TABLES_MAX);
    for (at, dead) in (0..).zip(members(6)) {
        // In some partitions, each node but a dead founder may hold another replica already.
        let join = if at < 3 { vec![member("n7")] } else { Vec::new() };
        let next =
            plan(&full, &Changes { remove: vec![dead.name], join, ..Changes::default() }).unwrap();
        assert!(!next.holders().contains(&NodeIndex(at)));
        assert_eq!(RingRecord::from_bytes(&next.to_bytes()).as_ref(), Ok(&next));
        for partition in (0..64).map(PartitionId) {
            let all: Vec<_> = (0..3).flat_map(|slot| next.candidates(partition, slot)).collect();
            assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len(), "one replica a node");
        }
    }
}

#[test]
fn all_reasons_against_a_change_are_told_together() {
    let mut founders = members(3);
    founders[2].zone = "b".into();
    let record = found(&founders, 8, 3).unwrap();
    let changes = Changes {
        join: vec![member("n1"), Member { vnodes: 0, ..member("p") }],
        leave: vec!["n3".into(), "n9".into()],
        weight: vec![("n2".into(), 0), ("n1".into(), 5)],
        ..Changes::default()
    };
    insta::assert_snapshot!(refused(&record, changes), @"
    n1 is named twice: ask for one change at a time
    n1 holds data already: leave it out of --join
    p has 0 vnodes, so it is a proxy: give its file vnodes above 0, and restart it
    no node called n9 holds data: `starling status` shows the names
    0 vnodes for n2: use 1 to 4096
    2 nodes would be left for 3 copies: add --join, or first ask for fewer --copies
    ");
    insta::assert_snapshot!(refused(&record, Changes::default()), @"there is nothing to change: say --join, --leave, --remove, --weight, --zone or --copies");
    let swap = Changes { join: vec![member("n4")], leave: vec!["n3".into()], ..Changes::default() };
    insta::assert_snapshot!(refused(&record, swap), @"copies would lie in fewer zones, 1 in place of 2: say --fewer-zones if that is right");
}

#[test]
fn new_node_takes_replicas_of_others_and_nothing_else_moves() {
    let record = found(&members(3), 64, 3).unwrap();
    let joined = Changes { join: vec![member("n4")], ..Changes::default() };
    let next = plan(&record, &joined).unwrap();
    assert_eq!((next.number, next.tables.len()), (record.number.next(), 2));
    let new = NodeIndex(3);
    for (old, now) in record.tables[0].iter().zip(&next.tables[0]) {
        assert!(old == now || *now == new, "{old:?} to {now:?}");
    }
    let shares = shares(&record, &next);
    let counts: Vec<_> = shares.iter().map(|s| (s.now, s.then, s.receives)).collect();
    let (new, others) = counts.split_last().unwrap();
    assert_eq!((new.0, new.1), (0, new.2));
    assert!((46..=50).contains(&new.1), "{new:?} is a quarter");
    assert!(others.iter().all(|(now, then, receives)| now > then && *receives == 0), "{others:?}");
    let closed = next_step(&next, record.voters.clone());
    assert!(closed.is_closed());
    assert_eq!(RingRecord::from_bytes(&next.to_bytes()), Ok(next));
}

#[test]
fn removed_node_is_asked_for_nothing_and_the_ring_stays_open() {
    let record = found(&members(4), 64, 3).unwrap();
    let removal = Changes { remove: vec!["n2".into()], ..Changes::default() };
    let next = plan(&record, &removal).unwrap();
    let gone = NodeIndex(1);
    assert!(next.tables.iter().flatten().all(|node| *node != gone) && !next.is_closed());
    assert_eq!((next.fence(), record.fence()), (2, 0));
    assert!(next.removed_after(record.number).eq([gone]));
    assert_eq!(next.removed_after(next.number).next(), None);

    let closed = next_step(&next, record.voters.clone());
    let back = Changes { join: vec![member("n2")], ..Changes::default() };
    let back = plan(&closed, &back).unwrap();
    assert!(back.tables[0].contains(&gone));
    assert!(back.removed_after(record.number).eq([gone]), "what it held before does not count");

    let single = found(&members(2), 8, 1).unwrap();
    insta::assert_snapshot!(refused(&single, removal), @"n2 has the only copies of its keys: start it, or a new machine with its data folder. If its disk is gone too, say --lost in place of --remove");
}

#[test]
fn lost_majority_leaves_its_votes_to_the_others() {
    let record = found(&members(5), 64, 3).unwrap();
    let lost = || ["n1", "n2", "n3"].map(str::to_owned).to_vec();
    let join = vec![member("n6")];
    let next = plan(&record, &Changes { lost: lost(), join, ..Changes::default() }).unwrap();
    assert_eq!((next.number.era, next.number.number), (1, 2));
    let voters: Vec<u16> = next.voters.iter().map(|voter| voter.node.0).collect();
    assert_eq!((voters, next.removed.len()), (vec![3, 4], 3));
    let alone = only_at(&record, &["n1", "n2", "n3"]);
    assert!((1..20).contains(&alone), "{alone} of 64 partitions had all copies there");
    let all =
        Changes { lost: members(5).into_iter().map(|m| m.name).collect(), ..Changes::default() };
    insta::assert_snapshot!(refused(&record, all), @"0 nodes would be left for 3 copies: add --join, or first ask for fewer --copies");
}

#[derive(Clone, Debug)]
enum Step {
    Join(usize),
    Remove(usize),
    Leave(usize),
    Weight(usize, u32),
    Copies(usize, u8),
    Close,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        3 => (0..9usize).prop_map(Step::Join),
        3 => (0..9usize).prop_map(Step::Leave),
        2 => (0..9usize).prop_map(Step::Remove),
        1 => (0..9usize, 16..200u32).prop_map(|(node, vnodes)| Step::Weight(node, vnodes)),
        3 => (0..2usize, 0..5u8).prop_map(|(at, n)| Step::Copies(at, n)),
        3 => Just(Step::Close),
    ];
    prop::collection::vec(step, 1..12)
}

proptest! {
    /// Whatever changes while replicas still move: no node may hold two replicas of a partition,
    /// and no replica is to be at a node that has left.
    #[test]
    fn every_replica_has_one_place_and_no_node_two(
        founders in 1..7usize, datacenters in 1..3usize, n in 1..4usize, log_q in 0..5u32,
        steps in steps(),
    ) {
        let member = |node: usize| Member {
            datacenter: format!("d{}", node % datacenters), ..member(&format!("n{node}"))
        };
        let founders: Vec<Member> = (0..founders).map(member).collect();
        let mut record = found(&founders, 1 << log_q, n).unwrap();
        for step in steps {
            let name = |node: usize| format!("n{node}");
            let changes = match step {
                Step::Join(node) => Changes { join: vec![member(node)], ..Changes::default() },
                Step::Leave(node) => Changes { leave: vec![name(node)], ..Changes::default() },
                Step::Remove(node) => Changes { remove: vec![name(node)], ..Changes::default() },
                Step::Weight(node, vnodes) => {
                    Changes { weight: vec![(name(node), vnodes)], ..Changes::default() }
                }
                Step::Copies(at, count) => {
                    let datacenter = Some(format!("d{}", at % datacenters));
                    Changes { copies: Some(Copies { datacenter, count }), ..Changes::default() }
                }
                Step::Close => {
                    if !record.is_closed() {
                        record = next_step(&record, record.voters.clone());
                    }
                    continue;
                }
            };
            let Ok(next) = plan(&record, &changes) else { continue };
            prop_assert!(next.tables.len() <= TABLES_MAX);
            prop_assert_eq!(RingRecord::from_bytes(&next.to_bytes()), Ok(next.clone()));
            for partition in (0..next.partitions).map(PartitionId) {
                let mut all = Vec::new();
                for slot in 0..next.replicas.len() {
                    let candidates: Vec<NodeIndex> = next.candidates(partition, slot).collect();
                    let target = &next.members[usize::from(candidates[0].0)];
                    let place = usize::from(next.replicas[slot].datacenter.0);
                    prop_assert!(target.vnodes > 0, "{target:?} has left");
                    prop_assert_eq!(&target.datacenter, &next.datacenters[place]);
                    all.extend(candidates);
                }
                let count = all.len();
                all.sort_unstable();
                all.dedup();
                prop_assert_eq!(all.len(), count, "a node may hold two replicas");
            }
            record = next;
            prop_assert!(outcome(&record).is_closed());
        }
    }
}

#[test]
fn dead_nodes_are_replaced_while_n_changes() {
    let record = found(&members(5), 16, 2).unwrap();
    let filling = plan(&record, &to_copies(3)).unwrap();
    let filled = next_step(&filling, record.voters.clone());
    let gone = |names: [&str; 2]| names.map(str::to_owned).to_vec();
    for resizing in [&filling, &filled] {
        let removal = Changes { remove: gone(["n2", "n4"]), ..Changes::default() };
        let next = plan(resizing, &removal).unwrap();
        assert_eq!((next.resize, read_copies(&next)), (resizing.resize, read_copies(resizing)));
        let is_gone = |node: &NodeIndex| [NodeIndex(1), NodeIndex(3)].contains(node);
        for (old, new) in resizing.tables[0].iter().zip(&next.tables[0]) {
            assert!(if is_gone(old) { !is_gone(new) } else { old == new });
        }
        let three = outcome(&next);
        assert_eq!((read_copies(&three), three.tables.len()), (3, 1));

        let lost = Changes { lost: gone(["n1", "n2"]), ..Changes::default() };
        assert_eq!(plan(resizing, &lost).unwrap().number.era, 1);
    }
    let leaving =
        Changes { leave: vec!["n3".into()], remove: gone(["n2", "n4"]), ..Changes::default() };
    assert!(refused(&filled, leaving).starts_with("data of earlier changes still moves"));
}

#[test]
fn n_changes_in_steps_and_no_replica_id_comes_back() {
    let copies = |record: &RingRecord, copies, join: &[&str]| {
        let join = join.iter().map(|name| member(name)).collect();
        plan(record, &Changes { join, ..to_copies(copies) })
    };
    let alone = found(&members(1), 8, 3).unwrap();
    let step = |record: &RingRecord| next_step(record, record.voters.clone());
    let filling = copies(&alone, 3, &["n2", "n3"]).unwrap();
    assert_eq!((filling.replicas.len(), read_copies(&filling), filling.fence()), (3, 1, 2));
    let filled = step(&filling);
    assert_eq!((read_copies(&filled), filled.fence(), filled.is_closed()), (3, 3, false));
    let three = step(&filled);
    assert!(three.is_closed());
    assert_eq!((read_copies(&three), three.tables[0].len()), (3, 24));

    let given_up = copies(&filling, 1, &[]).unwrap();
    assert_eq!((read_copies(&given_up), given_up.replicas), (1, alone.replicas.clone()));

    let fewer = copies(&three, 1, &[]).unwrap();
    assert_eq!((fewer.replicas.len(), read_copies(&fewer)), (3, 3));
    let filled = step(&fewer);
    assert_eq!((filled.replicas.len(), read_copies(&filled)), (3, 1));
    let one = step(&filled);
    assert_eq!(
        (read_copies(&one), one.is_closed()),
        (1, false),
        "data of the others is still there"
    );
    let one = step(&one);
    assert!(one.is_closed());
    let again = copies(&one, 2, &[]).unwrap();
    assert_eq!(again.replicas.iter().map(|replica| replica.id.0).collect::<Vec<_>>(), [0, 3]);

    let leaving = Changes { leave: vec!["n3".into()], ..to_copies(2) };
    insta::assert_snapshot!(refused(&three, leaving), @"--copies goes with --join alone: commit the other changes before or after it");
    insta::assert_snapshot!(refused(&three, to_copies(4)), @"3 nodes would be left for 4 copies: add --join, or first ask for fewer --copies");
}

#[test]
fn node_without_a_partition_stops_voting_when_it_leaves() {
    let record = found(&members(3), 1, 1).unwrap();
    let idle = owners(&record.members).into_iter().find(|node| !record.holders().contains(node));
    let name = record.members[usize::from(idle.unwrap().0)].name.clone();
    let next = plan(&record, &Changes { leave: vec![name], ..Changes::default() }).unwrap();
    assert_eq!(next.tables, [record.tables[0].clone(), record.tables[0].clone()]);
    assert!(!next.is_closed(), "the step that closes it changes the voters");
}

#[test]
fn a_node_without_a_partition_is_a_storage_node_until_it_is_out() {
    let record = found(&members(6), 4, 1).unwrap();
    let empty = (0..6).map(NodeIndex).find(|node| !record.holders().contains(node)).unwrap();
    let names = vec![record.members[usize::from(empty.0)].name.clone()];
    assert_eq!(record.storage_nodes().len(), 6);

    let leaving = plan(&record, &Changes { leave: names.clone(), ..Changes::default() }).unwrap();
    assert!(leaving.storage_nodes().contains(&empty), "it may still have hints");
    let mut voters = leaving.voters.clone();
    voters.retain(|voter| voter.node != empty);
    assert!(!next_step(&leaving, voters).storage_nodes().contains(&empty));

    let lost = plan(&record, &Changes { lost: names, ..Changes::default() }).unwrap();
    assert!(!lost.storage_nodes().contains(&empty));
}

#[test]
fn a_node_without_partitions_can_be_removed_or_given_up() {
    let record = found(&members(6), 4, 1).unwrap();
    let empty = (0..6).find(|at| !record.holders().contains(&NodeIndex(*at))).unwrap();
    let names = vec![record.members[usize::from(empty)].name.clone()];
    let lost = Changes { lost: names.clone(), ..Changes::default() };
    let next = plan(&record, &lost).unwrap();
    assert_eq!((next.owners().count(), next.voters.len()), (5, 5));
    assert!(refused(&next, lost).contains("no node called"));

    let record = found(&members(9), 2, 2).unwrap();
    let empty = (0..9).find(|at| !record.holders().contains(&NodeIndex(*at))).unwrap();
    let remove = vec![record.members[usize::from(empty)].name.clone()];
    assert_eq!(
        plan(&record, &Changes { remove, ..Changes::default() }).unwrap().owners().count(),
        8
    );
}

#[test]
fn a_new_node_can_always_take_the_place_of_a_dead_one() {
    for (nodes, copies) in [(3, 3), (4, 3), (4, 4), (5, 4), (5, 5)] {
        let zoned = |(at, member)| Member { zone: format!("z{}", at % 3), ..member };
        let all: Vec<_> = members(nodes + 2).into_iter().enumerate().map(zoned).collect();
        let join = |at: usize| Changes { join: vec![all[at].clone()], ..Changes::default() };
        let open = plan(&found(&all[..nodes], 64, copies).unwrap(), &join(nodes)).unwrap();
        for dead in &all[..nodes] {
            let remove = vec![dead.name.clone()];
            let changes = Changes { remove, fewer_zones: true, ..join(nodes + 1) };
            assert_eq!(plan(&open, &changes).err(), None, "{nodes} {copies} {}", dead.name);
        }
    }
}
