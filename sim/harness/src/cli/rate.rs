//! `replay --seeds`: how often a plan fails with other schedules, delays and lost writes.
//!
//! Any change of a program changes its schedule. So one run that passes does not show a fix.

use std::ops::Range;
use std::path::Path;

use super::arguments::ReplayArguments;
use super::sweep::{jobs, status_line};
use super::{Cli, CommandError, save_failure};
use crate::output::{self, Status};
use crate::plan::{Plan as _, recorded};
use crate::report::{NOT_INJECTED, Report, Verdict};
use crate::subject::{Keeping, Subject};
use crate::sweep::{self, Finding, Findings, Options, Summary};

impl<S: Subject> Cli<'_, S> {
    /// Runs the faults and operations of `plan` with each of `seeds`.
    pub(super) fn rate(
        &self,
        plan: &S::Plan,
        seeds: Range<u64>,
        arguments: &ReplayArguments,
    ) -> Result<u8, CommandError> {
        let ReplayArguments { what, time_budget, .. } = arguments;
        let options = Options {
            jobs: jobs(arguments.jobs),
            time_budget: *time_budget,
            case_limit: self.run_limit,
            keep_going: true,
        };
        let name = Path::new(what).file_stem().unwrap_or_default().to_string_lossy();
        let with_seed = |seed: u64| plan.clone().reseeded(seed);
        let (mut findings, mut summary) = (Findings::default(), Summary::default());
        let (mut failing, mut runs, mut incomplete) = (Vec::new(), 0, 0);
        let ended = |seed: &u64, report: &Report| {
            runs += 1;
            summary.add(&seed.to_string(), report);
            if report.verdict == Verdict::Ok {
                incomplete +=
                    usize::from(report.events.keys().any(|one| one.starts_with(NOT_INJECTED)));
                return;
            }
            let plan = self.program.failures().join(format!("{name}.seed-{seed}.json"));
            let (run, again) = (seed.to_string(), self.replay_line(&plan));
            findings.failed.push(Finding { run, plan, again, report: report.clone(), needs: None });
            failing.push(*seed);
        };
        let (mut status, total) = (Status::default(), seeds.end - seeds.start);
        let run = |seed: &u64| self.run(&with_seed(*seed), Keeping::Nothing).0;
        sweep::sweep(seeds, options, run, ended, |at| status.update(|| status_line(at, total)))
            .map_err(CommandError::System)?;
        status.clear();
        if runs == 0 {
            return Err(CommandError::Flag("no seed has run within --time-budget".to_owned()));
        }
        output::line(&format!("rate       {}", in_words(failing.len(), runs)));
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
