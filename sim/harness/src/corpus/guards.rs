//! Checks that regression plans still reach what they [guard](crate::plan::Guards).

use crate::plan::Plan;
use crate::report::{Finding, Report, Verdict};
use crate::runner::{Runner, SearchError};
use crate::subject::Subject;

/// How the explanation begins if a plan misses its target.
const LOST: &str = "a guard is lost";

/// What to do about a plan that misses its target.
const ADVICE: &str = "If timing has changed, `corpus --reseed` looks for another seed.";

/// `plan` with the mutant that it guards; `None`: it guards none.
pub(crate) fn mutated<P: Plan>(plan: &P) -> Option<P> {
    let mutant = plan.header().guards.mutant?;
    Some(plan.clone().with(|header| header.mutant = Some(mutant)))
}

/// What a plan must still reach when the bug of this `failure` is fixed: its faults, and a case of
/// the check that has failed. So it needs no mutant.
pub(crate) fn of_failure(failure: &Report) -> Vec<String> {
    let mut events = Vec::new();
    if let Some(check) = failure.findings().first().and_then(Finding::label) {
        let case = Report::case_event(&check, None);
        if failure.events.get(&case).is_some_and(|cases| *cases > 0) {
            events.push(case);
        }
    }
    let faults = failure.faults.iter().filter(|(_, times)| **times > 0);
    events.extend(faults.map(|(kind, _)| kind.clone()));
    events
}

/// The `report` of a plain run, turned into a failure if the run missed a guarded event.
pub(crate) fn check_plain(plan: &impl Plan, mut report: Report) -> Report {
    let count = |name: &str| report.events.get(name).max(report.faults.get(name)).copied();
    let guards = plan.header().guards;
    let guarded = guards.events.iter().map(String::as_str);
    let missed: Vec<&str> = guarded.filter(|name| count(name).unwrap_or(0) == 0).collect();
    if report.verdict != Verdict::Ok || missed.is_empty() {
        return report;
    }
    let why = format!("{LOST}: the run did not reach {missed:?}. {ADVICE}");
    report.lead_with(Verdict::Harness, Finding::new(why));
    Report { stays_whole: true, ..report }
}

/// The `report` of a [`mutated`] run, inverted: it must fail. Its counts are left out.
pub(crate) fn check_mutated(plan: &impl Plan, report: Report) -> Report {
    let inverted = match report.verdict {
        Verdict::Harness => return report,
        Verdict::Ok => {
            let mutant = plan.header().guards.mutant.unwrap_or_default();
            let why = format!("{LOST}: the plan passes with the mutant {mutant}. {ADVICE}");
            Report { stays_whole: true, ..Report::broken(Verdict::Harness, why) }
        }
        Verdict::Safety | Verdict::Liveness | Verdict::Crash => Report::new(Verdict::Ok),
    };
    Report { digest: report.digest, simulated_ms: report.simulated_ms, ..inverted }
}

/// True if `plan` passes, but misses its target.
pub(crate) fn is_lost<S: Subject>(
    runner: &Runner<'_, S>,
    plan: &S::Plan,
    jobs: usize,
) -> Result<bool, SearchError> {
    let plans = std::iter::once(plan.clone()).chain(mutated(plan)).collect();
    let mut reports = runner.run_all(plans, jobs)?;
    let plain = reports.remove(0);
    let is_ok = |report: &Report| report.verdict == Verdict::Ok;
    Ok(is_ok(&plain) && (!is_ok(&check_plain(plan, plain)) || reports.iter().any(is_ok)))
}
