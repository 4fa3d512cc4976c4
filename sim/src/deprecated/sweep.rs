//! Sweeps with the types of release c791a8d. The harness does the work.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use starling_harness::subject::Catalog;
use starling_harness::sweep::{self as common, Figures as _, Options, Progress};

use crate::plan::{Plan, Scenario};
use crate::report::{Report, Verdict};
use crate::sweep::figures::Figures;

/// Like [`starling_harness::sweep::sweep`].
///
/// # Errors
/// When the system refuses processes or pipes.
pub fn sweep<C>(
    cases: impl IntoIterator<Item = C>,
    options: Options,
    run: impl Fn(&C) -> Report,
    mut ended: impl FnMut(&C, &Report),
    progress: impl FnMut(Progress),
) -> io::Result<Duration> {
    let run = |case: &C| run(case).into();
    common::sweep(cases, options, run, |case, report| ended(case, &report.clone().into()), progress)
}

/// Like [`starling_harness::sweep::guarded`].
pub fn guarded(run: impl FnOnce() -> Report) -> Report {
    common::guarded(|| run().into()).into()
}

/// The counts of a sweep.
#[derive(Clone, Debug, Default)]
pub struct Summary(common::Summary, Figures);

impl Summary {
    /// An empty summary that lists each of `faults` and `events`.
    pub fn expecting(faults: &[&str], events: &[&str]) -> Self {
        let catalog = Catalog {
            faults: faults.iter().map(|name| &*(*name).to_owned().leak()).collect(),
            events: events.iter().map(|name| (*name).to_owned()).collect(),
            ..Catalog::default()
        };
        Self(common::Summary::expecting(&catalog), Figures::default())
    }

    /// Adds the `report` of the run `name`.
    pub fn add(&mut self, name: &str, report: &Report) {
        let report = report.clone().into();
        self.0.add(name, &report);
        self.1.add(&report);
    }

    /// The worst verdict of all runs.
    pub fn verdict(&self) -> Verdict {
        self.0.verdict()
    }

    /// A number that stands for the digests of all runs, in any order.
    pub fn digest(&self) -> String {
        self.0.digest()
    }

    /// The name and digest of each run, a line each.
    pub fn digests(&self) -> Vec<String> {
        self.0.digests()
    }

    /// The page. Its last line is the verdict.
    pub fn render(&self, took: Duration, jobs: usize) -> String {
        self.0.render(&self.1.render(), took, jobs)
    }
}

/// A run that failed.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The seed, or the file of the plan.
    pub run: String,
    /// The file of its plan.
    pub plan: PathBuf,
    /// The command that runs it again.
    pub again: String,
    /// What came of it.
    pub report: Report,
    /// The smallest plan that fails like it, if one was looked for.
    pub minimal: Option<Plan>,
}

impl Finding {
    /// What is wrong, and the kinds of faults and requests that it takes.
    pub fn fingerprint(&self) -> String {
        self.common().fingerprint()
    }

    fn common(&self) -> common::Finding {
        let Self { run, plan, again, report, minimal } = self.clone();
        let needs = minimal.map(|plan| common::Finding::kinds_in(&Scenario::from(plan)));
        common::Finding { run, plan, again, report: report.into(), needs }
    }
}

/// What a sweep has to tell the system that started it.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The runs that failed.
    pub failed: Vec<Finding>,
    /// The others, with their times.
    pub passed: BTreeMap<String, Duration>,
    /// What identifies all runs.
    pub digest: String,
}

impl Findings {
    /// The failures that most likely show one bug, by the fingerprint of the first.
    pub fn groups(&self) -> BTreeMap<String, Vec<&Finding>> {
        let mut groups: BTreeMap<String, Vec<&Finding>> = BTreeMap::new();
        for places in self.common().groups() {
            let group = groups.entry(self.failed[places[0]].fingerprint()).or_default();
            group.extend(places.into_iter().map(|place| &self.failed[place]));
        }
        groups
    }

    /// For other programs.
    pub fn json(&self) -> String {
        self.common().json()
    }

    /// `JUnit` XML, with a test for each run.
    pub fn junit(&self) -> String {
        self.common().junit()
    }

    /// Markdown, with a section for each group.
    pub fn markdown(&self) -> String {
        self.common().markdown()
    }

    fn common(&self) -> common::Findings {
        let failed = self.failed.iter().map(Finding::common).collect();
        common::Findings { failed, passed: self.passed.clone(), digest: self.digest.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{self, Action};

    #[test]
    fn fingerprint_names_what_a_minimal_plan_needs() {
        let deletes = |plan: &Plan| {
            plan.operations.iter().any(|op| matches!(op.action, Action::Delete { .. }))
        };
        let mut plan = (1..).map(plan::draw).find(deletes).unwrap();
        plan.faults.clear();
        plan.operations.retain(|op| matches!(op.action, Action::Get | Action::Delete { .. }));
        let finding = Finding {
            run: "7".to_owned(),
            plan: PathBuf::new(),
            again: String::new(),
            report: Report { points: vec![1, 6], ..Report::broken(Verdict::Safety, String::new()) },
            minimal: Some(plan),
        };
        let findings = Findings { failed: vec![finding], ..Findings::default() };
        assert!(findings.groups().contains_key("safety: point 1, 6, needs delete + get"));
    }
}
