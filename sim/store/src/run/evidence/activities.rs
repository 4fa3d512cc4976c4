//! What nodes do to recover, and operators to maintain them. A sweep lists the faults that never
//! overlapped each of these.

use starling_harness::sweep::Span;
use starling_world::trace::Trace;

use crate::events::{self, node};

/// Each activity, and the event that shows it.
const ACTIVITIES: [(&str, &str); 7] = [
    ("hand_over", node::ReplicaGiven::NAME),
    ("hint_delivery", node::HintDelivered::NAME),
    ("recovery", node::RecoveryStep::NAME),
    ("replay", node::SegmentReplayed::NAME),
    ("rotation", events::SecretRotationStep::NAME),
    ("salvage", node::ObjectSalvaged::NAME),
    ("verification", node::RangeVerified::NAME),
];

/// An activity counts for this long after its event.
const LASTS_NS: u64 = 100_000_000;

/// The times of the activities in `trace`.
pub(crate) fn spans(trace: &Trace) -> impl Iterator<Item = Span> {
    trace.events().filter_map(|event| {
        let (name, _) = ACTIVITIES.iter().find(|(_, kind)| *kind == event.kind)?;
        Some(Span::new(name, event.at_ns, event.at_ns + LASTS_NS))
    })
}
