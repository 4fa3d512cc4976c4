//! Runs the plan of a [`Sim`] under the driver, and checks the run.

pub(crate) mod director;
pub(crate) mod orchestrator;
mod phases;
mod probes;
mod relay;
pub(crate) mod repetition;
mod script_runs;
mod servers;
pub(crate) mod shared_start;
mod test_rounds;
mod trial_work;
pub(crate) mod verdict;
mod work;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::SetOnce;

use self::orchestrator::Orchestrator;
use self::phases::Running;
use self::servers::equip;
use self::verdict::Checked;
use crate::machine::NodeNo;
use crate::plan::rows::Fault;
use crate::report::finding::Attempted;
use crate::report::{Finding, Verdict};
use crate::run::decode::Detector;
use crate::run::{self, Course, Extras};
use crate::subject::{Keeping, NextPlan};
use crate::sync::lock;
use crate::system::describe::clients::{AnyCall, Clients};
use crate::system::describe::control::AnyScript;
use crate::system::describe::job::Job;
use crate::system::describe::role::Role;
use crate::system::describe::start::Start;
use crate::system::describe::{Sim, downtime};
use crate::system::draw::limits::Limits;
use crate::system::draw::script::Script;

/// What the machines of a run share. It outlives a panic.
struct Shared {
    first: Script,
    /// The plan with which a branch goes on.
    next: OnceLock<Script>,
    start: Option<Arc<Start>>,
    roles: Vec<Role>,
    deploys: Arc<Mutex<orchestrator::State>>,
    /// Why the calls at these places have not succeeded.
    reasons: Mutex<BTreeMap<usize, String>>,
    clients: Option<Clients>,
    jobs: Vec<Job>,
    script: Option<AnyScript>,
    script_limit: Duration,
    /// After an exempt error, the script must pass as a whole.
    script_repeats: bool,
    /// Set when the script has ended. The error says what has not happened in time.
    script_end: SetOnce<Attempted>,
    settle: Duration,
    find_mistake: Option<fn() -> Option<String>>,
    mistake: OnceLock<String>,
    ready_within: Duration,
    detector: Option<Detector>,
    /// All nodes have been ready.
    has_started: AtomicBool,
    progress: Mutex<trial_work::Progress>,
    /// Only a plan with `testing` has one.
    relay: OnceLock<Arc<relay::Relay>>,
    findings: Mutex<test_rounds::Findings>,
    /// Each run of a job, and whether it came to a result.
    attempts: Mutex<Vec<(String, bool)>>,
    /// `to_ns` is `u64::MAX` while a call is under way.
    calls: Mutex<Vec<AnyCall>>,
    /// When each operation began, in the plan's milliseconds, by its id.
    called_ms: Mutex<Vec<(u32, u64)>>,
}

/// The length of a trial is only a limit, so it gets no more real time.
fn note_length(plan: &Script, usual_ms: u64) {
    crate::sweep::watch::note_length(if plan.trial { 0 } else { plan.length.faults_ms }, usual_ms);
}

/// Runs `plan`, and checks the run. With a `branch`, it goes on with another plan.
pub(super) fn run(
    sim: &Sim,
    plan: &Script,
    keeping: Keeping,
    branch: Option<(Option<u64>, NextPlan)>,
) -> Checked {
    let script_repeats = repetition::is_required(sim, plan);
    note_length(plan, sim.usual_ms());
    let start = shared_start::of(sim, plan);
    let shared = Arc::new(Shared { script_repeats, ..Shared::new(sim, plan, start) });
    let branch = branch.map(|(at_ms, next)| {
        let (shared, usual_ms) = (Arc::clone(&shared), sim.usual_ms());
        let read = move || {
            let plan: Script = serde_json::from_str(&next()).expect("a plan can be read again");
            note_length(&plan, usual_ms);
            plan
        };
        (at_ms, Box::new(move || Course::of(shared.next.get_or_init(read))) as _)
    });
    let extras =
        Extras { lead_ms: shared.start.as_ref().map_or(0, |start| start.lead_ms()), branch };
    let (inside, limits) = (Arc::clone(&shared), Limits::of(sim, plan));
    // HTTP/2 can only be read from the first bytes of a connection on, which may be in the start.
    let follows_connections = sim.script.is_some()
        || plan.decoders > 0 && sim.faults.names().contains(&Fault::HttpError.name());
    let mut run = run::run_with(plan, extras, shared.clone(), (keeping, &[]), move |cluster, _| {
        equip(&inside, cluster);
        lock(&cluster.steps).decoding.edition = inside.plan().decoders;
        lock(&cluster.steps).decoding.skips_large = inside.plan().testing.is_some();
        if follows_connections {
            starling_world::tap::set(cluster.clone());
        }
        if inside.clients.is_some() {
            starling_world::capture::keep();
        }
        Running {
            orchestrator: Orchestrator::new(&inside, cluster, limits),
            shared: inside,
            cluster: Arc::clone(cluster),
            clients: Vec::new(),
            baseline: Vec::new(),
            failed_set_up: None,
        }
    });
    shared.start.iter().for_each(|start| start.count_leaks(&mut run.report));
    let mut calls = std::mem::take(&mut *lock(&shared.calls));
    let end_ns = (run.report.simulated_ms + 1) * 1_000_000;
    calls.iter_mut().for_each(|call| call.to_ns = call.to_ns.min(end_ns));
    let mut checked = Checked { run, calls: Vec::new(), found: Vec::new() };
    if let Some(mistake) =
        shared.mistake.get().filter(|_| checked.run.report.verdict == Verdict::Ok)
    {
        checked.run.report.lead_with(Verdict::Harness, Finding::new(mistake));
        return checked;
    }
    if let Some(clients) = &sim.clients {
        checked.check_history(sim, clients, calls);
    }
    if sim.checks_downtime() {
        let state = lock(&shared.deploys);
        // Calls that a crash has cut off end at `end_ns`.
        let span = state.deployed_ns.unwrap_or(u64::MAX)..state.disturbed_ns.unwrap_or(end_ns);
        checked.add(
            sim,
            downtime::NAME,
            downtime::check(&checked.calls, span, &lock(&shared.reasons)),
        );
    }
    for (name, _) in lock(&shared.attempts).iter().filter(|(_, has_result)| !has_result) {
        checked.run.report.count(name, Some("inconclusive"), 1);
    }
    checked.check_observations(sim);
    checked.run.report.tests = lock(&shared.findings).result;
    checked.check_stated(sim);
    if shared.may_have_doubled() {
        checked.keep_only_tests(&shared.relayed_tests());
    }
    checked.conclude(sim);
    checked.digest_violations();
    if checked.run.report.verdict != Verdict::Ok {
        checked.run.report.called_ms = std::mem::take(&mut *lock(&shared.called_ms));
    }
    checked
}

impl Shared {
    fn new(sim: &Sim, plan: &Script, start: Option<Arc<Start>>) -> Self {
        Self {
            first: plan.clone(),
            next: OnceLock::new(),
            start,
            roles: sim.roles.clone(),
            deploys: Arc::default(),
            reasons: Mutex::default(),
            clients: sim.clients.clone(),
            jobs: sim.jobs.clone(),
            script: sim.script.clone(),
            script_limit: sim.script_limit(),
            script_repeats: false,
            script_end: SetOnce::new(),
            settle: sim.settle,
            find_mistake: sim.find_mistake,
            mistake: OnceLock::new(),
            ready_within: sim.ready_within.unwrap_or(Duration::from_millis(run::READY_MS)),
            detector: sim.detector,
            has_started: AtomicBool::new(false),
            progress: Mutex::default(),
            relay: OnceLock::new(),
            findings: Mutex::default(),
            attempts: Mutex::default(),
            calls: Mutex::default(),
            called_ms: Mutex::default(),
        }
    }

    fn plan(&self) -> &Script {
        self.next.get().unwrap_or(&self.first)
    }

    fn role(&self, node: NodeNo) -> &Role {
        let name = &self.plan().nodes[node.index()].role;
        self.roles.iter().find(|role| role.name == *name).expect("the plan was checked")
    }
}
