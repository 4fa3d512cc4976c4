//! What is not checked while a [disaster](crate::evidence::disaster) lasts.
//!
//! The checks of one node or one response hold throughout, and the final reads are never exempt. So
//! a write with a surviving copy is there in the end.
//!
//! Exemption `disaster`: The case needs nodes to agree on a ring, on a policy or on who has a copy.
//! Some of it lies between the fault that exceeds the budget for lost data and the end of the
//! operator's recovery. A removal that the cluster forgets counts as that fault. `one-holder`
//! still holds for nodes that have the same ring. A read after the recovery must show a write from
//! before the disaster, unless N changes.

use super::effective_until;
use crate::evidence::{Evidence, Operation};

/// The exemption of a case in this time.
pub(crate) fn exemption(evidence: &Evidence, from_ns: u64, to_ns: u64) -> Option<&'static str> {
    evidence.in_disaster(from_ns, to_ns).then_some("disaster")
}

/// The exemption of a `read` that is promised an earlier `write`.
pub(crate) fn exemption_of_read(
    evidence: &Evidence,
    write: &Operation,
    read: &Operation,
) -> Option<&'static str> {
    // A change of N needs intact copies.
    if evidence.rules.n_changes {
        return exemption(evidence, write.start_ns, effective_until(read));
    }
    let of_write = exemption(evidence, write.start_ns, write.end_ns);
    of_write.or(exemption(evidence, read.start_ns, effective_until(read)))
}
