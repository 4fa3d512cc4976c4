//! Creates the [id of the cluster](ClusterId) when that is due, and keeps it in the data directory.

use std::sync::Arc;
use std::time::Duration;

use rand::Rng as _;

use super::Gossip;
use crate::config::CLUSTER_ID;
use crate::domain::key::Printable;
use crate::domain::membership::{ClusterId, Effects, StoredIds};
use crate::runtime::{rng, time};
use crate::service::cluster::{Cluster, View};
use crate::storage::{Engine, OpenError};

/// The first and the longest pause between two looks.
const LOOK_EVERY: [Duration; 2] = [Duration::from_millis(10), Duration::from_secs(1)];
/// Strangers that a report names.
const REPORTED_MAX: usize = 4;

/// Why a node cannot tell which cluster is its own, in words.
pub(crate) struct Doubt {
    /// A sentence without its subject.
    pub(crate) what: String,
    pub(crate) todo: String,
}

impl Doubt {
    /// The reason of a node that is not ready.
    pub(crate) fn text(&self) -> String {
        format!("it {}. {}", self.what, self.todo)
    }
}

/// Keeps the directory's ids equal to those of gossip.
pub(crate) struct IdKeeper {
    engine: Engine,
    saved: StoredIds,
}

impl IdKeeper {
    pub(crate) async fn load(engine: &Engine) -> Result<Self, OpenError> {
        Ok(Self { engine: engine.clone(), saved: engine.load_cluster_ids().await? })
    }

    /// What the directory has.
    pub(crate) fn saved(&self) -> StoredIds {
        self.saved.clone()
    }

    /// Saves `ids` unless that is done. False: the disk has failed.
    pub(crate) async fn save(&mut self, ids: StoredIds) -> bool {
        let Some(id) = ids.current.filter(|_| ids != self.saved) else { return true };
        if let Err(error) = self.engine.save_cluster_ids(&ids).await {
            tracing::warn!(%error, "cannot save the cluster id: trying again");
            return false;
        }
        match std::mem::replace(&mut self.saved, ids).current {
            Some(before) if before == id => {}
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
            } else {
                let (view, mut effects) = (cluster.view(), Effects::default());
                gossip.inner.lock().machine.settle_configuration(&owners(&view), &mut effects);
                gossip.inner.carry_out(effects).await;
            }
            self.save(gossip.stored_ids()).await;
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
        let mut is_due = false;
        let effects = gossip.inner.call(|machine, _, out| {
            is_due = machine.should_create_id(&owners(&view), has_keys, time::now(), out);
        });
        gossip.inner.carry_out(effects).await;
        let ids = gossip.inner.lock().machine.stored_ids_with(id);
        // First on disk: after a crash this node must not make a second id.
        if is_due && self.save(ids).await {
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
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.inner.lock().machine.cluster_id()
    }

    /// The configured id, while the cluster still uses another one.
    pub(crate) fn pending_id(&self) -> Option<ClusterId> {
        self.inner.lock().machine.pending_id()
    }

    pub(crate) fn stored_ids(&self) -> StoredIds {
        self.inner.lock().machine.stored_ids().clone()
    }

    /// Notes the shell command that starts this node, for the advice of a [`Doubt`].
    pub(crate) fn set_start_command(&self, command: String) {
        self.inner.start_command.get_or_init(|| command);
    }

    /// `Some` if this node cannot tell which cluster is its own.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        let view = self.inner.subscribers.get().map(|(cluster, _)| cluster.view());
        let owners = view.as_deref().map(owners).unwrap_or_default();
        let machine = &self.inner.lock().machine;
        let stranger = machine.doubt(&owners, time::now())?;
        let own = machine.cluster_id()?;
        let theirs = stranger.configured.unwrap_or(stranger.id);
        let start = self.inner.start_command.get();
        let start = start.map_or("starling serve --config FILE", String::as_str);
        Some(Doubt {
            what: format!(
                "has the cluster id {own}, but its seeds lead to {} at {}, which has {theirs}",
                Printable(&stranger.name),
                stranger.address
            ),
            todo: format!(
                "If its data belongs there, stop it and run `{CLUSTER_ID}={theirs} {start}`. \
                 Otherwise correct its seeds or its data directory"
            ),
        })
    }

    /// Some of the nodes of other clusters that were refused lately, in words.
    pub(crate) fn strangers(&self) -> Vec<String> {
        let mut all = Vec::new();
        for stranger in self.inner.lock().machine.strangers(time::now()).take(REPORTED_MAX) {
            let name = if stranger.name.is_empty() { "one" } else { &stranger.name };
            all.push(format!(
                "{} at {} (cluster id {})",
                Printable(name),
                stranger.address,
                stranger.id
            ));
        }
        all
    }
}

fn owners(view: &View) -> Vec<&str> {
    view.owners().into_iter().map(|node| view.name(node)).collect()
}
