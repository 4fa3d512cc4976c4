//! Writes one key of a backup or an import: reads it, [decides](crate::domain::restore), and
//! replicates.
//!
//! Any node coordinates this itself, since the new dots belong to an actor that is used once.
//! Replicas see an ordinary copy of a write. Only home replicas
//! count, in the read and in the write. A register is created under the condition that it has no
//! value.

use std::sync::Arc;

use crate::domain::causality::{Actor, NodeId};
use crate::domain::key::Key;
use crate::domain::policy::Policy;
use crate::domain::quorum::Level;
use crate::domain::refusal::Refusal;
use crate::domain::register::command::{self, Action, Command, Condition};
use crate::domain::restore::{self, Outcome, Saved, Source};
use crate::rpc::message::RequestHead;
use crate::runtime::{mutant, time};
use crate::service::coordinator::Coordinator;
use crate::service::coordinator::kv::write::{OwnCopy, Wanted, Written};
use crate::service::coordinator::timeline::Timeline;

impl Coordinator {
    /// Writes `saved` under `key` if that has no value. `writer` must be a new random id. Without a
    /// write level, it only reports the outcome. Also returns the ETag of a register that it
    /// created.
    ///
    /// # Errors
    /// [`Refusal`]; the outcome is unknown, and the call can be repeated.
    pub(crate) async fn restore(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        saved: (&[Saved], Source),
        writer: NodeId,
        (r, w): (Level, Option<Level>),
    ) -> Result<(Outcome, Option<u64>), Refusal> {
        if self.replica.is_linearizable(key.bucket()) {
            return self.restore_register(head, key, saved, w.is_some()).await;
        }
        // Concurrent writes would all find the key empty, and leave too many siblings.
        let place = self.restoring.join(key);
        let turn = time::timeout_at(head.deadline, place.turn()).await;
        let _turn = turn.map_err(|time::Elapsed| self.unmet(head.deadline, 1, 0, 0))?;
        Ok((self.restore_object(head, key, saved, writer, (r, w)).await?, None))
    }

    async fn restore_object(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        saved: (&[Saved], Source),
        writer: NodeId,
        (r, w): (Level, Option<Level>),
    ) -> Result<Outcome, Refusal> {
        let strict = |level| Wanted { level, sloppy: false, datacenter: None };
        let policies = &self.replica.rules().policies;
        let entered = self.replica.policies().enter_plain(key.bucket())?;
        let policy = entered.merge_rule();
        let mut current = self.read(head, key, strict(r)).await?;
        if current.is_none() && policy == Policy::LastWrite && self.are_homes_live(key) {
            // One replica may not have collected a tombstone yet, which would beat the old stamp.
            current = self.read(head, key, strict(Level::All)).await.unwrap_or_default();
        }
        let current = current.unwrap_or_default();
        let now_ms = self.cluster.learn_time(key, head.deadline).await.now_ms;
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
        self.replica.policies().confirm(key.bucket(), entered)?;
        let context = object.context().clone();
        let written =
            Written { object: Arc::new(object), context, own: OwnCopy::Nothing, forwarded: None };
        self.replicate(head, key, written, strict(w), &mut Timeline::begin()).await?;
        Ok(outcome)
    }

    async fn restore_register(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        saved: (&[Saved], Source),
        writes: bool,
    ) -> Result<(Outcome, Option<u64>), Refusal> {
        let current = self.read_register(head, key).await?;
        let now_ms = self.cluster.learn_time(key, head.deadline).await.now_ms;
        let action = match restore::plan_register(saved, &current, now_ms) {
            Ok(_) if !writes => return Ok((Outcome::Written, None)),
            Ok((value, expires_at_ms)) => Action::Put(value, expires_at_ms),
            Err(outcome) => return Ok((outcome, None)),
        };
        let is_blind = mutant("import-writes-without-a-condition");
        let condition = if is_blind { Condition::default() } else { Condition::is(None) };
        match self.run_command(head, key, Command { condition, action }).await {
            command::Outcome::Written(etag) => Ok((Outcome::Written, etag)),
            command::Outcome::Unmet(_) => {
                // The faster write may be an earlier attempt of this one.
                let current = self.read_register(head, key).await?;
                let again = restore::plan_register(saved, &current, now_ms);
                Ok((again.err().unwrap_or(Outcome::Kept), None))
            }
            command::Outcome::Read(_)
            | command::Outcome::Unavailable
            | command::Outcome::Unknown => Err(self.no_majority()),
        }
    }

    fn are_homes_live(&self, key: &Key) -> bool {
        let view = self.cluster.view();
        view.homes_here(key).iter().all(|home| view.is_live(home.node))
    }
}
