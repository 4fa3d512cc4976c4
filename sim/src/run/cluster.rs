//! The machines of a run: nodes, which are started again when they end, clients, and the observer.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling::client::Request;
use starling_world::link::{self, LinkSpec};
use starling_world::net::TcpStream;
use starling_world::process::MachineId;
use starling_world::{clock, machine, task, time, trace};
use tokio::sync::{mpsc, oneshot};

use crate::history::{Disturbance, Effect, HintsLeft, Sample, View};
use crate::machine::{ClientNo, NodeNo};
use crate::plan::{Link, Scenario};

use super::encryption::client;
use super::founding::Founding;
use super::nodes::{Nodes, Question, Site, Trees};
use super::{budget, lock};

/// The port on which nodes listen for clients.
pub(crate) const HTTP_PORT: u16 = 7000;
/// The port on which nodes listen for each other.
pub(crate) const RPC_PORT: u16 = 7001;

/// The networks of nodes, of clients, of the observer, and of operators who change the ring.
const NODES: u8 = 0;
const CLIENTS: u8 = 1;
const OBSERVER: u8 = 2;
const RING_OPERATORS: u8 = 3;
/// The network of the machines that extras add.
const EXTRAS: u8 = 4;

/// The machines of a run.
pub(super) struct Cluster {
    pub(super) plan: Arc<Scenario>,
    /// The keys of the plan.
    pub(super) keys: Arc<[String]>,
    makes: Arc<dyn Nodes>,
    nodes: Vec<MachineId>,
    clients: Vec<MachineId>,
    observer: MachineId,
    /// The machine of each fault that an operator causes, by the fault's place in the plan.
    operators: BTreeMap<usize, MachineId>,
    /// The machines from which the ring is changed.
    ring_operators: Vec<MachineId>,
    states: Mutex<Vec<NodeState>>,
    pub(super) down_log: Mutex<Vec<Disturbance>>,
    samples: Mutex<Vec<Sample>>,
    exits: mpsc::UnboundedSender<NodeNo>,
    pub(super) founding: Mutex<Founding>,
}

/// What the harness knows of a node.
#[derive(Default)]
struct NodeState {
    /// The number of faults that keep it down.
    held: u32,
    /// Since when no process of it runs, if no fault keeps it down.
    down_since: Option<u64>,
    questions: Option<mpsc::UnboundedSender<Question>>,
    /// Why the last process that ended by itself did.
    last_words: String,
}

/// How a node goes down.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Death {
    /// The process is killed.
    Kill,
    /// The machine loses its power.
    Power,
    /// The process is asked to stop, and stops when it has finished what it began.
    Stop,
}

impl Cluster {
    /// Adds the machines of `plan` to the world, with their links and clocks. Nothing runs yet.
    pub(super) fn build(plan: &Arc<Scenario>, makes: Arc<dyn Nodes>) -> Arc<Self> {
        let nodes = plan.node_numbers().into_iter();
        let nodes: Vec<MachineId> =
            nodes.map(|n| machine::add(&n.to_string(), address(n))).collect();
        let clients = plan.client_numbers().into_iter();
        let clients: Vec<MachineId> =
            clients.map(|c| machine::add(&c.to_string(), host(CLIENTS, c.0))).collect();
        let observer = machine::add("observer", host(OBSERVER, 1));
        let faults = plan.faults.iter().enumerate();
        let operators = faults.filter(|(_, fault)| fault.what.is_operators()).map(|(place, _)| {
            let address = host(OBSERVER, place as u32 + 2);
            (place, machine::add(&format!("operator{place}"), address))
        });
        let operators = operators.collect();
        let at_once = plan.changes.iter().map(|change| change.asked.len()).max().unwrap_or(0);
        // One more asks how far they are.
        let last = if at_once > 0 { at_once as u32 + 1 } else { 0 };
        let ring_operators = (1..=last).map(|number| {
            machine::add(&format!("ring operator {number}"), host(RING_OPERATORS, number))
        });
        let ring_operators = ring_operators.collect();
        for (node, id) in plan.nodes.iter().zip(&nodes) {
            if node.drift_ppm != 0 {
                clock::drift(*id, node.drift_ppm as i32);
            }
        }
        let (exits, exited) = mpsc::unbounded_channel();
        let cluster = Arc::new(Self {
            plan: Arc::clone(plan),
            keys: plan.keys().into(),
            makes,
            states: Mutex::new(nodes.iter().map(|_| NodeState::default()).collect()),
            nodes,
            clients,
            observer,
            operators,
            ring_operators,
            down_log: Mutex::default(),
            samples: Mutex::default(),
            exits,
            founding: Mutex::default(),
        });
        link::set_default(spec(plan.links.clients));
        for from in plan.node_numbers() {
            for to in plan.node_numbers().into_iter().filter(|to| *to != from) {
                link::set(
                    cluster.node_machine(from),
                    cluster.node_machine(to),
                    cluster.calm(from, to),
                );
            }
        }
        task::spawn(supervise(Arc::clone(&cluster), exited));
        task::spawn(sample(Arc::clone(&cluster)));
        cluster
    }

    /// The link between two nodes when no fault is on it.
    pub(super) fn calm(&self, from: NodeNo, to: NodeNo) -> LinkSpec {
        let (from, to) = (&self.plan.nodes[from.index()], &self.plan.nodes[to.index()]);
        let links = &self.plan.links;
        spec(match links.across_datacenters {
            Some(link) if from.datacenter != to.datacenter => link,
            Some(_) | None if from.zone == to.zone => links.within_zone,
            Some(_) | None => links.across_zones,
        })
    }

    pub(super) fn node_machine(&self, node: NodeNo) -> MachineId {
        self.nodes[node.index()]
    }

    pub(super) fn client_machine(&self, client: ClientNo) -> MachineId {
        self.clients[client.index()]
    }

    /// The machine of the client that reads every key at the end.
    pub(super) fn observer(&self) -> MachineId {
        self.observer
    }

    /// The operator's machine for the fault at `place`.
    pub(super) fn operator_machine(&self, place: usize) -> MachineId {
        self.operators[&place]
    }

    /// The machine from which the harness asks how far a change of the ring is.
    pub(super) fn ring_watcher(&self) -> MachineId {
        *self.ring_operators.last().expect("the plan changes the ring")
    }

    /// The machine of one operator. Several may ask for the same change: `place` is their number.
    pub(super) fn ring_operator(&self, place: usize) -> MachineId {
        self.ring_operators[place]
    }

    /// Why the node's last process that ended by itself did.
    pub(super) fn last_words(&self, node: NodeNo) -> String {
        lock(&self.states)[node.index()].last_words.clone()
    }

    /// Sets the wall clocks of all machines, those of clients included, forward by so many hours.
    pub(super) fn turn_clocks(&self, hours: u32) {
        let ms = i64::from(hours) * 3_600_000;
        for machine in self.nodes.iter().chain(&self.clients).chain([&self.observer]) {
            clock::step(*machine, ms);
        }
    }

    /// The address at which clients reach the node.
    pub(super) fn http_address(&self, node: NodeNo) -> SocketAddr {
        SocketAddr::new(address(node), HTTP_PORT)
    }

    /// Starts every node, and waits until all are ready. Returns a sentence for each that is late.
    pub(super) async fn start_all(self: &Arc<Self>) -> Vec<String> {
        for state in lock(&self.states).iter_mut() {
            state.down_since = Some(0);
        }
        self.disturb_founding();
        for node in self.plan.node_numbers() {
            self.start(node);
        }
        let late = self.all_ready(budget::READY_MS).await;
        if !self.end_founding().await || !late.is_empty() {
            return late;
        }
        self.all_ready(budget::READY_MS).await
    }

    /// Keeps a node down from now on.
    pub(super) fn hold_down(&self, node: NodeNo, death: Death) {
        {
            let state = &mut lock(&self.states)[node.index()];
            state.held += 1;
            state.questions = None;
        }
        let machine = self.node_machine(node);
        match death {
            Death::Kill => machine::kill_process(machine),
            Death::Power => machine::power_loss(machine),
            Death::Stop => machine::ask_to_stop(machine),
        }
    }

    /// Undoes one [`hold_down`](Cluster::hold_down). After the last one, the node starts again.
    pub(super) fn release(self: &Arc<Self>, node: NodeNo) {
        let held = {
            let state = &mut lock(&self.states)[node.index()];
            state.held -= 1;
            state.held
        };
        if held == 0 {
            self.start(node);
        }
    }

    /// Restarts the nodes that are of another version, one after the other.
    pub(super) async fn upgrade(self: &Arc<Self>) {
        for node in self.makes.to_be_upgraded() {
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
            lock(&self.down_log).push(Disturbance { fault, start_ns, end_ns });
        }
    }

    /// Starts a process of `node` unless one runs or a fault keeps it down.
    fn start(self: &Arc<Self>, node: NodeNo) {
        let id = self.node_machine(node);
        let (questions, asked) = mpsc::unbounded_channel();
        {
            let state = &mut lock(&self.states)[node.index()];
            if state.held > 0 || machine::is_running(id) {
                return;
            }
            state.questions = Some(questions);
            if let Some(start_ns) = state.down_since.take() {
                let fault = Effect::Down.on(node);
                let end_ns = starling_world::now();
                lock(&self.down_log).push(Disturbance { fault, start_ns, end_ns });
            }
        }
        let cluster = Arc::clone(self);
        let plan = Arc::clone(&self.plan);
        let site = Site { plan, node, elsewhere: None, questions: asked };
        machine::start(id, move || async move {
            let last_words = cluster.makes.boot(site).await;
            cluster.ended(node, last_words);
        });
    }

    /// Starts a second process of `node` on the operator's machine for the fault at `place`. The
    /// receiver gets the reason when the process ends by itself, and nothing if it is killed.
    pub(super) fn start_copy(
        self: &Arc<Self>,
        place: usize,
        node: NodeNo,
    ) -> oneshot::Receiver<String> {
        let machine = self.operator_machine(place);
        let (tell, told) = oneshot::channel();
        let (_nobody_asks, questions) = mpsc::unbounded_channel();
        let (plan, elsewhere) = (Arc::clone(&self.plan), Some(machine::ip(machine)));
        let site = Site { plan, node, elsewhere, questions };
        let cluster = Arc::clone(self);
        machine::start(machine, move || async move {
            // An error says that the fault is over.
            tell.send(cluster.makes.boot(site).await).ok();
        });
        told
    }

    /// Notes that a node's process ended by itself.
    fn ended(&self, node: NodeNo, last_words: String) {
        trace::emit("node_ended", u64::from(node.0), 0);
        let state = &mut lock(&self.states)[node.index()];
        state.down_since = Some(starling_world::now());
        state.questions = None;
        state.last_words = last_words;
        // An error says that the run is over.
        self.exits.send(node).ok();
    }

    /// Waits until every node is ready. Returns a sentence for each that is late.
    pub(super) async fn all_ready(self: &Arc<Self>, limit_ms: u64) -> Vec<String> {
        let (answer, answered) = oneshot::channel();
        let nodes = self.plan.node_numbers().into_iter();
        let addresses: Vec<_> = nodes.map(|node| (node, self.http_address(node))).collect();
        let (plan, tells_health) = (Arc::clone(&self.plan), self.makes.abilities().tells_health);
        machine::start(self.observer, move || async move {
            let late = poll_ready(&plan, &addresses, limit_ms, tells_health).await;
            // An error says that the harness has given up waiting.
            answer.send(late).ok();
        });
        let late = answered.await.expect("the observer's machine is never stopped");
        late.into_iter().map(|(node, heard)| self.complaint(node, &heard)).collect()
    }

    fn complaint(&self, node: NodeNo, heard: &str) -> String {
        let state = &lock(&self.states)[node.index()];
        let words = if state.last_words.is_empty() {
            String::new()
        } else {
            format!("; its last process that ended by itself said: {}", state.last_words)
        };
        format!("node {node} is not ready in time: {heard}{words}")
    }

    /// The home replicas of each key, primary first, as node n1 knows them.
    pub(super) async fn homes(&self, keys: &[String]) -> Result<Vec<Vec<NodeNo>>, String> {
        let (answer, answered) = oneshot::channel();
        self.ask(NodeNo(1), Question::Homes(keys.to_vec(), answer), answered).await
    }

    /// What `node` holds for each of `keys`, encoded.
    pub(super) async fn copies(
        &self,
        node: NodeNo,
        keys: Vec<String>,
    ) -> Result<Vec<Option<Vec<u8>>>, String> {
        let (answer, answered) = oneshot::channel();
        self.ask(node, Question::Copies(keys, answer), answered).await
    }

    /// True if some of what `node` holds is unverified.
    pub(super) async fn has_unverified(&self, node: NodeNo) -> Result<bool, String> {
        let (answer, answered) = oneshot::channel();
        self.ask(node, Question::UnverifiedRanges(answer), answered).await
    }

    /// How the trees of `node` compare with its data.
    pub(super) async fn trees(&self, node: NodeNo) -> Result<Trees, String> {
        let (answer, answered) = oneshot::channel();
        self.ask(node, Question::Trees(answer), answered).await
    }

    /// What `node` lists of the cluster.
    pub(super) async fn view(&self, node: NodeNo) -> Result<View, String> {
        let (answer, answered) = oneshot::channel();
        self.ask(node, Question::View(answer), answered).await
    }

    /// The hints that `node` holds.
    pub(super) async fn hints_left(&self, node: NodeNo) -> Result<Vec<HintsLeft>, String> {
        let (answer, answered) = oneshot::channel();
        let left = self.ask(node, Question::HintsLeft(answer), answered).await?;
        let holder = node;
        let row = |(owner, count)| HintsLeft { holder, owner, count };
        Ok(left.into_iter().map(row).collect())
    }

    pub(super) async fn ask<T>(
        &self,
        node: NodeNo,
        question: Question,
        answered: oneshot::Receiver<T>,
    ) -> Result<T, String> {
        let asked = lock(&self.states)[node.index()]
            .questions
            .as_ref()
            .is_some_and(|questions| questions.send(question).is_ok());
        let limit = Duration::from_millis(budget::REPAIR_MS);
        match time::timeout(limit, answered).await {
            Ok(Ok(answer)) if asked => Ok(answer),
            Ok(_) => Err(format!("node {node} went away while it was looked into")),
            Err(_) => Err(format!("node {node} cannot be looked into: it does not answer")),
        }
    }

    /// The times in which nodes were down by themselves, the start of the cluster included.
    pub(super) fn take_down_log(&self) -> Vec<Disturbance> {
        std::mem::take(&mut lock(&self.down_log))
    }

    /// The gauges that were sampled.
    pub(super) fn take_samples(&self) -> Vec<Sample> {
        std::mem::take(&mut lock(&self.samples))
    }

    async fn sample(&self, node: NodeNo) {
        let (answer, answered) = oneshot::channel();
        let asked = lock(&self.states)[node.index()].questions.clone();
        if asked.is_none_or(|questions| questions.send(Question::Gauges(answer)).is_err()) {
            return;
        }
        // A node that dies or pauses meanwhile is left out this time.
        let limit = Duration::from_millis(budget::SAMPLE_MS / 2);
        let Ok(Ok(gauges)) = time::timeout(limit, answered).await else { return };
        let at_ns = starling_world::now();
        lock(&self.samples).extend(gauges.into_iter().map(|gauge| Sample {
            at_ns,
            node,
            gauge: gauge.name.to_owned(),
            value: gauge.value,
            bound: gauge.bound,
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

/// Restarts nodes that ended by themselves, after a while.
async fn supervise(cluster: Arc<Cluster>, mut exited: mpsc::UnboundedReceiver<NodeNo>) {
    while let Some(node) = exited.recv().await {
        let cluster = Arc::clone(&cluster);
        task::spawn(async move {
            time::sleep(Duration::from_millis(budget::RESTART_MS)).await;
            cluster.start(node);
        });
    }
}

/// Asks each node at its address until it is ready. Returns the nodes that are not ready in time,
/// each with its last answer.
async fn poll_ready(
    plan: &Arc<Scenario>,
    nodes: &[(NodeNo, SocketAddr)],
    limit_ms: u64,
    tells_health: bool,
) -> Vec<(NodeNo, String)> {
    let deadline = time::now() + Duration::from_millis(limit_ms);
    let mut late = Vec::new();
    for (node, address) in nodes {
        let mut client = client(plan, *address);
        loop {
            let limit = time::now() + Duration::from_secs(1);
            let heard = if tells_health {
                match client.send(Request::get("/health/ready"), limit).await {
                    Ok(response) if response.status == 200 => break,
                    Ok(response) => String::from_utf8_lossy(&response.body).into_owned(),
                    Err(error) => error.to_string(),
                }
            } else {
                match time::timeout_at(limit, TcpStream::connect(*address)).await {
                    Ok(Ok(_accepted)) => break,
                    Ok(Err(error)) => format!("no connection to {address}: {error}"),
                    Err(_) => format!("no connection to {address} within a second"),
                }
            };
            if time::now() >= deadline {
                late.push((*node, heard));
                break;
            }
            time::sleep(Duration::from_millis(50)).await;
        }
    }
    late
}

/// Adds a machine for an extra of the plan. Each has a `number` of its own.
pub(super) fn add_machine(name: &str, number: u32) -> MachineId {
    machine::add(name, host(EXTRAS, number))
}

/// The address of a node.
pub(crate) fn address(node: NodeNo) -> IpAddr {
    host(NODES, node.0)
}

/// The address of the observer.
pub(crate) fn observer_address() -> IpAddr {
    host(OBSERVER, 1)
}

/// The address of a machine in one of the networks 10.0.0.0/16, 10.1.0.0/16, …
fn host(network: u8, number: u32) -> IpAddr {
    let number = u16::try_from(number).expect("a network has room for 65,535 machines");
    let [high, low] = number.to_be_bytes();
    IpAddr::from([10, network, high, low])
}

fn spec(link: Link) -> LinkSpec {
    let share = |ppm: u32| f64::from(ppm) / 1e6;
    LinkSpec {
        delay_min: Duration::from_micros(link.delay_min_us),
        delay_max: Duration::from_micros(link.delay_max_us),
        loss: share(link.loss_ppm),
        duplicate: share(link.duplicate_ppm),
        reorder: share(link.reorder_ppm),
        datagram_loss: 0.0,
        datagram_duplicate: 0.0,
        bandwidth_bytes_per_s: link.bandwidth_bytes_per_s,
        quantiles: None,
        blocked: false,
        hold: false,
    }
}
