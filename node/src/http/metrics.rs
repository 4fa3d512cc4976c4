//! `GET /metrics`: what the node counts, for Prometheus.
//!
//! Names end in their unit. States, peers and owners are labels. A scrape costs a look at each
//! partition and two short calls of the system. The text stays small in a large ring too
//! ([`NAMES_MAX`]).
//!
//! `node/deploy/prometheus` has the alerts, and `node/deploy/grafana` the dashboard: change them
//! with the names here.

use std::sync::Arc;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;

use super::App;
use super::openmetrics::{Kind, Text};
use crate::domain::membership::Health;
use crate::domain::ring::{DatacenterId, NodeIndex, PartitionId};
use crate::runtime::fs::{self};
use crate::runtime::time;
use crate::service::cluster::View;
use crate::service::repair::hints::OwnerStats;
use crate::service::ring::condition::SPACE_WITHIN;
use crate::storage::Stats;

/// Most peers, and most owners of hints, that have samples of their own.
pub const NAMES_MAX: usize = 64;

/// Stands for all owners of hints beyond [`NAMES_MAX`]. No member has such a name.
const OTHERS: &str = "*";

/// `GET /metrics`: OpenMetrics text.
pub async fn metrics(State(app): State<Arc<App>>) -> impl IntoResponse {
    let mut text = Text::default();
    let stats = app.replica.engine().stats();
    process(&app, &mut text).await;
    requests(&app, &mut text);
    for (name, help, value) in app.metrics.counters() {
        text.counter(name, help, value);
    }
    log(&stats, &mut text);
    tables(&stats, &mut text);
    members(&app, &mut text);
    peers(&app, &mut text);
    hints(&app, &mut text);
    ring(&app, &mut text);
    repair(&app, &stats, &mut text);
    datacenters(&app, &mut text);
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(CONTENT_TYPE, kind)], text.finish())
}

/// The process and its machine.
async fn process(app: &App, text: &mut Text) {
    let version = [("version", env!("CARGO_PKG_VERSION"))];
    text.metric(Kind::Info, "starling_build", "The program.").add(&version, 1);
    let started_s = app.started_ms as f64 / 1e3;
    text.gauge("starling_start_time_seconds", "When the node started, in Unix time.", started_s);
    let now_s = time::wall_clock_ms() as f64 / 1e3;
    text.gauge("starling_time_seconds", "The wall clock of the node, in Unix time.", now_s);
    if let Some(bytes) = memory_bytes() {
        text.gauge("starling_memory_bytes", "Memory of the process.", bytes);
    }
    if let Ok(Ok(disk)) = time::timeout(SPACE_WITHIN, fs::space(&app.config.data)).await {
        text.gauge("starling_disk_free_bytes", "Free space on the disk of the data.", disk.free);
        text.gauge("starling_disk_size_bytes", "Size of the disk of the data.", disk.size);
    }
    let is_low = app.replica.engine().why_no_new_values().is_some();
    let help = "1 while the node takes no new values: its disk is nearly full.";
    text.gauge("starling_disk_low", help, u8::from(is_low));
    let help = "When the certificate in security.certificate expires, in Unix time.";
    let mut expiry = text.metric(Kind::Gauge, "starling_certificate_expiry_seconds", help);
    if let Some(validity) = app.secrets.certificate_validity() {
        expiry.add(&[], validity.until_s);
    }
    let help = "Log lines that were dropped because stderr did not take them.";
    text.counter("starling_log_lines_dropped", help, crate::logging::dropped_lines());
    text.gauge("starling_ready", "1 while the node serves.", u8::from(app.is_ready()));
}

/// Memory of this process. `None`: the system does not tell, as in simulation.
pub(crate) fn memory_bytes() -> Option<u64> {
    #[cfg(not(madsim))]
    return memory_stats::memory_stats().map(|memory| memory.physical_mem as u64);
    #[cfg(madsim)]
    None
}

/// Requests of clients.
fn requests(app: &App, text: &mut Text) {
    let help = "HTTP requests answered, by method and status.";
    let mut answers = text.metric(Kind::Counter, "starling_http_requests", help);
    for (method, status, count) in app.metrics.answers.get() {
        answers.add(&[("method", method), ("status", &status.to_string())], count);
    }
    let help = "Time from the head of a request for a key to its answer.";
    let mut times = text.metric(Kind::Histogram, "starling_request_seconds", help);
    times.add_durations(&[("op", "get")], &app.metrics.get_seconds.get());
    times.add_durations(&[("op", "put")], &app.metrics.put_seconds.get());
    let help = "Requests for keys that are being answered.";
    text.gauge("starling_requests_in_flight", help, app.in_flight());
    let help = "Bytes of large bodies and answers under way, which limits.body_bytes bounds.";
    text.gauge("starling_http_body_bytes", help, app.body_memory.used());
}

/// The commit log.
fn log(stats: &Stats, text: &mut Text) {
    text.gauge("starling_log_bytes", "Size of the commit log.", stats.log_bytes);
    text.gauge("starling_log_segments", "Files of the commit log.", stats.segments);
    text.counter("starling_log_records", "Records written to the commit log.", stats.records);
    let help = "Time to write a batch to the commit log and sync it.";
    let mut syncs = text.metric(Kind::Histogram, "starling_log_sync_seconds", help);
    syncs.add_durations(&[], &stats.sync_times);
    let help = "Writes to the commit log that failed and were tried again.";
    text.counter("starling_log_sync_failures", help, stats.failures);
    let help = "1 while the commit log takes no writes: the disk is full, fails or hangs.";
    text.gauge("starling_log_stalled", help, u8::from(stats.stalled.is_some()));
}

/// Memtables, tables and compaction.
fn tables(stats: &Stats, text: &mut Text) {
    text.gauge("starling_keys", "Keys held, tombstones included.", stats.keys);
    text.gauge("starling_memtable_bytes", "Size of the memtables.", stats.memtable_bytes);
    text.gauge("starling_memtables_sealed", "Memtables that wait to become tables.", stats.sealed);
    let mut tables = text.metric(Kind::Gauge, "starling_tables", "Tables on disk.");
    tables.add(&[("state", "new")], stats.tables_level0);
    tables.add(&[("state", "merged")], stats.tables.saturating_sub(stats.tables_level0));
    text.gauge("starling_table_bytes", "Size of the tables.", stats.table_bytes);
    text.counter("starling_flushes", "Memtables written to tables.", stats.flushes);
    text.counter("starling_flushed_bytes", "Bytes that flushes wrote.", stats.flushed_bytes);
    text.counter("starling_compactions", "Compactions finished.", stats.compactions);
    let help = "Bytes that compactions wrote.";
    text.counter("starling_compacted_bytes", help, stats.compacted_bytes);
    let help = "Flushes and compactions that failed and were tried again.";
    text.counter("starling_table_failures", help, stats.table_failures);
    let help = "Blocks of tables that were read, by whether they were in the cache.";
    let mut reads = text.metric(Kind::Counter, "starling_cache_reads", help);
    reads.add(&[("result", "hit")], stats.cache_hits);
    reads.add(&[("result", "miss")], stats.cache_misses);
    text.gauge("starling_cache_bytes", "Size of the blocks in the cache.", stats.cache_bytes);
}

/// The health of each member. Gossip remembers those that were removed or have left for good too:
/// they do not count.
fn health_of_members(app: &App) -> Vec<Health> {
    let cluster = app.coordinator.cluster().view();
    let ring = cluster.ring();
    let is_needed = |name: &str| ring.index_of(name).is_some_and(|node| ring.is_owner(node));
    let mut views = app.gossip.members_and_placeholders();
    views.retain(|view| view.health == Health::Up || is_needed(&view.info.name));
    views.iter().map(|view| view.health).collect()
}

/// Gossip, and the members that it knows.
fn members(app: &App, text: &mut Text) {
    let states = health_of_members(app);
    let help = "Members, by what this node believes of them.";
    let mut members = text.metric(Kind::Gauge, "starling_members", help);
    for health in [
        Health::Up,
        Health::Suspect,
        Health::Unreachable,
        Health::Down,
        Health::Stopped,
        Health::Unknown,
    ] {
        let count = states.iter().filter(|state| **state == health).count();
        members.add(&[("state", health.word())], count);
    }
    let gossip = app.gossip.counters();
    let help = "Times that this node took a member for down.";
    text.counter("starling_members_found_down", help, gossip.downs);
    let mut bytes = text.metric(Kind::Counter, "starling_gossip_bytes", "Bytes of gossip.");
    bytes.add(&[("direction", "sent")], gossip.sent_bytes);
    bytes.add(&[("direction", "received")], gossip.received_bytes);
    let help = "Datagrams of gossip that were dropped, by reason.";
    let mut dropped = text.metric(Kind::Counter, "starling_gossip_dropped", help);
    dropped.add(&[("reason", "malformed")], gossip.malformed);
    dropped.add(&[("reason", "other_cluster")], gossip.foreign);
    dropped.add(&[("reason", "wrong_secret")], gossip.unauthenticated);
}

/// Connections to other members. In a large ring each node shows those that follow it, so that all
/// nodes together show every member.
fn peers(app: &App, text: &mut Text) {
    let view = app.coordinator.cluster().view();
    let count = view.ring().members().len();
    let first = view.me().map_or(0, |me| usize::from(me.0) + 1);
    let nodes = (first..first + count).map(|at| NodeIndex((at % count) as u16));
    let peers = nodes.filter_map(|node| view.peer(node)).take(NAMES_MAX);
    let peers: Vec<_> = peers.map(|peer| peer.status()).collect();
    let help = "Time until another node answers a ping, averaged over the last eight or so.";
    let mut trips = text.metric(Kind::Gauge, "starling_peer_round_trip_seconds", help);
    for peer in &peers {
        if let Some(rtt) = peer.rtt {
            trips.add(&[("peer", &peer.name)], rtt.as_secs_f64());
        }
    }
    let help = "Connections to another node that broke.";
    let mut lost = text.metric(Kind::Counter, "starling_peer_connections_lost", help);
    for peer in &peers {
        lost.add(&[("peer", &peer.name)], peer.counters.disconnects);
    }
}

/// Hints, by the member or the datacenter that they are for.
fn hints(app: &App, text: &mut Text) {
    let mut owners = app.handoff.stats();
    owners.sort_by_key(|owner| owner.oldest_ms);
    let others = owners.split_off(owners.len().min(NAMES_MAX));
    if let Some(oldest) = others.first() {
        let count = others.iter().map(|owner| owner.count).sum();
        let bytes = others.iter().map(|owner| owner.bytes).sum();
        owners.push(OwnerStats { owner: OTHERS.into(), count, bytes, ..oldest.clone() });
    }
    let now_ms = time::wall_clock_ms();
    let age_s = |owner: &OwnerStats| now_ms.saturating_sub(owner.oldest_ms) / 1_000;
    let mut add = |name: &str, help: &str, value: &dyn Fn(&OwnerStats) -> u64| {
        let mut metric = text.metric(Kind::Gauge, name, help);
        for owner in &owners {
            metric.add(&[("owner", &owner.owner)], value(owner));
        }
    };
    add("starling_hints", "Hints kept for a member that is away.", &|owner| owner.count);
    add("starling_hint_bytes", "Size of these hints.", &|owner| owner.bytes);
    add("starling_hint_age_seconds", "Age of the oldest of these hints.", &age_s);
}

/// The ring, and what moves since it changed.
fn ring(app: &App, text: &mut Text) {
    let view = app.ring.view();
    text.gauge("starling_ring_number", "Number of the ring.", view.ring().number().number);
    let moves = app.ring.moves();
    text.gauge("starling_partitions_held", "Partitions that this node holds.", moves.held);
    let help = "Partitions that this node has yet to receive or to give away.";
    let mut to_move = text.metric(Kind::Gauge, "starling_partitions_to_move", help);
    to_move.add(&[("direction", "in")], moves.to_receive);
    to_move.add(&[("direction", "out")], moves.to_give);
    let help = "Partitions with one live home replica or none, where the ring wants more.";
    text.gauge("starling_partitions_at_risk", help, partitions_at_risk(&view));
}

fn partitions_at_risk(view: &View) -> usize {
    let is_at_risk = |partition: &u32| {
        let homes = view.homes(PartitionId(*partition));
        homes.len() > 1 && homes.iter().filter(|home| view.is_live(home.node)).count() <= 1
    };
    (0..view.ring().partitions()).filter(is_at_risk).count()
}

/// Comparison of replicas, and copies that may lack writes.
fn repair(app: &App, stats: &Stats, text: &mut Text) {
    let help = "Partitions of which this node's copy may lack writes.";
    text.gauge("starling_unverified_partitions", help, app.anti_entropy.unverified().len());
    let help = "Ranges of tokens of which this node's copy may lack writes.";
    text.gauge("starling_unverified_ranges", help, stats.unverified_ranges);
    let pace = app.anti_entropy.pace();
    let help = "Bytes that exchanges may move in a second now.";
    text.gauge("starling_repair_limit_bytes_per_second", help, pace.bytes_per_s);
    let help = "1 while exchanges are held back since clients wait.";
    text.gauge("starling_repair_slowed", help, u8::from(pace.clients_wait));
    let help = "Size of the writes that are kept apart while this copy is unverified.";
    text.gauge("starling_own_hint_bytes", help, stats.written_since_bytes);
    let help = "Writes to unverified keys that were refused, as hints.bytes_max was reached.";
    text.counter("starling_unverified_writes_refused", help, stats.written_since_refused);
    let help = "Writes beside a damaged table that were not kept apart, as hints.bytes_max was \
                reached.";
    text.counter("starling_unsalvaged_objects", help, stats.unsalvaged);
    let (open, most) = app.replica.engine().open_tables();
    text.gauge("starling_open_tables", "Tables whose file is open.", open as u64);
    let help = "The most tables that may be open, by the limit of open files.";
    text.gauge("starling_open_tables_max", help, most as u64);
    let kept = app.replica.engine().quarantined();
    let help = "Damaged or missing tables that no operator has acknowledged.";
    text.gauge("starling_quarantined_tables", help, kept.tables);
    let help = "Values that an older or damaged copy discarded, and no operator has acknowledged.";
    text.gauge("starling_quarantined_values", help, kept.values + kept.overflow);
    let backlog = app.replica.partitions().backlog();
    let help = "Deleted and expired keys whose collection this node has yet to finish.";
    text.gauge("starling_dead_keys", help, backlog.dead());
    let help = "1 while keys are deleted or expire faster than they are collected.";
    text.gauge("starling_dead_keys_growing", help, u8::from(backlog.grows_since().is_some()));
    let help = "Old actors that were dropped from keys' contexts.";
    text.counter("starling_pruned_actors", help, app.replica.pruned());
}

/// Other datacenters. There are no such metrics if all nodes are in one.
fn datacenters(app: &App, text: &mut Text) {
    let view = app.coordinator.cluster().view();
    let record = view.ring().record();
    let all = record.datacenter_ids().zip(&record.datacenters);
    let far: Vec<_> = all.filter(|(at, _)| Some(*at) != view.datacenter()).collect();
    if far.is_empty() {
        return;
    }
    let mut add = |kind, name: &str, help: &str, value: &dyn Fn(DatacenterId) -> u64| {
        let name = format!("starling_datacenter_{name}");
        let mut metric = text.metric(kind, &name, help);
        for (at, datacenter) in &far {
            metric.add(&[("datacenter", datacenter)], value(*at));
        }
    };
    let sent = |at| app.metrics.far.to(at);
    let help = "Acks of replicas in another datacenter.";
    add(Kind::Counter, "acks", help, &|at| sent(at).acks.get());
    let help = "Bytes of writes sent to another datacenter.";
    add(Kind::Counter, "sent_bytes", help, &|at| sent(at).sent_bytes.get());
    let help = "Bytes of hints sent to another datacenter.";
    add(Kind::Counter, "hinted_bytes", help, &|at| sent(at).hinted_bytes.get());
    let help = "Bytes moved in exchanges with another datacenter that this node began.";
    add(Kind::Counter, "exchanged_bytes", help, &|at| sent(at).exchanged_bytes.get());
    let owners = app.handoff.stats();
    let kept = |at| {
        let owner = view.hint_owner(at);
        owners.iter().find(move |kept| kept.owner == owner)
    };
    let help = "Hints kept for all of another datacenter.";
    add(Kind::Gauge, "hints", help, &|at| kept(at).map_or(0, |kept| kept.count));
    let now_ms = time::wall_clock_ms();
    let lag_s = |at| kept(at).map_or(0, |kept| now_ms.saturating_sub(kept.oldest_ms) / 1_000);
    let help = "Age of the oldest write that waits here for another datacenter.";
    add(Kind::Gauge, "lag_seconds", help, &lag_s);
    let help = "Time until a write was acked in another datacenter.";
    let mut acks = text.metric(Kind::Histogram, "starling_datacenter_ack_seconds", help);
    for (at, datacenter) in &far {
        acks.add_durations(&[("datacenter", datacenter)], &sent(*at).ack_seconds.get());
    }
}
