//! Known failures: plans that are kept while their bug is open.
//!
//! Such a plan names its failure in `expect`, and must keep failing in that way. It changes the
//! verdict of no other run.

use std::collections::BTreeSet;
use std::path::Path;

use crate::plan::{Expect, Plan};
use crate::report::{Report, Verdict};

/// The folder of known failures, in that of the regression plans.
pub(crate) const FOLDER: &str = "open";

/// How the explanation begins if a plan does not fail as it says.
pub(crate) const OUTDATED: &str = "a known failure is outdated";

/// What separates the verdict from the findings in `expect`.
const SEPARATOR: &str = ": ";

/// The most words that stand for a finding without a check.
const WORDS_MAX: usize = 8;

/// True if `plan`, which was found in `folder`, is a known failure.
pub(crate) fn is_known(folder: &Path, file: &Path, plan: &impl Plan) -> bool {
    file.starts_with(folder.join(FOLDER))
        || plan.header().expect.is_some_and(|expect| expect.verdict.contains(SEPARATOR))
}

/// The `expect` of a known failure: the verdict, the first finding, and all violated checks. It
/// has nothing that changes with timing.
pub(crate) fn expect(report: &Report) -> Expect {
    let mut findings = BTreeSet::new();
    for (at, paragraph) in report.explanation.split("\n\n").enumerate() {
        let line = paragraph.lines().next().unwrap_or_default();
        let check = line.strip_prefix('[').and_then(|rest| rest.split_once("] "));
        let is_check = |check: &&str| report.violated.values().any(|name| check.starts_with(name));
        let check = check.map(|(check, _)| check).filter(is_check).map(str::to_owned);
        findings.extend(check.or_else(|| (at == 0).then(|| first_words(line))));
    }
    let findings = Vec::from_iter(findings).join(", ");
    Expect { verdict: format!("{}{SEPARATOR}{findings}", report.verdict.name()), digest: None }
}

/// The start of `line` without names, counts, times and line numbers.
fn first_words(line: &str) -> String {
    let clause = if line.starts_with("panic") { None } else { line.split_once(SEPARATOR) };
    let words = clause.map_or(line, |(clause, _)| clause).split([' ', ':', ',']);
    let words = words.filter(|word| !word.is_empty() && !word.contains(char::is_numeric));
    words.take(WORDS_MAX).collect::<Vec<_>>().join(" ")
}

/// The `report` of a known failure, inverted: it is ok if the run failed as `plan` says.
pub(crate) fn check(plan: &impl Plan, report: Report) -> Report {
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
        _ if expected == found => {
            let ok = Report::broken(Verdict::Ok, String::new());
            return Report { digest: report.digest, simulated_ms: report.simulated_ms, ..ok };
        }
        Verdict::Safety | Verdict::Liveness | Verdict::Crash => (
            report.verdict,
            format!(
                "the plan fails in another way. It expects {expected:?}, and got {found:?}.\n{}",
                report.explanation
            ),
        ),
    };
    Report { verdict, explanation: format!("{OUTDATED}: {why}"), ..report }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_named_without_what_timing_changes() {
        for (explanation, expected) in [
            ("[b/x] n1 at 3.5s\n  #1\n\n[a] late\n\n[b/x] n2\n\n[12:00] a log", "crash: a, b/x"),
            ("node n3 is not ready: 503\n\n[a] late", "crash: a, node is not ready"),
            ("panic at src/db.rs:10:5: no row 17", "crash: panic at src/db.rs no row"),
            ("the run died by signal 11", "crash: the run died by signal"),
        ] {
            let mut report = Report::broken(Verdict::Crash, explanation.to_owned());
            report.violated = [(1, "a".to_owned()), (2, "b".to_owned())].into();
            assert_eq!(expect(&report).verdict, expected);
        }
    }
}
