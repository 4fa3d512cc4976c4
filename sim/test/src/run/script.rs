//! Runs scripts. Each is an invariant with its own name.

use starling_guest::Program;
use starling_guest::internal::Child;
use starling_harness::Sim;
use starling_harness::internal::{Demand, Job, Stated};
use starling_world::net::TcpListener;
use starling_world::{event, time};

use super::assertions::{state_once, tapped};
use super::{control, with_output};
use crate::file::File;
use crate::file::script::Script;

/// Adds `script` with at most so many `runs` under faults, or with `None` for after them.
pub(super) fn add(sim: &mut Sim, file: &'static File, script: &'static Script, runs: Option<u16>) {
    let job = Job::new(&script.name, runs.map(u32::from), script.timeout, move || {
        attempt(file, script, runs.is_none(), |stated| event::observe(|| stated))
    });
    let job =
        job.in_trials(script.is_explored, move || attempt(file, script, true, |stated| stated));
    let job = if script.controls.is_empty() { job } else { job.operating(control::start_all) };
    sim.job(if script.is_continuous && runs.is_some() { job.continuous() } else { job });
}

/// Runs `script` once, and gives `ended` its result. Then it `restores` the services, if asked to.
async fn attempt<T>(
    file: &'static File,
    script: &'static Script,
    restores: bool,
    ended: fn(Stated) -> T,
) -> Result<T, String> {
    if script.controls.is_empty() {
        return run(script, tapped(&script.program), ended).await;
    }
    let result = operate(file, script, ended).await;
    if restores {
        control::start_all();
        let late = |_| "leaves a service that does not get ready".to_owned();
        time::timeout(file.ready_timeout, control::all_ready()).await.map_err(late)?;
    }
    result
}

/// Runs a script that controls services.
async fn operate<T>(
    file: &'static File,
    script: &'static Script,
    ended: fn(Stated) -> T,
) -> Result<T, String> {
    let no_port = |error| format!("gets no port for `starling-service`: {error}");
    let listener = TcpListener::bind("127.0.0.1:0").await.map_err(no_port)?;
    let program = tapped(&script.program)
        .env("STARLING_SERVICE_PORT", listener.local_addr().map_err(no_port)?.port());
    tokio::select! {
        biased;
        result = run(script, program, ended) => result,
        never = control::listen(listener, file, &script.controls) => match never {},
    }
}

/// The error says why it is inconclusive.
async fn run<T>(script: &Script, program: Program, ended: fn(Stated) -> T) -> Result<T, String> {
    let stated = |holds, details| Stated::new(&script.name, Demand::Always, holds, details);
    state_once(stated(None, String::new()));
    let mut child = Child::start(program, None);
    let Ok(exit) = time::timeout(script.timeout, child.wait()).await else {
        let text = format!("takes more than its `timeout` of {:?}", script.timeout);
        return Err(with_output(&text, &child.last_output()));
    };
    let end = with_output(&format!("ends with {}", exit.words), &child.last_output());
    if script.inconclusive.iter().any(|code| exit.code == Some((*code).into())) {
        return Err(format!("still {end}"));
    }
    Ok(ended(stated(Some(exit.code == Some(0)), format!("the script {end}"))))
}
