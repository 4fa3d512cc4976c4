//! Starling's cluster: the machines of the harness, those of operators, and a look into each node.

pub(super) mod credentials;
pub(super) mod encryption;
pub(super) mod faults;
pub(super) mod founding;
pub(super) mod mixed;
pub(super) mod neighbor;
pub(super) mod node;
pub(super) mod nodes;
pub(crate) mod process;
pub(super) mod processes;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_harness::run::{self, host, start_on};
pub(crate) use starling_harness::run::{Death, address, observer_address};
use starling_world::process::MachineId;
use starling_world::{machine, task, time};
use tokio::sync::{mpsc, oneshot};

use crate::evidence::{Disturbance, Effect, HintsLeft, Sample, View};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

use super::clients::used_keys::UsedKeys;
use super::{budget, lock};
use founding::Founding;
use nodes::{Question, Site, Trees};
use processes::Processes;

/// The port on which nodes listen for clients.
pub(crate) const HTTP_PORT: u16 = 7000;
/// The port on which nodes listen for each other.
pub(crate) const RPC_PORT: u16 = 7001;

/// The networks of operators who cause faults, and of those who change the ring.
const OPERATORS: u8 = 2;
const RING_OPERATORS: u8 = 3;
/// The network of the machines that extras add.
const EXTRAS: u8 = 4;

/// The hints of one holder for one owner, and the tokens of their keys.
pub(super) type Hinted = (HintsLeft, Vec<u64>);

/// The machines of a run.
pub(super) struct Cluster {
    machines: Arc<run::Cluster>,
    pub(super) plan: Arc<ClusterPlan>,
    /// The keys of the plan.
    pub(super) keys: Arc<[String]>,
    pub(super) used_keys: Arc<UsedKeys>,
    pub(super) processes: Arc<Processes>,
    /// The machine of each fault that an operator has begun, by the fault's place in the plan.
    operators: Mutex<BTreeMap<usize, MachineId>>,
    /// The machines from which the ring is changed.
    ring_operators: Vec<MachineId>,
    samples: Mutex<Vec<Sample>>,
    pub(super) founding: Mutex<Founding>,
}

impl Deref for Cluster {
    type Target = Arc<run::Cluster>;

    fn deref(&self) -> &Self::Target {
        &self.machines
    }
}

impl Cluster {
    /// Adds the machines of operators to those of the harness.
    pub(super) fn build(machines: &Arc<run::Cluster>, processes: Arc<Processes>) -> Arc<Self> {
        let plan = Arc::clone(&processes.plan);
        if plan.names.is_some_and(|names| names.dual_stack) {
            for node in plan.node_numbers() {
                starling_world::net::names::add_ipv6_record(machines.node_machine(node));
            }
        }
        let at_once = plan.changes.iter().map(|change| change.asked.len()).max().unwrap_or(0);
        // One more asks how far they are.
        let last = if at_once > 0 { at_once as u32 + 1 } else { 0 };
        let ring_operators = (1..=last).map(|number| {
            machine::add(&format!("ring operator {number}"), host(RING_OPERATORS, number))
        });
        let ring_operators = ring_operators.collect();
        let cluster = Arc::new(Self {
            machines: Arc::clone(machines),
            keys: plan.keys().into(),
            used_keys: Arc::new(UsedKeys::new(&plan)),
            plan,
            processes,
            operators: Mutex::default(),
            ring_operators,
            samples: Mutex::default(),
            founding: Mutex::default(),
        });
        task::spawn(sample(Arc::clone(&cluster)));
        cluster
    }

    /// Starts every node, and waits until all are ready. Returns a sentence for each that is late.
    pub(super) async fn found(self: &Arc<Self>) -> Vec<String> {
        self.disturb_founding();
        self.start_all();
        let late = self.all_ready().await;
        if !self.end_founding().await || !late.is_empty() {
            return late;
        }
        self.all_ready().await
    }

    /// The operator's machine for the fault at `place`. It is added at its first use, so that its
    /// number and address do not depend on later faults.
    pub(super) fn operator_machine(&self, place: usize) -> MachineId {
        let mut operators = lock(&self.operators);
        let number = operators.len() as u32;
        let add = || machine::add(&format!("operator{number}"), host(OPERATORS, number + 2));
        *operators.entry(place).or_insert_with(add)
    }

    /// The machine from which the harness asks how far a change of the ring is.
    pub(super) fn ring_watcher(&self) -> MachineId {
        *self.ring_operators.last().expect("the plan changes the ring")
    }

    /// The machine of one operator. Several may ask for the same change: `place` is their number.
    pub(super) fn ring_operator(&self, place: usize) -> MachineId {
        self.ring_operators[place]
    }

    /// Ends what the operators of the ring are doing.
    pub(super) fn stop_ring_operators(&self) {
        for operator in self.ring_operators.iter().rev().skip(1) {
            machine::kill_process(*operator);
        }
    }

    /// The address at which clients reach the node.
    pub(super) fn http_address(&self, node: NodeNo) -> SocketAddr {
        SocketAddr::new(address(node), HTTP_PORT)
    }

    /// Restarts the nodes that are of another version, one after the other.
    pub(super) async fn upgrade(self: &Arc<Self>) {
        for node in self.processes.nodes.to_be_upgraded() {
            let start_ns = starling_world::now();
            self.hold_down(node, Death::Stop);
            let stopped = async {
                while machine::is_running(self.node_machine(node)) {
                    time::sleep(Duration::from_millis(10)).await;
                }
            };
            // One that does not stop is found when it answers no question.
            time::timeout(Duration::from_millis(budget::READY_MS), stopped).await.ok();
            self.release(node);
            let (fault, end_ns) = (Effect::Down.on(node), starling_world::now());
            self.log(Disturbance { fault, start_ns, end_ns });
        }
    }

    /// Starts a second process of `node` on the operator's machine for the fault at `place`. The
    /// receiver gets the reason when the process ends by itself, and nothing if it is killed.
    pub(super) fn start_copy(
        self: &Arc<Self>,
        place: usize,
        node: NodeNo,
    ) -> oneshot::Receiver<String> {
        let machine = self.operator_machine(place);
        let (_nobody_asks, questions) = mpsc::unbounded_channel();
        let (plan, elsewhere) = (Arc::clone(&self.plan), Some(machine::ip(machine)));
        let site = Site { is_first: false, plan, node, elsewhere, questions };
        let cluster = Arc::clone(self);
        start_on(machine, async move { cluster.processes.nodes.boot(site).await })
    }

    /// The home replicas of each key, primary first, as node n1 knows them.
    pub(super) async fn homes(&self, keys: &[String]) -> Result<Vec<Vec<NodeNo>>, String> {
        self.ask(NodeNo(1), |answer| Question::Homes(keys.to_vec(), answer)).await
    }

    /// What `node` holds for each of `keys`, encoded.
    pub(super) async fn copies(
        &self,
        node: NodeNo,
        keys: Vec<String>,
    ) -> Result<Vec<Option<Vec<u8>>>, String> {
        let is_used: Vec<bool> = keys.iter().map(|key| !self.used_keys.is_future(key)).collect();
        let used = keys.into_iter().zip(&is_used).filter_map(|(key, is)| is.then_some(key));
        let used = used.collect();
        let mut copies = self.ask(node, |answer| Question::Copies(used, answer)).await?.into_iter();
        Ok(is_used.into_iter().map(|is| if is { copies.next().flatten() } else { None }).collect())
    }

    /// True if all that `node` holds becomes durable `within` this time. It answers no other
    /// question meanwhile.
    pub(super) async fn syncs(&self, node: NodeNo, within: Duration) -> Result<bool, String> {
        self.ask(node, |answer| Question::Synced(within, answer)).await
    }

    /// True if some of what `node` holds is unverified.
    pub(super) async fn has_unverified(&self, node: NodeNo) -> Result<bool, String> {
        self.ask(node, Question::UnverifiedRanges).await
    }

    /// How the trees of `node` compare with its data.
    pub(super) async fn trees(&self, node: NodeNo) -> Result<Trees, String> {
        self.ask(node, Question::Trees).await
    }

    /// What `node` lists of the cluster.
    pub(super) async fn view(&self, node: NodeNo) -> Result<View, String> {
        self.ask(node, Question::View).await
    }

    /// The hints that `node` holds.
    pub(super) async fn hints_left(&self, node: NodeNo) -> Result<Vec<HintsLeft>, String> {
        let left = self.hinted_keys(node).await?;
        Ok(left.into_iter().map(|(row, _)| row).collect())
    }

    /// The same, each row with its keys.
    pub(super) async fn hinted_keys(&self, node: NodeNo) -> Result<Vec<Hinted>, String> {
        let mut rows = Vec::new();
        for (owner, keys) in self.ask(node, Question::HintsLeft).await? {
            rows.push((HintsLeft { holder: node, owner, count: keys.len() as u64 }, keys));
        }
        Ok(rows)
    }

    pub(super) async fn ask<T>(
        &self,
        node: NodeNo,
        question: impl FnOnce(oneshot::Sender<T>) -> Question,
    ) -> Result<T, String> {
        let (answer, answered) = oneshot::channel();
        let asked = self.processes.send(node, question(answer));
        let limit = Duration::from_millis(budget::REPAIR_MS);
        match time::timeout(limit, answered).await {
            Ok(Ok(answer)) if asked => Ok(answer),
            Ok(_) => Err(format!("node {node} went away while it was looked into")),
            Err(_) => Err(format!("node {node} cannot be looked into: it does not answer")),
        }
    }

    /// The gauges that were sampled.
    pub(super) fn take_samples(&self) -> Vec<Sample> {
        std::mem::take(&mut lock(&self.samples))
    }

    async fn sample(&self, node: NodeNo) {
        let (answer, answered) = oneshot::channel();
        if !self.processes.send(node, Question::Gauges(answer)) {
            return;
        }
        // A node that dies or pauses meanwhile is left out this time.
        let limit = Duration::from_millis(budget::SAMPLE_MS / 2);
        let Ok(Ok(gauges)) = time::timeout(limit, answered).await else { return };
        let at_ns = starling_world::now();
        // A start replays all that the larger memtables of the first process held.
        let replayed = self.plan.first_memtable_bytes.unwrap_or(0) * 13 / 4;
        lock(&self.samples).extend(gauges.into_iter().map(|gauge| Sample {
            at_ns,
            node,
            gauge: gauge.name.to_owned(),
            value: gauge.value,
            bound: gauge.bound + if gauge.name == "memtable_bytes" { replayed } else { 0 },
        }));
    }
}

/// Reads the gauges of every node, once in each interval.
async fn sample(cluster: Arc<Cluster>) {
    loop {
        time::sleep(Duration::from_millis(budget::SAMPLE_MS)).await;
        for node in cluster.plan.node_numbers() {
            cluster.sample(node).await;
        }
    }
}

/// Adds a machine for an extra of the plan. Each has a `number` of its own.
pub(super) fn add_machine(name: &str, number: u32) -> MachineId {
    machine::add(name, host(EXTRAS, number))
}
