//! Runs that wait in the middle, and fork for each plan that they are sent.
//!
//! A child sends an empty line when it is there. Then it reads plans, each with a zero byte behind
//! it, and sends each report as a line.

use std::io::{self, PipeWriter, Write as _};
use std::time::{Duration, Instant};

use super::{Running, collect};
use crate::plan::Plan;
use crate::report::Report;
use crate::subject::Branching;

/// One plan up to one moment, in as many processes as run at once.
pub(crate) struct Trunk<P> {
    pub(crate) plan: P,
    at_ms: Option<u64>,
    children: Vec<Running<Slot>>,
    /// A run has ended before that moment.
    is_broken: bool,
}

struct Slot {
    input: Option<PipeWriter>,
    is_there: bool,
    /// The place of the plan that it runs.
    busy: Option<usize>,
}

impl<P: Plan + Sync> Trunk<P> {
    /// See [`Branching::run_and_branch`]. Nothing runs yet.
    pub(crate) const fn new(plan: P, at_ms: Option<u64>) -> Self {
        Self { plan, at_ms, children: Vec::new(), is_broken: false }
    }

    /// The reports of `plans`. `None`: that one needs a run of its own.
    pub(crate) fn run(
        &mut self,
        subject: &dyn Branching<P>,
        plans: &[P],
        jobs: usize,
        limit: Duration,
    ) -> io::Result<Vec<Option<Report>>> {
        let mut reports = vec![None; plans.len()];
        let fits =
            |at: &usize| self.at_ms.is_some() || subject.is_same_start(&self.plan, &plans[*at]);
        let mut left = Vec::from_iter((0..plans.len()).rev().filter(fits));
        self.children.iter_mut().for_each(|one| one.started = Instant::now());
        while !self.is_broken && !left.is_empty()
            || self.children.iter().any(|one| one.case.busy.is_some())
        {
            while !self.is_broken && self.children.len() < jobs.max(1).min(left.len()) {
                self.children.push(self.start(subject)?);
            }
            for Running { case, started, .. } in &mut self.children {
                if let Slot { input: Some(input), is_there: true, busy: busy @ None } = case {
                    (*busy, *started) = (left.pop(), Instant::now());
                    // An error says that the child has died, which `collect` sees too.
                    busy.and_then(|at| write!(input, "{}\0", plans[at].to_json()).ok());
                }
            }
            let ended = collect(&mut self.children, limit)?;
            for Running { case, child, .. } in &mut self.children {
                let Some(line) = child.take_line() else { continue };
                case.is_there = true;
                if let Some(at) = case.busy.take() {
                    reports[at] = serde_json::from_slice(&line).ok();
                }
            }
            for place in ended.into_iter().rev() {
                let Running { case, child, .. } = self.children.swap_remove(place);
                self.is_broken |= !case.is_there;
                child.reap()?;
            }
        }
        Ok(reports)
    }

    #[cfg(not(madsim))]
    fn start(&self, _: &dyn Branching<P>) -> io::Result<Running<Slot>> {
        Err(io::Error::other(crate::cli::WRONG_BUILD))
    }

    #[cfg(madsim)]
    fn start(&self, subject: &dyn Branching<P>) -> io::Result<Running<Slot>> {
        use std::io::{BufRead as _, BufReader};

        use super::branches::{fork_each, run_and_branch};
        use super::{mute, process};

        let (output, input) = io::pipe()?;
        Running::start(Slot { input: Some(input), is_there: false, busy: None }, |slot| {
            // So the child reads an end when its parent dies.
            slot.input = None;
            mute();
            run_and_branch(subject, &self.plan, self.at_ms, || {
                process::send(b"\n");
                let plans = BufReader::new(output)
                    .split(0)
                    .map_while(|text| String::from_utf8(text.ok()?).ok());
                fork_each(plans)?.ok_or(io::ErrorKind::UnexpectedEof.into())
            })
        })
    }
}

impl<P> Drop for Trunk<P> {
    fn drop(&mut self) {
        for Running { child, .. } in self.children.drain(..) {
            child.kill();
            child.reap().ok();
        }
    }
}
