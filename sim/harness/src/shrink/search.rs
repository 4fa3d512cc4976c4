//! The search for the smallest plan that fails as a given one does.
//!
//! It first cuts what the violation does not name. Each better plan is saved at once, so an
//! interrupted search loses nothing.
//!
//! Delta debugging (Zeller and Hildebrandt, 2002): takes halves out of a plan, then quarters, …
//! then single [parts](crate::shrink), and keeps every smaller plan that fails in the same way. It
//! ends when nothing more can go. At last it shows for each fault that is left what happens without
//! it.

use std::ops::Range;
use std::path::Path;
use std::time::Instant;

use super::Kind;
use super::focus::Focus;
use crate::corpus::guards;
use crate::output::Status;
use crate::plan::Plan;
use crate::report::{Report, Verdict};
use crate::runner::{Runner, SearchError, save_failure};
use crate::subject::Subject;
use crate::sweep::trunk::Trunk;

/// The most rounds through all kinds of parts.
const ROUNDS_MAX: usize = 6;

/// After so many requests, or groups of them, in a row that cannot go, the failure depends on the
/// timing of nearly all. The search then goes on with other parts.
const MISSES_MAX: usize = 24;

pub(crate) struct Search<'a, S: Subject> {
    /// The start of the best plan.
    trunk: Trunk<S::Plan>,
    runner: Runner<'a, S>,
    /// Where the best plan is saved.
    file: &'a Path,
    /// How that plan fails.
    failure: Report,
    jobs: usize,
    deadline: Option<Instant>,
    status: Status,
    pub(crate) runs: usize,
    runs_max: usize,
    /// True: the plan passes, and a smaller one must keep its guards.
    keeps_guards: bool,
}

/// What a search may use.
pub(crate) struct Budget {
    pub(crate) jobs: usize,
    pub(crate) runs: usize,
    pub(crate) deadline: Option<Instant>,
}

impl<'a, S: Subject> Search<'a, S> {
    /// A search for a part of `plan` that ends like `failure`.
    pub(crate) fn new(
        runner: Runner<'a, S>,
        plan: &S::Plan,
        failure: Report,
        keeps_guards: bool,
        file: &'a Path,
        budget: Budget,
    ) -> Self {
        Self {
            trunk: Trunk::new(plan.clone(), None),
            runner,
            file,
            failure,
            jobs: budget.jobs,
            deadline: budget.deadline,
            status: Status::default(),
            runs: 0,
            runs_max: budget.runs,
            keeps_guards,
        }
    }

    /// The first cuts, which take few runs.
    pub(crate) fn begin(&mut self, plan: S::Plan) -> Result<S::Plan, SearchError> {
        save_failure(self.file, &plan)?;
        let small = self.guess(plan.with(|header| header.expect = None))?;
        self.focus(small)
    }

    /// Cuts until nothing more can go, or the budget is used up.
    pub(crate) fn finish(&mut self, mut small: S::Plan) -> Result<S::Plan, SearchError> {
        // Fewer requests may need fewer faults, and fewer nodes fewer requests.
        for _ in 0..ROUNDS_MAX {
            let before = small.clone();
            for kind in Kind::all(self.runner.subject) {
                small = self.cut(small, kind)?;
            }
            small = self.focus(small)?;
            if small == before {
                break;
            }
        }
        self.status.clear();
        Ok(small)
    }

    pub(crate) fn may_go_on(&self) -> bool {
        self.runs < self.runs_max && self.deadline.is_none_or(|end| Instant::now() < end)
    }

    /// The place of the first of `plans` that can replace the original.
    fn first_alike(&mut self, plans: &[&S::Plan]) -> Result<Option<usize>, SearchError> {
        let mutated = |plan: &S::Plan| guards::mutated(plan).filter(|_| self.keeps_guards);
        let tried = plans.iter().map(|plan| mutated(plan).unwrap_or_else(|| (*plan).clone()));
        let reports = self.runner.run_from(
            &mut self.trunk,
            self.failure.verdict,
            tried.collect(),
            self.jobs,
        )?;
        self.runs += reports.len();
        for (at, (plan, mut report)) in plans.iter().zip(reports).enumerate() {
            if !self.runner.is_same_failure(&report, &self.failure) {
                continue;
            }
            let failure = report.clone();
            if self.keeps_guards && plan.header().guards.mutant.is_some() {
                report = self.runner.run_all(vec![(*plan).clone()], 1)?.remove(0);
                self.runs += 1;
            }
            if !self.keeps_guards || guards::check_plain(*plan, report).verdict == Verdict::Ok {
                self.failure = failure;
                if self
                    .runner
                    .subject
                    .branching()
                    .is_some_and(|one| !one.is_same_start(&self.trunk.plan, plan))
                {
                    self.trunk = Trunk::new((*plan).clone(), None);
                }
                save_failure(self.file, *plan)?;
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// The first of the subject's [guesses](Subject::guesses) that is right, or else `plan`.
    fn guess(&mut self, plan: S::Plan) -> Result<S::Plan, SearchError> {
        let guesses = self.runner.subject.guesses(&plan, &self.failure);
        self.trunk = Trunk::new(guesses.first().unwrap_or(&plan).clone(), None);
        for some in guesses.chunks(self.jobs) {
            if self.may_go_on()
                && let Some(at) = self.first_alike(&Vec::from_iter(some))?
            {
                return Ok(some[at].clone());
            }
        }
        self.trunk = Trunk::new(plan.clone(), None);
        Ok(plan)
    }

    /// Cuts what the failure does not name, as far as it still happens.
    fn focus(&mut self, mut plan: S::Plan) -> Result<S::Plan, SearchError> {
        for focus in Focus::ALL {
            if let Some(smaller) = focus.of(self.runner.subject, &plan, &self.failure)
                && self.may_go_on()
                && self.first_alike(&[&smaller])?.is_some()
            {
                plan = smaller;
            }
        }
        Ok(plan)
    }

    /// Removes the parts of one kind that the failure does not need: halves, then quarters, … then
    /// single ones.
    fn cut(&mut self, mut plan: S::Plan, kind: Kind) -> Result<S::Plan, SearchError> {
        if !self.may_go_on() {
            return Ok(plan);
        }
        let mut parts = kind.parts(self.runner.subject, &plan);
        let mut size = parts.len().div_ceil(2);
        while size > 0 {
            // From the end, so that the places of what was not tried yet do not change.
            let (mut end, mut misses) = (parts.len(), 0);
            while end > 0 && self.may_go_on() {
                if kind == Kind::List("operations")
                    && misses >= MISSES_MAX
                    && parts.len() > MISSES_MAX
                {
                    return Ok(plan);
                }
                let starts = (0..self.jobs).map(|job| end.saturating_sub(size * (job + 1)));
                let mut starts: Vec<usize> = starts.collect();
                starts.dedup();
                let smaller = |start: &usize| {
                    let piece = *start..(*start + size).min(end);
                    Some((kind.without(self.runner.subject, &plan, &parts[piece.clone()])?, piece))
                };
                let mut tried: Vec<(S::Plan, Range<usize>)> =
                    starts.iter().filter_map(smaller).collect();
                let plans: Vec<&S::Plan> = tried.iter().map(|(plan, _)| plan).collect();
                match self.first_alike(&plans)? {
                    Some(at) => {
                        let (smaller, piece) = tried.swap_remove(at);
                        (plan, end, misses) = (smaller, piece.start, 0);
                        parts.drain(piece);
                    }
                    None => (end, misses) = (*starts.last().unwrap_or(&0), misses + starts.len()),
                }
                self.show(&plan);
            }
            size = if size == 1 { 0 } else { size.div_ceil(2) };
        }
        Ok(plan)
    }

    /// Runs `plan` without each of its faults. Returns how each run ends.
    pub(crate) fn without_each_fault(
        &mut self,
        plan: &S::Plan,
    ) -> Result<Vec<Verdict>, SearchError> {
        let (kind, subject) = (Kind::List("faults"), self.runner.subject);
        let without = |part| kind.without(subject, plan, &[part]);
        let plans = kind.parts(subject, plan).into_iter().filter_map(without).collect();
        let reports =
            self.runner.run_from(&mut self.trunk, self.failure.verdict, plans, self.jobs)?;
        self.runs += reports.len();
        Ok(reports.iter().map(|report| report.verdict).collect())
    }

    fn show(&mut self, plan: &S::Plan) {
        let runs = self.runs;
        self.status.update(|| format!("{}, {runs} runs", size(plan, ",")));
    }
}

/// The numbers of nodes, faults and requests. `and` comes before the last.
pub(crate) fn size(plan: &impl Plan, and: &str) -> String {
    let (nodes, faults) = (plan.stage().nodes.len(), plan.faults().len() + plan.outages().len());
    format!("{nodes} nodes, {faults} faults{and} {} requests", plan.operations().len())
}
