//! Runs scripts. Each is an invariant with its own name.

use starling_guest::Program;
use starling_harness::Sim;
use starling_harness::internal::{Attempted, Demand, Job, Stated};
use starling_harness::report::Finding;
use starling_world::net::TcpListener;
use starling_world::net::divert::Mark;
use starling_world::{event, time};

use super::assertions::state_once;
use super::{control, service};
use crate::file::File;
use crate::file::runner::Runner;
use crate::file::script::{Script, When};

/// Adds `script`. `when` may differ from its own.
pub(super) fn add(sim: &mut Sim, file: &'static File, script: &'static Script, when: When) {
    let runs = match when {
        When::AfterHealing => None,
        When::DuringFaults { runs } | When::DuringAndAfter { runs } => Some(runs.into()),
        When::Throughout => Some(1),
    };
    let job = Job::new(&script.name, runs, script.timeout, move || {
        attempt(file, script, runs.is_none(), None, |stated| event::observe(|| stated))
    });
    let job = job
        .in_trials(script.is_explored, move || attempt(file, script, true, None, |stated| stated));
    // A service that the script has stopped would hold it up for ever.
    let is_carried = script.is_carried && script.controls.is_empty();
    let job = job
        .relayed(is_carried, move |mark| attempt(file, script, true, Some(mark), |stated| stated));
    let job = if script.controls.is_empty() { job } else { job.operating(control::start_all) };
    sim.job(match when {
        When::AfterHealing | When::DuringFaults { .. } => job,
        When::DuringAndAfter { .. } => job.suite(),
        When::Throughout => job.continuous(),
    });
}

/// Runs `script` once, and gives `ended` its result. Then it `restores` the services, if asked to.
async fn attempt<T>(
    file: &'static File,
    script: &'static Script,
    restores: bool,
    mark: Option<Mark>,
    ended: fn(Stated) -> T,
) -> Attempted<T> {
    let Some(program) = script.runner.program().filter(|_| !script.controls.is_empty()) else {
        return run(script, &script.runner, mark, ended).await;
    };
    let result = operate(file, script, program, mark, ended).await;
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
    program: &Program,
    mark: Option<Mark>,
    ended: fn(Stated) -> T,
) -> Attempted<T> {
    let no_port = |error| format!("gets no port for `starling-service`: {error}");
    let listener = TcpListener::bind("127.0.0.1:0").await.map_err(no_port)?;
    let port = listener.local_addr().map_err(no_port)?.port();
    let runner = Runner::Own(program.clone().env("STARLING_SERVICE_PORT", port).into());
    tokio::select! {
        biased;
        result = run(script, &runner, mark, ended) => result,
        never = control::listen(listener, file, &script.controls) => match never {},
    }
}

/// The error says why it is inconclusive.
async fn run<T>(
    script: &Script,
    runner: &Runner,
    mark: Option<Mark>,
    ended: fn(Stated) -> T,
) -> Attempted<T> {
    let stated =
        |holds, details: Finding| Stated::new(&script.name, Demand::Always, holds, details);
    state_once(stated(None, Finding::default()));
    let deadline = time::now() + script.timeout;
    let start = service::start_marked(runner, None, mark);
    let Ok(Some(mut child)) = time::timeout_at(deadline, start).await else {
        return Err("cannot start, since its service is down".to_owned().into());
    };
    let Ok(exit) = time::timeout_at(deadline, child.wait()).await else {
        let text = format!("takes more than its `timeout` of {:?}", script.timeout);
        return Err(Finding::new(text).with_output(child.last_output()).into());
    };
    if exit.is_cut_off {
        return Err("has gone down with its service".to_owned().into());
    }
    let end = super::ended(format!("ends with {}", exit.words), &exit, child.last_output());
    if script.inconclusive.iter().any(|code| exit.code == Some((*code).into())) {
        return Err(end.after("still ").into());
    }
    Ok(ended(stated(Some(exit.code == Some(0)), end.after("the script "))))
}
