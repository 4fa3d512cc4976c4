//! Requests that a client sends at once over one connection, and that are answered in order.
//!
//! A node may close the connection after an answer, as it does when it refuses a body that it has
//! not read. It has not looked at the requests behind that one (RFC 9112, 9.3.2 and 9.6), so the
//! client sends them again. If the connection ends in any other way, the outcome of the rest is
//! unknown.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use bytes::{Buf, Bytes, BytesMut};
use starling::client::{ClientError, Request, Response};
use starling::tls::Stream;
use starling_world::{time, trace};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::events;
use crate::plan::{ClusterPlan, Operation};

use super::client::{Ask, Session};
use crate::run::cluster::encryption::{access_token, connect};

/// Far more than a node sends.
const HEADERS_MAX: usize = 32;

impl Session {
    /// Sends all operations at once over one connection.
    pub(crate) async fn pipeline(&mut self, operations: &[Operation]) {
        let asks: Vec<Ask> = operations.iter().map(|operation| self.ask(operation)).collect();
        let node = operations[0].node;
        let ids: Vec<_> = asks.iter().map(|ask| self.begin(ask, node, None)).collect();
        trace::add(events::ClientPipelined { requests: asks.len(), node }.pack());
        let address = self.address(node);
        let mut answered = 0;
        while answered < asks.len() {
            let left = asks[answered..].iter().map(|ask| self.request(ask));
            let mut line =
                Line::open(&self.plan, address, left, time::now() + self.patience()).await;
            loop {
                // Requests take turns, so each may take as long as one that is sent alone.
                let heard = line.answer(time::now() + self.patience()).await;
                self.end(ids[answered], &asks[answered], &heard);
                answered += 1;
                if answered == asks.len() || line.is_closed() {
                    break;
                }
            }
        }
    }
}

/// One connection with requests that wait for their answers.
enum Line {
    /// Nothing was sent.
    Unsent { address: SocketAddr, source: io::ErrorKind, late: bool },
    /// Requests were sent, or a part of them.
    Open { address: SocketAddr, stream: Stream, received: BytesMut },
    /// The node closed it properly after an answer.
    Closed,
    /// The connection broke. The outcome of the requests without an answer is unknown.
    Broken { address: SocketAddr, reason: String, late: bool },
}

impl Line {
    /// Connects and sends `requests`.
    async fn open(
        plan: &ClusterPlan,
        address: SocketAddr,
        requests: impl Iterator<Item = Request>,
        deadline: time::Instant,
    ) -> Self {
        let mut bytes = BytesMut::new();
        let token = access_token(plan);
        requests.for_each(|request| write(&mut bytes, address, token.as_deref(), &request));
        let mut stream = match time::timeout_at(deadline, connect(plan, address)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return Line::Unsent { address, source: error.kind(), late: false },
            Err(time::Elapsed) => {
                return Line::Unsent { address, source: io::ErrorKind::TimedOut, late: true };
            }
        };
        let sent = async {
            stream.write_all(&bytes).await?;
            stream.flush().await
        };
        match time::timeout_at(deadline, sent).await {
            Ok(Ok(())) => Line::Open { address, stream, received: BytesMut::new() },
            Ok(Err(error)) => Line::Broken { address, reason: error.to_string(), late: false },
            Err(time::Elapsed) => Line::Broken { address, reason: String::new(), late: true },
        }
    }

    fn is_closed(&self) -> bool {
        matches!(self, Line::Closed)
    }

    /// The next answer, or the reason why there is none.
    async fn answer(&mut self, deadline: time::Instant) -> Result<Response, ClientError> {
        if let Line::Open { address, stream, received } = self {
            let address = *address;
            match time::timeout_at(deadline, read(stream, received)).await {
                Ok(Ok((response, closes))) => {
                    if closes {
                        *self = Line::Closed;
                    }
                    return Ok(response);
                }
                Ok(Err(error)) => {
                    *self = Line::Broken { address, reason: error.to_string(), late: false };
                }
                Err(time::Elapsed) => {
                    *self = Line::Broken { address, reason: String::new(), late: true };
                }
            }
        }
        Err(match self {
            Line::Unsent { address, late: true, .. } => {
                ClientError::Deadline { address: *address, sent: false }
            }
            Line::Unsent { address, source, .. } => {
                ClientError::Connect { address: *address, source: (*source).into() }
            }
            Line::Broken { address, late: true, .. } => {
                ClientError::Deadline { address: *address, sent: true }
            }
            Line::Broken { address, reason, .. } => {
                ClientError::Broken { address: *address, reason: reason.clone() }
            }
            Line::Open { .. } | Line::Closed => {
                unreachable!("an open line has answered, and no caller reads on after the end")
            }
        })
    }
}

/// Writes `request` as HTTP/1.1.
fn write(bytes: &mut BytesMut, address: SocketAddr, token: Option<&str>, request: &Request) {
    let Request { method, target, context, body, .. } = request;
    let mut head = format!("{method} {target} HTTP/1.1\r\nHost: {address}\r\n");
    if let Some(token) = token {
        head.push_str(&format!("Authorization: Bearer {token}\r\n"));
    }
    if let Some(context) = context {
        head.push_str(&format!("Causal-Context: {context}\r\n"));
    }
    if !body.is_empty() {
        head.push_str("Content-Type: application/json\r\n");
    }
    head.push_str(&format!("Content-Length: {}\r\n\r\n", body.len()));
    bytes.extend_from_slice(head.as_bytes());
    bytes.extend_from_slice(body);
}

/// Reads one answer. Returns true with it if the node closes the connection after it.
async fn read(stream: &mut Stream, received: &mut BytesMut) -> io::Result<(Response, bool)> {
    let head = loop {
        match Head::parse(received)? {
            Some(head) => break head,
            None => more(stream, received).await?,
        }
    };
    received.advance(head.bytes);
    let status = head.status;
    let field = |name: &str| head.fields.get(name).cloned();
    let length = field("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    while received.len() < length {
        more(stream, received).await?;
    }
    let body: Bytes = received.copy_to_bytes(length);
    let response = Response {
        status,
        context: field("causal-context"),
        expires_at: field("expires-at"),
        retry_after: field("retry-after").and_then(|seconds| seconds.parse().ok()),
        content_type: field("content-type"),
        body,
    };
    let closes = field("connection").is_some_and(|value| value.eq_ignore_ascii_case("close"));
    Ok((response, closes))
}

/// The head of a response.
struct Head {
    /// Its length.
    bytes: usize,
    status: u16,
    /// By their names in lower case.
    fields: BTreeMap<String, String>,
}

impl Head {
    /// The head with which `received` begins. `None`: it is not complete yet.
    fn parse(received: &[u8]) -> io::Result<Option<Self>> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        let parsed = response.parse(received).map_err(io::Error::other)?;
        let (httparse::Status::Complete(bytes), Some(status)) = (parsed, response.code) else {
            return Ok(None);
        };
        let fields = response.headers.iter().map(|header| {
            (header.name.to_ascii_lowercase(), String::from_utf8_lossy(header.value).into_owned())
        });
        Ok(Some(Self { bytes, status, fields: fields.collect() }))
    }
}

async fn more(stream: &mut Stream, received: &mut BytesMut) -> io::Result<()> {
    match stream.read_buf(received).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}
