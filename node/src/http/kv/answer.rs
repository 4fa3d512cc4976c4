//! The successful response for one key, alone or as a result in a batch or a listing.

use std::fmt::Write as _;

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, ETAG};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;

use super::context::token_at;
use super::{now_ms, register};
use crate::domain::context_token;
use crate::domain::key::Key;
use crate::domain::object::{Object, Sibling};
use crate::http::date::rfc3339;
use crate::http::problem::Problem;
use crate::http::{App, CAUSAL_CONTEXT, EXPIRES_AT};
use crate::rpc::message::WriteReply;

/// Successful answer to a request for a key.
#[derive(Debug)]
pub(in crate::http) struct Answer {
    pub(super) content: Shown,
    pub(super) token: String,
    /// The version of a register's value.
    pub(super) version: Option<u64>,
}

#[derive(Debug)]
pub(super) enum Shown {
    /// One value, and when it expires, in Unix milliseconds.
    Value(Bytes, Option<u64>),
    /// Body with several values.
    Siblings(String),
    /// Body of the answer to a write.
    Written(String),
}

impl Answer {
    pub(super) fn into_response(self) -> Response {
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
    pub(in crate::http) fn fields(&self) -> String {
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
    pub(in crate::http) fn context_field(&self) -> String {
        format!(r#""context":"{}"{}"#, self.token, etag_field(self.version))
    }

    /// Returns the HTTP status.
    pub(in crate::http) fn status(&self) -> StatusCode {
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
pub(in crate::http) fn show(app: &App, key: &Key, object: &Object) -> Result<Answer, Problem> {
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
pub(super) fn etag_field(version: Option<u64>) -> String {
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

/// Returns the response to a write that has its acks.
pub(super) fn acked(key: &Key, reply: WriteReply) -> Answer {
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
