//! What is not checked while a [disaster](crate::evidence::disaster) lasts.
//!
//! The checks of one node or one response hold throughout, and the final reads are never exempt. So
//! a write with a surviving copy is there in the end.
//!
//! Exemption `disaster`: The case needs nodes to agree on a ring, on a policy or on who has a copy.
//! Some of it lies between the fault that exceeds the budget for lost data and the end of the
//! operator's recovery. A removal that the cluster forgets counts as that fault. `one-holder`
//! still holds for nodes that have the same ring.

use crate::evidence::Evidence;

/// The exemption of a case in this time.
pub(crate) fn exemption(evidence: &Evidence, from_ns: u64, to_ns: u64) -> Option<&'static str> {
    evidence.in_disaster(from_ns, to_ns).then_some("disaster")
}
