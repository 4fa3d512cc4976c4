//! An operator who asks `may-stop`, and stops the node at once if the response is yes.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use starling::client::Request;
use starling_harness::run::sleep_until;
use starling_world::process::MachineId;
use starling_world::{machine, task, time, trace};
use tokio::sync::oneshot;

use crate::events;
use crate::evidence::{Disturbance, Effect};
use crate::plan::extras::Stop;
use crate::run::cluster::encryption::client;
use crate::run::cluster::{Cluster, Death};

/// The timeout of a `may-stop` request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Does the stops of the plan from the machine `operator`. They end with the faults.
pub(crate) async fn run(cluster: Arc<Cluster>, operator: MachineId, plan_start_ns: u64) {
    let faults_ms = cluster.plan.length.faults_ms;
    let time_of = |ms: u64| plan_start_ns + ms * 1_000_000;
    for stop in cluster.plan.stops.iter().copied().filter(|stop| stop.at_ms < faults_ms) {
        sleep_until(time_of(stop.at_ms)).await;
        trace::add(events::MayStopRequest { node: stop.node, asked: stop.asked }.pack());
        let Some(may_stop) = ask(&cluster, operator, stop).await else { continue };
        let start_ns = starling_world::now();
        let end_ns = time_of(faults_ms).min(start_ns + stop.for_ms.min(faults_ms) * 1_000_000);
        if !may_stop {
            trace::add(events::MayStopNo { node: stop.node }.pack());
        } else if start_ns < end_ns {
            trace::add(events::MayStopYes { node: stop.node, back_ns: end_ns }.pack());
            cluster.hold_down(stop.node, Death::Stop);
            let cluster = Arc::clone(&cluster);
            task::spawn(async move {
                sleep_until(end_ns).await;
                cluster.release(stop.node);
                let (fault, end_ns) = (Effect::Down.on(stop.node), starling_world::now());
                cluster.log(Disturbance { fault, start_ns, end_ns });
            });
        }
    }
}

/// Sends the request. An error status counts as no; `None`: there was no response.
async fn ask(cluster: &Cluster, operator: MachineId, stop: Stop) -> Option<bool> {
    let mut client = client(&cluster.plan, cluster.http_address(stop.asked));
    let request = Request::get(format!("/v1/cluster/may-stop/{}", stop.node));
    let (tell, told) = oneshot::channel();
    machine::kill_process(operator);
    machine::start(operator, move || async move {
        // An error says that the run is over.
        tell.send(client.send(request, time::now() + TIMEOUT).await).ok();
    });
    let response = told.await.ok()?.ok()?;
    Some(serde_json::from_slice::<Value>(&response.body).is_ok_and(|body| body["may_stop"] == true))
}
