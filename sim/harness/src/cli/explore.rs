//! The command `explore`: runs a [trial](crate::explore), and then each fault at each of its steps.

mod results;

use self::results::Results;
use super::arguments::{ExploreArguments, Shard};
use super::{Cli, CommandError};
use crate::explore::choices;
use crate::explore::coverage::{Coverage, counted};
use crate::explore::search::{Results as _, Search, Settings};
use crate::output;
use crate::page::sequence::Outcome;
use crate::plan::Plan;
use crate::plan::step::called;
use crate::report::steps::Taken;
use crate::report::{STEPS_DROPPED, Verdict};
use crate::subject::Subject;

impl<S: Subject> Cli<'_, S> {
    pub(super) fn explore(&self, arguments: &ExploreArguments) -> Result<u8, CommandError> {
        arguments.mutant.as_deref().map(|names| self.check_mutants(names)).transpose()?;
        let Some(subject) = self.subject.exploring() else { return self.explore_seeds(arguments) };
        let trial = subject.trial(arguments.seed).map_err(CommandError::Flag)?;
        let trial = trial.with(|header| header.mutant.clone_from(&arguments.mutant));
        output::line(&format!("explore    {}", subject.about(&trial)));
        let settings = Settings {
            jobs: super::jobs(arguments.jobs),
            has_second_faults: arguments.depth > 1,
            time_budget: arguments.time_budget,
            fail_fast: arguments.fail_fast,
            prints_each: arguments.verbose,
        };
        let results = Results::new(self, arguments);
        let mut search = Search::new(self.runner(), subject, &trial, settings, results);
        let mut calm = search.run_whole(&trial)?;
        if calm.verdict != Verdict::Ok {
            return search.results.finish_without_fault(&trial, calm).map(Verdict::exit_code);
        }
        let steps = std::mem::take(&mut calm.steps);
        let choices::Choices { all, forbidden } = choices::of(subject, &trial, &steps);
        let outcomes = vec![Outcome::OtherShard; all.len()];
        let mut coverage = Coverage { steps, choices: all, outcomes };
        announce(&trial, &coverage, arguments.verbose);
        if !forbidden.is_empty() {
            let kinds = Vec::from_iter(forbidden).join(", ");
            search.results.note_gap(format!("the kinds of fault that no service has: {kinds}"));
        }
        if let Some(count) = calm.events.get(STEPS_DROPPED) {
            search.results.note_gap(format!("the last {count} steps, since the run has too many"));
        }

        let Shard { number, of } = arguments.shard;
        let line = search.cover(&trial, &mut coverage, |at| at as u64 % of == number - 1)?;
        search
            .results
            .finish(&trial, &coverage, &line, search.started.elapsed())
            .map(Verdict::exit_code)
    }
}

fn announce(trial: &impl Plan, coverage: &Coverage, is_verbose: bool) {
    let (stage, all) = (trial.stage(), coverage.steps.iter().map(|one| one.times).sum::<u64>());
    output::line(&format!(
        "steps      {} different ones among {all}, with {}",
        coverage.steps.len(),
        counted(coverage.choices.len(), "fault")
    ));
    for Taken { step, text, times, .. } in coverage.steps.iter().filter(|_| is_verbose) {
        let to = step.to.map(|to| format!(" > {}", called(to, &stage))).unwrap_or_default();
        let text = crate::text::shorten(text, 100);
        output::line(&format!("{times:>9}× {}{to}: {text}", called(step.machine, &stage)));
    }
}
