//! Known failures: plans that are kept while their bug is open.
//!
//! Such a plan names its failure in `expect`, and must keep failing in that way. It changes the
//! verdict of no other run.
//!
//! `expect` is `VERDICT: CHECKS; DETAIL`. The detail is the first finding's own error or variant,
//! and for a panic its line, column and message. A plan without one is compared without it.

use std::collections::BTreeSet;
use std::path::Path;

use crate::plan::{Expect, Plan};
use crate::program_output::pattern;
use crate::report::{Finding, Report, Verdict};
use crate::text::shorten;

/// The folder of known failures, in that of the regression plans.
pub(crate) const FOLDER: &str = "open";

/// What separates the verdict from the findings in `expect`.
const SEPARATOR: &str = ": ";

/// What separates the findings from the detail.
const BEFORE_DETAIL: &str = "; ";

/// The most of a detail that is kept and compared.
const DETAIL_CHARS_MAX: usize = 300;

/// The most words that stand for a finding without a check.
const WORDS_MAX: usize = 8;

/// True if `plan`, which was found in `folder`, is a known failure.
pub(crate) fn is_known(folder: &Path, file: &Path, plan: &impl Plan) -> bool {
    file.starts_with(folder.join(FOLDER))
        || plan.header().expect.is_some_and(|expect| expect.verdict.contains(SEPARATOR))
}

/// The `expect` of a known failure.
pub(crate) fn expect(report: &Report) -> Expect {
    let mut verdict = outline(report);
    let detail = report.findings().first().map(detail).unwrap_or_default();
    if !detail.is_empty() {
        verdict.extend([BEFORE_DETAIL, &detail]);
    }
    Expect { verdict, digest: None }
}

/// The verdict, the first finding, and all violated checks. Timing changes nothing of it.
fn outline(report: &Report) -> String {
    let mut names = BTreeSet::new();
    for (at, finding) in report.findings().iter().enumerate() {
        names.extend(finding.label().or_else(|| (at == 0).then(|| first_words(finding))));
    }
    format!("{}{SEPARATOR}{}", report.verdict.name(), Vec::from_iter(names).join(", "))
}

fn detail(lead: &Finding) -> String {
    let detail = match (&lead.location, &lead.error) {
        (Some(at), Some(message)) => format!("{}:{}{SEPARATOR}{message}", at.line, at.column),
        (None, Some(error)) => error.clone(),
        (None, None) if lead.invariant.is_some() => lead.variant_or_words(),
        (_, None) => String::new(),
    };
    shorten(&detail, DETAIL_CHARS_MAX)
}

/// True if `report` is the failure that `expected` names.
fn is_expected(expected: &str, report: &Report) -> bool {
    let Some(rest) = expected.strip_prefix(&outline(report)) else { return false };
    let (Some(known), Some(lead)) = (rest.strip_prefix(BEFORE_DETAIL), report.findings().first())
    else {
        return rest.is_empty();
    };
    let found = detail(lead);
    if lead.location.is_some() {
        // An edit above a panic changes its line, and timing may change its values, but not both.
        let (known, found) = (known.split_once(':'), found.split_once(':'));
        let Some(((known_line, known), (line, found))) = known.zip(found) else { return false };
        return known == found || known_line == line && has_same_error(lead, known, found);
    }
    has_same_error(lead, known, &found)
}

/// True if both errors have the same words, and `lead` would have the same symptom with either.
fn has_same_error(lead: &Finding, one: &str, other: &str) -> bool {
    let with = |error: &str| Finding { error: Some(error.to_owned()), ..lead.clone() }.symptom();
    pattern(one) == pattern(other) && with(one) == with(other)
}

/// The start of its text without names, counts, times and line numbers.
fn first_words(finding: &Finding) -> String {
    let line = finding.text.lines().next().unwrap_or_default();
    let clause = line.split_once(SEPARATOR).filter(|_| finding.location.is_none());
    let words = clause.map_or(line, |(clause, _)| clause).split([' ', ':', ',']);
    let words = words.filter(|word| !word.is_empty() && !word.contains(char::is_numeric));
    words.take(WORDS_MAX).collect::<Vec<_>>().join(" ")
}

/// The `report` of a known failure, inverted: it is ok if the run failed as `plan` says.
pub(crate) fn check(plan: &impl Plan, mut report: Report) -> Report {
    let (header, found) = (plan.header(), expect(&report).verdict);
    let expected = header.expect.map(|expect| expect.verdict).unwrap_or_default();
    let (verdict, why) = match report.verdict {
        Verdict::Harness => return report,
        Verdict::Ok => (
            Verdict::Harness,
            format!(
                "the plan passes. If its bug is fixed, move it out of {FOLDER}/ and replace \
                 `expect` with `guards`. If only timing has changed, `corpus --reseed` looks for \
                 another seed."
            ),
        ),
        _ if header.about.is_empty() || !expected.contains(SEPARATOR) => (
            Verdict::Harness,
            format!(
                "the plan must say what is wrong. It needs an `about`, and \"expect\": \
                 {{\"verdict\": {found:?}}}. `minimize --keep {FOLDER}/NAME` writes both."
            ),
        ),
        _ if is_expected(&expected, &report) => {
            let ok = Report::new(Verdict::Ok);
            return Report { digest: report.digest, simulated_ms: report.simulated_ms, ..ok };
        }
        Verdict::Safety | Verdict::Liveness | Verdict::Crash => (
            report.verdict,
            format!("the plan fails in another way. It expects {expected:?}, and got {found:?}."),
        ),
    };
    report.lead_with(verdict, Finding::new(format!("a known failure is outdated: {why}")));
    Report { stays_whole: true, ..report }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failing(verdict: Verdict, finding: Finding) -> Report {
        let mut report = Report::new(verdict);
        report.set_findings(vec![finding]);
        report
    }

    #[test]
    fn a_failure_is_named_without_what_timing_changes() {
        let of = Finding::of_check;
        let panic = Finding::panic("src/db.rs:10:5".parse().ok(), "no row 17");
        for (findings, expected) in [
            (vec![of("b/x", "n1 at 3.5s"), of("a", "late"), of("b/x", "n2")], "crash: a, b/x"),
            (
                vec![Finding::new("node n3 is not ready: 503"), of("a", "late")],
                "crash: a, node is not ready",
            ),
            (vec![panic], "crash: panic at src/db.rs no row"),
            (vec![Finding::new("the run died by signal 11")], "crash: the run died by signal"),
        ] {
            assert_eq!(outline(&Report { findings, ..Report::new(Verdict::Crash) }), expected);
        }
    }

    #[test]
    fn a_known_panic_may_move_and_hides_no_other_one() {
        let panic = |at: &str, words: &str, left: u8| {
            let message =
                format!("assertion `left == right` failed{words}\n left: {left}\n right: 5");
            failing(Verdict::Crash, Finding::panic(format!("a.rs:{at}").parse().ok(), &message))
        };
        for words in ["", ": a cosmetic bug"] {
            let known = expect(&panic("9:5", words, 2)).verdict;
            assert!(is_expected(&known, &panic("9:5", words, 3)));
            assert!(is_expected(&known, &panic("14:5", words, 2)));
            assert!(!is_expected(&known, &panic("9:5", words, 6)));
            assert!(!is_expected(&known, &panic("8:5", words, 1)));
            assert!(!is_expected(&known, &panic("8:5", ": money is lost", 2)));
        }
        let without_detail = "crash: panic at a.rs assertion `left == right` failed";
        assert!(is_expected(without_detail, &panic("9:5", ": a cosmetic bug", 2)));
    }

    #[test]
    fn a_known_error_of_a_check_hides_no_other_one() {
        let audit = |error: &str| {
            let finding = Finding::new("it fails").with_output(vec![error.to_owned()]);
            failing(Verdict::Safety, Finding { invariant: Some("audit".to_owned()), ..finding })
        };
        let known = expect(&audit("order 17 is stuck")).verdict;
        assert_eq!(known, "safety: audit; order 17 is stuck");
        assert!(is_expected(&known, &audit("order 4 is stuck")));
        assert!(!is_expected(&known, &audit("order 17 is paid twice")));
        assert!(is_expected("safety: audit", &audit("order 17 is paid twice")));
        assert!(!is_expected("safety: audit, set", &audit("order 17 is stuck")));
    }
}
