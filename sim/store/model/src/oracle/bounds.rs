//! Point 12: gauges stay within their configured bounds.
//!
//! **Accuses** each gauge of each node once, with its first and its worst reading over the bound.
//!
//! **Excuses** nothing.

use std::collections::BTreeMap;

use super::story::seconds;
use crate::evidence::Evidence;
use crate::evidence::Leftover;
use crate::evidence::Sample;
use crate::oracle::{Check, Invariant, Ledger};

/// Each sample of a gauge is within its limit.
///
/// Gauges are sampled once a second, so a shorter peak is missed.
const BOUNDS: Check = Check::safety(Invariant::Bounds, "bounds");

/// Within 30 s of the last request, each count of work in flight is zero at some moment.
///
/// So a leak shows long before it reaches a limit.
const AT_REST: Check = Check::liveness(Invariant::Bounds, "at-rest");

pub(super) fn check(evidence: &Evidence, found: &mut Ledger) {
    found.count_many(AT_REST, None, evidence.leftovers.len() as u64);
    for Leftover { node, what, count } in evidence.leftovers.iter().filter(|one| one.count > 0) {
        let explanation = format!("at rest, {node} still counts {count} {what}.");
        found.report_words(AT_REST, explanation);
    }
    found.count_many(BOUNDS, None, evidence.samples.len() as u64);
    let mut over: BTreeMap<_, Vec<&Sample>> = BTreeMap::new();
    for sample in evidence.samples.iter().filter(|s| s.value > s.bound) {
        over.entry((sample.node, sample.gauge.as_str())).or_default().push(sample);
    }
    for ((node, gauge), samples) in over {
        let first = samples.iter().min_by_key(|s| s.at_ns);
        let worst = samples.iter().max_by_key(|s| s.value - s.bound);
        let (Some(first), Some(worst)) = (first, worst) else { continue };
        let explanation = format!(
            "{gauge} of {node} was over its bound in {} samples: first {} at {} (bound {}), at \
             worst {} at {} (bound {}).",
            samples.len(),
            first.value,
            seconds(first.at_ns),
            first.bound,
            worst.value,
            seconds(worst.at_ns),
            worst.bound,
        );
        found.report_words(BOUNDS, explanation);
    }
}
