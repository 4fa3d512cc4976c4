//! Decides what a restore does with one key, and builds the object that it writes.
//!
//! | in the backup | in the cluster | outcome |
//! |---|---|---|
//! | 1, 2 | nothing, deleted or expired | 1 and 2 are written, in one object |
//! | 1, 2 | 1, 2 | unchanged |
//! | 1, 2 | 1, or 3 | kept: a client wrote that |
//!
//! A restore never replaces a write that it has not read. Its context covers only the tombstones
//! and expired values that it read. Where the last write wins, it keeps the value's old stamp, or
//! takes the lowest one that beats those. So a concurrent write wins, which it would not against a
//! PUT with the current time.
//!
//! Restored values get new dots, since a tombstone may cover the old ones.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::causality::{Actor, Dot};
use super::object::{Content, Object, Sibling};
use super::policy::Policy;

/// A sibling as a backup holds it: without its dot. Times are Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Saved {
    #[doc(hidden)]
    pub content: Content,
    #[doc(hidden)]
    pub written_at_ms: u64,
    /// `None`: never.
    #[doc(hidden)]
    pub expires_at_ms: Option<u64>,
}

/// What a restore does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[doc(hidden)]
pub enum Outcome {
    /// The key has no value, and gets those of the backup.
    Written,
    /// The key has the values of the backup.
    Unchanged,
    /// All values in the backup have expired.
    Expired,
    /// The key has other values or another expiry, and keeps them.
    Kept,
    /// The backup has several values, and the bucket can hold only one. Nothing is written.
    NeedsSiblings,
}

/// Returns the outcome for a key that holds `current`, and the object that replicas must hold for
/// it to be true. `actor` must never have written this key.
#[doc(hidden)]
pub fn plan(
    saved: &[Saved],
    current: &Object,
    policy: Policy,
    actor: Actor,
    now_ms: u64,
) -> (Outcome, Option<Object>) {
    let mut restored = current.clone();
    let live = saved.iter().filter(|saved| saved.expires_at_ms.is_none_or(|at| now_ms < at));
    let lowest_ms = match policy {
        Policy::Siblings => 0,
        Policy::LastWrite => current.newest_ms().saturating_add(1),
    };
    for (counter, saved) in (1..).zip(live.clone()) {
        let sibling = Sibling {
            dot: Dot { actor, counter },
            content: saved.content.clone(),
            written_at_ms: saved.written_at_ms.min(now_ms).max(lowest_ms),
            expires_at_ms: saved.expires_at_ms,
        };
        restored.write(current.context(), sibling);
    }
    if live.clone().all(|saved| saved.content == Content::Tombstone) {
        return (Outcome::Expired, None);
    }
    let there = values(current, now_ms);
    if there == values(&restored, now_ms) {
        // An earlier attempt may have reached one replica only, so it is replicated again.
        (Outcome::Unchanged, Some(current.clone()))
    } else if !there.is_empty() {
        (Outcome::Kept, None)
    } else if policy == Policy::LastWrite && restored.siblings().len() > 1 {
        (Outcome::NeedsSiblings, None)
    } else {
        (Outcome::Written, Some(restored))
    }
}

/// Returns the visible values with their expiry, sorted.
fn values(object: &Object, now_ms: u64) -> Vec<(&Bytes, Option<u64>)> {
    let shown = object.shown(now_ms).into_iter();
    let mut values: Vec<_> =
        shown.filter_map(|(sibling, value)| Some((value?, sibling.expires_at_ms))).collect();
    values.sort_unstable();
    values
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::NodeId;

    const NOW_MS: u64 = 1_000;
    const RESTORER: Actor = Actor { node: NodeId(9), epoch: 1 };

    fn value(text: &'static str) -> Content {
        Content::Value(text.into())
    }

    fn saved(text: &'static str) -> Saved {
        Saved { content: value(text), written_at_ms: 100, expires_at_ms: None }
    }

    /// Returns `object` after a client has replaced all that it holds.
    fn replaced(object: &Object, content: Content, at_ms: u64) -> Object {
        let dot = Dot { actor: Actor { node: NodeId(1), epoch: at_ms }, counter: 1 };
        let mut after = object.clone();
        let sibling = Sibling { dot, content, written_at_ms: at_ms, expires_at_ms: None };
        after.write(object.context(), sibling);
        after
    }

    fn texts(object: &Object) -> Vec<Bytes> {
        values(object, NOW_MS).into_iter().map(|(value, _)| value.clone()).collect()
    }

    #[test]
    fn only_a_key_without_a_value_is_written() {
        let empty = Object::new();
        let one = replaced(&empty, value("1"), 100);
        let deleted = replaced(&one, Content::Tombstone, 200);
        let until = |at_ms| Saved { expires_at_ms: Some(at_ms), ..saved("1") };
        let both = vec![saved("1"), saved("2")];
        for (saved, current, policy, expected) in [
            (both.clone(), &empty, Policy::Siblings, Outcome::Written),
            (both.clone(), &deleted, Policy::Siblings, Outcome::Written),
            (both.clone(), &one, Policy::Siblings, Outcome::Kept),
            (both, &empty, Policy::LastWrite, Outcome::NeedsSiblings),
            (vec![saved("1")], &one, Policy::LastWrite, Outcome::Unchanged),
            (vec![until(NOW_MS + 1)], &one, Policy::Siblings, Outcome::Kept),
            (vec![until(NOW_MS)], &empty, Policy::Siblings, Outcome::Expired),
        ] {
            let (outcome, _) = plan(&saved, current, policy, RESTORER, NOW_MS);
            assert_eq!(outcome, expected, "{saved:?} on {current:?}");
        }
    }

    #[test]
    fn restore_beats_the_delete_but_not_a_write_that_it_did_not_read() {
        let deleted = replaced(&Object::new(), Content::Tombstone, 200);
        let newer = replaced(&deleted, value("2"), 300);
        for (policy, expected) in [(Policy::LastWrite, &["2"][..]), (Policy::Siblings, &["1", "2"])]
        {
            let mut restored = plan(&[saved("1")], &deleted, policy, RESTORER, NOW_MS).1.unwrap();
            restored.merge_under(policy, &deleted);
            assert_eq!(texts(&restored), ["1"]);
            assert_eq!(restored.siblings().len(), 1);
            restored.merge_under(policy, &newer);
            assert_eq!(texts(&restored), expected);
        }
    }
}
