//! The command `minimize`: finds what a failure needs.
//!
//! It first cuts what the violation does not name. Each better plan is saved at once, so an
//! interrupted search loses nothing.
//!
//! Delta debugging (Zeller and Hildebrandt, 2002): takes halves out of a plan, then quarters, …
//! then single [parts](crate::shrink), and keeps every smaller plan that fails in the same way. It
//! ends when nothing more can go. At last it shows for each fault that is left what happens without
//! it.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::sweep::jobs;
use super::{Cli, CommandError, guards, known, save, save_failure};
use crate::output::{self, Status};
use crate::plan::Plan;
use crate::report::recording::recorded;
use crate::report::{Report, Verdict};
use crate::shrink::{Focus, Kind};
use crate::subject::{Keeping, Subject};
use crate::sweep::trunk::Trunk;
use crate::sweep::{self, Options};
use crate::symptom::has_same_requests;

/// How the name of a minimized plan ends.
pub(super) const MINIMIZED: &str = ".min.json";

/// The most rounds through all kinds of parts.
const ROUNDS_MAX: usize = 6;

/// After so many requests, or groups of them, in a row that cannot go, the failure depends on the
/// timing of nearly all. The search then goes on with other parts.
const MISSES_MAX: usize = 24;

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
        output::line(&format!("\n{}\n", small.report.with_evidence(&small.report.explanation)));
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
        let mut failure = self.run_all(vec![plan.clone()], jobs)?.remove(0);
        let keeps_guards = failure.verdict == Verdict::Ok;
        if !keeps_guards {
            output::line(&format!("{name} fails: {}", failure.line()));
        } else if !has_guards {
            return Err(CommandError::NoFailure(name));
        } else if guards::check_plain(&plan, failure.clone()).verdict != Verdict::Ok {
            return Err(CommandError::LostGuard(name));
        } else if let Some(mutated) = guards::mutated(&plan) {
            failure = self.run_all(vec![mutated], jobs)?.remove(0);
            if failure.verdict == Verdict::Ok {
                return Err(CommandError::LostGuard(name));
            }
        }
        // A second file among the regression plans would be run as one.
        let name =
            file.file_name().filter(|_| has_guards || file.starts_with(self.program.corpus()));
        let file = name.map_or(file.to_owned(), |name| self.program.failures().join(name));
        let file = file.with_extension(&MINIMIZED[1..]);
        let mut search = Search {
            trunk: Trunk::new(plan.clone(), None),
            cli: self,
            file: &file,
            failure: failure.clone(),
            jobs,

            deadline: started.checked_add(effort.time.unwrap_or(TIME_BUDGET)),
            status: Status::default(),
            runs: 0,
            runs_max: effort.runs.unwrap_or(usize::MAX),
            keeps_guards,
        };
        save_failure(&file, &plan)?;
        let small = search.guess(plan.with(|header| header.expect = None))?;
        let mut small = search.focus(small)?;
        output::line(&format!("saving     the best plan so far in {}", file.display()));
        // Fewer requests may need fewer faults, and fewer nodes fewer requests.
        for _ in 0..ROUNDS_MAX {
            let before = small.clone();
            for kind in Kind::all(self.subject) {
                small = search.cut(small, kind)?;
            }
            small = search.focus(small)?;
            if small == before {
                break;
            }
        }
        let is_minimal = search.may_go_on();
        let needed = if keeps_guards || !is_minimal {
            Vec::new()
        } else {
            search.without_each_fault(&small)?
        };
        search.status.clear();
        if !is_minimal {
            output::line(&format!(
                "stopped    at the limit, with the best plan so far. To go on: {}",
                self.program.line(&["minimize", &file.to_string_lossy()])
            ));
        }
        let report = self.run_all(vec![small.clone()], jobs)?.remove(0);
        let small = recorded(small, &report);
        save_failure(&file, &small)?;
        let runs = search.runs;
        Ok(Small { plan: small, report, file, needed, runs, is_minimal })
    }

    /// Like [`run_all`](Self::run_all), from `trunk` as far as that is possible. `known` is how its
    /// plan ends.
    pub(super) fn run_from(
        &self,
        trunk: &mut Trunk<S::Plan>,
        known: Verdict,
        plans: Vec<S::Plan>,
        jobs: usize,
    ) -> Result<Vec<Report>, CommandError> {
        let Some(branching) = self.subject.branching() else { return self.run_all(plans, jobs) };
        let mut reports =
            trunk.run(branching, &plans, jobs, self.run_limit).map_err(CommandError::System)?;
        // A branch may have met a limit of its own: its checks cannot start threads, for one.
        for report in &mut reports {
            report.take_if(|one| one.verdict >= Verdict::Crash && one.verdict != known);
        }
        let rest = plans.into_iter().zip(&reports).filter(|(_, report)| report.is_none());
        let mut rest = self.run_all(rest.map(|(plan, _)| plan).collect(), jobs)?.into_iter();
        Ok(reports.into_iter().filter_map(|report| report.or_else(|| rest.next())).collect())
    }

    /// Runs all of `plans`, a process each. Returns the reports in the same order.
    pub(super) fn run_all(
        &self,
        plans: Vec<S::Plan>,
        jobs: usize,
    ) -> Result<Vec<Report>, CommandError> {
        plans.iter().for_each(|plan| self.before_runs(plan));
        let options =
            Options { jobs, time_budget: None, case_limit: self.run_limit, keep_going: true };
        let mut reports: Vec<Option<Report>> = plans.iter().map(|_| None).collect();
        let run = |place: &usize| {
            sweep::mute();
            self.run(&plans[*place], Keeping::Nothing).0
        };
        let ended = |place: &usize, report: &Report| reports[*place] = Some(report.clone());
        sweep::sweep(0..plans.len(), options, run, ended, |_| {}).map_err(CommandError::System)?;
        Ok(reports
            .into_iter()
            .map(|report| report.expect("every case ends with a report"))
            .collect())
    }
}

struct Search<'a, S: Subject> {
    /// The start of the best plan.
    trunk: Trunk<S::Plan>,
    cli: &'a Cli<'a, S>,
    /// Where the best plan is saved.
    file: &'a Path,
    /// How that plan fails.
    failure: Report,
    jobs: usize,

    deadline: Option<Instant>,
    status: Status,
    runs: usize,
    runs_max: usize,
    /// True: the plan passes, and a smaller one must keep its guards.
    keeps_guards: bool,
}

impl<S: Subject> Search<'_, S> {
    fn may_go_on(&self) -> bool {
        self.runs < self.runs_max && self.deadline.is_none_or(|end| Instant::now() < end)
    }

    /// The subject may blame a fault that only seems to fit. So a run in which the same requests go
    /// wrong in the same way counts too.
    fn is_alike(&self, report: &Report) -> bool {
        let subject = self.cli.subject;
        symptom(report) == symptom(&self.failure)
            && (subject.symptom(report) == subject.symptom(&self.failure)
                || has_same_requests(&report.explanation, &self.failure.explanation))
    }

    /// The place of the first of `plans` that can replace the original.
    fn first_alike(&mut self, plans: &[&S::Plan]) -> Result<Option<usize>, CommandError> {
        let mutated = |plan: &S::Plan| guards::mutated(plan).filter(|_| self.keeps_guards);
        let tried = plans.iter().map(|plan| mutated(plan).unwrap_or_else(|| (*plan).clone()));
        let reports =
            self.cli.run_from(&mut self.trunk, self.failure.verdict, tried.collect(), self.jobs)?;
        self.runs += reports.len();
        for (at, (plan, mut report)) in plans.iter().zip(reports).enumerate() {
            if !self.is_alike(&report) {
                continue;
            }
            let failure = report.clone();
            if self.keeps_guards && plan.header().guards.mutant.is_some() {
                report = self.cli.run_all(vec![(*plan).clone()], 1)?.remove(0);
                self.runs += 1;
            }
            if !self.keeps_guards || guards::check_plain(*plan, report).verdict == Verdict::Ok {
                self.failure = failure;
                if self
                    .cli
                    .subject
                    .branching()
                    .is_some_and(|one| !one.is_same_start(&self.trunk.plan, plan))
                {
                    self.trunk = Trunk::new((*plan).clone(), None);
                }
                save_failure(self.file, *plan)?;
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// The first of the subject's [guesses](Subject::guesses) that is right, or else `plan`.
    fn guess(&mut self, plan: S::Plan) -> Result<S::Plan, CommandError> {
        let guesses = self.cli.subject.guesses(&plan, &self.failure);
        self.trunk = Trunk::new(guesses.first().unwrap_or(&plan).clone(), None);
        for some in guesses.chunks(self.jobs) {
            if self.may_go_on()
                && let Some(at) = self.first_alike(&Vec::from_iter(some))?
            {
                return Ok(some[at].clone());
            }
        }
        self.trunk = Trunk::new(plan.clone(), None);
        Ok(plan)
    }

    /// Cuts what the failure does not name, as far as it still happens.
    fn focus(&mut self, mut plan: S::Plan) -> Result<S::Plan, CommandError> {
        for focus in Focus::ALL {
            if let Some(smaller) = focus.of(self.cli.subject, &plan, &self.failure)
                && self.may_go_on()
                && self.first_alike(&[&smaller])?.is_some()
            {
                plan = smaller;
            }
        }
        Ok(plan)
    }

    /// Removes the parts of one kind that the failure does not need: halves, then quarters, … then
    /// single ones.
    fn cut(&mut self, mut plan: S::Plan, kind: Kind) -> Result<S::Plan, CommandError> {
        if !self.may_go_on() {
            return Ok(plan);
        }
        let mut parts = kind.parts(self.cli.subject, &plan);
        let mut size = parts.len().div_ceil(2);
        while size > 0 {
            // From the end, so that the places of what was not tried yet do not change.
            let (mut end, mut misses) = (parts.len(), 0);
            while end > 0 && self.may_go_on() {
                if kind == Kind::List("operations")
                    && misses >= MISSES_MAX
                    && parts.len() > MISSES_MAX
                {
                    return Ok(plan);
                }
                let starts = (0..self.jobs).map(|job| end.saturating_sub(size * (job + 1)));
                let mut starts: Vec<usize> = starts.collect();
                starts.dedup();
                let smaller = |start: &usize| {
                    let piece = *start..(*start + size).min(end);
                    Some((kind.without(self.cli.subject, &plan, &parts[piece.clone()])?, piece))
                };
                let mut tried: Vec<(S::Plan, Range<usize>)> =
                    starts.iter().filter_map(smaller).collect();
                let plans: Vec<&S::Plan> = tried.iter().map(|(plan, _)| plan).collect();
                match self.first_alike(&plans)? {
                    Some(at) => {
                        let (smaller, piece) = tried.swap_remove(at);
                        (plan, end, misses) = (smaller, piece.start, 0);
                        parts.drain(piece);
                    }
                    None => (end, misses) = (*starts.last().unwrap_or(&0), misses + starts.len()),
                }
                self.show(&plan);
            }
            size = if size == 1 { 0 } else { size.div_ceil(2) };
        }
        Ok(plan)
    }

    /// Runs `plan` without each of its faults. Returns a line for each: how the run ends then.
    fn without_each_fault(&mut self, plan: &S::Plan) -> Result<Vec<String>, CommandError> {
        let (kind, subject) = (Kind::List("faults"), self.cli.subject);
        let without = |part| kind.without(subject, plan, &[part]);
        let plans = kind.parts(subject, plan).into_iter().filter_map(without).collect();
        let reports = self.cli.run_from(&mut self.trunk, self.failure.verdict, plans, self.jobs)?;
        self.runs += reports.len();
        let lines = faults_in_words(plan).into_iter().zip(reports).map(|(what, report)| {
            let other = if report.verdict == Verdict::Ok { "" } else { ", another failure" };
            format!("needed     {what}; without that the run is {}{other}", report.verdict.name())
        });
        Ok(lines.collect())
    }

    fn show(&mut self, plan: &S::Plan) {
        let runs = self.runs;
        self.status.update(|| format!("{}, {runs} runs", size(plan, ",")));
    }
}

/// The numbers of nodes, faults and requests. `and` comes before the last.
pub(super) fn size(plan: &impl Plan, and: &str) -> String {
    let (nodes, faults) = (plan.stage().nodes.len(), plan.faults().len() + plan.outages().len());
    format!("{nodes} nodes, {faults} faults{and} {} requests", plan.operations().len())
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
    let found = report.explanation.lines().next().unwrap_or_default();
    let found = found.split_once("] ").map_or(found, |(_point, found)| found);
    let sentence = found.split_once(". ").map_or(found, |(sentence, _rest)| sentence);
    let faults = faults_in_words(plan);
    let after = if faults.is_empty() { "no fault".to_owned() } else { faults.join("; ") };
    match sentence.trim_end_matches('.') {
        "" => format!("It took: {after}."),
        sentence => format!("It failed: {sentence}. It took: {after}."),
    }
}

/// What two failures must have in common to be the same: the verdict, and the check of the first
/// finding, the place of the panic, or else its first words without names and numbers.
pub(super) fn symptom(report: &Report) -> (Verdict, String) {
    let text = &report.explanation;
    if let Some((check, _)) = text.split_once("] ").filter(|_| text.starts_with('[')) {
        return (report.verdict, check.to_owned());
    }
    let is_kept = |word: &&str| text.starts_with("panic at") || !word.contains(char::is_numeric);
    (report.verdict, text.split_whitespace().take(3).filter(is_kept).collect())
}
