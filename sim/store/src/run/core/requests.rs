//! The requests to a healthy core. Each asks for the highest level that the core can meet.

use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use starling::client::Request;
use starling_harness::run::start_on;
use starling_world::time;

use super::super::cluster::{Cluster, add_machine};
use super::{
    BUCKET, OVERTIME_NS, among, any_unverified, are_near, begin, common_ring, exempt, goes_on,
    lacks_a_datacenter,
};
use crate::evidence::Concern;
use crate::evidence::core::{Awaited, Missed, Missing, Wait};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::run::budget;
use crate::run::clients::registers;
use crate::run::cluster::encryption::{Caller, client};
use crate::run::operator::ring::Refusal;

/// The number of the client's machine.
const MACHINE: u32 = 3;

/// That of the client whose writes the nodes outside miss.
const HANDOFF_MACHINE: u32 = 9;

/// The keys for a core of so many `nodes`: two for each, and a register.
pub(super) fn keys(plan: &ClusterPlan, nodes: usize) -> Vec<String> {
    let buckets = [BUCKET, BUCKET].into_iter().chain(plan.registers.map(|_| registers::BUCKET));
    let buckets = buckets.flat_map(|bucket| std::iter::repeat_n(bucket, nodes));
    (0..).zip(buckets).map(|(at, bucket)| format!("{bucket}/key{at}")).collect()
}

/// Writes and reads two keys, and writes a register, at each node of the `core`.
pub(super) async fn send(cluster: &Arc<Cluster>, core: &[NodeNo]) -> Vec<Wait> {
    let (cluster, core) = (Arc::clone(cluster), core.to_vec());
    let work = async move {
        let keys = keys(&cluster.plan, core.len());
        let ring = common_ring(&cluster, &core, &keys).await;
        let Some(ring) = ring.filter(|ring| ring.is_closed || cluster.plan.contract.is_some())
        else {
            return vec![exempt(Awaited::Response, "ring-change"); keys.len()];
        };
        let (mut waits, from_ns) = (Vec::new(), starling_world::now());
        for ((key, holders), &node) in keys.iter().zip(&ring.holders).zip(core.iter().cycle()) {
            let caller = client(&cluster.plan, cluster.http_address(node));
            let mut user = User { cluster: &cluster, core: &core, node, caller };
            if !ring.is_closed {
                waits.extend(user.write_in_change(key, holders, &ring.owners).await);
            } else if key.starts_with(BUCKET) {
                waits.extend(user.use_key(key, holders, &ring.owners).await);
            } else if 2 * among(holders, &core).len() > holders.len() {
                let wait = user.insist(Method::PUT, format!("{key}?sloppy=false")).await;
                waits.push(Wait { what: Awaited::Vote, ..wait });
            }
            // The others would only wait as long.
            if starling_world::now() > from_ns + OVERTIME_NS {
                break;
            }
        }
        if common_ring(&cluster, &core, &keys).await != Some(ring) {
            waits.iter_mut().for_each(|wait| wait.obstacle = Some("ring-change"));
        }
        waits
    };
    let done = start_on(add_machine("core client", MACHINE), work);
    done.await.expect("its machine is never stopped")
}

/// Sends each write to its node at `w=1`. Returns those that are acked.
pub(super) async fn write_once(
    cluster: &Arc<Cluster>,
    writes: Vec<(NodeNo, Missed)>,
) -> Vec<Missed> {
    let cluster = Arc::clone(cluster);
    let work = async move {
        let (timeout_ms, mut acked) = (budget::request_max_ms(&cluster.plan), Vec::new());
        for (node, write) in writes {
            let target = format!("/v1/kv/{}?w=1&sloppy=true&timeout_ms={timeout_ms}", write.key);
            let request = Request::put(target, "0");
            let deadline = time::now() + Duration::from_millis(2 * timeout_ms);
            let heard =
                client(&cluster.plan, cluster.http_address(node)).send(request, deadline).await;
            acked.extend(heard.is_ok_and(|response| response.status == 200).then_some(write));
        }
        acked
    };
    let done = start_on(add_machine("handoff client", HANDOFF_MACHINE), work);
    done.await.expect("its machine is never stopped")
}

/// A client of one node.
struct User<'a> {
    cluster: &'a Cluster,
    core: &'a [NodeNo],
    node: NodeNo,
    caller: Caller,
}

impl User<'_> {
    /// Sends a strict write, a read and a sloppy write. Levels count the node's own datacenter.
    async fn use_key(
        &mut self,
        key: &str,
        holders: &[Vec<NodeNo>],
        owners: &[NodeNo],
    ) -> Vec<Wait> {
        let Self { cluster, core, node, .. } = *self;
        let local: Vec<NodeNo> =
            owners.iter().copied().filter(|at| are_near(cluster, node, *at)).collect();
        let healthy: Vec<NodeNo> = local.iter().copied().filter(|at| core.contains(at)).collect();
        let homes = among(holders, &healthy);
        let (strict, sloppy) = (homes.len(), among(holders, &local).len().min(healthy.len()));
        let mut waits = Vec::new();
        if strict > 0 {
            waits.push(self.insist(Method::PUT, format!("{key}?w={strict}&sloppy=false")).await);
            // One storage node alone cannot confirm the ring for a strict read.
            let read = format!("{key}?r={strict}&sloppy={}", healthy.len() < 2);
            // A copy that lost data needs another one to compare with.
            let is_alone = holders.len() > 1 && among(holders, core).len() == 1;
            if (is_alone || lacks_a_datacenter(cluster, core, holders))
                && any_unverified(cluster, &homes).await
            {
                waits.push(exempt(Awaited::Response, "unverified"));
            } else {
                waits.push(self.insist(Method::GET, read).await);
            }
        }
        if sloppy > strict {
            waits.push(self.insist(Method::PUT, format!("{key}?w={sloppy}&sloppy=true")).await);
        }
        waits
    }

    /// Sends a sloppy write to all replicas of an open ring, if the core has enough nodes for them
    /// and none of them moves.
    async fn write_in_change(
        &mut self,
        key: &str,
        holders: &[Vec<NodeNo>],
        owners: &[NodeNo],
    ) -> Option<Wait> {
        // While a datacenter gets or loses all its replicas, a write needs another one too.
        let has_enough = |home: &NodeNo| {
            let is_near = |at: &&NodeNo| are_near(self.cluster, *home, **at);
            let healthy = owners.iter().filter(is_near).filter(|at| self.core.contains(at));
            holders.iter().flatten().filter(is_near).count() <= healthy.count()
        };
        // The replica of a removed node has no holder until it is rebuilt.
        let mut changes = self.cluster.plan.changes.iter();
        let is_possible = key.starts_with(BUCKET)
            && changes.all(|change| change.remove.is_empty() && change.lost.is_empty())
            && holders.contains(&vec![self.node])
            && holders.iter().all(|nodes| nodes.len() == 1)
            && holders.iter().flatten().all(has_enough);
        is_possible.then_some(())?;
        Some(self.insist(Method::PUT, format!("{key}?w=all&sloppy=true")).await)
    }

    /// Repeats a request until it succeeds, or it is too late.
    async fn insist(&mut self, method: Method, target: String) -> Wait {
        let plan = &self.cluster.plan;
        let timeout_ms = budget::request_max_ms(plan);
        let body = if method == Method::PUT { "0" } else { "" };
        let request =
            Request::new(method.clone(), format!("/v1/kv/{target}&timeout_ms={timeout_ms}"));
        let mut request = Request { body: body.into(), ..request };
        let mut wait = begin(Awaited::Response, self.core, budget::response_ns(plan));
        loop {
            let at_ns = starling_world::now();
            let deadline = time::now() + Duration::from_millis(2 * timeout_ms);
            let heard = match self.caller.send(request.clone(), deadline).await {
                Ok(response) if matches!(response.status, 200 | 300) => return wait,
                Ok(response) => {
                    // Each attempt may have left a sibling. A 409 has the context to replace them.
                    request.context = response.context.filter(|_| response.status == 409);
                    let why = Refusal::read(&response.body);
                    format!("{}, {why}", response.status)
                }
                Err(error) => error.to_string(),
            };
            let text = format!("{method} {target} fails at {} ({heard})", self.node);
            let missing = Missing { text, key: None, concern: Concern::Node(self.node) };
            if !goes_on(&mut wait, at_ns, missing).await {
                return wait;
            }
        }
    }
}
