//! Runs scripts. Each is an invariant with its own name.

use starling_guest::internal::Child;
use starling_harness::Sim;
use starling_harness::internal::{Demand, Job, Stated};
use starling_world::{event, time};

use super::assertions::{state_once, tapped};
use super::with_output;
use crate::file::script::Script;

/// Adds `script` with at most so many `runs` under faults, or with `None` for after them.
pub(super) fn add(sim: &mut Sim, script: &'static Script, runs: Option<u16>) {
    let job = Job::new(&script.name, runs.map(u32::from), script.timeout, move || run(script));
    sim.job(if script.is_continuous && runs.is_some() { job.continuous() } else { job });
}

/// The error says why it is inconclusive.
async fn run(script: &Script) -> Result<(), String> {
    let stated = |holds, details| Stated::new(&script.name, Demand::Always, holds, details);
    state_once(stated(None, String::new()));
    let mut child = Child::start(tapped(&script.program), None);
    let Ok(exit) = time::timeout(script.timeout, child.wait()).await else {
        let text = format!("takes more than its `timeout` of {:?}", script.timeout);
        return Err(with_output(&text, &child.last_output()));
    };
    let end = with_output(&format!("ends with {}", exit.words), &child.last_output());
    if script.inconclusive.iter().any(|code| exit.code == Some((*code).into())) {
        return Err(format!("still {end}"));
    }
    event::observe(|| stated(Some(exit.code == Some(0)), format!("the script {end}")));
    Ok(())
}
