//! Runs one large cluster of whole nodes without faults. All nodes must find each other, and none
//! may be taken for down.
//!
//! ```text
//! start     all nodes start at once, each with the addresses of three seeds
//!           every node becomes ready and serves over HTTP
//!           every node lists every other as up, within COMPLETE_WITHIN
//! end       no node was ever suspected; a write through one node is read through another
//! ```
//!
//! The verdict comes from the membership events in the trace. No plan is used: a plan sets each
//! link by itself, and its oracles check what clients saw.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use starling::client::{Request, Response, kv_target};
use starling::config::Config;
use starling::domain::key::murmur3;
use starling_harness::run::start_on;
use starling_world::link::{self, LinkSpec};
use starling_world::trace::Trace;
use starling_world::{machine, time, trace};

use super::nodes;
use crate::events::{match_event, node, operator};
use crate::machine::NodeNo;
use crate::run::cluster::observer_address;
use starling_harness::report::{Finding, Report, Verdict};

/// Longest time from the start until every node lists every other as up.
pub(crate) const COMPLETE_WITHIN: Duration = Duration::from_secs(15);

/// The events that the trace keeps.
const KINDS: &[&str] = &[
    node::MemberUp::NAME,
    node::MemberSuspect::NAME,
    node::MemberDown::NAME,
    node::MemberStopped::NAME,
    operator::NodeReady::NAME,
];

/// The size and length of a run.
#[derive(Clone, Copy, Debug)]
pub struct Large {
    /// Seed of all random draws.
    pub seed: u64,
    /// Number of nodes, at least three.
    pub nodes: u32,
    /// Number of owners, at least three. They found the ring; the other nodes are proxies.
    pub owners: u32,
    /// Length of the run in simulated seconds.
    pub seconds: u64,
}

/// The verdict and the figures of a run.
#[derive(Clone, Debug)]
pub struct LargeResult {
    /// The verdict and its explanation.
    pub report: Report,
    /// Time until every node listed every other as up; `None`: never.
    pub complete: Option<Duration>,
    /// Time until every node served; `None`: never.
    pub ready: Option<Duration>,
    /// Average bytes of gossip that a node sent in a second.
    pub gossip_bytes: u64,
}

/// The progress of a run.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Simulated seconds since the start.
    pub seconds: u64,
    /// Number of nodes that serve.
    pub ready: u32,
}

/// Runs the cluster. Calls `progress` after every simulated second.
pub fn run(large: Large, progress: impl FnMut(Progress) + Send + 'static) -> LargeResult {
    assert!(large.owners >= 3 && large.nodes >= large.owners, "three owners at least: {large:?}");
    let config = nodes::world(large.seed, KINDS);
    let finished = starling_world::run(config, drive(large, progress));
    let Observed { served, gossip_bytes } = finished.output;
    let beliefs = beliefs(large, &finished.trace);
    let mut findings = Vec::new();
    if beliefs.ready.is_none() {
        findings.push(format!("not every node serves after {} s", large.seconds));
    }
    findings.extend(served.err());
    match beliefs.complete {
        None => findings.push(format!(
            "at the end {} of {} pairs of nodes do not list each other as up",
            beliefs.lacking,
            u64::from(large.nodes) * u64::from(large.nodes - 1)
        )),
        Some(complete) if complete > COMPLETE_WITHIN => findings.push(format!(
            "every node lists every other as up after {:.1} s: {} s were allowed",
            complete.as_secs_f64(),
            COMPLETE_WITHIN.as_secs()
        )),
        Some(_) => {}
    }
    let slow = !findings.is_empty();
    findings.extend(beliefs.mistakes.clone());
    let verdict = match (beliefs.mistakes.is_empty(), slow) {
        (false, _) => Verdict::Safety,
        (true, true) => Verdict::Liveness,
        (true, false) => Verdict::Ok,
    };
    let counters = finished.trace.counters().into_iter();
    let mut report = Report::new(verdict);
    report.set_findings(findings.into_iter().map(Finding::new).collect());
    report.digest = format!("{:032x}", finished.trace.digest());
    report.simulated_ms = u64::try_from(finished.simulated.as_millis()).unwrap_or(u64::MAX);
    report.events = counters.map(|(kind, count)| (kind.to_owned(), count)).collect();
    LargeResult { report, complete: beliefs.complete, ready: beliefs.ready, gossip_bytes }
}

/// The result of the write at the end, and the traffic.
struct Observed {
    /// The error says why the write could not be read.
    served: Result<(), String>,
    gossip_bytes: u64,
}

/// Sums over all nodes.
#[derive(Default)]
struct NodeCounters {
    ready: AtomicU32,
    gossip_bytes: AtomicU64,
}

async fn drive(large: Large, mut progress: impl FnMut(Progress) + Send + 'static) -> Observed {
    link::set_default(LinkSpec {
        delay_min: Duration::from_micros(200),
        delay_max: Duration::from_millis(2),
        ..LinkSpec::default()
    });
    let counters = Arc::new(NodeCounters::default());
    let machines = nodes::add_machines(large.nodes);
    let observer = machine::add("observer", observer_address());
    for (node, at) in (1..).zip(&machines) {
        let (config, counters) = (nodes::founded("large", node, large.owners), counters.clone());
        machine::start(*at, move || run_node(config, counters));
    }
    for seconds in 1..=large.seconds {
        time::sleep(Duration::from_secs(1)).await;
        progress(Progress { seconds, ready: counters.ready.load(Ordering::Relaxed) });
    }
    let served = start_on(observer, write_and_read(large)).await;
    let served = served.expect("the observer's machine is never stopped");
    machines.iter().for_each(|at| machine::ask_to_stop(*at));
    time::sleep(Duration::from_millis(1)).await;
    let sent = counters.gossip_bytes.load(Ordering::Relaxed);
    Observed { served, gossip_bytes: sent / (u64::from(large.nodes) * large.seconds.max(1)) }
}

async fn run_node(config: Config, counters: Arc<NodeCounters>) {
    let note_ready = || {
        trace::add(operator::NodeReady.pack());
        counters.ready.fetch_add(1, Ordering::Relaxed);
    };
    let node = nodes::serve(config, note_ready).await;
    counters.gossip_bytes.fetch_add(node.app().gossip.counters().sent_bytes, Ordering::Relaxed);
}

/// Writes a key through the last node, and reads it through the one in the middle.
async fn write_and_read(large: Large) -> Result<(), String> {
    let target = kv_target("large", "key", &[]);
    let value = Bytes::from_static(b"\"whole\"");
    let writer = large.nodes;
    let reader = large.nodes / 2;
    let put = ask(writer, Request::put(target.clone(), value.clone())).await?;
    if put.status >= 300 {
        return Err(format!("n{writer} answers a write with {}", put.status));
    }
    let got = ask(reader, Request::get(target)).await?;
    let body = String::from_utf8_lossy(&got.body).into_owned();
    let found = got.status == 200 && body.contains("whole");
    found.then_some(()).ok_or_else(|| format!("n{reader} answers {}: {body}", got.status))
}

async fn ask(node: u32, request: Request) -> Result<Response, String> {
    let mut client = nodes::client(node);
    let limit = time::now() + Duration::from_secs(5);
    client.send(request, limit).await.map_err(|error| format!("n{node} does not answer: {error}"))
}

/// Beliefs of all nodes about each other.
#[derive(Debug, Default)]
struct Beliefs {
    complete: Option<Duration>,
    ready: Option<Duration>,
    /// Number of pairs in which the first node does not list the second as up.
    lacking: u64,
    /// A sentence for each event in which a node was suspected or taken for down, up to a limit.
    mistakes: Vec<String>,
}

/// Number of mistakes that are reported.
const MISTAKES_MAX: usize = 10;

fn beliefs(large: Large, trace: &Trace) -> Beliefs {
    let nodes = large.nodes as usize;
    let word = |node: u32| murmur3(NodeNo(node).to_string().as_bytes()).0;
    let words: BTreeMap<u64, u32> = (1..=large.nodes).map(|node| (word(node), node)).collect();
    let mut up = vec![false; nodes * nodes];
    let mut pairs = 0;
    let mut ready = 0;
    let mut beliefs = Beliefs::default();
    for event in trace.events() {
        let at = Duration::from_nanos(event.at_ns);
        let observer = event.process.machine.number();
        let other = |member: node::Member| words.get(&member.0).filter(|node| **node != observer);
        match_event!(event.packed(), {
            operator::NodeReady => {
                ready += 1;
                beliefs.ready = (ready == large.nodes).then_some(at);
            },
            node::MemberUp { member } => {
                let Some(&subject) = other(member) else { continue };
                let known = &mut up[(observer as usize - 1) * nodes + subject as usize - 1];
                if !std::mem::replace(known, true) {
                    pairs += 1;
                    beliefs.complete = Some(at);
                }
            },
            node::MemberSuspect { member }
            | node::MemberDown { member }
            | node::MemberStopped { member } if beliefs.mistakes.len() < MISTAKES_MAX => {
                let Some(subject) = other(member) else { continue };
                let (seconds, kind) = (at.as_secs_f64(), event.kind);
                let mistake = format!("{seconds:.3} s: n{observer} notes {kind} of n{subject}");
                beliefs.mistakes.push(mistake);
            },
            _ => {},
        });
    }
    beliefs.lacking = (nodes * (nodes - 1)) as u64 - pairs;
    beliefs.complete = beliefs.complete.filter(|_| beliefs.lacking == 0);
    beliefs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sixty_nodes_find_each_other() {
        let large = Large { seed: 1, nodes: 60, owners: 5, seconds: 30 };
        let result = run(large, |_| {});
        assert_eq!(result.report.verdict, Verdict::Ok, "{}", result.report.explanation());
        assert!(result.complete.is_some() && result.ready.is_some(), "{result:?}");
        assert_eq!(result.report.digest, run(large, |_| {}).report.digest);
    }

    #[test]
    fn all_nodes_can_be_owners() {
        let result = run(Large { seed: 2, nodes: 20, owners: 20, seconds: 20 }, |_| {});
        assert_eq!(result.report.verdict, Verdict::Ok, "{}", result.report.explanation());
    }

    /// A run that is too short reports the pairs of nodes that did not find each other.
    #[test]
    fn short_run_reports_missing_pairs() {
        let result = run(Large { seed: 3, nodes: 30, owners: 3, seconds: 1 }, |_| {});
        assert_eq!(result.report.verdict, Verdict::Liveness);
        assert!(
            result.report.explanation().contains("pairs of nodes"),
            "{}",
            result.report.explanation()
        );
    }
}
