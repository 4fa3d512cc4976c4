//! The `--node` argument, and requests to that node.

use std::fmt;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use hyper::header::HeaderValue;
use hyper::{HeaderMap, Method};
use starling_api::data::Problem;

use super::credentials::{Credentials, can_trust, secret_file};
use super::{Exit, Failure};
use crate::client::{Client, ClientError, Request, Response};
use crate::config::Config;
use crate::config::address::{HostPort, is_loopback};
use crate::domain::key::Printable;
use crate::http::write_method::{self, WRITE_METHOD};
use crate::runtime::time;
use crate::tls::NotEncrypted;

pub(super) mod addresses;
pub(super) mod default;
mod transport;

/// Address of a node's HTTP interface: `http://127.0.0.1:8001`. Without a scheme it is `https` for
/// other machines, if the command knows which nodes to trust. A command with credentials also
/// upgrades `http`: see [`transport`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeUrl {
    at: HostPort,
    is_encrypted: bool,
    /// True if `is_encrypted` comes from the node's config file, and so is final.
    is_configured: bool,
    /// The secret file of its cluster, if it is known.
    secret_file: Option<PathBuf>,
}

impl FromStr for NodeUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<NodeUrl, String> {
        let (scheme, at) = match text.split_once("://") {
            Some((scheme @ ("http" | "https"), at)) => (Some(scheme), at),
            Some(_) | None => (None, text),
        };
        let at = at.strip_suffix('/').unwrap_or(at);
        let wrong = |_| "allowed: http://host:port, such as http://127.0.0.1:8001".to_owned();
        let at: HostPort = at.parse().map_err(wrong)?;
        let is_encrypted = match scheme {
            Some(scheme) => scheme == "https",
            None => !is_loopback(&at.host) && can_trust() && !transport::is_tls_off(),
        };
        Ok(NodeUrl { at, is_encrypted, is_configured: false, secret_file: None })
    }
}

impl NodeUrl {
    /// The node of this configuration, which runs on this machine. It may listen at all addresses.
    ///
    /// # Errors
    /// `http` is not `host:port`.
    pub(super) fn on_this_machine(config: &Config) -> Result<NodeUrl, Failure> {
        let mut node: NodeUrl = config.http.parse().map_err(Failure::usage)?;
        for (all, loopback) in [("0.0.0.0", "127.0.0.1"), ("::", "::1")] {
            if node.at.host == all {
                loopback.clone_into(&mut node.at.host);
            }
        }
        node.is_encrypted = config.encrypts_clients();
        node.is_configured = true;
        node.secret_file =
            Some(config.secret_file.clone()).filter(|path| !path.as_os_str().is_empty());
        Ok(node)
    }

    /// Returns the credentials for connections to this node at `address`, with TLS where
    /// [`transport`] demands it. Every command that makes its own connections gets them here.
    ///
    /// # Errors
    /// A token or a file cannot be used, or nothing says which nodes to trust.
    pub(super) async fn credentials(
        &self,
        address: SocketAddr,
        deadline: time::Instant,
    ) -> Result<Credentials, Failure> {
        let secret_file = self.secret_file.clone().or_else(secret_file);
        let is_upgraded = !self.is_encrypted
            && !self.is_configured
            && transport::needs_tls(address, deadline).await?;
        let host = (self.is_encrypted || is_upgraded).then_some(&*self.at.host);
        Credentials::of_command(host, secret_file.as_deref()).await.map_err(|mut failure| {
            if is_upgraded && !can_trust() {
                failure.message.push_str(transport::PLAINTEXT_HINT);
            }
            failure
        })
    }
}

impl fmt::Display for NodeUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_encrypted { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.at)
    }
}

/// Sends one request to the node and waits for its answer.
///
/// # Errors
/// The node cannot be found or reached, or does not answer. An answer with an error status is an
/// answer.
pub(super) async fn ask(
    node: &NodeUrl,
    request: Request,
    timeout: Duration,
) -> Result<Response, Failure> {
    Ok(ask_with(node, request, HeaderMap::new(), timeout).await?.0)
}

/// A request that got no response.
pub(super) struct Unanswered {
    pub(super) failure: Failure,
    /// True for a write that was sent.
    pub(super) may_have_effect: bool,
}

impl From<Failure> for Unanswered {
    fn from(failure: Failure) -> Self {
        Self { failure, may_have_effect: false }
    }
}

impl From<Unanswered> for Failure {
    fn from(unanswered: Unanswered) -> Self {
        unanswered.failure
    }
}

/// [`ask`] with further `headers`. Also returns the ETag of the answer.
pub(super) async fn ask_with(
    node: &NodeUrl,
    request: Request,
    headers: HeaderMap,
    timeout: Duration,
) -> Result<(Response, Option<String>), Unanswered> {
    let deadline = time::now() + timeout;
    let address = addresses::choose(&node.at.to_string(), deadline).await?;
    let credentials = node.credentials(address, deadline).await?;
    let is_write = !request.method.is_safe();
    let answer = send_once(credentials.client(address), request, headers, deadline).await;
    answer.map_err(|error| match error {
        ClientError::Broken { .. } | ClientError::Deadline { sent: true, .. } if is_write => {
            let failure = Failure::unavailable(format!("{error}\n  {MAY_HAVE_EFFECT}"));
            Unanswered { failure, may_have_effect: true }
        }
        ClientError::Broken { .. }
        | ClientError::Deadline { .. }
        | ClientError::Invalid { .. }
        | ClientError::Connect { .. }
        | ClientError::TooLarge { .. } => no_response(&error).into(),
    })
}

/// Sends a request so that no proxy repeats it, if it writes a key.
async fn send_once(
    mut client: Client,
    mut request: Request,
    mut headers: HeaderMap,
    deadline: time::Instant,
) -> Result<(Response, Option<String>), ClientError> {
    if let Some(method) = write_method::value_for(&request.method, &request.target) {
        request.method = Method::POST;
        headers.insert(WRITE_METHOD, HeaderValue::from_static(method));
    }
    client.send_with(request, headers, deadline).await
}

const MAY_HAVE_EFFECT: &str =
    "it may have taken effect: check that before you run the command again";

/// Makes a failure of a request that got no response.
fn no_response(error: &ClientError) -> Failure {
    let hint = match speaks_no_tls(error) {
        true => transport::PLAINTEXT_HINT,
        false => "\n  try another node with --node, or see: starling dev",
    };
    Failure::unavailable(format!("{error}{hint}"))
}

/// True if a handshake got something other than TLS back. A wrong certificate is not such a case.
fn speaks_no_tls(error: &ClientError) -> bool {
    let ClientError::Connect { source, .. } = error else { return false };
    let is_plaintext = source.get_ref().is_some_and(|cause| cause.is::<NotEncrypted>());
    is_plaintext || source.kind() == ErrorKind::UnexpectedEof
}

/// Makes a failure of an answer with an error status. `doing` says what failed: "cannot read b/k".
pub(super) fn failure(doing: &str, answer: &Response) -> Failure {
    let exit = match answer.status {
        404 => Exit::NotFound,
        409 | 412 => Exit::Conflict,
        408 | 429 => Exit::Unavailable,
        400..=499 | 501 => Exit::Usage,
        _ => Exit::Unavailable,
    };
    let problem: Problem = serde_json::from_slice(&answer.body).unwrap_or_default();
    let status = answer.status;
    let text = [problem.detail, problem.title]
        .into_iter()
        .find(|text| !text.is_empty())
        .unwrap_or_else(|| format!("HTTP status {status}"));
    let hint = match (answer.status, answer.retry_after) {
        (401, _) => {
            "\n  commands take it from STARLING_TOKEN, or make one with the secret file in \
                     STARLING_SECRET_FILE"
                .to_owned()
        }
        (_, Some(seconds)) => format!("\n  try again in {seconds} s"),
        (_, None) => String::new(),
    };
    Failure { exit, message: format!("{}: {}{hint}", Printable(doing), Printable(&text)) }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn answer(status: u16, body: &'static str, retry_after: Option<u64>) -> Response {
        let body = Bytes::from_static(body.as_bytes());
        Response { status, context: None, expires_at: None, retry_after, content_type: None, body }
    }

    #[test]
    fn scheme_of_url_is_optional() {
        for text in ["http://127.0.0.1:8001", "127.0.0.1:8001", "http://127.0.0.1:8001/"] {
            assert_eq!(text.parse::<NodeUrl>().unwrap().to_string(), "http://127.0.0.1:8001");
        }
        assert_eq!("https://db1:8001/".parse::<NodeUrl>().unwrap().to_string(), "https://db1:8001");
        for text in ["https://a", "http://a", "ftp://a:1", "http://a:1/v1", ""] {
            assert!(text.parse::<NodeUrl>().is_err(), "{text}");
        }
    }

    #[test]
    fn node_that_listens_everywhere_is_asked_on_loopback() {
        let asked = |http: &str, secret: &str| {
            let mut config = Config::new("c", "n1", Vec::new());
            config.http = http.to_owned();
            config.secret_file = secret.into();
            NodeUrl::on_this_machine(&config).unwrap().to_string()
        };
        assert_eq!(asked("0.0.0.0:8001", ""), "http://127.0.0.1:8001");
        assert_eq!(asked("[::]:8001", "secret"), "https://[::1]:8001");
        assert_eq!(asked("10.0.0.1:80", "secret"), "https://10.0.0.1:80");
        assert_eq!(asked("127.0.0.1:80", "secret"), "http://127.0.0.1:80");
    }

    #[test]
    fn failure_says_what_failed_and_what_to_try() {
        let body = r#"{"type":"quorum-unmet","detail":"1 of 2 replicas answered"}"#;
        let unmet = failure("cannot read b/k", &answer(503, body, Some(1)));
        assert_eq!(unmet.exit, Exit::Unavailable);
        let text = "cannot read b/k: 1 of 2 replicas answered\n  try again in 1 s";
        assert_eq!(unmet.message, text);
        let html = failure("cannot read b/k", &answer(400, "<html>", None));
        assert_eq!(html, Failure::usage("cannot read b/k: HTTP status 400"));
    }
}
