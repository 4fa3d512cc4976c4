//! Runs several plans from one start.
//!
//! A child of the sweep starts the nodes. Then it forks for each plan in turn, and sends each
//! report as a line. It runs the last plan itself.

use std::io;
use std::time::Duration;

use super::trunk::Branch;
use super::{encode, guarded, outcome, process};
use crate::plan::Plan;
use crate::report::{Report, Verdict};
use crate::subject::Branching;

/// For a child of [`sweep_groups`](super::sweep_groups). If the start fails, that is the report of
/// the first plan.
pub(crate) fn run<P: Plan + Sync>(subject: &dyn Branching<P>, plans: &[P]) -> Report {
    let mut texts = Vec::from_iter(plans.iter().map(Plan::to_json));
    run_and_branch(subject, &plans[0], None, move || {
        let last = texts.pop().unwrap_or_default();
        Ok(fork_each(texts)?.unwrap_or(last))
    })
}

/// Does [`Branching::run_and_branch`], sends the report, and ends the process.
pub(super) fn run_and_branch<P: Sync, T: Send>(
    subject: &dyn Branching<P>,
    plan: &P,
    at_ms: Option<u64>,
    next: impl FnOnce() -> io::Result<String> + Send + Sync + 'static,
) -> T {
    let next = Box::new(|| {
        next().unwrap_or_else(|error| {
            let why = format!("cannot branch the run: {error}. Sweep without --branches");
            process::finish(|| encode(&Report::broken(Verdict::Harness, why)))
        })
    });
    starling_world::branch::on_own_thread(|| {
        process::finish(|| encode(&guarded(|| subject.run_and_branch(plan, at_ms, next))))
    })
}

/// Returns each of `plans` in a child, and then `None` in this process.
pub(super) fn fork_each<T>(plans: impl IntoIterator<Item = T>) -> io::Result<Option<T>> {
    for plan in plans {
        let Some(mut child) = process::fork_run()? else { return Ok(Some(plan)) };
        while !child.pump()? {}
        process::send(&encode(&outcome(child, Duration::ZERO, None)?));
        process::send(b"\n");
    }
    Ok(None)
}

/// Returns `plan` in a child, whose run forks at the step of each of `branches`. This process hands
/// their reports on, and then returns `None`.
pub(super) fn fork_at_steps(plan: String, branches: Vec<Branch>) -> io::Result<Option<String>> {
    let Some(mut child) = process::fork_run()? else {
        await_next(branches);
        return Ok(Some(plan));
    };
    while !child.pump()? {
        while let Some(line) = child.take_line() {
            process::send(&line);
        }
    }
    child.reap().map(|_| None)
}

/// Lets the run go on to the first of `branches`. Ends the process if there is none.
fn await_next(mut branches: Vec<Branch>) {
    let Some(at_ns) = branches.first().map(|first| first.fork_ns) else {
        process::finish(Vec::new)
    };
    starling_world::branch::at(at_ns, move || {
        let later = branches.split_off(branches.partition_point(|one| one.fork_ns <= at_ns));
        match fork_each(branches) {
            Ok(Some(Branch { fault, step, is_probe, .. })) => {
                crate::run::trial::add_fault(fault, step, is_probe.then_some(end_probe));
            }
            Ok(None) => await_next(later),
            // Without a report, a branch gets a start of its own.
            Err(_) => process::finish(Vec::new),
        }
    });
}

fn end_probe(state: u64) -> ! {
    let report = Report { state: Some(state), ..Report::new(Verdict::Ok) };
    process::finish(|| encode(&report))
}
