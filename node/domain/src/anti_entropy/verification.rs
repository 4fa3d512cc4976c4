//! What happens to keys that only an unverified copy holds.
//!
//! A folder that was rolled back, restored or damaged may hold an old value whose tombstone was
//! [collected](crate::tombstones) in the meantime. It may also hold the last copy of a
//! value that the others have lost. Their *collection watermarks* tell which it is:
//!
//! ```text
//! replica 1   restored from an old backup: k = "old"      unverified
//! replica 2   k was deleted, its tombstone collected      verified
//! replica 3   k was deleted, its tombstone collected      verified
//!             ─▶ no verified copy holds "old", and a watermark covers it: replica 1 drops it
//! ```
//!
//! The rules:
//!
//! - An unverified copy sends nothing that it held before. In an exchange it takes everything that
//!   the other side has, and sets aside the keys that the other side has not seen.
//! - Those keys are *reconciled* before the exchange ends, and so before the copy is verified. The
//!   node asks all other live home replicas for them. It keeps what one of them holds, and leaves
//!   it to that one to send it to the others. Of the rest, it quarantines what the watermark of a
//!   verified copy covers. All else was never collected: it is kept and sent.
//! - Writes *since* the copy became unverified are safe: this node minted them, or got them from
//!   the node that minted them, from a verified copy, or as a hint. They are also stored beside the
//!   copy, as a hint for the copy itself, each with the context of its client. So they survive a
//!   restart, and other replicas learn what each of them replaced. They are removed once the copy
//!   is verified.
//! - Another replica may be unverified too. Then it answers with the writes since, and what it does
//!   not answer proves nothing. If all are unverified (a new cluster, or all folders were
//!   restored), every value counts.
//!
//! # No acked write is lost
//!
//! This holds while fewer than W replicas have lost data. The coordinator of the write has it, as
//! its own copy or as a hint, and so has another of the W replicas that acked. This copy has lost
//! data, so the value that it drops might as well have been lost. What it acked while it was
//! unverified is kept.

use crate::causality::Actor;
use crate::object::{Object, Sibling, register};
use crate::policy::Policy;
use crate::tombstones::watermark::Watermark;
use starling_runtime::mutant;

/// What another live home replica holds of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCopy {
    /// Its copy is unverified: `object` holds only the writes since, and `None` proves nothing.
    pub unverified: bool,
    /// Its object; `None`: it holds none.
    pub object: Option<Object>,
}

/// Result of [`reconcile`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reconciled {
    /// New object of this copy; empty: the key is removed.
    pub keep: Object,
    /// Object to send to the other home replicas; empty: there is nothing to send.
    pub send: Object,
}

/// Decides what this unverified copy keeps of a key, if any value that a verified copy lacks may
/// have been deleted.
///
/// `own`: all that it holds. `others`: what all other live home replicas hold. `written_since`:
/// what was written here since the copy became unverified.
pub fn reconcile(
    policy: Policy,
    own: &Object,
    others: &[PeerCopy],
    written_since: Option<&Object>,
) -> Reconciled {
    let merged_with_others = |start: &Object| {
        let mut merged = start.clone();
        for object in others.iter().filter_map(|other| other.object.as_ref()) {
            merged.merge_under(policy, object);
        }
        merged
    };
    if others.iter().all(|other| other.unverified) || mutant("unverified-copy-spreads-old-values") {
        // No copy can prove that a value was deleted, so every value counts.
        let keep = merged_with_others(own);
        return Reconciled { send: keep.clone(), keep };
    }
    let mut send = written_since.cloned().unwrap_or_default();
    // The engine has merged these writes without the policy.
    send.merge_under(policy, &Object::default());
    Reconciled { keep: merged_with_others(&send), send }
}

/// Like [`reconcile`], but drops a value only on evidence of its delete. `collected`: the
/// watermarks of the verified ones among `others`, joined.
pub fn reconcile_under(
    collected: &Watermark,
    policy: Policy,
    own: &Object,
    others: &[PeerCopy],
    written_since: Option<&Object>,
) -> Reconciled {
    let mut reconciled = reconcile(policy, own, others, written_since);
    if own.is_register() {
        let is_deleted = collected.covers(register::actor_of(own.version()));
        if !is_deleted && reconciled.keep.merge(own) {
            reconciled.send = reconciled.keep.clone();
        }
        return reconciled;
    }
    let known = &reconciled.keep;
    let only_here = own.siblings().iter().filter(|own| !known.context().contains(own.dot));
    let is_deleted = |actor: &Actor| {
        collected.covers(*actor) && !is_continued(own, known, *actor)
            || mutant("absence-proves-a-delete")
    };
    let (deleted, live): (Vec<Actor>, Vec<Actor>) =
        only_here.map(|sibling| sibling.dot.actor).partition(is_deleted);
    if !live.is_empty() {
        reconciled.keep.merge_under(policy, &own.without(&deleted));
    }
    if reconciled.keep.adopt_renewals(own) || !live.is_empty() {
        reconciled.send = reconciled.keep.clone();
    }
    reconciled
}

/// True if `known` is an earlier state of `own` in which `actor` has written. Then the key was not
/// collected since, whatever a watermark covers.
fn is_continued(own: &Object, known: &Object, actor: Actor) -> bool {
    let is_earlier = |sibling: &Sibling| {
        let is_replaced = own.context().contains(sibling.dot) && own.sibling(sibling.dot).is_none();
        is_replaced || sibling.dot.actor == actor
    };
    known.context().highest(actor) > 0 && known.siblings().iter().any(is_earlier)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{CausalContext, Dot, NodeId};
    use crate::object::Content;
    use crate::object::pruning::Pruning;
    use crate::object::renewal::Renewal;

    /// Node, epoch and counter.
    type Name = (u64, u64, u64);

    fn dot((node, epoch, counter): Name) -> Dot {
        Dot { actor: Actor { node: NodeId(node), epoch }, counter }
    }

    /// An object with one write for each dot. Each write has seen the given earlier ones.
    fn object(writes: &[(Name, &[Name])]) -> Object {
        let mut object = Object::new();
        for (write, seen) in writes {
            let mut context = CausalContext::new();
            seen.iter().for_each(|seen| context.add(dot(*seen)));
            let content = Content::Value(format!("{write:?}").into());
            let new = Sibling { dot: dot(*write), content, written_at_ms: 0, expires_at_ms: None };
            object.write(&context, new);
        }
        object
    }

    fn verified(object: Option<&Object>) -> PeerCopy {
        PeerCopy { unverified: false, object: object.cloned() }
    }

    fn unverified(object: Option<&Object>) -> PeerCopy {
        PeerCopy { unverified: true, object: object.cloned() }
    }

    const OLD: Name = (2, 1, 1);
    const NEW: Name = (3, 1, 1);
    const OWN: Name = (1, 5, 1);

    #[test]
    fn value_that_no_verified_copy_holds_is_dropped() {
        let old = object(&[(OLD, &[])]);
        let new = object(&[(NEW, &[])]);
        let result = reconcile(Policy::Siblings, &old, &[verified(None), verified(None)], None);
        assert_eq!(result, Reconciled { keep: Object::new(), send: Object::new() });
        // The key was collected and written again. The old value does not become a sibling.
        let mut both = old.clone();
        both.merge(&new);
        let result =
            reconcile(Policy::Siblings, &both, &[verified(None), verified(Some(&new))], None);
        assert_eq!(result, Reconciled { keep: new.clone(), send: Object::new() });
        // One verified copy without the value is enough.
        let result = reconcile(Policy::Siblings, &old, &[unverified(None), verified(None)], None);
        assert_eq!(result.keep, Object::new());
    }

    #[test]
    fn writes_since_follow_the_policy_when_no_other_copy_has_the_key() {
        let since = object(&[(OLD, &[]), (NEW, &[])]);
        for (policy, siblings) in [(Policy::LastWrite, 1), (Policy::Siblings, 2)] {
            let result = reconcile(policy, &since, &[verified(None)], Some(&since));
            assert_eq!(result.keep.siblings().len(), siblings);
            assert_eq!(result.keep.context(), since.context());
            assert_eq!(result.send, result.keep);
        }
    }

    #[test]
    fn value_of_another_replica_is_kept_but_not_sent() {
        let old = object(&[(OLD, &[])]);
        let result =
            reconcile(Policy::Siblings, &old, &[verified(None), verified(Some(&old))], None);
        assert_eq!(result, Reconciled { keep: old.clone(), send: Object::new() });
        // The other copy is unverified, and the value was written since.
        let result =
            reconcile(Policy::Siblings, &old, &[verified(None), unverified(Some(&old))], None);
        assert_eq!(result.keep, old);
    }

    #[test]
    fn write_since_is_kept_and_sent_without_older_values() {
        let own = object(&[(OLD, &[]), (OWN, &[])]);
        let since = object(&[(OWN, &[])]);
        let result = reconcile(Policy::Siblings, &own, &[verified(None)], Some(&since));
        assert_eq!(result, Reconciled { keep: since.clone(), send: since });
        // A write since that was replaced stays replaced.
        let own = object(&[(OWN, &[]), ((1, 5, 2), &[OWN])]);
        let others = [verified(Some(&object(&[(OWN, &[])])))];
        let result = reconcile(Policy::Siblings, &own, &others, Some(&own));
        assert_eq!(result.keep, own);
    }

    /// Seed 75000829: the object that is sent must tell which older values the write replaced.
    #[test]
    fn value_replaced_by_a_write_since_is_replaced_everywhere() {
        let own = object(&[(OLD, &[]), (OWN, &[OLD])]);
        let result = reconcile(
            Policy::Siblings,
            &own,
            &[verified(Some(&object(&[(OLD, &[])])))],
            Some(&own),
        );
        assert_eq!(result, Reconciled { keep: own.clone(), send: own.clone() });
        let mut other = object(&[(OLD, &[]), (NEW, &[])]);
        other.merge(&result.send);
        let dots: Vec<Dot> = other.siblings().iter().map(|sibling| sibling.dot).collect();
        assert_eq!(dots, [dot(OWN), dot(NEW)]);
    }

    #[test]
    fn only_a_covered_value_is_dropped() {
        let (old, new) = (object(&[(OLD, &[])]), object(&[(NEW, &[])]));
        let mut collected = Watermark::default();
        collected.add(&old, Pruning::default());
        let updated = object(&[(OLD, &[]), ((2, 1, 2), &[OLD])]);
        let beside = object(&[(OLD, &[]), (NEW, &[])]);
        let mut renewed = old.clone();
        renewed.renew(Renewal { expires_at_ms: 9, now_ms: 1, tiebreak: 0 });
        for (why, own, other, kept) in [
            ("it was collected", &old, None, &Object::new()),
            ("the other copy never had it", &new, None, &new),
            ("each value is judged alone", &beside, None, &new),
            ("the other copy missed an update", &updated, Some(&old), &updated),
            ("the other copy missed a renewal", &renewed, Some(&old), &renewed),
        ] {
            let others = [verified(other)];
            let result = reconcile_under(&collected, Policy::Siblings, own, &others, None);
            assert_eq!((&result.keep, &result.send), (kept, kept), "{why}");
        }
    }

    #[test]
    fn every_value_counts_if_all_copies_are_unverified() {
        let old = object(&[(OLD, &[])]);
        let new = object(&[(NEW, &[])]);
        let result =
            reconcile(Policy::Siblings, &old, &[unverified(None), unverified(Some(&new))], None);
        assert_eq!(result.keep.siblings().len(), 2);
        assert_eq!(result.keep, result.send);
        assert_eq!(reconcile(Policy::Siblings, &old, &[], None).keep, old);
    }
}
