//! The files with which this node proves who it is: the
//! [secret file](crate::domain::access::secret), and the operator's own certificate with its key.
//! Only this module reads them.
//!
//! ```text
//! secret file ───┐
//! certificate ───┴─every 5 s──> check ──> CurrentSecrets ──> gossip, access tokens, encryption
//! ```
//!
//! A changed file counts from the next look on, without a restart. If the new file cannot be used,
//! what was read before stays in use, and the log says why. A node without such files never looks
//! for them.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use starling_text::shell;
use tokio::sync::watch;

use crate::config::{Config, Security};
use crate::cryptography::check_processor;
use crate::domain::access::secret::{FILE_BYTES_MAX, Secrets, SecretsError};
use crate::runtime::fs::{File, OpenMode};
use crate::runtime::{net, task, time};
use crate::tls::validity::Validity;
use crate::tls::{self, OwnCertificate, OwnCertificateError, Tls};

/// Highest number of bytes in the file of a certificate, or of its key.
const CERTIFICATE_BYTES_MAX: usize = 256 << 10;

/// Time between two looks at a file.
const LOOK_EVERY: Duration = Duration::from_secs(5);

const ADD_A_SECRET: &str = "type `starling secret > secret` beside the configuration file, and add \
                            `secret_file: secret` to it";

/// A file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecretFileError {
    /// The configuration names none, and the node is open to other machines.
    #[error(
        "other machines can reach {address}, and without a secret the node cannot tell who may use \
         it: {ADD_A_SECRET}"
    )]
    Missing {
        /// Address at which the node listens.
        address: String,
    },
    /// The configuration names none, and requires what only a secret gives.
    #[error("security.access and security.tls can be required only with a secret: {ADD_A_SECRET}")]
    Required,
    /// It cannot be read.
    #[error(
        "cannot read the secret file {path}: {source}; copy it from another node, or for a new \
         cluster type `starling secret > {}`",
        shell::quote(.path)
    )]
    Unread {
        /// The file.
        path: String,
        /// The cause.
        source: std::io::Error,
    },
    /// Other users of the machine may read or change it.
    #[error(
        "other users may read or change {path}, which is secret: type `chmod 600 {}`",
        shell::quote(.path)
    )]
    NotPrivate {
        /// The file.
        path: String,
    },
    /// A name or address of the node cannot be in a certificate.
    #[error("cannot make a certificate: {0}; check http, advertise.http and security.names")]
    Host(std::io::Error),
    /// The machine cannot encrypt.
    #[error("cannot use the secret file: {0}")]
    Processor(std::io::Error),
    /// Its text is wrong.
    #[error("the secret file {path} has an error: {source}")]
    Wrong {
        /// The file.
        path: String,
        /// The cause.
        source: SecretsError,
    },
    /// The file of the certificate, or of its key, cannot be read.
    #[error("cannot read {path}: {source}; check security.certificate and security.key")]
    CertificateUnread {
        /// The file.
        path: String,
        /// The cause.
        source: std::io::Error,
    },
    /// The certificate or its key is wrong.
    #[error("cannot use the certificate {certificate} with the key {key}: {source}")]
    CertificateWrong {
        /// The file of the certificate.
        certificate: String,
        /// The file of the key.
        key: String,
        /// The cause.
        source: OwnCertificateError,
    },
}

/// The secrets of this node, now and after each change of a file.
#[derive(Clone, Debug, Default)]
pub struct CurrentSecrets {
    /// `None`: the node has no secret file.
    published: Option<watch::Receiver<Arc<Secrets>>>,
    /// `None`: the node makes the certificate for clients.
    own_certificate: Option<watch::Receiver<Arc<OwnCertificate>>>,
    is_transition: bool,
}

impl CurrentSecrets {
    /// Reads the files that `config` names. Reads them again from time to time, until all clones of
    /// the result are dropped.
    ///
    /// # Errors
    /// [`SecretFileError`], which says what to do.
    pub async fn start(config: &Config) -> Result<Self, SecretFileError> {
        let Some(secrets) = read_for(config).await? else { return Ok(Self::default()) };
        check_processor().map_err(SecretFileError::Processor)?;
        let path = config.secret_file.clone();
        if path.starts_with("/run/credentials") {
            tracing::warn!(
                "the secret file is a copy that systemd made at start (LoadCredential): token \
                 revocation and secret rotation need a restart until secret_file names the original"
            );
        }
        let read_again = move || {
            let path = path.clone();
            async move { read(&path).await }
        };
        let published = Some(publish("the secret file", secrets, read_again));

        let Security { certificate, key, transition, .. } = config.security.clone();
        let own_certificate = match certificate.as_os_str().is_empty() {
            true => None,
            false => {
                if !config.encrypts_clients() {
                    tracing::warn!(
                        "security.certificate is set, but clients need not encrypt here: set \
                         security.tls to required"
                    );
                }
                let first = read_certificate(certificate.clone(), key.clone()).await?;
                if let Some(warning) = warning_of(&first) {
                    tracing::warn!("the certificate {} {warning}", certificate.display());
                }
                let read_again = move || read_certificate(certificate.clone(), key.clone());
                Some(publish("the certificate", first, read_again))
            }
        };
        if transition {
            tracing::warn!(
                "security.transition is true: nodes and clients may still do without encryption, \
                 and clients without access tokens. When all nodes run with it, and all clients \
                 use https and a token, restart each node without it"
            );
        }
        Ok(Self { published, own_certificate, is_transition: transition })
    }

    /// True while the cluster changes over to a secret: some nodes and clients may have none yet.
    pub fn is_transition(&self) -> bool {
        self.is_transition
    }

    /// Returns the secrets at this moment. `None`: the node has no secret file.
    pub fn get(&self) -> Option<Arc<Secrets>> {
        self.published.as_ref().map(|published| published.borrow().clone())
    }

    /// The dates of the operator's own certificate.
    pub(crate) fn certificate_validity(&self) -> Option<Validity> {
        self.own_certificate.as_ref()?.borrow().validity()
    }

    /// What is wrong with those dates now, such as "expires in 3 days".
    pub(crate) fn certificate_warning(&self) -> Option<String> {
        warning_of(&self.own_certificate.as_ref()?.borrow())
    }

    /// What encrypts the connections of the node. `None`: it has no secret file.
    ///
    /// # Errors
    /// [`SecretFileError::Host`].
    pub fn encryption(&self, config: &Config) -> Result<Option<Tls>, SecretFileError> {
        let Some(secrets) = self.published.clone() else { return Ok(None) };
        let options = tls::Options {
            member: config.node.clone(),
            hosts: config.hosts(),
            own_certificate: self.own_certificate.clone(),
            transition: self.is_transition,
        };
        Tls::new(secrets, options).map(Some).map_err(SecretFileError::Host)
    }

    /// Waits until the secrets have changed since the last call. Waits forever if they cannot.
    pub async fn changed(&mut self) {
        if let Some(published) = &mut self.published
            && published.changed().await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }
}

/// Reads the secret file that `config` names. `None`: the node has none and needs none.
///
/// # Errors
/// [`SecretFileError`], which says what to do.
pub(crate) async fn read_for(config: &Config) -> Result<Option<Secrets>, SecretFileError> {
    if config.has_secret() {
        return read(&config.secret_file).await.map(Some);
    }
    check_exposure(config)?;
    if config.needs_access_tokens() || config.encrypts_clients() {
        return Err(SecretFileError::Required);
    }
    Ok(None)
}

/// Checks that a node without a secret listens only on loopback.
///
/// # Errors
/// [`SecretFileError::Missing`].
pub(crate) fn check_exposure(config: &Config) -> Result<(), SecretFileError> {
    match config.exposed_address() {
        Some(address) if !config.has_secret() && !net::IS_ISOLATED => {
            Err(SecretFileError::Missing { address: address.to_owned() })
        }
        Some(_) | None => Ok(()),
    }
}

/// Reads the secret file at `path`.
///
/// # Errors
/// [`SecretFileError`], which says what to do.
pub async fn read(path: &Path) -> Result<Secrets, SecretFileError> {
    let shown = || redacted(path);
    let unread = |source| SecretFileError::Unread { path: shown(), source };
    let file = File::open(path, OpenMode::Read).await.map_err(unread)?;
    if !file.is_private().await.map_err(unread)? {
        return Err(SecretFileError::NotPrivate { path: shown() });
    }
    // One byte more shows that the file is too long.
    let bytes = file.read_at(0, FILE_BYTES_MAX + 1).await.map_err(unread)?;
    let secrets = Secrets::from_file(&bytes);
    secrets.map_err(|source| SecretFileError::Wrong { path: shown(), source })
}

/// Formats `path` for a message. A secret or token that was given in place of a path is hidden.
pub(crate) fn redacted(path: &Path) -> String {
    /// Secrets and tokens are longer than this, and names of files seldom are.
    const CREDENTIAL_BYTES_MIN: usize = 64;

    let text = path.display().to_string();
    let is_credential = |name: &str| {
        name.len() >= CREDENTIAL_BYTES_MIN
            && (name.contains("starling_secret_") || name.contains("starling_access_"))
    };
    match text.split('/').any(is_credential) {
        true => "(a secret or token in place of a file name)".to_owned(),
        false => text,
    }
}

/// What is wrong with the dates of `certificate` now.
pub(crate) fn warning_of(certificate: &OwnCertificate) -> Option<String> {
    certificate.validity()?.warning(time::wall_clock_ms() / 1_000)
}

/// Reads the operator's own certificate and its key.
pub(crate) async fn read_certificate(
    certificate: PathBuf,
    key: PathBuf,
) -> Result<OwnCertificate, SecretFileError> {
    let shown = |path: &Path| path.display().to_string();
    let open = async |path: &Path| {
        let unread = |source| SecretFileError::CertificateUnread { path: shown(path), source };
        let file = File::open(path, OpenMode::Read).await.map_err(unread)?;
        let is_private = file.is_private().await.map_err(unread)?;
        let bytes = file.read_at(0, CERTIFICATE_BYTES_MAX).await.map_err(unread)?;
        Ok((bytes, is_private))
    };
    let (certificate_pem, _) = open(&certificate).await?;
    let (key_pem, is_private) = open(&key).await?;
    if !is_private {
        return Err(SecretFileError::NotPrivate { path: shown(&key) });
    }
    OwnCertificate::from_pem(&certificate_pem, &key_pem).map_err(|source| {
        let (certificate, key) = (shown(&certificate), shown(&key));
        SecretFileError::CertificateWrong { certificate, key, source }
    })
}

/// Publishes `first`, and later what `read` returns whenever that has changed. `what` names it in
/// the log.
fn publish<T, F>(
    what: &'static str,
    first: T,
    read: impl Fn() -> F + Send + 'static,
) -> watch::Receiver<Arc<T>>
where
    T: Display + PartialEq + Send + Sync + 'static,
    F: Future<Output = Result<T, SecretFileError>> + Send + 'static,
{
    let (publisher, published) = watch::channel(Arc::new(first));
    task::spawn(follow(what, read, publisher));
    published
}

/// Looks for changes until nothing needs them.
async fn follow<T, F>(what: &'static str, read: impl Fn() -> F, publisher: watch::Sender<Arc<T>>)
where
    T: Display + PartialEq,
    F: Future<Output = Result<T, SecretFileError>>,
{
    let mut last_problem = String::new();
    loop {
        tokio::select! {
            biased;
            () = publisher.closed() => return,
            () = time::sleep(LOOK_EVERY) => {}
        }
        let problem = match read().await {
            Ok(new) => {
                let is_new = **publisher.borrow() != new;
                if is_new {
                    tracing::info!("{what} has changed: {new}");
                    publisher.send_replace(Arc::new(new));
                }
                String::new()
            }
            Err(error) => error.to_string(),
        };
        if !problem.is_empty() && problem != last_problem {
            tracing::warn!("{problem}; what was read before stays in use");
        }
        last_problem = problem;
    }
}
