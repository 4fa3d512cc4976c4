//! Operators who create buckets while the faults go on, and clients that race them.
//!
//! Each client writes a key of its own at one node, and reads it at any node. No client deletes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use hyper::HeaderMap;
use serde_json::{Value, json};
use starling::client::{self, kv_target};
use starling_harness::run::start_on;
use starling_world::process::MachineId;
use starling_world::{time, trace};
use tokio::sync::oneshot;

use crate::dice::Dice;
use crate::events;
use crate::evidence::policies::{Policies, Request, What};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::plan::extras::{Conflicts, Creation};
use crate::run::cluster::encryption;
use crate::run::cluster::{Cluster, add_machine};
use crate::run::{budget, lock};

/// The names of the buckets begin with this.
pub(crate) const PREFIX: &str = "created-";
/// The number of the bucket that is created after healing.
const LAST: u32 = 0;
/// The number of the first of the two machines.
const FIRST_MACHINE: u32 = 40;
/// The time after which an operator gives up a request.
const CREATE_WITHIN: Duration = Duration::from_secs(10);
/// The time in which a healed cluster has ended every creation.
const SETTLE_WITHIN: Duration = Duration::from_secs(60);
/// The writes of one client.
const WRITES: u64 = 8;
/// The round trips between datacenters that the manual gives for a linearizable write.
const WAN_ROUND_TRIPS: u64 = 3;

/// The operators and clients of a run, and what they have seen.
pub(crate) struct Workload {
    users: Users,
    machines: [MachineId; 2],
    running: Option<oneshot::Receiver<()>>,
    finals: Vec<(u32, Result<Conflicts, String>)>,
    kept: BTreeMap<(u32, u32), bool>,
}

#[derive(Clone)]
struct Users {
    cluster: Arc<Cluster>,
    requests: Arc<Mutex<Vec<Request>>>,
    /// See [`Policies::hurried`].
    hurried: Arc<Mutex<BTreeSet<u32>>>,
}

impl Workload {
    /// Starts the creations, whose times count from `start_ns`. `None`: the plan has none.
    pub(crate) fn begin(cluster: &Arc<Cluster>, start_ns: u64) -> Option<Self> {
        cluster.plan.creations.first()?;
        let users = Users {
            cluster: Arc::clone(cluster),
            requests: Arc::default(),
            hurried: Arc::default(),
        };
        let machines =
            [0, 1].map(|at| add_machine(&format!("bucket user {at}"), FIRST_MACHINE + at));
        let racing = users.clone();
        let running = start_on(machines[0], async move {
            let creations = racing.cluster.plan.creations.iter();
            join_all(creations.map(|creation| racing.race(creation, start_ns))).await;
        });
        Some(Self {
            users,
            machines,
            running: Some(running),
            finals: Vec::new(),
            kept: BTreeMap::new(),
        })
    }

    /// Waits until operators and clients have ended.
    pub(crate) async fn join(&mut self) {
        if let Some(ended) = self.running.take() {
            ended.await.expect("the machine of these clients is never stopped");
        }
    }

    /// Asks each node of the healed cluster for each policy, and creates one more bucket.
    pub(crate) async fn finish(&mut self) {
        let users = self.users.clone();
        let finals = start_on(self.machines[1], async move {
            let creations = users.cluster.plan.creations.iter();
            let buckets: BTreeSet<u32> = creations.map(|creation| creation.bucket).collect();
            let (mut finals, deadline) = (Vec::new(), time::now() + SETTLE_WITHIN);
            for bucket in [LAST].into_iter().chain(buckets) {
                let settled = loop {
                    match users.settle(bucket).await {
                        Err(_) if time::now() < deadline => {
                            time::sleep(Duration::from_millis(500)).await
                        }
                        settled => break settled,
                    }
                };
                finals.push((bucket, settled));
            }
            let mut kept = BTreeMap::new();
            let requests = lock(&users.requests).clone();
            for Request { bucket, what, .. } in requests {
                if let What::Written { key, has_etag: false, .. } = what
                    && finals.contains(&(bucket, Ok(Conflicts::Linearizable)))
                    && let Entry::Vacant(entry) = kept.entry((bucket, key))
                    && users.cluster.plan.settings.has_anti_entropy()
                {
                    entry.insert(users.is_kept(bucket, key).await);
                }
            }
            (finals, kept)
        });
        (self.finals, self.kept) =
            finals.await.expect("the machine of this client is never stopped");
    }

    pub(crate) fn evidence(self) -> Policies {
        let plan = &self.users.cluster.plan;
        let requests = std::mem::take(&mut *lock(&self.users.requests));
        Policies {
            requests,
            finals: self.finals,
            hurried: std::mem::take(&mut *lock(&self.users.hurried)),
            kept: self.kept,
            acks_after_sync: plan.settings.sync_always,
            removes_nodes: plan
                .changes
                .iter()
                .any(|one| !one.remove.is_empty() || !one.lost.is_empty()),
        }
    }
}

impl Users {
    async fn race(&self, creation: &Creation, start_ns: u64) {
        let at = |ms: u64| time::Instant::from_nanos(start_ns + ms * 1_000_000);
        let Creation { bucket, node, conflicts, .. } = *creation;
        let plan = &self.cluster.plan;
        let create = async {
            time::sleep_until(at(creation.at_ms)).await;
            self.create(bucket, node, conflicts).await;
        };
        let write = |writer: NodeNo| async move {
            let mut die =
                Dice::new(plan.seed).stream("bucket writer", bucket.into(), writer.0.into());
            time::sleep_until(at(creation.write_ms)).await;
            for _ in 0..WRITES {
                if time::now() >= at(plan.length.faults_ms) {
                    return;
                }
                let query = [("w", die.pick(&["one", "quorum", "quorum"]))];
                self.write(bucket, writer, writer.0, &query, self.patience()).await;
                self.read(bucket, die.pick(&plan.node_numbers()), writer.0).await;
                time::sleep(Duration::from_millis(die.magnitude(1, 2_000))).await;
            }
        };
        let writers = join_all(creation.writers.iter().copied().map(write));
        futures_util::future::join(create, writers).await;
    }

    /// The policy of `bucket`, if all nodes tell the same one and it takes a write.
    async fn settle(&self, bucket: u32) -> Result<Conflicts, String> {
        let nodes = self.cluster.plan.node_numbers();
        let first = nodes[self.cluster.plan.seed as usize % nodes.len()];
        if bucket == LAST
            && self.create(bucket, first, Conflicts::Lww).await != What::Created(Conflicts::Lww)
        {
            return Err(format!("{first} cannot create it"));
        }
        let mut told = None;
        for node in nodes {
            let request = client::Request::get(format!("/v1/buckets/{PREFIX}{bucket}"));
            let (status, body, _) = self.send(node, request, CREATE_WITHIN).await;
            let policy = policy_in(&body).ok_or_else(|| format!("{node} says {status}: {body}"))?;
            if *told.get_or_insert(policy) != policy {
                return Err(format!("{node} says {policy:?}, and n1 another policy"));
            }
        }
        // The clients' keys may be at the limit of siblings.
        let unused = (starling_world::now() / 1_000_000) as u32;
        let timeout_ms = budget::request_max_ms(&self.cluster.plan);
        let query = [("w", "quorum"), ("timeout_ms", &timeout_ms.to_string())];
        let (within, began) = (Duration::from_millis(budget::give_up_ms(timeout_ms)), time::now());
        let mut is_open = self.write(bucket, first, unused, &query, within).await != What::NotAcked;
        if !is_open
            && told == Some(Conflicts::Linearizable)
            && had_too_little_time(&self.cluster.plan, time::now().since(began))
        {
            lock(&self.hurried).insert(bucket);
            is_open = true;
        }
        told.filter(|_| is_open).ok_or_else(|| format!("{first} takes no write for it"))
    }

    /// True if the key gets a value by the time that replicas converge, or a node reports values in
    /// its quarantine.
    async fn is_kept(&self, bucket: u32, key: u32) -> bool {
        let plan = &self.cluster.plan;
        let deadline = time::now() + Duration::from_millis(budget::converge_ms(plan));
        let target = kv_target(&format!("{PREFIX}{bucket}"), &key.to_string(), &[]);
        while time::now() < deadline {
            for node in plan.node_numbers() {
                let get =
                    |target: &str| self.send(node, client::Request::get(target), self.patience());
                if get(&target).await.0 == 200
                    || get("/v1/admin/quarantine").await.1["values"].as_u64() > Some(0)
                {
                    return true;
                }
            }
            time::sleep(Duration::from_secs(2)).await;
        }
        false
    }

    async fn create(&self, bucket: u32, node: NodeNo, conflicts: Conflicts) -> What {
        let (start_ns, body) = (starling_world::now(), json!({"conflicts": conflicts}).to_string());
        let request = client::Request::put(format!("/v1/buckets/{PREFIX}{bucket}"), body);
        let (status, body, _) = self.send(node, request, CREATE_WITHIN).await;
        let has_keys = body["type"].as_str().is_some_and(|kind| kind.ends_with("bucket-has-keys"));
        let what = match (status, policy_in(&body)) {
            (200, _) => What::Created(conflicts),
            (409, _) if has_keys => What::HasKeys,
            (409, Some(other)) => What::OtherPolicy(other),
            _ => What::Undecided(conflicts),
        };
        let kind = match status {
            200 => events::CreationGranted { bucket, status }.pack(),
            409 => events::CreationRefused { bucket, status }.pack(),
            _ => events::CreationUndecided { bucket, status }.pack(),
        };
        trace::add(kind);
        self.record(bucket, node, what, start_ns)
    }

    async fn write(
        &self,
        bucket: u32,
        node: NodeNo,
        key: u32,
        query: &[(&str, &str)],
        within: Duration,
    ) -> What {
        let start_ns = starling_world::now();
        let target = kv_target(&format!("{PREFIX}{bucket}"), &key.to_string(), query);
        let what = match self.send(node, client::Request::put(target, "1"), within).await {
            (200, body, has_etag) => What::Written {
                key,
                has_etag,
                acks: body["acks"]["received"].as_u64().unwrap_or(0),
            },
            _ => What::NotAcked,
        };
        self.record(bucket, node, what, start_ns)
    }

    async fn read(&self, bucket: u32, node: NodeNo, key: u32) {
        let start_ns = starling_world::now();
        let target = kv_target(&format!("{PREFIX}{bucket}"), &key.to_string(), &[("r", "one")]);
        let what = match self.send(node, client::Request::get(target), self.patience()).await {
            (200 | 300, _, has_etag) => What::Found { key, has_etag },
            (404, ..) => What::Absent { key },
            _ => return,
        };
        self.record(bucket, node, what, start_ns);
    }

    fn patience(&self) -> Duration {
        Duration::from_millis(budget::give_up_ms(self.cluster.plan.settings.request_timeout_ms))
    }

    /// Returns the status (0: no response), the body, and whether there is an ETag.
    async fn send(
        &self,
        node: NodeNo,
        request: client::Request,
        within: Duration,
    ) -> (u16, Value, bool) {
        let mut caller = encryption::client(&self.cluster.plan, self.cluster.http_address(node));
        match caller.send_with(request, HeaderMap::new(), time::now() + within).await {
            Ok((response, etag)) => {
                let body = serde_json::from_slice(&response.body).unwrap_or_default();
                (response.status, body, etag.is_some())
            }
            Err(_) => (0, Value::Null, false),
        }
    }

    fn record(&self, bucket: u32, node: NodeNo, what: What, start_ns: u64) -> What {
        let end_ns = starling_world::now();
        lock(&self.requests).push(Request { bucket, node, what, start_ns, end_ns });
        what
    }
}

fn policy_in(body: &Value) -> Option<Conflicts> {
    serde_json::from_value(body["conflicts"].clone()).ok()
}

/// True if a linearizable write that `took` so long has used up the longest timeout that the nodes
/// allow, and its round trips between datacenters can take longer.
fn had_too_little_time(plan: &ClusterPlan, took: Duration) -> bool {
    let Some(wan) = plan.links.across_datacenters else { return false };
    let timeout = Duration::from_millis(budget::request_max_ms(plan));
    took >= timeout && timeout < Duration::from_micros(2 * WAN_ROUND_TRIPS * wan.delay_max_us)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Link;

    #[test]
    fn only_a_write_that_times_out_within_three_wan_round_trips_had_too_little_time() {
        let mut plan = ClusterPlan::draw(1);
        plan.clients.clear();
        plan.settings.request_timeout_ms = 600;
        for (delay_us, took_ms, expected) in [
            (Some(100_001), 600, true),
            (Some(100_000), 600, false),
            (Some(100_001), 599, false),
            (None, 600, false),
        ] {
            let link = |delay_max_us| Link { delay_max_us, ..plan.links.within_zone };
            plan.links.across_datacenters = delay_us.map(link);
            assert_eq!(had_too_little_time(&plan, Duration::from_millis(took_ms)), expected);
        }
    }
}
