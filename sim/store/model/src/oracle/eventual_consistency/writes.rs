//! Points 1 and 4: one request makes one write, under a name that no other write has.
//!
//! **Accuses**
//!
//! 1. a value that was stored as a new write more often than clients sent it: the later write may
//!    bring it back after it was replaced;
//! 2. two writes of a key under one actor if one of them was made by a fallback. What a fallback
//!    knows of the key may be dropped at any time, and then the next write would get the name of
//!    the last one.
//!
//! **Excuses** nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::super::story::{Story, seconds};
use crate::evidence::Evidence;
use crate::evidence::{KeyIndex, Kind, OpId, Outcome, ValueId, Written};
use crate::oracle::{Check, Invariant, Ledger};

/// A value is stored as a new write at most as often as clients sent it.
const ONE_WRITE: Check = Check::safety(Invariant::Resurrection, "one-write-per-request");
/// A fallback coordinates each write as a new actor.
const FALLBACK_ACTOR: Check = Check::safety(Invariant::LostWrite, "fallback-actor");

pub(crate) fn check(evidence: &Evidence, story: &Story<'_>, found: &mut Ledger) {
    doubled(evidence, story, found);
    let hinted = evidence.writes.iter().filter(|write| write.is_hint);
    let hinted: BTreeSet<(KeyIndex, u64)> = hinted.map(|write| (write.key, write.actor)).collect();
    let mut named = BTreeSet::new();
    for write in &evidence.writes {
        let name = (write.key, write.actor);
        if hinted.contains(&name) && found.count(FALLBACK_ACTOR, None) && !named.insert(name) {
            let explanation = format!(
                "{} made a write at {} under an actor that a fallback used for another one: the \
                 two may get one name, and then one of them is lost.",
                write.node,
                seconds(write.at_ns)
            );
            found.report(story.violation(
                FALLBACK_ACTOR,
                write.key,
                ops(evidence, write),
                explanation,
            ));
        }
    }
}

/// Applies rule 1.
fn doubled(evidence: &Evidence, story: &Story<'_>, found: &mut Ledger) {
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
        found.count(ONE_WRITE, None);
        let sent = sent.get(&value).copied().unwrap_or(0);
        if *stored == sent + 1 {
            let explanation = format!(
                "clients sent {value} {sent} times, and {} stored it as write number {stored} at \
                 {}: one request makes one write.",
                write.node,
                seconds(write.at_ns)
            );
            found.report(story.violation(ONE_WRITE, write.key, ops(evidence, write), explanation));
        }
    }
}

/// The requests that sent the value of `write`.
pub(crate) fn ops(evidence: &Evidence, write: &Written) -> Vec<OpId> {
    let Some(value) = write.value else { return Vec::new() };
    let sent = evidence.history.ops.iter().filter(|op| op.kind == Kind::Put { value });
    sent.map(|op| op.id).collect()
}
