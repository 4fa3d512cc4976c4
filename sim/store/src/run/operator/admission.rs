//! The operator who goes on without the nodes of an outage, if others wait to be admitted:
//! `node/docs/recovery.md#admission`.

use std::time::Duration;

use serde_json::json;
use starling_harness::run::start_on;
use starling_world::{time, trace};

use super::ring::{Code, plan_and_commit};
use crate::events;
use crate::machine::NodeNo;
use crate::run::cluster::Cluster;
use crate::run::cluster::encryption::client;
use crate::run::evidence::exits::Process;

/// Stands for this operator among those of faults, which go by their places in the plan.
const PLACE: usize = usize::MAX;

/// Attempts at the command. One fails while a node is behind, or does not yet miss all others.
const ATTEMPTS: u32 = 10;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// What has become of the command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::run) enum Admitting {
    Needless,
    /// The checks of the core find out if that was in vain.
    Tried,
    /// It was refused, since all voters are outside the core.
    NoVoter,
}

/// Commits `--without` if a node of the `core` waits for its admission, and there is an outage.
pub(in crate::run) async fn admit_core(cluster: &Cluster, core: &[NodeNo]) -> Admitting {
    let plan = &cluster.plan;
    let without: Vec<NodeNo> = plan.outages.iter().map(|outage| outage.node).collect();
    if without.is_empty() {
        return Admitting::Needless;
    }
    let waits = |node: &&NodeNo| Process::latest(cluster.node_machine(**node)).awaits_admission();
    let mut admitting = Admitting::Needless;
    for _ in 0..ATTEMPTS {
        let Some(node) = core.iter().find(waits) else { break };
        let mut client = client(plan, cluster.http_address(*node));
        let wish = json!({ "without": without });
        let commit = async move { plan_and_commit(&mut client, wish).await };
        admitting = match start_on(cluster.operator_machine(PLACE), commit).await {
            Ok(Ok(_)) => {
                trace::add(events::WentOnWithout { nodes: without.len() }.pack());
                Admitting::Tried
            }
            Ok(Err(refusal)) if refusal.has(Code::NoVoterLeft) => Admitting::NoVoter,
            Ok(Err(_)) | Err(_) => Admitting::Tried,
        };
        time::sleep(RETRY_AFTER).await;
    }
    admitting
}
