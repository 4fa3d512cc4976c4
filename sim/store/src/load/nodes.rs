//! The nodes of a run under load: their small settings, and the gauges that are read in them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Bound;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling::client::{Client, Request};
use starling::config::{Bucket, Config, Conflicts, Member};
use starling::node::Node;
use starling::storage::ReadError;
use starling_harness::run::{BoxFuture, Probe, Servers, address};
use starling_world::time::{self, Instant};

use super::lock;
use crate::machine::NodeNo;
use crate::plan::load::{BucketKind, Experiment, LoadPlan};
use crate::run::cluster::{HTTP_PORT, RPC_PORT};
use crate::run::default_config;

pub(super) const BUCKET: &str = "load";

pub(super) const FOLDER: &str = "/data";

/// The longest request. Tombstones wait for 10 s more than this.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The size of memtables, tables, log segments, the cache and the queue for each peer.
pub(super) const BUFFER_BYTES: u64 = 64 << 10;

pub(super) const SAMPLE_EVERY: Duration = Duration::from_secs(4);

/// What has built up in one node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backlogs {
    /// Counted by a scan of its storage.
    pub(super) dead_keys: u64,
    pub(super) hints: u64,
    /// Memtables, hints, the block cache, and the queues for the log and for peers.
    pub(super) memory_bytes: u64,
    pub(super) disk_bytes: u64,
}

/// Starts the processes of a plan.
pub(super) struct LoadedNodes {
    pub(super) plan: LoadPlan,
    /// The latest sample of each node, without its disk.
    pub(super) backlogs: Arc<Mutex<BTreeMap<NodeNo, Backlogs>>>,
    /// The records that each node had logged at its latest sample.
    pub(super) records: Arc<Mutex<BTreeMap<NodeNo, u64>>>,
}

impl LoadedNodes {
    pub(super) fn new(plan: LoadPlan) -> Self {
        Self { plan, backlogs: Arc::default(), records: Arc::default() }
    }

    fn member(&self, node: NodeNo) -> Member {
        let at = |port| SocketAddr::new(address(node), port).to_string();
        let mut member = Member::new(&node.to_string(), at(RPC_PORT), at(HTTP_PORT));
        if node == self.plan.proxy() {
            member.vnodes = 0;
        }
        member
    }

    fn config(&self, node: NodeNo) -> Config {
        let members = (1..=self.plan.proxy().0).map(|number| self.member(NodeNo(number)));
        let mut config = default_config("load", node, members.collect());
        config.data = FOLDER.into();
        config.ring.partitions = 16;
        config.timeouts.request_ms = REQUEST_TIMEOUT.as_millis() as u64;
        config.timeouts.request_max_ms = config.timeouts.request_ms;
        config.anti_entropy.period_ms = 10_000;
        config.limits.peer_queue_bytes = BUFFER_BYTES as usize;
        config.limits.peer_requests = 128;
        // Beside a dead node, a write with `w=3` fails by design once hints are full. Such a run
        // would be no measure for the sick one.
        let has_dead_node = matches!(self.plan.experiment, Experiment::Sickness { .. });
        if self.plan.load.w < 3 || !has_dead_node {
            config.hints.bytes_max = 8 * BUFFER_BYTES;
        } else {
            // Its third ack can come only from a fallback.
            config.replication.sloppy = true;
        }
        config.storage.memtable_bytes = BUFFER_BYTES;
        config.storage.table_bytes = BUFFER_BYTES;
        config.storage.segment_bytes = BUFFER_BYTES;
        config.storage.cache_bytes = BUFFER_BYTES;
        config.storage.reserve_bytes = 2 * BUFFER_BYTES;
        match self.plan.load.bucket {
            BucketKind::Siblings => {}
            BucketKind::Lww => {
                config.buckets.insert(BUCKET.to_owned(), Bucket { conflicts: Conflicts::Lww });
            }
            BucketKind::Linearizable => {
                config
                    .buckets
                    .insert(BUCKET.to_owned(), Bucket { conflicts: Conflicts::Linearizable });
            }
        }
        config
    }
}

impl Servers for LoadedNodes {
    fn process(&self, number: NodeNo) -> BoxFuture<'static, String> {
        let (config, backlogs) = (self.config(number), self.backlogs.clone());
        let records = self.records.clone();
        let is_sampled = matches!(self.plan.experiment, Experiment::Backlog { .. });
        Box::pin(async move {
            let node = match Node::start(config).await {
                Ok(node) => node,
                Err(error) => return format!("it cannot start: {error}"),
            };
            loop {
                lock(&records).insert(number, node.storage().stats().records);
                if is_sampled {
                    let sample = read_backlogs(&node).await.expect("no read of a disk fails");
                    lock(&backlogs).insert(number, sample);
                }
                time::sleep(SAMPLE_EVERY).await;
            }
        })
    }

    fn probe(&self, node: NodeNo) -> Box<dyn Probe> {
        Box::new(Readiness(client_of(node)))
    }
}

pub(super) fn client_of(node: NodeNo) -> Client {
    Client::new(SocketAddr::new(address(node), HTTP_PORT))
}

struct Readiness(Client);

impl Probe for Readiness {
    fn check(&mut self, deadline: Instant) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            match self.0.send(Request::get("/health/ready"), deadline).await {
                Ok(response) if response.status == 200 => Ok(()),
                Ok(response) => Err(String::from_utf8_lossy(&response.body).into_owned()),
                Err(error) => Err(error.to_string()),
            }
        })
    }
}

async fn read_backlogs(node: &Node) -> Result<Backlogs, ReadError> {
    let (engine, view, now_ms) = (node.storage(), node.view(), time::wall_clock_ms());
    let stats = engine.stats();
    let mut backlogs = Backlogs {
        hints: stats.hints,
        memory_bytes: stats.memtable_bytes
            + stats.hint_bytes
            + stats.cache_bytes
            + stats.pending_bytes,
        ..Backlogs::default()
    };
    for peer in view.owners().into_iter().filter_map(|owner| view.peer(owner)) {
        backlogs.memory_bytes += peer.status().queued_bytes as u64;
    }
    for (_, object) in engine.scan(Bound::Unbounded, Bound::Unbounded, usize::MAX).await? {
        if object.siblings().iter().all(|sibling| sibling.visible(now_ms).is_none()) {
            backlogs.dead_keys += 1;
        }
    }
    Ok(backlogs)
}
