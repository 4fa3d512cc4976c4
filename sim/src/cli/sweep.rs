//! `cargo sim sweep` and `cargo sim corpus`.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::mutants::Mutant;
use crate::output::{self, Status};
use crate::plan::{Expect, SMALLEST, Scenario};
use crate::report::{Report, Verdict};
use crate::sweep::checks::Checks;
use crate::sweep::{self, Finding, Findings, Options, Progress, Summary};

use super::minimize::{Effort, shrink};
use super::subject::Subject;
use super::{CommandError, OutputArguments, Shard, SweepArguments, guards, read_plan};

/// The most failures of a sweep that are minimized. Each takes up to a minute.
const MINIMIZED_MAX: usize = 5;

/// One run of a sweep.
enum Case {
    Seed {
        seed: u64,
        small_engine: bool,
        mutant: Option<Mutant>,
    },
    File(PathBuf, Box<Scenario>),
    /// A plan with the mutant that it guards. It must fail.
    Mutated(PathBuf, Box<Scenario>),
}

impl Case {
    /// The runs of plan files: two for one that guards a mutant.
    fn of_files(plans: Vec<(PathBuf, Box<Scenario>)>) -> Vec<Self> {
        let runs = plans.into_iter().flat_map(|(file, plan)| {
            let mutated =
                guards::mutated(&plan).map(|plan| Case::Mutated(file.clone(), plan.into()));
            std::iter::once(Case::File(file, plan)).chain(mutated)
        });
        runs.collect()
    }

    fn run(&self, subject: &Subject) -> Report {
        let plan = self.plan(subject);
        let report = sweep::guarded(|| subject.run(&plan));
        match self {
            Case::Seed { .. } => report,
            Case::File(..) => guards::check_plain(&plan, report),
            Case::Mutated(..) => guards::check_mutated(&plan, report),
        }
    }

    fn name(&self) -> String {
        match self {
            Case::Seed { seed, .. } => seed.to_string(),
            Case::File(path, _) => path.display().to_string(),
            Case::Mutated(path, plan) => {
                format!(
                    "{} --mutant {}",
                    path.display(),
                    plan.mutant.as_deref().unwrap_or_default()
                )
            }
        }
    }

    fn plan(&self, subject: &Subject) -> Scenario {
        match self {
            Case::Seed { seed, small_engine, mutant } => {
                let mut plan = subject.draw(*seed);
                plan.mutant = mutant.map(|mutant| mutant.name.to_owned());
                if *small_engine {
                    plan.settings.engine = Some(SMALLEST);
                }
                plan
            }
            Case::File(_, plan) | Case::Mutated(_, plan) => plan.as_ref().clone(),
        }
    }
}

/// Runs the seeds that `arguments` name. Before them come the plans in seeds/, if asked for.
pub(super) fn seeds(subject: &Subject, arguments: &SweepArguments) -> Result<u8, CommandError> {
    if arguments.floors && !subject.has_floors {
        return Err(CommandError::NoFloors);
    }
    let base = arguments.base.unwrap_or_else(base_from_clock);
    let seeds = arguments.seeds.clone().unwrap_or(base..base.saturating_add(arguments.count));
    let plans = if arguments.corpus { plans_in(Path::new("seeds"))? } else { Vec::new() };
    let files = plans.len();
    let before =
        if files > 0 { format!("the {files} plans in seeds/, then ") } else { String::new() };
    let Shard { number, of } = arguments.shard;
    let part = if of > 1 { format!(", part {number} of {of}") } else { String::new() };
    output::line(&format!("sweep of {before}seeds {}..{}{part}", seeds.start, seeds.end));
    let options = Options {
        jobs: jobs(arguments.jobs),
        time_budget: arguments.time_budget,
        case_limit: arguments.seed_limit,
        keep_going: arguments.keep_going,
    };
    let (small_engine, mutant) = (arguments.small_engine, arguments.mutant);
    let files = Case::of_files(plans);
    let all = files.len() as u64 + (seeds.end - seeds.start);
    let cases =
        files.into_iter().chain(seeds.map(|seed| Case::Seed { seed, small_engine, mutant }));
    let is_ours = |at: &u64| at % of == number - 1;
    let cases = (0..all).zip(cases).filter(|(at, _)| is_ours(at)).map(|(_, case)| case);
    let total = (all + of - number) / of;
    let (summary, of_seeds) = go(subject, cases, total, options, &arguments.outputs)?;
    if !arguments.floors || summary.verdict() != Verdict::Ok {
        return Ok(summary.verdict().exit_code());
    }
    let missed = sweep::floors::missed(&of_seeds);
    if missed.is_empty() {
        output::line("floors     all met");
        return Ok(0);
    }
    missed.iter().for_each(|sentence| output::line(&format!("FAILED     {sentence}")));
    Ok(Verdict::Harness.exit_code())
}

/// Replays all plans in `folder`.
pub(super) fn corpus(
    subject: &Subject,
    folder: &Path,
    wanted_jobs: Option<usize>,
    outputs: &OutputArguments,
) -> Result<u8, CommandError> {
    let plans = plans_in(folder)?;
    let mutants = plans.iter().filter(|(_, plan)| plan.guards.mutant.is_some()).count();
    let nothing = plans.iter().filter(|(_, plan)| plan.guards.is_empty()).count();
    let (all, events) = (plans.len(), plans.len() - mutants - nothing);
    output::line(&format!(
        "plans      {all}: {mutants} guard a mutant, {events} only events, {nothing} nothing"
    ));
    let cases = Case::of_files(plans);
    let options = Options {
        jobs: jobs(wanted_jobs),
        time_budget: None,
        case_limit: Duration::from_secs(120),
        keep_going: true,
    };
    let total = cases.len() as u64;
    Ok(go(subject, cases, total, options, outputs)?.0.verdict().exit_code())
}

/// Reads all plans in `folder`, in the order of their names.
pub(super) fn plans_in(folder: &Path) -> Result<Vec<(PathBuf, Box<Scenario>)>, CommandError> {
    let entries = std::fs::read_dir(folder)
        .map_err(|error| CommandError::NotFound(folder.display().to_string(), error))?;
    let mut files: Vec<PathBuf> = entries
        .filter_map(|entry| entry.ok().map(|e| e.path()))
        .filter(|path| path.extension().is_some_and(|e| e == "json"))
        .collect();
    files.sort();
    if files.is_empty() {
        return Err(CommandError::NoPlans(folder.to_owned()));
    }
    files.into_iter().map(|file| read_plan(&file).map(|plan| (file, Box::new(plan)))).collect()
}

/// Runs `cases`, writes the plans of those that fail, and prints the summary. Returns it, and the
/// counts of the seeds alone: floors do not apply to plan files.
fn go(
    subject: &Subject,
    cases: impl IntoIterator<Item = Case>,
    total: u64,
    options: Options,
    outputs: &OutputArguments,
) -> Result<(Summary, Checks), CommandError> {
    let status = std::cell::RefCell::new(Status::default());
    let mut summary = Summary::expecting(&subject.faults, &subject.events);
    let mut of_seeds = Checks::default();
    let mut written = Ok(());
    let mut findings = Findings::default();
    let run = |case: &Case| case.run(subject);
    let ended = |case: &Case, report: &Report| {
        summary.add(&case.name(), report);
        if matches!(case, Case::Seed { .. }) {
            of_seeds.add(report);
        }
        if report.verdict == Verdict::Ok {
            findings.passed.insert(case.name(), Duration::from_millis(report.real_ms));
            return;
        }
        status.borrow_mut().clear();
        match tell_failure(subject, case, report, outputs) {
            Ok(finding) => findings.failed.push(finding),
            Err(error) => written = Err(error),
        }
    };
    let progress = |at: Progress| status.borrow_mut().update(|| status_line(at, total));
    let took = sweep::sweep(cases, options, run, ended, progress).map_err(CommandError::System)?;
    status.borrow_mut().clear();
    written?;
    if outputs.digests {
        summary.digests().iter().for_each(|line| output::line(line));
    }
    findings.digest = summary.digest();
    if outputs.minimize {
        minimize(subject, &mut findings, options.jobs, &outputs.failures)?;
    }
    write(&findings, &summary, outputs)?;
    let render = if outputs.verbose { Summary::render } else { Summary::render_brief };
    output::line(render(&summary, took, options.jobs).trim_end());
    for runs in findings.groups().into_values() {
        output::line(&format!("failed     {} like this: {}", runs.len(), runs[0].title()));
        output::line(&format!(
            "again      {}    (its plan: {})",
            runs[0].again,
            runs[0].plan.display()
        ));
    }
    Ok((summary, of_seeds))
}

/// Finds the smallest plans of the first failures.
fn minimize(
    subject: &Subject,
    findings: &mut Findings,
    jobs: usize,
    folder: &Path,
) -> Result<(), CommandError> {
    // A plan that lost its guard has no failure to shrink.
    let is_failure = |finding: &&mut Finding| !finding.report.explanation.starts_with(guards::LOST);
    for finding in findings.failed.iter_mut().filter(is_failure).take(MINIMIZED_MAX) {
        let plan = read_plan(&finding.plan)?;
        let name = finding.plan.file_stem().unwrap_or_default();
        let small = shrink(
            subject,
            &folder.join(name).with_extension("json"),
            plan,
            Effort { jobs: Some(jobs), runs: None },
        )?;
        finding.plan = small.file;
        finding.report = small.report;
        finding.minimal = Some(small.plan.plan);
    }
    Ok(())
}

/// Writes what other programs read.
fn write(
    findings: &Findings,
    summary: &Summary,
    outputs: &OutputArguments,
) -> Result<(), CommandError> {
    let write = |file: &Option<PathBuf>, text: &dyn Fn(&Findings) -> String, adds: bool| {
        let Some(file) = file else { return Ok(()) };
        let mut options = std::fs::OpenOptions::new();
        let opened = options.create(true).write(true).append(adds).truncate(!adds).open(file);
        opened
            .and_then(|mut opened| opened.write_all(text(findings).as_bytes()))
            .map_err(|error| CommandError::Output(file.clone(), error))
    };
    write(&outputs.junit, &Findings::junit, false)?;
    let json = |findings: &Findings| {
        let mut value = findings.value();
        value["checks"] = summary.checks.json();
        format!("{value:#}\n")
    };
    write(&outputs.json, &json, false)?;
    write(&outputs.summary, &Findings::markdown, true)
}

/// Prints a failure, and writes its plan to a file.
fn tell_failure(
    subject: &Subject,
    case: &Case,
    report: &Report,
    outputs: &OutputArguments,
) -> Result<Finding, CommandError> {
    let (command, folder) = (&subject.command, &outputs.failures);
    output::line(&format!("\nFAILED  {}  {}", case.name(), report.line()));
    let (shown, rest) = match report.explanation.split_once("\n\n") {
        Some((first, rest)) if !outputs.verbose => (first, rest.split("\n\n").count()),
        Some(_) | None => (report.explanation.as_str(), 0),
    };
    for line in shown.lines() {
        output::line(&format!("  {line}"));
    }
    if rest > 0 {
        output::line(&format!("  and {rest} more, which a replay prints"));
    }
    let (file, again) = match case {
        Case::File(path, _) | Case::Mutated(path, _) => {
            (path.clone(), format!("{command} replay {}", case.name()))
        }
        Case::Seed { seed, small_engine, mutant } => {
            let file = folder.join(format!("{seed}.json"));
            let digest = Some(report.digest.clone()).filter(|digest| !digest.is_empty());
            let verdict = report.verdict.name().to_owned();
            let mut plan = case.plan(subject);
            plan.expect = Some(Expect { verdict, digest });
            std::fs::create_dir_all(folder)
                .and_then(|()| std::fs::write(&file, plan.to_json()))
                .map_err(|error| CommandError::Failure(file.clone(), error))?;
            let is_changed = *small_engine || mutant.is_some();
            let again = if is_changed { file.display().to_string() } else { seed.to_string() };
            (file, format!("{command} replay {again}"))
        }
    };
    output::line(&format!("  again: {again}    (its plan: {})\n", file.display()));
    let (run, report) = (case.name(), report.clone());
    Ok(Finding { run, plan: file, again, report, minimal: None })
}

fn status_line(at: Progress, total: u64) -> String {
    let seconds = at.elapsed.as_secs_f64().max(1e-3);
    const WIDTH: u64 = 24;
    let filled = (WIDTH * at.done / total.max(1)).min(WIDTH) as usize;
    let bar = format!("{}{}", "#".repeat(filled), ".".repeat(WIDTH as usize - filled));
    format!(
        "[{bar}] {}/{total}  {:.1} runs/s  {:.0} to 1  {} failed",
        at.done,
        at.done as f64 / seconds,
        at.simulated_ms as f64 / 1e3 / seconds,
        at.failed,
    )
}

pub(super) fn jobs(wanted: Option<usize>) -> usize {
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
            @"[######..................] 50/200  5.0 runs/s  300 to 1  1 failed"
        );
    }
}
