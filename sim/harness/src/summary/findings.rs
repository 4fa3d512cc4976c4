//! The failures of a sweep, grouped by what is wrong, for people and for programs.
//!
//! One bug can violate several invariants, and other ones in each run. So runs are in one group if
//! they share the [symptom](Symptom) of a finding, directly or through other runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use super::tolerated::Tolerated;
use crate::plan::Plan;
use crate::report::symptom::Symptom;
use crate::report::{Finding, Report};
use crate::text::shorten;

/// If a check fails with more errors than this, they hold names or data, and make one group.
const ERRORS_MAX: usize = 8;

/// A run that failed.
#[derive(Clone, Debug)]
pub struct FailedRun {
    /// The seed, or the file of the plan.
    pub run: String,
    /// The file of its plan.
    pub plan: PathBuf,
    /// The command that runs it again.
    pub again: String,
    /// What came of it.
    pub report: Report,
    /// What came of its minimized plan, if there is one. The run stays in its group, whichever
    /// invariants that plan violates.
    pub(crate) minimal: Option<Minimal>,
}

/// The run of a minimized plan.
#[derive(Clone, Debug)]
pub(crate) struct Minimal {
    pub(crate) report: Report,
    /// The kinds of faults and requests that the plan has.
    pub(crate) needs: String,
}

impl FailedRun {
    /// The kinds of faults and requests in `plan`.
    pub fn kinds_in(plan: &impl Plan) -> String {
        let faults: BTreeSet<String> = plan
            .faults()
            .iter()
            .chain(&plan.outages())
            .map(|fault| fault.what.name().to_owned())
            .collect();
        let requests: BTreeSet<String> = plan.operations().into_iter().map(|op| op.1).collect();
        faults.into_iter().chain(requests).collect::<Vec<_>>().join(" + ")
    }

    /// The report that explains the failure best.
    fn shown(&self) -> &Report {
        self.minimal.as_ref().map_or(&self.report, |minimal| &minimal.report)
    }

    /// Its findings and the evidence of the machines, in words.
    fn explanation(&self) -> String {
        self.shown().with_evidence(&self.shown().explanation())
    }

    /// What is wrong: the verdict, the invariants or else the first words, and what it needs.
    pub fn fingerprint(&self) -> String {
        let names: Vec<&str> = self.report.violated.values().map(String::as_str).collect();
        let what = if names.is_empty() {
            self.shown().explanation().split_whitespace().take(4).collect::<Vec<_>>().join(" ")
        } else {
            names.join(", ")
        };
        format!("{}: {what}{}", self.report.verdict.name(), self.needs())
    }

    /// The fingerprint, with the error that the program has printed.
    pub(crate) fn title(&self) -> String {
        let lead = self.shown().findings().first().filter(|lead| lead.location.is_none());
        let Some((lead, error)) = lead.and_then(|lead| Some((lead, lead.error.as_ref()?))) else {
            return self.fingerprint();
        };
        if !self.report.violated.is_empty() {
            return format!("{}: {}", self.fingerprint(), shorten(error, 120));
        }
        let (verdict, end) = (self.report.verdict.name(), crate::page::split(&lead.text).0);
        let needs = self.needs();
        let error = shorten(&error.replace('`', "'"), 160);
        format!("{verdict}: {}, after `{error}`{needs}", end.trim_end_matches('.'))
    }

    /// The end of a title that says what the minimized plan has; empty if nothing.
    fn needs(&self) -> String {
        match &self.minimal {
            Some(Minimal { needs, .. }) if !needs.is_empty() => format!(", needs {needs}"),
            Some(_) | None => String::new(),
        }
    }

    /// The findings that it may share with other runs of the same bug. All that follows a panic
    /// says nothing.
    fn telling_findings(&self) -> Vec<&Finding> {
        let all = self.report.findings();
        let has_panicked = all.first().is_some_and(|lead| lead.location.is_some());
        if has_panicked || self.report.violated.is_empty() {
            return Vec::from_iter(all.first());
        }
        all.iter().filter(|finding| finding.invariant.is_some()).collect()
    }
}

/// What a sweep has to tell the system that started it.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The runs that failed.
    pub failed: Vec<FailedRun>,
    /// The others, with their times.
    pub passed: BTreeMap<String, Duration>,
    /// What identifies all runs.
    pub digest: String,
}

impl Findings {
    /// The failures that most likely show one bug, as places in [`failed`](Self::failed). The first
    /// of a group stands for it.
    pub fn groups(&self) -> Vec<Vec<usize>> {
        let mut groups: Vec<(BTreeSet<Symptom>, Vec<usize>)> = Vec::new();
        for (place, mut symptoms) in self.symptoms().into_iter().enumerate() {
            let mut places = vec![place];
            let own = symptoms.clone();
            for (known, runs) in groups.extract_if(.., |(known, _)| !known.is_disjoint(&own)) {
                symptoms.extend(known);
                places.extend(runs);
            }
            places.sort_unstable();
            groups.push((symptoms, places));
        }
        let mut groups: Vec<Vec<usize>> = groups.into_iter().map(|(_, places)| places).collect();
        groups.sort_by_cached_key(|places| self.failed[places[0]].fingerprint());
        groups
    }

    /// The symptoms of each failed run.
    fn symptoms(&self) -> Vec<BTreeSet<Symptom>> {
        let mut of_invariants: BTreeMap<&String, BTreeSet<Symptom>> = BTreeMap::new();
        for finding in self.failed.iter().flat_map(FailedRun::telling_findings) {
            if let Some(invariant) = &finding.invariant {
                of_invariants
                    .entry(invariant)
                    .or_default()
                    .insert(finding.symptom().of_any_check());
            }
        }
        let symptom = |finding: &Finding| match &finding.invariant {
            Some(name) if of_invariants[name].len() > ERRORS_MAX => Symptom::of_invariant(name),
            Some(_) | None => finding.symptom().of_any_check(),
        };
        let mut all = Vec::new();
        for run in &self.failed {
            let mut own = BTreeSet::from_iter(run.telling_findings().into_iter().map(symptom));
            if own.is_empty() {
                own.extend(run.report.violated.values().map(|name| Symptom::of_invariant(name)));
            }
            all.push(own);
        }
        all
    }

    /// The runs of each of the [groups](Self::groups).
    pub(crate) fn grouped(&self) -> impl Iterator<Item = Vec<&FailedRun>> {
        let runs = |places: Vec<usize>| places.into_iter().map(|at| &self.failed[at]).collect();
        self.groups().into_iter().map(runs)
    }

    /// For other programs.
    pub fn json(&self) -> String {
        format!("{:#}\n", self.value())
    }

    /// What [`json`](Self::json) prints.
    pub(crate) fn value(&self) -> serde_json::Value {
        let group = |findings: Vec<&FailedRun>| {
            let runs: Vec<_> = findings
                .iter()
                .map(|finding| json!({ "run": finding.run, "again": finding.again }))
                .collect();
            let first = &findings[0].report;
            let violated: BTreeMap<_, _> =
                findings.iter().flat_map(|f| &f.report.violated).collect();
            json!({
                "fingerprint": findings[0].fingerprint(),
                "verdict": first.verdict.name(),
                "points": violated.keys().collect::<Vec<_>>(),
                "invariants": violated.values().collect::<Vec<_>>(),
                "explanation": findings[0].explanation(),
                "findings": findings[0].shown().findings(),
                "runs": runs,
            })
        };
        let groups: Vec<_> = self.grouped().map(group).collect();
        json!({
                    "passed": self.passed.len(),
                    "failed": self.failed.len(),
                    "digest": self.digest,
                    "groups": groups,
        })
    }

    /// For systems that show tests: `JUnit` XML, with a test for each run.
    pub fn junit(&self) -> String {
        self.junit_with(&Tolerated::new(&[]), &[])
    }

    /// A run with a `known` failure is a skipped test. So is each name in `left_out`, which comes
    /// with its reason.
    pub(crate) fn junit_with(
        &self,
        known: &Tolerated<'_>,
        left_out: &[(String, String)],
    ) -> String {
        let known =
            known.runs().map(|one| (one.run.clone(), format!("known failure: {}", one.title())));
        let skipped = Vec::from_iter(known.chain(left_out.iter().cloned()));
        let (all, failed) =
            (skipped.len() + self.passed.len() + self.failed.len(), self.failed.len());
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
                escape(&finding.explanation()),
                escape(&finding.again),
            );
        }
        for (run, why) in &skipped {
            let _infallible = writeln!(
                text,
                "<testcase classname=\"sim\" name=\"{}\">\n\
                 <skipped message=\"{}\"/>\n</testcase>",
                escape(run),
                escape(why)
            );
        }
        text + "</testsuite>\n</testsuites>\n"
    }

    /// For the page of a CI run: Markdown, with a section for each group.
    pub fn markdown(&self) -> String {
        self.markdown_with(&Tolerated::new(&[]))
    }

    pub(crate) fn markdown_with(&self, known: &Tolerated<'_>) -> String {
        let (failed, tolerated) = (self.failed.len(), known.runs().count());
        let all = self.passed.len() + failed + tolerated;
        let mut text = match (failed, tolerated) {
            (0, 0) => return format!("**All {all} simulated runs passed.**\n"),
            (0, _) => format!("**{} of {all} simulated runs passed.**\n", self.passed.len()),
            _ => format!("**{failed} of {all} simulated runs failed.**\n"),
        };
        if tolerated > 0 {
            text += &format!(
                "\nKnown failures:\n\n{}\n",
                block(&Vec::from_iter(known.lines()).join("\n"))
            );
        }
        for findings in self.grouped() {
            let first = findings[0];
            let title = span(&first.title());
            let plan = match first.plan.as_os_str().is_empty() {
                true => String::new(),
                false => format!(", or with its plan {}", span(&first.plan.to_string_lossy())),
            };
            let more = match findings.len() {
                1 => String::new(),
                all => format!(" ({all} runs)"),
            };
            let _infallible = write!(
                text,
                "\n### {title}{more}\n\n{}\n\nRun it again at this commit{plan}:\n\n{}\n",
                block(&first.explanation()),
                block(&first.again),
            );
        }
        text
    }
}

/// `text` as code within a line of Markdown. Outside of code, even a bare URL becomes a link.
pub(crate) fn span(text: &str) -> String {
    format!("`{}`", text.replace('`', "'").replace(char::is_control, " "))
}

/// `text` as a block of code, with a fence that it cannot end.
pub(crate) fn block(text: &str) -> String {
    let fence = "`".repeat(text.split(|c| c != '`').map(str::len).fold(2, usize::max) + 1);
    format!("{fence}\n{text}\n{fence}")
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
    use crate::report::Verdict;

    fn name(point: u8) -> &'static str {
        ["lost-write", "", "convergence", "resurrection", "", "stale-read"][usize::from(point) - 1]
    }

    fn panic(at: &str, message: &str) -> Option<Finding> {
        Some(Finding::panic(at.parse().ok(), message))
    }

    fn finding(run: &str, points: &[u8], lead: Option<Finding>) -> FailedRun {
        FailedRun {
            run: run.to_owned(),
            plan: PathBuf::from(format!("{run}.json")),
            again: format!("cargo sim replay {run}"),
            report: Report {
                violated: points.iter().map(|point| (*point, name(*point).to_owned())).collect(),
                findings: Vec::from_iter(lead),
                ..Report::new(Verdict::Safety)
            },
            minimal: None,
        }
    }

    fn findings() -> Findings {
        Findings {
            failed: vec![
                finding(
                    "7",
                    &[1, 6],
                    Some(Finding::of_check("lost-write", "key b/k0: <lost> & \"gone\"")),
                ),
                finding("9", &[1, 6], Some(Finding::of_check("lost-write", "key b/k3: lost"))),
                finding("12", &[], panic("node/src/node.rs:3:1", "\u{1b}planted")),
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
        assert_eq!(read["groups"][0]["runs"].as_array().map(Vec::len), Some(2));
        assert_eq!(read["groups"][0]["points"], json!([1, 6]));
    }

    #[test]
    fn one_bug_makes_one_group() {
        let mut failed = vec![
            finding("0", &[1], None),
            finding("1", &[3], None),
            finding("2", &[6], None),
            finding("3", &[1, 6], None),
            finding("4", &[], panic("a.rs:3:1", "key 7")),
            finding("5", &[1], panic("a.rs:3:1", "other words")),
            finding("6", &[], panic("a.rs:4:1", "key 7")),
            finding("7", &[], Some(Finding::new("node n1 is not ready"))),
            finding("8", &[], Some(Finding::new("node n2 is not ready"))),
        ];
        let report = Report::broken(Verdict::Crash, "it fails otherwise".to_owned());
        failed[0].minimal = Some(Minimal { report, needs: "crash + put".to_owned() });
        let mut groups = Findings { failed, ..Findings::default() }.groups();
        groups.sort();
        assert_eq!(groups, [vec![0, 2, 3], vec![1], vec![4, 5], vec![6], vec![7, 8]]);
    }

    #[test]
    fn errors_of_a_script_make_groups_unless_they_hold_names() {
        let groups = |errors: &[String]| {
            let mut failed = Vec::new();
            for error in errors {
                let mut run = finding("0", &[1], None);
                let lead = Finding::new("it fails").with_output(vec![error.clone()]);
                run.report.set_findings(vec![Finding { invariant: Some(name(1).into()), ..lead }]);
                failed.push(run);
            }
            Findings { failed, ..Findings::default() }.groups().len()
        };
        let counts = [2, 4, 1, 5].map(|got| format!("expected 3 mails, got {got}"));
        assert_eq!(groups(&counts), 2);
        let names = Vec::from_iter(('a'..='z').map(|name| format!("{name} has no mail")));
        assert_eq!([groups(&names[..ERRORS_MAX]), groups(&names[..=ERRORS_MAX])], [ERRORS_MAX, 1]);
    }
}
