//! A client for HTTP/1.1. Each request has a connection of its own, so that a server with one
//! thread serves all clients, and a refused connection shows that nothing was sent.

use std::time::Duration;
use std::{fmt, io};

use httparse::Status;
use serde_json::Value;
use starling_world::time;

use super::client::{Miss, Reply, Request};
use super::wire::Wire;
use crate::file::requests::{Http, HttpRequest};
use crate::file::text::shown;

const HEADERS_MAX: usize = 128;

pub(super) struct Response {
    pub(super) status: u16,
    body: String,
    /// It has no length, so it ends with the connection.
    may_be_cut: bool,
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<&str> = self.body.split_whitespace().take(100).collect();
        f.write_str(format!("status {} {}", self.status, shown(&words.join(" "))).trim_end())
    }
}

pub(super) async fn send(
    http: &Http,
    request: &Request,
    target: &str,
    limit: Duration,
) -> Result<Reply, Miss> {
    let (template, deadline) = (&http.requests[&request.name], time::now() + limit);
    let mut wire = Wire::connect(target, limit).await.map_err(Miss::Failed)?;
    let headers = template.headers.iter().map(|(name, value)| (name.as_str(), request.fill(value)));
    let text = encode(
        (&template.method, &request.fill(&template.path)),
        target,
        headers.collect(),
        &request.fill(&template.body),
    );
    let late = |_| Miss::Unknown(format!("no response within {limit:?}"));
    let response = time::timeout_at(deadline, exchange(&mut wire, &text)).await.map_err(late)??;
    match response.status {
        status if http.no_effect.contains(&status) => Err(Miss::Failed(response.to_string())),
        status if template.absent.contains(&status) => Ok(Reply::default()),
        status if template.rejected.contains(&status) => {
            Ok(Reply { result: false.into(), ..Reply::default() })
        }
        200..300 => Ok(reply(template, &request.name, &response)),
        _ => Err(Miss::Unknown(response.to_string())),
    }
}

fn reply(template: &HttpRequest, operation: &str, response: &Response) -> Reply {
    let (text, may_be_cut) = (response.body.trim(), response.may_be_cut);
    let json = serde_json::from_str::<Value>(text).ok();
    let at = |pointer: &String| Some(json.as_ref()?.pointer(pointer).cloned().unwrap_or_default());
    let result = match (&template.result, &json) {
        // No operation that needs a result accepts an object.
        (pointer, None) if may_be_cut && (text.is_empty() || pointer.is_some()) => {
            serde_json::json!({ "a body without Content-Length, which may be cut short": text })
        }
        (Some(pointer), _) => at(pointer).unwrap_or(text.into()),
        (None, Some(plain @ (Value::Bool(_) | Value::Number(_)))) => plain.clone(),
        (None, _) if ["cas", "acquire"].contains(&operation) => true.into(),
        (None, _) => json.clone().unwrap_or(text.into()),
    };
    Reply {
        result,
        receipt: template.receipt.as_ref().and_then(at).unwrap_or_default(),
        may_be_cut,
    }
}

/// The text of a request. It gets the usual headers, unless it has its own.
pub(super) fn encode(
    (method, path): (&str, &str),
    host: &str,
    mut headers: Vec<(&str, String)>,
    body: &str,
) -> String {
    let kind =
        if body.trim_start().starts_with(['{', '[']) { "application/json" } else { "text/plain" };
    let usual = [
        ("Host", host, true),
        ("Connection", "close", true),
        ("Content-Type", kind, !body.is_empty()),
        ("Content-Length", &body.len().to_string(), !body.is_empty() || method != "GET"),
    ];
    for (name, value, is_needed) in usual {
        if is_needed && !headers.iter().any(|(own, _)| own.eq_ignore_ascii_case(name)) {
            headers.push((name, value.to_owned()));
        }
    }
    let lines: String =
        headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    format!("{method} {path} HTTP/1.1\r\n{lines}\r\n{body}")
}

/// Sends the text of a request, and reads the response.
pub(super) async fn exchange(wire: &mut Wire, request: &str) -> io::Result<Response> {
    // A server may refuse a large body and close before it has all. Else the read fails too.
    wire.send(request.as_bytes()).await.ok();
    let mut text = Vec::new();
    let (status, is_chunked, len) = loop {
        text.extend(wire.line().await?);
        match head(&text)? {
            Some((100..200, ..)) => text.clear(),
            Some(head) => break head,
            None => {}
        }
    };
    let is_empty = request.starts_with("HEAD ") || [204, 304].contains(&status);
    let body = match is_chunked {
        _ if is_empty => Vec::new(),
        true => chunks(wire).await?,
        false => wire.bytes(len).await?,
    };
    let may_be_cut = !is_empty && !is_chunked && len.is_none();
    Ok(Response { status, body: String::from_utf8_lossy(&body).into_owned(), may_be_cut })
}

/// The status, whether the body has chunks, and its length. `None`: more lines will come.
fn head(text: &[u8]) -> io::Result<Option<(u16, bool, Option<u64>)>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Response::new(&mut headers);
    let wrong = |_| {
        io::Error::other(format!(
            "the response is no HTTP: {}",
            shown(&String::from_utf8_lossy(text))
        ))
    };
    if head.parse(text).map_err(wrong)?.is_partial() {
        return Ok(None);
    }
    let value = |name: &str| {
        let header = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        Some(String::from_utf8_lossy(header.value).to_lowercase())
    };
    let is_chunked = value("transfer-encoding").is_some_and(|value| value.ends_with("chunked"));
    Ok(head
        .code
        .map(|code| (code, is_chunked, value("content-length").and_then(|len| len.parse().ok()))))
}

async fn chunks(wire: &mut Wire) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        match httparse::parse_chunk_size(&wire.line().await?) {
            Ok(Status::Complete((_, 0))) => return Ok(body),
            Ok(Status::Complete((_, len))) => body.extend(wire.bytes(Some(len)).await?),
            Ok(Status::Partial) | Err(_) => return Err(io::Error::other("a chunk has no length")),
        }
        wire.line().await?;
    }
}
