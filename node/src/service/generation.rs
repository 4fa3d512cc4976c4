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
//!   raise does not wait for the shortest time between two, and is announced at once;
//! - once a period, if anything was written: a copy from before lacks acked writes, and is
//!   recognized as long as one other member knows the later generation.
//!
//! A raise costs a small file, two syncs, a rename, and some 150 bytes of gossip to each member.
//! Requests that come together share one raise. Large clusters raise less often.

pub use super::deprecated::in_generation::*;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;

use super::gossip::Gossip;
use super::ring::RingKeeper;
use super::worker::{Status, Tasks, Worker};
use crate::rpc::identity::LocalInfo;
use crate::runtime::{event, mutant, time};
use crate::storage::Engine;

/// Pause after a failure of the disk.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// What a raise for a collection adds. Each start adds 1, so an older copy that is restarted many
/// times before it meets another node still stays behind.
pub(super) const LEAP: u64 = 1 << 12;

/// Acts on handshakes which show that this process began on an older copy of its folder, at
/// `started_ms` by the clock of hints. Gossip cannot tell that when no running member has heard of
/// the later generation. Never returns.
pub(crate) async fn follow_warnings(
    keeper: Arc<RingKeeper>,
    gossip: Gossip,
    local: LocalInfo,
    started_ms: u64,
) {
    loop {
        let known = local.outdated().await;
        tracing::warn!(known, "the data folder is an older copy: comparing it with the others");
        while let Err(error) = distrust(&keeper, started_ms, known).await {
            tracing::warn!(%error, "cannot mark the data folder as older: trying again");
            time::sleep(RETRY_AFTER).await;
        }
        gossip.raise_generation(keeper.replica().engine().identity().generation);
        local.heed_warnings_above(known);
    }
}

/// Stops trusting what the folder held at `started_ms`, by the clock of hints. Its generation rises
/// above `known` last, since that hides its age.
async fn distrust(keeper: &RingKeeper, started_ms: u64, known: u64) -> io::Result<()> {
    let engine = keeper.replica().engine();
    engine.unverify_all().await.map_err(io::Error::other)?;
    event::note("old_hints_dropped", 0, engine.retire_hints(started_ms).await?);
    keeper.give_up_outdated().await?;
    let generation = engine.raise_generation(known).await.map_err(io::Error::other)?;
    event::note("other_process_outdone", known, generation);
    Ok(())
}

/// Waits for other processes that may have acked writes under this node's name. For each one, marks
/// all data of this node as unverified, so that no quorum read misses those writes, and has
/// `keeper` ask for replicas that the other may have handed over. Then raises the generation above
/// the other's, whose folder counts as the older copy from then on. Returns when the engine is
/// closed.
async fn follow_rivals(engine: Engine, gossip: Gossip, keeper: Option<Arc<RingKeeper>>) {
    loop {
        let other = gossip.rival_generation().await;
        if engine.unverify_all().await.is_err() {
            return;
        }
        let outdo = async {
            if let Some(keeper) = &keeper {
                engine.note_older_copy();
                keeper.give_up_outdated().await?;
            }
            engine.raise_generation(other).await.map_err(io::Error::other)
        };
        match outdo.await {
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
    /// Set for a raise that must not wait. `hurry` ends the pause after the last one.
    is_urgent: AtomicBool,
    hurry: Notify,
    tasks: Tasks,
}

impl Generation {
    /// Raises the generation of the folder of `engine` from now on. `gossip` tells it to other
    /// members.
    pub fn start(engine: Engine, gossip: Gossip, raise_every: RaiseEvery) -> Arc<Self> {
        Self::start_with(engine, gossip, raise_every, None)
    }

    /// [`start`](Self::start) for a node whose ring `keeper` keeps.
    pub(crate) fn start_with(
        engine: Engine,
        gossip: Gossip,
        raise_every: RaiseEvery,
        keeper: Option<Arc<RingKeeper>>,
    ) -> Arc<Self> {
        let generation = Arc::new(Self {
            engine,
            gossip,
            raise_every,
            requested: Notify::new(),
            is_urgent: AtomicBool::new(false),
            hurry: Notify::new(),
            tasks: Tasks::default(),
        });
        if let Some(keeper) = &keeper {
            keeper.raise_on_hand_over(generation.clone());
        }
        generation.tasks.spawn(generation.clone().run());
        let rivals = follow_rivals(generation.engine.clone(), generation.gossip.clone(), keeper);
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

    /// Asks for a raise that other members hear of at once.
    pub(crate) fn raise_at_once(&self) {
        if !mutant("hand-over-waits-for-gossip") {
            self.is_urgent.store(true, Ordering::Release);
            self.hurry.notify_waiters();
        }
        self.request_raise();
    }

    /// Raises the generation on request, and once a period if anything was written. Never returns.
    async fn run(self: Arc<Self>) {
        let mut records = self.engine.stats().records;
        loop {
            let requested =
                time::timeout(self.raise_every.max, self.requested.notified()).await.is_ok();
            let is_urgent = requested && self.is_urgent.swap(false, Ordering::AcqRel);
            let written = self.engine.stats().records;
            if requested || written != records {
                records = written;
                self.raise(if requested { self.now() + LEAP } else { 0 }).await;
            }
            if is_urgent {
                self.gossip.announce().await;
            }
            let hurry = self.hurry.notified();
            if !self.is_urgent.load(Ordering::Acquire) {
                time::timeout(self.raise_every.min, hurry).await.ok();
            }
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
