//! Answers the questions of hand-off from this node's view of the cluster.

use futures_util::future::BoxFuture;

use super::{Home, Owners};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::ring::{self, DatacenterId, ReplicaId, RingNumber};
use crate::rpc::Peer;
use crate::runtime::mutant;
use crate::service::cluster::Cluster;

impl Owners for Cluster {
    fn is_own(&self, owner: &str) -> bool {
        owner == self.name() && !mutant("own-hint-waits-for-all-replicas")
    }

    fn is_member(&self, owner: &str) -> bool {
        let view = self.view();
        if let Some(datacenter) = view.datacenter_called(owner) {
            return Some(datacenter) != view.datacenter();
        }
        // A node that just gave a replica away may keep a hint for itself. It goes to the others.
        let other = view.ring().index_of(owner).filter(|node| Some(*node) != view.me());
        if event::ARE_READ && owner == self.name() {
            event::OwnHintFound.note();
        }
        other.is_some_and(|node| view.ring().record().holders().contains(&node))
    }

    fn live_peer(&self, owner: &str) -> Option<Peer> {
        let view = self.view();
        let node = match view.datacenter_called(owner) {
            Some(datacenter) => view.live_owner_in(datacenter)?,
            None => view.ring().index_of(owner)?,
        };
        view.peer(node).filter(|_| view.is_live(node)).cloned()
    }

    fn homes(&self, key: &Key) -> Vec<Home> {
        let view = self.view();
        let home = |home: &ring::Home| match view.peer(home.node) {
            None => Home::Here,
            Some(peer) => Home::Peer { name: view.name(home.node).into(), peer: peer.clone() },
        };
        let far = |datacenter: DatacenterId| {
            let nodes = view.nodes_of(key, datacenter).into_iter();
            let peer = nodes.filter(|node| view.is_live(*node)).find_map(|node| view.peer(node));
            let replicas = view.ring().slots_in(datacenter).len();
            Home::Far { name: view.hint_owner(datacenter), peer: peer.cloned(), replicas }
        };
        let all = view.homes(view.partition_of(key));
        let mut homes = Vec::with_capacity(all.len());
        for datacenter in view.ring().record().datacenter_ids() {
            let part = view.ring().homes_part(datacenter);
            if Some(datacenter) == view.datacenter() {
                homes.extend(all[part].iter().map(home));
            } else if !part.is_empty() {
                homes.push(far(datacenter));
            }
        }
        homes
    }

    fn ring(&self) -> RingNumber {
        self.view().ring().number()
    }

    fn is_resizing(&self) -> bool {
        self.view().ring().record().resize.is_some()
    }

    fn replica_to_confirm(&self, home: &str, key: &Key) -> Option<ReplicaId> {
        let view = self.view();
        let record = view.ring().record();
        if record.is_closed() || record.resized == 0 {
            return None;
        }
        let homes = view.homes(view.partition_of(key));
        homes.iter().find(|one| view.name(one.node) == home).map(|one| one.replica)
    }

    fn is_provisional(&self, owner: &str, key: &Key) -> bool {
        let view = self.view();
        let is_provisional = |home: &ring::Home| {
            view.ring().record().is_provisional(home.replica) && view.name(home.node) == owner
        };
        view.homes(view.partition_of(key)).iter().any(is_provisional)
            && !mutant("hint-ends-at-a-provisional-copy")
    }

    fn datacenter(&self, owner: &str) -> Option<DatacenterId> {
        self.view().datacenter_called(owner)
    }

    fn moved(&self, key: &Key, from: Option<&str>, ring: RingNumber) {
        let view = self.view();
        let partition = view.partition_of(key);
        let homes = view.homes(partition);
        if let Some(home) = homes.of_node(from.map_or(view.me(), |name| view.ring().index_of(name)))
        {
            self.note_not_holder(partition, home.replica, home.node, ring);
        }
    }

    fn changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(Cluster::changed(self))
    }
}
