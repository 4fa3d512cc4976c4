//! What Starling does in each phase of a run.

use std::sync::Arc;

use futures_util::future;
use starling_harness::report::Finding;
use starling_harness::run::{self, BoxFuture, OwnFaults};
use tokio::sync::mpsc;

use super::clients::checkup::Baseline;
use super::clients::{buckets, client, crowd, outsiders, policies, registers};
use super::cluster::Cluster;
use super::cluster::faults::Faults;
use super::cluster::nodes::Abilities;
use super::cluster::processes::Processes;
use super::evidence::recorder::Recorder;
use super::evidence::removals::RingFiles;
use super::evidence::{film, rest};
use super::heal::{self, Healed};
use super::operator::ring::Changes;
use super::{Driven, budget, core, extras};
use crate::events;
use crate::evidence::Concern;
use crate::evidence::Leftover;
use crate::evidence::checkup::Checkup;
use crate::evidence::contract::Terms;
use crate::evidence::core::Core;
use crate::evidence::{Evidence, Ring, Rings};
use crate::machine::ClientNo;

use crate::evidence::operator::BucketProbe;
use crate::plan::ClusterPlan;

/// The state of a run between its phases.
pub(super) struct Workload {
    plan: Arc<ClusterPlan>,
    abilities: Abilities,
    cluster: Arc<Cluster>,
    faults: Arc<Faults>,
    recorder: Arc<Recorder>,
    /// Each client tells here that it is done.
    clients: Option<mpsc::UnboundedReceiver<ClientNo>>,
    changes: Option<Changes>,
    /// Sentences about what took too long before the healing.
    late: Vec<String>,
    /// Sentences about clients that have not finished.
    unfinished: Vec<String>,
    terms: Terms,
    core: Option<Core>,
    crowd: Vec<crate::evidence::crowd::Request>,
    baseline: Option<Baseline>,
    checkup: Option<Checkup>,
    healed: Healed,
    leftovers: Vec<Leftover>,
    rings: Vec<Ring>,
    ring_files: RingFiles,
    buckets: Option<BucketProbe>,
    registers: Option<registers::Workload>,
    policies: Option<policies::Workload>,
    /// What an operator found wrong.
    wrong: Vec<Finding>,
}

impl Workload {
    pub(super) fn new(
        processes: Arc<Processes>,
        machines: &Arc<run::Cluster>,
        faults: &Arc<run::Faults>,
    ) -> Self {
        let (plan, abilities) = (Arc::clone(&processes.plan), processes.nodes.abilities());
        let is_on = |name: &&&str| plan.rare.iter().any(|on| on == **name);
        events::RARE.iter().filter(is_on).copied().for_each(starling_world::rare::switch_on);
        if processes.script_task.is_some() {
            // A script names messages, so connections are decoded from their first bytes.
            starling_world::tap::set(machines.clone());
        }
        let cluster = Cluster::build(machines, processes);
        Self {
            abilities,
            faults: Arc::new(Faults::new(faults, &cluster)),
            cluster,
            recorder: Arc::new(Recorder::new(&plan)),
            plan,
            clients: None,
            changes: None,
            late: Vec::new(),
            unfinished: Vec::new(),
            terms: Terms::default(),
            core: None,
            crowd: Vec::new(),
            baseline: None,
            checkup: None,
            healed: Healed::default(),
            leftovers: Vec::new(),
            buckets: None,
            registers: None,
            policies: None,
            rings: Vec::new(),
            ring_files: RingFiles::default(),
            wrong: Vec::new(),
        }
    }

    /// Waits until all clients have ended, unless they have before.
    async fn join_clients(&mut self) {
        let Some(clients) = self.clients.take() else { return };
        self.unfinished = client::join_all(clients, &self.plan).await;
        if let Some(registers) = &mut self.registers {
            registers.join().await;
        }
        if let Some(policies) = &mut self.policies {
            policies.join().await;
        }
    }
}

impl run::Workload for Workload {
    type Evidence = Driven;

    async fn start(&mut self, _machines: &Arc<run::Cluster>) -> Vec<String> {
        self.cluster.found().await
    }

    async fn when_ready(&mut self) {
        if self.plan.checkup && self.abilities.tells_steps {
            match Baseline::take(&self.cluster).await {
                Ok(baseline) => self.baseline = Some(baseline),
                Err(why) => self.late.push(why),
            }
        }
    }

    async fn prepare(&mut self) -> Vec<String> {
        let owners = if self.abilities.hints { self.plan.owners() } else { Vec::new() };
        self.registers = registers::Workload::prepare(&self.cluster).await;
        let homes = self.cluster.homes(&self.plan.keys()).await;
        homes.map(|homes| self.recorder.set_homes(homes, &owners)).err().into_iter().collect()
    }

    fn own_faults(&self) -> Option<Arc<dyn OwnFaults>> {
        Some(self.faults.clone())
    }

    fn begin(&mut self, start_ns: u64) {
        self.terms = Terms::of(&self.plan, start_ns);
        if !self.abilities.tells_steps {
            // Only Starling's node promises times.
            (self.terms.deadlines, self.terms.incidents) = Default::default();
            self.terms.phases.clear();
        }
        self.cluster.used_keys.begin(start_ns);
        self.registers.iter_mut().for_each(|registers| registers.begin(start_ns));
        self.policies = policies::Workload::begin(&self.cluster, start_ns);
        let Self { plan, cluster, recorder, abilities, faults, .. } = self;
        extras::start(cluster, start_ns);
        self.clients = Some(client::start_all(plan, cluster, recorder, start_ns));
        self.changes = abilities.changes_ring.then(|| Changes::start(cluster, faults, start_ns));
        for node in plan.node_numbers() {
            self.ring_files.clone().watch(cluster.node_machine(node));
        }
    }

    async fn before_healing(&mut self) {
        if let Some(changes) = &self.changes {
            self.late.extend(changes.late(&self.plan, &self.cluster).await);
        }
    }

    fn recovery(&mut self) -> Option<BoxFuture<'_, ()>> {
        let Self { plan, cluster, changes, late, .. } = self;
        let disaster = changes.as_mut().filter(|all| !plan.is_within_budget() && !all.is_done());
        if disaster.is_none() && !plan.core_lacks_a_seed() {
            return None;
        }
        Some(Box::pin(async {
            cluster.upgrade().await;
            let recovered = match disaster {
                Some(changes) => changes.finish(cluster).await,
                None => core::gather(cluster).await,
            };
            late.extend(recovered.err());
        }))
    }

    async fn with_core(&mut self) {
        if !self.late.is_empty() {
            return;
        }
        let _pauses = core::hold_pauses(&self.cluster);
        let from_ns = starling_world::now();
        self.join_clients().await;
        self.core = Some(core::run(&self.cluster, self.changes.as_mut(), from_ns).await);
    }

    async fn heal(&mut self) -> Vec<String> {
        self.join_clients().await;
        let Self { plan, cluster, recorder, abilities, changes, .. } = self;
        let late = self.unfinished.drain(..).chain(self.late.drain(..));
        let mut stuck = Vec::from_iter(late.map(Finding::new));
        cluster.upgrade().await;
        let healing = heal::heal(plan, cluster, recorder, (*abilities, changes), &mut stuck);
        self.healed = match &mut self.core {
            Some(core) => future::join(healing, core::reunite(cluster, core)).await.0,
            None => healing.await,
        };
        if stuck.is_empty()
            && let Some(core) = &mut self.core
        {
            core::spread(cluster, core).await;
        }
        self.rings = changes.take().map(|changes| changes.take()).unwrap_or_default();
        if let Some(registers) = self.registers.as_mut().filter(|_| stuck.is_empty()) {
            stuck.extend(registers.finish().await.err().map(Finding::new));
        }
        if stuck.is_empty()
            && let Some(baseline) = self.baseline.take()
        {
            self.checkup = Some(baseline.compare(cluster).await);
        }
        if stuck.is_empty() && abilities.hints {
            self.buckets = buckets::probe(plan, cluster).await;
            self.wrong = self.faults.check_snapshots().await;
            self.wrong.extend(outsiders::let_in(plan, cluster).await.into_iter().map(Finding::new));
            self.crowd = crowd::run(cluster).await;
        }
        if let Some(policies) = self.policies.as_mut().filter(|_| stuck.is_empty()) {
            policies.finish().await;
        }
        if stuck.is_empty() && abilities.tells_steps {
            self.leftovers = rest::leftovers(cluster).await;
        }
        cluster.in_words(stuck)
    }

    fn evidence(self) -> Driven {
        let Self {
            plan,
            abilities,
            cluster,
            faults,
            recorder,
            healed,
            rings,
            ring_files,
            wrong,
            buckets,
            registers,
            policies,
            terms,
            core,
            crowd,
            checkup,
            leftovers,
            ..
        } = self;
        let mut evidence = Evidence {
            history: recorder.take(),
            finals: healed.finals,
            unrepaired: healed.unrepaired,
            disturbances: faults.damages(),
            samples: cluster.take_samples(),
            membership: abilities.gossips.then(|| budget::membership(&plan, healed.views)),
            hints: abilities.hints.then(|| budget::hints(&plan, healed.hints_left)),
            rings: Rings { seen: rings, ..Rings::default() },
            datacenters: plan.nodes.iter().map(|node| node.datacenter).collect(),
            rules: budget::rules(&plan),
            terms,
            core,
            crowd,
            checkup,
            leftovers,
            registers: registers.map(registers::Workload::evidence).unwrap_or_default(),
            policies: policies.map(policies::Workload::evidence).unwrap_or_default(),
            ..Evidence::default()
        };
        evidence.operator.buckets = buckets;
        ring_files.add_to(&mut evidence);
        Driven {
            evidence,
            stuck: Vec::new(),
            wrong,
            values: recorder.value_words(),
            tells_steps: abilities.tells_steps,
            film: film::end(),
            converged_ms: healed.converged_ms,
            concern: Concern::General,
        }
    }
}
