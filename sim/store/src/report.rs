//! What a run of Starling measures, beside its verdict: the figures in the harness's [`Report`].

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use starling_harness::report::Report;

use crate::quality::Quality;

/// The figures of one run.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Measured {
    /// The figures of the failure detector.
    pub(crate) detector: Quality,
    /// The time from the last fault until all replicas were equal; `None`: the run did not get
    /// there.
    pub(crate) converged_ms: Option<u64>,
    /// The period of anti-entropy.
    pub(crate) period_ms: u64,
    /// The [pairs](crate::coverage) of events that met, if the run noted them.
    pub(crate) met: BTreeSet<(u16, u16)>,
}

impl Measured {
    /// The figures in `report`. A run that did not end has none.
    pub(crate) fn of(report: &Report) -> Self {
        Self::deserialize(&report.figures).unwrap_or_default()
    }
}
