//! Counts the runs of a sweep, and tells new failures from known ones. It prints and saves nothing.

use std::time::Duration;

use crate::catalog::Catalog;
use crate::cli::case::{Case, OtherSeed};
use crate::plan::Plan;
use crate::report::{Report, Verdict};
use crate::subject::Subject;
use crate::summary::checks::Checks;
use crate::summary::findings::{FailedRun, Findings};
use crate::summary::tolerated::Tolerated;
use crate::summary::{Figures, Summary};

/// What has come of the runs so far.
pub(super) struct Tally<'a> {
    pub(super) summary: Summary,
    pub(super) figures: Option<Box<dyn Figures>>,
    /// The counts of the mild plans, on which floors are measured.
    pub(super) of_mild: Checks,
    pub(super) findings: Findings,
    pub(super) known: Tolerated<'a>,
    /// The runs of the main search.
    seeds: usize,
}

/// What one run means for its sweep.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Passed,
    /// A seed has failed in a way that the subject tolerates.
    Known,
    Failed,
}

impl<'a> Tally<'a> {
    pub(super) fn new(subject: &'a impl Subject, catalog: &Catalog) -> Self {
        Self {
            summary: Summary::expecting(catalog).led_by(subject.headlines()),
            figures: subject.figures(),
            of_mild: Checks::default(),
            findings: Findings::default(),
            known: Tolerated::new(subject.known_failures()),
            seeds: 0,
        }
    }

    /// Counts one run. Unless it has passed, [`keep`](Self::keep) must follow.
    pub(super) fn count<P: Plan>(&mut self, case: &Case<'_, P>, report: &Report) -> Standing {
        let has_passed = report.verdict == Verdict::Ok;
        // An extra run is in the summary's counts and digest only if it fails.
        match case {
            Case::Mild { is_extra, .. } => {
                self.of_mild.add(report);
                if *is_extra && has_passed {
                    return Standing::Passed;
                }
            }
            Case::Other(OtherSeed { search, is_extra, .. }) => {
                self.summary.add_to_search(search.headline, search.name, report);
                if *is_extra && has_passed {
                    return Standing::Passed;
                }
                self.summary.other_runs += 1;
            }
            Case::Seed(..) => self.seeds += 1,
            Case::File(..) | Case::Mutated(..) | Case::Known(..) => {}
        }
        if let Some(figures) = &mut self.figures {
            figures.add(report);
        }
        if matches!(case, Case::Seed(..)) && self.known.runs_like(report).is_some() {
            self.summary.add_known(&case.name(), report);
            return Standing::Known;
        }
        self.summary.add(&case.name(), report);
        if !has_passed {
            return Standing::Failed;
        }
        self.findings.passed.insert(case.name(), Duration::from_millis(report.real_ms));
        Standing::Passed
    }

    /// Keeps a failure, whose plan is saved by now.
    pub(super) fn keep(&mut self, standing: Standing, run: FailedRun) {
        if standing == Standing::Known
            && let Some(alike) = self.known.runs_like(&run.report)
        {
            alike.push(run);
        } else {
            self.findings.failed.push(run);
        }
    }

    /// A sentence if most seeds end in a known failure.
    pub(super) fn too_many_known(&self) -> Option<String> {
        let known = self.known.runs().count();
        let seeds = self.seeds;
        (2 * known > seeds).then(|| {
            format!("{known} of {seeds} seeds end in a known failure, so too little is tested")
        })
    }
}
