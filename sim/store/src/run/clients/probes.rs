//! A client that tries good and bad access tokens on the nodes while the faults go on.
//!
//! Its writes have a malformed context. A node checks rights first, so a write that is allowed gets
//! status 400 and changes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use serde_json::{Value, json};
use starling::client::{Request, Response, bearer, bucket_target, kv_target};
use starling_world::{time, trace};

use crate::dice::Dice;
use crate::events;
use crate::evidence::operator::{Purpose, Token};
use crate::plan::access::Access;
use crate::run::cluster::Cluster;
use crate::run::cluster::credentials::{BUCKET, PREFIX, issue};
use crate::run::cluster::encryption::anonymous_client;

/// The pause between two probes.
const PAUSE: Duration = Duration::from_millis(150);
/// The timeout of a probe.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Tokens that become invalid. Each also has a connection of its own, on which its node caches it.
const CACHED: [Token; 3] = [Token::Expiring, Token::Revocable, Token::OfFirstSecret];
/// Of so many probes, one goes over each of those connections.
const ROUND: usize = 12;

/// Sends probes until `end_ns`.
pub(crate) async fn run(cluster: Arc<Cluster>, access: Access, end_ns: u64) {
    let mut die = Dice::new(cluster.plan.seed).stream("probes", 0, 0);
    let nodes = cluster.plan.node_numbers();
    let caching = die.pick(&nodes);
    let mut connections = BTreeMap::new();
    for turn in (0..ROUND).cycle().take_while(|_| starling_world::now() < end_ns) {
        let cached = CACHED.get(turn).copied();
        let any = (die.pick(&nodes), die.pick(&Token::ALL));
        let (node, token) = cached.map_or(any, |token| (caching, token));
        let purpose = die.pick(&Purpose::ALL);
        let mut client = connections
            .remove(&(node, cached))
            .unwrap_or_else(|| anonymous_client(&cluster.plan, cluster.http_address(node)))
            .with_authorization(issue(access, token).and_then(|text| bearer(&text).ok()));
        trace::add(events::AccessProbe { token: token as usize, purpose: purpose as usize }.pack());
        let response = client.send(request(purpose), time::now() + TIMEOUT).await;
        if let Some(status) = response.ok().as_ref().and_then(status) {
            trace::add(events::AccessResponse { node, status }.pack());
        }
        connections.insert((node, cached), client);
        time::sleep(PAUSE).await;
    }
}

fn request(purpose: Purpose) -> Request {
    const OUTSIDE: &str = "{out}";
    let read = |key| Request::get(kv_target(BUCKET, key, &[]));
    let list = |prefix| Request::get(bucket_target(BUCKET, &[("prefix", prefix)]));
    let batch = |key: &str| Request {
        body: json!({"ops": [{"get": {"bucket": BUCKET, "key": key}}]}).to_string().into(),
        ..Request::new(Method::POST, "/v1/batch")
    };
    let write = |method, bucket| {
        Request::new(method, kv_target(bucket, PREFIX, &[])).with_context(Some("!".to_owned()))
    };
    match purpose {
        Purpose::ReadInPrefix => read(PREFIX),
        Purpose::ReadOutsidePrefix => read(OUTSIDE),
        Purpose::ListInPrefix => list(PREFIX),
        Purpose::ListOutsidePrefix => list(OUTSIDE),
        Purpose::BatchInPrefix => batch(PREFIX),
        Purpose::BatchOutsidePrefix => batch(OUTSIDE),
        Purpose::PutInPrefix => write(Method::PUT, BUCKET),
        Purpose::DeleteInPrefix => write(Method::DELETE, BUCKET),
        Purpose::PutInOtherBucket => write(Method::PUT, "probed2"),
        Purpose::Status => Request::get("/v1/cluster/hints"),
        Purpose::Settings => Request::get("/debug/settings"),
    }
}

/// The status that shows what access control decided; `None`: the node is starting or stopping.
fn status(response: &Response) -> Option<u64> {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let is_ready = !body["type"].as_str().is_some_and(|kind| kind.contains("not-ready"));
    is_ready.then(|| body["results"][0]["status"].as_u64().unwrap_or(response.status.into()))
}
