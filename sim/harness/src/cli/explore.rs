//! The command `explore`: runs a [trial](crate::explore), and then each fault at each of its steps.

mod classes;
mod results;

use self::results::Results;
use super::arguments::ExploreArguments;
use super::{Cli, CommandError};
use crate::explore::choices;
use crate::explore::coverage::{Coverage, counted};
use crate::explore::first_start::Wanted;
use crate::explore::gaps::{self, Gap};
use crate::explore::search::{Results as _, Search, Settings};
use crate::output;
use crate::plan::Plan;
use crate::plan::step::called;
use crate::report::steps::Taken;
use crate::report::{Report, STEPS_DROPPED, Verdict};
use crate::subject::{Exploring, Subject};
use crate::sweep::interrupt;

impl<S: Subject> Cli<'_, S> {
    pub(super) fn explore(&self, arguments: &ExploreArguments) -> Result<u8, CommandError> {
        arguments.mutant.as_deref().map(|names| self.check_mutants(names)).transpose()?;
        let Some(subject) = self.subject.exploring() else { return self.explore_seeds(arguments) };
        interrupt::catch();
        let verdict = self.explore_trial(subject, arguments)?;
        Ok(interrupt::exit_code().unwrap_or(verdict.exit_code()))
    }

    fn explore_trial(
        &self,
        subject: &dyn Exploring<S::Plan>,
        arguments: &ExploreArguments,
    ) -> Result<Verdict, CommandError> {
        let trial = subject.trial(arguments.seed).map_err(CommandError::Flag)?;
        let mut trial = trial.with(|header| header.mutant.clone_from(&arguments.mutant));
        output::line(&format!("explore    {}", subject.about(&trial)));
        let settings = Settings {
            jobs: super::jobs(arguments.jobs),
            has_second_faults: arguments.depth > 1,
            has_all_steps: arguments.all_steps,
            time_budget: arguments.time_budget,
            fail_fast: arguments.fail_fast,
            prints_each: arguments.verbose,
        };
        let results = Results::new(self, arguments);
        results.remove_page();
        let mut search = Search::new(self.runner(), subject, settings, results);
        let has_failed = |calm: &Report| calm.verdict != Verdict::Ok && !interrupt::has_come();
        let mut calm = search.begin(&trial)?;
        if let Some((weaker, gap)) = subject.weaker(&trial).filter(|_| has_failed(&calm)) {
            (calm, trial) = (search.begin(&weaker)?, weaker);
            search.results.note_gap(Gap::Other(gap.to_owned()));
        }
        if has_failed(&calm) {
            return search.results.finish_without_fault(&trial, calm);
        }
        let steps = search.sample(&trial, std::mem::take(&mut calm.steps));
        let choices::Choices { all, mut forbidden } = choices::of(subject, &trial, &steps);
        let mut coverage = Coverage::new(steps, all);
        announce("steps", &trial, &coverage, arguments.verbose);
        let is_own = |at: usize| arguments.shard.has(at as u64);
        search.cover(&trial, &mut coverage, 0, is_own)?;

        let nodes = subject.nodes_with_first_start(&trial);
        let has_no_new_data = calm.tests.has_no_new_data;
        let wanted = Wanted { warm: &coverage, nodes: &nodes, has_no_new_data };
        if wanted.hides_losses() {
            let what = "lost writes that only repeat the data of the warm-up, since each run of \
                        the tests sends the same: let them make new ids, or allow first_start";
            search.results.note_gap(Gap::Other(what.to_owned()));
        }
        let first_run = subject.first_run(&trial);
        if let Some(more) = search.first_run(&first_run, &wanted)? {
            announce("first run", &trial, &more, arguments.verbose);
            let known = coverage.choices.len();
            coverage.append(more);
            search.cover(&first_run, &mut coverage, known, is_own)?;
        }

        let mut gaps = gaps::of(subject, &trial, &coverage);
        forbidden.extend((nodes.is_empty() && !subject.is_task()).then_some("first_start"));
        if !forbidden.is_empty() {
            gaps.push(Gap::ForbiddenKinds(forbidden.into_iter().collect()));
        }
        if let Some(count) = calm.events.get(STEPS_DROPPED) {
            gaps.push(Gap::Other(format!("the last {count} steps, since the run has too many")));
        }
        for gap in gaps {
            search.results.note_gap(gap);
        }
        search.results.finish(&trial, &coverage, search.started.elapsed())
    }
}

fn announce(title: &str, trial: &impl Plan, coverage: &Coverage, is_verbose: bool) {
    let (stage, all) = (trial.stage(), coverage.steps.iter().map(|one| one.times).sum::<u64>());
    output::line(&format!(
        "{title:<10} {} different ones among {all}, with {}",
        coverage.steps.len(),
        counted(coverage.choices.len(), "fault")
    ));
    for Taken { step, text, times, .. } in coverage.steps.iter().filter(|_| is_verbose) {
        let to = step.to.map(|to| format!(" > {}", called(to, &stage))).unwrap_or_default();
        let text = crate::text::shorten(text, 100);
        output::line(&format!("{times:>9}× {}{to}: {text}", called(step.machine, &stage)));
    }
}
