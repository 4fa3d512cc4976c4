//! The ring as requests use it: which members hold a key, how to reach them, and whether they are
//! up.
//!
//! Two sources say whether a member is up. Gossip takes seconds and is reliable, since several
//! members have to agree. The connection to the member fails at once, or after a second of silence,
//! but a failure may concern this one link only. A member is *down* when gossip says so. It is
//! *live* when gossip does not say that and the connection works. Requests go to live members
//! first, and never to members that are down or unreachable.
//!
//! # Rings that change
//!
//! A request takes one [`View`] of the ring. While replicas move, several nodes may hold one. The
//! view remembers which of them held it last. A node that does not hold it says so, and the request
//! goes to the next one:
//!
//! ```text
//! replica 2 of partition 5: n4 should hold it, n2 may     believed: n2
//!   ── fetch ──▶ n2: not any more                         believed: n4
//!   ── fetch ──▶ n4
//! ```

pub(super) mod bulk;
pub(crate) mod calls;
mod clocks;
mod key_windows;
mod speed;
mod view;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use tokio::sync::Notify;

pub(crate) use self::clocks::Electorate;
pub(super) use self::speed::CallKind;
pub use self::view::{Homes, View};
use super::base::worker::listed;
use crate::domain::membership::Health;
use crate::domain::ring::{NodeIndex, PartitionId, ReplicaId, Ring, RingName, RingNumber};
use crate::rpc::Peer;
use crate::rpc::identity::LocalInfo;
use crate::rpc::notice::Notices;
use crate::runtime::sync::lock;

/// Members with a newer ring that are remembered. One of them is enough, unless it is slow.
const NEWER_MAX: usize = 8;

/// Makes the connection to a member.
type Connect = Box<dyn Fn(&str) -> Peer + Send + Sync>;

/// The present ring, with a connection to each member and its health.
pub struct Cluster {
    /// Name of this node.
    name: String,
    /// Datacenter of this node.
    datacenter: String,
    connect: Connect,
    view: RwLock<Arc<View>>,
    /// Rises with each change of the ring, and of what is believed of its holders.
    version: AtomicU64,
    /// Members with a newer ring, which this node has not asked for it yet.
    newer: Mutex<VecDeque<String>>,
    /// Wakes the task that gets newer rings.
    newer_heard: Notify,
    /// Wakes callers that wait for a change of health or of the ring.
    changed: Notify,
    /// The [fence](crate::domain::ring::RingRecord::fence) of the ring. Each request to another
    /// node tells it.
    fence: Arc<AtomicU32>,
    /// Name the ring to each peer.
    notices: Arc<Notices>,
    /// The rings that peers have named, unless they are older than this node's.
    named: Mutex<BTreeMap<String, RingName>>,
}

impl Cluster {
    /// The view that the node called `name`, in `datacenter`, has of `ring`. `connect` makes the
    /// connection to each other member.
    pub fn new(
        (name, datacenter): (&str, &str),
        ring: Ring,
        connect: impl Fn(&str) -> Peer + Send + Sync + 'static,
    ) -> Self {
        let connect: Connect = Box::new(connect);
        let view = View::new((name, datacenter), &connect, ring, None);
        Self {
            name: name.to_owned(),
            datacenter: datacenter.to_owned(),
            connect,
            view: RwLock::new(Arc::new(view)),
            version: AtomicU64::new(0),
            newer: Mutex::default(),
            newer_heard: Notify::new(),
            changed: Notify::new(),
            fence: Arc::default(),
            notices: Arc::default(),
            named: Mutex::default(),
        }
    }

    /// Has the connections of `local` name the ring, and each request carry its fence.
    #[must_use]
    pub(crate) fn named_by(self, local: &LocalInfo) -> Self {
        let cluster = Self { fence: local.fence(), notices: local.notices().clone(), ..self };
        cluster.name_ring(cluster.view().ring());
        cluster
    }

    fn name_ring(&self, ring: &Ring) {
        self.fence.store(ring.request_fence(), Ordering::Release);
        self.notices.set_ring(ring.name());
    }

    /// Name of this node.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The ring at this moment.
    pub fn view(&self) -> Arc<View> {
        // A panic anywhere ends the process.
        self.view.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the ring by a newer one.
    pub fn set_ring(&self, ring: Ring) {
        let before = self.view();
        let own = (&*self.name, &*self.datacenter);
        let view = View::new(own, &self.connect, ring, Some(&before));
        // A peer that hears of the ring fetches it at once, and has to wait for this lock.
        let mut present = self.view.write().unwrap_or_else(PoisonError::into_inner);
        self.name_ring(&view.ring);
        *present = Arc::new(view);
        drop(present);
        self.note_change();
    }

    /// Rises with each change of the ring, and of what is believed of its holders.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Wakes the tasks that wait for a change.
    pub(crate) fn note_change(&self) {
        self.version.fetch_add(1, Ordering::AcqRel);
        self.changed.notify_waiters();
    }

    /// Notes that `node` holds `replica` of `partition`.
    pub(crate) fn note_holder(&self, partition: PartitionId, replica: ReplicaId, node: NodeIndex) {
        if let Some(holder) = self.view().holder_at(partition, replica)
            && holder.swap(node.0, Ordering::Relaxed) != node.0
        {
            self.note_change();
        }
    }

    /// Notes that `node` said that it does not hold `replica` of `partition`, and that it has the
    /// ring `ring`. The next request goes to another node that may hold it.
    pub(crate) fn note_not_holder(
        &self,
        partition: PartitionId,
        replica: ReplicaId,
        node: NodeIndex,
        ring: RingNumber,
    ) {
        let view = self.view();
        if ring > view.ring.number() {
            // The connection has passed that ring on.
            return;
        }
        let Some(holder) = view.holder_at(partition, replica) else { return };
        let candidates = view.ring.candidates(partition, replica);
        let at = candidates.iter().position(|candidate| *candidate == node).unwrap_or_default();
        let next = candidates[(at + 1) % candidates.len()];
        if holder.compare_exchange(node.0, next.0, Ordering::Relaxed, Ordering::Relaxed).is_ok() {
            self.note_change();
        }
    }

    /// Takes note that the member called `name` has the ring `number`, with this `digest`.
    pub(super) fn note_ring(&self, name: &str, number: RingNumber, digest: Option<u64>) {
        let own = self.view().ring.number();
        if number > own {
            self.note_newer_ring(name);
        }
        if let Some(digest) = digest {
            let mut named = lock(&self.named);
            named.insert(name.to_owned(), RingName { number, digest });
            named.retain(|_, ring| ring.number >= own);
        }
    }

    /// A member that has named another ring with the number of this node's.
    pub(crate) fn forked_member(&self) -> Option<String> {
        let own = self.view().ring.name();
        let named = lock(&self.named);
        let fork = named.iter().find(|(_, ring)| ring.number == own.number && **ring != own);
        fork.map(|(name, _)| name.clone())
    }

    /// Notes that the member called `name` has a newer ring.
    pub(crate) fn note_newer_ring(&self, name: &str) {
        let mut newer = lock(&self.newer);
        if newer.len() < NEWER_MAX && !newer.iter().any(|known| known == name) {
            newer.push_back(name.to_owned());
        }
        self.newer_heard.notify_one();
    }

    /// Waits until a member has a newer ring. Returns the name of the one that was noted first. If
    /// it does not answer and is noted again, the others come before it.
    pub(crate) async fn newer_ring(&self) -> String {
        loop {
            let newer = lock(&self.newer).pop_front();
            match newer {
                Some(name) => return name,
                None => self.newer_heard.notified().await,
            }
        }
    }

    /// The connection to a member, in the ring or not. `None` for this node itself.
    pub(crate) fn peer_called(&self, name: &str) -> Option<Peer> {
        (name != self.name).then(|| (self.connect)(name))
    }

    /// Takes the health of the member called `name` from gossip. Ignores members outside the ring,
    /// which get no requests.
    pub fn set_health(&self, name: &str, health: Health) {
        let view = self.view();
        let Some(node) = view.ring.index_of(name) else { return };
        let link = &view.links[usize::from(node.0)];
        let before = link.health.swap(health as u8, Ordering::AcqRel);
        if before != health as u8 {
            if health == Health::Up
                && let Some(peer) = &link.peer
            {
                peer.connect_now();
            }
            self.changed.notify_waiters();
        }
    }

    /// The members that hold partitions and are away, as part of a sentence: "n2 and n3, which are
    /// unavailable". `None`: all are there.
    pub(crate) fn absent_members(&self) -> Option<String> {
        let view = self.view();
        let owners = view.owners().into_iter();
        let absent: Vec<&str> =
            owners.filter(|node| !view.is_live(*node)).map(|node| view.name(node)).collect();
        let verb = if absent.len() == 1 { "is" } else { "are" };
        (!absent.is_empty()).then(|| format!("{}, which {verb} unavailable", listed(&absent)))
    }

    /// Waits until the health of any member, or the ring, changes.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::domain::ring::Member;
    use crate::runtime::task;

    #[test]
    fn member_that_does_not_give_its_ring_lets_others_go_first() {
        let member =
            Member { name: "n1".into(), zone: "a".into(), datacenter: String::new(), vnodes: 1 };
        let ring = Ring::build(&[member], 1, 1).unwrap();
        let cluster = Cluster::new(("n1", ""), ring, |name| unreachable!("{name} is not called"));
        let asked = task::block_on(1, async {
            ["slow", "n2", "slow"].iter().for_each(|name| cluster.note_newer_ring(name));
            let mut asked = vec![cluster.newer_ring().await];
            cluster.note_newer_ring("slow");
            asked.extend([cluster.newer_ring().await, cluster.newer_ring().await]);
            asked
        });
        assert_eq!(asked.unwrap(), ["slow", "n2", "slow"]);
    }
}
