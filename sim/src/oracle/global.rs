//! `stale-read/global-quorum`: a majority of all replicas meets every other such majority.
//!
//! A case is a strict read at level `global` or `each`, in a run that uses `global`. It must know
//! every write at one of these levels that home replicas alone had acked before it began, in any
//! datacenter. It is exempt if a node lost stored data after the first of those writes began.

use super::knowledge::{Attempt, KeyView};
use super::story::{Story, list};
use super::{Check, Ledger};
use crate::history::{Effect, Operation, Outcome};
use crate::observed::Observed;

const GLOBAL_QUORUM: Check = Check::safety(6, "global-quorum");

pub(super) fn check(
    evidence: &Observed,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    if evidence.operator.global.is_empty() {
        return;
    }
    let is_majority = |op: &Operation| evidence.is_global(op) || op.asked.each.is_some();
    for reading in view.readings.iter().filter(|r| is_majority(r.op) && !r.op.asked.sloppy) {
        let is_due = |(_, write): &(usize, &Attempt<'_>)| {
            write.acked
                && is_majority(write.op)
                && write.op.end_ns <= reading.op.start_ns
                && matches!(write.op.outcome, Outcome::Acked { hinted: 0, .. })
        };
        let mut due = view.attempts.iter().enumerate().filter(is_due).peekable();
        let is_lost =
            due.peek().is_some_and(|(_, first)| lost_data(evidence, first.op, reading.op));
        if found.count(GLOBAL_QUORUM, is_lost.then_some("disk-lost"))
            && let Some((_, missed)) = due.find(|(at, _)| !reading.token.may.contains(*at))
        {
            let (read, write) = (reading.op.id, missed.op.id);
            let explanation = format!(
                "the read {read} of a majority of all replicas showed {}. It missed the write \
                 {write}, which a majority of all replicas had acked before.",
                list(&reading.items)
            );
            found.report(
                GLOBAL_QUORUM,
                story.violation(6, view.key, vec![read, write], explanation),
            );
        }
    }
}

/// True if a node may have lost stored data between the two requests.
fn lost_data(evidence: &Observed, write: &Operation, read: &Operation) -> bool {
    evidence.disturbances.iter().any(|d| {
        let what = d.fault.what;
        let at_ns = if what == Effect::RolledBack { d.end_ns } else { d.start_ns };
        matches!(what, Effect::RolledBack | Effect::SilentLoss | Effect::Damaged)
            && at_ns <= read.end_ns
            && d.end_ns >= write.start_ns
    })
}
