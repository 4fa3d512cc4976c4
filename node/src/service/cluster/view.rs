//! One ring, as a request sees it: who holds a key, who stands in for them, and who is up.

use std::ops::Deref;
use std::sync::atomic::{AtomicU8, AtomicU16, Ordering};
use std::sync::{Arc, Mutex};

use super::Connect;
use super::key_windows::KeyWindows;
use crate::config::REPLICAS_MAX;
use crate::domain::key::Key;
use crate::domain::membership::Health;
use crate::domain::ring::{DatacenterId, Home, Member, NodeIndex, PartitionId, ReplicaId, Ring};
use crate::domain::slowness::Latency;
use crate::rpc::Peer;
use crate::runtime::mutant;

/// One ring, as a request sees it.
pub struct View {
    pub(super) ring: Ring,
    pub(super) me: Option<NodeIndex>,
    /// Datacenter of this node; `None`: it never had replicas.
    pub(super) datacenter: Option<DatacenterId>,
    /// Connections and health, by the index of the member. After a disaster, a ring may replace one
    /// with more members. Their links stay at the end, for the work that is under way.
    pub(super) links: Vec<Arc<Link>>,
    /// For each home replica of each partition, the node that held it last. Empty if the ring is
    /// closed: then each replica is where it should be.
    holders: Vec<AtomicU16>,
}

/// How to reach a member, and whether it is up.
pub(super) struct Link {
    /// The member, as the first ring with it described it.
    member: Member,
    /// `None` for this node itself.
    pub(super) peer: Option<Peer>,
    pub(super) health: AtomicU8,
    /// By the [kind](super::CallKind) of call.
    pub(super) latencies: [Mutex<Latency>; 2],
    windows: KeyWindows,
}

impl Link {
    fn new(member: &Member, peer: Option<Peer>) -> Arc<Self> {
        Arc::new(Self {
            member: member.clone(),
            peer,
            health: AtomicU8::new(Health::Unknown as u8),
            latencies: Default::default(),
            windows: KeyWindows::default(),
        })
    }
}

/// The home replicas of a partition, each with the node that is believed to hold it.
#[derive(Clone, Copy)]
pub struct Homes {
    homes: [Home; REPLICAS_MAX as usize],
    len: usize,
}

impl Deref for Homes {
    type Target = [Home];

    fn deref(&self) -> &[Home] {
        &self.homes[..self.len]
    }
}

impl Homes {
    /// The home replica that `node` is believed to hold.
    pub fn of_node(&self, node: Option<NodeIndex>) -> Option<Home> {
        self.iter().find(|home| Some(home.node) == node).copied()
    }

    /// True if `node` is believed to hold a home replica.
    pub(crate) fn contains_node(&self, node: NodeIndex) -> bool {
        self.of_node(Some(node)).is_some()
    }
}

impl View {
    /// The view that the node called `name`, in `datacenter`, has of `ring`. What is known from
    /// the view `before` stays.
    pub(super) fn new(
        (name, datacenter): (&str, &str),
        connect: &Connect,
        ring: Ring,
        before: Option<&View>,
    ) -> Self {
        let link = |(at, member): (usize, &Member)| {
            if let Some(link) = before.and_then(|before| before.link_for(member, at)) {
                return link.clone();
            }
            Link::new(member, (member.name != name).then(|| connect(&member.name)))
        };
        let mut links: Vec<Arc<Link>> = ring.members().iter().enumerate().map(link).collect();
        if let Some(before) = before {
            links.extend(before.links.iter().skip(links.len()).cloned());
        }
        let holders = first_holders(&ring, before);
        let me = ring.index_of(name);
        // As for zones, a node's file counts only until it holds data.
        let listed = me.map(|me| ring.member(me)).filter(|member| member.vnodes > 0);
        let datacenter = listed.map_or(datacenter, |member| &member.datacenter);
        let datacenter = ring.record().datacenter(datacenter);
        Self { me, datacenter, ring, links, holders }
    }

    /// The link that serves `member`, which has the index `at` in the next ring. It goes by the
    /// name: after a disaster, that index may have been another member's.
    fn link_for(&self, member: &Member, at: usize) -> Option<&Arc<Link>> {
        if mutant("links-go-by-index") {
            return self.links.get(at);
        }
        self.ring.index_of(&member.name).map(|node| &self.links[usize::from(node.0)])
    }

    /// The member with this index, which may be from an earlier ring.
    pub(super) fn member(&self, node: NodeIndex) -> &Member {
        let at = usize::from(node.0);
        self.ring.members().get(at).unwrap_or_else(|| &self.links[at].member)
    }

    /// True if the member `node` has the same index in `next`. Only a disaster can change that.
    pub(crate) fn keeps_index(&self, node: NodeIndex, next: &Ring) -> bool {
        let member = self.ring.members().get(usize::from(node.0));
        member.is_some_and(|member| next.index_of(&member.name) == Some(node))
    }

    /// The ring.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// This node's index in the ring; `None` if it never held data.
    pub fn me(&self) -> Option<NodeIndex> {
        self.me
    }

    /// True if this node should hold data. Others keep no hints.
    pub fn is_owner(&self) -> bool {
        self.me.is_some_and(|me| self.ring.is_owner(me))
    }

    /// Partition of `key`.
    pub fn partition_of(&self, key: &Key) -> PartitionId {
        self.ring.partition_of(key.token())
    }

    /// Datacenter of this node; `None`: it never had replicas.
    pub fn datacenter(&self) -> Option<DatacenterId> {
        self.datacenter
    }

    /// The datacenter of a member; `None`: it is this node's.
    pub(crate) fn far_datacenter(&self, node: NodeIndex) -> Option<DatacenterId> {
        let datacenter = self.ring.record().datacenter(&self.member(node).datacenter);
        datacenter.filter(|_| datacenter != self.datacenter)
    }

    /// True if the member is in another datacenter.
    pub fn is_far(&self, node: NodeIndex) -> bool {
        self.ring.record().datacenter(&self.member(node).datacenter) != self.datacenter
    }

    /// True if other datacenters have replicas too.
    pub(crate) fn has_far_replicas(&self) -> bool {
        let others = self.ring.record().datacenter_ids().filter(|at| Some(*at) != self.datacenter);
        others.into_iter().any(|at| !self.ring.homes_part(at).is_empty())
    }

    /// The datacenter whose replicas this node reads.
    pub fn read_in(&self) -> DatacenterId {
        self.ring.record().read_in(self.datacenter)
    }

    /// Number of replicas that reads at this node may ask, unless they ask other datacenters too.
    pub fn copies(&self) -> u8 {
        self.ring.record().copies_for(self.datacenter)
    }

    /// All home replicas of `partition`: one datacenter after the other, the nearest first.
    pub fn homes(&self, partition: PartitionId) -> Homes {
        let is_cut = partition.0 > 0xff && mutant("partition-is-cut-to-a-byte");
        let planned =
            self.ring.homes(if is_cut { PartitionId(partition.0 & 0xff) } else { partition });
        let mut homes = Homes { homes: [planned[0]; REPLICAS_MAX as usize], len: planned.len() };
        homes.homes[..planned.len()].copy_from_slice(planned);
        if !self.holders.is_empty() && !mutant("only-the-planned-node-is-asked") {
            let first = partition.0 as usize * planned.len();
            for (home, holder) in
                homes.homes.iter_mut().zip(&self.holders[first..][..planned.len()])
            {
                home.node = NodeIndex(holder.load(Ordering::Relaxed));
            }
        }
        homes
    }

    /// The home replicas of `key` in the datacenter that this node reads, the nearest first.
    pub(crate) fn homes_here(&self, key: &Key) -> Homes {
        let mut homes = self.homes(self.partition_of(key));
        let here = self.ring.homes_part(self.read_in());
        homes.homes.copy_within(here.clone(), 0);
        homes.len = here.len();
        homes
    }

    /// The node that is believed to hold `replica` of `partition`. `None`: there is no such
    /// replica.
    pub fn holder(&self, partition: PartitionId, replica: ReplicaId) -> Option<NodeIndex> {
        let homes = self.homes(partition);
        homes.iter().find(|home| home.replica == replica).map(|home| home.node)
    }

    /// Fallbacks of `partition` in `datacenter`, in the order in which to ask them: the nodes that
    /// hold no home replica of it. While replicas move, those that will hold one come first.
    pub fn fallbacks(&self, partition: PartitionId, datacenter: DatacenterId) -> Vec<NodeIndex> {
        let homes = self.homes(partition);
        if self.ring.record().resize.is_some() && mutant("no-fallbacks-during-a-resize") {
            return Vec::new();
        }
        let is_first = datacenter.0 > 0 && mutant("fallbacks-are-of-the-first-datacenter");
        let datacenter = if is_first { DatacenterId(0) } else { datacenter };
        let nodes = self.ring.preference_list(partition, datacenter).iter().copied();
        nodes.filter(|node| !homes.contains_node(*node)).collect()
    }

    /// The nodes of `datacenter` that may store `key` for all of it: home replicas first.
    pub fn nodes_of(&self, key: &Key, datacenter: DatacenterId) -> Vec<NodeIndex> {
        let partition = self.partition_of(key);
        let homes = self.homes(partition);
        let homes = &homes[self.ring.homes_part(datacenter)];
        let mut nodes: Vec<NodeIndex> = homes.iter().map(|home| home.node).collect();
        nodes.extend(self.fallbacks(partition, datacenter));
        nodes
    }

    /// The datacenter with replicas whose hints are kept under this name; `None`: there is none.
    pub(crate) fn datacenter_called(&self, owner: &str) -> Option<DatacenterId> {
        let datacenter = self.ring.record().datacenter(owner.strip_prefix('@')?)?;
        Some(datacenter).filter(|at| !self.ring.homes_part(*at).is_empty())
    }

    /// A live node of `datacenter` that holds data.
    pub(crate) fn live_owner_in(&self, datacenter: DatacenterId) -> Option<NodeIndex> {
        let nodes = self.ring.preference_list(PartitionId(0), datacenter);
        nodes.iter().copied().find(|node| self.is_live(*node))
    }

    /// Names of the other datacenters with replicas that cannot be reached at all.
    pub fn datacenters_away(&self) -> Vec<&str> {
        let record = self.ring.record();
        let all = record.datacenter_ids().zip(&record.datacenters);
        let far = all.filter(|(at, _)| {
            Some(*at) != self.datacenter && !self.ring.homes_part(*at).is_empty()
        });
        let away = far.filter(|(at, _)| self.live_owner_in(*at).is_none());
        away.map(|(_, name)| name.as_str()).collect()
    }

    /// The name under which hints for all of `datacenter` are kept. No member has such a name.
    pub(crate) fn hint_owner(&self, datacenter: DatacenterId) -> Arc<str> {
        format!("@{}", self.ring.record().datacenters[usize::from(datacenter.0)]).into()
    }

    /// The connection to a member; `None` for this node itself.
    pub fn peer(&self, node: NodeIndex) -> Option<&Peer> {
        self.links[usize::from(node.0)].peer.as_ref()
    }

    /// The windows of keys on the connection to a member.
    pub(in crate::service) fn key_windows(&self, node: NodeIndex) -> &KeyWindows {
        &self.links[usize::from(node.0)].windows
    }

    /// Name of a member.
    pub fn name(&self, node: NodeIndex) -> &str {
        &self.member(node).name
    }

    /// The storage nodes: the members that may have data or hints. Some may have no partition.
    pub fn owners(&self) -> Vec<NodeIndex> {
        let record = self.ring.record();
        if mutant("empty-node-is-overlooked") { record.holders() } else { record.storage_nodes() }
    }

    /// True if gossip says that the member is down, has stopped or is unreachable: requests do not
    /// wait for it. A member that responds on its connection is never down.
    pub fn is_down(&self, node: NodeIndex) -> bool {
        let health = self.health(node);
        let gone = [Health::Down, Health::Stopped, Health::Unreachable];
        // Gossip reaches a member that is down only at random, so its return has no time bound.
        let responds =
            || self.peer(node).is_some_and(Peer::is_usable) && !mutant("connected-peer-stays-down");
        gone.iter().any(|gone| *gone as u8 == health) && !responds()
    }

    /// True if gossip says that no member of its datacenter can be heard.
    pub fn is_unreachable(&self, node: NodeIndex) -> bool {
        self.health(node) == Health::Unreachable as u8
    }

    /// True if gossip says that the member is up, and this node does not suspect it.
    pub fn is_up(&self, node: NodeIndex) -> bool {
        self.health(node) == Health::Up as u8
    }

    /// True if gossip says that the member is up or only suspected.
    pub(crate) fn is_up_or_suspect(&self, node: NodeIndex) -> bool {
        let health = self.health(node);
        health == Health::Up as u8 || health == Health::Suspect as u8
    }

    fn health(&self, node: NodeIndex) -> u8 {
        self.links[usize::from(node.0)].health.load(Ordering::Acquire)
    }

    /// True for this node, and for a member that is likely to answer a request now.
    pub fn is_live(&self, node: NodeIndex) -> bool {
        match self.peer(node) {
            None => true,
            Some(_) if node.0 >= 10 && mutant("only-ten-members-are-live") => false,
            Some(peer) => {
                !self.is_down(node) && (peer.is_usable() || peer.is_idle() || peer.is_waking())
            }
        }
    }

    pub(super) fn holder_at(
        &self,
        partition: PartitionId,
        replica: ReplicaId,
    ) -> Option<&AtomicU16> {
        if self.holders.is_empty() {
            return None;
        }
        let homes = self.ring.homes(partition);
        let at = homes.iter().position(|home| home.replica == replica)?;
        self.holders.get(partition.0 as usize * homes.len() + at)
    }
}

/// The node that is believed to hold each home replica when `ring` comes after `before`. Empty if
/// the ring is closed.
fn first_holders(ring: &Ring, before: Option<&View>) -> Vec<AtomicU16> {
    let mut holders = Vec::new();
    if ring.record().is_closed() {
        return holders;
    }
    for partition in (0..ring.partitions()).map(PartitionId) {
        for home in ring.homes(partition) {
            let candidates = ring.candidates(partition, home.replica);
            let known = before.and_then(|before| before.holder(partition, home.replica));
            let known = known.filter(|known| candidates.contains(known));
            // After a restart: most replicas have not moved yet when a change begins.
            let holder = known.or(candidates.last().copied()).unwrap_or(home.node);
            holders.push(AtomicU16::new(holder.0));
        }
    }
    holders
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::domain::ring::planner::{self, Changes};

    fn member(name: &str) -> Member {
        Member { name: name.into(), zone: name.into(), datacenter: String::new(), vnodes: 1 }
    }

    fn ring_of(names: &[&str]) -> Ring {
        Ring::build(&Vec::from_iter(names.iter().map(|name| member(name))), 16, 1).unwrap()
    }

    /// A view of the members a, b and c, without connections.
    fn view_of_three() -> View {
        let ring = ring_of(&["a", "b", "c"]);
        let links = ring.members().iter().map(|member| Link::new(member, None)).collect();
        View { me: None, datacenter: None, ring, links, holders: Vec::new() }
    }

    #[test]
    fn a_member_keeps_its_link_when_a_ring_gives_it_another_index() {
        let connect: Connect = Box::new(|name| unreachable!("{name} has a link"));
        let before = view_of_three();
        let after = View::new(("d", ""), &connect, ring_of(&["a", "c", "d"]), Some(&before));
        assert!(Arc::ptr_eq(&after.links[0], &before.links[0]));
        assert!(Arc::ptr_eq(&after.links[1], &before.links[2]));
        assert_eq!(after.links[2].member.name, "d");
        let kept = [0, 1, 2].map(|at| before.keeps_index(NodeIndex(at), after.ring()));
        assert_eq!(kept, [true, false, false]);
    }

    #[test]
    fn an_index_outlasts_a_ring_with_fewer_members() {
        let connect: Connect = Box::new(|name| unreachable!("{name} has a link"));
        let before = view_of_three();
        before.links[2].health.store(Health::Up as u8, Ordering::Release);
        let after = View::new(("a", ""), &connect, ring_of(&["a", "b"]), Some(&before));
        assert_eq!(after.name(NodeIndex(2)), "c");
        assert!(after.is_up(NodeIndex(2)) && !after.is_far(NodeIndex(2)));
        assert_eq!(after.owners(), [NodeIndex(0), NodeIndex(1)]);
    }

    /// A write whose home replica is away needs every other node, also the one that is getting that
    /// replica.
    #[test]
    fn node_that_has_no_home_replica_yet_is_a_fallback() {
        let members: Vec<Member> = (1..=4).map(|at| member(&format!("n{at}"))).collect();
        let before = Ring::build(&members, 16, 3).unwrap();
        let joins = Changes { join: vec![member("n5")], ..Changes::default() };
        let ring = Ring::new(planner::plan(before.record(), &joins).unwrap());
        let holders = first_holders(&ring, None);
        let datacenter = Some(DatacenterId(0));
        let view = View { me: None, datacenter, ring, links: Vec::new(), holders };
        for partition in (0..16).map(PartitionId) {
            let homes = view.homes(partition);
            let others = view.fallbacks(partition, DatacenterId(0));
            let all: BTreeSet<NodeIndex> =
                homes.iter().map(|home| home.node).chain(others).collect();
            assert_eq!(all.len(), 5, "{partition:?}");
        }
    }
}
