//! Selects and runs a subject's further [searches](Search).

use std::ops::Range;

use super::arguments::ExploreArguments;
use super::case::{Case, OtherSeed};
use super::sweep::Demands;
use super::{Cli, CommandError};
use crate::output;
use crate::subject::{Search, Subject};
use crate::sweep::Options;

/// The name of the search that [`Subject::draw`] is.
const MAIN: &str = "main";

/// What `--search` selects.
pub(super) struct Selection<'a, P> {
    pub(super) has_main: bool,
    pub(super) others: Vec<&'a Search<P>>,
}

impl<P> Selection<'_, P> {
    /// The runs of the other searches in a sweep of `seeds`, and their number.
    pub(super) fn other_cases<'c>(
        &'c self,
        seeds: Range<u64>,
        mutant: Option<&'c str>,
    ) -> (u64, impl Iterator<Item = Case<'c, P>>) {
        let (is_extra, first, all) = (self.has_main, seeds.start, seeds.end - seeds.start);
        let count = move |search: &Search<P>| if is_extra { search.in_sweep.min(all) } else { all };
        let counts = self.others.iter().map(|search| count(search));
        let (most, total) =
            (counts.clone().max().unwrap_or(0), counts.fold(0, u64::saturating_add));
        // They take turns, so that each gets its share of a time budget.
        let cases = (0..most).flat_map(move |at| {
            let searches = self.others.iter().filter(move |search| at < count(search));
            searches.map(move |search| OtherSeed { search, seed: first + at, mutant, is_extra })
        });
        (total, cases.map(Case::Other))
    }
}

impl<'a, S: Subject> Cli<'a, S> {
    /// The searches with these names. Without a name, all.
    pub(super) fn select(&self, names: &[String]) -> Result<Selection<'a, S::Plan>, CommandError> {
        let all = self.subject.searches();
        let known: Vec<&str> = [MAIN].into_iter().chain(all.iter().map(|one| one.name)).collect();
        if let Some(name) = names.iter().find(|name| !known.contains(&name.as_str())) {
            let known = known.join(", ");
            return Err(CommandError::Flag(format!("there is no search {name:?}: use {known}")));
        }
        let is_named = |own: &str| names.is_empty() || names.iter().any(|name| name == own);
        let others = all.iter().filter(|search| is_named(search.name)).collect();
        Ok(Selection { has_main: is_named(MAIN), others })
    }

    /// `explore` for a subject whose small cases are the seeds of a search.
    pub(super) fn explore_seeds(&self, arguments: &ExploreArguments) -> Result<u8, CommandError> {
        let refusal = |why: &str| CommandError::Flag(why.to_owned());
        let search = self.subject.searches().iter().find(|search| search.in_explore > 0);
        let search =
            search.ok_or_else(|| refusal("this system has no trial to explore: use `sweep`"))?;
        if arguments.depth > 1 {
            return Err(refusal(
                "this system's cases have several faults already: leave out --depth, and use --seed for more cases",
            ));
        }
        let count = search.in_explore;
        let first = arguments.seed.wrapping_sub(1) % (u64::MAX / count) * count;
        let seeds = (first..first + count).filter(|seed| arguments.shard.has(seed - first));
        let total = arguments.shard.runs_among(count);
        let (from, to) = (search.run_name(first), search.run_name(first + count - 1));
        output::line(&format!("explore    {total} of the cases {from} to {to}"));

        let mutant = arguments.mutant.as_deref();
        let case = |seed| vec![Case::Other(OtherSeed { search, seed, mutant, is_extra: false })];
        let options = Options {
            keep_going: !arguments.fail_fast,
            ..self.options(arguments.jobs, arguments.time_budget)
        };
        let outputs = arguments.outputs();
        Ok(self.go(seeds.map(case), total, options, &outputs, &Demands::NONE)?.exit_code())
    }

    /// The plan of a run with a name such as `gossip-17`.
    pub(super) fn plan_of_run(&self, run: &str) -> Option<S::Plan> {
        let (name, seed) = run.rsplit_once('-')?;
        let search = self.subject.searches().iter().find(|search| search.name == name)?;
        seed.parse().ok().map(search.draw)
    }
}
