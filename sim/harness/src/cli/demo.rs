//! The command `demo`: plants a bug, finds it with a sweep, shrinks the plan and writes a report.

use std::ops::Range;

use super::arguments::ReportArguments;
use super::minimize::Effort;
use super::{Cli, CommandError};
use crate::catalog::Mutant;
use crate::output;
use crate::plan::Plan as _;
use crate::report::{Report, Verdict};
use crate::runner::save_failure;
use crate::shrink::search::size;
use crate::subject::{Keeping, Subject};
use crate::sweep::{self, Options};

/// The seeds that are tried: the default ones of `mutants`.
const SEEDS: Range<u64> = 1..401;

impl<S: Subject> Cli<'_, S> {
    /// Runs the demo. Returns the exit code: 0 if the bug was found, 1 if not.
    pub(super) fn demo(&self, name: Option<&str>) -> Result<u8, CommandError> {
        let first = self.catalog.mutants.first().map(|mutant| mutant.name);
        let name = name.or(self.catalog.demo).or(first);
        let name = name.ok_or_else(|| CommandError::Mutant("there are no mutants".to_owned()))?;
        let mutant = self.mutant(name)?;
        output::line(&format!("planted    {}: {}", mutant.name, mutant.about));
        let Some(plan) = self.first_failing(mutant)? else {
            let corpus = self.program.line(&["mutants", "--corpus"]);
            output::line(&format!("not found  by seeds {SEEDS:?}; try `{corpus}`"));
            return Ok(1);
        };
        output::line(&format!("found      by seed {}: {}", plan.drawn_by(), size(&plan, ",")));
        let file = self.program.failures().join("demo.json");
        save_failure(&file, &plan)?;

        let small = self.shrink(&file, plan, Effort::default())?;
        output::line(&format!("shrunk     to {}\n", size(&small.plan, ",")));
        self.report(&ReportArguments {
            limit: super::Limit { seed_limit: self.run_limit },
            what: small.file.display().to_string(),
            output: Some(file.with_extension("html")),
            text: false,
            whole: false,
            causality: false,
            time_budget: None,
        })?;
        Ok(0)
    }

    /// Returns the plan of the lowest seed that fails with `mutant`.
    fn first_failing(&self, mutant: Mutant) -> Result<Option<S::Plan>, CommandError> {
        let name = Some(mutant.name.to_owned());
        let plan_of = |seed| self.subject.draw(seed).with(|header| header.mutant.clone_from(&name));
        // One run at a time, so that every machine finds the same seed.
        let options = Options { keep_going: false, ..self.runner().options(1) };
        let run = |seed: &u64| self.runner().run(&plan_of(*seed), Keeping::Nothing).0;
        let mut failing = None;
        let ended = |seed: &u64, report: &Report| {
            if report.verdict != Verdict::Ok {
                failing.get_or_insert(*seed);
            }
        };
        self.runner().before_runs(&plan_of(0));
        sweep::sweep(SEEDS, options, run, ended, |_| {}).map_err(CommandError::System)?;
        Ok(failing.map(plan_of))
    }
}
