//! Point 4, for values with a time to live: none is shown after it has expired.
//!
//! **Accuses** a read that shows such a value and began after the value's time had passed since its
//! ack. A node counts the time from when it handles the request, which is before the ack.
//!
//! **Excuses** as much more time as clocks that were never wrong may differ, and everything if a
//! clock was wrong at any time of the run. Excuses a value of which any attempt had no answer: a
//! node may take that one later. Each PATCH that may have found the value counts as an attempt.
//!
//! [`lost`](super::lost) sees a value that is gone before its time.

use super::knowledge::{CLOCK_SKEW_NS, Item, KeyView, Reading, has_wrong_clock};
use super::story::{Story, list};
use crate::history::{OpId, Operation};
use crate::observed::Observed;
use crate::oracle::Ledger;

pub(super) fn check(
    evidence: &Observed,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    if has_wrong_clock(evidence) {
        return;
    }
    for reading in &view.readings {
        for &item in &reading.items {
            if let Item::Value(_) = item
                && is_expired(view, reading, item)
            {
                let mut ops: Vec<OpId> = vec![reading.op.id];
                ops.extend(view.writers(&[item], reading.horizon));
                let explanation = format!(
                    "{} showed {}, which had expired before it began: every request that wrote it \
                     was acked, and its time to live has passed since.",
                    reading.op.id,
                    list(&[item]),
                );
                found.push(story.violation(4, view.key, ops, explanation));
            }
        }
    }
}

fn is_expired(view: &KeyView<'_>, reading: &Reading<'_>, item: Item) -> bool {
    let attempts = view.candidates(item, reading.horizon);
    let expired = |op: &Operation| {
        let gone_ns = op.asked.ttl_ns.map(|ttl| op.end_ns + ttl + CLOCK_SKEW_NS);
        op.is_acked() && gone_ns.is_some_and(|gone_ns| gone_ns <= reading.op.start_ns)
    };
    let has_begun = |renewal: &&Operation| renewal.start_ns <= reading.op.end_ns;
    let mut writes = attempts.iter().map(|&at| view.attempts[at].op);
    !attempts.is_empty()
        && writes.all(|op| expired(op) && view.renewals_of(op).filter(has_begun).all(expired))
}
