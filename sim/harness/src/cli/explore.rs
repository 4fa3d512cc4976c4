//! The command `explore`: runs a [trial](crate::explore), and then each fault at each of its steps.

mod results;

use std::time::Instant;

use self::results::Results;
use super::arguments::{ExploreArguments, Shard};
use super::{Cli, CommandError};
use crate::explore::caused;
use crate::explore::choices::{self, Choice};
use crate::explore::coverage::{Coverage, counted, in_words};
use crate::output::{self, Status};
use crate::page::sequence::Outcome;
use crate::plan::Plan;
use crate::plan::step::called;
use crate::report::steps::Taken;
use crate::report::{Report, STEPS_DROPPED, Verdict};
use crate::subject::{Exploring, Subject};
use crate::sweep::trunk::{Order, Trunk};

/// The most branches of one run of a trial. Each run costs less than one of them.
const BRANCHES_MAX: usize = 16;

/// A fault with the name of its run, such as `17`, or `17-4` for a second one.
type Named = (String, Choice);

struct Search<'a, S: Subject> {
    cli: &'a Cli<'a, S>,
    subject: &'a dyn Exploring<S::Plan>,
    arguments: &'a ExploreArguments,
    jobs: usize,
    started: Instant,
    /// `None`: each run needs a start of its own.
    trunk: Option<Trunk<S::Plan>>,
    results: Results<'a, S>,
    status: Status,
}

impl<S: Subject> Cli<'_, S> {
    pub(super) fn explore(&self, arguments: &ExploreArguments) -> Result<u8, CommandError> {
        arguments.mutant.as_deref().map(|names| self.check_mutants(names)).transpose()?;
        let Some(subject) = self.subject.exploring() else { return self.explore_seeds(arguments) };
        let trial = subject.trial(arguments.seed).map_err(CommandError::Flag)?;
        let trial = trial.with(|header| header.mutant.clone_from(&arguments.mutant));
        output::line(&format!("explore    {}", subject.about(&trial)));
        let search = Search {
            cli: self,
            subject,
            arguments,
            jobs: super::jobs(arguments.jobs),
            started: Instant::now(),
            trunk: self.subject.branching().map(|_| Trunk::new(trial.clone(), None)),
            results: Results::new(self, arguments),
            status: Status::default(),
        };
        self.before_runs(&trial);
        search.run(&trial).map(Verdict::exit_code)
    }
}

impl<S: Subject> Search<'_, S> {
    fn run(mut self, trial: &S::Plan) -> Result<Verdict, CommandError> {
        let mut calm = self.run_whole(trial)?;
        if calm.verdict != Verdict::Ok {
            return self.results.finish_without_fault(trial, calm);
        }
        let steps = std::mem::take(&mut calm.steps);
        let choices::Choices { all, forbidden } = choices::of(self.subject, trial, &steps);
        let outcomes = vec![Outcome::OtherShard; all.len()];
        let mut coverage = Coverage { steps, choices: all, outcomes };
        self.announce(trial, &coverage);
        if !forbidden.is_empty() {
            let kinds = Vec::from_iter(forbidden).join(", ");
            self.results.note_gap(format!("the kinds of fault that no service has: {kinds}"));
        }
        if let Some(count) = calm.events.get(STEPS_DROPPED) {
            self.results.note_gap(format!("the last {count} steps, since the run has too many"));
        }

        let Shard { number, of } = self.arguments.shard;
        let own =
            Vec::from_iter((0..coverage.choices.len()).filter(|at| *at as u64 % of == number - 1));
        let named = |at: &usize| ((at + 1).to_string(), coverage.choices[*at].clone());
        let first = Vec::from_iter(own.iter().map(named));
        let outcomes = self.try_all(trial, &first, "faults")?;
        let mut passed = Vec::new();
        for ((place, outcome), fault) in own.into_iter().zip(outcomes).zip(first) {
            coverage.outcomes[place] = outcome;
            passed.extend((outcome == Outcome::Passed).then_some(fault));
        }
        let mut line = coverage.line();
        if self.arguments.depth > 1 {
            let outcomes = self.try_second_faults(trial, &coverage.steps, &passed)?;
            line += &format!(". {}", in_words(&outcomes, "second fault"));
        }
        self.status.clear();
        self.trunk = None;
        self.results.finish(trial, &coverage, &line, self.started.elapsed())
    }

    fn announce(&self, trial: &S::Plan, coverage: &Coverage) {
        let (stage, all) = (trial.stage(), coverage.steps.iter().map(|one| one.times).sum::<u64>());
        output::line(&format!(
            "steps      {} different ones among {all}, with {}",
            coverage.steps.len(),
            counted(coverage.choices.len(), "fault")
        ));
        for Taken { step, text, times, .. } in
            coverage.steps.iter().filter(|_| self.arguments.verbose)
        {
            let to = step.to.map(|to| format!(" > {}", called(to, &stage))).unwrap_or_default();
            let text = crate::text::shorten(text, 100);
            output::line(&format!("{times:>9}× {}{to}: {text}", called(step.machine, &stage)));
        }
    }

    /// After each of the `first` faults, tries all at the steps that it causes.
    fn try_second_faults(
        &mut self,
        trial: &S::Plan,
        calm: &[Taken],
        first: &[Named],
    ) -> Result<Vec<Outcome>, CommandError> {
        let mut outcomes = Vec::new();
        for (done, (name, choice)) in first.iter().enumerate() {
            if !self.may_go_on() {
                let left = counted(first.len() - done, "first fault");
                self.results.note_gap(format!("all second faults after {left}"));
                break;
            }
            // It runs again, so that the steps of only one branch are in memory.
            let plan = self.branch(trial, choice);
            let steps = caused(self.run_whole(&plan)?.steps, &choice.step, calm);
            let second = choices::of(self.subject, &plan, &steps).all.into_iter().zip(1..);
            let second =
                Vec::from_iter(second.map(|(choice, number)| (format!("{name}-{number}"), choice)));
            let title = format!("second faults after {} of {}", done + 1, first.len());
            outcomes.extend(self.try_all(&plan, &second, &title)?);
        }
        Ok(outcomes)
    }

    /// Runs `plan` from the shared start. If only a start of its own works, all later runs get one.
    fn run_whole(&mut self, plan: &S::Plan) -> Result<Report, CommandError> {
        if let Some((trunk, branching)) = self.trunk.as_mut().zip(self.cli.subject.branching()) {
            let reports = trunk.run(branching, std::slice::from_ref(plan), 1, self.cli.run_limit);
            match reports.map_err(CommandError::System)?.remove(0) {
                Some(report) if report.verdict < Verdict::Crash => return Ok(report),
                Some(_) | None => self.trunk = None,
            }
        }
        Ok(self.cli.run_all(vec![plan.clone()], 1)?.remove(0))
    }

    /// Runs `plan` once with each of `faults`. `title` says what they are.
    fn try_all(
        &mut self,
        plan: &S::Plan,
        faults: &[Named],
        title: &str,
    ) -> Result<Vec<Outcome>, CommandError> {
        let mut outcomes = vec![Outcome::Untried; faults.len()];
        let (mut done, mut saved) = (0, Ok(()));
        let mut note = |this: &mut Self, place: usize, report: Report| {
            let (name, choice) = &faults[place];
            if report.verdict != Verdict::Ok || this.arguments.verbose {
                this.status.clear();
            }
            match this.results.add(name, this.branch(plan, choice), report) {
                Ok(outcome) => outcomes[place] = outcome,
                Err(error) => saved = Err(error),
            }
            done += 1;
            let (all, failed) = (faults.len(), this.results.failures());
            this.status.update(|| format!("tried      {done} of {all} {title}, {failed} failed"));
        };
        let unforked = self.fork_all(plan, faults, &mut note)?;
        for places in unforked.chunks(self.jobs) {
            if !self.may_go_on() {
                break;
            }
            let plans = places.iter().map(|at| self.branch(plan, &faults[*at].1)).collect();
            for (place, report) in places.iter().zip(self.cli.run_all(plans, self.jobs)?) {
                note(self, *place, report);
            }
        }
        saved?;
        for ((name, choice), outcome) in faults.iter().zip(&outcomes) {
            if let Some(why) = outcome.gap() {
                self.results.skip(name, &choice.sentence, why);
            }
        }
        Ok(outcomes)
    }

    /// Forks `plan` at the step of each fault. Returns the places of those that got no report.
    fn fork_all(
        &mut self,
        plan: &S::Plan,
        faults: &[Named],
        note: &mut impl FnMut(&mut Self, usize, Report),
    ) -> Result<Vec<usize>, CommandError> {
        let mut left = Vec::from_iter(0..faults.len());
        left.sort_by_key(|at| faults[*at].1.has_neighbour());
        let branching = self.cli.subject.branching().filter(|_| self.may_go_on());
        let Some((mut trunk, branching)) = self.trunk.take().zip(branching) else {
            return Ok(left);
        };
        let size = faults.len().div_ceil(self.jobs).clamp(1, BRANCHES_MAX);
        let mut batches = Vec::from_iter(left.chunks(size).map(<[usize]>::to_vec));
        batches.iter_mut().for_each(|places| places.sort_unstable());
        let orders = Vec::from_iter(batches.iter().map(|places| Order {
            plan: plan.to_json(),
            branches: places.iter().map(|at| faults[*at].1.clone()).collect(),
        }));
        let (jobs, limit) = (self.jobs, self.cli.run_limit);
        let ended = |(order, branch): (usize, usize), report: Report| {
            // A process that has died may have met a limit that only branches have.
            if !report.digest.is_empty() {
                left.retain(|place| *place != batches[order][branch]);
                note(self, batches[order][branch], report);
            }
            self.may_go_on()
        };
        trunk.serve(branching, &orders, jobs, limit, ended).map_err(CommandError::System)?;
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
        let has_time = self.arguments.time_budget.is_none_or(|time| self.started.elapsed() < time);
        has_time && !(self.arguments.fail_fast && self.results.failures() > 0)
    }
}
