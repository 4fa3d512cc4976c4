//! `cargo sim minimize`: finds what a failure needs.
//!
//! Delta debugging (Zeller and Hildebrandt, 2002): takes halves out of a plan, then quarters, …
//! then single [parts](crate::shrink), and keeps every smaller plan that fails in the same way. It
//! ends when nothing more can go. At last it shows for each fault that is left what happens without
//! it.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::machine::Machine;
use crate::output::{self, Status};
use crate::page::fault_in_words;
use crate::plan::{Expect, Fault, Scenario};
use crate::report::{Report, Verdict};
use crate::shrink::Kind;
use crate::sweep::{self, Options};

use super::subject::Subject;
use super::{CommandError, FAILURES, guards, plan_of};

/// The most rounds through all kinds of parts.
const ROUNDS_MAX: usize = 6;

/// What a search may use.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Effort {
    /// Parallel runs; `None`: one for each core.
    pub(super) jobs: Option<usize>,
    /// Runs in all; `None`: no limit.
    pub(super) runs: Option<usize>,
}

/// Minimizes the plan that `what` names, and writes the result.
pub(super) fn minimize(
    subject: &Subject,
    what: &str,
    effort: Effort,
    kept_as: Option<String>,
) -> Result<u8, CommandError> {
    let plan = plan_of(subject, what)?;
    let small = shrink(subject, &file_of(what), plan, effort)?;
    output::line(&format!("\n{}\n", small.report.explanation));
    small.needed.iter().for_each(|line| output::line(line));
    output::line(&format!(
        "left       {} nodes, {} faults and {} requests, after {} runs",
        small.plan.nodes.len(),
        small.plan.faults.len(),
        small.plan.operations.len(),
        small.runs,
    ));
    output::line(&format!("again      {} replay {}", subject.command, small.file.display()));
    if let Some(name) = kept_as {
        let file = Path::new("seeds").join(name).with_extension("json");
        let about =
            if small.plan.about.is_empty() { story(&small) } else { small.plan.about.clone() };
        let mut kept = small.plan;
        kept.guards.mutant = kept.plan.mutant.take().or(kept.guards.mutant);
        (kept.about, kept.expect) = (about, None);
        std::fs::write(&file, kept.to_json())
            .map_err(|error| CommandError::Output(file.clone(), error))?;
        let todo = if kept.guards.is_empty() { ", and add its `guards`" } else { "" };
        output::line(&format!("kept       {}: check its `about`{todo}", file.display()));
    }
    Ok(small.report.verdict.exit_code())
}

/// What failed, and which faults it took.
fn story(small: &Small) -> String {
    let Small { plan, report, .. } = small;
    let found = report.explanation.lines().next().unwrap_or_default();
    let found = found.split_once("] ").map_or(found, |(_point, found)| found);
    let sentence = found.split_once(". ").map_or(found, |(sentence, _rest)| sentence);
    let faults: Vec<String> = plan.faults.iter().map(|fault| fault_in_words(&fault.what)).collect();
    let after = if faults.is_empty() { "no fault".to_owned() } else { faults.join("; ") };
    format!("It failed: {}. It took: {after}.", sentence.trim_end_matches('.'))
}

/// The file of the plan that `what` names. For a seed: where a sweep writes it if it fails.
pub(super) fn file_of(what: &str) -> PathBuf {
    match what.parse::<u64>() {
        Ok(seed) => Path::new(FAILURES).join(format!("{seed}.json")),
        Err(_) => PathBuf::from(what),
    }
}

/// A plan that fails as a larger one did.
pub(super) struct Small {
    pub(super) plan: Scenario,
    pub(super) report: Report,
    /// Where it was written.
    pub(super) file: PathBuf,
    /// For each fault that is left, what happens without it.
    needed: Vec<String>,
    runs: usize,
}

/// Finds the small plan in `plan`, and writes it beside `file`, where that one is or would be.
pub(super) fn shrink(
    subject: &Subject,
    file: &Path,
    plan: Scenario,
    effort: Effort,
) -> Result<Small, CommandError> {
    let jobs = super::sweep::jobs(effort.jobs);
    let name = file.display().to_string();
    let mut failure = run_all(subject, vec![plan.clone()], jobs)?.remove(0);
    let keeps_guards = failure.verdict == Verdict::Ok;
    if !keeps_guards {
        output::line(&format!("{name} fails: {}", failure.line()));
    } else if plan.guards.is_empty() {
        return Err(CommandError::NoFailure(name));
    } else if guards::check_plain(&plan, failure.clone()).verdict != Verdict::Ok {
        return Err(CommandError::LostGuard(name));
    } else if let Some(mutated) = guards::mutated(&plan) {
        failure = run_all(subject, vec![mutated], jobs)?.remove(0);
        if failure.verdict == Verdict::Ok {
            return Err(CommandError::LostGuard(name));
        }
    }
    let mut search = Search {
        subject,
        jobs,
        wanted: symptom(&failure),
        status: Status::default(),
        runs: 0,
        runs_max: effort.runs.unwrap_or(usize::MAX),
        keeps_guards,
    };
    let mut small = search.focus(plan, &failure)?;
    small.expect = None;
    // Fewer requests may need fewer faults, and fewer nodes fewer requests.
    for _ in 0..ROUNDS_MAX {
        let before = small.clone();
        for kind in Kind::ALL {
            small = search.cut(small, kind)?;
        }
        if small == before {
            break;
        }
    }
    let needed = if keeps_guards { Vec::new() } else { search.without_each_fault(&small)? };
    search.status.clear();
    let report = run_all(subject, vec![small.clone()], jobs)?.remove(0);
    let digest = Some(report.digest.clone()).filter(|digest| !digest.is_empty());
    small.expect = Some(Expect { verdict: report.verdict.name().to_owned(), digest });
    // A second file among the regression plans would be run as one.
    let name = file.file_name().filter(|_| !small.guards.is_empty());
    let file = name.map_or(file.to_owned(), |name| Path::new(FAILURES).join(name));
    let file = file.with_extension(&MINIMIZED[1..]);
    if let Some(folder) = file.parent() {
        std::fs::create_dir_all(folder).map_err(|e| CommandError::Failure(file.clone(), e))?;
    }
    std::fs::write(&file, small.to_json()).map_err(|e| CommandError::Failure(file.clone(), e))?;
    Ok(Small { plan: small, report, file, needed, runs: search.runs })
}

struct Search<'a> {
    subject: &'a Subject,
    jobs: usize,
    wanted: (Verdict, String),
    status: Status,
    runs: usize,
    runs_max: usize,
    /// True: the plan passes, and a smaller one must keep its guards.
    keeps_guards: bool,
}

impl Search<'_> {
    /// The place of the first of `plans` that can replace the original.
    fn first_alike(&mut self, plans: &[&Scenario]) -> Result<Option<usize>, CommandError> {
        let mutated = |plan: &Scenario| guards::mutated(plan).filter(|_| self.keeps_guards);
        let tried = plans.iter().map(|plan| mutated(plan).unwrap_or_else(|| (*plan).clone()));
        let reports = run_all(self.subject, tried.collect(), self.jobs)?;
        self.runs += reports.len();
        for (at, (plan, mut report)) in plans.iter().zip(reports).enumerate() {
            if symptom(&report) != self.wanted {
                continue;
            }
            if self.keeps_guards && plan.guards.mutant.is_some() {
                report = run_all(self.subject, vec![(*plan).clone()], 1)?.remove(0);
                self.runs += 1;
            }
            if !self.keeps_guards || guards::check_plain(plan, report).verdict == Verdict::Ok {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// Keeps only the requests for the key that `failure` names, if they are enough.
    fn focus(&mut self, plan: Scenario, failure: &Report) -> Result<Scenario, CommandError> {
        let first = failure.explanation.lines().next().unwrap_or_default();
        let mut focused = plan.clone();
        focused.operations.retain(|op| first.contains(&format!("] key {}: ", op.key)));
        let can_run = !focused.operations.is_empty() && focused.check().is_ok();
        Ok(if can_run && self.first_alike(&[&focused])?.is_some() { focused } else { plan })
    }

    /// Removes the parts of one kind that the failure does not need: halves, then quarters, … then
    /// single ones.
    fn cut(&mut self, mut plan: Scenario, kind: Kind) -> Result<Scenario, CommandError> {
        let mut parts = kind.parts_of(&plan);
        let mut size = parts.len().div_ceil(2);
        while size > 0 {
            // From the end, so that the places of what was not tried yet do not change.
            let mut end = parts.len();
            while end > 0 && self.runs < self.runs_max {
                let starts = (0..self.jobs).map(|job| end.saturating_sub(size * (job + 1)));
                let mut starts: Vec<usize> = starts.collect();
                starts.dedup();
                let smaller = |start: &usize| {
                    let piece = *start..(*start + size).min(end);
                    Some((kind.cut(&plan, &parts[piece.clone()])?, piece))
                };
                let mut tried: Vec<(Scenario, Range<usize>)> =
                    starts.iter().filter_map(smaller).collect();
                let plans: Vec<&Scenario> = tried.iter().map(|(plan, _)| plan).collect();
                match self.first_alike(&plans)? {
                    Some(at) => {
                        let (smaller, piece) = tried.swap_remove(at);
                        (plan, end) = (smaller, piece.start);
                        parts.drain(piece);
                    }
                    None => end = *starts.last().unwrap_or(&0),
                }
                self.show(&plan);
            }
            size = if size == 1 { 0 } else { size.div_ceil(2) };
        }
        Ok(plan)
    }

    /// Runs `plan` without each of its faults. Returns a line for each: how the run ends then.
    fn without_each_fault(&mut self, plan: &Scenario) -> Result<Vec<String>, CommandError> {
        let parts = Kind::Faults.parts_of(plan);
        let without = |part| Kind::Faults.cut(plan, std::slice::from_ref(part));
        let reports = run_all(self.subject, parts.iter().filter_map(without).collect(), self.jobs)?;
        self.runs += reports.len();
        let line = |(fault, report): (&Fault, &Report)| {
            let what = fault_in_words(&fault.what);
            format!("needed     {what}; without that the run is {}", report.verdict.name())
        };
        Ok(plan.faults.iter().zip(&reports).map(line).collect())
    }

    fn show(&mut self, plan: &Scenario) {
        let runs = self.runs;
        self.status.update(|| {
            format!(
                "{} nodes, {} faults, {} requests, {runs} runs",
                plan.nodes.len(),
                plan.faults.len(),
                plan.operations.len()
            )
        });
    }
}

/// Runs all of `plans`, a process each. Returns the reports in the same order.
pub(super) fn run_all(
    subject: &Subject,
    plans: Vec<Scenario>,
    jobs: usize,
) -> Result<Vec<Report>, CommandError> {
    let options =
        Options { jobs, time_budget: None, case_limit: Duration::from_secs(120), keep_going: true };
    let mut reports: Vec<Option<Report>> = plans.iter().map(|_| None).collect();
    let run = |case: &(usize, Scenario)| {
        let plan = case.1.clone();
        sweep::guarded(move || subject.run(&plan))
    };
    let ended = |case: &(usize, Scenario), report: &Report| reports[case.0] = Some(report.clone());
    let cases: Vec<(usize, Scenario)> = plans.into_iter().enumerate().collect();
    sweep::sweep(cases, options, run, ended, |_| {}).map_err(CommandError::System)?;
    Ok(reports.into_iter().map(|report| report.expect("every case ends with a report")).collect())
}

/// What two failures must have in common to be the same: the verdict, and the first words of the
/// first finding (`[convergence] key`, `panic at file:line:column`). Another node or client may be
/// in the place of the one that it names.
fn symptom(report: &Report) -> (Verdict, String) {
    let word =
        |word| if Machine::try_from(str::to_owned(word)).is_ok() { "a machine" } else { word };
    let count = if report.explanation.starts_with('[') { 2 } else { 3 };
    let words = report.explanation.split_whitespace().take(count).map(word).collect::<Vec<_>>();
    (report.verdict, words.join(" "))
}

/// How the name of a minimized plan ends.
pub(super) const MINIMIZED: &str = ".min.json";
