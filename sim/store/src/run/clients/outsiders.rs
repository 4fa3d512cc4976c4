//! Callers that nodes must refuse, in the plans with encrypted connections.
//!
//! After healing, the observer's machine calls node n1 as another node would: without the cluster's
//! secret, and with a certificate that belongs to another member.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use starling::domain::causality::NodeId;
use starling::domain::membership::{Effects, Machine, MemberInfo, Options};
use starling::rpc::identity::LocalInfo;
use starling::rpc::{self, Peers};
use starling::tls::Tls;
use starling_world::net::UdpSocket;
use starling_world::{machine, rng, time};

use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

use crate::run::cluster::{Cluster, RPC_PORT, address};
use crate::run::cluster::{encryption, node};

/// How long a caller waits to be let in.
const PATIENCE: Duration = Duration::from_secs(2);

/// The node that is called.
const CALLED: NodeNo = NodeNo(1);

/// The member that the caller says it is.
const CLAIMED: NodeNo = NodeNo(2);

/// Calls a node in all ways that it must refuse. Returns a sentence for each that it accepts.
pub(crate) async fn let_in(plan: &Arc<ClusterPlan>, cluster: &Cluster) -> Vec<String> {
    if !plan.settings.tls || plan.nodes.len() < 2 {
        return Vec::new();
    }
    // With another directory, the lack of the cluster id alone would get it refused.
    let Ok(folder) = cluster.node_id(CLAIMED).await else { return Vec::new() };
    let plan = Arc::clone(plan);
    let own = SocketAddr::new(machine::ip(cluster.observer()), RPC_PORT);
    cluster.observe(async move { accepted(&plan, own, folder).await }).await
}

async fn accepted(plan: &ClusterPlan, own: SocketAddr, folder: NodeId) -> Vec<String> {
    let mut accepted = Vec::new();
    if is_connected(plan, folder, None).await {
        accepted.push(format!("{CALLED} accepts a caller without encryption as {CLAIMED}"));
    }
    if is_connected(plan, folder, Some(encryption::certificate_of("outsider"))).await {
        accepted.push(format!("{CALLED} accepts the certificate of another member as {CLAIMED}'s"));
    }
    if is_gossip_answered(own).await {
        accepted.push(format!("{CALLED} answers gossip that was sealed without the secret"));
    }
    accepted
}

fn called() -> SocketAddr {
    SocketAddr::new(address(CALLED), RPC_PORT)
}

/// True if the node takes this caller for [`CLAIMED`].
async fn is_connected(plan: &ClusterPlan, folder: NodeId, tls: Option<Tls>) -> bool {
    let linearizable = plan.registers.iter().map(|_| super::registers::BUCKET.to_owned());
    let policies = node::config(plan, CLAIMED).policies();
    let policies = policies.with_linearizable(linearizable.collect()).digest();
    let local = LocalInfo::new(node::CLUSTER, &CLAIMED.to_string(), folder, 1 << 40);
    let local = local.with_policies(policies).with_tls(tls);
    let peers = Peers::start(&local, Vec::new(), rpc::Options::default());
    let peer = peers.connect(&CALLED.to_string(), &called().to_string());
    peer.wait_usable(time::now() + PATIENCE).await
}

/// True if the node answers a new member at the address `own` that has no secret.
async fn is_gossip_answered(own: SocketAddr) -> bool {
    let socket = UdpSocket::bind(own).await.expect("no other process of the machine has the port");
    let name: Arc<str> = "outsider".into();
    let rpc: Arc<str> = own.to_string().into();
    let info = MemberInfo {
        name,
        node: NodeId(1),
        generation: 1,
        process: 1,
        gossip: own,
        http: rpc.clone(),
        rpc,
        zone: "".into(),
        datacenter: "".into(),
        vnodes: 0,
        load: 0,
    };
    let options = Options { cluster: node::CLUSTER.to_owned(), ..Options::default() };
    let mut outsider = Machine::new(info, time::wall_clock_ms(), options, time::now());
    outsider.set_seeds(vec![called()]);
    let mut effects = Effects::default();
    outsider.tick(time::now(), &mut rng::fork("outsider"), &mut effects);
    for (to, datagram) in effects.datagrams {
        // A lost datagram tells nothing.
        socket.send_to(&datagram, to).await.ok();
    }
    let mut buffer = [0; 2048];
    time::timeout(PATIENCE, socket.recv_from(&mut buffer)).await.is_ok()
}
