//! Fills in [`Observed`] from the plan and the trace of a run that has ended.

mod data;
mod network;
mod operator;
mod protocol;

use starling_world::trace::Trace;

use crate::observed::Observed;
use crate::plan::Scenario;

/// The kinds of events that [`read`] needs.
pub(super) fn kinds() -> Vec<&'static str> {
    [data::KINDS, network::KINDS, operator::KINDS, protocol::KINDS].concat()
}

/// Adds all parts to `observed`, whose public evidence is complete.
pub(super) fn read(plan: &Scenario, trace: &Trace, observed: &mut Observed) {
    network::read(plan, trace, observed);
    data::read(plan, trace, observed);
    protocol::read(plan, trace, observed);
    operator::read(plan, trace, observed);
}
