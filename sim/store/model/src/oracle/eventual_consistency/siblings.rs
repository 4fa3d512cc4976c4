//! Point 5: siblings shown together are concurrent, each is shown once, and there are not too many.
//! Point 12: a write is refused for too many siblings only if there can be so many.
//!
//! **Accuses** a reply that shows
//!
//! - a value twice;
//! - x together with y, if every attempt of y surely covered every attempt of x. The reply knows
//!   one attempt of y, so it knows that x was replaced;
//! - two values in a bucket where the last write wins.
//!
//! **Accuses** an ack that reports more siblings than there can be, and a refusal at the limit when
//! there cannot be so many. The attempts of a key are cut into chains, in each of which every
//! attempt surely covers the one before. Siblings are concurrent, so each chain holds at most one:
//!
//! ```text
//! siblings in the ack of w  <=  1 + chains with an attempt that began before the ack, that w
//!                               surely does not cover, and that does not surely cover w
//! ```
//!
//! Example: k clients that read, modify and write make k chains, and so k siblings at the most. An
//! attempt without an answer may add one.
//!
//! **Excuses** writes that pruning lets return ([`crate::oracle::knowledge::pruned`]), one sibling
//! for each.

use std::collections::BTreeSet;

use crate::evidence::Evidence;
use crate::evidence::{OpId, Outcome};
use crate::oracle::Violation;
use crate::oracle::knowledge::{Item, KeyView, Reading, SiblingRefusal};
use crate::oracle::story::{Story, list};
use crate::oracle::{Check, Invariant, Ledger};

/// A read shows no value twice, none beside its replacement, and only one in an LWW bucket.
const CAUSALITY: Check = Check::safety(Invariant::Causality, "causality");
/// An ack reports no more siblings than the concurrent writes allow.
const SIBLING_COUNT: Check = Check::safety(Invariant::Causality, "sibling-count");
/// A write gets 409 only if its key can have that many siblings.
const SIBLING_LIMIT: Check = Check::safety(Invariant::Bounds, "sibling-limit");

/// The number of earlier writes that are told with a wrong ack.
const TOLD: usize = 5;

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for reading in &view.readings {
        // The read is counted by the newest write that it surely covers and does not show.
        let is_replaced = |&at: &usize| {
            reading.token.must.contains(at) && !reading.items.contains(&view.attempts[at].item)
        };
        let replaced = (0..reading.horizon).rev().find(is_replaced).filter(|_| !view.last_write);
        let may_return = replaced.is_some_and(|at| view.is_pruned(at, reading.op.end_ns));
        found.count(CAUSALITY, may_return.then_some("pruned"));
        if view.last_write && reading.items.len() > 1 {
            let explanation = format!(
                "{} showed {} together, and of concurrent values the last write is to win.",
                reading.op.id,
                list(&reading.items)
            );
            found.report(story.violation(CAUSALITY, view.key, vec![reading.op.id], explanation));
        }
        let wrong =
            shown_twice(view, reading, story).into_iter().chain(ordered_pair(view, reading, story));
        for violation in wrong {
            found.report(violation);
        }
    }
    let chains = chains(view);
    let slack = |horizon, at_ns| {
        (!view.last_write && come_back(view, horizon, at_ns) > 0).then_some("pruned")
    };
    for (at, attempt) in view.attempts.iter().enumerate().filter(|(_, a)| a.op.is_acked()) {
        found.count(SIBLING_COUNT, slack(view.attempts.len(), attempt.op.end_ns));
        if let Some(violation) = too_many(view, at, &chains, story) {
            found.report(violation);
        }
    }
    let Some(limit) = evidence.rules.siblings_max else { return };
    for refusal in &view.refusals {
        found.count(SIBLING_LIMIT, slack(refusal.horizon, refusal.op.end_ns));
        if view.last_write {
            let id = refusal.op.id;
            let explanation = format!("{id} was refused for siblings, though the last write wins.");
            found.report(story.violation(SIBLING_LIMIT, view.key, vec![id], explanation));
        } else if let Some(violation) = too_few(view, refusal, limit, &chains, story) {
            found.report(violation);
        }
    }
}

fn shown_twice(view: &KeyView<'_>, reading: &Reading<'_>, story: &Story<'_>) -> Option<Violation> {
    let mut seen = BTreeSet::new();
    let twice = reading.got.values.iter().find(|&value| !seen.insert(value))?;
    let explanation = format!(
        "{} showed {twice} twice; equal concurrent values are to be shown once.",
        reading.op.id
    );
    Some(story.violation(CAUSALITY, view.key, vec![reading.op.id], explanation))
}

fn ordered_pair(view: &KeyView<'_>, reading: &Reading<'_>, story: &Story<'_>) -> Option<Violation> {
    if reading.items.len() < 2 {
        return None;
    }
    for &later in &reading.items {
        let covered = view.seen_by_all(view.candidates(later, reading.horizon));
        let is_covered = |&a: &usize| covered.contains(a) && !view.is_pruned(a, reading.op.end_ns);
        let dead = |item: &&Item| {
            let attempts = view.candidates(**item, reading.horizon);
            **item != later && !attempts.is_empty() && attempts.iter().all(is_covered)
        };
        let Some(&earlier) = reading.items.iter().find(dead) else { continue };
        let writer = |item| {
            let first = view.candidates(item, reading.horizon).first();
            first.map(|&at| view.attempts[at].op.id)
        };
        let mut ops: Vec<OpId> = vec![reading.op.id];
        ops.extend(writer(earlier));
        ops.extend(writer(later));
        let explanation = format!(
            "{} showed {} and {} together, but the client that wrote {} had a token that covers \
             {}: they are not concurrent, and only the later may be shown.",
            reading.op.id,
            list(&[earlier]),
            list(&[later]),
            list(&[later]),
            list(&[earlier]),
        );
        return Some(story.violation(CAUSALITY, view.key, ops, explanation));
    }
    None
}

/// The number of the chain that each attempt is on.
///
/// An attempt continues the chain of its own client's last write if it covers that, else the oldest
/// chain whose end it covers.
fn chains(view: &KeyView<'_>) -> Vec<usize> {
    let mut chain_of: Vec<usize> = Vec::with_capacity(view.attempts.len());
    // The last attempt of each chain.
    let mut ends: Vec<usize> = Vec::new();
    for (at, attempt) in view.attempts.iter().enumerate() {
        let covers = |&chain: &usize| attempt.seen.must.contains(ends[chain]);
        let own = |&chain: &usize| view.attempts[ends[chain]].op.client == attempt.op.client;
        let open = (0..ends.len()).filter(|chain| covers(chain));
        let chain = open.clone().find(|chain| own(chain)).or_else(|| open.clone().next());
        match chain {
            Some(chain) => {
                ends[chain] = at;
                chain_of.push(chain);
            }
            None => {
                chain_of.push(ends.len());
                ends.push(at);
            }
        }
    }
    chain_of
}

/// Accuses a refusal at the limit if there cannot be so many siblings beside the write.
fn too_few(
    view: &KeyView<'_>,
    refusal: &SiblingRefusal<'_>,
    limit: u32,
    chains: &[usize],
    story: &Story<'_>,
) -> Option<Violation> {
    let begun = (0..refusal.horizon).filter(|&at| !refusal.seen.must.contains(at));
    let beside: BTreeSet<usize> = begun.map(|at| chains[at]).collect();
    if beside.len() + come_back(view, refusal.horizon, refusal.op.end_ns) >= limit as usize {
        return None;
    }
    let explanation = format!(
        "{} was refused because the key had {limit} siblings, but at most {} writes can be \
         concurrent beside it.",
        refusal.op.id,
        beside.len()
    );
    Some(story.violation(SIBLING_LIMIT, view.key, vec![refusal.op.id], explanation))
}

/// The number of attempts before `horizon` that pruning lets return.
fn come_back(view: &KeyView<'_>, horizon: usize, at_ns: u64) -> usize {
    (0..horizon).filter(|&at| view.is_pruned(at, at_ns)).count()
}

fn too_many(
    view: &KeyView<'_>,
    at: usize,
    chains: &[usize],
    story: &Story<'_>,
) -> Option<Violation> {
    let written = &view.attempts[at];
    let Outcome::Acked { siblings, .. } = written.op.outcome else { return None };
    if siblings == 1 {
        return None;
    }
    let begun = view.attempts.iter().enumerate();
    let begun = begun.take_while(|(_, other)| other.op.start_ns <= written.op.end_ns);
    // A slow write can be read and replaced before its ack. Its successors then take its place.
    let (mut beside, mut successors) = (BTreeSet::new(), BTreeSet::new());
    for (index, other) in begun {
        if other.seen.must.contains(at) {
            successors.insert(chains[index]);
        } else if index != at && !written.seen.must.contains(index) {
            beside.insert(chains[index]);
        }
    }
    let returned = come_back(view, view.attempts.len(), written.op.end_ns);
    let most = successors.len().max(1) + beside.len() + returned;
    let most = if view.last_write { 1 } else { most };
    let problem = if siblings == 0 {
        "no sibling at all, though the write itself is one".to_string()
    } else if siblings as usize > most {
        format!("{siblings} siblings, where at most {most} writes can be concurrent")
    } else {
        return None;
    };
    let explanation = format!("the ack of {} reports {problem}.", written.op.id);
    let before = view.attempts[at.saturating_sub(TOLD)..at].iter().map(|other| other.op.id);
    Some(story.violation(
        SIBLING_COUNT,
        view.key,
        before.chain([written.op.id]).collect(),
        explanation,
    ))
}
