//! The whole cluster at one moment, for operators: what each node tells about itself, and what is
//! wrong.
//!
//! ```text
//! GET /v1/cluster/overview ──▶ Observer ── GetReport ──▶ each other node, some at once
//!                                 │ ◀────── Report ─────
//!                                 ▼
//!                              findings: the worst first
//! ```
//!
//! The answer is kept for [`FRESH_FOR`]. So ten open pages cost the other nodes no more than one,
//! and without a page nothing is asked. A node that does not answer in time is shown as such.

mod admission;
mod clocks;
mod findings;
mod majorities;
mod network;
mod outlook;
mod quarantine;
mod report;
mod traffic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;

pub use self::findings::Finding;
use self::network::Network;
use self::outlook::Outlook;
use self::quarantine::{FullReport, Quarantined};
pub use self::report::{Doubt, Report};
pub use self::traffic::Traffic;
use crate::domain::membership::Health;
use crate::domain::quorum::Level;
use crate::domain::ring::PartitionId;
use crate::rpc::message::{GetReport, RequestHead};
use crate::runtime::time::{self, Instant};
use crate::service::base::metrics::Metrics;
use crate::service::base::secrets::CurrentSecrets;
use crate::service::cluster::calls::{self, Distance};
use crate::service::cluster::{Cluster, View};
use crate::service::gossip::Gossip;
use crate::service::repair::hints::Handoff;
use crate::service::repair::hints::KeptHints;
use crate::service::ring::RingKeeper;

/// How long an overview is shown before the nodes are asked again. Pages ask every 2 s, and get a
/// new one each time.
pub const FRESH_FOR: Duration = Duration::from_millis(1_700);
/// Time for a report, without the time on the link. The first screen of a page waits for it.
const ANSWER_WITHIN: Duration = Duration::from_millis(700);
/// Members that one node names in its report as not up. If a whole datacenter is away, the others
/// are clear without it.
const DOUBTS_MAX: usize = 100;
/// Two reports that are further apart say nothing about the traffic of now.
const TRAFFIC_WITHIN: Duration = Duration::from_secs(30);

/// The cluster at one moment, as this node sees it.
#[derive(Clone, Debug)]
pub struct Overview {
    /// When the nodes were asked.
    pub taken_at: Instant,
    /// What they told.
    pub state: State,
    /// What is wrong, the worst first. Empty: all is well.
    pub findings: Vec<Finding>,
}

/// What all nodes together told.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// The members that hold data or are up, by name.
    pub nodes: Vec<Node>,
    /// The ring.
    pub ring: RingState,
    /// How many copies answer.
    pub quorums: Quorums,
}

/// One node.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its member name.
    pub name: Arc<str>,
    /// Its datacenter. May be empty.
    pub datacenter: Arc<str>,
    /// `host:port` of its HTTP server. Empty: unknown.
    pub http: Arc<str>,
    /// True if it holds data or should.
    pub holds_data: bool,
    /// What this node thinks of it.
    pub health: Health,
    /// How long it has been up, or away; `None`: unknown.
    pub since: Option<Duration>,
    /// What it told about itself.
    pub answer: Answer,
    /// Its reads of now; `None`: it has to be asked once more first.
    pub reads: Option<Traffic>,
    /// Its writes of now.
    pub writes: Option<Traffic>,
}

impl Default for Node {
    fn default() -> Self {
        Self {
            name: "".into(),
            datacenter: "".into(),
            http: "".into(),
            holds_data: false,
            health: Health::Unknown,
            since: None,
            answer: Answer::None,
            reads: None,
            writes: None,
        }
    }
}

impl Node {
    /// Its report, if it sent one.
    pub fn report(&self) -> Option<&Report> {
        match &self.answer {
            Answer::Report(report) => Some(report),
            Answer::None => None,
        }
    }

    /// True if it did not answer.
    pub fn is_away(&self) -> bool {
        matches!(self.answer, Answer::None)
    }
}

/// What a node told about itself.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Its report.
    Report(Box<Report>),
    /// It did not answer, or was not asked since it is down.
    None,
}

/// The ring, and how it changes.
#[derive(Clone, Copy, Debug, Default)]
pub struct RingState {
    /// Its number.
    pub number: u32,
    /// Copies of each key.
    pub copies: usize,
    /// True while partitions move.
    pub is_open: bool,
    /// For how long nothing moved, as far as this node has looked.
    pub still_for: Duration,
}

/// Partitions by the copies that answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quorums {
    /// All partitions.
    pub partitions: u32,
    /// Those with fewer copies than requests need.
    pub short: u32,
    /// Those that lack a copy and cannot lack another one.
    pub at_limit: u32,
}

/// Makes overviews of the cluster, and reports on this node for those of others.
pub struct Observer {
    cluster: Arc<Cluster>,
    gossip: Gossip,
    ring: Arc<RingKeeper>,
    handoff: Arc<Handoff>,
    metrics: Arc<Metrics>,
    /// The levels of reads and writes that name none.
    levels: [Level; 2],
    secrets: CurrentSecrets,
    /// Held while nodes are asked: all that ask meanwhile get the same answer.
    last: Mutex<Option<Look>>,
}

/// A look at the cluster, with which the next one is compared.
#[derive(Clone, Debug)]
pub struct Look {
    /// What was seen.
    pub overview: Arc<Overview>,
    moved: Moved,
}

/// The parts of a report that [`Report`] has no fields for.
#[derive(Default, serde::Deserialize)]
struct Details {
    #[serde(flatten)]
    quarantined: Quarantined,
    #[serde(flatten)]
    network: Network,
    #[serde(flatten)]
    outlook: Outlook,
}

/// How far the change of the ring is, and since when.
#[derive(Clone, Copy, Debug)]
struct Moved {
    at: Instant,
    /// Number of the ring, partitions that are left, and bytes that came.
    progress: (u32, u32, u64),
}

impl Observer {
    /// Makes the observer of this node. Requests that name no level need `levels`.
    pub fn new(
        (cluster, gossip): (Arc<Cluster>, Gossip),
        ring: Arc<RingKeeper>,
        handoff: Arc<Handoff>,
        metrics: Arc<Metrics>,
        levels: [Level; 2],
    ) -> Self {
        let secrets = CurrentSecrets::default();
        Self { cluster, gossip, ring, handoff, metrics, levels, secrets, last: Mutex::default() }
    }

    /// Also reports on the certificate among `secrets`.
    pub(crate) fn with_secrets(self, secrets: CurrentSecrets) -> Self {
        Self { secrets, ..self }
    }

    /// What this node tells about itself.
    pub fn report(&self) -> Report {
        let now = time::now();
        let wall_ms = time::wall_clock_ms();
        let members = self.gossip.members_and_placeholders();
        let doubted = members.iter().filter(|member| member.health != Health::Up);
        let doubts = doubted.take(DOUBTS_MAX).map(|member| {
            let for_ms = now.since(member.since).as_millis() as u64;
            let doubt = Doubt { health: member.health.word().to_owned(), for_ms };
            (member.info.name.to_string(), doubt)
        });
        let hints = self.handoff.stats().into_iter().map(|kept| KeptHints {
            owner: kept.owner.to_string(),
            count: kept.count,
            oldest_ms: wall_ms.saturating_sub(kept.oldest_ms),
        });
        let moves = self.ring.moves();
        let stats = self.ring.replica().engine().stats();
        Report {
            doubts: doubts.collect(),
            hints: hints.collect(),
            log_stalled: stats.stalled.map(|reason| reason.to_string()),
            awaits_admission: self.ring.awaits_admission(),
            held: moves.held,
            unverified: moves.unverified,
            to_receive: moves.to_receive,
            to_give: moves.to_give,
            received_bytes: moves.received_bytes,
            data_bytes: moves.data_bytes,
            reads: self.metrics.get_seconds.get().counts.to_vec(),
            writes: self.metrics.put_seconds.get().counts.to_vec(),
        }
    }

    /// The report for another node.
    pub(in crate::service) async fn encoded_report(&self) -> Vec<u8> {
        let condition = self.ring.condition().await;
        let full = FullReport {
            report: self.report(),
            quarantined: self.quarantined(),
            condition,
            outlook: self.outlook(),
            strangers: self.gossip.strangers(),
        };
        serde_json::to_vec(&full).expect("names, numbers and texts are valid JSON")
    }

    fn outlook(&self) -> Outlook {
        Outlook::of(self.ring.replica(), &self.secrets)
    }

    fn quarantined(&self) -> Quarantined {
        Quarantined::of(self.ring.replica())
    }

    /// The cluster as it is now, or was a moment ago.
    pub async fn overview(&self) -> Arc<Overview> {
        let mut last = self.last.lock().await;
        if let Some(Look { overview, .. }) = &*last
            && time::now().since(overview.taken_at) < FRESH_FOR
        {
            return overview.clone();
        }
        let next = self.look(last.as_ref()).await;
        last.insert(next).overview.clone()
    }

    /// Asks all nodes.
    async fn look(&self, before: Option<&Look>) -> Look {
        let taken_at = time::now();
        let view = self.cluster.view();
        let asked = self.nodes(&view).into_iter().map(|node| self.ask(&view, node)).collect();
        self.sum_up(&view, calls::all(asked).await, taken_at, before)
    }

    /// Looks at the cluster without asking anyone: the nodes just told `reports`, by their names.
    pub fn look_at(&self, reports: &BTreeMap<String, Report>, before: Option<&Look>) -> Look {
        let view = self.cluster.view();
        let mut nodes = self.nodes(&view);
        for node in &mut nodes {
            if let Some(report) = reports.get(&*node.name) {
                node.answer = Answer::Report(Box::new(report.clone()));
            }
        }
        let nodes = nodes.into_iter().map(|node| (node, Details::default())).collect();
        self.sum_up(&view, nodes, time::now(), before)
    }

    /// Finds what is wrong with the cluster, once its nodes have told what they know.
    fn sum_up(
        &self,
        view: &View,
        mut told: Vec<(Node, Details)>,
        taken_at: Instant,
        before: Option<&Look>,
    ) -> Look {
        told.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
        let (mut nodes, details): (Vec<Node>, Vec<Details>) = told.into_iter().unzip();
        if let Some(Look { overview, .. }) = before {
            let time = taken_at.since(overview.taken_at);
            nodes.iter_mut().for_each(|node| add_traffic(node, overview, time));
        }

        let reports = || nodes.iter().filter_map(Node::report);
        let left = reports().map(|report| report.to_receive + report.to_give).sum();
        let bytes = reports().map(|report| report.received_bytes).sum();
        let ring = view.ring();
        let progress = (ring.number().number, left, bytes);
        let same = before.map(|last| last.moved).filter(|moved| moved.progress == progress);
        let moved = same.unwrap_or(Moved { at: taken_at, progress });
        let ring = RingState {
            number: ring.number().number,
            copies: ring.n(),
            is_open: !ring.record().is_closed(),
            still_for: taken_at.since(moved.at),
        };
        let quorums = self.quorums(view, &nodes);
        let state = State { nodes, ring, quorums };
        let mut findings = findings::findings(&state);
        // A full disk is the cause of most other findings. A stalled log has its own.
        let logs = |node: &Node| node.report().is_some_and(|report| report.log_stalled.is_none());
        let logging = state.nodes.iter().zip(&details).filter(|(node, _)| logs(node));
        let full = logging.filter_map(|(node, details)| details.outlook.disk_finding(&node.name));
        // Only a lost quorum of all buckets is worse.
        let at = usize::from(state.quorums.short > 0);
        findings.splice(at..at, full);
        if self.ring.replica().has_registers() {
            findings.splice(at..at, majorities::finding(view.ring(), &state.nodes));
        }
        // It is why quorums are short, and no other advice ends it.
        findings.splice(0..0, admission::finding(&state.nodes, &self.ring.awaited_members()));
        if let Some(doubt) = self.gossip.doubt() {
            // It is why the other nodes seem to be down.
            let what = format!("{} {}", self.cluster.name(), doubt.what);
            findings.insert(0, Finding { what, since: None, todo: doubt.todo + "." });
        }
        findings.extend(clocks::findings(&self.cluster, &state.nodes));
        for (node, details) in state.nodes.iter().zip(details) {
            findings.extend(details.network.findings(&node.name));
            findings.extend(details.outlook.findings(&node.name));
            findings.extend(details.quarantined.findings(&node.name));
        }
        Look { overview: Arc::new(Overview { taken_at, state, findings }), moved }
    }

    /// The members that hold data or are up, without their answers.
    fn nodes(&self, view: &View) -> Vec<Node> {
        let now = time::now();
        let mut nodes = Vec::new();
        let members = self.gossip.members_and_placeholders();
        let holders = view.owners();
        for member in &members {
            let node = view.ring().index_of(&member.info.name);
            let holds_data = node.is_some_and(|node| holders.contains(&node));
            if holds_data || member.health == Health::Up {
                nodes.push(Node {
                    name: member.info.name.clone(),
                    datacenter: member.info.datacenter.clone(),
                    http: member.info.http.clone(),
                    holds_data,
                    health: member.health,
                    since: Some(now.since(member.since)),
                    ..Node::default()
                });
            }
        }
        for holder in holders {
            let member = view.ring().member(holder);
            if !members.iter().any(|heard| *heard.info.name == *member.name) {
                let (name, datacenter) = (&*member.name, &*member.datacenter);
                let (name, datacenter) = (name.into(), datacenter.into());
                nodes.push(Node { name, datacenter, holds_data: true, ..Node::default() });
            }
        }
        nodes
    }

    /// Asks `node` for its report.
    async fn ask(&self, view: &View, mut node: Node) -> (Node, Details) {
        let Some(peer) = self.cluster.peer_called(&node.name) else {
            node.answer = Answer::Report(Box::new(self.report()));
            let network = Network {
                stuck_links: self.ring.stuck_links(),
                strangers: self.gossip.strangers(),
            };
            return (
                node,
                Details { quarantined: self.quarantined(), network, outlook: self.outlook() },
            );
        };
        let mut details = Details::default();
        match node.health {
            Health::Up | Health::Suspect => {}
            Health::Unknown | Health::Unreachable | Health::Down | Health::Stopped => {
                return (node, details);
            }
        }
        let datacenter = view.ring().record().datacenter(&node.datacenter);
        let is_local = datacenter.is_some() && datacenter == view.datacenter();
        let distance = if is_local { Distance::Local } else { Distance::Remote };
        let head = RequestHead {
            request_id: 0,
            deadline: calls::peer_deadline(&peer, distance, ANSWER_WITHIN),
        };
        let answer = calls::call(&peer, head, &GetReport).await;
        node.answer = match answer {
            Ok(report) => {
                details = serde_json::from_slice(&report).unwrap_or_default();
                Report::from_json(&report).map_or(Answer::None, |r| Answer::Report(Box::new(r)))
            }
            Err(error) => {
                tracing::debug!(peer = %node.name, %error, "a node sent no report");
                // Gossip may still take it for up.
                let status = peer.status();
                let is_lost = !peer.is_usable() && !peer.is_idle();
                node.since = is_lost.then(|| time::now().since(status.since));
                Answer::None
            }
        };
        (node, details)
    }

    /// Counts the partitions that have too few copies at nodes that answer, or just enough.
    fn quorums(&self, view: &View, nodes: &[Node]) -> Quorums {
        let ring = view.ring();
        let mut is_away = vec![false; ring.members().len()];
        for node in nodes.iter().filter(|node| node.is_away()) {
            if let Some(index) = ring.index_of(&node.name) {
                is_away[usize::from(index.0)] = true;
            }
        }
        let mut quorums = Quorums { partitions: ring.partitions(), ..Quorums::default() };
        for partition in (0..ring.partitions()).map(PartitionId) {
            let homes = view.homes(partition);
            let mut is_short = false;
            let mut is_at_limit = false;
            for datacenter in ring.record().datacenter_ids() {
                let near = &homes[ring.homes_part(datacenter)];
                if near.is_empty() {
                    continue;
                }
                let copies = near.len() as u8;
                let needed = self.levels.iter().filter_map(|level| level.of(copies).ok()).max();
                let needed = usize::from(needed.unwrap_or(copies));
                let left = near.iter().filter(|home| !is_away[usize::from(home.node.0)]).count();
                is_short |= left < needed;
                is_at_limit |= left == needed && left < near.len();
            }
            quorums.short += u32::from(is_short);
            quorums.at_limit += u32::from(is_at_limit);
        }
        quorums
    }
}

/// Adds the traffic of `node` since the overview `before`, which is `time` old.
fn add_traffic(node: &mut Node, before: &Overview, time: Duration) {
    let same = before.state.nodes.iter().find(|other| other.name == node.name);
    let (Some(before), Some(after)) = (same.and_then(Node::report), node.report()) else { return };
    if time > TRAFFIC_WITHIN {
        return;
    }
    let reads = Traffic::between(&before.reads, &after.reads, time);
    let writes = Traffic::between(&before.writes, &after.writes, time);
    (node.reads, node.writes) = (reads, writes);
}
