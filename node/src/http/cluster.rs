//! Shows what this node knows of the cluster: members, ring, hints, conflicts, replicas of a key.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use axum::http::header::{CONTENT_TYPE, HeaderName};
use serde_json::{Value, json};

use super::App;
use super::date::rfc3339;
use super::problem::Problem;
use super::query::{self, Conflicts, page_token};
use crate::domain::key::misleads;
use crate::domain::membership::{Health, View};
use crate::domain::ring::{NodeIndex, PartitionId, Ring};
use crate::runtime::time;
use crate::service::conflicts;
use crate::service::hot_keys::Hottest;
use crate::service::worker::Status;

/// A JSON answer.
pub(super) type Json = ([(HeaderName, &'static str); 1], String);

pub(super) fn as_json(value: &Value) -> Json {
    ([(CONTENT_TYPE, "application/json")], text_of(value) + "\n")
}

/// Formats `value` as JSON that is safe to print on a terminal: characters that [mislead](misleads)
/// readers are escaped, also those that JSON allows.
pub fn text_of(value: &Value) -> String {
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
    let mut members: Vec<Value> = views.iter().map(|view| member(&app, view)).collect();
    // Members from the configuration that gossip does not know yet.
    for listed in ring.members() {
        if !views.iter().any(|view| *view.info.name == *listed.name) {
            members.push(json!({
                "name": listed.name, "status": Health::Unknown.word(), "zone": listed.zone,
                "datacenter": listed.datacenter, "vnodes": listed.vnodes, "reasons": "never heard of",
            }));
        }
    }
    let (unverified, partitions) = app.anti_entropy.progress();
    as_json(&super::deprecated::cluster_fields(json!({
        "cluster": app.config.cluster,
        "node": app.config.node,
        "id": identity.node.to_string(),
        "generation": identity.generation,
        "version": env!("CARGO_PKG_VERSION"),
        "ready": app.is_ready(),
        "ring": {
            "number": ring.number().number,
            "open": !ring.record().is_closed(),
            "partitions": ring.partitions(),
            "n": ring.n(),
            "datacenters": ring.record().copies_after(),
            "digest": format!("{:016x}", ring.digest()),
        },
        "members": members,
        "storage": {
            "keys": stats.keys,
            "memtable_bytes": stats.memtable_bytes,
            "log_bytes": stats.log_bytes,
            "log_segments": stats.segments,
            "stalled": stats.stalled.as_deref(),
            "tables": stats.tables,
            "table_bytes": stats.table_bytes,
            "tables_stalled": stats.tables_stalled.as_deref(),
            "unverified_ranges": stats.unverified_ranges,
            "partitions": partitions,
            "unverified_partitions": unverified,
        },
        "requests_in_flight": app.in_flight(),
        "transition": app.transition.as_ref().map(|transition| transition.status(&app)),
    })))
}

fn member(app: &App, view: &View) -> Value {
    let cluster = app.coordinator.cluster().view();
    let ring = cluster.ring();
    let info = &view.info;
    let since_ms = time::now().since(view.since).as_millis() as u64;
    let mut value = json!({
        "name": &*info.name,
        "status": view.health.word(),
        "since_ms": since_ms,
        "reasons": view.reasons,
        "suspected_by": view.suspected_by.iter().map(|name| &**name).collect::<Vec<_>>(),
        "heartbeat": view.heartbeat,
        "heartbeat_age_ms": view.heartbeat_age.as_millis() as u64,
        "phi": (view.phi * 100.0).round() / 100.0,
        "id": info.node.to_string(),
        "generation": info.generation,
        "incarnation": view.incarnation,
        "zone": &*info.zone,
        "datacenter": &*info.datacenter,
        "vnodes": info.vnodes,
        "load": info.load,
        "rpc": &*info.rpc,
        "http": &*info.http,
    });
    let Some(node) = ring.index_of(&info.name) else { return value };
    value["share"] = json!((ring.share(node) * 1000.0).round() / 1000.0);
    value["replicas"] = json!(ring.replicas_held(node));
    if let Some(peer) = cluster.peer(node) {
        let status = peer.status();
        value["live"] = json!(cluster.is_live(node));
        value["rtt_ms"] = json!(status.rtt.map(|rtt| rtt.as_secs_f64() * 1e3));
        value["error"] = json!(status.last_error.as_deref().filter(|_| !peer.is_usable()));
    }
    value
}

/// `GET /v1/cluster/hints`: hints that this node keeps, by owner.
pub async fn hints(State(app): State<Arc<App>>) -> Json {
    let owners: Vec<Value> = app
        .handoff
        .stats()
        .iter()
        .map(|owner| {
            json!({
                "owner": &*owner.owner,
                "count": owner.count,
                "bytes": owner.bytes,
                "oldest_ms": owner.oldest_ms,
                "rate_per_s": (owner.rate_per_s * 10.0).round() / 10.0,
                "drain_s": owner.drain_s.map(|seconds| seconds.ceil()),
                "state": owner.state.word(),
            })
        })
        .collect();
    as_json(&json!({"node": app.config.node, "owners": owners}))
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
    let rows = page.conflicts.iter().map(|conflict| {
        json!({
            "bucket": conflict.key.bucket(), "key": conflict.key.name(),
            "siblings": conflict.siblings, "bytes": conflict.bytes,
            "written_at": rfc3339(conflict.written_at_ms),
        })
    });
    Ok(as_json(&json!({
        "node": app.config.node,
        "conflicts": rows.collect::<Vec<_>>(),
        "next": page.next.map(|key| page_token(&format!("{}/{}", key.bucket(), key.name()))),
    })))
}

/// `GET /v1/cluster/hot-keys`: the keys that clients of this node use most.
pub async fn hot_keys(State(app): State<Arc<App>>) -> Json {
    let Hottest { period, sampled, keys } = app.coordinator.hot_keys().hottest();
    let rounded = |number: f64| (number * 1000.0).round() / 1000.0;
    let keys = keys.iter().map(|hot| {
        json!({
            "bucket": hot.key.bucket(), "key": hot.key.name(), "share": rounded(hot.share),
            "reads_per_s": rounded(hot.reads_per_s), "writes_per_s": rounded(hot.writes_per_s),
        })
    });
    as_json(&json!({
        "node": app.config.node,
        "period_ms": period.as_millis() as u64,
        "sampled": sampled,
        "keys": keys.collect::<Vec<_>>(),
    }))
}

/// `GET /v1/cluster/work`: what each worker does, how far it is and what it waits for.
pub async fn work(State(app): State<Arc<App>>) -> Json {
    let workers = app.workers.iter().map(|worker| {
        let Status { doing, progress, waits_for } = worker.status();
        json!({
            "name": worker.name(),
            "doing": doing,
            "done": progress.map(|progress| progress.done),
            "all": progress.map(|progress| progress.all),
            "of": progress.map(|progress| progress.of),
            "waits_for": waits_for,
        })
    });
    as_json(&json!({"node": app.config.node, "workers": workers.collect::<Vec<_>>()}))
}

/// `GET /v1/cluster/repair`: when each home partition was compared with which replicas.
pub async fn repair(State(app): State<Arc<App>>) -> Json {
    let stats = app.anti_entropy.stats();
    let partitions: Vec<Value> = stats
        .iter()
        .map(|stats| {
            let compared = stats.compared.iter().map(|(name, ago)| {
                json!({"with": name, "ago_ms": ago.map(|ago| ago.as_millis() as u64)})
            });
            json!({
                "partition": stats.partition,
                "root": stats.root.map(|root| format!("{root:016x}")),
                "keys": stats.keys,
                "unverified": stats.unverified,
                "keys_sent": stats.shipped.0,
                "keys_received": stats.shipped.1,
                "exchanges": compared.collect::<Vec<_>>(),
            })
        })
        .collect();
    let pace = app.anti_entropy.pace();
    as_json(&super::deprecated::repair_fields(json!({
        "node": app.config.node,
        "period_ms": app.config.anti_entropy.period_ms,
        "busy": app.anti_entropy.is_busy(),
        "bytes_per_s": pace.bytes_per_s,
        "bytes_per_s_max": pace.bytes_per_s_max,
        "clients_wait": pace.clients_wait,
        "collectable_keys": app.tombstones.candidates(),
        "forgotten": app.metrics.tombstones_collected.get(),
        "unverified": stats.iter().filter(|stats| stats.unverified).count(),
        "partitions": partitions,
    })))
}

/// `GET /v1/cluster/ring`: every partition's preference list, and each node's share.
pub async fn ring(State(app): State<Arc<App>>) -> Json {
    let view = app.coordinator.cluster().view();
    let ring = view.ring();
    let name = |node: &NodeIndex| ring.members()[usize::from(node.0)].name.clone();
    let partitions: Vec<Value> = (0..ring.partitions())
        .map(|p| {
            let p = PartitionId(p);
            json!({
                "partition": p.0,
                "home": ring.homes(p).iter().map(|home| name(&home.node)).collect::<Vec<_>>(),
                "fallbacks": fallbacks(ring, p).iter().map(name).collect::<Vec<_>>(),
            })
        })
        .collect();
    let shares: serde_json::Map<String, Value> = (0..ring.members().len())
        .map(|at| {
            let node = NodeIndex(at as u16);
            (name(&node), json!({"replicas": ring.replicas_held(node), "share": ring.share(node)}))
        })
        .collect();
    let digest = format!("{:016x}", ring.digest());
    as_json(&json!({"digest": digest, "n": ring.n(), "shares": shares, "partitions": partitions}))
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
    let show = |nodes: &[NodeIndex]| -> Vec<Value> {
        let up = |node| view.is_live(node);
        let shown = |node: NodeIndex| {
            let member = ring.member(node);
            json!({"name": member.name, "datacenter": member.datacenter, "up": up(node)})
        };
        nodes.iter().map(|&node| shown(node)).collect()
    };
    let homes: Vec<NodeIndex> = ring.homes(partition).iter().map(|home| home.node).collect();
    Ok(as_json(&json!({
        "bucket": key.bucket(),
        "key": key.name(),
        "token": key.token().to_string(),
        "partition": partition.0,
        "home": show(&homes),
        "fallbacks": show(&fallbacks(ring, partition)),
    })))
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
        let text = text_of(&json!({"key": name}));
        assert_eq!(text, r#"{"key":"a\n\u001b[31m\u007f\u009bü\u202e"}"#);
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["key"], name);
    }
}
