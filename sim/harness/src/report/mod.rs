//! The result of one run: small, plain data that a child process hands to the sweep.

pub(crate) mod damage;
pub(crate) mod finding;
pub(crate) mod recording;
pub(crate) mod steps;
pub(crate) mod symptom;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::finding::{Finding, Location};
use self::symptom::Symptom;
use crate::host::inputs::Inputs;
use crate::program_output::pattern;

/// How the events begin that count the faults of a plan that did not begin: `KIND:REASON` follows.
pub(crate) const NOT_INJECTED: &str = "not_injected:";

/// How the name of an event begins if it counts steps of plans that could not apply.
pub(crate) const SKIPPED: &str = "skipped_";

/// How the events begin that add to the catalog during a run. The name of an invariant follows the
/// first, and an event without which a sweep fails follows the second.
pub(crate) const INVARIANT: &str = "invariant:";
pub(crate) const REQUIRED: &str = "required:";

/// The event that counts the steps for which the log of a trial had no room.
pub(crate) const STEPS_DROPPED: &str = "steps_dropped";

/// The result of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The verdict.
    pub verdict: Verdict,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) findings: Vec<Finding>,
    /// What further runs of the same plan have shown, a paragraph each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) remarks: Vec<String>,
    /// True if shrinking cannot help: the run does not repeat, or its plan was kept for a purpose.
    #[serde(default, skip_serializing_if = "crate::plan::is_default")]
    pub(crate) stays_whole: bool,
    /// The names of the invariants that were violated, by their numbers.
    pub violated: BTreeMap<u8, String>,
    /// The digest of the trace; empty if the run did not end.
    pub digest: String,
    /// The simulated time.
    pub simulated_ms: u64,
    /// The real time.
    pub real_ms: u64,
    /// The time for which the run's process used a processor.
    pub cpu_ms: u64,
    /// How often each kind of fault began.
    pub faults: BTreeMap<String, u64>,
    /// How often each typed event happened. [`Report::count`] adds the cases of checks.
    pub events: BTreeMap<String, u64>,
    /// The outcomes of requests, by what they asked.
    pub requests: BTreeMap<String, Outcomes>,
    /// The mutants that the run came to, if it noted them.
    pub mutants: BTreeSet<String>,
    /// What the system measures, for its [`Figures`](crate::sweep::Figures).
    pub figures: serde_json::Value,
    /// The real files that its guests have read.
    #[serde(default, skip_serializing_if = "crate::plan::is_default")]
    pub(crate) inputs: Inputs,
    /// What the machines show of the cause of a failure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) evidence: Vec<Excerpt>,
    /// When each aimed fault began, in the plan's milliseconds, by its id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) aimed_ms: Vec<(u32, u64)>,
    /// The same for the operations of a run that has failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) called_ms: Vec<(u32, u64)>,
    /// When the plan's times began; `None`: they never did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) start_ns: Option<u64>,
    /// In a trial: one step of each shape since its last fault began.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) steps: Vec<crate::report::steps::Taken>,
    #[serde(default, skip_serializing_if = "crate::plan::is_default")]
    pub(crate) tests: steps::TestResult,
    /// Of a probe: the hash of the disk and the acks that its fault has left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) state: Option<u64>,
    /// The first finding, if that is about the files of a command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) damage: Option<damage::Damage>,
}

/// Lines from a machine: its lost writes, its output, or a log file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Excerpt {
    pub(crate) title: String,
    pub(crate) lines: Vec<String>,
    pub(crate) kind: ExcerptKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ExcerptKind {
    /// A loss that took the value of a write that the violation names.
    BlamedLoss,
    /// What has happened to data or to connections.
    History,
    /// The end of some output, whose last lines matter most.
    Tail,
    /// The stacks of a machine.
    Threads,
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Every check passed.
    Ok,
    /// A wrong answer was given, or wrong data kept.
    Safety,
    /// Something that must happen did not happen in time.
    Liveness,
    /// A panic, a signal, or a run that did not end.
    Crash,
    /// The harness is wrong, or is the wrong build.
    Harness,
}

/// The outcomes of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcomes {
    /// Answered as asked.
    pub ok: u64,
    /// Refused, surely without effect.
    pub refused: u64,
    /// Requests whose effect is unknown.
    pub unknown: u64,
}

impl Verdict {
    /// All of them, best first.
    pub const ALL: [Verdict; 5] =
        [Verdict::Ok, Verdict::Safety, Verdict::Liveness, Verdict::Crash, Verdict::Harness];

    /// The name in reports and plans.
    pub const fn name(self) -> &'static str {
        match self {
            Verdict::Ok => "ok",
            Verdict::Safety => "safety",
            Verdict::Liveness => "liveness",
            Verdict::Crash => "crash",
            Verdict::Harness => "harness",
        }
    }

    /// The exit code that says it.
    pub const fn exit_code(self) -> u8 {
        match self {
            Verdict::Ok => 0,
            Verdict::Safety => 1,
            Verdict::Liveness => 2,
            Verdict::Crash => 3,
            Verdict::Harness => 4,
        }
    }
}

impl Report {
    /// The report of a run that did not end, with one finding that says `why`.
    pub fn broken(verdict: Verdict, why: String) -> Self {
        Self { findings: vec![Finding::new(why)], ..Self::new(verdict) }
    }

    /// A report with only a verdict.
    pub fn new(verdict: Verdict) -> Self {
        Self {
            verdict,
            findings: Vec::new(),
            remarks: Vec::new(),
            stays_whole: false,
            violated: BTreeMap::new(),
            digest: String::new(),
            simulated_ms: 0,
            real_ms: 0,
            cpu_ms: 0,
            faults: BTreeMap::new(),
            events: BTreeMap::new(),
            requests: BTreeMap::new(),
            mutants: BTreeSet::new(),
            figures: serde_json::Value::Null,
            inputs: Inputs::default(),
            evidence: Vec::new(),
            aimed_ms: Vec::new(),
            called_ms: Vec::new(),
            start_ns: None,
            steps: Vec::new(),
            tests: steps::TestResult::default(),
            state: None,
            damage: None,
        }
    }

    /// All that is wrong. The first one explains the verdict.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Replaces the findings.
    pub fn set_findings(&mut self, findings: Vec<Finding>) {
        self.findings = findings;
    }

    /// Puts `finding` before all others, with its `verdict`.
    pub(crate) fn lead_with(&mut self, verdict: Verdict, finding: Finding) {
        self.verdict = verdict;
        self.findings.insert(0, finding);
    }

    /// The findings in words, one paragraph each. Empty if all is well.
    pub fn explanation(&self) -> String {
        let mut paragraphs = Vec::from_iter(self.findings.iter().map(Finding::to_string));
        paragraphs.extend_from_slice(&self.remarks);
        paragraphs.join("\n\n")
    }

    /// Counts cases of `check`: checked ones, or those that are exempt for a reason.
    pub fn count(&mut self, check: &str, exemption: Option<&str>, cases: u64) {
        *self.events.entry(Self::case_event(check, exemption)).or_default() += cases;
    }

    /// The name under which such cases are counted.
    pub(crate) fn case_event(check: &str, exemption: Option<&str>) -> String {
        match exemption {
            None => format!("checked:{check}"),
            Some(reason) => format!("exempt:{check}:{reason}"),
        }
    }

    /// The evidence that `text` does not have already.
    pub(crate) fn evidence_beside<'a>(
        &'a self,
        text: &'a str,
    ) -> impl Iterator<Item = &'a Excerpt> {
        // A program may have repeated its last lines since, with other times.
        let start = |line| pattern(line).into_iter().take(12).collect::<Vec<_>>();
        let shown: Vec<_> =
            text.lines().filter(|line| line.starts_with("    ")).map(start).collect();
        self.evidence.iter().filter(move |excerpt| {
            !excerpt.lines.iter().rev().take(3).all(|line| shown.contains(&start(line)))
        })
    }

    /// `text`, and then that evidence.
    pub(crate) fn with_evidence(&self, text: &str) -> String {
        let paragraph = |Excerpt { title, lines, .. }: &Excerpt| {
            format!("\n\n{title}:\n    {}", lines.join("\n    "))
        };
        text.to_owned() + &self.evidence_beside(text).map(paragraph).collect::<String>()
    }

    /// What two failures must have in common to be the same.
    pub(crate) fn symptom(&self) -> (Verdict, Option<Symptom>) {
        (self.verdict, self.findings.first().map(Finding::symptom))
    }

    /// True if it has the symptom of `other`, and a lost write is to blame in both or in neither.
    /// A loss may only seem to fit, so it is also enough that the same requests go wrong.
    pub(crate) fn fails_like(&self, other: &Self) -> bool {
        let has_loss =
            |one: &Self| one.evidence.iter().any(|excerpt| excerpt.kind == ExcerptKind::BlamedLoss);
        let has_same_requests =
            !self.named_requests().is_empty() && self.named_requests() == other.named_requests();
        self.symptom() == other.symptom()
            && (has_loss(self) == has_loss(other) || has_same_requests)
    }

    /// The ids of the operations that its findings name.
    pub(crate) fn named_requests(&self) -> Vec<u32> {
        self.findings.iter().flat_map(|finding| finding.requests.clone()).collect()
    }

    /// A summary in one line.
    pub fn line(&self) -> String {
        let digest = if self.digest.is_empty() { "none" } else { &self.digest };
        format!(
            "{}: {:.1} s simulated in {:.2} s, digest {digest}",
            self.verdict.name(),
            self.simulated_ms as f64 / 1e3,
            self.real_ms as f64 / 1e3,
        )
    }
}

impl Outcomes {
    /// The number of all requests.
    pub const fn total(&self) -> u64 {
        self.ok + self.refused + self.unknown
    }

    /// Adds the counts of `other`.
    pub fn add(&mut self, other: Outcomes) {
        self.ok += other.ok;
        self.refused += other.refused;
        self.unknown += other.unknown;
    }
}
