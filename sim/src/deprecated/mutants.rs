//! The search for mutants with the types of release c791a8d. The harness does the work.

use starling_harness::mutants::{self as common, Mutant, Row};

use crate::mutants::all;
use crate::report::Report;

/// All runs with one mutant.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// The mutant.
    pub mutant: Mutant,
    runs: Vec<Run>,
}

/// One run with a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The place of its plan among all that are tried, from 0.
    pub place: usize,
    /// The time for which it used a processor.
    pub cpu_ms: u64,
    /// True if a node came to the mutant.
    pub is_reached: bool,
    /// What found the mutant; `None`: nothing did.
    pub found_by: Option<String>,
}

impl Run {
    /// What `report` says of the run of the plan at `place`.
    pub fn new(place: usize, report: &Report) -> Self {
        Self::of(common::Run::new(place, &report.clone().into()))
    }

    /// This run, of a plan in `seeds/`.
    #[must_use]
    pub fn of_kept_plan(self) -> Self {
        Self::of(self.common().of_kept_plan())
    }

    fn of(common::Run { place, cpu_ms, is_reached, found_by }: common::Run) -> Self {
        Self { place, cpu_ms, is_reached, found_by }
    }

    fn common(self) -> common::Run {
        let Self { place, cpu_ms, is_reached, found_by } = self;
        common::Run { place, cpu_ms, is_reached, found_by }
    }
}

impl Hunt {
    /// A search that has not begun.
    pub fn new(mutant: Mutant) -> Self {
        Self { mutant, runs: Vec::new() }
    }

    /// Adds a run.
    pub fn add(&mut self, run: Run) {
        self.runs.push(run);
    }

    /// The first run, in the order of plans, that found the mutant.
    pub fn catch(&self) -> Option<&Run> {
        self.runs.iter().filter(|run| run.found_by.is_some()).min_by_key(|run| run.place)
    }

    /// True if a node came to the mutant in some run.
    pub fn is_reached(&self) -> bool {
        self.runs.iter().any(|run| run.is_reached)
    }

    /// The row for the table.
    pub fn row(&self) -> Row {
        let mut hunt = common::Hunt::new(self.mutant);
        self.runs.iter().for_each(|run| hunt.add(run.clone().common()));
        hunt.row()
    }
}

/// The rows, by the name of the mutant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table(common::Table);

impl FromIterator<Row> for Table {
    fn from_iter<T: IntoIterator<Item = Row>>(rows: T) -> Self {
        Self(rows.into_iter().collect())
    }
}

impl Table {
    /// The page with this table between its markers. Rows of other mutants stay.
    ///
    /// # Errors
    /// A sentence, if the page has no markers.
    pub fn written_to(&self, page: &str) -> Result<String, String> {
        self.0.written_to(page, &all().collect::<Vec<_>>())
    }

    /// The table in Markdown, with the score below.
    pub fn render(&self) -> String {
        self.0.render(&all().collect::<Vec<_>>())
    }
}
