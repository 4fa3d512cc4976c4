//! The clock of a run of one protocol, its trace, and the results of its checks.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use starling::domain::hash::WordHash;
use starling::runtime::time::Instant;
use starling_harness::page::TraceLine;
use starling_harness::report::{Report, Verdict};

use crate::oracle::{Check, Invariant};

/// No protocol takes a million steps within a second.
const NO_SPIN: Check = Check::safety(Invariant::Bounds, "no-spin");
const STEPS_PER_SECOND_MAX: u64 = 1_000_000;

/// A failure shows so many lines of its topic, and as many general ones.
const SHOWN_MAX: usize = 7;

/// What a line or a check is about. A failure shows the lines of its topic, and the general ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Topic {
    General,
    /// What the first member believes of the second.
    Belief(usize, usize),
    /// The hints for a member.
    Owner(usize),
    Partition(u32),
}

pub(super) struct Line {
    pub(super) at: Instant,
    topic: Topic,
    pub(super) text: String,
}

#[derive(Default)]
pub(super) struct Journal {
    now: Instant,
    /// The steps since `counted_from`.
    steps: u64,
    counted_from: Instant,
    digest: WordHash,
    /// The first one describes the cluster.
    lines: Vec<Line>,
    episodes: BTreeMap<String, u64>,
    cases: BTreeMap<Check, u64>,
    /// The cases that were not checked, by the names of their exemptions.
    exempt: BTreeMap<(Check, &'static str), u64>,
    /// The first check that failed.
    failure: Option<(Check, Line)>,
    /// True until the next check after that one.
    has_just_failed: bool,
    /// What its story says after the lines of the trace.
    proof: Vec<String>,
}

impl Journal {
    pub(super) const fn now(&self) -> Instant {
        self.now
    }

    /// Counts a step, which happens `at` this time or is overdue.
    pub(super) fn advance(&mut self, at: Instant) {
        self.now = self.now.max(at);
        self.digest = self.digest.with(self.now.as_nanos());
        if self.now.since(self.counted_from) > Duration::from_secs(1) {
            (self.steps, self.counted_from) = (0, self.now);
        }
        self.steps += 1;
        if self.steps > STEPS_PER_SECOND_MAX {
            self.check(NO_SPIN, Topic::General, false, || "a second takes a million steps".into());
        }
    }

    pub(super) fn begin(&mut self, number: u64, kind: &str) {
        *self.episodes.entry(kind.to_owned()).or_default() += 1;
        self.say(format!("episode {number}: {kind}"));
    }

    /// Adds a general line to the trace.
    pub(super) fn say(&mut self, text: String) {
        self.note(Topic::General, text);
    }

    pub(super) fn note(&mut self, topic: Topic, text: String) {
        if !self.has_failed() {
            self.digest = self.digest.with_bytes(text.as_bytes());
            self.lines.push(Line { at: self.now, topic, text });
        }
    }

    /// Counts a case of `check`. Unless it `holds`, the run fails and says `why`.
    pub(super) fn check(
        &mut self,
        check: Check,
        topic: Topic,
        holds: bool,
        why: impl FnOnce() -> String,
    ) {
        self.has_just_failed = !holds && !self.has_failed();
        if self.has_failed() {
            return;
        }
        *self.cases.entry(check).or_default() += 1;
        if !holds {
            self.failure = Some((check, Line { at: self.now, topic, text: why() }));
        }
    }

    /// Counts a case of `check` that the exemption called `why` covers.
    pub(super) fn exempt(&mut self, check: Check, why: &'static str) {
        *self.exempt.entry((check, why)).or_default() += 1;
    }

    /// True if the last check is the first one that has failed.
    pub(super) const fn has_just_failed(&self) -> bool {
        self.has_just_failed
    }

    pub(super) fn proof(&self) -> &[String] {
        &self.proof
    }

    /// Adds `lines` to the story of the failure.
    pub(super) fn add_proof(&mut self, lines: Vec<String>) {
        self.proof.extend(lines);
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// The whole trace.
    pub(super) fn lines(&self) -> Vec<TraceLine> {
        let line = |line: &Line| TraceLine::of_text(Some(line.at.as_nanos()), line.text.clone());
        self.lines.iter().map(line).collect()
    }

    /// The first line, and the last ones that concern the failure.
    pub(super) fn last_lines(&self) -> Vec<&Line> {
        let topic = self.failure.as_ref().map_or(Topic::General, |(_, line)| line.topic);
        let Some((first, rest)) = self.lines.split_first() else { return Vec::new() };
        // Each has its own limit, so that the faults do not push the topic out.
        let mut general_left = SHOWN_MAX;
        let mut own_left = SHOWN_MAX;
        let mut lines = Vec::new();
        for line in rest.iter().rev() {
            if line.topic == Topic::General && general_left > 0 {
                general_left -= 1;
                lines.push(line);
            } else if line.topic == topic && own_left > 0 {
                own_left -= 1;
                lines.push(line);
            }
        }
        lines.push(first);
        lines.reverse();
        lines
    }

    pub(super) fn report(&self) -> Report {
        let mut report = Report::new(Verdict::Ok);
        report.digest = format!("{:016x}", self.digest.finish());
        report.simulated_ms = self.now.as_nanos() / 1_000_000;
        report.faults.clone_from(&self.episodes);
        for (check, cases) in &self.cases {
            report.count(&check.label(), None, *cases);
        }
        for ((check, why), cases) in &self.exempt {
            report.count(&check.label(), Some(why), *cases);
        }
        if let Some((check, failure)) = &self.failure {
            report.verdict = if check.is_liveness { Verdict::Liveness } else { Verdict::Safety };
            report.violated.insert(check.invariant.number(), check.invariant.name().to_owned());
            let at = seconds(failure.at);
            let mut finding = check.finding(format!("at {at:.3}s, {}.", failure.text));
            finding.at_ns = Some(failure.at.as_nanos());
            finding.proof = self.last_lines().iter().map(ToString::to_string).collect();
            finding.proof.extend_from_slice(&self.proof);
            report.set_findings(vec![finding]);
        }
        report
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>10.3}s  {}", seconds(self.at), self.text)
    }
}

fn seconds(at: Instant) -> f64 {
    at.as_nanos() as f64 / 1e9
}
