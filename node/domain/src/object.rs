//! Objects: what a replica holds for a key.
//!
//! Two clients may write one key at the same time. Neither write may get lost, so an [`Object`] can
//! hold several values, its *siblings*. Each has the dot of its write. The object's causal context
//! holds every dot that the object has seen. A dot in the context without a sibling was replaced.
//!
//! That is all that a merge needs. A sibling that only one side has is either new to the other
//! side, or was replaced there. The other side's context tells which:
//!
//! ```text
//! one side    siblings {A1}    context {A1}
//! other side  siblings {B1}    context {A1, B1}      B1 replaced A1
//! merged      siblings {B1}    context {A1, B1}
//!
//! keep a sibling   if both sides have it,
//!                  or one side has it and the other side's context does not hold its dot
//! context          the union
//! ```
//!
//! Merge is commutative, associative and idempotent (property tests). So replicas that have seen
//! the same writes are byte-equal, in whatever order the writes came.
//!
//! Invariants: siblings are sorted by dot, no two share one, and the context holds the dot of each.
//!
//! Source: Bieniusa et al., "An Optimized Conflict-free Replicated Set" (2012), applied to dotted
//! version vectors.

mod adoption;
pub mod lifetime;
pub mod lww;
pub mod pruning;
pub mod register;
pub mod renewal;

use std::collections::BTreeMap;

use bytes::Bytes;

use super::causality::{CausalContext, Dot, decode_dot, encode_dot, hash_dot};
use super::codec::{DecodeError, Decoder, Encode};
use super::hash::WordHash;
use super::register::Register;
use pruning::Protected;
use starling_runtime::mutant;

/// What a write stored.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum Content {
    /// A JSON document, byte for byte as the client sent it.
    Value(Bytes),
    /// Deleted.
    Tombstone,
}

impl Content {
    /// Length of the value in bytes; 0 for a tombstone.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Value(bytes) => bytes.len(),
            Self::Tombstone => 0,
        }
    }

    /// Number that stands for the value in the simulator's trace; 0 for a tombstone.
    pub fn word(&self) -> u64 {
        match self {
            Self::Value(bytes) => WordHash::default().with_bytes(bytes).finish(),
            Self::Tombstone => 0,
        }
    }
}

/// A value or a tombstone that no other write has replaced.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Sibling {
    /// Name of the write.
    pub dot: Dot,
    /// What it stored.
    pub content: Content,
    /// Wall clock of the coordinator at the write, in Unix milliseconds. Shown to clients. Compared
    /// only where the last write wins ([`lww`]).
    pub written_at_ms: u64,
    /// Time from which on reads hide the value, in Unix milliseconds; `None`: never.
    pub expires_at_ms: Option<u64>,
}

impl Sibling {
    /// Value that a reader sees at `now_ms`; `None` for a tombstone or an expired value.
    pub fn visible(&self, now_ms: u64) -> Option<&Bytes> {
        match &self.content {
            Content::Value(bytes) if mutant("expired-values-are-shown") => Some(bytes),
            Content::Value(bytes) if self.expires_at_ms.is_none_or(|at| now_ms < at) => Some(bytes),
            Content::Value(_) | Content::Tombstone => None,
        }
    }

    /// True if reads show it longer than `other`.
    fn outlives(&self, other: &Self) -> bool {
        let end_ms = |sibling: &Self| sibling.expires_at_ms.unwrap_or(u64::MAX);
        end_ms(self) > end_ms(other)
    }

    /// Upper bound for the length of the encoding, in bytes.
    pub fn size_bytes(&self) -> usize {
        DOT_BYTES + 1 + 3 * 10 + self.content.size_bytes()
    }
}

/// Most bytes of an encoded dot: a node id and two varints of up to 10 bytes.
pub const DOT_BYTES: usize = 28;

/// Siblings of a key, and the causal context of all writes that the key has seen.
#[derive(Clone, PartialEq, Eq, Default, Debug, Hash)]
pub struct Object {
    context: CausalContext,
    siblings: Vec<Sibling>,
    /// Old actors that are not pruned yet, sorted: see [`pruning`].
    protected: Vec<Protected>,
    /// Stamp of the latest [`renewal`] of each sibling that had one.
    renewals: BTreeMap<Dot, u64>,
    /// The acceptor's state of a key in a linearizable bucket.
    register: Option<Box<Register>>,
}

/// Format of an encoded object: its first byte.
const FORMAT: u8 = 1;
/// Format of an object with protected actors, which follow its siblings.
const FORMAT_PROTECTED: u8 = 2;
/// Format of a register, whose acceptor state follows its siblings.
const FORMAT_REGISTER: u8 = 3;
/// Flag of a sibling: a value follows. Not set for a tombstone.
const HAS_VALUE: u8 = 1;
/// Flag of a sibling: an expiry follows.
const EXPIRES: u8 = 2;
/// Flag of a value that expires: the stamp of a renewal follows the expiry.
const RENEWED: u8 = 4;

impl Object {
    /// Creates an object that has seen no write.
    pub const fn new() -> Self {
        Self {
            context: CausalContext::new(),
            siblings: Vec::new(),
            protected: Vec::new(),
            renewals: BTreeMap::new(),
            register: None,
        }
    }

    /// True if the object has seen no write.
    pub fn is_empty(&self) -> bool {
        self.context.is_empty() && self.register.is_none()
    }

    /// Every dot that the object has seen, replaced or not.
    pub fn context(&self) -> &CausalContext {
        &self.context
    }

    /// All siblings, sorted by dot.
    pub fn siblings(&self) -> &[Sibling] {
        &self.siblings
    }

    /// Time from which on the object is collectable, in Unix milliseconds: when its last value
    /// expires, or 0 if all siblings are tombstones. `None`: never.
    pub fn collectable_at_ms(&self) -> Option<u64> {
        if self.siblings.is_empty() && self.is_register() && mutant("promises-stay-for-ever") {
            return None;
        }
        let hidden_at_ms = |sibling: &Sibling| match &sibling.content {
            Content::Tombstone => Some(0),
            Content::Value(_) if mutant("removed-before-it-expires") => {
                sibling.expires_at_ms.and(Some(0))
            }
            Content::Value(_) => sibling.expires_at_ms,
        };
        self.siblings.iter().map(hidden_at_ms).try_fold(0, |latest, at| Some(latest.max(at?)))
    }

    /// True if one of its values has an expiry.
    pub fn expires(&self) -> bool {
        self.siblings.iter().any(|sibling| sibling.expires_at_ms.is_some())
    }

    /// Dots of all tombstones.
    pub fn tombstones(&self) -> CausalContext {
        let tombstones = self.siblings.iter().filter(|s| s.content == Content::Tombstone);
        tombstones.map(|tombstone| tombstone.dot).collect()
    }

    /// Adds the write `new`. It replaces exactly the siblings in `seen`, the context of the client.
    /// Returns the client's new context: what it had seen, and its own write.
    ///
    /// # Panics
    /// If the dot was seen before: a dot names one write, ever.
    pub fn write(&mut self, seen: &CausalContext, new: Sibling) -> CausalContext {
        let dot = new.dot;
        assert!(!self.context.contains(dot), "dot {dot:?} minted twice");
        assert!(!seen.contains(dot), "dot {dot:?} was seen before it was minted");
        self.retain(|s| !seen.contains(s.dot) || mutant("write-ignores-its-context"));
        self.insert(new);
        self.context.join(seen);
        self.context.add(dot);
        self.check();
        if self.siblings.len() == 1 || mutant("write-returns-too-much-context") {
            // All other writes were replaced, so the client cannot replace an unread value with
            // this context. It is shorter than the exact one.
            return self.context.clone();
        }
        let mut known = seen.clone();
        known.add(dot);
        known
    }

    /// Merges `other` into `self`. Returns true if `self` changed.
    pub fn merge(&mut self, other: &Object) -> bool {
        if self == other {
            return false;
        }
        if self.is_register() || other.is_register() {
            return self.merge_register(other);
        }
        if self.is_empty() {
            self.clone_from(other);
            return true;
        }
        let has_changed = self.join_protected(other);
        if self.context.covers(&other.context) && !self.has_sibling_replaced_in(other) {
            return self.join_renewals(other) || has_changed;
        }
        let keeps_all = mutant("merge-keeps-replaced-values");
        let is_kept =
            |s: &Sibling| !other.context.contains(s.dot) || other.sibling(s.dot).is_some();
        self.retain(|sibling| keeps_all || is_kept(sibling));
        for sibling in &other.siblings {
            let actor = sibling.dot.actor;
            let knows_actor =
                self.context.counter(actor) > 0 && mutant("merge-compares-only-actors");
            if !self.context.contains(sibling.dot) && !knows_actor {
                self.insert(sibling.clone());
            }
        }
        self.join_renewals(other);
        self.context.join(&other.context);
        self.check();
        true
    }

    /// What a reader sees at `now_ms` (Unix milliseconds): each different value, and `None` for a
    /// tombstone. Expired values are left out. Equal values are shown once, since the retry of a
    /// client may have stored one twice: the one that lives longest stands for them.
    pub fn shown(&self, now_ms: u64) -> Vec<(&Sibling, Option<&Bytes>)> {
        let mut shown: Vec<(&Sibling, Option<&Bytes>)> = Vec::new();
        for sibling in &self.siblings {
            let value = sibling.visible(now_ms);
            let expired = value.is_none() && sibling.content != Content::Tombstone;
            match shown.iter_mut().find(|(_, other)| *other == value) {
                _ if expired => {}
                Some((same, _)) if sibling.outlives(same) => *same = sibling,
                Some(_) => {}
                None => shown.push((sibling, value)),
            }
        }
        shown
    }

    /// Sibling with this dot; `None` if there is none.
    pub fn sibling(&self, dot: Dot) -> Option<&Sibling> {
        self.siblings.binary_search_by_key(&dot, |s| s.dot).ok().map(|at| &self.siblings[at])
    }

    /// True if a sibling of `self` was replaced in `other`.
    fn has_sibling_replaced_in(&self, other: &Object) -> bool {
        let is_replaced =
            |s: &Sibling| other.context.contains(s.dot) && other.sibling(s.dot).is_none();
        self.siblings.iter().any(is_replaced)
    }

    /// Drops the siblings that `keep` rejects, with their renewals.
    fn retain(&mut self, keep: impl Fn(&Sibling) -> bool) {
        self.siblings.retain(keep);
        self.renewals.retain(|dot, _| self.siblings.iter().any(|sibling| sibling.dot == *dot));
    }

    fn insert(&mut self, sibling: Sibling) {
        if let Err(at) = self.siblings.binary_search_by_key(&sibling.dot, |s| s.dot) {
            self.siblings.insert(at, sibling);
        }
    }

    fn check(&self) {
        assert!(self.siblings.windows(2).all(|w| w[0].dot < w[1].dot), "unsorted {self:?}");
        assert!(
            self.siblings.iter().all(|s| self.context.contains(s.dot)),
            "sibling unknown to its context: {self:?}"
        );
    }

    /// Upper bound for the length of the encoding, in bytes.
    pub fn size_bytes(&self) -> usize {
        const HEAD: usize = 1 + 3 * 10;
        let siblings: usize = self.siblings.iter().map(Sibling::size_bytes).sum();
        let protected = match self.protected.len() {
            0 => 0,
            count => 10 + DOT_BYTES * count,
        };
        let more = 10 * self.renewals.len() + usize::from(self.is_register()) * Register::BYTES_MAX;
        HEAD + DOT_BYTES * self.context.len() + siblings + protected + more
    }

    /// Appends the encoding. Equal objects have equal bytes.
    pub fn encode(&self, out: &mut impl Encode) {
        let plain = if self.protected.is_empty() { FORMAT } else { FORMAT_PROTECTED };
        out.put_u8(if self.is_register() { FORMAT_REGISTER } else { plain });
        self.context.encode(out);
        out.put_varint(self.siblings.len() as u64);
        for sibling in &self.siblings {
            encode_dot(sibling.dot, out);
            out.put_varint(sibling.written_at_ms);
            let (value, kind) = match &sibling.content {
                Content::Value(bytes) => (Some(bytes), HAS_VALUE),
                Content::Tombstone => (None, 0),
            };
            let stamp = self.renewals.get(&sibling.dot);
            let kind = kind | if stamp.is_some() { RENEWED } else { 0 };
            out.put_u8(kind | if sibling.expires_at_ms.is_some() { EXPIRES } else { 0 });
            if let Some(at) = sibling.expires_at_ms {
                out.put_varint(at);
            }
            if let Some(stamp) = stamp {
                out.put_varint(*stamp);
            }
            if let Some(bytes) = value {
                out.put_block(bytes);
            }
        }
        if let Some(register) = &self.register {
            register.encode(out);
        } else if !self.protected.is_empty() {
            Protected::encode_all(&self.protected, out);
        }
    }

    /// [Hash](super::hash) that tells this object from others of its key.
    ///
    /// It covers the context, the dots of the siblings, their renewals and the protected actors,
    /// but not the values: a dot names one write, so equal dots mean equal values. Two different
    /// objects have the same digest by chance only, one pair in 2^64.
    pub fn digest(&self) -> u64 {
        let nothing = CausalContext::new();
        let context = if mutant("digest-leaves-context-out") { &nothing } else { &self.context };
        let hash = context.hashed(WordHash::default()).with(self.siblings.len() as u64);
        let hash = self.siblings.iter().map(|sibling| sibling.dot).fold(hash, hash_dot);
        let hash = self.hash_register(self.hash_renewals(hash));
        self.protected.iter().fold(hash, |hash, protected| protected.hashed(hash)).finish()
    }

    /// Returns the encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.size_bytes());
        self.encode(&mut bytes);
        bytes
    }

    /// Decodes an object that fills `bytes` completely.
    ///
    /// # Errors
    /// As [`decode`](Self::decode).
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(bytes);
        let object = Self::decode(&mut from)?;
        from.finish().map(|()| object)
    }

    /// Reads an object from the front of `from`. Copies the values, so that a stored object does
    /// not keep the input buffer alive.
    ///
    /// # Errors
    /// [`DecodeError`] if [`encode`](Self::encode) cannot have written these bytes.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let format = from.u8("object format")?;
        if !matches!(format, FORMAT | FORMAT_PROTECTED | FORMAT_REGISTER) {
            return Err(DecodeError::Invalid("object format"));
        }
        let context = CausalContext::decode(from)?;
        let count = from.count(12, "siblings")?;
        let mut siblings: Vec<Sibling> = Vec::with_capacity(count);
        let mut renewals = BTreeMap::new();
        for _ in 0..count {
            let (sibling, stamp) = decode_sibling(from)?;
            renewals.extend(stamp.map(|stamp| (sibling.dot, stamp)));
            let sorted = siblings.last().is_none_or(|last| last.dot < sibling.dot);
            if !sorted || !context.contains(sibling.dot) {
                return Err(DecodeError::Invalid("siblings"));
            }
            siblings.push(sibling);
        }
        let protected = match format {
            FORMAT_PROTECTED => Protected::decode_all(from, &context)?,
            _ => Vec::new(),
        };
        let register = (format == FORMAT_REGISTER).then(|| Register::decode(from)).transpose()?;
        Ok(Self { context, siblings, protected, renewals, register: register.map(Box::new) })
    }
}

/// Reads a sibling, and the stamp of its renewal if it had one.
fn decode_sibling(from: &mut Decoder<'_>) -> Result<(Sibling, Option<u64>), DecodeError> {
    let dot = decode_dot(from)?;
    let written_at_ms = from.varint("write time")?;
    let kind = from.u8("content")?;
    let is_renewed = kind == HAS_VALUE | EXPIRES | RENEWED;
    if kind & !(HAS_VALUE | EXPIRES) != 0 && !is_renewed {
        return Err(DecodeError::Invalid("content"));
    }
    let expires_at_ms = if kind & EXPIRES != 0 { Some(from.varint("expiry")?) } else { None };
    let stamp = if is_renewed { Some(from.varint("renewal")?) } else { None };
    if stamp == Some(0) {
        return Err(DecodeError::Invalid("renewal"));
    }
    let content = if kind & HAS_VALUE != 0 {
        Content::Value(from.owned_block("value")?)
    } else {
        Content::Tombstone
    };
    Ok((Sibling { dot, content, written_at_ms, expires_at_ms }, stamp))
}
