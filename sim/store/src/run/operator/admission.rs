//! The operator who goes on without the nodes of an outage, if others wait to be admitted:
//! `node/docs/recovery.md#admission`.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use starling_harness::run::start_on;
use starling_world::{time, trace};

use super::ring::{Changes, plan_and_commit};
use crate::events;
use crate::machine::NodeNo;
use crate::run::cluster::Cluster;
use crate::run::cluster::encryption::client;
use crate::run::evidence::exits::Process;

/// Stands for this operator among those of faults, which go by their places in the plan.
const PLACE: usize = usize::MAX;

/// Attempts at the command. One fails while a node is behind, or does not yet miss all others.
const ATTEMPTS: usize = 10;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Commits `--without` if a node of the `core` waits for its admission, and there is an outage.
/// True if it has tried that. The checks of the core find out if it was in vain.
pub(in crate::run) async fn admit_core(
    cluster: &Arc<Cluster>,
    core: &[NodeNo],
    mut changes: Option<&mut Changes>,
) -> bool {
    let plan = &cluster.plan;
    let without: Vec<NodeNo> = plan.outages.iter().map(|outage| outage.node).collect();
    if without.is_empty() {
        return false;
    }
    let waits = |node: &NodeNo| Process::latest(cluster.node_machine(*node)).awaits_admission();
    let mut has_tried = false;
    // Any node takes the command, whichever waits.
    for node in core.iter().cycle().take(ATTEMPTS) {
        if !core.iter().any(waits) {
            break;
        }
        has_tried = true;
        // The new era loses the ring changes that only the other nodes know.
        if let Some(changes) = changes.take()
            && changes.are_ahead_of(cluster, core).await
        {
            trace::add(events::RingChangeLeftBehind.pack());
            changes.start_over(cluster);
        }
        let mut client = client(plan, cluster.http_address(*node));
        let wish = json!({ "without": without });
        let commit = async move { plan_and_commit(&mut client, wish).await };
        if let Ok(Ok(_)) = start_on(cluster.operator_machine(PLACE), commit).await {
            trace::add(events::WentOnWithout { nodes: without.len() }.pack());
        }
        time::sleep(RETRY_AFTER).await;
    }
    has_tried
}
