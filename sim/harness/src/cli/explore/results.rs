//! Collects the runs of `explore`: it groups their failures, and writes plans, the page and JUnit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use super::classes;
use crate::cli::arguments::ExploreArguments;
use crate::cli::ci_files::CiFiles;
use crate::cli::{Cli, CommandError, screen};
use crate::explore::coverage::{Coverage, counted};
use crate::explore::gaps::Gap;
use crate::explore::search::{self, Results as _};
use crate::output;
use crate::page::sequence::Outcome;
use crate::page::{Page, Story};
use crate::plan::step::Class;
use crate::plan::{Cause, Plan as _};
use crate::program_output::pattern;
use crate::report::recording::recorded;
use crate::report::steps::Doubt;
use crate::report::symptom::Symptom;
use crate::report::{NOT_INJECTED, Report, Verdict};
use crate::runner::{SearchError, save, save_failure};
use crate::subject::Subject;
use crate::summary::Summary;
use crate::summary::findings::{FailedRun, Findings, block};
use crate::summary::tolerated::Tolerated;
use crate::sweep::interrupt;

/// The most sentences of a group that are printed without `--verbose`.
const SENTENCES_MAX: usize = 5;

const PAGE: &str = "explore.html";

/// How the events of [`Report::count`] begin.
const CASES: [&str; 2] = ["checked:", "exempt:"];

pub(super) struct Results<'a, S> {
    cli: &'a Cli<'a, S>,
    arguments: &'a ExploreArguments,
    folder: PathBuf,
    findings: Findings,
    known: Tolerated<'a>,
    summary: Summary,
    groups: Vec<Group>,
    /// The places among the findings of those whose fault is a power loss.
    power_losses: BTreeSet<usize>,
    /// What was left out beside single faults.
    gaps: BTreeSet<Gap>,
    /// The runs whose tests have no verdict, by their reasons.
    doubts: BTreeMap<Doubt, Vec<String>>,
    /// For JUnit: the names of all that was left out, each with its reason.
    skipped: Vec<(String, String)>,
    runs: u64,
    /// The faults that have needed no run of their own.
    alike: usize,
    /// The faults for which another one between the same two effects stands.
    represented: usize,
    cpu_ms: u64,
    /// The sum of the runs' digests, which is the same in any order.
    digest: u128,
    /// The cases of each check, and its exemptions, by the names of their events.
    cases: BTreeMap<String, u64>,
}

/// Failures with one symptom.
struct Group {
    symptom: (Verdict, Option<Symptom>),
    title: String,
    /// Their places among the findings.
    places: Vec<usize>,
    /// Only a task has groups for each class.
    class: Option<Class>,
}

impl<S: Subject> search::Results<S::Plan> for Results<'_, S> {
    fn add(&mut self, name: &str, plan: S::Plan, report: Report) -> Result<Outcome, SearchError> {
        self.count(&report);
        self.summary.add(name, &report);
        let run = format!("{name}: {}", plan.header().about);
        if self.arguments.verbose {
            let doubt = report.tests.doubt.filter(|_| report.verdict == Verdict::Ok);
            let word = doubt.map_or(report.verdict.name(), Doubt::name);
            output::line(&format!("{word:<10} {run}  ({} ms)", report.cpu_ms));
        }
        if report.verdict != Verdict::Ok {
            let class = match plan.faults().pop().map(|fault| fault.what) {
                Some(Cause::Common(what)) => Some(Class::of(&what)),
                Some(_) | None => None,
            };
            let finding = self.save(name, plan, &report)?;
            let Some(alike) = self.known.runs_like(&report) else {
                self.add_failure(finding, &report, class);
                return Ok(Outcome::Failed);
            };
            alike.push(finding);
            return Ok(Outcome::Known);
        } else if report.events.keys().any(|event| event.starts_with(NOT_INJECTED)) {
            return Ok(Outcome::NotBegun);
        } else if report.tests.doubt.is_some() {
            return Ok(Outcome::Inconclusive);
        }
        self.findings.passed.insert(run, Duration::from_millis(report.cpu_ms));
        Ok(Outcome::Passed)
    }

    fn add_alike(&mut self, name: &str, sentence: &str, other: &str, outcome: Outcome) {
        self.alike += 1;
        if self.arguments.verbose {
            output::line(&format!("{:<10} {name}: {sentence}", format!("like {other}")));
        }
        if outcome == Outcome::Passed {
            self.findings.passed.insert(format!("{name}: {sentence}"), Duration::ZERO);
        } else {
            self.skip(name, sentence, &format!("it leaves the same state as fault {other}"));
        }
    }

    fn add_represented(&mut self, name: &str, sentence: &str, other: &str) {
        self.represented += 1;
        if self.arguments.verbose {
            output::line(&format!("{:<10} {name}: {sentence}", format!("see {other}")));
        }
        self.skip(name, sentence, &format!("fault {other} stands for it"));
    }

    fn note_doubt(&mut self, name: &str, sentence: &str, doubt: Doubt) {
        self.skip(name, sentence, &format!("inconclusive: {}", doubt.sentence()));
        self.doubts.entry(doubt).or_default().push(format!("{name}: {sentence}"));
    }

    fn skip(&mut self, name: &str, sentence: &str, why: &str) {
        self.skipped.push((format!("{name}: {sentence}"), why.to_owned()));
    }

    fn note_gap(&mut self, gap: Gap) {
        let sentence = gap.sentence();
        if self.gaps.insert(gap) {
            self.skipped.push((sentence, "left out".to_owned()));
        }
    }

    fn failures(&self) -> usize {
        self.findings.failed.len()
    }
}

impl<'a, S: Subject> Results<'a, S> {
    pub(super) fn new(cli: &'a Cli<'a, S>, arguments: &'a ExploreArguments) -> Self {
        Self {
            cli,
            arguments,
            folder: arguments.failures.clone().unwrap_or_else(|| cli.program.failures()),
            findings: Findings::default(),
            known: Tolerated::new(cli.subject.known_failures()),
            summary: Summary::expecting(&cli.catalog),
            groups: Vec::new(),
            power_losses: BTreeSet::new(),
            gaps: BTreeSet::new(),
            doubts: BTreeMap::new(),
            skipped: Vec::new(),
            runs: 0,
            alike: 0,
            represented: 0,
            cpu_ms: 0,
            digest: 0,
            cases: BTreeMap::new(),
        }
    }

    fn is_task(&self) -> bool {
        self.cli.subject.exploring().is_some_and(|subject| subject.is_task())
    }

    fn count(&mut self, report: &Report) {
        self.runs += 1;
        self.cpu_ms += report.cpu_ms;
        self.digest =
            self.digest.wrapping_add(u128::from_str_radix(&report.digest, 16).unwrap_or(0));
        for (event, count) in &report.events {
            if CASES.iter().any(|start| event.starts_with(start)) {
                *self.cases.entry(event.clone()).or_default() += count;
            }
        }
    }

    fn print_counts(&self) {
        for start in CASES {
            let own = self.cases.iter().filter_map(|(event, count)| {
                Some(format!("{count} {}", output::printable(event.strip_prefix(start)?)))
            });
            let own = Vec::from_iter(own).join(", ");
            if !own.is_empty() {
                output::line(&format!("{:<10} {own}", start.trim_end_matches(':')));
            }
        }
        if self.alike > 0 {
            let faults = counted(self.alike, "fault");
            output::line(&format!(
                "alike      {faults} with the same disk and acks as another one"
            ));
        }
        output::line(&format!("digest     {:016x}", self.digest as u64));
    }

    /// Writes the plan of a failure. The finding keeps little of the report: there may be many.
    fn save(&self, name: &str, plan: S::Plan, report: &Report) -> Result<FailedRun, SearchError> {
        let run = format!("{name}: {}", plan.header().about);
        let file = self.folder.join(format!("explore-{name}.json"));
        save_failure(&file, &recorded(plan, report))?;
        let report = Report {
            violated: report.violated.clone(),
            digest: report.digest.clone(),
            real_ms: report.cpu_ms,
            damage: report.damage.clone(),
            findings: report.findings.clone(),
            ..Report::new(report.verdict)
        };
        Ok(FailedRun { run, again: self.cli.replay_line(&file), plan: file, report, minimal: None })
    }

    /// The first one of a group is printed at once.
    fn add_failure(&mut self, mut finding: FailedRun, report: &Report, class: Option<Class>) {
        let (symptom, place) = (report.symptom(), self.failures());
        if class == Some(Class::PowerLoss) {
            self.power_losses.insert(place);
        }
        let class = class.filter(|_| self.is_task());
        let is_alike = |group: &&mut Group| group.symptom == symptom && group.class == class;
        if let Some(group) = self.groups.iter_mut().find(is_alike) {
            group.places.push(place);
        } else {
            print_failure(&finding, report);
            let title = finding.title();
            finding.report.evidence.clone_from(&report.evidence);
            self.groups.push(Group { symptom, title, places: vec![place], class });
        }
        self.findings.failed.push(finding);
    }

    /// Ends a search whose trial has failed by itself.
    pub(super) fn finish_without_fault(
        mut self,
        trial: &S::Plan,
        report: Report,
    ) -> Result<Verdict, CommandError> {
        let plan = trial.clone().with(|header| header.about = "no fault".to_owned());
        self.add_failure(self.save("0", plan, &report)?, &report, None);
        let mut line = "The run without faults fails, so no fault was tried.".to_owned();
        if !self.is_task() {
            line +=
                " A test must pass twice in a row and then again, and an audit after each time.";
        }
        let details = self.groups.iter().map(|group| self.paragraph(group)).collect();
        self.write_all(trial, &Coverage::new(Vec::new(), Vec::new()), &line, details)?;
        output::line(&line);
        Ok(report.verdict)
    }

    /// Prints the groups and what was left out.
    pub(super) fn finish(
        mut self,
        trial: &S::Plan,
        coverage: &Coverage,
        took: Duration,
    ) -> Result<Verdict, CommandError> {
        let jobs = crate::cli::jobs(self.arguments.jobs);
        if !interrupt::has_come() {
            self.cli.repeat_groups(&mut self.findings, jobs)?;
        }
        let mut paragraphs = self.paragraphs(coverage);
        paragraphs.extend(self.known.lines().map(|line| format!("known      {line}")));
        if let Some(why) = untested(coverage) {
            paragraphs.push(format!("FAILED     {why}"));
            self.findings.failed.push(self.cli.failed_search("explore", why.to_owned()));
        }
        let mut summary = coverage.line(&self.gaps);
        if self.failures() > coverage.tally().failed {
            summary += ", but the search fails";
        }
        if interrupt::has_come() {
            summary.insert_str(0, "interrupted: ");
        }
        self.print_counts();
        // A terminal shows its last lines, and a page its first.
        for paragraph in self.reservations().iter().chain(&paragraphs) {
            output::line(paragraph);
        }
        paragraphs.extend(self.reservations());
        self.write_all(trial, coverage, &summary, paragraphs)?;
        output::line(&format!(
            "time       {:.1} s with {jobs} at once, and {:.2} CPU s for a branch",
            took.as_secs_f64(),
            self.cpu_ms as f64 / 1e3 / self.runs.max(1) as f64
        ));
        output::line(&summary);
        Ok(self.verdict())
    }

    /// A paragraph for each group. Those of a task stand below the headings of their classes.
    fn paragraphs(&self, coverage: &Coverage) -> Vec<String> {
        let of = |class| self.groups.iter().filter(move |group| group.class == class);
        let mut all = Vec::from_iter(of(None).map(|group| self.paragraph(group)));
        for (class, count) in self.classes(coverage) {
            all.push(classes::heading(class, count));
            // Jobs find them in any order.
            let mut groups = Vec::from_iter(of(Some(class)));
            groups.sort_by_key(|group| &group.symptom);
            all.extend(groups.into_iter().map(|group| self.paragraph(group)));
        }
        all
    }

    fn classes(&self, coverage: &Coverage) -> BTreeMap<Class, classes::Count> {
        if self.is_task() { classes::counts(coverage) } else { BTreeMap::new() }
    }

    /// The failure among those at `places` that a real kernel shows most surely, and how.
    fn damage_paragraph(&self, places: &[usize]) -> Option<String> {
        const OTHERS_MAX: usize = 3;
        let findings = places.iter().map(|at| &self.findings.failed[*at]);
        let all = findings.filter_map(|finding| Some((finding, finding.report.damage.as_ref()?)));
        let (finding, damage) = all.clone().min_by_key(|(finding, damage)| {
            (damage.real.is_none(), damage.caveats.len(), damage.at_ns, &finding.run)
        })?;
        let mut lines = vec![format!("  {}", damage.after(&finding.run))];
        if places.len() > 1 {
            lines.push(format!("and {} more like this", places.len() - 1));
        }
        let mut others = BTreeMap::new();
        for sentence in all.map(|(_, other)| &other.sentence) {
            others.entry(pattern(sentence)).or_insert(sentence);
        }
        others.remove(&pattern(&damage.sentence));
        lines.extend(others.values().take(OTHERS_MAX).map(|other| format!("also:  {other}")));
        lines.extend(damage.real_lines());
        if damage.real.is_none() {
            let until = format!("{:.6}s", damage.at_ns as f64 / 1e9);
            let replay = ["replay", &finding.plan.to_string_lossy(), "--until", &until];
            lines.push(format!("files: {}", self.cli.program.line(&replay)));
        }
        lines.push(format!("again: {}", finding.again));
        Some(lines.join("\n    "))
    }

    fn paragraph(&self, Group { title, places, .. }: &Group) -> String {
        if let Some(paragraph) = self.damage_paragraph(places) {
            return paragraph;
        }
        // Many programs promise nothing about a power loss, so those must not hide a kill.
        let mut places = places.clone();
        places.sort_by_key(|at| self.power_losses.contains(at));
        let runs = Vec::from_iter(places.iter().map(|at| self.findings.failed[*at].run.clone()));
        let again = &self.findings.failed[places[0]].again;
        format!("failed     {}\nagain      {again}", self.listed(title, &runs))
    }

    /// A paragraph for each reason why faults are inconclusive, and a line for each gap.
    fn reservations(&self) -> Vec<String> {
        let mut all = Vec::new();
        for (doubt, runs) in &self.doubts {
            all.push(format!("no verdict {}", self.listed(doubt.sentence(), runs)));
        }
        if self.represented > 0 {
            all.push(format!(
                "left out   {} at reads or within transactions, each like one that is tried: \
                 --all-steps tries each",
                counted(self.represented, "fault")
            ));
        }
        // A real service has dozens of steps that it repeats, which would bury the other lines.
        let most = if self.arguments.verbose { usize::MAX } else { SENTENCES_MAX };
        let (merged, others): (Vec<&Gap>, Vec<&Gap>) =
            self.gaps.iter().partition(|gap| matches!(gap, Gap::Merged { .. }));
        all.extend(merged.iter().take(most).map(|gap| format!("left out   {}", gap.sentence())));
        if merged.len() > most {
            let more = counted(merged.len() - most, "other step");
            all.push(format!("left out   repetitions of {more}: -v names each"));
        }
        all.extend(others.iter().map(|gap| format!("left out   {}", gap.sentence())));
        all
    }

    /// `title`, and below it the first `runs`.
    fn listed(&self, title: &str, runs: &[String]) -> String {
        let mut lines = vec![format!("{} like this: {title}", runs.len())];
        let most = if self.arguments.verbose { usize::MAX } else { SENTENCES_MAX };
        lines.extend(runs.iter().take(most).cloned());
        if runs.len() > most {
            lines.push(format!("and {} more", runs.len() - most));
        }
        lines.join("\n           ")
    }

    /// Removes the page of an earlier search, which would outlast one that is killed.
    pub(super) fn remove_page(&self) {
        // If it cannot be removed, it cannot be written either, and that is reported.
        std::fs::remove_file(self.folder.join(PAGE)).ok();
    }

    /// Writes the files for CI and the page. `line` is the verdict, and `details` explain it.
    fn write_all(
        &mut self,
        trial: &S::Plan,
        coverage: &Coverage,
        line: &str,
        details: Vec<String>,
    ) -> Result<(), CommandError> {
        self.findings.digest = format!("{:016x}", self.digest as u64);
        let doubts =
            BTreeMap::from_iter(self.doubts.iter().map(|(doubt, runs)| (doubt.name(), runs)));
        let mut own = vec![
            ("faults", json!(coverage.tally())),
            ("inconclusive", json!(doubts)),
            ("left_out", self.gaps.iter().map(Gap::sentence).collect()),
            ("interrupted", interrupt::has_come().into()),
        ];
        let mut remarks = self.reservations();
        if self.is_task() {
            own.push(("classes", json!(self.classes(coverage))));
            remarks.extend(self.paragraphs(coverage));
        }
        remarks.push(line.to_owned());
        let remarks = remarks.join("\n");
        let Self { findings, known, summary, skipped, .. } = &*self;
        let remarks = format!("\n{}\n", block(&remarks));
        CiFiles { findings, known, summary, skipped, own: &own, remarks }
            .write(&self.arguments.outputs())?;

        let mut story = Story::new(trial, Report::new(self.verdict()), Vec::new());
        (story.sentence, story.details) = (line.to_owned(), details);
        story.sequence = coverage.sequence(&trial.stage());
        self.write_page(&story)
    }

    fn verdict(&self) -> Verdict {
        let verdicts = self.findings.failed.iter().map(|finding| finding.report.verdict);
        verdicts.min().unwrap_or(Verdict::Ok)
    }

    fn write_page(&self, story: &Story) -> Result<(), CommandError> {
        let mut commands = Vec::new();
        for group in &self.groups {
            let plan = self.findings.failed[group.places[0]].plan.to_string_lossy();
            commands.push(("explain this failure", self.cli.program.line(&["report", &plan])));
        }
        let page = Page { story, is_minimal: false, commands: &commands }.coverage_html();
        let file = self.folder.join(PAGE);
        save(&file, &page).map_err(|error| CommandError::Output(file.clone(), error))?;
        output::line(&format!("page       {}", file.display()));
        Ok(())
    }
}

/// The way to repeat a damage follows when the search ends, and its best example is known.
fn print_failure(finding: &FailedRun, report: &Report) {
    if let Some(damage) = &report.damage {
        return output::line(&format!("FAILED  {}", damage.after(&finding.run)));
    }
    output::line(&format!("\nFAILED  {}", finding.run));
    screen::lines(report).iter().for_each(|line| output::line(format!("  {line}").trim_end()));
    output::line(&format!("  again: {}\n", finding.again));
}

/// Why a search has tested nothing. With more shards than faults, the other shards do the testing.
fn untested(Coverage { steps, outcomes, .. }: &Coverage) -> Option<&'static str> {
    let is_spare = outcomes
        .iter()
        .all(|outcome| matches!(outcome, Outcome::OtherShard | Outcome::Represented));
    if steps.is_empty() && interrupt::has_come() {
        Some("the run without faults has not ended")
    } else if steps.is_empty() {
        Some("the run has no step: no message between machines, and no change of a file")
    } else if outcomes.is_empty() {
        Some("none of the allowed faults fits a step")
    } else if !is_spare && outcomes.iter().all(|outcome| outcome.gap().is_some()) {
        Some("no fault was tried")
    } else {
        None
    }
}
