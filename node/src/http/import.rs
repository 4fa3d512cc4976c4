//! `POST /v1/admin/import`: [restores](crate::domain::restore) the items of an export, for
//! `starling restore`.
//!
//! As in a batch, each item has its own result. The route needs the right admin, since it takes
//! keys with more siblings than a client may write: replicas that were partitioned can hold those.

use std::time::Duration;

use axum::http::Method;
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use hyper::Request;
use rand::RngCore;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use starling_api::data::Imported;

use super::access::Caller;
use super::batch::OPERATIONS_MAX;
use super::cluster::as_json;
use super::export::{identity, split_query};
use super::export_line::Item;
use super::problem::Problem;
use super::upload::Upload;
use super::{App, expires_at, kv, query};
use crate::config::{OBJECT_BYTES_MAX, REPLICAS_MAX};
use crate::domain::access::rights::Right;
use crate::domain::causality::NodeId;
use crate::domain::key::Key;
use crate::domain::object::Content;
use crate::domain::quorum::Level;
use crate::domain::restore::Saved;
use crate::rpc::message::RequestHead;
use crate::runtime::{rng, time};

/// Path of the route.
pub(crate) const PATH: &str = "/v1/admin/import";
/// Its query parameters.
pub(super) const QUERY: &str = "dry_run, r, w, timeout_ms";
/// Coordinators that can each fill a key to its limits during a partition.
const COORDINATORS_MAX: usize = REPLICAS_MAX as usize + 1;
/// Largest body: the size of the largest object that replication carries.
const BODY_BYTES_MAX: usize = COORDINATORS_MAX * OBJECT_BYTES_MAX;
/// Items in flight for one request. They share the fsyncs of the commit logs.
const CONCURRENT_MAX: usize = 64;

#[derive(Deserialize)]
struct Body<'a> {
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
}

/// What the items of one request share.
struct Import<'a> {
    app: &'a App,
    caller: &'a Caller,
    request_id: u64,
    /// Time for each item.
    timeout: Duration,
    /// No item begins later.
    begin_until: time::Instant,
    /// R, and W unless it is a dry run.
    levels: (Level, Option<Level>),
}

/// Restores the items of a request.
///
/// # Errors
/// 400, 405, 408, 413, 503: nothing was written.
pub(super) async fn answer(
    app: &App,
    request_id: u64,
    caller: &Caller,
    request: Request<&mut Upload<'_>>,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    if parts.method != Method::POST {
        return Ok(Problem::wrong_method(&parts.method, PATH).allowing("POST"));
    }
    let too_large = |_| {
        let limits = format!("{OPERATIONS_MAX} items and {BODY_BYTES_MAX} bytes");
        Problem::batch_too_large(format!("an import takes at most {limits}: send several"))
    };
    let body = body.receive(app, BODY_BYTES_MAX, too_large).await?;
    let ([dry_run], rest) = split_query(parts.uri.query(), QUERY, ["dry_run"])?;
    let is_dry_run = dry_run.map_or(Ok(false), str::parse).map_err(|_| {
        Problem::bad_request("bad-parameter", "dry_run is not allowed so: use true or false")
    })?;
    let replicas = app.coordinator.cluster().view().copies();
    let (read, write) = query::batch(Some(&rest), &app.config, replicas)?;
    let _under_way = app.begin_request()?;
    let Body { items } = serde_json::from_slice(&body.bytes)
        .map_err(|error| invalid(format!("the body is not {{\"items\":[…]}}: {error}")))?;
    if items.len() > OPERATIONS_MAX {
        return Err(too_large(0));
    }
    let import = Import {
        app,
        caller,
        request_id,
        timeout: read.timeout,
        begin_until: time::now() + read.timeout,
        levels: (read.level, (!is_dry_run).then_some(write.level)),
    };
    let mut writers = rng::fork(&format!("import-{request_id}"));
    let mut results = Vec::with_capacity(items.len());
    let mut waiting = items.into_iter();
    let mut running = FuturesOrdered::new();
    loop {
        while running.len() < CONCURRENT_MAX
            && let Some(item) = waiting.next()
        {
            running.push_back(import.restore(item, NodeId(writers.next_u64())));
        }
        let Some(result) = running.next().await else { break };
        results.push(result.unwrap_or_else(|problem| problem.body()));
    }
    Ok(as_json(&Imported { cluster: identity(app), results }).into_response())
}

impl Import<'_> {
    async fn restore(&self, item: &RawValue, writer: NodeId) -> Result<Value, Problem> {
        let (key, saved) = self.parse(item)?;
        if time::now() >= self.begin_until {
            return Err(Problem::overloaded(Duration::from_secs(1)));
        }
        let head =
            RequestHead { request_id: self.request_id, deadline: time::now() + self.timeout };
        let outcome = self.app.coordinator.restore(head, &key, &saved, writer, self.levels).await;
        let outcome = outcome.map_err(|refusal| Problem::from_refusal(&refusal, &key))?;
        Ok(json!({"status": 200, "outcome": outcome}))
    }

    /// Reads an item, and checks it against the client's rights and the node's limits.
    fn parse(&self, item: &RawValue) -> Result<(Key, Vec<Saved>), Problem> {
        let item: Item<'_> = serde_json::from_str(item.get())
            .map_err(|error| invalid(format!("the item is no line of an export: {error}")))?;
        let key = query::named(item.bucket.as_str().unwrap_or_default(), &item.key)?;
        self.caller.may(Right::Read, &key)?;
        self.caller.may(Right::Write, &key)?;
        let most = self.app.config.limits.siblings * COORDINATORS_MAX;
        if !(1..=most).contains(&item.versions().count()) {
            return Err(invalid(format!("an item needs a value, or 1 to {most} siblings")));
        }
        if item.versions().chain([&item]).any(|version| version.ttl.is_some()) {
            return Err(invalid("a restore takes no ttl: give the time in expires_at"));
        }
        let time = |text: &str| match expires_at::parse(text) {
            Ok(u64::MAX) => Err(invalid("a time is too far in the future")),
            parsed => parsed.map_err(|why| invalid(format!("a time cannot be read: {why}"))),
        };
        let saved = item.versions().map(|version| {
            let content =
                version.json().map(|json| kv::content_of(self.app, &key, json.as_bytes()));
            Ok(Saved {
                content: content.transpose()?.unwrap_or(Content::Tombstone),
                written_at_ms: version.written_at.as_str().map_or(Ok(0), time)?,
                expires_at_ms: version.expires_at.as_deref().map(time).transpose()?,
            })
        });
        let saved = saved.collect::<Result<_, Problem>>()?;
        Ok((key, saved))
    }
}

fn invalid(detail: impl std::fmt::Display) -> Problem {
    Problem::bad_request("invalid-import", detail)
}
