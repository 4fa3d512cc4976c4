//! What the stories share: production nodes called n-1, n-2, …, and one key.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::Value;
use starling::client::{Client, Request};
use starling::config::{Access, Config, Member};
use starling::domain::key::Key;
use starling::node::Node;
use starling_harness::{ScriptResult, Server, Sim};
use starling_runtime::net::lookup_host;
use starling_runtime::time::{self, Duration};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

thread_local! {
/// The values of the key in each node's storage. All machines of a run share one thread.
static STORED: RefCell<BTreeMap<String, Vec<String>>> = RefCell::default();
}

/// Adds a cluster with N=3, R=2 and W=2.
pub(crate) fn cluster(sim: &mut Sim, nodes: usize) {
    sim.role("n", nodes, serve).ready_when(|index| check_ready(format!("n-{}", index + 1)));
    for mutant in starling_sim::mutants::all() {
        sim.mutant(mutant.name, mutant.about);
    }
}

async fn serve(server: Server) -> ScriptResult {
    let member = |n| Member::new(&format!("n-{n}"), format!("n-{n}:7001"), format!("n-{n}:8001"));
    let mut config = Config::new("story", &server.name, (1..=server.count).map(member).collect());
    (config.http, config.rpc) = ("0.0.0.0:8001".to_owned(), "0.0.0.0:7001".to_owned());
    config.data = server.folder;
    config.security.access = Access::None;
    config.ring.partitions = 16;
    config.storage.reserve_bytes = 0;
    let (node, key) = (Node::start(config).await?, Key::new("cart", "7")?);
    loop {
        if let Ok(values) = read_storage(&node, &key).await {
            STORED.with_borrow_mut(|all| all.insert(server.name.clone(), values));
        }
        time::sleep(SECOND / 10).await;
    }
}

/// Fails until a new node has compared its empty copy with those of the others.
async fn read_storage(node: &Node, key: &Key) -> ScriptResult<Vec<String>> {
    let mut values = Vec::new();
    if let Some(object) = node.storage().get(key).await? {
        for (_, json) in object.shown(time::wall_clock_ms()) {
            values.extend(json.map(|json| serde_json::from_slice::<String>(json)).transpose()?);
        }
    }
    values.sort();
    Ok(values)
}

/// A story begins when each node serves, and has verified its copies.
async fn check_ready(node: String) -> Result<(), String> {
    let body = send(&node, Request::get("/v1/cluster")).await.map_err(|error| error.to_string())?;
    let is_ready = body["ready"] == true && body["storage"]["unverified_partitions"] == 0;
    if is_ready { Ok(()) } else { Err(body.to_string()) }
}

/// The values that `node` stores. A read over HTTP would repair them, and so prove nothing.
pub(crate) fn stored(node: &str) -> Vec<String> {
    STORED.with_borrow(|all| all.get(node).cloned().unwrap_or_default())
}

/// Writes the key through `node`, which waits for `w` acks. Returns their counts.
pub(crate) async fn put(node: &str, value: &str, w: u8) -> ScriptResult<Value> {
    let request =
        Request::put(format!("/v1/kv/cart/7?w={w}&sloppy=true"), serde_json::to_vec(value)?);
    Ok(send(node, request).await?["acks"].take())
}

/// The names of the key's replicas, and then those of its fallbacks.
pub(crate) async fn preference_list() -> ScriptResult<Vec<Value>> {
    let body = send("n-1", Request::get("/v1/cluster/where/cart/7")).await?;
    let lists = [&body["home"], &body["fallbacks"]].into_iter().filter_map(Value::as_array);
    Ok(lists.flatten().map(|node| node["name"].clone()).collect())
}

/// The number of hints that `node` keeps for `owner`.
pub(crate) async fn hints(node: &str, owner: &str) -> ScriptResult<u64> {
    let body = send(node, Request::get("/v1/cluster/hints")).await?;
    Ok(entry(&body["owners"], "owner", owner)["count"].as_u64().unwrap_or(0))
}

/// What `node` believes of `member`, such as `up` or `down`.
pub(crate) async fn status(node: &str, member: &str) -> ScriptResult<Value> {
    let body = send(node, Request::get("/v1/cluster")).await?;
    Ok(entry(&body["members"], "name", member)["status"].clone())
}

fn entry<'a>(list: &'a Value, field: &str, name: &str) -> &'a Value {
    list.as_array().into_iter().flatten().find(|one| one[field] == name).unwrap_or(&Value::Null)
}

async fn send(node: &str, request: Request) -> ScriptResult<Value> {
    let address = lookup_host(&format!("{node}:8001")).await?[0];
    let response = Client::new(address).send(request, time::now() + 10 * SECOND).await?;
    match response.status {
        200 => Ok(serde_json::from_slice(&response.body)?),
        status => Err(format!("{node}: {status} {}", response.body.escape_ascii()).into()),
    }
}
