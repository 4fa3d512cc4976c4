//! Compares the replicas that the data directory claims with the ring.
//!
//! An old directory may claim replicas that have moved since. A ring that shows this is
//! [evidence](crate::service::ring::recovery). [`reviewed`] says what the node then holds.

use std::collections::BTreeMap;
use std::io;

use super::RingKeeper;
use crate::domain::event;
use crate::domain::recovery::{DirectoryState, Evidence, Placement, reviewed};
use crate::domain::ring::admission::Admission;
use crate::domain::ring::handover::Holding;
use crate::domain::ring::{NodeIndex, Ring};
use crate::runtime::mutant;
use crate::storage::Engine;

/// The replicas that this node must stop serving or claiming.
#[derive(Default)]
pub(in crate::service) struct Outdated {
    by_partition: BTreeMap<u32, Placement>,
    directory: DirectoryState,
    admission: Admission,
}

impl Outdated {
    /// Finds them among the `holdings` of node `me`. Any evidence is durable when this returns.
    /// [`Placement::is_evidence`] explains `has_lost_a_vote`.
    pub(in crate::service) async fn find(
        engine: &Engine,
        (ring, me): (&Ring, Option<NodeIndex>),
        holdings: impl IntoIterator<Item = (u32, Holding)>,
        has_lost_a_vote: bool,
    ) -> io::Result<Self> {
        let mut found = Self::default();
        if mutant("removed-node-keeps-its-data") || mutant("former-holder-verifies-its-copy") {
            return Ok(found);
        }
        let mut placed = Vec::new();
        for (partition, holding) in holdings {
            let placement = Placement::of(ring, me, partition, holding);
            if placement.is_evidence(holding, has_lost_a_vote) {
                engine.note_evidence(Evidence::MovedReplica);
            }
            placed.push((partition, holding, placement));
        }
        found.directory = engine.directory();
        found.admission = engine.admission();
        for (partition, holding, placement) in placed {
            if reviewed(holding, placement, found.directory, found.admission) != holding {
                found.by_partition.insert(partition, placement);
            }
        }
        if !found.is_empty() {
            engine.save_directory().await?;
        }
        Ok(found)
    }

    /// True if there are none.
    pub(in crate::service) fn is_empty(&self) -> bool {
        self.by_partition.is_empty()
    }

    /// Stops serving `partition`, if it is one of them.
    pub(in crate::service) fn apply(&self, partition: u32, holding: &mut Holding) {
        if let Some(placement) = self.by_partition.get(&partition) {
            *holding = reviewed(*holding, *placement, self.directory, self.admission);
        }
    }

    /// Tells the simulator of those that were given up, once that is durable.
    pub(in crate::service) fn note_released(&self) {
        for (partition, placement) in &self.by_partition {
            if *placement == Placement::Elsewhere {
                event::ReplicaOutdated { partition: *partition }.note();
            }
        }
    }
}

impl RingKeeper {
    /// Stops serving what is outdated under the present ring. Each new ring does that by itself.
    pub(crate) async fn review_all(&self) -> io::Result<()> {
        let all: Vec<u32> = (0..self.replica.partitions().count()).collect();
        self.change_unless_outdated(&all, |_| {}).await
    }

    /// [`change`](Self::change) that ends no hand-over with serving an outdated replica. The other
    /// node forgets a finished hand-over, so its word proves nothing to an image from during it.
    pub(super) async fn change_unless_outdated(
        &self,
        partitions: &[u32],
        change: impl Fn(&mut Holding),
    ) -> io::Result<()> {
        let acceptor = self.acceptor.lock().await;
        let view = self.view();
        let mut changed = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let mut holding = self.replica.partitions().holding(*partition);
            if !mutant("older-image-resumes-a-hand-over") {
                change(&mut holding);
            }
            changed.push((*partition, holding));
        }
        let place = (view.ring(), view.me());
        let found = Outdated::find(self.replica.engine(), place, changed, false).await?;
        let apply = |partition, holding: &mut Holding| {
            change(holding);
            found.apply(partition, holding);
        };
        self.change_locked(&acceptor, partitions, apply).await?;
        found.note_released();
        Ok(())
    }
}
