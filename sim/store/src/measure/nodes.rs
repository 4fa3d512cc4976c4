//! What the measurements of whole nodes share. They have no plan, and no faults.

use std::net::SocketAddr;

use starling::client::Client;
use starling::config::{Advertise, Config};
use starling::node::Node;
use starling_world::process::MachineId;
use starling_world::trace::Keep;
use starling_world::{machine, signal};

use crate::machine::NodeNo;
use crate::run::cluster::{HTTP_PORT, RPC_PORT, address};
use crate::run::{WALL_START_MS, default_config};

/// The seed nodes are the first ones.
const SEED_NODES: u32 = 3;

/// The world of a measurement whose trace keeps these `kinds` of event.
pub(super) fn world(seed: u64, kinds: &'static [&'static str]) -> starling_world::Config {
    starling_world::Config { seed, wall_start_ms: WALL_START_MS, keep_trace: Keep::Kinds(kinds) }
}

/// Adds the machines of so many nodes. Each has the number of its node.
pub(super) fn add_machines(count: u32) -> Vec<MachineId> {
    (1..=count).map(NodeNo).map(|node| machine::add(&node.to_string(), address(node))).collect()
}

pub(super) fn at(node: u32, port: u16) -> SocketAddr {
    SocketAddr::new(address(NodeNo(node)), port)
}

pub(super) fn client(node: u32) -> Client {
    Client::new(at(node, HTTP_PORT))
}

/// `config` for a simulated disk, which is kept in memory.
pub(super) fn on_disk(mut config: Config) -> Config {
    config.data = "/data".into();
    config.storage.reserve_bytes = 0;
    config
}

/// The configuration of a node in a cluster whose first `owners` found the ring. The others are
/// proxies.
pub(super) fn founded(cluster: &str, node: u32, owners: u32) -> Config {
    let mut config = on_disk(default_config(cluster, NodeNo(node), Vec::new()));
    config.http = at(node, HTTP_PORT).to_string();
    config.rpc = at(node, RPC_PORT).to_string();
    config.advertise = Advertise { rpc: config.rpc.clone(), http: config.http.clone() };
    config.seeds = (1..=SEED_NODES).map(|seed| at(seed, RPC_PORT).to_string()).collect();
    config.founders = (1..=owners).map(|owner| NodeNo(owner).to_string()).collect();
    if node > owners {
        config.vnodes = 0;
    }
    config
}

/// Runs a node until it is asked to stop. It does not leave the cluster then.
pub(super) async fn serve(config: Config, when_ready: impl FnOnce()) -> Node {
    let name = config.node.clone();
    let node = Node::start(config).await;
    let node = node.unwrap_or_else(|error| panic!("{name} cannot start: {error}"));
    when_ready();
    // Signals cannot fail in the simulated world.
    signal::shutdown().await.ok();
    node
}
