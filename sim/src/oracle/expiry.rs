//! Point 4, for values with a time to live: none is shown after it has expired.
//!
//! **Violation:** a read shows a value although the clock of its node is past the expiry. That is
//! the TTL plus the clock of the node that took the write. Each retry counts, and each PATCH that
//! may have found the value.
//!
//! **Exemptions:** the TTL has passed in true time, but not by these clocks (`clock-skew`), or a
//! node may have taken a request after its client gave up (`no-response`).
//!
//! [`lost`](super::lost) sees a value that is gone before its time.

use super::knowledge::{Item, KeyView, Reading};
use super::meeting::Promise;
use super::story::{Story, list};
use crate::history::OpId;
use crate::observed::Observed;
use crate::oracle::{Check, Ledger};

const EXPIRY: Check = Check::safety(4, "expiry");

pub(super) fn check(
    evidence: &Observed,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for reading in &view.readings {
        let promise = |item| promise(evidence, view, reading, item);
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
                found.report(EXPIRY, story.violation(4, view.key, ops, explanation));
            }
        }
    }
}

/// The promise that `reading` does not show `item`; `None`: it is no value that has expired.
fn promise(
    evidence: &Observed,
    view: &KeyView<'_>,
    reading: &Reading<'_>,
    item: Item,
) -> Option<Promise> {
    if item == Item::Deleted {
        return None;
    }
    let read = reading.op;
    let now = view.clocks.of(read.node).read(read.start_ns, read.end_ns);
    let writes = view.candidates(item, reading.horizon).iter().map(|&at| view.attempts[at].op);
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
