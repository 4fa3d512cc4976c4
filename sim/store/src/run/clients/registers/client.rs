//! One client of the linearizable bucket. It never repeats a request.

mod bulk;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use hyper::header::{HeaderMap, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use serde_json::{Value, json};
use starling::client::{self, ClientError, bucket_target, kv_target};
use starling_world::{time, trace};

use super::{BUCKET, Requests, TAG, name};
use crate::dice::{Dice, Die};
use crate::events;
use crate::evidence::registers::{Asked, Got, If, Request, Version};
use crate::machine::{ClientNo, NodeNo};
use crate::plan::extras;
use crate::run::cluster::Cluster;
use crate::run::cluster::encryption::{self, Caller};
use crate::run::{budget, lock};

/// How a request is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Plain,
    Batch,
    /// A read with `If-None-Match`, which may wait for a change.
    Unless(Version, bool),
}

pub(super) struct Client {
    cluster: Arc<Cluster>,
    plan: extras::Registers,
    number: ClientNo,
    die: Die,
    requests: Requests,
    connections: BTreeMap<NodeNo, Caller>,
    /// The last value that it saw of each key.
    known: BTreeMap<usize, Version>,
    writes: u64,
}

/// The status, the body and the ETag of a response.
type Response = (u16, Value, Option<u64>);

impl Client {
    pub(super) fn new(
        cluster: &Arc<Cluster>,
        plan: extras::Registers,
        number: ClientNo,
        requests: &Requests,
    ) -> Self {
        Self {
            die: Dice::new(cluster.plan.seed).stream("register client", number.0.into(), 0),
            cluster: Arc::clone(cluster),
            plan,
            number,
            requests: Arc::clone(requests),
            connections: BTreeMap::new(),
            known: BTreeMap::new(),
            writes: 0,
        }
    }

    /// Sends requests from `from_ns` until `end_ns`.
    pub(super) async fn race(mut self, from_ns: u64, end_ns: u64) {
        let every_ns = self.plan.every_ms * 1_000_000;
        loop {
            let now_ns = starling_world::now();
            let tick = now_ns.max(from_ns) / every_ns + 1;
            let late_ns = self.die.pick(&[0, 1_000_000, 10_000_000]);
            let at_ns = tick * every_ns + self.die.within(0, late_ns);
            time::sleep(Duration::from_nanos(at_ns.min(end_ns).saturating_sub(now_ns))).await;
            if at_ns >= end_ns {
                return;
            }
            // Most requests of a tick are for one key.
            let mut shared = Dice::new(self.cluster.plan.seed).stream("register key", tick, 0);
            let die = if self.die.chance(70) { &mut shared } else { &mut self.die };
            let key = die.index(self.plan.keys as usize);
            self.step(key).await;
            if self.die.chance(25) {
                self.send(key, Asked::Read, None, Way::Plain).await;
            }
        }
    }

    async fn step(&mut self, key: usize) {
        let known = self.known.get(&key).copied();
        let unchanged = known.map_or(If::Absent, |known| If::Is(known.etag));
        let any_way = if self.die.chance(10) { Way::Batch } else { Way::Plain };
        let ttl_s = self
            .die
            .chance(self.plan.ttl_percent.map_or(10, u64::from))
            .then(|| self.die.within(1, 2));
        let (asked, ttl_s, way) = match (self.die.index(100), known) {
            (..6, _) => return self.list(key).await,
            (6..14, Some(known)) => (Asked::Read, None, Way::Unless(known, self.die.chance(50))),
            (14..18, Some(known)) => (Asked::Renew(known), ttl_s.or(Some(1)), Way::Plain),
            (18..24, _) => {
                (Asked::Delete(self.die.pick(&[If::Always, unchanged])), None, Way::Plain)
            }
            (24..36, _) => (Asked::Put(If::Always, self.value()), ttl_s, any_way),
            (36..42, _) => (Asked::Put(If::Absent, self.value()), ttl_s, any_way),
            (42..75, _) => (Asked::Put(unchanged, self.value()), ttl_s, any_way),
            (_, _) => (Asked::Read, None, any_way),
        };
        if self.send(key, asked, ttl_s, way).await == Got::Unmet {
            self.send(key, Asked::Read, None, Way::Plain).await;
        }
    }

    /// Reads and replaces each key. Returns one for which that does not work in time. `deletes`: it
    /// then deletes each, and fails to write a key that never had a value.
    pub(super) async fn write_each(mut self, deletes: bool) -> Option<String> {
        let keys = self.plan.keys as usize;
        for key in 0..keys + usize::from(deletes) {
            let deadline = time::now() + Duration::from_millis(budget::FINAL_READ_MS);
            while !self.replace(key, deletes).await {
                if time::now() >= deadline {
                    return Some(name(key));
                }
                time::sleep(Duration::from_millis(200)).await;
            }
        }
        None
    }

    async fn replace(&mut self, key: usize, deletes: bool) -> bool {
        if key == self.plan.keys as usize {
            let hopeless = Asked::Put(If::Is(1), self.value());
            return self.send(key, hopeless, None, Way::Plain).await == Got::Unmet;
        }
        let Got::Value(found) = self.send(key, Asked::Read, None, Way::Plain).await else {
            return false;
        };
        let put = Asked::Put(found.map_or(If::Absent, |found| If::Is(found.etag)), self.value());
        matches!(self.send(key, put, None, Way::Plain).await, Got::Written(_))
            && (!deletes
                || self.send(key, Asked::Delete(If::Always), None, Way::Plain).await
                    == Got::Written(None))
    }

    fn value(&mut self) -> u64 {
        self.writes += 1;
        u64::from(self.number.0) * 1_000_000 + self.writes
    }

    /// Sends one request to any node, and records it.
    async fn send(&mut self, key: usize, asked: Asked, ttl_s: Option<u64>, way: Way) -> Got {
        let (node, start_ns) =
            (self.die.pick(&self.cluster.plan.node_numbers()), starling_world::now());
        let (request, headers) = self.request(key, asked, ttl_s, way);
        trace::add(events::RegisterRequest { key, node }.pack());
        let got = match (self.exchange(node, request, headers).await, way) {
            (Ok((200, body, _)), Way::Batch) => {
                let result = &body["results"][0];
                let status = result["status"].as_u64().unwrap_or(0) as u16;
                let body = if status == 200 { &result["value"] } else { result };
                outcome(asked, (status, body.clone(), etag_in(result)))
            }
            (Ok((304, _, Some(etag))), Way::Unless(known, _)) if etag == known.etag => {
                Got::Value(Some(known))
            }
            (Ok(response), _) => outcome(asked, response),
            (Err(got), _) => got,
        };
        let (ttl_ns, is_long) =
            (ttl_s.map(|s| s * 1_000_000_000), matches!(way, Way::Unless(_, true)));
        let (client, end_ns) = (self.number, starling_world::now());
        self.record(Request { client, node, key, asked, ttl_ns, is_long, got, start_ns, end_ns });
        got
    }

    /// Lists the bucket, or the tag if `key` has it.
    async fn list(&mut self, key: usize) {
        let (node, start_ns) =
            (self.die.pick(&self.cluster.plan.node_numbers()), starling_world::now());
        let prefix = if name(key).starts_with(TAG) { TAG } else { "" };
        let request = client::Request::get(bucket_target(BUCKET, &[("prefix", prefix)]));
        let Ok((200, page, _)) = self.exchange(node, request, HeaderMap::new()).await else {
            return;
        };
        let items = page["items"].as_array().map_or(&[][..], Vec::as_slice);
        for key in (0..self.plan.keys as usize).filter(|key| name(*key).starts_with(prefix)) {
            let got = match items.iter().find(|item| item["key"] == name(key)) {
                Some(item) => outcome(Asked::Read, (200, item["value"].clone(), etag_in(item))),
                None if page["next"].is_null() => Got::Value(None),
                None => continue,
            };
            let (client, asked, end_ns) = (self.number, Asked::Read, starling_world::now());
            let (ttl_ns, is_long) = (None, true);
            self.record(Request {
                client,
                node,
                key,
                asked,
                ttl_ns,
                is_long,
                got,
                start_ns,
                end_ns,
            });
        }
    }

    fn record(&mut self, request: Request) {
        let seen = match (request.asked, request.got) {
            (_, Got::Value(found)) => Some(found),
            (Asked::Put(_, value) | Asked::Renew(Version { value, .. }), Got::Written(etag)) => {
                Some(etag.map(|etag| Version { value, etag }))
            }
            (_, Got::Written(_)) => Some(None),
            (_, Got::Unmet | Got::Failed(_) | Got::Unknown(_)) => None,
        };
        if let Some(seen) = seen {
            self.known.remove(&request.key);
            self.known.extend(seen.map(|version| (request.key, version)));
            trace::add(
                events::RegisterSeen { key: request.key, etag: seen.map_or(0, |seen| seen.etag) }
                    .pack(),
            );
        }
        lock(&self.requests).push(request);
    }

    fn request(
        &self,
        key: usize,
        asked: Asked,
        ttl_s: Option<u64>,
        way: Way,
    ) -> (client::Request, HeaderMap) {
        let (method, condition, value) = match asked {
            Asked::Read => (Method::GET, If::Always, None),
            Asked::Put(condition, value) => (Method::PUT, condition, Some(value)),
            Asked::Delete(condition) => (Method::DELETE, condition, None),
            Asked::Renew(version) => (Method::PATCH, If::Is(version.etag), None),
        };
        let header = match (condition, way) {
            (_, Way::Unless(known, _)) => Some((IF_NONE_MATCH, format!("\"{}\"", known.etag))),
            (If::Always, _) => None,
            (If::Absent, _) => Some((IF_NONE_MATCH, "*".to_owned())),
            (If::Is(etag), _) => Some((IF_MATCH, format!("\"{etag}\""))),
        };
        if way == Way::Batch {
            let mut fields = json!({"bucket": BUCKET, "key": name(key)});
            for (field, value) in [("value", value), ("ttl", ttl_s)] {
                value.inspect(|value| fields[field] = json!(value));
            }
            header
                .inspect(|(header, tags)| fields[header.as_str().replace('-', "_")] = json!(tags));
            let body =
                json!({"ops": [{method.as_str().to_lowercase(): fields}]}).to_string().into();
            let request =
                client::Request { body, ..client::Request::new(Method::POST, "/v1/batch") };
            return (request, HeaderMap::new());
        }
        let ttl = ttl_s.map(|ttl_s| ("ttl", ttl_s.to_string()));
        let wait_ms = self.plan.every_ms.min(self.cluster.plan.settings.request_timeout_ms / 2);
        let wait = matches!(way, Way::Unless(_, true)).then(|| ("wait", format!("{wait_ms}ms")));
        let query: Vec<_> = ttl.iter().chain(&wait).map(|(name, text)| (*name, &**text)).collect();
        let request = client::Request::new(method, kv_target(BUCKET, &name(key), &query));
        let body = value.map(|value| value.to_string()).unwrap_or_default().into();
        let header =
            header.and_then(|(name, tags)| Some((name, HeaderValue::try_from(tags).ok()?)));
        (client::Request { body, ..request }, header.into_iter().collect())
    }

    async fn exchange(
        &mut self,
        node: NodeNo,
        request: client::Request,
        headers: HeaderMap,
    ) -> Result<Response, Got> {
        let Self { cluster, connections, .. } = self;
        let open = || encryption::client(&cluster.plan, cluster.http_address(node));
        let give_up = budget::give_up_ms(cluster.plan.settings.request_timeout_ms);
        let deadline = time::now() + Duration::from_millis(give_up);
        match connections
            .entry(node)
            .or_insert_with(open)
            .send_with(request, headers, deadline)
            .await
        {
            Ok((response, etag)) => {
                let body = serde_json::from_slice(&response.body).unwrap_or_default();
                Ok((response.status, body, etag.and_then(|etag| etag.parse().ok())))
            }
            Err(ClientError::Connect { .. } | ClientError::Deadline { sent: false, .. }) => {
                Err(Got::Failed(0))
            }
            Err(_) => Err(Got::Unknown(0)),
        }
    }
}

fn etag_in(item: &Value) -> Option<u64> {
    item["etag"].as_str()?.parse().ok()
}

fn outcome(asked: Asked, (status, body, etag): Response) -> Got {
    match (status, asked) {
        // No write has the value or the ETag 0, so no history explains these.
        (200, Asked::Read) => {
            Got::Value(Some(Version { value: body.as_u64().unwrap_or(0), etag: etag.unwrap_or(0) }))
        }
        (200, _) => Got::Written(etag),
        (404, Asked::Read) => Got::Value(None),
        (404, Asked::Renew(_)) | (412, _) => Got::Unmet,
        (400..500, _) => Got::Failed(status),
        (_, _) if body["outcome"] == "nothing-written" => Got::Failed(status),
        (_, _) => Got::Unknown(status),
    }
}
