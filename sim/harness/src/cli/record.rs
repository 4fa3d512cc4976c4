//! Runs a plan once more, for a program that packs what the run needs.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Cli, Program};
use crate::plan::{Expect, Plan as _};
use crate::report::recording::recorded;
use crate::report::{Report, Verdict};
use crate::subject::{Keeping, Subject};
use crate::{output, sweep};

/// A run that has ended.
#[derive(Debug)]
#[non_exhaustive]
pub struct Recording<T> {
    /// The plan file, with the verdict and the digest of this run.
    pub plan: String,
    /// What the plan had recorded before.
    pub expected: Option<Expect>,
    /// The result of this run.
    pub report: Report,
    /// What its process has handed back. A hostile guest may have forged it.
    pub collected: T,
}

/// Replays the seed or the plan file `what` in a child, which then calls `collect`.
///
/// # Errors
/// The exit code, after a message that begins with the `name` of the program.
pub fn record<T: Serialize + DeserializeOwned>(
    subject: &impl Subject,
    name: &str,
    what: &str,
    run_limit: Duration,
    collect: fn() -> T,
) -> Result<Recording<T>, u8> {
    let program = Program::Named(name.to_owned());
    let cli = Cli { subject, catalog: subject.catalog(), program, run_limit };
    let mut plan = cli.plan_of(what).map_err(|error| {
        output::notice(&format!("{name}: {error}"));
        error.exit_code()
    })?;
    cli.follow_recording(&mut plan);
    let run = || {
        sweep::mute();
        (cli.runner().run(&plan, Keeping::Nothing).0, collect())
    };
    let (report, collected) = sweep::alone(run_limit, run).map_err(|error| {
        output::notice(&format!("{name}: {error}"));
        Verdict::Harness.exit_code()
    })?;
    let expected = plan.header().expect;
    if expected
        .as_ref()
        .and_then(|own| own.digest.as_ref())
        .is_some_and(|old| *old != report.digest)
    {
        super::replay::print_differences(&mut plan, &report);
    }
    Ok(Recording { plan: recorded(plan, &report).to_json(), expected, report, collected })
}
