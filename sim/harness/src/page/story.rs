//! One run in words: all that a page shows, as plain data. It goes from the process of the run to
//! the one that writes the page.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use starling_events::Packed;
use starling_events::world::{FaultBegins, FaultEnds, FaultId};

use super::causality::Causality;
use super::sequence::Sequence;
use super::{Step, seconds, split};
use crate::effect::Disturbance;
use crate::machine::{ClientNo, NodeNo};
use crate::plan::{At, Cause, Fault, Plan, Stage, in_words};
use crate::report::{Report, Verdict};

/// One run in words.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Story {
    /// The result.
    pub report: Report,
    /// The verdict in one sentence.
    pub sentence: String,
    /// The rest of the finding.
    pub details: Vec<String>,
    /// The violated invariant: its name, and what it promises if that is known.
    pub invariant: Option<String>,
    /// The lines that prove the violation.
    pub proof: Vec<String>,
    /// Further findings.
    pub findings: Vec<String>,
    /// Each fault of the plan: what it does, when it began, and its length in seconds.
    pub faults: Vec<(String, String, f64)>,
    /// The requests of the plan.
    pub requests: Vec<String>,
    /// The seed and the settings.
    pub settings: Vec<String>,
    /// The one of the timeline's keys that the failure is about.
    pub key: Option<String>,
    /// What the steps are about.
    pub about_steps: String,
    /// What led to the failure.
    pub steps: Vec<Step>,
    /// Requests that no order explains.
    pub counterexample: Vec<Interval>,
    /// What the diagram draws.
    pub timeline: Timeline,
    /// What each node believed of each other one, for a system with a failure detector.
    pub beliefs: Option<Value>,
    /// A page of the system's own, which is shown in a frame. It gets the message `{at_ms}` when
    /// the reader picks a moment.
    pub player: Option<String>,
    /// How likely the failure was at each moment, if that was measured.
    #[serde(skip)]
    pub(crate) causality: Causality,
    #[serde(default)]
    pub(crate) sequence: Sequence,
}

/// What the diagram draws.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Timeline {
    /// The names of the machines by their numbers, from the harness to the observer.
    pub(super) machines: Vec<String>,
    /// The number of nodes.
    pub(super) nodes: usize,
    /// The names by which a reader can filter events and requests.
    pub keys: Vec<String>,
    /// The groups of events that a reader can hide, at most 8.
    pub groups: Vec<String>,
    /// The whole trace, oldest event first.
    pub events: Vec<Told>,
    /// The events whose first number is one of these are about the failure.
    pub marks: Vec<u64>,
    /// The requests of clients.
    pub requests: Vec<Request>,
    /// The effects of faults.
    pub disturbances: Vec<Disturbance>,
}

/// An event of the trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// When, in simulated nanoseconds.
    #[serde(rename = "t")]
    pub at_ns: u64,
    /// The machine's number ([`Stage::machine_name`]).
    #[serde(rename = "m")]
    pub machine: u32,
    /// The kind.
    #[serde(rename = "k")]
    pub kind: String,
    /// The first number. Its meaning depends on the kind.
    pub a: u64,
    /// The second number. Its meaning depends on the kind.
    pub b: u64,
}

impl Event {
    /// Its name and numbers, to be read as a typed event.
    #[doc(hidden)]
    #[inline]
    pub fn packed(&self) -> Packed<'_> {
        Packed { name: &self.kind, numbers: [self.a, self.b] }
    }
}

/// An event with its words.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Told {
    /// The event.
    pub event: Event,
    /// What it means, without its time and its machine.
    pub words: String,
    /// Its place in [`Timeline::groups`].
    pub group: usize,
    /// Its place in [`Timeline::keys`].
    pub key: Option<u32>,
    /// True if it counts when a failing run is compared with a passing one.
    pub is_compared: bool,
}

/// One request of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// When it began, and when it was over, in nanoseconds.
    pub at_ns: (u64, u64),
    /// The client.
    pub client: ClientNo,
    /// The node that it was sent to, if that is known.
    pub node: Option<NodeNo>,
    /// Its place in [`Timeline::keys`].
    pub key: Option<u32>,
    /// True if it proves the failure.
    pub is_proof: bool,
    /// The request and its outcome.
    pub text: String,
}

/// A request of a counterexample.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interval {
    /// The client.
    pub who: String,
    /// When it began.
    pub from_ns: u64,
    /// When it ended; `None`: its outcome is unknown, so it may take effect at any later time.
    pub to_ns: Option<u64>,
    /// The request and its outcome.
    pub text: String,
    /// What the checker made of it.
    pub note: String,
    /// True for the request that fits nowhere.
    pub is_wrong: bool,
}

impl Story {
    /// The story of a run of `plan`, with its faults. `report` gives the first sentence.
    pub fn new(plan: &impl Plan, report: Report, events: Vec<Told>) -> Self {
        let stage = plan.stage();
        let (sentence, details) = match report.verdict {
            Verdict::Ok => ("No invariant was violated.".to_owned(), Vec::new()),
            Verdict::Safety | Verdict::Liveness | Verdict::Crash | Verdict::Harness => {
                split(&report.explanation())
            }
        };
        let fault = |fault: &Fault<Cause>| {
            (in_words(plan, fault), begins(fault, &stage, &events), fault.for_ms as f64 / 1e3)
        };
        let at_ms = |packed| {
            Some(events.iter().find(|told| told.event.packed() == packed)?.event.at_ns / 1_000_000)
        };
        let outages = plan.outages().into_iter().map(|outage| {
            let fault = FaultId(outage.id);
            let span = at_ms(FaultBegins { fault }.pack()).zip(at_ms(FaultEnds { fault }.pack()));
            Fault { for_ms: span.map_or(0, |(from_ms, to_ms)| to_ms - from_ms), ..outage }
        });
        let faults = plan.faults().into_iter().chain(outages).map(|one| fault(&one)).collect();
        let machines = 0..=(stage.nodes.len() + stage.clients + 1) as u32;
        let timeline = Timeline {
            machines: machines.map(|number| stage.machine_name(number)).collect(),
            nodes: stage.nodes.len(),
            events,
            ..Timeline::default()
        };
        Self {
            report,
            sentence,
            details,
            invariant: None,
            proof: Vec::new(),
            findings: Vec::new(),
            faults,
            requests: Vec::new(),
            settings: vec![format!("seed {}", plan.drawn_by())],
            key: None,
            about_steps: String::new(),
            steps: Vec::new(),
            counterexample: Vec::new(),
            timeline,
            beliefs: None,
            player: None,
            causality: Causality::default(),
            sequence: Sequence::default(),
        }
    }
}

impl Timeline {
    /// The name of a machine. Those after the observer count as the observer.
    pub(crate) fn machine(&self, number: u32) -> String {
        self.machines.get(number as usize).or(self.machines.last()).cloned().unwrap_or_default()
    }
}

/// When a fault began, in words.
fn begins(fault: &Fault<Cause>, stage: &Stage, events: &[Told]) -> String {
    let is_begin =
        |event: &&Event| event.packed() == FaultBegins { fault: FaultId(fault.id) }.pack();
    let begun = events.iter().map(|told| &told.event).find(is_begin);
    let at =
        begun.map_or_else(|| "never".to_owned(), |event| format!("at {}", seconds(event.at_ns)));
    let At::On(trigger) = &fault.at else { return at };
    let event = trigger.event.replace('_', " ");
    let after = match trigger.after_us {
        0 => "right after".to_owned(),
        us => format!("{us} µs after"),
    };
    let machine = match trigger.machine {
        crate::machine::Machine::Node(node) => stage.machine_name(node.0),
        crate::machine::Machine::Client(client) => client.to_string(),
    };
    format!("{at}, {after} \"{event}\" number {} of {machine}", trigger.count)
}
