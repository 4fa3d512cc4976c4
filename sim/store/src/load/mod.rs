//! Runs a small cluster under steady load, and checks rates and trends.
//!
//! Other runs have a few hundred requests, and check each one. These have thousands, and check none
//! by itself. Memtables, queues and the budgets of background work are small, so minutes show what
//! would take hours in production.

mod checks;
mod clients;
mod course;
mod nodes;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use starling_harness::internal::lock;
use starling_harness::page::{Story, TraceLine};
use starling_harness::report::{Report, Verdict};
use starling_harness::subject::Keeping;

use self::course::{Course, Experimenter, Measurements};
use self::nodes::LoadedNodes;
use crate::mutants;
use crate::plan::load::{Experiment, LoadPlan, Sickness};

/// Runs `plan`. Also returns the trace, if `keeping` asks for it.
pub(crate) fn run(plan: &LoadPlan, keeping: Keeping) -> (Report, Vec<TraceLine>) {
    match plan.experiment {
        Experiment::Backlog { setback } => {
            let mut run = execute(plan, Course::Lasting(setback), keeping);
            if run.report.verdict == Verdict::Ok {
                checks::check_backlogs(&run.measured, &mut run.report);
            }
            (run.report, run.lines)
        }
        Experiment::Sickness { node, sickness } => {
            let dead = execute(plan, Course::Dead(node), Keeping::Nothing);
            if dead.report.verdict != Verdict::Ok {
                return (dead.report, dead.lines);
            }
            let mut sick = execute(plan, Course::Sick(node, sickness), keeping);
            if sick.report.verdict == Verdict::Ok {
                let what = format!("{node} {sickness}");
                checks::check_sickness(&what, &dead.measured, &sick.measured, &mut sick.report);
                if matches!(sickness, Sickness::LostLogs { .. }) {
                    checks::check_lost_logs(&what, &sick.measured, &mut sick.report);
                }
            }
            (sick.report, sick.lines)
        }
    }
}

/// Runs `plan` for a page.
pub(crate) fn story(plan: &LoadPlan) -> Story {
    let (report, _) = starling_harness::sweep::guarded_with(|| run(plan, Keeping::Nothing));
    Story::new(plan, report, Vec::new())
}

/// One simulated world that has ended.
struct LoadRun {
    report: Report,
    lines: Vec<TraceLine>,
    measured: Measurements,
}

fn execute(plan: &LoadPlan, course: Course, keeping: Keeping) -> LoadRun {
    let nodes = Arc::new(LoadedNodes::new(plan.clone()));
    let run = starling_harness::run::run(plan, nodes.clone(), (keeping, &[]), move |cluster, _| {
        Experimenter::new(nodes, cluster.clone(), course)
    });
    let has_lines = matches!(keeping, Keeping::Trace | Keeping::TraceAndLogs);
    let lines = if has_lines { run.trace_lines(|_| None) } else { Vec::new() };
    let (mut report, measured) = (run.report, run.evidence.unwrap_or_default());
    if !run.stuck.is_empty() {
        report.verdict = Verdict::Liveness;
        report.set_findings(run.late);
    }
    // These runs are long, and their checks are blind to other mutants.
    report.mutants.retain(|name| mutants::needs_load(name));
    let outcomes = report.requests.entry("load".to_owned()).or_default();
    for tally in measured.requests.values() {
        outcomes.ok += tally.succeeded;
        outcomes.unknown += tally.failed;
    }
    LoadRun { report, lines, measured }
}
