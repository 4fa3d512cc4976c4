//! Acks copies of writes that other nodes send.
//!
//! All writes of one batch of the log become durable at the same moment. So one task acks them
//! together, and the acks for one node leave in one message:
//!
//! ```text
//! copies ──▶ merged, in the open batch ──┐
//! copies ──▶ merged, in the open batch ──┼── batch is durable ──▶ all acks
//! copies ──▶ merged, in the open batch ──┘
//! ```
//!
//! A task for each copy would cost an allocation, a timer and two more wake-ups.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::Replica;
use super::requests::{Merged, in_time};
use crate::domain::event;
use crate::domain::refusal::Refusal;
use crate::rpc::message::{Replicate, Reply, RequestHead};
use crate::rpc::{Caller, Handled, Promise};
use crate::runtime::{task, time};

/// While the disk is slow, callers that no longer wait are forgotten this often.
const FORGET_EVERY: Duration = Duration::from_secs(1);

/// A merged copy, and the ack that its sender waits for.
type Awaited = (Merged, Promise);

/// Merges copies, and acks them once they are safe.
pub(in crate::service) struct Acks {
    replica: Arc<Replica>,
    /// Bounded by the number of requests that may be [promised](Caller::promise) an answer.
    merged: UnboundedSender<Awaited>,
}

impl Acks {
    /// Starts the task that acks. It ends with this value.
    pub(in crate::service) fn start(replica: Arc<Replica>) -> Self {
        let (merged, awaited) = unbounded_channel();
        task::spawn(ack_all(replica.clone(), awaited));
        Self { replica, merged }
    }

    /// Merges the copy that `request` brings.
    pub(in crate::service) fn merge(
        &self,
        head: RequestHead,
        from: &Caller<'_>,
        request: Replicate,
    ) -> Handled {
        let promise = match from.promise() {
            Ok(promise) => promise,
            Err(refusal) => return Handled::Now(Err(refusal)),
        };
        let replica = self.replica.clone();
        let mut merging = Box::pin(async move { replica.merge_copy(&request).await });
        match (&mut merging).now_or_never() {
            Some(Ok(merged)) if merged.ticket.is_ackable() => {
                Handled::Now(merged.confirm(&self.replica).map(|()| Reply::Stored))
            }
            Some(Ok(merged)) => {
                // The task ends only with this node, and then no caller needs the ack.
                self.merged.send((merged, promise)).ok();
                Handled::Promised
            }
            Some(Err(refusal)) => Handled::Now(Err(refusal)),
            // The key is locked, or its old value is on the disk.
            None => {
                let replica = self.replica.clone();
                Handled::Later(Box::pin(async move {
                    let merged = merging.await?;
                    in_time(head, merged.ticket.clone().ackable_here()).await?;
                    merged.confirm(&replica).map(|()| Reply::Stored)
                }))
            }
        }
    }
}

async fn ack_all(replica: Arc<Replica>, mut merged: UnboundedReceiver<Awaited>) {
    let mut awaited: Vec<Awaited> = Vec::new();
    while !awaited.is_empty() || merged.recv_many(&mut awaited, usize::MAX).await > 0 {
        let Some((first, _)) = awaited.first() else { continue };
        let safe = time::timeout(FORGET_EVERY, first.ticket.clone().ackable_here()).await;
        while let Ok(next) = merged.try_recv() {
            awaited.push(next);
        }
        let now = time::now();
        if let Ok(Err(closed)) = safe {
            let refusal = Refusal::from(closed);
            awaited.drain(..).for_each(|(_, promise)| promise.keep(now, || Err(refusal.clone())));
        }
        let ends =
            |(merged, promise): &mut Awaited| merged.ticket.is_ackable() || promise.is_late(now);
        for (merged, promise) in awaited.extract_if(.., ends) {
            if event::ARE_READ && !merged.ticket.is_ackable() {
                event::AckAbandoned.note();
            }
            promise.keep(now, || merged.confirm(&replica).map(|()| Reply::Stored));
        }
    }
}
