//! Checks that regression plans still reach what they [guard](crate::plan::guards).

use std::path::Path;

use crate::output;
use crate::plan::Scenario;
use crate::report::{Report, Verdict};

use super::CommandError;
use super::minimize::run_all;
use super::subject::Subject;
use super::sweep::plans_in;

/// The most seeds that [`reseed`] tries for one plan.
const SEEDS_MAX: u64 = 64;

/// How the explanation begins if a plan misses its target.
pub(super) const LOST: &str = "a guard is lost";

/// What to do about a plan that misses its target.
const ADVICE: &str = "If timing has changed, `corpus --reseed` looks for another seed.";

/// `plan` with the mutant that it guards; `None`: it guards none.
pub(super) fn mutated(plan: &Scenario) -> Option<Scenario> {
    let mutant = plan.guards.mutant.as_deref()?;
    Some(plan.clone().with_mutant(Some(mutant)))
}

/// The `report` of a plain run, turned into a failure if the run missed a guarded event.
pub(super) fn check_plain(plan: &Scenario, report: Report) -> Report {
    let count = |name: &str| report.events.get(name).max(report.faults.get(name)).copied();
    let guarded = plan.guards.events.iter().map(String::as_str);
    let missed: Vec<&str> = guarded.filter(|name| count(name).unwrap_or(0) == 0).collect();
    if report.verdict != Verdict::Ok || missed.is_empty() {
        return report;
    }
    let explanation = format!("{LOST}: the run did not reach {missed:?}. {ADVICE}");
    Report { verdict: Verdict::Harness, explanation, ..report }
}

/// The `report` of a [`mutated`] run, inverted: it must fail. Its counts are left out.
pub(super) fn check_mutated(plan: &Scenario, report: Report) -> Report {
    let inverted = match report.verdict {
        Verdict::Harness => return report,
        Verdict::Ok => {
            let mutant = plan.guards.mutant.as_deref().unwrap_or_default();
            let why = format!("{LOST}: the plan passes with the mutant {mutant}. {ADVICE}");
            Report::broken(Verdict::Harness, why)
        }
        Verdict::Safety | Verdict::Liveness | Verdict::Crash => {
            Report::broken(Verdict::Ok, String::new())
        }
    };
    Report { digest: report.digest, simulated_ms: report.simulated_ms, ..inverted }
}

/// Gives each plan in `folder` that misses its target the next seed with which it does not.
///
/// The search also stops at a seed that fails without a mutant, so that it hides no bug.
pub(super) fn reseed(subject: &Subject, folder: &Path, jobs: usize) -> Result<(), CommandError> {
    for (file, mut plan) in plans_in(folder)? {
        let first = plan.seed;
        for seed in (0..SEEDS_MAX).map(|step| first.wrapping_add(step)) {
            plan.seed = seed;
            if is_lost(subject, &plan, jobs)? {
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
fn is_lost(subject: &Subject, plan: &Scenario, jobs: usize) -> Result<bool, CommandError> {
    let plans = std::iter::once(plan.clone()).chain(mutated(plan)).collect();
    let mut reports = run_all(subject, plans, jobs)?;
    let plain = reports.remove(0);
    let is_ok = |report: &Report| report.verdict == Verdict::Ok;
    Ok(is_ok(&plain) && (!is_ok(&check_plain(plan, plain)) || reports.iter().any(is_ok)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_regression_plan_says_what_it_guards() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../seeds");
        for (file, plan) in plans_in(&folder).unwrap() {
            assert!(!plan.guards.is_empty(), "{} has no `guards`", file.display());
            assert!(!plan.about.is_empty(), "{} has no `about`", file.display());
        }
    }
}
