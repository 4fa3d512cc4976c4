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
    let mut items = Items { limit, keys_only, count: 0, json: String::new() };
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
            let listed = async {
                let (start, sizes) =
                    ((&*bucket, &*filter, from), (limit, knob::LISTING_BYTES.or(PAGE_BYTES)));
                let (finding, level) = app.coordinator.finding(&bucket, head, parameters.level);
                let mut page =
                    app.coordinator.list_prefix(finding, start, sizes, (level, counted)).await?;
                let cut = app.coordinator.confirm_registers(head, &mut page.entries).await?;
                items.add(app, &page.entries);
                let next = cut.map(|last| Cursor::at(&bucket, &last)).or(page.next);
                Ok(next.map(|next| next.to_text(&bucket)))
            };
            listed.await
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
        listing.entries = items.limit.saturating_sub(items.count).min(PAGE_MAX) as u32;
        listing.bytes = knob::LISTING_BYTES.or(PAGE_BYTES).saturating_sub(items.json.len()) as u32;
        let (finding, level) = app.coordinator.finding(listing.prefix.bucket(), head, level);
        let mut merged = app.coordinator.list_tag(finding, &listing, (level, counted)).await?;
        let cut = app.coordinator.confirm_registers(head, &mut merged.entries).await?;
        items.add(app, &merged.entries);
        if cut.is_some() {
            return Ok(cut);
        }
        let goes_on = items.count > 0 || !mutant("listing-ends-at-deleted-keys");
        next = merged.through.filter(|_| goes_on);
        match &next {
            Some(last)
                if items.count < items.limit
                    && items.json.len() < knob::LISTING_BYTES.or(PAGE_BYTES) =>
            {
                listing = listing.behind(last.clone());
            }
            Some(_) | None => break,
        }
    }
    Ok(next)
}

/// Items of a page, as JSON.
struct Items {
    limit: usize,
    keys_only: bool,
    count: usize,
    json: String,
}

impl Items {
    /// Adds the keys that are not deleted or expired.
    fn add(&mut self, app: &App, entries: &[(Key, ReadAnswer)]) {
        for (key, answer) in entries {
            let Some(object) = &answer.object else { continue };
            // An error means that the key is deleted or expired.
            let Ok(shown) = kv::show(app, key, object) else { continue };
            let comma = if self.count == 0 { "" } else { "," };
            let name = text_of(&json!(key.name()));
            let fields = if self.keys_only { shown.context_field() } else { shown.fields() };
            let _infallible = write!(self.json, r#"{comma}{{"key":{name},{fields}}}"#);
            self.count += 1;
        }
    }
}
