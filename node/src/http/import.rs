//! `POST /v1/import` and `POST /v1/admin/import`: write the items of an export whose keys have no
//! value, for `starling import` and `starling restore`. [`crate::domain::restore`] has the rules.
//!
//! As in a batch, each item has its own result. The second route needs the right admin. It keeps
//! the write times, and takes keys with more siblings than a client may write: replicas that were
//! partitioned can hold those.
//!
//! Before the first write, the cluster's ETags are raised above those that the request names.

mod etags;

use std::time::Duration;

use axum::http::Method;
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use hyper::Request;
use rand::Rng as _;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use self::etags::Allowance;
use super::access::Caller;
use super::batch::OPERATIONS_MAX;
use super::cluster::as_json;
use super::expires_at::Expiry;
use super::export::{identity, problem_of, split_query};
use super::export_line::{COORDINATORS_MAX, Item, Version, length};
use super::problem::Problem;
use super::upload::Upload;
use super::{App, expires_at, kv, query};
use crate::config::OBJECT_BYTES_MAX;
use crate::domain::access::rights::Right;
use crate::domain::causality::NodeId;
use crate::domain::clocks::MajorityTime;
use crate::domain::key::{Key, Token};
use crate::domain::object::Content;
use crate::domain::quorum::Level;
use crate::domain::restore::{Saved, Source};
use crate::rpc::message::RequestHead;
use crate::runtime::{rng, time};
use crate::service::coordinator::Wanted;

/// Path of the route for backups.
pub(crate) const PATH: &str = "/v1/admin/import";
/// Path of the route for clients.
pub(crate) const CLIENT_PATH: &str = "/v1/import";
/// Their query parameters.
pub(super) const QUERY: &str = "dry_run, r, w, timeout_ms";
/// Largest body: the size of the largest object that replication carries.
const BODY_BYTES_MAX: usize = COORDINATORS_MAX * OBJECT_BYTES_MAX;
/// Items in flight for one request. They share the fsyncs of the commit logs.
const CONCURRENT_MAX: usize = 64;

#[derive(Deserialize)]
struct Body<'a> {
    #[serde(borrow)]
    items: &'a RawValue,
    etag_floor: Option<String>,
}

/// What the items of one request share.
struct Import<'a> {
    app: &'a App,
    caller: &'a Caller,
    source: Source,
    etags: Allowance,
    request_id: u64,
    /// Time for each item.
    timeout: Duration,
    /// R, and W unless it is a dry run.
    levels: (Level, Option<Level>),
}

/// An item that the client may write.
struct Checked {
    key: Key,
    saved: Vec<Saved>,
    /// The ETag that it had, if its bucket is linearizable here. Otherwise 0.
    etag: u64,
}

/// Writes the items of a request.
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
        return Ok(Problem::wrong_method(&parts.method, parts.uri.path()).allowing("POST"));
    }
    let body = body.receive(app, BODY_BYTES_MAX, |_| too_large()).await?;
    let ([dry_run], rest) = split_query(parts.uri.query(), QUERY, ["dry_run"])?;
    let is_dry_run = dry_run.map_or(Ok(false), str::parse).map_err(|_| {
        Problem::bad_request("bad-parameter", "dry_run is not allowed so: use true or false")
    })?;
    let replicas = app.coordinator.cluster().view().copies();
    let (read, write) = query::batch(Some(&rest), &app.config, replicas)?;
    let _under_way = app.begin_request()?;
    let source = if parts.uri.path() == PATH { Source::Backup } else { Source::Lines };
    let mut import = Import {
        app,
        caller,
        source,
        etags: Allowance::new(caller, source, time::wall_clock_ms()),
        request_id,
        timeout: read.timeout,
        levels: (read.level, (!is_dry_run).then_some(write.level)),
    };
    let (items, etag_floor) = import.items(&body.bytes)?;
    import.raise_etags(&items, etag_floor).await?;
    let results = import.write_all(items).await;
    let body = json!({"cluster": identity(app), "etags_rise": true, "results": results});
    Ok(as_json(&body).into_response())
}

impl Import<'_> {
    /// Returns the items of `body`, and its `etag_floor` or 0.
    fn items<'b>(&self, body: &'b [u8]) -> Result<(Vec<&'b RawValue>, u64), Problem> {
        let unreadable = |error| invalid(format!("the body is not {{\"items\":[…]}}: {error}"));
        let Body { items, etag_floor } =
            super::bounded_json::from_slice!(Body<'_>, body).map_err(unreadable)?;
        if length(items.get()).map_err(unreadable)? > OPERATIONS_MAX {
            return Err(too_large());
        }
        let floor = match etag_floor {
            None => 0,
            Some(_) if self.source == Source::Lines => {
                return Err(invalid(format!("only {PATH} takes etag_floor")));
            }
            Some(digits) => digits.parse().map_err(|_| invalid("etag_floor is not an ETag"))?,
        };
        Ok((serde_json::from_str(items.get()).map_err(unreadable)?, floor))
    }

    /// Makes new ETags higher than `floor`, and than those of `items` that the caller may name.
    async fn raise_etags(&mut self, items: &[&RawValue], floor: u64) -> Result<(), Problem> {
        let coordinator = &self.app.coordinator;
        // The floor holds also if this node has not heard of a new linearizable bucket yet.
        let items = if self.app.replica.has_registers() { items } else { &[] };
        let etags = items.iter().filter_map(|item| Some(self.check(item).ok()?.etag));
        let etags: Vec<u64> = etags.chain([floor]).filter(|etag| *etag > 0).collect();
        let Some(highest) = etags.iter().max() else { return Ok(()) };
        // Each partition has the floor, and the time.
        let any = Key::lowest(Token(0));
        let time = coordinator.cluster().learn_time(&any, self.head().deadline).await;
        self.etags = Allowance::new(self.caller, self.source, time.now_ms);
        if self.etags.check(*highest).is_err() {
            self.etags.extend_to(coordinator.floor_at(self.head(), &any).await);
        }
        self.etags.check(floor)?;
        let allowed = etags.into_iter().filter(|etag| self.etags.check(*etag).is_ok()).max();
        let (Some(highest), (_, Some(_writes))) = (allowed, self.levels) else { return Ok(()) };
        let raised = coordinator.raise_etags(self.head(), self.etags.floor(highest)).await;
        raised.map_err(problem_of)
    }

    /// Returns the result of each item.
    async fn write_all(&self, items: Vec<&RawValue>) -> Vec<Value> {
        let begin_until = time::now() + self.timeout;
        let mut writers = rng::fork(&format!("import-{}", self.request_id));
        let mut results = Vec::with_capacity(items.len());
        let mut waiting = items.into_iter();
        let mut running = FuturesOrdered::new();
        loop {
            while running.len() < CONCURRENT_MAX
                && let Some(item) = waiting.next()
            {
                running.push_back(self.write(item, NodeId(writers.next_u64()), begin_until));
            }
            let Some(result) = running.next().await else { return results };
            results.push(result.unwrap_or_else(|problem| problem.body()));
        }
    }

    async fn write(
        &self,
        item: &RawValue,
        writer: NodeId,
        begin_until: time::Instant,
    ) -> Result<Value, Problem> {
        let Checked { key, mut saved, etag } = self.check(item)?;
        self.etags.check(etag)?;
        let may_have_ttl =
            self.source == Source::Lines && saved.iter().any(|one| one.expires_at_ms.is_some());
        if may_have_ttl {
            // The import reads the key first, so it needs that many replicas in any case.
            let wanted = Wanted { level: self.levels.0, sloppy: false, datacenter: None };
            let time = kv::write_time(self.app, self.head(), &key, wanted).await?;
            saved = self.check_at(item, time)?.saved;
        }
        if time::now() >= begin_until {
            return Err(Problem::overloaded(Duration::from_secs(1)));
        }
        let saved = (&*saved, self.source);
        let done =
            self.app.coordinator.restore(self.head(), &key, saved, writer, self.levels).await;
        Ok(match done.map_err(|refusal| Problem::from_refusal(&refusal, &key))? {
            (outcome, None) => json!({"status": 200, "outcome": outcome}),
            (outcome, Some(etag)) => {
                json!({"status": 200, "outcome": outcome, "etag": etag.to_string()})
            }
        })
    }

    fn head(&self) -> RequestHead {
        RequestHead { request_id: self.request_id, deadline: time::now() + self.timeout }
    }

    /// Reads an item, and checks it against the client's rights and the node's limits.
    fn check(&self, item: &RawValue) -> Result<Checked, Problem> {
        self.check_at(item, MajorityTime::of_one(0))
    }

    /// The same, with TTLs that count from `time`.
    fn check_at(&self, item: &RawValue, time: MajorityTime) -> Result<Checked, Problem> {
        let coordinators = if self.source == Source::Backup { COORDINATORS_MAX } else { 1 };
        let most = self.app.config.limits.siblings * coordinators;
        let item = Item::parse(item.get(), most)
            .map_err(|error| invalid(format!("the item cannot be imported: {error}")))?;
        let key = query::named(item.bucket.as_deref().unwrap_or_default(), &item.key)?;
        self.caller.may(Right::Read, &key)?;
        self.caller.may(Right::Write, &key)?;
        if !(1..=most).contains(&item.versions().count()) {
            return Err(invalid(format!("an item needs a value, or 1 to {most} siblings")));
        }
        let shared = self.expiry(time, &item.own)?;
        let saved = item.versions().map(|version| {
            let content =
                version.json().map(|json| kv::content_of(self.app, &key, json.as_bytes()));
            let written_at = version.written_at().filter(|_| self.source == Source::Backup);
            Ok(Saved {
                content: content.transpose()?.unwrap_or(Content::Tombstone),
                written_at_ms: written_at.as_deref().map_or(Ok(0), time_of)?,
                expires_at_ms: self.expiry(time, version)?.or(shared),
            })
        });
        let saved: Vec<Saved> = saved.collect::<Result<_, Problem>>()?;
        let bytes: usize = saved.iter().map(|one| one.content.size_bytes()).sum();
        let limit = self.app.replica.rules().object_bytes_max;
        if self.source == Source::Lines && saved.len() > 1 && bytes > limit {
            return Err(invalid(format!(
                "its siblings have {bytes} bytes; allowed: at most {limit}"
            )));
        }
        let etag = item.etag.filter(|_| self.app.replica.is_linearizable(key.bucket()));
        Ok(Checked { etag: etag.unwrap_or(0), key, saved })
    }

    /// As in a PUT, `expires_at` wins over `ttl`.
    fn expiry(&self, time: MajorityTime, version: &Version<'_>) -> Result<Option<u64>, Problem> {
        let ttl = match version.ttl {
            None => None,
            Some(_) if self.source == Source::Backup => {
                return Err(invalid("a restore takes no ttl: give the time in expires_at"));
            }
            Some(ttl) => {
                let seconds = ttl.get().parse().map_err(|_| invalid("ttl is not a number"))?;
                Some(query::ttl_of_json(seconds)?)
            }
        };
        let of_ttl = ttl.map(|ttl| Expiry::After(ttl).at_ms(time));
        Ok(version.expires_at.as_deref().map(time_of).transpose()?.or(of_ttl))
    }
}

fn time_of(text: &str) -> Result<u64, Problem> {
    match expires_at::parse(text) {
        Ok(u64::MAX) => Err(invalid("a time is too far in the future")),
        parsed => parsed.map_err(|why| invalid(format!("a time cannot be read: {why}"))),
    }
}

fn too_large() -> Problem {
    let limits = format!("{OPERATIONS_MAX} items and {BODY_BYTES_MAX} bytes");
    Problem::batch_too_large(format!("an import takes at most {limits}: send several"))
}

fn invalid(detail: impl std::fmt::Display) -> Problem {
    Problem::bad_request("invalid-import", detail)
}
