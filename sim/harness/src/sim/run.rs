//! Runs the plan of a [`Sim`] under the driver, and checks the run.

use std::any::Any;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use starling_events::world;
use starling_world::net::TcpStream;
use starling_world::process::MachineId;
use starling_world::time::Instant;
use starling_world::{fs, link, machine, signal, time, trace};
use tokio::sync::oneshot;

use super::check::{Call, Outcome, Violation};
use super::clients::{AnyCall, Clients};
use super::job::{Attempt, Job};
use super::limits::Limits;
use super::orchestrator::{self, Orchestrator};
use super::probes::Baseline;
use super::role::{FileSystem, Role, Server};
use super::script::{Script, kind_of};
use super::shared_start::{self, Start};
use super::stated::Stated;
use super::work::{PROGRESS_WITHIN, RETRY_PAUSE};
use super::{PROGRESS, Sim, downtime};
use crate::plan::aim;

use crate::machine::{ClientNo, NodeNo};
use crate::page::seconds;
use crate::report::{Report, Verdict};
use crate::run::steps::protocol::Detector;
use crate::run::{
    self, BoxFuture, Cluster, Course, Extras, Probe, Run, Servers, Workload, address, lock,
};
use crate::subject::{Branching, Keeping, NextPlan};

/// The folder of a server on its own disk.
const FOLDER: &str = "/data";

/// The observations that are shown before one that violates an assertion.
const OBSERVATIONS_SHOWN: usize = 8;

/// A run that was checked.
pub(super) struct Checked {
    pub(super) run: Run<()>,
    /// The calls, with the `Debug` texts of their operations and outcomes.
    pub(super) calls: Vec<Call<String, String>>,
    pub(super) found: Vec<Found>,
}

/// A violation of one invariant.
pub(super) struct Found {
    /// The number and the name of the invariant.
    pub(super) invariant: (u8, String),
    pub(super) violation: Violation,
    /// The lines that prove it.
    pub(super) proof: Vec<String>,
    /// The place of the observation after which an assertion was false.
    pub(super) observation: Option<usize>,
}

/// What the machines of a run share. It outlives a panic.
pub(super) struct Shared {
    first: Script,
    /// The plan with which a branch goes on.
    next: OnceLock<Script>,
    start: Option<Arc<Start>>,
    pub(super) roles: Vec<Role>,
    pub(super) deploys: Arc<Mutex<orchestrator::State>>,
    /// Why the calls at these places have not succeeded.
    pub(super) reasons: Mutex<BTreeMap<usize, String>>,
    pub(super) clients: Option<Clients>,
    pub(super) jobs: Vec<Job>,
    settle: Duration,
    find_mistake: Option<fn() -> Option<String>>,
    mistake: OnceLock<String>,
    pub(super) ready_within: Duration,
    detector: Option<Detector>,
    /// All nodes have been ready.
    has_started: AtomicBool,
    pub(super) progress: Mutex<super::trial_work::Progress>,
    /// Each run of a job, and whether it came to a result.
    pub(super) attempts: Mutex<Vec<(String, bool)>>,
    /// `to_ns` is `u64::MAX` while a call is under way.
    pub(super) calls: Mutex<Vec<AnyCall>>,
    /// When each operation began, in the plan's milliseconds, by its id.
    pub(super) called_ms: Mutex<Vec<(u32, u64)>>,
}

/// Runs `plan`, and checks the run.
pub(super) fn run(sim: &Sim, plan: &Script, keeping: Keeping) -> Checked {
    run_with(sim, plan, keeping, None)
}

impl Branching<Script> for Sim {
    fn seeds_per_start(&self) -> u64 {
        self.seeds_per_start
    }

    fn may_branch(&self, seed: u64) -> bool {
        let has_calm_start = self.roles.iter().all(|role| role.spares_first_start)
            || super::aims::at_first_start(self, seed).is_none();
        has_calm_start && !super::load::is_busy(self, seed)
    }

    fn draw_branch(&self, trunk: u64, seed: u64) -> Script {
        super::draw::script(self, trunk, seed)
    }

    fn is_same_start(&self, one: &Script, other: &Script) -> bool {
        let start = |plan: &Script| Script {
            length: one.length,
            clients_seed: None,
            reseed: Vec::new(),
            about: String::new(),
            expect: None,
            real_files: BTreeMap::new(),
            host: None,
            faults: Vec::new(),
            operations: Vec::new(),
            last_operations: Vec::new(),
            scripts: Vec::new(),
            ..plan.clone()
        };
        let mut aims = one.faults.iter().chain(&other.faults).filter_map(|fault| fault.aim);
        aims.all(|aim| aim.from != Some(aim::Start::FirstStart))
            && Course::of(one).names_steps() == Course::of(other).names_steps()
            && start(one) == start(other)
    }

    fn run_and_branch(&self, plan: &Script, at_ms: Option<u64>, next: NextPlan) -> Report {
        run_with(self, plan, Keeping::Nothing, Some((at_ms, next))).run.report
    }
}

/// Gives the nodes their names and disks.
pub(super) fn equip(shared: &Shared, cluster: &Cluster) {
    starling_world::fence::raise();
    for (node, planned) in (1..).map(NodeNo).zip(&shared.plan().nodes) {
        for name in [&planned.role].into_iter().chain(&shared.role(node).aliases) {
            machine::add_alias(cluster.node_machine(node), name);
        }
        planned.disk.inspect(|kind| format(cluster.node_machine(node), *kind));
    }
    shared.start.iter().for_each(|start| start.install(cluster));
}

/// The length of a trial is only a limit, so it gets no more real time.
fn note_length(plan: &Script, usual_ms: u64) {
    crate::sweep::watch::note_length(if plan.trial { 0 } else { plan.length.faults_ms }, usual_ms);
}

fn run_with(
    sim: &Sim,
    plan: &Script,
    keeping: Keeping,
    branch: Option<(Option<u64>, NextPlan)>,
) -> Checked {
    note_length(plan, sim.usual_ms());
    let shared = Arc::new(Shared::new(sim, plan, shared_start::of(sim, plan)));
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
    let mut run = run::run_with(plan, extras, shared.clone(), (keeping, &[]), move |cluster, _| {
        equip(&inside, cluster);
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
        checked.run.report.verdict = Verdict::Harness;
        checked.run.report.explanation = mistake.clone();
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
    checked.check_stated(sim);
    checked.conclude(sim);
    if checked.run.report.verdict != Verdict::Ok {
        checked.run.report.evidence = checked.evidence(plan.nodes.len(), sim.decoder);
        checked.run.report.called_ms = std::mem::take(&mut *lock(&shared.called_ms));
    }
    checked
}

impl Checked {
    pub(super) fn report_and_lines(self, keeping: Keeping) -> (Report, Vec<String>) {
        let describe = |event: &trace::Event| {
            let call = self.calls.get(event.a as usize);
            match event.kind {
                world::ClientCalled::NAME => call.map(|call| format!("#{} {}", call.id, call.op)),
                world::ClientReturned::NAME => {
                    call.map(|call| format!("#{} {}", call.id, outcome(call)))
                }
                _ => None,
            }
        };
        let has_lines = matches!(keeping, Keeping::Trace | Keeping::TraceAndLogs);
        let lines = if has_lines { self.run.lines(describe) } else { Vec::new() };
        (self.run.report, lines)
    }

    fn check_history(&mut self, sim: &Sim, clients: &Clients, calls: Vec<AnyCall>) {
        for call in &calls {
            let counts = self.run.report.requests.entry(kind_of(&call.op).to_owned()).or_default();
            let (count, outcome) = match &call.outcome {
                Outcome::Ok(response) => (&mut counts.ok, Outcome::Ok(format!("{response:?}"))),
                Outcome::Failed => (&mut counts.refused, Outcome::Failed),
                Outcome::Unknown => (&mut counts.unknown, Outcome::Unknown),
            };
            *count += 1;
            let op = clients.operations.describe(&call.op).unwrap_or_default();
            let Call { id, client, from_ns, to_ns, .. } = *call;
            self.calls.push(Call { id, client, op, outcome, from_ns, to_ns });
        }
        let history = clients.operations.history(calls);
        for check in &sim.checks {
            self.add(sim, &check.name, (check.check)(&*history));
        }
    }

    fn add(&mut self, sim: &Sim, name: &str, checked: crate::Checked) {
        let exempt = checked.exempt.into_iter().map(|(reason, cases)| (Some(reason), cases));
        for (reason, cases) in exempt.chain([(None, checked.cases)]).filter(|one| one.1 > 0) {
            self.run.report.count(name, reason, cases);
        }
        let Some(violation) = checked.violation else { return };
        let proof = if violation.counterexample.is_empty() {
            violation.calls.iter().filter_map(|at| self.calls.get(*at)).map(line).collect()
        } else {
            violation.counterexample.iter().map(|row| row.line()).collect()
        };
        let invariant = number(sim, name);
        self.found.push(Found { invariant, violation, proof, observation: None });
    }

    fn check_observations(&mut self, sim: &Sim) {
        let observations = self.run.trace.observations();
        let values: Vec<&dyn Any> =
            observations.iter().map(|seen| &*seen.value as &dyn Any).collect();
        for assertion in &sim.sometimes {
            if (assertion.search)(&values, true).1.is_some() {
                self.run.report.events.insert(assertion.event(), 1);
            }
        }
        for assertion in &sim.always {
            let (cases, place) = (assertion.search)(&values, false);
            self.run.report.count(&assertion.name, None, cases);
            let Some(place) = place else { continue };
            let who =
                |seen: &trace::Observation| self.run.machine_name(seen.process.machine.number());
            let alike = observations[..=place].iter().rev().zip(values[..=place].iter().rev());
            let alike = alike.filter(|(_, value)| (**value).type_id() == values[place].type_id());
            let shown = alike.take(OBSERVATIONS_SHOWN).map(|(seen, _)| seen);
            let mut proof: Vec<String> = shown
                .map(|seen| format!("{:>10}  {} {}", seconds(seen.at_ns), who(seen), seen.text))
                .collect();
            proof.reverse();
            let last = &observations[place];
            let text = format!("it is false after {} observed {}", who(last), last.text);
            let invariant = number(sim, &assertion.name);
            self.found.push(Found {
                invariant,
                violation: text.into(),
                proof,
                observation: Some(place),
            });
        }
    }

    fn check_stated(&mut self, sim: &Sim) {
        let mut names = sim.invariants();
        let known = names.len();
        for (place, seen) in self.run.trace.observations().iter().enumerate() {
            let Some(stated) = seen.value.downcast_ref::<Stated>() else { continue };
            stated.count(&mut self.run.report);
            if stated.is_violation() && !names[known..].contains(&stated.name) {
                names.push(stated.name.clone());
                let who = self.run.machine_name(seen.process.machine.number());
                self.found.push(Found {
                    invariant: (u8::try_from(names.len()).unwrap_or(u8::MAX), stated.name.clone()),
                    violation: format!("it fails on {who} at {}", seconds(seen.at_ns)).into(),
                    proof: stated.details.lines().map(str::to_owned).collect(),
                    observation: Some(place),
                });
            }
        }
    }

    /// Writes the verdict and the explanation into the report.
    fn conclude(&mut self, sim: &Sim) {
        let is_safe = self.found.is_empty();
        self.found.extend(self.run.stuck.iter().map(|sentence| Found {
            invariant: number(sim, PROGRESS),
            violation: sentence.clone().into(),
            proof: Vec::new(),
            observation: None,
        }));
        let report = &mut self.run.report;
        report.count(PROGRESS, None, 1);
        report.violated = self.found.iter().map(|found| found.invariant.clone()).collect();
        let paragraphs = self.found.iter().map(|Found { invariant, violation, proof, .. }| {
            let proof: String = proof.iter().map(|line| format!("\n    {line}")).collect();
            format!("[{}] {}{proof}", invariant.1, violation.text)
        });
        report.explanation = paragraphs.collect::<Vec<_>>().join("\n\n");
        if report.verdict == Verdict::Ok && !self.found.is_empty() {
            report.verdict = if is_safe { Verdict::Liveness } else { Verdict::Safety };
        }
    }
}

/// The number and the name of an invariant.
fn number(sim: &Sim, name: &str) -> (u8, String) {
    let place = sim.invariants().iter().position(|known| known == name);
    (place.map_or(0, |place| place as u8 + 1), name.to_owned())
}

/// The outcome of a call in words.
pub(super) fn outcome(call: &Call<String, String>) -> &str {
    match &call.outcome {
        Outcome::Ok(response) => response,
        Outcome::Failed => "failed",
        Outcome::Unknown => "unknown",
    }
}

fn line(call: &Call<String, String>) -> String {
    let (from, to) = (seconds(call.from_ns), seconds(call.to_ns));
    format!("{from:>10} to {to:>9}  {} #{} {} => {}", call.client, call.id, call.op, outcome(call))
}

impl Shared {
    pub(super) fn new(sim: &Sim, plan: &Script, start: Option<Arc<Start>>) -> Self {
        Self {
            first: plan.clone(),
            next: OnceLock::new(),
            start,
            roles: sim.roles.clone(),
            deploys: Arc::default(),
            reasons: Mutex::default(),
            clients: sim.clients.clone(),
            jobs: sim.jobs.clone(),
            settle: sim.settle,
            find_mistake: sim.find_mistake,
            mistake: OnceLock::new(),
            ready_within: sim.ready_within.unwrap_or(Duration::from_millis(run::READY_MS)),
            detector: sim.detector,
            has_started: AtomicBool::new(false),
            progress: Mutex::default(),
            attempts: Mutex::default(),
            calls: Mutex::default(),
            called_ms: Mutex::default(),
        }
    }

    pub(super) fn plan(&self) -> &Script {
        self.next.get().unwrap_or(&self.first)
    }

    pub(super) fn role(&self, node: NodeNo) -> &Role {
        let name = &self.plan().nodes[node.index()].role;
        self.roles.iter().find(|role| role.name == *name).expect("the plan was checked")
    }
}

impl Servers for Shared {
    fn process(&self, node: NodeNo) -> BoxFuture<'static, String> {
        let (role, index) = (self.role(node).clone(), self.plan().index_in_role(node.index()));
        let mut server = Server {
            name: format!("{}-{}", role.name, index + 1),
            index,
            count: self.plan().count(&role.name),
            ip: self.address(address(node)),
            folder: FOLDER.into(),
            is_upgraded: lock(&self.deploys).upgraded.contains(&node),
            timer_slack: Duration::from_micros(self.plan().timer_slack_us.into()),
        };
        let start = self.start.clone();
        Box::pin(async move {
            // A fault may have moved it.
            server.ip = starling_world::net::names::own_address();
            if let Some(start) = start {
                start.recall().await;
            }
            if role.has_folder
                && let Err(error) = make_folder().await
            {
                return format!("it has no folder: {error}");
            }
            tokio::select! {
                biased;
                _ = signal::shutdown(), if !role.stops_itself => "it was asked to stop".to_owned(),
                why = (role.main)(server) => why,
            }
        })
    }

    /// Loopback addresses, so that a packet that did escape would stay on this machine.
    fn address(&self, usual: IpAddr) -> IpAddr {
        let IpAddr::V4(usual) = usual else { return usual };
        let [_, network, high, low] = usual.octets();
        IpAddr::from([127, network + 1, high, low])
    }

    fn ready_within(&self) -> Duration {
        self.ready_within
    }

    fn detector(&self) -> Option<Detector> {
        self.detector
    }

    fn is_repeatable(&self, node: NodeNo, request: &str) -> bool {
        self.role(node).is_repeatable(request)
    }

    fn on_host_of(&self, node: NodeNo) -> Vec<NodeNo> {
        // The others may be spared in their first start.
        let host = self.role(node).host.filter(|_| self.has_started.load(Relaxed));
        let all = (1..=self.plan().nodes.len() as u32).map(NodeNo);
        all.filter(|other| *other != node && host.is_some() && self.role(*other).host == host)
            .collect()
    }

    fn probe(&self, node: NodeNo) -> Box<dyn Probe> {
        if let Some(probe) = self.role(node).probe.clone() {
            let index = self.plan().index_in_role(node.index());
            return Box::new(Own(move || probe(index)));
        }
        let ip = self.address(address(node));
        Box::new(Listening(self.role(node).port.map(|port| SocketAddr::new(ip, port))))
    }
}

fn format(machine: MachineId, kind: FileSystem) {
    use starling_world::disk::{self, FileSystem as Rules};
    let rules = match kind {
        FileSystem::Ext4 => Rules::Ext4,
        FileSystem::Xfs => Rules::Xfs,
        FileSystem::Posix => Rules::Posix,
        FileSystem::Lossless => Rules::Lossless,
    };
    disk::edit(machine, |disk| disk.format(rules));
}

/// Makes the server's folder, so that it survives a loss of power.
async fn make_folder() -> std::io::Result<()> {
    fs::create_dir_all(Path::new(FOLDER)).await?;
    fs::sync_dir(Path::new("/")).await
}

/// A role's own probe, which has its own time limit.
struct Own<F>(F);

impl<F: Fn() -> Attempt + Send> Probe for Own<F> {
    fn check(&mut self, _deadline: Instant) -> BoxFuture<'_, Result<(), String>> {
        (self.0)()
    }
}

/// Connects to the port of a node, if it has one.
struct Listening(Option<SocketAddr>);

impl Probe for Listening {
    fn check(&mut self, deadline: Instant) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let Some(address) = self.0 else { return Ok(()) };
            match time::timeout_at(deadline, TcpStream::connect(address)).await {
                Ok(Ok(_accepted)) => Ok(()),
                Ok(Err(error)) => Err(format!("no connection to {address}: {error}")),
                Err(_) => Err(format!("no connection to {address} within a second")),
            }
        })
    }
}

/// The phases of a run.
struct Running {
    orchestrator: Arc<Orchestrator>,
    shared: Arc<Shared>,
    cluster: Arc<Cluster>,
    /// Each client tells here that it is done.
    clients: Vec<(ClientNo, oneshot::Receiver<()>)>,

    baseline: Baseline,
    /// Why the set-up of a job has failed.
    failed_set_up: Option<String>,
}

impl Running {
    /// Waits for the clients from this place on. Returns a sentence for each that is late.
    async fn join_clients(&mut self, from: usize) -> Vec<String> {
        let timeout = self.shared.clients.as_ref().and_then(|clients| clients.timeout);
        let timeout = timeout.max(self.shared.jobs.iter().map(|job| job.limit).max());
        let deadline = time::now() + PROGRESS_WITHIN + timeout.unwrap_or_default();
        let mut stuck = Vec::new();
        for (client, done) in self.clients.drain(from..) {
            if time::timeout_at(deadline, done).await.is_err() {
                stuck.push(format!("client {client} has not finished its last operation"));
            }
        }
        stuck
    }

    /// Waits until each node has stayed up once. Returns a sentence for each that does not.
    async fn await_uptime(&self) -> Vec<String> {
        let deadline = time::now() + self.shared.ready_within + PROGRESS_WITHIN;
        let mut stuck = Vec::new();
        for node in self.cluster.stage().node_numbers() {
            let Some(check) = &self.shared.role(node).uptime else { continue };
            while let Err(why) = check(self.shared.plan().index_in_role(node.index())) {
                if time::now() >= deadline {
                    let name = self.cluster.stage().machine_name(node.0);
                    stuck.push(format!("node {name} does not stay up: {why}"));
                    break;
                }
                time::sleep(RETRY_PAUSE).await;
            }
        }
        stuck
    }

    /// A last read returns all that was written. On a narrow link, no service could do so in time.
    fn widen_links(&self) {
        let (cluster, stage) = (&self.cluster, self.cluster.stage());
        let nodes = stage.node_numbers().into_iter().map(|node| cluster.node_machine(node));
        let nodes = Vec::from_iter(nodes);
        let mut peers = nodes.clone();
        peers.extend(stage.client_numbers().into_iter().map(|one| cluster.client_machine(one)));
        peers.push(cluster.observer());
        for &node in &nodes {
            for &peer in peers.iter().filter(|peer| **peer != node) {
                link::update(node, peer, |spec| spec.bandwidth_bytes_per_s = None);
                link::update(peer, node, |spec| spec.bandwidth_bytes_per_s = None);
            }
        }
    }

    async fn observe<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        start_on(self.cluster.observer(), work)
            .await
            .expect("the observer's machine is never stopped")
    }
}

impl Workload for Running {
    type Evidence = ();

    async fn when_ready(&mut self) {
        self.shared.has_started.store(true, Relaxed);
        for set_up in self.shared.jobs.iter().filter_map(|job| job.set_up.as_ref()) {
            self.failed_set_up = self.observe(set_up()).await.err();
            if self.failed_set_up.is_some() {
                return;
            }
        }
        if self.shared.recovery().is_some() {
            self.baseline = self.observe(Arc::clone(&self.shared).baseline()).await;
        }
    }

    async fn prepare(&mut self) -> Vec<String> {
        Vec::from_iter(self.failed_set_up.take())
    }

    fn begin(&mut self, start_ns: u64) {
        for client in self.shared.plan().clients.iter().copied() {
            let (shared, cluster) = (Arc::clone(&self.shared), Arc::clone(&self.cluster));
            let machine = cluster.client_machine(client);
            let done = match shared.plan().trial {
                true => start_on(machine, shared.work_in_trial(cluster, client, start_ns)),
                false => start_on(machine, shared.work(cluster, client, start_ns)),
            };
            self.clients.push((client, done));
        }
    }

    fn is_idle(&self) -> bool {
        self.shared.is_idle(&self.cluster)
    }

    fn settles_within(&self) -> Duration {
        self.shared.settle
    }

    async fn before_healing(&mut self) {
        lock(&self.shared.progress).is_over = true;
    }

    async fn heal(&mut self) -> Vec<String> {
        let mut stuck = Vec::new();
        if let Some(restore) = self.shared.jobs.iter().find_map(|job| job.restore) {
            stuck = self.join_clients(self.clients.len().saturating_sub(1)).await;
            restore();
        }
        if self.shared.plan().wide_last_links {
            self.widen_links();
        }
        stuck.extend(self.orchestrator.finish().await);
        if stuck.is_empty() {
            stuck = self.cluster.all_ready().await;
        }
        stuck.extend(self.join_clients(0).await);
        if stuck.is_empty() && !self.baseline.is_empty() {
            let (shared, baseline) = (Arc::clone(&self.shared), self.baseline.clone());
            stuck.extend(
                self.observe(async move { shared.recover(&baseline, true).await }).await.err(),
            );
        }
        if stuck.is_empty() {
            if !self.shared.settle.is_zero() {
                time::sleep(self.shared.settle).await;
            }
            let last = Arc::clone(&self.shared).work_last(self.baseline.clone());
            stuck.extend(self.observe(last).await.err());
        }
        let has_jobs = stuck.is_empty() && !self.shared.jobs.is_empty();
        if let Some(client) = self.shared.plan().clients.last().filter(|_| has_jobs) {
            let jobs = Arc::clone(&self.shared).last_jobs();
            let last = start_on(self.cluster.client_machine(*client), jobs);
            stuck.extend(last.await.expect("a client's machine is never stopped").err());
        }
        if stuck.is_empty() && self.shared.plan().awaits_uptime {
            stuck = self.await_uptime().await;
        }
        if let Some(mistake) = self.shared.find_mistake.and_then(|find| find()) {
            self.shared.mistake.get_or_init(|| mistake);
        }
        stuck
    }

    fn evidence(self) {}
}

/// Runs `work` as the process of `machine`. The receiver gets its result.
fn start_on<T: Send + 'static>(
    machine: MachineId,
    work: impl Future<Output = T> + Send + 'static,
) -> oneshot::Receiver<T> {
    let (done, result) = oneshot::channel();
    // An error says that the harness has given up waiting.
    machine::start(machine, move || async move { done.send(work.await).ok() });
    result
}
