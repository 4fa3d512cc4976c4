//! The ring alone: founding, votes, admission, hand-over and the deletion of a copy.
//!
//! The ring has one partition. Its data is a set of writes, which are never deleted. Each change of
//! a directory is durable at once. Nodes join and leave; none is removed, and N stays.

mod clients;
mod cluster;
mod directories;
mod replicas;
mod votes;

use std::time::Duration;

use self::cluster::{Cluster, RING};
use self::directories::Replacement;
use super::Episode;
use super::journal::Journal;
use crate::dice::Die;
use crate::oracle::{Check, Invariant};
use crate::plan::protocol::ProtocolPlan;

/// Once all nodes are there, all are admitted, and have one closed ring with each replica in its
/// place. So are those that are there, once an operator has gone on without the others.
const ADMITTED: Check = Check::liveness(Invariant::Agreement, "ring-settles");

/// The time for that: a stale ring, a new era, an open change and a hand-off, one after the other.
const SETTLES_WITHIN: Duration = Duration::from_secs(60);

const EPISODES: &[Episode<Cluster>] = &[
    (1, ("changes", changes)),
    (4, ("one_replaced", one_replaced)),
    (4, ("several_replaced", several_replaced)),
    (1, ("replaced_in_a_hand_over", replaced_in_a_hand_over)),
    (1, ("replaced_behind_a_split", replaced_behind_a_split)),
    (1, ("node_stays_away", node_stays_away)),
    (1, ("unrecognized_images", unrecognized_images)),
];

const RECOGNIZED: &[Replacement] = &[Replacement::Empty, Replacement::Snapshot, Replacement::Image];

pub(super) fn run(plan: &ProtocolPlan) -> Journal {
    let mut cluster = Cluster::new(plan);
    heal(&mut cluster);
    super::play(plan, &mut cluster, EPISODES);
    cluster.journal
}

/// The ring changes under faults, and all directories stay.
fn changes(cluster: &mut Cluster, die: &mut Die) {
    cluster.begin_episode(die);
    storm(cluster, die);
    heal(cluster);
}

/// One directory is replaced, while the others may know different rings.
fn one_replaced(cluster: &mut Cluster, die: &mut Die) {
    cluster.begin_episode(die);
    storm(cluster, die);
    cluster.replace(die.index(cluster.nodes.len()), die.pick(RECOGNIZED));
    storm(cluster, die);
    heal(cluster);
}

/// Any directories are replaced, together or one after the other.
fn several_replaced(cluster: &mut Cluster, die: &mut Die) {
    cluster.begin_episode(die);
    storm(cluster, die);
    replace_some(cluster, RECOGNIZED, die);
    storm(cluster, die);
    heal(cluster);
}

/// The two nodes of a hand-over are parted before it has ended, and one's directory is replaced.
fn replaced_in_a_hand_over(cluster: &mut Cluster, die: &mut Die) {
    cluster.begin_episode(die);
    cluster.ask_for_change(die.index(cluster.nodes.len()), die);
    cluster.run_until(Duration::from_secs(10), |cluster| cluster.open_hand_over().is_some());
    if let Some((giver, receiver)) = cluster.open_hand_over() {
        cluster.split(&[giver]);
        cluster.run_for(Duration::from_millis(die.magnitude(10, 8_000)));
        cluster.replace(die.pick(&[giver, receiver, receiver]), die.pick(RECOGNIZED));
        cluster.run_for(Duration::from_millis(die.magnitude(10, 4_000)));
        cluster.split(&[]);
    }
    storm(cluster, die);
    heal(cluster);
}

/// A node is cut off before or after its hand-over, and misses the next changes. The giver of a
/// later hand-over gets another directory, and then meets only the node that is behind.
fn replaced_behind_a_split(cluster: &mut Cluster, die: &mut Die) {
    cluster.begin_episode(die);
    let behind = if die.chance(50) {
        change_until(cluster, die, Cluster::receiver)
    } else {
        let giver = change_until(cluster, die, Cluster::giver);
        cluster.run_until(Duration::from_secs(2), |cluster| cluster.giver().is_none());
        giver
    };
    if let Some(behind) = behind {
        cluster.split(&[behind]);
        if let Some(giver) = change_until(cluster, die, Cluster::giver) {
            cluster.run_for(Duration::from_millis(die.magnitude(100, 2_000)));
            cluster.split(&[behind, giver]);
            cluster.replace(giver, die.pick(RECOGNIZED));
        }
    }
    cluster.run_for(Duration::from_secs(4));
    heal(cluster);
}

/// Asks for a few changes of the ring, until `find` has a node.
fn change_until(
    cluster: &mut Cluster,
    die: &mut Die,
    find: fn(&Cluster) -> Option<usize>,
) -> Option<usize> {
    for _ in 0..8 {
        cluster.ask_for_change(die.index(cluster.nodes.len()), die);
        if cluster.run_until(Duration::from_secs(1), |cluster| find(cluster).is_some()) {
            break;
        }
    }
    find(cluster)
}

/// Directories are replaced while a node is down, which an operator does not wait for.
fn node_stays_away(cluster: &mut Cluster, die: &mut Die) {
    cluster.begin_episode(die);
    storm(cluster, die);
    replace_some(cluster, RECOGNIZED, die);
    let absent = die.index(cluster.nodes.len());
    cluster.end_faults();
    cluster.kill(absent);
    cluster.run_for(Duration::from_secs(10));
    let is_admitted = cluster.run_until(SETTLES_WITHIN, |cluster| cluster.go_on_without(absent));
    cluster.journal.check(ADMITTED, RING, is_admitted, || {
        "an operator goes on without a node, and another one is never admitted".to_owned()
    });
    storm(cluster, die);
    heal(cluster);
}

/// Disk images that no node can tell from a crash. The cluster must still come to one ring.
fn unrecognized_images(cluster: &mut Cluster, die: &mut Die) {
    cluster.begin_episode(die);
    storm(cluster, die);
    replace_some(cluster, &[Replacement::UnrecognizedImage], die);
    storm(cluster, die);
    heal(cluster);
}

fn replace_some(cluster: &mut Cluster, kinds: &[Replacement], die: &mut Die) {
    let all: Vec<usize> = (0..cluster.nodes.len()).collect();
    let count = 2 + die.index(all.len() - 1);
    let is_staggered = die.chance(40);
    for node in die.sample(&all, count) {
        cluster.replace(node, die.pick(kinds));
        if is_staggered {
            disturb(cluster, die);
        }
    }
}

fn storm(cluster: &mut Cluster, die: &mut Die) {
    for _ in 0..die.magnitude(2, 30) {
        disturb(cluster, die);
    }
}

/// One fault, one change of the ring or one copy of a directory, and then some time.
fn disturb(cluster: &mut Cluster, die: &mut Die) {
    let node = die.index(cluster.nodes.len());
    match die.index(16) {
        0..2 => cluster.kill(node),
        2..6 => cluster.start_all(),
        6..8 => {
            let all: Vec<usize> = (0..cluster.nodes.len()).collect();
            let count = 1 + die.index(2);
            cluster.split(&die.sample(&all, count));
        }
        8 => cluster.split(&[]),
        9..11 => cluster.copy_directory(node),
        _ => cluster.ask_for_change(node, die),
    }
    cluster.run_for(Duration::from_millis(die.magnitude(10, 4_000)));
}

/// Ends all faults. The ring must then settle, with each write that has a copy left.
fn heal(cluster: &mut Cluster) {
    cluster.end_faults();
    let is_settled = cluster.run_until(SETTLES_WITHIN, |cluster| cluster.unsettled().is_none());
    let why = cluster.unsettled().unwrap_or_default();
    cluster.journal.check(ADMITTED, RING, is_settled, || {
        format!("{why}, though all nodes have been there for {SETTLES_WITHIN:?}")
    });
    if cluster.journal.has_just_failed() {
        cluster.journal.add_proof(cluster.describe_nodes());
    }
    cluster.check_copies();
}
