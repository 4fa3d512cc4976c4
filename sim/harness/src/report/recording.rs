//! What a plan records of its run, so that a replay can tell what differs.

use super::Report;
use crate::host::Host;
use crate::plan::{Expect, Plan, is_default};

impl Expect {
    /// What `report` found.
    pub fn of(report: &Report) -> Self {
        let digest = Some(report.digest.clone()).filter(|digest| !digest.is_empty());
        Self { verdict: report.verdict.name().to_owned(), digest }
    }
}

/// `plan` with what its run has found and read.
pub(crate) fn recorded<P: Plan>(plan: P, report: &Report) -> P {
    let mut plan = plan.with(|header| header.expect = Some(Expect::of(report)));
    if let Some(files) = plan.real_files() {
        *files = report.inputs.digests();
    }
    if let Some(host) = plan.host() {
        *host = (!is_default(&report.inputs)).then(|| report.host());
    }
    plan
}

impl Report {
    /// This machine, in this run.
    pub(crate) fn host(&self) -> Host {
        Host::current(self.leaks().map(str::to_owned).collect(), self.inputs.timed_work.clone())
    }

    /// The ways in which the host has reached the run: see `sim/docs/limits.md`.
    #[doc(hidden)]
    pub fn leaks(&self) -> impl Iterator<Item = &str> {
        self.events.keys().filter_map(|event| event.strip_prefix("leaked_"))
    }
}

/// The paths of what the run of `report` has read itself.
pub fn read_by(report: &Report) -> impl Iterator<Item = &str> {
    report.inputs.own_paths()
}
