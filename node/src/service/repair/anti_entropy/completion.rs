//! Completes the copies that were verified while a home replica was away.
//!
//! Once all home replicas of such a partition are live, it is compared with each. From then on it
//! has every write that any of them had, and counts in backups again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::{Shared, session};
use crate::domain::event;
use crate::domain::knob;
use crate::domain::ring::{NodeIndex, PartitionId};
use crate::runtime::time;

/// The time between two attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// Partitions that are compared in one request.
const BATCH: usize = 256;

/// Never returns.
pub(super) async fn run(shared: Arc<Shared>) {
    loop {
        time::sleep(PAUSE).await;
        for partitions in shared.replica.incomplete().chunks(knob::PARTITIONS.or(BATCH)) {
            complete(&shared, partitions).await;
        }
    }
}

async fn complete(shared: &Arc<Shared>, partitions: &[u32]) {
    let (view, engine) = (shared.cluster.view(), shared.replica.engine());
    // After a new loss or with new replicas, the comparisons prove nothing.
    let epoch =
        || (engine.damages(), shared.schedule().resets(), shared.cluster.view().ring().number());
    let began = epoch();
    let (mut complete, mut others) = (BTreeSet::new(), BTreeMap::<NodeIndex, Vec<u32>>::new());
    for partition in partitions {
        let homes = view.homes(PartitionId(*partition));
        if homes.iter().all(|home| view.is_live(home.node)) {
            complete.insert(*partition);
            for home in homes.iter().filter(|home| Some(home.node) != view.me()) {
                others.entry(home.node).or_default().push(*partition);
            }
        }
    }
    for (node, asked) in others {
        let copied = session::exchange_with(shared.clone(), node, &asked).await;
        complete.retain(|partition| copied.contains(partition) || !asked.contains(partition));
    }
    let trust = engine.promise(event::Promise::COMPLETE);
    if complete.is_empty() || engine.barrier().durable().await.is_err() || epoch() != began {
        return;
    }
    trust();
    match engine.set_incomplete(complete.iter().map(|at| (*at, false)).collect()).await {
        Ok(()) => event::CopiesCompleted { partitions: complete.len() }.note(),
        Err(error) => tracing::warn!(%error, "cannot write the file incomplete: trying again"),
    }
}
