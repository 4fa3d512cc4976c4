//! Runs a trial once for each fault, forked at the step of that fault.

use std::time::{Duration, Instant};

use super::choices::{self, Choice};
use super::coverage::{Coverage, counted};
use super::first_start::Wanted;
use super::gaps::Gap;
use super::{caused, sample};
use crate::output::Status;
use crate::page::sequence::Outcome;
use crate::plan::Plan;
use crate::report::steps::{Doubt, Taken, TestResult};
use crate::report::{Report, Verdict};
use crate::runner::{Runner, SearchError};
use crate::subject::{Exploring, Subject};
use crate::sweep::interrupt;
use crate::sweep::trunk::{Branch, Order, Trunk};

/// The most branches of one run of a trial. Each run costs less than one of them.
const BRANCHES_MAX: usize = 16;

/// A fault with the name of its run, such as `17`, or `17-4` for a second one.
type Named = (String, Choice);

pub(crate) struct Settings {
    pub(crate) jobs: usize,
    /// After each fault, it also tries all at the steps that this one causes.
    pub(crate) has_second_faults: bool,
    /// It tries each call on a disk, and not a sample.
    pub(crate) has_all_steps: bool,
    pub(crate) time_budget: Option<Duration>,
    pub(crate) fail_fast: bool,
    /// The results print each run, so the status line must make way.
    pub(crate) prints_each: bool,
}

/// Collects what a search finds.
pub(crate) trait Results<P> {
    /// Adds the run of a branch.
    fn add(&mut self, name: &str, plan: P, report: Report) -> Result<Outcome, SearchError>;

    /// Notes a fault whose test has no verdict.
    fn note_doubt(&mut self, name: &str, sentence: &str, doubt: Doubt);

    /// Notes a fault that was not tried.
    fn skip(&mut self, name: &str, sentence: &str, why: &str);

    /// Notes anything else that was left out.
    fn note_gap(&mut self, gap: Gap);

    /// The number of failed runs.
    fn failures(&self) -> usize;
}

pub(crate) struct Search<'a, S: Subject, R> {
    runner: Runner<'a, S>,
    subject: &'a dyn Exploring<S::Plan>,
    settings: Settings,
    pub(crate) started: Instant,
    /// `None`: each run needs a start of its own.
    trunk: Option<Trunk<S::Plan>>,
    pub(crate) results: R,
    status: Status,
}

impl<'a, S: Subject, R: Results<S::Plan>> Search<'a, S, R> {
    pub(crate) fn new(
        runner: Runner<'a, S>,
        subject: &'a dyn Exploring<S::Plan>,
        settings: Settings,
        results: R,
    ) -> Self {
        let (started, status) = (Instant::now(), Status::default());
        Self { runner, subject, settings, started, trunk: None, results, status }
    }

    /// Runs `trial` without faults. Later runs share its start.
    pub(crate) fn begin(&mut self, trial: &S::Plan) -> Result<Report, SearchError> {
        self.runner.before_runs(trial);
        self.trunk = self.runner.subject.branching().map(|_| Trunk::new(trial.clone(), None));
        self.run_whole(trial)
    }

    /// Those of the `steps` of a run of `plan` that are tried.
    pub(crate) fn sample(&mut self, plan: &S::Plan, steps: Vec<Taken>) -> Vec<Taken> {
        if self.settings.has_all_steps {
            return steps;
        }
        let (steps, gap) = sample::of(steps, plan.header().seed);
        if let Some(gap) = gap {
            self.results.note_gap(gap);
        }
        steps
    }

    /// Tries the choices of `coverage` at the places that `is_own` picks, and notes their outcomes
    /// there.
    pub(crate) fn cover(
        &mut self,
        trial: &S::Plan,
        coverage: &mut Coverage,
        is_own: impl Fn(usize) -> bool,
    ) -> Result<(), SearchError> {
        let own = Vec::from_iter((0..coverage.choices.len()).filter(|at| is_own(*at)));
        let named = |at: &usize| ((at + 1).to_string(), coverage.choices[*at].clone());
        let first = Vec::from_iter(own.iter().map(named));
        let outcomes = self.try_all(trial, &first, "faults")?;
        let mut passed = Vec::new();
        for ((place, outcome), fault) in own.into_iter().zip(outcomes).zip(first) {
            coverage.outcomes[place] = outcome;
            if matches!(outcome, Outcome::Passed | Outcome::Inconclusive) {
                passed.push(fault);
            }
        }
        if self.settings.has_second_faults {
            let outcomes = self.try_second_faults(trial, &coverage.steps, &passed)?;
            coverage.second.get_or_insert_default().extend(outcomes);
        }
        self.status.clear();
        self.trunk = None;
        Ok(())
    }

    /// Begins `trial`, which is a first run. Returns its `wanted` faults, if there are any.
    pub(crate) fn first_run(
        &mut self,
        trial: &S::Plan,
        wanted: &Wanted<'_>,
    ) -> Result<Option<Coverage>, SearchError> {
        if wanted.nodes.is_empty() {
            return Ok(None);
        }
        let calm = if self.may_go_on() { Some(self.begin(trial)?) } else { None };
        let Some(calm) = calm.filter(|_| self.may_go_on()) else {
            let what = "the steps of first_start, since the search has stopped before them";
            self.results.note_gap(Gap::Other(what.to_owned()));
            return Ok(None);
        };
        if calm.verdict != Verdict::Ok {
            let plan = trial.clone().with(|header| header.about = "first_start: no fault".into());
            self.results.add("0", plan, calm)?;
            let what = "the steps of first_start, since the first run fails without faults";
            self.results.note_gap(Gap::Other(what.to_owned()));
            return Ok(None);
        }
        let steps = self.sample(trial, calm.steps);
        let choices = choices::of(self.subject, trial, &steps).all;
        let part = wanted.part_of(&Coverage::new(steps, choices));
        Ok((!part.choices.is_empty()).then_some(part))
    }

    /// After each of the `first` faults, tries all at the steps that it causes.
    fn try_second_faults(
        &mut self,
        trial: &S::Plan,
        calm: &[Taken],
        first: &[Named],
    ) -> Result<Vec<Outcome>, SearchError> {
        let mut outcomes = Vec::new();
        for (done, (name, choice)) in first.iter().enumerate() {
            if !self.may_go_on() {
                let left = counted(first.len() - done, "first fault");
                self.results.note_gap(Gap::Other(format!("all second faults after {left}")));
                break;
            }
            // It runs again, so that the steps of only one branch are in memory.
            let plan = self.branch(trial, choice);
            let steps = caused(self.run_whole(&plan)?.steps, &choice.step, calm);
            let steps = self.sample(&plan, steps);
            let second = choices::of(self.subject, &plan, &steps).all.into_iter().zip(1..);
            let second =
                Vec::from_iter(second.map(|(choice, number)| (format!("{name}-{number}"), choice)));
            let title = format!("second faults after {} of {}", done + 1, first.len());
            outcomes.extend(self.try_all(&plan, &second, &title)?);
        }
        Ok(outcomes)
    }

    /// Runs `plan` from the shared start. If only a start of its own works, all later runs get one.
    fn run_whole(&mut self, plan: &S::Plan) -> Result<Report, SearchError> {
        if let Some((trunk, branching)) = self.trunk.as_mut().zip(self.runner.subject.branching()) {
            let reports = trunk.run(branching, std::slice::from_ref(plan), 1, self.runner.limit);
            match reports.map_err(SearchError::System)?.remove(0) {
                Some(report) if report.verdict < Verdict::Crash => return Ok(report),
                Some(_) | None => self.trunk = None,
            }
        }
        Ok(self.runner.run_all(vec![plan.clone()], 1)?.remove(0))
    }

    /// Runs `plan` with each of `faults`. `title` says what they are.
    ///
    /// A user may give up after an error, or try again. Trying again can repair damage that an
    /// audit would find. So the tests give up first, and are carried in a second run.
    fn try_all(
        &mut self,
        plan: &S::Plan,
        faults: &[Named],
        title: &str,
    ) -> Result<Vec<Outcome>, SearchError> {
        let mut all = self.run_each(plan, faults, title)?;
        let is_open = |at: &usize| all[*at].0 == Outcome::Inconclusive && all[*at].1.may_carry;
        let open = Vec::from_iter((0..faults.len()).filter(is_open));
        let again = Vec::from_iter(open.iter().map(|at| faults[*at].clone()));
        let title = format!("{title} again, with the tests carried");
        let carried = self.run_each(&self.subject.carried(plan), &again, &title)?;
        for (place, (outcome, tests)) in open.into_iter().zip(carried) {
            if outcome.gap().is_none() {
                all[place] = (outcome, tests);
            }
        }
        for ((name, choice), (outcome, tests)) in faults.iter().zip(&all) {
            if let Some(why) = outcome.gap() {
                self.results.skip(name, &choice.sentence, why);
            } else if let Some(doubt) = tests.doubt.filter(|_| *outcome == Outcome::Inconclusive) {
                self.results.note_doubt(name, &choice.sentence, doubt);
            }
        }
        Ok(all.into_iter().map(|(outcome, _)| outcome).collect())
    }

    /// Runs `plan` once with each of `faults`.
    fn run_each(
        &mut self,
        plan: &S::Plan,
        faults: &[Named],
        title: &str,
    ) -> Result<Vec<(Outcome, TestResult)>, SearchError> {
        let mut outcomes = vec![(Outcome::Untried, TestResult::default()); faults.len()];
        let (mut done, mut saved) = (0, Ok(()));
        let mut note = |this: &mut Self, place: usize, report: Report| {
            let (name, choice) = &faults[place];
            if report.verdict != Verdict::Ok || this.settings.prints_each {
                this.status.clear();
            }
            let tests = report.tests;
            match this.results.add(name, this.branch(plan, choice), report) {
                Ok(outcome) => outcomes[place] = (outcome, tests),
                Err(error) => saved = Err(error),
            }
            done += 1;
            let (all, failed) = (faults.len(), this.results.failures());
            this.status.update(|| format!("tried      {done} of {all} {title}, {failed} failed"));
        };
        let unforked = self.fork_all(plan, faults, &mut note)?;
        for places in unforked.chunks(self.settings.jobs) {
            if !self.may_go_on() {
                break;
            }
            let plans = places.iter().map(|at| self.branch(plan, &faults[*at].1)).collect();
            for (place, report) in
                places.iter().zip(self.runner.run_all(plans, self.settings.jobs)?)
            {
                if !interrupt::has_come() {
                    note(self, *place, report);
                }
            }
        }
        saved?;
        Ok(outcomes)
    }

    /// Forks `plan` at the step of each fault. Returns the places of those that got no report.
    fn fork_all(
        &mut self,
        plan: &S::Plan,
        faults: &[Named],
        note: &mut impl FnMut(&mut Self, usize, Report),
    ) -> Result<Vec<usize>, SearchError> {
        let mut left = Vec::from_iter(0..faults.len());
        left.sort_by_key(|at| faults[*at].1.has_neighbour());
        let branching = self.runner.subject.branching().filter(|_| self.may_go_on());
        let Some((mut trunk, branching)) = self.trunk.take().zip(branching) else {
            return Ok(left);
        };
        let size = faults.len().div_ceil(self.settings.jobs).clamp(1, BRANCHES_MAX);
        let mut batches = Vec::from_iter(left.chunks(size).map(<[usize]>::to_vec));
        batches.iter_mut().for_each(|places| places.sort_unstable());
        let orders = Vec::from_iter(batches.iter().map(|places| Order {
            plan: plan.to_json(),
            branches: places.iter().map(|at| branch_of(&faults[*at].1)).collect(),
        }));
        let (jobs, limit) = (self.settings.jobs, self.runner.limit);
        let ended = |(order, branch): (usize, usize), report: Report| {
            // A process that has died may have met a limit that only branches have.
            if !report.digest.is_empty() {
                left.retain(|place| *place != batches[order][branch]);
                note(self, batches[order][branch], report);
            }
            self.may_go_on()
        };
        trunk.serve(branching, &orders, jobs, limit, ended).map_err(SearchError::System)?;
        self.trunk = Some(trunk);
        Ok(left)
    }

    /// `plan` with one more fault. Its `about` says what happens.
    fn branch(&self, plan: &S::Plan, choice: &Choice) -> S::Plan {
        self.subject.with_fault(plan, choice.fault.clone(), choice.step.clone()).with(|header| {
            header.about += if header.about.is_empty() { "" } else { "; then " };
            header.about += &choice.sentence;
        })
    }

    fn may_go_on(&self) -> bool {
        let has_time = self.settings.time_budget.is_none_or(|time| self.started.elapsed() < time);
        has_time
            && !interrupt::has_come()
            && !(self.settings.fail_fast && self.results.failures() > 0)
    }
}

fn branch_of(choice: &Choice) -> Branch {
    Branch { fault: choice.fault.clone(), step: choice.step.clone(), fork_ns: choice.fork_ns }
}
