//! Encrypted connections, in the plans that have them: between nodes, and from clients.
//!
//! Each cluster begins with the same secret. What is drawn at random is drawn when nodes and
//! clients connect, from the run's seed.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use hyper::HeaderMap;
use starling::client::{Client, ClientError, Request, Response, bearer};
use starling::domain::access::secret::Secrets;
use starling::tls::{self, Stream, Tls, Trust};
use starling_world::fs::{File, OpenMode};
use starling_world::net::TcpStream;
use starling_world::time::Instant;
use tokio::sync::watch;

use super::credentials::{issue, second_secret};
use crate::evidence::operator::Token;
use crate::plan::ClusterPlan;

/// The file with the secret, on the disk of each node.
pub(crate) const SECRET_FILE: &str = "/secret";

const SECRET: &str =
    "starling_secret_b5a4f9dcfcaaa956ec0a0ca086f58a1735a41200b646996e03f2321bc2fc7d0db5692f56";

/// What a member called `name` encrypts with.
pub(crate) fn certificate_of(name: &str) -> Tls {
    let (_never_changes, secrets) = watch::channel(Arc::new(secrets()));
    let options = tls::Options { member: name.to_owned(), ..tls::Options::default() };
    Tls::new(secrets, options).expect("the cryptography works")
}

/// The secret file with which a cluster begins.
pub(crate) fn secrets() -> Secrets {
    SECRET.parse().expect("the secret has no typo")
}

/// Which nodes the clients of `plan` trust. `None`: their connections are not encrypted.
fn trust(plan: &ClusterPlan) -> Option<Trust> {
    static TRUST: [OnceLock<Trust>; 2] = [OnceLock::new(), OnceLock::new()];
    let rotates = plan.access.is_some_and(|access| access.rotate_ms.is_some());
    let trust = || {
        let secrets = Secrets { other: rotates.then(second_secret), ..secrets() };
        Trust::in_cluster(&secrets).expect("the cryptography works")
    };
    plan.settings.tls.then(|| TRUST[usize::from(rotates)].get_or_init(trust).clone())
}

/// A client that sends the current token with all rights, if nodes require one.
pub(crate) struct Caller {
    client: Client,
    plan: Arc<ClusterPlan>,
}

impl Caller {
    /// Sends `request`, and waits for the response until `deadline`.
    pub(crate) async fn send(
        &mut self,
        request: Request,
        deadline: Instant,
    ) -> Result<Response, ClientError> {
        Ok(self.send_with(request, HeaderMap::new(), deadline).await?.0)
    }

    /// [`send`](Self::send) with further `headers`. Also returns the ETag of the response.
    pub(crate) async fn send_with(
        &mut self,
        request: Request,
        headers: HeaderMap,
        deadline: Instant,
    ) -> Result<(Response, Option<String>), ClientError> {
        #[cfg(test)]
        crate::run::api_coverage::record(&self.plan, &request, &headers);
        if let Some(header) = access_token(&self.plan).and_then(|token| bearer(&token).ok()) {
            self.client.set_authorization(header);
        }
        self.client.send_with(request, headers, deadline).await
    }
}

/// The token that clients send now; `None`: nodes require none.
pub(crate) fn access_token(plan: &ClusterPlan) -> Option<String> {
    issue(plan.access?, Token::Full)
}

/// A client of the node at `address`.
pub(crate) fn client(plan: &Arc<ClusterPlan>, address: SocketAddr) -> Caller {
    Caller { client: anonymous_client(plan, address), plan: Arc::clone(plan) }
}

/// A client of the node at `address` without an access token.
pub(crate) fn anonymous_client(plan: &ClusterPlan, address: SocketAddr) -> Client {
    Client::new(address).with_tls(trust(plan))
}

/// Connects to the node at `address`, as a client does.
pub(crate) async fn connect(plan: &ClusterPlan, address: SocketAddr) -> io::Result<Stream> {
    let stream = TcpStream::connect(address).await?;
    match trust(plan) {
        Some(trust) => trust.connect(stream).await,
        None => Ok(Stream::plain(stream)),
    }
}

/// Writes the secret file of this machine, unless it is there already.
pub(crate) async fn write_secret() -> io::Result<()> {
    let path = Path::new(SECRET_FILE);
    let file = match File::open(path, OpenMode::CreateNew).await {
        // The machine may have lost its power before the text was durable.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            File::open(path, OpenMode::ReadWrite).await?
        }
        file => file?,
    };
    if file.read_at(0, SECRET.len()).await? != SECRET.as_bytes() {
        file.write_all_at_and_sync(0, SECRET.into()).await?;
    }
    Ok(())
}
