//! Explains a run: the evidence that its machines have left, its steps and its messages.

mod evidence;
pub(super) mod masks;
mod messages;
mod sequence;
mod steps;
pub(super) mod story;
mod value;

use crate::report::Verdict;
use crate::subject::{Keeping, NextPlan};
use crate::system::describe::Sim;
use crate::system::draw::script::Script;
use crate::system::run::verdict::Checked;

/// Runs `plan`. If the system fails, the report gets the evidence.
pub(super) fn run(
    sim: &Sim,
    plan: &Script,
    keeping: Keeping,
    branch: Option<(Option<u64>, NextPlan)>,
) -> Checked {
    let mut checked = crate::system::run::run(sim, plan, keeping, branch);
    if !matches!(checked.run.report.verdict, Verdict::Ok | Verdict::Harness) {
        checked.run.report.evidence = checked.evidence(plan.nodes.len(), sim.detector);
    }
    checked
}
