//! The id of a cluster, and how a node gets it.
//!
//! Two clusters from the same files have one name and one secret. Only a random id tells them
//! apart. These cases must work:
//!
//! - Founders, even if they start apart; a rolling upgrade; restored directories without an id. The
//!   first storage node by name creates it, once all others have shown that they have none.
//! - A restart, a snapshot or a disk image. The directory has it.
//! - An empty disk, a proxy, a new node or datacenter. It comes from the cluster that knows most of
//!   the node's seeds. Else, after an interval, from the one that a seed leads to.
//! - The only seed on an empty disk. It comes from the cluster that calls it and knows its name.
//!   If it remembers members, that cluster must know its address too.
//! - All founders were replaced, and have made a new id. The other nodes follow them.
//! - A copy for staging. The operator sets it.
//!
//! A node that merely calls is not believed: it may be looking for the last user of this address.

use std::fmt;
use std::net::SocketAddr;

use rand::Rng;

use super::wire::{Header, Message, Notice};
use super::{Effects, Health, Machine, hash_of};
use crate::event;
use crate::formats::FormatLevel;
use crate::ring::RingNumber;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Intervals in which a cluster calls a member that it misses. A lone founder waits for so long.
const CALLED_WITHIN: u32 = 5;

/// The id of a cluster.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterId(pub u64);

/// What a process knows of its cluster's id.
#[derive(Default)]
pub(super) struct Belonging {
    pub(super) id: Option<ClusterId>,
    /// When it last took the id of other nodes.
    pub(super) adopted_at: Option<Instant>,
    /// It began on an empty or restored directory, and had a ring before it had an id.
    pub(super) is_fresh: bool,
    pub(super) offer: Option<Offer>,
    has_unresolved_seeds: bool,
}

/// The best cluster so far that knows only a few of this node's seeds.
#[derive(Clone, Copy)]
pub(super) struct Offer {
    id: ClusterId,
    from: SocketAddr,
    known_seeds: usize,
    /// When it is taken, unless a better one comes.
    due: Instant,
}

impl ClusterId {
    /// Reads an id as it is printed. Any other text stands for its hash.
    pub fn of_text(text: &str) -> Self {
        let read = u64::from_str_radix(&text.replace('-', ""), 16).ok().map(Self);
        read.filter(|id| id.to_string().eq_ignore_ascii_case(text)).unwrap_or(Self(hash_of(text)))
    }
}

impl fmt::Display for ClusterId {
    /// With the dashes, YAML never takes it for a number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}-{:04x}-{:04x}", self.0 >> 32, (self.0 >> 16) as u16, self.0 as u16)
    }
}

#[doc(hidden)]
impl Machine {
    /// The id of this node's cluster; `None`: it knows none yet.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.belonging.id
    }

    /// Sets the id. One that this node has created must be durable already.
    pub fn set_cluster_id(&mut self, id: ClusterId) {
        (self.belonging.id, self.belonging.offer) = (Some(id), None);
        event::ClusterIdTaken { id: event::Hash(id.0) }.note();
    }

    /// Notes that this process began on an empty or restored directory, and now has a ring.
    pub fn note_fresh_start(&mut self) {
        self.belonging.is_fresh = self.belonging.id.is_none();
    }

    /// Notes whether a configured seed has no address yet.
    pub fn note_unresolved_seeds(&mut self, has_any: bool) {
        self.belonging.has_unresolved_seeds = has_any;
    }

    /// True if this node is to create the id now. Pings the storage nodes that it waits for.
    pub fn should_create_id(
        &mut self,
        owners: &[&str],
        has_keys: bool,
        now: Instant,
        out: &mut Effects,
    ) -> bool {
        let is_first = owners.iter().min() == Some(&&*self.own.info.name);
        if !is_first || self.belonging.id.is_some() || self.belonging.offer.is_some() {
            return false;
        }
        let mut unconfirmed = Vec::new();
        for hash in owners.iter().map(|name| hash_of(name)).filter(|hash| *hash != self.own_hash) {
            let Some(entry) = self.members.get(hash) else { return false };
            if entry.health != Health::Up || !knows_ids(entry.record.info.process) {
                return false;
            } else if entry.ring != Some(self.ring.word()) {
                unconfirmed.push(entry.record.info.gossip);
            }
        }
        for address in &unconfirmed {
            self.send(*address, &Message::Ping { origin: self.own_hash }, out);
        }
        // A lone founder may be the replacement of one whose cluster has grown.
        let has_waited = now >= self.created + self.options.interval * CALLED_WITHIN;
        unconfirmed.is_empty() && (self.hears_a_member() || has_keys && has_waited)
    }

    /// Takes the id of a cluster that new processes have founded in the places of all `founders`.
    ///
    /// A snapshot has no addresses. If all seeds have that id, they speak for the other founders.
    pub fn follow_founders(&mut self, founders: &[String], now: Instant) {
        let id_in_place_of = |name: &String| {
            let entry = self.members.get(hash_of(name));
            if *name == *self.own.info.name || entry.is_some_and(|one| one.health == Health::Up) {
                return None;
            }
            let last = entry.map(|entry| entry.record.info.gossip);
            let mut namesakes =
                self.strangers(now).filter(|one| one.is_fresh && *one.name == **name);
            namesakes.find(|one| Some(one.address) == last || self.seeds.contains(&one.address))?.id
        };
        let Some(id) = founders.iter().find_map(id_in_place_of) else { return };
        let has_id = |seed: &SocketAddr| {
            self.strangers(now).any(|one| one.address == *seed && one.id == Some(id))
        };
        let seeds_agree = !self.seeds.is_empty()
            && !self.belonging.has_unresolved_seeds
            && self.seeds.iter().all(has_id)
            && !mutant("founder-without-an-address-is-awaited");
        let has_no_address =
            |name: &String| *name != *self.own.info.name && self.info(name).is_none();
        let is_replaced =
            |name: &String| id_in_place_of(name) == Some(id) || seeds_agree && has_no_address(name);
        if founders.iter().all(is_replaced) {
            self.set_cluster_id(id);
        }
    }

    /// Weighs the notice of a cluster, while this node has no id.
    pub(super) fn consider(
        &mut self,
        (from, header, notice): (SocketAddr, &Header, &Notice),
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) {
        let Some(id) = header.cluster_id else { return };
        let count_known = |all: &[SocketAddr]| all.iter().filter(|one| notice.lists(**one)).count();
        let silent = self.members.values().filter(|entry| entry.health != Health::Up);
        let silent = silent.map(|entry| &entry.record.info).filter(|info| !info.is_placeholder());
        let remembered: Vec<SocketAddr> = silent.map(|info| info.gossip).collect();
        let known_seeds = count_known(&self.seeds);
        let is_alone = remembered.is_empty() && !self.hears_a_member();
        let has_no_seed = self.seeds.is_empty() && !self.belonging.has_unresolved_seeds;
        // Any cluster from the same files knows the name, and may be at a remembered address.
        let is_expected = notice.expects_receiver
            && (remembered.is_empty()
                || notice.lists(self.own.info.gossip)
                || mutant("seed-believes-any-namesake"));
        if 2 * known_seeds > self.seeds.len()
            || 2 * count_known(&remembered) > self.members.len()
            || has_no_seed && is_expected
            || mutant("any-caller-gives-the-cluster-id")
        {
            self.adopt(id, from, now, rng, out);
        } else if is_alone && (notice.answers_summary || known_seeds > 0) {
            let first = Offer { id, from, known_seeds, due: now + self.options.interval };
            let best = self.belonging.offer.get_or_insert(first);
            if known_seeds > best.known_seeds {
                *best = Offer { due: best.due, ..first };
            }
        } else {
            return;
        }
        // This node must not found a cluster meanwhile.
        self.recent_ring = Some((RingNumber::of_word(header.ring).max(self.recent_ring(now)), now));
    }

    /// Takes the best offer if its time is over.
    pub(super) fn settle_offer(&mut self, now: Instant, rng: &mut impl Rng, out: &mut Effects) {
        if let Some(offer) = self.belonging.offer.take_if(|offer| now >= offer.due)
            && !self.hears_a_member()
        {
            self.adopt(offer.id, offer.from, now, rng, out);
        }
    }

    /// Takes the id of the node at `from`, and asks again what was not answered without it.
    fn adopt(
        &mut self,
        id: ClusterId,
        from: SocketAddr,
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) {
        self.set_cluster_id(id);
        self.belonging.adopted_at = Some(now);
        self.round_due = self.round_due.min(now);
        self.greet(from, now, rng, out);
    }

    fn hears_a_member(&self) -> bool {
        self.members.values().any(|entry| entry.health == Health::Up)
    }
}

/// True if the process with this nonce can read a cluster id.
pub(super) fn knows_ids(process: u64) -> bool {
    FormatLevel::of_nonce(process) >= FormatLevel::CLUSTER_ID
}
