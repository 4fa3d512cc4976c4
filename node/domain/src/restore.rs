//! Decides what a restore or an import does with one key, and builds the object that it writes.
//!
//! | saved | in the cluster | restore | import |
//! |---|---|---|---|
//! | 1, 2 | nothing, deleted or expired | 1 and 2 are written, in one object | the same |
//! | 1, 2 | 1, 2 | unchanged, if their expiry is the same too | unchanged |
//! | 1, 2 | 1 | kept: a client wrote that | 2 is added as a sibling |
//! | 1, 2 | 3 | kept | kept |
//!
//! Neither ever replaces a write that it has not read. Its context covers only the tombstones and
//! expired values that it read. Where the last write wins, it keeps the value's old stamp, or takes
//! the lowest one that beats those. So a concurrent write wins, which it would not against a PUT
//! with the current time.
//!
//! The values get new dots, since a tombstone may cover the old ones.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::causality::{Actor, CausalContext, Dot};
use super::object::{Content, Object, Sibling};
use super::policy::Policy;

/// A sibling as a backup holds it: without its dot. Times are Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saved {
    /// The value, or a tombstone.
    pub content: Content,
    /// When it was written.
    pub written_at_ms: u64,
    /// `None`: never.
    pub expires_at_ms: Option<u64>,
}

/// Where saved values come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A backup. It has each value byte for byte, with its times.
    Backup,
    /// Lines of an import. They have each value on one line, and may count its expiry from now.
    Lines,
}

/// What a restore does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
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

/// A value with its expiry.
type Timed<'a> = (&'a Bytes, Option<u64>);

/// Returns the outcome for a key that holds `current`, and the object that replicas must hold for
/// it to be true. `actor` must never have written this key.
pub fn plan(
    (saved, source): (&[Saved], Source),
    current: &Object,
    policy: Policy,
    actor: Actor,
    now_ms: u64,
) -> (Outcome, Option<Object>) {
    let shown = current.shown(now_ms).into_iter();
    let there: Vec<Timed<'_>> =
        shown.filter_map(|(sibling, value)| Some((value?, sibling.expires_at_ms))).collect();
    let missing = match missing((saved, source), &there, policy == Policy::Siblings, now_ms) {
        Ok(missing) => missing,
        // An earlier attempt may have reached one replica only, so it is replicated again.
        Err(Outcome::Unchanged) => return (Outcome::Unchanged, Some(current.clone())),
        Err(outcome) => return (outcome, None),
    };
    let replaced = if there.is_empty() { current.context().clone() } else { CausalContext::new() };
    let lowest_ms = current.newest_ms().saturating_add(1);
    let mut restored = current.clone();
    for (counter, saved) in (1..).zip(missing) {
        let written_at_ms = match (policy, source) {
            (Policy::Siblings, Source::Backup) => saved.written_at_ms.min(now_ms),
            (Policy::Siblings, Source::Lines) => now_ms,
            (Policy::LastWrite, Source::Backup) => saved.written_at_ms.min(now_ms).max(lowest_ms),
            (Policy::LastWrite, Source::Lines) => lowest_ms,
        };
        let (dot, content) = (Dot { actor, counter }, saved.content.clone());
        let sibling = Sibling { dot, content, written_at_ms, expires_at_ms: saved.expires_at_ms };
        restored.write(&replaced, sibling);
    }
    (Outcome::Written, Some(restored))
}

/// Returns the value, with its expiry, with which to create a register that was read as `current`.
///
/// # Errors
/// The outcome, if there is nothing to write.
pub fn plan_register(
    saved: (&[Saved], Source),
    current: &Object,
    now_ms: u64,
) -> Result<(Bytes, Option<u64>), Outcome> {
    // Its proposer has judged the expiry, not this node's clock.
    let there = current.register_value().and_then(|one| timed(&one.content, one.expires_at_ms));
    let missing = missing(saved, there.as_slice(), false, now_ms)?;
    let value = missing.iter().find_map(|one| timed(&one.content, one.expires_at_ms));
    value.map(|(value, expires_at_ms)| (value.clone(), expires_at_ms)).ok_or(Outcome::Expired)
}

/// The floor for a cluster that takes over from one whose ETags were at most `highest`.
///
/// ETags follow the clock, in microseconds. While they are ahead of it they count writes, and the
/// other cluster may have gone on. It makes fewer writes than microseconds pass until its clock has
/// caught up, so the lead is a sufficient margin.
pub fn etag_floor(highest: u64, now_ms: u64) -> u64 {
    /// 68 billion writes.
    const MARGIN_MAX: u64 = 1 << 36;
    let lead = highest.saturating_sub(now_ms.saturating_mul(1_000));
    highest.saturating_add(lead.min(MARGIN_MAX))
}

/// Returns the siblings to write to a key that has the values `there`.
///
/// # Errors
/// The outcome, if there is nothing to write.
fn missing<'a>(
    (saved, source): (&'a [Saved], Source),
    there: &[Timed<'_>],
    keeps_siblings: bool,
    now_ms: u64,
) -> Result<Vec<&'a Saved>, Outcome> {
    let mut live = distinct(saved, now_ms);
    let wanted: Vec<Timed<'_>> =
        live.iter().filter_map(|one| timed(&one.content, one.expires_at_ms)).collect();
    let is_in = |values: &[Timed<'_>], one: &Timed<'_>| {
        values.iter().any(|other| match source {
            Source::Backup => one == other,
            Source::Lines => on_one_line(one.0).eq(on_one_line(other.0)),
        })
    };
    if wanted.is_empty() {
        return Err(Outcome::Expired);
    } else if there.is_empty() {
        return if keeps_siblings || live.len() == 1 {
            Ok(live)
        } else {
            Err(Outcome::NeedsSiblings)
        };
    }
    let has_all = wanted.iter().all(|one| is_in(there, one));
    let has_others = there.iter().any(|one| !is_in(&wanted, one));
    if has_all && (source == Source::Lines || !has_others) {
        return Err(Outcome::Unchanged);
    } else if has_others || source == Source::Backup || !keeps_siblings {
        return Err(Outcome::Kept);
    }
    live.retain(|one| timed(&one.content, None).is_some_and(|one| !is_in(there, &one)));
    Ok(live)
}

/// The siblings that have not expired, in order. Of equal ones, the one that lives longest stays.
fn distinct(saved: &[Saved], now_ms: u64) -> Vec<&Saved> {
    let end = |one: &Saved| one.expires_at_ms.unwrap_or(u64::MAX);
    let mut live: Vec<&Saved> = Vec::new();
    for one in saved.iter().filter(|one| now_ms < end(one)) {
        match live.iter_mut().find(|other| other.content == one.content) {
            Some(same) if end(same) < end(one) => *same = one,
            Some(_) => {}
            None => live.push(one),
        }
    }
    live
}

fn timed(content: &Content, expires_at_ms: Option<u64>) -> Option<Timed<'_>> {
    match content {
        Content::Value(value) => Some((value, expires_at_ms)),
        Content::Tombstone => None,
    }
}

/// JSON as the line of an export has it.
fn on_one_line(json: &[u8]) -> impl Iterator<Item = u8> {
    json.trim_ascii().iter().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte })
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
        let mut texts: Vec<Bytes> =
            object.shown(NOW_MS).into_iter().filter_map(|(_, value)| value.cloned()).collect();
        texts.sort_unstable();
        texts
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
            let (outcome, _) = plan((&saved, Source::Backup), current, policy, RESTORER, NOW_MS);
            assert_eq!(outcome, expected, "{saved:?} on {current:?}");
        }
    }

    #[test]
    fn import_adds_only_missing_siblings_and_ignores_layout_and_expiry() {
        let one = replaced(&Object::new(), value(" [1,\n2]\n"), 100);
        let timed = Saved { expires_at_ms: Some(NOW_MS + 1), ..saved("[1, 2]") };
        let both = vec![timed.clone(), saved("3")];
        let import = |saved: &[Saved], current, policy| {
            let (outcome, object) = plan((saved, Source::Lines), current, policy, RESTORER, NOW_MS);
            (outcome, object.as_ref().map_or(0, |object| texts(object).len()))
        };
        assert_eq!(import(&[timed], &one, Policy::LastWrite), (Outcome::Unchanged, 1));
        assert_eq!(import(&both, &one, Policy::Siblings), (Outcome::Written, 2));
        assert_eq!(import(&both, &one, Policy::LastWrite), (Outcome::Kept, 0));
        assert_eq!(import(&[saved("3")], &one, Policy::Siblings), (Outcome::Kept, 0));
        let (empty, twice) = (Object::new(), [saved("3"), saved("3")]);
        assert_eq!(import(&twice, &empty, Policy::LastWrite), (Outcome::Written, 1));
    }

    #[test]
    fn register_never_passes_for_all_siblings() {
        let (empty, both) = (Object::new(), [saved("1"), saved("2")]);
        let one = replaced(&empty, value("1"), 100);
        for source in [Source::Backup, Source::Lines] {
            let plan = |saved, current| plan_register((saved, source), current, NOW_MS);
            assert_eq!(plan(&both[..1], &empty), Ok(("1".into(), None)));
            assert_eq!(plan(&both[..1], &one), Err(Outcome::Unchanged));
            assert_eq!(plan(&both, &empty), Err(Outcome::NeedsSiblings));
            assert_eq!(plan(&both, &one), Err(Outcome::Kept));
        }
    }

    #[test]
    fn written_value_beats_the_delete_but_not_a_write_that_it_did_not_read() {
        let deleted = replaced(&Object::new(), Content::Tombstone, 200);
        let newer = replaced(&deleted, value("2"), 300);
        for (policy, expected) in [(Policy::LastWrite, &["2"][..]), (Policy::Siblings, &["1", "2"])]
        {
            for source in [Source::Backup, Source::Lines] {
                let planned = plan((&[saved("1")], source), &deleted, policy, RESTORER, NOW_MS);
                let mut restored = planned.1.unwrap();
                restored.merge_under(policy, &deleted);
                assert_eq!(texts(&restored), ["1"]);
                assert_eq!(restored.siblings().len(), 1);
                restored.merge_under(policy, &newer);
                assert_eq!(texts(&restored), expected);
            }
        }
    }

    #[test]
    fn floor_has_a_margin_only_ahead_of_the_clock() {
        let floors = [999_000, 1_000_500, 1 << 52].map(|highest| etag_floor(highest, NOW_MS));
        assert_eq!(floors, [999_000, 1_001_000, (1 << 52) + (1 << 36)]);
    }
}
