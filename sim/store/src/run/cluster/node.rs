//! Configures Starling's own node for a machine of the run.

use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;

use starling::config::{
    Access, Advertise, AntiEntropy, Bucket, Config, Conflicts, Detector, Gossip, Hints, Limits,
    Member, Replication, Ring, Storage, Sync, Timeouts,
};
use starling::domain::quorum;

use crate::machine::NodeNo;
use crate::plan::extras::Names;
use crate::plan::{self, ClusterPlan, EngineSettings, Level, Settings};

use super::credentials;
use super::encryption;
use super::neighbor;
use super::nodes::{Abilities, Nodes, Site};
use super::{HTTP_PORT, RPC_PORT, address, process};
use crate::run::budget;
use crate::run::clients::registers;
use crate::run::default_config;
use crate::run::evidence::exits::{CANNOT_START, Exit};
use crate::run::evidence::film;

/// The name of the cluster.
pub(crate) const CLUSTER: &str = "sim";

/// Starling's own node.
pub(crate) struct Starling;

impl Nodes for Starling {
    fn boot(&self, site: Site) -> Pin<Box<dyn Future<Output = String> + Send>> {
        Box::pin(async move {
            let config = match prepare(&site).await {
                Ok(config) => config,
                Err(why) => return why,
            };
            process::run(config, neighbor::configured_id(&site.plan), site.questions, film::add)
                .await
        })
    }

    fn abilities(&self) -> Abilities {
        Abilities { gossips: true, hints: true, heals: true, changes_ring: true, tells_steps: true }
    }
}

/// The configuration of a node's process. Writes its secret to the disk, if there is one.
pub(crate) async fn prepare(site: &Site) -> Result<Config, String> {
    let mut config = config(&site.plan, site.node);
    if let Some(names) = site.plan.names {
        use_names(&mut config, &site.plan, names);
    }
    if let Some(ip) = site.elsewhere {
        config.http = SocketAddr::new(ip, HTTP_PORT).to_string();
        config.rpc = SocketAddr::new(ip, RPC_PORT).to_string();
        config.advertise = Advertise { rpc: config.rpc.clone(), http: config.http.clone() };
    }
    let plan = &site.plan;
    if let Some(bytes) = plan.first_memtable_bytes.filter(|_| site.is_first) {
        config.storage.memtable_bytes = bytes;
    }
    if plan.access.is_some() {
        config.security.access = Access::Required;
    }
    if plan.autojoining().contains(&site.node) {
        config.autojoin_s = plan.autojoin_s.unwrap_or(0);
    }
    if site.plan.settings.tls {
        let written = match plan.access.filter(|access| access.has_edits()) {
            Some(access) => credentials::maintain_secret_file(access, site.node).await,
            None => encryption::write_secret().await,
        };
        written.map_err(|error| Exit::CannotStart.with(format!("{CANNOT_START}: {error}")))?;
    }
    Ok(config)
}

/// Puts names in place of the rpc addresses.
fn use_names(config: &mut Config, plan: &ClusterPlan, names: Names) {
    let listed = config.members.iter_mut().map(|member| &mut member.rpc);
    for text in listed.chain(&mut config.seeds).chain([&mut config.advertise.rpc]) {
        if let Some(node) = plan.node_numbers().into_iter().find(|n| at(*n, RPC_PORT) == *text) {
            *text = format!("{node}:{RPC_PORT}");
        }
    }
    if names.advertise_address {
        let ip = starling_world::net::names::own_address();
        config.advertise.rpc = SocketAddr::new(ip, RPC_PORT).to_string();
    }
    (config.http, config.rpc) = (format!("0.0.0.0:{HTTP_PORT}"), format!("0.0.0.0:{RPC_PORT}"));
}

/// The configuration of one node of the plan. Settings that the plan leaves out are as in
/// production.
///
/// Each part is built in one expression, so that no setting is written twice. A test shows that
/// every setting reaches the node.
pub(crate) fn config(plan: &ClusterPlan, node: NodeNo) -> Config {
    let is_spare = |node: &NodeNo| plan.nodes[node.index()].spare;
    let listed = plan.node_numbers().into_iter().filter(|node| !is_spare(node));
    let base = match &plan.founding {
        // It knows some addresses, and gets the ring from there.
        _ if is_spare(&node) => finding(plan, &plan.owners(), node),
        Some(founding) => Config {
            founders: plan.owners().iter().map(NodeNo::to_string).collect(),
            ..finding(plan, &founding.seeds, node)
        },
        None => default_config(CLUSTER, node, listed.map(|n| member(plan, n)).collect()),
    };
    let settings = &plan.settings;
    let mut buckets = base.buckets.clone();
    for name in &settings.last_write {
        buckets.insert(name.clone(), Bucket { conflicts: Conflicts::Lww });
    }
    if plan.registers.is_some() {
        buckets.insert(registers::BUCKET.to_owned(), Bucket { conflicts: Conflicts::Linearizable });
    }
    Config {
        data: "/data".into(),
        secret_file: if settings.tls { encryption::SECRET_FILE.into() } else { PathBuf::new() },
        ring: Ring { partitions: settings.partitions, vnodes: settings.vnodes },
        replication: Replication {
            n: settings.replicas as u8,
            r: quorum(settings.read_quorum),
            w: quorum(settings.write_quorum),
            sloppy: !plan.strict_by_default,
        },
        gossip: Gossip {
            interval_ms: settings.gossip_interval_ms.unwrap_or(base.gossip.interval_ms),
            detector: match settings.detector {
                Some(plan::Detector::Phi) => Detector::Phi,
                Some(plan::Detector::Count) => Detector::Count,
                None => base.gossip.detector,
            },
            ..base.gossip
        },
        timeouts: Timeouts {
            request_ms: settings.request_timeout_ms,
            request_max_ms: budget::request_max_ms(plan),
            idle_ms: settings.http_idle_ms.unwrap_or(base.timeouts.idle_ms),
            ..base.timeouts
        },
        limits: limits(settings, base.limits),
        storage: storage(settings, base.storage),
        hints: Hints {
            bytes_max: settings.hint_bytes_max.unwrap_or(base.hints.bytes_max),
            age_s: settings.hint_age_s.unwrap_or(base.hints.age_s),
        },
        anti_entropy: AntiEntropy {
            period_ms: settings.anti_entropy_ms.unwrap_or(base.anti_entropy.period_ms),
            ..base.anti_entropy
        },
        buckets,
        ..base
    }
}

fn limits(settings: &Settings, base: Limits) -> Limits {
    let siblings = settings.siblings_max as usize;
    let usual = (base.vector_actors, base.vector_age_s);
    let (vector_actors, vector_age_s) = settings.pruning.unwrap_or(usual);
    Limits {
        pair_bytes: settings.pair_bytes_max as usize,
        object_bytes: or(settings.object_bytes_max, base.object_bytes),
        siblings,
        siblings_warn: siblings.div_ceil(2).max(2),
        vector_actors,
        vector_age_s,
        // Clocks may be wrong by more than a day, and no write may fail because of that.
        lww_skew_ms: 31_536_000_000,
        requests_in_flight: or(settings.requests_in_flight_max, base.requests_in_flight),
        peer_queue_bytes: or(settings.peer_queue_bytes, base.peer_queue_bytes),
        peer_requests: or(settings.peer_requests_max, base.peer_requests),
        ..base
    }
}

fn storage(settings: &Settings, base: Storage) -> Storage {
    let usual = EngineSettings {
        memtable_bytes: base.memtable_bytes,
        table_bytes: base.table_bytes,
        block_bytes: base.block_bytes,
        cache_bytes: base.cache_bytes,
    };
    let engine = settings.engine.unwrap_or(usual);
    Storage {
        sync: if settings.sync_always { Sync::Always } else { Sync::Interval },
        segment_bytes: settings.segment_bytes,
        memtable_bytes: engine.memtable_bytes,
        table_bytes: engine.table_bytes,
        block_bytes: engine.block_bytes,
        cache_bytes: engine.cache_bytes,
        // Enough for a start on a simulated disk, which is kept in memory.
        reserve_bytes: 512 << 10,
        ..base
    }
}

/// A limit from the plan, or the default.
fn or(planned: Option<impl Into<u64>>, default: usize) -> usize {
    planned.map_or(default, |limit| limit.into() as usize)
}

/// The configuration of a node that finds the others at the addresses of a few seeds.
fn finding(plan: &ClusterPlan, seeds: &[NodeNo], node: NodeNo) -> Config {
    let mut config = default_config(CLUSTER, node, Vec::new());
    let own = member(plan, node);
    (config.http, config.rpc) = (own.http.clone(), own.rpc.clone());
    config.advertise = Advertise { rpc: own.rpc, http: own.http };
    (config.zone, config.vnodes) = (own.zone, own.vnodes);
    config.datacenter = own.datacenter;
    config.seeds = seeds.iter().map(|seed| at(*seed, RPC_PORT)).collect();
    config
}

fn at(node: NodeNo, port: u16) -> String {
    SocketAddr::new(address(node), port).to_string()
}

fn member(plan: &ClusterPlan, node: NodeNo) -> Member {
    let mut member = Member::new(&node.to_string(), at(node, RPC_PORT), at(node, HTTP_PORT));
    let planned = &plan.nodes[node.index()];
    member.zone = format!("z{}", planned.zone);
    member.datacenter = format!("d{}", planned.datacenter);
    member.vnodes = if planned.proxy { 0 } else { plan.settings.vnodes };
    member
}

const fn quorum(level: Level) -> quorum::Level {
    match level {
        Level::One => quorum::Level::One,
        Level::Quorum => quorum::Level::Quorum,
        Level::All => quorum::Level::All,
        Level::Each => quorum::Level::Each,
        Level::Count(count) => quorum::Level::Count(count as u8),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives every setting of a plan a value that no default has, and shows where it ends up in the
    /// node. A new setting does not compile here until it has a value.
    #[test]
    fn each_setting_of_a_plan_reaches_the_node() {
        let mut plan =
            ClusterPlan::from_json(include_str!("../../../model/src/plan/canonical.json")).unwrap();
        plan.nodes = [1, 2, 3].map(|zone| plan::NodePlan { zone, ..plan.nodes[0] }).into();
        plan.settings = Settings {
            tls: true,
            replicas: 2,
            read_quorum: Level::One,
            write_quorum: Level::All,
            partitions: 32,
            vnodes: 19,
            sync_always: false,
            request_timeout_ms: 1_234,
            segment_bytes: 77_001,
            engine: Some(EngineSettings {
                memtable_bytes: 5_001,
                table_bytes: 5_002,
                block_bytes: 503,
                cache_bytes: 5_004,
            }),
            pair_bytes_max: 3_001,
            object_bytes_max: Some(7_001),
            siblings_max: 7,
            pruning: Some((3, 11)),
            last_write: vec!["last".to_owned()],
            requests_in_flight_max: Some(21),
            gossip_interval_ms: Some(333),
            detector: Some(plan::Detector::Count),
            hint_age_s: Some(77),
            anti_entropy_ms: Some(4_321),
            hint_bytes_max: Some(9_001),
            peer_requests_max: Some(23),
            peer_queue_bytes: Some(9_002),
            http_idle_ms: Some(8_001),
        };
        let config = config(&plan, NodeNo(1));
        insta::assert_debug_snapshot!("node_settings", config);
    }
}
