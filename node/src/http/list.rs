//! `GET /v1/kv/{bucket}`: lists keys with their values. If `?prefix=` holds a whole `{tag}`, they
//! come in order, and otherwise in the order of the ring.
//!
//! An answer is a page of at most `limit` items and about [`PAGE_BYTES`]. Its `next` is the
//! `start=` of the next page. With a tag, `start=` also takes a key: the page then begins after
//! it.
//!
//! Deleted and expired keys are left out. So a page may be short, or even empty, although another
//! one follows: for one page, the node asks replicas for at most [`ROUNDS`] pages of a tag, or for
//! as much of a bucket as the [coordinator](crate::service::coordinator) reads at a time.

use std::fmt::Write as _;

use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use super::access::Caller;
use super::cluster::text_of;
use super::problem::Problem;
use super::query::{self, Keys, PAGE_MAX, PageWanted, page_token};
use super::{App, kv, prefer};
use crate::domain::access::rights::Right;
use crate::domain::key::Key;
use crate::domain::knob;
use crate::domain::listing::Listing;
use crate::domain::listing::bucket::Cursor;
use crate::domain::quorum::{Level, ReadAnswer};
use crate::domain::refusal::Refusal;
use crate::rpc::message::RequestHead;
use crate::runtime::{mutant, time};
use crate::service::coordinator::Counted;

/// Bytes of values after which a page ends.
pub const PAGE_BYTES: usize = 1 << 20;
/// Highest number of pages that replicas are asked for to fill one page with keys that still exist.
pub const ROUNDS: usize = 8;
/// For each deleted key that a page has passed, so many further keys are read ahead.
const READ_AHEAD_FACTOR: usize = 8;
/// The most keys that are read ahead in one round.
const READ_AHEAD_MAX: usize = 4_096;

/// Answers a request for a listing. `bucket` is still percent-encoded.
///
/// # Errors
/// 400, 403, 404, 405, 503, 504.
pub(super) async fn answer(
    app: &App,
    id: u64,
    caller: &Caller,
    bucket: &str,
    request: &Parts,
) -> Result<Response, Problem> {
    if request.method != Method::GET {
        return Ok(Problem::wrong_method(&request.method, "a bucket").allowing("GET,HEAD"));
    }
    let bucket = query::bucket_of(bucket)?;
    // Any key will do: it checks the bucket's name, and the refusal of a listing is about no key.
    let any = query::named(&bucket, "any")?;
    let replicas = app.coordinator.cluster().view().copies();
    let PageWanted { keys, filter, keys_only, limit, parameters } =
        query::page_wanted(&bucket, request.uri.query(), &app.config, replicas)?;
    match &keys {
        Keys::Prefixed(listing) => caller.may(Right::Read, &listing.prefix)?,
        Keys::All(_) if filter.is_empty() => caller.may_read_all(&bucket)?,
        Keys::All(_) => caller.may(Right::Read, &query::named(&bucket, &filter)?)?,
    }
    let _under_way = app.begin_request()?;
    let head = RequestHead { request_id: id, deadline: time::now() + parameters.timeout };
    let stop_at = time::now() + parameters.timeout / 4;
    let mut items = Items { limit, keys_only, count: 0, skipped: 0, stop_at, json: String::new() };
    let counted = match prefer::has(&request.headers, prefer::COMPLETE) {
        true => Counted::in_export(parameters.level),
        false => Counted::Verified,
    };
    let next = match keys {
        Keys::Prefixed(listing) => {
            let next = list_tag(app, head, listing, (parameters.level, counted), &mut items).await;
            next.map(|next| next.map(|key| key.name().to_owned()))
        }
        Keys::All(from) => {
            let start = (&*bucket, &*filter, from);
            let next = list_all(app, head, start, (parameters.level, counted), &mut items).await;
            next.map(|next| next.map(|next| next.to_text(&bucket)))
        }
    };
    let next = next.map_err(|refusal| Problem::from_refusal(&refusal, &any))?;
    let next = json!(next.map(|place| page_token(&place)));
    let body = format!("{{\"items\":[{}],\"next\":{next}}}\n", items.json);
    Ok((StatusCode::OK, [(CONTENT_TYPE, "application/json")], body).into_response())
}

/// Adds the next keys of a tag to `items`. Returns the last key that was read; `None` at the end.
async fn list_tag(
    app: &App,
    head: RequestHead,
    mut listing: Listing,
    (level, counted): (Level, Counted),
    items: &mut Items,
) -> Result<Option<Key>, Refusal> {
    let mut next = None;
    for _ in 0..ROUNDS {
        listing.entries = items.entries_to_read() as u32;
        listing.bytes = items.bytes_left() as u32;
        let (finding, level) = app.coordinator.finding(listing.prefix.bucket(), head, level);
        let merged = app.coordinator.list_tag(finding, &listing, (level, counted)).await?;
        if let Some(cut) = items.take(app, head, merged.entries).await? {
            return Ok(Some(cut));
        }
        let goes_on = items.count > 0 || !mutant("listing-ends-at-deleted-keys");
        next = merged.through.filter(|_| goes_on);
        match &next {
            Some(last) if items.wants_more() => listing = listing.behind(last.clone()),
            Some(_) | None => break,
        }
    }
    Ok(next)
}

/// Adds the next keys of a bucket to `items`. Returns where it goes on; `None` at the end.
async fn list_all(
    app: &App,
    head: RequestHead,
    (bucket, filter, mut from): (&str, &str, Cursor),
    (level, counted): (Level, Counted),
    items: &mut Items,
) -> Result<Option<Cursor>, Refusal> {
    for round in 0..ROUNDS {
        let entries = items.entries_to_read();
        let (start, sizes) = ((bucket, filter, from.clone()), (entries, items.bytes_left()));
        let (finding, level) = app.coordinator.finding(bucket, head, level);
        let read = async {
            let page = app.coordinator.list_prefix(finding, start, sizes, (level, counted)).await?;
            // A shorter page has met its limit of time or of bytes.
            let is_whole = page.entries.len() == entries;
            Ok(match items.take(app, head, page.entries).await? {
                Some(cut) => (Some(Cursor::at(bucket, &cut)), false),
                None => (page.next, is_whole),
            })
        };
        match read.await {
            Ok((Some(next), true)) if items.wants_more() => from = next,
            Ok((next, _)) => return Ok(next),
            Err(refusal) if round == 0 => return Err(refusal),
            Err(_) => break,
        }
    }
    Ok(Some(from))
}

/// Items of a page, as JSON.
struct Items {
    limit: usize,
    keys_only: bool,
    count: usize,
    /// The deleted and expired keys that were passed.
    skipped: usize,
    /// After this time the page ends with what it has, so that it is not late.
    stop_at: time::Instant,
    json: String,
}

impl Items {
    fn wants_more(&self) -> bool {
        self.count < self.limit && self.bytes_left() > 0 && time::now() < self.stop_at
    }

    fn bytes_left(&self) -> usize {
        knob::LISTING_BYTES.or(PAGE_BYTES).saturating_sub(self.json.len())
    }

    /// The number of keys to ask replicas for. The head of a queue lies behind many deleted ones.
    fn entries_to_read(&self) -> usize {
        let missing = self.limit.saturating_sub(self.count).min(PAGE_MAX);
        missing + (READ_AHEAD_FACTOR * self.skipped).min(READ_AHEAD_MAX)
    }

    /// Adds `entries` up to the limit. If some are left, returns the last key before them.
    async fn take(
        &mut self,
        app: &App,
        head: RequestHead,
        mut entries: Vec<(Key, ReadAnswer)>,
    ) -> Result<Option<Key>, Refusal> {
        let all = entries.len();
        // Each register takes a read, so they are cut to the limit first.
        entries.truncate(self.needed(app, &entries));
        app.coordinator.confirm_registers(head, &mut entries).await?;
        let added = self.add(app, &entries);
        Ok(entries[..added].last().filter(|_| added < all).map(|(key, _)| key.clone()))
    }

    /// The number of `entries` up to the first live one that would exceed the limit.
    fn needed(&self, app: &App, entries: &[(Key, ReadAnswer)]) -> usize {
        let missing = self.limit.saturating_sub(self.count);
        if entries.len() <= missing {
            return entries.len();
        }
        let mut live = entries.iter().enumerate().filter(|(_, (key, answer))| {
            answer.object.as_ref().is_some_and(|object| {
                let now_ms = app.coordinator.cluster().now_ms(key, object);
                object.siblings().iter().any(|sibling| sibling.visible(now_ms).is_some())
            })
        });
        live.nth(missing).map_or(entries.len(), |(at, _)| at)
    }

    /// Adds the keys that are not deleted or expired, up to the limit. Returns the number of
    /// entries that it has dealt with.
    fn add(&mut self, app: &App, entries: &[(Key, ReadAnswer)]) -> usize {
        for (at, (key, answer)) in entries.iter().enumerate() {
            let Some(object) = &answer.object else { continue };
            // An error means that the key is deleted or expired.
            let Ok(shown) = kv::show(app, key, object) else {
                self.skipped += 1;
                continue;
            };
            if self.count == self.limit {
                return at;
            }
            let comma = if self.count == 0 { "" } else { "," };
            let name = text_of(&json!(key.name()));
            let fields = if self.keys_only { shown.context_field() } else { shown.fields() };
            let _infallible = write!(self.json, r#"{comma}{{"key":{name},{fields}}}"#);
            self.count += 1;
        }
        entries.len()
    }
}
