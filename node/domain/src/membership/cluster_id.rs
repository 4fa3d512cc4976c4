//! The id of a cluster: what a node starts with, and when a cluster gets a new one.
//!
//! Two clusters from the same files have one name and one secret. Only the id tells them apart.
//!
//! A process starts with its configured id, or else with that of its directory. The first storage
//! node by name gives the cluster a random id once all storage nodes have shown that they have
//! none, and the configured one once all have it. [`joining`](super::joining) says when a node
//! takes the id of others.

use std::collections::BTreeMap;
use std::fmt;

use super::joining::Offer;
use super::members::Entry;
use super::wire::{Header, Message};
use super::{Effects, Health, Machine, hash_of};
use crate::event;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Intervals in which a cluster calls a member that it misses. A lone founder waits for so long.
const CALLED_WITHIN: u32 = 5;

/// Former ids that a directory keeps. A wrong variable or a new deployment adds one.
const FORMER_MAX: usize = 32;

/// The id of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClusterId(pub u64);

/// What a data directory knows of its cluster.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct StoredIds {
    /// The id that it has used last.
    pub current: Option<ClusterId>,
    /// The other ids that it has had, oldest first.
    pub former: Vec<ClusterId>,
    /// A digest of the seeds, as the configuration has them, with which it belongs to that cluster.
    /// `None`: unknown.
    pub seeds: Option<u64>,
}

/// What a process knows of its cluster's id.
#[derive(Default)]
pub(super) struct Belonging {
    pub(super) ids: StoredIds,
    pub(super) configured: Option<ClusterId>,
    /// The digest of the seeds in this process's configuration.
    seeds: u64,
    /// When it last took the id of other nodes.
    pub(super) adopted_at: Option<Instant>,
    pub(super) offer: Option<Offer>,
    /// The members that have told the same configured id, each with its process.
    agreeing: BTreeMap<u64, u64>,
}

impl Belonging {
    /// True if the directory got its id with other seeds, so it may be from another cluster.
    pub(super) fn is_displaced(&self) -> bool {
        self.ids.seeds != Some(self.seeds) && !mutant("any-directory-follows-the-seeds")
    }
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

impl Machine {
    /// Takes the ids of the directory and of the configuration, which lists these `seeds`.
    pub fn start_with_ids(
        &mut self,
        stored: StoredIds,
        configured: Option<ClusterId>,
        seeds: &[String],
    ) {
        let mut seeds = seeds.to_vec();
        seeds.sort();
        seeds.dedup();
        let (first, seeds) = (configured.or(stored.current), hash_of(&seeds.join(",")));
        self.belonging = Belonging { ids: stored, configured, seeds, ..Belonging::default() };
        if let Some(id) = first {
            self.set_cluster_id(id);
        }
    }

    /// The id that this node uses; `None`: it knows none yet.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.belonging.ids.current
    }

    /// The configured id, while the cluster still uses another one.
    pub fn pending_id(&self) -> Option<ClusterId> {
        self.belonging.configured.filter(|id| Some(*id) != self.cluster_id())
    }

    /// What the directory is to keep.
    pub fn stored_ids(&self) -> &StoredIds {
        &self.belonging.ids
    }

    /// What the directory is to keep once this node uses `id`.
    pub fn stored_ids_with(&self, id: ClusterId) -> StoredIds {
        let mut ids = self.belonging.ids.clone();
        match ids.current.replace(id) {
            None => ids.seeds = Some(self.belonging.seeds),
            Some(_) if mutant("former-cluster-id-is-forgotten") => {}
            Some(before) => ids.former.push(before),
        }
        ids.former.retain(|former| *former != id);
        ids.former.drain(..ids.former.len().saturating_sub(FORMER_MAX));
        ids
    }

    /// Sets the id. One that this node has created must be durable already.
    pub fn set_cluster_id(&mut self, id: ClusterId) {
        (self.belonging.ids, self.belonging.offer) = (self.stored_ids_with(id), None);
        event::ClusterIdTaken { id: event::Hash(id.0) }.note();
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
        if !is_first || self.cluster_id().is_some() || self.belonging.offer.is_some() {
            return false;
        }
        let Some(others) = self.all_up(owners) else { return false };
        let mut unconfirmed = Vec::new();
        for entry in others {
            if entry.ring != Some(self.ring.word()) {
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

    /// Lets a changed configuration take effect once all storage nodes, the `owners`, are up: other
    /// seeds, or a configured id. Call it about once an interval.
    pub fn settle_configuration(&mut self, owners: &[&str], out: &mut Effects) {
        if !self.belonging.is_displaced() && self.pending_id().is_none() {
            return;
        }
        let Some(others) = self.all_up(owners).filter(|_| self.cluster_id().is_some()) else {
            return;
        };
        let all_agree = others
            .iter()
            .map(|entry| &entry.record.info)
            .all(|info| self.belonging.agreeing.get(&hash_of(&info.name)) == Some(&info.process));
        if self.seed_nodes.all().any(|seed| seed == self.own.info.gossip || self.is_live_at(seed)) {
            self.belonging.ids.seeds = Some(self.belonging.seeds);
        }
        let Some(id) = self.pending_id() else { return };
        if let Some(first) = owners.iter().min().and_then(|name| self.info(name)) {
            let (to, notice) = (first.gossip, self.notice_for(hash_of(&first.name), first.gossip));
            self.send(to, &Message::Notice(notice), out);
        } else if all_agree || mutant("one-variable-changes-the-cluster-id") {
            self.set_cluster_id(id);
            self.announce(out);
        }
    }

    /// Notes the configured id that a node of this cluster has told.
    pub(super) fn note_configured(&mut self, header: &Header, theirs: Option<ClusterId>) {
        if theirs == self.belonging.configured && self.is_member_process(header) {
            self.belonging.agreeing.retain(|hash, _| self.members.get(*hash).is_some());
            self.belonging.agreeing.insert(header.sender, header.process);
        }
    }

    /// The members among `names`, without this one. `None`: not all of them are up.
    fn all_up(&self, names: &[&str]) -> Option<Vec<&Entry>> {
        let others = names.iter().map(|name| hash_of(name)).filter(|hash| *hash != self.own_hash);
        others.map(|hash| self.members.get(hash).filter(|one| one.health == Health::Up)).collect()
    }
}
