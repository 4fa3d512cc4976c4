//! The timestamps of an LWW bucket, in runs with wrong clocks.
//!
//! `timestamp`: none is 2 s or more outside of its [bounds](crate::oracle::knowledge::stamps).
//! There is no exemption.
//!
//! `future-timestamp`: a timestamp from the future beats no later write.
//!
//! A case is a write that a majority has acked. Another majority had acked an earlier one, seconds
//! before, whose timestamp is still in the future.
//!
//! **Violation:** the later write has the lower timestamp.
//!
//! Exemption `replicas-unread`: The write may not have read the future timestamp. It asked for no
//! majority, or took 300 ms or half its timeout, or another replica had a fault lately. If the
//! key has fallbacks, a fault of the coordinator or its links counts too: it may hear one of those
//! before any replica has announced the timestamp.

use crate::evidence::Evidence;
use crate::machine::NodeNo;
use crate::oracle::knowledge::majority_time::REMEMBERED_NS;
use crate::oracle::knowledge::{Attempt, KeyView};
use crate::oracle::story::{Story, seconds};
use crate::oracle::{Check, Invariant, Ledger};

/// An LWW timestamp is within 2 s of what the replicas' clocks and earlier writes allow.
const TIMESTAMP: Check = Check::safety(Invariant::LostWrite, "timestamp");
/// An LWW write that a majority acks wins over an earlier one with a timestamp from the future.
///
/// The two must be 4.5 s apart or more.
const FUTURE_TIMESTAMP: Check = Check::safety(Invariant::LostWrite, "future-timestamp");

/// The lead from which on a timestamp is in the future.
const FUTURE_NS: i128 = 2_000_000_000;
/// A write waits this long for the replicas' timestamps, or for half of its timeout.
const READ_NS: u64 = 300_000_000;

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    if !view.last_write || !view.time.has_clock_fault {
        return;
    }
    for (error_ns, node, at_ns) in view.stamps.errors() {
        found.count(TIMESTAMP, None);
        if error_ns.abs() >= FUTURE_NS {
            let explanation = format!(
                "at {}, {node} gave a write a timestamp that is {} off the time of its replicas.",
                seconds(at_ns),
                seconds(error_ns.unsigned_abs() as u64),
            );
            found.report(story.violation(TIMESTAMP, view.key, Vec::new(), explanation));
        }
    }
    if !evidence.data.changes_ring {
        check_future(evidence, view, story, found);
    }
}

fn check_future(evidence: &Evidence, view: &KeyView<'_>, story: &Story<'_>, found: &mut Ledger) {
    let has_majority = |write: &&Attempt<'_>| {
        write.home_acks > write.op.asked.n / 2 && !evidence.is_global(write.op)
    };
    for later in view.attempts.iter().filter(has_majority) {
        let (op, Some(node)) = (later.op, view.stamps.coordinator(later.op)) else { continue };
        let future_ns =
            view.time.of_key((view.key, node), op.start_ns, op.end_ns).max_ns + FUTURE_NS;
        let collected =
            evidence.collected.iter().filter(|(key, at)| *key == op.key && *at <= op.end_ns);
        let collected_ns = collected.map(|(_, at_ns)| *at_ns).max();
        let is_there = |earlier: &&Attempt<'_>| {
            earlier.stamp_min_ns >= future_ns
                && earlier.op.end_ns + REMEMBERED_NS < op.start_ns
                && Some(earlier.op.start_ns) > collected_ns
                && earlier.acks.losses(op.end_ns).is_empty()
                && evidence.are_near(earlier.op.node, node)
        };
        let earlier = view.attempts.iter().filter(has_majority).filter(is_there);
        let Some(earlier) = earlier.max_by_key(|write| write.stamp_min_ns) else { continue };
        let info = &evidence.history.keys[view.key.0 as usize];
        let has_announced = |home: NodeNo| {
            view.time.is_sound(home, op)
                && (info.fallbacks.is_empty() || view.time.hears(node, home, op))
        };
        let is_read = op.asked.need > op.asked.n / 2
            && op.end_ns - op.start_ns < READ_NS.min(op.asked.timeout_ns / 2)
            && info.homes.iter().all(|home| *home == node || has_announced(*home));
        found.count(FUTURE_TIMESTAMP, (!is_read).then_some("replicas-unread"));
        if is_read && !view.may_outrank(later, earlier, op.end_ns) {
            let explanation = format!(
                "the acked write {} loses to {}, which a majority had acked seconds before with a \
                 timestamp from the future.",
                op.id, earlier.op.id,
            );
            let ops = vec![op.id, earlier.op.id];
            found.report(story.violation(FUTURE_TIMESTAMP, view.key, ops, explanation));
        }
    }
}
