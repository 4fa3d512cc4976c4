//! `cargo sim coverage`: runs many seeds and prints which events never met.

use std::time::Duration;

use starling_harness::cli::jobs;
use starling_harness::report::{Report, Verdict};
use starling_harness::sweep::{self, Options, Progress};

use crate::coverage::Coverage;
use crate::output::{self, Status};
use crate::plan::ClusterPlan;
use crate::run::{Keeping, run_version};

use super::{CommandError, CoverageArguments};

/// Runs the seeds. A failing one is named, and counts too.
pub(super) fn coverage(arguments: &CoverageArguments) -> Result<u8, CommandError> {
    let seeds = arguments.seeds.clone();
    let total = seeds.end - seeds.start;
    let options = Options {
        jobs: jobs(arguments.jobs),
        time_budget: None,
        case_limit: Duration::from_secs(120),
        keep_going: true,
    };
    let status = std::cell::RefCell::new(Status::default());
    let mut coverage = Coverage::default();
    let mut failed = 0;
    let run = |seed: &u64| {
        sweep::guarded(|| run_version(&ClusterPlan::draw(*seed), Keeping::Pairs, None).report)
    };
    let ended = |seed: &u64, report: &Report| {
        if report.verdict != Verdict::Ok {
            failed += 1;
            status.borrow_mut().clear();
            output::line(&format!("FAILED  {seed}: cargo sim replay {seed}"));
        }
        coverage.add(report);
    };
    let progress = |at: Progress| {
        status.borrow_mut().update(|| format!("{} of {total} runs", at.done));
    };
    sweep::sweep(seeds, options, run, ended, progress).map_err(CommandError::System)?;
    status.borrow_mut().clear();
    output::line(coverage.render().trim_end());
    Ok(u8::from(failed > 0))
}
