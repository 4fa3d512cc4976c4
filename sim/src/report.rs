//! The result of one run of Starling: the report of the harness, with the figures in fields.
//!
//! Only released functions and types have this [`Report`]. All other code has that of the harness.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
pub use starling_harness::report::{Outcomes, Verdict};

use crate::measure::quality::Quality;

/// The result of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The verdict.
    pub verdict: Verdict,
    /// The reasons, one paragraph for each finding. Empty if all is well.
    pub explanation: String,
    /// The points of the oracle that were violated, ascending, each once.
    #[serde(default)]
    pub points: Vec<u8>,
    /// The digest of the trace; empty if the run did not end.
    pub digest: String,
    /// The simulated time.
    pub simulated_ms: u64,
    /// The real time.
    pub real_ms: u64,
    /// The time for which the run's process used a processor.
    #[serde(default)]
    pub cpu_ms: u64,
    /// How often each kind of fault began.
    pub faults: BTreeMap<String, u64>,
    /// How often each typed event happened.
    pub events: BTreeMap<String, u64>,
    /// The outcomes of requests, by what they asked.
    pub requests: BTreeMap<String, Outcomes>,
    /// The figures of the failure detector.
    pub detector: Quality,
    /// The time from the last fault until all replicas were equal; `None`: the run did not get
    /// there.
    #[serde(default)]
    pub converged_ms: Option<u64>,
    /// The period of anti-entropy.
    #[serde(default)]
    pub period_ms: u64,
    /// The [pairs](crate::coverage) of events that met, if the run noted them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub met: BTreeSet<(u16, u16)>,
    /// The mutants that the run came to, if it noted them.
    #[serde(default)]
    pub mutants: BTreeSet<String>,
}

impl Report {
    /// A report of a run that did not end.
    pub fn broken(verdict: Verdict, explanation: String) -> Self {
        Self {
            verdict,
            explanation,
            points: Vec::new(),
            digest: String::new(),
            simulated_ms: 0,
            real_ms: 0,
            cpu_ms: 0,
            faults: BTreeMap::new(),
            events: BTreeMap::new(),
            requests: BTreeMap::new(),
            detector: Quality::default(),
            converged_ms: None,
            period_ms: 0,
            met: BTreeSet::new(),
            mutants: BTreeSet::new(),
        }
    }

    /// A summary in one line.
    pub fn line(&self) -> String {
        starling_harness::report::Report::from(self.clone()).line()
    }
}

/// The fields that the harness does not know.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Measured {
    pub(crate) detector: Quality,
    pub(crate) converged_ms: Option<u64>,
    pub(crate) period_ms: u64,
    pub(crate) met: BTreeSet<(u16, u16)>,
}

impl Measured {
    /// The figures in `report`. A run that did not end has none.
    pub(crate) fn of(report: &starling_harness::report::Report) -> Self {
        Self::deserialize(&report.figures).unwrap_or_default()
    }
}

impl From<Report> for starling_harness::report::Report {
    fn from(own: Report) -> Self {
        let Report { detector, converged_ms, period_ms, met, .. } = own;
        let mut report = Self::broken(own.verdict, own.explanation);
        let named = |point: u8| (point, crate::oracle::name(point).to_owned());
        report.violated = own.points.into_iter().map(named).collect();
        (report.digest, report.simulated_ms) = (own.digest, own.simulated_ms);
        (report.real_ms, report.cpu_ms) = (own.real_ms, own.cpu_ms);
        (report.faults, report.events) = (own.faults, own.events);
        (report.requests, report.mutants) = (own.requests, own.mutants);
        report.figures = serde_json::json!(Measured { detector, converged_ms, period_ms, met });
        report
    }
}

impl From<starling_harness::report::Report> for Report {
    fn from(report: starling_harness::report::Report) -> Self {
        let Measured { detector, converged_ms, period_ms, met } = Measured::of(&report);
        Self {
            verdict: report.verdict,
            explanation: report.explanation,
            points: report.violated.into_keys().collect(),
            digest: report.digest,
            simulated_ms: report.simulated_ms,
            real_ms: report.real_ms,
            cpu_ms: report.cpu_ms,
            faults: report.faults,
            events: report.events,
            requests: report.requests,
            detector,
            converged_ms,
            period_ms,
            met,
            mutants: report.mutants,
        }
    }
}
