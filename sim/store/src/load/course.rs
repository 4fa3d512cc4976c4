//! What happens to the cluster in a run under load, and when it is measured. All times are fixed
//! before the run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_harness::run::{Cluster, Death, Workload};
use starling_world::link::{self, LinkSpec};
use starling_world::process::MachineId;
use starling_world::{disk, machine, rare, task, time};

use super::clients::{LoadClient, RequestTally, Traffic};
use super::lock;
use super::nodes::{Backlogs, FOLDER, LoadedNodes, SAMPLE_EVERY};
use crate::dice::Dice;
use crate::events;
use crate::machine::{ClientNo, NodeNo};
use crate::plan::load::{Load, Loss, Setback, Sickness};

/// The time for which the load runs on a healthy cluster first.
const WARM_UP: Duration = Duration::from_secs(2);
/// The time within which the manual says that a slow node is noticed.
const NOTICED_WITHIN: Duration = Duration::from_secs(10);
/// The time for which requests are counted after that.
const COUNTED_FOR: Duration = Duration::from_secs(10);

const SETBACK: Duration = Duration::from_secs(16);
/// The time from the end of a setback to the first sample.
const CATCH_UP: Duration = Duration::from_secs(42);
/// The samples in each of the two minutes that are compared. A node frees space twice a minute.
const SAMPLES: usize = 15;

#[derive(Clone, Copy)]
pub(super) enum Course {
    Lasting(Setback),
    Dead(NodeNo),
    Sick(NodeNo, Sickness),
}

/// What a run leaves for the checks.
#[derive(Debug, Default)]
pub(super) struct Measurements {
    /// The requests of the last period, by the node that got them.
    pub(super) requests: BTreeMap<NodeNo, RequestTally>,
    /// The samples of the second and the third minute.
    pub(super) backlogs: BTreeMap<NodeNo, Vec<Backlogs>>,
    /// The records that the sick node has logged in the last period.
    pub(super) late_records: u64,
}

/// Takes the cluster through one course.
pub(super) struct Experimenter {
    nodes: Arc<LoadedNodes>,
    cluster: Arc<Cluster>,
    course: Course,
    traffic: Arc<Mutex<Traffic>>,
    measured: Measurements,
}

impl Experimenter {
    pub(super) fn new(nodes: Arc<LoadedNodes>, cluster: Arc<Cluster>, course: Course) -> Self {
        for name in events::RARE {
            if nodes.plan.rare.iter().any(|on| on == name) {
                rare::switch_on(name);
            }
        }
        if let Course::Lasting(Setback::Flood { disk_bytes }) = course {
            for node in cluster.stage().node_numbers() {
                disk::limit_capacity(cluster.node_machine(node), Some(disk_bytes));
            }
        }
        let traffic = Traffic { load: nodes.plan.load, tallies: BTreeMap::new() };
        let traffic = Arc::new(Mutex::new(traffic));
        Self { nodes, cluster, course, traffic, measured: Measurements::default() }
    }

    async fn set_back(&self, setback: Setback) {
        match setback {
            Setback::None => time::sleep(SETBACK).await,
            Setback::Outage { node } => {
                self.cluster.hold_down(node, Death::Kill);
                time::sleep(SETBACK).await;
                self.cluster.release(node);
            }
            Setback::Flood { .. } => {
                let usual = self.nodes.plan.load;
                lock(&self.traffic).load =
                    Load { pause_ms: 10, value_bytes: 9_000, deleted_percent: 0, ..usual };
                time::sleep(SETBACK).await;
                lock(&self.traffic).load = usual;
            }
        }
    }

    async fn sample_a_minute(&mut self) {
        lock(&self.traffic).tallies.clear();
        for _ in 0..SAMPLES {
            time::sleep(SAMPLE_EVERY).await;
            for (node, sample) in lock(&self.nodes.backlogs).iter() {
                let disk_bytes = disk::used(self.cluster.node_machine(*node));
                let samples = self.measured.backlogs.entry(*node).or_default();
                samples.push(Backlogs { disk_bytes, ..*sample });
            }
        }
    }

    async fn count_once_noticed(&mut self, victim: NodeNo) {
        time::sleep(NOTICED_WITHIN).await;
        lock(&self.traffic).tallies.clear();
        let records_before = lock(&self.nodes.records)[&victim];
        time::sleep(COUNTED_FOR).await;
        self.measured.late_records =
            lock(&self.nodes.records)[&victim].saturating_sub(records_before);
    }

    fn make_sick(&self, node: NodeNo, sickness: Sickness) {
        let sick = self.cluster.node_machine(node);
        let mut peers = self.cluster.stage().node_numbers();
        peers.retain(|peer| *peer != node);
        if let Sickness::SlowLinks { spares_proxy: true, .. } = sickness {
            peers.retain(|peer| *peer != self.nodes.plan.proxy());
        }
        let peers: Vec<_> = peers.into_iter().map(|peer| self.cluster.node_machine(peer)).collect();
        match sickness {
            Sickness::SlowDisk { factor } => disk::slow(sick, factor as f64),
            Sickness::HungDisk => disk::stall(sick, 2 * (NOTICED_WITHIN + COUNTED_FOR)),
            Sickness::SlowLinks { extra_ms, .. } => change_links(sick, &peers, |link| {
                link.delay_min += Duration::from_millis(extra_ms);
                link.delay_max += Duration::from_millis(extra_ms);
            }),
            Sickness::NarrowLinks { bytes_per_s } => {
                change_links(sick, &peers, |link| link.bandwidth_bytes_per_s = Some(bytes_per_s));
            }
            Sickness::LossyLinks { loss_percent } => {
                change_links(sick, &peers, |link| link.loss = loss_percent as f64 / 100.0);
            }
            Sickness::SlowCpu { percent, period_ms } => {
                let period = Duration::from_millis(period_ms);
                task::spawn(throttle(sick, period * percent as u32 / 100, period));
            }
            Sickness::LostLogs { how } => lose_logs(sick, how).expect("the files are there"),
        }
    }
}

impl Workload for Experimenter {
    type Evidence = Measurements;

    /// The first client uses the proxy. None uses a node that is to be dead or sick.
    fn begin(&mut self, _start_ns: u64) {
        let mut nodes = self.cluster.stage().node_numbers();
        if let Course::Dead(victim) | Course::Sick(victim, _) = self.course {
            nodes.retain(|node| *node != victim);
        }
        let plan = &self.nodes.plan;
        for (number, node) in (1..=plan.load.clients).zip(nodes.into_iter().rev().cycle()) {
            let die = Dice::new(plan.seed).stream("load client", number.into(), 0);
            let client = LoadClient::new(node, die, self.traffic.clone());
            machine::start(self.cluster.client_machine(ClientNo(number)), move || client.run());
        }
    }

    async fn before_healing(&mut self) {
        time::sleep(WARM_UP).await;
        match self.course {
            Course::Lasting(setback) => {
                self.set_back(setback).await;
                time::sleep(CATCH_UP).await;
                self.sample_a_minute().await;
                self.sample_a_minute().await;
            }
            Course::Dead(node) => {
                self.cluster.hold_down(node, Death::Kill);
                self.count_once_noticed(node).await;
            }
            Course::Sick(node, sickness) => {
                self.make_sick(node, sickness);
                self.count_once_noticed(node).await;
            }
        }
    }

    async fn heal(&mut self) -> Vec<String> {
        Vec::new()
    }

    fn evidence(self) -> Measurements {
        Measurements { requests: lock(&self.traffic).tallies.clone(), ..self.measured }
    }
}

/// Changes the links between `sick` and `peers`, both ways.
fn change_links(sick: MachineId, peers: &[MachineId], change: impl Fn(&mut LinkSpec)) {
    for peer in peers {
        link::update(sick, *peer, &change);
        link::update(*peer, sick, &change);
    }
}

/// Does `how` to each file `*.log` in the data directory.
fn lose_logs(sick: MachineId, how: Loss) -> std::io::Result<()> {
    for file in disk::dump(sick, FOLDER) {
        if file.path.extension().is_none_or(|extension| extension != "log") {
            continue;
        }
        match how {
            Loss::Removed => disk::lose(sick, &file.path)?,
            Loss::ReplacedByCopy => {
                disk::lose(sick, &file.path)?;
                disk::edit(sick, |disk| disk.install(&file.path, Some(&file.content)))?;
            }
            Loss::Truncated => disk::cut(sick, &file.path, 0)?,
        }
    }
    Ok(())
}

/// Lets the process of `sick` run only for `quota` of each `period`.
async fn throttle(sick: MachineId, quota: Duration, period: Duration) {
    loop {
        machine::pause(sick);
        time::sleep(period - quota).await;
        machine::resume(sick);
        time::sleep(quota).await;
    }
}
