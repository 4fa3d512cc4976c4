//! Finds out whether a script can run again on the data of its last run.
//!
//! That is the [trial](crate::system::draw) of seed 1 without faults, as `explore` begins with it.
//! So each process finds the same, and a seed alone has the run that it had in a sweep.

use std::time::Duration;

use starling_world::post_mortem;

use crate::report::Verdict;
use crate::subject::{Exploring as _, Keeping};
use crate::sweep;
use crate::system::describe::Sim;
use crate::system::draw::script::Script;

/// True if the script of `plan` must pass its second run. It is tried now, unless that is known.
pub(super) fn is_required(sim: &Sim, plan: &Script) -> bool {
    if !is_open(sim, plan) {
        return plan.testing.is_some_and(|testing| testing.repeats);
    }
    // The calling thread may be reserved for the plan's own run.
    let try_aside = || std::thread::scope(|scope| scope.spawn(|| passes_trial(sim)).join());
    *sim.script_repeats.get_or_init(|| try_aside().unwrap_or(false))
}

/// Tries it in a child, so that later children inherit the result.
pub(crate) fn learn(sim: &Sim, plan: &Script, limit: Duration) {
    if !is_open(sim, plan) || sim.script_repeats.get().is_some() {
        return;
    }
    if let Ok(repeats) = sweep::alone(limit, || passes_trial(sim)) {
        sim.script_repeats.get_or_init(|| repeats);
    }
}

/// True if a second run may be needed, and `plan` does not say what it must show.
fn is_open(sim: &Sim, plan: &Script) -> bool {
    sim.script.is_some() && plan.testing.is_some() && !plan.trial
}

fn passes_trial(sim: &Sim) -> bool {
    let Ok(trial) = sim.trial(1) else { return false };
    let run = || super::run(sim, &trial, Keeping::Nothing, None).run.report;
    post_mortem::unstopped(|| sweep::quietly(run)).verdict == Verdict::Ok
}
