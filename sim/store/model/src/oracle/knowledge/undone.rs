//! Which acks of a write a fault may have undone, and from when on.
//!
//! A write may be on only W disks. So a fault that the world injected undoes one ack if it hit a
//! node that held an acked copy: one that stored the key during the request, or a home replica to
//! which a hint or a replica moved later. Many faults of one node undo one ack. In the end, a
//! write must survive even without acks if it had reached a home replica that never lost data.
//!
//! Exemption `data-lost`: Damage after the write began, a rollback to before it, or a node's
//! removal undid the acks. Once a node has a ring with a lower N, a write may be on fewer than W
//! disks. With N=1, a damaged table exempts no read before the operator accepts the loss, unless
//! its node ran 0.1.2 after the write.
//!
//! Exemption `no-room-to-salvage`: Earlier damage undid the acks. The node found it while its hint
//! store was full, at a limit that the plan lowers.
//!
//! Exemption `not-synced`: With `sync: interval`, a crash undid the acks. It came within 10 ms, or
//! after a disk fault or a pause that held the sync up.

use std::collections::BTreeSet;

use crate::evidence::Evidence;
use crate::evidence::{
    Disturbance, Effect, HintChange, Kept, KeyIndex, Operation, Outcome, Ring, Target,
};
use crate::machine::{Machine, NodeNo};

/// A healthy node has synced a write this long after it stored it, with a wide margin.
const SYNCED_WITHIN_NS: u64 = 1_000_000_000;

/// A node lost its copy of a write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loss {
    pub(crate) node: NodeNo,
    pub(crate) at_ns: u64,
    /// True if the node may not know, so that its replies still count.
    pub(crate) is_silent: bool,
    /// The name of the exemption.
    pub(crate) reason: &'static str,
}

/// The acks of a write or renewal. All zero if it was not acked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Acks {
    pub(crate) received: u8,
    /// The acks of fallbacks among them.
    pub(crate) hinted: u8,
    /// The copies that remain of them without any loss.
    kept: u8,
    /// One for each ack that may be undone, in order of time.
    losses: Vec<Loss>,
    /// The [intact](Copies::intact) home replicas. Empty unless an ack is hinted or undone.
    pub(crate) intact: Vec<(NodeNo, u64)>,
}

impl Acks {
    /// The losses until `at_ns`.
    pub(crate) fn losses(&self, at_ns: u64) -> &[Loss] {
        &self.losses[..self.losses.partition_point(|loss| loss.at_ns <= at_ns)]
    }

    /// The exemption, if all acks may be undone by `at_ns`.
    pub(crate) fn undone(&self, at_ns: u64) -> Option<&'static str> {
        self.losses(at_ns).get(usize::from(self.kept.saturating_sub(1))).map(|loss| loss.reason)
    }

    /// The exemption, if no copy need be left after healing.
    pub(crate) fn lost_for_good(&self) -> Option<&'static str> {
        self.undone(u64::MAX).filter(|_| self.intact.is_empty())
    }

    /// The copies that surely remain in the end.
    pub(crate) fn copies(&self) -> u8 {
        self.kept.saturating_sub(u8::try_from(self.losses.len()).unwrap_or(u8::MAX))
    }
}

/// The evidence about the copies of one key.
#[derive(Debug)]
pub(crate) struct Copies<'a> {
    evidence: &'a Evidence,
    /// The faults of single nodes.
    faults: Vec<(NodeNo, &'a Disturbance)>,
    /// When nodes stored the key, in order; `None`: unknown.
    kept: Option<Vec<&'a Kept>>,
    /// When a hint of the key expired last.
    hint_expired_ns: Option<u64>,
}

impl<'a> Copies<'a> {
    pub(crate) fn new(evidence: &'a Evidence, key: KeyIndex) -> Self {
        let faults = evidence.disturbances.iter().filter_map(|d| match d.fault.at {
            Target::Machine(Machine::Node(node)) => Some((node, d)),
            Target::Machine(Machine::Client(_)) | Target::Link { .. } => None,
        });
        let kept = evidence.kept.as_ref().map(|all| all.iter().filter(|k| k.key == key).collect());
        // Keys that share a tag share a token, and nodes note only the token.
        let tag = |key: KeyIndex| {
            let name = evidence.history.keys.get(key.0 as usize).map_or("", |info| &info.name);
            name.split_once('}').map_or(name, |(tag, _)| tag)
        };
        let steps = evidence.hints.iter().flat_map(|hints| &hints.steps);
        let expired = steps.filter(|s| s.what == HintChange::Expired && tag(s.key) == tag(key));
        let hint_expired_ns = expired.map(|step| step.at_ns).max();
        Self { evidence, faults: faults.collect(), kept, hint_expired_ns }
    }

    /// The acks of `op`, and what became of them.
    pub(crate) fn acks(&self, op: &Operation) -> Acks {
        let Outcome::Acked { received, hinted, .. } = op.outcome else { return Acks::default() };
        let mut kept = received;
        if hinted > 0 && self.hint_expired_ns.is_some_and(|at_ns| at_ns >= op.start_ns) {
            // A hint expires only when every home replica but its owner has the write.
            let homes = self.evidence.history.keys[op.key.0 as usize].homes.len();
            kept = kept.min(u8::try_from(homes.max(2) - 1).unwrap_or(u8::MAX));
        }
        let (evidence, losses) = (self.evidence, self.undoing(op, hinted > 0));
        if evidence.rules.n_changes && !losses.is_empty() {
            // A lower N gives copies up, whichever nodes acked.
            kept = kept.min(self.fewest_replicas_after(op));
        }
        let is_in_doubt = !op.is_renewal() && (hinted > 0 || !losses.is_empty());
        let intact = if is_in_doubt { self.intact(op) } else { Vec::new() };
        Acks { received, hinted, kept, losses, intact }
    }

    /// The fewest replicas that the key has in a ring which a node took after `op` began.
    fn fewest_replicas_after(&self, op: &Operation) -> u8 {
        let rings = &self.evidence.rings;
        let is_later = |ring: &&Ring| {
            let first = rings.taken.iter().find(|taken| taken.number == ring.number);
            first.is_some_and(|taken| taken.at_ns >= op.start_ns)
        };
        let replicas =
            rings.seen.iter().filter(is_later).map(|r| r.holders[op.key.0 as usize].len());
        replicas.min().and_then(|count| count.try_into().ok()).unwrap_or(u8::MAX)
    }

    /// The home replicas that `op` has reached, that stayed in place and kept all their data. Each
    /// comes with the time from which on it surely had the write.
    fn intact(&self, op: &Operation) -> Vec<(NodeNo, u64)> {
        let evidence = self.evidence;

        let holders = evidence.holders(op.key, op.node, 0, u64::MAX);
        let homes: BTreeSet<NodeNo> = holders.into_iter().flatten().collect();
        // A replica that moves after the last loss takes its writes along. A lower N drops it.
        let is_loss = |d: &&Disturbance| {
            matches!(d.fault.what, Effect::Damaged | Effect::RolledBack | Effect::SilentLoss)
        };
        let last_loss_ns = evidence.disturbances.iter().filter(is_loss).map(|d| d.end_ns).max();
        let safe_ns = last_loss_ns.filter(|_| !evidence.rules.n_changes).unwrap_or(u64::MAX);
        let keeps = |&(node, at_ns): &(NodeNo, u64)| {
            let is_harmful = |d: &Disturbance| {
                is_loss(&d)
                    || d.fault.hits(node.into()) && d.overlaps(at_ns, at_ns + SYNCED_WITHIN_NS)
            };
            let holds = |replicas: &[Vec<NodeNo>]| replicas.iter().any(|nodes| nodes == &[node]);
            // A ring that never reached the node has taken no data from it.
            let newest = evidence.ring_of(node, safe_ns.max(at_ns));
            let seen = &evidence.rings.seen;
            let last = seen.iter().position(|ring| ring.number == newest);
            let reached = last.map_or(&seen[..], |last| &seen[..=last]);
            reached.iter().all(|ring| holds(&ring.holders[op.key.0 as usize]))
                && !self.faults_of(node).any(is_harmful)
        };
        // Any write that was minted during the request may be its own.
        let writes = evidence.data.spread.get(&op.key).into_iter().flatten();
        let own: Vec<_> =
            writes.filter(|write| (op.start_ns..=op.end_ns).contains(&write.minted_ns)).collect();
        let since_ns = |node: NodeNo| {
            let mut stores = own.iter().map(|write| {
                write.stored.iter().find(|store| store.0 == node && keeps(store)).map(|s| s.1)
            });
            let first = stores.next()??;
            stores.try_fold(first, |last, at_ns| Some(last.max(at_ns?)))
        };
        homes.iter().filter_map(|node| Some((*node, since_ns(*node)?))).collect()
    }

    /// The notes of nodes that stored the key during `op`; `None`: unknown.
    pub(crate) fn kept_during(&self, op: &Operation) -> Option<&[&'a Kept]> {
        let kept = self.kept.as_ref()?;
        let from = kept.partition_point(|kept| kept.at_ns < op.start_ns);
        Some(&kept[from..kept.partition_point(|kept| kept.at_ns <= op.end_ns)])
    }

    /// When `node` first lost data, and knew it, after `op` began.
    pub(crate) fn distrusted_ns(&self, node: NodeNo, op: &Operation) -> Option<u64> {
        let losses = self.faults_of(node).filter_map(|fault| self.on_disk(op, node, fault, true));
        losses.filter(|loss| !loss.is_silent).map(|loss| loss.at_ns).min()
    }

    /// True if a fault until `at_ns` may have taken an unsynced copy of `op` from any node.
    pub(crate) fn is_threatened(&self, op: &Operation, at_ns: u64) -> bool {
        self.faults.iter().any(|&(node, fault)| {
            ends_process(fault) && fault.overlaps(op.start_ns, at_ns)
                || self.on_disk(op, node, fault, true).is_some_and(|loss| loss.at_ns <= at_ns)
        })
    }

    fn undoing(&self, op: &Operation, is_hinted: bool) -> Vec<Loss> {
        let evidence = self.evidence;
        let faults = || self.faults.iter().copied();
        let mut losses: Vec<Loss> =
            faults().filter_map(|(node, fault)| self.on_disk(op, node, fault, is_hinted)).collect();
        let unsynced: Vec<Loss> =
            faults().filter_map(|(node, fault)| self.in_memory(op, node, fault)).collect();
        if losses.is_empty() && unsynced.is_empty() {
            return losses;
        }
        let mut from_ns = op.start_ns.saturating_sub(evidence.rules.recovery_ns);
        // A replaced directory may have brought an older ring back since.
        if evidence.ring_of(op.node, op.start_ns) < evidence.ring_of(op.node, from_ns) {
            from_ns = op.start_ns;
        }
        let holders = evidence.holders(op.key, op.node, from_ns, u64::MAX);
        let has_moved = evidence.rules.n_changes || holders.iter().any(|nodes| nodes.len() > 1);
        let homes: BTreeSet<NodeNo> = holders.into_iter().flatten().collect();
        let may_have_acked = |node: NodeNo| match self.kept_during(op) {
            Some(kept) => kept.iter().any(|kept| kept.node == node && (is_hinted || !kept.hinted)),
            None => is_hinted || homes.contains(&node),
        };
        let may_inherit = |loss: &Loss| {
            homes.contains(&loss.node) && (is_hinted || has_moved && self.may_receive(op, loss))
        };
        losses.retain(|loss| may_have_acked(loss.node) || may_inherit(loss));
        losses.retain(|loss| !self.is_fenced_off(op, loss.node));
        // Hints and replicas are synced before their last holder lets go of them.
        losses.extend(unsynced.into_iter().filter(|loss| may_have_acked(loss.node)));
        losses.sort_by_key(|loss| (loss.node, loss.at_ns));
        losses.dedup_by(|later, first| {
            // Between two faults, another acked copy may have moved to the node.
            let is_same = later.node == first.node
                && (later.at_ns == first.at_ns
                    || !evidence.may_have_moved_to(first.node, op.key, first.at_ns, later.at_ns));
            first.is_silent |= is_same && later.is_silent;
            is_same
        });
        losses.sort_by_key(|loss| loss.at_ns);
        losses
    }

    /// True if a replica with the write `op` may have moved to the node of `loss` before it. None
    /// moves to a node that was removed before the write, or kept a closed ring until its removal.
    fn may_receive(&self, op: &Operation, loss: &Loss) -> bool {
        let (evidence, Loss { node, at_ns, .. }) = (self.evidence, *loss);
        if at_ns < op.start_ns {
            return false;
        }
        if !evidence.removed_unawares(at_ns, at_ns).contains(&node) {
            return true;
        }
        let Some(own) = evidence.stored_ring(node, at_ns) else { return true };
        let is_closed = |ring: &Ring| ring.number == own.number && ring.is_closed;
        own.at_ns >= op.start_ns || !evidence.rings.seen.iter().any(is_closed)
    }

    /// True if `node` was removed, and all others that stored `op` knew that before it began. They
    /// refuse its requests, so none of several acks may be its own.
    fn is_fenced_off(&self, op: &Operation, node: NodeNo) -> bool {
        let rings = &self.evidence.rings;
        let mut removals = rings.removed.iter().filter(|removal| removal.node == node);
        let removal = removals.find(|r| r.from_ns < op.start_ns && r.heard_ns > op.end_ns);
        let (Some(removal), Some(kept)) = (removal, self.kept_during(op)) else { return false };
        let lacks_it = |ring: &&Ring| {
            let holders = ring.holders.iter().flatten().flatten();
            !ring.owners.iter().chain(holders).any(|other| *other == node)
        };
        let without: Vec<u64> =
            rings.seen.iter().filter(lacks_it).map(|ring| ring.number).collect();
        let knew = |other: NodeNo| {
            let last = rings.taken.iter().rfind(|t| t.node == other && t.at_ns < op.start_ns);
            last.is_some_and(|t| {
                t.at_ns >= removal.from_ns
                    && without.contains(&t.number)
                    && !self.evidence.has_forgotten(other, t.at_ns, op.start_ns)
            })
        };
        matches!(op.outcome, Outcome::Acked { received: 2.., .. })
            && kept.iter().all(|kept| kept.node == node || knew(kept.node))
    }

    /// The loss of a synced copy of `op` by `fault`. `may_come_late`: after the ack, like a hint.
    fn on_disk(
        &self,
        op: &Operation,
        node: NodeNo,
        fault: &Disturbance,
        may_come_late: bool,
    ) -> Option<Loss> {
        let (evidence, what) = (self.evidence, fault.fault.what);
        let loss =
            |at_ns, reason| Loss { node, at_ns, is_silent: what == Effect::SilentLoss, reason };
        if what == Effect::Damaged {
            if fault.start_ns >= op.start_ns {
                return Some(loss(fault.start_ns, "data-lost"));
            }
            let mut notes =
                evidence.unsalvaged.iter().filter(|_| !evidence.data.has_room_to_salvage);
            let note =
                notes.find(|note| (note.0, note.1) == (op.key, node) && note.2 >= op.start_ns)?;
            return Some(loss(note.2, "no-room-to-salvage"));
        }
        if !matches!(what, Effect::RolledBack | Effect::SilentLoss) || fault.end_ns < op.start_ns {
            return None;
        }
        let mut removals = evidence.rings.removed.iter();
        if let Some(removal) = removals.find(|r| r.node == node && r.heard_ns == fault.end_ns) {
            // The node's own note is not enough: the harness must have seen a ring without it.
            let is_real = evidence.rings.seen.iter().any(|ring| !ring.owners.contains(&node));
            return is_real.then(|| loss(removal.from_ns, "data-lost"));
        }
        let is_newer_than_the_disk = may_come_late
            || fault.start_ns <= self.synced_ns(op, node)
            || evidence.may_have_moved_to(node, op.key, fault.start_ns, fault.end_ns)
            || self.lower_n_needs_a_late_copy(op, node, fault.start_ns);
        is_newer_than_the_disk.then(|| loss(fault.end_ns, "data-lost"))
    }

    /// True if N falls after `op` and after an image of `node` at `image_ns`, which may lack the
    /// write. The nodes that acked may then give their copies up for one that the image undoes.
    fn lower_n_needs_a_late_copy(&self, op: &Operation, node: NodeNo, image_ns: u64) -> bool {
        let rings = &self.evidence.rings;
        let replicas = |ring: &Ring| ring.holders[op.key.0 as usize].len();
        let lowers_later = |pair: &[Ring]| {
            let first = rings.taken.iter().find(|taken| taken.number == pair[1].number);
            replicas(&pair[1]) < replicas(&pair[0])
                && first.is_some_and(|taken| taken.at_ns >= image_ns.max(op.start_ns))
        };
        let writes = self.evidence.data.spread.get(&op.key).into_iter().flatten();
        let own = writes.filter(|write| (op.start_ns..=op.end_ns).contains(&write.minted_ns));
        let is_in_image =
            |(at, ns): &(NodeNo, u64)| *at == node && ns + SYNCED_WITHIN_NS < image_ns;
        rings.seen.windows(2).any(lowers_later)
            && !own.flat_map(|write| &write.stored).any(is_in_image)
    }

    /// The loss of an unsynced copy of `op` by `fault`.
    fn in_memory(&self, op: &Operation, node: NodeNo, fault: &Disturbance) -> Option<Loss> {
        if self.evidence.rules.sync_always || !ends_process(fault) {
            return None;
        }
        // A node that shuts down counts as down from then on, and may still ack.
        let is_early = fault.overlaps(op.start_ns, self.synced_ns(op, node));
        is_early.then_some(Loss {
            node,
            at_ns: fault.start_ns,
            is_silent: true,
            reason: "not-synced",
        })
    }

    /// The time by which `node` has synced `op`. There is no bound if a fault held the sync up.
    fn synced_ns(&self, op: &Operation, node: NodeNo) -> u64 {
        let rules = &self.evidence.rules;
        let due_ns = op.end_ns.saturating_add(rules.sync_lag_ns);
        let holds_up = |d: &Disturbance| {
            matches!(d.fault.what, Effect::DiskTrouble | Effect::Paused)
                && d.overlaps(op.start_ns, due_ns)
        };
        if !rules.sync_always && self.faults_of(node).any(holds_up) { u64::MAX } else { due_ns }
    }

    fn faults_of(&self, node: NodeNo) -> impl Iterator<Item = &'a Disturbance> {
        self.faults.iter().filter(move |(at, _)| *at == node).map(|(_, fault)| *fault)
    }
}

fn ends_process(disturbance: &Disturbance) -> bool {
    matches!(disturbance.fault.what, Effect::Down | Effect::PowerLoss)
}
