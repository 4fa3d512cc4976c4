//! Gives up replicas that no ring wants any more, after N has changed.

use std::sync::Arc;
use std::time::Duration;

use super::transfer::{LOOK_EVERY, Mover};
use crate::domain::ring::handover::{Holding, Role};
use crate::runtime::mutant;
use crate::runtime::time::{self, Instant};

/// Time for which a replica that no ring wants any more is still there: requests that began before
/// may need it.
const UNWANTED_FOR: Duration = Duration::from_secs(10);

impl Mover {
    /// Gives up what no ring wants any more. Never returns.
    pub(super) async fn give_up_unwanted(self: Arc<Self>) {
        let keeper = &self.keeper;
        let mut unwanted_since: Option<Instant> = None;
        loop {
            let view = keeper.view();
            let ring = view.ring();
            let is_unwanted = |holding: &Holding| {
                matches!(holding.role, Role::Serving { .. }) && ring.slot(holding.replica).is_none()
            };
            let unwanted: Vec<u32> = keeper.replica.partitions().having(is_unwanted).collect();
            let now = time::now();
            unwanted_since = unwanted_since.or(Some(now)).filter(|_| !unwanted.is_empty());
            // The ring closes after that time. A replaced directory learns of the change only then.
            let is_over =
                ring.record().is_closed() && !mutant("retired-replica-outlasts-the-change");
            if unwanted_since.is_some_and(|since| is_over || now.since(since) >= UNWANTED_FOR)
                && let Err(error) = keeper.change(&unwanted, |_, holding| holding.void()).await
            {
                tracing::warn!(%error, "cannot write the ring file: trying again");
            }
            time::sleep(LOOK_EVERY * 4).await;
        }
    }
}
