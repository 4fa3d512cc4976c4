//! Renewals: a new expiry for a value that keeps its dot.
//!
//! A keep-alive must not be a write. A write has a new dot, which the context of a concurrent
//! DELETE does not cover, so the value would survive the DELETE. A renewal changes only the expiry
//! of a sibling. Its dot and its [`lww`](super::lww) stamp stay, so whatever replaces the value
//! replaces all its renewals, past and future:
//!
//! ```text
//! n1, PATCH    siblings {A1, until 600}    context {A1}
//! n2, DELETE   siblings {B1, tombstone}    context {A1, B1}
//! merged       siblings {B1, tombstone}    context {A1, B1}
//! ```
//!
//! The expiry of each sibling is a last-write-wins register. Merge keeps the higher pair of
//! (stamp, expiry); a value that was never renewed has stamp 0. A stamp is a hybrid logical clock:
//! the wall clock, raised above every renewal of the key that the node has read. So the later
//! renewal wins, even if it shortens the lifetime. Renewals never decide which siblings a merge
//! keeps, so merge stays commutative, associative and idempotent.
//!
//! # Tokens
//!
//! Reads with `after` and `wait` compare contexts. So the context holds the key's highest stamp, as
//! the counter of the reserved actor `CLOCK`: one entry, however many nodes renew the key.
//!
//! The entry does not say which sibling was renewed. If two siblings were renewed on two sides of a
//! partition, a context can cover a renewal that its object lacks. A read with `after` may then
//! show the older expiry. Anti-entropy does not rely on the entry (`mentions_renewals`).

use super::Object;
use crate::causality::{Actor, CausalContext, Dot, NodeId, hash_dot};
use crate::hash::WordHash;
use starling_runtime::mutant;

/// The actor whose counter is the highest stamp. No process mints under it: epochs follow the
/// clock.
pub(super) const CLOCK: Actor = Actor { node: NodeId(0), epoch: 0 };

/// Low bits of a stamp, which tell the renewals of one millisecond apart.
const TIEBREAK_BITS: u32 = u16::BITS;

/// The latest time that a clock or a context can give a stamp: about the year 4200. It leaves room
/// for higher stamps after a forged token.
const TIME_MS_MAX: u64 = 1 << 46;

/// A new expiry for the values of a key.
#[derive(Clone, Copy, Debug)]
pub struct Renewal {
    /// The new expiry, in Unix milliseconds.
    pub expires_at_ms: u64,
    /// The wall clock of the node, in Unix milliseconds.
    pub now_ms: u64,
    /// Any number that is likely to differ between concurrent requests.
    pub tiebreak: u16,
}

/// True if `context` has seen a renewal. Covering it does not prove that an object is up to date.
pub(crate) fn mentions_renewals(context: &CausalContext) -> bool {
    context.counter(CLOCK) > 0
}

impl Object {
    /// Renews the values that are visible now. Expired values stay expired.
    pub fn renew(&mut self, renewal: Renewal) {
        let Renewal { expires_at_ms, now_ms, tiebreak } = renewal;
        let next_ms = |stamp: u64| (stamp >> TIEBREAK_BITS) + 1;
        let time_ms = now_ms.max(next_ms(self.context.counter(CLOCK))).min(TIME_MS_MAX);
        let time_ms = self.renewals.values().copied().map(next_ms).fold(time_ms, u64::max);
        let time_ms = if mutant("renewal-trusts-its-clock") { now_ms } else { time_ms };
        let stamp = time_ms.saturating_mul(1 << TIEBREAK_BITS) | u64::from(tiebreak);
        let visible_ms = if mutant("renewal-revives-expired-values") { 0 } else { now_ms };
        for sibling in self.siblings.iter_mut().filter(|s| s.visible(visible_ms).is_some()) {
            sibling.expires_at_ms = Some(expires_at_ms);
            self.renewals.insert(sibling.dot, stamp);
            self.context.add_through(Dot { actor: CLOCK, counter: stamp });
        }
    }

    /// True if a sibling was renewed.
    pub fn is_renewed(&self) -> bool {
        !self.renewals.is_empty()
    }

    /// Takes the later renewals of the siblings that `other` has too, and nothing else of it. True
    /// if there was one.
    pub(crate) fn adopt_renewals(&mut self, other: &Object) -> bool {
        let has_changed = self.join_renewals(other);
        if let Some(&counter) = self.renewals.values().max().filter(|_| has_changed) {
            self.context.add_through(Dot { actor: CLOCK, counter });
        }
        has_changed
    }

    /// Takes the later renewals of `other`, once the siblings are merged. True if there was one.
    pub(super) fn join_renewals(&mut self, other: &Object) -> bool {
        let mut has_changed = false;
        for (&dot, &stamp) in &other.renewals {
            let own = self.siblings.iter_mut().find(|sibling| sibling.dot == dot);
            let (Some(own), Some(theirs)) = (own, other.sibling(dot)) else { continue };
            let own_stamp = self.renewals.get(&dot).copied().unwrap_or(0);
            let is_later = if mutant("longest-lifetime-wins") {
                (theirs.expires_at_ms, stamp) > (own.expires_at_ms, own_stamp)
            } else {
                (stamp, theirs.expires_at_ms) > (own_stamp, own.expires_at_ms)
            };
            if is_later {
                own.clone_from(theirs);
                self.renewals.insert(dot, stamp);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Adds the renewals to a hash. Without any, the hash stays as it is.
    pub(super) fn hash_renewals(&self, hash: WordHash) -> WordHash {
        self.renewals.iter().fold(hash, |hash, (&dot, &stamp)| {
            let expiry = self.sibling(dot).and_then(|sibling| sibling.expires_at_ms);
            hash_dot(hash, dot).with(stamp).with(expiry.unwrap_or(0))
        })
    }
}

#[cfg(test)]
mod tests;
