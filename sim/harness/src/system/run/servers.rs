//! Starts the programs of roles on their machines, and probes them.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use starling_world::net::TcpStream;
use starling_world::net::divert::{self, Mark};
use starling_world::net::names;
use starling_world::process::MachineId;
use starling_world::time::Instant;
use starling_world::{fs, machine, signal, task, time};

use super::Shared;
use crate::machine::NodeNo;
use crate::report::Finding;
use crate::run::decode::Detector;
use crate::run::{BoxFuture, Cluster, Probe, Servers, address};
use crate::sync::lock;
use crate::system::describe::role::Asking;
use crate::system::describe::role::{FileSystem, Server};

/// The folder of a server on its own disk.
const FOLDER: &str = "/data";

/// Gives the nodes their names and disks.
pub(super) fn equip(shared: &Shared, cluster: &Cluster) {
    starling_world::fence::raise();
    for (node, planned) in (1..).map(NodeNo).zip(&shared.plan().nodes) {
        for name in [&planned.role].into_iter().chain(&shared.role(node).aliases) {
            machine::add_alias(cluster.node_machine(node), name);
        }
        planned.disk.inspect(|kind| format(cluster.node_machine(node), *kind));
    }
    shared.start.iter().for_each(|start| start.install(cluster));
    publish_ports(shared, cluster);
    serve_fronts(shared, cluster);
}

fn publish_ports(shared: &Shared, cluster: &Cluster) {
    let clients = cluster.stage().client_numbers().into_iter();
    for client in clients.map(|one| cluster.client_machine(one)).chain([cluster.observer()]) {
        for node in cluster.stage().node_numbers() {
            for (port, own) in &shared.role(node).published {
                names::publish(client, *port, (cluster.node_machine(node), *own));
            }
        }
    }
}

/// Each task changes the schedule, so a run without fronts gets none.
fn serve_fronts(shared: &Shared, cluster: &Cluster) {
    let mut fronts = Vec::new();
    for node in cluster.stage().node_numbers() {
        for front in &shared.role(node).fronts {
            divert::add_front(cluster.node_machine(node), front.port, Mark(fronts.len()));
            fronts.push(front.clone());
        }
    }
    if !fronts.is_empty() {
        task::spawn(async move {
            loop {
                let route = divert::next_at_front().await;
                task::spawn((fronts[route.mark.0].serve)(route));
            }
        });
    }
}

impl Servers for Shared {
    fn process(&self, node: NodeNo) -> BoxFuture<'static, String> {
        let (role, index) = (self.role(node).clone(), self.plan().index_in_role(node.index()));
        let mut server = Server {
            name: format!("{}-{}", role.name, index + 1),
            index,
            count: self.plan().count(&role.name),
            ip: self.address(address(node)),
            folder: FOLDER.into(),
            is_upgraded: lock(&self.deploys).upgraded.contains(&node),
            timer_slack: Duration::from_micros(self.plan().timer_slack_us.into()),
        };
        let start = self.start.clone();
        Box::pin(async move {
            // A fault may have moved it.
            server.ip = starling_world::net::names::own_address();
            if let Some(start) = start {
                start.recall().await;
            }
            if role.has_folder
                && let Err(error) = make_folder().await
            {
                return format!("it has no folder: {error}");
            }
            tokio::select! {
                biased;
                _ = signal::shutdown(), if !role.stops_itself => "it was asked to stop".to_owned(),
                why = (role.main)(server) => why,
            }
        })
    }

    /// Loopback addresses, so that a packet that did escape would stay on this machine.
    fn address(&self, usual: IpAddr) -> IpAddr {
        let IpAddr::V4(usual) = usual else { return usual };
        let [_, network, high, low] = usual.octets();
        IpAddr::from([127, network + 1, high, low])
    }

    fn ready_within(&self) -> Duration {
        self.ready_within
    }

    fn detector(&self) -> Option<Detector> {
        self.detector
    }

    fn diagnose(&self, node: NodeNo, finding: &mut Finding) {
        if let Some(add) = &self.role(node).diagnosis {
            add(self.plan().index_in_role(node.index()), finding);
        }
    }

    fn is_repeatable(&self, node: NodeNo, request: &str) -> bool {
        self.role(node).is_repeatable(request)
    }

    fn on_host_of(&self, node: NodeNo) -> Vec<NodeNo> {
        // The others may be spared in their first start.
        let host = self.role(node).host.filter(|_| self.has_started.load(Relaxed));
        let all = (1..=self.plan().nodes.len() as u32).map(NodeNo);
        all.filter(|other| *other != node && host.is_some() && self.role(*other).host == host)
            .collect()
    }

    fn probe(&self, node: NodeNo) -> Box<dyn Probe> {
        if let Some(probe) = self.role(node).probe.clone() {
            let index = self.plan().index_in_role(node.index());
            return Box::new(Own(move || probe(index)));
        }
        let ip = self.address(address(node));
        Box::new(Listening(self.role(node).port.map(|port| SocketAddr::new(ip, port))))
    }
}

fn format(machine: MachineId, kind: FileSystem) {
    use starling_world::disk::{self, FileSystem as Rules};
    let rules = match kind {
        FileSystem::Ext4 => Rules::Ext4,
        FileSystem::Xfs => Rules::Xfs,
        FileSystem::Posix => Rules::Posix,
        FileSystem::Lossless => Rules::Lossless,
    };
    disk::edit(machine, |disk| disk.format(rules));
}

/// Makes the server's folder, so that it survives a loss of power.
async fn make_folder() -> std::io::Result<()> {
    fs::create_dir_all(Path::new(FOLDER)).await?;
    fs::sync_dir(Path::new("/")).await
}

/// A role's own probe, which has its own time limit.
struct Own<F>(F);

impl<F: Fn() -> Asking + Send> Probe for Own<F> {
    fn check(&mut self, _deadline: Instant) -> BoxFuture<'_, Result<(), String>> {
        (self.0)()
    }
}

/// Connects to the port of a node, if it has one.
struct Listening(Option<SocketAddr>);

impl Probe for Listening {
    fn check(&mut self, deadline: Instant) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let Some(address) = self.0 else { return Ok(()) };
            match time::timeout_at(deadline, TcpStream::connect(address)).await {
                Ok(Ok(_accepted)) => Ok(()),
                Ok(Err(error)) => Err(format!("no connection to {address}: {error}")),
                Err(_) => Err(format!("no connection to {address} within a second")),
            }
        })
    }
}
