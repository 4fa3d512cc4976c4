//! Restores one key from a backup: reads it, [decides](crate::domain::restore), and replicates.
//!
//! Any node coordinates this itself, since the new dots belong to an actor that is used once.
//! Replicas see an ordinary copy of a write, so they may run an earlier release. Only home replicas
//! count, in the read and in the write.

use std::sync::Arc;

use super::Coordinator;
use super::timeline::Timeline;
use super::write::{OwnCopy, Wanted, Written};
use crate::domain::causality::{Actor, NodeId};
use crate::domain::key::Key;
use crate::domain::policy::Policy;
use crate::domain::quorum::Level;
use crate::domain::refusal::Refusal;
use crate::domain::restore::{self, Outcome, Saved};
use crate::rpc::message::RequestHead;
use crate::runtime::time;

impl Coordinator {
    /// Writes `saved` under `key` if that has no value. `writer` must be a new random id. Without a
    /// write level, it only reports the outcome.
    ///
    /// # Errors
    /// [`Refusal`]; the outcome is unknown, and the call can be repeated.
    pub(crate) async fn restore(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        saved: &[Saved],
        writer: NodeId,
        (r, w): (Level, Option<Level>),
    ) -> Result<Outcome, Refusal> {
        if self.replica.is_linearizable(key.bucket()) {
            return self.restore_register(head, key, saved, w.is_some()).await;
        }
        let strict = |level| Wanted { level, sloppy: false, datacenter: None };
        let policies = &self.replica.rules().policies;
        let policy = self.replica.policy(key.bucket());
        let mut current = self.read(head, key, strict(r)).await?;
        if current.is_none() && policy == Policy::LastWrite && self.are_homes_live(key) {
            // One replica may not have collected a tombstone yet, which would beat the old stamp.
            current = self.read(head, key, strict(Level::All)).await.unwrap_or_default();
        }
        let current = current.unwrap_or_default();
        let now_ms = time::wall_clock_ms();
        let actor = Actor { node: writer, epoch: Actor::epoch_at(now_ms / 1000) };
        let (outcome, object) = restore::plan(saved, &current, policy, actor, now_ms);
        let (Some(mut object), Some(w)) = (object, w) else { return Ok(outcome) };
        if time::now() >= head.deadline {
            // After a pause of this process, what it read may be deleted and collected.
            return Err(self.unmet(head.deadline, 1, 0, 0));
        }
        if outcome == Outcome::Written {
            self.metrics.writes.increment();
            object.protect_replaced(policies.pruning(), Some(&current), None);
        }
        let context = object.context().clone();
        let written =
            Written { object: Arc::new(object), context, own: OwnCopy::Nothing, forwarded: None };
        self.replicate(head, key, written, strict(w), &mut Timeline::begin()).await?;
        Ok(outcome)
    }

    fn are_homes_live(&self, key: &Key) -> bool {
        let view = self.cluster.view();
        view.homes_here(key).iter().all(|home| view.is_live(home.node))
    }
}
