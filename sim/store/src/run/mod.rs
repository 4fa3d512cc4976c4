//! One run of a plan, under the [driver](starling_harness::run) of the harness: Starling's nodes,
//! clients and healing, and the evidence for the oracle.
//!
//! ```text
//! machines on, every node ready          t = 0 for the plan's times
//!   faults begin and end, clients do their operations
//! faults_ms: every fault ends, what is down starts, clients finish what they began
//!   after a disaster: the recovery       in time, or the run is stuck
//!   with outages: the core works alone   in time, or the oracle accuses
//!   every node ready again               in time, or the run is stuck
//!   the ring changed, its data moved     in time, or the run is stuck
//!   all home replicas of a key equal     in time, or the oracle accuses
//!   every member up, all hints delivered in time, or the oracle accuses
//!   every tree compared with a scan      asked of the nodes
//!   a read of every key with r=all       by the observer, a client of its own
//! total_ms: the oracle
//! ```
//!
//! | module | its job |
//! |---|---|
//! | `cluster` | the machines, the processes of nodes, and the faults that only the store has |
//! | `clients` | all that sends requests for keys |
//! | `operator` | ring changes, recoveries, and questions about the status |
//! | `evidence` | what is recorded for the oracle |
//! | [`story`] | a run with a script |
//! | `workload` | calls those in each phase above, with `core` and `heal` for the last ones |
//!
//! All of it runs inside the simulated world, on one thread. The locks are here because futures
//! must be `Send`. None is held across an await.

#[cfg(test)]
mod api_coverage;
mod budget;
mod clients;
pub(crate) mod cluster;
mod collection;
mod core;
mod evidence;
mod extras;
mod heal;
mod operator;
pub mod story;
#[cfg(test)]
mod tests;
mod workload;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use serde_json::Value;
use starling::config::{Access, Member};
use starling_harness::internal::lock;
use starling_harness::page::{Replay, Story, TraceLine};
use starling_harness::report::{Finding, Outcomes, Report, Verdict};
pub(crate) use starling_harness::run::WALL_START_MS;
use starling_harness::subject;
use starling_world::trace::{Event, Trace};

use crate::coverage;
use crate::events;
use crate::evidence::{Concern, Evidence, Kind, Outcome, ValueId};
use crate::machine::NodeNo;
use crate::quality::Quality;

use crate::oracle;
use crate::page::Record;
use crate::plan::{ClusterPlan, Founding};
use crate::report::Measured;

pub(crate) use cluster::mixed::Boot;
use cluster::mixed::Mixed;
use cluster::node::Starling;
use cluster::nodes::Nodes;
use cluster::processes::Processes;
use evidence::claims::Claims;
use evidence::findings::Findings;
use evidence::{activities, film, notes, observe, removals, samples};
use workload::Workload;

/// What the harness and a process of either version share. `sim/store/mixed/main.rs` needs it.
pub mod interface {
    pub use crate::evidence::operator::Placement;
    pub use crate::evidence::{Health, Listed, Ring, View};
    pub use crate::machine::NodeNo;
    pub use crate::run::cluster::mixed::{Boot, Start};
    pub use crate::run::cluster::nodes::{Gauge, Owners, Question, Trees};
    pub use crate::run::evidence::exits::{CANNOT_START, Exit};
}

/// Configuration of a simulated node, with the defaults of production. Its clients need no access
/// tokens, although they are on other machines.
pub fn default_config(
    cluster: &str,
    node: NodeNo,
    members: Vec<Member>,
) -> starling::config::Config {
    let mut config = starling::config::Config::new(cluster, &node.to_string(), members);
    config.security.access = Access::None;
    config
}

/// What is kept of a run for people to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    /// Nothing.
    Nothing,
    /// Nothing, but the report names the [mutants](crate::mutants) that the run came to.
    Mutants,
    /// Nothing, but the report says which [events](crate::coverage) met.
    Pairs,
    /// The trace as text, a line an event.
    Trace,
    /// The trace, and what nodes log. Only one run of a process can have it, and no other run may
    /// go on at the same time.
    TraceAndLogs,
}

impl From<subject::Keeping> for Keeping {
    fn from(keeping: subject::Keeping) -> Self {
        match keeping {
            subject::Keeping::Nothing => Self::Nothing,
            subject::Keeping::Mutants => Self::Mutants,
            subject::Keeping::Trace => Self::Trace,
            subject::Keeping::TraceAndLogs => Self::TraceAndLogs,
        }
    }
}

/// Runs `plan` with today's nodes, and with earlier ones if `before` boots them. A panic ends the
/// run with the verdict `crash`.
pub(crate) fn run_version(plan: &ClusterPlan, keeping: Keeping, before: Option<&Boot>) -> Finished {
    let Some(before) = before else { return execute(plan, keeping, Arc::new(Starling), None) };
    // The last release has no such setting: its requests are sloppy unless they say otherwise.
    let mut plan = ClusterPlan { strict_by_default: false, ..plan.clone() };
    // With a list of members, each of its nodes would build a first ring of its own. Its manual
    // has only founders.
    if plan.founding.is_none() {
        plan.founding = Some(Founding { seeds: plan.owners(), power_losses: Vec::new() });
    }
    execute(&plan, keeping, Arc::new(Mixed::new(plan.seed, Arc::clone(before))), None)
}

/// What `run` makes of `plan`, for a page. A panic ends it with the verdict `crash`.
pub(crate) fn tell(plan: &ClusterPlan, run: impl FnOnce() -> Finished) -> Story {
    let (report, remains) = starling_harness::sweep::guarded_with(|| {
        let finished = run();
        (finished.report, finished.remains)
    });
    let record = remains.map(|remains| remains.record(plan)).unwrap_or_default();
    crate::page::story(plan, report, &record)
}

/// A run that is over and was judged.
pub(crate) struct Finished {
    pub(crate) report: Report,
    /// The lines that were kept for people.
    lines: Vec<TraceLine>,
    pub(crate) remains: Remains,
}

impl Finished {
    /// The lines that were kept, with the names and the numbers of their events.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.lines.iter().map(TraceLine::to_string).collect()
    }

    /// The run of `plan` in words: its trace, and what led to its failure.
    pub(crate) fn into_replay(self, plan: &ClusterPlan) -> Replay {
        let Self { report, mut lines, remains } = self;
        let has_failed = !matches!(report.verdict, Verdict::Ok | Verdict::Harness);
        let mut steps = Vec::new();
        if has_failed || !lines.is_empty() {
            let record = remains.record(plan);
            crate::page::explain(plan, &record, &mut lines);
            if has_failed {
                steps = crate::page::steps(plan, report.findings().first(), &record);
            }
        }
        Replay { report, lines, steps }
    }
}

/// What a run leaves for its page.
#[derive(Debug)]
pub(crate) struct Remains {
    driven: Driven,
    trace: Trace,
}

impl Remains {
    fn record(self, plan: &ClusterPlan) -> Record {
        let registers = plan.registers.map(clients::registers::keys).unwrap_or_default();
        Record {
            other_keys: [core::keys(plan), clients::checkup::keys(), registers].concat(),
            concern: self.driven.concern,
            events: starling_harness::run::events(&self.trace).collect(),
            evidence: self.driven.evidence,
            values: self.driven.values,
            player: film::player(&self.driven.film),
        }
    }
}

/// What is kept of a trace for the oracle.
static KINDS: LazyLock<Vec<&'static str>> = LazyLock::new(observe::kinds);

/// Runs `plan` in a world of its own, and judges it.
fn execute(
    plan: &ClusterPlan,
    keeping: Keeping,
    nodes: Arc<dyn Nodes>,
    script_task: Option<story::ScriptTask>,
) -> Finished {
    let kept = match keeping {
        Keeping::Nothing | Keeping::Pairs => (subject::Keeping::Nothing, &KINDS[..]),
        Keeping::Mutants => (subject::Keeping::Mutants, &KINDS[..]),
        Keeping::Trace => (subject::Keeping::Trace, &[][..]),
        Keeping::TraceAndLogs => (subject::Keeping::TraceAndLogs, &[][..]),
    };
    let processes = Processes::new(Arc::new(plan.with_batches()), nodes, script_task);
    let mut run =
        starling_harness::run::run(plan, processes.clone(), kept, move |machines, faults| {
            if keeping == Keeping::Trace {
                film::start();
            }
            Workload::new(processes, machines, faults)
        });
    run.spans.extend(activities::spans(&run.trace));
    run.report.note_overlaps(&run.spans);
    let has_lines = matches!(keeping, Keeping::Trace | Keeping::TraceAndLogs);
    let lines = if has_lines { run.trace_lines(describe) } else { Vec::new() };
    // A panic leaves no evidence.
    let has_ended = run.evidence.is_ok();
    let mut driven = run.evidence.unwrap_or_default();
    driven.stuck = run.late;
    driven.evidence.disturbances.splice(..0, run.disturbances);
    let mut report = run.report;
    let mut measured = Measured::default();
    if has_ended {
        take_claims(plan, &mut driven, &run.trace);
        observe::read(plan, &run.trace, &mut driven.evidence);
        if let Value::String(name) = serde_json::json!(plan.contract()) {
            report.events.insert(format!("contract_{name}"), 1);
        }
        driven.concern = judge(&driven, &mut report);
        report.requests = requests(&driven.evidence);
        measured.detector = Quality::measure(&driven.evidence);
        (measured.converged_ms, measured.period_ms) =
            (driven.converged_ms, budget::period_ms(plan));
    }
    if keeping == Keeping::Pairs {
        let event = |event: &Event| (event.at_ns, event.process.machine.number(), event.kind);
        measured.met = coverage::met(run.trace.events().map(event));
    }
    report.figures = serde_json::json!(measured);
    Finished { report, lines, remains: Remains { driven, trace: run.trace } }
}

/// The numbers of a client's event in words.
fn describe(event: &Event) -> Option<String> {
    events::match_event!(event.packed(), {
        events::ClientGet { op, node }
        | events::ClientPut { op, node }
        | events::ClientDelete { op, node } => Some(format!("{op} at {node}")),
        events::ClientGot { op } => Some(op.to_string()),
        events::world::ClientAcked { op } => Some(format!("#{op}")),
        events::ClientRefused { op, status } | events::ClientUnsure { op, status } => {
            Some(format!("{op} status {status}"))
        },
        _ => None,
    })
}

/// Adds to the evidence what nodes noted, as far as it has a place for it.
fn take_claims(plan: &ClusterPlan, driven: &mut Driven, trace: &Trace) {
    let Driven { evidence, values, tells_steps, .. } = driven;
    let claims = Claims::read(plan, &evidence.history.keys, trace);
    let most_siblings = samples::most_siblings(plan, &evidence.history, &claims.found);
    evidence.samples.extend(most_siblings);
    if *tells_steps {
        notes::read(plan, values, trace, evidence);
    }
    if let Some(membership) = &mut evidence.membership {
        membership.processes = claims.processes;
        membership.beliefs = claims.beliefs;
    }
    if let Some(hints) = &mut evidence.hints {
        hints.steps = claims.steps;
        evidence.kept = Some(claims.kept);
    }
    evidence.collected = claims.collected;
    evidence.unsalvaged = claims.unsalvaged;
    evidence.pruned = claims.pruned;
    evidence.minted = claims.minted;
    evidence.rings.taken = claims.rings;
    evidence.rings.held = claims.held;
    evidence.rings.cleared = claims.cleared;
    removals::record(&mut driven.evidence, &claims.discards);
}

/// What a run leaves for the oracle.
#[derive(Debug, Default)]
struct Driven {
    evidence: Evidence,
    /// What did not happen in time.
    stuck: Vec<Finding>,
    /// What an operator found wrong.
    wrong: Vec<Finding>,
    /// The values that clients sent, by the words that stand for them in events.
    values: Vec<(u64, ValueId)>,
    /// True if the trace has the steps of all nodes.
    tells_steps: bool,
    /// What a node's own page would have shown, once a second.
    film: Vec<Value>,
    /// The time from the last fault until all replicas were equal.
    converged_ms: Option<u64>,
    /// What the first finding is about, once the run is checked.
    concern: Concern,
}

/// Adds the oracle's verdict and counts to `report`. Returns what its first finding is about.
fn judge(driven: &Driven, report: &mut Report) -> Concern {
    let (ledger, counted) = match oracle::judge(&driven.evidence) {
        Ok(judged) => judged,
        Err(malformed) => {
            report.verdict = Verdict::Harness;
            report.set_findings(vec![malformed.to_string().into()]);
            return Concern::General;
        }
    };
    for ((check, exemption), cases) in &ledger.cases {
        report.count(&check.label(), *exemption, *cases);
    }
    report.events.insert("false_sibling".to_owned(), counted.false_siblings);
    report.events.insert("timed_answer".to_owned(), counted.timed_answers);
    let (violations, history) = (&ledger.violations, &driven.evidence.history);
    Findings { violations, history, wrong: &driven.wrong, stuck: &driven.stuck }.write_to(report)
}

fn requests(evidence: &Evidence) -> BTreeMap<String, Outcomes> {
    let mut requests: BTreeMap<String, Outcomes> = BTreeMap::new();
    for operation in &evidence.history.ops {
        let asked = match operation.kind {
            Kind::Get if operation.is_renewal() => "patch",
            Kind::Get => "get",
            Kind::Put { .. } => "put",
            Kind::Delete => "delete",
        };
        let outcomes = requests.entry(asked.to_owned()).or_default();
        match operation.outcome {
            // The page that covers its key counts it.
            Outcome::NextPage => {}
            Outcome::Got(_) | Outcome::Acked { .. } => outcomes.ok += 1,
            Outcome::Refused { .. } => outcomes.refused += 1,
            Outcome::Unknown { .. } => outcomes.unknown += 1,
        }
    }
    requests
}
