//! The checkup: one short load before the faults, and the same load after healing.
//!
//! Each node in turn gets a batch of reads, of writes, and of deletes of absent registers. The
//! requests of a batch begin at once, so the node routes them before it has timed any of them. The
//! [oracle](crate::oracle) compares the readings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use starling::client::Request;
use starling_harness::run::start_on;
use starling_world::process::MachineId;
use starling_world::{now, rare, time, trace};

use super::registers;
use crate::events::{node, world};
use crate::evidence::checkup::{Batch, Checkup, Handling, Readings, Work};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::run::cluster::encryption::client;
use crate::run::cluster::{Cluster, add_machine};
use crate::run::{budget, core};

/// The number of the client's machine.
const MACHINE: u32 = 5;

/// The keys of a batch.
const KEYS: usize = 8;

/// The room that a key may need in a memtable, with its siblings and the actors of all restarts.
const KEY_BYTES: u64 = 512;

/// The writes whose syncs are counted.
const SINGLE_WRITES: usize = 3;

/// A write turns to a fallback after 300 ms, so hints come this long after the load at the latest.
const AFTERMATH: Duration = Duration::from_millis(400);

/// The time of a batch beside its round trips over the WAN.
const SERVICE_US: u64 = 200_000;

/// A node that was slow is avoided for a minute at the most.
const AVOIDED_NS: u64 = 60_000_000_000;

/// The pause between two attempts. It lets the times expire that nodes have just measured.
const PAUSE: Duration = Duration::from_secs(3);

/// The readings of a new cluster.
pub(crate) struct Baseline {
    machine: MachineId,
    readings: Readings,
}

#[derive(Deserialize)]
struct Results {
    results: Vec<Value>,
}

impl Baseline {
    /// Runs the load on the new cluster.
    pub(crate) async fn take(cluster: &Arc<Cluster>) -> Result<Self, String> {
        core::gather(cluster).await?;
        time::sleep(Duration::from_millis(cluster.plan.connected_ms())).await;
        let machine = add_machine("checkup", MACHINE);
        let readings = measure(cluster, machine).await;
        Ok(Self { machine, readings })
    }

    /// Runs the load on the healed cluster. Background work may disturb one attempt, so it is
    /// repeated while there are symptoms.
    pub(crate) async fn compare(self, cluster: &Arc<Cluster>) -> Checkup {
        let due_ns = now() + AVOIDED_NS;
        let mut checkup = Checkup {
            before: self.readings,
            after: measure(cluster, self.machine).await,
            has_same_ring: cluster.plan.changes.is_empty(),
        };
        while !checkup.symptoms().is_empty() && checkup.after.errors.is_empty() && now() < due_ns {
            time::sleep(PAUSE).await;
            checkup.after.keep_best(measure(cluster, self.machine).await);
        }
        checkup
    }
}

/// All keys that the load writes.
pub(crate) fn keys() -> Vec<String> {
    (0..KEYS).map(|number| format!("{}/{}", core::BUCKET, name(number))).collect()
}

fn name(number: usize) -> String {
    format!("checkup{number}")
}

/// The `operation` of a batch, once for each key.
fn for_each_key(operation: &str, bucket: &str) -> Vec<Value> {
    (0..KEYS).map(|number| json!({operation: {"bucket": bucket, "key": name(number)}})).collect()
}

/// False if the round trips over the WAN that the manual gives for `work` at `node` can take longer
/// than the nodes let a request take.
fn has_time(plan: &ClusterPlan, node: NodeNo, work: Work) -> bool {
    let Some(wan) = plan.links.across_datacenters else { return true };
    let own = &plan.nodes[node.index()];
    let is_near_data = plan
        .nodes
        .iter()
        .any(|other| other.datacenter == own.datacenter && !other.proxy && !other.spare);
    let mut trips = match work {
        Work::RegisterDeletes => 3,
        Work::Reads | Work::Writes if own.proxy && !is_near_data => 1,
        Work::Reads | Work::Writes => return true,
    };
    if own.proxy {
        // It may have to connect first.
        trips += if plan.settings.tls { 3 } else { 2 };
    }
    SERVICE_US + 2 * trips * wan.delay_max_us <= 1_000 * budget::request_max_ms(plan)
}

/// The writes of a batch. One that overfills the memtables waits for flushes, whose time depends on
/// the data.
fn writes_max(plan: &ClusterPlan) -> usize {
    let room = plan.settings.engine.map_or(u64::MAX, |engine| engine.memtable_bytes);
    (room / KEY_BYTES).min(KEYS as u64) as usize
}

/// Runs the load once, from `machine`.
async fn measure(cluster: &Arc<Cluster>, machine: MachineId) -> Readings {
    let cluster = Arc::clone(cluster);
    let work = async move {
        // Buggify points would add hints and delays at random.
        let _plain = rare::suspend();
        let hints = trace::count(node::HintStored::NAME);
        let packets = trace::count(world::PacketSent::NAME);
        let mut load = Load { cluster: &cluster, sent: Vec::new(), errors: Vec::new() };
        for node in cluster.plan.node_numbers() {
            load.run_at(node).await;
        }
        time::sleep(AFTERMATH).await;
        let syncs = load.count_syncs().await;
        Readings {
            batches: handlings(&load.sent),
            errors: load.errors,
            hints: trace::count(node::HintStored::NAME) - hints,
            packets: trace::count(world::PacketSent::NAME) - packets,
            syncs,
        }
    };
    start_on(machine, work).await.expect("its machine is never stopped")
}

struct Load<'a> {
    cluster: &'a Cluster,
    sent: Vec<Sent>,
    errors: Vec<(Batch, String)>,
}

/// When a batch was under way.
struct Sent {
    batch: Batch,
    from_ns: u64,
    to_ns: u64,
}

impl Load<'_> {
    async fn run_at(&mut self, node: NodeNo) {
        let plan = Arc::clone(&self.cluster.plan);
        if !has_time(&plan, node, Work::Reads) {
            return;
        }
        let reads = for_each_key("get", core::BUCKET);
        let found = self.send(Batch { node, work: Work::Reads }, reads).await;
        let mut writes = Vec::new();
        for (number, read) in found.iter().enumerate().take(writes_max(&plan)) {
            let mut put = json!({"bucket": core::BUCKET, "key": name(number), "value": 0});
            put["context"] = read["context"].clone();
            writes.push(json!({"put": put}));
        }
        self.send(Batch { node, work: Work::Writes }, writes).await;
        if plan.registers.is_some() && has_time(&plan, node, Work::RegisterDeletes) {
            // Unlike reads they go to a proposer, and they leave no value for other clients.
            let deletes = for_each_key("delete", registers::BUCKET);
            self.send(Batch { node, work: Work::RegisterDeletes }, deletes).await;
        }
    }

    /// The syncs of all logs for a few single writes. How many writes of a batch share a sync is a
    /// matter of microseconds, so those are not counted.
    async fn count_syncs(&mut self) -> u64 {
        let before = trace::count(node::BatchWritten::NAME);
        for number in 0..SINGLE_WRITES {
            let put =
                json!({"bucket": core::BUCKET, "key": name(number), "value": 0, "context": "*"});
            self.send(Batch { node: NodeNo(1), work: Work::Writes }, vec![json!({"put": put})])
                .await;
            // It does not stand for the batch of that node.
            self.sent.pop();
            time::sleep(AFTERMATH / 2).await;
        }
        trace::count(node::BatchWritten::NAME) - before
    }

    /// Returns the results of the `operations`, or none if the whole batch fails.
    async fn send(&mut self, batch: Batch, operations: Vec<Value>) -> Vec<Value> {
        let from_ns = now();
        let results = self.request(batch.node, operations).await.unwrap_or_else(|error| {
            self.errors.push((batch, error));
            Vec::new()
        });
        self.sent.push(Sent { batch, from_ns, to_ns: now() });
        // A read may miss the write of the node before, whose sibling may be one too many.
        let has_failed =
            |one: &&Value| !matches!(one["status"].as_u64(), Some(200 | 300 | 404 | 409));
        if let Some(failed) = results.iter().find(has_failed) {
            self.errors.push((batch, failed.to_string()));
        }
        results
    }

    async fn request(&self, node: NodeNo, operations: Vec<Value>) -> Result<Vec<Value>, String> {
        let plan = &self.cluster.plan;
        let timeout_ms = budget::request_max_ms(plan);
        let mut request = Request::new(Method::POST, format!("/v1/batch?timeout_ms={timeout_ms}"));
        request.body = json!({"ops": operations}).to_string().into();
        let deadline = time::now() + Duration::from_millis(2 * timeout_ms);
        let mut caller = client(plan, self.cluster.http_address(node));
        let response = caller.send(request, deadline).await.map_err(|error| error.to_string())?;
        match serde_json::from_slice::<Results>(&response.body) {
            Ok(all) => Ok(all.results),
            Err(_) => Err(String::from_utf8_lossy(&response.body).into_owned()),
        }
    }
}

/// Reads from the trace which nodes have served each batch.
fn handlings(sent: &[Sent]) -> BTreeMap<Batch, Handling> {
    let mut handlings = BTreeMap::new();
    for one in sent {
        let handling = Handling { took_ns: one.to_ns - one.from_ns, served: BTreeMap::new() };
        handlings.insert(one.batch, handling);
    }
    let from_ns = sent.first().map_or(0, |first| first.from_ns);
    trace::so_far(|trace| {
        for event in trace.events().skip_while(|event| event.at_ns < from_ns) {
            let work = match event.kind {
                node::CopyServed::NAME => Work::Reads,
                node::DotMinted::NAME => Work::Writes,
                node::ReadWon::NAME | node::RoundWon::NAME => Work::RegisterDeletes,
                _ => continue,
            };
            let is_its_batch = |one: &&Sent| {
                one.batch.work == work && (one.from_ns..=one.to_ns).contains(&event.at_ns)
            };
            let Some(one) = sent.iter().find(is_its_batch) else { continue };
            let server = NodeNo(event.process.machine.number());
            *handlings.entry(one.batch).or_default().served.entry(server).or_default() += 1;
        }
    });
    handlings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Link;

    #[test]
    fn a_batch_is_left_out_only_if_its_round_trips_over_the_wan_outlast_the_timeout() {
        let mut plan = ClusterPlan::draw(1);
        plan.clients.clear();
        plan.settings.request_timeout_ms = 560;
        for (proxy, datacenter, tls, work, longest_us) in [
            (false, 1, true, Work::RegisterDeletes, Some(60_000)),
            (true, 1, false, Work::RegisterDeletes, Some(36_000)),
            (true, 9, false, Work::Reads, Some(60_000)),
            (true, 9, true, Work::Reads, Some(45_000)),
            (true, 1, true, Work::Reads, None),
            (false, 9, true, Work::Reads, None),
        ] {
            plan.nodes[1].proxy = proxy;
            plan.nodes[1].datacenter = datacenter;
            plan.settings.tls = tls;
            let mut is_sent = |delay_max_us| {
                let wan = Link { delay_max_us, ..plan.links.within_zone };
                plan.links.across_datacenters = Some(wan);
                has_time(&plan, NodeNo(2), work)
            };
            let delay_us = longest_us.unwrap_or(10_000_000);
            assert!(is_sent(delay_us), "{work:?} at {delay_us}");
            assert_eq!(is_sent(delay_us + 1), longest_us.is_none(), "{work:?} over {delay_us}");
        }
    }

    #[test]
    fn a_batch_has_all_its_writes_with_the_smallest_memtable_that_users_can_set() {
        let has_engine = |plan: &ClusterPlan| plan.settings.engine.is_some();
        let mut plan = (1..100).map(ClusterPlan::draw).find(has_engine).expect("such a seed");
        for (bytes, expected) in [(1 << 30, KEYS), (4_096, KEYS), (4_095, KEYS - 1)] {
            plan.settings.engine.as_mut().unwrap().memtable_bytes = bytes;
            assert_eq!(writes_max(&plan), expected, "{bytes} bytes");
        }
    }
}
