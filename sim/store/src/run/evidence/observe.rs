//! Fills in [`Evidence`] from the plan and the trace of a run that has ended.

mod addresses;
mod data;
mod engines;
mod inspections;
mod network;
mod operator;
mod protocol;

use starling_world::trace::Trace;

pub(crate) use self::addresses::dns_awaited_until;
pub(crate) use self::operator::wanted_ring;
use crate::events::{self, match_event, world};
use crate::evidence::Evidence;
use crate::plan::ClusterPlan;

/// The events that a run keeps for its checks: all but the most frequent ones, which none reads.
pub(crate) fn kinds() -> Vec<&'static str> {
    let unread = [world::PacketSent::NAME, world::PacketDelivered::NAME, world::DiskWrite::NAME];
    events::all().map(|kind| kind.name).filter(|name| !unread.contains(name)).collect()
}

/// Adds all parts to `observed`, whose public evidence is complete.
pub(crate) fn read(plan: &ClusterPlan, trace: &Trace, observed: &mut Evidence) {
    // The simple store of tests notes no steps, and promises no bounds.
    if !observed.notes.is_empty() {
        network::read(plan, trace, observed);
    }
    addresses::read(plan, trace, observed);
    data::read(plan, trace, observed);
    engines::read(plan, trace, observed);
    protocol::read(plan, trace, observed);
    operator::read(plan, trace, observed);
    inspections::read(plan, trace, observed);
    observed.find_disaster();
    for event in trace.events() {
        match_event!(event.packed(), {
            events::DisasterRecovered { ring, digest } => observed.recover(event.at_ns, ring, digest),
            _ => {},
        });
    }
}
