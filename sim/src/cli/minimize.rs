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
use super::{CommandError, FAILURES, plan_of};

/// The most rounds through all kinds of parts.
const ROUNDS_MAX: usize = 6;

/// Minimizes the plan that `what` names, and writes the result.
pub(super) fn minimize(
    subject: &Subject,
    what: &str,
    wanted_jobs: Option<usize>,
    kept_as: Option<String>,
) -> Result<u8, CommandError> {
    let plan = plan_of(subject, what)?;
    let small = shrink(subject, &file_of(what), plan, wanted_jobs)?;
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
        let about = story(&small);
        let mut kept = small.plan;
        kept.guards.mutant = kept.plan.mutant.take();
        (kept.about, kept.expect) = (about, None);
        std::fs::write(&file, kept.to_json())
            .map_err(|error| CommandError::Output(file.clone(), error))?;
        output::line(&format!("kept       {}: read its story, and say it better", file.display()));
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
    wanted_jobs: Option<usize>,
) -> Result<Small, CommandError> {
    let jobs = super::sweep::jobs(wanted_jobs);
    let failure = run_all(subject, vec![plan.clone()], jobs)?.remove(0);
    if failure.verdict == Verdict::Ok {
        return Err(CommandError::NoFailure(file.display().to_string()));
    }
    output::line(&format!("{} fails: {}", file.display(), failure.line()));
    let mut search =
        Search { subject, jobs, wanted: symptom(&failure), status: Status::default(), runs: 0 };
    let mut small = plan;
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
    let needed = search.without_each_fault(&small)?;
    search.status.clear();
    let report = run_all(subject, vec![small.clone()], jobs)?.remove(0);
    let digest = Some(report.digest.clone()).filter(|digest| !digest.is_empty());
    small.expect = Some(Expect { verdict: report.verdict.name().to_owned(), digest });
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
}

impl Search<'_> {
    /// Removes the parts of one kind that the failure does not need: halves, then quarters, … then
    /// single ones.
    fn cut(&mut self, mut plan: Scenario, kind: Kind) -> Result<Scenario, CommandError> {
        let mut parts = kind.parts_of(&plan);
        let mut size = parts.len().div_ceil(2);
        while size > 0 {
            // From the end, so that the places of what was not tried yet do not change.
            let mut end = parts.len();
            while end > 0 {
                let starts = (0..self.jobs).map(|job| end.saturating_sub(size * (job + 1)));
                let mut starts: Vec<usize> = starts.collect();
                starts.dedup();
                let smaller = |start: &usize| {
                    let piece = *start..(*start + size).min(end);
                    Some((kind.cut(&plan, &parts[piece.clone()])?, piece))
                };
                let mut tried: Vec<(Scenario, Range<usize>)> =
                    starts.iter().filter_map(smaller).collect();
                let reports = run_all(
                    self.subject,
                    tried.iter().map(|(plan, _)| plan.clone()).collect(),
                    self.jobs,
                )?;
                self.runs += reports.len();
                match reports.iter().position(|report| symptom(report) == self.wanted) {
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
fn run_all(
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
/// first finding (`[point 3] key`, `panic at file:line:column`). Another node or client may be in
/// the place of the one that it names.
fn symptom(report: &Report) -> (Verdict, String) {
    let word =
        |word| if Machine::try_from(str::to_owned(word)).is_ok() { "a machine" } else { word };
    let words = report.explanation.split_whitespace().take(3).map(word).collect::<Vec<_>>();
    (report.verdict, words.join(" "))
}

/// How the name of a minimized plan ends.
pub(super) const MINIMIZED: &str = ".min.json";
