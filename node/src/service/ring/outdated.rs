//! Compares the replicas that the data directory claims with the ring.
//!
//! An old directory may claim replicas that have moved since. A ring that shows this is
//! [evidence](crate::service::ring::recovery). [`ReplicaState::reviewed`] says what the node then
//! holds.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering;

use super::{RingKeeper, range_of};
use crate::domain::event;
use crate::domain::recovery::{DirectoryState, Evidence, Placement, ReplicaState};
use crate::domain::ring::handover::{Holding, Role};
use crate::domain::ring::vote::Acceptor;
use crate::domain::ring::{NodeIndex, Ring};
use crate::runtime::mutant;
use crate::storage::Engine;

/// The replicas that this node must stop serving, by partition.
#[derive(Default)]
pub(in crate::service) struct Outdated(BTreeMap<u32, (ReplicaState, Placement)>);

impl Outdated {
    /// Finds them among the `holdings` of node `me`. Any evidence is durable when this returns.
    ///
    /// `may_be_late`: the ring may be from before the recovery began, so that what moves in it may
    /// have moved already.
    pub(in crate::service) async fn find(
        engine: &Engine,
        (ring, me): (&Ring, Option<NodeIndex>),
        holdings: impl IntoIterator<Item = (u32, Holding)>,
        may_be_late: bool,
    ) -> io::Result<Self> {
        let mut found = Self::default();
        if mutant("removed-node-keeps-its-data") || mutant("former-holder-verifies-its-copy") {
            return Ok(found);
        }
        let place = |(partition, holding)| {
            (partition, holding, Placement::of(ring, me, partition, holding))
        };
        let mut placed: Vec<_> = holdings.into_iter().map(place).collect();
        placed.retain(|(_, _, placement)| match mutant("older-image-closes-the-ring") {
            true => *placement == Placement::Elsewhere,
            false => *placement != Placement::Here,
        });
        if placed.iter().any(|(_, _, placement)| *placement == Placement::Elsewhere || may_be_late)
        {
            engine.note_evidence(Evidence::MovedReplica);
        }
        let directory = engine.directory();
        for (partition, holding, placement) in placed {
            let is_verified = engine.is_verified(range_of(ring, partition));
            let state = ReplicaState::new(directory, holding, is_verified);
            if state.reviewed(placement) != holding {
                found.0.insert(partition, (state, placement));
            }
        }
        if !found.0.is_empty() {
            engine.save_directory().await?;
        }
        Ok(found)
    }

    /// True if there are none.
    pub(in crate::service) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Stops serving `partition`, if it is one of them.
    pub(in crate::service) fn apply(&self, partition: u32, holding: &mut Holding) {
        if let Some((mut state, placement)) = self.0.get(&partition).copied() {
            state.holding = *holding;
            *holding = state.reviewed(placement);
        }
    }

    /// Tells the simulator of those that were given up, once that is durable.
    pub(in crate::service) fn note_released(&self) {
        for (partition, (state, placement)) in self.0.iter().filter(|_| event::ARE_READ) {
            if state.reviewed(*placement).role == Role::Released {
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

    /// True once this process has heard from another member that has its ring, and from none that
    /// has a later one. Until then, a recovering directory may be alone with an old ring.
    pub(crate) fn confirm_ring(&self) -> bool {
        let view = self.view();
        let is_alone = view.owners().into_iter().all(|node| Some(node) == view.me());
        let newest = self.gossip.newest_ring().map(|(number, _)| number);
        if newest.map_or(is_alone, |newest| newest == view.ring().number()) {
            self.is_ring_confirmed.store(true, Ordering::Release);
        }
        self.is_ring_confirmed.load(Ordering::Acquire)
    }

    /// True if the ring `next` may be from before the recovery of this directory began.
    pub(super) fn may_ring_be_late(&self, next: &Ring, acceptor: &Acceptor) -> bool {
        // Founders on empty disks may have ended their recovery before they heard any other node.
        let view = self.view();
        if acceptor.rules_out_successor(view.ring().record(), view.me()) {
            return true;
        }
        // The member that confirmed the present ring may have missed `next` too. So only this
        // node's own vote shows that it is new.
        let has_voted =
            acceptor.accepted() == Some(next.record()) || mutant("missed-vote-is-no-evidence");
        let is_new = has_voted && self.is_ring_confirmed.load(Ordering::Acquire);
        self.replica.engine().directory() != DirectoryState::Current && !is_new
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
