//! PATCH at its coordinator: replicates an object whose value was renewed.
//!
//! A renewal mints no dot, so any node coordinates it. It is a read repair that waits for W acks
//! and leaves hints. Like a read repair it begins before the request's deadline. Tombstone
//! collection waits that long, so it cannot bring back a value whose tombstone is gone.

use std::sync::Arc;

use super::write::{OwnCopy, Wanted, Written};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::rpc::message::{RequestHead, WriteReply};
use crate::runtime::time;
use crate::service::coordinator::Coordinator;
use crate::service::coordinator::timeline::Timeline;
use crate::service::repair::hints;

impl Coordinator {
    /// Sends `object`, which this request has read and renewed, to all replicas of `key`.
    ///
    /// # Errors
    /// [`Refusal::QuorumUnmet`] and [`Refusal::DeadlineExceeded`]; the outcome is unknown.
    pub(crate) async fn renew(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        object: Arc<Object>,
        wanted: Wanted,
    ) -> Result<WriteReply, Refusal> {
        self.hot_keys.note(key, false);
        self.metrics.writes.increment();
        event::ValueRenewed { key: key.token() }.note();
        let mut times = Timeline::begin();
        let own = tokio::select! {
            biased;
            () = time::sleep_until(head.deadline) => None,
            own = self.keep_renewed(key, &object, wanted.sloppy) => Some(own),
        };
        let Some(own) = own.filter(|_| time::now() < head.deadline) else {
            return Err(self.unmet(head.deadline, self.acks_needed(wanted.level), 0, 0));
        };
        let written = Written { context: object.context().clone(), object, own, forwarded: None };
        let reply = self.replicate(head, key, written, wanted, &mut times).await;
        self.note_end("renewal", head, key, &times);
        reply
    }

    /// Stores `object` here: as a home replica, or as the fallback of one that is down.
    async fn keep_renewed(&self, key: &Key, object: &Arc<Object>, sloppy: bool) -> OwnCopy {
        let view = self.cluster.view();
        let down = view.homes_here(key).iter().copied().find(|home| view.is_down(home.node));
        let down = down.filter(|home| sloppy && view.is_owner() && !view.is_far(home.node));
        let kept = if let Some(held) = self.own_replica(key.token()) {
            self.replica.store(key, object.clone()).await.map(|ticket| OwnCopy::Home(held, ticket))
        } else if let Some(home) = down {
            hints::keep(&self.replica, &self.metrics, view.name(home.node), key, object.clone())
                .map(|ticket| OwnCopy::Hint(home.replica, ticket))
        } else {
            Ok(OwnCopy::Nothing)
        };
        kept.unwrap_or_else(|refusal| {
            tracing::debug!(%key, %refusal, "renewal was not stored here");
            OwnCopy::Nothing
        })
    }
}
