//! The clients of a run under load. Each waits for a response before it sends its next request, so
//! slow responses lower its rate.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand_chacha::rand_core::Rng;
use starling::client::{Client, Request, Response, kv_target};
use starling_world::time;

use super::lock;
use super::nodes::{BUCKET, REQUEST_TIMEOUT, client_of};
use crate::dice::Die;
use crate::machine::NodeNo;
use crate::plan::load::Load;

/// The outcomes of requests.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RequestTally {
    pub(super) succeeded: u64,
    pub(super) failed: u64,
}

/// What the clients share with the harness.
pub(super) struct Traffic {
    pub(super) load: Load,
    /// By the node that got the requests.
    pub(super) tallies: BTreeMap<NodeNo, RequestTally>,
}

pub(super) struct LoadClient {
    node: NodeNo,
    http: Client,
    die: Die,
    traffic: Arc<Mutex<Traffic>>,
}

impl LoadClient {
    pub(super) fn new(node: NodeNo, die: Die, traffic: Arc<Mutex<Traffic>>) -> Self {
        Self { node, http: client_of(node), die, traffic }
    }

    /// Sends requests until the run ends.
    pub(super) async fn run(mut self) {
        let mut rng = self.die.clone().into_rng();
        loop {
            let load = lock(&self.traffic).load;
            let key = format!("{:016x}", rng.next_u64());
            let (w, ttl) = (load.w.to_string(), load.ttl_s.to_string());
            let is_deleted = self.die.chance(load.deleted_percent);
            let mut parameters = vec![("w", w.as_str())];
            if !is_deleted {
                parameters.push(("ttl", &ttl));
            }
            let target = kv_target(BUCKET, &key, &parameters);
            let value = random_string(&mut rng, load.value_bytes as usize);
            let written = self.send(Request::put(target.clone(), value)).await;
            self.send(Request::get(kv_target(BUCKET, &key, &[]))).await;
            if is_deleted {
                let context = written.and_then(|response| response.context);
                self.send(Request::delete(target).with_context(context)).await;
            }
        }
    }

    /// Sends a request, counts it, and pauses. `None`: it failed.
    async fn send(&mut self, request: Request) -> Option<Response> {
        let response = self.http.send(request, time::now() + 2 * REQUEST_TIMEOUT).await.ok();
        let response = response.filter(|response| matches!(response.status, 200..=300 | 404));
        let pause_ms = {
            let mut traffic = lock(&self.traffic);
            let tally = traffic.tallies.entry(self.node).or_default();
            match response {
                Some(_) => tally.succeeded += 1,
                None => tally.failed += 1,
            }
            traffic.load.pause_ms
        };
        time::sleep(Duration::from_millis(pause_ms)).await;
        response
    }
}

/// A JSON string that does not compress.
fn random_string(rng: &mut impl Rng, length: usize) -> Vec<u8> {
    let mut text = vec![0; length + 2];
    rng.fill_bytes(&mut text);
    for byte in &mut text {
        *byte = b'a' + *byte % 26;
    }
    (text[0], text[length + 1]) = (b'"', b'"');
    text
}
