//! Starts what a plan's extras add to a run, and counts the rare kinds of cluster.

use std::sync::Arc;
use std::time::Duration;

use starling_world::{machine, task, time, trace};

use super::clients::probes;
use super::cluster::neighbor;
use super::cluster::{Cluster, add_machine};
use super::operator::{inspections, losses, stops};
use crate::events;
use crate::plan::ClusterPlan;

/// Starts the operators and the second cluster. The plan's times count from `start_ns`.
pub(super) fn start(cluster: &Arc<Cluster>, start_ns: u64) {
    let plan = &cluster.plan;
    count_rare_cluster(plan);
    if let Some(access) = plan.access {
        let (cluster, end_ns) = (Arc::clone(cluster), start_ns + plan.length.faults_ms * 1_000_000);
        machine::start(add_machine("prober", 1), move || probes::run(cluster, access, end_ns));
    }
    if !plan.stops.is_empty() {
        task::spawn(stops::run(Arc::clone(cluster), add_machine("stop operator", 2), start_ns));
    }
    let end_ns = start_ns + plan.length.faults_ms * 1_000_000;
    if let Some(every_ms) = plan.inspect_every_ms {
        let cluster = Arc::clone(cluster);
        let inspect = move || inspections::run(cluster, every_ms, end_ns);
        machine::start(add_machine("inspector", 1_000), inspect);
    }
    if let Some(start_ms) = losses::start_ms(plan) {
        let cluster = Arc::clone(cluster);
        // Its machine comes late, so that a later fault leaves the earlier run alone.
        task::spawn(async move {
            time::sleep(Duration::from_millis(start_ms)).await;
            machine::start(add_machine("loss operator", 1_003), move || losses::run(cluster));
        });
    }
    if let Some(planned) = plan.neighbor {
        let machines = [add_machine("neighbor seed", 1_001), add_machine("namesake", 1_002)];
        task::spawn(neighbor::run(Arc::clone(cluster), planned, machines, end_ns));
    }
}

fn count_rare_cluster(plan: &ClusterPlan) {
    let (owners, wan) = (plan.owners(), plan.links.across_datacenters);
    let inside =
        |at| owners.iter().filter(|node| plan.nodes[node.index()].datacenter == at).count();
    let kinds = [
        (events::ClusterLargeDatacenters.pack(), inside(1) > 3 && inside(2) > 3),
        (events::ClusterManyNodes.pack(), owners.len() > 10),
        (events::ClusterManyPartitions.pack(), plan.settings.partitions >= 1_024),
        (events::ClusterSlowWan.pack(), wan.is_some_and(|link| link.delay_min_us >= 125_000)),
    ];
    for (kind, _) in kinds.into_iter().filter(|(_, is_so)| *is_so) {
        trace::add(kind);
    }
}
