//! The runs of a sweep: seeds, and the plans of a folder.

use std::io;
use std::path::{Path, PathBuf};

use super::{Cli, CommandError};
use crate::corpus::{guards, known};
use crate::output;
use crate::plan::Plan;
use crate::report::{Report, Verdict};
use crate::subject::{Keeping, Search, Subject};

/// One run of a sweep.
pub(super) enum Case<'a, P> {
    /// A seed, and what makes its plan.
    Seed(u64, &'a dyn Fn(u64) -> P),
    /// The [mild](Subject::draw_mild) plan of a seed. Only its counts go into the floors.
    Mild {
        plan: P,
        /// True if the seed has another plan in this sweep.
        is_extra: bool,
    },
    Other(OtherSeed<'a, P>),
    File(PathBuf, P),
    /// A plan with the mutant that it guards. It must fail.
    Mutated(PathBuf, P),
    /// A known failure. It has run already, since it may kill its process.
    Known(PathBuf, Box<Report>),
}

/// A seed of another search than the main one.
pub(super) struct OtherSeed<'a, P> {
    pub(super) search: &'a Search<P>,
    pub(super) seed: u64,
    pub(super) mutant: Option<&'a str>,
    /// True if the sweep has main seeds too. Its counts and its digest are then theirs.
    pub(super) is_extra: bool,
}

impl<P: Plan> OtherSeed<'_, P> {
    pub(super) fn plan(&self) -> P {
        (self.search.draw)(self.seed).with(|header| header.mutant = self.mutant.map(str::to_owned))
    }
}

impl<P: Plan> Case<'_, P> {
    /// The arguments of `replay` that run it, unless a seed has another plan than its own.
    pub(super) fn words(&self) -> Vec<String> {
        match self {
            Case::Seed(seed, _) => vec![seed.to_string()],
            Case::Mild { plan, is_extra } => {
                vec![format!("{}{}", plan.header().seed, if *is_extra { "-mild" } else { "" })]
            }
            Case::Other(other) => vec![other.search.run_name(other.seed)],
            Case::File(path, _) | Case::Known(path, _) => vec![path.display().to_string()],
            Case::Mutated(path, plan) => {
                let mutant = plan.header().mutant.unwrap_or_default();
                vec![path.display().to_string(), "--mutant".to_owned(), mutant]
            }
        }
    }

    pub(super) fn name(&self) -> String {
        self.words().join(" ")
    }
}

/// Puts up to `most` seeds with one trunk together. They are among the same `branches` neighbours.
pub(super) fn grouped<'c, P: 'c>(
    cases: impl Iterator<Item = Case<'c, P>>,
    branches: u64,
    most: usize,
    trunk_of: impl Fn(u64) -> Option<u64>,
) -> impl Iterator<Item = Vec<Case<'c, P>>> {
    let seed_of =
        |case: &Case<'c, P>| if let Case::Seed(seed, _) = case { Some(*seed) } else { None };
    let block_of = move |case: &Case<'c, P>| seed_of(case).map(|seed| seed / branches);
    let mut cases = cases.peekable();
    let blocks = std::iter::from_fn(move || {
        let first = cases.next()?;
        let block = block_of(&first);
        let rest =
            std::iter::from_fn(|| cases.next_if(|next| block.is_some() && block_of(next) == block));
        let (together, alone): (Vec<_>, Vec<_>) = [first]
            .into_iter()
            .chain(rest)
            .take(most)
            .partition(|case| seed_of(case).and_then(&trunk_of).is_some());
        let mut groups = vec![together];
        groups.extend(alone.into_iter().map(|case| vec![case]));
        groups.sort_by_key(|group| group.first().and_then(seed_of));
        Some(groups)
    });
    blocks.flatten().filter(|group| !group.is_empty())
}

/// The plans of a folder, in the order of their names.
pub(super) struct Corpus<P> {
    pub(super) passing: Vec<(PathBuf, P)>,
    pub(super) known: Vec<(PathBuf, P)>,
}

/// The plan files in `folder` and among its known failures.
pub(crate) fn plan_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let open = folder.join(known::FOLDER);
    let open = open.is_dir().then(|| std::fs::read_dir(open)).transpose()?;
    let entries = std::fs::read_dir(folder)?.chain(open.into_iter().flatten());
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    files.retain(|path| path.extension().is_some_and(|end| end == "json"));
    files.sort();
    Ok(files)
}

impl<S: Subject> Cli<'_, S> {
    /// Runs one case, or seeds with one trunk, in a child of a sweep.
    pub(super) fn run_group(&self, group: &[Case<'_, S::Plan>]) -> Report {
        #[cfg(madsim)]
        if let Some(branching) = self.subject.branching().filter(|_| group.len() > 1) {
            let plans = group.iter().filter_map(|case| {
                if let Case::Seed(seed, draw) = case { Some(draw(*seed)) } else { None }
            });
            return crate::sweep::branches::run(branching, &plans.collect::<Vec<_>>());
        }
        let plain = |plan: &S::Plan| self.runner().run(plan, Keeping::Nothing).0;
        match &group[0] {
            Case::Seed(seed, draw) => plain(&draw(*seed)),
            Case::Mild { plan, .. } => plain(plan),
            Case::Other(other) => plain(&other.plan()),
            Case::Known(_, report) => Report::clone(report),
            Case::File(_, plan) => guards::check_plain(plan, plain(plan)),
            Case::Mutated(_, plan) => guards::check_mutated(plan, plain(plan)),
        }
    }

    /// Reads all plans in `folder`.
    pub(super) fn plans_in(&self, folder: &Path) -> Result<Corpus<S::Plan>, CommandError> {
        let files = plan_files(folder)
            .map_err(|error| CommandError::NotFound(folder.display().to_string(), error))?;
        if files.is_empty() {
            return Err(CommandError::NoPlans(folder.to_owned()));
        }
        let plans = files.into_iter().map(|file| self.read_plan(&file).map(|plan| (file, plan)));
        let plans = plans.collect::<Result<Vec<_>, _>>()?.into_iter();
        let (known, passing) = plans.partition(|(file, plan)| known::is_known(folder, file, plan));
        Ok(Corpus { passing, known })
    }

    /// The runs of `corpus`: two for a plan that guards a mutant. Prints the known failures.
    pub(super) fn cases_of<'c>(
        &self,
        corpus: Corpus<S::Plan>,
        jobs: usize,
    ) -> Result<Vec<Case<'c, S::Plan>>, CommandError> {
        let mut cases = Vec::new();
        let plans = corpus.known.iter().map(|(_, plan)| plan.clone()).collect();
        for ((file, plan), report) in
            corpus.known.into_iter().zip(self.runner().run_all(plans, jobs)?)
        {
            let report = known::check(&plan, report);
            if report.verdict == Verdict::Ok {
                let about = plan.header().about.replace(char::is_control, " ");
                output::line(&format!("known      {}: {about}", file.display()));
            }
            cases.push(Case::Known(file, Box::new(report)));
        }
        for (file, plan) in corpus.passing {
            self.runner().before_runs(&plan);
            let mutated = guards::mutated(&plan).map(|plan| Case::Mutated(file.clone(), plan));
            cases.extend(std::iter::once(Case::File(file, plan)).chain(mutated));
        }
        Ok(cases)
    }
}
