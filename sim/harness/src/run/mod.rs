//! The driver: runs one plan of any system in a world of its own.
//!
//! ```text
//! machines on, every node ready          t = 0 for the plan's times
//!   faults begin and end, clients do their operations
//! faults_ms: every fault ends, and what is down starts
//!   if the system needs it: an operator recovers it
//!   if the plan has outages: they begin, the core works alone, they end
//!   the system heals                     in time, or the run is stuck
//! total_ms: the evidence is collected
//! ```
//!
//! A system supplies its [`Servers`] and its [`Workload`]. All of it runs on one thread. The locks
//! are here because futures must be `Send`. None is held across an await.

mod cluster;
pub(crate) mod course;
pub(crate) mod decode;
mod faults;
pub(crate) mod http;
pub(crate) mod logs;
pub(crate) mod pcap;
pub(crate) mod steps;
mod text;
pub(crate) mod trial;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_world::process::MachineId;
use starling_world::trace::{Keep, Trace};
use starling_world::{Config, time};
use tokio::sync::oneshot;

use crate::effect::Disturbance;
use crate::page::Event;
use crate::plan::{Plan, Reseed, Stage};
use crate::report::{Finding, Report, STEPS_DROPPED, Verdict};
use crate::subject::Keeping;
use crate::summary::overlaps::Span;
use crate::sync::lock;

pub use cluster::{Cluster, Death, Probe, READY_MS, Servers, address, host, observer_address};
pub(crate) use course::Course;
pub(crate) use faults::Overseer;
pub(crate) use faults::scripted;
pub use faults::{Faults, OwnFaults};

/// The time of every wall clock at the start: the first moment of 2026.
pub const WALL_START_MS: u64 = crate::plan::date::Date::DEFAULT_MS;

/// A future behind a pointer.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What a system does in a run, beside serving. The driver calls the methods in their order. Those
/// that return sentences say what did not happen in time. That skips the rest, up to the evidence.
pub trait Workload: Send + 'static {
    /// What its checks need to know of the run.
    type Evidence: Send + 'static;

    /// Starts the nodes, and waits until they are ready.
    fn start(&mut self, cluster: &Arc<Cluster>) -> impl Future<Output = Vec<String>> + Send {
        cluster.start_all();
        cluster.all_ready()
    }

    /// Uses the system before the plan's times begin.
    #[doc(hidden)]
    fn when_ready(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Looks at the system before the first fault. The plan's times have begun.
    fn prepare(&mut self) -> impl Future<Output = Vec<String>> + Send {
        std::future::ready(Vec::new())
    }

    /// What injects the faults whose cause is [`Cause::Own`](crate::plan::Cause::Own).
    fn own_faults(&self) -> Option<Arc<dyn OwnFaults>> {
        None
    }

    /// Starts the clients. The plan's times count from `start_ns`.
    fn begin(&mut self, start_ns: u64);

    /// True if the plan's length is only a limit. The time for faults then ends once it
    /// [is idle](Self::is_idle).
    #[doc(hidden)]
    fn ends_when_idle(&self) -> bool {
        false
    }

    /// In a trial: true if no client has work left. Until then, the time for faults goes on.
    #[doc(hidden)]
    fn is_idle(&self) -> bool {
        false
    }

    /// In a trial: for how long after that the nodes may begin work that the clients have caused.
    #[doc(hidden)]
    fn settles_within(&self) -> Duration {
        Duration::ZERO
    }

    /// Runs when the time for faults is over, before they end.
    fn before_healing(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// What an operator must do before any core can be healthy. It runs without any fault, and the
    /// outages begin after it. With `None`, they begin in the moment when the other faults end.
    fn recovery(&mut self) -> Option<BoxFuture<'_, ()>> {
        None
    }

    /// Runs while the plan's [outages](Plan::outages) are the only faults, if it has any. They end
    /// when this returns.
    fn with_core(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Waits for the clients, and until the system has recovered.
    fn heal(&mut self) -> impl Future<Output = Vec<String>> + Send;

    /// Ends the run.
    fn evidence(self) -> Self::Evidence;
}

/// A run that is over.
#[derive(Debug)]
#[non_exhaustive]
pub struct Run<E> {
    /// What the workload collected, or the panic that ended the run.
    pub evidence: std::thread::Result<E>,
    /// Sentences about what did not happen in time.
    pub stuck: Vec<String>,
    /// The same as findings.
    pub late: Vec<Finding>,
    /// The effects of all faults, ordered by their start.
    pub disturbances: Vec<Disturbance>,
    /// When each fault was in effect. The report has their [overlaps](Report::note_overlaps).
    pub spans: Vec<Span>,
    /// The trace, with the events that were to be kept.
    pub trace: Trace,
    /// The digest and the counts. Its verdict is `crash` after a panic, and otherwise `ok` until
    /// the system's checks change it.
    pub report: Report,
    stage: Stage,
    faults: Vec<course::Entry>,
    logged: Vec<logs::Logged>,
    /// The steps at which aimed faults began, in words, by the ids of the faults.
    pub(crate) hits: BTreeMap<u32, String>,
}

/// Runs `plan`. `kinds` are the events that the trace keeps in any case. `workload` is called in
/// the world, when the machines are there and nothing runs on them yet.
pub fn run<W: Workload>(
    plan: &impl Plan,
    servers: Arc<dyn Servers>,
    (keeping, kinds): (Keeping, &'static [&'static str]),
    workload: impl FnOnce(&Arc<Cluster>, &Arc<Faults>) -> W + Send + 'static,
) -> Run<W::Evidence> {
    run_with(plan, Extras::default(), servers, (keeping, kinds), workload)
}

/// How far a run has come. It is kept outside of the world, for the report of a panic.
#[derive(Default)]
struct Reached {
    injector: Option<Arc<Faults>>,
    start_ns: Option<u64>,
}

impl Reached {
    fn follow(&mut self, course: &Course, cluster: &Arc<Cluster>) -> Arc<Faults> {
        let faults = self.injector.insert(Faults::new(course, cluster));
        *lock(&cluster.faults) = Arc::downgrade(faults);
        Arc::clone(faults)
    }
}

/// What a run has beyond its plan.
#[derive(Default)]
pub(crate) struct Extras {
    /// By how much all wall clocks are ahead of its date.
    pub(crate) lead_ms: u64,
    /// As in [`Branching::run_and_branch`](crate::subject::Branching::run_and_branch).
    pub(crate) branch: Option<Branch>,
}

type Branch = (Option<u64>, Box<dyn FnOnce() -> Course + Send>);

/// Like [`run`].
pub(crate) fn run_with<W: Workload>(
    plan: &impl Plan,
    Extras { lead_ms, branch }: Extras,
    servers: Arc<dyn Servers>,
    (keeping, kinds): (Keeping, &'static [&'static str]),
    workload: impl FnOnce(&Arc<Cluster>, &Arc<Faults>) -> W + Send + 'static,
) -> Run<W::Evidence> {
    let (header, stage) = (plan.header(), plan.stage());

    let logs = (keeping == Keeping::TraceAndLogs).then(logs::capture);
    if logs.is_none() {
        logs::print_wanted(plan.drawn_by());
    }
    let keep_trace = match keeping {
        Keeping::Nothing | Keeping::Mutants => Keep::Kinds(kinds),
        Keeping::Trace | Keeping::TraceAndLogs => Keep::All,
    };
    let wall_start_ms = plan.date_ms().unwrap_or(WALL_START_MS);
    let config = Config { seed: header.seed, wall_start_ms, keep_trace };
    let reached: Arc<Mutex<Reached>> = Arc::default();
    let inside = (stage.clone(), Course::of(plan), Arc::clone(&reached));
    let finished = starling_world::try_run(config, async move {
        let (stage, course, reached) = inside;
        starling_world::system::begin_later(lead_ms);
        if let Some(mutant) = header.mutant {
            starling_world::mutant::switch_on(mutant.leak());
        } else if keeping == Keeping::Mutants {
            starling_world::mutant::note_all();
        }
        let cluster = Cluster::build(stage, servers);
        if course.names_steps() {
            starling_world::tap::set(cluster.clone());
        }
        let faults = lock(&reached).follow(&course, &cluster);
        let mut workload = workload(&cluster, &faults);
        let stuck = drive(&mut workload, &cluster, faults, (course, branch), &reached).await;
        let stuck = Vec::from_iter(stuck.iter().map(|sentence| cluster.finding_of(sentence)));
        (workload.evidence(), stuck, starling_world::mutant::noted())
    });
    let (evidence, late, mutants) = match finished.output {
        Ok((evidence, stuck, mutants)) => (Ok(evidence), stuck, mutants),
        Err(panic) => (Err(panic), Vec::new(), BTreeSet::new()),
    };
    let verdict = if evidence.is_ok() { Verdict::Ok } else { Verdict::Crash };
    let Reached { injector, start_ns } = std::mem::take(&mut *lock(&reached));
    let (trace, injector) = (finished.trace, injector.as_ref());
    let counters = trace.counters().into_iter();
    let mut report = Report {
        digest: format!("{:032x}", trace.digest()),
        simulated_ms: u64::try_from(finished.simulated.as_millis()).unwrap_or(u64::MAX),
        events: counters.map(|(kind, count)| (kind.to_owned(), count)).collect(),
        mutants: mutants.into_iter().map(str::to_owned).collect(),
        inputs: crate::host::inputs::Inputs::take(),
        start_ns,
        ..Report::new(verdict)
    };
    if let Some(faults) = injector {
        faults.count(&mut report);
    }
    // Nothing asks for the steps of a branch, and there may be many.
    if let Some(faults) = injector.filter(|faults| !faults.is_branch()) {
        let (steps, dropped) = lock(&faults.cluster.steps).distinct();
        report.steps = steps;
        report.events.extend((dropped > 0).then(|| (STEPS_DROPPED.to_owned(), dropped)));
    }
    let spans = injector.map(|faults| faults.report_to(&mut report)).unwrap_or_default();
    report.note_overlaps(&spans);
    let disturbances = injector.map(|faults| faults.take_log()).unwrap_or_default();
    let logged = logs.map(|logs| logs.take()).unwrap_or_default();
    let stuck = late.iter().map(Finding::to_string).collect();
    let hits = injector.map(|faults| faults.hits()).unwrap_or_default();
    let faults = injector.map(|faults| faults.planned().map(|(_, one)| one.clone()).collect());
    let faults = faults.unwrap_or_default();
    Run { evidence, stuck, late, disturbances, spans, trace, report, stage, faults, logged, hits }
}

async fn drive(
    workload: &mut impl Workload,
    cluster: &Arc<Cluster>,
    mut faults: Arc<Faults>,
    (mut course, mut branch): (Course, Option<Branch>),
    reached: &Mutex<Reached>,
) -> Vec<String> {
    // Its branches may need to fork in the start, so they cannot share that.
    if let Some((_, next)) =
        branch.take_if(|(at_ms, _)| at_ms.is_none() && course.has_steps_in_start)
    {
        course = next();
        faults = lock(reached).follow(&course, cluster);
    }
    trial::follow(&faults);
    let mut early = faults.early();
    let mut stuck = early.during(workload.start(cluster)).await;
    lock(&cluster.steps).suspend();
    if stuck.is_empty() {
        workload.when_ready().await;
    }
    let start_ns = starling_world::now();
    if stuck.is_empty() {
        stuck = workload.prepare().await;
    }
    crate::twins::leak();
    if stuck.is_empty() {
        if let Some((_, next)) = branch.take_if(|(at_ms, _)| at_ms.is_none()) {
            course = next();
            faults = lock(reached).follow(&course, cluster);
            early.replace(&faults);
            trial::follow(&faults);
        } else if let Some((Some(at_ms), next)) = branch {
            let (faults, at_ns) = (Arc::clone(&faults), start_ns + at_ms * 1_000_000);
            let fork = move || {
                let future = next();
                faults.keep_only(&future.faults);
                future.reseeds.last().inspect(|last| starling_world::reseed::at(at_ns, last.seed));
            };
            if at_ms == 0 { fork() } else { starling_world::branch::at(at_ns, fork) }
        }
        lock(reached).start_ns = Some(start_ns);
        for Reseed { at_ms, seed } in &course.reseeds {
            starling_world::reseed::at(
                start_ns.saturating_add(at_ms.saturating_mul(1_000_000)),
                *seed,
            );
        }
        let scheduled = early.schedule(start_ns, workload.own_faults());
        workload.begin(start_ns);
        let length = Duration::from_millis(course.length.faults_ms);
        if course.is_trial {
            time::timeout(length, trial::until_quiet(workload, cluster, &faults)).await.ok();
        } else if workload.ends_when_idle() {
            time::timeout(length, trial::until_idle(workload)).await.ok();
        } else {
            time::sleep(length).await;
        }
        lock(&cluster.steps).end();
        workload.before_healing().await;
        if let Some(recovery) = workload.recovery() {
            scheduled.end_other_faults();
            recovery.await;
        }
        if scheduled.leave_only_outages() {
            workload.with_core().await;
        }
        scheduled.end_outages();
        stuck = workload.heal().await;
    }
    for node in cluster.stage().node_numbers().into_iter().filter(|_| !stuck.is_empty()) {
        starling_world::debugger::note_threads(cluster.node_machine(node));
    }
    if !course.is_trial && !workload.ends_when_idle() {
        sleep_until(start_ns + course.length.total_ms * 1_000_000).await;
    }
    faults.close_log();
    stuck
}

/// The events that `trace` has kept, as plain data.
pub fn events(trace: &Trace) -> impl Iterator<Item = Event> {
    trace.events().map(|event| Event {
        at_ns: event.at_ns,
        machine: event.process.machine.number(),
        kind: event.kind.to_owned(),
        a: event.a,
        b: event.b,
    })
}

/// Runs `work` as the process of `machine`. The receiver gets its result, unless it is killed.
/// That comes after `work` has closed its connections, which decides the order of tasks.
#[doc(hidden)]
#[track_caller]
pub fn start_on<T: Send + 'static>(
    machine: MachineId,
    work: impl Future<Output = T> + Send + 'static,
) -> oneshot::Receiver<T> {
    let (done, result) = oneshot::channel();
    // An error says that nobody waits any more.
    starling_world::machine::start(machine, move || async move { done.send(work.await).ok() });
    result
}

/// Sleeps until this time of the run.
#[doc(hidden)]
pub async fn sleep_until(at_ns: u64) {
    time::sleep(Duration::from_nanos(at_ns.saturating_sub(starling_world::now()))).await;
}
