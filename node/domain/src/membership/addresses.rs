//! What the machine tells the task that looks names up, and takes from it.

use std::net::SocketAddr;
use std::sync::Arc;

use rand::Rng;

use super::wire::Message;
use super::{Effects, Health, Machine, MemberInfo, hash_of};
use starling_runtime::time::Instant;

#[doc(hidden)]
impl Machine {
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
