//! Sends a request to one node after the other, until one answers it.
//!
//! A client stays with one node as long as that answers. A node that does not answer rests: the
//! others are asked first. Some writes must not be repeated. They go to another node only if the
//! last one has surely written nothing.
//!
//! A proxy may repeat a PUT or DELETE, and hide that the first one has worked. So those travel as
//! a POST.

use std::cmp::min;
use std::error::Error as StdError;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, HOST, HeaderName, HeaderValue};
use hyper::{Method, Uri};
use rustls::pki_types::ServerName;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use starling_http1::{self as http1, Connection, IDLE_MAX};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsConnector;

use crate::error::Error;
use crate::quorum::parameter;

/// Time for which a node is asked last, after it did not answer or could not do it.
const REST: Duration = Duration::from_secs(10);

/// Time until the nodes are asked again if none could do it. The store says so in `Retry-After`.
const PAUSE: Duration = Duration::from_secs(1);

/// A request that may be repeated leaves time for so many nodes.
const ATTEMPTS: u32 = 3;

/// Longest time that a node allows for a request.
const TIMEOUT_MAX_MS: u128 = 60_000;

/// Shortest long poll. A node needs a moment to look at a replica.
pub(crate) const WAIT_MIN: Duration = Duration::from_millis(100);

/// Longest answer.
const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A request that any node can answer.
pub(crate) struct Request<'a> {
    pub(crate) method: Method,
    pub(crate) path: &'a str,
    /// More parameters, each with a `&` after it.
    pub(crate) query: String,
    pub(crate) context: &'a str,
    /// When the value expires, as a read has returned it.
    pub(crate) expires_at: Option<String>,
    /// `If-Match` or `If-None-Match`.
    pub(crate) condition: Option<(HeaderName, String)>,
    pub(crate) value: Bytes,
    pub(crate) may_repeat: bool,
    pub(crate) poll: Option<Poll>,
}

/// What makes a read a long poll.
#[derive(Clone, Copy)]
pub(crate) struct Poll {
    /// When it ends, at whichever node.
    pub(crate) until: Instant,
    /// Status of the response if what it waits for has not come.
    pub(crate) no_news: u16,
}

impl<'a> Request<'a> {
    pub(crate) fn get(path: &'a str, query: String) -> Self {
        Self {
            method: Method::GET,
            path,
            query,
            context: "",
            expires_at: None,
            condition: None,
            value: Bytes::new(),
            may_repeat: true,
            poll: None,
        }
    }
}

/// An answer with status 200, 300, 304, or 404 for a key without a value.
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) context: String,
    pub(crate) expires_at: Option<String>,
    /// True if the key is in a last-write-wins bucket.
    pub(crate) is_lww: bool,
    pub(crate) is_linearizable: bool,
    pub(crate) etag: Option<String>,
    pub(crate) body: Box<RawValue>,
}

impl Answer {
    /// `None`: the body is no JSON.
    fn of(answer: &hyper::Response<Bytes>) -> Option<Self> {
        let status = answer.status().as_u16();
        let header = |name: &str| answer.headers().get(name).and_then(|text| text.to_str().ok());
        let context = header("causal-context").unwrap_or_default().to_owned();
        let expires_at = header("expires-at").map(str::to_owned);
        let is_lww = header("conflict-policy") == Some("lww");
        let is_linearizable = header("conflict-policy") == Some("linearizable");
        let etag = header("etag").map(|tag| tag.trim_start_matches("W/").replace('"', ""));
        let body = if status == 304 { b"null" } else { &answer.body()[..] };
        let body = serde_json::from_slice(body).ok()?;
        Some(Self { status, context, expires_at, is_lww, is_linearizable, etag, body })
    }

    /// Parses the body.
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_str(self.body.get()).map_err(|error| Error::Unavailable {
            reason: format!("unexpected response: {error}"),
            outcome_unknown: false,
        })
    }
}

/// An error document. Fields that it lacks are empty.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Problem {
    #[serde(rename = "type")]
    kind: String,
    detail: String,
    outcome: String,
}

impl Problem {
    pub(crate) fn of(status: u16, body: &RawValue) -> Self {
        let parsed = (status >= 400).then(|| serde_json::from_str(body.get()).ok());
        parsed.flatten().unwrap_or_default()
    }

    /// Fails with the error that a status means. A key without a value is none.
    pub(crate) fn check(self, status: u16, may_have_written: bool) -> Result<(), Error> {
        let Self { kind, detail, outcome } = self;
        if matches!(status, 200 | 300 | 304) || kind == "no-such-key" {
            return Ok(());
        }
        if status < 500 && !matches!(status, 408 | 429) || kind == "no-conditions" {
            return Err(Error::Refused { text: detail, status, kind });
        }
        // Only a proxy leaves out the type, and it does not know the outcome.
        let is_unknown = outcome == "unknown" || kind.is_empty();
        Err(Error::Unavailable { reason: detail, outcome_unknown: may_have_written && is_unknown })
    }
}

/// The nodes of a cluster.
pub(crate) struct Nodes {
    nodes: Vec<Node>,
    pub(crate) timeout: Duration,
}

/// The nodes until a deadline: first those that do not rest. Then it pauses, and begins again.
pub(crate) struct Turns<'a> {
    nodes: &'a Nodes,
    deadline: Instant,
    round: std::vec::IntoIter<&'a Node>,
}

/// One attempt at one node.
pub(crate) struct Turn<'a> {
    node: &'a Node,
    /// Time for the whole call, and what is left of it.
    timeout: Duration,
    left: Duration,
}

/// One node.
struct Node {
    url: Uri,
    host: String,
    authorization: Option<HeaderValue>,
    /// `None`: connections are not encrypted.
    tls: Option<(TlsConnector, ServerName<'static>)>,
    state: Mutex<State>,
}

struct State {
    /// The process that opened the connections.
    pid: u32,
    rests_until: Instant,
    /// Unused connections, with the time of their last use.
    unused: Vec<(Connection, Instant)>,
}

type Failure = Box<dyn StdError + Send + Sync>;

impl Nodes {
    pub(crate) fn are_several(&self) -> bool {
        self.nodes.len() > 1
    }

    pub(crate) fn new(
        urls: &[String],
        token: Option<&str>,
        tls: Option<&Arc<rustls::ClientConfig>>,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let authorization = token.map(|token| {
            let header = HeaderValue::try_from(format!("Bearer {}", token.trim()));
            header.map_err(|_| Error::Invalid("the token has characters of no token".to_owned()))
        });
        let mut authorization = authorization.transpose()?;
        if let Some(header) = &mut authorization {
            // Debug output does not show it.
            header.set_sensitive(true);
        }
        let nodes = urls.iter().map(|url| Node::new(url, authorization.clone(), tls));
        let mut nodes = nodes.collect::<Result<Vec<_>, _>>()?;
        if nodes.is_empty() {
            let text = "a store needs the address of a node, such as http://10.0.0.1:8001";
            return Err(Error::Invalid(text.to_owned()));
        }
        // So that clients spread over the nodes.
        let first = getrandom::u32().unwrap_or_default() as usize % nodes.len();
        nodes.rotate_left(first);
        // `Duration::MAX` would overflow the deadline of a call.
        Ok(Self { nodes, timeout: timeout.min(Duration::from_secs(crate::TTL_MAX_S)) })
    }

    /// Returns the end of a call that begins now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Returns the first answer.
    pub(crate) async fn ask(
        &self,
        request: &Request<'_>,
        deadline: Instant,
    ) -> Result<Answer, Error> {
        crate::arguments::context(request.context)?;
        let mut last = "no time was left".to_owned();
        let mut is_unknown = false;
        let mut turns = self.in_turn(deadline);
        while let Some(turn) = turns.next().await {
            match turn.ask(request).await {
                Err(Error::Unavailable { reason, outcome_unknown }) => {
                    is_unknown |= outcome_unknown;
                    if is_unknown && !request.may_repeat {
                        return Err(Error::Unavailable { reason, outcome_unknown });
                    }
                    last = reason;
                }
                Err(Error::Refused { text, .. }) if is_unknown => {
                    return Err(Error::Unavailable { reason: text, outcome_unknown: true });
                }
                answer => return answer,
            }
        }
        let reason = format!("the store did not answer in time: {last}");
        Err(Error::Unavailable { reason, outcome_unknown: is_unknown })
    }

    pub(crate) fn in_turn(&self, deadline: Instant) -> Turns<'_> {
        Turns { nodes: self, deadline, round: self.round() }
    }

    fn round(&self) -> std::vec::IntoIter<&Node> {
        let now = Instant::now();
        let mut nodes: Vec<&Node> = self.nodes.iter().collect();
        nodes.sort_by_cached_key(|node| node.state().rests_until.max(now));
        nodes.into_iter()
    }
}

impl<'a> Turns<'a> {
    pub(crate) async fn next(&mut self) -> Option<Turn<'a>> {
        if self.round.as_slice().is_empty() {
            sleep_until(min(Instant::now() + PAUSE, self.deadline)).await;
            self.round = self.nodes.round();
        }
        let left = self.deadline.saturating_duration_since(Instant::now());
        let node = self.round.next().filter(|_| !left.is_zero())?;
        Some(Turn { node, timeout: self.nodes.timeout, left })
    }
}

impl Turn<'_> {
    /// Sends a request once. After `Unavailable` the node rests.
    pub(crate) async fn ask(&self, request: &Request<'_>) -> Result<Answer, Error> {
        let attempt = if request.may_repeat { self.timeout / ATTEMPTS } else { self.timeout };
        let answer = self.node.ask(request, min(self.left, attempt)).await;
        if matches!(answer, Err(Error::Unavailable { .. })) {
            self.rest();
        }
        answer
    }

    /// Lets other nodes be asked first for a while.
    pub(crate) fn rest(&self) {
        self.node.state().rests_until = Instant::now() + REST;
    }
}

/// True if `host` is this machine, or the user has declared that the cluster has no TLS.
fn allows_plaintext(host: &str) -> bool {
    let is_loopback = host.eq_ignore_ascii_case("localhost")
        || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback());
    is_loopback || std::env::var_os("STARLING_SECURITY__TLS").is_some_and(|tls| tls == "none")
}

impl Node {
    fn new(
        url: &str,
        authorization: Option<HeaderValue>,
        tls: Option<&Arc<rustls::ClientConfig>>,
    ) -> Result<Self, Error> {
        if url.contains("starling_access_") {
            let text = "an address holds an access token: pass it in Options::token";
            return Err(Error::Invalid(text.to_owned()));
        }
        let wrong = || {
            let text = "is no address of a node: write it as http://10.0.0.1:8001";
            Error::Invalid(format!("{url} {text}"))
        };
        let url: Uri = url.parse().map_err(|_| wrong())?;
        let host = url.host().ok_or_else(wrong)?.trim_matches(['[', ']']).to_owned();
        let tls = match (url.scheme_str(), tls) {
            (Some("http"), _) if authorization.is_some() && !allows_plaintext(&host) => {
                return Err(Error::Invalid(format!(
                    "{url} would get the token in plaintext: use https://. If the cluster has no \
                     TLS, set STARLING_SECURITY__TLS=none"
                )));
            }
            (Some("http"), _) => None,
            (Some("https"), Some(config)) => {
                let name = ServerName::try_from(host.clone()).map_err(|_| wrong())?;
                Some((TlsConnector::from(config.clone()), name))
            }
            (Some("https"), None) => {
                let text = format!("{url} needs an authority: the file ca.pem of the cluster");
                return Err(Error::Invalid(text));
            }
            _ => return Err(wrong()),
        };
        let state =
            State { pid: std::process::id(), rests_until: Instant::now(), unused: Vec::new() };
        Ok(Self { url, host, authorization, tls, state: Mutex::new(state) })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // A panic under the lock leaves the state whole.
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.pid != std::process::id() {
            // After a fork. Dropping the connections would wake the runtime of the parent.
            std::mem::forget(std::mem::take(&mut state.unused));
            state.pid = std::process::id();
        }
        state
    }

    /// Sends a request once. A long poll adds its wait to `time`.
    async fn ask(&self, request: &Request<'_>, time: Duration) -> Result<Answer, Error> {
        let began = Instant::now();
        let wait = request.poll.map(|poll| poll.until.duration_since(began).max(WAIT_MIN));
        // The node gives up a little earlier, so that it can say why.
        let timeout_ms = (time.as_millis() * 9 / 10).clamp(1, TIMEOUT_MAX_MS);
        let waits = parameter("wait", wait.map(|wait| format!("{}ms", wait.as_millis())));
        let target = format!("{}?{}{waits}timeout_ms={timeout_ms}", request.path, request.query);
        let wait = wait.unwrap_or_default();
        let mut is_sent = false;
        let exchanged = timeout(time + wait, self.exchange(request, &target, &mut is_sent)).await;
        let may_have_written = is_sent && request.method != Method::GET;
        let unavailable = |why: &str| Error::Unavailable {
            reason: format!("{}: {why}", self.url),
            outcome_unknown: may_have_written,
        };
        let answer = exchanged.map_err(|_| unavailable("no answer"))?;
        let answer = answer.map_err(|error| unavailable(&error.to_string()))?;
        let status = answer.status().as_u16();
        let answer = Answer::of(&answer)
            .ok_or_else(|| error_of_page(&self.url, status, may_have_written))?;
        let mut problem = Problem::of(status, &answer.body);
        if problem.detail.is_empty() {
            problem.detail = format!("{} answers with status {status}", self.url);
        }
        problem.check(status, may_have_written)?;
        if request.poll.is_some_and(|poll| poll.no_news == status) && began.elapsed() < wait / 2 {
            // A node that stops ends its long polls at once. Asking it again would spin.
            return Err(unavailable("it ended the wait early"));
        }
        Ok(answer)
    }

    /// Sends a request, and sets `is_sent` if the node may have got a part of it.
    async fn exchange(
        &self,
        request: &Request<'_>,
        target: &str,
        is_sent: &mut bool,
    ) -> Result<hyper::Response<Bytes>, Failure> {
        let mut message = hyper::Request::new(Full::new(request.value.clone()));
        *message.method_mut() = request.method.clone();
        *message.uri_mut() = target.parse()?;
        let headers = message.headers_mut();
        let host = self.url.authority().map_or("", |authority| authority.as_str());
        headers.insert(HOST, HeaderValue::from_str(host)?);
        headers.extend(self.authorization.clone().map(|header| (AUTHORIZATION, header)));
        if !request.context.is_empty() {
            headers.insert("causal-context", HeaderValue::from_str(request.context)?);
        }
        if let Some(expires_at) = &request.expires_at {
            headers.insert("expires-at", HeaderValue::from_str(expires_at)?);
        }
        if let Some((name, tags)) = &request.condition {
            headers.insert(name, HeaderValue::from_str(tags)?);
        }
        if matches!(request.method, Method::PUT | Method::DELETE) {
            headers.insert("write-method", request.method.as_str().parse()?);
            *message.method_mut() = Method::POST;
        }
        self.send(message, is_sent).await
    }

    async fn send(
        &self,
        message: hyper::Request<Full<Bytes>>,
        is_sent: &mut bool,
    ) -> Result<hyper::Response<Bytes>, Failure> {
        *is_sent = false;
        let mut sender = self.connect().await?;
        *is_sent = true;
        let answer = sender.send(message, ANSWER_BYTES_MAX).await;
        *is_sent = !matches!(answer, Err(http1::Error::NotSent(..)));
        let answer = answer?;
        self.state().unused.push((sender, Instant::now()));
        Ok(answer)
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        loop {
            let unused = self.state().unused.pop();
            let Some((mut sender, since)) = unused else { break };
            // It is not ready if the node has closed it.
            if since.elapsed() < IDLE_MAX && sender.ready().await.is_ok() {
                return Ok(sender);
            }
        }
        let port = self.url.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let stream = TcpStream::connect((&*self.host, port)).await?;
        stream.set_nodelay(true)?;
        match &self.tls {
            Some((tls, name)) => open(tls.connect(name.clone(), stream).await?).await,
            None => open(stream).await,
        }
    }
}

/// The error for a response that is no JSON, and so comes from no node.
fn error_of_page(url: &Uri, status: u16, may_have_written: bool) -> Error {
    let text =
        format!("{url} answers with HTTP status {status} and no JSON, as the page of a proxy does");
    match status {
        // The proxy has no route or no room at the moment, and has not passed the request on.
        404 | 429 => Error::Unavailable { reason: text, outcome_unknown: false },
        400..500 if status != 408 => {
            Error::Refused { text, status, kind: "proxy-error".to_owned() }
        }
        _ => Error::Unavailable { reason: text, outcome_unknown: may_have_written },
    }
}

async fn open(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<Connection, Failure> {
    let (mut connection, driver) = Connection::open(stream).await?;
    tokio::spawn(driver);
    connection.ready().await?;
    Ok(connection)
}
