//! One request and its response. Each has a connection of its own, so that a server with one thread
//! serves all clients, and a refused connection shows that nothing was sent.

use std::error::Error;
use std::fmt;
use std::io::{self, Read};

use flate2::read::{MultiGzDecoder, ZlibDecoder};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body as _, Bytes, Incoming};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use starling_guest::internal::deaths;
use starling_world::net::TcpStream;
use tokio::io::{AsyncRead, AsyncWrite};

use super::tls;
use crate::file::text::shown;
use crate::run::wire::{RESPONSE_BYTES_MAX, too_long};

const HEADERS_MAX: usize = 128;

/// What hyper refuses in a path or a query.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');

#[derive(Clone, Default)]
pub(crate) struct Outgoing {
    pub(super) method: String,
    pub(super) has_tls: bool,
    /// A host and a port.
    pub(super) address: String,
    pub(super) path: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Bytes,
}

#[derive(Default)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// Their names are in lower case.
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: String,
    /// False: only the end of the connection has ended the body.
    pub(super) has_length: bool,
    /// A process of some service has died during the request. A proxy passes a cut body on.
    pub(super) has_met_death: bool,
}

impl Response {
    /// The values of the headers with this name.
    pub(super) fn header(&self, name: &str) -> impl Iterator<Item = &str> {
        let named = self.headers.iter().filter(move |(own, _)| own.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_str())
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<&str> = self.body.split_whitespace().take(100).collect();
        f.write_str(format!("status {} {}", self.status, shown(&words.join(" "))).trim_end())
    }
}

impl Outgoing {
    pub(crate) fn get(has_tls: bool, address: &str, path: &str) -> Self {
        Self {
            method: "GET".to_owned(),
            has_tls,
            address: address.to_owned(),
            path: path.to_owned(),
            ..Self::default()
        }
    }

    /// Sends it on a new connection, and reads the response.
    pub(crate) async fn exchange(&self, stream: TcpStream) -> io::Result<Response> {
        let (request, known) = (self.build().map_err(explained)?, deaths());
        let response = if self.has_tls {
            let host = request.headers()["host"].to_str().unwrap_or_default();
            send(tls::connect(host, stream).await?, request).await?
        } else {
            send(stream, request).await?
        };
        Ok(Response { has_met_death: deaths() != known, ..response })
    }

    /// It gets the usual headers, unless it has its own.
    fn build(&self) -> hyper::http::Result<hyper::Request<Full<Bytes>>> {
        let Self { method, address, path, headers, body, .. } = self;
        let is_json = matches!(body.trim_ascii_start(), [b'{' | b'[', ..]);
        let usual = [
            ("Host", address.as_str(), true),
            ("Connection", "close", true),
            (
                "Content-Type",
                if is_json { "application/json" } else { "text/plain" },
                !body.is_empty(),
            ),
            ("Content-Length", &body.len().to_string(), !body.is_empty() || method != "GET"),
        ];
        let request = hyper::Request::builder()
            .method(method.as_str())
            .uri(utf8_percent_encode(path, ESCAPED).to_string());
        let mut request =
            headers.iter().fold(request, |all, (name, value)| all.header(name, value));
        for (name, value, is_needed) in usual {
            if is_needed && !headers.iter().any(|(own, _)| own.eq_ignore_ascii_case(name)) {
                request = request.header(name, value);
            }
        }
        request.body(Full::new(body.clone()))
    }
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: hyper::Request<Full<Bytes>>,
) -> io::Result<Response> {
    let mut builder = http1::Builder::new();
    // Small servers compare the names of headers as they are usually written.
    builder
        .title_case_headers(true)
        .max_headers(HEADERS_MAX)
        .writev(false)
        .allow_obsolete_multiline_headers_in_responses(true);
    let (mut sender, driver) = builder.handshake(TokioIo::new(stream)).await.map_err(explained)?;
    let drive = async {
        // The sender gets its errors too.
        driver.await.ok();
        std::future::pending().await
    };
    tokio::select! {
        biased;
        response = async { read(sender.send_request(request).await.map_err(explained)?).await } => response,
        never = drive => never,
    }
}

async fn read(response: hyper::Response<Incoming>) -> io::Result<Response> {
    let (head, mut frames) = response.into_parts();
    let header = |name| {
        head.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
    };
    let codings = ["content-encoding", "transfer-encoding"]
        .map(|name| header(name).unwrap_or_default())
        .join(",")
        .to_lowercase();
    let (has_length, mut body) =
        (frames.size_hint().exact().is_some() || codings.ends_with("chunked"), Vec::new());
    let is_eof = |error: &hyper::Error| {
        error
            .source()
            .and_then(|cause| cause.downcast_ref::<io::Error>())
            .is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof)
    };
    while let Some(frame) = frames.frame().await {
        match frame {
            Ok(frame) => body.extend_from_slice(&frame.into_data().unwrap_or_default()),
            // Many servers close without the last message of TLS.
            Err(error) if !has_length && is_eof(&error) => break,
            Err(error) => return Err(explained(error)),
        }
        if body.len() as u64 > RESPONSE_BYTES_MAX {
            return Err(too_long());
        }
    }
    let body = codings.rsplit(',').map(str::trim).try_fold(body, decode)?;
    let mut headers = Vec::new();
    for (name, value) in &head.headers {
        headers.push((name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()));
    }
    Ok(Response {
        status: head.status.as_u16(),
        headers,
        body: String::from_utf8_lossy(&body).into_owned(),
        has_length,
        has_met_death: false,
    })
}

fn decode(body: Vec<u8>, coding: &str) -> io::Result<Vec<u8>> {
    let decoder: Box<dyn Read> = match coding {
        _ if body.is_empty() => return Ok(body),
        "gzip" | "x-gzip" => Box::new(MultiGzDecoder::new(&body[..])),
        "deflate" => Box::new(ZlibDecoder::new(&body[..])),
        "br" | "zstd" | "compress" => {
            return Err(io::Error::other(format!(
                "the body has the coding {coding}: only gzip and deflate are read"
            )));
        }
        _ => return Ok(body),
    };
    let mut plain = Vec::new();
    let len = decoder.take(RESPONSE_BYTES_MAX + 1).read_to_end(&mut plain)?;
    if len as u64 > RESPONSE_BYTES_MAX { Err(too_long()) } else { Ok(plain) }
}

/// hyper keeps the cause out of its messages.
fn explained(error: impl Error) -> io::Error {
    let cause = error.source().map(|cause| format!(": {cause}"));
    io::Error::other(format!("{error}{}", cause.unwrap_or_default()))
}
