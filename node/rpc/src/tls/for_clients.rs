//! Chooses the certificate for each client. The first row that applies counts:
//!
//! | case | certificate |
//! |---|---|
//! | the client has the secret, and so asks for [`ANY_NODE`] | the one that other nodes get |
//! | the operator has given a certificate | that one |
//! | the client supports Ed25519 | [`Chains::ed25519`] |
//! | any other | [`Chains::p256`] |

use std::sync::{Arc, OnceLock};

use rustls::SignatureScheme;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::sync::watch;

use super::authority::ANY_NODE;
use super::client_authority::Chains;
use super::{Options, OwnCertificate};
use starling_domain::access::secret::Secret;

/// The certificates of a node for its clients.
#[derive(Debug)]
pub(super) struct ForClients {
    /// The certificate that other nodes get.
    derived: Arc<CertifiedKey>,
    /// `None`: the operator has given none.
    own: Option<watch::Receiver<Arc<OwnCertificate>>>,
    secret: Secret,
    hosts: Vec<String>,
    /// Made for the first client that needs them, so simulated nodes never pay for P-256. `None`:
    /// that has failed.
    chains: OnceLock<Option<Chains>>,
}

impl ForClients {
    /// The CA of `secret` has signed `derived`.
    pub(super) fn new(derived: CertifiedKey, secret: &Secret, options: &Options) -> Self {
        Self {
            derived: Arc::new(derived),
            own: options.own_certificate.clone(),
            secret: secret.clone(),
            hosts: options.hosts.clone(),
            chains: OnceLock::new(),
        }
    }

    fn chains(&self) -> Option<&Chains> {
        let make = || {
            Chains::new(&self.secret, &self.hosts, &self.derived)
                .inspect_err(|error| tracing::error!(%error, "cannot make a P-256 certificate"))
                .ok()
        };
        self.chains.get_or_init(make).as_ref()
    }
}

impl ResolvesServerCert for ForClients {
    fn resolve(&self, client: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if client.server_name() == Some(ANY_NODE) {
            return Some(self.derived.clone());
        }
        if let Some(own) = &self.own {
            return Some(own.borrow().with_key.clone());
        }
        let has_ed25519 = client.signature_schemes().contains(&SignatureScheme::ED25519);
        Some(match self.chains() {
            Some(chains) if has_ed25519 => chains.ed25519.clone(),
            Some(chains) => chains.p256.clone(),
            None => self.derived.clone(),
        })
    }
}
