//! A cluster that is founded: each node knows only the founders' names and some seeds.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::Duration;

use starling::client::{Client, ClientError, Request, Response};
use starling::config::Config;
use starling::domain::access::secret::Secret;
use starling::node::{Node, StartError};
use starling::runtime::task::{self, JoinHandle};
use starling::runtime::{rng, time};

use super::cluster::{REQUEST_MS, json, text};
use super::ports;
use super::wait::until;

/// Nodes by name. Their data is removed when this is dropped.
pub(crate) struct Founded {
    folder: tempfile::TempDir,
    /// rpc and HTTP address of each node, running or not.
    pub(crate) addresses: BTreeMap<String, (SocketAddr, SocketAddr)>,
    pub(crate) founders: Vec<String>,
    pub(crate) nodes: BTreeMap<String, Node>,
    adjust: fn(&mut Config),
}

impl Founded {
    /// Starts no node yet. `others` are proxies.
    pub(crate) fn new(founders: &[&str], others: &[&str], adjust: fn(&mut Config)) -> Self {
        let names = founders.iter().chain(others);
        let addresses =
            names.map(|name| ((*name).to_owned(), (ports::free(), ports::free()))).collect();
        let founders = founders.iter().map(|name| (*name).to_owned()).collect();
        let folder = tempfile::tempdir().unwrap();
        Self { folder, addresses, founders, nodes: BTreeMap::new(), adjust }
    }

    /// Configuration of a node.
    pub(crate) fn config(&self, name: &str) -> Config {
        let (rpc, http) = self.addresses[name];
        let mut config = Config::new("test", name, Vec::new());
        config.data = self.folder.path().join(name);
        config.rpc = rpc.to_string();
        config.http = http.to_string();
        config.advertise.rpc = rpc.to_string();
        config.advertise.http = http.to_string();
        config.founders.clone_from(&self.founders);
        config.seeds = self.founders.iter().map(|f| self.addresses[f].0.to_string()).collect();
        config.vnodes = if self.founders.iter().any(|f| f == name) { 64 } else { 0 };
        config.ring.partitions = 64;
        config.gossip.interval_ms = 100;
        config.timeouts.request_ms = REQUEST_MS;
        (self.adjust)(&mut config);
        config
    }

    /// Starts nodes together, since founders wait for each other. Waits until all see each other as
    /// up and are ready.
    pub(crate) async fn start(&mut self, names: &[&str]) {
        let starting: Vec<(&str, JoinHandle<Result<Node, StartError>>)> =
            names.iter().map(|name| (*name, task::spawn(Node::start(self.config(name))))).collect();
        for (name, started) in starting {
            let node = started.await.unwrap().unwrap();
            self.nodes.insert(name.to_owned(), node);
        }
        let count = self.nodes.len();
        for name in self.nodes.keys() {
            self.until(name, "/v1/cluster", |view| up(view) == count).await;
        }
        for name in names {
            until("a node is ready", async || {
                let answer = self.send(name, Request::get("/health/ready")).await;
                if answer.status == 200 { Ok(()) } else { Err(text(&answer).to_owned()) }
            })
            .await;
        }
    }

    /// Data folder of a node.
    pub(crate) fn data(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) async fn stop(&mut self, name: &str) {
        self.nodes.remove(name).unwrap().stop().await;
    }

    pub(crate) async fn stop_all(mut self) {
        while let Some((_, node)) = self.nodes.pop_first() {
            node.stop().await;
        }
    }

    pub(crate) async fn try_send(
        &self,
        name: &str,
        request: Request,
    ) -> Result<Response, ClientError> {
        let deadline = time::now() + Duration::from_millis(REQUEST_MS * 2);
        Client::new(self.addresses[name].1).send(request, deadline).await
    }

    pub(crate) async fn send(&self, name: &str, request: Request) -> Response {
        self.try_send(name, request).await.unwrap()
    }

    /// Waits until the JSON at `path` of a node fulfils `holds`.
    pub(crate) async fn until(
        &self,
        name: &str,
        path: &str,
        holds: impl Fn(&serde_json::Value) -> bool,
    ) {
        until(&format!("{path} at {name}"), async || {
            let answer = self.send(name, Request::get(path)).await;
            let is_fulfilled = answer.status == 200 && holds(&json(&answer));
            if is_fulfilled { Ok(()) } else { Err(text(&answer).to_owned()) }
        })
        .await;
    }

    /// Names of the home replicas and of the fallbacks of a key.
    pub(crate) async fn homes(&self, path: &str) -> (Vec<String>, Vec<String>) {
        let any = self.nodes.keys().next().unwrap();
        let answer = self.send(any, Request::get(format!("/v1/cluster/where/{path}"))).await;
        let names = |field: &str| {
            let list = json(&answer)[field].as_array().unwrap().clone();
            list.iter().map(|node| node["name"].as_str().unwrap().to_owned()).collect()
        };
        (names("home"), names("fallbacks"))
    }
}

/// Gives a node the secret called `name`. Nodes of one cluster share it.
pub(crate) fn set_secret(config: &mut Config, name: &str) {
    config.secret_file = config.data.with_file_name(name);
    if config.security.access == starling::config::Access::Auto {
        config.security.access = starling::config::Access::None;
    }
    let mut options = std::fs::OpenOptions::new();
    // It exists if another node of the cluster has it already.
    if let Ok(mut file) = options.write(true).create_new(true).mode(0o600).open(&config.secret_file)
    {
        let secret = Secret::random(&mut rng::fork("secret"));
        file.write_all(secret.to_text().as_bytes()).unwrap();
    }
}

/// Number of members that are up, in the answer of `/v1/cluster`.
fn up(view: &serde_json::Value) -> usize {
    let members = view["members"].as_array().map_or(&[][..], Vec::as_slice);
    members.iter().filter(|member| member["status"] == "up").count()
}
