//! Fences a removed node off before its replicas get new holders.
//!
//! A removed node may still run. With any storage node that lacks the new ring it could form a
//! quorum that does not overlap those of the new holder. So the new holder serves only once all
//! storage nodes have that ring. Until then the replica is as unavailable as before the removal.

use std::sync::atomic::{AtomicU32, Ordering};

use super::transfer::LOOK_EVERY;
use super::{ANSWER_WITHIN, RingKeeper};
use crate::domain::ring::RingRecord;
use crate::runtime::{mutant, time};

/// The number of the newest ring that all storage nodes are known to have.
#[derive(Default)]
pub(super) struct Fencing(AtomicU32);

impl Fencing {
    /// Learns from `record`: closing a ring and changing N wait until all have the ring before.
    pub(super) fn observe(&self, record: &RingRecord) {
        let step = if record.is_closed() { record.number.number } else { record.resized };
        self.0.fetch_max(step.saturating_sub(1), Ordering::Relaxed);
    }

    /// True if all storage nodes know of every removal. Asks them if needed.
    pub(super) async fn is_complete(&self, keeper: &RingKeeper) -> bool {
        let give_up_at = time::now() + ANSWER_WITHIN;
        while !self.covers(keeper.view().ring().record()) && !mutant("removed-node-is-not-fenced") {
            let view = keeper.view();
            if time::now() >= give_up_at || view.owners().iter().any(|node| view.is_down(*node)) {
                return false;
            }
            // The request tells its fence, so a node that is behind gets the ring.
            let all = keeper.all_moves().await;
            let rings = all.iter().map(|(_, moves)| moves.as_ref().map_or(0, |m| m.ring.number));
            let oldest = rings.fold(view.ring().number().number, u32::min);
            self.0.fetch_max(oldest, Ordering::Relaxed);
            if !self.covers(view.ring().record()) {
                time::sleep(LOOK_EVERY).await;
            }
        }
        true
    }

    fn covers(&self, record: &RingRecord) -> bool {
        record.removed.iter().all(|removal| removal.ring <= self.0.load(Ordering::Relaxed))
    }
}
