//! The workload of the linearizable bucket: clients that race while the faults go on, and one that
//! uses each key after healing.

mod client;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_harness::run::start_on;
use starling_world::process::MachineId;
use starling_world::{time, trace};
use tokio::sync::oneshot;

use self::client::Client;
use crate::events;
use crate::evidence::registers::{Floor, Registers, Request};
use crate::machine::ClientNo;
use crate::plan::extras;
use crate::run::cluster::{Cluster, add_machine};
use crate::run::collection::Deadline;
use crate::run::{budget, lock};

/// The name of the bucket.
pub(crate) const BUCKET: &str = "cas";
/// The tag of every other key.
const TAG: &str = "{t}";
/// The number of the first client's machine.
const FIRST_MACHINE: u32 = 10;

type Requests = Arc<Mutex<Vec<Request>>>;

/// The clients of a run, and what they have seen.
pub(crate) struct Workload {
    cluster: Arc<Cluster>,
    plan: extras::Registers,
    requests: Requests,
    running: Vec<oneshot::Receiver<()>>,
    transferring: Option<oneshot::Receiver<Vec<Floor>>>,
    seen: Registers,
}

fn name(key: usize) -> String {
    format!("{}r{key}", if key % 2 == 1 { TAG } else { "" })
}

/// All keys, and one more that is never written.
pub(crate) fn keys(plan: extras::Registers) -> Vec<String> {
    (0..=plan.keys as usize).map(|key| format!("{BUCKET}/{}", name(key))).collect()
}

impl Workload {
    /// Looks where the keys are. `None`: the plan has no such bucket.
    pub(crate) async fn prepare(cluster: &Arc<Cluster>) -> Option<Self> {
        let (plan, all) = (cluster.plan.registers?, &cluster.plan);
        let mut workload = Self {
            cluster: Arc::clone(cluster),
            plan,
            requests: Arc::default(),
            running: Vec::new(),
            transferring: None,
            seen: Registers::default(),
        };
        let homes = cluster.homes(&keys(plan)).await.ok()?;
        let later = all.changes.iter().filter_map(|change| change.copies);
        let later = later.map(|copies| if copies > 0 { copies } else { all.settings.replicas });
        let fewest = later.map(|copies| copies as usize).fold(homes[0].len(), usize::min);
        workload.seen = Registers {
            homes: if all.changes.is_empty() { homes } else { Vec::new() },
            replicas: fewest,
            timeout_ns: all.settings.request_timeout_ms * 1_000_000,
            has_etags_ahead: plan.bulk == Some(extras::Bulk::Ahead),
            ..Registers::default()
        };
        Some(workload)
    }

    /// Starts the clients. The plan's times count from `start_ns`.
    pub(crate) fn begin(&mut self, start_ns: u64) {
        let all = Arc::clone(&self.cluster.plan);
        for change in &all.changes {
            let at_ns = start_ns + change.at_ms * 1_000_000;
            let gone = change.remove.iter().chain(&change.lost);
            self.seen.removed.extend(gone.map(|node| (*node, at_ns)));
        }
        let during_ms = self.plan.during_ms.unwrap_or([0, u64::MAX]);
        let [from_ns, end_ns] =
            during_ms.map(|ms| start_ns + ms.min(all.length.faults_ms) * 1_000_000);
        for number in 1..=self.plan.clients {
            let (machine, client) = self.client(number);
            self.running.push(start_on(machine, client.race(from_ns, end_ns)));
        }
        if self.plan.bulk.is_some() {
            let (machine, client) = self.client(self.plan.clients + 3);
            self.transferring = Some(start_on(machine, client.transfer(from_ns, end_ns)));
        }
    }

    fn client(&self, number: u32) -> (MachineId, Client) {
        let machine = add_machine(&format!("cas client {number}"), FIRST_MACHINE + number);
        (machine, Client::new(&self.cluster, self.plan, ClientNo(number), &self.requests))
    }

    /// Waits until the clients have ended.
    pub(crate) async fn join(&mut self) {
        for ended in self.running.drain(..) {
            ended.await.expect("the machines of these clients are never stopped");
        }
        if let Some(ended) = self.transferring.take() {
            self.seen.floors = ended.await.expect("its machine is never stopped");
        }
    }

    /// Writes each key of the healed cluster. Some runs then delete all, wait until no node has any
    /// state left, and write each again.
    pub(crate) async fn finish(&mut self) -> Result<(), String> {
        let all = Arc::clone(&self.cluster.plan);
        let collects = all.settings.has_anti_entropy() && all.seed % 4 == 1;
        let (machine, client) = self.client(self.plan.clients + 1);
        let unhealed = start_on(machine, client.write_each(collects)).await.ok().flatten();
        let goes_on = collects && unhealed.is_none();
        self.seen.unhealed = Some(unhealed);
        if goes_on {
            let deadline = Deadline::new(&all, budget::converge_ms(&all));
            self.seen.uncollected = Some(self.left(deadline).await?);
            if self.plan.bulk.is_some() {
                let (machine, client) = self.client(self.plan.clients + 4);
                self.seen
                    .floors
                    .extend(start_on(machine, client.export_each()).await.unwrap_or_default());
            }
            let (machine, client) = self.client(self.plan.clients + 2);
            self.seen.unhealed = start_on(machine, client.write_each(false)).await.ok();
        }
        Ok(())
    }

    /// A key of which some node still has state at the `deadline`.
    async fn left(&self, mut deadline: Deadline) -> Result<Option<String>, String> {
        let keys = keys(self.plan);
        loop {
            let (mut left, mut count) = (None, 0);
            for node in self.cluster.plan.node_numbers() {
                let copies = self.cluster.copies(node, keys.clone()).await?;
                count += copies.iter().flatten().count();
                let held = copies.iter().position(Option::is_some);
                left = left.or(held.map(|at| format!("{} at {node}", keys[at])));
            }
            if left.is_none() || deadline.has_passed(count) {
                trace::add(events::RegistersCollected { in_time: left.is_none() }.pack());
                return Ok(left);
            }
            time::sleep(Duration::from_millis(500)).await;
        }
    }

    pub(crate) fn evidence(self) -> Registers {
        Registers { requests: std::mem::take(&mut lock(&self.requests)), ..self.seen }
    }
}
