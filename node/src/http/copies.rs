//! `GET /v1/cluster/copies/{bucket}/{key}`: where a key lives, each replica's own copy, and the
//! answer that a client gets.
//!
//! Values come as texts of JSON, not as JSON. So a browser that shows one and writes it back
//! changes no byte of it. The copies are read first, since reading the answer repairs them.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use starling_api::cluster::{Copies, NodeCopy, Read, Text};

use super::access::Caller;
use super::cluster::as_json;
use super::date::rfc3339;
use super::problem::Problem;
use super::{App, kv, query};
use crate::domain::access::rights::Right;
use crate::domain::object::Object;
use crate::domain::ring::NodeIndex;
use crate::rpc::message::RequestHead;
use crate::runtime::time;
use crate::service::cluster::calls;
use crate::service::coordinator::{Copy, Wanted};

/// What the paths begin with.
pub(super) const PATH: &str = "/v1/cluster/copies/";

/// Time for a copy, without the time on the link. Replicas that are down are not waited for.
const COPIES_WITHIN: Duration = Duration::from_secs(1);

/// Answers a request for the copies of a key.
///
/// # Errors
/// 400, 403, 405, 503.
pub(super) async fn answer(
    app: &App,
    id: u64,
    caller: &Caller,
    request: &Parts,
) -> Result<Response, Problem> {
    let path = request.uri.path();
    if request.method != Method::GET {
        return Ok(Problem::wrong_method(&request.method, path).allowing("GET,HEAD"));
    }
    let key = query::key_of(path.strip_prefix(PATH).unwrap_or_default())?;
    caller.may(Right::Read, &key)?;
    let _under_way = app.begin_request()?;
    let head = || {
        let view = app.coordinator.cluster().view();
        RequestHead {
            request_id: id,
            deadline: calls::deadline(&view, view.owners(), COPIES_WITHIN),
        }
    };
    let copies = app.coordinator.copies(head(), &key).await;
    let hints = app.coordinator.hinted_copies(head(), &key).await;

    let timeout = Duration::from_millis(app.config.timeouts.request_ms);
    let head = RequestHead { request_id: id, deadline: time::now() + timeout };
    let level = app.config.replication.r;
    let wanted = Wanted { level, sloppy: app.config.replication.sloppy, datacenter: None };
    let read = match app.replica.is_linearizable(key.bucket()) {
        true => app.coordinator.read_register(head, &key).await.map(Some),
        false => app.coordinator.read(head, &key, wanted).await,
    };
    let merged = read.as_ref().ok().and_then(Option::as_ref);
    let values = |object: &Object| values(object, super::kv::now_ms(app, &key, object));
    let answer = match &read {
        Ok(object) => Read {
            values: Some(object.as_deref().map(values).unwrap_or_default()),
            context: object.as_ref().map(|object| kv::token_of(app, &key, object)),
            problem: None,
        },
        Err(refusal) => {
            let problem = Problem::from_refusal(refusal, &key).body();
            Read { problem: problem["detail"].as_str().map(str::to_owned), ..Read::default() }
        }
    };

    let view = app.coordinator.cluster().view();
    let partition = view.partition_of(&key);
    let shown = |node: NodeIndex, holds: &str, object: Option<&Arc<Object>>| NodeCopy {
        node: view.name(node).to_owned(),
        datacenter: view.ring().member(node).datacenter.clone(),
        holds: holds.to_owned(),
        values: object.map(|object| values(object)),
        is_answer: object == merged,
    };
    let copies = copies.iter().map(|(node, copy)| match copy {
        Copy::Object(object) => shown(*node, "object", Some(object)),
        Copy::Nothing => shown(*node, "nothing", None),
        Copy::Unverified => shown(*node, "unverified", None),
        Copy::Away => shown(*node, "away", None),
    });
    let hints = hints.iter().map(|(node, object)| shown(*node, "hint", Some(object)));
    let answer = Copies {
        bucket: key.bucket().to_owned(),
        key: key.name().to_owned(),
        token: key.token().to_string(),
        partition: partition.0,
        partitions: view.ring().partitions().into(),
        copies: copies.collect(),
        hints: hints.collect(),
        answer,
    };
    Ok(as_json(&answer).into_response())
}

/// What a reader of `object` sees: the text of each value, or that it is deleted.
fn values(object: &Object, now_ms: u64) -> Vec<Text> {
    let shown = object.shown(now_ms);
    let one = shown.into_iter().map(|(sibling, value)| Text {
        // Stored values are valid JSON and so valid UTF-8: they were checked when written.
        text: value.map(|value| String::from_utf8_lossy(value).into_owned()),
        deleted: value.is_none(),
        written_at: rfc3339(sibling.written_at_ms),
        expires_at: value.map(|_| sibling.expires_at_ms.map(rfc3339)),
    });
    one.collect()
}
