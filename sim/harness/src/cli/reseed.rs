//! `corpus --reseed`: gives other seeds to the regression plans that miss their target.

use std::path::Path;

use super::case::Corpus;
use super::{Cli, CommandError};
use crate::corpus::guards;
use crate::output;
use crate::plan::Plan;
use crate::report::Verdict;
use crate::subject::Subject;

/// The most seeds that `--reseed` tries for one plan.
const SEEDS_MAX: u64 = 64;

impl<S: Subject> Cli<'_, S> {
    /// Gives each plan in `folder` that misses its target the next seed with which it does not.
    /// The target of a known failure is to fail.
    ///
    /// The search also stops at a seed that fails without a mutant, so that it hides no bug.
    pub(super) fn reseed(&self, folder: &Path, jobs: usize) -> Result<(), CommandError> {
        let Corpus { passing, known } = self.plans_in(folder)?;
        let first_known = passing.len();
        for (at, (file, mut plan)) in passing.into_iter().chain(known).enumerate() {
            let first = plan.header().seed;
            for seed in (0..SEEDS_MAX).map(|step| first.wrapping_add(step)) {
                plan = plan.with(|header| header.seed = seed);
                let is_lost = if at < first_known {
                    guards::is_lost(&self.runner(), &plan, jobs)?
                } else {
                    self.runner().run_all(vec![plan.clone()], jobs)?[0].verdict == Verdict::Ok
                };
                if is_lost {
                    continue;
                }
                if seed != first {
                    std::fs::write(&file, plan.to_json())
                        .map_err(|error| CommandError::Output(file.clone(), error))?;
                    output::line(&format!("reseeded   {}: {first} to {seed}", file.display()));
                }
                break;
            }
        }
        Ok(())
    }
}
