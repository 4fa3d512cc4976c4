//! The search for plans that fail with each of several mutants.
//!
//! A few plans are taken at a time. Each first runs without a mutant, and notes which mutants it
//! comes to. With any other mutant the run would be the same, so it is left out.
//!
//! Where a system allows it, many mutants share a run. If that fails, they are tried in smaller
//! pools, and at last alone.
//!
//! A mutant also changes the schedule, so its run may meet another bug. A failure counts at once if
//! it comes again with two more schedules. Otherwise the plan must pass without the mutant on many.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::{Hunt, Run};
use crate::dice::Dice;
use crate::output::Status;
use crate::plan::Plan as _;
use crate::report::recording::recorded;
use crate::report::{Report, Verdict};
use crate::runner::{Runner, SearchError, save_failure};
use crate::subject::{Keeping, Subject};
use crate::sweep::{self, Options, Progress};

/// Plans that are taken at a time. With more, mutants that are easy to find wait longer. With
/// fewer, processors are often idle.
const AT_A_TIME: usize = 16;

/// The mutants of a run that fails are tried again in so many parts.
const POOL_PARTS: usize = 5;

/// The schedules on which a plan must pass, if it fails with its mutant only now and then.
const CONTROLS: u64 = 32;

/// A plan that is tried with each mutant.
pub(crate) enum Source<P> {
    Seed(u64),
    /// A seed of another search than the main one.
    Other {
        name: String,
        seed: u64,
        draw: fn(u64) -> P,
    },
    File(PathBuf, P),
}

impl<P> Source<P> {
    fn name(&self) -> String {
        match self {
            Source::Seed(seed) => format!("seed {seed}"),
            Source::Other { name, .. } => name.clone(),
            Source::File(path, _) => path.display().to_string(),
        }
    }
}

/// One run: a plan, by its place, with the mutant of a hunt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Case {
    hunt: usize,
    place: usize,
}

/// The search for some mutants.
pub(crate) struct Search<'a, S: Subject> {
    pub(crate) runner: Runner<'a, S>,
    pub(crate) hunts: RefCell<Vec<Hunt>>,
    pub(crate) sources: Vec<Source<S::Plan>>,
    pub(crate) options: Options,
    pub(crate) status: RefCell<Status>,
    /// Where the plans of failures are saved.
    pub(crate) folder: PathBuf,
    /// Gets each mutant when it is found, with the name and the file of the plan.
    pub(crate) found: &'a dyn Fn(&str, &str, &Path),
}

impl<S: Subject> Search<'_, S> {
    /// Runs the plans until each mutant is found. Returns the plans that fail without a mutant.
    pub(crate) fn run(&self) -> Result<Vec<String>, SearchError> {
        let started = Instant::now();
        let mut failing = Vec::new();
        let mut first = 0;
        while first < self.sources.len() && self.open().next().is_some() {
            let left = self.options.time_budget.map(|all| all.saturating_sub(started.elapsed()));
            if left.is_some_and(|left| left.is_zero()) {
                break;
            }
            let options = Options { time_budget: left, ..self.options };
            let places = first..self.sources.len().min(first + AT_A_TIME);
            first = places.end;
            let plain = self.run_plain(places, options)?;
            let is_fine = |report: &Report| report.verdict == Verdict::Ok;
            let failed = plain.iter().filter(|(_, report)| !is_fine(report));
            failing.extend(failed.map(|(place, _)| self.sources[*place].name()));
            let mut cases = Vec::new();
            for hunt in self.open().collect::<Vec<usize>>() {
                let mut hunts = self.hunts.borrow_mut();
                for (&place, report) in plain.iter().filter(|(_, report)| is_fine(report)) {
                    if report.mutants.contains(hunts[hunt].mutant.name) {
                        cases.push(Case { hunt, place });
                    } else {
                        hunts[hunt].add(Run::new(place, report));
                    }
                }
            }
            let mut size = self.pool_size();
            while size > 1 {
                cases = self.suspects(&cases, size, &plain, options)?;
                size /= POOL_PARTS;
            }
            while !cases.is_empty() {
                for (case, report) in self.run_mutated(&mut cases, options)? {
                    if self.hunts.borrow()[case.hunt].catch().is_some() {
                        continue;
                    }
                    match self.other_bug(&case, &report)? {
                        Some(file) => failing.push(file.display().to_string()),
                        None => self.add(&case, &report)?,
                    }
                }
                cases.retain(|case| self.hunts.borrow()[case.hunt].catch().is_none());
            }
        }
        self.status.borrow_mut().clear();
        Ok(failing)
    }

    /// The mutants that no run has found yet.
    fn open(&self) -> impl Iterator<Item = usize> {
        (0..self.hunts.borrow().len()).filter(|hunt| self.hunts.borrow()[*hunt].catch().is_none())
    }

    /// Runs plans without a mutant. Returns the reports by the places of the plans.
    fn run_plain(
        &self,
        places: Range<usize>,
        options: Options,
    ) -> Result<BTreeMap<usize, Report>, SearchError> {
        let mut reports = BTreeMap::new();
        let run = |place: &usize| self.runner.run(&self.plan(*place, None), Keeping::Mutants).0;
        let ended = |place: &usize, report: &Report| {
            reports.insert(*place, report.clone());
        };
        self.runner.subject.before_runs(&|| self.plan(0, None), self.runner.limit);
        sweep::sweep(places, options, run, ended, |_| {}).map_err(SearchError::System)?;
        Ok(reports)
    }

    /// How many mutants share a run at first. A few are all tried alone, which misses nothing.
    fn pool_size(&self) -> usize {
        let size = self.runner.subject.mutants_per_run().get();
        if self.open().count() > size { size } else { 1 }
    }

    /// Lets up to `size` of the `cases` of a plan share a run. Returns those of the runs that fail.
    fn suspects(
        &self,
        cases: &[Case],
        size: usize,
        plain: &BTreeMap<usize, Report>,
        options: Options,
    ) -> Result<Vec<Case>, SearchError> {
        let run = |pool: &Vec<Case>| {
            let hunts = self.hunts.borrow();
            let names: Vec<&str> = pool.iter().map(|case| hunts[case.hunt].mutant.name).collect();
            let plan = self.plan(pool[0].place, Some(&names.join(",")));
            self.runner.run(&plan, Keeping::Nothing).0
        };
        let mut suspects = Vec::new();
        let ended = |pool: &Vec<Case>, report: &Report| {
            if report.verdict != Verdict::Ok {
                return suspects.extend(pool);
            }
            for case in pool {
                let run = Run { is_reached: true, ..Run::new(case.place, &plain[&case.place]) };
                self.hunts.borrow_mut()[case.hunt].add(run);
            }
        };
        sweep::sweep(pools(cases, size), options, run, ended, |_| {})
            .map_err(SearchError::System)?;
        suspects.sort_unstable();
        Ok(suspects)
    }

    /// Runs `cases`, and returns those that fail. The further cases of their mutants stay.
    fn run_mutated(
        &self,
        cases: &mut Vec<Case>,
        options: Options,
    ) -> Result<BTreeMap<Case, Report>, SearchError> {
        let failed: RefCell<BTreeMap<Case, Report>> = RefCell::default();
        let all = std::mem::take(cases);
        let is_open = |case: &Case| {
            let has_failed = failed.borrow().keys().any(|other| other.hunt == case.hunt);
            cases.extend(has_failed.then_some(*case));
            !has_failed
        };
        let run = |case: &Case| {
            let mutant = self.hunts.borrow()[case.hunt].mutant.name;
            self.runner.run(&self.plan(case.place, Some(mutant)), Keeping::Nothing).0
        };

        let at = Cell::new(all.first().map_or((0, 0), |case| (case.hunt, case.place)));
        let ended = |case: &Case, report: &Report| {
            at.set((case.hunt, case.place));
            match Run::new(case.place, report) {
                run @ Run { found_by: None, .. } => self.hunts.borrow_mut()[case.hunt].add(run),
                Run { .. } => drop(failed.borrow_mut().insert(*case, report.clone())),
            }
        };
        let progress = |_: Progress| {
            self.status.borrow_mut().update(|| {
                let (hunt, place) = at.get();
                let name = self.hunts.borrow()[hunt].mutant.name;
                let left = self.open().count();
                format!("plan {}, {left} mutants left: {name}", place + 1)
            });
        };
        let cases = all.into_iter().filter(is_open).inspect(|case| {
            let mutant = self.hunts.borrow()[case.hunt].mutant.name;
            self.runner
                .subject
                .before_runs(&|| self.plan(case.place, Some(mutant)), self.runner.limit);
        });
        sweep::sweep(cases, options, run, ended, progress).map_err(SearchError::System)?;
        Ok(failed.into_inner())
    }

    /// Saves the plan of `case` if it fails without its mutant as in `report`, on some schedule.
    fn other_bug(&self, case: &Case, report: &Report) -> Result<Option<PathBuf>, SearchError> {
        let name = self.hunts.borrow()[case.hunt].mutant.name;
        let fails_alike =
            |other: &Report| Run::new(0, other).found_by == Run::new(0, report).found_by;
        let reseeded = |step: u64, mutant| {
            self.plan(case.place, mutant)
                .with(|header| header.seed = header.seed.wrapping_add(step << 32))
        };
        let jobs = self.options.jobs;
        let again = [1, 2].map(|step| reseeded(step, Some(name))).to_vec();
        if self.runner.run_all(again, jobs)?.iter().all(fails_alike) {
            return Ok(None);
        }
        let plans: Vec<_> = (1..=CONTROLS).map(|step| reseeded(step, None)).collect();
        let reports = self.runner.run_all(plans.clone(), jobs)?;
        let mut runs = plans.into_iter().zip(reports);
        let Some((plan, report)) = runs.find(|(_, other)| fails_alike(other)) else {
            return Ok(None);
        };
        let file = self.folder.join(format!("{}.json", plan.drawn_by()));
        save_failure(&file, &recorded(plan, &report))?;
        Ok(Some(file))
    }

    /// Adds a run to its hunt. Saves its plan if it is the first one that found the mutant.
    fn add(&self, case: &Case, report: &Report) -> Result<(), SearchError> {
        let source = &self.sources[case.place];
        let run = Run::new(case.place, report);
        let run = match source {
            Source::Seed(_) => run,
            Source::Other { name, .. } => {
                Run { found_by: run.found_by.map(|check| format!("{check}, {name}")), ..run }
            }
            Source::File(..) => run.of_kept_plan(),
        };
        let mut hunts = self.hunts.borrow_mut();
        let hunt = &mut hunts[case.hunt];
        hunt.add(run);
        if hunt.catch().is_some_and(|first| first.place == case.place) {
            let name = hunt.mutant.name;
            let file = self.folder.join(format!("{name}.json"));
            let plan = self.plan(case.place, Some(name));
            save_failure(&file, &recorded(plan, report))?;
            self.status.borrow_mut().clear();
            (self.found)(name, &source.name(), &file);
        }
        Ok(())
    }

    /// The plan at `place`, with `mutant` switched on.
    fn plan(&self, place: usize, mutant: Option<&str>) -> S::Plan {
        let plan = match &self.sources[place] {
            Source::Seed(seed) => self.runner.subject.draw(*seed),
            Source::Other { seed, draw, .. } => draw(*seed),
            Source::File(_, plan) => plan.clone(),
        };
        plan.with(|header| header.mutant = mutant.map(str::to_owned))
    }
}

/// Deals the `cases` of each plan into pools of at most `size`. One mutant may hide another, so
/// each plan has other pools.
fn pools(cases: &[Case], size: usize) -> Vec<Vec<Case>> {
    let mut by_place: BTreeMap<usize, Vec<Case>> = BTreeMap::new();
    for case in cases {
        by_place.entry(case.place).or_default().push(*case);
    }
    let mut pools = Vec::new();
    for (place, mut own) in by_place {
        let mut die = Dice::new(place as u64).stream("pools", 0, 0);
        own.sort_by_cached_key(|_| die.index(usize::MAX));
        pools.extend(own.chunks(size).map(<[Case]>::to_vec));
    }
    pools
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_case_is_in_one_pool_of_its_plan_and_the_company_varies() {
        let of_hunt = |hunt| [3, 4].map(|place| Case { hunt, place });
        let cases: Vec<Case> = (0..10).flat_map(of_hunt).collect();
        let pools = pools(&cases, 4);
        assert_eq!(pools.iter().map(Vec::len).collect::<Vec<_>>(), [4, 4, 2, 4, 4, 2]);
        assert!(pools.iter().all(|pool| pool.iter().all(|case| case.place == pool[0].place)));
        let hunts = |pool: &[Case]| pool.iter().map(|case| case.hunt).collect::<Vec<_>>();
        assert_ne!(hunts(&pools[0]), hunts(&pools[3]));
        let mut dealt = pools.concat();
        dealt.sort_unstable();
        assert!(dealt == cases);
    }
}
