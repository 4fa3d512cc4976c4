//! Runs several plans from one start.
//!
//! A child of the sweep starts the nodes. Then it forks for each plan in turn, and sends each
//! report as a line. It runs the last plan itself.

use std::io;
use std::time::Duration;

use super::{encode, guarded, outcome, process};
use crate::report::{Report, Verdict};
use crate::subject::Branching;

/// For a child of [`sweep_groups`](super::sweep_groups). If the start fails, that is the report of
/// the first plan.
pub(crate) fn run<P: Sync>(subject: &dyn Branching<P>, plans: &[P]) -> Report {
    starling_world::branch::on_own_thread(|| {
        process::finish(|| encode(&guarded(|| subject.run_one_of(plans, choose))))
    })
}

fn choose(count: usize) -> usize {
    fork_each(count).unwrap_or_else(|error| {
        let why = format!("cannot branch the run: {error}. Sweep without --branches");
        process::finish(|| encode(&Report::broken(Verdict::Harness, why)))
    })
}

/// Returns once for each place, each time in another process.
fn fork_each(count: usize) -> io::Result<usize> {
    for place in 0..count - 1 {
        let Some(mut child) = process::fork_run()? else { return Ok(place) };
        while !child.pump()? {}
        process::send(&encode(&outcome(child, Duration::ZERO, None)?));
        process::send(b"\n");
    }
    Ok(count - 1)
}
