//! Points 1, 4 and 7: one request makes one write, under a name that no other write has, and a slow
//! replica does not hold it up.
//!
//! **Accuses**
//!
//! 1. a value that was stored as a new write more often than clients sent it: the later write may
//!    bring it back after it was replaced;
//! 2. two writes of a key under one actor if one of them was made by a fallback. What a fallback
//!    knows of the key may be dropped at any time, and then the next write would get the name of
//!    the last one;
//! 3. a write that a home replica did not ack in time, and that no node kept as a hint for it.
//!
//! **Excuses** for 3 any fault but those of that home replica and its links, and limits that are so
//! tight that nodes refuse hints. Where replicas move, 3 is not judged.

use std::collections::{BTreeMap, BTreeSet};

use super::super::Violation;
use super::super::story::{Story, seconds};
use super::{concerns, faults, moves_or_is_far};
use crate::history::{KeyIndex, Kind, OpId, Outcome, ValueId, Written};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::oracle::Ledger;

pub(super) fn check(evidence: &Observed, story: &Story<'_>, found: &mut Ledger) {
    doubled(evidence, story, found);
    let hinted = evidence.writes.iter().filter(|write| write.is_hint);
    let hinted: BTreeSet<(KeyIndex, u64)> = hinted.map(|write| (write.key, write.actor)).collect();
    let mut named = BTreeSet::new();
    for write in &evidence.writes {
        let name = (write.key, write.actor);
        if hinted.contains(&name) && !named.insert(name) {
            let explanation = format!(
                "{} made a write at {} under an actor that a fallback used for another one: the \
                 two may get one name, and then one of them is lost.",
                write.node,
                seconds(write.at_ns)
            );
            found.push(story.violation(1, write.key, ops(evidence, write), explanation));
        }
    }
    if !evidence.rules.tight && !moves_or_is_far(evidence) {
        let late = evidence.writes.iter().filter_map(|write| held_up(evidence, write, story));
        found.extend(late);
    }
}

/// Applies rule 1.
fn doubled(evidence: &Observed, story: &Story<'_>, found: &mut Ledger) {
    let mut sent: BTreeMap<ValueId, usize> = BTreeMap::new();
    for op in &evidence.history.ops {
        if let Kind::Put { value } = op.kind
            && op.outcome != (Outcome::Refused { status: None })
        {
            *sent.entry(value).or_default() += 1;
        }
    }
    let mut stored: BTreeMap<ValueId, usize> = BTreeMap::new();
    for write in &evidence.writes {
        let Some(value) = write.value else { continue };
        let stored = stored.entry(value).or_default();
        *stored += 1;
        let sent = sent.get(&value).copied().unwrap_or(0);
        if *stored == sent + 1 {
            let explanation = format!(
                "clients sent {value} {sent} times, and {} stored it as write number {stored} at \
                 {}: one request makes one write.",
                write.node,
                seconds(write.at_ns)
            );
            found.push(story.violation(4, write.key, ops(evidence, write), explanation));
        }
    }
}

/// The requests that sent the value of `write`.
fn ops(evidence: &Observed, write: &Written) -> Vec<OpId> {
    let Some(value) = write.value else { return Vec::new() };
    let sent = evidence.history.ops.iter().filter(|op| op.kind == Kind::Put { value });
    sent.map(|op| op.id).collect()
}

/// Applies rule 3.
fn held_up(evidence: &Observed, write: &Written, story: &Story<'_>) -> Option<Violation> {
    let until_ns = write.at_ns + evidence.rules.fallback_ns;
    let end_ns = evidence.membership.as_ref()?.end_ns;
    if write.is_hint || write.hinted_ns.is_some_and(|at| at <= until_ns) || until_ns >= end_ns {
        return None;
    }
    let from_ns = write.at_ns.saturating_sub(evidence.rules.detection_ns);
    // Nothing else can hold up a write.
    let mut slow: Option<NodeNo> = None;
    let homes = &evidence.history.keys.get(write.key.0 as usize)?.homes;
    for d in faults(evidence, from_ns, until_ns) {
        let only = homes.iter().find(|home| **home != write.node && concerns(d.fault, **home))?;
        if slow.is_some_and(|slow| slow != *only) {
            return None;
        }
        slow = Some(*only);
    }
    let slow = slow?;
    let acks = evidence.kept.iter().flatten();
    let mut acks = acks.filter(|kept| (kept.node, kept.key) == (slow, write.key) && !kept.hinted);
    if acks.any(|kept| (write.at_ns..=until_ns).contains(&kept.at_ns)) {
        return None;
    }
    let explanation = format!(
        "{} stored a write at {}, and {slow} did not ack it. Nothing else was wrong, and no node \
         kept it for {slow} by {}.",
        write.node,
        seconds(write.at_ns),
        seconds(until_ns)
    );
    Some(story.violation(7, write.key, ops(evidence, write), explanation))
}
