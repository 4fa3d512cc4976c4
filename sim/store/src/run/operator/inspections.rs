//! An operator who asks for the status and for `may-stop` during the faults, and stops no node.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use starling::client::Request;
use starling_world::{time, trace};

use crate::dice::Dice;
use crate::events;
use crate::machine::NodeNo;
use crate::run::cluster::Cluster;
use crate::run::cluster::encryption::client;

const TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn run(cluster: Arc<Cluster>, every_ms: u64, end_ns: u64) {
    let plan = &cluster.plan;
    let mut rng = Dice::new(plan.seed).stream("inspector", 0, 0);
    while starling_world::now() < end_ns {
        let (asked, node) = (rng.pick(&plan.node_numbers()), rng.pick(&plan.owners()));
        trace::add(events::InspectionBegun { asked }.pack());
        if rng.chance(50) {
            if let Some(body) = ask(&cluster, asked, "/v1/cluster/overview").await {
                let is_well = body["findings"] == json!([]);
                trace::add(events::StatusInspected { is_well }.pack());
            }
        } else if let Some(body) =
            ask(&cluster, asked, &format!("/v1/cluster/may-stop/{node}")).await
        {
            trace::add(events::StopInspected { node, may_stop: body["may_stop"] == true }.pack());
        }
        time::sleep(Duration::from_millis(every_ms)).await;
    }
}

async fn ask(cluster: &Cluster, node: NodeNo, path: &str) -> Option<Value> {
    let mut client = client(&cluster.plan, cluster.http_address(node));
    let response = client.send(Request::get(path), time::now() + TIMEOUT).await.ok()?;
    serde_json::from_slice(&response.body).ok()
}
