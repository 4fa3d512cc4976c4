//! Finds stretches of time without a fault.

use std::ops::Range;

/// True if `span` has `for_ns` in a row outside all `faults`.
pub(crate) fn has_calm(mut faults: Vec<Range<u64>>, for_ns: u64, span: Range<u64>) -> bool {
    faults.sort_by_key(|fault| fault.start);
    let mut calm_ns = span.start;
    for fault in faults {
        if fault.start >= calm_ns.saturating_add(for_ns) {
            break;
        }
        calm_ns = calm_ns.max(fault.end);
    }
    calm_ns.saturating_add(for_ns) <= span.end
}
