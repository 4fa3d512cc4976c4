//! Turns what went wrong in a run into its verdict and its findings.
//!
//! This is the one place that ranks findings. Pages and shrinking go by the first one.

use starling_harness::report::{Finding, Report, Verdict};

use crate::evidence::{Concern, History};
use crate::oracle::Violation;

/// All that went wrong in a run.
pub(crate) struct Findings<'a> {
    /// What the oracle found.
    pub(crate) violations: &'a [Violation],
    /// The operations and keys that those name.
    pub(crate) history: &'a History,
    /// What an operator found wrong.
    pub(crate) wrong: &'a [Finding],
    /// What did not happen in time.
    pub(crate) stuck: &'a [Finding],
}

impl Findings<'_> {
    /// Sets the verdict, the violated invariants and the findings. What is wrong comes before what
    /// is late, and what got stuck before the late things that it may have caused. Returns what the
    /// first finding is about.
    pub(crate) fn write_to(&self, report: &mut Report) -> Concern {
        let found = |is_liveness: bool| {
            let alike =
                self.violations.iter().filter(move |one| one.check.is_liveness == is_liveness);
            alike.map(|one| (self.finding(one), one.concern))
        };
        let general = |finding: &Finding| (finding.clone(), Concern::General);
        let wrong = Vec::from_iter(found(false).chain(self.wrong.iter().map(general)));
        let late = Vec::from_iter(self.stuck.iter().map(general).chain(found(true)));
        report.verdict = match (wrong.is_empty(), late.is_empty()) {
            (false, _) => Verdict::Safety,
            (true, false) => Verdict::Liveness,
            (true, true) => Verdict::Ok,
        };
        let (findings, concerns): (Vec<_>, Vec<_>) = wrong.into_iter().chain(late).unzip();
        report.set_findings(findings);
        for violation in self.violations {
            let invariant = violation.check.invariant;
            report.violated.insert(invariant.number(), invariant.name().to_owned());
        }
        concerns.first().copied().unwrap_or_default()
    }

    /// The violation with its key, its requests and its proof.
    fn finding(&self, violation: &Violation) -> Finding {
        let mut finding = violation.check.finding(violation.explanation.clone());
        finding.at_ns = violation.at_ns;
        let key = violation.key.map(|key| self.history.key_name(key).to_owned());
        finding.key = key.or_else(|| violation.harness_key.clone());
        finding.proof.clone_from(&violation.story);
        for op in violation.ops.iter().filter_map(|id| self.history.ops.get(id.0 as usize)) {
            finding.requests.push(op.id.0);
            finding.clients.push(op.client);
            finding.at_ns = finding.at_ns.max(Some(op.end_ns));
        }
        finding
    }
}

/// A finding whose page follows `key`.
pub(crate) fn about_key(key: &str, text: String) -> Box<Finding> {
    let mut finding = Box::<Finding>::from(text);
    finding.key = Some(key.to_owned());
    finding
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::{Check, Invariant};
    use crate::page::{Record, story};

    const HINTS_LEFT: Check = Check::liveness(Invariant::HintedHandoff, "hints-drained");
    const UNEQUAL: Check = Check::liveness(Invariant::Convergence, "convergence");
    const TWO_HOLDERS: Check = Check::safety(Invariant::Agreement, "one-holder");
    const WRONG_STATUS: Check = Check::safety(Invariant::Availability, "refusal-status");
    const LATE_SYNC: Check = Check::liveness(Invariant::Durability, "sync-interval");

    /// The verdict, and what both the explanation and the page lead with. Each violation is
    /// explained by the name of its check.
    fn lead(checks: &[Check], wrong: &[Finding], stuck: &[Finding]) -> (Verdict, String) {
        let violation = |check: &Check| Violation::new(*check, check.name.to_owned());
        let violations: Vec<_> = checks.iter().map(violation).collect();
        let mut report = Report::new(Verdict::Ok);
        Findings { violations: &violations, history: &History::default(), wrong, stuck }
            .write_to(&mut report);
        let explanation = report.explanation();
        let first = explanation.lines().next().unwrap().rsplit(' ').next().unwrap();
        let story = story(&crate::plan::ClusterPlan::draw(1), report.clone(), &Record::default());
        assert!(story.sentence.to_lowercase().contains(first), "{first}: {}", story.sentence);
        (report.verdict, first.to_owned())
    }

    #[test]
    fn the_lead_follows_the_check_and_not_the_number_of_its_invariant() {
        let (wrong, stuck) = (&[Finding::new("wrong")], &[Finding::new("stuck")]);
        let safety = |first: &str| (Verdict::Safety, first.to_owned());
        let liveness = |first: &str| (Verdict::Liveness, first.to_owned());
        assert_eq!(lead(&[HINTS_LEFT, TWO_HOLDERS], &[], &[]), safety("one-holder"));
        assert_eq!(lead(&[UNEQUAL, WRONG_STATUS], &[], stuck), safety("refusal-status"));
        assert_eq!(lead(&[LATE_SYNC], wrong, stuck), safety("wrong"));
        assert_eq!(lead(&[HINTS_LEFT], &[], stuck), liveness("stuck"));
        assert_eq!(lead(&[UNEQUAL, HINTS_LEFT], &[], &[]), liveness("convergence"));
    }
}
