//! The gauges of the invariant `bounds`: those of nodes, and the siblings that clients heard of.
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

use crate::evidence::{History, KeyIndex, Outcome, Sample};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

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
