//! Gives the findings back to a released [`Record`]. Its report has only their words, and a program
//! may have built it without even those.

use starling_harness::report::{Finding, Report, Verdict};

use crate::oracle::{self, Violation};
use crate::page::Record;

impl Record {
    /// The violation that explains the run best. A run with wrong data is explained by wrong data,
    /// even if something was late too.
    pub fn lead(&self) -> Option<&Violation> {
        let findings = self.typed_report().findings().to_vec();
        findings.iter().find_map(|finding| self.violation_of(finding))
    }

    /// Its report, with a finding for each violation and each complaint.
    pub(crate) fn typed_report(&self) -> Report {
        let mut report = Report::from(self.report.clone());
        let mut findings = self.untold_findings();
        if findings.is_empty() {
            findings = report.findings().to_vec();
        }
        // Those that the report tells are in the order of their ranks, and name their checks.
        for told in report.findings().iter().rev() {
            let is_same = |one: &Finding| told.text.starts_with(&one.text);
            let Some(place) = findings.iter().position(is_same) else { continue };
            let finding = findings.remove(place);
            let (text, mut told) = (finding.text, told.clone());
            told.text = text;
            findings.insert(0, told);
        }
        let history = &self.evidence.history;
        for finding in &mut findings {
            if let Some(violation) = self.violation_of(finding) {
                violation.add_details(history, finding);
            }
            let mut words = finding.text.split([' ', ',']);
            let named = words.find(|word| history.key_called(word).is_some()).map(str::to_owned);
            finding.key = finding.key.take().or(named);
        }
        report.set_findings(findings);
        report
    }

    /// The violations that fit the verdict, the others, and then the complaints.
    fn untold_findings(&self) -> Vec<Finding> {
        let is_late = self.report.verdict == Verdict::Liveness;
        let mut violations = Vec::from_iter(&self.violations);
        #[expect(deprecated, reason = "the invariant is all that is known")]
        violations.sort_by_key(|violation| violation.is_about_liveness() != is_late);
        let mut findings = Vec::new();
        for violation in violations {
            let mut finding = Finding::new(&violation.explanation);
            finding.invariant = Some(oracle::name(violation.point).to_owned());
            findings.push(finding);
        }
        findings.extend(self.complaints.iter().map(Finding::new));
        findings
    }

    fn violation_of(&self, finding: &Finding) -> Option<&Violation> {
        let is_same = |violation: &&Violation| violation.explanation == finding.text;
        self.violations.iter().find(is_same).filter(|_| finding.invariant.is_some())
    }
}
