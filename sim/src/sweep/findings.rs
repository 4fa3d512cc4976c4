//! The failures of a sweep, grouped by what is wrong, for people and for programs.
//!
//! Two runs have the same *fingerprint* if the same points of the oracle accuse them, and their
//! [minimal](crate::shrink) plans have the same kinds of faults and requests. Then they most likely
//! show one bug.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use crate::oracle;
use crate::plan::{Action, Plan};
use crate::report::Report;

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
    /// What is wrong: the verdict, the points of the oracle or the first words, and the kinds of
    /// faults and requests that it takes.
    pub fn fingerprint(&self) -> String {
        let points: Vec<String> = self.report.points.iter().map(u8::to_string).collect();
        self.describe(format!("point {}", points.join(", ")))
    }

    /// The fingerprint for people: invariants have their names.
    pub(crate) fn title(&self) -> String {
        let names: Vec<&str> = self.report.points.iter().copied().map(oracle::name).collect();
        self.describe(names.join(", "))
    }

    fn describe(&self, invariants: String) -> String {
        let Report { verdict, points, explanation, .. } = &self.report;
        let what = if points.is_empty() {
            explanation.split_whitespace().take(4).collect::<Vec<_>>().join(" ")
        } else {
            invariants
        };
        let shape = self.minimal.as_ref().map(|plan| format!(", needs {}", shape(plan)));
        format!("{}: {what}{}", verdict.name(), shape.unwrap_or_default())
    }
}

/// The kinds of faults and requests in `plan`.
fn shape(plan: &Plan) -> String {
    let faults: BTreeSet<&str> = plan.faults.iter().map(|fault| fault.what.name()).collect();
    let requests: BTreeSet<&str> = plan
        .operations
        .iter()
        .map(|op| if op.is_renewal() { "patch" } else { name(&op.action) })
        .collect();
    let kinds: Vec<&str> = faults.into_iter().chain(requests).collect();
    kinds.join(" + ")
}

const fn name(action: &Action) -> &'static str {
    match action {
        Action::Get => "get",
        Action::List { .. } | Action::ListBucket { .. } => "list",
        Action::Delete { .. } => "delete",
        Action::Put { .. } | Action::Brim { .. } => "put",
        Action::Update { .. } => "update",
        Action::Ask => "ask",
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
    /// The failures by their fingerprints.
    pub fn groups(&self) -> BTreeMap<String, Vec<&Finding>> {
        let mut groups: BTreeMap<String, Vec<&Finding>> = BTreeMap::new();
        for finding in &self.failed {
            groups.entry(finding.fingerprint()).or_default().push(finding);
        }
        groups
    }

    /// For other programs.
    pub fn json(&self) -> String {
        format!("{:#}\n", self.value())
    }

    /// What [`json`](Self::json) prints.
    pub(crate) fn value(&self) -> serde_json::Value {
        let group = |(fingerprint, findings): (String, Vec<&Finding>)| {
            let runs: Vec<_> = findings
                .iter()
                .map(|finding| json!({ "run": finding.run, "again": finding.again }))
                .collect();
            let first = &findings[0].report;
            json!({
                "fingerprint": fingerprint,
                "verdict": first.verdict.name(),
                "points": first.points,
                "invariants": first.points.iter().copied().map(oracle::name).collect::<Vec<_>>(),
                "explanation": first.explanation,
                "runs": runs,
            })
        };
        let groups: Vec<_> = self.groups().into_iter().map(group).collect();
        json!({
                    "passed": self.passed.len(),
                    "failed": self.failed.len(),
                    "digest": self.digest,
                    "groups": groups,
        })
    }

    /// For systems that show tests: `JUnit` XML, with a test for each run.
    pub fn junit(&self) -> String {
        let (all, failed) = (self.passed.len() + self.failed.len(), self.failed.len());
        let mut text = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
             <testsuites>\n<testsuite name=\"starling-sim\" tests=\"{all}\" failures=\"{failed}\">\n"
        );
        for (run, time) in &self.passed {
            let (run, seconds) = (escape(run), time.as_secs_f64());
            let _infallible = writeln!(
                text,
                "<testcase classname=\"sim\" name=\"{run}\" time=\"{seconds:.2}\"/>"
            );
        }
        for finding in &self.failed {
            let _infallible = writeln!(
                text,
                "<testcase classname=\"sim\" name=\"{}\" time=\"{:.2}\">\n\
                 <failure message=\"{}\">{}\n\nagain: {}</failure>\n</testcase>",
                escape(&finding.run),
                finding.report.real_ms as f64 / 1e3,
                escape(&finding.fingerprint()),
                escape(&finding.report.explanation),
                escape(&finding.again),
            );
        }
        text + "</testsuite>\n</testsuites>\n"
    }

    /// For the page of a CI run: Markdown, with a section for each group.
    pub fn markdown(&self) -> String {
        let (passed, failed) = (self.passed.len(), self.failed.len());
        if failed == 0 {
            return format!("**All {passed} simulated runs passed.**\n");
        }
        let mut text = format!("**{failed} of {} simulated runs failed.**\n", passed + failed);
        for findings in self.groups().into_values() {
            let first = findings[0];
            let title = first.title();
            let plan = first.plan.display();
            let more = match findings.len() {
                1 => String::new(),
                all => format!(" ({all} runs)"),
            };
            let _infallible = write!(
                text,
                "\n### {title}{more}\n\n```\n{}\n```\n\nRun it again at this commit, or with its plan `{plan}`:\n\n```\n{}\n```\n",
                first.report.explanation.replace("```", "'''"),
                first.again,
            );
        }
        text
    }
}

/// `text` inside of XML. Characters that XML has not become question marks.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\n' | '\t' => escaped.push(character),
            '\u{0}'..='\u{1f}' | '\u{fffe}' | '\u{ffff}' => escaped.push('?'),
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan;
    use crate::report::Verdict;

    fn findings() -> Findings {
        let finding = |run: &str, points: &[u8], explanation: &str| Finding {
            run: run.to_owned(),
            plan: PathBuf::from(format!("{run}.json")),
            again: format!("cargo sim replay {run}"),
            report: Report {
                points: points.to_vec(),
                ..Report::broken(Verdict::Safety, explanation.to_owned())
            },
            minimal: None,
        };
        Findings {
            failed: vec![
                finding("7", &[1, 6], "[point 1] key b/k0: <lost> & \"gone\""),
                finding("9", &[1, 6], "[point 1] key b/k3: lost"),
                finding("12", &[], "panic at node/src/node.rs:3:1: \u{1b}planted"),
            ],
            passed: BTreeMap::from([("8".to_owned(), Duration::from_millis(120))]),
            digest: "00ff".to_owned(),
        }
    }

    #[test]
    fn summary_groups_what_fails_alike() {
        insta::assert_snapshot!(findings().markdown());
        let nothing = Findings { failed: Vec::new(), ..findings() };
        assert_eq!(nothing.markdown(), "**All 1 simulated runs passed.**\n");
    }

    #[test]
    fn tests_are_valid_xml() {
        insta::assert_snapshot!(findings().junit());
    }

    #[test]
    fn programs_read_the_groups() {
        let read: serde_json::Value = serde_json::from_str(&findings().json()).unwrap();
        assert_eq!(read["groups"][1]["runs"].as_array().map(Vec::len), Some(2));
        assert_eq!(read["groups"][1]["points"], json!([1, 6]));
    }

    #[test]
    fn fingerprint_names_what_a_minimal_plan_needs() {
        let deletes = |plan: &Plan| {
            plan.operations.iter().any(|op| matches!(op.action, Action::Delete { .. }))
        };
        let mut plan = (1..).map(plan::draw).find(deletes).unwrap();
        plan.faults.clear();
        plan.operations.retain(|op| matches!(op.action, Action::Get | Action::Delete { .. }));
        let finding = Finding { minimal: Some(plan), ..findings().failed.remove(0) };
        assert_eq!(finding.fingerprint(), "safety: point 1, 6, needs delete + get");
    }
}
