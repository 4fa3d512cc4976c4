//! Runs many cases, one process each, and collects their reports.
//!
//! The parent has one thread, draws no plan and starts no runtime. It forks a child for each case,
//! keeps `jobs` of them busy, and reads their reports from pipes. A child that dies, or does not
//! end in time, is a finding with its seed. What a case does is a function from the case to a
//! [`Report`].

#[cfg(madsim)]
pub(crate) mod branches;
mod guard;
#[expect(unsafe_code, reason = "a child must get the default action back, which no wrapper does")]
pub(crate) mod interrupt;
#[expect(unsafe_code, reason = "fork has no safe wrapper")]
mod process;
pub(crate) mod trunk;
#[expect(unsafe_code, reason = "shared memory has no safe wrapper")]
pub(crate) mod watch;

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::report::{Report, Verdict};

use process::{Child, Ended, Exit};

pub use crate::summary::checks::{Cases, Checks};
pub use crate::summary::findings::{FailedRun, FailedRun as Finding, Findings};
pub use crate::summary::overlaps::Span;
#[cfg(madsim)]
pub use guard::quietly;
pub use guard::{guarded, guarded_with};

pub use crate::summary::{Figures, Summary};
#[doc(hidden)]
pub use process::{close_on_exec, mute};

/// How a sweep runs.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The number of children at once; at least 1.
    pub jobs: usize,
    /// No case is begun later than this after the start; `None`: all are.
    pub time_budget: Option<Duration>,
    /// How long one case may take before its child is ended and it fails.
    pub case_limit: Duration,
    /// False: after the first failure no further case is begun.
    pub keep_going: bool,
}

/// The progress of a sweep.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Cases that have ended.
    pub done: u64,
    /// Cases that failed.
    pub failed: u64,
    /// Simulated time of all of them.
    pub simulated_ms: u64,
    /// The time since the start.
    pub elapsed: Duration,
}

struct Running<C> {
    case: C,
    child: Child,
    started: Instant,
    overdue: bool,
    watch: watch::Watch,
}

impl<C> Running<C> {
    fn start(mut case: C, job: impl FnOnce(&mut C) -> Vec<u8>) -> io::Result<Self> {
        let watch = watch::Watch::new()?;
        let child = watch.fork(|| job(&mut case))?;
        Ok(Self { case, child, started: Instant::now(), overdue: false, watch })
    }
}

/// Runs `run` on each of `cases` in a process of its own. Calls `ended` with each report as it
/// comes, and `progress` at least ten times a second.
///
/// # Errors
/// When the system refuses processes or pipes. Children that run then are ended.
pub fn sweep<C>(
    cases: impl IntoIterator<Item = C>,
    options: Options,
    run: impl Fn(&C) -> Report,
    mut ended: impl FnMut(&C, &Report),
    progress: impl FnMut(Progress),
) -> io::Result<Duration> {
    sweep_groups(
        cases.into_iter().map(|case| vec![case]),
        options,
        |one| run(&one[0]),
        |case, report| {
            ended(case, report);
            report.verdict != Verdict::Ok
        },
        progress,
    )
}

/// The cases of one child that have no report yet.
struct Group<C> {
    cases: VecDeque<C>,
    /// Of the others.
    cpu_ms: u64,
}

/// Like [`sweep`], with a process for each group. Before `run` returns the report of a case, it may
/// send those of all earlier ones as lines. Later cases get a new process. `ended` says if a case
/// counts as failed.
pub(crate) fn sweep_groups<C>(
    groups: impl IntoIterator<Item = Vec<C>>,
    options: Options,
    run: impl Fn(&[C]) -> Report,
    mut ended: impl FnMut(&C, &Report) -> bool,
    mut progress: impl FnMut(Progress),
) -> io::Result<Duration> {
    let started = Instant::now();
    let (mut groups, mut left) = (groups.into_iter(), Vec::new());
    let mut running: Vec<Running<Group<C>>> = Vec::new();
    let mut at = Progress { done: 0, failed: 0, simulated_ms: 0, elapsed: Duration::ZERO };
    let stops = |at: Progress| {
        (at.failed > 0 && !options.keep_going)
            || options.time_budget.is_some_and(|budget| started.elapsed() >= budget)
    };
    let mut end = |at: &mut Progress, group: &mut Group<C>, report: &Report| {
        let Some(case) = group.cases.pop_front() else { return };
        group.cpu_ms += report.cpu_ms;
        at.done += 1;

        at.simulated_ms += report.simulated_ms;
        at.failed += u64::from(ended(&case, report));
    };
    loop {
        let stop = stops(at);
        while !stop && running.len() < options.jobs.max(1) {
            let Some(cases) = left.pop().or_else(|| groups.next()) else { break };

            let case = Group { cases: cases.into(), cpu_ms: 0 };
            running.push(Running::start(case, |case| encode(&run(case.cases.make_contiguous())))?);
        }
        if running.is_empty() {
            return Ok(started.elapsed());
        }
        let ready = collect(&mut running, options.case_limit)?;
        for Running { case, child, started, .. } in &mut running {
            while case.cases.len() > 1
                && let Some(line) = child.take_line()
            {
                let real_ms =
                    std::mem::replace(started, Instant::now()).elapsed().as_millis() as u64;
                end(&mut at, case, &Report { real_ms, ..serde_json::from_slice(&line)? });
                if stops(at) {
                    case.cases.clear();
                    child.kill();
                }
            }
        }
        for place in ready.into_iter().rev() {
            let Running { mut case, child, started, overdue, watch } = running.swap_remove(place);
            let mut report = outcome(child, started.elapsed(), overdue.then_some(&watch))?;
            report.cpu_ms = report.cpu_ms.saturating_sub(case.cpu_ms);
            end(&mut at, &mut case, &report);
            left.extend((!case.cases.is_empty()).then(|| case.cases.into()));
        }
        at.elapsed = started.elapsed();
        progress(at);
    }
}

/// Runs `job` in a child that has only the calling thread, and returns its exit code. For a test:
/// its runner has a main thread, which only waits for it, so no sweep could fork from there.
pub(crate) fn single_threaded(job: impl FnOnce() -> u8) -> io::Result<u8> {
    let mut child = process::fork_beside_idle_thread(|| vec![job()])?;
    while !child.pump()? {}
    Ok(child.reap()?.output.first().copied().unwrap_or(Verdict::Crash.exit_code()))
}

/// Runs `job` in a process of its own, and returns what it made.
///
/// # Errors
/// When the system refuses a process, or the process ended early or not within `limit`.
pub fn alone<T: Serialize + DeserializeOwned>(
    limit: Duration,
    job: impl FnOnce() -> T,
) -> io::Result<T> {
    watched(limit, job, |_| {}).map_err(|report| io::Error::other(report.explanation()))
}

/// Like [`alone`]. `progress` gets the simulated time so far, ten times a second.
///
/// # Errors
/// The report of a run that has made nothing.
#[doc(hidden)]
pub fn watched<T: Serialize + DeserializeOwned>(
    limit: Duration,
    job: impl FnOnce() -> T,
    progress: impl FnMut(Duration),
) -> Result<T, Box<Report>> {
    let encoded = || serde_json::to_vec(&job()).expect("what a job makes can be written as JSON");
    let made = serde_json::from_slice(&output_of(limit, encoded, progress)?);
    Ok(made.map_err(|error| Report::broken(Verdict::Harness, error.to_string()))?)
}

/// Like [`watched`], for a job that makes bytes.
pub(crate) fn output_of(
    limit: Duration,
    job: impl FnOnce() -> Vec<u8>,
    mut progress: impl FnMut(Duration),
) -> Result<Vec<u8>, Box<Report>> {
    let ours = |error: io::Error| Report::broken(Verdict::Harness, error.to_string());
    let mut running = [Running::start((), |()| job()).map_err(ours)?];
    while collect(&mut running, limit).map_err(ours)?.is_empty() {
        progress(running[0].watch.reached());
    }
    let [Running { child, overdue, watch, .. }] = running;
    match child.reap().map_err(ours)? {
        Ended { output, exit: Exit::Code(0), .. } => Ok(output),
        Ended { exit, .. } => Err(unfinished(exit, limit, overdue.then_some(&watch)).into()),
    }
}

/// Waits a little for output. Returns the indexes of the children that are done, ascending.
fn collect<C>(running: &mut [Running<C>], case_limit: Duration) -> io::Result<Vec<usize>> {
    let children: Vec<&Child> = running.iter().map(|r| &r.child).collect();
    let readable = process::wait_any(&children, Duration::from_millis(100))?;
    let mut through = Vec::new();
    for (index, (run, readable)) in running.iter_mut().zip(readable).enumerate() {
        run.watch.sample();
        let is_late = run.started.elapsed() > run.watch.limit(case_limit);
        if !run.overdue && (is_late || interrupt::has_come()) {
            run.overdue = true;
            run.child.kill();
        }
        if readable && run.child.pump()? {
            through.push(index);
        }
    }
    Ok(through)
}

fn encode(report: &Report) -> Vec<u8> {
    serde_json::to_vec(report).expect("a report has string keys alone, so it can be written")
}

/// True if this process has a limit at which an allocation fails.
fn has_memory_limit() -> bool {
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let mut values = limits.lines().filter_map(|line| {
        line.strip_prefix("Max address space").or(line.strip_prefix("Max data size"))
    });
    values.any(|value| !value.trim_start().starts_with("unlimited"))
}

/// `overdue` has watched a child that was stopped at its limit.
fn outcome(child: Child, took: Duration, overdue: Option<&watch::Watch>) -> io::Result<Report> {
    let Ended { output, exit, cpu } = child.reap()?;
    let mut report = match (exit, serde_json::from_slice::<Report>(&output)) {
        (Exit::Code(0), Ok(report)) => report,
        (Exit::Code(0), Err(error)) => {
            Report::broken(Verdict::Harness, format!("the run's report cannot be read: {error}"))
        }
        _ => unfinished(exit, took, overdue),
    };
    report.real_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
    report.cpu_ms = u64::try_from(cpu.as_millis()).unwrap_or(u64::MAX);
    Ok(report)
}

fn unfinished(exit: Exit, took: Duration, overdue: Option<&watch::Watch>) -> Report {
    let broken = |explanation: String| Report::broken(Verdict::Crash, explanation);
    match (exit, overdue) {
        (Exit::Signal(_), Some(watch)) => watch.overdue(took),
        (Exit::Signal(libc::SIGKILL), _) => Report::broken(
            Verdict::Harness,
            "the run was killed from outside, as when the real machine is out of memory".to_owned(),
        ),
        (Exit::Signal(libc::SIGABRT), _) if has_memory_limit() => Report::broken(
            Verdict::Harness,
            "the run aborted, as it does at the limit of `ulimit -v` or `ulimit -d`: raise that"
                .to_owned(),
        ),
        (Exit::Signal(signal), _) => broken(format!("the run died by signal {signal}")),
        (Exit::Code(code), _) => broken(format!("the run ended early with exit code {code}")),
    }
}
