//! The commands `sweep` and `corpus`.

mod failures;
mod tally;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use self::tally::{Standing, Tally};
use super::arguments::{OutputArguments, SweepArguments, TwinArguments};
use super::case::{self, Case};
use super::ci_files::CiFiles;
use super::environment::{self, MadsimVariables};
use super::shard::Shard;
use super::{Cli, CommandError, screen};
use crate::output::{self, Status};
use crate::plan::Plan;
use crate::report::{Report, Verdict};
use crate::subject::{Branching, Subject};
use crate::summary::Summary;
use crate::summary::checks::Checks;
use crate::summary::findings::{FailedRun, span};
use crate::sweep::{self, Options, Progress};

/// The number of seeds, unless a flag or a variable says another.
pub(super) const SEEDS_BY_DEFAULT: u64 = 200;

/// The most seeds of a sweep on which floors are measured. Each may cost a second run.
const FLOOR_SEEDS_MAX: usize = 1_000;

/// What runs must show together, if none of them fails.
pub(super) struct Demands<'a> {
    /// Says what they lack. It also gets the counts of the mild plans.
    missed: &'a dyn Fn(&Summary, &Checks) -> Vec<String>,
    has_floors: bool,
}

impl Demands<'_> {
    pub(super) const NONE: Self = Self { missed: &|_, _| Vec::new(), has_floors: false };
}

impl<S: Subject> Cli<'_, S> {
    /// Runs the seeds that `arguments` name. Before them come the regression plans, if asked for.
    pub(super) fn seeds(&self, arguments: &SweepArguments<S::Flags>) -> Result<u8, CommandError> {
        if arguments.floors && self.subject.missed_floors(&Checks::default()).is_none() {
            return Err(CommandError::NoFloors);
        }
        arguments.mutant.as_deref().map(|names| self.check_mutants(names)).transpose()?;
        let selection = self.select(&arguments.search)?;
        if arguments.floors && !selection.has_main {
            return Err(CommandError::NoFloors);
        }
        let branching = self.subject.branching();
        let branches =
            arguments.branches.or(branching.map(Branching::seeds_per_start)).unwrap_or(1);
        if branches > 1 && branching.is_none() {
            let why = "--branches is for `Sim` tests and `starling-test`: leave it out";
            return Err(CommandError::Flag(why.to_owned()));
        }
        let trunk_of = |seed| branching?.trunk_of(seed, branches);
        let variables = MadsimVariables::read().map_err(CommandError::Flag)?;
        let wanted_jobs = arguments.jobs.or(variables.jobs);
        let seeds = match &arguments.seeds {
            Some(seeds) => seeds.clone(),
            None => {
                let base = arguments.base.or(variables.base).unwrap_or_else(base_from_clock);
                let count = arguments.count.or(variables.count).unwrap_or(SEEDS_BY_DEFAULT);
                environment::seeds(base, count).map_err(CommandError::Flag)?
            }
        };
        if variables.checks_determinism {
            let limit = arguments.limit;
            let twins = TwinArguments { seeds: seeds.clone(), jobs: wanted_jobs, limit };
            let code = super::twins::twins(&self.program, &twins)?;
            if code != 0 {
                return Ok(code);
            }
        }
        let corpus = self.program.corpus();
        let plans = arguments.corpus.then(|| self.plans_in(&corpus)).transpose()?;
        let before = match plans.as_ref().map_or(0, |all| all.passing.len() + all.known.len()) {
            0 => String::new(),
            files => format!("the {files} plans in {}/, then ", corpus.display()),
        };
        let Shard { number, of, .. } = arguments.shard;
        let part = if of > 1 { format!(", part {number} of {of}") } else { String::new() };
        output::line(&format!("sweep of {before}seeds {}..{}{part}", seeds.start, seeds.end));
        for sentence in self.subject.impossible_faults() {
            output::line(&format!("impossible {sentence}"));
        }
        let options = Options {
            keep_going: arguments.keep_going,
            ..self.options(wanted_jobs, arguments.time_budget)
        };
        let planted =
            |plan: S::Plan| plan.with(|header| header.mutant.clone_from(&arguments.mutant));
        let draw = |seed| {
            let mut plan = match branching.filter(|_| arguments.branches.is_some()) {
                Some(branching) => branching.draw_branch(trunk_of(seed).unwrap_or(seed), seed),
                None => self.subject.draw(seed),
            };
            self.subject.adjust(&mut plan, &arguments.own);
            planted(plan)
        };
        self.subject.before_runs(&|| draw(seeds.start), self.run_limit);
        let files = plans.map(|plans| self.cases_of(plans, options.jobs)).transpose()?;
        let files = files.unwrap_or_default();
        let (other_count, others) =
            selection.other_cases(seeds.clone(), arguments.mutant.as_deref());
        let seeds = if selection.has_main { seeds } else { 0..0 };
        let all = (files.len() as u64 + (seeds.end - seeds.start)).saturating_add(other_count);
        let cases =
            files.into_iter().chain(others).chain(seeds.map(|seed| Case::Seed(seed, &draw)));
        // Neighbours stay together only if that leaves work for each shard and each job.
        let per_shard = arguments.branches.unwrap_or((all / of / 4).clamp(1, branches));
        let per_job = all.div_ceil(of).div_ceil(options.jobs as u64).clamp(1, branches);
        let shard = arguments.shard.in_blocks_of(per_shard);
        let cases = (0..all).zip(cases).filter(|(at, _)| shard.has(*at)).map(|(_, case)| case);
        let mut for_floors = 0..if arguments.floors { FLOOR_SEEDS_MAX } else { 0 };
        let cases = cases.flat_map(|case| {
            if let Case::Seed(seed, _) = case
                && for_floors.next().is_some()
            {
                let plan = planted(self.subject.draw_mild(seed));
                let is_extra = plan != draw(seed);
                return [is_extra.then_some(case), Some(Case::Mild { plan, is_extra })];
            }
            [Some(case), None]
        });
        let groups = case::grouped(cases.flatten(), branches, per_job as usize, trunk_of);
        let total = shard.runs_among(all);
        let missed = |summary: &Summary, of_mild: &Checks| {
            let unmet = summary.unmet().map(|event| format!("no run reached {event}"));
            let floors = arguments.floors.then(|| self.subject.missed_floors(of_mild)).flatten();
            // With more shards than runs, the other shards do the testing.
            let is_spare = total == 0 && all > 0;
            let untested = self.subject.untested(summary).filter(|_| !is_spare).into_iter();
            untested.chain(unmet).chain(floors.unwrap_or_default()).collect()
        };
        let demands = Demands { missed: &missed, has_floors: arguments.floors };
        Ok(self.go(groups, total, options, &arguments.outputs, &demands)?.exit_code())
    }

    /// Replays all plans in `folder`.
    pub(super) fn corpus(
        &self,
        folder: &Path,
        wanted_jobs: Option<usize>,
        outputs: &OutputArguments,
    ) -> Result<u8, CommandError> {
        let corpus = self.plans_in(folder)?;
        let plans = &corpus.passing;
        let mutants =
            plans.iter().filter(|(_, plan)| plan.header().guards.mutant.is_some()).count();
        let nothing = plans.iter().filter(|(_, plan)| plan.header().guards.is_empty()).count();
        let (all, events) = (plans.len(), plans.len() - mutants - nothing);
        output::line(&format!(
            "plans      {all}: {mutants} guard a mutant, {events} only events, {nothing} nothing"
        ));
        let cases = self.cases_of(corpus, jobs(wanted_jobs))?;
        let options = self.options(wanted_jobs, None);
        let total = cases.len() as u64;
        let groups = cases.into_iter().map(|case| vec![case]);
        Ok(self.go(groups, total, options, outputs, &Demands::NONE)?.exit_code())
    }

    /// Runs `groups`, writes the plans of those that fail, and prints the summary. Its last line is
    /// the verdict.
    pub(super) fn go<'c>(
        &self,
        groups: impl IntoIterator<Item = Vec<Case<'c, S::Plan>>>,
        total: u64,
        options: Options,
        outputs: &OutputArguments,
        demands: &Demands<'_>,
    ) -> Result<Verdict, CommandError>
    where
        S::Plan: 'c,
    {
        let folder = outputs.failures.clone().unwrap_or_else(|| self.program.failures());
        let mut tally = Tally::new(self.subject, &self.catalog);
        let status = RefCell::new(Status::default());
        // The runs that are made only for the floors, and are no part of `total`.
        let extra = Cell::new(0);
        let mut written = Ok(());
        let run = |group: &[Case<'_, S::Plan>]| self.run_group(group);
        let ended = |case: &Case<'_, S::Plan>, report: &Report| {
            if matches!(case, Case::Mild { is_extra: true, .. }) {
                extra.set(extra.get() + 1);
            }
            let standing = tally.count(case, report);
            if standing == Standing::Passed {
                return false;
            }
            let saved = self.save_finding(case, report, &folder);
            if standing == Standing::Failed {
                status.borrow_mut().clear();
                print_failure(case, report, outputs.verbose);
                if let Ok(FailedRun { again, plan, .. }) = &saved {
                    output::line(&format!("  again: {again}    (its plan: {})\n", plan.display()));
                }
            }
            match saved {
                Ok(run) => tally.keep(standing, run),
                Err(error) => written = Err(error),
            }
            standing == Standing::Failed
        };
        let progress = |at: Progress| {
            let at = Progress { done: at.done - extra.get(), ..at };
            // In the log of a terminal, a redrawn line would run into the first digest.
            if !(outputs.digests && status.borrow().is_redrawn()) {
                status.borrow_mut().update(|| status_line(at, total));
            }
        };
        let took = sweep::sweep_groups(groups, options, run, ended, progress)
            .map_err(CommandError::System)?;
        status.borrow_mut().clear();
        written?;

        if outputs.digests {
            for line in tally.summary.digests() {
                output::line(&line);
            }
        }
        tally.findings.digest = tally.summary.digest();
        self.repeat_groups(&mut tally.findings, options.jobs)?;
        self.try_milder(&mut tally.findings, options.jobs)?;
        if outputs.minimize {
            self.minimize_groups(&mut tally.findings, options.jobs, &folder)?;
        }
        self.conclude(tally, took, options.jobs, outputs, demands)
    }

    /// Checks the `demands`, writes the files for CI, and prints the summary.
    fn conclude(
        &self,
        tally: Tally<'_>,
        took: Duration,
        jobs: usize,
        outputs: &OutputArguments,
        demands: &Demands<'_>,
    ) -> Result<Verdict, CommandError> {
        let missed = if !tally.findings.failed.is_empty() {
            Vec::new()
        } else if let Some(sentence) = tally.too_many_known() {
            vec![sentence]
        } else {
            (demands.missed)(&tally.summary, &tally.of_mild)
        };
        let Tally { summary, figures, mut findings, known, .. } = tally;
        if !missed.is_empty() {
            findings.failed.push(self.failed_search("sweep", missed.join("\n")));
        }
        let mut remarks = String::new();
        if findings.failed.is_empty() {
            remarks
                .extend(summary.reservations().iter().map(|one| format!("\nBut {}.\n", span(one))));
        }
        let own = [("never_overlapped", summary.never_overlapped_json())];
        let (findings, known, summary) = (&findings, &known, &summary);
        CiFiles { findings, known, summary, skipped: &[], own: &own, remarks }.write(outputs)?;
        let page = if outputs.verbose {
            let figures = figures.map(|figures| figures.render()).unwrap_or_default();
            summary.render(&figures, took, jobs)
        } else {
            summary.render_brief(took, jobs)
        };
        let (counts, verdict) = page.trim_end().rsplit_once('\n').unwrap_or_default();
        output::line(counts);
        known.lines().for_each(|line| output::line(&format!("known      {line}")));
        if !missed.is_empty() {
            output::line(verdict);
            missed.iter().for_each(|sentence| output::line(&format!("FAILED     {sentence}")));
            return Ok(Verdict::Harness);
        }
        for runs in findings.grouped() {
            let FailedRun { again, plan, .. } = runs[0];
            output::line(&format!("failed     {} like this: {}", runs.len(), runs[0].title()));
            output::line(&format!("again      {again}    (its plan: {})", plan.display()));
        }
        if demands.has_floors && findings.failed.is_empty() {
            output::line("floors     all met");
        }
        output::line(verdict);
        Ok(summary.verdict())
    }
}

fn print_failure<P: Plan>(case: &Case<'_, P>, report: &Report, verbose: bool) {
    output::line(&format!("\nFAILED  {}  {}", case.name(), report.line()));
    let text = match verbose {
        true => report.with_evidence(&report.explanation()),
        false => screen::lines(report).join("\n"),
    };
    for line in text.lines() {
        output::line(format!("  {line}").trim_end());
    }
    if let Case::Other(other) = case {
        for line in other.plan().header().about.lines() {
            output::line(&format!("  case: {line}"));
        }
    }
}

pub(super) fn status_line(at: Progress, total: u64) -> String {
    let seconds = at.elapsed.as_secs_f64().max(1e-3);
    const WIDTH: u64 = 24;
    let filled = (WIDTH * at.done / total.max(1)).min(WIDTH) as usize;
    let bar = format!("{}{}", "#".repeat(filled), ".".repeat(WIDTH as usize - filled));
    format!(
        "[{bar}] {}/{total}  {:.1} runs/s  {} failed",
        at.done,
        at.done as f64 / seconds,
        at.failed,
    )
}

/// The number of parallel runs: `wanted`, or one for each core.
pub fn jobs(wanted: Option<usize>) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    wanted.unwrap_or(cores).max(1)
}

/// A first seed that is new each second and short enough to type.
fn base_from_clock() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since_epoch.as_secs() % 100_000_000 * 1_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_line_reads_well() {
        let at = Progress {
            done: 50,
            failed: 1,
            simulated_ms: 3_000_000,
            elapsed: Duration::from_secs(10),
        };
        insta::assert_snapshot!(
            status_line(at, 200),
            @"[######..................] 50/200  5.0 runs/s  1 failed"
        );
    }
}
