//! Encrypted connections: between nodes, and from clients.
//!
//! The [secret](starling_domain::access::secret) of the cluster is the whole key infrastructure.
//! Each node derives the same certificate authority from it, and makes a certificate of its own
//! when it starts. So there is nothing to issue, to renew or to copy.
//!
//! ```text
//! secret ──▶ authority ──signs──▶ certificate of this node     in memory only
//!                └──────verifies──▶ certificates of others
//! ```
//!
//! - *Between nodes* both sides show a certificate (TLS 1.3, mutual). Without the secret a caller
//!   gets no further, and learns no name of the cluster. After that the nodes
//!   [shake hands](crate::introduction), and each name must be the one in the certificate.
//! - *Clients* verify the node, and prove who they are with an access token. They may get a
//!   certificate of the operator's own.
//!
//! While a running cluster [changes over](Options::transition) to encryption, plain connections
//! count too.
//!
//! Certificates are valid from 2000 to 9999. An end would protect nothing, since each node that has
//! the secret could renew its own. And it would stop clusters whose clocks are wrong.
//!
//! | file | what |
//! |---|---|
//! | `authority` | certificates |
//! | `client_authority` | the P-256 CA, which browsers need |
//! | `for_clients` | chooses the certificate for each client |
//! | `handshakes` | measures what a handshake costs |
//! | `own_certificate` | the one that the operator may give for clients |
//! | `provider` | what all connections have in common |
//! | `stream` | a connection, encrypted or not |
//! | `verify` | names another secret in messages |

mod authority;
mod client_authority;
mod for_clients;
mod handshakes;
mod own_certificate;
mod provider;
mod stream;
pub mod validity;
mod verify;

use std::io;
use std::sync::{Arc, Mutex};

use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::AsyncReadExt;
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use authority::Authority;
pub use client_authority::authority_pem;
use for_clients::ForClients;
pub use handshakes::Handshakes;
pub use own_certificate::{OwnCertificate, OwnCertificateError};
use starling_domain::access::secret::{Secret, Secrets};
use starling_runtime::net::TcpStream;
use starling_runtime::sync::lock;
use stream::Opened;
pub use stream::Stream;
pub use verify::NotEncrypted;

/// The first byte of every TLS connection: the type of a handshake record.
const HANDSHAKE: u8 = 22;

/// Encrypts the connections of a node. Clones are one.
#[derive(Clone)]
pub struct Tls {
    inner: Arc<Inner>,
}

/// What a node shows to others, and whether they have to encrypt.
#[derive(Default)]
pub struct Options {
    /// Name of the node.
    pub member: String,
    /// Names and addresses without ports, at which clients reach it.
    pub hosts: Vec<String>,
    /// The operator's own certificate for clients, now and later. `None`: the node makes one.
    pub own_certificate: Option<watch::Receiver<Arc<OwnCertificate>>>,
    /// True while a running cluster changes over to encryption: some nodes and clients do not
    /// encrypt yet.
    pub transition: bool,
}

struct Inner {
    options: Options,
    state: Mutex<State>,
}

struct State {
    secrets: watch::Receiver<Arc<Secrets>>,
    /// Replaced when the secrets change. Open connections stay.
    configs: Configs,
}

#[derive(Clone)]
struct Configs {
    secrets: Arc<Secrets>,
    for_peers: Arc<ServerConfig>,
    for_clients: Arc<ServerConfig>,
    to_peers: Arc<ClientConfig>,
}

/// What the other side of a new connection speaks.
pub enum Accepted {
    /// The connection is encrypted.
    Encrypted(Stream),
    /// The other side does not encrypt. Nothing was read from it that the stream does not give
    /// again.
    Plain(Stream),
}

impl Tls {
    /// Encrypts for the node of `options`. New connections always use the present `secrets`.
    ///
    /// # Errors
    /// A host is no name that a certificate can have.
    pub fn new(mut secrets: watch::Receiver<Arc<Secrets>>, options: Options) -> io::Result<Self> {
        let present = secrets.borrow_and_update().clone();
        let configs = Configs::new(&present, &options)?;
        let state = Mutex::new(State { secrets, configs });
        Ok(Self { inner: Arc::new(Inner { options, state }) })
    }

    /// True while plain connections count too. See [`Options::transition`].
    pub fn is_transition(&self) -> bool {
        self.inner.options.transition
    }

    fn configs(&self) -> Configs {
        let Inner { options, state } = &*self.inner;
        let mut state = lock(state);
        if state.secrets.has_changed().unwrap_or(false) {
            let secrets = state.secrets.borrow_and_update().clone();
            match Configs::new(&secrets, options) {
                Ok(configs) => state.configs = configs,
                Err(error) => tracing::error!(%error, "cannot make a certificate"),
            }
        }
        state.configs.clone()
    }

    /// Encrypts a connection to the node `member`. `None`: any node of the cluster may be there.
    ///
    /// # Errors
    /// The other side is another node, has another secret, or speaks no TLS 1.3.
    pub async fn connect(&self, stream: TcpStream, member: Option<&str>) -> io::Result<Stream> {
        let Configs { secrets, to_peers, .. } = self.configs();
        let name = match member {
            Some(member) => authority::member_name(&secrets.signing, member),
            None => authority::any_node(),
        };
        connect(to_peers, stream, name).await
    }

    /// True if `certificate`, which another node has shown, is that of `member`.
    pub(crate) fn is_of_member(&self, certificate: &CertificateDer<'_>, member: &str) -> bool {
        authority::is_of_member(certificate, &self.configs().secrets, member)
    }

    /// Answers the first bytes of another node.
    ///
    /// # Errors
    /// It has another secret, or speaks no TLS 1.3.
    pub(crate) async fn accept_peer(&self, stream: TcpStream) -> io::Result<Accepted> {
        let config = self.configs().for_peers;
        accept(config, stream).await
    }

    /// Answers the first bytes of a client.
    ///
    /// # Errors
    /// The client speaks no TLS 1.3, or does not trust this node.
    pub async fn accept_client(&self, stream: TcpStream) -> io::Result<Accepted> {
        let config = self.configs().for_clients;
        accept(config, stream).await
    }
}

async fn accept(config: Arc<ServerConfig>, mut stream: TcpStream) -> io::Result<Accepted> {
    let mut first = [0];
    stream.read_exact(&mut first).await?;
    let opened = Opened::after(first[0], stream);
    if first[0] != HANDSHAKE {
        return Ok(Accepted::Plain(Stream::Plain(opened)));
    }
    let stream = TlsAcceptor::from(config).accept(opened).await;
    let stream = stream.map_err(verify::in_plain_words)?;
    Ok(Accepted::Encrypted(Stream::encrypted(stream)))
}

async fn connect(
    config: Arc<ClientConfig>,
    stream: TcpStream,
    name: ServerName<'static>,
) -> io::Result<Stream> {
    let stream = TlsConnector::from(config).connect(name, Opened::new(stream)).await;
    stream.map(Stream::encrypted).map_err(verify::in_plain_words)
}

impl Configs {
    fn new(secrets: &Arc<Secrets>, options: &Options) -> io::Result<Self> {
        let signing = Authority::of(&secrets.signing)?;
        let Options { member, hosts, .. } = options;
        let (certificate, key) = signing.node_certificate(secrets, member, hosts)?;
        let chain = vec![certificate.clone()];
        let derived = CertifiedKey::from_der(chain, key.clone_key(), &provider::provider());
        let derived = derived.map_err(io::Error::other)?;
        let roots = Arc::new(roots(secrets)?);
        let known = fingerprints(secrets);

        let callers = verify::callers(roots.clone(), known.clone())?;
        let for_peers = provider::server()?
            .with_client_cert_verifier(callers)
            .with_single_cert(vec![certificate.clone()], key.clone_key())
            .map_err(io::Error::other)?;
        let for_clients = provider::server_for_clients()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(ForClients::new(derived, &secrets.signing, options)));
        let mut to_peers = provider::client()?
            .dangerous()
            .with_custom_certificate_verifier(verify::called(roots, known)?)
            .with_client_auth_cert(vec![certificate], key)
            .map_err(io::Error::other)?;
        to_peers.resumption = Resumption::disabled();
        let without_tickets = |mut config: ServerConfig| {
            config.send_tls13_tickets = 0;
            Arc::new(config)
        };
        Ok(Self {
            secrets: secrets.clone(),
            for_peers: without_tickets(for_peers),
            for_clients: without_tickets(for_clients),
            to_peers: Arc::new(to_peers),
        })
    }
}

/// Names the secrets in messages.
fn fingerprints(secrets: &Secrets) -> String {
    let names: Vec<String> = secrets.accepted().map(Secret::fingerprint).collect();
    names.join(" and ")
}

fn roots(secrets: &Secrets) -> io::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for secret in secrets.accepted() {
        let certificate = Authority::of(secret)?.certificate()?;
        roots.add(certificate).map_err(io::Error::other)?;
    }
    Ok(roots)
}

/// The nodes that a client trusts.
#[derive(Clone)]
pub struct Trust {
    config: Arc<ClientConfig>,
    /// The name that the node's certificate must have.
    name: ServerName<'static>,
}

impl std::fmt::Debug for Trust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Trust({:?})", self.name)
    }
}

impl Trust {
    /// Trusts every node that has one of these secrets, whatever its address.
    ///
    /// # Errors
    /// None, unless the cryptography fails.
    pub fn in_cluster(secrets: &Secrets) -> io::Result<Self> {
        let verifier = verify::called(Arc::new(roots(secrets)?), fingerprints(secrets))?;
        let config = provider::client()?.dangerous().with_custom_certificate_verifier(verifier);
        Ok(Self::new(config.with_no_client_auth(), authority::any_node()))
    }

    /// Trusts nodes whose certificate is signed by one of `authorities` and names `host`.
    ///
    /// # Errors
    /// `host` is no name that a certificate can have, or an authority is none.
    pub fn in_authorities(
        authorities: Vec<CertificateDer<'static>>,
        host: &str,
    ) -> io::Result<Self> {
        let mut roots = RootCertStore::empty();
        for authority in authorities {
            roots.add(authority).map_err(io::Error::other)?;
        }
        let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let config = provider::client_with_clock()?.with_root_certificates(roots);
        Ok(Self::new(config.with_no_client_auth(), host))
    }

    fn new(mut config: ClientConfig, name: ServerName<'static>) -> Self {
        config.resumption = Resumption::disabled();
        Self { config: Arc::new(config), name }
    }

    /// Encrypts a connection to a node.
    ///
    /// # Errors
    /// The other side is no trusted node, or speaks no TLS 1.3.
    pub async fn connect(&self, stream: TcpStream) -> io::Result<Stream> {
        connect(self.config.clone(), stream, self.name.clone()).await
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
