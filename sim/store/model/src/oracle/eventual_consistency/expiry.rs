//! Point 4, for values with a time to live: none is shown after it has expired.
//!
//! **Violation:** a read shows a value although the [time](crate::oracle::knowledge::majority_time)
//! at its node is past the expiry. That is the TTL plus the time at the write. Each retry counts,
//! and each PATCH that may have found the value. `watched-expiry`: a read that waits says
//! "unchanged" of such a value.
//!
//! [`lost`](super::lost) sees a value that is gone before its time.
//!
//! A TTL that has passed in true time but not by these clocks counts as `clock-skew`.
//!
//! Exemption `no-response`: A node may have taken the write or renewal after its client gave up.
//! The TTL starts only then.

use crate::evidence::Evidence;
use crate::evidence::{OpId, Operation, Outcome};
use crate::oracle::knowledge::meeting::Promise;
use crate::oracle::knowledge::{Item, KeyView};
use crate::oracle::story::{Story, list};
use crate::oracle::{Check, Invariant, Ledger};

/// No read shows an expired value.
const EXPIRY: Check = Check::safety(Invariant::Resurrection, "expiry");
/// A watch of a value that has expired does not get `304`.
const WATCHED_EXPIRY: Check = Check::safety(Invariant::Resurrection, "watched-expiry");

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for reading in &view.readings {
        let promise = |item| promise(evidence, view, (reading.op, reading.horizon), item);
        // The read is counted by the newest value that has expired.
        let begun = view.attempts[..reading.horizon].iter().rev();
        let mut with_ttl = begun.filter(|attempt| attempt.op.asked.ttl_ns.is_some());
        let Some(newest) = with_ttl.find_map(|attempt| promise(attempt.item)) else { continue };
        found.count(EXPIRY, newest.exemption);
        for &item in &reading.items {
            if promise(item).is_some_and(|promise| promise.exemption.is_none()) {
                let mut ops: Vec<OpId> = vec![reading.op.id];
                ops.extend(view.writers(&[item], reading.horizon));
                let explanation = format!(
                    "{} showed {}, which had expired before it began: by the clocks of the nodes, \
                     the time to live of every request that wrote or renewed it had passed.",
                    reading.op.id,
                    list(&[item]),
                );
                found.report(story.violation(EXPIRY, view.key, ops, explanation));
            }
        }
    }
}

/// Checks the reads that waited with the token of a value which had expired before they began.
pub(crate) fn check_watches(
    evidence: &Evidence,
    view: &KeyView<'_>,
    ops: &[&Operation],
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for watch in ops.iter().filter(|op| op.asked.waits_ns > 0 && !op.asked.listed) {
        let Some(from) = watch.context_from else { continue };
        let is_unchanged = matches!(watch.outcome, Outcome::Refused { status: Some(304) });
        if !is_unchanged && !matches!(watch.outcome, Outcome::Got(_)) {
            continue;
        }
        let read = view.readings.iter().filter(|reading| reading.op.id == from);
        let written =
            view.attempts.iter().filter(|write| write.op.id == from && write.op.is_acked());
        let shown = read.flat_map(|reading| reading.items.iter().copied());
        let horizon = view.attempts.partition_point(|write| write.op.start_ns <= watch.end_ns);
        let promises = shown.chain(written.map(|write| write.item)).filter_map(|item| {
            promise(evidence, view, (watch, horizon), item).map(|promise| (promise.exemption, item))
        });
        let Some((exemption, item)) = promises.min() else { continue };
        found.count(WATCHED_EXPIRY, exemption);
        if is_unchanged && exemption.is_none() {
            let explanation = format!(
                "{} says that nothing has changed since {from}, and {} had expired before it began.",
                watch.id,
                list(&[item]),
            );
            found.report(story.violation(
                WATCHED_EXPIRY,
                view.key,
                vec![watch.id, from],
                explanation,
            ));
        }
    }
}

/// The promise that `read` does not show `item`; `None`: it is no value that has expired. `horizon`
/// attempts began before it ended.
fn promise(
    evidence: &Evidence,
    view: &KeyView<'_>,
    (read, horizon): (&Operation, usize),
    item: Item,
) -> Option<Promise> {
    if item == Item::Deleted {
        return None;
    }
    let now = view.time.read(read, read.end_ns);
    let writes = view.candidates(item, horizon).iter().map(|&at| view.attempts[at].op);
    let mut promise = None;
    for op in writes.flat_map(|write| std::iter::once(write).chain(view.renewals_of(write))) {
        let Some(taken_ns) = view.taken_by(evidence, op, read.end_ns) else { continue };
        let Promise { exemption } = promise.get_or_insert(Promise { exemption: None });
        if view.expiry(op, taken_ns)?.max_ns <= now.min_ns {
            continue;
        }
        if op.end_ns.saturating_add(op.asked.ttl_ns?) > read.start_ns {
            return None;
        }
        *exemption = Some(if taken_ns > op.end_ns { "no-response" } else { "clock-skew" });
    }
    promise
}
