//! Carries ETags over from one cluster to another, so that fencing tokens keep rising.
//!
//! A register's version is at least the round of the ballot that wrote it, and a node refuses
//! rounds up to its *floor*. So once a majority of each partition has a floor, all new ETags are
//! above it: those of restored keys, of keys that were deleted before, and of new ones. Handover
//! and recovery pass the floor on.
//!
//! A proposer that leads a key skips the prepare, so no majority can stop it from storing a low
//! version, which a later round would choose. So leading is a *lease*: it needs the recent floors
//! of a majority. If a node does not confirm a new floor, the import waits until its lease is over.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;

use crate::domain::key::Key;
use crate::domain::quorum::Slots;
use crate::domain::refusal::Refusal;
use crate::domain::register::tally::{is_quorum, majorities};
use crate::domain::ring::{NodeIndex, PartitionId};
use crate::rpc::message::RequestHead;
use crate::rpc::message::floor::RaiseFloor;
use crate::rpc::message::register::GetStanding;
use crate::rpc::message::ring::GetMoves;
use crate::runtime::{mutant, time};
use crate::service::cluster::View;
use crate::service::cluster::calls;
use crate::service::coordinator::Coordinator;

/// The time for which a proposer relies on the floor that a replica has told. Pongs renew it.
pub(in crate::service::coordinator) const LEASE: Duration = Duration::from_secs(2);

/// The same by another node's clock. Both may be a tenth off.
const LEASE_OVER: Duration = Duration::from_millis(2_500);

impl Coordinator {
    /// Makes all ETags from now on higher than `floor`.
    ///
    /// # Errors
    /// [`Refusal::QuorumUnmet`]; the call can be repeated.
    pub(crate) async fn raise_etags(&self, head: RequestHead, floor: u64) -> Result<(), Refusal> {
        let view = self.cluster.view();
        if mutant("import-forgets-etags") {
            return Ok(());
        }
        let nodes = view.owners().into_iter().filter(|node| !view.is_down(*node));
        let mut asked =
            calls::fan_out(nodes.map(|node| self.raise_at(&view, node, head, floor)).collect());
        let mut raised = BTreeSet::new();
        let mut slow_at = time::now() + self.timeouts.slow_ack;
        loop {
            match time::timeout_at(slow_at, asked.next()).await {
                Ok(Some((node, is_raised))) => {
                    if is_raised {
                        raised.insert(node);
                    }
                }
                Ok(None) => break,
                Err(time::Elapsed) if are_majorities(&view, &raised) => break,
                Err(time::Elapsed) => slow_at = time::now() + self.timeouts.slow_ack,
            }
        }
        // A replica may have moved to a node that was not asked.
        let is_same_ring = self.cluster.view().ring().number() == view.ring().number();
        if !is_same_ring || !are_majorities(&view, &raised) {
            return Err(self.no_majority());
        }
        if raised.len() < view.owners().len() && !mutant("import-waits-for-no-lease") {
            time::sleep_until(self.proposing.in_force_since(floor) + LEASE_OVER).await;
        }
        Ok(())
    }

    /// Returns `node`, and whether it has durably raised its floor.
    async fn raise_at(
        &self,
        view: &View,
        node: NodeIndex,
        head: RequestHead,
        floor: u64,
    ) -> (NodeIndex, bool) {
        let is_raised = if let Some(peer) = view.peer(node) {
            calls::call(peer, head, &RaiseFloor(floor)).await.is_ok()
                && self.has_no_newer_ring(view, node, head).await
        } else {
            let raised = time::timeout_at(head.deadline, self.replica.raise_floor(floor)).await;
            matches!(raised, Ok(Ok(())))
        };
        (node, is_raised)
    }

    /// True if `node` confirms that it has no newer ring than `view`. Under a newer one, it may
    /// have handed its replicas over before it got the floor.
    async fn has_no_newer_ring(&self, view: &View, node: NodeIndex, head: RequestHead) -> bool {
        let Some(peer) = view.peer(node).filter(|_| !mutant("import-trusts-an-old-ring")) else {
            return true;
        };
        let Ok(moves) = calls::call(peer, head, &GetMoves).await else { return false };
        moves.ring <= view.ring().number()
    }

    /// The highest floor among the live replicas of `key`.
    pub(crate) async fn floor_at(&self, head: RequestHead, key: &Key) -> u64 {
        let view = self.cluster.view();
        let homes = view.homes(view.partition_of(key));
        let live = homes.iter().filter(|home| view.is_live(home.node));
        let asked = live.map(|home| self.floor_of(head, home.node)).collect();
        calls::all(asked).await.into_iter().flatten().max().unwrap_or(0)
    }

    /// The floor of `node`, which covers the ETags of all that it has collected; `None`: it does
    /// not respond.
    pub(in crate::service::coordinator) async fn floor_of(
        &self,
        head: RequestHead,
        node: NodeIndex,
    ) -> Option<u64> {
        if mutant("export-forgets-collected-etags") {
            return Some(0);
        }
        let view = self.cluster.view();
        let Some(peer) = view.peer(node) else { return Some(self.replica.floor()) };
        let request = GetStanding { replicas: Vec::new() };
        let standings = calls::call(peer, head, &request).await.ok()?;
        Some(standings.floor)
    }
}

/// True if `nodes` hold the majorities of each partition. A replica that is moving counts only if
/// every node that may hold it is among them.
fn are_majorities(view: &View, nodes: &BTreeSet<NodeIndex>) -> bool {
    let record = view.ring().record();
    let majorities = majorities(record, view.datacenter());
    (0..record.partitions).map(PartitionId).all(|partition| {
        let is_held =
            |slot: &usize| record.candidates(partition, *slot).all(|n| nodes.contains(&n));
        is_quorum(&majorities, (0..record.replicas.len()).filter(is_held).collect::<Slots>())
    })
}
