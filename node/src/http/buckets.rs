//! `GET /v1/buckets`: lists the buckets by name, with their policies and the size of their keys.
//!
//! Only keys that the client may read are counted. A bucket without any is left out, unless it has
//! an explicit policy.

use axum::http::Method;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use starling_api::data::Bucket;
use starling_api::policy::{ListedBucket, ListedBuckets};

use super::App;
use super::access::Caller;
use super::export::{problem_of, split_query};
use super::problem::Problem;
use super::query::{self, Operation, PAGE_DEFAULT};
use crate::rpc::message::RequestHead;
use crate::runtime::time;
use crate::service::coordinator::{Scope, Totals};

/// Path of the route.
pub(super) const PATH: &str = "/v1/buckets";
/// Its query parameters.
pub(super) const QUERY: &str = "start, limit, r, timeout_ms";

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
    let rights = caller.reading_rights()?;
    let ([start, limit], rest) = split_query(request.uri.query(), QUERY, ["start", "limit"])?;
    let replicas = app.coordinator.cluster().view().copies();
    let parameters = query::parse(Some(&rest), Operation::Read, &app.config, replicas)?;
    let limit = limit.map_or(Ok(PAGE_DEFAULT), query::page_limit)?;
    let after = start.map(|start| query::place_of(start.to_owned(), '/')).transpose()?;
    let after = after.as_deref().unwrap_or_default().trim_end_matches('/');
    let _under_way = app.begin_request()?;
    let head = RequestHead { request_id: id, deadline: time::now() + parameters.timeout };
    // One more bucket shows whether a page follows.
    let scope = Scope { rights: &rights, after, limit: limit + 1 };
    let found = app.coordinator.count_buckets(head, &scope, parameters.level).await;
    let mut found = found.map_err(problem_of)?;
    let catalog = app.replica.policies().catalog();
    for (name, _) in catalog.created().filter(|(name, _)| *name > after && rights.read_any_of(name))
    {
        found.entry(name.to_owned()).or_default();
    }
    let next = found.keys().nth(limit - 1).filter(|_| found.len() > limit);
    let next = next.map(|last| query::page_token(&format!("{last}/")));
    let buckets = found.into_iter().take(limit).map(|(name, totals)| {
        let Totals { keys, bytes, is_estimate } = totals;
        let conflicts = catalog.policy(&name).to_string();
        ListedBucket { bucket: Bucket { name, keys, bytes, exact: !is_estimate }, conflicts }
    });
    let body = format!("{}\n", json!(ListedBuckets { buckets: buckets.collect(), next }));
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}
