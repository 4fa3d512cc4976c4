//! Deprecated names of release 4ed1480. `node/docs/upgrading.md` describes them.
//!
//! The module `x` re-exports the contents of `in_x`.
#![doc(hidden)]

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::anti_entropy::AntiEntropy;
use super::cluster::Cluster;
use super::hints::Handoff;
use super::replica::Replica;
use super::replica::partitions::Partitions;
use super::tombstones::TombstoneCollection;
use super::worker::Worker;
use crate::domain::anti_entropy::partition_tree::PartitionTree;
use crate::domain::key::Key;
use crate::domain::membership::{Health, JoinState, MemberInfo};
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{NodeIndex, PartitionId, Ring};
use crate::rpc::{Peer, Peers};
use crate::storage::Engine;

#[deprecated = "use `service::tombstones`"]
pub mod forgetting {
    pub use crate::service::tombstones::Options;

    #[deprecated = "use `service::tombstones::answering::Answering`"]
    pub type Answering = crate::service::tombstones::answering::Answering;

    #[deprecated = "use `service::tombstones::TombstoneCollection`"]
    pub type Forgetting = crate::service::tombstones::TombstoneCollection;
}

pub(super) mod in_anti_entropy {
    #[deprecated = "use `service::governor::Pace`"]
    pub type Pace = crate::service::governor::Pace;

    #[deprecated = "use `service::replica::partitions`"]
    pub mod trees {
        #[deprecated = "use `service::replica::partitions::Partitions`"]
        pub type Trees = crate::service::replica::partitions::Partitions;
    }
}

pub(super) mod in_coordinator {
    #[deprecated = "use `service::coordinator::Timeouts`"]
    pub type Patience = crate::service::coordinator::Timeouts;

    #[deprecated = "use `domain::refusal::Refusal`"]
    pub type RequestError = crate::domain::refusal::Refusal;
}

pub(super) mod in_generation {
    #[deprecated = "use `service::generation::RaiseEvery`"]
    pub type Pace = crate::service::generation::RaiseEvery;
}

pub(super) mod in_metrics {
    #[deprecated = "use `service::metrics::Durations`"]
    pub type Histogram = crate::service::metrics::Durations;
}

pub(super) mod in_replica {
    #[deprecated = "use `domain::refusal::Refusal`"]
    pub type ReplicaError = crate::domain::refusal::Refusal;
}

#[doc(hidden)]
impl AntiEntropy {
    #[deprecated = "use `compare_now`"]
    pub fn ask(&self, partition: Option<u32>) -> bool {
        self.compare_now(partition)
    }

    #[deprecated = "use `unverified`"]
    pub fn doubtful(&self) -> Vec<u32> {
        self.unverified()
    }

    #[deprecated = "use `is_ready`"]
    pub fn is_settled(&self) -> bool {
        self.is_ready()
    }
}

#[doc(hidden)]
impl Cluster {
    #[deprecated = "use `set_health`"]
    pub fn believe(&self, name: &str, health: Health) {
        self.set_health(name, health);
    }

    #[deprecated = "use `view().homes`"]
    pub fn home(&self, key: &Key) -> Vec<NodeIndex> {
        let view = self.view();
        view.homes(view.partition_of(key)).iter().map(|home| home.node).collect()
    }

    #[deprecated = "use `view().fallbacks`"]
    pub fn fallbacks(&self, key: &Key) -> Vec<NodeIndex> {
        let view = self.view();
        view.fallbacks(view.partition_of(key), view.read_in())
    }

    #[deprecated = "use `view().is_up_or_suspect`"]
    pub fn is_believed_up(&self, node: NodeIndex) -> bool {
        self.view().is_up_or_suspect(node)
    }

    #[deprecated = "use `view().is_down`"]
    pub fn is_down(&self, node: NodeIndex) -> bool {
        self.view().is_down(node)
    }

    #[deprecated = "use `view().is_live`"]
    pub fn is_live(&self, node: NodeIndex) -> bool {
        self.view().is_live(node)
    }

    #[deprecated = "use `view().me`"]
    pub fn me(&self) -> Option<NodeIndex> {
        self.view().me()
    }

    #[deprecated = "use `view().partition_of`"]
    pub fn partition_of(&self, key: &Key) -> PartitionId {
        self.view().partition_of(key)
    }

    #[deprecated = "use `view().peer`"]
    pub fn peer(&self, node: NodeIndex) -> Option<Peer> {
        self.view().peer(node).cloned()
    }

    #[deprecated = "use `view().ring`"]
    pub fn ring(&self) -> Arc<Ring> {
        Arc::new(self.view().ring().clone())
    }
}

#[doc(hidden)]
impl super::generation::Generation {
    #[deprecated = "use `request_raise`"]
    pub fn want(&self) {
        self.request_raise();
    }
}

#[doc(hidden)]
impl super::gossip::Gossip {
    #[deprecated = "use `heard`"]
    pub async fn infos(&self, names: &[String]) -> Vec<MemberInfo> {
        self.heard(names).await
    }

    #[deprecated = "use `joined`"]
    pub async fn standing(&self) -> JoinState {
        self.joined().await
    }

    #[deprecated = "use `publish_to`"]
    pub fn tell(&self, cluster: Arc<Cluster>, peers: Peers) {
        self.publish_to(cluster, peers);
    }
}

#[doc(hidden)]
impl Replica {
    #[deprecated = "use `engine().drop_written_since`"]
    pub async fn end_fresh(&self) -> bool {
        self.engine().drop_written_since().await
    }

    #[deprecated = "use `collect`"]
    pub async fn forget(&self, key: &Key, digest: u64) -> Result<bool, Refusal> {
        self.collect(key, digest).await
    }

    #[deprecated = "use `engine().written_since`"]
    pub fn fresh(&self, key: &Key) -> Option<Arc<Object>> {
        self.engine().written_since(key)
    }

    #[deprecated = "use `merge_exchanged`"]
    pub async fn heal(&self, key: &Key, object: Arc<Object>) -> Result<Arc<Object>, Refusal> {
        self.merge_exchanged(key, object).await
    }

    #[deprecated = "use `replace_unverified`"]
    pub async fn settle(
        &self,
        key: &Key,
        digest: u64,
        object: Arc<Object>,
    ) -> Result<bool, Refusal> {
        self.replace_unverified(key, digest, object).await
    }

    #[deprecated = "use `partitions`"]
    pub fn trees(&self) -> &Arc<Partitions> {
        self.partitions()
    }
}

#[doc(hidden)]
impl Partitions {
    #[deprecated = "use `check_damage`"]
    pub fn check(&self, engine: &Engine) -> bool {
        self.check_damage(engine)
    }

    #[deprecated = "use `all_held`"]
    pub fn partitions(&self) -> impl Iterator<Item = u32> + '_ {
        self.all_held()
    }

    #[deprecated = "use `with_tree`"]
    pub fn with<T>(&self, partition: u32, read: impl FnOnce(&PartitionTree) -> T) -> Option<T> {
        self.with_tree(partition, read)
    }
}

#[doc(hidden)]
impl TombstoneCollection {
    #[deprecated = "use `search_every`"]
    pub fn look(quiet: Duration) -> Duration {
        Self::search_every(quiet)
    }
}

// These take precedence over `Worker::stop`, whose callers must get no deprecation warning.

#[doc(hidden)]
impl AntiEntropy {
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Worker::stop(self)
    }
}

#[doc(hidden)]
impl Handoff {
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Worker::stop(self)
    }
}

#[doc(hidden)]
impl TombstoneCollection {
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Worker::stop(self)
    }
}
