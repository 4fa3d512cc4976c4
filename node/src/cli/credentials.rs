//! What a command shows to nodes, and which nodes it trusts.
//!
//! | variable | holds |
//! |---|---|
//! | `STARLING_SECRET_FILE` | the secret file of the cluster; it is enough alone |
//! | `STARLING_TOKEN` | an access token |
//! | `STARLING_AUTHORITY` | a file with certificates: `starling secret --authority` prints one |
//! | `STARLING_SECURITY__TLS` | `none`: the cluster has no TLS, so send tokens in plaintext |

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use axum::http::HeaderValue;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::Failure;
use super::token::{COMMAND_EXPIRES, now_s, of_command};
use crate::client::{Client, bearer};
use crate::config::{ACCESS_TOKEN, AUTHORITY};
use crate::domain::access::secret::Secrets;
use crate::service::base::secrets;
use crate::tls::Trust;

mod pasted_token;

/// Names the secret file for commands, as it does for nodes.
const SECRET_FILE: &str = "STARLING_SECRET_FILE";

/// What a client needs for nodes that do not let everybody in.
#[derive(Clone, Debug, Default)]
pub(super) struct Credentials {
    authorization: Option<HeaderValue>,
    trust: Option<Trust>,
    /// `None`: the access token was not made here.
    renewal: Option<Renewal>,
}

/// Makes the next access token.
#[derive(Clone, Debug)]
struct Renewal {
    secrets: Secrets,
    /// In Unix seconds, while the last token is still valid.
    due_s: u64,
}

impl Renewal {
    fn new(secrets: &Secrets) -> Self {
        Self { secrets: secrets.clone(), due_s: 0 }
    }

    fn token(&mut self, now_s: u64) -> Result<String, Failure> {
        self.due_s = now_s + COMMAND_EXPIRES.as_secs() / 2;
        of_command(&self.secrets, now_s)
    }
}

/// Returns the access token in the environment, if there is one.
pub(super) fn given_token() -> Result<Option<String>, Failure> {
    let given = variable(ACCESS_TOKEN).map(|token| pasted_token::read(token.as_encoded_bytes()));
    given.transpose().map_err(|is| Failure::usage(format!("{ACCESS_TOKEN} {is}")))
}

impl Credentials {
    /// Finds what the environment and `secret_file` hold. `host`: the node to which connections are
    /// encrypted; `None`: they are not.
    ///
    /// # Errors
    /// A token or a file cannot be used, or nothing says which nodes to trust.
    pub(super) async fn of_command(
        host: Option<&str>,
        secret_file: Option<&Path>,
    ) -> Result<Self, Failure> {
        let secrets = match secret_file {
            Some(path) => Some(read(path).await?),
            None => None,
        };
        let given = given_token()?;
        let mut renewal = secrets.as_ref().filter(|_| given.is_none()).map(Renewal::new);
        let text = match &mut renewal {
            Some(renewal) => Some(renewal.token(now_s())?),
            None => given,
        };
        let wrong =
            |_| Failure::usage(format!("{ACCESS_TOKEN} holds no access token: copy it again"));
        let authorization = text.map(|text| bearer(&text)).transpose().map_err(wrong)?;
        let trust = match (host, secrets) {
            (None, _) => None,
            (Some(_), Some(secrets)) => Some(trust(&secrets)?),
            (Some(host), None) => Some(trust_in_authority(host)?),
        };
        Ok(Self { authorization, trust, renewal })
    }

    /// Allows everything in the cluster with these secrets, over encrypted connections.
    ///
    /// # Errors
    /// The cryptography fails.
    pub(super) fn of_secrets(secrets: &Secrets) -> Result<Self, Failure> {
        let mut renewal = Renewal::new(secrets);
        let authorization = bearer(&renewal.token(now_s())?).ok();
        Ok(Self { authorization, trust: Some(trust(secrets)?), renewal: Some(renewal) })
    }

    /// Returns what a client sends from now on, if it is time for another access token. A command
    /// that runs for longer than its token is valid asks before each request.
    pub(super) fn renew(&mut self, now_s: u64) -> Option<HeaderValue> {
        let renewal = self.renewal.as_mut().filter(|renewal| now_s >= renewal.due_s)?;
        let renewed = bearer(&renewal.token(now_s).ok()?).ok();
        self.authorization.clone_from(&renewed);
        renewed
    }

    /// True if connections use TLS.
    pub(super) fn is_encrypted(&self) -> bool {
        self.trust.is_some()
    }

    /// A client of the node at `address`.
    pub(super) fn client(&self, address: SocketAddr) -> Client {
        let Self { authorization, trust, .. } = self.clone();
        Client::new(address).with_authorization(authorization).with_tls(trust)
    }
}

/// The secret file that the environment names.
pub(super) fn secret_file() -> Option<PathBuf> {
    variable(SECRET_FILE).map(super::paths::of_variable)
}

/// True if the environment says which nodes to trust.
pub(super) fn can_trust() -> bool {
    variable(SECRET_FILE).is_some() || variable(AUTHORITY).is_some()
}

fn trust(secrets: &Secrets) -> Result<Trust, Failure> {
    let trust = Trust::in_cluster(secrets);
    trust.map_err(|error| Failure::usage(format!("cannot use the secret file: {error}")))
}

fn trust_in_authority(host: &str) -> Result<Trust, Failure> {
    let Some(path) = variable(AUTHORITY) else {
        return Err(Failure::usage(format!(
            "nothing says if {host} can be trusted: name the secret file of the cluster in \
             {SECRET_FILE}, or the file that `starling secret --authority` prints in {AUTHORITY}"
        )));
    };
    let path = &super::paths::of_variable(path);
    let wrong = |error: String| Failure::usage(format!("{}: {error}", secrets::redacted(path)));
    let certificates = CertificateDer::pem_file_iter(path).map_err(|e| wrong(e.to_string()))?;
    let certificates: Result<Vec<_>, _> = certificates.collect();
    let certificates = certificates.map_err(|error| wrong(error.to_string()))?;
    Trust::in_authorities(certificates, host).map_err(|error| wrong(error.to_string()))
}

/// Reads a secret file.
///
/// # Errors
/// It cannot be used.
pub(super) async fn read(path: &Path) -> Result<Secrets, Failure> {
    secrets::read(path).await.map_err(|error| Failure::usage(error.to_string()))
}

/// Returns a variable that is set and not empty.
pub(super) fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::access::secret::Secret;
    use crate::domain::access::token::AccessToken;
    use crate::runtime::rng;

    #[test]
    fn access_token_is_renewed_before_it_expires() {
        let secrets = Secrets::new(Secret::random(&mut rng::fork("renewal")));
        let mut credentials = Credentials::of_secrets(&secrets).unwrap();
        let began_s = now_s();
        let mut renewed = 0;
        // Six hours, with a request each minute.
        for at_s in (began_s..began_s + 6 * 3600).step_by(60) {
            renewed += u32::from(credentials.renew(at_s).is_some());
            let header = credentials.authorization.as_ref().unwrap().to_str().unwrap();
            let token = header.strip_prefix("Bearer ").unwrap();
            assert!(AccessToken::verify(token, &secrets, at_s).is_ok());
        }
        assert_eq!(renewed, 11);
    }
}
