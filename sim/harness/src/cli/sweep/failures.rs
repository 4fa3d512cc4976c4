//! What a sweep does with its failures: it saves the plan of each. It runs the first of each group
//! again, with a milder setting, and with less in its plan.

use std::path::Path;

use crate::cli::case::Case;
use crate::cli::minimize::Effort;
use crate::cli::{Cli, CommandError};
use crate::output;
use crate::plan::Plan;
use crate::report::recording::recorded;
use crate::report::{Report, Verdict};
use crate::runner::save_failure;
use crate::subject::{Keeping, Subject};
use crate::summary::findings::{FailedRun, Findings, Minimal};
use crate::sweep;

/// The most groups of a sweep of which a failure is minimized. Each takes up to a minute.
const MINIMIZED_MAX: usize = 5;

impl<S: Subject> Cli<'_, S> {
    /// Writes the plan of a failing seed to `folder`.
    pub(super) fn save_finding(
        &self,
        case: &Case<'_, S::Plan>,
        report: &Report,
        folder: &Path,
    ) -> Result<FailedRun, CommandError> {
        let mut words = case.words();
        let mut save = |plan: S::Plan| {
            let file = folder.join(format!("{}.json", case.name()));
            let is_extra = matches!(case, Case::Mild { is_extra: true, .. });
            let own = self
                .plan_of_run(&case.name())
                .unwrap_or_else(|| self.subject.draw(plan.drawn_by()));
            if is_extra || plan != own {
                words = vec![file.display().to_string()];
            }
            let plan = recorded(plan, report);
            save_failure(&file, &plan).map(|()| file)
        };
        let file = match case {
            Case::File(path, _) | Case::Mutated(path, _) | Case::Known(path, _) => path.clone(),
            Case::Seed(seed, draw) => save(draw(*seed))?,
            Case::Other(other) => save(other.plan())?,
            Case::Mild { plan, .. } => save(plan.clone())?,
        };
        let words: Vec<&str> =
            ["replay"].into_iter().chain(words.iter().map(String::as_str)).collect();
        let again = self.program.line(&words);

        Ok(FailedRun { run: case.name(), plan: file, again, report: report.clone(), minimal: None })
    }

    /// Runs the first failure of each group again, and says so if that is another run.
    pub(in crate::cli) fn repeat_groups(
        &self,
        findings: &mut Findings,
        jobs: usize,
    ) -> Result<(), CommandError> {
        let mut cases = Vec::new();
        for at in findings.groups().iter().map(|runs| runs[0]).take(MINIMIZED_MAX) {
            let FailedRun { plan, report, .. } = &findings.failed[at];
            let plan = self.read_plan(plan)?;
            let recorded = plan.header().expect.and_then(|expect| expect.digest);
            cases.extend((recorded.as_ref() == Some(&report.digest)).then_some((at, plan)));
        }
        let compare = |(at, _): &(usize, _), again: &Report| {
            let FailedRun { run, report, .. } = &mut findings.failed[*at];
            if again.digest != report.digest && !sweep::interrupt::has_come() {
                let text = format!(
                    "this failure does not repeat: a second run has another digest, and the verdict {}. \
                     `check-determinism` shows where they part",
                    again.verdict.name()
                );
                output::line(&format!("unstable   {run}: {text}"));
                report.remarks.push(text);
                report.stays_whole = true;
            }
        };
        let options = self.runner().options(jobs);
        let run = |(_, plan): &(_, S::Plan)| self.runner().run(plan, Keeping::Nothing).0;
        sweep::sweep(cases, options, run, compare, |_| {}).map(drop).map_err(CommandError::System)
    }

    /// Says if the first failure of each group also occurs with a [milder](Subject::milder)
    /// setting.
    pub(super) fn try_milder(
        &self,
        findings: &mut Findings,
        jobs: usize,
    ) -> Result<(), CommandError> {
        const RUNS: u64 = 8;
        for at in findings.groups().iter().map(|runs| runs[0]).take(MINIMIZED_MAX) {
            let FailedRun { run, plan, report, .. } = &mut findings.failed[at];
            let milder = self.subject.milder(&self.read_plan(plan)?);
            let Some((setting, plan)) = milder.filter(|_| !report.digest.is_empty()) else {
                continue;
            };
            let plans =
                (0..RUNS).map(|more| plan.clone().reseeded(plan.header().seed.wrapping_add(more)));
            let mut failed = 0;
            let count = |_: &_, other: &Report| failed += u64::from(other.verdict != Verdict::Ok);
            let options = self.runner().options(jobs);
            sweep::sweep(
                plans,
                options,
                |plan| self.runner().run(plan, Keeping::Nothing).0,
                count,
                |_| {},
            )
            .map_err(CommandError::System)?;
            let text = format!("with {setting}, this plan fails in {failed} of {RUNS} runs");
            output::line(&format!("milder     {run}: {text}"));
            report.remarks.push(text);
        }
        Ok(())
    }

    /// Minimizes the first failure of each group.
    pub(super) fn minimize_groups(
        &self,
        findings: &mut Findings,
        jobs: usize,
        folder: &Path,
    ) -> Result<(), CommandError> {
        let mut first: Vec<usize> = findings.groups().iter().map(|runs| runs[0]).collect();
        first.retain(|at| !findings.failed[*at].report.stays_whole);
        for at in first.into_iter().take(MINIMIZED_MAX) {
            let finding = &mut findings.failed[at];
            let file = folder.join(finding.plan.file_name().unwrap_or_default());
            let effort = Effort { jobs: Some(jobs), ..Effort::default() };
            let small = self.shrink(&file, self.read_plan(&finding.plan)?, effort)?;
            let needs = FailedRun::kinds_in(&small.plan);
            finding.minimal = Some(Minimal { report: small.report, needs });
            finding.plan = small.file;
        }
        Ok(())
    }
}
