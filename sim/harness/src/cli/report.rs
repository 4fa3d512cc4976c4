//! The command `report`: runs a plan and writes a page that explains its failure.
//!
//! A failing plan is minimized first, since a small plan tells a short story. Then runs with fewer
//! faults show where the failing one leaves the path of one that passes.

use std::path::{Path, PathBuf};

use starling_events::world;

use super::arguments::ReportArguments;
use super::minimize::{Effort, MINIMIZED};
use super::{Cli, CommandError};
use crate::page::{Page, Story};
use crate::plan::Plan as _;
use crate::report::Verdict;
use crate::runner::save;
use crate::shrink::Kind;
use crate::subject::Subject;
use crate::{output, sweep};

/// The most runs that look for one that passes.
const TRIES_MAX: usize = 6;

impl<S: Subject> Cli<'_, S> {
    /// Writes the page of a plan, or prints its essence.
    pub(super) fn report(&self, arguments: &ReportArguments) -> Result<u8, CommandError> {
        let asked = &arguments.what;
        let mut what = asked.clone();
        let mut plan = self.plan_of(&what)?;
        let mut story = self.story(&plan);
        let verdict = story.report.verdict;
        let is_failure = verdict != Verdict::Ok;
        let mut is_minimal = what.ends_with(MINIMIZED);
        if is_failure && !arguments.whole && !is_minimal {
            let effort = Effort { time: arguments.time_budget, ..Effort::default() };
            let small = self.shrink(&self.file_of(&what), plan, effort)?;
            what = small.file.display().to_string();
            (plan, is_minimal) = (small.plan, small.is_minimal);
            story = self.story(&plan);
        }
        if is_failure && arguments.causality {
            story.causality =
                self.runner().causality(&plan, &story, arguments.time_budget, super::jobs(None))?;
        }
        story.details.extend(self.planted_bugs(&plan));
        let commands = if is_failure { self.commands(asked, &what, &story) } else { Vec::new() };
        let page = Page { story: &story, is_minimal, commands: &commands };
        if arguments.text {
            output::line(&page.text());
            return Ok(verdict.exit_code());
        }

        // Without events there is nothing to compare.
        let is_compared = is_failure && !story.timeline.events.is_empty();
        let passing = if is_compared { self.nearest_passing(&plan) } else { None };
        let page = page.html(passing.as_ref().map(|(without, story)| (&**without, story)));
        let file = arguments.output.clone().unwrap_or_else(|| self.beside_plans(asked));
        save(&file, &page).map_err(|error| CommandError::Report(file.clone(), error))?;
        output::line(&story.sentence);
        output::line(&file.display().to_string());
        Ok(verdict.exit_code())
    }

    /// A sentence for each mutant that `plan` switches on.
    fn planted_bugs(&self, plan: &S::Plan) -> Vec<String> {
        let names = plan.header().mutant.unwrap_or_default();
        let mut sentences = Vec::new();
        for mutant in &self.catalog.mutants {
            if names == mutant.name || names.split(',').any(|name| name == mutant.name) {
                let about = mutant.about.trim_end_matches('.');
                sentences.push(format!("This run has the planted bug {}: {about}.", mutant.name));
            }
        }
        sentences
    }

    /// Runs `plan` in a process of its own, as a sweep does. So no run changes the next one.
    fn story(&self, plan: &S::Plan) -> Story {
        self.runner().before_runs(plan);
        sweep::watched(self.run_limit, || self.subject.story(plan), |_| {})
            .unwrap_or_else(|report| Story::new(plan, *report, Vec::new()))
    }

    /// The first run that passes without one fault, the last one first. At last it tries a run
    /// without any fault. Also returns what is left out, in words.
    fn nearest_passing(&self, plan: &S::Plan) -> Option<(String, Story)> {
        let (kind, faults) = (Kind::List("faults"), plan.faults());
        let parts = kind.parts(self.subject, plan);
        let single = (0..parts.len()).rev().take(TRIES_MAX - 1).map(|place| place..place + 1);
        let all = (parts.len() > 1).then_some(0..parts.len());
        single.chain(all).find_map(|removed| {
            let story = self.story(&kind.without(self.subject, plan, &parts[removed.clone()])?);
            let without = match &faults[removed] {
                [fault] => crate::plan::in_words(plan, fault),
                _ => "all faults".to_owned(),
            };
            (story.report.verdict == Verdict::Ok).then_some((without, story))
        })
    }

    /// What to do next, each with its command. `asked` was to be explained, and the page is about
    /// the run of `what`.
    fn commands(&self, asked: &str, what: &str, story: &Story) -> Vec<(&'static str, String)> {
        let mut commands = Vec::new();
        if story.report.verdict == Verdict::Crash {
            let replay = self.program.line(&["replay", what]);
            commands.push(("run it again with a backtrace", format!("RUST_BACKTRACE=1 {replay}")));
        }
        if !story.timeline.events.is_empty() {
            let replay = self.program.line(&["replay", what, "-v"]);
            commands.push(("run it again and print every event", replay));
        }
        let deaths = [world::PowerLoss::NAME, world::ProcessKill::NAME];
        if let Some(last) =
            story.timeline.events.iter().rfind(|told| deaths.contains(&&*told.event.kind))
        {
            let until = format!("{:.6}s", last.event.at_ns.div_ceil(1_000) as f64 / 1e6);
            let why = "write the disks to folders, as the last kill or power loss left them";
            commands.push((why, self.program.line(&["replay", what, "--until", &until])));
        }
        let rate = self.program.line(&["replay", what, "--seeds", "1..101"]);
        commands.push(("measure how often the plan fails, before and after a fix", rate));
        if asked != what || !what.ends_with(MINIMIZED) {
            let why = "search again for the fewest faults and requests that fail";
            commands.push((why, self.program.line(&["minimize", asked])));
        }
        if what.ends_with(MINIMIZED) {
            let keep = self.program.line(&["minimize", what, "--keep", "what-happened"]);
            commands.push(("keep the plan as a test, before you fix the bug", keep));
        }
        commands
    }

    /// The folder of failing plans, with the name of the plan.
    fn beside_plans(&self, what: &str) -> PathBuf {
        let name = Path::new(what).file_stem().unwrap_or_default().to_string_lossy();
        self.program.failures().join(format!("{name}.html"))
    }
}
