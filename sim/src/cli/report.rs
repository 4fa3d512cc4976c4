//! `cargo sim report`: runs a plan and writes a page that explains its failure.
//!
//! A failing plan is minimized first, since a small plan tells a short story. Then runs with fewer
//! faults show where the failing one leaves the path of one that passes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::output;
use crate::page::{Case, Explanation, Passing, Record};
use crate::plan::Scenario;
use crate::report::{Report, Verdict};
use crate::sweep;

use super::minimize::{Effort, MINIMIZED, file_of, shrink};
use super::subject::Subject;
use super::{CommandError, ReportArguments, plan_of};

/// How long a run may take.
const LIMIT: Duration = Duration::from_secs(120);

/// The most runs that look for one that passes.
const TRIES_MAX: usize = 6;

/// Writes the page of a plan, or prints its essence.
pub(super) fn report(subject: &Subject, arguments: &ReportArguments) -> Result<u8, CommandError> {
    let asked = &arguments.what;
    let mut what = asked.clone();
    let mut plan = plan_of(subject, &what)?;
    let mut record = run(subject, &plan);
    let verdict = record.report.verdict;
    let is_failure = verdict != Verdict::Ok;
    if is_failure && !arguments.whole && !what.ends_with(MINIMIZED) {
        let small = shrink(subject, &file_of(&what), plan, Effort::default())?;
        what = small.file.display().to_string();
        plan = small.plan;
        record = run(subject, &plan);
    }
    let is_minimal = what.ends_with(MINIMIZED);
    let commands =
        if is_failure { commands(&subject.command, asked, &what, &record) } else { Vec::new() };
    let explanation = Explanation::new(Case { plan: &plan, record: &record, is_minimal, commands });
    if arguments.text {
        output::line(&explanation.text());
        return Ok(verdict.exit_code());
    }

    // Without events there is nothing to compare.
    let is_compared = is_failure && !record.events.is_empty();
    let passing = if is_compared { nearest_passing(subject, &plan) } else { None };
    let file = arguments.output.clone().unwrap_or_else(|| beside_plans(asked));
    let wrong = |error| CommandError::Report(file.clone(), error);
    if let Some(folder) = file.parent() {
        std::fs::create_dir_all(folder).map_err(wrong)?;
    }
    std::fs::write(&file, explanation.page(passing.as_ref())).map_err(wrong)?;
    output::line(explanation.sentence());
    output::line(&file.display().to_string());
    Ok(verdict.exit_code())
}

/// Runs `plan` in a process of its own, as a sweep does. So no run changes the next one.
fn run(subject: &Subject, plan: &Scenario) -> Record {
    sweep::alone(LIMIT, || subject.record(plan))
        .unwrap_or_else(|error| Record::broken(Report::broken(Verdict::Crash, error.to_string())))
}

/// The first run that passes without one fault, the last one first. At last it tries a run without
/// any fault.
fn nearest_passing(subject: &Subject, plan: &Scenario) -> Option<Passing> {
    let count = plan.faults.len();
    let single = (0..count).rev().take(TRIES_MAX - 1).map(|place| place..place + 1);
    let all = (count > 1).then_some(0..count);
    for removed in single.chain(all) {
        let mut less = plan.clone();
        let faults: Vec<_> = less.faults.drain(removed).collect();
        let record = run(subject, &less);
        if record.report.verdict == Verdict::Ok {
            let without = match faults.as_slice() {
                [fault] => crate::page::fault_in_words(&fault.what),
                _ => "all faults".to_owned(),
            };
            return Some(Passing { without, record });
        }
    }
    None
}

/// What to do next, each with its command. `asked` was to be explained, and the page is about the
/// run of `what`.
fn commands(
    command: &str,
    asked: &str,
    what: &str,
    record: &Record,
) -> Vec<(&'static str, String)> {
    let replay = match record.events.is_empty() {
        true => (
            "run it again: where did it panic?",
            format!("RUST_BACKTRACE=1 {command} replay {what}"),
        ),
        false => ("run it again and print every event", format!("{command} replay {what} -v")),
    };
    let mut commands = vec![replay];
    if asked != what || !what.ends_with(MINIMIZED) {
        let why = "search again for the fewest faults and requests that fail";
        commands.push((why, format!("{command} minimize {asked}")));
    }
    if what.ends_with(MINIMIZED) {
        let folder = if Path::new("seeds").is_dir() { "" } else { "mkdir seeds; " };
        let keep = format!("{folder}cp {what} seeds/what-happened.json");
        commands.push(("keep the plan as a test, once the bug is fixed", keep));
    }
    commands
}

/// The folder of failing plans, with the name of the plan.
fn beside_plans(what: &str) -> PathBuf {
    let name = match what.parse::<u64>() {
        Ok(seed) => seed.to_string(),
        Err(_) => Path::new(what).file_stem().unwrap_or_default().to_string_lossy().into_owned(),
    };
    Path::new("target/sim-failures").join(format!("{name}.html"))
}
