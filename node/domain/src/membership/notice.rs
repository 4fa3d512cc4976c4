//! The notice, with which a node tells one that has another cluster id whom it has reached.
//!
//! It lists only configured seeds and live members. A copy of a data directory remembers the
//! addresses of the original cluster, so those prove nothing.

use std::net::SocketAddr;
use std::sync::Arc;

use super::cluster_id::ClusterId;
use super::{Machine, hash_of};
use crate::causality::NodeId;

/// The most seeds that nodes compare. With the members, they fit beside the longest name.
pub(super) const COMPARED_SEEDS_MAX: usize = 32;
/// The most members in a notice.
const LISTED_MEMBERS_MAX: usize = 16;

/// Describes the sender's cluster. Addresses are [digests](digest).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Notice {
    /// The sender's name.
    pub(super) name: Arc<str>,
    /// The receiver has asked by itself.
    pub(super) answers_summary: bool,
    /// The receiver is one of the sender's seeds.
    pub(super) expects_receiver: bool,
    /// The addresses of the sender, its seeds and some live members.
    pub(super) addresses: Vec<u64>,
    pub(super) deployment: Deployment,
}

/// What shows whether two nodes with different ids belong together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Deployment {
    pub(super) configured: Option<ClusterId>,
    /// The sender's directory got its id with other seeds.
    pub(super) is_displaced: bool,
    /// The directory that the sender knows under the receiver's name.
    pub(super) receivers_directory: Option<NodeId>,
    pub(super) seeds: Vec<u64>,
    /// The sender and some live members: the hash of each name, and the address.
    pub(super) members: Vec<(u64, u64)>,
}

/// Stands for an address in a notice.
pub(super) fn digest(address: SocketAddr) -> u64 {
    hash_of(&address.to_string())
}

impl Notice {
    pub(super) fn lists(&self, address: SocketAddr) -> bool {
        self.addresses.contains(&digest(address))
    }

    /// The id in the sender's configuration.
    pub(super) fn configured(&self) -> Option<ClusterId> {
        self.deployment.configured
    }
}

impl Machine {
    /// The notice for the node at `to`, whose name has the hash `receiver`.
    pub(super) fn notice_for(&self, receiver: u64, to: SocketAddr) -> Notice {
        // A member that seems to be at the receiver's address has left it, or has left the cluster.
        let mut live: Vec<_> = self.live_members().filter(|info| info.gossip != to).collect();
        live.sort_by_cached_key(|info| {
            let hash = hash_of(&info.name);
            (hash != receiver, hash)
        });
        let listed = [&self.own.info].into_iter().chain(live).take(LISTED_MEMBERS_MAX);
        let members: Vec<_> =
            listed.map(|info| (hash_of(&info.name), digest(info.gossip))).collect();
        let seeds: Vec<u64> = self.seed_nodes.all().map(digest).collect();
        Notice {
            name: self.own.info.name.clone(),
            answers_summary: false,
            expects_receiver: self.seed_nodes.others.contains(&to),
            addresses: seeds.iter().copied().chain(members.iter().map(|(_, at)| *at)).collect(),
            deployment: Deployment {
                configured: self.belonging.configured,
                is_displaced: self.belonging.is_displaced(),
                receivers_directory: self.members.get(receiver).map(|one| one.record.info.node),
                seeds,
                members,
            },
        }
    }
}
