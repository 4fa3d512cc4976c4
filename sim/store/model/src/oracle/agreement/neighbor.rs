//! Checks that two clusters never mix.
//!
//! A cluster whose seeds can lead to the other one has a configured id. Two nodes without ids are
//! kept apart, which a sweep counts as the skipped step `contact_without_id`.

use crate::evidence::Evidence;
use crate::oracle::story::seconds;
use crate::oracle::{Check, Invariant, Ledger};

/// Another cluster at a node's old address learns no member, gets no key, and does not stop.
const APART: Check = Check::safety(Invariant::Agreement, "clusters-apart");

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let Some(node) = evidence.operator.displaced else { return };
    found.count(APART, None);
    if let Some((at_ns, what)) = evidence.operator.contacts.first() {
        let explanation = format!(
            "a second cluster took the old address of {node}. At {}, one of its nodes {what}.",
            seconds(*at_ns)
        );
        found.report_at(APART, *at_ns, explanation);
    }
}
