//! Clients that ask for many keys at once. The history has one operation for each key, so every
//! check of single requests holds for batches and listings too.
//!
//! A listing is a strict read of each key of the tag that its pages cover. A key that it passes
//! over is deleted, or unknown to R replicas. An item of a key that no client writes, a repeated
//! item, and one out of order count as strange values. A listing does not read the keys whose first
//! operation comes after its beginning.
//!
//! The listing of a whole bucket is in an order that clients do not know. So it is one strict read
//! of each key, from the first page until the page that has the key, or until the end.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;
use starling::client::{Request, Response, bucket_target};
use starling::http::query::page_token;

use crate::evidence::{Got, Kind, OpId, Outcome};
use crate::machine::NodeNo;
use crate::plan::Operation;

use super::client::{Ask, Session};

/// The most pages of a listing.
const PAGES_MAX: usize = 20;

/// The most pages of the listing of a bucket. Some may be empty.
const BUCKET_PAGES_MAX: u64 = 60;

/// The prefix of some listings. It holds no tag.
const PREFIX: &str = "k1";

#[derive(Deserialize)]
struct Results<'a> {
    #[serde(borrow)]
    results: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
struct Page<'a> {
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
    next: Option<String>,
}

/// One result of a batch, or one item of a listing.
#[derive(Deserialize)]
struct One<'a> {
    key: Option<String>,
    status: Option<u16>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    context: Option<String>,
}

/// The listing of a tag.
struct Listing<'a> {
    /// The bucket and the tag.
    prefix: &'a str,
    /// The keys that it reads, ascending.
    keys: &'a [String],
    reverse: bool,
}

impl Session {
    /// Sends all operations in one batch, with the default quorums.
    pub(crate) async fn batch(&mut self, operations: &[Operation]) {
        let asks: Vec<Ask> = operations
            .iter()
            .map(|operation| Ask { level: None, sloppy: None, ..self.ask(operation) })
            .collect();
        let node = operations[0].node;
        let ids: Vec<_> = asks.iter().map(|ask| self.begin(ask, node, None)).collect();
        let ops: Vec<String> = asks.iter().map(operation_json).collect();
        let target = format!("/v1/batch?timeout_ms={}", self.client_plan.patience_ms);
        let mut request = Request::new(hyper::Method::POST, target);
        request.body = format!("{{\"ops\":[{}]}}", ops.join(",")).into();
        let heard = self.send(node, request, self.patience()).await;
        let results = match &heard {
            Ok(response) if response.status == 200 => {
                serde_json::from_slice::<Results<'_>>(&response.body).ok().map(|all| all.results)
            }
            Ok(_) | Err(_) => None,
        };
        for (at, (id, ask)) in ids.into_iter().zip(&asks).enumerate() {
            let single = results.as_ref().map(|results| Ok(single(results[at], None)));
            self.end(id, ask, single.as_ref().unwrap_or(&heard));
        }
    }

    /// Lists the keys of the tag of `operation`, page by page.
    pub(crate) async fn list(
        &mut self,
        operation: &Operation,
        limit: u64,
        reverse: bool,
        end_ns: u64,
    ) {
        let (bucket, name) = operation.key.split_once('/').unwrap_or_default();
        let Some((tag, _)) = name.split_once('}') else { return };
        let prefix = format!("{bucket}/{tag}}}");
        let keys = self.keys.with_prefix(&prefix);
        let mut asks: Vec<Ask> = keys
            .iter()
            .cloned()
            .map(|key| Ask { key, sloppy: Some(false), listed: true, ..self.ask(operation) })
            .collect();
        if reverse {
            asks.reverse();
        }
        let listing = Listing { prefix: &prefix, keys: &keys, reverse };
        let mut from = 0;
        let mut start = String::new();
        for _ in 0..PAGES_MAX {
            if starling_world::now() >= end_ns || from == asks.len() {
                return;
            }
            let level = asks[0].level.map(|level| format!("&r={level}")).unwrap_or_default();
            let target = format!(
                "/v1/kv/{bucket}?prefix={}}}&limit={limit}&reverse={reverse}&timeout_ms={}{level}{start}",
                tag, self.client_plan.patience_ms
            );
            let request = Request::get(target.replace('{', "%7B").replace('}', "%7D"));
            let Some((through, next)) =
                self.page(&listing, &asks[from..], operation.node, request).await
            else {
                return;
            };
            let Some(next) = next else { return };
            from += through;
            start = format!("&start={next}");
        }
    }

    /// Lists all keys of the bucket of `operation`, page by page.
    pub(crate) async fn list_bucket(&mut self, operation: &Operation, limit: u64, end_ns: u64) {
        let bucket = operation.key.split_once('/').unwrap_or_default().0.to_owned();
        let prefix = if self.plan.prefix_listings && limit.is_multiple_of(3) { PREFIX } else { "" };
        let with_bucket = format!("{bucket}/{prefix}");
        let keys = self.keys.with_prefix(&with_bucket);
        let waits_ms = BUCKET_PAGES_MAX * self.client_plan.patience_ms;
        let mut open: BTreeMap<String, (OpId, Ask)> = BTreeMap::new();
        for key in keys.iter().cloned() {
            let ask = Ask { sloppy: Some(false), listed: true, waits_ms, ..self.ask(operation) };
            let ask = Ask { key: key.clone(), ..ask };
            open.insert(key, (self.begin(&ask, operation.node, None), ask));
        }
        let (limit, timeout) = (limit.to_string(), self.client_plan.patience_ms.to_string());
        let level = operation.level.map(|level| level.to_string());
        let mut start = None;
        for _ in 0..BUCKET_PAGES_MAX {
            if starling_world::now() >= end_ns {
                break;
            }
            let mut parameters = vec![("limit", &*limit), ("timeout_ms", &*timeout)];
            if !prefix.is_empty() {
                parameters.push(("prefix", prefix));
            }
            parameters.extend(level.as_deref().map(|level| ("r", level)));
            parameters.extend(start.as_deref().map(|start| ("start", start)));
            let request = Request::get(bucket_target(&bucket, &parameters));
            let heard = self.send(operation.node, request, self.patience()).await;
            let page = heard.as_ref().ok().filter(|response| response.status == 200);
            let page =
                page.and_then(|response| serde_json::from_slice::<Page<'_>>(&response.body).ok());
            let Some(page) = page else {
                if let Some((_, (id, ask))) = open.pop_first() {
                    self.end(id, &ask, &heard);
                }
                break;
            };
            let newcomers = self.newcomers(&with_bucket, &keys);
            for item in page.items {
                let key = format!("{bucket}/{}", one(item).key.unwrap_or_default());
                match open.remove(&key) {
                    Some((id, ask)) => {
                        self.end(id, &ask, &Ok(single(item, Some(200))));
                    }
                    None if newcomers.contains(&key) => {}
                    None => self.strange(operation, item),
                }
            }
            match page.next {
                Some(next) => start = Some(next),
                None => {
                    for (id, _) in std::mem::take(&mut open).into_values() {
                        let got = Got { passed_over: true, ..Got::default() };
                        self.recorder.end(id, Outcome::Got(got));
                    }
                }
            }
            if open.is_empty() {
                return;
            }
        }
        // No page says anything about these.
        for (id, _) in open.into_values() {
            self.recorder.end(id, Outcome::NextPage);
        }
    }

    /// The keys with `prefix` that have come into use since a listing of `keys` began.
    fn newcomers(&self, prefix: &str, keys: &[String]) -> Vec<String> {
        let mut used = self.keys.with_prefix(prefix);
        used.retain(|key| keys.binary_search(key).is_err());
        used
    }

    /// Records an item that a listing must not have: it came before, or no client writes its key.
    fn strange(&mut self, operation: &Operation, item: &RawValue) {
        let ask = Ask { sloppy: Some(false), listed: true, ..self.ask(operation) };
        let id = self.begin(&ask, operation.node, None);
        let strange = vec![item.get().to_owned()];
        self.recorder.end(id, Outcome::Got(Got { strange, ..Got::default() }));
    }

    /// Asks for one page that may cover `asks`. Returns how many it covered, and where the next one
    /// begins. `None`: there was no page.
    async fn page(
        &mut self,
        listing: &Listing<'_>,
        asks: &[Ask],
        node: NodeNo,
        request: Request,
    ) -> Option<(usize, Option<String>)> {
        let ids: Vec<_> = asks.iter().map(|ask| self.begin(ask, node, None)).collect();
        let heard = self.send(node, request, self.patience()).await;
        let page = match &heard {
            Ok(response) if response.status == 200 => {
                serde_json::from_slice::<Page<'_>>(&response.body).ok()
            }
            Ok(_) | Err(_) => None,
        };
        let Some(page) = page else {
            for (id, ask) in ids.into_iter().zip(asks) {
                self.end(id, ask, &heard);
            }
            return None;
        };
        let name = |key: &str| key.split_once('/').unwrap_or_default().1.to_owned();
        let newcomers = self.newcomers(listing.prefix, listing.keys);
        let through = match &page.next {
            None => asks.len(),
            Some(next) => {
                let mut keys = asks.iter().map(|ask| &ask.key).chain(&newcomers);
                let last = keys.find(|key| page_token(&name(key)) == *next);
                let is_covered = |ask: &&Ask| {
                    last.is_some_and(|last| {
                        ask.key == *last || (ask.key < *last) != listing.reverse
                    })
                };
                asks.iter().take_while(is_covered).count()
            }
        };
        let is_read =
            |item: &&RawValue| newcomers.iter().all(|key| one(item).key != Some(name(key)));
        let mut items = page.items.into_iter().filter(is_read).peekable();
        for (at, (id, ask)) in ids.into_iter().zip(asks).enumerate() {
            let is_next = |item: &&RawValue| one(item).key.as_deref() == Some(&*name(&ask.key));
            if at >= through {
                self.recorder.end(id, Outcome::NextPage);
            } else if let Some(item) = items.next_if(is_next) {
                self.end(id, ask, &Ok(single(item, Some(200))));
            } else {
                let mut got = Got { passed_over: true, ..Got::default() };
                if at + 1 == through {
                    got.strange = items.by_ref().map(|item| item.get().to_owned()).collect();
                }
                self.recorder.end(id, Outcome::Got(got));
            }
        }
        Some((through, page.next))
    }
}

fn one(json: &RawValue) -> One<'_> {
    serde_json::from_str(json.get()).unwrap_or(One {
        key: None,
        status: None,
        value: None,
        context: None,
    })
}

/// Turns a result into the answer to a single request. `status` is given for items, which have
/// none.
fn single(json: &RawValue, status: Option<u16>) -> Response {
    let One { status: own, value, context, .. } = one(json);
    let shown = if value.is_some() { 200 } else { 300 };
    let status = own.unwrap_or(status.map_or(500, |_| shown));
    let body = match value {
        Some(value) => value.get().to_owned(),
        None => json.get().to_owned(),
    };
    Response {
        status,
        context,
        expires_at: None,
        retry_after: None,
        content_type: None,
        body: body.into(),
    }
}

fn operation_json(ask: &Ask) -> String {
    let (bucket, name) = ask.key.split_once('/').unwrap_or_default();
    let text = |text: &str| serde_json::Value::from(text).to_string();
    let field = if ask.kind == Kind::Get { "after" } else { "context" };
    let context = ask.token().map(|token| format!(",\"{field}\":{}", text(&token)));
    let key = format!("\"bucket\":{},\"key\":{}", text(bucket), text(name));
    let context = context.unwrap_or_default();
    match ask.kind {
        Kind::Get => format!("{{\"get\":{{{key}{context}}}}}"),
        Kind::Put { .. } => {
            let value = String::from_utf8_lossy(&ask.body);
            let ttl = ask.ttl_s.map(|seconds| format!(",\"ttl\":{seconds}")).unwrap_or_default();
            format!("{{\"put\":{{{key},\"value\":{value}{context}{ttl}}}}}")
        }
        Kind::Delete => format!("{{\"delete\":{{{key}{context}}}}}"),
    }
}
