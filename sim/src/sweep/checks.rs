//! What the checks of many runs checked and exempted.

use crate::oracle::Ledger;

/// The counts of `ledger` as counters of a report: `checked:CHECK` and `exempt:CHECK:REASON`.
pub(crate) fn counters(ledger: &Ledger) -> impl Iterator<Item = (String, u64)> {
    ledger.cases.iter().map(|((check, exemption), count)| match exemption {
        None => (format!("checked:{}", check.label()), *count),
        Some(reason) => (format!("exempt:{}:{reason}", check.label()), *count),
    })
}
