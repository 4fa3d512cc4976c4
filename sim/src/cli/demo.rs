//! `cargo sim demo`: plants a bug, finds it with a sweep, shrinks the plan and writes a report.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use crate::mutants::Mutant;
use crate::output;
use crate::plan::{Plan, Scenario};
use crate::report::{Report, Verdict};
use crate::sweep::{self, Options};

use super::minimize::{Effort, shrink};
use super::subject::Subject;
use super::{CommandError, FAILURES, ReportArguments, report};

/// The default bug. Few seeds find it, and its report is short.
pub(super) const MUTANT: &str = "merge-compares-only-actors";

/// The seeds that are tried: the default ones of `cargo sim mutants`.
const SEEDS: Range<u64> = 1..401;

/// Runs the demo. Returns the exit code: 0 if the bug was found, 1 if not.
pub(super) fn demo(mutant: Mutant) -> Result<u8, CommandError> {
    let subject = Subject::starling();
    output::line(&format!("planted    {}: {}", mutant.name, mutant.about));
    let Some(plan) = first_failing(&subject, mutant)? else {
        output::line(&format!("not found  by seeds {SEEDS:?}; try `cargo sim mutants --corpus`"));
        return Ok(1);
    };
    output::line(&format!("found      by seed {}: {}", plan.seed, size(&plan)));
    let file = Path::new(FAILURES).join("demo.json");
    std::fs::create_dir_all(FAILURES)
        .and_then(|()| std::fs::write(&file, plan.to_json()))
        .map_err(|error| CommandError::Failure(file.clone(), error))?;

    let small = shrink(&subject, &file, plan, Effort::default())?;
    output::line(&format!("shrunk     to {}\n", size(&small.plan)));
    let arguments = ReportArguments {
        what: small.file.display().to_string(),
        output: Some(file.with_extension("html")),
        text: false,
        whole: false,
    };
    report::report(&subject, &arguments)?;
    Ok(0)
}

/// Returns the plan of the lowest seed that fails with `mutant`.
fn first_failing(subject: &Subject, mutant: Mutant) -> Result<Option<Scenario>, CommandError> {
    let plan_of = |seed| subject.draw(seed).with_mutant(Some(mutant.name));
    // One run at a time, so that every machine finds the same seed.
    let options = Options {
        jobs: 1,
        time_budget: None,
        case_limit: Duration::from_secs(120),
        keep_going: false,
    };
    let run = |seed: &u64| {
        let plan = plan_of(*seed);
        sweep::guarded(move || subject.run(&plan))
    };
    let mut failing = None;
    let ended = |seed: &u64, report: &Report| {
        if report.verdict != Verdict::Ok {
            failing.get_or_insert(*seed);
        }
    };
    sweep::sweep(SEEDS, options, run, ended, |_| {}).map_err(CommandError::System)?;
    Ok(failing.map(plan_of))
}

fn size(plan: &Plan) -> String {
    let Plan { nodes, faults, operations, .. } = plan;
    format!("{} nodes, {} faults, {} requests", nodes.len(), faults.len(), operations.len())
}
