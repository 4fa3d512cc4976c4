//! `cargo sim replay`: runs a plan again and prints all there is to see.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::mutants::Mutant;
use crate::output;
use crate::plan::Scenario;
use crate::report::Report;
use crate::sweep::{Summary, guarded};

use super::subject::Subject;
use super::{CommandError, OutputArguments, plan_of};

/// Runs the seed, the plan file, or the folder of plan files that `what` names.
pub(super) fn replay(
    subject: &Subject,
    what: &str,
    verbose: bool,
    mutant: Option<Mutant>,
) -> Result<u8, CommandError> {
    let path = Path::new(what);
    if path.is_dir() {
        if mutant.is_some() {
            return Err(CommandError::Mutant("--mutant needs one plan, not a folder".to_owned()));
        }
        return super::sweep::corpus(subject, path, None, &OutputArguments::default());
    }
    let mut plan = plan_of(subject, what)?;
    if let Some(mutant) = mutant {
        plan = plan.with_mutant(Some(mutant.name));
    }
    Ok(one(subject, &plan, what, verbose))
}

fn one(subject: &Subject, plan: &Scenario, name: &str, verbose: bool) -> u8 {
    let mut trace = Vec::new();
    let started = Instant::now();
    let mut report = guarded(|| {
        let report;
        (report, trace) = match verbose {
            true => subject.run_verbose(plan),
            false => (subject.run(plan), Vec::new()),
        };
        report
    });
    report.real_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    trace.iter().for_each(|line| output::line(line));
    if let Some(told) = recorded_line(plan, &report) {
        output::line(&told);
    }
    let mut summary = Summary::default();
    summary.add(name, &report);
    output::line(summary.render(Duration::from_millis(report.real_ms), 1).trim_end());
    output::line(&format!("\n{name}: {}", report.line()));
    if !report.explanation.is_empty() {
        output::line(&format!("\n{}", report.explanation));
    }
    report.verdict.exit_code()
}

/// Says whether the run is the one that the plan's file recorded.
fn recorded_line(plan: &Scenario, report: &Report) -> Option<String> {
    let expect = plan.expect.as_ref()?;
    if expect.verdict != report.verdict.name() {
        let now = report.verdict.name();
        return Some(format!("verdict {now}: it was {} when this was recorded", expect.verdict));
    }
    let recorded = expect.digest.as_ref()?;
    Some(if *recorded == report.digest {
        format!("digest {recorded}: as recorded, so this is the same run")
    } else {
        format!(
            "digest {} is not the recorded {recorded}: the code, or the plan, has changed since",
            report.digest
        )
    })
}
