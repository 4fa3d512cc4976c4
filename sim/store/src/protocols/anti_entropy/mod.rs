//! Anti-entropy alone: schedules, Merkle trees, exchanges, and the verification of copies.

mod cluster;
mod history;
mod replica;
mod session;

use std::time::Duration;

use starling::domain::key::Key;
use starling::domain::object::pruning::Pruning;
use starling::domain::ring::{NodeIndex, RingNumber};

use self::cluster::Cluster;
use self::replica::Data;
use self::session::ASK_TIMEOUT;
use super::journal::{Journal, Topic};
use super::{Episode, name};
use crate::dice::Die;
use crate::oracle::{Check, Invariant};
use crate::plan::protocol::ProtocolPlan;

/// Live replicas are equal within a period plus 3 s, or three times that across datacenters.
const REPAIR_TIME: Check = Check::liveness(Invariant::Convergence, "repair-time");

/// In the end, each replica has exactly what was written and not collected.
const CONVERGENCE: Check = Check::safety(Invariant::Convergence, "convergence");

/// Each Merkle tree matches its data.
const HASH_TREES: Check = Check::safety(Invariant::Convergence, "hash-trees");

/// A copy is verified, filled or repaired on request within 10 s, whatever the period is.
const URGENT_REPAIR: Check = Check::liveness(Invariant::Convergence, "urgent-repair");

/// A node that reports a fill or a requested repair as done has all that its partners had.
const REPAIR_DONE: Check = Check::safety(Invariant::Convergence, "repair-done");

/// At rest, two replicas in a datacenter compare their roots once or twice in a period, and
/// exchange nothing.
const REPAIR_TRAFFIC: Check = Check::safety(Invariant::Bounds, "repair-traffic");

const URGENT: Duration = Duration::from_secs(10);

/// The most time on links that is added to a bound, so that endless exchanges fail too.
const BUSY_MAX: Duration = Duration::from_secs(1_800);

const EPISODES: &[Episode<Cluster>] = &[
    (5, ("storm", storm)),
    (3, ("lost_data", lost_data)),
    (2, ("old_image", old_image)),
    (2, ("urgent_repair", urgent_repair)),
    (1, ("rest", rest)),
];

pub(super) fn run(plan: &ProtocolPlan) -> Journal {
    let mut cluster = Cluster::new(plan);
    heal(&mut cluster);
    super::play(plan, &mut cluster, EPISODES);
    cluster.journal
}

/// Writes miss replicas, while nodes restart and messages are lost. Then some nodes stay down.
fn storm(cluster: &mut Cluster, die: &mut Die) {
    let longest_ms = die.pick(&[5, 3_000, cluster.period.as_millis() as u64]);
    cluster.loss_percent = die.pick(&[0, 0, 3, 30, 100]);
    for _ in 0..die.magnitude(1, 16) {
        let (node, now) = (die.index(cluster.nodes.len()), cluster.journal.now());
        match die.index(8) {
            0 => cluster.set_up(node, false),
            1 => [false, true].into_iter().for_each(|is_up| cluster.set_up(node, is_up)),
            2 => {
                cluster.nodes[node].schedule.request(now, None);
                cluster.wake(node, now);
            }
            _ => write_some(cluster, &[], die),
        }
        cluster.run_for(Duration::from_millis(die.magnitude(1, longest_ms)));
    }
    if cluster.loss_percent == 100 {
        cluster.run_for(Duration::from_secs(die.within(0, 200)));
    }
    mend_links(cluster);
    expect_equal(cluster);
    heal(cluster);
}

/// A node or a whole datacenter loses its data, perhaps again while it is refilled.
fn lost_data(cluster: &mut Cluster, die: &mut Die) {
    let node = die.index(cluster.nodes.len());
    let is_whole = cluster.datacenters > 1 && die.chance(50);
    let mut victims = Vec::from_iter(0..cluster.nodes.len());
    victims.retain(|other| *other == node || is_whole && cluster.are_near(node, *other));
    let everywhere = cluster.written.clone();
    write_some(cluster, &victims, die);
    cluster.loss_percent = die.pick(&[0, 10]);
    if die.chance(20) {
        (0..cluster.nodes.len()).for_each(|node| cluster.set_up(node, false));
    }
    for _ in 0..die.within(1, 3) {
        let is_restart = die.chance(50);
        for &victim in &victims {
            cluster.set_up(victim, !is_restart);
            cluster.journal.say(format!("{} loses its data", name(victim)));
            for partition in partitions_of(cluster, victim) {
                let mut owed = everywhere[partition as usize].clone();
                if !is_whole {
                    owed.merge_all(&held_nearby(cluster, victim, partition));
                }
                replace(cluster, victim, partition, Data::default(), owed);
            }
            cluster.update_schedule(victim, true);
        }
        for &victim in &victims {
            cluster.set_up(victim, true);
            cluster.run_for(Duration::from_micros(die.magnitude(100, 1_000_000)));
        }
    }
    (0..cluster.nodes.len()).for_each(|node| cluster.set_up(node, true));
    mend_links(cluster);
    expect_verified(cluster);
    heal(cluster);
}

/// A node returns with keys that were collected meanwhile, and with writes that only it has.
fn old_image(cluster: &mut Cluster, die: &mut Die) {
    let node = die.index(cluster.nodes.len());
    // A collection waits for all messages that are under way.
    cluster.run_for(ASK_TIMEOUT);
    cluster.set_up(node, false);
    cluster.journal.say("keys are deleted and collected".to_owned());
    for partition in partitions_of(cluster, node) {
        let image = cluster.replica(node, partition).data.clone();
        for key in image.keys().filter(|_| die.chance(30)) {
            if let Some(object) = cluster.written[partition as usize].set(key, None) {
                cluster.collected.add(&object, Pruning::default());
            }
            for home in cluster.live_homes(partition) {
                cluster.replica(home, partition).set(key, None);
            }
        }
        replace(cluster, node, partition, image, Data::default());
    }
    write_some(cluster, &[node], die);
    for key in (0..4).map(|_| key(die.within(1 << 20, 1 << 40))).collect::<Vec<_>>() {
        if partitions_of(cluster, node).contains(&cluster.partition_of(&key)) {
            cluster.write(&key, &[node], die);
        }
    }
    cluster.set_up(node, true);
    expect_verified(cluster);
    heal(cluster);
}

/// An operator asks a node for a repair, or a change of N has its copies filled.
fn urgent_repair(cluster: &mut Cluster, die: &mut Die) {
    let node = die.index(cluster.nodes.len());
    write_some(cluster, &[], die);
    let ring = die.chance(50).then(RingNumber::default);
    let partitions = partitions_of(cluster, node);
    let owed: Vec<Data> = partitions.iter().map(|at| held_nearby(cluster, node, *at)).collect();
    let now = cluster.journal.now();
    match ring {
        Some(_) => cluster.nodes[node].schedule.fill(now, ring),
        None => cluster.nodes[node].schedule.request(now, None),
    }
    let work = format!("the {} of {}", if ring.is_some() { "fill" } else { "repair" }, name(node));
    cluster.journal.say(format!("{work} begins"));
    cluster.wake(node, now);
    expect(cluster, URGENT_REPAIR, URGENT, |cluster| {
        let schedule = &cluster.nodes[node].schedule;
        let is_done = match ring {
            Some(ring) => schedule.is_filled(ring, NodeIndex(node as u16), &cluster.partners(node)),
            None => !schedule.is_busy(|_| true),
        };
        (!is_done).then(|| (Topic::General, format!("{work} is not done")))
    });
    for (partition, owed) in partitions.into_iter().zip(owed) {
        let lacking = Vec::from_iter(cluster.replica(node, partition).data.lacks(&owed).cloned());
        cluster.check_keys(REPAIR_DONE, partition, &lacking, || {
            format!("{work} is done, and partition {partition} lacks {} keys", lacking.len())
        });
    }
    cluster.nodes[node].schedule.fill(cluster.journal.now(), None);
    heal(cluster);
}

/// Nothing happens for some periods.
fn rest(cluster: &mut Cluster, die: &mut Die) {
    // An exchange goes on to its end, even if others have made its replicas equal meanwhile.
    expect(cluster, REPAIR_TRAFFIC, Duration::from_secs(1), |cluster| {
        cluster.is_busy().then(|| (Topic::General, "equal replicas still exchange keys".to_owned()))
    });
    cluster.run_for(cluster.period + URGENT);
    cluster.comparisons.clear();
    let (periods, busy) = (die.within(4, 16) as u32, cluster.busy);
    cluster.run_for(cluster.period * periods);
    cluster.journal.check(REPAIR_TRAFFIC, Topic::General, cluster.busy == busy, || {
        "equal replicas exchange keys or scan their data".to_owned()
    });
    for (partition, homes) in (0..).zip(cluster.homes.clone()) {
        let pairs = homes.iter().flat_map(|one| homes.iter().map(|other| (*one, *other)));
        for (one, other) in pairs {
            let times = cluster.comparisons.get(&(partition, one, other)).copied().unwrap_or(0);
            let least = if one < other && cluster.are_near(one, other) { periods } else { 0 };
            let is_right = (least..=2 * periods).contains(&times);
            cluster.journal.check(REPAIR_TRAFFIC, Topic::Partition(partition), is_right, || {
                let both = format!("{} and {}", name(one), name(other));
                format!("{both} compare partition {partition} {times} times in {periods} periods")
            });
        }
    }
}

/// Ends the loss of messages, and waits until those that were lost have timed out.
fn mend_links(cluster: &mut Cluster) {
    if std::mem::take(&mut cluster.loss_percent) > 0 {
        cluster.journal.say("no more messages are lost".to_owned());
        cluster.run_for(ASK_TIMEOUT);
    }
}

/// Starts all nodes. They must then converge on all that was written.
fn heal(cluster: &mut Cluster) {
    for node in 0..cluster.nodes.len() {
        cluster.set_up(node, true);
    }
    expect_equal(cluster);
    for node in 0..cluster.nodes.len() {
        for partition in partitions_of(cluster, node) {
            let written = cluster.written[partition as usize].clone();
            let wrong = cluster.replica(node, partition).data.differences(&written);
            cluster.check_keys(CONVERGENCE, partition, &wrong, || {
                let count = wrong.len();
                format!("{count} keys of partition {partition} differ from what was written")
            });
            let has_right_tree = cluster.replica(node, partition).has_right_tree();
            cluster.journal.check(HASH_TREES, Topic::Partition(partition), has_right_tree, || {
                format!("the tree of partition {partition} at {} is wrong", name(node))
            });
        }
    }
}

fn expect_equal(cluster: &mut Cluster) {
    let steps = if cluster.datacenters > 1 { 3 } else { 1 };
    expect(cluster, REPAIR_TIME, (cluster.period + Duration::from_secs(3)) * steps, |cluster| {
        for partition in 0..cluster.homes.len() as u32 {
            let homes = cluster.live_homes(partition);
            let replica = |home: usize| &cluster.nodes[home].replicas[&partition];
            for &home in &homes {
                let problem = if replica(home).tree.tree().is_none() {
                    "has no tree".to_owned()
                } else if replica(home).data != replica(homes[0]).data {
                    format!("differs from that at {}", name(homes[0]))
                } else {
                    continue;
                };
                let text = format!("partition {partition} at {} {problem}", name(home));
                return Some((Topic::Partition(partition), text));
            }
        }
        None
    });
}

fn expect_verified(cluster: &mut Cluster) {
    expect(cluster, URGENT_REPAIR, URGENT, |cluster| {
        cluster.nodes.iter().enumerate().find_map(|(node, own)| {
            let (partition, _) = own.replicas.iter().find(|(_, one)| one.is_unverified())?;
            let text = format!("partition {partition} at {} is unverified", name(node));
            Some((Topic::Partition(*partition), text))
        })
    });
}

/// Runs until there is no `problem`. That may take `bound`, and the time on links.
fn expect(
    cluster: &mut Cluster,
    check: Check,
    bound: Duration,
    problem: impl Fn(&Cluster) -> Option<(Topic, String)>,
) {
    let (began, busy) = (cluster.journal.now(), cluster.busy);
    while let Some((topic, text)) = problem(cluster).filter(|_| !cluster.journal.has_failed()) {
        let waited = cluster.journal.now().since(began);
        let allowed = bound + 20 * cluster.far_delay + (cluster.busy - busy).min(BUSY_MAX);
        cluster
            .journal
            .check(check, topic, waited <= allowed, || format!("{text} after {waited:.1?}"));
        if waited > allowed
            && let Topic::Partition(partition) = topic
            && let Some(key) = first_difference(cluster, partition)
        {
            cluster.tell_history(&key);
        }
        cluster.run_for(bound / 16);
    }
}

/// A key in which two live replicas of `partition` differ.
fn first_difference(cluster: &Cluster, partition: u32) -> Option<Key> {
    let data = |home: usize| &cluster.nodes[home].replicas[&partition].data;
    let homes = cluster.live_homes(partition);
    homes.iter().find_map(|home| data(*home).differences(data(homes[0])).into_iter().next())
}

/// Writes some keys. Each write reaches some of its live replicas, and none of those `left_out`.
fn write_some(cluster: &mut Cluster, left_out: &[usize], die: &mut Die) {
    let count = if die.chance(4) { 300 } else { die.magnitude(1, 30) };
    cluster.journal.say(format!("{count} writes reach only some replicas"));
    for _ in 0..count {
        let key = key(die.within(1, 2 * count));
        let mut homes = cluster.live_homes(cluster.partition_of(&key));
        homes.retain(|home| !left_out.contains(home));
        let reached = (1 + die.index(2)).min(homes.len());
        cluster.write(&key, &die.sample(&homes, reached), die);
    }
}

/// Gives a replica other `data`. It is unverified until it has all that it is `owed`.
fn replace(cluster: &mut Cluster, node: usize, partition: u32, data: Data, owed: Data) {
    cluster.epoch += 1;
    let replica = cluster.replica(node, partition);
    (replica.data, replica.owed) = (data, Some(owed));
    replica.tree.discard();
}

/// All that the other replicas in the datacenter of `node` hold.
fn held_nearby(cluster: &Cluster, node: usize, partition: u32) -> Data {
    let mut all = Data::default();
    for home in cluster.live_homes(partition) {
        if home != node && cluster.are_near(node, home) {
            all.merge_all(&cluster.nodes[home].replicas[&partition].data);
        }
    }
    all
}

fn partitions_of(cluster: &Cluster, node: usize) -> Vec<u32> {
    cluster.nodes[node].replicas.keys().copied().collect()
}

/// Every fourth key has the same tag, and so the same leaf.
fn key(number: u64) -> Key {
    let tag = if number.is_multiple_of(4) { "{tag}" } else { "" };
    Key::new("b", &format!("{tag}k{number}")).expect("such a key is valid")
}
