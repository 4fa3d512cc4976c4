//! `GET /v1/export`: lists the keys of all buckets in one pass, for `starling backup`.
//!
//! The ring is cut into [`RANGES`] equal token ranges, which a client can list in parallel. A page
//! has about [`PAGE_BYTES`] of one partition, as [lines](super::export_line). It may be empty
//! although more follow.
//!
//! If the cluster has a linearizable bucket, a page needs a majority of replicas that vote, unless
//! `r` is one. Its `etag_floor` is then at least every ETag that its part of the ring ever had.

use axum::http::Method;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use serde_json::json;
pub(crate) use starling_api::data::ClusterIdentity;

use super::access::Caller;
use super::list::PAGE_BYTES;
use super::problem::Problem;
use super::query::{self, Operation};
use super::{App, export_line};
use crate::domain::key::Token;
use crate::domain::listing::bucket::{ALL_BUCKETS, Cursor};
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{PartitionId, token_range};
use crate::rpc::message::RequestHead;
use crate::runtime::time;
use crate::service::coordinator::{Counted, Registers, Scanned};

/// Path of the route.
pub(crate) const PATH: &str = "/v1/export";
/// Its query parameters.
pub(super) const QUERY: &str = "range, start, r, timeout_ms";
/// Number of token ranges. Manifests of backups depend on it.
pub(crate) const RANGES: usize = 16;

/// The cluster as this node knows it.
pub(super) fn identity(app: &App) -> ClusterIdentity {
    let members = app.gossip.members().iter().map(|view| view.info.node.to_string()).collect();
    ClusterIdentity { name: app.config.cluster.clone(), members }
}

/// Responds with one page.
///
/// # Errors
/// 400, 403, 404, 405, 503, 504.
pub(super) async fn answer(
    app: &App,
    id: u64,
    caller: &Caller,
    request: &Parts,
) -> Result<Response, Problem> {
    if request.method != Method::GET {
        return Ok(Problem::wrong_method(&request.method, PATH).allowing("GET,HEAD"));
    }
    // No right can name this bucket, so only the right to read all buckets covers it.
    caller.may_read_all("*")?;
    let ([range, start], rest) = split_query(request.uri.query(), QUERY, ["range", "start"])?;
    let replicas = app.coordinator.cluster().view().copies();
    let parameters = query::parse(Some(&rest), Operation::Read, &app.config, replicas)?;
    let (from, last) = bounds(range, start)?;
    let _under_way = app.begin_request()?;
    let head = RequestHead { request_id: id, deadline: time::now() + parameters.timeout };
    // With one replica, an export must work on the last surviving node.
    let is_alone = Counted::in_export(parameters.level) == Counted::Verified;
    let level = (parameters.level, if is_alone { Registers::Found } else { Registers::All });
    let scanned = app.coordinator.scan(head, from, last, PAGE_BYTES, level).await;
    let Scanned { mut page, etag_floor } = scanned.map_err(problem_of)?;
    if !is_alone {
        let confirmed = app.coordinator.confirm_registers(head, &mut page.entries).await;
        let cut = confirmed.map_err(problem_of)?;
        page.next = cut.map(|last| Cursor::at(ALL_BUCKETS, &last)).or(page.next);
    }
    let lines = page.entries.iter().filter_map(|(key, answer)| {
        let object = answer.object.as_deref()?;
        export_line::format(key, object, super::kv::now_ms(app, key, object))
    });
    let items = lines.collect::<Vec<_>>().join(",");
    let next = json!(page.next.map(|next| query::page_token(&next.to_text(ALL_BUCKETS))));
    let cluster = json!(identity(app));
    let objects = page.entries.iter().filter_map(|(_, answer)| answer.object.as_deref());
    let floor = objects.map(Object::version).fold(etag_floor, u64::max);
    let floor = app.replica.has_registers().then(|| format!(r#""etag_floor":"{floor}","#));
    let floor = floor.unwrap_or_default();
    let body = format!("{{\"cluster\":{cluster},\"next\":{next},{floor}\"items\":[{items}]}}\n");
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}

/// The response to a listing of all buckets that failed.
pub(super) fn problem_of(refusal: Refusal) -> Problem {
    match query::named("any", "any") {
        Ok(any) => Problem::from_refusal(&refusal, &any),
        Err(problem) => problem,
    }
}

/// Returns where the page begins, and the last token of its range.
fn bounds(range: Option<&str>, start: Option<&str>) -> Result<(Cursor, Token), Problem> {
    let (first, last) = match range.map(|range| (range, range.parse::<usize>())) {
        None => (Token(0), Token(u64::MAX)),
        Some((_, Ok(at @ ..RANGES))) => token_range(PartitionId(at as u32), RANGES as u32),
        Some((range, _)) => {
            let detail = format!("range={range} is not allowed: use 0 to {}", RANGES - 1);
            return Err(Problem::bad_request("bad-parameter", detail));
        }
    };
    let Some(start) = start else { return Ok((Cursor::before(first), last)) };
    let from = Cursor::parse(ALL_BUCKETS, &query::place_of(start.to_owned(), '/')?);
    let from = from.filter(|from| (first..=last).contains(&from.token));
    Ok((from.ok_or_else(|| Problem::no_such_page(start))?, last))
}

/// Returns the values of the parameters `own`, and the rest of the query.
///
/// # Errors
/// 400 for a parameter that `allowed` does not list.
pub(super) fn split_query<'a, const N: usize>(
    query: Option<&'a str>,
    allowed: &str,
    own: [&str; N],
) -> Result<([Option<&'a str>; N], String), Problem> {
    let mut values = [None; N];
    let mut rest = Vec::new();
    for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        if !allowed.split(", ").any(|known| known == name) {
            let detail = format!("there is no parameter {name} here: use {allowed}");
            return Err(Problem::bad_request("unknown-parameter", detail));
        }
        match own.iter().position(|own| *own == name) {
            Some(at) => values[at] = Some(value),
            None => rest.push(pair),
        }
    }
    Ok((values, rest.join("&")))
}
