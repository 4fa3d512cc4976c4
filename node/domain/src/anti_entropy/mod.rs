//! Anti-entropy: two home replicas find out which keys differ between them, and merge those.
//!
//! A replica that was down has missed writes, and no client may read those keys for months. So
//! replicas compare their partitions in the background. To send all keys would cost too much.
//! Instead, each replica keeps a hash tree (Merkle tree) for each partition, and two replicas
//! compare the trees from the root down:
//!
//! ```text
//!            root                     equal?  done: one request compares many partitions
//!          /      \
//!      nodes      nodes               128 hashes for each node that differs
//!      /   \      /   \
//!   leaf  leaf  leaf  leaf            list the keys of the leaves that differ
//!                 │
//!           key, digest of its object     send the objects that differ, and only those
//! ```
//!
//! A leaf is an arc of tokens, so its keys lie next to each other on disk. Its hash is the XOR of
//! the [digests](digest) of its keys, and a node's hash is the XOR of its leaves. So a write
//! changes the tree without reading anything: it XORs the old digest out and the new one in.
//!
//! - [`tree`]: the tree of one partition.
//! - [`partition_tree`]: keeps that tree right while a scan builds it and writes change the data.
//! - [`exchange`]: the side of an exchange that asks. [`answering`]: the side that answers.
//!   [`message`]: what they send.
//! - [`schedule`]: which partitions are compared with which replica, and when.
//! - [`verification`]: what happens to keys that only an unverified copy holds.
//!
//! How fast exchanges run is up to the [`throttle`](super::throttle).
//!
//! Invariants: equal data gives equal trees, in whatever order it was written. Different data gives
//! equal trees by chance only, once in 2^64. Trees only tell where to look. The objects that are
//! sent follow from key lists, which are read from the data, and are merged like any write. So a
//! wrong tree costs work or time, never a value.
//!
//! Sources: Merkle, "A Digital Signature Based on a Conventional Encryption Function" (1987);
//! `DeCandia` et al., "Dynamo" (2007), 4.7; Bellare and Micciancio, "A New Paradigm for
//! Collision-Free Hashing: Incrementality at Reduced Cost" (1997), for the XOR of digests. They
//! also say that XOR is not safe if an attacker chooses the inputs. Here a digest covers dots,
//! which clients do not choose.

pub mod answering;
pub mod exchange;
pub mod message;
pub mod partition_tree;
pub mod partners;
mod region;
pub mod schedule;
pub mod tree;
pub mod verification;

#[cfg(test)]
mod tests;

use super::hash::WordHash;
use super::key::{Key, Token};
use super::object::Object;

/// Digest of a key and its object: what they add to a tree.
pub fn digest(key: &Key, object: &Object) -> u64 {
    digest_of(key, object.digest())
}

/// [Digest](digest) of a key whose object has the digest `object_digest`.
pub fn digest_of(key: &Key, object_digest: u64) -> u64 {
    mix(name_of(key), object_digest)
}

/// Hash of the key's name. The token is not enough: keys with the same `{tag}` share it.
fn name_of(key: &Key) -> u64 {
    WordHash::default().with_bytes(key.raw()).finish()
}

/// [Digest](digest_of) of the key with this [name](name_of).
fn mix(name: u64, object_digest: u64) -> u64 {
    WordHash::default().with(name).with(object_digest).finish()
}

/// Range of tokens of a partition, and the places of tree nodes in it. Holds 2^`bits` tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionRange {
    first: Token,
    bits: u32,
}

impl PartitionRange {
    /// Creates the range from `first` to `last`, both included.
    ///
    /// # Panics
    /// If this is not a partition: its length is a power of two, at least
    /// 2^`LEVEL_MAX`, and `first` is a multiple of it.
    pub fn new(first: Token, last: Token) -> Self {
        let bits = (last.0 - first.0).count_ones();
        let low = u64::MAX.checked_shr(64 - bits).unwrap_or(0);
        assert!(bits >= u32::from(tree::LEVEL_MAX), "{first} to {last} is too short");
        assert!(first.0 & low == 0 && first.0 | low == last.0, "{first} to {last} is no partition");
        Self { first, bits }
    }

    /// First and last token.
    pub fn tokens(&self) -> (Token, Token) {
        (self.first, Token(self.first.0 | u64::MAX.checked_shr(64 - self.bits).unwrap_or(0)))
    }

    /// Tree node of `level` to which `token` belongs.
    pub fn node_of(&self, token: Token, level: u8) -> u32 {
        let inside = token.0 - self.first.0;
        inside.checked_shr(self.bits - u32::from(level)).unwrap_or(0) as u32
    }

    /// First and last token that belong to the nodes `first` to `last` of `level`.
    pub(crate) fn tokens_of(&self, level: u8, first: u32, last: u32) -> (Token, Token) {
        let shift = self.bits - u32::from(level);
        let start = |node: u32| self.first.0 | u64::from(node).checked_shl(shift).unwrap_or(0);
        let width_minus_one = u64::MAX.checked_shr(64 - shift).unwrap_or(0);
        (Token(start(first)), Token(start(last) | width_minus_one))
    }
}
