//! What the machine tells the task that looks names up, and takes from it.

use std::net::SocketAddr;
use std::sync::Arc;

use rand::Rng;

use super::notice::COMPARED_SEEDS_MAX;
use super::wire::Message;
use super::{Effects, Health, Machine, MemberInfo, SEEDS_MAX, hash_of};
use starling_runtime::time::Instant;

/// Where the configured seeds lead. Of many addresses, all nodes keep the lowest ones.
#[derive(Default)]
pub(super) struct SeedNodes {
    /// This node's address, if it is a seed or has none.
    pub(super) own: Option<SocketAddr>,
    pub(super) others: Vec<SocketAddr>,
    /// The number of seeds that have no address yet.
    pub(super) unresolved: usize,
}

impl SeedNodes {
    pub(super) fn all(&self) -> impl Iterator<Item = SocketAddr> {
        self.others.iter().copied().chain(self.own)
    }
}

impl Machine {
    /// Replaces the addresses of the `seeds`, of which some are `unresolved`. The `others` are
    /// asked too, but say nothing about where this node belongs.
    pub fn set_addresses(
        &mut self,
        mut seeds: Vec<SocketAddr>,
        unresolved: usize,
        mut others: Vec<SocketAddr>,
    ) {
        let own = self.own.info.gossip;
        others.extend(&seeds);
        let is_seed = seeds.contains(&own) || seeds.is_empty() && unresolved == 0;
        for (addresses, most) in [(&mut seeds, COMPARED_SEEDS_MAX), (&mut others, SEEDS_MAX)] {
            addresses.sort_unstable();
            addresses.dedup();
            addresses.retain(|address| *address != own);
            addresses.truncate(most);
        }
        self.seed_nodes = SeedNodes { own: is_seed.then_some(own), others: seeds, unresolved };
        self.seeds = others;
    }

    /// The other members that are up.
    pub(super) fn live_members(&self) -> impl Iterator<Item = &MemberInfo> {
        let up = self.members.values().filter(|entry| entry.health == Health::Up);
        up.map(|entry| &entry.record.info)
    }

    pub(super) fn hears_a_member(&self) -> bool {
        self.live_members().next().is_some()
    }

    /// What this member tells about itself.
    pub fn own(&self) -> &MemberInfo {
        &self.own.info
    }

    /// What is known of another member, even if it is only remembered.
    pub fn info(&self, name: &str) -> Option<&MemberInfo> {
        let info = &self.members.get(hash_of(name))?.record.info;
        (!info.is_placeholder()).then_some(info)
    }

    /// True if it knows or remembers another member.
    pub fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// The `host:port` of each member that is not up. It may have moved.
    pub fn silent_hosts(&self) -> impl Iterator<Item = &Arc<str>> {
        let silent = self.members.values().filter(|entry| entry.health != Health::Up);
        silent.map(|entry| &entry.record.info.rpc).filter(|host| !host.is_empty())
    }

    /// True if another member is up at `address`.
    pub fn is_live_at(&self, address: SocketAddr) -> bool {
        let mut all = self.members.values();
        all.any(|entry| entry.health == Health::Up && entry.record.info.gossip == address)
    }

    /// Gossips with `address` at once.
    pub fn greet(
        &mut self,
        address: SocketAddr,
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) {
        let summary = self.summary(now, rng);
        self.send(address, &Message::Summary(summary), out);
    }
}
