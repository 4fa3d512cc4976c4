//! The command `mutants`: runs plans with each [mutant](crate::mutants) until one fails.

use std::cell::RefCell;

use super::arguments::MutantArguments;
use super::{Cli, CommandError};
use crate::catalog::Mutant;
use crate::mutants::search::{Search, Source};
use crate::mutants::{Hunt, Table};
use crate::output;
use crate::report::Verdict;
use crate::subject::Subject;

impl<S: Subject> Cli<'_, S> {
    /// Looks for the mutants that `arguments` name, and prints the table.
    pub(super) fn mutants(&self, arguments: &MutantArguments) -> Result<u8, CommandError> {
        if arguments.list {
            self.catalog
                .mutants
                .iter()
                .for_each(|mutant| output::line(&format!("{:<42}{}", mutant.name, mutant.about)));
            return Ok(0);
        }
        let search = Search {
            runner: self.runner(),
            folder: self.program.failures(),
            found: &|mutant, plan, file| {
                output::line(&format!("{mutant}: {plan}\n  {}", self.replay_line(file)));
            },
            hunts: RefCell::new(self.chosen(arguments)?.into_iter().map(Hunt::new).collect()),
            sources: self.sources(arguments)?,
            options: self.options(arguments.jobs, arguments.time_budget),
            status: RefCell::default(),
        };
        let failing = search.run()?;
        let hunts = search.hunts.into_inner();
        let table: Table = hunts.iter().map(Hunt::row).collect();
        output::line(&format!("\n{}", table.render(&self.catalog.mutants).trim_end()));
        if arguments.write {
            self.write(&table)?;
        }
        if !failing.is_empty() {
            output::line("\nThese fail without a mutant, so they were left out. Mend them first:");
            failing.iter().for_each(|name| output::line(&format!("  {name}")));
            return Ok(Verdict::Safety.exit_code());
        }
        let is_well = |hunt: &Hunt| match arguments.quick {
            true => hunt.catch().is_some(),
            false => hunt.is_reached(),
        };
        Ok(u8::from(!hunts.iter().all(is_well)))
    }

    fn chosen(&self, arguments: &MutantArguments) -> Result<Vec<Mutant>, CommandError> {
        let names = &arguments.names;
        if arguments.quick && !self.catalog.easy.is_empty() {
            return self.catalog.easy.iter().map(|name| self.mutant(name)).collect();
        }
        if names.is_empty() {
            return Ok(self.catalog.mutants.clone());
        }
        names.iter().map(|name| self.mutant(name)).collect()
    }

    fn sources(&self, arguments: &MutantArguments) -> Result<Vec<Source<S::Plan>>, CommandError> {
        let mut sources = Vec::new();
        if arguments.corpus {
            let plans = self.plans_in(&self.program.corpus())?.passing.into_iter();
            sources.extend(plans.map(|(path, plan)| Source::File(path, plan)));
        }
        let (base, mut selection) = (arguments.base, self.select(&arguments.search)?);
        if arguments.quick && arguments.search.is_empty() {
            selection.others.clear();
        }
        for turn in 0..arguments.seeds.min(u64::MAX - base) {
            for search in &selection.others {
                let (count, every) = if selection.has_main {
                    (search.per_main_seed, self.subject.main_seeds_per_turn(search.name).get())
                } else {
                    (1, 1)
                };
                let seeds = turn.div_ceil(every) * count..(turn + 1).div_ceil(every) * count;
                for seed in seeds.map(|at| base.wrapping_add(at)) {
                    sources.push(Source::Other {
                        name: search.run_name(seed),
                        seed,
                        draw: search.draw,
                    });
                }
            }
            sources.extend(selection.has_main.then_some(Source::Seed(base + turn)));
        }
        Ok(sources)
    }

    fn write(&self, table: &Table) -> Result<(), CommandError> {
        let none =
            || CommandError::Mutant("--write: this system has no page for the table".to_owned());
        let file = self.catalog.table.ok_or_else(none)?;
        let failed = |why: String| CommandError::Page(file, why);
        let page = std::fs::read_to_string(file).map_err(|error| failed(error.to_string()))?;
        let page = table.written_to(&page, &self.catalog.mutants).map_err(failed)?;
        std::fs::write(file, page).map_err(|error| failed(error.to_string()))
    }
}
