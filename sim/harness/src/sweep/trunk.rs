//! Runs that wait in the middle, and fork for each plan that they are sent.
//!
//! A child sends an empty line whenever it is ready for an order. It reads that as a line, and
//! sends each report as a line.

use std::io::{self, PipeWriter, Write as _};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::{Running, collect, interrupt};
use crate::plan::step::Step;
use crate::plan::{Fault, Plan};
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

/// The text of a plan to go on with.
#[derive(Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) plan: String,
    /// In the order of their times. If there are any, the plan runs only to fork for each.
    pub(crate) branches: Vec<Branch>,
}

/// A fork that goes on with one more fault.
#[derive(Serialize, Deserialize)]
pub(crate) struct Branch {
    pub(crate) fault: Fault,
    pub(crate) step: Step,
    /// The last moment before the step at which the run can fork.
    pub(crate) fork_ns: u64,
    /// It ends as soon as it knows the [state](Report::state) that its fault leaves.
    pub(crate) is_probe: bool,
}

struct Slot {
    input: Option<PipeWriter>,
    is_there: bool,
    /// The places of the order and the branch that it runs.
    busy: Option<(usize, usize)>,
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
        let places = Vec::from_iter((0..plans.len()).filter(fits));
        let order = |at: &usize| Order { plan: plans[*at].to_json(), branches: Vec::new() };
        let orders = Vec::from_iter(places.iter().map(order));
        self.serve(subject, &orders, jobs, limit, |(order, _), report| {
            reports[places[order]] = Some(report);
            true
        })?;
        Ok(reports)
    }

    /// Runs `orders` until `ended` returns false. That gets each report, with the places of its
    /// order and its branch. A run without a report needs a start of its own.
    pub(crate) fn serve(
        &mut self,
        subject: &dyn Branching<P>,
        orders: &[Order],
        jobs: usize,
        limit: Duration,
        mut ended: impl FnMut((usize, usize), Report) -> bool,
    ) -> io::Result<()> {
        let mut left = Vec::from_iter((0..orders.len()).rev());
        self.children.iter_mut().for_each(|one| one.started = Instant::now());
        while !self.is_broken && !left.is_empty()
            || self.children.iter().any(|one| one.case.busy.is_some())
        {
            while !self.is_broken && self.children.len() < jobs.max(1).min(left.len()) {
                self.children.push(self.start(subject)?);
            }
            for Running { case, started, .. } in &mut self.children {
                if let Slot { input: Some(input), is_there: true, busy: busy @ None } = case {
                    (*busy, *started) = (left.pop().map(|order| (order, 0)), Instant::now());
                    let Some((order, _)) = *busy else { continue };
                    // An error says that the child has died, which `collect` sees too.
                    writeln!(input, "{}", serde_json::to_string(&orders[order])?).ok();
                }
            }
            let (dead, mut goes_on) = (collect(&mut self.children, limit)?, true);
            for Running { case, child, started, .. } in &mut self.children {
                while let Some(line) = child.take_line() {
                    if line == b"\n" {
                        (case.is_there, case.busy) = (true, None);
                    } else if let Some((order, branch)) = case.busy {
                        (case.busy, *started) = (Some((order, branch + 1)), Instant::now());
                        if let Ok(report) = serde_json::from_slice(&line) {
                            goes_on &= ended((order, branch), report);
                        }
                    }
                }
            }
            for place in dead.into_iter().rev() {
                let Running { case, child, .. } = self.children.swap_remove(place);
                self.is_broken |= !case.is_there;
                child.reap()?;
            }
            if !goes_on || interrupt::has_come() {
                self.stop();
                break;
            }
        }
        Ok(())
    }

    #[cfg(not(madsim))]
    fn start(&self, _: &dyn Branching<P>) -> io::Result<Running<Slot>> {
        Err(io::Error::other(crate::text::WRONG_BUILD))
    }

    #[cfg(madsim)]
    fn start(&self, subject: &dyn Branching<P>) -> io::Result<Running<Slot>> {
        use std::io::{BufRead as _, BufReader};

        use super::branches::{fork_at_steps, fork_each, run_and_branch};
        use super::{mute, process};

        let (output, input) = io::pipe()?;
        Running::start(Slot { input: Some(input), is_there: false, busy: None }, |slot| {
            // So the child reads an end when its parent dies.
            slot.input = None;
            mute();
            run_and_branch(subject, &self.plan, self.at_ms, || {
                process::send(b"\n");
                for line in BufReader::new(output).lines() {
                    let Order { plan, branches } = serde_json::from_str(&line?)?;
                    let own = match branches.is_empty() {
                        true => fork_each([plan])?,
                        false => fork_at_steps(plan, branches)?,
                    };
                    if let Some(plan) = own {
                        return Ok(plan);
                    }
                    process::send(b"\n");
                }
                Err(io::ErrorKind::UnexpectedEof.into())
            })
        })
    }
}

impl<P> Drop for Trunk<P> {
    fn drop(&mut self) {
        self.stop();
    }
}

impl<P> Trunk<P> {
    fn stop(&mut self) {
        for Running { child, .. } in self.children.drain(..) {
            child.kill();
            child.reap().ok();
        }
    }
}
