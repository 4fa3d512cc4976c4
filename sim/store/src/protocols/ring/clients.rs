//! Reads and writes, and the checks of what the ring promises.
//!
//! Exemption `beyond-the-limits`: The episode has exceeded a limit of `node/docs/recovery.md`,
//! which its trace names. The ring must still settle, and intact nodes must deliver their hints.

use std::collections::{BTreeMap, BTreeSet};

use starling::domain::recovery::Duty;
use starling::domain::ring::handover::Role;
use starling::domain::ring::{Ring, RingName, RingNumber};

use super::super::name;
use super::cluster::{Cluster, Node, RING};
use super::votes::may_have_later_ring;
use crate::oracle::{Check, Invariant};

/// No two directories have different rings with the same number.
const ONE_RING: Check = Check::safety(Invariant::Agreement, "one-ring-per-number");
/// A new ring descends from the ring of each storage node and spare node. No cluster is founded
/// while a founder has a ring.
const ONE_HISTORY: Check = Check::safety(Invariant::Agreement, "one-history");
/// While a node serves a replica, no other node does.
const ONE_HOLDER: Check = Check::safety(Invariant::Agreement, "one-holder");
/// A quorum read has each write that a quorum has acked, unless it has lost two copies.
const READ_MEETS_WRITE: Check = Check::safety(Invariant::StaleRead, "read-meets-write");
/// In the end the holders have each write that had a copy or a hint left after the last loss.
const LAST_COPY: Check = Check::safety(Invariant::LostWrite, "last-copy-kept");

/// What clients and operators can rely on.
#[derive(Default)]
pub(super) struct Promises {
    /// The writes that each quorum read must have.
    readable: BTreeSet<u64>,
    /// The writes that must be there in the end.
    lasting: BTreeSet<u64>,
    /// The hints that must be delivered, each with its node. That holds beyond the limits too.
    hints: BTreeMap<u64, usize>,
    /// The ring that each decided one followed, by the digest of its name.
    parents: BTreeMap<u64, RingName>,
    /// The ring of each node when an era last began after a ring, by the digest of that one's name.
    known_at_era: BTreeMap<u64, Vec<RingNumber>>,
    is_founded: bool,
    /// The directories that were replaced in this episode.
    losses: usize,
    is_beyond_limits: bool,
}

impl Promises {
    pub(super) const fn begin_episode(&mut self) {
        self.losses = 0;
        self.is_beyond_limits = false;
    }

    pub(super) const fn has_losses(&self) -> bool {
        self.losses > 0
    }

    /// True if `ring` is `earlier`, or follows from it.
    fn descends(&self, mut ring: RingName, earlier: RingName) -> bool {
        while ring.number > earlier.number
            && let Some(parent) = self.parents.get(&ring.digest)
        {
            ring = *parent;
        }
        ring == earlier
    }
}

impl Cluster {
    pub(super) fn exceed_limit(&mut self, how: &str) {
        if !std::mem::replace(&mut self.promises.is_beyond_limits, true) {
            self.journal.say(format!("beyond the limits: {how}"));
        }
    }

    /// A check that holds only within the limits.
    fn promise(&mut self, check: Check, holds: bool, why: impl FnOnce() -> String) {
        if self.promises.is_beyond_limits {
            self.journal.exempt(check, "beyond-the-limits");
        } else {
            self.journal.check(check, RING, holds, why);
        }
    }

    /// Takes note that `node` has got another directory.
    pub(super) fn count_loss(&mut self, node: usize) {
        let mut left = BTreeSet::new();
        for directory in self.nodes.iter().map(|node| &node.directory) {
            let is_kept = match directory.holding.role {
                Role::Serving { .. } | Role::Recovering => true,
                Role::Released => !directory.replica().may(Duty::Discard),
                Role::Free | Role::Receiving { .. } | Role::HandingOver(_) => false,
            };
            if is_kept {
                left.extend(&directory.writes);
            }
        }
        let promises = &mut self.promises;
        promises.lasting = left;
        promises.hints.retain(|_, holder| *holder != node);
        promises.losses += 1;
        if promises.losses > 1 || self.replicas == 1 {
            promises.readable.clear();
        }
    }

    /// A quorum read or a sloppy write at `node`. Each takes no time.
    pub(super) fn serve_client(&mut self, node: usize) {
        let Some(ring) = self.ring(node) else { return };
        let quorum = self.replicas / 2 + 1;
        let mut holders = self.holders(node, &ring);
        if self.die.chance(70) {
            holders.retain(|at| self.nodes[*at].directory.replica().may(Duty::Serve));
            if holders.len() >= quorum {
                let asked = self.die.sample(&holders, quorum);
                self.check_read(&asked);
            }
            return;
        }
        let write = self.next_serial();
        if holders.len() >= quorum {
            for holder in self.die.sample(&holders, quorum) {
                self.nodes[holder].directory.writes.insert(write);
            }
            self.promises.readable.insert(write);
            self.promises.lasting.insert(write);
        } else if self.seat(node, &ring).node.is_some_and(|me| ring.is_owner(me)) {
            self.nodes[node].directory.hints.insert(write);
            self.promises.hints.insert(write, node);
        }
    }

    /// Gives the hints of `node` to the `holders` of all replicas.
    pub(super) fn deliver_hints(&mut self, node: usize, holders: &[usize]) {
        for write in std::mem::take(&mut self.nodes[node].directory.hints) {
            for holder in holders {
                self.nodes[*holder].directory.writes.insert(write);
            }
            self.promises.hints.remove(&write);
            self.promises.lasting.insert(write);
        }
    }

    fn check_read(&mut self, asked: &[usize]) {
        let is_found =
            |write: &u64| asked.iter().any(|at| self.nodes[*at].directory.writes.contains(write));
        let missed = self.promises.readable.iter().copied().find(|write| !is_found(write));
        self.promise(READ_MEETS_WRITE, missed.is_none(), || {
            let names: Vec<String> = asked.iter().copied().map(name).collect();
            format!("a read of {} misses an acked write", names.join(" and "))
        });
    }

    pub(super) fn check_holders(&mut self) {
        let mut twice = None;
        for one in (0..self.nodes.len()).filter(|at| self.serves(*at)) {
            let replica = self.nodes[one].directory.holding.replica;
            let serves_it =
                |at: &usize| self.serves(*at) && self.nodes[*at].directory.holding.serves(replica);
            twice = twice.or((0..one).find(serves_it).map(|other| (other, one, replica)));
        }
        self.promise(ONE_HOLDER, twice.is_none(), || {
            let Some((one, other, replica)) = twice else { return String::new() };
            format!("{} and {} both serve replica {}", name(one), name(other), replica.0)
        });
    }

    /// Checks the `ring` that `node` has just taken.
    pub(super) fn check_name(&mut self, node: usize, ring: &Ring) {
        let is_fork = |at: &usize| {
            let theirs = self.nodes[*at].directory.ring.as_ref();
            theirs.is_some_and(|r| r.number() == ring.number() && r.name() != ring.name())
        };
        let other = (0..self.nodes.len()).find(is_fork);
        self.promise(ONE_RING, other.is_none(), || {
            let other = other.map(name).unwrap_or_default();
            format!("{} and {other} have different rings {}", name(node), ring.number())
        });
    }

    /// Takes note that a node has just decided to begin an era after the ring `before`.
    pub(super) fn note_era(&mut self, before: &Ring) {
        let number = |node: &Node| node.directory.ring.as_ref().map(|ring| ring.number());
        let known = self.nodes.iter().map(|node| number(node).unwrap_or_default()).collect();
        self.promises.known_at_era.insert(before.name().digest, known);
    }

    /// Checks the `ring` that was just decided as the successor of the one `before`. `wants_era`:
    /// the ballot was for a new era, though it may have had to finish a vote of the old one.
    pub(super) fn check_history(&mut self, before: &Ring, ring: &Ring, wants_era: bool) {
        self.promises.parents.insert(ring.name().digest, before.name());
        let known = self.promises.known_at_era.get(&before.name().digest).cloned();
        let mut dropped: Option<(usize, RingNumber)> = None;
        for at in 0..self.nodes.len() {
            let Some(theirs) = self.nodes[at].directory.ring.as_ref().map(|ring| ring.name())
            else {
                continue;
            };
            if theirs.number <= before.number() || self.promises.descends(theirs, ring.name()) {
                continue;
            }
            let is_new_era = ring.number().era > before.number().era;
            let has_come_late = known.as_ref().is_some_and(|known| known[at] <= before.number());
            if (is_new_era || wants_era) && !may_have_later_ring(before, at) {
                self.exceed_limit("only a node that had left knows a later ring");
            } else if is_new_era && has_come_late {
                self.exceed_limit("a ring spreads only after its voters were lost");
            } else {
                dropped = Some((at, theirs.number));
            }
        }
        self.promise(ONE_HISTORY, dropped.is_none(), || {
            let Some((node, theirs)) = dropped else { return String::new() };
            format!("ring {} drops ring {theirs}, which {} has", ring.number(), name(node))
        });
    }

    /// Checks the founding that a node has just decided on.
    pub(super) fn check_founding(&mut self) {
        let knows_ring = |at: &usize| self.nodes[*at].directory.ring.is_some();
        let founder = (0..self.founders.len()).find(knows_ring);
        self.promise(ONE_HISTORY, founder.is_none(), || {
            format!(
                "the cluster is founded though {} has a ring",
                founder.map(name).unwrap_or_default()
            )
        });
        if std::mem::replace(&mut self.promises.is_founded, true) {
            self.exceed_limit("all founders are empty");
        }
    }

    /// Checks the data of a settled cluster. From then on, each read must have all of it.
    pub(super) fn check_copies(&mut self) {
        let Some(holder) = (0..self.nodes.len()).find(|at| self.serves(*at)) else { return };
        let stored = self.nodes[holder].directory.writes.clone();
        let lost = self.promises.lasting.difference(&stored).count();
        self.promise(LAST_COPY, lost == 0, || {
            format!("{lost} writes are lost, though they had a copy")
        });
        let undelivered = self.promises.hints.values().next().copied();
        self.journal.check(LAST_COPY, RING, undelivered.is_none(), || {
            let node = undelivered.map(name).unwrap_or_default();
            format!("{node} has dropped a hint, though its directory is intact")
        });
        // Earlier writes are everywhere by now, and would only slow the next episode down.
        for node in &mut self.nodes {
            node.directory.writes.retain(|write| Some(write) == stored.last());
        }
        self.promises.readable = stored.last().copied().into_iter().collect();
        self.promises.lasting.clone_from(&self.promises.readable);
    }
}
