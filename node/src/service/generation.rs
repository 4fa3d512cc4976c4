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
//! - when it has handed a replica over: a copy from before would serve it again;
//! - once a period, if anything was written: a copy from before lacks acked writes, and is
//!   recognized as long as one other member knows the later generation.
//!
//! A raise costs a small file, two syncs, a rename, and some 150 bytes of gossip to each member.
//! Requests that come together share one raise. Large clusters raise less often.

pub use super::deprecated::in_generation::*;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;

use super::gossip::Gossip;
use super::worker::{Status, Tasks, Worker};
use crate::rpc::identity::LocalInfo;
use crate::runtime::{event, time};
use crate::storage::Engine;

/// Pause after a failure of the disk.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// What a raise for a collection adds. Each start adds 1, so an older copy that is restarted many
/// times before it meets another node still stays behind.
pub(super) const LEAP: u64 = 1 << 12;

/// Acts on handshakes which show that this process began on an older copy of its folder. Gossip
/// cannot tell that when no running member has heard of the later generation. Never returns.
pub(crate) fn follow_warnings(
    engine: Engine,
    gossip: Gossip,
    local: LocalInfo,
) -> impl Future<Output = ()> {
    let started_ms = engine.hint_now_ms();
    local.heed_warnings_above(0);
    async move {
        loop {
            let known = local.outdated().await;
            tracing::warn!(known, "the data folder is an older copy: comparing it with the others");
            while let Err(error) = distrust(&engine, started_ms, known).await {
                tracing::warn!(%error, "cannot mark the data folder as older: trying again");
                time::sleep(RETRY_AFTER).await;
            }
            gossip.raise_generation(engine.identity().generation);
            local.heed_warnings_above(known);
        }
    }
}

/// Stops trusting what the folder held at `started_ms`, by the clock of hints. Its generation rises
/// above `known` last, since that hides its age.
async fn distrust(engine: &Engine, started_ms: u64, known: u64) -> io::Result<()> {
    engine.unverify_all().await.map_err(io::Error::other)?;
    event::note("old_hints_dropped", 0, engine.retire_hints(started_ms).await?);
    let generation = engine.raise_generation(known).await.map_err(io::Error::other)?;
    event::note("other_process_outdone", known, generation);
    Ok(())
}

/// Waits for other processes that may have acked writes under this node's name. For each one, marks
/// all data of this node as unverified, so that no quorum read misses those writes. Then raises the
/// generation above the other's, whose folder counts as the older copy from then on. Returns when
/// the engine is closed.
async fn follow_rivals(engine: Engine, gossip: Gossip) {
    loop {
        let other = gossip.rival_generation().await;
        if engine.unverify_all().await.is_err() {
            return;
        }
        match engine.raise_generation(other).await {
            Ok(generation) => {
                event::note("other_process_outdone", other, generation);
                gossip.raise_generation(generation);
            }
            Err(error) => {
                tracing::warn!(%error, "cannot raise the folder's generation: trying again");
                time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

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
    tasks: Tasks,
}

impl Generation {
    /// Raises the generation of the folder of `engine` from now on. `gossip` tells it to other
    /// members.
    pub fn start(engine: Engine, gossip: Gossip, raise_every: RaiseEvery) -> Arc<Self> {
        let (requested, tasks) = (Notify::new(), Tasks::default());
        let generation = Arc::new(Self { engine, gossip, raise_every, requested, tasks });
        generation.tasks.spawn(generation.clone().run());
        let rivals = follow_rivals(generation.engine.clone(), generation.gossip.clone());
        generation.tasks.spawn(rivals);
        generation
    }

    /// The latest durable generation. Other members hear of it within a few intervals of gossip.
    pub fn now(&self) -> u64 {
        self.engine.identity().generation
    }

    /// Asks for a raise soon.
    pub fn request_raise(&self) {
        self.requested.notify_one();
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
                self.raise(if requested { self.now() + LEAP } else { 0 }).await;
            }
            time::sleep(self.raise_every.min).await;
        }
    }

    async fn raise(&self, past: u64) {
        match self.engine.raise_generation(past).await {
            Ok(generation) => {
                event::note("generation_raised", 0, generation);
                self.gossip.raise_generation(generation);
            }
            // No key is collected meanwhile: the home replica that waits for the raise asks again.
            Err(error) => tracing::warn!(%error, "cannot raise the folder's generation"),
        }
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
