//! The gauges that point 12 judges: those of nodes, and the siblings that clients heard of.
//!
//! | gauge | bound |
//! |---|---|
//! | `memtable_bytes` | 3.25 times `storage.memtable_bytes`, and three objects |
//! | `log_pending_bytes` | the engine's `pending_bytes_max` |
//! | `hint_bytes`, for other members | `hints.bytes_max` |
//! | `own_hint_bytes`, for the node's own unverified copy | `hints.bytes_max` |
//! | `http_connections` | `limits.connections`, and the spare ones |
//! | `http_body_bytes` | `limits.body_bytes`, and a small body for each connection |
//! | `http_requests_in_flight` | `limits.requests_in_flight` |
//! | `rpc_in_flight`, to the peer with the most | the peers' `in_flight_max` |
//! | `rpc_queued_bytes`, to the peer with the most | `limits.peer_queue_bytes`, and one frame |
//! | `siblings_after_write`, from the history | `limits.siblings` |

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use starling::domain::object::DOT_BYTES;
use starling::domain::object::pruning::YOUNG_MAX;
use starling::domain::ring::NodeIndex as RingIndex;
use starling::http::body_memory::ALWAYS_GRANTED_BYTES;
use starling::http::server::EXTRA_CONNECTIONS;
use starling::node::Node;
use starling::{rpc, storage};

use crate::history::{History, KeyIndex, Outcome, Sample};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

use crate::run::cluster::nodes::Gauge;

/// Reads the gauges of `node`.
pub(crate) fn gauges(node: &Node) -> Vec<Gauge> {
    let (stats, app) = (node.storage().stats(), node.app());
    let (limits, rpc) = (&app.config.limits, rpc::Options::default());
    let view = node.view();
    let members = (0..view.ring().members().len() as u16).map(RingIndex);
    let peers = members.filter_map(|at| view.peer(at));
    let (mut calls, mut bytes) = (0, 0);
    for status in peers.map(rpc::Peer::status) {
        calls = calls.max(status.in_flight);
        bytes = bytes.max(status.queued_bytes);
    }
    let gauge = |name, value, bound| Gauge { name, value, bound };
    let count = |name, value, bound| gauge(name, value as u64, bound as u64);
    // Each memtable may hold one object more than fits: its siblings, and the actors of its
    // context. A renewed actor is there twice.
    let actors_max = limits.vector_actors + YOUNG_MAX + limits.siblings;
    let object_max = (limits.siblings * limits.pair_bytes + 2 * actors_max * DOT_BYTES) as u64;
    let memtables_max = app.config.storage.memtable_bytes * 13 / 4 + 3 * object_max;
    let is_lifted = node.storage().hint_limit().load(Ordering::Relaxed) == u64::MAX;
    let hints_max = if is_lifted { u64::MAX } else { app.config.hints.bytes_max };
    let pending_max = storage::Options::default().pending_bytes_max as u64;
    let connections_max = limits.connections + EXTRA_CONNECTIONS;
    let bodies_max = limits.body_bytes + connections_max * ALWAYS_GRANTED_BYTES;
    vec![
        gauge("memtable_bytes", stats.memtable_bytes, memtables_max),
        gauge("hint_bytes", stats.hint_bytes - stats.written_since_bytes, hints_max),
        gauge("own_hint_bytes", stats.written_since_bytes, hints_max),
        gauge("log_pending_bytes", stats.pending_bytes, pending_max),
        count("http_connections", node.http_connections(), connections_max),
        count("http_body_bytes", app.body_memory.used(), bodies_max),
        count("http_requests_in_flight", app.in_flight(), limits.requests_in_flight),
        count("rpc_in_flight", calls, rpc.in_flight_max),
        count("rpc_queued_bytes", bytes, limits.peer_queue_bytes + rpc.payload_bytes_max),
    ]
}

/// For each node, the ack that reports the most siblings. A coordinator refuses a write at the
/// limit, so no ack may report more. One may that was given for a lost coordinator: it counts what
/// another replica has merged. `found`: when that was done for a key.
pub(crate) fn most_siblings(
    plan: &ClusterPlan,
    history: &History,
    found: &[(KeyIndex, u64)],
) -> Vec<Sample> {
    let mut most: BTreeMap<NodeNo, Sample> = BTreeMap::new();
    for op in &history.ops {
        let Outcome::Acked { siblings, .. } = op.outcome else { continue };
        let is_same = |(key, at_ns): &(KeyIndex, u64)| {
            *key == op.key && (op.start_ns..=op.end_ns).contains(at_ns)
        };
        if found.iter().any(is_same) {
            continue;
        }
        let (at_ns, node, value) = (op.end_ns, op.node, u64::from(siblings));
        let (gauge, bound) = ("siblings_after_write".to_owned(), plan.settings.siblings_max.into());
        if most.get(&node).is_none_or(|known| known.value < value) {
            most.insert(node, Sample { at_ns, node, gauge, value, bound });
        }
    }
    most.into_values().collect()
}
