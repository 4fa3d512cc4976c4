//! Many clients at one key of a healed cluster, of which some give up.
//!
//! They watch the key, wait for a lock, and write at once while all disks are slow. The
//! [oracle](crate::oracle) compares the end of each request that stays with its bound.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future;
use hyper::Method;
use hyper::header::{HeaderMap, HeaderValue};
use starling::client::Request;
use starling_harness::run::start_on;
use starling_world::{disk, now, time, trace};

use super::registers;
use crate::dice::{Dice, Die};
use crate::events;
use crate::evidence::crowd;
use crate::machine::NodeNo;
use crate::plan::extras::Crowd;
use crate::run::budget;
use crate::run::cluster::encryption::client;
use crate::run::cluster::{Cluster, add_machine};

/// The number of the clients' machine.
const MACHINE: u32 = 4;
const MS: u64 = 1_000_000;
/// Watchers come within this time, and those that give up stay for as long at most.
const ARRIVAL_MS: u64 = 200;
/// A node tells the next waiter for a lock after this time.
const TURN_NS: u64 = 250 * MS;
/// A slow sync takes up to so many milliseconds.
const SLOW: u64 = 20;

/// Returns the requests that stayed.
pub(crate) async fn run(cluster: &Arc<Cluster>) -> Vec<crowd::Request> {
    let plan = &cluster.plan;
    let Some(size) = plan.crowd.filter(|_| Crowd::fits(plan)) else { return Vec::new() };
    let mut die = Dice::new(plan.seed).stream("crowd", 1, 0);
    let nodes = [(); 2].map(|()| die.pick(&plan.node_numbers()));
    let mut clients = Clients { cluster: Arc::clone(cluster), size, die, nodes, seen: Vec::new() };
    let work = async move {
        let plan = Arc::clone(&clients.cluster.plan);
        // Writes wait once three memtables are full, and each one of siblings stores all of them.
        let room = plan.settings.engine.map_or(u64::MAX, |engine| engine.memtable_bytes);
        let buckets = [
            Some(("crowd", room.isqrt() / 2)),
            plan.settings.last_write.first().map(|name| (&**name, room / 24)),
            plan.registers.map(|_| (registers::BUCKET, u64::MAX)),
        ];
        for (bucket, most) in buckets.into_iter().flatten() {
            let key = format!("/v1/kv/{bucket}/crowd");
            clients.watch(&key, false).await;
            if bucket == registers::BUCKET {
                clients.watch(&key, true).await;
            }
            clients.write(&key, most).await;
        }
        clients.seen
    };
    start_on(add_machine("crowd", MACHINE), work).await.expect("its machine is never stopped")
}

struct Clients {
    cluster: Arc<Cluster>,
    size: Crowd,
    die: Die,
    /// They share few nodes, so that they meet there.
    nodes: [NodeNo; 2],
    seen: Vec<crowd::Request>,
}

/// One client's request.
struct Call {
    node: NodeNo,
    request: Request,
    headers: HeaderMap,
    after_ms: u64,
    /// It disconnects after this time.
    patience_ms: u64,
    stays: bool,
}

/// The status or 0, the time, and the context of a response.
type Ended = (u16, u64, Option<String>);

impl Call {
    async fn send(&self, cluster: &Cluster) -> Ended {
        time::sleep(Duration::from_millis(self.after_ms)).await;
        let deadline = time::now() + Duration::from_millis(self.patience_ms);
        let mut caller = client(&cluster.plan, cluster.http_address(self.node));
        match caller.send_with(self.request.clone(), self.headers.clone(), deadline).await {
            Ok((response, _)) => (response.status, now(), response.context),
            Err(_) => (0, now(), None),
        }
    }
}

impl Clients {
    fn call(&mut self, method: Method, key: &str, query: &str) -> Call {
        let timeout_ms = budget::request_max_ms(&self.cluster.plan);
        let (body, context) =
            if method == Method::PUT { ("0", Some("*".to_owned())) } else { ("", None) };
        let request = Request::new(method, format!("{key}?{query}timeout_ms={timeout_ms}"));
        Call {
            node: self.die.pick(&self.nodes),
            request: Request { body: body.into(), context, ..request },
            headers: HeaderMap::new(),
            after_ms: 0,
            patience_ms: 60_000,
            stays: true,
        }
    }

    /// Clients wait for a change of `key`, or for their turns at it. Then it is deleted.
    async fn watch(&mut self, key: &str, takes_turns: bool) {
        let first = self.call(Method::PUT, key, "w=all&ttl=3600&");
        let (from_ns, ended) = (now(), first.send(&self.cluster).await);
        let service_ns = budget::crowd_ns(&self.cluster.plan, 1);
        self.note(
            "the first write",
            &[first],
            std::slice::from_ref(&ended),
            &[200],
            (from_ns, from_ns + service_ns),
        );
        let (200, _, Some(context)) = ended else { return };
        let (count, long_ms) = (self.size.watchers, budget::request_max_ms(&self.cluster.plan));
        let watcher = |_| {
            let (stays, short_ms) = (self.die.chance(60), self.die.within(1, ARRIVAL_MS));
            let (wait_ms, patience_ms) = match stays {
                true => (long_ms, 60_000),
                false => self.die.pick(&[(short_ms, 60_000), (long_ms, short_ms)]),
            };
            let mut call =
                self.call(Method::GET, key, &format!("after={context}&wait={wait_ms}ms&"));
            if takes_turns {
                call.headers.insert("prefer", HeaderValue::from_static("turn"));
            }
            Call { after_ms: self.die.within(0, ARRIVAL_MS), patience_ms, stays, ..call }
        };
        let watchers: Vec<Call> = (0..count).map(watcher).collect();
        let after_ms = self.die.within(ARRIVAL_MS, 3 * ARRIVAL_MS);
        let delete = Call { after_ms, ..self.call(Method::DELETE, key, "w=all&") };
        let from_ns = now() + after_ms * MS;
        let watching = future::join_all(watchers.iter().map(|call| call.send(&self.cluster)));
        let (watched, deleted) = future::join(watching, delete.send(&self.cluster)).await;
        let (what, turns) =
            if takes_turns { ("a wait for a lock", u64::from(count)) } else { ("a watch", 1) };
        let due_ns = deleted.1 + turns * (TURN_NS + service_ns);
        self.note("the delete", &[delete], &[deleted], &[200], (from_ns, from_ns + service_ns));
        self.note(what, &watchers, &watched, &[404], (from_ns, due_ns));
    }

    /// At `most` so many clients write `key` at once, while all disks are slow.
    async fn write(&mut self, key: &str, most: u64) {
        let (count, node) = (most.min(self.size.writers.into()), self.nodes[0]);
        let writer = |_| {
            let (call, stays) = (self.call(Method::PUT, key, ""), self.die.chance(80));
            let patience_ms = if stays { call.patience_ms } else { self.die.within(1, 3 * SLOW) };
            Call { node, after_ms: self.die.within(0, SLOW), patience_ms, stays, ..call }
        };
        let writers: Vec<Call> = (0..count).map(writer).collect();
        let (cluster, from_ns) = (&self.cluster, now());
        let slow_down = |factor: u64| {
            for node in cluster.plan.node_numbers() {
                disk::slow(cluster.node_machine(node), factor as f64);
            }
        };
        let ended_before = trace::count(events::node::RareSmallBatch::NAME);
        slow_down(SLOW);
        let written = future::join_all(writers.iter().map(|call| call.send(cluster))).await;
        slow_down(1);
        // A batch that a rare path ends early costs one of the replicas a sync.
        let ended_early = trace::count(events::node::RareSmallBatch::NAME) - ended_before;
        let syncs = ended_early / u64::from(cluster.plan.settings.replicas);
        let due_ns = from_ns + (1 + syncs) * SLOW * MS + budget::crowd_ns(&cluster.plan, SLOW);
        // They may be too many siblings.
        self.note("a write to slow disks", &writers, &written, &[200, 409], (from_ns, due_ns));
    }

    fn note(
        &mut self,
        what: &str,
        calls: &[Call],
        ends: &[Ended],
        wanted: &'static [u16],
        window_ns: (u64, u64),
    ) {
        for (call, &(status, end_ns, _)) in calls.iter().zip(ends).filter(|(call, _)| call.stays) {
            let what =
                format!("{what} of {}", call.request.target.split('?').next().unwrap_or_default());
            self.seen.push(crowd::Request {
                what,
                node: call.node,
                wanted,
                status,
                end_ns,
                window_ns,
            });
        }
    }
}
