//! One run of a plan: builds the cluster, injects the faults, heals the cluster, and gathers what
//! the oracle judges.
//!
//! ```text
//! machines on, every node ready          t = 0 for the plan's times
//!   faults begin and end, clients do their operations
//! faults_ms: every fault ends, what is down starts, clients finish what they began
//!   every node ready again               in time, or the run is stuck
//!   the ring changed, its data moved     in time, or the run is stuck
//!   all home replicas of a key equal     in time, or the oracle accuses
//!   every member up, all hints delivered in time, or the oracle accuses
//!   every tree compared with a scan      asked of the nodes
//!   a read of every key with r=all       by the observer, a client of its own
//! total_ms: the oracle
//! ```
//!
//! All of it runs inside the simulated world, on one thread. The locks are here because futures
//! must be `Send`. None is held across an await.

pub use super::deprecated::in_run::*;

mod answer;
#[cfg(test)]
mod api_coverage;
mod budget;
mod claims;
mod client;
pub(crate) mod cluster;
mod credentials;
mod encryption;
mod extras;
mod faults;
mod film;
mod founding;
mod heal;
mod logs;
mod many;
mod mixed;
mod node;
mod nodes;
mod observe;
mod operator;
mod other;
mod outsiders;
mod pipeline;
mod probes;
mod recorder;
mod ring;
mod samples;
mod steps;
mod stops;
#[cfg(test)]
mod tests;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::Value;
use starling::config::{Access, Member};
use starling_world::trace::{self, Keep, Trace};
use starling_world::{Config, time};

use crate::coverage;
use crate::events;
use crate::history::{Disturbance, Effect, Evidence, Kind, Outcome, Rings, ValueId};
use crate::machine::NodeNo;
use crate::measure::quality::Quality;
use crate::mutants;
use crate::observed::Observed;
use crate::oracle::{self, Counted, Ledger, Violation};
use crate::page::{Asked, Event, Record};
use crate::plan::{FaultKind, Plan, Scenario};
use crate::report::{Outcomes, Report, Verdict};
use crate::system::System;
use crate::twins;

use claims::Claims;
use cluster::Cluster;
use faults::Faults;
use heal::Healed;
pub use mixed::Boot;
use mixed::Mixed;
use node::Starling;
use nodes::Nodes;
use recorder::Recorder;
use ring::Changes;
use steps::Steps;

/// The time of every wall clock at the start: the first moment of 2026.
pub(crate) const WALL_START_MS: u64 = 1_767_225_600_000;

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

/// Runs `plan` with Starling's nodes and judges it.
pub fn run(plan: &Plan, keeping: Keeping) -> Ended {
    run_scenario(&plan.clone().into(), keeping)
}

/// Runs all that a plan file holds with Starling's nodes, and judges it.
pub fn run_scenario(plan: &Scenario, keeping: Keeping) -> Ended {
    run_nodes(plan, keeping, Arc::new(Starling))
}

/// Runs `plan` with the servers of `system` and judges it.
pub(crate) fn run_other<S: System>(plan: &Scenario, keeping: Keeping, system: &Arc<S>) -> Ended {
    let system = Arc::clone(system);
    execute(plan, keeping, move |plan| other::drive(plan, system))
}

/// Runs `plan` with nodes of today's version and of the one that `before` boots.
pub fn run_mixed(plan: &Plan, keeping: Keeping, before: &Boot) -> Ended {
    let mut plan = Scenario::from(plan.clone());
    // A restart may be a downgrade, and the last release cannot read renewals.
    plan.operations.retain(|operation| !operation.is_renewal());
    // The last release loses keys when several directories are restored.
    plan.faults.retain(|fault| !matches!(fault.what, FaultKind::ClusterRestore { .. }));
    run_nodes(&plan, keeping, Arc::new(Mixed::new(plan.seed, Arc::clone(before))))
}

/// Runs `plan` with `nodes` that answer as Starling's do.
fn run_nodes(plan: &Scenario, keeping: Keeping, nodes: Arc<dyn Nodes>) -> Ended {
    execute(plan, keeping, move |plan| drive(plan, nodes))
}

/// A run that is over and was judged.
#[derive(Debug)]
pub struct Ended {
    /// The result.
    pub report: Report,
    /// The lines that were kept for people.
    pub lines: Vec<String>,
    driven: Driven,
    violations: Vec<Violation>,
    trace: Trace,
    film: Vec<Value>,
}

impl Ended {
    /// All that is known of the run.
    pub fn record(self) -> Record {
        let event = |event: &trace::Event| Event {
            at_ns: event.at_ns,
            machine: event.process.machine.number(),
            kind: event.kind.to_owned(),
            a: event.a,
            b: event.b,
        };
        let Self { report, driven, violations, trace, film, .. } = self;
        Record {
            report,
            events: trace.events().map(event).collect(),
            evidence: driven.evidence.evidence,
            violations,
            complaints: [driven.stuck, driven.wrong].concat(),
            asked: driven.asked,
            values: driven.values,
            film,
        }
    }
}

/// What is kept of a trace for the oracle.
static KINDS: LazyLock<Vec<&'static str>> = LazyLock::new(|| {
    [claims::KINDS, steps::KINDS, events::SECOND_LOOKS, &observe::kinds()].concat()
});

/// What is kept of a trace to see which events met.
static KINDS_FOR_PAIRS: LazyLock<Vec<&'static str>> =
    LazyLock::new(|| [&KINDS[..], &coverage::EVENTS].concat());

/// Runs `plan` in a world of its own. `drive` is what happens in it.
fn execute<F>(
    plan: &Scenario,
    keeping: Keeping,
    drive: impl FnOnce(Arc<Scenario>) -> F + Send + 'static,
) -> Ended
where
    F: Future<Output = Driven> + Send,
{
    let logs = (keeping == Keeping::TraceAndLogs).then(logs::capture);
    let keep_trace = match keeping {
        Keeping::Nothing | Keeping::Mutants => Keep::Kinds(&KINDS),
        Keeping::Pairs => Keep::Kinds(&KINDS_FOR_PAIRS),
        Keeping::Trace | Keeping::TraceAndLogs => Keep::All,
    };
    let config = Config { seed: plan.seed, wall_start_ms: WALL_START_MS, keep_trace };
    let shared = Arc::new(plan.clone());
    let mutant = plan.mutant.as_deref().and_then(|name| mutants::find(name).ok());
    let is_on = |name: &&&str| plan.rare.iter().any(|on| on == **name);
    let rare: Vec<&str> = events::RARE.iter().filter(is_on).copied().collect();
    let finished = starling_world::run(config, async move {
        rare.into_iter().for_each(starling_world::rare::switch_on);
        if keeping == Keeping::Trace {
            film::start();
        }
        if let Some(mutant) = mutant {
            starling_world::mutant::switch_on(mutant.name);
        } else if keeping == Keeping::Mutants {
            starling_world::mutant::note_all();
        }
        (drive(shared).await, starling_world::mutant::noted(), film::end())
    });
    let (mut driven, noted, film) = finished.output;
    take_claims(plan, &mut driven, &finished.trace);
    observe::read(plan, &finished.trace, &mut driven.evidence);
    let Judged { verdict, explanation, ledger, counted } = judge(&driven);
    let mut events = events(&finished.trace);
    events.extend(crate::sweep::checks::counters(&ledger));
    let violations: Vec<Violation> = ledger.violations.into_iter().map(|(_, one)| one).collect();
    events.insert("false_sibling".to_owned(), counted.false_siblings);
    events.insert("timed_answer".to_owned(), counted.timed_answers);
    let event = |event: &trace::Event| (event.at_ns, event.process.machine.number(), event.kind);
    let points: BTreeSet<u8> = violations.iter().map(|violation| violation.point).collect();
    let report = Report {
        verdict,
        explanation,
        points: points.into_iter().collect(),
        digest: format!("{:032x}", finished.trace.digest()),
        simulated_ms: u64::try_from(finished.simulated.as_millis()).unwrap_or(u64::MAX),
        real_ms: 0,
        cpu_ms: 0,
        faults: std::mem::take(&mut driven.faults),
        events,
        requests: requests(&driven.evidence),
        detector: Quality::measure(&driven.evidence),
        converged_ms: driven.converged_ms,
        period_ms: budget::period_ms(plan),
        met: match keeping {
            Keeping::Pairs => coverage::met(finished.trace.events().map(event)),
            Keeping::Nothing | Keeping::Mutants | Keeping::Trace | Keeping::TraceAndLogs => {
                BTreeSet::new()
            }
        },
        mutants: noted.into_iter().map(str::to_owned).collect(),
    };
    let lines = match keeping {
        Keeping::Nothing | Keeping::Mutants | Keeping::Pairs => Vec::new(),
        Keeping::Trace | Keeping::TraceAndLogs => {
            let logged = logs.map(|logs| logs.take()).unwrap_or_default();
            text::lines(plan, &finished.trace, logged)
        }
    };
    Ended { report, lines, driven, violations, trace: finished.trace, film }
}

/// Adds to the evidence what nodes noted, as far as it has a place for it.
fn take_claims(plan: &Plan, driven: &mut Driven, trace: &Trace) {
    let Driven { evidence: Observed { evidence, .. }, values, tells_steps, .. } = driven;
    let claims = Claims::read(plan, &evidence.history.keys, trace);
    let most_siblings = samples::most_siblings(plan, &evidence.history, &claims.found);
    evidence.samples.extend(most_siblings);
    if *tells_steps {
        let steps = Steps::read(plan, &evidence.history.keys, values, trace);
        (evidence.steps, evidence.writes) = (steps.steps, steps.writes);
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
    // To be removed is like getting an empty disk, at the latest when the node hears of it.
    let emptied = claims.removed.iter().map(|removed| Disturbance {
        fault: Effect::RolledBack.on(removed.node),
        start_ns: 0,
        end_ns: removed.heard_ns,
    });
    evidence.disturbances.extend(emptied);
    evidence.disturbances.sort_by_key(|d| (d.start_ns, d.end_ns));
    evidence.rings.removed = claims.removed;
}

/// What a run leaves for the oracle.
#[derive(Debug, Default)]
struct Driven {
    evidence: Observed,
    /// Sentences about what did not happen in time.
    stuck: Vec<String>,
    /// Sentences about what an operator found wrong.
    wrong: Vec<String>,
    /// The requests to another server than Starling.
    asked: Vec<Asked>,
    /// The values that clients sent, by the words that stand for them in events.
    values: Vec<(u64, ValueId)>,
    /// True if the trace has the steps of all nodes.
    tells_steps: bool,
    /// How often each kind of fault began.
    faults: BTreeMap<String, u64>,
    /// The time from the last fault until all replicas were equal.
    converged_ms: Option<u64>,
}

async fn drive(plan: Arc<Scenario>, nodes: Arc<dyn Nodes>) -> Driven {
    let recorder = Arc::new(Recorder::new(&plan));
    let abilities = nodes.abilities();
    let cluster = Cluster::build(&plan, nodes);
    let faults = Arc::new(Faults::new(&plan, &cluster));
    let mut stuck = cluster.start_all().await;
    let start_ns = starling_world::now();
    if stuck.is_empty() {
        match cluster.homes(&plan.keys()).await {
            Ok(homes) => {
                let owners = if abilities.hints { plan.owners() } else { Vec::new() };
                recorder.set_homes(homes, &owners);
            }
            Err(why) => stuck.push(why),
        }
    }
    twins::leak();
    let (mut healed, mut wrong, mut rings) = (Healed::default(), Vec::new(), Vec::new());
    if stuck.is_empty() {
        let scheduled = faults.schedule(start_ns);
        extras::start(&cluster, start_ns);
        let clients = client::start_all(&plan, &cluster, &recorder, start_ns);
        let mut changes = abilities.changes_ring.then(|| Changes::start(&plan, &cluster, start_ns));
        time::sleep(Duration::from_millis(plan.length.faults_ms)).await;
        let late = if abilities.changes_ring { Changes::late(&plan, &cluster).await } else { None };
        faults.end_all(scheduled);
        stuck = client::join_all(clients, &plan).await;
        cluster.upgrade().await;
        stuck.extend(late);
        healed =
            heal::heal(&plan, &cluster, &recorder, (abilities, &mut changes), &mut stuck).await;
        rings = changes.map(|changes| changes.take()).unwrap_or_default();
        if stuck.is_empty() && abilities.hints {
            wrong = faults.check_snapshots().await;
            wrong.extend(outsiders::let_in(&plan, &cluster).await);
        }
    }
    let end_ns = start_ns + plan.length.total_ms * 1_000_000;
    time::sleep(Duration::from_nanos(end_ns.saturating_sub(starling_world::now()))).await;
    let history = recorder.take();
    let sampled = cluster.take_samples();
    Driven {
        evidence: Evidence {
            history,
            finals: healed.finals,
            unrepaired: healed.unrepaired,
            disturbances: faults.take_log(),
            samples: sampled,
            membership: abilities.gossips.then(|| budget::membership(&plan, healed.views)),
            hints: abilities.hints.then(|| budget::hints(&plan, healed.hints_left)),
            collected: Vec::new(),
            unsalvaged: Vec::new(),
            pruned: Vec::new(),
            minted: Vec::new(),
            kept: None,
            steps: Vec::new(),
            writes: Vec::new(),
            rings: Rings { seen: rings, ..Rings::default() },
            datacenters: plan.nodes.iter().map(|node| node.datacenter).collect(),
            rules: budget::rules(&plan),
        }
        .into(),
        stuck,
        wrong,
        asked: Vec::new(),
        values: recorder.value_words(),
        tells_steps: abilities.tells_steps,
        faults: faults.counts(),
        converged_ms: healed.converged_ms,
    }
}

/// What is wrong with a run.
struct Judged {
    verdict: Verdict,
    /// The reasons, one paragraph for each.
    explanation: String,
    ledger: Ledger,
    counted: Counted,
}

fn judge(driven: &Driven) -> Judged {
    let (ledger, counted) = match oracle::judge_observed(&driven.evidence) {
        Ok(judged) => judged,
        Err(malformed) => {
            let (ledger, counted) = (Ledger::default(), Counted::default());
            let explanation = malformed.to_string();
            return Judged { verdict: Verdict::Harness, explanation, ledger, counted };
        }
    };
    let violations = &ledger.violations;
    let unsafe_ones = violations.iter().any(|(check, _)| !check.is_liveness);
    let verdict = if unsafe_ones || !driven.wrong.is_empty() {
        Verdict::Safety
    } else if violations.is_empty() && driven.stuck.is_empty() {
        Verdict::Ok
    } else {
        Verdict::Liveness
    };
    let mut paragraphs = [&driven.stuck[..], &driven.wrong].concat();
    for (check, violation) in violations {
        let story = violation.story.iter().map(|line| format!("    {line}"));
        let head = format!("[{}] {}", check.label(), violation.explanation);
        paragraphs.push(std::iter::once(head).chain(story).collect::<Vec<_>>().join("\n"));
    }
    Judged { verdict, explanation: paragraphs.join("\n\n"), ledger, counted }
}

fn events(trace: &Trace) -> BTreeMap<String, u64> {
    trace.counters().into_iter().map(|(kind, count)| (kind.to_owned(), count)).collect()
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

/// Locks a mutex that only one thread uses.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
