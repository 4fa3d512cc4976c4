//! `availability/crowd`: clients of one key neither hold each other up, nor suffer from those that
//! give up.
//!
//! **Violation:** a request fails, a watch ends before the write or late after it, or a write takes
//! more than a few syncs. The cluster is healed, so there are no exemptions.

use crate::evidence::Evidence;
use crate::evidence::crowd::Request;
use crate::oracle::story::seconds;
use crate::oracle::{Check, Invariant, Ledger};

/// Up to 128 clients that write or watch one key at once are all served in time.
///
/// A write takes 20 slow syncs at most, plus a replica's share of those that `rare_small_batch`
/// adds. A watch ends within 250 ms after the write, and each waiter for a lock gets as long. Links
/// add their delays.
const CROWD: Check = Check::liveness(Invariant::Availability, "crowd");

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    found.count_many(CROWD, None, evidence.crowd.len() as u64);
    let is_wrong = |one: &&Request| {
        !one.wanted.contains(&one.status)
            || !(one.window_ns.0..=one.window_ns.1).contains(&one.end_ns)
    };
    if let Some(Request { what, node, wanted, status, end_ns, window_ns }) =
        evidence.crowd.iter().find(is_wrong)
    {
        let [end, from, to] = [*end_ns, window_ns.0, window_ns.1].map(seconds);
        let explanation = format!(
            "{what} at {node} ended with status {status} at {end}. Status {} was due from {from} \
             to {to}. Other clients used that key too, and some gave up.",
            wanted[0]
        );
        found.report_words(CROWD, explanation);
    }
}
