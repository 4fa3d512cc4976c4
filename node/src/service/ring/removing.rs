//! Removes the data of partitions that this node does not hold any more, and frees their space.
//!
//! A file that is lost may bring removed data back: an older file still has it. So after a start
//! and after damage the node looks for data that should not be there.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use super::transfer::{BATCH, Mover};
use super::{cannot_write, range_of, wanted, wanted_only_here};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::knob;
use crate::domain::recovery::Duty;
use crate::domain::refusal::Refusal;
use crate::domain::ring::handover::{Holding, Role};
use crate::domain::ring::{NodeIndex, PartitionId};
use crate::runtime::mutant;
use crate::runtime::time::{self, Instant};
use crate::service::cluster::View;
use crate::service::replica::partitions::up_to;

/// Bytes that are removed at a time.
const REMOVE_BYTES: usize = 256 << 10;

/// How long an older copy waits for the home replicas of a batch, before it goes on with the next.
const HAND_OFF_WITHIN: Duration = Duration::from_secs(5);

/// Time between two looks at the space of keys that tombstone collection has removed.
const RECLAIM_EVERY: Duration = Duration::from_secs(30);

/// The time in which an older copy tries to hand a batch of partitions off.
struct Patience {
    deadline: Instant,
    /// The storage nodes that were away when it began.
    away: Vec<NodeIndex>,
    /// False if this node awaited its admission then. The others may do so too, and take nothing.
    is_admitted: bool,
}

impl Patience {
    fn begin(view: &View, is_admitted: bool) -> Self {
        let mut away = view.owners();
        away.retain(|node| !view.is_live(*node));
        Self { deadline: time::now() + HAND_OFF_WITHIN, away, is_admitted }
    }

    /// True if all nodes that may hold `partition` were live at the beginning, and are now.
    fn has_reached_all(&self, view: &View, partition: PartitionId) -> bool {
        let homes = view.homes(partition);
        let mut nodes =
            homes.iter().flat_map(|home| view.ring().candidates(partition, home.replica));
        nodes.all(|node| view.is_live(node) && !self.away.contains(&node))
    }
}

impl Mover {
    /// Frees the space of removed keys. That rewrites all tables, so a node that takes writes waits
    /// for a larger share of them. Never returns.
    pub(super) async fn reclaim(self: Arc<Self>) {
        let engine = self.keeper.replica.engine();
        loop {
            let records = engine.stats().records;
            time::sleep(RECLAIM_EVERY).await;
            let share = if engine.stats().records == records { 16 } else { 4 };
            if !engine.is_compaction_due() && engine.reclaim_removed(share).await {
                event::ReclaimBegun { share }.note();
            }
        }
    }

    /// Removes the data of replicas that went, and frees their space. Never returns.
    pub(super) async fn remove(self: Arc<Self>) {
        let own = self.keeper.replica.partitions();
        let mut removed_bytes = 0;
        loop {
            self.find_left().await;
            let released: Vec<u32> = own.having(|holding| holding.role == Role::Released).collect();
            for partitions in released.chunks(BATCH) {
                if let Err(error) = self.remove_data(partitions, &mut removed_bytes).await {
                    tracing::debug!(%error, "cannot remove data that moved: trying again");
                    break;
                }
            }
            let engine = self.keeper.replica.engine();
            if released.is_empty() && removed_bytes > 0 && engine.reclaim(removed_bytes).await {
                removed_bytes = 0;
            }
            self.pause(!released.is_empty()).await;
        }
    }

    /// Looks for data of partitions that this node does not hold, after a start and after damage.
    async fn find_left(&self) {
        let replica = &self.keeper.replica;
        let (engine, partitions) = (replica.engine(), replica.partitions());
        let view = self.keeper.view();
        let mut left = Vec::new();
        for partition in partitions.maybe_left() {
            let range = range_of(view.ring(), partition);
            let from = Bound::Included(Key::lowest(range.first));
            let found = engine.scan(from, up_to(range.last), 1).await;
            // Damage that the scan met may have hidden keys.
            if found.is_err() || partitions.check_damage(engine) {
                return;
            }
            match found.is_ok_and(|entries| entries.is_empty()) {
                true => partitions.note_empty(partition),
                false => left.push(partition),
            }
        }
        if left.is_empty() {
            return;
        }
        event::LeftDataFound { partitions: left.len() }.note();
        if let Err(error) = self.keeper.change(&left, |_, holding| holding.leave()).await {
            tracing::debug!(%error, "cannot write the ring file: trying again");
        }
    }

    /// Removes all data of `partitions`, and notes that. Adds the bytes to `removed_bytes`. Those
    /// that cannot be handed off yet stay as they are.
    async fn remove_data(
        &self,
        partitions: &[u32],
        removed_bytes: &mut u64,
    ) -> Result<(), Refusal> {
        let replica = &self.keeper.replica;
        let engine = replica.engine();
        let view = self.keeper.view();
        // What is kept apart of verified keys is old. It must not survive them.
        if !engine.drop_written_since().await {
            return Ok(());
        }
        let patience = Patience::begin(&view, !self.keeper.awaits_admission());
        let damages = engine.damages();
        let mut removed = Vec::new();
        for partition in partitions {
            event::PartitionRemoval { partition: *partition }.note();
            let range = range_of(view.ring(), *partition);
            let may_discard = replica.state_of(*partition).may(Duty::Discard);
            if !may_discard && self.keep_if_wanted(*partition).await? {
                event::PartitionHandedOff { partition: *partition }.note();
                continue;
            }
            engine.unverify(range, false).await?;
            if !may_discard {
                if !self.hand_off(*partition, &patience).await? {
                    continue;
                }
                event::PartitionHandedOff { partition: *partition }.note();
            }
            loop {
                let turn = self.governor.turn().await;
                let bytes = replica
                    .remove_page((range.first, range.last), knob::PAGE_BYTES.or(REMOVE_BYTES))
                    .await?;
                if bytes == 0 {
                    break;
                }
                *removed_bytes += bytes as u64;
                self.governor.spent(turn, bytes, false);
            }
            event::PartitionRemoved { partition: *partition }.note();
            removed.push(*partition);
        }
        if removed.is_empty() {
            return Ok(());
        }
        let trust = engine.promise(event::Promise::REMOVED);
        engine.synced().await?;
        trust();
        // Damage may have hidden keys from the scans, or brought some back. So look again.
        if engine.damages() != damages && !mutant("removal-ignores-damage") {
            return Ok(());
        }
        let cleared = self.keeper.change(&removed, |partition, holding| {
            // The ring at this moment: a newer one may want the partition back here.
            let view = self.keeper.view();
            holding.cleared(wanted(view.ring(), view.me(), partition));
            if holding.role != Role::Free {
                event::RemovedPartitionWanted { partition }.note();
            }
        });
        cleared.await.map_err(cannot_write)
    }

    /// Keeps the old data of `partition` as an unverified copy, if this node is its home replica by
    /// now. False: it is not, or another node may still hold that replica.
    async fn keep_if_wanted(&self, partition: u32) -> Result<bool, Refusal> {
        let keeper = &self.keeper;
        let acceptor = keeper.acceptor.lock().await;
        let view = keeper.view();
        let Some(replica) = wanted_only_here(view.ring(), view.me(), partition) else {
            return Ok(false);
        };
        let reclaim = |_, holding: &mut Holding| holding.reclaim(replica);
        keeper.change_locked(&acceptor, &[partition], reclaim).await.map_err(cannot_write)?;
        Ok(true)
    }

    /// Offers all data of `partition` to its home replicas. False if it must stay for another try.
    ///
    /// If this node is to receive the partition, the others may wait for it to clear the place. So
    /// what they have not taken in time goes to the quarantine then, unless one of them was away.
    async fn hand_off(&self, partition: u32, patience: &Patience) -> Result<bool, Refusal> {
        let engine = self.keeper.replica.engine();
        let range = range_of(self.keeper.view().ring(), partition);
        let mut from = Bound::Included(Key::lowest(range.first));
        loop {
            let page =
                engine.scan(from, up_to(range.last), knob::PAGE_BYTES.or(REMOVE_BYTES)).await?;
            let Some((last, _)) = page.last() else { return Ok(true) };
            from = Bound::Excluded(last.clone());
            if self.keeper.anti_entropy.hand_off(partition, &page, patience.deadline).await {
                continue;
            }
            let view = self.keeper.view();
            let may_block_others = wanted(view.ring(), view.me(), partition).is_some()
                && wanted_only_here(view.ring(), view.me(), partition).is_none()
                && patience.is_admitted
                && patience.has_reached_all(&view, PartitionId(partition));
            if !may_block_others && !mutant("hand-off-gives-up") {
                return Ok(false);
            }
            let kept = engine.quarantine(page).await;
            kept.map_err(|error| Refusal::Storage { reason: format!("quarantine: {error}") })?;
        }
    }
}
