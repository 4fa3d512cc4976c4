//! The machines of a run: nodes, which are started again when they end, clients, and the observer.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use starling_events::world;
use starling_world::link::{self, LinkSpec};
use starling_world::process::MachineId;
use starling_world::time::Instant;
use starling_world::{clock, machine, task, time, trace};
use tokio::sync::mpsc;

use super::decode::Detector;
use super::decode::names::without_query;
use super::faults::Overtaking;
use super::steps::Steps;
use super::{BoxFuture, Faults, Overseer, lock};
use crate::effect::{Disturbance, Effect};
use crate::machine::{ClientNo, Machine, NodeNo};
use crate::plan::{Link, Stage};
use crate::report::Finding;

/// The longest time from a node's start until it is ready.
pub const READY_MS: u64 = 30_000;

/// How long a node that ended by itself stays down, as under a supervisor.
const RESTART_MS: u64 = 1_000;

/// The networks of nodes, of clients and of the observer.
const NODES: u8 = 0;
const CLIENTS: u8 = 1;
const OBSERVER: u8 = 2;
/// The network to which nodes move.
const SPARE: u8 = 100;

/// What runs on the machines of nodes.
pub trait Servers: Send + Sync + 'static {
    /// The next process of `node`. It runs on the node's machine, and returns why it ended.
    fn process(&self, node: NodeNo) -> BoxFuture<'static, String>;

    /// Tells that the process of `node` has ended, or is being taken down.
    fn down(&self, _node: NodeNo) {}

    /// The address that a machine gets in place of its `usual` one.
    fn address(&self, usual: IpAddr) -> IpAddr {
        usual
    }

    /// The time in which all nodes must be ready.
    fn ready_within(&self) -> Duration {
        Duration::from_millis(READY_MS)
    }

    /// What decodes the protocols of the nodes, for the names of their steps.
    #[doc(hidden)]
    fn detector(&self) -> Option<Detector> {
        None
    }

    /// Completes the `finding` that `node` is not ready in time.
    fn diagnose(&self, _node: NodeNo, _finding: &mut Finding) {}

    /// True if `node` may get an HTTP request twice. `request` is its method and its path.
    #[doc(hidden)]
    fn is_repeatable(&self, _node: NodeNo, _request: &str) -> bool {
        false
    }

    /// The other nodes that lose power with `node`, since they are on its host.
    #[doc(hidden)]
    fn on_host_of(&self, _node: NodeNo) -> Vec<NodeNo> {
        Vec::new()
    }

    /// What finds out whether `node` is ready. It runs on the observer's machine.
    fn probe(&self, node: NodeNo) -> Box<dyn Probe>;
}

/// Finds out whether a node is ready.
pub trait Probe: Send {
    /// Tries once, until `deadline`. The error says what it got instead.
    fn check(&mut self, deadline: Instant) -> BoxFuture<'_, Result<(), String>>;
}

/// How a node goes down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// The process is killed.
    Kill,
    /// The machine loses its power.
    Power,
    /// The process is asked to stop, and stops when it has finished what it began.
    Stop,
}

/// The machines of a run.
pub struct Cluster {
    stage: Stage,
    pub(super) servers: Arc<dyn Servers>,
    nodes: Vec<MachineId>,
    clients: Vec<MachineId>,
    observer: MachineId,
    states: Mutex<Vec<NodeState>>,
    down_log: Mutex<Vec<Disturbance>>,
    late: Mutex<BTreeMap<String, Finding>>,
    exits: mpsc::UnboundedSender<NodeNo>,
    pub(crate) overseer: OnceLock<Weak<dyn Overseer>>,
    /// Those of the plan that the run follows. A branch replaces them.
    pub(crate) faults: Mutex<Weak<Faults>>,
    pub(crate) steps: Mutex<Steps>,
    pub(crate) overtaking: Mutex<Overtaking>,
}

/// What the harness knows of a node.
#[derive(Default)]
struct NodeState {
    /// The number of faults that keep it down.
    held: u32,
    /// Since when no process of it runs, if no fault keeps it down.
    down_since: Option<u64>,
    /// Why the last process that ended by itself did.
    last_words: String,
}

impl Cluster {
    /// Adds the machines of `stage` to the world, with their links and clocks. Nothing runs yet.
    pub(super) fn build(stage: Stage, servers: Arc<dyn Servers>) -> Arc<Self> {
        let add = |name: &str, usual| machine::add(name, servers.address(usual));
        let nodes = stage.node_numbers().into_iter().zip(&stage.nodes);
        let nodes: Vec<MachineId> =
            nodes.map(|(node, place)| add(&place.name, address(node))).collect();
        let clients = stage.client_numbers().into_iter();
        let clients = clients.map(|c| add(&c.to_string(), host(CLIENTS, c.0))).collect();
        let observer = add("observer", observer_address());
        for (place, id) in stage.nodes.iter().zip(&nodes) {
            starling_world::net::names::expose(*id);
            if place.drift_ppm != 0 {
                clock::drift(*id, place.drift_ppm as i32);
            }
        }
        let (exits, exited) = mpsc::unbounded_channel();
        let states = Mutex::new(nodes.iter().map(|_| NodeState::default()).collect());
        let down_log = Mutex::default();
        let mut steps = Steps::default();
        steps.decoding.detector = servers.detector();
        let cluster = Arc::new(Self {
            stage,
            servers,
            nodes,
            clients,
            observer,
            states,
            down_log,
            late: Mutex::default(),
            exits,
            overseer: OnceLock::new(),
            faults: Mutex::default(),
            steps: Mutex::new(steps),
            overtaking: Mutex::default(),
        });
        link::set_default(spec(cluster.stage.links.clients));
        for (from, to) in cluster.node_pairs() {
            link::set(cluster.node_machine(from), cluster.node_machine(to), cluster.calm(from, to));
        }
        task::spawn(supervise(Arc::clone(&cluster), exited));
        cluster
    }

    /// What it was built from.
    pub const fn stage(&self) -> &Stage {
        &self.stage
    }

    /// The time in which a node must be ready.
    pub(crate) fn ready_within(&self) -> Duration {
        self.servers.ready_within()
    }

    /// All ordered pairs of different nodes.
    pub(super) fn node_pairs(&self) -> Vec<(NodeNo, NodeNo)> {
        let nodes = self.stage.node_numbers();
        let pairs = nodes.iter().flat_map(|a| nodes.iter().map(move |b| (*a, *b)));
        pairs.filter(|(a, b)| a != b).collect()
    }

    /// The link between two nodes when no fault is on it.
    pub fn calm(&self, from: NodeNo, to: NodeNo) -> LinkSpec {
        let (from, to) = (&self.stage.nodes[from.index()], &self.stage.nodes[to.index()]);
        let links = &self.stage.links;
        spec(match links.across_datacenters {
            Some(link) if from.datacenter != to.datacenter => link,
            Some(_) | None if from.zone == to.zone => links.within_zone,
            Some(_) | None => links.across_zones,
        })
    }

    /// A link between a node and a client when no fault is on it.
    pub(super) fn calm_to_clients(&self) -> LinkSpec {
        spec(self.stage.links.clients)
    }

    /// An address that no machine has at first.
    pub(super) fn spare_address(&self, number: u32) -> IpAddr {
        self.servers.address(host(SPARE, number))
    }

    /// The machine of a node.
    pub fn node_machine(&self, node: NodeNo) -> MachineId {
        self.nodes[node.index()]
    }

    /// The machine of a client.
    pub fn client_machine(&self, client: ClientNo) -> MachineId {
        self.clients[client.index()]
    }

    /// The machine of a node or of a client.
    pub(crate) fn machine(&self, machine: Machine) -> MachineId {
        match machine {
            Machine::Node(node) => self.node_machine(node),
            Machine::Client(client) => self.client_machine(client),
        }
    }

    /// The node or client that `machine` is. `None`: it belongs to the harness.
    pub(super) fn planned(&self, machine: MachineId) -> Option<Machine> {
        let number = |all: &[MachineId]| all.binary_search(&machine).ok().map(|at| at as u32 + 1);
        let node = number(&self.nodes).map(|node| Machine::Node(NodeNo(node)));
        node.or_else(|| Some(Machine::Client(ClientNo(number(&self.clients)?))))
    }

    /// True if the node at `address` may get the HTTP `request` twice.
    pub(crate) fn is_repeatable_at(&self, address: SocketAddr, request: &str) -> bool {
        self.stage.node_numbers().into_iter().any(|node| {
            machine::ip(self.node_machine(node)) == address.ip()
                && self.servers.is_repeatable(node, without_query(request))
        })
    }

    /// The machine that probes nodes, and makes the last requests.
    pub const fn observer(&self) -> MachineId {
        self.observer
    }

    /// Runs `work` on that machine.
    #[doc(hidden)]
    pub async fn observe<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        super::start_on(self.observer, work).await.expect("the observer's machine is never stopped")
    }

    /// Why the node's last process that ended by itself did.
    pub fn last_words(&self, node: NodeNo) -> String {
        lock(&self.states)[node.index()].last_words.clone()
    }

    /// Sets the wall clocks of all machines, those of clients included, forward by so many hours.
    pub(super) fn turn_clocks(&self, hours: u32) {
        let ms = i64::from(hours) * 3_600_000;
        for machine in self.nodes.iter().chain(&self.clients).chain([&self.observer]) {
            clock::step(*machine, ms);
        }
    }

    /// Starts every node for the first time.
    pub fn start_all(self: &Arc<Self>) {
        for state in lock(&self.states).iter_mut() {
            state.down_since = Some(0);
        }
        for node in self.stage.node_numbers() {
            self.start(node);
        }
    }

    /// Keeps a node down from now on.
    pub fn hold_down(&self, node: NodeNo, death: Death) {
        lock(&self.states)[node.index()].held += 1;
        self.servers.down(node);
        let machine = self.node_machine(node);
        match death {
            Death::Kill => machine::kill_process(machine),
            Death::Power => {
                machine::power_loss(machine);
                self.servers.on_host_of(node).into_iter().for_each(|other| self.reboot(other));
            }
            Death::Stop => machine::ask_to_stop(machine),
        }
    }

    /// Cuts the power of a node, which then starts again as after an end of its own.
    fn reboot(&self, node: NodeNo) {
        self.servers.down(node);
        machine::power_loss(self.node_machine(node));
        let state = &mut lock(&self.states)[node.index()];
        if state.held == 0 {
            state.down_since.get_or_insert_with(starling_world::now);
            // An error says that the run is over.
            self.exits.send(node).ok();
        }
    }

    /// Undoes one [`hold_down`](Cluster::hold_down). After the last one, the node starts again.
    pub fn release(self: &Arc<Self>, node: NodeNo) {
        let held = {
            let state = &mut lock(&self.states)[node.index()];
            state.held -= 1;
            state.held
        };
        if held == 0 {
            self.start(node);
        }
    }

    /// Logs that a node was down outside of any fault of the plan.
    pub fn log(&self, down: Disturbance) {
        lock(&self.down_log).push(down);
    }

    /// The times in which nodes were down outside of faults, the start of the cluster included.
    pub(super) fn take_down_log(&self) -> Vec<Disturbance> {
        std::mem::take(&mut lock(&self.down_log))
    }

    /// Starts a process of `node` unless one runs or a fault keeps it down.
    fn start(self: &Arc<Self>, node: NodeNo) {
        let id = self.node_machine(node);
        {
            let state = &mut lock(&self.states)[node.index()];
            if state.held == 0 && starling_world::system::is_dying(id) {
                // The supervisor tries again. An error says that the run is over.
                self.exits.send(node).ok();
            }
            if state.held > 0 || machine::is_running(id) {
                return;
            }
            if let Some(start_ns) = state.down_since.take() {
                let (fault, end_ns) = (Effect::Down.on(node), starling_world::now());
                self.log(Disturbance { fault, start_ns, end_ns });
            }
        }
        let (cluster, process) = (Arc::clone(self), self.servers.process(node));
        machine::start(id, move || async move { cluster.ended(node, process.await) });
    }

    /// Notes that a node's process ended by itself.
    fn ended(&self, node: NodeNo, last_words: String) {
        trace::add(world::NodeEnded { node: node.0 }.pack());
        self.servers.down(node);
        let state = &mut lock(&self.states)[node.index()];
        state.down_since = Some(starling_world::now());
        state.last_words = last_words;
        // An error says that the run is over.
        self.exits.send(node).ok();
    }

    /// Waits until every node is ready, for [`Servers::ready_within`] at most. Returns a sentence
    /// for each that is late.
    pub async fn all_ready(&self) -> Vec<String> {
        self.in_words(self.late_nodes().await)
    }

    /// Makes the sentences that a [`Workload`](super::Workload) returns, and keeps their findings.
    #[doc(hidden)]
    pub fn in_words(&self, late: Vec<Finding>) -> Vec<String> {
        let sentences = Vec::from_iter(late.iter().map(Finding::to_string));
        lock(&self.late).extend(sentences.iter().cloned().zip(late));
        sentences
    }

    /// The finding of a `sentence` about what has not happened in time.
    pub(super) fn finding_of(&self, sentence: &str) -> Finding {
        lock(&self.late).get(sentence).cloned().unwrap_or_else(|| Finding::new(sentence))
    }

    /// The same with findings.
    #[doc(hidden)]
    pub async fn late_nodes(&self) -> Vec<Finding> {
        let (servers, nodes) = (Arc::clone(&self.servers), self.stage.node_numbers());
        let late = self.observe(async move { poll_ready(&*servers, nodes).await }).await;
        late.into_iter().map(|(node, heard)| self.complaint(node, &heard)).collect()
    }

    pub(crate) fn complaint(&self, node: NodeNo, heard: &str) -> Finding {
        let state = &lock(&self.states)[node.index()];
        let words = if state.last_words.is_empty() {
            String::new()
        } else {
            format!("; its last process that ended by itself said: {}", state.last_words)
        };
        let name = self.stage.machine_name(node.0);
        let mut finding = Finding::new(format!("node {name} is not ready in time: {heard}{words}"));
        finding.machine = Some(name);
        self.servers.diagnose(node, &mut finding);
        finding
    }
}

/// Restarts nodes that ended by themselves, after a while.
async fn supervise(cluster: Arc<Cluster>, mut exited: mpsc::UnboundedReceiver<NodeNo>) {
    while let Some(node) = exited.recv().await {
        let cluster = Arc::clone(&cluster);
        task::spawn(async move {
            time::sleep(Duration::from_millis(RESTART_MS)).await;
            cluster.start(node);
        });
    }
}

/// Probes each node until it is ready. Returns the nodes that are not ready in time, each with its
/// last response.
async fn poll_ready(servers: &dyn Servers, nodes: Vec<NodeNo>) -> Vec<(NodeNo, String)> {
    let deadline = time::now() + servers.ready_within();
    let mut late = Vec::new();
    for node in nodes {
        let mut probe = servers.probe(node);
        while let Err(heard) = probe.check(time::now() + Duration::from_secs(1)).await {
            if time::now() >= deadline {
                late.push((node, heard));
                break;
            }
            time::sleep(Duration::from_millis(50)).await;
        }
    }
    late
}

/// The address of a node.
pub fn address(node: NodeNo) -> IpAddr {
    host(NODES, node.0)
}

/// The address of the observer.
pub fn observer_address() -> IpAddr {
    host(OBSERVER, 1)
}

/// The address of a machine in one of the networks 10.0.0.0/16, 10.1.0.0/16, …
/// Nodes, clients and the observer have the first three.
pub fn host(network: u8, number: u32) -> IpAddr {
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
