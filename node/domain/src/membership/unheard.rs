//! Storage nodes that the ring names, and of which gossip brings no record.
//!
//! Records are passed on only once they were heard. So if a node is dead while all others restart,
//! those that have lost `members.json` never learn of it. They could neither report it nor take it
//! for down. A *placeholder* without an address lets the usual probe find that out.
//!
//! A node outside the ring gets no placeholder, so the one member that remembers it would get no
//! second report. A live member that has never heard of it counts as one.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::Health;
use super::members::Entry;
use super::types::{MEMBERS_MAX, MemberInfo};
use super::wire::{Record, Version};
use super::{Machine, hash_of};
use crate::causality::NodeId;
use crate::ring::Member;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// The address of a placeholder. Nothing is sent there.
pub(super) const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// The intervals in which gossip normally brings a record.
const RECORD_INTERVALS: u32 = 4;

impl MemberInfo {
    /// True if only the ring knows this member. It has no addresses and no id then.
    pub fn is_placeholder(&self) -> bool {
        self.gossip == NOWHERE && self.rpc.is_empty()
    }
}

impl Machine {
    /// Sets the storage nodes of the ring.
    pub fn expect_members<'a>(&mut self, owners: impl Iterator<Item = &'a Member>, now: Instant) {
        let mut before = std::mem::take(&mut self.unheard);
        for owner in owners.filter(|_| !mutant("unheard-owner-is-never-down")) {
            let hash = hash_of(&owner.name);
            let is_heard =
                self.members.get(hash).is_some_and(|entry| !entry.record.info.is_placeholder());
            if hash != self.own_hash && !is_heard {
                self.unheard.insert(
                    hash,
                    before.remove(&hash).unwrap_or_else(|| (placeholder(owner), now)),
                );
            }
        }
        before.into_keys().for_each(|hash| self.drop_placeholder(hash));
    }

    /// Adds a placeholder for each record that is overdue, unless records still come in.
    pub(super) fn add_placeholders(&mut self, now: Instant) {
        for (&hash, (info, since)) in &self.unheard {
            let due = self.learning_until.max(*since + self.options.interval * RECORD_INTERVALS);
            if now >= due && self.members.get(hash).is_none() && self.members.len() < MEMBERS_MAX {
                let record =
                    Record { info: info.clone(), version: Version::default(), started_ms: 0 };
                let mut entry = Entry::new(record, *since);
                entry.note_datacenter(&self.own.info, self.options.wide_factor);
                self.members.insert(hash, entry);
                self.checks.insert((*since, hash));
            }
        }
    }

    /// A live member that would have told of the remembered `entry` by now, had it heard of it. One
    /// of the same datacenter comes first.
    pub(super) fn stranger_to(&self, entry: &Entry, now: Instant) -> Option<u64> {
        let is_remembered =
            entry.record.version.incarnation == 0 && !entry.record.info.is_placeholder();
        if !is_remembered
            || entry.listed_at.is_some() && mutant("listed-record-is-awaited-for-ever")
            || now < self.learning_until
            || mutant("remembered-member-stays-suspect")
        {
            return None;
        }
        let had_time = |(_, other): &(u64, &Entry)| {
            // A member that has the record lists it again and again.
            let since = other.health_since.max(entry.listed_at.unwrap_or_default());
            let since = since.max(self.resumed_at);
            other.health == Health::Up
                && other.arrivals.last.since(since)
                    >= self.options.interval * RECORD_INTERVALS * other.arrivals.factor
        };
        let strangers = self.members.range(..).filter(had_time);
        strangers.max_by_key(|(_, other)| other.is_near(entry)).map(|(hash, _)| hash)
    }

    /// Waits anew for the record of a node that has answered. It may die before that comes.
    pub(super) fn postpone_placeholder(&mut self, hash: u64, now: Instant) {
        if let Some((_, since)) = self.unheard.get_mut(&hash) {
            *since = now;
        }
        self.drop_placeholder(hash);
    }

    fn drop_placeholder(&mut self, hash: u64) {
        if self.members.get(hash).is_some_and(|entry| entry.record.info.is_placeholder()) {
            self.remove_member(hash);
        }
    }
}

fn placeholder(owner: &Member) -> MemberInfo {
    MemberInfo {
        name: owner.name.as_str().into(),
        node: NodeId(0),
        generation: 0,
        process: 0,
        gossip: NOWHERE,
        rpc: "".into(),
        http: "".into(),
        zone: owner.zone.as_str().into(),
        datacenter: owner.datacenter.as_str().into(),
        // One that leaves has none, and must not be forgotten like a proxy.
        vnodes: owner.vnodes.max(1),
        load: 0,
    }
}
