//! Begins and ends the faults of a run, and writes down their effects for the checks.
//!
//! Faults may overlap. The state of a link, disk or process follows from the set of faults that are
//! active. It is computed anew whenever one begins or ends, so the end of one fault never repairs
//! what another still breaks.

mod effects;
mod links;
mod record;
mod script;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_world::task::{self, JoinHandle};
use starling_world::{clock, disk, machine, time, trace};
use tokio::sync::oneshot;

use super::cluster::{Cluster, Death};
use super::{BoxFuture, lock, sleep_until};
use crate::effect::Disturbance;
use crate::machine::{Machine, NodeNo};
use crate::plan::{At, Cause, Fault, FaultKind};

/// Injects the faults that only one system has. Each is known by its place in the plan. They
/// [log](Faults::log) their own effects.
pub trait OwnFaults: Send + Sync + 'static {
    /// Applies the beginning of a fault, or its end.
    fn change(&self, place: usize, begins: bool);

    /// Runs the steps between those two. The future is dropped when the fault ends.
    fn play(&self, place: usize) -> BoxFuture<'_, ()>;
}

/// The faults of a run.
pub struct Faults {
    planned: Vec<Fault<Cause>>,
    cluster: Arc<Cluster>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The active faults: their places in the plan, and when they began.
    active: BTreeMap<usize, u64>,
    /// The active faults that do nothing now: flapping links that are whole.
    resting: BTreeSet<usize>,
    /// The nodes that each fault keeps down, since when, and how.
    held: BTreeMap<(usize, NodeNo), (u64, Death)>,
    /// True once healing begins. No fault begins after that.
    over: bool,
    log: Vec<Disturbance>,
    counts: BTreeMap<String, u64>,
    record: record::Record,
}

/// What begins and ends faults.
#[derive(Clone)]
struct Injection {
    faults: Arc<Faults>,
    own: Option<Arc<dyn OwnFaults>>,
}

/// The tasks of the faults.
pub(super) struct Scheduled {
    injection: Injection,
    tasks: Vec<JoinHandle<()>>,
}

impl Scheduled {
    /// Ends all faults, and prevents those that have not begun.
    pub(super) fn end_all(self) {
        for task in self.tasks {
            task.abort();
        }
        let active: Vec<usize> = {
            let mut state = lock(&self.injection.faults.state);
            state.over = true;
            state.active.keys().copied().collect()
        };
        for place in active {
            self.injection.end(place);
        }
    }
}

impl Injection {
    async fn one(self, place: usize, start_ns: u64) {
        let Faults { planned, cluster, .. } = &*self.faults;
        let fault = &planned[place];
        match &fault.at {
            At::Ms(ms) => {
                sleep_until(start_ns + ms * 1_000_000).await;
                self.begin(place);
            }
            At::On(trigger) => {
                let (tell, happened) = oneshot::channel();
                let machine = match trigger.machine {
                    Machine::Node(node) => cluster.node_machine(node),
                    Machine::Client(client) => cluster.client_machine(client),
                };
                let injection = self.clone();
                let at_once = trigger.after_us == 0;
                let event = trigger.event.clone().leak();
                trace::on(machine, event, trigger.count, move || {
                    if at_once {
                        injection.begin(place);
                    }
                    tell.send(()).ok();
                });
                // An error says that the run ended before the event came.
                happened.await.ok();
                if !at_once {
                    time::sleep(Duration::from_micros(trigger.after_us)).await;
                    self.begin(place);
                }
            }
        }
        let over = Duration::from_millis(fault.for_ms);
        time::timeout(over, self.play(place)).await.ok();
        self.end(place);
    }

    fn begin(&self, place: usize) {
        let fault = &self.faults.planned[place];
        {
            let mut state = lock(&self.faults.state);
            if state.over {
                return;
            }
            state.active.insert(place, starling_world::now());
            *state.counts.entry(fault.what.name().to_owned()).or_default() += 1;
        }
        trace::emit("fault_begins", u64::from(fault.id), 0);
        self.change(place, true);
    }

    /// Runs the steps of a fault between its beginning and its end. Never returns: the caller ends
    /// it.
    async fn play(&self, place: usize) {
        match self.faults.common(place) {
            Some(kind) => self.faults.play(place, kind).await,
            None => self.own().play(place).await,
        }
        std::future::pending().await
    }

    fn end(&self, place: usize) {
        let faults = &self.faults;
        let start_ns = {
            let mut state = lock(&faults.state);
            state.resting.remove(&place);
            state.active.remove(&place)
        };
        let Some(start_ns) = start_ns else { return };
        trace::emit("fault_ends", u64::from(faults.planned[place].id), 0);
        self.change(place, false);
        let end_ns = starling_world::now();
        lock(&faults.state).record.ended.push((place, start_ns, end_ns));
        for fault in faults.common(place).into_iter().flat_map(|kind| faults.effects(kind)) {
            faults.log(Disturbance { fault, start_ns, end_ns });
        }
    }

    fn change(&self, place: usize, begins: bool) {
        match self.faults.common(place) {
            Some(kind) => self.faults.change(place, kind, begins),
            None => self.own().change(place, begins),
        }
    }

    fn own(&self) -> &dyn OwnFaults {
        self.own.as_deref().expect("a plan with own faults needs `Workload::own_faults`")
    }
}

impl Faults {
    pub(super) fn new(planned: Vec<Fault<Cause>>, cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self { planned, cluster: Arc::clone(cluster), state: Mutex::default() })
    }

    /// Spawns one task for each fault, which begins and ends it. Times count from `start_ns`.
    pub(super) fn schedule(
        self: &Arc<Self>,
        start_ns: u64,
        own: Option<Arc<dyn OwnFaults>>,
    ) -> Scheduled {
        let injection = Injection { faults: Arc::clone(self), own };
        let spawn = |place| task::spawn(injection.clone().one(place, start_ns));
        Scheduled { tasks: (0..self.planned.len()).map(spawn).collect(), injection }
    }

    /// Logs an effect of a fault.
    pub fn log(&self, effect: Disturbance) {
        lock(&self.state).log.push(effect);
    }

    /// How often each kind of fault began.
    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        lock(&self.state).counts.clone()
    }

    /// Adds the effects that are known when the run ends.
    pub(super) fn close_log(&self) {
        let last = self.cluster.take_down_log().into_iter().chain(self.rough_links());
        lock(&self.state).log.extend(last);
    }

    /// The effects of all faults, and of what went wrong by itself.
    pub(super) fn take_log(&self) -> Vec<Disturbance> {
        let mut log = std::mem::take(&mut lock(&self.state).log);
        log.sort_by_key(|disturbance| (disturbance.start_ns, disturbance.end_ns));
        log
    }

    /// The fault at `place`, unless it is one of the system's own.
    fn common(&self, place: usize) -> Option<&FaultKind> {
        match &self.planned[place].what {
            Cause::Common(kind) => Some(kind),
            Cause::Own { .. } => None,
        }
    }

    /// Applies the beginning of a fault, or its end.
    fn change(&self, place: usize, kind: &FaultKind, begins: bool) {
        let machine = |node: &NodeNo| self.cluster.node_machine(*node);
        let left = |count: &u32| if begins { u64::from(*count) } else { 0 };
        match kind {
            FaultKind::Partition { .. }
            | FaultKind::OneWay { .. }
            | FaultKind::Isolate { .. }
            | FaultKind::ZoneSplit { .. }
            | FaultKind::SlowLink { .. }
            | FaultKind::LossyLink { .. }
            | FaultKind::FlappingLink { .. }
            | FaultKind::LossyDatagrams { .. } => self.set_links(),
            FaultKind::Crash { node } | FaultKind::Away { node } => {
                self.set_down(place, &[*node], Death::Kill, begins);
            }
            FaultKind::CrashMinority { nodes } | FaultKind::FullRestart { order: nodes, .. } => {
                self.set_down(place, nodes, Death::Kill, begins);
            }
            // Its script takes the node down.
            FaultKind::RolledBackDisk { .. } if begins => {}
            FaultKind::RolledBackDisk { node, .. } => self.bring_up(place, *node),
            FaultKind::WipedDisk { node } => {
                self.set_down(place, std::slice::from_ref(node), Death::Kill, begins);
                if begins {
                    self.wipe(*node);
                }
            }
            FaultKind::PowerLoss { nodes } => self.set_down(place, nodes, Death::Power, begins),
            // Its script stops the nodes one by one. At its end all must run.
            FaultKind::RollingRestart { nodes, .. } => {
                if !begins {
                    self.set_down(place, nodes, Death::Stop, false);
                }
            }
            FaultKind::Pause { node } | FaultKind::LongPause { node } => self.set_pause(*node),
            FaultKind::PauseMany { nodes } => nodes.iter().for_each(|n| self.set_pause(*n)),
            FaultKind::ClockDrift { node, .. } => self.set_drift(*node),
            // The clocks stay as they are.
            FaultKind::HoursPass { hours } if begins => self.cluster.turn_clocks(*hours),
            FaultKind::HoursPass { .. } => {}
            FaultKind::ClockStep { node, ms } => {
                clock::step(machine(node), if begins { *ms } else { -ms });
            }
            FaultKind::SlowDisk { node, .. } => self.set_disk_speed(*node),
            FaultKind::FailingFsync { node, count } => disk::fail_syncs(machine(node), left(count)),
            FaultKind::FailingReads { node, count } => disk::fail_reads(machine(node), left(count)),
            FaultKind::FailingWrites { node, count } => {
                disk::fail_writes(machine(node), left(count))
            }
            FaultKind::DiskFull { node, .. } => self.set_disk_room(*node),
        }
    }

    /// The faults that are active and do something now.
    fn active(&self) -> Vec<&FaultKind> {
        let state = lock(&self.state);
        let places = state.active.keys().filter(|place| !state.resting.contains(place));
        places.filter_map(|place| self.common(*place)).collect()
    }

    /// Takes `nodes` down when the fault at `place` begins, and releases them when it ends.
    pub fn set_down(&self, place: usize, nodes: &[NodeNo], death: Death, begins: bool) {
        for node in nodes {
            if begins {
                self.take_down(place, *node, death);
            } else {
                self.bring_up(place, *node);
            }
        }
    }

    fn set_pause(&self, node: NodeNo) {
        let paused = |kind: &&FaultKind| {
            matches!(kind, FaultKind::Pause { node: n } | FaultKind::LongPause { node: n } if *n == node)
                || matches!(kind, FaultKind::PauseMany { nodes } if nodes.contains(&node))
        };
        if self.active().iter().any(paused) {
            machine::pause(self.cluster.node_machine(node));
        } else {
            machine::resume(self.cluster.node_machine(node));
        }
    }

    fn set_drift(&self, node: NodeNo) {
        const MOST: i64 = 100_000;
        let mut drift = self.cluster.stage().nodes[node.index()].drift_ppm;
        for kind in self.active() {
            if let FaultKind::ClockDrift { node: n, ppm } = kind
                && *n == node
            {
                drift += ppm;
            }
        }
        clock::drift(self.cluster.node_machine(node), drift.clamp(-MOST, MOST) as i32);
    }

    fn set_disk_speed(&self, node: NodeNo) {
        let mut slowest = 1;
        for kind in self.active() {
            if let FaultKind::SlowDisk { node: n, factor } = kind
                && *n == node
            {
                slowest = slowest.max(*factor);
            }
        }
        disk::slow(self.cluster.node_machine(node), f64::from(slowest));
    }

    fn set_disk_room(&self, node: NodeNo) {
        let machine = self.cluster.node_machine(node);
        let mut capacity: Option<u64> = None;
        for kind in self.active() {
            if let FaultKind::DiskFull { node: n, room_bytes } = kind
                && *n == node
            {
                let limit = disk::used(machine) + room_bytes;
                capacity = Some(capacity.map_or(limit, |other| other.min(limit)));
            }
        }
        disk::limit_capacity(machine, capacity);
    }
}
