//! Finds stretches of time without a fault.

use std::ops::Range;

/// True if `span` has `for_ns` in a row outside all `faults`.
pub fn has_calm(mut faults: Vec<Range<u64>>, for_ns: u64, span: Range<u64>) -> bool {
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

/// The moment at which `for_ns` have passed since `from_ns`, if time in `stalls` does not count.
pub(crate) fn after_running(mut stalls: Vec<Range<u64>>, from_ns: u64, for_ns: u64) -> u64 {
    stalls.sort_by_key(|stall| stall.start);
    let (mut end_ns, mut counted_ns) = (from_ns.saturating_add(for_ns), from_ns);
    for stall in stalls {
        let start_ns = stall.start.max(counted_ns);
        if start_ns <= end_ns && stall.end > start_ns {
            end_ns = end_ns.saturating_add(stall.end - start_ns);
            counted_ns = stall.end;
        }
    }
    end_ns
}
