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

/// Time for which a replica that no ring wants any more is still there: requests that began before
/// may need it.
const UNWANTED_FOR: Duration = Duration::from_secs(10);

impl Mover {
    /// Gives up replicas that this node cannot hold under its ring. It served them under an earlier
    /// ring, on a restored or empty folder, when they had long moved to other nodes.
    async fn give_up_strays(&self) -> io::Result<()> {
        let (engine, partitions) = (self.keeper.replica.engine(), self.keeper.replica.partitions());
        // Before the ring is read: a replica that is taken over meanwhile is no stray.
        let holdings = partitions.holdings();
        let view = self.keeper.view();
        let ring = view.ring();
        let mut strays = Vec::new();
        for (partition, holding) in (0..).zip(holdings) {
            let Some(replica) = holding.served().filter(|id| ring.slot(*id).is_some()) else {
                continue;
            };
            let candidates = ring.candidates(PartitionId(partition), replica);
            if view.me().is_none_or(|me| !candidates.contains(&me)) {
                engine.note_older_copy();
                engine
                    .unverify(range_of(ring, partition), false)
                    .await
                    .map_err(io::Error::other)?;
                strays.push(partition);
            }
        }
        self.keeper.change(&strays, |_, holding| holding.void()).await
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
            time::sleep(LOOK_EVERY * 4).await;
        }
    }
}
