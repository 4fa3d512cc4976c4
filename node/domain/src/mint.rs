//! Minting: gives each write a dot that no other write has, ever.
//!
//! Two writes with one dot would look like one write to every replica, and a value would be lost.
//! The danger is a node that lost some of its own writes, for example in a crash. If it continued
//! from the older state, it would use their dots again.
//!
//! A new actor is always safe, since its dots start at 1 under a new name. But each actor makes the
//! causal context of the key longer. So the minter reuses the key's latest actor of this node where
//! that is safe:
//!
//! ```text
//! state knows (A, 1) (A, 2)  ── is A safe to reuse? ── yes ──▶ (A, 3)
//!                                                   └─ no ───▶ (B, 1), B: the next epoch
//! ```
//!
//! An actor is (node id, epoch). Each process draws its own id, so two processes on copies of one
//! folder differ. Epochs come from a durable counter and are reserved in blocks, so no process uses
//! an epoch of an earlier one. Two keys may share an actor, since dots belong to their key.
//!
//! # When an actor is not reused
//!
//! - The key has no state. It may have been collected, and may have had dots before (`riak_kv`
//!   issue 679).
//! - The actor belongs to an earlier process, or is from before [`Minter::retire`]. The state may
//!   lack writes that other replicas got, but that were not synced here.
//! - The key was collected, and a client or another replica brought the actor back. They may know
//!   less than was minted. [`Minter::has_learned_own_dots`] detects this. The caller keeps the
//!   epoch from which on actors may be reused.
//! - The writer has seen a dot of the actor that the state does not know. So a write was lost here,
//!   or the context is forged.
//! - The actor's counter is used up.
//! - The actor may have been [pruned](super::object::pruning) from the state. An older copy may
//!   have brought back only some of its dots. Pruning keeps the `actors_max` youngest actors, so a
//!   pruned actor always has that many younger ones in the state. A caller can also tell the minter
//!   what it prunes.
//! - The actor is old by the rules of pruning, and half of `actors_max` are younger. Its new dots
//!   would count as old too, and be pruned too early.
//!
//! Contexts come from clients and may be forged. An epoch that was not handed out yet is never
//! reused, even if a state or context names it. It is also not handed out for a key that names it.
//!
//! # Rules for callers
//!
//! - Hold the key's lock from before the state is read until the state holds the write.
//! - Call [`Minter::retire`] whenever this process lost or dropped state: a write that did not
//!   reach the log, a key or partition that was removed.
//!
//! Invariants: `reusable_from <= next_epoch`. Every epoch that is handed out is reserved. No number
//! ever decreases.

use std::collections::BTreeSet;

use starling_runtime::mutant;

use super::causality::{Actor, CausalContext, Dot, NodeId};
use super::object::Object;
use super::object::pruning::{Pruning, rank};

/// Mints the dots of one process.
#[derive(Clone, Debug)]
pub struct Minter {
    node: NodeId,
    /// Actors of earlier epochs are not reused.
    reusable_from: u64,
    /// Next epoch to hand out.
    next_epoch: u64,
    /// Last epoch that is durably reserved for this process.
    reserved_through: u64,
    pruning: Pruning,
    /// No own actor from this epoch on was pruned from any state.
    unpruned_from: u64,
    /// Latest time from [`advance_clock`](Self::advance_clock), in Unix seconds.
    now_s: u64,
}

/// No reserved epoch is left, and nothing was minted. Reserve more epochs, call [`Minter::extend`]
/// and try again. A context that names many epochs can take more than one round.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("no reserved epoch is left to mint with: reserve more and try again")]
pub struct EpochsExhausted;

impl Minter {
    /// Creates the minter of `node`, with the epochs `first_epoch` to `reserved_through`, both
    /// included. They must be durably reserved, and no process of this folder may have used them.
    pub fn new(node: NodeId, first_epoch: u64, reserved_through: u64) -> Self {
        Self {
            node,
            reusable_from: first_epoch,
            next_epoch: first_epoch,
            reserved_through,
            pruning: Pruning::default(),
            unpruned_from: u64::MAX,
            now_s: 0,
        }
    }

    /// Sets the pruning rules of the objects that it mints for.
    pub fn with_pruning(self, pruning: Pruning) -> Self {
        Self { pruning, ..self }
    }

    /// For a caller that passes all that it prunes to [`note_pruned`](Self::note_pruned).
    /// Otherwise each write of a key with many protected actors takes a new one, as they all count
    /// as younger.
    pub fn told_of_pruning(self) -> Self {
        Self { unpruned_from: 0, ..self }
    }

    /// Notes that `actors` were pruned from the state of some key.
    pub fn note_pruned(&mut self, actors: &[Actor]) {
        let own =
            actors.iter().filter(|actor| actor.node == self.node && actor.epoch < self.next_epoch);
        self.unpruned_from = own.map(|actor| actor.epoch + 1).fold(self.unpruned_from, u64::max);
    }

    /// Sets the time to `now_s` (Unix seconds), so that the epochs of new actors tell when they
    /// started. Does nothing if the clock was set back.
    pub fn advance_clock(&mut self, now_s: u64) {
        if now_s > self.now_s {
            self.now_s = now_s;
            // The epochs in between are never used, reserved or not.
            self.next_epoch = self.next_epoch.max(Actor::epoch_at(now_s));
        }
    }

    /// Node that it mints for.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Mints the dot of a write. `state`: all that this replica holds of the key. `seen`: the
    /// writes that the client has seen. Neither of them knows the new dot.
    ///
    /// # Errors
    /// [`EpochsExhausted`] if the write needs a new actor and no reserved epoch is left.
    pub fn mint(
        &mut self,
        state: Option<&Object>,
        seen: &CausalContext,
    ) -> Result<Dot, EpochsExhausted> {
        let none = Object::new();
        let state = state.unwrap_or(&none);
        let known = state.context();
        let dot = match self.reuse_actor(state, seen) {
            Some(dot) => dot,
            None => Dot { actor: self.new_actor(known, seen)?, counter: 1 },
        };
        assert!(!known.contains(dot), "{dot:?} is known to the state: {known:?}");
        assert!(!seen.contains(dot), "{dot:?} is known to the writer: {seen:?}");
        Ok(dot)
    }

    /// Like [`mint`](Self::mint), but reuses no actor of an epoch before `since`: the state may
    /// lack some of their dots.
    ///
    /// # Errors
    /// [`EpochsExhausted`], as for `mint`.
    pub fn mint_since(
        &mut self,
        since: u64,
        state: Option<&Object>,
        seen: &CausalContext,
    ) -> Result<Dot, EpochsExhausted> {
        let reusable_from = self.reusable_from;
        self.reusable_from = reusable_from.max(since);
        let minted = self.mint(state, seen);
        self.reusable_from = reusable_from;
        minted
    }

    /// Next epoch that will be handed out.
    pub fn next_epoch(&self) -> u64 {
        self.next_epoch
    }

    /// True if a merge taught a key new dots of this process's own actors. `before` and `after`:
    /// the key's object before and after the merge.
    ///
    /// The state held every dot that was minted here. So the key was collected in between, or the
    /// dots are forged. There may be more of them than the sender knows.
    pub fn has_learned_own_dots(&self, before: Option<&Object>, after: &Object) -> bool {
        self.last_own_dot(after) > before.and_then(|object| self.last_own_dot(object))
    }

    /// Stops the reuse of all actors so far. To be called when local state was lost or dropped,
    /// such as after a failure of the log.
    pub fn retire(&mut self) {
        self.reusable_from = self.next_epoch;
    }

    /// Records that epochs through `reserved_through` are durably reserved now.
    pub fn extend(&mut self, reserved_through: u64) {
        self.reserved_through = self.reserved_through.max(reserved_through);
    }

    /// Number of reserved epochs that are left.
    pub fn left(&self) -> u64 {
        // The highest epoch of all is never used: `next_epoch` would overflow.
        self.reserved_through.saturating_add(1).saturating_sub(self.next_epoch)
    }

    /// Latest actor that `object` knows of this process, and its highest counter there.
    fn last_own_dot(&self, object: &Object) -> Option<(Actor, u64)> {
        let actor = self.latest_own_actor(object.context())?;
        Some((actor, object.context().highest(actor)))
    }

    /// Latest actor in `known` that this process handed out and has not retired.
    fn latest_own_actor(&self, known: &CausalContext) -> Option<Actor> {
        let reusable = self.reusable_from..self.next_epoch;
        known.actors_of(self.node).filter(|actor| reusable.contains(&actor.epoch)).max()
    }

    /// Next dot of the latest own actor in `state`; `None` if the actor must not be reused.
    fn reuse_actor(&self, state: &Object, seen: &CausalContext) -> Option<Dot> {
        let known = state.context();
        let actor = self.latest_own_actor(known).filter(|&a| known.covers_actor(seen, a))?;
        if self.pruning.is_half_full(known) && !self.was_never_pruned(state, actor) {
            return None;
        }
        Some(Dot { actor, counter: known.highest(actor).checked_add(1)? })
    }

    /// True if no dot of `actor` was ever pruned from `state`, and new dots of it would not count
    /// as old.
    fn was_never_pruned(&self, state: &Object, actor: Actor) -> bool {
        let younger = state.context().actors().filter(|other| state.rank(*other) > rank(actor));
        let younger = younger.collect::<BTreeSet<Actor>>().len();
        let is_old = actor.born_s().saturating_add(self.pruning.age_s) <= self.now_s;
        let is_whole = younger < self.pruning.actors_max
            || actor.epoch >= self.unpruned_from && !mutant("hot-key-takes-new-actors");
        is_whole && !(is_old && younger >= self.pruning.actors_max / 2)
    }

    /// Hands out the next epoch that neither context names.
    fn new_actor(
        &mut self,
        known: &CausalContext,
        seen: &CausalContext,
    ) -> Result<Actor, EpochsExhausted> {
        let named = known.actors_of(self.node).chain(seen.actors_of(self.node));
        let named: BTreeSet<u64> = named.map(|actor| actor.epoch).collect();
        // Skipped epochs stay unused even if this call fails. Otherwise `left` would not reach 0,
        // and the caller would not reserve more.
        while named.contains(&self.next_epoch) && self.left() > 0 {
            self.next_epoch += 1;
        }
        if self.left() == 0 {
            return Err(EpochsExhausted);
        }
        let epoch = self.next_epoch;
        self.next_epoch += 1;
        Ok(Actor { node: self.node, epoch })
    }
}

#[cfg(test)]
mod tests;
