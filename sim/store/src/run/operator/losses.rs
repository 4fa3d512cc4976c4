//! An operator who accepts what damage has taken from a last copy. Its keys fail until then.

use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use starling::client::Request;
use starling_world::{time, trace};

use crate::events;
use crate::plan::{At, ClusterPlan, RingChange, StoreFault};
use crate::run::cluster::Cluster;
use crate::run::cluster::encryption::client;

/// The time from the first damage until the operator acts. Clients meet the loss meanwhile.
const DELAY_MS: u64 = 5_000;

/// The pause between two rounds, and the timeout of a request. A node may find its damage late.
const ROUND: Duration = Duration::from_secs(1);

/// When the operator begins, in the plan's time. `None`: the plan damages no last copy.
pub(crate) fn start_ms(plan: &ClusterPlan) -> Option<u64> {
    let leaves_one = |change: &RingChange| {
        change.copies == Some(1) || !change.remove.is_empty() || !change.lost.is_empty()
    };
    if plan.settings.replicas > 1 && !plan.changes.iter().any(leaves_one) {
        return None;
    }
    let damages = plan.faults.iter().filter(|fault| {
        matches!(
            fault.what,
            StoreFault::DamagedTable { .. }
                | StoreFault::DamagedFile { .. }
                | StoreFault::ClusterRestore { .. }
        )
    });
    let times_ms = damages.map(|fault| match fault.at {
        At::Ms(ms) => ms,
        At::On(_) => 0,
    });
    Some(times_ms.min()? + DELAY_MS)
}

/// Acknowledges the quarantine of each node, until the run ends.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    trace::add(events::LossesAccepted.pack());
    loop {
        for node in cluster.plan.node_numbers() {
            let request = Request::new(Method::POST, "/v1/admin/quarantine/acknowledge");
            let mut client = client(&cluster.plan, cluster.http_address(node));
            // A node that misses it gets the next round.
            client.send(request, time::now() + ROUND).await.ok();
        }
        time::sleep(ROUND).await;
    }
}
