//! What all searches share: it runs the plans of a subject, and saves those that fail.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::page::Replay;
use crate::plan::{Plan, PlanError};
use crate::report::{Report, Verdict};
use crate::subject::{Keeping, Subject};
use crate::sweep::trunk::Trunk;
use crate::sweep::{self, Options};

/// Runs the plans of a subject.
pub(crate) struct Runner<'a, S> {
    pub(crate) subject: &'a S,
    /// The real time that one run may take.
    pub(crate) limit: Duration,
}

/// Why a search could not go on.
#[derive(Debug)]
pub(crate) enum SearchError {
    /// The operating system has refused a process or a pipe.
    System(std::io::Error),
    /// The subject has refused a plan that the search has made.
    Plan(PathBuf, PlanError),
    /// The plan of a failure could not be written.
    Failure(PathBuf, std::io::Error),
}

impl<S: Subject> Runner<'_, S> {
    /// True if both reports show the same failure, also by the subject's own symptom.
    pub(crate) fn is_same_failure(&self, one: &Report, other: &Report) -> bool {
        one.fails_like(other) && self.subject.symptom(one) == self.subject.symptom(other)
    }

    /// Runs `plan` in this process. A panic is a verdict.
    pub(crate) fn run(&self, plan: &S::Plan, keeping: Keeping) -> (Report, Vec<String>) {
        let (report, lines) = self.guarded(plan, || self.subject.run(plan, keeping));
        (report, lines.unwrap_or_default())
    }

    /// The same for a reader.
    pub(crate) fn replay(&self, plan: &S::Plan, keeping: Keeping) -> Replay {
        let job = || {
            let Replay { report, lines, steps } = self.subject.replay(plan, keeping);
            (report, (lines, steps))
        };
        let (report, told) = self.guarded(plan, job);
        let (lines, steps) = told.unwrap_or_default();
        Replay { report, lines, steps }
    }

    /// Does the `job` that runs `plan`. Only its report is left if it panics.
    fn guarded<T: Send>(
        &self,
        plan: &S::Plan,
        job: impl FnOnce() -> (Report, T) + Send,
    ) -> (Report, Option<T>) {
        crate::confinement::enter(None);
        let warm_up = || {
            let other = self.subject.draw(plan.header().seed.wrapping_add(1));
            self.subject.run(&other, Keeping::Nothing);
        };
        sweep::guarded_with(|| crate::twins::perform(job, warm_up))
    }

    /// The options of a sweep that runs all its cases, `jobs` at once.
    pub(crate) const fn options(&self, jobs: usize) -> Options {
        Options { jobs, time_budget: None, case_limit: self.limit, keep_going: true }
    }

    pub(crate) fn before_runs(&self, plan: &S::Plan) {
        self.subject.before_runs(&|| plan.clone(), self.limit);
    }

    /// Like [`run_all`](Self::run_all), from `trunk` as far as that is possible. `known` is how its
    /// plan ends.
    pub(crate) fn run_from(
        &self,
        trunk: &mut Trunk<S::Plan>,
        known: Verdict,
        plans: Vec<S::Plan>,
        jobs: usize,
    ) -> Result<Vec<Report>, SearchError> {
        let Some(branching) = self.subject.branching() else { return self.run_all(plans, jobs) };
        let mut reports =
            trunk.run(branching, &plans, jobs, self.limit).map_err(SearchError::System)?;
        // A branch may have met a limit of its own: its checks cannot start threads, for one.
        for report in &mut reports {
            report.take_if(|one| one.verdict >= Verdict::Crash && one.verdict != known);
        }
        let rest = plans.into_iter().zip(&reports).filter(|(_, report)| report.is_none());
        let mut rest = self.run_all(rest.map(|(plan, _)| plan).collect(), jobs)?.into_iter();
        Ok(reports.into_iter().filter_map(|report| report.or_else(|| rest.next())).collect())
    }

    /// Runs all of `plans`, a process each. Returns the reports in the same order.
    pub(crate) fn run_all(
        &self,
        plans: Vec<S::Plan>,
        jobs: usize,
    ) -> Result<Vec<Report>, SearchError> {
        plans.iter().for_each(|plan| self.before_runs(plan));
        let options = self.options(jobs);
        let mut reports: Vec<Option<Report>> = plans.iter().map(|_| None).collect();
        let run = |place: &usize| {
            sweep::mute();
            self.run(&plans[*place], Keeping::Nothing).0
        };
        let ended = |place: &usize, report: &Report| reports[*place] = Some(report.clone());
        sweep::sweep(0..plans.len(), options, run, ended, |_| {}).map_err(SearchError::System)?;
        Ok(reports
            .into_iter()
            .map(|report| report.expect("every case ends with a report"))
            .collect())
    }
}

/// Writes a file, and makes its folder.
pub(crate) fn save(file: &Path, text: &str) -> std::io::Result<()> {
    make_folder_of(file)?;
    std::fs::write(file, text)
}

pub(crate) fn make_folder_of(file: &Path) -> std::io::Result<()> {
    file.parent().map_or(Ok(()), std::fs::create_dir_all)
}

/// Writes the plan of a failing run.
pub(crate) fn save_failure(file: &Path, plan: &impl Plan) -> Result<(), SearchError> {
    // In one step, so that Ctrl-C leaves no half file.
    let partial = file.with_extension(format!("{}.partial", std::process::id()));
    let saved = save(&partial, &plan.to_json()).and_then(|()| std::fs::rename(&partial, file));
    saved.map_err(|error| SearchError::Failure(file.to_owned(), error))
}
