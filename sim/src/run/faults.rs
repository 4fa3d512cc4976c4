//! Begins and ends the faults of a run, and writes down their effects for the oracle.
//!
//! Faults may overlap. The state of a link, disk or process follows from the set of faults that are
//! active. It is computed anew whenever one begins or ends, so the end of one fault never repairs
//! what another still breaks.

mod copy;
mod effects;
mod folder;
mod links;
mod restore;
mod script;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_world::task::{self, JoinHandle};
use starling_world::{clock, disk, machine, time, trace};
use tokio::sync::oneshot;

use crate::history::Disturbance;
use crate::machine::{Machine, NodeNo};
use crate::plan::{At, Damage, Fault, FaultKind, Scenario};

use folder::Taken;
pub(super) use folder::{snapshot_folder, snapshot_name};

use super::cluster::{Cluster, Death};
use super::lock;

/// The faults of a run.
pub(super) struct Faults {
    plan: Arc<Scenario>,
    cluster: Arc<Cluster>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The active faults: their places in the plan, and when they began.
    active: BTreeMap<usize, u64>,
    /// The active faults that do nothing now: flapping links that are whole.
    resting: BTreeSet<usize>,
    /// The nodes that each fault keeps down, and since when.
    held: BTreeMap<(usize, NodeNo), u64>,
    /// True once healing begins. No fault begins after that.
    over: bool,
    log: Vec<Disturbance>,
    /// The nodes whose data was damaged, and when.
    damaged: Vec<(NodeNo, u64)>,
    /// Snapshots that were asked for.
    snapshots: Vec<Taken>,
    /// Sentences about what an operator found wrong.
    wrong: Vec<String>,
    counts: BTreeMap<String, u64>,
}

impl Faults {
    pub(super) fn new(plan: &Arc<Scenario>, cluster: &Arc<Cluster>) -> Self {
        Self { plan: Arc::clone(plan), cluster: Arc::clone(cluster), state: Mutex::default() }
    }

    /// Spawns one task for each fault, which begins and ends it. Times count from `start_ns`.
    pub(super) fn schedule(self: &Arc<Self>, start_ns: u64) -> Vec<JoinHandle<()>> {
        (0..self.plan.faults.len())
            .map(|place| task::spawn(Arc::clone(self).one(place, start_ns)))
            .collect()
    }

    async fn one(self: Arc<Self>, place: usize, start_ns: u64) {
        let fault = &self.plan.faults[place];
        match &fault.at {
            At::Ms(ms) => {
                let at_ns = start_ns + ms * 1_000_000;
                let wait_ns = at_ns.saturating_sub(starling_world::now());
                time::sleep(Duration::from_nanos(wait_ns)).await;
                self.begin(place);
            }
            At::On(trigger) => {
                let (tell, happened) = oneshot::channel();
                let machine = match trigger.machine {
                    Machine::Node(node) => self.cluster.node_machine(node),
                    Machine::Client(client) => self.cluster.client_machine(client),
                };
                let faults = Arc::clone(&self);
                let at_once = trigger.after_us == 0;
                trace::on(machine, trigger.event.name(), trigger.count, move || {
                    if at_once {
                        faults.begin(place);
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

    /// Ends all faults, and prevents those that have not begun.
    pub(super) fn end_all(&self, tasks: Vec<JoinHandle<()>>) {
        for task in tasks {
            task.abort();
        }
        let active: Vec<usize> = {
            let mut state = lock(&self.state);
            state.over = true;
            state.active.keys().copied().collect()
        };
        for place in active {
            self.end(place);
        }
    }

    /// How often each kind of fault began.
    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        lock(&self.state).counts.clone()
    }

    /// The effects of all faults, and of what went wrong by itself.
    pub(super) fn take_log(&self) -> Vec<Disturbance> {
        let mut log = std::mem::take(&mut lock(&self.state).log);
        log.extend(self.cluster.take_down_log());
        log.extend(self.rough_links());
        log.extend(self.damages());
        log.sort_by_key(|disturbance| (disturbance.start_ns, disturbance.end_ns));
        log
    }

    fn begin(&self, place: usize) {
        let fault = &self.plan.faults[place];
        {
            let mut state = lock(&self.state);
            if state.over {
                return;
            }
            state.active.insert(place, starling_world::now());
            *state.counts.entry(fault.what.name().to_owned()).or_default() += 1;
        }
        trace::emit("fault_begins", u64::from(fault.id), 0);
        self.change(place, true);
    }

    fn end(&self, place: usize) {
        let fault = &self.plan.faults[place];
        let start_ns = {
            let mut state = lock(&self.state);
            state.resting.remove(&place);
            state.active.remove(&place)
        };
        let Some(start_ns) = start_ns else { return };
        trace::emit("fault_ends", u64::from(fault.id), 0);
        self.change(place, false);
        let end_ns = starling_world::now();
        let effects = self.effects(&fault.what);
        let entries = effects.into_iter().map(|fault| Disturbance { fault, start_ns, end_ns });
        lock(&self.state).log.extend(entries);
    }

    /// Applies the beginning of a fault, or its end.
    fn change(&self, place: usize, begins: bool) {
        let fault: &Fault = &self.plan.faults[place];
        let machine = |node: &NodeNo| self.cluster.node_machine(*node);
        let left = |count: &u32| if begins { u64::from(*count) } else { 0 };
        match &fault.what {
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
            // Their scripts take the node down.
            FaultKind::RolledBackDisk { node, .. }
            | FaultKind::RestoredSnapshot { node }
            | FaultKind::DamagedFile { node, .. }
            | FaultKind::Snapshot { node, .. } => {
                if !begins {
                    self.set_down(place, &[*node], Death::Kill, false);
                }
            }
            FaultKind::ClusterRestore { .. } if begins => {}
            FaultKind::ClusterRestore { .. } => {
                self.set_down(place, &fault.what.nodes(), Death::Kill, false)
            }
            FaultKind::CopiedFolder { node, .. } => self.end_copy(place, *node, begins),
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
            FaultKind::DamagedTable { node, how } => {
                // A running process would go on reading the open file. One that starts anew misses
                // it.
                if matches!(how, Damage::Cut | Damage::Gone) {
                    self.set_down(place, std::slice::from_ref(node), Death::Kill, begins);
                }
                if begins {
                    self.damage(fault.id, *node, *how);
                }
            }
        }
    }

    /// The faults that are active and do something now.
    fn active(&self) -> Vec<&FaultKind> {
        let state = lock(&self.state);
        let places = state.active.keys().filter(|place| !state.resting.contains(place));
        places.map(|place| &self.plan.faults[*place].what).collect()
    }

    fn set_down(&self, place: usize, nodes: &[NodeNo], death: Death, begins: bool) {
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
        let mut drift = self.plan.nodes[node.index()].drift_ppm;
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
