//! The document of every error (RFC 9457): status, a stable type, and a sentence that says what to
//! do.

use std::fmt::Display;
use std::time::Duration;

use axum::http::header::{ALLOW, CONTENT_TYPE, HeaderName, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::{Map, Value, json};
use starling_text::misleads;

use super::CAUSAL_CONTEXT;
use crate::domain::access::rights::Right;
use crate::domain::access::token::Refused;
use crate::domain::causality::CausalContext;
use crate::domain::context_token;
use crate::domain::key::{Key, Printable};
use crate::domain::refusal::Refusal;
use crate::runtime::mutant;
use crate::storage::{CheckpointError, ReadError};

/// The longest `detail`, in bytes before escaping. It has room for the longest key.
const DETAIL_BYTES_MAX: usize = 1_600;

/// An error that a client gets.
#[derive(Debug, Clone, PartialEq)]
pub struct Problem {
    status: StatusCode,
    kind: &'static str,
    detail: String,
    fields: Map<String, Value>,
    retry_after: Option<Duration>,
    context: Option<String>,
}

impl Problem {
    fn new(status: StatusCode, kind: &'static str, detail: impl Display) -> Self {
        let mut detail = shortened(detail.to_string());
        // The text may quote the client, and people read it on terminals.
        if detail.contains(misleads) {
            detail = Printable(&detail).to_string();
        }
        Self { status, kind, detail, fields: Map::new(), retry_after: None, context: None }
    }

    pub(super) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }

    fn retry_after(mut self, after: Duration) -> Self {
        self.retry_after = Some(after);
        self
    }

    /// 400: a key, parameter or header is wrong.
    pub(crate) fn bad_request(kind: &'static str, detail: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, kind, detail)
    }

    /// 400: a request of HTTP/1.1 needs exactly one `Host`.
    pub(crate) fn bad_host(how_many: &str) -> Self {
        let detail = format!("the request has {how_many} Host: send one, the node's address");
        Self::new(StatusCode::BAD_REQUEST, "bad-host", detail)
    }

    /// 401: the request has no access token.
    pub(crate) fn no_access_token() -> Self {
        let detail = "this needs an access token: send one as `Authorization: Bearer …`; \
                      `starling token` makes them";
        Self::new(StatusCode::UNAUTHORIZED, "no-access-token", detail)
    }

    /// 401: the access token is not accepted.
    pub(crate) fn bad_access_token(refused: &Refused) -> Self {
        let kind = match refused {
            Refused::Invalid => "bad-access-token",
            Refused::Expired(_) => "access-token-expired",
            Refused::Revoked(_) => "access-token-revoked",
        };
        let detail = format!("{refused}: `starling token` makes a new one");
        Self::new(StatusCode::UNAUTHORIZED, kind, detail)
    }

    /// 403: the access token called `name` lacks `right`, for `keys` if it is about some. The
    /// answer does not depend on whether there are such keys.
    pub(crate) fn no_right(name: &str, right: Right, keys: Option<&dyn Display>) -> Self {
        let detail = match keys {
            Some(keys) => format!("the access token {name:?} may not {right} {keys}"),
            None => format!("the access token {name:?} lacks the right {right}"),
        };
        let detail = format!("{detail}: make one with --{right}");
        Self::new(StatusCode::FORBIDDEN, "no-right", detail).with("right", right.to_string())
    }

    /// 403: the access token called `name` needs `right` for `action`.
    pub(super) fn needs_right(name: &str, right: Right, action: impl Display) -> Self {
        let detail = format!("the access token {name:?} may not {action}: make one with --{right}");
        Self::new(StatusCode::FORBIDDEN, "no-right", detail).with("right", right.to_string())
    }

    /// 403: a web page of another origin sent the request.
    pub(crate) fn foreign_page() -> Self {
        let detail = "a web page of another origin sent this: browsers may only use the node from \
                      pages under its own address; a proxy must pass the client's Host on";
        Self::new(StatusCode::FORBIDDEN, "foreign-page", detail)
    }

    /// 403: the request came over loopback, and its `Host` is no name of the node.
    pub(crate) fn foreign_host(host: &str) -> Self {
        let detail = format!(
            "{host} is no name of this node: use its address or localhost, or add that name to \
             security.names"
        );
        Self::new(StatusCode::FORBIDDEN, "foreign-host", detail)
    }

    /// 501: the request has a condition, such as `If-Match`.
    pub(crate) fn conditional(header: &HeaderName) -> Self {
        let detail = format!(
            "{header} works only for a key in a bucket with `conflicts: linearizable`, which \
             `starling bucket create` makes, and in a batch only as a field of an operation: \
             elsewhere, send the Causal-Context of your read to replace what you read; that does \
             not keep other writers out"
        );
        Self::new(StatusCode::NOT_IMPLEMENTED, "no-conditions", detail)
    }

    /// 412: a condition is false for the value of `version`, or for none. Nothing was written.
    pub(super) fn precondition_failed(key: &Key, version: Option<u64>) -> Self {
        let has = version.map_or("no value".to_owned(), |version| format!("the ETag {version}"));
        let detail =
            format!("{key} has {has}, so the condition is false: read it, and decide again");
        let problem = Self::new(StatusCode::PRECONDITION_FAILED, "precondition-failed", detail)
            .with("outcome", "nothing-written");
        version
            .into_iter()
            .fold(problem, |problem, version| problem.with("etag", version.to_string()))
    }

    /// 503: a request for a register got fewer than the `required` votes in time.
    pub(super) fn no_majority(required: u8, may_have_written: bool) -> Self {
        let (outcome, advice) = match may_have_written {
            true => ("unknown", "the write may take effect or not, so read the key first"),
            false => ("nothing-written", "nothing was written, so try again"),
        };
        let detail = format!("no majority of {required} replicas agreed in time: {advice}");
        Self::unavailable("no-majority", detail).with("required", required).with("outcome", outcome)
    }

    /// 400: the body is not JSON. The error is at byte `offset`.
    pub(crate) fn invalid_json(offset: usize, what: impl Display) -> Self {
        let detail =
            format!("the body is not JSON: {what} at byte {offset}: send one JSON document");
        Self::new(StatusCode::BAD_REQUEST, "invalid-json", detail).with("offset", offset)
    }

    /// 413: key and value are too large. Nothing was stored.
    pub(crate) fn pair_too_large(limit: usize) -> Self {
        let refusal = Refusal::PairTooLarge { limit: limit as u64 };
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "pair-too-large", refusal).with("limit", limit)
    }

    /// 413: a batch, or its answer, is over a limit.
    pub(crate) fn batch_too_large(detail: String) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "batch-too-large", detail)
    }

    /// 408: the body did not arrive in time. Nothing was stored.
    pub(crate) fn body_too_slow(allowed: Duration) -> Self {
        let detail =
            format!("the body did not arrive within {} ms: send it faster", allowed.as_millis());
        Self::new(StatusCode::REQUEST_TIMEOUT, "body-too-slow", detail)
    }

    /// 408: the socket failed while the body arrived. Nothing was stored.
    pub(super) fn body_lost(cause: &std::io::Error) -> Self {
        let detail = format!("the body could not be received: {cause}. Send the request again");
        Self::new(StatusCode::REQUEST_TIMEOUT, "bad-body", detail)
    }

    /// 503: the node is full and did nothing.
    pub fn overloaded(after: Duration) -> Self {
        let detail =
            "the node is over capacity and did nothing: try again after the time in Retry-After";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "over-capacity", detail).retry_after(after)
    }

    /// 503: the node starts or stops.
    pub(crate) fn not_ready(why: &str) -> Self {
        let detail = format!("the node does not serve: {why}");
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", detail)
            .retry_after(Duration::from_secs(1))
    }

    /// 503: this node cannot read its data.
    pub fn unreadable(error: &ReadError) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "storage-unavailable", error)
            .retry_after(Duration::from_secs(1))
    }

    /// A snapshot was not made. 400 or 409: its name is wrong or taken. 503: any other reason.
    pub(crate) fn from_checkpoint(error: &CheckpointError) -> Self {
        let (status, kind) = match error {
            CheckpointError::Name => (StatusCode::BAD_REQUEST, "snapshot-name"),
            CheckpointError::Exists(_) => (StatusCode::CONFLICT, "snapshot-exists"),
            CheckpointError::Busy => (StatusCode::SERVICE_UNAVAILABLE, "snapshot-busy"),
            CheckpointError::Closed => (StatusCode::SERVICE_UNAVAILABLE, "not-ready"),
            CheckpointError::Disk { .. } => (StatusCode::SERVICE_UNAVAILABLE, "snapshot-failed"),
        };
        Self::new(status, kind, error)
    }

    /// 409: the cluster is not as the request supposes.
    pub fn conflict(kind: &'static str, detail: impl Display) -> Self {
        Self::new(StatusCode::CONFLICT, kind, detail)
    }

    /// 503: it may work later.
    pub fn unavailable(kind: &'static str, detail: impl Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, kind, detail).retry_after(Duration::from_secs(1))
    }

    /// 404: the ring has no such node.
    pub(crate) fn no_such_node(name: &str) -> Self {
        let detail = format!("there is no node called {name}: /v1/cluster shows the names");
        Self::new(StatusCode::NOT_FOUND, "no-such-node", detail)
    }

    /// 404: no such route.
    pub(crate) fn no_such_route(path: &str) -> Self {
        let detail = format!("there is nothing at {path}: keys are at /v1/kv/{{bucket}}/{{key}}");
        Self::new(StatusCode::NOT_FOUND, "no-such-route", detail)
    }

    /// 404: no page of a listing begins after `place`.
    pub(crate) fn no_such_page(place: &str) -> Self {
        let detail =
            format!("no page of this begins behind {place}: use the next of the page before");
        Self::new(StatusCode::NOT_FOUND, "no-such-page", detail)
    }

    /// 404: this node is no home replica of `partition`.
    pub(crate) fn no_such_partition(partition: u32) -> Self {
        let detail = format!(
            "this node is no home replica of partition {partition}: /v1/cluster/ring says who is"
        );
        Self::new(StatusCode::NOT_FOUND, "no-such-partition", detail)
    }

    /// 405: the path has no such method. The router adds `Allow`.
    pub(crate) fn wrong_method(method: &Method, path: &str) -> Self {
        let detail = format!("{path} does not take {method}: use a method named in Allow");
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "method-not-allowed", detail)
    }

    /// 404: the key has no value. `context` is that of its tombstone, if there is one.
    pub(crate) fn no_such_key(key: &Key, context: Option<String>) -> Self {
        let detail = format!("there is no value under {key}");
        let mut problem = Self::new(StatusCode::NOT_FOUND, "no-such-key", detail);
        problem.context = context;
        problem
    }

    /// 409: the client must merge the key's values first, by a write with this context.
    fn unresolved(
        kind: &'static str,
        refusal: &Refusal,
        limit: u64,
        context: &CausalContext,
        key: &Key,
    ) -> Self {
        let token = context_token::encode(context, 0, key);
        Self::new(StatusCode::CONFLICT, kind, refusal).with("limit", limit).with_context(token)
    }

    /// Adds the context of what is there, as a field and as a header.
    pub(super) fn with_context(mut self, token: String) -> Self {
        self.context = Some(token.clone());
        self.with("context", token)
    }

    /// What a client gets when its request for `key` was refused.
    pub(crate) fn from_refusal(refusal: &Refusal, key: &Key) -> Self {
        let unavailable = StatusCode::SERVICE_UNAVAILABLE;
        let is_sure = mutant("failed-write-says-nothing-written");
        let counted = |status, kind, required: u8, received: u8, hinted: u8| {
            Self::new(status, kind, refusal)
                .with("required", required)
                .with("received", received)
                .with("hinted", hinted)
                .with("outcome", if is_sure { "nothing-written" } else { "unknown" })
                .retry_after(Duration::from_secs(1))
        };
        match refusal {
            Refusal::QuorumUnmet { required, received, hinted } => {
                counted(unavailable, "quorum-unmet", *required, *received, *hinted)
            }
            Refusal::CoordinatorLost { required } => {
                counted(unavailable, "quorum-unmet", *required, 0, 0)
            }
            Refusal::DeadlineExceeded { required, received, hinted } => {
                let status = StatusCode::GATEWAY_TIMEOUT;
                counted(status, "deadline-exceeded", *required, *received, *hinted)
            }
            Refusal::Behind => {
                Self::new(unavailable, "behind-token", refusal).retry_after(Duration::from_secs(1))
            }
            Refusal::TooManySiblings { limit, context } => {
                Self::unresolved("too-many-siblings", refusal, u64::from(*limit), context, key)
            }
            Refusal::SiblingsTooLarge { limit, context } => {
                Self::unresolved("siblings-too-large", refusal, *limit, context, key)
            }
            Refusal::TooFarAhead(_) => Self::bad_request("bad-context", refusal),
            Refusal::PairTooLarge { limit } => Self::pair_too_large(*limit as usize),
            Refusal::Overloaded { retry_after_ms } => {
                Self::overloaded(Duration::from_millis(u64::from(*retry_after_ms)))
            }
            Refusal::Storage { .. } | Refusal::NoRoom { .. } => {
                Self::new(unavailable, "storage-unavailable", refusal)
                    .retry_after(Duration::from_secs(1))
            }
            // Between nodes only: a coordinator that gets one of these asks another node.
            Refusal::NotHolder { .. } | Refusal::Unready | Refusal::Unverified { .. } => {
                Self::new(unavailable, "not-ready", refusal).retry_after(Duration::from_secs(1))
            }
        }
    }

    /// What a client gets when its write did not begin, since `key` could not be read before it.
    pub(crate) fn nothing_written(refusal: &Refusal, key: &Key) -> Self {
        let mut problem = Self::from_refusal(refusal, key);
        problem.detail =
            format!("nothing was written, since what is there must be read first: {refusal}");
        problem.with("outcome", "nothing-written")
    }

    /// Adds the datacenters that are away, and how to do without them.
    pub(crate) fn with_away(mut self, datacenters: &[&str]) -> Self {
        if datacenters.is_empty() {
            return self;
        }
        let names = datacenters.join(", ");
        self.detail += &format!("; no node of {names} can be reached, and `local` needs none");
        self.with("datacenters_away", datacenters.to_vec())
    }

    /// Says why a read of one replica needed two nodes, and how to do without the second.
    pub(super) fn without_witness(mut self) -> Self {
        self.detail += "; a strict read needs a second node to confirm that this one is still in \
                        the ring, and one with sloppy=true does not";
        self
    }

    /// Makes a response with these methods in `Allow`.
    pub(super) fn allowing(self, methods: &'static str) -> Response {
        let mut response = self.into_response();
        response.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
        response
    }

    /// Returns the document, with the causal context as a field. A batch has no header for it.
    pub(crate) fn body_with_context(&self) -> Value {
        let mut body = self.body();
        if let Some(token) = &self.context {
            body["context"] = json!(token);
        }
        body
    }

    /// Returns the document.
    pub fn body(&self) -> Value {
        let mut body = super::cluster::value_of(&starling_api::data::Problem {
            kind: self.kind.to_owned(),
            title: self.status.canonical_reason().unwrap_or("Error").to_owned(),
            status: self.status.as_u16(),
            detail: self.detail.clone(),
        });
        for (name, value) in &self.fields {
            body[name] = value.clone();
        }
        body
    }
}

/// Leaves out the middle of a `detail` that quotes a long input. Its ends say what is wrong.
fn shortened(detail: String) -> String {
    if detail.len() <= DETAIL_BYTES_MAX {
        return detail;
    }
    let boundary = |near: usize| (0..=near).rfind(|at| detail.is_char_boundary(*at)).unwrap_or(0);
    let (head, tail) =
        (boundary(DETAIL_BYTES_MAX / 2), boundary(detail.len() - DETAIL_BYTES_MAX / 2));
    format!("{}…{}", &detail[..head], &detail[tail..])
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (self.status, format!("{}\n", self.body())).into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let Some(after) = self.retry_after {
            headers.insert(RETRY_AFTER, HeaderValue::from(after.as_secs().max(1)));
        }
        if let Some(token) = self.context.and_then(|token| HeaderValue::try_from(token).ok()) {
            headers.insert(CAUSAL_CONTEXT, token);
        }
        response
    }
}
