//! Collection watermarks: what a replica remembers of the tombstones that it collected.
//!
//! A replica that lacks a value either collected its tombstone or never had the value. The
//! watermark of a partition tells these apart. A process hands out its actors in ascending order,
//! so one number for each process bounds all that was collected:
//!
//! ```text
//! actors of process P    1   2   3   4   5   6
//! collected                  x       x            watermark of P: 4
//! a missing value        may be deleted  │ was never collected here
//! ```
//!
//! Invariants: a watermark covers every actor of every collected object. It may cover more, so it
//! is evidence only together with the absence of the value, at a copy that lost no data. A copy
//! that did lose data takes the watermark of the intact copies that it was rebuilt from.

use std::collections::BTreeMap;

use crate::causality::{Actor, NodeId};
use crate::codec::{DecodeError, Decoder, Encode};
use crate::object::pruning::Pruning;
use crate::object::{Object, register};

/// Processes with an entry of their own. Older ones share the floor.
const PROCESSES_MAX: usize = 16;

/// How far epochs are taken to run ahead of the clock, in seconds. Each restart adds 256.
const EPOCHS_AHEAD_S: u64 = 3600;

/// An upper bound of the actors whose writes were collected in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watermark {
    /// Epochs below this are covered, whatever their process.
    floor: u64,
    /// The highest epoch of each process that is above the floor.
    newest: BTreeMap<NodeId, u64>,
}

impl Watermark {
    /// The watermark of a copy that kept none until `now_ms`: it may have collected anything.
    pub fn unknown(now_ms: u64) -> Self {
        Self { floor: Actor::epoch_at(now_ms / 1000 + EPOCHS_AHEAD_S), newest: BTreeMap::new() }
    }

    /// False if no write of `actor` was collected.
    pub fn covers(&self, actor: Actor) -> bool {
        actor.epoch < self.floor || self.newest.get(&actor.node).is_some_and(|e| actor.epoch <= *e)
    }

    /// Covers all writes that `collected` has seen, also those that were pruned from its context.
    pub fn add(&mut self, collected: &Object, pruning: Pruning) {
        if collected.is_register() {
            let actor = register::actor_of(collected.floor());
            return self.raise(std::iter::once((actor.node, actor.epoch)));
        }
        let actors = || collected.context().actors();
        if collected.may_be_pruned(pruning) {
            // A pruned actor has `actors_max` younger ones in the context.
            let mut ranks: Vec<u64> = actors().map(|actor| collected.rank(actor).0).collect();
            ranks.sort_unstable();
            let oldest_kept = ranks[ranks.len().saturating_sub(pruning.actors_max.max(1))];
            self.floor = self.floor.max(oldest_kept.saturating_add(1));
        }
        self.raise(actors().map(|actor| (actor.node, actor.epoch)));
    }

    /// Covers all that `other` covers.
    pub fn join(&mut self, other: &Self) {
        self.floor = self.floor.max(other.floor);
        self.raise(other.newest.iter().map(|(process, epoch)| (*process, *epoch)));
    }

    fn raise(&mut self, actors: impl Iterator<Item = (NodeId, u64)>) {
        for (process, epoch) in actors {
            let newest = self.newest.entry(process).or_default();
            *newest = epoch.max(*newest);
        }
        if let Some(last_folded) = self.newest.len().checked_sub(PROCESSES_MAX + 1) {
            let mut epochs: Vec<u64> = self.newest.values().copied().collect();
            epochs.sort_unstable();
            self.floor = self.floor.max(epochs[last_folded].saturating_add(1));
        }
        self.newest.retain(|_, epoch| epoch.saturating_add(1) > self.floor);
    }

    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        out.put_varint(self.floor);
        out.put_varint(self.newest.len() as u64);
        for (process, epoch) in &self.newest {
            out.put_u64(process.0);
            out.put_varint(*epoch);
        }
    }

    /// Reads a watermark from the front of `from`.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let floor = from.varint("floor")?;
        let count = from.count(9, "processes")?;
        let entry = |_| Ok((NodeId(from.u64("process")?), from.varint("epoch")?));
        Ok(Self { floor, newest: (0..count).map(entry).collect::<Result<_, _>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::Dot;
    use crate::object::{Content, Sibling};

    fn actor(process: u64, epoch: u64) -> Actor {
        Actor { node: NodeId(process), epoch }
    }

    /// A tombstone after one write of each actor.
    fn deleted(actors: &[Actor]) -> Object {
        let mut object = Object::new();
        for &actor in actors {
            let (dot, content) = (Dot { actor, counter: 1 }, Content::Tombstone);
            let new = Sibling { dot, content, written_at_ms: 9_000, expires_at_ms: None };
            object.write(&object.context().clone(), new);
        }
        object
    }

    #[test]
    fn later_actors_and_other_processes_are_not_covered() {
        let mut mark = Watermark::default();
        assert!(!mark.covers(actor(1, 0)));
        mark.add(&deleted(&[actor(1, 4), actor(2, 900)]), Pruning::default());
        let covered = [(1, 3), (1, 4), (1, 5), (3, 1)].map(|(p, e)| mark.covers(actor(p, e)));
        assert_eq!(covered, [true, true, false, false]);
    }

    #[test]
    fn size_is_bounded_and_nothing_is_forgotten() {
        let actors: Vec<Actor> = (0..100).map(|n| actor(n, n * 37 % 100)).collect();
        let mut all = Watermark::default();
        for actor in &actors {
            let mut one = Watermark::default();
            one.add(&deleted(&[*actor]), Pruning::default());
            all.join(&one);
        }
        assert_eq!(all.newest.len(), PROCESSES_MAX);
        assert!(actors.iter().all(|actor| all.covers(*actor)));
        let mut bytes = Vec::new();
        all.encode(&mut bytes);
        assert_eq!(Watermark::decode(&mut Decoder::new(&bytes)), Ok(all));
    }

    #[test]
    fn pruned_actors_are_covered() {
        let pruning = Pruning { actors_max: 2, age_s: 1 };
        let actors: Vec<Actor> = (1..8).map(|n| actor(n, n)).collect();
        let mut object = deleted(&actors);
        assert_eq!(object.prune(pruning).len(), 4);
        let mut mark = Watermark::default();
        mark.add(&object, pruning);
        assert!(actors.iter().all(|actor| mark.covers(*actor)));
    }
}
