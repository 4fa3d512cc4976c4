//! Turns what went wrong in a run into its verdict and its findings.
//!
//! This is the one place that ranks findings. Pages and shrinking go by the first one.

use starling_harness::report::{Finding, Report, Verdict};

use crate::history::History;
use crate::oracle::{self, Found};

/// All that went wrong in a run.
pub(crate) struct Findings<'a> {
    /// What the oracle found.
    pub(crate) violations: &'a [Found],
    /// The operations and keys that those name.
    pub(crate) history: &'a History,
    /// What an operator found wrong.
    pub(crate) wrong: &'a [Finding],
    /// What did not happen in time.
    pub(crate) stuck: &'a [Finding],
}

impl Findings<'_> {
    /// Sets the verdict, the violated invariants and the findings. What is wrong comes before what
    /// is late, and what got stuck before the late things that it may have caused.
    pub(crate) fn write_to(&self, report: &mut Report) {
        let found = |is_liveness: bool| {
            let alike =
                self.violations.iter().filter(move |one| one.check.is_liveness == is_liveness);
            alike.map(|one| self.finding(one))
        };
        let wrong = Vec::from_iter(found(false).chain(self.wrong.iter().cloned()));
        let late = Vec::from_iter(self.stuck.iter().cloned().chain(found(true)));
        report.verdict = match (wrong.is_empty(), late.is_empty()) {
            (false, _) => Verdict::Safety,
            (true, false) => Verdict::Liveness,
            (true, true) => Verdict::Ok,
        };
        report.set_findings([wrong, late].concat());
        let points = self.violations.iter().map(|one| one.violation.point);
        report.violated = points.map(|point| (point, oracle::name(point).to_owned())).collect();
    }

    fn finding(&self, Found { check, violation, at_ns }: &Found) -> Finding {
        let mut finding = check.finding(violation.explanation.clone());
        finding.at_ns = *at_ns;
        violation.add_details(self.history, &mut finding);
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
    use crate::oracle::{Check, Violation};
    use crate::page::{Record, story};

    const HINTS_LEFT: Check = Check::liveness(9, "hints-drained");
    const UNEQUAL: Check = Check::liveness(3, "convergence");
    const TWO_HOLDERS: Check = Check::safety(10, "one-holder");
    const WRONG_STATUS: Check = Check::safety(7, "refusal-status");
    const LATE_SYNC: Check = Check::liveness(11, "sync-interval");

    /// The verdict, and what both the explanation and the page lead with. Each violation is
    /// explained by the name of its check.
    fn lead(checks: &[Check], wrong: &[Finding], stuck: &[Finding]) -> (Verdict, String) {
        let violation = |check: &Check| {
            let (point, explanation) = (check.point, check.name.to_owned());
            let violation = Violation { point, key: None, ops: vec![], explanation, story: vec![] };
            Found { check: *check, violation, at_ns: None }
        };
        let violations: Vec<_> = checks.iter().map(violation).collect();
        let mut report = Report::broken(Verdict::Ok, String::new());
        Findings { violations: &violations, history: &History::default(), wrong, stuck }
            .write_to(&mut report);
        let first = report.explanation.lines().next().unwrap().rsplit(' ').next().unwrap();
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
