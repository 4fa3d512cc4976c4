//! A small HTTP/1.1 client of a Starling node, for the command line, the load generator and the
//! simulator.
//!
//! A [`Client`] has one keep-alive connection to one node and sends one request at a time. It
//! connects for the first request. It connects again:
//!
//! - when the node has closed the connection between two requests;
//! - when no request was sent for [`IDLE_MAX`]. A machine that lost its power does not close its
//!   connections, and the next request on such a connection would be lost.
//!
//! A request is never repeated if a part of it may have been sent. The outcome is then unknown, and
//! [`ClientError`] tells the caller so.
//!
//! It does not do redirects, pipelining, pooling or retries.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue, InvalidHeaderValue};
use hyper::http::uri::InvalidUri;
use hyper::{Method, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use starling_http1 as http1;

use crate::domain::event;
use crate::runtime::net::TcpStream;
use crate::runtime::task::{self, JoinHandle};
use crate::runtime::time::{self, Instant};
use crate::tls::{Stream, Trust};

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;

/// Highest number of bytes in an answer's body. Only tests change it.
pub(crate) const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Time between two requests after which a new connection is opened. It is shorter than the time
/// after which a node closes idle connections (`timeouts.idle_ms`). Otherwise a request could be
/// sent just as the node closes the connection.
pub const IDLE_MAX: Duration = http1::IDLE_MAX;

/// Header of a causal context, in requests and answers.
pub(crate) const CAUSAL_CONTEXT: HeaderName = HeaderName::from_static("causal-context");

/// Header that says when a value expires.
pub(crate) const EXPIRES_AT: HeaderName = HeaderName::from_static("expires-at");

/// Header of a request's id, in requests and answers.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Characters to escape in a path: all but the unreserved ones (RFC 3986) and the slash.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// One request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Method.
    pub method: Method,
    /// Path and query, percent-encoded. See [`kv_target`].
    pub target: String,
    /// Causal context, if any.
    pub context: Option<String>,
    /// Id in the logs of all nodes. None: the node makes one.
    pub request_id: Option<String>,
    /// Body. It is sent as JSON if it is not empty.
    pub body: Bytes,
}

/// Answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// HTTP status.
    pub status: u16,
    /// Causal context, if any.
    pub context: Option<String>,
    /// When the value expires, if it does.
    pub expires_at: Option<String>,
    /// `Retry-After`, in seconds.
    pub retry_after: Option<u64>,
    /// `Content-Type`.
    pub content_type: Option<String>,
    /// Whole body.
    pub body: Bytes,
}

/// Reason why there is no answer. The request may have taken effect after
/// [`Broken`](ClientError::Broken), [`TooLarge`](ClientError::TooLarge), and
/// [`Deadline`](ClientError::Deadline) with `sent`. After the others it has not.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The request has characters that HTTP does not allow. Nothing was sent. Correct the request.
    #[error("cannot send the request: {what} {source}")]
    Invalid {
        /// The wrong part.
        what: &'static str,
        /// Cause.
        source: InvalidPart,
    },
    /// No connection. Nothing was sent. Try again, or another node.
    #[error("cannot connect to {address}: {source}; is a node running there?")]
    Connect {
        /// Address of the node.
        address: SocketAddr,
        /// Cause.
        source: io::Error,
    },
    /// The connection broke before the whole answer came. The outcome is unknown.
    #[error("the connection to {address} broke before the answer came ({reason}): outcome unknown")]
    Broken {
        /// Address of the node.
        address: SocketAddr,
        /// Cause.
        reason: String,
    },
    /// The deadline passed. The outcome is unknown if `sent`.
    #[error("no answer from {address} in time: {}", late_outcome(*.sent))]
    Deadline {
        /// Address of the node.
        address: SocketAddr,
        /// True if a part of the request may have been sent.
        sent: bool,
    },
    /// The answer's body is longer than the limit of this client.
    #[error("the answer of {address}, with status {status}, has more than {limit_bytes} bytes")]
    TooLarge {
        /// Address of the node.
        address: SocketAddr,
        /// HTTP status of the answer.
        status: u16,
        /// The limit.
        limit_bytes: usize,
    },
}

/// Error in a part of a request.
#[derive(Debug, thiserror::Error)]
pub enum InvalidPart {
    /// The target is no path and query.
    #[error("{0}")]
    Target(#[from] InvalidUri),
    /// A header has characters that headers do not allow.
    #[error("{0}")]
    Header(#[from] InvalidHeaderValue),
}

/// Client of one node, with one keep-alive connection. Dropping it closes the connection.
#[derive(Debug)]
pub struct Client {
    address: SocketAddr,
    host: HeaderValue,
    /// `Authorization` of each request.
    authorization: Option<HeaderValue>,
    /// Encrypts connections. `None`: they are not encrypted.
    trust: Option<Trust>,
    body_bytes_max: usize,
    connection: Option<Connection>,
}

/// An open connection. The `driver` task reads and writes, `sender` passes requests to it.
#[derive(Debug)]
struct Connection {
    sender: http1::Connection,
    driver: JoinHandle<()>,
    /// Time from which on it is not used again.
    stale_at: Instant,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Request {
    /// Creates a request without a body.
    pub fn new(method: Method, target: impl Into<String>) -> Request {
        let target = target.into();
        Request { method, target, context: None, request_id: None, body: Bytes::new() }
    }

    /// Creates a GET.
    pub fn get(target: impl Into<String>) -> Request {
        Request::new(Method::GET, target)
    }

    /// Creates a PUT with a JSON body.
    pub fn put(target: impl Into<String>, body: impl Into<Bytes>) -> Request {
        Request { body: body.into(), ..Request::new(Method::PUT, target) }
    }

    /// Creates a DELETE.
    pub fn delete(target: impl Into<String>) -> Request {
        Request::new(Method::DELETE, target)
    }

    /// Sets the causal context.
    #[must_use]
    pub fn with_context(self, context: Option<String>) -> Request {
        Request { context, ..self }
    }

    fn into_http(
        self,
        host: &HeaderValue,
    ) -> Result<hyper::Request<Full<Bytes>>, (&'static str, InvalidPart)> {
        let target = Uri::try_from(self.target).map_err(|e| ("target", InvalidPart::from(e)))?;
        let header = |what, value: String| {
            HeaderValue::try_from(value).map_err(|error| (what, InvalidPart::from(error)))
        };
        let has_body = !self.body.is_empty();
        let mut request = hyper::Request::new(Full::new(self.body));
        *request.method_mut() = self.method;
        *request.uri_mut() = target;
        let headers = request.headers_mut();
        headers.insert(header::HOST, host.clone());
        if has_body {
            let json = HeaderValue::from_static("application/json");
            headers.insert(header::CONTENT_TYPE, json);
        }
        if let Some(context) = self.context {
            headers.insert(CAUSAL_CONTEXT, header("causal context", context)?);
        }
        if let Some(id) = self.request_id {
            headers.insert(REQUEST_ID, header("request id", id)?);
        }
        Ok(request)
    }
}

/// Returns the `Authorization` of a client with this access token.
///
/// # Errors
/// The token has characters that headers do not allow.
pub fn bearer(access_token: &str) -> Result<HeaderValue, InvalidHeaderValue> {
    let mut header = HeaderValue::try_from(format!("Bearer {access_token}"))?;
    // Debug output does not show it.
    header.set_sensitive(true);
    Ok(header)
}

/// Makes the target of a request for a key: `/v1/kv/{bucket}/{key}`, percent-encoded, with the
/// query `parameters`.
pub fn kv_target(bucket: &str, key: &str, parameters: &[(&str, &str)]) -> String {
    let key = utf8_percent_encode(key, ESCAPED);
    with_parameters(format!("{}/{key}", bucket_path(bucket)), parameters)
}

/// Makes the target of a request for all keys of a bucket: `/v1/kv/{bucket}`, percent-encoded, with
/// the query `parameters`.
pub fn bucket_target(bucket: &str, parameters: &[(&str, &str)]) -> String {
    with_parameters(bucket_path(bucket), parameters)
}

fn bucket_path(bucket: &str) -> String {
    // A key may have slashes in a path. In a bucket's name a slash would end the name.
    let bucket = utf8_percent_encode(bucket, ESCAPED).to_string().replace('/', "%2F");
    format!("/v1/kv/{bucket}")
}

fn with_parameters(mut target: String, parameters: &[(&str, &str)]) -> String {
    for (index, (name, value)) in parameters.iter().enumerate() {
        let mark = if index == 0 { '?' } else { '&' };
        let value = utf8_percent_encode(value, ESCAPED);
        target.push_str(&format!("{mark}{name}={value}"));
    }
    target
}

impl Client {
    /// Creates a client of the node at `address`. It connects for the first request.
    pub fn new(address: SocketAddr) -> Client {
        let host = HeaderValue::try_from(address.to_string());
        Client {
            address,
            host: host.expect("an address is made of letters that a header may hold"),
            authorization: None,
            trust: None,
            body_bytes_max: BODY_BYTES_MAX,
            connection: None,
        }
    }

    /// Sends this `Authorization` with each request. See [`bearer`].
    #[must_use]
    pub fn with_authorization(self, authorization: Option<HeaderValue>) -> Client {
        Client { authorization, ..self }
    }

    /// Sends another `Authorization` from the next request on.
    pub fn set_authorization(&mut self, authorization: HeaderValue) {
        self.authorization = Some(authorization);
    }

    /// Encrypts connections, to nodes that `trust` accepts. `None`: does not.
    #[must_use]
    pub fn with_tls(self, trust: Option<Trust>) -> Client {
        Client { trust, ..self }
    }

    /// Limits the body of an answer to `limit_bytes`.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn body_bytes_max(self, limit_bytes: usize) -> Client {
        Client { body_bytes_max: limit_bytes, ..self }
    }

    /// Address of the node.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns true if a connection is open, as far as the client knows.
    pub fn is_connected(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| !connection.sender.is_closed())
    }

    /// Sends `request` and waits for the whole answer until `deadline`. Any HTTP status is an
    /// answer. After an error, or if the future is dropped early, the connection is closed. The
    /// next request opens another one.
    ///
    /// # Errors
    /// [`ClientError`] also says whether the request may have taken effect.
    pub async fn send(
        &mut self,
        request: Request,
        deadline: Instant,
    ) -> Result<Response, ClientError> {
        Ok(self.send_with(request, HeaderMap::new(), deadline).await?.0)
    }

    /// [`send`](Self::send) with further `headers`, such as `If-Match`. Also returns the ETag of
    /// the answer, without its quotes.
    ///
    /// # Errors
    /// As of [`send`](Self::send).
    pub async fn send_with(
        &mut self,
        request: Request,
        headers: HeaderMap,
        deadline: Instant,
    ) -> Result<(Response, Option<String>), ClientError> {
        let (response, etag) = self.send_for(request, headers, header::ETAG, deadline).await?;
        Ok((response, etag.map(|etag| etag.trim_matches('"').to_owned())))
    }

    /// [`send_with`](Self::send_with) that returns the header `wanted` of the answer.
    pub(crate) async fn send_for(
        &mut self,
        request: Request,
        headers: HeaderMap,
        wanted: header::HeaderName,
        deadline: Instant,
    ) -> Result<(Response, Option<String>), ClientError> {
        let request = request.into_http(&self.host);
        let mut request =
            request.map_err(|(what, source)| ClientError::Invalid { what, source })?;
        request.headers_mut().extend(headers);
        if let Some(authorization) = &self.authorization {
            request.headers_mut().insert(header::AUTHORIZATION, authorization.clone());
        }
        // The node may close an open connection just before the request is sent. hyper then returns
        // the request, and it is sent on a new connection.
        loop {
            let (mut connection, reused) = self.connect(deadline).await?;
            let answer = connection.sender.send(request, self.body_bytes_max);
            let answer = time::timeout_at(deadline, answer).await;
            let answer = answer.map_err(|_| self.late(true))?;
            match answer {
                Ok(answer) => {
                    connection.stale_at = time::now() + IDLE_MAX;
                    self.connection = Some(connection);
                    let wanted = header_text(answer.headers(), wanted);
                    return Ok((Response::of(answer), wanted));
                }
                Err(http1::Error::NotSent(unsent, _)) if reused => request = *unsent,
                Err(http1::Error::NotSent(_, error)) => return Err(self.unsent(&error)),
                Err(http1::Error::Broken(error)) => return Err(self.broken(&error)),
                Err(http1::Error::TooLarge(status)) => {
                    let (address, limit_bytes) = (self.address, self.body_bytes_max);
                    return Err(ClientError::TooLarge { address, status, limit_bytes });
                }
            }
        }
    }

    /// Returns the open connection and true, or a new one and false. The caller puts it back into
    /// `self` after the whole answer was read. Otherwise it is dropped and so closed.
    async fn connect(&mut self, deadline: Instant) -> Result<(Connection, bool), ClientError> {
        if event::ARE_READ
            && self.connection.as_ref().is_some_and(|open| time::now() >= open.stale_at)
        {
            event::IdleConnectionDropped.note();
        }
        let fresh = self.connection.take().filter(|open| time::now() < open.stale_at);
        if let Some(mut connection) = fresh {
            let ready = time::timeout_at(deadline, connection.sender.ready()).await;
            if ready.map_err(|_| self.late(false))?.is_ok() {
                return Ok((connection, true));
            }
        }
        let opened = time::timeout_at(deadline, self.open()).await;
        Ok((opened.map_err(|_| self.late(false))??, false))
    }

    async fn open(&self) -> Result<Connection, ClientError> {
        let failed = |source| ClientError::Connect { address: self.address, source };
        let stream = TcpStream::connect(self.address).await.map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        crate::runtime::net::keep_alive(&stream).map_err(failed)?;
        let stream = match &self.trust {
            Some(trust) => trust.connect(stream).await.map_err(failed)?,
            None => Stream::plain(stream),
        };
        let (sender, driver) = http1::Connection::open(stream)
            .await
            .map_err(|error| failed(io::Error::other(error)))?;
        let driver = task::spawn(driver);
        let mut connection = Connection { sender, driver, stale_at: time::now() + IDLE_MAX };
        let ready = connection.sender.ready().await;
        ready.map_err(|error| failed(io::Error::other(error)))?;
        Ok(connection)
    }

    fn late(&self, sent: bool) -> ClientError {
        ClientError::Deadline { address: self.address, sent }
    }

    fn broken(&self, error: &hyper::Error) -> ClientError {
        ClientError::Broken { address: self.address, reason: error.to_string() }
    }

    /// Makes the error of a new connection that closed before it took the request.
    fn unsent(&self, error: &hyper::Error) -> ClientError {
        let source = io::Error::new(io::ErrorKind::ConnectionReset, error.to_string());
        ClientError::Connect { address: self.address, source }
    }
}

impl Response {
    fn of(response: hyper::Response<Bytes>) -> Self {
        let (head, body) = response.into_parts();
        let text = |name| header_text(&head.headers, name);
        Self {
            status: head.status.as_u16(),
            context: text(CAUSAL_CONTEXT),
            expires_at: text(EXPIRES_AT),
            retry_after: text(header::RETRY_AFTER).and_then(|seconds| seconds.parse().ok()),
            content_type: text(header::CONTENT_TYPE),
            body,
        }
    }
}

fn late_outcome(sent: bool) -> &'static str {
    if sent { "outcome unknown" } else { "could not connect, so nothing was sent" }
}

fn header_text(headers: &HeaderMap, name: HeaderName) -> Option<String> {
    headers.get(name)?.to_str().ok().map(str::to_owned)
}
