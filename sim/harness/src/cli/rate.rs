//! `replay --seeds`: how often a plan fails with other schedules, delays and lost writes.
//!
//! Any change of a program changes its schedule. So one run that passes does not show a fix.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use super::arguments::ReplayArguments;
use super::sweep::status_line;
use super::{Cli, CommandError};
use crate::output::{self, Status};
use crate::plan::Plan as _;
use crate::report::recording::recorded;
use crate::report::{NOT_INJECTED, Report, Verdict};
use crate::runner::save_failure;
use crate::subject::{Keeping, Subject};
use crate::summary::Summary;
use crate::summary::findings::{FailedRun, Findings};
use crate::summary::tolerated::{KnownFailure, Tolerated};
use crate::sweep::{self};

/// The time in which other schedules may begin, unless the user names one.
pub(super) const SCHEDULES_BUDGET: Duration = Duration::from_secs(60);

/// The runs of one plan.
pub(super) struct Reruns<'a> {
    /// The seed or the file of the plan.
    pub(super) what: &'a str,
    pub(super) seeds: Range<u64>,
    pub(super) time_budget: Option<Duration>,
    pub(super) jobs: Option<usize>,
    /// The failures that do not count.
    pub(super) known: &'a [KnownFailure],
}

impl<S: Subject> Cli<'_, S> {
    /// Tries other schedules for the `plan` of a failure, which has just passed.
    pub(super) fn other_schedules(
        &self,
        plan: &S::Plan,
        what: &str,
        budget: Duration,
        arguments: &ReplayArguments,
    ) -> Result<u8, CommandError> {
        let count = u64::from(arguments.schedules);
        output::line(&format!(
            "\n{what} has failed before, and one different run does not show a fix\n\
             schedules  trying up to {count} others within {budget:.0?}: see --schedules and \
             --time-budget"
        ));
        self.runner().before_runs(plan);
        let first = plan.header().seed.checked_add(count + 1).map_or(1, |end| end - count);
        let reruns = Reruns {
            what,
            seeds: first..first + count,
            time_budget: Some(budget),
            jobs: arguments.jobs,
            known: self.subject.known_failures(),
        };
        let code = self.rate(plan, reruns)?;
        let result = if code == 0 { "passes" } else { "still fails" };
        output::line(&format!("\n{what}: {result} with other schedules"));
        Ok(code)
    }

    /// Runs the faults and operations of `plan` with each of the seeds.
    pub(super) fn rate(&self, plan: &S::Plan, reruns: Reruns<'_>) -> Result<u8, CommandError> {
        let Reruns { what, seeds, time_budget, .. } = reruns;
        let options = self.options(reruns.jobs, time_budget);
        let name = Path::new(what).file_stem().unwrap_or_default().to_string_lossy();
        let with_seed = |seed: u64| plan.clone().reseeded(seed);
        let (mut findings, mut summary) = (Findings::default(), Summary::default());
        let (mut failing, mut runs, mut incomplete) = (Vec::new(), 0, 0);
        let (mut known, mut known_runs) = (Tolerated::new(reruns.known), 0);
        let ended = |seed: &u64, report: &Report| {
            runs += 1;
            if known.runs_like(report).is_some() {
                known_runs += 1;
                return;
            }
            summary.add(&seed.to_string(), report);
            if report.verdict == Verdict::Ok {
                incomplete +=
                    usize::from(report.events.keys().any(|one| one.starts_with(NOT_INJECTED)));
                return;
            }
            let plan = self.program.failures().join(format!("{name}.seed-{seed}.json"));
            let (run, again) = (seed.to_string(), self.replay_line(&plan));
            findings.failed.push(FailedRun {
                run,
                plan,
                again,
                report: report.clone(),
                minimal: None,
            });
            failing.push(*seed);
        };
        let (mut status, total) = (Status::default(), seeds.end - seeds.start);
        let run = |seed: &u64| self.runner().run(&with_seed(*seed), Keeping::Nothing).0;
        sweep::sweep(seeds, options, run, ended, |at| status.update(|| status_line(at, total)))
            .map_err(CommandError::System)?;
        status.clear();
        if runs == 0 {
            return Err(CommandError::Flag("no seed has run within --time-budget".to_owned()));
        }
        output::line(&format!("rate       {}", in_words(failing.len(), runs)));
        if known_runs > 0 {
            output::line(&format!("known      {known_runs} more end with a known failure"));
        }
        if incomplete > 0 {
            output::line(&format!(
                "not begun  a fault of the plan, in {incomplete} runs that passed"
            ));
        }
        for places in findings.groups() {
            let first = &findings.failed[places[0]];
            save_failure(&first.plan, &recorded(with_seed(failing[places[0]]), &first.report))?;
            output::line(&format!("failed     {} like this: {}", places.len(), first.title()));
            output::line(&format!("again      {}", first.again));
        }
        Ok(summary.verdict().exit_code())
    }
}

/// The rate with its Wilson score interval, which also holds for no failure at all.
fn in_words(failed: usize, runs: usize) -> String {
    const Z: f64 = 1.96;
    let (k, n) = (failed as f64, runs as f64);
    let (middle, spread) = (k + Z * Z / 2.0, Z * (k * (n - k) / n + Z * Z / 4.0).sqrt());
    let [low, high] = [middle - spread, middle + spread].map(|end| 100.0 * end.abs() / (n + Z * Z));
    let rate = 100.0 * k / n;
    format!("{failed} of {runs} seeds fail: {rate:.1} % (95 % confidence: {low:.1} to {high:.1} %)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_is_wilsons() {
        assert!(in_words(0, 100).ends_with("0.0 % (95 % confidence: 0.0 to 3.7 %)"));
        assert!(in_words(10, 20).ends_with("50.0 % (95 % confidence: 29.9 to 70.1 %)"));
    }
}
