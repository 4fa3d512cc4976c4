//! Causality: the names of writes, and sets of such names.
//!
//! Two clients may write one key at the same time on different replicas. Clocks cannot tell which
//! write saw which. So each write gets a name, its *dot*, and carries the set of dots that its
//! client has seen, its *causal context*. A write replaces exactly the values in its context.
//!
//! A dot is (actor, counter). An actor is (node id, epoch): one process that writes. The dots of
//! one actor on one key are 1, 2, 3, … without gaps. So a [`CausalContext`] is mostly a version
//! vector, plus a few single dots above it (the "dot cloud"):
//!
//! ```text
//! vector {A:3, B:1}  cloud {A:5}    =  A1 A2 A3 _ A5   B1
//! ```
//!
//! Why the cloud: a plain vector cannot say "A5 but not A4". A client that wrote A5 without reading
//! has seen A5 alone. If its next write claimed A4 too, it would replace a value that it never
//! read.
//!
//! Invariants: the vector is sorted by actor and holds no zero. The cloud is sorted, and each of
//! its dots lies at least two above its actor's counter in the vector. So one set has one form.
//!
//! Sources: Preguiça et al., "Dotted Version Vectors" (2010); Almeida et al., "Delta State
//! Replicated Data Types" (2018), section 7.2, for the compressed set of dots.

use std::fmt;

use super::codec::{DecodeError, Decoder, Encode};
use super::hash::WordHash;
use starling_runtime::mutant;

/// Identity of a node: a random number, drawn when its data folder is made.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One process that mints dots. No epoch is used twice, not even after a crash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Actor {
    /// The node.
    pub node: NodeId,
    /// Number from the node's durable epoch counter, which follows the clock ([`Actor::born_s`]).
    pub epoch: u64,
}

/// Each second has 2^12 epochs.
const EPOCHS_A_SECOND_BITS: u32 = 12;

/// Latest time that an epoch can hold: the year 4147. Later clocks count as this.
const SECONDS_MAX: u64 = 1 << 36;

impl Actor {
    /// Lowest epoch of an actor that starts at `now_s` (Unix seconds).
    pub fn epoch_at(now_s: u64) -> u64 {
        now_s.min(SECONDS_MAX) << EPOCHS_A_SECOND_BITS
    }

    /// Time at which the actor started, in Unix seconds by its node's clock.
    ///
    /// May be later than the truth, never earlier: epochs run ahead of the clock when a node uses
    /// more than 4096 a second, or when its clock was set back.
    pub fn born_s(self) -> u64 {
        self.epoch >> EPOCHS_A_SECOND_BITS
    }

    /// Epoch from which the one of the next actor is counted in the short encoding.
    fn epoch_before(self, next: NodeId) -> u64 {
        if next == self.node { self.epoch } else { 0 }
    }

    /// Number that stands for the actor in the simulator's trace.
    pub fn word(self) -> u64 {
        self.node.0.wrapping_add(self.epoch)
    }
}

impl fmt::Debug for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.node, self.epoch)
    }
}

/// The name of one write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The process that minted it.
    pub actor: Actor,
    /// 1 for the actor's first write of the key, 2 for the next, without gaps.
    pub counter: u64,
}

impl Dot {
    /// Number that stands for the dot in the simulator's trace.
    pub fn word(self) -> u64 {
        hash_dot(WordHash::default(), self).finish()
    }
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.actor, self.counter)
    }
}

/// Set of dots: the writes that a client or a replica has seen.
#[derive(Clone, PartialEq, Eq, Default, Hash)]
pub struct CausalContext {
    vector: Vec<(Actor, u64)>,
    cloud: Vec<Dot>,
}

impl CausalContext {
    /// The empty set.
    pub const fn new() -> Self {
        Self { vector: Vec::new(), cloud: Vec::new() }
    }

    /// True if the set holds no dot.
    pub fn is_empty(&self) -> bool {
        self.vector.is_empty() && self.cloud.is_empty()
    }

    /// Number of entries: pairs in the vector and dots in the cloud.
    pub fn len(&self) -> usize {
        self.vector.len() + self.cloud.len()
    }

    /// Counter up to which the set holds every dot of `actor`; 0 for none.
    pub fn counter(&self, actor: Actor) -> u64 {
        self.vector.binary_search_by_key(&actor, |p| p.0).map_or(0, |at| self.vector[at].1)
    }

    /// All actors in the set, unsorted, some more than once.
    pub fn actors(&self) -> impl Iterator<Item = Actor> {
        self.vector.iter().map(|p| p.0).chain(self.cloud.iter().map(|d| d.actor))
    }

    /// Actors of `node` in the set, unsorted, some more than once.
    pub(crate) fn actors_of(&self, node: NodeId) -> impl Iterator<Item = Actor> {
        self.actors().filter(move |a| a.node == node)
    }

    /// Removes all dots of the actors for which `is_dropped` is true.
    pub(crate) fn drop_actors(&mut self, is_dropped: impl Fn(Actor) -> bool) {
        self.vector.retain(|pair| !is_dropped(pair.0));
        self.cloud.retain(|dot| !is_dropped(dot.actor));
    }

    /// Actor of `node` with the highest epoch in the set.
    pub(crate) fn latest_actor_of(&self, node: NodeId) -> Option<Actor> {
        self.actors_of(node).max()
    }

    /// Highest counter of `actor` in the set, whether or not there are gaps below it; 0 for none.
    pub fn highest(&self, actor: Actor) -> u64 {
        let above = self.cloud.iter().filter(|d| d.actor == actor).map(|d| d.counter).max();
        above.unwrap_or(0).max(self.counter(actor))
    }

    /// True if `dot` is in the set.
    pub fn contains(&self, dot: Dot) -> bool {
        dot.counter <= self.counter(dot.actor) || self.cloud.binary_search(&dot).is_ok()
    }

    /// True if every dot of `other` is in this set.
    pub fn covers(&self, other: &CausalContext) -> bool {
        let one_more = u64::from(mutant("context-covers-one-more"));
        other.vector.iter().all(|&(actor, counter)| self.counter(actor) + one_more >= counter)
            && other.cloud.iter().all(|&dot| self.contains(dot))
    }

    /// True if every dot of `actor` in `other` is in this set.
    pub(crate) fn covers_actor(&self, other: &CausalContext, actor: Actor) -> bool {
        let mut dots = other.cloud.iter().filter(|dot| dot.actor == actor);
        self.counter(actor) >= other.counter(actor) && dots.all(|&dot| self.contains(dot))
    }

    /// Adds one dot.
    pub fn add(&mut self, dot: Dot) {
        assert!(dot.counter > 0, "dots count from one: {dot:?}");
        if self.contains(dot) {
            return;
        }
        if let Err(at) = self.cloud.binary_search(&dot) {
            self.cloud.insert(at, dot);
        }
        self.compact();
    }

    /// Adds `dot` and all earlier dots of its actor.
    pub(crate) fn add_through(&mut self, dot: Dot) {
        assert!(dot.counter > 0, "dots count from one: {dot:?}");
        self.join(&Self { vector: vec![(dot.actor, dot.counter)], cloud: Vec::new() });
    }

    /// Adds every dot of `other`.
    pub fn join(&mut self, other: &CausalContext) {
        for &(actor, counter) in &other.vector {
            match self.vector.binary_search_by_key(&actor, |p| p.0) {
                Ok(at) => self.vector[at].1 = self.vector[at].1.max(counter),
                Err(at) => self.vector.insert(at, (actor, counter)),
            }
        }
        for &dot in &other.cloud {
            if let Err(at) = self.cloud.binary_search(&dot) {
                self.cloud.insert(at, dot);
            }
        }
        if !self.cloud.is_empty() {
            self.compact();
        }
    }

    /// Moves dots from the cloud to the vector where no gap is left between them. The cloud is
    /// sorted by (actor, counter), so one pass is enough.
    fn compact(&mut self) {
        let mut cloud = std::mem::take(&mut self.cloud);
        cloud.retain(|&dot| {
            let at = self.vector.binary_search_by_key(&dot.actor, |p| p.0);
            let reached = at.map_or(0, |at| self.vector[at].1);
            // Not `reached + 1`: in a forged vector `reached` may be the highest number there is.
            if dot.counter - 1 > reached && !mutant("gaps-between-dots-are-ignored") {
                return true;
            }
            match at {
                Ok(at) => self.vector[at].1 = reached.max(dot.counter),
                Err(at) => self.vector.insert(at, (dot.actor, dot.counter)),
            }
            false
        });
        self.cloud = cloud;
    }

    /// Appends the encoding. Equal sets have equal bytes.
    pub fn encode(&self, out: &mut impl Encode) {
        self.encode_with(out, encode_dot);
    }

    /// As [`encode`](Self::encode), in a third of the bytes where a node has many actors: each
    /// actor is written as the difference to the one before it.
    pub(crate) fn encode_short(&self, out: &mut impl Encode) {
        let mut last = Actor { node: NodeId(0), epoch: 0 };
        self.encode_with(out, |Dot { actor, counter }, out| {
            out.put_varint(actor.node.0.wrapping_sub(last.node.0));
            out.put_varint(actor.epoch.wrapping_sub(last.epoch_before(actor.node)));
            out.put_varint(counter);
            last = actor;
        });
    }

    fn encode_with<E: Encode>(&self, out: &mut E, mut put: impl FnMut(Dot, &mut E)) {
        out.put_varint(self.vector.len() as u64);
        for &(actor, counter) in &self.vector {
            put(Dot { actor, counter }, out);
        }
        out.put_varint(self.cloud.len() as u64);
        for dot in &self.cloud {
            put(*dot, out);
        }
    }

    /// Adds the set to a hash.
    pub fn hashed(&self, hash: WordHash) -> WordHash {
        let vector = self.vector.iter().map(|&(actor, counter)| Dot { actor, counter });
        let hashed = vector.fold(hash.with(self.vector.len() as u64), hash_dot);
        self.cloud.iter().copied().fold(hashed.with(self.cloud.len() as u64), hash_dot)
    }

    /// Reads a set from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if [`encode`](Self::encode) cannot have written these bytes.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Self::decode_with(from, 10, decode_dot)
    }

    /// Reads a set that [`encode_short`](Self::encode_short) wrote.
    ///
    /// # Errors
    /// As [`decode`](Self::decode).
    pub(crate) fn decode_short(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut last = Actor { node: NodeId(0), epoch: 0 };
        Self::decode_with(from, 3, |from| {
            let node = NodeId(last.node.0.wrapping_add(from.varint("node id")?));
            let epoch = last.epoch_before(node).wrapping_add(from.varint("epoch")?);
            last = Actor { node, epoch };
            Ok(Dot { actor: last, counter: decode_counter(from)? })
        })
    }

    /// `dot_bytes`: length of the shortest dot.
    fn decode_with(
        from: &mut Decoder<'_>,
        dot_bytes: usize,
        mut take: impl FnMut(&mut Decoder<'_>) -> Result<Dot, DecodeError>,
    ) -> Result<Self, DecodeError> {
        let pairs = from.count(dot_bytes, "version vector")?;
        let mut set = Self { vector: Vec::with_capacity(pairs), cloud: Vec::new() };
        for _ in 0..pairs {
            let Dot { actor, counter } = take(from)?;
            if set.vector.last().is_some_and(|last| last.0 >= actor) {
                return Err(DecodeError::Invalid("version vector"));
            }
            set.vector.push((actor, counter));
        }
        let dots = from.count(dot_bytes, "dots")?;
        for _ in 0..dots {
            let dot = take(from)?;
            let sorted = set.cloud.last().is_none_or(|last| *last < dot);
            if !sorted || dot.counter <= set.counter(dot.actor).saturating_add(1) {
                return Err(DecodeError::Invalid("dots"));
            }
            set.cloud.push(dot);
        }
        Ok(set)
    }
}

impl FromIterator<Dot> for CausalContext {
    fn from_iter<T: IntoIterator<Item = Dot>>(dots: T) -> Self {
        let mut set = Self::new();
        for dot in dots {
            set.add(dot);
        }
        set
    }
}

impl fmt::Debug for CausalContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{")?;
        for (at, (actor, counter)) in self.vector.iter().enumerate() {
            write!(f, "{}{actor:?}:{counter}", if at > 0 { " " } else { "" })?;
        }
        for dot in &self.cloud {
            write!(f, " +{dot:?}")?;
        }
        write!(f, "}}")
    }
}

/// Appends a dot.
pub fn encode_dot(dot: Dot, out: &mut impl Encode) {
    out.put_u64(dot.actor.node.0);
    out.put_varint(dot.actor.epoch);
    out.put_varint(dot.counter);
}

/// Adds a dot to a hash.
pub(crate) fn hash_dot(hash: WordHash, dot: Dot) -> WordHash {
    hash.with(dot.actor.node.0).with(dot.actor.epoch).with(dot.counter)
}

/// Reads a dot from the front of `from`.
///
/// # Errors
/// [`DecodeError`] if the bytes are damaged or the counter is zero.
pub fn decode_dot(from: &mut Decoder<'_>) -> Result<Dot, DecodeError> {
    let node = NodeId(from.u64("node id")?);
    let epoch = from.varint("epoch")?;
    Ok(Dot { actor: Actor { node, epoch }, counter: decode_counter(from)? })
}

fn decode_counter(from: &mut Decoder<'_>) -> Result<u64, DecodeError> {
    match from.varint("counter")? {
        0 => Err(DecodeError::Invalid("counter")),
        counter => Ok(counter),
    }
}
