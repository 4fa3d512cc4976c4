//! The command `minimize`: finds what a failure needs.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::sweep::jobs;
use super::{Cli, CommandError};
use crate::corpus::{guards, known};
use crate::output;
use crate::plan::Plan;
use crate::report::recording::recorded;
use crate::report::{Report, Verdict};
use crate::runner::{save, save_failure};
use crate::shrink::search::{Budget, Search, size};
use crate::subject::Subject;

/// How the name of a minimized plan ends.
pub(super) const MINIMIZED: &str = ".min.json";

/// The time after which a search begins no further run, unless a flag says otherwise.
const TIME_BUDGET: Duration = Duration::from_secs(300);

/// What a search may use.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Effort {
    /// Parallel runs; `None`: one for each core.
    pub(super) jobs: Option<usize>,
    /// Runs in all; `None`: no limit.
    pub(super) runs: Option<usize>,
    /// `None`: [`TIME_BUDGET`].
    pub(super) time: Option<Duration>,
}

/// A plan that fails as a larger one did.
pub(super) struct Small<P> {
    pub(super) plan: P,
    pub(super) report: Report,
    /// Where it was written.
    pub(super) file: PathBuf,
    /// For each fault that is left, what happens without it.
    needed: Vec<String>,
    runs: usize,
    /// False if the search has ended at a limit.
    pub(super) is_minimal: bool,
}

impl<S: Subject> Cli<'_, S> {
    /// Minimizes the plan that `what` names, and writes the result.
    pub(super) fn minimize(
        &self,
        what: &str,
        effort: Effort,
        kept_as: Option<String>,
    ) -> Result<u8, CommandError> {
        let small = self.shrink(&self.file_of(what), self.plan_of(what)?, effort)?;
        output::line(&format!("\n{}\n", small.report.with_evidence(&small.report.explanation())));
        small.needed.iter().for_each(|line| output::line(line));
        output::line(&format!(
            "left       {}, after {} runs",
            size(&small.plan, " and"),
            small.runs
        ));
        output::line(&format!("again      {}", self.replay_line(&small.file)));
        if let Some(name) = kept_as {
            let is_known = Path::new(&name).parent() == Some(Path::new(known::FOLDER));
            if is_known && small.report.verdict == Verdict::Ok {
                return Err(CommandError::NoFailure(what.to_owned()));
            }
            let file = self.program.corpus().join(name).with_extension("json");
            let kept = small.plan.clone().with(|header| {
                if header.about.is_empty() {
                    header.about = about(&small);
                }
                header.expect = is_known.then(|| known::expect(&small.report));
                if !is_known {
                    header.guards.mutant = header.mutant.take().or(header.guards.mutant.take());
                }
                if !is_known && header.guards.is_empty() {
                    header.guards.events = guards::of_failure(&small.report);
                }
            });
            save(&file, &kept.to_json())
                .map_err(|error| CommandError::Output(file.clone(), error))?;
            let needs_guards = !is_known && kept.header().guards.is_empty();
            let todo = if needs_guards { ", and add its `guards`" } else { "" };
            output::line(&format!("kept       {}: check its `about`{todo}", file.display()));
        }
        Ok(small.report.verdict.exit_code())
    }

    /// The file of the plan that `what` names. For a seed: where a sweep writes it if it fails.
    pub(super) fn file_of(&self, what: &str) -> PathBuf {
        match what.parse::<u64>() {
            Ok(seed) => self.program.failures().join(format!("{seed}.json")),
            Err(_) if self.plan_of_run(what).is_some() => {
                self.program.failures().join(format!("{what}.json"))
            }
            Err(_) => PathBuf::from(what),
        }
    }

    /// Finds the small plan in `plan`, and writes it beside `file`, where that one is or would be.
    pub(super) fn shrink(
        &self,
        file: &Path,
        plan: S::Plan,
        effort: Effort,
    ) -> Result<Small<S::Plan>, CommandError> {
        let (jobs, started) = (jobs(effort.jobs), Instant::now());
        let has_guards = !plan.header().guards.is_empty();
        let name = file.display().to_string();
        let mut failure = self.runner().run_all(vec![plan.clone()], jobs)?.remove(0);
        let keeps_guards = failure.verdict == Verdict::Ok;
        if !keeps_guards {
            output::line(&format!("{name} fails: {}", failure.line()));
        } else if !has_guards {
            return Err(CommandError::NoFailure(name));
        } else if guards::check_plain(&plan, failure.clone()).verdict != Verdict::Ok {
            return Err(CommandError::LostGuard(name));
        } else if let Some(mutated) = guards::mutated(&plan) {
            failure = self.runner().run_all(vec![mutated], jobs)?.remove(0);
            if failure.verdict == Verdict::Ok {
                return Err(CommandError::LostGuard(name));
            }
        }
        // A second file among the regression plans would be run as one.
        let name =
            file.file_name().filter(|_| has_guards || file.starts_with(self.program.corpus()));
        let file = name.map_or(file.to_owned(), |name| self.program.failures().join(name));
        let file = file.with_extension(&MINIMIZED[1..]);
        let budget = Budget {
            jobs,
            runs: effort.runs.unwrap_or(usize::MAX),
            deadline: started.checked_add(effort.time.unwrap_or(TIME_BUDGET)),
        };
        let mut search = Search::new(self.runner(), &plan, failure, keeps_guards, &file, budget);
        let small = search.begin(plan)?;
        output::line(&format!("saving     the best plan so far in {}", file.display()));
        let small = search.finish(small)?;
        let is_minimal = search.may_go_on();
        let needed = if keeps_guards || !is_minimal {
            Vec::new()
        } else {
            needed_lines(&small, search.without_each_fault(&small)?)
        };
        if !is_minimal {
            output::line(&format!(
                "stopped    at the limit, with the best plan so far. To go on: {}",
                self.program.line(&["minimize", &file.to_string_lossy()])
            ));
        }
        let report = self.runner().run_all(vec![small.clone()], jobs)?.remove(0);
        let small = recorded(small, &report);
        save_failure(&file, &small)?;
        let runs = search.runs;
        Ok(Small { plan: small, report, file, needed, runs, is_minimal })
    }
}

/// A line for each fault of `plan`, with the verdict of the run that lacks it.
fn needed_lines(plan: &impl Plan, verdicts: Vec<Verdict>) -> Vec<String> {
    let lines = faults_in_words(plan).into_iter().zip(verdicts).map(|(what, verdict)| {
        let other = if verdict == Verdict::Ok { "" } else { ", another failure" };
        format!("needed     {what}; without that the run is {}{other}", verdict.name())
    });
    lines.collect()
}

fn faults_in_words(plan: &impl Plan) -> Vec<String> {
    plan.faults()
        .iter()
        .chain(&plan.outages())
        .map(|fault| crate::plan::in_words(plan, fault))
        .collect()
}

/// What failed, and which faults it took.
fn about(small: &Small<impl Plan>) -> String {
    let Small { plan, report, .. } = small;
    let found = report.findings().first().and_then(|lead| lead.text.lines().next());
    let found = found.unwrap_or_default();
    let sentence = found.split_once(". ").map_or(found, |(sentence, _rest)| sentence);
    let faults = faults_in_words(plan);
    let after = if faults.is_empty() { "no fault".to_owned() } else { faults.join("; ") };
    match sentence.trim_end_matches('.') {
        "" => format!("It took: {after}."),
        sentence => format!("It failed: {sentence}. It took: {after}."),
    }
}
