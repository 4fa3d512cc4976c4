//! When a node takes the [cluster id](super::cluster_id) of others: it belongs where its
//! configured seeds lead.
//!
//! A node without an id joins the cluster that has most of its seeds. Else, after an interval, an
//! empty one joins the cluster that any seed leads to. Empty nodes that have met each other do so
//! too, if they have found no ring for a while and none of their names is live in that cluster.
//!
//! One cluster has two ids if its founders have once started on empty directories, or while its
//! nodes get a configured id. A node then takes the id that more of its seeds use. Merged data
//! cannot be parted again, so it first makes sure that both [belong together](Machine::is_kin).
//! Where it cannot, it is [in doubt](Machine::doubt).

use std::cmp::Reverse;
use std::net::SocketAddr;

use rand::Rng;

use super::admission::{Incoming, Stranger};
use super::cluster_id::ClusterId;
use super::notice::{Deployment, Notice, digest};
use super::wire::Header;
use super::{Effects, Health, Machine};
use crate::event;
use crate::ring::RingNumber;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Intervals after a start in which members stop taking the last process of its name for live.
const PREDECESSOR_INTERVALS: u32 = 10;

/// Intervals after a start in which empty nodes that have met may found a cluster of their own.
const FOUNDING_INTERVALS: u32 = 8;

/// The best cluster so far that knows only a few of this node's seeds.
#[derive(Clone, Copy)]
pub(super) struct Offer {
    id: ClusterId,
    from: SocketAddr,
    known_seeds: usize,
    /// When it is taken, unless a better one comes.
    due: Instant,
}

/// What a node without an id does about a cluster.
pub(super) enum Choice {
    Join,
    /// It waits for a better offer.
    Wait,
    Refuse,
}

impl Machine {
    /// A node with another id that this one's seeds lead to, while this one hears no majority of
    /// the storage nodes, the `owners`. Only an operator can say which cluster is its own.
    pub fn doubt(&self, owners: &[&str], now: Instant) -> Option<&Stranger> {
        let stranger = self.strangers(now).find(|one| one.shares_seeds)?;
        let is_up =
            |name: &&&str| **name == &*self.own.info.name || self.health(name) == Health::Up;
        (2 * owners.iter().filter(is_up).count() <= owners.len()).then_some(stranger)
    }

    /// Weighs the notice of the cluster `id`, while this node has no id.
    pub(super) fn consider_first_id(
        &mut self,
        id: ClusterId,
        incoming: Incoming<'_>,
        notice: &Notice,
        now: Instant,
    ) -> Choice {
        let known_seeds = self.known_seeds(notice);
        let is_empty = self.members.values().all(|entry| entry.record.info.is_placeholder());
        let known_directory = notice.deployment.receivers_directory;
        let has_no_rival = !self.has_rival_in(&notice.deployment);
        let is_offer = if is_empty {
            notice.answers_summary || known_seeds > 0
        } else {
            known_seeds > 0 && has_no_rival && self.has_found_no_cluster(now)
        };
        let choice = if self.seeds_lead_to(notice)
            || known_directory == Some(self.own.info.node)
            || known_directory.is_some() && mutant("seed-believes-any-namesake")
            || mutant("any-caller-gives-the-cluster-id")
        {
            Choice::Join
        } else if is_offer {
            let due = self.belonging.offer.map_or(now + self.options.interval, |best| best.due);
            if self.belonging.offer.is_none_or(|best| known_seeds > best.known_seeds) {
                self.belonging.offer = Some(Offer { id, from: incoming.from, known_seeds, due });
            }
            Choice::Wait
        } else {
            return Choice::Refuse;
        };
        // This node must not found a cluster meanwhile.
        let ring = RingNumber::of_word(incoming.header.ring);
        self.recent_ring = Some((ring.max(self.recent_ring(now)), now));
        choice
    }

    /// Takes the best offer if its time is over.
    pub(super) fn settle_offer(&mut self, now: Instant, rng: &mut impl Rng, out: &mut Effects) {
        if let Some(offer) = self.belonging.offer.take_if(|offer| now >= offer.due)
            && (!self.hears_a_member() || self.has_found_no_cluster(now))
        {
            self.adopt(offer.id, offer.from, now, rng, out);
        }
    }

    /// True if neither this node nor a member has a ring, although there was time to found one.
    fn has_found_no_cluster(&self, now: Instant) -> bool {
        self.ring == RingNumber::default()
            && self.newest_ring().is_none()
            && now >= self.created + self.options.interval * FOUNDING_INTERVALS
            && !mutant("empty-nodes-keep-to-themselves")
    }

    /// True if this node is to give up its id for `theirs`, which the sender of `notice` uses.
    pub(super) fn should_follow(
        &self,
        theirs: ClusterId,
        header: &Header,
        notice: &Notice,
        now: Instant,
    ) -> bool {
        // In a rolling restart, the cluster keeps its id until all nodes have the configured one.
        let is_early = self.belonging.configured == self.cluster_id() && !self.hears_a_member();
        // Nodes that count the seeds differently must not trade their ids without a pause.
        let has_paused =
            self.belonging.adopted_at.is_none_or(|at| now >= at + self.options.interval);
        // A member moves on to its configured id only when all storage nodes have that. Other
        // nodes must not outvote them, even if they are seeds.
        let is_decided = notice.configured() == Some(theirs)
            && self.is_member_process(header)
            && !mutant("proxies-outvote-a-configured-id");
        has_paused
            && self.is_kin(theirs, header, notice)
            && (is_early && header.announced || is_decided || self.is_outvoted(theirs, notice, now))
            && !mutant("founder-without-an-address-is-awaited")
    }

    /// Notes if this directory is a copy: the cluster `theirs`, which it has left, still runs the
    /// original. It must not take that one's place at the next restart there.
    pub(super) fn detect_copy(&mut self, theirs: ClusterId, notice: &Notice, now: Instant) {
        let mut members = notice.deployment.members.iter();
        let (own_address, ids) = (digest(self.own.info.gossip), &mut self.belonging.ids);
        if ids.former.contains(&theirs)
            && now >= self.created + self.options.interval * PREDECESSOR_INTERVALS
            && members.any(|&(name, address)| name == self.own_hash && address != own_address)
        {
            ids.former.retain(|id| *id != theirs);
            ids.seeds = None;
        }
    }

    /// True if the sender of `notice` is of this node's cluster, although it uses the id `theirs`.
    fn is_kin(&self, theirs: ClusterId, header: &Header, notice: &Notice) -> bool {
        let was_own = self.belonging.ids.former.contains(&theirs);
        match (self.belonging.configured, notice.configured()) {
            (Some(own), Some(other)) => return own == other,
            (Some(_), None) if !was_own => return false,
            (Some(_), None) | (None, _) => {}
        }
        let deployment = &notice.deployment;
        if !self.seeds_lead_to(notice) || self.has_rival_in(deployment) {
            return false;
        }
        was_own || self.is_member_process(header) || self.is_deployed_with(deployment, notice)
    }

    /// True if the sender's cluster has most of this node's seeds. The only seed of a cluster goes
    /// by the nodes whose seed it is.
    pub(super) fn seeds_lead_to(&self, notice: &Notice) -> bool {
        let seeds = &self.seed_nodes;
        if seeds.others.is_empty() {
            return seeds.unresolved == 0 && self.is_seed_of(notice);
        }
        2 * self.known_seeds(notice) > seeds.others.len() || mutant("remembered-address-is-a-seed")
    }

    /// True if one name is live at two addresses. Clusters from the same files have the same names.
    fn has_rival_in(&self, other: &Deployment) -> bool {
        let is_rival = |&(name, address): &(u64, u64)| {
            let member = self.members.get(name).filter(|entry| entry.health == Health::Up);
            let own = (name == self.own_hash).then_some(&self.own);
            own.or(member.map(|entry| &entry.record))
                .is_some_and(|one| digest(one.info.gossip) != address)
        };
        other.members.iter().any(is_rival)
    }

    /// True if both configurations lead to the same seeds, and both directories are from there. A
    /// node that has merely got the address of a seed has other seeds itself.
    fn is_deployed_with(&self, other: &Deployment, notice: &Notice) -> bool {
        let seeds = &self.seed_nodes;
        let is_their_seed = self.is_seed_of(notice);
        let known = self.known_seeds(notice) + usize::from(is_their_seed && seeds.own.is_some());
        2 * known > seeds.all().count() + seeds.unresolved
            && (is_their_seed || seeds.all().any(|seed| other.seeds.contains(&digest(seed))))
            && !other.is_displaced
            && !self.belonging.is_displaced()
    }

    /// True if more live seeds use `theirs` than this node's id. In a tie the lower id wins.
    fn is_outvoted(&self, theirs: ClusterId, notice: &Notice, now: Instant) -> bool {
        // Two nodes that list only each other would otherwise swap their ids.
        let mut for_own = usize::from(self.seed_nodes.own.is_some() || self.is_seed_of(notice));
        let mut for_theirs = 0;
        for seed in &self.seed_nodes.others {
            match self.strangers(now).find(|one| one.address == *seed) {
                Some(one) => for_theirs += usize::from(one.id == theirs && one.votes),
                None => for_own += usize::from(self.is_live_at(*seed)),
            }
        }
        for_theirs > 0
            && (for_theirs, Reverse(Some(theirs))) > (for_own, Reverse(self.cluster_id()))
    }

    /// Takes the id of the node at `from`, and asks again what was not answered without it.
    pub(super) fn adopt(
        &mut self,
        id: ClusterId,
        from: SocketAddr,
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) {
        let had_one = self.cluster_id().is_some();
        self.set_cluster_id(id);
        self.belonging.adopted_at = Some(now);
        self.round_due = self.round_due.min(now);
        self.greet(from, now, rng, out);
        if had_one {
            event::ClusterIdChanged.note();
            self.announce(out);
        }
    }

    fn known_seeds(&self, notice: &Notice) -> usize {
        self.seed_nodes.others.iter().filter(|seed| notice.lists(**seed)).count()
    }

    fn is_seed_of(&self, notice: &Notice) -> bool {
        notice.expects_receiver || notice.lists(self.own.info.gossip)
    }
}
