//! What nodes do to recover, and operators to maintain them. A sweep lists the faults that never
//! overlapped each of these.

use starling_harness::sweep::Span;
use starling_world::trace::Trace;

/// The events that show an activity.
pub(super) const KINDS: &[&str] = &[
    "hint_delivered",
    "object_salvaged",
    "range_verified",
    "recovery_step",
    "replica_given",
    "secret_rotation_step",
    "segment_replayed",
];

/// The activity that each of [`KINDS`] shows.
const NAMES: [&str; KINDS.len()] =
    ["hint_delivery", "salvage", "verification", "recovery", "hand_over", "rotation", "replay"];

/// An activity counts for this long after its event.
const LASTS_NS: u64 = 100_000_000;

/// The times of the activities in `trace`.
pub(super) fn spans(trace: &Trace) -> impl Iterator<Item = Span> {
    trace.events().filter_map(|event| {
        let at = KINDS.iter().position(|kind| *kind == event.kind)?;
        Some(Span::new(NAMES[at], event.at_ns, event.at_ns + LASTS_NS))
    })
}
