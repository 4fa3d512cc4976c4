//! The search for one mutant: its runs, one after the other, until one fails.

use super::table::{Effort, Row};
use crate::catalog::Mutant;
use crate::report::Finding;
use crate::report::{Report, Verdict};

/// The event of a node that came to the mutant: `starling_world::mutant::REACHED`.
const REACHED: &str = "mutant_reached";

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
        // A run that the harness could not judge says nothing.
        let is_found = !matches!(report.verdict, Verdict::Ok | Verdict::Harness);
        Self {
            place,
            cpu_ms: report.cpu_ms,
            // A run that crashed does not tell.
            is_reached: is_found || report.events.contains_key(REACHED),
            found_by: is_found.then(|| found_by(report)),
        }
    }

    /// This run, of a plan in `seeds/`. The table says so: such a plan was made to find a bug.
    #[must_use]
    pub fn of_kept_plan(mut self) -> Self {
        self.found_by = self.found_by.map(|found_by| format!("{found_by}, plan"));
        self
    }
}

/// The check that leads the report, else the violated invariants, or how else the run failed.
fn found_by(report: &Report) -> String {
    if let Some(check) = report.findings().first().and_then(Finding::label) {
        return check;
    }
    let points: Vec<&str> = report.violated.values().map(String::as_str).collect();
    match report.verdict {
        Verdict::Crash => "crash".to_owned(),
        Verdict::Harness => "harness".to_owned(),
        Verdict::Safety if points.is_empty() => "operator".to_owned(),
        Verdict::Ok | Verdict::Liveness if points.is_empty() => "stuck".to_owned(),
        Verdict::Ok | Verdict::Safety | Verdict::Liveness => points.join(", "),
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
        let found = self.runs.iter().filter(|run| run.found_by.is_some());
        found.min_by_key(|run| run.place)
    }

    /// True if a node came to the mutant in some run.
    pub fn is_reached(&self) -> bool {
        self.runs.iter().any(|run| run.is_reached)
    }

    /// The row for the table. Runs behind the first one that found the mutant do not count: several
    /// run at once.
    pub fn row(&self) -> Row {
        let last = self.catch().map_or(usize::MAX, |run| run.place);
        let counted = self.runs.iter().filter(|run| run.place <= last);
        let found_by = match self.catch().and_then(|run| run.found_by.clone()) {
            None if !self.is_reached() => "never reached".to_owned(),
            None => "not found".to_owned(),
            Some(found_by) => found_by,
        };
        let effort = Effort {
            runs: counted.clone().count() as u64,
            cpu_s: counted.map(|run| run.cpu_ms).sum::<u64>().div_ceil(1_000),
        };
        Row { name: self.mutant.name.to_owned(), found_by, effort }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_failing_plan_counts_even_if_a_later_one_fails_before() {
        let mut hunt = Hunt::new(Mutant { name: "bug", class: "all", about: "" });
        assert_eq!(hunt.row().found_by, "never reached");
        let run = |place, found_by: Option<&str>| Run {
            place,
            cpu_ms: 600,
            is_reached: true,
            found_by: found_by.map(str::to_owned),
        };
        hunt.add(run(0, None));
        assert_eq!(hunt.row().found_by, "not found");
        hunt.add(run(2, Some("4")));
        hunt.add(run(1, Some("1, 6")));
        let Row { found_by, effort, .. } = hunt.row();
        assert_eq!((&*found_by, effort), ("1, 6", Effort { runs: 2, cpu_s: 2 }));
    }

    #[test]
    fn a_run_says_what_found_the_mutant() {
        let found_by = |verdict, points: &[u8]| {
            let report = Report::new(verdict);
            let name = |point: &u8| (*point, format!("rule-{point}"));
            Run::new(0, &Report { violated: points.iter().map(name).collect(), ..report }).found_by
        };
        assert_eq!(found_by(Verdict::Ok, &[]), None);
        assert_eq!(found_by(Verdict::Harness, &[]), None);
        let named = Report {
            findings: vec![Finding::of_check("rule/step", "it is wrong")],
            ..Report::new(Verdict::Safety)
        };
        assert_eq!(Run::new(0, &named).found_by.as_deref(), Some("rule/step"));
        assert_eq!(found_by(Verdict::Safety, &[1, 11]).as_deref(), Some("rule-1, rule-11"));
        assert_eq!(found_by(Verdict::Safety, &[]).as_deref(), Some("operator"));
        assert_eq!(found_by(Verdict::Liveness, &[]).as_deref(), Some("stuck"));
        assert_eq!(found_by(Verdict::Crash, &[3]).as_deref(), Some("crash"));
        let run = Run::new(0, &Report::new(Verdict::Liveness));
        assert_eq!(run.of_kept_plan().found_by.as_deref(), Some("stuck, plan"));
    }
}
