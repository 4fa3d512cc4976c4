//! Creates the [id of the cluster](ClusterId) when that is due, and keeps it in the data directory.

use std::sync::Arc;
use std::time::Duration;

use rand::RngCore;

use super::Gossip;
use crate::domain::key::Printable;
use crate::domain::membership::ClusterId;
use crate::runtime::{rng, time};
use crate::service::cluster::Cluster;
use crate::storage::{Engine, OpenError};

/// The first and the longest pause between two looks.
const LOOK_EVERY: [Duration; 2] = [Duration::from_millis(10), Duration::from_secs(1)];
/// Strangers that a report names.
const REPORTED_MAX: usize = 4;

/// The id that the operator has set, and that in the directory.
pub(crate) struct IdKeeper {
    engine: Engine,
    configured: Option<ClusterId>,
    saved: Option<ClusterId>,
}

impl IdKeeper {
    pub(crate) async fn load(
        configured: Option<ClusterId>,
        engine: &Engine,
    ) -> Result<Self, OpenError> {
        let saved = engine.load_cluster_id().await?;
        Ok(Self { engine: engine.clone(), configured, saved })
    }

    /// The id with which the node starts.
    pub(crate) fn first(&self) -> Option<ClusterId> {
        self.configured.or(self.saved)
    }

    /// Saves `id` unless that is done. False: the disk has failed.
    pub(crate) async fn save(&mut self, id: Option<ClusterId>) -> bool {
        let Some(id) = id.filter(|id| self.saved != Some(*id)) else { return true };
        if let Err(error) = self.engine.save_cluster_id(id).await {
            tracing::warn!(%error, "cannot save the cluster id: trying again");
            return false;
        }
        match self.saved.replace(id) {
            Some(before) => tracing::warn!(%id, %before, "this node has another cluster id now"),
            None => tracing::info!(%id, "this node has its cluster id"),
        }
        true
    }

    /// Never returns.
    pub(crate) async fn follow(mut self, gossip: Gossip, cluster: Arc<Cluster>) {
        let candidate = ClusterId(rng::fork("cluster id").next_u64());
        let (mut pause, mut reported) = (LOOK_EVERY[0], Vec::new());
        loop {
            if gossip.cluster_id().is_none() {
                self.create_if_due(candidate, &gossip, &cluster).await;
            } else if self.configured.is_none() {
                let view = cluster.view();
                let founders = &view.ring().record().founders;
                gossip.inner.lock().machine.follow_founders(founders, time::now());
            }
            self.save(gossip.cluster_id()).await;
            let strangers = gossip.strangers();
            for stranger in strangers.iter().filter(|one| !reported.contains(*one)) {
                tracing::warn!("refused a node of another cluster: {stranger}");
            }
            reported = strangers;
            time::sleep(pause).await;
            pause = (pause + pause / 4).min(LOOK_EVERY[1]);
        }
    }

    async fn create_if_due(&mut self, id: ClusterId, gossip: &Gossip, cluster: &Cluster) {
        let (view, has_keys) = (cluster.view(), self.engine.stats().keys > 0);
        let owners: Vec<&str> = view.owners().into_iter().map(|node| view.name(node)).collect();
        let mut is_due = false;
        let effects = gossip.inner.call(|machine, _, out| {
            is_due = machine.should_create_id(&owners, has_keys, time::now(), out);
        });
        gossip.inner.carry_out(effects).await;
        // First on disk: after a crash this node must not make a second id.
        if is_due && self.save(Some(id)).await {
            let effects = gossip.inner.call(|machine, _, out| {
                machine.set_cluster_id(machine.cluster_id().unwrap_or(id));
                machine.announce(out);
            });
            gossip.inner.carry_out(effects).await;
        }
    }
}

impl Gossip {
    /// The id of the cluster; `None`: this node knows none yet.
    #[doc(hidden)]
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.inner.lock().machine.cluster_id()
    }

    /// Notes that this process began on an empty or restored directory, and now has a ring.
    pub(crate) fn note_fresh_start(&self) {
        self.inner.lock().machine.note_fresh_start();
    }

    /// Some of the nodes of other clusters that were refused lately, in words.
    pub(crate) fn strangers(&self) -> Vec<String> {
        let mut all = Vec::new();
        for stranger in self.inner.lock().machine.strangers(time::now()).take(REPORTED_MAX) {
            let name = if stranger.name.is_empty() { "one" } else { &stranger.name };
            let id = stranger
                .id
                .map_or("an earlier release".to_owned(), |id| format!("cluster id {id}"));
            all.push(format!("{} at {} ({id})", Printable(name), stranger.address));
        }
        all
    }
}
