//! Reads the evidence about operators' commands and access.

use starling_world::trace::Trace;

use crate::observed::Observed;
use crate::plan::Scenario;

/// The kinds of events that [`read`] needs.
pub(super) const KINDS: &[&str] = &[];

pub(super) fn read(_plan: &Scenario, _trace: &Trace, _observed: &mut Observed) {}
