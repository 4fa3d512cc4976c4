//! `availability/patch-refusal`: a PATCH gets 404 or 409 only if its key may be in such a state.
//!
//! A PATCH begins with a quorum read, which must know the writes that
//! [`crate::oracle::knowledge::meeting`] promises.
//!
//! **Violations:** a 404, although such a write has a value that cannot have expired, and that
//! nothing deleted or expired can have replaced. A 409, although the key can show only one value,
//! and the request has no token or one that surely covers it.
//!
//! **Exemptions:** those of [`crate::oracle::knowledge::meeting`], for the newest write.

use std::collections::BTreeSet;

use crate::evidence::Evidence;
use crate::evidence::{Operation, Outcome};
use crate::oracle::knowledge::bits::Bits;
use crate::oracle::knowledge::meeting::Replies;
use crate::oracle::knowledge::{Item, KeyView};
use crate::oracle::story::{Story, answer, request};
use crate::oracle::{Check, Invariant, Ledger};

/// A PATCH gets 404 or 409 only if a quorum read may have shown no value, or a conflict.
const PATCH_REFUSAL: Check = Check::safety(Invariant::Availability, "patch-refusal");

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for op in &view.renewals {
        let (Outcome::Refused { status: Some(status @ (404 | 409)) }, Some(need)) =
            (&op.outcome, op.asked.reads)
        else {
            continue;
        };
        let due = Replies::before_write(evidence, op, need).due(view);
        found.count(PATCH_REFUSAL, due.newest.and_then(|(_, promise)| promise.exemption));
        let horizon = view.attempts.partition_point(|attempt| attempt.op.start_ns <= op.end_ns);
        let known: Vec<usize> = (0..horizon).filter(|at| due.known.contains(*at)).collect();
        let (why, write) = if *status == 404 {
            let gone = view.knows(&[Item::Deleted], horizon, op.end_ns).may;
            let Some(live) = known.iter().find(|at| !gone.contains(**at)) else { continue };
            ("an acked value is neither deleted nor expired", Some(live))
        } else if may_conflict(view, op, &known, horizon) {
            continue;
        } else {
            ("the key has no siblings, and no other value than the client means", known.last())
        };
        let told = format!("{} ({}): {}, although {why}.", op.id, request(op), answer(&op.outcome));
        let ops = [op.id].into_iter().chain(write.map(|at| view.attempts[*at].op.id)).collect();
        found.report(story.violation(PATCH_REFUSAL, view.key, ops, told));
    }
}

/// True if a read that knows the attempts `known` may show siblings, or a value that the token of
/// `op` does not cover.
fn may_conflict(view: &KeyView<'_>, op: &Operation, known: &[usize], horizon: usize) -> bool {
    let mut dead = Bits::default();
    known.iter().for_each(|at| dead.add(&view.attempts[*at].seen.must));
    let live = || (0..horizon).filter(|at| !dead.contains(*at) || view.is_pruned(*at, op.end_ns));
    let items: BTreeSet<Item> = live().map(|at| view.attempts[at].item).collect();
    let has_unseen = op.context_from.is_some_and(|from| {
        let seen = view.token(from).must;
        let mut values = live().filter(|at| view.attempts[*at].item != Item::Deleted);
        values.any(|at| !seen.contains(at) || !view.attempts[at].dropped_ns.is_empty())
    });
    has_unseen || (items.len() > 1 && !view.last_write)
}
