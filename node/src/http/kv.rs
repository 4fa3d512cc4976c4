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
//! `prolong` changes the lifetime of a value without sending it. `register` has the keys of
//! linearizable buckets, and `condition` reads their conditions.

pub(crate) mod condition;
mod prolong;
pub(super) mod register;
mod watch;

pub(super) use prolong::renew;

use std::fmt::Write as _;
use std::sync::Arc;

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hyper::Request;

use super::access::Caller;
use super::date::rfc3339;
use super::expires_at::Expiry;
use super::problem::Problem;
use super::query::{self, Operation, Parameters};
use super::upload::Upload;
use super::{App, CAUSAL_CONTEXT, EXPIRES_AT};
use crate::domain::access::rights::Right;
use crate::domain::causality::CausalContext;
use crate::domain::clocks::MajorityTime;
use crate::domain::context_token;
use crate::domain::key::Key;
use crate::domain::object::{Content, Object, Sibling};
use crate::domain::policy::Policy;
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

/// Values that a write replaces.
pub(super) enum Replaces {
    /// Tombstones only. Values become siblings of the new one.
    Tombstones,
    /// Values that the client has read.
    Seen(Seen),
    /// All values.
    All,
    /// The value of a register, if this holds.
    If(Condition),
}

/// Content of a context token.
#[derive(Default)]
pub(super) struct Seen {
    context: CausalContext,
    /// The token's [timestamp](newest_ms), in Unix milliseconds.
    newest_ms: u64,
}

impl Seen {
    /// What a client has seen that has read `object`.
    fn of(app: &App, key: &Key, object: &Object) -> Self {
        let newest_ms = newest_ms(app, key, object, now_ms(app, key, object));
        Self { context: object.context().clone(), newest_ms }
    }

    /// Reads a token that belongs to `key`. `field`: where the client sent it.
    fn from_token(field: &str, token: &str, key: &Key) -> Result<Self, Problem> {
        let (context, newest_ms) = context_token::decode(token, key).map_err(|error| {
            let why = match token {
                "" => "it is empty: use the Causal-Context that a read returns".to_owned(),
                _ if condition::version(token.trim_start_matches("W/")).is_ok() => format!(
                    "{token} looks like an ETag, not a causal context: an ETag goes into If-Match \
                     or If-None-Match"
                ),
                _ => error.to_string(),
            };
            Problem::bad_request("bad-context", format!("{field}: {why}"))
        })?;
        Ok(Self { context, newest_ms })
    }
}

/// Reads the token that the answer to a read of `key` must cover.
///
/// # Errors
/// 400: the token is damaged, or belongs to another key.
pub(super) fn after(token: &str, key: &Key) -> Result<After, Problem> {
    Ok(After { seen: Seen::from_token("after", token, key)?.context, news: None })
}

impl Replaces {
    /// Reads the token that came with a write of `key` in `field`, if there was one.
    ///
    /// # Errors
    /// 400: the token is damaged, or belongs to another key.
    pub(super) fn from_token(field: &str, token: Option<&str>, key: &Key) -> Result<Self, Problem> {
        let Some(token) = token else { return Ok(Self::Tombstones) };
        if token == ALL {
            return Ok(Self::All);
        }
        Seen::from_token(field, token, key).map(Self::Seen)
    }

    /// Makes a DELETE without a token replace all values. A tombstone beside them would hide
    /// nothing.
    pub(super) fn or_all(self) -> Self {
        match self {
            Self::Tombstones if mutant("plain-delete-replaces-nothing") => self,
            Self::Tombstones => Self::All,
            Self::Seen(_) | Self::All | Self::If(_) => self,
        }
    }

    /// Adds the condition that came with the write, if there was one.
    ///
    /// # Errors
    /// 400: the write has a token too.
    pub(super) fn under(self, condition: Option<Condition>) -> Result<Self, Problem> {
        match (self, condition) {
            (replaces, None) => Ok(replaces),
            (Self::Tombstones | Self::All, Some(condition)) => Ok(Self::If(condition)),
            (Self::Seen(_) | Self::If(_), Some(_)) => {
                let detail = "a causal context is a condition here too: send it or the ETag";
                Err(Problem::bad_request("bad-parameter", detail))
            }
        }
    }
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

/// Returns the response to a write that has its acks.
fn acked(key: &Key, reply: WriteReply) -> Answer {
    let WriteReply { context, newest_ms, siblings, required, received, hinted, .. } = reply;
    let token = context_token::encode(&context, newest_ms, key);
    let note = note(siblings);
    let mut body = String::with_capacity(token.len() + note.len() + 128);
    let acks = format_args!(r#""required":{required},"received":{received},"hinted":{hinted}"#);
    let _infallible = write!(body, r#"{{"context":"{token}","acks":{{{acks}"#);
    if !reply.datacenters.is_empty() {
        // Names of datacenters have no characters that JSON escapes.
        let counted = reply.datacenters.iter().map(|(name, acks)| format!(r#""{name}":{acks}"#));
        let counted = counted.collect::<Vec<_>>().join(",");
        let _infallible = write!(body, r#","datacenters":{{{counted}}}"#);
    }
    let _infallible = write!(body, r#"}},"siblings":{siblings}{note}}}"#);
    Answer { content: Shown::Written(body), token, version: None }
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

/// Returns one more field of the answer if a write left siblings: it says how to resolve them.
fn note(siblings: u32) -> String {
    if siblings <= 1 {
        return String::new();
    }
    format!(
        ",\"note\":\"the key now has {siblings} siblings, since this write did not replace all \
         that was there: read the key and write with the Causal-Context of that read, or write \
         with Causal-Context: * to replace them all\""
    )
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

/// Returns the context token of a read that found `object`.
pub(super) fn token_of(app: &App, key: &Key, object: &Object) -> String {
    if object.is_register() {
        return register::token(key, register::version_of(object));
    }
    token_at(app, key, object, now_ms(app, key, object))
}

fn token_at(app: &App, key: &Key, object: &Object, now_ms: u64) -> String {
    context_token::encode(object.context(), newest_ms(app, key, object, now_ms), key)
}

/// Returns the timestamp that a token of `object` carries at `now_ms`. It rises when a value
/// expires, so that a watch can tell whether its client knows of that.
fn newest_ms(app: &App, key: &Key, object: &Object, now_ms: u64) -> u64 {
    let expiries = object.siblings().iter().filter_map(|sibling| sibling.expires_at_ms);
    let expired_ms = expiries.filter(|at_ms| *at_ms <= now_ms).max();
    match app.replica.policy(key.bucket()) {
        Policy::Siblings => expired_ms.unwrap_or(0),
        Policy::LastWrite => object.newest_ms().saturating_add(expired_ms.is_some().into()),
    }
}

/// Successful answer to a request for a key.
#[derive(Debug)]
pub(super) struct Answer {
    content: Shown,
    token: String,
    /// The version of a register's value.
    version: Option<u64>,
}

#[derive(Debug)]
enum Shown {
    /// One value, and when it expires, in Unix milliseconds.
    Value(Bytes, Option<u64>),
    /// Body with several values.
    Siblings(String),
    /// Body of the answer to a write.
    Written(String),
}

impl Answer {
    fn into_response(self) -> Response {
        let status = self.status();
        let (body, expires_at_ms) = match self.content {
            Shown::Value(value, expires_at_ms) => (Body::from(value), expires_at_ms),
            Shown::Siblings(body) | Shown::Written(body) => ((body + "\n").into(), None),
        };
        let mut response = respond(status, body, &self.token);
        let expires_at = expires_at_ms.and_then(|ms| HeaderValue::try_from(rfc3339(ms)).ok());
        if let Some(expires_at) = expires_at {
            response.headers_mut().insert(EXPIRES_AT, expires_at);
        }
        if let Some(version) = self.version {
            response.headers_mut().insert(ETAG, register::etag(version));
        }
        response
    }

    /// Returns the answer as fields of a JSON object, without its braces: `"value":…,"context":…`.
    pub(super) fn fields(&self) -> String {
        match &self.content {
            Shown::Value(value, expires_at_ms) => {
                // Stored values are valid JSON and so valid UTF-8: they were checked when written.
                let value = String::from_utf8_lossy(value);
                let expiry = expiry_field(*expires_at_ms);
                let etag = etag_field(self.version);
                format!(r#""value":{value},"context":"{}"{etag}{expiry}"#, self.token)
            }
            Shown::Siblings(body) | Shown::Written(body) => {
                let inside = body.strip_prefix('{').and_then(|body| body.strip_suffix('}'));
                inside.unwrap_or_default().to_owned()
            }
        }
    }

    /// Returns only the context, as a field of a JSON object.
    pub(super) fn context_field(&self) -> String {
        format!(r#""context":"{}"{}"#, self.token, etag_field(self.version))
    }

    /// Returns the HTTP status.
    pub(super) fn status(&self) -> StatusCode {
        match self.content {
            Shown::Value(..) | Shown::Written(_) => StatusCode::OK,
            Shown::Siblings(_) => StatusCode::MULTIPLE_CHOICES,
        }
    }
}

/// Returns the answer that shows `object`: one value, or several.
///
/// # Errors
/// 404: all values are deleted or expired.
pub(super) fn show(app: &App, key: &Key, object: &Object) -> Result<Answer, Problem> {
    if object.is_register() {
        return register::show(key, object);
    }
    let now_ms = now_ms(app, key, object);
    let token = token_at(app, key, object, now_ms);
    match object.shown(now_ms).as_slice() {
        [] | [(_, None)] => Err(Problem::no_such_key(key, Some(token))),
        [(sibling, Some(value))] => {
            let content = Shown::Value((*value).clone(), sibling.expires_at_ms);
            Ok(Answer { content, token, version: None })
        }
        siblings => {
            app.metrics.conflicts.increment();
            Ok(Answer {
                content: Shown::Siblings(conflict_body(siblings, &token)),
                token,
                version: None,
            })
        }
    }
}

fn conflict_body(siblings: &[(&Sibling, Option<&Bytes>)], token: &str) -> String {
    let mut body = String::from(r#"{"siblings":["#);
    for (at, (sibling, value)) in siblings.iter().enumerate() {
        let comma = if at == 0 { "" } else { "," };
        let written_at = rfc3339(sibling.written_at_ms);
        let what = match value {
            // Stored values are valid JSON and so valid UTF-8: they were checked when written.
            Some(value) => format!(r#""value":{}"#, String::from_utf8_lossy(value)),
            None => r#""deleted":true"#.to_owned(),
        };
        let expiry = expiry_field(sibling.expires_at_ms);
        let _infallible = write!(body, r#"{comma}{{{what},"written_at":"{written_at}"{expiry}}}"#);
    }
    let _infallible = write!(body, r#"],"context":"{token}"}}"#);
    body
}

/// Returns one more field of an answer if a value expires.
fn expiry_field(expires_at_ms: Option<u64>) -> String {
    expires_at_ms.map(|ms| format!(r#","expires_at":"{}""#, rfc3339(ms))).unwrap_or_default()
}

/// Returns one more field of an answer if a value has a version.
fn etag_field(version: Option<u64>) -> String {
    version.map(|version| format!(r#","etag":"{version}""#)).unwrap_or_default()
}

fn respond(status: StatusCode, body: Body, token: &str) -> Response {
    let mut response = (status, body).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Ok(token) = HeaderValue::try_from(token) {
        headers.insert(CAUSAL_CONTEXT, token);
    }
    response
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
