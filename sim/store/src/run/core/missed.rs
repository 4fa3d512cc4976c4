//! Hinted handoff from end to end: the core acks writes for a node outside, which must get them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future;
use starling::domain::key::Key;
use starling_world::time;

use super::goal::{self, Goal};
use super::{BUCKET, are_near, requests};
use crate::evidence::core::{Missed, Wait};
use crate::machine::NodeNo;
use crate::run::budget;
use crate::run::cluster::Cluster;

/// The keys among which those with a replica outside are sought, and the most that are written.
const CANDIDATES: usize = 48;
const WRITES: usize = 3;

pub(super) fn candidates() -> Vec<String> {
    (0..CANDIDATES).map(|at| format!("{BUCKET}/missed{at}")).collect()
}

/// Writes keys at the `core` that have a home replica outside, and gives it time to keep hints.
pub(super) async fn write(cluster: &Arc<Cluster>, core: &[NodeNo]) -> Vec<Missed> {
    let keys: Arc<[String]> = candidates().into();
    let mut rings = Vec::new();
    for node in core {
        rings.extend(cluster.ring_of(Arc::clone(&keys), *node, 0).await.ok().flatten());
    }
    let Some(ring) = rings.into_iter().max_by_key(|ring| ring.number) else { return Vec::new() };
    let choose = |(key, holders): (&String, &Vec<Vec<NodeNo>>)| {
        let still = || holders.iter().filter(|nodes| nodes.len() == 1).map(|nodes| nodes[0]);
        let owner = still().find(|home| !core.contains(home))?;
        let fallbacks = ring.owners.iter().copied().filter(|at| are_near(cluster, *at, owner));
        let asked = still().chain(fallbacks).find(|node| core.contains(node))?;
        let token = Key::new(BUCKET, key.split_once('/')?.1).ok()?.token().0;
        Some((asked, Missed { key: key.clone(), token, owner, from_ns: starling_world::now() }))
    };
    let chosen = keys.iter().zip(&ring.holders).filter_map(choose).take(WRITES).collect();
    let acked = requests::write_once(cluster, chosen).await;
    time::sleep(Duration::from_nanos(budget::hinted_ns(&cluster.plan))).await;
    acked
}

/// Waits until the owners, which are up again, have what they have `missed`.
pub(super) async fn arrive(cluster: &Cluster, missed: &[Missed]) -> Vec<Wait> {
    if missed.is_empty() {
        return Vec::new();
    }
    let (plan, nodes) = (&cluster.plan, cluster.plan.node_numbers());
    let bound_ns = budget::resume_ns(plan) + goal::hints_ns(cluster, &nodes).await;
    let goals = missed.iter().cloned().enumerate().map(|(at, one)| Goal::Arrived(at, one));
    future::join_all(goals.map(|goal| goal.wait(cluster, &nodes, bound_ns))).await
}
