//! Finds what an older copy of the data folder wrongly believes it holds.
//!
//! A disk image, a restored folder or an empty one may serve replicas that have moved since. Two
//! things reveal that: a ring that has such a replica only at other nodes, and a later
//! [generation](crate::service::generation) of the folder. The node gives up the replicas that the
//! ring has elsewhere. For each one that may be here or elsewhere, it asks the other nodes.

use std::collections::BTreeSet;
use std::io;

use super::{RingKeeper, range_of};
use crate::domain::ring::handover::{Holding, Role};
use crate::domain::ring::{NodeIndex, PartitionId, Ring};
use crate::runtime::mutant;
use crate::storage::Engine;

/// Partitions whose replicas this node must stop serving.
#[derive(Default)]
pub(super) struct Outdated {
    /// The ring has them only at other nodes.
    moved: BTreeSet<u32>,
    /// Another node may have taken them over.
    uncertain: BTreeSet<u32>,
}

impl Outdated {
    /// Finds them among the `holdings` of node `me`, and marks their data as unverified.
    pub(super) async fn find(
        engine: &Engine,
        (ring, me): (&Ring, Option<NodeIndex>),
        holdings: impl IntoIterator<Item = (u32, Holding)>,
    ) -> io::Result<Self> {
        let mut found = Self::default();
        if mutant("removed-node-keeps-its-data") || mutant("former-holder-verifies-its-copy") {
            return Ok(found);
        }
        for (partition, holding) in holdings {
            let Some(replica) = holding.served().filter(|replica| ring.slot(*replica).is_some())
            else {
                continue;
            };
            let candidates = ring.candidates(PartitionId(partition), replica);
            if me.is_none_or(|me| !candidates.contains(&me)) {
                found.moved.insert(partition);
            } else if candidates.len() > 1 && !mutant("older-image-closes-the-ring") {
                found.uncertain.insert(partition);
            }
        }
        if found.moved.is_empty() {
            let unverified = engine.unverified_ranges();
            found.uncertain.retain(|partition| {
                let range = range_of(ring, *partition);
                engine.is_older_copy() && unverified.iter().any(|other| other.overlaps(&range))
            });
            return Ok(found);
        }
        engine.note_older_copy();
        for partition in found.moved.union(&found.uncertain) {
            engine.unverify(range_of(ring, *partition), false).await.map_err(io::Error::other)?;
        }
        Ok(found)
    }

    /// Stops serving `partition`, if it is one of them.
    pub(super) fn apply(&self, partition: u32, holding: &mut Holding) {
        if self.moved.contains(&partition) {
            holding.void();
        } else if self.uncertain.contains(&partition)
            && holding.role == (Role::Serving { from: None })
        {
            holding.role = Role::Recovering;
        }
    }
}

impl RingKeeper {
    /// Stops serving what is outdated under the present ring. Each new ring does that by itself.
    pub(crate) async fn give_up_outdated(&self) -> io::Result<()> {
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
        let found =
            Outdated::find(self.replica.engine(), (view.ring(), view.me()), changed).await?;
        let apply = |partition, holding: &mut Holding| {
            change(holding);
            found.apply(partition, holding);
        };
        self.change_locked(&acceptor, partitions, apply).await
    }
}
