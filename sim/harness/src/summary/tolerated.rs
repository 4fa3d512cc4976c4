//! Failures that the user knows by their symptoms. A sweep counts them, and goes on.

use std::fmt;

use super::findings::FailedRun;
use crate::report::{ExcerptKind, Report, Verdict};

/// A check, or `crash`, and a text that its failure shows.
#[derive(Clone, Debug)]
pub struct KnownFailure {
    check: String,
    symptom: String,
}

impl KnownFailure {
    /// Spaces and line breaks in `symptom` match any others.
    pub fn new(check: &str, symptom: &str) -> Self {
        Self { check: check.trim().to_owned(), symptom: in_one_line(symptom) }
    }

    /// The symptom as a report shows it: without the user's secrets.
    fn shown_symptom(&self) -> String {
        crate::secrets::masked(self.symptom.clone())
    }
}

impl fmt::Display for KnownFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with {:?}", self.check.escape_debug(), self.shown_symptom())
    }
}

/// The known failures of a sweep, each with its runs.
pub(crate) struct Tolerated<'a>(Vec<(&'a KnownFailure, Vec<FailedRun>)>);

impl<'a> Tolerated<'a> {
    pub(crate) fn new(known: &'a [KnownFailure]) -> Self {
        Self(known.iter().map(|one| (one, Vec::new())).collect())
    }

    /// The list to which `report` belongs. `None`: one of its failed checks is not known.
    pub(crate) fn runs_like(&mut self, report: &Report) -> Option<&mut Vec<FailedRun>> {
        let place = |(check, text): (&str, String)| {
            let text = in_one_line(&text);
            self.0.iter().position(|(known, _)| {
                known.check == check && text.contains(&known.shown_symptom())
            })
        };
        let places: Vec<usize> = failures(report).into_iter().map(place).collect::<Option<_>>()?;
        Some(&mut self.0[*places.first()?].1)
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = &FailedRun> {
        self.0.iter().flat_map(|(_, runs)| runs)
    }

    /// A line for each, also for one that no run had.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(known, runs)| {
            let again = runs.first().map(|run| format!("    (again: {})", run.again));
            format!("{} like this: {known}{}", runs.len(), again.unwrap_or_default())
        })
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        self.0
            .iter()
            .map(|(known, runs)| {
                let runs = Vec::from_iter(runs.iter().map(|one| &one.run));
                serde_json::json!({ "check": known.check, "symptom": known.shown_symptom(), "runs": runs })
            })
            .collect()
    }
}

/// Each failed check with its text. The evidence of the machines belongs to the first.
fn failures(report: &Report) -> Vec<(&str, String)> {
    let mut all = match report.verdict {
        Verdict::Ok | Verdict::Harness => return Vec::new(),
        Verdict::Crash => vec![(Verdict::Crash.name(), String::new())],
        Verdict::Safety | Verdict::Liveness => Vec::new(),
    };
    for finding in report.findings() {
        let check = finding.invariant.as_deref();
        let known = all.iter().position(|(known, _)| check.is_none_or(|check| check == *known));
        match (known, check) {
            (Some(place), _) => all[place].1 += &format!("{finding}\n"),
            (None, Some(check)) => all.push((check, format!("{finding}\n"))),
            (None, None) => {}
        }
    }
    // Most stacks are the same whatever has failed.
    let mut report = report.clone();
    report.evidence.retain(|excerpt| excerpt.kind != ExcerptKind::Threads);
    all.first_mut().into_iter().for_each(|(_, text)| *text = report.with_evidence(text));
    all
}

fn in_one_line(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[cfg(test)]
mod tests {
    use super::{KnownFailure, Report, Tolerated, Verdict};

    #[test]
    fn a_known_failure_hides_no_other_one() {
        let is_known = |verdict, known: &[(&str, &str)]| {
            let mut report = Report::broken(verdict, "db ends\n\n  torn\n  file".to_owned());
            report.findings.push(crate::report::Finding::of_check("set", "lost"));
            report.violated.insert(1, "set".to_owned());
            let known =
                Vec::from_iter(known.iter().map(|(check, text)| KnownFailure::new(check, text)));
            Tolerated::new(&known).runs_like(&report).is_some()
        };
        let both = [("crash", "torn file"), ("set", "lost")];
        assert!(is_known(Verdict::Crash, &both));
        assert!(!is_known(Verdict::Harness, &both));
        assert!(!is_known(Verdict::Crash, &both[..1]) && !is_known(Verdict::Crash, &both[1..]));
        assert!(!is_known(Verdict::Crash, &[both[0], ("set", "torn")]));
    }
}
