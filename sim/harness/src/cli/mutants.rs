//! The command `mutants`: runs plans with each [mutant](crate::mutants) until one fails.

use std::cell::RefCell;
use std::ops::Range;

use super::arguments::MutantArguments;
use super::sweep::SEEDS_BY_DEFAULT;
use super::{Cli, CommandError};
use crate::catalog::Mutant;
use crate::mutants::search::{Search, Source};
use crate::mutants::{Hunt, Table};
use crate::output;
use crate::report::Verdict;
use crate::subject::Subject;

/// Plans, and the places of some of them.
type Sources<P> = (Vec<Source<P>>, Range<usize>);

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
        let (sources, sweep) = self.sources(arguments)?;
        let search = Search {
            runner: self.runner(),
            folder: self.program.failures(),
            found: &|mutant, plan, file| {
                output::line(&format!("{mutant}: {plan}\n  {}", self.replay_line(file)));
            },
            hunts: RefCell::new(self.chosen(arguments)?.into_iter().map(Hunt::new).collect()),
            sources,
            options: self.options(arguments.jobs, arguments.time_budget),
            status: RefCell::default(),
        };
        let failing = search.run()?;
        let hunts = search.hunts.into_inner();
        let table: Table = hunts.iter().map(Hunt::row).collect();
        output::line(&format!("\n{}", table.render(&self.catalog.mutants).trim_end()));
        if !sweep.is_empty() {
            let finds = hunts.iter().filter_map(Hunt::catch);
            let count = finds.filter(|run| sweep.contains(&run.place)).count();
            output::line(&format!("Runs of the default sweep found {count} of them."));
        }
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

    /// The plans in their order, and the places of those that a default sweep has too. These are
    /// known only if all searches take part.
    fn sources(&self, arguments: &MutantArguments) -> Result<Sources<S::Plan>, CommandError> {
        let mut sources = Vec::new();
        if arguments.corpus {
            let plans = self.plans_in(&self.program.corpus())?.passing.into_iter();
            sources.extend(plans.map(|(path, plan)| Source::File(path, plan)));
        }
        let (base, mut selection) = (arguments.base, self.select(&arguments.search)?);
        if arguments.quick && arguments.search.is_empty() {
            selection.others.clear();
        }
        // A hunt ends at its first find. So the sweep's runs come first, to tell what it finds.
        let is_sweep_first = arguments.search.is_empty() && !selection.others.is_empty();
        let sweep_start = sources.len();
        let mut later = Vec::new();
        let mut add = |source, is_in_sweep: bool| {
            if is_sweep_first && is_in_sweep {
                sources.push(source);
            } else {
                later.push(source);
            }
        };
        for turn in 0..arguments.seeds.min(u64::MAX - base) {
            for search in &selection.others {
                let (count, every) = if selection.has_main {
                    (search.per_main_seed, self.subject.main_seeds_per_turn(search.name).get())
                } else {
                    (1, 1)
                };
                for at in turn.div_ceil(every) * count..(turn + 1).div_ceil(every) * count {
                    let seed = base.wrapping_add(at);
                    let name = search.run_name(seed);
                    add(Source::Other { name, seed, draw: search.draw }, at < search.in_sweep);
                }
            }
            if selection.has_main {
                add(Source::Seed(base + turn), turn < SEEDS_BY_DEFAULT);
            }
        }
        let sweep = sweep_start..sources.len();
        sources.extend(later);
        Ok((sources, sweep))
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
