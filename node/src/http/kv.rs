//! `/v1/kv/{bucket}/{key}`: reads, writes and deletes one key. Batches and listings use the same
//! functions.
//!
//! A write replaces the values that its `Causal-Context` covers:
//!
//! | context | replaces |
//! |---|---|
//! | a token | the values that the client has read |
//! | the token of a key that was never written | no value; a DELETE with it writes nothing |
//! | `*`, or a DELETE without one | all values: the node first reads the key for its context |
//! | a PUT without one | tombstones only; the new value becomes a sibling of the old ones |
//!
//! `context` has the tokens, and `answer` the responses. `prolong` changes the lifetime of a value
//! without sending it. `register` has the keys of linearizable buckets, and `condition` reads their
//! conditions.

mod answer;
pub(crate) mod condition;
mod context;
mod prolong;
pub(super) mod register;
mod watch;

pub(super) use answer::{Answer, show};
pub(super) use context::{Replaces, after, token_of};
pub(super) use prolong::renew;

use std::sync::Arc;

use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, Method, Uri};
use axum::response::Response;
use bytes::Bytes;
use hyper::Request;

use self::answer::{Shown, acked};
use self::context::Seen;
use super::access::Caller;
use super::expires_at::Expiry;
use super::problem::Problem;
use super::query::{self, Operation, Parameters};
use super::upload::Upload;
use super::{App, CAUSAL_CONTEXT, EXPIRES_AT};
use crate::domain::access::rights::Right;
use crate::domain::causality::CausalContext;
use crate::domain::clocks::MajorityTime;
use crate::domain::key::Key;
use crate::domain::object::{Content, Object};
use crate::domain::quorum::Level;
use crate::domain::refusal::Refusal;
use crate::domain::register::command::{Action, Condition};
use crate::rpc::message::{RequestHead, WriteReply};
use crate::runtime::{mutant, time};
use crate::service::coordinator::{After, Basis, Wanted};
use crate::service::replica::{Intent, pair_bytes};

const PREFIX: &str = "/v1/kv/";

/// Stands for a token that covers all values.
pub const ALL: &str = "*";

/// A write that a client asks for.
pub(super) struct Change {
    pub(super) replaces: Replaces,
    pub(super) content: Content,
    /// `None`: the value never expires.
    pub(super) expiry: Option<Expiry>,
}

fn key_of(uri: &Uri) -> Result<Key, Problem> {
    query::key_of(uri.path().strip_prefix(PREFIX).unwrap_or_default())
}

fn parameters(app: &App, uri: &Uri, operation: Operation) -> Result<Parameters, Problem> {
    let replicas = app.coordinator.cluster().view().copies();
    query::parse(uri.query(), operation, &app.config, replicas)
}

fn head(id: u64, parameters: &Parameters) -> RequestHead {
    RequestHead { request_id: id, deadline: time::now() + parameters.timeout }
}

/// Returns true if `path` names a bucket and a key.
pub fn is_key(path: &str) -> bool {
    let names = path.strip_prefix(PREFIX).and_then(|rest| rest.split_once('/'));
    names.is_some_and(|(bucket, key)| !bucket.is_empty() && !key.is_empty())
}

/// Returns the bucket, still percent-encoded, if `path` names one and no key.
pub fn bucket_of(path: &str) -> Option<&str> {
    path.strip_prefix(PREFIX).filter(|bucket| !bucket.is_empty() && !bucket.contains('/'))
}

/// Answers a request for a key.
///
/// # Errors
/// 400, 403, 404, 405, 408, 409, 413, 503, 504: see `routes`.
pub(super) async fn answer(
    app: &App,
    id: u64,
    caller: &Caller,
    request: Request<&mut Upload<'_>>,
) -> Result<Response, Problem> {
    let right = match *request.method() {
        Method::GET | Method::HEAD => Right::Read,
        _ => Right::Write,
    };
    let key = key_of(request.uri())?;
    caller.may(right, &key)?;
    match *request.method() {
        Method::GET | Method::HEAD => get(app, id, &key, request).await,
        Method::PUT => put(app, id, &key, request).await,
        Method::PATCH => Box::pin(prolong::answer(app, id, &key, request)).await,
        Method::DELETE => Box::pin(delete(app, id, &key, request.uri(), request.headers())).await,
        _ => {
            let method = request.method();
            let path = request.uri().path();
            Ok(Problem::wrong_method(method, path).allowing("GET,HEAD,PUT,PATCH,DELETE"))
        }
    }
}

async fn get(
    app: &App,
    id: u64,
    key: &Key,
    mut request: Request<&mut Upload<'_>>,
) -> Result<Response, Problem> {
    let parameters = parameters(app, request.uri(), Operation::Get)?;
    if app.replica.is_linearizable(key.bucket()) {
        let takes_turns = super::prefer::has(request.headers(), super::prefer::TURN);
        let asked = (&parameters, condition::of_read(request.headers())?, takes_turns);
        return Box::pin(register::get(app, id, key, asked, request.body_mut())).await;
    } else if let Some(wait) = parameters.wait {
        return Box::pin(watch::answer(app, id, key, (&parameters, wait), request.body_mut()))
            .await;
    }
    let after = parameters.after.as_deref().map(|token| after(token, key)).transpose()?;
    let _under_way = app.begin_request()?;
    let head = head(id, &parameters);
    Ok(read(app, head, key, parameters.wanted(), after.as_ref()).await?.into_response())
}

/// Reads `key`. The answer covers `after`.
///
/// # Errors
/// 404, 503, 504.
pub(super) async fn read(
    app: &App,
    head: RequestHead,
    key: &Key,
    wanted: Wanted,
    after: Option<&After>,
) -> Result<Answer, Problem> {
    if app.replica.is_linearizable(key.bucket()) {
        return register::show(key, &*Box::pin(register::read(app, head, key)).await?);
    }
    let read = match after {
        None => app.coordinator.read(head, key, wanted).await,
        Some(after) => Box::pin(app.coordinator.read_after(head, key, wanted, after)).await,
    };
    match read.map_err(|error| refused(app, &error, key, wanted.level))? {
        None => show(app, key, &Object::new()),
        Some(object) => {
            app.coordinator.cluster().learn_time_for(key, &object, head.deadline).await;
            show(app, key, &object)
        }
    }
}

async fn put(
    app: &App,
    id: u64,
    key: &Key,
    request: Request<&mut Upload<'_>>,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let parameters = parameters(app, &parts.uri, Operation::Put)?;
    let replaces = replaces(app, &Method::PUT, &parts.headers, key)?;
    let limit = app.config.limits.pair_bytes;
    let value = body.receive(app, limit, Problem::pair_too_large).await?;
    let _under_way = app.begin_request()?;
    let head = head(id, &parameters);
    let content = content_of(app, key, &value.bytes)?;
    let named = super::expires_at::requested(&parts.headers)?;
    let change = Change { replaces, content, expiry: named.or(parameters.ttl.map(Expiry::After)) };
    Ok(write(app, head, key, change, parameters.wanted()).await?.into_response())
}

/// Checks a value that is to be stored under `key`.
///
/// # Errors
/// 413: key and value are too large. 400: the value is not JSON.
pub(super) fn content_of(app: &App, key: &Key, value: &[u8]) -> Result<Content, Problem> {
    let limit = app.config.limits.pair_bytes;
    // A slice would keep the whole read buffer of the connection in memory.
    let value = Bytes::copy_from_slice(value);
    if pair_bytes(key, &value) + usize::from(mutant("largest-pair-is-refused")) > limit {
        return Err(Problem::pair_too_large(limit));
    }
    check_json(&value)?;
    Ok(Content::Value(value))
}

/// The time by which the values of `object` expire, in Unix milliseconds.
pub(super) fn now_ms(app: &App, key: &Key, object: &Object) -> u64 {
    app.coordinator.cluster().now_ms(key, object)
}

/// Writes a tombstone.
async fn delete(
    app: &App,
    id: u64,
    key: &Key,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let parameters = parameters(app, uri, Operation::Delete)?;
    let _under_way = app.begin_request()?;
    let replaces = replaces(app, &Method::DELETE, headers, key)?.or_all();
    let change = Change { replaces, content: Content::Tombstone, expiry: None };
    Ok(write(app, head(id, &parameters), key, change, parameters.wanted()).await?.into_response())
}

/// Writes `change` under `key`.
///
/// # Errors
/// 400, 409, 413, 503, 504.
pub(super) async fn write(
    app: &App,
    head: RequestHead,
    key: &Key,
    change: Change,
    wanted: Wanted,
) -> Result<Answer, Problem> {
    let Change { replaces, content, expiry } = change;
    if app.replica.is_linearizable(key.bucket()) {
        let cluster = app.coordinator.cluster();
        let expires_at_ms = match expiry {
            Some(expiry) => Some(expiry.at_ms(cluster.learn_time(key, head.deadline).await)),
            None => None,
        };
        let action = match content {
            Content::Value(value) => Action::Put(value, expires_at_ms),
            Content::Tombstone => Action::Delete,
        };
        let ttl = expiry.and_then(Expiry::ttl);
        return Box::pin(register::write(app, head, key, replaces, (action, ttl))).await;
    }
    let Seen { context: seen, newest_ms } = match replaces {
        Replaces::If(condition) => return Err(unsupported(&condition)),
        Replaces::Tombstones => Seen::default(),
        // The client saw nothing to delete. A tombstone would conflict with a value that came
        // since, or win over it in an lww bucket.
        Replaces::Seen(seen) if seen.context.is_empty() && content == Content::Tombstone => {
            return Ok(acked(key, nothing_to_write()));
        }
        Replaces::Seen(seen) => seen,
        Replaces::All => Box::pin(read_context(app, head, key, wanted.sloppy)).await?,
    };
    let expires_at_ms = match expiry {
        Some(expiry) => Some(expiry.at_ms(write_time(app, head, key, wanted).await?)),
        None => None,
    };
    let intent = Intent { seen, newest_ms, content, expires_at_ms };
    let written = app.coordinator.write(head, key, intent, wanted).await;
    let reply = written.map_err(|error| refused(app, &error, key, wanted.level))?;
    Ok(acked(key, reply))
}

/// The time from which the TTL of a write counts.
///
/// # Errors
/// 503, 504: nothing was written.
pub(super) async fn write_time(
    app: &App,
    head: RequestHead,
    key: &Key,
    wanted: Wanted,
) -> Result<MajorityTime, Problem> {
    let time = Box::pin(app.coordinator.write_time(head, key, wanted)).await;
    time.map_err(|error| refused(app, &error, key, wanted.level))
}

/// The refusal of a condition in a bucket that is not linearizable.
fn unsupported(condition: &Condition) -> Problem {
    Problem::conditional(&if condition.matches.is_some() { IF_MATCH } else { IF_NONE_MATCH })
}

/// The reply to a write that changes nothing, and so needs no acks.
fn nothing_to_write() -> WriteReply {
    WriteReply {
        context: CausalContext::new(),
        newest_ms: 0,
        siblings: 0,
        required: 0,
        received: 0,
        hinted: 0,
        datacenters: Vec::new(),
    }
}

/// What a client gets when its request was refused. It names the datacenters that are away, if the
/// request needed them.
fn refused(app: &App, refusal: &Refusal, key: &Key, level: Level) -> Problem {
    let problem = Problem::from_refusal(refusal, key);
    // At R=1, only the confirmation of the ring needs a second node.
    let lacks_witness = matches!(
        refusal,
        Refusal::QuorumUnmet { required: 2.., .. }
            | Refusal::DeadlineExceeded { required: 2.., .. }
    );
    match level {
        Level::Each | Level::Global => {
            problem.with_away(&app.coordinator.cluster().view().datacenters_away())
        }
        Level::One | Level::Count(1) if lacks_witness => problem.without_witness(),
        Level::One | Level::Quorum | Level::All | Level::Count(_) => problem,
    }
}

/// Reads the context of `key`, so that a write can replace all values.
///
/// # Errors
/// 503, 504: nothing was written.
async fn read_context(
    app: &App,
    head: RequestHead,
    key: &Key,
    sloppy: bool,
) -> Result<Seen, Problem> {
    let object = read_before_write(app, head, key, sloppy, Basis::AllValues).await?;
    Ok(object.map_or_else(Seen::default, |object| Seen::of(app, key, &object)))
}

/// Reads what a write depends on.
///
/// # Errors
/// 503, 504: nothing was written.
async fn read_before_write(
    app: &App,
    head: RequestHead,
    key: &Key,
    sloppy: bool,
    basis: Basis<'_>,
) -> Result<Option<Arc<Object>>, Problem> {
    let usual = Wanted { level: app.config.replication.r, sloppy, datacenter: None };
    let read = app.coordinator.read_before_write(head, key, basis, usual).await;
    read.map_err(|error| Problem::nothing_written(&error, key))
}

/// Reads what a write with `method` replaces.
fn replaces(
    app: &App,
    method: &Method,
    headers: &HeaderMap,
    key: &Key,
) -> Result<Replaces, Problem> {
    static TAKEN: [HeaderName; 4] = [IF_MATCH, IF_NONE_MATCH, CAUSAL_CONTEXT, EXPIRES_AT];
    // A DELETE leaves nothing that could outlive `Expires-At`.
    let taken = if method == Method::PATCH { &TAKEN[..3] } else { &TAKEN };
    condition::check_headers(headers, taken, "PATCH takes the lifetime from ?ttl=")?;
    let condition = condition::of_headers(headers)?;
    if condition.is_none()
        && headers.contains_key(ETAG)
        && app.replica.is_linearizable(key.bucket())
    {
        let detail = "the header ETag is no condition: send its value as If-Match";
        return Err(Problem::bad_request("bad-parameter", detail));
    }
    // Bytes that are not text become a text that no token has. The decoder then reports the error.
    let token = headers.get(CAUSAL_CONTEXT).map(|token| token.to_str().unwrap_or("\u{fffd}"));
    Replaces::from_token("Causal-Context", token, key)?.under(condition)
}

fn check_json(value: &[u8]) -> Result<(), Problem> {
    if let Err(error) = std::str::from_utf8(value) {
        return Err(Problem::invalid_json(error.valid_up_to(), "bytes that are not UTF-8"));
    }
    match serde_json::from_slice::<serde::de::IgnoredAny>(value) {
        Ok(_) => Ok(()),
        Err(error) => {
            let lines = value.split_inclusive(|&b| b == b'\n').take(error.line().saturating_sub(1));
            let before = lines.map(<[u8]>::len).sum::<usize>();
            let offset = (before + error.column().saturating_sub(1)).min(value.len());
            // serde_json appends line and column. The byte offset replaces them.
            let text = error.to_string();
            let what = text.split(" at line ").next().unwrap_or_default();
            Err(Problem::invalid_json(offset, what))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_error_names_the_byte() {
        let offset = |text: &str| match check_json(text.as_bytes()) {
            Ok(()) => None,
            Err(problem) => problem.body()["offset"].as_u64(),
        };
        assert_eq!(offset(r#"{"a":[1,2.5e3,null,"ü"]}"#), None);
        assert_eq!(offset("  7 "), None);
        assert_eq!(offset("{\"a\":\n  x}"), Some(8));
        assert_eq!(offset("[1,]"), Some(3));
        assert_eq!(offset(""), Some(0));
        assert_eq!(offset("1 2"), Some(2));
        assert!(check_json(b"\"a\xff\"").unwrap_err().body()["offset"] == 2);
    }
}
