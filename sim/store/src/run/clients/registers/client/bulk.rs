//! The client that uses the routes of `starling backup` and `starling import`, beside the others.
//!
//! An export is a read of a key, and an import a write under the condition that it has no value.

use std::time::Duration;

use hyper::Method;
use hyper::header::HeaderMap;
use serde_json::{Value, json};
use starling::client;
use starling::domain::key::Key;
use starling::domain::listing::bucket::{ALL_BUCKETS, Cursor};
use starling::http::query::{page_token, place_of};
use starling_world::time;

use super::super::{BUCKET, name};
use super::{Client, etag_in, outcome};
use crate::evidence::registers::{Asked, Floor, Got, If, Request};
use crate::machine::NodeNo;
use crate::plan::extras::Bulk;

/// How far an ETag is ahead: an hour, in microseconds.
const AHEAD_US: u64 = 3_600_000_000;

impl Client {
    /// Sends requests from `from_ns` until `end_ns`, at the ticks of the other clients.
    pub(in super::super) async fn transfer(mut self, from_ns: u64, end_ns: u64) -> Vec<Floor> {
        let (every_ns, mut floors) = (self.plan.every_ms * 1_000_000, Vec::new());
        loop {
            let now_ns = starling_world::now();
            let at_ns =
                (now_ns.max(from_ns) / every_ns + 1) * every_ns + self.die.within(0, 2_000_000);
            time::sleep(Duration::from_nanos(at_ns.min(end_ns).saturating_sub(now_ns))).await;
            if at_ns >= end_ns {
                return floors;
            }
            let key = self.die.index(self.plan.keys as usize);
            floors.extend(match self.die.index(4) {
                0 | 1 => self.export(key).await,
                2 => self.import(key).await,
                // Without a value, the import of the next tick races with other writes.
                _ => self.delete_and_import(key, every_ns).await,
            });
        }
    }

    /// Exports each key once.
    pub(in super::super) async fn export_each(mut self) -> Vec<Floor> {
        let mut floors = Vec::new();
        for key in 0..self.plan.keys as usize {
            floors.extend(self.export(key).await);
        }
        floors
    }

    async fn delete_and_import(&mut self, key: usize, every_ns: u64) -> Option<Floor> {
        self.send(key, Asked::Delete(If::Always), None, super::Way::Plain).await;
        time::sleep(Duration::from_nanos(every_ns - starling_world::now() % every_ns)).await;
        self.import(key).await
    }

    /// Requests the page that begins with the token of `key`.
    async fn export(&mut self, key: usize) -> Option<Floor> {
        let token = Key::new(BUCKET, &name(key)).ok()?.token();
        let start = page_token(&Cursor::before(token).to_text(ALL_BUCKETS));
        let request = client::Request::get(format!("/v1/export?r=quorum&start={start}"));
        let (node, start_ns) = self.begin();
        let (200, page, _) = self.exchange(node, request, HeaderMap::new()).await.ok()? else {
            return None;
        };
        let is_key = |line: &&Value| line["bucket"] == BUCKET && line["key"] == name(key);
        let next = page["next"].as_str().and_then(|next| place_of(next.to_owned(), '/').ok());
        let next = next.and_then(|next| Cursor::parse(ALL_BUCKETS, &next));
        let got = match page["items"].as_array()?.iter().find(is_key) {
            Some(line) => outcome(Asked::Read, (200, line["value"].clone(), Some(etag_in(line)?))),
            None if next.is_none_or(|next| next.token > token) => Got::Value(None),
            None => return None,
        };
        let etag = page["etag_floor"].as_str()?.parse().ok()?;
        let end_ns = self.end((node, start_ns), key, Asked::Read, got);
        Some(Floor::Exported { key, etag, start_ns, end_ns })
    }

    async fn import(&mut self, key: usize) -> Option<Floor> {
        let now_us = starling::runtime::time::wall_clock_ms() * 1_000;
        let is_ahead = self.plan.bulk == Some(Bulk::Ahead) && self.die.chance(30);
        let known = self.known.get(&key).map_or(0, |known| known.etag);
        let etag = if is_ahead { now_us.max(known) + AHEAD_US } else { now_us - AHEAD_US };
        let (value, begun) = (self.value(), self.begin());
        let line =
            json!({"bucket": BUCKET, "key": name(key), "etag": etag.to_string(), "value": value});
        let body = json!({"items": [line]}).to_string().into();
        let request = client::Request { body, ..client::Request::new(Method::POST, "/v1/import") };
        let response = self.exchange(begun.0, request, HeaderMap::new()).await;
        let (got, is_raised) = match &response {
            Ok((200, body, _)) => {
                let result = &body["results"][0];
                let got = match result["outcome"].as_str() {
                    Some("written") => Got::Written(etag_in(result)),
                    Some("kept") => Got::Unmet,
                    Some(_) | None => Got::Unknown(200),
                };
                (got, body["etags_rise"] == true)
            }
            Ok((status, _, _)) => (Got::Failed(*status), false),
            Err(got) => (*got, false),
        };
        let end_ns = self.end(begun, key, Asked::Put(If::Absent, value), got);
        let written = if let Got::Written(written) = got { written } else { None };
        is_raised.then_some(Floor::Imported { key, etag, written, end_ns })
    }

    /// Picks the node of a request that begins now.
    fn begin(&mut self) -> (NodeNo, u64) {
        (self.die.pick(&self.cluster.plan.node_numbers()), starling_world::now())
    }

    /// Records a request that ends now, and returns that time.
    fn end(&mut self, (node, start_ns): (NodeNo, u64), key: usize, asked: Asked, got: Got) -> u64 {
        let (client, end_ns, ttl_ns, is_long) = (self.number, starling_world::now(), None, true);
        self.record(Request { client, node, key, asked, ttl_ns, is_long, got, start_ns, end_ns });
        end_ns
    }
}
