//! Prepares the disks of slow servers once, for all seeds.
//!
//! That is a run of its own, with a fixed seed and without faults. So it gives the same disks in
//! each process, and a seed alone has the run that it had in a sweep. A machine whose preparation
//! fails, or has effects beyond its disk, gets no disk from it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_events::world;
use starling_world::disk::{self, Packed, Snapshot};
use starling_world::{machine, post_mortem, process, system, time, trace};

use super::Shared;
use super::servers::equip;
use crate::machine::NodeNo;
use crate::plan::Length;
use crate::report::{Report, Verdict};
use crate::run::{self, Cluster, Servers as _, Workload};
use crate::subject::Keeping;
use crate::sweep::{self, guarded_with};
use crate::sync::lock;
use crate::system::describe::Sim;
use crate::system::describe::role::{Prepared, Role};
use crate::system::describe::start::{Facts, Start};
use crate::system::draw::script::{Node, Script};

/// The time for a server to come to rest and to stop, once it is ready.
const STOP_WITHIN: Duration = Duration::from_secs(60);

/// The machines that have ended, each with its disk if that is to be kept.
type Done = Arc<Mutex<BTreeMap<u32, Option<(Facts, Snapshot)>>>>;

/// The start of `plan`. It runs now, unless this process knows it.
pub(super) fn of(sim: &Sim, plan: &Script) -> Option<Arc<Start>> {
    cached(sim, plan, |own| {
        // The calling thread may be reserved for the plan's own run.
        let (start, bytes) =
            std::thread::scope(|scope| scope.spawn(|| prepare(sim, own)).join()).ok()?;
        start.unpack(&bytes)
    })
}

/// Runs the start of `plan` in a child, so that later children inherit it. If that fails, each of
/// those tries for itself, and reports what goes wrong.
pub(crate) fn learn(sim: &Sim, plan: &Script, limit: Duration) {
    cached(sim, plan, |own| {
        let job = || {
            sweep::mute();
            let (start, bytes) = prepare(sim, own);
            postcard::to_vec(&start).map(|head| [head, bytes].concat()).unwrap_or_default()
        };
        let output = sweep::output_of(limit, job, |_| {}).ok()?;
        let (start, bytes) = postcard::take_from_bytes::<Start<Packed>>(&output).ok()?;
        start.unpack(bytes)
    });
}

fn cached(
    sim: &Sim,
    plan: &Script,
    make: impl FnOnce(&Script) -> Option<Start>,
) -> Option<Arc<Start>> {
    (plan.shared_start && sim.shares_start()).then_some(())?;
    let own = Script {
        nodes: plan
            .nodes
            .iter()
            .map(|node| Node { zone: 1, drift_ppm: 0, ..node.clone() })
            .collect(),
        mutant: plan.mutant.clone(),
        date: plan.date,
        length: Length { faults_ms: 0, total_ms: 0 },
        ..crate::system::draw::empty(sim, (0, 0), 0)
    };
    let key = crate::plan::Plan::to_json(&own);
    let known = lock(&sim.starts).get(&key).cloned();
    let start = known.or_else(|| make(&own).map(Arc::new))?;
    lock(&sim.starts).insert(key, Arc::clone(&start));
    Some(start)
}

/// Also returns the bytes of all files.
fn prepare(sim: &Sim, plan: &Script) -> (Start<Packed>, Vec<u8>) {
    let (done, mut shared) = (Done::default(), Shared::new(sim, plan, None));
    shared.roles.iter_mut().for_each(|role| only_prepare(role, Arc::clone(&done)));
    let work = Preparing { shared: Arc::new(shared), done: Arc::clone(&done) };
    let (report, trace) = post_mortem::unstopped(|| {
        guarded_with(|| {
            let run = run::run(plan, work.shared.clone(), (Keeping::Nothing, &[]), |_, _| work);
            (run.report, run.trace)
        })
    });
    let (mut kept, mut bytes) = (BTreeMap::new(), Vec::new());
    for (number, left) in std::mem::take(&mut *lock(&done)) {
        if let (Some((facts, snapshot)), Some(trace), Verdict::Ok) = (left, &trace, report.verdict)
            && trace.observations().iter().all(|seen| seen.process.machine.number() != number)
        {
            let output = trace.remains()[number as usize].output.clone().into();
            kept.insert(number, (Facts { output, ..facts }, Packed::new(&snapshot, &mut bytes)));
        }
    }
    let leaks = report.events.into_keys().filter(|name| name.starts_with("leaked_")).collect();
    let digest = trace.map_or(0, |trace| trace.digest() as u64);
    (Start { kept, inputs: report.inputs, leaks, digest }, bytes)
}

fn only_prepare(role: &mut Role, done: Done) {
    let preparation = role.preparation.clone();
    role.main = Arc::new(move |server| {
        let (work, done) = (preparation.as_ref().map(|begin| begin(server)), Arc::clone(&done));
        Box::pin(async move {
            let how = if let Some(work) = work { work.await } else { None };
            let (own, took_ns) = (process::current().machine, starling_world::now());
            let how = how.filter(|_| !machine::has_contacts(own));
            let left =
                how.map(|how| (Facts { how, took_ns, output: Vec::new() }, disk::snapshot(own)));
            lock(&done).insert(own.number(), left);
            std::future::pending().await
        })
    });
}

struct Preparing {
    shared: Arc<Shared>,
    done: Done,
}

impl Workload for Preparing {
    type Evidence = ();

    async fn start(&mut self, cluster: &Arc<Cluster>) -> Vec<String> {
        equip(&self.shared, cluster);
        cluster.start_all();
        let deadline = time::now() + self.shared.ready_within() + STOP_WITHIN;
        let mut busy = Vec::from_iter(
            cluster.stage().node_numbers().into_iter().map(|node| cluster.node_machine(node)),
        );
        while !busy.is_empty() && time::now() < deadline {
            time::sleep(Duration::from_millis(50)).await;
            let is_over = |id: &mut process::MachineId| {
                machine::has_contacts(*id) || lock(&self.done).contains_key(&id.number())
            };
            busy.extract_if(.., is_over).for_each(machine::pause);
        }
        Vec::new()
    }

    fn begin(&mut self, _start_ns: u64) {}

    async fn heal(&mut self) -> Vec<String> {
        Vec::new()
    }

    fn evidence(self) {}
}

impl Start<Packed> {
    fn unpack(self, bytes: &[u8]) -> Option<Start> {
        let Self { kept, inputs, leaks, digest } = self;
        let kept = kept
            .into_iter()
            .map(|(number, (facts, disk))| Some((number, (facts, disk.unpack(bytes)?))));
        Some(Start { kept: kept.collect::<Option<_>>()?, inputs, leaks, digest })
    }
}

impl Start {
    /// Gives the nodes their disks, before anything runs.
    pub(super) fn install(&self, cluster: &Cluster) {
        self.inputs.note_again();
        for (number, (_, snapshot)) in &self.kept {
            disk::edit(cluster.node_machine(NodeNo(*number)), |disk| disk.restore(snapshot));
        }
    }

    /// The milliseconds by which all wall clocks are ahead, so that no file is from the future.
    pub(super) fn lead_ms(&self) -> u64 {
        let earlier = self.kept.values().filter(|(facts, _)| facts.how == Prepared::Started);
        earlier.map(|(facts, _)| facts.took_ns.div_ceil(1_000_000)).max().unwrap_or(0)
    }

    /// Takes the place of the preparation, in the first process of the current machine.
    pub(super) async fn recall(&self) {
        let own = process::current();
        let Some((facts, _)) = self.kept.get(&own.machine.number()).filter(|_| own.epoch == 1)
        else {
            return;
        };
        trace::add(world::SharedStart { digest: self.digest }.pack());
        facts.output.iter().for_each(|line| system::print(world::Stdout::NAME, || line.clone()));
        if facts.how == Prepared::SetUp {
            run::sleep_until(facts.took_ns).await;
            trace::add(world::ProcessSetUp.pack());
        }
    }

    /// What has leaked from the host into the disks has leaked into the run of `report`.
    pub(super) fn count_leaks(&self, report: &mut Report) {
        self.leaks.iter().for_each(|name| *report.events.entry(name.clone()).or_default() += 1);
    }
}
