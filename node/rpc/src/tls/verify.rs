//! Verifies certificates, and says which secret the other side has if it is another one.
//!
//! rustls does the work. Its answer to a foreign certificate is "unknown issuer", which helps no
//! operator. The issuer's name holds the fingerprint of the secret, so the error can name both.

use std::io;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, InvalidMessage,
    RootCertStore, SignatureScheme,
};

use super::authority::AUTHORITY;
use super::provider::provider;

/// Verifies nodes that call this one. `known` names this node's secrets.
pub(super) fn callers(
    roots: Arc<RootCertStore>,
    known: String,
) -> io::Result<Arc<dyn ClientCertVerifier>> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
    let verifier = verifier.build().map_err(io::Error::other)?;
    Ok(Arc::new(Explained { verifier, known }))
}

/// Verifies nodes that this one calls. `known` names this node's secrets.
pub(super) fn called(
    roots: Arc<RootCertStore>,
    known: String,
) -> io::Result<Arc<dyn ServerCertVerifier>> {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider());
    let verifier = verifier.build().map_err(io::Error::other)?;
    Ok(Arc::new(Explained { verifier, known }))
}

/// A verifier whose errors name both secrets.
#[derive(Debug)]
struct Explained<V: ?Sized> {
    known: String,
    verifier: Arc<V>,
}

impl<V: ?Sized> Explained<V> {
    fn explain(&self, error: Error, certificate: &CertificateDer<'_>) -> Error {
        let is_foreign = matches!(
            error,
            Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature
            )
        );
        match fingerprint(certificate).filter(|_| is_foreign) {
            Some(other) => Error::General(format!(
                "it has the secret {other}, and this side has {}: give both the same secret file",
                self.known
            )),
            None => error,
        }
    }
}

/// The cause of a handshake that got something other than TLS back.
#[derive(Debug, thiserror::Error)]
#[error("the other side does not encrypt: has it a secret_file?")]
pub struct NotEncrypted;

/// Returns `error` in words for operators. That of [`Explained`] stays as it wrote it: rustls puts
/// "unexpected error" before it.
pub(super) fn in_plain_words(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            io::Error::new(error.kind(), NotEncrypted)
        }
        Some(Error::General(text)) => io::Error::new(error.kind(), text.clone()),
        Some(_) | None => error,
    }
}

/// The fingerprint of the secret whose authority signed `certificate`.
fn fingerprint(certificate: &[u8]) -> Option<String> {
    let name = AUTHORITY.as_bytes();
    let at = certificate.windows(name.len()).position(|window| window == name)? + name.len();
    let digits = certificate.get(at..at + 8)?;
    let is_hex = digits.iter().all(u8::is_ascii_hexdigit);
    is_hex.then(|| String::from_utf8_lossy(digits).into_owned())
}

impl ServerCertVerifier for Explained<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified =
            self.verifier.verify_server_cert(certificate, intermediates, name, ocsp_response, now);
        verified.map_err(|error| self.explain(error, certificate))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Explained<dyn ClientCertVerifier> {
    /// None. They would tell a stranger the fingerprints of the secrets, and nodes need no hint.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verifier.verify_client_cert(certificate, intermediates, now);
        verified.map_err(|error| self.explain(error, certificate))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
