//! A second cluster from the same files, as in another namespace. One of its two nodes restarts at
//! the address that its namesake has left. No client writes to it.

mod without_id;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use starling::config::{Advertise, Config, Replication};
use starling::domain::quorum::Level;
use starling::node::Node;
use starling_world::net::names;
use starling_world::process::MachineId;
use starling_world::{disk, machine, time, trace};

use self::without_id::Firewall;
use super::{Cluster, RPC_PORT, address};
use super::{encryption, node};
use crate::events;
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::plan::extras::Neighbor;

/// Tells its members from those of the plan.
const ZONE: &str = "neighbor";
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// It has run for this long when its node moves.
const AGE: Duration = Duration::from_secs(5);
/// An empty node hears only the other cluster for this long.
const SEED_AWAY: Duration = Duration::from_secs(3);
/// It runs for this long after the faults.
const STAYS: Duration = Duration::from_secs(10);

/// The configured id of the plan's own cluster. The manual demands one where the address of a seed
/// node may lead to another cluster.
pub(crate) fn configured_id(plan: &ClusterPlan) -> Option<&'static str> {
    let displaced = plan.neighbor?.node;
    let is_seed = plan.node_numbers().into_iter().any(|at| plan.seeds_of(at).contains(&displaced));
    is_seed.then_some("planned")
}

pub(crate) async fn run(
    cluster: Arc<Cluster>,
    Neighbor { node, wiped }: Neighbor,
    [seed, namesake]: [MachineId; 2],
    end_ns: u64,
) {
    let founders = [NodeNo(if node == NodeNo(1) { 2 } else { 1 }), node];
    let start = |machine: MachineId, name: NodeNo, firewall: Option<Arc<Firewall>>| {
        let own = config(&cluster.plan, name, founders, [machine, seed].map(machine::ip));
        machine::mute(machine);
        names::expose(machine);
        machine::start(machine, move || serve(own, firewall));
    };
    start(seed, founders[0], None);
    start(namesake, node, None);
    time::sleep(AGE).await;
    let mut has_moved = false;
    while starling_world::now() < end_ns {
        if !has_moved && machine::ip(cluster.node_machine(node)) != address(node) {
            has_moved = true;
            machine::kill_process(namesake);
            if wiped {
                disk::wipe(namesake);
                machine::kill_process(seed);
            }
            names::move_to(namesake, address(node));
            trace::add(events::NeighborArrived { node }.pack());
            let nodes = cluster.plan.node_numbers().into_iter().map(|at| cluster.node_machine(at));
            let firewall = wiped.then(|| Firewall::install(nodes.collect(), namesake));
            start(namesake, node, firewall.clone());
            if let Some(firewall) = firewall {
                for _ in 0..SEED_AWAY.as_millis() / LOOK_EVERY.as_millis() {
                    time::sleep(LOOK_EVERY).await;
                    firewall.count();
                }
                start(seed, founders[0], None);
            }
        }
        time::sleep(LOOK_EVERY).await;
    }
    time::sleep(STAYS).await;
    machine::kill_process(seed);
    machine::kill_process(namesake);
}

fn config(
    plan: &ClusterPlan,
    name: NodeNo,
    founders: [NodeNo; 2],
    [own, seed]: [IpAddr; 2],
) -> Config {
    let at = |ip, port| SocketAddr::new(ip, port).to_string();
    let (rpc, http) = (at(own, RPC_PORT), at(own, super::HTTP_PORT));
    Config {
        node: name.to_string(),
        members: Vec::new(),
        founders: founders.map(|founder| founder.to_string()).into(),
        seeds: vec![at(seed, RPC_PORT)],
        advertise: Advertise { rpc: rpc.clone(), http: http.clone() },
        rpc,
        http,
        zone: ZONE.to_owned(),
        vnodes: plan.settings.vnodes,
        replication: Replication { n: 2, r: Level::One, w: Level::One, sloppy: true },
        ..node::config(plan, NodeNo(1))
    }
}

/// Runs one of its nodes until that shows a contact with the other cluster.
async fn serve(config: Config, mut firewall: Option<Arc<Firewall>>) {
    if !config.secret_file.as_os_str().is_empty() {
        encryption::write_secret().await.expect("its disk has no faults");
    }
    let Ok(node) = Node::start(config).await else {
        return trace::add(events::NeighborStopped.pack());
    };
    while time::timeout(LOOK_EVERY, node.must_stop()).await.is_err() {
        if let Some(firewall) = firewall.take_if(|_| node.app().gossip.cluster_id().is_some()) {
            firewall.lift();
        }
        let known = node.app().gossip.members();
        let members = known.iter().filter(|member| *member.info.zone != *ZONE).count();
        let keys = node.storage().stats().keys;
        if members > 0 || keys > 0 {
            return trace::add(events::NeighborMixed { members, keys }.pack());
        }
    }
    trace::add(events::NeighborStopped.pack());
}
