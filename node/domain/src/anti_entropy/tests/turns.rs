//! The schedule: which partitions are compared when, and when a copy is verified.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::anti_entropy::schedule::{Batch, Ended, Outcome, Place, Schedule};
use crate::ring::{NodeIndex, RingNumber};
use starling_runtime::time::Instant;

const PERIOD: Duration = Duration::from_secs(60);
const PARTITIONS: u32 = 32;
const NODES: [NodeIndex; 3] = [NodeIndex(0), NodeIndex(1), NodeIndex(2)];

fn start() -> Instant {
    Instant::from_nanos(1_000)
}

/// Home replicas in this datacenter.
fn near(nodes: &[NodeIndex]) -> Vec<(NodeIndex, Place)> {
    nodes.iter().map(|node| (*node, Place::Near)).collect()
}

fn schedule(me: NodeIndex) -> Schedule {
    let homes = (0..PARTITIONS).map(|partition| (partition, near(&NODES)));
    let mut schedule = Schedule::new(PERIOD);
    schedule.set_partitions(start(), me, homes.collect());
    schedule
}

fn all(_: NodeIndex) -> bool {
    true
}

/// The end of an exchange of partition 3 with node 1.
fn ended(resets: u64, thorough: bool) -> Ended {
    Ended { partition: 3, with: NODES[1], resets, thorough, outcome: Outcome::Equal }
}

fn finish(schedule: &mut Schedule, now: Instant, batch: &Batch, outcome: Outcome) {
    let resets = schedule.resets();
    for &partition in &batch.partitions {
        let thorough = batch.thorough;
        schedule.finished(now, Ended { partition, with: batch.with, resets, thorough, outcome });
    }
}

/// Finishes all that is due at `now`, and returns it.
fn run(
    schedule: &mut Schedule,
    now: Instant,
    live: impl Fn(NodeIndex) -> bool,
) -> Vec<(u32, NodeIndex)> {
    let mut done = Vec::new();
    while let Some(batch) = schedule.next(now, &live) {
        done.extend(batch.partitions.iter().map(|partition| (*partition, batch.with)));
        finish(schedule, now, &batch, Outcome::Equal);
    }
    done
}

#[test]
fn all_is_compared_once_a_period_by_one_side() {
    let mut seen: Vec<BTreeSet<(u32, u16, u16)>> = vec![BTreeSet::new(); 4];
    let mut count = 0;
    for me in NODES {
        let mut schedule = schedule(me);
        for second in 0..240u64 {
            for (partition, with) in run(&mut schedule, start() + Duration::from_secs(second), all)
            {
                let pair = (partition, me.0.min(with.0), me.0.max(with.0));
                count += 1;
                seen[second as usize / 60].insert(pair);
            }
        }
    }
    for period in &seen {
        assert_eq!(period.len(), 32 * 3, "all in every period");
    }
    assert!(count < 32 * 3 * 6, "{count}: both sides begin");
}

#[test]
fn node_that_was_down_comes_first_when_it_is_back() {
    let mut schedule = schedule(NODES[0]);
    let later = start() + PERIOD;
    let done = run(&mut schedule, later, |node| node != NODES[1]);
    assert!(done.iter().all(|(_, with)| *with == NODES[2]) && !done.is_empty());
    let soon = later + PERIOD * 3 / 4;
    let first = schedule.next(soon, all).unwrap();
    assert_eq!(first.with, NODES[1], "it has waited longest");
}

#[test]
fn new_cluster_is_verified_after_one_exchange_with_each_node() {
    let mut schedule = schedule(NODES[0]);
    let unverified: BTreeSet<u32> = (0..PARTITIONS).collect();
    schedule.mark_unverified(start(), &unverified, false);
    assert!(schedule.verifiable(all).is_empty());
    let batch = schedule.next(start(), all).unwrap();
    assert!(batch.thorough, "at once, whichever side would begin otherwise");
    assert_eq!(batch.partitions.len(), 32);
    finish(&mut schedule, start(), &batch, Outcome::Equal);
    assert!(schedule.verifiable(all).is_empty(), "another one is live");
    let batch = schedule.next(start(), all).unwrap();
    finish(&mut schedule, start(), &batch, Outcome::Equal);
    assert_eq!(schedule.verifiable(all).len(), 32);
    schedule.mark_unverified(start(), &BTreeSet::new(), false);
    assert!(schedule.verifiable(all).is_empty(), "nothing is unverified");
}

#[test]
fn only_live_nodes_are_needed_to_verify_but_at_least_one() {
    let mut schedule = schedule(NODES[0]);
    schedule.mark_unverified(start(), &BTreeSet::from([5]), false);
    assert!(schedule.verifiable(|_| false).is_empty());
    let only_two = |node| node == NODES[2];
    let batch = schedule.next(start(), only_two).unwrap();
    assert_eq!((batch.with, &batch.partitions[..]), (NODES[2], &[5][..]));
    finish(&mut schedule, start(), &batch, Outcome::Equal);
    assert_eq!(schedule.verifiable(only_two), [5]);
    assert!(schedule.verifiable(all).is_empty(), "node 1 came back before it was verified");
}

#[test]
fn partition_without_other_home_replicas_is_verified_at_once() {
    let homes = (0..2).map(|partition| (partition, near(&NODES[..1])));
    let mut schedule = Schedule::new(PERIOD);
    schedule.set_partitions(start(), NODES[0], homes.collect());
    schedule.mark_unverified(start(), &BTreeSet::from([0, 1]), false);
    assert_eq!(schedule.verifiable(|_| false), [0, 1]);
    assert_eq!(schedule.next(start() + PERIOD, all), None);
}

#[test]
fn exchange_from_before_a_loss_does_not_verify() {
    let mut schedule = schedule(NODES[0]);
    schedule.mark_unverified(start(), &BTreeSet::from([3]), false);
    let batch = schedule.next(start(), |node| node == NODES[1]).unwrap();
    let before = schedule.resets();
    schedule.mark_unverified(start(), &BTreeSet::from([3]), true);
    schedule.finished(start(), ended(before, true));
    assert!(schedule.verifiable(|node| node == NODES[1]).is_empty());
    // An exchange that skipped recent writes does not either.
    let later = start() + PERIOD;
    let again = schedule.next(later, |node| node == NODES[1]).unwrap();
    assert_eq!(batch, again);
    schedule.finished(later, ended(schedule.resets(), false));
    assert!(schedule.verifiable(|node| node == NODES[1]).is_empty());
}

/// Seed 73000967: a table was lost while a partition was exchanged. The copy stayed unverified for
/// most of a period, since it counted as compared.
#[test]
fn exchange_that_does_not_verify_is_repeated_soon() {
    for (began_before_the_loss, thorough) in [(true, true), (false, false)] {
        let mut schedule = schedule(NODES[0]);
        schedule.mark_unverified(start(), &BTreeSet::from([3]), false);
        let batch = schedule.next(start(), |node| node == NODES[1]).unwrap();
        let resets = schedule.resets();
        schedule.mark_unverified(start(), &BTreeSet::from([3]), began_before_the_loss);
        schedule.finished(start(), ended(resets, thorough));
        let soon = start() + Duration::from_millis(250);
        let again = schedule.next(soon, |node| node == NODES[1]);
        assert_eq!(again, Some(batch), "thorough: {thorough}");
    }
}

#[test]
fn waits_after_failures_double_up_to_a_limit() {
    let mut schedule = schedule(NODES[0]);
    let only_one = |node| node == NODES[1];
    let mut now = start() + PERIOD;
    let mut waits = Vec::new();
    for _ in 0..8 {
        let batch = schedule.next(now, only_one).unwrap();
        finish(&mut schedule, now, &batch, Outcome::Failed);
        assert_eq!(schedule.next(now, only_one), None);
        let due = schedule.due_at().filter(|at| *at > now);
        let mut next = now;
        while schedule.clone().next(next, only_one).is_none() {
            next += Duration::from_millis(50);
        }
        waits.push(next.since(now).as_millis());
        assert!(due.is_none() || due <= Some(next));
        now = next;
    }
    assert_eq!(waits, [250, 500, 1000, 2000, 4000, 7500, 7500, 7500]);
}

#[test]
fn requested_comparison_runs_at_once() {
    let mut schedule = schedule(NODES[0]);
    run(&mut schedule, start() + PERIOD, all);
    assert!(!schedule.is_busy(all));
    let now = start() + PERIOD;
    schedule.request(now, Some(9));
    assert!(schedule.is_busy(all));
    let mut done = run(&mut schedule, now, all);
    done.sort_unstable();
    assert_eq!(done, [(9, NODES[1]), (9, NODES[2])]);
    assert!(!schedule.is_busy(all));
    assert!(schedule.done_at(9).all(|(_, at)| at == Some(now)));
}

#[test]
fn only_a_requested_comparison_that_runs_keeps_a_repair_open() {
    let mut schedule = schedule(NODES[0]);
    let now = start() + PERIOD;
    let batch = schedule.next(now, all).unwrap();
    assert!(!schedule.is_busy(all));
    schedule.request(now, Some(batch.partitions[0]));
    assert!(schedule.is_busy(|_| false), "it runs, although its node seems to be down");
}

#[test]
fn requested_comparison_skips_no_recent_write() {
    let mut schedule = schedule(NODES[0]);
    let now = start() + PERIOD;
    schedule.request(now, Some(9));
    let requested = schedule.next(now, all).unwrap();
    assert!(requested.thorough);
    assert_eq!(requested.partitions, [9]);
    let periodic = schedule.next(now, |node| node == requested.with).unwrap();
    assert!(!periodic.thorough);
}

#[test]
fn exchange_that_began_before_a_request_does_not_end_the_repair() {
    let mut schedule = schedule(NODES[0]);
    let now = start() + PERIOD;
    let earlier = schedule.next(now, all).unwrap();
    let is_partner = |node| node == earlier.with;
    let partition = earlier.partitions[0];
    schedule.request(now, Some(partition));
    finish(&mut schedule, now, &earlier, Outcome::Equal);
    assert!(schedule.is_busy(is_partner));
    assert_eq!(run(&mut schedule, now, is_partner), [(partition, earlier.with)]);
    assert!(!schedule.is_busy(is_partner));
}

#[test]
fn partition_with_skipped_writes_is_compared_again_soon() {
    let mut schedule = schedule(NODES[0]);
    let now = start() + PERIOD;
    let batch = schedule.next(now, all).unwrap();
    finish(&mut schedule, now, &batch, Outcome::Partial);
    let again = schedule.next(now + Duration::from_secs(4), |node| node == batch.with).unwrap();
    assert_eq!(again, batch);
}

#[test]
fn lost_disk_is_refilled_by_each_node_in_parts() {
    let mut schedule = schedule(NODES[0]);
    let unverified: BTreeSet<u32> = (0..PARTITIONS).collect();
    schedule.mark_unverified(start(), &unverified, true);
    let first = schedule.next(start(), all).expect("all partitions are unverified");
    let second = schedule.next(start(), |node| node != first.with).expect("two other nodes");
    let half = PARTITIONS as usize / 2;
    let halves = [&first.partitions[..half], &second.partitions[..half]].concat();
    assert_eq!(halves.into_iter().collect::<BTreeSet<u32>>(), unverified, "no part is sent twice");
    assert_eq!(second.partitions.iter().copied().collect::<BTreeSet<u32>>(), unverified);
}

#[test]
fn copies_are_filled_with_every_home_replica_in_each_ring() {
    let mut schedule = schedule(NODES[0]);
    let homes: Vec<_> = (0..PARTITIONS).map(|partition| (partition, near(&NODES))).collect();
    let ring = |number| RingNumber { number, ..RingNumber::FIRST };
    let only_one = |node| node == NODES[1];
    run(&mut schedule, start() + PERIOD, all);
    let now = start() + PERIOD;
    let later = now + Duration::from_secs(1);

    schedule.fill(now, Some(ring(2)));
    let again = run(&mut schedule, now, only_one).len();
    assert_eq!(again, PARTITIONS as usize, "although all was compared a moment ago");
    schedule.fill(now, Some(ring(2)));
    assert_eq!(run(&mut schedule, now, only_one), [], "it is known");
    // Copies are verified without the nodes that are down, but not filled.
    schedule.mark_unverified(now, &BTreeSet::from([3]), true);
    run(&mut schedule, now, only_one);
    assert_eq!(schedule.verifiable(only_one), [3]);
    schedule.mark_unverified(now, &BTreeSet::new(), false);
    assert!(!schedule.is_filled(ring(2), NODES[0], &homes));
    run(&mut schedule, now, all);
    assert!(schedule.is_filled(ring(2), NODES[0], &homes));

    // An exchange that began before the next ring does not count there.
    schedule.request(now, Some(3));
    let batch = schedule.next(now, only_one).unwrap();
    let before = schedule.resets();
    schedule.fill(now, Some(ring(3)));
    assert!(!schedule.is_filled(ring(3), NODES[0], &homes));
    schedule.finished(now, ended(before, true));
    run(&mut schedule, now, all);
    assert!(!schedule.is_filled(ring(3), NODES[0], &homes));
    assert_eq!(run(&mut schedule, later, all), [(batch.partitions[0], NODES[1])]);
    assert!(schedule.is_filled(ring(3), NODES[0], &homes));

    schedule.fill(later, None);
    assert_eq!(run(&mut schedule, later, all), [], "N does not change any more");
}

/// Partition 3 in a new datacenter: nodes 1 and 2 are before this one, and node 3 is elsewhere.
fn new_datacenter(first: Place) -> Schedule {
    let others = vec![(NODES[1], first), (NODES[2], Place::Near), (NodeIndex(3), Place::Far)];
    let mut schedule = Schedule::new(PERIOD);
    schedule.set_partitions(start(), NODES[0], vec![(3, others)]);
    schedule.mark_unverified(start(), &BTreeSet::from([3]), false);
    schedule
}

#[test]
fn copy_is_completed_by_one_replica_and_then_passed_on() {
    let mut schedule = new_datacenter(Place::First);
    assert!(schedule.waits_for(3, NODES[1]) && !schedule.waits_for(3, NODES[2]));
    let mut now = start();
    // Node 1 says that it is not ready, for 100 s.
    while now < start() + Duration::from_secs(100) {
        while let Some(batch) = schedule.next(now, all) {
            assert_ne!(batch.with, NodeIndex(3), "node 1 asks there first");
            let is_first = batch.with == NODES[1];
            finish(
                &mut schedule,
                now,
                &batch,
                if is_first { Outcome::Failed } else { Outcome::Equal },
            );
        }
        now += Duration::from_millis(100);
    }
    // Now it is, and the other datacenter is asked for the rest.
    now += Duration::from_secs(2);
    assert_eq!(run(&mut schedule, now, all), [(3, NODES[1]), (3, NodeIndex(3))]);
    assert_eq!(schedule.verifiable(all), [3]);
}

#[test]
fn first_replica_asks_elsewhere_even_if_another_one_here_fails() {
    let mut schedule = new_datacenter(Place::Near);
    let mut now = start();
    let mut asked = None;
    while asked.is_none() {
        assert!(schedule.gets_from_far(3), "others wait for this node");
        while let Some(batch) = schedule.next(now, all) {
            if batch.with == NodeIndex(3) {
                asked = Some(now);
            }
            finish(&mut schedule, now, &batch, Outcome::Failed);
        }
        now += Duration::from_millis(100);
    }
    let waited = asked.unwrap().since(start());
    assert!((9..15).contains(&waited.as_secs()), "{waited:?}");
    run(&mut schedule, now + PERIOD, all);
    assert!(!schedule.gets_from_far(3), "nothing is missing any more");
}

#[test]
fn replica_with_the_data_leaves_it_to_the_new_datacenter_to_ask() {
    let others = vec![(NODES[1], Place::Receiver), (NODES[2], Place::Near)];
    let homes = vec![(3, others)];
    let mut schedule = Schedule::new(PERIOD);
    schedule.set_partitions(start(), NODES[0], homes.clone());
    schedule.fill(start(), Some(RingNumber::FIRST));
    assert!(schedule.waits_for(3, NODES[1]) && !schedule.waits_for(3, NODES[2]));
    assert_eq!(run(&mut schedule, start(), all), [(3, NODES[2])]);
    assert!(schedule.is_filled(RingNumber::FIRST, NODES[0], &homes));
}

#[test]
fn partition_is_compared_with_one_other_datacenter_at_a_time() {
    let others = vec![(NODES[1], Place::Far), (NODES[2], Place::Far)];
    let mut schedule = Schedule::new(PERIOD);
    schedule.set_partitions(start(), NODES[0], vec![(3, others.clone()), (4, others)]);
    schedule.mark_unverified(start(), &BTreeSet::from([3, 4]), false);
    let first = schedule.next(start(), all).unwrap();
    assert_eq!(schedule.next(start(), all), None);
    let done = Ended {
        partition: 4,
        with: first.with,
        resets: schedule.resets(),
        thorough: true,
        outcome: Outcome::Equal,
    };
    schedule.finished(start(), done);
    let second = schedule.next(start(), all).unwrap();
    assert!(second.with != first.with && second.partitions == [4]);
}

#[test]
fn no_replica_waits_for_one_that_is_down() {
    let mut schedule = new_datacenter(Place::First);
    let batch = schedule.next(start(), |node| node == NodeIndex(3)).unwrap();
    assert_eq!(batch.with, NodeIndex(3));
}

#[test]
fn no_replica_waits_for_keys_that_an_unverified_one_withholds() {
    let others = vec![(NODES[1], Place::Near), (NODES[2], Place::Far)];
    let mut schedule = Schedule::new(PERIOD);
    schedule.set_partitions(start(), NODES[0], vec![(3, others)]);
    schedule.mark_unverified(start(), &BTreeSet::from([3]), false);
    let with = schedule.next(start(), all).unwrap().with;
    let (resets, outcome) = (schedule.resets(), Outcome::Failed);
    schedule.finished(start(), Ended { partition: 3, with, resets, thorough: true, outcome });
    assert_eq!(schedule.next(start(), all), None);
    schedule.note_withheld(3, with);
    assert_eq!(schedule.next(start(), all).unwrap().with, NODES[2]);
}
