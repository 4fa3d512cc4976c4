//! Runs a task: one command, which meets a fault and is then checked by its files.
//!
//! ```text
//! undisturbed runs ──> the old files again ──> the run with the fault ──> the check or rules
//! ```
//!
//! The undisturbed runs belong to the start. So all faults share them, and a plan needs nothing
//! else to replay.

mod files;
mod judge;
mod real;
mod real_copy;
mod rules;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use starling_guest::internal::{FaultyCall, take_tally};
use starling_harness::Sim;
use starling_harness::internal::{Job, is_disturbed};
use starling_harness::report::Finding;
use starling_world::disk::{self, Disk};
use starling_world::time;

use self::files::Files;
use self::real_copy::Usual;
use self::rules::Reference;
use super::service;
use crate::file::File;
use crate::file::runner::{Caller, Runner};
use crate::file::task::{APP_FOLDER, Task};

/// A task is the only service.
const PLACE: usize = 0;

/// The pause between two runs, so that a time stamp in a file differs between them.
const PAUSE: Duration = Duration::from_secs(61);

/// What the parts of a run leave for each other.
#[derive(Default)]
struct State {
    /// Only a task without a check has one.
    reference: Option<Arc<Reference>>,
    usual: Usual,
    /// How the run with the fault has ended.
    ended: Option<Ended>,
    /// Why nothing can be tested.
    mistake: Option<String>,
}

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
}

/// One run of the command or of the check.
#[derive(Clone)]
struct Ended {
    end: End,
    /// Its last lines.
    output: Vec<String>,
    faulty: Option<FaultyCall>,
}

#[derive(Clone, PartialEq, Eq)]
enum End {
    Success,
    /// Such as "exit code 1".
    Failure(String),
    Late,
}

/// Adds the task of `file`, if it has one.
pub(super) fn add(sim: &mut Sim, file: &'static File) {
    let Some(task) = &file.services[PLACE].task else { return };
    let job = Job::new(&task.name, Some(1), task.timeout, move || async move {
        disturbed_run(task).await;
        Ok(())
    });
    sim.job(job.task().after(move || async move {
        if let Err(why) = undisturbed_runs(task).await {
            STATE.with_borrow_mut(|state| state.mistake = Some(why));
        }
        Ok(())
    }));
    // No program has such a name.
    let name = if task.has_check { "its check" } else { "the files that it leaves" };
    sim.job(Job::new(name, None, task.timeout, move || async move {
        judge::judge(task).await;
        Ok(())
    }));
    sim.find_mistake(|| STATE.with_borrow(|state| state.mistake.clone()));
}

/// Learns what the command does, and puts the old files back. The error says why it cannot run.
async fn undisturbed_runs(task: &Task) -> Result<(), String> {
    let machine = service::machine(PLACE).ok_or("the machine of the task has not started")?;
    let (start, old) = (disk::snapshot(machine), list(&Files::default()));
    let run_from_start = async || {
        run_calmly(task).await?;
        time::sleep(PAUSE).await;
        Ok::<_, String>(list(&old))
    };
    on_disk(Disk::keep_synced_versions);
    let new = run_from_start().await?;
    let synced = on_disk(Disk::take_synced_versions);
    let paths = take_tally().paths;
    let foreign_file = foreign_file(task, &paths);
    STATE.with_borrow_mut(|state| state.usual = Usual { paths, foreign_file });
    if !task.has_check {
        let is_repeatable = run(task, Caller::Task).await.end == End::Success;
        time::sleep(PAUSE).await;
        let again = is_repeatable.then(|| list(&new));
        on_disk(|disk| disk.restore(&start));
        let twin = run_from_start().await?;
        let reference = Reference { old, new, synced, twin, again };
        STATE.with_borrow_mut(|state| state.reference = Some(reference.into()));
    }
    on_disk(|disk| disk.restore(&start));
    Ok(())
}

/// One of `paths` that the command's words name, and that it has written outside of its directory.
fn foreign_file(task: &Task, paths: &BTreeSet<PathBuf>) -> Option<PathBuf> {
    let is_named = |path: &PathBuf| {
        path.to_str().is_some_and(|path| task.words.iter().any(|word| word.contains(path)))
    };
    let is_outside = |path: &PathBuf| {
        path.is_absolute() && !path.starts_with(APP_FOLDER) && !path.starts_with(&task.project)
    };
    // A new disk has no files outside of the directory.
    let is_written =
        |path: &PathBuf| on_disk(|disk| disk.metadata(path)).is_ok_and(|found| !found.is_dir);
    paths.iter().find(|path| is_outside(path) && is_named(path) && is_written(path)).cloned()
}

/// Runs the command, which must succeed.
async fn run_calmly(task: &Task) -> Result<(), String> {
    let ended = run(task, Caller::Task).await;
    if ended.end == End::Success { Ok(()) } else { Err(obstacle(task, &task.name, &ended)) }
}

async fn disturbed_run(task: &Task) {
    if STATE.with_borrow(|state| state.mistake.is_some()) {
        return;
    }
    take_tally();
    let ended = run(task, Caller::Task).await;
    let ended = Ended { faulty: take_tally().faulty, ..ended };
    STATE.with_borrow_mut(|state| {
        if ended.end != End::Success && !is_disturbed() {
            state.mistake = Some(obstacle(task, &task.name, &ended));
        }
        state.ended = Some(ended);
    });
}

/// Says that `who` has failed without a fault, and what may be in its way.
fn obstacle(task: &Task, who: &str, ended: &Ended) -> String {
    let how = match &ended.end {
        End::Failure(words) => format!("ends with {words}"),
        End::Success | End::Late => format!("takes more than its `timeout` of {:?}", task.timeout),
    };
    let mut lines = vec![format!(
        "{who} {how}, without any fault. It sees only this directory and what is installed. It has \
         no network and no input, and only the variables that --env passes."
    )];
    if !task.has_all_files {
        lines.push("It can change only what --files names, and add new files.".to_owned());
    }
    for path in &task.read_only {
        let path = crate::file::text::shown(&path.to_string_lossy());
        lines.push(format!("It runs from {path}, which is read-only unless --files names it."));
    }
    Finding::new(lines.join("\n")).with_output(ended.output.clone()).to_string()
}

/// Runs the command or the check once.
async fn run(task: &Task, caller: Caller) -> Ended {
    let (runner, deadline) = (Runner::InService((PLACE, 0), caller), time::now() + task.timeout);
    let mut child = loop {
        // Its machine may have just started.
        match service::start(&runner, None).await {
            Some(child) => break child,
            None if time::now() < deadline => time::sleep(service::POLL).await,
            None => return Ended { end: End::Late, output: Vec::new(), faulty: None },
        }
    };
    let end = match time::timeout_at(deadline, child.wait()).await {
        Ok(exit) if exit.code == Some(0) => End::Success,
        Ok(exit) => End::Failure(exit.words),
        Err(_) => End::Late,
    };
    Ended { end, output: child.last_output(), faulty: None }
}

/// The task's files. Most of them are as they were `before`.
fn list(before: &Files) -> Files {
    Files::of(on_disk(|disk| disk.list_below(APP_FOLDER.as_ref())), before)
}

fn on_disk<T>(access: impl FnOnce(&mut Disk) -> T) -> T {
    disk::edit(service::machine(PLACE).expect("the undisturbed runs have needed it"), access)
}
