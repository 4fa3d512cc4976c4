//! All that one run leaves, as plain data: it goes from the process of the run to the one that
//! writes the page.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use starling_harness::page::Event;
use starling_harness::report::Finding;

use crate::history::{Evidence, ValueId};
use crate::machine::{ClientNo, NodeNo};
use crate::oracle::{self, Violation};
use crate::report::{Report, Verdict};

/// A finished run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    /// The result.
    pub report: Report,
    /// What the oracle judged.
    pub evidence: Evidence,
    /// What the oracle found.
    pub violations: Vec<Violation>,
    /// Sentences: what did not happen in time, and what an operator found wrong.
    pub complaints: Vec<String>,
    /// The whole trace, oldest event first.
    pub events: Vec<Event>,
    /// The requests to [another server](crate::system) than Starling.
    pub asked: Vec<Asked>,
    /// The values that clients sent, by the words that stand for them in events.
    pub values: Vec<(u64, ValueId)>,
    /// What a node's own page would have shown, once a second.
    pub film: Vec<Value>,
}

/// A request to another server than Starling.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asked {
    /// The number of the request.
    pub id: u32,
    /// The client.
    pub client: ClientNo,
    /// The server that it asked first.
    pub node: NodeNo,
    /// What it was about.
    pub key: String,
    /// When it began.
    pub from_ns: u64,
    /// When it ended.
    pub to_ns: u64,
    /// What the client saw, in the words of the server's test.
    pub seen: String,
}

impl Record {
    /// The record of a run that ended early: its report is all there is.
    pub fn broken(report: Report) -> Self {
        Self {
            report,
            evidence: Evidence::default(),
            violations: Vec::new(),
            complaints: Vec::new(),
            events: Vec::new(),
            asked: Vec::new(),
            values: Vec::new(),
            film: Vec::new(),
        }
    }

    /// The violation that explains the run best. A run with wrong data is explained by wrong data,
    /// even if something was late too.
    pub fn lead(&self) -> Option<&Violation> {
        self.lead_among(starling_harness::report::Report::from(self.report.clone()).findings())
    }

    /// The same, with the `findings` of the run, which rank the violations.
    pub(super) fn lead_among(&self, findings: &[Finding]) -> Option<&Violation> {
        let violation_of = |finding| self.violations.iter().find(|one| tells_of(finding, one));
        if let Some(first) = findings.iter().find_map(violation_of) {
            return Some(first);
        }
        // A program has built this record, and its report does not tell the checks.
        let is_late = self.report.verdict == Verdict::Liveness;
        #[expect(deprecated, reason = "the invariant is all that is known")]
        let alike = self.violations.iter().find(|found| found.is_about_liveness() == is_late);
        alike.or(self.violations.first())
    }

    /// The complaint that explains the run better than any violation.
    pub(super) fn leading_complaint(&self, findings: &[Finding]) -> Option<&String> {
        let lead = findings.first().filter(|lead| lead.invariant.is_none());
        let first =
            lead.and_then(|lead| self.complaints.iter().find(|one| lead.text.starts_with(*one)));
        first.or(self.complaints.first().filter(|_| self.violations.is_empty()))
    }
}

/// The check that found `violation`: `invariant`, or `invariant/check`.
pub(super) fn check_of(findings: &[Finding], violation: &Violation) -> String {
    let own = findings.iter().find(|finding| tells_of(finding, violation));
    own.and_then(Finding::label).unwrap_or_else(|| oracle::name(violation.point).to_owned())
}

/// A [`Violation`] is released, so it cannot get a field that names its finding.
fn tells_of(finding: &Finding, violation: &Violation) -> bool {
    finding.invariant.is_some() && finding.text.starts_with(&violation.explanation)
}
