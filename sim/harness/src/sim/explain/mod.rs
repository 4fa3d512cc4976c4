//! Explains a run: the evidence that its machines have left, its steps and its messages.

mod evidence;
pub(super) mod masks;
mod messages;
mod sequence;
mod steps;
pub(super) mod story;
mod value;

use crate::report::Verdict;
use crate::sim::describe::Sim;
use crate::sim::draw::script::Script;
use crate::sim::run::verdict::Checked;
use crate::subject::{Keeping, NextPlan};

/// Runs `plan`. If the system fails, the report gets the evidence.
pub(super) fn run(
    sim: &Sim,
    plan: &Script,
    keeping: Keeping,
    branch: Option<(Option<u64>, NextPlan)>,
) -> Checked {
    let mut checked = crate::sim::run::run(sim, plan, keeping, branch);
    if !matches!(checked.run.report.verdict, Verdict::Ok | Verdict::Harness) {
        checked.run.report.evidence = checked.evidence(plan.nodes.len(), sim.detector);
    }
    checked
}
