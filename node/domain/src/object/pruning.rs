//! Pruning: keeps causal contexts short although actors come and go.
//!
//! Every process of a node is a new actor, and so is every write that a fallback coordinates.
//! Without pruning, the context of an old key would name them all. So an object drops the oldest
//! actors, as Dynamo (DeCandia et al., 2007, 4.4) and Riak do. It keeps
//!
//! - every actor of a sibling;
//! - the youngest [`actors_max`](Pruning::actors_max) of the others;
//! - up to [`YOUNG_MAX`] more that are younger than a day ([`Pruning::age_s`]). Beyond that, young
//!   actors are dropped too: a client's token must fit into a header.
//!
//! ```text
//! actors without a sibling, youngest first:   n n n … n │ y y o o o     n: the youngest 50, kept
//!                                                       │ │   └─ old, dropped
//!                                                       │ └─ young, kept
//! ```
//!
//! Age counts from the start of the actor, which its epoch tells ([`Actor::born_s`]), to the newest
//! sibling.
//!
//! # Replaced values
//!
//! A value may be the last write of a process that ended a month ago. If the write that replaces it
//! dropped its actor at once, a replica that has not heard of the write would bring the value back.
//! So the write *protects* the actors of what it replaces: they count as young, and stay for a
//! day.
//!
//! ```text
//! A writes ─── a month ─── B replaces it: A is protected ─── a day ─── C replaces B: A is dropped
//! ```
//!
//! The write also protects actors that its client has seen and its coordinator does not know. Only
//! other replicas can tell what those wrote.
//!
//! # Replicas still become equal
//!
//! What is dropped follows from the object alone, by an order that all replicas share. The youngest
//! 50 of a union are the youngest 50 of the youngest 50 of each part. So the order of merging and
//! pruning does not matter.
//!
//! # What it costs
//!
//! A replica that was away for more than a day may bring back a value that was replaced by a write
//! whose context has dropped the actor. It looks like a new value, and stands beside its successor
//! as a *false sibling* until a client resolves them. No write is ever lost: a shorter context
//! replaces less. No dot is minted twice: [`mint`](crate::mint) reuses an actor only if it
//! cannot have been dropped.

use super::{Object, renewal};
use crate::causality::{Actor, CausalContext, NodeId};
use crate::codec::{DecodeError, Decoder, Encode};
use crate::event;
use crate::hash::WordHash;
use starling_runtime::mutant;

/// Default of [`Pruning::actors_max`].
pub const ACTORS_MAX: usize = 50;

/// Most actors beyond [`Pruning::actors_max`] that are kept because they are young. More would make
/// tokens that no node accepts (`starling::largest_object`).
pub const YOUNG_MAX: usize = 150;

/// Rules for dropping actors. The same on every node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Pruning {
    /// Number of actors without a sibling that are never dropped: the youngest ones.
    pub actors_max: usize,
    /// Actors younger than this are kept too, in seconds.
    pub age_s: u64,
}

impl Default for Pruning {
    fn default() -> Self {
        Self { actors_max: ACTORS_MAX, age_s: 86_400 }
    }
}

impl Pruning {
    /// True if a context holds half of the actors that are kept. Another replica's context may be
    /// longer, so actors have to be protected from here on.
    pub(crate) fn is_half_full(&self, context: &CausalContext) -> bool {
        context.len() >= self.actors_max / 2
    }
}

/// An old actor that counts as young, since one of its values was replaced lately.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub(super) struct Protected {
    actor: Actor,
    /// The actor counts as if it had started with this epoch.
    epoch: u64,
}

impl Protected {
    pub(super) fn encode_all(all: &[Self], out: &mut impl Encode) {
        out.put_varint(all.len() as u64);
        for Self { actor, epoch } in all {
            out.put_u64(actor.node.0);
            out.put_varint(actor.epoch);
            out.put_varint(*epoch);
        }
    }

    /// Reads the protected actors of an object with this context: at least one.
    pub(super) fn decode_all(
        from: &mut Decoder<'_>,
        context: &CausalContext,
    ) -> Result<Vec<Self>, DecodeError> {
        let invalid = DecodeError::Invalid("protected actors");
        let count = from.count(10, "protected actors")?;
        let mut all: Vec<Self> = Vec::with_capacity(count);
        for _ in 0..count {
            let node = NodeId(from.u64("node id")?);
            let actor = Actor { node, epoch: from.varint("epoch")? };
            let sorted = all.last().is_none_or(|last| last.actor < actor);
            if !sorted || context.highest(actor) == 0 {
                return Err(invalid);
            }
            all.push(Self { actor, epoch: from.varint("epoch of protection")? });
        }
        if all.is_empty() { Err(invalid) } else { Ok(all) }
    }

    pub(super) fn hashed(&self, hash: WordHash) -> WordHash {
        hash.with(self.actor.node.0).with(self.actor.epoch).with(self.epoch)
    }
}

/// Place of an actor in the order of age, the oldest first. Starts with its epoch, or that of its
/// protection. The rest makes ranks of one epoch differ.
pub type Rank = (u64, NodeId, u64);

/// Rank of an actor that is not protected.
pub fn rank(actor: Actor) -> Rank {
    (actor.epoch, actor.node, actor.epoch)
}

impl Object {
    /// Rank of `actor` in this object.
    pub fn rank(&self, actor: Actor) -> Rank {
        let (born, node, epoch) = rank(actor);
        let found = self.protected.binary_search_by_key(&actor, |protected| protected.actor);
        let since = found.map_or(0, |at| self.protected[at].epoch);
        (born.max(since), node, epoch)
    }

    /// Time from which the age of `actor` counts, in Unix seconds.
    fn born_s(&self, actor: Actor) -> u64 {
        let (epoch, node, _) = self.rank(actor);
        Actor { node, epoch }.born_s()
    }

    /// Protects the actors of values that a write replaced, and those that were not known here.
    /// To be called after each write. `before`: the object before the write; `None`: there was
    /// none, or it does not count. `hinted`: what the write is merged into, if it becomes a hint.
    pub fn protect_replaced(
        &mut self,
        pruning: Pruning,
        before: Option<&Object>,
        hinted: Option<&Object>,
    ) {
        let is_half_full = |object: &Object| pruning.is_half_full(&object.context);
        if !is_half_full(self) && !hinted.is_some_and(is_half_full) {
            return;
        }
        if mutant("replaced-actors-are-not-protected") {
            return;
        }
        let newest_s = self.newest_ms() / 1000;
        let knew = |before: &Object, actor| {
            !before.is_live(actor) && before.context.covers_actor(&self.context, actor)
        };
        // Young actors too. Another replica's context may be longer, and may have a sibling from a
        // clock that was ahead, beside which they count as old (seeds 192001869 and 191000829).
        let is_at_stake = |actor: &Actor| {
            !self.is_live(*actor) && !before.is_some_and(|before| knew(before, *actor))
        };
        let at_stake: Vec<Actor> = self.context.actors().filter(is_at_stake).collect();
        // The new epoch is higher than all others, so that a long context drops the others first.
        // The clock alone is not enough: epochs run ahead of it for minutes after a restart.
        let epochs = |object: &Object| {
            object.context.actors().map(|actor| object.rank(actor).0).max().unwrap_or(0)
        };
        let youngest = epochs(self).max(hinted.map_or(0, epochs));
        let epoch = Actor::epoch_at(newest_s).max(youngest.saturating_add(1));
        if event::ARE_READ && !at_stake.is_empty() && !is_half_full(self) {
            event::ProtectedForLongHint.note();
        }
        // A token that joins long contexts may bring more actors than pruning keeps. Then those go
        // last that are known to have had a value, or are the latest of their node.
        let are_too_many = at_stake.len() > pruning.actors_max + YOUNG_MAX;
        for actor in at_stake {
            let is_preferred = are_too_many
                && (before.into_iter().chain(hinted).any(|object| object.is_live(actor))
                    || self.context.latest_actor_of(actor.node) == Some(actor));
            self.protect(Protected { actor, epoch: epoch.saturating_add(is_preferred.into()) });
        }
    }

    /// Adds the protected actors of `other`. Returns true if something changed.
    pub(super) fn join_protected(&mut self, other: &Object) -> bool {
        let mut has_changed = false;
        for protected in &other.protected {
            has_changed |= self.protect(*protected);
        }
        has_changed
    }

    /// Returns true if something changed.
    fn protect(&mut self, new: Protected) -> bool {
        match self.protected.binary_search_by_key(&new.actor, |protected| protected.actor) {
            Ok(at) if self.protected[at].epoch >= new.epoch => return false,
            Ok(at) => self.protected[at] = new,
            Err(at) => self.protected.insert(at, new),
        }
        true
    }

    /// True if a sibling of `actor` is left, or a renewal that it stands for.
    fn is_live(&self, actor: Actor) -> bool {
        self.siblings.iter().any(|sibling| sibling.dot.actor == actor)
            || (actor == renewal::CLOCK && self.is_renewed())
    }

    /// Drops the oldest actors from the context, and returns them.
    pub fn prune(&mut self, pruning: Pruning) -> Vec<Actor> {
        if !self.may_be_pruned(pruning) {
            return Vec::new();
        }
        let mut actors: Vec<Actor> = self.context.actors().filter(|a| !self.is_live(*a)).collect();
        actors.sort_by_cached_key(|actor| std::cmp::Reverse(self.rank(*actor)));
        actors.dedup();
        let past = actors.get(pruning.actors_max..).unwrap_or_default();
        let newest_s = self.newest_ms() / 1000;
        let is_old = |actor| {
            self.born_s(actor).saturating_add(pruning.age_s) <= newest_s
                || mutant("young-actors-are-pruned")
        };
        // Sorted by age: all behind the first old actor are old too.
        let old = past.iter().position(|actor| is_old(*actor));
        let dropped = past[old.unwrap_or(past.len()).min(YOUNG_MAX)..].to_vec();
        if !dropped.is_empty() {
            self.context.drop_actors(|actor| dropped.contains(&actor));
            self.protected.retain(|protected| !dropped.contains(&protected.actor));
        }
        dropped
    }

    /// The object as if it had seen no write of `actors`. Unlike a delete, this replaces nothing
    /// when it is merged.
    pub(crate) fn without(&self, actors: &[Actor]) -> Object {
        let mut rest = self.clone();
        rest.retain(|sibling| !actors.contains(&sibling.dot.actor));
        rest.context.drop_actors(|actor| actors.contains(&actor));
        rest.protected.retain(|protected| !actors.contains(&protected.actor));
        rest
    }

    /// False if the object has so few actors that [`prune`](Self::prune) drops none. This is the
    /// usual case, and costs one comparison.
    pub fn may_be_pruned(&self, pruning: Pruning) -> bool {
        self.context.len() > pruning.actors_max
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::super::super::causality::{CausalContext, Dot};
    use super::super::{Content, Sibling};
    use super::*;

    const FEW: Pruning = Pruning { actors_max: 2, age_s: 10 };

    fn actor(node: u64, born_s: u64) -> Actor {
        Actor { node: NodeId(node), epoch: Actor::epoch_at(born_s) }
    }

    fn write(object: &mut Object, seen: &CausalContext, dot: Dot, at_s: u64) -> CausalContext {
        let content = Content::Value(format!("{dot:?}").into());
        let new = Sibling { dot, content, written_at_ms: at_s * 1000, expires_at_ms: None };
        object.write(seen, new)
    }

    /// An object with one write for each start of an actor. Each write replaced all before it.
    fn chain(born_s: &[u64]) -> Object {
        let mut object = Object::new();
        for (node, born_s) in born_s.iter().enumerate() {
            let seen = object.context().clone();
            let dot = Dot { actor: actor(node as u64, *born_s), counter: 1 };
            write(&mut object, &seen, dot, *born_s);
        }
        object
    }

    fn born(object: &Object) -> Vec<u64> {
        let mut born: Vec<u64> = object.context().actors().map(Actor::born_s).collect();
        born.sort_unstable();
        born
    }

    #[test]
    fn oldest_actors_are_dropped_but_not_those_of_siblings() {
        let rows: [(&[u64], &[u64]); 5] = [
            (&[1, 2, 100], &[1, 2, 100]),
            (&[1, 2, 3, 100], &[2, 3, 100]),
            // The actor of 90 is exactly ten seconds old, which counts as old.
            (&[1, 90, 91, 92, 100], &[91, 92, 100]),
            (&[1, 91, 92, 93, 100], &[91, 92, 93, 100]),
            (&[89, 91, 92, 93, 94, 100], &[91, 92, 93, 94, 100]),
        ];
        for (held, left) in rows {
            let mut object = chain(held);
            let dropped = object.prune(FEW).len();
            assert_eq!(
                (born(&object), dropped),
                (left.to_vec(), held.len() - left.len()),
                "{held:?}"
            );
            assert_eq!(object.prune(FEW), [], "{held:?}: nothing is left to drop");
        }
        // The oldest actor of all has a sibling.
        let mut object = Object::new();
        let mut seen = CausalContext::new();
        write(&mut object, &seen, Dot { actor: actor(9, 1), counter: 1 }, 1);
        for born_s in 2..=6 {
            seen = write(&mut object, &seen, Dot { actor: actor(1, born_s), counter: 1 }, 100);
        }
        assert_eq!(object.prune(FEW).len(), 2);
        assert_eq!((born(&object), object.siblings().len()), (vec![1, 4, 5, 6], 2));
    }

    #[test]
    fn actor_of_a_replaced_value_counts_as_young_for_a_while() {
        let mut object = Object::new();
        let first = Dot { actor: actor(9, 1), counter: 1 };
        write(&mut object, &CausalContext::new(), first, 1);
        let mut seen = CausalContext::new();
        for born_s in [80, 81, 82, 99] {
            let dot = Dot { actor: actor(1, born_s), counter: 1 };
            seen = write(&mut object, &seen, dot, born_s);
        }
        let before = object.clone();
        let all = object.context().clone();
        write(&mut object, &all, Dot { actor: actor(1, 100), counter: 1 }, 100);
        let mut unprotected = object.clone();
        unprotected.prune(FEW);
        assert_eq!(born(&unprotected), [82, 99, 100]);
        object.protect_replaced(FEW, Some(&before), None);
        object.prune(FEW);
        assert_eq!(born(&object), [1, 99, 100]);
        assert_eq!(Object::from_bytes(&object.to_bytes()).as_ref(), Ok(&object));
        // Ten seconds later the protection ends.
        for born_s in [110, 111, 112] {
            let before = object.clone();
            let seen = object.context().clone();
            write(&mut object, &seen, Dot { actor: actor(1, born_s), counter: 1 }, born_s);
            object.protect_replaced(FEW, Some(&before), None);
            object.prune(FEW);
        }
        assert_eq!(born(&object), [100, 110, 111, 112]);
    }

    #[test]
    fn young_actors_are_dropped_too_when_there_are_very_many() {
        let born_s: Vec<u64> = vec![100; 500];
        let mut object = chain(&born_s);
        let days = Pruning::default();
        assert_eq!(object.prune(days).len(), 500 - 1 - days.actors_max - YOUNG_MAX);
        assert_eq!(object.prune(days), []);
    }

    /// After a restart a node's epochs run ahead of the clock, so its actors count as younger than
    /// the one whose value is replaced now. If that one was dropped, other replicas would bring it
    /// back.
    #[test]
    fn long_context_keeps_the_actor_of_the_value_just_replaced() {
        let pruning = Pruning::default();
        let mut object = chain(&[1300; 250]);
        let replaced = actor(1000, 1000);
        for author in [replaced, actor(1001, 1000)] {
            let before = object.clone();
            let seen = object.context().clone();
            write(&mut object, &seen, Dot { actor: author, counter: 1 }, 1000);
            object.protect_replaced(pruning, Some(&before), None);
            assert!(!object.prune(pruning).is_empty());
        }
        assert_eq!(object.context().highest(replaced), 1);
    }

    #[test]
    fn long_hint_keeps_the_actor_of_the_value_just_replaced() {
        let pruning = Pruning::default();
        let mut hint = chain(&[1300; 250]);
        hint.protect_replaced(pruning, None, None);
        hint.prune(pruning);
        let replaced = actor(1000, 1000);
        let mut object = chain(&[]);
        write(&mut object, &CausalContext::new(), Dot { actor: replaced, counter: 1 }, 1000);
        let seen = object.context().clone();
        let mut new = Object::new();
        write(&mut new, &seen, Dot { actor: actor(1001, 1000), counter: 1 }, 1000);
        new.protect_replaced(pruning, None, Some(&hint));
        hint.merge(&new);
        assert!(!hint.prune(pruning).is_empty());
        assert_eq!(hint.context().highest(replaced), 1);
    }

    /// (replica, what, other replica, seconds that pass, new actor). What: 0 is a write with the
    /// last token of the replica, 1 a write without a token, all others an exchange.
    type Event = (usize, usize, usize, u64, bool);

    /// Three replicas of one key, and a model of what each write replaced.
    #[derive(Default)]
    struct World {
        held: [Object; 3],
        tokens: [CausalContext; 3],
        actors: [u64; 3],
        counters: BTreeMap<Actor, u64>,
        now_s: u64,
        /// For each write: all writes that its client had seen.
        past: BTreeMap<Dot, BTreeSet<Dot>>,
        /// The writes that each token stands for, pruned or not.
        seen: [BTreeSet<Dot>; 3],
    }

    impl World {
        fn apply(&mut self, (at, what, other, passes_s, new): Event, pruning: Pruning) {
            self.now_s += passes_s;
            if new || self.actors[at] == 0 {
                self.actors[at] = self.now_s;
            }
            if what > 1 {
                let from = self.held[other].clone();
                self.held[at].merge(&from);
                self.held[at].prune(pruning);
                // The next client reads from this replica.
                self.tokens[at] = self.held[at].context().clone();
                let shown = self.held[at].siblings().iter().map(|sibling| sibling.dot);
                self.seen[at] = shown.flat_map(|dot| self.past_of(dot)).collect();
                return;
            }
            let actor = actor(at as u64, self.actors[at]);
            let counter = self.counters.entry(actor).or_default();
            *counter += 1;
            let dot = Dot { actor, counter: *counter };
            let (seen, past) = match what {
                0 => (self.tokens[at].clone(), self.seen[at].clone()),
                _ => (CausalContext::new(), BTreeSet::new()),
            };
            self.past.insert(dot, past);
            let before = self.held[at].clone();
            self.tokens[at] = write(&mut self.held[at], &seen, dot, self.now_s);
            self.seen[at] = self.past_of(dot);
            self.held[at].protect_replaced(pruning, Some(&before), None);
            self.held[at].prune(pruning);
            self.check_replaced(at, &before, &seen);
        }

        /// The object still knows every sibling that the client saw, unless `before` already knew
        /// that it was replaced.
        fn check_replaced(&self, at: usize, before: &Object, seen: &CausalContext) {
            let live = self.held.iter().chain([before]).flat_map(|held| held.siblings());
            for Sibling { dot, .. } in live.filter(|sibling| seen.contains(sibling.dot)) {
                let was_replaced =
                    before.context().contains(*dot) && before.sibling(*dot).is_none();
                let known = self.held[at].context().contains(*dot);
                assert!(known || was_replaced, "{dot:?} may come back: {:?}", self.held[at]);
            }
        }

        fn past_of(&self, dot: Dot) -> BTreeSet<Dot> {
            let mut all = self.past[&dot].clone();
            all.insert(dot);
            all
        }
    }

    fn events() -> impl Strategy<Value = Vec<Event>> {
        let event = (0..3_usize, 0..4_usize, 0..3_usize, 0..8_u64, any::<bool>());
        prop::collection::vec(event, 1..60)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(512))]

        #[test]
        fn no_write_is_lost_and_replicas_become_equal(
            events in events(), actors_max in 1..4_usize,
        ) {
            let pruning = Pruning { actors_max, age_s: 6 };
            let mut world = World { now_s: 1000, ..World::default() };
            for (at, what, other, passes_s, new) in events {
                // Like the minter: an actor is reused only if it cannot have been dropped.
                let own = actor(at as u64, world.actors[at]);
                let known = world.held[at].context();
                let younger = known.actors().filter(|other| rank(*other) > rank(own));
                let dropped = younger.collect::<BTreeSet<_>>().len() >= actors_max;
                let passes_s = passes_s + u64::from(dropped);
                world.apply((at, what, other, passes_s, new || dropped), pruning);
            }
            // All replicas exchange, twice.
            for _ in 0..2 {
                for (at, other) in [(0, 1), (1, 2), (2, 0), (0, 1), (1, 2), (2, 0)] {
                    let from = world.held[other].clone();
                    world.held[at].merge(&from);
                    world.held[at].prune(pruning);
                }
            }
            prop_assert_eq!(&world.held[0], &world.held[1]);
            prop_assert_eq!(&world.held[0], &world.held[2]);
            // Each write is a sibling, or a client has replaced it after seeing it.
            let shown: BTreeSet<Dot> = world.held[0].siblings().iter().map(|s| s.dot).collect();
            for write in world.past.keys() {
                let replaced = world.past.values().any(|past| past.contains(write));
                let held = &world.held[0];
                prop_assert!(shown.contains(write) || replaced, "{write:?} is lost: {held:?}");
            }
        }
    }
}
