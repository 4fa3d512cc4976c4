//! A cluster of listed members on loopback, in this process.

use std::net::SocketAddr;
use std::time::Duration;

use starling::client::{Client, Request, Response};
use starling::config::{Config, Member};
use starling::domain::membership::Health;
use starling::node::Node;
use starling::runtime::{task, time};

use super::ports;
use super::wait::until;

/// Timeout of a request. On a busy machine, one sync can take seconds.
pub(crate) const REQUEST_MS: u64 = 60_000;

/// Running nodes. Their data is removed when this is dropped.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) addresses: Vec<SocketAddr>,
    _folder: tempfile::TempDir,
}

impl Cluster {
    /// Starts `count` nodes. Waits until all are connected and none has unverified data.
    pub(crate) async fn start(count: usize, adjust: impl Fn(&mut Config)) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let addresses: Vec<(SocketAddr, SocketAddr)> =
            (0..count).map(|_| (ports::free(), ports::free())).collect();
        let member = |(at, (rpc, http)): (usize, &(SocketAddr, SocketAddr))| {
            Member::new(&format!("n{}", at + 1), rpc.to_string(), http.to_string())
        };
        let members: Vec<Member> = addresses.iter().enumerate().map(member).collect();
        let mut starts = Vec::new();
        for (at, (rpc, http)) in addresses.iter().enumerate() {
            let mut config = Config::new("test", &format!("n{}", at + 1), members.clone());
            config.data = folder.path().join(format!("n{}", at + 1));
            config.http = http.to_string();
            config.rpc = rpc.to_string();
            config.ring.partitions = 64;
            config.gossip.interval_ms = 100;
            config.timeouts.request_ms = REQUEST_MS;
            // Neither a busy machine nor a test that waits may reach these.
            config.timeouts.header_read_ms = 600_000;
            config.timeouts.body_read_ms = 600_000;
            config.timeouts.idle_ms = 600_000;
            adjust(&mut config);
            starts.push(Node::start(config));
        }
        // The first ring needs all of them.
        let nodes = futures_util::future::try_join_all(starts).await.unwrap();
        let addresses = addresses.iter().map(|(_, http)| *http).collect();
        let cluster = Self { nodes, addresses, _folder: folder };
        cluster.wait_until_ready().await;
        cluster
    }

    async fn wait_until_ready(&self) {
        let all_up = |node: &Node| {
            let app = node.app();
            let members = app.gossip.members();
            if members.len() < self.nodes.len() || members.iter().any(|m| m.health != Health::Up) {
                return false;
            }
            let view = app.coordinator.cluster().view();
            let members = 0..view.ring().members().len();
            members
                .map(|at| starling::domain::ring::NodeIndex(at as u16))
                .all(|at| view.peer(at).is_none_or(starling::rpc::Peer::is_usable))
        };
        for node in &self.nodes {
            until("all members are up and all data is verified", async || {
                let is_connected = all_up(node);
                let is_verified = node.app().anti_entropy.is_ready();
                if is_connected && is_verified {
                    Ok(())
                } else {
                    Err(format!("connected: {is_connected}, verified: {is_verified}"))
                }
            })
            .await;
        }
    }

    /// Sends a request to node `at`, on a new connection.
    pub(crate) async fn send(&self, at: usize, request: Request) -> Response {
        let deadline = time::now() + Duration::from_millis(REQUEST_MS * 2);
        Client::new(self.addresses[at]).send(request, deadline).await.unwrap()
    }

    /// Stops every node gracefully.
    pub(crate) async fn stop(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}

/// Runs a test on a runtime of one thread.
pub(crate) fn run(main: impl Future<Output = ()>) {
    task::block_on(1, main).unwrap();
}

/// The body as text.
pub(crate) fn text(response: &Response) -> &str {
    std::str::from_utf8(&response.body).unwrap()
}

/// The body as JSON.
pub(crate) fn json(response: &Response) -> serde_json::Value {
    serde_json::from_slice(&response.body).unwrap()
}
