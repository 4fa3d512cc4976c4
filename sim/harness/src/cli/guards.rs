//! Checks that regression plans still reach what they [guard](crate::plan::Guards).

use std::path::Path;

use super::case::Corpus;
use super::{Cli, CommandError};
use crate::output;
use crate::plan::Plan;
use crate::report::{Report, Verdict};
use crate::subject::Subject;

/// The most seeds that `--reseed` tries for one plan.
const SEEDS_MAX: u64 = 64;

/// How the explanation begins if a plan misses its target.
pub(super) const LOST: &str = "a guard is lost";

/// What to do about a plan that misses its target.
const ADVICE: &str = "If timing has changed, `corpus --reseed` looks for another seed.";

/// `plan` with the mutant that it guards; `None`: it guards none.
pub(super) fn mutated<P: Plan>(plan: &P) -> Option<P> {
    let mutant = plan.header().guards.mutant?;
    Some(plan.clone().with(|header| header.mutant = Some(mutant)))
}

/// The `report` of a plain run, turned into a failure if the run missed a guarded event.
pub(super) fn check_plain(plan: &impl Plan, report: Report) -> Report {
    let count = |name: &str| report.events.get(name).max(report.faults.get(name)).copied();
    let guards = plan.header().guards;
    let guarded = guards.events.iter().map(String::as_str);
    let missed: Vec<&str> = guarded.filter(|name| count(name).unwrap_or(0) == 0).collect();
    if report.verdict != Verdict::Ok || missed.is_empty() {
        return report;
    }
    let explanation = format!("{LOST}: the run did not reach {missed:?}. {ADVICE}");
    Report { verdict: Verdict::Harness, explanation, ..report }
}

/// The `report` of a [`mutated`] run, inverted: it must fail. Its counts are left out.
pub(super) fn check_mutated(plan: &impl Plan, report: Report) -> Report {
    let inverted = match report.verdict {
        Verdict::Harness => return report,
        Verdict::Ok => {
            let mutant = plan.header().guards.mutant.unwrap_or_default();
            let why = format!("{LOST}: the plan passes with the mutant {mutant}. {ADVICE}");
            Report::broken(Verdict::Harness, why)
        }
        Verdict::Safety | Verdict::Liveness | Verdict::Crash => {
            Report::broken(Verdict::Ok, String::new())
        }
    };
    Report { digest: report.digest, simulated_ms: report.simulated_ms, ..inverted }
}

impl<S: Subject> Cli<'_, S> {
    /// Gives each plan in `folder` that misses its target the next seed with which it does not.
    /// The target of a known failure is to fail.
    ///
    /// The search also stops at a seed that fails without a mutant, so that it hides no bug.
    pub(super) fn reseed(&self, folder: &Path, jobs: usize) -> Result<(), CommandError> {
        let Corpus { passing, known } = self.plans_in(folder)?;
        let first_known = passing.len();
        for (at, (file, mut plan)) in passing.into_iter().chain(known).enumerate() {
            let first = plan.header().seed;
            for seed in (0..SEEDS_MAX).map(|step| first.wrapping_add(step)) {
                plan = plan.with(|header| header.seed = seed);
                let is_lost = if at < first_known {
                    self.is_lost(&plan, jobs)?
                } else {
                    self.run_all(vec![plan.clone()], jobs)?[0].verdict == Verdict::Ok
                };
                if is_lost {
                    continue;
                }
                if seed != first {
                    std::fs::write(&file, plan.to_json())
                        .map_err(|error| CommandError::Output(file.clone(), error))?;
                    output::line(&format!("reseeded   {}: {first} to {seed}", file.display()));
                }
                break;
            }
        }
        Ok(())
    }

    /// True if `plan` passes, but misses its target.
    fn is_lost(&self, plan: &S::Plan, jobs: usize) -> Result<bool, CommandError> {
        let plans = std::iter::once(plan.clone()).chain(mutated(plan)).collect();
        let mut reports = self.run_all(plans, jobs)?;
        let plain = reports.remove(0);
        let is_ok = |report: &Report| report.verdict == Verdict::Ok;
        Ok(is_ok(&plain) && (!is_ok(&check_plain(plan, plain)) || reports.iter().any(is_ok)))
    }
}
