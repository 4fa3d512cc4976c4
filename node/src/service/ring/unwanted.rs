//! Gives up replicas that no ring wants any more, after N has changed or a restore.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::range_of;
use super::transfer::{LOOK_EVERY, Mover};
use crate::domain::ring::PartitionId;
use crate::domain::ring::handover::{Holding, Role};
use crate::runtime::mutant;
use crate::runtime::time::{self, Instant};
use crate::service::cluster::View;

/// Time for which a replica that no ring wants any more is still there: requests that began before
/// may need it.
const UNWANTED_FOR: Duration = Duration::from_secs(10);

/// True if this node serves a replica that its ring has at other nodes only.
pub(super) fn is_stray(view: &View, partition: u32, holding: Holding) -> bool {
    let ring = view.ring();
    holding.served().filter(|replica| ring.slot(*replica).is_some()).is_some_and(|replica| {
        view.me().is_none_or(|me| !ring.candidates(PartitionId(partition), replica).contains(&me))
    })
}

impl Mover {
    /// Gives up replicas that this node cannot hold under its ring. It served them under an earlier
    /// ring, on a restored or empty folder, when they had long moved to other nodes. Such a
    /// folder may also be wrong about the replicas that move now, so their other nodes are asked.
    async fn give_up_strays(&self) -> io::Result<()> {
        let (engine, partitions) = (self.keeper.replica.engine(), self.keeper.replica.partitions());
        // Before the ring is read: a replica that is taken over meanwhile is no stray.
        let holdings = partitions.holdings();
        let view = self.keeper.view();
        let ring = view.ring();
        let (mut strays, mut contested) = (Vec::new(), Vec::new());
        for (partition, holding) in (0..).zip(holdings) {
            if is_stray(&view, partition, holding) {
                strays.push(partition);
            } else if holding
                .served()
                .is_some_and(|replica| ring.candidates(PartitionId(partition), replica).len() > 1)
            {
                contested.push(partition);
            }
        }
        if strays.is_empty() {
            return Ok(());
        }
        if mutant("older-image-closes-the-ring") {
            contested.clear();
        }
        let all = [&strays[..], &contested[..]].concat();
        engine.note_older_copy();
        for partition in &all {
            engine.unverify(range_of(ring, *partition), false).await.map_err(io::Error::other)?;
        }
        let give_up = |partition, holding: &mut Holding| {
            if strays.contains(&partition) {
                holding.void();
            } else if holding.role == (Role::Serving { from: None }) {
                holding.role = Role::Recovering;
            }
        };
        self.keeper.change(&all, give_up).await
    }

    /// Gives up what no ring wants any more. Never returns.
    pub(super) async fn give_up_unwanted(self: Arc<Self>) {
        let keeper = &self.keeper;
        let mut checked = None;
        let mut unwanted_since: Option<Instant> = None;
        loop {
            let number = Some(keeper.view().ring().number());
            if checked != number && !mutant("removed-node-keeps-its-data") {
                match self.give_up_strays().await {
                    Ok(()) => checked = number,
                    Err(error) => tracing::warn!(%error, "cannot give up replicas: trying again"),
                }
            }
            let view = keeper.view();
            let ring = view.ring();
            let is_unwanted = |holding: &Holding| {
                matches!(holding.role, Role::Serving { .. }) && ring.slot(holding.replica).is_none()
            };
            let unwanted: Vec<u32> = keeper.replica.partitions().having(is_unwanted).collect();
            let now = time::now();
            unwanted_since = unwanted_since.or(Some(now)).filter(|_| !unwanted.is_empty());
            if unwanted_since.is_some_and(|since| now.since(since) >= UNWANTED_FOR)
                && let Err(error) = keeper.change(&unwanted, |_, holding| holding.void()).await
            {
                tracing::warn!(%error, "cannot write the ring file: trying again");
            }
            time::timeout(LOOK_EVERY * 4, keeper.has_strays.notified()).await.ok();
        }
    }
}
