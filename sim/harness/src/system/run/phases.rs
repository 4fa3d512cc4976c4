//! What a simulation does in each phase of the driver: it sets up, starts clients, and heals.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::run::start_on;
use starling_world::disk::{self, Disk};
use starling_world::{link, time, volume};
use tokio::sync::oneshot;

use super::Shared;
use super::orchestrator::Orchestrator;
use super::probes::Baseline;
use super::relay::Relay;
use super::script_runs::Staged;
use super::work::{PROGRESS_WITHIN, RETRY_PAUSE};
use crate::machine::ClientNo;
use crate::report::Finding;
use crate::run::trial::QUIET_BEFORE_FAULT;
use crate::run::{Cluster, Workload};
use crate::sync::lock;
use crate::system::describe::role::FileSystem;
use crate::system::draw::script::Testing;

/// The phases of a run.
pub(super) struct Running {
    pub(super) orchestrator: Arc<Orchestrator>,
    pub(super) shared: Arc<Shared>,
    pub(super) cluster: Arc<Cluster>,
    /// Each client tells here that it is done.
    pub(super) clients: Vec<(ClientNo, oneshot::Receiver<()>)>,

    pub(super) baseline: Baseline,
    /// Why the set-up of a job has failed.
    pub(super) failed_set_up: Option<Box<Finding>>,
}

impl Running {
    /// Waits for the clients from this place on. Returns a finding for each that is late.
    async fn join_clients(&mut self, from: usize) -> Vec<Finding> {
        let timeout = self.shared.clients.as_ref().and_then(|clients| clients.timeout);
        let timeout = timeout.max(self.shared.jobs.iter().map(|job| job.limit).max());
        let deadline = time::now() + PROGRESS_WITHIN + timeout.unwrap_or_default();
        let mut stuck = Vec::new();
        for (client, done) in self.clients.drain(from..) {
            if time::timeout_at(deadline, done).await.is_err() {
                stuck.push(format!("client {client} has not finished its last operation").into());
            }
        }
        stuck
    }

    /// Waits until each node has stayed up once. Returns a finding for each that does not.
    async fn await_uptime(&self) -> Vec<Finding> {
        let deadline = time::now() + self.shared.ready_within + PROGRESS_WITHIN;
        let mut stuck = Vec::new();
        for node in self.cluster.stage().node_numbers() {
            let Some(check) = &self.shared.role(node).uptime else { continue };
            while let Err(why) = check(self.shared.plan().index_in_role(node.index())) {
                if time::now() >= deadline {
                    let name = self.cluster.stage().machine_name(node.0);
                    let finding = why.after(&format!("node {name} does not stay up: "));
                    stuck.push(Finding { machine: Some(name), ..finding });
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

    /// Starts the relay, and makes the system one that has been running, if `testing` says so.
    async fn prepare_tests(&self, testing: Testing) {
        let (shared, cluster) = (&self.shared, &self.cluster);
        let has_tests = shared.script.is_some() || shared.jobs.iter().any(|job| job.is_test);
        if let Some(client) = shared.plan().clients.last().filter(|_| has_tests) {
            let machine = cluster.client_machine(*client);
            shared.relay.get_or_init(|| {
                Relay::start(
                    cluster,
                    &self.orchestrator,
                    machine,
                    shared.ready_within,
                    shared.settle,
                )
            });
        }
        if testing.warm && !shared.relayed_tests().is_empty() {
            self.on_last_client(Arc::clone(shared).warm_up()).await;
            time::sleep(QUIET_BEFORE_FAULT.max(shared.settle)).await;
        }
        for node in cluster.stage().node_numbers() {
            if let Some(relay) = shared.relay.get()
                && shared.role(node).disk == Some(FileSystem::Lossless)
            {
                relay.trust(cluster.node_machine(node));
            }
            if testing.warm || shared.role(node).spares_first_start {
                disk::edit(cluster.node_machine(node), Disk::sync_everything);
                volume::edit_all(cluster.node_machine(node), Disk::sync_everything);
            }
        }
    }

    /// Lets the clients end, and the system recover. Returns what has not happened in time.
    async fn finish(&mut self) -> Vec<Finding> {
        let mut stuck = Vec::new();
        if self.shared.script.is_some() {
            stuck.extend(self.shared.script_end.wait().await.clone().err().map(|why| *why));
        }
        if let Some(restore) = self.shared.jobs.iter().find_map(|job| job.restore) {
            stuck = self.join_clients(self.clients.len().saturating_sub(1)).await;
            restore();
        }
        self.widen_links();
        stuck.extend(self.orchestrator.finish().await);
        if stuck.is_empty() {
            stuck = self.cluster.late_nodes().await;
        }
        stuck.extend(self.join_clients(0).await);
        if stuck.is_empty() && !self.baseline.is_empty() {
            let (shared, baseline) = (Arc::clone(&self.shared), self.baseline.clone());
            stuck.extend(
                self.cluster
                    .observe(async move { shared.recover(&baseline, true).await })
                    .await
                    .err()
                    .map(|why| *why),
            );
        }
        if stuck.is_empty() {
            if !self.shared.settle.is_zero() {
                time::sleep(self.shared.settle).await;
            }
            if !self.shared.relayed_tests().is_empty() && self.shared.relay().fault_ns().is_some() {
                self.on_last_client(Arc::clone(&self.shared).review()).await;
            }
            let last = Arc::clone(&self.shared).work_last(self.baseline.clone());
            stuck.extend(self.cluster.observe(last).await.err().map(|why| *why));
        }
        let has_jobs = stuck.is_empty() && !self.shared.jobs.is_empty();
        if has_jobs && !self.shared.plan().clients.is_empty() {
            stuck.extend(
                self.on_last_client(Arc::clone(&self.shared).last_jobs())
                    .await
                    .err()
                    .map(|why| *why),
            );
        }
        if stuck.is_empty()
            && self.shared.plan().testing.is_some()
            && let Some(staged) = self.staged_script()
        {
            stuck.extend(self.on_last_client(staged.check_recovery()).await.err().map(|why| *why));
        }
        if stuck.is_empty() && self.shared.plan().awaits_uptime {
            stuck = self.await_uptime().await;
        }
        if let Some(mistake) = self.shared.find_mistake.and_then(|find| find()) {
            self.shared.mistake.get_or_init(|| mistake);
        }
        stuck
    }

    fn staged_script(&self) -> Option<Staged> {
        Some(Staged {
            script: self.shared.script.clone()?,
            shared: Arc::clone(&self.shared),
            cluster: Arc::clone(&self.cluster),
            orchestrator: Arc::clone(&self.orchestrator),
        })
    }

    /// Runs `work` on the machine of the jobs and the script.
    async fn on_last_client<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let client = *self.shared.plan().clients.last().expect("the plan was checked");
        let result = start_on(self.cluster.client_machine(client), work);
        result.await.expect("a client's machine is never stopped")
    }
}

impl Workload for Running {
    type Evidence = ();

    async fn when_ready(&mut self) {
        self.shared.has_started.store(true, Relaxed);
        for set_up in self.shared.jobs.iter().filter_map(|job| job.set_up.as_ref()) {
            self.failed_set_up = self.cluster.observe(set_up()).await.err();
            if self.failed_set_up.is_some() {
                return;
            }
        }
        if self.shared.recovery().is_some() {
            self.baseline = self.cluster.observe(Arc::clone(&self.shared).baseline()).await;
        }
        if let Some(testing) = self.shared.plan().testing {
            self.prepare_tests(testing).await;
        }
    }

    async fn prepare(&mut self) -> Vec<String> {
        let stuck = Vec::from_iter(self.failed_set_up.take().map(|why| *why));
        self.cluster.in_words(stuck)
    }

    fn begin(&mut self, start_ns: u64) {
        for client in self.shared.plan().clients.iter().copied() {
            let (shared, cluster) = (Arc::clone(&self.shared), Arc::clone(&self.cluster));
            let machine = cluster.client_machine(client);
            let is_last = shared.plan().clients.last() == Some(&client);
            let done = match self.staged_script() {
                Some(script) if is_last => {
                    lock(&shared.progress).finish(client);
                    let end = script.direct();
                    start_on(machine, async move { drop(shared.script_end.set(end.await)) })
                }
                _ if shared.plan().trial => {
                    start_on(machine, shared.work_in_trial(cluster, client, start_ns))
                }
                Some(_) => start_on(machine, shared.work_beside_script(cluster, client, start_ns)),
                None => start_on(machine, shared.work(cluster, client, start_ns)),
            };
            self.clients.push((client, done));
        }
    }

    fn ends_when_idle(&self) -> bool {
        self.shared.script.is_some()
    }

    fn is_idle(&self) -> bool {
        let shared = &self.shared;
        let runs_script = shared.script.is_some() && !shared.script_end.initialized();
        !runs_script && (!shared.plan().trial || shared.is_idle(&self.cluster))
    }

    fn settles_within(&self) -> Duration {
        self.shared.settle
    }

    async fn before_healing(&mut self) {
        lock(&self.shared.progress).is_over = true;
    }

    async fn heal(&mut self) -> Vec<String> {
        let stuck = self.finish().await;
        self.cluster.in_words(stuck)
    }

    fn evidence(self) {}
}
