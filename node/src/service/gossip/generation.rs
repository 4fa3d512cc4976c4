//! Raises the generation of the data folder while the node runs, so that an older copy is
//! recognized.
//!
//! A process that starts with a generation that other members know already takes a new id and
//! treats all its data as unverified ([`membership`](crate::domain::membership)). That finds a copy
//! of the folder that is older than the last start. A copy made since then, such as a snapshot of a
//! virtual machine, would start with a generation that no member knows. So the generation also
//! rises
//!
//! - when another home replica asks whether a key may be [collected](crate::domain::tombstones):
//!   after that, a copy that still has the key must not be trusted;
//! - when a hand-over of a replica begins and ends: a copy from before would serve it again. This
//!   raise does not wait for the shortest time between two, and is announced before the hand-over
//!   goes on;
//! - once a period, if anything was written: a copy from before lacks acked writes, and is
//!   recognized as long as one other member knows the later generation.
//!
//! A raise costs a small file, two syncs, a rename, and some 150 bytes of gossip to each member.
//! Requests that come together share one raise. Large clusters raise less often.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, Notify};

use super::Gossip;
use crate::domain::event;
use crate::runtime::{mutant, task, time};
use crate::service::base::worker::{Status, Tasks, Worker};
use crate::storage::{Engine, RenewError};

/// What a raise for a collection adds. Each start adds 1, so an older copy that is restarted many
/// times before it meets another node still stays behind.
pub(super) const LEAP: u64 = 1 << 12;

/// Time between two raises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaiseEvery {
    /// Shortest time.
    pub min: Duration,
    /// Longest time, if anything was written.
    pub max: Duration,
}

/// Worker that raises the generation of this node's data folder.
pub struct Generation {
    engine: Engine,
    gossip: Gossip,
    raise_every: RaiseEvery,
    /// Wakes the task that raises the generation.
    requested: Notify,
    /// Held during a raise, so that gossip gets the generations in their order.
    raising: Mutex<()>,
    tasks: Tasks,
}

impl Generation {
    /// Raises the generation of the folder of `engine` from now on. `gossip` tells it to other
    /// members.
    pub fn start(engine: Engine, gossip: Gossip, raise_every: RaiseEvery) -> Arc<Self> {
        let generation = Arc::new(Self {
            engine,
            gossip,
            raise_every,
            requested: Notify::new(),
            raising: Mutex::new(()),
            tasks: Tasks::default(),
        });
        generation.tasks.spawn(generation.clone().run());
        generation
    }

    /// The latest durable generation. Other members hear of it within a few intervals of gossip.
    pub fn now(&self) -> u64 {
        self.engine.identity().generation
    }

    /// Asks for a raise soon.
    pub(crate) fn request_raise(&self) {
        self.requested.notify_one();
    }

    /// Raises the generation now, and tells other members.
    ///
    /// # Errors
    /// The generation is the old one.
    pub(crate) async fn raise_at_once(self: Arc<Self>) -> Result<(), RenewError> {
        if mutant("hand-over-waits-for-gossip") {
            self.request_raise();
            return Ok(());
        }
        // In a task, since the caller may be dropped at its deadline.
        let raised = task::spawn(async move {
            self.raise(self.now() + LEAP).await?;
            self.gossip.announce().await;
            Ok(())
        });
        if mutant("hand-over-outruns-its-generation") {
            return Ok(());
        }
        raised.await.unwrap_or(Err(RenewError::Closed))
    }

    /// Raises the generation on request, and once a period if anything was written. Never returns.
    async fn run(self: Arc<Self>) {
        let mut records = self.engine.stats().records;
        loop {
            let requested =
                time::timeout(self.raise_every.max, self.requested.notified()).await.is_ok();
            let written = self.engine.stats().records;
            if requested || written != records {
                records = written;
                // No key is collected after a failure: the replica that waits for it asks again.
                self.raise(if requested { self.now() + LEAP } else { 0 }).await.ok();
            }
            time::sleep(self.raise_every.min).await;
        }
    }

    async fn raise(&self, past: u64) -> Result<(), RenewError> {
        let _raising = self.raising.lock().await;
        let raised = self.engine.raise_generation(past).await;
        let generation = raised
            .inspect_err(|error| tracing::warn!(%error, "cannot raise the folder's generation"))?;
        event::GenerationRaised { generation }.note();
        self.gossip.raise_generation(generation);
        Ok(())
    }
}

impl Worker for Generation {
    fn name(&self) -> &'static str {
        "generation"
    }

    fn status(&self) -> Status {
        let doing = format!("raises the generation of the data folder, which is {}", self.now());
        Status { doing, progress: None, waits_for: None }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.tasks.stop())
    }
}
