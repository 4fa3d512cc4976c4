//! Runs another server than Starling: a [`System`], which has its own clients and its own oracle.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_world::{fs, machine, signal, time, trace};
use tokio::sync::{mpsc, oneshot};

use crate::dice::Dice;
use crate::history::Evidence;
use crate::machine::{ClientNo, NodeNo};
use crate::page::Asked;
use crate::plan::{Plan, Scenario};
use crate::system::{Done, Request, Server, System};

use super::cluster::{Cluster, HTTP_PORT, address};
use super::faults::Faults;
use super::nodes::{Abilities, Nodes, Site};
use super::{Driven, budget, client, lock};

/// The folder of a server on its own disk.
const FOLDER: &str = "/data";

/// The longest time of the last requests, together.
const LAST_MS: u64 = 20_000;

/// Makes the servers of a system.
struct Servers<S>(Arc<S>);

impl<S: System> Nodes for Servers<S> {
    fn boot(&self, site: Site) -> Pin<Box<dyn Future<Output = String> + Send>> {
        let system = Arc::clone(&self.0);
        Box::pin(async move {
            if let Err(error) = make_folder().await {
                return format!("it has no folder: {error}");
            }
            let servers = addresses(&site.plan);
            let server = Server { index: site.node.index(), servers, folder: FOLDER.into() };
            tokio::select! {
                biased;
                _ = signal::shutdown() => "it was asked to stop".to_owned(),
                ended = system.serve(server) => match ended {
                    Ok(()) => "it returned".to_owned(),
                    Err(error) => error.to_string(),
                },
            }
        })
    }

    fn abilities(&self) -> Abilities {
        Abilities::default()
    }
}

/// Makes the server's folder, so that it survives a loss of power.
async fn make_folder() -> io::Result<()> {
    fs::create_dir_all(Path::new(FOLDER)).await?;
    fs::sync_dir(Path::new("/")).await
}

fn addresses(plan: &Plan) -> Vec<SocketAddr> {
    let nodes = plan.node_numbers().into_iter();
    nodes.map(|node| SocketAddr::new(address(node), HTTP_PORT)).collect()
}

/// Drives a run of `plan`: servers, clients, faults, and the last requests.
pub(super) async fn drive<S: System>(plan: Arc<Scenario>, system: Arc<S>) -> Driven {
    let cluster = Cluster::build(&plan, Arc::new(Servers(Arc::clone(&system))));
    let faults = Arc::new(Faults::new(&plan, &cluster));
    let asking = Arc::new(Asking { plan, system, history: Mutex::default() });
    let plan = &asking.plan;
    let mut stuck = cluster.start_all().await;
    let start_ns = starling_world::now();
    if stuck.is_empty() {
        let scheduled = faults.schedule(start_ns);
        let clients = start_clients(&asking, &cluster, start_ns);
        time::sleep(Duration::from_millis(plan.length.faults_ms)).await;
        faults.end_all(scheduled);
        stuck = cluster.all_ready(budget::READY_MS).await;
        stuck.extend(client::join_all(clients, plan).await);
        if stuck.is_empty() {
            stuck.extend(ask_last(&asking, &cluster).await);
        }
    }
    let history = lock(&asking.history);
    let judged = asking.system.judge(&history);
    let asked = |done: &Done<S::Seen>| Asked {
        id: done.id,
        client: ClientNo(done.client),
        node: done.server,
        key: done.key.clone(),
        from_ns: done.from_ns,
        to_ns: done.to_ns,
        seen: format!("{:?}", done.seen),
    };
    Driven {
        evidence: Evidence { disturbances: faults.take_log(), ..Evidence::default() }.into(),
        stuck,
        wrong: judged.err().into_iter().collect(),
        asked: history.iter().map(asked).collect(),
        faults: faults.counts(),
        ..Driven::default()
    }
}

/// What all clients share.
struct Asking<S: System> {
    plan: Arc<Scenario>,
    system: Arc<S>,
    history: Mutex<Vec<Done<S::Seen>>>,
}

impl<S: System> Asking<S> {
    /// Does one request, from the machine that this is called on.
    async fn ask(&self, id: u32, client: ClientNo, first: NodeNo, key: &str, is_last: bool) {
        let mut servers = addresses(&self.plan);
        servers.rotate_left(first.index());
        let die = Dice::new(self.plan.seed).stream("ask", u64::from(is_last), u64::from(id));
        let key = key.to_owned();
        let request = Request { id, client: client.0, servers, key: key.clone(), die, is_last };
        let from_ns = starling_world::now();
        trace::emit("client_asked", u64::from(id), u64::from(first.0));
        let seen = self.system.ask(request).await;
        trace::emit("client_acked", u64::from(id), 0);
        let to_ns = starling_world::now();
        lock(&self.history).push(Done {
            id,
            client: client.0,
            server: first,
            key,
            from_ns,
            to_ns,
            seen,
        });
    }
}

/// Starts every client. Each does its requests one after the other until the faults end.
fn start_clients<S: System>(
    asking: &Arc<Asking<S>>,
    cluster: &Cluster,
    start_ns: u64,
) -> mpsc::UnboundedReceiver<ClientNo> {
    let (done, all_done) = mpsc::unbounded_channel();
    let end_ns = start_ns + asking.plan.length.faults_ms * 1_000_000;
    for client in asking.plan.client_numbers() {
        let (asking, done) = (Arc::clone(asking), done.clone());
        machine::start(cluster.client_machine(client), move || async move {
            for request in asking.plan.operations.iter().filter(|op| op.client == client) {
                let at_ns = start_ns + request.at_ms * 1_000_000;
                time::sleep(Duration::from_nanos(at_ns.saturating_sub(starling_world::now())))
                    .await;
                if starling_world::now() >= end_ns {
                    break;
                }
                asking.ask(request.id, client, request.node, &request.key, false).await;
            }
            // An error says that the harness has given up waiting.
            done.send(client).ok();
        });
    }
    all_done
}

/// Does a last request for each key. Returns a sentence if that takes too long.
async fn ask_last<S: System>(asking: &Arc<Asking<S>>, cluster: &Cluster) -> Option<String> {
    let (done, all_done) = oneshot::channel();
    let last = Arc::clone(asking);
    machine::start(cluster.observer(), move || async move {
        for (place, key) in last.plan.keys().iter().enumerate() {
            let node = NodeNo::at_index(place % last.plan.nodes.len());
            last.ask(place as u32, last.plan.observer(), node, key, true).await;
        }
        // An error says that the harness has given up waiting.
        done.send(()).ok();
    });
    let ended = time::timeout(Duration::from_millis(LAST_MS), all_done).await;
    ended.is_err().then(|| {
        let seconds = LAST_MS / 1_000;
        format!("after all faults, the last requests are not over within {seconds} s")
    })
}
