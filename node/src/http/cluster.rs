//! Shows what this node knows of the cluster: members, ring, hints, conflicts, replicas of a key.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use axum::http::header::{CONTENT_TYPE, HeaderName};
use serde::Serialize;
use serde_json::Value;
use starling_api::{admin, cluster as api};
use starling_text::misleads;

use super::App;
use super::date::rfc3339;
use super::problem::Problem;
use super::query::{self, Conflicts, page_token};
use crate::domain::membership::View;
use crate::domain::ring::{NodeIndex, PartitionId, Ring};
use crate::runtime::time;
use crate::service::base::worker::Status;
use crate::service::coordinator::hot_keys::Hottest;
use crate::service::status::conflicts;

/// A JSON answer.
pub(super) type Json = ([(HeaderName, &'static str); 1], String);

pub(super) fn as_json(body: &impl Serialize) -> Json {
    ([(CONTENT_TYPE, "application/json")], text_of(&value_of(body)) + "\n")
}

/// A body as JSON, with its fields in alphabetical order.
pub(super) fn value_of(body: &impl Serialize) -> Value {
    serde_json::to_value(body).expect("a body has string keys alone")
}

/// Replication factors as the API has them.
pub(super) fn factors(copies: &BTreeMap<String, u8>) -> BTreeMap<String, u64> {
    copies.iter().map(|(name, count)| (name.clone(), u64::from(*count))).collect()
}

/// Formats `value` as JSON that is safe to print on a terminal: characters that [mislead](misleads)
/// readers are escaped, also those that JSON allows.
pub(crate) fn text_of(value: &Value) -> String {
    let text = value.to_string();
    if !text.contains(misleads) {
        return text;
    }
    let mut safe = String::with_capacity(text.len() * 2);
    for letter in text.chars() {
        if misleads(letter) {
            // Such characters occur in strings only, where an escape has the same meaning.
            safe.push_str(&format!("\\u{:04x}", u32::from(letter)));
        } else {
            safe.push(letter);
        }
    }
    safe
}

/// `GET /v1/cluster`: members, their health and the reasons for it, and this node's storage.
pub async fn members(State(app): State<Arc<App>>) -> Json {
    let view = app.coordinator.cluster().view();
    let ring = view.ring();
    let stats = app.replica.engine().stats();
    let identity = app.replica.engine().identity();
    app.gossip.set_load(u32::try_from(app.in_flight()).unwrap_or(u32::MAX));
    let views = app.gossip.members();
    let mut members: Vec<_> = views.iter().map(|view| member(&app, view)).collect();
    // Members from the configuration that gossip does not know yet.
    for listed in ring.members() {
        if !views.iter().any(|view| *view.info.name == *listed.name) {
            members.push(api::Member {
                name: listed.name.clone(),
                status: app.gossip.health(&listed.name).word().to_owned(),
                zone: listed.zone.clone(),
                datacenter: listed.datacenter.clone(),
                vnodes: listed.vnodes.into(),
                reasons: "never heard of".to_owned(),
                ..api::Member::default()
            });
        }
    }
    let (unverified, partitions) = app.anti_entropy.progress();
    let cluster = api::Cluster {
        cluster: app.config.cluster.clone(),
        node: app.config.node.clone(),
        id: identity.node.to_string(),
        generation: identity.generation,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ready: app.is_ready(),
        ring: api::RingSummary {
            number: ring.number().number.into(),
            open: !ring.record().is_closed(),
            partitions: ring.partitions().into(),
            n: ring.n() as u64,
            datacenters: factors(&ring.record().copies_after()),
            digest: format!("{:016x}", ring.digest()),
        },
        members,
        storage: api::Storage {
            keys: stats.keys,
            memtable_bytes: stats.memtable_bytes,
            log_bytes: stats.log_bytes,
            log_segments: stats.segments,
            stalled: stats.stalled.as_deref().map(str::to_owned),
            tables: stats.tables,
            table_bytes: stats.table_bytes,
            tables_stalled: stats.tables_stalled.as_deref().map(str::to_owned),
            unverified_ranges: stats.unverified_ranges,
            partitions: partitions as u64,
            unverified_partitions: unverified as u64,
        },
        requests_in_flight: app.in_flight() as u64,
        transition: app.transition.as_ref().map(|transition| transition.status(&app)),
    };
    let cluster_id = app.gossip.cluster_id().map(|id| id.to_string());
    let pending_cluster_id = app.gossip.pending_id().map(|id| id.to_string());
    as_json(&api::FullCluster { cluster, cluster_id, pending_cluster_id })
}

fn member(app: &App, view: &View) -> api::Member {
    let cluster = app.coordinator.cluster().view();
    let ring = cluster.ring();
    let info = &view.info;
    let node = ring.index_of(&info.name);
    let link = node.and_then(|node| {
        let peer = cluster.peer(node)?;
        let status = peer.status();
        Some(api::Link {
            live: cluster.is_live(node),
            rtt_ms: status.rtt.map(|rtt| rtt.as_secs_f64() * 1e3),
            error: status.last_error.as_deref().filter(|_| !peer.is_usable()).map(str::to_owned),
        })
    });
    api::Member {
        name: info.name.to_string(),
        status: view.health.word().to_owned(),
        since_ms: Some(time::now().since(view.since).as_millis() as u64),
        reasons: view.reasons.clone(),
        suspected_by: Some(view.suspected_by.iter().map(ToString::to_string).collect()),
        heartbeat: Some(view.heartbeat),
        heartbeat_age_ms: Some(view.heartbeat_age.as_millis() as u64),
        phi: Some((view.phi * 100.0).round() / 100.0),
        id: info.node.to_string(),
        generation: Some(info.generation),
        incarnation: Some(view.incarnation),
        zone: info.zone.to_string(),
        datacenter: info.datacenter.to_string(),
        vnodes: info.vnodes.into(),
        load: Some(info.load.into()),
        rpc: info.rpc.to_string(),
        http: info.http.to_string(),
        share: node.map(|node| (ring.share(node) * 1000.0).round() / 1000.0),
        replicas: node.map(|node| ring.replicas_held(node).into()),
        link,
    }
}

/// `GET /v1/cluster/hints`: hints that this node keeps, by owner.
pub async fn hints(State(app): State<Arc<App>>) -> Json {
    let owners = app.handoff.stats().into_iter().map(|owner| api::OwnerHints {
        owner: owner.owner.to_string(),
        count: owner.count,
        bytes: owner.bytes,
        oldest_ms: owner.oldest_ms,
        rate_per_s: (owner.rate_per_s * 10.0).round() / 10.0,
        drain_s: owner.drain_s.map(f64::ceil),
        state: owner.state.word().to_owned(),
    });
    as_json(&api::Hints { node: app.config.node.clone(), owners: owners.collect() })
}

/// `GET /v1/cluster/conflicts`: a page of keys with siblings. A node shows only partitions whose
/// first live home replica it is, so that all members together show each key once.
///
/// # Errors
/// 400: wrong parameter. 503: the data cannot be read.
pub async fn conflicts(State(app): State<Arc<App>>, uri: Uri) -> Result<Json, Problem> {
    let Conflicts { bucket, after, limit } = query::conflicts(uri.query())?;
    let engine = app.replica.engine();
    let cluster = app.coordinator.cluster();
    let now_ms = time::wall_clock_ms();
    let page = conflicts::page(engine, cluster, bucket.as_deref(), after, limit, now_ms);
    let page = page.await.map_err(|error| Problem::unreadable(&error))?;
    let rows = page.conflicts.iter().map(|conflict| api::Conflict {
        bucket: conflict.key.bucket().to_owned(),
        key: conflict.key.name().to_owned(),
        siblings: conflict.siblings as u64,
        bytes: conflict.bytes as u64,
        written_at: rfc3339(conflict.written_at_ms),
    });
    Ok(as_json(&api::Conflicts {
        node: app.config.node.clone(),
        conflicts: rows.collect(),
        next: page.next.map(|key| page_token(&format!("{}/{}", key.bucket(), key.name()))),
    }))
}

/// `GET /v1/cluster/hot-keys`: the keys that clients of this node use most.
pub(crate) async fn hot_keys(State(app): State<Arc<App>>) -> Json {
    let Hottest { period, sampled, keys } = app.coordinator.hot_keys().hottest();
    let rounded = |number: f64| (number * 1000.0).round() / 1000.0;
    let keys = keys.iter().map(|hot| api::HotKey {
        bucket: hot.key.bucket().to_owned(),
        key: hot.key.name().to_owned(),
        share: rounded(hot.share),
        reads_per_s: rounded(hot.reads_per_s),
        writes_per_s: rounded(hot.writes_per_s),
    });
    as_json(&api::HotKeys {
        node: app.config.node.clone(),
        period_ms: period.as_millis() as u64,
        sampled,
        keys: keys.collect(),
    })
}

/// `GET /v1/cluster/work`: what each worker does, how far it is and what it waits for.
pub async fn work(State(app): State<Arc<App>>) -> Json {
    let workers = app.workers.iter().map(|worker| {
        let Status { doing, progress, waits_for } = worker.status();
        api::Worker {
            name: worker.name().to_owned(),
            doing,
            done: progress.map(|progress| progress.done),
            all: progress.map(|progress| progress.all),
            of: progress.map(|progress| progress.of.to_owned()),
            waits_for,
        }
    });
    as_json(&api::Work { node: app.config.node.clone(), workers: workers.collect() })
}

/// `GET /v1/cluster/repair`: when each home partition was compared with which replicas.
pub async fn repair(State(app): State<Arc<App>>) -> Json {
    let stats = app.anti_entropy.stats();
    let partitions = stats.iter().map(|stats| {
        let compared = stats.compared.iter().map(|(name, ago)| admin::Exchange {
            with: name.clone(),
            ago_ms: ago.map(|ago| ago.as_millis() as u64),
        });
        admin::Partition {
            partition: stats.partition,
            root: stats.root.map(|root| format!("{root:016x}")),
            keys: stats.keys,
            unverified: stats.unverified,
            keys_sent: stats.shipped.0,
            keys_received: stats.shipped.1,
            exchanges: compared.collect(),
        }
    });
    let pace = app.anti_entropy.pace();
    let unverified = stats.iter().filter(|stats| stats.unverified).count() as u64;
    let collectable_keys = app.tombstones.candidates() as u64;
    let awaited = if app.ring.awaits_admission() { app.ring.awaited_members() } else { Vec::new() };
    let repair = admin::Repair {
        node: app.config.node.clone(),
        period_ms: app.config.anti_entropy.period_ms,
        busy: app.anti_entropy.is_busy(),
        bytes_per_s: pace.bytes_per_s,
        bytes_per_s_max: pace.bytes_per_s_max,
        clients_wait: pace.clients_wait,
        collectable_keys,
        forgotten: app.metrics.tombstones_collected.get(),
        unverified,
        partitions: partitions.collect(),
        incomplete: app.replica.incomplete(),
        awaited,
    };
    as_json(&repair)
}

/// `GET /v1/cluster/ring`: every partition's preference list, and each node's share.
pub async fn ring(State(app): State<Arc<App>>) -> Json {
    let view = app.coordinator.cluster().view();
    let ring = view.ring();
    let name = |node: &NodeIndex| ring.members()[usize::from(node.0)].name.clone();
    let partitions = (0..ring.partitions()).map(PartitionId).map(|p| api::Preference {
        partition: p.0,
        home: ring.homes(p).iter().map(|home| name(&home.node)).collect(),
        fallbacks: fallbacks(ring, p).iter().map(name).collect(),
    });
    let shares = (0..ring.members().len()).map(|at| {
        let node = NodeIndex(at as u16);
        let replicas = ring.replicas_held(node).into();
        (name(&node), api::Share { replicas, share: ring.share(node) })
    });
    as_json(&api::Ring {
        digest: format!("{:016x}", ring.digest()),
        n: ring.n() as u64,
        shares: shares.collect(),
        partitions: partitions.collect(),
    })
}

/// `GET /v1/cluster/where/{bucket}/{key}`: the replicas of a key.
///
/// # Errors
/// 400: wrong key.
pub async fn locate(State(app): State<Arc<App>>, uri: Uri) -> Result<Json, Problem> {
    let rest = uri.path().strip_prefix("/v1/cluster/where/").unwrap_or_default();
    let key = query::key_of(rest)?;
    let view = app.coordinator.cluster().view();
    let ring = view.ring();
    let partition = ring.partition_of(key.token());
    let shown = |node: NodeIndex| api::Replica {
        name: ring.member(node).name.clone(),
        datacenter: ring.member(node).datacenter.clone(),
        up: view.is_live(node),
    };
    Ok(as_json(&api::Place {
        bucket: key.bucket().to_owned(),
        key: key.name().to_owned(),
        token: key.token().to_string(),
        partition: partition.0,
        home: ring.homes(partition).iter().map(|home| shown(home.node)).collect(),
        fallbacks: fallbacks(ring, partition).into_iter().map(shown).collect(),
    }))
}

/// The fallbacks of `partition`: one datacenter after the other, in the order in which to ask them.
fn fallbacks(ring: &Ring, partition: PartitionId) -> Vec<NodeIndex> {
    let datacenters = ring.record().datacenter_ids();
    datacenters.flat_map(|at| ring.fallbacks(partition, at)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_text_escapes_terminal_codes() {
        let name = "a\n\u{1b}[31m\u{7f}\u{9b}ü\u{202e}";
        let text = text_of(&serde_json::json!({"key": name}));
        assert_eq!(text, r#"{"key":"a\n\u001b[31m\u007f\u009bü\u202e"}"#);
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["key"], name);
    }
}
